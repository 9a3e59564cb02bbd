//! Each port refuses the clients that it cannot identify, and the node keeps serving.

use anyhow::{Context as _, Result, ensure};
use crdb_proto::admin::ClusterStatusRequest;
use crdb_proto::admin::admin_client::AdminClient;
use crdb_proto::peer::ListSqlSessionsRequest;
use crdb_proto::peer::peer_client::PeerClient;
use crdb_testkit::Timeout;
use crdb_tls::Protocol;
use crdb_workload::ports::reserve_port;
use crdb_workload::process::http_get;
use crdb_workload::security::{Credentials, HOST, TestCa, current, expired, node_subject};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tonic::Code;

use super::{error_of, expect_error};
use crate::cluster::{Node, connect, rows, until};

/// A route that needs a login under `--http-public=health`.
const METRICS: &str = "/_status/vars";
/// The preface of a peer's stream, and an offer of the kind KV.
const OFFER: &[u8] = b"CRDB/1\r\n\0\0\0\x02\x10\x02";

/// The clients of the tests. All of them trust the node.
struct Clients {
    root: Credentials,
    node: Credentials,
    /// A user without privileges.
    ann: Credentials,
    anonymous: Credentials,
    /// Clients whose certificates the node must refuse, each with the TLS alert for it.
    invalid: Vec<(Credentials, &'static str)>,
}

impl Clients {
    fn new(ca: &TestCa, root: Credentials) -> Result<Self> {
        let foreign = TestCa::new()?;
        let with = |user, pair| root.with_identity(user, Some(pair));
        Ok(Self {
            node: with("node", ca.node()?),
            ann: with("ann", ca.client("ann", current())?),
            anonymous: root.with_identity("root", None),
            invalid: vec![
                (with("root", foreign.client("root", current())?), "DecryptError"),
                (with("node", foreign.node()?), "DecryptError"),
                (with("root", ca.client("root", expired())?), "CertificateExpired"),
                (with("node", ca.0.issue(&node_subject(), expired())?), "CertificateExpired"),
            ],
            root,
        })
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_port_for_both_sql_and_rpc_refuses_unidentified_clients() -> Result<()> {
    check_ports(None).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn separate_ports_refuse_unidentified_clients() -> Result<()> {
    check_ports(Some(reserve_port()?)).await
}

async fn check_ports(separate_sql_port: Option<u16>) -> Result<()> {
    let (dir, ca) = (tempfile::tempdir()?, TestCa::new()?);
    let mut node = Node::new(dir.path(), "node", "start-single-node", &["--http-public=health"])?;
    if let Some(port) = separate_sql_port {
        node.push_arg(format!("--sql-addr={HOST}:{port}"));
    }
    node.secure(&ca)?;
    node.start()?;
    let (clients, sql_port) =
        (Clients::new(&ca, node.root()?)?, separate_sql_port.unwrap_or(node.port));
    let serves = async || Ok(clients.root.connect(sql_port).await.ok());
    let session = until("the node serves", serves).await.with_context(|| node.output())?;
    rows(&session, "CREATE USER ann").await?;

    sql(&clients, sql_port).await.context("SQL")?;
    grpc(&clients, node.port).await.context("gRPC")?;
    peer_streams(&clients, node.port).await.context("peer streams")?;
    http(&clients, node.http_port).await.context("HTTP")?;
    if separate_sql_port.is_some() {
        // A valid certificate does not make a port serve the other port's protocols.
        error_of(clients.root.connect(node.port).await)?;
        error_of(cluster_status(&clients.root, sql_port).await)?;
        error_of(offer_over_tls(&clients.node, sql_port).await)?;
    }

    rows(&session, "CREATE TABLE t (id INT PRIMARY KEY); INSERT INTO t VALUES (1)").await?;
    ensure!(rows(&clients.root.connect(sql_port).await?, "TABLE t").await? == ["1"]);
    ensure!(node.status().await?.initialized);
    ensure!(node.log_line_with("panicked").is_none(), "{}", node.output());
    Ok(())
}

async fn sql(clients: &Clients, port: u16) -> Result<()> {
    ensure!(rows(&clients.ann.connect(port).await?, "SELECT current_user").await? == ["ann"]);
    expect_error(clients.anonymous.connect(port).await, "password missing")?;
    expect_error(clients.anonymous.with_password("root", "").connect(port).await, "28P01")?;
    for (client, alert) in &clients.invalid {
        expect_error(client.connect(port).await, alert)?;
    }
    for user in ["node", "root"] {
        let impostor = clients.ann.with_identity(user, clients.ann.identity.clone());
        expect_error(impostor.connect(port).await, "28000")?;
    }
    expect_error(connect(port).await, "28000")
}

async fn cluster_status(client: &Credentials, port: u16) -> Result<()> {
    AdminClient::new(client.channel(port).await?).cluster_status(ClusterStatusRequest {}).await?;
    Ok(())
}

async fn grpc(clients: &Clients, port: u16) -> Result<()> {
    cluster_status(&clients.root, port).await?;
    cluster_status(&clients.node, port).await?;
    let no_certificate = (clients.anonymous.clone(), "CertificateRequired");
    for (client, alert) in clients.invalid.iter().chain([&no_certificate]) {
        error_of(cluster_status(client, port).await)?;
        // HTTP/2 does not pass the alert on.
        let mut stream = client.stream(port, Protocol::Grpc).await?;
        expect_error(stream.read_u8().await.map_err(Into::into), alert)?;
    }
    // Not even root may call the service of the peers.
    for (client, is_denied) in [(&clients.node, false), (&clients.root, true), (&clients.ann, true)]
    {
        let mut peer = PeerClient::new(client.channel(port).await?);
        let outcome = peer.list_sql_sessions(ListSqlSessionsRequest::default()).await;
        let code = outcome.as_ref().err().map(tonic::Status::code);
        ensure!(
            (code == Some(Code::PermissionDenied)) == is_denied,
            "{}: {outcome:?}",
            client.user
        );
    }
    let plain = async {
        let mut admin = AdminClient::connect(format!("http://{HOST}:{port}")).await?;
        anyhow::Ok(admin.cluster_status(ClusterStatusRequest {}).await?)
    };
    error_of(plain.await).map(drop)
}

/// Offers a stream as a peer does, and returns the node's answer.
async fn offer(mut stream: impl AsyncRead + AsyncWrite + Unpin) -> Result<String> {
    stream.write_all(OFFER).await?;
    stream.flush().await?;
    let length = tokio::time::timeout(Timeout::Short.duration(), stream.read_u32()).await??;
    let mut answer = vec![0; usize::try_from(length.min(4096))?];
    stream.read_exact(&mut answer).await?;
    Ok(String::from_utf8_lossy(&answer).into_owned())
}

async fn offer_over_tls(client: &Credentials, port: u16) -> Result<String> {
    offer(Box::new(client.stream(port, Protocol::Peer).await?)).await
}

async fn peer_streams(clients: &Clients, port: u16) -> Result<()> {
    // Only a node gets as far as the check of its offer.
    offer_over_tls(&clients.node, port).await?;
    let invalid = clients.invalid.iter().map(|(client, _)| client);
    for client in invalid.chain([&clients.anonymous, &clients.root, &clients.ann]) {
        error_of(offer_over_tls(client, port).await).with_context(|| client.user.clone())?;
    }
    error_of(offer(TcpStream::connect((HOST, port)).await?).await).map(drop)
}

async fn http(clients: &Clients, port: u16) -> Result<()> {
    let get = async |client: &Credentials, path: &str| {
        let stream = Box::new(client.stream(port, Protocol::Http).await?);
        anyhow::Ok(http_get(stream, path).await?.0)
    };
    let get_plain =
        async |path: &str| http_get(TcpStream::connect((HOST, port)).await?, path).await;
    ensure!(get(&clients.root, METRICS).await? == 200);
    ensure!(get(&clients.ann, METRICS).await? == 403);
    ensure!(get(&clients.anonymous, METRICS).await? == 401);
    ensure!(get(&clients.anonymous, "/health").await? == 200);
    for (client, _) in &clients.invalid {
        error_of(get(client, METRICS).await)?;
    }
    ensure!(get_plain("/health").await?.0 == 200);
    let (code, body) = get_plain(METRICS).await?;
    ensure!(code >= 300 && !body.contains("liveness"), "{code} {body}");
    Ok(())
}
