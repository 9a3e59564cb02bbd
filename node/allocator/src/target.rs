//! The number of voters that a range should have, given the nodes of the cluster.

use std::collections::BTreeSet;

use crdb_keys::NodeId;
use crdb_proto::kv::{RangeDescriptor, ReplicaDescriptor};

use crate::{SpanConfig, StoreInfo};

/// Returns the number of voters that `range` should have among `stores`: the configured number, or
/// else the largest odd number of eligible nodes.
///
/// A node counts, dead or alive, until it is decommissioned, so a range keeps its voters while it
/// waits for a dead node or its replacement. If decommissioning leaves two nodes, the target is
/// two, also for a range that was about to get its second replica. But a range that never had more
/// than one replica grows only to three, because two tolerate no more failures than one. If
/// constraints leave two nodes, the target is always two, since no third is expected.
///
/// The node of a replica that `stores` does not list counts as well: a node that has just started
/// does not know all others yet, and must not treat them as gone.
#[must_use]
pub fn replica_target(range: &RangeDescriptor, stores: &[StoreInfo], config: &SpanConfig) -> usize {
    let nodes = count_eligible_nodes(range, stores, |store| config.allows_voter(store));
    let takes_two =
        || range.replicas.len() > 1 || count_eligible_nodes(range, stores, |_| true) > nodes;
    match voter_target(nodes, config) {
        1 if nodes.min(config.voters()) == 2 && takes_two() => 2,
        target => crate::survival::voter_count(target, range, stores, config),
    }
}

/// The step by which a recovery from a lost quorum raises the generation of a range. Splits pass
/// the generation on, and no range reaches it by itself.
pub const RECOVERY_GENERATION_STEP: u64 = 1_000_000;

/// Returns the replica with which a recovery continued a range, or the one that it was split off.
/// Only such a replica has a multiple of [`RECOVERY_GENERATION_STEP`] as its id.
#[must_use]
pub fn recovered_replica(range: &RangeDescriptor) -> Option<&ReplicaDescriptor> {
    range.replicas.iter().find(|it| it.replica_id.is_multiple_of(RECOVERY_GENERATION_STEP))
}

/// Returns the number of live voters below which `range` is under-replicated. It follows the
/// configuration even if there are too few nodes to meet it, except in a single-node cluster. The
/// last survivor of a larger cluster is not one.
#[must_use]
pub fn live_voters_min(
    range: &RangeDescriptor,
    stores: &[StoreInfo],
    config: &SpanConfig,
) -> usize {
    let wanted = (config.live_voters_min as usize).min(config.voters());
    let is_recovered = range.generation >= RECOVERY_GENERATION_STEP;
    if is_recovered || count_eligible_nodes(range, stores, |_| true) > 1 { wanted } else { 1 }
}

/// Counts the nodes that are `allowed` and not decommissioning, plus those of the range's replicas
/// that `stores` does not list.
pub(crate) fn count_eligible_nodes(
    range: &RangeDescriptor,
    stores: &[StoreInfo],
    allowed: impl Fn(&StoreInfo) -> bool,
) -> usize {
    let stays = |store: &&StoreInfo| !store.decommissioning && allowed(store);
    let mut nodes: BTreeSet<_> = stores.iter().filter(stays).map(|store| store.node_id).collect();
    let known = |id: u32| stores.iter().any(|store| store.store_id.get() == id);
    let unknown = range.replicas.iter().filter(|replica| !known(replica.store_id));
    nodes.extend(unknown.map(|replica| NodeId(replica.node_id)));
    nodes.len()
}

/// Returns the number of voters that a range should grow to with `nodes` eligible nodes: the
/// configured number, or else the largest odd number.
#[must_use]
pub fn voter_target(nodes: usize, config: &SpanConfig) -> usize {
    let target = nodes.min(config.voters()).max(1);
    if target < config.voters() && target.is_multiple_of(2) { target - 1 } else { target }
}
