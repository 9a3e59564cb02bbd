//! TRUNCATE as an online schema change: its tables go offline, and return with new indexes once
//! their users have ended. Until then the statement can undo it.

use std::sync::Arc;

use crdb_settings::Version;
use crdb_sql_catalog::acl::TRUNCATE;
use crdb_sql_catalog::{
    Access, CatalogData, DescState, Need, Rights, SequenceDesc, TableDesc, TableName,
    undefined_table,
};
use crdb_sql_runtime::activity::CancelFlag;
use crdb_sql_runtime::catalog_cache::Snapshot;
use crdb_sql_runtime::context::{PublishedChange, SessionInfo};
use crdb_sql_runtime::schema_txn::LockWaitPolicy;
use crdb_value::{Result, SqlError, SqlState};

use super::SchemaChanger;
use super::change::{Change, Decision, mark_table};
use super::ddl::find_table;
use super::table_edits::TableEdits;

/// Finds the tables of a TRUNCATE in a catalog version, unless its statement has to start over.
type FindTargets<'a> = &'a (dyn Fn(&Snapshot) -> Result<Option<Vec<Arc<TableDesc>>>> + Sync);

impl SchemaChanger {
    /// Runs TRUNCATE for several tables at once. With `restarts`, which needs `Version::V0_2`, the
    /// catalog version that empties them also restarts their sequences. Returns false, without an
    /// effect, if `targets` finds none.
    pub async fn truncate_tables(
        &self,
        info: &SessionInfo,
        targets: FindTargets<'_>,
        restarts: bool,
    ) -> Result<bool> {
        let started = self.node.clock.wall_nanos();
        loop {
            let (tables, version) = self.take_offline(info, targets, restarts).await?;
            if tables.is_empty() {
                return Ok(false);
            }
            let ids = Vec::from_iter(tables.iter().map(|it| it.id));
            if let Some(error) = Box::pin(self.wait_within_lock_timeout(info, &ids)).await?
                && Box::pin(self.undo_truncation(&ids, version)).await?
            {
                return Err(error);
            }
            self.finish_tables(&ids).await.map_err(|error| match error.code {
                SqlState::LOCK_NOT_AVAILABLE if restarts => error.with_hint(
                    "The TRUNCATE goes on in the background once these transactions have ended, \
                     but is undone if one of its sequences is locked then. Check its tables.",
                ),
                _ => error,
            })?;
            let catalog = self.node.catalog().pin().await?.data();
            let has_old_rows = tables.iter().any(|old| {
                catalog.table_by_id(old.id).is_some_and(|it| it.primary.id == old.primary.id)
            });
            // A locked sequence may have undone it, or the interruption of a concurrent TRUNCATE.
            if !has_old_rows {
                return Ok(true);
            }
            self.pause_for_change(started).await?;
        }
    }

    /// Runs the first step of TRUNCATE, and returns its tables and its catalog version.
    async fn take_offline(
        &self,
        info: &SessionInfo,
        targets: FindTargets<'_>,
        restarts: bool,
    ) -> Result<(Vec<Arc<TableDesc>>, u64)> {
        let decide = |snapshot: &Snapshot, now| {
            let Some(tables) = targets(snapshot)? else {
                return Ok(Decision::Done((Vec::new(), Vec::new())));
            };
            let mut edits = TableEdits::new(snapshot, now);
            if tables.iter().any(|it| it.state == DescState::Creating || it.elements.job.is_some())
            {
                return Ok(Decision::Wait);
            }
            for table in &tables {
                let offline = edits.edit(table);
                offline.state = DescState::Offline;
                offline.elements.restarts_sequences = restarts;
                // These writes make the step wait for the locks on the sequences.
                for sequence in snapshot.owned_sequences(table).filter(|_| restarts) {
                    edits.change.put_sequence(snapshot, SequenceDesc::clone(sequence));
                }
            }
            Ok(edits.decide(tables))
        };
        let publishing = |(tables, _): &(Vec<Arc<TableDesc>>, _), version| {
            let tables = tables.iter().map(|it| it.id).collect();
            *info.effects.published.lock() = Some(PublishedChange::Truncation { tables, version });
        };
        let timeout = Some(info.lock_timeout()?).filter(|it| !it.is_zero());
        let timeout = timeout.unwrap_or(self.node.limits.schema_change_wait);
        let ((tables, _), version) = self.change_unlocked(timeout, decide, publishing).await?;
        Ok((tables, version))
    }

    /// Waits for the users of offline tables if the session has a `lock_timeout`, and returns the
    /// error for exceeding it.
    async fn wait_within_lock_timeout(
        &self,
        info: &SessionInfo,
        ids: &[u64],
    ) -> Result<Option<SqlError>> {
        let (timeout, started) = (info.lock_timeout()?, self.node.clock.wall_nanos());
        if timeout.is_zero() {
            return Ok(None);
        }
        let Some((mut wait, _)) = self.wait_for_users(ids).await? else { return Ok(None) };
        let policy = LockWaitPolicy { timeout, nowait: false, cancel: CancelFlag::new() };
        loop {
            let blockers = wait.users(&self.node).await?;
            if blockers.is_empty() {
                return Ok(None);
            }
            if let Err(error) = policy.next_round(&self.node, started, &blockers.join(", ")) {
                return Ok(Some(error));
            }
            self.node.catalog().pause(started).await;
        }
    }

    /// Returns the tables that a TRUNCATE took offline in `version` with their rows. False means
    /// that it has finished or goes on, as it always does before `Version::V0_2`: an old node would
    /// take the tables' return for the success of its own TRUNCATE.
    pub async fn undo_truncation(&self, ids: &[u64], version: u64) -> Result<bool> {
        if !self.node.has_version(Version::V0_2).await? {
            return Ok(false);
        }
        let undone = self.change_catalog(|snapshot, now| {
            let mut change = Change::new(snapshot);
            for id in ids {
                let table = snapshot.table_by_id(*id).filter(|it| {
                    it.state == DescState::Offline
                        && it.modified == version
                        && it.rewriting.is_none()
                });
                let Some(table) = table else { return Ok(Decision::Done(false)) };
                let mut next = mark_table(table, DescState::Public, snapshot, now);
                next.elements.restarts_sequences = false;
                change.put_table(&next);
            }
            Ok(Decision::Publish(change, true))
        });
        Ok(undone.await?.0)
    }
}

/// Returns the tables that a TRUNCATE empties: the named ones, their partitions and, with
/// `cascade`, all that reference them. Without it, fails if another table references one of them.
pub fn truncated_tables(
    catalog: &CatalogData,
    rights: &Rights,
    names: &[TableName],
    cascade: bool,
) -> Result<Vec<Arc<TableDesc>>> {
    let mut tables: Vec<Arc<TableDesc>> = Vec::new();
    for name in names {
        let table = find_table(catalog, name)?.ok_or_else(|| undefined_table(&name.shown))?;
        table.refuse_materialized("truncate")?;
        let table = table.check(rights, Access::Privilege(TRUNCATE))?;
        tables.extend(tables.iter().all(|it| it.id != table.id).then(|| Arc::clone(table)));
    }
    let mut next = 0;
    while let Some(parent) = tables.get(next).cloned() {
        next += 1;
        for partition in catalog.partitions_of(parent.id) {
            tables.extend(
                tables.iter().all(|it| it.id != partition.id).then(|| Arc::clone(partition)),
            );
        }
        for (child, _) in catalog.foreign_keys_to(parent.id) {
            let covering = [Some(child.id), child.partition_of().map(|it| it.table)];
            if tables.iter().any(|it| covering.contains(&Some(it.id))) {
                continue;
            }
            if !cascade {
                return Err(SqlError::new(
                    SqlState::FEATURE_NOT_SUPPORTED,
                    "cannot truncate a table referenced in a foreign key constraint",
                )
                .with_detail(format!("Table \"{}\" references \"{}\".", child.name, parent.name))
                .with_hint(format!(
                    "Truncate table \"{}\" at the same time, or use TRUNCATE ... CASCADE.",
                    child.name
                )));
            }
            rights.check(&[Need::relation(child.id, TRUNCATE)])?;
            tables.push(Arc::clone(child));
        }
    }
    Ok(tables)
}
