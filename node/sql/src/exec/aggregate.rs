//! Hash aggregation, and streaming aggregation for input that is ordered by the grouping columns.

use async_trait::async_trait;
use crdb_value::{Datum, Result, Row, RowMap};

use super::ExecCtx;
use super::batch::OutputBatch;
use super::context::row_memory;
use super::op::{Op, Operator};
use super::sort::sort;
use crate::expr::{AggCall, EvalCtx, Expr};
use crate::func::agg::Accumulator;

/// The operator for GROUP BY and aggregates. As an [`Operator`] it streams, which requires the rows
/// of each group to be adjacent. [`Self::run`] accepts any order.
pub(super) struct AggregateOp<'p> {
    input: Op<'p>,
    groups: &'p [Expr],
    aggs: &'p [AggCall],
    /// Input rows that have not been added to a group yet.
    pending: std::vec::IntoIter<Row>,
    /// The group being accumulated: its key, its state and the bytes reserved for it.
    current: Option<(Row, Group, usize)>,
    done: bool,
}

/// The state of one group: its accumulators, and the buffered rows of aggregates with ORDER BY.
struct Group {
    states: Vec<Accumulator>,
    ordered: Vec<Vec<Row>>,
}

impl<'p> AggregateOp<'p> {
    pub(super) fn new(mut input: Op<'p>, groups: &'p [Expr], aggs: &'p [AggCall]) -> Self {
        if let Op::Scan(scan) = &mut input {
            scan.small_batches = true;
        }
        let pending = Vec::new().into_iter();
        let mut op = Self { input, groups, aggs, pending, current: None, done: false };
        if groups.is_empty() {
            // Without GROUP BY there is exactly one group, even for empty input.
            op.current = Some((Vec::new(), op.group(), 0));
        }
        op
    }

    fn group(&self) -> Group {
        let states = self
            .aggs
            .iter()
            .map(|a| Accumulator::new(a.kind, a.arg_type, a.result, a.distinct))
            .collect();
        Group { states, ordered: vec![Vec::new(); self.aggs.len()] }
    }

    /// Returns a row's allocation to the input scan for reuse.
    fn recycle(&mut self, ctx: &ExecCtx<'_>, row: Row) {
        if let Op::Scan(scan) = &mut self.input {
            scan.recycle(ctx, row);
        }
    }

    fn is_in_current_group(&self, eval: &EvalCtx<'_>, row: &Row) -> Result<bool> {
        let Some((key, ..)) = &self.current else { return Ok(false) };
        for (e, value) in self.groups.iter().zip(key) {
            if *e.eval_ref(eval, row)? != *value {
                return Ok(false);
            }
        }
        Ok(true)
    }

    async fn end_group(&mut self, ctx: &mut ExecCtx<'_>, out: &mut OutputBatch) -> Result<()> {
        if let Some((key, group, held)) = self.current.take() {
            out.push(finish_group(ctx, self.aggs, key, group).await?)?;
            ctx.release(held);
        }
        Ok(())
    }

    /// Runs a hash aggregation. Each output row has the group's key followed by its aggregates.
    pub(super) async fn run(&mut self, ctx: &mut ExecCtx<'_>) -> Result<Vec<Row>> {
        // Groups are output in order of first appearance.
        let mut index: RowMap<usize> = RowMap::default();
        let mut groups: Vec<(Row, Group)> = Vec::new();
        let mut key = Row::with_capacity(self.groups.len());
        while let Some(rows) = self.input.next(ctx).await? {
            for row in rows {
                ctx.yield_budget.spend().await?;
                let mut grown = 0;
                let eval = ctx.eval();
                key.clear();
                for e in self.groups {
                    key.push(e.eval(&eval, &row)?);
                }
                let at = match index.get(&key) {
                    Some(at) => *at,
                    None => {
                        grown += 2 * row_memory(&key) + 200 * self.aggs.len();
                        index.insert(key.clone(), groups.len());
                        groups.push((key.clone(), self.group()));
                        groups.len() - 1
                    }
                };
                if let Some((_, group)) = groups.get_mut(at) {
                    grown += add_row(&ctx.eval(), self.aggs, group, &row)?;
                }
                ctx.reserve_memory(grown)?;
                self.recycle(ctx, row);
            }
        }
        let mut out = Vec::with_capacity(groups.len());
        for (key, group) in groups {
            ctx.yield_budget.spend().await?;
            out.push(finish_group(ctx, self.aggs, key, group).await?);
        }
        Ok(out)
    }
}

#[async_trait]
impl Operator for AggregateOp<'_> {
    /// Returns the next finished groups of a streaming aggregation.
    async fn next(&mut self, ctx: &mut ExecCtx<'_>) -> Result<Option<Vec<Row>>> {
        let mut out = OutputBatch::new(ctx);
        while !out.is_full() && !self.done {
            let Some(row) = self.pending.next() else {
                match self.input.next(ctx).await? {
                    Some(rows) => self.pending = rows.into_iter(),
                    None => {
                        self.done = true;
                        self.end_group(ctx, &mut out).await?;
                    }
                }
                continue;
            };
            ctx.yield_budget.spend().await?;
            if !self.is_in_current_group(&ctx.eval(), &row)? {
                self.end_group(ctx, &mut out).await?;
                let eval = ctx.eval();
                let key = self.groups.iter().map(|e| e.eval(&eval, &row)).collect::<Result<_>>()?;
                self.current = Some((key, self.group(), 0));
            }
            if let Some((_, group, held)) = &mut self.current {
                let grown = add_row(&ctx.eval(), self.aggs, group, &row)?;
                *held += grown;
                ctx.reserve_memory(grown)?;
            }
            self.recycle(ctx, row);
        }
        Ok((!out.rows.is_empty()).then_some(out.rows))
    }
}

/// Builds the output row of a group: its key followed by its aggregates.
async fn finish_group(
    ctx: &mut ExecCtx<'_>,
    aggs: &[AggCall],
    mut row: Row,
    group: Group,
) -> Result<Row> {
    for ((state, rows), agg) in group.states.into_iter().zip(group.ordered).zip(aggs) {
        row.push(finish(ctx, agg, state, rows).await?);
    }
    Ok(row)
}

/// Finishes an aggregate, first feeding it the rows that were buffered for its ORDER BY.
async fn finish(
    ctx: &mut ExecCtx<'_>,
    agg: &AggCall,
    mut state: Accumulator,
    rows: Vec<Row>,
) -> Result<Datum> {
    for row in sort(ctx, rows, &agg.order_by).await? {
        ctx.yield_budget.spend().await?;
        let eval = ctx.eval();
        state.add(&eval, &arguments(&eval, agg, &row)?)?;
    }
    state.finish()
}

fn arguments(eval: &EvalCtx<'_>, agg: &AggCall, row: &[Datum]) -> Result<Row> {
    agg.args.iter().map(|e| e.eval(eval, row)).collect()
}

fn add_row(eval: &EvalCtx<'_>, aggs: &[AggCall], group: &mut Group, row: &Row) -> Result<usize> {
    let mut grown = 0;
    for ((agg, state), ordered) in aggs.iter().zip(&mut group.states).zip(&mut group.ordered) {
        if let Some(filter) = &agg.filter
            && !filter.eval_bool(eval, row)?
        {
            continue;
        }
        if agg.order_by.is_empty() {
            grown += match agg.args.as_slice() {
                [] => state.add(eval, &[])?,
                [only] => state.add(eval, std::slice::from_ref(&*only.eval_ref(eval, row)?))?,
                _ => state.add(eval, &arguments(eval, agg, row)?)?,
            };
        } else {
            grown += row_memory(row);
            ordered.push(row.clone());
        }
    }
    Ok(grown)
}
