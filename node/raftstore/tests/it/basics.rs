//! Tests of a cluster's basic guarantees: durability, replication, failover and draining.

use std::time::Duration;

use crdb_raftstore::Input;

use crate::cluster::{self, Cluster, increment, outcome, put};

#[test]
fn one_store_serves_reads_and_writes() {
    let mut cluster = Cluster::bootstrap();
    assert_eq!(outcome(&cluster.put(1, "a", "1")), "ok");
    assert_eq!(cluster.get(1, "a").unwrap().as_deref(), Some("1"));
    assert_eq!(cluster.get(1, "b").unwrap(), None);
    assert_eq!(outcome(&cluster.request(1, increment("n", 5))), "5");
    assert_eq!(outcome(&cluster.request(1, increment("n", -2))), "3");
}

#[test]
fn one_store_keeps_what_it_acknowledged_through_a_crash() {
    let mut cluster = Cluster::bootstrap();
    for i in 0..20 {
        assert_eq!(outcome(&cluster.put(1, "a", &i.to_string())), "ok");
    }
    cluster.crash(1, 0);
    cluster.start(1);
    cluster.wait("a leaseholder", |cluster| cluster.leaseholder(4).is_some());
    assert_eq!(cluster.get(1, "a").unwrap().as_deref(), Some("19"));
    assert_eq!(outcome(&cluster.put(1, "a", "20")), "ok");
    assert_eq!(cluster.get(1, "a").unwrap().as_deref(), Some("20"));
}

#[test]
fn a_sole_voter_serves_again_half_a_second_after_a_crash() {
    let mut cluster = Cluster::bootstrap();
    cluster.run(Duration::from_secs(2));
    let read = cluster.request(1, cluster::get("a")).read_timestamp.unwrap();
    cluster.crash(1, 0);
    let crashed = cluster.now;
    cluster.start(1);
    cluster.wait("a leaseholder", |cluster| cluster.leaseholder(4).is_some());
    assert_eq!(outcome(&cluster.put(1, "a", "1")), "ok");
    let gap = cluster.now.since(crashed);
    assert!(gap < Duration::from_millis(700), "{gap:?}");
    // A write after the restart is above the reads before it.
    let written = cluster.put(1, "a", "2").write_timestamp.unwrap();
    assert!(crdb_keys::Timestamp::from(written) > crdb_keys::Timestamp::from(read));
}

#[test]
fn replicas_spread_to_three_stores() {
    let mut cluster = Cluster::of_three();
    assert_eq!(outcome(&cluster.put(1, "a", "1")), "ok");
    assert_eq!(outcome(&cluster.put(2, "a", "2")), "not leaseholder, try s1");
}

#[test]
fn another_store_takes_over_when_the_leaseholder_dies() {
    let mut cluster = Cluster::of_three();
    assert_eq!(outcome(&cluster.put(1, "a", "1")), "ok");
    cluster.crash(1, 0);
    let died = cluster.now;
    cluster.wait("a new leaseholder", |cluster| cluster.leaseholder(4).is_some());
    let gap = cluster.now.since(died);
    assert!(gap < Duration::from_millis(1500), "{gap:?}");
    let holder = cluster.leaseholder(4).unwrap();
    assert_eq!(cluster.get(holder, "a").unwrap().as_deref(), Some("1"));
    assert_eq!(outcome(&cluster.put(holder, "a", "2")), "ok");
    cluster.start(1);
    cluster.run(Duration::from_secs(3));
    let applied: Vec<_> = [1, 2, 3].map(|id| cluster.status(id, 4).unwrap().applied_index).into();
    assert_eq!(applied[0], applied[1]);
    assert_eq!(applied[1], applied[2]);
}

#[test]
fn a_write_without_a_quorum_waits_and_is_not_acknowledged() {
    let mut cluster = Cluster::of_three();
    cluster.crash(2, 0);
    cluster.crash(3, 0);
    let id = cluster.call(1, put("a", "1"));
    cluster.run(Duration::from_secs(5));
    assert!(!cluster.responses.contains_key(&id));
    cluster.start(2);
    cluster.run(Duration::from_secs(5));
    let response = &cluster.responses[&id];
    assert!(["ok", "not leaseholder"].contains(&outcome(response).as_str()), "{response:?}");
}

#[test]
fn a_store_that_drains_gives_its_leases_to_one_that_stays_and_else_keeps_them() {
    let mut cluster = Cluster::of_three();
    let drained = cluster.leaseholder(4).unwrap();
    let (leaves, stays) = (drained % 3 + 1, (drained + 1) % 3 + 1);
    cluster.draining = [drained, leaves].into();
    cluster.publish_stores();
    cluster.input(drained, Input::Drain(true));
    cluster.wait("no lease at the drained one", |cluster| {
        (1..=4).all(|range| cluster.leaseholder(range).is_some_and(|holder| holder != drained))
    });
    assert_eq!(cluster.leaseholder(4), Some(stays));
    cluster.draining.insert(stays);
    cluster.publish_stores();
    cluster.input(stays, Input::Drain(true));
    for _ in 0..30 {
        cluster.run(Duration::from_millis(100));
        assert_eq!(cluster.leaseholder(4), Some(stays));
    }
}

#[test]
fn a_read_that_skips_latches_does_not_wait_for_a_write() {
    let mut cluster = Cluster::of_three();
    let holder = cluster.leaseholder(4).unwrap();
    assert_eq!(outcome(&cluster.put(holder, "a", "1")), "ok");
    let skipping = |mut batch: crdb_proto::kv::BatchRequest| {
        batch.header.get_or_insert_default().skip_latches = true;
        batch
    };
    let write = cluster.call(holder, cluster::put("a", "2"));
    let waits = cluster.call(holder, cluster::get("a"));
    let passes = cluster.call(holder, skipping(cluster::get("a")));
    // A write takes its latches whatever its header says.
    let later = cluster.call(holder, skipping(cluster::put("a", "3")));
    cluster.settle();
    assert_eq!(cluster.responses.keys().collect::<Vec<_>>(), [&passes]);
    cluster.wait("all", |cluster| cluster.responses.len() == 4);
    let answers = [write, waits, passes, later].map(|call| outcome(&cluster.responses[&call]));
    assert_eq!(answers, ["ok", "2", "1", "ok"]);
}
