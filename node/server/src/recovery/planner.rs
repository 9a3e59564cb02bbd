//! Makes the plan of a recovery from the state of the surviving stores.
//!
//! A range keeps its start key, and each split or merge raises the generation. So of two ranges
//! that hold a key, the one with the higher generation has the newer state.
//!
//! ```text
//! n1   r4 [a ─────────────────────── z)     has not applied two splits
//! n2   r4 [a ─ f)   r5 [f ─ m)              r6 [m, z) has no survivor
//! plan r4 from n2   r5 from n2   a new range [m, z) from the r4 of n1
//! ```
//!
//! Invariants:
//! 1. Each key comes from the range with the highest generation among those that hold it, and
//!    within that range from the replica with the most up-to-date log. A merge in that log counts
//!    as applied, because the entries after it may write the keys of the right range.
//! 2. A range is kept only if it has a quorum under every configuration that it may reach from the
//!    logs of the survivors, and none of its replicas is needed for other keys.
//! 3. The plan does not depend on the order of the stores.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use crdb_keys::{Key, NodeId, Span, layout};
use crdb_proto::kv::ReplicaType;
use crdb_settings::Version;

use super::error::RecoveryError;
use super::info::{HighestIds, KnownNode, RangeInfo, ReplicaInfo, SurvivorInfo};
use super::plan::{Origin, Plan, PlannedRange};
use crate::quorum::has_quorum;

/// The step over the generations and replica ids that only lost nodes may have seen.
const GENERATION_STEP: u64 = crdb_allocator::RECOVERY_GENERATION_STEP;
/// The step over the range and descriptor ids that only lost nodes may have seen. It is smaller
/// because users see these ids, and every id that a survivor holds is below it anyway.
const ID_STEP: u64 = 1_000;
/// New node ids continue after a multiple of this number, at least half of it above the known ones.
const NODE_ID_STEP: u32 = 100;

/// A replica in a surviving store.
#[derive(Clone, Copy)]
struct Candidate<'a> {
    node: u32,
    replica: &'a ReplicaInfo,
    /// The applied descriptor, or that of a merge in the log which the recovery completes.
    range: &'a RangeInfo,
}

/// Adjacent keys that come from the same replica, or from none.
struct Piece<'a> {
    span: Span,
    source: Option<Candidate<'a>>,
}

struct Planner<'a> {
    stores: BTreeMap<u32, &'a SurvivorInfo>,
    /// The replicas of each range.
    ranges: BTreeMap<u64, Vec<Candidate<'a>>>,
}

/// Plans the recovery of a cluster of which only the stores `infos` are left. `now_nanos` is the
/// wall time to record. The caller decides whether to accept [`Plan::discards_rows`].
pub fn make_plan(infos: &[SurvivorInfo], now_nanos: u64) -> Result<Plan, RecoveryError> {
    let planner = Planner::new(infos)?;
    let (mut lost, mut survivors) = (planner.known_nodes(), Vec::new());
    let mut reserved = planner.reserve_ids(&lost)?;
    for (node, info) in &planner.stores {
        if lost.remove(node).is_some_and(|known| known.removed) {
            return Err(RecoveryError::Removed(NodeId(*node)));
        }
        survivors.push(info.store.clone());
    }
    let pieces = planner.pieces();
    let has_system_keys = |piece: &Piece<'_>| piece.span.overlaps(&layout::system_span());
    if pieces.iter().any(|piece| piece.source.is_none() && has_system_keys(piece)) {
        return Err(RecoveryError::CatalogLost);
    }
    let ranges = planner.plan_ranges(&pieces, &mut reserved);
    if ranges.iter().all(|planned| planned.origin == Origin::Kept) {
        return Err(RecoveryError::NoQuorumLost);
    }
    let catalog = planner.stores.values().max_by_key(|info| info.catalog_version);
    Ok(Plan {
        cluster_id: catalog.map(|info| info.cluster_id.clone()).unwrap_or_default(),
        created_at_nanos: now_nanos,
        survivors,
        lost,
        reserved,
        ranges,
        relations: catalog.map(|info| info.relations.clone()).unwrap_or_default(),
    })
}

impl<'a> Planner<'a> {
    fn new(infos: &'a [SurvivorInfo]) -> Result<Self, RecoveryError> {
        let inconsistent = |why: String| Err(RecoveryError::Inconsistent(why));
        let Some(first) = infos.first() else { return inconsistent("there are none".to_owned()) };
        let mut planner = Self { stores: BTreeMap::new(), ranges: BTreeMap::new() };
        let mut version = Version::FIRST;
        for info in infos {
            let (node, one, other) = (info.store.node_id, &first.cluster_id, &info.cluster_id);
            if one != other {
                return inconsistent(format!("they belong to clusters {one} and {other}"));
            }
            if planner.stores.insert(node, info).is_some() {
                return inconsistent(format!("n{node} is given twice"));
            }
            let Ok(own) = info.cluster_version.parse::<Version>() else {
                return inconsistent(format!("n{node} has no valid cluster version"));
            };
            version = version.max(own);
            for replica in &info.replicas {
                let RangeInfo { id, start, end, .. } = &replica.range;
                let known = planner.ranges.entry(*id).or_default();
                let is_valid = layout::KEY_MIN <= *start && start < end && *end <= layout::KEY_MAX;
                if !is_valid || known.iter().any(|it| it.replica.range.start != *start) {
                    return inconsistent(format!("r{id} on n{node} has an impossible span"));
                }
                known.push(Candidate { node, replica, range: &replica.range });
            }
        }
        if version < Version::BACKUPS {
            return Err(RecoveryError::TooOld(version));
        }
        let merging: Vec<_> =
            planner.ranges.values().filter_map(|it| planner.merging(it)).collect();
        for merged in merging {
            let replicas = planner.ranges.get_mut(&merged.range.id).into_iter().flatten();
            replicas.filter(|it| it.node == merged.node).for_each(|it| *it = merged);
        }
        Ok(planner)
    }

    /// Returns the newest of a range's `replicas` as of the merge in its log, if it has one. A
    /// later descriptor of the right range shows that it has thawed, so the merge was overwritten.
    fn merging(&self, replicas: &[Candidate<'a>]) -> Option<Candidate<'a>> {
        let left = newest(replicas)?;
        let merged = left.replica.pending.first().filter(|it| it.id == left.range.id)?;
        let local = self.stores.get(&left.node)?.replicas.iter().map(|it| &it.range);
        let right =
            local.into_iter().find(|it| it.start == left.range.end && it.end == merged.end)?;
        let copies = self.ranges.get(&right.id)?.iter().map(|it| it.replica);
        let mut known = copies.flat_map(|it| it.pending.iter().chain([&it.range]));
        known
            .all(|it| it.generation <= right.generation)
            .then_some(Candidate { range: merged, ..left })
    }

    fn known_nodes(&self) -> BTreeMap<u32, KnownNode> {
        let mut nodes = BTreeMap::<u32, KnownNode>::new();
        for info in self.stores.values() {
            for (id, node) in &info.nodes {
                nodes.entry(*id).or_default().merge(node);
            }
            let listed = info.descriptors().flat_map(|range| &range.replicas).map(|it| it.0);
            for id in listed.chain([info.store.node_id]) {
                nodes.entry(id).or_default();
            }
        }
        nodes
    }

    /// Returns ids above all that the survivors know, and all that the lost nodes may have used.
    fn reserve_ids(&self, nodes: &BTreeMap<u32, KnownNode>) -> Result<HighestIds, RecoveryError> {
        let node = nodes.keys().max().copied().unwrap_or_default();
        let mut seen = HighestIds { node, ..HighestIds::default() };
        let none = HighestIds::default();
        for info in self.stores.values() {
            seen.raise(info.highest);
            for it in info.descriptors() {
                let (range, replica, generation) = (it.id, it.next_replica_id, it.generation);
                seen.raise(HighestIds { range, replica, generation, ..none });
            }
            for (&range, &replica) in &info.min_replica_ids {
                seen.raise(HighestIds { range, replica, ..none });
            }
            for (&range, &generation) in &info.meta_generations {
                seen.raise(HighestIds { range, generation, ..none });
            }
        }
        let largest = seen.range.max(seen.replica).max(seen.generation).max(seen.descriptor);
        if largest > u64::MAX / 4 || seen.node > u32::MAX / 2 {
            return Err(RecoveryError::Inconsistent("an id is impossibly high".to_owned()));
        }
        Ok(HighestIds {
            node: (seen.node + NODE_ID_STEP / 2).next_multiple_of(NODE_ID_STEP),
            range: seen.range + ID_STEP,
            replica: (seen.replica + GENERATION_STEP).next_multiple_of(GENERATION_STEP),
            generation: seen.generation + GENERATION_STEP,
            descriptor: seen.descriptor + ID_STEP,
        })
    }

    /// Partitions the key space by the replica that has the newest state of each key.
    fn pieces(&self) -> Vec<Piece<'a>> {
        let mut waiting: Vec<Candidate<'a>> = self.ranges.values().flatten().copied().collect();
        waiting.sort_by_key(|it| Reverse(it.range.start.clone()));
        let spans = waiting.iter().map(|it| it.range.span());
        let spans = spans.chain(layout::bootstrap_ranges().map(|(_, span)| span));
        let bounds: BTreeSet<Key> = spans.flat_map(|span| [span.start, span.end]).collect();
        let (mut pieces, mut covering) = (Vec::<Piece<'a>>::new(), Vec::new());
        for (start, end) in bounds.iter().zip(bounds.iter().skip(1)) {
            while let Some(next) = waiting.pop_if(|it| it.range.start <= *start) {
                covering.push(next);
            }
            covering.retain(|it| it.range.end > *start);
            let source = newest(&covering);
            let is_same = |last: &Piece<'_>| {
                last.source.zip(source).is_some_and(|(a, b)| std::ptr::eq(a.replica, b.replica))
            };
            match pieces.last_mut() {
                Some(last) if is_same(last) => last.span.end = end.clone(),
                _ => pieces.push(Piece { span: Span::new(start.clone(), end.clone()), source }),
            }
        }
        pieces
    }

    fn plan_ranges(&self, pieces: &[Piece<'a>], reserved: &mut HighestIds) -> Vec<PlannedRange> {
        let mut uses = BTreeMap::<u64, usize>::new();
        for source in pieces.iter().filter_map(|piece| piece.source) {
            *uses.entry(source.replica.range.id).or_default() += 1;
        }
        let plan = |piece: &Piece<'a>| {
            let id = piece.source.map(|source| source.replica.range.id);
            let only_use = id.filter(|id| uses.get(id) == Some(&1));
            match only_use.and_then(|id| self.intact(id, &piece.span)) {
                Some(range) => PlannedRange { range: range.clone(), origin: Origin::Kept },
                None => self.recover(piece, reserved),
            }
        };
        pieces.iter().map(plan).collect()
    }

    /// Returns the newest descriptor of a range if it has `span`, and the range has a quorum.
    fn intact(&self, id: u64, span: &Span) -> Option<&'a RangeInfo> {
        let replicas = || self.ranges.get(&id).into_iter().flatten().map(|it| it.replica);
        let newest = replicas().map(|it| &it.range).max_by_key(|range| range.generation)?;
        let pending = replicas().flat_map(|it| &it.pending);
        let mut reachable = pending.filter(|it| it.generation > newest.generation).chain([newest]);
        // A quarantined replica votes, but neither serves nor sends a snapshot.
        let can_serve = replicas().any(|it| !it.quarantined);
        let has_quorum = reachable.all(|it| self.has_quorum(it));
        (newest.span() == *span && can_serve && has_quorum).then_some(newest)
    }

    /// Whether the survivors are a quorum of `range`. A store that lacks its replica counts, since
    /// it gets a snapshot, unless it has already destroyed that replica.
    fn has_quorum(&self, range: &RangeInfo) -> bool {
        has_quorum(&range.descriptor(), |node| {
            let Some(store) = self.stores.get(&node.get()) else { return false };
            let lowest = store.min_replica_ids.get(&range.id).copied().unwrap_or_default();
            range.replicas.iter().any(|it| it.0 == node.get() && it.1 >= lowest)
        })
    }

    fn recover(&self, piece: &Piece<'_>, reserved: &mut HighestIds) -> PlannedRange {
        let old = piece.source.map(|source| source.range);
        let continued = old.filter(|old| old.start == piece.span.start);
        // Logs and documents know the first ranges by their ids.
        let mut first = layout::bootstrap_ranges().into_iter();
        let first = first.find(|(_, span)| span.start == piece.span.start).map(|(id, _)| id.get());
        let id = continued.map(|old| old.id).or(first).unwrap_or_else(|| {
            reserved.range += 1;
            reserved.range
        });
        let node = piece.source.map(|source| source.node).or(self.stores.keys().next().copied());
        let range = RangeInfo {
            id,
            start: piece.span.start.clone(),
            end: piece.span.end.clone(),
            replicas: vec![(node.unwrap_or_default(), reserved.replica, ReplicaType::Voter.into())],
            generation: reserved.generation,
            next_replica_id: reserved.replica + 1,
            sticky_until: continued.and_then(|old| old.sticky_until),
        };
        let origin = piece.source.map_or(Origin::Empty, |Candidate { replica, range, .. }| {
            let outdated = continued.is_none() || self.is_outdated(replica, range, &piece.span);
            Origin::Replica {
                range_id: replica.range.id,
                tail: replica.last_index.saturating_sub(replica.applied_index),
                closed_nanos: replica.closed_nanos,
                outdated,
                quarantined: replica.quarantined,
            }
        });
        PlannedRange { range, origin }
    }

    /// Whether part of `span` was split off `replica`, or the meta range has a descriptor that is
    /// not even in its log.
    fn is_outdated(&self, replica: &ReplicaInfo, range: &RangeInfo, span: &Span) -> bool {
        let own = || replica.pending.iter().chain([range]);
        let known = own().map(|range| range.generation).max().unwrap_or_default();
        let in_meta =
            self.stores.values().filter_map(|it| it.meta_generations.get(&replica.range.id));
        in_meta.max().is_some_and(|generation| *generation > known)
            || own().any(|range| range.id == replica.range.id && range.end < span.end)
    }
}

/// Returns the replica with the newest state among those that hold a key.
fn newest<'a>(covering: &[Candidate<'a>]) -> Option<Candidate<'a>> {
    let id = covering.iter().map(|it| it.range).max_by_key(|it| (it.generation, &it.start))?.id;
    let range = || covering.iter().filter(|it| it.range.id == id);
    // A recovery restarts the log, so a replica that missed one cannot be compared by its log.
    let generation = range().map(|it| it.replica.range.generation).max()?;
    let replicas =
        || range().filter(|it| generation - it.replica.range.generation < GENERATION_STEP / 2);
    // Raft's election rule decides, but a log without an applied entry is out, whatever its term.
    let committed = replicas().map(|it| it.replica.applied_index).max()?;
    let rank = |it: &&Candidate<'a>| {
        let ReplicaInfo { last_term, last_index, applied_index, quarantined, .. } = *it.replica;
        let log = (last_index >= committed, last_term, last_index);
        (log, !quarantined, applied_index, Reverse(it.node))
    };
    replicas().max_by_key(rank).copied()
}
