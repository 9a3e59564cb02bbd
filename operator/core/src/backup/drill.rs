//! Runs the restore drills of a schedule.
//!
//! ```text
//! record the drill -> find the name free, and record that -> create the scratch cluster
//!   -> restore with verify -> record the result -> delete the cluster and its volumes
//! ```
//!
//! Each reconcile takes one of these steps. A drill that is late is not cancelled: its cluster is
//! deleted.

use std::collections::{BTreeMap, BTreeSet};

use crdb_api::names::{self, SlotName};
use crdb_api::v1alpha1::{
    CrdbCluster, CrdbClusterSpec, DeletionPolicy, Drill, DrillStatus, Image, NodeDefaults,
    PodTemplate, Pool, Profile, Release, RestoreSource, Tls, TlsMode, VolumePolicy,
};
use crdb_api::{conditions, keys};
use serde_json::Value;

use super::inventory::timestamp;
use super::job::{
    JobCall, JobInputs, JobReport, JobRequest, advance, after_start, deadline_exceeded, explain,
    fail,
};
use super::problem::{Problem, Reason};
use super::schedule::{SchedulePlanner, second};
use crate::observed::{VolumeView, time_of};

/// The reason of a cluster's StorageReady, and of a drill's event, for volumes that are retained.
pub(super) const VOLUMES_RETAINED: &str = "VolumesRetained";
/// The prefix of the pod labels that Azure needs to give a pod access to the storage.
const IDENTITY_LABEL_PREFIX: &str = "azure.workload.identity/";

/// The objects that have the name of the scratch cluster.
#[derive(Clone, Debug, Default)]
pub struct Scratch {
    /// The CrdbCluster, which may be somebody else's.
    pub cluster: Option<CrdbCluster>,
    /// The volume claims.
    pub volumes: BTreeMap<SlotName, VolumeView>,
    /// The answer about the drill's job, if it has one.
    pub report: Option<JobReport>,
}

/// A step of a drill.
#[derive(Clone, Debug)]
pub enum DrillAction {
    /// Creates the scratch cluster.
    Create(Box<CrdbCluster>),
    /// Starts the recorded job in it. [`SchedulePlanner::drill_started`] takes the result.
    Restore(RestoreSource),
    /// Deletes the scratch cluster, which has this UID.
    DeleteCluster(String),
    /// Deletes these claims, each with its UID.
    DeleteVolumes(Vec<(SlotName, String)>),
}

impl SchedulePlanner<'_> {
    /// Starts or advances a drill. `fresh_id` is a random positive number.
    pub fn plan_drill(&mut self, scratch: &Scratch, fresh_id: i64) -> Option<DrillAction> {
        let (spec, now) = (self.schedule.spec.drill.as_ref(), self.observed.now);
        let Some(mut drill) = self.status.drill.take() else {
            self.status.drill = spec.filter(|it| self.is_drill_due(it)).map(|spec| DrillStatus {
                start_time: time_of(now),
                request: spec.request.clone(),
                ..DrillStatus::default()
            });
            return None;
        };
        if drill.restore.phase.is_finished() {
            return self.clean_up(drill, scratch);
        }
        let action = match spec {
            Some(spec) => self.run_drill(spec, &mut drill, scratch, fresh_id),
            None => {
                fail(&mut drill.restore, Reason::Cancelled.with("spec.drill was removed"), now);
                None
            }
        };
        self.store_drill(drill);
        action
    }

    /// Takes the result of [`DrillAction::Restore`].
    pub fn drill_started(&mut self, result: Result<(), Problem>) {
        let Some(mut drill) = self.status.drill.take() else { return };
        after_start(&mut drill.restore, result, self.observed.now);
        self.store_drill(drill);
    }

    /// Takes the error of any other step, which is then tried again.
    pub fn drill_blocked(&mut self, problem: Problem) {
        let running = self.status.drill.as_mut().filter(|it| !it.restore.phase.is_finished());
        if let Some(drill) = running {
            explain(&mut drill.restore, problem.clone());
        }
        self.failed(problem);
    }

    /// Returns the time of the next scheduled drill.
    pub(super) fn next_drill(&self) -> Option<i64> {
        let last = self.status.last_drill.as_ref().map(|drill| &drill.start_time);
        let since = last.or(self.status.start_time.as_ref())?;
        self.crons.as_ref()?.drills.as_ref()?.next_after(second(since))
    }

    fn is_drill_due(&self, spec: &Drill) -> bool {
        let served = self.status.last_drill.as_ref().map(|drill| &drill.request);
        let is_requested = !spec.request.is_empty() && served != Some(&spec.request);
        let is_scheduled = self.next_drill().is_some_and(|due| due <= self.observed.now);
        let is_possible = self.obstacle.is_none()
            && self.status.last_success.is_some()
            && self.newest().is_some();
        is_possible && (is_requested || is_scheduled || self.has_undrilled_chains())
    }

    /// Whether the schedule has no result of a drill, but chains from before it was created again.
    /// The last drill of its predecessor may have failed.
    pub(super) fn has_undrilled_chains(&self) -> bool {
        let (status, spec) = (&self.status, self.schedule.spec.drill.as_ref());
        let Some(start) = &status.start_time else { return false };
        // The request may have been made only at the former coordinator.
        let is_site = self.observed.cluster.iter().any(|it| it.spec.multi_cluster.is_some());
        spec.is_some_and(|it| it.schedule.is_some() || !it.request.is_empty() || is_site)
            && status.last_drill.is_none()
            && status.chains.iter().any(|it| it.managed && timestamp(&it.end_time) < start.0)
    }

    /// Stores a drill that was running, and its result if it has just ended.
    fn store_drill(&mut self, mut drill: DrillStatus) {
        if drill.restore.phase.is_finished() {
            let seconds = self.observed.now - second(&drill.start_time);
            drill.duration_seconds = Some(u32::try_from(seconds).unwrap_or(0));
            // The job ends with its cluster.
            drill.restore.active = false;
            self.status.last_drill = Some(drill.clone());
        }
        self.status.drill = Some(drill);
    }

    fn run_drill(
        &self,
        spec: &Drill,
        drill: &mut DrillStatus,
        scratch: &Scratch,
        fresh_id: i64,
    ) -> Option<DrillAction> {
        let (name, now) = (names::drill_cluster(self.name()), self.observed.now);
        let deadline = second(&drill.start_time) + i64::from(spec.deadline_seconds);
        let own = scratch.cluster.as_ref().filter(|it| self.owns(&it.metadata));
        let ready =
            own.and_then(|it| conditions::find(&it.status.as_ref()?.conditions, conditions::READY));
        drill.volume_warning = own.and_then(volume_warning).or(drill.volume_warning.take());
        let mut action = None;
        if drill.restore.active || (drill.owns_name && ready.is_some_and(|it| it.status == "True"))
        {
            let collection = self.status.collection.clone();
            let request = JobRequest { cluster: name, collection, deadline, ..Default::default() };
            let (report, limits) = (scratch.report.clone(), self.limits);
            let inputs =
                JobInputs { request: &request, cluster: own, report, fresh_id, now, limits };
            let (status, call) = advance(inputs, &drill.restore);
            drill.restore = status;
            if call == Some(JobCall::Start) {
                match self.drill_source(spec) {
                    Ok(source) => action = Some(DrillAction::Restore(source)),
                    Err(problem) => explain(&mut drill.restore, problem),
                }
            }
        } else if drill.owns_name && own.is_some() {
            let why = ready.map(|it| format!(": {}", it.message)).unwrap_or_default();
            let text = format!("waiting for the scratch cluster {name}{why}");
            explain(&mut drill.restore, Reason::ClusterNotReady.with(text));
        } else {
            action = self.create_scratch(spec, drill, scratch);
        }
        if now >= deadline {
            let problem = deadline_exceeded(&drill.restore, deadline);
            fail(&mut drill.restore, problem, now);
            return None;
        }
        action
    }

    /// Returns the schedule's newest restorable time. The newest backup of the directory may be
    /// another writer's, and would prove nothing about this schedule.
    fn drill_source(&self, spec: &Drill) -> Result<RestoreSource, Problem> {
        if let Some(problem) = self.listing_error().filter(|_| !self.is_listed()) {
            return Err(problem);
        }
        let missing = || Reason::BackupMissing.with("the schedule has no restorable backup");
        Ok(RestoreSource {
            chain: Some(self.newest_chain().ok_or_else(missing)?.to_owned()),
            as_of: self.status.newest_restorable_time.clone(),
            skip_zone_configs: spec.skip_zone_configs,
            verify: true,
            ..RestoreSource::newest(self.schedule.spec.storage.clone())
        })
    }

    /// Claims the name, and in the next reconcile creates the cluster.
    fn create_scratch(
        &self,
        spec: &Drill,
        drill: &mut DrillStatus,
        scratch: &Scratch,
    ) -> Option<DrillAction> {
        let name = names::drill_cluster(self.name());
        // The scratch cluster would adopt the volumes, and they would be deleted with it.
        let volume = scratch.volumes.keys().next().map(|it| format!("claim {}", it.volume_claim()));
        let cluster = scratch.cluster.as_ref().map(|_| format!("CrdbCluster {name}"));
        if let Some(object) = cluster.or(volume) {
            drill.owns_name = false;
            let text = format!("{object} exists, and the scratch cluster needs its name");
            explain(&mut drill.restore, Reason::NameConflict.with(text));
            return None;
        }
        let Some(source) = &self.observed.cluster else {
            let text = "the cluster is gone, whose spec the scratch cluster copies";
            explain(&mut drill.restore, Reason::ClusterNotFound.with(text));
            return None;
        };
        if let Err(problem) = check_regions(&source.spec, spec) {
            fail(&mut drill.restore, problem, self.observed.now);
            return None;
        }
        if !std::mem::replace(&mut drill.owns_name, true) {
            explain(&mut drill.restore, Reason::Starting.with(format!("creating cluster {name}")));
            return None;
        }
        let mut cluster = CrdbCluster::new(&name, scratch_spec(source, spec));
        self.adopt(&mut cluster.metadata, keys::LABEL_DRILL);
        Some(DrillAction::Create(Box::new(cluster)))
    }

    /// Removes what a finished drill has left, and then forgets it.
    fn clean_up(&mut self, drill: DrillStatus, scratch: &Scratch) -> Option<DrillAction> {
        let action = match &scratch.cluster {
            Some(cluster) if self.owns(&cluster.metadata) => {
                let is_live = cluster.metadata.deletion_timestamp.is_none();
                cluster.metadata.uid.clone().filter(|_| is_live).map(DrillAction::DeleteCluster)
            }
            None if drill.owns_name => {
                // The cluster has deleted the claims that carry its id. Those of nodes that were
                // never initialized carry none.
                let left = scratch.volumes.iter();
                let left = left.filter(|(_, it)| !it.terminating && it.mark.cluster_id.is_none());
                let left: Vec<_> = left.map(|(slot, it)| (slot.clone(), it.uid.clone())).collect();
                if left.is_empty() {
                    return None;
                }
                Some(DrillAction::DeleteVolumes(left))
            }
            Some(_) | None => return None,
        };
        self.status.drill = Some(drill);
        action
    }
}

/// Returns the scratch cluster's warning that its storage class retains deleted volumes.
fn volume_warning(scratch: &CrdbCluster) -> Option<String> {
    let storage =
        conditions::find(&scratch.status.as_ref()?.conditions, conditions::STORAGE_READY)?;
    (storage.reason == VOLUMES_RETAINED).then(|| {
        format!("each drill leaves a copy of the data. In the scratch cluster, {}", storage.message)
    })
}

/// Refuses pools that could not keep rows in their regions, unless the spec accepts that.
fn check_regions(source: &CrdbClusterSpec, drill: &Drill) -> Result<(), Problem> {
    let regions = |pools: &[Pool]| -> BTreeSet<String> {
        pools.iter().filter(|it| it.nodes > 0).filter_map(|it| it.region.clone()).collect()
    };
    let mut needed = regions(&source.pools);
    let of_sites = source.topology.iter().filter(|_| source.multi_cluster.is_some());
    needed.extend(of_sites.flat_map(|it| &it.regions).map(|region| region.name.clone()));
    let pools = if drill.pools.is_empty() { &source.pools } else { &drill.pools };
    let missing = Vec::from_iter(&needed - &regions(pools));
    if missing.is_empty() || drill.skip_zone_configs {
        return Ok(());
    }
    Err(Reason::RegionsMissing.with(format!(
        "spec.drill.pools has no node in {}, so rows could leave their regions: add pools, or set \
         spec.drill.skipZoneConfigs",
        missing.join(", ")
    )))
}

/// Removes the labels by which users' Services would select scratch pods, and the priority with
/// which those would preempt others.
fn isolate(mut template: PodTemplate) -> PodTemplate {
    let labels = template.0.get_mut("metadata").and_then(|metadata| metadata.get_mut("labels"));
    if let Some(Value::Object(labels)) = labels {
        labels.retain(|key, _| key.starts_with(IDENTITY_LABEL_PREFIX));
    }
    if let Some(Value::Object(spec)) = template.0.get_mut("spec") {
        spec.remove("priorityClassName");
    }
    template
}

/// Returns the spec of a scratch cluster: nodes like those of `source`, closed to all clients, and
/// with volumes that are deleted with it.
fn scratch_spec(source: &CrdbCluster, drill: &Drill) -> CrdbClusterSpec {
    let spec = &source.spec;
    // During an upgrade, the release of the spec may be one that fails.
    let running = source.status.as_ref().and_then(|status| status.release.clone());
    let Release { version, repository, digest } = running.unwrap_or_else(|| Release::of(spec));
    let mode = if spec.tls.is_enabled() { TlsMode::OperatorCA } else { TlsMode::Disabled };
    let mut network_policy = spec.network_policy.clone();
    network_policy.allowed_sources = network_policy.enabled.then(Vec::new);
    let inherited = || spec.node_defaults.pod_template.clone().map(isolate);
    let pod_template = drill.pod_template.clone().or_else(inherited);
    let delete = VolumePolicy::Delete;
    CrdbClusterSpec {
        version,
        image: Image { repository, digest, ..spec.image.clone() },
        profile: Profile::Dev,
        tls: Tls::new(mode),
        topology: spec.topology.clone(),
        node_defaults: NodeDefaults { pod_template, ..spec.node_defaults.clone() },
        pools: if drill.pools.is_empty() { spec.pools.clone() } else { drill.pools.clone() },
        service_account: spec.service_account.clone(),
        network_policy,
        deletion_policy: DeletionPolicy { when_deleted: delete, when_decommissioned: delete },
        deletion_protection: false,
        decommission: Vec::new(),
        decommission_policy: Default::default(),
        maintenance: Vec::new(),
        replication: None,
        databases: Vec::new(),
        node_loss: Default::default(),
        upgrade: Default::default(),
        power: Default::default(),
        cluster_settings: BTreeMap::new(),
        load_balancer: Default::default(),
        reconcile: Default::default(),
        restore: None,
        multi_cluster: None,
    }
}
