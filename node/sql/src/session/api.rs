//! What a session takes and gives.

use std::sync::Arc;

use crdb_value::{Row, SqlState};

use crate::memory::HeldMemory;
use crate::plan::Column;

/// What a client says when it connects.
#[derive(Clone, Debug, Default)]
pub struct SessionArgs {
    /// User name.
    pub user: String,
    /// Database; empty for `defaultdb`.
    pub database: String,
    /// Address of the client, host:port.
    pub client_address: String,
    /// Number of the session, unique on its node: what `pg_backend_pid()` is made of.
    pub session_id: u64,
    /// Settings of the startup packet, such as `application_name`.
    pub settings: Vec<(String, String)>,
}

/// How serious a notice is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Severity {
    /// Worth knowing.
    Notice,
    /// Probably not what was meant.
    Warning,
}

/// A message beside the result.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Notice {
    /// How serious it is.
    pub severity: Severity,
    /// SQLSTATE, `00000` for none.
    pub code: SqlState,
    /// The message.
    pub message: String,
    /// What to do.
    pub hint: Option<String>,
}

impl Notice {
    /// A notice without code and hint.
    pub fn new(message: impl Into<String>) -> Self {
        Self {
            severity: Severity::Notice,
            code: SqlState("00000"),
            message: message.into(),
            hint: None,
        }
    }
}

/// What the connection has to do beside answering.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Effect {
    /// Nothing.
    #[default]
    None,
    /// Forget a prepared statement.
    Deallocate(String),
    /// Forget all prepared statements.
    DeallocateAll,
    /// Forget all prepared statements and portals (DISCARD ALL).
    DiscardAll,
}

/// The outcome of a statement.
#[derive(Clone, Debug, Default)]
pub struct ExecResult {
    /// Columns of `rows`; none for a statement that returns no rows.
    pub columns: Option<Arc<[Column]>>,
    /// Rows of the result.
    pub rows: Vec<Row>,
    /// Command tag, such as `INSERT 0 1`.
    pub tag: String,
    /// Messages beside the result.
    pub notices: Vec<Notice>,
    /// Settings that clients are told of and that changed.
    pub parameters: Vec<(String, String)>,
    /// What the connection has to do.
    pub effect: Effect,
    /// Writes of it, or of what it was the last statement of, are committed: nothing may make it
    /// fail any more.
    pub committed: bool,
    /// To be kept as long as the rows.
    pub memory: HeldMemory,
}
