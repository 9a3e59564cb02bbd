//! The schema changes that lock their table even outside a transaction, as in PostgreSQL.
//!
//! Online, they would take effect before the open transactions have ended. None of them reads rows,
//! so the lock is short once it is granted. But an ALTER TABLE is atomic, so its other actions run
//! under the lock too, even those that read or rewrite the table.

use crdb_sqlfront::ast::{AlterTableAction as Action, ColumnChange, RelationChange, Statement};

use super::Session;

/// Whether the next step of a migration, such as a copy or a backfill, relies on the end of the
/// transactions that began before an action.
fn is_fence(action: &Action) -> bool {
    match action {
        Action::RenameColumn(..) | Action::AddConstraint { not_valid: true, .. } => true,
        Action::AlterColumn(_, change) => matches!(
            **change,
            ColumnChange::SetDefault(_) | ColumnChange::DropDefault | ColumnChange::AddIdentity(_)
        ),
        _ => false,
    }
}

fn is_drop(action: &Action) -> bool {
    matches!(action, Action::DropColumn { .. } | Action::DropConstraint { .. })
}

impl Session {
    /// Whether a statement has to run in a transaction of its own.
    pub(super) fn needs_table_lock(&self, statement: &Statement) -> bool {
        // An online drop waits afterwards, when a timeout can no longer undo it.
        let has_timeout = !self.lock_timeout.is_zero();
        let locks = match statement {
            Statement::AlterRelation(alter) => matches!(alter.change, RelationChange::Rename(_)),
            Statement::SetSchema(_) => true,
            Statement::AlterTable(alter) => {
                alter.actions.iter().any(|it| is_fence(it) || has_timeout && is_drop(it))
            }
            Statement::DropIndex(drop) => has_timeout && !drop.concurrently,
            Statement::DropTable(_) => has_timeout,
            _ => false,
        };
        locks && self.txn.is_none() && self.info.env.dialect.rules().has_postgres_locks
    }
}
