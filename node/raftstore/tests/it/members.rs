//! Tests of crashes during replica changes.

use std::time::Duration;

use crdb_keys::layout::{RangeLocal, range_local_key};
use crdb_keys::{RangeId, StoreId};
use crdb_raftstore::{Input, ReplicaChange, StoreConfig};
use crdb_storage::{Family, Reader as _};

use crate::cluster::{self, Cluster, change, get, outcome, put};

fn no_queue(config: &mut StoreConfig) {
    config.replicate_queue = false;
}

fn has_replica(cluster: &Cluster, id: u32) -> bool {
    let record = range_local_key(RangeId(4), RangeLocal::Replica);
    cluster.nodes[&id].engine.get(Family::Local, &record).unwrap().is_some()
}

/// Returns a cluster of three, the leaseholder of r4, and the other two nodes.
fn three() -> (Cluster, u32, [u32; 2]) {
    let mut cluster = Cluster::three(no_queue);
    assert_eq!(outcome(&cluster.routed("x", &put("x", "1"))), "ok");
    let (_, holder) = cluster.owner("x").unwrap();
    let mut others = [1, 2, 3].into_iter().filter(|id| *id != holder);
    let others = [others.next().unwrap(), others.next().unwrap()];
    (cluster, holder, others)
}

#[test]
fn a_replica_recovers_the_committed_configuration_from_its_log_after_a_crash() {
    let (mut cluster, holder, [leaver, absent]) = three();
    cluster.add(4);
    cluster.start(4);
    cluster.publish_stores();
    for id in 1..=4 {
        cluster.cut.extend([(absent, id), (id, absent)]);
    }
    // n4 writes the log and votes, but applies nothing, because its snapshot is not ingested yet.
    cluster.work_parts = 0;
    change(&mut cluster, 4, ReplicaChange::AddLearner(StoreId(4)));
    cluster.run(Duration::from_secs(1));
    let (promote, demote) = (vec![StoreId(4)], vec![StoreId(leaver)]);
    change(&mut cluster, 4, ReplicaChange::Promote { promote, demote });
    change(&mut cluster, 4, ReplicaChange::LeaveJoint);
    change(&mut cluster, 4, ReplicaChange::RemoveLearner(StoreId(leaver)));
    cluster.wait("the old member to go", |cluster| !has_replica(cluster, leaver));
    // One of the three members is lost. The other two have all committed writes.
    cluster.crash(holder, usize::MAX);
    // Let the messages in flight arrive first.
    cluster.run(Duration::from_millis(10));
    cluster.crash(4, 0);
    cluster.work_parts = usize::MAX;
    cluster.cut.clear();
    cluster.start(4);
    cluster.wait("a leaseholder", |cluster| cluster.leaseholder(4).is_some());
    assert_eq!(outcome(&cluster.routed("x", &get("x"))), "1");
}

#[test]
fn a_removed_replica_that_crashes_is_destroyed_after_the_restart() {
    let (mut cluster, holder, [leaver, _]) = three();
    let demote = vec![StoreId(leaver)];
    change(&mut cluster, 4, ReplicaChange::Promote { promote: Vec::new(), demote });
    change(&mut cluster, 4, ReplicaChange::LeaveJoint);
    let change = ReplicaChange::RemoveLearner(StoreId(leaver));
    cluster.input(holder, Input::ChangeReplicas { range_id: RangeId(4), change });
    cluster.wait("it to apply its removal", |cluster| {
        let known = cluster.handle(leaver).descriptor_of(&cluster::key("x"));
        known.is_some_and(|range| range.replicas.iter().all(|it| it.store_id != leaver))
    });
    assert!(has_replica(&cluster, leaver));
    cluster.crash(leaver, 0);
    cluster.start(leaver);
    cluster.wait("its end", |cluster| !has_replica(cluster, leaver));
}
