//! The apply operator: runs correlated subqueries and async functions once per input row, and
//! appends their values to the row.

use crdb_value::{Datum, Result, Row, SqlError, SqlState};

use super::ExecCtx;
use super::batch::OutputBatch;
use super::op::Op;
use crate::expr::quantified;
use crate::plan::{ApplyItem, ApplyKind, Plan, SubqueryKind};

/// Returns the next rows of `input` with the values appended. `pending` holds rows that were read
/// but not processed yet.
pub(super) async fn next(
    ctx: &mut ExecCtx<'_>,
    input: &mut Op<'_>,
    items: &[ApplyItem],
    pending: &mut std::vec::IntoIter<Row>,
) -> Result<Option<Vec<Row>>> {
    if pending.len() == 0 {
        let Some(rows) = input.next(ctx).await? else { return Ok(None) };
        *pending = rows.into_iter();
    }
    let mut out = OutputBatch::new(ctx);
    while !out.is_full()
        && let Some(row) = pending.next()
    {
        ctx.yield_budget.spend().await?;
        out.push(apply(ctx, row, items).await?)?;
    }
    Ok(Some(out.rows))
}

/// Appends the value of each item to a row, or NULL if the item's guard condition is false.
pub(super) async fn apply(ctx: &mut ExecCtx<'_>, mut row: Row, items: &[ApplyItem]) -> Result<Row> {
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
            ApplyKind::Subquery(kind, plan) => subquery(ctx, *kind, plan, &operands).await,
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

async fn subquery(
    ctx: &mut ExecCtx<'_>,
    kind: SubqueryKind,
    plan: &Plan,
    operands: &[Datum],
) -> Result<Datum> {
    let rows = Op::new(plan).drain(ctx).await?;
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
