//! Extensible transaction deadlines.

use std::fmt;
use std::sync::Arc;

use crdb_keys::Timestamp;
use futures::future::BoxFuture;

/// A deadline for a transaction's reads and its commit, which its owner may extend while the
/// transaction runs. The SQL layer's catalog lease is one.
pub trait TxnDeadline: Send + Sync + 'static {
    /// Returns the current deadline.
    fn until(&self) -> Timestamp;

    /// Waits until the deadline reaches `at`, as long as an extension is still expected. Returns
    /// whether it did.
    fn wait_for_extension(&self, at: Timestamp) -> BoxFuture<'_, bool>;

    /// Records that a commit with an unknown outcome may still take effect until this time.
    fn record_unknown_commit(&self, _until: Timestamp) {}
}

/// All extensible deadlines of one transaction.
#[derive(Default)]
pub(super) struct TxnDeadlines(Vec<Arc<dyn TxnDeadline>>);

impl fmt::Debug for TxnDeadlines {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.0.iter().map(|deadline| deadline.until())).finish()
    }
}

impl TxnDeadlines {
    pub(super) fn bind(&mut self, deadline: Arc<dyn TxnDeadline>) {
        if !self.0.iter().any(|known| Arc::ptr_eq(known, &deadline)) {
            self.0.push(deadline);
        }
    }

    /// Returns the earliest deadline, or `None` if there is none.
    pub(super) fn until(&self) -> Option<Timestamp> {
        self.0.iter().map(|deadline| deadline.until()).min()
    }

    /// See [`TxnDeadline::record_unknown_commit`].
    pub(super) fn record_unknown_commit(&self, until: Timestamp) {
        for deadline in &self.0 {
            deadline.record_unknown_commit(until);
        }
    }

    /// Waits until every deadline reaches `at`, and returns whether all did.
    pub(super) async fn wait_for_extension(&self, at: Timestamp) -> bool {
        for deadline in &self.0 {
            if deadline.until() < at && !deadline.wait_for_extension(at).await {
                return false;
            }
        }
        true
    }
}
