//! The context that a session passes down to the analyzer and the executor.

use std::sync::Arc;

use crdb_sqlfront::ast::Show;
use crdb_value::{Datum, Result, Row, SqlType};
use futures::future::BoxFuture;

use crate::catalog::VirtualDesc;
use crate::expr::Env;
use crate::memory::SessionMemory;
use crate::node::SqlNode;
use crate::plan::Column;

/// The session state that statements can read.
#[derive(Clone)]
pub(crate) struct SessionInfo {
    pub(crate) node: Arc<SqlNode>,
    pub(crate) env: Env,
    /// The memory pool from which the session's statements reserve.
    pub(crate) memory: Arc<SessionMemory>,
    pub(crate) tables: &'static SystemTables,
}

/// A future of rows that may have to be fetched from ranges or other nodes.
pub(crate) type FetchedRows<'a> = BoxFuture<'a, Result<Vec<Row>>>;

/// Callbacks for virtual tables and SHOW. Computing their rows needs the analyzer, so they live in
/// a higher layer and the session passes them down.
pub(crate) struct SystemTables {
    /// Finds a virtual table by database, schema and name.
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
