//! The admin calls for a cluster of several sites.

use std::collections::BTreeMap;

use crdb_allocator::StoreStatus;
use crdb_keys::NodeId;
use crdb_proto::admin::{
    ProbeRequest, ProbeResponse, SiteRecordsResponse, UpdateSiteRecordRequest,
};
use futures::future::join_all;
use tonic::Status;

use super::errors::invalid;
use super::membership::{LivenessSnapshot, MembershipFailure};
use crate::node::member::{Member, MemberSlot};
use crate::node::process::Process;
use crate::node::site_records;
use crate::peer::probe::{Prober, wall_nanos};

/// Serves `SiteRecords`.
pub(super) async fn list(member: &Member) -> Result<SiteRecordsResponse, Status> {
    site_records::check_version(member.process.version.get())?;
    let records = site_records::list(member.sender.as_ref()).await?;
    Ok(SiteRecordsResponse { records, now_nanos: member.process.clock.now().wall_nanos })
}

/// Serves `UpdateSiteRecord`.
pub(super) async fn update(
    member: &Member,
    request: UpdateSiteRecordRequest,
) -> Result<(), Status> {
    let (process, sender) = (&member.process, member.sender.as_ref());
    let mut record = request.record.ok_or_else(|| invalid("the request has no record"))?;
    if !record.site.is_empty() || record.removed {
        site_records::check_site_name(&record.site).map_err(invalid)?;
    }
    let bytes_max = process.limits().site_record_bytes_max;
    if record.body.len() > bytes_max {
        return Err(invalid(&format!("a site record has at most {bytes_max} bytes")));
    }
    site_records::check_version(process.version.get())?;
    let records_max = process.limits().site_records_max;
    if record.revision == 0 && site_records::list(sender).await?.len() >= records_max {
        return Err(invalid(&format!("there are {records_max} site records: reuse a site's name")));
    }
    if record.removed {
        check_down(member, &record.site).await?;
    }
    if request.require_health {
        check_health(member).await?;
    }
    record.updated_at_nanos = process.clock.now().wall_nanos;
    site_records::replace(sender, record).await
}

/// Reads the members, and whether the liveness record of each is valid.
async fn members(member: &Member) -> Result<BTreeMap<NodeId, bool>, Status> {
    let now = member.process.clock.now();
    let liveness = LivenessSnapshot::read(member.sender.as_ref()).await;
    let liveness = liveness.map_err(MembershipFailure::from)?;
    member.process.view.update_liveness(liveness.all().cloned());
    let members = liveness.all().filter(|it| it.removed().is_none());
    Ok(members.map(|it| (it.node, now < it.expiration)).collect())
}

async fn check_down(member: &Member, site: &str) -> Result<(), Status> {
    let members = members(member).await?;
    let mut nodes = member.process.view.descriptors().into_iter().filter(|it| it.site == site);
    match nodes.find(|it| members.get(&NodeId(it.node_id)) == Some(&true)).map(|it| it.node_id) {
        Some(id) => Err(Status::failed_precondition(format!("n{id} of site {site} is live"))),
        None => Ok(()),
    }
}

async fn check_health(member: &Member) -> Result<(), Status> {
    let members = members(member).await?;
    let stores = member.gossip_client.probe_stores(member.process.limits().probe_timeout).await;
    let responds = |id| stores.iter().any(|it| it.node_id == id && it.status == StoreStatus::Live);
    if let Some(node) = members.into_keys().find(|id| !responds(*id)) {
        return Err(Status::failed_precondition(format!("{node} does not respond")));
    }
    match member.process.cluster_status().ranges.unwrap_or_default().unavailable {
        0 => Ok(()),
        count => Err(Status::failed_precondition(format!("{count} ranges are unavailable"))),
    }
}

/// Serves `Probe`, both for the operator and for the node that it has asked.
pub(super) async fn probe(
    process: &Process,
    slot: &MemberSlot,
    request: ProbeRequest,
) -> Result<ProbeResponse, Status> {
    let (config, limits) = (&process.config, process.limits());
    if request.targets.len() > limits.probe_targets_max {
        return Err(invalid(&format!("a probe has at most {} targets", limits.probe_targets_max)));
    }
    let joined = slot.identity().map(|own| own.cluster_id.clone());
    let prober = Prober {
        dialer: &process.dialer,
        cluster_id: joined.or_else(|| config.expected_cluster_id.clone()).unwrap_or_default(),
        site: config.site.clone().unwrap_or_default(),
        max_offset: config.max_offset,
    };
    let mut from_site_removed = false;
    if let Some(member) = slot.member().filter(|_| !request.from_site.is_empty()) {
        // A node without a quorum must respond all the same.
        let read = site_records::is_removed(member.sender.as_ref(), &request.from_site);
        let read = tokio::time::timeout(limits.call_timeout / 2, read).await;
        from_site_removed = matches!(read, Ok(Ok(true)));
    }
    let results = join_all(request.targets.iter().map(|target| prober.probe(target))).await;
    let (Prober { cluster_id, site, .. }, padding) = (prober, request.padding);
    let join_refusal =
        slot.identity().is_none().then(|| process.forming.join_refusal.lock().clone());
    Ok(ProbeResponse {
        results,
        padding,
        cluster_id,
        site,
        now_nanos: wall_nanos(),
        from_site_removed,
        join_refusal: join_refusal.unwrap_or_default(),
    })
}
