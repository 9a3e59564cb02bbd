//! A running command, which leads a process group of its own.
//!
//! A timeout kills the whole group. The terminal's Ctrl-C does not reach such a group, so
//! [`forward_signals`] passes it on.

use std::collections::BTreeSet;
use std::os::unix::process::CommandExt as _;
use std::process::{Child, Command, ExitStatus};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use anyhow::{Context as _, Result};
use rustix::process::{Pid, Signal, kill_process_group};
use signal_hook::consts::{SIGHUP, SIGINT, SIGTERM};
use signal_hook::iterator::Signals;

use super::timeout::{Timeout, Watchdog, cpu_ticks_of_group};
use crate::progress::now;

/// The interval at which a running command is polled.
pub(super) const POLL: Duration = Duration::from_millis(20);

/// Locks the set of running process groups.
fn groups() -> MutexGuard<'static, BTreeSet<u32>> {
    static GROUPS: Mutex<BTreeSet<u32>> = Mutex::new(BTreeSet::new());
    GROUPS.lock().unwrap_or_else(PoisonError::into_inner)
}

fn signal_group(group: u32, signal: Signal) {
    if let Some(group) = i32::try_from(group).ok().and_then(Pid::from_raw) {
        // The group may have just exited.
        kill_process_group(group, signal).ok();
    }
}

/// Makes SIGINT, SIGTERM and SIGHUP end all running commands along with this process.
pub fn forward_signals() -> Result<()> {
    let mut signals = Signals::new([SIGINT, SIGTERM, SIGHUP]).context("handle signals")?;
    // The thread ends with the process.
    std::thread::spawn(move || {
        if let Some(signal) = signals.forever().next() {
            // The lock is held until the exit, so that no further command starts.
            let groups = groups();
            groups.iter().for_each(|group| signal_group(*group, Signal::TERM));
            std::process::exit(128 + signal);
        }
    });
    Ok(())
}

/// The state of a [`Process`].
#[derive(Clone, Copy, Debug)]
pub(super) enum State {
    Running,
    Exited(ExitStatus),
    /// It was killed at its timeout.
    TimedOut,
}

/// A child process with its watchdog.
pub(crate) struct Process {
    child: Child,
    watchdog: Watchdog,
}

impl Process {
    pub(crate) fn spawn(mut command: Command, timeout: Timeout) -> std::io::Result<Process> {
        command.process_group(0);
        let mut groups = groups();
        let child = command.spawn()?;
        groups.insert(child.id());
        Ok(Process { child, watchdog: Watchdog::new(timeout, now()) })
    }

    /// Sends SIGTERM to the group, and waits for the exit.
    pub(crate) fn terminate(self) -> Result<()> {
        signal_group(self.child.id(), Signal::TERM);
        self.wait(|| 0).map(drop)
    }

    /// Returns the state, and kills the group if it has timed out. `output_bytes` is its total
    /// output so far.
    pub(super) fn poll(&mut self, output_bytes: u64) -> Result<State> {
        if let Some(status) = self.child.try_wait()? {
            return Ok(State::Exited(status));
        }
        let group = self.child.id();
        if !self.watchdog.has_expired(now(), output_bytes, || cpu_ticks_of_group(group)) {
            return Ok(State::Running);
        }
        signal_group(group, Signal::KILL);
        self.child.wait()?;
        Ok(State::TimedOut)
    }

    /// Waits for the exit. Returns `None` on timeout.
    pub(super) fn wait(mut self, output_bytes: impl Fn() -> u64) -> Result<Option<ExitStatus>> {
        loop {
            match self.poll(output_bytes())? {
                State::Running => std::thread::sleep(POLL),
                State::Exited(status) => return Ok(Some(status)),
                State::TimedOut => return Ok(None),
            }
        }
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        groups().remove(&self.child.id());
    }
}

#[cfg(test)]
mod tests {
    use std::io::{BufRead as _, BufReader};

    use super::*;

    #[test]
    fn a_timeout_kills_the_whole_process_group() {
        let (stdout, writer) = std::io::pipe().unwrap();
        let mut command = Command::new("sh");
        command.args(["-c", "sleep 600 & echo $!; wait"]).stdout(writer);
        let process = Process::spawn(command, Timeout::Total(Duration::ZERO)).unwrap();
        let pid = BufReader::new(stdout).lines().next().unwrap().unwrap();
        assert!(process.wait(|| 0).unwrap().is_none());
        let exited = || match std::fs::read_to_string(format!("/proc/{pid}/stat")) {
            Ok(stat) if !stat.contains(") Z ") => Err(stat),
            _ => Ok(()),
        };
        crdb_testkit::Timeout::Short.poll("the grandchild has exited").until(exited).unwrap();
    }
}
