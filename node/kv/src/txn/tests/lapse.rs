//! Tests of transactions whose deadline expires because their node's liveness lapses.

use std::sync::atomic::{AtomicU64, Ordering};

use crdb_proto::kv::BatchResponse;
use futures::future::BoxFuture;

use super::*;
use crate::{SendError, Sender};

/// A deadline that is extended only when a caller waits for it, at most `renewals` times.
struct ExpiringDeadline {
    until: AtomicU64,
    renewals: AtomicU64,
}

impl TxnDeadline for ExpiringDeadline {
    fn until(&self) -> Timestamp {
        Timestamp::new(self.until.load(Ordering::Relaxed), 0)
    }

    fn wait_for_extension(&self, at: Timestamp) -> BoxFuture<'_, bool> {
        let left = self.renewals.load(Ordering::Relaxed);
        if left > 0 {
            self.renewals.store(left - 1, Ordering::Relaxed);
            self.until.store(at.wall_nanos + 1_000_000_000, Ordering::Relaxed);
        }
        Box::pin(std::future::ready(left > 0))
    }
}

/// Reads, flushes and commits, with an expired deadline before each step and at most `renewals`
/// extensions.
async fn commit_with_expired_deadlines(
    renewals: u64,
    flush: bool,
) -> (Result<CommitInfo, TxnError>, TxnClient) {
    let (wall, sender, client) = cluster();
    split(&sender, "m", 70);
    let lapse = || wall.advance(Duration::from_secs(2));
    let lease = ExpiringDeadline { until: AtomicU64::new(1), renewals: AtomicU64::new(renewals) };
    let mut txn = client.begin(TxnOptions::default());
    txn.bind_deadline(Arc::new(lease));
    let outcome: Result<CommitInfo, TxnError> = async {
        value(&mut txn, "b").await?;
        for name in ["a", "z"] {
            txn.put(key(name), "1".into())?;
        }
        lapse();
        if flush {
            txn.flush().await?;
            txn.put(key("c"), "2".into())?;
            lapse();
        }
        txn.commit().await
    }
    .await;
    txn.rollback().await;
    (outcome, client)
}

#[tokio::test]
async fn a_transaction_waits_for_its_deadline_to_be_extended() {
    for flush in [false, true] {
        let (outcome, client) = commit_with_expired_deadlines(u64::MAX, flush).await;
        outcome.unwrap();
        let mut reader = client.begin(TxnOptions::default());
        for name in ["a", "z"] {
            assert_eq!(value(&mut reader, name).await.unwrap().as_deref(), Some("1"));
        }
    }
}

#[tokio::test]
async fn a_transaction_fails_if_its_deadline_is_not_extended() {
    for (renewals, flush) in [(0, false), (1, false), (1, true), (2, true)] {
        let (outcome, client) = commit_with_expired_deadlines(renewals, flush).await;
        let error = outcome.unwrap_err();
        assert!(matches!(error, TxnError::Deadline { .. }), "{renewals} {flush}: {error}");
        let mut reader = client.begin(TxnOptions::default());
        assert_eq!(value(&mut reader, "a").await.unwrap(), None);
    }
}

/// A sender on which every batch with a put misses its deadline, as on a busy node.
struct Congested(LocalSender);

impl Sender for Congested {
    fn send(&self, mut batch: BatchRequest) -> BoxFuture<'_, Result<BatchResponse, SendError>> {
        let has_rows =
            batch.requests.iter().any(|it| matches!(it.kind, Some(request::Kind::Put(_))));
        if let Some(header) = batch.header.as_mut().filter(|_| has_rows) {
            header.deadline = header.deadline.map(|_| Timestamp::new(1, 0).into());
        }
        self.0.send(batch)
    }
}

#[tokio::test]
async fn a_large_transaction_commits_although_all_its_rows_wait_long() {
    let (_, local, reader) = cluster();
    let client = TxnClient::new(TxnClientConfig {
        clock: local.clock().clone(),
        sender: Arc::new(Congested(local)),
        node_id: NodeId(2),
        seed: 8,
        limits: crate::Limits::default(),
    });
    let mut txn = client.begin(TxnOptions::default());
    txn.set_deadline(Timestamp::new(60_000_000_000, 0));
    txn.put(key("a"), vec![b'x'; 2 << 20].into()).unwrap();
    txn.flush().await.unwrap();
    txn.put(key("b"), "last".into()).unwrap();
    txn.commit().await.unwrap();
    let mut reader = reader.begin(TxnOptions::default());
    assert_eq!(value(&mut reader, "b").await.unwrap().as_deref(), Some("last"));
}
