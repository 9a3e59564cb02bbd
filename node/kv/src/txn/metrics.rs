//! Counters of the transactions of a node.

use std::sync::atomic::{AtomicU64, Ordering};

use super::error::{RetryCause, TxnError};
use super::outcome::{CommitInfo, CommitKind};

macro_rules! counters {
    ($($(#[$doc:meta])* $name:ident,)*) => {
        /// Counts since the node started; see [`TxnCounts`].
        #[derive(Debug, Default)]
        pub(crate) struct TxnMetrics {
            $(pub(crate) $name: AtomicU64,)*
        }

        /// A snapshot of a node's transaction counters since it started.
        #[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
        pub struct TxnCounts {
            $($(#[$doc])* pub $name: u64,)*
        }

        impl TxnMetrics {
            /// Reads the counters. They are not read atomically as a set.
            pub(crate) fn snapshot(&self) -> TxnCounts {
                TxnCounts { $($name: self.$name.load(Ordering::Relaxed),)* }
            }
        }
    };
}

counters! {
    /// Transactions begun.
    begun,
    /// Read-only commits.
    commits_read_only,
    /// One-phase commits.
    commits_one_phase,
    /// Parallel commits: intents and a STAGING record in one round.
    commits_parallel,
    /// Commits in which the client waited for a COMMITTED record.
    commits_explicit,
    /// Rollbacks.
    rollbacks,
    /// Rounds of consensus that clients waited for in commits.
    commit_rounds,
    /// Batches of intents sent before the commit.
    flushes,
    /// Successful read refreshes.
    refreshes_ok,
    /// Refreshes that found a change.
    refreshes_failed,
    /// Restarts because a key had a newer version.
    retries_write_too_old,
    /// Restarts because a read was invalidated.
    retries_serializable,
    /// Restarts because of a value in the uncertainty interval.
    retries_uncertainty,
    /// Restarts because of an abort by another transaction.
    retries_aborted,
    /// Commits with an unknown outcome.
    ambiguous,
}

pub(crate) fn add(counter: &AtomicU64, n: u64) {
    counter.fetch_add(n, Ordering::Relaxed);
}

impl TxnMetrics {
    pub(crate) fn record_commit(&self, info: &CommitInfo) {
        add(
            match info.kind {
                CommitKind::ReadOnly => &self.commits_read_only,
                CommitKind::OnePhase => &self.commits_one_phase,
                CommitKind::Parallel => &self.commits_parallel,
                CommitKind::Explicit => &self.commits_explicit,
            },
            1,
        );
        add(&self.commit_rounds, u64::from(info.rounds));
    }

    /// Counts an error that goes to the caller.
    pub(crate) fn record_failure(&self, error: &TxnError) {
        match error {
            TxnError::Retry { cause } => add(
                match cause {
                    RetryCause::WriteTooOld => &self.retries_write_too_old,
                    RetryCause::Serializable => &self.retries_serializable,
                    RetryCause::Uncertainty => &self.retries_uncertainty,
                    RetryCause::Aborted(_) => &self.retries_aborted,
                },
                1,
            ),
            TxnError::Ambiguous { .. } => add(&self.ambiguous, 1),
            _ => {}
        }
    }
}
