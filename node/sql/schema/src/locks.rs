//! Taking, waiting for and releasing the locks of transactions that change the schema.
//!
//! ```text
//! holder      write the intent ─▶ publish the record ─▶ wait for the table's older users
//! statement   sees the record ─▶ waits for the intent ─▶ removes the record if it is still there
//! ```
//!
//! `catalog::lock` has the record and its invariants.

use std::sync::Arc;
use std::time::Duration;

use crdb_keys::{Span, layout};
use crdb_kv::{ReadOptions, Txn, TxnError, TxnOptions};
use crdb_proto::kv::{Isolation, LockStrength, WaitPolicy};
use crdb_sql_catalog::{CatalogData, DescState, LockMode, SchemaLock};
use crdb_sql_runtime::activity::format_id;
use crdb_sql_runtime::advisory::write_intent;
use crdb_sql_runtime::kv::{Batch, txn_error};
use crdb_sql_runtime::schema_txn::{Loan, LockWaitPolicy};
use crdb_value::{Result, SqlError};

use super::change::{Change, Decision};
use super::deadlock::DeadlockCheck;
use super::wait::CatalogWait;
use super::{SchemaChanger, TxnChanger};

/// Waits up to `timeout` until nobody but `kv` holds any of `locks`, and returns whether that
/// happened. A zero timeout does not wait.
async fn are_free(
    kv: &mut Txn,
    locks: &[Arc<SchemaLock>],
    timeout: Duration,
) -> std::result::Result<bool, TxnError> {
    let mut batch = Batch::new();
    locks.iter().for_each(|it| batch.get_locked(it.key(), LockStrength::LockShared, false));
    let wait_policy = if timeout.is_zero() { WaitPolicy::WaitError } else { WaitPolicy::WaitBlock };
    let options = ReadOptions { wait_policy, lock_timeout: timeout, ..ReadOptions::default() };
    match kv.read(batch.into_requests(), options).await {
        Err(TxnError::LockConflict { .. }) => Ok(false),
        read => read.map(|_| true),
    }
}

impl SchemaChanger {
    /// Waits up to `timeout` for the end of `locks`, and removes the records that their holder has
    /// left. Deadlocks are detected if the waiter passes its transaction as `own`. Afterwards the
    /// node's catalog is current.
    pub async fn wait_for_release(
        &self,
        own: Option<&mut Txn>,
        locks: &[Arc<SchemaLock>],
        timeout: Duration,
    ) -> Result<()> {
        let is_free = if let Some(kv) = own {
            are_free(kv, locks, timeout).await
        } else {
            let isolation = Isolation::ReadCommitted;
            let mut probe = self.node.txns.begin(TxnOptions { isolation, ..TxnOptions::default() });
            let is_free = are_free(&mut probe, locks, timeout).await;
            probe.rollback().await;
            is_free.or_else(|it| matches!(it, TxnError::Retry { .. }).then_some(false).ok_or(it))
        };
        let is_free = is_free.map_err(txn_error)?;
        self.node.catalog().adopt_latest().await?;
        if is_free { Box::pin(self.remove_records(locks)).await } else { Ok(()) }
    }

    /// Removes those of the released `locks` whose records still exist, and the keys under the ids
    /// that they reserved.
    async fn remove_records(&self, locks: &[Arc<SchemaLock>]) -> Result<()> {
        let left = |catalog: &CatalogData| -> Vec<Arc<SchemaLock>> {
            catalog
                .locks()
                .filter(|it| locks.iter().any(|lock| lock.id == it.id))
                .cloned()
                .collect()
        };
        let abandoned = left(&*self.node.catalog().pin().await?);
        if abandoned.is_empty() {
            return Ok(());
        }
        for lock in abandoned.iter().filter(|it| it.mode() == LockMode::Ids) {
            let [start, end] = [lock.object, lock.ids_end].map(|id| layout::table_span(id).start);
            let mut span = Span::new(start, end);
            while span.start < span.end {
                span.start = self.delete_some(span.clone()).await?;
            }
        }
        let removal = self.publish_change(|snapshot, _| {
            let mut change = Change::new(snapshot);
            change
                .writes
                .extend(left(snapshot).iter().map(|it| (layout::descriptor_key(it.id), None)));
            Ok(if change.writes.is_empty() {
                Decision::Done(())
            } else {
                Decision::Publish(change, ())
            })
        });
        removal.await.map(drop)
    }

    /// Removes the old lock records whose transaction has ended, such as those of a dead node.
    pub(super) async fn remove_abandoned_locks(&self, is_old: impl Fn(u64) -> bool) -> Result<()> {
        let catalog = self.node.catalog().pin().await?.data();
        for lock in catalog.locks().filter(|it| is_old(it.created_nanos)) {
            self.wait_for_release(None, std::slice::from_ref(lock), Duration::ZERO).await?;
        }
        Ok(())
    }
}

/// The reason why an object cannot be locked yet.
enum Obstacle {
    Lock(Arc<SchemaLock>),
    /// Online schema changes of these tables are in progress.
    Changes(Vec<u64>),
}

/// Lists the tables whose online schema changes keep a table from being locked: itself, and those
/// that validate a foreign key to it.
fn changing_tables(catalog: &CatalogData, id: u64) -> Vec<u64> {
    let own = catalog.table_by_id(id);
    let own = own.filter(|it| it.state != DescState::Public || it.elements.job.is_some());
    let children = catalog.foreign_keys_to(id).filter(|(_, key)| key.validity().is_pending());
    children.map(|(child, _)| child).chain(own).map(|it| it.id).collect()
}

impl TxnChanger<'_> {
    /// Writes the intent of a new lock, and returns its record without an id.
    async fn write_lock(&self, kv: &mut Txn, mode: LockMode, object: u64) -> Result<SchemaLock> {
        let lock = SchemaLock {
            token: self.txn.node.env.random_u64(),
            mode: mode.into(),
            object,
            session: format_id(self.txn.session),
            ..SchemaLock::default()
        };
        self.txn.state.lock().tokens.insert(lock.token);
        write_intent(kv, &lock.key()).await.map_err(txn_error)?;
        Ok(SchemaLock { holder: kv.meta().clone(), ..lock })
    }

    /// Publishes the record of a lock, which reserves `ids` ids, unless there is an obstacle.
    async fn publish_lock(
        &self,
        lock: &SchemaLock,
        ids: u64,
    ) -> Result<std::result::Result<Arc<SchemaLock>, Obstacle>> {
        let publication = self.schema.publish_change(|snapshot, now| {
            if lock.mode() <= LockMode::All {
                let mut others = snapshot.locks().filter(|it| !self.txn.holds(it));
                if let Some(other) = others.find(|it| it.is_on(lock.object)) {
                    return Ok(Decision::Done(Err(Obstacle::Lock(Arc::clone(other)))));
                }
                let tables = changing_tables(snapshot, lock.object);
                if !tables.is_empty() {
                    return Ok(Decision::Done(Err(Obstacle::Changes(tables))));
                }
            }
            let mut change = Change::new(snapshot);
            let (id, version) = (change.take_id(), snapshot.version() + 1);
            let mut lock = SchemaLock { id, version, created_nanos: now, ..lock.clone() };
            if ids > 0 {
                lock.object = change.next_id;
                (0..ids).for_each(|_| _ = change.take_id());
                lock.ids_end = change.next_id;
            }
            change.writes.push((layout::descriptor_key(id), Some(lock.encode_descriptor())));
            Ok(Decision::Publish(change, Ok(Arc::new(lock))))
        });
        publication.await.map(|(outcome, _)| outcome)
    }

    /// Takes a lock, and waits for the transactions whose use of the object it excludes.
    pub(super) async fn acquire(
        &self,
        Loan { kv, wait, .. }: &mut Loan,
        mode: LockMode,
        object: u64,
        ids: u64,
    ) -> Result<Arc<SchemaLock>> {
        let node = &*self.txn.node;
        let (pending, started) =
            (self.write_lock(kv, mode, object).await?, node.clock.wall_nanos());
        let mut check = DeadlockCheck::default();
        let lock = loop {
            match self.publish_lock(&pending, ids).await? {
                Ok(lock) => break lock,
                Err(Obstacle::Lock(other)) => {
                    let blocker = format!("session {}", other.session);
                    let round = wait.next_round(node, started, &blocker);
                    let (timeout, id) = (round.clone().unwrap_or_default(), other.id);
                    self.schema.wait_for_release(Some(kv), &[other], timeout).await?;
                    if node.catalog().pin().await?.locks().any(|it| it.id == id) {
                        round?;
                    }
                }
                Err(Obstacle::Changes(tables)) => {
                    wait.next_round(node, started, "an online schema change")?;
                    check.check_changes(node, self.txn.session, kv.meta(), tables).await?;
                    self.schema.pause_for_change(started).await?;
                }
            }
        };
        if matches!(mode, LockMode::Writes | LockMode::All) {
            self.wait_for_users(&lock, wait, started).await?;
            CatalogWait::for_lock(&lock).fence_others(node, kv).await?;
            // The last users may have committed after the transaction's snapshot.
            match kv.options().isolation {
                Isolation::Serializable => kv.refresh_to_present().await.map_err(txn_error)?,
                Isolation::ReadCommitted => kv.begin_statement(),
            }
        }
        self.txn.state.lock().edit().locks.push(Arc::clone(&lock));
        Ok(lock)
    }

    /// Announces the commit of a transaction that has written the rows of `written_tables`.
    pub(super) async fn announce_commit(
        &self,
        kv: &mut Txn,
        written_tables: Vec<u64>,
    ) -> Result<Arc<SchemaLock>> {
        let pending = self.write_lock(kv, LockMode::Commit, 0).await?;
        let lock = self.publish_lock(&SchemaLock { written_tables, ..pending }, 0).await?;
        let lock = lock.map_err(|_| SqlError::internal("a commit cannot be announced"))?;
        self.txn.state.lock().edit().locks.push(Arc::clone(&lock));
        Ok(lock)
    }

    async fn wait_for_users(
        &self,
        lock: &SchemaLock,
        policy: &LockWaitPolicy,
        started: u64,
    ) -> Result<()> {
        let node = &*self.txn.node;
        let (mut wait, mut check) = (CatalogWait::for_lock(lock), DeadlockCheck::default());
        loop {
            let blockers = wait.blockers_except(node, &lock.session).await?;
            if blockers.is_empty() {
                return Ok(());
            }
            let round = policy.next_round(node, started, &blockers.join(", "))?;
            check.check_lock(node, lock, &blockers).await?;
            let pause = node.catalog().elapsed_since(started) / 4;
            node.timer.sleep(pause.max(Duration::from_millis(1)).min(round)).await;
        }
    }

    /// Locks a table or sequence until the transaction ends, for LOCK TABLE.
    pub async fn lock_table(&self, table: u64, mode: LockMode) -> Result<()> {
        let is_published = self.txn.pin().await?.published().descriptor(table).is_some();
        if is_published && !self.txn.state.lock().has_lock(table, mode) {
            self.acquire(borrowed(&mut *self.txn.loan.lock().await)?, mode, table, 0).await?;
        }
        Ok(())
    }

    /// Removes the records of the locks that the transaction no longer holds. If that fails, the
    /// next waiter or the catalog's maintenance removes them.
    pub async fn remove_released_locks(&self) {
        let Some(catalog) = self.txn.node.catalog().latest() else { return };
        let is_own = |it: &&Arc<SchemaLock>| self.txn.state.lock().tokens.contains(&it.token);
        let released = catalog.locks().filter(is_own).filter(|it| !self.txn.holds(it));
        let released: Vec<_> = released.cloned().collect();
        if !released.is_empty() {
            let timeout = self.txn.node.limits.table_lock_poll_interval;
            drop(self.schema.wait_for_release(None, &released, timeout).await);
        }
    }
}

/// Returns the KV transaction that the session has lent to a schema change.
pub(super) fn borrowed(loan: &mut Option<Loan>) -> Result<&mut Loan> {
    loan.as_mut().ok_or_else(|| SqlError::internal("a schema change has no transaction"))
}
