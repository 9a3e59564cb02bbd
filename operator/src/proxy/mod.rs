//! The main process of a proxy's pod: it configures, runs and drains Envoy or HAProxy.
//!
//! It carries no client traffic and has no access to Kubernetes.
//!
//! ```text
//! ConfigMap -> endpoints file -> parse -> render -> rename into place -> the proxy loads it
//! kubelet -> /readyz -> a handshake through the proxy with a node
//! SIGTERM -> not ready -> drain time -> ask the nodes to end the sessions -> stop the proxy
//! ```
//!
//! Invariants:
//! 1. The proxy sees only whole configurations. An unusable endpoints file changes nothing.
//! 2. Ready means that a node answers through the proxy, so it also accepts its PROXY header.
//! 3. This process ends when the proxy does, and the kubelet restarts both.
//! 4. A drain does not depend on the operator, which may be down or late.

mod program;

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use axum::Router;
use axum::http::StatusCode;
use axum::routing::get;
use crdb_api::names::{HTTP_PORT, PROXY_STATS_PORT, SQL_PORT};
use crdb_balancer::{Endpoint, Locality, Proxy};
use crdb_operator_core::Limits;
use crdb_proto::RETIRE_HEADER;
use program::ProxyKind;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::sync::watch;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

/// PostgreSQL's SSLRequest, to which a node responds with one byte without opening a session.
const SSL_REQUEST: [u8; 8] = [0, 0, 0, 8, 0x04, 0xd2, 0x16, 0x2f];

#[derive(Clone, Debug, clap::Args)]
pub(crate) struct Options {
    /// The proxy to run; it is looked up in PATH.
    #[arg(value_enum)]
    program: ProxyKind,
    /// JSON list of the nodes; changes take effect while the proxy runs.
    #[arg(long)]
    endpoints: PathBuf,
    /// Directory for the rendered configuration.
    #[arg(long)]
    work_dir: PathBuf,
    /// IP address of this pod. The proxy listens on all addresses of its family, unless it is a
    /// loopback address.
    #[arg(long, env = "POD_IP")]
    address: IpAddr,
    /// Port for SQL clients.
    #[arg(long, default_value_t = SQL_PORT)]
    sql_port: u16,
    /// Port of the proxy's statistics and metrics.
    #[arg(long, default_value_t = PROXY_STATS_PORT)]
    stats_port: u16,
    /// Port of /readyz.
    #[arg(long, default_value_t = HTTP_PORT)]
    health_port: u16,
    /// Region whose nodes are preferred.
    #[arg(long)]
    region: Option<String>,
    /// Zone in that region whose nodes are preferred over the rest of the region.
    #[arg(long, requires = "region")]
    zone: Option<String>,
    /// Maximum number of client connections.
    #[arg(long)]
    max_connections: u32,
    /// Sends each client's address to the node in a PROXY v2 header.
    #[arg(long)]
    proxy_protocol: bool,
    /// Seconds after SIGTERM at which the nodes start closing sessions between transactions.
    #[arg(long)]
    drain_seconds: u64,
    /// Seconds after SIGTERM at which all remaining sessions are closed.
    #[arg(long)]
    stop_seconds: u64,
}

impl Options {
    fn listen(&self, port: u16) -> SocketAddr {
        match self.address {
            own if own.is_loopback() => (own, port).into(),
            IpAddr::V4(_) => (Ipv4Addr::UNSPECIFIED, port).into(),
            IpAddr::V6(_) => (Ipv6Addr::UNSPECIFIED, port).into(),
        }
    }

    fn read_endpoints(&self) -> Result<Vec<Endpoint>> {
        let read = || Ok(serde_json::from_slice(&std::fs::read(&self.endpoints)?)?);
        let endpoints: Result<_> = read();
        endpoints.with_context(|| format!("cannot read {}", self.endpoints.display()))
    }
}

/// Runs the proxy until it has drained after SIGTERM, or fails.
pub(crate) async fn run(options: Options, limits: &Limits) -> Result<()> {
    let terminate = signal(SignalKind::terminate())?;
    let proxy = Proxy {
        sql: options.listen(options.sql_port),
        stats: options.listen(options.stats_port),
        locality: Locality { region: options.region.clone(), zone: options.zone.clone() },
        connections_max: options.max_connections,
        proxy_protocol: options.proxy_protocol,
    };
    let endpoints = options.read_endpoints()?;
    let mut child = options.program.start(&options.work_dir, &proxy, &endpoints).await?;
    let draining = CancellationToken::new();
    let loaded = watch::Sender::new(endpoints);
    tokio::select! {
        status = child.wait() => bail!("the proxy exited unexpectedly: {}", status?),
        served = serve_readiness(&options, limits, draining.clone()) => served?,
        () = follow_endpoints(&options, limits, &proxy, &loaded) => {}
        () = close_sessions(&options, limits, &loaded, &draining), if options.proxy_protocol => {}
        () = drain(&options, limits, terminate, &draining) => {}
    }
    child.kill().await.context("cannot stop the proxy")
}

/// Polls the endpoints file and loads each change into the proxy, retrying failures. Never returns.
async fn follow_endpoints(
    options: &Options,
    limits: &Limits,
    proxy: &Proxy,
    loaded: &watch::Sender<Vec<Endpoint>>,
) {
    let mut last_failure = None;
    loop {
        sleep(limits.proxy_poll_interval).await;
        let update = async {
            let endpoints = options.read_endpoints()?;
            if endpoints != *loaded.borrow() {
                ensure!(!endpoints.is_empty(), "the new list has no nodes");
                options.program.update(&options.work_dir, proxy, &endpoints, limits).await?;
                tracing::info!(nodes = endpoints.len(), "the endpoints changed");
                loaded.send_replace(endpoints);
            }
            Ok(())
        };
        let failure = update.await.err().map(|error| format!("{error:#}"));
        if let Some(error) = failure.as_ref().filter(|_| failure != last_failure) {
            tracing::warn!(error, "keeping the previous endpoints");
        }
        last_failure = failure;
    }
}

async fn serve_readiness(
    options: &Options,
    limits: &Limits,
    draining: CancellationToken,
) -> Result<()> {
    let sql = SocketAddr::new(options.address, options.sql_port);
    let request_timeout = limits.proxy_request_timeout;
    let ready = move || async move {
        if draining.is_cancelled() {
            return (StatusCode::SERVICE_UNAVAILABLE, "draining");
        }
        match timeout(request_timeout, handshake(sql)).await {
            Ok(Ok(b'N' | b'S')) => (StatusCode::OK, "ok"),
            _ => (StatusCode::SERVICE_UNAVAILABLE, "no node answers through this proxy"),
        }
    };
    let address = options.listen(options.health_port);
    let listener = TcpListener::bind(address).await;
    let listener = listener.with_context(|| format!("cannot listen on {address}"))?;
    Ok(axum::serve(listener, Router::new().route("/readyz", get(ready))).await?)
}

async fn handshake(address: SocketAddr) -> std::io::Result<u8> {
    let mut stream = TcpStream::connect(address).await?;
    stream.write_all(&SSL_REQUEST).await?;
    stream.read_u8().await
}

/// Waits for SIGTERM, and then until no session is left or `--stop-seconds` have passed.
async fn drain(
    options: &Options,
    limits: &Limits,
    mut terminate: Signal,
    draining: &CancellationToken,
) {
    terminate.recv().await;
    draining.cancel();
    tracing::info!(seconds = options.stop_seconds, "SIGTERM: waiting for the sessions to end");
    // The kernel's socket table covers both proxies, and HAProxy's old workers after a reload.
    let table = if options.address.is_ipv4() { "/proc/net/tcp" } else { "/proc/net/tcp6" };
    let sessions =
        || std::fs::read_to_string(table).map(|it| count_established(&it, options.sql_port));
    let drained = async {
        sleep(limits.proxy_unroute_delay).await;
        while !matches!(sessions(), Ok(0)) {
            sleep(limits.proxy_poll_interval).await;
        }
    };
    if timeout(Duration::from_secs(options.stop_seconds), drained).await.is_err() {
        tracing::warn!(sessions = ?sessions(), "closing the remaining sessions");
    }
}

/// After the drain period, asks each node to close this proxy's sessions, because only a node knows
/// when a session is between transactions. Never returns.
async fn close_sessions(
    options: &Options,
    limits: &Limits,
    loaded: &watch::Sender<Vec<Endpoint>>,
    draining: &CancellationToken,
) {
    draining.cancelled().await;
    sleep(Duration::from_secs(options.drain_seconds)).await;
    tracing::info!("asking the nodes to end the sessions between transactions");
    // The request is repeated, because it may be lost and a late client may still have connected.
    loop {
        let address = |node: &Endpoint| SocketAddr::new(node.host, node.sql_port);
        let nodes: Vec<_> = loaded.borrow().iter().map(address).collect();
        let requests = nodes.into_iter().map(|node| async move {
            let send = async { TcpStream::connect(node).await?.write_all(RETIRE_HEADER).await };
            if let Err(error) =
                timeout(limits.proxy_request_timeout, send).await.unwrap_or_else(|e| Err(e.into()))
            {
                tracing::warn!(%node, %error, "cannot reach a node; trying again");
            }
        });
        futures::future::join_all(requests).await;
        sleep(limits.proxy_retire_interval).await;
    }
}

/// Counts the established connections to local port `port` in the contents of `/proc/net/tcp`.
fn count_established(table: &str, port: u16) -> usize {
    let port = format!(":{port:04X}");
    let counts = |line: &&str| {
        let mut columns = line.split_whitespace();
        let (local, state) = (columns.nth(1), columns.nth(1));
        local.is_some_and(|local| local.ends_with(&port)) && state == Some("01")
    };
    table.lines().filter(counts).count()
}

#[cfg(test)]
mod tests {
    #[test]
    fn only_open_connections_of_clients_count() {
        let table = "sl local_address rem_address st
            0: 00000000:6691 00000000:0000 0A
            1: 0100007F:6691 0100007F:D431 01
            2: 0100007F:D432 0200007F:6691 01
            3: 0100007F:6691 0100007F:D433 06";
        assert_eq!(super::count_established(table, 26257), 1);
    }
}
