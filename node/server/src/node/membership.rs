//! The admin calls that decommission and recommission nodes.
//!
//! ```text
//! preflight ── generation ──▶ decommission ──▶ stores move replicas ──▶ progress: none left ──▶ decommissioned
//!                                  ▲ one batch: records and generation, all as they were read
//! ```
//!
//! Invariants:
//! 1. Of two changes that are based on the same generation, only one takes effect.
//! 2. A node is marked as decommissioned only when every range itself reports no replica there.
//! 3. A preflight, and a decommission that is based on one, count only on nodes that responded to a
//!    probe sent after the call began.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use crdb_allocator::{SpanConfigs, StoreInfo, StoreStatus};
use crdb_keys::{NodeId, Timestamp, layout};
use crdb_kv::{SendError, Sender};
use crdb_liveness::{
    ChangeContext, LivenessRecord, Membership, MembershipError, change_membership,
};
use crdb_proto::admin::{
    self, DecommissionPreflightRequest, DecommissionPreflightResponse, DecommissionProgressRequest,
    DecommissionProgressResponse, DecommissionRequest, DecommissionResponse, NodeDeparture,
    NodeReadiness, RemainingReplica,
};
use crdb_proto::kv::ReplicaDescriptor;
use crdb_settings::{DECOMMISSION_ALLOW_DEGRADED, RECOMMISSION_WINDOW};
use crdb_sql::RangeInfo;
use tonic::{Code, Status};
use tracing::info;

use super::kv_client::OwnBatch;
use super::shared::{Running, Shared};
use super::{events, gossip, probe};
use crate::clock::elapsed;
use crate::cluster_view::admin_membership;
use crate::decommission::{ClusterSnapshot, PreflightOptions, counts_for_quorum, preflight};
use crate::status_detail::{
    DECOMMISSION_REFUSED, GENERATION_CHANGED, INVALID_ARGUMENT, NOT_DECOMMISSIONING, REPLICAS_LEFT,
    UNKNOWN_NODE, blocked, status,
};

/// The liveness records of all nodes and the membership generation, read in one batch.
struct Members {
    generation: u64,
    /// The stored bytes of the generation, for a conditional put.
    stored: Option<Bytes>,
    records: BTreeMap<NodeId, (Bytes, LivenessRecord)>,
}

/// The error for a membership change that was not applied.
#[derive(Debug, thiserror::Error)]
enum Failure {
    #[error("{0} does not exist")]
    Unknown(NodeId),
    #[error(transparent)]
    Refused(#[from] MembershipError),
    #[error(
        "nodes left or came back meanwhile (membership generation {found}, not {seen}): look again \
         whether these can leave"
    )]
    Changed { seen: u64, found: u64 },
    #[error(transparent)]
    Send(#[from] SendError),
}

impl From<Failure> for Status {
    fn from(failure: Failure) -> Self {
        let (code, reason) = match &failure {
            Failure::Unknown(_) => (Code::NotFound, UNKNOWN_NODE),
            Failure::Refused(_) => (Code::FailedPrecondition, NOT_DECOMMISSIONING),
            Failure::Changed { .. } => (Code::Aborted, GENERATION_CHANGED),
            Failure::Send(error) => return Self::unavailable(error.to_string()),
        };
        status(code, reason, &failure.to_string(), "")
    }
}

impl Members {
    async fn read(sender: &dyn Sender) -> Result<Self, SendError> {
        let damaged = |message: String| SendError::Invalid { message };
        let batch = OwnBatch::default()
            .get(layout::membership_generation_key())
            .scan(layout::liveness_record_span());
        let mut found = batch.send(sender).await?;
        let stored = found.value(0);
        let number = |text: &Bytes| std::str::from_utf8(text).ok()?.parse().ok();
        let generation = stored.as_ref().map_or(Some(0), number);
        let generation = generation
            .ok_or_else(|| damaged("the stored generation of membership is damaged".to_owned()))?;
        let mut records = BTreeMap::new();
        for row in found.rows(1) {
            let record = LivenessRecord::decode(&row.value);
            let record = record.map_err(|error| damaged(error.to_string()))?;
            records.insert(record.node, (row.value, record));
        }
        Ok(Self { generation, stored, records })
    }

    fn record(&self, node: NodeId) -> Result<&LivenessRecord, Failure> {
        self.records.get(&node).map(|(_, record)| record).ok_or(Failure::Unknown(node))
    }
}

/// A change of the membership of nodes.
struct Order<'a> {
    nodes: &'a BTreeSet<NodeId>,
    to: Membership,
    /// The generation that the caller's preflight saw, if it ran one.
    generation: Option<u64>,
    window: Option<std::time::Duration>,
}

impl Order<'_> {
    /// Applies the change atomically, and returns the records as stored afterwards. Heartbeats
    /// rewrite the records constantly, so it tries up to `attempts` times.
    async fn carry_out(
        &self,
        sender: &dyn Sender,
        attempts: usize,
        now: impl Fn() -> Timestamp,
    ) -> Result<Members, Failure> {
        for _ in 0..attempts {
            let members = Members::read(sender).await?;
            let generation = members.generation + 1;
            let change = ChangeContext { now: now(), generation, window: self.window };
            let mut writes = Vec::new();
            for node in self.nodes {
                let found = members.records.get(node).ok_or(Failure::Unknown(*node))?;
                if let Some(next) = change_membership(&found.1, self.to, &change)? {
                    writes.push((*node, next, found.0.clone()));
                }
            }
            if writes.is_empty() {
                return Ok(members);
            }
            if let Some(seen) = self.generation.filter(|seen| *seen != members.generation) {
                return Err(Failure::Changed { seen, found: members.generation });
            }
            let key = layout::membership_generation_key();
            let batch = OwnBatch::default().put_if(key, generation.to_string(), members.stored);
            let batch = writes.into_iter().fold(batch, |batch, (node, next, found)| {
                batch.put_if(layout::liveness_key(node), next.encode(), Some(found))
            });
            match batch.send(sender).await {
                Ok(_) => return Ok(Members::read(sender).await?),
                // Read again: a heartbeat won the race, or this change was applied after all.
                Err(SendError::ConditionFailed { .. } | SendError::Ambiguous { .. }) => {}
                Err(error) => return Err(error.into()),
            }
        }
        let message = "the liveness records change too fast; try again".to_owned();
        Err(SendError::Unavailable { message }.into())
    }
}

impl Shared {
    pub(super) fn member(&self) -> Result<&Running, Status> {
        self.running.get().ok_or_else(|| Status::unavailable("this node is starting"))
    }

    /// Returns the span configurations, which are needed to tell which nodes a range may use.
    pub(super) fn known_span_configs(&self) -> Result<Arc<SpanConfigs>, Status> {
        let configs = self.span_configs.borrow().clone();
        configs.ok_or_else(|| Status::unavailable("this node has still to read the catalog"))
    }

    /// Reads all liveness records, and updates the cluster view with them.
    async fn read_members(&self) -> Result<Members, Status> {
        let members = Members::read(self.member()?.sender.as_ref()).await;
        let members = members.map_err(Failure::from)?;
        self.learn_members(&members);
        Ok(members)
    }

    fn learn_members(&self, members: &Members) {
        for (_, record) in members.records.values() {
            self.view.update_liveness(record.clone());
        }
    }

    pub(super) async fn read_ranges(&self) -> Result<Vec<RangeInfo>, Status> {
        let ranges = self.member()?.sql.ranges().await;
        ranges.map_err(|error| Status::unavailable(error.to_string()))
    }

    /// Serves `DecommissionPreflight`: reports whether `nodes` can be removed safely.
    pub(super) async fn preflight_of(
        &self,
        request: DecommissionPreflightRequest,
    ) -> Result<DecommissionPreflightResponse, Status> {
        let nodes = node_ids(&request.nodes)?;
        let members = self.read_members().await?;
        let mut targets = BTreeSet::new();
        for node in &nodes {
            if members.record(*node)?.removed().is_none() {
                targets.insert(*node);
            }
        }
        let ranges = self.read_ranges().await?;
        let stores = probe::stores(self, self.limits().probe_timeout).await;
        let configs = self.known_span_configs()?;
        let snapshot = ClusterSnapshot::new(&configs, &stores, &targets);
        let report = preflight(&snapshot, &ranges, &targets, self.terms(request.strict));
        let named = self.limits().decommission_listed_max;
        let readiness = |node: &NodeId| NodeReadiness {
            decommissioned: !targets.contains(node),
            ..report.readiness(*node, named)
        };
        let free = snapshot.remaining_stores().filter(|store| store.is_candidate());
        Ok(DecommissionPreflightResponse {
            verdict: report.verdict().into(),
            generation: members.generation,
            nodes: nodes.iter().map(readiness).collect(),
            ranges_in_repair: report.in_repair,
            warnings: report.warnings(),
            free_bytes: free.map(|s| s.capacity_bytes.saturating_sub(s.used_bytes)).sum(),
        })
    }

    fn terms(&self, strict: bool) -> PreflightOptions {
        let allow_degraded = self.settings.get(DECOMMISSION_ALLOW_DEGRADED);
        PreflightOptions { strict, allow_degraded, allow_single: false }
    }

    /// Repeats the preflight if a remaining node is down or draining. The generation detects
    /// membership changes since the preflight, but not crashes.
    async fn check_remaining(
        &self,
        members: &Members,
        nodes: &BTreeSet<NodeId>,
    ) -> Result<(), Status> {
        let mut active = false;
        for node in nodes {
            active |= members.record(*node)?.membership == Membership::Active;
        }
        // A call that is retried after a lost response changes nothing.
        if !active {
            return Ok(());
        }
        let stores = probe::stores(self, self.limits().probe_timeout).await;
        let configs = self.known_span_configs()?;
        let snapshot = ClusterSnapshot::new(&configs, &stores, nodes);
        if snapshot.remaining_stores().all(counts_for_quorum) {
            return Ok(());
        }
        let report = preflight(&snapshot, &self.read_ranges().await?, nodes, self.terms(false));
        let blockers = nodes.iter().flat_map(|node| report.readiness(*node, 0).blockers);
        let reasons: BTreeSet<String> = blockers.map(|blocker| blocker.reason).collect();
        let Some(first) = reasons.first() else { return Ok(()) };
        let text = format!("cannot decommission the nodes now, a range is blocked: {first}");
        let reasons = reasons.into_iter().take(self.limits().decommission_listed_max).collect();
        Err(blocked(DECOMMISSION_REFUSED, &text, reasons))
    }

    /// Serves `Decommission`: changes the membership of `nodes` to `to`.
    pub(super) async fn decommission_nodes(
        &self,
        request: DecommissionRequest,
    ) -> Result<DecommissionResponse, Status> {
        let nodes = node_ids(&request.nodes)?;
        let to = match admin::Membership::try_from(request.target) {
            Ok(admin::Membership::Active) => Membership::Active,
            Ok(admin::Membership::Decommissioning) => Membership::Decommissioning,
            Ok(admin::Membership::Decommissioned) => Membership::Decommissioned,
            Err(error) => return Err(invalid(&format!("the target is no membership: {error}"))),
        };
        let members = self.read_members().await?;
        match to {
            Membership::Active => {
                self.check_processes(&members, &nodes).await?;
                // A record shows a drain only after the next heartbeat, so every live node that is
                // recommissioned is undrained.
                let now = self.clock.now();
                let returns = |it: &LivenessRecord| it.membership != to && now < it.expiration;
                let drained = |node: &&NodeId| {
                    members.record(**node).is_ok_and(|it| it.draining || returns(it))
                };
                self.end_drains(nodes.iter().filter(drained).copied()).await;
            }
            Membership::Decommissioning if request.generation == Some(members.generation) => {
                self.check_remaining(&members, &nodes).await?;
            }
            // A caller without a generation skips the checks. An outdated one is refused below.
            Membership::Decommissioning => {}
            Membership::Decommissioned => self.check_empty(&members, &nodes).await?,
        }
        let window = self.settings.get(RECOMMISSION_WINDOW);
        let order = Order { nodes: &nodes, to, generation: request.generation, window };
        let (sender, attempts) =
            (self.member()?.sender.as_ref() as &dyn Sender, self.limits().membership_attempts);
        let before = members;
        let members = order.carry_out(sender, attempts, || self.clock.now()).await?;
        self.learn_members(&members);
        for node in &nodes {
            let (was, is) = (before.record(*node)?.membership, members.record(*node)?.membership);
            if was != is {
                events::record_membership(self, *node, is).await;
            }
        }
        info!(?nodes, %to, generation = members.generation, "the membership of nodes was ordered");
        Ok(DecommissionResponse { generation: members.generation })
    }

    /// Checks that each decommissioned node still runs as the same process, or it cannot be
    /// recommissioned. The node is contacted directly, because its record stays valid for a while
    /// after a crash.
    async fn check_processes(
        &self,
        members: &Members,
        nodes: &BTreeSet<NodeId>,
    ) -> Result<(), Status> {
        for node in nodes.iter().filter(|node| **node != self.node_id()) {
            let record = members.record(*node)?;
            if record.removed().is_none() {
                continue;
            }
            let why = match gossip::ask(self, *node).await {
                Ok(found) if found.incarnation == record.incarnation => continue,
                Ok(_) => format!("another process runs as {node}"),
                Err(why) => why,
            };
            let gone = MembershipError::Gone { node: *node }.to_string();
            return Err(blocked(NOT_DECOMMISSIONING, &gone, vec![why]));
        }
        Ok(())
    }

    /// Refuses to finish a decommission while a range has, or may have, a replica on `nodes`.
    async fn check_empty(&self, members: &Members, nodes: &BTreeSet<NodeId>) -> Result<(), Status> {
        let mut leaving = BTreeSet::new();
        for node in nodes {
            if members.record(*node)?.removed().is_none() {
                leaving.insert(node.get());
            }
        }
        if leaving.is_empty() {
            return Ok(());
        }
        let mut blockers = Vec::new();
        for range in self.read_ranges().await? {
            let id = range.descriptor.range_id;
            if range.status.is_none() {
                blockers.push(format!("r{id} does not answer, and may have replicas there"));
            }
            let left = range.descriptor.replicas.iter();
            for replica in left.filter(|replica| leaving.contains(&replica.node_id)) {
                let (node, replica) = (replica.node_id, replica.replica_id);
                blockers.push(format!("n{node} still has replica id {replica} for range r{id}"));
            }
        }
        if blockers.is_empty() {
            return Ok(());
        }
        let text = format!(
            "the nodes are not empty: {} replicas or ranges are in the way, such as: {}",
            blockers.len(),
            blockers.first().map_or("", String::as_str)
        );
        blockers.truncate(self.limits().decommission_listed_max);
        Err(blocked(REPLICAS_LEFT, &text, blockers))
    }

    /// Serves `DecommissionProgress`: reports the replicas that remain on `nodes`.
    pub(super) async fn progress_of(
        &self,
        request: DecommissionProgressRequest,
    ) -> Result<DecommissionProgressResponse, Status> {
        let nodes = node_ids(&request.nodes)?;
        let members = self.read_members().await?;
        let ranges = self.read_ranges().await?;
        let stores = self.view.stores(self.clock.now(), elapsed());
        let configs = self.known_span_configs()?;
        let leaving = |node: &&NodeId| {
            members.record(**node).is_ok_and(|record| record.membership != Membership::Active)
        };
        let targets: BTreeSet<NodeId> = nodes.iter().filter(leaving).copied().collect();
        let snapshot = ClusterSnapshot::new(&configs, &stores, &targets);
        let departure = |node: &NodeId| {
            let record = members.record(*node)?;
            Ok(self.departure(record, &ranges, &stores, &snapshot))
        };
        let nodes: Result<Vec<NodeDeparture>, Failure> = nodes.iter().map(departure).collect();
        Ok(DecommissionProgressResponse { nodes: nodes? })
    }

    fn departure(
        &self,
        record: &LivenessRecord,
        ranges: &[RangeInfo],
        stores: &[StoreInfo],
        snapshot: &ClusterSnapshot<'_>,
    ) -> NodeDeparture {
        let (node, limits) = (record.node, self.limits());
        let mut row = NodeDeparture {
            node_id: node.get(),
            draining: record.draining,
            liveness: liveness(stores.iter().find(|store| store.node_id == node)).into(),
            membership: admin_membership(record.membership).into(),
            ..NodeDeparture::default()
        };
        let mut own_ranges = Vec::new();
        for range in ranges {
            let mut replicas = range.descriptor.replicas.iter();
            let Some(own) = replicas.find(|replica| replica.node_id == node.get()) else {
                continue;
            };
            row.replicas += 1;
            if let Some(status) = &range.status {
                row.bytes += status.approximate_bytes;
                let leads = |holder: &ReplicaDescriptor| holder.node_id == own.node_id;
                row.leases += u64::from(status.leaseholder.as_ref().is_some_and(leads));
            }
            own_ranges.push((range, own.replica_id));
        }
        row.start_replicas = row.replicas;
        if record.membership == Membership::Active {
            return row;
        }
        let held = (row.replicas, row.bytes);
        let seen =
            self.departures.lock().observe(node, record.membership_generation, held, elapsed());
        row.start_replicas = seen.start_replicas;
        row.bytes_per_second = seen.bytes_per_second;
        row.eta_seconds = seen.eta.map_or(0, |eta| eta.as_secs());
        let stalled = seen.stalled_for >= limits.decommission_stall;
        if stalled {
            let nanos = crdb_keys::nanos(seen.stalled_for);
            row.stalled_since_nanos = self.clock.wall_nanos().saturating_sub(nanos);
        }
        for (range, replica_id) in own_ranges {
            let blocker = snapshot.blocker(range, stalled).unwrap_or_default();
            row.blocking_ranges += u64::from(!blocker.is_empty());
            let range_id = range.descriptor.range_id;
            row.remaining.push(RemainingReplica { range_id, replica_id, blocker });
        }
        row.remaining.sort_by_key(|replica| replica.blocker.is_empty());
        row.remaining.truncate(limits.decommission_listed_max);
        row
    }
}

pub(super) fn invalid(text: &str) -> Status {
    status(Code::InvalidArgument, INVALID_ARGUMENT, text, "")
}

fn node_ids(nodes: &[u32]) -> Result<BTreeSet<NodeId>, Status> {
    if nodes.is_empty() {
        return Err(invalid("the request names no node"));
    }
    Ok(nodes.iter().copied().map(NodeId).collect())
}

fn liveness(store: Option<&StoreInfo>) -> admin::Liveness {
    match store.map(|store| store.status) {
        Some(StoreStatus::Live) => admin::Liveness::Live,
        Some(StoreStatus::Suspect) => admin::Liveness::Suspect,
        Some(StoreStatus::Dead) => admin::Liveness::Dead,
        None => admin::Liveness::Unknown,
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicU32, Ordering};
    use std::time::Duration;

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

    async fn order(
        sender: &dyn Sender,
        nodes: &[u32],
        to: Membership,
        generation: Option<u64>,
    ) -> Result<String, String> {
        let nodes = nodes.iter().copied().map(NodeId).collect();
        let order = Order { nodes: &nodes, to, generation, window: None };
        let members = order.carry_out(sender, 5, at).await.map_err(|error| error.to_string())?;
        let all = members.records.values().map(|(_, record)| record.membership.to_string());
        Ok(format!("{}: {}", members.generation, all.collect::<Vec<_>>().join(" ")))
    }

    #[tokio::test]
    async fn of_two_orders_on_one_picture_the_second_has_to_look_again() {
        let sender = cluster().await;
        let leave = Membership::Decommissioning;
        let first = order(&sender, &[2], leave, Some(0)).await;
        assert_eq!(first.unwrap(), "1: active decommissioning active");
        let second = order(&sender, &[3], leave, Some(0)).await.unwrap_err();
        assert!(second.starts_with("nodes left or came back meanwhile"), "{second}");
        // Retry the first change, as if its response had been lost.
        let again = order(&sender, &[2], leave, Some(0)).await;
        assert_eq!(again.unwrap(), "1: active decommissioning active");
        let both = order(&sender, &[2, 3], leave, Some(1)).await;
        assert_eq!(both.unwrap(), "2: active decommissioning decommissioning");
    }

    #[tokio::test]
    async fn an_order_is_carried_out_for_all_nodes_or_for_none() {
        let sender = cluster().await;
        order(&sender, &[2], Membership::Decommissioning, None).await.unwrap();
        let gone = order(&sender, &[2, 3], Membership::Decommissioned, None).await.unwrap_err();
        assert!(gone.starts_with("n3 is active"), "{gone}");
        let missing = order(&sender, &[1, 9], Membership::Decommissioning, None).await;
        assert_eq!(missing.unwrap_err(), "n9 does not exist");
        let members = Members::read(&sender).await.unwrap();
        assert_eq!(members.generation, 1);
        let back = order(&sender, &[2, 3], Membership::Active, None).await;
        assert_eq!(back.unwrap(), "2: active active active");
    }

    /// A sender that lets node 2 heartbeat just before each of the first two conditional writes.
    struct Beating {
        sender: LocalSender,
        beats: AtomicU32,
    }

    impl Sender for Beating {
        fn send(&self, batch: BatchRequest) -> BoxFuture<'_, Result<BatchResponse, SendError>> {
            Box::pin(async move {
                let writes = |r: &crdb_proto::kv::Request| {
                    matches!(r.kind, Some(request::Kind::ConditionalPut(_)))
                };
                if batch.requests.iter().any(writes)
                    && self.beats.fetch_add(1, Ordering::SeqCst) < 2
                {
                    let members = Members::read(&self.sender).await?;
                    let record = members.record(NodeId(2)).unwrap().clone();
                    let record = LivenessRecord { revision: record.revision + 1, ..record };
                    let key = layout::liveness_key(NodeId(2));
                    OwnBatch::default().put(key, record.encode()).send(&self.sender).await?;
                }
                self.sender.send(batch).await
            })
        }
    }

    #[tokio::test]
    async fn heartbeats_are_no_reason_to_give_up() {
        let sender = Beating { sender: cluster().await, beats: AtomicU32::new(0) };
        let done = order(&sender, &[2], Membership::Decommissioning, Some(0)).await;
        assert_eq!(done.unwrap(), "1: active decommissioning active");
        let members = Members::read(&sender).await.unwrap();
        assert_eq!(members.record(NodeId(2)).unwrap().revision, 4);
    }
}
