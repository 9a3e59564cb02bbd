//! The stored record of a schedule. Written from `Version::BACKUPS` on.

use std::fmt;

use bytes::Bytes;
use crdb_sql_catalog::{IdMap, decode_stored, encode_stored};
use crdb_value::Result;
use prost::{Enumeration, Message};

use crate::targets::Targets;

/// A schedule, written from `Version::BACKUPS` on. Times are in nanoseconds since the Unix epoch.
#[derive(Clone, PartialEq, Eq, Message)]
#[prost(skip_debug)]
pub struct Schedule {
    #[prost(int64, tag = "1")]
    pub id: i64,
    #[prost(string, tag = "2")]
    pub label: String,
    /// The id of the role whose privileges each run needs.
    #[prost(uint64, tag = "3")]
    pub owner: u64,
    #[prost(uint64, tag = "4")]
    pub created_nanos: u64,
    /// Whether it was restored from a backup and not resumed since. Only an admin may resume it.
    #[prost(bool, tag = "5")]
    pub is_restored: bool,
    /// The BACKUP statement without its secrets.
    #[prost(string, tag = "6")]
    pub command: String,
    #[prost(message, required, tag = "7")]
    pub targets: Targets,
    /// The URIs as they were given, so that each run resolves `external://` again.
    #[prost(string, repeated, tag = "8")]
    pub uris: Vec<String>,
    #[prost(string, optional, tag = "9")]
    pub passphrase: Option<String>,
    #[prost(bool, tag = "10")]
    pub revision_history: bool,
    /// The cron expression of the runs.
    #[prost(string, tag = "11")]
    pub recurrence: String,
    /// The cron expression of the full backups, or `None` if every backup is full.
    #[prost(string, optional, tag = "12")]
    pub full_recurrence: Option<String>,
    /// Whether a run that is due during the previous one is skipped instead of started after it.
    #[prost(bool, tag = "13")]
    pub skips_overlap: bool,
    #[prost(enumeration = "OnFailure", tag = "14")]
    pub on_failure: i32,
    /// The duration after which a run is canceled.
    #[prost(uint64, tag = "15")]
    pub deadline_nanos: u64,
    /// The duration for which backups stay restorable, or `None` for ever.
    #[prost(uint64, optional, tag = "16")]
    pub retention_nanos: Option<u64>,
    #[prost(message, required, tag = "17")]
    pub state: ScheduleState,
}

/// Leaves out the URIs and the passphrase.
impl fmt::Debug for Schedule {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "schedule {} {:?}", self.id, self.state)
    }
}

impl Schedule {
    /// Returns the name of its chains' series.
    pub(super) fn series(&self) -> String {
        format!("schedule {}", self.id)
    }

    /// Returns the schedule without what its runs have recorded.
    pub(super) fn definition(&self) -> Self {
        Self { state: ScheduleState::default(), ..self.clone() }
    }
}

/// Returns the record that a backup holds for a stored schedule.
pub(crate) fn schedule_definition(stored: &[u8]) -> Result<Bytes> {
    let schedule: Schedule = decode_stored(stored, "schedule")?;
    Ok(encode_stored(&schedule.definition()))
}

/// Returns the record that a cluster restore writes for a stored schedule. It is paused and owns no
/// chains, because the source cluster may still extend and delete them.
pub(crate) fn restored_schedule(stored: &[u8], ids: &IdMap) -> Result<Bytes> {
    let schedule: Schedule = decode_stored(stored, "schedule")?;
    Ok(encode_stored(&Schedule {
        // No role has the id 0, as none has that of an owner that was dropped.
        owner: ids.objects.get(&schedule.owner).copied().unwrap_or(0),
        is_restored: true,
        state: ScheduleState { is_paused: true, ..ScheduleState::default() },
        ..schedule
    }))
}

/// The reaction to a failed run. Written from `Version::BACKUPS` on.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Enumeration)]
#[repr(i32)]
pub enum OnFailure {
    Reschedule = 0,
    Retry = 1,
    Pause = 2,
}

/// The part of a schedule that its runs change. Written from `Version::BACKUPS` on.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct ScheduleState {
    #[prost(bool, tag = "1")]
    pub is_paused: bool,
    #[prost(uint64, tag = "2")]
    pub(crate) next_run_nanos: u64,
    /// The time from which the next run begins a new chain.
    #[prost(uint64, tag = "3")]
    pub(crate) next_full_nanos: u64,
    /// The run in progress.
    #[prost(message, optional, tag = "4")]
    pub run: Option<ScheduleRun>,
    /// The chain that the next incremental backup continues, or `None` if a full one is needed.
    #[prost(string, optional, tag = "5")]
    pub chain: Option<String>,
    /// The chains that it has begun, oldest first. Without a retention, only the newest ones.
    #[prost(message, repeated, tag = "6")]
    pub(crate) own_chains: Vec<OwnChain>,
    /// The time before which no node begins to delete chains.
    #[prost(uint64, tag = "7")]
    pub(crate) next_prune_nanos: u64,
    /// The end time of its last backup that succeeded.
    #[prost(uint64, optional, tag = "8")]
    pub last_success_nanos: Option<u64>,
    /// The error of the last run, if that failed.
    #[prost(string, optional, tag = "9")]
    pub run_error: Option<String>,
    /// The error of the last attempt to delete chains, if that failed.
    #[prost(string, optional, tag = "10")]
    pub prune_error: Option<String>,
    /// The jobs of its latest runs, oldest first.
    #[prost(int64, repeated, tag = "11")]
    pub jobs: Vec<i64>,
    /// The notices of the last run that succeeded. Old nodes may ignore it: it is only shown.
    #[prost(string, repeated, tag = "12")]
    pub notices: Vec<String>,
    /// The time of the next audit. Old nodes may ignore it: an audit is then due at once.
    #[prost(uint64, tag = "13")]
    pub(crate) next_audit_nanos: u64,
    /// The damage that the last audit found. Old nodes may ignore it: the next audit finds it too.
    #[prost(string, optional, tag = "14")]
    pub audit_error: Option<String>,
    /// The newest restorable time if that is before the last success, or 0 if there is none. Old
    /// nodes may ignore it likewise.
    #[prost(uint64, optional, tag = "15")]
    pub(crate) audited_nanos: Option<u64>,
    /// The newest gap in the revision history. Old nodes may ignore it likewise.
    #[prost(string, optional, tag = "16")]
    pub history_gap: Option<String>,
    /// The earlier passphrases that its chains may have, newest first. Old nodes may ignore it: an
    /// audit then sees only the names of those chains' manifests.
    #[prost(message, repeated, tag = "17")]
    pub(crate) former_passphrases: Vec<FormerPassphrase>,
}

/// A passphrase that ALTER BACKUP SCHEDULE has replaced. Old nodes may ignore it, as above.
#[derive(Clone, PartialEq, Eq, Message)]
#[prost(skip_debug)]
pub(crate) struct FormerPassphrase {
    /// `None` if the backups were not encrypted.
    #[prost(string, optional, tag = "1")]
    pub(crate) passphrase: Option<String>,
    /// The time after which no full backup with it ends.
    #[prost(uint64, tag = "2")]
    pub(crate) until_nanos: u64,
}

impl fmt::Debug for FormerPassphrase {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "a passphrase until {}", self.until_nanos)
    }
}

/// A run of a schedule, which is recorded before its job exists. Written from `Version::BACKUPS`
/// on.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct ScheduleRun {
    #[prost(int64, tag = "1")]
    pub job: i64,
    #[prost(uint64, tag = "2")]
    pub(crate) started_nanos: u64,
    /// The time at which a node last set out to create the job.
    #[prost(uint64, tag = "3")]
    pub(crate) launched_nanos: u64,
}

/// A chain that a schedule has begun. Written from `Version::BACKUPS` on.
#[derive(Clone, PartialEq, Eq, Message)]
pub(crate) struct OwnChain {
    #[prost(string, tag = "1")]
    pub(crate) name: String,
    /// The end time of its full backup.
    #[prost(uint64, tag = "2")]
    pub(crate) full_nanos: u64,
    /// The end time of its last backup. Old nodes may ignore it: an audit then expects only the
    /// chain to exist.
    #[prost(uint64, tag = "3")]
    pub(crate) end_nanos: u64,
}
