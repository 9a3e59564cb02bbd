//! Merges under conditions that the scripts cannot set up, and the load sample.

use std::time::Duration;

use crdb_keys::layout::{RangeLocal, range_local_key};
use crdb_keys::{RangeId, Timestamp};
use crdb_proto::kv::error::Kind as ErrorKind;
use crdb_proto::kv::{self, request};
use crdb_settings::Version;
use crdb_storage::{Durability, Engine as _, Family, WriteBatch};

use crate::cluster::{self, Cluster, batch, get, key, outcome, put, split};

/// Splits r5 off at "m", and writes a row on each side. n1 has both leases.
pub(crate) fn two_ranges(mut cluster: Cluster) -> Cluster {
    assert!(cluster.routed("m", &split("m", 5, None)).error.is_none());
    for name in ["a", "x"] {
        assert_eq!(outcome(&cluster.routed(name, &put(name, name))), "ok");
    }
    cluster.run(Duration::from_secs(1));
    cluster
}

/// Requests the merge of r5 into r4, and returns the outcome of the freeze.
pub(crate) fn freeze(cluster: &mut Cluster) -> String {
    let request = cluster::merge(cluster, cluster.leaseholder(5).unwrap(), "m");
    outcome(&cluster.routed("m", &request))
}

fn has_merged(cluster: &Cluster, node: u32) -> bool {
    cluster.handle(node).descriptor_of(&key("x")).is_some_and(|range| range.range_id == 4)
}

#[test]
fn a_merge_needs_its_cluster_version() {
    let mut cluster = two_ranges(Cluster::three(|config| {
        config.settings = crdb_raftstore::StoreSettings::new(Version::BACKUPS).into();
    }));
    assert!(freeze(&mut cluster).contains("merges need a newer cluster version"));
    (1..=3).for_each(|node| cluster.handle(node).config().settings.version().raise(Version::SCALE));
    assert_eq!(freeze(&mut cluster), "ok");
    cluster.wait("the merge", |cluster| has_merged(cluster, 1));
}

#[test]
fn the_merged_range_has_the_higher_gc_threshold_and_refuses_one_chosen_before() {
    let mut cluster = two_ranges(Cluster::of_three());
    let old = Timestamp::new(cluster.wall_nanos(), 0);
    cluster.run(Duration::from_secs(5));
    let [left, right] = ["a", "x"].map(|name| cluster.owner(name).unwrap().0);
    assert_eq!(outcome(&cluster.routed("x", &put("x", "new"))), "ok");
    cluster.run(Duration::from_secs(5));
    let threshold = old.add_nanos(6_000_000_000);
    assert!(cluster.routed("x", &cluster::gc(&right, threshold)).error.is_none());
    assert_eq!(freeze(&mut cluster), "ok");
    cluster.wait("the merge", |cluster| (1..=3).all(|node| has_merged(cluster, node)));
    for node in 1..=3 {
        let error = cluster.request(node, cluster::get_nearest("x", old)).error.unwrap();
        assert!(matches!(error.kind, Some(ErrorKind::ReadBelowThreshold(_))), "{error:?}");
    }

    let mut late = cluster::gc(&left, threshold);
    late.header.get_or_insert_default().range_generation = left.generation;
    let error = cluster.request(1, late).error.unwrap();
    assert!(matches!(error.kind, Some(ErrorKind::RangeMismatch(_))), "{error:?}");
    cluster.check_stats();
}

#[test]
fn an_intent_after_a_merge_is_above_the_reads_of_the_right_range_only() {
    let mut cluster = two_ranges(Cluster::of_three());
    assert_eq!(outcome(&cluster.routed("x", &cluster::transfer("x", 2))), "ok");
    cluster.run(Duration::from_secs(1));
    let began = Timestamp::new(cluster.wall_nanos(), 0);
    cluster.run(Duration::from_millis(100));
    let read = Timestamp::from(cluster.routed("x", &get("x")).read_timestamp.unwrap());
    assert_eq!(freeze(&mut cluster), "ok");
    let mut write = |name: &str| {
        let (mut request, at) = (put(name, "intent"), Some(began.into()));
        let header = request.header.get_or_insert_default();
        let (id, anchor) = (vec![7; 16].into(), key("a"));
        header.txn =
            Some(kv::TxnMeta { id, anchor, write_timestamp: at, sequence: 1, ..<_>::default() });
        header.read_timestamp = at;
        Timestamp::from(cluster.routed(name, &request).write_timestamp.unwrap())
    };
    assert!(write("x") > read);
    assert_eq!(write("a"), began);
}

#[test]
fn a_merge_is_not_applied_while_the_right_replica_ingests_a_snapshot() {
    let mut cluster = two_ranges(Cluster::of_three());
    let (record, mut batch) =
        (range_local_key(RangeId(5), RangeLocal::Applying), WriteBatch::new());
    batch.put(Family::Local, record.clone(), vec![8, 1]);
    cluster.nodes[&3].engine.write(&batch, Durability::Synced).unwrap();
    assert_eq!(freeze(&mut cluster), "ok");
    assert_eq!(outcome(&cluster.routed("x", &put("x", "later"))), "ok");
    cluster.run(Duration::from_secs(1));
    assert_eq!([1, 2, 3].map(|node| has_merged(&cluster, node)), [true, true, false]);

    batch.clear();
    batch.delete(Family::Local, record);
    cluster.nodes[&3].engine.write(&batch, Durability::Synced).unwrap();
    let applied = |cluster: &Cluster, node| cluster.status(node, 4).unwrap().applied_index;
    cluster.wait("n3 catches up", |cluster| applied(cluster, 3) == applied(cluster, 1));
    assert!(has_merged(&cluster, 3));
}

#[test]
fn a_range_thaws_after_its_left_neighbour_has_split_out_of_sight_of_its_leader() {
    let mut cluster = two_ranges(Cluster::of_three());
    assert_eq!(outcome(&cluster.routed("x", &cluster::transfer("x", 3))), "ok");
    cluster.run(Duration::from_secs(1));
    // n3 leads the right range, and hears nothing more of the ranges before it.
    cluster.filter = Some(Box::new(|from, to, batch| {
        batch.freezes.clear();
        if [from, to].contains(&3) {
            batch.messages.retain(|it| ![4, 6].contains(&it.range_id));
            batch.heartbeats.retain(|it| ![4, 6].contains(&it.range_id));
        }
    }));
    assert_eq!(freeze(&mut cluster), "ok");
    assert!(cluster.routed("f", &split("f", 6, None)).error.is_none());
    cluster.wait("the new range serves", |cluster| cluster.leaseholder(6).is_some());
    cluster.run(Duration::from_millis(500));
    assert!(cluster.status(3, 5).unwrap().frozen);
    cluster.wait("the thaw", |cluster| cluster.leaseholder(5) == Some(3));
    assert_eq!(outcome(&cluster.routed("x", &get("x"))), "x");
}

#[test]
fn the_sample_weighs_batches_by_their_size_and_shows_what_a_scan_has_read() {
    let mut cluster = Cluster::of_three();
    let unit = crdb_raftstore::Limits::default().load_unit_bytes;
    for name in ["a", "b", "c"] {
        assert_eq!(outcome(&cluster.put(1, name, &"v".repeat(unit * 4))), "ok");
    }
    let store = cluster.handle(1);
    assert_eq!(store.finish_load_sample(RangeId(4), cluster.now), None);
    let began = cluster.now;
    store.start_load_sample(RangeId(4), began);
    let scan = kv::ScanRequest { start: key("a"), end: key("z"), max_rows: 2, ..<_>::default() };
    for _ in 0..200 {
        assert!(cluster.request(1, batch(vec![request::Kind::Scan(scan.clone())])).error.is_none());
        assert!(cluster.request(1, get("none")).error.is_none());
    }
    let sample = store.finish_load_sample(RangeId(4), began.after(Duration::from_secs(2))).unwrap();
    assert_eq!(sample.load, 200 * (9 + 1) / 2);
    assert_eq!(sample.batches.len(), crdb_raftstore::Limits::default().load_samples_max);
    let scans: Vec<_> = sample.batches.iter().filter(|it| it.span.start == key("a")).collect();
    assert!((200..250).contains(&scans.len()), "{} scans", scans.len());
    assert!(scans.iter().all(|it| it.span.end <= key("c") && !it.writes));
}

#[test]
fn a_sample_of_point_reads_and_writes_gives_a_key_in_their_middle() {
    let mut cluster = Cluster::of_three();
    let store = cluster.handle(1);
    store.start_load_sample(RangeId(4), cluster.now);
    for at in 0..200 {
        let name = format!("{:03}", at * 77 % 200);
        let request = if at % 4 == 0 { put(&name, "value") } else { get(&name) };
        assert!(cluster.request(1, request).error.is_none());
    }
    let sample = store.finish_load_sample(RangeId(4), cluster.now).unwrap();
    assert_eq!(crdb_allocator::load_split_key(&sample.batches), Ok(key("100")));
}
