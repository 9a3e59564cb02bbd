//! A broken link and a slow node. The benchmark `gray-failures` measures the times.

use anyhow::{Context as _, Result, ensure};
use crdb_proto::admin::{
    DecommissionPreflightRequest, DrainRequest, NodeStatus, SlowCause, UndrainRequest,
    WhatIfRequest,
};
use crdb_testkit::Timeout;
use crdb_workload::cluster::{Cluster, ClusterOptions};
use crdb_workload::gray::GrayFault;
use crdb_workload::release::Release;
use crdb_workload::security::TestCa;

use crate::cluster::{Node, rows, wait_for_rows};

const TABLE_LEASE: &str = "SELECT lease_holder FROM [SHOW RANGES FROM TABLE t WITH DETAILS]";

fn nodes(cluster: &Cluster) -> Result<&[Node; 3]> {
    Ok(cluster.nodes().try_into()?)
}

async fn id(node: &Node) -> Result<u32> {
    Ok(node.status().await?.answered_by)
}

/// Starts three nodes with the table `t`, whose lease is on the first by a preference.
async fn start(options: &ClusterOptions, ca: Option<&TestCa>) -> Result<Cluster> {
    let cluster = Cluster::start_configured(options, |n, node, _| {
        node.push_arg(format!("--locality=zone=z{n}"));
        ca.map_or(Ok(()), |ca| node.secure(ca))
    })
    .await?;
    let [first, ..] = nodes(&cluster)?;
    first.execute_retrying("CREATE TABLE IF NOT EXISTS t (k INT PRIMARY KEY, v INT)").await?;
    let preference = "constraints = '[]', lease_preferences = '[[+zone=z0]]'";
    first.execute_retrying(&format!("ALTER TABLE t CONFIGURE ZONE USING {preference}")).await?;
    wait_for_rows(&first.connect().await?, TABLE_LEASE, &id(first).await?.to_string()).await?;
    Ok(cluster)
}

/// Waits until the status of `node`, as `observer` reports it, meets a condition.
async fn wait_for_status(
    observer: &Node,
    node: &Node,
    condition: &str,
    holds: impl Fn(&NodeStatus) -> bool,
) -> Result<()> {
    let check = async || {
        let (id, all) = (id(node).await?, observer.status().await?.nodes);
        let own = all.iter().find(|it| it.descriptor.as_ref().is_some_and(|it| it.node_id == id));
        let own = own.context("the status lacks the node")?;
        ensure!(holds(own), "{:?}, {:?}", own.slowness, own.link_faults);
        Ok(())
    };
    Timeout::Short.poll(condition).until_async(check).await.with_context(|| node.output())
}

async fn wait_for_readiness(node: &Node, expected: u16) -> Result<()> {
    let check = async || {
        let (code, body) = node.http_get("/health?ready=1").await?;
        ensure!(code == expected, "{code} {body}");
        Ok(())
    };
    let poll = Timeout::Short.poll(format!("the readiness probe returns {expected}"));
    poll.until_async(check).await.with_context(|| node.output())
}

/// Checks that the first two nodes report their link, and that the second uses the first's lease.
async fn check_relayed(cluster: &Cluster, round: u32) -> Result<()> {
    let [first, second, third] = nodes(cluster)?;
    for (from, to) in [(first, second), (second, first)] {
        let expected = (id(to).await?, true, id(third).await?);
        let is_relayed = |status: &NodeStatus| {
            status.link_faults.iter().any(|it| (it.peer, it.broken, it.relay) == expected)
        };
        wait_for_status(to, from, "the link is broken and relayed", is_relayed).await?;
        wait_for_readiness(from, 200).await?;
    }
    let client = second.connect().await?;
    wait_for_rows(&client, TABLE_LEASE, &id(first).await?.to_string()).await?;
    second.execute_retrying(&format!("UPSERT INTO t VALUES ({round}, {round})")).await?;
    rows(&client, &format!("CREATE UNIQUE INDEX i{round} ON t (v)")).await?;
    for node in [first, second] {
        let count = node.query_value(&format!("SELECT count(v) FROM t@i{round}")).await?;
        ensure!(count == round.to_string(), "the index has {count} of {round} rows");
    }
    Ok(())
}

async fn check_relay_must_stay(cluster: &Cluster) -> Result<()> {
    let [first, _, third] = nodes(cluster)?;
    let (mut admin, nodes) = (first.admin().await?, vec![id(third).await?]);
    let request = WhatIfRequest { nodes: nodes.clone(), ..WhatIfRequest::default() };
    let outcome = admin.what_if(request).await?.into_inner();
    ensure!(outcome.cluster_unavailable, "{outcome:?}");
    let request = DecommissionPreflightRequest { nodes, ..<_>::default() };
    let checked = admin.decommission_preflight(request).await?.into_inner();
    let mut blockers = checked.nodes.iter().flat_map(|it| &it.blockers);
    ensure!(blockers.any(|it| it.reason.contains("could relay")), "{checked:?}");
    let mut relay = third.admin().await?;
    let warns = async || {
        let request = DrainRequest { ttl_seconds: 600, keep_clients: true, ..<_>::default() };
        let drained = relay.drain(request).await?.into_inner();
        ensure!(drained.warnings.iter().any(|it| it.contains("relay")), "{drained:?}");
        Ok(())
    };
    Timeout::Medium.poll("the drain warns").until_async(warns).await?;
    relay.undrain(UndrainRequest::default()).await?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_secure_cluster_serves_across_a_broken_link_and_reports_it() -> Result<()> {
    let mut cluster = start(&ClusterOptions::default(), Some(&TestCa::new()?)).await?;
    cluster.links().cut(0, 1);
    cluster.links().cut(1, 0);
    check_relayed(&cluster, 1).await?;
    check_relay_must_stay(&cluster).await?;
    cluster.restart_as(1, &Release::Current).await?;
    check_relayed(&cluster, 2).await.context("after the restart")?;
    cluster.links().heal();
    let [first, second, third] = nodes(&cluster)?;
    for node in [first, second] {
        wait_for_status(third, node, "the link works", |it| it.link_faults.is_empty()).await?;
    }
    ensure!(second.query_value("SELECT count(*) FROM t").await? == "2");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_slow_node_sheds_all_leases_despite_a_preference_and_is_unready() -> Result<()> {
    let options = ClusterOptions { disk_faults: true, ..ClusterOptions::default() };
    let cluster = start(&options, None).await?;
    let [slow, second, third] = nodes(&cluster)?;
    let (slow_id, client) = (id(slow).await?, second.connect().await?);
    // The first range stands for the system ranges.
    let relocate = format!("ALTER RANGE 1 RELOCATE LEASE TO {slow_id}");
    slow.execute_retrying(&relocate).await?;
    wait_for_readiness(slow, 200).await?;
    let checks = async {
        let sheds = |status: &NodeStatus| {
            status.slowness.is_some_and(|it| it.sheds && it.cause() == SlowCause::DiskSync)
        };
        wait_for_status(second, slow, "the node is slow by its syncs", sheds).await?;
        let unmoved = format!(
            "SELECT range_id FROM [SHOW CLUSTER RANGES WITH DETAILS]
             WHERE lease_holder IS NULL OR lease_holder = {slow_id}"
        );
        wait_for_rows(&client, &unmoved, "").await?;
        for (node, code) in [(slow, 503), (second, 200), (third, 200)] {
            wait_for_readiness(node, code).await?;
            node.execute_retrying("UPSERT INTO t VALUES (1, 1)").await?;
        }
        anyhow::Ok(())
    };
    GrayFault::SlowSyncs.during(&cluster, 0, Box::pin(checks)).await?
}
