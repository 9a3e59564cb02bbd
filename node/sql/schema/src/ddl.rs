//! DROP of databases and tables as a sequence of catalog changes, whose last TRUNCATE shares.

use std::collections::{BTreeMap, BTreeSet};

use crdb_keys::layout;
use crdb_sql_catalog::{
    Access, CatalogData, DatabaseDesc, DescState, Object, ROOT, ResolvedTable, TableDesc,
    TableName, undefined_table,
};
use crdb_sql_plan::analyze::resolve_database;
use crdb_sql_runtime::catalog_cache::Snapshot;
use crdb_sql_runtime::context::SessionInfo;
use crdb_value::{Result, SqlError, SqlState};

use super::SchemaChanger;
use super::change::{Change, Decision, mark_table};
use super::publish::Applied;
use super::table_edits::TableEdits;
use super::wait::CatalogWait;

impl SchemaChanger {
    /// Runs DROP TABLE for several tables at once, and returns the notices.
    pub async fn drop_tables(
        &self,
        info: &SessionInfo,
        names: &[TableName],
        if_exists: bool,
        cascade: bool,
    ) -> Result<Vec<String>> {
        let ((ids, notices), applied) = self
            .apply_change(info, |snapshot, now| {
                let rights = info.rights_at(snapshot);
                let (mut edits, mut tables) = (TableEdits::new(snapshot, now), BTreeMap::new());
                for name in names {
                    let found = snapshot.table(name.schema, &name.name);
                    let found = found.and_then(|it| snapshot.table_by_id(it.id()));
                    if let Some(noun) = found.filter(|it| it.query().is_some()).map(|it| it.noun())
                    {
                        let hint = format!("Use DROP {} to remove a {noun}.", noun.to_uppercase());
                        return Err(wrong_kind_error(name, "table").with_hint(hint));
                    }
                    match find_table(snapshot, name)? {
                        Some(table) => {
                            let table = table.check(&rights, Access::Drop)?;
                            edits.edit(table).state = DescState::Dropping;
                            tables.insert(table.id, table);
                        }
                        None if if_exists => edits
                            .notices
                            .push(format!("relation \"{}\" does not exist, skipping", name.shown)),
                        None => return Err(undefined_table(&name.shown)),
                    }
                }
                for id in Vec::from_iter(tables.keys().copied()) {
                    for partition in snapshot.partitions_of(id) {
                        edits.edit(partition).state = DescState::Dropping;
                        tables.insert(partition.id, partition);
                    }
                }
                for table in tables.values() {
                    let keys: Vec<_> = snapshot
                        .foreign_keys_to(table.id)
                        .map(|(child, key)| (child.id, key.oid))
                        .collect();
                    edits.drop_views_of(table.id, &table.described(), cascade)?;
                    edits.drop_foreign_keys(&keys, &format!("table {}", table.name), cascade)?;
                    let owned = Vec::from_iter(snapshot.owned_sequences(table).map(|it| &**it));
                    if !cascade {
                        edits.await_new_defaults(&owned)?;
                    }
                    edits.drop_sequences(&owned, cascade)?;
                }
                let dropped = edits.dropped_tables();
                Ok(edits.decide(dropped))
            })
            .await?;
        if applied != Applied::Staged {
            self.finish_tables(&ids).await?;
        }
        Ok(notices)
    }

    /// Drops a database with its tables. Returns false if IF EXISTS skipped it.
    pub async fn drop_database(
        &self,
        info: &SessionInfo,
        name: &str,
        if_exists: bool,
        restrict: bool,
    ) -> Result<bool> {
        let decide = |snapshot: &Snapshot, now| {
            let database = match resolve_database(snapshot, name) {
                Err(_) if if_exists => return Ok(Decision::Done((None, Vec::new()))),
                found => found?.check(&info.rights_at(snapshot), Access::Owner)?,
            };
            // One version marks the database and all its tables, so none can be created in
            // between.
            let mut edits = TableEdits::new(snapshot, now);
            let sequences: Vec<_> = snapshot.sequences(database.id).map(|it| &**it).collect();
            let mut objects = snapshot.objects(database.id);
            if restrict && objects.any(|it| matches!(it, Object::Relation(_) | Object::Type(_))) {
                let message =
                    format!("database \"{name}\" is not empty and RESTRICT was specified");
                return Err(SqlError::new(SqlState::DEPENDENT_OBJECTS, message));
            }
            snapshot
                .tables(database.id)
                .for_each(|table| edits.edit(table).state = DescState::Dropping);
            snapshot.views(database.id).for_each(|view| edits.remove_view(view));
            snapshot.types(database.id).for_each(|ty| edits.change.remove_type(ty));
            edits.drop_sequences(&sequences, true)?;
            for schema in snapshot.schemas(database.id).filter(|it| !it.is_initial()) {
                edits.change.writes.push((layout::descriptor_key(schema.id), None));
            }
            let ids: Vec<u64> = snapshot.all_tables(database.id).map(|table| table.id).collect();
            edits.change.put_database(&DatabaseDesc {
                state: DescState::Dropping,
                modified: snapshot.version() + 1,
                modified_nanos: now,
                ..DatabaseDesc::clone(database)
            });
            Ok(edits.decide(Some((database.id, ids))))
        };
        let publishing = |_: &_, _| info.effects.mark_published();
        let ((found, _), _) =
            self.change_unlocked(self.node.limits.schema_change_wait, decide, publishing).await?;
        let Some((id, tables)) = found else { return Ok(false) };
        self.finish_tables(&tables).await?;
        self.finish_database(id).await?;
        Ok(true)
    }

    /// Returns the wait between the two steps of DROP and TRUNCATE, with the version of the first,
    /// unless the tables are finished.
    pub(super) async fn wait_for_users(&self, ids: &[u64]) -> Result<Option<(CatalogWait, u64)>> {
        self.node.catalog().adopt_latest().await?;
        let catalog = self.node.catalog().pin().await?.data();
        let tables = || ids.iter().filter_map(|id| catalog.table_by_id(*id));
        let unfinished =
            tables().filter(|t| matches!(t.state, DescState::Offline | DescState::Dropping));
        // A transaction that has drawn an id may still insert it.
        let used = tables().flat_map(|it| catalog.with_restarted_sequences(it));
        let started = unfinished.map(|t| t.modified).max();
        Ok(started.map(|started| (CatalogWait::new(started).users_of(used), started)))
    }

    /// Runs the second step of DROP and TRUNCATE. Any node may run it, also concurrently.
    pub(crate) async fn finish_tables(&self, ids: &[u64]) -> Result<()> {
        let Some((wait, started)) = self.wait_for_users(ids).await? else { return Ok(()) };
        wait.run(&self.node).await?;
        let retains = self.may_retain().await?;
        self.change_catalog(|snapshot, now| {
            let (mut change, blocked) = (Change::new(snapshot), blocked_truncations(snapshot));
            for table in ids.iter().filter_map(|id| snapshot.table_by_id(*id)) {
                // The table is in a later schema change, which this call must not finish.
                if table.modified > started {
                    continue;
                }
                match table.state {
                    DescState::Public | DescState::Creating => {}
                    // The table is offline for a primary key change, not for a TRUNCATE.
                    DescState::Offline if table.rewriting.is_some() => {}
                    DescState::Offline => {
                        let mut next = mark_table(table, DescState::Public, snapshot, now);
                        next.elements.restarts_sequences = false;
                        if !blocked.contains(&table.modified) {
                            change.empty_table(snapshot, table, &mut next, retains);
                        }
                        change.put_table(&next);
                    }
                    DescState::Dropping => {
                        change.drop_rows(table.id, None);
                        change.set_name(table.schema, &table.name, None);
                        change.writes.push((layout::descriptor_key(table.id), None));
                        change.drop_table_zones(snapshot, table, retains);
                        change.end_copy(snapshot, table.id, now);
                    }
                }
            }
            if change.writes.is_empty() {
                return Ok(Decision::Done(()));
            }
            Ok(Decision::Publish(change, ()))
        })
        .await?;
        Ok(())
    }

    /// Runs the second step of DROP DATABASE, after its tables are gone.
    pub(crate) async fn finish_database(&self, id: u64) -> Result<()> {
        let started = {
            let snapshot = self.node.catalog().pin().await?;
            snapshot.unfinished_databases().find(|d| d.id == id).map(|d| d.modified)
        };
        let Some(started) = started else { return Ok(()) };
        CatalogWait::new(started).run(&self.node).await?;
        self.change_catalog(|snapshot, _| {
            let Some(database) = snapshot.unfinished_databases().find(|d| d.id == id) else {
                return Ok(Decision::Done(()));
            };
            if snapshot.all_tables(id).next().is_some() {
                return Ok(Decision::Wait);
            }
            let mut change = Change::new(snapshot);
            change.set_name(ROOT, &database.name, None);
            change.writes.push((layout::descriptor_key(id), None));
            if !snapshot.retained.iter().any(|record| record.table.database == id) {
                change.drop_zone(snapshot, id);
            }
            Ok(Decision::Publish(change, ()))
        })
        .await?;
        Ok(())
    }
}

impl Change {
    /// Gives the `next` version of an offline table new indexes, and its sequences new counters if
    /// the TRUNCATE restarts them.
    fn empty_table(
        &mut self,
        snapshot: &Snapshot,
        table: &TableDesc,
        next: &mut TableDesc,
        retains: bool,
    ) {
        self.drop_layout(table);
        next.renumber_indexes();
        next.elements.statistics = None;
        if retains {
            self.retain_partitions(snapshot, (table, &snapshot.zones), next, 0);
        }
        if table.elements.restarts_sequences {
            for sequence in snapshot.owned_sequences(table) {
                self.put_restarted(snapshot, sequence, sequence.start);
            }
        }
    }
}

/// Returns the first catalog version of each TRUNCATE that has to restart a locked sequence. The
/// lock's holder may be waiting for its tables, so they return with their rows, and it starts over.
fn blocked_truncations(catalog: &CatalogData) -> BTreeSet<u64> {
    let locks = catalog.locks().filter(|lock| lock.is_on(lock.object));
    let owners = locks.filter_map(|lock| catalog.sequence_by_id(lock.object)?.owner);
    let tables = owners.filter_map(|owner| catalog.table_by_id(owner.table));
    tables.filter(|it| it.elements.restarts_sequences).map(|it| it.modified).collect()
}

/// Finds a table, and fails if the name is that of another relation.
pub(super) fn find_table<'a>(
    catalog: &'a CatalogData,
    name: &TableName,
) -> Result<Option<ResolvedTable<'a>>> {
    match catalog.table(name.schema, &name.name) {
        Some(table) if !table.is_view() => Ok(Some(table)),
        _ if catalog.has_live_relation(name.schema, &name.name) => {
            Err(wrong_kind_error(name, "table"))
        }
        _ => Ok(None),
    }
}

/// Returns the error for a relation that is not of the `kind` that the statement needs.
pub(super) fn wrong_kind_error(name: &TableName, kind: &str) -> SqlError {
    SqlError::new(SqlState::WRONG_OBJECT_TYPE, format!("\"{}\" is not a {kind}", name.shown))
}
