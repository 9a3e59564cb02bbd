//! The site records, the admission of nodes that have a site, and probes.

use crdb_proto::admin::admin_client::AdminClient;
use crdb_proto::admin::{
    InitRequest, ProbeRequest, ProbeStage, ProbeTarget, SiteRecord, SiteRecordsRequest,
    UpdateSiteRecordRequest, WhatIfRequest,
};
use crdb_proto::kv::NodeDescriptor;
use crdb_proto::peer::JoinRequest;
use crdb_proto::peer::peer_client::PeerClient;
use crdb_server::{Dialer, Node, NodeConfig, StartMode, StoreDir, Version};
use crdb_testkit::Timeout;
use tempfile::TempDir;
use tonic::transport::Channel;
use tonic::{Code, Status};

use crate::nodes::{config, join, refusing_address, with_timeout};

struct SiteNode {
    node: Node,
    channel: Channel,
    _dir: TempDir,
}

impl SiteNode {
    async fn start(site: &str, mode: StartMode, expected: Option<&str>) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let (site, expected_cluster_id) = (Some(site.to_owned()), expected.map(str::to_owned));
        let config = NodeConfig { site, expected_cluster_id, ..config(dir.path(), mode) };
        let node = Node::start(config, StoreDir::open(dir.path()).unwrap()).unwrap();
        let dialer = Dialer::for_client(Timeout::Short.duration(), Timeout::Short.duration());
        let channel = dialer.channel(&node.rpc_address().to_string()).await.unwrap();
        Self { node, channel, _dir: dir }
    }

    /// Starts the first node, in the site `us`. Also returns the cluster id.
    async fn first() -> (Self, String) {
        let first = Self::start("us", StartMode::SingleNode, None).await;
        let id = with_timeout(first.node.serving()).await.unwrap().cluster_id;
        (first, id)
    }

    fn admin(&self) -> AdminClient<Channel> {
        AdminClient::new(self.channel.clone())
    }

    async fn write(&self, site: &str, revision: u64, removed: bool) -> Result<(), Status> {
        let record = SiteRecord { site: site.to_owned(), revision, removed, ..<_>::default() };
        let request =
            UpdateSiteRecordRequest { record: Some(record), require_health: site.is_empty() };
        self.admin().update_site_record(request).await.map(drop)
    }

    async fn probe(&self, address: &impl ToString, site: &str) -> ProbeStage {
        let targets = vec![ProbeTarget { address: address.to_string(), site: site.to_owned() }];
        let response = self.admin().probe(ProbeRequest { targets, ..<_>::default() }).await;
        response.unwrap().into_inner().results.pop().unwrap().stage()
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_of_two_writes_of_a_revision_wins_and_none_while_a_member_is_down() {
    let (us, id) = SiteNode::first().await;
    let (one, other) = tokio::join!(us.write("us", 0, false), us.write("us", 0, false));
    assert_eq!(one.err().xor(other.err()).unwrap().code(), Code::Aborted);
    assert_eq!(us.write("US", 0, false).await.unwrap_err().code(), Code::InvalidArgument);
    us.write("", 0, false).await.unwrap();

    let eu = SiteNode::start("eu", join(&[us.node.rpc_address()]), Some(&id)).await;
    with_timeout(eu.node.serving()).await.unwrap();
    assert_eq!(us.write("eu", 0, true).await.unwrap_err().message(), "n2 of site eu is live");
    let request = WhatIfRequest { nodes: Vec::new(), localities: vec!["site=eu".to_owned()] };
    assert_eq!(us.admin().what_if(request).await.unwrap().into_inner().nodes, [2]);
    eu.node.stop_now().await;
    assert_eq!(us.write("", 1, false).await.unwrap_err().message(), "n2 does not respond");
    let records =
        us.admin().site_records(SiteRecordsRequest {}).await.unwrap().into_inner().records;
    let revisions = Vec::from_iter(records.iter().map(|it| (it.site.as_str(), it.revision)));
    assert_eq!(revisions, [("", 1), ("us", 1)]);
    us.node.stop_now().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_join_needs_the_cluster_an_active_site_and_an_address_of_its_own() {
    let (us, id) = SiteNode::first().await;
    us.write("ap", 0, true).await.unwrap();
    let (_socket, refusing) = refusing_address();
    for (expected, site, address, refusal) in [
        ("another", "eu", &refusing, "not to another"),
        (&id, "ap", &refusing, "site ap was removed"),
        (&id, "eu", &refusing, "cannot connect back"),
        (&id, "us", us.node.rpc_address(), "another node has that address"),
    ] {
        let descriptor = Some(NodeDescriptor {
            site: site.to_owned(),
            address: address.to_string(),
            store_uuid: "new".to_owned(),
            newest_version: Version::NEWEST.bits(),
            ..<_>::default()
        });
        let request =
            JoinRequest { descriptor, expected_cluster_id: expected.to_owned(), ..<_>::default() };
        let error = PeerClient::new(us.channel.clone()).join(request).await.unwrap_err();
        assert!(error.message().contains(refusal), "{error}");
    }
    let ap = SiteNode::start("ap", join(&[us.node.rpc_address()]), Some(&id)).await;
    let error = ap.admin().init(InitRequest::default()).await.unwrap_err();
    assert!(error.message().contains("--expect-cluster-id"), "{error}");
    assert_eq!(ap.probe(us.node.rpc_address(), "us").await, ProbeStage::Removed);
    let probe = async || ap.admin().probe(ProbeRequest::default()).await.unwrap().into_inner();
    with_timeout(async { while !probe().await.join_refusal.contains("ap was removed") {} }).await;
    us.write("ap", 1, false).await.unwrap();
    assert_eq!(with_timeout(ap.node.serving()).await.unwrap().node_id.get(), 2);
    ap.node.stop_now().await;
    us.node.stop_now().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_probe_names_the_stage_that_fails() {
    let ((us, _), (other, _)) = tokio::join!(SiteNode::first(), SiteNode::first());
    let (_socket, refusing) = refusing_address();
    let silent = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    assert_eq!(us.probe(&"no-port", "").await, ProbeStage::Dns);
    assert_eq!(us.probe(&refusing, "").await, ProbeStage::Route);
    assert_eq!(us.probe(&silent.local_addr().unwrap(), "").await, ProbeStage::Mtu);
    assert_eq!(us.probe(other.node.rpc_address(), "us").await, ProbeStage::Identity);
    assert_eq!(us.probe(us.node.rpc_address(), "eu").await, ProbeStage::Identity);
    assert_eq!(us.probe(us.node.rpc_address(), "us").await, ProbeStage::Passed);
    us.node.stop_now().await;
    other.node.stop_now().await;
}
