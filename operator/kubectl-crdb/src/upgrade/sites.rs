//! Aligns the plans that an `upgrade` command makes for several sites.

use crdb_api::CrdbCluster;
use serde_json::Value;

use super::outcome::Goal;
use super::plan::no_upgrade;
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
        let upgrades = sites.filter_map(|it| it.status.as_ref()?.upgrade.as_ref());
        let old_versions =
            upgrades.filter(|it| it.from != it.to).map(|it| it.from.version.clone()).collect();
        Ok(Self { goal, retry, old_versions })
    }

    /// Returns the change of one site.
    pub(super) fn change(
        &self,
        cluster: &CrdbCluster,
        plan: impl Fn(&CrdbCluster) -> Result<Change, Failure>,
    ) -> Result<Change, Failure> {
        let is_old = self.old_versions.contains(&cluster.spec.version);
        let mut change = match plan(cluster) {
            Err(failure) if is_old && failure == no_upgrade() => Change::default(),
            Ok(_) if self.goal == Goal::Finalized && !cluster.is_coordinator() => Change::default(),
            planned => planned?,
        };
        change.operations.extend(self.retry.clone().filter(|it| !change.operations.contains(it)));
        Ok(change)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::change::set;
    use crate::site_status::tests::site;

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
}
