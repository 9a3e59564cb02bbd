//! The loss of nodes through failed machines and deleted volumes.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use crdb_api::v1alpha1::{CrdbClusterStatus, Liveness, Membership as RowMembership, NodeRow};
use crdb_api::{conditions, keys};
use crdb_proto::admin::Membership::{Decommissioned, Decommissioning};
use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Pod};
use k8s_openapi::api::events::v1::Event;
use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt as _;
use kube::api::{DeleteParams, ListParams, Patch, PatchParams};
use serde_json::json;
use tokio::time::Instant;

use crate::fixture::{Fixture, MIN_READY, spec};
use crate::kubelet::ready_since;

/// The time within which the operator must react to a node's failure. It is far below
/// `requeue_settled`, so only the health poll can meet it.
const REPORTED_WITHIN: Duration = Duration::from_secs(5);

/// The smallest `nodeLoss.graceSeconds` that the CRD allows.
const GRACE: Duration = Duration::from_secs(30);

fn row(status: &CrdbClusterStatus, node: u32) -> Option<&NodeRow> {
    status.node_rows.iter().find(|row| row.node_id == Some(node))
}

fn is_decommissioned(status: &CrdbClusterStatus, node: u32) -> bool {
    row(status, node).is_some_and(|row| {
        row.membership == Some(RowMembership::Decommissioned) && row.decommission.is_none()
    })
}

/// A machine fails: its pod is marked unready and a new node replaces it. When the machine returns,
/// the old pod terminates.
#[tokio::test]
async fn the_node_of_a_lost_machine_is_replaced() -> Result<()> {
    let mut fixture = Fixture::new("lost-machine").await?;
    fixture.run(&[])?;
    let mut declared = spec(&[("a", 3)]);
    declared["nodeLoss"] = json!({"autoReplace": "Always", "graceSeconds": GRACE.as_secs()});
    fixture.create("prod", declared).await?;
    fixture.settled("prod").await?;
    let lost = "prod-a-3-0";
    // The operator marks only stable pods unready, because a new pod's liveness may lag.
    let pods = fixture.api::<Pod>();
    let stable = async || {
        let since = ready_since(&pods.get(lost).await?, "True").context("the pod is not Ready")?;
        ensure!(Timestamp::now() >= since + MIN_READY, "the pod is Ready only since {since}");
        Ok(())
    };
    fixture.until("the pod is stable", stable).await?;

    let begun = Instant::now();
    fixture.database.cut_off(lost);
    fixture
        .wait("prod", "reporting the failure", |status| {
            row(status, 3).is_some_and(|row| row.liveness == Liveness::Suspect)
        })
        .await?;
    let unready =
        async || ready_since(&pods.get(lost).await?, "False").context("the pod is still Ready");
    fixture.until("the pod is marked unready", unready).await?;
    let took = begun.elapsed();
    ensure!(took < REPORTED_WITHIN, "the operator reacted after {took:?}");

    let status = fixture.wait_for_reason("prod", conditions::DEGRADED, "NodeLost").await?;
    assert!(conditions::is_true(&status.conditions, conditions::AVAILABLE));
    let ready = conditions::find(&status.conditions, conditions::READY).context("set")?;
    let expected = "n3 (prod-a-3): its machine machine-of-prod-a-3-0 does not answer";
    assert!(ready.reason == "NodeLost" && ready.message.contains(expected), "{}", ready.message);

    assert!(fixture.database.membership_changes().is_empty(), "the grace period is not over");
    fixture.database.backdate_heartbeats(GRACE);
    let status = fixture.wait("prod", "replaced", |status| is_decommissioned(status, 3)).await?;
    assert_eq!(fixture.database.membership_changes(), [(3, Decommissioning), (3, Decommissioned)]);
    assert_eq!(row(&status, 4).map(|row| row.name.as_str()), Some("prod-a-4"));
    fixture.settled("prod").await?;
    assert!(fixture.api::<StatefulSet>().get_opt("prod-a-3").await?.is_none());
    let claim = fixture.api::<PersistentVolumeClaim>().get("data-prod-a-3-0").await?;
    assert!(claim.metadata.deletion_timestamp.is_none(), "its volume is kept");

    fixture.database.reconnect(lost);
    fixture.wait_for_exactly::<Pod>(&["prod-a-1-0", "prod-a-2-0", "prod-a-4-0"]).await?;
    let status = fixture.settled("prod").await?;
    assert_eq!(status.nodes.map(|nodes| (nodes.desired, nodes.ready)), Some((3, 3)));
    assert_eq!(fixture.database.membership_changes().len(), 2);
    events_name_only_the_lost_node(&fixture).await
}

async fn events_name_only_the_lost_node(fixture: &Fixture) -> Result<()> {
    let events = fixture.api::<Event>().list(&ListParams::default()).await?;
    let about = |event: &Event| matches!(event.reason.as_deref(), Some("NodeDown" | "NodeLost"));
    let notes: Vec<String> =
        events.items.into_iter().filter(about).filter_map(|event| event.note).collect();
    assert!(!notes.is_empty() && notes.iter().all(|note| note.starts_with("n3 ")), "{notes:?}");
    let deaths = notes.iter().filter(|note| note.ends_with("is not alive")).count();
    assert_eq!(deaths, 1, "{notes:?}");
    Ok(())
}

/// A node's claim and pod are deleted, so the new pod has an empty store and joins as a new node.
/// The old node keeps its row and is decommissioned automatically.
#[tokio::test]
async fn the_node_of_a_deleted_volume_is_decommissioned() -> Result<()> {
    let mut fixture = Fixture::new("lost-volume").await?;
    fixture.run(&[])?;
    let mut declared = spec(&[("a", 3)]);
    declared["nodeLoss"] = json!({"graceSeconds": GRACE.as_secs()});
    fixture.create("prod", declared).await?;
    fixture.settled("prod").await?;
    let claims = fixture.api::<PersistentVolumeClaim>();
    let release = json!({"metadata": {"labels": {keys::LABEL_RELEASE: "true"}}});
    let claim = "data-prod-a-2-0";
    // The operator removes the release label again, so the deletion may need several tries.
    let delete = async || {
        claims.patch(claim, &PatchParams::default(), &Patch::Merge(&release)).await?;
        Ok(claims.delete(claim, &DeleteParams::default()).await?)
    };
    fixture.until("the claim is deleted", delete).await?;
    fixture.wait_for_reason("prod", conditions::STORAGE_READY, "Terminating").await?;
    fixture.api::<Pod>().delete("prod-a-2-0", &DeleteParams::default()).await?;
    let status = fixture.wait_for_reason("prod", conditions::DEGRADED, "NodeLost").await?;
    let degraded = conditions::find(&status.conditions, conditions::DEGRADED).context("set")?;
    assert!(degraded.message.starts_with("n2 (prod-a-2): its store is gone"), "{degraded:?}");
    assert_eq!(row(&status, 2).map(|row| row.name.as_str()), Some("prod-a-2.n2"));
    fixture.database.backdate_heartbeats(GRACE);
    fixture.wait("prod", "without the lost node", |status| is_decommissioned(status, 2)).await?;
    let status = fixture.settled("prod").await?;
    assert_eq!(fixture.database.membership_changes(), [(2, Decommissioning), (2, Decommissioned)]);
    let members =
        status.node_rows.iter().filter(|row| row.membership == Some(RowMembership::Active));
    let names: Vec<&str> = members.map(|row| row.name.as_str()).collect();
    assert_eq!(names, ["prod-a-1", "prod-a-2", "prod-a-3"]);
    assert!(claims.get(claim).await?.annotations().contains_key(keys::ANNOTATION_STORE_UUID));
    Ok(())
}

/// A volume comes back empty under the same claim, as a local disk does after a machine upgrade.
#[tokio::test]
async fn the_node_of_an_emptied_volume_is_decommissioned() -> Result<()> {
    let mut fixture = Fixture::new("empty-volume").await?;
    fixture.run(&[])?;
    let mut declared = spec(&[("a", 3)]);
    declared["nodeLoss"] = json!({"graceSeconds": GRACE.as_secs()});
    fixture.create("prod", declared).await?;
    fixture.settled("prod").await?;
    fixture.database.wipe("prod-a-2-0");
    fixture.wait_for_reason("prod", conditions::DEGRADED, "NodeLost").await?;
    fixture.database.backdate_heartbeats(GRACE);
    fixture.wait("prod", "without the lost node", |status| is_decommissioned(status, 2)).await?;
    let status = fixture.settled("prod").await?;
    assert_eq!(row(&status, 4).map(|row| row.name.as_str()), Some("prod-a-2"));
    let claim = fixture.api::<PersistentVolumeClaim>().get("data-prod-a-2-0").await?;
    assert_eq!(claim.annotations()[keys::ANNOTATION_NODE_ID], "4");
    Ok(())
}
