//! Changes a cluster's spec with a JSON patch.
//!
//! The patch is conditional on the resource version and retried on conflict, so concurrent commands
//! do not undo each other. A field that a GitOps tool or Helm manages is not changed, because the
//! tool would revert it.

use std::io::{IsTerminal as _, Write as _};

use crdb_api::v1alpha1::{Image, LoadBalancer, NodeDefaults, Power};
use crdb_api::{CrdbCluster, keys};
use kube::ResourceExt as _;
use kube::api::{Patch, PatchParams};
use serde_json::{Value, json};

use crate::cluster::ClusterHandle;
use crate::failure::Failure;
use crate::flags::ChangeFlags;

/// The maximum number of attempts for a patch that conflicts with other writes.
const ATTEMPTS: usize = 10;

/// The name prefixes of field managers that revert objects to their manifests.
const DEPLOYERS: [&str; 5] = ["argocd", "kustomize-controller", "helm-controller", "helm", "fleet"];

/// Applies the operations that `change` computes from the current object, and stores the result in
/// `handle`. Does nothing if there are no operations. `field` is the path below `spec` of what they
/// change, such as `loadBalancer.type`.
pub(crate) async fn patch(
    handle: &mut ClusterHandle,
    change_flags: &ChangeFlags,
    field: &str,
    change: impl Fn(&CrdbCluster) -> Result<Vec<Value>, Failure>,
) -> Result<(), Failure> {
    check_ownership(&handle.cluster, change_flags, field)?;
    send(handle, change_flags, change).await
}

/// Refuses to change a field that a deployment tool manages, unless `--force` is given.
pub(crate) fn check_ownership(
    cluster: &CrdbCluster,
    change_flags: &ChangeFlags,
    field: &str,
) -> Result<(), Failure> {
    let name = cluster.name_any();
    if !change_flags.force
        && let Some(manager) = deployment_manager(cluster, field)
    {
        return Err(Failure::refused(format!("spec.{field} of {name} is managed by {manager}"))
            .hint("change it in that tool's source manifest, or use --force"));
    }
    Ok(())
}

/// Works like [`patch`], but leaves [`check_ownership`] to the caller.
pub(crate) async fn send(
    handle: &mut ClusterHandle,
    change_flags: &ChangeFlags,
    change: impl Fn(&CrdbCluster) -> Result<Vec<Value>, Failure>,
) -> Result<(), Failure> {
    let name = handle.cluster.name_any();
    for _ in 0..ATTEMPTS {
        let mut operations = change(&handle.cluster)?;
        if operations.is_empty() {
            return Ok(());
        }
        let version = handle.cluster.resource_version();
        operations.insert(
            0,
            json!({"op": "replace", "path": "/metadata/resourceVersion", "value": version}),
        );
        let operations = serde_json::from_value(Value::Array(operations))
            .map_err(|error| Failure::new(format!("cannot build the patch: {error}")))?;
        let params = PatchParams {
            dry_run: change_flags.dry_run,
            field_manager: Some(keys::PLUGIN_MANAGER.to_owned()),
            ..PatchParams::default()
        };
        match handle.api.patch(&name, &params, &Patch::Json::<()>(operations)).await {
            Ok(changed) => {
                handle.cluster = changed;
                return Ok(());
            }
            // The object changed after it was read.
            Err(kube::Error::Api(status)) if status.is_conflict() => {}
            Err(error) => return Err(Failure::request("change the cluster", &error)),
        }
        let read = handle.api.get(&name).await;
        handle.cluster = read.map_err(|error| Failure::request("read the cluster", &error))?;
    }
    Err(Failure::new(format!("too many concurrent changes to {name}; try again")))
}

/// Returns the deployment tool whose manifest holds a spec field, if any.
fn deployment_manager(cluster: &CrdbCluster, field: &str) -> Option<String> {
    let owned: String = field.split('.').map(|name| format!("/f:{name}")).collect();
    cluster.metadata.managed_fields.iter().flatten().find_map(|entry| {
        let manager = entry.manager.clone()?;
        entry.fields_v1.as_ref()?.0.pointer(&format!("/f:spec{owned}"))?;
        // Unlike a server-side apply, a create also owns the fields that were defaulted.
        let is_written = entry.operation.as_deref() == Some("Apply") || is_written(cluster, field);
        (is_written && DEPLOYERS.iter().any(|tool| manager.starts_with(tool))).then_some(manager)
    })
}

/// Whether a manifest set a field: it is in the last applied one, or else is not the default.
fn is_written(cluster: &CrdbCluster, field: &str) -> bool {
    let pointer = format!("/{}", field.replace('.', "/"));
    let applied = cluster.annotations().get("kubectl.kubernetes.io/last-applied-configuration");
    if let Some(manifest) = applied.and_then(|text| serde_json::from_str::<Value>(text).ok()) {
        return manifest.pointer(&format!("/spec{pointer}")).is_some();
    }
    let defaults = json!({
        "image": Image::default(),
        "loadBalancer": LoadBalancer::default(),
        "nodeDefaults": NodeDefaults::default(),
        "power": Power::default(),
    });
    json!(cluster.spec).pointer(&pointer) != defaults.pointer(&pointer)
}

/// Asks for confirmation on the terminal. Without a terminal, `-y` is required.
pub(crate) fn confirm(question: &str, change_flags: &ChangeFlags) -> Result<(), Failure> {
    if change_flags.yes || change_flags.dry_run {
        return Ok(());
    }
    if !std::io::stdin().is_terminal() {
        return Err(Failure::usage("cannot ask for confirmation without a terminal")
            .hint("pass -y to confirm"));
    }
    // Wait for the answer even if the prompt cannot be written.
    drop(std::io::stderr().write_all(format!("{question} [y/N] ").as_bytes()));
    let mut answer = String::new();
    let read = std::io::stdin().read_line(&mut answer);
    read.map_err(|error| Failure::new(format!("cannot read the answer: {error}")))?;
    match answer.trim().to_lowercase().as_str() {
        "y" | "yes" => Ok(()),
        _ => Err(Failure::refused("cancelled; nothing was changed")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::tests::from_yaml;
    use crate::status::tests::HEALTHY;

    #[test]
    fn fields_managed_by_deployment_tools_are_detected() {
        let fields = "managedFields: [{manager: argocd-controller, operation: Apply, \
                      fieldsV1: {'f:spec': {'f:pools': {}}}}, {manager: kubectl, operation: Update, \
                      fieldsV1: {'f:spec': {'f:decommission': {}}}}]}";
        let cluster =
            from_yaml(&HEALTHY.replace("generation: 1}", &format!("generation: 1, {fields}")));
        assert_eq!(deployment_manager(&cluster, "pools").as_deref(), Some("argocd-controller"));
        assert_eq!(deployment_manager(&cluster, "decommission"), None);
        assert_eq!(deployment_manager(&from_yaml(HEALTHY), "pools"), None);
    }

    #[test]
    fn a_defaulted_field_is_not_managed_by_the_tool_that_created_the_object() {
        let manager = |operation: &str, more: &str, field: &str| {
            let fields = format!(
                "generation: 1, {more} managedFields: [{{manager: helm, operation: {operation}, \
                 fieldsV1: {{'f:spec': {{'f:upgrade': {{}}, 'f:power': {{}}, \
                 'f:loadBalancer': {{'f:type': {{}}}}}}}}}}]}}"
            );
            deployment_manager(&from_yaml(&HEALTHY.replace("generation: 1}", &fields)), field)
        };
        assert_eq!(manager("Update", "", "upgrade.restartRequest"), None);
        assert_eq!(manager("Update", "", "loadBalancer.type"), None);
        assert_eq!(manager("Update", "", "power"), None);
        assert!(manager("Apply", "", "loadBalancer.type").is_some());
        let applied = r#"annotations: {kubectl.kubernetes.io/last-applied-configuration:
            '{"spec": {"loadBalancer": {"type": "Service"}}}'},"#;
        assert!(manager("Update", applied, "loadBalancer.type").is_some());
    }
}
