//! The result of a run.

/// The result of running one seed.
#[derive(Clone, Debug)]
pub struct Outcome {
    /// The run's seed.
    pub seed: u64,
    /// A hash of the sequence of events; equal for identical runs.
    pub digest: u64,
    /// The run's counters.
    pub stats: Stats,
    /// A description of the violated guarantee, if the run failed.
    pub failure: Option<String>,
}

/// The counters of a run.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Stats {
    /// Events processed.
    pub events: u64,
    /// Reads, and failed compare-and-sets, that returned a value or its absence.
    pub reads: u64,
    /// Writes acknowledged.
    pub writes: u64,
    /// Writes of unknown outcome.
    pub ambiguous: u64,
    /// Operations that definitely had no effect.
    pub refused: u64,
    /// Faults of all kinds.
    pub faults: u64,
    /// Processes that crashed.
    pub crashes: u64,
    /// Leases that served something.
    pub leases: u64,
    /// Snapshots sent after the cluster had formed.
    pub snapshots: u64,
    /// Ranges that were merged away.
    pub merges: u64,
    /// Reads served without a lease.
    pub follower_reads: u64,
    /// Faults that met a quiescent replica.
    pub quiescent_faults: u64,
    /// Steps that a store began while a sync of its log was running.
    pub steps_during_syncs: u64,
    /// Transactions that committed.
    pub txns_committed: u64,
    /// Transactions that definitely had no effect.
    pub txns_failed: u64,
    /// Transactions of unknown outcome.
    pub txns_unknown: u64,
}
