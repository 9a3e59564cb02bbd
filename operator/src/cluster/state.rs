//! The operator's in-memory state for each cluster.
//!
//! It holds only caches, counters and timers. Everything that safety depends on is stored in
//! Kubernetes or the database, so a restart of the operator may lose all of it.

use std::collections::{BTreeMap, HashMap};
use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use crdb_api::v1alpha1::{CrdbCluster, Liveness, Membership};
use crdb_operator_core::build::Objects;
use crdb_operator_core::observed::{ClusterView, MachineLabels, Preflight, RepairProgress};
use crdb_operator_core::outcome::Applied;
use crdb_operator_core::planner::ProbeTarget;
use crdb_operator_core::sites::SiteObjects;
use kube::ResourceExt;
use tokio::time::Instant;

use crate::admin::{NodeAddress, Probes};

/// The number of consecutive failures that count as transient and stay out of the status.
const TRANSIENT_FAILURES_MAX: u32 = 2;

/// The namespace and name of a CrdbCluster.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct ClusterKey {
    pub(super) namespace: String,
    pub(super) name: String,
}

impl ClusterKey {
    pub(super) fn of(cluster: &impl ResourceExt) -> ClusterKey {
        ClusterKey { namespace: cluster.namespace().unwrap_or_default(), name: cluster.name_any() }
    }
}

impl fmt::Display for ClusterKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.namespace, self.name)
    }
}

/// The states of all clusters.
#[derive(Default)]
pub(crate) struct ClusterStates(Mutex<HashMap<ClusterKey, ClusterState>>);

impl ClusterStates {
    fn lock(&self) -> MutexGuard<'_, HashMap<ClusterKey, ClusterState>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Calls `access` with a cluster's state, which is created if necessary. The closure keeps the
    /// lock from being held across an await.
    pub(super) fn with<T>(
        &self,
        key: &ClusterKey,
        access: impl FnOnce(&mut ClusterState) -> T,
    ) -> T {
        access(self.lock().entry(key.clone()).or_default())
    }

    /// Resets a cluster's failure count, without recreating the state of a deleted cluster.
    pub(super) fn reset_failures(&self, key: &ClusterKey) {
        if let Some(state) = self.lock().get_mut(key) {
            state.failures = 0;
        }
    }

    /// Returns the objects that the coordinator had listed when the site records were last read.
    pub(crate) fn coordinator_objects(&self, cluster: &CrdbCluster) -> Option<SiteObjects> {
        self.lock().get(&ClusterKey::of(cluster))?.coordinator_objects.clone()
    }

    /// Records the digest of the login that the database has accepted for a CrdbUser.
    pub(crate) fn record_login(&self, cluster: &CrdbCluster, user: String, digest: String) {
        self.with(&ClusterKey::of(cluster), |state| state.logins.insert(user, digest));
    }

    pub(super) fn remove(&self, key: &ClusterKey) {
        self.lock().remove(key);
    }
}

/// The state of one cluster between reconciles.
#[derive(Default)]
pub(super) struct ClusterState {
    /// The number of consecutive failed reconciles.
    pub(super) failures: u32,
    /// The number of watch events for the cluster's objects. If it is unchanged, so are they.
    pub(super) watch_events: u64,
    /// The time of the last status write, or else of the first reconcile.
    pub(super) status_written_at: Option<Instant>,
    /// The time since which some ranges have been reported as unavailable.
    unavailable_since: Option<Instant>,
    pub(super) repair: RepairProgress,
    pub(super) preflights: Option<CachedPreflights>,
    pub(super) probes: Option<CachedProbes>,
    pub(super) coordinator_objects: Option<SiteObjects>,
    /// The time at which the site records last named this site as the coordinator.
    pub(super) coordinator_confirmed_at: Option<Instant>,
    /// The digests of accepted logins that are not in the site record yet, by CrdbUser.
    pub(super) logins: BTreeMap<String, String>,
    /// The labels of machines, each with the time at which they were read.
    pub(super) machines: BTreeMap<String, (Instant, MachineLabels)>,
    /// The time at which all declared databases were last applied.
    pub(super) databases_applied_at: Option<Instant>,
    pub(super) last_apply: Option<Arc<LastApply>>,
    pub(super) last_reconcile: Option<LastReconcile>,
}

impl ClusterState {
    /// Whether reconciles have failed often enough in a row to report the next failure.
    pub(super) fn is_failing_persistently(&self) -> bool {
        self.failures >= TRANSIENT_FAILURES_MAX
    }

    /// Records whether ranges are unavailable, and returns for how long they have been.
    pub(super) fn unavailable_for(&mut self, unavailable: bool) -> Duration {
        let since = unavailable.then(|| self.unavailable_since.unwrap_or_else(Instant::now));
        self.unavailable_since = since;
        since.map_or(Duration::ZERO, |since| since.elapsed())
    }
}

/// The results of the last probes of the sites.
#[derive(Clone)]
pub(super) struct CachedProbes {
    pub(super) at: Instant,
    pub(super) targets: Vec<ProbeTarget>,
    pub(super) results: Probes,
}

/// Preflight results for nodes that are not being decommissioned.
#[derive(Clone)]
pub(super) struct CachedPreflights {
    pub(super) at: Instant,
    /// The nodes that were checked.
    pub(super) nodes: Vec<u32>,
    pub(super) results: BTreeMap<u32, Preflight>,
}

impl CachedPreflights {
    /// Whether the results are still valid for `nodes`. A node that joins, leaves or returns
    /// changes the result of every other node.
    pub(super) fn is_valid_for(&self, nodes: &[u32], ttl: Duration) -> bool {
        self.at.elapsed() < ttl && self.nodes == nodes
    }
}

/// The objects of the last successful apply, and its result.
pub(super) struct LastApply {
    pub(super) at: Instant,
    /// The watch event count at the start of the reconcile that applied the objects.
    pub(super) watch_events: u64,
    pub(super) objects: Objects,
    pub(super) applied: Applied,
}

/// A summary of the last successful reconcile, against which the health poll detects changes.
pub(super) struct LastReconcile {
    /// The time at which the next reconcile is due even if nothing changes.
    pub(super) next_due: Instant,
    /// The resourceVersion of the CrdbCluster at the end of the reconcile.
    pub(super) resource_version: Option<String>,
    /// The watch event count at the start of the reconcile.
    pub(super) watch_events: u64,
    /// The node to poll, and the health that it reported.
    pub(super) health: Option<(NodeAddress, HealthSummary)>,
}

/// The parts of a node's status whose change triggers a reconcile.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct HealthSummary {
    /// The id, liveness, membership and draining flag of each node.
    nodes: Vec<(u32, Liveness, Membership, bool)>,
    /// Whether each node is slow and sheds, and the number of its faulty links.
    faults: Vec<(bool, bool, usize)>,
    available: bool,
    replicated: bool,
    conforming: bool,
}

impl HealthSummary {
    pub(super) fn of(view: &ClusterView) -> HealthSummary {
        let nodes = view.nodes.iter();
        let remote = view.remote.iter().map(|n| (n.node_id, n.liveness, n.membership, n.draining));
        let faults = view.nodes.iter().map(|node| &node.faults);
        let ranges = view.ranges.unwrap_or_default();
        HealthSummary {
            nodes: nodes
                .map(|n| (n.node_id, n.liveness, n.membership, n.draining))
                .chain(remote)
                .collect(),
            faults: faults.map(|it| (it.slowness.is_some(), it.sheds, it.links.len())).collect(),
            available: ranges.unavailable == 0,
            replicated: ranges.under_replicated == 0,
            conforming: ranges.constraint_violations == 0,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cached_preflights_expire_when_a_node_returns() {
        let (at, ttl) = (Instant::now(), Duration::MAX);
        let cached = CachedPreflights { at, nodes: vec![1, 3], results: BTreeMap::new() };
        assert!(cached.is_valid_for(&[1, 3], ttl));
        assert!(!cached.is_valid_for(&[1, 2, 3], ttl));
        assert!(!cached.is_valid_for(&[1, 3], Duration::ZERO));
    }
}
