//! The zone configurations of restored objects: the final ones, and those under which their rows
//! are loaded.
//!
//! Invariants:
//! 1. An object keeps the constraints that it inherited in the source, even if the object that it
//!    inherited them from is not restored.
//! 2. Rows are loaded under their final configuration, although only zones of the new tables are
//!    stored until the restore is published.

use std::collections::BTreeMap;
use std::sync::Arc;

use crdb_allocator::Conjunction;
use crdb_sql_catalog::{CatalogData, Descriptor, Draft, TableDesc, ZoneObject};
use crdb_value::{Result, SqlError, SqlState};
use crdb_zoneconfig::{NamedZone, ZoneConfig, ZoneConfigs, ZonePath};

use super::assign::Assignment;
use super::spec::{RestoreSpec, RestoreTargets};

/// Zone configurations by zone id.
pub(super) type Zones = BTreeMap<u64, ZoneConfig>;

/// The tiers of a node's locality.
pub(super) type Locality = Vec<(String, String)>;

/// Lists the zone objects of a descriptor, the outermost first.
pub(super) fn zone_objects(descriptor: &Descriptor) -> Vec<ZoneObject> {
    match descriptor {
        Descriptor::Database(it) => vec![ZoneObject::Database(Arc::clone(it))],
        Descriptor::Table(it) if !it.is_view() => ZoneObject::table_and_subzones(it).collect(),
        _ => Vec::new(),
    }
}

/// Returns the fields that decide where replicas may be.
fn placement(config: ZoneConfig) -> ZoneConfig {
    let ZoneConfig {
        num_replicas,
        num_voters,
        constraints,
        voter_constraints,
        lease_preferences,
        ..
    } = config;
    ZoneConfig {
        num_replicas,
        num_voters,
        constraints,
        voter_constraints,
        lease_preferences,
        ..ZoneConfig::default()
    }
}

fn constraint_sets(config: &ZoneConfig) -> impl Iterator<Item = &Conjunction> {
    config.constraints.iter().chain(&config.voter_constraints).flatten()
}

fn is_constrained(config: &ZoneConfig) -> bool {
    constraint_sets(config).any(|it| !it.constraints.is_empty())
}

/// Computes the configurations that a restore stores, and adds its notices. Fails if one that the
/// target keeps would replace constraints of the backup.
pub(super) fn final_zones(
    (source, target): (&CatalogData, &CatalogData),
    assignment: &Assignment,
    spec: &RestoreSpec,
    notices: &mut Vec<String>,
) -> Result<Zones> {
    let is_cluster = matches!(spec.targets, RestoreTargets::Cluster);
    let stored: BTreeMap<_, _> = source.zones.stored().collect();
    let named = NamedZone::ALL.into_iter().filter(|_| is_cluster).map(ZoneObject::Named);
    let pairs = assignment.objects.iter();
    let pairs = pairs.flat_map(|(old, new)| zone_objects(old).into_iter().zip(zone_objects(new)));
    let mut zones = Zones::new();
    for (old, new) in named.map(|it| (it.clone(), it)).chain(pairs) {
        let (from, to) = (old.path(), new.path());
        let mut own = stored.get(&from.id()).map(|it| ZoneConfig::clone(it));
        let is_outermost = match spec.targets {
            RestoreTargets::Cluster => false,
            RestoreTargets::Databases(_) => matches!(old, ZoneObject::Database(_)),
            RestoreTargets::Tables { .. } => matches!(old, ZoneObject::Table(_)),
        };
        let inherited = placement(source.zones.effective(&from.parent()));
        // The regions of a database place its tables, and bind them only if they are confined.
        let has_regions =
            |catalog: &CatalogData, path: &ZonePath| catalog.zones.is_derived(path.id());
        let is_regional = has_regions(source, &from)
            || has_regions(source, &from.parent())
                && (has_regions(target, &to.parent())
                    || !source.zones.compiled(&from).excludes_stores());
        if is_outermost
            && !is_regional
            && is_constrained(&inherited)
            && own.as_ref().is_none_or(|it| it.constraints.is_none())
            && inherited != placement(target.zones.effective(&to.parent()))
        {
            own = Some(own.unwrap_or_default().inherit_from(&inherited));
            let name = old.qualified_name(source);
            notices.push(format!("{name} gets the constraints that it inherited as its own"));
        }
        let Some(own) = own else { continue };
        if !target.zones.is_stored(to.id()) {
            let owner = own.owner.clone().filter(|_| is_cluster);
            zones.insert(to.id(), ZoneConfig { owner, ..own });
            continue;
        }
        let (name, kept) = (old.qualified_name(source), target.zones.effective(&to));
        if is_constrained(&own)
            && !constraint_sets(&own).eq(constraint_sets(&kept))
            && !spec.options.skip_localities_check
        {
            let message =
                format!("{name} has other constraints in this cluster than in the backup");
            return Err(SqlError::new(SqlState::CHECK_VIOLATION, message).with_hint(
                "Discard its zone configuration, or keep it with the option skip_localities_check.",
            ));
        }
        notices.push(format!("{name} keeps the zone configuration that it has in this cluster"));
    }
    Ok(zones)
}

/// Fails if a configuration has constraints that none of the nodes satisfies.
pub(super) fn check_localities(zones: &Zones, nodes: &[Locality]) -> Result<()> {
    let satisfies = |set: &Conjunction, node: &Locality| {
        let tiers = || node.iter().map(|(key, value)| (&**key, &**value));
        set.constraints.iter().all(|it| it.allows_tiers(tiers()))
    };
    let mut sets = zones.values().flat_map(constraint_sets).filter(|it| !it.constraints.is_empty());
    let Some(unmet) = sets.find(|set| !nodes.iter().any(|node| satisfies(set, node))) else {
        return Ok(());
    };
    let message = format!("no node of this cluster satisfies the backup's constraint \"{unmet}\"");
    Err(SqlError::new(SqlState::CHECK_VIOLATION, message).with_hint(
        "Add such nodes. To store the rows elsewhere, use the option skip_localities_check, or \
         skip_zone_configs to leave the zone configurations out.",
    ))
}

/// Returns the configurations that the regions of their databases will give the new tables. Fails
/// if the locality of one does not fit its database, or its partitions or its `own` configurations
/// would place it instead.
pub(super) fn region_zones(
    target: &CatalogData,
    assignment: &Assignment,
    own: &Zones,
) -> Result<Zones> {
    let objects = Vec::from_iter(assignment.objects.iter().map(|(_, new)| new.clone()));
    let draft = Draft::of_descriptors(&objects);
    if let Some(mismatch) = draft.region_mismatch(target) {
        return Err(SqlError::new(SqlState::INVALID_DATABASE_DEFINITION, mismatch)
            .with_hint("Restore the whole database, or into one with the same regions."));
    }
    let after = draft.apply_to(target, target.record.next_id);
    for object in objects.iter().flat_map(zone_objects) {
        let Some(table) = object.table().filter(|it| after.regions(it.database).is_some()) else {
            continue;
        };
        if table.is_partitioned_table() {
            return Err(SqlError::unsupported("partitioned tables in a multi-region database")
                .with_hint("Restore the table into a database without regions."));
        }
        let is_partitioned =
            !table.primary.partitioning.partitions.is_empty() && !table.is_regional_by_row();
        if is_partitioned || own.get(&object.path().id()).is_some_and(ZoneConfig::sets_placement) {
            let message = format!(
                "table \"{}\" has a placement of its own, which a multi-region database refuses",
                table.name
            );
            return Err(SqlError::new(SqlState::INVALID_DATABASE_DEFINITION, message).with_hint(
                "Restore it into a database without regions, or if it has no partitions with the \
                 option skip_zone_configs.",
            ));
        }
    }
    let all = objects.iter().flat_map(zone_objects).filter_map(|object| {
        let (path, table) = (object.path(), object.table()?);
        let is_whole = path.id() == table.id && after.zones.is_derived(table.database);
        // Without global reads, for which each batch of the load would wait for the clock.
        let config = || placement(after.zones.effective(&path));
        (is_whole || after.zones.is_derived(path.id())).then(|| (path.id(), config()))
    });
    Ok(all.collect())
}

/// Computes the configurations to store while `tables` are loaded.
pub(super) fn loading_zones(
    target: &CatalogData,
    tables: &[Arc<TableDesc>],
    zones: &Zones,
) -> Zones {
    let with = |added: &Zones| -> ZoneConfigs {
        let stored = target.zones.stored().map(|(id, it)| (id, it.clone()));
        stored.chain(added.clone()).collect()
    };
    let ids = tables.iter().flat_map(ZoneObject::table_and_subzones).map(|it| it.path().id());
    let mut loading: Zones = ids.filter_map(|id| Some((id, zones.get(&id)?.clone()))).collect();
    let (before, after) = (with(&loading), with(zones));
    for path in tables.iter().map(|it| ZoneObject::Table(Arc::clone(it)).path()) {
        if before.effective(&path) != after.effective(&path) {
            loading.insert(path.id(), after.effective(&path));
        }
    }
    loading
}
