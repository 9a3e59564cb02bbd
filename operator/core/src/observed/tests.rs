//! Tests of the corrections that are applied to an observation.

use crdb_api::names::RPC_PORT;

use crdb_api::v1alpha1::Liveness;

use super::*;

#[test]
fn a_stall_counts_only_once_it_is_old_enough() {
    let stalled = |since| DecommissionProgress {
        stalled_since: Some(since),
        ..DecommissionProgress::default()
    };
    let progress = [(1, stalled(100)), (2, stalled(101))].into();
    let mut observed = Observed { progress, ..Observed::default() };
    observed.ignore_stalls_after(100);
    assert_eq!(observed.progress, [(1, stalled(100)), (2, DecommissionProgress::default())].into());
}

#[test]
fn volume_marks_stand_in_for_unread_liveness_records() {
    let slot = |number| SlotName::new("prod", "a", number);
    let node = |node_id: u32| MemberView {
        node_id,
        address: format!("{}:{RPC_PORT}", slot(node_id).host("db")),
        store_uuid: format!("store-{node_id}"),
        version: String::new(),
        liveness: Liveness::Suspect,
        downtime: Duration::ZERO,
        membership: Membership::Active,
        draining: false,
        replicas: 0,
        leases: 0,
        used_bytes: 0,
        damaged: false,
        faults: Default::default(),
    };
    let volume = |node_id: u32, membership: &str| {
        let store_uuid = Some(format!("store-{node_id}"));
        let mark = VolumeMark {
            store_uuid,
            membership: Some(membership.to_owned()),
            ..VolumeMark::default()
        };
        (slot(node_id), VolumeView { mark, ..VolumeView::default() })
    };
    let memberships = |unread: &[u32]| {
        let unread = unread.iter().copied().collect();
        let view = ClusterView { nodes: vec![node(1), node(2)], unread, ..ClusterView::default() };
        let (node_id, store_uuid) = (1, "store-1".to_owned());
        let response = NodeResponse::Member { node_id, store_uuid, view: Box::new(view) };
        let mut observed = Observed {
            responses: [(slot(1), response)].into(),
            volumes: [volume(1, "Active"), volume(2, "Decommissioned")].into(),
            ..Observed::default()
        };
        observed.infer_decommissioned_from_marks();
        let nodes = observed.view().unwrap().nodes.iter();
        nodes.map(|node| node.membership).collect::<Vec<_>>()
    };
    use Membership::{Active, Decommissioned};
    assert_eq!(memberships(&[1, 2]), [Active, Decommissioned]);
    // A record that has been read wins: the node was recommissioned, and its mark is stale.
    assert_eq!(memberships(&[1]), [Active, Active]);
}
