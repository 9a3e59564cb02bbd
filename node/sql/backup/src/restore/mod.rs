//! RESTORE; see `docs/internals/restore.md`.
//!
//! ```text
//! start   catalog of the backup ─▶ select ─▶ assign ids ─▶ zones ─▶ one version: stage, job, plan
//! job     pieces ─▶ place ─▶ load ─▶ verify ─▶ one version: publish
//!         after an error or CANCEL: one version: withdraw ─▶ delete the rows
//! ```
//!
//! Invariants:
//! 1. Rows are written only under ids that no descriptor has, so no statement sees them early.
//! 2. One catalog version publishes everything. Before it, the restore changes no existing object.
//! 3. No row is written before its range has only replicas that its final constraints allow.
//! 4. At most one attempt writes at a time, and none after the last version (`writer`).

mod assign;
mod cluster;
mod job;
mod keys;
mod load;
mod needs;
mod pieces;
mod place;
mod plan;
mod publish;
mod rename;
mod select;
mod spec;
mod start;
mod verify;
mod verify_task;
mod writer;
mod zones;

pub use job::RestoreRunner;
pub use spec::{RestoreOptions, RestoreSpec, RestoreTargets};
