//! Whether a survival goal can be met by the cluster's nodes, and is met by the actual replicas.

use std::collections::{BTreeMap, BTreeSet};

use crdb_proto::admin::ZoneConformance;
use crdb_sql_catalog::regions::Regions;
use crdb_sql_catalog::{CatalogData, REGION, ZoneName};
use crdb_value::{Result, SqlError, SqlState};
use crdb_zoneconfig::{NamedZone, ZonePath};

use super::edit::{SURVIVAL_REGIONS_MIN, invalid};
use crate::SchemaChanger;
use crate::topology::Topology;

/// The zones in a region that the survival of one needs.
const ZONES_MIN: usize = 3;
/// The nodes in each region that the survival of a region needs, for the voters at home.
const NODES_MIN: usize = 2;
/// The zones without which no database is served.
const SYSTEM_ZONES: [NamedZone; 3] = [NamedZone::Meta, NamedZone::Liveness, NamedZone::System];

/// The state of one database's survival goal.
pub struct DatabaseSurvival {
    pub database: String,
    /// `zone` or `region`.
    pub goal: &'static str,
    /// The reasons why the goal is not met, if any.
    pub problems: Vec<String>,
}

/// Describes the nodes that `names`, some of the `regions`, lack for their goal.
fn missing<'a>(
    catalog: &CatalogData,
    topology: &Topology,
    regions: &Regions,
    names: impl Iterator<Item = &'a str>,
) -> Vec<String> {
    let of_region = |name| match (topology.size_of(name), regions.survives_region) {
        ((nodes, _), true) if nodes < NODES_MIN => {
            Some(format!("region \"{name}\" has {nodes} of {NODES_MIN} nodes"))
        }
        ((_, zones), false) if zones < ZONES_MIN => {
            Some(format!("region \"{name}\" has nodes in {zones} of {ZONES_MIN} zones"))
        }
        _ => None,
    };
    let of_system = |zone: NamedZone| {
        let config = catalog.zones.compiled(&ZonePath::named(zone));
        let reach = topology.regions_with_voters(&config).min(config.voters());
        (reach < SURVIVAL_REGIONS_MIN).then(|| {
            format!(
                "RANGE {} may have voters in {reach} of {SURVIVAL_REGIONS_MIN} regions",
                zone.name()
            )
        })
    };
    let system = SYSTEM_ZONES.into_iter().filter(|_| regions.survives_region).filter_map(of_system);
    names.filter_map(of_region).chain(system).collect()
}

/// Fails unless the nodes can meet the goal of `regions` in the regions `names`.
pub(super) fn check_goal<'a>(
    catalog: &CatalogData,
    topology: &Topology,
    regions: &Regions,
    names: impl Iterator<Item = &'a str>,
) -> Result<()> {
    let (names, known) = (Vec::from_iter(names), topology.regions());
    if let Some(name) = names.iter().find(|it| !known.contains_key(**it)) {
        let hint = match Vec::from_iter(known.into_keys()).join(", ").as_str() {
            "" => "Start the nodes with --locality=region=NAME,zone=NAME.".to_owned(),
            all => format!("The regions of the nodes: {all}."),
        };
        let message = format!("region \"{name}\" does not exist");
        return Err(SqlError::new(SqlState::INVALID_NAME, message).with_hint(hint));
    }
    let missing = missing(catalog, topology, regions, names.into_iter());
    if missing.is_empty() {
        return Ok(());
    }
    let goal = regions.survival_goal();
    Err(invalid(format!("the nodes cannot survive a {goal} failure: {}", missing.join("; ")))
        .with_hint(format!(
            "Add nodes. Zone survival needs {ZONES_MIN} zones in each region, and region survival \
         {NODES_MIN} nodes in each of {SURVIVAL_REGIONS_MIN} regions."
        )))
}

/// Describes the failures within the goal of `regions` that ranges of `zones` would not survive.
fn risks<'a>(regions: &Regions, zones: impl Iterator<Item = &'a ZoneConformance>) -> Vec<String> {
    let (mut critical, mut unavailable, mut degraded) = (BTreeMap::<&str, u64>::new(), 0, 0);
    for zone in zones {
        for it in &zone.critical_localities {
            let from_end =
                it.locality.rsplit(',').position(|it| it.split('=').next() == Some(REGION));
            if from_end.is_some_and(|tiers| (tiers == 0) == regions.survives_region) {
                *critical.entry(&it.locality).or_default() += it.ranges;
            }
        }
        let ranges = zone.ranges.unwrap_or_default();
        (unavailable, degraded) =
            (unavailable + ranges.unavailable, degraded + ranges.under_replicated);
    }
    let mut risks = Vec::from_iter(
        critical
            .into_iter()
            .map(|(it, ranges)| format!("the loss of {it} would stop {ranges} ranges")),
    );
    risks.extend((unavailable > 0).then(|| format!("{unavailable} ranges are unavailable")));
    // Without zone labels, no locality stands for a single node.
    risks.extend(
        (risks.is_empty() && degraded > 0)
            .then(|| format!("{degraded} ranges are under-replicated")),
    );
    risks
}

impl SchemaChanger {
    /// Reports on the survival goal of each database that has one.
    pub async fn survival(&self) -> Result<Vec<DatabaseSurvival>> {
        let (topology, report) = (self.topology().await?, self.conformance(&[]).await?);
        let catalog = self.node.catalog().pin().await?.data();
        let system = BTreeSet::from(SYSTEM_ZONES.map(NamedZone::id));
        let databases = catalog.databases().filter_map(|it| Some((it, it.regions.as_ref()?)));
        let survival = databases.map(|(desc, regions)| {
            let zones = report.zones.iter().filter(|(name, zone)| match name {
                Some(
                    ZoneName::Database(database)
                    | ZoneName::Table { database, .. }
                    | ZoneName::Index { database, .. }
                    | ZoneName::Partition { database, .. },
                ) => *database == desc.name,
                Some(ZoneName::Range(_)) | None => system.contains(&zone.zone_id),
            });
            let zones = Vec::from_iter(zones.map(|(_, zone)| zone));
            let mut problems = missing(&catalog, &topology, regions, regions.names());
            problems.extend(risks(regions, zones.iter().copied()));
            // After a change of the home, the old replicas survive the same failures.
            let own = zones.iter().filter(|it| !system.contains(&it.zone_id));
            let misplaced: u64 =
                own.filter_map(|it| it.ranges).map(|it| it.constraint_violations).sum();
            if problems.is_empty() && misplaced > 0 {
                problems.push(format!("{misplaced} ranges have not reached their regions"));
            }
            DatabaseSurvival {
                database: desc.name.clone(),
                goal: regions.survival_goal(),
                problems,
            }
        });
        Ok(survival.collect())
    }
}
