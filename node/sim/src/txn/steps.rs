//! The randomly drawn statements of a transaction, and the recording of their results.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use crdb_kv::{ReadOptions, RetryCause, TxnError};
use crdb_proto::kv::{
    GetRequest, LockStrength, Request, Response, ScanRequest, WaitPolicy, request, response,
};

use super::foreign_key::{self, SPARE};
use super::log::{KeyId, Kind, Read};
use super::work::{ActiveTxn, Job, TxnFailure, number};
use crate::rng::Rng;
use crate::time::MS;

/// The maximum number of attempts at a statement under READ COMMITTED.
const STATEMENT_TRIES: usize = 3;

#[derive(Clone, Copy, Debug)]
enum Statement {
    Get,
    Scan,
    Write,
    Update,
    Flush,
    Savepoint,
    RollbackToSavepoint,
    /// Flushes writes and then rolls them back to a savepoint.
    FlushAndRollBack,
    Pause,
    /// Writes a child if a presence read finds its parent.
    InsertChild,
    /// Writes a parent, which may exist.
    UpsertParent,
    /// Deletes a parent and its children.
    DeleteParent,
}

impl Statement {
    /// Draws a statement that keeps the foreign key.
    fn draw_for_foreign_key(rng: &mut Rng) -> Self {
        match rng.index(100) {
            0..30 => Self::InsertChild,
            30..50 => Self::UpsertParent,
            50..68 => Self::DeleteParent,
            68..74 => Self::Get,
            74..80 => Self::Scan,
            80..85 => Self::Pause,
            85..90 => Self::Flush,
            90..95 => Self::Savepoint,
            _ => Self::RollbackToSavepoint,
        }
    }
}

impl Job {
    pub(super) async fn steps(&self, active: &mut ActiveTxn) -> Result<(), TxnFailure> {
        let steps = self.draw(|rng, mix| 1 + rng.index(mix.steps));
        let read_only = active.txn.options().read_only;
        for _ in 0..steps {
            let step = self.draw(|rng, mix| match rng.index(100) {
                _ if mix.foreign_key => Statement::draw_for_foreign_key(rng),
                0..30 => Statement::Get,
                30..45 => Statement::Scan,
                45..50 if !read_only && (mix.cancel > 0 || rng.chance(30)) => {
                    Statement::FlushAndRollBack
                }
                45..50 => Statement::Pause,
                50..70 if !read_only => Statement::Update,
                70..90 if !read_only => Statement::Write,
                90..95 if !read_only && rng.chance(mix.flush) => Statement::Flush,
                95..98 if !read_only && rng.chance(mix.savepoint) => Statement::Savepoint,
                98.. if !read_only => Statement::RollbackToSavepoint,
                _ => Statement::Get,
            });
            self.statement(active, step).await?;
        }
        // The commit would add a put of any key to a transaction that only deletes.
        if self.mix.foreign_key && active.own.values().all(Option::is_none) {
            self.put(active, SPARE).await?;
        }
        Ok(())
    }

    /// Runs one statement. Under READ COMMITTED it is retried after a retryable error.
    async fn statement(&self, active: &mut ActiveTxn, step: Statement) -> Result<(), TxnFailure> {
        for _ in 0..STATEMENT_TRIES {
            active.txn.begin_statement();
            if active.kind == Kind::ReadCommitted {
                active.statement = self.runtime.now();
            }
            let start = (active.kind == Kind::ReadCommitted)
                .then(|| (active.txn.savepoint(), active.own.clone()));
            let attempt = active.attempt;
            let reads = self.log.lock().with(attempt, |attempt| attempt.reads.len());
            let outcome = self.step(active, step).await;
            self.runtime.trace(|| {
                format!("transaction {attempt}: {step:?} {outcome:?}, own {:?}", active.own)
            });
            match (outcome, start) {
                (Err(TxnFailure::Txn(error @ TxnError::Retry { .. })), Some((savepoint, own)))
                    if error.may_continue() =>
                {
                    if self.mix.foreign_key {
                        active.txn.undo_statement(savepoint).await?;
                        self.unlock_reads(active, reads);
                    } else {
                        active.txn.rollback_to(savepoint).await?;
                    }
                    active.own = own;
                }
                (outcome, _) => return outcome,
            }
        }
        Err(TxnFailure::Txn(TxnError::Retry { cause: RetryCause::WriteTooOld }))
    }

    async fn step(&self, active: &mut ActiveTxn, step: Statement) -> Result<(), TxnFailure> {
        match step {
            Statement::Get => {
                let count = self.draw(|rng, _| 1 + rng.index(3));
                let keys: Vec<KeyId> = (0..count).map(|_| self.any_key(active)).collect();
                let lock = self.lock(active);
                self.get(active, &keys, lock).await.map(drop)
            }
            Statement::Scan => self.scan(active).await,
            Statement::Write => {
                let key = self.any_key(active);
                match self.draw(|rng, _| rng.index(10)) {
                    0..3 => self.delete(active, key).await,
                    3..5 => self.insert(active, key).await,
                    _ => self.put(active, key).await,
                }
            }
            Statement::Update => {
                let key = self.any_key(active);
                let lock = self.lock(active);
                self.get(active, &[key], lock).await?;
                self.put(active, key).await
            }
            Statement::Flush => match self.unless_cancelled(active.txn.flush()).await? {
                Some(()) => Ok(()),
                // The statement was cancelled, and there is no savepoint to roll back to.
                None if active.saves.is_empty() => {
                    Err(TxnFailure::Txn(TxnError::Cancelled { what: "a statement" }))
                }
                None => self.rollback_to_savepoint(active).await,
            },
            Statement::Savepoint => {
                self.set_savepoint(active);
                Ok(())
            }
            Statement::RollbackToSavepoint => self.rollback_to_savepoint(active).await,
            Statement::FlushAndRollBack => {
                self.set_savepoint(active);
                for _ in 0..self.draw(|rng, _| 1 + rng.index(4)) {
                    let key = self.any_key(active);
                    self.put(active, key).await?;
                }
                self.unless_cancelled(active.txn.flush()).await?;
                self.rollback_to_savepoint(active).await
            }
            Statement::Pause => {
                let pause = self.draw(|rng, _| rng.within(0..300 * MS));
                self.runtime.sleep(pause).await;
                Ok(())
            }
            Statement::InsertChild => self.insert_child(active).await,
            Statement::UpsertParent => {
                let parent = self.draw(|rng, _| foreign_key::any_parent(rng));
                let lock = self.lock(active);
                self.get(active, &[parent], lock).await?;
                self.put(active, parent).await
            }
            Statement::DeleteParent => self.delete_parent(active).await,
        }
    }

    async fn insert_child(&self, active: &mut ActiveTxn) -> Result<(), TxnFailure> {
        let child = self.draw(|rng, _| foreign_key::any_child(rng));
        let parent = [self.keys.key(foreign_key::parent_of(child))];
        if active.txn.require_present(&parent).await? == [true] {
            self.put(active, child).await?;
        }
        Ok(())
    }

    async fn delete_parent(&self, active: &mut ActiveTxn) -> Result<(), TxnFailure> {
        let parent = self.draw(|rng, _| foreign_key::any_parent(rng));
        let children = foreign_key::children_of(parent);
        let options = ReadOptions { validate: true, ..ReadOptions::default() };
        let values = self.read(active, &children, LockStrength::LockNone, false, options).await?;
        for (child, value) in children.into_iter().zip(values) {
            if value.is_some() {
                self.delete(active, child).await?;
            }
        }
        self.delete(active, parent).await
    }

    async fn delete(&self, active: &mut ActiveTxn, key: KeyId) -> Result<(), TxnFailure> {
        if active.txn.delete(self.keys.key(key)) == Err(TxnError::BufferFull) {
            self.flush(active).await?;
            active.txn.delete(self.keys.key(key))?;
        }
        active.own.insert(key, None);
        Ok(())
    }

    fn set_savepoint(&self, active: &mut ActiveTxn) {
        let mut reads = 0;
        self.log.lock().with(active.attempt, |attempt| reads = attempt.reads.len());
        active.saves.push((active.txn.savepoint(), active.own.clone(), reads));
    }

    /// Rolls back to the latest savepoint, if there is one.
    async fn rollback_to_savepoint(&self, active: &mut ActiveTxn) -> Result<(), TxnFailure> {
        let Some((savepoint, own, reads)) = active.saves.pop() else { return Ok(()) };
        active.txn.rollback_to(savepoint).await?;
        active.txn.forget_presence_since(savepoint);
        active.txn.unlock_since(savepoint).await;
        self.unlock_reads(active, reads);
        active.own = own;
        Ok(())
    }

    /// Logs that the commit need not validate the locking reads after the first `reads`.
    fn unlock_reads(&self, active: &ActiveTxn, reads: usize) {
        self.log.lock().with(active.attempt, |attempt| {
            attempt.reads.iter_mut().skip(reads).for_each(|read| read.locked = false);
        });
    }

    /// Picks a random key, from the transaction's own group unless transactions may span groups.
    fn any_key(&self, active: &ActiveTxn) -> KeyId {
        let any = self.draw(|rng, _| rng.index(self.keys.general()));
        if self.mix.across {
            return any;
        }
        let (start, end) = self.group(active.attempt as u64);
        self.draw(|rng, _| rng.pick(&self.keys.within(&start, &end))).unwrap_or(any)
    }

    fn lock(&self, active: &ActiveTxn) -> LockStrength {
        if active.txn.options().read_only {
            return LockStrength::LockNone;
        }
        self.draw(|rng, mix| match rng.chance(mix.locking) {
            false => LockStrength::LockNone,
            true if rng.chance(25) => LockStrength::LockShared,
            true => LockStrength::LockExclusive,
        })
    }

    pub(super) async fn put(&self, active: &mut ActiveTxn, key: KeyId) -> Result<(), TxnFailure> {
        let value = self.unique_value(active.attempt);
        self.write(active, key, value, None).await
    }

    /// Buffers a write, and flushes first if the buffer is full.
    pub(super) async fn write(
        &self,
        active: &mut ActiveTxn,
        key: KeyId,
        value: u64,
        balance: Option<i64>,
    ) -> Result<(), TxnFailure> {
        let text = self.value(value, balance);
        if active.txn.put(self.keys.key(key), text.clone()) == Err(TxnError::BufferFull) {
            self.flush(active).await?;
            active.txn.put(self.keys.key(key), text)?;
        }
        active.own.insert(key, Some(value));
        Ok(())
    }

    /// Flushes the buffered writes. If the flush is cancelled, the statement fails.
    async fn flush(&self, active: &mut ActiveTxn) -> Result<(), TxnFailure> {
        let done = self.unless_cancelled(active.txn.flush()).await?;
        done.ok_or(TxnFailure::Txn(TxnError::Cancelled { what: "a statement" }))
    }

    async fn insert(&self, active: &mut ActiveTxn, key: KeyId) -> Result<(), TxnFailure> {
        let value = self.unique_value(active.attempt);
        let own = active.own.get(&key).copied().flatten();
        let text = self.value(value, None);
        let mut outcome = active.txn.insert(self.keys.key(key), text.clone());
        if outcome == Err(TxnError::BufferFull) {
            self.flush(active).await?;
            outcome = active.txn.insert(self.keys.key(key), text);
        }
        match outcome {
            // The transaction's earlier write was already flushed, so the duplicate must be
            // detected by the commit at the latest.
            Ok(()) if own.is_some() => {
                active.over.push((key, value));
                active.own.insert(key, Some(value));
                Ok(())
            }
            Ok(()) => {
                // An insert over the transaction's own deletion does not require the key to be
                // absent.
                if active.own.insert(key, Some(value)).is_none() {
                    self.log.lock().with(active.attempt, |of| of.inserted.insert(value));
                }
                Ok(())
            }
            Err(TxnError::Duplicate { actual, .. }) if own == Some(number(&actual)?) => Ok(()),
            Err(error) => Err(error.into()),
        }
    }

    fn read_options(&self, lock: LockStrength, wait_skip: bool) -> ReadOptions {
        self.draw(|rng, mix| ReadOptions {
            wait_policy: match rng.index(20) {
                0 => WaitPolicy::WaitError,
                1 if wait_skip && lock != LockStrength::LockNone => WaitPolicy::WaitSkip,
                _ => WaitPolicy::WaitBlock,
            },
            lock_timeout: Duration::from_millis(if rng.chance(10) { 200 } else { 0 }),
            allows_phantoms: mix.foreign_key,
            ..ReadOptions::default()
        })
    }

    /// Runs a read. Some jobs prefetch it first, and some prefetch it again afterwards, to check
    /// that a prefetched result is never returned stale.
    async fn read_now(
        &self,
        active: &mut ActiveTxn,
        requests: Vec<Request>,
        options: ReadOptions,
    ) -> Result<Vec<Response>, TxnError> {
        // As with the other workload options, about half of the runs do not use this.
        let ahead = self.mix.steps.is_multiple_of(2).then_some(self.op % 4);
        if ahead == Some(1) {
            active.txn.read_ahead(requests.clone(), options);
        }
        let responses = active.txn.read(requests.clone(), options).await?;
        if ahead == Some(3) {
            active.txn.read_ahead(requests, options);
        }
        Ok(responses)
    }

    /// Reads keys and records the results.
    pub(super) async fn get(
        &self,
        active: &mut ActiveTxn,
        keys: &[KeyId],
        lock: LockStrength,
    ) -> Result<Vec<Option<Bytes>>, TxnFailure> {
        let lock_absent = self.draw(|rng, _| rng.chance(50));
        let options = self.read_options(lock, false);
        self.read(active, keys, lock, lock_absent, options).await
    }

    pub(super) async fn read(
        &self,
        active: &mut ActiveTxn,
        keys: &[KeyId],
        lock: LockStrength,
        lock_absent: bool,
        options: ReadOptions,
    ) -> Result<Vec<Option<Bytes>>, TxnFailure> {
        let get = |key: &KeyId| {
            let key = self.keys.key(*key);
            let get = GetRequest { key, lock: lock.into(), lock_absent, ..Default::default() };
            Request { kind: Some(request::Kind::Get(get)) }
        };
        let requests = keys.iter().map(get).collect();
        let answer = self.unless_cancelled(self.read_now(active, requests, options)).await?;
        let responses = answer.ok_or(TxnError::Cancelled { what: "a read" })?;
        let mut values = Vec::new();
        for (key, response) in keys.iter().zip(responses) {
            let Some(response::Kind::Get(get)) = response.kind else {
                return Err(TxnFailure::Violation("a get has a response of another kind".into()));
            };
            let value = get.value.as_ref().map(number).transpose()?;
            // An absent key is locked only on request.
            let locked = lock != LockStrength::LockNone && (lock_absent || value.is_some());
            self.record_read(active, *key, value, locked)?;
            values.push(get.value);
        }
        Ok(values)
    }

    /// Checks a read against the transaction's own writes, or records it for the final check.
    fn record_read(
        &self,
        active: &ActiveTxn,
        key: KeyId,
        value: Option<u64>,
        locked: bool,
    ) -> Result<(), TxnFailure> {
        if let Some(own) = active.own.get(&key) {
            if *own == value {
                return Ok(());
            }
            let key = crdb_keys::pretty::Pretty(&self.keys.key(key)).to_string();
            // A transaction's intents may be removed before it learns that it was aborted.
            let lost = format!("it wrote {own:?} to {key} and read {value:?} there");
            self.log.lock().with(active.attempt, |attempt| attempt.lost_own = Some(lost));
            return Ok(());
        }
        let at = active
            .txn
            .read_timestamp()
            .ok_or_else(|| TxnFailure::Violation("no timestamp".into()))?;
        let since = active.statement;
        let done = self.runtime.now();
        let read = Read { key, value, at, since, done, locked };
        self.log.lock().with(active.attempt, |attempt| attempt.reads.push(read));
        Ok(())
    }

    async fn scan(&self, active: &mut ActiveTxn) -> Result<(), TxnFailure> {
        let bits = self.draw(|rng, _| rng.bits());
        let bits = if self.mix.across { bits } else { active.attempt as u64 };
        let (start, end) = self.group(bits);
        let lock = self.lock(active);
        let (reverse, max_rows) = self
            .draw(|rng, _| (rng.chance(30), if rng.chance(40) { 1 + rng.within(0..3) } else { 0 }));
        let options = self.read_options(lock, true);
        let skips = options.wait_policy == WaitPolicy::WaitSkip;
        let scan = ScanRequest {
            start: start.clone(),
            end: end.clone(),
            max_rows,
            reverse,
            lock: lock.into(),
            ..ScanRequest::default()
        };
        let request = Request { kind: Some(request::Kind::Scan(scan)) };
        let mut responses = self.read_now(active, vec![request], options).await?;
        let Some(response::Kind::Scan(found)) = responses.pop().and_then(|found| found.kind) else {
            return Err(TxnFailure::Violation("a scan has a response of another kind".into()));
        };
        let (start, end) = match found.resume {
            None => (start, end),
            Some(rest) if reverse => (rest.end, end),
            Some(rest) => (start, rest.start),
        };
        let mut rows = BTreeMap::new();
        for row in &found.rows {
            let Some(id) = self.keys.by_key.get(&row.key) else {
                return Err(TxnFailure::Violation(format!("a scan returned {:?}", row.key)));
            };
            if rows.insert(*id, number(&row.value)?).is_some() {
                return Err(TxnFailure::Violation(format!("a scan returned {:?} twice", row.key)));
            }
        }
        for key in self.keys.within(&start, &end) {
            let value = rows.remove(&key);
            let locked = lock != LockStrength::LockNone && value.is_some();
            // A key that a SKIP LOCKED scan omits may exist, so it is not recorded as absent.
            if value.is_some() || !skips {
                self.record_read(active, key, value, locked)?;
            }
        }
        if rows.is_empty() {
            return Ok(());
        }
        Err(TxnFailure::Violation(format!(
            "a scan up to {end:?} returned keys past its end: {rows:?}"
        )))
    }
}
