//! UPDATE and DELETE.

use std::collections::HashSet;

use crdb_sql_catalog::TableDesc;
use crdb_sql_catalog::encoding::encode_row_key;
use crdb_sql_plan::physical::{DeletePlan, Plan, QueryPlan, Scan, UpdatePlan};
use crdb_value::{Result, Row};
use futures::FutureExt as _;

use super::cascade::relieve_queue;
use super::policy::{CheckedRow, check_policies};
use super::routed_change::RoutedChange;
use super::rows::{WriteOutcome, apply_assignments, evaluate_returning};
use super::writer::{Changes, write_rows};
use crate::ExecCtx;
use crate::build::build;

/// Runs an UPDATE.
pub(super) async fn run_update(ctx: &mut ExecCtx<'_>, plan: &UpdatePlan) -> Result<WriteOutcome> {
    let mut outcome = update_rows(ctx, plan).await?;
    outcome.finish_returning(ctx, plan.returning_calls.as_deref(), 0).await?;
    Ok(outcome)
}

async fn update_rows(ctx: &mut ExecCtx<'_>, plan: &UpdatePlan) -> Result<WriteOutcome> {
    if let Some(routing) = &plan.rules.routing {
        return RoutedChange::update(plan, routing).run(ctx).boxed().await;
    }
    if can_stream(plan) && is_single_pass(ctx, &plan.query)? {
        return update_streaming(ctx, plan).await;
    }
    update_all(ctx, plan).await
}

/// Whether an UPDATE can write rows while it scans. It cannot if the scan could find an updated row
/// again, or if rows of different batches could exchange unique values.
fn can_stream(plan: &UpdatePlan) -> bool {
    let columns: Vec<usize> = plan.sets.iter().map(|(column, _)| *column).collect();
    let columns = plan.rules.target.changed_columns(&columns);
    !columns.iter().any(|column| plan.table.is_key_column(*column))
        && !plan.rules.target.indexes.iter().any(|index| index.is_unique_over(&columns))
        && !only_scans(&plan.query).iter().any(|scan| scan.may_revisit(&columns))
}

/// Updates rows as the scan finds them, without buffering them all.
async fn update_streaming(ctx: &mut ExecCtx<'_>, plan: &UpdatePlan) -> Result<WriteOutcome> {
    let (table, rules) = (&plan.table, &plan.rules.target);
    let width = table.columns.len();
    ctx.run_slots(&plan.query).await?;
    let mut query = build(&plan.query.root);
    let mut outcome = WriteOutcome::default();
    while let Some(input) = query.next(ctx).await? {
        outcome.count += input.len();
        let mut changed = Vec::with_capacity(input.len());
        for row in &input {
            ctx.yield_budget.spend().await?;
            let old = row.get(..width).unwrap_or(row);
            let mut new = apply_assignments(ctx, rules, &plan.sets, old, row)?;
            if !plan.new_checks.is_empty() {
                Box::pin(check_policies(ctx, table, &plan.new_checks, (CheckedRow::New, &new)))
                    .await?;
            }
            write_rows(ctx, rules, Changes::UpdateInPlace(old, &new)).await?;
            if plan.returning.is_some() {
                new.extend_from_slice(row.get(width..).unwrap_or_default());
                changed.push(new);
            }
        }
        relieve_queue(ctx, &plan.rules, false).await?;
        outcome.rows.extend(evaluate_returning(ctx, &changed, plan.returning.as_deref()).await?);
    }
    Ok(outcome)
}

/// Reads the rows to change, and reserves memory for them. A row that a join or several parts of
/// the statement yield is changed once, so only its first copy is kept.
async fn read_targets(
    ctx: &mut ExecCtx<'_>,
    table: &TableDesc,
    query: &QueryPlan,
) -> Result<Vec<Row>> {
    if ctx.staged.is_none()
        && let Some(point) = ctx.run_fast_path(query).await?
    {
        return Ok(point);
    }
    ctx.run_slots(query).await?;
    let (mut root, mut seen, mut targets) = (build(&query.root), HashSet::new(), Vec::new());
    while let Some(rows) = root.next_unlimited(ctx).await? {
        for row in rows {
            ctx.yield_budget.spend().await?;
            let key = encode_row_key(table, &row);
            if !ctx.has_staged_change(&key) && seen.insert(key) {
                ctx.hold_row(&row)?;
                targets.push(row);
            }
        }
    }
    Ok(targets)
}

/// Reads all matching rows first, then updates them.
async fn update_all(ctx: &mut ExecCtx<'_>, plan: &UpdatePlan) -> Result<WriteOutcome> {
    let (table, rules) = (&plan.table, &plan.rules.target);
    let width = table.columns.len();
    let input = read_targets(ctx, table, &plan.query).await?;
    let mut updates = Vec::with_capacity(input.len());
    let mut out = Vec::new();
    for mut row in input {
        ctx.yield_budget.spend().await?;
        let old = row.get(..width).unwrap_or(&row);
        let new = apply_assignments(ctx, rules, &plan.sets, old, &row)?;
        if !plan.new_checks.is_empty() {
            Box::pin(check_policies(ctx, table, &plan.new_checks, (CheckedRow::New, &new))).await?;
        }
        // The old row is already accounted for.
        ctx.hold_row(&new)?;
        if plan.returning.is_some() {
            out.push([new.as_slice(), row.get(width..).unwrap_or_default()].concat());
        }
        row.truncate(width);
        updates.push((row, new));
    }
    let count = updates.len();
    let checks_keys = !ctx.txn.autocommit || rules.has_dependents();
    let unchecked = write_rows(ctx, rules, Changes::Update { rows: updates, checks_keys }).await?;
    let rows = evaluate_returning(ctx, &out, plan.returning.as_deref()).await?;
    Ok(WriteOutcome { count, rows, unchecked })
}

/// Runs a DELETE.
pub(super) async fn run_delete(ctx: &mut ExecCtx<'_>, plan: &DeletePlan) -> Result<WriteOutcome> {
    let mut outcome = delete_rows(ctx, plan).await?;
    outcome.finish_returning(ctx, plan.returning_calls.as_deref(), 0).await?;
    Ok(outcome)
}

async fn delete_rows(ctx: &mut ExecCtx<'_>, plan: &DeletePlan) -> Result<WriteOutcome> {
    if let Some(routing) = &plan.rules.routing {
        return RoutedChange::delete(plan, routing).run(ctx).boxed().await;
    }
    if is_single_pass(ctx, &plan.query)? {
        return delete_streaming(ctx, plan).await;
    }
    let deleted = read_targets(ctx, &plan.table, &plan.query).await?;
    write_rows(ctx, &plan.rules.target, Changes::Delete(&deleted)).await?;
    let rows = evaluate_returning(ctx, &deleted, plan.returning.as_deref()).await?;
    Ok(WriteOutcome { count: deleted.len(), rows, ..WriteOutcome::default() })
}

/// Deletes rows as the scan finds them, without buffering them all.
async fn delete_streaming(ctx: &mut ExecCtx<'_>, plan: &DeletePlan) -> Result<WriteOutcome> {
    ctx.run_slots(&plan.query).await?;
    let mut query = build(&plan.query.root);
    let mut outcome = WriteOutcome::default();
    while let Some(input) = query.next(ctx).await? {
        outcome.count += input.len();
        write_rows(ctx, &plan.rules.target, Changes::Delete(&input)).await?;
        relieve_queue(ctx, &plan.rules, true).await?;
        outcome.rows.extend(evaluate_returning(ctx, &input, plan.returning.as_deref()).await?);
    }
    Ok(outcome)
}

/// Returns the scan of a query that reads nothing else, or those between which it chooses.
fn only_scans(query: &QueryPlan) -> &[Scan] {
    let mut plan = &query.root;
    while let Plan::Filter { input, .. } | Plan::Limit { input, .. } = plan {
        plan = input;
    }
    plan.scans()
}

/// Whether a query is a single pass over one table, so that it never sees writes to rows that it
/// has already returned. Its uncorrelated subqueries run before the first write.
fn is_single_pass(ctx: &ExecCtx<'_>, query: &QueryPlan) -> Result<bool> {
    match only_scans(query) {
        // Only the buffered paths skip the rows that other parts of the statement have changed.
        _ if ctx.staged.is_some() => Ok(false),
        // A point read is faster without operators.
        [scan] if query.slots.is_empty() => Ok(scan.point(&ctx.eval())?.is_none()),
        scans => Ok(!scans.is_empty()),
    }
}
