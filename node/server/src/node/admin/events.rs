//! The cluster's event log, shown in `system.eventlog`.
//!
//! Events are informational, and nothing depends on them. An event that cannot be written goes to
//! the node's log instead.

use crdb_keys::{NodeId, layout};
use crdb_kv::{SendError, Sender};
use crdb_liveness::Membership;
use crdb_proto::kv::Event;
use prost::Message as _;
use serde_json::json;
use tracing::warn;

use crate::node::member::Member;
use crate::node::own_batch::OwnBatch;

/// Records that the membership of a node has changed, and deletes expired events.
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
    let kept = u64::try_from(member.process.limits().events_kept.as_nanos()).unwrap_or(u64::MAX);
    let oldest = now.wall_nanos.saturating_sub(kept);
    let written = OwnBatch::default().put(key, event.encode_to_vec()).send(sender).await;
    let written = match written {
        Ok(_) => delete_before(sender, oldest).await,
        Err(error) => Err(error),
    };
    if let Err(error) = written {
        warn!(%error, event = info.to_string(), "cannot update the event log");
    }
}

/// Deletes the events older than the wall time `nanos`.
async fn delete_before(sender: &dyn Sender, nanos: u64) -> Result<(), SendError> {
    let mut old = layout::event_span();
    old.end = layout::event_key(nanos, 0);
    let found = OwnBatch::default().scan(old).send(sender).await?.rows(0);
    if found.is_empty() {
        return Ok(());
    }
    let batch = found.into_iter().fold(OwnBatch::default(), |batch, row| batch.delete(row.key));
    batch.send(sender).await.map(drop)
}
