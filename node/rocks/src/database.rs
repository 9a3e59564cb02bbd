//! The open database, shared by the engine handles and their snapshots.

use std::path::PathBuf;
use std::sync::OnceLock;

use crdb_storage::{Error, Family, Op, WriteBatch};
use rocksdb::{Cache, ColumnFamily, DB};

use crate::damage::DamageMark;
use crate::snapshot::SnapshotPool;

/// An open database. It closes when the last engine handle and snapshot are dropped.
pub(crate) struct Database {
    // Declared before `db`, which its snapshots borrow from, so that it is dropped first.
    pub(crate) pool: SnapshotPool,
    pub(crate) db: DB,
    pub(crate) cache: Cache,
    pub(crate) path: PathBuf,
    pub(crate) ingest_file_bytes: usize,
    pub(crate) poisoned: OnceLock<String>,
    pub(crate) damage: DamageMark,
}

impl Database {
    pub(crate) fn family(&self, family: Family) -> &ColumnFamily {
        self.db.cf_handle(family.name()).expect("open creates every family")
    }

    pub(crate) fn poison(&self, error: &rocksdb::Error) -> Error {
        let message = self.poisoned.get_or_init(|| match error.kind() {
            // RocksDB refuses all writes once a compaction has met a damaged file.
            rocksdb::ErrorKind::Corruption => format!(
                "a file of the store is damaged ({error}), and a restart does not repair it; \
                 replace this node: start it on an empty directory, and decommission the old node"
            ),
            _ => error.to_string(),
        });
        tracing::error!(store = %self.path.display(), %message, "write failed, store is closed");
        Error::Poisoned { message: message.clone() }
    }

    pub(crate) fn check_poison(&self) -> Result<(), Error> {
        match self.poisoned.get() {
            Some(message) => Err(Error::Poisoned { message: message.clone() }),
            None => Ok(()),
        }
    }

    pub(crate) fn encode(&self, batch: &WriteBatch) -> rocksdb::WriteBatch {
        let mut out = rocksdb::WriteBatch::with_capacity_bytes(batch.byte_size() + 64);
        // The binding looks a family up by its name.
        let [mut raft, mut state, mut lock, mut local] = [None; 4];
        let mut handle = |family: Family| {
            let cached = match family {
                Family::Raft => &mut raft,
                Family::State => &mut state,
                Family::Lock => &mut lock,
                Family::Local => &mut local,
            };
            *cached.get_or_insert_with(|| self.family(family))
        };
        for op in batch.ops() {
            match op {
                Op::Put { family, key, value } => out.put_cf(handle(*family), key, value),
                Op::Delete { family, key } => out.delete_cf(handle(*family), key),
                Op::DeleteRange { family, start, end } if start < end => {
                    out.delete_range_cf(handle(*family), start, end);
                }
                Op::DeleteRange { .. } => {}
            }
        }
        out
    }
}
