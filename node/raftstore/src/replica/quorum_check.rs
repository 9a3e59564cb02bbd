//! The check that precedes each change of a range's voters: the new quorum must respond.
//!
//! A node that crashed a moment ago still counts as live and caught up. A configuration that needs
//! it can be entered but never left, and the range is unavailable until the node returns. So only
//! an acknowledgement of a message that was sent after the change was planned counts.
//!
//! Leaving a joint configuration and removing a learner need no check: they add no voter to the
//! quorum, and they commit only if the remaining voters respond.

use crdb_allocator::Action;
use crdb_keys::StoreId;
use crdb_storage::Engine;

use super::ctx::is_recent;
use super::queue_state::QuorumCheck;
use super::{Ctx, Replica};
use crate::config::{Mono, PlantedBug};

impl<E: Engine> Replica<E> {
    /// Whether `action` may be proposed now. If not, heartbeats have been sent to the voters, and
    /// each acknowledgement runs the replicate queue again.
    pub(super) fn passes_quorum_check(&mut self, ctx: &mut Ctx<'_, E>, action: &Action) -> bool {
        let earlier = self.queue_state.quorum_check.take().filter(|check| check.action == *action);
        let Action::Promote { promote, demote } = action else { return true };
        let planned_at = earlier.as_ref().map_or(ctx.now, |check| check.planned_at);
        if self.new_voters_respond(ctx, promote, demote, planned_at)
            || ctx.config.has(PlantedBug::SkipQuorumCheck)
        {
            return true;
        }
        self.queue_state.quorum_check = Some(QuorumCheck { action: action.clone(), planned_at });
        if earlier.is_none() {
            self.raw.ping();
            self.after_raft(ctx);
        }
        false
    }

    /// Whether a quorum check waits for an acknowledgement of `replica`.
    pub(super) fn awaits_ack(&self, replica: u64) -> bool {
        let check = self.queue_state.quorum_check.as_ref();
        check.is_some_and(|check| self.tracker.acknowledged(replica) < Some(check.planned_at))
    }

    /// Whether a majority of the voters after the change is caught up and has responded since
    /// `planned_at`. The plan relied on every caught-up voter, so the check also waits for the rest
    /// until the allocator would notice their silence and plan again.
    fn new_voters_respond(
        &self,
        ctx: &Ctx<'_, E>,
        promote: &[StoreId],
        demote: &[StoreId],
        planned_at: Mono,
    ) -> bool {
        let caught_up = self.caught_up_stores(ctx);
        let (mut voters, mut answered, mut awaited) = (0, 0, 0);
        for replica in self.descriptor.iter().flat_map(|descriptor| &descriptor.replicas) {
            let store = StoreId(replica.store_id);
            if demote.contains(&store) || !(replica.votes() || promote.contains(&store)) {
                continue;
            }
            voters += 1;
            let ack = self.tracker.acknowledged(replica.replica_id);
            let fresh = ack.is_some_and(|sent| sent >= planned_at && is_recent(ctx, sent));
            match (caught_up.contains(&store), fresh || store == self.store_id) {
                (true, true) => answered += 1,
                (true, false) => awaited += 1,
                (false, _) => {}
            }
        }
        answered > voters / 2 && (awaited == 0 || !is_recent(ctx, planned_at))
    }
}
