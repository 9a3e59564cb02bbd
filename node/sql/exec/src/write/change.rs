//! UPDATE and DELETE.

use std::collections::HashSet;

use crdb_keys::Key;
use crdb_sql_catalog::encoding::encode_row_key;
use crdb_sql_plan::physical::{DeletePlan, Plan, QueryPlan, Scan, TableRules, UpdatePlan};
use crdb_value::{Result, Row};

use super::cascade::relieve_queue;
use super::computed::fill_row;
use super::entries::RowChange;
use super::policy::{CheckedRow, check_policies};
use super::rows::{
    WriteOutcome, apply_assignments, evaluate_returning, prefers_flush, write_new_rows,
};
use super::unique::{check_absent, identity, unique_violation};
use super::writer::{RowWriter, write_dependents};
use crate::ExecCtx;
use crate::build::build;
use crate::staged_writes::StagedChange;

/// Runs an UPDATE.
pub async fn run_update(ctx: &mut ExecCtx<'_>, plan: &UpdatePlan) -> Result<WriteOutcome> {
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
        && !only_scan(&plan.query).is_some_and(|scan| scan.may_revisit(&columns))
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
            RowWriter(table).replace(ctx, encode_row_key(table, old), &new).await?;
            // No unique key changes, so the rows are independent of each other.
            write_dependents(ctx, rules, &[RowChange { old: Some(old), new: Some(&new) }]).await?;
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

/// Reads all matching rows first, then updates them.
async fn update_all(ctx: &mut ExecCtx<'_>, plan: &UpdatePlan) -> Result<WriteOutcome> {
    let (table, rules) = (&plan.table, &plan.rules.target);
    let width = table.columns.len();
    let input = ctx.run_query(&plan.query).await?;
    let may_repeat = input.len() > 1 || ctx.staged.is_some();
    let mut updates = Vec::with_capacity(input.len());
    let mut out = Vec::new();
    let mut seen: HashSet<Key> = HashSet::new();
    for mut row in input {
        ctx.yield_budget.spend().await?;
        let old = row.get(..width).unwrap_or(&row);
        // A row that a join or several parts of the statement yield is changed once.
        if may_repeat {
            let key = encode_row_key(table, old);
            if ctx.has_staged_change(&key) || !seen.insert(key) {
                continue;
            }
        }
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
    drop(seen);
    let count = updates.len();
    let checks_keys = !ctx.txn.autocommit || rules.has_dependents();
    let unchecked = update_rows(ctx, rules, updates, checks_keys).await?;
    let rows = evaluate_returning(ctx, &out, plan.returning.as_deref()).await?;
    Ok(WriteOutcome { count, rows, unchecked })
}

/// Replaces distinct rows with new values, and returns the new rows whose primary key changed.
/// Unless `checks_keys` is set, only the commit may detect that such a key exists.
pub(super) async fn update_rows(
    ctx: &mut ExecCtx<'_>,
    rules: &TableRules,
    mut updates: Vec<(Row, Row)>,
    checks_keys: bool,
) -> Result<Vec<Row>> {
    let table = &rules.table;
    if ctx.staged.is_some() {
        for (old, new) in updates {
            ctx.stage(encode_row_key(table, &old), StagedChange::Update(old, new)).await?;
        }
        return Ok(Vec::new());
    }
    let mut keys: Vec<(Key, Key)> = Vec::with_capacity(updates.len());
    for (old, new) in &mut updates {
        ctx.yield_budget.spend().await?;
        // The row may move to a key that the job has already passed.
        if !rules.fills.is_empty() {
            Box::pin(fill_row(ctx, rules, new)).await?;
        }
        keys.push((encode_row_key(table, old), ctx.row_key(table, new)?));
    }
    let (mut moved_keys, mut moved) = (Vec::new(), Vec::new());
    let mut old_keys = HashSet::new();
    let any_moves = keys.iter().any(|(old, new)| old != new);
    if any_moves {
        old_keys.extend(keys.iter().map(|(old, _)| old));
        let new_keys: HashSet<&Key> = keys.iter().map(|(_, new)| new).collect();
        let mut seen: HashSet<Key> = HashSet::new();
        for ((old_key, new_key), (_, new)) in keys.iter().zip(&updates) {
            ctx.yield_budget.spend().await?;
            if !new_keys.contains(old_key) {
                RowWriter(table).delete(ctx, old_key.clone()).await?;
            }
            if !seen.insert(identity(table, new_key, new)) {
                return Err(unique_violation(ctx, table, new));
            }
        }
    }
    for ((_, key), (_, new)) in keys.iter().zip(&updates) {
        ctx.yield_budget.spend().await?;
        if any_moves && !old_keys.contains(key) {
            moved_keys.push(key.clone());
            moved.push(new.clone());
        } else {
            RowWriter(table).replace(ctx, key.clone(), new).await?;
        }
    }
    let checks_keys = checks_keys || table.has_listed_prefixes();
    let sends = checks_keys && prefers_flush(ctx, table, moved.len())?;
    if checks_keys && !sends {
        check_absent(ctx, table, &moved_keys, &moved).await?;
    }
    write_new_rows(ctx, table, moved_keys, &moved, sends).await?;
    if rules.has_dependents() {
        let changes: Vec<_> =
            updates.iter().map(|(old, new)| RowChange { old: Some(old), new: Some(new) }).collect();
        write_dependents(ctx, rules, &changes).await?;
    }
    Ok(moved)
}

/// Deletes distinct rows, which are the leading columns of `rows`.
pub(super) async fn delete_rows(
    ctx: &mut ExecCtx<'_>,
    rules: &TableRules,
    rows: &[Row],
) -> Result<()> {
    let table = &rules.table;
    if ctx.staged.is_some() {
        for row in rows {
            let old = row.iter().take(table.columns.len()).cloned().collect();
            ctx.stage(encode_row_key(table, row), StagedChange::Delete(old)).await?;
        }
        return Ok(());
    }
    for row in rows {
        ctx.yield_budget.spend().await?;
        RowWriter(table).delete(ctx, encode_row_key(table, row)).await?;
    }
    if !rules.has_dependents() {
        return Ok(());
    }
    let changes: Vec<_> = rows
        .iter()
        .map(|row| RowChange { old: row.get(..table.columns.len()), new: None })
        .collect();
    write_dependents(ctx, rules, &changes).await
}

/// Runs a DELETE.
pub async fn run_delete(ctx: &mut ExecCtx<'_>, plan: &DeletePlan) -> Result<WriteOutcome> {
    if is_single_pass(ctx, &plan.query)? {
        return delete_streaming(ctx, plan).await;
    }
    let mut keys: HashSet<Key> = HashSet::new();
    let mut deleted = Vec::new();
    for row in ctx.run_query(&plan.query).await? {
        ctx.yield_budget.spend().await?;
        let key = encode_row_key(&plan.table, &row);
        if !ctx.has_staged_change(&key) && keys.insert(key) {
            deleted.push(row);
        }
    }
    delete_rows(ctx, &plan.rules.target, &deleted).await?;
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
        delete_rows(ctx, &plan.rules.target, &input).await?;
        relieve_queue(ctx, &plan.rules, true).await?;
        outcome.rows.extend(evaluate_returning(ctx, &input, plan.returning.as_deref()).await?);
    }
    Ok(outcome)
}

/// Returns the scan of a query that reads nothing else.
fn only_scan(query: &QueryPlan) -> Option<&Scan> {
    let mut plan = &query.root;
    while let Plan::Filter { input, .. } | Plan::Limit { input, .. } = plan {
        plan = input;
    }
    if let Plan::Scan(scan) = plan { Some(scan) } else { None }
}

/// Whether a query is a single pass over one table, so that it never sees writes to rows that it
/// has already returned. Its uncorrelated subqueries run before the first write.
fn is_single_pass(ctx: &ExecCtx<'_>, query: &QueryPlan) -> Result<bool> {
    match only_scan(query) {
        // Only the buffered paths skip the rows that other parts of the statement have changed.
        _ if ctx.staged.is_some() => Ok(false),
        // A point read is faster without operators.
        Some(scan) if query.slots.is_empty() => Ok(scan.point(&ctx.eval())?.is_none()),
        scan => Ok(scan.is_some()),
    }
}
