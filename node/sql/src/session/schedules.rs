//! CREATE, PAUSE, RESUME and DROP SCHEDULE.

use crdb_keys::nanos;
use crdb_settings::Version;
use crdb_sql_backup::{Arguments, OnFailure, Schedule, Targets};
use crdb_sql_plan::analyze::Params;
use crdb_sqlfront::ast::{
    Backup, BackupOptions, BackupStatement, CancelIds, CreateSchedule, FullBackup, ScheduleCommand,
};
use crdb_value::{Datum, Interval, Result, Row, SqlError, SqlState, SqlType};

use super::{CancelFlag, ExecResult, Notice, Session};
use crate::tables::backups::time;

fn invalid(option: &str, expected: &str) -> SqlError {
    SqlError::new(SqlState::INVALID_PARAMETER_VALUE, format!("{option} must be {expected}"))
}

/// Returns an option that is an interval, in nanoseconds.
fn duration(arguments: Arguments<'_>, options: &BackupOptions, name: &str) -> Result<Option<u64>> {
    let parse = |text: String| {
        let Interval { months, days, micros } = Interval::parse(&text, false).ok()?;
        // The longest years and months, so that a retention never ends early.
        let days =
            (months / 12).checked_mul(366)?.checked_add(months % 12 * 31)?.checked_add(days)?;
        let micros = u64::try_from(Interval { months: 0, days, micros }.total_micros()).ok()?;
        micros.checked_mul(1000).filter(|nanos| *nanos > 0)
    };
    let refused = || invalid(name, "a positive interval, such as '7 days'");
    arguments.option(options, name)?.map(|text| parse(text).ok_or_else(refused)).transpose()
}

fn skips_overlap(value: &str) -> Result<bool> {
    match value.to_lowercase().as_str() {
        "wait" => Ok(false),
        "skip" => Ok(true),
        "start" => Err(SqlError::unsupported("on_previous_running = 'start'")
            .with_hint("The backups of a chain run one after the other. Use 'wait' or 'skip'.")),
        _ => Err(invalid("on_previous_running", "'wait' or 'skip'")),
    }
}

fn on_failure(value: &str) -> Result<OnFailure> {
    match value.to_lowercase().as_str() {
        "reschedule" => Ok(OnFailure::Reschedule),
        "retry" => Ok(OnFailure::Retry),
        "pause" => Ok(OnFailure::Pause),
        _ => Err(invalid("on_execution_failure", "'reschedule', 'retry' or 'pause'")),
    }
}

/// Applies the schedule options that a statement gives.
pub(super) fn set_options(
    it: &mut Schedule,
    args: Arguments<'_>,
    options: &BackupOptions,
) -> Result<()> {
    if let Some(value) = args.option(options, "on_previous_running")? {
        it.skips_overlap = skips_overlap(&value)?;
    }
    if let Some(value) = args.option(options, "on_execution_failure")? {
        it.on_failure = on_failure(&value)?.into();
    }
    it.deadline_nanos = duration(args, options, "deadline")?.unwrap_or(it.deadline_nanos);
    it.retention_nanos = match args.option(options, "retention")? {
        Some(value) if value.eq_ignore_ascii_case("forever") => None,
        _ => duration(args, options, "retention")?.or(it.retention_nanos),
    };
    Ok(())
}

/// Returns the result of CREATE SCHEDULE and ALTER BACKUP SCHEDULE.
pub(super) fn schedule_row(schedule: Schedule) -> Row {
    let is_paused = schedule.state.is_paused;
    vec![
        Datum::Int(schedule.id),
        Datum::text(schedule.label.as_str()),
        Datum::text(if is_paused { "PAUSED" } else { "ACTIVE" }),
        if is_paused { Datum::Null } else { time(schedule.due_nanos()) },
        Datum::text(schedule.recurrence),
        Datum::text(schedule.command),
    ]
}

impl Session {
    pub(super) async fn create_schedule(
        &self,
        create: &CreateSchedule,
        params: Params<'_>,
    ) -> Result<ExecResult> {
        let (node, arguments) = (&self.info.node, self.backup_arguments(params));
        let mut schedule = self.new_schedule(create, arguments).await?;
        let first_run = arguments.option(&create.options, "first_run")?;
        schedule.set_first_run(first_run.map(|it| self.first_run(&it)).transpose()?)?;
        node.require_version(Version::BACKUPS, "schedules").await?;
        // A schedule that the user cannot see must not leave it without backups.
        let rights = &self.info.env.rights;
        let is_same = |it: &Schedule| {
            create.if_not_exists && it.label == schedule.label && rights.is_member(it.owner)
        };
        let exists =
            create.if_not_exists && self.services.backups.schedules().await?.iter().any(is_same);
        let take_over =
            create.backup.options.has("take_over") || create.options.has("ignore_existing_backups");
        let notices = match exists {
            true => Vec::new(),
            false => Box::pin(self.services.backups.check_schedule(&schedule, take_over)).await?,
        };
        let event = self.audit_event("create_schedule", &create.to_string());
        let event = event.with("ScheduleID", schedule.id.to_string());
        if exists || !self.services.backups.create_schedule(&schedule, &is_same, &event).await? {
            let notice = format!("schedule \"{}\" already exists, skipping", schedule.label);
            return Ok(ExecResult { notices: vec![Notice::new(notice)], ..ExecResult::default() });
        }
        let notices = notices.into_iter().map(Notice::new).collect();
        Ok(ExecResult { rows: vec![schedule_row(schedule)], notices, ..ExecResult::default() })
    }

    /// Builds the record of a schedule, and fails if its objects or its destination are invalid.
    async fn new_schedule(&self, create: &CreateSchedule, args: Arguments<'_>) -> Result<Schedule> {
        let (node, backup, options) = (&self.info.node, &create.backup, &create.options);
        self.services
            .backups
            .open_collection(&args.collection(&backup.collection, &backup.options).await?)
            .await?;
        let catalog = self.info.pin_catalog().await?.data();
        let targets = Targets::new(&backup.targets, &self.info.env.path, &catalog)?;
        targets.check(&self.info.env.rights, &catalog)?;
        targets.scope(&catalog)?;
        let (now, recurrence) = (node.clock.wall_nanos(), args.text(&create.recurring)?);
        let label = create.label.as_ref().map(|it| args.text(it)).transpose()?;
        let mut schedule = Schedule {
            id: node.env.unique_row_id(),
            label: label.unwrap_or_else(|| "BACKUP".to_owned()),
            owner: self.info.env.rights.role()?,
            created_nanos: now,
            command: Backup { collection: args.bound(&backup.collection)?, ..backup.clone() }
                .to_string(),
            targets,
            uris: args.uris(&backup.collection)?,
            passphrase: args.passphrase(&backup.options)?,
            revision_history: backup.options.has("revision_history"),
            full_recurrence: match &create.full {
                None => Schedule::default_full_recurrence(&recurrence, now),
                Some(FullBackup::Always) => None,
                Some(FullBackup::Cron(cron)) => Some(args.text(cron)?),
            },
            recurrence,
            deadline_nanos: nanos(node.limits.schedule_deadline),
            ..Schedule::default()
        };
        set_options(&mut schedule, args, options).map(|()| schedule)
    }

    fn first_run(&self, text: &str) -> Result<u64> {
        let refused = || invalid("first_run", "'now' or a timestamp");
        match Datum::decode_text(SqlType::TimestampTz, text, self.format_settings()) {
            Ok(Datum::TimestampTz(time)) => {
                let micros = u64::try_from(time.micros()).ok();
                micros.and_then(|it| it.checked_mul(1000)).ok_or_else(refused)
            }
            _ => Err(refused()),
        }
    }

    /// Applies a command to schedules, and stops at the first failure.
    pub(super) async fn control_schedules(
        &mut self,
        statement: &BackupStatement,
        (command, ids): (ScheduleCommand, &CancelIds),
        params: Params<'_>,
        cancel: &CancelFlag,
    ) -> Result<ExecResult> {
        let ids = self.evaluate_ids(ids, "schedule", params, cancel).await?;
        let kind = match command {
            ScheduleCommand::Pause => "pause_schedule",
            ScheduleCommand::Resume => "resume_schedule",
            ScheduleCommand::Drop => "drop_schedule",
        };
        for id in &ids {
            let event = self.audit_event(kind, &statement.to_string());
            let event = event.with("ScheduleID", id.to_string());
            self.services
                .backups
                .control_schedule(*id, command, &self.info.env.rights, &event)
                .await?;
        }
        Ok(ExecResult {
            tag: format!("{} {}", statement.tag(), ids.len()),
            ..ExecResult::default()
        })
    }
}
