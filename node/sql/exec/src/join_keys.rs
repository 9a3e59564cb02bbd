//! The keys of a join, and the slot through which a lookup reads them.

use std::sync::Arc;

use crdb_sql_expr::{EvalCtx, Expr, SlotRows, SlotValue};
use crdb_sql_plan::physical::{Join, SkewedKeys};
use crdb_value::{Datum, Result, Row};

use super::ExecCtx;
use super::op::Op;

/// Evaluates the join keys of a row. Returns `None` if any is NULL.
pub(super) fn keys<'e>(
    eval: &EvalCtx<'_>,
    exprs: impl Iterator<Item = &'e Expr>,
    row: &[Datum],
) -> Result<Option<Row>> {
    let mut out = Vec::new();
    for e in exprs {
        let value = e.eval(eval, row)?;
        if value.is_null() {
            return Ok(None);
        }
        out.push(value);
    }
    Ok(Some(out))
}

/// Whether any of a join's left rows has one of the `skewed` keys.
pub(super) async fn has_skewed_key(
    ctx: &mut ExecCtx<'_>,
    join: &Join,
    rows: &[Row],
    skewed: Option<&SkewedKeys>,
) -> Result<bool> {
    let Some(skewed) = skewed else { return Ok(false) };
    for row in rows {
        ctx.yield_budget.spend().await?;
        let key = keys(&ctx.eval(), join.keys.iter().map(|(it, _)| it), row)?;
        if key.is_some_and(|it| skewed.contains(&it)) {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Returns the distinct values of the join keys with these indexes.
pub(super) fn key_set<'k>(rows: impl IntoIterator<Item = &'k Row>, keys: &[usize]) -> SlotRows {
    let mut set = SlotRows::default();
    for row in rows {
        set.push(super::apply::outer_row(row, keys));
    }
    set
}

/// Puts the keys of a lookup into their slot, and returns the number of slots before. It follows
/// those of the subqueries and of the lookups that this one is part of.
pub(super) fn insert_key_slot(ctx: &mut ExecCtx<'_>, slot: usize, keys: Arc<SlotRows>) -> usize {
    let slots = ctx.slots.len();
    ctx.slots.resize_with(slots.max(slot), || SlotValue::Value(Datum::Null));
    ctx.slots.insert(slot, SlotValue::Rows(keys));
    slots
}

/// Pulls the next rows of a lookup, which reads its keys from a slot.
pub(super) async fn next_with_keys(
    ctx: &mut ExecCtx<'_>,
    op: &mut Op<'_>,
    (slot, keys): (usize, Arc<SlotRows>),
) -> Result<Option<Vec<Row>>> {
    let slots = insert_key_slot(ctx, slot, keys);
    let rows = op.next(ctx).await;
    ctx.slots.remove(slot);
    ctx.slots.truncate(slots);
    rows
}
