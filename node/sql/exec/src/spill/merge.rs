//! The merge of ordered runs, in as many passes as its bounded fan-in needs.

use std::collections::VecDeque;

use crdb_sql_expr::row_memory;
use crdb_sql_runtime::memory::{HeldBytes, spill_allowance};
use crdb_sql_runtime::temp::{Entry, Run, RunReader, RunWriter};
use crdb_value::{Result, Row};

use super::keys::EntryOrder;
use crate::ExecCtx;
use crate::batch::OutputBatch;

/// Entries in order, from memory or from runs.
#[derive(Default)]
pub(crate) struct OrderedEntries<'p> {
    order: EntryOrder<'p>,
    in_memory: std::vec::IntoIter<Entry>,
    /// The runs that have entries left, ordered so that the next entry is in the last.
    inputs: Vec<Input>,
    held: HeldBytes,
}

/// A run that is being merged.
struct Input {
    next: Entry,
    rest: Box<RunReader>,
    /// The place of the run among the others, which breaks ties.
    rank: usize,
}

/// Returns the memory of an entry that is being sorted.
pub(super) fn entry_memory(entry: &Entry) -> usize {
    // A merge in memory copies the entries, but not their values.
    2 * size_of::<Entry>() + row_memory(&entry.row)
}

impl<'p> OrderedEntries<'p> {
    /// Wraps sorted entries, for which `held` has their [`entry_memory`].
    pub(super) fn in_memory(order: EntryOrder<'p>, entries: Vec<Entry>, held: HeldBytes) -> Self {
        Self { order, in_memory: entries.into_iter(), inputs: Vec::new(), held }
    }

    /// Merges runs that are ordered by position.
    pub(crate) async fn by_position(ctx: &mut ExecCtx<'_>, runs: Vec<Run>) -> Result<Self> {
        Self::merge(ctx, EntryOrder::default(), runs).await
    }

    /// Merges ordered runs. Of equal entries, those of an earlier run come first.
    pub(super) async fn merge(
        ctx: &mut ExecCtx<'_>,
        order: EntryOrder<'p>,
        runs: Vec<Run>,
    ) -> Result<Self> {
        let mut runs: VecDeque<Run> = runs.into_iter().filter(|run| run.rows > 0).collect();
        // The results of the current pass, which precede `runs`.
        let mut merged = VecDeque::new();
        loop {
            let count = merged.len() + runs.len();
            let is_last = fan_in(ctx, merged.iter().chain(&runs)) == count;
            if is_last || runs.len() < 2 {
                merged.append(&mut runs);
                std::mem::swap(&mut merged, &mut runs);
            }
            if is_last {
                return Self::open(ctx, order, runs).await;
            }
            // Rewrite no more runs than it takes for the rest to fit into the last merge.
            let enough = (count + 1).saturating_sub(ctx.limits.spill_fan_out).max(2);
            let group = runs.drain(..fan_in(ctx, runs.iter()).min(enough)).collect();
            let mut entries = Self::open(ctx, order.clone(), group).await?;
            let mut writer = RunWriter::default();
            while let Some(entry) = entries.next_with_keys(ctx).await? {
                ctx.spill(&mut writer, entry.position, &entry.row).await?;
            }
            merged.push_back(ctx.finish_run(writer).await?);
        }
    }

    async fn open(
        ctx: &mut ExecCtx<'_>,
        order: EntryOrder<'p>,
        runs: VecDeque<Run>,
    ) -> Result<Self> {
        let mut entries = Self { order, ..Self::default() };
        let bytes: usize = runs.iter().map(|run| run.reader_bytes).sum();
        ctx.hold(&mut entries.held, bytes.min(merge_budget(ctx)))?;
        for (rank, run) in runs.into_iter().enumerate() {
            entries.advance(ctx, Box::new(run.into_reader()), rank).await?;
        }
        Ok(entries)
    }

    /// Reads the next entry of a run, and puts the run into its place among the inputs.
    async fn advance(
        &mut self,
        ctx: &mut ExecCtx<'_>,
        mut rest: Box<RunReader>,
        rank: usize,
    ) -> Result<()> {
        if let Some(next) = ctx.read_spilled(&mut rest).await? {
            let is_later =
                |it: &Input| self.order.compare(&it.next, &next).then(it.rank.cmp(&rank)).is_gt();
            self.inputs.insert(self.inputs.partition_point(is_later), Input { next, rest, rank });
        }
        Ok(())
    }

    async fn next_with_keys(&mut self, ctx: &mut ExecCtx<'_>) -> Result<Option<Entry>> {
        if let Some(entry) = self.in_memory.next() {
            ctx.yield_budget.spend().await?;
            self.held.shrink(entry_memory(&entry));
            return Ok(Some(entry));
        }
        let Some(Input { next, rest, rank }) = self.inputs.pop() else {
            *self = Self::default();
            return Ok(None);
        };
        self.advance(ctx, rest, rank).await?;
        Ok(Some(next))
    }

    /// Returns the position of the next entry.
    pub(crate) fn next_position(&self) -> Option<u64> {
        let next = self.in_memory.as_slice().first();
        next.or(self.inputs.last().map(|input| &input.next)).map(|entry| entry.position)
    }

    pub(crate) async fn next(&mut self, ctx: &mut ExecCtx<'_>) -> Result<Option<Entry>> {
        let Some(mut entry) = self.next_with_keys(ctx).await? else { return Ok(None) };
        self.order.columns.strip(&mut entry.row);
        Ok(Some(entry))
    }

    /// Returns the next rows as the batch of an operator, or `None` at the end.
    pub(crate) async fn next_batch(&mut self, ctx: &mut ExecCtx<'_>) -> Result<Option<Vec<Row>>> {
        let mut out = OutputBatch::new(ctx);
        while !out.is_full()
            && let Some(entry) = self.next(ctx).await?
        {
            out.push(entry.row)?;
        }
        Ok((!out.rows.is_empty()).then_some(out.rows))
    }
}

/// Returns the memory for the inputs of a merge: their blocks, and as much again for their rows.
fn merge_budget(ctx: &ExecCtx<'_>) -> usize {
    2 * spill_allowance(ctx.limits)
}

/// Returns the number of leading runs that can be merged at once. Large rows lower it down to two.
fn fan_in<'r>(ctx: &ExecCtx<'_>, runs: impl Iterator<Item = &'r Run>) -> usize {
    let mut bytes = 0;
    let fitting = runs.take(ctx.limits.spill_fan_out).enumerate().take_while(|(nth, run)| {
        bytes += run.reader_bytes;
        *nth < 2 || bytes <= merge_budget(ctx)
    });
    fitting.count()
}
