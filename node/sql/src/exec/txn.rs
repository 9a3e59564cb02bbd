//! The transaction as one statement uses it: reads with locks, and writes into its buffer.

use std::time::Duration;

use bytes::Bytes;
use crdb_keys::Key;
use crdb_kv::{CommitOutcome, ReadOptions, TxnError};
use crdb_proto::kv::{LockStrength, WaitPolicy};
use crdb_value::{Result, SqlError, SqlState};

use super::cursor::Lent;
use crate::activity::{CancelFlag, WriteFlag};
use crate::catalog::TableDesc;
use crate::kv::{Batch, Reply, txn_error};
use crate::plan::{LockWait, RowLock};

/// What a statement may do with the transaction it belongs to.
pub(crate) struct StatementTxn<'a> {
    held: Held<'a>,
    /// The statement is all there is in its transaction, which commits with it: whether a new key
    /// exists already may be left to the commit.
    pub(crate) alone: bool,
    /// Plain reads lock their rows too, because the statement keeps losing to writers of them.
    pub(crate) locks_reads: bool,
    lock_timeout: Duration,
}

/// How a statement has its transaction.
enum Held<'a> {
    /// Until it ends.
    Borrowed(&'a mut crdb_kv::Txn),
    /// Others use it between two batches of rows.
    Lent(Box<Lent>),
}

/// What is known so far of the keys that must be new.
#[must_use]
pub(crate) enum NewKeys {
    Accepted,
    Exists(Key),
}

/// What came of a look-up of several keys.
#[must_use]
pub(super) enum Looked {
    Found(Reply),
    /// The rows are more than the budget, and one of them has so many bytes.
    OverBudget(usize),
}

/// How strong a lock is at the leaseholder.
pub(super) fn strength(lock: Option<RowLock>) -> LockStrength {
    match lock {
        None => LockStrength::LockNone,
        Some(lock) if lock.exclusive => LockStrength::LockExclusive,
        Some(_) => LockStrength::LockShared,
    }
}

impl<'a> StatementTxn<'a> {
    pub(crate) fn new(kv: &'a mut crdb_kv::Txn, alone: bool, lock_timeout: Duration) -> Self {
        Self { held: Held::Borrowed(kv), alone, locks_reads: false, lock_timeout }
    }

    /// For a query that runs piece by piece.
    pub(super) fn lent(lent: Lent, lock_timeout: Duration) -> Self {
        Self { held: Held::Lent(Box::new(lent)), alone: false, locks_reads: false, lock_timeout }
    }

    /// The other way round.
    pub(super) fn as_lent(&mut self) -> Option<&mut Lent> {
        match &mut self.held {
            Held::Borrowed(_) => None,
            Held::Lent(lent) => Some(lent),
        }
    }

    fn kv(&mut self) -> Result<&mut crdb_kv::Txn> {
        match &mut self.held {
            Held::Borrowed(kv) => Ok(kv),
            Held::Lent(lent) => lent.txn(),
        }
    }

    /// Reads rows that the statement does not ask to lock; intents of others are waited for.
    pub(crate) async fn read(&mut self, mut batch: Batch) -> Result<Reply> {
        if self.locks_reads {
            batch.lock_reads();
        }
        let options = self.options(LockWait::Block);
        let responses = self.kv()?.read(batch.into_requests(), options).await.map_err(txn_error)?;
        Ok(Reply { responses })
    }

    /// Says what [`Self::read`], or with a `budget` [`Self::look_up`], will most likely be asked
    /// soon; returns whether it is sent now.
    pub(super) fn read_ahead(&mut self, batch: Batch, budget: Option<usize>) -> Result<bool> {
        let budget_bytes = budget.unwrap_or(0) as u64;
        let options = ReadOptions { budget_bytes, ..self.options(LockWait::Block) };
        Ok(!self.locks_reads && self.kv()?.read_ahead(batch.into_requests(), options))
    }

    /// Reads rows of a table whose keys the batch locks as `lock` says.
    pub(crate) async fn read_locking(
        &mut self,
        batch: Batch,
        lock: Option<RowLock>,
        table: &TableDesc,
    ) -> Result<Reply> {
        let Some(lock) = lock else { return self.read(batch).await };
        let options = self.options(lock.wait);
        let read = self.kv()?.read(batch.into_requests(), options).await;
        Ok(Reply { responses: read.map_err(|error| read_error(error, table))? })
    }

    /// The same for several gets, whose rows should be no more than `budget` bytes.
    pub(super) async fn look_up(
        &mut self,
        mut batch: Batch,
        lock: Option<RowLock>,
        table: &TableDesc,
        budget: usize,
    ) -> Result<Looked> {
        if lock.is_none() && self.locks_reads {
            batch.lock_reads();
        }
        let wait = lock.map_or(LockWait::Block, |lock| lock.wait);
        let options = ReadOptions { budget_bytes: budget as u64, ..self.options(wait) };
        match self.kv()?.read(batch.into_requests(), options).await {
            Ok(responses) => Ok(Looked::Found(Reply { responses })),
            Err(TxnError::OverBudget { largest }) => Ok(Looked::OverBudget(largest)),
            Err(error) => Err(read_error(error, table)),
        }
    }

    fn options(&self, wait: LockWait) -> ReadOptions {
        let wait_policy = match wait {
            LockWait::Block => WaitPolicy::WaitBlock,
            LockWait::Fail => WaitPolicy::WaitError,
            LockWait::Skip => WaitPolicy::WaitSkip,
        };
        ReadOptions { wait_policy, lock_timeout: self.lock_timeout, ..ReadOptions::default() }
    }

    /// Locks a key that holds no row, by an intent, which a new leaseholder finds as well. False if
    /// another transaction has the lock and `wait` says not to wait.
    pub(super) async fn lock_durably(&mut self, key: Key, wait: LockWait) -> Result<bool> {
        let mut batch = Batch::new();
        batch.get_locked(key.clone(), LockStrength::LockExclusive, true);
        let options = self.options(wait);
        match self.kv()?.read(batch.into_requests(), options).await {
            Err(TxnError::LockConflict { timed_out: false, .. }) => return Ok(false),
            read => read.map_err(txn_error)?,
        };
        self.delete(key).await?;
        self.kv()?.flush().await.map_err(txn_error)?;
        Ok(true)
    }

    /// Writes a row.
    pub(crate) async fn put(&mut self, key: Key, value: Bytes) -> Result<()> {
        loop {
            match self.kv()?.put(key.clone(), value.clone()) {
                Err(TxnError::BufferFull) => self.kv()?.flush().await.map_err(txn_error)?,
                result => return result.map_err(txn_error),
            }
        }
    }

    /// Deletes a row.
    pub(crate) async fn delete(&mut self, key: Key) -> Result<()> {
        loop {
            match self.kv()?.delete(key.clone()) {
                Err(TxnError::BufferFull) => self.kv()?.flush().await.map_err(txn_error)?,
                result => return result.map_err(txn_error),
            }
        }
    }

    /// Writes a row whose key must not exist. A full buffer is sent first, which may find an
    /// earlier key.
    pub(crate) async fn insert(&mut self, key: Key, value: Bytes) -> Result<NewKeys> {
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
    pub(crate) async fn flush(&mut self) -> Result<NewKeys> {
        match self.kv()?.flush().await {
            Err(TxnError::Duplicate { key, .. }) => Ok(NewKeys::Exists(key)),
            result => result.map(|()| NewKeys::Accepted).map_err(txn_error),
        }
    }

    /// Commits the transaction of a statement that is alone in it.
    pub(crate) async fn commit(
        &mut self,
        flag: &WriteFlag,
        cancel: &CancelFlag,
    ) -> Result<NewKeys> {
        match commit(self.kv()?, flag, cancel).await? {
            Ok(()) => Ok(NewKeys::Accepted),
            Err(TxnError::Duplicate { key, .. }) => Ok(NewKeys::Exists(key)),
            Err(error) => Err(txn_error(error)),
        }
    }
}

/// What a failed read of a table means to its statement.
fn read_error(error: TxnError, table: &TableDesc) -> SqlError {
    match error {
        TxnError::LockConflict { timed_out: false, .. } => SqlError::new(
            SqlState::LOCK_NOT_AVAILABLE,
            format!("could not obtain lock on row in relation \"{}\"", table.name),
        ),
        error => txn_error(error),
    }
}

/// Commits. `flag` is raised while what is sent may take effect, but not while the transaction
/// waits for the locks of others. The outer error is that of a statement cancelled before its
/// commit.
pub(crate) async fn commit(
    kv: &mut crdb_kv::Txn,
    flag: &WriteFlag,
    cancel: &CancelFlag,
) -> Result<std::result::Result<(), TxnError>> {
    loop {
        cancel.check()?;
        // From here on the fate of the statement is the commit's.
        let guard = kv.has_writes().then(|| flag.raise());
        let outcome = kv.try_commit().await;
        drop(guard);
        let locked = match outcome {
            Ok(CommitOutcome::Committed(_)) => return Ok(Ok(())),
            Ok(CommitOutcome::Blocked) => {
                // Nobody is there to end the wait of a statement that was to stop while the flag
                // was up.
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
