//! Decommissioning, recommissioning, scaling, restarts and drains, through the plugin or the spec.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use crdb_api::conditions;
use crdb_api::v1alpha1::{
    CrdbCluster, CrdbClusterStatus, DecommissionState, Membership as RowMembership, NodeRow,
};
use crdb_proto::admin::Membership::{Active, Decommissioned, Decommissioning};
use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Pod};
use k8s_openapi::api::policy::v1::PodDisruptionBudget;
use k8s_openapi::apimachinery::pkg::util::intstr::IntOrString;
use kube::ResourceExt as _;
use serde_json::json;

use crate::fixture::{Fixture, spec};
use crate::kubelet::{backdate_ready, ready_since};

/// Creates a settled cluster `prod` with one pool.
async fn cluster(name: &str, nodes: u32) -> Result<Fixture> {
    let mut fixture = Fixture::new(name).await?;
    fixture.run(&[])?;
    fixture.create("prod", spec(&[("a", nodes)])).await?;
    fixture.settled("prod").await?;
    Ok(fixture)
}

fn row(status: &CrdbClusterStatus, node: u32) -> Option<&NodeRow> {
    status.node_rows.iter().find(|row| row.node_id == Some(node))
}

fn is_decommissioned(status: &CrdbClusterStatus, node: u32) -> bool {
    row(status, node).is_some_and(|row| {
        row.membership == Some(RowMembership::Decommissioned) && row.decommission.is_none()
    })
}

async fn budget(fixture: &Fixture) -> Result<Option<IntOrString>> {
    let budget = fixture.api::<PodDisruptionBudget>().get("prod-crdb").await?;
    Ok(budget.spec.and_then(|spec| spec.min_available))
}

/// One command decommissions any node, keeps its volume and leaves the other pods untouched.
#[tokio::test]
async fn one_command_decommissions_any_node() -> Result<()> {
    let fixture = cluster("leaves", 4).await?;
    let before = fixture.versions_of::<Pod>().await?;
    // Hold the replicas, so that the plugin cannot miss this stage.
    fixture.database.pause_replica_moves(true);
    let plugin = fixture.start_plugin(&["decommission", "node-2", "-y"])?;
    plugin.wait_for_output("MovingReplicas").await?;
    fixture.database.pause_replica_moves(false);
    let (code, text) = plugin.finish().await?;
    assert_eq!(code, Some(0), "{text}");
    for part in ["n2 (prod-a-2) can be removed", "MovingReplicas", "volume data-prod-a-2-0 kept"] {
        assert!(text.contains(part), "{part} is not in {text}");
    }
    assert_eq!(fixture.database.membership_changes(), [(2, Decommissioning), (2, Decommissioned)]);
    fixture.wait_for_exactly::<Pod>(&["prod-a-1-0", "prod-a-3-0", "prod-a-4-0"]).await?;
    let status = fixture.settled("prod").await?;
    assert_eq!(status.nodes.as_ref().map(|nodes| (nodes.desired, nodes.ready)), Some((3, 3)));
    fixture.wait_for_controllers().await?;
    assert_eq!(budget(&fixture).await?, Some(IntOrString::Int(2)));
    assert!(
        fixture.names::<PersistentVolumeClaim>().await?.contains(&"data-prod-a-2-0".to_owned())
    );
    for (pod, version) in fixture.versions_of::<Pod>().await? {
        assert!(before.contains(&(pod.clone(), version)), "{pod} was changed");
    }
    // Repeating the command succeeds and changes nothing.
    let (code, text) = fixture.plugin(&["decommission", "n2", "-y"]).await?;
    assert_eq!(code, Some(0), "{text}");
    let (code, text) = fixture.plugin(&["recommission", "n2", "-y"]).await?;
    assert_eq!(code, Some(3), "{text}");
    assert_eq!(fixture.database.membership_changes().len(), 2);

    // Scaling to the actual size removes the entry from the spec, and adds or removes no node.
    let (code, text) = fixture.plugin(&["scale", "a=3", "-y"]).await?;
    assert_eq!(code, Some(0), "{text}");
    let cluster = fixture.api::<CrdbCluster>().get("prod").await?;
    assert!(cluster.spec.decommission.is_empty());
    // Scaling up uses a new slot number.
    let (code, text) = fixture.plugin(&["scale", "a=4", "-y"]).await?;
    assert_eq!(code, Some(0), "{text}");
    fixture.wait_for_exactly::<Pod>(&["prod-a-1-0", "prod-a-3-0", "prod-a-4-0", "prod-a-5-0"]).await
}

#[tokio::test]
async fn a_decommissioning_node_is_recommissioned() -> Result<()> {
    let fixture = cluster("stays", 4).await?;
    fixture.database.pause_replica_moves(true);
    let (code, text) = fixture.plugin(&["decommission", "2", "-y", "--timeout=1s"]).await?;
    assert_eq!(code, Some(4), "{text}");
    fixture
        .wait("prod", "decommissioning", |status| {
            let found = row(status, 2).and_then(|row| row.decommission.as_ref());
            found.is_some_and(|found| found.state == DecommissionState::MovingReplicas)
        })
        .await?;
    let (code, text) = fixture.plugin(&["recommission", "prod-a-2-0", "-y"]).await?;
    assert_eq!(code, Some(0), "{text}");
    assert_eq!(fixture.database.membership_changes(), [(2, Decommissioning), (2, Active)]);
    fixture.settled("prod").await?;
    fixture.wait_for_exactly::<Pod>(&["prod-a-1-0", "prod-a-2-0", "prod-a-3-0", "prod-a-4-0"]).await
}

/// A decommission that the database refuses changes neither the database nor the spec.
#[tokio::test]
async fn a_refused_decommission_changes_nothing() -> Result<()> {
    let fixture = cluster("refused", 3).await?;
    fixture.database.fail_preflight("likely not enough nodes in cluster");
    // Through the spec: the status gives the reason, and nothing happens.
    let id = fixture.database.cluster_id().context("an id")?;
    let entry = json!({"spec": {"decommission": [{"nodeID": 2, "clusterID": id}]}});
    fixture.change("prod", entry).await?;
    let status = fixture.wait_for_reason("prod", conditions::DECOMMISSIONING, "Blocked").await?;
    let condition =
        conditions::find(&status.conditions, conditions::DECOMMISSIONING).context("set")?;
    assert!(
        condition.message.contains("likely not enough nodes in cluster"),
        "{}",
        condition.message
    );
    assert!(status.operation.is_none(), "a blocked decommission must not hold up others");
    let (code, text) = fixture.plugin(&["why", "n2"]).await?;
    assert!(code == Some(0) && text.contains("6 ranges (r1, r2, r3, ...): likely"), "{text}");
    fixture.change("prod", json!({"spec": {"decommission": []}})).await?;
    // Through the plugin: it prints the same reason and reverts the spec.
    fixture.settled("prod").await?;
    let (code, text) = fixture.plugin(&["decommission", "n2", "-y"]).await?;
    assert_eq!(code, Some(3), "{text}");
    assert!(text.contains("likely not enough nodes in cluster"), "{text}");
    let cluster = fixture.api::<CrdbCluster>().get("prod").await?;
    assert!(cluster.spec.decommission.is_empty());
    assert!(fixture.database.membership_changes().is_empty());
    // Without a terminal the plugin cannot ask for confirmation.
    let (code, text) = fixture.plugin(&["scale", "a=4"]).await?;
    assert_eq!(code, Some(2), "{text}");
    Ok(())
}

/// Scales from five nodes to three, with a reversal halfway.
#[tokio::test]
async fn a_pool_shrinks_and_grows() -> Result<()> {
    let fixture = cluster("scaled", 5).await?;
    let pool = |nodes: u32| json!({"spec": {"pools": [{"name": "a", "nodes": nodes}]}});
    fixture.change("prod", pool(3)).await?;
    fixture
        .wait("prod", "one node smaller", |status| {
            is_decommissioned(status, 5) || is_decommissioned(status, 4)
        })
        .await?;
    fixture.change("prod", pool(5)).await?;
    fixture.wait("prod", "grown", |s| s.nodes.as_ref().is_some_and(|n| n.ready == 5)).await?;
    fixture.settled("prod").await?;
    fixture.change("prod", pool(3)).await?;
    fixture
        .wait("prod", "shrunk", |status| {
            let stay =
                status.node_rows.iter().filter(|row| row.membership == Some(RowMembership::Active));
            stay.count() == 3
        })
        .await?;
    fixture.settled("prod").await?;
    assert_eq!(fixture.names::<StatefulSet>().await?.len(), 3);
    let claims = fixture.names::<PersistentVolumeClaim>().await?;
    assert!(claims.len() > 5, "every volume is kept: {claims:?}");
    Ok(())
}

/// A pool can be removed from the spec before its last node is decommissioned.
#[tokio::test]
async fn a_pool_is_removed() -> Result<()> {
    let mut fixture = Fixture::new("pool-removed").await?;
    fixture.run(&[])?;
    fixture.create("prod", spec(&[("a", 3), ("b", 1)])).await?;
    fixture.settled("prod").await?;
    let empty = json!([{"name": "a", "nodes": 3}, {"name": "b", "nodes": 0}]);
    fixture.change("prod", json!({"spec": {"pools": empty}})).await?;
    let without = json!([{"name": "a", "nodes": 3}]);
    fixture.change("prod", json!({"spec": {"pools": without}})).await?;
    fixture.wait_for_exactly::<Pod>(&["prod-a-1-0", "prod-a-2-0", "prod-a-3-0"]).await?;
    let membership_changes = fixture.database.membership_changes();
    assert_eq!(
        membership_changes.iter().map(|(_, to)| *to).collect::<Vec<_>>(),
        [Decommissioning, Decommissioned]
    );
    fixture.settled("prod").await?;
    Ok(())
}

/// With `whenDecommissioned: Delete`, only the decommissioned node's volume is deleted.
#[tokio::test]
async fn the_delete_policy_removes_a_decommissioned_volume() -> Result<()> {
    let fixture = cluster("disposed", 4).await?;
    let policy = json!({"spec": {"deletionPolicy": {"whenDecommissioned": "Delete"}}});
    fixture.change("prod", policy).await?;
    let (code, text) = fixture.plugin(&["decommission", "n3", "-y"]).await?;
    assert_eq!(code, Some(0), "{text}");
    let expected = ["data-prod-a-1-0", "data-prod-a-2-0", "data-prod-a-4-0"];
    fixture.wait_for_exactly::<PersistentVolumeClaim>(&expected).await
}

/// The nodes' caches wrongly report a node as decommissioned. The operator checks the stored
/// membership before a deletion, and so deletes nothing.
#[tokio::test]
async fn a_stale_membership_deletes_nothing() -> Result<()> {
    let fixture = cluster("old-picture", 3).await?;
    let policy = json!({"spec": {"deletionPolicy": {"whenDecommissioned": "Delete"}}});
    fixture.change("prod", policy).await?;
    let sets = fixture.api::<StatefulSet>().get("prod-a-2").await?.uid();
    let claim = fixture.api::<PersistentVolumeClaim>().get("data-prod-a-2-0").await?.uid();
    fixture.database.report_stale_membership(2, Decommissioned);
    let status = fixture.wait_for_reason("prod", conditions::DEGRADED, "ReconcileError").await?;
    let condition = conditions::find(&status.conditions, conditions::DEGRADED).context("set")?;
    assert!(
        condition.message.contains("nothing is deleted: n2 is Active and has 6"),
        "{}",
        condition.message
    );
    assert_eq!(fixture.api::<StatefulSet>().get("prod-a-2").await?.uid(), sets);
    assert_eq!(fixture.api::<PersistentVolumeClaim>().get("data-prod-a-2-0").await?.uid(), claim);
    // Once the caches are correct, the cluster settles with the same StatefulSet.
    fixture.database.report_stale_membership(2, Active);
    fixture.settled("prod").await?;
    assert_eq!(fixture.api::<StatefulSet>().get("prod-a-2").await?.uid(), sets);
    Ok(())
}

/// The operator crashes repeatedly at `points` during a decommission. The result is the same, and
/// each membership change happens once.
async fn decommission_survives_crashes_at(name: &str, points: &[&str]) -> Result<()> {
    let mut fixture = cluster(name, 4).await?;
    fixture.kill_operator();
    let id = fixture.database.cluster_id().context("an id")?;
    let patch = json!({"spec": {
        "decommission": [{"nodeID": 2, "clusterID": id}],
        "deletionPolicy": {"whenDecommissioned": "Delete"},
    }});
    fixture.change("prod", patch).await?;
    // One round for each step: start, finalize, delete the StatefulSet, delete the volume.
    for point in points.iter().cycle().take(points.len() * 4) {
        fixture.run(&[&format!("--exit-at={point}")])?;
        assert_eq!(fixture.operator_exit().await?, Some(86), "{point}");
    }
    fixture.run(&[])?;
    fixture.wait("prod", "decommissioned", |status| is_decommissioned(status, 2)).await?;
    fixture.settled("prod").await?;
    assert_eq!(fixture.database.membership_changes(), [(2, Decommissioning), (2, Decommissioned)]);
    fixture.wait_for_exactly::<Pod>(&["prod-a-1-0", "prod-a-3-0", "prod-a-4-0"]).await?;
    let claims = ["data-prod-a-1-0", "data-prod-a-3-0", "data-prod-a-4-0"];
    fixture.wait_for_exactly::<PersistentVolumeClaim>(&claims).await
}

#[tokio::test]
async fn a_decommission_survives_crashes_in_each_reconcile() -> Result<()> {
    let points = ["observed", "applied", "status-written"];
    decommission_survives_crashes_at("leaves-by-passes", &points).await
}

#[tokio::test]
async fn a_decommission_survives_crashes_around_each_step() -> Result<()> {
    decommission_survives_crashes_at("leaves-by-steps", &["recorded", "executed"]).await
}

/// A rolling restart brings a changed template to every pod, one at a time.
#[tokio::test]
async fn a_restart_replaces_each_pod_once() -> Result<()> {
    let mut fixture = Fixture::new("restarts").await?;
    // A pod counts as stable only once the test backdates it, which paces the restart.
    fixture.limits.insert("min_ready", Duration::from_secs(55));
    fixture.run(&[])?;
    fixture.create("prod", spec(&[("a", 2)])).await?;
    fixture.settled("prod").await?;
    let pods = fixture.api::<Pod>();
    for pod in ["prod-a-1-0", "prod-a-2-0"] {
        backdate_ready(&pods, pod, "True").await?;
    }
    let before = uids(&fixture).await?;
    let limits = json!({"limits": {"memory": "2Gi"}});
    fixture.change("prod", json!({"spec": {"nodeDefaults": {"resources": limits}}})).await?;
    let plugin = fixture.start_plugin(&["restart", "-y"])?;
    plugin.wait_for_output("1 of 2 nodes were restarted").await?;
    let replaced = async || {
        let pod = pods.get("prod-a-1-0").await?;
        ensure!(!before.contains(&pod.uid()), "the pod has not been replaced");
        ready_since(&pod, "True").context("the pod is not Ready")
    };
    fixture.until("the first pod is replaced", replaced).await?;
    assert_eq!(uids(&fixture).await?[1], before[1], "the second pod must wait");
    backdate_ready(&pods, "prod-a-1-0", "True").await?;
    let (code, text) = plugin.finish().await?;
    assert_eq!(code, Some(0), "{text}");
    fixture.settled("prod").await?;
    let after = uids(&fixture).await?;
    assert!(after.len() == 2 && after.iter().all(|uid| !before.contains(uid)), "{after:?}");
    for pod in fixture.api::<Pod>().list(&kube::api::ListParams::default()).await? {
        let containers = pod.spec.context("a pod")?.containers;
        let limits = containers[0].resources.as_ref().and_then(|found| found.limits.as_ref());
        assert_eq!(limits.context("limits")?["memory"].0, "2Gi");
    }
    // The same request restarts no pod twice.
    assert_eq!(uids(&fixture).await?, after);
    Ok(())
}

async fn uids(fixture: &Fixture) -> Result<Vec<Option<String>>> {
    let pods = fixture.api::<Pod>().list(&kube::api::ListParams::default()).await?;
    Ok(pods.items.iter().map(kube::ResourceExt::uid).collect())
}

/// Draining and undraining a node replaces no pod.
#[tokio::test]
async fn a_node_is_drained_and_undrained() -> Result<()> {
    let fixture = cluster("rests", 3).await?;
    let before = uids(&fixture).await?;
    let (code, text) = fixture.plugin(&["drain", "node-2", "-y"]).await?;
    assert!(code == Some(0) && text.contains("n2 (prod-a-2)  drained"), "{text}");
    let status = fixture
        .wait("prod", "drained", |status| row(status, 2).is_some_and(|r| r.maintenance))
        .await?;
    assert_eq!(status.nodes.map(|nodes| nodes.ready), Some(2));
    let (code, text) = fixture.plugin(&["undrain", "node-2", "-y"]).await?;
    assert!(code == Some(0) && text.contains("n2 (prod-a-2)  back in service"), "{text}");
    fixture.settled("prod").await?;
    assert_eq!(uids(&fixture).await?, before);
    Ok(())
}

/// Concurrent plugin commands on one cluster all succeed, and none overwrites another. The API
/// server's errors quote the cluster's name, here `test`, which must not affect their handling.
#[tokio::test]
async fn concurrent_commands_do_not_overwrite_each_other() -> Result<()> {
    let mut fixture = Fixture::new("at-once").await?;
    fixture.run(&[])?;
    fixture.create("test", spec(&[("a", 4)])).await?;
    fixture.settled("test").await?;
    let drain = async |node: &str| {
        let args = ["drain", node, "-y", "--wait=false"];
        let (code, text) = fixture.plugin(&args).await?;
        ensure!(code == Some(0), "{args:?}: {text}");
        Ok(())
    };
    tokio::try_join!(drain("n1"), drain("n2"), drain("n3"))?;
    let cluster = fixture.api::<CrdbCluster>().get("test").await?;
    let mut nodes: Vec<u32> = cluster.spec.maintenance.iter().map(|entry| entry.node_id).collect();
    nodes.sort_unstable();
    assert_eq!(nodes, [1, 2, 3]);
    let (code, text) = fixture.plugin(&["drain", "n4", "-y"]).await?;
    ensure!(code == Some(3) && text.contains("no node would be left"), "{text}");
    // A rejected command reports the reason and is not retried as a conflict.
    let (code, text) = fixture.plugin(&["scale", "a=1000", "-y"]).await?;
    ensure!(code == Some(1) && !text.contains("too many concurrent changes"), "{text}");
    Ok(())
}

/// Each of two nodes could leave, but not both.
#[tokio::test]
async fn a_scale_down_that_cannot_finish_removes_no_node() -> Result<()> {
    let fixture = cluster("whole-request", 3).await?;
    fixture.database.state().memberships.removable = Some(1);
    let (code, text) = fixture.plugin(&["scale", "a=1", "-y"]).await?;
    assert!(code == Some(3) && text.contains("cannot all be removed"), "{text}");
    assert_eq!(fixture.database.membership_changes(), []);
    Ok(())
}
