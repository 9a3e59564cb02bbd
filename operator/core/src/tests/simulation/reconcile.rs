//! The operator's reconcile against a simulated [`World`], with the real planner, preconditions and
//! status.
//!
//! Each write and call has an injection point before and after it, at which the operator may crash
//! or the user may change the spec.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use crdb_api::names::SlotName;
use crdb_api::v1alpha1::{CrdbCluster, CrdbClusterStatus, Membership};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use k8s_openapi::jiff::Timestamp;

use super::Intent;
use super::images::Binary;
use super::world::{Set, World};
use crate::observed::{ClaimTemplate, NodeResponse, Observed};
use crate::outcome::{Applied, Outcome};
use crate::plan::{Plan, Step};
use crate::planner::{DecommissionQueries, plan};
use crate::status::{self, StatusInputs};
use crate::validate::{Desired, validate};
use crate::{Limits, preconditions};

/// The reason why a reconcile ended early.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Interruption {
    /// The operator crashed.
    Crashed,
    /// The CrdbCluster changed concurrently.
    Conflict,
}

/// A simulated world and an operator that keeps no state between reconciles.
#[derive(Clone, Debug)]
pub(super) struct Simulation {
    pub(super) world: World,
    /// The number of injection points passed so far.
    pub(super) points: usize,
    /// The point at which the operator crashes, once.
    pub(super) crashes_at: Option<usize>,
    /// The point at which the user acts, and the action.
    pub(super) event: Option<(usize, Intent)>,
    /// The staleness of the nodes' responses, in reconciles.
    pub(super) lag: usize,
    past_responses: VecDeque<BTreeMap<SlotName, NodeResponse>>,
    /// Whether preconditions are checked before a deletion.
    pub(super) checks_preconditions: bool,
}

impl Simulation {
    pub(super) fn new(world: World) -> Simulation {
        Simulation {
            world,
            points: 0,
            crashes_at: None,
            event: None,
            lag: 0,
            past_responses: VecDeque::new(),
            checks_preconditions: true,
        }
    }

    fn interruption_point(&mut self) -> Result<(), Interruption> {
        self.points += 1;
        if let Some((_, intent)) = self.event.take_if(|(at, _)| *at == self.points) {
            intent.inject(&mut self.world);
        }
        match self.crashes_at.take_if(|at| *at == self.points) {
            Some(_) => Err(Interruption::Crashed),
            None => Ok(()),
        }
    }

    fn observe(&mut self) -> Observed {
        let mut observed = self.world.observe();
        self.past_responses.push_back(std::mem::take(&mut observed.responses));
        while self.past_responses.len() > self.lag + 1 {
            self.past_responses.pop_front();
        }
        observed.responses = self.past_responses.front().cloned().unwrap_or_default();
        observed
    }

    pub(super) fn reconcile(&mut self) -> Result<(), Interruption> {
        let Some(mut cluster) = self.world.cluster.clone() else { return Ok(()) };
        let (mut version, limits) = (self.world.version, Limits::default());
        let desired = validate(&cluster).expect("the spec is valid");
        let stored = cluster.status.clone().unwrap_or_default();
        let mut observed = self.observe();
        observed.discount_time_off(stored.power.as_ref());
        self.interruption_point()?;
        if let Some(queries) = DecommissionQueries::select(&desired, &stored, &observed) {
            self.world.run_queries(&queries, &mut observed);
        }
        let plan = plan(&desired, &stored, &observed, &self.world.new_id("cluster"), &limits);
        let mut outcome = Outcome::default();
        if !plan.read_only {
            self.apply(&desired, &plan, &mut outcome.applied)?;
            self.mark(&observed, &plan)?;
            self.upkeep(&plan, &mut outcome)?;
            if let Some(recorded) = status::record(&stored, &plan, &self.time()) {
                self.write(&mut cluster, &mut version, recorded)?;
            }
            self.interruption_point()?;
            outcome.step_error = self.execute(&plan.step).err();
            self.interruption_point()?;
        }
        let before = cluster.status.clone().unwrap_or_default();
        let inputs = StatusInputs {
            desired: &desired,
            policy: None,
            before: &before,
            observed: &observed,
            plan: &plan,
            outcome: &outcome,
            limits: &limits,
        };
        let new = status::status(&inputs, &self.time());
        if status::should_write(&before, &new, Duration::from_secs(3600), &limits) {
            self.write(&mut cluster, &mut version, new)?;
        }
        Ok(())
    }

    fn time(&self) -> Time {
        Time(Timestamp::from_second(self.world.now).expect("the timestamp is in range"))
    }

    fn write(
        &mut self,
        cluster: &mut CrdbCluster,
        version: &mut u64,
        status: CrdbClusterStatus,
    ) -> Result<(), Interruption> {
        self.interruption_point()?;
        let Some(stored) = self.world.cluster.as_mut().filter(|_| self.world.version == *version)
        else {
            return Err(Interruption::Conflict);
        };
        stored.status = Some(status);
        self.world.version += 1;
        *version = self.world.version;
        cluster.status.clone_from(&stored.status);
        self.interruption_point()
    }

    fn apply(
        &mut self,
        desired: &Desired,
        plan: &Plan,
        applied: &mut Applied,
    ) -> Result<(), Interruption> {
        for planned in &plan.slots {
            let slot = &planned.slot;
            let Some(pool) = desired.pool(&slot.pool).filter(|_| !plan.recreated.contains(slot))
            else {
                continue;
            };
            applied.stateful_sets.insert(slot.stateful_set());
            if let Some(set) = self.world.sets.get_mut(slot) {
                assert!(
                    planned.claim.is_none() || planned.claim == set.claim,
                    "claim templates are immutable"
                );
                let new =
                    (planned.revision.clone(), planned.release.to_string(), plan.power.has_no_pods);
                if new != (set.revision.clone(), set.release.clone(), set.is_stopped) {
                    (set.revision, set.release, set.is_stopped) = new;
                    self.interruption_point()?;
                }
                continue;
            }
            self.interruption_point()?;
            let data = &desired.spec.storage_of(pool).data;
            let claim = ClaimTemplate {
                class: data.storage_class_name.clone(),
                bytes: crate::quantity::bytes(&data.size.0),
            };
            let set = Set {
                uid: self.world.new_id("set"),
                revision: planned.revision.clone(),
                release: planned.release.to_string(),
                is_stopped: plan.power.has_no_pods,
                claim: Some(claim),
                created: self.world.now,
            };
            self.world.sets.insert(slot.clone(), set);
            self.interruption_point()?;
        }
        Ok(())
    }

    /// Makes the writes for the preflight pod, volumes, a stop and a finalization.
    fn upkeep(&mut self, plan: &Plan, outcome: &mut Outcome) -> Result<(), Interruption> {
        let check =
            plan.upgrade.preflight.iter().map(|it| (it.name.clone(), it.release.to_string()));
        let checks = check.collect();
        if self.world.checks != checks {
            self.world.checks = checks;
            self.interruption_point()?;
        }
        for resize in plan.resizes.iter().filter(|it| !it.is_requested) {
            if let Some(claim) = self.world.claims.get_mut(&resize.slot) {
                claim.view.requested = Some(resize.bytes);
            }
            self.interruption_point()?;
        }
        outcome.is_drained = !plan.power.drains.is_empty();
        if plan.upgrade.finalizes {
            let members = self.world.pods.iter().filter(|(slot, _)| !self.world.is_leaving(slot));
            let newest = members.map(|(_, pod)| Binary::of(&pod.release).newest());
            self.world.active = newest.min().unwrap_or(self.world.active).max(self.world.active);
            self.interruption_point()?;
        }
        Ok(())
    }

    fn mark(&mut self, observed: &Observed, plan: &Plan) -> Result<(), Interruption> {
        for (slot, mark) in &plan.marks {
            self.interruption_point()?;
            let seen = observed.volumes.get(slot).map(|volume| &volume.uid);
            let claim = self.world.claims.get_mut(slot);
            if let Some(claim) = claim.filter(|claim| Some(&claim.view.uid) == seen) {
                claim.view.mark = mark.clone();
            }
        }
        for (slot, uid) in &plan.unready_pods {
            self.world.mark_unready(slot, uid);
        }
        self.interruption_point()
    }

    /// Executes a step as the operator's `StepExecutor` does.
    fn execute(&mut self, step: &Step) -> Result<(), String> {
        let world = &mut self.world;
        match step {
            Step::None | Step::Drain { .. } | Step::Undrain { .. } => {}
            Step::Bootstrap { slot, cluster_id, store_uuid } => {
                if world.cluster_id.as_ref().is_some_and(|known| known != cluster_id) {
                    return Err("cluster has already been initialized".to_owned());
                }
                if world.cluster_id.is_none() {
                    world.cluster_id = Some(cluster_id.clone());
                    world.add_node(1, slot.clone(), store_uuid.clone());
                    world.ranges = vec![[1].into(); 4];
                }
            }
            Step::ReplacePod { slot, pod_uid } | Step::RestartPod { slot, pod_uid } => {
                let is_down = |pod| !world.is_ready(pod);
                let is_safe = world.pods.get(slot).is_none_or(is_down)
                    || world.pods.iter().all(|(other, pod)| {
                        other == slot || !is_down(pod) || world.is_leaving(other)
                    });
                assert!(is_safe, "{slot} is stopped while another node is down");
                if world.pods.get(slot).is_some_and(|pod| pod.uid == *pod_uid) {
                    world.pods.remove(slot);
                }
            }
            Step::StartDecommission { node_id, generation, .. } => {
                if world.generation != *generation {
                    return Err("nodes left or came back meanwhile".to_owned());
                }
                world.change_membership(
                    *node_id,
                    Membership::Active,
                    Membership::Decommissioning,
                )?;
            }
            Step::Recommission { node_id, .. } => {
                world.change_membership(
                    *node_id,
                    Membership::Decommissioning,
                    Membership::Active,
                )?;
            }
            Step::Finalize { node_id, .. } => {
                if world.replicas(*node_id) > 0 {
                    return Err("the nodes are not empty".to_owned());
                }
                world.change_membership(
                    *node_id,
                    Membership::Decommissioning,
                    Membership::Decommissioned,
                )?;
            }
            Step::RemoveSlot { slot, uid, node_id } => {
                if self.checks_preconditions {
                    if let Some(id) = node_id {
                        world.check_decommissioned(*id)?;
                    }
                    preconditions::check_vacant(slot, *node_id, &world.members())?;
                }
                if world.sets.get(slot).is_some_and(|set| set.uid == *uid) {
                    world.sets.remove(slot);
                }
            }
            Step::DeleteVolume { slot, uid, node_id, store_uuid } => {
                let Some(claim) = world.claims.get(slot) else { return Ok(()) };
                if self.checks_preconditions {
                    world.check_decommissioned(*node_id)?;
                    let node = (*node_id, store_uuid.as_str());
                    preconditions::check_disposable(&claim.view, uid, node, &world.members())?;
                }
                // Kubernetes itself protects a claim that a pod uses.
                let used = world.sets.contains_key(slot) || world.pods.contains_key(slot);
                if claim.view.uid == *uid && !used {
                    world.claims.remove(slot);
                }
            }
            Step::RemoveForeignSlot { .. } => return Err("there is only one cluster".to_owned()),
            Step::ReplaceClaim { .. } => return Err("every claim here has a volume".to_owned()),
        }
        Ok(())
    }
}

impl World {
    fn change_membership(
        &mut self,
        id: u32,
        from: Membership,
        to: Membership,
    ) -> Result<(), String> {
        let node = self.nodes.get_mut(&id).ok_or("no such node")?;
        if node.membership == from {
            node.membership = to;
            self.generation += 1;
        }
        Ok(())
    }

    fn check_decommissioned(&self, id: u32) -> Result<(), String> {
        let membership = self.nodes.get(&id).map_or(Membership::Active, |node| node.membership);
        preconditions::check_decommissioned(id, membership, self.replicas(id))
    }
}
