//! Schema changes inside a transaction: the same edits as online, applied to the draft.
//!
//! No other statement can use a locked table, so the steps of a job follow each other without
//! waits, and its rows are processed in the transaction itself.

use std::sync::Arc;

use crdb_keys::layout;
use crdb_sql_catalog::elements::IndexState;
use crdb_sql_catalog::{CatalogData, DescState, Descriptor, Draft, LockMode, TableDesc};
use crdb_sql_runtime::catalog_cache::Snapshot;
use crdb_sql_runtime::schema_txn::Loan;
use crdb_value::{Result, SqlError};

use super::TxnChanger;
use super::change::{Change, Decision};
use super::deadlock::DeadlockCheck;
use super::elements::step_planned;
use super::locks::borrowed;
use super::regions::has_region_partitions;

/// Returns the error for a change that would have to move replicas first.
fn placement_error() -> SqlError {
    SqlError::unsupported("changing partitions or zone configurations inside a transaction")
        .with_hint(
            "Run the statement outside of BEGIN and COMMIT. The dialect postgresql15 has \
             transactions of its own for it, so SET dialect = postgresql first.",
        )
}

fn is_unfinished(table: &TableDesc) -> bool {
    table.state != DescState::Public || table.elements.job.is_some()
}

impl TxnChanger<'_> {
    /// Applies a change to the draft, and finishes everything that it starts.
    pub(super) async fn stage<T>(
        &self,
        decide: impl FnMut(&Snapshot, u64) -> Result<Decision<T>>,
    ) -> Result<T> {
        let mut loan = self.txn.loan.lock().await;
        let loan = borrowed(&mut loan)?;
        let value = self.apply(loan, decide).await?;
        while let Some(table) = self.unfinished_table() {
            Box::pin(self.step(loan, &table)).await?;
        }
        Ok(value)
    }

    /// Finds a table whose change the transaction has started. If it has changed only privileges,
    /// the table's state is that of another session's online change.
    fn unfinished_table(&self) -> Option<Arc<TableDesc>> {
        let state = self.txn.state.lock();
        let draft = &state.staged().draft;
        draft.written().find_map(|descriptor| match descriptor {
            Descriptor::Table(table) if is_unfinished(table) && draft.redefines(descriptor) => {
                Some(Arc::clone(table))
            }
            _ => None,
        })
    }

    /// Applies one change to the draft. If it needs further ids or locks, takes them and computes
    /// it again, because the catalog may have changed during the wait.
    async fn apply<T>(
        &self,
        loan: &mut Loan,
        mut decide: impl FnMut(&Snapshot, u64) -> Result<Decision<T>>,
    ) -> Result<T> {
        let (started, mut check) = (self.txn.node.clock.wall_nanos(), DeadlockCheck::default());
        loop {
            let snapshot = self.txn.pin().await?;
            let (mut change, value) = match decide(&snapshot, self.txn.node.clock.wall_nanos())? {
                Decision::Done(value) => return Ok(value),
                Decision::Publish(change, value) => (change, value),
                Decision::Wait => {
                    return Err(SqlError::internal("a transaction waits for an unnamed change"));
                }
                Decision::WaitFor(tables) => {
                    drop(snapshot);
                    loan.wait.next_round(&self.txn.node, started, "an online schema change")?;
                    check
                        .check_changes(&self.txn.node, self.txn.session, loan.kv.meta(), tables)
                        .await?;
                    self.schema.pause_for_change(started).await?;
                    self.txn.node.catalog().adopt_latest().await?;
                    continue;
                }
            };
            change.check_version(&self.txn.node).await?;
            if change.changed_keys().zones {
                change.omit_region_zones(&snapshot)?;
            }
            if change.changed_keys().zones {
                return Err(placement_error());
            }
            let ids = self.txn.state.lock().ids.clone();
            if change.next_id > ids.end {
                drop(snapshot);
                self.reserve_ids(loan, change.ids_taken).await?;
                continue;
            }
            let draft = Draft::of(&change.writes)?;
            snapshot.check_unreserved(&draft)?;
            let mut missing = draft.needed_locks(snapshot.published(), self.schema.merges_access());
            missing.retain(|object, mode| !self.txn.state.lock().has_lock(*object, *mode));
            if missing.is_empty() {
                return self.add(snapshot.published(), draft, change).map(|()| value);
            }
            drop(snapshot);
            for (object, mode) in missing {
                self.acquire(loan, mode, object, 0).await?;
            }
        }
    }

    async fn reserve_ids(&self, loan: &mut Loan, needed: u64) -> Result<()> {
        let locks = self.txn.state.lock().staged().locks.clone();
        let before = locks.iter().filter(|it| it.mode() == LockMode::Ids).count();
        let count = needed.max(self.txn.node.limits.schema_txn_ids << before.min(10));
        let lock = self.acquire(loan, LockMode::Ids, 0, count).await?;
        let state = &mut *self.txn.state.lock();
        state.ids = lock.object..lock.ids_end;
        // The cached view has the old ids.
        state.edit();
        Ok(())
    }

    /// Adds a change to the draft, without the records of its jobs.
    fn add(&self, base: &CatalogData, draft: Draft, change: Change) -> Result<()> {
        let (state, most) = (&mut *self.txn.state.lock(), self.txn.node.limits.schema_txn_bytes);
        state.ids.start = change.next_id;
        let staged = state.edit();
        staged.draft.extend(draft, base);
        staged.dropped.extend(change.dropped);
        Change::check_size(staged.draft.bytes(), most)
    }

    /// Takes an unfinished table of the draft to its next state.
    async fn step(&self, loan: &mut Loan, table: &Arc<TableDesc>) -> Result<()> {
        if table.state == DescState::Offline {
            return Err(SqlError::internal("a transaction took a table offline"));
        }
        let is_planned = table.elements.states().any(|state| state == IndexState::Planned);
        if is_planned && !has_region_partitions(table) {
            return Err(placement_error());
        } else if is_planned {
            Box::pin(self.place_planned(table)).await?;
        } else if table.state == DescState::Public && table.elements.needs_row_pass() {
            let catalog = self.txn.pin().await?.data();
            self.schema.process_rows_in(loan, &catalog, table).await?;
        }
        self.apply(loan, |snapshot, _| {
            // Its privileges may have changed during the pass over its rows.
            let table = snapshot.table_by_id(table.id);
            let table = table.ok_or_else(|| SqlError::internal("a locked table does not exist"))?;
            let (mut change, mut new) = (Change::new(snapshot), TableDesc::clone(table));
            match table.state {
                // The commit takes care of the table's zone configurations.
                DescState::Dropping => {
                    change.drop_rows(table.id, None);
                    change.set_name(table.schema, &table.name, None);
                    change.writes.push((layout::descriptor_key(table.id), None));
                    return Ok(Decision::Publish(change, ()));
                }
                DescState::Creating | DescState::Offline => new.state = DescState::Public,
                DescState::Public if is_planned => step_planned(&mut new.elements),
                DescState::Public => {
                    change.step_table(snapshot, &mut new, false, None)?;
                    if !new.elements.is_changing() {
                        new.elements.job = None;
                    }
                }
            }
            change.put_table(&new);
            Ok(Decision::Publish(change, ()))
        })
        .await
    }
}
