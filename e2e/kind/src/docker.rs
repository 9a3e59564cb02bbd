//! The docker daemon that runs the nodes: the user's if it is running, otherwise a private one.
//!
//! The private daemon keeps its data, socket and PID file in the cache directory. Like the
//! clusters, it outlives the process that started it. [`Docker::release`] stops it, and removes its
//! bridges and firewall rules.

use std::fs::{self, File, TryLockError};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use rustix::process::{Pid, Signal, geteuid, kill_process};

use crate::cache::Cache;
use crate::command::{Cmd, tail};
use crate::network::HostNetwork;
use crate::progress::{Progress, now};
use crate::tools::executable;

/// The private daemon's directory within the cache.
const DIR: &str = "docker";
const SOCKET: &str = "docker.sock";
/// The state of the network before the private daemon started. It exists until a clean stop.
const NETWORK_FILE: &str = "network.json";
const RUNC_WRAPPER: &str = include_str!("../assets/runc-wrapper.py");
const RUNC_WRAPPER_NAME: &str = "runc-without-sys-resource";
/// The number of CAP_SYS_RESOURCE in the masks of `/proc/self/status`.
const CAP_SYS_RESOURCE: u32 = 24;
const START_TIMEOUT: Duration = Duration::from_secs(60);
const STOP_TIMEOUT: Duration = Duration::from_secs(60);

/// A running docker daemon.
#[derive(Clone, Debug)]
pub struct Docker {
    /// Set if this is the private daemon.
    own: Option<OwnDaemon>,
}

/// The private daemon.
#[derive(Clone, Debug)]
struct OwnDaemon {
    dir: PathBuf,
    /// A lock file. Every user of the daemon holds a shared lock, and stopping takes an exclusive
    /// one.
    users: Arc<File>,
}

impl Docker {
    /// Returns the user's daemon if it is running, otherwise the private daemon if that is.
    pub fn find(cache: &Cache) -> Result<Option<Docker>> {
        let users = Docker { own: None };
        // `cargo xtask up` asks the user to export the private daemon's address.
        let own = format!("unix://{}", cache.root().join(DIR).join(SOCKET).display());
        let names_own = std::env::var("DOCKER_HOST").is_ok_and(|host| host == own);
        if !names_own && users.is_running()? {
            return Ok(Some(users));
        }
        let docker = Docker { own: Some(OwnDaemon::join(cache)?) };
        Ok(if docker.is_running()? { Some(docker) } else { None })
    }

    /// Like [`Docker::find`], but starts the private daemon if none is running.
    pub fn find_or_start(cache: &Cache, progress: &Progress) -> Result<Docker> {
        if let Some(docker) = Docker::find(cache)? {
            return Ok(docker);
        }
        let own = OwnDaemon::join(cache)?;
        progress.step("start a docker daemon", || own.start())?;
        Ok(Docker { own: Some(own) })
    }

    /// Like [`Docker::find`], but restarts a private daemon that was killed, so that its clusters
    /// and its changes to the network can be removed.
    pub fn find_or_recover(cache: &Cache, progress: &Progress) -> Result<Option<Docker>> {
        if cache.root().join(DIR).join(NETWORK_FILE).exists() {
            return Docker::find_or_start(cache, progress).map(Some);
        }
        Docker::find(cache)
    }

    /// Returns the variables that point the docker client and kind at this daemon.
    pub fn env(&self) -> Vec<(String, String)> {
        let own = self.own.iter();
        own.map(|own| ("DOCKER_HOST".to_owned(), format!("unix://{}", own.socket().display())))
            .collect()
    }

    /// Whether this is the private daemon.
    pub fn is_own(&self) -> bool {
        self.own.is_some()
    }

    /// A docker command.
    pub fn cmd(&self) -> Cmd {
        Cmd::new("docker").envs(&self.env())
    }

    fn is_running(&self) -> Result<bool> {
        self.cmd()
            .words("version --format {{.Server.Version}}")
            .seconds(20)
            .succeeds()
            .context("docker is needed: install docker.io, or docker itself")
    }

    /// Deletes kind's network, and stops the private daemon unless another run is using it. Never
    /// stops the user's daemon. Call this only when no cluster is left.
    pub fn release(&self, progress: &Progress) -> Result<()> {
        // This fails if the network is gone, or if a container of the user is attached to it.
        let delete_network = || self.cmd().words("network rm kind").succeeds().map(drop);
        let Some(own) = &self.own else { return delete_network() };
        if !own.leave()? {
            progress.note("not stopping the docker daemon: another run is using it");
            return Ok(());
        }
        let stopped = progress.step("stop the docker daemon", || {
            delete_network()?;
            own.stop()?;
            own.restore_network(progress)
        });
        own.users.unlock()?;
        stopped
    }
}

impl OwnDaemon {
    /// Registers this process as a user of the daemon until it exits.
    fn join(cache: &Cache) -> Result<OwnDaemon> {
        let dir = cache.root().join(DIR);
        fs::create_dir_all(&dir)?;
        let path = dir.join("users.lock");
        let users = File::create(&path).with_context(|| format!("open {}", path.display()))?;
        users.lock_shared().with_context(|| format!("lock {}", path.display()))?;
        Ok(OwnDaemon { dir, users: Arc::new(users) })
    }

    /// Unregisters this process. If it was the last user, takes the exclusive lock and returns
    /// true.
    fn leave(&self) -> Result<bool> {
        self.users.unlock()?;
        match self.users.try_lock() {
            Ok(()) => Ok(true),
            Err(TryLockError::WouldBlock) => Ok(false),
            Err(TryLockError::Error(error)) => Err(error).context("lock the docker daemon"),
        }
    }

    fn socket(&self) -> PathBuf {
        self.dir.join(SOCKET)
    }

    fn pid_file(&self) -> PathBuf {
        self.dir.join("dockerd.pid")
    }

    fn data_root(&self) -> PathBuf {
        self.dir.join("data")
    }

    fn start(&self) -> Result<()> {
        fs::create_dir_all(&self.dir)?;
        ensure!(geteuid().is_root(), "no docker daemon answers, and only root can start one");
        // dockerd refuses to start if the PID file names any live process.
        if self.running()?.is_none() && self.pid_file().exists() {
            fs::remove_file(self.pid_file())?;
        }
        let network = self.dir.join(NETWORK_FILE);
        if !network.exists() {
            fs::write(network, serde_json::to_vec(&HostNetwork::read()?)?)?;
        }
        let log = self.dir.join("dockerd.log");
        let mut command = Command::new("setsid"); // it outlives the terminal
        command.arg("dockerd").args(self.args()?);
        let output = File::create(&log)?;
        command.stdin(Stdio::null()).stdout(output.try_clone()?).stderr(output);
        let mut child = command.spawn().context("start dockerd")?;
        let docker = Docker { own: Some(self.clone()) };
        let end = now() + START_TIMEOUT;
        loop {
            if docker.is_running()? {
                return Ok(());
            }
            if let Some(status) = child.try_wait()? {
                bail!("dockerd exited ({status}):\n{}", tail(&fs::read_to_string(&log)?));
            }
            if now() > end {
                bail!("dockerd did not start in time:\n{}", tail(&fs::read_to_string(&log)?));
            }
            std::thread::sleep(Duration::from_millis(200));
        }
    }

    fn args(&self) -> Result<Vec<String>> {
        let mut args: Vec<String> = [
            ("--host", format!("unix://{}", self.socket().display())),
            ("--data-root", self.data_root().display().to_string()),
            ("--exec-root", self.dir.join("exec").display().to_string()),
            ("--pidfile", self.pid_file().display().to_string()),
        ]
        .into_iter()
        .flat_map(|(name, value)| [name.to_owned(), value])
        .collect();
        if !can_raise_limits()? {
            let wrapper = self.dir.join(RUNC_WRAPPER_NAME);
            fs::write(&wrapper, RUNC_WRAPPER)?;
            executable(&wrapper)?;
            args.push(format!("--add-runtime={RUNC_WRAPPER_NAME}={}", wrapper.display()));
            args.push(format!("--default-runtime={RUNC_WRAPPER_NAME}"));
        }
        Ok(args)
    }

    /// Returns the PID from the PID file after checking that it is our daemon, because PIDs are
    /// reused.
    fn running(&self) -> Result<Option<Pid>> {
        let Ok(text) = fs::read_to_string(self.pid_file()) else { return Ok(None) };
        let Some(pid) = text.trim().parse().ok().and_then(Pid::from_raw) else { return Ok(None) };
        let cmdline =
            fs::read(format!("/proc/{}/cmdline", pid.as_raw_nonzero())).unwrap_or_default();
        let data_root = self.data_root().display().to_string();
        let ours = cmdline.split(|byte| *byte == 0).any(|word| word == data_root.as_bytes());
        Ok(ours.then_some(pid))
    }

    /// Removes the bridges and firewall rules that the stopped daemon has left.
    fn restore_network(&self, progress: &Progress) -> Result<()> {
        let file = self.dir.join(NETWORK_FILE);
        // A daemon that an earlier version started has no record.
        let Ok(before) = fs::read(&file) else { return Ok(()) };
        if any_dockerd_runs() {
            progress.note("keeping docker's firewall rules: another daemon uses them");
        } else {
            let before = serde_json::from_slice(&before);
            let before = before.with_context(|| format!("parse {}", file.display()))?;
            HostNetwork::read()?.undo_since(&before).iter().try_for_each(Cmd::run)?;
        }
        Ok(fs::remove_file(file)?)
    }

    fn stop(&self) -> Result<()> {
        let Some(pid) = self.running()? else { return Ok(()) };
        kill_process(pid, Signal::TERM).context("stop dockerd")?;
        let proc = PathBuf::from(format!("/proc/{}", pid.as_raw_nonzero()));
        let end = now() + STOP_TIMEOUT;
        while is_alive(&proc) {
            if now() > end {
                bail!(
                    "dockerd (process {pid:?}) did not exit in time; its log is in {}",
                    self.dir.display()
                );
            }
            std::thread::sleep(Duration::from_millis(100));
        }
        Ok(())
    }
}

fn any_dockerd_runs() -> bool {
    let mut processes = fs::read_dir("/proc").into_iter().flatten().flatten().map(|it| it.path());
    processes.any(|proc| {
        fs::read_to_string(proc.join("comm")).is_ok_and(|it| it == "dockerd\n") && is_alive(&proc)
    })
}

/// Whether the process exists and is not a zombie.
fn is_alive(proc: &Path) -> bool {
    fs::read_to_string(proc.join("stat")).is_ok_and(|stat| !stat.contains(") Z "))
}

/// Whether CAP_SYS_RESOURCE is in the bounding set. Without it, a container cannot be started
/// privileged in the usual way, and nothing can lower its own oom_score_adj.
pub fn can_raise_limits() -> Result<bool> {
    let status = fs::read_to_string("/proc/self/status")?;
    let mask = status.lines().find_map(|line| line.strip_prefix("CapBnd:"));
    let mask = mask.context("/proc/self/status has no CapBnd line")?;
    let mask =
        u64::from_str_radix(mask.trim(), 16).context("the CapBnd line of /proc/self/status")?;
    Ok(mask >> CAP_SYS_RESOURCE & 1 == 1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_daemon_is_left_to_other_users() {
        let dir = tempfile::tempdir().unwrap();
        let cache = Cache::at(dir.path().to_owned()).unwrap();
        let (first, second) = (OwnDaemon::join(&cache).unwrap(), OwnDaemon::join(&cache).unwrap());
        assert!(!first.leave().unwrap(), "another process uses the daemon");
        drop(second);
        assert!(first.leave().unwrap(), "nobody else uses the daemon");
    }
}
