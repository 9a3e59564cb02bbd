//! Tests of quiescent ranges: their cost, and that they serve and fail over like any other.

use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

use crdb_keys::{RangeId, StoreId, Timestamp};
use crdb_proto::peer::RaftBatch;
use crdb_raftstore::{Input, StoreConfig};
use crdb_settings::Version;
use prost::Message as _;
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};

use crate::cluster::{Cluster, get, get_nearest, outcome, put, split, transfer, value_of};

const SECOND: Duration = Duration::from_secs(1);

fn quiescent(cluster: &Cluster, node: u32) -> u64 {
    cluster.handle(node).counts().quiescent
}

/// Whether all replicas on the running nodes are quiescent.
fn is_quiet(cluster: &Cluster) -> bool {
    let mut up = (1..=3).filter(|node| cluster.is_up(*node));
    up.all(|node| quiescent(cluster, node) == cluster.handle(node).counts().replicas)
}

/// Starts three stores whose ranges are all quiescent. Returns the leaseholder of the row `a` too.
fn quiet() -> (Cluster, u32) {
    let mut cluster = Cluster::three(|config| config.limits.balance_moves_max = 0);
    assert_eq!(outcome(&cluster.routed("a", &put("a", "1"))), "ok");
    cluster.wait("quiescence", is_quiet);
    cluster.run(SECOND);
    let holder = cluster.leaseholder(4).unwrap();
    (cluster, holder)
}

/// Returns the bytes that the stores send in `time`.
fn traffic(cluster: &mut Cluster, time: Duration) -> usize {
    let bytes = Rc::new(Cell::new(0));
    let sum = Rc::clone(&bytes);
    let count = move |_, _, batch: &mut RaftBatch| sum.set(sum.get() + batch.encoded_len());
    cluster.filter = Some(Box::new(count));
    cluster.run(time);
    bytes.get()
}

#[test]
fn the_traffic_and_the_ticks_of_unused_ranges_do_not_grow_with_their_number() {
    let (mut cluster, _) = quiet();
    let few = traffic(&mut cluster, 30 * SECOND);
    for range in 10..60 {
        let name = format!("k{range}");
        cluster.routed(&name, &split(&name, range, None));
    }
    cluster.run(SECOND);
    cluster.wait("quiescence", is_quiet);
    cluster.run(SECOND);
    let counts = |cluster: &Cluster| {
        let counts = (1..=3).map(|node| cluster.handle(node).counts());
        counts.fold((0, 0), |sum, it| (sum.0 + it.busy_ticks, sum.1 + it.queue_checks))
    };
    let before = counts(&cluster);
    let many = traffic(&mut cluster, 30 * SECOND);
    assert!(many < few * 11 / 10, "{few} bytes with 4 ranges, {many} with 54");
    let after = counts(&cluster);
    assert!(after.0 == before.0 && after.1 >= before.1 + 2 * 54, "{before:?}, {after:?}");
}

#[test]
fn no_range_quiesces_before_the_cluster_version_allows_it() {
    let mut cluster = Cluster::three(|config| {
        config.settings = crdb_raftstore::StoreSettings::new(Version::BACKUPS).into();
    });
    cluster.filter = Some(Box::new(|_, _, batch| assert_eq!(batch.store_heartbeat, None)));
    cluster.run(20 * SECOND);
    assert_eq!(quiescent(&cluster, 1), 0);
}

#[test]
fn a_quiescent_range_serves_reads_on_every_replica_and_wakes_for_a_write() {
    let (mut cluster, holder) = quiet();
    cluster.run(20 * SECOND);
    let recent = Timestamp::new(cluster.wall_nanos() - 3_500_000_000, 0);
    for node in 1..=3 {
        let response = cluster.request(node, get_nearest("a", recent));
        assert_eq!((value_of(&response).as_deref(), response.error), (Some("1"), None));
    }
    assert_eq!(cluster.get(holder, "a").unwrap().as_deref(), Some("1"));
    let began = cluster.now;
    assert_eq!(outcome(&cluster.put(holder, "a", "2")), "ok");
    assert!(cluster.now.since(began) < Duration::from_millis(10) && !is_quiet(&cluster));
    cluster.wait("quiescence", is_quiet);
    assert_eq!(cluster.leaseholder(4), Some(holder));
}

#[test]
fn a_failover_takes_no_longer_and_ranges_quiesce_without_the_failed_store() {
    for phase in 0..4 {
        let (mut cluster, holder) = quiet();
        cluster.run(Duration::from_millis(50) * phase);
        cluster.crash(holder, 0);
        let crashed = cluster.now;
        cluster.wait("a leaseholder", |cluster| cluster.leaseholder(4).is_some());
        let gap = cluster.now.since(crashed);
        assert!(gap <= Duration::from_millis(1_150), "{gap:?}");
        cluster.wait("quiescence", is_quiet);
        let next = cluster.leaseholder(4).unwrap();
        assert!(cluster.status(next, 4).unwrap().under_replicated);

        assert_eq!(outcome(&cluster.put(next, "a", "2")), "ok");
        cluster.wait("quiescence", is_quiet);
        cluster.start(holder);
        let applied = |cluster: &Cluster, node| cluster.status(node, 4).map(|it| it.applied_index);
        cluster.wait("catching up", |it| applied(it, holder) == applied(it, next) && is_quiet(it));
        assert!(!cluster.status(next, 4).unwrap().under_replicated);
    }
}

#[test]
fn a_failed_follower_changes_the_status_but_not_the_lease() {
    let (mut cluster, holder) = quiet();
    let follower = holder % 3 + 1;
    cluster.crash(follower, 0);
    for _ in 0..30 {
        cluster.input(holder, Input::Unreachable(StoreId(follower)));
        cluster.run(SECOND / 10);
        assert_eq!(cluster.leaseholder(4), Some(holder));
    }
    assert!(cluster.status(holder, 4).unwrap().under_replicated);
    cluster.crash(follower % 3 + 1, 0);
    cluster.run(SECOND * 8 / 10);
    assert_eq!(cluster.leaseholder(4), None);
    cluster.run(SECOND / 5);
    assert!(cluster.status(holder, 4).unwrap().unavailable);
}

#[test]
fn a_draining_store_gives_up_its_quiescent_leases() {
    let (mut cluster, holder) = quiet();
    cluster.input(holder, Input::Drain(true));
    cluster.run(SECOND / 2);
    assert!(cluster.leaseholder(4).is_some_and(|next| next != holder));
}

/// Applies one random request or fault, or nothing.
fn apply_random_event(cluster: &mut Cluster, rng: &mut StdRng) {
    let (node, other) = (rng.random_range(1..=3), rng.random_range(1..=3));
    let request = match rng.random_range(0..14) {
        0 => put("a", "v"),
        1 => get("a"),
        2 => transfer("a", node),
        3..6 => return cluster.cut.extend([(node, other)]),
        6..9 => return cluster.cut.clear(),
        9 => return cluster.crash(node, 0),
        10 | 11 => {
            let down = (1..=3).find(|node| !cluster.is_up(*node));
            return down.into_iter().for_each(|node| cluster.start(node));
        }
        _ => return,
    };
    if let Some(holder) = cluster.leaseholder(4) {
        cluster.call(holder, request);
    }
}

#[test]
fn under_random_faults_no_two_stores_hold_a_lease_and_all_ranges_quiesce_again() {
    fn eager(config: &mut StoreConfig) {
        config.settings.set_closed_target(Duration::from_millis(50));
        config.limits.quiesce_after = Duration::ZERO;
        config.limits.queue_ticks = 1;
    }
    let mut quiet_moments = 0;
    for seed in 0..10 {
        let (mut cluster, mut rng) = (Cluster::three(eager), StdRng::seed_from_u64(seed));
        for _ in 0..60 {
            apply_random_event(&mut cluster, &mut rng);
            for _ in 0..rng.random_range(1..60) {
                cluster.run(Duration::from_millis(30));
                let up = (1..=3).filter(|node| cluster.is_up(*node)).map(|it| cluster.handle(it));
                let stores: Vec<_> = up.collect();
                for range in (1..=4).map(RangeId) {
                    let holders = stores.iter().filter(|it| it.holds_lease(range, cluster.now));
                    assert!(holders.count() <= 1, "seed {seed}: {}", cluster.describe());
                }
                quiet_moments += usize::from(is_quiet(&cluster));
            }
        }
        cluster.cut.clear();
        for node in 1..=3 {
            if !cluster.is_up(node) {
                cluster.start(node);
            }
        }
        cluster.publish_stores();
        cluster.wait("quiescence", is_quiet);
        assert_eq!(outcome(&cluster.routed("a", &put("a", "last"))), "ok", "seed {seed}");
    }
    assert!(quiet_moments > 1_000, "{quiet_moments}");
}
