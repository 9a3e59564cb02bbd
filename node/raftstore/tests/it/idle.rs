//! Tests that idle replicas take the fast path, and that it has no observable effect.

use std::cell::RefCell;
use std::rc::Rc;
use std::time::Duration;

use crdb_keys::{RangeId, StoreId};
use crdb_proto::peer::RaftBatch;
use crdb_raftstore::{Input, StoreConfig};
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};

use crate::cluster::{Cluster, get, put, split, transfer};

const NAMES: [&str; 4] = ["a", "h", "p", "x"];

/// Applies one random request or fault to the cluster, or nothing.
fn apply_random_event(cluster: &mut Cluster, rng: &mut StdRng, round: u64) {
    let name = NAMES[rng.random_range(0..NAMES.len())];
    let (node, other) = (rng.random_range(1..=4), rng.random_range(1..=4));
    let mut request = match rng.random_range(0..24) {
        0..3 => put(name, &"v".repeat(rng.random_range(1..40_000))),
        3..5 => get(name),
        5 => split(name, 100 + round, None),
        6 | 7 => transfer(name, node),
        8 | 9 => return cluster.cut.extend([(node, other)]),
        10 => return cluster.cut.extend((1..=4).flat_map(|it| [(node, it), (it, node)])),
        11..14 => return cluster.cut.clear(),
        14 => return cluster.crash(node, 0),
        15..18 => {
            if let Some(down) = (1..=4).find(|id| !cluster.is_up(*id)) {
                cluster.start(down);
            }
            return cluster.publish_stores();
        }
        18 => return cluster.input(node, Input::Unreachable(StoreId(other))),
        19 => return cluster.input(node, Input::Drain(other == 1)),
        20 => {
            cluster.dead = [node].into();
            return cluster.publish_stores();
        }
        // Beyond the maximum offset, heartbeats get a response but no lease acknowledgement.
        21 => {
            return cluster.nodes.get_mut(&node).unwrap().skew =
                rng.random_range(0..7) * 100_000_000;
        }
        _ => return,
    };
    if let Some((range, holder)) = cluster.owner(name) {
        request.header.get_or_insert_default().range_id = range.range_id;
        cluster.call(holder, request);
    }
}

/// Formats a batch, with its signals sorted by range because their order has no meaning.
fn describe(from: u32, to: u32, batch: &RaftBatch) -> String {
    let mut batch = batch.clone();
    batch.heartbeats.sort_by_key(|it| it.range_id);
    batch.heartbeat_responses.sort_by_key(|it| it.range_id);
    batch.lease_acks.sort_by_key(|it| it.range_id);
    batch.closed.sort_by_key(|it| it.range_id);
    for message in &mut batch.messages {
        message.message.truncate(200);
    }
    format!("n{from} to n{to}: {batch:?}")
}

/// Runs a cluster under random faults. Returns a log of all messages and statuses, and the number
/// of ticks off the fast path.
fn run(seed: u64, configure: fn(&mut StoreConfig)) -> (Vec<String>, u64) {
    let mut rng = StdRng::seed_from_u64(seed);
    let mut cluster = Cluster::of_three();
    cluster.add(4);
    cluster.configure = configure;
    cluster.limits_seed = Some(seed).filter(|seed| seed.is_multiple_of(2));
    for id in 1..=4 {
        cluster.crash(id, usize::MAX);
        cluster.start(id);
    }
    cluster.publish_stores();
    let seen = Rc::new(RefCell::new(Vec::new()));
    let sent = Rc::clone(&seen);
    cluster.filter =
        Some(Box::new(move |from, to, batch| sent.borrow_mut().push(describe(from, to, batch))));
    let mut busy_ticks = 0;
    for round in 0..60 {
        apply_random_event(&mut cluster, &mut rng, round);
        for _ in 0..rng.random_range(1..25) {
            let up: Vec<_> = (1..=4).filter(|id| cluster.is_up(*id)).collect();
            let stores: Vec<_> = up.into_iter().map(|id| cluster.handle(id)).collect();
            let busy = || stores.iter().map(|store| store.counts().busy_ticks).sum::<u64>();
            let before = busy();
            cluster.run(Duration::from_millis(70));
            busy_ticks += busy() - before;
            for store in &stores {
                seen.borrow_mut().extend(store.ranges().into_iter().map(|status| {
                    let range = RangeId(status.descriptor.range_id);
                    let lease = store.lease_of(range, cluster.now);
                    format!(
                        "{store:?}: {status:?} {lease:?} {:?}",
                        store.closed_timestamp_of(range)
                    )
                }));
            }
        }
    }
    (seen.take(), busy_ticks)
}

fn allow_idle(config: &mut StoreConfig, replicas: usize) {
    config.limits.idle_replicas_max = replicas;
    config.limits.quiescing_ranges_max = 0;
    // Idle replicas respond first, so tiny batches would divide a step's signals differently in the
    // two runs.
    config.limits.batch_bytes_max = config.limits.batch_bytes_max.max(64 << 10);
}

#[test]
fn stores_send_serve_and_close_the_same_whether_or_not_replicas_become_idle() {
    let (mut with, mut without) = (0, 0);
    for seed in 0..12 {
        let (long, all) = run(seed, |config| allow_idle(config, 0));
        let (short, some) = run(seed, |config| allow_idle(config, usize::MAX));
        for (line, (long, short)) in long.iter().zip(&short).enumerate() {
            assert_eq!(long, short, "seed {seed}, line {line}");
        }
        assert_eq!(long.len(), short.len(), "seed {seed}");
        (with, without) = (with + some, without + all);
    }
    assert!(with < without * 3 / 4, "{with} of {without} ticks were off the fast path");
}

#[test]
fn an_idle_range_leaves_the_fast_path_only_for_the_replicate_queue() {
    let mut cluster = Cluster::of_three();
    cluster.put(1, "a", "1");
    cluster.run(Duration::from_secs(20));
    let done = |cluster: &Cluster| {
        let counts = (1..=3).map(|id| cluster.handle(id).counts());
        counts.fold((0, 0), |sum, it| (sum.0 + it.busy_ticks, sum.1 + it.queue_checks))
    };
    let before = done(&cluster);
    cluster.run(Duration::from_secs(60));
    let after = done(&cluster);
    let (ticks, checks) = (after.0 - before.0, after.1 - before.1);
    // A leader that has just sent heartbeats becomes idle with the next tick.
    assert!(checks > 0 && ticks <= 2 * checks, "{ticks} busy ticks for {checks} queue checks");
    let holder = cluster.leaseholder(4).unwrap();
    assert_eq!(cluster.get(holder, "a").unwrap().as_deref(), Some("1"));
}
