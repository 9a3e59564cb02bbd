//! The handling of volumes when a cluster is deleted.

use anyhow::Result;
use crdb_api::v1alpha1::CrdbCluster;
use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Pod, Service};
use kube::ResourceExt as _;
use kube::api::{DeleteParams, ListParams, PostParams};
use serde_json::json;

use crate::fixture::{Fixture, spec};

/// Creates a settled two-node cluster `prod` with the policy `whenDeleted: Delete`.
async fn cluster_with_delete_policy(name: &str) -> Result<Fixture> {
    let mut fixture = Fixture::new(name).await?;
    fixture.run(&[])?;
    let mut spec = spec(&[("a", 2)]);
    spec["deletionProtection"] = json!(false);
    spec["deletionPolicy"] = json!({"whenDeleted": "Delete"});
    fixture.create("prod", spec).await?;
    fixture.settled("prod").await?;
    Ok(fixture)
}

/// Waits until the CrdbCluster is gone, and counts the remaining claims.
async fn surviving_claims(fixture: &Fixture) -> Result<usize> {
    fixture.wait_for_exactly::<CrdbCluster>(&[]).await?;
    let claims = fixture.api::<PersistentVolumeClaim>().list(&ListParams::default()).await?;
    Ok(claims.iter().filter(|claim| claim.metadata.deletion_timestamp.is_none()).count())
}

#[tokio::test]
async fn the_delete_policy_removes_the_volumes() -> Result<()> {
    let fixture = cluster_with_delete_policy("deleted").await?;
    fixture.api::<CrdbCluster>().delete("prod", &DeleteParams::default()).await?;
    assert_eq!(surviving_claims(&fixture).await?, 0);
    Ok(())
}

#[tokio::test]
async fn a_switch_to_retain_counts_although_the_operator_was_down() -> Result<()> {
    let mut fixture = cluster_with_delete_policy("retained").await?;
    fixture.kill_operator();
    fixture.change("prod", json!({"spec": {"deletionPolicy": {"whenDeleted": "Retain"}}})).await?;
    fixture.api::<CrdbCluster>().delete("prod", &DeleteParams::default()).await?;
    fixture.run(&[])?;
    assert_eq!(surviving_claims(&fixture).await?, 2);
    Ok(())
}

#[tokio::test]
async fn orphaned_nodes_keep_their_volumes() -> Result<()> {
    let fixture = cluster_with_delete_policy("orphaned").await?;
    fixture.api::<CrdbCluster>().delete("prod", &DeleteParams::orphan()).await?;
    assert_eq!(surviving_claims(&fixture).await?, 2);
    Ok(())
}

/// Objects without owner references, as a restore leaves them too, are adopted with their pods.
#[tokio::test]
async fn orphaned_objects_are_adopted() -> Result<()> {
    let fixture = cluster_with_delete_policy("orphans-adopted").await?;
    let id = fixture.settled("prod").await?.cluster_id;
    let pods = fixture.versions_of::<Pod>().await?;
    fixture.api::<CrdbCluster>().delete("prod", &DeleteParams::orphan()).await?;
    fixture.wait_for_exactly::<CrdbCluster>(&[]).await?;
    // `kubectl expose` copies the labels to a Service that is not the operator's.
    let services = fixture.api::<Service>();
    let labels = services.get("prod-sql").await?.metadata.labels;
    let copy =
        json!({"metadata": {"name": "copy", "labels": labels}, "spec": {"ports": [{"port": 1}]}});
    services.create(&PostParams::default(), &serde_json::from_value(copy)?).await?;
    let uid = fixture.create("prod", spec(&[("a", 2)])).await?.uid();
    assert_eq!(fixture.settled("prod").await?.cluster_id, id);
    assert_eq!(fixture.versions_of::<Pod>().await?, pods);
    let set = fixture.api::<StatefulSet>().get("prod-a-1").await?;
    assert_eq!(set.owner_references().first().map(|owner| owner.uid.clone()), uid);
    assert_eq!(services.get("copy").await?.owner_references(), []);
    Ok(())
}
