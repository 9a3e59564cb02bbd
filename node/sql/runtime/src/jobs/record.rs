//! The stored record of a job. Written from `Version::INDEXES` on.

use bytes::Bytes;
use crdb_keys::{Span, layout};
use crdb_proto::admin::BackupInfo;
use crdb_sql_catalog::role::ROOT_ROLE;
use crdb_sql_catalog::{CatalogData, Need, Rights, decode_stored, encode_stored};
use crdb_sqlfront::ast::SystemPrivilege;
use crdb_value::{Result, SqlError, SqlState};
use prost::{Enumeration, Message};

/// The type of a job.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Enumeration)]
#[repr(i32)]
pub enum JobKind {
    /// It adds or drops an index, validates a constraint, or rewrites a table.
    SchemaChange = 0,
    /// It deletes the keys of dropped objects.
    Deletion = 1,
    /// It runs the migration of a cluster version. Its id is that version.
    Migration = 2,
    /// It writes a backup. Written from `Version::BACKUPS` on, like the next.
    Backup = 3,
    /// It restores a backup.
    Restore = 4,
}

/// The status of a job.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Enumeration)]
#[repr(i32)]
pub enum JobStatus {
    Running = 0,
    Paused = 1,
    Reverting = 2,
    Succeeded = 3,
    Failed = 4,
    Canceled = 5,
}

/// The record of a job, written from `Version::INDEXES` on. Times are in nanoseconds since the Unix
/// epoch.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct JobRecord {
    #[prost(int64, tag = "1")]
    pub id: i64,
    #[prost(enumeration = "JobKind", tag = "2")]
    pub kind: i32,
    #[prost(enumeration = "JobStatus", tag = "3")]
    pub status: i32,
    /// The statement that started the job, or a description of its work.
    #[prost(string, tag = "4")]
    pub description: String,
    #[prost(string, tag = "5")]
    pub user: String,
    #[prost(uint64, tag = "6")]
    pub created_nanos: u64,
    #[prost(uint64, tag = "7")]
    pub modified_nanos: u64,
    #[prost(message, optional, tag = "8")]
    pub claim: Option<Claim>,
    /// Whether the job can still be reverted.
    #[prost(bool, tag = "9")]
    pub is_revertible: bool,
    /// The current activity, for users.
    #[prost(string, tag = "10")]
    pub running_status: String,
    /// The units of work that are done.
    #[prost(uint64, tag = "11")]
    pub done: u64,
    /// The estimated units of work in total, or 0 if unknown.
    #[prost(uint64, tag = "12")]
    pub total: u64,
    /// The checkpoint: the first key that the current step has not processed.
    #[prost(bytes = "bytes", tag = "13")]
    pub next_key: Bytes,
    #[prost(message, optional, tag = "14")]
    error: Option<JobError>,
    /// The notices for the client of the statement.
    #[prost(string, repeated, tag = "15")]
    pub notices: Vec<String>,
    /// The table of a schema change.
    #[prost(uint64, tag = "16")]
    pub table: u64,
    /// The keys to delete, in key order.
    #[prost(message, repeated, tag = "17")]
    pub dropped: Vec<DroppedKeys>,
    /// The last catalog version that the job published.
    #[prost(uint64, tag = "18")]
    pub catalog_version: u64,
    /// The number of passes over the table that the current step has completed.
    #[prost(uint32, tag = "19")]
    pub passes: u32,
    /// The backup that the job has written or restored. Written from `Version::BACKUPS` on.
    #[prost(message, optional, tag = "20")]
    pub backup: Option<BackupInfo>,
    /// The id of the role `user`, or 0. Old nodes may ignore it, which leaves the name to decide.
    #[prost(uint64, tag = "21")]
    pub user_id: u64,
}

/// The right of one node to run a job.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct Claim {
    #[prost(uint32, tag = "1")]
    pub node: u32,
    /// A random number that identifies the runner.
    #[prost(fixed64, tag = "2")]
    pub token: u64,
}

/// The keys of a dropped table, sequence or index.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Message)]
pub struct DroppedKeys {
    #[prost(uint64, tag = "1")]
    pub table: u64,
    /// The index, or `None` for all keys of the table.
    #[prost(uint64, optional, tag = "2")]
    pub index: Option<u64>,
}

impl DroppedKeys {
    pub fn span(self) -> Span {
        self.index.map_or_else(
            || layout::table_span(self.table),
            |index| layout::index_span(self.table, index),
        )
    }
}

/// Returns the message of `error`. That of a data exception loses the value that it quotes.
fn without_values(error: &SqlError) -> String {
    let quoted = error.message.split_once('"').filter(|_| error.code.as_str().starts_with("22"));
    match quoted.and_then(|(before, rest)| Some((before, rest.rsplit_once('"')?.1))) {
        Some((before, after)) => format!("{before}\"...\"{after}"),
        None => error.message.clone(),
    }
}

/// An error without its detail, which may quote a row that must not leave its region.
#[derive(Clone, PartialEq, Eq, Message)]
struct JobError {
    #[prost(string, tag = "1")]
    code: String,
    #[prost(string, tag = "2")]
    message: String,

    #[prost(string, optional, tag = "4")]
    hint: Option<String>,
    #[prost(string, optional, tag = "5")]
    table: Option<String>,
    #[prost(string, optional, tag = "6")]
    constraint: Option<String>,
}

impl JobError {
    fn is_cancellation(&self) -> bool {
        self.code == SqlState::QUERY_CANCELED.as_str()
    }
}

/// A job as users see it. Times are in nanoseconds since the Unix epoch.
#[derive(Clone, Debug, PartialEq)]
pub struct JobInfo {
    /// The job's id.
    pub id: i64,
    /// `SCHEMA CHANGE`, `SCHEMA CHANGE GC`, `MIGRATION`, `BACKUP` or `RESTORE`.
    pub kind: &'static str,
    /// The statement that started the job, or a description of its work.
    pub description: String,
    /// The user who started it.
    pub user: String,
    /// `running`, `paused`, `reverting`, `succeeded`, `failed` or `canceled`.
    pub status: &'static str,
    /// The current activity, or empty.
    pub running_status: String,
    /// The time of its creation.
    pub created_nanos: u64,
    /// The time of its last checkpoint or change of status.
    pub modified_nanos: u64,
    /// Whether it has ended, at `modified_nanos`.
    pub is_finished: bool,
    /// The estimated progress, from 0 to 1.
    pub fraction_completed: f64,
    /// The error that made it revert, or empty.
    pub error: String,
    /// Its warnings.
    pub notices: Vec<String>,
    /// The node that runs it, or that finished it.
    pub node_id: Option<u32>,
    /// The result of a backup or restore that has succeeded.
    pub backup: Option<BackupInfo>,
    pub user_id: u64,
    /// The need for reading `error`, if that may quote a row.
    error_need: Option<Need>,
}

impl JobInfo {
    /// Returns the job as a user with `rights` may see it.
    pub fn redacted(mut self, rights: &Rights) -> Self {
        if self.error_need.is_some_and(|it| !rights.allows(it))
            && !rights.acts_as(&self.user, self.user_id)
        {
            "the error is hidden, because it may quote a row".clone_into(&mut self.error);
        }
        self
    }
}

impl JobRecord {
    pub fn new(id: i64, kind: JobKind, description: String, user: &str, now: u64) -> Self {
        Self {
            id,
            kind: kind.into(),
            description,
            user: user.to_owned(),
            created_nanos: now,
            modified_nanos: now,
            ..Self::default()
        }
    }

    /// Binds the job to the role that has its user's name, so that no later one inherits it.
    /// If that role was dropped meanwhile, the job belongs to root.
    pub fn of_role(self, catalog: &CatalogData) -> Self {
        Self { user_id: catalog.roles.find(&self.user).map_or(ROOT_ROLE, |it| it.id), ..self }
    }

    pub(crate) fn to_bytes(&self) -> Bytes {
        encode_stored(self)
    }

    /// Decodes a stored record. Fails for a type or status that this binary does not know.
    pub(crate) fn from_bytes(bytes: &[u8]) -> Result<Self> {
        let record: Self = decode_stored(bytes, "job")?;
        if JobKind::try_from(record.kind).is_err() || JobStatus::try_from(record.status).is_err() {
            let message = format!("job {} is of a kind that this node does not know", record.id);
            return Err(SqlError::new(SqlState::OBJECT_NOT_IN_STATE, message)
                .with_hint("Upgrade this node."));
        }
        Ok(record)
    }

    pub fn is_finished(&self) -> bool {
        matches!(self.status(), JobStatus::Succeeded | JobStatus::Failed | JobStatus::Canceled)
    }

    /// Makes the job revert because of `error`, unless it already has another.
    pub fn revert(&mut self, error: &SqlError) {
        let fields = error.fields();
        self.error.get_or_insert_with(|| JobError {
            code: error.code.as_str().to_owned(),
            message: without_values(error),
            hint: fields.hint,
            table: fields.table,
            constraint: fields.constraint,
        });
        self.is_revertible = false;
        self.set_status(JobStatus::Reverting);
    }

    /// Sets the final status, which follows from the error.
    pub fn finish(&mut self) {
        self.running_status.clear();
        self.is_revertible = false;
        self.set_status(match &self.error {
            None => JobStatus::Succeeded,
            Some(error) if error.is_cancellation() => JobStatus::Canceled,
            Some(_) => JobStatus::Failed,
        });
    }

    /// Returns the error that made the job revert.
    pub fn failure(&self) -> Option<SqlError> {
        let stored = self.error.clone()?;
        let error = SqlError::new(
            SqlState::find(&stored.code).unwrap_or(SqlState::DATA_EXCEPTION),
            stored.message,
        );

        let error = stored.hint.into_iter().fold(error, SqlError::with_hint);
        let error = stored.table.into_iter().fold(error, SqlError::with_table);
        Some(stored.constraint.into_iter().fold(error, SqlError::with_constraint))
    }

    pub(super) fn info(self) -> JobInfo {
        let thousandths =
            (u128::from(self.done) * 1000).checked_div(self.total.into()).unwrap_or(0);
        JobInfo {
            id: self.id,
            kind: match self.kind() {
                JobKind::SchemaChange => "SCHEMA CHANGE",
                JobKind::Deletion => "SCHEMA CHANGE GC",
                JobKind::Migration => "MIGRATION",
                JobKind::Backup => "BACKUP",
                JobKind::Restore => "RESTORE",
            },
            status: self.status().name(),
            created_nanos: self.created_nanos,
            modified_nanos: self.modified_nanos,
            is_finished: self.is_finished(),
            fraction_completed: match self.status() {
                JobStatus::Succeeded => 1.0,
                _ => f64::from(u16::try_from(thousandths).unwrap_or(u16::MAX).min(999)) / 1000.0,
            },
            user_id: self.user_id,
            error_need: match self.kind() {
                _ if self.error.as_ref().is_none_or(JobError::is_cancellation) => None,
                JobKind::SchemaChange => Some(Need::AllRows(self.table)),
                JobKind::Restore => Some(Need::system(SystemPrivilege::Restore)),
                JobKind::Deletion | JobKind::Migration | JobKind::Backup => None,
            },
            node_id: self.claim.map(|claim| claim.node),
            error: self.error.map(|error| error.message).unwrap_or_default(),
            description: self.description,
            user: self.user,
            notices: self.notices,
            running_status: self.running_status,
            backup: self.backup,
        }
    }
}

impl JobStatus {
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Running => "running",
            Self::Paused => "paused",
            Self::Reverting => "reverting",
            Self::Succeeded => "succeeded",
            Self::Failed => "failed",
            Self::Canceled => "canceled",
        }
    }
}
