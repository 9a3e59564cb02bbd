//! LOCK TABLE, and the wait of a statement for table locks and offline tables.

use std::sync::Arc;

use crdb_proto::kv::TxnMeta;
use crdb_settings::Version;
use crdb_sql_catalog::acl::{DELETE, INSERT, SELECT, TRUNCATE, UPDATE};
use crdb_sql_catalog::{Access, CatalogData, DescState, LockMode, SchemaLock, TableDesc, TableUse};
use crdb_sql_plan::analyze::user_table;
use crdb_sql_runtime::schema_txn::LockWaitPolicy;
use crdb_sql_schema::{DeadlockCheck, TxnChanger};
use crdb_sqlfront::ast::{LockTable, ObjectName, TableLockMode};
use crdb_value::{Result, Retry, SqlError};

use super::control::only_in_transaction;
use super::run::read_only_error;
use super::utility::tagged;
use super::{CancelFlag, ExecResult, Session};

impl Session {
    /// Finds a lock of another transaction that a statement with these uses has to wait for.
    ///
    /// A holder that still waits for this session's transaction does not count. It has changed
    /// nothing yet, and will not before the transaction ends.
    pub(super) fn excluding_lock(
        &self,
        catalog: &CatalogData,
        uses: &[TableUse],
    ) -> Option<Arc<SchemaLock>> {
        let is_exempt = |lock: &SchemaLock| {
            self.txn.as_ref().is_some_and(|open| {
                open.blocks_lock(lock) || open.schema.as_ref().is_some_and(|it| it.holds(lock))
            })
        };
        let mut locks = catalog.locks().filter(|lock| uses.iter().any(|it| lock.excludes(*it)));
        locks.find(|lock| !is_exempt(lock)).cloned()
    }

    /// Waits until a lock is gone.
    ///
    /// If its holder waits for this session's transaction in turn, and that can be replayed, it
    /// gives way with a retryable error. Otherwise the holder finds the deadlock.
    pub(super) async fn wait_for_lock(
        &mut self,
        lock: Arc<SchemaLock>,
        nowait: bool,
        cancel: &CancelFlag,
    ) -> Result<()> {
        let node = Arc::clone(&self.info.node);
        let policy = LockWaitPolicy { timeout: self.lock_timeout, nowait, cancel: cancel.clone() };
        let (started, blocker) = (node.clock.wall_nanos(), format!("session {}", lock.session));
        let mut round = Ok(std::time::Duration::ZERO);
        loop {
            let catalog = node.catalog().pin().await?.data();
            if catalog.locks().all(|it| it.id != lock.id) {
                return Ok(());
            }
            round?;
            round = policy.next_round(&node, started, &blocker);
            let mut own = None;
            if let Some(open) = &mut self.txn {
                let mut held = catalog.locks().filter(|it| it.holder.id == lock.holder.id);
                if open.log.is_some() && !nowait && held.any(|it| open.blocks_lock(it)) {
                    return Err(SqlError::retry(Retry::Aborted, "deadlock with a schema change"));
                }
                // Nobody can wait for a transaction that has not used a table, and a commit waits
                // for no statement. Waiting within the transaction could cost it its snapshot.
                if (open.has_pins() || open.kv.is_some()) && lock.mode() != LockMode::Commit {
                    open.txn(&node.txns).begin_statement();
                    self.registration.count_in_open_txn(open.info());
                    own = open.txn_if_begun();
                }
            }
            // After the timeout, one more look finds a holder that has died.
            let timeout = round.clone().unwrap_or_default();
            self.services
                .schema
                .wait_for_release(own, std::slice::from_ref(&lock), timeout)
                .await?;
        }
    }

    /// Describes the open transaction for a deadlock check. Without a KV transaction it is empty.
    pub(super) fn waiting_txn(&self) -> Option<TxnMeta> {
        Some(self.txn.as_ref()?.kv.as_ref().map(|kv| kv.meta().clone()).unwrap_or_default())
    }

    /// Fails with 40P01 if the wait of the open transaction for offline tables is a deadlock.
    pub(super) async fn check_offline_wait(
        &self,
        check: &mut DeadlockCheck,
        is_awaited: impl Fn(&TableDesc) -> bool,
    ) -> Result<()> {
        let (Some(txn), Some(catalog)) = (self.waiting_txn(), &self.info.env.catalog) else {
            return Ok(());
        };
        let tables = Vec::from_iter(
            catalog
                .unfinished_tables()
                .filter(|it| it.state == DescState::Offline && is_awaited(it))
                .map(|it| it.id),
        );
        check.check_changes(&self.info.node, self.registration.id(), &txn, tables).await
    }

    /// Waits a moment for the offline table that `error` names.
    pub(super) async fn wait_after_offline_error(
        &self,
        check: &mut DeadlockCheck,
        error: &SqlError,
    ) -> Result<()> {
        let name = error.fields().table;
        self.check_offline_wait(check, |it| name.as_ref() == Some(&it.name)).await?;
        self.wait_for_offline_table().await
    }

    /// Runs LOCK TABLE.
    pub(super) async fn lock_tables(
        &mut self,
        lock: &LockTable,
        cancel: &CancelFlag,
    ) -> Result<ExecResult> {
        if self.txn.as_ref().is_none_or(|open| !open.explicit) {
            return Err(only_in_transaction("LOCK TABLE"));
        }
        for name in &lock.names {
            let locked = Box::pin(self.lock_named(name, lock, cancel)).await;
            self.end_schema_change(locked.map(|()| ExecResult::default()))?;
        }
        Ok(tagged("LOCK TABLE"))
    }

    /// Locks the table that has a name once the lock is granted, and its partitions.
    async fn lock_named(
        &mut self,
        name: &ObjectName,
        LockTable { mode, nowait, .. }: &LockTable,
        cancel: &CancelFlag,
    ) -> Result<()> {
        use TableLockMode as M;
        let privileges = match mode {
            M::AccessShare => SELECT | INSERT,
            M::RowShare | M::RowExclusive => INSERT,
            _ => 0,
        };
        let access = Access::Privilege(privileges | UPDATE | DELETE | TRUNCATE);
        let (writes, mode) = match mode {
            M::AccessShare | M::RowShare => (false, None),
            M::RowExclusive => (true, None),
            M::ShareUpdateExclusive => (false, Some(LockMode::Changes)),
            M::Share | M::ShareRowExclusive | M::Exclusive => (false, Some(LockMode::Writes)),
            M::AccessExclusive => (false, Some(LockMode::All)),
        };
        let (mut locked, mut check) = (Vec::new(), DeadlockCheck::default());
        loop {
            let snapshot = self.begin_statement().await?;
            let table = match user_table(self.info.analysis(), &snapshot, name) {
                Err(error) if error.retry == Some(Retry::Offline) => {
                    drop(snapshot);
                    Box::pin(self.wait_after_offline_error(&mut check, &error)).await?;
                    continue;
                }
                table => {
                    let table = table?;
                    table.refuse_materialized("lock")?;
                    table.check(&self.info.env.rights, access)?.id
                }
            };
            let tables = Vec::from_iter(
                [table].into_iter().chain(snapshot.partitions_of(table).map(|it| it.id)),
            );
            let uses = Vec::from_iter(tables.iter().map(|id| TableUse { table: *id, writes }));
            let excluding =
                self.excluding_lock(&snapshot, &uses).filter(|_| self.txn_as_of().is_none());
            match (mode, excluding) {
                // The weak modes are what a statement's use of the table amounts to.
                (None, None) => {
                    let session = self.registration.id();
                    let open = self.open_transaction()?;
                    open.pin(&snapshot, session, &uses);
                    // A replay would not pin the table again.
                    open.log = None;
                    return Ok(());
                }
                (None, Some(other)) => {
                    drop(snapshot);
                    self.wait_for_lock(other, *nowait, cancel).await?;
                }
                (Some(_), _) if locked == tables => return Ok(()),
                (Some(mode), _) => {
                    drop(snapshot);
                    for id in &tables {
                        self.take_table_lock(*id, mode, *nowait, cancel).await?;
                    }
                    locked = tables;
                }
            }
        }
    }

    pub(super) async fn take_table_lock(
        &mut self,
        table: u64,
        mode: LockMode,
        nowait: bool,
        cancel: &CancelFlag,
    ) -> Result<()> {
        if self.open_transaction()?.modes.read_only {
            return Err(read_only_error("LOCK TABLE"));
        }
        self.info.node.require_version(Version::MIGRATIONS, "table locks").await?;
        let wait = LockWaitPolicy { timeout: self.lock_timeout, nowait, cancel: cancel.clone() };
        TxnChanger::of(&*self.lend_with(wait).await?).lock_table(table, mode).await
    }
}
