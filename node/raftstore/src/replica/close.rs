//! Closing timestamps at the leaseholder, and publishing them at every replica.

use std::time::Duration;

use crdb_keys::{Span, Timestamp, nanos};
use crdb_proto::kv::RangeDescriptor;
use crdb_proto::peer::ClosedTimestamp;
use crdb_settings::Version;
use crdb_storage::Engine;

use super::{Ctx, Replica};
use crate::closed::SideTransportUpdate;
use crate::command::Kind;
use crate::global_reads::{recorded_lead, with_lead};
use crate::handle::ReplicaHandle;

/// Returns the lead that the span configuration asks for, if all keys of `range` have global reads.
pub(super) fn wanted_lead<E: Engine>(
    range: &RangeDescriptor,
    ctx: &Ctx<'_, E>,
) -> Option<Duration> {
    let span = || Span::new(range.start_key.clone(), range.end_key.clone());
    let is_global = ctx.span_configs.has_global_reads(&range.start_key)
        && ctx.span_configs.within(&span()).all(|it| it.global_reads)
        && ctx.config.settings.version().has(Version::V0_2);
    is_global.then(|| ctx.config.settings.global_reads_lead(ctx.clock.max_offset()))
}

/// Advances and returns the closed timestamp, if the replica holds a valid lease. It passes the
/// clock only with `may_lead`.
pub(super) fn close<E: Engine>(
    replica: &ReplicaHandle,
    ctx: &Ctx<'_, E>,
    may_lead: bool,
) -> Option<Timestamp> {
    let serving = replica.lease.get().filter(|serving| ctx.now < serving.expires)?;
    let (range, now) = (replica.descriptor(), ctx.sent.timestamp);
    if let Some(lead) = wanted_lead(&range, ctx).filter(|_| may_lead && now < serving.bound) {
        let lead = nanos(lead.min(recorded_lead(&range)));
        if lead > 0 {
            return Some(replica.writes.close(Timestamp::new(now.wall_nanos, 0).add_nanos(lead)));
        }
    }
    let behind = nanos(ctx.config.settings.closed_target());
    let wall_nanos = now.wall_nanos.checked_sub(behind)?;
    let target = Timestamp { wall_nanos, logical: 0 };
    // A later lease may write at timestamps that this one does not cover.
    (target < serving.bound).then(|| replica.writes.close(target))
}

impl<E: Engine> Replica<E> {
    /// Whether the range has a lead or needs one, so that its leader works on it in every tick.
    pub(super) fn has_lead(&self, ctx: &Ctx<'_, E>) -> bool {
        let has = |range: &RangeDescriptor| {
            range.closed_lead_millis > 0 || wanted_lead(range, ctx).is_some()
        };
        self.descriptor.as_ref().is_some_and(has)
    }

    /// Whether no change of the recorded lead is in flight.
    pub(super) fn is_lead_settled(&self) -> bool {
        self.leadership.as_ref().is_none_or(|led| led.lead_index <= self.applied.index)
    }

    /// Proposes to record the lead that the span configuration asks for.
    pub(super) fn record_lead(&mut self, ctx: &mut Ctx<'_, E>) {
        let (Some(range), Some(serving)) = (&self.descriptor, self.handle.lease.get()) else {
            return;
        };
        let (lead, now) = (wanted_lead(range, ctx).unwrap_or_default(), ctx.sent.timestamp);
        let closed = self.handle.writes.closed().max(self.handle.closed_timestamps.closed());
        let Some(next) = with_lead(range, lead, closed, now) else { return };
        if !self.is_lead_settled() || self.changing || now >= serving.bound {
            return;
        }
        // An intent may have been committed before this clock reached it.
        self.handle.observed_timestamps.record_commit(now, serving.sequence, ctx.clock);
        let proposed = self.propose_under_lease(ctx, Kind::Describe(next));
        if let Some((led, index)) = self.leadership.as_mut().zip(proposed) {
            led.lead_index = index;
        }
    }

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
        let Some(closed) = close(&self.handle, ctx, self.is_lead_settled()) else { return };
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
