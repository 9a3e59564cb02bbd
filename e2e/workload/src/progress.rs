//! The progress of a run, which decides when its clients and its nemesis stop.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use tokio::time::Instant;

/// The interval at which a run in overtime is checked for enough evidence.
const POLL: Duration = Duration::from_millis(20);

/// The progress of a run, shared by the clients and the nemesis.
#[derive(Debug)]
pub struct RunProgress {
    /// The planned end of the run.
    pub deadline: Instant,
    /// The end of the overtime, at which even an inconclusive run stops.
    pub last: Instant,
    /// Whether any fault took effect.
    pub has_injected: AtomicBool,
    /// Whether the clients have stopped.
    pub ended: AtomicBool,
}

impl RunProgress {
    pub(crate) fn new(time: Duration, overtime: Duration, expects_faults: bool) -> RunProgress {
        let deadline = Instant::now() + time;
        let (has_injected, ended) = (AtomicBool::new(!expects_faults), AtomicBool::new(false));
        RunProgress { deadline, last: deadline + overtime, has_injected, ended }
    }

    /// Whether the nemesis should stop injecting faults.
    #[must_use]
    pub fn should_stop_faults(&self) -> bool {
        let end = if self.has_injected.load(Ordering::Acquire) { self.deadline } else { self.last };
        Instant::now() >= end || self.ended.load(Ordering::Acquire)
    }

    /// Waits until the clients should stop.
    pub(crate) async fn wait_until_over(&self, is_conclusive: impl Fn() -> bool) {
        tokio::time::sleep_until(self.deadline).await;
        while Instant::now() < self.last
            && !(self.has_injected.load(Ordering::Acquire) && is_conclusive())
        {
            tokio::time::sleep(POLL).await;
        }
    }
}
