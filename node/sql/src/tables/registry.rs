//! The list of all virtual tables: finding one by name and computing its rows.

use crdb_settings::Dialect;
use crdb_sql_catalog::{VirtualDesc, undefined_table};
use crdb_sql_runtime::context::{FetchedRows, KeyValues, SessionInfo};
use crdb_value::SqlError;
use crdb_value::system_names::{PG_CATALOG, PUBLIC, SYSTEM};

use super::virtual_table::{Listing, Rows, VirtualTable, oid};
use super::{
    absent, added_columns, conformance, crdb_internal, dependencies, descriptions, enums,
    extensions, grants, information_schema, operators, pg_catalog, roles, sequences, server,
    statistics, system, types, views,
};
use crate::node::SqlNode;

/// Lists the virtual tables that every database has in some dialect.
pub(crate) fn all() -> impl Iterator<Item = &'static VirtualTable> {
    common().chain(of_version_15())
}

/// Lists the virtual tables that every database has in a dialect.
pub(crate) fn of(dialect: Dialect) -> impl Iterator<Item = &'static VirtualTable> {
    common().chain(of_version_15().filter(move |_| dialect.rules().has_version_15_catalogs))
}

fn of_version_15() -> impl Iterator<Item = &'static VirtualTable> {
    statistics::TABLES
        .iter()
        .chain(roles::OF_VERSION_15)
        .chain(extensions::OF_VERSION_15)
        .chain(super::time_zones::TABLES)
        .chain(super::domains::TABLES)
        .chain(absent::OF_VERSION_15)
}

/// Lists the virtual tables of all dialects.
fn common() -> impl Iterator<Item = &'static VirtualTable> {
    pg_catalog::TABLES
        .iter()
        .chain(types::TABLES)
        .chain(enums::TABLES)
        .chain(views::TABLES)
        .chain(super::policies::TABLES)
        .chain(super::partitioned_tables::TABLES)
        .chain(roles::TABLES)
        .chain(grants::TABLES)
        .chain(server::TABLES)
        .chain(super::named::TABLES)
        .chain(sequences::TABLES)
        .chain(dependencies::TABLES)
        .chain(descriptions::TABLES)
        .chain(extensions::TABLES)
        .chain(operators::TABLES)
        .chain(super::column_stats::TABLES)
        .chain(absent::OF_PG_CATALOG)
        .chain(information_schema::TABLES)
        .chain(absent::OF_INFORMATION_SCHEMA)
        .chain(crdb_internal::TABLES)
        .chain(conformance::OF_CRDB_INTERNAL)
}

/// The tables of the database `system`.
fn system_tables() -> impl Iterator<Item = &'static VirtualTable> {
    system::TABLES.iter().chain(conformance::OF_SYSTEM)
}

/// Finds a virtual table by name. The default schema is `pg_catalog`.
pub(crate) fn find(
    dialect: Dialect,
    schema: Option<&str>,
    name: &str,
) -> Option<&'static VirtualTable> {
    let schema = schema.unwrap_or(PG_CATALOG);
    of(dialect).find(|t| t.schema == schema && t.name == name)
}

pub(super) fn describe(
    dialect: Dialect,
    database: &str,
    schema: Option<&str>,
    name: &str,
) -> Option<VirtualDesc> {
    let in_system = database == SYSTEM && schema.is_none_or(|schema| schema == PUBLIC);
    let table = find(dialect, schema, name)
        .or_else(|| system_tables().find(|it| in_system && it.name == name))?;
    Some(VirtualDesc {
        database: database.to_owned(),
        schema: table.schema,
        name: table.name,
        columns: added_columns::columns(dialect, table),
        keys: (0..table.columns.len()).filter(|at| table.key(*at).is_some()).collect(),
    })
}

pub(super) fn rows<'a>(
    node: &'a SqlNode,
    info: &'a SessionInfo,
    desc: &'a VirtualDesc,
    keys: &'a [KeyValues],
) -> FetchedRows<'a> {
    Box::pin(async move {
        let mut info = info.clone();
        // CockroachDB's clients use the empty database name for tables that belong to no database.
        if !desc.database.is_empty() {
            info.env.database.clone_from(&desc.database);
        }
        let table = all()
            .chain(system_tables())
            .find(|it| (it.schema, it.name) == (desc.schema, desc.name));
        let table = table.ok_or_else(|| undefined_table(desc.name))?;
        let listing = || match &info.env.catalog {
            Some(catalog) => Ok(Listing::new(&info, catalog, (table, keys), of(info.env.dialect))),
            None => Err(SqlError::internal("a catalog table was read without a catalog")),
        };
        let mut rows = match table.rows {
            Rows::Computed(rows) => rows(&info),
            Rows::Listed(_, rows) => Ok(rows(&listing()?)),
            Rows::ListedAndFetched(_, rows) => {
                let listing = listing()?;
                rows(&listing).await
            }
            Rows::Reported(rows) => rows(node, &info).await,
            Rows::Fetched(rows) => rows(&info).await,
        }?;
        // A view has the columns of its own dialect, whatever that of its reader.
        if desc.columns.len() > table.columns.len() {
            added_columns::extend(&info, table, &mut rows);
        }
        if desc.has_tableoid() {
            rows.iter_mut().for_each(|row| row.push(oid(table.oid)));
        }
        Ok(rows)
    })
}
