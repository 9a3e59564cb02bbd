//! Retained keys: rows that no statement can reach but that still obey their zone configuration.
//!
//! A schema change leaves rows behind in a dropped table, in the old index of a rewritten table, or
//! under a removed partition value. While it copies rows, it also fills an index that is not yet
//! the table's. A [`Retained`] record maps such keys to the same zone objects as live keys, so
//! stores and reports treat both alike. `schema::retention` writes and removes the records.
//!
//! Invariants:
//! 1. The zone configurations of a dropped table or database stay stored while a record needs them.
//! 2. If the table still exists, a record has private copies of the partitions' configurations
//!    under new ids, because a partition that keeps its name may later cover other rows.
//! 3. The partitions of a live table take precedence over every record, and a newer record over an
//!    older one.

use std::sync::Arc;

use bytes::Bytes;
use crdb_value::Result;

use super::elements::Elements;
use super::stored::{corrupt_error, decode, encode};
use super::{Descriptor, TableDesc};

/// A record of keys of one table that are retained until their rows are garbage collected.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Retained {
    /// The record's id. Newer records have higher ids.
    pub id: u64,
    /// The descriptor under which the keys were written, without its columns. With implicit
    /// partition columns, the record covers only the keys under the listed prefixes.
    pub table: Arc<TableDesc>,
    /// The name of the table's database, which may have been dropped.
    pub database_name: String,
    /// Whether the table was dropped or is being restored. If not, the record covers only the keys
    /// of its partitions.
    pub whole_table: bool,
    /// The wall time until which a copy may still add rows. Before then, an empty span cannot be
    /// released.
    pub writable_until: u64,
}

/// Written from `Version::CLEANUP` on.
#[derive(Clone, PartialEq, prost::Message)]
struct WireRetained {
    #[prost(uint64, tag = "1")]
    id: u64,
    #[prost(bytes = "bytes", tag = "2")]
    table: Bytes,
    #[prost(string, tag = "3")]
    database_name: String,
    #[prost(bool, tag = "4")]
    whole_table: bool,
    #[prost(uint64, tag = "5")]
    writable_until: u64,
}

impl Retained {
    /// The value of `writable_until` while rows are being copied to the keys.
    pub const COPYING: u64 = u64::MAX;

    /// The id of the primary index in a record that covers only secondary indexes.
    pub const NO_PRIMARY_INDEX: u64 = 0;

    /// Creates a record for the partitions of a table, which gets no further rows.
    pub fn new(id: u64, table: &TableDesc, database_name: String) -> Self {
        let mut table = TableDesc { columns: Vec::new(), acl: Default::default(), ..table.clone() };
        table.primary.key.clear();
        table.elements = Elements { indexes: table.elements.indexes, ..Elements::default() };
        Self { id, table: Arc::new(table), database_name, whole_table: false, writable_until: 0 }
    }

    /// Encodes the record for storage, which needs `Version::CLEANUP`.
    pub fn encode(&self) -> Bytes {
        encode(&WireRetained {
            id: self.id,
            table: self.table.encode(),
            database_name: self.database_name.clone(),
            whole_table: self.whole_table,
            writable_until: self.writable_until,
        })
    }

    pub(super) fn decode(bytes: &[u8]) -> Result<Self> {
        const WHAT: &str = "record of retained keys";
        let WireRetained { id, table, database_name, whole_table, writable_until } =
            decode(bytes, WHAT)?;
        let Descriptor::Table(table) = Descriptor::decode(&table)? else {
            return Err(corrupt_error(WHAT, "it names no table"));
        };
        Ok(Self { id, table, database_name, whole_table, writable_until })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{DescState, IndexDesc, Partitioning};

    #[test]
    fn the_stored_form_is_frozen() {
        let stored = b"\x01\x08\x6e\x12\x17\x01\x12\x10\x08\x68\x10\x64\x1a\x01t\x32\x03t_k\x38\x01\x40\x02\x18\x02\x20\x07\x1a\x01d\x20\x01\x28\x09";
        let partitioning = Partitioning::default();
        let table = TableDesc {
            id: 104,
            acl: Default::default(),
            database: 100,
            schema: 100,
            on_commit: Default::default(),
            name: "t".to_owned(),
            columns: Vec::new(),
            primary: IndexDesc { id: 1, name: "t_k".to_owned(), key: Vec::new(), partitioning },
            elements: Default::default(),
            next_index_id: 2,
            rewriting: None,
            view: None,
            state: DescState::Dropping,
            modified: 7,
            modified_nanos: 0,
        };
        let (table, database_name) = (Arc::new(table), "d".to_owned());
        let record =
            Retained { id: 110, table, database_name, whole_table: true, writable_until: 9 };
        assert_eq!(record.encode(), stored[..]);
        assert_eq!(Retained::decode(stored).unwrap(), record);
        assert!(Retained::decode(&stored[..9]).is_err());
    }
}
