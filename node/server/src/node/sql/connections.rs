//! The SQL connections of a member: serving, draining and retiring them.
//!
//! A connection is *retired*, that is closed between two transactions, when it reaches its maximum
//! age or when its proxy is taken out of service.

use std::collections::HashMap;
use std::net::IpAddr;
use std::pin::pin;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use crdb_keys::NodeId;
use crdb_pgwire::{Config, PendingSession, PgServer, Retirement};
use crdb_proto::admin::StatementCounts;
use crdb_settings::{CONNECTION_MAX_AGE, PROXY_TRUSTED_CIDRS, Settings};
use crdb_sql::{SqlError, SqlNode};
use parking_lot::Mutex;
use tracing::debug;

use super::authenticator::{Authenticator, LoginError};
use crate::clock::elapsed;
use crate::net::accept::RemoteAddress;
use crate::net::stream::NetStream;

/// The timeout for sessions to end after their statements were cancelled.
const STOP_TIMEOUT: Duration = Duration::from_secs(3);
/// The fraction of the maximum age by which a session may end early.
const MAX_AGE_JITTER: f64 = 0.2;

/// The retirement flag of each proxy that has open sessions.
#[derive(Default)]
struct Proxies(Mutex<HashMap<IpAddr, Weak<AtomicBool>>>);

impl Proxies {
    /// Returns the flag for a new session of `proxy`.
    fn join(&self, proxy: IpAddr) -> Arc<AtomicBool> {
        let mut flags = self.0.lock();
        flags.get(&proxy).and_then(Weak::upgrade).unwrap_or_else(|| {
            flags.retain(|_, flag| flag.strong_count() > 0);
            let flag = Arc::default();
            flags.insert(proxy, Arc::downgrade(&flag));
            flag
        })
    }

    /// Sets the flag of a proxy's sessions, and returns false if it has none. Later sessions get a
    /// new flag, because another proxy may have the address by then.
    fn retire(&self, proxy: IpAddr) -> bool {
        let flag = self.0.lock().remove(&proxy).and_then(|flag| flag.upgrade());
        flag.inspect(|flag| flag.store(true, Ordering::Relaxed)).is_some()
    }
}

/// A client that may have a session.
pub(crate) struct Admitted {
    pending: PendingSession,
    authenticated: bool,
}

/// The open SQL connections of a member.
pub(crate) struct SqlConnections {
    /// The wire protocol server. A drained one cannot be reopened, so it is replaced.
    server: Mutex<Arc<PgServer>>,
    refusing: AtomicBool,
    aged_out: AtomicU64,
    /// Cloned by each session without authentication, so that its reference count counts them.
    insecure: Arc<()>,
    proxies: Proxies,
    settings: Arc<Settings>,
    /// The interval at which each connection checks whether it must be retired.
    retirement_interval: Duration,
}

impl SqlConnections {
    pub(crate) fn new(
        sql: Arc<SqlNode>,
        node: NodeId,
        config: Config,
        settings: Arc<Settings>,
        retirement_interval: Duration,
    ) -> Self {
        Self {
            server: Mutex::new(PgServer::new(sql, node.get(), rand::random(), config)),
            refusing: AtomicBool::new(false),
            aged_out: AtomicU64::new(0),
            insecure: Arc::default(),
            proxies: Proxies::default(),
            settings,
            retirement_interval,
        }
    }

    fn current(&self) -> Arc<PgServer> {
        Arc::clone(&self.server.lock())
    }

    /// Returns the number of open connections.
    pub(crate) fn count(&self) -> u64 {
        self.current().connections()
    }

    /// Returns the numbers of statements since the process started.
    pub(crate) fn statement_counts(&self) -> StatementCounts {
        let crdb_pgwire::StatementCounts { total, failed, server_errors } =
            self.current().statement_counts();
        StatementCounts { total, failed, server_errors }
    }

    /// Cancels the statement of a local session, if the secret matches.
    pub(crate) fn cancel_local(&self, process_id: i32, secret: &[u8]) -> bool {
        self.current().cancel_local(process_id, secret)
    }

    /// Cancels the statement of a session on any node, if the secret matches.
    pub(crate) async fn cancel(&self, process_id: i32, secret: Bytes) -> bool {
        self.current().cancel(process_id, secret).await
    }

    /// Retires the open sessions of `proxy`, and returns whether it has any.
    pub(crate) fn retire_proxy(&self, proxy: IpAddr) -> bool {
        self.proxies.retire(proxy)
    }

    /// Accepts clients again after a drain.
    pub(crate) fn reopen(&self) {
        let mut server = self.server.lock();
        if server.is_draining() {
            *server = server.successor(rand::random());
        }
        self.refusing.store(false, Ordering::Release);
    }

    /// Whether new clients are refused.
    pub(crate) fn is_refusing(&self) -> bool {
        self.refusing.load(Ordering::Acquire)
    }

    /// Refuses new clients until [`Self::reopen`].
    pub(crate) fn refuse_new(&self) {
        self.refusing.store(true, Ordering::Release);
    }

    /// Lets running statements finish, then closes all sessions. Returns false if `timeout` passed
    /// first. The remaining statements are then cancelled, except for writes in flight.
    pub(crate) async fn drain(&self, timeout: Duration) -> bool {
        self.refuse_new();
        let server = self.current();
        if tokio::time::timeout(timeout, server.drain()).await.is_ok() {
            return true;
        }
        if tokio::time::timeout(STOP_TIMEOUT, server.stop()).await.is_err() {
            debug!(left = self.count(), "sessions are still waiting for writes in flight");
        }
        false
    }

    /// Returns the number of sessions that were retired because of their age.
    pub(crate) fn retired_by_age(&self) -> u64 {
        self.aged_out.load(Ordering::Relaxed)
    }

    /// Reads a client's startup packets, and logs it in if there is an `authenticator`. Returns
    /// `None` if the connection has ended without a session.
    pub(crate) async fn log_in(
        &self,
        stream: &mut NetStream,
        peer: RemoteAddress,
        authenticator: Option<&Authenticator>,
    ) -> Option<Admitted> {
        let (server, client) = (self.current(), peer.client.to_string());
        let mut pending = server.read_startup(stream, &client).await?;
        let Some(authenticator) = authenticator else {
            return Some(Admitted { pending, authenticated: false });
        };
        match authenticator.log_in_sql(stream, &mut pending, peer.client).await {
            Ok(authenticated) => return Some(Admitted { pending, authenticated }),
            Err(LoginError::Disconnected) => {}
            Err(LoginError::Refused(error)) => server.refuse(stream, &client, &error).await,
        }
        None
    }

    /// Refuses a client that has logged in.
    pub(crate) async fn refuse(&self, stream: &mut NetStream, peer: RemoteAddress, why: &SqlError) {
        self.current().refuse(stream, &peer.client.to_string(), why).await;
    }

    /// Returns the number of open sessions that were not authenticated.
    pub(crate) fn insecure_sessions(&self) -> u64 {
        u64::try_from(Arc::strong_count(&self.insecure) - 1).unwrap_or(u64::MAX)
    }

    /// Serves the session of one connection until it ends.
    pub(crate) async fn serve(&self, stream: NetStream, peer: RemoteAddress, admitted: Admitted) {
        let (server, client) = (self.current(), peer.client.to_string());
        let Admitted { pending, authenticated } = admitted;
        let _counted = (!authenticated).then(|| Arc::clone(&self.insecure));
        let retirement = Retirement::default();
        let retired = peer.proxy.map(|proxy| self.proxies.join(proxy)).unwrap_or_default();
        let session = server.serve_session(stream, pending, authenticated, &client, &retirement);
        let mut session = pin!(session);
        tokio::select! {
            biased;
            () = &mut session => return,
            reason = self.retirement_due(peer, &retired) => retirement.request(reason),
        }
        session.await;
    }

    /// Waits until a new connection must be retired, and returns the reason. The settings are read
    /// on each check, so a change also affects open connections.
    async fn retirement_due(&self, peer: RemoteAddress, retired: &AtomicBool) -> &'static str {
        let (settings, opened) = (&self.settings, elapsed());
        // A pool opens its connections together; they should not all end together.
        let share = 1.0 - MAX_AGE_JITTER * rand::random::<f64>();
        loop {
            tokio::time::sleep(self.retirement_interval).await;
            let distrusted = |proxy| !settings.covers(PROXY_TRUSTED_CIDRS, proxy);
            if retired.load(Ordering::Relaxed) || peer.proxy.is_some_and(distrusted) {
                return "the proxy of this connection is being taken out of service";
            }
            let max_age = settings.get(CONNECTION_MAX_AGE);
            if !max_age.is_zero() && elapsed() >= opened + max_age.mul_f64(share) {
                self.aged_out.fetch_add(1, Ordering::Relaxed);
                return "the connection has reached server.sql.connection_max_age";
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_proxy_retires_only_the_sessions_that_it_has_opened_so_far() {
        let (proxies, [one, other]) = (Proxies::default(), [1, 2].map(|n| [10, 0, 0, n].into()));
        let before = [proxies.join(one), proxies.join(one), proxies.join(other)];
        assert!(proxies.retire(one));
        let later = proxies.join(one);
        assert_eq!(before.each_ref().map(|flag| flag.load(Ordering::Relaxed)), [true, true, false]);
        assert!(!later.load(Ordering::Relaxed));
    }

    #[test]
    fn proxies_without_sessions_are_forgotten() {
        let proxies = Proxies::default();
        for n in 0..100 {
            drop(proxies.join([10, 0, 0, n].into()));
        }
        assert_eq!(proxies.0.lock().len(), 1);
        assert!(!proxies.retire([10, 0, 0, 99].into()));
    }
}
