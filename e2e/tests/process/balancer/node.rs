//! The node's support for load balancers: the PROXY protocol and the maximum connection age.

use std::slice;

use anyhow::{Context as _, Result, ensure};
use crdb_proto::RETIRE_HEADER;
use crdb_testkit::Timeout;
use crdb_workload::cluster::LOGIN;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::task::JoinSet;
use tokio::time::timeout;
use tokio_postgres::error::SqlState;
use tokio_postgres::{Client, Config, NoTls};

use super::{TRUSTED, own_session, set};
use crate::cluster::{Node, rows, until, with_timeout};

/// A PROXY protocol v2 header for a client at 192.0.2.7:12345.
const HEADER: &[u8] =
    b"\r\n\r\n\0\r\nQUIT\n\x21\x11\0\x0c\xc0\0\x02\x07\x7f\0\0\x01\x30\x39\x66\x91";

/// A session that keeps the error with which its connection closed.
pub(super) struct Session {
    pub(super) client: Client,
    connection: JoinSet<Result<(), tokio_postgres::Error>>,
}

impl Session {
    pub(super) async fn over(stream: TcpStream) -> Result<Session> {
        let (client, running) =
            with_timeout(LOGIN.parse::<Config>()?.connect_raw(stream, NoTls)).await?;
        let mut connection = JoinSet::new();
        connection.spawn(running);
        Ok(Session { client, connection })
    }

    /// Waits until the node ends the session with 57P01 and a reason.
    pub(super) async fn expect_terminated(mut self, reason: &str) -> Result<()> {
        let end = timeout(Timeout::Short.duration(), self.connection.join_next())
            .await?
            .context("no task")??;
        let told = end.as_ref().err().and_then(tokio_postgres::Error::as_db_error);
        let told = told.filter(|told| *told.code() == SqlState::ADMIN_SHUTDOWN);
        ensure!(told.is_some_and(|told| told.message().contains(reason)), "{end:?}");
        Ok(())
    }
}

async fn send(node: &Node, bytes: &[u8]) -> Result<TcpStream> {
    let mut stream = TcpStream::connect(node.address()).await?;
    stream.write_all(bytes).await?;
    Ok(stream)
}

/// Checks that the node closes the connection without a response and logs why. Returns the log
/// line.
async fn expect_rejected(node: &Node, bytes: &[u8], logged: &str) -> Result<String> {
    let answer = timeout(Timeout::Short.duration(), send(node, bytes).await?.read_u8()).await?;
    ensure!(answer.is_err(), "{bytes:?} was answered");
    until(&format!("the log has {logged:?}"), async || Ok(node.log_line_with(logged))).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_a_whole_v2_header_of_a_trusted_proxy_is_accepted() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let mut node = Node::new(dir.path(), "single", "start-single-node", &[])?;
    node.start()?;
    let client = node.connect().await?;
    let invalid = rows(&client, &format!("SET CLUSTER SETTING {TRUSTED} = '10.0.0.0/40'")).await;
    ensure!(format!("{invalid:?}").contains("is not an address or a network"), "{invalid:?}");
    set(slice::from_ref(&node), TRUSTED, "10.0.0.0/8").await?;
    expect_rejected(&node, HEADER, "PROXY header from an address that is not in").await?;

    set(slice::from_ref(&node), TRUSTED, "10.0.0.0/8, 127.0.0.1").await?;
    let shown = rows(&client, &format!("SHOW CLUSTER SETTING {TRUSTED}")).await?;
    ensure!(shown == ["10.0.0.0/8,127.0.0.1"], "{shown:?}");
    expect_rejected(&node, b"PROXY TCP4 192.0.2.7 127.0.0.1 12345 26257\r\n", "PROXY protocol v1")
        .await?;
    expect_rejected(&node, HEADER.split_at(20).0, "truncated or malformed PROXY header").await?;
    expect_rejected(&node, &HEADER.repeat(2), "a second PROXY header").await?;
    let line =
        expect_rejected(&node, &[HEADER, b"\x16\x03\x01"].concat(), "TLS connection refused")
            .await?;
    ensure!(line.contains("192.0.2.7:12345 via 127.0.0.1"), "{line}");

    let session = Session::over(send(&node, HEADER).await?).await?;
    ensure!(own_session(&session.client, "client_address").await? == "192.0.2.7:12345");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn sessions_of_a_proxy_end_when_it_asks_or_is_no_longer_trusted() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let mut node = Node::new(dir.path(), "single", "start-single-node", &[])?;
    node.start()?;
    let direct = node.connect().await?;
    expect_rejected(&node, RETIRE_HEADER, "PROXY header from an address that is not in").await?;
    set(slice::from_ref(&node), TRUSTED, "127.0.0.1").await?;
    let earlier = Session::over(send(&node, HEADER).await?).await?;
    expect_rejected(&node, RETIRE_HEADER, "a proxy is stopping").await?;
    let later = Session::over(send(&node, HEADER).await?).await?;
    earlier.expect_terminated("taken out of service").await?;
    rows(&later.client, "SELECT 1").await?;
    set(slice::from_ref(&node), TRUSTED, "").await?;
    later.expect_terminated("taken out of service").await?;
    rows(&direct, "SELECT 1").await.map(drop)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn old_sessions_end_between_transactions() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let mut node = Node::new(dir.path(), "single", "start-single-node", &[])?;
    node.start()?;
    node.execute_retrying("CREATE TABLE IF NOT EXISTS t (id INT PRIMARY KEY)").await?;
    let idle = Session::over(send(&node, b"").await?).await?;
    let busy = Session::over(send(&node, b"").await?).await?;
    rows(&busy.client, "BEGIN; INSERT INTO t VALUES (1)").await?;
    rows(&idle.client, "SET CLUSTER SETTING server.sql.connection_max_age = '2s'").await?;
    idle.expect_terminated("connection_max_age").await?;
    until("two sessions are too old", async || {
        Ok(node.http_get("/metrics").await?.1.contains("\nsql_conns_aged_out 2\n").then_some(()))
    })
    .await?;
    rows(&busy.client, "INSERT INTO t VALUES (2)").await?;
    rows(&busy.client, "COMMIT").await?;
    busy.expect_terminated("connection_max_age").await?;
    ensure!(rows(&node.connect().await?, "SELECT count(*) FROM t").await? == ["2"]);
    Ok(())
}
