//! The overview: the health of the cluster, its nodes by locality, and a running upgrade.

mod health;
mod lease_moves;
#[cfg(test)]
mod tests;

use std::time::Duration;

use crdb_proto::admin::{
    CertificatesResponse, ClusterStatusResponse, HistoryResponse, Liveness, Membership, NodeStatus,
    RangeCounts,
};
use crdb_proto::faults::describe_link;
use crdb_proto::kv::{NodeDescriptor, Tier};
use crdb_settings::Version;
use serde::Serialize;

use self::health::Health;
pub(crate) use self::lease_moves::LeaseMoveFilter;

/// The responses that an overview is made from.
#[derive(Debug, Default)]
pub(crate) struct Facts {
    pub(crate) status: ClusterStatusResponse,
    pub(crate) certificates: CertificatesResponse,
    /// The newest sample of each node; absent while the node's store is opening.
    pub(crate) history: Option<HistoryResponse>,
    /// The time since the Unix epoch.
    pub(crate) now: Duration,
}

/// The overview, as the page receives it.
#[derive(Debug, Serialize)]
pub(crate) struct Overview {
    cluster_id: String,
    version: String,
    answered_by: u32,
    health: Health,
    ranges: RangeCounts,
    nodes: Vec<Node>,
    /// The nodes that have been decommissioned.
    removed: Vec<u32>,
    upgrade: Option<Upgrade>,
}

/// A member of the cluster. If it is down, its figures are the last that it reported.
#[derive(Debug, Serialize)]
struct Node {
    id: u32,
    address: String,
    http_address: String,
    region: String,
    zone: String,
    state: NodeState,
    is_draining: bool,
    is_decommissioning: bool,
    is_damaged: bool,
    is_stalling: bool,
    /// The evidence that the node is slow, worded to follow its name.
    slowness: Option<String>,
    link_faults: Vec<String>,
    /// For a node that is down, the time since its last heartbeat, if that is known.
    silent_seconds: Option<u64>,
    replicas: u64,
    leases: u64,
    used_bytes: u64,
    capacity_bytes: u64,
    reserved_bytes: u64,
    build: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
enum NodeState {
    Live,
    /// Not live, for less than `server.time_until_store_dead`.
    Down,
    Dead,
}

/// The progress of an upgrade.
#[derive(Debug, PartialEq, Serialize)]
struct Upgrade {
    fraction: f64,
    detail: String,
}

fn is_member(node: &&NodeStatus) -> bool {
    node.membership() != Membership::Decommissioned
}

pub(crate) fn describe(facts: &Facts) -> Overview {
    let status = &facts.status;
    let all = status.nodes.iter().filter_map(|node| Some((node, node.descriptor.as_ref()?)));
    let (removed, members): (Vec<_>, Vec<_>) =
        all.partition(|(node, _)| node.membership() == Membership::Decommissioned);
    let nodes: Vec<Node> = members.iter().map(|(it, own)| node(facts, it, own)).collect();
    let mut ranges = status.ranges.unwrap_or_default();
    // The status counts only the ranges that this node has met.
    let live = members.iter().filter(|(node, _)| node.liveness() == Liveness::Live);
    ranges.total = ranges.total.max(live.map(|(node, _)| node.leaders).sum());
    ranges.under_replicated = ranges.under_replicated.min(ranges.total);
    let descriptors: Vec<_> = members.iter().map(|(_, descriptor)| *descriptor).collect();
    Overview {
        cluster_id: status.cluster_id.clone(),
        version: status.active_version.clone(),
        answered_by: status.answered_by,
        health: health::assess(facts, &nodes, &ranges),
        ranges,
        nodes,
        removed: removed.iter().map(|(_, descriptor)| descriptor.node_id).collect(),
        upgrade: upgrade(&status.active_version, &descriptors),
    }
}

fn node(facts: &Facts, status: &NodeStatus, descriptor: &NodeDescriptor) -> Node {
    let state = match status.liveness() {
        // Without a quorum its record expires, but it is evidently running.
        _ if descriptor.node_id == facts.status.answered_by => NodeState::Live,
        Liveness::Live => NodeState::Live,
        Liveness::Suspect | Liveness::Unknown => NodeState::Down,
        Liveness::Dead => NodeState::Dead,
    };
    let silence = facts.now.saturating_sub(Duration::from_nanos(status.updated_at_nanos));
    let (region, zone) = place(&descriptor.locality);
    let region = match (descriptor.site.as_str(), region.as_str()) {
        ("", _) => region,
        (site, "") => format!("site {site}"),
        (site, region) => format!("site {site} / {region}"),
    };
    Node {
        id: descriptor.node_id,
        address: descriptor.sql_address.clone(),
        http_address: descriptor.http_address.clone(),
        region,
        zone,
        state,
        is_draining: status.draining,
        is_decommissioning: status.membership() == Membership::Decommissioning,
        is_damaged: status.damaged,
        is_stalling: status.disk_stalling,
        slowness: status.describe_slowness(),
        link_faults: status
            .link_faults
            .iter()
            .map(|it| describe_link(descriptor.node_id, it))
            .collect(),
        reserved_bytes: status.reserved_bytes,
        silent_seconds: (state != NodeState::Live && status.updated_at_nanos > 0)
            .then_some(silence.as_secs()),
        replicas: status.replicas,
        leases: status.leases,
        used_bytes: status.used_bytes,
        capacity_bytes: status.capacity_bytes,
        build: descriptor.build_tag.clone(),
    }
}

/// Returns the region and the zone of a locality, either of which may be empty. Without the key
/// `region`, the first of several tiers is the region.
fn place(locality: &[Tier]) -> (String, String) {
    let region = locality.iter().position(|tier| tier.key == "region");
    let zone_at = region.map_or(usize::from(locality.len() > 1), |at| at + 1);
    let region: Vec<_> = locality.iter().take(zone_at).map(|tier| tier.value.as_str()).collect();
    (region.join(" / "), locality.get(zone_at).map(|it| it.value.clone()).unwrap_or_default())
}

fn upgrade(active: &str, nodes: &[&NodeDescriptor]) -> Option<Upgrade> {
    // Of two builds with the same formats, the one that started last is being rolled out.
    let target = nodes.iter().max_by_key(|it| (it.newest_version, it.started_at_nanos))?;
    let done = nodes.iter().filter(|node| {
        (node.newest_version, &node.build_tag) == (target.newest_version, &target.build_tag)
    });
    let (done, total, build) = (done.count(), nodes.len(), &target.build_tag);
    let newest = Version::from_wire(target.newest_version);
    let detail = if done < total {
        format!("{done} of {total} nodes run {build}.")
    } else if active.parse().is_ok_and(|active: Version| active < newest) {
        format!(
            "All nodes run {build}. It can be rolled back until the cluster version is raised from \
             {active} to {newest}."
        )
    } else {
        return None;
    };
    // Finalization is the last step.
    Some(Upgrade { fraction: done as f64 / (total + 1) as f64, detail })
}
