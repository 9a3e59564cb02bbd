//! The argument and result types of a session.

use std::sync::Arc;

use crdb_sql_plan::physical::{Column, Prepared};
use crdb_sql_runtime::activity::CancelFlag;
use crdb_sql_runtime::memory::HeldMemory;
use crdb_value::{Datum, Row, SqlState};

/// The parameters with which a client connects.
#[derive(Clone, Debug, Default)]
pub struct SessionArgs {
    /// User name.
    pub user: String,
    /// Whether the client has proven that it is `user`. If not, a name that is no role's acts as
    /// root. If so, such a name has no rights.
    pub authenticated: bool,
    /// Whether the node opens the session itself. It then has no statistics, and only SHOW ALL
    /// lists it.
    pub internal: bool,
    /// Database; empty for `defaultdb`.
    pub database: String,
    /// Address of the client, host:port.
    pub client_address: String,
    /// The value of `pg_backend_pid()`, which is unique in the cluster; see `PID_SESSION_BITS`.
    pub session_id: u64,
    /// Settings of the startup packet, such as `application_name`.
    pub settings: Vec<(String, String)>,
}

/// One execution of a prepared statement.
#[derive(Clone, Copy)]
pub(super) struct Request<'a> {
    pub(super) prepared: &'a Arc<Prepared>,
    pub(super) params: &'a [Datum],
    pub(super) cancel: &'a CancelFlag,
    /// Whether the statement ends its implicit transaction.
    pub(super) last: bool,
    /// The bytes of rows to buffer before the result is streamed.
    pub(super) buffer: usize,
    /// Whether the client learns the result's columns only with the result.
    pub(super) is_simple: bool,
}

/// The severity of a notice.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Severity {
    /// Information for the user.
    Notice,
    /// A likely mistake that does not fail the statement.
    Warning,
}

/// A notice or warning that accompanies a result.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Notice {
    /// The severity.
    pub severity: Severity,
    /// SQLSTATE, `00000` for none.
    pub code: SqlState,
    /// The message.
    pub message: String,
    /// A suggestion for the user.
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

/// An action that a statement requires of the connection.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Effect {
    /// Nothing.
    #[default]
    None,
    /// Close all portals (CLOSE ALL, DISCARD ALL, and the end of a transaction).
    ClosePortals,
    /// Close the portals that follow at least this number of savepoints (ROLLBACK TO).
    RollBackPortals(usize),
    /// Record that portals follow at most this number of savepoints (RELEASE).
    ReleasePortals(usize),
}

/// The outcome of a statement.
#[derive(Clone, Debug, Default)]
pub struct ExecResult {
    /// Columns of `rows`; none for a statement that returns no rows.
    pub columns: Option<Arc<[Column]>>,
    /// Rows of the result.
    pub rows: Vec<Row>,
    /// Whether the rows are from a BINARY cursor. The extended protocol chooses its own formats.
    pub is_binary: bool,
    /// Command tag, such as `INSERT 0 1`.
    pub tag: String,
    /// Notices and warnings for the client.
    pub notices: Vec<Notice>,
    /// Changed session variables to report in ParameterStatus messages.
    pub parameters: Vec<(String, String)>,
    /// The action that the connection must take.
    pub effect: Effect,
    /// Whether the statement committed writes, its own or those of its implicit transaction. If so,
    /// it must not be reported as failed.
    pub committed: bool,
    /// The memory reservation for `rows`, which must be kept as long as they are.
    pub memory: HeldMemory,
}

impl ExecResult {
    /// Returns the number of rows that the statement changed, or else returned.
    pub(super) fn row_count(&self) -> u64 {
        let tagged = self.tag.rsplit_once(' ').and_then(|(_, count)| count.parse().ok());
        tagged.unwrap_or(self.rows.len() as u64)
    }
}
