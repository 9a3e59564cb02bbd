//! The input of the planner: the state of one surviving store.

use std::collections::BTreeMap;

use crdb_keys::{Key, Span, Timestamp, encoding, layout};
use crdb_proto::kv::{RangeDescriptor, ReplicaDescriptor};
use serde::{Deserialize, Serialize};

use super::document::{self, hex_key};
use super::error::RecoveryError;

const KIND: &str = "crdb-recovery-info";

/// The state of a surviving store. It has the boundary keys of ranges, but no rows.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SurvivorInfo {
    pub(super) cluster_id: String,
    pub(super) cluster_version: String,
    pub(super) store: StoreState,
    pub(super) replicas: Vec<ReplicaInfo>,
    /// For each range that the store has or had, the lowest replica id that it accepts.
    pub(super) min_replica_ids: BTreeMap<u64, u64>,
    /// The generation of each range in the store's replica of the meta range.
    pub(super) meta_generations: BTreeMap<u64, u64>,
    /// The nodes that the store has heard of, by id.
    pub(super) nodes: BTreeMap<u32, KnownNode>,
    /// The highest ids in the store's counters, rows and earlier plans.
    pub(super) highest: HighestIds,
    /// The version of the store's replica of the catalog; 0 if it has none.
    pub(super) catalog_version: u64,
    /// The names of the tables and sequences in that catalog, by id.
    pub(super) relations: BTreeMap<u64, String>,
}

/// The identity of a store, and a hash that changes whenever the store does.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct StoreState {
    pub(super) node_id: u32,
    pub(super) store_uuid: String,
    pub(super) fingerprint: String,
}

/// A node of the cluster, as far as a survivor knows it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct KnownNode {
    /// The advertised address; empty if it is unknown.
    pub(super) address: String,
    /// The revision of the node descriptor that has the address.
    pub(super) revision: u64,
    /// Whether the node was decommissioned, or removed by an earlier recovery.
    pub(super) removed: bool,
}

impl KnownNode {
    pub(super) fn merge(&mut self, other: &Self) {
        self.removed |= other.removed;
        if other.revision > self.revision {
            (self.address, self.revision) = (other.address.clone(), other.revision);
        }
    }
}

/// The highest value of each kind of id that must never be reused.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct HighestIds {
    pub(crate) node: u32,
    pub(crate) range: u64,
    pub(crate) replica: u64,
    pub(crate) generation: u64,
    /// The id of a catalog descriptor.
    pub(crate) descriptor: u64,
}

impl HighestIds {
    pub(super) fn raise(&mut self, other: Self) {
        self.node = self.node.max(other.node);
        self.range = self.range.max(other.range);
        self.replica = self.replica.max(other.replica);
        self.generation = self.generation.max(other.generation);
        self.descriptor = self.descriptor.max(other.descriptor);
    }
}

/// An initialized replica; see [`crdb_raftstore::ReplicaSurvey`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct ReplicaInfo {
    pub(super) range: RangeInfo,
    pub(super) pending: Vec<RangeInfo>,
    pub(super) applied_index: u64,
    pub(super) last_index: u64,
    pub(super) last_term: u64,
    pub(super) closed_nanos: u64,
    pub(super) quarantined: bool,
}

/// The JSON form of a [`RangeDescriptor`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct RangeInfo {
    pub(super) id: u64,
    #[serde(with = "hex_key")]
    pub(super) start: Key,
    #[serde(with = "hex_key")]
    pub(super) end: Key,
    /// The node id, replica id and protobuf type of each replica.
    pub(super) replicas: Vec<(u32, u64, i32)>,
    pub(super) generation: u64,
    pub(super) next_replica_id: u64,
    /// The wall time and the logical counter.
    pub(super) sticky_until: Option<(u64, u32)>,
}

impl RangeInfo {
    pub(super) fn of(descriptor: &RangeDescriptor) -> Self {
        let replicas = descriptor.replicas.iter();
        Self {
            id: descriptor.range_id,
            start: descriptor.start_key.clone(),
            end: descriptor.end_key.clone(),
            replicas: replicas.map(|it| (it.node_id, it.replica_id, it.r#type)).collect(),
            generation: descriptor.generation,
            next_replica_id: descriptor.next_replica_id,
            sticky_until: descriptor.sticky_until.map(|at| (at.wall_nanos, at.logical)),
        }
    }

    pub(super) fn descriptor(&self) -> RangeDescriptor {
        let replica = |&(node_id, replica_id, r#type): &(u32, u64, i32)| ReplicaDescriptor {
            node_id,
            store_id: node_id,
            replica_id,
            r#type,
        };
        RangeDescriptor {
            range_id: self.id,
            start_key: self.start.clone(),
            end_key: self.end.clone(),
            replicas: self.replicas.iter().map(replica).collect(),
            generation: self.generation,
            next_replica_id: self.next_replica_id,
            sticky_until: self.sticky_until.map(|(wall, n)| Timestamp::new(wall, n).into()),
            // A planned range begins without a history, and this copy of a kept one is only a hint.
            end_generation: 0,
            closed_lead_millis: 0,
        }
    }

    pub(super) fn span(&self) -> Span {
        Span::new(self.start.clone(), self.end.clone())
    }
}

impl SurvivorInfo {
    /// Encodes the information of several stores as the text of one file.
    #[must_use]
    pub fn encode_all(infos: &[Self]) -> String {
        document::encode(KIND, &infos)
    }

    /// Decodes a file that [`Self::encode_all`] wrote.
    pub fn decode_all(text: &str) -> Result<Vec<Self>, RecoveryError> {
        document::decode(KIND, text)
    }

    /// The applied descriptors and those in the log tails.
    pub(super) fn descriptors(&self) -> impl Iterator<Item = &RangeInfo> {
        self.replicas.iter().flat_map(|it| std::iter::once(&it.range).chain(&it.pending))
    }
}

/// Returns the table of a row key, or of a range boundary that has no index id.
pub(super) fn table_of(key: &Key) -> Option<u64> {
    encoding::decode_uvarint(&mut key.strip_prefix(&[layout::TABLE_PREFIX])?).ok()
}
