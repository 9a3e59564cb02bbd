//! Reads and writes a cluster's TLS Secrets. [`crdb_operator_core::certificates`] decides what to
//! write, and states the invariants of a rotation.
//!
//! Invariants:
//! 1. Secrets are read by name and never listed. The contents of one that the spec names are read
//!    only if it has the cluster's label, because a user who may edit the spec need not have
//!    access to the other Secrets of the namespace.
//! 2. A write is a creation, or is conditional on the version that was read. No key is ever lost
//!    to a concurrent write.
//! 3. The Secrets have no owner. They are deleted only together with the cluster's volumes, and
//!    lack the instance label, by which Argo CD would prune them.

mod cert_manager;
mod encoding;
mod source;
mod users;

use crdb_api::v1alpha1::{CrdbCluster, TlsMode};
use crdb_api::{keys, names};
use crdb_operator_core::certificates::{Policy, next_write, refreshes};
use crdb_operator_core::observed::{Credentials, Observed, TlsProblem, TlsProblemKind, TlsSecrets};
use k8s_openapi::api::core::v1::{Pod, Secret};
use kube::api::{Api, DeleteParams, Patch, PatchParams, PostParams, Preconditions};
use kube::{Client, ResourceExt as _};
use serde_json::json;

use self::encoding::{Decoder, SecretKind};
pub(super) use self::encoding::{certificate, decode_credentials, decode_trust, tls_validity};
use self::source::SourceSecrets;
use super::context::{Context, now};
use super::error::Error;
use crate::fault::FaultPoint;

/// The maximum number of writes in one call of [`Certificates::converge`]. A whole rotation
/// without waits takes about twenty.
const WRITES_MAX: usize = 32;

/// The TLS Secrets of a cluster, as this reconcile last read or wrote them.
pub(super) struct Certificates<'a> {
    ctx: &'a Context,
    pub(super) policy: Policy,
    namespace: String,
    stored: [(SecretKind, Option<Secret>); 4],
    source: SourceSecrets,
    users: Vec<(String, Credentials)>,
    unwritable: Option<TlsProblem>,
}

impl<'a> Certificates<'a> {
    /// Reads the Secrets, and keeps cert-manager's Certificates as the mode needs them. Returns
    /// `None` for a cluster without certificates.
    pub(super) async fn read(
        ctx: &'a Context,
        cluster: &CrdbCluster,
        observed: &Observed,
    ) -> Result<Option<Certificates<'a>>, Error> {
        let policy = Policy::of(cluster, observed);
        let before = cluster.status.as_ref().and_then(|status| Some(status.tls.as_ref()?.mode));
        if before == Some(TlsMode::CertManager) && policy.as_ref().map(|it| it.tls.mode) != before {
            cert_manager::remove(&ctx.client, cluster).await?;
        }
        let Some(policy) = policy else { return Ok(None) };
        let namespace = cluster.namespace().unwrap_or_default();
        let api: Api<Secret> = Api::namespaced(ctx.client.clone(), &namespace);
        let (mut stored, mut unwritable) = (SecretKind::ALL.map(|kind| (kind, None)), None);
        for (kind, secret) in &mut stored {
            let name = kind.name(&policy.cluster);
            *secret = api.get_opt(&name).await?;
            if secret.take_if(|it| !is_ours(it, &policy.cluster)).is_some() {
                let message = format!(
                    "Secret {name} exists and lacks this cluster's labels: no certificate is \
                     issued until you remove it"
                );
                unwritable = Some(TlsProblem { kind: TlsProblemKind::NameConflict, message });
            }
            if let Some(secret) = secret {
                Box::pin(remove_instance_label(&api, secret, &policy.cluster)).await?;
            }
        }
        let source = SourceSecrets::read(&ctx.client, cluster, &policy).await?;
        Ok(Some(Certificates {
            ctx,
            policy,
            namespace,
            stored,
            source,
            users: Vec::new(),
            unwritable,
        }))
    }

    /// Makes all writes that are due, given the nodes' reports in `observed`, and leaves the
    /// result in `observed.secrets`.
    pub(super) async fn converge(&mut self, observed: &mut Observed) -> Result<(), Error> {
        let api: Api<Secret> = Api::namespaced(self.ctx.client.clone(), &self.namespace);
        let manager = Some(keys::MANAGER.to_owned());
        let params = PostParams { field_manager: manager, ..PostParams::default() };
        let [(_, ca), ..] = &self.stored;
        if ca.as_ref().is_some_and(|secret| decode_trust(secret).awaits_overlap()) {
            let (client, cluster) = (&self.ctx.client, &self.policy.cluster);
            self.users = Box::pin(users::read(client, &self.namespace, cluster)).await?;
        }
        let now = now().0.as_second();
        observed.secrets = Some(self.decode(now));
        for _ in 0..WRITES_MAX {
            let Some(write) = next_write(&self.policy, observed, now, &self.ctx.limits) else {
                break;
            };
            let kind = SecretKind::of(&write);
            let name = kind.name(&self.policy.cluster);
            let Some((_, stored)) = self.stored.iter_mut().find(|(it, _)| *it == kind) else {
                break;
            };
            let trust = observed.secrets.as_ref().and_then(|secrets| secrets.trust.as_ref());
            let encoded = encoding::encode(write, &self.policy.cluster, trust, stored.as_ref());
            tracing::info!(namespace = self.namespace, secret = name, "writing certificates");
            let written = match (encoded, stored.is_some()) {
                (Ok(secret), true) => refusal(api.replace(&name, &params, &secret).await)?,
                (Ok(secret), false) => refusal(api.create(&params, &secret).await)?,
                (Err(error), _) => Err(error.to_string()),
            };
            match written {
                Ok(secret) => *stored = Some(secret),
                Err(why) => {
                    let message = format!("cannot write Secret {name}: {why}");
                    self.unwritable = Some(TlsProblem { kind: TlsProblemKind::Unusable, message });
                }
            }
            self.ctx.fault.hit(FaultPoint::SecretWritten);
            observed.secrets = Some(self.decode(now));
        }
        Ok(())
    }

    /// Annotates the pods whose nodes lack the current certificates. A kubelet refreshes the
    /// volumes of a changed pod at once, and otherwise only every minute or two.
    pub(super) async fn refresh_pods(&self, observed: &Observed) -> Result<(), Error> {
        let pods: Api<Pod> = Api::namespaced(self.ctx.client.clone(), &self.namespace);
        for (slot, mark) in refreshes(observed, now().0.as_second(), &self.ctx.limits) {
            let patch = json!({"metadata": {"annotations": {keys::ANNOTATION_CERTIFICATES: mark}}});
            match pods.patch(&slot.pod(), &PatchParams::default(), &Patch::Merge(patch)).await {
                Err(kube::Error::Api(status)) if status.is_not_found() => {}
                outcome => drop(outcome?),
            }
        }
        Ok(())
    }

    fn decode(&self, now: i64) -> TlsSecrets {
        let [(_, ca), (_, node), (_, root), (_, bundle)] = &self.stored;
        let decoder = Decoder::new([ca, node, root].into_iter().flatten().chain(self.source.all()));
        TlsSecrets {
            trust: ca.as_ref().map(decode_trust),
            node: node.as_ref().map(|secret| decoder.credentials(secret)),
            root: root.as_ref().map(|secret| decoder.credentials(secret)),
            bundle: bundle.as_ref().map(|secret| decoder.credentials(secret).bundle),
            users: self.users.clone(),
            source: self.source.decode(&decoder, &self.policy, now),
            issuer_failure: self.source.issuer_failure(),
            unwritable: self.unwritable.clone(),
        }
    }
}

/// Removes the instance label that older operators put on a Secret.
async fn remove_instance_label(
    api: &Api<Secret>,
    secret: &mut Secret,
    cluster: &str,
) -> Result<(), Error> {
    if secret.labels().get(keys::LABEL_INSTANCE).is_none_or(|value| value != cluster) {
        return Ok(());
    }
    let (name, mut changed) = (secret.name_any(), secret.clone());
    changed.labels_mut().remove(keys::LABEL_INSTANCE);
    let params = PostParams { field_manager: Some(keys::MANAGER.to_owned()), dry_run: false };
    match refusal(api.replace(&name, &params, &changed).await)? {
        Ok(written) => *secret = written,
        // A policy that insists on the label must not stop renewals.
        Err(why) => tracing::warn!(secret = name, why, "cannot remove the instance label"),
    }
    Ok(())
}

/// Separates the API server's lasting refusal of a write, which the status reports, from the
/// errors after which the reconcile is repeated.
fn refusal(result: Result<Secret, kube::Error>) -> Result<Result<Secret, String>, Error> {
    match result {
        Ok(secret) => Ok(Ok(secret)),
        Err(kube::Error::Api(status)) if matches!(status.code, 404 | 409) => Err(Error::Conflict),
        Err(kube::Error::Api(status)) if matches!(status.code, 400 | 403 | 422) => {
            Ok(Err(status.message))
        }
        Err(error) => Err(error.into()),
    }
}

/// Whether the operator made a Secret for a cluster of this name.
pub(super) fn is_ours(secret: &Secret, cluster: &str) -> bool {
    let label = |key: &str| secret.labels().get(key).map(String::as_str);
    label(keys::LABEL_CLUSTER) == Some(cluster)
        && label(keys::LABEL_MANAGED_BY) == Some(keys::MANAGER)
}

/// Deletes the Secrets that the operator made for a cluster.
pub(super) async fn delete_secrets(client: &Client, cluster: &CrdbCluster) -> Result<(), Error> {
    if !cluster.spec.tls.is_enabled() {
        return Ok(());
    }
    let api: Api<Secret> =
        Api::namespaced(client.clone(), &cluster.namespace().unwrap_or_default());
    let cluster = cluster.name_any();
    for name in [names::node_secret, names::root_secret, names::bundle_secret, names::ca_secret] {
        let name = name(&cluster);
        let Some(secret) = api.get_opt(&name).await?.filter(|it| is_ours(it, &cluster)) else {
            continue;
        };
        let seen = Preconditions { uid: secret.uid(), resource_version: secret.resource_version() };
        let params = DeleteParams { preconditions: Some(seen), ..DeleteParams::default() };
        api.delete(&name, &params).await?;
    }
    Ok(())
}
