//! The rules that make the upgrades of the sites one upgrade.
//!
//! Invariants:
//! 1. One canary runs at a time, under the disruption lease, which its rollback may need. A paused
//!    upgrade releases the lease, and the canary in its site's record holds the others up.
//! 2. The coordinator finalizes under the lease, so no site restarts a node for a rollback then.

use crdb_api::v1alpha1::{Release, UpgradePhase as Phase, UpgradeStatus};

use crate::Limits;
use crate::observed::Observed;
use crate::plan::Plan;
use crate::planner::gate;
use crate::sites::{FailedRelease, ReleaseRecord};
use crate::validate::Desired;

/// The start of the message of an upgrade that is refused for another site's canary.
const FAILED_ELSEWHERE: &str = "the release has failed at site";

/// The effect of the other sites on an upgrade that has no canary here yet.
pub(in crate::planner) enum PeerVerdict {
    /// The release needs no further canary.
    Proven,
    /// The upgrade must wait, as the text says.
    Wait(String),
    /// The release is refused, for this reason.
    Failed(String),
}

/// Returns the releases of this site for its record.
pub(super) fn record(desired: &Desired, plan: &Plan, stored: &ReleaseRecord) -> ReleaseRecord {
    let mut record = ReleaseRecord {
        versions: plan.slots.iter().map(|it| it.release.version.clone()).collect(),
        // It outlasts the upgrade, for sites that ask for the release later.
        failed: stored.failed.clone(),
        ..ReleaseRecord::default()
    };
    // A release that was rolled back needs a new canary.
    if plan.slots.iter().any(|it| it.release.to_string() == stored.proven) {
        record.proven.clone_from(&stored.proven);
    }
    let Some(upgrade) = &plan.upgrade.status else {
        return ReleaseRecord { upgraded_at: Some(0), ..record };
    };
    let release = upgrade.to.to_string();
    if matches!(upgrade.phase, Phase::Rolling | Phase::AwaitingFinalize)
        && upgrade.from != upgrade.to
    {
        record.proven.clone_from(&release);
    }
    match (upgrade.phase, upgrade.failure.clone()) {
        (Phase::RollingBack | Phase::RolledBack, Some(message)) => {
            let retry_request = upgrade.retry_request.clone();
            record.failed = Some(FailedRelease { release, retry_request, message });
        }
        (Phase::Canary, _) if plan.slots.iter().any(|it| it.release == upgrade.to) => {
            record.canary = Some(release);
        }
        (Phase::AwaitingFinalize | Phase::Finalizing, _) => {
            let agrees = Release::of(&desired.spec) == upgrade.to && !desired.spec.upgrade.paused;
            record.upgraded_at = agrees.then(|| upgrade.phase_time.0.as_second());
        }
        _ => {}
    }
    record
}

/// Requests the lease for a canary that may still have to be rolled back.
pub(super) fn hold_lease_for_canary(desired: &Desired, observed: &Observed, plan: &mut Plan) {
    let Some(upgrade) = &plan.upgrade.status else { return };
    let mut pods = observed.slots.values().filter_map(|it| it.pod.as_ref());
    // A rollback waits for a slow node of another site, whose cure may need the lease.
    let can_roll_back = gate::remote_slowness(observed).is_none();
    if (upgrade.phase == Phase::Canary || upgrade.phase == Phase::RollingBack && can_roll_back)
        && !desired.spec.upgrade.paused
        && pods.any(|pod| plan.upgrade.runs(&pod.release, &upgrade.to))
    {
        plan.sites.lease_request.get_or_insert_with(|| format!("try {}", upgrade.to.version));
    }
}

/// Judges an upgrade by the records of the other sites. With `None` this site runs the canary.
pub(in crate::planner) fn verdict(
    observed: &Observed,
    upgrade: &UpgradeStatus,
) -> Option<PeerVerdict> {
    let peers = || observed.peer_sites().map(|(name, record)| (name, &record.body.release));
    let is_third = |it: &&String| ![&upgrade.from.version, &upgrade.to.version].contains(it);
    if let Some((name, third)) =
        peers().find_map(|(name, it)| Some((name, it.versions.iter().find(is_third)?)))
    {
        return Some(PeerVerdict::Wait(format!(
            "site {name} runs {third}, and at most two versions may run: bring all sites to one first"
        )));
    }
    if let Some((name, _)) = peers().find(|(_, it)| it.canary.is_some()) {
        return Some(PeerVerdict::Wait(format!("waiting for the canary at site {name}")));
    }
    let release = upgrade.to.to_string();
    if peers().any(|(_, it)| it.proven == release) {
        return Some(PeerVerdict::Proven);
    }
    // The site's own failure counts too, or it would try again while the others refuse.
    let own = observed.sites.records.as_ref()?.sites.get_key_value(&observed.sites.scope.site);
    peers().chain(own.map(|(name, it)| (name, &it.body.release))).find_map(|(name, it)| {
        let failed = it.failed.as_ref()?;
        (failed.release == release && failed.retry_request == upgrade.retry_request)
            .then(|| PeerVerdict::Failed(format!("{FAILED_ELSEWHERE} {name}: {}", failed.message)))
    })
}

/// Whether an upgrade was refused for another site's canary, and a later one has passed.
pub(in crate::planner) fn is_refusal_outdated(
    observed: &Observed,
    upgrade: &UpgradeStatus,
) -> bool {
    upgrade.failure.as_ref().is_some_and(|it| it.starts_with(FAILED_ELSEWHERE))
        && matches!(verdict(observed, upgrade), Some(PeerVerdict::Proven))
}

/// Returns the time since which all sites run the new version, or a site that does not. One
/// without a heartbeat may have been asked to roll back.
pub(in crate::planner) fn upgraded_since<'a>(
    observed: &'a Observed,
    upgrade: &UpgradeStatus,
    limits: &Limits,
) -> Result<i64, &'a String> {
    observed.peer_sites().try_fold(upgrade.phase_time.0.as_second(), |since, (name, record)| {
        let release = &record.body.release;
        let runs = release.versions.iter().all(|it| *it == upgrade.to.version);
        let is_ready = runs && record.age < limits.site_silence();
        release.upgraded_at.filter(|_| is_ready).map(|time| since.max(time)).ok_or(name)
    })
}
