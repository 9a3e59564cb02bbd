//! Tests the removal of a replica whose range has left every store that the replica knows.

use std::time::Duration;

use crdb_keys::layout::{RangeLocal, range_local_key};
use crdb_keys::{RangeId, StoreId};
use crdb_raftstore::{ReplicaChange, StoreConfig};
use crdb_storage::{Family, Reader as _};

use crate::cluster::{Cluster, change, get, key, outcome, put, split, transfer};

fn no_queue(config: &mut StoreConfig) {
    config.replicate_queue = false;
}

/// Moves a replica of r4 from one store to another.
fn relocate(cluster: &mut Cluster, from: u32, to: u32) {
    let (from, to) = (StoreId(from), StoreId(to));
    change(cluster, 4, ReplicaChange::AddLearner(to));
    cluster.run(Duration::from_secs(1));
    change(cluster, 4, ReplicaChange::Promote { promote: vec![to], demote: vec![from] });
    change(cluster, 4, ReplicaChange::LeaveJoint);
    change(cluster, 4, ReplicaChange::RemoveLearner(from));
}

fn has_replica(cluster: &Cluster, id: u32, range: u64) -> bool {
    let record = range_local_key(RangeId(range), RangeLocal::Replica);
    cluster.nodes[&id].engine.get(Family::Local, &record).unwrap().is_some()
}

#[test]
fn an_orphan_finds_out_by_the_meta_range_and_makes_room_for_its_successor() {
    let mut cluster = Cluster::three(no_queue);
    for id in 4..=6 {
        cluster.add(id);
        cluster.start(id);
    }
    cluster.publish_stores();
    assert_eq!(outcome(&cluster.routed("x", &put("x", "1"))), "ok");
    let (_, holder) = cluster.owner("x").unwrap();
    let mut others = [1, 2, 3].into_iter().filter(|id| *id != holder);
    let (orphan, second) = (others.next().unwrap(), others.next().unwrap());
    for id in 1..=6 {
        cluster.cut.extend([(orphan, id), (id, orphan)]);
    }
    relocate(&mut cluster, orphan, 4);
    relocate(&mut cluster, second, 5);
    assert_eq!(outcome(&cluster.routed("x", &transfer("x", 4))), "ok");
    relocate(&mut cluster, holder, 6);
    cluster.wait("the others to go", |cluster| {
        !has_replica(cluster, holder, 4) && !has_replica(cluster, second, 4)
    });
    // None of the orphan's known peers has the range any more.
    assert!(has_replica(&cluster, orphan, 4));
    cluster.cut.clear();
    assert_eq!(outcome(&cluster.routed("m", &split("m", 5, None))), "ok");
    cluster.wait("a leaseholder", |cluster| cluster.leaseholder(5).is_some());
    change(&mut cluster, 5, ReplicaChange::AddLearner(StoreId(orphan)));
    cluster.wait("the orphan to go", |cluster| !has_replica(cluster, orphan, 4));
    cluster.wait("its successor", |cluster| {
        let here = cluster.handle(orphan).descriptor_of(&key("x"));
        here.is_some_and(|range| range.range_id == 5)
    });
    assert_eq!(outcome(&cluster.routed("x", &get("x"))), "1");
    cluster.check_stats();
}
