//! The chart's lists of the priority classes, tolerations and issuers that clusters may use.

use anyhow::{Context as _, Result};
use crdb_api::conditions::{self, READY, SPEC_ALLOWED};
use k8s_openapi::api::apps::v1::StatefulSet;
use kube::ResourceExt as _;
use kube::api::DeleteParams;
use serde_json::json;

use crate::fixture::{Fixture, spec};

/// The first operator allows everything, as earlier releases did. The second has the defaults.
#[tokio::test]
async fn a_running_cluster_keeps_a_toleration_and_gains_no_priority() -> Result<()> {
    let mut fixture = Fixture::new("grandfathered").await?;
    fixture.run(&["--allowed-tolerations=**"])?;
    let mut tolerant = spec(&[("a", 2)]);
    tolerant["nodeDefaults"] =
        json!({"podTemplate": {"spec": {"tolerations": [{"key": "", "operator": "Exists"}]}}});
    fixture.create("prod", tolerant).await?;
    let status = fixture.settled("prod").await?;
    assert_eq!(conditions::find(&status.conditions, SPEC_ALLOWED), None);

    fixture.kill_operator();
    fixture.run(&[])?;
    fixture.wait_for_reason("prod", SPEC_ALLOWED, "Grandfathered").await?;
    let sets = fixture.api::<StatefulSet>();
    let uid = sets.get("prod-a-2").await?.uid();
    sets.delete("prod-a-2", &DeleteParams::default()).await?;
    let is_repaired = async || {
        anyhow::ensure!(sets.get("prod-a-2").await?.uid() != uid, "it is the old one");
        Ok(())
    };
    fixture.until("the StatefulSet is created again", is_repaired).await?;

    let template = json!({"spec": {"priorityClassName": "system-node-critical"}});
    fixture.change("prod", json!({"spec": {"nodeDefaults": {"podTemplate": template}}})).await?;
    fixture.wait_for_reason("prod", READY, "SpecInvalid").await?;
    let pod = sets.get("prod-a-1").await?.spec.template.spec.context("a pod")?;
    assert_eq!(pod.priority_class_name, None);
    Ok(())
}

#[tokio::test]
async fn a_cluster_issuer_is_refused_by_default() -> Result<()> {
    let mut fixture = Fixture::new("cluster-issuer").await?;
    fixture.run(&[])?;
    let mut shared = spec(&[("a", 1)]);
    let issuer = json!({"kind": "ClusterIssuer", "name": "company"});
    shared["tls"] = json!({"mode": "CertManager", "issuerRef": issuer});
    fixture.create("prod", shared).await?;
    let status = fixture.wait_for_reason("prod", READY, "SpecInvalid").await?;
    let message = &conditions::find(&status.conditions, READY).context("set")?.message;
    assert!(message.contains("`cluster-issuer:ClusterIssuer/company`"), "{message}");
    // An attempt to write a Certificate would give CertManagerMissing or Pending.
    let certificates = conditions::find(&status.conditions, conditions::CERTIFICATES_VALID);
    assert_eq!(certificates.context("set")?.reason, "CertificateUnusable");
    assert!(fixture.names::<StatefulSet>().await?.is_empty());
    Ok(())
}
