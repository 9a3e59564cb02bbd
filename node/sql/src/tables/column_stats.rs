//! `pg_stats`, which has rows only with the catalogs of PostgreSQL 15. Statistics keep hashes and
//! positions instead of values, so the columns with values are NULL.

use crdb_value::{Datum, Row, SqlType as S};

use super::pg_catalog::listed;
use super::virtual_table::{Key, Listing, VirtualTable, text};

const COLUMNS: &[(&str, S)] = &[
    ("schemaname", S::Name),
    ("tablename", S::Name),
    ("attname", S::Name),
    ("inherited", S::Bool),
    ("null_frac", S::Float4),
    ("avg_width", S::Int4),
    ("n_distinct", S::Float4),
    ("most_common_vals", S::Array(&S::Text)),
    ("most_common_freqs", S::Array(&S::Float4)),
    ("histogram_bounds", S::Array(&S::Text)),
    ("correlation", S::Float4),
    ("most_common_elems", S::Array(&S::Text)),
    ("most_common_elem_freqs", S::Array(&S::Float4)),
    ("elem_count_histogram", S::Array(&S::Float4)),
];

pub(super) const TABLES: &[VirtualTable] =
    &[listed(12_111, "pg_stats", COLUMNS, &[("tablename", Key::Name)], rows)];

#[expect(clippy::cast_precision_loss, reason = "statistics are estimates")]
fn ratio(count: u64, of: u64) -> f64 {
    f64::from(count as f32 / of as f32)
}

fn rows(listing: &Listing<'_>) -> Vec<Row> {
    let mut rows = Vec::new();
    if !listing.dialect().rules().has_version_15_catalogs {
        return rows;
    }
    for table in listing.tables.iter().filter(|it| listing.info.env.rights.may_read(it.id)) {
        let Some(all) = table.elements.statistics.as_ref().filter(|it| it.rows > 0) else {
            continue;
        };
        for (_, column) in table.shown_columns(listing.dialect()) {
            let Some(own) = all.columns.iter().find(|it| it.column == column.id) else { continue };
            // As in PostgreSQL, a count above a tenth of the rows is given as a negated fraction.
            let distinct = match own.distinct > all.rows / 10 {
                true => -ratio(own.distinct, all.rows),
                false => ratio(own.distinct, 1),
            };
            let mut row = vec![listing.schema(table.schema), text(table.name.as_str())];
            row.extend([text(column.name.as_str()), Datum::Bool(false)]);
            row.extend([
                Datum::Float(ratio(own.nulls, all.rows)),
                Datum::Null,
                Datum::Float(distinct),
            ]);
            row.resize(COLUMNS.len(), Datum::Null);
            rows.push(row);
        }
    }
    rows
}
