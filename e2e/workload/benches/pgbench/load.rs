//! One measurement: a timed `pgbench` run, and the servers' CPU time during it.

use std::io::Write as _;
use std::process::Stdio;

use anyhow::{Context as _, Result, ensure};
use clap::ValueEnum;
use serde::Serialize;
use tempfile::NamedTempFile;
use tokio::process::Command;
use tokio::task::JoinSet;

use crate::server::{Gateways, Servers};

/// A `pgbench` script with the statements of the built-in script of that name, or only its INSERT.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Script {
    Tpcb,
    SimpleUpdate,
    SelectOnly,
    Insert,
}

impl Script {
    pub(crate) fn name(self) -> &'static str {
        match self {
            Script::Tpcb => "TPC-B",
            Script::SimpleUpdate => "simple-update",
            Script::SelectOnly => "select-only",
            Script::Insert => "insert",
        }
    }

    fn file(self) -> Result<NamedTempFile> {
        let mut file = NamedTempFile::new()?;
        file.write_all(self.text().as_bytes())?;
        Ok(file)
    }

    /// Returns the script for `--file`. Built-in scripts are avoided because `pgbench` inspects its
    /// tables before it runs one.
    fn text(self) -> String {
        let aid = "\\set aid random(1, 100000 * :scale)\n";
        let others = "\\set bid random(1, 1 * :scale)\n\
                      \\set tid random(1, 10 * :scale)\n\
                      \\set delta random(-5000, 5000)\n";
        let account =
            "UPDATE pgbench_accounts SET abalance = abalance + :delta WHERE aid = :aid;\n";
        let select = "SELECT abalance FROM pgbench_accounts WHERE aid = :aid;\n";
        let balances = "UPDATE pgbench_tellers SET tbalance = tbalance + :delta WHERE tid = :tid;\n\
             UPDATE pgbench_branches SET bbalance = bbalance + :delta WHERE bid = :bid;\n";
        let history = "INSERT INTO pgbench_history (tid, bid, aid, delta, mtime) \
                       VALUES (:tid, :bid, :aid, :delta, CURRENT_TIMESTAMP);\n";
        match self {
            Script::Tpcb => {
                format!("{aid}{others}BEGIN;\n{account}{select}{balances}{history}END;\n")
            }
            Script::SimpleUpdate => {
                format!("{aid}{others}BEGIN;\n{account}{select}{history}END;\n")
            }
            Script::SelectOnly => format!("{aid}{select}"),
            Script::Insert => format!("{aid}{others}{history}"),
        }
    }
}

/// A query protocol of `pgbench`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Mode {
    Simple,
    Extended,
    Prepared,
}

impl Mode {
    pub(crate) fn name(self) -> &'static str {
        match self {
            Mode::Simple => "simple",
            Mode::Extended => "extended",
            Mode::Prepared => "prepared",
        }
    }
}

/// The parameters of one measurement.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Run {
    pub(crate) script: Script,
    pub(crate) mode: Mode,
    pub(crate) clients: u32,
    pub(crate) seconds: u32,
    pub(crate) scale: u32,
}

/// The result of one measurement.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct Measurement {
    pub(crate) system: &'static str,
    place: &'static str,
    script: &'static str,
    mode: &'static str,
    clients: u32,
    transactions: u64,
    tps: f64,
    latency_ms: f64,
    failed: u64,
    retries: u64,
    /// The servers' CPU time per transaction.
    pub(crate) cpu_us: f64,
}

pub(crate) fn heading() -> String {
    format!(
        "{:<14} {:<9} {:>7} {:<11} {:<7} {:>9} {:>9} {:>8} {:>7} {:>10} {:>6}",
        "script",
        "protocol",
        "clients",
        "system",
        "to",
        "per s",
        "avg ms",
        "retries",
        "failed",
        "CPU-us/txn",
        "ratio"
    )
}

impl Measurement {
    /// Formats a table row. `peer` is PostgreSQL's CPU time for the same measurement.
    pub(crate) fn line(&self, peer: Option<f64>) -> String {
        let ratio = peer.map_or("-".to_owned(), |peer| format!("{:.2}", self.cpu_us / peer));
        format!(
            "{:<14} {:<9} {:>7} {:<11} {:<7} {:>9.0} {:>9.2} {:>8} {:>7} {:>10.0} {:>6}",
            self.script,
            self.mode,
            self.clients,
            self.system,
            self.place,
            self.tps,
            self.latency_ms,
            self.retries,
            self.failed,
            self.cpu_us,
            ratio
        )
    }
}

/// Runs one measurement.
pub(crate) async fn measure(servers: &Servers, place: Gateways, run: &Run) -> Result<Measurement> {
    let file = run.script.file()?;
    let ports = servers.ports(place);
    let before = servers.cpu().await?;
    let mut running = JoinSet::new();
    let nodes = u32::try_from(ports.len())?;
    for (n, port) in (0..).zip(ports) {
        // The first nodes get the remainder.
        let clients = run.clients / nodes + u32::from(n < run.clients % nodes);
        if clients > 0 {
            let mut command = command(servers, port, clients, run.mode, run.scale, &file);
            command.arg(format!("--time={}", run.seconds));
            running.spawn(pgbench(command));
        }
    }
    let mut sum = PgbenchSummary::default();
    while let Some(printed) = running.join_next().await {
        sum.add(&printed??);
    }
    let used = servers.cpu().await?.saturating_sub(before);
    ensure!(sum.transactions > 0, "no transaction of {run:?} ended");
    Ok(Measurement {
        system: servers.name(),
        place: if place == Gateways::First { "first" } else { "spread" },
        script: run.script.name(),
        mode: run.mode.name(),
        clients: run.clients,
        transactions: sum.transactions,
        tps: sum.tps,
        latency_ms: f64::from(run.clients) / sum.tps * 1000.0,
        failed: sum.failed,
        retries: sum.retries,
        cpu_us: used.as_secs_f64() * 1e6 / sum.transactions as f64,
    })
}

/// Runs a number of READ COMMITTED transactions on one connection to the first server, whose tables
/// have scale 1.
pub(crate) async fn run_transactions(
    servers: &Servers,
    (script, mode): (Script, Mode),
    count: u32,
) -> Result<()> {
    let port = servers.ports(Gateways::First).first().copied().context("no port")?;
    let file = script.file()?;
    let mut command = command(servers, port, 1, mode, 1, &file);
    command.arg(format!("--transactions={count}"));
    command.env("PGOPTIONS", "-c default_transaction_isolation=read\\ committed");
    pgbench(command).await.map(drop)
}

fn command(
    servers: &Servers,
    port: u16,
    clients: u32,
    mode: Mode,
    scale: u32,
    file: &NamedTempFile,
) -> Command {
    let (user, database) = servers.login();
    let mut command = Command::new("pgbench");
    command
        .args(["--no-vacuum", "--max-tries=1000", "--host=127.0.0.1"])
        .args([format!("--port={port}"), format!("--username={user}")])
        .args([format!("--client={clients}"), format!("--jobs={}", clients.min(2))])
        .arg(format!("--protocol={}", mode.name()))
        .args([format!("--define=scale={scale}"), format!("--file={}", file.path().display())])
        .env("PGDATABASE", database)
        .stdin(Stdio::null())
        .kill_on_drop(true);
    command
}

async fn pgbench(mut command: Command) -> Result<PgbenchSummary> {
    let output =
        command.output().await.context("run pgbench: apt-get install postgresql-contrib")?;
    let text = String::from_utf8_lossy(&output.stdout);
    let errors = String::from_utf8_lossy(&output.stderr);
    let last: Vec<&str> = errors.lines().rev().take(5).collect();
    ensure!(output.status.success(), "pgbench failed: {}", last.join("; "));
    PgbenchSummary::parse(&text).with_context(|| format!("pgbench printed {text}"))
}

/// The summary that `pgbench` prints at the end.
#[derive(Debug, Default)]
struct PgbenchSummary {
    transactions: u64,
    tps: f64,
    failed: u64,
    retries: u64,
}

impl PgbenchSummary {
    fn parse(text: &str) -> Option<PgbenchSummary> {
        let number = |prefix: &str| -> Option<&str> {
            let line = text.lines().find_map(|line| line.strip_prefix(prefix))?;
            line.trim().split([' ', '/']).next()
        };
        Some(PgbenchSummary {
            transactions: number("number of transactions actually processed:")?.parse().ok()?,
            tps: number("tps =")?.parse().ok()?,
            failed: number("number of failed transactions:").map_or(Some(0), |n| n.parse().ok())?,
            retries: number("total number of retries:").map_or(Some(0), |n| n.parse().ok())?,
        })
    }

    fn add(&mut self, other: &PgbenchSummary) {
        self.transactions += other.transactions;
        self.tps += other.tps;
        self.failed += other.failed;
        self.retries += other.retries;
    }
}
