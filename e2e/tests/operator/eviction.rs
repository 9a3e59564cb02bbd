//! Evictions by the operator and by others, such as a cloud's machine upgrade.

use anyhow::{Context as _, Result};
use crdb_api::conditions;
use k8s_openapi::api::core::v1::Pod;
use k8s_openapi::api::policy::v1::PodDisruptionBudget;
use k8s_openapi::jiff::Timestamp;
use kube::api::{EvictParams, Patch, PatchParams, PostParams};
use serde_json::json;

use crate::fixture::{Fixture, REQUEUE_WAITING, spec};

/// A refused eviction ends the reconcile at once, so the status names it and a pause holds.
#[tokio::test]
async fn a_refused_eviction_is_reported_and_not_repeated_after_a_pause() -> Result<()> {
    let mut fixture = Fixture::new("refused-eviction").await?;
    fixture.limits.insert("requeue_settled", REQUEUE_WAITING);
    fixture.run(&[])?;
    fixture.create("prod", spec(&[("a", 3)])).await?;
    fixture.settled("prod").await?;
    fixture.wait_for_controllers().await?;
    let before = fixture.versions_of::<Pod>().await?;
    // This is the state of the budget just after somebody else's eviction was admitted.
    let set_disrupted = async |allowed: u32, at: Option<Timestamp>| {
        let status = json!({"disruptionsAllowed": allowed, "disruptedPods": {"prod-a-3-0": at}});
        let patch = Patch::Merge(json!({"status": status}));
        let budgets = fixture.api::<PodDisruptionBudget>();
        budgets.patch_status("prod-crdb", &PatchParams::default(), &patch).await
    };
    set_disrupted(0, Some(Timestamp::now())).await?;
    fixture.change("prod", json!({"spec": {"upgrade": {"restartRequest": "1"}}})).await?;
    fixture
        .wait("prod", "naming the budget", |status| {
            let found = conditions::find(&status.conditions, conditions::PROGRESSING);
            found.is_some_and(|found| found.message.contains("disruption budget refuses"))
        })
        .await?;
    fixture.change("prod", json!({"spec": {"reconcile": "Paused"}})).await?;
    fixture.wait_for_reason("prod", conditions::READY, "Paused").await?;
    set_disrupted(1, None).await?;
    fixture.wait_for_reconciles(fixture.reconciles().await? + 3).await?;
    assert_eq!(fixture.versions_of::<Pod>().await?, before);
    Ok(())
}

/// All pods are Ready, yet the API server refuses evictions while ranges lack replicas.
#[tokio::test]
async fn an_outside_eviction_waits_for_replication() -> Result<()> {
    let mut fixture = Fixture::new("eviction-gate").await?;
    fixture.run(&[])?;
    fixture.create("prod", spec(&[("a", 3)])).await?;
    fixture.settled("prod").await?;
    fixture.wait_for_controllers().await?;
    let (pods, post_options) =
        (fixture.api::<Pod>(), PostParams { dry_run: true, ..PostParams::default() });
    let params = EvictParams { post_options, delete_options: None };
    pods.evict("prod-a-1-0", &params).await?;

    fixture.database.state().under_replicated = 2;
    let refused = async || pods.evict("prod-a-1-0", &params).await.err().context("it is allowed");
    let error = fixture.until("evictions are refused", refused).await?;
    assert!(error.to_string().contains("disruption budget"), "{error}");
    fixture.wait_for_reason("prod", conditions::EVICTION_ALLOWED, "BudgetSpent").await?;

    fixture.database.state().under_replicated = 0;
    fixture
        .until("evictions are allowed", async || Ok(pods.evict("prod-a-1-0", &params).await?))
        .await?;
    Ok(())
}
