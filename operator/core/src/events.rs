//! Derives Kubernetes events from a change of status.
//!
//! Only transitions produce events, and each incident produces one. For example, a node's failure
//! is reported once from its row, and not again for every condition that it affects.

use crdb_api::conditions;
use crdb_api::v1alpha1::{
    CertificateRole, CrdbClusterStatus, Liveness, Membership, NodeRow, Operation, OperationType,
    PowerState, TlsStatus, UpgradePhase, ZoneState, ZoneStatus,
};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;

use crate::observed::has_elapsed;
use crate::plan::strip_scheduler_messages;
use crate::{Limits, kstatus};

/// A Kubernetes event to publish for a cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClusterEvent {
    /// Whether the event's type is Warning rather than Normal.
    pub warning: bool,
    /// The machine-readable reason, in CamelCase.
    pub reason: String,
    /// The operation that the event is about.
    pub action: &'static str,
    /// The message for the user.
    pub note: String,
}

/// Returns the events for a change of status from `old` to `new`.
pub fn events(
    old: &CrdbClusterStatus,
    new: &CrdbClusterStatus,
    limits: &Limits,
) -> Vec<ClusterEvent> {
    let mut events = Vec::new();
    if let Some(operation) = &new.operation
        && old.operation.as_ref().is_none_or(|before| before.start_time != operation.start_time)
    {
        let (reason, note) = match operation.type_ {
            OperationType::Bootstrap => {
                ("BootstrapStarted", format!("initializing {}", operation.slot))
            }
            OperationType::ReplacePod => {
                ("PodReplaced", format!("replacing the broken pod of {}", operation.slot))
            }
            OperationType::RestartPod => ("PodRestarted", format!("restarting {}", operation.slot)),
            OperationType::Drain => (
                "DrainStarted",
                format!("{} is being drained for spec.maintenance", node_name(operation)),
            ),
            OperationType::Undrain => {
                ("DrainEnded", format!("{} is being undrained", node_name(operation)))
            }
            OperationType::Decommission => {
                ("DecommissionStarted", format!("{} is being decommissioned", node_name(operation)))
            }
            OperationType::Recommission => {
                ("Recommissioned", format!("{} is being recommissioned", node_name(operation)))
            }
            OperationType::RemoveSlot => {
                let text = "is not a member: deleting its StatefulSet and keeping its volume";
                ("SlotRemoved", format!("{} {text}", node_name(operation)))
            }
            OperationType::DeleteVolume => (
                "VolumeDeleted",
                format!("deleting the volume of decommissioned node {}", node_name(operation)),
            ),
            OperationType::ReplaceClaim => {
                let text = "was never bound: recreating it from the current spec";
                ("ClaimReplaced", format!("the claim of {} {text}", operation.slot))
            }
        };
        let reason = reason.to_owned();
        events.push(ClusterEvent {
            warning: false,
            reason,
            action: operation.type_.as_str(),
            note,
        });
    }
    events.extend(upgrade_event(old, new));
    events.extend(power_event(old, new));
    events.extend(new.node_rows.iter().filter_map(|row| node_down_event(old, new, row)));
    events.extend(new.node_rows.iter().flat_map(|row| fault_events(old, row)));
    events.extend(new.zone_configs.iter().filter_map(|row| zone_config_event(old, row)));
    events.extend(old.tls.iter().zip(&new.tls).flat_map(|(old, new)| tls_events(old, new)));
    let was_ready = conditions::is_true(&old.conditions, conditions::READY);
    for condition in &new.conditions {
        let before = conditions::find(&old.conditions, &condition.type_);
        let flipped = before.is_none_or(|before| {
            // Each change in the handling of a lost node deserves an event.
            let lost = condition.reason == "NodeLost"
                && strip_scheduler_messages(&before.message)
                    != strip_scheduler_messages(&condition.message);
            (&before.status, &before.reason) != (&condition.status, &condition.reason) || lost
        });
        // The event for Ready already implies that Degraded has cleared.
        let follows = condition.type_ == conditions::DEGRADED
            && condition.status != "True"
            && !(was_ready && conditions::is_true(&new.conditions, conditions::READY));
        if flipped && !(follows && before.is_some()) && !is_redundant(condition, before, new) {
            events.extend(condition_event(condition, before.is_none()));
        }
    }
    events.extend(replica_warnings(old, new, limits));
    kstatus::add_event(&mut events, &old.conditions, &new.conditions);
    events
}

/// Returns the events for replicas that have now been missing or misplaced for too long.
pub(crate) fn replica_warnings(
    old: &CrdbClusterStatus,
    new: &CrdbClusterStatus,
    limits: &Limits,
) -> Vec<ClusterEvent> {
    let lasting = |status: &CrdbClusterStatus, reason: &str| {
        let found = status.conditions.iter().find(|it| it.reason == reason)?;
        let (since, now) = (&found.last_transition_time, status.observed_time.as_ref()?);
        has_elapsed(since, now, limits.replica_warning_after).then(|| found.message.clone())
    };
    let warnings = ["UnderReplicated", "Violating"].into_iter().filter_map(|reason| {
        let note = lasting(new, reason).filter(|_| lasting(old, reason).is_none())?;
        Some(ClusterEvent { warning: true, reason: reason.to_owned(), action: "Reconcile", note })
    });
    warnings.collect()
}

/// Returns the event for a new phase of an upgrade, or for its end.
fn upgrade_event(old: &CrdbClusterStatus, new: &CrdbClusterStatus) -> Option<ClusterEvent> {
    let (warning, reason, note) = match (&old.upgrade, &new.upgrade) {
        (Some(before), Some(now)) if (&before.id, before.phase) == (&now.id, now.phase) => {
            return None;
        }
        // Degraded reports it.
        (_, Some(now)) if now.phase == UpgradePhase::Refused => return None,
        (_, Some(now)) => {
            let text = now.failure.as_ref().unwrap_or(&now.message);
            let reason = format!("Upgrade{}", now.phase.as_str());
            (now.failure.is_some(), reason, format!("{} to {}: {text}", now.from, now.to))
        }
        (Some(_), None) => {
            (false, "UpgradeEnded".to_owned(), format!("all nodes run {}", new.release.as_ref()?))
        }
        (None, None) => return None,
    };
    Some(ClusterEvent { warning, reason, action: "Upgrade", note })
}

/// Returns the event for a stop or a start of the whole cluster.
fn power_event(old: &CrdbClusterStatus, new: &CrdbClusterStatus) -> Option<ClusterEvent> {
    let state = |status: &CrdbClusterStatus| status.power.as_ref().map(|power| power.state);
    let (reason, note) = match state(new).filter(|now| state(old) != Some(*now))? {
        PowerState::Draining => ("Stopping", "the nodes are ending their sessions"),
        PowerState::Stopping => return None,
        PowerState::Stopped => ("Stopped", "no node runs; the volumes are kept"),
        PowerState::Running => ("Starting", "starting all nodes"),
    };
    let (reason, note) = (reason.to_owned(), note.to_owned());
    Some(ClusterEvent { warning: false, reason, action: "Reconcile", note })
}

/// Whether a change of CertificatesValid only repeats Degraded, or ends the brief silence of a
/// restarting node.
fn is_redundant(
    condition: &Condition,
    before: Option<&Condition>,
    new: &CrdbClusterStatus,
) -> bool {
    let degraded = conditions::find(&new.conditions, conditions::DEGRADED);
    let repeats = degraded.is_some_and(|it| it.status == "True" && it.reason == condition.reason);
    let resumes = condition.status == "True" && before.is_some_and(|it| it.status == "Unknown");
    condition.type_ == conditions::CERTIFICATES_VALID && (repeats || resumes)
}

/// Returns the event for a node that stopped being live, unless the operator is restarting it.
fn node_down_event(
    old: &CrdbClusterStatus,
    new: &CrdbClusterStatus,
    row: &NodeRow,
) -> Option<ClusterEvent> {
    let is_down = |row: &NodeRow| matches!(row.liveness, Liveness::Suspect | Liveness::Dead);
    let before = old.node_rows.iter().find(|before| before.node_id == row.node_id)?;
    let restarts = [old, new].iter().filter_map(|status| status.operation.as_ref()).any(|it| {
        let restart = matches!(it.type_, OperationType::RestartPod | OperationType::ReplacePod);
        restart && it.slot == row.name
    });
    let left = row.membership == Some(Membership::Decommissioned);
    let died = row.node_id.is_some() && is_down(row) && !is_down(before) && !left && !restarts;
    died.then(|| ClusterEvent {
        warning: true,
        reason: "NodeDown".to_owned(),
        action: "Reconcile",
        note: format!("n{} ({}) is not alive", row.node_id.unwrap_or_default(), row.name),
    })
}

/// Returns the events for a node that became slow, or has more faulty links than before.
fn fault_events(old: &CrdbClusterStatus, row: &NodeRow) -> Vec<ClusterEvent> {
    let before = old.node_rows.iter().find(|before| before.node_id == row.node_id);
    let slow = row.describe_slowness().filter(|_| before.is_none_or(|it| it.slowness.is_none()));
    let has_more = row.link_faults.len() > before.map_or(0, |it| it.link_faults.len());
    let notes = [("NodeSlow", slow), ("LinkFaulty", has_more.then(|| row.link_faults.join("; ")))];
    let events = notes.into_iter().filter_map(|(reason, note)| {
        Some(ClusterEvent {
            warning: true,
            reason: reason.to_owned(),
            action: "Reconcile",
            note: note?,
        })
    });
    events.collect()
}

/// Returns the event for a declared zone configuration that was written (also to repair drift) or
/// that a user manages.
fn zone_config_event(old: &CrdbClusterStatus, row: &ZoneStatus) -> Option<ClusterEvent> {
    let before = old.zone_configs.iter().find(|before| before.target == row.target);
    let entered = before.is_none_or(|before| before.state != row.state);
    let rewritten =
        before.is_some_and(|it| it.applied_time.is_some() && it.applied_time < row.applied_time);
    let (warning, reason, text) = match row.state {
        ZoneState::Applied if entered || rewritten => (false, "ZoneConfigApplied", "as declared"),
        ZoneState::UserManaged if entered => (true, "ZoneConfigUserManaged", row.message.as_str()),
        _ => return None,
    };
    let note = format!("{}: {text}", row.target);
    Some(ClusterEvent { warning, reason: reason.to_owned(), action: "ConfigureZone", note })
}

/// Returns the events for replaced certificates, and for the phases of a CA rotation.
fn tls_events(old: &TlsStatus, new: &TlsStatus) -> Vec<ClusterEvent> {
    let mut notes = Vec::new();
    let phase = |status: &TlsStatus| status.rotation.as_ref().map(|it| it.phase);
    match phase(new) {
        same if same == phase(old) => {}
        Some(phase) => notes.push(("RotatingCA", format!("phase {} began", phase.as_str()))),
        None => notes.push(("CARotationEnded", "the nodes trust only the current CA".to_owned())),
    }
    for (role, name) in [(CertificateRole::Node, "node"), (CertificateRole::Root, "root")] {
        let [old, new] = [old, new].map(|it| it.certificates.iter().find(|it| it.role == role));
        if let Some((_, new)) = old.zip(new).filter(|(old, new)| old != new) {
            let note = format!("the new certificate of {name} expires at {}", new.not_after.0);
            notes.push(("CertificateRenewed", note));
        }
    }
    let event = |(reason, note): (&str, String)| ClusterEvent {
        warning: false,
        reason: reason.to_owned(),
        action: "RenewCertificates",
        note,
    };
    notes.into_iter().map(event).collect()
}

fn node_name(operation: &Operation) -> String {
    let id = operation.node_id.map(|id| format!("n{id} ")).unwrap_or_default();
    format!("{id}({})", operation.slot)
}

fn condition_event(condition: &Condition, first: bool) -> Option<ClusterEvent> {
    let holds = condition.status == "True";
    let (warning, publish) = match condition.type_.as_str() {
        // Other conditions report why the cluster is not ready.
        conditions::READY => (condition.reason == "SpecInvalid", holds),
        conditions::AVAILABLE => (!holds, holds || !first),
        conditions::DEGRADED
            if matches!(condition.reason.as_str(), "NodeDown" | "NodeSlow" | "LinkFaulty") =>
        {
            (true, false)
        }
        conditions::DEGRADED => (holds, holds || !first),
        conditions::INITIALIZED => (false, holds),
        conditions::DECOMMISSIONING => {
            // Normal progress is reported by the events of the operations.
            let reason = condition.reason.as_str();
            let stuck = ["Blocked", "Stalled", "StaleIntent"].contains(&reason);
            (stuck, stuck || reason == "AwaitingFinalize")
        }
        conditions::LOAD_BALANCER_READY => {
            let failing = matches!(condition.reason.as_str(), "ProxyFailing" | "ReducedCapacity");
            (failing, failing || condition.reason == "Switching")
        }
        conditions::CONSTRAINTS_SATISFIED => (true, condition.reason == "Unsatisfiable"),
        conditions::DATABASES_READY => {
            let rejected = condition.reason == "DatabaseRejected";
            (rejected, rejected || condition.reason == "OwnerMissing")
        }
        conditions::EVICTION_ALLOWED => (true, condition.reason == "EvictionBlocked"),
        conditions::CERTIFICATES_VALID => match condition.reason.as_str() {
            "Disabled" => (true, first),
            "Migrating" | "Pending" | "Valid" => (false, true),
            // The phases of a rotation have their own events.
            _ => (true, condition.status == "False"),
        },
        conditions::CERTIFICATES_BOUND => (true, condition.reason == "NotBound"),
        conditions::STORAGE_READY => {
            let reason = condition.reason.as_str();
            // Degraded reports the failures.
            (
                matches!(reason, "Ephemeral" | "Terminating" | "VolumesRetained"),
                !matches!(reason, "DiskFull" | "ResizeFailed" | "ResizeRefused"),
            )
        }
        conditions::SETTINGS_APPLIED => (true, condition.reason == "SettingRejected"),
        conditions::SITES_CONNECTED | conditions::SITES_IN_SYNC => {
            let is_planned = matches!(condition.reason.as_str(), "Joining" | "RemovingSite");
            (!is_planned, condition.status == "False" && condition.reason != "SpecInvalid")
        }
        conditions::SPEC_ALLOWED => (true, !holds),
        _ => (false, false),
    };
    // A pause is not worth an event.
    let publish =
        publish && !(condition.type_ == conditions::READY && condition.reason == "Paused");
    let note = if condition.message.is_empty() {
        format!("{} is {}", condition.type_, condition.status)
    } else {
        condition.message.clone()
    };
    (publish || condition.reason == "SpecInvalid" && condition.type_ == conditions::READY).then(
        || ClusterEvent { warning, reason: condition.reason.clone(), action: "Reconcile", note },
    )
}
