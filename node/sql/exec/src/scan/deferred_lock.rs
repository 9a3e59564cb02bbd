//! The locking of the rows that are left after the joins, filters and sort of a query.
//!
//! Invariants:
//! 1. A row is returned only if the locked versions have the values from which it was computed.
//! 2. No more rows are locked than a LIMIT still needs.

use std::collections::{BTreeSet, HashMap};

use crdb_keys::Key;
use crdb_sql_catalog::encoding::encode_row_key;
use crdb_sql_plan::physical::{LockTarget, LockWait};
use crdb_value::{Datum, Result, Retry, Row, SqlError};

use super::ScanOp;
use crate::ExecCtx;
use crate::op::{NextBatch, Op, Operator};

/// The operator for `Plan::Lock`.
pub(crate) struct LockOp<'p> {
    input: Op<'p>,
    targets: Vec<TableLocker<'p>>,
    /// Input rows that were not asked for yet.
    pending: std::vec::IntoIter<Row>,
}

struct TableLocker<'p> {
    positions: &'p [Option<usize>],
    tableoid: Option<usize>,
    reader: ScanOp<'p>,
}

impl<'p> LockOp<'p> {
    pub(crate) fn new(input: Op<'p>, targets: &'p [LockTarget]) -> Self {
        let locker = |it: &'p LockTarget| TableLocker {
            positions: &it.positions,
            tableoid: it.tableoid,
            reader: ScanOp::new(&it.scan),
        };
        Self {
            input,
            targets: targets.iter().map(locker).collect(),
            pending: Vec::new().into_iter(),
        }
    }
}

impl Operator for LockOp<'_> {
    fn next<'a>(&'a mut self, ctx: &'a mut ExecCtx<'_>) -> NextBatch<'a> {
        Box::pin(async move {
            if self.pending.len() == 0 {
                let Some(rows) = self.input.next(ctx).await? else { return Ok(None) };
                self.pending = rows.into_iter();
            }
            let mut rows: Vec<Row> = self.pending.by_ref().take(ctx.rows_wanted).collect();
            for target in &mut self.targets {
                rows = target.lock(ctx, rows).await?;
            }
            Ok(Some(rows))
        })
    }

    fn set_limit_hint(&mut self, rows: u64) {
        if !self.targets.iter().any(TableLocker::skips) {
            self.input.set_limit_hint(rows);
        }
    }
}

impl TableLocker<'_> {
    fn skips(&self) -> bool {
        self.reader.scan.lock.is_some_and(|it| it.wait == LockWait::Skip)
    }

    /// Returns the table's row within an input row and its key, unless an outer join has left none
    /// or the row is of another partition.
    fn source_of(&self, row: &[Datum]) -> Option<(Key, Row)> {
        let oid = Datum::Oid(self.reader.scan.table.oid());
        if self.tableoid.is_some_and(|at| row.get(at) != Some(&oid)) {
            return None;
        }
        let value = |at: &Option<usize>| at.and_then(|at| row.get(at)).cloned().unwrap_or_default();
        let (table, own) =
            (&self.reader.scan.table, Row::from_iter(self.positions.iter().map(value)));
        let is_absent = own.iter().all(Datum::is_null);
        (!is_absent).then(|| (encode_row_key(table, &own), own))
    }

    /// Locks the table's row for each of `rows`, and returns those that are not skipped.
    async fn lock(&mut self, ctx: &mut ExecCtx<'_>, rows: Vec<Row>) -> Result<Vec<Row>> {
        let sources: Vec<Option<(Key, Row)>> = rows.iter().map(|row| self.source_of(row)).collect();
        let keys: BTreeSet<&Key> = sources.iter().flatten().map(|(key, _)| key).collect();
        let locked = self.read_locked(ctx, &Vec::from_iter(keys.into_iter().cloned())).await?;
        let mut kept = Vec::with_capacity(rows.len());
        for (row, source) in rows.into_iter().zip(sources) {
            ctx.yield_budget.spend().await?;
            let is_current = |(key, read): (Key, Row)| {
                let is_same = |now: &Row| {
                    let mut columns = self.positions.iter().zip(now.iter().zip(&read));
                    columns.all(|(position, (now, read))| position.is_none() || now == read)
                };
                locked.get(&key).is_some_and(is_same)
            };
            // A row that has changed since it was read was locked in between.
            if source.is_none_or(is_current) {
                kept.push(row);
            } else if !self.skips() {
                return Err(SqlError::retry(Retry::Conflict, "a row changed before it was locked"));
            }
        }
        Ok(kept)
    }

    async fn read_locked(
        &mut self,
        ctx: &mut ExecCtx<'_>,
        mut keys: &[Key],
    ) -> Result<HashMap<Key, Row>> {
        let (reader, mut rows) = (&mut self.reader, HashMap::new());
        while !keys.is_empty() {
            let (chunk, rest) = keys.split_at(reader.lookups.next(ctx.limits).min(keys.len()));
            let Some(pairs) = reader.get_pairs(ctx, chunk, reader.scan.lock).await? else {
                continue;
            };
            keys = rest;
            for pair in pairs {
                ctx.yield_budget.spend().await?;
                let row = reader.decoder.decode(&pair.key, &pair.value)?;
                // A copy, because the key shares its buffer with the whole response.
                rows.insert(Key::copy_from_slice(&pair.key), row);
            }
        }
        Ok(rows)
    }
}
