//! Offline recovery from a loss of quorum, behind `crdb debug recover`.
//!
//! ```text
//! stopped stores ─ collect ─▶ SurvivorInfo ─ make_plan ─▶ Plan ─ apply ─▶ stores ─▶ start
//!                                                          │
//!                                              report, and confirmation
//! ```
//!
//! Each range without a quorum becomes a range with one voter, the most up-to-date survivor. The
//! replicated keys that a plan affects (meta, liveness, counters) may be in ranges that kept their
//! quorum, so they are not edited offline. Each survivor repairs them at its next start, before it
//! serves; see `node::startup::recovery`.
//!
//! | module | contents |
//! |---|---|
//! | `info`, `plan`, `document` | the data, and the files that carry it between machines |
//! | `planner`, `report` | the plan and its description, as pure functions |
//! | `collect`, `survivor`, `journal` | reading and changing a store |
//! | `probe` | the check that the lost nodes are down |
//!
//! Invariants:
//! 1. The ranges of a plan partition the key space, and each key is taken from the survivor with
//!    its newest state.
//! 2. A plan applies only to the stores that it was made from, in the state that they had.
//! 3. The journal has the plan before the engine changes. A node does not start on a store that is
//!    partly rewritten, and reads its `Fence` from the journal before it accepts a connection.

mod collect;
mod document;
mod error;
mod info;
mod journal;
mod plan;
mod planner;
mod probe;
mod report;
mod survivor;
#[cfg(test)]
pub(crate) mod tests;

pub use error::RecoveryError;
pub use info::SurvivorInfo;
pub(crate) use journal::{Fence, Journal, Stage};
pub use plan::Plan;
pub use planner::make_plan;
pub use probe::check_lost_nodes_are_down;
pub use survivor::{Applicability, Survivor};
