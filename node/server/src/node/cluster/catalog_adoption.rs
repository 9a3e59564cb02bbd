//! The signal by which a schema change makes this node adopt a new catalog version promptly.
//!
//! ```text
//! schema change ── adopt(version) ──▶ read the catalog ──▶ heartbeat writes the record
//!       ▲          here and at peers  (also every catalog_poll)      │
//!       └────────── returns once the record has the version ◀────────┘
//! ```
//!
//! Invariants:
//! 1. The signal is only an optimization: a node that misses it polls every `catalog_poll`.
//! 2. Only the stored liveness record is authoritative. The response merely tells the schema change
//!    that it is worth reading the records.

use std::time::Duration;

use tokio::sync::{Notify, watch};

/// The link between schema changes, the loop that reads the catalog, and the heartbeat.
#[derive(Debug, Default)]
pub(crate) struct CatalogAdoption {
    read_requested: Notify,
    /// The oldest catalog version in use, according to the last liveness record written.
    recorded: watch::Sender<u64>,
}

impl CatalogAdoption {
    /// Requests a read of the catalog. Returns once the liveness record says that no version older
    /// than `version` is in use, or after `timeout`.
    pub(crate) async fn adopt(&self, version: u64, timeout: Duration) {
        let mut recorded = self.recorded.subscribe();
        self.read_requested.notify_one();
        // The caller reads the liveness records whatever the outcome.
        drop(tokio::time::timeout(timeout, recorded.wait_for(|oldest| *oldest >= version)).await);
    }

    /// Waits until a read of the catalog is requested.
    pub(super) async fn read_requested(&self) {
        self.read_requested.notified().await;
    }

    /// Publishes the oldest version in use, after a heartbeat has written it.
    pub(super) fn record(&self, oldest_in_use: u64) {
        self.recorded.send_replace(oldest_in_use);
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;

    use futures::poll;

    use super::*;

    const LONG: Duration = Duration::from_secs(3_600);

    #[tokio::test]
    async fn adopt_returns_once_the_record_has_the_version() {
        let adoption = CatalogAdoption::default();
        let mut adopted = pin!(adoption.adopt(7, LONG));
        assert!(poll!(&mut adopted).is_pending());
        adoption.read_requested().await;
        adoption.record(6);
        assert!(poll!(&mut adopted).is_pending());
        adoption.record(7);
        adopted.await;
        // It also returns if the record had the version already, and on timeout.
        adoption.adopt(7, LONG).await;
        adoption.adopt(8, Duration::ZERO).await;
    }
}
