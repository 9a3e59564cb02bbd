//! What the analyzer and the executor get from the session above them.

use std::sync::Arc;

use crdb_sqlfront::ast::Show;
use crdb_value::{Datum, Result, Row, SqlType};
use futures::future::BoxFuture;

use crate::catalog::VirtualDesc;
use crate::expr::Env;
use crate::memory::SessionMemory;
use crate::node::SqlNode;
use crate::plan::Column;

/// A session as its statements see it.
#[derive(Clone)]
pub(crate) struct SessionInfo {
    pub(crate) node: Arc<SqlNode>,
    pub(crate) env: Env,
    /// What the accounts of its statements draw on.
    pub(crate) memory: Arc<SessionMemory>,
    pub(crate) tables: &'static SystemTables,
}

/// Rows that may have to come from ranges or peers.
pub(crate) type FetchedRows<'a> = BoxFuture<'a, Result<Vec<Row>>>;

/// The way to virtual tables and SHOW. Their rows are computed with the analyzer's help, so they
/// live above it, and the session hands this down.
pub(crate) struct SystemTables {
    /// A virtual table by database, schema and name.
    pub(crate) find: fn(&str, Option<&str>, &str) -> Option<VirtualDesc>,
    pub(crate) rows: for<'a> fn(&'a SessionInfo, &'a VirtualDesc) -> FetchedRows<'a>,
    pub(crate) show_columns: fn(&Show) -> Result<Vec<Column>>,
    pub(crate) show_rows: for<'a> fn(&'a SessionInfo, &'a Show, Params<'a>) -> FetchedRows<'a>,
}

/// The parameters of the running statement, for expressions that are analyzed only when it runs.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Params<'a> {
    pub(crate) types: &'a [SqlType],
    pub(crate) values: &'a [Datum],
}
