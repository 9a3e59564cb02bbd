//! CREATE, ALTER and DROP SEQUENCE.
//!
//! Invariant, from `Version::V0_2` on: no schema change writes a counter that statements can draw
//! from. It switches to a new counter in its own catalog version instead.

use crdb_keys::layout;
use crdb_settings::Version;
use crdb_sql_catalog::acl::{CREATE, ObjectKind};
use crdb_sql_catalog::{
    Access, LockMode, Rights, SequenceDesc, TableName, duplicate_relation, undefined_table,
};
use crdb_sql_plan::analyze::{apply_options, new_name, new_sequence};
use crdb_sql_runtime::catalog_cache::Snapshot;
use crdb_sql_runtime::context::SessionInfo;
use crdb_sqlfront::ast;
use crdb_value::{Result, SqlError, SqlState, SqlType};

use super::change::{Change, Decision};
use super::ddl::wrong_kind_error;
use super::{SchemaChanger, TxnChanger};

impl Change {
    pub(super) fn put_sequence(&mut self, snapshot: &Snapshot, sequence: SequenceDesc) {
        let sequence = SequenceDesc { modified: snapshot.version() + 1, ..sequence };
        self.set_name(sequence.schema(), &sequence.name, Some(sequence.id));
        self.writes.push((layout::descriptor_key(sequence.id), Some(sequence.encode_descriptor())));
    }

    /// Stores a sequence with a new counter whose first value is `value`, outside a transaction.
    pub(super) fn put_restarted(
        &mut self,
        snapshot: &Snapshot,
        sequence: &SequenceDesc,
        value: i64,
    ) {
        self.drop_rows(sequence.id, Some(sequence.counter_index()));
        self.put_sequence(snapshot, sequence.restarted(value, snapshot.version()));
    }
}

/// Fails if a change takes a sequence away from its identity column.
fn check_owner(snapshot: &Snapshot, old: &SequenceDesc, new: &SequenceDesc) -> Result<()> {
    let owner = old.owner.and_then(|it| snapshot.table_by_id(it.table)?.column_with_id(it.column));
    if new.owner != old.owner
        && owner.is_some_and(|it| it.identity.is_some() && it.sequences.contains(&old.id))
    {
        let message = "cannot change ownership of identity sequence";
        return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message));
    }
    Ok(())
}

fn find<'a>(
    snapshot: &'a Snapshot,
    rights: &Rights,
    name: &TableName,
    access: Access,
) -> Result<Option<&'a SequenceDesc>> {
    if snapshot.table(name.schema, &name.name).is_some() {
        return Err(wrong_kind_error(name, "sequence"));
    }
    let found = snapshot.sequence(name.schema, &name.name);
    found.map(|it| Ok(&**it.check(rights, access)?)).transpose()
}

/// Returns the fields that locate the counter of a sequence, and give its value a meaning.
fn counter_rules(it: &SequenceDesc) -> impl PartialEq + use<> {
    (it.id, it.restarts, it.increment, it.min, it.max, it.cycle)
}

impl SchemaChanger {
    /// Runs CREATE SEQUENCE, and returns the notices.
    pub async fn create_sequence(
        &self,
        info: &SessionInfo,
        create: &ast::CreateSequence,
    ) -> Result<Vec<String>> {
        self.node.require_version(Version::INDEXES, "sequences").await?;
        let (notices, applied) = self
            .apply_change(info, |snapshot, _| {
                let rights = info.rights_at(snapshot);
                let name = new_name(info.analysis(), snapshot, &create.name)?;
                let name = name.check(&rights, Access::Privilege(CREATE))?;
                let owner = rights.role()?;
                let acl = self.new_acl(snapshot, name.schema, ObjectKind::Sequence, owner)?;
                if snapshot.has_relation(name.schema, &name.name) {
                    let skipped =
                        vec![format!("relation \"{}\" already exists, skipping", name.name)];
                    return if create.if_not_exists {
                        Ok(Decision::Done(skipped))
                    } else {
                        Err(duplicate_relation(&name.name))
                    };
                }
                let sequence = new_sequence(
                    info.analysis(),
                    snapshot,
                    (name.schema, &name.name),
                    SqlType::Int8,
                    &create.options,
                )?;
                let mut change = Change::new(snapshot);
                let id = change.take_id();
                change.put_sequence(snapshot, SequenceDesc { id, ..sequence }.with_acl(&acl));
                Ok(Decision::Publish(change, Vec::new()))
            })
            .await?;
        applied.wait_for_nodes(&self.node).await.map(|()| notices)
    }

    /// Runs ALTER SEQUENCE. Returns false, and changes nothing, if it needs a transaction's locks
    /// and the session has none open, or if the sequence has changed during a wait.
    pub async fn try_alter_sequence(
        &self,
        info: &SessionInfo,
        name: &TableName,
        options: &ast::SequenceOptions,
    ) -> Result<bool> {
        let (txn, mut locked) = (info.schema_txn(), None);
        let ((last, is_called), copies_counter, known) = loop {
            let catalog = info.pin_catalog().await?;
            let old = find(&catalog, &info.rights_at(&catalog), name, Access::Owner)?;
            let old = old.ok_or_else(|| undefined_table(&name.shown))?.clone();
            let new = apply_options(info.analysis(), &catalog, &old, options)?;
            let is_published = catalog.published().sequence_by_id(old.id).is_some();
            drop(catalog);
            // A counter means one value under one increment only, and a transaction must not move
            // it by rules that may be rolled back. Nobody may draw between the copy and the switch.
            let bounds = |it: &SequenceDesc| (it.min, it.max, it.cycle);
            let copies_counter = options.restart.is_none()
                && (new.increment != old.increment
                    || txn.is_some() && bounds(&new) != bounds(&old));
            if !copies_counter || !is_published || locked.replace(old.id) == Some(old.id) {
                break (self.node.sequence_state(&old).await?, copies_counter, counter_rules(&old));
            }
            let Some(txn) = &txn else { return Ok(false) };
            for id in old.pinned_ids() {
                Box::pin(TxnChanger::of(txn).lock_table(id, LockMode::All)).await?;
            }
        };
        let restart = |new: &SequenceDesc| options.restart.map(|it| it.unwrap_or(new.start));
        let switches = txn.is_none() && self.node.has_version(Version::V0_2).await?;
        let (new, applied) = self
            .apply_change(info, |snapshot, _| {
                let old = find(snapshot, &info.rights_at(snapshot), name, Access::Owner)?;
                let old = old.ok_or_else(|| undefined_table(&name.shown))?;
                if counter_rules(old) != known {
                    return Ok(Decision::Done(None));
                }
                let new = apply_options(info.analysis(), snapshot, old, options)?;
                // A running ALTER TABLE has already chosen the sequences that it drops or changes.
                let owners = [old.owner, new.owner].into_iter().flatten();
                let mut owners = owners.filter_map(|it| snapshot.table_by_id(it.table));
                if let Some(table) = owners.find(|it| it.elements.pending_alteration().is_some()) {
                    return Ok(Decision::WaitFor(vec![table.id]));
                }
                check_owner(snapshot, old, &new)?;
                if options.restart.is_none() && !new.contains(last.into()) {
                    let message = format!(
                        "the current value ({last}) is outside of the new bounds ({}..{})",
                        new.min, new.max
                    );
                    return Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message)
                        .with_hint("Add RESTART."));
                }
                let mut change = Change::new(snapshot);
                match restart(&new).filter(|_| switches) {
                    Some(value) => change.put_restarted(snapshot, &new, value),
                    None => change.put_sequence(snapshot, new.clone()),
                }
                Ok(Decision::Publish(change, Some(new)))
            })
            .await?;
        let Some(new) = new else { return Ok(false) };
        applied.wait_for_nodes(&self.node).await?;
        if let Some(value) = restart(&new).filter(|_| !switches) {
            self.restart_sequence(info, &new, (value, false)).await?;
        } else if copies_counter {
            self.restart_sequence(info, &new, (last, is_called)).await?;
        }
        Ok(true)
    }

    /// Sets a sequence like `setval`. A transaction locks it and writes a new counter, so that a
    /// rollback restores the old one. Without one, as only before `Version::V0_2`, this overwrites
    /// the counter.
    pub async fn restart_sequence(
        &self,
        info: &SessionInfo,
        sequence: &SequenceDesc,
        (value, is_called): (i64, bool),
    ) -> Result<()> {
        let Some(txn) = info.schema_txn() else {
            return self.node.set_sequence(sequence, value, is_called).await;
        };
        let changer = TxnChanger::of(&txn);
        let moved = changer.stage(|snapshot, _| {
            let old = snapshot.sequence_by_id(sequence.id);
            let old = old.ok_or_else(|| undefined_table(&sequence.name))?;
            let new = SequenceDesc { restarts: old.restarts + 1, ..SequenceDesc::clone(old) };
            let mut change = Change::new(snapshot);
            change.drop_rows(old.id, Some(old.counter_index()));
            change.put_sequence(snapshot, new.clone());
            Ok(Decision::Publish(change, new))
        });
        self.node.set_sequence(&Box::pin(moved).await?, value, is_called).await
    }

    /// Runs DROP SEQUENCE, and returns the notices.
    pub async fn drop_sequences(
        &self,
        info: &SessionInfo,
        names: &[TableName],
        if_exists: bool,
        cascade: bool,
    ) -> Result<Vec<String>> {
        self.node.has_version(Version::INDEXES).await?;
        self.edit_schema(info, &|edits, rights| {
            for (at, name) in names.iter().enumerate() {
                let missing = format!("sequence \"{}\" does not exist", name.shown);
                match find(edits.snapshot, rights, name, Access::Drop)? {
                    _ if names
                        .iter()
                        .take(at)
                        .any(|it| (it.schema, &it.name) == (name.schema, &name.name)) => {}
                    Some(sequence) => {
                        if !cascade {
                            edits.await_new_defaults(&[sequence])?;
                        }
                        edits.drop_sequences(&[sequence], cascade)?;
                    }
                    None if if_exists => edits.notices.push(format!("{missing}, skipping")),
                    None => return Err(SqlError::new(SqlState::UNDEFINED_TABLE, missing)),
                }
            }
            Ok(())
        })
        .await
    }
}
