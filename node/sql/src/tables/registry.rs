//! The list of all virtual tables: finding one by name and computing its rows.

use crdb_value::system_names::{PG_CATALOG, PUBLIC, SYSTEM};

use super::virtual_table::{Rows, VirtualTable};
use super::{
    absent, conformance, crdb_internal, information_schema, pg_catalog, server, system, types,
};
use crate::catalog::{VirtualDesc, undefined_table};
use crate::context::{FetchedRows, SessionInfo};

/// Lists the virtual tables that every database has.
pub(crate) fn all() -> impl Iterator<Item = &'static VirtualTable> {
    pg_catalog::TABLES
        .iter()
        .chain(types::TABLES)
        .chain(server::TABLES)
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
pub(crate) fn find(schema: Option<&str>, name: &str) -> Option<&'static VirtualTable> {
    let schema = schema.unwrap_or(PG_CATALOG);
    all().find(|t| t.schema == schema && t.name == name)
}

pub(super) fn describe(database: &str, schema: Option<&str>, name: &str) -> Option<VirtualDesc> {
    let in_system = database == SYSTEM && schema.is_none_or(|schema| schema == PUBLIC);
    let table =
        find(schema, name).or_else(|| system_tables().find(|it| in_system && it.name == name))?;
    Some(VirtualDesc {
        database: database.to_owned(),
        schema: table.schema,
        name: table.name,
        columns: table.columns,
    })
}

pub(super) fn rows<'a>(info: &'a SessionInfo, desc: &'a VirtualDesc) -> FetchedRows<'a> {
    Box::pin(async move {
        let mut info = info.clone();
        // CockroachDB's clients use the empty database name for tables that belong to no database.
        if !desc.database.is_empty() {
            info.env.database.clone_from(&desc.database);
        }
        let table = all()
            .chain(system_tables())
            .find(|it| (it.schema, it.name) == (desc.schema, desc.name));
        match table.ok_or_else(|| undefined_table(desc.name))?.rows {
            Rows::Computed(rows) => rows(&info),
            Rows::Introspected(rows) => rows(&info, &all().collect::<Vec<_>>()),
            Rows::Fetched(rows) => rows(&info).await,
        }
    })
}
