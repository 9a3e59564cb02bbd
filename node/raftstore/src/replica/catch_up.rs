//! Catching up lagging replicas: requesting snapshots, tracking progress and detecting stalls.
//!
//! A replica is *stalled* if waiting for it is of no use: it needs one snapshot after another, or
//! it is a learner that lags without progress. The time that a snapshot spends in a queue or in
//! transfer never counts, however long it is.

use std::collections::BTreeSet;
use std::sync::Arc;

use crdb_keys::{ReplicaId, StoreId};
use crdb_proto::kv::ReplicaType;
use crdb_proto::peer::SnapshotQueue;
use crdb_storage::Engine;
use raft::eraftpb::Message;
use raft::{ProgressState, SnapshotStatus};

use super::ctx::is_recent;
use super::lagging::{CatchUp, LearnerProgress, OutgoingSnapshot};
use super::{Ctx, Replica};
use crate::config::PlantedBug;
use crate::snapshot::{LogHold, SnapshotId, SnapshotOutcome, SnapshotRequest};

impl<E: Engine> Replica<E> {
    /// Requests that a snapshot be queued for sending. It supersedes any earlier one for the
    /// replica.
    pub(super) fn request_snapshot(&mut self, ctx: &mut Ctx<'_, E>, to: StoreId, message: Message) {
        let queue = self.snapshot_queue(ctx, message.to);
        let Some(led) = &mut self.leadership else { return };
        led.catch_up.requests += 1;
        let sequence = (led.term, led.catch_up.requests);
        let id =
            SnapshotId { range_id: self.range_id, to_replica: ReplicaId(message.to), sequence };
        let held = Arc::new(LogHold::new());
        let hold = Arc::downgrade(&held);
        let failures = led.catch_up.snapshots.get(&message.to).and_then(|before| {
            let (count, since) = before.failures.unwrap_or((0, ctx.now));
            if before.deferred { before.failures } else { Some((count.saturating_add(1), since)) }
        });
        let limits = &ctx.config.limits;
        let votes = self.applied.conf.all_voters().any(|voter| voter == message.to);
        let timeout = if votes { limits.voter_catch_up_timeout } else { limits.catch_up_timeout };
        let stalled = failures.is_some_and(|(count, since)| {
            count >= limits.snapshot_attempts && ctx.now.since(since) >= timeout
        });
        let out = OutgoingSnapshot {
            id,
            queue,
            hold: Some(held),
            progressed_at: None,
            matched: 0,
            failures,
            deferred: false,
            stalled,
        };
        led.catch_up.snapshots.insert(message.to, out);
        ctx.outputs.snapshots.push(SnapshotRequest { to, id, queue, message, hold });
    }

    /// Chooses the queue for a snapshot to `replica`. Large snapshots for rebalancing can take
    /// minutes, and an unavailable range must not wait for them.
    fn snapshot_queue(&self, ctx: &Ctx<'_, E>, replica: u64) -> SnapshotQueue {
        let has_log = |voter: &&u64| {
            let cut_off =
                self.leadership.as_ref().is_some_and(|led| led.catch_up.needs_snapshot(**voter));
            // Use this term's acknowledgements: `heard` would also count a previous leader that has
            // just crashed.
            let answers = self.tracker.acknowledged(**voter).is_some_and(|at| is_recent(ctx, at));
            **voter != replica && !cut_off && (answers || **voter == self.replica_id.get())
        };
        let needs = |voters: &Vec<u64>| {
            voters.contains(&replica) && voters.iter().filter(has_log).count() <= voters.len() / 2
        };
        let bytes = self.applied.stats.unwrap_or_default().sums.total_bytes();
        if bytes <= ctx.config.limits.small_snapshot_bytes {
            SnapshotQueue::Small
        } else if needs(&self.applied.conf.voters) || needs(&self.applied.conf.voters_outgoing) {
            SnapshotQueue::Quorum
        } else {
            SnapshotQueue::Normal
        }
    }

    /// Returns the index that a replica must have acknowledged to count as caught up. It also
    /// considers time, because a healthy replica is always a round trip behind, however many
    /// entries that is.
    pub(super) fn caught_up_index(&self, ctx: &Ctx<'_, E>) -> u64 {
        let limits = &ctx.config.limits;
        let by_entries = self.raw.raft.raft_log.committed.saturating_sub(limits.caught_up_entries);
        let led = self.leadership.as_ref().filter(|_| !ctx.config.has(PlantedBug::LagInEntries));
        let by_time = led.and_then(|led| {
            led.catch_up.commits.commit_index_before(ctx.now, limits.caught_up_lag)
        });
        by_time.map_or(by_entries, |index| index.min(by_entries))
    }

    /// Tracks the progress of the other replicas, once per tick.
    pub(super) fn track_catch_up(&mut self, ctx: &mut Ctx<'_, E>) {
        let Some(led) = &mut self.leadership else { return };
        let log = &self.raw.raft.raft_log;
        // Until the lease commits, the commit index of a new leader may be far too low.
        let committed =
            if led.term == self.applied.lease.term { log.committed } else { log.last_index() };
        led.catch_up.commits.record(ctx.now, committed, ctx.config.limits.caught_up_lag);
        self.sweep_snapshots(ctx);
        self.track_learners(ctx);
        self.requeue_snapshots(ctx);
    }

    /// Withdraws snapshots that still wait in the normal queue although the quorum now depends on
    /// them. Raft then requests them again.
    fn requeue_snapshots(&mut self, ctx: &mut Ctx<'_, E>) {
        let Some(led) = &self.leadership else { return };
        let misplaced = led.catch_up.snapshots.values().filter(|out| {
            out.queue == SnapshotQueue::Normal
                && out.hold.as_ref().is_some_and(|hold| hold.index().is_none())
                && self.snapshot_queue(ctx, out.id.to_replica.get()) == SnapshotQueue::Quorum
        });
        for id in misplaced.map(|out| out.id).collect::<Vec<_>>() {
            self.report_snapshot(ctx, id, SnapshotOutcome::Deferred);
        }
    }

    fn track_learners(&mut self, ctx: &Ctx<'_, E>) {
        let caught_up = if self.changing { self.caught_up_stores(ctx) } else { BTreeSet::new() };
        let (Some(led), Some(descriptor)) = (&mut self.leadership, &self.descriptor) else {
            return;
        };
        let before = std::mem::take(&mut led.catch_up.learners);
        let learners = descriptor.replicas.iter().filter(|it| it.r#type() == ReplicaType::Learner);
        for learner in learners {
            let id = learner.replica_id;
            let Some(progress) = self.raw.raft.prs().get(id) else { continue };
            let heard = self.heard.get(&id).is_some_and(|at| is_recent(ctx, *at));
            // A responsive learner that awaits a snapshot stalls only if its snapshots fail.
            let is_progressing = caught_up.contains(&StoreId(learner.store_id))
                || (heard
                    && led.catch_up.snapshots.get(&id).is_some_and(OutgoingSnapshot::is_pending));
            let stuck =
                before.get(&id).filter(|last| !is_progressing && last.matched == progress.matched);
            let now = LearnerProgress { matched: progress.matched, at: ctx.now };
            led.catch_up.learners.insert(id, stuck.copied().unwrap_or(now));
        }
    }

    /// The stores whose replica is stalled.
    pub(super) fn stalled_stores(&self, ctx: &Ctx<'_, E>) -> BTreeSet<StoreId> {
        let waits = ctx.config.has(PlantedBug::WaitsForStalledReplica);
        let Some(led) = self.leadership.as_ref().filter(|_| !waits) else { return BTreeSet::new() };
        let CatchUp { snapshots, learners, .. } = &led.catch_up;
        let timeout = ctx.config.limits.catch_up_timeout;
        let failing = snapshots.iter().filter(|(_, out)| out.stalled).map(|(id, _)| id);
        let stuck = learners.iter().filter(|(_, last)| ctx.now.since(last.at) >= timeout);
        let stalled = failing.chain(stuck.map(|(id, _)| id));
        stalled.filter_map(|replica| self.addresses.get(replica).copied()).collect()
    }

    /// Forgets the snapshots whose receivers have caught up, and releases the log holds of those
    /// whose receivers make no progress.
    fn sweep_snapshots(&mut self, ctx: &Ctx<'_, E>) {
        let caught_up = self.caught_up_index(ctx);
        let Some(led) = &mut self.leadership else { return };
        let (limits, raft) = (&ctx.config.limits, &self.raw.raft);
        let truncated = raft.store().truncated_index();
        led.catch_up.snapshots.retain(|replica, out| {
            let Some(progress) = raft.prs().get(*replica) else { return false };
            let matched = progress.matched;
            if let Some(at) = &mut out.progressed_at {
                if matched > out.matched {
                    (out.matched, *at) = (matched, ctx.now);
                } else if ctx.now.since(*at) > limits.snapshot_progress_timeout {
                    out.hold = None;
                }
            }
            let start = out.hold.as_ref().and_then(|hold| hold.index()).unwrap_or(truncated);
            progress.state == ProgressState::Snapshot || matched < start.max(caught_up)
        });
    }

    /// Handles the outcome of a snapshot. After a delivery, the receiver still has to catch up from
    /// the log.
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
        out.deferred = outcome == SnapshotOutcome::Deferred;
        let accepted = outcome == SnapshotOutcome::Delivered;
        let sent = out.hold.as_ref().and_then(|hold| hold.index());
        if accepted && let Some(index) = sent {
            out.progressed_at = Some(ctx.now);
            // Resume after the index that was sent, which may be later than the one raft requested.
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
