//! `crdb workload`: each workload on real servers, its checks, and the control of a run.

mod control;
mod kv_and_bank;
mod tpcc;

use std::path::Path;

use anyhow::{Context as _, Result, ensure};
use serde_json::Value;
use tempfile::TempDir;
use tokio_postgres::Client;

use crate::cli::{CommandOutput, run};
use crate::cluster::{Node, with_timeout};

/// `crdb workload` with the connection flags or URLs of a test.
struct Workload {
    connection: String,
    seed: u64,
    home: TempDir,
}

impl Workload {
    fn new(connection: String) -> Result<Self> {
        Ok(Self { connection, seed: crdb_testkit::seed(), home: tempfile::tempdir()? })
    }

    /// Returns the arguments for the words of `line`.
    fn args(&self, line: &str) -> Vec<String> {
        let seed = if line.starts_with("check") { "" } else { &format!("--seed={}", self.seed) };
        let line = format!("workload {line} {seed} {}", self.connection);
        line.split_whitespace().map(str::to_owned).collect()
    }

    /// Runs a command that must exit with `code`.
    async fn exits(&self, code: i32, line: &str) -> Result<CommandOutput> {
        let output = run(self.home.path(), &self.args(line)).await?;
        ensure!(output.code == Some(code), "{line}: {output:#?}");
        Ok(output)
    }

    /// Runs a command that must exit with `code`, and print `text` on standard error.
    async fn fails(&self, code: i32, line: &str, text: &str) -> Result<()> {
        let output = self.exits(code, line).await?;
        ensure!(output.stderr.contains(text), "{line}: no {text:?} in {output:#?}");
        Ok(())
    }

    /// Runs exactly `operations` operations without an error, and returns the summary.
    async fn run(&self, line: &str, operations: u64) -> Result<Summary> {
        let line = format!("run {line} --max-ops={operations} --format=json");
        let summary = Summary::parse(&self.exits(0, &line).await?.stdout)?;
        ensure!(
            summary.total("count") == operations && summary.total("errors") == 0,
            "{summary:?}"
        );
        Ok(summary)
    }

    /// Runs `plant`, expects `check` to name exactly the conditions `violated`, and runs `undo`.
    async fn detects(
        &self,
        workload: &str,
        client: &Client,
        [plant, undo]: [&str; 2],
        violated: &str,
    ) -> Result<()> {
        with_timeout(client.batch_execute(plant)).await.context(plant.to_owned())?;
        let error = format!("ERROR: violated conditions: {violated}\n");
        self.fails(1, &format!("check {workload}"), &error).await.context(plant.to_owned())?;
        with_timeout(client.batch_execute(undo)).await.context(undo.to_owned())
    }
}

/// The JSON summary of a run.
#[derive(Debug)]
struct Summary(Value);

impl Summary {
    fn parse(text: &str) -> Result<Self> {
        Ok(Self(serde_json::from_str(text).with_context(|| text.to_owned())?))
    }

    fn operations(&self) -> impl Iterator<Item = &Value> {
        self.0.get("operations").and_then(Value::as_array).into_iter().flatten()
    }

    /// Returns the sum of a field over all operations.
    fn total(&self, field: &str) -> u64 {
        self.operations().filter_map(|operation| operation.get(field)?.as_u64()).sum()
    }

    /// Returns the number of successes of one operation.
    fn count(&self, name: &str) -> Result<u64> {
        let found = self.operations().find(|it| it.get("name").is_some_and(|it| it == name));
        found.and_then(|it| it.get("count")?.as_u64()).with_context(|| format!("no {name}"))
    }
}

fn url(node: &Node) -> String {
    format!("postgresql://root@{}?sslmode=disable ", node.address())
}

async fn single_node(dir: &Path) -> Result<Node> {
    let mut node = Node::new(dir, "node", "start-single-node", &[])?;
    node.start()?;
    node.connect().await?;
    Ok(node)
}

async fn connect(node: &Node, database: &str) -> Result<Client> {
    let client = node.connect().await?;
    with_timeout(client.batch_execute(&format!("USE {database}"))).await?;
    Ok(client)
}
