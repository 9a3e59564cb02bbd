//! SHOW JOBS and `crdb_internal.jobs`.

use crdb_sql_catalog::{Identity, NO_ROLE, Rights};
use crdb_sql_runtime::context::SessionInfo;
use crdb_sql_runtime::jobs::JobInfo;
use crdb_sqlfront::ast::SystemPrivilege;
use crdb_value::{Datum, Result, Row, SqlType as S};

use super::virtual_table::{int, text};
use crate::node::SqlNode;

pub(super) const COLUMNS: [(&str, S); 13] = [
    ("job_id", S::Int8),
    ("job_type", S::Text),
    ("description", S::Text),
    ("user_name", S::Text),
    ("status", S::Text),
    ("running_status", S::Text),
    ("created", S::TimestampTz),
    ("finished", S::TimestampTz),
    ("modified", S::TimestampTz),
    ("fraction_completed", S::Float8),
    ("error", S::Text),
    ("coordinator_id", S::Int8),
    ("notices", S::Text),
];

/// Returns the row of one job, or those of all that the user may see, oldest first.
pub(super) async fn rows(info: &SessionInfo, id: Option<i64>) -> Result<Vec<Row>> {
    let (rights, mut jobs) = (&info.env.rights, info.node.jobs.jobs(id).await?);
    let sees_all = rights.has_system(SystemPrivilege::ViewJob);
    jobs.retain(|job| sees_all || rights.acts_as(&job.user, job.user_id));
    Ok(jobs.into_iter().map(|job| row(job.redacted(rights))).collect())
}

fn row(job: JobInfo) -> Row {
    let time =
        |nanos: u64| Datum::TimestampTz(i64::try_from(nanos / 1000).unwrap_or(i64::MAX).into());
    vec![
        Datum::Int(job.id),
        text(job.kind),
        text(job.description),
        text(job.user),
        text(job.status),
        if job.running_status.is_empty() { Datum::Null } else { text(job.running_status) },
        time(job.created_nanos),
        if job.is_finished { time(job.modified_nanos) } else { Datum::Null },
        time(job.modified_nanos),
        Datum::Float(job.fraction_completed),
        text(job.error),
        job.node_id.map_or(Datum::Null, int),
        notes(job.notices),
    ]
}

/// Joins messages into one value, which is NULL if there are none.
pub(super) fn notes(messages: impl IntoIterator<Item = String>) -> Datum {
    let messages = Vec::from_iter(messages);
    if messages.is_empty() { Datum::Null } else { text(messages.join("; ")) }
}

impl SqlNode {
    /// Lists one job or all, without the errors that `user` may not see.
    pub async fn jobs_for(&self, user: &str, id: Option<i64>) -> Result<Vec<JobInfo>> {
        let rights = match self.runtime.catalog().latest() {
            Some(catalog) => Identity::new(Some(&catalog), user, true).rights(&catalog, NO_ROLE),
            None => Rights::default(),
        };
        Ok(self.runtime.jobs.jobs(id).await?.into_iter().map(|job| job.redacted(&rights)).collect())
    }
}
