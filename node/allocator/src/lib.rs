//! Chooses where the replicas of a range should live.
//!
//! Pure: [`next_action`] looks at one range, what its leaseholder knows about it, and the list of
//! stores, and names the next single step; the replicate queue executes that step and asks again
//! with fresh knowledge. What it is not: it keeps nothing, and knows of no other range.
//!
//! A missing voter is first added as a learner, gets a snapshot, and becomes a voter through a
//! joint configuration in the same step that demotes the voter it replaces; all missing voters are
//! promoted together, so that a range does not rest on an even number of voters unasked.
//!
//! Invariants:
//! 1. The leaseholder's own replica is never demoted or removed; the lease moves first.
//! 2. A voter is demoted only when enough healthy voters stay.
//! 3. Constraints come before lease preferences, these before diversity (distinct locality tiers),
//!    and that before balance (replicas, bytes, leases and load). For a system range, surviving
//!    the loss of a locality comes before diversity and before a fourth and fifth voter.
//! 4. Same input, same output: ties break by lowest store id.
//! 5. No replica is added on a store that the constraints exclude, not even to repair a range.

mod action;
mod balance;
mod conformance;
mod diversity;
mod mixed_range;
mod non_voters;
mod relocate;
mod span_config;
mod store;
mod survival;
mod weight;

pub use action::{
    Action, Obstacle, Progress, lacks_below, next_action, replica_target, voter_target,
};
pub use balance::haste;
pub use conformance::{Conformance, unsatisfiable};
pub use relocate::{Priority, Relocation, priority};
pub use span_config::{Conjunction, Constraint, SpanConfig, SpanConfigs};
pub use store::{StoreInfo, StoreStatus};
pub use survival::critical_localities;
pub use weight::Weight;
