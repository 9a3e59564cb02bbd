//! The schema changes that lock their relation even outside a transaction, as in PostgreSQL.
//!
//! Online, they would take effect before the open transactions have ended. None of them reads rows,
//! so the lock is short once it is granted. But an ALTER TABLE is atomic, so its other actions run
//! under the lock too, even those that read or rewrite the table.

use crdb_sqlfront::ast::{
    AlterTableAction as Action, ColumnChange, DropBehavior, RelationChange, Statement,
    TypeStatement, ViewStatement,
};

use super::Session;

/// Whether the next step of a migration, such as a copy or a backfill, relies on the end of the
/// transactions that began before an action.
fn is_fence(action: &Action) -> bool {
    match action {
        Action::RenameColumn(..) | Action::AddConstraint { not_valid: true, .. } => true,
        Action::AlterColumn(_, change) => matches!(
            **change,
            ColumnChange::SetDefault(_)
                | ColumnChange::DropDefault
                | ColumnChange::AddIdentity(_)
                | ColumnChange::SetIdentity { .. }
                | ColumnChange::DropIdentity { .. }
                | ColumnChange::DropExpression { .. }
        ),
        _ => false,
    }
}

/// Whether an action that runs online takes effect before `lock_timeout` can stop it.
fn outruns_timeout(action: &Action) -> bool {
    match action {
        Action::DropColumn { .. }
        | Action::DropConstraint { .. }
        | Action::RenameConstraint(..) => true,
        Action::AlterColumn(_, change) => matches!(**change, ColumnChange::DropNotNull),
        _ => false,
    }
}

/// Whether a statement can change a view that an open transaction has read.
fn changes_view(statement: &ViewStatement) -> bool {
    match statement {
        ViewStatement::Create(create) => create.or_replace,
        ViewStatement::Alter { .. }
        | ViewStatement::AlterMaterialized { .. }
        | ViewStatement::Drop { .. } => true,
        ViewStatement::CreateMaterialized { .. } | ViewStatement::Refresh(_) => false,
    }
}

impl Session {
    /// Whether a statement has to run in a transaction of its own.
    pub(super) fn needs_table_lock(&self, statement: &Statement) -> bool {
        // An online drop waits afterwards, when a timeout can no longer undo it.
        let has_timeout = !self.lock_timeout.is_zero();
        let locks = match statement {
            Statement::AlterRelation(alter) => matches!(alter.change, RelationChange::Rename(_)),
            Statement::SetSchema(_) | Statement::DropSequence(_) | Statement::Policy(_) => true,
            Statement::View(view) => changes_view(view),
            Statement::Type(ty) => {
                matches!(**ty, TypeStatement::Drop { behavior: DropBehavior::Cascade, .. })
            }
            Statement::AlterTable(alter) => {
                alter.actions.iter().any(|it| is_fence(it) || has_timeout && outruns_timeout(it))
            }
            // Online, the first indexes would stay dropped if a later one fails.
            Statement::DropIndex(drop) => drop.names.len() > 1 || has_timeout && !drop.concurrently,
            Statement::DropTable(_) | Statement::AlterSequence(_) => has_timeout,
            // It takes a lock for each object, which is much slower than the online drop.
            Statement::DropSchema(drop) => has_timeout && drop.behavior == DropBehavior::Cascade,
            _ => false,
        };
        locks && self.txn.is_none() && self.info.env.dialect.rules().has_postgres_locks
    }
}
