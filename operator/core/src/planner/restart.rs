//! Plans the rolling restart that `spec.upgrade.restartRequest` or a change of TLS asks for.
//!
//! Each pod is annotated with the request that was current when it was created. A pod whose
//! annotation differs from the spec is due for a restart, and so is one with other security flags.
//!
//! Invariants:
//! 1. A pod is evicted only while every other node responds, every range is fully replicated and
//!    every pod has been Ready for `Limits::min_ready`, so that the cluster can tolerate its
//!    absence.
//! 2. Repairs and decommissions take priority.
//! 3. A node with ephemeral storage is not restarted, because it would lose its replicas.

use crate::observed::{NodeSecurity, Observed};
use crate::plan::{Plan, PlannedDecommission, Step};
use crate::validate::Desired;

/// Chooses the next pod to restart, if the cluster can tolerate its absence.
pub(super) fn plan_restart(desired: &Desired, observed: &Observed, plan: &mut Plan) {
    let request = &desired.spec.upgrade.restart_request;
    if !plan.initialized {
        return;
    }
    let is_current = |restart: &String, security: NodeSecurity| {
        (request.is_empty() || restart == request) && security == plan.security
    };
    let (mut due, mut all) = (Vec::new(), 0);
    for planned in &plan.slots {
        let Some(pool) = desired.pool(&planned.slot.pool) else { continue };
        if desired.spec.storage_of(pool).ephemeral || plan.should_decommission(&planned.slot) {
            continue;
        }
        all += 1;
        let Some(view) = observed.slots.get(&planned.slot) else { continue };
        if let Some(pod) = view.pod.as_ref().filter(|it| !is_current(&it.restart, it.security)) {
            let written = is_current(&view.restart, view.security);
            due.push((planned.slot.clone(), pod.uid.clone(), written));
        }
    }
    // Unresponsive nodes go first: a restart may fix them, and they block all other restarts.
    let unresponsive = observed.unresponsive_slots(&desired.name);
    due.sort_by_key(|(slot, ..)| !unresponsive.contains(slot));
    let Some((slot, pod_uid, written)) = due.first().cloned() else { return };
    let done = all - due.len();
    let stable = plan.slots.iter().filter(|planned| !plan.should_decommission(&planned.slot)).all(
        |planned| {
            let pod = observed.slots.get(&planned.slot).and_then(|view| view.pod.as_ref());
            pod.is_some_and(|pod| pod.stable && !pod.terminating)
        },
    );
    let waits = if plan.step != Step::None
        || plan.decommissions.iter().any(PlannedDecommission::is_in_progress)
    {
        "waiting for another operation"
    } else if !observed.is_healthy() {
        "waiting until every node is live and every range is fully replicated"
    } else if let Some(other) = unresponsive.iter().find(|other| **other != slot) {
        &format!("waiting until {other} responds")
    } else if !stable {
        "waiting until every pod has been ready for a while"
    } else if !written {
        // A pod created from the old template would be due for a restart again.
        "waiting until its StatefulSet is updated"
    } else {
        plan.step = Step::RestartPod { slot: slot.clone(), pod_uid };
        "now"
    };
    plan.restarting =
        Some(format!("{done} of {all} nodes were restarted; {slot} is next: {waits}"));
}
