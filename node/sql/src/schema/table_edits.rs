//! Edits of several table descriptors in one catalog version, for drops that cascade.

use std::collections::BTreeMap;

use crdb_keys::layout;
use crdb_value::{Result, SqlError, SqlState};

use super::change::{Change, Decision, mark_table};
use crate::catalog::{DescState, SequenceDesc, Snapshot, TableDesc};

/// A catalog change under construction, with the tables that it has edited so far.
pub(super) struct TableEdits<'a> {
    pub(super) snapshot: &'a Snapshot,
    pub(super) now: u64,
    pub(super) change: Change,
    /// The notices for the client.
    pub(super) notices: Vec<String>,
    tables: BTreeMap<u64, TableDesc>,
}

/// Returns the error for dropping `object` without CASCADE although `dependent` needs it.
fn dependents_error(object: &str, dependent: &str) -> SqlError {
    SqlError::new(
        SqlState::DEPENDENT_OBJECTS,
        format!("cannot drop {object} because other objects depend on it"),
    )
    .with_detail(format!("{dependent} depends on {object}"))
    .with_hint("Use DROP ... CASCADE to drop the dependent objects too.")
}

impl<'a> TableEdits<'a> {
    pub(super) fn new(snapshot: &'a Snapshot, now: u64) -> Self {
        Self {
            snapshot,
            now,
            change: Change::new(snapshot),
            notices: Vec::new(),
            tables: BTreeMap::new(),
        }
    }

    /// Returns the next version of a table.
    pub(super) fn edit(&mut self, table: &TableDesc) -> &mut TableDesc {
        self.tables
            .entry(table.id)
            .or_insert_with(|| mark_table(table, table.state, self.snapshot, self.now))
    }

    /// Returns the next version of a table, if it was edited.
    pub(super) fn edited(&self, table: u64) -> Option<&TableDesc> {
        self.tables.get(&table)
    }

    fn is_dropped(&self, table: &TableDesc) -> bool {
        self.tables.get(&table.id).unwrap_or(table).state == DescState::Dropping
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
                return Err(dependents_error(object, &dependent));
            }
            self.notices.push(format!("drop cascades to {dependent}"));
            self.edit(table).elements.foreign_keys.retain(|key| key.oid != *oid);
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
        for (table, (at, column)) in tables
            .into_iter()
            .flat_map(|table| table.columns.iter().enumerate().map(move |it| (table, it)))
        {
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
                return Err(dependents_error(&object, &format!("default value for {place}")));
            }
            self.notices.push(format!("drop cascades to default value for {place}"));
            if let Some(column) = self.edit(table).columns.get_mut(at) {
                (column.default, column.sequences) = (None, Vec::new());
            }
        }
        for sequence in sequences {
            self.change.set_name(sequence.database, &sequence.name, None);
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
        if self.tables.keys().any(is_offline) {
            return Decision::Wait;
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
