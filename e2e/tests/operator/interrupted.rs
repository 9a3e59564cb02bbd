//! Kills the operator before and after each of its writes during a decommission. The cluster always
//! converges to the same state, and no membership change happens twice.

use std::time::Duration;

use anyhow::{Context as _, Result};
use crdb_api::v1alpha1::{CrdbCluster, CrdbClusterStatus};
use crdb_proto::admin::Membership::{self, Decommissioned, Decommissioning};
use crdb_testkit::Timeout;
use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Pod};
use serde_json::{Value, json};
use tokio::time::Instant;

use crate::fixture::{Fixture, Namespaced, is_settled, spec};
use crate::kubelet::backdate_ready;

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
    fixture.enable_crash_points().await?;
    Ok(fixture)
}

/// Kills and restarts the operator at each new crash point, until the cluster reaches `end`.
async fn crash_until_converged(fixture: &mut Fixture, end: &FinalState) -> Result<()> {
    let begun = Instant::now();
    let mut points: Vec<String> = Vec::new();
    fixture.database.points.arm();
    fixture.run(&[])?;
    let mut poll = Timeout::Short.poll("the cluster converges");
    loop {
        if let Some(point) = fixture.database.points.reached() {
            fixture.kill_operator();
            points.push(point);
            fixture.run(&[])?;
            poll = Timeout::Short.poll("the cluster converges");
        }
        // A finished reconcile shows that this process has passed its points.
        let reconciled = fixture.reconciles().await.is_ok_and(|reconciles| reconciles > 0);
        let missing = if reconciled {
            divergence(fixture, end).await?
        } else {
            Some("no reconcile has finished".to_owned())
        };
        let Some(missing) = missing else { break };
        poll.retry(missing).await.with_context(|| format!("after crashes at {points:#?}"))?;
    }
    let (name, count, took) = (&fixture.namespace, points.len(), begun.elapsed());
    eprintln!("{name}: {count} crashes in {took:.0?}: {points:#?}");
    assert_eq!(fixture.database.membership_changes(), end.membership_changes);
    // Fewer points would mean that the operator's requests bypass the proxy.
    assert!(count >= 16, "{points:#?}");
    Ok(())
}

/// Describes how the cluster differs from `end`, or returns `None` if it matches.
async fn divergence(fixture: &Fixture, end: &FinalState) -> Result<Option<String>> {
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
async fn names<K: Namespaced>(
    fixture: &Fixture,
    prefix: &str,
    suffix: &str,
) -> Result<Vec<String>> {
    let bare = |name: String| {
        let name = name.strip_prefix(prefix).unwrap_or(&name);
        name.strip_suffix(suffix).unwrap_or(name).to_owned()
    };
    Ok(fixture.names::<K>().await?.into_iter().map(bare).collect())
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
    crash_until_converged(&mut fixture, &FinalState { slots, volumes: slots, membership_changes })
        .await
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
    crash_until_converged(&mut fixture, &end).await
}

#[tokio::test]
#[ignore = "takes minutes: cargo xtask soak operator"]
async fn while_a_pool_shrinks() -> Result<()> {
    let mut declared = spec(&[("a", 5)]);
    declared["deletionPolicy"] = json!({"whenDecommissioned": "Delete"});
    let mut fixture = settled("ends-scale-in", declared).await?;
    fixture.change("prod", json!({"spec": {"pools": [{"name": "a", "nodes": 3}]}})).await?;
    let slots = &["prod-a-1", "prod-a-2", "prod-a-3"];
    let membership_changes =
        &[(5, Decommissioning), (5, Decommissioned), (4, Decommissioning), (4, Decommissioned)];
    crash_until_converged(&mut fixture, &FinalState { slots, volumes: slots, membership_changes })
        .await
}

/// Simulates a machine that failed a minute ago, so that the test need not wait for the grace
/// period.
async fn lose_machine(fixture: &Fixture, pod: &str) -> Result<()> {
    fixture.database.cut_off(pod);
    fixture.database.backdate_heartbeats(Duration::from_secs(60));
    let pods = fixture.api::<Pod>();
    backdate_ready(&pods, pod, "True").await
}

#[tokio::test]
async fn while_a_lost_node_is_replaced() -> Result<()> {
    let mut declared = spec(&[("a", 3)]);
    declared["nodeLoss"] = json!({"autoReplace": "Always", "graceSeconds": 30});
    let mut fixture = settled("ends-loss", declared).await?;
    let lost = "prod-a-3-0";
    lose_machine(&fixture, lost).await?;
    let end = FinalState {
        // The lost pod stays Terminating for as long as its machine is unreachable.
        slots: &["prod-a-1", "prod-a-2", "prod-a-3", "prod-a-4"],
        volumes: &["prod-a-1", "prod-a-2", "prod-a-3", "prod-a-4"],
        membership_changes: &[(3, Decommissioning), (3, Decommissioned)],
    };
    crash_until_converged(&mut fixture, &end).await
}
