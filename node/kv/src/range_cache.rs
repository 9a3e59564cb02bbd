//! The gateway's cache of range descriptors and leaseholders.
//!
//! Every entry is a hint. The range's own replicated state is authoritative, and a stale entry
//! costs one round trip.
//!
//! Invariants: entries never overlap, and a descriptor never replaces a newer generation of the
//! same range.

use std::collections::BTreeMap;
use std::ops::Bound::{Excluded, Included, Unbounded};
use std::sync::Arc;

use bytes::Bytes;
use crdb_keys::NodeId;
use crdb_proto::kv::RangeDescriptor;
use parking_lot::RwLock;

/// The cached location of one range.
#[derive(Debug, Clone, PartialEq)]
pub struct CachedRange {
    /// Span and replicas.
    pub descriptor: RangeDescriptor,
    /// The node that last served the range, if known.
    pub leaseholder: Option<NodeId>,
}

/// Descriptors and leaseholders by start key.
#[derive(Debug, Default)]
pub struct RangeCache {
    /// Entries are shared with callers, so they are replaced and never changed in place.
    ranges: RwLock<BTreeMap<Bytes, Arc<CachedRange>>>,
}

impl RangeCache {
    /// The range believed to hold `key`.
    pub fn lookup(&self, key: &[u8]) -> Option<Arc<CachedRange>> {
        let ranges = self.ranges.read();
        let (_, range) = ranges.range::<[u8], _>((Unbounded, Included(key))).next_back()?;
        (*key < *range.descriptor.end_key).then(|| Arc::clone(range))
    }

    /// The range believed to hold the keys right before `end`.
    pub fn lookup_before(&self, end: &[u8]) -> Option<Arc<CachedRange>> {
        let ranges = self.ranges.read();
        let (_, range) = ranges.range::<[u8], _>((Unbounded, Excluded(end))).next_back()?;
        (*end <= *range.descriptor.end_key).then(|| Arc::clone(range))
    }

    /// Caches a descriptor unless a newer one overlaps it. Returns whether the cache changed.
    pub fn insert(&self, descriptor: RangeDescriptor) -> bool {
        if descriptor.range_id == 0 || descriptor.start_key >= descriptor.end_key {
            return false;
        }
        // Most descriptors are already cached, so check before taking the write lock.
        if self.ranges.read().get(&descriptor.start_key).is_some_and(|known| {
            known.descriptor.range_id == descriptor.range_id
                && known.descriptor.generation >= descriptor.generation
        }) {
            return false;
        }
        let mut ranges = self.ranges.write();
        // Entries do not overlap, so those that reach into the span are the last ones before its
        // end.
        let overlapping: Vec<Bytes> = ranges
            .range::<[u8], _>((Unbounded, Excluded(&*descriptor.end_key)))
            .rev()
            .take_while(|(_, range)| descriptor.start_key < range.descriptor.end_key)
            .map(|(start, _)| start.clone())
            .collect();
        let mut leaseholder = None;
        for start in &overlapping {
            let Some(old) = ranges.get(start) else { continue };
            if old.descriptor.range_id == descriptor.range_id {
                if old.descriptor.generation >= descriptor.generation {
                    return false;
                }
                leaseholder = old.leaseholder.filter(|node| holds_replica(&descriptor, *node));
            } else if old.descriptor.generation > descriptor.generation {
                return false;
            }
        }
        for start in overlapping {
            ranges.remove(&start);
        }
        let start = descriptor.start_key.clone();
        ranges.insert(start, Arc::new(CachedRange { descriptor, leaseholder }));
        true
    }

    /// Remembers which node serves a range, or that this is unknown.
    pub fn set_leaseholder(&self, range_id: u64, start_key: &[u8], leaseholder: Option<NodeId>) {
        // Most calls confirm the cached value, so check before taking the write lock.
        let known = self.ranges.read().get(start_key).map(|r| r.leaseholder);
        if known.is_none_or(|known| known == leaseholder) {
            return;
        }
        if let Some(range) = self.ranges.write().get_mut(start_key)
            && range.descriptor.range_id == range_id
        {
            Arc::make_mut(range).leaseholder = leaseholder;
        }
    }

    /// Forgets the range that holds `key`.
    pub fn evict(&self, key: &[u8]) {
        if let Some(range) = self.lookup(key) {
            self.ranges.write().remove(&range.descriptor.start_key);
        }
    }

    /// The number of cached ranges.
    pub fn range_count(&self) -> usize {
        self.ranges.read().len()
    }

    /// Every descriptor known, ordered by start key.
    pub fn descriptors(&self) -> Vec<RangeDescriptor> {
        self.ranges.read().values().map(|r| r.descriptor.clone()).collect()
    }
}

/// Whether `node` has a replica of the range.
pub(crate) fn holds_replica(descriptor: &RangeDescriptor, node: NodeId) -> bool {
    descriptor.replicas.iter().any(|r| r.node_id == node.get())
}
