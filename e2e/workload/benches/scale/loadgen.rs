//! `crdb workload` as the client of a suite, and clusters whose leases stay where they are put.

use std::path::PathBuf;

use anyhow::{Context as _, Result, ensure};
use crdb_testkit::Timeout;
use crdb_workload::process::{Node, TestCluster, binary};
use serde::Deserialize;
use tokio::process::Command;

/// The client's binary, and the lengths of its runs.
#[derive(Debug, clap::Args)]
#[command(next_help_heading = "Suites tpcc and growth")]
pub(crate) struct Loadgen {
    /// The binary that runs `crdb workload` [default: that of the nodes, which CRDB_BIN names]
    #[arg(long, value_name = "PATH")]
    client_bin: Option<PathBuf>,
    /// Number of runs of each load; the report gives their median
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u32).range(1..))]
    pub(crate) rounds: u32,
    /// Duration of one run, in seconds
    #[arg(long, default_value_t = 10, value_parser = clap::value_parser!(u64).range(1..))]
    pub(crate) run_seconds: u64,
    /// A node's --cache and PostgreSQL's shared_buffers, in MiB
    #[arg(long, default_value_t = 128, value_parser = clap::value_parser!(u64).range(1..))]
    pub(crate) cache_mib: u64,
}

/// The figures of one kind of operation in a run's summary.
#[derive(Debug, Deserialize)]
pub(crate) struct Operation {
    name: String,
    pub(crate) count: f64,
    pub(crate) per_second: f64,
    pub(crate) retries: f64,
    pub(crate) p99_ms: f64,
}

#[derive(Debug, Deserialize)]
struct Summary {
    operations: Vec<Operation>,
}

impl Loadgen {
    /// Runs `crdb workload` with the words of `line`, and returns its standard output.
    pub(crate) async fn command(&self, line: &str) -> Result<String> {
        let mut command = Command::new(self.client_bin.clone().map_or_else(binary, Ok)?);
        command.arg("workload").args(line.split_whitespace()).kill_on_drop(true);
        let output = command.output().await.context("cannot run crdb workload")?;
        let [stdout, stderr] =
            [&output.stdout, &output.stderr].map(|it| String::from_utf8_lossy(it));
        ensure!(output.status.success(), "crdb workload {line}:\n{stdout}{stderr}");
        Ok(stdout.into_owned())
    }

    /// Makes one run, and returns the figures of the operation `name`.
    pub(crate) async fn run(&self, line: &str, name: &str) -> Result<Operation> {
        let line = format!("run {line} --duration={}s --format=json", self.run_seconds);
        let summary: Summary = serde_json::from_str(&self.command(&line).await?)?;
        let found = summary.operations.into_iter().find(|it| it.name == name && it.count > 0.0);
        found.with_context(|| format!("crdb workload {line} completed no {name}"))
    }

    /// Starts `size` nodes, each in a locality of its own that a lease preference can name.
    pub(crate) async fn start_cluster(&self, size: usize) -> Result<TestCluster> {
        let cluster = TestCluster::start_configured(size, |node| {
            node.use_default_cache();
            node.push_arg(format!("--cache={}MiB", self.cache_mib));
            node.push_arg(format!("--locality={}", locality(node)));
            Ok(())
        })
        .await?;
        cluster.wait_replicated(3).await?;
        Ok(cluster)
    }
}

fn locality(node: &Node) -> String {
    format!("zone=z{}", node.port)
}

pub(crate) fn url(node: &Node, database: &str) -> String {
    format!("postgresql://root@{}/{database}?sslmode=disable", node.address())
}

/// Creates a database whose leases the allocator keeps on `node`.
pub(crate) async fn create_database(node: &Node, database: &str) -> Result<()> {
    let client = node.connect().await?;
    client.batch_execute(&format!("CREATE DATABASE {database}")).await?;
    let preference = format!("constraints = '[]', lease_preferences = '[[+{}]]'", locality(node));
    let configure = format!("ALTER DATABASE {database} CONFIGURE ZONE USING {preference}");
    Ok(client.batch_execute(&configure).await?)
}

/// Waits until no range has to split or to move, and `node` has the leases of the database.
pub(crate) async fn wait_for_leases(node: &Node, database: &str) -> Result<()> {
    let elsewhere = format!(
        "SELECT count(*) FROM [SHOW RANGES FROM DATABASE {database} WITH DETAILS]
         WHERE lease_holder_locality IS DISTINCT FROM '{}'",
        locality(node)
    );
    let is_placed = async || {
        for count in [&elsewhere, "SELECT sum(ranges_to_go) FROM system.replication_stats"] {
            let ranges = node.query_value(count).await?;
            ensure!(ranges == "0", "{count} returns {ranges}");
        }
        Ok(())
    };
    let poll = Timeout::Long.poll(format!("the ranges of {database} are in place"));
    Ok(poll.until_async(is_placed).await?)
}
