//! Writes cert-manager's Certificate objects. Their kind is not watched, because it may not exist.

use crdb_api::v1alpha1::CrdbCluster;
use crdb_api::{keys, names};
use crdb_operator_core::observed::{Holder, TlsProblem, TlsProblemKind};
use kube::api::{
    Api, ApiResource, DeleteParams, DynamicObject, GroupVersionKind, Patch, PatchParams,
};
use kube::{Client, Resource as _, ResourceExt as _};
use serde_json::{Value, json};

fn api(client: &Client, cluster: &CrdbCluster) -> Api<DynamicObject> {
    let kind = GroupVersionKind::gvk("cert-manager.io", "v1", "Certificate");
    let namespace = cluster.namespace().unwrap_or_default();
    Api::namespaced_with(client.clone(), &namespace, &ApiResource::from_gvk(&kind))
}

/// Returns whether a Certificate was made for this cluster, or `None` if there is none.
async fn is_ours(
    api: &Api<DynamicObject>,
    cluster: &CrdbCluster,
    name: &str,
) -> Result<Option<bool>, kube::Error> {
    match api.get(name).await {
        Ok(found) => {
            let labels = keys::cluster_labels(&cluster.name_any());
            Ok(Some(labels.iter().all(|(key, value)| found.labels().get(key) == Some(value))))
        }
        Err(kube::Error::Api(status)) if status.code == 404 => Ok(None),
        Err(error) => Err(error),
    }
}

/// Applies a Certificate. Returns cert-manager's reason if it is not ready or cannot be renewed.
pub(super) async fn apply(
    client: &Client,
    cluster: &CrdbCluster,
    name: &str,
    spec: Value,
) -> Result<Option<String>, TlsProblem> {
    let failed = |error: kube::Error| match error {
        kube::Error::Api(status) if status.code == 404 => TlsProblem {
            kind: TlsProblemKind::CertManagerMissing,
            message: "cert-manager is not installed: the API server has no kind Certificate in \
                      cert-manager.io/v1. Install it, or choose another tls.mode"
                .to_owned(),
        },
        error => {
            let why = crate::cluster::error::api_message(&error);
            let message = format!("cannot write Certificate {name}: {why}");
            TlsProblem { kind: TlsProblemKind::Unusable, message }
        }
    };
    let api = api(client, cluster);
    if is_ours(&api, cluster, name).await.map_err(failed)? == Some(false) {
        let message = format!("Certificate {name} exists and lacks this cluster's labels");
        return Err(TlsProblem { kind: TlsProblemKind::NameConflict, message });
    }
    let object = json!({
        "apiVersion": "cert-manager.io/v1",
        "kind": "Certificate",
        "metadata": {
            "name": name,
            "labels": keys::cluster_labels(&cluster.name_any()),
            "ownerReferences": Vec::from_iter(cluster.controller_owner_ref(&())),
        },
        "spec": spec,
    });
    let params = PatchParams::apply(keys::MANAGER).force();
    let stored = api.patch(name, &params, &Patch::Apply(object)).await.map_err(failed)?;
    let conditions = stored.data.pointer("/status/conditions").and_then(Value::as_array);
    // The condition Issuing is False only after a failure, and absent after a success.
    let failed = conditions.into_iter().flatten().filter(|it| it["status"] == "False");
    let messages = Vec::from_iter(failed.map(|it| it["message"].as_str().unwrap_or_default()));
    Ok((!messages.is_empty()).then(|| messages.join("; ")))
}

/// Deletes the cluster's Certificates, after a change of the mode.
pub(super) async fn remove(client: &Client, cluster: &CrdbCluster) -> Result<(), kube::Error> {
    let api = api(client, cluster);
    for holder in Holder::ALL {
        let name = names::issued_certificate(&cluster.name_any(), holder.common_name());
        if is_ours(&api, cluster, &name).await? == Some(true) {
            api.delete(&name, &DeleteParams::default()).await?;
        }
    }
    Ok(())
}
