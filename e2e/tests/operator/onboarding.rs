//! A stranger's first steps: the samples, `kubectl crdb create` and `kubectl crdb doctor`.

use std::path::Path;

use anyhow::{Context as _, Result};
use kube::ResourceExt as _;
use kube::api::{Api, ApiResource, DynamicObject, GroupVersionKind, Patch, PatchParams};
use serde_json::json;

use crate::control_plane;
use crate::fixture::{Fixture, spec};

/// The API server accepts every manifest in `dir`, and drops none of their fields.
async fn assert_accepted(fixture: &Fixture, dir: &str) -> Result<()> {
    let params = PatchParams::apply("e2e").validation_strict().dry_run();
    for entry in std::fs::read_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join(dir))? {
        let path = entry?.path();
        for document in std::fs::read_to_string(&path)?.split("\n---\n") {
            let object: DynamicObject = serde_yaml::from_str(document)?;
            let kind = GroupVersionKind::try_from(object.types.as_ref().context("a kind")?)?;
            let resource = ApiResource::from_gvk(&kind);
            let api: Api<DynamicObject> =
                Api::namespaced_with(fixture.client.clone(), &fixture.namespace, &resource);
            let applied = api.patch(&object.name_any(), &params, &Patch::Apply(&object)).await;
            applied.with_context(|| path.display().to_string())?;
        }
    }
    Ok(())
}

#[tokio::test]
async fn the_samples_and_the_manifests_of_earlier_releases_are_accepted() -> Result<()> {
    let fixture = Fixture::new("samples").await?;
    assert_accepted(&fixture, "../deploy/samples").await?;
    assert_accepted(&fixture, "../compat/operator/manifests").await
}

#[tokio::test]
async fn create_fits_the_machines_and_doctor_names_what_does_not_fit() -> Result<()> {
    let mut fixture = Fixture::new("onboarding").await?;
    fixture.run(&[])?;
    let class = json!({
        "apiVersion": "storage.k8s.io/v1", "kind": "StorageClass", "metadata": {"name": "only"},
        "provisioner": "example.com/disk", "volumeBindingMode": "WaitForFirstConsumer",
    });
    control_plane::apply(&fixture.client, &serde_json::from_value(class)?).await?;
    for zone in ["north-1", "north-2", "north-3"] {
        let labels =
            json!({"topology.kubernetes.io/region": "north", "topology.kubernetes.io/zone": zone});
        let metadata = json!({"name": zone, "labels": labels});
        let machine = json!({"apiVersion": "v1", "kind": "Node", "metadata": metadata});
        control_plane::apply(&fixture.client, &serde_json::from_value(machine)?).await?;
        // A new machine is tainted until its kubelet reports.
        let ready = Patch::Merge(json!({"spec": {"taints": null}}));
        let machines = Api::<k8s_openapi::api::core::v1::Node>::all(fixture.client.clone());
        machines.patch(zone, &PatchParams::default(), &ready).await?;
    }
    let (code, text) = fixture.plugin(&["create", "first", "--apply"]).await?;
    assert_eq!(code, Some(0), "{text}");
    let status = fixture.settled("first").await?;
    let zones: Vec<_> = status.node_rows.iter().filter_map(|row| row.zone.as_deref()).collect();
    assert_eq!(zones, ["north-1", "north-2", "north-3"]);

    // The API server has the rules of the profile.
    let (code, text) = fixture.plugin(&["create", "second", "--profile", "production"]).await?;
    assert_eq!(code, Some(0), "{text}");
    let secure: DynamicObject = serde_yaml::from_str(&text)?;
    let params = PatchParams::apply("e2e").validation_strict().dry_run();
    let clusters = fixture.api::<crdb_api::CrdbCluster>();
    let accepted = clusters.patch("second", &params, &Patch::Apply(&secure)).await?;
    assert!(accepted.spec.tls.is_enabled());

    let mut wrong = spec(&[]);
    wrong["topology"] = json!({"regions": [{"name": "r1", "zones": ["r1-a"]}]});
    wrong["pools"] = json!([{"name": "a", "region": "r1", "zone": "r1-a", "nodes": 1}]);
    wrong["reconcile"] = json!("Paused");
    fixture.create("wrong", wrong).await?;
    let (code, text) = fixture.plugin(&["doctor"]).await?;
    assert_eq!(code, Some(1), "{text}");
    for part in ["zone=r1-a, for pool a of wrong", "no default storage class", "node is admitted"] {
        assert!(text.contains(part), "{part} is not in {text}");
    }
    Ok(())
}
