//! The bookkeeping of log writes that are not durable yet.
//!
//! Writes that need a sync are numbered. At most one sync runs at a time, and it covers the writes
//! made before it began.

use std::time::Duration;

use crdb_keys::Timestamp;

use crate::config::Mono;
use crate::leader_support::{STAMP_INTERVAL, STAMP_VALIDITY};
use crate::limits::Limits;

/// The numbers of the last write that needs a sync, and of the last durable one.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct LogPosition {
    pub(crate) written: u64,
    pub(crate) durable: u64,
}

/// The sync that a log batch needs.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum SyncNeed {
    #[default]
    None,
    /// The store may go on, if it holds back the messages that depend on the batch.
    Background,
    /// The second half of the step depends on the batch.
    Blocking,
}

#[derive(Clone, Copy, Debug)]
struct RunningSync {
    since: Mono,
    covers: u64,
    stamp: Option<Timestamp>,
}

/// The state of a store's log syncs.
#[derive(Debug, Default)]
pub(crate) struct LogSync {
    pub(crate) position: LogPosition,
    /// The durable wall stamp, a time that limits what this process acknowledges, so that its
    /// successor can wait that out.
    pub(crate) stamp: Option<Timestamp>,
    /// The newest wall stamp in a log batch.
    pub(crate) written_stamp: Option<Timestamp>,
    running: Option<RunningSync>,
    /// The bytes written since the running sync began.
    backlog: usize,
    /// The duration of the slowest recent sync, and its end.
    slowest: (Duration, Mono),
}

impl LogSync {
    /// Returns the state of a new process, whose stamps must not fall below the `stored` one.
    pub(crate) fn after(stored: Option<Timestamp>) -> Self {
        Self { written_stamp: stored, ..Self::default() }
    }

    /// The time by which a new wall stamp must be ahead of the clock to last until the next is
    /// durable. That one may have to wait for a running sync, and then for its own.
    pub(crate) fn stamp_lead(&self, limits: &Limits) -> Duration {
        let needed = STAMP_INTERVAL + self.slowest.0 * 2;
        needed.saturating_sub(STAMP_VALIDITY).min(limits.background_sync_timeout)
    }

    /// Records a write that needs a sync.
    pub(crate) fn record_write(&mut self, bytes: usize) {
        self.position.written += 1;
        self.backlog += bytes;
    }

    pub(crate) fn is_durable(&self) -> bool {
        self.position.durable == self.position.written
    }

    /// Whether there are writes for a new sync, and none is running.
    pub(crate) fn is_due(&self) -> bool {
        !self.is_durable() && self.running.is_none()
    }

    /// The start of the running sync.
    pub(crate) fn running_since(&self) -> Option<Mono> {
        self.running.map(|it| it.since)
    }

    /// Whether the store must wait for its disk. That bounds its memory, and a store with a stalled
    /// disk falls silent, so that no leader counts on it.
    pub(crate) fn must_block(&self, now: Mono, limits: &Limits) -> bool {
        let is_over = |age: Duration| {
            age >= limits.background_sync_timeout || self.backlog >= limits.unsynced_bytes_max
        };
        self.running.is_some_and(|it| is_over(now.since(it.since)))
    }

    pub(crate) fn start(&mut self, now: Mono) {
        let (covers, stamp) = (self.position.written, self.written_stamp);
        (self.running, self.backlog) = (Some(RunningSync { since: now, covers, stamp }), 0);
    }

    /// Records the end of the running sync, which a blocking one may have overtaken.
    pub(crate) fn complete(&mut self, now: Mono, limits: &Limits) {
        if let Some(RunningSync { since, covers, stamp }) = self.running.take() {
            let (took, (slowest, ended)) = (now.since(since), self.slowest);
            if took >= slowest || now.since(ended) >= limits.slow_sync_memory {
                self.slowest = (took, now);
            }
            self.position.durable = self.position.durable.max(covers);
            self.stamp = self.stamp.max(stamp);
        }
    }

    /// Records a blocking sync, which covers everything.
    pub(crate) fn complete_all(&mut self) {
        self.position.durable = self.position.written;
        (self.stamp, self.backlog) = (self.written_stamp, 0);
    }
}
