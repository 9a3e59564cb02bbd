//! Zone configurations for partitions whose values name regions (`sql.partition.auto_zones`).
//!
//! A partition value such as `us-east` matches the regions `us-east` and `us-east-<number>`. A
//! partition that matches one region is constrained to it. Constraints have no OR, so a partition
//! that matches several regions prohibits all others instead.
//!
//! Invariants:
//! 1. The zone configurations change in the same catalog version as the partitions.
//! 2. A configuration that a user wrote or changed is never replaced, and inherited constraints are
//!    never overridden.
//! 3. Whatever is set or removed is reported in a notice.

use std::collections::BTreeSet;
use std::sync::Arc;

use crdb_settings::{AutoZones, PARTITION_AUTO_ZONES, Version};
use crdb_sql_catalog::partition::Partition;
use crdb_sql_catalog::{REGION, TableDesc, ZoneObject};
use crdb_sql_runtime::catalog_cache::Snapshot;
use crdb_value::Result;
use crdb_value::names::quote_literal;
use crdb_zoneconfig::{Field, FieldValue, ZoneConfig};

use super::SchemaChanger;
use super::change::Change;
use super::topology::Topology;

/// The actor that a zone's history records for automatic changes.
const ACTOR: &str = "sql.partition.auto_zones";

/// The inputs that determine the zone configurations of new partitions.
pub struct Placement {
    topology: Topology,
    /// Whether to set configurations rather than suggest them.
    automatic: bool,
    /// The start of the statement, in nanoseconds since the Unix epoch.
    began: u64,
}

impl SchemaChanger {
    /// Collects the placement inputs for a statement that writes partitions. Fails if the cluster
    /// version does not support partitions yet.
    pub async fn placement(&self) -> Result<Placement> {
        self.node.require_version(Version::PLACEMENT, "partitions").await?;
        let topology = self.topology().await?;
        let automatic = match self.node.settings.get(PARTITION_AUTO_ZONES) {
            AutoZones::Auto => topology.is_inferred(),
            AutoZones::On => true,
            AutoZones::Off => false,
        };
        Ok(Placement { topology, automatic, began: self.node.clock.wall_nanos() })
    }
}

impl Placement {
    /// Adds to `change` the zone configurations for the new partitions of `table`, and removes
    /// those of the partitions that it no longer has. Returns the notices.
    pub(super) fn apply(
        &self,
        snapshot: &Snapshot,
        table: &mut TableDesc,
        change: &mut Change,
    ) -> Vec<String> {
        let mut notices = Vec::new();
        for old in snapshot.table_by_id(table.id).into_iter().flat_map(ZoneObject::partitions) {
            let gone =
                old.partition().is_some_and(|it| table.primary.partitioning.get(it.id).is_none());
            if gone && snapshot.zones.is_stored(old.path().id()) {
                change.drop_zone(snapshot, old.path().id());
                notices.push(format!(
                    "removed the zone configuration of {}",
                    old.qualified_name(snapshot)
                ));
            }
        }
        let new = Arc::new(table.clone());
        let objects = ZoneObject::partitions(&new);
        for (partition, object) in table.primary.partitioning.partitions.iter_mut().zip(objects) {
            notices.extend(self.place(snapshot, &object, partition, change));
        }
        notices
    }

    fn place(
        &self,
        snapshot: &Snapshot,
        object: &ZoneObject,
        partition: &mut Partition,
        change: &mut Change,
    ) -> Vec<String> {
        let (path, target) = (object.path(), object.qualified_name(snapshot));
        let stored = snapshot.zones.own(path.id());
        let before = partition.auto_constraints.take();
        if stored.is_some() && stored != before.as_deref().and_then(config_of) {
            return Vec::new();
        }
        let wanted = constraints(partition, &self.topology.known_regions());
        if stored.is_some() && wanted == before {
            partition.auto_constraints = before;
            return Vec::new();
        }
        let inherited = snapshot.zones.effective(&path.parent());
        let placing =
            [&inherited.constraints, &inherited.voter_constraints, &inherited.lease_preferences];
        let unplaced = placing.into_iter().flatten().all(Vec::is_empty);
        let mut notices = Vec::new();
        if let Some((text, config)) = wanted.as_deref().and_then(|it| Some((it, config_of(it)?))) {
            let literal = quote_literal(text);
            let statement = format!("ALTER {target} CONFIGURE ZONE USING constraints = {literal}");
            if self.automatic && unplaced {
                notices.push(format!("sql.partition.auto_zones applied: {statement}"));
                notices.extend(
                    self.topology.node_shortage_warning(&target, &config.inherit_from(&inherited)),
                );
                change.put_zone(path.id(), &config);
                change.record_zone(snapshot, object, Some(&config), ACTOR, self.began);
                partition.auto_constraints = wanted;
                return notices;
            }
            let name = &partition.name;
            notices.push(format!("to keep the rows of {name} in their regions, run: {statement}"));
        }
        if stored.is_some() {
            change.drop_zone(snapshot, path.id());
            change.record_zone(snapshot, object, None, ACTOR, self.began);
            notices.insert(0, format!("removed the automatic zone configuration of {target}"));
        }
        notices
    }
}

/// Returns a configuration that sets only `constraints`, or `None` if a region's name makes them
/// unparsable.
fn config_of(constraints: &str) -> Option<ZoneConfig> {
    let mut config = ZoneConfig::default();
    config.set(Field::Constraints, &FieldValue::Text(constraints.to_owned())).ok()?;
    Some(config)
}

/// The constraints for a top-level list partition, if each of its values names a region.
fn constraints(partition: &Partition, regions: &BTreeSet<&str>) -> Option<String> {
    if partition.is_range || partition.parent.is_some() {
        return None;
    }
    let mut named: BTreeSet<&str> = BTreeSet::new();
    for tuple in &partition.tuples {
        let value = tuple.texts.first()?;
        let mut matching = regions.iter().filter(|region| is_region_name(value, region)).peekable();
        matching.peek()?;
        named.extend(matching);
    }
    let constraints: Vec<String> = match named.len() {
        1 => named.iter().map(|region| format!("+{REGION}={region}")).collect(),
        _ => regions.difference(&named).map(|region| format!("-{REGION}={region}")).collect(),
    };
    (!constraints.is_empty()).then(|| format!("[{}]", constraints.join(", ")))
}

/// Whether an SQL literal is the name of a region, with or without the region's number.
fn is_region_name(literal: &str, region: &str) -> bool {
    let numbered = region.rsplit_once('-').filter(|(_, number)| number.parse::<u32>().is_ok());
    literal == quote_literal(region) || numbered.is_some_and(|(it, _)| literal == quote_literal(it))
}
