//! Uniqueness of the declared primary key.
//!
//! In an implicitly partitioned table, two rows with the same declared key may have different
//! stored keys, so their writes do not conflict. A statement that introduces a declared key
//! therefore first reads it under every listed prefix, and locks each of these keys even if it is
//! absent.
//!
//! ```text
//! INSERT (id 7, region 'eu')    lock "eu"/7, lock "us"/7 ─▶ both absent ─▶ write "eu"/7
//! INSERT (id 7, region 'us')    lock "eu"/7 ... waits ...................▶ found: 23505
//! ```
//!
//! Invariants:
//! 1. Of two transactions that introduce the same declared key, each has read the key that the
//!    other writes. The commit validates locking reads at every isolation level, so at most one of
//!    them commits, even if a leaseholder loses its locks.
//! 2. All transactions that use a table agree on its listed prefixes: while the list changes, only
//!    values in both lists can be written (`schema::rewrite`).
//! 3. Only a key that `unique_rowid()` or `gen_random_uuid()` has just generated skips the check.

use std::collections::{HashMap, HashSet};

use bytes::Bytes;
use crdb_keys::Key;
use crdb_proto::kv::LockStrength;
use crdb_sql_catalog::TableDesc;
use crdb_sql_catalog::encoding::{encode_declared_key, format_declared_key};
use crdb_sql_plan::physical::{LockWait, RowLock};
use crdb_sql_runtime::kv::Batch;
use crdb_value::{Datum, Result, Row, SqlError, SqlState};

use crate::ExecCtx;
use crate::context::LookupSizer;
use crate::txn::LookupResult;

/// Returns bytes that are equal for two rows exactly if their declared keys are. `key` is the row's
/// stored key.
pub(super) fn identity(table: &TableDesc, key: &Key, row: &[Datum]) -> Key {
    if table.has_listed_prefixes() { encode_declared_key(table, row) } else { key.clone() }
}

/// Locks every key under which a row with one of the `identities` could be stored. Returns the key
/// and value of each existing row, by identity. Returns `None` if the rows exceed the budget; the
/// caller then retries with fewer. `stored` are the keys at which the new rows would be stored,
/// and `exist` says that all of those are known to have a row.
pub(super) async fn lock_rows(
    ctx: &mut ExecCtx<'_>,
    table: &TableDesc,
    identities: &[Key],
    (stored, exist): (&[Key], bool),
) -> Result<Option<HashMap<Key, (Key, Bytes)>>> {
    let mut found = HashMap::new();
    if !table.has_listed_prefixes()
        || identities.is_empty()
        || exist
        || table.key_determines_region()
    {
        let Some(values) = lock_keys(ctx, table, stored).await? else { return Ok(None) };
        for ((identity, key), value) in identities.iter().zip(stored).zip(values) {
            found.extend(value.map(|value| (identity.clone(), (key.clone(), value))));
        }
        return Ok(Some(found));
    }
    let per_batch = (ctx.limits.lookup_keys / identities.len().max(1)).max(1);
    let mut bytes = 0;
    for prefixes in table.declared_key_prefixes().chunks(per_batch) {
        if found.len() > 1 && bytes > LookupSizer::budget(ctx.limits) {
            return Ok(None);
        }
        let mut keys: Vec<Key> = Vec::with_capacity(prefixes.len() * identities.len());
        for prefix in prefixes {
            keys.extend(identities.iter().map(|it| Key::from([prefix.as_slice(), it].concat())));
        }
        let Some(values) = lock_keys(ctx, table, &keys).await? else { return Ok(None) };
        bytes += values.iter().flatten().map(Bytes::len).sum::<usize>();
        for ((key, value), identity) in keys.into_iter().zip(values).zip(identities.iter().cycle())
        {
            found.extend(value.map(|value| (identity.clone(), (key, value))));
        }
    }
    Ok(Some(found))
}

/// Fails if two of `rows` have the same declared key. In different partitions, nothing else shows
/// that. `keys` are their stored keys.
pub(super) async fn check_distinct(
    ctx: &mut ExecCtx<'_>,
    table: &TableDesc,
    keys: &[Key],
    rows: &[Row],
) -> Result<()> {
    let mut seen = HashSet::with_capacity(rows.len());
    for (key, row) in keys.iter().zip(rows) {
        ctx.yield_budget.spend().await?;
        if !seen.insert(identity(table, key, row)) {
            return Err(unique_violation(ctx, table, row));
        }
    }
    Ok(())
}

/// Fails if the declared key of any of `rows` already exists. `keys` are their stored keys.
pub(super) async fn check_absent(
    ctx: &mut ExecCtx<'_>,
    table: &TableDesc,
    mut keys: &[Key],
    mut rows: &[Row],
) -> Result<()> {
    while !keys.is_empty() {
        let count = ctx.next_lookup().min(keys.len());
        let identities: Vec<Key> =
            keys.iter().zip(rows).take(count).map(|(key, row)| identity(table, key, row)).collect();
        let stored = keys.get(..count).unwrap_or_default();
        let Some(found) = lock_rows(ctx, table, &identities, (stored, false)).await? else {
            continue;
        };
        if let Some((_, row)) = identities.iter().zip(rows).find(|(it, _)| found.contains_key(*it))
        {
            return Err(unique_violation(ctx, table, row));
        }
        keys = keys.get(count..).unwrap_or_default();
        rows = rows.get(count..).unwrap_or_default();
    }
    Ok(())
}

/// Reads and locks keys, including absent ones. Returns `None` if the rows exceed the budget; the
/// caller then retries with fewer keys.
pub(super) async fn lock_keys(
    ctx: &mut ExecCtx<'_>,
    table: &TableDesc,
    keys: &[Key],
) -> Result<Option<Vec<Option<Bytes>>>> {
    lock_keys_with(ctx, table, keys, LockWait::Block).await
}

/// Like [`lock_keys`], with a wait policy.
pub(super) async fn lock_keys_with(
    ctx: &mut ExecCtx<'_>,
    table: &TableDesc,
    keys: &[Key],
    wait: LockWait,
) -> Result<Option<Vec<Option<Bytes>>>> {
    ctx.cancel.check()?;
    if keys.iter().all(|key| ctx.txn.locked_absent.contains(key)) {
        return Ok(Some(vec![None; keys.len()]));
    }
    let mut batch = Batch::new();
    for key in keys {
        batch.get_locked(key.clone(), LockStrength::LockExclusive, true);
    }
    let budget = LookupSizer::budget(ctx.limits);
    let lock = RowLock { wait, ..RowLock::WRITE };
    let mut reply = match ctx.txn.look_up(batch, Some(lock), table, budget).await? {
        LookupResult::Found(reply) => reply,
        LookupResult::OverBudget(largest) => {
            ctx.lookups.record_row_size(largest);
            return Ok(None);
        }
    };
    let mut values = Vec::with_capacity(keys.len());
    for at in 0..keys.len() {
        let value = reply.value(at)?;
        ctx.lookups.record_row_size(value.as_ref().map_or(0, Bytes::len));
        values.push(value);
    }
    Ok(Some(values))
}

/// Returns the unique violation error for a row.
pub(super) fn unique_violation(ctx: &ExecCtx<'_>, table: &TableDesc, row: &[Datum]) -> SqlError {
    SqlError::new(
        SqlState::UNIQUE_VIOLATION,
        format!("duplicate key value violates unique constraint \"{}\"", table.primary.name),
    )
    .with_detail(format!(
        "Key {} already exists.",
        format_declared_key(table, row, &ctx.info.env.format)
    ))
    .with_table(&table.name)
    .with_constraint(&table.primary.name)
}
