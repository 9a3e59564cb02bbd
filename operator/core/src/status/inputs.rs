//! The inputs of a status, and the helpers that its parts share.

use crdb_api::conditions::State;
use crdb_api::names::SlotName;
use crdb_api::v1alpha1::CrdbClusterStatus;
use crdb_api::v1alpha1::Membership::Decommissioned;

use crate::Limits;
use crate::certificates::Policy;
use crate::observed::{MemberView, Observed, PodView};
use crate::outcome::Outcome;
use crate::plan::{Plan, Step};
use crate::reason::Reason;
use crate::validate::Desired;

/// The new value of a condition: its type, state, reason and message.
pub(super) type ConditionUpdate = (&'static str, State, Reason, String);

/// The inputs from which a status is computed.
pub struct StatusInputs<'a> {
    /// The validated spec.
    pub desired: &'a Desired,
    /// The certificates that the cluster should have, if any.
    pub policy: Option<&'a Policy>,
    /// The stored status, which includes the record of this reconcile's step.
    pub before: &'a CrdbClusterStatus,
    /// The observation from the start of the reconcile.
    pub observed: &'a Observed,
    /// The plan of the reconcile.
    pub plan: &'a Plan,
    /// The results of acting on the plan.
    pub outcome: &'a Outcome,
    /// The operator's limits.
    pub limits: &'a Limits,
}

impl StatusInputs<'_> {
    /// Returns the step that was attempted: the planned one, unless a name conflict prevented it.
    pub(super) fn step(&self) -> &Step {
        if self.outcome.applied.conflicts.is_empty() { &self.plan.step } else { &Step::None }
    }

    pub(super) fn pod(&self, slot: &SlotName) -> Option<&PodView> {
        self.observed.slots.get(slot).and_then(|view| view.pod.as_ref())
    }

    /// Returns the node in a slot. A slot that is kept for a new node has none until it joins.
    pub(super) fn member(&self, slot: &SlotName) -> Option<&MemberView> {
        let is_removed = self.plan.decommissioned.contains(slot);
        self.observed.member(slot).filter(|it| is_removed || it.membership != Decommissioned)
    }
}

/// Counts the slots whose pod is Ready.
pub(super) fn ready_pods(observed: &Observed) -> u32 {
    let pods = observed.slots.values().filter_map(|view| view.pod.as_ref());
    count(pods.filter(|pod| pod.ready))
}

pub(super) fn count<T>(items: impl Iterator<Item = T>) -> u32 {
    u32::try_from(items.count()).unwrap_or(u32::MAX)
}
