//! UPDATE and DELETE.

use std::collections::HashSet;

use crdb_keys::Key;
use crdb_value::{Result, Row};

use super::rows::{WriteOutcome, apply_assignments, evaluate_returning, insert_rows};
use super::unique::{identity, unique_violation};
use super::writer::RowWriter;
use crate::encoding::encode_row_key;
use crate::exec::ExecCtx;
use crate::exec::build::build;
use crate::plan::{DeletePlan, Plan, QueryPlan, UpdatePlan};

/// Runs an UPDATE.
pub(crate) async fn run_update(ctx: &mut ExecCtx<'_>, plan: &UpdatePlan) -> Result<WriteOutcome> {
    // If the key changed, a streaming scan could find the updated row again.
    let keys_stay = !plan.sets.iter().any(|(column, _)| plan.table.is_key_column(*column));
    if keys_stay && is_single_pass(ctx, &plan.query)? {
        return update_streaming(ctx, plan).await;
    }
    update_all(ctx, plan).await
}

/// Updates rows as the scan finds them, without buffering them all.
async fn update_streaming(ctx: &mut ExecCtx<'_>, plan: &UpdatePlan) -> Result<WriteOutcome> {
    let table = &plan.table;
    let width = table.columns.len();
    ctx.run_slots(&plan.query).await?;
    let mut query = build(&plan.query.root);
    let mut outcome = WriteOutcome::default();
    while let Some(input) = query.next(ctx).await? {
        outcome.count += input.len();
        let mut changed = Vec::with_capacity(input.len());
        for row in input {
            ctx.yield_budget.spend().await?;
            let old = row.get(..width).unwrap_or(&row);
            let mut new = apply_assignments(ctx, table, &plan.sets, old, &row)?;
            let key = encode_row_key(table, old);
            RowWriter(table).replace(ctx, key, &new).await?;
            if plan.returning.is_some() {
                new.extend_from_slice(row.get(width..).unwrap_or_default());
                changed.push(new);
            }
        }
        outcome.rows.extend(evaluate_returning(ctx, &changed, plan.returning.as_deref()).await?);
    }
    Ok(outcome)
}

/// Reads all matching rows first, then updates them.
async fn update_all(ctx: &mut ExecCtx<'_>, plan: &UpdatePlan) -> Result<WriteOutcome> {
    let table = &plan.table;
    let width = table.columns.len();
    let input = ctx.run_query(&plan.query).await?;
    let mut changed: Vec<(Key, Key, Row)> = Vec::with_capacity(input.len());
    let mut out = Vec::with_capacity(input.len());
    let mut old_keys: HashSet<Key> = HashSet::new();
    for row in input {
        ctx.yield_budget.spend().await?;
        let old = row.get(..width).unwrap_or(&row);
        let old_key = encode_row_key(table, old);
        // A row that a join yields several times is changed once.
        if !old_keys.insert(old_key.clone()) {
            continue;
        }
        let new = apply_assignments(ctx, table, &plan.sets, old, &row)?;
        // The old row is already accounted for.
        ctx.hold_row(&new)?;
        let new_key = ctx.row_key(table, &new)?;
        if plan.returning.is_some() {
            let mut full = new.clone();
            full.extend_from_slice(row.get(width..).unwrap_or_default());
            out.push(full);
        }
        changed.push((old_key, new_key, new));
    }
    let count = changed.len();
    let new_keys: HashSet<&Key> = changed.iter().map(|(_, new, _)| new).collect();
    for (old_key, _, _) in &changed {
        ctx.yield_budget.spend().await?;
        if !new_keys.contains(old_key) {
            RowWriter(table).delete(ctx, old_key.clone()).await?;
        }
    }
    let implicit = table.is_implicitly_partitioned();
    if implicit || new_keys.len() != changed.len() {
        let mut seen: HashSet<Key> = HashSet::new();
        for (_, key, row) in &changed {
            ctx.yield_budget.spend().await?;
            if !seen.insert(identity(table, key, row)) {
                return Err(unique_violation(ctx, table, row));
            }
        }
    }
    let (mut moved_keys, mut moved) = (Vec::new(), Vec::new());
    for (_, new_key, new) in changed {
        ctx.yield_budget.spend().await?;
        if old_keys.contains(&new_key) {
            RowWriter(table).replace(ctx, new_key, &new).await?;
        } else {
            moved_keys.push(new_key);
            moved.push(new);
        }
    }
    insert_rows(ctx, table, moved_keys, &moved, implicit).await?;
    let rows = evaluate_returning(ctx, &out, plan.returning.as_deref()).await?;
    Ok(WriteOutcome { count, rows, unchecked: moved })
}

/// Runs a DELETE.
pub(crate) async fn run_delete(ctx: &mut ExecCtx<'_>, plan: &DeletePlan) -> Result<WriteOutcome> {
    if is_single_pass(ctx, &plan.query)? {
        return delete_streaming(ctx, plan).await;
    }
    let table = &plan.table;
    let width = table.columns.len();
    let input = ctx.run_query(&plan.query).await?;
    let mut keys: HashSet<Key> = HashSet::new();
    let mut out = Vec::with_capacity(input.len());
    for row in input {
        ctx.yield_budget.spend().await?;
        let key = encode_row_key(table, row.get(..width).unwrap_or(&row));
        if keys.insert(key.clone()) {
            RowWriter(table).delete(ctx, key).await?;
            out.push(row);
        }
    }
    let count = out.len();
    let rows = evaluate_returning(ctx, &out, plan.returning.as_deref()).await?;
    Ok(WriteOutcome { count, rows, ..WriteOutcome::default() })
}

/// Deletes rows as the scan finds them, without buffering them all.
async fn delete_streaming(ctx: &mut ExecCtx<'_>, plan: &DeletePlan) -> Result<WriteOutcome> {
    let table = &plan.table;
    ctx.run_slots(&plan.query).await?;
    let mut query = build(&plan.query.root);
    let mut outcome = WriteOutcome::default();
    while let Some(input) = query.next(ctx).await? {
        outcome.count += input.len();
        for row in &input {
            ctx.yield_budget.spend().await?;
            let key = encode_row_key(table, row.get(..table.columns.len()).unwrap_or(row));
            RowWriter(table).delete(ctx, key).await?;
        }
        outcome.rows.extend(evaluate_returning(ctx, &input, plan.returning.as_deref()).await?);
    }
    Ok(outcome)
}

/// Whether a query is a single pass over one table, so that it never sees writes to rows that it
/// has already returned. Its uncorrelated subqueries run before the first write.
fn is_single_pass(ctx: &ExecCtx<'_>, query: &QueryPlan) -> Result<bool> {
    let mut plan = &query.root;
    while let Plan::Filter { input, .. } | Plan::Limit { input, .. } = plan {
        plan = input;
    }
    match plan {
        // A point read is faster without operators.
        Plan::Scan(scan) if query.slots.is_empty() => Ok(scan.point(&ctx.eval())?.is_none()),
        Plan::Scan(_) => Ok(true),
        _ => Ok(false),
    }
}
