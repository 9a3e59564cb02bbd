//! Follows a backup or restore job from the choice of its id to its end.
//!
//! ```text
//! Pending --record the id--> Pending, active --start--> Running --> Succeeded
//!    |                             |                       |
//!    +-----------------------------+-----------------------+------> Failed
//! ```
//!
//! A job that is past its deadline and cannot be stopped is Failed but stays `active`. It is
//! followed further, and becomes Succeeded if the database says so after all.

use crdb_api::v1alpha1::{
    BackupInfo, CrdbBackup, CrdbCluster, CrdbRestore, JobPhase, JobStatus, Reconcile,
};
use crdb_api::{conditions, names};
use crdb_settings::Version;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;

use super::problem::{Problem, Reason};
use crate::Limits;
use crate::events::ClusterEvent;
use crate::kstatus::{self, Class, Summary};
use crate::observed::time_of;

/// The notice of a restore of databases without `spec.grants`.
const WITHOUT_GRANTS: &str =
    "the restored objects belong to root and have no grants, because spec.grants is not set";

/// The parts of a spec that decide when a job starts and stops. Times are Unix seconds.
#[derive(Clone, Debug, Default)]
pub struct JobRequest {
    /// The name of the object that asks for the job.
    pub name: String,
    /// The name of the cluster.
    pub cluster: String,
    /// The location of the backups, without credentials.
    pub collection: String,
    /// The time at which the job is cancelled.
    pub deadline: i64,
    /// The time at which the object was deleted.
    pub deleted_at: Option<i64>,
    /// For a restore of databases, whether it includes their owners and grants.
    pub grants: Option<bool>,
}

impl JobRequest {
    /// Returns the request of a CrdbBackup.
    pub fn of_backup(backup: &CrdbBackup) -> JobRequest {
        let (spec, namespace) = (&backup.spec, backup.metadata.namespace.as_deref());
        let collection = spec.storage.collection(namespace.unwrap_or_default(), &spec.cluster);
        JobRequest::new(&backup.metadata, &spec.cluster, collection, spec.deadline_seconds)
    }

    /// Returns the request of a CrdbRestore.
    pub fn of_restore(restore: &CrdbRestore) -> JobRequest {
        let (cluster, source) = (&restore.spec.cluster, &restore.spec.source);
        let namespace = restore.metadata.namespace.as_deref().unwrap_or_default();
        let collection = source.storage.collection(namespace, cluster);
        JobRequest {
            grants: (!restore.spec.databases.is_empty()).then_some(restore.spec.grants),
            ..JobRequest::new(&restore.metadata, cluster, collection, source.deadline_seconds)
        }
    }

    fn new(metadata: &ObjectMeta, cluster: &str, collection: String, seconds: u32) -> JobRequest {
        let created = metadata.creation_timestamp.as_ref().map_or(0, |time| time.0.as_second());
        JobRequest {
            name: metadata.name.clone().unwrap_or_default(),
            cluster: cluster.to_owned(),
            collection,
            deadline: created + i64::from(seconds),
            deleted_at: metadata.deletion_timestamp.as_ref().map(|time| time.0.as_second()),
            grants: None,
        }
    }
}

/// The database's answer about a job.
#[derive(Clone, Debug)]
pub enum JobReport {
    /// It has no such job.
    NotFound,
    /// The request failed with this error.
    Unreachable(String),
    /// It has the job.
    Found(JobView),
}

/// A job as the database reports it.
#[derive(Clone, Debug)]
pub struct JobView {
    /// Its status.
    pub state: JobState,
    /// Its progress, from 0 to 100.
    pub percent: u32,
    /// Its error or else its current activity, if it has one.
    pub text: String,
    /// Its result.
    pub backup: Option<BackupInfo>,
}

/// The status of a job in the database.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "the variants are the statuses of SHOW JOBS")]
pub enum JobState {
    Running,
    Paused,
    Reverting,
    Succeeded,
    Failed,
    Canceled,
}

/// A call to the database about the recorded job.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum JobCall {
    /// Starts it. [`after_start`] takes the result.
    Start,
    /// Cancels it.
    Cancel,
}

/// The inputs of [`advance`].
pub struct JobInputs<'a> {
    /// The job that is asked for.
    pub request: &'a JobRequest,
    /// The cluster, unless it does not exist.
    pub cluster: Option<&'a CrdbCluster>,
    /// The database's answer, if [`can_query`] allowed the request.
    pub report: Option<JobReport>,
    /// A random positive number, which becomes the id of a new job.
    pub fresh_id: i64,
    /// The time in Unix seconds.
    pub now: i64,
    /// The operator's limits.
    pub limits: &'a Limits,
}

fn live(cluster: Option<&CrdbCluster>) -> Option<&CrdbCluster> {
    cluster.filter(|it| it.metadata.deletion_timestamp.is_none())
}

/// Returns the id of a cluster that is initialized and not being deleted.
pub(super) fn cluster_id(cluster: Option<&CrdbCluster>) -> Option<&str> {
    let status = live(cluster)?.status.as_ref()?;
    let is_initialized = conditions::is_true(&status.conditions, conditions::INITIALIZED);
    status.cluster_id.as_deref().filter(|_| is_initialized)
}

fn active_version(cluster: Option<&CrdbCluster>) -> Option<Version> {
    cluster?.status.as_ref()?.version.as_ref()?.active.as_ref()?.parse().ok()
}

/// Whether the status has a job to ask this very cluster about.
pub fn can_query(status: &JobStatus, cluster: Option<&CrdbCluster>) -> bool {
    status.active && cluster_id(cluster).is_some_and(|id| status.cluster_id.as_deref() == Some(id))
}

/// Returns the id of the cluster, or the reason why the object `name` may not start a job there.
pub(super) fn usable_cluster<'a>(
    wanted: &str,
    cluster: Option<&'a CrdbCluster>,
    name: &str,
) -> Result<&'a str, Problem> {
    let Some(found) = live(cluster) else {
        let text = format!("there is no CrdbCluster {wanted} in this namespace");
        return Err(Reason::ClusterNotFound.with(text));
    };
    check_power(cluster)?;
    let not_ready =
        |why| Reason::ClusterNotReady.with(format!("cluster {wanted} is not {why} yet"));
    let id = cluster_id(cluster).ok_or_else(|| not_ready("initialized"))?;
    if found.spec.reconcile == Reconcile::Paused {
        let text = format!("spec.reconcile of cluster {wanted} is Paused");
        return Err(Reason::ClusterPaused.with(text));
    }
    let uid = found.metadata.uid.as_deref().unwrap_or_default();
    let is_closed = found.status.iter().flat_map(|it| &it.multi_cluster).any(|it| it.closed);
    if (found.awaits_restore() || is_closed) && name != names::initial_restore(wanted, uid) {
        return Err(not_ready("restored"));
    }
    Ok(id)
}

/// Fails for a cluster that is stopped.
fn check_power(cluster: Option<&CrdbCluster>) -> Result<(), Problem> {
    let Some(stopped) = cluster.filter(|it| it.is_powered_off()) else { return Ok(()) };
    let name = stopped.metadata.name.as_deref().unwrap_or_default();
    let text = format!("cluster {name} is Stopped; 'kubectl crdb start' starts it");
    Err(Reason::ClusterStopped.with(text))
}

/// Sets the reason and the message, and keeps the phase.
pub(super) fn explain(status: &mut JobStatus, problem: Problem) {
    (status.reason, status.message) = (problem.reason.name(), problem.message);
}

/// Ends in Failed. The first cause stays.
pub(super) fn fail(status: &mut JobStatus, problem: Problem, now: i64) {
    if !status.phase.is_finished() {
        (status.phase, status.completion_time) = (JobPhase::Failed, Some(time_of(now)));
        explain(status, problem);
    }
}

/// Returns the failure at a deadline, which keeps the last activity or obstacle.
pub(super) fn deadline_exceeded(status: &JobStatus, deadline: i64) -> Problem {
    let verb = if status.phase == JobPhase::Pending { "start" } else { "end" };
    let (time, last) = (time_of(deadline).0, summary(status));
    Reason::DeadlineExceeded.with(format!("the job did not {verb} by {time}: {last}"))
}

/// Returns the new status of a job, and the call to make after it is decided. A status with a new
/// id comes without a call: it has to be stored first.
pub fn advance(inputs: JobInputs<'_>, stored: &JobStatus) -> (JobStatus, Option<JobCall>) {
    let mut status = stored.clone();
    if status.active {
        let call = follow(inputs, &mut status);
        return (status, call);
    }
    let JobInputs { request, cluster, now, .. } = inputs;
    if status.phase.is_finished() || request.deleted_at.is_some() {
        return (status, None);
    }
    status.collection.clone_from(&request.collection);
    match usable_cluster(&request.cluster, cluster, &request.name) {
        _ if now >= request.deadline => {
            fail(&mut status, deadline_exceeded(stored, request.deadline), now);
        }
        Err(problem) => explain(&mut status, problem),
        // Old nodes would ignore the option.
        Ok(_) if request.grants == Some(true) && active_version(cluster) < Some(Version::V0_2) => {
            let text = "spec.grants needs cluster version 0.2: finalize an upgrade, or omit it";
            fail(&mut status, Reason::NodesTooOld.with(text), now);
        }
        Ok(id) => {
            status.job_id = Some(inputs.fresh_id.to_string());
            (status.cluster_id, status.active) = (Some(id.to_owned()), true);
            explain(&mut status, Reason::Starting.with("starting the job"));
        }
    }
    (status, None)
}

/// Advances a job whose id is recorded.
fn follow(inputs: JobInputs<'_>, status: &mut JobStatus) -> Option<JobCall> {
    let JobInputs { request, cluster, report, now, limits, .. } = inputs;
    let is_replaced =
        cluster_id(cluster).is_some_and(|id| status.cluster_id.as_deref() != Some(id));
    if live(cluster).is_none() || is_replaced {
        let text = format!("cluster {} was deleted before the job ended", request.cluster);
        status.active = false;
        fail(status, Reason::ClusterGone.with(text), now);
        return None;
    }
    let is_late = now >= request.deadline;
    let must_stop = is_late || request.deleted_at.is_some() || status.phase.is_finished();
    let unasked = || JobReport::Unreachable("the cluster is not initialized".to_owned());
    let mut call = None;
    match report.unwrap_or_else(unasked) {
        JobReport::NotFound if status.phase == JobPhase::Pending && !must_stop => {
            match usable_cluster(&request.cluster, cluster, &request.name) {
                Ok(_) => call = Some(JobCall::Start),
                Err(problem) => explain(status, problem),
            }
        }
        JobReport::NotFound => {
            let problem = match status.phase {
                JobPhase::Pending if is_late => deadline_exceeded(status, request.deadline),
                JobPhase::Pending => Reason::Cancelled.with("deleted before the job started"),
                _ => Reason::JobLost.with("the database no longer has a record of the job"),
            };
            status.active = false;
            fail(status, problem, now);
        }
        JobReport::Unreachable(_) if status.phase.is_finished() => {}
        JobReport::Unreachable(why) => {
            explain(status, check_power(cluster).err().unwrap_or(Reason::Unreachable.with(why)));
        }
        JobReport::Found(job) => {
            let is_cancellable = matches!(job.state, JobState::Running | JobState::Paused);
            call = (must_stop && is_cancellable).then_some(JobCall::Cancel);
            update(status, job, must_stop, request.deadline, now);
            if status.phase == JobPhase::Succeeded && request.grants == Some(false) {
                status.message = format!("{}; {WITHOUT_GRANTS}", status.message);
            }
        }
    }
    if has_waited(request.deadline, now, limits) {
        let Problem { reason, message } = deadline_exceeded(status, request.deadline);
        fail(status, reason.with(format!("{message}. The operator goes on cancelling it")), now);
    }
    call
}

/// Takes over the state of a job that the database has.
fn update(status: &mut JobStatus, job: JobView, must_stop: bool, deadline: i64, now: i64) {
    let JobView { state, percent, text, backup } = job;
    status.start_time.get_or_insert_with(|| time_of(now));
    status.active = matches!(state, JobState::Running | JobState::Paused | JobState::Reverting);
    if state == JobState::Succeeded {
        let text = backup.as_ref().map(describe).unwrap_or_default();
        explain(status, Reason::Succeeded.with(text));
        (status.phase, status.completion_time) = (JobPhase::Succeeded, Some(time_of(now)));
        (status.percent, status.backup) = (Some(100), backup);
    }
    if status.phase.is_finished() {
        return;
    }
    (status.phase, status.percent) = (JobPhase::Running, Some(percent));
    match state {
        JobState::Canceled if now >= deadline => {
            let text = format!("the job was cancelled at {}", time_of(deadline).0);
            fail(status, Reason::DeadlineExceeded.with(text), now);
        }
        JobState::Canceled => fail(status, Reason::Cancelled.with("the job was cancelled"), now),
        JobState::Failed => fail(status, Reason::JobFailed.with(text), now),
        JobState::Reverting => explain(status, Reason::Cancelling.with(text)),
        _ if must_stop => explain(status, Reason::Cancelling.with(text)),
        JobState::Paused => explain(status, Reason::JobPaused.with("PAUSE JOB holds the job")),
        JobState::Running | JobState::Succeeded => explain(status, Reason::Running.with(text)),
    }
}

fn describe(backup: &BackupInfo) -> String {
    let BackupInfo { chain, end_time, rows, notices, .. } = backup;
    let notices: String = notices.iter().map(|notice| format!("; {notice}")).collect();
    format!("{rows} rows as of {end_time}, in chain {chain}{notices}")
}

/// Whether the time for stopping what should have ended at `second` is over.
pub(super) fn has_waited(second: i64, now: i64, limits: &Limits) -> bool {
    u64::try_from(now - second).is_ok_and(|late| late >= limits.job_cancel_timeout.as_secs())
}

/// Takes the result of [`JobCall::Start`]. A refusal is final. After any other error the job may
/// exist, or is started again.
pub fn after_start(status: &mut JobStatus, result: Result<(), Problem>, now: i64) {
    let refusals =
        [Reason::ForeignBackups, Reason::Rejected, Reason::SpecInvalid, Reason::Superseded];
    match result {
        Ok(()) => {
            (status.phase, status.start_time) = (JobPhase::Running, Some(time_of(now)));
            status.percent = Some(0);
            explain(status, Reason::Running.with(""));
        }
        Err(problem) if refusals.contains(&problem.reason) => {
            status.active = false;
            fail(status, problem, now);
        }
        Err(problem) => explain(status, problem),
    }
}

/// Whether the object must stay until its job is cancelled. A database that does not answer holds
/// up a deletion only for a while.
pub fn needs_finalizer(
    request: &JobRequest,
    status: &JobStatus,
    now: i64,
    limits: &Limits,
) -> bool {
    status.active && !request.deleted_at.is_some_and(|since| has_waited(since, now, limits))
}

/// Describes the progress of a job in one line.
pub fn summary(status: &JobStatus) -> String {
    let percent = status.percent.map(|percent| format!("{percent}% done"));
    let message = Some(status.message.clone()).filter(|text| !text.is_empty());
    let parts: Vec<String> = percent.into_iter().chain(message).collect();
    if parts.is_empty() { "waiting for the operator".to_owned() } else { parts.join(", ") }
}

/// Returns the status with its generation and its conditions.
pub fn with_conditions(
    mut status: JobStatus,
    generation: Option<i64>,
    now: i64,
    limits: &Limits,
) -> JobStatus {
    let all = [(conditions::COMPLETE, JobPhase::Succeeded), (conditions::FAILED, JobPhase::Failed)];
    for (type_, phase) in all.into_iter().filter(|_| !status.reason.is_empty()) {
        let holds = status.phase == phase;
        let text = if holds { status.message.as_str() } else { "" };
        let (reason, now) = (&status.reason, time_of(now));
        let new = conditions::condition(type_, holds.into(), reason, text, generation, &now);
        conditions::set_condition(&mut status.conditions, new);
    }
    let known = Reason::parse(&status.reason).unwrap_or(Reason::Starting);
    let class = match status.phase {
        JobPhase::Succeeded => Class::Current,
        JobPhase::Failed => Class::Failed,
        JobPhase::Pending | JobPhase::Running => known.class(),
    };
    let overall = Summary { class, reason: &known.name(), message: &status.message };
    kstatus::update(&mut status.conditions, overall, generation, &time_of(now), limits);
    status.observed_generation = generation;
    status
}

/// Returns the events for a new phase and a stall. A success with notices is a warning.
pub fn job_events(old: &JobStatus, new: &JobStatus) -> Vec<ClusterEvent> {
    let has_notices = new.backup.as_ref().is_some_and(|backup| !backup.notices.is_empty());
    let event = || ClusterEvent {
        warning: new.phase == JobPhase::Failed || has_notices,
        reason: new.reason.clone(),
        action: "Reconcile",
        note: if new.phase.is_finished() { new.message.clone() } else { summary(new) },
    };
    let mut events = Vec::from_iter((old.phase != new.phase).then(event));
    kstatus::add_event(&mut events, &old.conditions, &new.conditions);
    events
}
