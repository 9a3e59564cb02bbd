//! Simulation tests: the cluster converges and loses no replica, whatever the user changes during
//! an operation and wherever the operator crashes.
//!
//! The real planner ([`reconcile`]) runs against an in-memory Kubernetes and database ([`world`]).
//! Each [`Intent`] is injected at points of each [`Situation`], and so are operator crashes. Calls
//! to a real API server are left to the `operator` test tier.

mod day_two;
mod images;
mod reconcile;
mod tls;
mod world;

use crdb_api::conditions;
use crdb_api::v1alpha1::{
    CrdbCluster, DepartureSource, Finalization, Membership, NodeDecommission, Power, Reconcile,
    VolumePolicy,
};
use images::Binary;
use k8s_openapi::apimachinery::pkg::api::resource::Quantity;
use reconcile::{Interruption, Simulation};
use serde_json::json;
use world::World;

/// The declared number of nodes.
const NODES: u32 = 5;
/// The simulated seconds between two reconciles.
const RECONCILE_INTERVAL: u32 = 3;
/// The number of reconciles within which the cluster must converge.
const RECONCILES_MAX: usize = 400;

/// The number of points sampled for each pair of situation and intent.
const SAMPLED_POINTS: usize = 4;

/// The operation in progress.
#[derive(Clone, Copy, Debug)]
enum Situation {
    Bootstrap,
    Removal,
    Replacement,
    /// A machine stops responding.
    Loss,
    /// A volume is deleted, and a new node starts in its slot.
    Displacement,
    /// The situation that an intent creates.
    Of(Intent),
}

/// A change that the user makes during the operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Intent {
    ScaleUp,
    ScaleDown,
    DecommissionAnother,
    ReplaceAnother,
    /// Cancels all decommissions, and the lost machine returns.
    Cancel,
    /// Deletes the cluster, and declares it again later.
    Delete,
    /// Pauses the operator for a while.
    Pause,
    /// Recommissions a decommissioned node directly in the database.
    Recommission,
    /// Sets `spec.version`, which upgrades or rolls back.
    Upgrade(Binary),
    /// Sets the size of the volumes, in GiB. It starts at 10.
    Resize(u32),
    /// Stops the cluster for longer than a node may be down.
    Stop,
}

const MATRIX: [Intent; 12] = [
    Intent::Upgrade(Binary::New),
    Intent::Upgrade(Binary::Old),
    Intent::Resize(30),
    Intent::Resize(8),
    Intent::Stop,
    Intent::ScaleUp,
    Intent::ScaleDown,
    Intent::DecommissionAnother,
    Intent::ReplaceAnother,
    Intent::Cancel,
    Intent::Delete,
    Intent::Pause,
];

fn declared() -> CrdbCluster {
    let object = json!({
        "apiVersion": "crdb.dev/v1alpha1",
        "kind": "CrdbCluster",
        "metadata": {"name": "prod", "namespace": "db", "uid": "uid-1", "generation": 1},
        "spec": {
            "version": "v0.1.0",
            "profile": "Dev",
            "tls": {"mode": "Disabled"},
            "pools": [{"name": "a", "nodes": NODES}],
            "upgrade": {"canary": {"soakSeconds": 15, "readyTimeoutSeconds": 30}, "finalizeAfterSeconds": 15},
            "nodeLoss": {"autoReplace": "Always", "graceSeconds": 30},
            "deletionPolicy": {"whenDecommissioned": "Delete"},
        },
    });
    serde_json::from_value(object).expect("a cluster")
}

fn request_decommission(world: &mut World, node_id: u32, replace: bool) {
    let cluster_id = world.cluster_id.clone().unwrap_or_else(|| "none yet".to_owned());
    let entry = NodeDecommission {
        node_id,
        cluster_id,
        store_uuid: None,
        source: DepartureSource::Live,
        replace,
        finalize: Finalization::Automatic,
        reason: None,
    };
    world.edit(|cluster| cluster.spec.decommission.push(entry));
}

impl World {
    /// Changes the spec, as a user does.
    fn edit(&mut self, change: impl FnOnce(&mut CrdbCluster)) {
        if let Some(cluster) = &mut self.cluster {
            change(cluster);
            self.version += 1;
            let generation = cluster.metadata.generation.get_or_insert(0);
            *generation += 1;
        }
    }
}

impl Intent {
    fn inject(self, world: &mut World) {
        match self {
            Intent::ScaleUp => world.edit(|cluster| cluster.spec.pools[0].nodes += 1),
            Intent::ScaleDown => world.edit(|cluster| cluster.spec.pools[0].nodes -= 1),
            Intent::DecommissionAnother => request_decommission(world, 1, false),
            Intent::ReplaceAnother => request_decommission(world, 1, true),
            Intent::Cancel => {
                world.edit(|cluster| cluster.spec.decommission.clear());
                world.cut_off(3, false);
            }
            Intent::Delete => {
                world.later = world.cluster.take().map(|mut cluster| {
                    cluster.status = None;
                    cluster.metadata.uid = Some("uid-2".to_owned());
                    (world.now + 20, cluster)
                });
                world.version += 1;
            }
            Intent::Pause => {
                world.edit(|cluster| cluster.spec.reconcile = Reconcile::Paused);
                world.resume = Some(world.now + 60);
            }
            Intent::Recommission => world.recommission(2),
            Intent::Upgrade(binary) => {
                world.edit(|cluster| cluster.spec.version = binary.version())
            }
            Intent::Resize(size) => world.edit(|cluster| {
                cluster.spec.node_defaults.storage.data.size = Quantity(format!("{size}Gi"));
            }),
            Intent::Stop => {
                world.edit(|cluster| cluster.spec.power = Power::Stopped);
                world.start = Some(world.now + 60);
            }
        }
    }
}

impl Situation {
    /// Returns a simulation in which this situation has just begun.
    fn begin(self) -> Simulation {
        let mut run = Simulation::new(World::new(declared()));
        if matches!(self, Situation::Bootstrap) {
            return run;
        }
        run.run_until_converged().expect("a new cluster settles");
        let world = &mut run.world;
        match self {
            Situation::Bootstrap => {}
            Situation::Removal => request_decommission(world, 2, false),
            Situation::Replacement => request_decommission(world, 2, true),
            Situation::Loss => world.cut_off(3, true),
            Situation::Displacement => world.lose_volume(3),
            Situation::Of(intent) => intent.inject(world),
        }
        run.points = 0;
        run
    }
}

impl Simulation {
    /// Runs until the cluster has matched its spec for three reconciles in a row.
    fn run_until_converged(&mut self) -> Result<(), String> {
        let mut settled = 0;
        let mut why = String::new();
        for _ in 0..RECONCILES_MAX {
            // The simulated operator keeps no state, so a crash only ends the reconcile.
            match self.reconcile() {
                Ok(()) | Err(Interruption::Crashed | Interruption::Conflict) => {}
            }
            for _ in 0..RECONCILE_INTERVAL {
                self.world.tick();
                self.world.apply_delayed_intent();
                if let Some(lost) = self.world.lost_data() {
                    return Err(lost);
                }
            }
            let open = self.event.is_some() || self.crashes_at.is_some() || self.world.is_pending();
            match self.world.divergence() {
                None if !open => settled += 1,
                None => {}
                Some(found) => (settled, why) = (0, found),
            }
            if settled == 3 {
                return Ok(());
            }
        }
        let status = self.world.cluster.iter().flat_map(|it| &it.status);
        let messages: Vec<_> = status.flat_map(|it| &it.conditions).map(|it| &it.message).collect();
        Err(format!("not settled: {messages:?}: {why}"))
    }
}

impl World {
    /// Applies the delayed second half of an intent, once it is due.
    fn apply_delayed_intent(&mut self) {
        if let Some((_, cluster)) = self.later.take_if(|(at, _)| *at <= self.now) {
            self.cluster = Some(cluster);
            self.version += 1;
        }
        if self.cluster.is_some() && self.start.take_if(|at| *at <= self.now).is_some() {
            self.edit(|cluster| cluster.spec.power = Power::Running);
        }
        if self.resume.take_if(|at| *at <= self.now).is_some() {
            self.edit(|cluster| cluster.spec.reconcile = Reconcile::Enabled);
        }
    }

    fn is_pending(&self) -> bool {
        self.later.is_some() || self.resume.is_some() || self.start.is_some()
    }

    /// Describes how the cluster differs from its spec, or returns `None` if it has converged.
    fn divergence(&self) -> Option<String> {
        let cluster = self.cluster.as_ref()?;
        let status = cluster.status.clone().unwrap_or_default();
        let (spec, members) = (&cluster.spec, self.members());
        let ours = |entry: &&NodeDecommission| {
            let known = members.iter().any(|node| node.node_id == entry.node_id);
            !entry.replace && known && Some(&entry.cluster_id) == self.cluster_id.as_ref()
        };
        let holes = spec.decommission.iter().filter(ours).count();
        let wanted = spec.pools.iter().map(|pool| pool.nodes as usize).sum::<usize>() - holes;
        let stay: Vec<_> =
            members.iter().filter(|node| node.membership != Membership::Decommissioned).collect();
        let alive = stay.iter().all(|node| {
            node.membership == Membership::Active && node.downtime.is_zero() && node.replicas <= 4
        });
        if stay.len() != wanted || !alive {
            return Some(format!("{wanted} nodes are wanted, there are {stay:?}"));
        }
        if self.sets.len() != wanted {
            return Some(format!("StatefulSets: {:?}", self.sets.keys()));
        }
        if self.ranges.iter().any(|range| range.len() != wanted.min(3)) {
            return Some(format!("ranges: {:?}", self.ranges));
        }
        let used = |slot| self.sets.contains_key(slot) || self.pods.contains_key(slot);
        // The claim of a node that never joined is kept, because its contents are unknown.
        let known = self.claims.iter().filter(|(_, claim)| claim.view.mark.store_uuid.is_some());
        let left: Vec<_> = known.map(|(slot, _)| slot).filter(|slot| !used(slot)).collect();
        if !left.is_empty() && spec.deletion_policy.when_decommissioned == VolumePolicy::Delete {
            return Some(format!("volumes of nodes that left: {left:?}"));
        }
        if let Some(text) = self.release_or_volume_divergence(cluster, &status) {
            return Some(text);
        }
        let ready = conditions::is_true(&status.conditions, conditions::READY);
        let is_reconciling = conditions::is_true(&status.conditions, conditions::RECONCILING);
        (!ready || is_reconciling || status.operation.is_some()).then(|| {
            let messages = status.conditions.iter().map(|c| format!("{}: {}", c.reason, c.message));
            format!("{:?}; {}", status.operation, messages.collect::<Vec<_>>().join("; "))
        })
    }
}

/// Injects every intent at points of a situation, and then a crash at points of a run with that
/// intent. `some` limits each to that many evenly spread points.
fn run_matrix(situation: Situation, some: Option<usize>) {
    let spread = |points: usize| {
        let stride = some.map_or(1, |some| points.div_ceil(some).max(1));
        (1..=points).step_by(stride)
    };
    let begun = situation.begin();
    let mut alone = begun.clone();
    alone.run_until_converged().unwrap_or_else(|why| panic!("{situation:?} alone: {why}"));
    let (mut intents, mut ends) = (0, 0);
    for intent in MATRIX {
        let cell = |at: usize, crashes_at: Option<usize>| {
            let mut run = begun.clone();
            (run.event, run.crashes_at) = (Some((at, intent)), crashes_at);
            let ended = run.run_until_converged();
            ended.unwrap_or_else(|why| {
                panic!("{intent:?} at point {at} of {situation:?}, end at {crashes_at:?}: {why}")
            });
            run.points
        };
        for at in spread(alone.points) {
            cell(at, None);
            intents += 1;
        }
        let middle = alone.points / 2;
        for crashes_at in spread(cell(middle, None)) {
            cell(middle, Some(crashes_at));
            ends += 1;
        }
    }
    println!("{situation:?}: {intents} moments of intents, {ends} ends of the operator");
}

#[test]
fn any_change_during_a_bootstrap_converges() {
    run_matrix(Situation::Bootstrap, Some(SAMPLED_POINTS));
}

#[test]
fn any_change_during_a_removal_converges() {
    run_matrix(Situation::Removal, Some(SAMPLED_POINTS));
}

#[test]
fn any_change_during_a_replacement_converges() {
    run_matrix(Situation::Replacement, Some(SAMPLED_POINTS));
}

#[test]
fn any_change_during_a_machine_loss_converges() {
    run_matrix(Situation::Loss, Some(SAMPLED_POINTS));
}

#[test]
fn any_change_after_a_volume_loss_converges() {
    run_matrix(Situation::Displacement, Some(SAMPLED_POINTS));
}

/// Covers every point: thousands of runs, which need an optimized build.
#[test]
#[ignore = "takes minutes: cargo xtask soak operator"]
fn any_change_at_any_point_converges() {
    use Situation::{Bootstrap, Displacement, Loss, Removal, Replacement};
    let all = [Bootstrap, Removal, Replacement, Loss, Displacement];
    let all = all.into_iter().chain(day_two::OPERATIONS.map(Situation::Of));
    all.for_each(|situation| run_matrix(situation, None));
}

/// A decommissioned node is recommissioned directly in the database, while the nodes' caches still
/// report it as decommissioned. With the precondition checks nothing is deleted; without them, a
/// volume that holds replicas is.
#[test]
fn preconditions_protect_volumes_from_stale_observations() {
    let begun = Situation::Removal.begin();
    let run = |at: usize, checks_preconditions: bool| {
        let mut run = begun.clone();
        (run.lag, run.checks_preconditions) = (4, checks_preconditions);
        run.event = Some((at, Intent::Recommission));
        run.run_until_converged()
    };
    let mut alone = begun.clone();
    alone.lag = 4;
    alone.run_until_converged().expect("stale observations must not prevent convergence");
    let (mut caught, points) = (0, alone.points);
    for at in (1..=points).step_by(5) {
        run(at, true).unwrap_or_else(|why| panic!("recommission at point {at}: {why}"));
        caught += usize::from(run(at, false).is_err_and(|why| why.contains("no store")));
    }
    assert!(caught > 0, "the planted bug was not caught at any of {points} points");
}
