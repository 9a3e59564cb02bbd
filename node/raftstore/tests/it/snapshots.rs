//! Tests that snapshots catch a replica up despite crashes, splits and leader changes.

use std::ops::ControlFlow;
use std::time::Duration;

use bytes::Bytes;
use crdb_keys::{RangeId, StoreId, Timestamp};
use crdb_proto::peer::SnapshotQueue;
use crdb_raftstore::{Input, ReplicaChange, SnapshotOutcome, SnapshotRequest, StoreConfig};
use crdb_storage::{Engine as _, Family, Reader as _};

use crate::cluster::{self, Cluster, key, outcome, put, split, transfer};

fn short_logs(config: &mut StoreConfig) {
    config.limits.log_bytes_stale = 1_000;
    config.limits.log_bytes_max = 2_000;
    config.limits.snapshot_chunk_bytes = 1_000;
    config.limits.applied_bytes_max = 1_000;
    config.limits.small_snapshot_bytes = 1_000;
    config.replicate_queue = false;
}

fn write(cluster: &mut Cluster, count: usize) {
    for n in 0..count {
        let name = format!("k{n}");
        assert_eq!(outcome(&cluster.routed(&name, &put(&name, &"y".repeat(300)))), "ok");
    }
}

/// Crashes n3 and starts it again when it needs a snapshot.
fn cut_off(cluster: &mut Cluster) {
    cluster.crash(3, usize::MAX);
    cluster.run(Duration::from_secs(3));
    write(cluster, 15);
    cluster.run(Duration::from_secs(1));
    cluster.start(3);
    cluster.publish_stores();
}

fn three() -> Cluster {
    let mut cluster = Cluster::three(short_logs);
    write(&mut cluster, 20);
    cluster
}

/// Returns a node's data in the table range.
fn data(cluster: &Cluster, id: u32) -> Vec<(Bytes, Bytes)> {
    let mut all = Vec::new();
    for family in [Family::State, Family::Lock] {
        let mut visit = |key: &[u8], value: &[u8]| {
            all.push((Bytes::copy_from_slice(key), Bytes::copy_from_slice(value)));
            Ok(ControlFlow::Continue(()))
        };
        let engine = &cluster.nodes[&id].engine;
        engine.scan(family, &key(""), &key("zzzz"), &mut visit).unwrap();
    }
    all
}

/// Whether n3 has caught up with the leaseholder and has no snapshot files left.
fn is_caught_up(cluster: &Cluster) -> bool {
    let applied = |id| cluster.status(id, 4).map(|status| status.applied_index);
    cluster.leaseholder(4).is_some_and(|holder| {
        applied(3) == applied(holder) && !cluster.status(holder, 4).unwrap().under_replicated
    }) && cluster.nodes[&3].engine.files().unwrap().is_empty()
}

fn wait_until_caught_up(cluster: &mut Cluster, when: &str) {
    cluster.wait(&format!("n3 is whole {when}"), is_caught_up);
    let holder = cluster.leaseholder(4).unwrap();
    assert_eq!(data(cluster, 3), data(cluster, holder), "{when}");
}

#[test]
fn a_crash_between_any_two_steps_leaves_the_old_state_or_the_new() {
    let mut cluster = three();
    let mut caught = [0; 3];
    for steps in 0..24 {
        cut_off(&mut cluster);
        cluster.snapshots_sent = 0;
        cluster.wait("a snapshot", |cluster| cluster.snapshots_sent > 0);
        let end = cluster.now.after(Duration::from_secs(1));
        for _ in 0..steps {
            cluster.advance(end);
        }
        let files = cluster.nodes[&3].engine.files().unwrap().len();
        let ingesting = cluster.status(3, 4).is_some_and(|status| status.applied_index == 0);
        caught[files.min(1) + usize::from(ingesting)] += 1;
        cluster.crash(3, steps % 3);
        cluster.start(3);
        cluster.publish_stores();
        wait_until_caught_up(
            &mut cluster,
            &format!("after a crash {steps} steps behind the snapshot"),
        );
    }
    // Crashes must have hit all three stages: no files, files without their record, and both.
    assert!(caught.iter().all(|count| *count > 0), "{caught:?}");
}

#[test]
fn an_ingesting_replica_appends_but_serves_nothing() {
    let mut cluster = three();
    cut_off(&mut cluster);
    cluster.work_parts = 0;
    cluster.wait("the state of a snapshot", |cluster| {
        cluster.status(3, 4).is_some_and(|status| status.applied_index == 0)
    });
    let old = data(&cluster, 3);
    let last = cluster.status(3, 4).unwrap().last_index;
    write(&mut cluster, 18);
    cluster.run(Duration::from_secs(4));
    assert!(cluster.status(3, 4).unwrap().last_index >= last + 18);
    assert_eq!(data(&cluster, 3), old);
    assert_eq!(cluster.handle(3).closed_timestamp_of(RangeId(4)), Some(Timestamp::ZERO));
    // Ingest one of the two column families.
    cluster.work_parts = 1;
    cluster.run(Duration::from_secs(1));
    assert_ne!(data(&cluster, 3), old);
    assert_eq!(cluster.status(3, 4).unwrap().applied_index, 0);
    // n3 does not become the leader while it is ingesting, even if the leaseholder crashes.
    let holder = cluster.leaseholder(4).unwrap();
    cluster.crash(holder, usize::MAX);
    cluster.run(Duration::from_secs(5));
    assert!(!cluster.status(3, 4).unwrap().is_leader);
    cluster.work_parts = usize::MAX;
    cluster.start(holder);
    cluster.publish_stores();
    wait_until_caught_up(&mut cluster, "once its data is in");
    cluster.run(Duration::from_secs(4));
    assert!(cluster.handle(3).closed_timestamp_of(RangeId(4)) > Some(Timestamp::ZERO));
}

#[test]
fn a_replica_that_cannot_catch_up_counts_as_missing_and_holds_no_log() {
    let mut cluster = three();
    cluster.refuse_snapshots = true;
    cut_off(&mut cluster);
    cluster.run(Duration::from_secs(3));
    for _ in 0..10 {
        write(&mut cluster, 10);
        cluster.run(Duration::from_millis(700));
        let holder = cluster.leaseholder(4).unwrap();
        let status = cluster.status(holder, 4).unwrap();
        assert!(status.under_replicated, "a replica without its data counts as one");
        assert_eq!(status.live_voters, 3);
        assert!(
            status.log_bytes < 6_000,
            "{} bytes are kept that no replica needs",
            status.log_bytes
        );
    }
    cluster.refuse_snapshots = false;
    wait_until_caught_up(&mut cluster, "once there is room");
}

#[test]
fn a_replica_that_needs_a_snapshot_gets_no_lease() {
    let mut cluster = three();
    cluster.refuse_snapshots = true;
    cut_off(&mut cluster);
    let state = |cluster: &Cluster| {
        let holder = cluster.leaseholder(4)?;
        cluster.status(holder, 4).map(|status| (holder, status.term, status.under_replicated))
    };
    cluster.wait("n3 is missed", |cluster| state(cluster).is_some_and(|(.., missed)| missed));
    cluster.run(Duration::from_secs(1));
    let before = state(&cluster);
    let (holder, ..) = before.unwrap();
    let answer = outcome(&cluster.request(holder, transfer("k1", 3)));
    assert!(answer.contains("catch up by a snapshot"), "{answer}");
    cluster.run(Duration::from_secs(2));
    assert_eq!(state(&cluster), before);
    cluster.refuse_snapshots = false;
    wait_until_caught_up(&mut cluster, "once there is room");
    assert_eq!(outcome(&cluster.request(holder, transfer("k1", 3))), "ok");
    assert_eq!(cluster.leaseholder(4), Some(3));
}

/// n3 is down during the split and never sees its command, because the log is truncated.
#[test]
fn a_store_that_missed_a_split_helps_to_elect_the_new_leader() {
    let mut cluster = three();
    cluster.crash(3, usize::MAX);
    cluster.run(Duration::from_secs(3));
    assert_eq!(outcome(&cluster.routed("k5", &split("k5", 5, None))), "ok");
    write(&mut cluster, 20);
    cluster.run(Duration::from_secs(1));
    cluster.wait("a lease of the new range", |cluster| cluster.leaseholder(5).is_some());
    let holder = cluster.leaseholder(5).unwrap();
    cluster.crash(holder, usize::MAX);
    cluster.start(3);
    cluster.publish_stores();
    cluster.wait("another lease", |cluster| cluster.leaseholder(5).is_some_and(|n| n != holder));
    assert!(cluster.status(3, 5).is_some());
}

#[test]
fn a_replica_removed_during_ingestion_leaves_nothing_behind() {
    let mut cluster = three();
    cut_off(&mut cluster);
    cluster.work_parts = 1;
    cluster.wait("the state of a snapshot", |cluster| {
        cluster.status(3, 4).is_some_and(|status| status.applied_index == 0)
    });
    cluster.run(Duration::from_secs(1));
    let holder = cluster.leaseholder(4).unwrap();
    let demote = ReplicaChange::Promote { promote: Vec::new(), demote: vec![StoreId(3)] };
    for change in [demote, ReplicaChange::LeaveJoint, ReplicaChange::RemoveLearner(StoreId(3))] {
        let generation = cluster.status(holder, 4).unwrap().descriptor.generation;
        cluster.input(holder, Input::ChangeReplicas { range_id: RangeId(4), change });
        cluster.wait("the change", |cluster| {
            cluster.status(holder, 4).unwrap().descriptor.generation > generation
        });
    }
    // Long enough for n3 to learn of its removal.
    cluster.run(Duration::from_secs(12));
    assert!(cluster.status(3, 4).is_some());
    cluster.work_parts = usize::MAX;
    cluster.wait("n3 has no replica", |cluster| cluster.status(3, 4).is_none());
    cluster.run(Duration::from_secs(1));
    assert_eq!(data(&cluster, 3), []);
    assert!(cluster.nodes[&3].engine.files().unwrap().is_empty());
}

/// Waits for the next snapshot request, which the test has to send.
fn next_request(cluster: &mut Cluster) -> (u32, SnapshotRequest) {
    cluster.wait("a snapshot request", |it| it.held_snapshots.iter().flatten().next().is_some());
    cluster.held_snapshots.as_mut().unwrap().remove(0)
}

/// A cluster in which n3 needs a snapshot of the range of tables, and of no other.
fn with_held_snapshots() -> Cluster {
    let mut cluster = three();
    cluster.held_snapshots = Some(Vec::new());
    cut_off(&mut cluster);
    cluster
}

#[test]
fn the_late_report_of_an_earlier_snapshot_leaves_the_current_one_alone() {
    let mut cluster = with_held_snapshots();
    let (leader, earlier) = next_request(&mut cluster);
    for to in [3 - leader, leader] {
        assert_eq!(outcome(&cluster.routed("k1", &transfer("k1", to))), "ok");
        cluster.run(Duration::from_millis(500));
    }
    let (from, current) = cluster.held_snapshots.take().unwrap().pop().unwrap();
    assert_eq!((from, current.id.to_replica), (leader, earlier.id.to_replica));
    cluster.snapshots_sent = 0;
    cluster
        .input(leader, Input::SnapshotReport { id: earlier.id, outcome: SnapshotOutcome::Failed });
    cluster.run(Duration::from_secs(1));
    cluster.send_snapshot(leader, current);
    wait_until_caught_up(&mut cluster, "by the current snapshot");
    assert_eq!(cluster.snapshots_sent, 1);
}

#[test]
fn a_new_leader_waits_for_the_snapshot_that_its_quorum_needs() {
    let mut cluster = with_held_snapshots();
    let (old, first) = next_request(&mut cluster);
    cluster.crash(old, usize::MAX);
    let (leader, request) = next_request(&mut cluster);
    assert_eq!((first.queue, request.queue), (SnapshotQueue::Normal, SnapshotQueue::Quorum));
    // The status is published with the next tick.
    cluster.run(Duration::from_millis(100));
    let term = cluster.status(leader, 4).unwrap().term;
    // Longer than any of the leader's timeouts.
    cluster.run(Duration::from_secs(90));
    let status = cluster.status(leader, 4).unwrap();
    assert!(status.is_leader && status.unavailable, "{status:?}");
    cluster.held_snapshots = None;
    cluster.send_snapshot(leader, request);
    write(&mut cluster, 1);
    assert_eq!(cluster.status(leader, 4).unwrap().term, term);
}

#[test]
fn a_new_leader_steps_down_when_its_quorum_goes_during_the_snapshot() {
    let mut cluster = with_held_snapshots();
    let (old, _) = next_request(&mut cluster);
    cluster.crash(old, usize::MAX);
    let (leader, _request) = next_request(&mut cluster);
    cluster.crash(3, usize::MAX);
    cluster.run(Duration::from_secs(3));
    assert!(!cluster.status(leader, 4).unwrap().is_leader);
}

#[test]
fn a_replica_that_is_removed_in_the_step_of_its_snapshot_leaves_no_files() {
    let mut cluster = with_held_snapshots();
    let (leader, request) = next_request(&mut cluster);
    let send = cluster.handle(leader).begin_snapshot(request).unwrap();
    let received = cluster::receive(&cluster.handle(3), leader, send).unwrap();
    let mut without = (*cluster.status(leader, 4).unwrap().descriptor).clone();
    without.generation += 3;
    without.replicas.retain(|replica| replica.store_id != 3);
    assert_eq!(cluster.nodes[&3].engine.files().unwrap().len(), 1);
    cluster.input(3, Input::Snapshot(Box::new(received)));
    cluster.input(3, Input::Descriptor(without));
    cluster.run(Duration::from_millis(100));
    assert!(cluster.status(3, 4).is_none());
    assert!(cluster.nodes[&3].engine.files().unwrap().is_empty());
}

#[test]
fn a_waiting_snapshot_changes_its_queue_when_the_quorum_comes_to_need_it() {
    let mut cluster = with_held_snapshots();
    let (leader, first) = next_request(&mut cluster);
    cluster.crash(3 - leader, usize::MAX);
    let (from, second) = next_request(&mut cluster);
    assert_eq!((first.queue, second.queue), (SnapshotQueue::Normal, SnapshotQueue::Quorum));
    cluster.held_snapshots = None;
    cluster.send_snapshot(from, second);
    write(&mut cluster, 1);
}
