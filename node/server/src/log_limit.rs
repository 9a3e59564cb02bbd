//! The rate limit of log lines that a client can cause before it has logged in. Without it, a
//! stranger could rotate every other line out of a log.

use std::time::Duration;

use parking_lot::Mutex;

use crate::clock::elapsed;

const LINES_PER_WINDOW: u64 = 30;
const WINDOW: Duration = Duration::from_secs(60);

/// A limit of 30 lines a minute.
#[derive(Debug, Default)]
pub struct LogLimit {
    window_end: Duration,
    lines: u64,
}

impl LogLimit {
    /// Counts a line at the time `now`. If it may be written, returns the number of lines
    /// that were omitted before it.
    pub fn admit(&mut self, now: Duration) -> Option<u64> {
        let mut omitted = 0;
        // The clock may have been set back.
        if now >= self.window_end || now + WINDOW < self.window_end {
            omitted = self.lines.saturating_sub(LINES_PER_WINDOW);
            *self = Self { window_end: now + WINDOW, lines: 0 };
        }
        self.lines += 1;
        (self.lines <= LINES_PER_WINDOW).then_some(omitted)
    }
}

/// Whether the node's log may get another line about a refused client. Like that log, the limit
/// belongs to the process.
pub(crate) fn may_log_refusal() -> bool {
    static LIMIT: Mutex<LogLimit> = Mutex::new(LogLimit { window_end: Duration::ZERO, lines: 0 });
    let admitted = LIMIT.lock().admit(elapsed());
    if let Some(omitted @ 1..) = admitted {
        tracing::warn!(omitted, "lines about refused clients were omitted");
    }
    admitted.is_some()
}

/// Like `tracing::warn`, within the limit of [`may_log_refusal`].
macro_rules! warn_of_refusal {
    ($($arguments:tt)*) => {
        if $crate::log_limit::may_log_refusal() {
            tracing::warn!($($arguments)*);
        }
    };
}

pub(crate) use warn_of_refusal;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_line_of_a_window_reports_the_omitted_ones() {
        let mut limit = LogLimit::default();
        assert_eq!((0..100).filter_map(|_| limit.admit(WINDOW / 2)).count(), 30);
        assert_eq!(
            [WINDOW, WINDOW * 2, WINDOW * 2].map(|it| limit.admit(it)),
            [None, Some(71), Some(0)]
        );
    }
}
