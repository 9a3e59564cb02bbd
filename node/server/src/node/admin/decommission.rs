//! The admin calls that decommission and recommission nodes.
//!
//! ```text
//! preflight ── generation ──▶ decommissioning ──▶ stores move replicas ──▶ decommissioned
//!                                                 (until progress shows none left)
//! ```
//!
//! Invariants:
//! 1. Of two changes that are based on the same generation, only one takes effect.
//! 2. A node is marked as decommissioned only when every range itself reports no replica there,
//!    after the reachable stores have learned that it is leaving.
//! 3. A preflight, and a decommission that is based on one, count only on nodes that responded to a
//!    probe sent after the call began.

use std::collections::BTreeSet;

use crdb_allocator::{StoreInfo, StoreStatus};
use crdb_keys::NodeId;
use crdb_liveness::{LivenessRecord, Membership, MembershipError};
use crdb_proto::admin::{
    self, DecommissionPreflightResponse, DecommissionProgressResponse, DecommissionResponse,
    NodeDeparture, NodeReadiness, RemainingReplica,
};
use crdb_proto::kv::ReplicaDescriptor;
use crdb_settings::{DECOMMISSION_ALLOW_DEGRADED, RECOMMISSION_WINDOW};
use crdb_sql::RangeInfo;
use parking_lot::Mutex;
use tonic::Status;
use tracing::info;

use super::errors::invalid;
use super::membership::{LivenessSnapshot, MembershipFailure, MembershipUpdate};
use super::ranges::{read_ranges, span_configs};
use super::{drain, events, survey};
use crate::clock::elapsed;
use crate::cluster_view::admin_membership;
use crate::decommission::{
    ClusterSnapshot, PreflightOptions, ProgressEstimator, ReplicaSizes, counts_for_quorum,
    preflight,
};
use crate::node::member::Member;
use crate::node::process::Process;
use crate::status_detail::{DECOMMISSION_REFUSED, NOT_DECOMMISSIONING, REPLICAS_LEFT, blocked};

/// Reads all liveness records, and updates the cluster view with them.
async fn read_liveness(member: &Member) -> Result<LivenessSnapshot, Status> {
    let liveness =
        LivenessSnapshot::read(member.sender.as_ref()).await.map_err(MembershipFailure::from)?;
    update_view(member, &liveness);
    Ok(liveness)
}

fn update_view(member: &Member, liveness: &LivenessSnapshot) {
    member.process.view.update_liveness(liveness.all().cloned());
}

/// Serves `DecommissionPreflight`: reports whether `nodes` can be removed safely.
pub(super) async fn run_preflight(
    member: &Member,
    nodes: &BTreeSet<NodeId>,
    strict: bool,
) -> Result<DecommissionPreflightResponse, Status> {
    let liveness = read_liveness(member).await?;
    let mut targets = BTreeSet::new();
    for node in nodes {
        if liveness.record(*node)?.removed().is_none() {
            targets.insert(*node);
        }
    }
    let ranges = read_ranges(member).await?;
    let stores = member.gossip_client.probe_stores(member.process.limits().probe_timeout).await;
    let configs = span_configs(member)?;
    let snapshot = ClusterSnapshot::new(&configs, &stores, &targets);
    let mut report = preflight(&snapshot, &ranges, &targets, options(member, strict));
    if let Some(reason) = relay_blocker(member, &targets) {
        report.block(&targets, &reason);
    }
    let named = member.process.limits().decommission_listed_max;
    let readiness = |node: &NodeId| NodeReadiness {
        decommissioned: !targets.contains(node),
        ..report.readiness(*node, named)
    };
    let free = snapshot.remaining_stores().filter(|store| store.is_candidate());
    Ok(DecommissionPreflightResponse {
        verdict: report.verdict().into(),
        generation: liveness.generation,
        nodes: nodes.iter().map(readiness).collect(),
        ranges_in_repair: report.in_repair,
        warnings: report.warnings(),
        free_bytes: free.map(|s| s.capacity_bytes.saturating_sub(s.used_bytes)).sum(),
    })
}

/// Returns the reason why `nodes` must stay, if a broken link has no other relay.
fn relay_blocker(member: &Member, nodes: &BTreeSet<NodeId>) -> Option<String> {
    let [one, other] = *survey::connectivity(member).cut_by(nodes).first()?;
    Some(format!(
        "the link between {one} and {other} is broken, and no remaining node could relay its \
         traffic: repair it first, or add a node"
    ))
}

fn options(member: &Member, strict: bool) -> PreflightOptions {
    let allow_degraded = member.process.settings.get(DECOMMISSION_ALLOW_DEGRADED);
    PreflightOptions { strict, allow_degraded, allow_single: false }
}

/// Repeats the preflight if a remaining node is down or draining. The generation detects
/// membership changes since the preflight, but not crashes.
async fn check_remaining(
    member: &Member,
    liveness: &LivenessSnapshot,
    nodes: &BTreeSet<NodeId>,
) -> Result<(), Status> {
    let mut active = false;
    for node in nodes {
        active |= liveness.record(*node)?.membership == Membership::Active;
    }
    // A call that is retried after a lost response changes nothing.
    if !active {
        return Ok(());
    }
    let stores = member.gossip_client.probe_stores(member.process.limits().probe_timeout).await;
    let configs = span_configs(member)?;
    let snapshot = ClusterSnapshot::new(&configs, &stores, nodes);
    if snapshot.remaining_stores().all(counts_for_quorum) {
        return Ok(());
    }
    let report = preflight(&snapshot, &read_ranges(member).await?, nodes, options(member, false));
    let blockers = nodes.iter().flat_map(|node| report.readiness(*node, 0).blockers);
    let reasons: BTreeSet<String> = blockers.map(|blocker| blocker.reason).collect();
    let Some(first) = reasons.first() else { return Ok(()) };
    let text = format!("cannot decommission the nodes now, a range is blocked: {first}");
    let reasons =
        reasons.into_iter().take(member.process.limits().decommission_listed_max).collect();
    Err(blocked(DECOMMISSION_REFUSED, &text, reasons))
}

/// Serves `Decommission`: changes the membership of `nodes` to `to`.
pub(super) async fn change(
    member: &Member,
    nodes: &BTreeSet<NodeId>,
    to: Membership,
    generation: Option<u64>,
) -> Result<DecommissionResponse, Status> {
    let liveness = read_liveness(member).await?;
    match to {
        Membership::Active => {
            check_processes(member, &liveness, nodes).await?;
            // A record shows a drain only after the next heartbeat, so every live node that is
            // recommissioned is undrained.
            let now = member.process.clock.now();
            let returns = |it: &LivenessRecord| it.membership != to && now < it.expiration;
            let drained =
                |node: &&NodeId| liveness.record(**node).is_ok_and(|it| it.draining || returns(it));
            drain::undrain_all(member, nodes.iter().filter(drained).copied()).await;
        }
        Membership::Decommissioning if generation == Some(liveness.generation) => {
            check_remaining(member, &liveness, nodes).await?;
        }
        // A caller without a generation skips the checks. An outdated one is refused below.
        Membership::Decommissioning => {}
        Membership::Decommissioned => check_empty(member, &liveness, nodes).await?,
    }
    let window = member.process.settings.get(RECOMMISSION_WINDOW);
    let update = MembershipUpdate { nodes, to, generation, window };
    let (sender, attempts) = (member.sender.as_ref(), member.process.limits().membership_attempts);
    let before = liveness;
    let liveness = update.apply(sender, attempts, || member.process.clock.now()).await?;
    update_view(member, &liveness);
    for node in nodes {
        let (was, is) = (before.record(*node)?.membership, liveness.record(*node)?.membership);
        if was != is {
            events::record_membership(member, *node, is).await;
        }
    }
    info!(?nodes, %to, generation = liveness.generation, "changed the membership of nodes");
    if to != Membership::Decommissioned {
        member.gossip_client.announce_membership().await;
    }
    Ok(DecommissionResponse { generation: liveness.generation })
}

/// Checks that each decommissioned node still runs as the same process, or it cannot be
/// recommissioned. The node is contacted directly, because its record stays valid for a while
/// after a crash.
async fn check_processes(
    member: &Member,
    liveness: &LivenessSnapshot,
    nodes: &BTreeSet<NodeId>,
) -> Result<(), Status> {
    for node in nodes.iter().filter(|node| **node != member.node_id()) {
        let record = liveness.record(*node)?;
        if record.removed().is_none() {
            continue;
        }
        let why = match member.gossip_client.fetch_descriptor(*node).await {
            Ok(found) if found.incarnation == record.incarnation => continue,
            Ok(_) => format!("another process runs as {node}"),
            Err(why) => why,
        };
        let gone = MembershipError::Gone { node: *node }.to_string();
        return Err(blocked(NOT_DECOMMISSIONING, &gone, vec![why]));
    }
    Ok(())
}

/// Refuses to finish a decommission while a range has, or may have, a replica on `nodes`, or a
/// broken link needs them.
async fn check_empty(
    member: &Member,
    liveness: &LivenessSnapshot,
    nodes: &BTreeSet<NodeId>,
) -> Result<(), Status> {
    let mut leaving = BTreeSet::new();
    for node in nodes {
        if liveness.record(*node)?.removed().is_none() {
            leaving.insert(node.get());
        }
    }
    if leaving.is_empty() {
        return Ok(());
    }
    // Another client may have begun the decommission, and still be waiting for this.
    member.gossip_client.announce_membership().await;
    let relay = relay_blocker(member, &leaving.iter().copied().map(NodeId).collect());
    let mut blockers = Vec::from_iter(relay);
    for range in read_ranges(member).await? {
        let id = range.descriptor.range_id;
        if range.status.is_none() {
            blockers.push(format!("r{id} does not answer, and may have replicas on these nodes"));
        }
        let left = range.descriptor.replicas.iter();
        for replica in left.filter(|replica| leaving.contains(&replica.node_id)) {
            let (node, replica) = (replica.node_id, replica.replica_id);
            blockers.push(format!("n{node} still has replica id {replica} for range r{id}"));
        }
    }
    if blockers.is_empty() {
        return Ok(());
    }
    let text = format!(
        "the nodes are not empty: {} replicas or ranges block the decommission, such as: {}",
        blockers.len(),
        blockers.first().map_or("", String::as_str)
    );
    blockers.truncate(member.process.limits().decommission_listed_max);
    Err(blocked(REPLICAS_LEFT, &text, blockers))
}

/// Serves `DecommissionProgress`: reports the replicas that remain on `nodes`.
pub(super) async fn progress(
    member: &Member,
    estimator: &Mutex<ProgressEstimator>,
    nodes: &BTreeSet<NodeId>,
) -> Result<DecommissionProgressResponse, Status> {
    let liveness = read_liveness(member).await?;
    let ranges = read_ranges(member).await?;
    let stores = member.process.view.stores(member.process.clock.now(), elapsed());
    let configs = span_configs(member)?;
    let leaving = |node: &&NodeId| {
        liveness.record(**node).is_ok_and(|record| record.membership != Membership::Active)
    };
    let targets: BTreeSet<NodeId> = nodes.iter().filter(leaving).copied().collect();
    let snapshot = ClusterSnapshot::new(&configs, &stores, &targets);
    let row = |node: &NodeId| {
        let record = liveness.record(*node)?;
        Ok(node_progress(&member.process, estimator, record, &ranges, &stores, &snapshot))
    };
    let nodes: Result<Vec<NodeDeparture>, MembershipFailure> = nodes.iter().map(row).collect();
    Ok(DecommissionProgressResponse { nodes: nodes? })
}

/// Returns the progress of one node.
fn node_progress(
    process: &Process,
    estimator: &Mutex<ProgressEstimator>,
    record: &LivenessRecord,
    ranges: &[RangeInfo],
    stores: &[StoreInfo],
    snapshot: &ClusterSnapshot<'_>,
) -> NodeDeparture {
    let (node, limits) = (record.node, process.limits());
    let mut row = NodeDeparture {
        node_id: node.get(),
        draining: record.draining,
        liveness: admin_liveness(stores.iter().find(|store| store.node_id == node)).into(),
        membership: admin_membership(record.membership).into(),
        ..NodeDeparture::default()
    };
    let (mut own_ranges, mut held) = (Vec::new(), ReplicaSizes::new());
    for range in ranges {
        let mut replicas = range.descriptor.replicas.iter();
        let Some(own) = replicas.find(|replica| replica.node_id == node.get()) else {
            continue;
        };
        row.replicas += 1;
        held.insert(range.descriptor.range_id, range.status.as_ref().map(|it| it.logical_bytes()));
        if let Some(status) = &range.status {
            row.bytes += status.logical_bytes();
            let leads = |holder: &ReplicaDescriptor| holder.node_id == own.node_id;
            row.leases += u64::from(status.leaseholder.as_ref().is_some_and(leads));
        }
        own_ranges.push((range, own.replica_id));
    }
    (row.start_replicas, row.start_bytes) = (row.replicas, row.bytes);
    if record.membership == Membership::Active {
        return row;
    }
    let estimate = estimator.lock().observe(node, record.membership_generation, &held, elapsed());
    row.start_replicas = estimate.start_replicas;
    (row.start_bytes, row.bytes) = (estimate.start_bytes, estimate.bytes);
    row.bytes_per_second = estimate.bytes_per_second;
    row.eta_seconds = estimate.eta.map_or(0, |eta| eta.as_secs());
    let stalled = estimate.stalled_for >= limits.decommission_stall;
    if stalled {
        let nanos = crdb_keys::nanos(estimate.stalled_for);
        row.stalled_since_nanos = process.clock.wall_nanos().saturating_sub(nanos);
    }
    for (range, replica_id) in own_ranges {
        let blocker = snapshot.blocker(range, stalled).unwrap_or_default();
        row.blocking_ranges += u64::from(!blocker.is_empty());
        let range_id = range.descriptor.range_id;
        row.remaining.push(RemainingReplica { range_id, replica_id, blocker });
    }
    row.remaining.sort_by_key(|replica| replica.blocker.is_empty());
    row.remaining.truncate(limits.decommission_listed_max);
    row
}

pub(super) fn parse_target(target: i32) -> Result<Membership, Status> {
    match admin::Membership::try_from(target) {
        Ok(admin::Membership::Active) => Ok(Membership::Active),
        Ok(admin::Membership::Decommissioning) => Ok(Membership::Decommissioning),
        Ok(admin::Membership::Decommissioned) => Ok(Membership::Decommissioned),
        Err(error) => Err(invalid(&format!("invalid target membership: {error}"))),
    }
}

pub(super) fn parse_nodes(nodes: &[u32]) -> Result<BTreeSet<NodeId>, Status> {
    if nodes.is_empty() {
        return Err(invalid("the request names no node"));
    }
    Ok(nodes.iter().copied().map(NodeId).collect())
}

fn admin_liveness(store: Option<&StoreInfo>) -> admin::Liveness {
    match store.map(|store| store.status) {
        Some(StoreStatus::Live) => admin::Liveness::Live,
        Some(StoreStatus::Suspect) => admin::Liveness::Suspect,
        Some(StoreStatus::Dead) => admin::Liveness::Dead,
        None => admin::Liveness::Unknown,
    }
}
