//! The first step of CREATE DATABASE and ALTER DATABASE with regions.

use crdb_settings::Version;
use crdb_sql_catalog::acl::ObjectKind;
use crdb_sql_catalog::enums::EnumValue;
use crdb_sql_catalog::regions::{Locality, REGION_TYPE, RegionState, Regions, no_regions_error};
use crdb_sql_catalog::{Access, DatabaseDesc, Need, Rights, TypeDesc, duplicate_type};
use crdb_sql_plan::analyze::{check_unplaced, placed_error, resolve_database};
use crdb_sql_runtime::audit::AuditEvent;
use crdb_sql_runtime::catalog_cache::Snapshot;
use crdb_sql_runtime::context::SessionInfo;
use crdb_sqlfront::ast::{self, RegionChange, SurvivalGoal};
use crdb_value::enums::key_between;
use crdb_value::names::quote_ident;
use crdb_value::system_names::PUBLIC;
use crdb_value::{Result, SqlError, SqlState};
use crdb_zoneconfig::{NamedZone, ZonePath};

use super::edit::{self, invalid};
use super::survival::check_goal;
use crate::SchemaChanger;
use crate::change::{Change, Decision};
use crate::enums::check_label;
use crate::publish::Applied;
use crate::table_edits::TableEdits;
use crate::topology::Topology;

/// The origin of a change of regions.
#[derive(Clone, Copy)]
pub(super) enum Author<'a> {
    Session(&'a SessionInfo),
    /// A call, with its audit event.
    AdminApi(&'a AuditEvent),
}

impl Change {
    /// Gives the region type a value for each of `regions`, in the order of their names.
    fn add_region_values(&mut self, ty: &mut TypeDesc, regions: &Regions) -> Result<()> {
        for label in regions.names() {
            let Err(at) = ty.values.binary_search_by(|it| it.label.as_str().cmp(label)) else {
                continue;
            };
            check_label(label)?;
            // At one position the labels decide the order, so equal regions get equal keys in every
            // database, and RESTORE can move a table between them.
            let key = key_between(None, None, label);
            let oid = u32::try_from(self.take_id()).unwrap_or(u32::MAX);
            ty.values.insert(at, EnumValue { oid, label: label.to_owned(), key });
        }
        Ok(())
    }

    fn new_region_type(&mut self, database: &DatabaseDesc, schema: u64) -> TypeDesc {
        let owner = database.access.database.owner();
        TypeDesc {
            id: self.take_type_id(),
            acl: database.access.new_acl((database.id, schema), ObjectKind::Type, owner),
            database: database.id,
            schema,
            name: REGION_TYPE.to_owned(),
            is_region_type: true,
            ..TypeDesc::default()
        }
    }

    /// Stores the region type of a new database, if it has regions.
    pub(crate) fn create_region_type(&mut self, database: &DatabaseDesc) -> Result<()> {
        let Some(regions) = &database.regions else { return Ok(()) };
        let mut ty = self.new_region_type(database, database.id);
        self.add_region_values(&mut ty, regions)?;
        self.put_type(&ty);
        Ok(())
    }
}

impl TableEdits<'_> {
    /// Gives a database `regions`, and its region type and its tables the same ones.
    pub(super) fn set_regions(&mut self, database: &DatabaseDesc, regions: Regions) -> Result<()> {
        let snapshot = self.snapshot;
        let known = snapshot.region_type(database.id);
        let mut ty = match known {
            Some(ty) => TypeDesc::clone(ty),
            None => self.change.new_region_type(database, schema_for_type(snapshot, database)?),
        };
        self.change.add_region_values(&mut ty, &regions)?;
        if known.is_none_or(|known| **known != ty) {
            self.change.put_type(&ty);
        }
        if database.regions.as_ref().is_none_or(|old| old.all != regions.all) {
            for table in snapshot.tables(database.id) {
                // A second layout, or the target of an ALTER TABLE, has a copy of the partitions.
                let has_copy = table.elements.rewrite.is_some() || table.is_regional_by_row();
                self.awaited.extend(table.elements.job.filter(|_| has_copy).map(|_| table.id));
                if let Some(column) = table.region_column() {
                    self.edit(table).partition_by_region(column, &regions, &ty);
                }
            }
        }
        self.edit_database(database, |it| it.regions = Some(regions));
        Ok(())
    }
}

/// Returns the schema for a new region type, in which its name must be free.
fn schema_for_type(snapshot: &Snapshot, database: &DatabaseDesc) -> Result<u64> {
    let schema = snapshot.schema(database.id, PUBLIC).ok_or_else(|| {
        let message =
            format!("the type {REGION_TYPE} needs the schema \"{PUBLIC}\", which does not exist");
        SqlError::new(SqlState::INVALID_SCHEMA_NAME, message)
    })?;
    let is_taken = snapshot.resolve_type(schema.id, REGION_TYPE).is_some()
        || snapshot.has_relation(schema.id, REGION_TYPE);
    if is_taken { Err(duplicate_type(REGION_TYPE)) } else { Ok(schema.id) }
}

/// Fails if the regions would override constraints that the user may not change.
fn check_may_override(snapshot: &Snapshot, rights: &Rights) -> Result<()> {
    let inherited = snapshot.zones.compiled(&ZonePath::named(NamedZone::Default));
    let need =
        inherited.excludes_stores().then(|| Need::system(ast::SystemPrivilege::ModifyZoneConfig));
    rights.check(need.as_slice())
}

/// Fails if a database is placed in a way that its first region would override.
fn check_convertible(snapshot: &Snapshot, database: &DatabaseDesc) -> Result<()> {
    if database.name == "system" {
        return Err(SqlError::unsupported("regions for the database \"system\"")
            .with_hint("Its ranges spread over all regions by themselves."));
    }
    if snapshot.zones.record(database.id).is_some_and(|it| it.sets_placement()) {
        return Err(placed_error(&format!("DATABASE {}", quote_ident(&database.name))));
    }
    if let Some(table) = snapshot.tables(database.id).find(|it| it.is_partitioned_table()) {
        return Err(SqlError::unsupported("partitioned tables in a multi-region database")
            .with_hint(format!("Drop \"{}\" after detaching its partitions.", table.name)));
    }
    snapshot.tables(database.id).try_for_each(|table| check_unplaced(snapshot, table))
}

/// Whether a change asks more of the nodes than the database did before.
fn raises_demands(change: &RegionChange, before: Option<&Regions>) -> bool {
    match change {
        RegionChange::SetPrimary(_) => before.is_none(),
        RegionChange::Survive(goal) => {
            before.is_none_or(|it| it.survives_region != (*goal == SurvivalGoal::Region))
        }
        _ => false,
    }
}

impl SchemaChanger {
    /// Reads the nodes for a statement about regions, which needs `Version::V0_2`.
    pub async fn topology_for_regions(&self) -> Result<Topology> {
        self.node.require_version(Version::V0_2, "multi-region databases").await?;
        self.topology().await
    }

    /// Returns the regions that `clauses` give a new database, if its nodes can meet their goal.
    pub fn new_regions(
        (snapshot, rights): (&Snapshot, &Rights),
        topology: &Topology,
        clauses: &ast::DatabaseRegions,
    ) -> Result<Regions> {
        let regions = edit::of_new_database(clauses)?;
        check_may_override(snapshot, rights)?;
        check_goal(snapshot, topology, &regions, regions.names()).map(|()| regions.clone())
    }

    /// Runs an ALTER DATABASE that changes its regions, and returns the notices.
    pub async fn alter_regions(
        &self,
        info: &SessionInfo,
        alter: &ast::AlterRegions,
    ) -> Result<Vec<String>> {
        let rights = |snapshot: &Snapshot| info.rights_at(snapshot);
        self.change_regions(Author::Session(info), &rights, alter.database.as_str(), &alter.change)
            .await
    }

    /// Changes the regions of the database `name`.
    pub(super) async fn change_regions(
        &self,
        author: Author<'_>,
        rights: &(dyn Fn(&Snapshot) -> Rights + Sync),
        name: &str,
        change: &RegionChange,
    ) -> Result<Vec<String>> {
        let topology = self.topology_for_regions().await?;
        let id = {
            let snapshot = self.node.catalog().pin().await?;
            resolve_database(&snapshot, name)?.check(&rights(&snapshot), Access::Owner)?.id
        };
        // An earlier statement may have been interrupted, and this one may repeat it.
        drop(self.finish_region_change(id).await?);
        if let RegionChange::Drop { region, .. } = change {
            self.check_region_empty(id, region.as_str()).await?;
        }
        let decide = |snapshot: &Snapshot, now| {
            let rights = rights(snapshot);
            let database = resolve_database(snapshot, name)?.check(&rights, Access::Owner)?;
            let mut edits = TableEdits::new(snapshot, now);
            let is_pending = edits.alter_regions(database, change, (&topology, &rights))?;
            let mut decision = edits.decide(is_pending);
            if let (Author::AdminApi(event), Decision::Publish(change, _)) = (author, &mut decision)
            {
                change.record(&self.node, event);
            }
            Ok(decision)
        };
        let ((is_pending, mut notices), applied) = match author {
            Author::Session(info) => self.apply_change(info, decide).await?,
            Author::AdminApi(event) => {
                let (outcome, version) = self.change_catalog(decide).await?;
                event.clone().log_change(&self.node);
                (outcome, Applied::Published(version))
            }
        };
        applied.wait_for_nodes(&self.node).await?;
        if is_pending {
            notices.extend(self.finish_region_change(id).await?);
            self.check_outcome(id, change).await?;
        }
        self.announce_zones(self.node.catalog().version()).await;
        Ok(notices)
    }

    /// Fails if a DROP REGION has been reverted, which any node may have done.
    async fn check_outcome(&self, database: u64, change: &RegionChange) -> Result<()> {
        let RegionChange::Drop { region, .. } = change else { return Ok(()) };
        let catalog = self.node.catalog().pin().await?.data();
        if catalog.regions(database).is_none_or(|it| it.find(region.as_str()).is_none()) {
            return Ok(());
        }
        self.check_region_empty(database, region.as_str()).await?;
        let message = format!("region \"{}\" was in use while it was being dropped", region.value);
        Err(SqlError::new(SqlState::DEPENDENT_OBJECTS, message).with_hint("Repeat the statement."))
    }
}

impl TableEdits<'_> {
    /// Applies a change of regions, and returns whether it has a second step.
    fn alter_regions(
        &mut self,
        database: &DatabaseDesc,
        change: &RegionChange,
        (topology, rights): (&Topology, &Rights),
    ) -> Result<bool> {
        let (snapshot, before) = (self.snapshot, database.regions.as_ref());
        let mut regions = match (before, change) {
            (Some(regions), _) => regions.clone(),
            (None, RegionChange::SetPrimary(region)) => {
                check_convertible(snapshot, database)?;
                edit::with_primary(region.as_str())
            }
            (None, _) => return Err(no_regions_error(&database.name)),
        };
        if let Some(other) = regions.pending() {
            let message = format!("region \"{}\" is being added or dropped", other.name);
            return Err(SqlError::new(SqlState::LOCK_NOT_AVAILABLE, message)
                .with_hint("Repeat the statement after that change has finished."));
        }
        self.notices.extend(edit::apply(&mut regions, change)?);
        if before == Some(&regions) {
            return Ok(false);
        }
        let pending = regions.pending();
        match pending.map(|it| (it.name.as_str(), it.state())) {
            Some((name, RegionState::Dropping)) => check_unused(snapshot, database, name)?,
            Some((name, _)) => {
                check_may_override(snapshot, rights)?;
                check_goal(snapshot, topology, &regions, [name].into_iter())?;
            }
            None if raises_demands(change, before) => {
                before.map_or_else(|| check_may_override(snapshot, rights), |_| Ok(()))?;
                check_goal(snapshot, topology, &regions, regions.names())?;
            }
            None => {}
        }
        let is_pending = pending.is_some();
        self.set_regions(database, regions).map(|()| is_pending)
    }
}

/// Fails if the locality of a table needs the region `name`.
pub(super) fn check_unused(snapshot: &Snapshot, database: &DatabaseDesc, name: &str) -> Result<()> {
    let is_last = database.regions.as_ref().is_some_and(|it| it.all.len() == 1);
    let user = snapshot.tables(database.id).find(|table| match table.locality() {
        Locality::ByTable(home) => home == Some(name),
        Locality::Global | Locality::ByRow(_) => is_last,
    });
    user.map_or(Ok(()), |table| {
        let (table, locality) = (&table.name, table.locality_sql());
        Err(invalid(format!(
            "cannot drop region \"{name}\" because table \"{table}\" is {locality}"
        ))
        .with_hint("Change the locality of the table first."))
    })
}
