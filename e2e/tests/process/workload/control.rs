//! The ways in which a run ends or goes on: bad flags, signals, and the loss of a node.

use std::process::Stdio;

use anyhow::{Context as _, Result, ensure};
use crdb_testkit::Timeout;
use crdb_workload::ports::reserve_port;
use rustix::process::{Pid, Signal, kill_process};
use tokio::io::{AsyncBufReadExt as _, BufReader, Lines};
use tokio::process::{Child, ChildStderr, Command};
use tokio::time::timeout;

use super::{Summary, Workload, connect, single_node, url};
use crate::cluster::{binary, rows, until};

/// A run without an end, and its progress lines.
struct Running {
    child: Child,
    progress: Lines<BufReader<ChildStderr>>,
}

impl Running {
    async fn start(workload: &Workload, flags: &str) -> Result<Self> {
        let line = format!("run bank --concurrency=2 --max-rate=50 --format=json {flags}");
        let mut command = Command::new(binary()?);
        command.args(workload.args(&line)).arg("--display-every=100ms").kill_on_drop(true);
        let mut child = command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn()?;
        let progress = BufReader::new(child.stderr.take().context("no stderr")?).lines();
        let mut running = Self { child, progress };
        running.wait_for_line(shows_transfers).await?;
        Ok(running)
    }

    async fn wait_for_line(&mut self, is_wanted: impl Fn(&str) -> bool) -> Result<()> {
        let search = async {
            while !is_wanted(&self.progress.next_line().await?.context("the run has ended")?) {}
            Ok(())
        };
        timeout(Timeout::Short.duration(), search).await?
    }

    async fn exits(self, code: i32) -> Result<Summary> {
        // An unread pipe could fill up and block the run.
        drop(self.progress);
        let output = timeout(Timeout::Short.duration(), self.child.wait_with_output()).await??;
        ensure!(output.status.code() == Some(code), "{output:?}");
        Summary::parse(&String::from_utf8(output.stdout)?)
    }
}

fn shows_transfers(line: &str) -> bool {
    let words: Vec<&str> = line.split_whitespace().collect();
    matches!(words[..], [_, "transfer", count, ..] if count != "0")
}

#[tokio::test]
async fn a_lost_node_ends_a_run_unless_errors_are_tolerated() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let mut node = single_node(dir.path()).await?;
    let workload = Workload::new(url(&node))?;
    workload.exits(0, "init bank --rows=20 --ranges=2").await?;
    let strict = Running::start(&workload, "").await?;
    let mut tolerant = Running::start(&workload, "--tolerate-errors").await?;

    node.kill();
    let summary = strict.exits(1).await?;
    ensure!(summary.total("count") > 0 && summary.total("errors") > 0, "{summary:?}");
    tolerant.wait_for_line(|line| line.starts_with("warning: cannot connect")).await?;
    node.start()?;
    let client = connect(&node, "bank").await?;
    let balances = async || rows(&client, "SELECT balance FROM bank ORDER BY id").await;
    let before = balances().await?;
    until("transfers resume", async || Ok((balances().await? != before).then_some(()))).await?;

    let pid = tolerant.child.id().and_then(|id| Pid::from_raw(id.try_into().ok()?));
    kill_process(pid.context("the run has ended")?, Signal::INT)?;
    let summary = tolerant.exits(0).await?;
    ensure!(summary.total("count") > 0 && summary.total("errors") > 0, "{summary:?}");
    workload.exits(0, "check bank").await.map(drop)
}

#[tokio::test]
async fn bad_flags_are_refused_before_connecting() -> Result<()> {
    let workload = Workload::new(format!("--insecure --host=127.0.0.1:{}", reserve_port()?))?;
    for (code, line, error) in [
        (4, "run kv --read-percent=101", "Failed running \"workload run\""),
        (4, "run kv --display-every=0", "between 10ms and 24h"),
        (4, "run kv --min-block-bytes=9 --max-block-bytes=8", "--max-block-bytes is 8"),
        (4, "run kv --batch=100 --min-block-bytes=1000000", "at most 64 MiB"),
        (4, "init bank --rows=2 --ranges=3", "2 rows are too few for 3 ranges"),
        (4, "check tpcc localhost", "does not start with postgresql://"),
        (1, "run tpcc --tolerate-errors", "connection refused"),
    ] {
        workload.fails(code, line, error).await?;
    }
    Ok(())
}
