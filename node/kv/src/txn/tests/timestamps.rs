//! Tests of the timestamps that a transaction sends, and of those that it must learn.

use crdb_proto::kv::{BatchHeader, BatchResponse};
use futures::future::BoxFuture;
use parking_lot::Mutex;

use super::*;
use crate::{SendError, Sender};

/// A sender that records the last header, and can push a batch and then report it as failed.
struct Spy {
    inner: LocalSender,
    last: Mutex<BatchHeader>,
    /// The timestamp at which the next batch writes, as if one range of two had refused its part.
    pushes_to: Mutex<Option<Timestamp>>,
}

impl Sender for Spy {
    fn send(&self, mut batch: BatchRequest) -> BoxFuture<'_, Result<BatchResponse, SendError>> {
        Box::pin(async move {
            *self.last.lock() = batch.header.clone().unwrap_or_default();
            let Some(at) = self.pushes_to.lock().take() else {
                return self.inner.send(batch).await;
            };
            batch.header.as_mut().unwrap().txn.as_mut().unwrap().write_timestamp = Some(at.into());
            self.inner.send(batch).await?;
            Err(SendError::ConditionFailed { index: 0, key: key("z").to_vec(), actual: None })
        })
    }
}

fn spied() -> (Arc<ManualClock>, Arc<Spy>, TxnClient) {
    let (wall, inner, _) = cluster();
    let clock = inner.clock().clone();
    let spy = Arc::new(Spy { inner, last: Mutex::default(), pushes_to: Mutex::default() });
    let client = TxnClient::new(TxnClientConfig {
        sender: Arc::clone(&spy) as _,
        clock,
        node_id: NodeId(1),
        seed: 7,
        limits: crate::Limits::default(),
    });
    (wall, spy, client)
}

#[tokio::test]
async fn a_commit_is_above_an_intent_that_a_failed_and_undone_write_has_raised() {
    let (_, spy, client) = spied();
    let mut txn = client.begin(TxnOptions::default());
    txn.put(key("k"), "kept".into()).unwrap();
    txn.flush().await.unwrap();
    let savepoint = txn.savepoint();
    let raised = client.clock().now().add_nanos(1000);
    *spy.pushes_to.lock() = Some(raised);
    txn.put(key("k"), "undone".into()).unwrap();
    txn.flush().await.unwrap_err();
    txn.rollback_to(savepoint).await.unwrap();
    assert!(txn.commit().await.unwrap().timestamp >= Some(raised));
    let mut later = client.begin(TxnOptions::default());
    assert_eq!(value(&mut later, "k").await.unwrap().as_deref(), Some("kept"));
}

#[tokio::test]
async fn a_first_read_offers_the_present_and_not_the_start_of_its_transaction() {
    let (wall, spy, client) = spied();
    let mut txn = client.begin(TxnOptions::default());
    wall.advance(Duration::from_secs(60));
    let present = client.clock().now();
    value(&mut txn, "k").await.unwrap();
    assert!(spy.last.lock().observed.map(Timestamp::from) > Some(present));
}

#[tokio::test]
async fn a_read_with_nearest_only_waits_for_no_writer_at_the_leaseholder() {
    let client = client();
    let mut writer = client.begin(TxnOptions::default());
    writer.put(key("k"), "1".into()).unwrap();
    writer.flush().await.unwrap();
    let oldest = client.clock().now();
    let as_of = Some(AsOf { timestamp: oldest, nearest: true });
    let mut reader = client.begin(TxnOptions { as_of, ..TxnOptions::default() });
    reader.set_staleness_bound(Some(StalenessBound { oldest, nearest_only: true }));
    let error = value(&mut reader, "k").await.unwrap_err();
    assert!(matches!(error, TxnError::NotResolved { resolved } if resolved < oldest), "{error}");
}
