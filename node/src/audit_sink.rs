//! The thread that writes the audit log: to one file for each stream, and optionally to stderr.

use std::io::{self, Write};
use std::path::Path;
use std::sync::mpsc;
use std::time::{Duration, SystemTime};

use crdb_server::log_limit::LogLimit;
use crdb_server::{AuditBatch, AuditLog};

use crate::rotating_file::RotatingFile;

/// The time that an exit waits for the last records, which a stalled disk must not prolong.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(2);

/// The owner of the thread. Dropping it writes the remaining records.
pub(crate) struct AuditSink {
    log: AuditLog,
    /// Disconnects when the thread ends.
    ended: mpsc::Receiver<()>,
}

impl AuditSink {
    /// Writes the records of `log` to files in `dir`.
    pub(crate) fn start(dir: &Path, log: AuditLog, to_stderr: bool) -> io::Result<Self> {
        let file = |name| RotatingFile::open(dir.join(name)).map(Output::new);
        let mut outputs = Outputs {
            trail: file("crdb-audit.log")?,
            refusals: file("crdb-audit-refusals.log")?,
            shared: to_stderr.then(|| Output::new(io::stderr())),
            shared_refusals: LogLimit::default(),
        };
        let ((running, ended), source) = (mpsc::sync_channel(0), log.clone());
        std::thread::Builder::new().name("audit".to_owned()).spawn(move || {
            while let Some(batches) = source.take() {
                outputs.write(&batches, wall_time());
            }
            drop(running);
        })?;
        Ok(Self { log, ended })
    }
}

impl Drop for AuditSink {
    fn drop(&mut self) {
        self.log.close();
        if self.ended.recv_timeout(CLOSE_TIMEOUT) == Err(mpsc::RecvTimeoutError::Timeout) {
            tracing::error!("the last records of the audit log were not written");
        }
    }
}

fn wall_time() -> Duration {
    SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default()
}

struct Outputs<F, S> {
    trail: Output<F>,
    refusals: Output<F>,
    /// The destination of both streams, where refusals must not displace the trail.
    shared: Option<Output<S>>,
    shared_refusals: LogLimit,
}

impl<F: Write, S: Write> Outputs<F, S> {
    fn write(&mut self, [trail, refusals]: &[AuditBatch; 2], now: Duration) {
        self.trail.write(&trail.lines, trail.dropped);
        self.refusals.write(&refusals.lines, refusals.dropped);
        let Some(shared) = &mut self.shared else { return };
        shared.write(&trail.lines, trail.dropped);
        for line in refusals.lines.split_inclusive('\n') {
            if let Some(omitted) = self.shared_refusals.admit(now) {
                shared.write(line, omitted);
            }
        }
    }
}

/// A destination that tells how many records it lacks.
struct Output<W> {
    writer: W,
    /// The number of records that could not be written since the last one that was.
    lost: u64,
}

impl<W: Write> Output<W> {
    fn new(writer: W) -> Self {
        Self { writer, lost: 0 }
    }

    fn write(&mut self, lines: &str, omitted: u64) {
        let (had_failed, missing) = (self.lost > 0, self.lost + omitted);
        let mut text = lines.to_owned();
        if missing > 0 {
            let now = wall_time().as_nanos();
            // A failed write may have left half a line.
            let start = if had_failed { "\n" } else { "" };
            let fields = format!(r#""EventType":"audit_records_omitted","Timestamp":{now}"#);
            text = format!("{start}{{\"Count\":{missing},{fields}}}\n{lines}");
        }
        self.lost = match self.writer.write_all(text.as_bytes()) {
            Ok(()) => 0,
            Err(error) => {
                if !had_failed {
                    tracing::error!(%error, "cannot write the audit log");
                }
                missing + lines.lines().count() as u64
            }
        };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn refusals_are_limited_only_where_they_share_a_destination() {
        let new = || Output::new(Vec::new());
        let mut outputs = Outputs {
            trail: new(),
            refusals: new(),
            shared: Some(new()),
            shared_refusals: LogLimit::default(),
        };
        let batch = |line: &str, count| AuditBatch { lines: line.repeat(count), dropped: 0 };
        outputs.write(&[batch("t\n", 100), batch("r\n", 100)], Duration::ZERO);
        outputs.write(&[batch("", 0), batch("r\n", 1)], Duration::from_secs(60));
        let text = |output: Output<Vec<u8>>| String::from_utf8(output.writer).unwrap();
        assert_eq!(text(outputs.trail), "t\n".repeat(100));
        assert_eq!(text(outputs.refusals), "r\n".repeat(101));
        let expected = "t\n".repeat(100) + &"r\n".repeat(30) + r#"{"Count":70,"#;
        assert!(text(outputs.shared.unwrap()).starts_with(&expected));
    }

    #[test]
    fn records_that_a_full_disk_has_lost_are_counted() {
        let mut room = [0; 3];
        let mut full = Output::new(&mut room[..]);
        full.write("{}\n{}\n", 0);
        let mut output = Output { writer: Vec::new(), lost: full.lost };
        output.write("{}\n", 1);
        assert!(output.writer.starts_with(b"\n{\"Count\":3,"));
    }
}
