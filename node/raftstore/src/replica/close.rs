//! Closing timestamps at the leaseholder, and publishing them at every replica.

use crdb_keys::{Timestamp, nanos};
use crdb_proto::peer::ClosedTimestamp;
use crdb_storage::Engine;

use super::{Ctx, Replica};
use crate::closed::SideTransportUpdate;
use crate::handle::ReplicaHandle;

/// Advances and returns the closed timestamp, if the replica holds a valid lease.
pub(super) fn close<E: Engine>(replica: &ReplicaHandle, ctx: &Ctx<'_, E>) -> Option<Timestamp> {
    let serving = replica.lease.get().filter(|serving| ctx.now < serving.expires)?;
    let behind = nanos(ctx.config.settings.closed_target());
    let wall_nanos = ctx.sent.timestamp.wall_nanos.checked_sub(behind)?;
    let target = Timestamp { wall_nanos, logical: 0 };
    // A later lease may write at timestamps that this one does not cover.
    (target < serving.bound).then(|| replica.writes.close(target))
}

impl<E: Engine> Replica<E> {
    /// Sends the closed timestamp over the side transport, so that it advances without writes.
    pub(super) fn send_closed_timestamp(&mut self, ctx: &mut Ctx<'_, E>) {
        let Some(led) = self.leadership.as_ref().filter(|led| !led.is_transferring()) else {
            return;
        };
        let lease = &self.applied.lease;
        if lease.term != led.term {
            return;
        }
        let lease_index = led.lease_index.max(self.applied.lease_index);
        let Some(closed) = close(&self.handle, ctx) else { return };
        let update = SideTransportUpdate { lease_sequence: lease.sequence, lease_index, closed };
        let wire = update.to_wire(self.range_id.get());
        for replica in self.descriptor.iter().flat_map(|descriptor| &descriptor.replicas) {
            if replica.store_id != self.store_id.get() {
                ctx.outbox.closed(crdb_keys::StoreId(replica.store_id), wire);
            }
        }
        self.record_closed(update);
    }

    /// Handles a closed timestamp from the side transport.
    pub(crate) fn receive_closed(&mut self, closed: &ClosedTimestamp) {
        self.record_closed(SideTransportUpdate::from_wire(closed));
    }

    fn record_closed(&mut self, update: SideTransportUpdate) {
        if update.supersedes(self.side_update) && self.is_initialized() {
            self.side_update = Some(update);
            self.publish_closed();
        }
    }

    /// Publishes the highest closed timestamp whose writes are all applied, unless a snapshot is
    /// being ingested.
    pub(super) fn publish_closed(&self) {
        if self.is_ingesting() {
            return;
        }
        let (sequence, index) = (self.applied.lease.sequence, self.applied.lease_index);
        let side = self.side_update.filter(|update| update.is_usable_at(sequence, index));
        let side = side.map_or(Timestamp::ZERO, |update| update.closed);
        self.handle.closed_timestamps.close(self.applied.closed().max(side));
    }
}
