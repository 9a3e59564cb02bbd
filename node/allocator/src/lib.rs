//! The allocator, which decides where the replicas and the lease of a range should be.
//!
//! [`next_action`] is a pure function of one range, its leaseholder's view of it, and the list of
//! stores. It returns a single step; the replicate queue executes that step and asks again with
//! fresh inputs. The allocator keeps no state and considers no other range.
//!
//! A missing voter is first added as a learner and gets a snapshot. It then becomes a voter through
//! a joint configuration, in the same step that demotes the voter it replaces. All missing voters
//! are promoted together, so that a range does not end up with an even number of voters unless
//! configured to.
//!
//! The crate also chooses the key of a load-based split ([`load_split_key`]), and decides which
//! ranges may merge ([`check_boundary`], [`Alignment`]).
//!
//! Invariants:
//! 1. The leaseholder's own replica is never demoted or removed; the lease moves first.
//! 2. A voter is demoted only when enough healthy voters remain.
//! 3. The order of precedence is constraints, lease preferences, diversity (distinct locality
//!    tiers), and balance (replicas, bytes, leases and load). For a system range, surviving the
//!    loss of a locality comes before diversity and before a fourth and fifth voter.
//! 4. The same input gives the same output: ties break by lowest store id.
//! 5. No replica is added on a store that the constraints exclude, not even to repair a range.

mod action;
mod balance;
mod conformance;
mod diversity;
mod load_split;
mod merge;
mod mixed_range;
mod non_voters;
mod plan;
mod relocate;
mod span_config;
mod store;
mod survival;
mod target;
mod weight;

pub use action::{Action, RangeState, WaitReason};
pub use balance::moves_per_interval;
pub use conformance::{Conformance, unsatisfiable_reason};
pub use load_split::{NoSplitKey, SampledBatch, load_split_key};
pub use merge::{Alignment, check_boundary};
pub use plan::next_action;
pub use relocate::{Priority, Relocation, priority};
pub use span_config::{Conjunction, Constraint, SpanConfig, SpanConfigs};
pub use store::{StoreInfo, StoreStatus};
pub use survival::critical_localities;
pub use target::{
    RECOVERY_GENERATION_STEP, live_voters_min, recovered_replica, replica_target, voter_target,
};
pub use weight::{Weight, is_load_local};
