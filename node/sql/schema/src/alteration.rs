//! The steps of an ALTER TABLE. All its actions take effect in one catalog version, the *switch*.
//!
//! The statement computes the *target*, the descriptor that the table is to have. Until the switch,
//! statements see the old definition, and a failure leaves it as it was.
//!
//! ```text
//! fill ─▶ build ─┬───────────────────────┬─▶ switch ─▶ cleanup
//!                └─▶ ready ◀─▶ paused ───┘
//! ```
//!
//! Stages without work are skipped, so a statement that only edits the catalog has no job.
//!
//! Invariants:
//! 1. A column is public only when all writers know it, because a write replaces the whole row.
//!    A dropped one is removed only when no statement reads it.
//! 2. A column gets its values before an index or a constraint reads it.
//! 3. Rows are validated or copied only when all writers check the target.
//! 4. If the old rows cannot be derived from the new ones, no transaction uses the table across
//!    the switch. Statements that have waited too long end the pause, and the job tries again.

use std::sync::Arc;

use crdb_sql_catalog::acl::{CREATE, ObjectKind};
use crdb_sql_catalog::alteration::{Alteration, ColumnState, Stage};
use crdb_sql_catalog::columns::translate_sql;
use crdb_sql_catalog::elements::{IndexState, Rewrite, SecondaryIndex, Validity};
use crdb_sql_catalog::{CatalogData, ColumnDesc, Need, Object, SequenceDesc, TableDesc};
use crdb_sql_plan::analyze::{
    TableDraft, check_referenced, dependent_keys, draft_alteration, next_value_call,
};
use crdb_sql_runtime::catalog_cache::Snapshot;
use crdb_sql_runtime::context::SessionInfo;
use crdb_sqlfront::ast;
use crdb_value::{Result, SqlError, SqlState};

use super::SchemaChanger;
use super::change::{Change, Decision, mark_table};
use super::rewrite::{check_copyable, layout_of};
use super::table_edits::TableEdits;

/// Lists the indexes of `of` that `other` lacks, in `state` and over the columns of `other`.
fn indexes_missing_in(of: &TableDesc, other: &TableDesc, state: IndexState) -> Vec<SecondaryIndex> {
    let mut missing = of.elements.indexes.clone();
    missing.retain(|index| other.elements.indexes.iter().all(|it| it.id != index.id));
    for index in &mut missing {
        index.set_state(state);
        index.sql_mut().for_each(|sql| translate_sql(sql, &of.columns, &other.columns));
    }
    missing
}

/// Fails if another object stands in the way of a draft, which the switch would find only after the
/// work. Returns the notices of the drops that will cascade.
fn check_dependents(
    edits: &TableEdits<'_>,
    old: &TableDesc,
    draft: &TableDraft,
    actions: &[ast::AlterTableAction],
) -> Result<Vec<String>> {
    let mut trial = TableEdits::new(edits.snapshot, edits.now);
    trial.edit(old).columns.clone_from(&draft.target.columns);
    trial.drop_dependents(&draft.target, &draft.work)?;
    for action in actions {
        if let ast::AlterTableAction::AlterColumn(name, change) = action
            && matches!(**change, ast::ColumnChange::Type { .. })
            && let Some(column) = old.columns.iter().find(|it| it.name == name.value)
        {
            trial.check_unread(old, column)?;
        }
    }
    Ok(trial.notices)
}

impl SchemaChanger {
    /// Starts the alteration of a table, or completes it if it needs no work on rows and no wait.
    pub(super) fn begin_alteration(
        &self,
        edits: &mut TableEdits<'_>,
        info: &SessionInfo,
        old: &TableDesc,
        actions: &[ast::AlterTableAction],
    ) -> Result<()> {
        let snapshot = edits.snapshot;
        let mut draft = draft_alteration(info.analysis(), snapshot, old, actions)?;
        edits.notices.append(&mut draft.notices);
        let cascades = check_dependents(edits, old, &draft, actions)?;
        if draft.target == *old && draft.work.conversions.is_empty() {
            return Ok(());
        }
        if !draft.sequences.is_empty() {
            info.rights_at(snapshot)
                .check(&[Need::Privilege(Object::Schema(old.schema), CREATE)])?;
        }
        self.create_sequences(edits, &mut draft)?;
        let TableDraft { mut target, interim_columns, mut work, .. } = draft;
        let copies = !work.conversions.is_empty() || !target.has_key_of(old);
        if copies {
            check_copyable(snapshot, old)?;
            target.renumber_indexes();
        }
        let loses_value = |at: usize| {
            target.columns.get(at).is_some_and(|it| !it.is_public()) && old.row_id_key().is_none()
        };
        work.needs_pause =
            !work.conversions.is_empty() || old.primary.key.iter().any(|it| loses_value(it.column));
        let has_work = copies
            || work.validates
            || interim_columns.len() > old.columns.len()
            || target.elements.has_pending_constraints()
            || target.elements.oids().any(|oid| oid == 0);
        let known = target.elements.foreign_keys.iter().filter(|key| key.oid != 0).count();
        edits.change.assign_oids(&mut target);
        work.added_keys =
            target.elements.foreign_keys.iter().skip(known).map(|it| it.oid).collect();
        let mut table = edits.edit(old).clone();
        (table.columns, table.next_index_id) = (interim_columns, target.next_index_id);
        table.primary.partitioning.last_id = target.primary.partitioning.last_id;
        if !has_work {
            return edits.switch(table, work, &target);
        }
        edits.notices.extend(cascades);
        (target.acl, target.elements.statistics) = Default::default();
        work.target = target.encode();
        if work.filled_columns.is_empty() {
            edits.change.begin_build(snapshot, &mut table, &mut work)?;
        }
        table.elements.alteration = Some(Box::new(work));
        *edits.edit(old) = table;
        Ok(())
    }

    /// Stores the new sequences of a draft, which belong to the table's owner.
    fn create_sequences(&self, edits: &mut TableEdits<'_>, draft: &mut TableDraft) -> Result<()> {
        let (snapshot, owner) = (edits.snapshot, draft.target.acl.owner());
        for sequence in std::mem::take(&mut draft.sequences) {
            let acl = self.new_acl(snapshot, draft.target.schema, ObjectKind::Sequence, owner)?;
            let (id, column) = (edits.change.take_id(), sequence.owner.map(|it| it.column));
            let call = Some(next_value_call(&sequence.name));
            let new = draft.interim_columns.iter_mut().filter(|it| !it.is_public());
            for user in draft.target.columns.iter_mut().chain(new) {
                if Some(user.id) == column && user.default == call {
                    user.sequences.push(id);
                }
            }
            draft.work.added_sequences.push(id);
            edits.change.put_sequence(snapshot, SequenceDesc { id, ..sequence }.with_acl(&acl));
        }
        Ok(())
    }

    /// Ends the pauses of those `tables` that have lasted too long. The limit grows with each
    /// attempt, so that a job also finishes among long transactions.
    pub async fn end_long_pauses(&self, catalog: &CatalogData, tables: &[u64]) -> Result<()> {
        let is_overdue = |table: &&Arc<TableDesc>| {
            let ended = table.elements.alteration.as_ref().map_or(0, |it| it.ended_pauses);
            let limit = self.node.limits.table_pause.saturating_mul(ended.saturating_add(1));
            table.is_paused() && self.node.catalog().elapsed_since(table.modified_nanos) > limit
        };
        for table in tables.iter().filter_map(|id| catalog.table_by_id(*id)).filter(is_overdue) {
            self.change_catalog(|snapshot, now| {
                let Some(table) = snapshot.table_by_id(table.id).filter(is_overdue) else {
                    return Ok(Decision::Done(()));
                };
                let mut resumed = mark_table(table, table.state, snapshot, now);
                if let Some(work) = &mut resumed.elements.alteration {
                    work.set_stage(Stage::Ready);
                    work.ended_pauses += 1;
                }
                let mut change = Change::new(snapshot);
                change.put_table(&resumed);
                Ok(Decision::Publish(change, ()))
            })
            .await?;
        }
        Ok(())
    }
}

impl Change {
    /// Moves an alteration to its next stage, after the step of the table's indexes and
    /// constraints.
    pub(super) fn step_alteration(
        &mut self,
        snapshot: &Snapshot,
        table: &mut TableDesc,
        mut work: Alteration,
        reverts: bool,
    ) -> Result<()> {
        let elements = &mut table.elements;
        let is_building = elements.is_preparing()
            || elements.indexes.iter().any(|index| index.state().is_building());
        match work.stage() {
            _ if reverts => {
                self.step_layout(snapshot, table, true, None)?;
                self.revert(snapshot, table, &mut work)?;
            }
            Stage::Fill => self.begin_build(snapshot, table, &mut work)?,
            Stage::Build if !is_building && work.needs_pause => {
                // In this state the copy is still written, and the job waits for readers too.
                elements.rewrite.iter_mut().for_each(|it| it.set_state(IndexState::DropWriteOnly));
                work.set_stage(Stage::Ready);
            }
            Stage::Ready => work.set_stage(Stage::Paused),
            Stage::Build | Stage::Paused if !is_building => {
                let target = work.target()?;
                return self
                    .with_edits(snapshot, table, |edits, it| edits.switch(it, work, &target));
            }
            _ => drop(self.step_layout(snapshot, table, false, None)?),
        }
        if work.is_pending() || table.elements.is_changing() {
            table.elements.alteration = Some(Box::new(work));
            return Ok(());
        }
        while let Some(at) = table.columns.iter().rposition(|it| !it.is_public()) {
            table.remove_column(at);
        }
        Ok(())
    }

    /// Gives a table the indexes and foreign keys that its target adds, or the target as a second
    /// layout.
    fn begin_build(
        &mut self,
        snapshot: &Snapshot,
        table: &mut TableDesc,
        work: &mut Alteration,
    ) -> Result<()> {
        let target = work.target()?;
        work.set_stage(Stage::Build);
        let is_partitioned = !table.primary.partitioning.partitions.is_empty();
        let state = if is_partitioned { IndexState::Planned } else { IndexState::DeleteOnly };
        if target.primary.id == table.primary.id {
            let added = indexes_missing_in(&target, table, state);
            table.elements.indexes.extend(added);
        } else {
            self.retain_copy_target(snapshot, table, &target, None)?;
            let (layout, state) = (work.target.clone(), state.into());
            table.elements.rewrite = Some(Rewrite { layout, state, ..Rewrite::default() });
        }
        let keys = &mut table.elements.foreign_keys;
        for key in &target.elements.foreign_keys {
            match keys.iter_mut().find(|it| it.oid == key.oid) {
                Some(known) => known.validity = key.validity,
                None if work.added_keys.contains(&key.oid) => {
                    check_referenced(snapshot, &target, key)?;
                    keys.push(key.clone());
                }
                None => {}
            }
        }
        Ok(())
    }

    /// Removes the foreign keys and sequences that a failed alteration has added, and begins to
    /// drop its columns.
    fn revert(
        &mut self,
        snapshot: &Snapshot,
        table: &mut TableDesc,
        work: &mut Alteration,
    ) -> Result<()> {
        work.set_stage(Stage::Revert);
        table.elements.foreign_keys.retain(|key| !work.added_keys.contains(&key.oid));
        for column in table.columns.iter_mut().filter(|it| !it.is_public()) {
            let plain = ColumnDesc::new(column.id, column.name.clone(), column.spec);
            let missing = column.missing.take();
            *column = ColumnDesc { state: ColumnState::Dropping, hidden: true, missing, ..plain };
            table.elements.dropped_columns.push(column.id);
        }
        let added = work.added_sequences.iter().filter_map(|id| snapshot.sequence_by_id(*id));
        let added: Vec<&SequenceDesc> = added.map(|it| &**it).collect();
        self.with_edits(snapshot, table, |edits, _| edits.drop_sequences(&added, true))
    }
}

impl TableEdits<'_> {
    /// Gives a table the definition `target`. Everything else about it stays, because other
    /// statements may have changed that since the target was computed.
    fn switch(&mut self, mut table: TableDesc, work: Alteration, target: &TableDesc) -> Result<()> {
        let snapshot = self.snapshot;
        self.switch_indexes(&mut table, target, work.needs_pause);
        table.columns.clone_from(&target.columns);
        let is_gone =
            |id: &u64| snapshot.sequence_by_id(*id).is_none() && !work.added_sequences.contains(id);
        for column in table.columns.iter_mut().filter(|it| it.sequences.iter().any(is_gone)) {
            (column.default, column.identity, column.sequences) = (None, None, Vec::new());
        }
        let (elements, new) = (&mut table.elements, &target.elements);
        let mut keys = new.foreign_keys.clone();
        keys.retain(|key| elements.foreign_keys.iter().any(|it| it.oid == key.oid));
        (elements.checks, elements.foreign_keys) = (new.checks.clone(), keys);
        let checks = elements.checks.iter_mut().map(|it| &mut it.validity);
        let all = checks.chain(elements.foreign_keys.iter_mut().map(|it| &mut it.validity));
        all.filter(|it| **it != i32::from(Validity::NotValid))
            .for_each(|it| *it = Validity::Valid.into());
        elements.dropped_columns.clone_from(&new.dropped_columns);
        elements.last_dropped_column = new.last_dropped_column;
        let has_remains = elements.is_changing() || table.columns.iter().any(|it| !it.is_public());
        elements.alteration = has_remains.then(|| {
            Box::new(Alteration {
                stage: Stage::Cleanup.into(),
                needs_pause: work.needs_pause,
                ..Alteration::default()
            })
        });
        for retyped in &work.retyped_sequences {
            let Some(current) = snapshot.sequence_by_id(retyped.id) else { continue };
            let SequenceDesc { type_oid, min, max, .. } = *retyped;
            let sequence = SequenceDesc { type_oid, min, max, ..SequenceDesc::clone(current) };
            self.change.put_sequence(snapshot, sequence);
        }
        *self.edit(target) = table;
        self.drop_dependents(target, &work)
    }

    /// Makes the indexes of `target` the ones that statements read, and begins to drop the others.
    fn switch_indexes(&mut self, table: &mut TableDesc, target: &TableDesc, is_paused: bool) {
        if target.primary.id == table.primary.id {
            let dropped = indexes_missing_in(table, target, IndexState::DropWriteOnly);
            table.elements.indexes = [target.elements.indexes.clone(), dropped].concat();
            table.primary.name.clone_from(&target.primary.name);
            return;
        }
        let mut old = layout_of(table);
        for (at, column) in old.columns.iter_mut().enumerate() {
            column.nullable |= !table.is_key_column(at);
        }
        self.change.switch_layout(self.snapshot, table, target.clone(), None);
        let state = if is_paused { IndexState::DropDeleteOnly } else { IndexState::DropWriteOnly };
        let (layout, state) = (old.encode(), state.into());
        table.elements.rewrite = Some(Rewrite { layout, state, ..Rewrite::default() });
    }

    /// Drops the objects that depend on the parts that `target` lacks, or fails without CASCADE.
    fn drop_dependents(&mut self, target: &TableDesc, work: &Alteration) -> Result<()> {
        let snapshot = self.snapshot;
        let old = snapshot.table_by_id(target.id).map_or(target, |it| it);
        for part in &work.drops {
            if let Some(column) = part.column.and_then(|id| old.column_with_id(id)) {
                self.drop_views_of_column(old, column, part.cascade)?;
            }
            if part.has_key {
                self.drop_views_of_key(old, part.cascade)?;
            }
            let keys: Vec<_> = part.keys.iter().map(|it| (it.table, it.oid)).collect();
            self.drop_foreign_keys(&keys, &part.object, part.cascade)?;
            let owned = part.sequences.iter().filter_map(|id| snapshot.sequence_by_id(*id));
            self.drop_sequences(&owned.map(|it| &**it).collect::<Vec<_>>(), part.cascade)?;
        }
        let unsupported = dependent_keys(snapshot, target);
        let is_changed =
            |id: &u32| work.conversions.iter().any(|it| it.column == *id && !it.keeps_values);
        for (child, key) in snapshot.foreign_keys_to(target.id) {
            let is_broken = unsupported.contains(&(child.id, key.oid))
                || key.parent_columns.iter().any(is_changed);
            if is_broken && child.id != target.id && !work.drops_key(child.id, key.oid) {
                let message = format!(
                    "cannot alter table {} because constraint {} on table {} was added meanwhile",
                    target.name, key.name, child.name
                );
                return Err(SqlError::new(SqlState::DEPENDENT_OBJECTS, message));
            }
        }
        Ok(())
    }
}
