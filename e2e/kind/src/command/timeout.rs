//! The timeout of a command, and the watchdog that enforces it.
//!
//! Builds and test runs take as long as the machine makes them, so their timeouts measure the time
//! since their last progress.

use std::fmt;
use std::fs;
use std::time::{Duration, Instant};

/// The CPU time that counts as progress, in ticks of 10 ms. A process that only polls uses less.
const PROGRESS_TICKS: u64 = 100;

/// The condition under which a command is killed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Timeout {
    /// It has run for this long.
    Total(Duration),
    /// It has written no output for this long. For tests, which may use CPU time while they hang.
    Silent(Duration),
    /// It has neither written output nor used CPU time for this long. For builds and downloads.
    Idle(Duration),
}

impl Timeout {
    /// The timeout of every build and download.
    pub const BUILD: Timeout = Timeout::Idle(Duration::from_secs(15 * 60));

    fn period(self) -> Duration {
        let (Timeout::Total(period) | Timeout::Silent(period) | Timeout::Idle(period)) = self;
        period
    }
}

impl fmt::Display for Timeout {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let reason = match self {
            Timeout::Total(_) => "",
            Timeout::Silent(_) => " without output",
            Timeout::Idle(_) => " without output or CPU use",
        };
        write!(f, "timed out after {} s{reason}", self.period().as_secs())
    }
}

/// The state of one command's [`Timeout`].
#[derive(Debug)]
pub(super) struct Watchdog {
    timeout: Timeout,
    deadline: Instant,
    output_bytes: u64,
    cpu_ticks: u64,
}

impl Watchdog {
    pub(super) fn new(timeout: Timeout, now: Instant) -> Watchdog {
        Watchdog { timeout, deadline: now + timeout.period(), output_bytes: 0, cpu_ticks: 0 }
    }

    /// Whether the command has timed out, given its total output so far. `cpu_ticks` is costly, and
    /// is called at most once per period.
    pub(super) fn has_expired(
        &mut self,
        now: Instant,
        output_bytes: u64,
        cpu_ticks: impl FnOnce() -> u64,
    ) -> bool {
        let has_written = std::mem::replace(&mut self.output_bytes, output_bytes) != output_bytes;
        let has_progressed = match self.timeout {
            Timeout::Total(_) => false,
            Timeout::Idle(_) if !has_written && now >= self.deadline => {
                let ticks = cpu_ticks();
                // The sum also falls, when a process leaves the group.
                std::mem::replace(&mut self.cpu_ticks, ticks).abs_diff(ticks) >= PROGRESS_TICKS
            }
            Timeout::Silent(_) | Timeout::Idle(_) => has_written,
        };
        if has_progressed {
            self.deadline = now + self.timeout.period();
        }
        now >= self.deadline
    }
}

/// Returns the CPU time of a process group's members and of their finished children.
pub(super) fn cpu_ticks_of_group(group: u32) -> u64 {
    let processes = fs::read_dir("/proc").into_iter().flatten().flatten();
    let stats = processes.filter_map(|entry| fs::read_to_string(entry.path().join("stat")).ok());
    let parsed = stats.filter_map(|stat| parse_stat(&stat));
    parsed.filter(|(its_group, _)| *its_group == group).map(|(_, ticks)| ticks).sum()
}

/// Parses `/proc/PID/stat` into the process group and the sum of the four CPU times.
fn parse_stat(stat: &str) -> Option<(u32, u64)> {
    // The name may contain spaces and parentheses.
    let fields: Vec<&str> = stat.rsplit_once(") ")?.1.split(' ').collect();
    let ticks = fields.get(11..15)?.iter().map(|field| field.parse::<u64>().ok());
    Some((fields.get(2)?.parse().ok()?, ticks.sum::<Option<u64>>()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    const PERIOD: Duration = Duration::from_secs(10);

    /// Returns the second at which a command times out, given its output and CPU time by second.
    fn expiry(timeout: Timeout, output: fn(u64) -> u64, cpu: fn(u64) -> u64) -> Option<u64> {
        let start = crate::progress::now();
        let mut watchdog = Watchdog::new(timeout, start);
        (0..1000).find(|second| {
            let now = start + Duration::from_secs(*second);
            watchdog.has_expired(now, output(*second), || cpu(*second))
        })
    }

    #[test]
    fn output_extends_every_timeout_but_the_total_one() {
        let until_25 = |second: u64| second.min(25);
        assert_eq!(expiry(Timeout::Total(PERIOD), until_25, |_| 0), Some(10));
        assert_eq!(expiry(Timeout::Silent(PERIOD), until_25, |_| 0), Some(35));
        assert_eq!(expiry(Timeout::Idle(PERIOD), until_25, |_| 0), Some(35));
    }

    #[test]
    fn cpu_time_extends_only_the_idle_timeout() {
        let (starved, polling) = (|second| second * 10, |second| second);
        assert_eq!(expiry(Timeout::Idle(PERIOD), |_| 0, starved), None);
        assert_eq!(expiry(Timeout::Idle(PERIOD), |_| 0, polling), Some(10));
        assert_eq!(expiry(Timeout::Silent(PERIOD), |_| 0, starved), Some(10));
    }

    #[test]
    fn the_group_and_cpu_times_are_parsed() {
        let stat = "9 (a) b) S 1 77 9 0 -1 4194304 91 0 0 0 1 20 300 4000 20 0 1 0 5";
        assert_eq!(parse_stat(stat), Some((77, 4321)));
        assert!(parse_stat(&fs::read_to_string("/proc/self/stat").unwrap()).is_some());
    }
}
