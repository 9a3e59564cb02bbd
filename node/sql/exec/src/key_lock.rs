//! Key locks, which tell FOR KEY SHARE from FOR SHARE, and FOR UPDATE from FOR NO KEY UPDATE.
//!
//! Each row has a second lock, on a key that is never written. The two give PostgreSQL's conflicts:
//!
//! | strength | row lock | key lock |
//! |---|---|---|
//! | KEY SHARE, a foreign key check | | shared |
//! | SHARE | shared | |
//! | NO KEY UPDATE, other updates | exclusive | |
//! | UPDATE, a deletion, a change of a unique key | exclusive | exclusive |
//!
//! Invariants:
//! 1. Key locks only make transactions wait. No constraint rests on them, so they may be lost, and
//!    the sessions of other dialects take none.
//! 2. A statement that can restart gives up its row locks before it waits for a key lock, whose
//!    holder may yet update the row.

use std::slice;
use std::time::Duration;

use crdb_keys::{Key, layout};
use crdb_kv::{LockMark, ReadOptions, Txn, TxnError};
use crdb_proto::kv::{KeyValue, LockStrength, WaitPolicy};
use crdb_sql_catalog::TableDesc;
use crdb_sql_catalog::regions::Locality;
use crdb_sql_plan::physical::{LockWait, RowLock};
use crdb_sql_runtime::kv::txn_error;
use crdb_sqlfront::ast::LockStrength as Strength;
use crdb_value::{Result, Retry, SqlError};
use futures::FutureExt as _;
use futures::future::BoxFuture;

use crate::ExecCtx;
use crate::txn::read_error;

/// The index id under which key locks are taken. No index has it, so no scan meets them.
const KEY_LOCK_INDEX: u64 = 0;

/// The time for which a statement keeps its row locks while it waits for a key lock. A transaction
/// that has ended may release the two a moment apart.
const RELEASE_LAG: Duration = Duration::from_millis(20);

/// Whether the session takes key locks on a table. Those of a partitioned or GLOBAL table would
/// need a round trip to another region.
pub(crate) fn has_key_locks(ctx: &ExecCtx<'_>, table: &TableDesc) -> bool {
    ctx.info.env.dialect.rules().has_postgres_locks
        && table.primary.partitioning.partitions.is_empty()
        && table.locality() != Locality::Global
}

/// Whether a shared key lock replaces a shared row lock. Under SERIALIZABLE the commit validates
/// the whole row, so an update of it has to wait.
pub(crate) fn shares_keys(ctx: &mut ExecCtx<'_>, table: &TableDesc) -> Result<bool> {
    Ok(has_key_locks(ctx, table) && ctx.txn.is_read_committed()?)
}

/// Returns the key of the key lock of the row with the key `row`.
fn lock_key(row: &Key) -> Key {
    let Some((table, _, columns)) = layout::parse_table_key(row) else { return row.clone() };
    [layout::index_prefix(table, KEY_LOCK_INDEX).as_slice(), columns].concat().into()
}

fn lock_keys_of(rows: &[Key]) -> Vec<Key> {
    rows.iter().map(lock_key).collect()
}

/// The locks of one read of rows.
pub(crate) struct ReadLocks {
    /// The row lock, which the read itself takes.
    pub(crate) row: LockStrength,
    /// The lock if it includes a key lock, and the transaction's locks before the read.
    key: Option<(RowLock, LockMark)>,
}

impl ReadLocks {
    /// Divides `lock` into its parts. Call it before the read.
    pub(crate) fn new(
        ctx: &mut ExecCtx<'_>,
        table: &TableDesc,
        lock: Option<RowLock>,
    ) -> Result<Self> {
        let Some(lock) = lock else { return Ok(Self { row: LockStrength::LockNone, key: None }) };
        let (row, locks_key) = match lock.strength {
            // Only a restart can return a row that was updated before its key lock was taken.
            Strength::KeyShare if shares_keys(ctx, table)? && can_restart(ctx)? => {
                (LockStrength::LockNone, true)
            }
            Strength::KeyShare | Strength::Share => (LockStrength::LockShared, false),
            Strength::NoKeyUpdate => (LockStrength::LockExclusive, false),
            Strength::Update => (LockStrength::LockExclusive, has_key_locks(ctx, table)),
        };
        let mark = ctx.txn.kv()?.lock_mark();
        Ok(Self { row, key: locks_key.then_some((lock, mark)) })
    }

    pub(crate) fn has_key_lock(&self) -> bool {
        self.key.is_some()
    }

    /// Takes the key locks of the rows that were read, and removes the rows that it skips.
    pub(crate) async fn lock_keys(
        &self,
        ctx: &mut ExecCtx<'_>,
        table: &TableDesc,
        pairs: &mut Vec<KeyValue>,
    ) -> Result<()> {
        let Some(lock) = self.key else { return Ok(()) };
        let rows = Vec::from_iter(pairs.iter().map(|pair| pair.key.clone()));
        let mut skipped = Vec::new();
        for chunk in rows.chunks(ctx.limits.lookup_keys) {
            skipped.extend(lock_read_rows(ctx, table, chunk, lock).boxed().await?);
        }
        skipped.sort();
        pairs.retain(|pair| skipped.binary_search(&pair.key).is_err());
        Ok(())
    }
}

/// Takes the key locks for a locking clause. Returns the keys of the rows that it skips.
async fn lock_read_rows(
    ctx: &mut ExecCtx<'_>,
    table: &TableDesc,
    rows: &[Key],
    (lock, mark): (RowLock, LockMark),
) -> Result<Vec<Key>> {
    if lock.strength == Strength::Update {
        let skipped = lock_exclusive(ctx, table, rows, lock.wait).await?;
        ctx.txn.kv()?.unlock_discarded(&skipped, mark).await;
        return Ok(skipped);
    }
    let skipped = lock_shared(ctx, table, rows, lock.wait).await?;
    let locked = Vec::from_iter(rows.iter().filter(|row| !skipped.contains(row)).cloned());
    check_unchanged(ctx, &locked).await?;
    // A writer that takes no key locks could still delete the rows.
    let present = ctx.txn.kv()?.require_present(&locked).await.map_err(txn_error)?;
    if present.contains(&false) {
        return Err(unlock_missing(ctx, &locked, changed_error()).await);
    }
    Ok(skipped)
}

fn changed_error() -> SqlError {
    SqlError::retry(Retry::Conflict, "a row changed before it was locked")
}

/// Restarts the statement if a row has changed between its snapshot and its shared key lock. The
/// next attempt has that lock from its start, so only other columns can change then.
pub(crate) async fn check_unchanged(ctx: &mut ExecCtx<'_>, rows: &[Key]) -> Result<()> {
    let start = ctx.txn.first_lock;
    let kv = ctx.txn.kv()?;
    if kv.is_unchanged(rows).await.map_err(txn_error)? {
        return Ok(());
    }
    let is_new = |row: &&Key| start.is_none_or(|start| !kv.may_have_locked(&lock_key(row), start));
    let newly_locked = Vec::from_iter(rows.iter().filter(is_new).cloned());
    match kv.is_unchanged(&newly_locked).await.map_err(txn_error)? {
        true => Ok(()),
        false => Err(unlock_missing(ctx, &newly_locked, changed_error()).await),
    }
}

/// Restarts the statement if one of `rows` is no longer at its key.
pub(crate) async fn check_not_moved(ctx: &mut ExecCtx<'_>, rows: &[Key]) -> Result<()> {
    if missing_rows(ctx.txn.kv()?, rows).await?.is_empty() {
        return Ok(());
    }
    Err(unlock_missing(ctx, rows, changed_error()).await)
}

/// Returns the error for an attempt that `error` ended while it locked `rows`. If the statement
/// runs again in this transaction, first releases its locks on those that no longer exist.
///
/// The next attempt inherits the locks of this one, which saves its place in their queues. But it
/// does not need the key of a row that was deleted or moved, and others would wait for that.
pub(crate) fn unlock_missing<'a>(
    ctx: &'a mut ExecCtx<'_>,
    rows: &'a [Key],
    error: SqlError,
) -> BoxFuture<'a, SqlError> {
    let applies =
        error.retry == Some(Retry::Conflict) && ctx.info.env.dialect.rules().has_postgres_locks;
    let start = ctx.txn.first_attempt.filter(|_| applies);
    let unlock = async move {
        if let Some(start) = start
            && ctx.txn.is_read_committed()?
        {
            let kv = ctx.txn.kv()?;
            let mut keys = missing_rows(kv, rows).await?;
            keys.extend(lock_keys_of(&keys));
            kv.unlock_discarded(&keys, start).await;
        }
        Ok::<(), SqlError>(())
    };
    unlock.map(|unlocked| unlocked.err().unwrap_or(error)).boxed()
}

/// Returns those of `rows` that have no value now. The commit does not repeat this read.
async fn missing_rows(kv: &mut Txn, rows: &[Key]) -> Result<Vec<Key>> {
    // Beyond its limit, a presence read cannot be forgotten.
    if !kv.can_require_present(rows) {
        return Ok(Vec::new());
    }
    let before = kv.savepoint();
    kv.release(before);
    let present = kv.require_present(rows).await.map_err(txn_error)?;
    kv.forget_presence_since(before);
    Ok(rows.iter().zip(present).filter(|it| !it.1).map(|it| it.0.clone()).collect())
}

/// Takes shared key locks on the rows with the keys `rows`. Returns those that it skips.
pub(crate) async fn lock_shared(
    ctx: &mut ExecCtx<'_>,
    table: &TableDesc,
    rows: &[Key],
    wait: LockWait,
) -> Result<Vec<Key>> {
    match try_lock_shared(ctx, rows).await? {
        true => Ok(Vec::new()),
        false => lock_shared_contended(ctx, table, rows, wait).await,
    }
}

/// Whether the shared key locks of `rows` could be taken at once.
pub(crate) async fn try_lock_shared(ctx: &mut ExecCtx<'_>, rows: &[Key]) -> Result<bool> {
    try_lock(ctx, &lock_keys_of(rows), LockStrength::LockShared, Duration::ZERO).await
}

/// The rest of [`lock_shared`], after [`try_lock_shared`] has failed.
pub(crate) async fn lock_shared_contended(
    ctx: &mut ExecCtx<'_>,
    table: &TableDesc,
    rows: &[Key],
    wait: LockWait,
) -> Result<Vec<Key>> {
    let strength = LockStrength::LockShared;
    // An own row lock is stronger, and the holder of the key lock may be waiting for it.
    let (mut wanted, now) = (Vec::new(), ctx.txn.kv()?.lock_mark());
    for row in rows {
        let has_row_lock = ctx.txn.kv()?.may_have_locked(row, now)
            && try_lock(ctx, slice::from_ref(row), strength, Duration::ZERO).await?;
        if !has_row_lock {
            wanted.push(row.clone());
        }
    }
    lock_contended(ctx, table, &wanted, (strength, wait)).await
}

/// Takes exclusive key locks on rows that the transaction has locked. Returns those that it skips.
async fn lock_exclusive(
    ctx: &mut ExecCtx<'_>,
    table: &TableDesc,
    rows: &[Key],
    wait: LockWait,
) -> Result<Vec<Key>> {
    let strength = LockStrength::LockExclusive;
    // A long statement would lose too much work, and might do so again and again.
    let is_short = ctx.txn.locked_keys < ctx.limits.lookup_keys;
    ctx.txn.locked_keys += rows.len();
    let timeout = if wait == LockWait::Block { RELEASE_LAG } else { Duration::ZERO };
    if try_lock(ctx, &lock_keys_of(rows), strength, timeout).await? {
        return Ok(Vec::new());
    }
    let restarts = wait == LockWait::Block && is_short && can_restart(ctx)?;
    let Some(start) = ctx.txn.first_attempt.or(ctx.txn.first_lock).filter(|_| restarts) else {
        return lock_contended(ctx, table, rows, (strength, wait)).await;
    };
    ctx.txn.kv()?.unlock_span(&layout::index_span(table.id, table.primary.id), start).await;
    lock_contended(ctx, table, rows, (strength, wait)).await?;
    let error = SqlError::retry(Retry::Conflict, "a row was locked FOR KEY SHARE");
    Err(unlock_missing(ctx, rows, error).await)
}

/// Whether a conflict only makes the session run the statement again.
pub(crate) fn can_restart(ctx: &mut ExecCtx<'_>) -> Result<bool> {
    Ok(ctx.txn.may_restart && ctx.info.effects.is_repeatable() && ctx.txn.is_read_committed()?)
}

/// Takes the key locks of rows that are about to be deleted or to get another unique key.
pub(crate) async fn lock_for_removal(
    ctx: &mut ExecCtx<'_>,
    table: &TableDesc,
    rows: &[Key],
) -> Result<()> {
    for chunk in rows.chunks(ctx.limits.lookup_keys) {
        lock_exclusive(ctx, table, chunk, LockWait::Block).await?;
    }
    Ok(())
}

/// Whether `keys` could be locked within `timeout`, or at once if that is zero.
async fn try_lock(
    ctx: &mut ExecCtx<'_>,
    keys: &[Key],
    strength: LockStrength,
    timeout: Duration,
) -> Result<bool> {
    ctx.cancel.check()?;
    let wait_policy = if timeout.is_zero() { WaitPolicy::WaitError } else { WaitPolicy::WaitBlock };
    let options = ReadOptions { wait_policy, lock_timeout: timeout, ..ReadOptions::default() };
    match ctx.txn.kv()?.lock_unread(keys, strength, options).await {
        Ok(()) => Ok(true),
        Err(TxnError::LockConflict { .. }) => Ok(false),
        Err(error) => Err(txn_error(error)),
    }
}

/// Takes key locks of which some are held, by the wait policy. Returns the rows that it skips.
async fn lock_contended(
    ctx: &mut ExecCtx<'_>,
    table: &TableDesc,
    rows: &[Key],
    (strength, wait): (LockStrength, LockWait),
) -> Result<Vec<Key>> {
    let mut skipped = Vec::new();
    if wait != LockWait::Skip {
        let (keys, options) = (lock_keys_of(rows), ctx.txn.options(wait));
        let locked = ctx.txn.kv()?.lock_unread(&keys, strength, options).await;
        return locked.map(|()| skipped).map_err(|error| read_error(error, table));
    }
    for row in rows {
        if !try_lock(ctx, &[lock_key(row)], strength, Duration::ZERO).await? {
            skipped.push(row.clone());
        }
    }
    Ok(skipped)
}
