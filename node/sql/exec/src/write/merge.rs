//! MERGE.
//!
//! It computes all changes before it writes one, so that no part of the statement sees another's
//! writes. The changes wait in a sorter, which spills.
//!
//! ```text
//! join, lock, compute ─▶ check for repeated targets ─▶ deletes ─▶ updates ─▶ inserts
//! ```
//!
//! Deletes and updates go first because they may free unique keys. Changes of one kind keep the
//! order of the query.

use crdb_keys::Key;
use crdb_sql_catalog::encoding::encode_row_key;
use crdb_sql_expr::{Expr, KeyOrder, SortKey, row_memory};
use crdb_sql_plan::physical::{ApplyItem, ColumnDefault, MergeAction, MergePlan, MergeValues};
use crdb_sql_runtime::memory::HeldBytes;
use crdb_value::{Datum, Result, Row, SqlError, SqlState};

use super::cascade::{relieve_queue, run_actions};
use super::policy::{CheckedRow, check_policies};
use super::regions::{infer_regions, lock_unique_keys};
use super::rows::{WriteOutcome, apply_assignments, complete_row};
use super::writer::{Changes, write_rows};
use crate::ExecCtx;
use crate::apply::{apply, default_value};
use crate::batch::OutputBatch;
use crate::build::build;
use crate::spill::{OrderedEntries, Sorter};

/// A kind of change, in the order of writing.
#[derive(Clone, Copy)]
enum Phase {
    Deletes,
    Updates,
    Inserts,
}

impl Phase {
    /// The bits of a change's position that number it within its phase.
    const NUMBER_BITS: u32 = 62;

    fn position(self, number: u64) -> u64 {
        (self as u64) << Self::NUMBER_BITS | number
    }

    /// Whether the next of `changes` belongs to this phase.
    fn is_next(self, changes: &OrderedEntries<'_>) -> bool {
        changes.next_position().is_some_and(|it| it >> Self::NUMBER_BITS == self as u64)
    }
}

/// Runs a MERGE.
pub(super) async fn run_merge(ctx: &mut ExecCtx<'_>, plan: &MergePlan) -> Result<WriteOutcome> {
    let by_key = [SortKey { expr: Expr::Column(0), order: KeyOrder::STORED }];
    let mut pending = PendingChanges {
        plan,
        changes: Sorter::new(&[], None),
        targets: Sorter::new(&by_key, None),
        count: 0,
    };
    ctx.run_slots(&plan.query).await?;
    let mut query = build(&plan.query.root);
    while let Some(rows) = query.next_unlimited(ctx).await? {
        pending.add_batch(ctx, rows).await?;
    }
    drop(query);
    let PendingChanges { changes, targets, count, .. } = pending;
    let targets = targets.finish(ctx).await?;
    check_distinct_targets(ctx, targets).await?;

    let mut changes = changes.finish(ctx).await?;
    write_deletes(ctx, plan, &mut changes).await?;
    // The referential actions of deletes and of updates must not run as one group.
    let mut queued = std::mem::take(&mut ctx.foreign_keys.actions);
    write_updates(ctx, plan, &mut changes).await?;
    write_inserts(ctx, plan, &mut changes).await?;
    drop(changes);
    if !ctx.foreign_keys.actions.is_empty() {
        std::mem::swap(&mut ctx.foreign_keys.actions, &mut queued);
        Box::pin(run_actions(ctx, &plan.rules, true)).await?;
    }
    ctx.foreign_keys.actions = queued;
    Ok(WriteOutcome { count, ..WriteOutcome::default() })
}

/// The changes that are computed but not yet written.
struct PendingChanges<'p> {
    plan: &'p MergePlan,
    /// The old row of a delete, the old and the new row of an update, or the new row of an insert.
    changes: Sorter<'p>,
    /// The keys of the updated and deleted rows.
    targets: Sorter<'p>,
    count: usize,
}

impl<'p> PendingChanges<'p> {
    fn action(&self, row: &[Datum]) -> Option<&'p MergeAction> {
        let Some(Datum::Int(number)) = row.get(self.plan.action_column) else { return None };
        self.plan.actions.get(usize::try_from(*number).ok()?)
    }

    /// Computes and checks the changes for some rows of the query.
    async fn add_batch(&mut self, ctx: &mut ExecCtx<'_>, rows: Vec<Row>) -> Result<()> {
        let MergePlan { table, rules, checks, .. } = self.plan;
        self.reserve_sequence_values(ctx, &rows).await?;
        // The new rows that take their region from a parent, which is looked up for many at once.
        let mut unplaced = OutputBatch::new(ctx);
        for mut row in rows {
            ctx.yield_budget.spend().await?;
            match self.action(&row) {
                None => {}
                Some(MergeAction::Delete) => {
                    row.truncate(table.columns.len());
                    check_policies(ctx, table, &checks.deleted, (CheckedRow::Target, &row)).await?;
                    self.add_target(ctx, &row).await?;
                    self.push(ctx, Phase::Deletes, row).await?;
                }
                Some(MergeAction::Update(values)) => self.add_update(ctx, values, row).await?,
                Some(MergeAction::Insert(values, defaults)) => {
                    let new = new_row(ctx, (values, defaults), row).await?;
                    match &rules.target.region_source {
                        Some(source) if !values.has_column(source.column) => unplaced.push(new)?,
                        _ => self.add_insert(ctx, new).await?,
                    }
                }
            }
            if !unplaced.rows.is_empty() && unplaced.is_full() {
                let full = std::mem::replace(&mut unplaced, OutputBatch::new(ctx));
                self.add_unplaced(ctx, full.rows).await?;
            }
        }
        self.add_unplaced(ctx, unplaced.rows).await
    }

    /// Allocates the sequence values that the actions of `rows` draw, with few requests.
    async fn reserve_sequence_values(&self, ctx: &mut ExecCtx<'_>, rows: &[Row]) -> Result<()> {
        let mut draws = Vec::new();
        for action in rows.iter().filter_map(|row| self.action(row)) {
            ctx.yield_budget.spend().await?;
            let (values, defaults) = match action {
                MergeAction::Insert(values, defaults) => (values, defaults.as_slice()),
                MergeAction::Update(values) => (values, &[][..]),
                MergeAction::Delete => continue,
            };
            let calls = defaults.iter().flatten().flat_map(|it| &it.calls);
            draws.extend(calls.chain(&values.subqueries).filter_map(ApplyItem::drawn_sequence));
        }
        ctx.reserve_values(draws, 1).await
    }

    async fn add_update(
        &mut self,
        ctx: &mut ExecCtx<'_>,
        values: &MergeValues,
        row: Row,
    ) -> Result<()> {
        let MergePlan { table, rules, checks, .. } = self.plan;
        let width = table.columns.len();
        let old = row.get(..width).unwrap_or(&row);
        check_policies(ctx, table, &checks.before_update, (CheckedRow::Target, old)).await?;
        self.add_target(ctx, old).await?;
        let mut row = apply(ctx, row, &values.subqueries, build).await?;
        let old = row.get(..width).unwrap_or(&row);
        let new = apply_assignments(ctx, &rules.target, &values.sets, old, &row)?;
        check_policies(ctx, table, &checks.after_update, (CheckedRow::New, &new)).await?;
        row.truncate(width);
        row.extend(new);
        self.push(ctx, Phase::Updates, row).await
    }

    async fn add_unplaced(&mut self, ctx: &mut ExecCtx<'_>, mut rows: Vec<Row>) -> Result<()> {
        if let Some(source) = self.plan.rules.target.region_source.as_deref() {
            Box::pin(infer_regions(ctx, source, &mut rows)).await?;
        }
        for row in rows {
            self.add_insert(ctx, row).await?;
        }
        Ok(())
    }

    async fn add_insert(&mut self, ctx: &mut ExecCtx<'_>, mut row: Row) -> Result<()> {
        let MergePlan { table, rules, checks, .. } = self.plan;
        complete_row(ctx, &rules.target, &mut row)?;
        check_policies(ctx, table, &checks.inserted, (CheckedRow::New, &row)).await?;
        self.push(ctx, Phase::Inserts, row).await
    }

    /// Records that a stored row is updated or deleted.
    async fn add_target(&mut self, ctx: &mut ExecCtx<'_>, old: &[Datum]) -> Result<()> {
        let key = encode_row_key(&self.plan.table, old);
        if ctx.has_staged_change(&key) {
            return Err(repeated_target_error());
        }
        self.targets.push(ctx, self.count as u64, vec![Datum::Bytes(key.as_ref().into())]).await
    }

    async fn push(&mut self, ctx: &mut ExecCtx<'_>, phase: Phase, row: Row) -> Result<()> {
        self.count += 1;
        self.changes.push(ctx, phase.position(self.count as u64), row).await
    }
}

/// Builds the table row that an INSERT action makes of a row of the query.
async fn new_row(
    ctx: &mut ExecCtx<'_>,
    (values, defaults): (&MergeValues, &[Option<ColumnDefault>]),
    input: Row,
) -> Result<Row> {
    let input = apply(ctx, input, &values.subqueries, build).await?;
    let mut row = Vec::with_capacity(defaults.len());
    for default in defaults {
        row.push(match default {
            Some(default) => default_value(ctx, default, build).await?,
            None => Datum::Null,
        });
    }
    for (column, e) in &values.sets {
        if let Some(slot) = row.get_mut(*column) {
            *slot = e.eval(&ctx.eval(), &input)?;
        }
    }
    Ok(row)
}

fn repeated_target_error() -> SqlError {
    SqlError::new(SqlState::CARDINALITY, "MERGE command cannot affect row a second time")
        .with_hint("Make sure that at most one source row matches each target row.")
}

/// Fails if one of the sorted keys repeats.
async fn check_distinct_targets(ctx: &mut ExecCtx<'_>, mut keys: OrderedEntries<'_>) -> Result<()> {
    let mut last = Row::new();
    while let Some(entry) = keys.next(ctx).await? {
        if entry.row == last {
            return Err(repeated_target_error());
        }
        last = entry.row;
    }
    Ok(())
}

/// Takes the next batch of a phase, or returns `None` at its end.
async fn next_batch(
    ctx: &mut ExecCtx<'_>,
    changes: &mut OrderedEntries<'_>,
    phase: Phase,
) -> Result<Option<Vec<Row>>> {
    let mut batch = OutputBatch::new(ctx);
    while phase.is_next(changes)
        && (batch.rows.is_empty() || !batch.is_full())
        && let Some(entry) = changes.next(ctx).await?
    {
        batch.push(entry.row)?;
    }
    Ok(Some(batch.rows).filter(|rows| !rows.is_empty()))
}

async fn write_deletes(
    ctx: &mut ExecCtx<'_>,
    plan: &MergePlan,
    changes: &mut OrderedEntries<'_>,
) -> Result<()> {
    while let Some(rows) = next_batch(ctx, changes, Phase::Deletes).await? {
        write_rows(ctx, &plan.rules.target, Changes::Delete(&rows)).await?;
        relieve_queue(ctx, &plan.rules, true).await?;
    }
    Ok(())
}

/// Whether an UPDATE action can change the primary key or a value in a unique index.
fn updates_unique_key(plan: &MergePlan) -> bool {
    let rules = &plan.rules.target;
    plan.actions.iter().any(|action| {
        let MergeAction::Update(values) = action else { return false };
        let columns = rules.changed_columns(&Vec::from_iter(values.sets.iter().map(|it| it.0)));
        columns.iter().any(|column| plan.table.is_key_column(*column))
            || rules.indexes.iter().any(|index| index.is_unique_over(&columns))
    })
}

async fn write_updates(
    ctx: &mut ExecCtx<'_>,
    plan: &MergePlan,
    changes: &mut OrderedEntries<'_>,
) -> Result<()> {
    let (width, exchanges_keys) = (plan.table.columns.len(), updates_unique_key(plan));
    while let Some(mut rows) = next_batch(ctx, changes, Phase::Updates).await? {
        // Rows can exchange unique values only within one write, so that takes as many as fit.
        let mut held = HeldBytes::default();
        while exchanges_keys && let Some(more) = next_batch(ctx, changes, Phase::Updates).await? {
            let bytes = more.iter().map(|row| row_memory(row)).sum();
            rows.extend(more);
            if !ctx.try_hold(&mut held, bytes)? {
                break;
            }
        }
        let split = |mut old: Row| {
            let new = old.split_off(width.min(old.len()));
            (old, new)
        };
        let rows = rows.into_iter().map(split).collect();
        write_rows(ctx, &plan.rules.target, Changes::Update { rows, checks_keys: true }).await?;
        relieve_queue(ctx, &plan.rules, false).await?;
    }
    Ok(())
}

/// Whether every INSERT action generates a unique value for a key column, so that no key can exist.
fn has_generated_keys(plan: &MergePlan) -> bool {
    plan.actions.iter().all(|action| {
        let MergeAction::Insert(values, _) = action else { return true };
        let mut key = plan.table.declared_key().iter();
        key.any(|it| !values.has_column(it.column) && plan.table.generates_ids(it.column))
    })
}

async fn write_inserts(
    ctx: &mut ExecCtx<'_>,
    plan: &MergePlan,
    changes: &mut OrderedEntries<'_>,
) -> Result<()> {
    let (table, rules, checks_keys) = (&plan.table, &plan.rules.target, !has_generated_keys(plan));
    while let Some(rows) = next_batch(ctx, changes, Phase::Inserts).await? {
        let keyed = rows.into_iter().map(|row| Ok((ctx.row_key(table, &row)?, row)));
        let keyed: Vec<(Key, Row)> = keyed.collect::<Result<_>>()?;
        if !table.primary.partitioning.partitions.is_empty() && ctx.staged.is_none() {
            Box::pin(lock_unique_keys(ctx, rules, &keyed, checks_keys)).await?;
        }
        let (keys, rows): (Vec<Key>, Vec<Row>) = keyed.into_iter().unzip();
        write_rows(ctx, rules, Changes::Insert { keys, rows: &rows, checks_keys }).await?;
        ctx.txn.locked_absent.clear();
        relieve_queue(ctx, &plan.rules, false).await?;
    }
    Ok(())
}
