//! The catalog versions of a restore: the first, which reserves names and stores the zones for
//! loading, and the last, which either publishes all objects or withdraws the first.
//!
//! In between, the new tables exist only as records of retained keys, which give their spans a zone
//! configuration and which no statement sees.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crdb_keys::layout;
use crdb_sql_catalog::{
    CatalogData, DatabaseDesc, Descriptor, Draft, ROOT, Reservation, Retained, TableDesc,
    ZoneObject,
};
use crdb_sql_runtime::catalog_cache::Snapshot;
use crdb_sql_runtime::jobs::{JobRecord, JobWrite};
use crdb_sql_schema::Change;
use crdb_value::{Result, SqlError, SqlState};
use crdb_zoneconfig::NamedZone;

use super::assign::{Assignment, grant_defaults, has_values};
use super::cluster::{merge_database, merge_roles};
use super::plan::RestorePlan;
use super::select::place_of;
use super::zones::{Zones, loading_zones, zone_objects};

/// Reserves the names of the new objects for `job`, and gives their keys their zones.
pub(super) fn stage(
    (target, change): (&CatalogData, &mut Change),
    job: i64,
    assignment: &Assignment,
    (zones, derived): (&Zones, Zones),
) {
    let is_reachable = |parent| parent == 0 || assignment.adopted.contains_key(&parent);
    let names = assignment.new_objects().filter_map(Descriptor::occupied_name);
    let mut names: Vec<_> = names.filter(|it| is_reachable(it.parent)).collect();
    names.sort_unstable();
    let reservation = Reservation { id: change.take_id(), job, names };
    let key = layout::descriptor_key(reservation.id);
    change.writes.push((key, Some(reservation.encode_descriptor())));

    let (mut tables, mut databases) = (Vec::new(), Vec::from_iter(target.databases()));
    for object in assignment.new_objects() {
        match object {
            Descriptor::Table(it) if !it.is_view() => tables.push(Arc::clone(it)),
            Descriptor::Database(it) => databases.push(it),
            _ => {}
        }
    }
    let databases: BTreeMap<_, _> = databases.into_iter().map(|it| (it.id, it)).collect();
    for table in &tables {
        let database = databases.get(&table.database);
        let record =
            Retained::new(table.id, table, database.map(|it| it.name.clone()).unwrap_or_default());
        change.put_retained(&Retained {
            whole_table: true,
            writable_until: Retained::COPYING,
            ..record
        });
    }
    let mut loading = loading_zones(target, &tables, zones);
    for (id, config) in derived {
        let stored = loading.remove(&id).unwrap_or_default();
        loading.insert(id, config.inherit_from(&stored));
    }
    for (id, config) in loading {
        change.put_zone(id, &config);
    }
}

/// Lists the records that [`stage`] has written.
fn staged<'a>(catalog: &'a CatalogData, plan: &RestorePlan) -> Vec<&'a Retained> {
    let ids: BTreeSet<u64> = plan.moves.iter().map(|it| it.to).collect();
    catalog.retained.iter().filter(|it| ids.contains(&it.id)).collect()
}

fn conflict_error(why: &str) -> SqlError {
    SqlError::new(SqlState::OBJECT_NOT_IN_STATE, format!("cannot publish the restore: {why}"))
}

/// Fails unless the adopted objects are still as the restored ones need them.
pub(super) fn check_adopted(catalog: &CatalogData, plan: &RestorePlan) -> Result<()> {
    plan.adopted.iter().try_for_each(|it| check_usable(catalog, &Descriptor::decode(it)?))
}

fn check_usable(catalog: &CatalogData, then: &Descriptor) -> Result<()> {
    let now = catalog.descriptor(then.id()).filter(|it| !it.is_dropping());
    let is_usable = match (then, &now) {
        (_, None) => false,
        // Stored expressions have the names of types, of their schemas and of their values.
        (Descriptor::Type(old), Some(Descriptor::Type(new))) => {
            (old.schema, &old.name) == (new.schema, &new.name) && has_values(new, old, Some)
        }
        (Descriptor::Schema(old), Some(Descriptor::Schema(new))) => old.name == new.name,
        (_, Some(_)) => true,
    };
    let name = then.occupied_name().unwrap_or_default().name;
    let changed = || conflict_error(&format!("\"{name}\" was changed or dropped meanwhile"));
    is_usable.then_some(()).ok_or_else(changed)
}

/// Returns the descriptors to write at `now`, merged with the roles and databases of the target.
fn merged_objects(
    catalog: &CatalogData,
    planned: &[Descriptor],
    now: u64,
) -> Result<Vec<Descriptor>> {
    let (mut objects, mut roles) = (Vec::new(), Vec::new());
    for object in planned {
        match object.clone() {
            Descriptor::Role(it) => roles.push(it),
            Descriptor::Table(it) => {
                let table = TableDesc { modified_nanos: now, ..Arc::unwrap_or_clone(it) };
                objects.push(Descriptor::Table(table.into()));
            }
            Descriptor::Database(it) => {
                let merged = match catalog.database_by_id(it.id) {
                    // The merge would take over what has become another database.
                    Some(existing) if existing.name != it.name => {
                        return Err(conflict_error(&format!(
                            "\"{}\" was renamed meanwhile",
                            it.name
                        )));
                    }
                    Some(existing) => merge_database(existing, &it)?,
                    None => Arc::unwrap_or_clone(it),
                };
                objects.push(Descriptor::Database(
                    DatabaseDesc { modified_nanos: now, ..merged }.into(),
                ));
            }
            other => objects.push(other),
        }
    }
    let roles: Vec<_> = roles.iter().map(|it| &**it).collect();
    objects.extend(merge_roles(&catalog.roles, &roles).into_iter().map(Descriptor::Role));
    objects.iter_mut().for_each(|it| it.set_modified(catalog.version() + 1));
    Ok(objects)
}

/// Returns the change that makes all objects of a restore visible, and writes its `records`.
/// Fails if other changes have removed something that the objects need.
pub(super) fn publish(
    (snapshot, now): (&Snapshot, u64),
    (job, reservation): (&JobRecord, u64),
    (plan, planned): (&RestorePlan, &[Descriptor]),
    records: &[JobWrite],
) -> Result<Change> {
    check_adopted(snapshot, plan)?;
    let (mut change, mut objects) =
        (Change::new(snapshot), merged_objects(snapshot, planned, now)?);
    if plan.grants_defaults {
        // A GRANT or REVOKE on all tables has not seen these yet.
        objects.iter_mut().for_each(|object| grant_defaults(snapshot, object));
    }
    for object in &objects {
        change.writes.push((layout::descriptor_key(object.id()), Some(object.encode())));
        let parent = match object {
            Descriptor::Database(_) => Some(ROOT),
            Descriptor::Table(_) | Descriptor::Sequence(_) => place_of(object).map(|it| it.1),
            _ => None,
        };
        if let Some((parent, name)) = parent.zip(object.occupied_name()) {
            change.set_name(parent, &name.name, Some(object.id()));
        }
    }
    let draft = Draft::of_descriptors(&objects);
    if let Some(conflict) =
        draft.conflict_with(snapshot).or_else(|| draft.region_mismatch(snapshot))
    {
        return Err(conflict_error(&conflict));
    }
    let (after, zones) = (draft.apply_to(snapshot, change.next_id), plan.zones()?);
    let named = NamedZone::ALL.into_iter().map(ZoneObject::Named);
    for object in named.chain(objects.iter().flat_map(zone_objects)) {
        let (id, is_staged) = (object.path().id(), object.table().is_some());
        match zones.get(&id) {
            Some(config) if is_staged || !snapshot.zones.is_stored(id) => {
                change.put_zone(id, config);
                change.record_zone(&after, &object, Some(config), &job.user, now);
            }
            None if is_staged => change.drop_zone(snapshot, id),
            _ => {}
        }
    }
    change
        .writes
        .extend(staged(snapshot, plan).iter().map(|it| (layout::retained_key(it.id), None)));
    change.writes.push((layout::descriptor_key(reservation), None));
    change.jobs.extend_from_slice(records);
    Ok(change)
}

/// Returns the change that withdraws [`stage`]. If rows may have been loaded, they keep their zone
/// configuration until they are collected, like those of a dropped table.
pub(super) fn withdraw(
    snapshot: &Snapshot,
    reservation: u64,
    plan: &RestorePlan,
    has_rows: bool,
) -> Change {
    let (mut change, mut released) = (Change::new(snapshot), Vec::new());
    for record in staged(snapshot, plan) {
        let mut paths = ZoneObject::table_and_subzones(&record.table).map(|it| it.path());
        if has_rows && paths.any(|it| snapshot.zones.source(&it) != NamedZone::Default.id()) {
            change.put_retained(&Retained { writable_until: 0, ..record.clone() });
        } else {
            released.push(record.id);
        }
    }
    change.release(snapshot, &released);
    change.writes.push((layout::descriptor_key(reservation), None));
    change
}
