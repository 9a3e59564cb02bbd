//! Schedules, which start backups at the times of a cron expression and delete the old ones.
//!
//! A schedule is one record in the system range, and every node polls all of them.
//!
//! ```text
//! record, job, time ─▶ decide ─▶ conditional write ─▶ the node that won takes the step
//! ```
//!
//! Invariants:
//! 1. A run is stored with the id of its job before the job is created, and an id gives at most one
//!    job. So a run starts exactly once, whichever nodes crash.
//! 2. A schedule has at most one run at a time, and a run ends at its deadline.
//! 3. Each run is checked against the current privileges of the schedule's owner.
//! 4. A schedule deletes only whole chains that it has begun, and only while a newer one of its own
//!    is restorable.

mod alter;
mod audit;
mod decide;
mod record;
mod run;
mod store;

pub use record::{OnFailure, Schedule};
pub(crate) use record::{restored_schedule, schedule_definition};
pub use run::{BackupHealth, ScheduleTask};
