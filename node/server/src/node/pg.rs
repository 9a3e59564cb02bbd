//! The way of SQL clients into the node: turned away while it cannot serve, counted while it does.

use std::collections::HashMap;
use std::net::IpAddr;
use std::pin::pin;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use crdb_keys::NodeId;
use crdb_pgwire::{Config, PgServer, Retirement};
use crdb_settings::{CONNECTION_MAX_AGE, PROXY_TRUSTED_CIDRS};
use crdb_sql::SqlNode;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tracing::{debug, info, warn};

use super::shared::{Phase, Shared};
use crate::clock::elapsed;
use crate::net::accept::{RemoteAddress, SqlHandler};
use crate::net::reject::{CancelRequest, reject, reject_now};
use crate::net::slots::Slot;
use crate::net::stream::NetStream;

/// The timeout for sessions to end after their statements were cancelled.
const STOP_TIMEOUT: Duration = Duration::from_secs(3);
/// The fraction of the maximum age by which a session may end early.
const MAX_AGE_JITTER: f64 = 0.2;

/// Takes the connections of SQL clients from the listener.
pub(crate) struct SqlGate {
    shared: Arc<Shared>,
    /// One permit for each connection that the limit of open files allows.
    connections: Arc<Semaphore>,
}

impl SqlGate {
    pub(crate) fn new(shared: Arc<Shared>) -> Self {
        Self { connections: Arc::new(Semaphore::new(shared.files.sql)), shared }
    }

    /// Refuses a client for which there is no permit. Its slot can be evicted meanwhile.
    async fn refuse_surplus(&self, mut stream: NetStream, peer: RemoteAddress, slot: Slot) {
        self.shared.metrics.sql_connections_refused.inc();
        let text = format!(
            "sorry, too many clients already: this node's limit of {} open files leaves room for \
             {} SQL connections",
            self.shared.config.open_files, self.shared.files.sql
        );
        if slot.until_evicted(self.refuse(&mut stream, peer, "53300", &text)).await.is_none() {
            reject_now(&stream, "53300", &text);
        }
    }

    /// Refuses a session, but carries out a CancelRequest.
    async fn refuse(
        &self,
        stream: &mut NetStream,
        peer: RemoteAddress,
        sqlstate: &str,
        text: &str,
    ) {
        match (reject(stream, sqlstate, text).await, self.shared.running.get()) {
            (Ok(Some(CancelRequest { process_id, secret })), Some(running)) => {
                let found = running.pg.current().cancel(process_id, secret).await;
                debug!(%peer, process_id, found, "cancel request");
            }
            (Ok(_), _) => {}
            (Err(error), _) => debug!(%peer, %error, "SQL client left before it was turned away"),
        }
    }

    /// Runs a session, or tells the client why the node opens none.
    async fn admit(
        self: Arc<Self>,
        stream: NetStream,
        peer: RemoteAddress,
        _permit: OwnedSemaphorePermit,
    ) {
        // A socket is watched by the runtime that made it. Left with the one that accepted it,
        // each message would wake a thread there, which would then wake one here.
        let mut stream = match stream.move_to_current_runtime() {
            Ok(stream) => stream,
            Err(error) => return warn!(%peer, %error, "cannot take over a SQL connection"),
        };
        let serving = matches!(*self.shared.phase.borrow(), Phase::Serving(_));
        let front = self.shared.running.get().map(|running| Arc::clone(&running.pg));
        let (sqlstate, text) = match front.filter(|_| serving) {
            Some(front) if front.refusing() => {
                ("57P01", "server is not accepting clients, try another node")
            }
            Some(front) => return front.serve(&self.shared, stream, peer).await,
            None if self.shared.forming.machine.lock().is_member() => {
                ("57P03", "node is starting up")
            }
            None => ("57P03", "node is not initialized; run `crdb init` or wait for the cluster"),
        };
        self.refuse(&mut stream, peer, sqlstate, text).await;
    }
}

impl SqlHandler for SqlGate {
    fn trusts_proxy(&self, address: IpAddr) -> bool {
        self.shared.settings.covers(PROXY_TRUSTED_CIDRS, address)
    }

    fn retire_proxy(&self, address: IpAddr) {
        if self.shared.running.get().is_some_and(|running| running.pg.proxies.retire(address)) {
            info!(proxy = %address, "a proxy is stopping: its sessions end between transactions");
        }
    }

    fn serve(
        self: Arc<Self>,
        stream: NetStream,
        peer: RemoteAddress,
        slot: Slot,
    ) -> BoxFuture<'static, ()> {
        let Ok(permit) = Arc::clone(&self.connections).try_acquire_owned() else {
            return Box::pin(async move { self.refuse_surplus(stream, peer, slot).await });
        };
        let (tasks, main) = (self.shared.tasks.clone(), self.shared.main.clone());
        let session = self.admit(stream, peer, permit);
        // Statements are not for the threads that carry bytes.
        Box::pin(async move {
            let _busy = slot.activity().busy();
            drop(tasks.spawn_on(session, &main).await);
            drop(slot);
        })
    }
}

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

/// The open SQL connections of a member.
pub(crate) struct PgFront {
    /// The wire protocol server. A drained one cannot be reopened, so it is replaced.
    server: Mutex<Arc<PgServer>>,
    refusing: AtomicBool,
    aged_out: AtomicU64,
    proxies: Proxies,
    sql: Arc<SqlNode>,
    node: NodeId,
    config: Config,
}

pub(crate) fn server(sql: Arc<SqlNode>, node: NodeId, seed: u64, config: Config) -> Arc<PgFront> {
    let server = Mutex::new(PgServer::new(Arc::clone(&sql), node.get(), seed, config));
    Arc::new(PgFront {
        server,
        refusing: AtomicBool::new(false),
        aged_out: AtomicU64::new(0),
        proxies: Proxies::default(),
        sql,
        node,
        config,
    })
}

impl PgFront {
    fn current(&self) -> Arc<PgServer> {
        Arc::clone(&self.server.lock())
    }

    /// Returns the number of open connections.
    pub(crate) fn connections(&self) -> u64 {
        self.current().connections()
    }

    /// Cancels the statement of a local session, if the secret matches.
    pub(crate) fn cancel(&self, process_id: i32, secret: &[u8]) -> bool {
        self.current().cancel_here(process_id, secret)
    }

    /// Accepts clients again after a drain.
    pub(crate) fn reopen(&self) {
        let mut server = self.server.lock();
        if server.is_draining() {
            let sql = Arc::clone(&self.sql);
            *server = PgServer::new(sql, self.node.get(), rand::random(), self.config);
        }
        self.refusing.store(false, Ordering::Release);
    }

    /// Whether new clients are refused.
    fn refusing(&self) -> bool {
        self.refusing.load(Ordering::Acquire)
    }

    /// Refuses new clients until [`Self::reopen`].
    pub(crate) fn refuse_new(&self) {
        self.refusing.store(true, Ordering::Release);
    }

    /// Lets running statements finish, then closes all sessions. Returns false if `timeout` passed
    /// first. The remaining statements are then cancelled, except for writes in flight.
    pub(crate) async fn drain(&self, patience: Duration) -> bool {
        self.refuse_new();
        let server = self.current();
        if tokio::time::timeout(patience, server.drain()).await.is_ok() {
            return true;
        }
        if tokio::time::timeout(STOP_TIMEOUT, server.stop()).await.is_err() {
            debug!(left = self.connections(), "sessions wait for writes on their way");
        }
        false
    }

    /// Returns the number of sessions that were retired because of their age.
    pub(crate) fn aged_out(&self) -> u64 {
        self.aged_out.load(Ordering::Relaxed)
    }

    async fn serve(&self, shared: &Shared, stream: NetStream, peer: RemoteAddress) {
        let (server, client) = (self.current(), peer.client.to_string());
        let retirement = Retirement::default();
        let retired = peer.proxy.map(|proxy| self.proxies.join(proxy)).unwrap_or_default();
        let mut session = pin!(server.serve_retirable(stream, &client, &retirement));
        tokio::select! {
            biased;
            () = &mut session => return,
            reason = self.due(shared, peer, &retired) => retirement.request(reason),
        }
        session.await;
    }

    /// Waits until a new connection must be retired, and returns the reason. The settings are read
    /// on each check, so a change also affects open connections.
    async fn due(
        &self,
        shared: &Shared,
        peer: RemoteAddress,
        retired: &AtomicBool,
    ) -> &'static str {
        let (settings, opened) = (&shared.settings, elapsed());
        // A pool opens its connections together; they should not all end together.
        let share = 1.0 - MAX_AGE_JITTER * rand::random::<f64>();
        loop {
            tokio::time::sleep(shared.limits().retirement_interval).await;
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
