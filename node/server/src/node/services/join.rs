//! The `Join` call: it admits a new node to the cluster, or checks a restarted one, and responds
//! with the known nodes and ranges.

use std::sync::atomic::Ordering;

use crdb_keys::NodeId;
use crdb_kv::SendError;
use crdb_proto::admin::ClusterStatusRequest;
use crdb_proto::kv::NodeDescriptor;
use crdb_proto::peer::{JoinRequest, JoinResponse};
use crdb_settings::Version;
use tonic::{Code, Status};
use tracing::info;

use crate::clock::elapsed;
use crate::cluster_view::ClusterView;
use crate::node::cluster::node_ids;
use crate::node::member::{Member, MemberSlot};
use crate::node::process::Process;
use crate::node::site_records;
use crate::peer::admin_call;
use crate::peer::hello::HelloRefusal;
use crate::status_detail::{
    CALLER_IS_ADDRESSEE, INVALID_ARGUMENT, OTHER_CLUSTER, OTHER_STORE, OTHER_VERSION, REMOVED,
    STARTING, not_initialized, status,
};

/// Serves a join request. Permanent refusals come first, so that a caller gets them even while
/// this node's store is still opening.
pub(super) async fn admit(
    process: &Process,
    slot: &MemberSlot,
    request: JoinRequest,
) -> Result<JoinResponse, Status> {
    let own = slot.identity().ok_or_else(not_initialized)?;
    let mut descriptor = request
        .descriptor
        .ok_or_else(|| status(Code::InvalidArgument, INVALID_ARGUMENT, "no descriptor", ""))?;
    if descriptor.store_uuid.is_empty() || descriptor.address.is_empty() {
        let text = "the descriptor names no store or no address";
        return Err(status(Code::InvalidArgument, INVALID_ARGUMENT, text, ""));
    }
    if !request.cluster_id.is_empty() && request.cluster_id != own.cluster_id {
        let text = format!(
            "the store of the caller belongs to cluster {}, this node to {}",
            request.cluster_id, own.cluster_id
        );
        return Err(status(Code::FailedPrecondition, OTHER_CLUSTER, &text, &own.cluster_id));
    }
    let expected = &request.expected_cluster_id;
    if !expected.is_empty() && *expected != own.cluster_id {
        let text = format!("it belongs to cluster {}, not to {expected}", own.cluster_id);
        return Err(status(Code::FailedPrecondition, OTHER_CLUSTER, &text, &own.cluster_id));
    }
    if descriptor.store_uuid == process.store_uuid {
        let text = "the caller is this node";
        return Err(status(Code::InvalidArgument, CALLER_IS_ADDRESSEE, text, ""));
    }
    let (oldest, newest) = (descriptor.oldest_version, descriptor.newest_version);
    let fits = process.version.get().check(Version::from_wire(oldest), Version::from_wire(newest));
    fits.map_err(|error| status(Code::FailedPrecondition, OTHER_VERSION, &error.to_string(), ""))?;
    let is_new = request.cluster_id.is_empty();
    if let Some(removed) = process.view.fenced(NodeId(descriptor.node_id)).filter(|_| !is_new) {
        return Err(status(Code::FailedPrecondition, REMOVED, &removed.to_string(), ""));
    }
    // Until a recovery is finished, the counter of node ids may be stale.
    let must_wait = is_new && process.recovering.load(Ordering::Acquire);
    let Some(member) = slot.member().filter(|_| !must_wait) else {
        return Err(status(Code::Unavailable, STARTING, "this node is starting", ""));
    };
    if is_new {
        Box::pin(check_site(member, &descriptor)).await?;
        let id = node_ids::allocate(
            member.sender.as_ref(),
            &descriptor.store_uuid,
            &descriptor.address,
            process.limits().node_id_attempts,
        );
        let id = id.await.map_err(|error| match error {
            SendError::Invalid { .. } => Status::internal(error.to_string()),
            other => Status::unavailable(other.to_string()),
        })?;
        info!(node = %id, address = descriptor.address, "node admitted");
        descriptor.node_id = id.get();
    }
    check_identity(&process.view, &descriptor)?;
    let node_id = descriptor.node_id;
    // The call itself proves that the node is up.
    process.view.record_contact(NodeId(node_id), elapsed());
    if process.view.update_descriptor(descriptor) {
        process.gossip.save_peers();
    }
    let message =
        process.gossip.message(process.descriptor(own.node_id), Some(member.stats.read()));
    let mut ranges = message.ranges;
    ranges.extend(process.range_cache.descriptors());
    Ok(JoinResponse {
        cluster_id: own.cluster_id.clone(),
        node_id,
        nodes: message.nodes,
        ranges,
        now: message.now,
        active_version: message.active_version,
    })
}

/// Refuses a new node of a removed site, and one that its own address does not lead to. That one
/// could never get a replica, and may have the address of a node of another site.
async fn check_site(member: &Member, descriptor: &NodeDescriptor) -> Result<(), Status> {
    let NodeDescriptor { site, address, .. } = descriptor;
    if site.is_empty() {
        return Ok(());
    }
    site_records::check_version(member.process.version.get())?;
    let records = site_records::list(member.sender.as_ref()).await?;
    let record = records.iter().find(|it| it.site == *site);
    let view = &member.process.view;
    let is_unnamed =
        |it: &NodeDescriptor| it.site.is_empty() && view.removed(NodeId(it.node_id)).is_none();
    // If the first site were lost now, no operator could remove its unnamed nodes.
    if record.is_none() && view.descriptors().iter().any(is_unnamed) {
        return Err(Status::failed_precondition(
            "a member has no --site yet: convert the first site",
        ));
    }
    if record.is_some_and(|it| it.removed) {
        let text = format!("site {site} was removed from the cluster");
        return Err(status(Code::FailedPrecondition, REMOVED, &text, ""));
    }
    let response = admin_call(address, &member.process.dialer, |mut client| async move {
        client.cluster_status(ClusterStatusRequest {}).await
    });
    let why = match response.await {
        Ok(found) if found.answered_by_store_uuid == descriptor.store_uuid => return Ok(()),
        Ok(_) => "another node has that address".to_owned(),
        Err(error) => error.message().to_owned(),
    };
    Err(Status::failed_precondition(format!("it cannot connect back to {address}: {why}")))
}

/// Refuses a caller whose node was decommissioned, or whose node id belongs to another store.
fn check_identity(view: &ClusterView, descriptor: &NodeDescriptor) -> Result<(), Status> {
    let from = NodeId(descriptor.node_id);
    let refused = |reason, text: String| status(Code::FailedPrecondition, reason, &text, "");
    if let Some(removed) = view.fenced(from) {
        return Err(refused(REMOVED, removed.to_string()));
    }
    let record = view.record(from).unwrap_or_default();
    if let Some(removed) = record.removed()
            // The process that was running during the decommission may continue.
            && record.incarnation != descriptor.incarnation
    {
        return Err(refused(REMOVED, removed.to_string()));
    }
    match view.store_of(from) {
        Some(known) if known != descriptor.store_uuid => {
            let theirs = descriptor.store_uuid.clone();
            let refusal = HelloRefusal::CallerStoreMismatch { from, known, theirs };
            Err(refused(OTHER_STORE, refusal.to_string()))
        }
        _ => Ok(()),
    }
}
