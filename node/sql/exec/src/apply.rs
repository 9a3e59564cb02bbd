//! The apply operator: runs correlated subqueries and async functions once per input row, and
//! appends their values to the row.

use crdb_sql_expr::{CmpOp, compare_rows, eval_all};
use crdb_sql_plan::physical::{ApplyItem, ApplyKind, ColumnDefault, SubqueryKind};
use crdb_sql_runtime::memory::out_of_memory;
use crdb_value::{Datum, Result, Row, SqlError, SqlState};
use futures::FutureExt as _;

use super::ExecCtx;
use super::batch::OutputBatch;
use super::op::{BuildFn, NextBatch, Op, Operator};

/// The operator that appends the values of `items` to each input row.
pub(super) struct ApplyOp<'p> {
    input: Op<'p>,
    items: &'p [ApplyItem],
    build: BuildFn,
    /// Input rows whose subqueries have not run yet.
    pending: std::vec::IntoIter<Row>,
    /// The number of pending rows that are wanted, and whose sequence values are reserved.
    reserved: usize,
}

impl<'p> ApplyOp<'p> {
    pub(super) fn new(input: Op<'p>, items: &'p [ApplyItem], build: BuildFn) -> Self {
        Self { input, items, build, pending: Vec::new().into_iter(), reserved: 0 }
    }
}

impl Operator for ApplyOp<'_> {
    fn next<'a>(&'a mut self, ctx: &'a mut ExecCtx<'_>) -> NextBatch<'a> {
        Box::pin(async move {
            if self.pending.len() == 0 {
                let Some(rows) = self.input.next(ctx).await? else { return Ok(None) };
                self.pending = rows.into_iter();
            }
            if self.reserved == 0 {
                self.reserved = self.pending.len().min(ctx.rows_wanted);
                let sequences = self.items.iter().filter_map(ApplyItem::drawn_sequence);
                ctx.reserve_values(sequences.collect(), self.reserved).await?;
            }
            let mut out = OutputBatch::new(ctx);
            while !out.is_full()
                && self.reserved > 0
                && let Some(row) = self.pending.next()
            {
                self.reserved -= 1;
                ctx.yield_budget.spend().await?;
                out.push(apply(ctx, row, self.items, self.build).await?)?;
            }
            Ok(Some(out.rows))
        })
    }

    fn set_limit_hint(&mut self, rows: u64) {
        self.input.set_limit_hint(rows);
    }
}

/// Appends the value of each item to a row, or NULL if the item's guard condition is false.
pub(super) async fn apply(
    ctx: &mut ExecCtx<'_>,
    mut row: Row,
    items: &[ApplyItem],
    build: BuildFn,
) -> Result<Row> {
    let mut bytes = 0;
    for item in items {
        if let Some(when) = &item.when
            && !when.eval_bool(&ctx.eval(), &row)?
        {
            row.push(Datum::Null);
            continue;
        }
        let operands: Row = eval_all(&item.operands, &ctx.eval(), &row)?;
        let before = ctx.memory;
        let value = match &item.kind {
            ApplyKind::Subquery(kind, plan, columns) => {
                ctx.outer.push(outer_row(&row, columns));
                let value = subquery(ctx, *kind, build(plan), &operands).await;
                // Restore the state on errors too: the statement may survive the failure of a
                // subquery whose value is never used.
                ctx.outer.pop();
                value
            }
            ApplyKind::Call(function) => {
                super::waiting::call(ctx, *function, &operands).boxed().await
            }
            ApplyKind::Value => Ok(operands.into_iter().next().unwrap_or_default()),
        };
        ctx.memory = before;
        let value = value?;
        bytes += value.memory();
        if bytes > ctx.limits.memory_bytes {
            return Err(out_of_memory(ctx.limits.memory_bytes));
        }
        row.push(value);
    }
    Ok(row)
}

/// Evaluates the default of a column.
pub(super) async fn default_value(
    ctx: &mut ExecCtx<'_>,
    default: &ColumnDefault,
    build: BuildFn,
) -> Result<Datum> {
    let before = default.owner.map(|owner| ctx.run_as(owner));
    let results = match default.calls.as_slice() {
        [] => Ok(Vec::new()),
        calls => Box::pin(apply(ctx, Vec::new(), calls, build)).await,
    };
    let value = results.and_then(|results| default.value.eval(&ctx.eval(), &results));
    before.into_iter().for_each(|env| ctx.replaced_env = env);
    value
}

/// Returns the columns of a row that a subquery reads.
pub(super) fn outer_row(row: &[Datum], columns: &[usize]) -> Row {
    columns.iter().map(|at| row.get(*at).cloned().unwrap_or_default()).collect()
}

/// Runs a subquery as far as its value needs.
pub(super) async fn subquery(
    ctx: &mut ExecCtx<'_>,
    kind: SubqueryKind,
    mut query: Op<'_>,
    operands: &[Datum],
) -> Result<Datum> {
    match kind {
        SubqueryKind::Scalar => scalar(query.first_rows(ctx, 2).await?),
        SubqueryKind::Exists => Ok(Datum::Bool(!query.first_rows(ctx, 1).await?.is_empty())),
        SubqueryKind::Array(elem) => Ok(column_array(elem, query.drain(ctx).await?)),
        SubqueryKind::Quantified { op, all } => quantified(ctx, (op, all), operands, query).await,
    }
}

/// Evaluates `left op ANY (query)`, or ALL if `all` is set.
async fn quantified(
    ctx: &mut ExecCtx<'_>,
    (op, all): (CmpOp, bool),
    left: &[Datum],
    mut query: Op<'_>,
) -> Result<Datum> {
    let mut value = Datum::Bool(all);
    while let Some(rows) = query.next_unlimited(ctx).await? {
        for row in rows {
            ctx.yield_budget.spend().await?;
            match compare_rows(op, left, &row) {
                Some(result) if result != all => return Ok(Datum::Bool(result)),
                Some(_) => {}
                None => value = Datum::Null,
            }
        }
    }
    Ok(value)
}

/// The value of a scalar subquery.
fn scalar(rows: Vec<Row>) -> Result<Datum> {
    if rows.len() > 1 {
        return Err(SqlError::new(
            SqlState::CARDINALITY,
            "more than one row returned by a subquery used as an expression",
        ));
    }
    Ok(rows.into_iter().next().and_then(|row| row.into_iter().next()).unwrap_or_default())
}

fn column_array(elem: crdb_value::SqlType, rows: Vec<Row>) -> Datum {
    let items = rows.into_iter().map(|row| row.into_iter().next().unwrap_or_default());
    Datum::array(elem, items.collect())
}
