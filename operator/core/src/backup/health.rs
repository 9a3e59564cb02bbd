//! The conditions and events of a schedule.

use std::time::Duration;

use crdb_api::conditions::{self, BACKUP_CURRENT, DRILL_PASSED, READY, RESTORABLE, State};
use crdb_api::names;
use crdb_api::v1alpha1::{CrdbBackupScheduleStatus, DrillStatus, JobPhase};

use super::drill::VOLUMES_RETAINED;
use super::inventory::timestamp;
use super::job::has_waited;
use super::problem::{Problem, Reason};
use super::schedule::{SchedulePlanner, event, second};
use crate::events::ClusterEvent;
use crate::kstatus::{self, Summary};
use crate::observed::time_of;

impl SchedulePlanner<'_> {
    /// Returns the new status, and the delay until the next reconcile.
    pub fn finish(mut self) -> (CrdbBackupScheduleStatus, Duration) {
        if self.schedule.spec.drill.is_none() {
            self.status.last_drill = None;
        }
        let (current, drill) = (self.backup_current(), self.drill_passed());
        let restorable = self.restorable();
        let failing =
            [&current, &restorable].into_iter().chain(&drill).find(|it| it.0 == State::False);
        let error = self.obstacle.clone().or(self.error.clone()).or(self.listing_error());
        let ready = match error.or(failing.map(|(_, it)| it.clone())).or(self.unsupported()) {
            Some(problem) => (State::False, problem),
            None => current.clone(),
        };
        let Problem { reason, message } = ready.1.clone();
        // Only the coordinator's schedule knows the state of the backups.
        let (ready, current, drill) = match self.remote_coordinator() {
            Some(_) => {
                let state = State::from(reason == Reason::NotCoordinator);
                ((state, ready.1.clone()), (State::Unknown, ready.1), None)
            }
            None => (ready, current, drill),
        };
        let (next, delay) = (self.next_backup(), self.requeue_after());
        let (generation, now) = (self.schedule.metadata.generation, time_of(self.observed.now));
        let mut status = self.status;

        (status.observed_generation, status.next_schedule_time) = (generation, next.map(time_of));
        status.conditions.retain(|it| it.type_ != DRILL_PASSED || drill.is_some());
        let all = [
            (READY, Some(ready)),
            (BACKUP_CURRENT, Some(current)),
            (RESTORABLE, Some(restorable)),
            (DRILL_PASSED, drill),
        ];
        for (type_, value) in all {
            let Some((state, Problem { reason, message })) = value else { continue };
            let new =
                conditions::condition(type_, state, &reason.name(), message, generation, &now);
            conditions::set_condition(&mut status.conditions, new);
        }
        let overall = Summary { class: reason.class(), reason: &reason.name(), message: &message };
        kstatus::update(&mut status.conditions, overall, generation, &now, self.limits);
        (status, delay)
    }

    fn is_limited(&self) -> bool {
        self.status.listing.as_ref().is_some_and(|listing| listing.limited)
    }

    /// Names the fields of the spec that the nodes are too old for.
    fn unsupported(&self) -> Option<Problem> {
        let spec = &self.schedule.spec;
        let retention = spec.retention_seconds.filter(|_| self.is_limited());
        let interval = spec.interval_seconds.filter(|_| self.lacks_series());
        let parts = [
            retention.map(|_| "spec.retentionSeconds deletes nothing before the nodes run v0.2"),
            interval.map(|_| "spec.intervalSeconds waits for a full backup at cluster version 0.2"),
        ];
        let text = Vec::from_iter(parts.into_iter().flatten()).join(", and ");
        (!text.is_empty()).then(|| Reason::NodesTooOld.with(format!("backups go on, but {text}")))
    }

    fn restorable(&self) -> (State, Problem) {
        let (status, period) = (&self.status, self.limits.backup_loss_period);
        let unlisted = self.listing_error().filter(|_| !self.is_listed());
        if let Some(problem) = self.check_cluster().err().or(unlisted) {
            return (State::Unknown, problem);
        }
        if let Some(gap) =
            status.gaps.iter().rfind(|gap| gap.managed && gap.damaged && !self.has_expired(gap))
        {
            let text = format!("repair or delete chain {}: {}", gap.chain, gap.message);
            return (State::False, Reason::BackupDamaged.with(text));
        }
        if let Some(problem) = self.failed_verification() {
            return (State::False, problem);
        }
        if self.is_last_backup_missing() {
            let text = format!("the last backup cannot be restored from {}", status.collection);
            return (State::False, Reason::BackupMissing.with(text));
        }
        if let Some(loss) = &status.last_loss
            && !self.has_passed(loss.time.as_ref(), period)
        {
            return (State::False, Reason::HistoryLost.with(&loss.message));
        }
        if let Some(text) = self.rival() {
            return (State::False, Reason::ForeignBackups.with(text));
        }
        if let Some(problem) = self.unreadable_newest() {
            return (State::False, problem);
        }
        if self.is_limited() {
            let text =
                "nodes before v0.2 report no gaps, and do not tell clusters or schedules apart";
            return (State::Unknown, Reason::NodesTooOld.with(text));
        }
        let remark = match self.schedule.spec.revision_history && !self.protects() {
            true => "the backups are too far apart to keep all revision history between them",
            false => "",
        };
        match self.newest() {
            Some(_) => (State::True, Reason::Succeeded.with(remark)),
            None => (State::Unknown, Reason::NoBackup.with("")),
        }
    }

    /// Returns the problem of another writer's chain that a restore would pick by default.
    fn unreadable_newest(&self) -> Option<Problem> {
        let readable = self.status.chains.iter().map(|chain| timestamp(&chain.end_time)).max()?;
        let mut gaps = self.status.gaps.iter();
        let gap = gaps.rfind(|gap| !gap.managed && timestamp(&gap.end_time) > readable)?;
        let (chain, cause) = (&gap.chain, &gap.message);
        let text = format!("a restore would fail at the newest chain, {chain}: {cause}");
        Some(Reason::BackupDamaged.with(text))
    }

    /// Returns the problem of the backups of `spec.intervalSeconds`.
    fn interval_problem(&self) -> Option<Problem> {
        let spec = &self.schedule.spec;
        let seconds = spec.interval_seconds?;
        let running = self.status.interval.as_ref().filter(|_| !spec.suspend);
        // Runs that have yet to begin are late only if something prevents them.
        if running.is_none() && self.obstacle.is_none() {
            return None;
        }
        if let Some(interval) = running
            && let Some(reason) = Reason::parse(&interval.reason)
        {
            return Some(reason.with(format!("spec.intervalSeconds: {}", interval.message)));
        }
        let usual = Duration::from_secs(seconds.into()) + self.limits.interval_backup_grace;
        let max_age = spec.max_age_seconds.map(|age| Duration::from_secs(age.into()));
        let newest = self.newest()?;
        let started = running.and_then(|it| it.start_time.clone());
        let since = started.max(Some(time_of(newest.as_second())));
        let job = running.and_then(|it| it.job_id.as_ref());
        let job = job.map(|id| format!("; see job {id}")).unwrap_or_default();
        self.has_passed(since.as_ref(), max_age.unwrap_or(usual))
            .then(|| Reason::Overdue.with(format!("the newest restorable time is {newest}{job}")))
    }

    /// Returns the failure of the last CrdbBackup after somebody has deleted that object.
    fn deleted_failure(&self) -> Option<Problem> {
        let stored = self.schedule.status.as_ref()?;
        let condition = conditions::find(&stored.conditions, BACKUP_CURRENT)?;
        let holds = condition.reason == Reason::BackupFailed.name()
            && condition.message.starts_with(&format!("{}-", self.name()))
            && stored.last_success == self.status.last_success;
        holds.then(|| Reason::BackupFailed.with(&condition.message))
    }

    fn backup_current(&self) -> (State, Problem) {
        let spec = &self.schedule.spec;
        if let Some(backup) = self.finished().pop()
            && let Some(job) = backup.status.as_ref().filter(|job| job.phase == JobPhase::Failed)
        {
            let name = backup.metadata.name.as_deref().unwrap_or_default();
            return (State::False, Reason::BackupFailed.with(format!("{name}: {}", job.message)));
        }
        let Some(last) = &self.status.last_success else {
            let text = format!("no backup of this cluster is in {} yet", self.status.collection);
            return (State::False, Reason::NoBackup.with(text));
        };
        if let Some(problem) = self.deleted_failure().or_else(|| self.interval_problem()) {
            return (State::False, problem);
        }
        let next = self.crons.as_ref().and_then(|it| it.backups.next_after(second(&last.time)));
        let overdue_at = match spec.max_age_seconds.filter(|_| self.status.interval.is_none()) {
            Some(age) => second(&last.time) + i64::from(age),
            None => next.unwrap_or(second(&last.time)) + i64::from(spec.deadline_seconds),
        };
        let text = format!("the last successful backup is {}, of {}", last.name, last.time.0);
        match self.observed.now > overdue_at {
            true => (State::False, Reason::Overdue.with(text)),
            false => (State::True, Reason::Succeeded.with(text)),
        }
    }

    fn drill_passed(&self) -> Option<(State, Problem)> {
        let ended = self.status.drill.as_ref().and_then(|it| it.restore.completion_time.as_ref());
        if ended.is_some_and(|time| has_waited(second(time), self.observed.now, self.limits)) {
            let name = names::drill_cluster(self.name());
            let text = format!("the scratch cluster {name} or its volumes are not removed yet");
            return Some((State::False, Reason::DrillStuck.with(text)));
        }
        let spec = self.schedule.spec.drill.as_ref()?;
        let Some(last) = &self.status.last_drill else {
            return Some((State::Unknown, Reason::NoDrill.with("no drill has ended yet")));
        };
        let mut text = describe(last);
        if self.has_drill_failed() {
            text.push_str(". No backup is deleted until a drill passes");
            return Some((State::False, Reason::DrillFailed.with(text)));
        }
        text.extend(last.volume_warning.iter().map(|warning| format!(". Warning: {warning}")));
        if spec.skip_zone_configs {
            text.push_str(". The zone configurations are left out");
        }
        let overdue_at = self.next_drill().map(|due| due + i64::from(spec.deadline_seconds));
        Some(match overdue_at.is_some_and(|time| self.observed.now > time) {
            true if self.status.drill.is_none() => (State::False, Reason::Overdue.with(text)),
            _ => (State::True, Reason::Succeeded.with(text)),
        })
    }

    /// Returns the delay until the next reconcile. Backups and clusters are polled, not watched.
    fn requeue_after(&self) -> Duration {
        let (limits, now) = (self.limits, self.observed.now);
        let is_due =
            self.interval().is_some() && self.interval_job().is_some() && self.can_append();
        if self.is_appending || is_due {
            return limits.requeue_soon;
        }
        let is_busy = self.is_backing_up()
            || self.remote_coordinator().is_some()
            || self.status.drill.is_some()
            || self.status.last_schedule_time == Some(time_of(now))
            || self.obstacle.as_ref().is_some_and(|it| it.reason == Reason::ClusterNotReady);
        let poll = if is_busy { limits.job_poll_interval } else { limits.schedule_poll_interval };
        let due =
            [self.next_backup(), self.next_drill(), self.interval_due()].into_iter().flatten();
        let waits = due.filter(|due| *due > now).map(|due| Duration::from_secs(due.abs_diff(now)));
        waits.fold(poll, Duration::min)
    }
}

fn describe(drill: &DrillStatus) -> String {
    let verb = if drill.restore.phase == JobPhase::Succeeded { "passed" } else { "failed" };
    let (start, seconds) = (drill.start_time.0, drill.duration_seconds.unwrap_or(0));
    format!("the drill of {start} {verb} after {seconds} s: {}", drill.restore.message)
}

/// Returns the events for a change of status: for a new reason of Ready, a new problem of the
/// stored backups, a drill that has passed or leaves volumes, and a stall.
pub fn schedule_events(
    old: &CrdbBackupScheduleStatus,
    new: &CrdbBackupScheduleStatus,
) -> Vec<ClusterEvent> {
    let mut events = Vec::new();
    let [before, ready] = [old, new].map(|it| conditions::find(&it.conditions, READY));
    if let Some(ready) = ready.filter(|it| before.is_none_or(|before| before.reason != it.reason)) {
        let normal =
            [Reason::Succeeded, Reason::NoBackup, Reason::ClusterNotReady, Reason::NotCoordinator];
        let is_normal = normal.iter().any(|reason| reason.name() == ready.reason);
        events.push(event(!is_normal, &ready.reason, ready.message.clone()));
    }
    let [before, stored] = [old, new].map(|it| conditions::find(&it.conditions, RESTORABLE));
    if let Some(stored) = stored.filter(|it| before.is_none_or(|before| before.reason != it.reason))
        && (stored.status == State::False.as_str() || stored.reason == Reason::NodesTooOld.name())
        && events.iter().all(|event| event.reason != stored.reason)
    {
        events.push(event(true, &stored.reason, stored.message.clone()));
    }
    let ended = new.last_drill.as_ref().filter(|_| old.last_drill != new.last_drill);
    if let Some(drill) = ended.filter(|drill| drill.restore.phase == JobPhase::Succeeded) {
        events.push(event(false, DRILL_PASSED, describe(drill)));
    }
    if let Some(warning) = ended.and_then(|drill| drill.volume_warning.clone()) {
        events.push(event(true, VOLUMES_RETAINED, warning));
    }
    kstatus::add_event(&mut events, &old.conditions, &new.conditions);
    events
}
