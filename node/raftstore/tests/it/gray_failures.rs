//! Tests of stores whose disk stalls, or that receive nothing.

use std::time::Duration;

use crdb_allocator::{StoreInfo, StoreStatus};
use crdb_keys::{NodeId, RangeId, StoreId};
use crdb_raftstore::{Input, ReplicaChange, Timing};

use crate::cluster::{Cluster, change, outcome, put};

/// Enough time for a write that waits for no disk.
const MOMENT: Duration = Duration::from_millis(30);

/// Starts three stores, of which the first has all leases.
fn three() -> Cluster {
    let mut cluster = Cluster::of_three();
    cluster.run(Duration::from_secs(1));
    assert_eq!(outcome(&cluster.put(1, "a", "0")), "ok");
    cluster.run(MOMENT);
    assert!((1..=4).all(|range| cluster.leaseholder(range) == Some(1)));
    cluster
}

fn commits(cluster: &mut Cluster, call: u64) -> bool {
    cluster.run(MOMENT);
    cluster.responses.get(&call).inspect(|it| assert_eq!(outcome(it), "ok")).is_some()
}

/// Returns the time until the other stores have all leases.
fn time_to_lose_leases(cluster: &mut Cluster) -> Duration {
    let began = cluster.now;
    cluster.wait("other leaseholders", |it| (1..=4).all(|range| it.leaseholder(range) > Some(1)));
    cluster.now.since(began)
}

/// Checks that in a quorum of the first two stores, each write waits for a sync of `stalled` that
/// began after it.
fn assert_writes_wait_for(stalled: u32) {
    let mut cluster = three();
    cluster.cut.insert((1, 3));
    cluster.stall_disk(stalled);
    let first = cluster.call(1, put("a", "1"));
    assert!(!commits(&mut cluster, first));
    let second = cluster.call(1, put("b", "2"));
    assert!(!commits(&mut cluster, second));
    cluster.complete_sync(stalled);
    assert!(commits(&mut cluster, first));
    assert!(!commits(&mut cluster, second));
    cluster.complete_sync(stalled);
    assert!(commits(&mut cluster, second));
}

#[test]
fn a_leader_commits_with_two_followers_during_its_sync() {
    let mut cluster = three();
    cluster.stall_disk(1);
    for value in ["1", "2"] {
        let call = cluster.call(1, put("a", value));
        assert!(commits(&mut cluster, call));
    }
    // The leader loses both writes, and one follower is enough to recover them.
    cluster.crash(1, 0);
    cluster.crash(2, 0);
    cluster.start(1);
    cluster.wait("a leaseholder", |it| it.leaseholder(4).is_some());
    assert_eq!(cluster.get(3, "a").unwrap().as_deref(), Some("2"));
}

#[test]
fn a_leader_with_one_follower_waits_for_its_own_sync() {
    assert_writes_wait_for(1);
}

#[test]
fn a_follower_acknowledges_only_what_it_has_synced() {
    assert_writes_wait_for(2);
}

#[test]
fn an_unsynced_vote_elects_no_leader() {
    for stalled in [2, 3] {
        let mut cluster = three();
        cluster.crash(1, 0);
        cluster.run(Duration::from_millis(700));
        cluster.stall_disk(stalled);
        let end = cluster.now.after(Duration::from_secs(2));
        while cluster.advance(end) {
            assert!([2, 3].iter().all(|id| !cluster.status(*id, 4).unwrap().is_leader));
        }
    }
}

#[test]
fn a_sole_voter_sends_no_entry_of_an_unsynced_term() {
    for restarts in [true, false] {
        let mut cluster = Cluster::bootstrap();
        cluster.add(2);
        cluster.start(2);
        cluster.run(Duration::from_secs(1));
        change(&mut cluster, 4, ReplicaChange::AddLearner(StoreId(2)));
        cluster.run(Duration::from_secs(1));
        let term = cluster.status(2, 4).unwrap().term;
        if restarts {
            cluster.crash(1, 0);
            cluster.start(1);
        } else {
            // A transfer without a target times out, and the leader campaigns again.
            cluster.input(1, Input::TransferLease { range_id: RangeId(4), target: None });
            cluster.run(Duration::from_millis(290));
        }
        cluster.stall_disk(1);
        cluster.run(Duration::from_secs(1));
        assert_eq!(cluster.status(2, 4).unwrap().term, term, "restarts: {restarts}");
    }
}

#[test]
fn a_leader_whose_disk_stalls_transfers_its_leases() {
    let mut cluster = three();
    cluster.stall_disk(1);
    assert_eq!(outcome(&cluster.put(1, "a", "1")), "ok");
    assert!(time_to_lose_leases(&mut cluster) < Timing::default().election_timeout());
    let holder = cluster.leaseholder(4).unwrap();
    assert_eq!(cluster.get(holder, "a").unwrap().as_deref(), Some("1"));
}

#[test]
fn an_isolated_leader_resigns_when_its_lease_expires() {
    let mut cluster = three();
    cluster.input(1, Input::Isolated(true));
    cluster.run(Duration::from_secs(2));
    assert_eq!(outcome(&cluster.put(1, "a", "1")), "ok");
    cluster.cut.extend([(2, 1), (3, 1)]);
    assert!(time_to_lose_leases(&mut cluster) < Timing::default().election_timeout());
    let holder = cluster.leaseholder(4).unwrap();
    assert_eq!(cluster.get(holder, "a").unwrap().as_deref(), Some("1"));
}

/// The duration of each sync of a slow disk, which is longer than the validity of a wall stamp.
const SLOW_SYNC: Duration = Duration::from_millis(900);

/// Starts three stores, and gives the `slow` ones time to learn of their slow disks.
fn three_with_slow_disks(slow: &[u32]) -> Cluster {
    let mut cluster = three();
    slow.iter().for_each(|id| cluster.stall_disk(*id));
    (0..10).for_each(|_| cluster.run_one_sync(SLOW_SYNC));
    cluster
}

#[test]
fn slow_disks_of_a_majority_keep_the_lease_valid_and_in_place() {
    for slow in [&[1, 2, 3][..], &[2, 3]] {
        let mut cluster = three_with_slow_disks(slow);
        let holder = cluster.leaseholder(4).unwrap();
        let call = cluster.call(holder, put("a", "1"));
        for _ in 0..10 {
            cluster.run_one_sync(SLOW_SYNC);
            assert_eq!(cluster.leaseholder(4), Some(holder), "{slow:?}");
        }
        assert!(commits(&mut cluster, call));
    }
}

#[test]
fn voters_with_slow_disks_elect_a_leader() {
    for slow in [&[2, 3][..], &[2], &[3]] {
        let mut cluster = three_with_slow_disks(slow);
        cluster.crash(1, 0);
        (0..16).for_each(|_| cluster.run_one_sync(SLOW_SYNC));
        assert!((1..=4).all(|range| cluster.leaseholder(range).is_some()), "{slow:?}");
    }
}

#[test]
fn a_stamp_that_is_ahead_does_not_move_the_clock_after_a_restart() {
    let mut cluster = three_with_slow_disks(&[2, 3]);
    cluster.crash(2, 0);
    cluster.start(2);
    let clock = &cluster.nodes.get(&2).unwrap().clock;
    assert!(clock.now().wall_nanos <= clock.wall_nanos());
}

#[test]
fn no_lease_moves_to_a_voter_that_is_too_distant_to_renew_it() {
    let mut cluster = three();
    cluster.distant = Some((2, Duration::from_millis(320)));
    cluster.run(Duration::from_secs(10));
    let store =
        |id| StoreInfo { status: StoreStatus::Live, slow: id == 1, ..StoreInfo::empty(NodeId(id)) };
    (1..=3).for_each(|id| cluster.input(id, Input::Stores([1, 2, 3].map(store).into())));
    time_to_lose_leases(&mut cluster);
    assert_eq!([1, 2, 3, 4].map(|range| cluster.leaseholder(range)), [Some(3); 4]);
}
