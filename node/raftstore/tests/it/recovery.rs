//! Offline recovery of the replicas of a store whose peers are lost.

use std::time::Duration;

use crdb_keys::{NodeId, RangeId, ReplicaId, StoreId, Timestamp};
use crdb_proto::kv::{RangeDescriptor, ReplicaDescriptor};
use crdb_raftstore::{ReplicaRewriter, ReplicaSurvey, StoreConfig, survey_store};
use crdb_storage::{MemoryEngine, mvcc};
use protobuf::Message as _;

use crate::cluster::{Cluster, MAX_OFFSET, key, outcome, split};
use crate::{fence, merges};

const REPLICA_ID: u64 = 1000;

/// Returns a cluster, the leaseholder of r4, and a follower that all its writes need.
fn cluster_with_one_follower() -> (Cluster, u32, u32) {
    let mut cluster = Cluster::of_three();
    cluster.wait("a leaseholder", |cluster| cluster.leaseholder(4).is_some());
    let holder = cluster.leaseholder(4).unwrap();
    cluster.crash(holder % 3 + 1, 0);
    (cluster, holder, (holder + 1) % 3 + 1)
}

fn survey(cluster: &Cluster, node: u32) -> ReplicaSurvey {
    let survey = survey_store(&cluster.nodes[&node].engine, StoreId(node)).unwrap();
    survey.replicas.into_iter().find(|it| it.descriptor.range_id == 4).unwrap()
}

fn rewriter(cluster: &Cluster, id: u32) -> ReplicaRewriter<MemoryEngine> {
    let (node, config) = (&cluster.nodes[&id], StoreConfig::new(NodeId(id), StoreId(id), 0));
    ReplicaRewriter::new(node.engine.clone(), node.clock.clone(), config, ReplicaId(REPLICA_ID))
}

fn alone(node: u32, old: &RangeDescriptor) -> RangeDescriptor {
    let replica =
        ReplicaDescriptor { node_id: node, store_id: node, replica_id: REPLICA_ID, r#type: 0 };
    let (replicas, next_replica_id) = (vec![replica], REPLICA_ID + 1);
    RangeDescriptor { replicas, generation: 1000, next_replica_id, ..old.clone() }
}

fn stored(cluster: &Cluster, node: u32, name: &str) -> bool {
    mvcc::get(&cluster.nodes[&node].engine, &key(name), Timestamp::MAX).unwrap().is_some()
}

#[test]
fn acknowledged_writes_in_the_log_tail_are_recovered() {
    let (mut cluster, holder, survivor) = cluster_with_one_follower();
    assert_eq!(outcome(&cluster.put(holder, "a", "1")), "ok");
    cluster.crash(holder, 0);
    cluster.crash(survivor, 0);
    let found = survey(&cluster, survivor);
    assert!(found.last_index > found.applied_index && !stored(&cluster, survivor, "a"));

    let successors = [alone(survivor, &found.descriptor)];
    cluster.nodes[&survivor].engine.fail_next_write("power cut");
    rewriter(&cluster, survivor).replace(RangeId(4), &successors).unwrap_err();
    cluster.crash(survivor, 0);
    rewriter(&cluster, survivor).replace(RangeId(4), &successors).unwrap();
    cluster.crash(survivor, 0);
    let started = cluster.wall_nanos();
    cluster.start(survivor);
    cluster.wait("a leaseholder", |cluster| cluster.leaseholder(4).is_some());
    assert_eq!(outcome(&cluster.put(survivor, "b", "2")), "ok");
    assert_eq!(cluster.get(survivor, "a").unwrap().as_deref(), Some("1"));
    // The lost leaseholder may have served reads until the start, by a clock that was ahead.
    let written = mvcc::newest(&cluster.nodes[&survivor].engine, &key("b")).unwrap().unwrap();
    assert!(written.timestamp.wall_nanos > started + crdb_keys::nanos(MAX_OFFSET));

    cluster.crash(survivor, usize::MAX);
    let before = survey(&cluster, survivor);
    rewriter(&cluster, survivor).replace(RangeId(4), &successors).unwrap();
    assert_eq!(survey(&cluster, survivor), before, "a repetition changes nothing");
}

#[test]
fn a_split_in_the_log_tail_loses_no_keys() {
    let (mut cluster, holder, survivor) = cluster_with_one_follower();
    for name in ["a", "n", "z"] {
        assert_eq!(outcome(&cluster.put(holder, name, name)), "ok");
    }
    fence::raise(&mut cluster, "a", 5);
    cluster.cut.insert((survivor, holder));
    cluster.call(holder, split("m", 5, None));
    cluster.run(Duration::from_millis(50));
    cluster.crash(holder, 0);
    cluster.crash(survivor, 0);
    let found = survey(&cluster, survivor);
    assert_eq!(found.pending.iter().map(|it| it.range_id).collect::<Vec<_>>(), [4, 5]);

    // The keys from "m" to "x" are recovered elsewhere.
    let whole = alone(survivor, &found.descriptor);
    let left = RangeDescriptor { end_key: key("m"), ..whole.clone() };
    let right = RangeDescriptor { range_id: 9, start_key: key("x"), ..whole };
    let rewriter = rewriter(&cluster, survivor);
    rewriter.replace(RangeId(4), &[right.clone(), left.clone()]).unwrap_err();
    rewriter.replace(RangeId(4), &[left, right]).unwrap();
    assert_eq!(["a", "n", "z"].map(|name| stored(&cluster, survivor, name)), [true, false, true]);
    cluster.start(survivor);
    for name in ["a", "z"] {
        assert_eq!(outcome(&cluster.routed(name, &crate::cluster::get(name))), name);
        assert_eq!(fence::oldest_writer(&mut cluster, name), 5);
    }
}

#[test]
fn a_snapshot_that_was_not_ingested_yet_is_recovered() {
    let mut cluster = Cluster::bootstrap();
    assert_eq!(outcome(&cluster.put(1, "a", "1")), "ok");
    cluster.work_parts = 0;
    for node in [2, 3] {
        cluster.add(node);
        cluster.start(node);
    }
    cluster.publish_stores();
    let accepted =
        |cluster: &Cluster| [2, 3].into_iter().find(|it| cluster.status(*it, 4).is_some());
    cluster.wait("a snapshot is accepted", |cluster| accepted(cluster).is_some());
    let survivor = accepted(&cluster).unwrap();
    (1..=3).for_each(|node| cluster.crash(node, 0));
    assert!(!stored(&cluster, survivor, "a"));
    let successor = alone(survivor, &survey(&cluster, survivor).descriptor);
    rewriter(&cluster, survivor).replace(RangeId(4), &[successor]).unwrap();
    assert!(stored(&cluster, survivor, "a"));
}

#[test]
fn a_merge_in_the_log_tail_is_completed_with_the_writes_after_it() {
    let mut cluster = merges::two_ranges(Cluster::of_three());
    fence::raise(&mut cluster, "x", 5);
    // n3 receives the entries of the left range, but never learns that they are committed.
    cluster.filter = Some(Box::new(|_, to, batch| {
        batch.heartbeats.retain(|heartbeat| to != 3 || heartbeat.range_id != 4);
        for message in batch.messages.iter_mut().filter(|it| to == 3 && it.range_id == 4) {
            let mut raft = raft::eraftpb::Message::parse_from_bytes(&message.message).unwrap();
            raft.commit = 0;
            message.message = raft.write_to_bytes().unwrap().into();
        }
    }));
    assert_eq!(merges::freeze(&mut cluster), "ok");
    assert_eq!(outcome(&cluster.routed("y", &crate::cluster::put("y", "y"))), "ok");
    (1..=3).for_each(|node| cluster.crash(node, 0));
    let found = survey(&cluster, 3);
    let merged = &found.pending[0];
    assert!(found.descriptor.end_key == key("m") && merged.end_key > key("y"));

    // The left replica still needs the right one.
    let rewriter = rewriter(&cluster, 3);
    rewriter.remove_merged(|range| range != RangeId(5)).unwrap();
    rewriter.replace(RangeId(4), &[alone(3, merged)]).unwrap();
    rewriter.remove_merged(|range| range != RangeId(5)).unwrap();
    cluster.start(3);
    for name in ["a", "x", "y"] {
        assert_eq!(outcome(&cluster.routed(name, &crate::cluster::get(name))), name);
    }
    assert_eq!(fence::oldest_writer(&mut cluster, "x"), 5);
    assert!(cluster.status(3, 5).is_none());
}

#[test]
fn a_frozen_replica_is_recovered_thawed_or_removed_if_the_plan_lacks_it() {
    let mut cluster = merges::two_ranges(Cluster::of_three());
    cluster.filter = Some(Box::new(|_, _, batch| batch.freezes.clear()));
    assert_eq!(merges::freeze(&mut cluster), "ok");
    cluster.run(Duration::from_millis(200));
    let right = cluster.status(3, 5).filter(|it| it.frozen).unwrap().descriptor;
    (1..=3).for_each(|node| cluster.crash(node, 0));

    rewriter(&cluster, 2).replace(RangeId(4), &[]).unwrap();
    rewriter(&cluster, 2).remove_merged(|range| range != RangeId(5)).unwrap();
    assert!(!stored(&cluster, 2, "x"));

    rewriter(&cluster, 3).replace(RangeId(5), &[alone(3, &right)]).unwrap();
    cluster.start(3);
    assert_eq!(outcome(&cluster.routed("x", &crate::cluster::get("x"))), "x");
}
