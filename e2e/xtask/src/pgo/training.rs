//! The load under which the instrumented node is profiled.
//!
//! Code that it never runs is optimised for size, so it covers the common kinds of statements. It
//! does not include pgbench or sysbench, which measure the result.

use std::fs::File;
use std::net::TcpListener;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use crdb_kind::Cmd;
use crdb_kind::progress::now;
use rustix::process::{Pid, Signal, kill_process};

/// The commands of `crdb workload`, each with the number of nodes that its clients connect to.
const WORKLOADS: [(&str, usize); 9] = [
    ("init kv", 1),
    ("init bank", 1),
    ("init tpcc --warehouses=2 --scale-down=10", 1),
    ("run kv --keys=20000 --read-percent=20 --concurrency=16 --duration=5s", 3),
    ("run kv --keys=20000 --read-percent=98 --concurrency=8 --duration=10s", 3),
    ("run kv --keys=20000 --batch=10 --concurrency=4 --duration=2s", 1),
    ("run bank --concurrency=8 --duration=4s", 3),
    ("run tpcc --wait=false --concurrency=4 --duration=5s", 3),
    ("run tpcc --wait=false --concurrency=4 --duration=10s --isolation-level=read-committed", 1),
];
/// Bulk writes, scans and an index build.
const BULK_SQL: &str = include_str!("../../assets/training.sql");
/// The number of transactions that each node gets as text, for the parser and the planner.
const TEXT_TRANSACTIONS: u32 = 1_000;
const COMMAND_TIMEOUT_S: u64 = 600;
/// The timeout of a node's start, and of its shutdown.
const NODE_TIMEOUT: Duration = Duration::from_secs(120);

/// A node's process, which is killed unless it was stopped.
struct Node(Child);

impl Node {
    /// Shuts the node down, which makes it write its profile.
    fn stop(mut self) -> Result<()> {
        kill_process(Pid::from_child(&self.0), Signal::TERM)?;
        let status = poll(|| self.0.try_wait()?.context("a node does not shut down"))?;
        ensure!(status.success(), "a node ended with {status}");
        Ok(())
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        drop(self.0.kill());
        drop(self.0.wait());
    }
}

/// Runs the load on three nodes of `binary`, which write their profiles to the directory `raw`, and
/// their logs next to it.
pub(super) fn run(binary: &Path, raw: &Path) -> Result<()> {
    let stores = tempfile::tempdir()?;
    let addresses = free_addresses()?;
    let mut nodes = Vec::new();
    for (index, address) in addresses.iter().enumerate() {
        let log = File::create(raw.with_file_name(format!("node{index}.log")))?;
        let mut start = Command::new(binary);
        start.args(["start", "--insecure", "--http-addr=127.0.0.1:0", "--listen-addr", address]);
        start.args(["--join", &addresses.join(","), "--store", &index.to_string()]);
        start.current_dir(stores.path()).env("LLVM_PROFILE_FILE", raw.join("%p.profraw"));
        nodes.push(Node(start.stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log).spawn()?));
    }
    let url = |address: &String| format!("postgresql://root@{address}?sslmode=disable");
    let client = || Cmd::new(binary).seconds(COMMAND_TIMEOUT_S);
    let sql = |address, text: &str| client().words("sql --url").arg(url(address)).stdin(text);
    for address in &addresses {
        poll(|| sql(address, "SELECT 1").run()).context("a node does not start")?;
    }
    for (line, gateways) in WORKLOADS {
        let urls = addresses.iter().take(gateways).map(url);
        urls.fold(client().arg("workload").words(line), Cmd::arg).run()?;
    }
    for address in &addresses {
        sql(address, BULK_SQL).run()?;
        sql(address, &text_transactions()).run()?;
    }
    nodes.into_iter().try_for_each(Node::stop)
}

/// Repeats `attempt` until it succeeds, for at most [`NODE_TIMEOUT`].
fn poll<T>(mut attempt: impl FnMut() -> Result<T>) -> Result<T> {
    let end = now() + NODE_TIMEOUT;
    loop {
        let outcome = attempt();
        if outcome.is_ok() || now() > end {
            return outcome;
        }
        std::thread::sleep(Duration::from_millis(200));
    }
}

fn free_addresses() -> Result<Vec<String>> {
    let bound: Result<Vec<_>, _> = (0..3).map(|_| TcpListener::bind("127.0.0.1:0")).collect();
    bound?.iter().map(|listener| Ok(listener.local_addr()?.to_string())).collect()
}

fn text_transactions() -> String {
    let transaction = |n| {
        format!(
            "SELECT note FROM events WHERE id = {n};
             BEGIN;
             UPDATE events SET amount = amount + {n} WHERE id = {n};
             SELECT id, amount FROM events WHERE id BETWEEN {n} AND {n} + 20 ORDER BY note;
             INSERT INTO events VALUES (-{n}, 1, {n}, 'note', now());
             COMMIT;\n"
        )
    };
    (1..=TEXT_TRANSACTIONS).map(transaction).collect()
}
