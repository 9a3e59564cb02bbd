//! Prepared statements and portals, the named objects of the extended query protocol.

use std::sync::Arc;

use crdb_sql::{Datum, ExecResult, Prepared};

use crate::output::Formats;
use crate::rows::Rows;

/// A prepared statement. `prepared` is `None` for an empty query string.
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
    pub(crate) state: State,
}

/// The execution state of a portal.
#[derive(Debug)]
pub(crate) enum State {
    Bound,
    /// The statement's result, and the rows that are still to be sent.
    Suspended(Box<(ExecResult, Rows)>),
    Done,
}
