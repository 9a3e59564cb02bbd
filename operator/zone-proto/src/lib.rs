//! Conversions of zone configurations between the types of the CRD and those of the admin API.

use std::collections::BTreeMap;

use crdb_api::v1alpha1::{ConstraintSet, ZoneSettings};
use crdb_api::zones::{Constraint, Loosening, TableName, ZoneTarget};
use crdb_proto::admin::zone_target::Target as Object;
use crdb_proto::{admin, kv};

/// Converts a target for a request.
pub fn encode_target(target: ZoneTarget) -> admin::ZoneTarget {
    let object = match target {
        ZoneTarget::Range(name) => Object::Range(name),
        ZoneTarget::Database(name) => Object::Database(name),
        ZoneTarget::Table(TableName { database, table }) => {
            Object::Table(admin::ZoneTable { database, name: table })
        }
        ZoneTarget::Index(TableName { database, table }, name) => {
            Object::Index(admin::ZoneIndex { database, table, name })
        }
        ZoneTarget::Partition(TableName { database, table }, name) => {
            Object::Partition(admin::ZonePartition { database, table, name })
        }
    };
    admin::ZoneTarget { target: Some(object) }
}

/// Converts a reported target. Returns `None` for a kind that only a newer database has.
pub fn decode_target(target: admin::ZoneTarget) -> Option<ZoneTarget> {
    let table = |database, table| TableName { database, table };
    Some(match target.target? {
        Object::Range(name) => ZoneTarget::Range(name),
        Object::Database(name) => ZoneTarget::Database(name),
        Object::Table(it) => ZoneTarget::Table(table(it.database, it.name)),
        Object::Index(it) => ZoneTarget::Index(table(it.database, it.table), it.name),
        Object::Partition(it) => ZoneTarget::Partition(table(it.database, it.table), it.name),
    })
}

/// Removes the suffix with which a report marks rows that await garbage collection.
pub fn object_name(reported: &str) -> &str {
    reported.trim_end_matches(" (dropped)").trim_end_matches(" (old rows)")
}

/// Returns the zones that allow a node which enclosing zones exclude.
pub fn decode_loosenings(reports: &[admin::ZoneConformance]) -> Vec<Loosening> {
    let by_id = BTreeMap::from_iter(reports.iter().map(|it| (it.zone_id, it)));
    let target = |report: &admin::ZoneConformance| match report.target.clone() {
        Some(target) => decode_target(target),
        None => object_name(&report.name).parse().ok(),
    };
    let loosening = |report: &admin::ZoneConformance| {
        let loosened = report.loosened_zone_ids.iter().filter_map(|id| target(by_id.get(id)?));
        let (zone, is_dropped) = (target(report)?, report.target.is_none());
        Some(Loosening { zone, is_dropped, loosened: loosened.collect() })
    };
    reports.iter().filter(|it| !it.loosened_zone_ids.is_empty()).filter_map(loosening).collect()
}

/// Converts settings for a request.
///
/// # Errors
///
/// If a constraint is malformed.
pub fn encode_settings(settings: &ZoneSettings) -> Result<kv::ZoneConfig, String> {
    let preferences: Option<Vec<ConstraintSet>> =
        settings.lease_preferences.clone().map(|places| {
            places.into_iter().map(|all| ConstraintSet { all, replicas: None }).collect()
        });
    let sets = |sets: &Option<Vec<ConstraintSet>>| sets.as_deref().map(encode_sets).transpose();
    Ok(kv::ZoneConfig {
        range_min_bytes: settings.range_min_bytes,
        range_max_bytes: settings.range_max_bytes,
        gc_ttl_seconds: settings.gc_ttl_seconds,
        num_replicas: settings.num_replicas,
        num_voters: settings.num_voters,
        constraints: sets(&settings.constraints)?,
        voter_constraints: sets(&settings.voter_constraints)?,
        lease_preferences: sets(&preferences)?,
        ..kv::ZoneConfig::default()
    })
}

fn encode_sets(sets: &[ConstraintSet]) -> Result<kv::ConstraintSets, String> {
    let mut encoded = kv::ConstraintSets::default();
    for set in sets {
        let mut constraints = Vec::new();
        for text in &set.all {
            let Constraint { prohibited, key, value } = Constraint::parse(text)?;
            constraints.push(kv::Constraint { prohibited, key: key.into(), value: value.into() });
        }
        encoded.sets.push(kv::ConstraintSet { replicas: set.replicas, constraints });
    }
    Ok(encoded)
}

/// Converts a reported configuration.
pub fn decode_settings(config: kv::ZoneConfig) -> ZoneSettings {
    let preferences = config.lease_preferences.map(decode_sets);
    ZoneSettings {
        num_replicas: config.num_replicas,
        num_voters: config.num_voters,
        constraints: config.constraints.map(decode_sets),
        voter_constraints: config.voter_constraints.map(decode_sets),
        lease_preferences: preferences.map(|sets| sets.into_iter().map(|set| set.all).collect()),
        gc_ttl_seconds: config.gc_ttl_seconds,
        range_min_bytes: config.range_min_bytes,
        range_max_bytes: config.range_max_bytes,
        take_over: false,
    }
}

fn decode_sets(sets: kv::ConstraintSets) -> Vec<ConstraintSet> {
    let text = |it: &kv::Constraint| {
        format!("{}{}={}", if it.prohibited { '-' } else { '+' }, it.key, it.value)
    };
    let sets = sets.sets.into_iter().map(|set| ConstraintSet {
        all: set.constraints.iter().map(text).collect(),
        replicas: set.replicas,
    });
    sets.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A field that did not round-trip would look like drift in every reconcile.
    #[test]
    fn settings_and_targets_round_trip() {
        let text = "{numReplicas: 5, numVoters: 3, gcTTLSeconds: 9, rangeMinBytes: 1,
                     rangeMaxBytes: 2, constraints: [{all: [-region=us, +disk=ssd]}],
                     voterConstraints: [{all: [+zone=a], replicas: 2}],
                     leasePreferences: [[+zone=a], [+zone=b]]}";
        let settings: ZoneSettings = serde_yaml::from_str(text).unwrap();
        assert_eq!(decode_settings(encode_settings(&settings).unwrap()), settings);
        let texts =
            ["RANGE a", "DATABASE a", "TABLE a.b", "INDEX a.b@c", "PARTITION c OF TABLE a.b"];
        for target in texts.map(|text| text.parse::<ZoneTarget>().unwrap()) {
            assert_eq!(decode_target(encode_target(target.clone())), Some(target));
        }
    }
}
