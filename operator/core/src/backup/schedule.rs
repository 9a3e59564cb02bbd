//! Decides when a schedule takes a backup, and what it deletes.
//!
//! One reconcile makes one [`SchedulePlanner`], and calls it in this order. The operator carries
//! out each decision, and reports the result back before it asks for the next.
//!
//! ```text
//! interval_job -> plan_interval -> interval_started
//! listing -> listed     the retention, and the check that the directory is this cluster's
//! begin_intervals
//! due_backup -> created
//! expired_objects
//! plan_drill -> drill_started
//! take_events, finish   the status
//! ```

use std::time::Duration;

use crdb_api::v1alpha1::{
    BackupInfo, CrdbBackup, CrdbBackupSchedule, CrdbBackupScheduleStatus, CrdbBackupSpec,
    CrdbCluster, JobPhase, LastBackup,
};
use crdb_api::{conditions, keys};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{ObjectMeta, OwnerReference, Time};

use super::cron::Cron;
use super::job::{JobRequest, cluster_id, fail, usable_cluster};
use super::problem::{Problem, Reason};
use crate::Limits;
use crate::events::ClusterEvent;
use crate::observed::time_of;
use crate::sites::{SiteObjects, is_site_up};

const KIND: &str = "CrdbBackupSchedule";

/// The observation of a schedule.
#[derive(Clone, Debug, Default)]
pub struct ScheduleObserved {
    /// The cluster, unless it does not exist.
    pub cluster: Option<CrdbCluster>,
    /// The CrdbBackups that have the schedule's label, and those of no schedule.
    pub backups: Vec<CrdbBackup>,
    /// The objects that the coordinator has listed, if the cluster is a site and they are known.
    pub coordinator_objects: Option<SiteObjects>,
    /// The reason why the database does not confirm a status that makes this site the coordinator.
    pub coordinator_error: Option<String>,
    /// The time in Unix seconds.
    pub now: i64,
}

/// The parsed cron expressions of a schedule.
pub(super) struct Crons {
    pub(super) backups: Cron,
    full: Option<Cron>,
    pub(super) drills: Option<Cron>,
}

impl Crons {
    fn parse(schedule: &CrdbBackupSchedule, now: i64) -> Result<Crons, Problem> {
        let spec = &schedule.spec;
        let optional = |field, text: Option<&String>| {
            text.map(|text| Cron::parse(field, text, now)).transpose()
        };
        let drills = spec.drill.as_ref().and_then(|drill| drill.schedule.as_ref());
        Ok(Crons {
            backups: Cron::parse("spec.schedule", &spec.schedule, now)?,
            full: optional("spec.fullSchedule", spec.full_schedule.as_ref())?,
            drills: optional("spec.drill.schedule", drills)?,
        })
    }
}

/// The decisions of one reconcile of a schedule.
pub struct SchedulePlanner<'a> {
    pub(super) schedule: &'a CrdbBackupSchedule,
    pub(super) observed: &'a ScheduleObserved,
    pub(super) limits: &'a Limits,
    /// The new status.
    pub(super) status: CrdbBackupScheduleStatus,
    /// The cron expressions, if they are valid.
    pub(super) crons: Option<Crons>,
    /// The reason why nothing new is started.
    pub(super) obstacle: Option<Problem>,
    /// The first error of this reconcile that does not stop the backups.
    pub(super) error: Option<Problem>,
    /// The schedule's own backups, oldest first.
    backups: Vec<&'a CrdbBackup>,
    /// The chains that this reconcile has deleted.
    pub(super) pruned: Vec<String>,
    /// Whether a backup of `spec.intervalSeconds` is running.
    pub(super) is_appending: bool,
    /// Such a backup that has just succeeded, until a listing confirms it.
    pub(super) appended: Option<BackupInfo>,
    /// The events that no change of the status implies.
    pub(super) events: Vec<ClusterEvent>,
}

pub(super) fn second(time: &Time) -> i64 {
    time.0.as_second()
}

fn phase(backup: &CrdbBackup) -> JobPhase {
    backup.status.as_ref().map(|status| status.phase).unwrap_or_default()
}

/// Returns the last time at which the successor of `backup` can start and finish under its
/// protection from garbage collection.
fn protected_start(backup: &CrdbBackup) -> Option<i64> {
    let CrdbBackupSpec { protect_seconds, deadline_seconds, .. } = backup.spec;
    let period = protect_seconds.checked_sub(deadline_seconds)?;
    let created = second(backup.metadata.creation_timestamp.as_ref()?);
    (protect_seconds < CrdbBackupSpec::PROTECT_SECONDS_MAX).then(|| created + i64::from(period))
}

pub(super) fn event(warning: bool, reason: &str, note: String) -> ClusterEvent {
    ClusterEvent { warning, reason: reason.to_owned(), action: "Reconcile", note }
}

/// Returns the series of a schedule. Unlike its UID, that survives its re-creation.
fn series(namespace: Option<&str>, schedule: &str) -> String {
    format!("{}/{schedule}", namespace.unwrap_or_default())
}

/// Returns the series of a CrdbBackup, which is empty unless a schedule has created it.
pub fn series_of(backup: &CrdbBackup) -> String {
    let mut owners = backup.metadata.owner_references.iter().flatten();
    let schedule = owners.find(|owner| owner.controller == Some(true) && owner.kind == KIND);
    schedule.map(|it| series(backup.metadata.namespace.as_deref(), &it.name)).unwrap_or_default()
}

impl<'a> SchedulePlanner<'a> {
    /// Starts from the stored status, and adds the backups that have succeeded since.
    pub fn new(
        schedule: &'a CrdbBackupSchedule,
        observed: &'a ScheduleObserved,
        limits: &'a Limits,
    ) -> SchedulePlanner<'a> {
        let crons = Crons::parse(schedule, observed.now);
        let mut planner = SchedulePlanner {
            schedule,
            observed,
            limits,
            status: schedule.status.clone().unwrap_or_default(),
            obstacle: crons.as_ref().err().cloned(),
            crons: crons.ok(),
            error: None,
            backups: Vec::new(),
            pruned: Vec::new(),
            is_appending: false,
            appended: None,
            events: Vec::new(),
        };
        let own = observed.backups.iter().filter(|it| planner.owns(&it.metadata));
        planner.backups = own.collect();
        planner.backups.sort_by_key(|it| (&it.metadata.creation_timestamp, &it.metadata.name));
        let suspended =
            schedule.spec.suspend.then(|| Reason::Suspended.with("spec.suspend is true"));
        planner.obstacle =
            planner.obstacle.take().or(suspended).or_else(|| planner.check_cluster().err());
        planner.follow_cluster();
        match planner.remote_coordinator() {
            Some(_) => planner.forget_storage(),
            None => planner.record_successes(),
        }
        if planner.withdrawn().next().is_some() {
            // Its run is due again once it is deleted.
            planner.status.last_schedule_time = None;
        }
        planner
    }

    pub(super) fn name(&self) -> &'a str {
        self.schedule.metadata.name.as_deref().unwrap_or_default()
    }

    /// Returns the name under which the nodes record the schedule's chains.
    pub fn series(&self) -> String {
        series(self.schedule.metadata.namespace.as_deref(), self.name())
    }

    /// Returns the events about deleted chains.
    pub fn take_events(&mut self) -> Vec<ClusterEvent> {
        std::mem::take(&mut self.events)
    }

    /// Whether `period` has passed since a time, or there is no such time.
    pub(super) fn has_passed(&self, since: Option<&Time>, period: Duration) -> bool {
        let elapsed = |time| u64::try_from(self.observed.now - second(time)).unwrap_or(0);
        since.is_none_or(|time| elapsed(time) >= period.as_secs())
    }

    /// Whether the schedule is the controller of an object.
    pub(super) fn owns(&self, object: &ObjectMeta) -> bool {
        let (uid, mut owners) =
            (&self.schedule.metadata.uid, object.owner_references.iter().flatten());
        owners.any(|owner| owner.controller == Some(true) && Some(&owner.uid) == uid.as_ref())
    }

    /// Marks a new object as the schedule's, with the schedule's name in `label`.
    pub(super) fn adopt(&self, object: &mut ObjectMeta, label: &str) {
        object.labels = Some([(label.to_owned(), self.name().to_owned())].into());
        object.owner_references = Some(vec![OwnerReference {
            api_version: format!("{}/{}", crdb_api::GROUP, crdb_api::VERSION),
            kind: KIND.to_owned(),
            name: self.name().to_owned(),
            uid: self.schedule.metadata.uid.clone().unwrap_or_default(),
            controller: Some(true),
            block_owner_deletion: None,
        }]);
    }

    pub(super) fn check_cluster(&self) -> Result<(), Problem> {
        let (name, cluster) = (&self.schedule.spec.cluster, self.observed.cluster.as_ref());
        usable_cluster(name, cluster, "")?;
        let status = cluster.and_then(|cluster| cluster.status.as_ref());
        if !status.is_some_and(|it| conditions::is_true(&it.conditions, conditions::AVAILABLE)) {
            return Err(Reason::ClusterNotReady.with(format!("cluster {name} is not Available")));
        }
        if let Some(error) = &self.observed.coordinator_error {
            return Err(Reason::ClusterNotReady.with(error));
        }
        let Some((cluster, site)) = cluster.zip(self.remote_coordinator()) else { return Ok(()) };
        let comparison = match &self.observed.coordinator_objects {
            _ if !is_site_up(cluster, site, self.limits) => {
                Err("has no live node or no heartbeat, so no backup runs".to_owned())
            }
            Some(objects) => objects.check_schedule(self.schedule),
            None => Err("has not listed its objects yet".to_owned()),
        };
        Err(match comparison {
            Ok(()) => {
                Reason::NotCoordinator.with(format!("the coordinator {site} runs this schedule"))
            }
            Err(why) => Reason::NotInEffect.with(format!("the coordinator {site} {why}")),
        })
    }

    pub(super) fn remote_coordinator(&self) -> Option<&'a str> {
        self.observed.cluster.as_ref()?.remote_coordinator()
    }

    /// Drops what another coordinator's backups, pruning and drills outdate. If the schedule
    /// returns here, it lists the storage anew, and prunes nothing before a drill has passed.
    fn forget_storage(&mut self) {
        let status = std::mem::take(&mut self.status);
        self.status = CrdbBackupScheduleStatus {
            cluster_id: status.cluster_id,
            collection: status.collection,
            adopted_chains: status.adopted_chains,
            drill: status.drill,
            conditions: status.conditions,
            ..CrdbBackupScheduleStatus::default()
        };
    }

    /// Starts afresh for another cluster or location, of which there is no backup yet.
    fn follow_cluster(&mut self) {
        let (spec, cluster) = (&self.schedule.spec, self.observed.cluster.as_ref());
        let namespace = self.schedule.metadata.namespace.as_deref().unwrap_or_default();
        let collection = spec.storage.collection(namespace, &spec.cluster);
        let id = cluster_id(cluster).map(str::to_owned).or_else(|| self.status.cluster_id.clone());
        if id != self.status.cluster_id || collection != self.status.collection {
            // Its result would say nothing about the new backups. It stays only to be cleaned up.
            if let Some(drill) = &mut self.status.drill {
                let problem = Reason::Cancelled.with("the cluster or the storage has changed");
                fail(&mut drill.restore, problem, self.observed.now);
                drill.restore.active = false;
            }
            self.status = CrdbBackupScheduleStatus {
                cluster_id: id,
                collection,
                drill: self.status.drill.take(),
                conditions: std::mem::take(&mut self.status.conditions),
                ..CrdbBackupScheduleStatus::default()
            };
        }
    }

    /// Returns the finished backups of this cluster in this location, oldest first.
    pub(super) fn finished(&self) -> Vec<&'a CrdbBackup> {
        let is_current = |backup: &&CrdbBackup| {
            backup.status.as_ref().is_some_and(|job| {
                job.phase.is_finished()
                    && job.collection == self.status.collection
                    && (job.cluster_id.is_none() || job.cluster_id == self.status.cluster_id)
            })
        };
        self.backups.iter().copied().filter(is_current).collect()
    }

    fn record_successes(&mut self) {
        for backup in self.finished().into_iter().filter(|it| phase(it) == JobPhase::Succeeded) {
            let Some(job) = &backup.status else { continue };
            let Some(time) = job.start_time.clone() else { continue };
            if job.backup.as_ref().is_some_and(|info| !info.incremental) {
                self.status.last_full_time =
                    self.status.last_full_time.take().max(Some(time.clone()));
            }
            if self.status.last_success.as_ref().is_none_or(|last| last.time <= time) {
                let name = backup.metadata.name.clone().unwrap_or_default();
                self.status.last_success = Some(LastBackup { name, time });
            }
        }
    }

    /// Returns the schedule's CrdbBackups that have not finished.
    pub(super) fn unfinished(&self) -> impl Iterator<Item = &'a CrdbBackup> {
        self.backups.iter().copied().filter(|backup| !phase(backup).is_finished())
    }

    /// Returns the CrdbBackups that must not start: the schedule is suspended, or has corrected the
    /// storage for which they wait.
    fn withdrawn(&self) -> impl Iterator<Item = &'a CrdbBackup> {
        let spec = &self.schedule.spec;
        let pending = self.unfinished().filter(|backup| phase(backup) == JobPhase::Pending);
        pending.filter(|backup| spec.suspend || backup.spec.storage != spec.storage)
    }

    pub(super) fn is_backing_up(&self) -> bool {
        self.unfinished().next().is_some()
    }

    pub(super) fn has_drill_failed(&self) -> bool {
        let last = self.status.last_drill.as_ref().filter(|_| self.schedule.spec.drill.is_some());
        last.is_some_and(|drill| drill.restore.phase == JobPhase::Failed)
    }

    /// Returns the time at which a drill, a listing or the retention put the newest chain in doubt,
    /// unless a full backup has replaced it.
    fn broken_since(&self) -> Option<&Time> {
        let drill = self.status.last_drill.as_ref().map(|drill| &drill.restore);
        let drill = drill.filter(|job| job.reason == Reason::JobFailed.name());
        let is_broken = self.is_last_backup_missing() || self.failed_verification().is_some();
        let loss = self.status.last_loss.as_ref().filter(|_| is_broken);
        let failed_at = drill.and_then(|job| job.completion_time.as_ref());
        let since = failed_at.max(loss.and_then(|loss| loss.time.as_ref()));
        since.filter(|_| since > self.status.last_full_time.as_ref())
    }

    /// Whether `spec.takeOver` was just set to cure ForeignBackups, which takes a full backup.
    fn is_takeover_due(&self) -> bool {
        self.schedule.spec.take_over
            && self.backups.last().is_some_and(|backup| !backup.spec.take_over)
            && self.rival().is_some()
    }

    /// Reports an error of this reconcile.
    pub fn failed(&mut self, problem: Problem) {
        self.error.get_or_insert(problem);
    }

    /// Returns the time at which the next backup is due, unless none can start.
    pub(super) fn next_backup(&self) -> Option<i64> {
        let start = self.status.start_time.as_ref().filter(|_| self.obstacle.is_none())?;
        // The operator may have stopped between creating a backup and recording that.
        let born = self.observed.cluster.as_ref()?.metadata.creation_timestamp.as_ref();
        let newest = self.backups.last();
        let newest =
            newest.filter(|it| JobRequest::of_backup(it).collection == self.status.collection);
        let created = newest.and_then(|it| it.metadata.creation_timestamp.as_ref());
        let last = self.status.last_schedule_time.as_ref().max(created.filter(|_| created >= born));
        match last {
            _ if self.broken_since() > last => self.broken_since().map(second),
            Some(last) if self.is_takeover_due() => Some(second(last) + 1),
            Some(last) => {
                let next = self.crons.as_ref()?.backups.next_after(second(last));
                // The cron expression may have been more frequent at the last backup.
                let latest = newest.copied().filter(|_| self.protects()).and_then(protected_start);
                next.into_iter().chain(latest.filter(|time| *time > second(last))).min()
            }
            None => Some(second(start)),
        }
    }

    /// Returns the backup to create. Runs that were missed, or that a long backup overlapped, are
    /// made up for by a single one.
    pub fn due_backup(&self) -> Option<CrdbBackup> {
        let (now, crons) = (self.observed.now, self.crons.as_ref()?);
        if self.next_backup()? > now || self.is_backing_up() {
            return None;
        }
        let chain = crons.full.as_ref().zip(self.status.last_full_time.as_ref());
        // Without a series, a node continues the newest chain, whoever began it.
        let is_foreign =
            self.lacks_series() && self.status.chains.last().is_some_and(|it| !it.managed);
        let incremental = chain.is_some_and(|(full, since)| !full.is_due(second(since), now))
            && self.broken_since().is_none()
            && !self.is_takeover_due()
            && !is_foreign;
        if incremental && self.is_appending {
            return None;
        }
        let name = format!("{}-{}", self.name(), time_of(now).0.strftime("%Y%m%d-%H%M%S"));
        let mut backup = CrdbBackup::new(&name, self.backup_spec(incremental));
        self.adopt(&mut backup.metadata, keys::LABEL_SCHEDULE);
        Some(backup)
    }

    /// Whether a backup keeps the versions that the next one needs from garbage collection.
    pub(super) fn protects(&self) -> bool {
        let spec = &self.schedule.spec;
        let period = self.crons.as_ref().and_then(|crons| {
            let next = crons.backups.next_after(self.observed.now)?;
            Some(Duration::from_secs(crons.backups.next_after(next)?.abs_diff(next)))
        });
        spec.full_schedule.is_some()
            || spec.interval_seconds.is_some()
            || (spec.revision_history
                && period.is_some_and(|it| it <= self.limits.history_period_max))
    }

    pub(super) fn backup_spec(&self, incremental: bool) -> CrdbBackupSpec {
        let (spec, now) = (&self.schedule.spec, self.observed.now);
        // The protection outlasts one failed backup.
        let cron = self.crons.as_ref().filter(|_| self.protects()).map(|it| &it.backups);
        let protect = cron.and_then(|it| it.next_after(it.next_after(now)?)).map_or(0, |time| {
            u32::try_from(time - now).unwrap_or(u32::MAX).saturating_add(spec.deadline_seconds)
        });
        CrdbBackupSpec {
            incremental,
            revision_history: spec.revision_history,
            protect_seconds: protect.min(CrdbBackupSpec::PROTECT_SECONDS_MAX),
            deadline_seconds: spec.deadline_seconds,
            take_over: spec.take_over,
            ..CrdbBackupSpec::full(&spec.cluster, spec.storage.clone())
        }
    }

    /// Records that the due backup was created.
    pub fn created(&mut self) {
        self.status.last_schedule_time = Some(time_of(self.observed.now));
    }

    /// Returns the CrdbBackups to delete: those beyond the history limit, those without files, and
    /// those that are withdrawn.
    pub fn expired_objects(&self) -> Vec<&'a CrdbBackup> {
        let limit = usize::try_from(self.schedule.spec.history_limit).unwrap_or(usize::MAX).max(1);
        let is_pruned = |backup: &CrdbBackup| {
            let job = backup.status.as_ref().filter(|it| it.collection == self.status.collection);
            job.and_then(|it| it.backup.as_ref()).is_some_and(|it| self.pruned.contains(&it.chain))
        };
        let mut expired: Vec<_> = self.withdrawn().collect();
        for wanted in [JobPhase::Succeeded, JobPhase::Failed] {
            let all = self.backups.iter().copied().rev().filter(|it| phase(it) == wanted);
            let old = all.enumerate().filter(|(age, it)| *age >= limit || is_pruned(it));
            expired.extend(old.map(|(_, backup)| backup));
        }
        expired.retain(|backup| backup.metadata.deletion_timestamp.is_none());
        expired
    }
}
