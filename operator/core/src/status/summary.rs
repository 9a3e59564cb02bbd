//! Sums up a cluster's conditions as Reconciling or Stalled.
//!
//! Invariant: work counts as a wait, and so has a deadline, unless it has a timeout of its own or
//! the spec holds it.

use crdb_api::conditions::{
    self, AVAILABLE, CERTIFICATES_VALID, CONSTRAINTS_SATISFIED, DATABASES_READY, DECOMMISSIONING,
    DEGRADED, LOAD_BALANCER_READY, PROGRESSING, READY, SETTINGS_APPLIED, STALLED, STORAGE_READY,
};
use crdb_api::v1alpha1::{CrdbClusterStatus, UpgradePhase};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;

use super::inputs::{ConditionUpdate, StatusInputs, count};
use super::zone_configs::is_unmet;
use crate::kstatus::{self, Class, Summary};
use crate::observed::{ImageCheck, Lookup};
use crate::reason::Reason;

/// The conditions that count, causes before their effects.
const SOURCES: [&str; 13] = [
    DEGRADED,
    PROGRESSING,
    DECOMMISSIONING,
    STORAGE_READY,
    AVAILABLE,
    CERTIFICATES_VALID,
    READY,
    LOAD_BALANCER_READY,
    DATABASES_READY,
    SETTINGS_APPLIED,
    CONSTRAINTS_SATISFIED,
    conditions::SITES_CONNECTED,
    conditions::SITES_IN_SYNC,
];

/// The work that waits for the repair of ranges, and so progresses with it.
const GATED: [Reason; 8] = [
    Reason::AwaitingFinalize,
    Reason::Decommissioning,
    Reason::DrainPending,
    Reason::Migrating,
    Reason::Preflight,
    Reason::Restarting,
    Reason::RollingBack,
    Reason::Upgrading,
];

/// Returns the first condition of the worst class.
pub(crate) fn summarize(
    updates: &[ConditionUpdate],
    class_of: impl Fn(&str, Reason) -> Class,
) -> Summary<'_> {
    let sources = SOURCES.iter().filter_map(|type_| updates.iter().find(|it| it.0 == *type_));
    let all = sources.map(|(type_, _, reason, message)| Summary {
        class: class_of(type_, *reason),
        reason: reason.as_str(),
        message,
    });
    let worst = all.rev().max_by_key(|it| it.class);
    worst.unwrap_or(Summary { class: Class::Current, reason: "", message: "" })
}

impl StatusInputs<'_> {
    /// Sets Reconciling and Stalled in a status that has all other `updates`.
    pub(super) fn set_summary(
        &self,
        status: &mut CrdbClusterStatus,
        updates: &[ConditionUpdate],
        now: &Time,
    ) {
        let summary = summarize(updates, |type_, reason| self.class(status, type_, reason));
        let is_gated = GATED.iter().any(|reason| reason.as_str() == summary.reason);
        let repaired = self.observed.repair.time.clone().filter(|_| is_gated);
        if let Some(time) = self.last_progress(status, now).max(repaired) {
            kstatus::note_progress(&mut status.conditions, &time);
        }
        kstatus::update(&mut status.conditions, summary, self.desired.generation, now, self.limits);
    }

    /// Returns the time of the latest step, phase of an upgrade, or arrival of a node.
    fn last_progress(&self, status: &CrdbClusterStatus, now: &Time) -> Option<Time> {
        let newest = |it: &CrdbClusterStatus| it.node_rows.iter().filter_map(|r| r.node_id).max();
        let times = [
            self.before.operation.as_ref().map(|it| &it.start_time),
            status.upgrade.as_ref().map(|it| &it.phase_time),
            (newest(status) > newest(self.before)).then_some(now),
        ];
        times.into_iter().flatten().max().cloned()
    }

    /// Returns the class of a reason in the present state of the cluster.
    fn class(&self, status: &CrdbClusterStatus, type_: &str, reason: Reason) -> Class {
        let is_progressing = conditions::is_true(&status.conditions, PROGRESSING);
        let class = match reason {
            // The change itself has failed.
            Reason::SpecInvalid
            | Reason::UpgradeRefused
            | Reason::UpgradeFailed
            | Reason::ResizeFailed
            | Reason::ResizeRefused
            | Reason::RestoreFailed => Class::Failed,
            _ if self.plan.power.is_off && ![DEGRADED, PROGRESSING].contains(&type_) => {
                Class::Current
            }
            Reason::Restoring | Reason::Upgrading if self.is_job_stalled(status) => Class::Failed,
            // The running operation may be the cure, and a deployer would roll it back.
            _ if reason.class() == Class::Failed && is_progressing => Class::Waiting,
            _ if self.is_held_or_timed(status, reason) => Class::Working,
            Reason::AwaitingFinalize if self.plan.upgrade.is_finalization_gated => Class::Waiting,
            Reason::RotatingCA if is_rotation_waiting(status) => Class::Waiting,
            Reason::Unsatisfiable if status.zone_configs.iter().any(is_unmet) => Class::Waiting,
            _ => reason.class(),
        };
        // Databases and zone configurations wait for the restore too.
        let is_restoring = self.plan.restore.is_pending
            && matches!(self.observed.initial_restore, Lookup::Found(_))
            && type_ != DEGRADED;
        match class {
            Class::Waiting if is_restoring || self.is_moving_replicas() => Class::Working,
            class => class,
        }
    }

    /// Whether the restore or backup for which the cluster waits is itself Stalled. Its deadline
    /// may be hours away.
    fn is_job_stalled(&self, status: &CrdbClusterStatus) -> bool {
        let restore = &self.plan.restore;
        let awaits_backup =
            status.upgrade.as_ref().is_some_and(|it| it.phase == UpgradePhase::Preflight);
        let (metadata, job) = match (&self.observed.initial_restore, &self.observed.upgrade_backup)
        {
            (Lookup::Found(it), _) if restore.is_pending && restore.delete.is_none() => {
                (&it.metadata, &it.status)
            }
            (_, Lookup::Found(it)) if awaits_backup => (&it.metadata, &it.status),
            _ => return false,
        };
        let job = job.as_ref().filter(|it| !it.phase.is_finished());
        metadata.deletion_timestamp.is_none()
            && job.is_some_and(|it| conditions::is_true(&it.conditions, STALLED))
    }

    /// Whether the spec holds the work that a reason reports, or it has a timeout of its own.
    fn is_held_or_timed(&self, status: &CrdbClusterStatus, reason: Reason) -> bool {
        let (observed, is_paused) = (self.observed, self.desired.spec.upgrade.paused);
        match reason {
            Reason::Restarting | Reason::Migrating | Reason::Upgrading if is_paused => true,
            Reason::Upgrading => status.upgrade.as_ref().is_some_and(|it| match it.phase {
                UpgradePhase::Preflight => {
                    let mut checks = observed.image_checks.values();
                    checks.any(|it| matches!(it, ImageCheck::Pending { .. }))
                        || matches!(observed.upgrade_backup, Lookup::Found(_))
                }
                UpgradePhase::Canary => it.upgraded_nodes > 0,
                _ => false,
            }),
            Reason::NotAllNodesReady => {
                let drained = count(self.plan.drained.iter());
                status.nodes.as_ref().is_some_and(|it| it.ready + drained == it.desired)
            }
            _ => false,
        }
    }

    /// Whether a decommission moves replicas. All else waits for it, and it reports its own stall.
    fn is_moving_replicas(&self) -> bool {
        let moving = self.plan.decommissions.iter().filter(|it| it.is_moving());
        moving.filter_map(|it| self.observed.progress.get(&it.node_id?)).any(|it| it.replicas > 0)
    }
}

/// Whether a CA rotation waits for something other than the end of its overlap.
fn is_rotation_waiting(status: &CrdbClusterStatus) -> bool {
    let rotation = status.tls.as_ref().and_then(|tls| tls.rotation.as_ref());
    rotation.is_some_and(|it| it.message.starts_with("waiting"))
}
