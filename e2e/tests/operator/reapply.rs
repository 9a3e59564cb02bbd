//! Reapplying an old manifest, with helm or kubectl, does not undo a decommission.

use std::path::PathBuf;

use anyhow::{Context as _, Result, ensure};
use crdb_api::v1alpha1::CrdbCluster;
use kube::api::{Api, ApiResource, DynamicObject, PostParams};
use serde_json::json;

use crate::control_plane;
use crate::fixture::{Fixture, spec};

#[tokio::test]
async fn two_decommissions_survive_helm_and_kubectl_apply() -> Result<()> {
    let mut fixture = Fixture::new("reapplied").await?;
    fixture.run(&[])?;
    let chart = tempfile::tempdir()?;
    let manifest = json!({
        "apiVersion": "crdb.dev/v1alpha1",
        "kind": "CrdbCluster",
        "metadata": {"name": "prod"},
        "spec": spec(&[("a", 5)]),
    });
    std::fs::create_dir(chart.path().join("templates"))?;
    std::fs::write(chart.path().join("templates/db.yaml"), serde_yaml::to_string(&manifest)?)?;
    std::fs::write(chart.path().join("Chart.yaml"), "{apiVersion: v2, name: db, version: 1.0.0}")?;

    let helm = PathBuf::from(std::env::var_os("CRDB_E2E_HELM").context("CRDB_E2E_HELM is unset")?);
    let kubeconfig = control_plane::running().await?.kubeconfig("admin");
    let cache = tempfile::tempdir()?;
    let run = async |tool: &str, line: &str| {
        let mut command = tokio::process::Command::new(helm.with_file_name(tool));
        command.args(line.split(' ')).args(["--namespace", &fixture.namespace]);
        command.env("KUBECONFIG", &kubeconfig).env("KUBECACHEDIR", cache.path());
        let output = command.current_dir(chart.path()).output().await?;
        ensure!(output.status.success(), "{tool} {line}: {output:?}");
        Ok(())
    };
    run("helm", "install db .").await?;
    fixture.settled("prod").await?;
    for node in ["node-2", "node-4"] {
        let (code, text) = fixture.plugin(&["decommission", node, "-y"]).await?;
        assert_eq!(code, Some(0), "{text}");
    }
    let clusters = fixture.api::<CrdbCluster>();
    let intended = clusters.get("prod").await?.spec;
    assert_eq!(intended.decommission.len(), 2);
    for (tool, line) in [
        ("helm", "upgrade db . --server-side=true"),
        // Client-side apply, as in helm 3.
        ("helm", "upgrade db . --server-side=false"),
        ("kubectl", "apply --filename=templates"),
        ("kubectl", "apply --filename=templates --server-side"),
    ] {
        run(tool, line).await?;
        assert_eq!(clusters.get("prod").await?.spec, intended, "after {tool} {line}");
    }
    Ok(())
}

/// Argo CD and Helm 3 create objects without server-side apply, and so own the defaults too. Flux
/// takes over the fields of every manager whose name begins with `kubectl`.
#[tokio::test]
async fn the_plugin_changes_what_no_manifest_holds_under_a_name_that_flux_spares() -> Result<()> {
    let fixture = Fixture::new("gitops").await?;
    let object: DynamicObject = serde_json::from_value(json!({
        "apiVersion": "crdb.dev/v1alpha1", "kind": "CrdbCluster",
        "metadata": {"name": "prod"}, "spec": spec(&[("a", 3)]),
    }))?;
    let resource = ApiResource::erase::<CrdbCluster>(&());
    let api = Api::<DynamicObject>::namespaced_with(fixture.client.clone(), "gitops", &resource);
    let params = PostParams { field_manager: Some("argocd-controller".into()), dry_run: false };
    api.create(&params, &object).await?;
    for (command, expected) in [("restart", 0), ("lb switch envoy", 0), ("scale a=4", 3)] {
        let args: Vec<&str> = command.split(' ').chain(["-y", "--wait=false"]).collect();
        let (code, text) = fixture.plugin(&args).await?;
        assert_eq!(code, Some(expected), "{command}: {text}");
    }
    let entries = api.get("prod").await?.metadata.managed_fields.unwrap_or_default();
    let managers: Vec<String> = entries.into_iter().filter_map(|entry| entry.manager).collect();
    assert!(
        managers.len() == 2 && !managers.iter().any(|it| it.starts_with("kubectl")),
        "{managers:?}"
    );
    Ok(())
}
