//! ATTACH PARTITION and DETACH PARTITION, and the changes that a partitioned table passes on to its
//! partitions. All are steps of a transaction.
//!
//! ```text
//! ATTACH  lock the table, the partition and the default ─▶ validate the last two ─▶ inherit
//! ALTER   lock the table and its partitions ─▶ change the table ─▶ change each partition
//! ```
//!
//! A lock waits for the users of its table and fences their late writes. So the validation sees
//! every row that was written under the old bounds, and later writers know the new ones.

use std::collections::BTreeSet;
use std::sync::Arc;

use crdb_settings::Dialect;
use crdb_sql_catalog::stored_partitions::InheritedElement;
use crdb_sql_catalog::{
    Access, CatalogData, ColumnDesc, LockMode, Rights, TableDesc, TableName, index_oid,
    undefined_table,
};
use crdb_sql_plan::analyze::{
    Inheritance, inherited_primary_key, partition_place, with_primary_key,
};
use crdb_sql_runtime::context::SessionInfo;
use crdb_sqlfront::ast;
use crdb_sqlfront::ast::{AlterTableAction as Action, ColumnChange, DropBehavior, Ident};
use crdb_value::{Result, SqlError, SqlState};

use super::alter::{ElementName, SchemaStatement};
use super::ddl::find_table;
use super::partition_guards::{has_check, invalid};
use super::table_edits::TableEdits;
use super::{SchemaChanger, TxnChanger};

/// The parts of a statement on a partitioned table that decide the changes of its partitions.
#[derive(Clone, Copy, Default)]
pub struct PartitionedChange<'a> {
    /// The actions, if it is an ALTER TABLE.
    pub actions: &'a [Action],
    /// Whether it has ONLY.
    pub only: bool,
    /// Whether it has a drop with CASCADE.
    pub cascades: bool,
}

fn owned_table<'a>(
    catalog: &'a CatalogData,
    rights: &Rights,
    name: &TableName,
) -> Result<&'a Arc<TableDesc>> {
    let table = find_table(catalog, name)?.ok_or_else(|| undefined_table(&name.shown))?;
    table.check(rights, Access::Owner)
}

fn locked_table(catalog: &CatalogData, id: u64) -> Result<&Arc<TableDesc>> {
    catalog.table_by_id(id).ok_or_else(|| SqlError::internal("a locked table does not exist"))
}

/// Lists the ids of the columns of a declared primary key.
fn primary_key_ids(table: &TableDesc) -> Vec<u32> {
    let key = table.declared_key().iter().filter(|_| table.has_primary_key());
    key.filter_map(|part| table.columns.get(part.column)).map(|it| it.id).collect()
}

/// Returns an action on a table, which has changed from `old` to `new`, as one on a partition.
fn passed_on(
    (old, new): (&TableDesc, &TableDesc),
    partition: &TableDesc,
    action: &Action,
) -> Result<Option<Action>> {
    let is_passed = match action {
        Action::AddColumn { column, if_not_exists } => {
            let added = new.inheritable_column(column.name.as_str());
            let added = added.filter(|(_, it)| old.column_by_id(it.id).is_none());
            if column.default.is_none() && added.is_some_and(|(_, it)| !it.sequences.is_empty()) {
                return Err(SqlError::unsupported("adding a serial column to a partitioned table"));
            }
            let mut column = column.clone();
            // The constraints are inherited afterwards.
            (column.primary_key, column.constraints) = (None, Vec::new());
            return Ok(Some(Action::AddColumn { column, if_not_exists: *if_not_exists }));
        }
        Action::AlterConstraint(name, timing) => {
            let key = old.elements.foreign_keys.iter().find(|it| it.name == name.value);
            let oid = key.and_then(|it| partition.partition_of()?.implementation(it.oid));
            let own = partition.elements.foreign_keys.iter().find(|it| Some(it.oid) == oid);
            return Ok(own.map(|it| Action::AlterConstraint(Ident::synthetic(&it.name), *timing)));
        }
        Action::DropColumn { .. } | Action::RenameColumn(..) => true,
        Action::AlterColumn(_, change) => !matches!(
            **change,
            ColumnChange::AddIdentity(_)
                | ColumnChange::SetIdentity { .. }
                | ColumnChange::DropIdentity { .. }
        ),
        Action::DropConstraint { name, .. } | Action::RenameConstraint(name, _) => {
            has_check(old, name)
        }
        Action::ValidateConstraint(name) => has_check(old, name),
        _ => false,
    };
    Ok(is_passed.then(|| action.clone()))
}

fn adds_check(action: &Action) -> bool {
    matches!(action, Action::AddConstraint { constraint, .. }
        if matches!(**constraint, ast::TableConstraint::Check { .. }))
}

/// Fails unless a partition has every NOT NULL constraint of its table.
fn check_not_null(parent: &TableDesc, partition: &TableDesc) -> Result<()> {
    let required = parent.columns.iter().filter(|it| it.is_inheritable() && !it.nullable);
    let mut own = required.filter_map(|it| partition.inheritable_column(&it.name));
    let Some((_, column)) = own.find(|(_, it)| it.nullable) else { return Ok(()) };
    let (column, table) = (&column.name, &partition.name);
    Err(invalid("constraint must be added to child tables too")
        .with_detail(format!(
            "Column \"{column}\" of relation \"{table}\" is not already NOT NULL."
        ))
        .with_hint("Do not specify the ONLY keyword."))
}

impl TableEdits<'_> {
    /// Records a change of a table's set of partitions, which locks it against all statements.
    fn count_generation(&mut self, table: &TableDesc) {
        self.edit(table).elements.partition_key.iter_mut().for_each(|it| it.generation += 1);
    }
}

impl SchemaChanger {
    /// Locks the partitioned table that has a name once the lock is granted, and returns it.
    pub async fn lock_partitioned(
        &self,
        info: &SessionInfo,
        name: &TableName,
        mode: LockMode,
    ) -> Result<Arc<TableDesc>> {
        let txn =
            info.schema_txn().ok_or_else(|| SqlError::internal("a lock has no transaction"))?;
        let mut locked = None;
        loop {
            let catalog = info.pin_catalog().await?.data();
            let table = owned_table(&catalog, &info.env.rights_at(&catalog), name)?;
            if !table.is_partitioned_table() {
                let message = format!("table \"{}\" is not partitioned", table.name);
                return Err(SqlError::new(SqlState::INVALID_OBJECT_DEFINITION, message));
            }
            if locked.replace(table.id) == Some(table.id) {
                return Ok(Arc::clone(table));
            }
            Box::pin(TxnChanger::of(&txn).lock_table(table.id, mode)).await?;
        }
    }

    /// Makes a table a partition of `parent`, which is locked. One that `is_new` gets the CHECK
    /// constraints that any other must have.
    pub async fn attach_partition(
        &self,
        statement: &SchemaStatement<'_>,
        (parent, name): (&Arc<TableDesc>, &TableName),
        bound: &ast::PartitionBound,
        is_new: bool,
    ) -> Result<()> {
        let info = statement.info;
        self.edit_schema(info, &|edits, rights| {
            let catalog = edits.snapshot;
            let table = owned_table(catalog, rights, name)?;
            let inheritance = Inheritance { info: info.analysis(), catalog, parent };
            let place = partition_place(&inheritance, table, bound)?;
            let default = catalog
                .partitions_of(parent.id)
                .find(|it| it.partition_of().is_some_and(|it| it.is_default()));
            edits.edit(table).elements.partition_of = Some(Box::new(place));
            for validated in default.into_iter().chain([table]) {
                edits.awaited.extend(validated.elements.job.map(|_| validated.id));
                let elements = &mut edits.edit(validated).elements;
                elements.partition_of.iter_mut().for_each(|it| it.is_validating = true);
                elements.job = Some(statement.job);
            }
            edits.count_generation(locked_table(catalog, parent.id)?);
            Ok(())
        })
        .await?;
        Box::pin(self.inherit(statement, (parent, name), &|_| true, is_new)).await
    }

    /// Gives a locked partition those indexes and constraints of `parent` that are wanted.
    async fn inherit(
        &self,
        statement: &SchemaStatement<'_>,
        (parent, name): (&Arc<TableDesc>, &TableName),
        is_wanted: &(dyn Fn(u32) -> bool + Sync),
        adds_checks: bool,
    ) -> Result<()> {
        let (info, catalog) = (statement.info, statement.info.pin_catalog().await?.data());
        let id = catalog.relation_id(name.schema, &name.name).unwrap_or_default();
        let lacks_key =
            !locked_table(&catalog, id)?.has_primary_key() && is_wanted(index_oid(parent));
        if let Some(columns) = inherited_primary_key(parent).filter(|_| lacks_key) {
            let (table, pos) = (catalog.full_name(name.schema, &name.name), ast::Pos::UNKNOWN);
            let add = ast::AddPrimaryKey {
                table,
                only: true,
                if_exists: false,
                name: None,
                columns,
                pos,
            };
            let new_key =
                |table: &TableDesc| with_primary_key(info.analysis(), &catalog, table, &add);
            Box::pin(self.rewrite_table(statement, name, &new_key, None)).await?;
        }
        self.edit_schema(info, &|edits, _| {
            let catalog = edits.snapshot;
            let old = locked_table(catalog, id)?;
            let mut new_oid = || u32::try_from(edits.change.take_id()).unwrap_or(u32::MAX);
            let inheritance = Inheritance { info: info.analysis(), catalog, parent };
            let mut new = inheritance.apply(old, (is_wanted, adds_checks), &mut new_oid)?;
            if new != **old {
                new.elements.job = new.elements.is_changing().then_some(statement.job);
                let next = edits.edit(old);
                *next = TableDesc {
                    modified: next.modified,
                    modified_nanos: next.modified_nanos,
                    ..new
                };
            }
            Ok(())
        })
        .await
        .map(drop)
    }

    /// Makes a partition of `parent`, which is locked, a table of its own.
    pub async fn detach_partition(
        &self,
        info: &SessionInfo,
        parent: &TableDesc,
        name: &TableName,
    ) -> Result<()> {
        self.edit_schema(info, &|edits, _| {
            let catalog = edits.snapshot;
            let table = find_table(catalog, name)?.ok_or_else(|| undefined_table(&name.shown))?;
            let Some(table) = catalog.partitions_of(parent.id).find(|it| it.id == table.id())
            else {
                let (name, parent) = (&name.name, &parent.name);
                let message =
                    format!("relation \"{name}\" is not a partition of relation \"{parent}\"");
                return Err(SqlError::new(SqlState::UNDEFINED_TABLE, message));
            };
            edits.awaited.extend(table.elements.job.map(|_| table.id));
            edits.edit(table).elements.partition_of = None;
            edits.count_generation(locked_table(catalog, parent.id)?);
            Ok(())
        })
        .await
        .map(drop)
    }

    /// Makes the index `own` of the table `name` implement the index `index` of `parent`, which is
    /// locked.
    pub async fn attach_index(
        &self,
        info: &SessionInfo,
        (parent, index): (&Arc<TableDesc>, &str),
        (name, own): (&TableName, &str),
    ) -> Result<()> {
        let refused = |code, detail: &str| {
            let message =
                format!("cannot attach index \"{own}\" as a partition of index \"{index}\"");
            Err(SqlError::new(code, message).with_detail(detail))
        };
        let oid_of = |table: &TableDesc, name: &str| {
            let found = table.shown_indexes(Dialect::PostgreSql).find(|it| it.name == name);
            found.map(|it| it.oid).ok_or_else(|| undefined_table(name))
        };
        self.edit_schema(info, &|edits, rights| {
            let catalog = edits.snapshot;
            let table = owned_table(catalog, rights, name)?;
            let link =
                InheritedElement { own: oid_of(table, own)?, parent: oid_of(parent, index)? };
            let Some(of) = table.partition_of().filter(|it| it.table == parent.id) else {
                return refused(
                    SqlState::OBJECT_NOT_IN_STATE,
                    "Its table is not a partition of that one's.",
                );
            };
            if of.inherited.contains(&link) {
                return Ok(());
            }
            if of.implementation(link.parent).or(of.implemented(link.own)).is_some() {
                return refused(
                    SqlState::OBJECT_NOT_IN_STATE,
                    "One of them is attached to another index.",
                );
            }
            let inheritance = Inheritance { info: info.analysis(), catalog, parent };
            if !inheritance.implements(table, link.own, link.parent)? {
                return refused(
                    SqlState::INVALID_OBJECT_DEFINITION,
                    "The index definitions do not match.",
                );
            }
            edits.awaited.extend(table.elements.job.map(|_| table.id));
            edits
                .edit(table)
                .elements
                .partition_of
                .iter_mut()
                .for_each(|it| it.inherited.push(link));
            Ok(())
        })
        .await
        .map(drop)
    }

    /// Removes the defaults of a locked table's partitions that would keep `actions` from dropping
    /// a column with its sequence.
    pub async fn release_sequences(
        &self,
        info: &SessionInfo,
        table: u64,
        actions: &[Action],
    ) -> Result<()> {
        let is_dropped = |name: &str| {
            actions
                .iter()
                .any(|it| matches!(it, Action::DropColumn { name: it, .. } if it.value == name))
        };
        let is_released = |it: &ColumnDesc| {
            !it.sequences.is_empty() && it.identity.is_none() && is_dropped(&it.name)
        };
        self.edit_schema(info, &|edits, _| {
            let partitions = edits.snapshot.partitions_of(table);
            for partition in partitions.filter(|it| it.columns.iter().any(is_released)) {
                for column in edits.edit(partition).columns.iter_mut().filter(|it| is_released(it))
                {
                    (column.default, column.sequences) = (None, Vec::new());
                }
            }
            Ok(())
        })
        .await
        .map(drop)
    }

    /// Passes the change of a locked table on to its partitions. `old` is the table before it.
    pub async fn change_partitions(
        &self,
        statement: SchemaStatement<'_>,
        old: &TableDesc,
        change: PartitionedChange<'_>,
    ) -> Result<()> {
        let (info, statement) =
            (statement.info, SchemaStatement { is_inherited: true, ..statement });
        let txn =
            info.schema_txn().ok_or_else(|| SqlError::internal("a lock has no transaction"))?;
        let catalog = info.pin_catalog().await?.data();
        let new = locked_table(&catalog, old.id)?;
        new.check_partitioned_keys()?;
        let mut kept = &BTreeSet::from_iter(old.declared_oids()) & &new.declared_oids().collect();
        if primary_key_ids(old) != primary_key_ids(new) {
            kept.remove(&index_oid(old));
        }
        for id in Vec::from_iter(catalog.partitions_of(old.id).map(|it| it.id)) {
            statement.cancel.check()?;
            // Even one that needs no change now must not change by itself before the commit.
            Box::pin(TxnChanger::of(&txn).lock_table(id, LockMode::Changes)).await?;
            let current = info.pin_catalog().await?.data();
            let Some(partition) = current.table_by_id(id) else { continue };
            let name = TableName::of(partition);
            // As in PostgreSQL, only indexes and keys reach the partitions of other owners.
            if !change.only && change.actions.iter().any(adds_check) {
                owned_table(&current, &info.env.rights_at(&current), &name)?;
            }
            Box::pin(self.drop_disinherited(&statement, partition, &kept, change.cascades)).await?;
            let actions = change.actions.iter().filter(|_| !change.only);
            let actions = actions.filter_map(|it| passed_on((old, new), partition, it).transpose());
            let actions: Vec<Action> = actions.collect::<Result<_>>()?;
            if !actions.is_empty() {
                Box::pin(self.run_actions(&statement, &name, &actions)).await?;
            }
            if !change.only {
                Box::pin(self.inherit(&statement, (new, &name), &|oid| !kept.contains(&oid), true))
                    .await?;
            }
            check_not_null(new, locked_table(&info.pin_catalog().await?.data(), id)?)?;
        }
        Ok(())
    }

    /// Drops the indexes and keys of a partition that implement others than the `kept` ones.
    async fn drop_disinherited(
        &self,
        statement: &SchemaStatement<'_>,
        partition: &TableDesc,
        kept: &BTreeSet<u32>,
        cascades: bool,
    ) -> Result<()> {
        let links = partition.partition_of().map_or(&[][..], |it| &it.inherited);
        let dropped =
            Vec::from_iter(links.iter().filter(|it| !kept.contains(&it.parent)).map(|it| it.own));
        if dropped.is_empty() {
            return Ok(());
        }
        self.edit_schema(statement.info, &|edits, _| {
            let next = edits.edit(locked_table(edits.snapshot, partition.id)?);
            let of = next.elements.partition_of.iter_mut();
            of.for_each(|it| it.inherited.retain(|link| kept.contains(&link.parent)));
            Ok(())
        })
        .await?;
        let behavior = if cascades { DropBehavior::Cascade } else { DropBehavior::Restrict };
        let table = TableName::of(partition);
        let constraints = partition
            .shown_constraints(Dialect::PostgreSql)
            .filter(|it| dropped.contains(&it.oid()));
        let actions = Vec::from_iter(constraints.map(|it| Action::DropConstraint {
            name: Ident::synthetic(it.name()),
            if_exists: false,
            behavior,
        }));
        for action in actions.chunks(1) {
            Box::pin(self.run_actions(statement, &table, action)).await?;
        }
        let drop =
            ast::DropIndex { concurrently: false, names: Vec::new(), if_exists: false, behavior };
        for index in &partition.elements.indexes {
            if !index.is_constraint && dropped.contains(&index.oid) {
                Box::pin(self.drop_index(
                    statement,
                    &table,
                    ElementName::Index(&index.name),
                    &drop,
                ))
                .await?;
            }
        }
        Ok(())
    }
}
