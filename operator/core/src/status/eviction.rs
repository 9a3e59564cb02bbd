//! The EvictionAllowed condition, which explains what a `kubectl drain` is waiting for.
//!
//! The API server refuses evictions without notifying the operator, whose namespaced role cannot
//! see a cordon either. So the condition says what any eviction would wait for at this moment.

use crdb_api::conditions::{self, EVICTION_ALLOWED, State};
use crdb_api::v1alpha1::{DecommissionState, Membership, NodeRow};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;

use super::inputs::{ConditionUpdate, StatusInputs, ready_pods};
use crate::observed::has_elapsed;
use crate::reason::Reason;

impl StatusInputs<'_> {
    pub(super) fn eviction_allowed(&self, rows: &[NodeRow], now: &Time) -> ConditionUpdate {
        if self.plan.halt.is_some() {
            return (EVICTION_ALLOWED, State::Unknown, Reason::Unknown, String::new());
        }
        if !self.plan.has_budget() {
            return (EVICTION_ALLOWED, State::True, Reason::NoBudget, String::new());
        }
        let all_ready =
            usize::try_from(ready_pods(self.observed)).is_ok_and(|n| n >= self.plan.members);
        let until = if !all_ready {
            let members =
                rows.iter().filter(|row| row.membership != Some(Membership::Decommissioned));
            let awaited: Vec<String> =
                members.filter(|row| !row.ready).map(describe_eviction_blocker).collect();
            awaited.join(" and ")
        } else if self.plan.read_only {
            // A paused operator leaves the budget as it was.
            if self.observed.disruptions_allowed != Some(0) {
                return (EVICTION_ALLOWED, State::True, Reason::BudgetAvailable, String::new());
            }
            "spec.reconcile is Enabled".to_owned()
        } else if let Some(closed) = &self.plan.closed_budget {
            if self.plan.sites.lease_wait.as_ref() == Some(&closed.until) {
                let text = format!("evictions (kubectl drain) wait until {}", closed.until);
                return (EVICTION_ALLOWED, State::False, Reason::AwaitingLease, text);
            }
            closed.until.clone()
        } else {
            return (EVICTION_ALLOWED, State::True, Reason::BudgetAvailable, String::new());
        };
        let blocked_after = self.limits.eviction_blocked_after;
        let before = conditions::find(&self.before.conditions, EVICTION_ALLOWED);
        let blocked = before.is_some_and(|before| {
            before.status == State::False.as_str()
                && has_elapsed(&before.last_transition_time, now, blocked_after)
        });
        let text = format!("evictions (kubectl drain) wait until {until}");
        let reason = if blocked { Reason::EvictionBlocked } else { Reason::BudgetSpent };
        (EVICTION_ALLOWED, State::False, reason, text)
    }
}

/// Describes what must happen before a node stops using up the disruption budget.
fn describe_eviction_blocker(row: &NodeRow) -> String {
    let event = match row.decommission.as_ref().map(|found| found.state) {
        Some(DecommissionState::AwaitingFinalize) => {
            "is decommissioned (kubectl crdb finalize-decommission)"
        }
        Some(_) => "is decommissioned",
        None if row.maintenance => "is undrained (kubectl crdb undrain)",
        // Another node has taken the slot, so this one will never return.
        None if !row.pod.starts_with(&row.name) => "is decommissioned (kubectl crdb decommission)",
        None if row.slowness.is_some() => {
            "is no longer slow, or is replaced (kubectl crdb replace)"
        }
        None => "is ready",
    };
    format!("{} {event}", row.name)
}
