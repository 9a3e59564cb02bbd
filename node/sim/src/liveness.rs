//! The liveness check, which runs while the faults of an outage persist.
//!
//! Each deadline counts from the last fault or command:
//! 1. A range with a connected majority of voters serves: it has a leaseholder whose log advances.
//!    The deadline grows with the duration of a snapshot.
//! 2. Such a range is repaired: it has no learner, and three voters with its data, or one on each
//!    eligible store that has room.
//! 3. A requested lease transfer completes.
//! 4. No change of voters depends on a node that had failed before the change was planned.

use crdb_keys::{RangeId, StoreId};
use crdb_proto::kv::{RangeDescriptor, ReplicaDescriptor, ReplicaType};
use crdb_raftstore::RangeStatus;

use crate::ids::index_of;
use crate::liveness_state::RangeProgress;
use crate::node::{Disk, Node};
use crate::outage::BUSY_RANGE;
use crate::scenario::Outage;
use crate::time::MS;
use crate::world::World;

/// The time allowed for elections, including split votes, and for the ingestion of a snapshot.
const FAILOVER_TIMEOUT: u64 = 8_000 * MS;

/// The time allowed for removing a stalled learner, for the lease transfers meanwhile, and for all
/// other steps of a repair.
const REPAIR_TIMEOUT: u64 = 25_000 * MS;

/// The minimum duration of an outage, so that a wrong action has time to occur.
const OUTAGE_DURATION_MIN: u64 = 3_000 * MS;

impl World {
    /// Restarts all deadlines, after a fault or a command.
    pub(crate) fn restart_liveness(&mut self) {
        self.liveness.since = self.now;
        for range in &self.ranges {
            let statuses = self.nodes.iter().filter_map(|node| node.status(*range));
            let applied_at_fault = statuses.map(|it| it.applied_index).max().unwrap_or_default();
            self.liveness
                .ranges
                .insert(*range, RangeProgress { applied_at_fault, ..RangeProgress::default() });
        }
    }

    /// Fails if a deadline has passed; otherwise returns whether the outage may end.
    pub(crate) fn check_liveness(&mut self) -> Result<bool, String> {
        let since = self.liveness.since.max(self.phase_started);
        let elapsed = self.now - since;
        // A store that missed a split needs the snapshot of the left side before that of the right.
        let serve_within = FAILOVER_TIMEOUT + 2 * self.plan.snapshot_time;
        // Each lease transfer restarts the snapshot.
        let repair_within = self.plan.dead_after + REPAIR_TIMEOUT + 4 * self.plan.snapshot_time;
        let mut done =
            self.outage.as_ref().is_some_and(Outage::is_complete) && elapsed > OUTAGE_DURATION_MIN;
        for range in self.ranges.clone() {
            let has_majority = self.has_majority(range);
            let mut progress = self.liveness.ranges.get(&range).copied().unwrap_or_default();
            let serving = self.leaseholder(range).filter(|it| it.applied_index >= progress.awaited);
            if let Some(status) = &serving {
                progress.awaited = status.last_index;
                progress.repaired |= self.is_repaired(status, progress.applied_at_fault);
            }
            if serving.is_some() || !has_majority {
                progress.excused_at = self.now;
            }
            self.liveness.ranges.insert(range, progress);
            if self.now - progress.excused_at.max(since) > serve_within {
                return Err(self.liveness_failure(
                    range,
                    "has a live majority and does not serve",
                    serve_within,
                ));
            }
            if has_majority && !progress.repaired && elapsed > repair_within {
                return Err(self.liveness_failure(range, "is not repaired", repair_within));
            }
            done &= !has_majority || (progress.repaired && serving.is_some());
        }
        Ok(self.check_wanted_lease(elapsed)? && done)
    }

    /// Retries the pending lease transfer, if there is one, and returns whether none is pending any
    /// more.
    fn check_wanted_lease(&mut self, elapsed: u64) -> Result<bool, String> {
        let Some(target) = self.liveness.lease_wanted_at else { return Ok(true) };
        let status = self.node(target).status(BUSY_RANGE);
        // Rebalancing may have removed the target's replica.
        if status.is_none_or(|it| it.is_leaseholder || !self.votes(target, BUSY_RANGE)) {
            self.liveness.lease_wanted_at = None;
            return Ok(true);
        }
        if elapsed > FAILOVER_TIMEOUT {
            let what = format!("does not transfer its lease to s{}", target + 1);
            return Err(self.liveness_failure(BUSY_RANGE, &what, FAILOVER_TIMEOUT));
        }
        if self.leaseholder(BUSY_RANGE).is_some() {
            self.move_busy_lease(target);
        }
        Ok(false)
    }

    /// Records a new descriptor, and fails if its quorum depends on a node that cannot have
    /// responded.
    pub(crate) fn check_new_quorum(&mut self, new: &RangeDescriptor) -> Result<(), String> {
        let range = RangeId(new.range_id);
        let known = self.liveness.descriptors.get(&range);
        if known.is_some_and(|(known, _)| known.generation >= new.generation) {
            return Ok(());
        }
        let mut planned_after = known.map_or(0, |(_, at)| *at);
        self.liveness.descriptors.insert(range, (new.clone(), self.now));
        let of_type = |kind| new.replicas.iter().filter(move |it| it.r#type() == kind);
        let (incoming, outgoing) =
            (of_type(ReplicaType::VoterIncoming), of_type(ReplicaType::VoterOutgoing));
        let decommissions = outgoing.clone().any(|it| self.node_of(it).decommissioning);
        if !self.is_in_outage() || incoming.clone().chain(outgoing).next().is_none() {
            return Ok(());
        }
        if decommissions && incoming.count() == 0 {
            planned_after = planned_after.max(self.liveness.decommissioned_at);
        }
        let could_answer = |node: &Node| node.is_reachable() || node.down_since >= planned_after;
        if self.is_majority(new, ReplicaType::VoterIncoming, could_answer) {
            return Ok(());
        }
        Err(format!("the new quorum of {range} needs a node that had failed before: {new:?}"))
    }

    fn node_of(&self, replica: &ReplicaDescriptor) -> &Node {
        self.nodes.get(index_of(StoreId(replica.store_id))).expect("replicas are on nodes")
    }

    fn votes(&self, node: usize, range: RangeId) -> bool {
        let replicas = self.liveness.descriptors.get(&range).map(|(it, _)| &it.replicas);
        let mut replicas = replicas.into_iter().flatten();
        replicas.any(|it| it.r#type() == ReplicaType::Voter && self.node_of(it).index == node)
    }

    /// Whether the nodes that `counts` accepts are a majority of the voters. In a joint
    /// configuration, `side` selects the incoming or the outgoing voters.
    fn is_majority(
        &self,
        range: &RangeDescriptor,
        side: ReplicaType,
        counts: impl Fn(&Node) -> bool,
    ) -> bool {
        let voters =
            range.replicas.iter().filter(|it| [ReplicaType::Voter, side].contains(&it.r#type()));
        voters.clone().filter(|it| counts(self.node_of(it))).count() > voters.count() / 2
    }

    /// Whether a majority of the voters is up and connected, both by the newest descriptor and by
    /// the newest one that the surviving nodes know.
    fn has_majority(&self, range: RangeId) -> bool {
        let reachable = self.nodes.iter().filter(|node| node.is_reachable());
        let known = reachable.filter_map(|node| node.status(range)).map(|it| it.descriptor);
        let Some(known) = known.max_by_key(|descriptor| descriptor.generation) else {
            return false;
        };
        let newest = self.liveness.descriptors.get(&range).map_or(&*known, |(newest, _)| newest);
        [newest, &known].into_iter().all(|descriptor| {
            [ReplicaType::VoterIncoming, ReplicaType::VoterOutgoing]
                .into_iter()
                .all(|side| self.is_majority(descriptor, side, Node::is_reachable))
        })
    }

    fn leaseholder(&self, range: RangeId) -> Option<RangeStatus> {
        let holds = |node: &&Node| {
            node.handle.as_ref().is_some_and(|it| it.holds_lease(range, node.mono(self.now)))
        };
        self.nodes.iter().filter(|node| node.is_reachable()).find(holds)?.status(range)
    }

    /// Whether the range of the leaseholder with `status` has all the voters that it can have, each
    /// with the data up to `index`.
    fn is_repaired(&self, status: &RangeStatus, index: u64) -> bool {
        let descriptor = &status.descriptor;
        let is_whole = |node: &Node| {
            descriptor.replicas.iter().any(|it| it.store_id == node.store_id().get())
                && node
                    .status(RangeId(descriptor.range_id))
                    .is_some_and(|it| it.applied_index >= index)
        };
        let allowed = self.nodes.iter().filter(|it| it.is_reachable() && !it.decommissioning);
        let possible =
            allowed.clone().filter(|it| it.disk == Disk::Available || is_whole(it)).count();
        !descriptor.is_changing() && allowed.filter(|it| is_whole(it)).count() >= possible.min(3)
    }

    fn liveness_failure(&self, range: RangeId, what: &str, bound: u64) -> String {
        let reachable = self.nodes.iter().filter(|node| node.is_reachable());
        let line = |node: &Node| format!("\n  s{}: {:?}", node.index + 1, node.status(range));
        format!(
            "{range} {what} within {} ms{}",
            bound / MS,
            reachable.map(line).collect::<String>()
        )
    }
}
