//! Jobs: long work that survives the node which started it.
//!
//! A job is a record in the system range. One node at a time has a *claim* on it, and renews that
//! with each checkpoint. If the claim expires, any node adopts the job and resumes from the
//! checkpoint. This module stores, controls and runs jobs. Each kind has its own [`JobRunner`].
//!
//! ```text
//! running ─┬─────────────────────────────────▶ succeeded
//!   ▲ │    └─ error or CANCEL ─▶ reverting ──▶ failed, canceled
//!   │ ▼
//! paused
//! ```
//!
//! Invariants:
//! 1. Every write of a record is conditional on its previous bytes. A node learns of PAUSE, CANCEL
//!    or a lost claim when its next write fails.
//! 2. A node may go on working until then, so all work between checkpoints is safe to run twice.
//! 3. A catalog version that a job publishes is written in one batch with the job's record.

mod claim;
mod details;
mod record;
mod registry;
mod runner;
mod store;

pub use claim::{ClaimedJob, JobWrite};
pub use crdb_sqlfront::ast::JobCommand;
pub use record::{Claim, DroppedKeys, JobInfo, JobKind, JobRecord, JobStatus};
pub use registry::JobRegistry;
pub use runner::{JobRunner, is_transient};
