//! The row changes that a statement has computed but not yet written. See `write::staged`.

use std::collections::HashSet;

use crdb_keys::Key;
use crdb_sql_expr::row_memory;
use crdb_sql_runtime::memory::HeldBytes;
use crdb_value::Row;

/// The staged changes of one INSERT, UPDATE or DELETE.
#[derive(Default)]
pub(super) struct StagedRows {
    /// The id of the table.
    pub(super) table: u64,
    pub(super) deletes: Vec<Row>,
    /// The old and the new values of each updated row.
    pub(super) updates: Vec<(Row, Row)>,
    /// The key and the values of each new row.
    pub(super) inserts: Vec<(Key, Row)>,
    /// The changes of each partition, if the table is a partitioned one.
    pub(super) partitions: Vec<StagedRows>,
}

impl StagedRows {
    /// Marks the changes that were added last as those of a partition.
    pub(super) fn move_to_partition(&mut self, table: u64) {
        if self.partitions.iter().all(|it| it.table != table) {
            self.partitions.push(Self { table, ..Self::default() });
        }
        if let Some(own) = self.partitions.iter_mut().find(|it| it.table == table) {
            own.deletes.append(&mut self.deletes);
            own.updates.append(&mut self.updates);
            own.inserts.append(&mut self.inserts);
        }
    }

    /// Lists the rows that the changes add to the table.
    pub(super) fn new_rows(&self) -> impl Iterator<Item = &Row> {
        self.updates.iter().map(|(_, new)| new).chain(self.inserts.iter().map(|(_, new)| new))
    }
}

/// The change of one row.
pub(super) enum StagedChange {
    Delete(Row),
    Update(Row, Row),
    Insert(Row),
}

/// The staged changes of a statement.
#[derive(Default)]
pub(super) struct StagedWrites {
    /// The changes of the parts that have run, in their order.
    pub(super) earlier: Vec<StagedRows>,
    /// The changes of the running part.
    pub(super) current: StagedRows,
    /// The keys of the stored rows that are deleted or updated.
    pub(super) changed: HashSet<Key>,
    /// The reservation for all this.
    pub(super) held: HeldBytes,
}

impl StagedWrites {
    /// Adds the change of the row with `key`, and returns the bytes that it takes.
    pub(super) fn add(&mut self, key: Key, change: StagedChange) -> usize {
        let key_bytes = size_of::<Key>() + key.len();
        let bytes = match &change {
            StagedChange::Delete(row) | StagedChange::Insert(row) => row_memory(row),
            StagedChange::Update(old, new) => row_memory(old) + row_memory(new),
        };
        if !matches!(change, StagedChange::Insert(_)) {
            self.changed.insert(key.clone());
        }
        match change {
            StagedChange::Delete(old) => self.current.deletes.push(old),
            StagedChange::Update(old, new) => self.current.updates.push((old, new)),
            StagedChange::Insert(new) => self.current.inserts.push((key, new)),
        }
        key_bytes + bytes
    }
}
