//! Virtual tables and SHOW, whose rows are computed rather than stored.
//!
//! `pg_catalog` and `information_schema` come from the statement's catalog. `crdb_internal`, SHOW
//! and the tables of the `system` database also query ranges and nodes. Nothing here writes.

mod absent;
mod acl;
mod activity;
pub(crate) mod backups;
mod conformance;
mod constraints;
mod crdb_internal;
mod dependencies;
mod descriptions;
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
mod partitions;
mod pg_catalog;
mod policies;
mod protections;
pub(crate) mod range_columns;
pub(crate) mod ranges;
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
mod system;
mod types;
mod views;
mod virtual_table;
pub(crate) mod zones;

use futures::FutureExt as _;
pub(crate) use names::CatalogNames;

use crate::context::SystemTables;

/// The callbacks that sessions pass down to the analyzer and the executor.
pub(crate) static SYSTEM_TABLES: SystemTables = SystemTables {
    find: registry::describe,
    rows: registry::rows,
    show_columns: show::show_columns,
    show_rows: |info, show, params| show::show_rows(info, show, params).boxed(),
};
