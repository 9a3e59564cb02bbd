//! Reads the Certificate of cert-manager that the operator has written for the nodes.

use crdb_api::v1alpha1::CrdbCluster;
use crdb_api::{keys, names};
use crdb_operator_core::observed::{CertificateRequest, Holder};
use kube::api::{Api, ApiResource, DynamicObject, GroupVersionKind};
use kube::{Client, ResourceExt as _};

/// Returns the Certificate's issuer and names, if it exists and is the cluster's.
pub(super) async fn read(
    client: &Client,
    cluster: &CrdbCluster,
) -> Result<Option<CertificateRequest>, kube::Error> {
    let (cluster, namespace) = (cluster.name_any(), cluster.namespace().unwrap_or_default());
    let kind = GroupVersionKind::gvk("cert-manager.io", "v1", "Certificate");
    let api: Api<DynamicObject> =
        Api::namespaced_with(client.clone(), &namespace, &ApiResource::from_gvk(&kind));
    match api.get(&names::issued_certificate(&cluster, Holder::Node.common_name())).await {
        Ok(found) if found.labels().get(keys::LABEL_CLUSTER) == Some(&cluster) => {
            Ok(found.data.get("spec").and_then(CertificateRequest::of))
        }
        Ok(_) => Ok(None),
        // Without cert-manager the response is not a typed Status, so only its code is usable.
        Err(kube::Error::Api(status)) if status.code == 404 => Ok(None),
        Err(error) => Err(error),
    }
}
