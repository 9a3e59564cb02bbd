//! Atomic changes to the membership of nodes: active, decommissioning or decommissioned.
//!
//! One batch of conditional puts rewrites the nodes' liveness records and increments the membership
//! generation. So of two changes that are based on the same generation, only one takes effect.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use crdb_keys::{NodeId, Timestamp, layout};
use crdb_kv::{SendError, Sender};
use crdb_liveness::{
    ChangeContext, LivenessRecord, Membership, MembershipError, change_membership,
};
use tonic::{Code, Status};

use crate::node::own_batch::OwnBatch;
use crate::status_detail::{GENERATION_CHANGED, NOT_DECOMMISSIONING, UNKNOWN_NODE, status};

/// The liveness records of all nodes and the membership generation, read in one batch.
pub(super) struct LivenessSnapshot {
    pub(super) generation: u64,
    /// The stored bytes of the generation, for a conditional put.
    stored: Option<Bytes>,
    records: BTreeMap<NodeId, (Bytes, LivenessRecord)>,
}

/// The error for a membership change that was not applied.
#[derive(Debug, thiserror::Error)]
pub(super) enum MembershipFailure {
    #[error("{0} does not exist")]
    Unknown(NodeId),
    #[error(transparent)]
    Refused(#[from] MembershipError),
    #[error(
        "the cluster's membership changed since the preflight (generation {found}, expected \
         {seen}): run the preflight again"
    )]
    Changed { seen: u64, found: u64 },
    #[error(transparent)]
    Send(#[from] SendError),
}

impl From<MembershipFailure> for Status {
    fn from(failure: MembershipFailure) -> Self {
        let (code, reason) = match &failure {
            MembershipFailure::Unknown(_) => (Code::NotFound, UNKNOWN_NODE),
            MembershipFailure::Refused(_) => (Code::FailedPrecondition, NOT_DECOMMISSIONING),
            MembershipFailure::Changed { .. } => (Code::Aborted, GENERATION_CHANGED),
            MembershipFailure::Send(error) => return Self::unavailable(error.to_string()),
        };
        status(code, reason, &failure.to_string(), "")
    }
}

impl LivenessSnapshot {
    pub(super) async fn read(sender: &dyn Sender) -> Result<Self, SendError> {
        let corrupt = |message: String| SendError::Invalid { message };
        let batch = OwnBatch::default()
            .get(layout::membership_generation_key())
            .scan(layout::liveness_record_span());
        let mut found = batch.send(sender).await?;
        let stored = found.value(0);
        let number = |text: &Bytes| std::str::from_utf8(text).ok()?.parse().ok();
        let generation = stored.as_ref().map_or(Some(0), number);
        let generation = generation
            .ok_or_else(|| corrupt("the stored membership generation is corrupt".to_owned()))?;
        let mut records = BTreeMap::new();
        for row in found.rows(1) {
            let record = LivenessRecord::decode(&row.value);
            let record = record.map_err(|error| corrupt(error.to_string()))?;
            records.insert(record.node, (row.value, record));
        }
        Ok(Self { generation, stored, records })
    }

    pub(super) fn all(&self) -> impl Iterator<Item = &LivenessRecord> {
        self.records.values().map(|(_, record)| record)
    }

    pub(super) fn record(&self, node: NodeId) -> Result<&LivenessRecord, MembershipFailure> {
        self.records.get(&node).map(|(_, record)| record).ok_or(MembershipFailure::Unknown(node))
    }
}

/// A change of the membership of nodes.
pub(super) struct MembershipUpdate<'a> {
    pub(super) nodes: &'a BTreeSet<NodeId>,
    pub(super) to: Membership,
    /// The generation that the caller's preflight saw, if it ran one.
    pub(super) generation: Option<u64>,
    /// The time for which a decommissioned node can still be recommissioned.
    pub(super) window: Option<Duration>,
}

impl MembershipUpdate<'_> {
    /// Applies the change atomically, and returns the records as stored afterwards. Heartbeats
    /// rewrite the records constantly, so it tries up to `attempts` times.
    pub(super) async fn apply(
        &self,
        sender: &dyn Sender,
        attempts: usize,
        now: impl Fn() -> Timestamp,
    ) -> Result<LivenessSnapshot, MembershipFailure> {
        for _ in 0..attempts {
            let liveness = LivenessSnapshot::read(sender).await?;
            let generation = liveness.generation + 1;
            let change = ChangeContext { now: now(), generation, window: self.window };
            let mut writes = Vec::new();
            for node in self.nodes {
                let found = liveness.records.get(node).ok_or(MembershipFailure::Unknown(*node))?;
                if let Some(next) = change_membership(&found.1, self.to, &change)? {
                    writes.push((*node, next, found.0.clone()));
                }
            }
            if writes.is_empty() {
                return Ok(liveness);
            }
            if let Some(seen) = self.generation.filter(|seen| *seen != liveness.generation) {
                return Err(MembershipFailure::Changed { seen, found: liveness.generation });
            }
            let key = layout::membership_generation_key();
            let batch = OwnBatch::default().put_if(key, generation.to_string(), liveness.stored);
            let batch = writes.into_iter().fold(batch, |batch, (node, next, found)| {
                batch.put_if(layout::liveness_key(node), next.encode(), Some(found))
            });
            match batch.send(sender).await {
                Ok(_) => return Ok(LivenessSnapshot::read(sender).await?),
                // Read again: a heartbeat won the race, or this change was applied after all.
                Err(SendError::ConditionFailed { .. } | SendError::Ambiguous { .. }) => {}
                Err(error) => return Err(error.into()),
            }
        }
        let message = "the liveness records change too fast; try again".to_owned();
        Err(SendError::Unavailable { message }.into())
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicU32, Ordering};

    use crdb_kv::local::LocalSender;
    use crdb_proto::kv::{BatchRequest, BatchResponse, request};
    use futures::future::BoxFuture;

    use super::*;
    use crate::clock::hybrid;

    const ALIVE: Timestamp = Timestamp::new(u64::MAX, 0);

    fn at() -> Timestamp {
        Timestamp::new(1_000, 0)
    }

    /// Returns a cluster with the active nodes 1 to 3.
    async fn cluster() -> LocalSender {
        let sender = LocalSender::new(hybrid(Duration::from_millis(500)));
        let mut batch = OwnBatch::default();
        for node in (1..=3).map(NodeId) {
            let record =
                LivenessRecord { node, expiration: ALIVE, revision: 1, ..Default::default() };
            batch = batch.put(layout::liveness_key(node), record.encode());
        }
        batch.send(&sender).await.unwrap();
        sender
    }

    async fn update(
        sender: &dyn Sender,
        nodes: &[u32],
        to: Membership,
        generation: Option<u64>,
    ) -> Result<String, String> {
        let nodes = nodes.iter().copied().map(NodeId).collect();
        let update = MembershipUpdate { nodes: &nodes, to, generation, window: None };
        let liveness = update.apply(sender, 5, at).await.map_err(|error| error.to_string())?;
        let all = liveness.records.values().map(|(_, record)| record.membership.to_string());
        Ok(format!("{}: {}", liveness.generation, all.collect::<Vec<_>>().join(" ")))
    }

    #[tokio::test]
    async fn of_two_updates_based_on_one_generation_the_second_is_refused() {
        let sender = cluster().await;
        let leave = Membership::Decommissioning;
        let first = update(&sender, &[2], leave, Some(0)).await;
        assert_eq!(first.unwrap(), "1: active decommissioning active");
        let second = update(&sender, &[3], leave, Some(0)).await.unwrap_err();
        assert!(second.starts_with("the cluster's membership changed"), "{second}");
        // Retry the first change, as if its response had been lost.
        let again = update(&sender, &[2], leave, Some(0)).await;
        assert_eq!(again.unwrap(), "1: active decommissioning active");
        let both = update(&sender, &[2, 3], leave, Some(1)).await;
        assert_eq!(both.unwrap(), "2: active decommissioning decommissioning");
    }

    #[tokio::test]
    async fn an_update_applies_to_all_nodes_or_to_none() {
        let sender = cluster().await;
        update(&sender, &[2], Membership::Decommissioning, None).await.unwrap();
        let gone = update(&sender, &[2, 3], Membership::Decommissioned, None).await.unwrap_err();
        assert!(gone.starts_with("n3 is active"), "{gone}");
        let missing = update(&sender, &[1, 9], Membership::Decommissioning, None).await;
        assert_eq!(missing.unwrap_err(), "n9 does not exist");
        let liveness = LivenessSnapshot::read(&sender).await.unwrap();
        assert_eq!(liveness.generation, 1);
        let back = update(&sender, &[2, 3], Membership::Active, None).await;
        assert_eq!(back.unwrap(), "2: active active active");
    }

    /// A sender that lets node 2 heartbeat just before each of the first two conditional writes.
    struct HeartbeatingSender {
        sender: LocalSender,
        beats: AtomicU32,
    }

    impl Sender for HeartbeatingSender {
        fn send(&self, batch: BatchRequest) -> BoxFuture<'_, Result<BatchResponse, SendError>> {
            Box::pin(async move {
                let writes = |r: &crdb_proto::kv::Request| {
                    matches!(r.kind, Some(request::Kind::ConditionalPut(_)))
                };
                if batch.requests.iter().any(writes)
                    && self.beats.fetch_add(1, Ordering::SeqCst) < 2
                {
                    let liveness = LivenessSnapshot::read(&self.sender).await?;
                    let record = liveness.record(NodeId(2)).unwrap().clone();
                    let record = LivenessRecord { revision: record.revision + 1, ..record };
                    let key = layout::liveness_key(NodeId(2));
                    OwnBatch::default().put(key, record.encode()).send(&self.sender).await?;
                }
                self.sender.send(batch).await
            })
        }
    }

    #[tokio::test]
    async fn an_update_is_retried_after_losing_to_a_heartbeat() {
        let sender = HeartbeatingSender { sender: cluster().await, beats: AtomicU32::new(0) };
        let done = update(&sender, &[2], Membership::Decommissioning, Some(0)).await;
        assert_eq!(done.unwrap(), "1: active decommissioning active");
        let liveness = LivenessSnapshot::read(&sender).await.unwrap();
        assert_eq!(liveness.record(NodeId(2)).unwrap().revision, 4);
    }
}
