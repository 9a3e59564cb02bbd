//! The catalog tables about comments, and about the settings of databases and roles.

use std::collections::BTreeMap;

use crdb_sql_catalog::description::Description;
use crdb_sql_catalog::role::{PUBLIC_ROLE, role_oid};
use crdb_sql_catalog::{CatalogData, DatabaseDesc, class};
use crdb_sql_expr::DUMPED_DIALECT;
use crdb_sql_runtime::context::SessionInfo;
use crdb_value::{Datum, Row, SqlType as S};

use super::pg_catalog::{listed, table};
use super::virtual_table::{Key, Listing, VirtualTable, int, oid, text};

pub(super) const TABLES: &[VirtualTable] = &[
    listed(
        2609,
        "pg_description",
        &[
            ("objoid", S::Oid),
            ("classoid", S::Oid),
            ("objsubid", S::Int4),
            ("description", S::Text),
        ],
        &[("objoid", Key::Oid)],
        descriptions,
    ),
    table(
        2396,
        "pg_shdescription",
        &[("objoid", S::Oid), ("classoid", S::Oid), ("description", S::Text)],
        |info| {
            Ok(per_database(info, |it| {
                Some([oid(class::DATABASE), text(it.comments.database.as_deref()?)])
            }))
        },
    ),
    table(
        2964,
        "pg_db_role_setting",
        &[("setdatabase", S::Oid), ("setrole", S::Oid), ("setconfig", S::Array(&S::Text))],
        |info| {
            let mut rows = per_database(info, |it| {
                (!it.defaults.is_empty()).then(|| [oid(0), settings(&it.defaults)])
            });
            rows.extend(info.env.catalog.iter().flat_map(|it| role_settings(it)));
            Ok(rows)
        },
    ),
];

/// Returns the rows that start with the OID of a database.
fn per_database(
    info: &SessionInfo,
    rest: impl Fn(&DatabaseDesc) -> Option<[Datum; 2]>,
) -> Vec<Row> {
    let databases = info.env.catalog.iter().flat_map(|catalog| catalog.databases());
    let rows = databases.filter_map(|it| {
        Some([oid(it.id.try_into().ok()?)].into_iter().chain(rest(it)?).collect())
    });
    rows.collect()
}

fn role_settings(catalog: &CatalogData) -> impl Iterator<Item = Row> {
    let roles = catalog.roles.by_id(PUBLIC_ROLE).into_iter().chain(catalog.roles.all());
    let all = roles.flat_map(|role| role.defaults.iter().map(|it| (role_oid(role.id), it)));
    all.filter_map(|(role, (database, defaults))| {
        let exists = *database == 0 || catalog.database_by_id(*database).is_some();
        let database = u32::try_from(*database).ok().filter(|_| exists)?;
        Some(vec![oid(database), oid(role), settings(&defaults.values)])
    })
}

pub(super) fn settings(defaults: &BTreeMap<String, String>) -> Datum {
    let items = defaults.iter().map(|(name, value)| {
        text(format!("{}={value}", if name == "dialect" { DUMPED_DIALECT } else { name }))
    });
    Datum::array(S::Text, items.collect())
}

fn descriptions(listing: &Listing<'_>) -> Vec<Row> {
    let tables = listing.tables_and_views().flat_map(|table| table.descriptions());
    let sequences = listing.sequences.iter();
    let sequences = sequences
        .filter_map(|it| Description::of(class::RELATION, it.oid(), it.comment.as_deref()));
    let database = listing.catalog.database(&listing.info.env.database).into_iter();
    let all = tables
        .chain(sequences)
        .chain(database.flat_map(|it| listing.catalog.other_descriptions(it)));
    all.map(|it| vec![oid(it.oid), oid(it.class), int(it.column), text(it.text)]).collect()
}
