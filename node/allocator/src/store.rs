//! What the allocator knows about a store.

use std::fmt;

use crdb_keys::{NodeId, StoreId};
use crdb_proto::kv::{RangeDescriptor, ReplicaDescriptor};

use crate::Weight;

/// Whether a store can keep and take replicas.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum StoreStatus {
    /// Alive: keeps its replicas and may get more.
    Live,
    /// Silent, but not for long: keeps its replicas, gets none.
    Suspect,
    /// Silent for long: its replicas are replaced.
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
    /// The store.
    pub store_id: StoreId,
    /// Its node.
    pub node_id: NodeId,
    /// Tiers of the node's locality, broad to narrow, such as `region=eu`.
    pub locality: Vec<(String, String)>,
    /// Whether it can be reached.
    pub status: StoreStatus,
    /// It is about to stop: it keeps its replicas and gets none.
    pub draining: bool,
    /// Its node leaves the cluster: its replicas are moved away.
    pub decommissioning: bool,
    /// A replica could not be caught up there a moment ago: it keeps its replicas and gets none.
    pub in_backoff: bool,
    /// Replicas it holds.
    pub replicas: u64,
    /// Leases it holds.
    pub leases: u64,
    /// Bytes it uses.
    pub used_bytes: u64,
    /// Bytes it can use; 0 if that is not known.
    pub capacity_bytes: u64,
    /// Bytes of its capacity that no snapshot may use.
    pub reserved_bytes: u64,
    /// The load of its leases and the bytes of its replicas.
    pub weight: Weight,
}

impl StoreInfo {
    /// The live, empty store of a node that has no locality.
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

    /// Whether it is to placement what `other` is, but for how much there is on it.
    #[must_use]
    pub fn is_placed_like(&self, other: &Self) -> bool {
        let place = |store: &Self| {
            (store.store_id, store.node_id, store.status, store.draining, store.decommissioning)
        };
        place(self) == place(other)
            && self.is_nearly_full() == other.is_nearly_full()
            && self.locality == other.locality
    }

    /// Whether it uses more than 92.5 % of what it can: what is left is for the replicas it has.
    /// An almost empty store on a crowded disk is full too, because it refuses every snapshot.
    fn is_nearly_full(&self) -> bool {
        let (used, capacity) = (u128::from(self.used_bytes), u128::from(self.capacity_bytes));
        let refuses = used + u128::from(self.reserved_bytes) >= capacity;
        capacity > 0 && (refuses || used * 1000 > capacity * 925)
    }

    /// Whether replicas here are to be replaced.
    #[must_use]
    pub fn is_bad(&self) -> bool {
        self.status == StoreStatus::Dead || self.decommissioning
    }
}

/// The stores of the replicas of `range` that `which` selects, as far as `stores` lists them.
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
