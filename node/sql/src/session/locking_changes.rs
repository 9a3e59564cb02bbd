//! The schema changes that lock their relation even outside a transaction, as in PostgreSQL.
//!
//! Online, they would take effect before the open transactions have ended, and so change the
//! meaning of those transactions' names and statements. Changes that only restrict writes, such as
//! a new index or CHECK, stay online. An ALTER TABLE is atomic, so if one action needs the lock,
//! all run under it.

use crdb_sqlfront::ast::{
    AlterTableAction as Action, ColumnChange, DropBehavior, RelationChange, Statement,
    TableConstraint, TypeStatement, ViewStatement,
};

use super::Session;

/// Whether an action can change what the statements of an open transaction read or write.
fn needs_lock(action: &Action) -> bool {
    match action {
        Action::AddColumn { .. }
        | Action::DropColumn { .. }
        | Action::RenameColumn(..)
        | Action::DropConstraint { .. }
        | Action::RenameConstraint(..) => true,
        // The cascades of a foreign key would outlast its failed validation. After NOT VALID, a
        // backfill relies on the end of the earlier writers.
        Action::AddConstraint { constraint, not_valid } => {
            *not_valid || matches!(**constraint, TableConstraint::ForeignKey(_))
        }
        Action::AlterColumn(_, change) => matches!(
            **change,
            ColumnChange::SetDefault(_)
                | ColumnChange::DropDefault
                | ColumnChange::DropNotNull
                | ColumnChange::AddIdentity(_)
                | ColumnChange::SetIdentity { .. }
                | ColumnChange::DropIdentity { .. }
                | ColumnChange::DropExpression { .. }
        ),
        Action::AddUsingIndex { .. }
        | Action::ValidateConstraint(_)
        | Action::AlterConstraint(..)
        | Action::AlterPrimaryKey(..)
        | Action::Storage(_) => false,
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
        // An online change takes effect before a timeout can stop it.
        let has_timeout = !self.lock_timeout.is_zero();
        let locks = match statement {
            Statement::AlterRelation(alter) => matches!(alter.change, RelationChange::Rename(_)),
            Statement::SetSchema(_)
            | Statement::DropTable(_)
            | Statement::DropSequence(_)
            | Statement::Policy(_) => true,
            Statement::DropSchema(drop) => drop.behavior == DropBehavior::Cascade,
            Statement::View(view) => changes_view(view),
            Statement::Type(ty) => {
                matches!(**ty, TypeStatement::Drop { behavior: DropBehavior::Cascade, .. })
            }
            Statement::AlterTable(alter) => alter.actions.iter().any(needs_lock),
            // Online, the first indexes would stay dropped if a later one fails.
            Statement::DropIndex(drop) => drop.names.len() > 1 || has_timeout && !drop.concurrently,
            Statement::AlterSequence(_) => has_timeout,
            _ => false,
        };
        locks && self.txn.is_none() && self.info.env.dialect.rules().has_postgres_locks
    }
}
