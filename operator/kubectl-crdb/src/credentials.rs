//! Reads a cluster's certificates from its Secrets, with the caller's permissions.

use std::time::{Duration, SystemTime};

use crdb_api::keys::{SECRET_CA, SECRET_CERTIFICATE, SECRET_KEY};
use crdb_api::names;
use crdb_api::v1alpha1::{PeerSecurity, TlsMode};
use crdb_tls::{Authority, KeyPair, Subject, Validity};
use k8s_openapi::api::core::v1::Secret;
use kube::{Api, ResourceExt as _};

use crate::cluster::ClusterHandle;
use crate::failure::Failure;
use crate::staleness;

/// The time by which a certificate is backdated, for clocks that are behind.
const BACKDATE: Duration = Duration::from_secs(300);

/// The CAs that vouch for the nodes, and a client's certificate.
pub(crate) struct Credentials {
    pub(crate) ca: String,
    pub(crate) identity: KeyPair,
}

/// Returns the connections that the cluster's nodes accept, according to its status.
pub(crate) fn peers(handle: &ClusterHandle) -> PeerSecurity {
    let tls = handle.cluster.status.as_ref().and_then(|status| status.tls.as_ref());
    tls.map_or(PeerSecurity::Plaintext, |tls| tls.peers)
}

async fn read(handle: &ClusterHandle, name: fn(&str) -> String) -> Result<Credentials, Failure> {
    let name = name(&handle.cluster.name_any());
    let secrets: Api<Secret> = Api::namespaced(handle.client.clone(), &handle.namespace);
    let secret = secrets.get_opt(&name).await;
    let secret =
        secret.map_err(|error| Failure::request(&format!("read Secret {name}"), &error))?;
    let data = secret.and_then(|secret| secret.data).ok_or_else(|| {
        Failure::new(format!("Secret {name} does not exist"))
            .hint("'kubectl crdb status' shows why, in the condition CertificatesValid")
    })?;
    let entry = |key: &str| {
        data.get(key).map(|bytes| String::from_utf8_lossy(&bytes.0).into()).unwrap_or_default()
    };
    let identity =
        KeyPair { certificate_pem: entry(SECRET_CERTIFICATE), key_pem: entry(SECRET_KEY) };
    Ok(Credentials { ca: entry(SECRET_CA), identity })
}

/// Reads the certificate of root that the operator maintains.
pub(crate) async fn root(handle: &ClusterHandle) -> Result<Credentials, Failure> {
    read(handle, names::root_secret).await
}

/// Reads the CAs that vouch for the nodes.
pub(crate) async fn ca_bundle(handle: &ClusterHandle) -> Result<String, Failure> {
    Ok(read(handle, names::bundle_secret).await?.ca)
}

/// Issues a certificate for `user` with the cluster's CA. It ends no later than the CA.
pub(crate) async fn issue(
    handle: &ClusterHandle,
    user: &str,
    lifetime: Option<Duration>,
) -> Result<KeyPair, Failure> {
    let tls = &handle.cluster.spec.tls;
    if tls.mode != TlsMode::OperatorCA {
        let text = format!("the operator has no CA in tls.mode {:?}", tls.mode);
        return Err(Failure::refused(text).hint(match tls.mode {
            TlsMode::Disabled => "set spec.tls.mode to OperatorCA",
            _ => {
                "ask the cluster's issuer for a client certificate whose common name is the user, \
                  and whose URI name is status.tls.clusterName"
            }
        }));
    }
    let signer = read(handle, names::ca_secret).await?.identity;
    let ca = Authority::from_pem(&signer.certificate_pem, &signer.key_pem).map_err(|error| {
        Failure::new(format!("the cluster's CA cannot sign: {error}"))
            .hint("'kubectl crdb cert list' shows whether a new CA is about to be used")
    })?;
    let lifetime = lifetime.unwrap_or(Duration::from_secs(tls.certificate_lifetime().into()));
    let (now, ca_end) = (SystemTime::from(staleness::now()), ca.certificate().not_after);
    let not_after = now.checked_add(lifetime).map_or(ca_end, |end| end.min(ca_end));
    let validity = Validity { not_before: now - BACKDATE, not_after };
    let status = handle.cluster.status.as_ref().and_then(|status| status.tls.as_ref());
    let name = status.and_then(|tls| tls.cluster_name.as_deref());
    ca.issue_for(name, &Subject::Client { user: user.to_owned() }, validity)
        .map_err(|error| Failure::new(error.to_string()))
}
