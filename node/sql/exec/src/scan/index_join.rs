//! Index joins: scans that read a secondary index, and look up the row for each entry.
//!
//! Entries are never locked. A locking scan locks the rows that pass its filter.

use std::collections::VecDeque;

use crdb_keys::{Key, Span};
use crdb_sql_catalog::encoding::{RowDecoder, encode_row_key};
use crdb_sql_plan::physical::{LockWait, Scan};
use crdb_value::{Result, Row, SqlError};

use super::ScanOp;
use crate::ExecCtx;
use crate::batch::retain_matching;

/// The state of an index join.
pub(super) struct IndexJoin {
    /// For each column, whether it belongs to the primary key.
    key_columns: Vec<bool>,
    /// The primary keys of the entries that were read, in the order of the index.
    keys: VecDeque<Key>,
}

impl IndexJoin {
    pub(super) fn new(scan: &Scan) -> Self {
        let key_columns = (0..scan.needed.len()).map(|at| scan.table.is_key_column(at)).collect();
        Self { key_columns, keys: VecDeque::new() }
    }

    /// Whether rows are still to be looked up.
    pub(super) fn has_keys(&self) -> bool {
        !self.keys.is_empty()
    }
}

impl ScanOp<'_> {
    fn join_state(&mut self) -> Result<&mut IndexJoin> {
        self.index_join.as_mut().ok_or_else(|| SqlError::internal("a scan is not an index join"))
    }

    /// Returns the next rows for the entries in `spans`, at most `left` of them.
    pub(super) async fn read_through_index(
        &mut self,
        ctx: &mut ExecCtx<'_>,
        spans: &mut Vec<Span>,
        left: Option<u64>,
    ) -> Result<Vec<Row>> {
        if !self.join_state()?.has_keys() {
            let parent = ctx.enter_operator();
            let read = self.read_entries(ctx, spans, left).await;
            if let Some(parent) = parent {
                ctx.leave_operator(
                    self.scan.entries_address(),
                    parent,
                    self.join_state()?.keys.len(),
                );
            }
            read?;
        }
        let wanted = left.and_then(|left| usize::try_from(left).ok()).unwrap_or(usize::MAX);
        let filters_first = self.locks_after_filter();
        let most =
            self.lookups.next(ctx.limits).min(if filters_first { usize::MAX } else { wanted });
        let keys: Vec<Key> = self.join_state()?.keys.iter().take(most).cloned().collect();
        if keys.is_empty() {
            return Ok(Vec::new());
        }
        let lock = self.scan.lock.filter(|_| !filters_first);
        let Some(pairs) = self.get_pairs(ctx, &keys, lock).await? else { return Ok(Vec::new()) };
        self.join_state()?.keys.drain(..keys.len());
        let (mut rows, mut passing) = (Vec::new(), Vec::new());
        for pair in pairs {
            ctx.yield_budget.spend().await?;
            let row = self.decoder.decode(&pair.key, &pair.value)?;
            if !filters_first {
                rows.push(row);
            } else if self.passes_filter(ctx, &row)? {
                passing.push(pair.key);
            }
        }
        if filters_first {
            rows = self.lock_rows(ctx, &passing, wanted).await?;
        }
        // SKIP LOCKED does not validate its read of the entries, so a locked row may no longer
        // match.
        if self.wait_policy.is_some_and(|lock| lock.wait == LockWait::Skip) {
            for condition in &self.scan.conditions {
                retain_matching(ctx, &mut rows, condition).await?;
            }
        }
        Ok(rows)
    }

    /// Reads the next entries of `spans`, and queues their primary keys.
    async fn read_entries(
        &mut self,
        ctx: &mut ExecCtx<'_>,
        spans: &mut Vec<Span>,
        left: Option<u64>,
    ) -> Result<()> {
        let entries = if spans.last().is_some_and(Span::is_point) {
            let keys = self.next_keys(ctx, spans);
            let Some(entries) = self.get_pairs(ctx, &keys, None).await? else { return Ok(()) };
            spans.truncate(spans.len() - keys.len());
            entries
        } else {
            let exact = left.filter(|_| self.scan.lock.is_none());
            let rows = exact.unwrap_or_else(|| self.page_rows(ctx)).min(ctx.limits.scan_rows);
            self.read_page(ctx, spans, rows).await?
        };
        if !entries.is_empty() {
            self.remote.clear();
        }
        let scan = self.scan;
        let (Some(index), Some(state)) = (scan.index(), &mut self.index_join) else {
            return Ok(());
        };
        let decoder = RowDecoder::of_index(&scan.table, &index.layout, &state.key_columns);
        let mut row = Row::new();
        for entry in entries {
            ctx.yield_budget.spend().await?;
            decoder.decode_into(&mut row, &entry.key, &entry.value)?;
            state.keys.push_back(encode_row_key(&scan.table, &row));
        }
        Ok(())
    }
}
