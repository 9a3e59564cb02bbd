//! `--background`: starts the node in a detached child process. The parent returns once the child
//! serves, or is waiting for other nodes or for `init`.
//!
//! The child's stdout is a pipe to the parent, and its notices go to their shared stderr. To
//! detach, the child writes one line to the pipe, and redirects stdout to /dev/null and stderr to a
//! file in its log directory. A caller that reads the parent's output to its end therefore does not
//! wait for the node.

use std::fs::{File, OpenOptions};
use std::io::{self, BufRead as _, BufReader, Write as _};
use std::path::Path;
use std::process::{Command, ExitCode, Stdio};

use super::failure::Failure;
use super::output::print_error;

/// The environment variable that marks the child; it holds the log directory.
const CHILD: &str = "CRDB_BACKGROUND_CHILD";
/// The line that the child writes when it detaches.
const READY: &str = "ready";

/// Whether this process is the child.
pub(crate) fn is_child() -> bool {
    std::env::var_os(CHILD).is_some()
}

/// Starts the child and waits until it detaches or exits.
pub(crate) fn start(logs: &Path) -> Result<ExitCode, Failure> {
    let failed =
        |error: io::Error| Failure::new(format!("cannot start in the background: {error}"));
    let program = std::env::current_exe().map_err(failed)?;
    let mut child = Command::new(program)
        .args(std::env::args_os().skip(1))
        .env(CHILD, logs)
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .spawn()
        .map_err(failed)?;
    let stdout = child.stdout.take().ok_or_else(|| Failure::new("the child has no stdout"))?;
    for line in BufReader::new(stdout).lines() {
        match line {
            Ok(line) if line == READY => return Ok(ExitCode::SUCCESS),
            Ok(_) => {}
            Err(_) => break,
        }
    }
    // The child exited before detaching, and has printed its error to stderr.
    let status = child.wait().map_err(failed)?;
    if status.code().is_none() {
        return Err(Failure::new(format!("the node ended with {status} before it was ready")));
    }
    let code = status.code().and_then(|code| u8::try_from(code).ok()).unwrap_or(1);
    Ok(ExitCode::from(code.max(1)))
}

/// In the child, leaves the terminal's session. Must be called first.
pub(crate) fn leave_session() {
    if is_child()
        && let Err(error) = rustix::process::setsid()
    {
        // The node still works, but exits when the terminal closes.
        print_error(&format!("WARNING: cannot leave the terminal's session: {error}\n"));
    }
}

/// In the child, lets the parent exit and redirects stdout and stderr.
pub(crate) fn detach() -> io::Result<()> {
    let Some(logs) = std::env::var_os(CHILD) else { return Ok(()) };
    let mut stdout = io::stdout();
    writeln!(stdout, "{READY}")?;
    stdout.flush()?;
    let null = File::options().write(true).open("/dev/null")?;
    rustix::stdio::dup2_stdout(&null)?;
    let stray = Path::new(&logs).join("crdb-stderr.log");
    let stderr = OpenOptions::new().create(true).append(true).open(stray)?;
    rustix::stdio::dup2_stderr(&stderr)?;
    Ok(())
}
