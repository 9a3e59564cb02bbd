//! Computes a cluster's status from the observation, the plan and the outcome of acting on it.
//!
//! Values are computed afresh in each reconcile. The exceptions are transition times, the
//! Initialized condition, which never reverts, and values that cannot be observed at the moment.
//! [`should_write`] decides whether the result differs enough from the stored status.

mod balancer;
mod degraded;
mod eviction;
mod faults;
mod inputs;
mod operation;
mod placement;
mod progress;
mod replication;
mod restore;
mod rows;
mod sites;
mod storage;
mod summary;
mod tls;
mod zone_configs;

use std::time::Duration;

use crdb_api::conditions::{self, State, condition, set_condition};
use crdb_api::names::{self, HTTP_PORT};
use crdb_api::v1alpha1::{
    CrdbCluster, CrdbClusterStatus, DatabaseState, EndpointsStatus, Liveness, NodeCounts, NodeRow,
    PoolStatus, PowerState, PowerStatus, RangeStatus, Reconcile, VersionStatus, ZoneState,
};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;

pub use self::inputs::StatusInputs;
use self::inputs::{ConditionUpdate, count, ready_pods};
pub use self::operation::record;
use self::rows::NODE_ROWS_MAX;
#[cfg(test)]
pub(crate) use self::summary::summarize;
use self::tls::TlsInputs;
#[cfg(test)]
pub(crate) use self::zone_configs::zone_config_rows;
use crate::certificates::Policy;
use crate::events::replica_warnings;
use crate::kstatus::{self, Class, Summary};
use crate::observed::{ClusterView, Observed};
use crate::outcome::Outcome;
use crate::plan::{HaltReason, Plan};
use crate::planner::{is_initialized, is_restore_pending};
use crate::reason::Reason;
use crate::{Limits, allowlist, databases, declared_settings};

/// The conditions that only an object with `spec.multiCluster` has.
const SITE_CONDITIONS: [&str; 2] = [conditions::SITES_CONNECTED, conditions::SITES_IN_SYNC];

/// Returns the status for an invalid spec. Availability and certificates are still reported; other
/// fields keep their values.
pub fn invalid(
    cluster: &CrdbCluster,
    observed: &Observed,
    violations: &[String],
    limits: &Limits,
    now: &Time,
) -> CrdbClusterStatus {
    let mut status = cluster.status.clone().unwrap_or_default();
    let generation = cluster.metadata.generation;
    status.observed_generation = generation;
    status.observed_time = Some(now.clone());
    let initialized = is_initialized(&status, observed);
    let message = violations.join("; ");
    let mut updates = vec![
        (conditions::READY, State::False, Reason::SpecInvalid, message.clone()),
        available(initialized, observed, limits),
        (conditions::PROGRESSING, State::False, Reason::SpecInvalid, message.clone()),
    ];
    if cluster.spec.multi_cluster.is_some() {
        updates.extend(
            SITE_CONDITIONS.map(|it| (it, State::False, Reason::SpecInvalid, message.clone())),
        );
    }
    let policy = Policy::of(cluster, observed);
    if let Some(inputs) = TlsInputs::new(policy.as_ref(), observed, None, now.0.as_second()) {
        let tls = inputs.status(&status);
        updates.extend([inputs.condition(&tls), inputs.bound()]);
        status.tls = Some(tls);
    }
    if initialized && !conditions::is_true(&status.conditions, conditions::INITIALIZED) {
        let text = "a node or a volume belongs to a cluster".to_owned();
        updates.push((conditions::INITIALIZED, State::True, Reason::Bootstrapped, text));
    }
    if is_restore_pending(&cluster.spec, &status, observed) {
        restore::withhold(&mut updates, status.restore.as_ref());
    }
    for (type_, state, reason, message) in updates {
        let new = condition(type_, state, reason.as_str(), message, generation, now);
        set_condition(&mut status.conditions, new);
    }
    for type_ in conditions::ALL {
        if conditions::find(&status.conditions, type_).is_none() {
            let text = "not evaluated: the spec is invalid";
            let new = condition(
                type_,
                State::Unknown,
                Reason::SpecInvalid.as_str(),
                text,
                generation,
                now,
            );
            status.conditions.push(new);
        }
    }
    let reason = Reason::SpecInvalid.as_str();
    let summary = Summary { class: Class::Failed, reason, message: &message };
    kstatus::update(&mut status.conditions, summary, generation, now, limits);
    status
}

/// Returns the stored status with Degraded set, for a reconcile that failed with the error `why`.
pub fn failed(cluster: &CrdbCluster, why: &str, limits: &Limits, now: &Time) -> CrdbClusterStatus {
    let mut status = cluster.status.clone().unwrap_or_default();
    let (generation, reason) = (cluster.metadata.generation, Reason::ReconcileError.as_str());
    let new = condition(conditions::DEGRADED, State::True, reason, why, generation, now);
    set_condition(&mut status.conditions, new);
    if !conditions::is_true(&status.conditions, conditions::STALLED) {
        let summary = Summary { class: Class::Waiting, reason, message: why };
        kstatus::update(&mut status.conditions, summary, generation, now, limits);
    }
    status
}

/// Computes the status after a reconcile.
pub fn status(inputs: &StatusInputs<'_>, now: &Time) -> CrdbClusterStatus {
    let &StatusInputs { desired, before, plan, .. } = inputs;
    let mut rows = inputs.rows();
    inputs.discard_double_counted_leases(&mut rows);
    let mut status = CrdbClusterStatus {
        observed_generation: desired.generation,
        observed_time: Some(now.clone()),
        operator_lease: before.operator_lease.clone(),
        cluster_id: before.cluster_id.clone().or_else(|| plan.cluster_id.clone()),
        version: Some(inputs.version()),
        release: Some(plan.upgrade.release.clone()),
        upgrade: plan.upgrade.status.clone(),
        power: inputs.power(now),
        restore: plan.restore.status.clone(),
        multi_cluster: inputs.multi_cluster(),
        cluster_settings: declared_settings::rows(
            &desired.spec,
            &declared_settings::recorded(before, inputs.observed),
            &inputs.observed.balancer.settings,
            &inputs.outcome.settings,
        ),
        nodes: Some(inputs.counts()),
        ranges: inputs.ranges(),
        endpoints: Some(inputs.endpoints()),
        load_balancer: Some(inputs.balancer_status()),
        tls: inputs.tls(now).map(|tls| tls.status(before)),
        operation: inputs.operation(now),
        pools: inputs.pools(&rows),
        zone_configs: inputs.zone_configs(),
        databases: databases::rows(&desired.spec, &before.databases, &inputs.outcome.databases),
        conditions: before.conditions.clone(),
        node_rows: rows,
    };
    // A halted plan lacks slots or decommissions, so keep what was known about them.
    if plan.slots.is_empty() && (plan.halt.is_some() || !desired.joins()) {
        status.pools.clone_from(&before.pools);
        status.node_rows.clone_from(&before.node_rows);
    }
    if plan.halt.is_some() {
        status.operation.clone_from(&before.operation);
        rows::keep_decommissions(&mut status.node_rows, &before.node_rows);
    }
    // The phases advance only with the actions that belong to them.
    if plan.read_only || !inputs.outcome.applied.conflicts.is_empty() {
        status.release.clone_from(&before.release);
        status.upgrade.clone_from(&before.upgrade);
        status.power.clone_from(&before.power);
    }
    if inputs.is_delegated(status.multi_cluster.as_ref()) {
        status.cluster_settings.clear();
        status.databases.clear();
    }
    set_conditions(inputs, &mut status, now);
    rows::truncate_rows(&mut status.node_rows, NODE_ROWS_MAX);
    status
}

/// Sets all conditions of a status whose other fields are complete.
fn set_conditions(inputs: &StatusInputs<'_>, status: &mut CrdbClusterStatus, now: &Time) {
    let desired = inputs.desired;
    let of_sites = inputs.site_conditions(status.multi_cluster.as_ref());
    status
        .conditions
        .retain(|it| !SITE_CONDITIONS.contains(&it.type_.as_str()) || !of_sites.is_empty());
    let of_settings = declared_settings::condition(&status.cluster_settings);
    status
        .conditions
        .retain(|it| it.type_ != conditions::SETTINGS_APPLIED || of_settings.is_some());
    let of_databases = databases::condition(&status.databases);
    status
        .conditions
        .retain(|it| it.type_ != conditions::DATABASES_READY || of_databases.is_some());
    let of_allowlist = allowlist::condition(desired);
    status.conditions.retain(|it| it.type_ != conditions::SPEC_ALLOWED || of_allowlist.is_some());
    let of_binding = inputs.tls(now).map(|tls| tls.bound());
    status
        .conditions
        .retain(|it| it.type_ != conditions::CERTIFICATES_BOUND || of_binding.is_some());
    let mut updates = inputs.conditions(status, now);
    updates.extend(of_databases.into_iter().chain(of_settings).chain(of_binding));
    updates.extend(of_allowlist.into_iter().chain(of_sites));
    for (type_, state, reason, message) in &updates {
        let new = condition(type_, *state, reason.as_str(), message, desired.generation, now);
        set_condition(&mut status.conditions, new);
    }
    inputs.set_summary(status, &updates, now);
}

/// Returns the delay until the next reconcile: the plan's, adjusted for name conflicts, and for
/// databases and zone configurations that are not in effect yet according to the new `status`.
pub fn requeue_after(
    plan: &Plan,
    outcome: &Outcome,
    status: &CrdbClusterStatus,
    limits: &Limits,
) -> Duration {
    // The object that has the name is not watched, and may be about to be deleted.
    let conflict = !outcome.applied.conflicts.is_empty();
    let planned = if conflict { limits.requeue_waiting } else { plan.requeue_after };
    let zones = status.zone_configs.iter().filter_map(|row| match row.ranges_to_go {
        Some(1..) => Some(limits.requeue_active),
        _ if row.state < ZoneState::Applied => Some(limits.requeue_blocked),
        _ => None,
    });
    let open = status.databases.iter();
    let open =
        open.filter(|it| it.state != DatabaseState::Applied || !it.survival_problems.is_empty());
    let unset =
        status.cluster_settings.iter().filter(|it| it.applied.is_none() && it.error.is_none());
    let others = open.map(|_| limits.requeue_blocked).chain(unset.map(|_| limits.requeue_waiting));
    zones.chain(others).fold(planned, Duration::min)
}

/// Whether to write a computed status. Changes to volatile counters alone are rate-limited; any
/// other change is written at once.
pub fn should_write(
    old: &CrdbClusterStatus,
    new: &CrdbClusterStatus,
    since_last_write: Duration,
    limits: &Limits,
) -> bool {
    // Events are published only with a write.
    if !replica_warnings(old, new, limits).is_empty() {
        return true;
    }
    if *old == (CrdbClusterStatus { observed_time: old.observed_time.clone(), ..new.clone() }) {
        return old != new && since_last_write >= limits.status_refresh;
    }
    if without_counters(old) != without_counters(new) {
        return true;
    }
    // Users watch the plain-text sessions go down before they refuse them.
    let is_busy = new.operation.is_some() || old.tls != new.tls;
    let interval = if is_busy { limits.status_refresh_busy } else { limits.status_refresh };
    since_last_write >= interval
}

/// Returns a copy of the status without its volatile counters.
fn without_counters(status: &CrdbClusterStatus) -> CrdbClusterStatus {
    let mut status = status.clone();
    status.observed_time = None;
    for site in status.multi_cluster.iter_mut().flat_map(|it| &mut it.sites) {
        site.heartbeat_time = None;
    }
    for row in &mut status.node_rows {
        row.ranges = 0;
        row.leases = 0;
        row.used_bytes = 0;
        row.slowness.iter_mut().chain(&mut row.link_faults).for_each(faults::strip_delays);
        if let Some(progress) = &mut row.decommission {
            progress.message.clear();
            progress.remaining_replicas = 0;
            progress.remaining_bytes = 0;
            progress.bytes_per_second = 0;
            progress.eta_seconds = 0;
        }
    }
    if let Some(sessions) = status.tls.as_mut().and_then(|tls| tls.plaintext_sessions.as_mut()) {
        *sessions = u64::from(*sessions > 0);
    }
    if let Some(ranges) = &mut status.ranges {
        ranges.total = 0;
        ranges.under_replicated = u64::from(ranges.under_replicated > 0);
        ranges.constraint_violations = u64::from(ranges.constraint_violations > 0);
    }
    if let Some(upgrade) = &mut status.upgrade {
        faults::strip_delays(&mut upgrade.message);
    }
    for condition in &mut status.conditions {
        faults::strip_delays(&mut condition.message);
        // The messages for these reasons contain counters.
        let counts = ["UnderReplicated", "AllReplicated", "MovingReplicas", "DrainingLeases"];
        if counts.contains(&condition.reason.as_str()) || condition.reason == "Decommissioning" {
            condition.message.clear();
        }
    }
    status
}

impl StatusInputs<'_> {
    fn tls(&self, now: &Time) -> Option<TlsInputs<'_>> {
        TlsInputs::new(self.policy, self.observed, Some(self.plan), now.0.as_second())
    }

    fn power(&self, now: &Time) -> Option<PowerStatus> {
        let stopping = PowerStatus { state: PowerState::Stopping, since: now.clone() };
        self.outcome.is_drained.then_some(stopping).or_else(|| self.plan.power.status.clone())
    }

    /// Counts nodes from the observation, because a halted plan has no slots.
    fn counts(&self) -> NodeCounts {
        let known = self.observed.view().map_or(&[][..], |view| &view.nodes);
        let pools = self.desired.spec.pools.iter();
        let ready = self.observed.slots.iter().filter(|(slot, view)| {
            let stays =
                !self.plan.should_decommission(slot) && !self.plan.decommissioned.contains(slot);
            stays && view.pod.as_ref().is_some_and(|pod| pod.ready)
        });
        NodeCounts {
            desired: pools.map(|pool| self.target_size(&pool.name, pool.nodes)).sum(),
            ready: count(ready),
            live: count(known.iter().filter(|node| node.liveness == Liveness::Live)),
        }
    }

    /// Returns a pool's target size, or the declared size if the plan has none.
    fn target_size(&self, pool: &str, declared: u32) -> u32 {
        self.plan.wanted.get(pool).copied().unwrap_or(declared)
    }

    fn pools(&self, rows: &[NodeRow]) -> Vec<PoolStatus> {
        let pools = self.desired.spec.pools.iter();
        let pools = pools.map(|pool| PoolStatus {
            name: pool.name.clone(),
            desired: self.target_size(&pool.name, pool.nodes),
            ready: count(
                rows.iter()
                    .filter(|row| row.pool == pool.name && row.ready && row.decommission.is_none()),
            ),
            last_slot: self.last_slot(&pool.name),
            zone: pool.zone.clone(),
        });
        pools.collect()
    }

    /// Returns the highest slot number used in a pool, including slots created in this reconcile.
    fn last_slot(&self, pool: &str) -> u32 {
        let before = self.plan.last_slots.get(pool).copied().unwrap_or(0);
        let slots = self.plan.slots.iter().map(|planned| &planned.slot);
        let made = slots
            .filter(|slot| slot.pool == pool)
            .filter(|slot| self.outcome.applied.stateful_sets.contains(&slot.stateful_set()));
        made.map(|slot| slot.number).max().unwrap_or(0).max(before)
    }

    fn version(&self) -> VersionStatus {
        let view = self.observed.view();
        let live = view.map_or(&[][..], |view| &view.nodes).iter();
        let live = live.filter(|node| node.liveness == Liveness::Live && !node.version.is_empty());
        let known = self.before.version.clone().unwrap_or_default();
        VersionStatus {
            running: live
                .map(|node| node.version.clone())
                .min_by_key(|version| version_sort_key(version))
                .or(known.running),
            active: view
                .map(|view| view.active_version.clone())
                .filter(|text| !text.is_empty())
                .or(known.active),
            target: self.desired.spec.version.clone(),
        }
    }

    fn ranges(&self) -> Option<RangeStatus> {
        let ranges = self.observed.view()?.ranges?;
        Some(RangeStatus {
            total: ranges.total,
            under_replicated: ranges.under_replicated,
            unavailable: ranges.unavailable,
            constraint_violations: ranges.constraint_violations,
        })
    }

    fn endpoints(&self) -> EndpointsStatus {
        let (name, namespace) = (&self.desired.name, &self.desired.namespace);
        let port = self.desired.spec.load_balancer.service.port;
        EndpointsStatus {
            sql: format!("{}.{namespace}.svc:{port}", names::sql_service(name)),
            http: format!("{}.{namespace}.svc:{HTTP_PORT}", names::http_service(name)),
            external: self.observed.external_address.as_ref().map(|host| format!("{host}:{port}")),
        }
    }

    fn conditions(&self, status: &CrdbClusterStatus, now: &Time) -> Vec<ConditionUpdate> {
        let ready = status.nodes.as_ref().map_or(0, |nodes| nodes.ready);
        let wanted = status.nodes.as_ref().map_or(0, |nodes| nodes.desired);
        let tls = self.tls(now);
        let degraded = self.degraded(&status.node_rows, tls.as_ref().and_then(TlsInputs::failure));
        let certificates = tls.zip(status.tls.as_ref()).map(|(tls, it)| tls.condition(it));
        let mut updates = vec![
            self.ready(ready, wanted, &degraded),
            available(self.plan.initialized, self.observed, self.limits),
            self.progressing(ready, wanted),
            degraded,
            self.initialized(),
            replication::fully_replicated(status, self.observed.dropped_under_replicated()),
            replication::constraints_satisfied(status, self.observed.zone_configs_error.as_deref()),
            self.decommissioning(),
            self.eviction_allowed(&status.node_rows, now),
            self.storage_ready(),
            certificates.unwrap_or_else(|| self.tls_disabled()),
            self.load_balancer(ready),
        ];
        if self.plan.restore.is_pending {
            restore::withhold(&mut updates, status.restore.as_ref());
        } else if let Some(halt) = &self.plan.halt
            && self.before.multi_cluster.as_ref().is_some_and(|it| it.closed)
        {
            sites::withhold(&mut updates, halt);
        } else if self.plan.sites.is_closed {
            let orphaned = self.plan.sites.is_restore_orphaned.then(restore::orphaned);
            let unread = self.observed.sites.records.is_none().then(restore::unread);
            restore::withhold(&mut updates, orphaned.or(unread).as_ref());
        }
        updates
    }

    /// Computes the Ready condition. If nodes are not ready, it takes the reason of Degraded,
    /// because `kubectl get` shows the reason of Ready.
    fn ready(&self, ready: u32, wanted: u32, degraded: &ConditionUpdate) -> ConditionUpdate {
        let text = format!("{ready} of {wanted} nodes are ready");
        let all = State::from(ready == wanted && wanted > 0);
        let (state, reason, text) = match &self.plan.halt {
            Some(halt)
                if matches!(halt.reason, HaltReason::SpecInvalid | HaltReason::SiteRemoved) =>
            {
                (State::False, halt.reason.into(), halt.message.clone())
            }
            _ if self.desired.spec.reconcile == Reconcile::Paused => (
                all,
                Reason::Paused,
                format!("{text}; spec.reconcile is Paused, nothing is changed"),
            ),
            _ if self.plan.power.is_off => {
                (State::False, Reason::Stopped, format!("{text}; spec.power stops the cluster"))
            }
            _ if matches!(
                degraded.2,
                Reason::ZoneMismatch | Reason::CertificateExpired | Reason::StoreDamaged
            ) =>
            {
                (State::False, degraded.2, degraded.3.clone())
            }
            _ if self.plan.initialized && all == State::True => (all, Reason::AllNodesReady, text),
            _ if degraded.1 == State::True => {
                (State::False, degraded.2, format!("{text}: {}", degraded.3))
            }
            _ if !self.plan.initialized => (State::False, Reason::Initializing, text),
            _ => (all, Reason::NotAllNodesReady, text),
        };
        (conditions::READY, state, reason, text)
    }

    fn initialized(&self) -> ConditionUpdate {
        if self.plan.initialized {
            let id = self.plan.cluster_id.as_deref().unwrap_or("unknown");
            return (
                conditions::INITIALIZED,
                State::True,
                Reason::Bootstrapped,
                format!("cluster {id}"),
            );
        }
        let text = self.plan.waiting.clone().unwrap_or_default();
        (conditions::INITIALIZED, State::False, Reason::WaitingForFirstNode, text)
    }

    fn tls_disabled(&self) -> ConditionUpdate {
        let text = "tls.mode is Disabled: traffic is not encrypted, clients are not authenticated";
        let open = match self.desired.spec.network_policy.is_open_to_all() {
            true => "; any pod can connect as root until you set networkPolicy.allowedSources",
            false => "",
        };
        (conditions::CERTIFICATES_VALID, State::False, Reason::Disabled, format!("{text}{open}"))
    }
}

/// Computes the Available condition: whether SQL can be served.
fn available(initialized: bool, observed: &Observed, limits: &Limits) -> ConditionUpdate {
    let ready = ready_pods(observed);
    let update = |state, reason, text: String| (conditions::AVAILABLE, state, reason, text);
    if !initialized {
        return update(State::False, Reason::NoSQLEndpoint, "not initialized yet".to_owned());
    }
    if ready == 0 {
        return update(State::False, Reason::NoSQLEndpoint, "no node is ready for SQL".to_owned());
    }
    match observed.view() {
        None => update(
            State::Unknown,
            Reason::Unknown,
            "no node responds to the operator; the database may still be serving".to_owned(),
        ),
        Some(view) if view.ranges.is_some_and(|ranges| ranges.unavailable > 0) => {
            let ranges = view.ranges.unwrap_or_default();
            // A range whose leaseholder died still has quorum, and gets a new leaseholder in
            // seconds.
            // Probes of a lost site slow the reconciles down, so its downtime counts too.
            let downtimes = view.remote.iter().map(|node| node.downtime);
            let duration = downtimes.fold(observed.unavailable_for, Duration::max);
            if !view.is_outage() && duration < limits.lease_failover {
                let text = format!("{ready} nodes serve SQL; some ranges are acquiring new leases");
                return update(State::True, Reason::QuorumHealthy, text);
            }
            let text = format!("{} of {} ranges have no quorum", ranges.unavailable, ranges.total);
            update(State::False, Reason::RangesUnavailable, text)
        }
        // The readiness of pods lags behind.
        Some(view) if view.has_lost_quorum() => {
            update(State::False, Reason::NoSQLEndpoint, "no node is live".to_owned())
        }
        Some(ClusterView { ranges: Some(_), .. }) => update(
            State::True,
            Reason::QuorumHealthy,
            format!("{ready} nodes serve SQL, every range has a quorum"),
        ),
        // A ready node holds a valid liveness record, which takes a quorum.
        Some(ClusterView { ranges: None, .. }) => update(
            State::True,
            Reason::QuorumHealthy,
            format!("{ready} nodes serve SQL; the counts of ranges are not known"),
        ),
    }
}

/// Returns the numeric parts of a version as its sort key, so that v0.9.1 precedes v0.10.0.
fn version_sort_key(version: &str) -> Vec<u64> {
    let parts = version.split(|c: char| !c.is_ascii_digit());
    parts.filter(|part| !part.is_empty()).map(|part| part.parse().unwrap_or(u64::MAX)).collect()
}
