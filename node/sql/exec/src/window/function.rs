//! Computes a window function for each row of a partition.

use std::ops::Range;

use crdb_sql_expr::func::agg::Accumulator;
use crdb_sql_plan::physical::{Window, WindowFunction};
use crdb_value::cast::int_to_float;
use crdb_value::{Datum, Result, Row, SqlError, SqlState};

use super::frame::{Bounds, FrameRows};
use super::partition::Partition;
use crate::ExecCtx;

/// The source of a partition's output rows.
pub(super) struct Evaluator<'p> {
    function: WindowFunction,
    pub(super) partition: Partition,
    /// The number of rows that were returned.
    returned: usize,
    bounds: Bounds<'p>,
    /// The aggregate of the previous row's frame.
    last: Option<FrameAggregate>,
}

/// An aggregate over a frame.
struct FrameAggregate {
    rows: FrameRows,
    state: Accumulator,
    /// The memory that is reserved for `state`.
    bytes: usize,
    value: Datum,
}

fn int(count: usize) -> i64 {
    i64::try_from(count).unwrap_or(i64::MAX)
}

fn ratio(part: usize, whole: usize) -> Datum {
    Datum::Float(int_to_float(int(part)) / int_to_float(int(whole.max(1))))
}

/// Returns an argument that must be positive, or `None` if it is NULL.
fn positive(argument: &Datum, code: SqlState, name: &str) -> Result<Option<usize>> {
    let Datum::Int(value) = argument else { return Ok(None) };
    let error = || SqlError::new(code, format!("argument of {name} must be greater than zero"));
    usize::try_from(*value).ok().filter(|it| *it > 0).map(Some).ok_or_else(error)
}

/// Returns the bucket of `row`, counted from 1. The first buckets take the remainder.
fn bucket(row: usize, rows: usize, buckets: usize) -> usize {
    let (size, larger) = (rows / buckets, rows % buckets);
    1 + match row.checked_sub(larger * (size + 1)) {
        None => row / (size + 1),
        Some(beyond) => larger + beyond / size.max(1),
    }
}

fn nth_row(rows: FrameRows, mut n: usize) -> Option<usize> {
    rows.into_iter().find_map(|mut part| {
        let before = n;
        n = n.saturating_sub(part.len());
        part.nth(before)
    })
}

impl<'p> Evaluator<'p> {
    pub(super) fn new(ctx: &ExecCtx<'_>, window: &'p Window) -> Result<Self> {
        let (bounds, partition) = (Bounds::new(&ctx.eval(), window)?, Partition::default());
        Ok(Self { function: window.function, partition, returned: 0, bounds, last: None })
    }

    pub(super) fn reserved_bytes(&self) -> usize {
        self.partition.bytes + self.last.as_ref().map_or(0, |last| last.bytes)
    }

    /// Whether further input cannot change the result of [`Self::next_row`].
    pub(super) fn is_next_known(&self, ctx: &ExecCtx<'_>) -> Result<bool> {
        let (partition, row) = (&self.partition, self.returned);
        if !partition.has_row_in_memory() {
            return Ok(false);
        }
        Ok(match self.function {
            WindowFunction::Lag | WindowFunction::Lead => {
                self.offset_row(row).is_none_or(|other| other < int(partition.len()))
            }
            function if function.needs_row_count() => false,
            _ => self.bounds.span(&ctx.eval(), partition, row)?.end < partition.len(),
        })
    }

    /// Returns the position that `lag` or `lead` reads, or `None` if its offset is NULL.
    fn offset_row(&self, row: usize) -> Option<i64> {
        let offset = self.partition.args(row).and_then(|args| args.get(1));
        let Datum::Int(offset) = *offset.unwrap_or(&Datum::Int(1)) else { return None };
        let is_lag = self.function == WindowFunction::Lag;
        Some(int(row).saturating_add(if is_lag { offset.saturating_neg() } else { offset }))
    }

    /// Returns the next row with the function's value appended.
    pub(super) async fn next_row(&mut self, ctx: &mut ExecCtx<'_>) -> Result<Option<Row>> {
        let Some(mut row) = self.partition.take_row().await? else { return Ok(None) };
        row.push(self.value(ctx, self.returned).await?);
        self.returned += 1;
        Ok(Some(row))
    }

    async fn value(&mut self, ctx: &mut ExecCtx<'_>, row: usize) -> Result<Datum> {
        let partition = &self.partition;
        let arg = |row: usize, n: usize| partition.args(row).and_then(|args| args.get(n));
        let frame = || self.bounds.rows(&ctx.eval(), partition, row);
        let source = match self.function {
            WindowFunction::Ranking(_) => return Err(SqlError::internal("a ranking is buffered")),
            WindowFunction::PercentRank => {
                return Ok(ratio(partition.peers(row).start, partition.len() - 1));
            }
            WindowFunction::CumeDist => {
                return Ok(ratio(partition.peers(row).end, partition.len()));
            }
            WindowFunction::Ntile => {
                // The first row's argument applies to the whole partition.
                let buckets = arg(0, 0).unwrap_or(&Datum::Null);
                let buckets = positive(buckets, SqlState::NTILE_ARGUMENT, "ntile")?;
                let bucket = buckets.map(|buckets| bucket(row, partition.len(), buckets));
                return Ok(bucket.map_or(Datum::Null, |it| Datum::Int(int(it))));
            }
            WindowFunction::Lag | WindowFunction::Lead => {
                let Some(other) = self.offset_row(row) else { return Ok(Datum::Null) };
                let value = usize::try_from(other).ok().and_then(|other| arg(other, 0));
                return Ok(value.or_else(|| arg(row, 2)).cloned().unwrap_or(Datum::Null));
            }
            WindowFunction::FirstValue => nth_row(frame()?, 0),
            WindowFunction::LastValue => frame()?.into_iter().flatten().next_back(),
            WindowFunction::NthValue => {
                let (rows, n) = (frame()?, arg(row, 1).unwrap_or(&Datum::Null));
                positive(n, SqlState::NTH_VALUE_ARGUMENT, "nth_value")?
                    .and_then(|n| nth_row(rows, n - 1))
            }
            WindowFunction::Aggregate { kind, arg_type, result } => {
                let rows = frame()?;
                return self.aggregate(ctx, rows, Accumulator::new(kind, arg_type, result)).await;
            }
        };
        Ok(source.and_then(|row| arg(row, 0)).cloned().unwrap_or(Datum::Null))
    }

    /// Aggregates a frame. It continues from the previous frame where it can, or else from `empty`.
    async fn aggregate(
        &mut self,
        ctx: &mut ExecCtx<'_>,
        rows: FrameRows,
        empty: Accumulator,
    ) -> Result<Datum> {
        if let Some(last) = self.last.as_ref().filter(|last| last.rows == rows) {
            return Ok(last.value.clone());
        }
        let (mut state, mut bytes, mut missing) = (empty, 0, rows.clone());
        if let Some(mut last) = self.last.take() {
            match self.slide(ctx, &mut last, &rows).await? {
                Some(entering) => {
                    (state, bytes, missing) = (last.state, last.bytes, [entering, 0..0, 0..0])
                }
                None => ctx.release(last.bytes),
            }
        }
        for row in missing.into_iter().flatten() {
            ctx.yield_budget.spend().await?;
            if let Some(args) = self.partition.args(row) {
                let grown = state.growth(args);
                state.add(&ctx.eval(), args)?;
                bytes += grown;
                ctx.reserve_memory(grown)?;
            }
        }
        let value = ctx.eval().in_range(state.clone().finish()?)?;
        self.last = Some(FrameAggregate { rows, state, bytes, value: value.clone() });
        Ok(value)
    }

    /// Removes from `last` the rows that are not in the frame `next`, and returns those to add.
    /// Returns `None` if the aggregate has to start again.
    async fn slide(
        &self,
        ctx: &mut ExecCtx<'_>,
        last: &mut FrameAggregate,
        next: &FrameRows,
    ) -> Result<Option<Range<usize>>> {
        let ([from, from_rest @ ..], [to, to_rest @ ..]) = (&last.rows, next);
        let is_forward = from.start <= to.start && to.start <= from.end && from.end <= to.end;
        if !is_forward || !from_rest.iter().chain(to_rest).all(Range::is_empty) {
            return Ok(None);
        }
        for row in from.start..to.start {
            ctx.yield_budget.spend().await?;
            if self.partition.args(row).is_some_and(|args| !last.state.remove(args)) {
                return Ok(None);
            }
        }
        Ok(Some(from.end..to.end))
    }
}
