//! The liveness heartbeat: it renews this node's liveness record, and reads those of all others.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use bytes::Bytes;
use crdb_keys::hlc::Clock;
use crdb_keys::layout;
use crdb_kv::{DistSender, SendError};
use crdb_liveness::{HEARTBEAT_INTERVAL, HeartbeatError, LivenessRecord, ProcessState, heartbeat};
use crdb_settings::{ISOLATED_REGION_MAX_DURATION, RECOMMISSION_WINDOW, Settings, Version};
use crdb_sql::SqlNode;
use tokio::sync::Notify;
use tokio::time::timeout;
use tracing::{debug, warn};

use super::catalog_adoption::CatalogAdoption;
use crate::cluster_view::ClusterView;
use crate::limits::Limits;
use crate::node::drain_state::DrainState;
use crate::node::error::NodeError;
use crate::node::lifecycle::Lifecycle;
use crate::node::own_batch::OwnBatch;
use crate::peer::Identity;

/// This node's liveness, as shared between the [`Heartbeater`] and the rest of the node.
#[derive(Default)]
pub(crate) struct OwnLiveness {
    heartbeat_requested: Notify,
    /// The expiration of the last record written, in wall nanoseconds, or 0 before the first.
    expiration: AtomicU64,
    /// That expiration plus the time for which an isolated region serves.
    serves_until: AtomicU64,
    /// Whether the last record written says that the node is draining.
    draining: AtomicBool,
}

impl OwnLiveness {
    /// Requests a heartbeat now, because this node's record or another's has changed.
    pub(crate) fn request_heartbeat(&self) {
        self.heartbeat_requested.notify_one();
    }

    /// Whether the node has a valid liveness record.
    pub(crate) fn is_live(&self, clock: &Clock) -> bool {
        clock.wall_nanos() < self.expiration.load(Ordering::Acquire)
    }

    /// Whether the node may accept SQL clients: it is live, or serves in an isolated region.
    pub(crate) fn may_serve(&self, clock: &Clock) -> bool {
        clock.wall_nanos() < self.serves_until.load(Ordering::Acquire)
    }

    /// Whether other nodes would read from the record that this one is live and not draining.
    pub(crate) fn appears_to_serve(&self, clock: &Clock) -> bool {
        self.is_live(clock) && !self.draining.load(Ordering::Acquire)
    }

    /// Whether the node had a liveness record, and it has expired.
    pub(crate) fn has_expired(&self, clock: &Clock) -> bool {
        let expiration = self.expiration.load(Ordering::Acquire);
        expiration > 0 && clock.wall_nanos() > expiration
    }
}

/// The loop that writes the liveness record every [`HEARTBEAT_INTERVAL`], and on request.
pub(crate) struct Heartbeater {
    pub(crate) identity: Identity,
    pub(crate) liveness: Arc<OwnLiveness>,
    pub(crate) sender: Arc<DistSender>,
    pub(crate) sql: Arc<SqlNode>,
    pub(crate) catalog_adoption: Arc<CatalogAdoption>,
    pub(crate) drain: Arc<DrainState>,
    pub(crate) view: Arc<ClusterView>,
    pub(crate) settings: Arc<Settings>,
    pub(crate) clock: Clock,
    pub(crate) lifecycle: Lifecycle,
    pub(crate) limits: Limits,
}

/// The state that one heartbeat passes to the next.
#[derive(Default)]
struct HeartbeatState {
    /// The epoch of this process, once it has written a record.
    epoch: Option<u64>,
    /// The stored record, which the next conditional put expects.
    stored: Option<Bytes>,
    /// Whether `stored` is current. If not, the next heartbeat reads the record first.
    known: bool,
}

enum HeartbeatFailure {
    Retryable(String),
    /// The stored record forbids this process to continue.
    Fatal(HeartbeatError),
}

impl From<SendError> for HeartbeatFailure {
    fn from(error: SendError) -> Self {
        Self::Retryable(error.to_string())
    }
}

impl Heartbeater {
    pub(crate) async fn run(self) {
        let mut state = HeartbeatState::default();
        loop {
            let outcome = timeout(self.limits.liveness_timeout, self.heartbeat(&mut state)).await;
            let timed_out = |_| Err(HeartbeatFailure::Retryable("timed out".to_owned()));
            let pause = match outcome.unwrap_or_else(timed_out) {
                Ok(()) => HEARTBEAT_INTERVAL,
                Err(HeartbeatFailure::Retryable(reason)) => {
                    debug!(%reason, "liveness record not written");
                    state.known = false;
                    self.limits.liveness_retry
                }
                Err(HeartbeatFailure::Fatal(error)) => {
                    return self.lifecycle.fail(NodeError::Liveness(error));
                }
            };
            tokio::select! {
                () = self.liveness.heartbeat_requested.notified() => {}
                () = tokio::time::sleep(pause) => {}
            }
        }
    }

    async fn heartbeat(&self, state: &mut HeartbeatState) -> Result<(), HeartbeatFailure> {
        let own = self.identity.node_id;
        let key = layout::liveness_key(own);
        let sender = self.sender.as_ref();
        if !state.known {
            let mut found = OwnBatch::default().get(key.clone()).send(sender).await?;
            state.stored = found.value(0);
            state.known = true;
        }
        let current = state.stored.as_deref().map(LivenessRecord::decode).transpose();
        let current = current.map_err(|error| HeartbeatFailure::Retryable(error.to_string()))?;
        if let Some(record) =
            current.as_ref().filter(|it| it.incarnation != self.identity.incarnation)
            && !self.identity.version.has(Version::V0_2)
        {
            self.sql.runtime.catalog().inherit_versions(record);
        }
        let now = self.clock.now();
        let version = self.sql.runtime.catalog().min_version_in_use();
        let process = ProcessState {
            node: own,
            store_uuid: &self.identity.store_uuid,
            incarnation: self.identity.incarnation,
            epoch: state.epoch,
            draining: self.drain.is_draining(),
            min_catalog_version_in_use: version,
        };
        let window = self.settings.get(RECOMMISSION_WINDOW);
        let mut record =
            heartbeat(current.as_ref(), &process, now, window).map_err(HeartbeatFailure::Fatal)?;
        // The fence of `Version::V0_2` is what keeps an isolated node from using an old schema.
        if self.identity.version.has(Version::V0_2) {
            record.isolation = self.settings.get(ISOLATED_REGION_MAX_DURATION);
        }
        // The record may be written although no response arrives.
        self.sql.runtime.catalog().limit_isolation(record.isolation);
        let bytes = record.encode();
        // If the write is ambiguous or times out, the stored record is unknown.
        state.known = false;
        let write = OwnBatch::default().put_if(key, bytes.clone(), state.stored.clone());
        // The scan takes no latches: a latch on all records would limit the whole cluster to one
        // heartbeat per round of consensus.
        let read = OwnBatch::default().scan(layout::liveness_record_span());
        let (written, records) =
            tokio::join!(write.send(sender), read.read_without_latches(sender));
        written?;
        state.known = true;
        state.stored = Some(bytes);
        state.epoch = Some(record.epoch);
        self.liveness.expiration.store(record.expiration.wall_nanos, Ordering::Release);
        self.liveness.draining.store(record.draining, Ordering::Release);
        self.liveness.serves_until.store(record.serves_until().wall_nanos, Ordering::Release);
        self.sql.runtime.catalog().set_liveness(record.expiration, record.isolation);
        self.catalog_adoption.record(version);
        let rows = records.map(|mut found| found.rows(0));
        let all = rows.iter().flatten().filter_map(|row| {
            let decoded = LivenessRecord::decode(&row.value);
            decoded.inspect_err(|error| warn!(%error, "cannot decode a liveness record")).ok()
        });
        self.view.update_liveness(all.chain([record]));
        rows?;
        Ok(())
    }
}
