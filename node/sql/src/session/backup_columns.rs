//! The result columns of the statements on backups.

use crdb_sql_plan::physical::Column;
use crdb_sqlfront::ast::{Backup, BackupStatement, Restore};
use crdb_value::SqlType as S;

/// The result of a job that has succeeded. `index_entries` is always NULL.
const JOB_COLUMNS: [(&str, S); 6] = [
    ("job_id", S::Int8),
    ("status", S::Text),
    ("fraction_completed", S::Float8),
    ("rows", S::Int8),
    ("index_entries", S::Int8),
    ("bytes", S::Int8),
];

const SCHEDULE_COLUMNS: [(&str, S); 6] = [
    ("schedule_id", S::Int8),
    ("label", S::Text),
    ("status", S::Text),
    ("first_run", S::TimestampTz),
    ("schedule", S::Text),
    ("backup_stmt", S::Text),
];

/// Returns the result columns of a statement on backups, or `None` if it has none.
pub(super) fn columns(statement: &BackupStatement) -> Option<Vec<Column>> {
    let list: &[(&str, S)] = match statement {
        BackupStatement::Backup(Backup { options, .. })
        | BackupStatement::Restore(Restore { options, .. }) => match options.has("detached") {
            true => &[("job_id", S::Int8)],
            false => &JOB_COLUMNS,
        },
        BackupStatement::CreateSchedule(_) | BackupStatement::AlterSchedule(..) => {
            &SCHEDULE_COLUMNS
        }
        _ => return None,
    };
    Some(list.iter().map(|(name, ty)| Column::new(*name, *ty)).collect())
}
