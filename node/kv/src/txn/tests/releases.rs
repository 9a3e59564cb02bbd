//! Tests of waiting for the release of intents.

use std::pin::pin;

use crdb_keys::Span;
use futures::future::{BoxFuture, pending};
use futures::poll;

use super::*;
use crate::{SendError, Sender};

#[tokio::test]
async fn a_tracked_intent_is_gone_when_its_transaction_has_ended() {
    for end in ["commit", "rollback", "drop"] {
        let (client, pending) = (client(), PendingReleases::default());
        // The worker runs only when the test polls it.
        let mut worker = pin!(client.run_cleanup());
        assert!(poll!(worker.as_mut()).is_pending());
        let mut txn = begin_with_lock(&client, "k").await;
        txn.track_release(Span::new(key("k"), key("l")), &pending);
        txn.delete(key("k")).unwrap();
        txn.put(key("a"), "1".into()).unwrap();
        txn.flush().await.unwrap();
        // An open transaction is not waited for.
        pending.wait().await;
        let mut ending = Box::pin(async move {
            match end {
                "commit" => assert!(txn.commit().await.is_ok()),
                "rollback" => txn.rollback().await,
                _ => {
                    drop(txn);
                    pending.wait().await;
                }
            }
        });
        assert!(poll!(ending.as_mut()).is_pending(), "{end}");
        futures::future::select(ending, worker).await;
        let mut next = client.begin(TxnOptions::default());
        next.read(vec![lock("k")], nowait()).await.unwrap();
        assert_eq!(value(&mut next, "a").await.unwrap().is_some(), end == "commit");
    }
}

#[tokio::test]
async fn a_reported_release_can_be_awaited_after_the_commit() {
    let (client, pending) = (client(), PendingReleases::default());
    let mut worker = pin!(client.run_cleanup());
    assert!(poll!(worker.as_mut()).is_pending());
    let mut txn = begin_with_lock(&client, "k").await;
    txn.report_release(&pending);
    txn.commit().await.unwrap();
    let mut released = pin!(pending.wait());
    assert!(poll!(released.as_mut()).is_pending());
    futures::future::select(released, worker).await;
    client.begin(TxnOptions::default()).read(vec![lock("k")], nowait()).await.unwrap();
}

/// A sender that never answers a release of locks, as if their range were unavailable.
struct StalledReleases(LocalSender);

impl Sender for StalledReleases {
    fn send(
        &self,
        batch: BatchRequest,
    ) -> BoxFuture<'_, Result<crdb_proto::kv::BatchResponse, SendError>> {
        let releases = |it: &Request| matches!(it.kind, Some(request::Kind::ReleaseLocks(_)));
        if batch.requests.iter().any(releases) { Box::pin(pending()) } else { self.0.send(batch) }
    }
}

#[tokio::test]
async fn a_rollback_does_not_wait_for_the_ranges_of_its_other_locks() {
    let (_, sender, next) = cluster();
    let client = TxnClient::new(TxnClientConfig {
        sender: Arc::new(StalledReleases(sender)),
        clock: next.clock().clone(),
        node_id: NodeId(2),
        seed: 8,
        limits: crate::Limits::default(),
    });
    let mut worker = pin!(client.run_cleanup());
    assert!(poll!(worker.as_mut()).is_pending());
    let mut txn = begin_with_lock(&client, "k").await;
    txn.track_release(Span::new(key("k"), key("l")), &PendingReleases::default());
    txn.delete(key("k")).unwrap();
    txn.flush().await.unwrap();
    locked(&mut txn, "row").await.unwrap();

    let mut rollback = pin!(txn.rollback());
    assert!(poll!(rollback.as_mut()).is_pending());
    assert!(poll!(worker.as_mut()).is_pending());
    assert!(poll!(rollback.as_mut()).is_ready());
    next.begin(TxnOptions::default()).read(vec![lock("k")], nowait()).await.unwrap();
}
