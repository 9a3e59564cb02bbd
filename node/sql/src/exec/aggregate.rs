//! Grouping: by hash, or one group at a time where the rows of a group follow each other.

use crdb_value::{Datum, Result, Row, RowMap};

use super::ExecCtx;
use super::op::{Made, Op};
use super::sort::sort;
use crate::expr::{AggCall, EvalCtx, Expr};
use crate::func::agg::Accumulator;

/// A grouping that runs.
pub(crate) struct AggregateOp<'p> {
    input: Op<'p>,
    groups: &'p [Expr],
    aggs: &'p [AggCall],
    /// The rows of a group follow each other, so that groups come out one by one.
    pub(super) streams: bool,
    /// Rows of the input that are in no group yet.
    pending: std::vec::IntoIter<Row>,
    /// The group that the last row was of, with its values and the bytes that are held for it.
    current: Option<(Row, Group, usize)>,
    done: bool,
}

/// One group: running aggregates, and the rows of those that want an order.
struct Group {
    states: Vec<Accumulator>,
    ordered: Vec<Vec<Row>>,
}

impl<'p> AggregateOp<'p> {
    pub(super) fn new(
        mut input: Op<'p>,
        groups: &'p [Expr],
        aggs: &'p [AggCall],
        streams: bool,
    ) -> Self {
        if let Op::Scan(scan) = &mut input {
            scan.in_pieces = true;
        }
        let pending = Vec::new().into_iter();
        let mut op = Self { input, groups, aggs, streams, pending, current: None, done: false };
        if groups.is_empty() {
            // There is one group, also without rows.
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

    /// The next groups, each of which ends where the next one begins.
    pub(super) async fn next(&mut self, ctx: &mut ExecCtx<'_>) -> Result<Option<Vec<Row>>> {
        let mut out = Made::new(ctx);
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
            ctx.pace.row().await?;
            if !self.is_of_current(&ctx.eval(), &row)? {
                self.end_group(ctx, &mut out).await?;
                let eval = ctx.eval();
                let key = self.groups.iter().map(|e| e.eval(&eval, &row)).collect::<Result<_>>()?;
                self.current = Some((key, self.group(), 0));
            }
            if let Some((_, group, held)) = &mut self.current {
                let grown = add_row(&ctx.eval(), self.aggs, group, &row)?;
                *held += grown;
                ctx.hold(grown)?;
            }
            self.recycle(ctx, row);
        }
        Ok((!out.rows.is_empty()).then_some(out.rows))
    }

    /// Gives a scan the memory of a row back.
    fn recycle(&mut self, ctx: &ExecCtx<'_>, row: Row) {
        if let Op::Scan(scan) = &mut self.input {
            scan.recycle(ctx, row);
        }
    }

    fn is_of_current(&self, eval: &EvalCtx<'_>, row: &Row) -> Result<bool> {
        let Some((key, ..)) = &self.current else { return Ok(false) };
        for (e, value) in self.groups.iter().zip(key) {
            if *e.eval_ref(eval, row)? != *value {
                return Ok(false);
            }
        }
        Ok(true)
    }

    async fn end_group(&mut self, ctx: &mut ExecCtx<'_>, out: &mut Made) -> Result<()> {
        if let Some((key, group, held)) = self.current.take() {
            out.push(finish_group(ctx, self.aggs, key, group).await?)?;
            ctx.release(held);
        }
        Ok(())
    }

    /// The rows of all groups: the group's values, then its aggregates.
    pub(super) async fn run(&mut self, ctx: &mut ExecCtx<'_>) -> Result<Vec<Row>> {
        // In the order in which groups are first seen.
        let mut index: RowMap<usize> = RowMap::default();
        let mut groups: Vec<(Row, Group)> = Vec::new();
        let mut key = Row::with_capacity(self.groups.len());
        while let Some(rows) = self.input.next(ctx).await? {
            for row in rows {
                ctx.pace.row().await?;
                let mut grown = 0;
                let eval = ctx.eval();
                key.clear();
                for e in self.groups {
                    key.push(e.eval(&eval, &row)?);
                }
                let at = match index.get(&key) {
                    Some(at) => *at,
                    None => {
                        grown += 2 * super::row_memory(&key) + 200 * self.aggs.len();
                        index.insert(key.clone(), groups.len());
                        groups.push((key.clone(), self.group()));
                        groups.len() - 1
                    }
                };
                if let Some((_, group)) = groups.get_mut(at) {
                    grown += add_row(&ctx.eval(), self.aggs, group, &row)?;
                }
                ctx.hold(grown)?;
                self.recycle(ctx, row);
            }
        }
        let mut out = Vec::with_capacity(groups.len());
        for (key, group) in groups {
            ctx.pace.row().await?;
            out.push(finish_group(ctx, self.aggs, key, group).await?);
        }
        Ok(out)
    }
}

/// The row of a group: its values, then its aggregates.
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

/// The value of an aggregate, whose rows that want an order were kept back.
async fn finish(
    ctx: &mut ExecCtx<'_>,
    agg: &AggCall,
    mut state: Accumulator,
    rows: Vec<Row>,
) -> Result<Datum> {
    for row in sort(ctx, rows, &agg.order_by).await? {
        ctx.pace.row().await?;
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
            grown += super::row_memory(row);
            ordered.push(row.clone());
        }
    }
    Ok(grown)
}
