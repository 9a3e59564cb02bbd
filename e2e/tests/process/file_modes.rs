//! The permissions of the files that a node and the commands create.

use std::fs::{self, Permissions};
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};
use std::process::Stdio;

use anyhow::{Result, ensure};
use crdb_testkit::Timeout;
use crdb_workload::ports::reserve_port;
use tokio::process::Command;

use crate::cli::{Detached, stop};
use crate::cluster::{binary, connect, rows};

const WARNING: &str = "chmod -R o-rwx";

/// Runs the binary in `dir` under `umask`, and returns its standard error.
async fn crdb(dir: &Path, umask: &str, line: &str) -> Result<String> {
    let mut command = Command::new("sh");
    command.arg("-c").arg(format!("umask {umask} && exec \"$0\" {line}")).arg(binary()?);
    let output = command.current_dir(dir).stdin(Stdio::null()).kill_on_drop(true).output();
    let output = tokio::time::timeout(Timeout::Medium.duration(), output).await??;
    ensure!(output.status.success(), "{line}: {output:?}");
    Ok(String::from_utf8(output.stderr)?)
}

fn mode(path: &Path) -> Result<u32> {
    Ok(path.metadata()?.mode() & 0o777)
}

/// Returns `path` and everything below it.
fn tree(path: &Path) -> Result<Vec<PathBuf>> {
    let mut paths = vec![path.to_owned()];
    if path.is_dir() {
        for entry in fs::read_dir(path)? {
            paths.extend(tree(&entry?.path())?);
        }
    }
    Ok(paths)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn other_users_can_read_only_the_pid_and_the_url() -> Result<()> {
    let (dir, port) = (tempfile::tempdir()?, reserve_port()?);
    let dir = dir.path();
    fs::create_dir(dir.join("external"))?;
    let start = format!(
        "start-single-node --insecure --background --store=store --listen-addr=localhost:{port} \
         --http-addr=localhost:0 --external-io-dir=external --pid-file=pid --listening-url-file=url"
    );
    let node = Detached { pid_file: dir.join("pid") };
    let said = crdb(dir, "022", &start).await?;
    ensure!(!said.contains(WARNING), "{said}");
    ensure!([mode(&dir.join("pid"))?, mode(&dir.join("url"))?] == [0o644; 2]);
    let client = connect(port).await?;
    for sql in ["CREATE TABLE t (k INT)", "INSERT INTO t VALUES (1)", "BACKUP INTO 'file:///all'"] {
        rows(&client, sql).await?;
    }
    drop(client);
    crdb(dir, "022", &format!("debug zip debug.zip --insecure --host=localhost:{port}")).await?;
    stop(vec![node]).await?;
    // The pid file goes just before the process does.
    let collect = "debug recover collect-info --store=store --output=info.json";
    let collected = async || crdb(dir, "022", collect).await;
    Timeout::Medium.poll("the store is unlocked").until_async(collected).await?;

    for name in ["store", "external/all", "debug.zip", "info.json"] {
        for path in tree(&dir.join(name))? {
            let mode = mode(&path)?;
            ensure!(mode & 0o007 == 0, "{} has mode {mode:o}", path.display());
        }
    }
    ensure!(mode(&dir.join("store/logs/crdb.log"))? == 0o640);

    // The store of an earlier release, under a stricter umask.
    for path in tree(&dir.join("store"))? {
        let mode = if path.is_dir() { 0o755 } else { 0o644 };
        fs::set_permissions(path, Permissions::from_mode(mode))?;
    }
    let node = Detached { pid_file: dir.join("pid") };
    let said = crdb(dir, "077", &start).await?;
    ensure!(said.contains(WARNING), "{said}");
    ensure!([mode(&dir.join("pid"))?, mode(&dir.join("url"))?] == [0o600; 2]);
    stop(vec![node]).await
}
