//! Graceful closing of a single session, between two transactions.

use std::sync::OnceLock;

use crdb_sql::{SqlError, SqlState};
use tokio_util::sync::CancellationToken;

use crate::report::Fatal;

/// A request to end one session with 57P01 as soon as it is between transactions.
#[derive(Debug, Default)]
pub struct Retirement {
    reason: OnceLock<&'static str>,
    requested: CancellationToken,
}

impl Retirement {
    /// Requests the close. If called more than once, the client gets the first reason.
    pub fn request(&self, reason: &'static str) {
        self.reason.get_or_init(|| reason);
        self.requested.cancel();
    }

    /// Waits for the request, and returns the error for the client.
    pub(crate) async fn wait_for_request(&self) -> Fatal {
        self.requested.cancelled().await;
        let reason = self.reason.get().copied().unwrap_or_default();
        let error = SqlError::new(SqlState::ADMIN_SHUTDOWN, reason);
        Fatal(error.with_hint("Connect again; no transaction was interrupted."))
    }
}
