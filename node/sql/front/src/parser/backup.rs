//! Parsing of BACKUP and RESTORE, and of the statements on external connections and schedules.

use super::backup_argument::{
    KnownOptions, PASSPHRASE, argument, chain, collection, name, options, options_with_names,
    plain, required_chain, with_options,
};
use super::cursor::Cursor;
use crate::ast::{
    Argument, Backup, BackupOptions, BackupStatement, BackupTargets, CancelIds, CreateSchedule,
    Expr, FullBackup, Restore, ScheduleChange, ScheduleCommand, Statement, TablePattern,
};
use crate::error::{ParseError, Result};
use crate::lexer::Token;

const BACKUP_OPTIONS: KnownOptions = KnownOptions {
    flags: &["detached", "revision_history", "take_over"],
    values: &[PASSPHRASE],
    unsupported: &[
        "execution",
        "include_all_virtual_clusters",
        "incremental_location",
        "kms",
        "strict",
        "updates_cluster_monitoring_metrics",
    ],
};

const RESTORE_OPTIONS: KnownOptions = KnownOptions {
    flags: &[
        "detached",
        "grants",
        "skip_localities_check",
        "skip_missing_foreign_keys",
        "skip_missing_policies",
        "skip_missing_sequences",
        "skip_missing_views",
        "skip_zone_configs",
        "verify",
    ],
    values: &[PASSPHRASE, "into_db", "new_db_name", "new_table_name"],
    unsupported: &[
        "debug_pause_on",
        "execution",
        "experimental",
        "incremental_location",
        "kms",
        "remove_regions",
        "schema_only",
        "skip_missing_sequence_owners",
        "skip_missing_udfs",
        "unsafe_restore_incompatible_version",
        "verify_backup_table_data",
        "virtual_cluster_name",
    ],
};

const SCHEDULE_OPTIONS: KnownOptions = KnownOptions {
    flags: &["ignore_existing_backups"],
    values: &["deadline", "first_run", "on_execution_failure", "on_previous_running", "retention"],
    unsupported: &["updates_cluster_last_backup_time_metric"],
};

const DROP_OPTIONS: KnownOptions =
    KnownOptions { flags: &["force"], values: &[PASSPHRASE], unsupported: &[] };

const ALTERED_BACKUP_OPTIONS: KnownOptions =
    KnownOptions { flags: &["revision_history"], ..BACKUP_OPTIONS };

const ALTERED_SCHEDULE_OPTIONS: KnownOptions = KnownOptions {
    values: &["deadline", "on_execution_failure", "on_previous_running", "retention"],
    ..SCHEDULE_OPTIONS
};

/// Whether a statement on backups is next.
pub(super) fn is_next(cursor: &Cursor<'_>) -> bool {
    let (verb, object) = (cursor.peek_word(), cursor.peek_nth_word(1));
    matches!(
        (verb.as_deref().unwrap_or_default(), object.as_deref().unwrap_or_default()),
        ("BACKUP" | "RESTORE", _)
            | ("CREATE" | "ALTER" | "DROP", "EXTERNAL")
            | ("ALTER" | "DROP", "BACKUP")
            | ("CREATE", "SCHEDULE")
            | ("PAUSE" | "RESUME" | "DROP", "SCHEDULE" | "SCHEDULES")
    )
}

/// Parses a statement on backups.
pub(super) fn statement(cursor: &mut Cursor<'_>) -> Result<Statement> {
    let statement = if cursor.eat_word("BACKUP") {
        BackupStatement::Backup(backup(cursor)?)
    } else if cursor.eat_word("RESTORE") {
        BackupStatement::Restore(restore(cursor)?)
    } else if cursor.eat_words(&["CREATE", "SCHEDULE"]) {
        BackupStatement::CreateSchedule(create_schedule(cursor)?)
    } else if cursor.eat_words(&["DROP", "BACKUP"]) {
        drop_chain(cursor)?
    } else if cursor.eat_words(&["ALTER", "BACKUP"]) {
        alter_schedule(cursor)?
    } else if cursor.peek_nth_word(1).as_deref() == Some("EXTERNAL") {
        connection(cursor)?
    } else {
        control_schedules(cursor)?
    };
    Ok(Statement::Backup(Box::new(statement)))
}

fn backup(cursor: &mut Cursor<'_>) -> Result<Backup> {
    let (targets, pos) = (targets(cursor, &["INTO", "TO"])?, cursor.pos());
    if cursor.eat_word("TO") {
        let hint = Some("Use BACKUP INTO.".to_owned());
        return Err(ParseError { hint, ..ParseError::unsupported("BACKUP TO", pos) });
    }
    cursor.expect_word("INTO")?;
    let (chain, collection, as_of) = (chain(cursor)?, collection(cursor)?, as_of(cursor)?);
    Ok(Backup {
        targets,
        chain,
        collection,
        as_of,
        options: with_options(cursor, &BACKUP_OPTIONS)?,
    })
}

fn restore(cursor: &mut Cursor<'_>) -> Result<Restore> {
    let pos = cursor.pos();
    if cursor.eat_words(&["SYSTEM", "USERS"]) {
        return Err(ParseError::unsupported("RESTORE SYSTEM USERS", pos));
    }
    let targets = targets(cursor, &["FROM"])?;
    cursor.expect_word("FROM")?;
    let (chain, collection, as_of) = (required_chain(cursor)?, collection(cursor)?, as_of(cursor)?);
    let options = with_options(cursor, &RESTORE_OPTIONS)?;
    Ok(Restore { targets, chain, collection, as_of, options })
}

fn drop_chain(cursor: &mut Cursor<'_>) -> Result<BackupStatement> {
    let (if_exists, chain) = (cursor.eat_words(&["IF", "EXISTS"]), argument(cursor, plain)?);
    cursor.expect_word("IN")?;
    let (collection, options) = (collection(cursor)?, with_options(cursor, &DROP_OPTIONS)?);
    Ok(BackupStatement::DropChain { if_exists, chain, collection, options })
}

/// Parses the objects before one of the words `ends`.
fn targets(cursor: &mut Cursor<'_>, ends: &[&str]) -> Result<BackupTargets> {
    if cursor.peek_word().is_some_and(|word| ends.contains(&word.as_str())) {
        return Ok(BackupTargets::Cluster);
    }
    if cursor.eat_word("DATABASE") {
        return cursor.comma_separated(Cursor::ident).map(BackupTargets::Databases);
    }
    cursor.eat_word("TABLE");
    cursor.comma_separated(table_pattern).map(BackupTargets::Tables)
}

fn table_pattern(cursor: &mut Cursor<'_>) -> Result<TablePattern> {
    let mut parts = Vec::new();
    loop {
        if cursor.eat(Token::Star) {
            return Ok(TablePattern { parts, is_wildcard: true });
        }
        parts.push(if parts.is_empty() { cursor.ident()? } else { cursor.any_ident()? });
        if parts.len() == 3 || !cursor.eat(Token::Period) {
            return Ok(TablePattern { parts, is_wildcard: false });
        }
    }
}

fn as_of(cursor: &mut Cursor<'_>) -> Result<Option<Expr>> {
    cursor.eat_words(&["AS", "OF", "SYSTEM", "TIME"]).then(|| cursor.expr()).transpose()
}

/// Parses CREATE, ALTER or DROP EXTERNAL CONNECTION.
fn connection(cursor: &mut Cursor<'_>) -> Result<BackupStatement> {
    let verb = cursor.peek_word().unwrap_or_default();
    cursor.next();
    cursor.expect_word("EXTERNAL")?;
    cursor.expect_word("CONNECTION")?;
    if verb == "DROP" {
        let if_exists = cursor.eat_words(&["IF", "EXISTS"]);
        return Ok(BackupStatement::DropConnection { if_exists, name: name(cursor)? });
    }
    let if_not_exists = verb == "CREATE" && cursor.eat_words(&["IF", "NOT", "EXISTS"]);
    let name = name(cursor)?;
    cursor.expect_word("AS")?;
    let uri = argument(cursor, Argument::Uri)?;
    Ok(match verb.as_str() {
        "CREATE" => BackupStatement::CreateConnection { if_not_exists, name, uri },
        _ => BackupStatement::AlterConnection { name, uri },
    })
}

fn create_schedule(cursor: &mut Cursor<'_>) -> Result<CreateSchedule> {
    let if_not_exists = cursor.eat_words(&["IF", "NOT", "EXISTS"]);
    let is_labeled = if_not_exists || cursor.peek_word().as_deref() != Some("FOR");
    let label = is_labeled.then(|| name(cursor)).transpose()?;
    cursor.expect_word("FOR")?;
    let pos = cursor.pos();
    if cursor.eat_word("CHANGEFEED") {
        return Err(ParseError::unsupported("CREATE SCHEDULE FOR CHANGEFEED", pos));
    }
    cursor.expect_word("BACKUP")?;
    let backup = backup(cursor)?;
    if backup.chain.is_some() || backup.as_of.is_some() {
        let message = "a schedule chooses the subdirectory and the time of each backup itself";
        return Err(ParseError::syntax(message, pos));
    }
    cursor.expect_word("RECURRING")?;
    let recurring = argument(cursor, plain)?;
    let full = match cursor.eat_words(&["FULL", "BACKUP"]) {
        false => None,
        true if cursor.eat_word("ALWAYS") => Some(FullBackup::Always),
        true => Some(FullBackup::Cron(argument(cursor, plain)?)),
    };
    let options = match cursor.eat_words(&["WITH", "SCHEDULE", "OPTIONS"]) {
        true => options(cursor, &SCHEDULE_OPTIONS)?,
        false => BackupOptions::default(),
    };
    Ok(CreateSchedule { if_not_exists, label, backup, recurring, full, options })
}

fn alter_schedule(cursor: &mut Cursor<'_>) -> Result<BackupStatement> {
    if !cursor.eat_word("SCHEDULE") {
        return Err(ParseError::unsupported("ALTER BACKUP", cursor.pos()));
    }
    let id = cursor.expr()?;
    Ok(BackupStatement::AlterSchedule(id, cursor.comma_separated(schedule_changes)?.concat()))
}

/// Parses one clause. `SET WITH` gives a change for each of its options.
fn schedule_changes(cursor: &mut Cursor<'_>) -> Result<Vec<ScheduleChange>> {
    if cursor.eat_word("EXECUTE") {
        let full = cursor.eat_word("FULL");
        cursor.expect_word("IMMEDIATELY")?;
        return Ok(vec![ScheduleChange::Execute { full }]);
    }
    cursor.expect_word("SET")?;
    if cursor.eat_word("WITH") {
        let (options, names) = options_with_names(cursor, &ALTERED_BACKUP_OPTIONS)?;
        let change = |name| match options.value(name) {
            Some(passphrase) => ScheduleChange::Passphrase(passphrase.clone()),
            None => ScheduleChange::RevisionHistory(options.has(name)),
        };
        return Ok(names.into_iter().map(change).collect());
    }
    Ok(vec![if cursor.eat_word("LABEL") {
        ScheduleChange::Label(name(cursor)?)
    } else if cursor.eat_word("INTO") {
        ScheduleChange::Into(collection(cursor)?)
    } else if cursor.eat_word("RECURRING") {
        ScheduleChange::Recurring(argument(cursor, plain)?)
    } else if cursor.eat_words(&["FULL", "BACKUP"]) {
        let cron = (!cursor.eat_word("ALWAYS")).then(|| argument(cursor, plain));
        ScheduleChange::FullBackup(cron.transpose()?)
    } else if cursor.eat_words(&["SCHEDULE", "OPTION"])
        || cursor.eat_words(&["SCHEDULE", "OPTIONS"])
    {
        ScheduleChange::Options(options(cursor, &ALTERED_SCHEDULE_OPTIONS)?)
    } else {
        return cursor.syntax_here();
    }])
}

fn control_schedules(cursor: &mut Cursor<'_>) -> Result<BackupStatement> {
    let command = match cursor.peek_word().as_deref() {
        Some("PAUSE") => ScheduleCommand::Pause,
        Some("RESUME") => ScheduleCommand::Resume,
        _ => ScheduleCommand::Drop,
    };
    cursor.next();
    let ids = if cursor.eat_word("SCHEDULES") {
        CancelIds::Query(cursor.top_query()?)
    } else {
        cursor.expect_word("SCHEDULE")?;
        CancelIds::One(cursor.expr()?)
    };
    Ok(BackupStatement::ControlSchedules(command, ids))
}
