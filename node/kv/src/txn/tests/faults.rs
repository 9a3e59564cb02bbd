//! Tests of crashed coordinators and lost responses.

use crdb_testkit::Timeout;
use futures::future::BoxFuture;
use parking_lot::Mutex;

use super::*;
use crate::{SendError, Sender};

/// The fault to inject into a batch.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Fault {
    Arrives,
    /// The batch never arrives, and the sender gets an ambiguous result.
    LostBefore,
    /// The batch takes effect, but its response is lost.
    LostAfter,
    /// The batch takes effect, and the coordinator crashes.
    Crashes,
    /// Like `Crashes`, but the first write never arrives.
    CrashesAfterLosingWrite,
    /// The last write fails because its range is unavailable. The others take effect.
    LastRefused,
}

/// A sender that injects a fault into the next commit.
pub(super) struct Faulty {
    inner: LocalSender,
    /// Whether the next commit is one-phase, and the fault to inject into it.
    pub(super) next: Mutex<(bool, Fault)>,
    /// The batches that were lost before they arrived.
    lost: Mutex<Vec<BatchRequest>>,
    pub(super) commits: Mutex<usize>,
}

fn commits(batch: &BatchRequest, one_phase: bool) -> bool {
    if one_phase {
        return batch.header.as_ref().is_some_and(|header| header.one_phase);
    }
    batch.requests.iter().any(|request| matches!(request.kind, Some(request::Kind::EndTxn(_))))
}

impl Sender for Faulty {
    fn send(
        &self,
        mut batch: BatchRequest,
    ) -> BoxFuture<'_, Result<crdb_proto::kv::BatchResponse, SendError>> {
        Box::pin(async move {
            let (one_phase, fault) = *self.next.lock();
            if !commits(&batch, one_phase) {
                return self.inner.send(batch).await;
            }
            *self.commits.lock() += 1;
            *self.next.lock() = (one_phase, Fault::Arrives);
            let ambiguous = || SendError::Ambiguous { message: "scripted".to_owned() };
            match fault {
                Fault::Arrives => self.inner.send(batch).await,
                Fault::LastRefused => {
                    let last = batch.requests.len() - 2;
                    batch.requests.remove(last);
                    self.inner.send(batch).await?;
                    Err(SendError::Unavailable { message: "scripted".to_owned() })
                }
                Fault::LostBefore => {
                    self.lost.lock().push(batch);
                    Err(ambiguous())
                }
                Fault::LostAfter => {
                    self.inner.send(batch).await?;
                    Err(ambiguous())
                }
                Fault::Crashes | Fault::CrashesAfterLosingWrite => {
                    if fault == Fault::CrashesAfterLosingWrite {
                        batch.requests.remove(0);
                    }
                    self.inner.send(batch).await?;
                    std::future::pending().await
                }
            }
        })
    }
}

pub(super) struct World {
    wall: Arc<ManualClock>,
    pub(super) local: LocalSender,
    pub(super) faulty: Arc<Faulty>,
    /// The client whose commits get the faults.
    pub(super) client: TxnClient,
    /// The client of another node.
    other: TxnClient,
}

/// Two ranges, with `a` in the first and `z` in the second.
pub(super) fn world() -> World {
    let (wall, local, other) = cluster();
    split(&local, "m", 50);
    let faulty = Arc::new(Faulty {
        inner: local.clone(),
        next: Mutex::new((true, Fault::Arrives)),
        lost: Mutex::default(),
        commits: Mutex::new(0),
    });
    let client = TxnClient::new(TxnClientConfig {
        sender: Arc::clone(&faulty) as _,
        clock: local.clock().clone(),
        node_id: NodeId(1),
        seed: 8,
        limits: crate::Limits::default(),
    });
    World { wall, local, faulty, client, other }
}

impl World {
    /// A transaction that wrote to `keys`, about to commit.
    fn txn(&self, keys: &[&str], fault: Fault) -> Txn {
        let mut txn = self.client.begin(TxnOptions::default());
        for name in keys {
            txn.put(key(name), "new".into()).unwrap();
        }
        *self.faulty.next.lock() = (keys.len() == 1, fault);
        txn
    }

    /// Simulates a crash of the coordinator in the middle of the commit of `txn`.
    async fn crash(&self, mut txn: Txn) {
        let mut commit = Box::pin(txn.commit());
        assert!(futures::poll!(commit.as_mut()).is_pending());
        drop(commit);
        drop(txn);
    }

    async fn read(&self, name: &str) -> Option<String> {
        let mut txn = self.other.begin(TxnOptions::default());
        value(&mut txn, name).await.unwrap()
    }
}

#[tokio::test]
async fn a_one_phase_commit_whose_answer_is_lost_is_ambiguous_and_not_sent_again() {
    for (fault, there) in [(Fault::LostAfter, Some("new")), (Fault::LostBefore, None)] {
        let world = world();
        let mut txn = world.txn(&["a"], fault);
        let error = txn.commit().await.unwrap_err();
        assert!(matches!(error, TxnError::Ambiguous { .. }), "{error}");
        assert!(!error.may_continue());
        txn.rollback().await;
        assert_eq!(*world.faulty.commits.lock(), 1);
        assert_eq!(world.read("a").await.as_deref(), there);
        assert_eq!(world.client.counts().ambiguous, 1);
    }
}

#[tokio::test]
async fn a_parallel_commit_whose_answer_is_lost_learns_that_it_happened() {
    let world = world();
    let mut txn = world.txn(&["a", "z"], Fault::LostAfter);
    txn.commit().await.unwrap();
    for name in ["a", "z"] {
        assert_eq!(world.read(name).await.as_deref(), Some("new"));
    }
    assert_eq!(lock_family_keys(&world.local), Vec::<String>::new());
}

#[tokio::test]
async fn a_lost_parallel_commit_is_aborted_permanently() {
    let world = world();
    let mut txn = world.txn(&["a", "z"], Fault::LostBefore);
    let error = txn.commit().await.unwrap_err();
    assert!(matches!(error, TxnError::Retry { cause: RetryCause::Aborted(_) }), "{error}");
    txn.rollback().await;
    // The batch was only delayed. It must not recreate the record.
    let late = world.faulty.lost.lock().pop().unwrap();
    let error = world.local.send(late).await.unwrap_err();
    assert!(matches!(error, SendError::TxnAborted { .. }), "{error}");
    world.wall.advance(Duration::from_secs(6));
    for name in ["a", "z"] {
        assert_eq!(world.read(name).await, None);
    }
}

#[tokio::test]
async fn a_reader_recovers_the_commit_of_a_crashed_coordinator() {
    let world = world();
    world.crash(world.txn(&["a", "z"], Fault::Crashes)).await;
    assert_eq!(lock_family_keys(&world.local).len(), 3);
    world.wall.advance(Duration::from_secs(6));
    for name in ["a", "z"] {
        assert_eq!(world.read(name).await.as_deref(), Some("new"));
    }
}

#[tokio::test]
async fn a_reader_undoes_the_commit_of_which_a_write_is_missing() {
    let world = world();
    world.crash(world.txn(&["a", "z"], Fault::CrashesAfterLosingWrite)).await;
    world.wall.advance(Duration::from_secs(6));
    for name in ["a", "z"] {
        assert_eq!(world.read(name).await, None);
    }
}

async fn wait_until_empty<T>(condition: &str, pending: impl Fn() -> Vec<T>) {
    let check = async || match pending().len() {
        0 => Ok(()),
        left => Err(format!("{left} left")),
    };
    Timeout::Short.poll(condition).until_async(check).await.unwrap();
}

#[tokio::test]
async fn a_transaction_with_heartbeats_keeps_its_locks() {
    let world = world();
    let (client, stop) = (world.client.clone(), world.client.clone());
    let quick: Sleep = Arc::new(|_| Box::pin(tokio::time::sleep(Duration::from_millis(1))));
    let work = tokio::task::LocalSet::new();
    let work = work.run_until(async move {
        let working = futures::future::join(client.run_cleanup(), client.run_heartbeats(quick));
        let main = async {
            let mut txn = world.client.begin(TxnOptions::default());
            locked(&mut txn, "a").await.unwrap();
            for _ in 0..4 {
                world.wall.advance(Duration::from_secs(2));
                let due = Timestamp::new(world.local.clock().wall_nanos() - 1_000_000_000, 0);
                wait_until_empty("a heartbeat is sent", || {
                    world.client.background().last_heartbeat_before(due)
                })
                .await;
            }
            let mut other = world.other.begin(TxnOptions::default());
            let timeout = Duration::from_millis(300);
            let short = ReadOptions { lock_timeout: timeout, ..ReadOptions::default() };
            let error = other.read(vec![lock("a")], short).await.unwrap_err();
            assert_eq!(error, TxnError::LockConflict { key: key("a"), timed_out: true });
            txn.put(key("a"), "1".into()).unwrap();
            txn.commit().await.unwrap();
            assert_eq!(world.read("a").await.as_deref(), Some("1"));
            wait_until_empty("the cleanup is done", || lock_family_keys(&world.local)).await;
            stop.close();
        };
        tokio::join!(working, main);
    });
    tokio::time::timeout(Timeout::Medium.duration(), work).await.unwrap();
}

#[tokio::test]
async fn a_transaction_without_heartbeats_loses_its_locks_and_intents() {
    let world = world();
    let mut txn = world.client.begin(TxnOptions::default());
    txn.put(key("a"), "1".into()).unwrap();
    txn.flush().await.unwrap();
    world.wall.advance(Duration::from_secs(6));
    assert_eq!(world.read("a").await, None);
    txn.put(key("z"), "1".into()).unwrap();
    let error = txn.commit().await.unwrap_err();
    assert!(matches!(error, TxnError::Retry { cause: RetryCause::Aborted(_) }), "{error}");
    txn.rollback().await;
    assert_eq!(world.read("z").await, None);
}

/// Returns the remaining transaction records.
fn records(world: &World) -> Vec<crdb_proto::kv::TxnRecord> {
    use crdb_storage::mvcc::Direction;
    use crdb_storage::{Engine as _, lock};
    let mut records = Vec::new();
    let all = crdb_keys::Span::new(Bytes::new(), Bytes::from_static(&[0xfe; 8]));
    let snapshot = world.local.engine().snapshot();
    lock::scan(&snapshot, &all, Direction::Forward, &mut |lock| {
        if let lock::Lock::Record { record, .. } = lock {
            records.push(record);
        }
        std::ops::ControlFlow::Continue(())
    })
    .unwrap();
    records
}

#[tokio::test]
async fn cleanup_after_a_crashed_coordinator_preserves_the_outcome() {
    for (fault, there) in [(Fault::Crashes, Some("new")), (Fault::CrashesAfterLosingWrite, None)] {
        let world = world();
        world.crash(world.txn(&["a", "b", "z"], fault)).await;
        world.wall.advance(Duration::from_secs(2 * 3600 + 10));
        let [record] = records(&world).try_into().unwrap();
        assert!(
            crate::clean_up_abandoned(&world.local, &record, crate::Limits::default())
                .await
                .unwrap()
        );
        assert_eq!(lock_family_keys(&world.local), Vec::<String>::new());
        for name in ["a", "b", "z"] {
            assert_eq!(world.read(name).await.as_deref(), there, "{name}");
        }
        // A second collector finds nothing left to do.
        assert!(
            crate::clean_up_abandoned(&world.local, &record, crate::Limits::default())
                .await
                .unwrap()
        );
        assert_eq!(world.read("z").await.as_deref(), there);
    }
}

#[tokio::test]
async fn a_record_stays_while_an_intent_cannot_be_resolved() {
    let world = world();
    world.crash(world.txn(&["a", "z"], Fault::Crashes)).await;
    world.wall.advance(Duration::from_secs(2 * 3600 + 10));
    let [record] = records(&world).try_into().unwrap();
    let unreachable = Unreachable(world.local.clone());
    crate::clean_up_abandoned(&unreachable, &record, crate::Limits::default()).await.unwrap_err();
    let [record] = records(&world).try_into().unwrap();
    assert_eq!(record.status(), crdb_proto::kv::TxnStatus::Committed);
    assert_eq!(world.read("z").await.as_deref(), Some("new"));
    assert!(
        crate::clean_up_abandoned(&world.local, &record, crate::Limits::default()).await.unwrap()
    );
    assert_eq!(lock_family_keys(&world.local), Vec::<String>::new());
}

/// A sender that cannot resolve intents in the second range.
struct Unreachable(LocalSender);

impl Sender for Unreachable {
    fn send(
        &self,
        batch: BatchRequest,
    ) -> BoxFuture<'_, Result<crdb_proto::kv::BatchResponse, SendError>> {
        let lost = batch.requests.iter().any(|request| {
            matches!(&request.kind, Some(request::Kind::ResolveIntent(r)) if r.start >= key("m"))
        });
        Box::pin(async move {
            if lost {
                return Err(SendError::Unavailable { message: "scripted".to_owned() });
            }
            self.0.send(batch).await
        })
    }
}

#[tokio::test]
async fn a_coordinator_that_slept_too_long_does_not_take_a_missing_record_for_an_abort() {
    let world = world();
    let mut txn = world.txn(&["a", "z"], Fault::Crashes);
    let mut commit = Box::pin(txn.commit());
    assert!(futures::poll!(commit.as_mut()).is_pending());
    drop(commit);
    let started = world.local.clock().now();
    world.wall.advance(Duration::from_secs(2 * 3600 + 10));
    let [record] = records(&world).try_into().unwrap();
    assert!(
        crate::clean_up_abandoned(&world.local, &record, crate::Limits::default()).await.unwrap()
    );
    assert_eq!(txn.query_outcome(started).await, None);
    // For a commit that has just begun, a missing record does mean an abort.
    assert_eq!(txn.query_outcome(world.local.clock().now()).await, Some(None));
}

/// Fails the second of the batches that stage a transaction.
struct SecondStage(Arc<Faulty>);

impl Sender for SecondStage {
    fn send(
        &self,
        batch: BatchRequest,
    ) -> BoxFuture<'_, Result<crdb_proto::kv::BatchResponse, SendError>> {
        Box::pin(async move {
            let stages = commits(&batch, false);
            let outcome = self.0.send(batch).await;
            if stages && matches!(outcome, Err(SendError::TxnRetry { .. })) {
                *self.0.next.lock() = (false, Fault::LastRefused);
            }
            outcome
        })
    }
}

#[tokio::test]
async fn a_failed_second_staging_reports_an_implicit_commit() {
    let world = world();
    let client = TxnClient::new(TxnClientConfig {
        sender: Arc::new(SecondStage(Arc::clone(&world.faulty))),
        clock: world.local.clock().clone(),
        node_id: NodeId(1),
        seed: 9,
        limits: crate::Limits::default(),
    });
    let mut txn = client.begin(TxnOptions::default());
    assert_eq!(value(&mut txn, "b").await.unwrap(), None);
    // This later read pushes the record's timestamp, which forces a refresh and a second staging.
    assert_eq!(world.read("a").await, None);
    txn.put(key("a"), "new".into()).unwrap();
    txn.put(key("z"), "new".into()).unwrap();
    *world.faulty.next.lock() = (false, Fault::Arrives);
    let outcome = txn.commit().await;
    assert!(*world.faulty.commits.lock() >= 2, "it was staged once");
    // Its coordinator dies before it can undo anything.
    drop(txn);
    world.wall.advance(Duration::from_secs(10));
    assert_eq!(world.read("z").await.as_deref(), Some("new"), "{outcome:?}");
    assert_eq!(world.read("a").await.as_deref(), Some("new"), "{outcome:?}");
    assert_eq!(outcome.unwrap().kind, CommitKind::Explicit);
}

#[tokio::test]
async fn a_commit_that_timed_out_in_one_range_is_recovered_as_aborted() {
    let world = world();
    let mut holder = world.other.begin(TxnOptions::default());
    assert_eq!(locked(&mut holder, "z").await.unwrap(), None);
    let mut txn = world.txn(&["a", "b", "z"], Fault::Arrives);
    txn.set_lock_timeout(Duration::from_millis(20));
    let error = txn.commit().await.unwrap_err();
    assert_eq!(error, TxnError::LockConflict { key: key("z"), timed_out: true });
    // The unblocked intents and the STAGING record exist when the coordinator dies.
    drop(txn);
    let [record] = records(&world).try_into().unwrap();
    assert_eq!(record.status(), crdb_proto::kv::TxnStatus::Staging);
    assert_eq!(record.in_flight.len(), 3);
    holder.rollback().await;
    world.wall.advance(Duration::from_secs(10));
    for name in ["a", "b", "z"] {
        assert_eq!(world.read(name).await, None, "{name}");
    }
    assert_eq!(records(&world)[0].status(), crdb_proto::kv::TxnStatus::Aborted);
}

/// A sender that makes the first batch with a deadline miss it.
struct LateOnce {
    inner: LocalSender,
    was_late: Mutex<bool>,
}

impl Sender for LateOnce {
    fn send(
        &self,
        mut batch: BatchRequest,
    ) -> BoxFuture<'_, Result<crdb_proto::kv::BatchResponse, SendError>> {
        Box::pin(async move {
            let deadline = batch.header.as_mut().and_then(|header| header.deadline.as_mut());
            if let Some(deadline) = deadline.filter(|_| !*self.was_late.lock()) {
                *deadline = Timestamp::new(1, 0).into();
            }
            let answer = self.inner.send(batch).await;
            *self.was_late.lock() |= matches!(answer, Err(SendError::DeadlineExceeded { .. }));
            answer
        })
    }
}

#[tokio::test]
async fn a_batch_that_missed_an_extended_deadline_is_resent() {
    for (flush, keys) in [(false, vec!["a"]), (true, vec!["a", "z"]), (false, vec!["a", "z"])] {
        let (_, local, shared) = cluster();
        split(&local, "m", 70);
        // A real gateway's clock follows the responses too.
        let clock = shared.clock().clone();
        let sender = Arc::new(LateOnce { inner: local, was_late: Mutex::new(false) });
        let client = TxnClient::new(TxnClientConfig {
            sender: Arc::clone(&sender) as _,
            clock,
            node_id: NodeId(1),
            seed: 7,
            limits: crate::Limits::default(),
        });
        let mut txn = client.begin(TxnOptions::default());
        txn.set_deadline(Timestamp::new(60_000_000_000, 0));
        for name in &keys {
            txn.put(key(name), "new".into()).unwrap();
        }
        if flush {
            txn.flush().await.unwrap();
        }
        let committed = txn.commit().await;
        assert!(*sender.was_late.lock(), "{keys:?}");
        // A staging across ranges may have succeeded in some of them, so it is not resent.
        if !flush && keys.len() > 1 {
            assert!(matches!(committed, Err(TxnError::Deadline { .. })), "{committed:?}");
            continue;
        }
        committed.unwrap();
        let mut reader = client.begin(TxnOptions::default());
        for name in keys {
            assert_eq!(
                text(reader.read(vec![get(name)], ReadOptions::default()).await.unwrap().remove(0)),
                Some("new".to_owned())
            );
        }
    }
}

/// A sender that loses the response to each write.
struct LosesWriteResponses(LocalSender);

impl Sender for LosesWriteResponses {
    fn send(
        &self,
        batch: BatchRequest,
    ) -> BoxFuture<'_, Result<crdb_proto::kv::BatchResponse, SendError>> {
        let writes = batch.requests.iter().any(|it| matches!(it.kind, Some(request::Kind::Put(_))));
        Box::pin(async move {
            let response = self.0.send(batch).await;
            if writes { Err(SendError::Ambiguous { message: "lost".to_owned() }) } else { response }
        })
    }
}

#[tokio::test]
async fn a_lost_write_restarts_its_transaction() {
    let world = world();
    let client = TxnClient::new(TxnClientConfig {
        sender: Arc::new(LosesWriteResponses(world.local.clone())),
        clock: world.local.clock().clone(),
        node_id: NodeId(1),
        seed: 9,
        limits: crate::Limits::default(),
    });
    let mut txn = client.begin(TxnOptions::default());
    txn.put(key("a"), "new".into()).unwrap();
    let error = txn.flush().await.unwrap_err();
    assert!(matches!(error, TxnError::Retry { .. }) && !error.may_continue(), "{error}");
    txn.rollback().await;
    assert_eq!(world.read("a").await, None);
}

/// A sender that loses the first batch that resolves intents.
struct LosesResolution(LocalSender, Mutex<bool>);

impl Sender for LosesResolution {
    fn send(
        &self,
        batch: BatchRequest,
    ) -> BoxFuture<'_, Result<crdb_proto::kv::BatchResponse, SendError>> {
        let resolves = matches!(batch.requests[0].kind, Some(request::Kind::ResolveIntent(_)));
        if resolves && !std::mem::replace(&mut *self.1.lock(), true) {
            return Box::pin(async { Err(SendError::Ambiguous { message: "lost".to_owned() }) });
        }
        self.0.send(batch)
    }
}

#[tokio::test]
async fn a_rollback_frees_its_keys_although_a_batch_of_it_is_lost() {
    let (_wall, local, other) = cluster();
    let client = TxnClient::new(TxnClientConfig {
        sender: Arc::new(LosesResolution(local.clone(), Mutex::new(false))),
        clock: local.clock().clone(),
        node_id: NodeId(1),
        seed: 8,
        limits: crate::Limits::default(),
    });
    let mut txn = client.begin(TxnOptions::default());
    txn.put(key("a"), "new".into()).unwrap();
    txn.flush().await.unwrap();
    txn.rollback().await;
    // The clock stands still, so a leftover intent would never expire.
    let mut writer = other.begin(TxnOptions::default());
    writer.put(key("a"), "newer".into()).unwrap();
    tokio::time::timeout(Timeout::Short.duration(), writer.commit()).await.unwrap().unwrap();
}
