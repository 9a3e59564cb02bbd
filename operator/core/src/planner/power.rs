//! Stops and starts the whole cluster for `spec.power`.
//!
//! ```text
//! Running -> Draining -> Stopping -> Stopped -> Running
//! ```
//!
//! Every node ends its sessions before any pod goes. Otherwise an idle node would exit first, and
//! take the quorum from transactions that are still finishing elsewhere.
//!
//! Invariant: pods start only after the time of the start is stored, so the time spent off never
//! counts as a node's downtime.

use crdb_api::v1alpha1::{CrdbClusterStatus, Liveness, Power, PowerState, PowerStatus};

use crate::node_pod::GRACE_PERIOD_SECONDS;
use crate::observed::{Observed, time_of};
use crate::plan::{Plan, PowerPlan};
use crate::validate::Desired;

/// Plans the actions of the stored state, and the next state.
pub(super) fn plan_power(
    desired: &Desired,
    status: &CrdbClusterStatus,
    observed: &Observed,
    plan: &mut Plan,
) {
    use PowerState::{Draining, Running, Stopped, Stopping};
    let stored = status.power.as_ref().map_or(Running, |power| power.state);
    let wanted =
        if plan.sites.stop_blocker.is_some() { Power::Running } else { desired.spec.power };
    let nodes = observed.view().map_or(&[][..], |view| &view.nodes);
    let live = || nodes.iter().filter(|node| node.liveness == Liveness::Live);
    let mut power = PowerPlan {
        status: status.power.clone(),
        is_off: wanted == Power::Stopped || stored != Running,
        has_no_pods: matches!(stored, Stopping | Stopped),
        ..PowerPlan::default()
    };
    let next = match (wanted, stored) {
        (Power::Running, Draining) => {
            let is_maintained =
                |id: &u32| desired.spec.maintenance.iter().any(|it| it.node_id == *id);
            power.undrains = live().map(|it| it.node_id).filter(|id| !is_maintained(id)).collect();
            Running
        }
        (Power::Running, _) => Running,
        (Power::Stopped, Running) => Draining,
        (Power::Stopped, Draining) => {
            power.drains = live().map(|node| node.node_id).collect();
            let drain = status.load_balancer.as_ref().and_then(|it| it.node_drain_seconds);
            let timeout = i64::from(drain.unwrap_or(0)).max(GRACE_PERIOD_SECONDS);
            let since = status.power.as_ref().map_or(0, |power| power.since.0.as_second());
            let is_over = power.drains.is_empty() || observed.now - since >= timeout;
            if is_over { Stopping } else { Draining }
        }
        (Power::Stopped, Stopping | Stopped) => {
            if observed.slots.values().any(|view| view.pod.is_some()) { Stopping } else { Stopped }
        }
    };
    if next != stored {
        power.status = Some(PowerStatus { state: next, since: time_of(observed.now) });
    }
    plan.power = power;
}
