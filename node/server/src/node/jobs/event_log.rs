//! The loop that writes audit events to the cluster's event log, and deletes expired events.

use std::sync::Arc;

use crdb_keys::hlc::Clock;
use crdb_keys::{NodeId, Timestamp, layout};
use crdb_kv::{DistSender, SendError};
use crdb_proto::kv::Event;
use prost::Message as _;
use tracing::debug;

use crate::limits::Limits;
use crate::node::audit::{Audit, QueuedEvent};
use crate::node::own_batch::OwnBatch;

/// The loop that maintains the event log.
pub(crate) struct EventLog {
    pub(crate) audit: Arc<Audit>,
    pub(crate) node: NodeId,
    pub(crate) sender: Arc<DistSender>,
    pub(crate) clock: Clock,
    pub(crate) limits: Limits,
}

impl EventLog {
    pub(crate) async fn run(self) {
        tokio::join!(self.write_events(), self.expire_events());
    }

    async fn write_events(&self) {
        let mut rows = Vec::new();
        loop {
            tokio::time::sleep(self.limits.audit_flush_interval).await;
            // A failed batch is retried with the same keys, so no event is written twice.
            if rows.is_empty() {
                rows.extend(self.audit.take().into_iter().map(|event| self.row(event)));
            }
            if rows.is_empty() {
                continue;
            }
            let put = |batch: OwnBatch, (key, value)| batch.put(key, value);
            let batch = rows.iter().cloned().fold(OwnBatch::default(), put);
            match batch.send(self.sender.as_ref()).await {
                Ok(_) => rows.clear(),
                Err(error) => debug!(%error, "cannot write audit events; will retry"),
            }
        }
    }

    fn row(&self, event: QueuedEvent) -> (bytes::Bytes, Vec<u8>) {
        let id: u64 = rand::random();
        let record = Event {
            at: Some(Timestamp { wall_nanos: event.wall_nanos, logical: 0 }.into()),
            r#type: event.event_type.to_owned(),
            reporting_node: self.node.get(),
            info: event.info.to_string(),
            id: id.to_be_bytes().to_vec().into(),
        };
        (layout::event_key(event.wall_nanos, id), record.encode_to_vec())
    }

    async fn expire_events(&self) {
        loop {
            // Jitter keeps nodes that started together from deleting the same events.
            let interval = self.limits.event_expiry_interval;
            tokio::time::sleep(interval.mul_f64(0.5 + rand::random::<f64>())).await;
            if let Err(error) = self.delete_expired().await {
                debug!(%error, "cannot delete expired events; will retry");
            }
        }
    }

    async fn delete_expired(&self) -> Result<(), SendError> {
        let (sender, rows_max) = (self.sender.as_ref(), self.limits.event_expiry_rows);
        let kept = u64::try_from(self.limits.events_kept.as_nanos()).unwrap_or(u64::MAX);
        let mut expired = layout::event_span();
        expired.end = layout::event_key(self.clock.wall_nanos().saturating_sub(kept), 0);
        loop {
            let scan = OwnBatch::default().scan_first(expired.clone(), rows_max);
            let found = scan.send(sender).await?.rows(0);
            let Some(last) = found.last() else { return Ok(()) };
            expired.start = last.key.clone();
            let batch = found.into_iter().fold(OwnBatch::default(), |all, row| all.delete(row.key));
            batch.send(sender).await?;
        }
    }
}
