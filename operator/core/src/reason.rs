//! The reasons of conditions. Users match on them, so none is ever renamed or removed.

use crdb_api::v1alpha1::DecommissionState;

/// The meaning of a reason for a deployer, from best to worst.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Class {
    /// The object is as declared. Neither condition is set.
    Current,
    /// Work that has a deadline of its own, such as a job. Sets Reconciling.
    Working,
    /// A wait that may end by itself. Sets Reconciling, and Stalled after
    /// [`crate::Limits::progress_deadline`].
    Waiting,
    /// A failure that needs a person. Sets Stalled.
    Failed,
}

macro_rules! reasons {
    ($($name:ident: $class:ident),+ $(,)?) => {
        /// The reason of a condition. `docs/operate/troubleshooting.md` explains each.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub(crate) enum Reason {
            $($name),+
        }

        impl Reason {
            #[cfg(test)]
            pub(crate) const ALL: &[Reason] = &[$(Reason::$name),+];

            /// Returns the usual meaning for a deployer. `status::summary` has the exceptions.
            pub(crate) fn class(self) -> Class {
                match self {
                    $(Reason::$name => Class::$class),+
                }
            }

            /// Returns the reason as it appears in the API.
            pub(crate) fn as_str(self) -> &'static str {
                match self {
                    $(Reason::$name => stringify!($name)),+
                }
            }
        }
    };
}

reasons! {
    AdoptionRefused: Failed,
    AllNodesReady: Current,
    AllReplicated: Current,
    Applied: Current,
    AsExpected: Current,
    AwaitingFinalize: Current,
    AwaitingLease: Current,
    Blocked: Failed,
    BootstrapVolumeLost: Failed,
    Bootstrapped: Current,
    Bound: Current,
    BudgetAvailable: Current,
    BudgetSpent: Current,
    CertManagerMissing: Waiting,
    CertificateExpired: Waiting,
    CertificateExpiring: Current,
    CertificateUnusable: Waiting,
    Connected: Current,
    ContainerConfigError: Waiting,
    CoordinatorPending: Current,
    CrashLooping: Waiting,
    DatabaseRejected: Failed,
    Decommissioning: Waiting,
    Disabled: Current,
    DiskFull: Waiting,
    DrainPending: Waiting,
    DrainRefused: Failed,
    DrainingLeases: Waiting,
    Ephemeral: Current,
    EvictionBlocked: Current,
    Grandfathered: Current,
    HandoverBlocked: Failed,
    Idle: Current,
    ImagePullFailed: Waiting,
    InSync: Current,
    InitContainerFailed: Waiting,
    Initializing: Waiting,
    Joining: Waiting,
    LinkFaulty: Waiting,
    Migrating: Waiting,
    MovingReplicas: Waiting,
    NameConflict: Waiting,
    NoBudget: Current,
    NoReadyEndpoints: Waiting,
    NoSQLEndpoint: Waiting,
    NodeDown: Waiting,
    NodeLost: Waiting,
    NodeSlow: Waiting,
    None: Current,
    NotAllNodesReady: Waiting,
    NotBound: Current,
    NotRevoked: Current,
    OperatorSilent: Waiting,
    OutOfMemory: Waiting,
    OwnerMissing: Waiting,
    Paused: Current,
    Pending: Waiting,
    PlaintextClients: Current,
    PodCreationFailed: Waiting,
    PodSandboxFailed: Waiting,
    PodUnschedulable: Waiting,
    PredecessorTerminating: Waiting,
    Preflight: Waiting,
    ProxyFailing: Waiting,
    QuorumHealthy: Current,
    RangesUnavailable: Waiting,
    Ready: Current,
    ReconcileError: Waiting,
    ReducedCapacity: Current,
    RemovalBlocked: Failed,
    RemovingSite: Working,
    RemovingSlot: Waiting,
    Repairing: Waiting,
    Replacing: Waiting,
    ResidencyViolated: Current,
    ResizeFailed: Failed,
    ResizeRefused: Failed,
    Resizing: Waiting,
    Restarting: Waiting,
    RestoreFailed: Failed,
    Restoring: Waiting,
    RollingBack: Waiting,
    RotatingCA: Current,
    Satisfied: Current,
    ScalingUp: Waiting,
    SettingRejected: Failed,
    SiteRemoved: Failed,
    SiteUnreachable: Waiting,
    SpecDiffers: Current,
    SpecInvalid: Failed,
    StaleIntent: Current,
    StaleVolume: Failed,
    Stalled: Failed,
    StopPending: Waiting,
    StopRefused: Waiting,
    Stopped: Current,
    Stopping: Waiting,
    StoreDamaged: Failed,
    SurvivalGoalNotMet: Waiting,
    Switching: Waiting,
    Terminating: Failed,
    TooFewNodes: Waiting,
    UnderReplicated: Current,
    Unknown: Waiting,
    Unsatisfiable: Current,
    UpgradeFailed: Failed,
    UpgradeRefused: Failed,
    Upgrading: Waiting,
    Valid: Current,
    Violating: Current,
    VolumeAttachFailed: Waiting,
    VolumePending: Waiting,
    VolumesRetained: Current,
    WaitingForFirstNode: Waiting,
    ZoneMismatch: Failed,
}

impl From<DecommissionState> for Reason {
    fn from(state: DecommissionState) -> Reason {
        match state {
            DecommissionState::Blocked => Reason::Blocked,
            DecommissionState::Stalled => Reason::Stalled,
            DecommissionState::AwaitingFinalize => Reason::AwaitingFinalize,
            DecommissionState::DrainingLeases => Reason::DrainingLeases,
            DecommissionState::MovingReplicas => Reason::MovingReplicas,
            DecommissionState::RemovingSlot => Reason::RemovingSlot,
            DecommissionState::Preflight => Reason::Preflight,
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn the_manual_explains_exactly_the_reasons_that_exist() {
        let manual = include_str!("../../../docs/operate/troubleshooting.md");
        let (_, tables) = manual.split_once("## Reasons").unwrap();
        let first_cells = tables.lines().filter_map(|line| line.split('|').nth(1));
        let listed = first_cells.flat_map(|cell| cell.split('`').skip(1).step_by(2));
        let all: BTreeSet<&str> = Reason::ALL.iter().map(|reason| reason.as_str()).collect();
        assert_eq!(listed.collect::<BTreeSet<_>>(), all);
    }
}
