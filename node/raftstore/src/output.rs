//! The outputs of a store's step.

use crdb_keys::{Key, RangeId, StoreId};
use crdb_proto::kv::RangeDescriptor;
use crdb_proto::peer::RaftBatch;
use crdb_storage::Engine;

use crate::config::Mono;
use crate::recount::RangeCount;
use crate::snapshot::SnapshotRequest;
use crate::snapshot_work::SnapshotWork;

/// A request to look up the descriptor that decides the fate of a replica here.
///
/// Either the replica has had no leader for a long time, and its range may have merged or moved
/// away from all its known peers. Or it is frozen, and its left neighbour has left this store. The
/// driver asks the range that holds `key` and passes the result in as `Input::Descriptor`. Without
/// a result, the store repeats the request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Lookup {
    /// The range.
    pub range_id: RangeId,
    /// The range's start key, or for a frozen range a key before it.
    pub key: Key,
}

/// The descriptor of a range changed on this store.
#[derive(Clone, Debug)]
pub struct DescriptorChange {
    /// The new descriptor.
    pub descriptor: RangeDescriptor,
    /// Whether this store leads the range, and so must update the meta entry.
    pub leader: bool,
}

/// The work that [`Store::begin`](crate::Store::begin) or [`Store::finish`](crate::Store::finish)
/// hands to its driver.
#[derive(Debug)]
pub struct Outputs<E: Engine> {
    /// Batches to send. Those for the same store should be sent in this order.
    pub messages: Vec<(StoreId, RaftBatch)>,
    /// Snapshots to queue for sending.
    pub snapshots: Vec<SnapshotRequest>,
    /// Background work on the files of received snapshots.
    pub work: Vec<SnapshotWork<E>>,
    /// Ranges whose descriptors are to be looked up.
    pub lookups: Vec<Lookup>,
    /// Recounts of range statistics, to be run one at a time.
    pub counts: Vec<RangeCount<E>>,
    /// Descriptors that changed.
    pub descriptors: Vec<DescriptorChange>,
    /// Whether the store has synced the log by itself.
    pub synced: bool,
    /// The latest time for the next step.
    pub next_deadline: Mono,
}

impl<E: Engine> Default for Outputs<E> {
    fn default() -> Self {
        Self {
            messages: Vec::new(),
            snapshots: Vec::new(),
            work: Vec::new(),
            lookups: Vec::new(),
            counts: Vec::new(),
            descriptors: Vec::new(),
            synced: false,
            next_deadline: Mono::NEVER,
        }
    }
}
