//! The allocator's view of a store.

use std::fmt;

use crdb_keys::{NodeId, StoreId};
use crdb_proto::kv::{RangeDescriptor, ReplicaDescriptor};

use crate::Weight;

/// Whether a store can keep and take replicas.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum StoreStatus {
    /// Alive: keeps its replicas and may get more.
    Live,
    /// Recently unreachable: keeps its replicas but gets no new ones.
    Suspect,
    /// Unreachable for a long time: its replicas are replaced.
    Dead,
}

impl fmt::Display for StoreStatus {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Live => "live",
            Self::Suspect => "suspect",
            Self::Dead => "dead",
        })
    }
}

/// One store of the cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoreInfo {
    /// The store's id.
    pub store_id: StoreId,
    /// The id of the store's node.
    pub node_id: NodeId,
    /// Tiers of the node's locality, broad to narrow, such as `region=eu`.
    pub locality: Vec<(String, String)>,
    /// The store's liveness.
    pub status: StoreStatus,
    /// Whether the node is about to stop. It keeps its replicas but gets no new ones.
    pub draining: bool,
    /// Whether the node is being decommissioned. Its replicas are moved away.
    pub decommissioning: bool,
    /// Whether a replica recently stalled on the store. It keeps its replicas but gets no new ones.
    pub in_backoff: bool,
    /// Whether the node is much slower than its peers. It gets only the leases and replicas that
    /// no other store can take.
    pub slow: bool,
    /// The number of replicas on the store.
    pub replicas: u64,
    /// The number of leases on the store.
    pub leases: u64,
    /// Used disk space, in bytes.
    pub used_bytes: u64,
    /// Disk capacity in bytes; 0 if unknown.
    pub capacity_bytes: u64,
    /// Bytes of the capacity that snapshots may not use.
    pub reserved_bytes: u64,
    /// The load of the store's leases and the bytes of its replicas.
    pub weight: Weight,
}

impl StoreInfo {
    /// Returns a live, empty store without a locality.
    #[must_use]
    pub fn empty(node_id: NodeId) -> Self {
        Self {
            store_id: StoreId(node_id.get()),
            node_id,
            locality: Vec::new(),
            status: StoreStatus::Live,
            draining: false,
            decommissioning: false,
            in_backoff: false,
            slow: false,
            replicas: 0,
            leases: 0,
            used_bytes: 0,
            capacity_bytes: 0,
            reserved_bytes: 0,
            weight: Weight::default(),
        }
    }

    /// Whether a new replica may be placed here.
    #[must_use]
    pub fn is_candidate(&self) -> bool {
        let stays = self.status == StoreStatus::Live && !self.draining && !self.decommissioning;
        stays && !self.in_backoff && !self.is_nearly_full()
    }

    /// Whether the two are equal for placement decisions, ignoring their counts and load.
    #[must_use]
    pub fn has_same_placement(&self, other: &Self) -> bool {
        let place = |store: &Self| {
            (store.store_id, store.node_id, store.status, store.draining, store.decommissioning)
        };
        place(self) == place(other)
            && self.slow == other.slow
            && self.is_nearly_full() == other.is_nearly_full()
            && self.locality == other.locality
    }

    /// Whether more than 92.5 % of the capacity is used; the rest is kept for the existing
    /// replicas. A store with only its reserve left is full too, however small, because it rejects
    /// every snapshot.
    fn is_nearly_full(&self) -> bool {
        let (used, capacity) = (u128::from(self.used_bytes), u128::from(self.capacity_bytes));
        let refuses = used + u128::from(self.reserved_bytes) >= capacity;
        capacity > 0 && (refuses || used * 1000 > capacity * 925)
    }

    /// Whether replicas here are to be replaced.
    #[must_use]
    pub fn needs_replacement(&self) -> bool {
        self.status == StoreStatus::Dead || self.decommissioning
    }
}

/// Returns the stores of those replicas of `range` that `which` selects, omitting any that `stores`
/// does not list.
pub(crate) fn holders<'a>(
    range: &RangeDescriptor,
    stores: &'a [StoreInfo],
    which: impl Fn(&ReplicaDescriptor) -> bool,
) -> Vec<&'a StoreInfo> {
    let replicas = range.replicas.iter().filter(|replica| which(replica));
    replicas
        .filter_map(|it| stores.iter().find(|store| store.store_id.get() == it.store_id))
        .collect()
}
