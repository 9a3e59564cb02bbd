//! Keeps new rows away from a replica that a recovery has put outside their region.
//!
//! A recovery continues a range from any replica, or creates it on any store, because the key space
//! may have no holes. A range that violates its constraints usually goes on serving. This one would
//! thereby take rows out of their region, although nobody has changed a zone configuration.

use std::sync::Arc;

use crdb_allocator::{StoreInfo, recovered_replica};
use crdb_keys::{Key, NodeId, RangeId, layout};
use crdb_proto::kv::{self, BatchRequest, request};

use super::engine::DiskStore;
use crate::cluster_view::ClusterView;
use crate::node::span_configs::LatestSpanConfigs;

/// The check of writes to recovered ranges.
pub(crate) struct ResidencyGuard {
    pub(crate) view: Arc<ClusterView>,
    pub(crate) span_configs: LatestSpanConfigs,
}

impl ResidencyGuard {
    /// Returns the error for a batch that must not be evaluated. The sender retries it, so a write
    /// succeeds if the range moves or its constraints change in time.
    pub(super) fn refusal(&self, store: &DiskStore, batch: &BatchRequest) -> Option<kv::Error> {
        let mut keys = batch.requests.iter().filter_map(written_row).peekable();
        let range = store.descriptor_of(keys.peek()?)?;
        let replica = recovered_replica(&range)?;
        // A range with rows that has been replicated since must stay writable while it moves.
        let is_replicated = range.next_replica_id > replica.replica_id + 1;
        if is_replicated && store.range(RangeId(range.range_id))?.stats.live_count > 0 {
            return None;
        }
        let node = NodeId(replica.node_id);
        let holder = StoreInfo { locality: self.view.locality(node), ..StoreInfo::empty(node) };
        let message = match self.span_configs.get() {
            None => "the zone configurations have not been read yet".to_owned(),
            Some(configs) if keys.all(|key| configs.at(key).allows(&holder)) => return None,
            Some(_) => format!(
                "a recovery put this range on {node}, outside the constraints of its zone, so it \
                 accepts no rows; add a node that meets them, or change them"
            ),
        };
        Some(kv::Error { message, kind: Some(kv::error::Kind::Unavailable(kv::Unavailable {})) })
    }
}

/// Returns the key of a request that stores a row or an index entry.
fn written_row(request: &kv::Request) -> Option<&Key> {
    let key = match request.kind.as_ref()? {
        request::Kind::Put(it) => &it.key,
        request::Kind::ConditionalPut(it) => &it.key,
        _ => return None,
    };
    layout::table_of(key).map(|_| key)
}
