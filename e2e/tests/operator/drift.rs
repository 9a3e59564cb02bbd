//! The operator repairs outside changes to a cluster's objects, and keeps working.

use anyhow::{Result, ensure};
use crdb_api::keys;
use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Service};
use k8s_openapi::api::policy::v1::PodDisruptionBudget;
use k8s_openapi::apimachinery::pkg::util::intstr::IntOrString;
use kube::ResourceExt as _;
use kube::api::{DeleteParams, Patch, PatchParams};
use serde_json::{Value, json};

use crate::fixture::{Fixture, Namespaced, spec};

async fn settled(name: &str) -> Result<Fixture> {
    let mut fixture = Fixture::new(name).await?;
    fixture.run(&[])?;
    fixture.create("prod", spec(&[("a", 2)])).await?;
    fixture.settled("prod").await?;
    Ok(fixture)
}

async fn change<K: Namespaced>(fixture: &Fixture, name: &str, patch: Value) -> Result<()> {
    let params = PatchParams::default();
    fixture.api::<K>().patch(name, &params, &Patch::Merge(&patch)).await?;
    Ok(())
}

/// Waits until an object satisfies `holds`.
async fn until<K: Namespaced>(
    fixture: &Fixture,
    name: &str,
    holds: impl Fn(&K) -> bool,
) -> Result<()> {
    let check = async || {
        let found = fixture.api::<K>().get(name).await?;
        ensure!(holds(&found), "{found:?}");
        Ok(())
    };
    fixture.until(&format!("{name} is repaired"), check).await
}

/// A conflicting port or budget makes every server-side apply fail, so the object is replaced.
#[tokio::test]
async fn conflicting_changes_are_replaced() -> Result<()> {
    let fixture = settled("contradicted").await?;
    let ports = json!({"spec": {"ports": [{"name": "sql", "port": 9999, "targetPort": 26257}]}});
    change::<Service>(&fixture, "prod-sql", ports).await?;
    until::<Service>(&fixture, "prod-sql", |service| {
        let ports = service.spec.iter().flat_map(|spec| spec.ports.iter().flatten());
        ports.map(|port| port.port).eq([26257])
    })
    .await?;
    let selector = json!({"spec": {"selector": {"app": "other"}}});
    change::<Service>(&fixture, "prod-sql", selector).await?;
    until::<Service>(&fixture, "prod-sql", |service| {
        let selector = service.spec.as_ref().and_then(|spec| spec.selector.as_ref());
        selector == Some(&keys::node_selector("prod"))
    })
    .await?;
    let budget = json!({"spec": {"minAvailable": null, "maxUnavailable": 3}});
    change::<PodDisruptionBudget>(&fixture, "prod-crdb", budget).await?;
    until::<PodDisruptionBudget>(&fixture, "prod-crdb", |budget| {
        let spec = budget.spec.clone().unwrap_or_default();
        (spec.min_available, spec.max_unavailable) == (Some(IntOrString::Int(1)), None)
    })
    .await?;
    fixture.settled("prod").await?;
    Ok(())
}

/// Removed labels are restored, and the objects are not mistaken for foreign ones.
#[tokio::test]
async fn lost_labels_come_back() -> Result<()> {
    let fixture = settled("unlabelled").await?;
    let lost =
        json!({"metadata": {"labels": {keys::LABEL_CLUSTER: null, keys::LABEL_MANAGED_BY: null}}});
    change::<Service>(&fixture, "prod-sql", lost.clone()).await?;
    change::<StatefulSet>(&fixture, "prod-a-1", lost.clone()).await?;
    change::<PersistentVolumeClaim>(&fixture, "data-prod-a-2-0", lost).await?;
    let claims = fixture.api::<PersistentVolumeClaim>();
    let refused = claims.delete("data-prod-a-2-0", &DeleteParams::default()).await;
    ensure!(refused.is_err(), "a volume without its label is not protected");
    // The unlabelled objects are not watched, so trigger a reconcile through the CrdbCluster.
    fixture.change("prod", json!({"metadata": {"labels": {"trigger": "reconcile"}}})).await?;
    let cluster = Some("prod");
    let label = |labels: &std::collections::BTreeMap<String, String>| {
        labels.get(keys::LABEL_CLUSTER).map(String::as_str) == cluster
    };
    until::<Service>(&fixture, "prod-sql", |found| label(found.labels())).await?;
    until::<StatefulSet>(&fixture, "prod-a-1", |found| label(found.labels())).await?;
    let claim = "data-prod-a-2-0";
    until::<PersistentVolumeClaim>(&fixture, claim, |found| label(found.labels())).await?;
    let status = fixture.settled("prod").await?;
    assert_eq!(status.pools[0].last_slot, 2, "a slot that lost its labels must not be replaced");
    Ok(())
}
