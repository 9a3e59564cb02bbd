//! The handling of volumes when a cluster is deleted.

use anyhow::{Result, ensure};
use crdb_api::v1alpha1::CrdbCluster;
use k8s_openapi::api::core::v1::PersistentVolumeClaim;
use kube::api::{DeleteParams, ListParams};
use serde_json::json;

use crate::bench::{Bench, eventually, spec};

/// Creates a settled two-node cluster `prod` with the policy `whenDeleted: Delete`.
async fn disposable(name: &str) -> Result<Bench> {
    let mut bench = Bench::new(name).await?;
    bench.run(&[])?;
    let mut spec = spec(&[("a", 2)]);
    spec["deletionProtection"] = json!(false);
    spec["deletionPolicy"] = json!({"whenDeleted": "Delete"});
    bench.create("prod", spec).await?;
    bench.settled("prod").await?;
    Ok(bench)
}

/// Waits until the CrdbCluster is gone, and counts the remaining claims.
async fn surviving_claims(bench: &Bench) -> Result<usize> {
    eventually(async || {
        let found = bench.api::<CrdbCluster>().get_opt("prod").await?;
        ensure!(found.is_none(), "the cluster is still there: {found:?}");
        Ok(())
    })
    .await?;
    let claims = bench.api::<PersistentVolumeClaim>().list(&ListParams::default()).await?;
    Ok(claims.iter().filter(|claim| claim.metadata.deletion_timestamp.is_none()).count())
}

#[tokio::test]
async fn the_policy_delete_takes_the_volumes() -> Result<()> {
    let bench = disposable("deleted").await?;
    bench.api::<CrdbCluster>().delete("prod", &DeleteParams::default()).await?;
    assert_eq!(surviving_claims(&bench).await?, 0);
    Ok(())
}

#[tokio::test]
async fn a_switch_to_retain_counts_although_the_operator_was_down() -> Result<()> {
    let mut bench = disposable("retained").await?;
    bench.kill_operator();
    bench.change("prod", json!({"spec": {"deletionPolicy": {"whenDeleted": "Retain"}}})).await?;
    bench.api::<CrdbCluster>().delete("prod", &DeleteParams::default()).await?;
    bench.run(&[])?;
    assert_eq!(surviving_claims(&bench).await?, 2);
    Ok(())
}

#[tokio::test]
async fn orphaned_nodes_keep_their_volumes() -> Result<()> {
    let bench = disposable("orphaned").await?;
    bench.api::<CrdbCluster>().delete("prod", &DeleteParams::orphan()).await?;
    assert_eq!(surviving_claims(&bench).await?, 2);
    Ok(())
}
