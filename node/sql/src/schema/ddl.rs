//! CREATE, DROP and TRUNCATE of databases and tables, each as a sequence of catalog changes.

use crdb_keys::layout;
use crdb_value::{Result, SqlError, SqlState};

use super::change::{Change, Decision, mark_table};
use super::rekey::implicit_notice;
use super::wait::CatalogWait;
use crate::catalog::{DatabaseDesc, DescState, NewTable, ROOT, TableName, undefined_table};
use crate::node::SqlNode;

impl SqlNode {
    /// Runs CREATE DATABASE. Returns false if IF NOT EXISTS skipped it.
    pub(crate) async fn create_database(&self, name: &str, if_not_exists: bool) -> Result<bool> {
        let (created, version) = self
            .catalog()
            .change(self.env.random_u64(), |snapshot, now| {
                if let Some(found) = snapshot.database_in_any_state(name) {
                    return match (found.state, if_not_exists) {
                        (DescState::Public, true) => Ok(Decision::Done(false)),
                        (DescState::Public, false) => Err(SqlError::new(
                            SqlState::DUPLICATE_DATABASE,
                            format!("database \"{name}\" already exists"),
                        )),
                        _ => Ok(Decision::Wait),
                    };
                }
                let mut change = Change::new(snapshot);
                let desc = DatabaseDesc {
                    id: change.take_id(),
                    name: name.to_owned(),
                    state: DescState::Public,
                    modified: snapshot.version() + 1,
                    modified_nanos: now,
                };
                change.set_name(ROOT, name, Some(desc.id));
                change.put_database(&desc);
                Ok(Decision::Publish(change, true))
            })
            .await?;
        CatalogWait::new(version).run(self).await?;
        Ok(created)
    }

    /// Runs CREATE TABLE. Returns the notices, or `None` if IF NOT EXISTS skipped it.
    pub(crate) async fn create_table(&self, new: &NewTable) -> Result<Option<Vec<String>>> {
        let partitioned = !new.desc.primary.partitioning.partitions.is_empty();
        let placement = if partitioned { Some(self.placement().await?) } else { None };
        let (created, version) = self
            .catalog()
            .change(self.env.random_u64(), |snapshot, now| {
                let database = snapshot.databases().find(|d| d.id == new.database);
                if database.is_none() {
                    return Err(SqlError::new(
                        SqlState::INVALID_CATALOG_NAME,
                        "the database was dropped meanwhile",
                    ));
                }
                if let Some(found) = snapshot.table(new.database, &new.desc.name) {
                    return match (found.state, new.if_not_exists) {
                        (DescState::Dropping, _) => Ok(Decision::Wait),
                        (_, true) => Ok(Decision::Done(None)),
                        (_, false) => Err(SqlError::new(
                            SqlState::DUPLICATE_TABLE,
                            format!("relation \"{}\" already exists", new.desc.name),
                        )),
                    };
                }
                let mut change = Change::new(snapshot);
                let mut desc = new.desc.clone();
                desc.id = change.take_id();
                desc.modified = snapshot.version() + 1;
                desc.modified_nanos = now;
                change.set_name(new.database, &desc.name, Some(desc.id));
                let mut notices = Vec::from_iter(implicit_notice(&desc));
                if let Some(placement) = &placement {
                    notices.extend(placement.apply(snapshot, &mut desc, &mut change));
                }
                change.put_table(&desc);
                Ok(Decision::Publish(change, Some(notices)))
            })
            .await?;
        if partitioned {
            self.announce_zones(version).await;
        }
        CatalogWait::new(version).run(self).await?;
        Ok(created)
    }

    /// Runs DROP TABLE for several tables at once. Returns the names that IF EXISTS skipped.
    pub(crate) async fn drop_tables(
        &self,
        names: &[TableName],
        if_exists: bool,
    ) -> Result<Vec<String>> {
        let ((ids, missing), _) = self
            .catalog()
            .change(self.env.random_u64(), |snapshot, now| {
                let mut change = Change::new(snapshot);
                let (mut ids, mut missing) = (Vec::new(), Vec::new());
                for name in names {
                    match snapshot.table(name.database, &name.name) {
                        Some(table) if table.state == DescState::Offline => {
                            return Ok(Decision::Wait);
                        }
                        Some(table) if table.state == DescState::Public => {
                            if ids.contains(&table.id) {
                                continue;
                            }
                            ids.push(table.id);
                            change.put_table(&mark_table(
                                table,
                                DescState::Dropping,
                                snapshot,
                                now,
                            ));
                        }
                        _ if if_exists => missing.push(name.shown.clone()),
                        _ => return Err(undefined_table(&name.shown)),
                    }
                }
                if ids.is_empty() {
                    return Ok(Decision::Done((ids, missing)));
                }
                Ok(Decision::Publish(change, (ids, missing)))
            })
            .await?;
        self.finish_tables(&ids).await?;
        Ok(missing)
    }

    /// Drops a database with its tables. Returns false if IF EXISTS skipped it.
    pub(crate) async fn drop_database(
        &self,
        name: &str,
        if_exists: bool,
        restrict: bool,
    ) -> Result<bool> {
        let (found, _) = self
            .catalog()
            .change(self.env.random_u64(), |snapshot, now| {
                let Some(database) = snapshot.database(name) else {
                    if if_exists {
                        return Ok(Decision::Done(None));
                    }
                    return Err(SqlError::new(
                        SqlState::INVALID_CATALOG_NAME,
                        format!("database \"{name}\" does not exist"),
                    ));
                };
                // One version marks the database and all its tables, so none can be created in
                // between.
                let mut change = Change::new(snapshot);
                let mut ids = Vec::new();
                for table in snapshot.all_tables(database.id) {
                    if table.state == DescState::Offline {
                        return Ok(Decision::Wait);
                    }
                    if restrict && table.state == DescState::Public {
                        return Err(SqlError::new(
                            SqlState("2BP01"),
                            format!("database \"{name}\" is not empty and RESTRICT was specified"),
                        ));
                    }
                    ids.push(table.id);
                    if table.state == DescState::Public {
                        change.put_table(&mark_table(table, DescState::Dropping, snapshot, now));
                    }
                }
                change.put_database(&DatabaseDesc {
                    state: DescState::Dropping,
                    modified: snapshot.version() + 1,
                    modified_nanos: now,
                    ..DatabaseDesc::clone(database)
                });
                Ok(Decision::Publish(change, Some((database.id, ids))))
            })
            .await?;
        let Some((id, tables)) = found else { return Ok(false) };
        self.finish_tables(&tables).await?;
        self.finish_database(id).await?;
        Ok(true)
    }

    /// Runs TRUNCATE for several tables at once.
    pub(crate) async fn truncate_tables(&self, names: &[TableName]) -> Result<()> {
        let (ids, _) = self
            .catalog()
            .change(self.env.random_u64(), |snapshot, now| {
                let mut change = Change::new(snapshot);
                let mut ids = Vec::new();
                for name in names {
                    match snapshot.table(name.database, &name.name) {
                        Some(table) if table.state == DescState::Offline => {
                            return Ok(Decision::Wait);
                        }
                        Some(table) if table.state == DescState::Public => {
                            if !ids.contains(&table.id) {
                                ids.push(table.id);
                                change.put_table(&mark_table(
                                    table,
                                    DescState::Offline,
                                    snapshot,
                                    now,
                                ));
                            }
                        }
                        _ => return Err(undefined_table(&name.shown)),
                    }
                }
                Ok(Decision::Publish(change, ids))
            })
            .await?;
        self.finish_tables(&ids).await
    }

    /// Runs the second step of DROP and TRUNCATE. Any node may run it, also concurrently.
    pub(crate) async fn finish_tables(&self, ids: &[u64]) -> Result<()> {
        let started = {
            self.catalog().adopt_latest().await?;
            let snapshot = self.catalog().pin().await?;
            let tables = ids.iter().filter_map(|id| snapshot.table_by_id(*id));
            tables.filter(|t| t.state != DescState::Public).map(|t| t.modified).max()
        };
        let Some(started) = started else { return Ok(()) };
        CatalogWait::new(started).users_of(ids.iter().copied()).run(self).await?;
        let retains = self.may_retain().await?;
        self.catalog()
            .change(self.env.random_u64(), |snapshot, now| {
                let mut change = Change::new(snapshot);
                for table in ids.iter().filter_map(|id| snapshot.table_by_id(*id)) {
                    // The table is in a later schema change, which this call must not finish.
                    if table.modified > started {
                        continue;
                    }
                    match table.state {
                        DescState::Public => {}
                        // The table is offline for a primary key change, not for a TRUNCATE.
                        DescState::Offline if table.rewriting.is_some() => {}
                        DescState::Offline => {
                            change.drop_rows(table.id, Some(table.primary.id), now);
                            let mut next = mark_table(table, DescState::Public, snapshot, now);
                            next.primary.id = next.take_index_id();
                            if retains {
                                change.retain_partitions(
                                    snapshot,
                                    (table, &snapshot.zones),
                                    &mut next,
                                    0,
                                );
                            }
                            change.put_table(&next);
                        }
                        DescState::Dropping => {
                            change.drop_rows(table.id, None, now);
                            change.set_name(table.database, &table.name, None);
                            change.writes.push((layout::descriptor_key(table.id), None));
                            change.drop_table_zones(snapshot, table, retains);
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
            let snapshot = self.catalog().pin().await?;
            snapshot.unfinished_databases().find(|d| d.id == id).map(|d| d.modified)
        };
        let Some(started) = started else { return Ok(()) };
        CatalogWait::new(started).run(self).await?;
        self.catalog()
            .change(self.env.random_u64(), |snapshot, _| {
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
