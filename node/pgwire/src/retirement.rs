//! Ends one session at a point where its client loses nothing.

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
    /// Makes the request. The client is told the reason of the first one.
    pub fn request(&self, reason: &'static str) {
        self.reason.get_or_init(|| reason);
        self.requested.cancel();
    }

    /// Waits for the request, and returns what the client is told.
    pub(crate) async fn requested(&self) -> Fatal {
        self.requested.cancelled().await;
        let reason = self.reason.get().copied().unwrap_or_default();
        let error = SqlError::new(SqlState::ADMIN_SHUTDOWN, reason);
        Fatal(error.with_hint("Connect again; no transaction was interrupted."))
    }
}
