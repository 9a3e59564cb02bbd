//! Requests that the API server rejects, by the CRD's validation rules or the admission policies.

use anyhow::{Context as _, Result};
use crdb_api::conditions;
use crdb_api::v1alpha1::{ALLOWED_FLAGS, CrdbCluster, is_reserved_flag};
use k8s_openapi::api::core::v1::{Namespace, PersistentVolumeClaim};
use k8s_openapi::apiextensions_apiserver::pkg::apis::apiextensions::v1::CustomResourceDefinition;
use kube::api::{Api, DeleteParams, Patch, PatchParams, PostParams};
use serde_json::{Value, json};

use crate::fixture::{Fixture, REQUEUE_WAITING, spec};

fn assert_refused<T: std::fmt::Debug>(result: Result<T, kube::Error>, text: &str) {
    match result {
        Err(kube::Error::Api(status)) => {
            assert!(
                status.message.contains(text),
                "rejected with a different message: {}",
                status.message
            );
        }
        other => panic!("not refused with `{text}`: {other:?}"),
    }
}

fn spec_with(pointer: &str, value: Value) -> Value {
    let mut spec = spec(&[("a", 1)]);
    spec[pointer] = value;
    spec
}

fn size(size: Value) -> Value {
    json!({"storage": {"data": {"size": size}}})
}

fn flag(flag: &str) -> Value {
    json!({"extraArgs": {"set": [flag]}})
}

/// Breaks each rule that applies at creation, and checks the message that the user sees.
#[tokio::test]
async fn a_spec_that_breaks_a_rule_is_refused_with_the_reason() -> Result<()> {
    let fixture = Fixture::new("refused-at-creation").await?;
    let mut unlisted =
        spec_with("pools", json!([{"name": "a", "nodes": 1, "region": "elsewhere"}]));
    unlisted["topology"] = json!({"regions": [{"name": "r1", "zones": ["r1-a"]}]});
    let cases = [
        (unlisted, "every pool's region must be listed"),
        (spec_with("profile", json!("Production")), "profile Production needs TLS"),
        (spec_with("tls", json!({"mode": "CertManager"})), "tls.issuerRef belongs to mode"),
        (spec_with("tls", json!({"mode": "UserProvided"})), "which requires both"),
        (spec_with("tls", json!({})), "spec.tls.mode: Required value"),
        (
            spec_with("deletionPolicy", json!({"whenDeleted": "Archive"})),
            "spec.deletionPolicy.whenDeleted: Unsupported value",
        ),
        (spec_with("loadBalancer", json!({"envoy": {}})), "envoy belongs to type Envoy"),
        (
            spec_with("loadBalancer", json!({"service": {"type": "LoadBalancer"}})),
            "needs loadBalancerSourceRanges",
        ),
        (spec_with("loadBalancer", json!({"type": "Nginx"})), "Unsupported value"),
        (
            spec_with("pools", json!([{"name": "a", "nodes": 1, "region": "r1"}])),
            "every pool's region must be listed",
        ),
        (
            spec_with("pools", json!([{"name": "a", "nodes": 1}, {"name": "a", "nodes": 1}])),
            "Duplicate value",
        ),
        (spec_with("pools", json!([{"name": "a", "nodes": 0}])), "needs at least one node"),
        (spec_with("pools", json!([{"name": "a", "nodes": 100}])), "less than or equal to 99"),
        (spec_with("decommission", json!([{"nodeID": 2}])), "clusterID: Required value"),
        (
            spec_with(
                "decommission",
                json!([{"nodeID": 2, "clusterID": "c"}, {"nodeID": 2, "clusterID": "c"}]),
            ),
            "Duplicate value",
        ),
        (spec_with("version", json!("latest")), "spec.version"),
        (spec_with("nodeDefaults", size(json!("0"))), "size"),
        (spec_with("nodeDefaults", size(json!(0))), "size"),
        (spec_with("nodeDefaults", size(json!(-5))), "size"),
        (spec_with("nodeDefaults", flag("--join=elsewhere")), "belong to the operator"),
        (spec_with("nodeDefaults", flag("--locality-file=/x")), "belong to the operator"),
        (spec_with("nodeDefaults", flag("--nosuch")), "or do not exist"),
        (spec_with("nodeDefaults", flag("--max-offset=banana")), "with a number and its unit"),
        (spec_with("nodeLoss", json!({"graceSeconds": 1})), "greater than or equal to 30"),
    ];
    for (spec, text) in cases {
        assert_refused(fixture.create("c", spec).await, text);
    }
    assert_refused(fixture.create(&"n".repeat(25), spec(&[("a", 1)])).await, "no longer than 24");
    // The default profile is Production.
    let mut silent = spec(&[("a", 1)]);
    silent.as_object_mut().expect("an object").remove("profile");
    assert_refused(
        fixture.create("c", silent).await,
        "profile Production needs at least three nodes",
    );
    assert_eq!(fixture.names::<CrdbCluster>().await?, [""; 0]);
    fixture.create("c", spec(&[("a", 1)])).await?;
    Ok(())
}

/// Changes that the operator does not support yet are rejected and have no effect.
#[tokio::test]
async fn a_change_that_would_lose_data_is_refused() -> Result<()> {
    let fixture = Fixture::new("refused-changes").await?;
    fixture.create("c", spec(&[("a", 2), ("b", 1)])).await?;
    let pools = |pools: Value| json!({"spec": {"pools": pools}});
    let without = pools(json!([{"name": "a", "nodes": 2}]));
    fixture.change("c", without).await?;
    let storage = json!({"spec": {"nodeDefaults": {"storage": {"data": {"size": "11Gi"}}}}});
    fixture.change("c", storage).await?;
    let version = json!({"spec": {"version": "v9.9.9"}});
    fixture.change("c", version.clone()).await?;
    fixture.change("c", json!({"spec": {"version": "v0.1.0"}})).await?;
    let status = json!({
        "apiVersion": "crdb.dev/v1alpha1", "kind": "CrdbCluster",
        "status": {"clusterID": "id", "conditions": [{
            "type": conditions::INITIALIZED, "status": "True", "reason": "Bootstrapped",
            "message": "", "lastTransitionTime": "2026-01-01T00:00:00Z",
        }]},
    });
    let api = fixture.api::<CrdbCluster>();
    api.patch_status("c", &PatchParams::default(), &Patch::Merge(&status)).await?;
    fixture.change("c", version).await?;
    let storage = json!({"spec": {"nodeDefaults": {"storage": {"data": {"size": "12Gi"}}}}});
    fixture.change("c", storage).await?;
    let ephemeral = json!({"spec": {"nodeDefaults": {"storage": {"ephemeral": true}}}});
    assert_refused(fixture.change("c", ephemeral).await, "storage.ephemeral of an initialized");
    let image = json!({"spec": {"image": {"repository": "other", "pullSecrets": ["pull"]}}});
    fixture.change("c", image).await?;
    let renamed = pools(json!([{"name": "z", "nodes": 2}]));
    assert_refused(fixture.change("c", renamed).await, "once its nodes is 0");
    let more = pools(json!([{"name": "a", "nodes": 3}, {"name": "c", "nodes": 1}]));
    fixture.change("c", more).await?;
    Ok(())
}

/// Rejected changes and deletions leave a running cluster and all its objects as they are.
#[tokio::test]
async fn rejected_requests_do_not_disturb_a_running_cluster() -> Result<()> {
    let mut fixture = Fixture::new("undisturbed").await?;
    fixture.limits.insert("requeue_settled", REQUEUE_WAITING);
    fixture.run(&[])?;
    fixture.create("c", spec(&[("a", 1), ("b", 1)])).await?;
    fixture.settled("c").await?;
    fixture.wait_for_controllers().await?;
    let before = fixture.stable_versions().await?;

    let one_pool = json!({"spec": {"pools": [{"name": "a", "nodes": 1}]}});
    assert_refused(
        fixture.change("c", one_pool).await,
        "a pool can be removed once its nodes is 0",
    );
    let ephemeral = json!({"spec": {"nodeDefaults": {"storage": {"ephemeral": true}}}});
    assert_refused(fixture.change("c", ephemeral).await, "storage.ephemeral of an initialized");
    let params = DeleteParams::default();
    assert_refused(fixture.api::<CrdbCluster>().delete("c", &params).await, "is protected");
    let claims = fixture.api::<PersistentVolumeClaim>();
    assert_refused(claims.delete("data-c-a-1-0", &params).await, "may hold data of cluster c");

    assert_eq!(fixture.stable_versions().await?, before);
    fixture.settled("c").await.map(drop)
}

/// A protected cluster and the volumes of clusters cannot be deleted by accident.
#[tokio::test]
async fn deletion_is_protected() -> Result<()> {
    let mut fixture = Fixture::new("protected").await?;
    fixture.run(&[])?;
    fixture.create("c", spec(&[("a", 1)])).await?;
    fixture.settled("c").await?;
    let clusters = fixture.api::<CrdbCluster>();
    assert_refused(clusters.delete("c", &DeleteParams::default()).await, "cluster c is protected");
    let claims = fixture.api::<PersistentVolumeClaim>();
    let claim = "data-c-a-1-0";
    assert_refused(
        claims.delete(claim, &DeleteParams::default()).await,
        "may hold data of cluster c",
    );
    let dry_run = DeleteParams::default().dry_run();
    let definitions = Api::<CustomResourceDefinition>::all(fixture.client.clone());
    assert_refused(
        definitions.delete("crdbclusters.crdb.dev", &dry_run).await,
        "stops every database",
    );
    // The admission policy reads a namespace's clusters from a cache.
    let namespaces = Api::<Namespace>::all(fixture.client.clone());
    let refusal = fixture.until("the namespace is protected", async || {
        let outcome = namespaces.delete(&fixture.namespace, &dry_run).await;
        outcome.err().context("the namespace can be deleted")
    });
    assert_refused(Err::<(), _>(refusal.await?), "the protected cluster c");
    fixture.change("c", json!({"spec": {"deletionProtection": false}})).await?;
    fixture
        .until("the namespace can be deleted", async || {
            Ok(namespaces.delete(&fixture.namespace, &dry_run).await?)
        })
        .await?;
    clusters.delete("c", &DeleteParams::default()).await?;
    Ok(())
}

/// Every flag of `crdb start` is either allowed in `extraArgs` or reserved for the operator.
#[test]
fn every_flag_of_a_node_is_free_or_reserved() -> Result<()> {
    let binary = crdb_workload::process::built_binary("crdb")?;
    let output = std::process::Command::new(binary).args(["start", "--help"]).output()?;
    let help = String::from_utf8(output.stdout)?;
    let names = help.split_whitespace().filter_map(|word| word.strip_prefix("--"));
    let end = |c: char| !c.is_ascii_alphanumeric() && c != '-';
    let names: std::collections::BTreeSet<&str> =
        names.filter_map(|name| name.split(end).next()).filter(|name| *name != "help").collect();
    for free in ALLOWED_FLAGS {
        assert!(names.contains(free), "crdb start has no --{free}");
    }
    let unknown: Vec<&&str> = names
        .iter()
        .filter(|name| !ALLOWED_FLAGS.contains(name) && !is_reserved_flag(name))
        .collect();
    assert!(unknown.is_empty(), "neither free nor reserved: {unknown:?}");
    Ok(())
}

/// After the advice of the refusal is followed, no claim leaves the namespace in Terminating: not
/// that of a former node, not one without a store, and not if the cluster is paused.
#[tokio::test]
async fn a_released_cluster_does_not_block_its_namespace() -> Result<()> {
    let mut fixture = Fixture::new("terminating").await?;
    fixture.run(&[])?;
    fixture.create("c", spec(&[("a", 3)])).await?;
    fixture.settled("c").await?;
    let (code, text) = fixture.plugin(&["decommission", "n3", "-y"]).await?;
    assert_eq!(code, Some(0), "{text}");
    fixture.change("c", json!({"spec": {"reconcile": "Paused"}})).await?;
    let claims = fixture.api::<PersistentVolumeClaim>();
    let unused = serde_json::from_value(json!({
        "metadata": {"name": "unused", "labels": {"crdb.dev/cluster": "never-bootstrapped"}},
        "spec": {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1"}}},
    }))?;
    claims.create(&PostParams::default(), &unused).await?;
    let (params, dry_run) = (DeleteParams::default(), DeleteParams::default().dry_run());
    assert_refused(claims.delete("unused", &dry_run).await, "may hold data");

    fixture.change("c", json!({"metadata": {"labels": {"crdb.dev/release": "true"}}})).await?;
    let namespaces = Api::<Namespace>::all(fixture.client.clone());
    let delete = async || Ok(namespaces.delete(&fixture.namespace, &params).await?);
    fixture.until("the namespace is deleted", delete).await?;
    for claim in ["data-c-a-1-0", "data-c-a-3-0", "unused"] {
        fixture.until(claim, async || Ok(claims.delete(claim, &dry_run).await?)).await?;
    }
    Ok(())
}

#[tokio::test]
async fn a_cluster_that_never_bootstrapped_can_be_deleted() -> Result<()> {
    let fixture = Fixture::new("never-bootstrapped").await?;
    fixture.create("c", spec(&[("a", 1)])).await?;
    fixture.api::<CrdbCluster>().delete("c", &DeleteParams::default()).await?;
    Ok(())
}
