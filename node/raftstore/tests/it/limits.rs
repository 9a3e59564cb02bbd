//! Tests that a store at its limits splits, queues or rejects work, and loses nothing.

use std::cell::RefCell;
use std::rc::Rc;
use std::time::Duration;

use crdb_keys::{RangeId, Timestamp};
use crdb_proto::kv::request::Kind;
use crdb_proto::kv::{self, BatchRequest, TxnMeta};
use crdb_raftstore::StoreConfig;
use prost::Message as _;
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};

use crate::cluster::{
    Cluster, batch, get, increment, key, outcome, put, puts, split, transfer, value_of,
};

/// Records the size of every batch sent from now on.
fn sizes(cluster: &mut Cluster) -> Rc<RefCell<Vec<usize>>> {
    let sizes = Rc::<RefCell<Vec<usize>>>::default();
    let noted = Rc::clone(&sizes);
    cluster.filter = Some(Box::new(move |_, _, batch| {
        noted.borrow_mut().push(batch.encoded_len());
    }));
    sizes
}

#[test]
fn a_returning_replica_catches_up_in_batches_of_limited_size() {
    let mut cluster = Cluster::three(|config| config.limits.batch_bytes_max = 10_000);
    cluster.crash(3, usize::MAX);
    for n in 0..60 {
        assert_eq!(outcome(&cluster.routed("a", &put("a", &"y".repeat(2_000)))), "ok", "{n}");
    }
    let sizes = sizes(&mut cluster);
    cluster.start(3);
    cluster.publish_stores();
    cluster.wait("n3 has it all", |cluster| {
        let applied = |id| cluster.status(id, 4).map(|status| status.applied_index);
        applied(3) == cluster.leaseholder(4).and_then(applied)
    });
    let (largest, all) =
        (*sizes.borrow().iter().max().unwrap(), sizes.borrow().iter().sum::<usize>());
    assert!(all > 120_000, "n3 got a snapshot instead: {all} bytes were sent");
    assert!(largest < 11_000, "a batch of {largest} bytes");
}

#[test]
fn writes_are_queued_at_the_limit_of_uncommitted_bytes() {
    let mut cluster = Cluster::three(|config| {
        config.limits.uncommitted_bytes_max = 1_200;
        config.limits.reserved_bytes = 0;
    });
    let holder = cluster.leaseholder(4).unwrap();
    let calls = puts(&mut cluster, holder, 30);
    for (name, call) in &calls {
        cluster.wait(name, |cluster| cluster.responses.contains_key(call));
        assert_eq!(outcome(&cluster.responses[call]), "ok", "{name}");
    }
    for (name, _) in &calls {
        assert_eq!(cluster.get(holder, name).unwrap().map(|value| value.len()), Some(500));
    }
}

#[test]
fn queued_writes_fail_unambiguously_when_the_lease_is_lost() {
    for lost in [true, false] {
        let mut cluster = Cluster::three(|config| {
            config.limits.uncommitted_bytes_max = 1;
            config.limits.small_command_bytes_max = 0;
        });
        let holder = cluster.leaseholder(4).unwrap();
        let other = holder % 3 + 1;
        for peer in (1..=3).filter(|peer| *peer != holder) {
            cluster.cut.insert((holder, peer));
        }
        let calls = puts(&mut cluster, holder, 10);
        cluster.run(Duration::from_millis(50));
        if !lost {
            let request = transfer("a", other);
            cluster.call(holder, request);
            cluster.run(Duration::from_millis(50));
        }
        cluster.run(Duration::from_secs(if lost { 4 } else { 0 }));
        cluster.cut.clear();
        cluster.run(Duration::from_secs(4));
        // The first write is in the log and may have been applied; the others never reached a log.
        let end = |call: &u64| outcome(&cluster.responses[call]);
        let refused: Vec<bool> =
            calls.iter().map(|(_, call)| end(call).starts_with("not leaseholder")).collect();
        assert!(refused[1..].iter().all(|refused| *refused), "{lost}: {refused:?}");
        for (name, _) in &calls[1..] {
            assert_eq!(value_of(&cluster.routed(name, &get(name))), None, "{lost}: {name}");
        }
    }
}

/// Starts 30 concurrent writes of 500 bytes and returns how many succeed. The others must be
/// rejected.
fn count_successful_writes(configure: fn(&mut StoreConfig)) -> usize {
    let mut cluster = Cluster::three(configure);
    let holder = cluster.leaseholder(4).unwrap();
    let calls = puts(&mut cluster, holder, 30);
    cluster.run(Duration::from_secs(5));
    let ends: Vec<String> =
        calls.iter().map(|(_, call)| outcome(&cluster.responses[call])).collect();
    let done = ends.iter().filter(|end| *end == "ok").count();
    let refused =
        ends.iter().filter(|end| end.contains("the range accepts no more writes")).count();
    assert_eq!(done + refused, 30, "{ends:?}");
    done
}

#[test]
fn writes_beyond_the_queue_limits_are_rejected() {
    let bounds: [fn(&mut StoreConfig); 3] = [
        |config| {
            config.limits.uncommitted_bytes_max = 1;
            config.limits.small_command_bytes_max = 100;
            config.limits.waiting_bytes_max = 2_000;
        },
        |config| {
            config.limits.uncommitted_bytes_max = 1;
            config.limits.small_command_bytes_max = 100;
            config.limits.store_waiting_bytes_max = 2_000;
        },
        |config| {
            config.limits.uncommitted_bytes_max = 1;
            config.limits.reserved_bytes = 0;
            config.limits.waiting_small_bytes_max = 2_000;
        },
    ];
    for (n, bound) in bounds.into_iter().enumerate() {
        let done = count_successful_writes(bound);
        assert!((2..10).contains(&done), "{n}: {done} are done");
    }
}

#[test]
fn a_full_queue_in_one_range_does_not_starve_another() {
    let mut cluster = Cluster::three(|config| {
        config.limits.uncommitted_bytes_max = 1;
        config.limits.small_command_bytes_max = 0;
        config.limits.store_waiting_bytes_max = 1_000;
    });
    assert_eq!(outcome(&cluster.routed("m", &split("m", 5, None))), "ok");
    cluster.wait("a leaseholder", |cluster| cluster.leaseholder(5).is_some());
    let (left, right) = (cluster.leaseholder(4).unwrap(), cluster.leaseholder(5).unwrap());
    assert_eq!(left, right, "the store that splits leads both");
    puts(&mut cluster, left, 10);
    let calls: Vec<u64> = ["x", "y", "z"]
        .map(|name| {
            let mut request = put(name, &"z".repeat(500));
            request.header.get_or_insert_default().range_id = 5;
            cluster.call(right, request)
        })
        .to_vec();
    cluster.run(Duration::from_secs(5));
    let ends: Vec<String> = calls.iter().map(|call| outcome(&cluster.responses[call])).collect();
    assert_eq!(ends[..2], ["ok", "ok"], "one is in the log, one waits");
    assert!(ends[2].contains("the range accepts no more writes"), "{ends:?}");
}

#[test]
fn small_commands_overtake_queued_bulk_without_starving_it() {
    let mut cluster = Cluster::three(|config| {
        config.limits.uncommitted_bytes_max = 1;
        config.limits.small_command_bytes_max = 200;
        config.limits.reserved_bytes = 1_200;
    });
    let holder = cluster.leaseholder(4).unwrap();
    let bulk = puts(&mut cluster, holder, 30);
    cluster.run(Duration::ZERO);
    let done = |cluster: &Cluster| {
        bulk.iter().filter(|(_, call)| cluster.responses.contains_key(call)).count()
    };
    let mut passed = 0;
    while done(&cluster) < 30 {
        let name = format!("small{passed}");
        let before = done(&cluster);
        let call = cluster.call(holder, put(&name, "1"));
        cluster.wait("the small one", |cluster| cluster.responses.contains_key(&call));
        assert_eq!(outcome(&cluster.responses[&call]), "ok");
        assert!(done(&cluster) < before + 5, "it waited for {} others", done(&cluster) - before);
        passed += 1;
    }
    assert!(passed > 5, "{passed} passed");
}

#[test]
fn a_transaction_heartbeat_overtakes_other_small_commands() {
    let mut cluster = Cluster::three(|config| {
        config.limits.uncommitted_bytes_max = 1;
        config.limits.reserved_bytes = 0;
    });
    let holder = cluster.leaseholder(4).unwrap();
    let others = puts(&mut cluster, holder, 30);
    cluster.run(Duration::ZERO);
    let mut heartbeat = intent("t", 4, cluster.handle(holder).clock().now());
    let beat = kv::HeartbeatTxnRequest::default();
    heartbeat.requests = vec![kv::Request { kind: Some(Kind::HeartbeatTxn(beat)) }];
    let call = cluster.call(holder, heartbeat);
    cluster.wait("the heartbeat", |cluster| cluster.responses.contains_key(&call));
    assert_eq!(cluster.responses[&call].error, None);
    let done = others.iter().filter(|(_, call)| cluster.responses.contains_key(call)).count();
    assert!(done < 5, "it waited for {done} others");
}

#[test]
fn an_oversized_command_is_rejected_and_the_range_keeps_serving() {
    let mut cluster = Cluster::three(|config| config.limits.command_bytes_max = 1_000);
    let response = cluster.routed("a", &put("a", &"y".repeat(2_000)));
    let error = response.error.unwrap();
    assert!(matches!(error.kind, Some(kv::error::Kind::Invalid(_))), "{error:?}");
    assert!(error.message.contains("more than the limit of 1000"), "{}", error.message);
    assert_eq!(outcome(&cluster.routed("a", &put("a", "small"))), "ok");
}

fn scan(from: &str, to: &str) -> BatchRequest {
    let scan = kv::ScanRequest { start: key(from), end: key(to), ..kv::ScanRequest::default() };
    batch(vec![Kind::Scan(scan)])
}

#[test]
fn a_lease_is_handed_over_with_as_many_reads_as_fit() {
    let mut cluster = Cluster::three(|config| config.limits.handover_bytes_max = 5_000);
    let holder = cluster.leaseholder(4).unwrap();
    for n in 0..40 {
        let from = format!("{n:02}{}", "x".repeat(1_000));
        let to = format!("{n:02}{}", "y".repeat(1_000));
        assert_eq!(cluster.request(holder, scan(&from, &to)).error, None);
    }
    let sizes = sizes(&mut cluster);
    let target = holder % 3 + 1;
    assert_eq!(outcome(&cluster.request(holder, transfer("a", target))), "ok");
    let largest = *sizes.borrow().iter().max().unwrap();
    assert!(largest < 12_000, "a batch of {largest} bytes");
    assert_eq!(cluster.leaseholder(4), Some(target));
}

/// Builds a batch that writes an intent at `at` or above.
fn intent(name: &str, range: u64, at: Timestamp) -> BatchRequest {
    let txn = TxnMeta {
        id: b"a txn, 16 bytes.".to_vec().into(),
        anchor: key(name),
        min_timestamp: Some(at.into()),
        write_timestamp: Some(at.into()),
        sequence: 1,
        ..TxnMeta::default()
    };
    let mut request = put(name, "late");
    let header = request.header.get_or_insert_default();
    (header.txn, header.range_id) = (Some(txn), range);
    request
}

#[test]
fn the_right_side_inherits_the_closed_timestamp_of_the_split_command() {
    let mut cluster = Cluster::three(|config| {
        config.settings.set_closed_target(Duration::from_millis(50));
        config.settings.set_side_transport_interval(Duration::ZERO);
    });
    assert_eq!(outcome(&cluster.routed("x", &put("x", "1"))), "ok");
    // Without commands, the closed timestamp does not advance during this second.
    cluster.run(Duration::from_secs(1));
    assert_eq!(outcome(&cluster.routed("m", &split("m", 5, None))), "ok");
    cluster.wait("a leaseholder", |cluster| cluster.leaseholder(5).is_some());
    let closed: Vec<Timestamp> =
        (1..=3).filter_map(|id| cluster.handle(id).closed_timestamp_of(RangeId(5))).collect();
    let highest = closed.into_iter().max().unwrap();
    let at = Timestamp::new(highest.wall_nanos - 100_000_000, 0);
    let holder = cluster.leaseholder(5).unwrap();
    let response = cluster.request(holder, intent("x", 5, at));
    assert_eq!(response.error, None);
    let wrote = response.write_timestamp.map(Timestamp::from).unwrap();
    assert!(wrote > highest, "{wrote} is not above {highest}, which is closed");
}

/// The numbers of acknowledged and of ambiguous increments of a row.
#[derive(Default)]
struct Counts {
    done: i64,
    unknown: i64,
}

/// Increments rows during lease transfers, splits and crashes, with limits drawn from `seed`.
/// Returns the number of acknowledged increments.
fn increments(seed: u64) -> i64 {
    let mut rng = StdRng::seed_from_u64(seed);
    let mut cluster = Cluster::of_three();
    cluster.limits_seed = Some(seed);
    for id in 1..=3 {
        cluster.crash(id, usize::MAX);
        cluster.start(id);
    }
    cluster.publish_stores();
    let names = ["a", "h", "p", "x"];
    let mut counts = names.map(|_| Counts::default());
    let mut calls: Vec<(usize, u64)> = Vec::new();
    let mut next_range = 5;
    for _ in 0..150 {
        let row = rng.random_range(0..names.len());
        let name = names[row];
        let owner = cluster.owner(name);
        let routed = |mut request: BatchRequest, range: &kv::RangeDescriptor| {
            request.header.get_or_insert_default().range_id = range.range_id;
            request
        };
        match (rng.random_range(0..100), owner) {
            (0..85, Some((range, holder))) => {
                for _ in 0..rng.random_range(1..8) {
                    let request = routed(increment(name, 1), &range);
                    calls.push((row, cluster.call(holder, request)));
                }
            }
            (85..88, Some((range, holder))) if next_range < 8 => {
                cluster.call(holder, routed(split(name, next_range, None), &range));
                next_range += 1;
            }
            (88..93, Some((range, holder))) => {
                cluster.call(holder, routed(transfer(name, rng.random_range(1..=3)), &range));
            }
            (93..97, _) => {
                let id = rng.random_range(1..=3);
                cluster.crash(id, 0);
                cluster.run(Duration::from_millis(rng.random_range(1..3_000)));
                cluster.start(id);
                cluster.publish_stores();
            }
            _ => cluster.run(Duration::from_millis(rng.random_range(0..600))),
        }
        cluster.run(Duration::from_millis(rng.random_range(0..10)));
    }
    cluster.run(Duration::from_secs(10));
    for (row, call) in calls {
        match cluster.responses.get(&call).map(|response| response.error.as_ref()) {
            Some(None) => counts[row].done += 1,
            Some(Some(error)) => {
                let unknown = matches!(error.kind, Some(kv::error::Kind::Ambiguous(_)));
                counts[row].unknown += i64::from(unknown);
            }
            None => counts[row].unknown += 1,
        }
    }
    for (name, counts) in names.iter().zip(&counts) {
        let found = value_of(&cluster.routed(name, &increment(name, 0)));
        let found: i64 = found.unwrap().parse().unwrap();
        let Counts { done, unknown } = *counts;
        assert!(
            (done..=done + unknown).contains(&found),
            "seed {seed}: {name} is {found}, {done} were acknowledged and {unknown} are unknown"
        );
    }
    counts.iter().map(|counts| counts.done).sum()
}

#[test]
fn no_acknowledged_write_is_lost_under_random_limits() {
    let done: i64 = (1..=30).map(increments).sum();
    assert!(done > 3_000, "{done} increments");
}
