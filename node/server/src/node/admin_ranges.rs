//! The admin calls for ranges.

use std::collections::BTreeSet;

use crdb_keys::pretty::Pretty;
use crdb_proto::admin::{
    EnqueueRequest, EnqueueResponse, RangeReport, RangesRequest, RangesResponse, SetSettingRequest,
    SetSettingResponse, Setting, SettingsRequest, SettingsResponse,
};
use crdb_proto::kv::ReplicaType;
use crdb_sql::RangeInfo;
use tonic::{Code, Status};

use super::admin_zones::refused;
use super::kv_client::OwnBatch;
use super::membership::invalid;
use super::shared::Shared;
use crate::clock::elapsed;
use crate::status_detail::{UNKNOWN_RANGE, status};

impl Shared {
    /// Serves `Ranges`: lists ranges with their replicas and their health.
    pub(super) async fn ranges_of(&self, request: RangesRequest) -> Result<RangesResponse, Status> {
        let wanted: BTreeSet<u64> = request.range_ids.iter().copied().collect();
        let mut ranges = self.read_ranges().await?;
        let found: BTreeSet<u64> = ranges.iter().map(|range| range.descriptor.range_id).collect();
        if let Some(missing) = wanted.iter().find(|id| !found.contains(id)) {
            return Err(unknown(*missing));
        }
        if let Some(table) = &request.table {
            let catalog = self.member()?.sql.catalog().pin().await.map_err(refused)?;
            let keys = catalog.table_span(&table.database, &table.name).map_err(refused)?;
            ranges.retain(|it| {
                it.descriptor.start_key < keys.end && keys.start < it.descriptor.end_key
            });
        }
        let stores = self.view.stores(self.clock.now(), elapsed());
        let configs = self.known_span_configs()?;
        let report = |range: &RangeInfo| {
            let descriptor = &range.descriptor;
            let config = configs.at(&descriptor.start_key);
            let live_voters_min = crdb_allocator::live_voters_min(descriptor, &stores, config);
            report(range, u32::try_from(live_voters_min).unwrap_or(u32::MAX))
        };
        let here = |range: &RangeReport| {
            let replicas = range.descriptor.iter().flat_map(|descriptor| &descriptor.replicas);
            request.node == 0 || replicas.into_iter().any(|it| it.node_id == request.node)
        };
        let lacking = |range: &RangeReport| !request.lacking || is_lacking(range);
        let listed = ranges
            .iter()
            .filter(|range| wanted.is_empty() || wanted.contains(&range.descriptor.range_id));
        let ranges = listed.map(report).filter(|range| here(range) && lacking(range)).collect();
        Ok(RangesResponse { ranges })
    }

    /// Serves `Enqueue`: adds a range to its leaseholder's replicate queue.
    pub(super) async fn look_at_range(
        &self,
        request: EnqueueRequest,
    ) -> Result<EnqueueResponse, Status> {
        let ranges = self.read_ranges().await?;
        let range = ranges.iter().find(|range| range.descriptor.range_id == request.range_id);
        let range = range.ok_or_else(|| unknown(request.range_id))?;
        let batch = OwnBatch::default().enqueue(range.descriptor.start_key.clone());
        let sent = batch.send(self.member()?.sender.as_ref()).await;
        sent.map_err(|error| Status::unavailable(error.to_string()))?;
        Ok(EnqueueResponse {})
    }

    /// Serves `Settings`: lists cluster settings with their values as this node last read them.
    pub(super) fn settings_of(
        &self,
        request: &SettingsRequest,
    ) -> Result<SettingsResponse, Status> {
        let unknown = |name: &String| crdb_settings::find(name).is_none();
        if let Some(name) = request.names.iter().find(|name| unknown(name)) {
            return Err(invalid(&format!("unknown cluster setting '{name}'")));
        }
        let listed = crdb_settings::all().iter().filter(|setting| {
            request.names.is_empty() || request.names.iter().any(|name| name == setting.name)
        });
        let settings = listed.map(|setting| {
            let (value, overridden) = self.settings.shown(setting);
            Setting {
                name: setting.name.to_owned(),
                value,
                default_value: setting.default.to_owned(),
                overridden,
                description: setting.description.to_owned(),
            }
        });
        Ok(SettingsResponse { settings: settings.collect() })
    }

    /// Serves `SetSetting`: sets or resets a cluster setting.
    pub(super) async fn change_setting(
        &self,
        request: SetSettingRequest,
    ) -> Result<SetSettingResponse, Status> {
        let sql = &self.member()?.sql;
        let set = sql.set_cluster_setting(&request.name, request.value.as_deref()).await;
        set.map_err(|error| match error.code.0 {
            // The caller's errors: unknown setting, invalid value, unsupported feature.
            "42704" | "22023" | "0A000" => invalid(&error.message),
            _ => Status::unavailable(error.to_string()),
        })?;
        Ok(SetSettingResponse {})
    }
}

fn unknown(range: u64) -> Status {
    status(Code::NotFound, UNKNOWN_RANGE, &format!("range r{range} does not exist"), "")
}

/// Whether the range is unreachable, has pending replication work, or has too few live voters.
fn is_lacking(range: &RangeReport) -> bool {
    !range.answers || !range.waits_for.is_empty() || range.live_voters < range.voters_wanted
}

fn report(range: &RangeInfo, voters_wanted: u32) -> RangeReport {
    let descriptor = &range.descriptor;
    let voters = descriptor.replicas.iter().filter(|it| it.r#type() == ReplicaType::Voter).count();
    let report = RangeReport {
        start_key: Pretty(&descriptor.start_key).to_string(),
        end_key: Pretty(&descriptor.end_key).to_string(),
        voters: u32::try_from(voters).unwrap_or(u32::MAX),
        voters_wanted,
        descriptor: Some(descriptor.clone()),
        ..RangeReport::default()
    };
    let Some(status) = &range.status else { return report };
    RangeReport {
        answers: true,
        leaseholder: status.leaseholder.as_ref().map_or(0, |replica| replica.node_id),
        live_voters: status.live_voters,
        bytes: status.approximate_bytes,
        waits_for: status.waits_for.clone(),
        waiting_seconds: status.waiting_nanos / 1_000_000_000,
        ..report
    }
}
