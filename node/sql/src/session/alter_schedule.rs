//! ALTER BACKUP SCHEDULE.

use crdb_sql_backup::{Arguments, Schedule};
use crdb_sql_catalog::Need;
use crdb_sql_plan::analyze::Params;
use crdb_sqlfront::ast::{
    Argument, Backup, BackupStatement, CancelIds, CollectionUris, ScheduleChange, Statement,
};
use crdb_value::{Result, SqlError};

use super::schedules::{schedule_row, set_options};
use super::{CancelFlag, ExecResult, Notice, Session};

impl Session {
    pub(super) async fn alter_schedules(
        &mut self,
        statement: &BackupStatement,
        (ids, changes): (&CancelIds, &[ScheduleChange]),
        params: Params<'_>,
        cancel: &CancelFlag,
    ) -> Result<ExecResult> {
        let mut result = ExecResult::default();
        for id in self.evaluate_ids(ids, "schedule", params, cancel).await? {
            let (node, rights) = (&self.info.node, &self.info.env.rights);
            let old = self.services.backups.controlled_schedule(id, rights).await?;
            let (mut new, now) = (old.clone(), node.clock.wall_nanos());
            let catalog = node.catalog().pin().await?.data();
            old.targets.check(rights, &catalog)?;
            if catalog.roles.by_id(old.owner).is_none() {
                rights.check(&[Need::Admin("alter a schedule without an owner")])?;
                new.owner = rights.role()?;
            }
            let arguments = self.backup_arguments(params);
            changes.iter().try_for_each(|change| apply(&mut new, change, arguments, now))?;
            let take_over = changes.iter().any(|change| {
                matches!(change, ScheduleChange::Options(it) if it.has("ignore_existing_backups"))
            });
            self.services
                .backups
                .resolve_collection(&new.uris, new.passphrase.clone(), rights)
                .await?;
            if take_over || (&new.uris, &new.passphrase) != (&old.uris, &old.passphrase) {
                let notices =
                    Box::pin(self.services.backups.check_schedule(&new, take_over)).await?;
                result.notices.extend(notices.into_iter().map(Notice::new));
            }
            let event = self.audit_event("alter_schedule", &statement.to_string());
            let event = event.with("ScheduleID", id.to_string());
            let altered =
                Box::pin(self.services.backups.alter_schedule(&old, &new, &event)).await?;
            result.rows.push(schedule_row(altered));
        }
        Ok(result)
    }
}

fn apply(it: &mut Schedule, change: &ScheduleChange, args: Arguments<'_>, now: u64) -> Result<()> {
    match change {
        ScheduleChange::Label(label) => it.label = args.text(label)?,
        ScheduleChange::Into(uris) => {
            it.uris = args.uris(uris)?;
            let shown: CollectionUris = args.bound(uris)?;
            edit_command(it, |backup| backup.collection = shown)?;
        }
        ScheduleChange::RevisionHistory(is_on) => {
            it.revision_history = *is_on;
            set_command_option(it, "revision_history", is_on.then_some(None))?;
        }
        ScheduleChange::Passphrase(secret) => {
            it.passphrase = Some(args.text(secret)?).filter(|it| !it.is_empty());
            let shown = it.passphrase.is_some().then(|| Some(secret.clone()));
            set_command_option(it, "encryption_passphrase", shown)?;
        }
        ScheduleChange::Recurring(cron) => it.set_recurrence(args.text(cron)?, now)?,
        ScheduleChange::FullBackup(cron) => {
            it.set_full_recurrence(cron.as_ref().map(|it| args.text(it)).transpose()?, now)?;
        }
        ScheduleChange::Options(options) => set_options(it, args, options)?,
        ScheduleChange::Execute { full } => it.run_at(now, *full)?,
    }
    Ok(())
}

/// Replaces an option of the statement that SHOW SCHEDULES shows, or with `None` removes it.
fn set_command_option(
    schedule: &mut Schedule,
    name: &'static str,
    value: Option<Option<Argument>>,
) -> Result<()> {
    edit_command(schedule, |backup| {
        backup.options.0.retain(|(it, _)| *it != name);
        backup.options.0.extend(value.map(|value| (name, value)));
    })
}

fn edit_command(schedule: &mut Schedule, edit: impl FnOnce(&mut Backup)) -> Result<()> {
    let parsed = crdb_sqlfront::parse(&schedule.command).ok().and_then(|mut it| it.pop());
    if let Some(Statement::Backup(statement)) = parsed.map(|it| it.statement)
        && let BackupStatement::Backup(mut backup) = *statement
    {
        edit(&mut backup);
        schedule.command = backup.to_string();
        return Ok(());
    }
    Err(SqlError::internal("the command of a schedule is not a BACKUP"))
}
