//! The table layout that the long-fork and sequential workloads share: groups of single rows, each
//! row in its own table, which clients insert once and then check for.

use std::sync::atomic::{AtomicI64, Ordering};

use serde::Serialize;

use crate::session::{Failure, Session};
use crate::workload::{Padding, Table};

/// The number of groups that the final reads cover.
const FINAL_READS: usize = 50;

/// An operation on groups of rows.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Op {
    /// The write with this number: one row for long-fork, a whole group for sequential.
    Write(i64),
    /// Reads a group, and records which of its rows exist.
    Read(i64, Vec<bool>),
}

/// The tables of the groups, and the counter of writes.
#[derive(Debug)]
pub(super) struct RowGroups {
    prefix: String,
    /// The number of rows in a group.
    size: i64,
    writes: AtomicI64,
    padding: Padding,
}

impl RowGroups {
    pub(super) fn new(prefix: String, size: i64) -> Self {
        RowGroups { prefix, size, writes: AtomicI64::new(0), padding: Padding::default() }
    }

    pub(super) fn tables(&self) -> Vec<Table> {
        let columns = "k INT8 PRIMARY KEY, pad TEXT";
        let table = |index| Table { name: self.table(index), columns, keys: 0..3_000 };
        (0..self.size).map(table).collect()
    }

    pub(super) fn next_write(&self) -> Op {
        Op::Write(self.writes.fetch_add(1, Ordering::Relaxed))
    }

    /// The number of writes generated so far.
    pub(super) fn writes(&self) -> i64 {
        self.writes.load(Ordering::Relaxed)
    }

    /// Returns reads of the newest groups below `end`.
    pub(super) fn final_reads(end: i64) -> Vec<Op> {
        (0..end).rev().take(FINAL_READS).map(|group| Op::Read(group, Vec::new())).collect()
    }

    /// Inserts `key` into the table with this index.
    pub(super) async fn insert(
        &self,
        session: &mut Session,
        index: i64,
        key: i64,
    ) -> Result<(), Failure> {
        let sql = format!("INSERT INTO {} (k, pad) VALUES ($1, $2)", self.table(index));
        let padding = self.padding.of(key * self.size + index);
        session.execute(&sql, &[key.into(), padding]).await.map(drop)
    }

    /// Whether the table with this index has `key`.
    pub(super) async fn exists(
        &self,
        session: &mut Session,
        index: i64,
        key: i64,
    ) -> Result<bool, Failure> {
        let sql = format!("SELECT k FROM {} WHERE k = $1", self.table(index));
        Ok(!session.rows(&sql, &[key.into()]).await?.is_empty())
    }

    fn table(&self, index: i64) -> String {
        format!("{}{index}", self.prefix)
    }
}
