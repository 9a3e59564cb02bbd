//! The admin calls that order and withdraw a drain; [`drain`](crate::node::drain) carries it out.
//!
//! A call for another node is forwarded to it, at most once.

use std::sync::atomic::Ordering;
use std::time::Duration;

use crdb_keys::NodeId;
use crdb_proto::admin::admin_client::AdminClient;
use crdb_proto::admin::{DrainRequest, DrainResponse, UndrainRequest, UndrainResponse};
use tonic::transport::Channel;
use tonic::{Code, Status};
use tracing::{info, warn};

use super::errors::invalid;
use super::survey::connectivity;
use crate::clock::elapsed;
use crate::decommission::counts_for_quorum;
use crate::node::drain_state::DrainOrder;
use crate::node::member::Member;
use crate::node::process::Process;
use crate::peer::{AddressBook as _, admin_call};
use crate::status_detail::{INVALID_ARGUMENT, UNKNOWN_NODE, status};

/// Returns the address to which a call for `node` must be forwarded, or `None` if it is for this
/// node, `own`. The id 0 means the node that receives the call.
pub(super) fn route(
    process: &Process,
    own: NodeId,
    node: u32,
    forwarded: bool,
) -> Result<Option<String>, Status> {
    if node == 0 || NodeId(node) == own {
        return Ok(None);
    }
    let unknown = |text: String| status(Code::NotFound, UNKNOWN_NODE, &text, "");
    if forwarded {
        return Err(unknown(format!("this is {own}, the call is meant for n{node}")));
    }
    let peer = process.view.peer_address(NodeId(node));
    Ok(Some(peer.ok_or_else(|| unknown(format!("n{node} does not exist")))?.address))
}

/// Forwards a `Drain` call to the node at `address`.
pub(super) async fn forward(
    process: &Process,
    address: &str,
    request: DrainRequest,
) -> Result<DrainResponse, Status> {
    let request = DrainRequest { forwarded: true, ..request };
    let call = |mut admin: AdminClient<Channel>| async move { admin.drain(request).await };
    admin_call(address, &process.dialer, call).await
}

/// Serves `Drain` for this node: orders or renews the drain, and reports its progress.
pub(super) async fn drain(member: &Member, request: DrainRequest) -> Result<DrainResponse, Status> {
    if request.ttl_seconds == 0 {
        return Err(invalid("ttl_seconds must be positive: a drain expires unless it is renewed"));
    }
    let (state, keep_clients) = (&member.process.drain, request.keep_clients);
    let until = elapsed().saturating_add(Duration::from_secs(request.ttl_seconds));
    if state.order.send_replace(Some(DrainOrder { until, keep_clients })).is_none() {
        info!(reason = request.reason, "draining, as an administrator ordered");
    }
    let clients = if keep_clients { 0 } else { member.connections.count() };
    let leases = member.store.counts().leases;
    let drained = state.drained.load(Ordering::Acquire);
    let complete = drained && clients == 0 && member.drainer.transferable_leases() == 0;
    let warnings = if complete { quorum_warnings(member).await } else { Vec::new() };
    if complete && request.shutdown && state.stop_requests.send(true).is_err() {
        let text = "this node's process does not accept shutdown requests";
        return Err(status(Code::FailedPrecondition, INVALID_ARGUMENT, text, ""));
    }
    Ok(DrainResponse { leases, clients, complete, warnings })
}

/// Returns warnings if ranges lose their quorum, or links their relay, when this node stops. They
/// are not errors, because shutting down a whole cluster drains every node in turn.
async fn quorum_warnings(member: &Member) -> Vec<String> {
    // A node that forwarded the call waits only for `call_timeout`.
    let stores = member.gossip_client.probe_stores(member.process.limits().call_timeout / 2).await;
    let own = member.node_id();
    let stays_up = |node: NodeId| {
        node != own && stores.iter().any(|it| it.node_id == node && counts_for_quorum(it))
    };
    let connectivity = connectivity(member);
    let cut = connectivity.cut_by(&[own].into()).into_iter();
    let mut warnings = Vec::from_iter(cut.map(|[one, other]| {
        format!("{one} and {other} cannot reach each other while {own} is stopped: their link is broken, and it is their only relay")
    }));
    let mut ranges = member.store.ranges();
    ranges.retain(|range| !connectivity.has_quorum(&range.descriptor, stays_up));
    let Some(first) = ranges.first() else { return warnings };
    let first = first.descriptor.range_id;
    let which = match ranges.len() {
        1 => format!("range r{first} is"),
        count => format!("{count} ranges, such as r{first}, are"),
    };
    warnings
        .push(format!("{which} unavailable while {own} is stopped: too few other voters are up"));
    warnings
}

/// Serves `Undrain`: withdraws the drain order of this node, `own`, or forwards the call.
pub(super) async fn undrain(
    process: &Process,
    own: NodeId,
    request: UndrainRequest,
) -> Result<UndrainResponse, Status> {
    let Some(address) = route(process, own, request.node, request.forwarded)? else {
        process.drain.order.send_replace(None);
        return Ok(UndrainResponse {});
    };
    let request = UndrainRequest { forwarded: true, ..request };
    let call = |mut admin: AdminClient<Channel>| async move { admin.undrain(request).await };
    admin_call(&address, &process.dialer, call).await
}

/// Undrains recommissioned nodes. An unreachable one serves again when its drain expires.
pub(super) async fn undrain_all(member: &Member, nodes: impl IntoIterator<Item = NodeId>) {
    for node in nodes {
        let request = UndrainRequest { node: node.get(), forwarded: false };
        if let Err(error) = undrain(&member.process, member.node_id(), request).await {
            let reason = error.message();
            warn!(%node, reason, "cannot undrain the node; it serves again when its drain expires");
        }
    }
}
