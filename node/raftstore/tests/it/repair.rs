//! Tests of the replicate queue with replicas that are distant, have just crashed, or cannot be
//! caught up.

use std::time::Duration;

use crate::cluster::{Cluster, outcome, split, transfer};

const TICK: Duration = Duration::from_millis(100);

/// Starts three nodes that hold all replicas, and empty nodes up to `last`. Rebalancing is off.
fn with_nodes(last: u32) -> Cluster {
    let mut cluster = Cluster::three(|config| {
        config.limits.balance_moves_max = 0;
        config.limits.caught_up_entries = 2;
        config.limits.log_bytes_stale = 1_000;
        config.limits.log_bytes_max = 2_000;
        config.limits.catch_up_timeout = Duration::from_secs(5);
        config.limits.voter_catch_up_timeout = Duration::from_secs(20);
        config.limits.stalled_store_backoff = Duration::from_secs(3);
    });
    for id in 4..=last {
        cluster.add(id);
        cluster.start(id);
    }
    cluster.publish_stores();
    cluster.wait("n1 leads", |cluster| cluster.leaseholder(4) == Some(1));
    cluster
}

/// The stores of the voters and of the other replicas of the range of tables, as n1 knows them.
fn replicas(cluster: &Cluster) -> (Vec<u32>, Vec<u32>) {
    let range = cluster.status(1, 4).unwrap().descriptor;
    let stores = |votes| {
        let replicas = range.replicas.iter().filter(|replica| replica.votes() == votes);
        replicas.map(|replica| replica.store_id).collect()
    };
    (stores(true), stores(false))
}

fn has_voters(cluster: &Cluster, voters: &[u32]) -> bool {
    replicas(cluster) == (voters.to_vec(), Vec::new())
}

#[test]
fn a_distant_learner_of_a_busy_range_is_promoted() {
    let mut cluster = with_nodes(4);
    cluster.distant = Some((4, Duration::from_millis(150)));
    for round in 0..500 {
        assert_eq!(outcome(&cluster.put(1, "k", "v")), "ok");
        cluster.run(TICK / 5);
        if round == 20 {
            cluster.decommissioning.insert(3);
            cluster.publish_stores();
        }
        if has_voters(&cluster, &[1, 2, 4]) {
            return;
        }
    }
    panic!("the replicas are {:?}", replicas(&cluster));
}

#[test]
fn a_lease_moves_to_a_distant_voter_in_one_election() {
    let mut cluster = with_nodes(3);
    cluster.distant = Some((3, Duration::from_millis(150)));
    cluster.run(Duration::from_secs(3));
    let term = cluster.status(1, 4).unwrap().term;
    assert_eq!(outcome(&cluster.request(1, transfer("k", 3))), "ok");
    cluster.run(Duration::from_secs(1));
    assert_eq!((cluster.leaseholder(4), cluster.status(3, 4).unwrap().term), (Some(3), term + 1));
}

#[test]
fn no_voter_is_removed_in_favour_of_one_that_has_just_crashed() {
    for ticks in [0, 1, 5, 15] {
        let mut cluster = with_nodes(3);
        cluster.crash(3, usize::MAX);
        cluster.run(TICK * ticks);
        cluster.decommissioning.insert(2);
        cluster.publish_stores();
        cluster.run(Duration::from_secs(10));
        assert!(has_voters(&cluster, &[1, 2, 3]), "{ticks}: {:?}", replicas(&cluster));
        assert_eq!(outcome(&cluster.put(1, "k", "v")), "ok");
        cluster.start(3);
        cluster.publish_stores();
        cluster.wait("n2 has left", |cluster| has_voters(cluster, &[1, 3]));
    }
}

/// Crashes n3, marks it as dead, and waits for a learner on n4.
fn lose_n3(cluster: &mut Cluster) {
    cluster.crash(3, usize::MAX);
    cluster.dead.insert(3);
    cluster.publish_stores();
    cluster.wait("a learner on n4", |cluster| replicas(cluster).1 == [4]);
}

#[test]
fn a_learner_that_refuses_its_snapshots_is_replaced() {
    let mut cluster = with_nodes(5);
    cluster.full.insert(4);
    lose_n3(&mut cluster);
    cluster.wait("the repair", |cluster| has_voters(cluster, &[1, 2, 5]));
}

#[test]
fn stores_that_refuse_snapshots_do_not_take_turns() {
    let mut cluster = with_nodes(6);
    cluster.full.extend([4, 5]);
    lose_n3(&mut cluster);
    cluster.wait("the repair", |cluster| has_voters(cluster, &[1, 2, 6]));
}

#[test]
fn a_learner_that_the_leader_cannot_reach_is_replaced() {
    let mut cluster = with_nodes(5);
    cluster.cut.insert((1, 4));
    lose_n3(&mut cluster);
    cluster.wait("the repair", |cluster| has_voters(cluster, &[1, 2, 5]));
}

#[test]
fn a_stalled_learner_makes_way_for_splits_and_is_tried_again() {
    let mut cluster = with_nodes(4);
    cluster.full.insert(4);
    lose_n3(&mut cluster);
    cluster.wait("no learner", |cluster| has_voters(cluster, &[1, 2, 3]));
    assert_eq!(outcome(&cluster.request(1, split("m", 5, None))), "ok");
    cluster.full.clear();
    cluster.wait("the repair", |cluster| has_voters(cluster, &[1, 2, 4]));
}

#[test]
fn a_learner_whose_snapshot_is_only_slow_is_kept() {
    let mut cluster = with_nodes(5);
    cluster.held_snapshots = Some(Vec::new());
    lose_n3(&mut cluster);
    cluster.run(Duration::from_secs(60));
    for (from, request) in cluster.held_snapshots.take().unwrap() {
        assert_eq!(request.to.get(), 4);
        cluster.send_snapshot(from, request);
    }
    cluster.wait("the repair", |cluster| has_voters(cluster, &[1, 2, 4]));
}

#[test]
fn a_voter_that_refuses_its_snapshots_is_replaced() {
    let mut cluster = with_nodes(4);
    cluster.crash(3, usize::MAX);
    cluster.run(Duration::from_secs(3));
    for _ in 0..15 {
        assert_eq!(outcome(&cluster.put(1, "k", &"v".repeat(300))), "ok");
    }
    cluster.run(Duration::from_secs(1));
    cluster.full.insert(3);
    cluster.start(3);
    cluster.publish_stores();
    cluster.run(Duration::from_secs(15));
    assert!(has_voters(&cluster, &[1, 2, 3]), "a voter gets more time than a learner");
    cluster.wait("the repair", |cluster| has_voters(cluster, &[1, 2, 4]));
}

#[test]
fn two_distant_voters_elect_a_leader_without_splitting_the_vote() {
    for (node, delay) in [(2, 60), (2, 100), (2, 150), (3, 150)] {
        let mut cluster = with_nodes(3);
        cluster.distant = Some((node, Duration::from_millis(delay)));
        cluster.run(Duration::from_secs(3));
        let term = cluster.status(1, 4).unwrap().term;
        cluster.crash(1, usize::MAX);
        cluster.wait("another leaseholder", |cluster| cluster.leaseholder(4).is_some());
        assert_eq!(cluster.status(2, 4).unwrap().term, term + 1, "n{node} is {delay} ms away");
    }
}
