//! Looks for the certificates of a deleted cluster whose claims do not record its security.

use crdb_api::v1alpha1::CrdbCluster;
use crdb_api::{keys, names};
use crdb_operator_core::observed::Observed;
use k8s_openapi::api::core::v1::Secret;
use kube::{Api, Client, ResourceExt as _};

/// Whether a cluster without TLS is about to adopt stores, and the nodes' Secret was kept with
/// them.
pub(super) async fn has_certificates(
    client: &Client,
    cluster: &CrdbCluster,
    observed: &Observed,
) -> Result<bool, kube::Error> {
    let mut stores = observed.volumes.values().filter(|volume| volume.may_hold_member());
    let is_unmarked = stores.any(|it| it.mark.cluster_id.is_some() && it.mark.security.is_none());
    if cluster.spec.tls.is_enabled() || !observed.slots.is_empty() || !is_unmarked {
        return Ok(false);
    }
    let (name, namespace) = (cluster.name_any(), cluster.namespace().unwrap_or_default());
    let secrets: Api<Secret> = Api::namespaced(client.clone(), &namespace);
    let secret = secrets.get_metadata_opt(&names::node_secret(&name)).await?;
    Ok(secret.is_some_and(|it| it.labels().get(keys::LABEL_CLUSTER) == Some(&name)))
}
