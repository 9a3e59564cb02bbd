//! The steps of a schema change job. The table's descriptor holds its state, so any node can run
//! the next step.
//!
//! ```text
//! add an index   planned ─ place ─▶ delete-only ─▶ write-only ─ backfill ─▶ public
//!                   └──── failure ───────┴──────────────┴─▶ as in a drop
//! drop an index  write-only ─▶ delete-only ─▶ removed; a job deletes its keys
//! constraint     adding ─ validate ─▶ valid
//! ```
//!
//! Invariants:
//! 1. Before a step, no transaction writes the table at an older version. So a statement that adds
//!    an entry never runs beside one that would not delete it.
//! 2. Before the first step of a drop, no transaction even reads it at an older version.
//! 3. A backfill or validation starts only when all writers maintain the new element.
//! 4. An element advances only after its own work. The placement of indexes advances no other.
//! 5. A row that gets a new primary key may evade the job's scan. So its writer treats it as a new
//!    row for every pending element.

use std::sync::Arc;

use crdb_sql_catalog::elements::{Elements, ForeignKey, IndexState, SecondaryIndex};
use crdb_sql_catalog::{CatalogData, DescState, Retained, TableDesc};
use crdb_sql_runtime::catalog_cache::Snapshot;
use crdb_sql_runtime::jobs::{ClaimedJob, JobStatus};
use crdb_value::{Result, SqlError, SqlState};

use super::SchemaChanger;
use super::auto_zones::Placement;
use super::change::{Change, Decision, mark_table};
use super::wait::{CatalogWait, waiting_error};

/// The work that a job has done in the current state of its table, which decides what may advance.
#[derive(Clone, Copy)]
enum StepWork {
    /// The ranges of the planned indexes are in place. No writer was waited for, and no row read.
    Placed,
    /// All writers know the state, and the rows have been processed for every pending element.
    Complete,
    /// None, because the job removes what it has added.
    Reverted,
}

/// Makes the planned indexes and the planned layout of a table delete-only.
pub(super) fn step_planned(elements: &mut Elements) {
    let indexes = elements.indexes.iter_mut().map(|it| &mut it.state);
    let states = indexes.chain(elements.rewrite.iter_mut().map(|it| &mut it.state));
    for state in states.filter(|it| **it == i32::from(IndexState::Planned)) {
        *state = IndexState::DeleteOnly.into();
    }
}

impl Change {
    /// Moves everything that the job of `table` changes to its next state. Returns the notices.
    pub(super) fn step_table(
        &mut self,
        snapshot: &Snapshot,
        table: &mut TableDesc,
        reverts: bool,
        placement: Option<&Placement>,
    ) -> Result<Vec<String>> {
        self.step_elements(snapshot, table, reverts);
        match table.elements.alteration.take() {
            Some(work) => {
                self.step_alteration(snapshot, table, *work, reverts).map(|()| Vec::new())
            }
            None => self.step_layout(snapshot, table, reverts, placement),
        }
    }

    /// Moves the indexes and constraints of `table` to their next states.
    fn step_elements(&mut self, snapshot: &Snapshot, table: &mut TableDesc, reverts: bool) {
        let elements = &mut table.elements;
        elements.partition_of.iter_mut().for_each(|it| it.is_validating = false);
        elements.checks.retain_mut(|it| {
            it.validity().after_step(reverts).map(|next| it.set_validity(next)).is_some()
        });
        elements.foreign_keys.retain_mut(|it| {
            it.validity().after_step(reverts).map(|next| it.set_validity(next)).is_some()
        });
        let is_removed = |it: &mut SecondaryIndex| {
            it.state().after_step(reverts).map(|next| it.set_state(next)).is_none()
        };
        for index in elements.indexes.extract_if(.., is_removed).collect::<Vec<_>>() {
            let mut keys = table.clone();
            keys.primary.id = Retained::NO_PRIMARY_INDEX;
            keys.elements.indexes = vec![index.clone()];
            if index.state() == IndexState::DropDeleteOnly {
                self.retain_partitions(snapshot, (&keys, &snapshot.zones), table, 0);
                self.retain_index_zones(snapshot, &keys);
                self.drop_rows(table.id, Some(index.id));
            }
        }
    }
}

impl CatalogWait {
    /// Creates the wait that precedes the next step of a table's job.
    pub(super) fn for_step(table: &TableDesc) -> Self {
        let work = table.elements.alteration.as_deref();
        let is_new = |key: &&ForeignKey| {
            key.validity().is_pending() || work.is_some_and(|it| it.added_keys.contains(&key.oid))
        };
        let keys = table.elements.foreign_keys.iter().filter(is_new);
        let has_readers = table.elements.states().any(|it| it == IndexState::DropWriteOnly)
            || work.is_some_and(|it| it.waits_for_readers());
        Self::new(table.modified)
            .writers_of(keys.map(|key| key.parent).chain([table.id]))
            .users_of(has_readers.then_some(table.id))
    }
}

impl SchemaChanger {
    /// Does the work of a schema change's current state, and publishes the next state.
    pub(super) async fn step_schema_change(&self, job: &mut ClaimedJob<'_>) -> Result<()> {
        self.node.catalog().adopt_latest().await?;
        let catalog = self.node.catalog().pin().await?.data();
        let is_own = |it: &&Arc<TableDesc>| {
            it.state != DescState::Dropping && it.elements.job == Some(job.record.id)
        };
        let Some(table) = catalog.table_by_id(job.record.table).filter(is_own) else {
            job.record.revert(&SqlError::new(
                SqlState::UNDEFINED_TABLE,
                "the table was dropped during the schema change",
            ));
            job.record.finish();
            return job.save().await;
        };
        let reverts = job.record.status() == JobStatus::Reverting && table.elements.has_additions();
        let work = match reverts {
            true => StepWork::Reverted,
            false => self.do_step_work(job, &catalog, table).await?,
        };
        let switches = !reverts
            && table
                .elements
                .rewrite
                .as_ref()
                .is_some_and(|it| it.repartitions && it.state() == IndexState::WriteOnly);
        let placement = if switches { Some(self.placement().await?) } else { None };
        let ((), version) = self
            .change_catalog(|snapshot, now| {
                let Some(table) =
                    snapshot.table_by_id(table.id).filter(|it| it.modified == table.modified)
                else {
                    return Ok(Decision::Done(()));
                };
                let (mut change, mut record) = (Change::new(snapshot), job.record.clone());
                let mut new = mark_table(table, table.state, snapshot, now);
                match work {
                    StepWork::Placed => step_planned(&mut new.elements),
                    StepWork::Complete | StepWork::Reverted => {
                        let notices =
                            change.step_table(snapshot, &mut new, reverts, placement.as_ref());
                        record.notices.extend(notices?);
                    }
                }
                (record.modified_nanos, record.catalog_version) = (now, new.modified);
                record.is_revertible &= new.elements.has_additions();
                (record.next_key, record.passes) = Default::default();
                record.running_status.clear();
                if !new.elements.is_changing() {
                    new.elements.job = None;
                    record.finish();
                }
                change.put_table(&new);
                change.jobs.push(job.write(&record));
                Ok(Decision::Publish(change, ()))
            })
            .await?;
        if switches {
            self.announce_zones(version).await;
        }
        Ok(())
    }

    async fn do_step_work(
        &self,
        job: &mut ClaimedJob<'_>,
        catalog: &CatalogData,
        table: &Arc<TableDesc>,
    ) -> Result<StepWork> {
        if table.elements.states().any(|it| it == IndexState::Planned) {
            return self.place_new_indexes(job, catalog, table).await.map(|()| StepWork::Placed);
        }
        self.wait_in_job(job, CatalogWait::for_step(table)).await?;
        if table.elements.needs_row_pass() {
            self.process_rows(job, table).await?;
        }
        Ok(StepWork::Complete)
    }

    /// Waits for transactions without a time limit, other than the statement's `lock_timeout`. The
    /// job's status names them.
    pub async fn wait_in_job(&self, job: &mut ClaimedJob<'_>, mut wait: CatalogWait) -> Result<()> {
        let started = self.node.clock.wall_nanos();
        loop {
            let blockers = wait.blockers(&self.node).await?;
            if blockers.is_empty() {
                return Ok(());
            }
            job.has_timed_out |= !job.lock_timeout.is_zero()
                && self.node.catalog().elapsed_since(started) > job.lock_timeout;
            if job.has_timed_out {
                return Err(
                    waiting_error(&blockers).with_detail("The wait has exceeded lock_timeout.")
                );
            }
            job.record.running_status = format!("waiting for {}", blockers.join(", "));
            job.checkpoint().await?;
            self.node.jobs.pause_job(started).await;
        }
    }
}
