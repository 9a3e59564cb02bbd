//! Aligns the plans that an `upgrade` command makes for several sites.

use crdb_api::CrdbCluster;
use crdb_api::v1alpha1::Release;
use serde_json::Value;

use super::outcome::Goal;
use super::plan::{no_upgrade, release_patch};
use crate::change::Change;
use crate::failure::Failure;
use crate::site_status::require_coordinator;

/// The parts of a change that depend on the other sites.
pub(super) struct JointPlan {
    goal: Goal,
    /// The operation that sets `retryRequest`. If one site needs it, all get it.
    retry: Option<Value>,
    /// The versions from which other sites upgrade. A site that runs one needs no rollback.
    old_versions: Vec<String>,
    /// The new and old release of another site's rollback. A site that has completed an upgrade
    /// without a new cluster version has no record of it.
    rollback: Option<(Release, Release)>,
}

impl JointPlan {
    pub(super) fn new(
        clusters: &[&CrdbCluster],
        plan: impl Fn(&CrdbCluster) -> Result<Change, Failure>,
        goal: Goal,
    ) -> Result<Self, Failure> {
        if goal == Goal::Finalized && !clusters.iter().any(|it| it.is_coordinator()) {
            clusters.iter().try_for_each(|it| require_coordinator(it, "finalizes an upgrade"))?;
        }
        let sites = clusters.iter().filter(|_| clusters.len() > 1);
        let mut operations =
            sites.clone().filter_map(|it| plan(it).ok()).flat_map(|it| it.operations);
        let retry = operations
            .find(|it| it.get("path").is_some_and(|path| path == "/spec/upgrade/retryRequest"));
        let rollback = sites.clone().find_map(|site| {
            let upgrade = site.status.as_ref()?.upgrade.as_ref()?;
            let patch = release_patch(&upgrade.to, &upgrade.from);
            let rolls_back = !patch.is_empty() && plan(site).ok()?.operations.starts_with(&patch);
            rolls_back.then(|| (upgrade.to.clone(), upgrade.from.clone()))
        });
        let upgrades = sites.filter_map(|it| it.status.as_ref()?.upgrade.as_ref());
        let old_versions =
            upgrades.filter(|it| it.from != it.to).map(|it| it.from.version.clone()).collect();
        Ok(Self { goal, retry, old_versions, rollback })
    }

    /// Returns the change of one site.
    pub(super) fn change(
        &self,
        cluster: &CrdbCluster,
        plan: impl Fn(&CrdbCluster) -> Result<Change, Failure>,
    ) -> Result<Change, Failure> {
        let is_old = self.old_versions.contains(&cluster.spec.version);
        let rollback = self.rollback.as_ref().filter(|(new, _)| *new == Release::of(&cluster.spec));
        let operations = rollback.map(|(new, old)| release_patch(new, old)).unwrap_or_default();
        let mut change = match plan(cluster) {
            Err(failure) if (is_old || rollback.is_some()) && failure == no_upgrade() => {
                Change { operations, ..Change::default() }
            }
            Ok(_) if self.goal == Goal::Finalized && !cluster.is_coordinator() => Change::default(),
            planned => planned?,
        };
        change.operations.extend(self.retry.clone().filter(|it| !change.operations.contains(it)));
        Ok(change)
    }
}

/// Refuses to roll a site back to a later version. A site that had completed an upgrade records its
/// rollback as another upgrade, which a repeated command would undo.
pub(super) fn check_rollback(cluster: &CrdbCluster) -> Result<(), Failure> {
    let numbers = |it: &Release| -> Vec<u64> {
        it.version.split(['v', '.', '-']).filter_map(|part| part.parse().ok()).take(3).collect()
    };
    let upgrade = cluster.status.as_ref().and_then(|it| it.upgrade.as_ref());
    match upgrade.filter(|it| numbers(&it.to) < numbers(&it.from)) {
        Some(it) if cluster.spec.multi_cluster.is_some() => {
            Err(Failure::refused(format!("it is already returning to {}", it.to))
                .hint("name the version that you want with 'kubectl crdb upgrade VERSION'"))
        }
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::change::set;
    use crate::site_status::tests::site;
    use crate::upgrade::plan::rollback;
    use crate::upgrade::tests::upgrading;

    #[test]
    fn all_sites_retry_and_only_the_coordinator_finalizes() {
        let (us, eu) = (site("us"), site("eu"));
        let plan = |it: &CrdbCluster| {
            let retry = it.is_coordinator().then(|| set("upgrade.retryRequest", "now"));
            Ok(Change { operations: Vec::from_iter(retry), ..Change::default() })
        };
        let joint = JointPlan::new(&[&us, &eu], plan, Goal::Upgraded).unwrap();
        assert_eq!(joint.change(&eu, plan), joint.change(&us, plan));
        assert!(JointPlan::new(&[&eu], plan, Goal::Finalized).is_err());
    }

    #[test]
    fn a_repeated_rollback_does_not_return_to_the_withdrawn_release() {
        let mut cluster = upgrading("version: v0.1.0", "Canary");
        cluster.spec.multi_cluster = site("us").spec.multi_cluster;
        assert!(check_rollback(&cluster).is_ok());
        let upgrade = cluster.status.as_mut().unwrap().upgrade.as_mut().unwrap();
        std::mem::swap(&mut upgrade.from, &mut upgrade.to);
        assert!(check_rollback(&cluster).is_err());
    }

    #[test]
    fn a_site_that_has_completed_the_upgrade_is_rolled_back_too() {
        let [stuck, mut done] = ["Rolling", ""].map(|phase| upgrading("version: v0.2.0", phase));
        done.status.as_mut().unwrap().release = Some(Release::of(&done.spec));
        let joint = JointPlan::new(&[&stuck, &done], rollback, Goal::Upgraded).unwrap();
        assert_eq!(joint.change(&done, rollback).unwrap().operations, [set("version", "v0.1.0")]);
    }
}
