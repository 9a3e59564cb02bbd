//! A command line as a value that can be printed, compared in golden tests and run with a timeout.

pub(crate) mod process;
mod retry;
mod timeout;

use std::fmt;
use std::fs::File;
use std::io::{BufRead as _, BufReader, Read as _, Seek as _, Write as _};
use std::os::unix::process::{CommandExt as _, ExitStatusExt as _};
use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus, Stdio};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::Duration;

use anyhow::{Context as _, Result, anyhow, bail};

pub use self::process::forward_signals;
use self::process::{POLL, Process, State};
pub use self::timeout::Timeout;
use crate::progress::{Progress, now};

/// The time for which stdout is still read after exit, in case a child process holds the pipe.
const PIPE_GRACE: Duration = Duration::from_secs(2);
/// The number of buffered output lines. A command that writes faster blocks.
const LINES_IN_FLIGHT: usize = 256;
/// The number of output lines quoted in the error of a failed command.
const LINES_IN_ERROR: usize = 40;

/// The destination of a command's stderr in [`Cmd::status_with_lines`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stderr {
    /// This process's stderr.
    Inherit,
    /// The same pipe as stdout.
    Merge,
}

/// A command line with its environment, directory, input and timeout.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Cmd {
    program: String,
    args: Vec<String>,
    env: Vec<(String, String)>,
    unset: Vec<String>,
    dir: Option<PathBuf>,
    stdin: Option<String>,
    timeout: Timeout,
}

impl Cmd {
    /// Creates a command with a timeout of two minutes.
    pub fn new(program: impl AsRef<Path>) -> Cmd {
        Cmd {
            program: program.as_ref().display().to_string(),
            args: Vec::new(),
            env: Vec::new(),
            unset: Vec::new(),
            dir: None,
            stdin: None,
            timeout: Timeout::Total(Duration::from_secs(120)),
        }
    }

    /// Adds one argument.
    #[must_use]
    pub fn arg(mut self, arg: impl fmt::Display) -> Cmd {
        self.args.push(arg.to_string());
        self
    }

    /// Adds the arguments of a line that needs no quoting.
    #[must_use]
    pub fn words(mut self, line: &str) -> Cmd {
        self.args.extend(line.split_whitespace().map(str::to_owned));
        self
    }

    /// Adds several arguments.
    #[must_use]
    pub fn args_of(mut self, args: &[&str]) -> Cmd {
        self.args.extend(args.iter().map(|&arg| arg.to_owned()));
        self
    }

    /// Adds a path as an argument.
    #[must_use]
    pub fn path(self, path: &Path) -> Cmd {
        self.arg(path.display())
    }

    /// Sets an environment variable.
    #[must_use]
    pub fn env(mut self, name: &str, value: impl fmt::Display) -> Cmd {
        self.env.push((name.to_owned(), value.to_string()));
        self
    }

    /// Sets several environment variables.
    #[must_use]
    pub fn envs(mut self, vars: &[(String, String)]) -> Cmd {
        self.env.extend_from_slice(vars);
        self
    }

    /// Removes a variable from the inherited environment.
    #[must_use]
    pub fn unset(mut self, name: impl Into<String>) -> Cmd {
        self.unset.push(name.into());
        self
    }

    /// Runs the command at the lowest CPU priority.
    #[must_use]
    pub fn low_priority(mut self) -> Cmd {
        let program = std::mem::replace(&mut self.program, "nice".to_owned());
        self.args.splice(..0, ["-n".to_owned(), "19".to_owned(), program]);
        self
    }

    /// Sets the working directory.
    #[must_use]
    pub fn dir(mut self, dir: &Path) -> Cmd {
        self.dir = Some(dir.to_owned());
        self
    }

    /// Sets the command's standard input, which is otherwise empty.
    #[must_use]
    pub fn stdin(mut self, text: impl Into<String>) -> Cmd {
        self.stdin = Some(text.into());
        self
    }

    /// Sets the total timeout in seconds.
    #[must_use]
    pub fn seconds(self, seconds: u64) -> Cmd {
        self.timeout(Duration::from_secs(seconds))
    }

    /// Sets the total timeout.
    #[must_use]
    pub fn timeout(self, timeout: Duration) -> Cmd {
        self.with_timeout(Timeout::Total(timeout))
    }

    /// Sets a timeout of any kind.
    #[must_use]
    pub fn with_timeout(mut self, timeout: Timeout) -> Cmd {
        self.timeout = timeout;
        self
    }

    fn command(&self) -> Command {
        let mut command = Command::new(&self.program);
        for name in &self.unset {
            command.env_remove(name);
        }
        command.args(&self.args).envs(self.env.iter().map(|(k, v)| (k, v)));
        if let Some(dir) = &self.dir {
            command.current_dir(dir);
        }
        command
    }

    fn spawn(&self, command: Command) -> Result<Process> {
        Process::spawn(command, self.timeout).with_context(|| format!("start `{self}`"))
    }

    fn timed_out(&self) -> anyhow::Error {
        anyhow!("`{self}` {} and was killed", self.timeout)
    }

    /// Runs the command and returns what it wrote to stdout. An exit status other than 0 is an
    /// error that carries the end of the output.
    pub fn output(&self) -> Result<String> {
        let mut stdout = tempfile::tempfile()?;
        let mut stderr = tempfile::tempfile()?;
        let status = self.spawn_and_wait(stdout.try_clone()?, stderr.try_clone()?)?;
        let out = contents(&mut stdout)?;
        if !status.success() {
            let err = contents(&mut stderr)?;
            bail!("`{self}` {}:\n{}", describe(status), tail(&format!("{out}\n{err}")));
        }
        Ok(out)
    }

    /// Like [`Cmd::output`], but retries after transient errors. The command must be idempotent.
    pub fn output_with_retries(&self, progress: &Progress) -> Result<String> {
        let pause = |cause: &str, backoff: Duration| {
            let (program, seconds) = (&self.program, backoff.as_secs());
            progress.note(format_args!("warning: {program}: {cause}; retrying in {seconds} s"));
            std::thread::sleep(backoff);
        };
        retry::on_transient_errors(|| self.output(), pause)
    }

    /// Like [`Cmd::run`], but retries after transient errors. The command must be idempotent.
    pub fn run_with_retries(&self, progress: &Progress) -> Result<()> {
        self.output_with_retries(progress).map(drop)
    }

    /// Runs the command and discards its output.
    pub fn run(&self) -> Result<()> {
        self.output().map(drop)
    }

    /// Runs the command and returns whether it exited with status 0. Failure to start is an error.
    pub fn succeeds(&self) -> Result<bool> {
        let sink = || File::options().write(true).open("/dev/null");
        Ok(self.spawn_and_wait(sink()?, sink()?)?.success())
    }

    /// Runs the command with inherited stdout and stderr, which do not count as progress.
    pub fn status(&self) -> Result<ExitStatus> {
        let mut command = self.command();
        command.stdin(Stdio::null());
        self.spawn(command)?.wait(|| 0)?.ok_or_else(|| self.timed_out())
    }

    /// Replaces this process with the command, which gets the terminal and has no timeout. Returns
    /// only on failure.
    pub fn exec(&self) -> anyhow::Error {
        anyhow::Error::new(self.command().exec()).context(format!("start `{self}`"))
    }

    /// Runs the command and passes each line of stdout to `on_line`.
    pub fn status_with_lines(
        &self,
        stderr: Stderr,
        mut on_line: impl FnMut(&str),
    ) -> Result<ExitStatus> {
        let (stdout, writer) = std::io::pipe()?;
        let mut command = self.command();
        if stderr == Stderr::Merge {
            command.stderr(writer.try_clone()?);
        }
        command.stdin(Stdio::null()).stdout(writer);
        // This closes our write ends, so that the reader sees the end of the output.
        let mut process = self.spawn(command)?;
        let (lines, seen) = mpsc::sync_channel(LINES_IN_FLIGHT);
        // Not joined, because a process that left the group may hold the pipe for ever. The thread
        // ends when the pipe closes or the receiver is dropped.
        std::thread::spawn(move || {
            for line in BufReader::new(stdout).split(b'\n').map_while(|line| line.ok()) {
                if lines.send(line).is_err() {
                    break;
                }
            }
        });
        let (mut output_bytes, mut exited_at) = (0, None);
        loop {
            let is_quiet = match seen.recv_timeout(POLL) {
                Ok(line) => {
                    on_line(&String::from_utf8_lossy(&line));
                    output_bytes += line.len() as u64 + 1;
                    false
                }
                Err(RecvTimeoutError::Timeout) => true,
                Err(RecvTimeoutError::Disconnected) => {
                    return process.wait(|| output_bytes)?.ok_or_else(|| self.timed_out());
                }
            };
            match process.poll(output_bytes)? {
                State::Running => {}
                State::TimedOut => return Err(self.timed_out()),
                State::Exited(status) => {
                    let since = *exited_at.get_or_insert_with(now);
                    if is_quiet && now().duration_since(since) > PIPE_GRACE {
                        return Ok(status);
                    }
                }
            }
        }
    }

    fn spawn_and_wait(&self, stdout: File, stderr: File) -> Result<ExitStatus> {
        let mut command = self.command();
        command.stdout(stdout.try_clone()?).stderr(stderr.try_clone()?);
        command.stdin(match &self.stdin {
            Some(text) => Stdio::from(file_with(text)?),
            None => Stdio::null(),
        });
        let size = |file: &File| file.metadata().map_or(0, |metadata| metadata.len());
        let status = self.spawn(command)?.wait(|| size(&stdout) + size(&stderr))?;
        status.ok_or_else(|| self.timed_out())
    }
}

fn file_with(text: &str) -> Result<File> {
    let mut file = tempfile::tempfile()?;
    file.write_all(text.as_bytes())?;
    file.rewind()?;
    Ok(file)
}

fn contents(file: &mut File) -> Result<String> {
    file.rewind()?;
    let mut bytes = Vec::new();
    file.read_to_end(&mut bytes)?;
    Ok(String::from_utf8_lossy(&bytes).into_owned())
}

fn describe(status: ExitStatus) -> String {
    match (status.code(), status.signal()) {
        (Some(code), _) => format!("exited with status {code}"),
        (None, Some(signal)) => format!("was killed by signal {signal}"),
        (None, None) => "ended".to_owned(),
    }
}

/// The last lines of an output.
pub fn tail(text: &str) -> String {
    let lines: Vec<&str> = text.lines().filter(|line| !line.trim().is_empty()).collect();
    let skip = lines.len().saturating_sub(LINES_IN_ERROR);
    lines.into_iter().skip(skip).map(|line| format!("    {line}\n")).collect()
}

impl fmt::Display for Cmd {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (name, value) in &self.env {
            write!(f, "{name}={} ", quoted(value))?;
        }
        write!(f, "{}", quoted(&self.program))?;
        for arg in &self.args {
            write!(f, " {}", quoted(arg))?;
        }
        Ok(())
    }
}

fn quoted(word: &str) -> String {
    let plain = |c: char| c.is_ascii_alphanumeric() || "-_./:=,+@%{}".contains(c);
    if !word.is_empty() && word.chars().all(plain) {
        word.to_owned()
    } else {
        format!("'{}'", word.replace('\'', r"'\''"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failure_names_the_command_the_status_and_the_output() {
        let error = Cmd::new("sh").arg("-c").arg("echo lost; exit 3").output().unwrap_err();
        let text = error.to_string();
        assert!(text.contains("`sh -c 'echo lost; exit 3'` exited with status 3"), "{text}");
        assert!(text.contains("    lost"), "{text}");
    }

    #[test]
    fn every_output_line_is_passed_on() {
        let mut lines = Vec::new();
        let command = Cmd::new("sh").arg("-c").arg("seq 3; echo 4 >&2; exit 5");
        let status = command.status_with_lines(Stderr::Merge, |line| lines.push(line.to_owned()));
        let code = status.unwrap().code();
        assert_eq!((code, lines.join(" ").as_str()), (Some(5), "1 2 3 4"));
    }

    #[test]
    fn a_command_times_out_whether_it_is_silent_or_not() {
        for command in [Cmd::new("sleep").arg("600"), Cmd::new("yes")] {
            let command = command.timeout(Duration::from_millis(100));
            let error = command.status_with_lines(Stderr::Inherit, |_| ()).unwrap_err();
            assert!(error.to_string().contains("timed out after"), "{error}");
        }
        let idle = Cmd::new("sleep").arg("600").with_timeout(Timeout::Idle(Duration::ZERO));
        let error = idle.run().unwrap_err().to_string();
        assert!(error.contains("timed out after 0 s without output or CPU use"), "{error}");
    }

    #[test]
    fn stdin_is_the_given_text_and_else_empty() {
        assert_eq!(Cmd::new("cat").stdin("abc").output().unwrap(), "abc");
        assert_eq!(Cmd::new("cat").output().unwrap(), "");
    }
}
