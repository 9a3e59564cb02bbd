//! Reads the Secrets from which a cluster's CA or certificates come.

use std::time::{Duration, UNIX_EPOCH};

use crdb_api::v1alpha1::{CrdbCluster, TlsMode};
use crdb_api::{keys, names};
use crdb_operator_core::certificates::{Policy, check_external, check_imported};
use crdb_operator_core::observed::{
    Credentials, Holder, KeyPair, PrivateKey, Source, TlsProblem, TlsProblemKind,
};
use crdb_tls::{Authority, Server};
use k8s_openapi::api::core::v1::Secret;
use kube::{Api, Client, ResourceExt as _};

use super::cert_manager;
use super::encoding::{Decoder, bundle_pem, certificate, constrains_uris, key_pair};

/// The Secrets of the source that the mode names.
pub(super) enum SourceSecrets {
    Generated,
    Imported(Box<Secret>),
    External { node: Box<Secret>, root: Box<Secret>, issuer_failure: Option<String> },
    Unavailable(TlsProblem),
}

type Lookup = Result<Box<Secret>, TlsProblem>;

fn unusable(message: String) -> TlsProblem {
    TlsProblem { kind: TlsProblemKind::Unusable, message }
}

impl SourceSecrets {
    pub(super) async fn read(
        client: &Client,
        cluster: &CrdbCluster,
        policy: &Policy,
    ) -> Result<SourceSecrets, kube::Error> {
        let api = Api::namespaced(client.clone(), &cluster.namespace().unwrap_or_default());
        let tls = &policy.tls;
        let external = |node: Lookup, root: Lookup, issuer_failure| {
            Ok(SourceSecrets::External { node: node?, root: root?, issuer_failure })
        };
        let found =
            match (tls.mode, &tls.ca_secret_name, &tls.node_secret_name, &tls.root_secret_name) {
                (TlsMode::OperatorCA, None, ..) => Ok(SourceSecrets::Generated),
                (TlsMode::OperatorCA, Some(name), ..) => {
                    labelled(&api, policy, name, None).await?.map(SourceSecrets::Imported)
                }
                (TlsMode::UserProvided, _, Some(node), Some(root)) => external(
                    labelled(&api, policy, node, None).await?,
                    labelled(&api, policy, root, None).await?,
                    None,
                ),
                (TlsMode::CertManager, ..) if tls.issuer_ref.is_some() => {
                    let (node, of_node) =
                        issued(client, &api, cluster, policy, Holder::Node).await?;
                    let (root, of_root) =
                        issued(client, &api, cluster, policy, Holder::Root).await?;
                    external(node, root, of_node.or(of_root))
                }
                _ => Err(unusable("spec.tls names no source of certificates".to_owned())),
            };
        Ok(found.unwrap_or_else(SourceSecrets::Unavailable))
    }

    pub(super) fn issuer_failure(&self) -> Option<String> {
        match self {
            SourceSecrets::External { issuer_failure, .. } => issuer_failure.clone(),
            _ => None,
        }
    }

    pub(super) fn all(&self) -> Vec<&Secret> {
        match self {
            SourceSecrets::Imported(ca) => vec![ca],
            SourceSecrets::External { node, root, .. } => vec![node, root],
            SourceSecrets::Generated | SourceSecrets::Unavailable(_) => Vec::new(),
        }
    }

    /// Returns the source if its contents pass all checks, and otherwise the reason.
    pub(super) fn decode(&self, decoder: &Decoder, policy: &Policy, now: i64) -> Source {
        let blame = |secret: &Secret, why| unusable(format!("Secret {} {why}", secret.name_any()));
        let offered = |secret, holder| {
            external(secret, holder, decoder, policy, now).map_err(|why| blame(secret, why))
        };
        let checked = match self {
            SourceSecrets::Generated => Ok(Source::Generated),
            SourceSecrets::Imported(ca) => imported(ca, now).map_err(|why| blame(ca, why)),
            SourceSecrets::External { node, root, .. } => offered(node, Holder::Node)
                .and_then(|node| Ok(Source::External { node, root: offered(root, Holder::Root)? })),
            SourceSecrets::Unavailable(problem) => Err(problem.clone()),
        };
        checked.unwrap_or_else(Source::Unavailable)
    }
}

fn imported(secret: &Secret, now: i64) -> Result<Source, String> {
    let pair = key_pair(secret);
    let ca = Authority::from_pem(&pair.certificate_pem, &pair.key_pem)
        .map_err(|error| format!("has no usable CA in tls.crt and tls.key: {error}"))?;
    let pair =
        KeyPair { certificate: certificate(ca.certificate()), key: PrivateKey(pair.key_pem) };
    check_imported(pair, now).map(Source::Imported)
}

fn external(
    secret: &Secret,
    holder: Holder,
    decoder: &Decoder,
    policy: &Policy,
    now: i64,
) -> Result<Box<Credentials>, String> {
    let pair = key_pair(secret);
    pair.check().map_err(|error| format!("has no usable tls.crt and tls.key: {error}"))?;
    let offered = decoder.credentials(secret);
    check_external(policy, holder, &offered, now)?;
    // The verifier of the nodes also covers key usages and intermediate CAs.
    let refused = |error| format!("would be refused by the nodes: {error}");
    let server = Server::new(&bundle_pem(&offered.bundle), &pair).map_err(refused)?;
    let now = UNIX_EPOCH + Duration::from_secs(now.unsigned_abs());
    if holder == Holder::Node {
        for host in &policy.peer_hosts {
            server.check(&host.replace('*', "any"), now).map_err(refused)?;
        }
    } else {
        let chain = crdb_tls::CertificateInfo::parse_all(&pair.certificate_pem).map_err(refused)?;
        let chain: Vec<_> = chain.iter().map(|link| link.der().into()).collect();
        if !server.trusts(&chain, now) {
            return Err("has a certificate that is not valid for client authentication".to_owned());
        }
    }
    Ok(Box::new(offered))
}

/// Applies a holder's Certificate, and reads the Secret that cert-manager fills for it. Also
/// returns the reason why that Secret is outdated.
async fn issued(
    client: &Client,
    api: &Api<Secret>,
    cluster: &CrdbCluster,
    policy: &Policy,
    holder: Holder,
) -> Result<(Lookup, Option<String>), kube::Error> {
    let name = names::issued_certificate(&policy.cluster, holder.common_name());
    let waiting = format!("waiting for cert-manager to issue Certificate {name}");
    let pending = TlsProblem { kind: TlsProblemKind::Pending, message: waiting.clone() };
    let mut secret = labelled(api, policy, &name, Some(pending)).await?;
    let mut spec = policy.certificate_spec(holder);
    if secret.as_deref().is_ok_and(constrains_uris)
        && let Some(spec) = spec.as_object_mut()
    {
        // Nodes would refuse a certificate with the cluster's name.
        spec.remove("uris");
    }
    let failure = match cert_manager::apply(client, cluster, &name, spec).await {
        Ok(failure) => failure.map(|why| format!("{waiting}: {why}")),
        Err(problem) => return Ok((Err(problem), None)),
    };
    if let (Err(TlsProblem { kind: TlsProblemKind::Pending, message }), Some(failure)) =
        (&mut secret, &failure)
    {
        message.clone_from(failure);
    }
    Ok((secret, failure))
}

/// Reads a Secret if it has the cluster's label. `pending` replaces the problem of a missing one.
async fn labelled(
    api: &Api<Secret>,
    policy: &Policy,
    name: &str,
    pending: Option<TlsProblem>,
) -> Result<Lookup, kube::Error> {
    let missing = pending.unwrap_or_else(|| unusable(format!("Secret {name} does not exist")));
    let Some(found) = api.get_metadata_opt(name).await? else { return Ok(Err(missing)) };
    if found.labels().get(keys::LABEL_CLUSTER) != Some(&policy.cluster) {
        return Ok(Err(unusable(format!(
            "Secret {name} is not read, because it lacks this cluster's label: kubectl label \
             secret {name} {}={}",
            keys::LABEL_CLUSTER,
            policy.cluster
        ))));
    }
    let secret = api.get_opt(name).await?.filter(|secret| secret.uid() == found.uid());
    Ok(secret.map(Box::new).ok_or(missing))
}
