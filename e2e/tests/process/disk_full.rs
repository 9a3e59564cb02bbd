//! A node on a file system that it really fills.

use std::fs::{self, File};
use std::io::{ErrorKind, Write as _};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus};

use anyhow::{Context as _, Result, ensure};
use rand::rngs::StdRng;
use rand::{Rng as _, SeedableRng as _};

use crate::cluster::{Node, rows, until, with_timeout};
use crate::namespace::isolated;

const MIB: u64 = 1 << 20;
const ROW_BYTES: usize = 1 << 20;

/// A mounted tmpfs.
struct Disk(PathBuf);

impl Disk {
    fn mount(path: &Path, size: &str) -> Result<Self> {
        fs::create_dir_all(path)?;
        let disk = Self(path.to_owned());
        disk.set_options(&format!("size={size}"))?;
        Ok(disk)
    }

    fn set_options(&self, options: &str) -> Result<()> {
        let mut mount = Command::new("mount");
        let output = mount.args(["-t", "tmpfs", "-o", options, "tmpfs"]).arg(&self.0).output()?;
        ensure!(output.status.success(), "mount: {}", String::from_utf8_lossy(&output.stderr));
        Ok(())
    }

    /// Takes all remaining space with a file of this name.
    fn fill(&self, name: &str) -> Result<()> {
        let mut file = File::create(self.0.join(name))?;
        loop {
            match file.write_all(&[1; 4096]) {
                Err(error) if error.kind() == ErrorKind::StorageFull => return Ok(()),
                result => result?,
            }
        }
    }

    fn used_bytes(&self) -> Result<u64> {
        let stat = rustix::fs::statvfs(&self.0)?;
        Ok((stat.f_blocks - stat.f_bfree) * stat.f_frsize)
    }
}

impl Drop for Disk {
    fn drop(&mut self) {
        drop(Command::new("umount").arg("--lazy").arg(&self.0).status());
    }
}

fn check_exit(status: ExitStatus, output: &str, remedy: &str) -> Result<()> {
    let last = output.lines().next_back().unwrap_or_default();
    let explains = last.starts_with("ERROR:") && last.contains("enlarge the volume");
    ensure!(status.code() == Some(10) && explains && last.contains(remedy), "{status}: {output}");
    Ok(())
}

/// Inserts incompressible rows with the keys from 1 until one fails, and returns their number.
async fn insert_until_failure(node: &Node) -> Result<i64> {
    let client = node.connect().await?;
    with_timeout(client.batch_execute("CREATE TABLE t (k INT8 PRIMARY KEY, v BYTEA)")).await?;
    let mut value = vec![0; ROW_BYTES];
    StdRng::seed_from_u64(crdb_testkit::seed()).fill_bytes(&mut value);
    let mut key = 1_i64;
    let insert = "INSERT INTO t VALUES ($1, $2)";
    while with_timeout(client.execute(insert, &[&key, &value])).await.is_ok() {
        key += 1;
    }
    Ok(key - 1)
}

async fn check_used_bytes(node: &Node, disk: &Disk) -> Result<()> {
    until("the node reports what the file system has allocated", async || {
        let own = node.status().await?.nodes.pop().context("no nodes")?;
        Ok((own.used_bytes.abs_diff(disk.used_bytes()?) < MIB).then_some(()))
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_filled_its_disk_restarts_in_the_space_of_its_ballast() -> Result<()> {
    isolated(async {
        let dir = tempfile::tempdir()?;
        let mut node = Node::new(dir.path(), "store", "start-single-node", &[])?;
        let disk = Disk::mount(&node.store, "1g")?;
        let ballast = node.store.join("auxiliary/EMERGENCY_BALLAST");
        node.start()?;
        node.connect().await?;
        check_used_bytes(&node, &disk).await?;

        let acknowledged = insert_until_failure(&node).await?;
        let status = node.exit().await?;
        let remedy = format!("delete the ballast file {}", ballast.canonicalize()?.display());
        check_exit(status, &fs::read_to_string(dir.path().join("store.out"))?, &remedy)?;
        ensure!(ballast.metadata()?.blocks() * 512 == 256 * MIB, "{:?}", ballast.metadata());

        // The engine may have removed an unfinished file.
        disk.fill("rest")?;
        let (status, output) = node.run_to_exit().await?;
        check_exit(status, &output, &remedy)?;

        disk.fill("more")?;
        fs::remove_file(&ballast)?;
        node.start()?;
        let client = node.connect().await?;
        let count = format!("SELECT count(*) FROM t WHERE k <= {acknowledged}");
        ensure!(rows(&client, &count).await? == [acknowledged.to_string()]);
        with_timeout(client.batch_execute("INSERT INTO t VALUES (0, 'again')")).await?;

        disk.set_options("remount,size=2g")?;
        until("the ballast is back", async || Ok(ballast.exists().then_some(()))).await
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_node_on_a_full_disk_starts_once_the_disk_is_enlarged() -> Result<()> {
    isolated(async {
        let dir = tempfile::tempdir()?;
        let mut node = Node::new(dir.path(), "store", "start-single-node", &[])?;
        let disk = Disk::mount(&node.store, "1m")?;
        disk.fill("other")?;
        let (status, output) = node.run_to_exit().await?;
        check_exit(status, &output, "free space")?;
        disk.set_options("remount,size=1g")?;
        node.start()?;
        node.execute_retrying("CREATE TABLE IF NOT EXISTS t (k INT)").await
    })
    .await
}
