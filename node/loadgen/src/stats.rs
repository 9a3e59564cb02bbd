//! Counts and latency histograms of operations.

use std::time::Duration;

use hdrhistogram::Histogram;
use serde::Serialize;

/// The precision of a latency, in significant digits.
const DIGITS: u8 = 3;
/// The latency as which all longer ones are recorded, in microseconds: a day.
const MAX_MICROS: u64 = 24 * 3600 * 1_000_000;

/// An event in the life of an operation.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Event {
    /// It succeeded after this time, which includes its retries.
    Success(Duration),
    /// An attempt lost a conflict.
    Retry,
    /// It failed.
    Error,
}

/// The events of one kind of operation during some period.
#[derive(Debug)]
struct Counters {
    micros: Histogram<u64>,
    retries: u64,
    errors: u64,
}

/// The events of all kinds of operation during some period.
#[derive(Debug)]
pub(crate) struct Stats(Vec<(&'static str, Counters)>);

/// The figures of one kind of operation. Without a success, its latencies are 0.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub(crate) struct Figures {
    pub(crate) name: &'static str,
    /// The number of operations that succeeded.
    pub(crate) count: u64,
    pub(crate) per_second: f64,
    pub(crate) retries: u64,
    pub(crate) errors: u64,
    pub(crate) p50_ms: f64,
    pub(crate) p95_ms: f64,
    pub(crate) p99_ms: f64,
    pub(crate) max_ms: f64,
}

impl Stats {
    pub(crate) fn new(names: &[&'static str]) -> Self {
        let counters = || {
            let micros = Histogram::new_with_max(MAX_MICROS, DIGITS).expect("the bounds are valid");
            Counters { micros, retries: 0, errors: 0 }
        };
        Self(names.iter().map(|name| (*name, counters())).collect())
    }

    /// Records an event of one of the operations that [`Self::new`] was given.
    pub(crate) fn record(&mut self, name: &str, event: Event) {
        let found = self.0.iter_mut().find(|(known, _)| *known == name);
        let (_, counters) = found.expect("a workload lists all its operations");
        match event {
            Event::Success(latency) => {
                let micros = u64::try_from(latency.as_micros()).unwrap_or(MAX_MICROS);
                counters.micros.saturating_record(micros);
            }
            Event::Retry => counters.retries += 1,
            Event::Error => counters.errors += 1,
        }
    }

    /// Returns the figures of each operation, for a period of length `elapsed`.
    pub(crate) fn figures(&self, elapsed: Duration) -> Vec<Figures> {
        let figures = |(name, counters): &(&'static str, Counters)| {
            let millis = |quantile| counters.micros.value_at_quantile(quantile) as f64 / 1000.0;
            let count = counters.micros.len();
            Figures {
                name,
                count,
                per_second: if count == 0 { 0.0 } else { count as f64 / elapsed.as_secs_f64() },
                retries: counters.retries,
                errors: counters.errors,
                p50_ms: millis(0.5),
                p95_ms: millis(0.95),
                p99_ms: millis(0.99),
                max_ms: millis(1.0),
            }
        };
        self.0.iter().map(figures).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn percentiles_count_only_successes() {
        let mut stats = Stats::new(&["read", "write"]);
        for micros in 1..=1000 {
            stats.record("read", Event::Success(Duration::from_micros(micros)));
        }
        for event in [Event::Retry, Event::Retry, Event::Error] {
            stats.record("write", event);
        }
        let [read, write] = &stats.figures(Duration::from_secs(4))[..] else { panic!() };
        assert_eq!((read.count, read.per_second), (1000, 250.0));
        assert_eq!([read.p50_ms, read.p95_ms, read.p99_ms, read.max_ms], [0.5, 0.95, 0.99, 1.0]);
        assert_eq!((write.count, write.retries, write.errors, write.max_ms), (0, 2, 1, 0.0));
    }

    #[test]
    fn a_latency_beyond_the_histogram_still_counts() {
        let mut stats = Stats::new(&["read"]);
        stats.record("read", Event::Success(Duration::MAX));
        let figures = &stats.figures(Duration::from_secs(1))[0];
        assert!(figures.count == 1 && figures.max_ms >= 86_400_000.0, "{figures:?}");
    }
}
