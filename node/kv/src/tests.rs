//! The `DistSender` against scripted replicas.

mod script;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use crdb_keys::NodeId;
use crdb_proto::kv::{
    BatchHeader, BatchRequest, HeartbeatTxnRequest, RangeDescriptor, Request, Routing, TxnMeta,
    request,
};
use tokio::time::Instant;

use self::script::{Behaviour, Script, cluster, get, put, range, replica};
use crate::{DistSender, RangeCache, SendError, Sender, Transport as _};

#[tokio::test(start_paused = true)]
async fn keepalives_prevent_timeouts_and_duplicate_sends() {
    let none = Behaviour::NotLeaseholder(None);
    let (script, sender) = cluster([none.clone(), Behaviour::Works(60, true), none]);
    sender.cache().set_leaseholder(4, b"a", Some(NodeId(2)));
    sender.send(put("b")).await.unwrap();
    assert_eq!(script.start.elapsed().as_secs(), 60);
    assert_eq!(script.writes_sent_to(), [2]);
    script.sent.lock().clear();
    sender.send(get("b")).await.unwrap();
    assert_eq!(script.start.elapsed().as_secs(), 120);
    // The other replicas are tried only in the second before the first keepalive.
    assert!(script.sent.lock().len() <= 10, "{:?}", script.sent.lock());
}

#[tokio::test(start_paused = true)]
async fn a_call_times_out_after_its_last_keepalive() {
    let none = Behaviour::NotLeaseholder(None);
    let (script, sender) = cluster([none.clone(), Behaviour::Works(20, false), none]);
    sender.cache().set_leaseholder(4, b"a", Some(NodeId(2)));
    let error = sender.send(put("b")).await.unwrap_err();
    assert!(matches!(error, SendError::Ambiguous { .. }), "{error:?}");
    assert_eq!(script.start.elapsed().as_secs(), 30);
    assert_eq!(script.writes_sent_to(), [2]);
    let error = sender.send(get("b")).await.unwrap_err();
    assert!(matches!(error, SendError::Unavailable { .. }), "{error:?}");
    assert_eq!(script.start.elapsed().as_secs(), 60);
}

#[tokio::test(start_paused = true)]
async fn follows_the_hint_and_remembers_it() {
    let none = Behaviour::NotLeaseholder(Some(3));
    let (script, sender) = cluster([none.clone(), none, Behaviour::Serves]);
    sender.send(put("b")).await.unwrap();
    sender.send(put("c")).await.unwrap();
    assert_eq!(script.writes_sent_to(), [1, 3, 3]);
}

#[tokio::test(start_paused = true)]
async fn tries_another_replica_within_50_ms_of_a_refusal() {
    let (script, sender) = cluster([
        Behaviour::NotLeaseholder(Some(2)),
        Behaviour::Refuses,
        Behaviour::NotLeaseholder(None),
    ]);
    let call = async { sender.send(put("b")).await };
    let elect = async {
        tokio::time::sleep(Duration::from_millis(900)).await;
        script.set(3, Behaviour::Serves);
        Instant::now()
    };
    let (outcome, elected) = tokio::join!(call, elect);
    outcome.unwrap();
    assert!(elected.elapsed() <= Duration::from_millis(51), "{:?}", elected.elapsed());
}

#[tokio::test(start_paused = true)]
async fn a_lost_write_is_ambiguous_and_never_sent_again() {
    let (script, sender) = cluster([Behaviour::Dies, Behaviour::Serves, Behaviour::Serves]);
    let error = sender.send(put("b")).await.unwrap_err();
    assert!(matches!(error, SendError::Ambiguous { .. }), "{error}");
    assert_eq!(script.writes_sent_to(), [1]);
}

#[tokio::test(start_paused = true)]
async fn a_lost_read_is_tried_elsewhere() {
    let (_, sender) = cluster([Behaviour::Dies, Behaviour::Refuses, Behaviour::Serves]);
    sender.send(get("b")).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_silent_replica_costs_a_read_300_ms() {
    let (script, sender) = cluster([Behaviour::Silent, Behaviour::Serves, Behaviour::Refuses]);
    sender.send(get("b")).await.unwrap();
    assert_eq!(script.elapsed().as_millis(), 300);
    // The next read goes straight to the new leaseholder.
    sender.send(get("b")).await.unwrap();
    assert_eq!(script.elapsed().as_millis(), 300);
}

#[tokio::test(start_paused = true)]
async fn a_silent_write_is_ambiguous_once_another_node_serves_the_range() {
    let (script, sender) = cluster([Behaviour::Silent, Behaviour::Serves, Behaviour::Refuses]);
    let error = sender.send(put("b")).await.unwrap_err();
    assert!(matches!(error, SendError::Ambiguous { .. }), "{error}");
    assert!(script.elapsed() <= Duration::from_millis(700), "{:?}", script.elapsed());
    assert_eq!(script.writes_sent_to(), [1]);
    sender.send(put("b")).await.unwrap();
    assert_eq!(script.writes_sent_to(), [1, 2]);
}

#[tokio::test(start_paused = true)]
async fn a_probe_does_not_wait_for_an_intent_on_the_written_key() {
    let (script, sender) =
        cluster([Behaviour::Silent, Behaviour::HasIntent(b"b"), Behaviour::Refuses]);
    sender.send(put("b")).await.unwrap_err();
    assert!(script.elapsed() <= Duration::from_millis(700), "{:?}", script.elapsed());
}

#[tokio::test(start_paused = true)]
async fn a_write_that_waits_for_a_connection_is_withdrawn() {
    let (script, sender) = cluster([Behaviour::Connecting, Behaviour::Serves, Behaviour::Refuses]);
    sender.send(put("b")).await.unwrap();
    assert_eq!(script.writes_sent_to(), [2]);
    assert!(script.elapsed() <= Duration::from_millis(350), "{:?}", script.elapsed());
    // If no node serves the range, the write is known not to have happened.
    let (_, sender) = cluster([Behaviour::Connecting, Behaviour::Refuses, Behaviour::Refuses]);
    let error = sender.send(put("b")).await.unwrap_err();
    assert!(matches!(error, SendError::Unavailable { .. }), "{error}");
}

#[tokio::test(start_paused = true)]
async fn a_one_phase_commit_waits_for_a_slow_node_that_drains() {
    let mut commit = put("b");
    let txn = Some(TxnMeta::default());
    commit.header = Some(BatchHeader { txn, one_phase: true, ..BatchHeader::default() });
    let (script, sender) = cluster([Behaviour::Drains(4), Behaviour::Serves, Behaviour::Refuses]);
    sender.send(commit).await.unwrap();
    assert_eq!(script.writes_sent_to(), [1, 2]);
}

#[tokio::test(start_paused = true)]
async fn a_heartbeat_does_not_wait_for_a_silent_node() {
    let beat = request::Kind::HeartbeatTxn(HeartbeatTxnRequest::default());
    let mut batch = put("b");
    let txn = TxnMeta { anchor: "b".into(), ..TxnMeta::default() };
    batch.header = Some(BatchHeader { txn: Some(txn), ..BatchHeader::default() });
    batch.requests = vec![Request { kind: Some(beat) }];
    let (script, sender) = cluster([Behaviour::Learns(4), Behaviour::Serves, Behaviour::Refuses]);
    let error = sender.send(batch).await.unwrap_err();
    assert!(matches!(error, SendError::Ambiguous { .. }), "{error}");
    assert!(script.elapsed() <= Duration::from_millis(700), "{:?}", script.elapsed());
}

#[tokio::test(start_paused = true)]
async fn only_a_large_transaction_waits_for_a_frozen_node() {
    for (sequence, seconds) in [(2, 0), (100_000, 5)] {
        let (mut intent, txn) = (put("b"), Some(TxnMeta { sequence, ..TxnMeta::default() }));
        intent.header = Some(BatchHeader { txn, ..BatchHeader::default() });
        let (script, sender) = cluster([Behaviour::Frozen, Behaviour::Serves, Behaviour::Refuses]);
        assert!(matches!(sender.send(intent).await, Err(SendError::Ambiguous { .. })));
        assert_eq!(script.elapsed().as_secs(), seconds);
    }
}

#[tokio::test(start_paused = true)]
async fn an_intent_is_resent_once_the_old_leaseholder_rejects_it() {
    let mut intent = put("b");
    intent.header = Some(BatchHeader { txn: Some(TxnMeta::default()), ..BatchHeader::default() });
    let (script, sender) = cluster([Behaviour::Learns(4), Behaviour::Serves, Behaviour::Refuses]);
    sender.send(intent.clone()).await.unwrap();
    assert_eq!(script.writes_sent_to(), [1, 2]);
    // The intent is not resent while its outcome is unknown.
    let (script, sender) = cluster([Behaviour::Silent, Behaviour::Serves, Behaviour::Refuses]);
    let error = sender.send(intent.clone()).await.unwrap_err();
    assert!(matches!(error, SendError::Ambiguous { .. }), "{error}");
    assert_eq!(script.writes_sent_to(), [1]);
    // A one-phase commit does not wait that long for the outcome.
    intent.header.as_mut().unwrap().one_phase = true;
    let (script, sender) = cluster([Behaviour::Learns(4), Behaviour::Serves, Behaviour::Refuses]);
    let error = sender.send(intent).await.unwrap_err();
    assert!(matches!(error, SendError::Ambiguous { .. }), "{error}");
    assert!(script.elapsed() <= Duration::from_millis(700), "{:?}", script.elapsed());
}

#[tokio::test(start_paused = true)]
async fn a_silent_write_waits_while_nobody_else_serves() {
    let none = Behaviour::NotLeaseholder(Some(1));
    let (script, sender) = cluster([Behaviour::Silent, none.clone(), none]);
    let error = sender.send(put("b")).await.unwrap_err();
    assert!(matches!(error, SendError::Ambiguous { .. }), "{error}");
    assert!(script.elapsed() >= Duration::from_secs(10));
}

#[tokio::test(start_paused = true)]
async fn a_range_without_quorum_is_unavailable_after_the_timeout() {
    let (script, sender) =
        cluster([Behaviour::Unavailable, Behaviour::Refuses, Behaviour::Unavailable]);
    for batch in [put("b"), get("b")] {
        let error = sender.send(batch).await.unwrap_err();
        assert!(matches!(&error, SendError::Unavailable { .. }), "{error}");
        assert!(error.to_string().starts_with("range r4 is unavailable"), "{error}");
    }
    assert!(script.elapsed() >= Duration::from_secs(20));
}

#[tokio::test(start_paused = true)]
async fn a_mismatch_corrects_the_cache() {
    let halves = vec![range(4, "a", "m", 2), range(9, "m", "z", 2)];
    let (script, sender) =
        cluster([Behaviour::Mismatch(halves), Behaviour::Serves, Behaviour::Serves]);
    script.set(2, Behaviour::Serves);
    let call = sender.send(put("n"));
    script.set(3, Behaviour::Serves);
    let fix = async {
        tokio::time::sleep(Duration::from_millis(1)).await;
        script.set(1, Behaviour::Serves);
    };
    let (outcome, ()) = tokio::join!(call, fix);
    outcome.unwrap();
    assert_eq!(sender.cache().lookup(b"n").unwrap().descriptor.range_id, 9);
    assert_eq!(sender.cache().lookup(b"b").unwrap().descriptor.range_id, 4);
}

#[tokio::test(start_paused = true)]
async fn a_range_that_moved_away_is_looked_up_again() {
    let there = RangeDescriptor { replicas: vec![replica(4)], ..range(4, "a", "z", 7) };
    let (script, sender) = cluster([1, 2, 3].map(|_| Behaviour::Moved(there.clone())));
    script.set(4, Behaviour::Serves);
    sender.cache().insert(range(1, "\x02", "\x03", 1));
    sender.send(put("b")).await.unwrap();
    assert_eq!(script.writes_sent_to(), [1, 2, 3, 4]);
    assert!(script.elapsed() < Duration::from_secs(1), "{:?}", script.elapsed());
}

/// Returns a gateway that caches the range on the nodes 1 to 3, and the meta range on node 5. The
/// range has moved to node 4.
fn stale_cache(former: &Behaviour) -> (Arc<Script>, DistSender) {
    let on = |node, range| RangeDescriptor { replicas: vec![replica(node)], ..range };
    let (script, sender) = cluster([1, 2, 3].map(|_| former.clone()));
    script.set(4, Behaviour::Serves);
    script.set(5, Behaviour::Meta(on(4, range(4, "a", "z", 7))));
    sender.cache().insert(on(5, range(1, "\x02", "\x03", 1)));
    (script, sender)
}

#[tokio::test(start_paused = true)]
async fn a_range_is_found_although_its_cached_replicas_are_down() {
    for (former, seconds) in [(Behaviour::Refuses, 1), (Behaviour::Connecting, 4)] {
        for batch in [get("b"), put("b")] {
            let (script, sender) = stale_cache(&former);
            sender.send(batch).await.unwrap();
            assert!(script.elapsed() < Duration::from_secs(seconds), "{:?}", script.elapsed());
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_write_sent_to_a_former_replica_is_ambiguous_but_corrects_the_cache() {
    let (script, sender) = stale_cache(&Behaviour::Silent);
    assert!(matches!(sender.send(put("b")).await, Err(SendError::Ambiguous { .. })));
    assert_eq!(script.writes_sent_to(), [1]);
    sender.send(put("b")).await.unwrap();
    assert_eq!(script.writes_sent_to(), [1, 4]);
}

#[tokio::test(start_paused = true)]
async fn a_frozen_leaseholder_is_left_for_a_replica_that_was_not_cached() {
    let moved =
        RangeDescriptor { replicas: [1, 2, 4].map(replica).into(), ..range(4, "a", "z", 7) };
    // Either a follower or the meta range knows the new replica.
    for (follower, meta) in [
        (Behaviour::Follows(moved.clone()), Behaviour::Silent),
        (Behaviour::Mismatch(Vec::new()), Behaviour::Meta(moved)),
    ] {
        for batch in [get("b"), put("b")] {
            let (script, sender) = stale_cache(&follower);
            script.set(1, Behaviour::Frozen);
            script.set(5, meta.clone());
            let is_write = batch.has_writes();
            let outcome = sender.send(batch).await;
            assert_eq!(matches!(outcome, Err(SendError::Ambiguous { .. })), is_write);
            sender.send(put("b")).await.unwrap();
            assert!(script.elapsed() < Duration::from_millis(1500), "{:?}", script.elapsed());
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_cached_leaseholder_that_is_frozen_is_tried_last() {
    for batch in [get("b"), put("b")] {
        let (script, sender) =
            cluster([Behaviour::NotLeaseholder(Some(2)), Behaviour::Frozen, Behaviour::Serves]);
        sender.cache().set_leaseholder(4, b"a", Some(NodeId(2)));
        sender.send(batch).await.unwrap();
        assert_eq!(script.elapsed(), Duration::ZERO);
    }
}

#[tokio::test(start_paused = true)]
async fn a_small_transaction_stops_waiting_once_its_node_is_known_to_be_frozen() {
    let mut intent = put("b");
    intent.header = Some(BatchHeader { txn: Some(TxnMeta::default()), ..BatchHeader::default() });
    let (script, sender) = cluster([Behaviour::Silent, Behaviour::Serves, Behaviour::Refuses]);
    let pings_fail = async {
        tokio::time::sleep(Duration::from_millis(800)).await;
        script.set(1, Behaviour::Frozen);
    };
    let (outcome, ()) = tokio::join!(sender.send(intent), pings_fail);
    assert!(matches!(outcome, Err(SendError::Ambiguous { .. })));
    assert_eq!(script.elapsed().as_millis(), 900);
}

#[tokio::test(start_paused = true)]
async fn a_silent_meta_range_does_not_delay_a_failover() {
    let (script, sender) = stale_cache(&Behaviour::NotLeaseholder(None));
    script.set(5, Behaviour::Silent);
    let elected = async {
        tokio::time::sleep(Duration::from_millis(400)).await;
        script.set(2, Behaviour::Serves);
    };
    tokio::join!(sender.send(put("b")), elected).0.unwrap();
    assert!(script.elapsed() <= Duration::from_millis(450), "{:?}", script.elapsed());
    assert!(script.sent.lock().contains(&(5, false)), "the meta range was not read");
}

#[tokio::test(start_paused = true)]
async fn a_meta_lookup_is_retried_during_a_split() {
    // The right side has its entry already, where the entry of the whole range was.
    let (script, sender) = cluster([1, 2, 3].map(|_| Behaviour::Meta(range(5, "m", "z", 2))));
    sender.cache().evict(b"b");
    sender.cache().insert(range(1, "\x02", "\x03", 1));
    let written = async {
        tokio::time::sleep(Duration::from_millis(40)).await;
        for node in [1, 2, 3] {
            script.set(node, Behaviour::Meta(range(4, "a", "m", 2)));
        }
    };
    let (sent, ()) = tokio::join!(sender.send(put("b")), written);
    sent.unwrap();
    assert!(script.elapsed() < Duration::from_millis(200), "{:?}", script.elapsed());
}

#[tokio::test(start_paused = true)]
async fn a_lookup_without_a_meta_entry_times_out() {
    let (script, sender) = cluster([1, 2, 3].map(|_| Behaviour::Meta(range(5, "m", "z", 2))));
    sender.cache().evict(b"b");
    sender.cache().insert(range(1, "\x02", "\x03", 1));
    let error = sender.send(put("b")).await.unwrap_err();
    assert!(matches!(error, SendError::Unavailable { .. }), "{error:?}");
    assert!(script.elapsed() < Duration::from_secs(11), "{:?}", script.elapsed());
}

#[tokio::test(start_paused = true)]
async fn an_unknown_error_does_not_say_that_nothing_was_written() {
    let (script, sender) = cluster([Behaviour::Unknown, Behaviour::Serves, Behaviour::Serves]);
    let error = sender.send(put("b")).await.unwrap_err();
    assert!(matches!(error, SendError::Ambiguous { .. }), "{error}");
    assert_eq!(script.writes_sent_to(), [1]);
    sender.send(get("b")).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_batch_over_two_ranges_is_refused() {
    let (_, sender) = cluster([Behaviour::Serves, Behaviour::Serves, Behaviour::Serves]);
    let mut batch = put("b");
    batch.requests.extend(put("zz").requests);
    let error = sender.send(batch).await.unwrap_err();
    assert!(matches!(error, SendError::CrossRange { .. }), "{error}");
}

#[tokio::test(start_paused = true)]
async fn a_batch_without_keys_is_invalid() {
    let (_, sender) = cluster([Behaviour::Serves, Behaviour::Serves, Behaviour::Serves]);
    let error = sender.send(BatchRequest::default()).await.unwrap_err();
    assert!(matches!(error, SendError::Invalid { .. }), "{error}");
}

#[test]
fn an_older_generation_never_replaces_a_newer() {
    let cache = RangeCache::default();
    assert!(cache.insert(range(4, "a", "m", 2)));
    assert!(!cache.insert(range(4, "a", "z", 1)));
    assert_eq!(*cache.lookup(b"b").unwrap().descriptor.end_key, *b"m");
    assert!(cache.lookup(b"n").is_none());
    assert!(cache.insert(range(4, "a", "z", 3)));
    assert!(cache.lookup(b"n").is_some());
}

#[tokio::test(start_paused = true)]
async fn a_batch_is_divided_after_it_discovers_a_range_split() {
    let halves = vec![range(4, "a", "m", 2), range(9, "m", "z", 2)];
    let split = || [1, 2, 3].map(|_| Behaviour::Split(halves.clone()));
    let (script, sender) = cluster(split());
    // A transaction's intents are resent as one sub-batch for each half.
    let txn = TxnMeta { id: Bytes::from_static(&[7; 16]), ..TxnMeta::default() };
    let header = BatchHeader { txn: Some(txn), ..BatchHeader::default() };
    let mut intents = put("b");
    intents.requests.extend(put("n").requests);
    intents.header = Some(header.clone());
    assert_eq!(sender.send(intents.clone()).await.unwrap().responses.len(), 2);
    assert_eq!(script.writes_sent_to().len(), 3);
    // An atomic batch fails without being sent again.
    let (script, sender) = cluster(split());
    let one_phase = BatchHeader { one_phase: true, ..header };
    let error = sender.send(BatchRequest { header: Some(one_phase), ..intents }).await.unwrap_err();
    assert!(matches!(error, SendError::CrossRange { .. }), "{error}");
    assert_eq!(script.writes_sent_to().len(), 1);
}

#[tokio::test(start_paused = true)]
async fn sub_batches_inherit_the_lock_timeout() {
    let right = RangeDescriptor { replicas: vec![replica(2)], ..range(9, "m", "z", 2) };
    let split = Behaviour::Split(vec![range(4, "a", "m", 2), right]);
    let (script, sender) = cluster([split, Behaviour::Locked(b"n"), Behaviour::Refuses]);
    let txn = TxnMeta { id: Bytes::from_static(&[7; 16]), ..TxnMeta::default() };
    let mut intents = put("b");
    intents.requests.extend(put("n").requests);
    intents.header = Some(BatchHeader { txn: Some(txn), ..BatchHeader::default() });
    let release = async {
        tokio::time::sleep(Duration::from_secs(60)).await;
        script.set(2, Behaviour::Serves);
    };
    let (outcome, ()) = tokio::join!(sender.send(intents), release);
    outcome.unwrap();
    assert!(script.elapsed() >= Duration::from_secs(60));
}

#[tokio::test(start_paused = true)]
async fn one_lost_part_makes_the_whole_batch_ambiguous() {
    let (script, sender) = cluster([Behaviour::Serves, Behaviour::Dies, Behaviour::Refuses]);
    let right = RangeDescriptor { replicas: vec![replica(2)], ..range(9, "m", "z", 2) };
    for descriptor in [range(4, "a", "m", 2), right] {
        sender.cache().insert(descriptor);
    }
    let txn = TxnMeta { id: Bytes::from_static(&[7; 16]), ..TxnMeta::default() };
    let mut intents = put("b");
    intents.requests.extend(put("n").requests);
    intents.header = Some(BatchHeader { txn: Some(txn), ..BatchHeader::default() });
    let error = sender.send(intents).await.unwrap_err();
    assert!(matches!(error, SendError::Ambiguous { .. }), "{error}");
    assert_eq!(script.writes_sent_to(), [1, 2]);
}

#[tokio::test(start_paused = true)]
async fn a_lock_wait_does_not_time_out_the_call() {
    let (script, sender) =
        cluster([Behaviour::Locked(b"b"), Behaviour::Refuses, Behaviour::Refuses]);
    let release = async {
        tokio::time::sleep(Duration::from_secs(60)).await;
        script.set(1, Behaviour::Serves);
    };
    let (outcome, ()) = tokio::join!(sender.send(put("b")), release);
    outcome.unwrap();
    // The caller's lock timeout still applies.
    script.set(1, Behaviour::Locked(b"b"));
    let mut short = put("b");
    short.header = Some(BatchHeader { lock_timeout_ms: 7_000, ..BatchHeader::default() });
    let before = script.elapsed();
    let error = sender.send(short).await.unwrap_err();
    assert!(matches!(error, SendError::LockConflict { timed_out: true, .. }), "{error}");
    assert_eq!((script.elapsed() - before).as_secs(), 7);
}

#[tokio::test(start_paused = true)]
async fn the_lock_timeout_applies_to_each_key() {
    let (script, sender) =
        cluster([Behaviour::Locked(b"b"), Behaviour::Refuses, Behaviour::Refuses]);
    let mut short = put("b");
    short.header = Some(BatchHeader { lock_timeout_ms: 7_000, ..BatchHeader::default() });
    let other = async {
        tokio::time::sleep(Duration::from_secs(4)).await;
        script.set(1, Behaviour::Locked(b"c"));
    };
    let (outcome, ()) = tokio::join!(sender.send(short), other);
    assert!(matches!(outcome, Err(SendError::LockConflict { key, .. }) if *key == *b"c"));
    // The second call spent the rest of the first key's timeout waiting for the other key.
    assert_eq!(script.elapsed().as_secs(), 5 + 7);
}

#[tokio::test(start_paused = true)]
async fn the_nearest_replica_is_asked_first_and_the_leaseholder_next() {
    let follower = Behaviour::NotLeaseholder(Some(3));
    let (script, sender) = cluster([follower, Behaviour::Serves, Behaviour::Serves]);
    sender.cache().set_leaseholder(4, b"a", Some(NodeId(3)));
    let mut read = get("b");
    let nearest = Routing::Nearest.into();
    read.header = Some(BatchHeader { routing: nearest, ..BatchHeader::default() });
    sender.send(read.clone()).await.unwrap();
    let sent = || script.sent.lock().iter().map(|(node, _)| *node).collect::<Vec<u32>>();
    assert_eq!(sent(), [1, 3]);
    script.set(1, Behaviour::Serves);
    sender.send(read).await.unwrap();
    assert_eq!(sent(), [1, 3, 1]);
    // A follower that served a read is not cached as the leaseholder.
    sender.send(put("b")).await.unwrap();
    assert_eq!(script.writes_sent_to(), [3]);
}

#[tokio::test(start_paused = true)]
async fn a_follower_read_prefers_a_replica_in_the_same_region() {
    let (script, sender) = cluster([Behaviour::Serves, Behaviour::Serves, Behaviour::Serves]);
    let replicas = [2, 3, 4].map(replica).into();
    let elsewhere = RangeDescriptor { replicas, ..range(4, "a", "z", 2) };
    assert!(sender.cache().insert(elsewhere));
    script.set(4, Behaviour::Serves);
    sender.cache().set_leaseholder(4, b"a", Some(NodeId(3)));
    let mut read = get("b");
    let nearest = Routing::Nearest.into();
    read.header = Some(BatchHeader { routing: nearest, ..BatchHeader::default() });
    let mut asked = Vec::new();
    // With no replica nearby, a follower is preferred; likewise with two nearby. If only the
    // leaseholder is nearby, it is chosen.
    for near in [&[][..], &[3, 4], &[3]] {
        *script.near.lock() = near.to_vec();
        sender.send(read.clone()).await.unwrap();
        asked.extend(script.sent.lock().drain(..).map(|(node, _)| node));
    }
    assert_eq!(asked, [2, 4, 3]);
}
