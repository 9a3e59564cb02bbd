//! A leader's record of the replicas that are behind it, and of the snapshots that catch them up.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use crdb_keys::{ReplicaId, StoreId};
use crdb_storage::Engine;
use raft::eraftpb::Message;
use raft::{ProgressState, SnapshotStatus};

use super::{Ctx, Replica};
use crate::config::{Mono, PlantedBug};
use crate::snapshot::{LogHold, SnapshotId, SnapshotOutcome, SnapshotRequest};

/// The last snapshot for a replica that has not caught up since.
#[derive(Debug)]
struct SnapshotOut {
    id: SnapshotId,
    /// Keeps the log behind it, which is what the replica needs next. None when it was given up.
    hold: Option<Arc<LogHold>>,
    /// Since it arrived: when the replica last got further.
    further_at: Option<Mono>,
    /// How far it was then.
    matched: u64,
}

/// The recent values of a leader's commit index.
#[derive(Debug, Default)]
struct CommitHistory {
    /// Oldest first, each with the tick at which it was first seen. Only the first may be older
    /// than the lag.
    samples: VecDeque<(Mono, u64)>,
}

impl CommitHistory {
    fn record(&mut self, now: Mono, committed: u64, lag: Duration) {
        if self.samples.back().is_none_or(|(_, last)| *last < committed) {
            self.samples.push_back((now, committed));
        }
        while self.samples.get(1).is_some_and(|(at, _)| now.since(*at) >= lag) {
            self.samples.pop_front();
        }
    }

    /// The commit index of `lag` ago, or the first of the term.
    fn before(&self, now: Mono, lag: Duration) -> Option<u64> {
        let old = self.samples.iter().take_while(|(at, _)| now.since(*at) >= lag);
        old.last().or(self.samples.front()).map(|(_, committed)| *committed)
    }
}

/// The replicas that a leader has to catch up.
#[derive(Debug, Default)]
pub(super) struct CatchUp {
    /// By replica, of those that the log alone could not catch up.
    snapshots: BTreeMap<u64, SnapshotOut>,
    /// Snapshots requested in this term.
    requests: u64,
    commits: CommitHistory,
}

impl CatchUp {
    /// The hold on the log for the snapshot that `replica` is to take over.
    pub(super) fn snapshot_for(&self, replica: u64) -> Option<&LogHold> {
        self.snapshots.get(&replica)?.hold.as_deref()
    }

    /// Whether any replica has to be caught up by a snapshot.
    pub(super) fn sends_snapshots(&self) -> bool {
        !self.snapshots.is_empty()
    }

    /// Whether `replica` has to be caught up by a snapshot, and is not yet.
    pub(super) fn is_cut_off(&self, replica: u64) -> bool {
        self.snapshots.contains_key(&replica)
    }
}

impl<E: Engine> Replica<E> {
    /// Asks for a snapshot to be sent when there is room. An earlier one for the replica is void.
    pub(super) fn request_snapshot(&mut self, ctx: &mut Ctx<'_, E>, to: StoreId, message: Message) {
        let Some(led) = &mut self.leadership else { return };
        led.catch_up.requests += 1;
        let sequence = (led.term, led.catch_up.requests);
        let id =
            SnapshotId { range_id: self.range_id, to_replica: ReplicaId(message.to), sequence };
        let held = Arc::new(LogHold::new());
        let hold = Arc::downgrade(&held);
        let out = SnapshotOut { id, hold: Some(held), further_at: None, matched: 0 };
        led.catch_up.snapshots.insert(message.to, out);
        ctx.outputs.snapshots.push(SnapshotRequest { to, id, message, hold });
    }

    /// The index that a replica must have acknowledged to count as caught up. It goes by time
    /// because a healthy replica is always a round trip behind, however many entries that is.
    pub(super) fn caught_up_index(&self, ctx: &Ctx<'_, E>) -> u64 {
        let limits = &ctx.config.limits;
        let by_entries = self.raw.raft.raft_log.committed.saturating_sub(limits.caught_up_entries);
        let led = self.leadership.as_ref().filter(|_| !ctx.config.has(PlantedBug::LagInEntries));
        let by_time =
            led.and_then(|led| led.catch_up.commits.before(ctx.now, limits.caught_up_lag));
        by_time.map_or(by_entries, |index| index.min(by_entries))
    }

    /// Follows the progress of the other replicas, once a tick.
    pub(super) fn track_catch_up(&mut self, ctx: &Ctx<'_, E>) {
        let Some(led) = &mut self.leadership else { return };
        let log = &self.raw.raft.raft_log;
        // Until the lease commits, the commit index of a new leader may be far too low.
        let committed =
            if led.term == self.applied.lease.term { log.committed } else { log.last_index() };
        led.catch_up.commits.record(ctx.now, committed, ctx.config.limits.caught_up_lag);
        self.sweep_snapshots(ctx);
    }

    /// Forgets the snapshots whose receivers caught up since, and gives up those whose receivers do
    /// not get any further.
    fn sweep_snapshots(&mut self, ctx: &Ctx<'_, E>) {
        let caught_up = self.caught_up_index(ctx);
        let Some(led) = &mut self.leadership else { return };
        let (limits, raft) = (&ctx.config.limits, &self.raw.raft);
        let truncated = raft.store().truncated_index();
        led.catch_up.snapshots.retain(|replica, out| {
            let Some(progress) = raft.prs().get(*replica) else { return false };
            let matched = progress.matched;
            if let Some(at) = &mut out.further_at {
                if matched > out.matched {
                    (out.matched, *at) = (matched, ctx.now);
                } else if ctx.now.since(*at) > limits.snapshot_adopt_wait {
                    out.hold = None;
                }
            }
            let start = out.hold.as_ref().and_then(|hold| hold.index()).unwrap_or(truncated);
            progress.state == ProgressState::Snapshot || matched < start.max(caught_up)
        });
    }

    /// Takes in the end of a snapshot's way. Its receiver has still to catch up from there.
    pub(crate) fn report_snapshot(
        &mut self,
        ctx: &mut Ctx<'_, E>,
        id: SnapshotId,
        outcome: SnapshotOutcome,
    ) {
        let replica = id.to_replica.get();
        let Some(led) = &mut self.leadership else { return };
        let Some(out) = led.catch_up.snapshots.get_mut(&replica) else { return };
        if out.id != id && !ctx.config.has(PlantedBug::StaleSnapshotReport) {
            return;
        }
        let accepted = outcome == SnapshotOutcome::Delivered;
        let sent = out.hold.as_ref().and_then(|hold| hold.index());
        if accepted && let Some(index) = sent {
            out.further_at = Some(ctx.now);
            // It goes on behind what was sent, which is later than what raft asked for.
            let progress = self.raw.raft.mut_prs().get_mut(replica);
            if let Some(progress) = progress.filter(|it| it.state == ProgressState::Snapshot) {
                progress.pending_snapshot = progress.pending_snapshot.max(index);
            }
        } else {
            out.hold = None;
        }
        let status = if accepted { SnapshotStatus::Finish } else { SnapshotStatus::Failure };
        self.raw.report_snapshot(replica, status);
        self.after_raft(ctx);
    }
}
