//! Simulation tests of upgrades, resizes and stops.

use crdb_api::conditions;
use crdb_api::v1alpha1::{
    AutoGrow, CrdbCluster, CrdbClusterStatus, MaintenanceWindow, PodUpdatePolicy,
    UpgradeFinalization, UpgradePhase, UpgradeStatus, Weekday,
};
use crdb_settings::Version;
use serde_json::json;

use super::images::Binary;
use super::reconcile::Simulation;
use super::world::World;
use super::{Intent, NODES, RECONCILE_INTERVAL, RECONCILES_MAX, Situation, run_matrix};
use crate::quantity;

/// The operations into which other intents are injected.
pub(super) const OPERATIONS: [Intent; 5] = [
    Intent::Upgrade(Binary::New),
    Intent::Upgrade(Binary::Crashing),
    Intent::Resize(20),
    Intent::Resize(9),
    Intent::Stop,
];

impl World {
    /// Describes an unfinished upgrade, or a pod or volume that differs from the spec.
    pub(super) fn release_or_volume_divergence(
        &self,
        cluster: &CrdbCluster,
        status: &CrdbClusterStatus,
    ) -> Option<String> {
        let version = match &status.upgrade {
            None => &cluster.spec.version,
            Some(it)
                if matches!(it.phase, UpgradePhase::Refused | UpgradePhase::RolledBack)
                    && it.to.version == cluster.spec.version =>
            {
                &it.from.version
            }
            Some(upgrade) => return Some(format!("{upgrade:?}")),
        };
        let size = quantity::bytes(&cluster.spec.node_defaults.storage.data.size.0);
        self.pods.iter().filter(|(slot, _)| self.sets.contains_key(slot)).find_map(|(slot, pod)| {
            let capacity = self.claims.get(slot)?.view.capacity;
            let is_current =
                pod.release.ends_with(version) && self.active == Binary::of(version).newest();
            let is_done = is_current
                && capacity >= size
                && conditions::is_true(&status.conditions, conditions::STORAGE_READY);
            (!is_done).then(|| {
                format!("{slot} runs {} at {} on {capacity:?} bytes", pod.release, self.active)
            })
        })
    }

    fn status(&self) -> CrdbClusterStatus {
        self.cluster.as_ref().and_then(|it| it.status.clone()).unwrap_or_default()
    }

    fn upgrade(&self) -> UpgradeStatus {
        self.status().upgrade.expect("an upgrade is recorded")
    }

    fn is_in(&self, phase: UpgradePhase) -> bool {
        self.status().upgrade.is_some_and(|it| it.phase == phase)
    }

    fn pods_of(&self, binary: Binary) -> usize {
        self.pods.values().filter(|pod| Binary::of(&pod.release) == binary).count()
    }

    fn pod_uids(&self) -> Vec<String> {
        self.pods.values().map(|pod| pod.uid.clone()).collect()
    }

    fn reason(&self, type_: &str) -> String {
        conditions::find(&self.status().conditions, type_)
            .map(|it| it.reason.clone())
            .unwrap_or_default()
    }
}

impl Simulation {
    fn settled() -> Simulation {
        Situation::Of(Intent::Upgrade(Binary::Old)).begin()
    }

    fn run_until(&mut self, is_reached: impl Fn(&World) -> bool) {
        for _ in 0..RECONCILES_MAX {
            if is_reached(&self.world) {
                return;
            }
            self.reconcile().expect("nothing interrupts the reconcile");
            (0..RECONCILE_INTERVAL).for_each(|_| self.world.tick());
        }
        panic!("not reached: {:#?}", self.world.status());
    }

    fn run_for(&mut self, seconds: i64) {
        let end = self.world.now + seconds;
        self.run_until(|world| world.now >= end);
    }
}

#[test]
fn any_change_during_an_upgrade_converges() {
    OPERATIONS[..2].iter().for_each(|it| run_matrix(Situation::Of(*it), Some(2)));
}

#[test]
fn any_change_during_a_resize_or_a_stop_converges() {
    OPERATIONS[2..].iter().for_each(|it| run_matrix(Situation::Of(*it), Some(2)));
}

#[test]
#[ignore = "takes minutes: cargo xtask soak operator"]
fn each_operation_survives_a_crash_at_every_point() {
    for operation in OPERATIONS {
        let begun = Situation::Of(operation).begin();
        let mut alone = begun.clone();
        alone.run_until_converged().unwrap();
        for at in 1..=alone.points {
            let mut run = begun.clone();
            run.crashes_at = Some(at);
            run.run_until_converged().unwrap_or_else(|why| panic!("{operation:?} at {at}: {why}"));
            assert_eq!(run.world.active, alone.world.active, "{operation:?} at {at}");
        }
        println!("{operation:?}: {0} of {0} crashes converged", alone.points);
    }
}

#[test]
fn a_bad_canary_is_rolled_back_and_stays_the_only_one() {
    let cases = [
        (Binary::Crashing, "crashed"),
        (Binary::Unready, "not ready for 30 s"),
        (Binary::Erring, "33 % of the statements"),
    ];
    for (binary, text) in cases {
        let mut run = Situation::Of(Intent::Upgrade(binary)).begin();
        let before = run.world.pod_uids();
        run.run_until_converged().unwrap();
        assert!(run.world.upgrade().failure.unwrap().contains(text), "{binary:?}");
        assert_eq!(run.world.reason(conditions::DEGRADED), "UpgradeFailed");
        assert_eq!(run.world.reason(conditions::STALLED), "UpgradeFailed");
        assert_eq!(run.world.pod_uids()[1..], before[1..]);
        run.world.edit(|cluster| cluster.spec.upgrade.retry_request = "again".to_owned());
        run.run_until(|world| world.pods_of(binary) == 1);
    }
}

#[test]
fn a_missing_image_and_a_downgrade_after_finalization_are_refused() {
    let mut run = Situation::Of(Intent::Upgrade(Binary::New)).begin();
    run.run_until_converged().unwrap();
    let before = run.world.pod_uids();
    for (binary, text) in
        [(Binary::Missing, "not found"), (Binary::Old, "finalized at version 0.1-5")]
    {
        Intent::Upgrade(binary).inject(&mut run.world);
        run.run_until_converged().unwrap();
        assert!(run.world.upgrade().failure.unwrap().contains(text), "{binary:?}");
        assert_eq!(run.world.reason(conditions::DEGRADED), "UpgradeRefused");
        assert_eq!(run.world.reason(conditions::STALLED), "UpgradeRefused");
    }
    assert_eq!(run.world.pod_uids(), before);
}

#[test]
fn adopted_volumes_reach_another_release_only_by_an_upgrade() {
    let mut run = Simulation::settled();
    for (binary, running, reason) in [
        (Binary::Crashing, Binary::Old, "UpgradeFailed"),
        (Binary::New, Binary::New, "AsExpected"),
        (Binary::Old, Binary::New, "UpgradeRefused"),
    ] {
        Intent::Upgrade(binary).inject(&mut run.world);
        Intent::Delete.inject(&mut run.world);
        run.run_until_converged().unwrap_or_else(|why| panic!("{binary:?}: {why}"));
        assert_eq!(run.world.pods_of(running), NODES as usize, "{binary:?}");
        assert_eq!(run.world.reason(conditions::DEGRADED), reason, "{binary:?}");
    }
}

#[test]
fn an_eviction_during_the_canary_upgrades_no_second_node() {
    let mut run = Situation::Of(Intent::Upgrade(Binary::New)).begin();
    run.run_until(|world| world.pods_of(Binary::New) == 1);
    run.world.edit(|cluster| cluster.spec.upgrade.paused = true);
    run.world.pods.pop_last();
    run.run_for(100);
    assert_eq!((run.world.pods_of(Binary::New), run.world.pods.len()), (1, NODES as usize));
}

#[test]
fn a_manual_finalization_waits_for_the_id_of_its_own_upgrade() {
    let mut run = Situation::Of(Intent::Upgrade(Binary::New)).begin();
    run.world.edit(|cluster| {
        cluster.spec.upgrade.finalization = Some(UpgradeFinalization::Manual);
        cluster.spec.upgrade.finalize_request = "v0.2.0-1".to_owned();
    });
    run.run_until(|world| world.is_in(UpgradePhase::AwaitingFinalize));
    run.run_for(100);
    assert_eq!(run.world.active, Version::PLACEMENT);
    let mut back = run.clone();
    Intent::Upgrade(Binary::Old).inject(&mut back.world);
    back.run_until_converged().unwrap();
    assert_eq!((back.world.pods_of(Binary::New), back.world.status().upgrade), (0, None));
    let id = run.world.upgrade().id;
    run.world.edit(|cluster| cluster.spec.upgrade.finalize_request = id);
    run.run_until_converged().unwrap();
    assert_eq!(run.world.active, Version::CLEANUP);
}

#[test]
fn a_changed_pod_rolls_only_by_policy_and_within_the_window() {
    let mut run = Simulation::settled();
    let before = run.world.pod_uids();
    let arguments = serde_json::from_value(json!({"set": ["--cache=1GiB"]})).unwrap();
    run.world.edit(|cluster| cluster.spec.node_defaults.extra_args = Some(arguments));
    run.run_for(60);
    // The simulation starts on a Monday.
    let window = |day| MaintenanceWindow {
        days: vec![day],
        start: "00:00".to_owned(),
        duration_minutes: 1440,
    };
    run.world.edit(|cluster| {
        cluster.spec.upgrade.pod_update_policy = Some(PodUpdatePolicy::Rolling);
        cluster.spec.upgrade.maintenance_window = Some(window(Weekday::Tuesday));
    });
    run.run_for(60);
    assert_eq!(run.world.pod_uids(), before);
    run.world
        .edit(|cluster| cluster.spec.upgrade.maintenance_window = Some(window(Weekday::Monday)));
    run.run_until(|world| world.pod_uids().iter().all(|uid| !before.contains(uid)));
}

#[test]
fn an_impossible_size_is_taken_back_without_replacing_a_node() {
    let mut run = Situation::Of(Intent::Resize(5000)).begin();
    run.run_for(30);
    assert_eq!(run.world.reason(conditions::STORAGE_READY), "Resizing");
    Intent::Resize(10).inject(&mut run.world);
    run.run_until_converged().unwrap();
    assert_eq!(run.world.nodes.len(), NODES as usize);
}

#[test]
fn another_class_replaces_one_node_at_a_time() {
    let mut run = Simulation::settled();
    let class = Some("fast".to_owned());
    run.world.edit(|cluster| {
        cluster.spec.node_defaults.storage.data.storage_class_name.clone_from(&class)
    });
    run.run_until(|world| {
        assert!((NODES..=NODES + 2).contains(&u32::try_from(world.sets.len()).unwrap()));
        let leaving = world.nodes.values().filter(|it| it.membership.as_str() == "Decommissioning");
        assert!(leaving.count() <= 1);
        world.claims.values().all(|claim| claim.view.class == class)
    });
    assert_eq!(run.world.nodes.len(), 2 * NODES as usize);
}

#[test]
fn a_size_that_the_data_does_not_fit_replaces_no_node() {
    let mut run = Simulation::settled();
    run.world.used_bytes = 5 << 30;
    Intent::Resize(5).inject(&mut run.world);
    run.run_for(60);
    assert_eq!(run.world.reason(conditions::STALLED), "ResizeRefused");
    Intent::Stop.inject(&mut run.world);
    run.run_for(120);
    assert_eq!(run.world.sets.len(), NODES as usize);
    Intent::Resize(6).inject(&mut run.world);
    run.run_until_converged().unwrap();
    assert_eq!(run.world.nodes.len(), 2 * NODES as usize);
}

#[test]
fn an_operation_is_reconciling_from_its_first_reconcile_to_its_end() {
    for intent in [Intent::Upgrade(Binary::New), Intent::Resize(20), Intent::Resize(9)] {
        let mut run = Situation::Of(intent).begin();
        run.run_for(1);
        run.run_until(|world| world.reason(conditions::RECONCILING).is_empty());
        assert_eq!(run.world.reason(conditions::STALLED), "", "{intent:?}");
        let state = |world: &World| -> Vec<_> {
            let slots = world.sets.keys();
            slots.map(|it| (world.pods[it].uid.clone(), world.claims[it].view.capacity)).collect()
        };
        let when_current = state(&run.world);
        run.run_until_converged().unwrap();
        assert_eq!(state(&run.world), when_current, "{intent:?}");
    }
}

#[test]
fn a_node_that_is_not_ready_does_not_count_as_running_the_new_version() {
    let mut run = Situation::Of(Intent::Upgrade(Binary::Unready)).begin();
    run.run_until(|world| world.status().upgrade.is_some_and(|it| it.upgraded_nodes == 1));
    let status = run.world.status();
    let text = &conditions::find(&status.conditions, conditions::PROGRESSING).unwrap().message;
    assert!(text.starts_with("0 of ") && text.contains("1 upgraded but not ready"), "{text}");
}

#[test]
fn a_volume_grows_by_itself_up_to_the_limit() {
    let mut run = Simulation::settled();
    let policy: AutoGrow = serde_json::from_value(json!({"limit": "20Gi"})).unwrap();
    run.world.edit(|cluster| cluster.spec.node_defaults.storage.data.auto_grow = Some(policy));
    for (used, capacity) in [(7, 10), (8, 15), (19, 20)] {
        run.world.used_bytes = used << 30;
        run.run_for(30);
        assert!(
            run.world.claims.values().all(|it| it.view.capacity == Some(capacity << 30)),
            "{used}"
        );
    }
}

#[test]
fn time_spent_off_does_not_count_as_a_loss() {
    let mut run = Situation::Of(Intent::Stop).begin();
    run.run_until(|world| world.pods.is_empty());
    run.run_for(600);
    assert_eq!(run.world.reason(conditions::READY), "Stopped");
    run.world.apply_delayed_intent();
    run.run_until(|world| !world.pods.is_empty());
    let mut observed = run.world.observe();
    for response in observed.responses.values_mut() {
        let crate::observed::NodeResponse::Member { view, .. } = response else { continue };
        view.nodes[2].downtime = std::time::Duration::from_secs(600);
    }
    observed.discount_time_off(run.world.status().power.as_ref());
    assert!(observed.view().unwrap().nodes[2].downtime.as_secs() < 10);
}
