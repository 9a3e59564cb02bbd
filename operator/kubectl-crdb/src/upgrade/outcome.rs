//! The meaning of a status for an `upgrade` command that waits.

use crdb_api::v1alpha1::{OperationType, Release, UpgradePhase, UpgradeStatus};
use crdb_api::{CrdbClusterSpec, CrdbClusterStatus};

use super::report;
use crate::failure::Failure;
use crate::progress::Progress;

/// The state that a command waits for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Goal {
    /// The operator has seen the pause.
    Paused,
    /// All nodes run the release, which may await its finalization.
    Upgraded,
    /// All nodes run the release, and no upgrade is left.
    Finalized,
}

/// Returns the progress towards `release`, which the spec declared when the command began to wait.
pub(super) fn progress(
    spec: &CrdbClusterSpec,
    status: &CrdbClusterStatus,
    release: &Release,
    goal: Goal,
) -> Progress {
    let mut lines = report::details(spec, status);
    if goal == Goal::Paused {
        return Progress { lines, result: Some(Ok(())) };
    }
    let declared = Release::of(spec);
    if declared != *release {
        let text = format!("the spec was changed to {declared} while this command waited");
        return Progress::failed(Failure::new(text));
    }
    let restart = status.operation.as_ref().filter(|it| it.type_ == OperationType::RestartPod);
    let result = match (&status.upgrade, restart) {
        (Some(upgrade), _) => result(spec, upgrade, release, goal),
        // The record of a rollback ends before its last pod is back.
        (None, Some(restart)) => {
            lines.push(format!("waiting for the pod of {}", restart.slot));
            None
        }
        (None, None) if status.release.as_ref() == Some(release) => {
            return Progress::done(&match &spec.multi_cluster {
                Some(sites) => format!("all nodes of site {} run {release}", sites.site),
                None => format!("all nodes run {release}, and no upgrade is pending"),
            });
        }
        (None, None) => {
            lines.push("waiting for the operator".to_owned());
            None
        }
    };
    Progress { lines, result }
}

fn result(
    spec: &CrdbClusterSpec,
    upgrade: &UpgradeStatus,
    release: &Release,
    goal: Goal,
) -> Option<Result<(), Failure>> {
    let UpgradeStatus { from, to, phase, .. } = upgrade;
    if to != release {
        // A rollback ends with the removal of the record, unless the finalization came first.
        return (from == release && *phase == UpgradePhase::Finalizing).then(|| {
            let text = format!("too late: the upgrade to {to} is being finalized");
            Err(Failure::refused(text).hint(format!("set the spec to {to} again")))
        });
    }
    // The failure of an earlier attempt stays until the operator begins the retry.
    let is_current = upgrade.retry_request == spec.upgrade.retry_request;
    let failure = upgrade.failure.as_ref().unwrap_or(&upgrade.message);
    let hint = "'kubectl crdb upgrade resume' tries again; \
                'kubectl crdb upgrade rollback' restores the spec";
    let flags = spec.multi_cluster.as_ref().map(|_| "; pass --contexts with all sites");
    let hint = format!("{hint}{}", flags.unwrap_or_default());
    match phase {
        UpgradePhase::AwaitingFinalize if goal == Goal::Upgraded => Some(Ok(())),
        UpgradePhase::Refused if is_current => {
            let text = format!("the upgrade to {to} was refused, and no node changed: {failure}");
            Some(Err(Failure::refused(text).hint(hint)))
        }
        UpgradePhase::RolledBack if is_current => {
            let text = format!("the upgrade to {to} failed and was rolled back: {failure}");
            Some(Err(Failure::new(text).hint(hint)))
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::change::tests::exit_code;
    use crate::upgrade::tests::upgrading;

    const NEW: &str = "version: v0.2.0";

    fn code(spec: &str, phase: &str, version: &str, goal: Goal) -> Option<u8> {
        let cluster = upgrading(spec, phase);
        let release = Release { version: version.to_owned(), ..Release::of(&cluster.spec) };
        exit_code(progress(&cluster.spec, &cluster.status.unwrap(), &release, goal))
    }

    #[test]
    fn each_phase_has_its_exit_code() {
        for (phase, upgraded, finalized) in [
            ("", None, None),
            ("Preflight", None, None),
            ("Canary", None, None),
            ("Rolling", None, None),
            ("AwaitingFinalize", Some(0), None),
            ("Finalizing", None, None),
            ("Refused, failure: why", Some(3), Some(3)),
            ("RollingBack, failure: why", None, None),
            ("RolledBack, failure: why", Some(1), Some(1)),
        ] {
            assert_eq!(code(NEW, phase, "v0.2.0", Goal::Upgraded), upgraded, "{phase}");
            assert_eq!(code(NEW, phase, "v0.2.0", Goal::Finalized), finalized, "{phase}");
            assert_eq!(code(NEW, phase, "v0.2.0", Goal::Paused), Some(0), "{phase}");
        }
    }

    #[test]
    fn the_failure_of_an_earlier_attempt_is_ignored() {
        let retried = "version: v0.2.0, upgrade: {retryRequest: b}";
        assert_eq!(code(retried, "Refused, retryRequest: a", "v0.2.0", Goal::Upgraded), None);
        assert_eq!(code(retried, "Refused, retryRequest: b", "v0.2.0", Goal::Upgraded), Some(3));
        assert_eq!(code("version: v0.3.0", "RolledBack", "v0.3.0", Goal::Upgraded), None);
    }

    #[test]
    fn a_rollback_waits_for_its_last_pod() {
        let cluster = upgrading("", "");
        let mut status = cluster.status.unwrap();
        let restart = "{type: RestartPod, slot: prod-a-1, startTime: '2026-01-01T00:00:00Z'}";
        status.operation = serde_yaml::from_str(restart).unwrap();
        let release = Release::of(&cluster.spec);
        assert_eq!(exit_code(progress(&cluster.spec, &status, &release, Goal::Upgraded)), None);
    }

    #[test]
    fn a_rollback_ends_with_the_record_and_fails_the_upgrade_that_waits() {
        for phase in ["AwaitingFinalize", "RollingBack", "RolledBack", "Refused"] {
            assert_eq!(code("", phase, "v0.1.0", Goal::Upgraded), None, "{phase}");
        }
        assert_eq!(code("", "", "v0.1.0", Goal::Upgraded), Some(0));
        assert_eq!(code("", "Finalizing", "v0.1.0", Goal::Upgraded), Some(3));
        assert_eq!(code("", "RollingBack", "v0.2.0", Goal::Upgraded), Some(1));
    }
}
