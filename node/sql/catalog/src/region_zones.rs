//! The zone configurations that follow from the regions of a database.
//!
//! Data has a *home* region, which holds its lease. The survival goal places its voters, and every
//! other region gets a replica for follower reads, unless the data is confined.
//!
//! | | voters | other replicas |
//! |---|---|---|
//! | zone survival | 3 at home | one in each other region |
//! | region survival | 5, of which 2 at home | one in each region without a voter |
//! | PLACEMENT RESTRICTED | 3 at home | none |
//! | a home in a super region | as by the goal | only within the super region |
//!
//! A GLOBAL table is at home in the primary region, and never confined.

use std::collections::BTreeMap;
use std::sync::Arc;

use crdb_allocator::{Conjunction, Constraint};
use crdb_keys::{Span, layout};
use crdb_zoneconfig::{ZoneConfig, ZonePath};

use super::regions::{Home, Locality, Regions};
use super::{CatalogData, TableDesc, ZoneObject};

/// The locality tier that names a region.
pub const REGION: &str = "region";

const ZONE_SURVIVAL_VOTERS: u32 = 3;
const REGION_SURVIVAL_VOTERS: u32 = 5;
/// The most voters that one region may lose under region survival.
const MINORITY: u32 = REGION_SURVIVAL_VOTERS / 2;

fn in_region(region: &str, replicas: Option<u32>) -> Conjunction {
    let constraint = Constraint { prohibited: false, key: REGION.into(), value: region.into() };
    Conjunction { replicas, constraints: vec![constraint] }
}

impl Regions {
    /// Returns the configuration of data that is at home in a region, or else of a GLOBAL table.
    pub fn zone(&self, home: Option<&str>) -> ZoneConfig {
        let (is_global, home) = (home.is_none(), home.unwrap_or(&self.primary));
        let group = self.super_region_of(home).filter(|_| !is_global);
        let is_restricted = self.is_restricted && !is_global;
        let is_allowed = |region: &&str| is_global || self.may_store(home, Some(region));
        let secondary =
            self.secondary.as_deref().filter(|it| home == self.primary && is_allowed(it));
        let (voters, at_home) = match self.survives_region {
            true => (REGION_SURVIVAL_VOTERS, MINORITY),
            false => (ZONE_SURVIVAL_VOTERS, ZONE_SURVIVAL_VOTERS),
        };
        let least = |region: &str| match region {
            _ if region == home => at_home,
            _ if self.survives_region && Some(region) == secondary => MINORITY,
            _ => 1,
        };
        let mut counts =
            BTreeMap::from_iter(self.names().filter(is_allowed).map(|it| (it, least(it))));
        let replicas = voters.max(counts.values().sum());
        if group.is_some() || is_restricted {
            // Constraints confine data only if they account for every replica.
            let spare = replicas - counts.values().sum::<u32>();
            let others = counts.values_mut().filter(|it| **it < MINORITY);
            others.take(spare as usize).for_each(|it| *it += 1);
        } else {
            counts.values_mut().for_each(|it| *it = 1);
        }
        let preferred = || [home].into_iter().chain(secondary);
        let voter_constraints = match self.survives_region {
            true => preferred().map(|it| in_region(it, Some(MINORITY))).collect(),
            false => vec![in_region(home, None)],
        };
        ZoneConfig {
            global_reads: Some(is_global),
            num_replicas: replicas.try_into().ok(),
            num_voters: voters.try_into().ok(),
            constraints: Some(counts.into_iter().map(|(it, n)| in_region(it, Some(n))).collect()),
            voter_constraints: Some(voter_constraints),
            lease_preferences: Some(preferred().map(|it| in_region(it, None)).collect()),
            ..ZoneConfig::default()
        }
    }

    /// Whether data that is at home in `home` may be stored in `region`.
    fn may_store(&self, home: &str, region: Option<&str>) -> bool {
        match self.super_region_of(home) {
            _ if self.is_restricted => region == Some(home),
            Some(group) => group.regions.iter().any(|it| Some(it.as_str()) == region),
            None => true,
        }
    }

    /// Whether some region must not store some rows of `table`.
    pub fn confines(&self, table: &TableDesc) -> bool {
        match table.locality() {
            Locality::Global => false,
            Locality::ByTable(home) => !self.may_store(home.unwrap_or(&self.primary), None),
            Locality::ByRow(_) => self.names().any(|it| !self.may_store(it, None)),
        }
    }

    /// Returns the sorted spans of `table` that a node in `region` must not store.
    pub fn spans_barred_from(&self, table: &Arc<TableDesc>, region: Option<&str>) -> Vec<Span> {
        let mut spans = match table.locality() {
            Locality::Global => Vec::new(),
            Locality::ByTable(home) if self.may_store(home.unwrap_or(&self.primary), region) => {
                Vec::new()
            }
            Locality::ByTable(_) => vec![layout::table_span(table.id)],
            Locality::ByRow(_) => {
                let zones = table.partition_zones().into_iter();
                let is_barred = |it: &ZoneObject| {
                    it.partition().is_some_and(|it| !self.may_store(&it.name, region))
                };
                zones.filter(|(_, it)| is_barred(it)).map(|(span, _)| span).collect()
            }
        };
        spans.sort();
        spans
    }
}

/// The configurations of one database, which its tables share.
struct DatabaseZones<'a> {
    by_home: BTreeMap<Option<&'a str>, Arc<ZoneConfig>>,
}

impl<'a> DatabaseZones<'a> {
    fn new(regions: &'a Regions) -> Self {
        let homes = regions.names().map(Some).chain([None]);
        Self { by_home: homes.map(|it| (it, Arc::new(regions.zone(it)))).collect() }
    }

    /// Lists the configurations of a table and its partitions, by zone id.
    fn of(&self, table: &'a TableDesc) -> impl Iterator<Item = (u64, Arc<ZoneConfig>)> {
        let home = table.elements.home.as_ref().map(|Home { region }| region.as_deref());
        // A table that has become REGIONAL BY ROW has only old rows outside its partitions.
        let home = home.filter(|it| it.is_some() || !table.is_regional_by_row());
        let partitions = table.primary.partitioning.partitions.iter();
        let partitions = partitions.filter(|_| table.is_regional_by_row()).map(|it| {
            (ZonePath::subzone(table.database, table.id, [it.id]).id(), Some(it.name.as_str()))
        });
        let all = home.map(|it| (table.id, it)).into_iter().chain(partitions);
        all.filter_map(|(id, home)| Some((id, Arc::clone(self.by_home.get(&home)?))))
    }
}

impl CatalogData {
    /// Computes the derived configurations by zone id, with those that `extra` would have.
    pub fn derived_zones(&self, extra: Option<&TableDesc>) -> BTreeMap<u64, Arc<ZoneConfig>> {
        let mut derived = BTreeMap::new();
        for database in self.databases.values() {
            let Some(regions) = &database.regions else { continue };
            let zones = DatabaseZones::new(regions);
            derived.insert(database.id, Arc::new(regions.zone(Some(&regions.primary))));
            let extra = extra.filter(|it| it.database == database.id);
            let tables = self.all_tables(database.id).map(|it| &**it).chain(extra);
            derived.extend(tables.flat_map(|table| zones.of(table)));
        }
        derived
    }
}

#[cfg(test)]
mod tests {
    use crdb_zoneconfig::ZoneConfigs;

    use super::*;
    use crate::regions::{Region, SuperRegion};

    /// Returns every combination of settings that a database with `count` regions may have.
    fn databases(count: usize) -> Vec<Regions> {
        let names = Vec::from_iter((0..count).map(|it| format!("r{it}")));
        let all = Vec::from_iter(names.iter().map(|it| Region { name: it.clone(), state: 0 }));
        let mut found = Vec::new();
        for (survives_region, is_restricted) in [(false, false), (false, true), (true, false)] {
            let least = if survives_region { 3 } else { 1 };
            for size in [0].into_iter().chain(least..=count).filter(|_| count >= least) {
                let regions = Vec::from_iter(names.iter().take(size).cloned());
                let group = (size > 0).then(|| SuperRegion { name: "s".into(), regions });
                found.extend([None, names.get(1).cloned()].map(|secondary| Regions {
                    all: all.clone(),
                    primary: "r0".into(),
                    secondary,
                    survives_region,
                    is_restricted,
                    super_regions: Vec::from_iter(group.clone()),
                }));
            }
        }
        found
    }

    #[test]
    fn every_configuration_confines_exactly_what_it_should_and_loses_at_most_a_minority() {
        for regions in (1..=7).flat_map(databases) {
            for home in regions.names().map(Some).chain([None]) {
                let zone = regions.zone(home);
                let config =
                    ZoneConfigs::from_iter([(100, zone)]).compiled(&ZonePath::database(100));
                let group = home.and_then(|it| regions.super_region_of(it));
                let is_confined = home.is_some() && (regions.is_restricted || group.is_some());
                let asked = Vec::from_iter(config.constraints.iter().filter_map(|it| it.replicas));
                let sum: u32 = asked.iter().sum();
                assert!(sum <= config.replicas, "{regions:?} {home:?}");
                assert_eq!(sum == config.replicas, is_confined, "{regions:?} {home:?}");
                let named = config.constraints.iter().flat_map(|it| &it.constraints);
                assert!(
                    named.clone().all(|it| group.is_none_or(|all| all.regions.contains(&it.value)))
                );
                assert!(!regions.survives_region || asked.iter().all(|it| *it <= MINORITY));
                assert_eq!(config.global_reads, home.is_none());
            }
        }
    }
}
