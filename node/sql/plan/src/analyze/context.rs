//! The state of the session and the node that the analyzer reads.

use crdb_allocator::StoreInfo;
use crdb_settings::{CLUSTER_VERSION, Dialect, Settings, Version};
use crdb_sql_catalog::VirtualDesc;
use crdb_sql_catalog::limits::Limits;
use crdb_sql_expr::Env;
use crdb_sqlfront::ast::Show;
use crdb_value::{Datum, Result, SqlType};

use crate::interrupt::Interrupt;
use crate::named::NamedStatements;
use crate::physical::Column;

/// The inputs of the analyzer beside the statement and the catalog.
#[derive(Clone, Copy)]
pub struct AnalysisContext<'a> {
    /// The session's user, variables and search path.
    pub env: &'a Env,
    /// The environment of stored expressions, whose values must not depend on a session.
    pub neutral_env: &'a Env,
    /// The node's limits.
    pub limits: &'a Limits,
    /// The cluster settings.
    pub settings: &'a Settings,
    /// The virtual tables.
    pub tables: &'a dyn SystemSchema,
    /// The session's prepared statements, for EXECUTE.
    pub statements: &'a NamedStatements,
    /// The cluster's stores, whose localities decide which partitions are local.
    pub stores: &'a ListStores,
    pub interrupt: &'a Interrupt,
}

/// Whether all nodes know release 0.2.
pub(super) fn is_finalized(info: AnalysisContext<'_>) -> bool {
    info.settings.get(CLUSTER_VERSION) >= Version::V0_2
}

/// A function that returns the cluster's stores.
pub type ListStores = dyn Fn() -> Vec<StoreInfo> + Send + Sync;

/// The names and columns of virtual tables and SHOW.
pub trait SystemSchema: Send + Sync {
    /// Finds a virtual table, with the columns that it has in a dialect.
    fn find(
        &self,
        dialect: Dialect,
        database: &str,
        schema: Option<&str>,
        name: &str,
    ) -> Option<VirtualDesc>;

    /// Returns the columns of a SHOW.
    fn show_columns(&self, show: &Show) -> Result<Vec<Column>>;
}

/// The parameters of the running statement, for expressions that are analyzed only when it runs.
#[derive(Clone, Copy, Debug)]
pub struct Params<'a> {
    pub types: &'a [SqlType],
    pub values: &'a [Datum],
}
