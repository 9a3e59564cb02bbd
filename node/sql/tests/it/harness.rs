//! The test harness: gateways over one in-memory store, a manual clock that sleeping advances, and
//! an executor that interleaves tasks by a seed.

#![allow(clippy::print_stdout, reason = "a failed test shows the limits that were drawn")]
#![expect(clippy::indexing_slicing, reason = "a test that is out of bounds should fail")]

use std::future::Future;
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock, Weak};
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use bytes::Bytes;
use crdb_keys::hlc::{Clock, ManualClock};
use crdb_keys::{Key, NodeId, Span, layout};
use crdb_kv::local::LocalSender;
use crdb_kv::{SendError, Sender, TxnClient, TxnClientConfig};
use crdb_liveness::LivenessRecord;
use crdb_proto::admin::{Liveness, NodeStatus};
use crdb_proto::kv;
use crdb_proto::peer::{CatalogUsersQuery, InspectQuery, Inspection, SqlSession};
use crdb_settings::Version;
use crdb_sql::{
    CancelFlag, CancelTarget, Datum, Destinations, ExecResult, Execution, Limits,
    MemoryTempStorage, Session, SessionArgs, Severity, SqlError, SqlNode, SqlNodeConfig, SqlPeers,
    TempStorage, Timer,
};
use futures::FutureExt as _;
use futures::future::{BoxFuture, Either, select};
use prost::Message as _;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

/// 2024-01-01 00:00:00 UTC.
pub(crate) const START_NANOS: u64 = 1_704_067_200_000_000_000;
/// The regions of the gateways, in the order of their ids.
pub(crate) const REGIONS: [&str; 3] = ["us-east", "us-west", "europe"];
const VALIDITY: Duration = Duration::from_secs(6);
/// The memory limit of a statement. It is never randomized, because scripts test what happens
/// beyond it.
const MEMORY_BYTES: usize = 8 << 20;
/// The SQL memory of each node, and its temporary storage.
const NODE_MEMORY_BYTES: usize = 256 << 20;

thread_local! {
    /// The `memory://` destinations, which all clusters of a test share.
    pub(crate) static DESTINATIONS: Destinations = Destinations::in_memory();
}

/// Several gateways over one in-memory store.
pub(crate) struct Cluster {
    pub(crate) nodes: Vec<Arc<SqlNode>>,
    /// The transaction client of each gateway.
    pub(crate) txns: Vec<TxnClient>,
    /// A gateway that is down neither heartbeats nor adopts versions.
    pub(crate) down: Vec<AtomicBool>,
    pub(crate) local: Arc<LocalSender>,
    /// The stores that the gateways see, empty unless a test sets them. They share one engine.
    pub(crate) stores: OnceLock<Vec<crdb_allocator::StoreInfo>>,
    wall: Arc<ManualClock>,
    clock: Clock,
    /// The records of all nodes. It is closed, so that taking them never blocks.
    pub(crate) audit_log: crdb_sql::AuditLog,
}

/// A future that yields once, so that other tasks can run.
pub(crate) struct Yield(bool);

pub(crate) fn yield_now() -> Yield {
    Yield(false)
}

impl Future for Yield {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<()> {
        if std::mem::replace(&mut self.0, true) {
            return Poll::Ready(());
        }
        cx.waker().wake_by_ref();
        Poll::Pending
    }
}

/// A sender that yields before and after each batch.
struct YieldingSender(Arc<LocalSender>);

impl Sender for YieldingSender {
    fn send(&self, batch: kv::BatchRequest) -> BoxFuture<'_, Result<kv::BatchResponse, SendError>> {
        async move {
            yield_now().await;
            let response = self.0.send(batch).await;
            yield_now().await;
            response
        }
        .boxed()
    }

    fn range_boundary<'a>(
        &'a self,
        span: &'a Span,
        reverse: bool,
    ) -> BoxFuture<'a, Result<Option<Key>, SendError>> {
        self.0.range_boundary(span, reverse)
    }
}

/// A timer whose sleep advances the clock and makes all gateways heartbeat.
struct TestTimer(OnceLock<Weak<Cluster>>);

impl Timer for TestTimer {
    fn sleep(&self, duration: Duration) -> BoxFuture<'static, ()> {
        let cluster = self.0.get().and_then(Weak::upgrade);
        async move {
            yield_now().await;
            if let Some(cluster) = cluster {
                cluster.wall.advance(duration);
                cluster.heartbeat().await;
            }
            yield_now().await;
        }
        .boxed()
    }
}

/// A gateway's direct access to the other gateways.
struct Peers {
    own: NodeId,
    cluster: Weak<Cluster>,
}

fn at(node: NodeId) -> usize {
    usize::try_from(node.get()).expect("the node id fits") - 1
}

impl Peers {
    async fn call_peer<T>(&self, node: NodeId, what: impl Fn(&SqlNode) -> T) -> Result<T, String> {
        yield_now().await;
        let cluster = self.cluster.upgrade().ok_or("the test is over")?;
        if cluster.down[at(node)].load(Ordering::Relaxed) {
            return Err(format!("{node} is down"));
        }
        Ok(what(&cluster.nodes[at(node)]))
    }
}

/// Returns a node status that fills every column of the tables about nodes.
fn node_status(node_id: u32) -> NodeStatus {
    let tier = kv::Tier { key: "region".to_owned(), value: format!("r{node_id}") };
    NodeStatus {
        descriptor: Some(kv::NodeDescriptor {
            node_id,
            address: format!("rpc{node_id}:26258"),
            sql_address: format!("sql{node_id}:26257"),
            locality: vec![tier],
            build_tag: "v0.1.0".to_owned(),
            started_at_nanos: 1_767_225_600_000_000_000,
            ..kv::NodeDescriptor::default()
        }),
        liveness: if node_id == 2 { Liveness::Dead } else { Liveness::Live }.into(),
        replicas: 7,
        leases: 3,
        leaders: 4,
        used_bytes: 100,
        capacity_bytes: 1000,
        epoch: 2,
        expires_at_nanos: 1_767_225_609_123_456_789,
        updated_at_nanos: 1_767_225_600_123_456_789,
        sums: Some(kv::RangeStats { live_bytes: 11, key_bytes: 5, ..kv::RangeStats::default() }),
        ..NodeStatus::default()
    }
}

impl SqlPeers for Peers {
    fn nodes(&self) -> Vec<NodeId> {
        let nodes = self.cluster.upgrade().map_or(0, |cluster| cluster.nodes.len());
        let all = (1..).map(NodeId).take(nodes);
        all.filter(|node| *node != self.own).collect()
    }

    fn sessions(&self, node: NodeId) -> BoxFuture<'_, Result<Vec<SqlSession>, String>> {
        self.call_peer(node, |it| it.runtime.sessions()).boxed()
    }

    fn cancel(&self, node: NodeId, target: CancelTarget) -> BoxFuture<'_, Result<bool, String>> {
        self.call_peer(node, move |sql| sql.runtime.cancel(target)).boxed()
    }

    fn cancel_backend(
        &self,
        _node: NodeId,
        _process_id: i32,
        _secret: Bytes,
    ) -> BoxFuture<'_, Result<bool, String>> {
        // These sessions have no pgwire connection.
        async { Ok(false) }.boxed()
    }

    fn status(&self) -> Vec<NodeStatus> {
        let nodes = self.cluster.upgrade().map_or(0, |cluster| cluster.nodes.len());
        let ids = (1..).take(nodes);
        ids.map(node_status).collect()
    }

    fn stores(&self) -> Vec<crdb_allocator::StoreInfo> {
        self.cluster.upgrade().and_then(|cluster| cluster.stores.get().cloned()).unwrap_or_default()
    }

    fn replicas(&self, node: NodeId) -> BoxFuture<'_, Result<Vec<kv::RangeDescriptor>, String>> {
        self.call_peer(node, |_| Vec::new()).boxed()
    }

    fn inspect(
        &self,
        node: NodeId,
        query: InspectQuery,
    ) -> BoxFuture<'_, Result<Inspection, String>> {
        // These nodes have no stores of their own. The first reports the locks of the shared one.
        let cluster = self.cluster.upgrade().filter(|_| query.lock_waits && at(node) == 0);
        let locks = cluster.map(|it| it.local.store().contended_locks(Default::default()));
        let statements =
            move |sql: &SqlNode| query.statements.then(|| sql.runtime.statement_stats());
        let inspect = move |sql: &SqlNode| Inspection {
            statements: statements(sql).unwrap_or_default(),
            locks: locks.clone().unwrap_or_default(),
            usage: query.usage.then(|| sql.runtime.usage.report()),
            ..Inspection::default()
        };
        self.call_peer(node, inspect).boxed()
    }

    fn catalog_users(
        &self,
        node: NodeId,
        query: CatalogUsersQuery,
    ) -> BoxFuture<'_, Result<Vec<String>, String>> {
        async move {
            self.call_peer(node, |_| ()).await?;
            let cluster = self.cluster.upgrade().ok_or("the test is over")?;
            cluster.nodes[at(node)]
                .runtime
                .catalog()
                .users(&query)
                .await
                .map_err(|error| error.message.clone())
        }
        .boxed()
    }

    fn run_task(&self, node: NodeId, task: Bytes) -> BoxFuture<'_, Result<Bytes, String>> {
        async move {
            self.call_peer(node, |_| ()).await?;
            let cluster = self.cluster.upgrade().ok_or("the test is over")?;
            let response = cluster.nodes[at(node)].backups.serve_task(task).await;
            // A worker that has gone down meanwhile has done the work, but cannot say so.
            self.call_peer(node, |_| response.clone()).await
        }
        .boxed()
    }

    fn adopt_catalog(&self, _version: u64) -> BoxFuture<'_, ()> {
        yield_now().boxed()
    }
}

impl Cluster {
    pub(crate) fn new(gateways: u32) -> Arc<Self> {
        Self::with_sender(gateways, |local| Arc::new(YieldingSender(local)))
    }

    /// Creates gateways with the usual limits, or with random ones for every fourth seed. The
    /// limits on automatic retries are never randomized.
    pub(crate) fn of_seed(gateways: u32, seed: u64) -> Arc<Self> {
        if seed % 4 != 1 {
            return Self::new(gateways);
        }
        let Limits { retries, log_steps, log_bytes, results_bytes, .. } = Limits::default();
        let drawn = |limits| Limits { retries, log_steps, log_bytes, results_bytes, ..limits };
        Self::with_changed_limits(gateways, seed, drawn)
    }

    /// Creates gateways with random limits derived from `seed`.
    pub(crate) fn with_random_limits(gateways: u32, seed: u64) -> Arc<Self> {
        Self::with_changed_limits(gateways, seed, |limits| limits)
    }

    pub(crate) fn with_changed_limits(
        gateways: u32,
        seed: u64,
        change: impl Fn(Limits) -> Limits,
    ) -> Arc<Self> {
        let mut rng = StdRng::seed_from_u64(seed);
        let mut below = |below: u64| rng.random_range(0..below);
        let drawn = change(Limits::draw(&mut below));
        let range_max_bytes_min = Limits::default().range_max_bytes_min;
        let limits = Limits { memory_bytes: MEMORY_BYTES, range_max_bytes_min, ..drawn };
        let kv_limits = crdb_kv::Limits::draw(&mut below);
        println!("seed {seed}: sql {}, kv {}", limits.changed(), kv_limits.changed());
        Self::with(gateways, (limits, kv_limits), |local| Arc::new(YieldingSender(local)))
    }

    /// Wraps the store in a sender that yields around each batch.
    pub(crate) fn yielding(local: Arc<LocalSender>) -> Arc<dyn Sender> {
        Arc::new(YieldingSender(local))
    }

    /// Creates gateways that reach the store through a custom sender.
    pub(crate) fn with_sender(
        gateways: u32,
        sender: impl Fn(Arc<LocalSender>) -> Arc<dyn Sender>,
    ) -> Arc<Self> {
        let limits = Limits { memory_bytes: MEMORY_BYTES, scan_rows: 500, ..Limits::default() };
        Self::with(gateways, (limits, crdb_kv::Limits::default()), sender)
    }

    /// Creates gateways with custom limits and a custom sender.
    pub(crate) fn with(
        gateways: u32,
        (limits, kv_limits): (Limits, crdb_kv::Limits),
        sender: impl Fn(Arc<LocalSender>) -> Arc<dyn Sender>,
    ) -> Arc<Self> {
        Self::with_storage(gateways, (limits, kv_limits, crdb_storage::Limits::default()), sender)
    }

    /// Like [`Self::with`], also with custom limits for the store.
    pub(crate) fn with_storage(
        gateways: u32,
        limits: (Limits, crdb_kv::Limits, crdb_storage::Limits),
        sender: impl Fn(Arc<LocalSender>) -> Arc<dyn Sender>,
    ) -> Arc<Self> {
        let temp = Arc::new(MemoryTempStorage);
        Self::with_temp(gateways, limits, (temp, NODE_MEMORY_BYTES as u64), sender)
    }

    /// Like [`Self::with_storage`], also with custom temporary storage and its limit.
    pub(crate) fn with_temp(
        gateways: u32,
        limits: (Limits, crdb_kv::Limits, crdb_storage::Limits),
        temp: (Arc<dyn TempStorage>, u64),
        sender: impl Fn(Arc<LocalSender>) -> Arc<dyn Sender>,
    ) -> Arc<Self> {
        Self::with_identity(gateways, (1, START_NANOS), limits, temp, sender)
    }

    /// Creates an empty cluster with another id, whose clock starts after this one's.
    pub(crate) fn successor(&self) -> Arc<Self> {
        self.advance(Duration::from_secs(1));
        let (now, temp) = (self.clock.wall_nanos(), Arc::new(MemoryTempStorage));
        let (identity, temp) = ((now / 1_000_000_000, now), (temp as _, NODE_MEMORY_BYTES as u64));
        Self::with_identity(1, identity, Default::default(), temp, Self::yielding).upgraded()
    }

    fn with_identity(
        gateways: u32,
        (number, start_nanos): (u64, u64),
        (limits, kv_limits, storage): (Limits, crdb_kv::Limits, crdb_storage::Limits),
        (temp, temp_bytes): (Arc<dyn TempStorage>, u64),
        sender: impl Fn(Arc<LocalSender>) -> Arc<dyn Sender>,
    ) -> Arc<Self> {
        let wall = Arc::new(ManualClock::new(start_nanos));
        let clock = Clock::new(Arc::clone(&wall) as _, Duration::from_millis(500));
        let local =
            Arc::new(LocalSender::with_limits(clock.clone(), storage, crdb_kv::Limits::default()));
        let timer = Arc::new(TestTimer(OnceLock::new()));
        for (key, value) in crdb_sql::catalog::bootstrap() {
            put(&local, key, value);
        }
        put(&local, layout::range_id_counter(), Bytes::from_static(b"4"));
        let client = |id: u32| {
            TxnClient::new(TxnClientConfig {
                sender: sender(Arc::clone(&local)),
                clock: clock.clone(),
                node_id: NodeId(id),
                seed: u128::from(id),
                limits: kv_limits,
            })
        };
        let destinations = DESTINATIONS.with(Destinations::clone);
        let txns: Vec<TxnClient> = (1..=gateways).map(client).collect();
        let audit_log = crdb_sql::AuditLog::new(1 << 40);
        audit_log.close();
        let nodes: Vec<_> = (1..=gateways)
            .zip(&txns)
            .map(|(id, txns)| {
                let sql_config = SqlNodeConfig {
                    node_id: NodeId(id),
                    region: REGIONS.get(id as usize - 1).map(|it| (*it).to_owned()),
                    cluster_id: format!("00000000-0000-4000-8000-{number:012}"),
                    txns: txns.clone(),
                    timer: Arc::clone(&timer) as _,
                    seed: u64::from(id),
                    secret_seed: [0; 32],
                    connections_max: 100,
                    build_tag: "v0.1.0".to_owned(),
                    memory_bytes: NODE_MEMORY_BYTES,
                    thread_heap_bytes: crate::heap::thread_heap_bytes,
                    temp_storage: Arc::clone(&temp),
                    temp_bytes,
                    limits,
                    settings: Arc::default(),
                    audit_log: audit_log.clone(),
                };
                SqlNode::new(sql_config, destinations.clone())
            })
            .collect();
        local.store().install_scan_interpreter(nodes[0].runtime.scan_interpreter());
        let down = (0..gateways).map(|_| AtomicBool::new(false)).collect();
        let cluster = Arc::new(Self {
            nodes,
            txns,
            down,
            local,
            stores: OnceLock::new(),
            wall,
            clock,
            audit_log,
        });
        timer.0.set(Arc::downgrade(&cluster)).expect("the timer is set once");
        for node in 1..=gateways {
            let peers = Peers { own: NodeId(node), cluster: Arc::downgrade(&cluster) };
            cluster.nodes[at(NodeId(node))].runtime.connect_peers(Arc::new(peers));
        }
        block_on(cluster.heartbeat());
        cluster
    }

    /// Returns the time that the clock has advanced since [`START_NANOS`].
    pub(crate) fn elapsed(&self) -> Duration {
        Duration::from_nanos(self.clock.wall_nanos() - START_NANOS)
    }

    /// Every gateway that is up adopts the catalog and renews its liveness record.
    pub(crate) async fn heartbeat(&self) {
        for at in 0..self.nodes.len() {
            self.heartbeat_of(at).await;
        }
    }

    async fn heartbeat_of(&self, at: usize) {
        if self.down[at].load(Ordering::Relaxed) {
            return;
        }
        let node = &self.nodes[at];
        node.runtime.catalog().adopt_latest().await.expect("the catalog can be read");
        let validity = u64::try_from(VALIDITY.as_nanos()).expect("the validity fits in u64");
        let record = LivenessRecord {
            node: NodeId(u32::try_from(at + 1).expect("the node id fits")),
            epoch: 1,
            expiration: self.clock.now().add_nanos(validity),
            min_catalog_version_in_use: node.runtime.catalog().min_version_in_use(),
            ..LivenessRecord::default()
        };
        put(&self.local, layout::liveness_key(record.node), record.encode());
        node.runtime.set_liveness_expiration(record.expiration);
    }

    /// Registers one node in each of `regions`, and sets the cluster to the newest version.
    pub(crate) fn set_regions(&self, regions: &[&str]) {
        for (id, region) in (1..).zip(regions) {
            let tier = kv::Tier { key: "region".to_owned(), value: (*region).to_owned() };
            let node =
                kv::NodeDescriptor { node_id: id, locality: vec![tier], ..Default::default() };
            put(&self.local, layout::node_descriptor_key(NodeId(id)), node.encode_to_vec().into());
        }
        self.set_version(Version::NEWEST);
    }

    pub(crate) fn set_version(&self, version: Version) {
        put(&self.local, layout::setting_key("version"), version.to_string().into());
        for node in &self.nodes {
            block_on(node.runtime.refresh_settings()).expect("the settings can be read");
        }
    }

    /// Sets the cluster to the newest version, with all nodes in one region.
    pub(crate) fn upgraded(self: Arc<Self>) -> Arc<Self> {
        self.set_regions(&vec!["here"; self.nodes.len()]);
        self
    }

    pub(crate) fn advance(&self, by: Duration) {
        self.wall.advance(by);
    }

    pub(crate) fn session(&self, gateway: usize) -> Session {
        let args = SessionArgs { user: "root".to_owned(), ..SessionArgs::default() };
        Session::new(Arc::clone(&self.nodes[gateway]), args).expect("a session starts")
    }

    /// Starts the session of an authenticated user.
    pub(crate) fn login(&self, gateway: usize, user: &str, database: &str) -> Session {
        let args = SessionArgs {
            user: user.to_owned(),
            authenticated: true,
            database: database.to_owned(),
            client_address: "10.0.0.1:5".to_owned(),
            ..SessionArgs::default()
        };
        Session::new(Arc::clone(&self.nodes[gateway]), args).expect("a session starts")
    }
}

pub(crate) fn put(local: &LocalSender, key: Bytes, value: Bytes) {
    let put = kv::PutRequest { key, value };
    let request = kv::Request { kind: Some(kv::request::Kind::Put(put)) };
    local
        .execute(&kv::BatchRequest { header: None, requests: vec![request] })
        .expect("a put into memory");
}

/// Polls a future to completion.
pub(crate) fn block_on<T>(future: impl Future<Output = T>) -> T {
    let mut future = std::pin::pin!(future);
    let mut cx = Context::from_waker(Waker::noop());
    loop {
        if let Poll::Ready(value) = future.as_mut().poll(&mut cx) {
            return value;
        }
    }
}

/// Runs tasks to completion, polling them in an order chosen by the seed.
pub(crate) fn interleave(seed: u64, mut tasks: Vec<BoxFuture<'_, ()>>) {
    let mut rng = StdRng::seed_from_u64(seed);
    let mut cx = Context::from_waker(Waker::noop());
    while !tasks.is_empty() {
        let at = rng.random_range(0..tasks.len());
        if tasks[at].as_mut().poll(&mut cx).is_ready() {
            drop(tasks.swap_remove(at));
        }
    }
}

/// Runs one statement.
pub(crate) async fn run(session: &mut Session, sql: &str) -> Result<ExecResult, SqlError> {
    let mut parsed = match session.parse(sql) {
        Ok(parsed) => parsed,
        Err(error) => {
            session.fail().await;
            return Err(SqlError::new(error.code, error.message.clone()));
        }
    };
    assert_eq!(parsed.len(), 1, "one statement at a time: {sql}");
    let (flag, write) = (session.cancel_flag(), session.write_flag());
    flag.reset();
    let ended = {
        let statement = async {
            let prepared = session.prepare(&Arc::new(parsed.remove(0)), &[]).await?;
            let answer = session.execute_simple(&Arc::new(prepared), &[], &flag, true).await?;
            read_to_end(session, answer, &flag).await
        };
        let cancelled = std::pin::pin!(flag.cancelled());
        match select(std::pin::pin!(statement), cancelled).await {
            Either::Left((result, _)) => Some(result),
            // A write in flight decides the outcome of the statement.
            Either::Right(((), statement)) if write.in_flight() => Some(statement.await),
            Either::Right(((), _)) => None,
        }
    };
    match ended {
        Some(result) => result,
        None => Err(session.fail_with(flag.error()).await),
    }
}

/// Runs statements that are separated by semicolons and must succeed. Returns the rows of the last,
/// with their values separated by spaces.
pub(crate) async fn rows(session: &mut Session, script: &str) -> Vec<String> {
    let mut last = ExecResult::default();
    for sql in script.split(';') {
        last = run(session, sql).await.unwrap_or_else(|error| panic!("{sql}: {error:?}"));
    }
    row_texts(session, &last)
}

pub(crate) fn row_texts(session: &Session, result: &ExecResult) -> Vec<String> {
    let columns = result.columns.as_deref().unwrap_or_default();
    let text = |(value, column): (&Datum, &crdb_sql::Column)| match value {
        Datum::Null => "NULL".to_owned(),
        value => value.to_text(column.ty, session.format_settings()),
    };
    result
        .rows
        .iter()
        .map(|row| row.iter().zip(columns).map(text).collect::<Vec<_>>().join(" "))
        .collect()
}

/// Polls a future `polls` times, and returns its output if it has completed by then.
pub(crate) fn poll_for<T>(future: &mut BoxFuture<'_, T>, polls: usize) -> Option<T> {
    let mut cx = Context::from_waker(Waker::noop());
    (0..polls).find_map(|_| match future.as_mut().poll(&mut cx) {
        Poll::Ready(value) => Some(value),
        Poll::Pending => None,
    })
}

/// Reads a result to its end, as a client does.
pub(crate) async fn read_to_end(
    session: &mut Session,
    answer: Execution,
    flag: &CancelFlag,
) -> Result<ExecResult, SqlError> {
    let (mut result, mut rest) = match answer {
        Execution::Complete(result) => return Ok(result),
        Execution::Partial(result, rest) => (result, rest),
    };
    while let Some(rows) = session.fetch(&mut rest, flag).await? {
        assert!(!rows.is_empty(), "a result batch is not empty");
        result.rows.extend(rows);
    }
    drop(rest);
    session.finish(flag).await?;
    let command = result.tag.split(' ').next().unwrap_or_default();
    result.tag = format!("{command} {}", result.rows.len());
    Ok(result)
}

/// Runs one statement with parameters given as text.
pub(crate) async fn run_params(
    session: &mut Session,
    sql: &str,
    params: &[Option<&str>],
) -> Result<ExecResult, SqlError> {
    let mut parsed =
        session.parse(sql).map_err(|error| SqlError::new(error.code, error.message.clone()))?;
    let prepared = session.prepare_described(&Arc::new(parsed.remove(0)), &[]).await?;
    let format = session.format_settings().clone();
    let mut values = Vec::new();
    for (param, ty) in params.iter().zip(&prepared.param_types) {
        values.push(match param {
            None => Datum::Null,
            Some(text) => Datum::decode_text(*ty, text, &format)?,
        });
    }
    session.execute(&Arc::new(prepared), &values, &CancelFlag::new(), true).await
}

/// Formats a result or an error for golden files.
pub(crate) fn show(session: &Session, result: &Result<ExecResult, SqlError>) -> String {
    let mut out = String::new();
    match result {
        Err(error) => {
            out.push_str(&format!("ERROR {}: {}\n", error.code, error.message));
            let fields = error.fields();
            for (name, value) in [
                ("DETAIL", fields.detail),
                ("HINT", fields.hint),
                ("CONSTRAINT", fields.constraint),
            ] {
                if let Some(value) = value {
                    out.push_str(&format!("{name}: {value}\n"));
                }
            }
        }
        Ok(result) => {
            for notice in &result.notices {
                let severity = match notice.severity {
                    Severity::Notice => "NOTICE",
                    Severity::Warning => "WARNING",
                };
                out.push_str(&format!("{severity}: {}\n", notice.message));
            }
            if let Some(columns) = &result.columns {
                let header: Vec<String> =
                    columns.iter().map(|c| format!("{}:{}", c.name, c.ty.pg_name())).collect();
                out.push_str(&format!("{}\n", header.join(" | ")));
                for row in &result.rows {
                    let values: Vec<String> = row
                        .iter()
                        .zip(columns.iter())
                        .map(|(v, c)| {
                            if v.is_null() {
                                "NULL".to_owned()
                            } else {
                                v.to_text(c.ty, session.format_settings())
                            }
                        })
                        .collect();
                    out.push_str(&format!("{}\n", values.join(" | ")));
                }
            }
            for (name, value) in &result.parameters {
                out.push_str(&format!("PARAMETER {name} = {value}\n"));
            }
            out.push_str(&format!("{}\n", result.tag));
        }
    }
    out
}
