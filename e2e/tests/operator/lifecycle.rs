//! A cluster's lifecycle: creation, name conflicts, spec errors, pausing and adoption of volumes.

use std::collections::BTreeMap;

use anyhow::{Context as _, Result, ensure};
use crdb_api::v1alpha1::{CrdbCluster, Liveness};
use crdb_api::{conditions, keys};
use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Pod, ResourceQuota, Service};
use k8s_openapi::api::events::v1::Event;
use k8s_openapi::api::policy::v1::PodDisruptionBudget;
use k8s_openapi::apimachinery::pkg::util::intstr::IntOrString;
use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt as _;
use kube::api::{DeleteParams, ListParams, Patch, PatchParams, PostParams};
use serde_json::json;
use tokio::time::Instant;

use crate::fixture::{Fixture, REQUEUE_WAITING, spec};
use crate::kubelet::{BAD_IMAGE, NO_CLASS};

/// The main path from a spec to a running cluster. This test keeps the operator's default limits.
#[tokio::test]
async fn a_declared_cluster_becomes_available() -> Result<()> {
    let mut fixture = Fixture::new("available").await?;
    fixture.limits.clear();
    fixture.run(&[])?;
    fixture.create("prod", spec(&[("a", 1), ("b", 1), ("c", 1)])).await?;
    let status = fixture.settled("prod").await?;
    let nodes = status.nodes.context("counts")?;
    assert_eq!((nodes.desired, nodes.ready, nodes.live), (3, 3, 3));
    let rows: Vec<&str> = status.node_rows.iter().map(|row| row.name.as_str()).collect();
    assert_eq!(rows, ["prod-a-1", "prod-b-1", "prod-c-1"]);
    assert!(status.node_rows.iter().all(|row| row.liveness == Liveness::Live));
    assert_eq!(status.endpoints.context("endpoints")?.sql, "prod-sql.available.svc:26257");
    assert_eq!(status.cluster_id, fixture.database.cluster_id());
    let calls = fixture.database.init_calls();
    assert_eq!(calls.len(), 1, "{calls:?}");
    assert_eq!(calls[0].pod, "prod-a-1-0");

    fixture.wait_for_controllers().await?;
    let budget = fixture.api::<PodDisruptionBudget>().get("prod-crdb").await?;
    let available = budget.spec.and_then(|spec| spec.min_available);
    assert_eq!(available, Some(IntOrString::Int(2)));
    let claims = fixture.api::<PersistentVolumeClaim>().list(&ListParams::default()).await?;
    assert_eq!(claims.items.len(), 3);
    let pods = fixture.api::<Pod>().list(&ListParams::default()).await?;
    assert_eq!(pods.items.len(), 3);
    for pod in pods {
        let spec = pod.spec.context("a pod")?;
        assert_eq!(spec.automount_service_account_token, Some(false));
    }
    wait_for_volume_mark(
        &fixture,
        "data-prod-a-1-0",
        &status.cluster_id.clone().unwrap_or_default(),
    )
    .await?;

    // Events are published after the status that causes them.
    let published = async || {
        let events = fixture.api::<Event>().list(&ListParams::default()).await?;
        let reasons: Vec<String> = events.into_iter().filter_map(|event| event.reason).collect();
        for wanted in ["BootstrapStarted", "Bootstrapped", "QuorumHealthy"] {
            ensure!(reasons.iter().any(|reason| reason == wanted), "{wanted} in {reasons:?}");
        }
        Ok(())
    };
    fixture.until("the events are published", published).await?;

    // Scaling up adds a slot and leaves the other pods untouched.
    let before: BTreeMap<String, String> =
        fixture.versions_of::<Pod>().await?.into_iter().collect();
    let pools = json!([
        {"name": "a", "nodes": 2}, {"name": "b", "nodes": 1}, {"name": "c", "nodes": 1},
    ]);
    fixture.change("prod", json!({"spec": {"pools": pools}})).await?;
    fixture
        .wait("prod", "grown", |status| status.nodes.as_ref().is_some_and(|n| n.ready == 4))
        .await?;
    let after: BTreeMap<String, String> = fixture.versions_of::<Pod>().await?.into_iter().collect();
    for (pod, version) in before {
        assert_eq!(after.get(&pod), Some(&version), "{pod}");
    }
    assert!(after.contains_key("Pod prod-a-2-0"), "{after:?}");
    Ok(())
}

async fn wait_for_volume_mark(fixture: &Fixture, claim: &str, cluster_id: &str) -> Result<()> {
    let check = async || {
        let claim = fixture.api::<PersistentVolumeClaim>().get(claim).await?;
        let annotations = claim.annotations();
        let id = annotations.get(keys::ANNOTATION_CLUSTER_ID).map(String::as_str);
        let has_store = annotations.contains_key(keys::ANNOTATION_STORE_UUID);
        ensure!(id == Some(cluster_id) && has_store, "{annotations:?}");
        Ok(())
    };
    fixture.until(&format!("{claim} is marked"), check).await
}

/// If two clusters need the same object name, the second reports it and changes nothing.
#[tokio::test]
async fn colliding_names_are_reported_and_nothing_is_forced() -> Result<()> {
    let mut fixture = Fixture::new("collide").await?;
    fixture.run(&[])?;
    fixture.create("prod", spec(&[("east-a", 1)])).await?;
    fixture.settled("prod").await?;
    fixture.wait_for_controllers().await?;
    let before = fixture.versions_of::<StatefulSet>().await?;
    let pods = fixture.versions_of::<Pod>().await?;
    fixture.create("prod-east", spec(&[("a", 1)])).await?;
    let status = fixture.wait_for_reason("prod-east", conditions::DEGRADED, "NameConflict").await?;
    let degraded = conditions::find(&status.conditions, conditions::DEGRADED).context("set")?;
    assert_eq!(degraded.status, "True");
    for word in ["StatefulSet prod-east-a-1", "CrdbCluster prod", "nothing is changed"] {
        assert!(degraded.message.contains(word), "{word} in {}", degraded.message);
    }
    // Further reconciles do not try another slot number instead.
    fixture.wait_for_reconciles(fixture.reconciles().await? + 3).await?;
    let status = fixture.wait_for_reason("prod-east", conditions::DEGRADED, "NameConflict").await?;
    assert_eq!(status.pools[0].last_slot, 0);
    assert!(!conditions::is_true(&status.conditions, conditions::AVAILABLE), "{status:?}");
    assert_eq!(fixture.versions_of::<Pod>().await?, pods);
    assert_eq!(fixture.versions_of::<StatefulSet>().await?, before);
    let mut services = fixture.names::<Service>().await?;
    services.retain(|name| name.starts_with("prod-east"));
    assert!(services.is_empty(), "{services:?}");
    assert_eq!(fixture.database.init_calls().len(), 1);
    fixture.settled("prod").await.map(drop)
}

/// Restarting the operator rewrites no object.
#[tokio::test]
async fn a_restarted_operator_changes_no_object() -> Result<()> {
    let mut fixture = Fixture::new("restarted").await?;
    fixture.limits.insert("requeue_settled", REQUEUE_WAITING);
    fixture.run(&[])?;
    fixture.create("prod", spec(&[("a", 3)])).await?;
    fixture.settled("prod").await?;
    fixture.wait_for_controllers().await?;
    let before = fixture.stable_versions().await?;

    fixture.kill_operator();
    fixture.run(&[])?;
    fixture.wait_for_reconciles(2).await?;
    assert_eq!(fixture.versions().await?, before);
    Ok(())
}

/// Deleting the object keeps the volumes, and declaring it again adopts the cluster on them.
#[tokio::test]
async fn a_cluster_that_is_declared_again_adopts_its_volumes() -> Result<()> {
    let mut fixture = Fixture::new("adopted").await?;
    fixture.run(&[])?;
    let mut open = spec(&[("a", 2)]);
    open["deletionProtection"] = json!(false);
    fixture.create("prod", open.clone()).await?;
    let first = fixture.settled("prod").await?;
    let id = first.cluster_id.context("an id")?;
    wait_for_volume_mark(&fixture, "data-prod-a-1-0", &id).await?;
    wait_for_volume_mark(&fixture, "data-prod-a-2-0", &id).await?;
    fixture.api::<CrdbCluster>().delete("prod", &DeleteParams::default()).await?;
    fixture.wait_for_exactly::<StatefulSet>(&[]).await?;
    fixture.wait_for_exactly::<Pod>(&[]).await?;
    assert_eq!(fixture.versions_of::<PersistentVolumeClaim>().await?.len(), 2);
    fixture.create("prod", open).await?;
    let second = fixture.settled("prod").await?;
    assert_eq!(second.cluster_id, Some(id));
    assert_eq!(fixture.database.init_calls().len(), 1);
    Ok(())
}

/// A manifest from before TLS starts no node until the claims allow it. The second round has the
/// claims of an earlier operator, which record no security.
#[tokio::test]
async fn an_older_manifest_does_not_turn_authentication_off() -> Result<()> {
    let mut fixture = Fixture::new("adopted-insecure").await?;
    fixture.run(&[])?;
    let mut insecure = spec(&[("a", 1)]);
    insecure["deletionProtection"] = json!(false);
    let mut secure = insecure.clone();
    secure["tls"] = json!({"mode": "OperatorCA"});
    fixture.create("prod", secure).await?;
    let id = fixture.settled("prod").await?.cluster_id.context("an id")?;
    wait_for_volume_mark(&fixture, "data-prod-a-1-0", &id).await?;
    let annotate = async |value: Option<&str>| {
        let patch = json!({"metadata": {"annotations": {(keys::ANNOTATION_SECURITY): value}}});
        let claims = fixture.api::<PersistentVolumeClaim>();
        claims.patch("data-prod-a-1-0", &PatchParams::default(), &Patch::Merge(patch)).await
    };
    for is_recorded in [true, false] {
        fixture.api::<CrdbCluster>().delete("prod", &DeleteParams::default()).await?;
        fixture.wait_for_exactly::<StatefulSet>(&[]).await?;
        fixture.wait_for_exactly::<Pod>(&[]).await?;
        if !is_recorded {
            annotate(None).await?;
        }
        fixture.create("prod", insecure.clone()).await?;
        fixture.wait_for_reason("prod", conditions::STALLED, "AdoptionRefused").await?;
        assert!(fixture.names::<StatefulSet>().await?.is_empty());
    }
    annotate(Some("Disabled")).await?;
    fixture.wait_for_exactly::<StatefulSet>(&["prod-a-1"]).await
}

/// Correcting a misspelled image is enough; the user need not delete the pod.
#[tokio::test]
async fn correcting_the_image_replaces_the_pod() -> Result<()> {
    let mut fixture = Fixture::new("mended").await?;
    fixture.run(&[])?;
    let mut wrong = spec(&[("a", 1)]);
    wrong["image"] = json!({"repository": BAD_IMAGE});
    fixture.create("prod", wrong).await?;
    fixture.wait_for_reason("prod", conditions::DEGRADED, "ImagePullFailed").await?;
    fixture.change("prod", json!({"spec": {"image": {"repository": "crdb-node"}}})).await?;
    fixture.settled("prod").await?;
    Ok(())
}

/// A misspelled storage class is reported, and correcting it is enough; the user need not delete
/// the claim.
#[tokio::test]
async fn correcting_the_storage_class_replaces_the_claim() -> Result<()> {
    let mut fixture = Fixture::new("mended-class").await?;
    fixture.run(&[])?;
    let storage = |class: &str| json!({"storage": {"data": {"storageClassName": class}}});
    let mut wrong = spec(&[("a", 1)]);
    wrong["nodeDefaults"] = storage(NO_CLASS);
    fixture.create("prod", wrong).await?;
    let status = fixture.wait_for_reason("prod", conditions::READY, "VolumePending").await?;
    let ready = conditions::find(&status.conditions, conditions::READY).context("set")?;
    assert!(ready.message.contains("storage class no-such-class"), "{}", ready.message);
    // The operator compares creation times, which have a resolution of one second.
    let claim = fixture.api::<PersistentVolumeClaim>().get("data-prod-a-1-0").await?;
    let created = claim.creation_timestamp().context("a creation time")?.0;
    let older = async || {
        ensure!(
            Timestamp::now().as_second() > created.as_second(),
            "the claim was created at {created}"
        );
        Ok(())
    };
    fixture.until("the claim is from an earlier second", older).await?;
    fixture.change("prod", json!({"spec": {"nodeDefaults": storage("standard")}})).await?;
    let status = fixture.settled("prod").await?;
    assert_eq!(status.node_rows[0].name, "prod-a-1");
    let claim = fixture.api::<PersistentVolumeClaim>().get("data-prod-a-1-0").await?;
    let class = claim.spec.and_then(|spec| spec.storage_class_name);
    assert_eq!(class.as_deref(), Some("standard"));
    Ok(())
}

/// A cluster that is created paused gets a status but no objects, and causes no reconcile loop.
#[tokio::test]
async fn a_paused_cluster_is_left_alone() -> Result<()> {
    let mut fixture = Fixture::new("paused").await?;
    fixture.run(&[])?;
    let mut paused = spec(&[("a", 1)]);
    paused["reconcile"] = json!("Paused");
    fixture.create("prod", paused).await?;
    fixture.wait_for_reason("prod", conditions::READY, "Paused").await?;
    let before = fixture.stable_versions().await?;
    // Only the timer may trigger reconciles, so three take more than one interval.
    let start = Instant::now();
    fixture.wait_for_reconciles(fixture.reconciles().await? + 3).await?;
    ensure!(start.elapsed() >= REQUEUE_WAITING, "each reconcile triggers the next");
    assert_eq!(fixture.versions().await?, before);
    assert!(fixture.versions_of::<StatefulSet>().await?.is_empty());
    fixture.change("prod", json!({"spec": {"reconcile": "Enabled"}})).await?;
    let status = fixture.settled("prod").await?;
    assert_eq!(status.node_rows[0].name, "prod-a-1");
    Ok(())
}

/// A write that the API server rejects is reported in the status and consumes no slot number.
#[tokio::test]
async fn a_rejected_write_is_reported_and_retried() -> Result<()> {
    let mut fixture = Fixture::new("quota").await?;
    let quotas = fixture.api::<ResourceQuota>();
    let quota = json!({
        "metadata": {"name": "none"}, "spec": {"hard": {"count/statefulsets.apps": "0"}},
    });
    quotas.create(&PostParams::default(), &serde_json::from_value(quota)?).await?;
    // No quota controller runs here, so write the status that it would.
    let holds = json!({"status": {
        "hard": {"count/statefulsets.apps": "0"}, "used": {"count/statefulsets.apps": "0"},
    }});
    quotas.patch_status("none", &PatchParams::default(), &Patch::Merge(&holds)).await?;
    fixture.run(&[])?;
    fixture.create("prod", spec(&[("a", 1)])).await?;
    let status = fixture.wait_for_reason("prod", conditions::DEGRADED, "ReconcileError").await?;
    let degraded = conditions::find(&status.conditions, conditions::DEGRADED).context("set")?;
    for word in ["StatefulSet prod-a-1", "quota"] {
        assert!(degraded.message.contains(word), "{word} in {}", degraded.message);
    }
    quotas.delete("none", &DeleteParams::default()).await?;
    let status = fixture.settled("prod").await?;
    assert_eq!(status.node_rows[0].name, "prod-a-1");
    Ok(())
}

/// In a running cluster, a taken name blocks only the slot that needs it.
#[tokio::test]
async fn a_taken_name_blocks_only_its_slot() -> Result<()> {
    let mut fixture = Fixture::new("taken-slot").await?;
    fixture.run(&[])?;
    fixture.create("prod", spec(&[("a", 1), ("b", 1)])).await?;
    fixture.settled("prod").await?;
    let claim = serde_json::from_value(json!({
        "metadata": {"name": "data-prod-a-2-0"},
        "spec": {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}},
    }))?;
    let claims = fixture.api::<PersistentVolumeClaim>();
    claims.create(&PostParams::default(), &claim).await?;
    fixture.change("prod", json!({"spec": spec(&[("a", 2), ("b", 2)])})).await?;
    fixture.wait_for_reason("prod", conditions::DEGRADED, "NameConflict").await?;
    fixture.wait_for_exactly::<Pod>(&["prod-a-1-0", "prod-b-1-0", "prod-b-2-0"]).await?;
    claims.delete("data-prod-a-2-0", &DeleteParams::default()).await?;
    let status = fixture.settled("prod").await?;
    assert_eq!(status.node_rows.len(), 4);
    Ok(())
}

/// A quota that wants requests refuses every pod. The status says so, and setting them is enough.
#[tokio::test]
async fn a_refused_pod_is_reported() -> Result<()> {
    let mut fixture = Fixture::new("refused-pod").await?;
    let quotas = fixture.api::<ResourceQuota>();
    let hard = json!({"requests.cpu": "4"});
    let quota = json!({"metadata": {"name": "q"}, "spec": {"hard": hard}});
    quotas.create(&PostParams::default(), &serde_json::from_value(quota)?).await?;
    let holds = json!({"status": {"hard": hard, "used": {"requests.cpu": "0"}}});
    quotas.patch_status("q", &PatchParams::default(), &Patch::Merge(&holds)).await?;
    fixture.run(&[])?;
    fixture.create("prod", spec(&[("a", 1)])).await?;
    let status = fixture.wait_for_reason("prod", conditions::READY, "PodCreationFailed").await?;
    let ready = conditions::find(&status.conditions, conditions::READY).context("set")?;
    assert!(ready.message.contains("must specify requests.cpu"), "{}", ready.message);
    let defaults = json!({"resources": {"requests": {"cpu": "1"}}});
    fixture.change("prod", json!({"spec": {"nodeDefaults": defaults}})).await?;
    fixture.settled("prod").await.map(drop)
}
