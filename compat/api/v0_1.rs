//! A program against `operator/api` of cluster version 0.1: it declares a cluster and reads names.

use crdb_api::conditions::{self, State};
use crdb_api::names::{self, SlotName};
use crdb_api::v1alpha1::{Image, Pool, Profile, Tls, TlsMode};
use crdb_api::{CrdbCluster, CrdbClusterSpec, CrdbClusterStatus, keys};

#[test]
fn declares_a_cluster() {
    let zone = Some("a".to_owned());
    let spec = CrdbClusterSpec {
        version: "v0.1.0".to_owned(),
        image: Image { repository: "example.com/crdb".to_owned(), ..Default::default() },
        profile: Profile::Dev,
        tls: Tls { mode: TlsMode::Disabled, ..Default::default() },
        pools: vec![Pool { name: "a".to_owned(), zone, nodes: 3, ..Default::default() }],
        ..Default::default()
    };
    let mut cluster = CrdbCluster::new("prod", spec);
    cluster.status = Some(CrdbClusterStatus::default());

    let object = serde_json::to_value(&cluster).unwrap();
    assert_eq!(object["apiVersion"], format!("{}/{}", crdb_api::GROUP, crdb_api::VERSION));
    assert_eq!(object["spec"]["pools"][0]["nodes"], 3);
    assert_eq!(object["spec"]["deletionProtection"], true);
    assert!(!conditions::is_true(&cluster.status.unwrap().conditions, conditions::READY));
    assert_eq!(State::Unknown.as_str(), "Unknown");
    assert_eq!(SlotName::new("prod", "a", 2).pod(), "prod-a-2-0");
    assert_eq!(names::SQL_PORT, 26257);
    assert_eq!(keys::node_selector("prod")[keys::LABEL_CLUSTER], "prod");
}
