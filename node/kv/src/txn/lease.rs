//! How long a transaction may act.

use std::fmt;
use std::sync::Arc;

use crdb_keys::Timestamp;
use futures::future::BoxFuture;

use super::committer::Event;
use crate::SendError;

/// A time up to which a transaction may read and commit, which the caller that gives it moves on
/// while the transaction runs.
pub trait TxnDeadline: Send + Sync + 'static {
    /// Nothing is read or committed later than this, as of now.
    fn until(&self) -> Timestamp;

    /// Waits until it lasts up to `at`, for as long as there is hope for that; whether it does.
    fn wait_for_extension(&self, at: Timestamp) -> BoxFuture<'_, bool>;
}

/// All that one transaction goes by.
#[derive(Default)]
pub(super) struct TxnDeadlines(Vec<Arc<dyn TxnDeadline>>);

impl fmt::Debug for TxnDeadlines {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.0.iter().map(|lease| lease.until())).finish()
    }
}

impl TxnDeadlines {
    pub(super) fn bind(&mut self, lease: Arc<dyn TxnDeadline>) {
        if !self.0.iter().any(|known| Arc::ptr_eq(known, &lease)) {
            self.0.push(lease);
        }
    }

    /// Until when all of them last; `None` without any.
    pub(super) fn until(&self) -> Option<Timestamp> {
        self.0.iter().map(|lease| lease.until()).min()
    }

    /// Waits until all of them last up to `at`; whether they do.
    pub(super) async fn last_until(&self, at: Timestamp) -> bool {
        for lease in &self.0 {
            if lease.until() < at && !lease.wait_for_extension(at).await {
                return false;
            }
        }
        true
    }
}

/// The time at which a commit has to go on after `event`, if it is not over.
pub(super) fn goes_on_at(event: &Event) -> Option<Timestamp> {
    match event {
        Event::Flushed(at)
        | Event::Failed(
            SendError::DeadlineExceeded { would_be: at, .. } | SendError::TxnRetry { needed: at },
        ) => Some(*at),
        Event::Staged { staged, highest } if highest > staged => Some(*highest),
        _ => None,
    }
}
