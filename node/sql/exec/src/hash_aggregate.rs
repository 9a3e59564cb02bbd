//! Hash aggregation, which returns groups in the order of their first rows.
//!
//! Once the table is full it takes no new groups. Their rows go to partitions, each of which is
//! aggregated in the same way after the groups in memory have been returned.

use crdb_sql_expr::program::Aggregation;
use crdb_sql_expr::{AggCall, Expr, row_memory};
use crdb_sql_runtime::temp::{Entry, RunWriter};
use crdb_value::{Result, Row, RowMap, SqlError};

use super::ExecCtx;
use super::batch::OutputBatch;
use super::group::{Aggregator, Group};
use super::op::{NextBatch, Op, Operator};
use super::spill::{KeyColumns, OrderedEntries, Partition, Partitioner};

/// The operator for GROUP BY over input in any order. An output row has the group's key followed by
/// its aggregates.
pub(super) struct HashAggregateOp<'p> {
    /// The input, until the first pull has read it.
    input: Option<Op<'p>>,
    keys: KeyColumns<'p>,
    aggs: &'p [AggCall],
    /// See [`Op::states_column`].
    states_column: Option<usize>,
    in_memory: Option<Groups<'p>>,
    partitions: Vec<Partition>,
    spilled: OrderedEntries<'p>,
}

impl<'p> HashAggregateOp<'p> {
    pub(super) fn new(mut input: Op<'p>, groups: &'p [Expr], aggs: &'p [AggCall]) -> Self {
        input.feed_aggregate(Aggregation { groups, aggs }, false);
        Self {
            input: Some(input),
            keys: KeyColumns::new(groups),
            aggs,
            states_column: None,
            in_memory: None,
            partitions: Vec::new(),
            spilled: OrderedEntries::default(),
        }
    }

    async fn read_input(&mut self, ctx: &mut ExecCtx<'_>, mut input: Op<'p>) -> Result<()> {
        let (mut table, mut position) = (Table::new(self.aggs, 0), 0);
        while let Some(rows) = input.next_unlimited(ctx).await? {
            self.states_column = input.states_column();
            table.aggregator.states_column = self.states_column;
            for mut row in rows {
                ctx.yield_budget.spend().await?;
                self.keys.append(&ctx.eval(), &mut row)?;
                table.add(ctx, &self.keys, position, &row).await?;
                position += 1;
                input.recycle(ctx, row);
            }
        }
        self.in_memory = Some(table.close(ctx, &mut self.partitions).await?);
        Ok(())
    }

    async fn aggregate_partitions(&mut self, ctx: &mut ExecCtx<'_>) -> Result<()> {
        let mut results = Vec::new();
        while let Some(Partition { run, depth }) = self.partitions.pop() {
            let (mut table, mut rows) = (Table::new(self.aggs, depth), run.into_reader());
            table.aggregator.states_column = self.states_column;
            while let Some(entry) = ctx.read_spilled(&mut rows).await? {
                table.add(ctx, &self.keys, entry.position, &entry.row).await?;
            }
            let mut groups = table.close(ctx, &mut self.partitions).await?;
            let mut writer = RunWriter::default();
            while let Some(entry) = groups.next(ctx).await? {
                ctx.spill(&mut writer, entry.position, &entry.row).await?;
            }
            results.push(ctx.finish_run(writer).await?);
        }
        self.spilled = OrderedEntries::by_position(ctx, results).await?;
        Ok(())
    }
}

impl Operator for HashAggregateOp<'_> {
    fn next<'a>(&'a mut self, ctx: &'a mut ExecCtx<'_>) -> NextBatch<'a> {
        Box::pin(async move {
            if let Some(input) = self.input.take() {
                self.read_input(ctx, input).await?;
            }
            if let Some(groups) = &mut self.in_memory {
                let mut out = OutputBatch::new(ctx);
                while !out.is_full() {
                    let Some(entry) = groups.next(ctx).await? else {
                        self.in_memory = None;
                        break;
                    };
                    out.push(entry.row)?;
                }
                return Ok(Some(out.rows));
            }
            if !self.partitions.is_empty() {
                Box::pin(self.aggregate_partitions(ctx)).await?;
            }
            self.spilled.next_batch(ctx).await
        })
    }
}

/// The hash table of one pass.
struct Table<'p> {
    /// The number of times that its input has been partitioned.
    depth: u32,
    index: RowMap<usize>,
    /// The groups, each with its key and the position of its first row.
    groups: Vec<(Entry, Group)>,
    aggregator: Aggregator<'p>,
    overflow: Option<Partitioner>,
    /// The key of the current row, kept for its allocation.
    key: Row,
}

impl<'p> Table<'p> {
    fn new(aggs: &'p [AggCall], depth: u32) -> Self {
        Self {
            depth,
            index: RowMap::default(),
            groups: Vec::new(),
            aggregator: Aggregator::new(aggs, false),
            overflow: None,
            key: Vec::new(),
        }
    }

    async fn add(
        &mut self,
        ctx: &mut ExecCtx<'_>,
        keys: &KeyColumns<'_>,
        position: u64,
        row: &Row,
    ) -> Result<()> {
        self.key.clear();
        self.key.extend(keys.values(row).cloned());
        let at = match self.index.get(&self.key) {
            Some(at) => Some(*at),
            None if self.overflow.is_some() => None,
            None => self.insert(ctx, position)?,
        };
        match (at.and_then(|at| self.groups.get_mut(at)), &mut self.overflow) {
            (Some((_, group)), _) => self.aggregator.add(ctx, group, row).await,
            (None, Some(overflow)) => {
                overflow.push(ctx, overflow.choose(&self.key), position, row).await
            }
            (None, None) => Err(SqlError::internal("a row has no group")),
        }
    }

    /// Creates the group for the current key and returns its index, or starts to overflow.
    fn insert(&mut self, ctx: &mut ExecCtx<'_>, position: u64) -> Result<Option<usize>> {
        // The two copies of the key share the contents of its values.
        let bytes = row_memory(&self.key) + size_of_val(&*self.key) + 2 * size_of::<Entry>();
        let group = match self.aggregator.try_new_group(ctx, bytes)? {
            Some(group) => group,
            None if self.groups.is_empty() => self.aggregator.new_group(),
            None => {
                self.overflow = Some(Partitioner::new(ctx, self.depth)?);
                return Ok(None);
            }
        };
        self.index.insert(self.key.clone(), self.groups.len());
        self.groups.push((Entry { position, row: self.key.clone() }, group));
        Ok(Some(self.groups.len() - 1))
    }

    /// Ends the input, and adds the overflow to `partitions`.
    async fn close(
        self,
        ctx: &mut ExecCtx<'_>,
        partitions: &mut Vec<Partition>,
    ) -> Result<Groups<'p>> {
        if let Some(overflow) = self.overflow {
            partitions.extend(overflow.finish(ctx).await?.into_iter().filter(|it| it.run.rows > 0));
        }
        Ok(Groups { groups: self.groups.into_iter(), aggregator: self.aggregator })
    }
}

/// The groups of a table that have all their rows.
struct Groups<'p> {
    groups: std::vec::IntoIter<(Entry, Group)>,
    aggregator: Aggregator<'p>,
}

impl Groups<'_> {
    async fn next(&mut self, ctx: &mut ExecCtx<'_>) -> Result<Option<Entry>> {
        let Some((Entry { position, row }, group)) = self.groups.next() else { return Ok(None) };
        ctx.yield_budget.spend().await?;
        Ok(Some(Entry { position, row: self.aggregator.finish(ctx, row, group).await? }))
    }
}
