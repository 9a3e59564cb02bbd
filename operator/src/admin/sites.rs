//! The admin calls for a database of several sites.

use std::collections::BTreeMap;
use std::time::Duration;

use crdb_api::v1alpha1::{LinkStage, SiteLink};
use crdb_operator_core::observed::Records;
use crdb_operator_core::plan::RecordWrite;
use crdb_operator_core::planner::ProbeTarget;
use crdb_operator_core::sites::RawRecord;
use crdb_proto::admin::admin_client::AdminClient;
use crdb_proto::admin::{
    self, ProbeRequest, ProbeResult, ProbeStage, SiteRecord, SiteRecordsRequest,
    SiteRecordsResponse, UpdateSiteRecordRequest, WhatIfRequest,
};
use tonic::transport::Channel;

use super::{CallError, NodeAddress, NodeAdmin};

/// The results of a node's probes.
#[derive(Clone, Default)]
pub(crate) struct Probes {
    /// The result for each target, by site.
    pub(crate) links: BTreeMap<String, Vec<SiteLink>>,
    /// The reason for which the database refuses that node.
    pub(crate) join_refusal: Option<String>,
}

impl NodeAdmin {
    /// Reads and decodes all site records.
    pub(crate) async fn site_records(&self, target: &NodeAddress) -> Result<Records, String> {
        let call = |mut client: AdminClient<Channel>| async move {
            client.site_records(SiteRecordsRequest {}).await
        };
        let found = self.call_verified("SiteRecords", target, call).await;
        decode_records(found.map_err(|error| error.to_string())?)
    }

    /// Replaces a site record, unless it has changed since it was read.
    pub(crate) async fn write_site_record(
        &self,
        target: &NodeAddress,
        write: &RecordWrite,
    ) -> Result<(), CallError> {
        let RawRecord { site, revision, removed, body } = write.record.clone();
        let record = Some(SiteRecord { site, revision, removed, body, updated_at_nanos: 0 });
        let request = UpdateSiteRecordRequest { record, require_health: write.requires_health };
        let call = |mut client: AdminClient<Channel>| async move {
            client.update_site_record(request).await
        };
        self.call_verified("UpdateSiteRecord", target, call).await.map(drop)
    }

    /// Makes a node probe `targets`.
    pub(crate) async fn probe(
        &self,
        node: &NodeAddress,
        targets: &[ProbeTarget],
    ) -> Result<Probes, CallError> {
        let wire = targets.iter().cloned().map(|ProbeTarget { site, address }| {
            // A local node may not have its site yet.
            let is_unnamed = node.scope.is_converting && site == node.scope.site;
            admin::ProbeTarget { address, site: if is_unnamed { String::new() } else { site } }
        });
        let request = ProbeRequest { targets: wire.collect(), ..ProbeRequest::default() };
        let call = |mut client: AdminClient<Channel>| async move { client.probe(request).await };
        let response = self.call_verified("Probe", node, call).await?;
        let join_refusal = Some(response.join_refusal).filter(|it| !it.is_empty());
        let mut probes = Probes { links: BTreeMap::new(), join_refusal };
        for (target, result) in targets.iter().zip(response.results) {
            probes.links.entry(target.site.clone()).or_default().push(link(result));
        }
        Ok(probes)
    }

    /// Predicts the failure of `nodes`. The inner error describes a loss of quorum.
    pub(crate) async fn check_quorum_without(
        &self,
        target: &NodeAddress,
        nodes: Vec<u32>,
    ) -> Result<Result<(), String>, CallError> {
        let request = WhatIfRequest { nodes, localities: Vec::new() };
        let call = |mut client: AdminClient<Channel>| async move { client.what_if(request).await };
        let found = self.call_verified("WhatIf", target, call).await?;
        Ok(found.impact.filter(|it| it.unavailable == 0).map(drop).ok_or(found.summary))
    }
}

/// Decodes the response of `SiteRecords`.
pub(crate) fn decode_records(found: SiteRecordsResponse) -> Result<Records, String> {
    Records::decode(found.records.into_iter().map(|record| {
        let SiteRecord { site, revision, updated_at_nanos, removed, body } = record;
        let age = Duration::from_nanos(found.now_nanos.saturating_sub(updated_at_nanos));
        (RawRecord { site, revision, removed, body }, age)
    }))
}

fn link(result: ProbeResult) -> SiteLink {
    let failed_stage = match result.stage() {
        ProbeStage::Passed => None,
        ProbeStage::Dns => Some(LinkStage::Dns),
        // The message explains a stage of a newer node.
        ProbeStage::Route | ProbeStage::Unknown => Some(LinkStage::Route),
        ProbeStage::Tls => Some(LinkStage::Tls),
        ProbeStage::Identity => Some(LinkStage::Identity),
        ProbeStage::Mtu => Some(LinkStage::Mtu),
        ProbeStage::Clock => Some(LinkStage::Clock),
        ProbeStage::Removed => Some(LinkStage::Membership),
    };
    SiteLink { failed_stage, message: result.message }
}
