//! The changes that would set a partitioned table and its partitions apart, and are refused.

use crdb_settings::Dialect;
use crdb_sql_catalog::{CatalogData, ColumnDesc, LockMode, TableDesc};
use crdb_sql_runtime::catalog_cache::Snapshot;
use crdb_sql_runtime::context::SessionInfo;
use crdb_sql_runtime::kv::retry_error;
use crdb_sqlfront::ast::{AlterTableAction as Action, ColumnChange, Ident, TableConstraint};
use crdb_value::{Result, SqlError, SqlState};

pub(super) fn invalid(message: impl Into<String>) -> SqlError {
    SqlError::new(SqlState::INVALID_TABLE_DEFINITION, message)
}

/// Checks any edit of a table from `old` to `new`. That of a partitioned table must be in a
/// transaction that has locked it, and will pass the change on.
pub(super) fn check_edit(
    info: &SessionInfo,
    snapshot: &Snapshot,
    (old, new): (&TableDesc, &TableDesc),
) -> Result<()> {
    if new.elements.home != old.elements.home {
        old.refuse_declarative_partitioning("LOCALITY")?;
    }
    let shape = |it: &ColumnDesc| (it.name.clone(), it.spec, it.nullable);
    let is_redefined = new.elements.is_changing()
        || !new.columns.iter().map(shape).eq(old.columns.iter().map(shape))
        || !new.elements.oids().eq(old.elements.oids());
    let is_locked = || {
        snapshot.published().table_by_id(old.id).is_none()
            || info
                .schema_txn()
                .is_some_and(|it| it.state.lock().has_lock(old.id, LockMode::Changes))
    };
    if old.is_partitioned_table() && is_redefined && !is_locked() {
        return Err(retry_error("the table has been replaced with a partitioned one"));
    }
    Ok(())
}

/// Fails if an action drops or converts a column of the partition key.
pub(super) fn check_key_kept(table: &TableDesc, action: &Action) -> Result<()> {
    let (verb, name) = match action {
        Action::DropColumn { name, .. } => ("drop", name.as_str()),
        Action::AlterColumn(name, change) if matches!(**change, ColumnChange::Type { .. }) => {
            ("alter", name.as_str())
        }
        _ => return Ok(()),
    };
    let key = table.partition_key().map(|it| &it.columns);
    let key = key.or(table.partition_of().map(|it| &it.columns));
    if key.zip(table.inheritable_column(name)).is_none_or(|(key, (_, it))| !key.contains(&it.id)) {
        return Ok(());
    }
    Err(invalid(format!(
        "cannot {verb} column \"{name}\" because it is part of the partition key of relation \"{}\"",
        table.name
    )))
}

/// Fails if an action on a partition changes what that has inherited.
pub(super) fn check_own_action(
    catalog: &CatalogData,
    table: &TableDesc,
    action: &Action,
) -> Result<()> {
    let Some(parent) = catalog.partitioned_table_of(table) else { return Ok(()) };
    let column = |name: &Ident| parent.inheritable_column(name.as_str()).map(|(_, it)| it);
    let refuse_column = |verb, name: &Ident| match column(name) {
        Some(it) => Err(invalid(format!("cannot {verb} inherited column \"{}\"", it.name))),
        None => Ok(()),
    };
    let refuse_constraint = |verb, name: &Ident| {
        let (name, of) = (name.as_str(), &table.name);
        let mut own = table.shown_constraints(Dialect::CockroachDb).filter(|it| it.name() == name);
        if own.all(|it| catalog.inherited_from(table, it.oid()).is_none()) {
            return Ok(());
        }
        Err(invalid(format!("cannot {verb} inherited constraint \"{name}\" of relation \"{of}\"")))
    };
    match action {
        Action::AddColumn { .. } => {
            Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, "cannot add column to a partition"))
        }
        Action::DropColumn { name, .. } => refuse_column("drop", name),
        Action::RenameColumn(name, _) => refuse_column("rename", name),
        Action::AlterColumn(name, change) => match **change {
            ColumnChange::Type { .. } => refuse_column("alter", name),
            ColumnChange::DropExpression { .. } => {
                refuse_column("drop generation expression from", name)
            }
            ColumnChange::DropNotNull if column(name).is_some_and(|it| !it.nullable) => Err(
                invalid(format!("column \"{}\" is marked NOT NULL in parent table", name.value)),
            ),
            _ => Ok(()),
        },
        Action::DropConstraint { name, .. } => refuse_constraint("drop", name),
        Action::AlterConstraint(name, _) => refuse_constraint("alter", name),
        Action::RenameConstraint(name, _) if has_check(table, name) => {
            refuse_constraint("rename", name)
        }
        Action::AddUsingIndex { .. } | Action::AlterPrimaryKey(..) => {
            table.refuse_declarative_partitioning("USING INDEX or ALTER PRIMARY KEY")
        }
        _ => Ok(()),
    }
}

pub(super) fn has_check(table: &TableDesc, name: &Ident) -> bool {
    table.elements.checks.iter().any(|it| it.name == name.value)
}

/// Fails if the index `name` of a partition implements one of its partitioned table.
pub(super) fn check_own_index(catalog: &CatalogData, table: &TableDesc, name: &str) -> Result<()> {
    let own = table.elements.indexes.iter().find(|it| it.name == name);
    let inherited = own.and_then(|it| catalog.shown_index(catalog.inherited_from(table, it.oid)?));
    let Some((_, inherited)) = inherited else { return Ok(()) };
    let message = format!("cannot drop index {name} because index {} requires it", inherited.name);
    Err(SqlError::new(SqlState::DEPENDENT_OBJECTS, message)
        .with_hint(format!("You can drop index {} instead.", inherited.name)))
}

/// Fails if an action cannot run on a partitioned table. With `only`, it is to leave the partitions
/// as they are.
pub fn check_partitioned_action(
    catalog: &CatalogData,
    (table, only): (&TableDesc, bool),
    action: &Action,
) -> Result<()> {
    let has_partitions = catalog.partitions_of(table.id).next().is_some();
    let needs_partitions = match action {
        Action::AddUsingIndex { .. } | Action::AlterPrimaryKey(..) => {
            return table.refuse_declarative_partitioning("USING INDEX or ALTER PRIMARY KEY");
        }
        Action::AddConstraint { constraint, not_valid } => match **constraint {
            TableConstraint::ForeignKey(_) if only || *not_valid => {
                let verb = if only { "use ONLY for" } else { "add NOT VALID" };
                let message =
                    format!("cannot {verb} foreign key on partitioned table \"{}\"", table.name);
                return Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, message));
            }
            TableConstraint::Check { .. } => true,
            _ => false,
        },
        Action::AddColumn { column, .. } if has_partitions && column.identity.is_some() => {
            return Err(invalid(
                "cannot recursively add identity column to table that has child tables",
            ));
        }
        Action::AlterColumn(_, change) => matches!(
            **change,
            ColumnChange::Type { .. }
                | ColumnChange::DropNotNull
                | ColumnChange::DropExpression { .. }
        ),
        // The keys of the partitions go with that of their table, also with ONLY.
        Action::DropConstraint { name, .. }
        | Action::RenameConstraint(name, _)
        | Action::ValidateConstraint(name) => has_check(table, name),
        Action::Storage(_) => false,
        _ => true,
    };
    if only && has_partitions && needs_partitions {
        return Err(invalid("the change must be made to the partitions too")
            .with_hint("Do not specify the ONLY keyword."));
    }
    Ok(())
}
