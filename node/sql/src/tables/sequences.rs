//! The catalog tables about sequences.

use crdb_sql_catalog::Need;
use crdb_sql_catalog::acl::{SELECT, USAGE};
use crdb_value::system_names::{INFORMATION_SCHEMA, PG_CATALOG};
use crdb_value::{Datum, Result, Row, SqlType as S};
use futures::FutureExt as _;
use futures::future::try_join_all;

use super::virtual_table::{Key, Listing, Rows, VirtualTable, int, oid, text, yes_or_no};

/// The number of counters that are read concurrently.
const CONCURRENT_READS: usize = 32;

pub(super) const TABLES: &[VirtualTable] = &[
    VirtualTable {
        schema: PG_CATALOG,
        name: "pg_sequence",
        oid: 2224,
        columns: &[
            ("seqrelid", S::Oid),
            ("seqtypid", S::Oid),
            ("seqstart", S::Int8),
            ("seqincrement", S::Int8),
            ("seqmax", S::Int8),
            ("seqmin", S::Int8),
            ("seqcache", S::Int8),
            ("seqcycle", S::Bool),
        ],
        rows: Rows::Listed(&[("seqrelid", Key::Oid)], options),
    },
    VirtualTable {
        schema: PG_CATALOG,
        name: "pg_sequences",
        oid: 12_110,
        columns: &[
            ("schemaname", S::Name),
            ("sequencename", S::Name),
            ("sequenceowner", S::Name),
            ("data_type", S::Regtype),
            ("start_value", S::Int8),
            ("min_value", S::Int8),
            ("max_value", S::Int8),
            ("increment_by", S::Int8),
            ("cycle", S::Bool),
            ("cache_size", S::Int8),
            ("last_value", S::Int8),
        ],
        rows: Rows::ListedAndFetched(&[("sequencename", Key::Name)], |it| states(it).boxed()),
    },
    VirtualTable {
        schema: INFORMATION_SCHEMA,
        name: "sequences",
        oid: 13_104,
        columns: &[
            ("sequence_catalog", S::Name),
            ("sequence_schema", S::Name),
            ("sequence_name", S::Name),
            ("data_type", S::Text),
            ("numeric_precision", S::Int4),
            ("numeric_precision_radix", S::Int4),
            ("numeric_scale", S::Int4),
            ("start_value", S::Text),
            ("minimum_value", S::Text),
            ("maximum_value", S::Text),
            ("increment", S::Text),
            ("cycle_option", S::Text),
        ],
        rows: Rows::Listed(&[("sequence_name", Key::Name)], standard_sequences),
    },
];

fn options(listing: &Listing<'_>) -> Vec<Row> {
    let rows = listing.sequences.iter().map(|it| {
        let mut row = vec![oid(it.oid()), oid(it.type_oid)];
        row.extend([it.start, it.increment, it.max, it.min, it.cache].map(Datum::Int));
        row.push(Datum::Bool(it.cycle));
        row
    });
    rows.collect()
}

async fn states(listing: &Listing<'_>) -> Result<Vec<Row>> {
    let mut rows = Vec::new();
    for sequences in listing.sequences.chunks(CONCURRENT_READS) {
        let reads: Vec<_> = sequences
            .iter()
            .map(|it| {
                listing.info.node.sequence_state_since(it, listing.info.env.txn.read_timestamp)
            })
            .collect();
        let states = try_join_all(reads).await?;
        for (it, (last, is_called)) in sequences.iter().zip(states) {
            let owner = listing.catalog.roles.name(it.acl().owner());
            let may_read = listing.info.env.rights.allows(Need::relation(it.id, SELECT | USAGE));
            let mut row = vec![
                listing.schema(it.schema()),
                text(it.name.as_str()),
                text(owner),
                oid(it.type_oid),
            ];
            row.extend([it.start, it.min, it.max, it.increment].map(Datum::Int));
            row.extend([Datum::Bool(it.cycle), Datum::Int(it.cache)]);
            row.push(if is_called && may_read { Datum::Int(last) } else { Datum::Null });
            rows.push(row);
        }
    }
    Ok(rows)
}

/// The rows of `information_schema.sequences`, which omits those of identity columns.
fn standard_sequences(listing: &Listing<'_>) -> Vec<Row> {
    let listed = listing.sequences.iter().filter(|it| !listing.catalog.is_identity_sequence(it));
    let rows = listed.map(|it| {
        let mut row = vec![listing.database(), listing.schema(it.schema()), text(it.name.as_str())];
        row.extend([text(it.ty().format_name()), int(it.ty().typlen() * 8), int(2), int(0)]);
        row.extend([it.start, it.min, it.max, it.increment].map(|value| text(value.to_string())));
        row.push(yes_or_no(it.cycle));
        row
    });
    rows.collect()
}
