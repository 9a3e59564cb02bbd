//! The node's certificates, which are reloaded when their files change.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use crdb_tls::{CertsDir, Error, HandshakeError, KeyPair, Server, format_time};
use parking_lot::{Mutex, RwLock};
use tokio::signal::unix::Signal;
use tracing::{debug, info, warn};

use super::config::SecurityConfig;
use super::unnamed::UnnamedUse;
use crate::clock::{elapsed, system_time};
use crate::limits::Limits;

/// The minimum interval between warnings about failed handshakes, which are retried continually.
const WARNING_INTERVAL: Duration = Duration::from_secs(5);

/// The options and the current certificates of a secure node.
#[derive(Debug)]
pub(crate) struct Credentials {
    pub(crate) config: SecurityConfig,
    pub(crate) limits: Limits,
    pub(crate) unnamed_users: UnnamedUse,
    pub(crate) unnamed_root: UnnamedUse,
    /// The advertised host, for which peers verify the certificate.
    host: String,
    loaded: RwLock<Loaded>,
    generation: AtomicU64,
    load_error: Mutex<Option<String>>,
    next_warning: Mutex<Duration>,
}

#[derive(Debug)]
struct Loaded {
    files: Files,
    server: Arc<Server>,
    /// The last user whom these CAs refused only for its intermediate CA, and the time.
    unlisted_issuer: Option<(String, Duration)>,
}

impl Loaded {
    fn only_adds_trust_to(&self, old: &Self) -> bool {
        let new = self.server.authorities();
        let mut trusted = old.server.authorities().iter();
        self.files.node == old.files.node
            && trusted.all(|old| new.iter().any(|it| it.fingerprint == old.fingerprint))
    }
}

#[derive(Debug, PartialEq, Eq)]
struct Files {
    ca: String,
    node: KeyPair,
}

impl Files {
    fn read(dir: &CertsDir) -> Result<Self, Error> {
        read_across_update(|| Ok(Self { ca: dir.read_ca()?, node: dir.read_node()? }))
    }

    fn check(self, dir: &CertsDir, host: &str) -> Result<Loaded, Error> {
        let server = Server::new(&self.ca, &self.node).map_err(|it| it.in_file(dir.path()))?;
        server.check(host, system_time()).map_err(|it| it.in_file(&dir.node_paths().0))?;
        Ok(Loaded { files: self, server: Arc::new(server), unlisted_issuer: None })
    }
}

/// Reads files twice, and again if they differ: an update of a Secret volume between two of them
/// pairs a certificate with another's key.
fn read_across_update<T: Eq>(mut read: impl FnMut() -> Result<T, Error>) -> Result<T, Error> {
    match (read(), read()) {
        (Ok(first), Ok(second)) if first == second => Ok(second),
        _ => read(),
    }
}

impl Credentials {
    /// Loads the certificates, which must be valid for the advertised `host`.
    pub(crate) fn load(config: SecurityConfig, host: &str, limits: Limits) -> Result<Self, Error> {
        let dir = CertsDir::new(&config.certs_dir);
        let loaded = Files::read(&dir)?.check(&dir, host)?;
        log_loaded(&loaded.server);
        Ok(Self {
            config,
            limits,
            unnamed_users: UnnamedUse::new(),
            unnamed_root: UnnamedUse::new(),
            host: host.to_owned(),
            loaded: RwLock::new(loaded),
            generation: AtomicU64::new(0),
            load_error: Mutex::new(None),
            next_warning: Mutex::default(),
        })
    }

    /// The certificates for a new connection.
    pub(crate) fn current(&self) -> Arc<Server> {
        Arc::clone(&self.loaded.read().server)
    }

    /// A number that rises with each reload after which connections to peers must be reopened.
    pub(crate) fn generation(&self) -> u64 {
        self.generation.load(Ordering::Acquire)
    }

    /// The reason why the files as they are now are not in use.
    pub(crate) fn load_error(&self) -> Option<String> {
        self.load_error.lock().clone()
    }

    /// Remembers a failed handshake if it locks a user of this cluster out.
    pub(crate) fn record_refusal(&self, error: &HandshakeError) {
        if let Some(user) = error.unlisted_issuer_user() {
            self.loaded.write().unlisted_issuer = Some((user.to_owned(), elapsed()));
        }
    }

    /// The user whose certificate was recently refused only for its intermediate CA.
    pub(crate) fn unlisted_issuer_user(&self) -> Option<String> {
        let (user, at) = self.loaded.read().unlisted_issuer.clone()?;
        (elapsed() < at + self.limits.certificate_refusal_memory).then_some(user)
    }

    /// Whether the node's certificate or its CA has expired, so that no client can verify it.
    pub(crate) fn has_expired(&self) -> bool {
        self.current().not_after() < system_time()
    }

    /// Polls the files, and reads them at once on SIGHUP. File notifications would miss the swap of
    /// a symbolic link by which a Secret volume changes.
    pub(crate) async fn watch(self: Arc<Self>, mut hangups: Signal) {
        loop {
            drop(tokio::time::timeout(self.limits.certificate_poll, hangups.recv()).await);
            let credentials = Arc::clone(&self);
            drop(tokio::task::spawn_blocking(move || credentials.reload()).await);
        }
    }

    /// Loads the files if they have changed and are valid.
    pub(crate) fn reload(&self) {
        let error = self.try_reload().err().map(|error| error.to_string());
        let mut reported = self.load_error.lock();
        if let Some(error) = error.as_ref().filter(|_| *reported != error) {
            warn!(%error, "the certificate files are unusable; the loaded certificates stay in use");
        }
        *reported = error;
    }

    fn try_reload(&self) -> Result<(), Error> {
        let dir = CertsDir::new(&self.config.certs_dir);
        // Unchanged files are checked too, so that their expiry is reported.
        let loaded = Files::read(&dir)?.check(&dir, &self.host)?;
        if self.loaded.read().files != loaded.files {
            let change = loaded.server.check_change_from(&self.current(), system_time());
            change.map_err(|it| it.in_file(&dir.node_paths().0))?;
            log_loaded(&loaded.server);
            let keeps_connections = loaded.only_adds_trust_to(&self.loaded.read());
            *self.loaded.write() = loaded;
            if !keeps_connections {
                self.generation.fetch_add(1, Ordering::AcqRel);
            }
        }
        Ok(())
    }

    /// Logs a failed handshake with a client or a peer.
    pub(crate) fn log_failed_handshake(&self, peer: SocketAddr, error: &HandshakeError) {
        if error.is_not_tls() || !self.may_warn() {
            debug!(%peer, %error, "TLS handshake failed");
        } else {
            warn!(%peer, %error, "TLS handshake failed");
        }
    }

    /// Whether a warning about a refused connection is due.
    pub(crate) fn may_warn(&self) -> bool {
        let (mut next, now) = (self.next_warning.lock(), elapsed());
        let is_due = now >= *next;
        if is_due {
            *next = now + WARNING_INTERVAL;
        }
        is_due
    }
}

fn log_loaded(server: &Server) {
    let certificate = server.certificate();
    info!(
        fingerprint = certificate.fingerprint,
        expires = format_time(certificate.not_after),
        authorities = server.authorities().len(),
        clusters = ?server.binding().clusters,
        "certificates loaded"
    );
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::security::fixture::TestCredentials;

    #[test]
    fn connections_are_reopened_unless_a_reload_only_adds_a_ca() {
        let [own, other] = [(); 2].map(|()| TestCredentials::new(Limits::default()));
        let ca = |it: &TestCredentials| it.credentials.loaded.read().files.ca.clone();
        let (own_ca, credentials) = (ca(&own), &own.credentials);
        let trust = |bundle: String| {
            std::fs::write(credentials.config.certs_dir.join("ca.crt"), bundle).unwrap();
            credentials.reload();
            (credentials.current().authorities().len(), credentials.generation())
        };
        assert_eq!(trust(ca(&other) + &own_ca), (2, 0));
        assert_eq!(trust(own_ca), (1, 1));
        own.rotate(true);
        assert_eq!(credentials.generation(), 2);
    }

    #[test]
    fn an_update_between_two_files_does_not_mix_their_versions() {
        for update_at in 0..8 {
            let mut versions = (0..).map(|read| read >= update_at);
            let (certificate, key) =
                read_across_update(|| Ok((versions.next(), versions.next()))).unwrap();
            assert_eq!(certificate, key, "{update_at}");
        }
    }
}
