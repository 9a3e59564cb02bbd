//! The state machine of a schedule, as a pure function of its record, its job and the time.

use crdb_backup::Cron;
use crdb_keys::nanos;
use crdb_proto::admin::BackupInfo;
use crdb_sql_catalog::limits::Limits;

use super::record::{OnFailure, OwnChain, Schedule, ScheduleRun};

/// The state of the job of a schedule's run.
#[derive(Clone, Debug, PartialEq)]
pub(super) enum JobState {
    /// There is no run, or its job has not been created.
    Missing,
    /// It runs or is paused.
    Active,
    Succeeded(BackupInfo),
    /// It has failed or was canceled, and may still be cleaning up.
    Failed(String),
}

/// The inputs of a decision.
pub(super) struct Observed<'a> {
    pub(super) now: u64,
    pub(super) job: JobState,
    /// The id for the job of a run that is due.
    pub(super) new_job: i64,
    pub(super) limits: &'a Limits,
}

/// The work of the node that has stored a decision.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Step {
    /// Create this job.
    Launch(i64),
    /// Cancel this job, which is past its deadline.
    Cancel(i64),
    /// Count the failure of this job, which does not report it itself.
    CountFailure(i64),
    /// Delete these chains.
    Prune(Vec<String>),
    /// Check that these chains are restorable.
    Audit(Vec<String>),
}

/// Returns the first time of a cron expression after `now`, or never.
pub(super) fn next_time(cron: &str, now: u64) -> u64 {
    Cron::parse(cron).ok().and_then(|cron| cron.next_after(now)).unwrap_or(u64::MAX)
}

impl Schedule {
    /// Returns the time of the next run, whether or not it is paused.
    pub fn due_nanos(&self) -> u64 {
        self.state.next_run_nanos.min(self.state.next_full_nanos)
    }

    /// Returns the duration for which a backup protects what the next one needs. That run may be
    /// skipped or late, and protects its own start once it has begun.
    pub(super) fn protection_nanos(&self, now: u64) -> u64 {
        self.due_nanos().saturating_sub(now).saturating_mul(2).saturating_add(self.deadline_nanos)
    }

    /// Sets the times of the next runs to the first ones after `now`.
    pub(super) fn reschedule(&mut self, now: u64) {
        self.state.next_run_nanos = next_time(&self.recurrence, now);
        if self.state.next_full_nanos <= now {
            self.state.chain = None;
            let full = self.full_recurrence.as_ref().unwrap_or(&self.recurrence);
            self.state.next_full_nanos = next_time(full, now);
        }
    }

    /// Advances the record. The step may be taken only once the new record is stored.
    pub(super) fn decide(&mut self, seen: &Observed<'_>) -> Option<Step> {
        if let Some(run) = self.state.run {
            return self.follow(run, seen);
        }
        let Observed { now, new_job: job, limits, .. } = *seen;
        if self.state.is_paused {
            return None;
        }
        // Before the next run, or a schedule that is always due would never delete anything.
        let expired = self.expired_chains(now);
        if !expired.is_empty() && now >= self.state.next_prune_nanos {
            self.state.next_prune_nanos = now.saturating_add(nanos(limits.schedule_retry_delay));
            return Some(Step::Prune(expired));
        }
        if now < self.due_nanos() {
            return None;
        }
        self.reschedule(now);
        self.state.run = Some(ScheduleRun { job, started_nanos: now, launched_nanos: now });
        self.state.jobs.push(job);
        self.state.jobs.drain(..self.state.jobs.len().saturating_sub(limits.schedule_jobs));
        Some(Step::Launch(job))
    }

    fn follow(&mut self, run: ScheduleRun, seen: &Observed<'_>) -> Option<Step> {
        let Observed { now, limits, .. } = *seen;
        let elapsed = now.saturating_sub(run.started_nanos);
        let is_late = elapsed >= self.deadline_nanos;
        match &seen.job {
            JobState::Succeeded(backup) => self.succeed(backup, now, limits),
            JobState::Failed(error) if !is_late => self.fail(error, now, limits),
            // A job that cannot be canceled any more gets the same time again to finish.
            JobState::Active if is_late && elapsed / 2 < self.deadline_nanos => {
                return Some(Step::Cancel(run.job));
            }
            _ if is_late => {
                self.fail("the backup did not finish before its deadline", now, limits);
                return Some(Step::CountFailure(run.job));
            }
            // The node that stored the run has died, or is slow. A job is created only once.
            JobState::Missing
                if now.saturating_sub(run.launched_nanos) >= nanos(limits.job_claim_timeout) =>
            {
                self.state.run = Some(ScheduleRun { launched_nanos: now, ..run });
                return Some(Step::Launch(run.job));
            }
            _ => {}
        }
        None
    }

    fn succeed(&mut self, backup: &BackupInfo, now: u64, limits: &Limits) {
        let state = &mut self.state;
        let has_gap =
            state.last_success_nanos.is_some_and(|end| end + 1 < backup.history_from_nanos);
        // A full backup in place of an incremental one is a sign of damage.
        let is_suspect = state.chain.is_some() || state.audit_error.is_some();
        if has_gap || state.audited_nanos.is_some() || is_suspect && !backup.incremental {
            state.next_audit_nanos = 0;
        }
        (state.notices, state.audited_nanos) = (backup.notices.clone(), None);
        (state.run_error, state.last_success_nanos) = (None, Some(backup.end_nanos));
        state.chain = self.full_recurrence.is_some().then(|| backup.chain.clone());
        if let Some(own) = state.own_chains.last_mut().filter(|it| it.name == backup.chain) {
            own.end_nanos = backup.end_nanos;
        } else if !backup.incremental {
            let (name, end_nanos) = (backup.chain.clone(), backup.end_nanos);
            state.own_chains.push(OwnChain { name, full_nanos: end_nanos, end_nanos });
            let count = state.own_chains.len();
            if self.retention_nanos.is_none() {
                state.own_chains.drain(..count.saturating_sub(limits.schedule_audited_chains));
            } else if count > limits.schedule_chains {
                let name = state.own_chains.remove(0).name;
                state.prune_error = Some(format!("too many chains: {name} will not be deleted"));
            }
        }
        self.end_run(now);
    }

    /// Ends the run with an error. The next backup is full, since the chain may be the cause.
    pub(super) fn fail(&mut self, error: &str, now: u64, limits: &Limits) {
        (self.state.run_error, self.state.chain) = (Some(error.to_owned()), None);
        self.end_run(now);
        match self.on_failure() {
            OnFailure::Reschedule => {}
            OnFailure::Pause => self.state.is_paused = true,
            OnFailure::Retry => {
                let retry = now.saturating_add(nanos(limits.schedule_retry_delay));
                self.state.next_run_nanos = self.state.next_run_nanos.min(retry);
            }
        }
    }

    fn end_run(&mut self, now: u64) {
        self.state.run = None;
        if self.skips_overlap && self.due_nanos() <= now {
            self.reschedule(now);
        }
    }

    /// Lists the own chains whose successor alone reaches back over the retention period. The
    /// newest chain has no successor.
    pub(super) fn expired_chains(&self, now: u64) -> Vec<String> {
        let Some(keep_from) = self.retention_nanos.map(|it| now.saturating_sub(it)) else {
            return Vec::new();
        };
        let chains = &self.state.own_chains;
        let pairs = chains.iter().zip(chains.iter().skip(1));
        let expired = pairs.take_while(|(_, next)| next.full_nanos <= keep_from);
        expired.map(|(chain, _)| chain.name.clone()).collect()
    }
}

#[cfg(test)]
mod tests {
    use std::fmt::Write as _;

    use expect_test::expect;

    use super::*;

    const MINUTE: u64 = 60_000_000_000;

    /// An hourly schedule with a full backup every third hour and a deadline of 90 minutes.
    fn hourly() -> Schedule {
        let mut schedule = Schedule {
            recurrence: "@hourly".to_owned(),
            full_recurrence: Some("0 */3 * * *".to_owned()),
            deadline_nanos: 90 * MINUTE,
            ..Schedule::default()
        };
        schedule.reschedule(0);
        schedule
    }

    /// Lists the steps of each minute until `end`. A job has its launch minute as its id, and
    /// `outcome` gives its state from the id and its age in minutes.
    fn trace(mut schedule: Schedule, end: u64, outcome: fn(u64, u64) -> &'static str) -> String {
        let (limits, mut out) = (Limits::default(), String::new());
        let (mut backup, mut canceled) = (BackupInfo::default(), None);
        for minute in 0..end {
            let run = schedule.state.run.map(|it| it.job.cast_unsigned());
            let job = match run.map(|id| outcome(id, minute - id)) {
                Some(_) if canceled == run => JobState::Failed("canceled".to_owned()),
                Some("active") => JobState::Active,
                Some("ok") => JobState::Succeeded(backup.clone()),
                Some("failed") => JobState::Failed("failed".to_owned()),
                _ => JobState::Missing,
            };
            let (now, new_job) = (minute * MINUTE, minute.cast_signed());
            let Some(step) = schedule.decide(&Observed { now, job, new_job, limits: &limits })
            else {
                continue;
            };
            write!(out, "{minute}: {step:?}").unwrap();
            match step {
                Step::Launch(id) => {
                    backup.incremental = schedule.state.chain.is_some();
                    backup.chain = schedule.state.chain.clone().unwrap_or(format!("c{id}"));
                    backup.end_nanos = now;
                    write!(out, " into {}", backup.chain).unwrap();
                }
                Step::Cancel(id) => canceled = Some(id.cast_unsigned()),
                Step::Prune(names) => drop(schedule.state.own_chains.drain(..names.len())),
                Step::CountFailure(_) | Step::Audit(_) => {}
            }
            out.push('\n');
        }
        out
    }

    #[test]
    fn a_failed_incremental_backup_leads_to_a_full_one() {
        let outcome = |id, _| if id == 240 { "failed" } else { "ok" };
        expect![[r#"
            60: Launch(60) into c60
            120: Launch(120) into c60
            180: Launch(180) into c180
            240: Launch(240) into c180
            300: Launch(300) into c300
            360: Launch(360) into c360
            420: Launch(420) into c360
        "#]]
        .assert_eq(&trace(hourly(), 430, outcome));
    }

    #[test]
    fn a_failure_retries_or_pauses_on_request() {
        let outcome = |id, _| if id == 60 { "failed" } else { "ok" };
        let with = |it: OnFailure| Schedule { on_failure: it.into(), ..hourly() };
        expect![[r#"
            60: Launch(60) into c60
            62: Launch(62) into c62
            120: Launch(120) into c62
        "#]]
        .assert_eq(&trace(with(OnFailure::Retry), 130, outcome));
        expect![[r#"
            60: Launch(60) into c60
        "#]]
        .assert_eq(&trace(with(OnFailure::Pause), 130, outcome));
    }

    #[test]
    fn a_stuck_backup_is_canceled_and_the_missed_run_waits_or_is_skipped() {
        let outcome = |id, _| if id == 60 { "active" } else { "ok" };
        expect![[r#"
            60: Launch(60) into c60
            150: Cancel(60)
            151: CountFailure(60)
            152: Launch(152) into c152
            180: Launch(180) into c180
        "#]]
        .assert_eq(&trace(hourly(), 190, outcome));
        let skipping = Schedule { skips_overlap: true, ..hourly() };
        expect![[r#"
            60: Launch(60) into c60
            150: Cancel(60)
            151: CountFailure(60)
            180: Launch(180) into c180
        "#]]
        .assert_eq(&trace(skipping, 190, outcome));
    }

    #[test]
    fn a_run_without_a_job_is_launched_again_under_the_same_id() {
        let outcome = |_, age| if age < 2 { "missing" } else { "ok" };
        expect![[r#"
            60: Launch(60) into c60
            61: Launch(60) into c60
        "#]]
        .assert_eq(&trace(hourly(), 70, outcome));
    }

    #[test]
    fn retention_keeps_a_chain_until_the_next_covers_the_period() {
        let schedule = || Schedule { retention_nanos: Some(90 * MINUTE), ..hourly() };
        expect![[r#"
            60: Launch(60) into c60
            120: Launch(120) into c60
            180: Launch(180) into c180
            240: Launch(240) into c180
            270: Prune(["c60"])
            300: Launch(300) into c180
            360: Launch(360) into c360
            420: Launch(420) into c360
            450: Prune(["c180"])
        "#]]
        .assert_eq(&trace(schedule(), 460, |_, _| "ok"));
        let failing = trace(schedule(), 2000, |id, _| if id == 60 { "ok" } else { "failed" });
        assert!(!failing.contains("Prune"), "{failing}");
    }

    #[test]
    fn a_forgotten_chain_is_reported() {
        let limits = Limits { schedule_chains: 2, ..Limits::default() };
        let mut schedule = Schedule { retention_nanos: Some(MINUTE), ..hourly() };
        for chain in ["a", "b", "c"].map(str::to_owned) {
            schedule.succeed(&BackupInfo { chain, ..BackupInfo::default() }, 0, &limits);
        }
        assert_eq!(schedule.state.prune_error.unwrap(), "too many chains: a will not be deleted");
    }
}
