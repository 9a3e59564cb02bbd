//! Child processes that are killed when the test process exits, however it exits.

use std::path::Path;
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::Duration;

use anyhow::{Context as _, Result, bail};

/// A shell script that runs its arguments and kills them when standard input closes, which the
/// kernel does when the test process exits.
const GUARD: &str = r#"
exec 3<&0
"$@" 3<&- </dev/null &
child=$!
(cat <&3 >/dev/null; kill -9 $child 2>/dev/null) &
watcher=$!
exec 3<&-
wait $child
status=$?
kill $watcher 2>/dev/null
exit $status
"#;

/// The resource usage of a process.
pub(crate) struct Usage {
    /// The CPU time so far.
    pub(crate) cpu: Duration,
    /// The resident memory.
    pub(crate) memory_bytes: u64,
}

/// A child process that runs under [`GUARD`].
pub(crate) struct Process {
    guard: Child,
}

impl Process {
    /// Starts a process, with its output appended to `log`.
    pub(crate) fn start(
        binary: &Path,
        args: &[String],
        env: &[(&str, String)],
        log: &Path,
    ) -> Result<Process> {
        let file = std::fs::OpenOptions::new().create(true).append(true).open(log)?;
        let mut command = Command::new("sh");
        command.arg("-c").arg(GUARD).arg("guard").arg(binary).args(args);
        for (name, value) in env {
            command.env(name, value);
        }
        command.stdin(Stdio::piped()).stdout(file.try_clone()?).stderr(file);
        let guard = command.spawn().with_context(|| format!("start {}", binary.display()))?;
        Ok(Process { guard })
    }

    /// Returns the exit status if the process has exited.
    pub(crate) fn exited(&mut self) -> Result<Option<ExitStatus>> {
        Ok(self.guard.try_wait()?)
    }

    /// Returns the resource usage so far.
    pub(crate) fn usage(&self) -> Result<Usage> {
        let guard = self.guard.id().to_string();
        for entry in std::fs::read_dir("/proc")? {
            let path = entry?.path();
            let Ok(stat) = std::fs::read_to_string(path.join("stat")) else { continue };
            // The command name may contain anything. After it come the state, the parent and so on.
            let Some((name, rest)) = stat.rsplit_once(") ") else { continue };
            let fields: Vec<&str> = rest.split(' ').collect();
            if fields.get(1) != Some(&guard.as_str()) || name.ends_with("(sh") {
                continue;
            }
            let number = |index: usize| fields.get(index).and_then(|text| text.parse::<u64>().ok());
            let ticks = number(11).zip(number(12)).map(|(user, system)| user + system);
            let pages = number(21).context("a size")?;
            // Ticks are 10 ms and pages 4 KiB on every Linux that these tests run on.
            let cpu = Duration::from_millis(ticks.context("a time")? * 10);
            return Ok(Usage { cpu, memory_bytes: pages * 4096 });
        }
        bail!("the process is not running")
    }

    /// Kills the process and waits until it has exited.
    pub(crate) fn kill(&mut self) {
        drop(self.guard.stdin.take());
        self.guard.wait().ok();
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        self.kill();
    }
}
