//! The context in which a replica runs during a step of its store.

use std::collections::BTreeMap;

use crdb_keys::hlc::Clock;
use crdb_keys::{StoreId, Timestamp};
use crdb_storage::Engine;

use crate::config::{Mono, StoreConfig};
use crate::handle::StoreHandle;
use crate::leader_support::STAMP_VALIDITY;
use crate::lease::SentAt;
use crate::log_sync::LogPosition;
use crate::outbox::Outbox;
use crate::output::Outputs;

/// The parts of its store that a replica may use during a step.
pub(crate) struct Ctx<'a, E: Engine> {
    pub(crate) now: Mono,
    /// Both clocks at the start of this half of the step; the send time of its messages.
    pub(crate) sent: SentAt,
    /// The persisted wall stamp, once this process has written one.
    pub(crate) stamp: Option<Timestamp>,
    pub(crate) log: LogPosition,
    pub(crate) clock: &'a Clock,
    pub(crate) config: &'a StoreConfig,
    pub(crate) handle: &'a StoreHandle<E>,
    pub(crate) stores: &'a [crdb_allocator::StoreInfo],
    pub(crate) span_configs: &'a crdb_allocator::SpanConfigs,
    /// A counter of the changes to the stores that require the replicate queue to check every
    /// range.
    pub(crate) placement: u64,
    /// The number of ranges led by this store that are changing their replicas.
    pub(crate) moving: usize,
    /// The highest priority among the ranges that wait for permission to change their replicas.
    pub(crate) top_waiting_priority: Option<crdb_allocator::Priority>,
    /// The earliest time for the store's next rebalancing move.
    pub(crate) balance_at: &'a mut Mono,
    /// For each store, the time at which a stalled replica was last removed from it.
    pub(crate) stalled_at: &'a mut BTreeMap<StoreId, Mono>,
    pub(crate) outbox: &'a mut Outbox,
    pub(crate) outputs: &'a mut Outputs<E>,
    pub(crate) draining: bool,
    pub(crate) isolated: bool,
}

impl<E: Engine> Ctx<'_, E> {
    /// Limits the send time that a `quorum` has acknowledged to what the wall stamp covers, since
    /// the leader is part of the quorum. Returns `None` if that leaves no lease.
    pub(super) fn within_stamp(&self, quorum: SentAt) -> Option<SentAt> {
        let covered = self.stamp?.add_nanos(crdb_keys::nanos(STAMP_VALIDITY));
        let lease = crdb_keys::nanos(self.config.timing.lease_duration());
        (self.sent.timestamp < covered.add_nanos(lease))
            .then(|| SentAt { timestamp: quorum.timestamp.min(covered), ..quorum })
    }
}

/// Whether `at` is less than two election timeouts ago, the window in which a replica counts as
/// responsive.
pub(super) fn is_recent<E: Engine>(ctx: &Ctx<'_, E>, at: Mono) -> bool {
    ctx.now.since(at) < ctx.config.timing.election_timeout() * 2
}

/// Whether a store responds too late to take a lease. Its responses may still arrive steadily.
pub(super) fn is_late<E: Engine>(ctx: &Ctx<'_, E>, store: StoreId) -> bool {
    ctx.outbox.is_late(store, ctx.config.timing.election_timeout() * 3 / 4)
}
