//! Creating, listing and controlling schedules.

use bytes::Bytes;
use crdb_backup::Cron;
use crdb_keys::layout;
use crdb_settings::Version;
use crdb_sql_catalog::{Need, Rights, decode_stored, encode_stored};
use crdb_sql_runtime::audit::AuditEvent;
use crdb_sql_runtime::kv::{Batch, retry_error, sql};
use crdb_sqlfront::ast::{JobCommand, ScheduleCommand};
use crdb_value::{Result, SqlError, SqlState};

use super::decide::next_time;
use super::record::Schedule;
use crate::Backups;
use crate::error::backup_error;

const HOUR_NANOS: u64 = 3_600_000_000_000;

fn undefined_schedule(id: i64) -> SqlError {
    SqlError::new(SqlState::UNDEFINED_OBJECT, format!("schedule {id} does not exist"))
}

impl Schedule {
    /// Returns the cron expression of the full backups for a statement that has none: daily for
    /// runs that are an hour apart at most, weekly for a day, and otherwise none.
    pub fn default_full_recurrence(recurrence: &str, now: u64) -> Option<String> {
        let first = next_time(recurrence, now);
        match next_time(recurrence, first).saturating_sub(first).div_ceil(HOUR_NANOS) {
            ..=1 => Some("@daily".to_owned()),
            2..=24 => Some("@weekly".to_owned()),
            _ => None,
        }
    }

    /// Checks the cron expressions, and sets the time of the first run.
    pub fn set_first_run(&mut self, first_run: Option<u64>) -> Result<()> {
        for text in self.full_recurrence.iter().chain([&self.recurrence]) {
            Cron::parse(text).map_err(backup_error)?;
        }
        self.reschedule(self.created_nanos);
        if let Some(first) = first_run {
            (self.state.next_run_nanos, self.state.next_full_nanos) = (first, first);
        }
        Ok(())
    }
}

impl Backups {
    /// Lists the schedules, oldest first.
    pub async fn schedules(&self) -> Result<Vec<Schedule>> {
        Ok(self.stored_schedules().await?.into_iter().map(|(schedule, _)| schedule).collect())
    }

    /// Lists the schedules with their stored bytes.
    pub(super) async fn stored_schedules(&self) -> Result<Vec<(Schedule, Bytes)>> {
        let (mut spans, mut all) = (vec![layout::schedule_span()], Vec::new());
        while let Some(span) = spans.pop() {
            let mut batch = Batch::new();
            batch.scan(&span, self.node.limits.scan_rows, self.node.limits.scan_bytes, false);
            for row in
                sql(self.node.kv.send(batch, None, None).await)?.page(0)?.into_rows(&mut spans)
            {
                all.push((decode_stored(&row.value, "schedule")?, row.value));
            }
        }
        Ok(all)
    }

    /// Stores a new schedule. Returns false instead if `is_same` holds for an existing one.
    pub async fn create_schedule(
        &self,
        schedule: &Schedule,
        is_same: &(dyn Fn(&Schedule) -> bool + Sync),
        event: &AuditEvent,
    ) -> Result<bool> {
        self.node.require_version(Version::BACKUPS, "schedules").await?;
        for _ in 0..self.node.limits.schema_change_tries {
            // Read before the list, so that the write fails if the list has missed a schedule.
            let mut batch = Batch::new();
            batch.get(layout::newest_schedule_key());
            let newest = sql(self.node.kv.send(batch, None, None).await)?.value(0)?;
            let all = self.schedules().await?;
            if all.iter().any(is_same) {
                return Ok(false);
            }
            if all.len() >= self.node.limits.schedules {
                let message =
                    format!("a cluster can have at most {} schedules", self.node.limits.schedules);
                return Err(SqlError::new(SqlState::PROGRAM_LIMIT, message));
            }
            let mut batch = Batch::new();
            let id = Bytes::copy_from_slice(&schedule.id.to_be_bytes());
            batch.conditional_put(layout::newest_schedule_key(), id, newest);
            batch.put(layout::schedule_key(schedule.id), encode_stored(schedule));
            if self.node.send_conditional(batch, Some(event)).await? {
                return Ok(true);
            }
        }
        Err(retry_error("too many concurrent changes"))
    }

    /// Applies `edit` to a schedule, and stores it if it changed.
    pub(super) async fn edit_schedule(
        &self,
        id: i64,
        event: Option<&AuditEvent>,
        edit: impl Fn(&mut Schedule),
    ) -> Result<()> {
        self.node
            .edit_key(layout::schedule_key(id), event, |stored| {
                let mut schedule =
                    decode_stored(stored.ok_or_else(|| undefined_schedule(id))?, "schedule")?;
                edit(&mut schedule);
                Ok(Some(encode_stored(&schedule)))
            })
            .await
    }

    /// Returns a schedule, which must be of a role whose privileges the user has.
    pub async fn controlled_schedule(&self, id: i64, rights: &Rights) -> Result<Schedule> {
        let schedule = self.schedules().await?.into_iter().find(|it| it.id == id);
        let schedule = schedule.ok_or_else(|| undefined_schedule(id))?;
        rights.check(&[Need::Member(schedule.owner)])?;
        if schedule.is_restored {
            rights.check(&[Need::Admin("control a schedule that was restored")])?;
        }
        Ok(schedule)
    }

    /// Pauses, resumes or drops a schedule.
    pub async fn control_schedule(
        &self,
        id: i64,
        command: ScheduleCommand,
        rights: &Rights,
        event: &AuditEvent,
    ) -> Result<()> {
        let schedule = self.controlled_schedule(id, rights).await?;
        let resume = |it: &mut Schedule| (it.state.is_paused, it.is_restored) = (false, false);
        match command {
            ScheduleCommand::Pause => {
                self.edit_schedule(id, Some(event), |it| it.state.is_paused = true).await
            }
            ScheduleCommand::Resume => self.edit_schedule(id, Some(event), resume).await,
            ScheduleCommand::Drop => self.drop_schedule(&schedule, event).await,
        }
    }

    /// Drops a schedule with its protection, and cancels its run. Its backups stay.
    async fn drop_schedule(&self, schedule: &Schedule, event: &AuditEvent) -> Result<()> {
        if let Some(run) = schedule.state.run {
            // A job that can no longer be canceled removes its protection itself.
            drop(self.node.jobs.control_job(run.job, JobCommand::Cancel).await);
        }
        let mut batch = Batch::new();
        batch.delete(layout::schedule_key(schedule.id));
        batch.delete(layout::protection_key(schedule.id));
        self.node.send_audited(batch, Some(event)).await
    }
}
