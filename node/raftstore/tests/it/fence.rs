//! The catalog version fence, through everything that moves a range's state.

use std::time::Duration;

use crdb_keys::layout::{self, RangeLocal};
use crdb_keys::{RangeId, Timestamp};
use crdb_proto::kv::error::Kind as ErrorKind;
use crdb_proto::kv::{BatchRequest, BatchResponse, FenceRequest, request, response};
use crdb_storage::{Durability, Engine as _, Family, WriteBatch};

use crate::cluster::{self, Cluster, batch, get, key, outcome, put};
use crate::resolved_intents::in_txn;
use crate::{consistency, merges};

fn fence(name: &str, version: u64) -> FenceRequest {
    FenceRequest { key: key(name), tables: vec![100], version, ..FenceRequest::default() }
}

fn alone(fence: FenceRequest) -> BatchRequest {
    batch(vec![request::Kind::Fence(fence)])
}

/// Raises the fence for writes in the range of the row `name`.
pub(crate) fn raise(cluster: &mut Cluster, name: &str, version: u64) {
    assert_eq!(outcome(&cluster.routed(name, &alone(fence(name, version)))), "ok");
}

fn under(version: u64, mut request: BatchRequest) -> BatchRequest {
    request.header.get_or_insert_default().catalog_version = version;
    request
}

fn is_refused(response: &BatchResponse) -> bool {
    let Some(error) = &response.error else { return false };
    assert!(matches!(error.kind, Some(ErrorKind::CatalogOutdated(_))), "{error:?}");
    true
}

/// Returns the oldest version that can write the row `name`.
pub(crate) fn oldest_writer(cluster: &mut Cluster, name: &str) -> u64 {
    (1..20).find(|it| !is_refused(&cluster.routed(name, &under(*it, put(name, name))))).unwrap()
}

#[test]
fn a_write_that_arrives_during_a_raise_is_refused() {
    let mut cluster = Cluster::of_three();
    assert_eq!(oldest_writer(&mut cluster, "a"), 1);
    cluster.call(1, alone(fence("a", 5)));
    assert!(is_refused(&cluster.request(1, under(4, put("z", "1")))));
    raise(&mut cluster, "a", 3);
    assert_eq!(oldest_writer(&mut cluster, "a"), 5);
    assert_eq!(outcome(&cluster.put(1, "a", "without a version")), "ok");
    let malformed = alone(FenceRequest { tables: vec![100, 7], ..fence("a", 9) });
    assert!(outcome(&cluster.request(1, malformed)).contains("ascending tables"));
}

#[test]
fn every_replica_refuses_reads_once_the_fence_covers_them() {
    let mut cluster = Cluster::of_three();
    let past = Timestamp::new(cluster.wall_nanos(), 0);
    for covers_reads in [false, true] {
        cluster.routed("a", &alone(FenceRequest { covers_reads, ..fence("a", 5) }));
        cluster.run(Duration::from_secs(5));
        assert_eq!(is_refused(&cluster.request(1, under(4, get("a")))), covers_reads);
        let nearest = under(4, cluster::get_nearest("a", past));
        assert_eq!(is_refused(&cluster.request(2, nearest)), covers_reads);
    }
}

#[test]
fn a_split_copies_the_fence_and_a_merge_takes_the_maximum() {
    for higher in ["a", "x"] {
        let mut cluster = Cluster::of_three();
        raise(&mut cluster, "a", 5);
        let mut cluster = merges::two_ranges(cluster);
        assert_eq!(["a", "x"].map(|name| oldest_writer(&mut cluster, name)), [5, 5]);
        raise(&mut cluster, higher, 8);
        assert_eq!(merges::freeze(&mut cluster), "ok");
        cluster.wait("the merge", |it| it.owner("x").is_some_and(|(range, _)| range.range_id == 4));
        assert_eq!(["a", "x"].map(|name| oldest_writer(&mut cluster, name)), [8, 8]);
    }
}

#[test]
fn the_fence_survives_a_snapshot_and_a_restart() {
    let mut cluster = Cluster::three(|config| {
        (config.limits.log_bytes_max, config.limits.log_bytes_lag_max) = (500, 500);
    });
    cluster.crash(3, 0);
    raise(&mut cluster, "a", 5);
    cluster.routed("a", &put("a", &"z".repeat(100_000)));
    cluster.run(Duration::from_secs(5));
    let holder = cluster.leaseholder(4).unwrap();
    assert!(cluster.status(holder, 4).unwrap().log_bytes < 500, "the log is truncated");
    for _ in 0..2 {
        cluster.start(3);
        cluster.run(Duration::from_secs(5));
        assert_eq!(outcome(&cluster.routed("a", &cluster::transfer("a", 3))), "ok");
        assert_eq!((oldest_writer(&mut cluster, "a"), cluster.leaseholder(4)), (5, Some(3)));
        cluster.crash(3, 0);
    }
}

#[test]
fn a_consistency_check_compares_the_fence() {
    let mut cluster = Cluster::of_three();
    raise(&mut cluster, "a", 5);
    assert!(consistency::check(&mut cluster, 4).starts_with("condemned [] unresolved false"));
    cluster.crash(3, usize::MAX);
    let mut loss = WriteBatch::new();
    loss.delete(Family::Local, layout::range_local_key(RangeId(4), RangeLocal::CatalogFence));
    cluster.nodes[&3].engine.write(&loss, Durability::Synced).unwrap();
    cluster.start(3);
    cluster.run(Duration::from_secs(2));
    assert!(consistency::check(&mut cluster, 4).starts_with("condemned [3]"));
}

#[test]
fn the_transactions_with_older_intents_are_reported_in_pages() {
    let mut cluster = Cluster::three(|config| {
        (config.limits.fence_intents_max, config.limits.fence_txns_max) = (3, 1);
    });
    for (txn, version) in [(1, 4), (2, 5), (3, 0), (4, 4), (5, 4)] {
        let write = under(version, in_txn(&cluster, txn, put(&format!("k{txn}"), "1")));
        assert_eq!(outcome(&cluster.routed("a", &write)), "ok");
    }
    let mut request = FenceRequest { exempt_txn: vec![4; 16].into(), ..fence("a", 5) };
    let mut pages = Vec::new();
    while request.key < layout::table_span(100).end {
        let response = cluster.routed("a", &alone(request.clone())).responses.remove(0);
        let Some(response::Kind::Fence(found)) = response.kind else { panic!("not a fence") };
        pages.push(found.outdated.iter().map(|txn| txn.id[0]).collect::<Vec<_>>());
        request.key = found.end;
    }
    assert_eq!(pages, [vec![1], vec![], vec![5]]);
}
