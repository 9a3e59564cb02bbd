//! Virtual tables and SHOW, whose rows are computed rather than stored.
//!
//! `pg_catalog` and `information_schema` come from the statement's catalog. `crdb_internal`, SHOW
//! and the tables of the `system` database also query ranges and nodes. Nothing here writes.

mod absent;
mod acl;
mod activity;
mod added_columns;
mod advisory_locks;
pub(crate) mod backups;
mod column_stats;
mod conformance;
mod constraints;
mod crdb_internal;
mod dependencies;
mod descriptions;
mod domains;
mod enums;
mod extensions;
mod grants;
mod indexes;
mod information_schema;
mod jobs;
mod listing;
mod locks;
mod named;
mod names;
mod nodes;
mod operators;
mod partitioned_tables;
mod partitions;
mod pg_catalog;
mod policies;
mod protections;
pub(crate) mod range_columns;
pub(crate) mod ranges;
mod regions;
mod registry;
mod relations;
mod roles;
mod schemas;
mod sequences;
mod server;
pub(crate) mod settings;
pub(crate) mod show;
mod show_create;
mod statement_stats;
mod statistics;
mod system;
mod time_zones;
mod types;
mod user_types;
mod views;
mod virtual_table;
pub(crate) mod zones;

use crdb_settings::Dialect;
use crdb_sql_catalog::VirtualDesc;
use crdb_sql_plan::analyze::{Params, SystemSchema};
use crdb_sql_plan::physical::Column;
use crdb_sql_runtime::context::{FetchedRows, KeyValues, SessionInfo, SystemTables};
use crdb_sqlfront::ast::Show;
use crdb_value::Result;
use futures::FutureExt as _;
pub(crate) use names::CatalogNames;

use crate::node::SqlNode;

impl SystemSchema for SqlNode {
    fn find(
        &self,
        dialect: Dialect,
        database: &str,
        schema: Option<&str>,
        name: &str,
    ) -> Option<VirtualDesc> {
        registry::describe(dialect, database, schema, name)
    }

    fn show_columns(&self, show: &Show) -> Result<Vec<Column>> {
        show::show_columns(show)
    }
}

impl SystemTables for SqlNode {
    fn rows<'a>(
        &'a self,
        info: &'a SessionInfo,
        table: &'a VirtualDesc,
        keys: &'a [KeyValues],
    ) -> FetchedRows<'a> {
        registry::rows(self, info, table, keys)
    }

    fn show_rows<'a>(
        &'a self,
        info: &'a SessionInfo,
        show: &'a Show,
        params: Params<'a>,
    ) -> FetchedRows<'a> {
        show::show_rows(self, info, show, params).boxed()
    }
}
