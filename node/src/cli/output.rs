//! Output for the user: results on stdout, warnings and notices on stderr.

use std::io::Write as _;
use std::process::ExitCode;
use std::time::SystemTime;

use crdb_keys::Timestamp;

use super::failure::Failure;

/// Prints text on stdout. A closed pipe is not an error.
pub(crate) fn write_stdout(text: &str) -> Result<(), Failure> {
    match std::io::stdout().write_all(text.as_bytes()) {
        Err(error) if error.kind() != std::io::ErrorKind::BrokenPipe => {
            Err(Failure::new(format!("cannot write to stdout: {error}")))
        }
        _ => Ok(()),
    }
}

/// Prints the last output of a command that has succeeded, and returns its exit code.
pub(crate) fn print(text: &str) -> Result<ExitCode, Failure> {
    write_stdout(text).map(|()| ExitCode::SUCCESS)
}

/// Prints text on stderr.
pub(crate) fn print_error(text: &str) {
    // A failed write to stderr cannot be reported.
    drop(std::io::stderr().write_all(text.as_bytes()));
}

/// Prints a boxed notice on stderr and logs it.
pub(crate) fn notice(text: &str) {
    let mut boxed = String::from("*\n");
    for line in text.lines() {
        boxed.push_str(format!("* {line}").trim_end());
        boxed.push('\n');
    }
    boxed.push_str("*\n");
    drop(std::io::stderr().write_all(boxed.as_bytes()));
    tracing::info!("{text}");
}

/// The current system time, for display.
#[expect(clippy::disallowed_methods, reason = "callers pass the time on to pure code")]
pub(crate) fn wall_clock() -> SystemTime {
    SystemTime::now()
}

/// Formats a time as `2026-01-02 03:04:05.678901 +0000 UTC`.
pub(crate) fn format_time(time: SystemTime) -> String {
    let since = time.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
    Timestamp::new(u64::try_from(since.as_nanos()).unwrap_or(u64::MAX), 0).utc()
}
