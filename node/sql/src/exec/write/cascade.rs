//! Referential actions: CASCADE, SET NULL and SET DEFAULT.
//!
//! An action changes referencing rows through the same code as a statement, which may queue further
//! actions. They run one after the other until none is left, and the checks run last.

use std::sync::Arc;

use crdb_value::{Datum, Result, Row, RowMap, SqlError, cast};

use super::change::{delete_rows, update_rows};
use super::foreign_key::{ProbeScan, check_at_end, check_early};
use super::rows::complete_row;
use crate::catalog::elements::KeyAction;
use crate::encoding::encode_row_key;
use crate::exec::ExecCtx;
use crate::exec::apply::default_value;
use crate::exec::build::build;
use crate::exec::context::row_memory;
use crate::exec::pending_keys::{DeferredChecks, KeyActions, KeyEvent};
use crate::plan::{KeyProbe, Reference, WriteRules};

/// Runs the actions and checks of a statement that has written all its rows.
pub(crate) async fn finish_statement(
    ctx: &mut ExecCtx<'_>,
    rules: &WriteRules,
    deferred: Option<&mut DeferredChecks>,
) -> Result<()> {
    if ctx.foreign_keys.is_empty() {
        return Ok(());
    }
    Box::pin(async move {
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
    if only_deletes && !rules.reenters_target {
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
    while let Some(((_, is_delete), actions)) = ctx.foreign_keys.actions.pop_first() {
        if has_ended {
            ctx.txn.renew_snapshot()?;
        }
        let (memory, reference) = (ctx.memory, Arc::clone(&actions.reference));
        let bytes = |(old, new): &(Row, Option<Row>)| {
            row_memory(old) + new.as_deref().map_or(0, row_memory)
        };
        let bytes: usize = actions.changes.iter().map(bytes).sum();
        match if is_delete { reference.on_delete } else { reference.on_update } {
            KeyAction::Cascade if is_delete => {
                delete_referencing(ctx, rules, &reference, actions.changes).await?
            }
            action => {
                // The child's defaults and checks are its owner's text, not the statement's.
                let before = ctx.run_as(reference.key.child.scan.table.acl.owner());
                let updated = update_referencing(ctx, rules, action, actions).await;
                ctx.replaced_env = before;
                updated?
            }
        }
        ctx.foreign_keys.bytes -= bytes;
        ctx.memory = memory;
    }
    Ok(())
}

fn unplanned_error() -> SqlError {
    SqlError::internal("a referential action was not planned")
}

/// Splits the old keys into the groups that one scan looks for.
fn key_groups(
    ctx: &ExecCtx<'_>,
    probe: &KeyProbe,
    changes: &[(Row, Option<Row>)],
) -> Vec<Vec<Row>> {
    let size = if probe.lookup.is_some() { ctx.limits.lookup_keys } else { usize::MAX };
    changes.chunks(size).map(|chunk| chunk.iter().map(|(old, _)| old.clone()).collect()).collect()
}

async fn delete_referencing(
    ctx: &mut ExecCtx<'_>,
    rules: &WriteRules,
    reference: &Reference,
    changes: Vec<(Row, Option<Row>)>,
) -> Result<()> {
    let probe = reference.rows.as_ref().ok_or_else(unplanned_error)?;
    let child = rules.of(probe.scan.table.id).ok_or_else(unplanned_error)?;
    for values in key_groups(ctx, probe, &changes) {
        let mut scan = ProbeScan::new(ctx, probe, &probe.scan, values).await?;
        while let Some(rows) = scan.next(ctx).await? {
            delete_rows(ctx, child, &rows).await?;
        }
    }
    Ok(())
}

/// Sets the referencing columns. All rows are read before the first is written, because one row's
/// new key may be another's old key.
async fn update_referencing(
    ctx: &mut ExecCtx<'_>,
    rules: &WriteRules,
    action: KeyAction,
    KeyActions { reference, changes, followed }: KeyActions,
) -> Result<()> {
    let reference = &*reference;
    let probe = reference.rows.as_ref().ok_or_else(unplanned_error)?;
    let child = rules.of(probe.scan.table.id).ok_or_else(unplanned_error)?;
    let groups = key_groups(ctx, probe, &changes);
    let new_keys: RowMap<Option<Row>> = changes.into_iter().collect();
    let mut updates = Vec::new();
    for values in groups {
        let mut scan = ProbeScan::new(ctx, probe, &probe.scan, values).await?;
        while let Some(rows) = scan.next(ctx).await? {
            for old in rows {
                ctx.yield_budget.spend().await?;
                if !followed.is_empty() && followed.contains(&encode_row_key(&child.table, &old)) {
                    continue;
                }
                let value = probe.value(&old);
                let new_key = new_keys.get(&value).and_then(Option::as_deref).unwrap_or_default();
                let mut new = old.clone();
                for (nth, at) in probe.columns.iter().enumerate() {
                    let value = match (action, reference.defaults.get(nth)) {
                        (KeyAction::Cascade, _) => copied_value(ctx, reference, nth, new_key)?,
                        (KeyAction::SetDefault, Some(Some(default))) => {
                            default_value(ctx, default, build).await?
                        }
                        _ => Datum::Null,
                    };
                    new.get_mut(*at).into_iter().for_each(|slot| *slot = value.clone());
                }
                if action == KeyAction::SetDefault || probe.value(&new) == value {
                    // The default may be the very key that is gone, and so may the new key once it
                    // is converted to the referencing type.
                    ctx.foreign_keys.add_check(&reference.key, KeyEvent::Removed, value);
                }
                complete_row(ctx, child, &mut new)?;
                ctx.reserve_memory(row_memory(&old) + row_memory(&new))?;
                updates.push((old, new));
            }
        }
    }
    if action == KeyAction::Cascade {
        mark_followed(ctx, reference, &updates);
    }
    update_rows(ctx, child, updates, true).await.map(drop)
}

/// Keeps the queued actions of other keys between the same two tables from the rows whose shared
/// columns `done` changes. They would take a new value for the old key of another row.
fn mark_followed(ctx: &mut ExecCtx<'_>, done: &Reference, updates: &[(Row, Row)]) {
    let tables = |it: &Reference| (it.key.parent.scan.table.id, it.key.child.scan.table.id);
    let table = &done.key.child.scan.table;
    // These updates change the referenced table again, so its actions must see all rows.
    if table.id == done.key.parent.scan.table.id {
        return;
    }
    let queued = ctx.foreign_keys.actions.values_mut();
    for other in queued.filter(|it| tables(&it.reference) == tables(done)) {
        let probe = &other.reference.key.child;
        let followed = updates.iter().filter(|(old, new)| {
            other.followed.remove(&encode_row_key(table, old))
                || probe.value(old) != probe.value(new)
        });
        let keys = Vec::from_iter(followed.map(|(_, new)| encode_row_key(table, new)));
        other.followed.extend(keys);
    }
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
