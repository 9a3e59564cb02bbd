//! Proxies supervised by `crdb-operator proxy`, as in the operator's pods.

use std::fs;
use std::process::Command;
use std::time::Duration;

use anyhow::{Result, ensure};
use crdb_workload::ports::reserve_port;
use rustix::process::{Pid, Signal, kill_process};
use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::net::TcpSocket;
use tokio::time::Instant;
use tokio_postgres::Client;

use super::node::Session;
use super::{
    ProxyProcess, TRUSTED, open, own_session, ready, set, validate, wait_for_spread,
    wait_for_status,
};
use crate::cluster::{Node, TestCluster, binary, rows, until};

/// Longer than a stopping proxy without sessions takes to exit.
const LONG_TRANSACTION: Duration = Duration::from_secs(6);

/// A proxy in zone `a` of region `east`.
struct Proxy {
    running: ProxyProcess,
    dir: TempDir,
    sql: u16,
    stats: u16,
    health: u16,
}

/// Builds the endpoints file. Each of `places` is a node's `region/zone`, or empty to omit the
/// node.
fn endpoints(nodes: &[Node], places: [&str; 3]) -> String {
    let listed = nodes.iter().zip(places).filter_map(|(node, place)| {
        let (region, zone) = place.split_once('/')?;
        Some(json!({
            "name": format!("n{}", node.port), "region": region, "zone": zone,
            "host": "127.0.0.1", "sqlPort": node.port, "httpPort": node.http_port,
        }))
    });
    listed.collect::<Value>().to_string()
}

impl Proxy {
    /// Starts without endpoints, as the first pod of a cluster may.
    fn start(program: &str) -> Result<Proxy> {
        let dir = tempfile::tempdir()?;
        let [sql, stats, health] = [reserve_port()?, reserve_port()?, reserve_port()?];
        fs::write(dir.path().join("nodes.json"), "[]")?;
        let args = format!(
            "proxy {program} --endpoints=nodes.json --address=127.0.0.1 --region=east --zone=a \
             --sql-port={sql} --stats-port={stats} --health-port={health} \
             --max-connections=200 --proxy-protocol --drain-seconds=1 --stop-seconds=600 --work-dir"
        );
        let mut command = Command::new(binary()?.with_file_name("crdb-operator"));
        command.args(args.split(' ')).arg(dir.path()).current_dir(&dir);
        let running = ProxyProcess::start(&mut command, dir.path().join("log"))?;
        Ok(Proxy { running, dir, sql, stats, health })
    }

    /// Writes the endpoints file and waits for a new line in the log.
    async fn write(&self, text: &str, logged: &str) -> Result<()> {
        let count = || self.running.log().matches(logged).count();
        let before = count();
        fs::write(self.dir.path().join("nodes.json"), text)?;
        until(&format!("the log has {logged:?}"), async || Ok((count() > before).then_some(())))
            .await
    }

    async fn write_endpoints(&self, nodes: &[Node], places: [&str; 3]) -> Result<()> {
        self.write(&endpoints(nodes, places), "the endpoints changed").await
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn envoy_serves_through_changes_and_failures() -> Result<()> {
    check_proxy("envoy", "GET /stats/prometheus").await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn haproxy_serves_through_changes_and_failures() -> Result<()> {
    check_proxy("haproxy", "GET /metrics").await
}

async fn check_proxy(program: &str, metrics: &str) -> Result<()> {
    let mut cluster = TestCluster::start(3).await?;
    cluster.wait_replicated(3).await?;
    ready(&cluster.nodes).await?;
    let proxy = Proxy::start(program)?;
    let metrics = wait_for_status(proxy.stats, metrics, 200).await?;
    ensure!(metrics.contains(&format!("# TYPE {program}_")), "{metrics}");
    if program == "envoy" {
        wait_for_status(proxy.stats, "POST /quitquitquit", 403).await?;
    }
    proxy.write_endpoints(&cluster.nodes, ["east/a", "", ""]).await?;
    validate(program, proxy.dir.path())?;

    // A proxy becomes ready only once the nodes trust it.
    let first = &*cluster.node(1)?;
    until("the node rejects the proxy", async || {
        wait_for_status(proxy.health, "GET /readyz", 503).await?;
        Ok(first.log_line_with(TRUSTED))
    })
    .await?;
    set(&cluster.nodes, TRUSTED, "127.0.0.1").await?;
    wait_for_status(proxy.health, "GET /readyz", 200).await?;

    endpoints_change_under_sessions(&proxy, &cluster.nodes).await?;
    a_killed_node_is_avoided(&proxy, &mut cluster).await?;
    the_nearest_ready_node_serves(&proxy, &mut cluster).await?;
    a_drain_lets_transactions_finish(proxy, cluster.node(1)?).await
}

async fn check_alive(sessions: &[Client]) -> Result<()> {
    for session in sessions {
        rows(session, "SELECT 1").await?;
    }
    Ok(())
}

async fn endpoints_change_under_sessions(proxy: &Proxy, nodes: &[Node]) -> Result<()> {
    let mut sessions = wait_for_spread(proxy.sql, [6, 0, 0]).await?;
    proxy.write_endpoints(nodes, ["east/b", "east/a", ""]).await?;
    sessions.extend(wait_for_spread(proxy.sql, [0, 6, 0]).await?);
    proxy.write_endpoints(nodes, ["", "east/b", "east/a"]).await?;
    sessions.extend(wait_for_spread(proxy.sql, [0, 0, 6]).await?);
    let whole = endpoints(nodes, ["east/a"; 3]);
    for unusable in [whole.split_at(whole.len() / 2).0, "[]"] {
        proxy.write(unusable, "keeping the previous endpoints").await?;
        wait_for_spread(proxy.sql, [0, 0, 6]).await?;
    }
    check_alive(&sessions).await
}

async fn a_killed_node_is_avoided(proxy: &Proxy, cluster: &mut TestCluster) -> Result<()> {
    proxy.write_endpoints(&cluster.nodes, ["east/a"; 3]).await?;
    let _held = wait_for_spread(proxy.sql, [10, 10, 10]).await?;
    cluster.node(3)?.kill();
    let killed = Instant::now();
    let (spread, _) = open(proxy.sql, 12).await?;
    eprintln!("12 of 12 sessions, {spread:?}, within {:?} of the kill", killed.elapsed());
    cluster.node(3)?.start()?;
    ready(&cluster.nodes).await
}

async fn the_nearest_ready_node_serves(proxy: &Proxy, cluster: &mut TestCluster) -> Result<()> {
    proxy.write_endpoints(&cluster.nodes, ["west/a", "east/b", "east/a"]).await?;
    wait_for_spread(proxy.sql, [0, 0, 20]).await?;
    // The zone's only node dies, so the very next connection must be retried elsewhere in the
    // region.
    cluster.node(3)?.kill();
    wait_for_spread(proxy.sql, [0, 20, 0]).await?;
    cluster.node(3)?.start()?;
    let mut sessions = wait_for_spread(proxy.sql, [0, 0, 20]).await?;
    // These nodes stay in the first phase of their drain: not ready, but still serving.
    set(&cluster.nodes, "server.shutdown.initial_wait", "10m").await?;
    for (node, spread) in [(3, [0, 20, 0]), (2, [20, 0, 0])] {
        cluster.node(node)?.terminate()?;
        sessions.extend(wait_for_spread(proxy.sql, spread).await?);
    }
    check_alive(&sessions).await
}

async fn a_drain_lets_transactions_finish(mut proxy: Proxy, node: &Node) -> Result<()> {
    let socket = TcpSocket::new_v4()?;
    socket.bind(([127, 0, 0, 9], 0).into())?;
    let address = socket.local_addr()?.to_string();
    let session = Session::over(socket.connect(([127, 0, 0, 1], proxy.sql).into()).await?).await?;
    let seen = own_session(&session.client, "client_address").await?;
    ensure!(seen == address, "the node sees {seen}, not {address}");
    rows(&session.client, "BEGIN").await?;

    kill_process(Pid::from_child(&proxy.running.child), Signal::TERM)?;
    wait_for_status(proxy.health, "GET /readyz", 503).await?;
    until("the node learns that the proxy stops", async || {
        Ok(node.log_line_with("a proxy is stopping"))
    })
    .await?;

    let begun = Instant::now();
    until("the transaction is old enough", async || {
        rows(&session.client, "SELECT 1").await?;
        Ok((begun.elapsed() > LONG_TRANSACTION).then_some(()))
    })
    .await?;
    rows(&session.client, "COMMIT").await?;
    session.expect_terminated("taken out of service").await?;
    let status = until("the proxy exits", async || Ok(proxy.running.child.try_wait()?)).await?;
    ensure!(status.success(), "{status}");
    Ok(())
}
