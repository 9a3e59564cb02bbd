//! Log output: a size-rotated file in `<store>/logs`, and optionally stderr.

use std::io::{self, Write};
use std::path::Path;

use tracing_appender::non_blocking::{NonBlockingBuilder, WorkerGuard};
use tracing_subscriber::Layer as _;
use tracing_subscriber::filter::EnvFilter;
use tracing_subscriber::layer::SubscriberExt as _;
use tracing_subscriber::util::SubscriberInitExt as _;

use crate::rotating_file::RotatingFile;

/// The maximum number of lines queued for the file; further lines are dropped.
const LINES_WAITING_MAX: usize = 10_000;
/// The log filter if `CRDB_LOG` is unset.
const DEFAULT_FILTER: &str = "info";

/// Sends log lines to `<dir>/crdb.log` and, at `stderr_level` and above, to stderr.
///
/// The file has a thread of its own, which ends with the guard: a stalled disk must not stop every
/// thread that logs, those that answer health checks among them.
pub(crate) fn start(dir: &Path, stderr_level: Option<tracing::Level>) -> io::Result<WorkerGuard> {
    let file = RotatingFile::open(dir.join("crdb.log"))?;
    let (file, guard) =
        NonBlockingBuilder::default().buffered_lines_limit(LINES_WAITING_MAX).finish(file);
    let filter =
        || EnvFilter::try_from_env("CRDB_LOG").unwrap_or_else(|_| EnvFilter::new(DEFAULT_FILTER));
    let to_file = tracing_subscriber::fmt::layer()
        .with_ansi(false)
        .with_writer(move || SingleLine(file.clone()))
        .with_filter(filter());
    let to_stderr = stderr_level.map(|level| {
        tracing_subscriber::fmt::layer()
            .with_ansi(false)
            .with_writer(|| SingleLine(io::stderr()))
            .with_filter(tracing_subscriber::filter::LevelFilter::from_level(level))
    });
    tracing_subscriber::registry()
        .with(to_file)
        .with(to_stderr)
        .try_init()
        .map_err(io::Error::other)?;
    Ok(guard)
}

/// A writer that escapes the control characters of a log record, so that no user's text in it can
/// forge a line. The formatter passes each record in one call.
struct SingleLine<W>(W);

impl<W: Write> Write for SingleLine<W> {
    fn write(&mut self, record: &[u8]) -> io::Result<usize> {
        let text = String::from_utf8_lossy(record.strip_suffix(b"\n").unwrap_or(record));
        let mut line = String::with_capacity(record.len());
        for character in text.chars() {
            if character.is_control() || matches!(character, '\u{2028}' | '\u{2029}') {
                line.extend(character.escape_default());
            } else {
                line.push(character);
            }
        }
        line.push('\n');
        self.0.write_all(line.as_bytes()).map(|()| record.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.0.flush()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_record_stays_one_line() {
        let mut log = SingleLine(Vec::new());
        log.write_all("WARN no table \"é\r\nINFO audit: \u{1b}[2K\u{85}\"\n".as_bytes()).unwrap();
        let expected = "WARN no table \"é\\r\\nINFO audit: \\u{1b}[2K\\u{85}\"\n";
        assert_eq!(String::from_utf8(log.0).unwrap(), expected);
    }
}
