//! Converts a node's status, and separates this object's nodes from those of other sites.

use std::time::Duration;

use crdb_api::v1alpha1::{Liveness, Membership};
use crdb_operator_core::observed::{
    ClusterView, MemberView, NodeResponse, RangeCounts, RemoteMember, SiteScope, StatementCounts,
};
use crdb_proto::admin::{self, ClusterStatusResponse};
use crdb_proto::faults::faulty_links;
use crdb_settings::Version;

use super::faults;

pub(super) fn membership(membership: admin::Membership) -> Membership {
    match membership {
        admin::Membership::Active => Membership::Active,
        admin::Membership::Decommissioning => Membership::Decommissioning,
        admin::Membership::Decommissioned => Membership::Decommissioned,
    }
}

/// Converts a response. `local_domain` ends the address of a pod within its Kubernetes cluster.
pub(super) fn node_response(
    response: ClusterStatusResponse,
    scope: &SiteScope,
    local_domain: &str,
) -> NodeResponse {
    if !response.initialized {
        return NodeResponse::Uninitialized { store_uuid: response.answered_by_store_uuid };
    }
    let ranges = response.ranges.map(|ranges| counts(&ranges, &response.nodes));
    let unread = response.nodes.iter().filter(|node| node.expires_at_nanos == 0);
    let unread = unread.filter_map(|node| Some(node.descriptor.as_ref()?.node_id)).collect();
    let mut descriptors = response.nodes.iter().filter_map(|node| node.descriptor.as_ref());
    let own = descriptors.find(|node| node.node_id == response.answered_by);
    let newest_version = own.map(|node| Version::from_wire(node.newest_version));
    let statements = response.answered_by_statements.map(|it| StatementCounts {
        total: it.total,
        failed: it.failed,
        server_errors: it.server_errors,
    });
    let (nodes, remote) = members(response.nodes, scope, local_domain);
    NodeResponse::Member {
        node_id: response.answered_by,
        store_uuid: response.answered_by_store_uuid,
        view: Box::new(ClusterView {
            cluster_id: response.cluster_id,
            active_version: response.active_version,
            newest_version,
            statements,
            nodes,
            remote,
            unread,
            ranges,
        }),
    }
}

/// Returns the range counts, ignoring the stale last reports of nodes that are not live.
fn counts(reported: &admin::RangeCounts, nodes: &[admin::NodeStatus]) -> RangeCounts {
    let live = || nodes.iter().filter(|node| node.liveness() == admin::Liveness::Live);
    // If no node counts as live, the database itself has lost quorum.
    let unavailable = live().map(|node| node.ranges_unavailable).max();
    // The responding node may not know every range yet.
    let held = live().map(|node| node.replicas).max().unwrap_or(0);
    RangeCounts {
        total: reported.total.max(held),
        unavailable: unavailable.unwrap_or(reported.unavailable),
        under_replicated: reported.under_replicated,
        constraint_violations: reported.constraint_violations,
    }
}

/// Converts the nodes of a response. Downtime is measured up to the latest heartbeat of any node,
/// because the operator's clock may be far off.
pub(super) fn members(
    nodes: Vec<admin::NodeStatus>,
    scope: &SiteScope,
    local_domain: &str,
) -> (Vec<MemberView>, Vec<RemoteMember>) {
    let now = nodes.iter().map(|node| node.updated_at_nanos).max().unwrap_or(0);
    let links = faulty_links(&nodes);
    let (mut local, mut remote) = (Vec::new(), Vec::new());
    for node in nodes {
        let site = node.descriptor.as_ref().map(|it| it.site.clone()).unwrap_or_default();
        let Some(mut node) = member(node, &links, now) else { continue };
        if scope.contains(&site, &node.store_uuid) {
            if let Some((pod, _)) = node.address.split_once('.').filter(|_| !site.is_empty()) {
                node.address = format!("{pod}.{local_domain}");
            }
            local.push(node);
        } else if node.membership != Membership::Decommissioned {
            let MemberView {
                node_id,
                address,
                liveness,
                downtime,
                membership,
                draining,
                faults,
                ..
            } = node;
            remote.push(RemoteMember {
                site,
                node_id,
                address,
                liveness,
                downtime,
                membership,
                draining,
                faults,
            });
        }
    }
    (local, remote)
}

fn member(
    node: admin::NodeStatus,
    links: &[(u32, admin::LinkFault)],
    now: u64,
) -> Option<MemberView> {
    let (liveness, membership) = (node.liveness(), membership(node.membership()));
    let alive = liveness == admin::Liveness::Live;
    let faults = faults::of(&node, links);
    let descriptor = node.descriptor?;
    let downtime = match node.expires_at_nanos {
        // The liveness record was never read, so the downtime is unknown.
        0 => Duration::ZERO,
        _ if alive => Duration::ZERO,
        at => Duration::from_nanos(now.saturating_sub(at)),
    };
    Some(MemberView {
        node_id: descriptor.node_id,
        address: descriptor.address,
        store_uuid: descriptor.store_uuid,
        version: descriptor.build_tag,
        liveness: match liveness {
            admin::Liveness::Live => Liveness::Live,
            admin::Liveness::Suspect => Liveness::Suspect,
            admin::Liveness::Dead => Liveness::Dead,
            admin::Liveness::Unknown => Liveness::Unknown,
        },
        downtime,
        membership,
        draining: node.draining,
        replicas: node.replicas,
        // A node that is not live holds no leases, whatever it last reported.
        leases: if alive { node.leases } else { 0 },
        used_bytes: node.used_bytes,
        damaged: node.damaged,
        faults,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_report_of_a_down_node_is_ignored() {
        let node = |id: u32, liveness: admin::Liveness, unavailable: u64| admin::NodeStatus {
            descriptor: Some(crdb_proto::kv::NodeDescriptor { node_id: id, ..Default::default() }),
            liveness: liveness.into(),
            updated_at_nanos: if liveness == admin::Liveness::Live { 10_000_000_000 } else { 1 },
            expires_at_nanos: 7_000_000_000,
            replicas: 4,
            leases: 4,
            ranges_unavailable: unavailable,
            ..Default::default()
        };
        let response = |nodes: Vec<admin::NodeStatus>| {
            let ranges = admin::RangeCounts { total: 3, unavailable: 3, ..Default::default() };
            let response = ClusterStatusResponse {
                initialized: true,
                nodes,
                ranges: Some(ranges),
                ..ClusterStatusResponse::default()
            };
            let response = node_response(response, &SiteScope::default(), "");
            let view = response.view().unwrap();
            let nodes = view.nodes.iter().map(|node| (node.leases, node.downtime.as_secs()));
            let ranges = view.ranges.unwrap();
            (nodes.collect::<Vec<_>>(), ranges.total, ranges.unavailable)
        };
        use admin::Liveness::{Live, Suspect};
        let found = response(vec![node(1, Live, 0), node(2, Suspect, 3)]);
        assert_eq!(found, (vec![(4, 0), (0, 3)], 4, 0));
        // Without a live node there is no current time to measure downtime against.
        let found = response(vec![node(1, Suspect, 1), node(2, Suspect, 3)]);
        assert_eq!(found, (vec![(0, 0), (0, 0)], 3, 3));
    }

    #[test]
    fn only_the_site_or_a_known_store_makes_a_node_local() {
        let nodes = [(1, ""), (2, ""), (3, "eu"), (4, "us")].map(|(node_id, site): (u32, _)| {
            let descriptor = crdb_proto::kv::NodeDescriptor {
                node_id,
                site: site.to_owned(),
                store_uuid: node_id.to_string(),
                address: "prod-a-1-0.prod-peers.db.svc:26258".to_owned(),
                ..Default::default()
            };
            admin::NodeStatus { descriptor: Some(descriptor), ..Default::default() }
        });
        let local = |site: &str, is_converting| {
            let scope =
                SiteScope { site: site.to_owned(), is_converting, stores: ["2".to_owned()].into() };
            let (local, remote) = members(nodes.to_vec(), &scope, "local:1");
            assert_eq!(local.len() + remote.len(), nodes.len());
            Vec::from_iter(local.iter().map(|it| it.node_id))
        };
        assert_eq!(local("", false), [1, 2]);
        assert_eq!(local("us", true), [1, 2, 4]);
        assert_eq!(local("us", false), [2, 4]);
    }
}
