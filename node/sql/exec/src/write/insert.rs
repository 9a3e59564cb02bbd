//! INSERT and UPSERT.

use std::cell::RefCell;
use std::collections::BTreeSet;

use crdb_keys::Key;
use crdb_sql_catalog::encoding::has_exact_keys;
use crdb_sql_plan::physical::{
    ApplyItem, ApplyKind, BlockingFn, Conflict, InsertOrder, InsertPlan, Plan, RegionSource,
    TableRules,
};
use crdb_value::{Result, Row};
use futures::FutureExt as _;

use super::cascade::relieve_queue;
use super::conflict::{WrittenKeys, conflicts_locally, resolve_conflicts};
use super::ordered_rows::OrderedRows;
use super::policy::{CheckedRow, check_policies};
use super::regions::{infer_regions, lock_unique_keys};
use super::routed_insert::insert_routed;
use super::rows::{WriteOutcome, complete_row, evaluate_returning, with_defaults};
use super::writer::{Changes, write_rows};
use crate::ExecCtx;
use crate::build::build;

/// Runs an INSERT or UPSERT.
pub(super) async fn run_insert(ctx: &mut ExecCtx<'_>, plan: &InsertPlan) -> Result<WriteOutcome> {
    let mut outcome = insert_source(ctx, plan).await?;
    if plan.order == InsertOrder::Batches {
        outcome.finish_returning(ctx, plan.returning_calls.as_deref(), 0).await?;
    }
    Ok(outcome)
}

async fn insert_source(ctx: &mut ExecCtx<'_>, plan: &InsertPlan) -> Result<WriteOutcome> {
    if let Some(routing) = &plan.rules.routing {
        return insert_routed(ctx, plan, routing, can_stream(plan)).boxed().await;
    }
    let mut seen = WrittenKeys::of_earlier_parts(ctx, plan).await?;
    if plan.order != InsertOrder::Batches {
        return insert_ordered(ctx, plan, seen).boxed().await;
    }
    if can_stream(plan) {
        return insert_streaming(ctx, plan, seen).await;
    }
    let input = ctx.run_query(&plan.query).await?;
    let autocommit = ctx.txn.autocommit;
    insert_input(ctx, plan, input, autocommit, &mut seen).await
}

/// Whether rows can be inserted while the source query runs, which is safe if it does not read the
/// target table.
fn can_stream(plan: &InsertPlan) -> bool {
    fn avoids_table(plan: &Plan, table: u64, seen: &RefCell<BTreeSet<usize>>) -> bool {
        match plan {
            Plan::Scan(_) | Plan::ScanChoice(_) => {
                plan.scans().iter().all(|it| it.table.id != table)
            }
            Plan::Values(_) | Plan::Virtual(_) | Plan::WorkTable(_) => true,
            Plan::Recursive(it) => {
                avoids_table(&it.first, table, seen) && avoids_table(&it.step, table, seen)
            }
            Plan::Filter { input, .. }
            | Plan::Project { input, .. }
            | Plan::ProjectSet { input, .. }
            | Plan::Expand { input, .. }
            | Plan::Ordinality(input)
            | Plan::Aggregate { input, .. }
            | Plan::Distinct { input, .. }
            | Plan::Sort { input, .. }
            | Plan::Scope { input, .. }
            | Plan::Lock { input, .. }
            | Plan::Window { input, .. }
            | Plan::Limit { input, .. } => avoids_table(input, table, seen),
            Plan::Join(join) => {
                join.subquery_filter.is_none()
                    && avoids_table(&join.left, table, seen)
                    && avoids_table(&join.right, table, seen)
            }
            Plan::Merge { inputs, .. } => inputs.iter().all(|it| avoids_table(it, table, seen)),
            Plan::SetOp { left, right, .. } => {
                avoids_table(left, table, seen) && avoids_table(right, table, seen)
            }
            Plan::Apply { input, items } => {
                let avoids = |item: &ApplyItem| {
                    matches!(item.kind, ApplyKind::Call(BlockingFn::NextValue) | ApplyKind::Value)
                        || item.plan().is_some_and(|plan| avoids_table(plan, table, seen))
                };
                avoids_table(input, table, seen) && items.iter().all(avoids)
            }
            Plan::Shared { number, plan, .. } => {
                let is_new = seen.borrow_mut().insert(*number);
                !is_new || avoids_table(plan, table, seen)
            }
            Plan::Show(_) => false,
        }
    }
    let partitions = plan.rules.routing.iter().flat_map(|it| &it.partitions);
    let mut tables = partitions.map(|it| it.rules.table.id).chain([plan.table.id]);
    !matches!(plan.query.root, Plan::Values(_))
        && tables.all(|table| avoids_table(&plan.query.root, table, &RefCell::default()))
}

/// Inserts the rows of a query batch by batch, without buffering them all.
///
/// Their keys are checked for existence unless the commit can do that. It can for an autocommit
/// statement, if the rows are few enough to keep until then, or if the key alone is enough for the
/// duplicate key error.
async fn insert_streaming(
    ctx: &mut ExecCtx<'_>,
    plan: &InsertPlan,
    mut seen: WrittenKeys,
) -> Result<WriteOutcome> {
    ctx.run_slots(&plan.query).await?;
    let mut query = build(&plan.query.root);
    let first = query.next(ctx).await?.unwrap_or_default();
    let mut batch = query.next(ctx).await?;
    let few = batch.is_none();
    ctx.inserts_unchecked = ctx.txn.autocommit
        && !few
        && !plan.table.has_listed_prefixes()
        && matches!(plan.conflict, Conflict::Fail)
        && !has_generated_key(plan)
        && has_exact_keys(&plan.table);
    let autocommit = ctx.txn.autocommit && few || ctx.inserts_unchecked;
    let mut outcome = insert_input(ctx, plan, first, autocommit, &mut seen).await?;
    while let Some(input) = batch {
        let WriteOutcome { count, rows, .. } =
            insert_input(ctx, plan, input, autocommit, &mut seen).await?;
        outcome.count += count;
        outcome.rows.extend(rows);
        // The commit cannot report a checked or generated key as a duplicate, and any other key can
        // be decoded for the error.
        outcome.unchecked.clear();
        relieve_queue(ctx, &plan.rules, false).await?;
        batch = query.next(ctx).await?;
    }
    Ok(outcome)
}

/// Inserts rows that get their values one after the other.
async fn insert_ordered(
    ctx: &mut ExecCtx<'_>,
    plan: &InsertPlan,
    mut seen: WrittenKeys,
) -> Result<WriteOutcome> {
    let streams = can_stream(plan);
    let mut source = OrderedRows::start(ctx, plan, streams).await?;
    let mut outcome = WriteOutcome::default();
    while let Some(filled) = source.next(ctx).await? {
        let rows = new_rows(ctx, plan, filled).await?;
        let WriteOutcome { count, rows, .. } =
            insert_rows(ctx, plan, rows, false, &mut seen).await?;
        outcome.count += count;
        let first = outcome.rows.len();
        outcome.rows.extend(rows);
        outcome.finish_returning(ctx, plan.returning_calls.as_deref(), first).await?;
        if streams {
            relieve_queue(ctx, &plan.rules, false).await?;
        }
    }
    Ok(outcome)
}

/// Completes and checks rows that have their defaults, and returns them with their keys.
async fn new_rows(
    ctx: &mut ExecCtx<'_>,
    plan: &InsertPlan,
    mut filled: Vec<Row>,
) -> Result<Vec<(Key, Row)>> {
    let (table, mut rows) = (&plan.table, Vec::with_capacity(filled.len()));
    let is_defaulted = |it: &&RegionSource| plan.sources.get(it.column).is_none_or(Option::is_none);
    if let Some(source) = plan.rules.target.region_source.as_deref().filter(is_defaulted) {
        Box::pin(infer_regions(ctx, source, &mut filled)).await?;
    }
    for mut row in filled {
        ctx.yield_budget.spend().await?;
        complete_row(ctx, &plan.rules.target, &mut row)?;
        if !plan.new_checks.is_empty() {
            Box::pin(check_policies(ctx, table, &plan.new_checks, (CheckedRow::New, &row))).await?;
        }
        let key = ctx.row_key(table, &row)?;
        rows.push((key, row));
    }
    Ok(rows)
}

/// Inserts one batch of rows. With `autocommit`, the commit detects duplicate keys. `seen` has the
/// keys of the statement's earlier rows, which must not repeat.
async fn insert_input(
    ctx: &mut ExecCtx<'_>,
    plan: &InsertPlan,
    input: Vec<Row>,
    autocommit: bool,
    seen: &mut WrittenKeys,
) -> Result<WriteOutcome> {
    let filled = with_defaults(ctx, plan, input).await?;
    let rows = new_rows(ctx, plan, filled).await?;
    insert_rows(ctx, plan, rows, autocommit, seen).await
}

/// Like [`insert_input`], for complete rows with their keys.
pub(super) async fn insert_rows(
    ctx: &mut ExecCtx<'_>,
    plan: &InsertPlan,
    rows: Vec<(Key, Row)>,
    autocommit: bool,
    seen: &mut WrittenKeys,
) -> Result<WriteOutcome> {
    let table = &plan.table;
    let generated = has_generated_key(plan);
    // The commit checks only the keys that are written, not those in other partitions.
    let autocommit = autocommit && !table.has_listed_prefixes();
    let check_absent = !autocommit && !generated;
    // The rows for which only the commit can detect a duplicate key.
    let mut unchecked = Vec::new();
    let mut proven = Vec::new();
    let rules = &plan.rules.target;
    let is_plain = matches!(plan.conflict, Conflict::Fail);
    if !table.primary.partitioning.partitions.is_empty()
        && ctx.staged.is_none()
        && (is_plain || !Box::pin(conflicts_locally(ctx, plan, &rows)).await?)
    {
        let checks_keys = !generated && (check_absent || !is_plain);
        Box::pin(lock_unique_keys(ctx, rules, &rows, checks_keys)).await?;
    }
    match &plan.conflict {
        Conflict::Fail => unchecked = insert_new(ctx, rules, rows, check_absent).await?,
        // If a generated key ever collides, the existing row must not be overwritten.
        Conflict::Upsert { .. } if generated => {
            unchecked = insert_new(ctx, rules, rows, check_absent).await?
        }
        _ => proven = Box::pin(resolve_conflicts(ctx, plan, rows, seen)).await?,
    }
    ctx.txn.locked_absent.clear();
    let written = if proven.is_empty() { &unchecked } else { &proven };
    let count = written.len();
    let rows = evaluate_returning(ctx, written, plan.returning.as_deref()).await?;
    Ok(WriteOutcome { count, rows, unchecked })
}

/// Whether a key column gets a freshly generated unique value, so that the key cannot exist yet.
fn has_generated_key(plan: &InsertPlan) -> bool {
    let is_defaulted = |at: usize| plan.sources.get(at).is_none_or(Option::is_none);
    let mut key = plan.table.declared_key().iter();
    key.any(|it| is_defaulted(it.column) && plan.table.generates_ids(it.column))
}

async fn insert_new(
    ctx: &mut ExecCtx<'_>,
    rules: &TableRules,
    rows: Vec<(Key, Row)>,
    check_absent: bool,
) -> Result<Vec<Row>> {
    let (keys, rows): (Vec<Key>, Vec<Row>) = rows.into_iter().unzip();
    write_rows(ctx, rules, Changes::Insert { keys, rows: &rows, checks_keys: check_absent })
        .await?;
    Ok(rows)
}
