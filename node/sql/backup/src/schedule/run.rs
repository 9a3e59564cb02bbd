//! The polling of schedules, and the steps that follow from its decisions.

use std::hash::Hash;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use crdb_backup::{Collection, Repository, Retained, Timeline};
use crdb_keys::{Timestamp, layout, nanos};
use crdb_proto::admin::BackupInfo;
use crdb_settings::{CLUSTER_VERSION, Version};
use crdb_sql_catalog::{CatalogData, Rights, denied, encode_stored};
use crdb_sql_runtime::audit::{Actor, AuditEvent};
use crdb_sql_runtime::jobs::{JobStatus, is_transient};
use crdb_sqlfront::ast::JobCommand;
use crdb_value::{Result, SqlError, SqlState};
use futures::future::{Either, select};
use tracing::warn;

use super::decide::{JobState, Observed, Step};
use super::record::Schedule;
use crate::error::backup_error;
use crate::spec::{BackupMode, BackupSpec, KeepProtected};
use crate::{BackupStatus, Backups};

const OWNER_DROPPED: &str =
    "the owner of the schedule was dropped; an admin who alters the schedule becomes its owner";

/// A step of a schedule that waits for its destination, and must not hold up other schedules. If it
/// is dropped, a later poll decides it again.
#[derive(Debug)]
pub struct ScheduleTask {
    schedule: Schedule,
    step: Step,
}

impl ScheduleTask {
    /// Returns the id of the schedule.
    #[must_use]
    pub fn schedule_id(&self) -> i64 {
        self.schedule.id
    }

    /// Returns a key that tasks share if they are the same work, and need not run side by side.
    #[must_use]
    pub fn key(&self) -> impl Hash + Eq + Send + use<> {
        (self.schedule.id, std::mem::discriminant(&self.step))
    }
}

/// The state of the cluster's backups, for metrics.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct BackupHealth {
    /// The outcomes of all backups.
    pub status: BackupStatus,
    /// The number of schedules whose last run, deletion or audit failed.
    pub failing_schedules: u64,
    /// The earliest time of a schedule's last good backup, or of its creation if it has none.
    pub stalest_schedule_nanos: Option<u64>,
    /// The earliest among the newest restorable times of the schedules, with the same default.
    pub stalest_restorable_nanos: Option<u64>,
}

impl Backups {
    /// Reads the state of the cluster's backups.
    pub async fn backup_health(&self) -> Result<BackupHealth> {
        let (status, schedules) = (self.backup_status().await?, self.schedules().await?);
        let stalest = |time: fn(&Schedule) -> Option<u64>| {
            schedules.iter().map(|it| time(it).unwrap_or(it.created_nanos)).min()
        };
        let failing = schedules.iter().map(|it| &it.state).filter(|it| {
            it.run_error.is_some() || it.prune_error.is_some() || it.audit_error.is_some()
        });
        Ok(BackupHealth {
            status,
            failing_schedules: failing.count() as u64,
            stalest_schedule_nanos: stalest(|it| it.state.last_success_nanos),
            stalest_restorable_nanos: stalest(Schedule::restorable_nanos),
        })
    }

    /// Advances every schedule by one decision, and returns the steps that are left to this node.
    pub async fn poll_schedules(&self) -> Result<Vec<ScheduleTask>> {
        let mut tasks = Vec::new();
        if self.node.settings.get(CLUSTER_VERSION) < Version::BACKUPS {
            return Ok(tasks);
        }
        for (schedule, stored) in self.stored_schedules().await? {
            let id = schedule.id;
            match self.advance_schedule(schedule, stored).await {
                Ok(task) => tasks.extend(task),
                Err(error) => warn!(schedule = id, %error, "cannot advance a schedule; will retry"),
            }
        }
        Ok(tasks)
    }

    async fn advance_schedule(
        &self,
        mut schedule: Schedule,
        stored: Bytes,
    ) -> Result<Option<ScheduleTask>> {
        let job = match schedule.state.run {
            Some(run) => self.job_state(run.job).await?,
            None => JobState::Missing,
        };
        let (now, new_job) = (self.node.clock.wall_nanos(), self.node.env.unique_row_id());
        let before = schedule.state.clone();
        let step = schedule.decide(&Observed { now, job, new_job, limits: &self.node.limits });
        let step = step.or_else(|| schedule.decide_audit(now, &self.node.limits));
        if schedule.state != before {
            let (key, value) = (layout::schedule_key(schedule.id), encode_stored(&schedule));
            if !self.node.replace_key(key, Some(stored), Some(value), None).await? {
                return Ok(None);
            }
        }
        match step {
            Some(Step::Cancel(job)) => {
                match self.node.jobs.control_job(job, JobCommand::Cancel).await {
                    Err(error) if error.code == SqlState::OBJECT_NOT_IN_STATE => {}
                    outcome => outcome?,
                }
            }
            Some(Step::CountFailure(job)) => self.record_backup_failure(job).await?,
            step => return Ok(step.map(|step| ScheduleTask { schedule, step })),
        }
        Ok(None)
    }

    async fn job_state(&self, id: i64) -> Result<JobState> {
        let Some((job, _)) = self.node.jobs.read_job(id).await? else {
            return Ok(JobState::Missing);
        };
        Ok(match (job.failure(), job.status(), job.backup) {
            (Some(error), ..) => JobState::Failed(error.message.clone()),
            (None, JobStatus::Succeeded, Some(backup)) => {
                JobState::Succeeded(BackupInfo { notices: job.notices, ..backup })
            }
            _ => JobState::Active,
        })
    }

    /// Takes a step, and records its failure in the schedule.
    pub async fn run_schedule_task(&self, task: ScheduleTask) -> Result<()> {
        let ScheduleTask { schedule, step } = task;
        match step {
            Step::Launch(job) => {
                let Err(error) = Box::pin(self.launch(&schedule, job)).await else { return Ok(()) };
                // Another node may have created the job meanwhile.
                if self.node.jobs.read_job(job).await?.is_some() {
                    return Ok(());
                }
                let is_current = |it: &Schedule| it.state.run.is_some_and(|run| run.job == job);
                // The run stays open, so it is launched again until its deadline.
                if is_transient(&error) {
                    let report = |it: &mut Schedule| {
                        if is_current(it) {
                            it.state.run_error = Some(error.message.clone());
                        }
                    };
                    return self.edit_schedule(schedule.id, None, report).await.and(Err(error));
                }
                let fail = |it: &mut Schedule| {
                    if is_current(it) {
                        it.fail(&error.message, self.node.clock.wall_nanos(), &self.node.limits);
                    }
                };
                self.edit_schedule(schedule.id, None, fail).await?;
                self.record_backup_failure(job).await.and(Err(error))
            }
            Step::Prune(chains) => {
                let mut gone = Vec::new();
                let outcome = Box::pin(self.prune_own_chains(&schedule, &chains, &mut gone)).await;
                let record = |it: &mut Schedule| {
                    it.state.prune_error = outcome.as_ref().err().map(|it| it.message.clone());
                    it.state.own_chains.retain(|it| !gone.contains(&it.name));
                    if outcome.as_ref().is_err_and(|it| it.code == SqlState::DATA_CORRUPTED) {
                        it.state.next_audit_nanos = 0;
                    }
                };
                self.edit_schedule(schedule.id, None, record).await.and(outcome)
            }
            Step::Audit(chains) => {
                let outcome = Box::pin(self.read_timeline(&schedule, &chains)).await;
                let (expected, now) =
                    (schedule.state.last_success_nanos, self.node.clock.wall_nanos());
                let catalog = self.node.catalog().pin().await?.data();
                let record = |it: &mut Schedule| {
                    match &outcome {
                        Ok(timeline) => {
                            it.record_audit(
                                (&chains, timeline),
                                expected,
                                (now, &self.node.limits),
                            );
                        }
                        Err(error) => it.state.audit_error = Some(error.message.clone()),
                    }
                    // The next run is certain to fail, and may be a week away.
                    if catalog.roles.by_id(it.owner).is_none() {
                        it.state.run_error = Some(OWNER_DROPPED.to_owned());
                    }
                };
                self.edit_schedule(schedule.id, None, record).await.and(outcome.map(drop))
            }
            Step::Cancel(_) | Step::CountFailure(_) => Ok(()),
        }
    }

    /// Resolves a schedule's collection with the current privileges of its owner.
    async fn authorize_schedule(&self, it: &Schedule) -> Result<(Arc<CatalogData>, Collection)> {
        let catalog = self.node.catalog().pin().await?.data();
        if catalog.roles.by_id(it.owner).is_none() {
            return Err(denied(OWNER_DROPPED));
        }
        let rights = Rights::of(&catalog, it.owner);
        it.targets.check(&rights, &catalog)?;
        let collection = self.resolve_collection(&it.uris, it.passphrase.clone(), &rights).await?;
        Ok((catalog, collection))
    }

    /// Checks a schedule's objects and destinations as its runs will, and returns its warnings.
    pub async fn check_schedule(&self, it: &Schedule, take_over: bool) -> Result<Vec<String>> {
        let (catalog, collection) = self.authorize_schedule(it).await?;
        self.check_backup((&it.targets.scope(&catalog)?, &collection), take_over).await
    }

    pub(super) async fn read_timeline(&self, it: &Schedule, chains: &[String]) -> Result<Timeline> {
        // An audit only reads what the schedule has written, also after its owner has lost a right.
        let (passphrase, rights) = (it.passphrase.clone(), Rights::of_node());
        let collection = self.resolve_collection(&it.uris, passphrase, &rights).await?;
        self.backup_timeline(&self.open_own_chains(it, &collection).await?, Some(chains)).await
    }

    async fn open_own_chains(&self, of: &Schedule, collection: &Collection) -> Result<Repository> {
        let former = of.state.former_passphrases.iter().map(|it| it.passphrase.clone()).collect();
        Ok(self.open_collection(collection).await?.with_former_passphrases(former))
    }

    async fn launch(&self, schedule: &Schedule, job: i64) -> Result<()> {
        let (catalog, collection) = self.authorize_schedule(schedule).await?;
        let needs_protection = schedule.revision_history || schedule.full_recurrence.is_some();
        let nanos =
            needs_protection.then(|| schedule.protection_nanos(self.node.clock.wall_nanos()));
        let duration = Duration::from_nanos(nanos.unwrap_or_default());
        let spec = BackupSpec {
            description: schedule.command.clone(),
            scope: schedule.targets.scope(&catalog)?,
            collection,
            mode: match &schedule.state.chain {
                Some(chain) => BackupMode::IncrementalOrFull(Some(chain.clone())),
                None => BackupMode::Full,
            },
            as_of: None,
            revision_history: schedule.revision_history,
            keep_protected: Some(KeepProtected { schedule: Some(schedule.id), duration }),
            series: schedule.series(),
            take_over: false,
        };
        let owner = catalog.roles.name(schedule.owner);
        AuditEvent::new("scheduled_backup", Actor { user: owner.clone(), ..Actor::default() })
            .with("Statement", &schedule.command)
            .with("JobID", job.to_string())
            .log(&self.node);
        self.start_backup(job, &owner, spec).await
    }

    /// Deletes the `expired` chains, and lists in `gone` those that the collection no longer has.
    async fn prune_own_chains(
        &self,
        schedule: &Schedule,
        expired: &[String],
        gone: &mut Vec<String>,
    ) -> Result<()> {
        let (_, collection) = self.authorize_schedule(schedule).await?;
        let repository = self.open_own_chains(schedule, &collection).await?;
        let retention = schedule.retention_nanos.unwrap_or(u64::MAX);
        let keep_from = Timestamp::new(self.node.clock.wall_nanos().saturating_sub(retention), 0);
        let known = &Vec::from_iter(schedule.state.own_chains.iter().map(|it| it.name.clone()));
        let (cluster_id, series) = (&self.node.env.cluster_id, &schedule.series());
        let active_jobs = &self.active_job_ids().await?;
        let own = Retained::Series { cluster_id, series, known, active_jobs };
        let deletion = repository.plan_prune(own, keep_from).await.map_err(backup_error)?;
        if self.is_restoring_from(&deletion).await? {
            return Ok(());
        }
        let files = deletion.files_to_verify().collect();
        let verified = self.verify_successors(&collection, files);
        self.while_postponing_prunes(schedule.id, verified).await?;
        // The verification may have taken hours.
        let current = self.controlled_schedule(schedule.id, &Rights::of_node()).await?;
        if current.state.is_paused
            || current.definition() != schedule.definition()
            || self.is_restoring_from(&deletion).await?
        {
            return Ok(());
        }
        self.authorize_schedule(&current).await?;
        repository.delete(&deletion).await.map_err(backup_error)?;
        let left = repository.chain_names().await.map_err(backup_error)?;
        gone.extend(expired.iter().filter(|it| !left.contains(it)).cloned());
        let message = match (deletion.skipped.first(), expired.iter().find(|it| left.contains(it)))
        {
            (_, None) => return Ok(()),
            (Some((_, error)), _) => error.to_string(),
            (None, Some(kept)) => {
                format!("{kept} has an unfinished backup, or no newer one replaces all of it")
            }
        };
        Err(SqlError::new(SqlState::OBJECT_NOT_IN_STATE, message))
    }

    /// Runs `work`, and keeps other nodes from starting the same prune meanwhile.
    async fn while_postponing_prunes(
        &self,
        id: i64,
        work: impl Future<Output = Result<()>>,
    ) -> Result<()> {
        let (mut work, delay) = (Box::pin(work), nanos(self.node.limits.schedule_retry_delay));
        loop {
            let pause = self.node.timer.sleep(self.node.limits.job_renewal_interval);
            if let Either::Left((outcome, _)) = select(&mut work, pause).await {
                return outcome;
            }
            let now = self.node.clock.wall_nanos();
            let postpone = |it: &mut Schedule| {
                if it.state.next_prune_nanos < now + delay / 2 {
                    it.state.next_prune_nanos = now + delay;
                }
            };
            match self.edit_schedule(id, None, postpone).await {
                Err(error) if !is_transient(&error) => return Err(error),
                // At worst another node repeats the work.
                Ok(()) | Err(_) => {}
            }
        }
    }
}
