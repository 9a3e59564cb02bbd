//! The observed state of a cluster: its Kubernetes objects and the responses of its nodes.
//!
//! This is plain data. The operator fills it in before it plans and never changes it
//! afterwards; tests construct it without a cluster.

mod balancer;
mod certificate_request;
mod cluster_view;
mod failure;
mod faults;
mod foreign;
mod lookup;
mod repair;
mod security_level;
mod sites;
mod slot;
mod tls;
mod upgrade;
mod zone_configs;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::time::Duration;

use crdb_api::names::SlotName;
use crdb_api::v1alpha1::{
    CrdbBackup, CrdbClusterSpec, CrdbClusterStatus, CrdbRestore, Membership, PowerState,
    PowerStatus, RemovalStatus,
};
use crdb_api::zones::Declared;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use k8s_openapi::jiff::Timestamp;

pub use self::balancer::{BalancerView, ProxyPod};
pub use self::certificate_request::CertificateRequest;
pub use self::cluster_view::{ClusterView, MemberView, NodeResponse, RangeCounts};
pub use self::failure::{PodFailure, PodFailureKind};
pub use self::faults::{FaultyLink, NodeFaults};
pub use self::foreign::ForeignSlot;
pub use self::lookup::Lookup;
pub use self::repair::RepairProgress;
pub use self::security_level::SecurityLevel;
pub use self::sites::{Records, RemoteMember, SiteScope, SitesView};
pub use self::slot::{ClaimTemplate, NEVER_JOINED, PodView, SlotView, VolumeMark, VolumeView};
pub use self::tls::{
    Authorities, Binding, Certificate, Credentials, Holder, KeyPair, LoadedCertificates,
    NodeSecurity, PrivateKey, SiteBundle, Source, TlsProblem, TlsProblemKind, TlsSecrets, Trust,
    TrustedSite, Unnamed, Validity, fingerprints,
};
pub use self::upgrade::{ImageCheck, StatementCounts};
pub use self::zone_configs::{Conformance, StoredZoneConfig, ZoneConfigsView};
use crate::Limits;
use crate::sites::{SiteIdentity, SiteRecord, Stored};

/// Whether at least `duration` has passed between two Kubernetes timestamps.
pub fn has_elapsed(since: &Time, now: &Time, duration: Duration) -> bool {
    Duration::try_from(now.0.duration_since(since.0)).is_ok_and(|elapsed| elapsed >= duration)
}

/// Converts Unix seconds to a Kubernetes timestamp. Certificates may name a later time than it
/// can hold.
pub fn time_of(second: i64) -> Time {
    let (min, max) = (Timestamp::MIN.as_second(), Timestamp::MAX.as_second());
    Time(Timestamp::from_second(second.clamp(min, max)).unwrap_or_default())
}

/// The kinds of object that the operator creates.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[expect(missing_docs, reason = "the variants are Kubernetes kinds")]
pub enum Kind {
    ServiceAccount,
    Service,
    NetworkPolicy,
    PodDisruptionBudget,
    StatefulSet,
    PersistentVolumeClaim,
    ConfigMap,
    Deployment,
    Pod,
}

impl fmt::Display for Kind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(self, f)
    }
}

/// Everything that one reconcile observed.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Observed {
    /// The time of the observation in Unix seconds.
    pub now: i64,
    /// The UIDs of the objects that this cluster controls or adopts, by kind and name.
    pub owned: BTreeMap<(Kind, String), String>,
    /// The resourceVersions of the objects in `owned`.
    pub resource_versions: BTreeMap<(Kind, String), String>,
    /// The entries of `owned` that have no controller yet. They may be a user's copy of one of our
    /// objects, so they are adopted if the plan needs their name, and never pruned.
    pub orphans: BTreeSet<(Kind, String)>,
    /// Slots that have a StatefulSet of this cluster.
    pub slots: BTreeMap<SlotName, SlotView>,
    /// Volume claims that carry this cluster's labels.
    pub volumes: BTreeMap<SlotName, VolumeView>,
    /// Whether the nodes' TLS Secret outlived the former cluster of claims that record no security.
    /// Read only if the spec has no TLS and no slot exists.
    pub has_leftover_certificates: bool,
    /// Slots that hold another cluster's data, with their claims. No other field has them.
    pub foreign: BTreeMap<SlotName, (ForeignSlot, Option<VolumeView>)>,
    /// The nodes' Certificate of cert-manager. Read only if the spec's issuer is not allowed.
    pub certificate_request: Option<CertificateRequest>,
    /// Slots whose StatefulSet is gone but whose pod is still terminating.
    pub terminating_pods: BTreeSet<SlotName>,
    /// Slots whose pod is unready although it has run for `Limits::min_ready`, because its node
    /// is slow.
    pub slow_pods: BTreeSet<SlotName>,
    /// The status response of each node whose container is running.
    pub responses: BTreeMap<SlotName, NodeResponse>,
    /// The states of the preflight pods of upgrades, by name.
    pub image_checks: BTreeMap<String, ImageCheck>,
    /// The CrdbRestore with which the cluster starts.
    pub initial_restore: Lookup<CrdbRestore>,
    /// The CrdbBackup that precedes the recorded upgrade.
    pub upgrade_backup: Lookup<CrdbBackup>,
    /// The labels of the machines that run pods of pinned pools, or why they could not be read.
    pub machines: BTreeMap<String, MachineLabels>,
    /// Whether each storage class of the claims has `reclaimPolicy: Retain`, or why that is
    /// unknown. Empty unless `spec.deletionPolicy` deletes volumes.
    pub retaining_classes: BTreeMap<String, Result<bool, String>>,
    /// The time for which some ranges have been reported as unavailable.
    pub unavailable_for: Duration,
    /// The progress of the repair of under-replicated ranges.
    pub repair: RepairProgress,
    /// The address that the cloud provider assigned to the SQL Service.
    pub external_address: Option<String>,
    /// The number of evictions that the nodes' disruption budget currently allows.
    pub disruptions_allowed: Option<i32>,
    /// The pods whose egress somebody else's NetworkPolicy restricts.
    pub restricted_egress: RestrictedEgress,
    /// The state of the load balancer.
    pub balancer: BalancerView,
    /// Whether all declared databases were applied within `Limits::reapply_interval`.
    pub databases_applied_recently: bool,
    /// The zone configurations, or `None` if they could not be read.
    pub zone_configs: Option<ZoneConfigsView>,
    /// The error of an attempt to read them.
    pub zone_configs_error: Option<String>,
    /// The results of the decommission preflight check, by node id.
    pub preflights: BTreeMap<u32, Preflight>,
    /// The preflight check of several live nodes that are to leave together.
    pub joint_preflight: Option<JointPreflight>,
    /// The progress of decommissioning nodes, by node id.
    pub progress: BTreeMap<u32, DecommissionProgress>,
    /// The operator's trust domain, or `None` for the default.
    pub trust_domain: Option<String>,
    /// The TLS Secrets after this reconcile's writes, or `None` without certificates.
    pub secrets: Option<TlsSecrets>,
    /// The certificates of each node that reported them.
    pub certificates: BTreeMap<SlotName, LoadedCertificates>,
    /// The state of the other sites.
    pub sites: SitesView,
}

impl Observed {
    /// Returns the rule for which nodes belong to `site`, whose objects these are.
    pub fn scope_of(&self, site: &str, status: Option<&CrdbClusterStatus>) -> SiteScope {
        let rows = status.into_iter().flat_map(|it| &it.node_rows).map(|row| &row.store_uuid);
        let stores = rows.chain(self.volumes.values().map(|it| &it.mark.store_uuid));
        SiteScope {
            site: site.to_owned(),
            is_converting: self.node_sites().any(Option::is_none),
            stores: stores.flatten().cloned().collect(),
        }
    }

    /// Returns the sites of all templates and pods.
    pub(crate) fn node_sites(&self) -> impl Iterator<Item = &Option<SiteIdentity>> {
        let pods = self.slots.values().filter_map(|view| view.pod.as_ref());
        self.slots.values().map(|view| &view.site).chain(pods.map(|pod| &pod.site))
    }

    /// Returns the members of another site.
    pub(crate) fn members_of(&self, site: &str) -> impl Iterator<Item = &RemoteMember> {
        self.view().into_iter().flat_map(|view| &view.remote).filter(move |it| it.site == site)
    }

    /// Returns the members of the sites that have a tombstone.
    pub(crate) fn removed_members(&self) -> impl Iterator<Item = &RemoteMember> {
        let remote = self.view().into_iter().flat_map(|view| &view.remote);
        remote.filter(|it| self.sites.records.as_ref().is_some_and(|all| all.is_removed(&it.site)))
    }

    /// Returns the records of the other sites that have members and no tombstone.
    pub(crate) fn peer_sites(&self) -> impl Iterator<Item = (&String, &Stored<SiteRecord>)> {
        self.sites.records.iter().flat_map(|it| &it.sites).filter(|(name, record)| {
            // The nodes of the first site have no name until it is converted.
            let has_members = self.members_of(name).chain(self.members_of("")).next().is_some();
            **name != self.sites.scope.site && !record.removed && has_members
        })
    }

    /// Returns the zone configurations of a spec, given the regions of the other sites.
    pub(crate) fn declared_zones(&self, spec: &CrdbClusterSpec) -> Declared {
        let regions = self.peer_sites().flat_map(|(_, record)| &record.body.regions);
        Declared::across_sites(spec, &regions.collect())
    }

    /// Returns the contents of the Secret of the CA.
    pub(crate) fn trust(&self) -> Option<&Trust> {
        self.secrets.as_ref()?.trust.as_ref()
    }

    /// Returns the security flags of all templates and pods.
    pub(crate) fn securities(&self) -> impl Iterator<Item = NodeSecurity> {
        let pods = self.slots.values().filter_map(|view| view.pod.as_ref());
        self.slots.values().map(|view| view.security).chain(pods.map(|pod| pod.security))
    }

    /// Moves the slots that hold another cluster's data to [`Observed::foreign`], so that the rest
    /// of the cluster is managed as if those volumes were lost.
    pub fn set_aside_foreign_slots(&mut self, cluster_id: Option<&str>) {
        let Some(ours) = cluster_id else { return };
        let marked = self.volumes.iter().filter(|(_, volume)| volume.may_hold_member());
        let marked = marked.filter_map(|(slot, it)| Some((slot, it.mark.cluster_id.as_ref()?)));
        // A node's response overrides the mark of its volume.
        let reported = self.responses.iter();
        let reported = reported.filter_map(|(slot, it)| Some((slot, &it.view()?.cluster_id)));
        let ids = marked.chain(reported).map(|(slot, id)| (slot.clone(), id.clone())).collect();
        for (slot, cluster_id) in foreign::outvoted(ours, ids) {
            self.responses.remove(&slot);
            let stateful_set = self.slots.remove(&slot).map(|view| view.uid);
            let volume = self.volumes.remove(&slot);
            self.foreign.insert(slot, (ForeignSlot { cluster_id, stateful_set }, volume));
        }
    }

    /// Returns the claim of a slot, even if it is foreign.
    pub fn volume(&self, slot: &SlotName) -> Option<&VolumeView> {
        self.volumes.get(slot).or_else(|| self.foreign.get(slot)?.1.as_ref())
    }

    /// Fills in decommissioned memberships from volume marks, for nodes whose liveness records the
    /// responder has not read yet. Otherwise, after a restart of all nodes, the slots of
    /// long-decommissioned nodes would be recreated.
    pub fn infer_decommissioned_from_marks(&mut self) {
        let left =
            self.volumes.values().map(|volume| &volume.mark).filter(|mark| {
                mark.membership.as_deref() == Some(Membership::Decommissioned.as_str())
            });
        let left: BTreeSet<&String> = left.filter_map(|mark| mark.store_uuid.as_ref()).collect();
        for response in self.responses.values_mut() {
            let NodeResponse::Member { view, .. } = response else { continue };
            let ClusterView { nodes, unread, .. } = view.as_mut();
            let guessed = nodes.iter_mut().filter(|node| unread.contains(&node.node_id));
            for node in guessed.filter(|node| left.contains(&node.store_uuid)) {
                node.membership = Membership::Decommissioned;
            }
        }
    }

    /// Limits the downtime of nodes to the time since the cluster was started again.
    pub fn discount_time_off(&mut self, power: Option<&PowerStatus>) {
        let Some(power) = power else { return };
        let seconds = match power.state {
            PowerState::Running => u64::try_from(self.now - power.since.0.as_second()).unwrap_or(0),
            PowerState::Draining => return,
            PowerState::Stopping | PowerState::Stopped => 0,
        };
        for response in self.responses.values_mut() {
            let NodeResponse::Member { view, .. } = response else { continue };
            for node in &mut view.nodes {
                node.downtime = node.downtime.min(Duration::from_secs(seconds));
            }
        }
    }

    /// Fills in [`Observed::slow_pods`], and clears the failures inferred from their past exits.
    /// Kubernetes shows an unready container that once crashed like one in a crash loop.
    pub fn recognize_slow_pods(&mut self, limits: &Limits) {
        use PodFailureKind::{CrashLoop, DiskFull, OutOfMemory};
        let is_candidate = |pod: &PodView| {
            let is_old = has_elapsed(&time_of(pod.created), &time_of(self.now), limits.min_ready);
            pod.running && !pod.ready && !pod.terminating && is_old
        };
        let slots = self.slots.keys().filter(|it| self.pod(it).is_some_and(is_candidate));
        self.slow_pods = slots.filter(|it| self.sheds(it)).cloned().collect();
        let slow = self.slots.iter_mut().filter(|(slot, _)| self.slow_pods.contains(*slot));
        for pod in slow.filter_map(|(_, view)| view.pod.as_mut()).filter(|it| it.restarts > 0) {
            pod.failure.take_if(|it| matches!(it.kind, CrashLoop | DiskFull | OutOfMemory));
        }
    }

    /// Whether the node in a slot sheds its work because it is slow.
    pub(crate) fn sheds(&self, slot: &SlotName) -> bool {
        self.member(slot).is_some_and(|node| node.faults.sheds)
    }

    /// Whether the disk of the node in a slot stalls.
    pub(crate) fn stalls(&self, slot: &SlotName) -> bool {
        self.member(slot).is_some_and(|node| node.faults.stalls)
    }

    /// Whether the node in a slot is slow, and its pod is otherwise stable. It may be Ready.
    pub(crate) fn is_only_slow(&self, slot: &SlotName) -> bool {
        let is_stable = self.pod(slot).is_some_and(|pod| pod.stable && !pod.terminating);
        self.slow_pods.contains(slot) || (is_stable && self.slowness(slot).is_some())
    }

    /// Returns the evidence that the node in a slot is slow.
    pub(crate) fn slowness(&self, slot: &SlotName) -> Option<&str> {
        self.member(slot)?.faults.slowness.as_deref()
    }

    /// Returns the pod of a slot.
    pub(crate) fn pod(&self, slot: &SlotName) -> Option<&PodView> {
        self.slots.get(slot)?.pod.as_ref()
    }

    /// Ignores stalls that began after `second` (Unix time). The database reports a stall after one
    /// minute, but a cluster's policy may allow longer.
    pub fn ignore_stalls_after(&mut self, second: i64) {
        for progress in self.progress.values_mut() {
            progress.stalled_since.take_if(|since| *since > second);
        }
    }

    /// Returns the cluster as the gateway node sees it.
    pub fn view(&self) -> Option<&ClusterView> {
        self.gateway().map(|(_, view)| view)
    }

    /// Returns the gateway node, which receives this reconcile's admin calls, and its view of the
    /// cluster.
    ///
    /// Active nodes are preferred to decommissioning ones, and those to decommissioned ones, which
    /// the others ignore. Next comes the node that sees the most live nodes, then one that is not
    /// slow, then the first slot.
    pub fn gateway(&self) -> Option<(&SlotName, &ClusterView)> {
        let all =
            self.responses.values().filter_map(NodeResponse::view).flat_map(|view| &view.nodes);
        let (mut leaving, mut decommissioned) = (BTreeSet::new(), BTreeSet::new());
        for node in all {
            match node.membership {
                Membership::Active => {}
                Membership::Decommissioning => drop(leaving.insert(node.node_id)),
                Membership::Decommissioned => drop(decommissioned.insert(node.node_id)),
            }
        }
        let mut best = None;
        for (slot, response) in &self.responses {
            let NodeResponse::Member { node_id, view, .. } = response else { continue };
            let is_slow =
                view.nodes.iter().any(|it| it.node_id == *node_id && it.faults.slowness.is_some());
            let rank = (
                !decommissioned.contains(node_id),
                !leaving.contains(node_id),
                view.live(),
                !is_slow,
            );
            if best.as_ref().is_none_or(|(highest, _)| rank > *highest) {
                best = Some((rank, (slot, view.as_ref())));
            }
        }
        best.map(|(_, gateway)| gateway)
    }

    /// Returns the number of ranges of dropped data that can never be fully replicated.
    pub(crate) fn dropped_under_replicated(&self) -> u64 {
        self.zone_configs.as_ref().map_or(0, |configs| configs.dropped_under_replicated)
    }

    /// Counts the under-replicated ranges that can still gain a replica.
    pub(crate) fn repairable_ranges(&self) -> Option<u64> {
        let zones = self.zone_configs.iter().flat_map(|configs| configs.conformance.values());
        let unsatisfiable = zones.filter(|zone| !zone.unsatisfiable.is_empty());
        let settled = unsatisfiable.map(|it| it.under_replicated.saturating_sub(it.ranges_to_go));
        let beyond_repair = settled.sum::<u64>() + self.dropped_under_replicated();
        Some(self.view()?.ranges?.under_replicated.saturating_sub(beyond_repair))
    }

    /// Advances the `progress` of earlier reconciles by this observation.
    pub fn track_repair(
        &self,
        mut progress: RepairProgress,
        now: &Time,
        limits: &Limits,
    ) -> RepairProgress {
        // A node that keeps restarting must not begin a new repair each time.
        let is_stable = self.slots.keys().all(|slot| self.pod(slot).is_some_and(|pod| pod.stable));
        // Each progress costs a write of the status.
        let last = progress.time.as_ref();
        let is_due = last.is_none_or(|it| has_elapsed(it, now, limits.status_refresh_busy));
        match self.repairable_ranges() {
            Some(0) if is_stable => return RepairProgress::default(),
            Some(remaining @ 1..) if is_due => progress.record(remaining, now),
            _ => {}
        }
        progress
    }

    /// Returns the slots of members that did not respond in this reconcile. The database still
    /// reports a node as live for seconds after a crash.
    pub(crate) fn unresponsive_slots(&self, cluster: &str) -> Vec<SlotName> {
        let nodes = self.view().into_iter().flat_map(|view| &view.nodes);
        let members = nodes.filter(|node| node.membership != Membership::Decommissioned);
        let slots = members.filter_map(|node| SlotName::from_address(cluster, &node.address));
        let responded =
            |slot: &SlotName| self.responses.get(slot).and_then(NodeResponse::view).is_some();
        slots.filter(|slot| !responded(slot)).collect()
    }

    /// Whether another node runs in `slot`, where `node` last ran.
    pub(crate) fn is_displaced(&self, node: &MemberView, slot: &SlotName) -> bool {
        match self.responses.get(slot) {
            Some(NodeResponse::Member { store_uuid, .. }) => *store_uuid != node.store_uuid,
            _ if self.member(slot).is_some_and(|it| it.node_id == node.node_id) => false,
            _ => self.view().is_some_and(|view| view.has_successor(node)),
        }
    }

    /// Returns the database's record of the node in a slot.
    pub fn member(&self, slot: &SlotName) -> Option<&MemberView> {
        let view = self.view()?;
        if let Some(NodeResponse::Member { store_uuid, .. }) = self.responses.get(slot) {
            return view.by_store(store_uuid);
        }
        let volume = self.volumes.get(slot).and_then(|volume| volume.mark.store_uuid.as_ref());
        if let Some(store) = volume {
            let marked = view.by_store(store)?;
            // If the volume came back empty, its mark is stale until the new node responds.
            let successors = view.nodes.iter().filter(|node| {
                node.address == marked.address
                    && node.node_id > marked.node_id
                    && node.membership != Membership::Decommissioned
            });
            return successors.max_by_key(|node| node.node_id).or(Some(marked));
        }
        // A node with a new store has its predecessor's address and a higher id.
        let here = view.nodes.iter().filter(|node| {
            SlotName::from_address(&slot.cluster, &node.address).as_ref() == Some(slot)
        });
        here.max_by_key(|node| node.node_id)
    }
}

/// The kinds of pod that need egress rules, because a NetworkPolicy denies what no rule allows.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RestrictedEgress {
    /// Whether that holds for the nodes.
    pub nodes: bool,
    /// Whether that holds for the proxies.
    pub proxies: bool,
}

/// The zone and region labels of a machine, or the error of reading them.
pub type MachineLabels = Result<BTreeMap<String, String>, String>;

/// The result of the decommission preflight check for one node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Preflight {
    /// The verdict and its reasons, as the status reports them.
    pub status: RemovalStatus,
    /// The membership generation on which the verdict is based.
    pub generation: u64,
    /// The number of ranges under repair, which may still change the verdict.
    pub in_repair: u64,
}

/// The preflight check for removing several nodes, as if they left at once.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct JointPreflight {
    /// The ids of the nodes.
    pub nodes: Vec<u32>,
    /// The verdict, or `None` if the request failed.
    pub status: Option<RemovalStatus>,
}

/// The progress of a decommissioning node.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DecommissionProgress {
    /// The number of replicas left on the node.
    pub replicas: u64,
    /// The number of leases left on the node.
    pub leases: u64,
    /// The number of replicas when the decommission started.
    pub start_replicas: u64,
    /// The size of the replicas that are left.
    pub bytes: u64,
    /// The size of the replicas when the decommission started, or 0 if unknown.
    pub start_bytes: u64,
    /// The rate at which data leaves the node.
    pub bytes_per_second: u64,
    /// The estimated time until the node is empty.
    pub eta_seconds: u64,
    /// The start of a stall in Unix seconds, if replicas have stopped moving.
    pub stalled_since: Option<i64>,
    /// The reasons why replicas cannot move.
    pub blockers: Vec<String>,
}

#[cfg(test)]
mod tests;
