//! Reads the Secrets of the CrdbUsers for which a CA rotation waits.

use crdb_api::{CrdbUser, conditions};
use crdb_operator_core::observed::Credentials;
use crdb_operator_core::user::secret::is_own;
use k8s_openapi::api::core::v1::Secret;
use kube::api::ListParams;
use kube::core::DeserializeGuard;
use kube::{Api, Client, ResourceExt as _};

use super::encoding::decode_credentials;

/// Returns the certificates of a cluster's CrdbUsers, by name. One that is not LoginReady is left
/// out: its Secret may never be written, and it reports that itself.
pub(super) async fn read(
    client: &Client,
    namespace: &str,
    cluster: &str,
) -> Result<Vec<(String, Credentials)>, kube::Error> {
    let users = Api::<DeserializeGuard<CrdbUser>>::namespaced(client.clone(), namespace);
    let users = match users.list(&ListParams::default()).await {
        // The CRD is not installed.
        Err(kube::Error::Api(status)) if status.code == 404 => return Ok(Vec::new()),
        result => result?.items,
    };
    let (secrets, mut found) = (Api::<Secret>::namespaced(client.clone(), namespace), Vec::new());
    for user in users {
        let Ok(user) = user.0 else { continue };
        let list = user.status.as_ref().map_or(&[][..], |status| &status.conditions);
        if user.spec.cluster == cluster
            && user.metadata.deletion_timestamp.is_none()
            && [conditions::LOGIN_READY, conditions::READY]
                .iter()
                .any(|it| conditions::is_true(list, it))
            && let Some(secret) = secrets.get_opt(&user.secret_name()).await?
            && is_own(&user, &secret.metadata)
        {
            found.push((user.name_any(), decode_credentials(&secret)));
        }
    }
    Ok(found)
}
