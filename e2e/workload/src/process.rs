//! Real `crdb` processes in a temporary directory, killed on drop.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use crdb_proto::admin::admin_client::AdminClient;
use crdb_proto::admin::{ClusterStatusRequest, ClusterStatusResponse};
use crdb_testkit::Timeout;
use crdb_tls::Protocol;
use rustix::process::{Pid, Signal, kill_process};
use tempfile::TempDir;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio_postgres::{Client, NoTls};
use tonic::transport::Channel;

use crate::ports::reserve_port;
use crate::security::{Credentials, TestCa};

/// The flag that keeps a test node's memory small.
const SMALL_CACHE: &str = "--cache=32MiB";

/// Returns the binary under test: `CRDB_BIN`, or the `crdb` in the target directory.
pub fn binary() -> Result<PathBuf> {
    std::env::var_os("CRDB_BIN").map_or_else(|| built_binary("crdb"), |path| Ok(path.into()))
}

/// Returns a binary that cargo has built with the same profile as this program.
pub fn built_binary(name: &str) -> Result<PathBuf> {
    // Binaries are in the profile's directory, and tests in `build/PACKAGE/HASH/out` below it.
    let own = std::env::current_exe()?;
    let path = own.ancestors().skip(1).take(5).map(|dir| dir.join(name)).find(|it| it.is_file());
    path.with_context(|| format!("no {name} for {}: run `cargo build --bins` first", own.display()))
}

/// Returns the command that runs `program` under `launcher`, or directly if that is empty.
pub(crate) fn launched(launcher: &[String], program: &Path) -> Command {
    let Some((first, arguments)) = launcher.split_first() else { return Command::new(program) };
    let mut command = Command::new(first);
    command.args(arguments).arg(program);
    command
}

/// A `crdb` node: its command line and, while it runs, its process.
#[derive(Debug)]
pub struct Node {
    /// The port for SQL and peers.
    pub port: u16,
    /// The port for HTTP.
    pub http_port: u16,
    /// The store's directory.
    pub store: PathBuf,
    /// The directory of the certificates of a secure node.
    certs: Option<PathBuf>,
    log: PathBuf,
    program: PathBuf,
    args: Vec<String>,
    envs: Vec<(String, String)>,
    /// The command that execs the binary, such as `prlimit` with its arguments; may be empty.
    launcher: Vec<String>,
    child: Option<Child>,
}

impl Node {
    /// Configures a node without starting it. `args` are added to the store and address flags.
    pub fn new(dir: &Path, name: &str, command: &str, args: &[&str]) -> Result<Self> {
        let (port, http_port) = (reserve_port()?, reserve_port()?);
        let store = dir.join(name);
        let mut all = vec![
            command.to_owned(),
            "--insecure".to_owned(),
            format!("--store={}", store.display()),
            format!("--listen-addr=127.0.0.1:{port}"),
            format!("--http-addr=127.0.0.1:{http_port}"),
            SMALL_CACHE.to_owned(),
        ];
        all.extend(args.iter().map(ToString::to_string));
        let (log, program) = (dir.join(format!("{name}.out")), binary()?);
        Ok(Self {
            port,
            http_port,
            store,
            certs: None,
            log,
            program,
            args: all,
            envs: Vec::new(),
            launcher: Vec::new(),
            child: None,
        })
    }

    /// The listening address for SQL and peers.
    #[must_use]
    pub fn address(&self) -> String {
        format!("127.0.0.1:{}", self.port)
    }

    /// Adds an argument for the next start.
    pub fn push_arg(&mut self, arg: String) {
        self.args.push(arg);
    }

    /// Removes an argument for the next start.
    pub fn remove_arg(&mut self, arg: &str) {
        self.args.retain(|known| known != arg);
    }

    /// Gives the node the product's default storage cache from its next start.
    pub fn use_default_cache(&mut self) {
        self.remove_arg(SMALL_CACHE);
    }

    /// Makes the node secure from its next start, with the certificates in `dir`. The clients of
    /// this type use root's certificate from there.
    pub fn use_certs(&mut self, dir: &Path) {
        self.remove_arg(&self.security_flag());
        self.certs = Some(dir.to_owned());
        self.push_arg(self.security_flag());
    }

    /// Like [`Self::use_certs`], with new certificates of `ca` in a directory beside the store.
    pub fn secure(&mut self, ca: &TestCa) -> Result<()> {
        let dir = self.store.with_extension("certs");
        self.use_certs(&dir);
        ca.write_dir(&dir)
    }

    /// The directory of the node's certificates.
    pub fn certs(&self) -> Result<&Path> {
        self.certs.as_deref().context("the node is insecure")
    }

    /// The credentials of root for a secure node.
    pub fn root(&self) -> Result<Credentials> {
        Credentials::root(self.certs()?)
    }

    fn security_flag(&self) -> String {
        let secure = self.certs.as_ref().map(|dir| format!("--certs-dir={}", dir.display()));
        secure.unwrap_or_else(|| "--insecure".to_owned())
    }

    /// Adds an environment variable for the next start.
    pub fn push_env(&mut self, name: &str, value: String) {
        self.envs.push((name.to_owned(), value));
    }

    /// Removes an environment variable for the next start.
    pub fn remove_env(&mut self, name: &str) {
        self.envs.retain(|(known, _)| known != name);
    }

    /// Sets the binary for the next start, and for client commands.
    pub fn set_program(&mut self, program: PathBuf) {
        self.program = program;
    }

    /// Sets the limits of open files for the next start.
    pub fn limit_open_files(&mut self, soft: u64, hard: u64) {
        self.set_launcher(vec!["prlimit".to_owned(), format!("--nofile={soft}:{hard}")]);
    }

    /// Sets the command that runs the binary from the next start. It must not fork.
    pub fn set_launcher(&mut self, launcher: Vec<String>) {
        self.launcher = launcher;
    }

    /// Starts the process.
    ///
    /// # Errors
    ///
    /// The binary cannot be run.
    pub fn start(&mut self) -> Result<()> {
        let out = File::options().create(true).append(true).open(&self.log)?;
        let child = launched(&self.launcher, &self.program)
            .args(&self.args)
            .envs(self.envs.iter().map(|(name, value)| (name, value)))
            .stdin(Stdio::null())
            .stdout(out.try_clone()?)
            .stderr(out)
            .spawn()?;
        self.child = Some(child);
        Ok(())
    }

    /// Starts the node and waits for it to exit by itself. Returns its exit status and new output.
    pub async fn run_to_exit(&mut self) -> Result<(ExitStatus, String)> {
        let from = fs::read_to_string(&self.log).unwrap_or_default().len();
        self.start()?;
        let status = self.exit().await?;
        let text = fs::read_to_string(&self.log)?;
        Ok((status, text.get(from..).unwrap_or_default().to_owned()))
    }

    /// Whether the process is running.
    pub fn is_running(&mut self) -> bool {
        self.child.as_mut().is_some_and(|child| matches!(child.try_wait(), Ok(None)))
    }

    /// The process id.
    ///
    /// # Errors
    ///
    /// The node is not running.
    pub fn pid(&self) -> Result<u32> {
        Ok(self.child.as_ref().context("the node is not running")?.id())
    }

    /// Kills the process with SIGKILL and reaps it.
    pub fn kill(&mut self) {
        if let Some(mut child) = self.child.take() {
            drop(child.kill());
            drop(child.wait());
        }
    }

    /// Sends SIGTERM.
    ///
    /// # Errors
    ///
    /// The node is not running.
    pub fn terminate(&self) -> Result<()> {
        self.signal(Signal::TERM)
    }

    /// Sends a signal.
    ///
    /// # Errors
    ///
    /// The node is not running.
    pub fn signal(&self, signal: Signal) -> Result<()> {
        let pid = i32::try_from(self.pid()?)?;
        let pid = Pid::from_raw(pid).context("no such pid")?;
        Ok(kill_process(pid, signal)?)
    }

    /// Waits for the process to exit.
    pub async fn exit(&mut self) -> Result<ExitStatus> {
        let child = self.child.as_mut().context("the node is not running")?;
        let exited = async || child.try_wait()?.context("the node is still running");
        let status = Timeout::Short.poll("the node exits").until_async(exited).await?;
        self.child = None;
        Ok(status)
    }

    /// Makes one attempt to open a SQL connection.
    pub async fn try_connect(&self) -> Result<Client> {
        match self.certs {
            Some(_) => self.root()?.connect(self.port).await,
            None => connect(self.port).await,
        }
    }

    /// Opens a SQL connection, retrying until the node serves.
    pub async fn connect(&self) -> Result<Client> {
        let poll = Timeout::Short.poll(format!("{} accepts a connection", self.address()));
        poll.until_async(async || self.try_connect().await).await.with_context(|| self.output())
    }

    /// Runs a statement on a new connection, retrying on any error.
    pub async fn execute_retrying(&self, sql: &str) -> Result<()> {
        let attempt = async || anyhow::Ok(self.try_connect().await?.batch_execute(sql).await?);
        Ok(Timeout::Short.poll(format!("{sql} succeeds")).until_async(attempt).await?)
    }

    /// Returns the first value of a query's result, as text.
    pub async fn query_value(&self, sql: &str) -> Result<String> {
        let answer = self.try_connect().await?.simple_query(sql).await;
        let cell = |message: &tokio_postgres::SimpleQueryMessage| match message {
            tokio_postgres::SimpleQueryMessage::Row(row) => row.get(0).map(str::to_owned),
            _ => None,
        };
        let answer = answer.with_context(|| sql.to_owned())?;
        answer.iter().find_map(cell).with_context(|| format!("{sql} returns nothing"))
    }

    /// Returns the cluster status from this node's admin API.
    ///
    /// # Errors
    ///
    /// The request fails.
    pub async fn status(&self) -> Result<ClusterStatusResponse> {
        Ok(self.admin().await?.cluster_status(ClusterStatusRequest {}).await?.into_inner())
    }

    /// Connects to the node's admin API as root.
    pub async fn admin(&self) -> Result<AdminClient<Channel>> {
        Ok(match self.certs {
            Some(_) => AdminClient::new(self.root()?.channel(self.port).await?),
            None => AdminClient::connect(format!("http://{}", self.address())).await?,
        })
    }

    /// Sends `GET path` to the HTTP port, and returns the status code and the body.
    pub async fn http_get(&self, path: &str) -> Result<(u16, String)> {
        match self.certs {
            Some(_) => {
                let stream = self.root()?.stream(self.http_port, Protocol::Http).await?;
                http_get(Box::new(stream), path).await
            }
            None => http_get(TcpStream::connect(("127.0.0.1", self.http_port)).await?, path).await,
        }
    }

    /// Returns the sum of the metrics whose name and labels begin with `prefix`.
    pub async fn metric(&self, prefix: &str) -> Result<u64> {
        let (_, text) = self.http_get("/_status/vars").await?;
        let lines = text.lines().filter(|line| line.starts_with(prefix));
        let values = lines.filter_map(|line| line.rsplit(' ').next()).map(str::parse::<u64>);
        let values: Vec<u64> = values.collect::<Result<_, _>>()?;
        ensure!(!values.is_empty(), "there is no metric {prefix}");
        Ok(values.iter().sum())
    }

    /// Returns the user and system CPU time of the process.
    pub fn cpu(&self) -> Result<Duration> {
        let stat = fs::read_to_string(format!("/proc/{}/stat", self.pid()?))?;
        // Fields 14 and 15, in hundredths of a second. The second field may contain spaces.
        let (_, rest) = stat.rsplit_once(')').context("no name in /proc/PID/stat")?;
        let ticks = rest.split_whitespace().skip(11).take(2).map(str::parse::<u64>);
        Ok(Duration::from_millis(ticks.sum::<Result<u64, _>>()? * 10))
    }

    /// Returns the peak resident memory since the last call, in MiB.
    pub fn take_peak_mib(&self) -> Result<u64> {
        let status = fs::read_to_string(format!("/proc/{}/status", self.pid()?))?;
        let line = status.lines().find_map(|line| line.strip_prefix("VmHWM:"));
        let kib = line.context("no VmHWM")?.trim().trim_end_matches(" kB").parse::<u64>()?;
        // 5 resets the peak, see proc_pid_clear_refs(5).
        fs::write(format!("/proc/{}/clear_refs", self.pid()?), "5")?;
        Ok(kib / 1024)
    }

    /// Runs a client command against this node to completion, and returns its stderr.
    ///
    /// # Errors
    ///
    /// The command times out or fails.
    pub async fn command(&self, args: &[&str], timeout: Duration) -> Result<String> {
        let mut command = tokio::process::Command::new(&self.program);
        command.args(args).arg(self.security_flag()).arg(format!("--host={}", self.address()));
        let ended = tokio::time::timeout(timeout, command.kill_on_drop(true).output());
        let output =
            ended.await.with_context(|| format!("{args:?} timed out after {timeout:?}"))??;
        let said = String::from_utf8_lossy(&output.stderr).into_owned();
        ensure!(output.status.success(), "{args:?}: {said}");
        Ok(said)
    }

    /// Returns the node's whole output and log.
    #[must_use]
    pub fn log(&self) -> String {
        let own = fs::read_to_string(&self.log).unwrap_or_default();
        let log = fs::read_to_string(self.store.join("logs/crdb.log")).unwrap_or_default();
        format!("{own}\n{log}")
    }

    /// Returns the first line of the node's output or log that contains `word`.
    #[must_use]
    pub fn log_line_with(&self, word: &str) -> Option<String> {
        self.log().lines().find(|line| line.contains(word)).map(str::to_owned)
    }

    /// Returns the last lines of the node's output and log, for failure messages.
    pub fn output(&self) -> String {
        let own = fs::read_to_string(&self.log).unwrap_or_default();
        let log = fs::read_to_string(self.store.join("logs/crdb.log")).unwrap_or_default();
        let tail = |text: &str| {
            let lines: Vec<&str> = text.lines().collect();
            lines.get(lines.len().saturating_sub(30)..).unwrap_or_default().join("\n")
        };
        format!("--- output\n{}\n--- log\n{}", tail(&own), tail(&log))
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        self.kill();
    }
}

/// Sends `GET path` on a stream, and returns the status code and the body.
pub async fn http_get(
    mut stream: impl AsyncRead + AsyncWrite + Unpin,
    path: &str,
) -> Result<(u16, String)> {
    let request = format!("GET {path} HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n");
    stream.write_all(request.as_bytes()).await?;
    stream.flush().await?;
    let mut answer = String::new();
    stream.read_to_string(&mut answer).await?;
    let (head, body) = answer.split_once("\r\n\r\n").context("malformed HTTP response")?;
    let code = head.split(' ').nth(1).context("no status")?.parse()?;
    Ok((code, body.to_owned()))
}

/// Opens a SQL connection to a local port.
pub async fn connect(port: u16) -> Result<Client> {
    let target = format!(
        "host=127.0.0.1 port={port} user=root dbname=defaultdb connect_timeout=5 \
         application_name=process-test"
    );
    let (client, connection) = with_timeout(tokio_postgres::connect(&target, NoTls)).await?;
    #[expect(clippy::disallowed_methods, reason = "ends with the client, which the test owns")]
    tokio::spawn(connection);
    Ok(client)
}

/// Awaits a statement with a timeout.
pub async fn with_timeout<T>(
    statement: impl Future<Output = Result<T, tokio_postgres::Error>>,
) -> Result<T> {
    let timeout = Timeout::Short.duration();
    let result = tokio::time::timeout(timeout, statement).await;
    Ok(result.with_context(|| format!("no response in {timeout:?}"))??)
}

/// Several nodes that share a join list.
#[derive(Debug)]
pub struct TestCluster {
    /// The nodes, in the order of the join list.
    pub nodes: Vec<Node>,
    /// Declared last, so that the stores are removed after the nodes are killed.
    dir: TempDir,
}

impl TestCluster {
    /// Starts `size` nodes and waits until all of them serve.
    pub async fn start(size: usize) -> Result<Self> {
        Self::start_with(size, None).await
    }

    /// Like [`Self::start`], with overrides of the nodes' limits as `crate.name=number,...`.
    pub async fn start_with(size: usize, limits: Option<&str>) -> Result<Self> {
        Self::start_configured(size, |node| {
            if let Some(limits) = limits {
                node.push_env("CRDB_LIMITS", limits.to_owned());
            }
            Ok(())
        })
        .await
    }

    /// Like [`Self::start`], with secure nodes that each have their own certificates of `ca`.
    pub async fn start_secure(size: usize, ca: &TestCa) -> Result<Self> {
        Self::start_configured(size, |node| node.secure(ca)).await
    }

    /// Like [`Self::start`], and calls `configure` on each node before it starts.
    pub async fn start_configured(
        size: usize,
        mut configure: impl FnMut(&mut Node) -> Result<()>,
    ) -> Result<Self> {
        let dir = tempfile::tempdir()?;
        let mut nodes = Vec::new();
        for n in 1..=size {
            nodes.push(Node::new(dir.path(), &format!("node{n}"), "start", &[])?);
        }
        let join: Vec<String> = nodes.iter().map(Node::address).collect();
        let join = format!("--join={}", join.join(","));
        for node in &mut nodes {
            node.push_arg(join.clone());
            configure(node)?;
            node.start()?;
        }
        let cluster = Self { nodes, dir };
        for node in &cluster.nodes {
            node.connect().await?;
        }
        Ok(cluster)
    }

    /// Starts one more node, with the production limits, and waits until it serves.
    pub async fn grow(&mut self) -> Result<()> {
        let join: Vec<String> = self.nodes.iter().map(Node::address).collect();
        let (name, join) =
            (format!("node{}", join.len() + 1), format!("--join={}", join.join(",")));
        let mut node = Node::new(self.dir.path(), &name, "start", &[&join])?;
        node.start()?;
        node.connect().await?;
        self.nodes.push(node);
        Ok(())
    }

    /// Returns the total CPU time of all nodes.
    pub fn cpu(&self) -> Result<Duration> {
        self.nodes.iter().map(Node::cpu).sum()
    }

    /// Returns node `n`, counted from 1.
    pub fn node(&mut self, n: usize) -> Result<&mut Node> {
        self.nodes.get_mut(n - 1).with_context(|| format!("there is no node {n}"))
    }

    /// Waits until the status shows `replicas` replicas per range and no under-replicated range.
    pub async fn wait_replicated(&self, replicas: u64) -> Result<()> {
        let first = self.nodes.first().context("no nodes")?;
        let check = async || {
            let status = first.status().await?;
            let ranges = status.ranges.unwrap_or_default().total;
            let have: u64 = status.nodes.iter().map(|node| node.replicas).sum();
            let under: u64 = status.nodes.iter().map(|node| node.ranges_underreplicated).sum();
            ensure!(
                ranges > 0 && have >= ranges * replicas && under == 0,
                "{have} replicas of {ranges} ranges, {under} under-replicated"
            );
            Ok(())
        };
        let poll = Timeout::Medium.poll(format!("every range has {replicas} replicas"));
        let outputs = || self.nodes.iter().map(Node::output).collect::<String>();
        poll.until_async(check).await.with_context(outputs)
    }
}
