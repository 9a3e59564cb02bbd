//! Kills the operator before and after each of its writes during a decommission. The cluster always
//! converges to the same state, and no membership change happens twice.

use std::time::Duration;

use anyhow::{Result, ensure};
use crdb_api::v1alpha1::{CrdbCluster, CrdbClusterStatus};
use crdb_proto::admin::Membership::{self, Decommissioned, Decommissioning};
use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Pod};
use k8s_openapi::jiff::{SignedDuration, Timestamp};
use kube::api::{Api, ListParams, Patch, PatchParams};
use kube::{Client, ResourceExt as _};
use serde_json::{Value, json};
use tokio::time::Instant;

use crate::fixture::{Fixture, PATIENCE, is_settled, spec};

/// The expected final state of a cluster.
struct FinalState {
    /// Slots that have a pod.
    slots: &'static [&'static str],
    /// Slots that have a volume.
    volumes: &'static [&'static str],
    /// The membership changes, in order.
    membership_changes: &'static [(u32, Membership)],
}

/// Creates a settled cluster, kills its operator, and enables the crash point proxy.
async fn settled(name: &str, spec: Value) -> Result<Fixture> {
    let mut fixture = Fixture::new(name).await?;
    fixture.run(&[])?;
    fixture.create("prod", spec).await?;
    fixture.settled("prod").await?;
    fixture.kill_operator();
    fixture.stop_at_points().await?;
    Ok(fixture)
}

/// Kills and restarts the operator at each new crash point, until the cluster reaches `end`.
async fn converges(fixture: &mut Fixture, end: &FinalState) -> Result<()> {
    let begun = Instant::now();
    let mut points: Vec<String> = Vec::new();
    fixture.database.points.arm();
    fixture.run(&[])?;
    let mut last = Instant::now();
    loop {
        if let Some(point) = fixture.database.points.reached() {
            fixture.kill_operator();
            points.push(point);
            fixture.run(&[])?;
            last = Instant::now();
        }
        // A finished reconcile shows that this process has passed its points.
        let reconciled = fixture.reconciles().await.is_ok_and(|reconciles| reconciles > 0);
        let missing =
            if reconciled { missing(fixture, end).await? } else { Some("a pass".to_owned()) };
        let Some(missing) = missing else { break };
        ensure!(last.elapsed() < PATIENCE, "{missing}, after ends at {points:#?}");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    let (name, count, took) = (&fixture.namespace, points.len(), begun.elapsed());
    eprintln!("{name}: {count} of {count} ends of the operator, in {took:.0?}: {points:#?}");
    assert_eq!(fixture.database.membership_changes(), end.membership_changes);
    // Fewer points would mean that the operator's requests bypass the proxy.
    assert!(count >= 16, "{points:#?}");
    Ok(())
}

/// Describes how the cluster differs from `end`, or returns `None` if it matches.
async fn missing(fixture: &Fixture, end: &FinalState) -> Result<Option<String>> {
    let cluster = fixture.api::<CrdbCluster>().get("prod").await?;
    let status = cluster.status.unwrap_or_default();
    if !is_settled(&status) {
        return Ok(Some(format!("the cluster is not settled: {}", summary(&status))));
    }
    let pods = names::<Pod>(fixture, "", "-0").await?;
    if pods != end.slots {
        return Ok(Some(format!("there are pods of {pods:?}")));
    }
    let volumes = names::<PersistentVolumeClaim>(fixture, "data-", "-0").await?;
    Ok((volumes != end.volumes).then(|| format!("there are volumes of {volumes:?}")))
}

fn summary(status: &CrdbClusterStatus) -> String {
    let summary = status.conditions.iter().map(|it| format!("{}: {}", it.reason, it.message));
    format!("{:?}; {}", status.operation, summary.collect::<Vec<_>>().join("; "))
}

/// Lists the names of all objects of a kind, without `prefix` and `suffix`.
async fn names<K>(fixture: &Fixture, prefix: &str, suffix: &str) -> Result<Vec<String>>
where
    K: kube::Resource<DynamicType = (), Scope = k8s_openapi::NamespaceResourceScope>
        + Clone
        + std::fmt::Debug
        + serde::de::DeserializeOwned,
{
    let list = fixture.api::<K>().list(&ListParams::default()).await?;
    let bare = |name: String| {
        let name = name.strip_prefix(prefix).unwrap_or(&name);
        name.strip_suffix(suffix).unwrap_or(name).to_owned()
    };
    Ok(list.items.iter().map(|object| bare(object.name_any())).collect())
}

#[tokio::test]
async fn while_a_node_is_removed() -> Result<()> {
    let mut declared = spec(&[("a", 4)]);
    declared["deletionPolicy"] = json!({"whenDecommissioned": "Delete"});
    let mut fixture = settled("ends-removal", declared).await?;
    let entry = json!({"nodeID": 2, "clusterID": fixture.database.cluster_id()});
    fixture.change("prod", json!({"spec": {"decommission": [entry]}})).await?;
    let slots = &["prod-a-1", "prod-a-3", "prod-a-4"];
    let membership_changes = &[(2, Decommissioning), (2, Decommissioned)];
    converges(&mut fixture, &FinalState { slots, volumes: slots, membership_changes }).await
}

#[tokio::test]
async fn while_a_node_is_replaced() -> Result<()> {
    let mut fixture = settled("ends-replacement", spec(&[("a", 3)])).await?;
    let entry = json!({"nodeID": 2, "clusterID": fixture.database.cluster_id(), "replace": true});
    fixture.change("prod", json!({"spec": {"decommission": [entry]}})).await?;
    let end = FinalState {
        slots: &["prod-a-1", "prod-a-3", "prod-a-4"],
        volumes: &["prod-a-1", "prod-a-2", "prod-a-3", "prod-a-4"],
        membership_changes: &[(2, Decommissioning), (2, Decommissioned)],
    };
    converges(&mut fixture, &end).await
}

#[tokio::test]
async fn while_a_pool_shrinks() -> Result<()> {
    let mut declared = spec(&[("a", 5)]);
    declared["deletionPolicy"] = json!({"whenDecommissioned": "Delete"});
    let mut fixture = settled("ends-scale-in", declared).await?;
    fixture.change("prod", json!({"spec": {"pools": [{"name": "a", "nodes": 3}]}})).await?;
    let slots = &["prod-a-1", "prod-a-2", "prod-a-3"];
    let membership_changes =
        &[(5, Decommissioning), (5, Decommissioned), (4, Decommissioning), (4, Decommissioned)];
    converges(&mut fixture, &FinalState { slots, volumes: slots, membership_changes }).await
}

/// Simulates a machine that failed a minute ago, so that the test need not wait for the grace
/// period.
async fn lose_machine(fixture: &Fixture, pod: &str) -> Result<()> {
    fixture.database.cut_off(pod);
    fixture.database.age(Duration::from_secs(60));
    let pods = fixture.api::<Pod>();
    set_ready(&pods, pod, "True").await
}

/// Sets a pod's Ready condition, with a transition time of one minute ago.
async fn set_ready(pods: &Api<Pod>, pod: &str, ready: &str) -> Result<()> {
    let since = Timestamp::now() - SignedDuration::from_secs(60);
    let condition = json!({"type": "Ready", "status": ready, "lastTransitionTime": since});
    let patch = Patch::Strategic(json!({"status": {"conditions": [condition]}}));
    pods.patch_status(pod, &PatchParams::default(), &patch).await?;
    Ok(())
}

/// Lets time fly for a pod that the operator calls unready: its kubelet has not contradicted for a
/// while.
async fn backdate_unready(client: Client, namespace: String, pod: &str) {
    let pods: Api<Pod> = Api::namespaced(client, &namespace);
    loop {
        let found = pods.get_opt(pod).await.ok().flatten();
        let conditions = found.and_then(|pod| pod.status?.conditions).unwrap_or_default();
        if conditions.iter().any(|it| it.type_ == "Ready" && it.status == "False") {
            // Gone meanwhile, or it stays.
            set_ready(&pods, pod, "False").await.ok();
            return;
        }
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

#[tokio::test]
async fn while_a_lost_node_is_replaced() -> Result<()> {
    let mut declared = spec(&[("a", 3)]);
    declared["nodeLoss"] = json!({"autoReplace": "Always", "graceSeconds": 30});
    let mut fixture = settled("ends-loss", declared).await?;
    let lost = "prod-a-3-0";
    lose_machine(&fixture, lost).await?;
    let (client, namespace) = (fixture.client.clone(), fixture.namespace.clone());
    fixture.tasks.spawn(backdate_unready(client, namespace, lost));
    let end = FinalState {
        // What is left of the lost pod ends with its machine's return.
        slots: &["prod-a-1", "prod-a-2", "prod-a-3", "prod-a-4"],
        volumes: &["prod-a-1", "prod-a-2", "prod-a-3", "prod-a-4"],
        membership_changes: &[(3, Decommissioning), (3, Decommissioned)],
    };
    converges(&mut fixture, &end).await
}
