//! The test fixture: a SQL node over an in-memory store, with a wire protocol server.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use crdb_keys::hlc::{Clock, ManualClock};
use crdb_keys::{NodeId, layout};
use crdb_kv::local::LocalSender;
use crdb_kv::{SendError, Sender, TxnClient, TxnClientConfig};
use crdb_liveness::LivenessRecord;
use crdb_pgwire::{Config, PgServer};
use crdb_proto::kv;
use crdb_sql::{Limits, SqlNode, SqlNodeConfig, Timer};
use crdb_testkit::Timeout;
use futures::FutureExt as _;
use futures::future::BoxFuture;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Semaphore;
use tokio::task::JoinSet;
use tokio_postgres::{Client, NoTls};
use tokio_util::task::TaskTracker;

/// 2024-01-01 00:00:00 UTC.
const START_NANOS: u64 = 1_704_067_200_000_000_000;
const VALIDITY: Duration = Duration::from_secs(6);

/// An in-memory node.
pub(crate) struct Node {
    pub(crate) sql: Arc<SqlNode>,
    pub(crate) server: Arc<PgServer>,
    pub(crate) gate: Arc<Gate>,
    /// Background tasks, which end with the node.
    _tasks: JoinSet<()>,
}

/// A KV sender that can block batches.
pub(crate) struct Gate {
    local: LocalSender,
    open: Semaphore,
    waiting: AtomicUsize,
    /// The number of batches sent.
    pub(crate) sent: AtomicUsize,
}

impl Gate {
    /// Blocks all batches until [`Gate::open`].
    pub(crate) async fn close(&self) {
        let all = u32::try_from(Semaphore::MAX_PERMITS >> 3).unwrap_or(u32::MAX);
        self.open.acquire_many(all).await.expect("never closed").forget();
    }

    pub(crate) fn open(&self) {
        self.open.add_permits(usize::try_from(u32::MAX).expect("64 bits"));
    }

    /// Waits until a batch is blocked.
    pub(crate) async fn wait_until_blocked(&self) {
        poll_until("a batch is blocked", async || self.waiting.load(Ordering::SeqCst) > 0).await;
    }
}

impl Sender for Gate {
    fn send(&self, batch: kv::BatchRequest) -> BoxFuture<'_, Result<kv::BatchResponse, SendError>> {
        async move {
            self.waiting.fetch_add(1, Ordering::SeqCst);
            let waiting = Waiting(self);
            let permit = self.open.acquire().await.expect("never closed");
            drop(waiting);
            self.sent.fetch_add(1, Ordering::SeqCst);
            let response = self.local.send(batch).await;
            drop(permit);
            response
        }
        .boxed()
    }
}

struct Waiting<'a>(&'a Gate);

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        self.0.waiting.fetch_sub(1, Ordering::SeqCst);
    }
}

/// A timer that sends a liveness heartbeat after each sleep, so that schema changes see their
/// catalog version adopted.
struct TestTimer(OnceLock<(Weak<SqlNode>, Weak<Gate>, Clock)>);

impl Timer for TestTimer {
    fn sleep(&self, duration: Duration) -> BoxFuture<'static, ()> {
        let parts =
            self.0.get().map(|(sql, gate, clock)| (sql.upgrade(), gate.upgrade(), clock.clone()));
        async move {
            tokio::time::sleep(duration).await;
            if let Some((Some(sql), Some(gate), clock)) = parts {
                heartbeat(&sql, &gate, &clock).await;
            }
        }
        .boxed()
    }
}

async fn heartbeat(sql: &SqlNode, gate: &Gate, clock: &Clock) {
    sql.runtime.catalog().adopt_latest().await.expect("the catalog can be read");
    let record = LivenessRecord {
        node: NodeId(1),
        epoch: 1,
        expiration: clock.now().add_nanos(u64::try_from(VALIDITY.as_nanos()).expect("short")),
        min_catalog_version_in_use: sql.runtime.catalog().min_version_in_use(),
        ..LivenessRecord::default()
    };
    put(&gate.local, layout::liveness_key(record.node), record.encode());
    sql.runtime.set_liveness_expiration(record.expiration);
}

fn put(local: &LocalSender, key: bytes::Bytes, value: bytes::Bytes) {
    let put = kv::PutRequest { key, value };
    let request = kv::Request { kind: Some(kv::request::Kind::Put(put)) };
    let batch = kv::BatchRequest { header: None, requests: vec![request] };
    local.execute(&batch).expect("a put into memory");
}

/// Draws random connection limits, and prints them.
#[expect(clippy::print_stdout, reason = "the test harness shows it if the test fails")]
pub(crate) fn random_config() -> Config {
    let mut rng = StdRng::seed_from_u64(crdb_testkit::seed());
    let config = Config::draw(&mut |below| rng.random_range(0..below));
    println!("pgwire limits: {}", config.changed());
    config
}

/// Starts an in-memory node.
pub(crate) async fn node(config: Config) -> Node {
    node_with(config, Limits::default()).await
}

/// Starts an in-memory node with the given SQL limits.
pub(crate) async fn node_with(config: Config, limits: Limits) -> Node {
    let wall = Arc::new(ManualClock::new(START_NANOS));
    let clock = Clock::new(wall as _, Duration::from_millis(500));
    let gate = Arc::new(Gate {
        local: LocalSender::new(clock.clone()),
        open: Semaphore::new(usize::try_from(u32::MAX).expect("64 bits")),
        waiting: AtomicUsize::new(0),
        sent: AtomicUsize::new(0),
    });
    for (key, value) in crdb_sql::catalog::bootstrap() {
        put(&gate.local, key, value);
    }
    let timer = Arc::new(TestTimer(OnceLock::new()));
    let txns = TxnClient::new(TxnClientConfig {
        sender: Arc::clone(&gate) as _,
        clock: clock.clone(),
        node_id: NodeId(1),
        seed: 1,
        limits: crdb_kv::Limits::default(),
    });
    // As on a real node, this task releases the locks of dropped statements. Nothing else would,
    // because the clock is frozen and no transaction expires.
    let (cleaner, mut tasks) = (txns.clone(), JoinSet::new());
    let mut cleaning = Box::pin(async move { cleaner.run_cleanup().await });
    assert!(futures::poll!(&mut cleaning).is_pending(), "the cleanup task waits for jobs");
    tasks.spawn(cleaning);
    let sql_config = SqlNodeConfig {
        connections_max: 100,
        region: None,
        audit_log: crdb_sql::AuditLog::default(),
        node_id: NodeId(1),
        cluster_id: "00000000-0000-4000-8000-000000000001".to_owned(),
        txns,
        timer: Arc::clone(&timer) as _,
        seed: 1,
        secret_seed: [0; 32],
        build_tag: "v0.1.0".to_owned(),
        memory_bytes: 256 << 20,
        thread_heap_bytes: || 0,
        temp_storage: Arc::new(crdb_sql::MemoryTempStorage),
        temp_bytes: 256 << 20,
        limits,
        settings: Arc::default(),
    };
    let sql = SqlNode::new(sql_config, crdb_sql::Destinations::in_memory());
    let parts = (Arc::downgrade(&sql), Arc::downgrade(&gate), clock.clone());
    assert!(timer.0.set(parts).is_ok(), "the timer is set once");
    heartbeat(&sql, &gate, &clock).await;
    let server = PgServer::new(Arc::clone(&sql), 1, 7, config);
    Node { sql, server, gate, _tasks: tasks }
}

impl Node {
    /// Serves on a free port of the loopback address; returns the port.
    pub(crate) async fn listen(&self) -> u16 {
        let listener = TcpListener::bind(("127.0.0.1", 0)).await.expect("a free port");
        let port = listener.local_addr().expect("the listener is bound").port();
        let server = Arc::clone(&self.server);
        let tasks = TaskTracker::new();
        tasks.clone().spawn(async move {
            while let Ok((stream, peer)) = listener.accept().await {
                let server = Arc::clone(&server);
                tasks.spawn(async move { server.serve(stream, &peer.to_string()).await });
            }
        });
        port
    }
}

/// Connects to a loopback port.
pub(crate) async fn connect(port: u16) -> TcpStream {
    TcpStream::connect(("127.0.0.1", port)).await.expect("the server listens")
}

/// Encodes a startup packet.
pub(crate) fn startup(version: u32, params: &[(&str, &str)]) -> Vec<u8> {
    let mut body = version.to_be_bytes().to_vec();
    for (name, value) in params {
        for text in [name, value] {
            body.extend_from_slice(text.as_bytes());
            body.push(0);
        }
    }
    body.push(0);
    let mut packet = u32::try_from(body.len() + 4).expect("short").to_be_bytes().to_vec();
    packet.extend_from_slice(&body);
    packet
}

/// Encodes a message with a type byte.
pub(crate) fn message(kind: u8, body: &[u8]) -> Vec<u8> {
    let mut message = vec![kind];
    message.extend_from_slice(&u32::try_from(body.len() + 4).expect("short").to_be_bytes());
    message.extend_from_slice(body);
    message
}

/// Protocol 3.0.
pub(crate) const V3: u32 = 3 << 16;

/// Connects and drives the connection in the background.
pub(crate) async fn client(port: u16) -> Client {
    let url = format!("host=127.0.0.1 port={port} user=root dbname=defaultdb");
    let (client, connection) =
        tokio_postgres::connect(&url, NoTls).await.expect("the client connects");
    TaskTracker::new().spawn(async move { drop(connection.await) });
    client
}

/// Polls until `holds` returns true.
pub(crate) async fn poll_until(condition: &str, mut holds: impl AsyncFnMut() -> bool) {
    let check = async || holds().await.then_some(()).ok_or("not yet");
    Timeout::Short.poll(condition).until_async(check).await.unwrap();
}
