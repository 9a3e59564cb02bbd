//! TRUNCATE, as a schema change that gives a table new indexes, or as a DELETE of all rows.

use std::collections::BTreeSet;
use std::sync::Arc;

use crdb_settings::Version;
use crdb_sql_catalog::{
    CatalogData, DescState, LockMode, Need, Object, TableDesc, TableName, ZoneObject,
};
use crdb_sql_runtime::catalog_cache::Snapshot;
use crdb_sql_runtime::kv::retry_error;
use crdb_sql_schema::truncated_tables;
use crdb_sqlfront::ast::{DropBehavior, Statement};
use crdb_sqlfront::{Parsed, ast};
use crdb_value::{Result, SqlError, SqlState};

use super::ddl::with_notices;
use super::prepare::{changed_keys_error, check_truncated};
use super::txn::is_retryable;
use super::{CancelFlag, ExecResult, Session};

/// The tables that a TRUNCATE empties.
struct Targets {
    catalog: Arc<CatalogData>,
    /// The tables that the statement names.
    names: Vec<TableName>,
    tables: Vec<Arc<TableDesc>>,
    /// The notices about tables that CASCADE has added.
    notices: Vec<String>,
}

/// Whether a partition or an index of the tables has a zone configuration.
fn has_subzones(catalog: &CatalogData, tables: &[Arc<TableDesc>]) -> bool {
    tables.iter().flat_map(ZoneObject::table_and_subzones).any(|it| {
        matches!(it, ZoneObject::Partition(..) | ZoneObject::SecondaryIndex(..))
            && catalog.zones.is_configured(it.path().id())
    })
}

impl Session {
    async fn truncate_targets(&mut self, truncate: &ast::Truncate) -> Result<Targets> {
        let names = self.table_names(&truncate.names, false).await?;
        let catalog = self.begin_statement().await?.data();
        let (rights, cascade) = (&self.info.env.rights, truncate.behavior == DropBehavior::Cascade);
        let tables = truncated_tables(&catalog, rights, &names, cascade)?;
        if truncate.only && tables.first().is_some_and(|it| it.is_partitioned_table()) {
            let message = "cannot truncate only a partitioned table";
            return Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, message));
        }
        tables.iter().for_each(|it| self.info.effects.note_table(&catalog, it.id));
        let restarted = tables.iter().filter(|_| truncate.restart_identity);
        for sequence in restarted.flat_map(|it| catalog.owned_sequences(it)) {
            rights.check(&[Need::Owner(Object::Relation(sequence.id))])?;
        }
        let is_named = |table: &Arc<TableDesc>| {
            names.iter().any(|it| (it.schema, &it.name) == (table.schema, &table.name))
        };
        let added = tables
            .iter()
            .filter(|it| !is_named(it) && !catalog.partitioned_table_of(it).is_some_and(is_named));
        let notices =
            added.map(|table| format!("truncate cascades to table \"{}\"", table.name)).collect();
        Ok(Targets { catalog, names, tables, notices })
    }

    /// Whether a TRUNCATE restarts a sequence, which makes it a schema change.
    pub(super) async fn restarts_sequences(&mut self, truncate: &ast::Truncate) -> Result<bool> {
        if !truncate.restart_identity {
            return Ok(false);
        }
        let Targets { catalog, tables, .. } = self.truncate_targets(truncate).await?;
        Ok(tables.iter().any(|table| catalog.owned_sequences(table).next().is_some()))
    }

    /// Runs TRUNCATE outside a transaction.
    pub(super) async fn truncate(
        &mut self,
        truncate: &ast::Truncate,
        cancel: &CancelFlag,
    ) -> Result<ExecResult> {
        loop {
            if let Some(result) = self.try_truncate(truncate, cancel).await? {
                return Ok(result);
            }
            cancel.check()?;
            self.info.effects.changed_objects.lock().clear();
        }
    }

    /// Like [`Self::truncate`], but returns `None` if its targets have changed while it waited.
    async fn try_truncate(
        &mut self,
        truncate: &ast::Truncate,
        cancel: &CancelFlag,
    ) -> Result<Option<ExecResult>> {
        let node = Arc::clone(&self.info.node);
        let targets = self.truncate_targets(truncate).await?;
        let Targets { catalog, names, tables, notices } = &targets;
        let mut result = with_notices("TRUNCATE TABLE", notices.clone());
        let is_atomic =
            self.restarts_sequences(truncate).await? && node.has_version(Version::V0_2).await?;
        // A new index would start in a range without the constraints of its zone. A table that is
        // still being created or changed cannot get new indexes.
        if has_subzones(catalog, tables)
            || tables.iter().any(|it| it.state == DescState::Creating || it.elements.job.is_some())
        {
            if is_atomic || self.info.env.dialect.rules().has_postgres_locks {
                return Box::pin(self.truncate_in_own_transaction(truncate, cancel))
                    .await
                    .map(Some);
            }
            self.open(self.default_modes(), false);
            self.truncate_rows(&targets, cancel).await?;
            result.committed = self.has_written();
            self.commit(cancel).await?;
        } else {
            let started = node.clock.wall_nanos();
            let (info, cascade) = (&self.info, truncate.behavior == DropBehavior::Cascade);
            let unchanged = |snapshot: &Snapshot| {
                let found = truncated_tables(snapshot, &info.rights_at(snapshot), names, cascade)?;
                let is_same = found.iter().map(|it| it.id).eq(tables.iter().map(|it| it.id));
                Ok((is_same && !has_subzones(snapshot, &found)).then_some(found))
            };
            if !self.services.schema.truncate_tables(info, &unchanged, is_atomic).await? {
                return Ok(None);
            }
            self.services.schema.delete_dropped_rows(started).await;
        }
        for sequence in tables
            .iter()
            .filter(|_| truncate.restart_identity && !is_atomic)
            .flat_map(|it| catalog.owned_sequences(it))
        {
            node.set_sequence(sequence, sequence.start, false).await?;
            self.info.effects.sequences.record_set(sequence.id, None);
        }
        Ok(Some(result))
    }

    /// Deletes the rows and restarts the sequences in one transaction, and repeats that after a
    /// conflict. A transaction with a schema change is not replayed by itself.
    async fn truncate_in_own_transaction(
        &mut self,
        truncate: &ast::Truncate,
        cancel: &CancelFlag,
    ) -> Result<ExecResult> {
        let mut tries = self.info.node.limits.schema_change_tries;
        loop {
            self.open(self.default_modes(), false);
            let error = match self.truncate_in_transaction(truncate, cancel).await {
                Ok(result) => match self.commit(cancel).await {
                    Ok(()) => return Ok(ExecResult { committed: true, ..result }),
                    Err(error) => error,
                },
                Err(error) => error,
            };
            tries -= 1;
            let is_conflict = is_retryable(&error) || error.code == SqlState::SERIALIZATION_FAILURE;
            if tries == 0 || !is_conflict {
                return Err(error);
            }
            self.fail_transaction().await;
        }
    }

    /// Runs TRUNCATE as a DELETE in the open transaction.
    async fn truncate_rows(&mut self, targets: &Targets, cancel: &CancelFlag) -> Result<()> {
        let Targets { catalog, tables, notices, .. } = targets;
        self.delete_all_rows(catalog, tables, cancel).await?;
        if notices.is_empty() {
            return Ok(());
        }
        // The deletions may have waited for the drop of a key over which they cascaded.
        let current = self.begin_statement().await?.data();
        let keeps_children = |parent: &Arc<TableDesc>| {
            let is_child = |id| current.foreign_keys_to(parent.id).any(|(it, _)| it.id == id);
            catalog.foreign_keys_to(parent.id).all(|(child, _)| is_child(child.id))
        };
        if tables.iter().all(keeps_children) { Ok(()) } else { Err(changed_keys_error()) }
    }

    /// Empties tables in the open transaction.
    pub(super) async fn delete_all_rows(
        &mut self,
        catalog: &CatalogData,
        tables: &[Arc<TableDesc>],
        cancel: &CancelFlag,
    ) -> Result<()> {
        // Tables that reference others tend to come later, and emptying them first leaves less to
        // cascade.
        for table in tables.iter().rev() {
            // A partition is emptied through its table, whose privilege covers it.
            if table.partition_of().is_some_and(|of| tables.iter().any(|it| it.id == of.table)) {
                continue;
            }
            let name = catalog.full_name(table.schema, &table.name);
            let delete = ast::Delete {
                truncates: true,
                table: ast::TableRef {
                    name,
                    only: false,
                    alias: None,
                    index_hint: None,
                    ordinality: false,
                },
                using: Vec::new(),
                filter: None,
                order_by: Vec::new(),
                limit: None,
                returning: Vec::new(),
                with: None,
            };
            let statement = Statement::Delete(Box::new(delete));
            let parsed =
                Arc::new(Parsed { statement, text: "TRUNCATE".to_owned(), placeholders: 0 });
            let prepared = Arc::new(self.try_prepare(&parsed, &[]).await?);
            // The plan may be of a later catalog version.
            check_truncated(&prepared, &prepared.plan(), |id| {
                let mut keys = tables.iter().flat_map(|it| catalog.foreign_keys_to(it.id));
                id == table.id
                    || catalog.partitions_of(table.id).any(|it| it.id == id)
                    || keys.any(|(child, _)| child.id == id)
            })?;
            self.run_in_transaction(&prepared, &[], cancel, usize::MAX).await?.into_complete()?;
        }
        Ok(())
    }

    /// Returns the targets once the open transaction has locked them against reads and writes.
    /// Under READ COMMITTED nothing else keeps another transaction's rows out of them.
    async fn lock_truncate_targets(
        &mut self,
        truncate: &ast::Truncate,
        cancel: &CancelFlag,
    ) -> Result<Targets> {
        let mut locked = BTreeSet::new();
        loop {
            // A wait for a lock may have changed the table of a name, or the foreign keys.
            let targets = self.truncate_targets(truncate).await?;
            let mut is_complete = true;
            for table in targets.tables.iter().filter(|it| it.state != DescState::Creating) {
                if locked.insert(table.id) {
                    is_complete = false;
                    self.take_table_lock(table.id, LockMode::All, false, cancel).await?;
                }
            }
            self.open_transaction()?.reclaim_kv();
            if is_complete {
                return Ok(targets);
            }
        }
    }

    /// Runs TRUNCATE in the open transaction, including its restart of sequences.
    pub(super) async fn truncate_in_transaction(
        &mut self,
        truncate: &ast::Truncate,
        cancel: &CancelFlag,
    ) -> Result<ExecResult> {
        // The restarts lock the sequences, so no row gets an old value after the deletion.
        let targets = match self.info.env.dialect.rules().has_postgres_locks {
            true => Box::pin(self.lock_truncate_targets(truncate, cancel)).await?,
            false => self.truncate_targets(truncate).await?,
        };
        let Targets { catalog, tables, .. } = &targets;
        // A writer that computes a sequence's name is stopped only by the lock on its table. That
        // lock would wait for a job, though.
        for table in tables.iter().filter(|_| truncate.restart_identity) {
            let is_idle = table.state == DescState::Public && table.elements.job.is_none();
            let has_sequences = catalog.owned_sequences(table).next().is_some();
            if is_idle && has_sequences {
                Box::pin(self.take_table_lock(table.id, LockMode::Writes, false, cancel)).await?;
            }
        }
        let restarted = tables.iter().filter(|_| truncate.restart_identity);
        for sequence in restarted.flat_map(|it| catalog.owned_sequences(it)) {
            self.lend_txn(cancel).await?;
            self.services
                .schema
                .restart_sequence(&self.info, sequence, (sequence.start, false))
                .await?;
            self.info.effects.sequences.record_set(sequence.id, None);
        }
        self.open_transaction()?.reclaim_kv();
        let starts = |catalog: &CatalogData| {
            let tables = tables.iter().filter_map(|it| catalog.table_by_id(it.id));
            let sequences = tables.flat_map(|it| catalog.owned_sequences(it));
            Vec::from_iter(sequences.map(|it| (it.id, it.start)))
        };
        if truncate.restart_identity
            && starts(&self.begin_statement().await?.data()) != starts(catalog)
        {
            return Err(retry_error("the sequences of a truncated table have changed"));
        }
        self.truncate_rows(&targets, cancel).await?;
        Ok(with_notices("TRUNCATE TABLE", targets.notices))
    }
}
