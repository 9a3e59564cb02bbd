//! Aligns the plans that an `upgrade` command makes for several sites.

use std::collections::BTreeSet;

use crdb_api::CrdbCluster;
use crdb_api::v1alpha1::Release;
use serde_json::Value;

use super::outcome::Goal;
use super::plan::{no_upgrade, old_release, release_patch};
use crate::change::{Change, remove, set};
use crate::failure::Failure;
use crate::site_status::require_coordinator;

/// The parts of a change that depend on the other sites.
pub(super) struct JointPlan {
    goal: Goal,
    /// The operation that sets `retryRequest`. If one site needs it, all get it.
    retry: Option<Value>,
    /// The new and old release of each site's upgrade. A site on an old one needs no rollback.
    upgrades: Vec<(Release, Release)>,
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
        let is_at = |it: &Value, prefix: &str| {
            it.get("path").and_then(Value::as_str).is_some_and(|path| path.starts_with(prefix))
        };
        let changes_release =
            operations.clone().any(|it| is_at(&it, "/spec/version") || is_at(&it, "/spec/image"));
        // A failed canary stops only the sites that have its request.
        let requests = BTreeSet::from_iter(sites.clone().map(|it| &it.spec.upgrade.retry_request));
        let common = requests.last().filter(|_| changes_release && requests.len() > 1);
        let retry = operations.find(|it| is_at(it, "/spec/upgrade/retryRequest"));
        let retry = retry.or_else(|| common.map(|it| set("upgrade.retryRequest", it)));
        let rollbacks = Vec::from_iter(sites.clone().filter_map(|site| {
            let (new, old) = (Release::of(&site.spec), old_release(site)?);
            let patch = release_patch(&new, old);
            let rolls_back = !patch.is_empty() && plan(site).ok()?.operations.starts_with(&patch);
            rolls_back.then(|| (new, old.clone()))
        }));
        let is_withdrawn = |release: &Release| {
            sites.clone().any(|site| {
                let upgrade = site.status.as_ref().and_then(|it| it.upgrade.as_ref());
                let keeps_spec = plan(site).is_ok_and(|it| it.operations.is_empty());
                upgrade.is_some_and(|it| it.to == *release)
                    && keeps_spec
                    && Release::of(&site.spec) != *release
            }) || rollbacks.iter().any(|(new, _)| new == release)
        };
        if let Some((declared, _)) = rollbacks.iter().find(|(_, old)| is_withdrawn(old)) {
            return Err(already_returning(declared));
        }
        let rollback = rollbacks.into_iter().next();
        let upgrades = sites.filter_map(|it| it.status.as_ref()?.upgrade.as_ref());
        let upgrades = upgrades.filter(|it| it.from != it.to);
        let upgrades = upgrades.map(|it| (it.to.clone(), it.from.clone())).collect();
        Ok(Self { goal, retry, upgrades, rollback })
    }

    /// Returns the change of one site.
    pub(super) fn change(
        &self,
        cluster: &CrdbCluster,
        plan: impl Fn(&CrdbCluster) -> Result<Change, Failure>,
    ) -> Result<Change, Failure> {
        let own = Release::of(&cluster.spec);
        let is_old = self.upgrades.iter().any(|(new, old)| {
            // Each site may pull from a registry of its own.
            let differs_in_name = new.version != old.version || new.digest != old.digest;
            own == *old || differs_in_name && is_same_image(&own, old)
        });
        let rollback = self.rollback.as_ref().filter(|(new, _)| is_same_image(&own, new));
        let rollback = rollback.and_then(|(new, old)| {
            let repository = if own == *new { &old.repository } else { &own.repository };
            Some(Release { repository: repository.clone(), ..old.clone() }).filter(|it| *it != own)
        });
        let mut operations =
            rollback.as_ref().map(|it| release_patch(&own, it)).unwrap_or_default();
        // Here the rollback is another upgrade, which a pause would hold.
        let is_held = rollback.is_some() && cluster.spec.upgrade.paused;
        operations.extend(is_held.then(|| remove("upgrade.paused")));
        let mut change = match plan(cluster) {
            Err(failure) if (is_old || rollback.is_some()) && failure == no_upgrade() => {
                let warning = "it has completed the upgrade, so it is resumed for its rollback";
                let warnings = Vec::from_iter(is_held.then(|| warning.to_owned()));
                Change { operations, warnings, ..Change::default() }
            }
            Ok(_) if self.goal == Goal::Finalized && !cluster.is_coordinator() => Change::default(),
            planned => planned?,
        };
        change.operations.extend(self.retry.clone().filter(|it| !change.operations.contains(it)));
        Ok(change)
    }
}

/// Whether two releases differ at most in their repository.
fn is_same_image(a: &Release, b: &Release) -> bool {
    a.version == b.version && a.digest == b.digest
}

/// Refuses to roll a site back to a later version. A site that had completed an upgrade records its
/// rollback as another upgrade, which a repeated command would undo.
pub(super) fn check_rollback(cluster: &CrdbCluster) -> Result<(), Failure> {
    let numbers = |it: &Release| -> Vec<u64> {
        it.version.split(['v', '.', '-']).filter_map(|part| part.parse().ok()).take(3).collect()
    };
    // The spec decides, because the operator may not have seen the first command yet.
    let declared = Release::of(&cluster.spec);
    let is_returning = old_release(cluster).is_some_and(|old| numbers(&declared) < numbers(old));
    if is_returning && cluster.spec.multi_cluster.is_some() {
        return Err(already_returning(&declared));
    }
    Ok(())
}

fn already_returning(release: &Release) -> Failure {
    Failure::refused(format!("a site is already returning to {release}"))
        .hint("name the version that you want with 'kubectl crdb upgrade VERSION', and the same --contexts")
}

#[cfg(test)]
mod tests {
    use super::*;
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

        // Its operator has not seen the first rollback yet.
        let status = cluster.status.as_mut().unwrap();
        status.release = status.upgrade.take().map(|it| it.from);
        assert!(check_rollback(&cluster).is_err());
        // Digests have no order, so the other sites are evidence too.
        for spec in ["version: v0.1.0", "version: v0.2.0"] {
            let other = upgrading(spec, "Rolling");
            assert!(JointPlan::new(&[&other, &cluster], rollback, Goal::Upgraded).is_err());
        }
    }

    #[test]
    fn a_site_that_has_completed_the_upgrade_is_rolled_back_too() {
        let [stuck, mut done] = ["Rolling", ""].map(|phase| upgrading("version: v0.2.0", phase));
        done.status.as_mut().unwrap().release = Some(Release::of(&done.spec));
        let joint = JointPlan::new(&[&stuck, &done], rollback, Goal::Upgraded).unwrap();
        assert_eq!(joint.change(&done, rollback).unwrap().operations, [set("version", "v0.1.0")]);

        done.spec.image.repository = "mirror.example/crdb-node".to_owned();
        done.spec.upgrade.paused = true;
        done.status.as_mut().unwrap().release = Some(Release::of(&done.spec));
        let joint = JointPlan::new(&[&stuck, &done], rollback, Goal::Upgraded).unwrap();
        let expected = [set("version", "v0.1.0"), remove("upgrade.paused")];
        assert_eq!(joint.change(&done, rollback).unwrap().operations, expected);
    }

    #[test]
    fn a_new_release_gives_all_sites_one_retry_request() {
        let (us, mut eu) = (site("us"), site("eu"));
        eu.spec.upgrade.retry_request = "1".to_owned();
        for (field, aligns) in [("version", true), ("upgrade.paused", false)] {
            let plan = |_: &_| Ok(Change { operations: vec![set(field, "")], ..Change::default() });
            let joint = JointPlan::new(&[&us, &eu], plan, Goal::Upgraded).unwrap();
            let operations = joint.change(&us, plan).unwrap().operations;
            assert_eq!(operations.contains(&set("upgrade.retryRequest", "1")), aligns);
        }
    }
}
