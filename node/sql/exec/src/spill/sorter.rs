//! A stable external merge sort that yields to other tasks as it works.

use crdb_sql_expr::SortKey;
use crdb_sql_runtime::memory::HeldBytes;
use crdb_sql_runtime::temp::{Entry, Run, RunWriter};
use crdb_value::{Result, Row};

use super::keys::EntryOrder;
use super::merge::{OrderedEntries, entry_memory};
use crate::ExecCtx;

/// The number of rows sorted without yielding, which takes a few hundred microseconds.
const CHUNK: usize = 1024;

/// Collects rows, and returns them ordered by sort keys and then by position.
pub(crate) struct Sorter<'p> {
    order: EntryOrder<'p>,
    buffer: Vec<Entry>,
    held: HeldBytes,
    /// The number of rows that the caller needs, if that is small enough for a top-k sort.
    top: Option<usize>,
    /// Whether `buffer` starts with `top` sorted rows.
    is_cut: bool,
    runs: Vec<Run>,
    /// The last run, which stays open while the input is in order, and its last entry.
    open_run: Option<(RunWriter, Entry)>,
}

impl<'p> Sorter<'p> {
    /// Creates a sorter. If `limit` is given, the rows after that many may be left out.
    pub(crate) fn new(keys: &'p [SortKey], limit: Option<u64>) -> Self {
        let top = limit.and_then(|rows| usize::try_from(rows).ok());
        Self {
            order: EntryOrder::new(keys),
            buffer: Vec::new(),
            held: HeldBytes::default(),
            top: top.filter(|rows| (1..=CHUNK).contains(rows)),
            is_cut: false,
            runs: Vec::new(),
            open_run: None,
        }
    }

    pub(crate) async fn push(
        &mut self,
        ctx: &mut ExecCtx<'_>,
        position: u64,
        mut row: Row,
    ) -> Result<()> {
        ctx.yield_budget.spend().await?;
        self.order.columns.append(&ctx.eval(), &mut row)?;
        let entry = Entry { position, row };
        let last_needed = self.top.filter(|_| self.is_cut).and_then(|top| self.buffer.get(top - 1));
        if last_needed.is_some_and(|last| self.order.compare(last, &entry).is_le()) {
            return Ok(());
        }
        let fits = ctx.try_hold(&mut self.held, entry_memory(&entry))?;
        self.buffer.push(entry);
        if !fits {
            return Box::pin(self.spill(ctx)).await;
        }
        if let Some(top) = self.top.filter(|top| self.buffer.len() >= 2 * top) {
            self.buffer.sort_by(|a, b| self.order.compare(a, b));
            self.held.shrink(self.buffer.drain(top..).map(|entry| entry_memory(&entry)).sum());
            self.is_cut = true;
        }
        Ok(())
    }

    /// Sorts the buffer and writes it to a run.
    async fn spill(&mut self, ctx: &mut ExecCtx<'_>) -> Result<()> {
        let mut sorted = sort(ctx, &self.order, std::mem::take(&mut self.buffer)).await?;
        sorted.truncate(self.top.unwrap_or(usize::MAX));
        self.is_cut = false;
        let Some(first) = sorted.first() else { return Ok(()) };
        let mut writer = RunWriter::default();
        match self.open_run.take() {
            Some((open, last)) if self.order.compare(&last, first).is_le() => writer = open,
            Some((open, _)) => self.runs.push(ctx.finish_run(open).await?),
            None => {}
        }
        let mut last = None;
        for entry in sorted {
            ctx.spill(&mut writer, entry.position, &entry.row).await?;
            last = Some(entry);
        }
        self.open_run = last.map(|last| (writer, last));
        self.held = HeldBytes::default();
        Ok(())
    }

    pub(crate) async fn finish(mut self, ctx: &mut ExecCtx<'_>) -> Result<OrderedEntries<'p>> {
        if self.open_run.is_some() {
            return Box::pin(self.merge_runs(ctx)).await;
        }
        let sorted = sort(ctx, &self.order, std::mem::take(&mut self.buffer)).await?;
        Ok(OrderedEntries::in_memory(self.order, sorted, self.held))
    }

    async fn merge_runs(mut self, ctx: &mut ExecCtx<'_>) -> Result<OrderedEntries<'p>> {
        self.spill(ctx).await?;
        if let Some(writer) = self.open_run.take().map(|(writer, _)| writer) {
            self.runs.push(ctx.finish_run(writer).await?);
        }
        OrderedEntries::merge(ctx, self.order, self.runs).await
    }
}

/// Sorts entries in memory.
async fn sort(
    ctx: &mut ExecCtx<'_>,
    order: &EntryOrder<'_>,
    entries: Vec<Entry>,
) -> Result<Vec<Entry>> {
    let mut chunks: Vec<Vec<Entry>> = Vec::with_capacity(entries.len().div_ceil(CHUNK));
    let mut entries = entries.into_iter();
    while entries.len() > 0 {
        let mut chunk = Vec::with_capacity(entries.len().min(CHUNK));
        for entry in entries.by_ref().take(CHUNK) {
            ctx.yield_budget.spend().await?;
            chunk.push(entry);
        }
        chunk.sort_by(|a, b| order.compare(a, b));
        chunks.push(chunk);
    }
    drop(entries);
    while chunks.len() > 1 {
        let mut longer = Vec::with_capacity(chunks.len().div_ceil(2));
        let mut pairs = chunks.into_iter();
        while let Some(first) = pairs.next() {
            longer.push(match pairs.next() {
                Some(second) => merge(ctx, order, first, second).await?,
                None => first,
            });
        }
        chunks = longer;
    }
    Ok(chunks.pop().unwrap_or_default())
}

/// Merges two adjacent sorted chunks.
async fn merge(
    ctx: &mut ExecCtx<'_>,
    order: &EntryOrder<'_>,
    mut first: Vec<Entry>,
    second: Vec<Entry>,
) -> Result<Vec<Entry>> {
    // Chunks that are already in order are concatenated without comparing their rows.
    if first.last().zip(second.first()).is_none_or(|(a, b)| order.compare(a, b).is_le()) {
        first.extend(second);
        return Ok(first);
    }
    let mut out = Vec::with_capacity(first.len() + second.len());
    let (mut first, mut second) = (first.into_iter(), second.into_iter());
    while let (Some(a), Some(b)) = (first.as_slice().first(), second.as_slice().first()) {
        ctx.yield_budget.spend().await?;
        let next = if order.compare(a, b).is_le() { first.next() } else { second.next() };
        out.extend(next);
    }
    out.extend(first);
    out.extend(second);
    Ok(out)
}
