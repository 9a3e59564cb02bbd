//! The certificates of the fake nodes, and the TLS in front of their admin servers.
//!
//! A node gets its Secret when its pod starts and when the pod is annotated, but never
//! periodically, so a missing annotation fails a test.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{SystemTime, UNIX_EPOCH};

use anyhow::{Context as _, Result, ensure};
use crdb_api::keys;
use crdb_proto::admin::{Certificate, CertificateBinding, CertificatesResponse};
use crdb_tls::{CertificateInfo, KeyPair, Protocol, Server, Unnamed};
use futures::{Stream, stream};
use k8s_openapi::api::core::v1::{Pod, Secret};
use k8s_openapi::jiff::Timestamp;
use kube::{Api, ResourceExt as _};
use tokio::io::{DuplexStream, copy_bidirectional, duplex};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;

#[derive(Debug)]
struct Mount {
    /// The pod's UID and annotation at the time of the load.
    loaded_for: (Option<String>, Option<String>),
    server: Arc<Server>,
    arguments: Vec<String>,
}

#[derive(Debug, Default)]
pub(crate) struct State {
    by_pod: BTreeMap<String, Mount>,
    /// Pods whose kubelet does not refresh their volumes.
    pub(crate) frozen: BTreeSet<String>,
    /// The pairs of nodes of which, at some time, the first did not trust the second.
    pub(crate) distrust: BTreeSet<(String, String)>,
}

/// The certificates of all pods of a namespace.
#[derive(Clone, Debug, Default)]
pub(crate) struct Mounts(Arc<Mutex<State>>);

/// Returns an entry of a Secret, or an empty string.
pub(crate) fn entry(secret: &Secret, key: &str) -> String {
    let bytes = secret.data.as_ref().and_then(|data| data.get(key));
    bytes.map(|bytes| String::from_utf8_lossy(&bytes.0).into_owned()).unwrap_or_default()
}

impl Mounts {
    pub(crate) fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Whether a pod's node has certificates.
    pub(crate) fn has(&self, pod: &str) -> bool {
        self.state().by_pod.contains_key(pod)
    }

    /// Loads a pod's Secret if that is due. Returns whether the pod can run.
    pub(crate) async fn sync(
        &self,
        secrets: &Api<Secret>,
        pod: &Pod,
        name: String,
    ) -> Result<bool> {
        let spec = pod.spec.clone().unwrap_or_default();
        let volume = spec.volumes.iter().flatten().find_map(|volume| volume.secret.clone());
        let Some(secret) = volume.and_then(|volume| volume.secret_name) else { return Ok(true) };
        let loaded_for = (pod.uid(), pod.annotations().get(keys::ANNOTATION_CERTIFICATES).cloned());
        let is_frozen = self.state().frozen.contains(&name);
        if self.state().by_pod.get(&name).is_some_and(|it| is_frozen || it.loaded_for == loaded_for)
        {
            return Ok(true);
        }
        let Some(secret) = secrets.get_opt(&secret).await? else { return Ok(false) };
        let (certificate_pem, key_pem) = (entry(&secret, "tls.crt"), entry(&secret, "tls.key"));
        let server = Server::new(&entry(&secret, "ca.crt"), &KeyPair { certificate_pem, key_pem })?;
        let arguments = spec.containers[0].args.clone().unwrap_or_default();
        let mut state = self.state();
        let State { by_pod, distrust, .. } = &mut *state;
        by_pod.insert(name, Mount { loaded_for, server: Arc::new(server), arguments });
        for (first, verifier) in by_pod.iter() {
            for (second, peer) in by_pod.iter() {
                let chain = [peer.server.certificate().der().into()];
                if !verifier.server.trusts(&chain, Timestamp::now().into()) {
                    distrust.insert((first.clone(), second.clone()));
                }
            }
        }
        Ok(true)
    }

    /// Returns a node's response to the call `Certificates`.
    pub(crate) fn report(&self, pod: &str) -> CertificatesResponse {
        let state = self.state();
        let Some(mount) = state.by_pod.get(pod) else { return CertificatesResponse::default() };
        let second = |at: SystemTime| at.duration_since(UNIX_EPOCH).unwrap_or_default().as_secs();
        let describe = |info: &CertificateInfo| Certificate {
            fingerprint: info.fingerprint.clone(),
            not_before_seconds: second(info.not_before),
            not_after_seconds: second(info.not_after),
            ..Certificate::default()
        };
        let binding = mount.server.binding();
        CertificatesResponse {
            binding: Some(CertificateBinding {
                clusters: binding.clusters.iter().cloned().collect(),
                accepts_unnamed_root: binding.unnamed == Unnamed::All,
                accepts_unnamed_users: binding.unnamed != Unnamed::Refused,
                unnamed_idle_seconds: u64::MAX,
                unnamed_root_idle_seconds: u64::MAX,
                last_unnamed_user: String::new(),
                unlisted_issuer_user: String::new(),
            }),
            node: Some(describe(mount.server.certificate())),
            authorities: mount.server.authorities().iter().map(describe).collect(),
            insecure_sql_sessions: mount
                .arguments
                .iter()
                .any(|it| it == "--accept-insecure-sql")
                .into(),
            ..CertificatesResponse::default()
        }
    }

    /// Returns the decrypted connections of a pod's listener. Only root is let in.
    pub(crate) fn incoming(
        &self,
        pod: &str,
        listener: TcpListener,
    ) -> impl Stream<Item = io::Result<DuplexStream>> + use<> {
        let state = (self.clone(), pod.to_owned(), listener, JoinSet::new());
        stream::unfold(state, |(mounts, pod, listener, mut tasks)| async move {
            let accepted = listener.accept().await.map(|(socket, _)| {
                let (ours, theirs) = duplex(1 << 16);
                let server = mounts.state().by_pod.get(&pod).map(|it| Arc::clone(&it.server));
                tasks.spawn(decrypt(server, socket, ours));
                theirs
            });
            while tasks.try_join_next().is_some() {}
            Some((accepted, (mounts, pod, listener, tasks)))
        })
    }
}

async fn decrypt(
    server: Option<Arc<Server>>,
    socket: TcpStream,
    mut plain: DuplexStream,
) -> Result<()> {
    socket.set_nodelay(true)?;
    let mut accepted = server.context("no certificates")?.accept(socket, &[Protocol::Grpc]).await?;
    ensure!(accepted.client.is_some_and(|client| client.common_name == "root"), "not root");
    copy_bidirectional(&mut accepted.stream, &mut plain).await?;
    Ok(())
}
