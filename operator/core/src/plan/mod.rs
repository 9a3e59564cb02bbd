//! The plan of one reconcile, as plain data. [`crate::planner`] computes it, and nothing changes it
//! afterwards.

mod balancer;
mod decommission;
mod loss;
mod sites;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crdb_api::names::SlotName;
use crdb_api::v1alpha1::{
    CrdbBackup, CrdbRestore, Database, InitialRestoreStatus, PowerStatus, Release, UpgradePhase,
    UpgradeStatus, ZoneSettings,
};
use crdb_api::zones::ZoneTarget;

pub(crate) use self::balancer::deployment_prefix;
pub use self::balancer::{BalancerPlan, Zone};
pub use self::decommission::{DecommissionCause, PlannedDecommission};
pub use self::loss::Loss;
pub(crate) use self::loss::{SCHEDULER, strip_scheduler_messages};
pub use self::sites::{RecordWrite, RemovalStep, SitesPlan};
use crate::observed::{ClaimTemplate, NodeSecurity, Observed, RestrictedEgress, VolumeMark};
use crate::reason::Reason;

/// The decisions of one reconcile.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Plan {
    /// All slots of the cluster, including those that are to be decommissioned.
    pub slots: Vec<PlannedSlot>,
    /// Slots that still exist although their node is decommissioned.
    pub decommissioned: Vec<SlotName>,
    /// The target number of nodes, by pool.
    pub wanted: BTreeMap<String, u32>,
    /// The lost nodes.
    pub losses: Vec<Loss>,
    /// The slots and UIDs of pods to mark as not ready, because their nodes are not live.
    pub unready_pods: Vec<(SlotName, String)>,
    /// The pending and running decommissions.
    pub decommissions: Vec<PlannedDecommission>,
    /// The reasons why entries of `spec.decommission` are ignored.
    pub ignored: Vec<String>,
    /// The highest slot number consumed so far, by pool. A new slot counts only once its
    /// StatefulSet is written; otherwise each rejected write would consume a number.
    pub last_slots: BTreeMap<String, u32>,
    /// Id of the cluster, if it has one.
    pub cluster_id: Option<String>,
    /// Whether the cluster was bootstrapped.
    pub initialized: bool,
    /// The number of local nodes that may hold votes.
    pub members: usize,
    /// The reason why nothing may be changed, if there is one.
    pub halt: Option<Halt>,
    /// Whether the reconcile only reports, because it is halted or the spec pauses it. The plan
    /// then has no step, and its other writes are not carried out.
    pub read_only: bool,
    /// Slots whose StatefulSet is to be deleted and recreated, and so must not be applied.
    pub recreated: BTreeSet<SlotName>,
    /// The single disruptive step of this reconcile.
    pub step: Step,
    /// The volume marks to write.
    pub marks: Vec<(SlotName, VolumeMark)>,
    /// The reason why the bootstrap cannot start yet.
    pub waiting: Option<String>,
    /// The nodes under maintenance, whose drains are to be renewed.
    pub drained: Vec<u32>,
    /// The node that stays undrained despite `spec.maintenance`, because no other node serves.
    pub refused_drain: Option<u32>,
    /// The reason why a drain of `spec.maintenance` cannot start yet.
    pub pending_drain: Option<String>,
    /// The security flags of all pod templates.
    pub security: NodeSecurity,
    /// The reason why the change from mode Disabled cannot begin.
    pub migration_blocker: Option<String>,
    /// The planned upgrade.
    pub upgrade: UpgradePlan,
    /// The planned stop or start of the whole cluster.
    pub power: PowerPlan,
    /// The planned restore with which the cluster starts.
    pub restore: RestorePlan,
    /// The volumes that do not have their target size yet.
    pub resizes: Vec<Resize>,
    /// The declared cluster settings to write, and those to reset, which have no value.
    pub settings: Vec<(String, Option<String>)>,
    /// The setting that records the declared names, and its value once those resets have succeeded.
    pub settings_record: Option<(&'static str, String)>,
    /// The progress message of a rolling restart.
    pub restarting: Option<String>,
    /// The reason why the disruption budget allows no eviction of a ready pod, if it does not.
    pub closed_budget: Option<ClosedBudget>,
    /// The pods whose NetworkPolicy needs egress rules.
    pub restricted_egress: RestrictedEgress,
    /// The planned load balancer.
    pub balancer: BalancerPlan,
    /// The databases to create, or to give their owner and dialect.
    pub databases: Vec<Database>,
    /// The changes to zone configurations.
    pub zone_configs: ZoneConfigPlan,
    /// The decisions about the other sites.
    pub sites: SitesPlan,
    /// The delay until the next reconcile, unless the outcome calls for an earlier one.
    pub requeue_after: Duration,
}

impl Plan {
    /// Whether the spec or the loss policy wants the slot's node decommissioned.
    pub fn should_decommission(&self, slot: &SlotName) -> bool {
        self.decommissions.iter().any(|it| it.holds_slot && it.slot == *slot && it.is_wanted())
    }

    /// Whether the cluster has a disruption budget. A single node has none, because it could never
    /// be evicted.
    pub fn has_budget(&self) -> bool {
        self.initialized && self.members > 0 && self.members + self.sites.remote_members > 1
    }

    /// Whether the list of members is known. If no node responds, a slot without a known member
    /// may still have one.
    pub(crate) fn knows_members(&self, observed: &Observed) -> bool {
        observed.view().is_some() || !self.initialized
    }

    /// Whether a slot is being removed before its node has joined.
    pub(crate) fn is_removed_before_join(&self, slot: &SlotName) -> bool {
        self.decommissions.iter().any(|it| it.slot == *slot && it.node_id.is_none())
    }
}

/// A slot of the cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PlannedSlot {
    /// The slot's name.
    pub slot: SlotName,
    /// The revision of the slot's pod template.
    pub revision: String,
    /// The version and image of the slot's pod template. An upgrade changes them slot by slot.
    pub release: Release,
    /// The claim template to keep, because that of a StatefulSet is immutable.
    pub claim: Option<ClaimTemplate>,
}

/// The part of a plan that describes an upgrade.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct UpgradePlan {
    /// The new value of `status.release`.
    pub release: Release,
    /// The new value of `status.upgrade`.
    pub status: Option<UpgradeStatus>,
    /// The stored phase, on which this reconcile acts.
    pub phase: Option<UpgradePhase>,
    /// The pod that checks the target image.
    pub preflight: Option<PreflightPod>,
    /// The backup to create before the first node is upgraded.
    pub backup: Option<Box<CrdbBackup>>,
    /// Whether to ask the database to finalize.
    pub finalizes: bool,
    /// Whether the finalization is due, and waits for the health gate.
    pub is_finalization_gated: bool,
}

impl UpgradePlan {
    /// Whether pods return to the old release.
    pub fn is_rolling_back(&self) -> bool {
        self.phase == Some(UpgradePhase::RollingBack)
    }

    /// Whether a pod runs `release`, given its annotation. A pod without one predates all upgrades.
    pub fn runs(&self, annotation: &str, release: &Release) -> bool {
        if annotation.is_empty() {
            *release == self.release
        } else {
            annotation == release.to_string()
        }
    }
}

/// The pod that checks the image of an upgrade.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PreflightPod {
    /// The pod's name, which differs for each attempt.
    pub name: String,
    /// The release to check.
    pub release: Release,
    /// Whether the pod exists. It is applied only once, because most of a pod is immutable.
    pub exists: bool,
}

/// The part of a plan that follows `spec.restore`.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct RestorePlan {
    /// Whether the cluster lacks its data, so that it serves no clients and gets no databases or
    /// zone configurations.
    pub is_pending: bool,
    /// The new value of `status.restore`.
    pub status: Option<InitialRestoreStatus>,
    /// The CrdbRestore to create.
    pub create: Option<Box<CrdbRestore>>,
    /// The name and UID of the CrdbRestore to delete.
    pub delete: Option<(String, String)>,
}

/// The part of a plan that follows `spec.power`.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct PowerPlan {
    /// The new value of `status.power`.
    pub status: Option<PowerStatus>,
    /// Whether the cluster is stopping or stopped, which suspends all other operations.
    pub is_off: bool,
    /// Whether the StatefulSets have no replica.
    pub has_no_pods: bool,
    /// The nodes to drain before the stop.
    pub drains: Vec<u32>,
    /// The nodes to undrain, because the stop was cancelled.
    pub undrains: Vec<u32>,
}

/// A volume that is smaller than its target.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Resize {
    /// The volume's slot.
    pub slot: SlotName,
    /// The target size.
    pub bytes: u64,
    /// Whether the claim requests that size already.
    pub is_requested: bool,
}

/// A disruption budget that allows no eviction of a ready pod.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClosedBudget {
    /// The event that opens the budget, for the status.
    pub until: String,
    /// Whether the one pod that is not Ready may be evicted all the same.
    pub evicts_unready: bool,
}

/// The reason why a reconcile must change nothing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Halt {
    /// The reason for the conditions.
    pub reason: HaltReason,
    /// The message for the conditions, which says what the user must do.
    pub message: String,
}

/// The kind of a halt, which is reported as the reason of a condition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HaltReason {
    /// The spec cannot be carried out.
    SpecInvalid,
    /// The volumes, nodes and status disagree about the cluster id.
    StaleVolume,
    /// The store chosen for the bootstrap is gone.
    BootstrapVolumeLost,
    /// Somebody else has the name of one of the cluster's Secrets, or of its site.
    NameConflict,
    /// The spec has less security than the volumes that it would adopt, or another repository.
    AdoptionRefused,
    /// The claims of a former cluster of the same name are still being deleted.
    PredecessorTerminating,
    /// This site is removed from its database.
    SiteRemoved,
}

impl From<HaltReason> for Reason {
    fn from(reason: HaltReason) -> Reason {
        match reason {
            HaltReason::SpecInvalid => Reason::SpecInvalid,
            HaltReason::SiteRemoved => Reason::SiteRemoved,
            HaltReason::StaleVolume => Reason::StaleVolume,
            HaltReason::BootstrapVolumeLost => Reason::BootstrapVolumeLost,
            HaltReason::NameConflict => Reason::NameConflict,
            HaltReason::AdoptionRefused => Reason::AdoptionRefused,
            HaltReason::PredecessorTerminating => Reason::PredecessorTerminating,
        }
    }
}

/// A disruptive action. It is recorded in the status before it is executed.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[expect(missing_docs, reason = "the fields identify the step's target")]
pub enum Step {
    /// No step is needed or possible.
    #[default]
    None,
    /// Initializes the first node.
    Bootstrap { slot: SlotName, cluster_id: String, store_uuid: String },
    /// Deletes a pod that is down, so that it is recreated from the current template.
    ReplacePod { slot: SlotName, pod_uid: String },
    /// Evicts a running pod, so that it is recreated.
    RestartPod { slot: SlotName, pod_uid: String },
    /// Drains a node's leases and SQL clients for maintenance.
    Drain { slot: SlotName, node_id: u32 },
    /// Ends a node's drain.
    Undrain { slot: SlotName, node_id: u32 },
    /// Starts moving a node's replicas away, unless a membership changed since `generation`.
    StartDecommission { slot: SlotName, node_id: u32, generation: u64 },
    /// Cancels a node's decommission.
    Recommission { slot: SlotName, node_id: u32 },
    /// Marks an empty node as decommissioned.
    Finalize { slot: SlotName, node_id: u32 },
    /// Deletes the StatefulSet of a node that is decommissioned or never joined.
    RemoveSlot { slot: SlotName, uid: String, node_id: Option<u32> },
    /// Deletes the StatefulSet of a node that belongs to another cluster.
    RemoveForeignSlot { slot: SlotName, uid: String },
    /// Deletes the volume claim of a decommissioned node.
    DeleteVolume { slot: SlotName, uid: String, node_id: u32, store_uuid: String },
    /// Deletes a never-bound claim and the pod that waits for it.
    ReplaceClaim { slot: SlotName, uid: String, pod_uid: Option<String> },
}

/// The changes to zone configurations.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ZoneConfigPlan {
    /// The configurations to write, parents first.
    pub writes: Vec<(ZoneTarget, ZoneSettings)>,
    /// The configurations to discard after the writes, children first.
    pub discards: Vec<ZoneTarget>,
}

impl ZoneConfigPlan {
    /// Whether there is nothing to write or discard.
    pub fn is_empty(&self) -> bool {
        self.writes.is_empty() && self.discards.is_empty()
    }
}
