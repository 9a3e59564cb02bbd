//! A local PostgreSQL server, as a control for the checkers and a baseline for the benchmarks.

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::{PermissionsExt as _, chown};
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use crdb_testkit::Timeout;
use rustix::process::{Pid, Signal, kill_process};
use tempfile::TempDir;

use crate::ports::reserve_port;
use crate::process::launched;
use crate::session::Isolation;

/// Returns the connection string for the workloads. It sets the default isolation level, so that
/// implicit transactions use it too.
#[must_use]
pub fn login(isolation: Isolation) -> String {
    let level = isolation.sql().to_lowercase().replace(' ', "\\ ");
    format!(
        "user=postgres dbname=postgres options='-c default_transaction_isolation={}'",
        level.replace('\\', "\\\\")
    )
}

/// A primary and its standbys, each a process with a directory of its own.
#[derive(Debug)]
pub struct Postgres {
    /// The primary first.
    servers: Vec<Server>,
    bin: PathBuf,
    /// The command that the servers run under; may be empty.
    launcher: Vec<String>,
    user: Option<(u32, u32)>,
    dir: TempDir,
}

#[derive(Debug)]
struct Server {
    child: Child,
    port: u16,
}

impl Drop for Server {
    fn drop(&mut self) {
        // Use an immediate shutdown, because the children of a killed postmaster would live on
        // briefly.
        let pid = i32::try_from(self.child.id()).ok().and_then(Pid::from_raw);
        // It may have exited already.
        pid.and_then(|pid| kill_process(pid, Signal::QUIT).ok());
        self.child.wait().ok();
    }
}

impl Postgres {
    /// Starts a primary and `standbys` standbys. If there are any, a commit waits for one of them.
    ///
    /// # Errors
    ///
    /// PostgreSQL is not installed, or does not start.
    pub async fn start(standbys: usize) -> Result<Postgres> {
        Self::start_with(standbys, &[], &[]).await
    }

    /// Like [`Self::start`], with further settings as `name=value` for all servers. Each runs under
    /// the command `launcher`, if there is one, which must not fork.
    pub async fn start_with(
        standbys: usize,
        settings: &[&str],
        launcher: &[String],
    ) -> Result<Postgres> {
        let bin = bin_dir()?;
        let user =
            if rustix::process::geteuid().is_root() { Some(ids_of("postgres")?) } else { None };
        let dir = tempfile::tempdir()?;
        if let Some((uid, gid)) = user {
            chown(dir.path(), Some(uid), Some(gid))?;
        }
        fs::set_permissions(dir.path(), fs::Permissions::from_mode(0o755))?;
        let launcher = launcher.to_vec();
        let mut postgres = Postgres { servers: Vec::new(), bin, launcher, user, dir };
        let data = postgres.dir.path().join("primary");
        let init = ["--username=postgres", "--auth=trust", "--encoding=UTF8", "--no-locale"];
        postgres.run("initdb", &[&init[..], &["--pgdata", &text(&data)]].concat())?;
        let port = reserve_port()?;
        let names: Vec<String> = (1..=standbys).map(|n| format!("s{n}")).collect();
        let common = ["max_connections=200", "max_pred_locks_per_transaction=256"];
        let common: Vec<String> = common.iter().chain(settings).map(ToString::to_string).collect();
        let mut settings = common.clone();
        if standbys > 0 {
            settings.push("synchronous_commit=on".to_owned());
            settings.push(format!("synchronous_standby_names=ANY 1 ({})", names.join(", ")));
        }
        postgres.start_server(&data, port, &settings)?;
        postgres.wait(port).await?;
        for name in &names {
            let data = postgres.dir.path().join(name);
            let source =
                format!("host=127.0.0.1 port={port} user=postgres application_name={name}");
            let backup = ["--pgdata", &text(&data), "--dbname", &source, "--write-recovery-conf"];
            postgres.run("pg_basebackup", &[&backup[..], &["--checkpoint=fast"]].concat())?;
            let port = reserve_port()?;
            postgres.start_server(&data, port, &common)?;
            postgres.wait(port).await?;
        }
        Ok(postgres)
    }

    /// The port of the primary.
    #[must_use]
    pub fn port(&self) -> u16 {
        self.servers.first().map(|server| server.port).unwrap_or_default()
    }

    /// The process ids of the postmasters.
    #[must_use]
    pub fn pids(&self) -> Vec<u32> {
        self.servers.iter().map(|server| server.child.id()).collect()
    }

    /// Makes all processes reload their configuration files.
    pub fn reload(&self) -> Result<()> {
        for server in &self.servers {
            kill_process(Pid::from_child(&server.child), Signal::HUP)?;
        }
        Ok(())
    }

    /// Returns the user and system CPU time of all servers so far, including exited children.
    ///
    /// It first waits until the backends of all clients have exited and been waited for. A child's
    /// time then moves to its parent, so a reading at that moment could miss it or count it twice.
    pub async fn cpu(&self) -> Result<Duration> {
        let read = async || {
            let (first, second) = (self.processes()?, self.processes()?);
            ensure!(first.keys().eq(second.keys()), "a process has just started or ended");
            for pid in first.keys() {
                // A zombie has no title, and that of a client's backend begins with the user.
                let title = fs::read_to_string(format!("/proc/{pid}/cmdline"))?;
                let is_pending = title.is_empty() || title.starts_with("postgres: postgres ");
                ensure!(!is_pending, "process {pid} is still there: {title:?}");
            }
            Ok(first.values().sum::<Duration>())
        };
        Ok(Timeout::Short.poll("the backends of all clients have exited").until_async(read).await?)
    }

    /// Returns the postmasters and their children, with the CPU time of each and of the children
    /// that it has waited for.
    pub fn processes(&self) -> Result<BTreeMap<u64, Duration>> {
        let is_postmaster = |pid| self.servers.iter().any(|it| u64::from(it.child.id()) == pid);
        let mut processes = BTreeMap::new();
        for entry in fs::read_dir("/proc")?.flatten() {
            let Ok(pid) = entry.file_name().to_string_lossy().parse() else { continue };
            let Ok(stat) = fs::read_to_string(format!("/proc/{pid}/stat")) else { continue };
            // The second field is a name in parentheses that may contain spaces.
            let (_, rest) = stat.rsplit_once(')').context("no name in /proc/PID/stat")?;
            let mut fields = rest.split_whitespace().map(str::parse::<u64>);
            let parent = fields.nth(1).context("no parent in /proc/PID/stat")??;
            if is_postmaster(pid) || is_postmaster(parent) {
                // Fields 14 to 17, in hundredths of a second.
                let ticks: u64 = fields.skip(9).take(4).sum::<Result<_, _>>()?;
                processes.insert(pid, Duration::from_millis(ticks * 10));
            }
        }
        Ok(processes)
    }

    fn command(&self, launcher: &[String], program: &str) -> Command {
        let mut command = launched(launcher, &self.bin.join(program));
        command.current_dir(self.dir.path()).stdin(Stdio::null());
        if let Some((uid, gid)) = self.user {
            command.uid(uid).gid(gid);
        }
        command
    }

    fn run(&self, program: &str, args: &[&str]) -> Result<()> {
        let output = self.command(&[], program).args(args).output()?;
        let said = String::from_utf8_lossy(&output.stderr);
        ensure!(output.status.success(), "{program} {}: {said}", args.join(" "));
        Ok(())
    }

    fn start_server(&mut self, data: &Path, port: u16, settings: &[String]) -> Result<()> {
        let log = fs::File::create(data.with_extension("log"))?;
        let mut command = self.command(&self.launcher, "postgres");
        command.arg("-D").arg(data).args(["-p", &port.to_string(), "-h", "127.0.0.1"]);
        command.args(["-c", &format!("unix_socket_directories={}", text(self.dir.path()))]);
        for setting in settings {
            command.args(["-c", setting]);
        }
        let child = command.stdout(log.try_clone()?).stderr(log).spawn()?;
        self.servers.push(Server { child, port });
        Ok(())
    }

    async fn wait(&self, port: u16) -> Result<()> {
        let port = port.to_string();
        let is_ready = async || self.run("pg_isready", &["-q", "-h", "127.0.0.1", "-p", &port]);
        Ok(Timeout::Short.poll("PostgreSQL accepts connections").until_async(is_ready).await?)
    }
}

fn text(path: &Path) -> String {
    path.display().to_string()
}

/// Returns the binary directory of the newest installed version.
///
/// # Errors
///
/// No version is installed.
pub fn bin_dir() -> Result<PathBuf> {
    let mut versions: Vec<(u32, PathBuf)> = Vec::new();
    for entry in fs::read_dir("/usr/lib/postgresql").into_iter().flatten().flatten() {
        let version = entry.file_name().to_string_lossy().parse().unwrap_or(0);
        let bin = entry.path().join("bin");
        if bin.join("initdb").exists() && bin.join("postgres").exists() {
            versions.push((version, bin));
        }
    }
    let newest = versions.into_iter().max_by_key(|(version, _)| *version);
    let (_, bin) =
        newest.context("no PostgreSQL server is installed: apt-get install postgresql")?;
    Ok(bin)
}

/// Returns the uid and gid of a user. They are needed because PostgreSQL refuses to run as root.
fn ids_of(name: &str) -> Result<(u32, u32)> {
    let users = fs::read_to_string("/etc/passwd")?;
    for line in users.lines() {
        let mut fields = line.split(':');
        if fields.next() == Some(name) {
            let mut number = |skip: usize| -> Result<u32> {
                Ok(fields.nth(skip).context("a line of /etc/passwd is short")?.parse()?)
            };
            return Ok((number(1)?, number(0)?));
        }
    }
    anyhow::bail!("there is no user {name}")
}
