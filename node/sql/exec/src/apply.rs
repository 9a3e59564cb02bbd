//! The apply operator: runs correlated subqueries and async functions once per input row, and
//! appends their values to the row.

use async_trait::async_trait;
use crdb_sql_expr::quantified;
use crdb_sql_plan::physical::{ApplyItem, ApplyKind, ColumnDefault, SubqueryKind};
use crdb_value::{Datum, Result, Row, SqlError, SqlState};

use super::ExecCtx;
use super::batch::OutputBatch;
use super::op::{BuildFn, Op, Operator};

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

#[async_trait]
impl Operator for ApplyOp<'_> {
    async fn next(&mut self, ctx: &mut ExecCtx<'_>) -> Result<Option<Vec<Row>>> {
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
    for item in items {
        if let Some(when) = &item.when
            && !when.eval_bool(&ctx.eval(), &row)?
        {
            row.push(Datum::Null);
            continue;
        }
        let operands: Row =
            item.operands.iter().map(|e| e.eval(&ctx.eval(), &row)).collect::<Result<_>>()?;
        let before = ctx.memory;
        ctx.outer.push(row);
        let value = match &item.kind {
            ApplyKind::Subquery(kind, plan) => subquery(ctx, *kind, build(plan), &operands).await,
            ApplyKind::Call(function) => {
                Box::pin(super::waiting::call(ctx, *function, &operands)).await
            }
        };
        // Restore the state on errors too: the statement may survive the failure of a subquery
        // whose value is never used.
        row = ctx.outer.pop().unwrap_or_default();
        ctx.memory = before;
        row.push(value?);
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

async fn subquery(
    ctx: &mut ExecCtx<'_>,
    kind: SubqueryKind,
    mut query: Op<'_>,
    operands: &[Datum],
) -> Result<Datum> {
    let rows = query.drain(ctx).await?;
    match kind {
        SubqueryKind::Scalar => scalar(rows),
        SubqueryKind::Exists => Ok(Datum::Bool(!rows.is_empty())),
        SubqueryKind::Array(elem) => Ok(column_array(elem, rows)),
        SubqueryKind::Quantified { op, all } => {
            let rows = ctx.slot_rows(rows).await?;
            Ok(quantified(op, all, operands, &rows).map_or(Datum::Null, Datum::Bool))
        }
    }
}

/// The value of a scalar subquery.
pub(super) fn scalar(rows: Vec<Row>) -> Result<Datum> {
    if rows.len() > 1 {
        return Err(SqlError::new(
            SqlState::CARDINALITY,
            "more than one row returned by a subquery used as an expression",
        ));
    }
    Ok(rows.into_iter().next().and_then(|row| row.into_iter().next()).unwrap_or_default())
}

pub(super) fn column_array(elem: crdb_value::SqlType, rows: Vec<Row>) -> Datum {
    let items = rows.into_iter().map(|row| row.into_iter().next().unwrap_or_default());
    Datum::array(elem, items.collect())
}
