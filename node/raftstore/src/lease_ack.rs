//! A follower's acknowledgement of the batches from its leader, which extends the leader's lease.

use crdb_keys::{ReplicaId, StoreId, Timestamp};
use crdb_proto::peer::LeaseAck;

/// The sender and the send time of a batch of raft messages.
#[derive(Clone, Copy, Debug)]
pub(crate) struct BatchMeta {
    pub(crate) from: StoreId,
    pub(crate) incarnation: u64,
    pub(crate) sequence: u64,
    pub(crate) sent_at: Timestamp,
    /// Whether the batch may be acknowledged: `sent_at` is at most the maximum offset ahead of this
    /// store's wall clock.
    pub(crate) creditable: bool,
}

/// A lease acknowledgement to send once this step is durable.
#[derive(Clone, Copy, Debug)]
pub(crate) struct PendingAck {
    store: StoreId,
    pub(crate) leader: u64,
    pub(crate) term: u64,
    incarnation: u64,
    sequence: u64,
}

impl PendingAck {
    /// Returns the acknowledgement of the batch `meta` for the leader of `term`, merged with the
    /// pending one in `before`.
    pub(crate) fn new(before: Option<Self>, meta: &BatchMeta, leader: u64, term: u64) -> Self {
        let before = before.filter(|owed| {
            owed.term == term && owed.leader == leader && owed.incarnation == meta.incarnation
        });
        let sequence = before.map_or(0, |owed| owed.sequence).max(meta.sequence);
        Self { store: meta.from, leader, term, incarnation: meta.incarnation, sequence }
    }

    /// Returns the destination store and the message that the replica `from` sends to it.
    pub(crate) fn to_wire(self, range_id: u64, from: ReplicaId) -> (StoreId, LeaseAck) {
        let Self { store, leader: to_replica, term, incarnation, sequence } = self;
        let from_replica = from.get();
        (store, LeaseAck { range_id, from_replica, to_replica, term, incarnation, sequence })
    }
}
