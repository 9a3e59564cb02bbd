//! Nodes with a low limit of open files and more clients than it allows.

use std::convert::Infallible;

use anyhow::{Context as _, Result, ensure};
use crdb_testkit::Timeout;
use crdb_workload::cluster::LOGIN;
use futures::future::try_join_all;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use tokio::io::AsyncWriteExt as _;
use tokio::net::TcpStream;
use tokio_postgres::error::SqlState;
use tokio_postgres::{Client, Config, NoTls};

use crate::cluster::{Node, TestCluster, rows, until, with_timeout};
use crate::namespace::isolated;

const LIMIT: u64 = 1_024;
/// The number of connections of each kind that a flood keeps open. Together with the sessions they
/// exceed [`LIMIT`].
const FLOOD: usize = 160;
/// The HTTP/2 preface and an empty SETTINGS frame, as sent by an idle gRPC client.
const IDLE_GRPC: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0";

/// Raises this process's limit of open files, because it holds the client end of every connection.
fn raise_own_limit() -> Result<()> {
    let maximum = getrlimit(Resource::Nofile).maximum;
    Ok(setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum })?)
}

fn sqlstate(error: &anyhow::Error) -> Option<&SqlState> {
    error.downcast_ref::<tokio_postgres::Error>()?.code()
}

/// Opens sessions until the node refuses one, which must be with SQLSTATE 53300.
async fn fill_with_sessions(node: &Node) -> Result<Vec<Client>> {
    let mut sessions = vec![node.connect().await?];
    loop {
        match node.try_connect().await {
            Ok(session) => sessions.push(session),
            Err(error) if sqlstate(&error) == Some(&SqlState::TOO_MANY_CONNECTIONS) => {
                return Ok(sessions);
            }
            Err(error) => return Err(error.context(format!("after {} sessions", sessions.len()))),
        }
    }
}

/// Holds a connection that sends only `opening`, and reconnects when the node closes it.
async fn stay_connected(port: u16, opening: &[u8]) -> Result<Infallible> {
    loop {
        let mut stream = TcpStream::connect(("127.0.0.1", port)).await?;
        if stream.write_all(opening).await.is_ok() {
            drop(tokio::io::copy(&mut stream, &mut tokio::io::sink()).await);
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_soft_limit_is_raised_and_a_low_hard_limit_is_refused() -> Result<()> {
    raise_own_limit()?;
    let dir = tempfile::tempdir()?;
    let mut node = Node::new(dir.path(), "single", "start-single-node", &[])?;
    node.limit_open_files(128, 128);
    let (status, said) = node.run_to_exit().await?;
    ensure!(!status.success() && said.contains("ulimit -n"), "{status}: {said}");

    node.limit_open_files(128, LIMIT);
    node.start()?;
    drop(node.connect().await?);
    // In a burst, clients connect first and send later. None may be dropped while there is room.
    let mut burst = Vec::new();
    for _ in 0..400 {
        burst.push(TcpStream::connect(node.address()).await?);
    }
    let config: Config = LOGIN.parse()?;
    drop(
        try_join_all(burst.into_iter().map(|it| with_timeout(config.connect_raw(it, NoTls))))
            .await?,
    );
    let ended = async || Ok((node.metric("sql_conns ").await? == 0).then_some(()));
    until("the connections of the burst are closed", ended).await?;

    let sessions = fill_with_sessions(&node).await?;
    assert_eq!(sessions.len() as u64, node.metric("sql_conns_max").await?);
    assert!(sessions.len() > 400, "{} sessions", sessions.len());
    assert_eq!(node.metric("sql_conns_refused").await?, 1);

    // A cancel request needs no session, and a session that ends makes room for the next.
    let first = sessions.first().context("no session")?;
    let cancel = async {
        let running = async || Ok((node.metric("sql_statements_active").await? > 0).then_some(()));
        until("the statement runs", running).await?;
        with_timeout(first.cancel_token().cancel_query(NoTls)).await
    };
    let (slept, cancelled) =
        tokio::join!(with_timeout(first.batch_execute("SELECT pg_sleep(60)")), cancel);
    cancelled?;
    assert_eq!(slept.as_ref().err().and_then(sqlstate), Some(&SqlState::QUERY_CANCELED));
    drop(sessions);
    node.connect().await?;
    Ok(())
}

/// The flood leaves thousands of closed sockets. Its own network namespace keeps them out of the
/// ephemeral ports of concurrent tests, and out of the socket table that their link proxies parse.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_flooded_node_writes_and_lets_peers_and_admin_commands_in() -> Result<()> {
    isolated(Box::pin(flood_a_node())).await
}

async fn flood_a_node() -> Result<()> {
    raise_own_limit()?;
    let mut cluster = TestCluster::start(3).await?;
    cluster.wait_replicated(3).await?;
    let [flooded, peer, third] = &mut cluster.nodes[..] else { unreachable!("three nodes") };
    flooded.kill();
    flooded.limit_open_files(LIMIT, LIMIT);
    flooded.start()?;
    flooded.execute_retrying("CREATE TABLE IF NOT EXISTS t (id INT PRIMARY KEY, v STRING)").await?;
    let sessions = fill_with_sessions(flooded).await?;
    let session = sessions.first().context("no session")?;

    let (rpc, http) = (flooded.port, flooded.http_port);
    let kinds: [(u16, &[u8]); 5] =
        [(rpc, b""), (rpc, b"\0"), (rpc, b"CRDB/1\r\n"), (rpc, IDLE_GRPC), (http, b"")];
    let connections = kinds.into_iter().flat_map(|kind| [kind; FLOOD]);
    let flood = try_join_all(connections.map(|(port, opening)| stay_connected(port, opening)));
    let work = async {
        // The intents exceed a write buffer, so the store has to create files.
        let large = "INSERT INTO t SELECT g, repeat('x', 1 << 20) FROM generate_series(1, 20) g";
        tokio::time::timeout(Timeout::Medium.duration(), session.batch_execute(large)).await??;
        let open = std::fs::read_dir(format!("/proc/{}/fd", flooded.pid()?))?.count() as u64;
        ensure!(open < LIMIT * 3 / 4, "{open} open files leave the store too few");

        // Every quorum now needs the flooded node and a peer whose connections are all new.
        third.kill();
        peer.kill();
        peer.start()?;
        peer.execute_retrying("UPSERT INTO t VALUES (0, 'through the peer')").await?;
        assert_eq!(rows(session, "SELECT count(*) FROM t").await?, ["21"]);

        // On a loaded machine the node may drop a delayed client as idle, so these are retried.
        let status = async || {
            Ok(flooded.command(&["node", "status"], Timeout::Medium.duration()).await.ok())
        };
        until("node status succeeds", status).await?;
        let probe = async || Ok(flooded.http_get("/health").await.ok().filter(|it| it.0 == 200));
        until("a health probe succeeds", probe).await.map(drop)
    };
    tokio::select! {
        Err(error) = flood => Err(error.context("the flood ended")),
        done = Box::pin(work) => done,
    }
}
