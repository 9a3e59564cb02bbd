//! The admin calls for ranges.

use std::collections::BTreeSet;
use std::sync::Arc;

use crdb_allocator::SpanConfigs;
use crdb_keys::pretty::Pretty;
use crdb_proto::admin::{
    EnqueueRequest, EnqueueResponse, RangeReport, RangesRequest, RangesResponse,
};
use crdb_proto::kv::ReplicaType;
use crdb_sql::RangeInfo;
use tonic::{Code, Status};

use super::errors::from_sql;
use crate::clock::elapsed;
use crate::node::member::Member;
use crate::node::own_batch::OwnBatch;
use crate::status_detail::{UNKNOWN_RANGE, status};

/// Reads all ranges of the cluster, each with the status that its leaseholder reports.
pub(super) async fn read_ranges(member: &Member) -> Result<Vec<RangeInfo>, Status> {
    member.sql.runtime.ranges().await.map_err(|error| Status::unavailable(error.to_string()))
}

/// Returns the span configurations, which determine the replicas that each range needs.
pub(super) fn span_configs(member: &Member) -> Result<Arc<SpanConfigs>, Status> {
    let configs = member.span_configs.get();
    configs.ok_or_else(|| Status::unavailable("this node has not read the catalog yet"))
}

/// Serves `Ranges`: lists ranges with their replicas and their health.
pub(super) async fn list(
    member: &Member,
    request: RangesRequest,
) -> Result<RangesResponse, Status> {
    let wanted: BTreeSet<u64> = request.range_ids.iter().copied().collect();
    let mut ranges = read_ranges(member).await?;
    let found: BTreeSet<u64> = ranges.iter().map(|range| range.descriptor.range_id).collect();
    if let Some(missing) = wanted.iter().find(|id| !found.contains(id)) {
        return Err(unknown(*missing));
    }
    if let Some(table) = &request.table {
        let catalog = member.sql.runtime.catalog().pin().await.map_err(from_sql)?;
        let keys = catalog.table_span(&table.database, &table.name).map_err(from_sql)?;
        ranges
            .retain(|it| it.descriptor.start_key < keys.end && keys.start < it.descriptor.end_key);
    }
    let stores = member.process.view.stores(member.process.clock.now(), elapsed());
    let configs = span_configs(member)?;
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
pub(super) async fn enqueue(
    member: &Member,
    request: EnqueueRequest,
) -> Result<EnqueueResponse, Status> {
    let ranges = read_ranges(member).await?;
    let range = ranges.iter().find(|range| range.descriptor.range_id == request.range_id);
    let range = range.ok_or_else(|| unknown(request.range_id))?;
    let batch = OwnBatch::default().enqueue(range.descriptor.start_key.clone());
    let sent = batch.send(member.sender.as_ref()).await;
    sent.map_err(|error| Status::unavailable(error.to_string()))?;
    Ok(EnqueueResponse {})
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
