//! Real Envoy and HAProxy in front of real nodes. Both binaries must be in `PATH`; `cargo xtask
//! test process` puts them there.

#![expect(clippy::print_stderr, reason = "measurements and logs are shown with a test")]

mod generated;
mod managed;
mod node;

use std::fs::{self, File};
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command};

use anyhow::{Context as _, Result, ensure};
use rustix::process::{Pid, Signal, kill_process_group};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio_postgres::Client;

use crate::cluster::{Node, connect, rows, until};

const TRUSTED: &str = "server.proxy_protocol.trusted_cidrs";

/// The process group of a proxy, killed on drop.
struct ProxyProcess {
    child: Child,
    log: PathBuf,
}

impl ProxyProcess {
    fn start(command: &mut Command, log: PathBuf) -> Result<ProxyProcess> {
        let file = File::create(&log)?;
        let child = command.process_group(0).stdout(file.try_clone()?).stderr(file).spawn();
        Ok(ProxyProcess { child: child.with_context(|| format!("start {command:?}"))?, log })
    }

    fn log(&self) -> String {
        fs::read_to_string(&self.log).unwrap_or_default()
    }
}

impl Drop for ProxyProcess {
    fn drop(&mut self) {
        kill_process_group(Pid::from_child(&self.child), Signal::KILL).ok();
        self.child.wait().ok();
        eprintln!("--- {}\n{}", self.log.display(), self.log());
    }
}

/// Validates the configuration in `dir` with the real binary. A warning counts as a failure.
fn validate(program: &str, dir: &Path) -> Result<()> {
    let args = match program {
        "envoy" => "--mode validate --log-level warn -c envoy.yaml",
        _ => "-c -f haproxy.cfg",
    };
    let output = Command::new(program).args(args.split(' ')).current_dir(dir).output();
    let output = output.with_context(|| format!("run {program}; is it in PATH?"))?;
    let said = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success() && said.is_empty(), "{program} {args}: {said}");
    Ok(())
}

/// Changes a cluster setting and waits until every node has the new value.
async fn set(nodes: &[Node], name: &str, value: &str) -> Result<()> {
    for node in nodes {
        node.execute_retrying(&format!("SET CLUSTER SETTING {name} = '{value}'")).await?;
    }
    Ok(())
}

/// Returns a column of the client's own row in `node_sessions`.
async fn own_session(client: &Client, column: &str) -> Result<String> {
    let sql = format!(
        "SELECT {column} FROM crdb_internal.node_sessions WHERE active_queries LIKE '%node_sessions%'"
    );
    rows(client, &sql).await?.pop().context("the session is not listed")
}

/// Opens `count` sessions, all of which must succeed. Also returns how many each of three nodes
/// got.
async fn open(port: u16, count: usize) -> Result<([usize; 3], Vec<Client>)> {
    let (mut spread, mut clients) = ([0; 3], Vec::new());
    for _ in 0..count {
        let client = connect(port).await?;
        let node: usize = own_session(&client, "node_id").await?.parse()?;
        *spread.get_mut(node - 1).context("a fourth node")? += 1;
        clients.push(client);
    }
    Ok((spread, clients))
}

/// Waits until new sessions are distributed as `wanted`. No connection may fail meanwhile.
async fn wait_for_spread(port: u16, wanted: [usize; 3]) -> Result<Vec<Client>> {
    let mut last = [0; 3];
    let what = format!("sessions are spread as {wanted:?}");
    let found = until(&what, async || {
        let (spread, clients) = open(port, wanted.iter().sum()).await?;
        last = spread;
        Ok((spread == wanted).then_some(clients))
    });
    found.await.with_context(|| format!("the last spread was {last:?}"))
}

/// Waits until the nodes pass their health check.
async fn ready(nodes: &[Node]) -> Result<()> {
    for node in nodes {
        wait_for_status(node.http_port, "GET /health?ready=1", 200).await?;
    }
    Ok(())
}

/// Repeats an HTTP request until the response has `status`, and returns that response.
async fn wait_for_status(port: u16, request: &str, status: u16) -> Result<String> {
    let ask = async || -> Result<String> {
        let mut stream = TcpStream::connect(("127.0.0.1", port)).await?;
        let head = format!("{request} HTTP/1.1\r\nHost: test\r\nConnection: close\r\n\r\n");
        stream.write_all(head.as_bytes()).await?;
        let mut answer = String::new();
        stream.read_to_string(&mut answer).await?;
        Ok(answer)
    };
    let expected = format!("HTTP/1.1 {status}");
    let check = async || Ok(ask().await.ok().filter(|answer| answer.starts_with(&expected)));
    until(&format!("{request} returns {status}"), check).await
}
