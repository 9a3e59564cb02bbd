//! Secure mode: certificates, logins, and the way there from an insecure cluster.

mod audit;
mod commands;
mod files;
mod login;
mod migration;
mod passwords;
mod refusals;
mod revocation;
mod shell;

use std::fmt::Debug;
use std::path::Path;

use anyhow::{Result, bail, ensure};
use crdb_workload::security::TestCa;

use crate::cli::{CommandOutput, run};
use crate::cluster::Node;

/// Starts a secure single node in `dir`, and waits until it serves.
pub(crate) async fn single_node(
    dir: &Path,
    name: &str,
    ca: &TestCa,
    args: &[&str],
) -> Result<Node> {
    let mut node = Node::new(dir, name, "start-single-node", args)?;
    node.secure(ca)?;
    node.start()?;
    node.connect().await?;
    Ok(node)
}

/// Runs the binary in `dir` with the words of `line`, and then `rest` as they are.
async fn crdb(dir: &Path, line: &str, rest: &[&str]) -> Result<CommandOutput> {
    let words: Vec<&str> = line.split_whitespace().chain(rest.iter().copied()).collect();
    run(dir, &words).await
}

impl CommandOutput {
    /// Checks that the command succeeded and printed `text`.
    fn succeeds_with(&self, text: &str) -> Result<()> {
        let has_text = self.stdout.contains(text) || self.stderr.contains(text);
        ensure!(self.code == Some(0) && has_text, "no success with {text:?}: {self:?}");
        Ok(())
    }

    /// Checks that the command failed and printed `text`.
    fn fails_with(&self, text: &str) -> Result<()> {
        let has_text = self.stderr.contains(text);
        ensure!(self.code == Some(1) && has_text, "no failure with {text:?}: {self:?}");
        Ok(())
    }
}

/// Returns the error of an attempt that must fail, with its causes and any SQLSTATE.
fn error_of<T: Debug>(outcome: Result<T>) -> Result<String> {
    let error = match outcome {
        Ok(value) => bail!("the attempt succeeded: {value:?}"),
        Err(error) => error,
    };
    let driver = error.downcast_ref::<tokio_postgres::Error>();
    Ok(match driver.and_then(tokio_postgres::Error::as_db_error) {
        Some(server) => format!("{} {server}", server.code().code()),
        None => format!("{error:#}"),
    })
}

/// Checks that an attempt fails with an error that contains `text`.
fn expect_error<T: Debug>(outcome: Result<T>, text: &str) -> Result<()> {
    let error = error_of(outcome).map_err(|error| error.context(format!("expected {text:?}")))?;
    ensure!(error.contains(text), "expected {text:?}, found: {error}");
    Ok(())
}
