//! Joins whose right side does not fit in memory.
//!
//! Without keys, the right side becomes one run that is read for each left row. With keys, both
//! sides are partitioned (a grace hash join), and each pair of partitions is handled by its size:
//!
//! | the right partition | is |
//! |---|---|
//! | fits in memory | joined at once, into a run of results |
//! | has several keys | partitioned again |
//! | has one key | kept as an inner run, and joined only when its left rows are output |
//!
//! The results are merged by the positions of their left rows. The unmatched right rows follow,
//! merged by their own.

use crdb_sql_expr::row_memory;
use crdb_sql_plan::physical::{Join, JoinKind};
use crdb_sql_runtime::memory::HeldBytes;
use crdb_sql_runtime::temp::{Entry, Run, RunWriter};
use crdb_value::{Datum, Result, Row, RowMap, SqlError};

use super::ExecCtx;
use super::batch::OutputBatch;
use super::op::{BuildFn, NextBatch, Op, Operator};
use super::probe::{InnerRun, InnerScan, join_rows, pad_left, pad_right};
use super::spill::{KeyColumns, OrderedEntries, Partition, Partitioner};

/// The operator that takes over a join from the moment its right side overflows.
pub(super) struct SpilledJoin<'p> {
    join: &'p Join,
    build: BuildFn,
    /// The left side of a join without keys, until it has ended.
    left: Option<Op<'p>>,
    pending: std::vec::IntoIter<Row>,
    /// The results of the partitions. An entry ends with the index of the inner run that its left
    /// row is still to be joined with, or with NULL if it is a finished row.
    results: OrderedEntries<'p>,
    inner_runs: Vec<InnerRun>,
    /// The left row that is being joined with an inner run, and the index of that.
    scan: Option<(InnerScan, usize)>,
    /// The output for the unmatched right rows, until it is merged into `unmatched`.
    unmatched_runs: Vec<Run>,
    unmatched: Option<OrderedEntries<'p>>,
}

/// Returns the memory that a row and its key take in the hash table of a join.
pub(super) fn table_memory(row: &[Datum], keys: usize) -> usize {
    // A key usually shares the contents of its values with the row.
    row_memory(row) + if keys == 0 { 0 } else { 4 * size_of::<Row>() + keys * size_of::<Datum>() }
}

impl<'p> SpilledJoin<'p> {
    /// Spills the right side, which consists of `read` and the rest of `right`. `held` is the
    /// reservation for `read`.
    pub(super) async fn start(
        ctx: &mut ExecCtx<'_>,
        (join, build): (&'p Join, BuildFn),
        left: Op<'p>,
        (read, held): (Vec<Row>, HeldBytes),
        right: &mut Op<'p>,
    ) -> Result<Self> {
        let mut op = Self {
            join,
            build,
            left: Some(left),
            pending: Vec::new().into_iter(),
            results: OrderedEntries::default(),
            inner_runs: Vec::new(),
            scan: None,
            unmatched_runs: Vec::new(),
            unmatched: None,
        };
        let right = NumberedRows::new(read, held, right);
        if join.keys.is_empty() {
            let run = right.into_run(ctx).await?;
            op.inner_runs.push(InnerRun::new(ctx, join, run)?);
        } else if let Some(mut left) = op.left.take() {
            let mut grace = GraceJoin::new(join, build);
            let right = grace.partition_input(ctx, right, Side::Right).await?;
            let rows = NumberedRows::new(Vec::new(), HeldBytes::default(), &mut left);
            let partitions = grace.partition_input(ctx, rows, Side::Left).await?;
            drop(left);
            grace.join_partitions(ctx, partitions.into_iter().zip(right).collect()).await?;
            op.results = OrderedEntries::by_position(ctx, grace.results).await?;
            (op.inner_runs, op.unmatched_runs) = (grace.inner_runs, grace.unmatched);
        }
        Ok(op)
    }

    /// Returns the next finished row, or a left row with the index of its inner run.
    async fn next_left(&mut self, ctx: &mut ExecCtx<'_>) -> Result<Option<(Row, Option<usize>)>> {
        while let Some(left) = &mut self.left {
            if let Some(row) = self.pending.next() {
                return Ok(Some((row, Some(0))));
            }
            match left.next(ctx).await? {
                Some(rows) => self.pending = rows.into_iter(),
                None => self.left = None,
            }
        }
        let Some(Entry { mut row, .. }) = self.results.next(ctx).await? else { return Ok(None) };
        let inner = match row.pop() {
            Some(Datum::Int(index)) => usize::try_from(index).ok(),
            _ => None,
        };
        Ok(Some((row, inner)))
    }

    fn inner_run(&mut self, index: usize) -> Result<&mut InnerRun> {
        self.inner_runs.get_mut(index).ok_or_else(|| SqlError::internal("an inner run is missing"))
    }
}

impl Operator for SpilledJoin<'_> {
    fn next<'a>(&'a mut self, ctx: &'a mut ExecCtx<'_>) -> NextBatch<'a> {
        Box::pin(async move {
            if let Some(unmatched) = &mut self.unmatched {
                return unmatched.next_batch(ctx).await;
            }
            let (join, build, mut out) = (self.join, self.build, OutputBatch::new(ctx));
            while !out.is_full() {
                if let Some((scan, index)) = self.scan.take() {
                    let rest =
                        scan.fill_batch(ctx, join, self.inner_run(index)?, &mut out, build).await?;
                    self.scan = rest.map(|scan| (scan, index));
                    continue;
                }
                match self.next_left(ctx).await? {
                    Some((row, None)) => out.push(row)?,
                    Some((row, Some(index))) => {
                        self.scan = Some((self.inner_run(index)?.scan(row), index));
                    }
                    None => {
                        let mut runs = std::mem::take(&mut self.unmatched_runs);
                        for inner in std::mem::take(&mut self.inner_runs) {
                            runs.push(inner.into_unmatched(ctx, join).await?);
                        }
                        self.unmatched = Some(OrderedEntries::by_position(ctx, runs).await?);
                        break;
                    }
                }
            }
            Ok(Some(out.rows))
        })
    }
}

/// The rows of an input with their positions, starting with those that were read already.
struct NumberedRows<'a, 'p> {
    rows: std::vec::IntoIter<Row>,
    /// The reservation for the rows that were read already.
    held: HeldBytes,
    input: &'a mut Op<'p>,
    count: u64,
}

impl<'a, 'p> NumberedRows<'a, 'p> {
    fn new(read: Vec<Row>, held: HeldBytes, input: &'a mut Op<'p>) -> Self {
        Self { rows: read.into_iter(), held, input, count: 0 }
    }

    async fn next(&mut self, ctx: &mut ExecCtx<'_>) -> Result<Option<Entry>> {
        loop {
            if let Some(row) = self.rows.next() {
                ctx.yield_budget.spend().await?;
                self.count += 1;
                return Ok(Some(Entry { position: self.count, row }));
            }
            self.held = HeldBytes::default();
            let Some(rows) = self.input.next_unlimited(ctx).await? else { return Ok(None) };
            self.rows = rows.into_iter();
        }
    }

    async fn into_run(mut self, ctx: &mut ExecCtx<'_>) -> Result<Run> {
        let mut writer = RunWriter::default();
        while let Some(entry) = self.next(ctx).await? {
            ctx.spill(&mut writer, entry.position, &entry.row).await?;
        }
        ctx.finish_run(writer).await
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Side {
    Left,
    Right,
}

/// A right partition in memory.
#[derive(Default)]
struct Table {
    /// The rows, each with whether it has matched.
    rows: Vec<(Entry, bool)>,
    index: RowMap<Vec<usize>>,
    held: HeldBytes,
}

/// The joining of partitions, whose rows have their keys appended. No key is NULL.
struct GraceJoin<'p> {
    join: &'p Join,
    build: BuildFn,
    left_keys: KeyColumns<'p>,
    right_keys: KeyColumns<'p>,
    /// See the fields of [`SpilledJoin`].
    results: Vec<Run>,
    inner_runs: Vec<InnerRun>,
    unmatched: Vec<Run>,
}

impl<'p> GraceJoin<'p> {
    fn new(join: &'p Join, build: BuildFn) -> Self {
        Self {
            join,
            build,
            left_keys: KeyColumns::new(join.keys.iter().map(|(left, _)| left)),
            right_keys: KeyColumns::new(join.keys.iter().map(|(_, right)| right)),
            results: Vec::new(),
            inner_runs: Vec::new(),
            unmatched: Vec::new(),
        }
    }

    fn keys(&self, side: Side) -> &KeyColumns<'p> {
        if side == Side::Left { &self.left_keys } else { &self.right_keys }
    }

    /// Partitions one input. A row with a NULL key matches nothing, so it is finished at once.
    async fn partition_input(
        &mut self,
        ctx: &mut ExecCtx<'_>,
        mut rows: NumberedRows<'_, 'p>,
        side: Side,
    ) -> Result<Vec<Partition>> {
        let (join, keys) = (self.join, self.keys(side));
        let (mut partitioner, mut padded) = (Partitioner::new(ctx, 0)?, RunWriter::default());
        while let Some(Entry { position, mut row }) = rows.next(ctx).await? {
            keys.append(&ctx.eval(), &mut row)?;
            if !keys.values(&row).any(Datum::is_null) {
                let partition = partitioner.choose(keys.values(&row));
                partitioner.push(ctx, partition, position, &row).await?;
                continue;
            }
            keys.strip(&mut row);
            if side == Side::Left && join.kind.keeps_left() {
                spill_result(ctx, &mut padded, position, pad_left(join, &row)).await?;
            } else if side == Side::Right && join.kind.keeps_right() {
                ctx.spill(&mut padded, position, &pad_right(join, &row)).await?;
            }
        }
        let runs = if side == Side::Left { &mut self.results } else { &mut self.unmatched };
        runs.push(ctx.finish_run(padded).await?);
        partitioner.finish(ctx).await
    }

    async fn repartition(
        &self,
        ctx: &mut ExecCtx<'_>,
        partition: Partition,
        side: Side,
    ) -> Result<Vec<Partition>> {
        let mut partitioner = Partitioner::new(ctx, partition.depth)?;
        let mut rows = partition.run.into_reader();
        while let Some(Entry { position, row }) = ctx.read_spilled(&mut rows).await? {
            let partition = partitioner.choose(self.keys(side).values(&row));
            partitioner.push(ctx, partition, position, &row).await?;
        }
        partitioner.finish(ctx).await
    }

    async fn join_partitions(
        &mut self,
        ctx: &mut ExecCtx<'_>,
        mut pairs: Vec<(Partition, Partition)>,
    ) -> Result<()> {
        let kind = self.join.kind;
        while let Some((left, right)) = pairs.pop() {
            let (has_left, has_right) = (left.run.rows > 0, right.run.rows > 0);
            if !(has_left && (has_right || kind.keeps_left()) || has_right && kind.keeps_right()) {
                continue;
            }
            if let Some(table) = self.load(ctx, right.run.clone()).await? {
                drop(right);
                self.join_in_memory(ctx, left.run, table).await?;
            } else if let Some(key) = self.only_key(ctx, right.run.clone()).await? {
                self.postpone(ctx, left.run, &key, right.run).await?;
            } else {
                let right = self.repartition(ctx, right, Side::Right).await?;
                pairs.extend(self.repartition(ctx, left, Side::Left).await?.into_iter().zip(right));
            }
        }
        Ok(())
    }

    /// Reads a right partition into memory, or returns `None` if it does not fit.
    async fn load(&self, ctx: &mut ExecCtx<'_>, run: Run) -> Result<Option<Table>> {
        let (mut table, mut rows) = (Table::default(), run.into_reader());
        while let Some(mut entry) = ctx.read_spilled(&mut rows).await? {
            let bytes = table_memory(&entry.row, self.join.keys.len());
            if !ctx.try_hold(&mut table.held, bytes)? && !table.rows.is_empty() {
                return Ok(None);
            }
            let key = self.right_keys.values(&entry.row).cloned().collect();
            self.right_keys.strip(&mut entry.row);
            table.index.entry(key).or_default().push(table.rows.len());
            table.rows.push((entry, false));
        }
        Ok(Some(table))
    }

    /// Returns the key of a right partition, if all its rows have the same.
    async fn only_key(&self, ctx: &mut ExecCtx<'_>, run: Run) -> Result<Option<Row>> {
        let (mut first, mut rows) = (None::<Row>, run.into_reader());
        while let Some(Entry { row, .. }) = ctx.read_spilled(&mut rows).await? {
            let first =
                first.get_or_insert_with(|| self.right_keys.values(&row).cloned().collect());
            if self.right_keys.values(&row).ne(first.iter()) {
                return Ok(None);
            }
        }
        Ok(first)
    }

    async fn join_in_memory(
        &mut self,
        ctx: &mut ExecCtx<'_>,
        left: Run,
        mut table: Table,
    ) -> Result<()> {
        let (join, mut rows, mut results) = (self.join, left.into_reader(), RunWriter::default());
        while let Some(Entry { position, mut row }) = ctx.read_spilled(&mut rows).await? {
            let key: Row = self.left_keys.values(&row).cloned().collect();
            self.left_keys.strip(&mut row);
            let mut found = false;
            for at in table.index.get(&key).map_or(&[][..], Vec::as_slice) {
                let Some((right, matched)) = table.rows.get_mut(*at) else { continue };
                if let Some(pair) = join_rows(ctx, join, &row, &right.row, self.build).await? {
                    (found, *matched) = (true, true);
                    if join.kind != JoinKind::Anti {
                        spill_result(ctx, &mut results, position, pair).await?;
                    }
                    if join.kind.tests_existence() {
                        break;
                    }
                }
            }
            if join.kind.keeps_left() && !found {
                spill_result(ctx, &mut results, position, pad_left(join, &row)).await?;
            }
        }
        self.results.push(ctx.finish_run(results).await?);
        if join.kind.keeps_right() {
            let mut unmatched = RunWriter::default();
            for (Entry { position, row }, matched) in table.rows {
                ctx.yield_budget.spend().await?;
                if !matched {
                    ctx.spill(&mut unmatched, position, &pad_right(join, &row)).await?;
                }
            }
            self.unmatched.push(ctx.finish_run(unmatched).await?);
        }
        Ok(())
    }

    /// Keeps a right partition whose rows all have `key` as an inner run, and marks the left rows
    /// with that key. Their results may be far larger than both inputs, and are never stored.
    async fn postpone(
        &mut self,
        ctx: &mut ExecCtx<'_>,
        left: Run,
        key: &Row,
        right: Run,
    ) -> Result<()> {
        let index = Datum::Int(i64::try_from(self.inner_runs.len()).unwrap_or(i64::MAX));
        self.inner_runs.push(InnerRun::new(ctx, self.join, right)?);
        let (mut rows, mut results) = (left.into_reader(), RunWriter::default());
        while let Some(Entry { position, mut row }) = ctx.read_spilled(&mut rows).await? {
            let has_key = self.left_keys.values(&row).eq(key);
            self.left_keys.strip(&mut row);
            if has_key {
                row.push(index.clone());
                ctx.spill(&mut results, position, &row).await?;
            } else if self.join.kind.keeps_left() {
                spill_result(ctx, &mut results, position, pad_left(self.join, &row)).await?;
            }
        }
        self.results.push(ctx.finish_run(results).await?);
        Ok(())
    }
}

/// Writes a finished row in the form of [`SpilledJoin::results`].
async fn spill_result(
    ctx: &mut ExecCtx<'_>,
    results: &mut RunWriter,
    position: u64,
    mut row: Row,
) -> Result<()> {
    row.push(Datum::Null);
    ctx.spill(results, position, &row).await.map(drop)
}
