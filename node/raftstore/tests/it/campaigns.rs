//! Tests of campaigns: their limit after the failure of a store, and those that cannot succeed.

use std::time::Duration;

use crdb_proto::kv::error::Kind;

use crate::cluster::{Cluster, get, put, split};

const RANGES: std::ops::Range<u64> = 10..90;

fn key(range: u64) -> String {
    format!("k{range}")
}

fn served(cluster: &Cluster) -> usize {
    RANGES.filter(|range| cluster.leaseholder(*range).is_some()).count()
}

/// Crashes the leaseholder of all ranges, and returns the survivors.
fn after_a_crash() -> (Cluster, Vec<u32>) {
    let mut cluster = Cluster::three(|config| {
        config.limits.balance_moves_max = 0;
        config.limits.campaigns_per_tick_max = 2;
    });
    for range in RANGES {
        cluster.routed(&key(range), &split(&key(range), range, None));
    }
    cluster.run(Duration::from_secs(5));
    let holder = cluster.leaseholder(4).unwrap();
    assert!(RANGES.into_iter().all(|range| cluster.leaseholder(range) == Some(holder)));
    cluster.crash(holder, 0);
    cluster.run(Duration::from_millis(1_400));
    (cluster, (1..=3).filter(|node| *node != holder).collect())
}

#[test]
fn elections_are_spread_over_time_and_waiting_ranges_count_as_unavailable() {
    let (mut cluster, survivors) = after_a_crash();
    assert!((1..=20).contains(&served(&cluster)), "{}", served(&cluster));
    for node in survivors {
        assert!(cluster.handle(node).counts().unavailable >= 60);
    }
    let ticks = |cluster: &Cluster, node| cluster.handle(node).counts().busy_ticks;
    let survivor = (1..=3).find(|node| cluster.is_up(*node)).unwrap();
    let before = ticks(&cluster, survivor);
    cluster.run(Duration::from_millis(100));
    assert!(ticks(&cluster, survivor) - before < 30, "parked replicas are ticked");
    cluster.wait("all ranges serve", |cluster| served(cluster) == RANGES.count());
}

#[test]
fn a_range_that_a_request_waits_for_is_elected_at_once() {
    let (mut cluster, survivors) = after_a_crash();
    let range = 50;
    assert_eq!(cluster.leaseholder(range), None);
    let mut request = get(&key(range));
    request.header.get_or_insert_default().range_id = range;
    let error = cluster.request(survivors[0], request).error.unwrap();
    assert!(matches!(error.kind, Some(Kind::NotLeaseholder(_))), "{error:?}");
    cluster.run(Duration::from_millis(150));
    assert_eq!(cluster.leaseholder(range), Some(survivors[0]));
}

#[test]
fn a_replica_that_campaigns_but_receives_nothing_does_not_count_as_live() {
    // With the pause, the range is quiescent when the link breaks.
    for pause in [Duration::ZERO, Duration::from_secs(30)] {
        let mut cluster = Cluster::three(|config| config.limits.balance_moves_max = 0);
        cluster.routed("a", &put("a", "1"));
        cluster.run(pause);
        let holder = cluster.leaseholder(4).unwrap();
        let unreachable = holder % 3 + 1;
        cluster.cut.extend((1..=3).map(|from| (from, unreachable)));
        cluster.run(Duration::from_secs(4));
        for _ in 0..50 {
            cluster.run(Duration::from_millis(200));
            let status = cluster.status(holder, 4).unwrap();
            assert_eq!((status.live_voters, status.under_replicated), (2, true), "{pause:?}");
            assert!(status.is_leaseholder);
        }
        cluster.cut.clear();
        cluster.wait("full replication", |it| !it.status(holder, 4).unwrap().under_replicated);
    }
}
