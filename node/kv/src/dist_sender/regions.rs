//! The routing decisions that depend on the regions of a range's replicas.

use std::collections::BTreeSet;

use crdb_keys::NodeId;
use crdb_proto::kv::{BatchRequest, RangeDescriptor, ReplicaType, Routing};

use super::DistSender;
use crate::SendError;
use crate::span::BatchSpan;

impl DistSender {
    /// Whether a read goes to the nearest replica first. One at a transaction's timestamp does only
    /// if its range has global reads.
    pub(super) fn goes_to_nearest(&self, batch: &BatchRequest) -> bool {
        let Some(header) = batch.header.as_ref().filter(|it| it.routing() == Routing::Nearest)
        else {
            return false;
        };
        header.txn.is_none()
            || BatchSpan::of(batch).is_ok_and(|span| self.transport.has_global_reads(span.start))
    }

    /// Whether the lease of the range of `key` is believed to be in another region.
    pub(crate) fn is_far(&self, key: &[u8]) -> bool {
        let Some(range) = self.cache.lookup(key) else { return false };
        let is_far = |node| self.transport.is_in_other_region(node);
        match range.leaseholder {
            Some(node) => is_far(node),
            None => voters(&range.descriptor).all(is_far),
        }
    }

    /// Returns the unreachable regions of the voters of `range`, if the others are no quorum.
    pub(crate) fn unreachable_regions(&self, range: &RangeDescriptor) -> Option<BTreeSet<String>> {
        let lost: Vec<String> =
            voters(range).filter_map(|node| self.transport.unreachable_region(node)).collect();
        let lacks_quorum = !lost.is_empty() && lost.len() * 2 >= voters(range).count();
        lacks_quorum.then(|| lost.into_iter().collect())
    }

    /// Fails if `range` needs a region that is unreachable.
    pub(super) fn check_reachable(&self, range: &RangeDescriptor) -> Result<(), SendError> {
        let Some(regions) = self.unreachable_regions(range) else { return Ok(()) };
        // The range may have left these regions since it was cached.
        self.forget(range);
        let names = Vec::from_iter(regions.iter().map(|it| format!("\"{it}\""))).join(" or ");
        let message =
            format!("range r{} needs region {names}, which is unreachable", range.range_id);
        Err(SendError::Unavailable { message })
    }
}

fn voters(range: &RangeDescriptor) -> impl Iterator<Item = NodeId> {
    let voters = range.replicas.iter().filter(|it| it.r#type() == ReplicaType::Voter);
    voters.map(|it| NodeId(it.node_id))
}
