//! Tests of prefetched reads.

use std::pin::pin;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use crdb_proto::kv::{BatchResponse, Isolation};
use futures::future::BoxFuture;
use tokio::task::yield_now;

use super::*;
use crate::{SendError, Sender};

/// A sender that reports every key except `near` as remote, counts batches, and fails them while it
/// is cut off.
struct RemoteKeys {
    inner: LocalSender,
    batches: AtomicUsize,
    is_cut_off: AtomicBool,
}

impl Sender for RemoteKeys {
    fn send(&self, batch: BatchRequest) -> BoxFuture<'_, Result<BatchResponse, SendError>> {
        self.batches.fetch_add(1, Ordering::Relaxed);
        if self.is_cut_off.load(Ordering::Relaxed) {
            return Box::pin(async { Err(SendError::Unavailable { message: "scripted".into() }) });
        }
        self.inner.send(batch)
    }

    fn is_remote(&self, at: &[u8]) -> bool {
        *at != key("near")
    }
}

struct World {
    wall: Arc<ManualClock>,
    far: Arc<RemoteKeys>,
    reader: TxnClient,
    writer: TxnClient,
}

/// Runs a test in which `a` and `b` are `old`, concurrently with the reader's background worker.
async fn in_world(test: impl AsyncFnOnce(&World)) {
    let (wall, inner, writer) = cluster();
    set(&writer, "a", "old").await;
    set(&writer, "b", "old").await;
    let clock = inner.clock().clone();
    let far = Arc::new(RemoteKeys { inner, batches: 0.into(), is_cut_off: false.into() });
    let reader = TxnClient::new(TxnClientConfig {
        sender: Arc::clone(&far) as _,
        clock,
        node_id: NodeId(1),
        seed: 8,
        limits: crate::Limits::default(),
    });
    let world = World { wall, far, reader, writer };
    // The worker returns only when no prefetch is running.
    let mut background = pin!(world.reader.run_cleanup());
    assert!(futures::poll!(&mut background).is_pending());
    tokio::join!(background, async {
        test(&world).await;
        world.reader.close();
    });
}

impl World {
    /// Begins a transaction and fixes its read timestamp.
    async fn begin(&self, isolation: Isolation) -> Txn {
        let mut txn = self.reader.begin(TxnOptions { isolation, ..TxnOptions::default() });
        value(&mut txn, "z").await.unwrap();
        txn
    }

    fn batches(&self) -> usize {
        self.far.batches.load(Ordering::Relaxed)
    }

    /// Prefetches a get, which completes unless it waits for a lock.
    async fn prefetch(&self, txn: &mut Txn, name: &str) {
        let before = self.batches();
        assert!(txn.read_ahead(vec![get(name)], ReadOptions::default()));
        while self.batches() == before {
            yield_now().await;
        }
    }
}

#[tokio::test]
async fn at_most_two_reads_are_prefetched_and_neither_is_resent() {
    in_world(async |world| {
        let mut txn = world.begin(Isolation::Serializable).await;
        world.prefetch(&mut txn, "a").await;
        world.prefetch(&mut txn, "x").await;
        assert!(!txn.read_ahead(vec![get("b")], ReadOptions::default()));
        let sent = world.batches();
        assert_eq!(value(&mut txn, "x").await.unwrap(), None);
        assert_eq!(value(&mut txn, "a").await.unwrap().as_deref(), Some("old"));
        assert_eq!(world.batches(), sent);
    })
    .await;
}

#[tokio::test]
async fn first_local_locking_and_post_write_reads_are_not_prefetched() {
    in_world(async |world| {
        let prefetch =
            |txn: &mut Txn, request| txn.read_ahead(vec![request], ReadOptions::default());
        assert!(!prefetch(&mut world.reader.begin(TxnOptions::default()), get("a")));
        let mut txn = world.begin(Isolation::Serializable).await;
        assert!(!prefetch(&mut txn, get("near")));
        assert!(!prefetch(&mut txn, lock("a")));
        txn.put(key("b"), "own".into()).unwrap();
        assert!(!prefetch(&mut txn, get("a")));
    })
    .await;
}

#[tokio::test]
async fn own_writes_that_came_later_are_read() {
    for flushes in [false, true] {
        in_world(async |world| {
            let mut txn = world.begin(Isolation::Serializable).await;
            world.prefetch(&mut txn, "a").await;
            txn.put(key("a"), "own".into()).unwrap();
            if flushes {
                txn.flush().await.unwrap();
            }
            assert_eq!(value(&mut txn, "a").await.unwrap().as_deref(), Some("own"));
        })
        .await;
    }
}

#[tokio::test]
async fn a_prefetch_is_discarded_after_a_refresh() {
    in_world(async |world| {
        let mut txn = world.begin(Isolation::Serializable).await;
        world.prefetch(&mut txn, "a").await;
        let written = set(&world.writer, "a", "new").await.timestamp.unwrap();
        assert!(txn.refresh(written).await.unwrap());
        assert_eq!(value(&mut txn, "a").await.unwrap().as_deref(), Some("new"));
    })
    .await;
}

#[tokio::test]
async fn the_next_statement_under_read_committed_reads_anew() {
    in_world(async |world| {
        let mut txn = world.begin(Isolation::ReadCommitted).await;
        world.prefetch(&mut txn, "a").await;
        set(&world.writer, "a", "new").await;
        txn.begin_statement();
        assert_eq!(value(&mut txn, "a").await.unwrap().as_deref(), Some("new"));
    })
    .await;
}

#[tokio::test]
async fn a_prefetch_is_validated_only_if_it_was_used() {
    for takes in [false, true] {
        in_world(async |world| {
            let mut txn = world.begin(Isolation::Serializable).await;
            world.prefetch(&mut txn, "a").await;
            world.wall.advance(Duration::from_secs(1));
            let written = set(&world.writer, "a", "new").await.timestamp.unwrap();
            if takes {
                assert_eq!(value(&mut txn, "a").await.unwrap().as_deref(), Some("old"));
            }
            assert_eq!(txn.refresh(written).await.unwrap(), !takes);
        })
        .await;
    }
}

#[tokio::test]
async fn an_earlier_prefetch_error_is_not_reported() {
    in_world(async |world| {
        let mut txn = world.begin(Isolation::Serializable).await;
        world.far.is_cut_off.store(true, Ordering::Relaxed);
        world.prefetch(&mut txn, "a").await;
        world.far.is_cut_off.store(false, Ordering::Relaxed);
        assert_eq!(value(&mut txn, "a").await.unwrap().as_deref(), Some("old"));
    })
    .await;
}

#[tokio::test]
async fn a_read_that_waits_for_a_lock_ends_with_its_transaction() {
    let mut holder = None;
    in_world(async |world| {
        let holder = holder.insert(world.writer.begin(TxnOptions::default()));
        holder.put(key("a"), "new".into()).unwrap();
        holder.flush().await.unwrap();
        let mut txn = world.begin(Isolation::Serializable).await;
        world.prefetch(&mut txn, "a").await;
    })
    .await;
    holder.unwrap().commit().await.unwrap();
}

#[tokio::test]
async fn nothing_is_prefetched_while_cleanups_use_half_of_the_slots() {
    in_world(async |world| {
        let mut txn = world.begin(Isolation::Serializable).await;
        let background = world.reader.background();
        let stuck = (0..world.reader.limits().jobs_running / 2).map(|_| {
            let (end, ended) = futures::channel::oneshot::channel::<()>();
            assert!(background.push(Box::pin(async move { ended.await.unwrap_or(()) })).is_ok());
            end
        });
        let stuck: Vec<_> = stuck.collect();
        assert!(!txn.read_ahead(vec![get("a")], ReadOptions::default()));
        drop(stuck);
        while !background.has_spare_capacity() {
            yield_now().await;
        }
        world.prefetch(&mut txn, "a").await;
    })
    .await;
}
