//! The hash table behind DISTINCT, UNION, INTERSECT and EXCEPT, which decides for each row whether
//! it is kept.
//!
//! Once the table is full it takes no new keys. Their rows go to partitions, each of which is
//! filtered in the same way after the input has ended. Many rows with one key need no more memory
//! than one.

use std::borrow::Cow;

use crdb_sql_expr::{Expr, row_memory};
use crdb_sql_runtime::memory::HeldBytes;
use crdb_sql_runtime::temp::{Entry, Run, RunWriter};
use crdb_value::{Datum, Result, Row, RowMap};

use super::ExecCtx;
use super::spill::{KeyColumns, OrderedEntries, Partition, Partitioner};

/// The position of the rows of the right side. Offered rows are numbered from 1.
const RIGHT: u64 = 0;

/// The rule for keeping a row.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Keep {
    /// The first row with each key that is not on the right side: DISTINCT, UNION and EXCEPT.
    New,
    /// The first row with each key that is on the right side: INTERSECT.
    FirstMatch,
    /// One row for each on the right side: INTERSECT ALL.
    Matched,
    /// The rows beyond one for each on the right side: EXCEPT ALL.
    Unmatched,
}

impl Keep {
    /// Decides on a row whose key is in the table, with `count` unmatched rows on the right side.
    fn known_key(self, count: &mut usize) -> bool {
        let is_match = *count > 0;
        *count = if self == Self::FirstMatch { 0 } else { count.saturating_sub(1) };
        match self {
            Self::New => false,
            Self::FirstMatch | Self::Matched => is_match,
            Self::Unmatched => !is_match,
        }
    }
}

/// A filter that takes the rows of the right side, if there is one, and then those to decide on.
pub(super) struct HashFilter<'p> {
    keep: Keep,
    /// The keys of DISTINCT ON. Without them the whole row is the key.
    on: Option<KeyColumns<'p>>,
    /// The number of times that its input has been partitioned.
    depth: u32,
    counts: RowMap<usize>,
    held: HeldBytes,
    offered: u64,
    /// The rows whose keys the table had no room for.
    overflow: Option<Partitioner>,
    /// The kept rows that have to wait, because a spilled row may precede them.
    kept: RunWriter,
}

impl<'p> HashFilter<'p> {
    pub(super) fn new(keep: Keep, on: Option<&'p [Expr]>) -> Self {
        Self::at_depth(keep, on.map(KeyColumns::new), 0)
    }

    fn at_depth(keep: Keep, on: Option<KeyColumns<'p>>, depth: u32) -> Self {
        Self {
            keep,
            on,
            depth,
            counts: RowMap::default(),
            held: HeldBytes::default(),
            offered: 0,
            overflow: None,
            kept: RunWriter::default(),
        }
    }

    /// Adds a row of the right side.
    pub(super) async fn add_right(&mut self, ctx: &mut ExecCtx<'_>, row: Row) -> Result<()> {
        self.process(ctx, Entry { position: RIGHT, row }).await.map(drop)
    }

    /// Returns the row if it is kept and can be output now. [`Self::finish`] returns the others.
    pub(super) async fn offer(
        &mut self,
        ctx: &mut ExecCtx<'_>,
        mut row: Row,
    ) -> Result<Option<Row>> {
        if let Some(on) = &self.on {
            on.append(&ctx.eval(), &mut row)?;
        }
        self.offered += 1;
        self.process(ctx, Entry { position: self.offered, row }).await
    }

    async fn process(&mut self, ctx: &mut ExecCtx<'_>, entry: Entry) -> Result<Option<Row>> {
        ctx.yield_budget.spend().await?;
        let Entry { position, mut row } = entry;
        let key: Cow<'_, [Datum]> = match &self.on {
            Some(on) => on.values(&row).cloned().collect(),
            None => Cow::Borrowed(&row),
        };
        let is_kept = match (self.counts.get_mut(&*key), &mut self.overflow) {
            (Some(count), _) if position == RIGHT => {
                *count += 1;
                false
            }
            (Some(count), _) => self.keep.known_key(count),
            (None, None) if position != RIGHT && self.keep != Keep::New => {
                self.keep == Keep::Unmatched
            }
            (None, overflow) => {
                let bytes = row_memory(&key) + 2 * size_of::<usize>();
                if overflow.is_none() && !ctx.try_hold(&mut self.held, bytes)? {
                    let is_full = !self.counts.is_empty();
                    *overflow = is_full.then(|| Partitioner::new(ctx, self.depth)).transpose()?;
                }
                if let Some(overflow) = overflow {
                    overflow.push(ctx, overflow.choose(&*key), position, &row).await?;
                    return Ok(None);
                }
                self.counts.insert(key.into_owned(), usize::from(position == RIGHT));
                position != RIGHT
            }
        };
        if !is_kept {
            return Ok(None);
        }
        if let Some(on) = &self.on {
            on.strip(&mut row);
        }
        if self.depth == 0 && self.overflow.is_none() {
            return Ok(Some(row));
        }
        ctx.spill(&mut self.kept, position, &row).await?;
        Ok(None)
    }

    /// Returns the kept rows that [`Self::offer`] has not returned, in the order of the input.
    pub(super) async fn finish(self, ctx: &mut ExecCtx<'_>) -> Result<OrderedEntries<'p>> {
        match self.overflow {
            Some(_) => Box::pin(self.filter_partitions(ctx)).await,
            None => Ok(OrderedEntries::default()),
        }
    }

    async fn filter_partitions(self, ctx: &mut ExecCtx<'_>) -> Result<OrderedEntries<'p>> {
        let (keep, on, mut partitions) = (self.keep, self.on.clone(), Vec::new());
        let mut kept = vec![self.close(ctx, &mut partitions).await?];
        while let Some(Partition { run, depth }) = partitions.pop() {
            let (mut filter, mut rows) =
                (Self::at_depth(keep, on.clone(), depth), run.into_reader());
            while let Some(entry) = rows.next().await? {
                filter.process(ctx, entry).await?;
            }
            kept.push(filter.close(ctx, &mut partitions).await?);
        }
        OrderedEntries::by_position(ctx, kept).await
    }

    /// Frees the table, adds the overflow to `partitions`, and returns the kept rows.
    async fn close(self, ctx: &mut ExecCtx<'_>, partitions: &mut Vec<Partition>) -> Result<Run> {
        if let Some(overflow) = self.overflow {
            partitions.extend(overflow.finish(ctx).await?.into_iter().filter(|it| it.run.rows > 0));
        }
        ctx.finish_run(self.kept).await
    }
}
