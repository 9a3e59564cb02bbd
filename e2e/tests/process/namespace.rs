//! Runs a test in its own network and mount namespaces.

use anyhow::{Context as _, Result, ensure};
use tokio::process::Command;

/// The environment variable that marks a test process inside its own namespaces.
const ISOLATED: &str = "CRDB_TEST_ISOLATED";

/// Reruns the calling test in new namespaces, and awaits `body` only there.
pub(crate) async fn isolated(body: impl Future<Output = Result<()>>) -> Result<()> {
    if std::env::var_os(ISOLATED).is_some() {
        return body.await;
    }
    let test = std::thread::current().name().context("the test has no name")?.to_owned();
    let mut unshare = Command::new("unshare");
    if !rustix::process::geteuid().is_root() {
        unshare.args(["--user", "--map-root-user"]);
    }
    unshare.arg("--mount");
    unshare.args(["--net", "sh", "-c", r#"PATH="$PATH:/usr/sbin" ip link set lo up && exec "$@""#]);
    unshare.arg("sh").arg(std::env::current_exe()?).args(["--exact", &test]).env(ISOLATED, "1");
    let output = unshare.output().await.context("run unshare")?;
    let said = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    // Drop the harness's result lines, which the summary of `make test` would count.
    let failure: Vec<&str> = said.lines().filter(|line| !line.starts_with("test ")).collect();
    ensure!(said.contains("ok. 1 passed"), "{}", failure.join("\n"));
    Ok(())
}
