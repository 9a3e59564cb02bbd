//! A leader's record of its lagging replicas and their snapshots. `catch_up` maintains it.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use crdb_proto::peer::SnapshotQueue;

use crate::config::Mono;
use crate::snapshot::{LogHold, SnapshotId};

/// The replicas that a leader has to catch up.
#[derive(Debug, Default)]
pub(super) struct CatchUp {
    /// The last snapshot of each replica that the log alone cannot catch up.
    pub(super) snapshots: BTreeMap<u64, OutgoingSnapshot>,
    /// Snapshots requested in this term.
    pub(super) requests: u64,
    pub(super) commits: CommitHistory,
    pub(super) learners: BTreeMap<u64, LearnerProgress>,
}

impl CatchUp {
    /// Returns the log hold of the current snapshot for `replica`.
    pub(super) fn snapshot_for(&self, replica: u64) -> Option<&LogHold> {
        self.snapshots.get(&replica)?.hold.as_deref()
    }

    /// Whether any replica has to be caught up by a snapshot.
    pub(super) fn sends_snapshots(&self) -> bool {
        !self.snapshots.is_empty()
    }

    /// Whether `replica` needed a snapshot and has not caught up since.
    pub(super) fn needs_snapshot(&self, replica: u64) -> bool {
        self.snapshots.contains_key(&replica)
    }
}

/// The last snapshot for a replica that has not caught up since.
#[derive(Debug)]
pub(super) struct OutgoingSnapshot {
    pub(super) id: SnapshotId,
    pub(super) queue: SnapshotQueue,
    /// Keeps the log after the snapshot, which the replica needs next. `None` once the snapshot is
    /// abandoned.
    pub(super) hold: Option<Arc<LogHold>>,
    /// The time of the replica's last progress; `None` until the snapshot is delivered.
    pub(super) progressed_at: Option<Mono>,
    /// The replica's acknowledged index at that time.
    pub(super) matched: u64,
    /// The number of earlier snapshots that failed to catch the replica up, and when the first of
    /// them ended.
    pub(super) failures: Option<(u32, Mono)>,
    /// Whether this snapshot was deferred before it was sent.
    pub(super) deferred: bool,
    /// Whether so many earlier snapshots failed that the replica is stalled.
    pub(super) stalled: bool,
}

impl OutgoingSnapshot {
    /// Whether the snapshot has not been delivered.
    pub(super) fn is_pending(&self) -> bool {
        self.progressed_at.is_none()
    }
}

/// The last progress of a learner.
#[derive(Clone, Copy, Debug)]
pub(super) struct LearnerProgress {
    pub(super) matched: u64,
    pub(super) at: Mono,
}

/// The recent values of a leader's commit index.
#[derive(Debug, Default)]
pub(super) struct CommitHistory {
    /// Commit indexes, oldest first, each with the time it was first seen. Only the first may be
    /// older than the lag.
    samples: VecDeque<(Mono, u64)>,
}

impl CommitHistory {
    pub(super) fn record(&mut self, now: Mono, committed: u64, lag: Duration) {
        if self.samples.back().is_none_or(|(_, last)| *last < committed) {
            self.samples.push_back((now, committed));
        }
        while self.samples.get(1).is_some_and(|(at, _)| now.since(*at) >= lag) {
            self.samples.pop_front();
        }
    }

    /// Returns the commit index as of `lag` ago, or the first one of the term.
    pub(super) fn commit_index_before(&self, now: Mono, lag: Duration) -> Option<u64> {
        let old = self.samples.iter().take_while(|(at, _)| now.since(*at) >= lag);
        old.last().or(self.samples.front()).map(|(_, committed)| *committed)
    }
}
