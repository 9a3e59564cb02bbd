//! Judges the first upgraded node. All times come from its pod, so a new pod starts over.

use crdb_api::names::SlotName;
use crdb_api::v1alpha1::Canary;

use crate::Limits;
use crate::observed::{NodeResponse, Observed, PodFailureKind, PodView, StatementCounts};
use crate::validate::Desired;

/// The result of a canary's health checks.
pub(super) enum Verdict {
    /// The canary has been healthy for the soak time.
    Passed,
    /// The canary is still watched, as the text says.
    Pending(String),
    /// The canary must be rolled back, for this reason.
    Failed(String),
}

/// Checks the upgraded pod of a slot.
pub(super) fn judge(
    desired: &Desired,
    observed: &Observed,
    slot: &SlotName,
    pod: &PodView,
    limits: &Limits,
) -> Verdict {
    let policy = desired.spec.upgrade.canary.unwrap_or_default();
    let why =
        observed.slowness(slot).map_or_else(|| failure_suffix(pod), |it| format!(": it {it}"));
    if let Some(text) = crash(slot, pod) {
        return Verdict::Failed(text);
    }
    if let Some(text) = excess_errors(observed, slot, policy, limits) {
        return Verdict::Failed(text);
    }
    let seconds = observed.now - pod.ready_changed;
    if pod.ready && !pod.terminating {
        return match seconds >= i64::from(policy.soak_seconds) {
            true => Verdict::Passed,
            false => Verdict::Pending(format!(
                "watching the canary {slot} for {} s",
                policy.soak_seconds
            )),
        };
    }
    let node_id = observed.member(slot).map(|node| node.node_id);
    let is_drained = desired.spec.maintenance.iter().any(|it| Some(it.node_id) == node_id);
    // Without a majority no node is ready, whatever its binary.
    let running = observed
        .slots
        .iter()
        .filter(|(other, view)| *other == slot || view.pod.as_ref().is_some_and(|pod| pod.running));
    let has_majority = running.count() * 2 > observed.slots.len();
    let timeout = policy.ready_timeout_seconds;
    if seconds >= i64::from(timeout) && has_majority && !is_drained {
        return Verdict::Failed(format!("the canary {slot} was not ready for {timeout} s{why}"));
    }
    Verdict::Pending(format!("waiting until the canary {slot} is ready{why}"))
}

/// Describes the crash of a canary's container, if there was one.
pub(super) fn crash(slot: &SlotName, pod: &PodView) -> Option<String> {
    let is_broken =
        pod.failure.as_ref().is_some_and(|it| it.kind == PodFailureKind::ContainerConfig);
    (pod.restarts > 0 || is_broken)
        .then(|| format!("the canary {slot} crashed{}", failure_suffix(pod)))
}

fn failure_suffix(pod: &PodView) -> String {
    pod.failure.as_ref().map(|it| format!(": {}", it.message)).unwrap_or_default()
}

/// Describes the canary's error rate if it is too high. Applications cause errors of their own, so
/// the other nodes are the baseline. If they report nothing, only the server's errors count.
fn excess_errors(
    observed: &Observed,
    slot: &SlotName,
    policy: Canary,
    limits: &Limits,
) -> Option<String> {
    let counts = |response: &NodeResponse| response.view()?.statements;
    let is_enough = |total: u64| total >= limits.canary_statements_min;
    let own = counts(observed.responses.get(slot)?).filter(|own| is_enough(own.total))?;
    let others = observed.responses.iter().filter(|(other, _)| *other != slot);
    let others: Vec<StatementCounts> = others.filter_map(|(_, it)| counts(it)).collect();
    let total: u64 = others.iter().map(|it| it.total).sum();
    let percent = |part: u64, total: u64| part.saturating_mul(100) / total.max(1);
    let (failed, baseline) = match is_enough(total) {
        true => (own.failed, percent(others.iter().map(|it| it.failed).sum(), total)),
        false => (own.server_errors, 0),
    };
    let rate = percent(failed, own.total);
    (rate > baseline + u64::from(policy.max_error_percent)).then(|| {
        format!(
            "{rate} % of the statements on the canary {slot} failed, and {baseline} % elsewhere"
        )
    })
}
