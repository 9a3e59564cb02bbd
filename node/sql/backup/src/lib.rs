//! The jobs of BACKUP and RESTORE. `crdb-backup` has the format and the destinations.
//!
//! ```text
//! start      protect, pick the end time, find the base, create the job
//! job        read the catalog ─▶ spans to export ─▶ rounds of tasks ─▶ manifest
//! round      cut the spans at ranges and zones, and give each piece to a worker (`residency`)
//! task       export a piece into files; the job stores a checkpoint for each
//! ```
//!
//! Invariants:
//! 1. All rows are read at the end time. The counters of sequences may be later; see `counters`.
//! 2. The checkpoints cover disjoint keys, and the manifest lists exactly their files. A task that
//!    ran twice leaves a file that nothing refers to.
//! 3. The job cannot be canceled once it may write the manifest.
//! 4. Rows that are bound to a region with a destination pass only through nodes of that region.
//! 5. A chain is continued only while the cluster has every write that it holds; see `receipts`.

#![allow(missing_docs, reason = "only the SQL layer uses this crate; its API is `crdb-sql`")]

mod admin;
mod arguments;
mod check_files;
mod connection;
mod contents;
mod counters;
mod deletion;
mod error;
mod export;
mod job;
mod job_rights;
mod plan;
mod protection;
mod queue;
mod rate_limiter;
mod receipts;
mod residency;
mod resolve;
mod restore;
mod retry;
mod round;
mod schedule;
mod service;
mod spans;
mod spec;
mod start;
mod status;
mod targets;
mod task;
mod verification_queue;

pub use arguments::Arguments;
pub use connection::{Connection, check_connection_name, undefined_connection};
pub use error::backup_error;
pub use job::{BackupRunner, backup_info};
pub use protection::{OwnerKind, Protection, Protections};
pub use resolve::nameable_bounds;
pub use restore::{RestoreOptions, RestoreRunner, RestoreSpec, RestoreTargets};
pub use schedule::{BackupHealth, OnFailure, Schedule, ScheduleTask};
pub use service::Backups;
pub use spec::{BackupMode, BackupScope, BackupSpec, KeepProtected};
pub use status::BackupStatus;
pub use targets::Targets;
