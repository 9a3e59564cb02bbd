//! A cluster for fault injection: processes with controllable links, clocks and disks.

use std::fs::File;
use std::os::unix::fs::FileExt as _;
use std::path::Path;
use std::process::{Command, ExitStatus};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use crdb_testkit::Timeout;
use rustix::process::Signal;
use tempfile::TempDir;

use crate::disks::{Disk, compile_library};
use crate::links::Links;
use crate::process::{Node, binary};
use crate::release::Release;

/// The user and database of the workloads, as a connection string.
pub const LOGIN: &str = "user=root dbname=defaultdb";

/// Options for [`Cluster::start`].
#[derive(Clone, Debug, Default)]
pub struct ClusterOptions {
    /// Whether the nodes' clocks can be offset. The binary must be built with `test-clock`.
    pub test_clock: bool,
    /// Whether the nodes' disks can be delayed. The binary must be linked dynamically.
    pub disk_faults: bool,
    /// A bug to plant. The binary must be built with `planted-bugs`.
    pub planted_bug: Option<String>,
    /// Overrides of the nodes' limits, as `crate.name=number,...`.
    pub limits: Option<String>,
    /// The number of nodes beyond three, so that replicas can move.
    pub spares: usize,
    /// The one-way delay of all links of the last node.
    pub distance: Duration,
    /// The release that creates the cluster.
    pub release: Release,
}

/// A running cluster whose nodes, links and clocks a nemesis can disturb.
#[derive(Debug)]
pub struct Cluster {
    nodes: Vec<Node>,
    links: Links,
    clocks: Vec<File>,
    disks: Vec<Disk>,
    limits: Option<String>,
    first_release: Release,
    /// Declared last, so that the stores are removed after the nodes are killed.
    _dir: TempDir,
}

impl Cluster {
    /// Starts the nodes and waits until every range has three replicas.
    ///
    /// # Errors
    ///
    /// A node does not become ready, or the binary lacks a required feature.
    pub async fn start(options: &ClusterOptions) -> Result<Cluster> {
        Self::start_configured(options, |_, _, _| Ok(())).await
    }

    /// Like [`Self::start`], and calls `configure` with each node and its index before any starts.
    pub async fn start_configured(
        options: &ClusterOptions,
        mut configure: impl FnMut(usize, &mut Node, &Links) -> Result<()>,
    ) -> Result<Cluster> {
        check_features(options, &binary()?)?;
        let dir = tempfile::tempdir()?;
        let mut nodes = Vec::new();
        for n in 1..=3 + options.spares {
            nodes.push(Node::new(dir.path(), &format!("node{n}"), "start", &[])?);
        }
        let ports: Vec<u16> = nodes.iter().map(|node| node.port).collect();
        let links = Links::open(&ports).await?;
        let last = nodes.len() - 1;
        (0..last).for_each(|n| links.set_distance(n, last, options.distance));
        let proxy = |n| format!("127.0.0.1:{}", links.port(n));
        let join: Vec<String> = (0..nodes.len()).map(proxy).collect();
        let (mut clocks, mut disks) = (Vec::new(), Vec::new());
        let library = options.disk_faults.then(|| compile_library(dir.path())).transpose()?;
        for (n, node) in nodes.iter_mut().enumerate() {
            node.push_arg(format!("--join={}", join.join(",")));
            node.push_arg(format!("--advertise-addr={}", proxy(n)));
            node.push_arg(format!("--advertise-sql-addr=127.0.0.1:{}", node.port));
            options.release.install(node)?;
            if options.test_clock {
                let path = dir.path().join(format!("clock{}", n + 1));
                clocks.push(File::create(&path)?);
                node.push_env("CRDB_TEST_CLOCK", path.display().to_string());
            }
            if let Some(bug) = &options.planted_bug {
                node.push_env("CRDB_PLANTED_BUG", bug.clone());
            }
            if let Some(limits) = &options.limits {
                node.push_env("CRDB_LIMITS", limits.clone());
            }
            if let Some(library) = &library {
                disks.push(Disk::attach(library, node)?);
            }
            configure(n, node, &links)?;
        }
        let limits = options.limits.clone();
        let first_release = options.release.clone();
        let mut cluster = Cluster { nodes, links, clocks, disks, limits, first_release, _dir: dir };
        for n in 0..cluster.nodes.len() {
            cluster.set_clock(n, 0)?;
            cluster.start_node(n)?;
        }
        for node in &cluster.nodes {
            node.connect().await?;
        }
        cluster.wait_replicated().await?;
        Ok(cluster)
    }

    /// The SQL port of each node.
    #[must_use]
    pub fn ports(&self) -> Vec<u16> {
        self.nodes.iter().map(|node| node.port).collect()
    }

    /// The number of nodes.
    #[must_use]
    pub fn size(&self) -> usize {
        self.nodes.len()
    }

    /// Runs a `crdb` client command against node `n` to completion.
    ///
    /// # Errors
    ///
    /// The command times out or fails. The error includes its stderr.
    pub async fn command(&self, n: usize, args: &[&str], timeout: Duration) -> Result<()> {
        self.node(n)?.command(args, timeout).await.map(drop)
    }

    /// The nodes.
    #[must_use]
    pub fn nodes(&self) -> &[Node] {
        &self.nodes
    }

    /// The overrides of the nodes' limits, or an empty string.
    #[must_use]
    pub fn limits(&self) -> &str {
        self.limits.as_deref().unwrap_or_default()
    }

    /// Whether the nodes' clocks can be offset.
    #[must_use]
    pub fn has_clocks(&self) -> bool {
        !self.clocks.is_empty()
    }

    fn node(&self, n: usize) -> Result<&Node> {
        self.nodes.get(n).with_context(|| format!("there is no node {}", n + 1))
    }

    fn node_mut(&mut self, n: usize) -> Result<&mut Node> {
        self.nodes.get_mut(n).with_context(|| format!("there is no node {}", n + 1))
    }

    /// Starts a node's process.
    ///
    /// # Errors
    ///
    /// The process cannot be spawned.
    pub fn start_node(&mut self, n: usize) -> Result<()> {
        let node = self.node_mut(n)?;
        node.start()?;
        let pid = node.pid()?;
        self.links.set_pid(n, pid);
        Ok(())
    }

    /// The release that created the cluster.
    #[must_use]
    pub fn first_release(&self) -> &Release {
        &self.first_release
    }

    /// Stops a node gracefully, starts it with `release`, and waits until it serves.
    pub async fn restart_as(&mut self, n: usize, release: &Release) -> Result<()> {
        let node = self.node_mut(n)?;
        node.terminate()?;
        let status = node.exit().await.with_context(|| node.output())?;
        ensure!(status.success(), "node {} stopped with {status}: {}", n + 1, node.output());
        release.install(node)?;
        self.start_node(n)?;
        self.node_mut(n)?.connect().await.map(drop)
    }

    /// Kills a node's process.
    ///
    /// # Errors
    ///
    /// There is no such node.
    pub fn kill(&mut self, n: usize) -> Result<()> {
        self.node_mut(n)?.kill();
        Ok(())
    }

    /// Suspends a node's process with SIGSTOP.
    ///
    /// # Errors
    ///
    /// The node is not running.
    pub fn pause(&self, n: usize) -> Result<()> {
        self.node(n)?.signal(Signal::STOP)
    }

    /// Resumes a suspended process with SIGCONT.
    ///
    /// # Errors
    ///
    /// The node is not running.
    pub fn resume(&self, n: usize) -> Result<()> {
        self.node(n)?.signal(Signal::CONT)
    }

    /// The links between the nodes.
    #[must_use]
    pub fn links(&self) -> &Links {
        &self.links
    }

    /// Sets the delay of each sync and of each read of a node's disk.
    pub fn delay_disk(&self, n: usize, sync: Duration, read: Duration) -> Result<()> {
        self.disks.get(n).context("the cluster was started without disk_faults")?.delay(sync, read)
    }

    /// Offsets a node's wall clock by `offset` nanoseconds. Does nothing without a test clock.
    ///
    /// # Errors
    ///
    /// The clock file cannot be written.
    pub fn set_clock(&self, n: usize, offset: i64) -> Result<()> {
        match self.clocks.get(n) {
            Some(file) => Ok(file.write_all_at(&offset.to_le_bytes(), 0)?),
            None => Ok(()),
        }
    }

    /// Waits for a node to exit by itself, and returns its exit status and output.
    ///
    /// # Errors
    ///
    /// The wait times out.
    pub async fn wait_for_exit(&mut self, n: usize) -> Result<(ExitStatus, String)> {
        let node = self.node_mut(n)?;
        let status = node.exit().await?;
        Ok((status, node.output()))
    }

    /// Describes each node that panicked or exited without being killed.
    pub fn crashes(&mut self) -> Vec<String> {
        let mut crashes = Vec::new();
        for (n, node) in self.nodes.iter_mut().enumerate() {
            if node.pid().is_ok() && !node.is_running() {
                crashes.push(format!("node {} ended by itself: {}", n + 1, node.output()));
            } else if let Some(line) = node.log_line_with("panicked at") {
                crashes.push(format!("node {} panicked: {line}", n + 1));
            }
        }
        crashes
    }

    /// Waits until every range has three replicas.
    async fn wait_replicated(&self) -> Result<()> {
        let first = self.nodes.first().context("no nodes")?;
        let check = async || {
            let status = first.status().await?;
            let ranges = status.ranges.unwrap_or_default().total;
            let have: u64 = status.nodes.iter().map(|node| node.replicas).sum();
            ensure!(ranges > 0 && have >= ranges * 3, "{have} replicas of {ranges} ranges");
            Ok(())
        };
        Ok(Timeout::Medium.poll("every range has three replicas").until_async(check).await?)
    }
}

/// Draws random, often tiny, limits for the nodes of a run. Returns `None` for half of the seeds,
/// which run with the production limits.
///
/// # Errors
///
/// `crdb limits` fails.
pub fn random_limits(program: &Path, seed: u64) -> Result<Option<String>> {
    if (seed / 4).is_multiple_of(2) {
        return Ok(None);
    }
    let output = Command::new(program).args(["limits", &format!("--seed={seed}")]).output()?;
    let said = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "{} limits: {said}", program.display());
    let drawn = String::from_utf8(output.stdout)?;
    // Keep the default memory limit, because statements must hold rows of several MiB.
    let is_kept = |limit: &&str| !limit.starts_with("sql.memory_bytes=");
    let kept: Vec<&str> = drawn.trim().split(',').filter(is_kept).collect();
    Ok(Some(kept.join(",")))
}

/// Returns the line of `crdb version` that lists the binary's test features.
///
/// # Errors
///
/// The binary cannot be run.
pub fn test_features(program: &Path) -> Result<String> {
    let output = Command::new(program).arg("version").output()?;
    let text = String::from_utf8_lossy(&output.stdout);
    let line = text.lines().find(|line| line.starts_with("Test features:"));
    Ok(line.unwrap_or_default().to_owned())
}

/// Fails early, naming the remedy, if the binary lacks a required feature.
fn check_features(options: &ClusterOptions, program: &Path) -> Result<()> {
    let line = test_features(program)?;
    let wanted =
        [("test-clock", options.test_clock), ("planted-bugs", options.planted_bug.is_some())];
    for (feature, _) in wanted.iter().filter(|(_, wanted)| *wanted) {
        ensure!(line.contains(feature), "crdb has to be built with --features {feature}");
    }
    Ok(())
}
