//! A replica's part in consistency checks: pinning its state for a checksum, and the quarantine
//! and replacement of bad replicas. See [`checksum`](crate::checksum) for the flow.
//!
//! A quarantine is part of the applied state, so it survives restarts, leader changes and splits.
//! It ends when the replica is removed.
//!
//! Invariants:
//! 1. A quarantined replica serves no request and sends no snapshot. It still votes and keeps its
//!    log, and it leads only to pass its log and the leadership on.
//! 2. A quarantine has no effect while all voters are quarantined, which only a recovery from the
//!    loss of quorum brings about: their data is then the best there is.
//! 3. A voter is removed without a replacement only if at least two good voters remain, and all of
//!    those are caught up.

use std::collections::BTreeSet;

use crdb_allocator::{Action, StoreInfo, WaitReason};
use crdb_keys::StoreId;
use crdb_proto::kv::{RangeDescriptor, ReplicaType};
use crdb_settings::Version;
use crdb_storage::{Engine, MvccStats};

use super::{Ctx, Replica};
use crate::command::Kind;
use crate::config::Mono;
use crate::pinned::PinnedRange;
use crate::verdict::{Inconsistency, Verdict};

impl<E: Engine> Replica<E> {
    pub(crate) fn propose_checksum(&mut self, ctx: &mut Ctx<'_, E>, id: u64) {
        self.propose_gated(ctx, Kind::Checksum(id));
    }

    pub(crate) fn propose_verdict(&mut self, ctx: &mut Ctx<'_, E>, verdict: Verdict) {
        self.propose_gated(ctx, Kind::Verdict(verdict));
    }

    fn propose_gated(&mut self, ctx: &mut Ctx<'_, E>, kind: Kind) {
        if ctx.config.settings.version().has(Version::BACKUPS) && self.is_leader_and_leaseholder() {
            self.propose_command(ctx, self.applied.lease.sequence, kind, MvccStats::default());
        }
    }

    /// Keeps the state for the checksum `id`, whose command is the last that the engine has.
    pub(super) fn pin(&self, ctx: &Ctx<'_, E>, id: u64) {
        let Some(descriptor) = &self.descriptor else { return };
        let (applied, limits) = (&self.applied, &ctx.config.limits);
        let threshold = applied.gc_threshold();
        let mut state = vec![
            applied.term,
            applied.lease_index,
            applied.lease.sequence,
            threshold.wall_nanos,
            threshold.logical.into(),
        ];
        if let Some(fence) = self.handle.fence.get().if_raised() {
            state.extend(fence.into_numbers());
        }
        ctx.handle.shared.pinned.insert(limits.checksums_max, |permit| PinnedRange {
            id,
            replica_id: self.replica_id,
            index: applied.index,
            descriptor: descriptor.clone(),
            state,
            inconsistency: self.inconsistency().unwrap_or_default(),
            snapshot: ctx.handle.engine().uncached_snapshot(),
            expires: ctx.now.after(limits.checksum_claim_timeout),
            _permit: permit,
        });
    }

    /// Records `verdict` in the applied state. Returns false if the range has changed since the
    /// check: the good replicas may be gone, or a split may have taken the bad keys.
    pub(super) fn apply_verdict(&mut self, verdict: &Verdict) -> bool {
        let range = self.descriptor.as_ref().filter(|it| it.generation == verdict.generation);
        let Some(range) = range else { return false };
        let mut findings = self.applied.inconsistency.take().unwrap_or_default();
        findings.record(verdict, range);
        self.applied.inconsistency = findings.within(range);
        true
    }

    /// Acts on a verdict that was just applied.
    pub(super) fn on_verdict(&mut self, ctx: &mut Ctx<'_, E>) {
        if self.is_leader() {
            self.queue_state.next = Mono::default();
            // Send the commit index now, so that a bad follower stops serving.
            self.raw.ping();
            self.shed_lease_if_untrusted(ctx);
        }
        self.refresh_status(ctx);
    }

    /// Returns the findings that are not repaired yet.
    pub(super) fn inconsistency(&self) -> Option<Inconsistency> {
        self.applied.inconsistency.as_ref()?.within(self.descriptor.as_ref()?)
    }

    pub(super) fn is_quarantined(&self, replica: u64) -> bool {
        self.applied.inconsistency.as_ref().is_some_and(|findings| {
            let is_listed = |id: u64| findings.quarantined.contains(&id);
            is_listed(replica) && !self.applied.conf.all_voters().all(is_listed)
        })
    }

    pub(super) fn quarantined_stores(&self) -> BTreeSet<StoreId> {
        let replicas = self.descriptor.iter().flat_map(|descriptor| &descriptor.replicas);
        let bad = replicas.filter(|replica| self.is_quarantined(replica.replica_id));
        bad.map(|replica| StoreId(replica.store_id)).collect()
    }

    pub(super) fn publish_quarantine(&self) {
        self.handle.health.set_quarantined(self.is_quarantined(self.replica_id.get()));
    }

    /// Transfers the lease of a quarantined or suspect leader, if another voter can take it.
    pub(super) fn shed_lease_if_untrusted(&mut self, ctx: &mut Ctx<'_, E>) {
        if self.handle.health.is_trusted() || !self.is_leader_and_leaseholder() {
            return;
        }
        let own = self.replica_id.get();
        let can_lead = |voter: &u64| *voter != own && self.can_lead(ctx, *voter);
        if self.applied.conf.voters.iter().any(can_lead)
            && (self.handle.health.take_lease_shedding() || self.is_quarantined(own))
        {
            self.transfer_lease(ctx, None);
        }
    }
}

/// Returns the action that makes room on the `quarantined` stores if the allocator, which sees them
/// as dead, finds no others. Once their replicas are gone, they are candidates again.
pub(super) fn replace_in_place(
    planned: Action,
    range: &RangeDescriptor,
    quarantined: &BTreeSet<StoreId>,
    caught_up: &BTreeSet<StoreId>,
    all_stores: &[StoreInfo],
) -> Action {
    let is_stuck = matches!(planned, Action::Wait(WaitReason::NoStore | WaitReason::NotCaughtUp));
    if !is_stuck || quarantined.is_empty() {
        return planned;
    }
    let stores = |kind: ReplicaType| {
        let replicas = range.replicas.iter().filter(move |replica| replica.r#type() == kind);
        replicas.map(|replica| StoreId(replica.store_id))
    };
    let (demote, keep): (Vec<_>, Vec<_>) =
        stores(ReplicaType::Voter).partition(|store| quarantined.contains(store));
    // The allocator removes a quarantined learner before it waits.
    let promote: Vec<_> = stores(ReplicaType::Learner).collect();
    let is_safe = keep.len() + promote.len() >= 2
        && keep.iter().chain(&promote).all(|store| caught_up.contains(store));
    // A quarantined replica still votes, which is better than none if its store takes no new one.
    let takes_replica =
        |id: &StoreId| all_stores.iter().any(|it| it.store_id == *id && it.is_candidate());
    let is_replaced = !promote.is_empty() || demote.iter().all(takes_replica);
    if is_safe && is_replaced && !demote.is_empty() {
        Action::Promote { promote, demote }
    } else {
        planned
    }
}

#[cfg(test)]
mod tests {
    use crdb_keys::NodeId;
    use crdb_proto::kv::ReplicaDescriptor;

    use super::*;

    #[test]
    fn a_voter_stays_if_its_store_would_take_no_new_replica() {
        let replica = |store_id| ReplicaDescriptor { store_id, ..ReplicaDescriptor::default() };
        let range =
            RangeDescriptor { replicas: [1, 2, 3].map(replica).into(), ..Default::default() };
        let (bad, good) = ([StoreId(3)].into(), [StoreId(1), StoreId(2)].into());
        let demotes = |draining| {
            let stores = [StoreInfo { draining, ..StoreInfo::empty(NodeId(3)) }];
            let planned = Action::Wait(WaitReason::NoStore);
            matches!(
                replace_in_place(planned, &range, &bad, &good, &stores),
                Action::Promote { .. }
            )
        };
        assert_eq!([demotes(false), demotes(true)], [true, false]);
    }
}
