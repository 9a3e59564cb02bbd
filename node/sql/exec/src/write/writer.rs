//! The only path from changed rows to KV writes.
//!
//! Statements, foreign key actions and jobs decide which rows change, and pass them to
//! [`write_rows`] in batches. That stages them, or writes their keys in the primary index and
//! everything that follows from the change.

use std::collections::HashSet;

use crdb_keys::Key;
use crdb_sql_catalog::TableDesc;
use crdb_sql_catalog::encoding::encode_row_key;
use crdb_sql_plan::physical::TableRules;
use crdb_sql_runtime::usage::{UsageCounter, UsageKey};
use crdb_value::{Datum, Result, Row, SqlError, SqlState};
use futures::FutureExt as _;

use super::computed::fill_row;
use super::entries::{RowChange, write_entries};
use super::foreign_key::queue_key_work;
use super::rows::duplicate_key_error;
use super::unique::{check_absent, check_distinct, identity, unique_violation};
use crate::ExecCtx;
use crate::key_lock::{has_key_locks, lock_for_removal};
use crate::staged_writes::StagedChange;
use crate::txn::NewKeys;

/// A batch of changes to distinct rows of one table. Unless `checks_keys` is set, only the commit
/// may detect that a new primary key exists.
pub(super) enum Changes<'a> {
    Insert {
        keys: Vec<Key>,
        rows: &'a [Row],
        checks_keys: bool,
    },
    /// Old and new rows.
    Update {
        rows: Vec<(Row, Row)>,
        checks_keys: bool,
    },
    /// The old and new values of a row in which no unique key changes.
    UpdateInPlace(&'a [Datum], &'a [Datum]),
    /// A row that replaces any with its key, and on whose old values nothing depends.
    Overwrite(Key, &'a [Datum]),
    /// Rows, which may have further values after their columns.
    Delete(&'a [Row]),
}

impl Changes<'_> {
    /// Returns the usage counter for the changes, and their number.
    fn usage(&self) -> (UsageCounter, usize) {
        match self {
            Self::Insert { rows, .. } => (UsageCounter::InsertedRows, rows.len()),
            Self::Update { rows, .. } => (UsageCounter::UpdatedRows, rows.len()),
            Self::UpdateInPlace(..) | Self::Overwrite(..) => (UsageCounter::UpdatedRows, 1),
            Self::Delete(rows) => (UsageCounter::DeletedRows, rows.len()),
        }
    }
}

/// Writes or stages changes. Returns the new rows whose primary key an update has changed.
pub(super) async fn write_rows(
    ctx: &mut ExecCtx<'_>,
    rules: &TableRules,
    changes: Changes<'_>,
) -> Result<Vec<Row>> {
    let table = &rules.table;
    // Staged changes pass here a second time, when they are written.
    if ctx.staged.is_none() {
        let (counter, rows) = changes.usage();
        ctx.info.effects.usage.add(UsageKey::new(counter, table.id), rows as u64);
    }
    match changes {
        changes if ctx.staged.is_some() => Box::pin(stage(ctx, table, changes)).await?,
        Changes::Insert { keys, rows, checks_keys } => {
            insert_rows(ctx, rules, keys, rows, checks_keys).await?
        }
        Changes::Update { rows, checks_keys } => {
            return update_rows(ctx, rules, rows, checks_keys).await;
        }
        Changes::UpdateInPlace(old, new) => {
            put_row(ctx, table, encode_row_key(table, old), new).await?;
            write_dependents(ctx, rules, &[RowChange { old: Some(old), new: Some(new) }]).await?;
        }
        Changes::Overwrite(key, row) => put_row(ctx, table, key, row).await?,
        Changes::Delete(rows) => delete_rows(ctx, rules, rows).await?,
    }
    Ok(Vec::new())
}

async fn stage(ctx: &mut ExecCtx<'_>, table: &TableDesc, changes: Changes<'_>) -> Result<()> {
    match changes {
        Changes::Insert { keys, rows, .. } => {
            for (key, row) in keys.into_iter().zip(rows) {
                ctx.stage(key, StagedChange::Insert(row.clone())).await?;
            }
        }
        Changes::Update { rows, .. } => {
            for (old, new) in rows {
                ctx.stage(encode_row_key(table, &old), StagedChange::Update(old, new)).await?;
            }
        }
        Changes::Delete(rows) => {
            for row in rows {
                let old = row.iter().take(table.columns.len()).cloned().collect();
                ctx.stage(encode_row_key(table, row), StagedChange::Delete(old)).await?;
            }
        }
        Changes::UpdateInPlace(..) | Changes::Overwrite(..) => {
            return Err(SqlError::internal("a staged statement took a shortcut"));
        }
    }
    Ok(())
}

async fn put_row(ctx: &mut ExecCtx<'_>, table: &TableDesc, key: Key, row: &[Datum]) -> Result<()> {
    let value = ctx.row_value(table, &key, row)?;
    ctx.txn.put(key, value).await
}

/// Inserts rows with their index entries. If `checks_keys` is set, first checks that their keys do
/// not exist.
async fn insert_rows(
    ctx: &mut ExecCtx<'_>,
    rules: &TableRules,
    keys: Vec<Key>,
    rows: &[Row],
    checks_keys: bool,
) -> Result<()> {
    let table = &rules.table;
    if rows.len() > 1 {
        check_distinct(ctx, table, &keys, rows).await?;
    }
    let sends = checks_keys && prefers_flush(ctx, table, rows.len())?;
    let is_checked = checks_keys && !sends;
    if is_checked {
        check_absent(ctx, table, &keys, rows).await?;
    }
    if rules.has_dependents() {
        let changes: Vec<_> =
            rows.iter().map(|row| RowChange { old: None, new: Some(row) }).collect();
        if let Err(error) = write_dependents(ctx, rules, &changes).await {
            if let Some(key) = ctx.txn.duplicate.take() {
                return Err(duplicate_key_error(ctx, table, rows, &key));
            }
            // A duplicate primary key is reported first, as in PostgreSQL.
            if error.code == SqlState::UNIQUE_VIOLATION && !is_checked {
                check_absent(ctx, table, &keys, rows).await?;
            }
            return Err(error);
        }
    }
    write_new_rows(ctx, table, keys, rows, sends).await
}

/// Whether new keys are better checked by flushing them than by reading them. The commit of a large
/// transaction would have to revalidate the reads among its own intents.
fn prefers_flush(ctx: &mut ExecCtx<'_>, table: &TableDesc, rows: usize) -> Result<bool> {
    Ok(rows >= ctx.limits.unchecked_insert_rows
        && !table.has_listed_prefixes()
        && ctx.txn.has_intents()?)
}

/// Writes rows to keys of the primary index that must not exist. With `sends`, flushes them.
async fn write_new_rows(
    ctx: &mut ExecCtx<'_>,
    table: &TableDesc,
    keys: Vec<Key>,
    rows: &[Row],
    sends: bool,
) -> Result<()> {
    for (row, key) in rows.iter().zip(keys) {
        ctx.yield_budget.spend().await?;
        let value = ctx.row_value(table, &key, row)?;
        if let NewKeys::Exists(key) = ctx.txn.insert(key, value).await? {
            return Err(duplicate_key_error(ctx, table, rows, &key));
        }
    }
    if sends && let NewKeys::Exists(key) = ctx.txn.flush().await? {
        return Err(duplicate_key_error(ctx, table, rows, &key));
    }
    Ok(())
}

/// Replaces distinct rows with new values, and returns the new rows whose primary key changed.
/// Unless `checks_keys` is set, only the commit may detect that such a key exists.
async fn update_rows(
    ctx: &mut ExecCtx<'_>,
    rules: &TableRules,
    mut updates: Vec<(Row, Row)>,
    checks_keys: bool,
) -> Result<Vec<Row>> {
    let table = &rules.table;
    let mut keys: Vec<(Key, Key)> = Vec::with_capacity(updates.len());
    for (old, new) in &mut updates {
        ctx.yield_budget.spend().await?;
        // The row may move to a key that the job has already passed.
        if !rules.fills.is_empty() {
            Box::pin(fill_row(ctx, rules, new)).await?;
        }
        keys.push((encode_row_key(table, old), ctx.row_key(table, new)?));
    }
    if has_key_locks(ctx, table) {
        let columns = unique_columns(rules);
        let rekeyed = keys.iter().zip(&updates).filter(|((old_key, new_key), (old, new))| {
            old_key != new_key || columns.iter().any(|at| old.get(*at) != new.get(*at))
        });
        let rekeyed = Vec::from_iter(rekeyed.map(|((old_key, _), _)| old_key.clone()));
        lock_for_removal(ctx, table, &rekeyed).boxed().await?;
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
                ctx.txn.delete(old_key.clone()).await?;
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
            put_row(ctx, table, key.clone(), new).await?;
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

/// Lists the columns of the secondary indexes that a foreign key could reference.
fn unique_columns(rules: &TableRules) -> Vec<usize> {
    let own = rules.indexes.iter().filter(|it| it.layout.primary.id == rules.table.primary.id);
    let unique = own
        .filter_map(|it| it.index.as_ref())
        .filter(|it| it.layout.desc.unique && it.predicate.is_none() && it.expressions.is_empty());
    unique.flat_map(|it| &it.layout.key).map(|part| part.column).collect()
}

async fn delete_rows(ctx: &mut ExecCtx<'_>, rules: &TableRules, rows: &[Row]) -> Result<()> {
    let table = &rules.table;
    if has_key_locks(ctx, table) {
        for chunk in rows.chunks(ctx.limits.lookup_keys) {
            let keys = Vec::from_iter(chunk.iter().map(|row| encode_row_key(table, row)));
            lock_for_removal(ctx, table, &keys).boxed().await?;
        }
    }
    for row in rows {
        ctx.yield_budget.spend().await?;
        ctx.txn.delete(encode_row_key(table, row)).await?;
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

/// Updates the secondary indexes for changed rows, and queues the work for foreign keys.
async fn write_dependents(
    ctx: &mut ExecCtx<'_>,
    rules: &TableRules,
    changes: &[RowChange<'_>],
) -> Result<()> {
    if !rules.has_dependents() {
        return Ok(());
    }
    Box::pin(write_entries(ctx, rules, changes)).await?;
    Box::pin(queue_key_work(ctx, rules, changes)).await
}
