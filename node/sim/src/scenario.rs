//! The scenarios of outages and their steps. `outage` runs them.

use std::collections::VecDeque;

use crate::gray_state::has_gray_failure;
use crate::node::Disk;
use crate::plan::Plan;
use crate::rng::Rng;

/// A sequence of faults, with randomly drawn nodes, times and conditions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Scenario {
    /// A voter is down, and returns just as another fails.
    SecondFailure,
    /// A voter is down, and the lease moves away and back while it catches up.
    LeaseBounce,
    /// A voter fails, and another is decommissioned at once.
    DecommissionAfterFailure,
    /// A voter has to be replaced, and one of the spare stores is full.
    FullSpare,
    /// A voter returns without room for its snapshot.
    FullVoter,
    /// A voter is decommissioned, and the only spare store is far away.
    DistantSpare,
    /// The lease is transferred to a distant voter.
    DistantLease,
    /// A voter fails during a merge, which needs every replica.
    InterruptedMerge,
}

impl Scenario {
    const ALL: [Self; 8] = [
        Self::SecondFailure,
        Self::LeaseBounce,
        Self::DecommissionAfterFailure,
        Self::FullSpare,
        Self::FullVoter,
        Self::DistantSpare,
        Self::DistantLease,
        Self::InterruptedMerge,
    ];
}

#[derive(Clone, Copy, Debug)]
pub(crate) enum OutageStep {
    Crash(usize),
    Isolate(usize),
    Return(usize),
    Decommission(usize),
    Fill(usize, Disk),
    Split,
    /// Splits the busy range, for a later merge.
    SplitForMerge,
    Merge,
    /// Requests one transfer of the busy range's lease to a node.
    MoveLease(usize),
    /// Repeats the transfer request until the node has the lease.
    DemandLease(usize),
}

/// The outage of one run.
#[derive(Debug)]
pub(crate) struct Outage {
    pub(crate) scenario: Scenario,
    /// The steps to come, each with the pause that follows it.
    pub(crate) steps: VecDeque<(OutageStep, u64)>,
}

impl Outage {
    /// The outage of the run of `seed`, if it has one.
    pub(crate) fn of(seed: u64, rng: &mut Rng) -> Option<Self> {
        let scenario = has_outage(seed).then(|| rng.pick(&Scenario::ALL))??;
        Some(Self { scenario, steps: VecDeque::new() })
    }

    /// Adapts the plan of a run to the outage.
    pub(crate) fn plan(&self, plan: Plan, rng: &mut Rng) -> Plan {
        let stores = match self.scenario {
            Scenario::DistantSpare => 4,
            Scenario::FullSpare | Scenario::FullVoter => 4 + rng.index(2),
            _ if rng.chance(60) => 3,
            _ => 4 + rng.index(2),
        };
        plan.with_outage(rng, stores)
    }

    /// Whether all faults have happened.
    pub(crate) fn is_complete(&self) -> bool {
        self.steps.is_empty()
    }
}

/// Whether the run of `seed` has an outage instead of random faults.
#[must_use]
pub fn has_outage(seed: u64) -> bool {
    seed % 4 == 2
}

/// Whether the transactions of `seed` keep a foreign key.
#[must_use]
pub fn has_foreign_key(seed: u64) -> bool {
    seed % 11 == 8 && !has_outage(seed) && !has_gray_failure(seed)
}
