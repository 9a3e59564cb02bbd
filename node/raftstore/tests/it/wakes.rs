//! Tests of the limit on the quiescent leaders that a store wakes per tick.

use std::time::Duration;

use crdb_keys::Timestamp;
use crdb_proto::kv::BatchRequest;
use crdb_raftstore::Input;

use crate::cluster::{Cluster, get, get_nearest, outcome, split};

const RANGES: std::ops::Range<u64> = 10..90;
const TICK: Duration = Duration::from_millis(100);

fn key(range: u64) -> String {
    format!("k{range}")
}

fn addressed(mut request: BatchRequest, range: u64) -> BatchRequest {
    request.header.get_or_insert_default().range_id = range;
    request
}

fn awake(cluster: &Cluster, node: u32) -> u64 {
    let counts = cluster.handle(node).counts();
    counts.replicas - counts.quiescent
}

fn leases(cluster: &Cluster, node: u32) -> usize {
    RANGES.filter(|range| cluster.leaseholder(*range) == Some(node)).count()
}

/// Returns a cluster of quiescent ranges, their leaseholder and its followers.
fn quiet() -> (Cluster, u32, [u32; 2]) {
    let mut cluster = Cluster::three(|config| {
        config.settings.set_closed_target(Duration::from_millis(50));
        config.limits.balance_moves_max = 0;
        config.limits.wakes_per_tick_max = 1;
        config.limits.campaigns_per_tick_max = 1;
        config.limits.quiescent_checks_max = 1;
    });
    for range in RANGES {
        cluster.routed(&key(range), &split(&key(range), range, None));
    }
    let holder = cluster.leaseholder(4).unwrap();
    cluster.run(10 * TICK);
    cluster.wait("quiescence", |cluster| (1..=3).all(|node| awake(cluster, node) == 0));
    cluster.run(10 * TICK);
    assert_eq!(leases(&cluster, holder), RANGES.count());
    (cluster, holder, [holder % 3 + 1, (holder + 1) % 3 + 1])
}

#[test]
fn the_return_of_a_store_wakes_the_leaders_in_turns() {
    // Before and after the store is given up.
    for downtime in [TICK, 200 * TICK] {
        let (mut cluster, holder, [follower, _]) = quiet();
        cluster.crash(follower, 0);
        cluster.run(downtime);
        cluster.start(follower);
        cluster.wait("a wake-up", |cluster| awake(cluster, holder) > 0);
        cluster.run(5 * TICK);
        assert!((5..30).contains(&awake(&cluster, holder)), "{}", awake(&cluster, holder));
        cluster.wait("quiescence", |cluster| {
            assert_eq!(leases(cluster, holder), RANGES.count());
            (1..=3).all(|node| awake(cluster, node) == 0)
        });
    }
}

#[test]
fn leases_that_expire_in_a_short_stall_are_renewed_without_waking() {
    let (mut cluster, holder, followers) = quiet();
    cluster.cut.extend(followers.map(|follower| (follower, holder)));
    cluster.run(12 * TICK);
    assert_eq!(leases(&cluster, holder), 0);
    let waiting = cluster.call(holder, addressed(get(&key(80)), 80));
    cluster.cut.clear();
    cluster.run(4 * TICK);
    assert_eq!(leases(&cluster, holder), RANGES.count());
    assert!(awake(&cluster, holder) < 20, "{}", awake(&cluster, holder));
    assert_eq!(outcome(&cluster.responses[&waiting]), "ok");
}

#[test]
fn a_leader_that_waits_for_its_turn_closes_no_timestamp_beyond_its_lease() {
    let (mut cluster, holder, followers) = quiet();
    cluster.cut.extend(followers.map(|follower| (follower, holder)));
    cluster.run(9 * TICK);
    let beyond = Timestamp::new(cluster.wall_nanos(), 0);
    cluster.run(8 * TICK);
    let read = addressed(get_nearest(&key(89), beyond), 89);
    assert_ne!(outcome(&cluster.request(followers[0], read)), "ok");
}

#[test]
fn a_request_wakes_a_leader_without_a_lease_at_once() {
    let (mut cluster, holder, [down, restarted]) = quiet();
    cluster.crash(down, 0);
    cluster.crash(restarted, 0);
    cluster.run(9 * TICK);
    cluster.start(restarted);
    let began = cluster.now;
    assert_eq!(outcome(&cluster.request(holder, addressed(get(&key(80)), 80))), "ok");
    assert!(cluster.now.since(began) <= 5 * TICK, "{:?}", cluster.now.since(began));
    cluster.wait("all leases", |cluster| {
        RANGES.into_iter().all(|it| cluster.leaseholder(it).is_some())
    });
}

#[test]
fn a_draining_store_gives_up_its_leases_in_turns() {
    let (mut cluster, holder, _) = quiet();
    cluster.input(holder, Input::Drain(true));
    cluster.run(10 * TICK);
    assert!((50..RANGES.count()).contains(&leases(&cluster, holder)));
    cluster.wait("the drain", |cluster| leases(cluster, holder) == 0);
}
