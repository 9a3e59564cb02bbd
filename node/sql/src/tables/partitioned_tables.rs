//! The catalog tables about partitioned tables, and their clauses in SHOW CREATE TABLE.

use crdb_sql_catalog::elements::IndexKeyPart;
use crdb_sql_catalog::{CatalogData, ColumnDesc, TableDesc, collation, operator_class};
use crdb_value::names::quote_ident;
use crdb_value::{Datum, FormatSettings, Row, SqlType as S};

use super::pg_catalog::listed;
use super::virtual_table::{Key, Listing, VirtualTable, int, oid, text};

pub(super) const TABLES: &[VirtualTable] = &[
    listed(
        2611,
        "pg_inherits",
        &[
            ("inhrelid", S::Oid),
            ("inhparent", S::Oid),
            ("inhseqno", S::Int4),
            ("inhdetachpending", S::Bool),
        ],
        &[("inhrelid", Key::Oid)],
        inherits,
    ),
    listed(
        3350,
        "pg_partitioned_table",
        &[
            ("partrelid", S::Oid),
            ("partstrat", S::QChar),
            ("partnatts", S::Int2),
            ("partdefid", S::Oid),
            ("partattrs", S::Array(&S::Int2)),
            ("partclass", S::Array(&S::Oid)),
            ("partcollation", S::Array(&S::Oid)),
            ("partexprs", S::Text),
        ],
        &[("partrelid", Key::Oid)],
        |listing| listing.tables.iter().filter_map(|it| partitioned_table(listing, it)).collect(),
    ),
];

fn inherits(listing: &Listing<'_>) -> Vec<Row> {
    let row = |own, parent| vec![oid(own), oid(parent), int(1), Datum::Bool(false)];
    let mut rows = Vec::new();
    for table in &listing.tables {
        let Some(parent) = listing.catalog.partitioned_table_of(table) else { continue };
        rows.push(row(table.oid(), parent.oid()));
        for index in table.shown_indexes(listing.dialect()) {
            rows.extend(
                listing.catalog.inherited_from(table, index.oid).map(|it| row(index.oid, it)),
            );
        }
    }
    rows
}

fn partitioned_table(listing: &Listing<'_>, table: &TableDesc) -> Option<Row> {
    let (catalog, dialect) = (listing.catalog, listing.dialect());
    let key = table.partition_key()?;
    let mut partitions = catalog.partitions_of(table.id);
    let default = partitions.find(|it| it.partition_of().is_some_and(|it| it.is_default()));
    let per_column = |ty, value: &dyn Fn(&ColumnDesc) -> Datum| {
        Datum::array(
            ty,
            key.columns.iter().filter_map(|id| table.column_with_id(*id)).map(value).collect(),
        )
    };
    Some(vec![
        oid(table.oid()),
        text(if key.is_range { "r" } else { "l" }),
        int(key.columns.len()),
        oid(default.map_or(0, |it| it.oid())),
        per_column(S::Int2, &|it| int(table.column_number(it.id))),
        per_column(S::Oid, &|it| {
            oid(operator_class::oid_of(&IndexKeyPart {
                type_oid: it.spec.ty.oid(),
                ..Default::default()
            }))
        }),
        per_column(S::Oid, &|it| oid(collation::shown_oid(it.collation, it.spec.ty, dialect))),
        Datum::Null,
    ])
}

/// Returns the PARTITION BY clause of a partitioned table, or the statement that attaches a
/// partition.
pub(super) fn create_suffix(
    catalog: &CatalogData,
    table: &TableDesc,
    format: &FormatSettings,
) -> String {
    let name =
        |it: &TableDesc| [catalog.schema_name(it.schema), &it.name].map(quote_ident).join(".");
    match catalog.partitioned_table_of(table).zip(table.partition_bound_text(format)) {
        Some((parent, bound)) => {
            format!(";\nALTER TABLE {} ATTACH PARTITION {} {bound}", name(parent), name(table))
        }
        None => {
            table.partition_key_text().map(|it| format!(" PARTITION BY {it}")).unwrap_or_default()
        }
    }
}
