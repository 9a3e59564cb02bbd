//! Tests of requests that the gateway has cancelled but that keep running on their leaseholders.

use std::sync::atomic::{AtomicBool, Ordering};

use futures::future::BoxFuture;
use parking_lot::Mutex;

use super::*;
use crate::{SendError, Sender};

type Call = BoxFuture<'static, Result<crdb_proto::kv::BatchResponse, SendError>>;

/// A simulated remote node, on which a request keeps running after its caller drops the future.
#[derive(Default)]
struct Remote {
    /// The requests whose callers have cancelled them.
    orphans: Mutex<Vec<Call>>,
}

struct RemoteSender {
    inner: LocalSender,
    remote: Arc<Remote>,
}

/// The future of a response. Dropping it early moves the request to `Remote::orphans`.
struct Answer {
    call: Option<Call>,
    remote: Arc<Remote>,
}

impl Future for Answer {
    type Output = Result<crdb_proto::kv::BatchResponse, SendError>;

    fn poll(
        mut self: std::pin::Pin<&mut Self>,
        cx: &mut std::task::Context<'_>,
    ) -> std::task::Poll<Self::Output> {
        let answer = self.call.as_mut().unwrap().as_mut().poll(cx);
        if answer.is_ready() {
            self.call = None;
        }
        answer
    }
}

impl Drop for Answer {
    fn drop(&mut self) {
        self.remote.orphans.lock().extend(self.call.take());
    }
}

impl Sender for RemoteSender {
    fn send(
        &self,
        batch: BatchRequest,
    ) -> BoxFuture<'_, Result<crdb_proto::kv::BatchResponse, SendError>> {
        let inner = self.inner.clone();
        let call: Call = Box::pin(async move { inner.send(batch).await });
        Box::pin(Answer { call: Some(call), remote: Arc::clone(&self.remote) })
    }
}

impl Remote {
    /// Runs the cancelled requests to completion.
    async fn finish_orphans(&self) {
        let orphans = std::mem::take(&mut *self.orphans.lock());
        assert!(!orphans.is_empty(), "nothing was given up");
        for orphan in orphans {
            drop(orphan.await);
        }
    }
}

/// The clients of two nodes, of which the first reaches the leaseholder over the network.
fn remote_and_local_clients() -> (Arc<Remote>, LocalSender, TxnClient, TxnClient) {
    let (_, local, near) = cluster();
    let remote = Arc::new(Remote::default());
    let far = TxnClient::new(TxnClientConfig {
        sender: Arc::new(RemoteSender { inner: local.clone(), remote: Arc::clone(&remote) }),
        clock: local.clock().clone(),
        node_id: NodeId(2),
        seed: 9,
        limits: crate::Limits::default(),
    });
    (remote, local, far, near)
}

#[tokio::test]
async fn a_cancelled_lock_wait_leaves_no_lock_on_a_remote_node() {
    for by_commit in [true, false] {
        let (remote, local, far, near) = remote_and_local_clients();
        let mut holder = begin_with_lock(&near, "a").await;
        let mut txn = far.begin(TxnOptions::default());
        if by_commit {
            txn.put(key("a"), "new".into()).unwrap();
            assert_eq!(txn.try_commit().await.unwrap(), CommitOutcome::Blocked);
            assert!(futures::poll!(Box::pin(txn.lock_writes())).is_pending());
        } else {
            assert!(futures::poll!(Box::pin(locked(&mut txn, "a"))).is_pending());
        }
        txn.rollback().await;
        holder.rollback().await;
        remote.finish_orphans().await;
        let mut other = near.begin(TxnOptions::default());
        other.read(vec![lock("a")], nowait()).await.unwrap();
        other.rollback().await;
        assert_eq!(lock_family_keys(&local), Vec::<String>::new());
    }
}

#[tokio::test]
async fn a_savepoint_cannot_undo_a_cancelled_flush() {
    let (remote, local, far, near) = remote_and_local_clients();
    let mut holder = begin_with_lock(&near, "a").await;
    let mut txn = far.begin(TxnOptions::default());
    let savepoint = txn.savepoint();
    txn.put(key("a"), "taken back".into()).unwrap();
    assert!(futures::poll!(Box::pin(txn.flush())).is_pending());
    let error = txn.rollback_to(savepoint).await.unwrap_err();
    assert_eq!(error, TxnError::Cancelled { what: "a write of the transaction" });
    assert!(!error.may_continue());
    txn.put(key("b"), "new".into()).unwrap_err();
    txn.commit().await.unwrap_err();
    // The cancelled write completes after the cleanup.
    txn.rollback().await;
    holder.rollback().await;
    remote.finish_orphans().await;
    let mut reader = near.begin(TxnOptions::default());
    for name in ["a", "b"] {
        assert_eq!(value(&mut reader, name).await.unwrap(), None);
    }
    assert_eq!(lock_family_keys(&local), Vec::<String>::new());
}

/// A sender that hangs on the batches of the transaction anchored at `z` while `silent` is set.
struct Silent {
    inner: LocalSender,
    silent: AtomicBool,
}

impl Sender for Silent {
    fn send(
        &self,
        batch: BatchRequest,
    ) -> BoxFuture<'_, Result<crdb_proto::kv::BatchResponse, SendError>> {
        let txn = batch.header.as_ref().and_then(|header| header.txn.as_ref());
        let there = txn.is_some_and(|txn| txn.anchor == key("z"));
        if there && self.silent.load(Ordering::Relaxed) {
            return Box::pin(std::future::pending());
        }
        self.inner.send(batch)
    }
}

#[tokio::test]
async fn an_unreachable_record_does_not_delay_other_heartbeats() {
    let (wall, local, near) = cluster();
    let sender = Arc::new(Silent { inner: local.clone(), silent: AtomicBool::new(false) });
    let client = TxnClient::new(TxnClientConfig {
        sender: Arc::clone(&sender) as _,
        clock: local.clock().clone(),
        node_id: NodeId(1),
        seed: 10,
        limits: crate::Limits::default(),
    });
    let cut_off = begin_with_lock(&client, "z").await;
    let mut txn = begin_with_lock(&client, "a").await;
    sender.silent.store(true, Ordering::Relaxed);
    let advancing = Arc::clone(&wall);
    // Each heartbeat round advances the clock by a second.
    let sleep: Sleep = Arc::new(move |_| {
        advancing.advance(Duration::from_secs(1));
        Box::pin(tokio::task::yield_now())
    });
    let mut beats = Box::pin(client.run_heartbeats(sleep));
    for _ in 0..50 {
        assert!(futures::poll!(&mut beats).is_pending());
    }
    // Far more than the expiry time of a transaction has passed.
    let mut other = near.begin(TxnOptions::default());
    let error = other.read(vec![lock("a")], nowait()).await.unwrap_err();
    assert_eq!(error, TxnError::LockConflict { key: key("a"), timed_out: false });
    txn.put(key("a"), "new".into()).unwrap();
    txn.commit().await.unwrap();
    drop(cut_off);
}
