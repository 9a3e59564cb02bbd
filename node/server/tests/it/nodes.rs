//! Tests of whole nodes in one process, with real sockets and real stores.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::OnceLock;
use std::time::Duration;
use std::{fs, io};

use crdb_keys::{Timestamp, layout};
use crdb_proto::admin::admin_client::AdminClient;
use crdb_proto::admin::{
    ClusterStatusRequest, ClusterStatusResponse, DecommissionPreflightRequest, DrainRequest,
    NodeStatus, SettingsRequest, UndrainRequest,
};
use crdb_proto::kv::NodeDescriptor;
use crdb_rocks::{RocksEngine, RocksOptions};
use crdb_server::address::{Address, JoinList};
use crdb_server::store_file::StoreIdent;
use crdb_server::{
    AllLimits, Dialer, HttpAddress, Node, NodeConfig, NodeError, StartError, StartMode,
    StartStatus, StoreDir,
};
use crdb_settings::Version;
use crdb_storage::{Durability, Engine as _, WriteBatch, mvcc};
use crdb_testkit::Timeout;
use prost::Message as _;
use tokio::net::TcpSocket;
use tokio_util::task::TaskTracker;
use tonic::Code;

/// Copies the data directory of a stopped node, which keeps it locked until the node is dropped.
///
/// Its RocksDB goes on flushing and compacting, so a copy counts only if no file changed meanwhile.
pub(crate) fn copy(from: &Path, to: &Path) {
    let attempt = || -> io::Result<()> {
        if to.exists() {
            fs::remove_dir_all(to)?;
        }
        let before = entries(from)?;
        fs::create_dir_all(to)?;
        for (path, length) in &before {
            let target = to.join(path.strip_prefix(from).unwrap());
            match length {
                Some(_) => drop(fs::copy(path, target)?),
                None => fs::create_dir_all(target)?,
            }
        }
        if entries(from)? == before { Ok(()) } else { Err(io::Error::other("a file changed")) }
    };
    Timeout::Short.poll("the store is copied at rest").until(attempt).unwrap();
}

/// Lists a directory recursively, parents first, with the length of each file.
fn entries(dir: &Path) -> io::Result<BTreeMap<PathBuf, Option<u64>>> {
    let mut found = BTreeMap::new();
    for entry in fs::read_dir(dir)? {
        let path = entry?.path();
        let metadata = path.metadata()?;
        if metadata.is_dir() {
            found.extend(entries(&path)?);
        }
        found.insert(path, metadata.is_file().then_some(metadata.len()));
    }
    Ok(found)
}

fn any_port() -> Address {
    Address { host: "127.0.0.1".to_owned(), port: 0 }
}

/// Returns random limits, the same for all nodes of a run. The SQL limits keep their defaults,
/// because they truncate the statement texts that these tests compare.
fn limits() -> AllLimits {
    static DRAWN: OnceLock<AllLimits> = OnceLock::new();
    let limits = *DRAWN.get_or_init(|| {
        let usual = AllLimits::default();
        AllLimits { sql: usual.sql, ..AllLimits::from_seed(crdb_testkit::seed()) }
    });
    #[expect(clippy::print_stderr, reason = "shown if the test fails")]
    {
        eprintln!("CRDB_LIMITS={}", limits.changed());
    }
    limits
}

pub(crate) fn config(store: &Path, mode: StartMode) -> NodeConfig {
    NodeConfig {
        store: store.to_owned(),
        listen: any_port(),
        advertise: None,
        sql: None,
        advertise_sql: None,
        http: HttpAddress::Exact(any_port()),
        advertise_http: None,
        mode,
        locality: Vec::new(),
        locality_inferred: false,
        security: None,
        cache_bytes: 8 << 20,
        sql_memory_bytes: 256 << 20,
        sql_temp_bytes: 1 << 30,
        external_io_dir: None,
        open_files: 1_024,
        max_offset: Duration::from_millis(500),
        redirects: crdb_server::Redirects::default(),
        audit_log: crdb_sql::AuditLog::default(),
        auto_finalize: true,
        site: None,
        expected_cluster_id: None,
        build_tag: "v0.1.0".to_owned(),
        limits: limits(),
    }
}

fn start(store: &Path, mode: StartMode) -> Node {
    Node::start(config(store, mode), StoreDir::open(store).unwrap()).unwrap()
}

pub(crate) async fn with_timeout<T>(future: impl Future<Output = T>) -> T {
    tokio::time::timeout(Timeout::Short.duration(), future).await.unwrap()
}

/// Returns an address that refuses connections, and the socket that reserves its port.
pub(crate) fn refusing_address() -> (TcpSocket, Address) {
    let socket = TcpSocket::new_v4().unwrap();
    socket.bind("127.0.0.1:0".parse().unwrap()).unwrap();
    let port = socket.local_addr().unwrap().port();
    (socket, Address { port, ..any_port() })
}

pub(crate) fn join(addresses: &[&Address]) -> StartMode {
    let texts: Vec<String> = addresses.iter().map(ToString::to_string).collect();
    StartMode::Join { list: JoinList::parse(&texts).unwrap(), auto_init: false }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_store_of_another_cluster_never_serves() {
    let dir = tempfile::tempdir().unwrap();
    let home = start(&dir.path().join("home"), StartMode::SingleNode);
    let home_serves = with_timeout(home.serving()).await.unwrap();
    let [first, second, third] = ["first", "second", "third"].map(|name| dir.path().join(name));
    let foreign = start(&first, StartMode::SingleNode);
    let before = with_timeout(foreign.serving()).await.unwrap();
    foreign.stop_now().await;
    copy(&first, &second);

    // The store has a quorum on its own, so only the check of `--join` keeps it from serving.
    let foreign = start(&second, join(&[home.rpc_address()]));
    let error = with_timeout(foreign.serving()).await.unwrap_err();
    let NodeError::OtherCluster { own, theirs, .. } = &*error else { panic!("{error}") };
    assert_eq!((own, theirs), (&before.cluster_id, &home_serves.cluster_id));
    foreign.stop_now().await;
    copy(&second, &third);

    let foreign = start(&third, StartMode::SingleNode);
    let after = with_timeout(foreign.serving()).await.unwrap();
    assert_eq!((after.cluster_id, after.status), (before.cluster_id, StartStatus::Restarted));
    foreign.stop_now().await;
    home.stop_now().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_serves_although_its_whole_join_list_is_unreachable() {
    let dir = tempfile::tempdir().unwrap();
    let [first, second] = ["first", "second"].map(|name| dir.path().join(name));
    let node = start(&first, StartMode::SingleNode);
    with_timeout(node.serving()).await.unwrap();
    node.stop_now().await;
    copy(&first, &second);
    // The stopped node's address is not served.
    let left = node.rpc_address().clone();
    let node = start(&second, join(&[&left]));
    assert_eq!(with_timeout(node.serving()).await.unwrap().status, StartStatus::Restarted);
    node.stop_now().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_restarting_member_never_advises_clients_to_initialize_it() {
    let dir = tempfile::tempdir().unwrap();
    let [first, second] = ["first", "second"].map(|name| dir.path().join(name));
    let node = start(&first, StartMode::SingleNode);
    with_timeout(node.serving()).await.unwrap();
    node.stop_now().await;
    copy(&first, &second);
    // The node waits for a response from this listener before it opens its store.
    let silent = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let port = silent.local_addr().unwrap().port();
    // On a busy machine that wait may time out before the client connects, so retry.
    let poll = Timeout::Short.poll("a client connects before the node serves");
    let refusal = poll.until_async(async || {
        let store = StoreDir::open(&second).map_err(|error| error.to_string())?;
        let mode = join(&[&Address { port, ..any_port() }]);
        let node = Node::start(config(&second, mode), store).unwrap();
        let connected = tokio_postgres::connect(&node.sql_url(), tokio_postgres::NoTls).await;
        node.stop_now().await;
        connected.err().ok_or_else(|| "the node was already serving".to_owned())
    });
    assert_eq!(refusal.await.unwrap().as_db_error().unwrap().message(), "node is starting up");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_waits_for_its_cluster_drains_at_once() {
    let dir = tempfile::tempdir().unwrap();
    let (_socket, unreachable) = refusing_address();
    let node = start(dir.path(), join(&[&unreachable]));
    assert!(!node.is_member());
    tokio::time::timeout(Duration::from_secs(10), node.drain()).await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_without_a_cluster_serves_only_the_calls_that_need_no_store() {
    let dir = tempfile::tempdir().unwrap();
    let (_socket, unreachable) = refusing_address();
    let node = start(dir.path(), join(&[&unreachable]));
    let dialer = Dialer::for_client(Timeout::Short.duration(), Timeout::Short.duration());
    let mut admin =
        AdminClient::new(dialer.channel(&node.rpc_address().to_string()).await.unwrap());

    assert!(!admin.cluster_status(ClusterStatusRequest {}).await.unwrap().get_ref().initialized);
    admin.settings(SettingsRequest::default()).await.unwrap();
    admin.undrain(UndrainRequest::default()).await.unwrap();
    // A request is validated before the member is needed.
    for (nodes, code) in [(vec![], Code::InvalidArgument), (vec![1], Code::Unavailable)] {
        let request = DecommissionPreflightRequest { nodes, ..Default::default() };
        assert_eq!(admin.decommission_preflight(request).await.unwrap_err().code(), code);
    }
    for (node, code) in [(0, Code::Unavailable), (2, Code::NotFound)] {
        let request = DrainRequest { node, ttl_seconds: 60, ..Default::default() };
        assert_eq!(admin.drain(request).await.unwrap_err().code(), code);
    }
    let refusal = tokio_postgres::connect(&node.sql_url(), tokio_postgres::NoTls).await.err();
    let message = refusal.unwrap().as_db_error().unwrap().message().to_owned();
    assert!(message.starts_with("node is not initialized"), "{message}");
    drop(admin);
    node.stop_now().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn dropping_a_node_closes_its_engine_and_unlocks_its_directory() {
    let dir = tempfile::tempdir().unwrap();
    let stores = ["first", "second"].map(|name| dir.path().join(name));
    let first = start(&stores[0], StartMode::SingleNode);
    with_timeout(first.serving()).await.unwrap();
    let second = start(&stores[1], join(&[first.rpc_address()]));
    with_timeout(second.serving()).await.unwrap();
    let (client, connection) = client(&second).await;
    client
        .batch_execute("CREATE TABLE t (k INT PRIMARY KEY); INSERT INTO t VALUES (1)")
        .await
        .unwrap();

    second.stop_now().await;
    drop((first, second));
    // The open session ends with its node.
    drop(with_timeout(connection).await);
    for store in &stores {
        let reopen = async || {
            let dir = StoreDir::open(store).map_err(|error| error.to_string())?;
            RocksEngine::open(&dir.db(), &RocksOptions::default())
                .map_err(|error| error.to_string())
        };
        Timeout::Short.poll("the store can be opened again").until_async(reopen).await.unwrap();
    }
}

/// Waits until a dropped node has released its store.
async fn unlocked(store: &Path) -> StoreDir {
    let open = async || StoreDir::open(store);
    Timeout::Short.poll("the store is unlocked").until_async(open).await.unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_without_its_write_ahead_log_or_its_engine_does_not_start() {
    let dir = tempfile::tempdir().unwrap();
    let [store, kept] = ["store", "kept"].map(|name| dir.path().join(name));
    let node = start(&store, StartMode::SingleNode);
    with_timeout(node.serving()).await.unwrap();
    node.stop_now().await;
    drop(node);
    let db = unlocked(&store).await.db();
    let reopen = async || RocksEngine::open(&db, &RocksOptions::default()).map(drop);
    Timeout::Short.poll("the engine is closed").until_async(reopen).await.unwrap();
    let assert_refused = || {
        let config = config(&store, StartMode::SingleNode);
        let error = Node::start(config, StoreDir::open(&store).unwrap()).err().unwrap();
        assert!(matches!(error, StartError::DataMissing { node_id: 1, .. }), "{error}");
    };

    fs::rename(&db, &kept).unwrap();
    assert_refused();
    fs::rename(&kept, &db).unwrap();
    for path in fs::read_dir(&db).unwrap().map(|entry| entry.unwrap().path()) {
        if path.extension().is_some_and(|it| it == "log") {
            fs::remove_file(path).unwrap();
        }
    }
    assert_refused();
    assert_refused();

    // The manual's way to accept the loss.
    fs::write(db.join("0.log"), "").unwrap();
    let node = start(&store, StartMode::SingleNode);
    with_timeout(node.serving()).await.unwrap();
    node.stop_now().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_engine_exists_before_its_store_joins_a_cluster() {
    let dir = tempfile::tempdir().unwrap();
    let (_socket, unreachable) = refusing_address();
    let node = start(dir.path(), join(&[&unreachable]));
    assert!(RocksEngine::has_write_ahead_log(&dir.path().join("db")).unwrap());
    node.stop_now().await;
}

/// Makes a stopped store look like version 0.1: no stored version, and the TTL in a setting.
fn turn_into_version_0_1(store: &Path) {
    let dir = StoreDir::open(store).unwrap();
    let ident = StoreIdent { version: Version::FIRST, ..dir.load().unwrap().unwrap() };
    dir.save(&ident, || true).unwrap();
    let now = Timestamp::new(crdb_keys::nanos(std::time::UNIX_EPOCH.elapsed().unwrap()), 0);
    let mut batch = WriteBatch::new();
    mvcc::put(&mut batch, &layout::setting_key("version"), now, None);
    mvcc::put(&mut batch, &layout::setting_key("kv.gc.ttl"), now, Some(b"48h0m0s"));
    let engine = RocksEngine::open(&dir.db(), &RocksOptions::default()).unwrap();
    engine.write(&batch, Durability::Synced).unwrap();
}

/// Serves `ClusterStatus` like node 2 of version 0.1, whose descriptor has no versions.
async fn serve_old_peer(listener: tokio::net::TcpListener, cluster_id: String) {
    let descriptor = Some(NodeDescriptor { node_id: 2, ..Default::default() });
    let nodes = vec![NodeStatus { descriptor, ..Default::default() }];
    let status = ClusterStatusResponse { cluster_id, answered_by: 2, nodes, ..Default::default() };
    let length = u32::try_from(status.encoded_len()).unwrap().to_be_bytes();
    let body = [&[0][..], &length, &status.encode_to_vec()].concat();
    let headers = [("content-type", "application/grpc"), ("grpc-status", "0")];
    let router = axum::Router::new().fallback(move || std::future::ready((headers, body.clone())));
    let incoming = tokio_stream::wrappers::TcpListenerStream::new(listener);
    let server = tonic::transport::Server::builder().add_routes(router.into());
    server.serve_with_incoming(incoming).await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_store_of_version_0_1_is_upgraded_only_after_a_full_stop_and_keeps_its_ttl() {
    let dir = tempfile::tempdir().unwrap();
    let [first, second, third] = ["first", "second", "third"].map(|name| dir.path().join(name));
    let node = start(&first, StartMode::SingleNode);
    let cluster_id = with_timeout(node.serving()).await.unwrap().cluster_id;
    node.stop_now().await;
    copy(&first, &second);
    turn_into_version_0_1(&second);
    copy(&second, &third);

    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let old_peer = Address { port: listener.local_addr().unwrap().port(), ..any_port() };
    let mut config = config(&second, join(&[&old_peer]));
    config.limits.server = crdb_server::Limits {
        duplicate_probe_timeout: Timeout::Short.duration(),
        ..Default::default()
    };
    let node = Node::start(config, StoreDir::open(&second).unwrap()).unwrap();
    let error = tokio::select! {
        error = with_timeout(node.failed()) => error,
        () = serve_old_peer(listener, cluster_id) => unreachable!("it serves until dropped"),
    };
    assert!(matches!(*error, NodeError::NeedsFullStop { .. }), "{error}");
    node.stop_now().await;
    let ident = |store: &Path| fs::read_to_string(store.join("STORE")).unwrap();
    assert_eq!(ident(&second), ident(&third));

    let node = start(&third, StartMode::SingleNode);
    with_timeout(node.serving()).await.unwrap();
    assert!(ident(&third).contains(r#""format_version": 2"#), "{}", ident(&third));
    let (client, _connection) = client(&node).await;
    let zone = "SELECT raw_config_sql FROM [SHOW ZONE CONFIGURATION FOR RANGE default]";
    poll_value(&client, zone, |config| config.contains("gc.ttlseconds = 172800,")).await;
    node.stop_now().await;
}

/// Connects as a SQL client.
pub(crate) async fn client(node: &Node) -> (tokio_postgres::Client, tokio::task::JoinHandle<()>) {
    let url = node.sql_url();
    let connecting = tokio_postgres::connect(&url, tokio_postgres::NoTls);
    let (client, connection) = with_timeout(connecting).await.unwrap();
    (client, TaskTracker::new().spawn(async move { drop(connection.await) }))
}

/// Returns the first column of the rows of a query.
pub(crate) async fn column(client: &tokio_postgres::Client, query: &str) -> Vec<String> {
    let messages = with_timeout(client.simple_query(query)).await.unwrap();
    let rows = messages.iter().filter_map(|message| match message {
        tokio_postgres::SimpleQueryMessage::Row(row) => row.get(0).map(str::to_owned),
        _ => None,
    });
    rows.collect()
}

/// Repeats `query` until it returns a single value that `accept` accepts.
async fn poll_value(
    client: &tokio_postgres::Client,
    query: &str,
    accept: impl Fn(&str) -> bool,
) -> String {
    let check = async || match &*column(client, query).await {
        [value] if accept(value) => Ok(value.clone()),
        other => Err(format!("{other:?}")),
    };
    let poll = Timeout::Short.poll(format!("`{query}` returns the expected value"));
    poll.until_async(check).await.unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_query_that_waits_on_one_node_is_cancelled_from_another() {
    let dir = tempfile::tempdir().unwrap();
    let [first, second] = ["first", "second"].map(|name| dir.path().join(name));
    let first = start(&first, StartMode::SingleNode);
    with_timeout(first.serving()).await.unwrap();
    let second = start(&second, join(&[first.rpc_address()]));
    with_timeout(second.serving()).await.unwrap();

    let (owner, _owner) = client(&first).await;
    let (waiter, waiting) = client(&first).await;
    let (operator, _operator) = client(&second).await;
    owner.batch_execute("CREATE TABLE t (k INT PRIMARY KEY, v INT)").await.unwrap();
    owner.batch_execute("INSERT INTO t VALUES (1, 1); BEGIN; UPDATE t SET v = 2").await.unwrap();
    waiter.batch_execute("SET application_name = 'waiter'").await.unwrap();
    let theirs = "FROM [SHOW CLUSTER QUERIES] WHERE application_name = 'waiter' AND node_id = 1";
    let cancelled = async {
        // A statement has another id while it is being prepared.
        let executing = format!("SELECT query_id {theirs} AND phase = 'executing'");
        let id = poll_value(&operator, &executing, |_| true).await;
        let found = column(&operator, &format!("SELECT query {theirs}")).await;
        assert_eq!(found, ["UPDATE t SET v = 3"]);
        assert!(column(&operator, "SELECT query FROM [SHOW LOCAL QUERIES]").await.len() == 1);
        operator.simple_query(&format!("CANCEL QUERY '{id}'")).await.unwrap();
        id
    };
    let (error, id) =
        tokio::join!(with_timeout(waiter.simple_query("UPDATE t SET v = 3")), cancelled);
    let error = error.unwrap_err();
    let error = error.as_db_error().unwrap();
    assert_eq!((error.code().code(), error.message()), ("57014", "query execution canceled"));
    let error = operator.simple_query(&format!("CANCEL QUERY '{id}'")).await.unwrap_err();
    assert_eq!(error.code().unwrap().code(), "42704");

    let session = "SELECT session_id FROM [SHOW SESSIONS] WHERE application_name = 'waiter'";
    operator.simple_query(&format!("CANCEL SESSIONS {session}")).await.unwrap();
    with_timeout(waiting).await.unwrap();
    owner.batch_execute("COMMIT").await.unwrap();
    assert_eq!(column(&owner, "SELECT v FROM t").await, ["2"]);

    // An unreachable node has a row with the error.
    second.stop_now().await;
    let silent = "SELECT active_queries FROM [SHOW SESSIONS] WHERE node_id = 2";
    poll_value(&owner, silent, |text| text.starts_with("-- ")).await;
    let error = owner.simple_query(&format!("CANCEL QUERY '{:032x}'", 2)).await.unwrap_err();
    assert_eq!(error.code().unwrap().code(), "58000");
    first.stop_now().await;
}
