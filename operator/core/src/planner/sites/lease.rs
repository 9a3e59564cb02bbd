//! The disruption lease, by which the sites take turns at stopping healthy nodes.
//!
//! ```text
//! Free --(all nodes respond)--> Held --(no work, nodes stable)--> Releasing --(budget closed)--> Free
//! ```
//!
//! A site keeps the lease while it has work. An idle lease goes round all sites, because nobody
//! tells the operator of a refused eviction.
//!
//! Invariants:
//! 1. The lease becomes Free only after Releasing was stored and Kubernetes has then closed the
//!    budget. So a write that arrives late cannot free the lease of a site that is using it.
//! 2. A holder uses the lease only in the first third of `Limits::site_expiry` after its heartbeat.
//!    The rest covers one reconcile.
//! 3. Expiry alone frees nothing: every acquisition needs a healthy cluster.

use crdb_api::names::SlotName;
use crdb_api::v1alpha1::Membership;

use crate::Limits;
use crate::observed::{Observed, Records};
use crate::plan::{Plan, RecordWrite, Step};
use crate::planner::gate;
use crate::sites::{Lease, LeaseState, SharedRecord};
use crate::validate::Desired;

/// The number of turns for which an idle holder waits for its budget to open.
const OPENING_TURNS_MAX: u32 = 4;

/// Returns the event after which `site` may stop a node, or `None` if it holds the lease.
pub(super) fn wait(site: &str, observed: &Observed, limits: &Limits) -> Option<String> {
    let Some(records) = &observed.sites.records else {
        return Some("the disruption lease can be read".to_owned());
    };
    let lease = &records.shared.body.lease;
    if lease.site != site && lease.state != LeaseState::Free {
        let purpose = records.lease_purpose();
        return Some(format!("site {} releases the disruption lease ({purpose})", lease.site));
    }
    let is_recent = records.sites.get(site).is_some_and(|it| it.age < limits.site_silence());
    (lease.state != LeaseState::Held || !is_recent)
        .then(|| "this site has acquired the disruption lease".to_owned())
}

/// Returns the write that precedes the heartbeat of a holder that was silent. It fails the
/// acquisition of any site that has seen the lease expire.
pub(super) fn renewal(site: &str, records: &Records, limits: &Limits) -> Option<RecordWrite> {
    let (shared, own) = (&records.shared, records.sites.get(site)?);
    let is_due = shared.body.lease.site == site && own.age >= limits.site_silence();
    is_due
        .then(|| RecordWrite { record: shared.replaced("", &shared.body), requires_health: false })
}

/// Returns the write that acquires or releases the lease, if one is due.
pub(super) fn next_write(
    desired: &Desired,
    observed: &Observed,
    records: &Records,
    plan: &Plan,
    limits: &Limits,
) -> Option<RecordWrite> {
    let (site, shared) = (&observed.sites.scope.site, &records.shared);
    let lease = &shared.body.lease;
    let is_holder = lease.site == *site && lease.state != LeaseState::Free;
    let is_turn_over = shared.age >= limits.lease_turn;
    let (next, is_requested) = successor(observed, &lease.site, plan, limits)?;
    let state = match lease.state {
        LeaseState::Held if is_holder => {
            // With slow reconciles, every turn could end before it has allowed an eviction.
            let is_opening = plan.has_budget()
                && plan.closed_budget.is_none()
                && observed.disruptions_allowed == Some(0)
                && shared.age < limits.lease_turn * OPENING_TURNS_MAX;
            let is_due = next != site && (is_requested || is_turn_over && !is_opening);
            (is_due && is_idle(desired, observed, plan)).then_some(LeaseState::Releasing)?
        }
        LeaseState::Releasing if is_holder && !is_idle(desired, observed, plan) => LeaseState::Held,
        LeaseState::Releasing if is_holder => {
            (observed.sites.closed_budget >= Some(plan.members)).then_some(LeaseState::Free)?
        }
        LeaseState::Free => (next == site || is_turn_over).then_some(LeaseState::Held)?,
        LeaseState::Held | LeaseState::Releasing => {
            let holder = observed.peer_sites().find(|(name, _)| **name == lease.site);
            holder.is_none_or(|(_, it)| it.age >= limits.site_expiry).then_some(LeaseState::Held)?
        }
    };
    let is_unhealthy = || gate::pending_repair(observed).or(gate::remote_disruption(observed));
    if !is_holder && (observed.view()?.local_members() == 0 || is_unhealthy().is_some()) {
        return None;
    }
    // It could not release the lease again.
    if !is_holder && plan.sites.lease_request.is_none() && !is_idle(desired, observed, plan) {
        return None;
    }
    let body = SharedRecord { lease: Lease { site: site.clone(), state }, ..shared.body.clone() };
    Some(RecordWrite { record: shared.replaced("", &body), requires_health: !is_holder })
}

/// Returns the site whose turn follows that of `last`, and whether it has requested the lease.
/// Those that have go first, and the order of names decides among equals.
fn successor<'a>(
    observed: &'a Observed,
    last: &str,
    plan: &Plan,
    limits: &Limits,
) -> Option<(&'a String, bool)> {
    let peers = observed.peer_sites().filter(|(_, it)| it.age < limits.site_silence());
    let peers = peers.map(|(name, it)| (name, it.body.lease_request.is_some()));
    let all = peers.chain([(&observed.sites.scope.site, plan.sites.lease_request.is_some())]);
    all.min_by_key(|(name, is_requested)| (!is_requested, name.as_str() <= last, *name))
}

/// Whether this site has no use for the lease, and the cluster has recovered from the last one.
fn is_idle(desired: &Desired, observed: &Observed, plan: &Plan) -> bool {
    let nodes = observed.view().map_or(&[][..], |view| &view.nodes);
    let members = || nodes.iter().filter(|it| it.membership != Membership::Decommissioned);
    let slots = members().filter_map(|it| SlotName::from_address(&desired.name, &it.address));
    // A slow node may stay so, while another site needs the lease for its cure.
    let slots = slots.filter(|it| !observed.is_only_slow(it));
    plan.sites.lease_request.is_none()
        && plan.step == Step::None
        && !plan.power.is_off
        && members().all(|it| it.membership == Membership::Active && !it.draining)
        && gate::pending_repair(observed).is_none()
        && observed.unresponsive_slots(&desired.name).is_empty()
        && gate::unstable_until(observed, Vec::from_iter(slots).iter()).is_none()
}
