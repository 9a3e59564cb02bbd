//! The admin calls for jobs.

use crdb_proto::admin::{Job, JobsResponse};
use crdb_sql::{JobCommand, JobInfo, SqlError, SqlNode};
use tonic::{Code, Status};

use crate::status_detail::{JOB_COMMAND_REFUSED, UNKNOWN_JOB, status};

/// Serves `Jobs`: lists one job, or all that still have a record.
pub(super) async fn list(
    sql: &SqlNode,
    user: &str,
    id: Option<i64>,
) -> Result<JobsResponse, Status> {
    let jobs =
        sql.jobs_for(user, id).await.map_err(|error| Status::unavailable(error.to_string()))?;
    if let Some(id) = id.filter(|_| jobs.is_empty()) {
        return Err(unknown_job(id));
    }
    Ok(JobsResponse { jobs: jobs.into_iter().map(to_proto).collect() })
}

/// Serves `PauseJob`, `ResumeJob` and `CancelJob`.
pub(super) async fn control(sql: &SqlNode, id: i64, command: JobCommand) -> Result<(), Status> {
    sql.runtime.jobs.control_job(id, command).await.map_err(|error: SqlError| match error.code.0 {
        "42704" => unknown_job(id),
        "55000" => status(Code::FailedPrecondition, JOB_COMMAND_REFUSED, &error.message, ""),
        _ => Status::unavailable(error.to_string()),
    })
}

fn unknown_job(id: i64) -> Status {
    status(Code::NotFound, UNKNOWN_JOB, &format!("job with ID {id} does not exist"), "")
}

fn to_proto(job: JobInfo) -> Job {
    Job {
        job_id: job.id,
        job_type: job.kind.to_owned(),
        description: job.description,
        user: job.user,
        status: job.status.to_owned(),
        running_status: job.running_status,
        created_at_nanos: job.created_nanos,
        updated_at_nanos: job.modified_nanos,
        finished_at_nanos: job.is_finished.then_some(job.modified_nanos),
        fraction_completed: job.fraction_completed,
        error: job.error,
        backup: job.backup,
        coordinator_id: job.node_id,
    }
}
