//! Referential actions: CASCADE, SET NULL and SET DEFAULT.
//!
//! An action changes referencing rows through the same code as a statement, which may queue further
//! actions. The steps that one write has caused form a *group*, and the groups run first in, first
//! out, as in PostgreSQL. RESTRICT is checked in its turn among the actions, and all other checks
//! run last. With PostgreSQL's locks, those of older keys run first if no action affects them.
//!
//! The ON UPDATE actions of a group write each table once, after all of them have read it. One
//! row's new key may be another's old key, so an action that saw the writes of another could move a
//! row twice.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, VecDeque};

use crdb_keys::Key;
use crdb_sql_catalog::elements::KeyAction;
use crdb_sql_catalog::encoding::encode_row_key;
use crdb_sql_expr::row_memory;
use crdb_sql_plan::physical::{KeyProbe, Reference, TableRules, WriteRules};
use crdb_value::{Datum, Result, Row, RowMap, SqlError, cast};

use super::foreign_key::{
    Partitions, ProbeScan, check_at_end, check_before_actions, check_early, values_per_scan,
};
use super::rows::{complete_row, leaves_partition};
use super::writer::{Changes, write_rows};
use crate::ExecCtx;
use crate::apply::default_value;
use crate::build::build;
use crate::pending_keys::{DeferredChecks, KeyActions, KeyEvent, KeyStep};

/// Runs the actions and checks of a statement that has written all its rows.
pub(super) async fn finish_statement(
    ctx: &mut ExecCtx<'_>,
    rules: &WriteRules,
    deferred: Option<&mut DeferredChecks>,
) -> Result<()> {
    if ctx.foreign_keys.is_empty() {
        return Ok(());
    }
    Box::pin(async move {
        if ctx.info.env.dialect.rules().has_postgres_locks {
            Box::pin(check_before_actions(ctx, rules, deferred.as_deref())).await?;
        }
        run_actions(ctx, rules, true).await?;
        ctx.txn.renew_snapshot()?;
        check_at_end(ctx, deferred).await
    })
    .await
}

/// Works off the queue between two batches of a statement if it is long, so that it does not grow
/// with the statement. With `only_deletes`, the statement only deletes rows.
pub(super) async fn relieve_queue(
    ctx: &mut ExecCtx<'_>,
    rules: &WriteRules,
    only_deletes: bool,
) -> Result<()> {
    if ctx.foreign_keys.added < ctx.limits.batch_rows {
        return Ok(());
    }
    ctx.foreign_keys.added = 0;
    // An action on the target table would make the rows stale that the statement has read ahead.
    let can_run = only_deletes && !rules.reenters_target;
    // The outcome of RESTRICT should not depend on where a batch ends.
    if can_run && (!rules.has_ordered_restrict() || ctx.foreign_keys.is_large(ctx.limits)) {
        Box::pin(run_actions(ctx, rules, false)).await?;
    }
    Box::pin(check_early(ctx)).await
}

/// Runs the queued actions. If the statement's query `has_ended`, each gets a new snapshot under
/// READ COMMITTED, to see the rows of the transactions whose locks it has waited for.
pub(super) async fn run_actions(
    ctx: &mut ExecCtx<'_>,
    rules: &WriteRules,
    has_ended: bool,
) -> Result<()> {
    if ctx.foreign_keys.actions.is_empty() {
        return Ok(());
    }
    let (memory, is_ordered) = (ctx.memory, rules.has_ordered_restrict());
    let mut groups = VecDeque::new();
    while let Some(group) = groups.pop_front().or_else(|| ctx.foreign_keys.take_group(rules)) {
        let mut steps = group.into_iter();
        let mut unwritten: BTreeMap<u64, TableUpdates> = BTreeMap::new();
        while let Some(step) = steps.next() {
            if has_ended {
                ctx.txn.renew_snapshot()?;
            }
            // Consecutive deletes share one group if no RESTRICT can tell, which saves scans.
            let has_own_group = is_ordered || !matches!(step, KeyStep::Delete(_));
            if has_own_group {
                groups.extend(ctx.foreign_keys.take_group(rules));
            }
            let (table, bytes) = (step.child_table(), step.bytes());
            let child = rules.of(table).ok_or_else(unplanned_error)?;
            let updates = unwritten.entry(table).or_default();
            updates.run_step(ctx, child, step).await?;
            if steps.as_slice().iter().all(|later| later.child_table() != table) {
                updates.write(ctx, child).await?;
            }
            if has_own_group {
                groups.extend(ctx.foreign_keys.take_group(rules));
            }
            ctx.foreign_keys.bytes -= bytes;
            ctx.memory = memory + unwritten.values().map(|it| it.bytes).sum::<usize>();
        }
    }
    Ok(())
}

fn unplanned_error() -> SqlError {
    SqlError::internal("a referential action was not planned")
}

/// Splits the old keys into the chunks that one scan looks for.
fn key_chunks(
    ctx: &ExecCtx<'_>,
    probe: &KeyProbe,
    changes: &[(Row, Option<Row>)],
) -> Vec<Vec<Row>> {
    let size = values_per_scan(ctx, probe);
    changes.chunks(size).map(|chunk| chunk.iter().map(|(old, _)| old.clone()).collect()).collect()
}

async fn delete_referencing(
    ctx: &mut ExecCtx<'_>,
    child: &TableRules,
    KeyActions { reference, changes }: KeyActions,
) -> Result<()> {
    let probe = reference.rows.as_ref().ok_or_else(unplanned_error)?;
    for values in key_chunks(ctx, probe, &changes) {
        let mut scan = ProbeScan::new(ctx, probe, &probe.scan, (values, Partitions::All)).await?;
        while let Some(rows) = scan.next(ctx).await? {
            write_rows(ctx, child, Changes::Delete(&rows)).await?;
        }
    }
    Ok(())
}

/// The updates of one table that a group has yet to write.
#[derive(Default)]
struct TableUpdates {
    /// The old and the new value of each row, by its old primary key.
    rows: BTreeMap<Key, (Row, Row)>,
    bytes: usize,
}

impl TableUpdates {
    async fn run_step(
        &mut self,
        ctx: &mut ExecCtx<'_>,
        child: &TableRules,
        step: KeyStep,
    ) -> Result<()> {
        match step {
            KeyStep::Restrict(mut checks) => {
                checks.retain_suspects(ctx).await?;
                // An earlier action may have changed a column that it shares with this key.
                if !checks.values.is_empty() && !self.rows.is_empty() {
                    self.write(ctx, child).await?;
                    checks.retain_suspects(ctx).await?;
                }
                checks.check_suspects(ctx).await
            }
            KeyStep::Delete(actions) => delete_referencing(ctx, child, actions).await,
            KeyStep::Detach(actions) => {
                self.update_referencing(ctx, actions.reference.on_delete, actions).await?;
                self.write(ctx, child).await
            }
            KeyStep::Update(actions) => {
                self.update_referencing(ctx, actions.reference.on_update, actions).await
            }
        }
    }

    /// Sets the referencing columns, without writing the rows.
    async fn update_referencing(
        &mut self,
        ctx: &mut ExecCtx<'_>,
        action: KeyAction,
        KeyActions { reference, changes }: KeyActions,
    ) -> Result<()> {
        let probe = reference.rows.as_ref().ok_or_else(unplanned_error)?;
        let chunks = key_chunks(ctx, probe, &changes);
        let new_keys: RowMap<Option<Row>> = changes.into_iter().collect();
        for values in chunks {
            let mut scan =
                ProbeScan::new(ctx, probe, &probe.scan, (values, Partitions::All)).await?;
            while let Some(rows) = scan.next(ctx).await? {
                for old in rows {
                    ctx.yield_budget.spend().await?;
                    let value = probe.value(&old);
                    let key = new_keys.get(&value).and_then(Option::as_deref).unwrap_or_default();
                    let new = updated_row(ctx, &reference, action, &old, key).await?;
                    if action == KeyAction::SetDefault || probe.value(&new) == value {
                        // The default may be the very key that is gone, and so may the new key once
                        // it is converted to the referencing type.
                        ctx.foreign_keys.add_check(&reference.key, KeyEvent::Removed, value);
                    }
                    let bytes = self.merge(probe, action, old, new);
                    self.bytes += bytes;
                    ctx.reserve_memory(bytes)?;
                }
            }
        }
        Ok(())
    }

    /// Adds an action's update of a row, and returns its memory. Where two keys share a column, the
    /// later action applies only if it is a cascade of the same value. Otherwise the row no longer
    /// has the old key, and its new one is checked.
    fn merge(&mut self, probe: &KeyProbe, action: KeyAction, old: Row, new: Row) -> usize {
        let key = encode_row_key(&probe.scan.table, &old);
        let bytes = key.len() + row_memory(&old) + row_memory(&new);
        let merged = match self.rows.entry(key) {
            Entry::Occupied(known) => &mut known.into_mut().1,
            Entry::Vacant(vacant) => {
                vacant.insert((old, new));
                return bytes;
            }
        };
        let agrees = |at: &usize| {
            merged.get(*at) == old.get(*at)
                || action == KeyAction::Cascade && merged.get(*at) == new.get(*at)
        };
        if !probe.columns.iter().all(agrees) {
            return 0;
        }
        let before = row_memory(merged);
        for (at, (slot, value)) in merged.iter_mut().zip(new).enumerate() {
            if probe.columns.contains(&at) {
                *slot = value;
            }
        }
        row_memory(merged).saturating_sub(before)
    }

    /// Checks and writes the updates. The checks are the text of the table's owner, and run as it.
    async fn write(&mut self, ctx: &mut ExecCtx<'_>, child: &TableRules) -> Result<()> {
        let mut updates: Vec<_> = std::mem::take(self).rows.into_values().collect();
        if updates.is_empty() {
            return Ok(());
        }
        let before = ctx.run_as(child.table.acl.owner());
        let written = async {
            for (old, new) in &mut updates {
                ctx.yield_budget.spend().await?;
                for (at, check) in &child.key_domains {
                    if old.get(*at) != new.get(*at) {
                        check.eval(&ctx.eval(), new)?;
                    }
                }
                let bytes = row_memory(new);
                if leaves_partition(child, new) {
                    let what = "a referential action that moves a row out of its partition";
                    return Err(SqlError::unsupported(what));
                }
                complete_row(ctx, child, new)?;
                ctx.reserve_memory(row_memory(new).saturating_sub(bytes))?;
            }
            write_rows(ctx, child, Changes::Update { rows: updates, checks_keys: true })
                .await
                .map(drop)
        };
        let written = Box::pin(written).await;
        ctx.replaced_env = before;
        written
    }
}

/// Returns a referencing row after an action. `new_key` is that of the referenced row.
async fn updated_row(
    ctx: &mut ExecCtx<'_>,
    reference: &Reference,
    action: KeyAction,
    old: &[Datum],
    new_key: &[Datum],
) -> Result<Row> {
    let mut new = old.to_vec();
    for (nth, at) in reference.key.child.columns.iter().enumerate() {
        let value = match (action, reference.defaults.get(nth)) {
            (KeyAction::Cascade, _) => copied_value(ctx, reference, nth, new_key)?,
            (KeyAction::SetDefault, Some(Some(default))) => {
                // The default is the text of the child's owner, not of the statement.
                let before = ctx.run_as(reference.key.child.scan.table.acl.owner());
                let value = default_value(ctx, default, build).await;
                ctx.replaced_env = before;
                value?
            }
            _ => Datum::Null,
        };
        *new.get_mut(*at).ok_or_else(unplanned_error)? = value;
    }
    Ok(new)
}

/// Converts the `nth` value of a referenced key to the type of its referencing column.
fn copied_value(
    ctx: &ExecCtx<'_>,
    reference: &Reference,
    nth: usize,
    key: &[Datum],
) -> Result<Datum> {
    let spec = |side: &KeyProbe| Some(side.scan.table.columns.get(*side.columns.get(nth)?)?.spec);
    let (Some(from), Some(to), Some(value)) =
        (spec(&reference.key.parent), spec(&reference.key.child), key.get(nth))
    else {
        return Err(unplanned_error());
    };
    cast::apply_typmod(cast::cast(value, from.ty, to.ty, &ctx.info.env.format)?, to, false)
}
