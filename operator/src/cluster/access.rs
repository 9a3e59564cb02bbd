//! Access to a cluster for other controllers: its admin API, and certificates for its users.

#![expect(dead_code, reason = "the controller of users is not written yet")]

use crdb_api::names;
use crdb_api::v1alpha1::{CrdbCluster, TlsMode};
use crdb_operator_core::certificates::validity;
use crdb_operator_core::observed::{TlsSecrets, Validity};
use crdb_proto::admin::admin_client::AdminClient;
use crdb_tls::{Authority, CertificateInfo, KeyPair, Subject};
use k8s_openapi::api::core::v1::Secret;
use kube::{Api, ResourceExt as _};
use tonic::transport::Channel;

use super::certificates::{
    bundle_pem, decode_credentials, decode_trust, is_ours, tls_validity, validity_of,
};
use super::context::{Context, now};
use super::observe::{ClusterRef, read_objects};

/// The error for a cluster that cannot be used at the moment.
#[derive(Debug, thiserror::Error)]
pub(crate) enum AccessError {
    /// The API server failed or refused a request.
    #[error("Kubernetes API: {}", super::error::api_message(.0))]
    Kube(#[source] Box<kube::Error>),
    /// No node responds, or a certificate is missing.
    #[error("{0}")]
    Unavailable(String),
}

impl From<kube::Error> for AccessError {
    fn from(error: kube::Error) -> AccessError {
        AccessError::Kube(Box::new(error))
    }
}

/// Reads one of the Secrets that the operator made for a cluster.
async fn secret(
    ctx: &Context,
    cluster: &CrdbCluster,
    name: fn(&str) -> String,
) -> Result<Secret, AccessError> {
    let api = Api::namespaced(ctx.client.clone(), &cluster.namespace().unwrap_or_default());
    let name = name(&cluster.name_any());
    let found = api.get_opt(&name).await?.filter(|it| is_ours(it, &cluster.name_any()));
    found.ok_or_else(|| AccessError::Unavailable(format!("Secret {name} does not exist yet")))
}

/// Connects to the admin API of a ready node, as root if the node has certificates. Each call has
/// the timeout `Limits::call_timeout`.
pub(crate) async fn admin_client(
    ctx: &Context,
    cluster: &CrdbCluster,
) -> Result<AdminClient<Channel>, AccessError> {
    let (name, namespace) = (cluster.name_any(), cluster.namespace().unwrap_or_default());
    let uid = cluster.uid().unwrap_or_default();
    let reference = ClusterRef { name: &name, namespace: &namespace, uid: &uid };
    let mut observed = read_objects(&ctx.client, &reference, &ctx.limits).await?;
    if observed.slots.values().any(|view| view.security.has_certificates()) {
        let root = Some(decode_credentials(&secret(ctx, cluster, names::root_secret).await?));
        observed.secrets = Some(TlsSecrets { root, ..TlsSecrets::default() });
    }
    let mut problem = format!("no node of cluster {name} is ready");
    for (slot, view) in &observed.slots {
        let is_ready = view.pod.as_ref().is_some_and(|pod| pod.ready && !pod.terminating);
        let Some(node) = ctx.admin.target(&namespace, slot, &observed).filter(|_| is_ready) else {
            continue;
        };
        match ctx.admin.verified_client(&node).await {
            Ok(client) => return Ok(client),
            Err(error) => problem = error.to_string(),
        }
    }
    Err(AccessError::Unavailable(problem))
}

/// Returns the CAs that clients must trust. The bundle changes twice in a CA rotation, and clients
/// have `tls.caOverlapSeconds` to get the first change.
pub(crate) async fn ca_bundle(ctx: &Context, cluster: &CrdbCluster) -> Result<String, AccessError> {
    Ok(bundle_pem(&decode_credentials(&secret(ctx, cluster, names::bundle_secret).await?).bundle))
}

/// The issuer of client certificates, with the CA that all nodes of a cluster trust.
pub(crate) struct ClientIssuer {
    authority: Authority,
    /// The validity of a certificate that is issued now.
    validity: Validity,
    now: i64,
}

impl ClientIssuer {
    /// Reads the CA. Fails unless the mode is OperatorCA.
    pub(crate) async fn read(
        ctx: &Context,
        cluster: &CrdbCluster,
    ) -> Result<ClientIssuer, AccessError> {
        let (tls, now) = (&cluster.spec.tls, now().0.as_second());
        let unavailable = |text: &str| AccessError::Unavailable(text.to_owned());
        if tls.mode != TlsMode::OperatorCA {
            return Err(unavailable("client certificates are issued only in tls.mode OperatorCA"));
        }
        let current = decode_trust(&secret(ctx, cluster, names::ca_secret).await?).current;
        let (Some(ca), Some(key)) = (current.signer(now), &current.key) else {
            return Err(unavailable("the cluster's new CA is not in use yet"));
        };
        let validity = validity(tls.certificate_lifetime(), Some(ca.validity), now, &ctx.limits);
        let authority = Authority::from_pem(&ca.pem, &key.0);
        let authority = authority.map_err(|error| unavailable(&error.to_string()))?;
        Ok(ClientIssuer { authority, validity, now })
    }

    /// Issues a certificate and a new key for `user`.
    pub(crate) fn issue(&self, user: &str) -> Result<KeyPair, crdb_tls::Error> {
        let subject = Subject::Client { user: user.to_owned() };
        self.authority.issue(&subject, tls_validity(self.validity))
    }

    /// Whether `pair` can stay: it is intact, of `user` and of the current CA, and not due for
    /// renewal. In a CA rotation the answer changes `tls.caOverlapSeconds` before the nodes refuse
    /// the certificate.
    pub(crate) fn is_current(&self, user: &str, pair: &KeyPair) -> bool {
        let info = pair.check().and_then(|()| CertificateInfo::parse_first(&pair.certificate_pem));
        info.is_ok_and(|info| {
            let old = validity_of(&info);
            let is_due = self.now >= old.renewal_time() && self.validity.not_after > old.not_after;
            info.common_name == user && info.is_signed_by(self.authority.certificate()) && !is_due
        })
    }
}
