//! Decommissioning, recommissioning, scaling, restarts and drains, through the plugin or the spec.

use anyhow::{Context as _, Result, ensure};
use crdb_api::conditions;
use crdb_api::v1alpha1::{
    CrdbCluster, CrdbClusterStatus, DecommissionState, Membership as Shown, NodeRow,
};
use crdb_proto::admin::Membership::{Active, Decommissioned, Decommissioning};
use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Pod};
use k8s_openapi::api::policy::v1::PodDisruptionBudget;
use k8s_openapi::apimachinery::pkg::util::intstr::IntOrString;
use kube::ResourceExt as _;
use serde_json::json;
use tokio::time::Instant;

use crate::bench::{Bench, PATIENCE, spec};

/// Creates a settled cluster `prod` with one pool.
async fn cluster(name: &str, nodes: u32) -> Result<Bench> {
    let mut bench = Bench::new(name).await?;
    bench.run(&[])?;
    bench.create("prod", spec(&[("a", nodes)])).await?;
    bench.settled("prod").await?;
    Ok(bench)
}

fn row(status: &CrdbClusterStatus, node: u32) -> Option<&NodeRow> {
    status.node_rows.iter().find(|row| row.node_id == Some(node))
}

fn has_left(status: &CrdbClusterStatus, node: u32) -> bool {
    row(status, node).is_some_and(|row| {
        row.membership == Some(Shown::Decommissioned) && row.decommission.is_none()
    })
}

async fn names<K>(bench: &Bench) -> Result<Vec<String>>
where
    K: kube::Resource<DynamicType = (), Scope = k8s_openapi::NamespaceResourceScope>
        + Clone
        + std::fmt::Debug
        + serde::de::DeserializeOwned,
{
    let list = bench.api::<K>().list(&kube::api::ListParams::default()).await?;
    Ok(list.items.iter().map(kube::ResourceExt::name_any).collect())
}

/// Waits until exactly the expected pods exist.
async fn pods(bench: &Bench, expected: &[&str]) -> Result<()> {
    let deadline = Instant::now() + PATIENCE;
    loop {
        let found = names::<Pod>(bench).await?;
        if found == expected {
            return Ok(());
        }
        ensure!(Instant::now() < deadline, "pods: {found:?}");
        tokio::time::sleep(std::time::Duration::from_millis(100)).await;
    }
}

async fn budget(bench: &Bench) -> Result<Option<IntOrString>> {
    let budget = bench.api::<PodDisruptionBudget>().get("prod-crdb").await?;
    Ok(budget.spec.and_then(|spec| spec.min_available))
}

/// One command decommissions any node, keeps its volume and leaves the other pods untouched.
#[tokio::test]
async fn a_node_in_the_middle_leaves_by_one_command() -> Result<()> {
    let bench = cluster("leaves", 4).await?;
    let before = bench.versions_of::<Pod>().await?;
    let (code, text) = bench.plugin(&["decommission", "node-2", "-y"]).await?;
    assert_eq!(code, Some(0), "{text}");
    for part in ["n2 (prod-a-2) can be removed", "MovingReplicas", "volume data-prod-a-2-0 kept"] {
        assert!(text.contains(part), "{part} is not in {text}");
    }
    assert_eq!(bench.database.orders(), [(2, Decommissioning), (2, Decommissioned)]);
    pods(&bench, &["prod-a-1-0", "prod-a-3-0", "prod-a-4-0"]).await?;
    let status = bench.settled("prod").await?;
    assert_eq!(status.nodes.as_ref().map(|nodes| (nodes.desired, nodes.ready)), Some((3, 3)));
    assert_eq!(budget(&bench).await?, Some(IntOrString::Int(2)));
    assert!(names::<PersistentVolumeClaim>(&bench).await?.contains(&"data-prod-a-2-0".to_owned()));
    for (pod, version) in bench.versions_of::<Pod>().await? {
        assert!(before.contains(&(pod.clone(), version)), "{pod} was changed");
    }
    // Repeating the command succeeds and changes nothing.
    let (code, text) = bench.plugin(&["decommission", "n2", "-y"]).await?;
    assert_eq!(code, Some(0), "{text}");
    let (code, text) = bench.plugin(&["recommission", "n2", "-y"]).await?;
    assert_eq!(code, Some(3), "{text}");
    assert_eq!(bench.database.orders().len(), 2);

    // Scaling to the actual size removes the entry from the spec, and adds or removes no node.
    let (code, text) = bench.plugin(&["scale", "a=3", "-y"]).await?;
    assert_eq!(code, Some(0), "{text}");
    let cluster = bench.api::<CrdbCluster>().get("prod").await?;
    assert!(cluster.spec.decommission.is_empty());
    // Scaling up uses a new slot number.
    let (code, text) = bench.plugin(&["scale", "a=4", "-y"]).await?;
    assert_eq!(code, Some(0), "{text}");
    pods(&bench, &["prod-a-1-0", "prod-a-3-0", "prod-a-4-0", "prod-a-5-0"]).await
}

#[tokio::test]
async fn a_node_on_its_way_out_stays_after_all() -> Result<()> {
    let bench = cluster("stays", 4).await?;
    bench.database.hold(true);
    let (code, text) = bench.plugin(&["decommission", "2", "-y", "--timeout=3s"]).await?;
    assert_eq!(code, Some(4), "{text}");
    bench
        .wait("prod", "leaving", |status| {
            let found = row(status, 2).and_then(|row| row.decommission.as_ref());
            found.is_some_and(|found| found.state == DecommissionState::MovingReplicas)
        })
        .await?;
    let (code, text) = bench.plugin(&["recommission", "prod-a-2-0", "-y"]).await?;
    assert_eq!(code, Some(0), "{text}");
    assert_eq!(bench.database.orders(), [(2, Decommissioning), (2, Active)]);
    bench.settled("prod").await?;
    pods(&bench, &["prod-a-1-0", "prod-a-2-0", "prod-a-3-0", "prod-a-4-0"]).await
}

/// A decommission that the database refuses changes neither the database nor the spec.
#[tokio::test]
async fn a_refused_node_stays() -> Result<()> {
    let bench = cluster("refused", 3).await?;
    bench.database.refuse("likely not enough nodes in cluster");
    // Through the spec: the status gives the reason, and nothing happens.
    let id = bench.database.cluster_id().context("an id")?;
    let entry = json!({"spec": {"decommission": [{"nodeID": 2, "clusterID": id}]}});
    bench.change("prod", entry).await?;
    let status = bench.reason("prod", conditions::DECOMMISSIONING, "Blocked").await?;
    let told = conditions::find(&status.conditions, conditions::DECOMMISSIONING).context("set")?;
    assert!(told.message.contains("likely not enough nodes in cluster"), "{}", told.message);
    assert!(status.operation.is_none(), "who cannot leave holds up others");
    let (code, text) = bench.plugin(&["why", "n2"]).await?;
    assert!(code == Some(0) && text.contains("6 ranges (r1, r2, r3, ...): likely"), "{text}");
    bench.change("prod", json!({"spec": {"decommission": []}})).await?;
    // Through the plugin: it prints the same reason and reverts the spec.
    bench.settled("prod").await?;
    let (code, text) = bench.plugin(&["decommission", "n2", "-y"]).await?;
    assert_eq!(code, Some(3), "{text}");
    assert!(text.contains("likely not enough nodes in cluster"), "{text}");
    let cluster = bench.api::<CrdbCluster>().get("prod").await?;
    assert!(cluster.spec.decommission.is_empty());
    assert!(bench.database.orders().is_empty());
    // Without a terminal the plugin cannot ask for confirmation.
    let (code, text) = bench.plugin(&["scale", "a=2"]).await?;
    assert_eq!(code, Some(2), "{text}");
    Ok(())
}

/// Scales from five nodes to three, with a reversal halfway.
#[tokio::test]
async fn a_pool_shrinks_and_grows() -> Result<()> {
    let bench = cluster("scaled", 5).await?;
    let pool = |nodes: u32| json!({"spec": {"pools": [{"name": "a", "nodes": nodes}]}});
    bench.change("prod", pool(3)).await?;
    bench.wait("prod", "one less", |status| has_left(status, 5) || has_left(status, 4)).await?;
    bench.change("prod", pool(5)).await?;
    bench.wait("prod", "grown", |s| s.nodes.as_ref().is_some_and(|n| n.ready == 5)).await?;
    bench.settled("prod").await?;
    bench.change("prod", pool(3)).await?;
    bench
        .wait("prod", "shrunk", |status| {
            let stay = status.node_rows.iter().filter(|row| row.membership == Some(Shown::Active));
            stay.count() == 3
        })
        .await?;
    bench.settled("prod").await?;
    assert_eq!(names::<StatefulSet>(&bench).await?.len(), 3);
    let claims = names::<PersistentVolumeClaim>(&bench).await?;
    assert!(claims.len() > 5, "every volume is kept: {claims:?}");
    Ok(())
}

/// A pool can be removed from the spec before its last node is decommissioned.
#[tokio::test]
async fn a_pool_is_removed() -> Result<()> {
    let mut bench = Bench::new("pool-removed").await?;
    bench.run(&[])?;
    bench.create("prod", spec(&[("a", 3), ("b", 1)])).await?;
    bench.settled("prod").await?;
    let empty = json!([{"name": "a", "nodes": 3}, {"name": "b", "nodes": 0}]);
    bench.change("prod", json!({"spec": {"pools": empty}})).await?;
    let without = json!([{"name": "a", "nodes": 3}]);
    bench.change("prod", json!({"spec": {"pools": without}})).await?;
    pods(&bench, &["prod-a-1-0", "prod-a-2-0", "prod-a-3-0"]).await?;
    let orders = bench.database.orders();
    assert_eq!(
        orders.iter().map(|(_, to)| *to).collect::<Vec<_>>(),
        [Decommissioning, Decommissioned]
    );
    bench.settled("prod").await?;
    Ok(())
}

/// With `whenDecommissioned: Delete`, only the decommissioned node's volume is deleted.
#[tokio::test]
async fn the_volume_of_a_node_that_left_is_deleted_if_that_is_the_policy() -> Result<()> {
    let bench = cluster("disposed", 4).await?;
    let policy = json!({"spec": {"deletionPolicy": {"whenDecommissioned": "Delete"}}});
    bench.change("prod", policy).await?;
    let (code, text) = bench.plugin(&["decommission", "n3", "-y"]).await?;
    assert_eq!(code, Some(0), "{text}");
    let expected = ["data-prod-a-1-0", "data-prod-a-2-0", "data-prod-a-4-0"];
    let deadline = Instant::now() + PATIENCE;
    while names::<PersistentVolumeClaim>(&bench).await? != expected {
        ensure!(Instant::now() < deadline, "{:?}", names::<PersistentVolumeClaim>(&bench).await?);
        tokio::time::sleep(std::time::Duration::from_millis(100)).await;
    }
    Ok(())
}

/// The nodes' caches wrongly report a node as decommissioned. The operator checks the stored
/// membership before a deletion, and so deletes nothing.
#[tokio::test]
async fn an_old_picture_deletes_nothing() -> Result<()> {
    let bench = cluster("old-picture", 3).await?;
    let policy = json!({"spec": {"deletionPolicy": {"whenDecommissioned": "Delete"}}});
    bench.change("prod", policy).await?;
    let sets = bench.api::<StatefulSet>().get("prod-a-2").await?.uid();
    let claim = bench.api::<PersistentVolumeClaim>().get("data-prod-a-2-0").await?.uid();
    bench.database.spread(2, Decommissioned);
    let status = bench.reason("prod", conditions::DEGRADED, "ReconcileError").await?;
    let told = conditions::find(&status.conditions, conditions::DEGRADED).context("set")?;
    assert!(
        told.message.contains("nothing is deleted: n2 is Active and has 6"),
        "{}",
        told.message
    );
    assert_eq!(bench.api::<StatefulSet>().get("prod-a-2").await?.uid(), sets);
    assert_eq!(bench.api::<PersistentVolumeClaim>().get("data-prod-a-2-0").await?.uid(), claim);
    // Once the caches are correct, the cluster settles with the same StatefulSet.
    bench.database.spread(2, Active);
    bench.settled("prod").await?;
    assert_eq!(bench.api::<StatefulSet>().get("prod-a-2").await?.uid(), sets);
    Ok(())
}

/// The operator crashes repeatedly at `points` during a decommission. The result is the same, and
/// each membership change happens once.
async fn leaves_though_the_operator_ends_at(name: &str, points: &[&str]) -> Result<()> {
    let mut bench = cluster(name, 4).await?;
    bench.kill_operator();
    let id = bench.database.cluster_id().context("an id")?;
    let patch = json!({"spec": {
        "decommission": [{"nodeID": 2, "clusterID": id}],
        "deletionPolicy": {"whenDecommissioned": "Delete"},
    }});
    bench.change("prod", patch).await?;
    // One round for each step: start, finalize, delete the StatefulSet, delete the volume.
    for point in points.iter().cycle().take(points.len() * 4) {
        bench.run(&[&format!("--exit-at={point}")])?;
        assert_eq!(bench.operator_exit().await?, Some(86), "{point}");
    }
    bench.run(&[])?;
    bench.wait("prod", "left", |status| has_left(status, 2)).await?;
    bench.settled("prod").await?;
    assert_eq!(bench.database.orders(), [(2, Decommissioning), (2, Decommissioned)]);
    pods(&bench, &["prod-a-1-0", "prod-a-3-0", "prod-a-4-0"]).await?;
    let deadline = Instant::now() + PATIENCE;
    while names::<PersistentVolumeClaim>(&bench).await?.len() != 3 {
        ensure!(Instant::now() < deadline, "the volume is left");
        tokio::time::sleep(std::time::Duration::from_millis(100)).await;
    }
    Ok(())
}

#[tokio::test]
async fn a_node_leaves_though_each_pass_is_cut_short() -> Result<()> {
    let points = ["observed", "applied", "status-written"];
    leaves_though_the_operator_ends_at("leaves-by-passes", &points).await
}

#[tokio::test]
async fn a_node_leaves_though_the_operator_ends_before_and_behind_each_step() -> Result<()> {
    leaves_though_the_operator_ends_at("leaves-by-steps", &["recorded", "executed"]).await
}

/// A rolling restart brings a changed template to every pod, one at a time.
#[tokio::test]
async fn a_restart_replaces_each_pod_once() -> Result<()> {
    let bench = cluster("restarts", 2).await?;
    let before = uids(&bench).await?;
    let limits = json!({"limits": {"memory": "2Gi"}});
    bench.change("prod", json!({"spec": {"nodeDefaults": {"resources": limits}}})).await?;
    let (code, text) = bench.plugin(&["restart", "-y"]).await?;
    assert_eq!(code, Some(0), "{text}");
    assert!(text.contains("1 of 2 nodes were restarted"), "{text}");
    bench.settled("prod").await?;
    let after = uids(&bench).await?;
    assert!(after.len() == 2 && after.iter().all(|uid| !before.contains(uid)), "{after:?}");
    for pod in bench.api::<Pod>().list(&kube::api::ListParams::default()).await? {
        let containers = pod.spec.context("a pod")?.containers;
        let limits = containers[0].resources.as_ref().and_then(|found| found.limits.as_ref());
        assert_eq!(limits.context("limits")?["memory"].0, "2Gi");
    }
    // The same request restarts no pod twice.
    assert_eq!(uids(&bench).await?, after);
    Ok(())
}

async fn uids(bench: &Bench) -> Result<Vec<Option<String>>> {
    let pods = bench.api::<Pod>().list(&kube::api::ListParams::default()).await?;
    Ok(pods.items.iter().map(kube::ResourceExt::uid).collect())
}

/// Draining and undraining a node replaces no pod.
#[tokio::test]
async fn a_node_rests_and_serves_again() -> Result<()> {
    let bench = cluster("rests", 3).await?;
    let before = uids(&bench).await?;
    let (code, text) = bench.plugin(&["drain", "node-2", "-y"]).await?;
    assert!(code == Some(0) && text.contains("n2 (prod-a-2)  drained"), "{text}");
    let status = bench
        .wait("prod", "drained", |status| row(status, 2).is_some_and(|r| r.maintenance))
        .await?;
    assert_eq!(status.nodes.map(|nodes| nodes.ready), Some(2));
    let (code, text) = bench.plugin(&["undrain", "node-2", "-y"]).await?;
    assert!(code == Some(0) && text.contains("n2 (prod-a-2)  back in service"), "{text}");
    bench.settled("prod").await?;
    assert_eq!(uids(&bench).await?, before);
    Ok(())
}

/// Concurrent plugin commands on one cluster all succeed, and none overwrites another. The cluster
/// is named `test` because its name appears in the API server's errors, and must not be mistaken
/// for a failed JSON patch test.
#[tokio::test]
async fn commands_at_the_same_time_keep_what_the_others_said() -> Result<()> {
    let mut bench = Bench::new("at-once").await?;
    bench.run(&[])?;
    bench.create("test", spec(&[("a", 3)])).await?;
    bench.settled("test").await?;
    let drain = async |node: &str| {
        let args = ["drain", node, "-y", "--wait=false"];
        let (code, text) = bench.plugin(&args).await?;
        ensure!(code == Some(0), "{args:?}: {text}");
        Ok(())
    };
    tokio::try_join!(drain("n1"), drain("n2"), drain("n3"))?;
    let cluster = bench.api::<CrdbCluster>().get("test").await?;
    let mut nodes: Vec<u32> = cluster.spec.maintenance.iter().map(|entry| entry.node_id).collect();
    nodes.sort_unstable();
    assert_eq!(nodes, [1, 2, 3]);
    // A rejected command reports the reason and is not retried as a conflict.
    let (code, text) = bench.plugin(&["scale", "a=1000", "-y"]).await?;
    ensure!(code == Some(1) && !text.contains("too many concurrent changes"), "{text}");
    Ok(())
}
