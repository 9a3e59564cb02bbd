//! The cluster's event log, shown in `system.eventlog`.
//!
//! Events are informational, and nothing depends on them. An event that cannot be written goes to
//! the node's log instead.

use crdb_keys::{NodeId, layout};
use crdb_liveness::Membership;
use crdb_proto::kv::Event;
use prost::Message as _;
use serde_json::json;
use tracing::warn;

use crate::node::member::Member;
use crate::node::own_batch::OwnBatch;

/// Records that the membership of a node has changed.
pub(super) async fn record_membership(member: &Member, node: NodeId, to: Membership) {
    let kind = match to {
        Membership::Active => "node_recommissioned",
        Membership::Decommissioning => "node_decommissioning",
        Membership::Decommissioned => "node_decommissioned",
    };
    let now = member.process.clock.now();
    let info = json!({
        "EventType": kind,
        "Timestamp": now.wall_nanos,
        "RequestingNodeID": member.node_id().get(),
        "TargetNodeID": node.get(),
    });
    let id: u64 = rand::random();
    let event = Event {
        at: Some(now.into()),
        r#type: kind.to_owned(),
        reporting_node: member.node_id().get(),
        info: info.to_string(),
        id: id.to_be_bytes().to_vec().into(),
    };
    let key = layout::event_key(now.wall_nanos, id);
    let sender = member.sender.as_ref();
    let written = OwnBatch::default().put(key, event.encode_to_vec()).send(sender).await;
    if let Err(error) = written {
        warn!(%error, event = info.to_string(), "cannot update the event log");
    }
}
