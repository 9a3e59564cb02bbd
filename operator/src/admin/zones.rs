//! Admin calls for zone configurations, and conversions between their protobuf and CRD types.

use std::collections::BTreeMap;

use crdb_api::keys;
use crdb_api::v1alpha1::{ConstraintSet, ZoneSettings, ZoneState};
use crdb_api::zones::{Constraint, TableName, ZoneTarget};
use crdb_operator_core::observed::{Conformance, StoredZoneConfig, ZoneConfigsView};
use crdb_operator_core::outcome::ZoneConfigError;
use crdb_proto::admin::admin_client::AdminClient;
use crdb_proto::admin::zone_target::Target as Object;
use crdb_proto::{admin, kv};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use tonic::transport::Channel;
use tonic::{Code, Status};

use super::{CallError, MESSAGES_MAX, NodeAddress, NodeAdmin, call_failed, describe_ranges};

/// A connection to a node whose identity has been verified.
pub(crate) struct ZoneAdmin {
    client: AdminClient<Channel>,
    address: String,
}

impl NodeAdmin {
    /// Opens a connection for calls about zone configurations.
    pub(crate) async fn zones(&self, node: &NodeAddress) -> Result<ZoneAdmin, CallError> {
        let client = self.verified_client(node, self.limits.call_timeout).await?;
        Ok(ZoneAdmin { client, address: node.address.clone() })
    }
}

impl ZoneAdmin {
    /// Returns all stored configurations, except built-in zones that have their initial values.
    pub(crate) async fn stored(
        &mut self,
    ) -> Result<BTreeMap<ZoneTarget, StoredZoneConfig>, CallError> {
        let response = self.client.zone_configs(admin::ZoneConfigsRequest::default()).await;
        let response =
            response.map_err(|status| call_failed("ZoneConfigs", &self.address, &status))?;
        let zones = response.into_inner().zones.into_iter().filter(|zone| zone.stored);
        let zones = zones.filter_map(|zone| {
            let (settings, ours) = (decode_settings(zone.own?), zone.owner == keys::MANAGER);
            Some((decode_target(zone.target?)?, StoredZoneConfig { settings, ours }))
        });
        Ok(zones.collect())
    }

    /// Replaces a configuration and marks it as the operator's. The database checks the owner
    /// atomically.
    pub(crate) async fn set(
        &mut self,
        target: &ZoneTarget,
        settings: &ZoneSettings,
    ) -> Result<(), ZoneConfigError> {
        let invalid = |message| ZoneConfigError { state: ZoneState::Rejected, message };
        let request = admin::SetZoneConfigRequest {
            target: Some(encode_target(target.clone())),
            config: Some(encode_settings(settings).map_err(invalid)?),
            replace: true,
            owner: keys::MANAGER.to_owned(),
            take_over: settings.take_over,
        };
        self.client.set_zone_config(request).await.map_err(|status| change_failed(&status))?;
        Ok(())
    }

    /// Removes a configuration if the operator owns it.
    pub(crate) async fn discard(&mut self, target: &ZoneTarget) -> Result<(), ZoneConfigError> {
        let (target, owner) = (Some(encode_target(target.clone())), keys::MANAGER.to_owned());
        self.client
            .delete_zone_config(admin::DeleteZoneConfigRequest { target, owner })
            .await
            .map_err(|status| change_failed(&status))?;
        Ok(())
    }

    /// Adds the conformance report to the stored configurations. It is empty if the call fails.
    pub(crate) async fn with_conformance(
        &mut self,
        stored: BTreeMap<ZoneTarget, StoredZoneConfig>,
    ) -> ZoneConfigsView {
        let reports = match self.client.conformance(admin::ConformanceRequest::default()).await {
            Ok(response) => response.into_inner().zones,
            Err(status) => {
                let error = call_failed("Conformance", &self.address, &status);
                tracing::debug!(%error, "cannot read the conformance report");
                Vec::new()
            }
        };
        decode_reports(stored, reports)
    }
}

fn decode_reports(
    stored: BTreeMap<ZoneTarget, StoredZoneConfig>,
    reports: Vec<admin::ZoneConformance>,
) -> ZoneConfigsView {
    let dropped = reports.iter().filter(|it| it.target.is_none() && !it.unsatisfiable.is_empty());
    let dropped_under_replicated =
        dropped.map(|it| it.ranges.unwrap_or_default().under_replicated).sum();
    let conformance = reports.into_iter().filter_map(|mut report| {
        Some((decode_target(report.target.take()?)?, decode_conformance(report)))
    });
    ZoneConfigsView { stored, conformance: conformance.collect(), dropped_under_replicated }
}

fn change_failed(status: &Status) -> ZoneConfigError {
    let state = match status.code() {
        Code::NotFound => ZoneState::TargetMissing,
        Code::InvalidArgument => ZoneState::Rejected,
        Code::FailedPrecondition => ZoneState::UserManaged,
        _ => ZoneState::Pending,
    };
    ZoneConfigError { state, message: status.message().to_owned() }
}

fn decode_conformance(report: admin::ZoneConformance) -> Conformance {
    let second = i64::try_from(report.applied_at_nanos / 1_000_000_000).ok().filter(|at| *at > 0);
    let violations = report.violations.iter().filter(|it| it.kind.ends_with("constraint"));
    let violations = violations.map(|it| describe_ranges(&it.constraint, it.ranges, &it.range_ids));
    Conformance {
        applied_time: second.and_then(|at| jiff::Timestamp::from_second(at).ok()).map(Time),
        ranges_to_go: report.ranges_to_go,
        bytes_to_go: report.bytes_to_go,
        bytes: report.bytes,
        under_replicated: report.ranges.unwrap_or_default().under_replicated,
        violations: violations.take(MESSAGES_MAX).collect(),
        unsatisfiable: report.unsatisfiable,
        outside: report
            .residency
            .filter(|it| it.verdict() == admin::ResidencyVerdict::Outside)
            .map(|it| it.summary),
    }
}

fn encode_target(target: ZoneTarget) -> admin::ZoneTarget {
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

/// Returns `None` for a kind of target that only a newer database has.
fn decode_target(target: admin::ZoneTarget) -> Option<ZoneTarget> {
    let table = |database, table| TableName { database, table };
    Some(match target.target? {
        Object::Range(name) => ZoneTarget::Range(name),
        Object::Database(name) => ZoneTarget::Database(name),
        Object::Table(it) => ZoneTarget::Table(table(it.database, it.name)),
        Object::Index(it) => ZoneTarget::Index(table(it.database, it.table), it.name),
        Object::Partition(it) => ZoneTarget::Partition(table(it.database, it.table), it.name),
    })
}

fn encode_settings(settings: &ZoneSettings) -> Result<kv::ZoneConfig, String> {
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

fn decode_settings(config: kv::ZoneConfig) -> ZoneSettings {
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

    #[test]
    fn only_removed_zones_that_are_unsatisfiable_count_as_dropped() {
        let report =
            |has_target: bool, unsatisfiable: &str, under_replicated| admin::ZoneConformance {
                target: has_target.then(|| encode_target(ZoneTarget::Database("d".to_owned()))),
                unsatisfiable: unsatisfiable.to_owned(),
                ranges: Some(admin::RangeCounts { under_replicated, ..Default::default() }),
                ..Default::default()
            };
        let reports = vec![report(false, "why", 1), report(false, "", 2), report(true, "why", 4)];
        assert_eq!(decode_reports(BTreeMap::new(), reports).dropped_under_replicated, 1);
    }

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
