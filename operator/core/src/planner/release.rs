//! Gives each slot its version and image.
//!
//! The StatefulSets record which slots an upgrade has reached: a slot keeps the release of its
//! template until the upgrade moves it. So a pod that is evicted meanwhile returns unchanged.

use crdb_api::names::SlotName;
use crdb_api::v1alpha1::{CrdbClusterStatus, Release, UpgradePhase};

use super::adoption;
use super::claims::is_correctable;
use crate::build;
use crate::observed::{NodeSecurity, Observed, SlotView};
use crate::plan::{Plan, PlannedSlot};
use crate::validate::Desired;

/// Sets the slots of the plan, with the releases that the stored phase of the upgrade calls for.
pub(super) fn plan_slots(
    desired: &Desired,
    status: &CrdbClusterStatus,
    observed: &Observed,
    slots: Vec<SlotName>,
    plan: &mut Plan,
) {
    let upgrade = status.upgrade.as_ref().filter(|_| plan.initialized);
    let current = match (plan.initialized, &status.release) {
        (false, _) => Release::of(&desired.spec),
        (true, Some(release)) => release.clone(),
        (true, None) => adoption::release(desired, observed)
            .unwrap_or_else(|| infer_release(desired, status, observed)),
    };
    let planned = |slot: SlotName| {
        let view = observed.slots.get(&slot);
        let release = upgrade.map_or(&current, |upgrade| {
            let is_upgraded = match upgrade.phase {
                UpgradePhase::AwaitingFinalize | UpgradePhase::Finalizing => true,
                UpgradePhase::RollingBack | UpgradePhase::RolledBack => false,
                _ => view.is_some_and(|view| view.release == upgrade.to.to_string()),
            };
            if is_upgraded { &upgrade.to } else { &upgrade.from }
        });
        let claim = view.and_then(|view| view.claim.clone());
        let mut planned = PlannedSlot {
            slot,
            // A slot of an undeclared pool keeps its revision until it is removed.
            revision: view.map(|view| view.revision.clone()).unwrap_or_default(),
            release: Release::default(),
            claim: claim.filter(|_| !is_correctable(status, observed)),
        };
        set_release(desired, plan.security, &mut planned, release);
        planned
    };
    plan.slots = slots.into_iter().map(planned).collect();
    plan.upgrade.phase = upgrade.map(|upgrade| upgrade.phase);
    plan.upgrade.status = upgrade.cloned();
    plan.upgrade.release = current;
}

/// Sets the release of a slot, and the revision that follows from it.
pub(super) fn set_release(
    desired: &Desired,
    security: NodeSecurity,
    planned: &mut PlannedSlot,
    release: &Release,
) {
    if let Some(pool) = desired.pool(&planned.slot.pool) {
        planned.revision = build::revision(desired, pool, security, release);
    }
    planned.release.clone_from(release);
}

/// Returns the release of a cluster whose status names none, because an earlier operator wrote it
/// or it was lost. A template that differs from the spec marks the start of an upgrade.
fn infer_release(desired: &Desired, status: &CrdbClusterStatus, observed: &Observed) -> Release {
    let wanted = Release::of(&desired.spec);
    let of_template = |view: &SlotView| {
        let reference = if view.release.is_empty() { &view.image } else { &view.release };
        let (name, digest) = match reference.split_once('@') {
            Some((name, digest)) => (name, Some(digest.to_owned())),
            None => (reference.as_str(), None),
        };
        let reported = status.version.as_ref().map_or(&wanted.version, |it| &it.target);
        // A colon may also precede the port of a registry.
        let tagged = name.rsplit_once(':').filter(|(_, tag)| !tag.contains('/'));
        let (repository, version) = tagged.unwrap_or((name, reported));
        // The operator prefixes a name without a slash with its own registry.
        let is_prefixed = repository.rsplit('/').next() == Some(&wanted.repository);
        let repository =
            if view.release.is_empty() && is_prefixed { &wanted.repository } else { repository };
        Release { version: version.to_owned(), repository: repository.to_owned(), digest }
    };
    let mut releases = observed.slots.values().filter(|it| !it.image.is_empty()).map(of_template);
    let other = releases.find(|release| *release != wanted);
    other.unwrap_or_else(|| wanted.clone())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::validate::validate;

    /// A wrong result would restart every node when the operator is upgraded.
    #[test]
    fn the_release_is_inferred_from_the_templates_of_an_earlier_operator() {
        let digest = format!("sha256:{}", "0".repeat(64));
        let (pinned, pinned_release) = (format!("node@{digest}"), format!("node:v0.2.0@{digest}"));
        let cases = [
            (json!({}), "crdb-node:v0.2.0", "crdb-node:v0.2.0"),
            (json!({}), "example.com:5000/db/crdb-node:v0.2.0", "crdb-node:v0.2.0"),
            (
                json!({"repository": "example.com/node"}),
                "example.com/node:v0.2.0",
                "example.com/node:v0.2.0",
            ),
            (json!({"repository": "node", "digest": digest}), &pinned, &pinned_release),
            // The version was changed together with the operator.
            (json!({}), "example.com/crdb-node:v0.1.0", "crdb-node:v0.1.0"),
        ];
        for (declared, image, expected) in cases {
            let cluster = json!({
                "apiVersion": "crdb.dev/v1alpha1", "kind": "CrdbCluster",
                "metadata": {"name": "prod", "uid": "uid"},
                "spec": {
                    "version": "v0.2.0", "image": declared, "profile": "Dev",
                    "tls": {"mode": "Disabled"}, "pools": [{"name": "a", "nodes": 1}],
                },
            });
            let desired = validate(&serde_json::from_value(cluster).unwrap()).unwrap();
            let view = SlotView { image: image.to_owned(), ..SlotView::default() };
            let slots = [(SlotName::new("prod", "a", 1), view)].into();
            let observed = Observed { slots, ..Observed::default() };
            let found = infer_release(&desired, &CrdbClusterStatus::default(), &observed);
            assert_eq!(found.to_string(), expected, "{image}");
        }
    }
}
