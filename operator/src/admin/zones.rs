//! Admin calls for zone configurations.

use std::collections::{BTreeMap, BTreeSet};

use crdb_api::keys;
use crdb_api::v1alpha1::{ZoneSettings, ZoneState};
use crdb_api::zones::ZoneTarget;
use crdb_operator_core::observed::{Conformance, StoredZoneConfig, ZoneConfigsView};
use crdb_operator_core::outcome::ZoneConfigError;
use crdb_proto::admin;
use crdb_proto::admin::admin_client::AdminClient;
use crdb_zone_proto::{
    decode_loosenings, decode_settings, decode_target, encode_settings, encode_target,
};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use k8s_openapi::jiff::Timestamp;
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

    /// Returns the targets that do not exist. For such a partition, it also checks the table.
    pub(crate) async fn missing(
        &mut self,
        mut targets: Vec<ZoneTarget>,
    ) -> Result<BTreeSet<ZoneTarget>, CallError> {
        let mut missing = BTreeSet::new();
        while let Some(target) = targets.pop() {
            let request =
                admin::ZoneConfigsRequest { targets: vec![encode_target(target.clone())] };
            let Err(status) = self.client.zone_configs(request).await else { continue };
            match status.code() {
                Code::NotFound => {
                    targets.extend(target.partitioned_table());
                    missing.insert(target);
                }
                // The write of this target reports that.
                Code::InvalidArgument => {}
                _ => return Err(call_failed("ZoneConfigs", &self.address, &status)),
            }
        }
        Ok(missing)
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
    let loosenings = decode_loosenings(&reports);
    let conformance = reports.into_iter().filter_map(|mut report| {
        Some((decode_target(report.target.take()?)?, decode_conformance(report)))
    });
    ZoneConfigsView {
        stored,
        conformance: conformance.collect(),
        missing: BTreeSet::new(),
        loosenings,
        dropped_under_replicated,
    }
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
        applied_time: second.and_then(|at| Timestamp::from_second(at).ok()).map(Time),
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
}
