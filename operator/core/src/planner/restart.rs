//! Plans rolling restarts.
//!
//! A pod is due for a restart if it was created before `spec.upgrade.restartRequest` changed, or
//! differs from its slot in security flags, site or release. With `podUpdatePolicy: Rolling`, any
//! outdated revision is due while the maintenance window is open.
//!
//! Invariants:
//! 1. A pod is evicted only while the [`gate`] is open and every pod is stable. A slow pod does
//!    not wait for slow ones that can vote, since the restart may be their cure.
//! 2. Repairs and decommissions take priority.
//! 3. A node with ephemeral storage is not restarted, because it would lose its replicas.

use crdb_api::names::SlotName;
use crdb_api::v1alpha1::PodUpdatePolicy;

use super::gate;
use crate::observed::{NodeSecurity, Observed};
use crate::plan::{Plan, PlannedDecommission, Step};
use crate::sites::SiteIdentity;
use crate::validate::Desired;

/// The reason why a paused upgrade or restart waits.
pub(super) const PAUSED: &str = "spec.upgrade.paused is set";

/// Chooses the next pod to restart, if the cluster can tolerate its absence.
pub(super) fn plan_restart(desired: &Desired, observed: &Observed, plan: &mut Plan) {
    let policy = &desired.spec.upgrade;
    let request = &policy.restart_request;
    if !plan.initialized {
        return;
    }
    let rolls = policy.pod_update_policy == Some(PodUpdatePolicy::Rolling)
        && policy.maintenance_window.as_ref().is_none_or(|window| window.is_open(observed.now));
    let is_current = |restart: &String, security: NodeSecurity, site: &Option<SiteIdentity>| {
        (request.is_empty() || restart == request)
            && security == plan.security
            && *site == plan.sites.node_site
    };
    let (mut due, mut all) = (Vec::new(), 0);
    for planned in &plan.slots {
        let Some(pool) = desired.pool(&planned.slot.pool) else { continue };
        let Some(view) = observed.slots.get(&planned.slot) else { continue };
        let has_release = |annotation: &str| plan.upgrade.runs(annotation, &planned.release);
        let moves = view.pod.as_ref().is_some_and(|pod| !has_release(&pod.release));
        // A rollback cannot end while a decommission that is blocked keeps the new release.
        let is_leaving =
            plan.should_decommission(&planned.slot) && !(moves && plan.upgrade.is_rolling_back());
        if desired.spec.storage_of(pool).ephemeral || is_leaving {
            continue;
        }
        all += 1;
        let Some(pod) = &view.pod else { continue };
        let is_updated = |revision: &String| !rolls || *revision == planned.revision;
        if moves || !is_current(&pod.restart, pod.security, &pod.site) || !is_updated(&pod.revision)
        {
            let written = is_current(&view.restart, view.security, &view.site)
                && has_release(&view.release)
                && is_updated(&view.revision);
            due.push((planned.slot.clone(), pod.uid.clone(), written, moves));
        }
    }
    // Unresponsive and slow nodes go first: a restart may fix them, and they block all others.
    let unresponsive = observed.unresponsive_slots(&desired.name);
    due.sort_by_key(|(slot, .., moves)| {
        let zone = desired.pool(&slot.pool).map(|pool| (&pool.region, &pool.zone));
        (!unresponsive.contains(slot), !observed.is_only_slow(slot), !moves, zone)
    });
    let allowed = due.iter().find(|it| restart_blocker(desired, observed, plan, &it.0).is_none());
    let Some((slot, pod_uid, written, moves)) = allowed.or(due.first()).cloned() else { return };
    let done = all - due.len();
    let waits = if policy.paused && !(moves && plan.upgrade.is_rolling_back()) {
        PAUSED.to_owned()
    } else if let Some(text) = restart_blocker(desired, observed, plan, &slot) {
        text
    } else if let Some(until) = plan.sites.request_lease(format!("restart {slot}")) {
        format!("waiting until {until}")
    } else if !written {
        // A pod created from the old template would be due for a restart again.
        "waiting until its StatefulSet is updated".to_owned()
    } else if observed.is_only_slow(&slot) && observed.slow_pods.iter().any(|it| *it != slot) {
        // A budget that allowed the eviction of one unready pod would allow that of all.
        plan.step = Step::ReplacePod { slot: slot.clone(), pod_uid };
        "now".to_owned()
    } else {
        plan.step = Step::RestartPod { slot: slot.clone(), pod_uid };
        "now".to_owned()
    };
    if let Some(upgrade) =
        plan.upgrade.status.as_mut().filter(|_| moves && plan.step == Step::None && written)
    {
        upgrade.message = format!("{slot} is next: {waits}");
    }
    plan.restarting =
        Some(format!("{done} of {all} nodes were restarted; {slot} is next: {waits}"));
}

/// Returns the reason why the pod of `slot` must not be restarted now.
pub(super) fn restart_blocker(
    desired: &Desired,
    observed: &Observed,
    plan: &Plan,
    slot: &SlotName,
) -> Option<String> {
    if plan.step != Step::None || plan.decommissions.iter().any(PlannedDecommission::is_in_progress)
    {
        return Some("waiting for another operation".to_owned());
    }
    let staying = plan.slots.iter().map(|it| &it.slot).filter(|it| !plan.should_decommission(it));
    let is_exempt =
        |it: &SlotName| observed.is_only_slow(it) && (it == slot || !observed.stalls(it));
    let staying = staying.filter(|it| !(is_exempt(slot) && is_exempt(it)));
    let until = gate::closed_until(desired, observed, Some(slot))
        .or_else(|| gate::unstable_until(observed, staying))
        .or_else(|| gate::remote_slowness(observed).filter(|_| !is_exempt(slot)))?;
    Some(format!("waiting until {until}"))
}
