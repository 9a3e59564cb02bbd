//! A locking read that sees an intent in its snapshot while the intent is being resolved.

use std::task::Waker;

use crdb_keys::Timestamp;
use crdb_proto::kv::request::Kind;
use crdb_proto::kv::{self, BatchRequest, LockStrength, TxnStatus, WaitPolicy};
use crdb_raftstore::{Progress, YieldPoint};

use crate::cluster::{Cluster, batch, key, outcome, put};

/// Makes `request` part of the transaction whose id repeats the byte `txn`.
pub(crate) fn in_txn(cluster: &Cluster, txn: u8, mut request: BatchRequest) -> BatchRequest {
    let at = Some(Timestamp::new(cluster.wall_nanos(), 0).into());
    request.header.get_or_insert_default().txn = Some(kv::TxnMeta {
        id: vec![txn; 16].into(),
        anchor: key("a"),
        min_timestamp: at,
        write_timestamp: at,
        sequence: 1,
        ..kv::TxnMeta::default()
    });
    request
}

#[test]
fn a_resolved_intent_does_not_return_to_the_lock_table() {
    for policy in [WaitPolicy::WaitBlock, WaitPolicy::WaitError] {
        let mut cluster = Cluster::bootstrap();
        let written = cluster.routed("a", &in_txn(&cluster, 1, put("a", "1")));
        let lock = LockStrength::LockShared.into();
        let get = kv::GetRequest { key: key("a"), lock, ..<_>::default() };
        let mut read = in_txn(&cluster, 2, batch(vec![Kind::Get(get)]));
        read.header.get_or_insert_default().set_wait_policy(policy);
        let mut read = cluster.handle(1).evaluate(read, cluster.now);
        let resolve = batch(vec![Kind::ResolveIntent(kv::ResolveIntentRequest {
            start: key("a"),
            txn_id: vec![1; 16].into(),
            status: TxnStatus::Committed.into(),
            commit_timestamp: written.write_timestamp,
            ..<_>::default()
        })]);
        let mut snapshots = 0;
        let response = loop {
            match read.poll(cluster.now, Waker::noop()) {
                Progress::Yield(YieldPoint::AfterSnapshot) => {
                    snapshots += 1;
                    assert_eq!(outcome(&cluster.request(1, resolve.clone())), "ok");
                }
                Progress::Yield(_) => {}
                Progress::Done(response) => break response,
                other => panic!("the read waits: {other:?}"),
            }
        };
        assert_eq!((outcome(&response).as_str(), snapshots), ("1", 2), "{policy:?}");
    }
}
