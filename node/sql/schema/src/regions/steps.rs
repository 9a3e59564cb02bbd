//! The second step of ADD REGION and DROP REGION.

use std::sync::Arc;

use crdb_keys::Span;
use crdb_sql_catalog::regions::{Region, RegionState};
use crdb_sql_catalog::{CatalogData, DatabaseDesc, TableDesc, TypeDesc, ZoneObject};
use crdb_sql_runtime::kv::{Batch, sql};
use crdb_value::names::quote_literal;
use crdb_value::{Result, SqlError, SqlState};

use super::database::check_unused;
use crate::SchemaChanger;
use crate::change::Decision;
use crate::enum_uses::expressions;
use crate::retention::PlacementWait;
use crate::table_edits::TableEdits;
use crate::wait::{CatalogWait, waiting_error};

/// The result of one attempt at the second step.
enum Attempt {
    /// No region is pending any more. These are the notices.
    Done(Vec<String>),
    /// It has to wait for these.
    Blocked(Vec<String>),
}

fn regional_tables(catalog: &CatalogData, database: u64) -> impl Iterator<Item = &Arc<TableDesc>> {
    catalog.tables(database).filter(|it| it.is_regional_by_row())
}

/// Lists the spans of a table's partition for `region`, the rows first.
fn region_spans(table: &Arc<TableDesc>, region: &str) -> Vec<(Span, ZoneObject)> {
    let mut spans = table.partition_zones();
    spans.retain(|(_, it)| it.partition().is_some_and(|it| it.name == region));
    spans
}

impl SchemaChanger {
    /// Finishes the change of a database's pending region, if it has one. Returns the notices.
    pub(super) async fn finish_region_change(&self, database: u64) -> Result<Vec<String>> {
        let started = self.node.clock.wall_nanos();
        loop {
            let blockers = match self.attempt_step(database).await? {
                Attempt::Done(notices) => return Ok(notices),
                Attempt::Blocked(blockers) => blockers,
            };
            if self.node.catalog().elapsed_since(started) > self.node.limits.schema_change_wait {
                return Err(
                    waiting_error(&blockers).with_hint("The change goes on in the background.")
                );
            }
            self.node.catalog().pause(started).await;
        }
    }

    /// Tries to finish the region changes that have not advanced since a `stale` time.
    pub(crate) async fn finish_stale_region_changes(
        &self,
        stale: impl Fn(u64) -> bool,
    ) -> Result<()> {
        let catalog = self.node.catalog().pin().await?.data();
        let is_pending =
            |it: &DatabaseDesc| it.regions.as_ref().is_some_and(|it| it.pending().is_some());
        for database in catalog.databases().filter(|it| is_pending(it) && stale(it.modified_nanos))
        {
            self.attempt_step(database.id).await?;
        }
        Ok(())
    }

    async fn attempt_step(&self, id: u64) -> Result<Attempt> {
        self.node.catalog().adopt_latest().await?;
        let catalog = self.node.catalog().pin().await?.data();
        let Some(region) = catalog.regions(id).and_then(|it| it.pending()) else {
            return Ok(Attempt::Done(Vec::new()));
        };
        let version = catalog.database_by_id(id).map_or(0, |it| it.modified);
        let tables = Vec::from_iter(regional_tables(&catalog, id).map(|it| it.id));
        let mut blockers = CatalogWait::new(version).users_of(tables).blockers(&self.node).await?;
        let mut stays = region.state() == RegionState::Adding;
        if blockers.is_empty() && stays {
            for table in regional_tables(&catalog, id) {
                let mut wait = PlacementWait::of_spans(
                    &self.node,
                    &catalog,
                    table.id,
                    region_spans(table, &region.name),
                );
                if !wait.is_done(&self.node).await? {
                    blockers
                        .push(format!("the new ranges of table \"{}\" to be placed", table.name));
                }
            }
        } else if blockers.is_empty() {
            stays = self.table_with_rows(&catalog, id, &region.name).await?.is_some();
        }
        if !blockers.is_empty() {
            return Ok(Attempt::Blocked(blockers));
        }
        let ((is_done, notices), version) = self
            .change_catalog(|snapshot, now| {
                let mut edits = TableEdits::new(snapshot, now);
                let Some(database) =
                    snapshot.database_by_id(id).filter(|it| it.modified == version)
                else {
                    return Ok(Decision::Done((false, Vec::new())));
                };
                edits.finish_region(database, region, stays)?;
                Ok(edits.decide(true))
            })
            .await?;
        CatalogWait::new(version).run(&self.node).await?;
        Ok(match is_done {
            true => Attempt::Done(notices),
            false => Attempt::Blocked(vec!["another change of the database".to_owned()]),
        })
    }

    /// Returns the name of a table that has a row in `region`.
    async fn table_with_rows(
        &self,
        catalog: &CatalogData,
        database: u64,
        region: &str,
    ) -> Result<Option<String>> {
        for table in regional_tables(catalog, database) {
            let mut left =
                Vec::from_iter(region_spans(table, region).into_iter().take(1).map(|it| it.0));
            while let Some(span) = left.pop() {
                let mut batch = Batch::new();
                batch.scan(&span, 1, 0, false);
                if !sql(self.node.kv.send(batch, None, None).await)?
                    .page(0)?
                    .into_rows(&mut left)
                    .is_empty()
                {
                    return Ok(Some(table.name.clone()));
                }
            }
        }
        Ok(None)
    }

    /// Fails if a table has a row in `region`.
    pub(super) async fn check_region_empty(&self, database: u64, region: &str) -> Result<()> {
        let catalog = self.node.catalog().pin().await?.data();
        let Some(table) = self.table_with_rows(&catalog, database, region).await? else {
            return Ok(());
        };
        let message =
            format!("cannot drop region \"{region}\" because table \"{table}\" has rows in it");
        Err(SqlError::new(SqlState::DEPENDENT_OBJECTS, message)
            .with_hint("Move the rows to another region with UPDATE, or delete them."))
    }
}

impl TableEdits<'_> {
    /// Opens the pending `region` if it `stays`, and otherwise removes it.
    fn finish_region(
        &mut self,
        database: &DatabaseDesc,
        region: &Region,
        stays: bool,
    ) -> Result<()> {
        let (snapshot, name) = (self.snapshot, region.name.as_str());
        let (regions, ty) = snapshot.require_regions(database.id)?;
        let mut regions = regions.clone();
        if stays || check_unused(snapshot, database, name).is_err() {
            regions.all.iter_mut().for_each(|it| it.set_state(RegionState::Public));
            return self.set_regions(database, regions);
        }
        regions.all.retain(|it| it.name != name);
        for table in snapshot.tables(database.id) {
            self.leave_region(table, name);
        }
        match regions.all.is_empty() {
            true => self.edit_database(database, |it| it.regions = None),
            false => self.set_regions(database, regions.clone())?,
        }
        let mut ty = TypeDesc::clone(ty);
        ty.values.retain(|it| it.label != name);
        match user_of_value(snapshot, &ty, name) {
            Some(user) => self.notices.push(format!(
                "type {} keeps the value {}, which {user} may use",
                ty.name,
                quote_literal(name)
            )),
            None if regions.all.is_empty() => self.change.remove_type(&ty),
            None => self.change.put_type(&ty),
        }
        Ok(())
    }

    /// Removes what a table that is REGIONAL BY ROW has in a region, before its partition goes.
    fn leave_region(&mut self, table: &Arc<TableDesc>, region: &str) {
        let snapshot = self.snapshot;
        if table.elements.home.as_ref().is_some_and(|it| it.region.as_deref() == Some(region)) {
            self.edit(table).elements.home = None;
        }
        // Old versions that may be anywhere must not keep the region's nodes from being removed.
        let partition = ZoneObject::partitions(table)
            .find(|it| it.partition().is_some_and(|it| it.name == region));
        if partition.is_some_and(|it| snapshot.zones.compiled(&it.path()).excludes_stores()) {
            let (mut left, mut owner) = (TableDesc::clone(table), self.edit(table).clone());
            left.primary.partitioning.partitions.retain(|it| it.name == region);
            self.change.retain_partitions(snapshot, (&left, &snapshot.zones), &mut owner, 0);
            *self.edit(table) = owner;
        }
    }
}

/// Describes an object that may hold or name the value `label` of the region type.
fn user_of_value(catalog: &CatalogData, ty: &TypeDesc, label: &str) -> Option<String> {
    let literal = quote_literal(label);
    let uses = |table: &&Arc<TableDesc>| {
        let mut columns = table.columns.iter().enumerate();
        table.elements.alteration.is_some()
            || columns
                .any(|(at, it)| ty.is_used_by(it.spec.ty) && table.region_column() != Some(at))
            || expressions(&mut TableDesc::clone(table)).any(|(sql, _)| sql.contains(&literal))
    };
    let user = catalog.users_of(ty.id).next().or_else(|| catalog.tables(ty.database).find(uses))?;
    Some(user.described().to_string())
}
