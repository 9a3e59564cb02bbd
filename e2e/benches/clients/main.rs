//! Open-loop load through real connection pools, to measure how a load balancer affects clients.
//!
//! Each kind of client is a small program next to this file. It prints `ready`, then runs the
//! statement once for each request number on its input and prints `NUMBER ok` or `NUMBER FAILURE`.
//! This program keeps the schedule and the counts, so they mean the same for every client.
//!
//! Invariants:
//! 1. Requests are due at a fixed rate regardless of the responses, and latency counts from the due
//!    time.
//! 2. Every request ends as a success or as a named failure. Only 57P01 is retried.

#![expect(clippy::print_stdout, reason = "the report is the purpose of this program")]

use std::collections::BTreeMap;
use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use clap::{Parser, ValueEnum};
use crdb_kind::Cmd;
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::process::Command;
use tokio::time::{Instant, sleep_until, timeout};

const SOURCES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/benches/clients");
const PYTHON_PACKAGES: &str = "psycopg[binary]==3.3.11 psycopg-pool==3.3.4";
const JAVA_PACKAGES: [&str; 3] = [
    "com.zaxxer:HikariCP:7.1.0",
    "org.postgresql:postgresql:42.7.15",
    "org.slf4j:slf4j-api:2.0.17",
];
/// The timeout for a client to start, and to respond after the last request.
const CLIENT_TIMEOUT: Duration = Duration::from_secs(60);

/// Puts steady load on an address and counts every failed or slow statement.
///
/// The exit status is 1 if a statement failed.
#[derive(Parser)]
struct Options {
    /// HOST:PORT of a node or a load balancer
    address: String,
    /// Clients to run concurrently; they need python3, java with mvn, and go
    #[arg(long, value_delimiter = ',', default_value = "psycopg,per-request,hikari,pgx")]
    clients: Vec<Client>,
    /// Connections per client
    #[arg(long, default_value_t = 50)]
    connections: u32,
    /// Statements per second for each client
    #[arg(long, default_value_t = 100, value_parser = clap::value_parser!(u32).range(1..))]
    rate: u32,
    /// Duration of the load, in seconds
    #[arg(long, default_value_t = 60)]
    seconds: u32,
    /// Latency in milliseconds from which a statement counts as slow
    #[arg(long, default_value_t = 500)]
    slow_ms: u64,
    /// SQL statement to run
    #[arg(long, default_value = "SELECT 1")]
    statement: String,
    /// Passed by `cargo bench`
    #[arg(long, hide = true)]
    bench: bool,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum Client {
    Psycopg,
    PerRequest,
    Hikari,
    Pgx,
}

impl Client {
    /// Installs the client's dependencies in `dir`, and returns the command that starts it.
    fn prepare(self, dir: &Path) -> Result<Command> {
        let mut command;
        match self {
            Client::Psycopg | Client::PerRequest => {
                if !dir.join("psycopg_pool").exists() {
                    let pip =
                        Cmd::new("python3").words("-m pip install --quiet --target").path(dir);
                    pip.words(PYTHON_PACKAGES).seconds(600).run()?;
                }
                command = Command::new("python3");
                command.env("PYTHONPATH", dir).arg("client.py").arg(format!("{self:?}"));
            }
            Client::Hikari => {
                for package in JAVA_PACKAGES {
                    let copy = Cmd::new("mvn").words("--quiet dependency:copy -DoutputDirectory=.");
                    copy.arg(format_args!("-Dartifact={package}")).dir(dir).seconds(600).run()?;
                }
                command = Command::new("java");
                command.arg("-cp").arg(dir.join("*")).arg("Client.java");
            }
            Client::Pgx => {
                let build = Cmd::new("go").words("build -o").path(&dir.join("pgx"));
                build.dir(Path::new(SOURCES)).seconds(600).run()?;
                command = Command::new(dir.join("pgx"));
            }
        }
        command.current_dir(SOURCES).stdin(Stdio::piped()).stdout(Stdio::piped());
        Ok(command)
    }
}

#[derive(Default)]
struct Report {
    latencies: Vec<Duration>,
    retries: u32,
    failures: BTreeMap<String, u32>,
    /// The longest time between two successes.
    gap: Duration,
}

async fn load(mut command: Command, options: &Options) -> Result<Report> {
    command.args([&options.address, &options.connections.to_string(), &options.statement]);
    let mut child = command.kill_on_drop(true).spawn()?;
    let mut requests = child.stdin.take().context("no input")?;
    let mut answers = BufReader::new(child.stdout.take().context("no output")?).lines();
    let first = timeout(CLIENT_TIMEOUT, answers.next_line()).await??;
    ensure!(first.as_deref() == Some("ready"), "{command:?} did not start");

    let (start, total) = (Instant::now(), options.rate.saturating_mul(options.seconds));
    let due = |request: u32| start + Duration::from_secs(request.into()) / options.rate;
    let (mut report, mut sent, mut ended, mut last_success) = (Report::default(), 0, 0, start);
    while ended < total {
        let line = tokio::select! {
            () = sleep_until(due(sent)), if sent < total => {
                requests.write_all(format!("{sent}\n").as_bytes()).await?;
                sent += 1;
                continue;
            }
            () = sleep_until(due(total) + CLIENT_TIMEOUT) => {
                report.failures.insert("no answer".to_owned(), total - ended);
                break;
            }
            line = answers.next_line() => line?.with_context(|| format!("{command:?} ended"))?,
        };
        match line.split_once(' ').with_context(|| format!("{line:?} is not an answer"))? {
            (request, "57P01") => {
                report.retries += 1;
                requests.write_all(format!("{request}\n").as_bytes()).await?;
                continue;
            }
            (request, "ok") => {
                report.latencies.push(due(request.parse()?).elapsed());
                report.gap = report.gap.max(last_success.elapsed());
                last_success = Instant::now();
            }
            (_, failure) => *report.failures.entry(failure.to_owned()).or_default() += 1,
        }
        ended += 1;
    }
    report.gap = report.gap.max(last_success.elapsed());
    report.latencies.sort();
    Ok(report)
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<()> {
    let options = Options::parse();
    let dir = Path::new(env!("CARGO_TARGET_TMPDIR")).join("clients");
    std::fs::create_dir_all(&dir)?;
    let commands: Result<Vec<_>> = options.clients.iter().map(|it| it.prepare(&dir)).collect();
    let loads = commands?.into_iter().map(|command| load(command, &options));
    println!("client           ok  failed   57P01    slow       p50       p99       gap");
    let reports = futures::future::try_join_all(loads).await?;
    for (client, Report { latencies, retries, failures, gap }) in
        options.clients.iter().zip(&reports)
    {
        let (name, ok, failed) =
            (format!("{client:?}"), latencies.len(), failures.values().sum::<u32>());
        let slow = ok - latencies.partition_point(|it| it.as_millis() < options.slow_ms.into());
        let [p50, p99] = [50, 99].map(|p| latencies.get(ok * p / 100).copied().unwrap_or_default());
        println!(
            "{name:<11}{ok:>8}{failed:>8}{retries:>8}{slow:>8}{p50:>10.1?}{p99:>10.1?}{gap:>10.1?}"
        );
        for (failure, count) in failures {
            println!("    {count} x {failure}");
        }
    }
    ensure!(reports.iter().all(|report| report.failures.is_empty()), "statements failed");
    Ok(())
}
