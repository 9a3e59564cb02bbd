//! A model of Kubernetes and the database that advances in steps of one second.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crdb_api::names::{RPC_PORT, SlotName};
use crdb_api::v1alpha1::{CrdbCluster, Liveness, Membership, RemovalStatus, RemovalVerdict};
use crdb_settings::Version;

use super::images::Binary;
use crate::observed::{
    ClaimTemplate, ClusterView, DecommissionProgress, MemberView, NodeResponse, Observed,
    PodFailure, PodFailureKind, PodView, Preflight, RangeCounts, SlotView, VolumeView,
};
use crate::planner::DecommissionQueries;

/// The replication factor.
const REPLICAS: usize = 3;
/// The seconds after which the database declares an unresponsive node dead.
const DEAD_AFTER: i64 = 300;

/// The size beyond which an expansion never ends.
const VOLUME_MAX: u64 = 1 << 40;

/// A StatefulSet.
#[derive(Clone, Debug)]
pub(super) struct Set {
    pub(super) uid: String,
    pub(super) revision: String,
    pub(super) release: String,
    pub(super) is_stopped: bool,
    pub(super) claim: Option<ClaimTemplate>,
    pub(super) created: i64,
}

#[derive(Clone, Debug)]
pub(super) struct Pod {
    pub(super) uid: String,
    pub(super) revision: String,
    pub(super) release: String,
    store: String,
    started: i64,
    /// Whether the pod's machine is unreachable.
    cut_off: bool,
    /// The time at which the operator marked the pod as not ready.
    unready: Option<i64>,
}

/// A volume claim, with the store on its volume.
#[derive(Clone, Debug)]
pub(super) struct Claim {
    pub(super) view: VolumeView,
    store: Option<String>,
}

#[derive(Clone, Debug)]
pub(super) struct Node {
    store: String,
    slot: SlotName,
    pub(super) membership: Membership,
    silent_since: Option<i64>,
}

/// The state of everything except the operator.
#[derive(Clone, Debug)]
pub(super) struct World {
    pub(super) now: i64,
    /// The CrdbCluster, if it exists. `version` is its resourceVersion.
    pub(super) cluster: Option<CrdbCluster>,
    pub(super) version: u64,
    pub(super) sets: BTreeMap<SlotName, Set>,
    pub(super) pods: BTreeMap<SlotName, Pod>,
    pub(super) claims: BTreeMap<SlotName, Claim>,
    pub(super) cluster_id: Option<String>,
    pub(super) generation: u64,
    pub(super) nodes: BTreeMap<u32, Node>,
    /// The nodes that have a replica, by range.
    pub(super) ranges: Vec<BTreeSet<u32>>,
    /// The time at which a deleted cluster is declared again, and its object.
    pub(super) later: Option<(i64, CrdbCluster)>,
    /// The time at which a pause ends.
    pub(super) resume: Option<i64>,
    /// Stores destroyed by an injected fault, as opposed to by the operator.
    destroyed: BTreeSet<String>,
    made: u64,
    /// The active cluster version.
    pub(super) active: Version,
    /// The preflight pods by name, with their releases.
    pub(super) checks: BTreeMap<String, String>,
    /// The time at which a stopped cluster is started again.
    pub(super) start: Option<i64>,
    /// The size of every store.
    pub(super) used_bytes: u64,
}

impl World {
    pub(super) fn new(cluster: CrdbCluster) -> World {
        World {
            now: 1_000_000,
            cluster: Some(cluster),
            version: 1,
            sets: BTreeMap::new(),
            pods: BTreeMap::new(),
            claims: BTreeMap::new(),
            cluster_id: None,
            generation: 0,
            nodes: BTreeMap::new(),
            ranges: Vec::new(),
            later: None,
            resume: None,
            destroyed: BTreeSet::new(),
            made: 0,
            active: Version::PLACEMENT,
            checks: BTreeMap::new(),
            start: None,
            used_bytes: 0,
        }
    }

    pub(super) fn new_id(&mut self, kind: &str) -> String {
        self.made += 1;
        format!("{kind}-{}", self.made)
    }

    /// Advances the clock by one second.
    pub(super) fn tick(&mut self) {
        self.now += 1;
        if self.cluster.is_none() {
            self.sets.clear();
        }
        self.run_pods();
        for claim in self.claims.values_mut().filter(|it| it.view.requested <= Some(VOLUME_MAX)) {
            claim.view.capacity = claim.view.requested;
        }
        self.join();
        self.replicate();
    }

    /// Models the StatefulSet controller and the kubelets.
    fn run_pods(&mut self) {
        let sets = &self.sets;
        self.pods
            .retain(|slot, pod| pod.cut_off || sets.get(slot).is_some_and(|it| !it.is_stopped));
        for (slot, set) in self.sets.clone() {
            if self.pods.contains_key(&slot) || set.is_stopped {
                continue;
            }
            if !self.claims.contains_key(&slot) {
                let view = VolumeView {
                    uid: self.new_id("claim"),
                    bound: true,
                    created: self.now,
                    requested: set.claim.as_ref().and_then(|it| it.bytes),
                    class: set
                        .claim
                        .as_ref()
                        .and_then(|it| it.class.clone())
                        .or(Some("standard".to_owned())),
                    ..VolumeView::default()
                };
                self.claims.insert(slot.clone(), Claim { view, store: None });
            }
            let (uid, new) = (self.new_id("pod"), self.new_id("store"));
            let Some(claim) = self.claims.get_mut(&slot) else { continue };
            let store = claim.store.get_or_insert(new).clone();
            let (revision, started) = (set.revision.clone(), self.now);
            let pod = Pod {
                uid,
                revision,
                release: set.release,
                store,
                started,
                cut_off: false,
                unready: None,
            };
            self.pods.insert(slot, pod);
        }
    }

    /// Updates liveness, and lets one new node join if the cluster has quorum.
    fn join(&mut self) {
        let running: Vec<(SlotName, String)> = self
            .pods
            .iter()
            .filter(|(_, pod)| !pod.cut_off && !self.crashes(pod))
            .map(|(slot, pod)| (slot.clone(), pod.store.clone()))
            .collect();
        for node in self.nodes.values_mut() {
            let runs = running.iter().any(|(_, store)| *store == node.store);
            node.silent_since = if runs { None } else { node.silent_since.or(Some(self.now)) };
        }
        let known = |store: &String| self.nodes.values().any(|node| node.store == *store);
        let new = running.iter().find(|(_, store)| !known(store)).cloned();
        if let (Some((slot, store)), true) = (new, self.has_quorum()) {
            let id = self.nodes.keys().max().copied().unwrap_or(0) + 1;
            self.add_node(id, slot, store);
        }
    }

    pub(super) fn add_node(&mut self, id: u32, slot: SlotName, store: String) {
        let membership = Membership::Active;
        self.nodes.insert(id, Node { store, slot, membership, silent_since: None });
    }

    fn is_live(&self, id: &u32) -> bool {
        self.nodes.get(id).is_some_and(|node| node.silent_since.is_none())
    }

    fn has_quorum(&self) -> bool {
        !self.ranges.is_empty() && self.ranges.iter().all(|range| self.is_served(range))
    }

    fn is_served(&self, range: &BTreeSet<u32>) -> bool {
        range.iter().filter(|id| self.is_live(id)).count() * 2 > range.len()
    }

    fn active(&self) -> impl Iterator<Item = u32> + '_ {
        let active = self.nodes.iter().filter(|(_, node)| node.membership == Membership::Active);
        active.map(|(id, _)| *id)
    }

    /// Makes one replica change for each range that has quorum and needs one.
    fn replicate(&mut self) {
        let wanted = self.active().count().min(REPLICAS);
        let free: Vec<u32> = self.active().filter(|id| self.is_live(id)).collect();
        let mut ranges = std::mem::take(&mut self.ranges);
        for range in ranges.iter_mut().filter(|range| self.is_served(range)) {
            let gives_up = |id: &&u32| {
                self.nodes.get(id).is_some_and(|node| {
                    let unresponsive =
                        node.silent_since.is_some_and(|at| self.now - at > DEAD_AFTER);
                    unresponsive || node.membership != Membership::Active
                })
            };
            let bad = range.iter().find(gives_up).copied();
            let new = free.iter().find(|id| !range.contains(id)).copied();
            match (bad, new) {
                (Some(bad), Some(new)) => {
                    range.insert(new);
                    range.remove(&bad);
                }
                (Some(bad), None) if range.len() > wanted => {
                    range.remove(&bad);
                }
                (None, Some(new)) if range.len() < wanted => {
                    range.insert(new);
                }
                _ => {}
            }
        }
        self.ranges = ranges;
    }

    pub(super) fn replicas(&self, node: u32) -> u64 {
        self.ranges.iter().filter(|range| range.contains(&node)).count() as u64
    }

    fn address(slot: &SlotName) -> String {
        format!("{}:{RPC_PORT}", slot.host("db"))
    }

    /// Returns the nodes as the database reports them.
    pub(super) fn members(&self) -> Vec<MemberView> {
        let member = |(id, node): (&u32, &Node)| {
            let downtime = node.silent_since.map_or(0, |at| self.now - at);
            MemberView {
                node_id: *id,
                address: World::address(&node.slot),
                store_uuid: node.store.clone(),
                version: "v0.1.0".to_owned(),
                liveness: match node.silent_since {
                    None => Liveness::Live,
                    Some(_) if downtime > DEAD_AFTER => Liveness::Dead,
                    Some(_) => Liveness::Suspect,
                },
                downtime: Duration::from_secs(downtime.unsigned_abs()),
                membership: node.membership,
                draining: false,
                replicas: self.replicas(*id),
                leases: 0,
                used_bytes: self.used_bytes,
                damaged: false,
                faults: Default::default(),
            }
        };
        self.nodes.iter().map(member).collect()
    }

    pub(super) fn is_leaving(&self, slot: &SlotName) -> bool {
        !self.nodes.values().any(|it| it.slot == *slot && it.membership == Membership::Active)
    }

    fn crashes(&self, pod: &Pod) -> bool {
        !Binary::of(&pod.release).runs_at(self.active)
    }

    pub(super) fn is_ready(&self, pod: &Pod) -> bool {
        let node = self.nodes.values().find(|node| node.store == pod.store);
        let serves = node.is_some_and(|node| node.membership == Membership::Active);
        let is_stuck = self.crashes(pod) || Binary::of(&pod.release) == Binary::Unready;
        pod.unready.is_none() && (pod.cut_off || serves) && !is_stuck
    }

    /// Returns the observation, without the decommission queries.
    pub(super) fn observe(&self) -> Observed {
        let lacking = self.ranges.iter().filter(|range| {
            let live = range.iter().filter(|id| self.is_live(id)).count();
            live < self.active().count().min(REPLICAS)
        });
        let view = ClusterView {
            cluster_id: self.cluster_id.clone().unwrap_or_default(),
            active_version: self.active.to_string(),
            newest_version: None,
            statements: None,
            nodes: self.members(),
            remote: Vec::new(),
            unread: BTreeSet::new(),
            ranges: Some(RangeCounts {
                total: self.ranges.len() as u64,
                under_replicated: lacking.count() as u64,
                unavailable: self.ranges.iter().filter(|r| !self.is_served(r)).count() as u64,
                constraint_violations: 0,
            }),
        };
        let mut observed = Observed { now: self.now, ..Observed::default() };
        let checks = self.checks.iter().map(|(name, it)| (name.clone(), Binary::of(it).check()));
        observed.image_checks = checks.collect();
        for (slot, set) in &self.sets {
            let pod = self.pods.get(slot).map(|pod| self.pod_view(pod));
            let view = SlotView {
                uid: set.uid.clone(),
                revision: set.revision.clone(),
                release: set.release.clone(),
                image: set.release.clone(),
                claim: set.claim.clone(),
                created: set.created,
                pod,
                ..SlotView::default()
            };
            observed.slots.insert(slot.clone(), view);
        }
        // Kubernetes still shows an unreachable pod, but its node does not respond.
        for (slot, pod) in self.pods.iter().filter(|(_, pod)| !pod.cut_off && !self.crashes(pod)) {
            let binary = Binary::of(&pod.release);
            let (newest_version, statements) = (Some(binary.newest()), Some(binary.statements()));
            let view = ClusterView { newest_version, statements, ..view.clone() };
            let store_uuid = pod.store.clone();
            let node = self.nodes.iter().find(|(_, node)| node.store == pod.store);
            let response = match node {
                Some((id, _)) => {
                    NodeResponse::Member { node_id: *id, store_uuid, view: Box::new(view) }
                }
                None => NodeResponse::Uninitialized { store_uuid },
            };
            observed.responses.insert(slot.clone(), response);
        }
        let terminating_pods = self.pods.keys().filter(|slot| !self.sets.contains_key(slot));
        observed.terminating_pods = terminating_pods.cloned().collect();
        let volumes = self.claims.iter().map(|(slot, claim)| (slot.clone(), claim.view.clone()));
        observed.volumes = volumes.collect();
        observed
    }

    fn pod_view(&self, pod: &Pod) -> PodView {
        let (ready, crashes) = (self.is_ready(pod), self.crashes(pod));
        let failure =
            PodFailure { kind: PodFailureKind::CrashLoop, message: "it exits".to_owned() };
        PodView {
            release: pod.release.clone(),
            created: pod.started,
            ready_changed: pod.started,
            restarts: crashes.into(),
            failure: crashes.then_some(failure),
            uid: pod.uid.clone(),
            revision: pod.revision.clone(),
            machine: Some("w1".to_owned()),
            ip: Some("10.0.0.1".to_owned()),
            running: !crashes,
            ran: true,
            ready,
            stable: ready && self.now - pod.started >= 10,
            kubelet_unresponsive: pod.cut_off && pod.unready.is_some_and(|at| self.now - at >= 15),
            ..PodView::default()
        }
    }

    /// Adds the results of the decommission queries to `observed`.
    pub(super) fn run_queries(&self, queries: &DecommissionQueries, observed: &mut Observed) {
        for node in queries.candidates.iter().chain(&queries.reported) {
            observed.preflights.insert(*node, self.preflight(*node));
        }
        for node in &queries.decommissioning {
            let replicas = self.replicas(*node);
            let progress = DecommissionProgress {
                replicas,
                start_replicas: 4,
                ..DecommissionProgress::default()
            };
            observed.progress.insert(*node, progress);
        }
    }

    fn preflight(&self, node: u32) -> Preflight {
        let stays = |id: &u32| *id != node && self.is_live(id);
        let left = self.active().filter(stays).count();
        let held: Vec<_> = self.ranges.iter().filter(|range| range.contains(&node)).collect();
        let possible = held.iter().all(|range| {
            self.is_served(range) && range.iter().any(stays) && (left > 1 || range.len() < 3)
        });
        let verdict = match (possible && left > 0, left >= REPLICAS) {
            (false, _) => RemovalVerdict::Refused,
            (true, false) => RemovalVerdict::Degraded,
            (true, true) => RemovalVerdict::Ready,
        };
        let wanted = self.active().count().min(REPLICAS);
        let in_repair = held.iter().filter(|range| range.len() < wanted).count() as u64;
        let status = RemovalStatus { verdict, messages: Vec::new() };
        Preflight { status, generation: self.generation, in_repair }
    }

    /// Disconnects or reconnects the machine of a node.
    pub(super) fn cut_off(&mut self, node: u32, unreachable: bool) {
        let store = self.nodes.get(&node).map(|node| node.store.clone());
        for pod in self.pods.values_mut().filter(|pod| Some(&pod.store) == store.as_ref()) {
            (pod.cut_off, pod.unready) = (unreachable, None);
        }
    }

    /// Deletes a node's volume and pod, so that a new node starts in its slot.
    pub(super) fn lose_volume(&mut self, node: u32) {
        let Some(node) = self.nodes.get(&node) else { return };
        self.destroyed.insert(node.store.clone());
        self.claims.remove(&node.slot);
        self.pods.remove(&node.slot);
    }

    /// Recommissions a decommissioned node, which the database allows while its process runs, and
    /// rebalances replicas onto it.
    pub(super) fn recommission(&mut self, id: u32) {
        if !self.is_live(&id) {
            return;
        }
        let Some(node) = self.nodes.get_mut(&id) else { return };
        if node.membership == Membership::Decommissioned {
            node.membership = Membership::Active;
            self.generation += 1;
            for range in &mut self.ranges {
                range.pop_last();
                range.insert(id);
            }
        }
    }

    pub(super) fn mark_unready(&mut self, slot: &SlotName, uid: &str) {
        let now = self.now;
        if let Some(pod) = self.pods.get_mut(slot).filter(|pod| pod.uid == uid && pod.cut_off) {
            pod.unready.get_or_insert(now);
        }
    }

    /// Describes a range that lost a replica because the operator deleted its store.
    pub(super) fn lost_data(&self) -> Option<String> {
        let intact = |id: &&u32| {
            self.nodes.get(id).is_some_and(|node| {
                let mut stores = self.claims.values().filter_map(|claim| claim.store.as_ref());
                stores.any(|store| *store == node.store) || self.destroyed.contains(&node.store)
            })
        };
        let lost =
            self.ranges.iter().find(|range| range.iter().filter(intact).count() < range.len())?;
        Some(format!("of replicas on {lost:?} some have no store any more"))
    }
}
