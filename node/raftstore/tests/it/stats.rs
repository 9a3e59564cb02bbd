//! Tests that MVCC statistics stay correct through writes, splits, garbage collection and crashes.

use std::time::Duration;

use crdb_keys::Timestamp;
use crdb_proto::kv::{self, RangeStats, request, response};
use crdb_raftstore::StoreConfig;
use crdb_settings::Version;

use crate::cluster::{Cluster, batch, gc, get, key, outcome, put, range_status, split};

/// Returns the statistics of the range with the row `name`, from its leaseholder.
fn stats(cluster: &mut Cluster, name: &str) -> RangeStats {
    let mut answer = cluster.routed(name, &range_status(name));
    assert_eq!(outcome(&answer), "ok");
    match answer.responses.remove(0).kind {
        Some(response::Kind::RangeStatus(status)) => status.stats.unwrap(),
        other => panic!("not a status: {other:?}"),
    }
}

fn delete(name: &str) -> kv::BatchRequest {
    batch(vec![request::Kind::Delete(kv::DeleteRequest { key: key(name) })])
}

/// Collects all garbage in the range with the row `name`, as a node's GC queue does.
fn collect(cluster: &mut Cluster, name: &str) {
    cluster.run(Duration::from_secs(5));
    let (range, _) = cluster.owner(name).unwrap();
    let threshold = Timestamp::new(cluster.wall_nanos() - 4_000_000_000, 0);
    let mut request = gc(&range, threshold);
    loop {
        let mut answer = cluster.routed(name, &request);
        assert_eq!(outcome(&answer), "ok");
        let Some(response::Kind::Gc(done)) = answer.responses.remove(0).kind else {
            panic!("not a collection")
        };
        if done.bare.is_empty() {
            return;
        }
        let Some(request::Kind::Gc(next)) = &mut request.requests[0].kind else { continue };
        next.bare = done.bare;
    }
}

#[test]
fn writes_deletions_splits_and_collections_are_counted() {
    let mut cluster = Cluster::of_three();
    let all = cluster.check_stats();
    assert_eq!(all, (12, 0), "a new cluster knows what it holds, and so do replicas by snapshot");
    for name in ["a", "b", "x"] {
        for value in ["1", "22"] {
            assert_eq!(outcome(&cluster.put(1, name, value)), "ok");
        }
    }
    assert_eq!(outcome(&cluster.routed("b", &delete("b"))), "ok");
    let before = stats(&mut cluster, "a");
    assert_eq!((before.key_count, before.val_count, before.live_count), (3, 7, 2));
    assert_eq!(outcome(&cluster.routed("m", &split("m", 5, None))), "ok");
    let (left, right) = (stats(&mut cluster, "a"), stats(&mut cluster, "x"));
    assert_eq!((left.key_count, left.val_count, left.live_count), (2, 5, 1));
    assert_eq!((right.key_count, right.val_count, right.live_count), (1, 2, 1));
    assert!(!left.estimated && !right.estimated);
    cluster.run(Duration::from_secs(1));
    assert_eq!(cluster.check_stats(), (15, 0));
    collect(&mut cluster, "a");
    let left = stats(&mut cluster, "a");
    assert_eq!((left.key_count, left.val_count, left.live_count), (1, 1, 1));
    cluster.run(Duration::from_secs(1));
    assert_eq!(cluster.check_stats(), (15, 0));
}

fn counts_nothing_at_splits(config: &mut StoreConfig) {
    config.limits.split_counted_max = 1;
    config.limits.count_page = 3;
}

#[test]
fn a_range_whose_split_counted_neither_side_is_counted_while_it_serves() {
    let mut cluster = Cluster::three(counts_nothing_at_splits);
    for n in 0..20 {
        assert_eq!(outcome(&cluster.routed("a", &put(&format!("{n:02}"), "1"))), "ok");
    }
    assert_eq!(outcome(&cluster.routed("10", &split("10", 5, None))), "ok");
    assert!(stats(&mut cluster, "00").estimated && stats(&mut cluster, "10").estimated);
    cluster.wait("exact statistics", |cluster| {
        // This also verifies all statistics that are marked as exact.
        cluster.check_stats() == (15, 0)
    });
    assert_eq!(stats(&mut cluster, "00").key_count, 10);
    assert_eq!(stats(&mut cluster, "10").key_count, 10);
}

#[test]
fn a_count_goes_on_while_rows_are_written_and_its_leader_crashes() {
    let mut cluster = Cluster::three(counts_nothing_at_splits);
    for n in 0..20 {
        assert_eq!(outcome(&cluster.routed("a", &put(&format!("{n:02}"), "1"))), "ok");
    }
    assert_eq!(outcome(&cluster.routed("10", &split("10", 5, None))), "ok");
    for n in 0..200 {
        assert_eq!(outcome(&cluster.routed("15", &put(&format!("1{n:03}"), "2"))), "ok");
        cluster.run(Duration::from_millis(3));
        cluster.check_stats();
        if n == 90 {
            let (_, holder) = cluster.owner("15").unwrap();
            cluster.crash(holder, 0);
            cluster.start(holder);
            cluster.publish_stores();
        }
    }
    cluster.wait("exact statistics", |cluster| cluster.check_stats() == (15, 0));
    assert_eq!(outcome(&cluster.routed("15", &get("1007"))), "2");
}

fn first_version(config: &mut StoreConfig) {
    counts_nothing_at_splits(config);
    config.settings = std::sync::Arc::new(crdb_raftstore::StoreSettings::new(Version::FIRST));
}

#[test]
fn nothing_is_counted_before_every_node_can_read_the_command() {
    let mut cluster = Cluster::three(first_version);
    for n in 0..20 {
        assert_eq!(outcome(&cluster.routed("a", &put(&format!("{n:02}"), "1"))), "ok");
    }
    assert_eq!(outcome(&cluster.routed("10", &split("10", 5, None))), "ok");
    cluster.run(Duration::from_secs(10));
    assert_eq!(cluster.check_stats(), (9, 6));
    for id in 1..=3 {
        cluster.handle(id).config().settings.version().raise(Version::RANGE_STATS);
    }
    cluster.wait("exact statistics", |cluster| cluster.check_stats() == (15, 0));
}
