//! The split request that the queues share, and the record of their splits and merges.

use std::sync::Arc;

use crdb_keys::hlc::Clock;
use crdb_keys::pretty::Pretty;
use crdb_keys::{Key, NodeId, RangeId, Timestamp, layout};
use crdb_kv::DistSender;
use serde_json::Value;
use tracing::{info, warn};

use crate::metrics::QueueCounters;
use crate::node::own_batch::OwnBatch;

/// The handles with which a queue changes the boundaries of ranges.
#[derive(Clone)]
pub(crate) struct RangeChanges {
    pub(crate) node: NodeId,
    pub(crate) sender: Arc<DistSender>,
    pub(crate) clock: Clock,
    pub(crate) counters: QueueCounters,
}

impl RangeChanges {
    /// Splits `range` at `key`, and returns the id of the new range.
    pub(super) async fn split(
        &self,
        range: RangeId,
        key: Key,
        sticky_until: Option<Timestamp>,
    ) -> Result<RangeId, String> {
        let sender = self.sender.as_ref();
        let counter =
            OwnBatch::default().increment(layout::range_id_counter(), 1).send(sender).await;
        let counter = counter.map_err(|error| error.to_string())?.counter(0);
        let new_range = counter.and_then(|id| u64::try_from(id).ok()).map(RangeId);
        let new_range = new_range.ok_or("cannot allocate a range id")?;
        let split = OwnBatch::default().split(key.clone(), new_range, sticky_until);
        split.send(sender).await.map_err(|error| error.to_string())?;
        info!(%range, %new_range, key = %Pretty(&key), "split a range");
        self.counters.splits.inc();
        Ok(new_range)
    }

    /// Writes an event to the event log. `info` names no key, because a key is part of a row.
    pub(super) async fn record_event(&self, event_type: &str, info: Value) {
        let event = OwnBatch::default().event(event_type, self.node, self.clock.now(), info);
        if let Err(error) = event.send(self.sender.as_ref()).await {
            warn!(%error, event_type, "cannot update the event log");
        }
    }
}
