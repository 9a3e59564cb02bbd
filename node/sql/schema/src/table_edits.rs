//! Edits of several table descriptors in one catalog version, for drops that cascade.

use std::collections::{BTreeMap, BTreeSet};

use crdb_keys::layout;
use crdb_sql_catalog::{DatabaseDesc, DescState, SequenceDesc, TableDesc, dependents_error};
use crdb_sql_runtime::catalog_cache::Snapshot;
use crdb_value::{Result, SqlError, SqlState};

use super::change::{Change, Decision, mark_table};

/// A catalog change under construction, with the tables that it has edited so far.
pub(super) struct TableEdits<'a> {
    pub(super) snapshot: &'a Snapshot,
    pub(super) now: u64,
    pub(super) change: Change,
    /// The notices for the client.
    pub(super) notices: Vec<String>,
    /// The tables for whose jobs the change has to wait.
    pub(super) awaited: BTreeSet<u64>,
    tables: BTreeMap<u64, TableDesc>,
    removed_views: BTreeSet<u64>,
}

impl Change {
    /// Runs `edit` as part of this change, whose caller stores `table` itself.
    pub(super) fn with_edits(
        &mut self,
        snapshot: &Snapshot,
        table: &mut TableDesc,
        edit: impl FnOnce(&mut TableEdits<'_>, TableDesc) -> Result<()>,
    ) -> Result<()> {
        let mut edits = TableEdits::new(snapshot, table.modified_nanos);
        std::mem::swap(self, &mut edits.change);
        edits.tables.insert(table.id, table.clone());
        edit(&mut edits, table.clone())?;
        *self = edits.change;
        for (id, edited) in edits.tables {
            if id == table.id { *table = edited } else { self.put_table(&edited) }
        }
        Ok(())
    }
}

impl<'a> TableEdits<'a> {
    pub(super) fn new(snapshot: &'a Snapshot, now: u64) -> Self {
        Self {
            snapshot,
            now,
            change: Change::new(snapshot),
            notices: Vec::new(),
            awaited: BTreeSet::new(),
            tables: BTreeMap::new(),
            removed_views: BTreeSet::new(),
        }
    }

    /// Returns the next version of a table.
    pub(super) fn edit(&mut self, table: &TableDesc) -> &mut TableDesc {
        self.tables
            .entry(table.id)
            .or_insert_with(|| mark_table(table, table.state, self.snapshot, self.now))
    }

    /// Writes the next version of a database. A change can do so only once.
    pub(super) fn edit_database(
        &mut self,
        database: &DatabaseDesc,
        edit: impl FnOnce(&mut DatabaseDesc),
    ) {
        let (modified, modified_nanos) = (self.snapshot.version() + 1, self.now);
        let mut next = DatabaseDesc { modified, modified_nanos, ..database.clone() };
        edit(&mut next);
        self.change.put_database(&next);
    }

    /// Returns the next version of a table, if it was edited.
    pub(super) fn edited(&self, table: u64) -> Option<&TableDesc> {
        self.tables.get(&table)
    }

    /// Lists the tables that the edits mark as dropping.
    pub(super) fn dropped_tables(&self) -> Vec<u64> {
        self.tables.values().filter(|it| it.state == DescState::Dropping).map(|it| it.id).collect()
    }

    pub(super) fn is_dropped(&self, table: &TableDesc) -> bool {
        self.removed_views.contains(&table.id)
            || self.tables.get(&table.id).unwrap_or(table).state == DescState::Dropping
    }

    /// Removes a view at once. It has no rows, so statements that still know it do no harm. A
    /// materialized one is dropped like a table.
    pub(super) fn remove_view(&mut self, view: &TableDesc) {
        if view.is_materialized() {
            self.edit(view).state = DescState::Dropping;
            return;
        }
        self.tables.remove(&view.id);
        if self.removed_views.insert(view.id) {
            self.change.set_name(view.schema, &view.name, None);
            self.change.writes.push((layout::descriptor_key(view.id), None));
        }
    }

    /// Drops the foreign keys that depend on `object`, given by table id and OID. Without
    /// `cascade`, fails if there is one on a table that stays.
    pub(super) fn drop_foreign_keys(
        &mut self,
        keys: &[(u64, u32)],
        object: &str,
        cascade: bool,
    ) -> Result<()> {
        let snapshot = self.snapshot;
        for (table, oid) in keys {
            let Some(table) = snapshot.table_by_id(*table).filter(|it| !self.is_dropped(it)) else {
                continue;
            };
            let Some(key) = table.elements.foreign_keys.iter().find(|key| key.oid == *oid) else {
                continue;
            };
            let dependent = format!("constraint {} on table {}", key.name, table.name);
            if !cascade {
                return Err(dependents_error(
                    object,
                    &[format!("{dependent} depends on {object}")],
                ));
            }
            self.notices.push(format!("drop cascades to {dependent}"));
            self.edit(table).elements.foreign_keys.retain(|key| key.oid != *oid);
        }
        Ok(())
    }

    /// Makes the drop of sequences of one database wait for each ALTER TABLE that is about to use
    /// one in a default.
    pub(super) fn await_new_defaults(&mut self, sequences: &[&SequenceDesc]) -> Result<()> {
        let (snapshot, Some(first)) = (self.snapshot, sequences.first()) else { return Ok(()) };
        for table in snapshot.tables(first.database) {
            let Some(work) = table.elements.pending_alteration() else { continue };
            let target = work.target()?;
            let mut used = target.columns.iter().flat_map(|it| &it.sequences);
            if !self.is_dropped(table) && used.any(|id| sequences.iter().any(|it| it.id == *id)) {
                self.awaited.extend([table.id]);
            }
        }
        Ok(())
    }

    /// Drops sequences of one database with the defaults that call them. Without `cascade`, fails
    /// if a table that stays has such a default.
    pub(super) fn drop_sequences(
        &mut self,
        sequences: &[&SequenceDesc],
        cascade: bool,
    ) -> Result<()> {
        let (snapshot, Some(first)) = (self.snapshot, sequences.first()) else { return Ok(()) };
        let tables: Vec<_> =
            snapshot.tables(first.database).filter(|it| !self.is_dropped(it)).collect();
        let mut users = Vec::new();
        for table in tables {
            let columns = self.edited(table.id).unwrap_or(table).columns.iter().enumerate();
            let columns = columns.filter(|(_, it)| !it.sequences.is_empty());
            users.extend(columns.map(|(at, it)| (table, at, it.clone())));
        }
        for (table, at, column) in users {
            let Some(sequence) =
                column.sequences.iter().find_map(|id| sequences.iter().find(|it| it.id == *id))
            else {
                continue;
            };
            let (object, place) = (
                format!("sequence {}", sequence.name),
                format!("column {} of table {}", column.name, table.name),
            );
            if column.identity.is_some() {
                return Err(SqlError::new(
                    SqlState::DEPENDENT_OBJECTS,
                    format!("cannot drop {object} because {place} requires it"),
                ));
            }
            if !cascade {
                let line = format!("default value for {place} depends on {object}");
                return Err(dependents_error(&object, &[line]));
            }
            self.notices.push(format!("drop cascades to default value for {place}"));
            if let Some(column) = self.edit(table).columns.get_mut(at) {
                (column.default, column.sequences) = (None, Vec::new());
            }
        }
        for sequence in sequences {
            self.drop_views_of(sequence.id, &format!("sequence {}", sequence.name), cascade)?;
            self.change.set_name(sequence.schema(), &sequence.name, None);
            self.change.writes.push((layout::descriptor_key(sequence.id), None));
            self.change.drop_rows(sequence.id, None);
        }
        Ok(())
    }

    /// Returns the decision to publish the edits, or to wait if one of the tables is offline. Its
    /// value has the notices and `value`.
    pub(super) fn decide<T>(mut self, value: T) -> Decision<(T, Vec<String>)> {
        let is_offline = |id: &u64| {
            self.snapshot.table_by_id(*id).is_some_and(|it| it.state == DescState::Offline)
        };
        self.awaited.extend(self.tables.keys().copied().filter(is_offline));
        if !self.awaited.is_empty() {
            return Decision::WaitFor(Vec::from_iter(self.awaited));
        }
        for mut table in self.tables.into_values() {
            self.change.assign_oids(&mut table);
            self.change.put_table(&table);
        }
        match self.change.writes.is_empty() {
            true => Decision::Done((value, self.notices)),
            false => Decision::Publish(self.change, (value, self.notices)),
        }
    }
}
