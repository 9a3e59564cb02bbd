//! Prepared statements and portals, the named objects of the extended query protocol.

use std::sync::Arc;

use crdb_sql::{Datum, ExecResult, Prepared, ResultRights};

use crate::output::Formats;
use crate::rows::PendingRows;

/// The unnamed statement; the session keeps the named ones. `prepared` is `None` for an empty query
/// string.
#[derive(Debug)]
pub(crate) struct Statement {
    pub(crate) prepared: Option<Arc<Prepared>>,
}

/// A statement with its parameters bound.
#[derive(Debug)]
pub(crate) struct Portal {
    pub(crate) prepared: Option<Arc<Prepared>>,
    pub(crate) params: Vec<Datum>,
    pub(crate) formats: Formats,
    pub(crate) state: PortalState,
    /// The number of rows that it has returned.
    pub(crate) sent: u64,
    /// The number of savepoints that precede its Bind, or the changes that its rows may show. A
    /// rollback to one of them closes it.
    pub(crate) savepoints: usize,
}

/// The execution state of a portal.
#[derive(Debug)]
pub(crate) enum PortalState {
    Bound,
    /// The statement's result, the rows that are still to be sent, and the privileges for them.
    Suspended(Box<(ExecResult, PendingRows, ResultRights)>),
    Done,
}
