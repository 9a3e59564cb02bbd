//! Access to a cluster for other controllers: its admin API, its volumes, and certificates for
//! its users.

use std::collections::BTreeMap;
use std::time::Duration;

use crdb_api::conditions;
use crdb_api::names::{self, SlotName};
use crdb_api::v1alpha1::CrdbCluster;
use crdb_operator_core::observed::{KeyPair, PrivateKey, TlsSecrets, Trust, Validity, VolumeView};
use crdb_proto::admin::SiteRecordsRequest;
use crdb_proto::admin::admin_client::AdminClient;
use crdb_tls::{Authority, CertificateInfo, Subject};
use k8s_openapi::api::core::v1::Secret;
use kube::{Api, ResourceExt as _};
use tokio::time::Instant;
use tonic::transport::Channel;

use super::certificates::{certificate, decode_credentials, decode_trust, is_ours, tls_validity};
use super::context::Context;
use super::observe::{ClusterRef, claims, read_objects, volume_view};
use super::state::ClusterKey;
use crate::admin::{decode_records, describe_status};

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
    admin_client_with(ctx, cluster, ctx.limits.call_timeout).await
}

/// Connects like [`admin_client`], for calls with another timeout.
pub(crate) async fn admin_client_with(
    ctx: &Context,
    cluster: &CrdbCluster,
    timeout: Duration,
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
        match ctx.admin.verified_client(&node, timeout).await {
            Ok(client) => return Ok(client),
            Err(error) => problem = error.to_string(),
        }
    }
    Err(AccessError::Unavailable(problem))
}

/// Checks the status of a site that calls itself the coordinator against the database. The status
/// is outdated after the operator was down, and while the spec is invalid.
pub(crate) async fn confirm_coordinator(
    ctx: &Context,
    cluster: &CrdbCluster,
) -> Result<(), String> {
    let (Some(spec), Some(status)) = (&cluster.spec.multi_cluster, &cluster.status) else {
        return Ok(());
    };
    let key = ClusterKey::of(cluster);
    let confirmed = ctx.clusters.with(&key, |state| state.coordinator_confirmed_at);
    if !cluster.is_coordinator()
        || !conditions::is_true(&status.conditions, conditions::AVAILABLE)
        || confirmed.is_some_and(|at| at.elapsed() < ctx.limits.site_poll_interval)
    {
        return Ok(());
    }
    let unknown = |why| format!("cannot read which site is the coordinator: {why}");
    let client = Box::pin(admin_client(ctx, cluster)).await;
    let mut client = client.map_err(|error| unknown(error.to_string()))?;
    let found = client.site_records(SiteRecordsRequest {}).await;
    let found = found.map_err(|error| unknown(describe_status(&error)))?;
    let coordinator = decode_records(found.into_inner())?.shared.body.coordinator;
    if coordinator != spec.site {
        return Err(format!(
            "this site's status is outdated: {coordinator} is the coordinator now"
        ));
    }
    ctx.clusters.with(&key, |state| state.coordinator_confirmed_at = Some(Instant::now()));
    Ok(())
}

/// Reads the volume claims that a cluster of this name has, or would adopt.
pub(crate) async fn volumes(
    ctx: &Context,
    namespace: &str,
    name: &str,
) -> Result<BTreeMap<SlotName, VolumeView>, kube::Error> {
    let found = claims(&ctx.client, &ClusterRef { name, namespace, uid: "" }).await?;
    Ok(found.into_iter().map(|(slot, claim)| (slot, volume_view(&claim))).collect())
}

/// Reads the CAs of a cluster, if it has any.
pub(crate) async fn trust(
    ctx: &Context,
    cluster: &CrdbCluster,
) -> Result<Option<Trust>, kube::Error> {
    let status = cluster.status.as_ref().and_then(|status| status.tls.as_ref());
    if !cluster.spec.tls.is_enabled() && status.is_none() {
        return Ok(None);
    }
    match secret(ctx, cluster, names::ca_secret).await {
        Ok(found) => Ok(Some(decode_trust(&found)).filter(|trust| !trust.bundle().is_empty())),
        Err(AccessError::Unavailable(_)) => Ok(None),
        Err(AccessError::Kube(error)) => Err(*error),
    }
}

/// Decodes the client certificate of a Secret. Its issuer is sought among the CAs of that Secret.
pub(crate) fn client_certificate(secret: &Secret) -> Option<KeyPair> {
    decode_credentials(secret).pair
}

/// Issues a certificate and a new key for `user`, with the CA that all nodes trust.
pub(crate) fn issue(
    trust: Option<&Trust>,
    cluster_name: Option<&str>,
    user: &str,
    validity: Validity,
) -> Result<KeyPair, crdb_tls::Error> {
    let signer = trust.and_then(|it| it.current.certificates.first().zip(it.current.key.as_ref()));
    let (ca, key) = signer.expect("a certificate is planned only if there is a signer");
    let subject = Subject::Client { user: user.to_owned() };
    let pair = Authority::from_pem(&ca.pem, &key.0)?.issue_for(
        cluster_name,
        &subject,
        tls_validity(validity),
    )?;
    let certificate = certificate(&CertificateInfo::parse_first(&pair.certificate_pem)?);
    Ok(KeyPair { certificate, key: PrivateKey(pair.key_pem) })
}
