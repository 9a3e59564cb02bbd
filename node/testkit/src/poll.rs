//! The polling loop for tests that wait for real processes.
//!
//! A timeout only ends a test that would hang. It asserts nothing about speed, so it is generous,
//! and `CRDB_TEST_TIMEOUT_SCALE` multiplies all of them on a slow machine.

#![expect(clippy::disallowed_methods, reason = "these tests run in real time")]

use std::fmt::Display;
use std::time::{Duration, Instant};

const SCALE_VARIABLE: &str = "CRDB_TEST_TIMEOUT_SCALE";
const MIN_INTERVAL: Duration = Duration::from_millis(10);
const MAX_INTERVAL: Duration = Duration::from_millis(500);

/// The timeout of a wait in a test, by the kind of work that it waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Timeout {
    /// 90 s, for a request, a process start or an election.
    Short,
    /// 3 min, for pods, or for repair and rebalancing of little data.
    Medium,
    /// 10 min, for moving gigabytes.
    Long,
}

impl Timeout {
    /// The duration, multiplied by `CRDB_TEST_TIMEOUT_SCALE`.
    ///
    /// # Panics
    ///
    /// If that variable is not a positive integer.
    pub fn duration(self) -> Duration {
        let scale = std::env::var(SCALE_VARIABLE).map_or(1, |text| {
            let scale = text.parse().ok().filter(|scale| *scale > 0);
            scale.unwrap_or_else(|| panic!("{SCALE_VARIABLE} must be a positive integer: {text:?}"))
        });
        let seconds = match self {
            Timeout::Short => 90,
            Timeout::Medium => 180,
            Timeout::Long => 600,
        };
        Duration::from_secs(seconds) * scale
    }

    /// Starts to wait for `condition`, which completes the phrase "waiting until ...".
    pub fn poll(self, condition: impl Display) -> Poll {
        let (started, timeout) = (Instant::now(), self.duration());
        Poll { condition: condition.to_string(), started, timeout }
    }
}

/// The error for a condition that did not become true in time.
#[derive(Debug, thiserror::Error)]
#[error("timed out after {timeout:?} waiting until {condition}; last result: {last}")]
pub struct TimedOut {
    condition: String,
    timeout: Duration,
    last: String,
}

/// A wait for one condition.
#[derive(Debug)]
pub struct Poll {
    condition: String,
    started: Instant,
    timeout: Duration,
}

impl Poll {
    /// Calls `check` until it succeeds. The timeout error quotes its last error.
    pub fn until<T, E: Display>(
        self,
        mut check: impl FnMut() -> Result<T, E>,
    ) -> Result<T, TimedOut> {
        loop {
            match check() {
                Ok(value) => return Ok(value),
                Err(last) => std::thread::sleep(self.interval(self.started.elapsed(), &last)?),
            }
        }
    }

    /// The asynchronous form of [`Poll::until`]. It also ends a check that hangs.
    pub async fn until_async<T, E: Display>(
        self,
        mut check: impl AsyncFnMut() -> Result<T, E>,
    ) -> Result<T, TimedOut> {
        let mut last = "the first check did not return".to_owned();
        loop {
            let left = self.timeout.saturating_sub(self.started.elapsed());
            match tokio::time::timeout(left, check()).await {
                Ok(Ok(value)) => return Ok(value),
                Ok(Err(error)) => last = format!("{error:#}"),
                Err(_) => return Err(self.timed_out(&last)),
            }
            self.retry(&last).await?;
        }
    }

    /// Pauses before the next check, for a caller that has its own loop because some errors must
    /// end it. Fails once the timeout has passed.
    pub async fn retry(&self, last: impl Display) -> Result<(), TimedOut> {
        let interval = self.interval(self.started.elapsed(), &last)?;
        drop(last);
        tokio::time::sleep(interval).await;
        Ok(())
    }

    /// The pause before the next check. It grows with the wait, so that a short wait ends promptly
    /// and a long one takes little CPU from the processes under test.
    fn interval(&self, waited: Duration, last: &dyn Display) -> Result<Duration, TimedOut> {
        if waited >= self.timeout {
            return Err(self.timed_out(last));
        }
        Ok((waited / 10).clamp(MIN_INTERVAL, MAX_INTERVAL))
    }

    fn timed_out(&self, last: &dyn Display) -> TimedOut {
        let (condition, last) = (self.condition.clone(), format!("{last:#}"));
        TimedOut { condition, timeout: self.timeout, last }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn polling_returns_the_first_success() {
        let mut results = [Err("no"), Err("no"), Ok(3), Ok(4)].into_iter();
        let value = Timeout::Short.poll("it is there").until(|| results.next().unwrap());
        assert_eq!(value.unwrap(), 3);
    }

    #[test]
    fn a_timeout_names_the_condition_and_the_last_result() {
        let poll = Poll { timeout: Duration::ZERO, ..Timeout::Short.poll("three pods are ready") };
        let error = poll.until(|| Err::<(), _>("2 of 3")).unwrap_err();
        let expected =
            "timed out after 0ns waiting until three pods are ready; last result: 2 of 3";
        assert_eq!(error.to_string(), expected);
    }

    #[test]
    fn the_interval_grows_with_the_wait_up_to_a_limit() {
        let poll = Timeout::Short.poll("never");
        let after = |seconds| poll.interval(Duration::from_secs(seconds), &"").unwrap();
        assert_eq!([0, 1, 60].map(after), [MIN_INTERVAL, Duration::from_millis(100), MAX_INTERVAL]);
    }
}
