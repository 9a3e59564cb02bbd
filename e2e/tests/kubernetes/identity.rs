//! The operator changes only the objects that a spec requires it to.

use anyhow::{Context as _, Result, ensure};
use crdb_api::conditions;
use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::{Pod, Service};
use kube::ResourceExt as _;
use serde_json::{Value, json};

use crate::fixture::{
    Namespace, apply, environment, get, list, settled, step, until, with_diagnostics,
};
use crate::installation::{self, image, operator_pod, scale, wait_for_reconcile};
use crate::schedule::Access;
use crate::zones::{self, NAME, NAMESPACE};

/// The database serves without the operator, and a restarted operator changes nothing.
#[test]
fn an_operator_that_is_gone_and_comes_back_changes_no_pod() -> Result<()> {
    zones::exclusive(|| {
        let address = zones::sql()?;
        address.retry("DROP TABLE IF EXISTS alone")?;
        address.retry("CREATE TABLE alone (id INT PRIMARY KEY)")?;
        let before = zones::objects()?;
        let old = operator_pod()?;
        step("stop the operator", || scale(0))?;
        address.retry("UPSERT INTO alone (id) VALUES (1)")?;
        // The API server validates and accepts the spec without the operator.
        zones::declare()?;
        step("start the operator", || scale(1))?;
        let new = operator_pod()?;
        ensure!(new.uid() != old.uid(), "the operator's pod is the old one");
        step("it reconciles the database", || wait_for_reconcile(&new, NAMESPACE, NAME))?;
        zones::status()?;
        zones::ensure_same(&before, &zones::objects()?)?;
        let rows = address.retry("SELECT id FROM alone")?;
        ensure!(rows == ["1"], "{rows:?}");
        Ok(())
    })
}

fn one_node(name: &str, pool: &str) -> Result<Value> {
    let environment = environment()?;
    let (repository, version) = image(&environment.node_image)?;
    Ok(json!({
        "apiVersion": "crdb.dev/v1alpha1",
        "kind": "CrdbCluster",
        "metadata": {"name": name},
        "spec": {
            "version": version,
            "image": {"repository": repository},
            "profile": "Dev",
            "tls": {"mode": "Disabled"},
            "pools": [{"name": pool, "nodes": 1}],
        },
    }))
}

/// `prod` with pool `east-a` and `prod-east` with pool `a` ask for the same names: the second says
/// so and touches nothing, and the first goes on.
#[test]
fn two_clusters_whose_names_collide_do_not_touch_each_other() -> Result<()> {
    let _turn = installation::acquire(Access::OwnDatabase)?;
    let namespace = Namespace::new("e2e-collision")?;
    let namespace = namespace.name();
    with_diagnostics(namespace, || {
        apply(namespace, &one_node("prod", "east-a")?)?.run()?;
        step("the first of two colliding clusters is available", || settled(namespace, "prod"))?;
        let state = || -> Result<_> {
            let set: StatefulSet = get(namespace, "prod-east-a-1")?.context("the slot")?;
            let pods: Vec<Pod> = list(namespace, "")?;
            let pods: Vec<_> = pods.iter().map(|pod| (pod.name_any(), pod.uid())).collect();
            Ok((set.uid(), set.metadata.generation, set.spec, set.metadata.labels, pods))
        };
        let before = state()?;
        apply(namespace, &one_node("prod-east", "a")?)?.run()?;
        let status = step("the second one says that the names collide", || {
            until(namespace, "prod-east", "Degraded/NameConflict", |status| {
                conditions::find(&status.conditions, conditions::DEGRADED)
                    .is_some_and(|c| c.status == "True" && c.reason == "NameConflict")
            })
        })?;
        let degraded = conditions::find(&status.conditions, conditions::DEGRADED).context("set")?;
        for words in ["StatefulSet prod-east-a-1", "CrdbCluster prod"] {
            ensure!(degraded.message.contains(words), "{words} is not in {}", degraded.message);
        }
        ensure!(!conditions::is_true(&status.conditions, conditions::AVAILABLE), "{status:?}");
        let services: Vec<Service> = list(namespace, "crdb.dev/cluster=prod-east")?;
        ensure!(services.is_empty(), "the second cluster made {services:?}");
        ensure!(state()? == before, "was {before:?}, is {:?}", state()?);
        settled(namespace, "prod").map(drop)
    })
}
