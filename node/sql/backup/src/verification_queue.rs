//! A node's queue of backups that must be verified before older ones are deleted.
//!
//! A verification may take hours, and a caller of `PruneBackupSeries` cannot wait. So one call
//! queues it, and a later one takes its outcome and deletes. Nothing is deleted between the calls,
//! when the caller may have found a reason to keep a chain.

use std::sync::Arc;

use crdb_backup::{Collection, DataFile};
use crdb_keys::Timestamp;
use crdb_value::{Result, SqlError, SqlState};

/// The verification of the successors in one series.
pub(crate) struct Verification {
    pub(crate) series: String,
    pub(crate) collection: Collection,
    /// The start of the retention period for which the successors were chosen.
    pub(crate) keep_from: Timestamp,
    pub(crate) files: Vec<DataFile>,
    /// The error of the previous attempt, which callers get until this one has passed.
    pub(crate) last_error: Option<SqlError>,
}

/// The state of a series in the queue.
pub(crate) enum VerificationState {
    Absent,
    Pending(Arc<Verification>),
    Failed(SqlError),
    Passed(Arc<Verification>),
}

struct Entry {
    work: Arc<Verification>,
    /// The outcome, and the wall time at which it expires.
    outcome: Option<(Result<()>, u64)>,
}

/// The queue, oldest first, with at most one entry for each series of a collection.
#[derive(Default)]
pub(crate) struct VerificationQueue(Vec<Entry>);

impl VerificationQueue {
    fn position(&self, series: &str, collection: &Collection) -> Option<usize> {
        self.0.iter().position(|it| it.work.series == series && it.work.collection == *collection)
    }

    /// Returns the state of a series. An outcome counts once.
    pub(crate) fn take(
        &mut self,
        series: &str,
        collection: &Collection,
        now: u64,
    ) -> VerificationState {
        self.0.retain(|it| it.outcome.as_ref().is_none_or(|(_, expires)| now < *expires));
        let index = self.position(series, collection);
        let Some((index, entry)) = index.and_then(|it| Some((it, self.0.get(it)?))) else {
            return VerificationState::Absent;
        };
        let state = match &entry.outcome {
            None => return VerificationState::Pending(Arc::clone(&entry.work)),
            Some((Ok(()), _)) => VerificationState::Passed(Arc::clone(&entry.work)),
            Some((Err(error), _)) => VerificationState::Failed(error.clone()),
        };
        self.0.remove(index);
        state
    }

    /// Adds a verification, unless its series has one.
    pub(crate) fn push(&mut self, work: Verification, capacity: usize) -> Result<()> {
        if self.0.len() >= capacity {
            let message = "too many backups are waiting for their verification; try again later";
            return Err(SqlError::new(SqlState::PROGRAM_LIMIT, message));
        }
        if self.position(&work.series, &work.collection).is_none() {
            self.0.push(Entry { work: Arc::new(work), outcome: None });
        }
        Ok(())
    }

    pub(crate) fn oldest_pending(&self) -> Option<Arc<Verification>> {
        self.0.iter().find(|it| it.outcome.is_none()).map(|it| Arc::clone(&it.work))
    }

    pub(crate) fn finish(&mut self, work: &Arc<Verification>, outcome: Result<()>, expires: u64) {
        if let Some(entry) = self.0.iter_mut().find(|it| Arc::ptr_eq(&it.work, work)) {
            entry.outcome = Some((outcome, expires));
        }
    }
}
