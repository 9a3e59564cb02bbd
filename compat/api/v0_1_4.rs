//! A program against `operator/api` of cluster version 0.1-4: it places data and retires a node.

use crdb_api::names::SlotName;
use crdb_api::v1alpha1::{Database, NodeDecommission, NodeMaintenance, Region, Topology};
use crdb_api::{CrdbCluster, CrdbClusterSpec};

#[test]
fn places_a_database_and_decommissions_a_node() {
    let region =
        Region { name: "eu".to_owned(), zones: vec!["a".to_owned()], ..Default::default() };
    let regions = vec![region.name.clone()];
    let spec = CrdbClusterSpec {
        topology: Some(Topology { regions: vec![region], ..Default::default() }),
        databases: vec![Database { name: "shop".to_owned(), regions, ..Default::default() }],
        decommission: vec![NodeDecommission { node_id: 2, ..Default::default() }],
        maintenance: vec![NodeMaintenance { node_id: 3, ..Default::default() }],
        ..Default::default()
    };

    let object = serde_json::to_value(CrdbCluster::new("prod", spec)).unwrap();
    assert_eq!(object["spec"]["databases"][0]["regions"][0], "eu");
    assert_eq!(object["spec"]["decommission"][0]["nodeID"], 2);
    let slot = SlotName::from_stateful_set("prod", "prod-a-2").unwrap();
    let address = format!("{}:26258", slot.host("default"));
    assert_eq!(SlotName::from_address("prod", &address), Some(slot));
}
