//! Keeps the node's liveness record, and reads those of the others.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use crdb_keys::layout;
use crdb_kv::SendError;
use crdb_liveness::{HEARTBEAT_INTERVAL, HeartbeatError, LivenessRecord, ProcessState, heartbeat};
use crdb_settings::RECOMMISSION_WINDOW;
use tracing::{debug, warn};

use super::NodeError;
use super::kv_client::OwnBatch;
use super::shared::{Running, Shared};

struct Heart<'a> {
    shared: &'a Shared,
    running: &'a Running,
    /// Epoch of this process, once it wrote a record.
    epoch: Option<u64>,
    /// The record as it is stored, as far as known: what the next write is conditional on.
    stored: Option<Bytes>,
    known: bool,
}

/// Writes the record every [`HEARTBEAT_INTERVAL`] and when asked to, until the node stops.
pub(crate) async fn run(shared: Arc<Shared>) {
    let Some(running) = shared.running.get() else { return };
    let limits = shared.limits();
    let mut heart = Heart { shared: &shared, running, epoch: None, stored: None, known: false };
    loop {
        let beat = tokio::select! {
            () = shared.stop.cancelled() => return,
            beat = tokio::time::timeout(limits.liveness_timeout, heart.beat()) => beat,
        };
        let pause = match beat {
            Ok(Ok(())) => HEARTBEAT_INTERVAL,
            Ok(Err(Beat::Again(reason))) => {
                debug!(%reason, "liveness record not written");
                heart.known = false;
                limits.liveness_retry
            }
            Ok(Err(Beat::Over(error))) => {
                shared.fail(NodeError::Liveness(error));
                return;
            }
            Err(_) => {
                debug!("liveness record not written in time");
                heart.known = false;
                limits.liveness_retry
            }
        };
        tokio::select! {
            () = shared.stop.cancelled() => return,
            () = shared.heartbeat_now.notified() => {}
            () = tokio::time::sleep(pause) => {}
        }
    }
}

enum Beat {
    Again(String),
    Over(HeartbeatError),
}

impl From<SendError> for Beat {
    fn from(error: SendError) -> Self {
        Self::Again(error.to_string())
    }
}

impl Heart<'_> {
    async fn beat(&mut self) -> Result<(), Beat> {
        let own = self.shared.node_id();
        let key = layout::liveness_key(own);
        let sender = self.running.sender.as_ref();
        if !self.known {
            let mut found = OwnBatch::default().get(key.clone()).send(sender).await?;
            self.stored = found.value(0);
            self.known = true;
        }
        let current = self.stored.as_deref().map(LivenessRecord::decode).transpose();
        let current = current.map_err(|error| Beat::Again(error.to_string()))?;
        let now = self.shared.clock.now();
        let version = self.running.sql.catalog().min_version_in_use();
        let process = ProcessState {
            node: own,
            store_uuid: &self.shared.store_uuid,
            incarnation: self.shared.incarnation,
            epoch: self.epoch,
            draining: self.shared.is_draining(),
            min_catalog_version_in_use: version,
        };
        let window = self.shared.settings.get(RECOMMISSION_WINDOW);
        let record = heartbeat(current.as_ref(), &process, now, window).map_err(Beat::Over)?;
        let bytes = record.encode();
        // Until the outcome is known, what is stored is not.
        self.known = false;
        let write = OwnBatch::default().put_if(key, bytes.clone(), self.stored.clone());
        // A latch on all records would admit one heartbeat for each round of consensus, in the
        // whole cluster.
        let read = OwnBatch::default().scan(layout::liveness_record_span());
        let (written, records) =
            tokio::join!(write.send(sender), read.read_without_latches(sender));
        written?;
        self.known = true;
        self.stored = Some(bytes);
        self.epoch = Some(record.epoch);
        self.shared.alive_until.store(record.expiration.wall_nanos, Ordering::Release);
        self.running.sql.set_liveness_expiration(record.expiration);
        self.shared.catalog.record(version);
        self.shared.view.update_liveness(record);
        for row in records?.rows(0) {
            match LivenessRecord::decode(&row.value) {
                Ok(record) => self.shared.view.update_liveness(record),
                Err(error) => warn!(%error, "a liveness record cannot be read"),
            }
        }
        Ok(())
    }
}
