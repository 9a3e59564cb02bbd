//! The catalog tables about policies, and their statements in SHOW CREATE TABLE.

use crdb_settings::Dialect;
use crdb_sql_catalog::policy::Policy;
use crdb_sql_catalog::role::role_oid;
use crdb_sql_catalog::{CatalogData, TableDesc, ViewDesc};
use crdb_value::names::quote_ident;
use crdb_value::{Datum, Row, SqlType as S};

use super::pg_catalog::listed;
use super::virtual_table::{Key, Listing, VirtualTable, oid, text};

pub(super) const TABLES: &[VirtualTable] = &[
    listed(
        3256,
        "pg_policy",
        &[
            ("oid", S::Oid),
            ("polname", S::Name),
            ("polrelid", S::Oid),
            ("polcmd", S::QChar),
            ("polpermissive", S::Bool),
            ("polroles", S::Array(&S::Oid)),
            ("polqual", S::Text),
            ("polwithcheck", S::Text),
        ],
        &[("polrelid", Key::Oid)],
        |listing| {
            per_policy(listing, |table, policy| {
                let roles = policy.roles.iter().map(|it| oid(role_oid(*it)));
                vec![
                    oid(policy.oid),
                    text(policy.name.as_str()),
                    oid(table.oid()),
                    text(policy.command().names().1),
                    Datum::Bool(!policy.is_restrictive),
                    Datum::array(S::Oid, roles.collect()),
                ]
            })
        },
    ),
    listed(
        12_104,
        "pg_policies",
        &[
            ("schemaname", S::Name),
            ("tablename", S::Name),
            ("policyname", S::Name),
            ("permissive", S::Text),
            ("roles", S::Array(&S::Name)),
            ("cmd", S::Text),
            ("qual", S::Text),
            ("with_check", S::Text),
        ],
        &[("tablename", Key::Name)],
        |listing| {
            per_policy(listing, |table, policy| {
                let roles = role_names(listing.catalog, policy).into_iter().map(text);
                vec![
                    listing.schema(table.schema),
                    text(table.name.as_str()),
                    text(policy.name.as_str()),
                    text(kind(policy)),
                    Datum::array(S::Name, roles.collect()),
                    text(policy.command().names().0),
                ]
            })
        },
    ),
];

fn kind(policy: &Policy) -> &'static str {
    if policy.is_restrictive { "RESTRICTIVE" } else { "PERMISSIVE" }
}

fn role_names(catalog: &CatalogData, policy: &Policy) -> Vec<String> {
    let mut names = Vec::from_iter(policy.roles.iter().map(|it| catalog.roles.name(*it)));
    names.sort();
    names
}

/// Formats a condition. One that is damaged becomes an invalid one, so that no dump drops it.
fn condition(catalog: &CatalogData, table: &TableDesc, it: &ViewDesc, dialect: Dialect) -> String {
    catalog.policy_text(table, it, dialect).unwrap_or_else(|error| format!("<{}>", error.message))
}

/// Returns a row for each policy, which has the conditions after the `leading` columns.
fn per_policy(listing: &Listing<'_>, leading: impl Fn(&TableDesc, &Policy) -> Row) -> Vec<Row> {
    let mut rows = Vec::new();
    for table in &listing.tables {
        let shown = |it| text(condition(listing.catalog, table, it, listing.dialect()));
        for policy in table.policies() {
            let conditions = [&policy.using, &policy.check];
            let conditions = conditions.map(|it| it.as_ref().map_or(Datum::Null, shown));
            rows.push(leading(table, policy).into_iter().chain(conditions).collect());
        }
    }
    rows
}

/// Returns the statements that give a table its row-level security, each after a semicolon.
pub(super) fn create_suffix(catalog: &CatalogData, table: &TableDesc) -> String {
    let name = [catalog.schema_name(table.schema), &table.name].map(quote_ident).join(".");
    let switches = [("ENABLE", table.has_row_security()), ("FORCE", table.forces_row_security())];
    let switches = switches.into_iter().filter(|(_, is_set)| *is_set);
    let switches =
        switches.map(|(word, _)| format!("ALTER TABLE {name} {word} ROW LEVEL SECURITY"));
    let policies = table.policies().iter().map(|policy| {
        let roles = Vec::from_iter(role_names(catalog, policy).iter().map(|it| quote_ident(it)));
        let (own, command) = (quote_ident(&policy.name), policy.command().names().0);
        let (kind, roles) = (kind(policy), roles.join(", "));
        let mut sql = format!("CREATE POLICY {own} ON {name} AS {kind} FOR {command} TO {roles}");
        for (words, stored) in [("USING", &policy.using), ("WITH CHECK", &policy.check)] {
            if let Some(stored) = stored {
                sql += &format!(
                    " {words} ({})",
                    condition(catalog, table, stored, Dialect::CockroachDb)
                );
            }
        }
        sql
    });
    switches.chain(policies).flat_map(|it| [";\n".to_owned(), it]).collect()
}
