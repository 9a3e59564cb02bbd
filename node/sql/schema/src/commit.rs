//! The commit of a transaction's schema changes, as one catalog version.

use bytes::Bytes;
use crdb_keys::{Key, layout};
use crdb_kv::{ReadOptions, Txn};
use crdb_proto::kv::LockStrength;
use crdb_sql_catalog::{Descriptor, Draft, LockMode};
use crdb_sql_exec::StatementTxn;
use crdb_sql_runtime::catalog_cache::Snapshot;
use crdb_sql_runtime::kv::{Batch, Reply, retry_error, txn_error};
use crdb_sql_runtime::schema_txn::Staged;
use crdb_value::Result;

use super::TxnChanger;
use super::change::Change;
use super::locks::borrowed;
use super::regions::unplaced_tables;
use super::wait::CatalogWait;

/// Locks a key at the present time, and returns its bytes.
pub(super) async fn lock_key(kv: &mut Txn, key: Key) -> Result<Option<Bytes>> {
    let mut batch = Batch::new();
    batch.get_locked(key, LockStrength::LockExclusive, false);
    // The key may have changed just before this call. A read at an older time could only fail, and
    // so would the validation of an older read whose span is merged with this one.
    kv.begin_statement();
    kv.refresh_to_present().await.map_err(txn_error)?;
    let responses = kv.read(batch.into_requests(), ReadOptions::default()).await;
    Reply { responses: responses.map_err(txn_error)? }.value(0)
}

impl TxnChanger<'_> {
    /// Writes the draft into the KV transaction, which must commit or roll back right afterwards:
    /// until then no other change of the catalog can be published.
    pub async fn write_draft(&self, written_tables: Vec<u64>) -> Result<()> {
        // A statement that waits for the new rows would otherwise go on with the old labels.
        if self.renames_label() {
            let catalog = self.txn.pin().await?.data();
            for table in written_tables.iter().filter(|id| catalog.table_by_id(**id).is_some()) {
                Box::pin(self.lock_table(*table, LockMode::All)).await?;
            }
        }
        if !self.txn.state.lock().staged().draft.is_empty() {
            let catalog = self.txn.node.catalog().pin().await?.data();
            let data = self.txn.state.lock().staged().draft.rebound_data(&catalog);
            if !data.is_empty() && Box::pin(self.schema.allows_isolation()).await? {
                Box::pin(self.schema.wait_before_rebinding(&data)).await?;
            }
        }
        let mut loan = self.txn.loan.lock().await;
        let (loan, node) = (borrowed(&mut loan)?, &*self.txn.node);
        if self.txn.state.lock().staged().draft.is_empty() {
            return Ok(());
        }
        // This also flushes the rows, so none is waited for while the version record is locked.
        let announcement = self.announce_commit(&mut loan.kv, written_tables).await?;
        CatalogWait::new(announcement.version).run(node).await?;
        self.txn.state.lock().is_committing = true;
        let locked = lock_key(&mut loan.kv, layout::catalog_version_key()).await?;
        let base = node.catalog().pin().await?;
        // The commit would notice the lost lock too, because it validates the read.
        if locked.as_ref() != Some(&base.record_bytes) {
            return Err(retry_error("the catalog has changed during the commit"));
        }
        let writes = self.next_version(&base)?;
        drop(base);
        let mut txn = StatementTxn::new(&mut loan.kv, false, loan.wait.timeout);
        for (key, value) in writes {
            match value {
                Some(value) => txn.put(key, value).await?,
                None => txn.delete(key).await?,
            }
        }
        // Readers of the catalog would have to wait for a commit with writes in flight.
        loan.kv.flush().await.map_err(txn_error)
    }

    /// Whether the draft renames a published label of an enum.
    fn renames_label(&self) -> bool {
        let state = self.txn.state.lock();
        state.staged().draft.written().any(|descriptor| {
            let Descriptor::Type(new) = descriptor else { return false };
            let old = state.published.as_ref().and_then(|it| it.type_by_id(new.id));
            old.is_some_and(|old| old.values.iter().any(|it| !new.values.contains(it)))
        })
    }

    /// Returns the writes of the catalog version that follows `base`.
    fn next_version(&self, base: &Snapshot) -> Result<Vec<(Key, Option<Bytes>)>> {
        let (state, now) = (self.txn.state.lock(), self.txn.node.clock.wall_nanos());
        let mut staged = Staged::clone(state.staged());
        staged.rebase(base)?;
        let mut draft = staged.draft;
        if let Some(conflict) = draft.conflict_with(base) {
            return Err(retry_error(&conflict));
        }
        base.check_unreserved(&draft)?;
        if let Some(mismatch) = draft.region_mismatch(base) {
            return Err(retry_error(&mismatch));
        }
        draft.extend(Draft::of_descriptors(&unplaced_tables(base, &draft)), base);
        let mut change = Change::new(base);
        change.writes = draft.writes(base);
        change.retain_replaced_indexes(base)?;
        change.writes.extend(staged.locks.iter().map(|it| (layout::descriptor_key(it.id), None)));
        change.dropped = [&staged.dropped[..], &state.orphans].concat();
        for table in draft.removed().filter_map(|id| base.table_by_id(id)) {
            change.drop_table_zones(base, table, true);
        }
        self.schema.schedule_deletion(base, &mut change, now);
        let mark = self.txn.node.env.random_u64();
        let record = base.record.successor(mark, change.next_id, change.changed_keys());
        change.writes.push((layout::catalog_version_key(), Some(record.encode())));
        change.writes.extend(change.jobs.into_iter().map(|job| (job.key, Some(job.value))));
        Ok(change.writes)
    }

    /// Does the work after a successful commit that began at `started`. Nothing depends on it, so
    /// it cannot fail.
    pub async fn after_commit(&self, started: u64) {
        let (staged, node) = (std::mem::take(self.txn.state.lock().edit()), &self.txn.node);
        staged.events.iter().for_each(|event| event.log_change(node));
        staged.ddl_events.iter().for_each(|event| event.log(node));
        drop(node.catalog().adopt_latest().await);
        // A transaction without a draft has left all its records.
        self.remove_released_locks().await;
        if !staged.draft.is_empty() {
            // Logins use a node's cached catalog.
            drop(CatalogWait::new(node.catalog().version()).blockers(node).await);
            if let Ok(catalog) = node.catalog().pin().await.map(|it| it.data()) {
                let data = staged.draft.rebound_data(&catalog);
                drop(Box::pin(self.schema.wait_after_rebinding(catalog.version(), data)).await);
            }
        }
        drop(Box::pin(self.schema.place_new_tables(&staged.draft)).await);
        if !staged.dropped.is_empty() {
            self.schema.delete_dropped_rows(started).await;
        }
    }
}
