//! Advances an upgrade through its phases, and chooses the next slot to get the new release.
//!
//! ```text
//! Preflight -> Canary -> Rolling -> AwaitingFinalize -> Finalizing -> done
//!     |           |         |              |
//!  Refused        +---------+--------------+-> RollingBack -> done, or RolledBack after a failure
//! ```
//!
//! This stage changes only templates; [`super::restart`] and [`super::repair`] replace the pods.
//!
//! Invariants:
//! 1. A reconcile acts on the stored phase, or changes the phase, never both. So a crash cannot
//!    undo a decision that had an effect.
//! 2. A slot gets the new release only when its node may be restarted at once, or is broken anyway.
//! 3. A rollback never begins once `Finalizing` is stored or the cluster version has risen.
//! 4. Nodes do not finalize by themselves: their templates forbid it while an upgrade is recorded.

use crdb_api::names::SlotName;
use crdb_api::v1alpha1::{
    CrdbBackup, CrdbBackupSpec, CrdbClusterStatus, JobPhase, Release, UpgradePhase as Phase,
    UpgradeStatus,
};
use crdb_settings::Version;
use sha2::{Digest as _, Sha256};

use super::canary::{Verdict, crash, judge};
use super::gate;
use super::release::set_release;
use super::restart::{PAUSED, restart_blocker};
use super::sites::releases::{self, PeerVerdict};
use crate::Limits;
use crate::backup::summary;
use crate::observed::{
    ImageCheck, Lookup, NodeResponse, Observed, PodFailureKind, PodView, time_of,
};
use crate::plan::{Plan, PlannedSlot, PreflightPod};
use crate::validate::Desired;

/// The cluster setting with which users hold the finalization.
const HOLD: &str = "cluster.preserve_downgrade_option";

/// The decision of one reconcile about an upgrade.
enum Decision {
    /// Stays in the phase, for the given reason.
    Wait(String),
    /// Gives slots the new release.
    Upgrade(Vec<SlotName>),
    /// Keeps the preflight pod.
    Check(String),
    /// Keeps the preflight pod, and creates the backup.
    BackUp(Box<CrdbBackup>),
    /// Postpones a finalization that is due, until the given event.
    FinalizeOnce(String),
    /// Enters the phase Finalizing.
    BeginFinalize,
    /// Asks the database to finalize.
    Finalize,
    Enter(Phase),
    /// Enters a phase because of a failure.
    Fail(Phase, String),
    /// Ends the upgrade with all nodes at this release.
    End(Release),
}

/// The inputs of a [`Decision`].
struct UpgradePlanner<'a> {
    desired: &'a Desired,
    observed: &'a Observed,
    plan: &'a Plan,
    limits: &'a Limits,
    upgrade: &'a UpgradeStatus,
    /// The active cluster version, as last known.
    active: Option<Version>,
}

/// Starts, advances or ends the upgrade.
pub(super) fn plan_upgrade(
    desired: &Desired,
    status: &CrdbClusterStatus,
    observed: &Observed,
    limits: &Limits,
    plan: &mut Plan,
) {
    let reported = status.version.as_ref().and_then(|version| version.active.as_ref());
    // A node of 0.1-4 reports a build tag instead. It cannot run any later cluster version.
    let active =
        observed.view().and_then(|view| view.active_version.parse().ok().or(view.newest_version));
    let active: Option<Version> = active.or_else(|| reported?.parse().ok());
    let Some(mut upgrade) = plan.upgrade.status.take() else {
        plan.upgrade.status = start(desired, observed, plan, active);
        return;
    };
    let planner = UpgradePlanner { desired, observed, plan, limits, upgrade: &upgrade, active };
    let decision = planner.decide();
    upgrade.upgraded_nodes =
        count(plan.slots.iter().filter(|it| planner.upgraded_pod(it).is_some()));
    upgrade.total_nodes = count(plan.slots.iter());
    let enter = |upgrade: &mut UpgradeStatus, phase| {
        (upgrade.phase, upgrade.phase_time) = (phase, time_of(observed.now));
        first_message(phase).to_owned()
    };
    upgrade.message = match with_lease(decision, observed, plan) {
        Decision::Wait(text) => text,
        Decision::Upgrade(slots) => {
            for planned in plan.slots.iter_mut().filter(|it| slots.contains(&it.slot)) {
                set_release(desired, plan.security, planned, &upgrade.to);
            }
            let names: Vec<String> = slots.iter().map(ToString::to_string).collect();
            format!("upgrading {}", names.join(", "))
        }
        Decision::Check(text) => {
            plan.upgrade.preflight = Some(preflight_pod(desired, observed, &upgrade));
            text
        }
        Decision::BackUp(backup) => {
            plan.upgrade.preflight = Some(preflight_pod(desired, observed, &upgrade));
            plan.upgrade.backup = Some(backup);
            "starting a backup".to_owned()
        }
        Decision::FinalizeOnce(event) => {
            plan.upgrade.is_finalization_gated = true;
            format!("all nodes are upgraded; finalizing once {event}")
        }
        Decision::Finalize => {
            plan.upgrade.finalizes = true;
            first_message(Phase::Finalizing).to_owned()
        }
        Decision::BeginFinalize => enter(&mut upgrade, Phase::Finalizing),
        Decision::Enter(phase) => enter(&mut upgrade, phase),
        Decision::Fail(phase, why) => {
            upgrade.failure = Some(why);
            enter(&mut upgrade, phase)
        }
        Decision::End(release) => {
            plan.upgrade.release = release;
            plan.upgrade.status = start(desired, observed, plan, active);
            return;
        }
    };
    plan.upgrade.status = Some(upgrade);
}

/// Requests the disruption lease for a decision that needs it, and postpones that until it is held.
fn with_lease(decision: Decision, observed: &Observed, plan: &mut Plan) -> Decision {
    let purpose = match &decision {
        Decision::Upgrade(slots) => {
            slots.iter().find(|it| !is_broken(observed, it)).map(|it| format!("upgrade {it}"))
        }
        Decision::BeginFinalize | Decision::Finalize => Some("finalize the upgrade".to_owned()),
        _ => None,
    };
    match (purpose.and_then(|it| plan.sites.request_lease(it)), decision) {
        (Some(until), Decision::Upgrade(_)) => Decision::Wait(format!("waiting until {until}")),
        (Some(until), Decision::BeginFinalize) => Decision::FinalizeOnce(until),
        (_, decision) => decision,
    }
}

/// Returns the record of a new upgrade: to the spec's release, or else to a cluster version that
/// the running binaries support but that nobody has finalized.
fn start(
    desired: &Desired,
    observed: &Observed,
    plan: &Plan,
    active: Option<Version>,
) -> Option<UpgradeStatus> {
    let (from, to) = (plan.upgrade.release.clone(), Release::of(&desired.spec));
    let is_unfinalized = observed.unresponsive_slots(&desired.name).is_empty()
        && active.is_some_and(|active| supported_version(observed) > Some(active));
    let phase = if from == to { Phase::AwaitingFinalize } else { Phase::Preflight };
    // Adopted nodes first report their cluster version, unless they cannot run their release.
    let is_starting = active.is_none()
        && observed.view().is_none()
        && !observed.slots.keys().any(|slot| is_broken(observed, slot));
    (plan.initialized && !is_starting && (from != to || is_unfinalized)).then(|| UpgradeStatus {
        id: format!("{}-{}", to.version, observed.now),
        phase,
        phase_time: time_of(observed.now),
        upgraded_nodes: if from == to { count(plan.slots.iter()) } else { 0 },
        total_nodes: count(plan.slots.iter()),
        from,
        to,
        cluster_version: active.map(|version| version.to_string()).unwrap_or_default(),
        retry_request: desired.spec.upgrade.retry_request.clone(),
        message: first_message(phase).to_owned(),
        failure: None,
    })
}

/// Whether the node of a slot cannot start, which another release may cure.
fn is_broken(observed: &Observed, slot: &SlotName) -> bool {
    use PodFailureKind::{ContainerConfig, CrashLoop, ImagePull, OutOfMemory};
    let failure = observed.pod(slot).and_then(|pod| pod.failure.as_ref());
    failure
        .is_some_and(|it| matches!(it.kind, ContainerConfig | CrashLoop | ImagePull | OutOfMemory))
        && observed.responses.get(slot).and_then(NodeResponse::view).is_none()
}

fn first_message(phase: Phase) -> &'static str {
    match phase {
        Phase::Preflight => "checking the image",
        Phase::Refused | Phase::RolledBack => {
            "all nodes run the old version: change spec.version, or try again with kubectl crdb \
             upgrade resume"
        }
        Phase::Canary => "the image passed the preflight check",
        Phase::Rolling => "the canary is healthy",
        Phase::AwaitingFinalize => "all nodes are upgraded",
        Phase::Finalizing => "raising the cluster version",
        Phase::RollingBack => "returning to the old version",
    }
}

/// Returns the newest cluster version that all responding binaries support.
fn supported_version(observed: &Observed) -> Option<Version> {
    observed
        .responses
        .values()
        .filter_map(NodeResponse::view)
        .map(|view| view.newest_version)
        .min()?
}

/// Returns a suffix for object names that differs for each attempt at an upgrade.
fn attempt(upgrade: &UpgradeStatus) -> String {
    let digest = Sha256::digest(format!("{} {} {}", upgrade.id, upgrade.to, upgrade.retry_request));
    hex::encode(digest.get(..4).unwrap_or_default())
}

fn preflight_pod_name(desired: &Desired, upgrade: &UpgradeStatus) -> String {
    format!("{}-preflight-{}", desired.name, attempt(upgrade))
}

fn preflight_pod(desired: &Desired, observed: &Observed, upgrade: &UpgradeStatus) -> PreflightPod {
    let name = preflight_pod_name(desired, upgrade);
    let exists = observed.image_checks.contains_key(&name);
    PreflightPod { name, release: upgrade.to.clone(), exists }
}

/// Returns the name of the CrdbBackup that precedes an upgrade of a cluster.
pub fn upgrade_backup_name(cluster: &str, upgrade: &UpgradeStatus) -> String {
    format!("{cluster}-upgrade-{}", attempt(upgrade))
}

fn count<T>(items: impl Iterator<Item = T>) -> u32 {
    u32::try_from(items.count()).unwrap_or(u32::MAX)
}

impl UpgradePlanner<'_> {
    fn decide(&self) -> Decision {
        let (upgrade, wanted) = (self.upgrade, Release::of(&self.desired.spec));
        let is_withdrawn = wanted != upgrade.to;
        let is_retried = self.desired.spec.upgrade.retry_request != upgrade.retry_request
            || releases::is_refusal_outdated(self.observed, upgrade);
        match upgrade.phase {
            Phase::Finalizing => self.finalizing(),
            _ if self.was_finalized_by_hand() => Decision::Enter(Phase::Finalizing),
            Phase::RollingBack => self.rolling_back(is_withdrawn),
            Phase::Refused | Phase::RolledBack if !is_withdrawn && !is_retried => {
                Decision::Wait(upgrade.message.clone())
            }
            Phase::Refused | Phase::RolledBack => Decision::End(upgrade.from.clone()),
            // A further upgrade starts from the running release, at the old cluster version.
            Phase::AwaitingFinalize if is_withdrawn && wanted != upgrade.from => {
                Decision::End(upgrade.to.clone())
            }
            _ if is_withdrawn => Decision::Enter(Phase::RollingBack),
            Phase::Preflight => self.preflight(),
            Phase::Canary => self.canary(),
            Phase::Rolling => self.rolling(),
            Phase::AwaitingFinalize => self.awaiting_finalize(),
        }
    }

    /// Returns the pod of a slot if it has the new release.
    fn upgraded_pod(&self, planned: &PlannedSlot) -> Option<&PodView> {
        let pod = self.observed.pod(&planned.slot);
        pod.filter(|pod| self.plan.upgrade.runs(&pod.release, &self.upgrade.to))
    }

    /// Returns the slots that are not being decommissioned, zone by zone.
    fn staying(&self) -> Vec<&PlannedSlot> {
        let slots = self.plan.slots.iter().filter(|it| !self.plan.should_decommission(&it.slot));
        let mut slots: Vec<_> = slots.collect();
        slots.sort_by_key(|it| {
            self.desired.pool(&it.slot.pool).map(|pool| (&pool.region, &pool.zone))
        });
        slots
    }

    /// Whether the cluster version has risen while no node of the old release was running.
    fn was_finalized_by_hand(&self) -> bool {
        let before: Option<Version> = self.upgrade.cluster_version.parse().ok();
        let mut slots = self.plan.slots.iter();
        let runs_old = |it: &PlannedSlot| {
            self.upgraded_pod(it).is_none()
                && self.observed.pod(&it.slot).is_some_and(|pod| pod.ready)
        };
        let may_be_upgraded = matches!(
            self.upgrade.phase,
            Phase::Rolling | Phase::AwaitingFinalize | Phase::RollingBack
        );
        may_be_upgraded && before.is_some() && self.active > before && !slots.any(runs_old)
    }

    fn preflight(&self) -> Decision {
        let (spec, image) = (&self.desired.spec, self.upgrade.to.image_reference());
        let refuse = |why| Decision::Fail(Phase::Refused, why);
        if let Some(pool) =
            spec.pools.iter().find(|it| it.nodes > 0 && spec.storage_of(it).ephemeral)
        {
            let name = &pool.name;
            return refuse(format!(
                "pool {name} has ephemeral storage, so a restart loses its data"
            ));
        }
        let timeout = spec.upgrade.canary.unwrap_or_default().ready_timeout_seconds;
        match self.observed.image_checks.get(&preflight_pod_name(self.desired, self.upgrade)) {
            None => Decision::Check(format!("checking the image {image}")),
            Some(ImageCheck::Pending { created, reason }) => {
                let why = reason.as_ref().map(|text| format!(": {text}")).unwrap_or_default();
                match self.observed.now - created >= i64::from(timeout) {
                    true => {
                        refuse(format!("the image {image} did not run within {timeout} s{why}"))
                    }
                    false => Decision::Check(format!("checking the image {image}{why}")),
                }
            }
            Some(ImageCheck::Failed(why)) => {
                refuse(format!("the image {image} does not start: {why}"))
            }
            Some(ImageCheck::Passed { oldest, newest }) => match self.active {
                Some(active) if active > *newest => refuse(format!(
                    "the cluster is finalized at version {active}, and {image} supports only up to \
                     {newest}: a downgrade is not possible"
                )),
                Some(active) if active < *oldest => refuse(format!(
                    "the cluster is at version {active}, and {image} upgrades only from {oldest}: \
                     upgrade to a release in between first, and finalize it"
                )),
                _ => self.backup(),
            },
        }
    }

    /// Ends the preflight phase once the backup that the spec asks for, if any, has succeeded.
    fn backup(&self) -> Decision {
        let Some(wanted) = &self.desired.spec.upgrade.backup else {
            return Decision::Enter(Phase::Canary);
        };
        let cluster = &self.desired.name;
        let name = upgrade_backup_name(cluster, self.upgrade);
        let refuse = |why| Decision::Fail(Phase::Refused, format!("the backup {name} {why}"));
        let job = match &self.observed.upgrade_backup {
            Lookup::Found(backup) => backup.status.clone().unwrap_or_default(),
            Lookup::Failed(why) => {
                return Decision::Check(format!("waiting for the backup {name}: {why}"));
            }
            Lookup::Missing => {
                let full = CrdbBackupSpec::full(cluster, wanted.storage.clone());
                let spec = CrdbBackupSpec { deadline_seconds: wanted.deadline_seconds, ..full };
                // It has no owner, because it must outlast the cluster.
                return Decision::BackUp(Box::new(CrdbBackup::new(&name, spec)));
            }
        };
        match job.phase {
            JobPhase::Succeeded if job.cluster_id == self.plan.cluster_id => {
                Decision::Enter(Phase::Canary)
            }
            JobPhase::Succeeded => refuse("is that of another cluster".to_owned()),
            JobPhase::Failed => refuse(format!("failed: {}", job.message)),
            JobPhase::Pending | JobPhase::Running => {
                Decision::Check(format!("waiting for the backup {name}: {}", summary(&job)))
            }
        }
    }

    fn canary(&self) -> Decision {
        // A node that is to be decommissioned cannot serve as the canary, but it has to run.
        let leaving = self.plan.slots.iter().filter(|it| self.plan.should_decommission(&it.slot));
        let mut crashes = leaving.filter_map(|it| crash(&it.slot, self.upgraded_pod(it)?));
        if let Some(why) = crashes.next() {
            return Decision::Fail(Phase::RollingBack, why);
        }
        let staying = self.staying();
        let mut canaries = staying.iter().filter(|it| it.release == self.upgrade.to).peekable();
        if canaries.peek().is_none() {
            let is_repair = staying.iter().any(|it| is_broken(self.observed, &it.slot));
            return match releases::verdict(self.observed, self.upgrade).filter(|_| !is_repair) {
                Some(PeerVerdict::Proven) => Decision::Enter(Phase::Rolling),
                Some(PeerVerdict::Wait(text)) => Decision::Wait(text),
                Some(PeerVerdict::Failed(why)) => Decision::Fail(Phase::Refused, why),
                None => self.upgrade_next(),
            };
        }
        let mut pending = None;
        for planned in canaries {
            let slot = &planned.slot;
            let refusal = self.observed.slots.get(slot).and_then(|it| it.creation_error.as_ref());
            let verdict = match (self.upgraded_pod(planned), refusal) {
                (Some(pod), _) => judge(self.desired, self.observed, slot, pod, self.limits),
                (None, Some(why)) => {
                    Verdict::Failed(format!("the canary {slot} is refused: {why}"))
                }
                (None, None) => Verdict::Pending(format!("upgrading {slot}")),
            };
            match verdict {
                Verdict::Passed => {}
                Verdict::Pending(text) => pending = pending.or(Some(text)),
                Verdict::Failed(why) => return Decision::Fail(Phase::RollingBack, why),
            }
        }
        // The canary stays under watch for as long as it is the only upgraded node.
        match pending {
            Some(text) => Decision::Wait(text),
            None if self.desired.spec.upgrade.paused => Decision::Wait(PAUSED.to_owned()),
            None => Decision::Enter(Phase::Rolling),
        }
    }

    fn rolling(&self) -> Decision {
        let staying = self.staying();
        let is_restarting =
            |it: &&&PlannedSlot| it.release == self.upgrade.to && self.upgraded_pod(it).is_none();
        if let Some(planned) = staying.iter().find(is_restarting) {
            return Decision::Wait(format!("upgrading {}", planned.slot));
        }
        if staying.iter().any(|it| it.release != self.upgrade.to) {
            return self.upgrade_next();
        }
        let is_settled = |it: &PlannedSlot| {
            self.upgraded_pod(it).is_some_and(|pod| pod.stable)
                && self.observed.responses.get(&it.slot).and_then(NodeResponse::view).is_some()
        };
        match self.plan.slots.iter().find(|it| !is_settled(it)).map(|it| &it.slot) {
            None => Decision::Enter(Phase::AwaitingFinalize),
            Some(slot) if self.plan.should_decommission(slot) => {
                Decision::Wait(format!("waiting until {slot} is decommissioned"))
            }
            Some(slot) => {
                Decision::Wait(format!("waiting until {}", gate::stable_event(self.observed, slot)))
            }
        }
    }

    /// Chooses the next slot. Nodes that cannot start go first and together: they block all others,
    /// and the upgrade may be their cure. For the same reasons slow nodes follow, one at a time.
    fn upgrade_next(&self) -> Decision {
        let mut old = self.staying();
        old.retain(|it| it.release != self.upgrade.to);
        let blocker =
            |slot: &SlotName| restart_blocker(self.desired, self.observed, self.plan, slot);
        old.sort_by_cached_key(|it| {
            (blocker(&it.slot).is_some(), !self.observed.is_only_slow(&it.slot))
        });
        let broken = old.iter().map(|it| &it.slot).filter(|slot| is_broken(self.observed, slot));
        let broken: Vec<SlotName> = broken.cloned().collect();
        let Some(next) = old.first().map(|it| &it.slot) else {
            return Decision::Wait("waiting until the decommissions have ended".to_owned());
        };
        if self.desired.spec.upgrade.paused {
            return Decision::Wait(PAUSED.to_owned());
        }
        if !broken.is_empty() {
            return Decision::Upgrade(broken);
        }
        match blocker(next) {
            Some(text) => Decision::Wait(format!("{next} is next: {text}")),
            None => Decision::Upgrade(vec![next.clone()]),
        }
    }

    fn is_finalized(&self) -> bool {
        supported_version(self.observed).is_some_and(|supported| self.active >= Some(supported))
    }

    fn is_held(&self) -> bool {
        self.observed.balancer.settings.get(HOLD).is_some_and(|value| !value.is_empty())
    }

    fn awaiting_finalize(&self) -> Decision {
        let policy = &self.desired.spec.upgrade;
        let wait = |text: &str| Decision::Wait(format!("all nodes are upgraded; {text}"));
        if self.is_finalized() {
            return Decision::End(self.upgrade.to.clone());
        }
        if self.is_held() {
            return wait(&format!("the setting {HOLD} holds the finalization"));
        }
        if self.plan.sites.is_follower {
            return wait("the coordinator finalizes");
        }
        let since = match releases::upgraded_since(self.observed, self.upgrade, self.limits) {
            Ok(since) => since,
            Err(site) => return wait(&format!("site {site} is not ready for the finalization")),
        };
        match policy.finalize_delay_seconds().map(|delay| since + i64::from(delay)) {
            _ if policy.finalize_request == self.upgrade.id => {}
            _ if policy.paused => return wait(PAUSED),
            None => return wait("finalize with kubectl crdb upgrade finalize"),
            Some(due) if self.observed.now < due => {
                return wait(&format!("a rollback is possible until {}", time_of(due).0));
            }
            Some(_) => {}
        }
        // A node that fails may be the reason for a rollback, so that must stay possible.
        gate::closed_until(self.desired, self.observed, None)
            .map_or(Decision::BeginFinalize, Decision::FinalizeOnce)
    }

    fn finalizing(&self) -> Decision {
        let is_unchanged =
            self.active.is_some_and(|it| it.to_string() == self.upgrade.cluster_version);
        if self.is_finalized() {
            Decision::End(self.upgrade.to.clone())
        } else if self.is_held() && is_unchanged {
            Decision::Enter(Phase::AwaitingFinalize)
        } else {
            Decision::Finalize
        }
    }

    fn rolling_back(&self, is_withdrawn: bool) -> Decision {
        let from = &self.upgrade.from;
        let is_back = |it: &&PlannedSlot| {
            let view = self.observed.slots.get(&it.slot);
            view.is_none_or(|view| {
                view.release != self.upgrade.to.to_string() && view.pod.is_some()
            }) && self.upgraded_pod(it).is_none()
        };
        match self.plan.slots.iter().find(|it| !is_back(it)) {
            Some(planned) => {
                Decision::Wait(format!("returning {} to {}", planned.slot, from.version))
            }
            None if self.upgrade.failure.is_some() && !is_withdrawn => {
                Decision::Enter(Phase::RolledBack)
            }
            None => Decision::End(from.clone()),
        }
    }
}
