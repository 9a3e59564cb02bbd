//! The condition types of all kinds, and functions that update a list of conditions.
//!
//! Invariants:
//! 1. A condition's `lastTransitionTime` changes only when its status changes.
//! 2. A reason is one CamelCase word and never changes, because users and tools match on it.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};

/// Every desired node is Ready. This is the summary condition.
pub const READY: &str = "Ready";
/// The cluster can serve SQL.
pub const AVAILABLE: &str = "Available";
/// The operator is moving the cluster towards the declared state.
pub const PROGRESSING: &str = "Progressing";
/// The cluster has a problem that will not resolve by itself.
pub const DEGRADED: &str = "Degraded";
/// The cluster has been bootstrapped. Never returns to False.
pub const INITIALIZED: &str = "Initialized";
/// Every range has as many replicas as its zone configuration requires.
pub const FULLY_REPLICATED: &str = "FullyReplicated";
/// All replicas satisfy the constraints of their zone configurations.
pub const CONSTRAINTS_SATISFIED: &str = "ConstraintsSatisfied";
/// A node is being decommissioned, or is waiting to be.
pub const DECOMMISSIONING: &str = "Decommissioning";
/// Every desired volume claim is bound and has the declared size and class.
pub const STORAGE_READY: &str = "StorageReady";
/// Connections are protected by valid certificates.
pub const CERTIFICATES_VALID: &str = "CertificatesValid";
/// Nodes refuse the certificates of other clusters, even from the same CA. Absent without TLS.
pub const CERTIFICATES_BOUND: &str = "CertificatesBound";
/// The SQL Service has an address and routes to ready nodes through the declared load balancer.
pub const LOAD_BALANCER_READY: &str = "LoadBalancerReady";
/// The PodDisruptionBudget allows a pod to be evicted, for example by `kubectl drain`.
pub const EVICTION_ALLOWED: &str = "EvictionAllowed";
/// The databases that the operator creates are as declared. Absent if it creates none.
pub const DATABASES_READY: &str = "DatabasesReady";
/// The entries of spec.clusterSettings are in effect. Absent if there are none.
pub const SETTINGS_APPLIED: &str = "SettingsApplied";
/// The operator's chart allows all that the spec uses. Present only while it is False, for a
/// cluster that keeps what it had before.
pub const SPEC_ALLOWED: &str = "SpecAllowed";
/// This site reaches every other, and all operators report. Absent without spec.multiCluster.
pub const SITES_CONNECTED: &str = "SitesConnected";
/// The sites and the coordinator are as declared, and the specs of all sites agree. Absent without
/// spec.multiCluster.
pub const SITES_IN_SYNC: &str = "SitesInSync";

/// The SQL user of a CrdbUser exists, and its Secret is up to date.
pub const LOGIN_READY: &str = "LoginReady";
/// The SQL user of a CrdbUser has the declared roles and privileges.
pub const PRIVILEGES_GRANTED: &str = "PrivilegesGranted";

/// The job of a CrdbBackup or CrdbRestore has succeeded.
pub const COMPLETE: &str = "Complete";
/// The job of a CrdbBackup or CrdbRestore has failed, or could not start.
pub const FAILED: &str = "Failed";
/// The last backup of a schedule has succeeded, and is not overdue.
pub const BACKUP_CURRENT: &str = "BackupCurrent";
/// The storage still has the backups of a schedule, without damage or a recent loss.
pub const RESTORABLE: &str = "Restorable";
/// The last restore drill of a schedule has passed. Absent without drills.
pub const DRILL_PASSED: &str = "DrillPassed";

/// The operator is still working towards the spec. All kinds have it, and only while it is True.
/// Helm, Flux and other users of kstatus wait for it to go.
pub const RECONCILING: &str = "Reconciling";
/// The spec cannot be reached without help. All kinds have it, and only while it is True. Users of
/// kstatus take it for a failure.
pub const STALLED: &str = "Stalled";

/// The condition types that every cluster has.
pub const ALL: [&str; 12] = [
    READY,
    AVAILABLE,
    PROGRESSING,
    DEGRADED,
    INITIALIZED,
    FULLY_REPLICATED,
    CONSTRAINTS_SATISFIED,
    DECOMMISSIONING,
    STORAGE_READY,
    CERTIFICATES_VALID,
    LOAD_BALANCER_READY,
    EVICTION_ALLOWED,
];

/// The status of a condition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum State {
    /// The condition holds.
    True,
    /// The condition does not hold.
    False,
    /// The operator cannot currently determine the status.
    Unknown,
}

impl State {
    /// Returns the status as it appears in the API.
    pub fn as_str(self) -> &'static str {
        match self {
            State::True => "True",
            State::False => "False",
            State::Unknown => "Unknown",
        }
    }
}

impl From<bool> for State {
    fn from(holds: bool) -> State {
        if holds { State::True } else { State::False }
    }
}

/// Builds a condition whose last transition time is `now`.
pub fn condition(
    type_: &str,
    state: State,
    reason: &str,
    message: impl Into<String>,
    generation: Option<i64>,
    now: &Time,
) -> Condition {
    let mut message = message.into();
    if message.len() > MESSAGE_BYTES_MAX {
        let mut end = MESSAGE_BYTES_MAX;
        while !message.is_char_boundary(end) {
            end -= 1;
        }
        message.truncate(end);
    }
    Condition {
        type_: type_.to_owned(),
        status: state.as_str().to_owned(),
        reason: reason.to_owned(),
        message,
        observed_generation: generation,
        last_transition_time: now.clone(),
    }
}

/// The length limit of a message. The API allows more, but longer messages are unreadable.
const MESSAGE_BYTES_MAX: usize = 2048;

/// Adds or replaces a condition. Keeps the transition time if the status is unchanged.
pub fn set_condition(conditions: &mut Vec<Condition>, new: Condition) {
    match conditions.iter_mut().find(|old| old.type_ == new.type_) {
        Some(old) if old.status == new.status => {
            *old = Condition { last_transition_time: old.last_transition_time.clone(), ..new };
        }
        Some(old) => *old = new,
        None => conditions.push(new),
    }
}

/// Returns the condition of the given type, if it is set.
pub fn find<'a>(conditions: &'a [Condition], type_: &str) -> Option<&'a Condition> {
    conditions.iter().find(|condition| condition.type_ == type_)
}

/// Whether the condition is set and True.
pub fn is_true(conditions: &[Condition], type_: &str) -> bool {
    find(conditions, type_).is_some_and(|condition| condition.status == "True")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(seconds: i64) -> Time {
        Time(k8s_openapi::jiff::Timestamp::from_second(seconds).unwrap())
    }

    #[test]
    fn the_transition_time_moves_only_on_a_flip() {
        let mut list = Vec::new();
        set_condition(&mut list, condition(READY, State::False, "A", "a", Some(1), &at(1)));
        set_condition(&mut list, condition(READY, State::False, "B", "b", Some(2), &at(2)));
        assert_eq!((list[0].reason.as_str(), &list[0].last_transition_time), ("B", &at(1)));
        set_condition(&mut list, condition(READY, State::True, "C", "c", Some(2), &at(3)));
        assert_eq!((list.len(), &list[0].last_transition_time), (1, &at(3)));
        assert!(is_true(&list, READY) && !is_true(&list, AVAILABLE));
    }

    #[test]
    fn a_long_message_is_cut_at_a_character() {
        let long = "é".repeat(MESSAGE_BYTES_MAX);
        let cut = condition(READY, State::True, "A", long, None, &at(1)).message;
        assert!(cut.len() <= MESSAGE_BYTES_MAX && cut.chars().all(|c| c == 'é'));
    }
}
