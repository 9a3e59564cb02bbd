//! Graceful closing of a single session, between two transactions.

use std::sync::OnceLock;

use crdb_sql::{SqlError, SqlState};
use tokio_util::sync::CancellationToken;

use crate::report::Fatal;

/// A request to end one session with 57P01 as soon as it is between transactions.
#[derive(Debug, Default)]
pub struct Retirement {
    reason: OnceLock<&'static str>,
    pub(crate) requested: CancellationToken,
}

impl Retirement {
    /// Requests the close. If called more than once, the client gets the first reason.
    pub fn request(&self, reason: &'static str) {
        self.reason.get_or_init(|| reason);
        self.requested.cancel();
    }

    /// Returns the error for the client, once the close was requested.
    pub(crate) fn error(&self) -> Fatal {
        let reason = self.reason.get().copied().unwrap_or_default();
        let error = SqlError::new(SqlState::ADMIN_SHUTDOWN, reason);
        Fatal(error.with_hint("Connect again; no transaction was interrupted."))
    }
}
