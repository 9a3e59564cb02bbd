//! The catalog tables that list views and materialized views. `pg_class` has them too.

use crdb_sql_catalog::TableDesc;
use crdb_value::system_names::{INFORMATION_SCHEMA, PG_CATALOG};
use crdb_value::{Datum, Result, Row, SqlType as S};
use futures::future::{BoxFuture, ready};

use super::pg_catalog::listed;
use super::virtual_table::{Key, Listing, Rows, VirtualTable, oid, text, yes_or_no};

pub(super) const TABLES: &[VirtualTable] = &[
    VirtualTable {
        schema: PG_CATALOG,
        name: "pg_views",
        oid: 12_113,
        columns: &[
            ("schemaname", S::Name),
            ("viewname", S::Name),
            ("viewowner", S::Name),
            ("definition", S::Text),
        ],
        rows: Rows::ListedAndFetched(&[("viewname", Key::Name)], views),
    },
    VirtualTable {
        schema: PG_CATALOG,
        name: "pg_matviews",
        oid: 12_112,
        columns: &[
            ("schemaname", S::Name),
            ("matviewname", S::Name),
            ("matviewowner", S::Name),
            ("tablespace", S::Name),
            ("hasindexes", S::Bool),
            ("ispopulated", S::Bool),
            ("definition", S::Text),
        ],
        rows: Rows::ListedAndFetched(&[("matviewname", Key::Name)], materialized_views),
    },
    listed(
        2618,
        "pg_rewrite",
        &[
            ("oid", S::Oid),
            ("rulename", S::Name),
            ("ev_class", S::Oid),
            ("ev_type", S::QChar),
            ("ev_enabled", S::QChar),
            ("is_instead", S::Bool),
            ("ev_qual", S::Text),
            ("ev_action", S::Text),
        ],
        &[("oid", Key::Oid), ("ev_class", Key::Oid)],
        rules,
    ),
    VirtualTable {
        schema: INFORMATION_SCHEMA,
        name: "views",
        oid: 13_106,
        columns: &[
            ("table_catalog", S::Name),
            ("table_schema", S::Name),
            ("table_name", S::Name),
            ("view_definition", S::Text),
            ("check_option", S::Text),
            ("is_updatable", S::Text),
            ("is_insertable_into", S::Text),
            ("is_trigger_updatable", S::Text),
            ("is_trigger_deletable", S::Text),
            ("is_trigger_insertable_into", S::Text),
        ],
        rows: Rows::ListedAndFetched(&[("table_name", Key::Name)], standard_views),
    },
];

/// Returns a row for each view, from the view and its definition.
fn per_view<'a>(
    listing: &Listing<'_>,
    row: impl Fn(&TableDesc, Datum) -> Row,
) -> BoxFuture<'a, Result<Vec<Row>>> {
    let definition = |view| listing.catalog.view_definition(view, listing.dialect());
    let rows = listing.views.iter().map(|view| Ok(row(view, definition(view)?)));
    Box::pin(ready(rows.collect()))
}

fn views<'a>(listing: &'a Listing<'a>) -> BoxFuture<'a, Result<Vec<Row>>> {
    per_view(listing, |view, definition| {
        let owner = listing.catalog.roles.name(view.acl.owner());
        vec![listing.schema(view.schema), text(view.name.as_str()), text(owner), definition]
    })
}

fn materialized_views<'a>(listing: &'a Listing<'a>) -> BoxFuture<'a, Result<Vec<Row>>> {
    let row = |view: &&TableDesc| -> Result<Row> {
        Ok(vec![
            listing.schema(view.schema),
            text(view.name.as_str()),
            text(listing.catalog.roles.name(view.acl.owner())),
            Datum::Null,
            Datum::Bool(view.shown_indexes(listing.dialect()).next().is_some()),
            Datum::Bool(!view.elements.is_unpopulated),
            listing.catalog.view_definition(view, listing.dialect())?,
        ])
    };
    let rows: Result<Vec<Row>> =
        listing.tables.iter().filter(|it| it.is_materialized()).map(row).collect();
    Box::pin(ready(rows))
}

fn standard_views<'a>(listing: &'a Listing<'a>) -> BoxFuture<'a, Result<Vec<Row>>> {
    per_view(listing, |view, definition| {
        let is_own = listing.info.env.rights.is_member(view.acl.owner());
        let mut row = vec![
            listing.database(),
            listing.schema(view.schema),
            text(view.name.as_str()),
            if is_own { definition } else { Datum::Null },
            text("NONE"),
        ];
        row.extend([false; 5].map(yes_or_no));
        row
    })
}

/// Lists the rule that stands for the query of each view. It has the OID of its view.
fn rules(listing: &Listing<'_>) -> Vec<Row> {
    let row = |view: &TableDesc| {
        let (id, on_select, enabled) = (oid(view.oid()), text("1"), text("O"));
        let rule = [id.clone(), text("_RETURN"), id, on_select, enabled, Datum::Bool(true)];
        rule.into_iter().chain([text("<>"), text("<>")]).collect()
    };
    listing.tables_and_views().filter(|it| it.query().is_some()).map(row).collect()
}
