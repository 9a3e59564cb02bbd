//! Tests of log truncation: the log is kept for a follower that needs it, but only up to a limit.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use crdb_keys::StoreId;
use crdb_raftstore::{Input, StoreConfig};
use protobuf::Message as _;
use raft::eraftpb::{Message, MessageType};

use crate::cluster::{Cluster, outcome, put, puts, transfer};

/// Writes while one follower answers heartbeats but gets no appends. Returns the size of the
/// leaseholder's log afterwards.
fn log_bytes_with_lagging_follower(lag_max: fn(&mut StoreConfig)) -> u64 {
    let mut cluster = Cluster::three(lag_max);
    let holder = cluster.leaseholder(4).unwrap();
    let lagging = holder % 3 + 1;
    cluster.filter = Some(Box::new(move |_, to, batch| {
        if to == lagging {
            batch.messages.retain(|message| message.range_id != 4);
        }
    }));
    for n in 0..50 {
        let response = cluster.routed("a", &put("a", &"y".repeat(500)));
        assert_eq!(outcome(&response), "ok", "{n}");
        cluster.run(Duration::from_millis(30));
    }
    cluster.run(Duration::from_secs(1));
    let bytes = cluster.status(cluster.leaseholder(4).unwrap(), 4).unwrap().log_bytes;
    cluster.filter = None;
    cluster.wait("all have it all", |cluster| {
        let applied = |id| cluster.status(id, 4).map(|status| status.applied_index);
        applied(1) == applied(2) && applied(2) == applied(3)
    });
    bytes
}

#[test]
fn the_log_is_kept_for_a_responsive_follower_up_to_the_lag_limit() {
    let kept = log_bytes_with_lagging_follower(|config| {
        config.limits.log_bytes_stale = 1_000;
        config.limits.log_bytes_max = 5_000;
    });
    assert!(kept > 20_000, "{kept} bytes are left");
    let cut = log_bytes_with_lagging_follower(|config| {
        config.limits.log_bytes_stale = 1_000;
        config.limits.log_bytes_max = 5_000;
        config.limits.log_bytes_lag_max = 10_000;
    });
    assert!(cut < 12_000, "{cut} bytes are left");
}

/// Checks that a log of 80 writes shrinks by less than `most` bytes per tick until it is short.
fn check_truncation_rate(most: u64, configure: fn(&mut StoreConfig)) {
    let mut cluster = Cluster::three(configure);
    let holder = cluster.leaseholder(4).unwrap();
    let calls = puts(&mut cluster, holder, 80);
    cluster.wait("the writes", |cluster| {
        calls.iter().all(|(_, call)| cluster.responses.contains_key(call))
    });
    let bytes = |cluster: &Cluster| cluster.status(holder, 4).unwrap().log_bytes;
    cluster.wait("the status reports the log size", |cluster| bytes(cluster) > 30_000);
    let mut before = bytes(&cluster);
    while before > 2_000 {
        cluster.run(Duration::from_millis(100));
        let now = bytes(&cluster);
        assert!(now < before && before - now < most, "from {before} to {now} bytes in a tick");
        before = now;
    }
}

fn long_logs(config: &mut StoreConfig) {
    config.limits.log_bytes_stale = 1_000;
    config.limits.log_bytes_max = 2_000;
    config.limits.queue_ticks = 1_000;
}

#[test]
fn a_long_log_is_cut_piece_by_piece() {
    check_truncation_rate(7_000, |config| {
        long_logs(config);
        config.limits.truncated_entries_max = 10;
    });
    check_truncation_rate(4_000, |config| {
        long_logs(config);
        config.limits.truncated_bytes_max = 3_000;
    });
}

fn short_logs(config: &mut StoreConfig) {
    config.limits.log_bytes_stale = 1_000;
    config.limits.log_bytes_max = 5_000;
}

/// Makes `count` writes of about 600 log bytes, 30 ms apart.
fn write_periodically(cluster: &mut Cluster, count: usize) {
    for n in 0..count {
        assert_eq!(outcome(&cluster.routed("a", &put("a", &"y".repeat(500)))), "ok", "{n}");
        cluster.run(Duration::from_millis(30));
    }
}

fn log_bytes(cluster: &Cluster) -> u64 {
    cluster.status(cluster.leaseholder(4).unwrap(), 4).unwrap().log_bytes
}

/// A cluster in which n3 was down for so long that it needs a snapshot, and is up again.
fn with_lagging_node(configure: fn(&mut StoreConfig)) -> Cluster {
    let mut cluster = Cluster::three(configure);
    cluster.crash(3, usize::MAX);
    cluster.wait("a leaseholder", |cluster| cluster.leaseholder(4).is_some());
    cluster.run(Duration::from_secs(3));
    write_periodically(&mut cluster, 30);
    assert!(log_bytes(&cluster) < 6_000, "the log is not cut");
    cluster.start(3);
    cluster.publish_stores();
    cluster
}

fn is_caught_up(cluster: &Cluster, id: u32) -> bool {
    let applied = |id| cluster.status(id, 4).map(|status| status.applied_index);
    cluster.leaseholder(4).is_some_and(|holder| applied(id) == applied(holder))
}

#[test]
fn a_snapshot_that_never_arrives_holds_the_log_up_to_a_bound() {
    let mut cluster = with_lagging_node(|config| {
        short_logs(config);
        config.limits.log_bytes_lag_max = 10_000;
        config.limits.snapshot_log_ratio = 0;
    });
    cluster.lose_snapshots = true;
    cluster.snapshots_sent = 0;
    cluster.wait("a snapshot", |cluster| cluster.snapshots_sent > 0);
    write_periodically(&mut cluster, 15);
    cluster.run(Duration::from_millis(100));
    let kept = log_bytes(&cluster);
    assert!((7_500..10_000).contains(&kept), "{kept} bytes are left of what follows it");
    write_periodically(&mut cluster, 50);
    let kept = log_bytes(&cluster);
    assert!(kept < 12_000, "{kept} bytes are left");
    assert_eq!(cluster.snapshots_sent, 1);
}

#[test]
fn the_log_after_a_large_snapshot_is_kept_longer() {
    let mut cluster = with_lagging_node(|config| {
        short_logs(config);
        config.limits.log_bytes_lag_max = 10_000;
    });
    cluster.lose_snapshots = true;
    cluster.snapshots_sent = 0;
    cluster.wait("a snapshot", |cluster| cluster.snapshots_sent > 0);
    write_periodically(&mut cluster, 50);
    // The snapshot is as large as all earlier writes, so several times that much log is kept.
    let kept = log_bytes(&cluster);
    assert!(kept > 25_000, "{kept} bytes are left of what follows it");
}

#[test]
fn the_log_before_a_snapshot_is_truncated_during_its_transfer() {
    let mut cluster = Cluster::three(|config| {
        short_logs(config);
        config.limits.truncated_entries_max = 100;
        config.limits.log_bytes_max = 40_000;
    });
    cluster.crash(3, usize::MAX);
    cluster.wait("a leaseholder", |cluster| cluster.leaseholder(4).is_some());
    cluster.run(Duration::from_secs(3));
    write_periodically(&mut cluster, 100);
    cluster.start(3);
    cluster.publish_stores();
    cluster.lose_snapshots = true;
    cluster.snapshots_sent = 0;
    cluster.wait("a snapshot", |cluster| cluster.snapshots_sent > 0);
    cluster.run(Duration::from_secs(1));
    let kept = log_bytes(&cluster);
    assert!(kept < 1_500, "{kept} bytes are left that no replica needs");
}

#[test]
fn a_replica_that_is_unresponsive_during_a_snapshot_needs_no_second_one() {
    let mut cluster = with_lagging_node(short_logs);
    cluster.snapshots_sent = 0;
    cluster.wait("a snapshot", |cluster| cluster.snapshots_sent > 0);
    cluster.filter = Some(Box::new(|from, _, batch| {
        if from == 3 {
            *batch = crdb_proto::peer::RaftBatch::default();
        }
    }));
    // Longer than the time after which a replica counts as unresponsive.
    write_periodically(&mut cluster, 150);
    cluster.filter = None;
    cluster.wait("n3 has it all", |cluster| is_caught_up(cluster, 3));
    assert_eq!(cluster.snapshots_sent, 1);
}

#[test]
fn a_replica_without_progress_after_its_snapshot_stops_holding_the_log() {
    let mut cluster = with_lagging_node(|config| {
        short_logs(config);
        config.limits.snapshot_progress_timeout = Duration::from_secs(1);
    });
    cluster.snapshots_sent = 0;
    cluster.wait("a snapshot", |cluster| cluster.snapshots_sent > 0);
    cluster.cut.extend([(3, 1), (3, 2)]);
    write_periodically(&mut cluster, 150);
    let kept = log_bytes(&cluster);
    assert!(kept < 6_000, "{kept} bytes are left");
    cluster.cut.clear();
    cluster.wait("n3 has it all", |cluster| is_caught_up(cluster, 3));
}

#[test]
fn a_new_leader_keeps_the_log_for_replicas_it_has_not_heard_from() {
    let mut cluster = Cluster::three(short_logs);
    let holder = cluster.leaseholder(4).unwrap();
    let (target, lagging) = (holder % 3 + 1, (holder + 1) % 3 + 1);
    // The heartbeats of a new leader are ordinary messages, and must arrive.
    cluster.filter = Some(Box::new(move |_, to, batch| {
        if to == lagging {
            batch.messages.retain(|sent| {
                let kind = Message::parse_from_bytes(&sent.message).unwrap().get_msg_type();
                sent.range_id != 4 || kind == MessageType::MsgHeartbeat
            });
        }
    }));
    write_periodically(&mut cluster, 40);
    assert!(log_bytes(&cluster) > 20_000);
    // At first the new leader receives nothing from the lagging replica.
    cluster.cut.insert((lagging, target));
    assert_eq!(outcome(&cluster.request(holder, transfer("a", target))), "ok");
    cluster.run(Duration::from_secs(1));
    assert_eq!(cluster.leaseholder(4), Some(target));
    cluster.cut.clear();
    cluster.run(Duration::from_secs(3));
    let kept = log_bytes(&cluster);
    assert!(kept > 20_000, "{kept} bytes are left");
    cluster.filter = None;
    cluster.wait("all have it all", |cluster| is_caught_up(cluster, lagging));
}

#[test]
fn large_entries_that_may_arrive_yet_are_not_sent_with_each_heartbeat() {
    let mut cluster = Cluster::three(|config| config.limits.prompt_bytes_max = 100);
    let holder = cluster.leaseholder(4).unwrap();
    let slow = holder % 3 + 1;
    let copies = Arc::new(AtomicUsize::new(0));
    let count = Arc::clone(&copies);
    // Drop large appends, as if they were still in flight.
    cluster.filter = Some(Box::new(move |_, to, batch| {
        if to == slow {
            batch.messages.retain(|sent| {
                let is_large = sent.range_id == 4 && sent.message.len() > 500;
                count.fetch_add(usize::from(is_large), Ordering::Relaxed);
                !is_large
            });
        }
    }));
    let response = cluster.routed("a", &put("a", &"y".repeat(500)));
    assert_eq!(outcome(&response), "ok");
    cluster.input(holder, Input::Unreachable(StoreId(slow)));
    copies.store(0, Ordering::Relaxed);
    cluster.run(Duration::from_millis(3_900));
    let sent = copies.load(Ordering::Relaxed);
    assert!((1..=2).contains(&sent), "{sent} copies within two waits");
    cluster.filter = None;
    cluster.wait("all have it", |cluster| {
        let applied = |id| cluster.status(id, 4).map(|status| status.applied_index);
        applied(holder) == applied(slow)
    });
}
