//! A statement's view of its transaction: locking reads and buffered writes.

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;
use crdb_keys::Key;
use crdb_kv::{CommitOutcome, LockMark, ReadOptions, TxnError};
use crdb_proto::kv::{Isolation, Response, WaitPolicy, response};
use crdb_sql_catalog::TableDesc;
use crdb_sql_plan::physical::{LockWait, RowLock, Work};
use crdb_sql_runtime::activity::{CancelFlag, WriteFlag};
use crdb_sql_runtime::kv::{Batch, Reply, txn_error};
use crdb_sql_runtime::stale_tables::MissingStatistics;
use crdb_value::{Result, SqlError, SqlState};

use super::coroutine::BorrowedTxn;

/// The operations that a statement may perform on its transaction.
pub struct StatementTxn<'a> {
    access: TxnAccess<'a>,
    /// Whether this is the only statement of its transaction. The check that a new key is absent
    /// can then be left to the commit.
    pub autocommit: bool,
    /// Whether plain reads also lock their rows, because the statement keeps conflicting with
    /// writers.
    pub locks_reads: bool,
    /// Whether the session can still run the statement again after a conflict, and prefers that to
    /// a wait that may deadlock.
    pub may_restart: bool,
    /// The start of the locks of the statement's first attempt, which later attempts still hold.
    pub first_attempt: Option<LockMark>,
    /// The start of this attempt's locks, unless other statements may run before it ends.
    pub(super) first_lock: Option<LockMark>,
    /// The number of exclusive key locks that the statement has asked for.
    pub(super) locked_keys: usize,
    /// Whether the commit validates reads even under READ COMMITTED.
    pub(super) validates_reads: bool,
    /// See [`ReadOptions::allows_phantoms`].
    pub(super) allows_phantoms: bool,
    /// Whether an enclosing statement is still reading its snapshot.
    is_nested: bool,
    /// The inserted key that made the last write fail, because it exists.
    pub(super) duplicate: Option<Key>,
    /// The keys that the current batch of an insert has locked, found absent, and not written yet.
    pub(super) locked_absent: BTreeSet<Key>,
    /// The reads that the profile has not counted yet, if there is one.
    pub(super) work: Option<Work>,
    /// The number of rows that the statement has read.
    pub(super) rows_read: u64,
    /// Reported while the statement runs, because one with a bad plan may never end.
    pub(super) missing_statistics: Option<MissingStatistics<'a>>,
    lock_timeout: Duration,
}

/// A statement's access to its KV transaction.
enum TxnAccess<'a> {
    /// Exclusive access until the statement ends.
    Exclusive(&'a mut crdb_kv::Txn),
    /// A coroutine's access, which ends whenever it pauses.
    Borrowed(Box<BorrowedTxn>),
}

/// The result so far of checking that inserted keys are absent.
#[must_use]
pub enum NewKeys {
    Accepted,
    Exists(Key),
}

/// The result of a lookup of several keys.
#[must_use]
pub(super) enum LookupResult {
    Found(Reply),
    /// The rows exceed the byte budget. The value is the size of the largest one seen.
    OverBudget(usize),
}

impl<'a> StatementTxn<'a> {
    pub fn new(kv: &'a mut crdb_kv::Txn, autocommit: bool, lock_timeout: Duration) -> Self {
        Self {
            first_attempt: None,
            first_lock: Some(kv.lock_mark()),
            may_restart: false,
            locked_keys: 0,
            access: TxnAccess::Exclusive(kv),
            autocommit,
            locks_reads: false,
            validates_reads: false,
            allows_phantoms: false,
            is_nested: false,
            duplicate: None,
            locked_absent: BTreeSet::new(),
            work: None,
            rows_read: 0,
            missing_statistics: None,
            lock_timeout,
        }
    }

    /// Creates the view for a coroutine.
    pub fn borrowed(borrowed: BorrowedTxn, lock_timeout: Duration) -> Self {
        Self {
            first_attempt: None,
            first_lock: None,
            may_restart: false,
            locked_keys: 0,
            access: TxnAccess::Borrowed(Box::new(borrowed)),
            autocommit: false,
            locks_reads: false,
            validates_reads: false,
            allows_phantoms: false,
            is_nested: false,
            duplicate: None,
            locked_absent: BTreeSet::new(),
            work: None,
            rows_read: 0,
            missing_statistics: None,
            lock_timeout,
        }
    }

    /// Returns the view for a nested statement, if this one is a coroutine.
    pub(super) fn lend<'b>(&mut self) -> Option<StatementTxn<'b>> {
        let borrowed = self.as_borrowed()?.lend();
        Some(StatementTxn {
            is_nested: true,
            ..StatementTxn::borrowed(borrowed, self.lock_timeout)
        })
    }

    /// Returns the borrowed transaction if the statement is a coroutine.
    pub(super) fn as_borrowed(&mut self) -> Option<&mut BorrowedTxn> {
        match &mut self.access {
            TxnAccess::Exclusive(_) => None,
            TxnAccess::Borrowed(borrowed) => Some(borrowed),
        }
    }

    pub(super) fn kv(&mut self) -> Result<&mut crdb_kv::Txn> {
        match &mut self.access {
            TxnAccess::Exclusive(kv) => Ok(kv),
            TxnAccess::Borrowed(borrowed) => borrowed.txn(),
        }
    }

    /// Reads rows without an explicit lock. Waits for the intents of other transactions.
    pub async fn read(&mut self, mut batch: Batch) -> Result<Reply> {
        if self.locks_reads {
            batch.lock_reads();
        }
        let options = self.options(LockWait::Block);
        let responses = self.kv()?.read(batch.into_requests(), options).await.map_err(txn_error)?;
        Ok(self.count(responses))
    }

    fn count(&mut self, responses: Vec<Response>) -> Reply {
        let rows = responses.iter().map(|it| match &it.kind {
            Some(response::Kind::Get(get)) => u64::from(get.value.is_some()),
            Some(response::Kind::Scan(scan)) => scan
                .program
                .as_ref()
                .map_or(scan.count.max(scan.rows.len() as u64), |it| it.rows_read),
            _ => 0,
        });
        let rows_read = rows.sum();
        self.rows_read += rows_read;
        if let Some(missing) = self.missing_statistics.take_if(|it| self.rows_read >= it.after) {
            missing.report();
        }
        if let Some(work) = &mut self.work {
            work.add(Work { rows_read, round_trips: 1, spilled_bytes: 0 });
        }
        Reply { responses }
    }

    /// Prefetches a batch for a later [`Self::read`], or with a `budget` for a later
    /// [`Self::look_up`]. Returns whether the prefetch was started.
    pub(super) fn read_ahead(&mut self, batch: Batch, budget: Option<usize>) -> Result<bool> {
        let budget_bytes = budget.unwrap_or(0) as u64;
        let options = ReadOptions { budget_bytes, ..self.options(LockWait::Block) };
        Ok(!self.locks_reads && self.kv()?.read_ahead(batch.into_requests(), options))
    }

    /// Reads a batch that locks its keys as `lock` specifies.
    pub(crate) async fn read_locking(
        &mut self,
        batch: Batch,
        lock: Option<RowLock>,
        table: &TableDesc,
    ) -> Result<Reply> {
        let Some(lock) = lock else { return self.read(batch).await };
        let options = self.options(lock.wait);
        let read = self.kv()?.read(batch.into_requests(), options).await;
        Ok(self.count(read.map_err(|error| read_error(error, table))?))
    }

    /// Like [`Self::read_locking`], for a batch whose rows may total at most `budget` bytes.
    pub(super) async fn look_up(
        &mut self,
        mut batch: Batch,
        lock: Option<RowLock>,
        table: &TableDesc,
        budget: usize,
    ) -> Result<LookupResult> {
        if lock.is_none() && self.locks_reads {
            batch.lock_reads();
        }
        let wait = lock.map_or(LockWait::Block, |lock| lock.wait);
        let options = ReadOptions { budget_bytes: budget as u64, ..self.options(wait) };
        match self.kv()?.read(batch.into_requests(), options).await {
            Ok(responses) => Ok(LookupResult::Found(self.count(responses))),
            Err(TxnError::OverBudget { largest }) => Ok(LookupResult::OverBudget(largest)),
            Err(error) => Err(read_error(error, table)),
        }
    }

    pub(super) fn options(&self, wait: LockWait) -> ReadOptions {
        let wait_policy = match wait {
            LockWait::Block => WaitPolicy::WaitBlock,
            LockWait::Fail => WaitPolicy::WaitError,
            LockWait::Skip => WaitPolicy::WaitSkip,
        };
        ReadOptions {
            wait_policy,
            lock_timeout: self.lock_timeout,
            validate: self.validates_reads,
            allows_phantoms: self.allows_phantoms && !self.locks_reads,
            ..ReadOptions::default()
        }
    }

    /// Returns the KV transaction and the lock timeout, for advisory locks.
    pub(super) fn for_advisory_lock(&mut self) -> Result<(&mut crdb_kv::Txn, Duration)> {
        let timeout = self.lock_timeout;
        Ok((self.kv()?, timeout))
    }

    /// Whether the transaction runs under READ COMMITTED.
    pub(super) fn is_read_committed(&mut self) -> Result<bool> {
        Ok(self.kv()?.options().isolation == Isolation::ReadCommitted)
    }

    /// Takes a new snapshot under READ COMMITTED. Call it only after the statement's query has
    /// ended.
    pub(super) fn renew_snapshot(&mut self) -> Result<()> {
        if !self.is_nested {
            self.kv()?.begin_statement();
        }
        Ok(())
    }

    /// Flushes the full buffer for a write other than an insert.
    async fn make_room(&mut self) -> Result<()> {
        let flushed = self.kv()?.flush().await;
        if let Err(TxnError::Duplicate { key, .. }) = &flushed {
            self.duplicate = Some(key.clone());
        }
        flushed.map_err(txn_error)
    }

    /// Writes a row.
    pub async fn put(&mut self, key: Key, value: Bytes) -> Result<()> {
        self.locked_absent.remove(&key);
        loop {
            match self.kv()?.put(key.clone(), value.clone()) {
                Err(TxnError::BufferFull) => self.make_room().await?,
                result => return result.map_err(txn_error),
            }
        }
    }

    /// Deletes a row.
    pub async fn delete(&mut self, key: Key) -> Result<()> {
        loop {
            match self.kv()?.delete(key.clone()) {
                Err(TxnError::BufferFull) => self.make_room().await?,
                result => return result.map_err(txn_error),
            }
        }
    }

    /// Writes a row whose key must not exist. If the buffer is full it is flushed first, which may
    /// report an earlier key as a duplicate.
    pub async fn insert(&mut self, key: Key, value: Bytes) -> Result<NewKeys> {
        self.locked_absent.remove(&key);
        loop {
            let result = match self.kv()?.insert(key.clone(), value.clone()) {
                Err(TxnError::BufferFull) => match self.kv()?.flush().await {
                    Ok(()) => continue,
                    Err(error) => Err(error),
                },
                result => result,
            };
            return match result {
                Ok(()) => Ok(NewKeys::Accepted),
                Err(TxnError::Duplicate { key, .. }) => Ok(NewKeys::Exists(key)),
                Err(error) => Err(txn_error(error)),
            };
        }
    }

    /// See [`crdb_kv::Txn::has_intents`].
    pub(crate) fn has_intents(&mut self) -> Result<bool> {
        Ok(self.kv()?.has_intents())
    }

    /// Sends the buffered writes.
    pub async fn flush(&mut self) -> Result<NewKeys> {
        match self.kv()?.flush().await {
            Err(TxnError::Duplicate { key, .. }) => Ok(NewKeys::Exists(key)),
            result => result.map(|()| NewKeys::Accepted).map_err(txn_error),
        }
    }

    /// Commits the transaction of an autocommit statement.
    pub async fn commit(&mut self, flag: &WriteFlag, cancel: &CancelFlag) -> Result<NewKeys> {
        match commit(self.kv()?, flag, cancel).await? {
            Ok(()) => Ok(NewKeys::Accepted),
            Err(TxnError::Duplicate { key, .. }) => Ok(NewKeys::Exists(key)),
            Err(error) => Err(txn_error(error)),
        }
    }
}

/// Converts a failed read of `table` into a SQL error.
pub(super) fn read_error(error: TxnError, table: &TableDesc) -> SqlError {
    match error {
        TxnError::LockConflict { timed_out: false, .. } => SqlError::new(
            SqlState::LOCK_NOT_AVAILABLE,
            format!("could not obtain lock on row in relation \"{}\"", table.name),
        ),
        error => txn_error(error),
    }
}

/// Commits a transaction. `flag` is raised while a request in flight may commit it, but not while
/// it waits for locks. The outer error means that the statement was cancelled before the commit.
pub async fn commit(
    kv: &mut crdb_kv::Txn,
    flag: &WriteFlag,
    cancel: &CancelFlag,
) -> Result<std::result::Result<(), TxnError>> {
    loop {
        cancel.check()?;
        // From here on, the commit decides the outcome of the statement.
        let guard = kv.has_writes().then(|| flag.raise());
        let outcome = kv.try_commit().await;
        drop(guard);
        let locked = match outcome {
            Ok(CommitOutcome::Committed(_)) => return Ok(Ok(())),
            Ok(CommitOutcome::Blocked) => {
                // A cancellation that arrived while the flag was raised did not drop this future,
                // so check before waiting.
                cancel.check()?;
                kv.lock_writes().await
            }
            Err(error) => Err(error),
        };
        if let Err(error) = locked {
            return Ok(Err(error));
        }
    }
}
