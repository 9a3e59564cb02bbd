//! The parameters of a run.

use std::path::PathBuf;
use std::time::Duration;

use crate::nemesis::{FaultTiming, Faults};
use crate::progress::RunProgress;
use crate::session::Isolation;

/// The parameters of a run.
#[derive(Clone, Debug)]
pub struct Plan {
    /// The faults to inject.
    pub nemesis: Faults,
    /// The time for which the clients run.
    pub time: Duration,
    /// The extra time that the clients may run while the run is inconclusive: too few calls
    /// succeeded, none of some kind, or no fault took effect.
    pub overtime: Duration,
    /// The number of successful calls after which the clients stop early.
    pub max_calls: u64,
    /// The number of successful calls that a conclusive run needs.
    pub min_calls: u64,
    /// The number of concurrent clients.
    pub clients: usize,
    /// The isolation level of transactions.
    pub isolation: Isolation,
    /// The durations of faults and of the pauses between them.
    pub timing: FaultTiming,
    /// The seed for all random choices.
    pub seed: u64,
    /// The directory for the history of a run that is not valid.
    pub history_dir: PathBuf,
}

impl Plan {
    /// Starts the clock of a run.
    pub(crate) fn start(&self) -> RunProgress {
        RunProgress::new(self.time, self.overtime, !self.nemesis.is_none())
    }
}
