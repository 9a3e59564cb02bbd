//! Tests of transactions that reach the limits of the gateway and the range. Most limits are set so
//! low that a few short writes reach them.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicUsize, Ordering};

use futures::future::BoxFuture;
use parking_lot::Mutex;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::*;
use crate::{Limits, SendError, Sender};

/// A sender that passes `left` batches. It then fails all further ones, or splits the range at
/// `split` and continues.
struct StoppingSender {
    inner: LocalSender,
    left: AtomicUsize,
    split: Mutex<Option<&'static str>>,
}

impl Sender for StoppingSender {
    fn send(
        &self,
        batch: BatchRequest,
    ) -> BoxFuture<'_, Result<crdb_proto::kv::BatchResponse, SendError>> {
        Box::pin(async move {
            let left = self.left.load(Ordering::Relaxed);
            if left == 0
                && let Some(at) = self.split.lock().take()
            {
                split(&self.inner, at, 60);
                self.left.store(usize::MAX, Ordering::Relaxed);
            } else if left == 0 {
                // Simulate a crashed gateway.
                return Err(SendError::Unavailable { message: "stopped".to_owned() });
            }
            self.left.fetch_sub(1, Ordering::Relaxed);
            self.inner.send(batch).await
        })
    }
}

struct Bounded {
    wall: Arc<ManualClock>,
    local: LocalSender,
    gateway: Arc<StoppingSender>,
    client: TxnClient,
    /// The client of another node, with the default limits.
    other: TxnClient,
}

/// Creates two ranges and a gateway with the given limits.
fn bounded(storage: crdb_storage::Limits, limits: Limits) -> Bounded {
    let wall = Arc::new(ManualClock::new(1_000_000_000));
    let clock = Clock::new(Arc::clone(&wall) as _, Duration::from_millis(500));
    let local = LocalSender::with_limits(clock.clone(), storage, limits);
    split(&local, "k5", 50);
    let left = AtomicUsize::new(usize::MAX);
    let gateway = Arc::new(StoppingSender { inner: local.clone(), left, split: Mutex::default() });
    let client = TxnClient::new(TxnClientConfig {
        sender: Arc::clone(&gateway) as _,
        clock: clock.clone(),
        node_id: NodeId(1),
        seed: 7,
        limits,
    });
    let other = TxnClient::new(TxnClientConfig {
        sender: Arc::new(local.clone()),
        clock,
        node_id: NodeId(1),
        seed: 8,
        limits: Limits::default(),
    });
    Bounded { wall, local, gateway, client, other }
}

type Rows = BTreeMap<String, String>;

/// Reads all rows in a new transaction.
async fn all(client: &TxnClient) -> Rows {
    let mut txn = client.begin(TxnOptions::default());
    contents(&mut txn).await.unwrap()
}

async fn contents(txn: &mut Txn) -> Result<Rows, TxnError> {
    let read = txn.read(vec![scan(ScanRequest::default())], ReadOptions::default()).await?;
    match read.into_iter().next().unwrap().kind.unwrap() {
        response::Kind::Scan(scan) => {
            assert_eq!(scan.resume, None);
            let text = |bytes: &[u8]| String::from_utf8(bytes.to_vec()).unwrap();
            Ok(scan.rows.iter().map(|row| (text(&row.key[1..]), text(&row.value))).collect())
        }
        other => panic!("not a scan: {other:?}"),
    }
}

async fn put(txn: &mut Txn, name: &str, value: &str) -> Result<(), TxnError> {
    match txn.put(key(name), value.to_owned().into()) {
        Err(TxnError::BufferFull) => {
            txn.flush().await?;
            txn.put(key(name), value.to_owned().into())
        }
        outcome => outcome,
    }
}

/// Returns limits under which a range resolves only part of each request, a case that can lose
/// rows.
fn parts() -> (crdb_storage::Limits, Limits) {
    let storage = crdb_storage::Limits { resolve_bytes: 300, ..crdb_storage::Limits::default() };
    let limits = Limits { buffer_bytes: 500, cleanup_requests: 7, ..Limits::default() };
    (storage, limits)
}

#[tokio::test]
async fn a_large_commit_is_atomic_wherever_its_cleanup_stops() {
    let (storage, limits) = parts();
    let expected: Rows = (0..40).map(|n| (format!("k{n:02}"), "x".repeat(n))).collect();
    let mut steps = 0;
    loop {
        let world = bounded(storage, limits);
        let mut txn = world.client.begin(TxnOptions::default());
        for (name, value) in &expected {
            put(&mut txn, name, value).await.unwrap();
        }
        txn.flush().await.unwrap();
        // The commit is one batch. There is no background worker, so the cleanup follows inline.
        world.gateway.left.store(1 + steps, Ordering::Relaxed);
        txn.commit().await.unwrap();
        let stopped = world.gateway.left.load(Ordering::Relaxed) == 0;
        world.wall.advance(Duration::from_secs(10));
        assert_eq!(all(&world.other).await, expected, "after {steps} steps");
        if !stopped {
            break;
        }
        steps += 1;
    }
    assert!(steps > 5, "the clean-up took {steps} batches: no bound was reached");
}

#[tokio::test]
async fn a_large_commit_is_atomic_whenever_its_range_splits() {
    let (storage, limits) = parts();
    let expected: Rows = (0..40).map(|n| (format!("k{n:02}"), "x".repeat(n))).collect();
    for steps in 0..30 {
        let world = bounded(storage, limits);
        // The split can happen during a flush, the commit or the cleanup.
        *world.gateway.split.lock() = Some("k17");
        world.gateway.left.store(steps, Ordering::Relaxed);
        let mut txn = world.client.begin(TxnOptions::default());
        for (name, value) in &expected {
            put(&mut txn, name, value).await.unwrap();
        }
        txn.commit().await.unwrap();
        assert_eq!(all(&world.other).await, expected, "split after {steps} steps");
    }
}

#[tokio::test]
async fn a_large_rollback_is_atomic_wherever_its_cleanup_stops() {
    let (storage, limits) = parts();
    let mut steps = 0;
    loop {
        let world = bounded(storage, limits);
        let mut txn = world.client.begin(TxnOptions::default());
        for n in 0..40 {
            put(&mut txn, &format!("k{n:02}"), "value").await.unwrap();
        }
        txn.flush().await.unwrap();
        world.gateway.left.store(steps, Ordering::Relaxed);
        txn.rollback().await;
        let stopped = world.gateway.left.load(Ordering::Relaxed) == 0;
        world.wall.advance(Duration::from_secs(10));
        assert_eq!(all(&world.other).await, Rows::new(), "after {steps} steps");
        if !stopped {
            break;
        }
        steps += 1;
    }
    assert!(steps > 5, "the clean-up took {steps} batches: no bound was reached");
}

#[tokio::test]
async fn many_flushed_writes_roll_back_to_a_savepoint() {
    let (storage, limits) = parts();
    let world = bounded(storage, limits);
    let mut txn = world.client.begin(TxnOptions::default());
    let expected: Rows = (0..30).map(|n| (format!("k{n:02}"), "first".to_owned())).collect();
    for (name, value) in &expected {
        put(&mut txn, name, value).await.unwrap();
    }
    txn.flush().await.unwrap();
    let savepoint = txn.savepoint();
    for n in 10..60 {
        put(&mut txn, &format!("k{n:02}"), "second").await.unwrap();
    }
    txn.flush().await.unwrap();
    txn.rollback_to(savepoint).await.unwrap();
    assert_eq!(contents(&mut txn).await.unwrap(), expected);
    txn.commit().await.unwrap();
    assert_eq!(all(&world.other).await, expected);
}

/// Overwritten intents count towards the command size, so small writes over many large ones need
/// several commands.
#[tokio::test]
async fn overwriting_large_intents_is_split_into_several_commands() {
    for (flushed, upserted) in [(false, false), (true, false), (false, true)] {
        let storage = crdb_storage::Limits { command_bytes: 10_000, ..parts().0 };
        let limits = Limits { buffer_bytes: 4_000, flush_bytes: 4_000, ..Limits::default() };
        let world = bounded(storage, limits);
        let mut txn = world.client.begin(TxnOptions::default());
        for n in 0..40 {
            put(&mut txn, &format!("k{n:02}"), &"x".repeat(1_000)).await.unwrap();
        }
        txn.flush().await.unwrap();
        for n in 0..40 {
            if upserted {
                put(&mut txn, &format!("k{n:02}"), "small").await.unwrap();
            } else {
                txn.delete(key(&format!("k{n:02}"))).unwrap();
            }
        }
        if flushed {
            txn.flush().await.unwrap();
        }
        txn.commit().await.unwrap();
        let left = all(&world.other).await;
        assert_eq!(left.len(), if upserted { 40 } else { 0 });
        assert!(left.values().all(|value| value == "small"), "{left:?}");
    }
}

#[tokio::test]
async fn a_read_over_a_large_footprint_finds_that_the_transaction_was_aborted() {
    let (storage, _) = parts();
    let limits = Limits { footprint_bytes: 1, buffer_bytes: 100, ..Limits::default() };
    let world = bounded(storage, limits);
    let mut txn = world.client.begin(TxnOptions::default());
    for n in 0..20 {
        put(&mut txn, &format!("k{n:02}"), "value").await.unwrap();
    }
    txn.flush().await.unwrap();
    assert_eq!(contents(&mut txn).await.unwrap().len(), 20);
    // The transaction expires, and a blocked reader removes its intents.
    world.wall.advance(Duration::from_secs(10));
    assert_eq!(all(&world.other).await, Rows::new());
    let error = contents(&mut txn).await.unwrap_err();
    assert!(matches!(error, TxnError::Retry { cause: RetryCause::Aborted(_) }), "{error:?}");
    let error = value(&mut txn, "k07").await.unwrap_err();
    assert!(matches!(error, TxnError::Retry { cause: RetryCause::Aborted(_) }), "{error:?}");
}

#[tokio::test]
async fn a_commit_with_too_many_in_flight_writes_flushes_first() {
    let limits = Limits { in_flight_keys: 5, one_phase_bytes: 1 << 20, ..Limits::default() };
    let world = bounded(crdb_storage::Limits::default(), limits);
    for (keys, info) in [(4, (CommitKind::Parallel, 1)), (40, (CommitKind::Parallel, 1))] {
        let mut txn = world.client.begin(TxnOptions::default());
        for n in 0..keys {
            put(&mut txn, &format!("k{}{n:02}", n % 10 * 3 % 10), "value").await.unwrap();
        }
        let flushes = world.client.counts().flushes;
        let done = txn.commit().await.unwrap();
        assert_eq!((done.kind, done.rounds), info);
        assert_eq!(world.client.counts().flushes > flushes, keys > 5);
    }
}

#[tokio::test]
async fn a_commit_after_a_large_read_validates_in_pages_and_misses_no_change() {
    let storage = crdb_storage::Limits { scan_keys: 3, ..crdb_storage::Limits::default() };
    let limits = Limits { one_phase_bytes: 1_000, ..Limits::default() };
    let names: Vec<String> = (0..20).map(|n| format!("k{:02}", n * 5)).collect();
    // Change each row in turn, then a key between two rows, then nothing.
    for changed in names.iter().map(|name| Some(name.as_str())).chain([Some("k93"), None]) {
        let world = bounded(storage, limits);
        let mut other = world.other.begin(TxnOptions::default());
        for name in &names {
            put(&mut other, name, "old").await.unwrap();
        }
        other.commit().await.unwrap();
        let mut txn = world.client.begin(TxnOptions::default());
        assert_eq!(contents(&mut txn).await.unwrap().len(), names.len());
        put(&mut txn, "k01", "sum").await.unwrap();
        world.wall.advance(Duration::from_millis(1));
        // This read pushes the transaction's write, which forces a validation.
        let mut other = world.other.begin(TxnOptions::default());
        assert_eq!(value(&mut other, "k01").await.unwrap(), None);
        if let Some(name) = changed {
            put(&mut other, name, "new").await.unwrap();
        }
        other.commit().await.unwrap();
        world.wall.advance(Duration::from_millis(1));
        assert_eq!(value(&mut world.other.begin(TxnOptions::default()), "k01").await, Ok(None));
        match (txn.commit().await, changed) {
            (Ok(info), None) => assert_eq!(info.kind, CommitKind::Parallel),
            (Err(TxnError::Retry { cause: RetryCause::Serializable }), Some(_)) => {}
            (outcome, _) => panic!("with {changed:?} changed: {outcome:?}"),
        }
    }
}

/// The expected rows of a transaction and of each of its savepoints.
struct Model {
    rows: Rows,
    savepoints: Vec<(SavepointId, Rows)>,
}

/// Runs one transaction of random steps and checks its reads against the model. Updates `committed`
/// if it commits.
async fn random_txn(rng: &mut StdRng, world: &Bounded, committed: &mut Rows) {
    let isolation = match rng.random_bool(0.5) {
        true => crdb_proto::kv::Isolation::Serializable,
        false => crdb_proto::kv::Isolation::ReadCommitted,
    };
    let mut txn = world.client.begin(TxnOptions { isolation, ..TxnOptions::default() });
    let mut model = Model { rows: committed.clone(), savepoints: Vec::new() };
    for _ in 0..rng.random_range(1..30) {
        let name = format!("k{:02}", rng.random_range(0..60));
        match rng.random_range(0..10) {
            0..5 => {
                let value = "v".repeat(rng.random_range(0..40)) + &name;
                put(&mut txn, &name, &value).await.unwrap();
                model.rows.insert(name, value);
            }
            5 => {
                if let Err(TxnError::BufferFull) = txn.delete(key(&name)) {
                    txn.flush().await.unwrap();
                    txn.delete(key(&name)).unwrap();
                }
                model.rows.remove(&name);
            }
            6 => {
                let savepoint = txn.savepoint();
                model.savepoints.push((savepoint, model.rows.clone()));
            }
            7 if !model.savepoints.is_empty() => {
                let at = rng.random_range(0..model.savepoints.len());
                model.savepoints.truncate(at + 1);
                let (savepoint, rows) = model.savepoints.last().unwrap();
                txn.rollback_to(*savepoint).await.unwrap();
                model.rows = rows.clone();
            }
            7 => txn.flush().await.unwrap(),
            8 => assert_eq!(value(&mut txn, &name).await.unwrap(), model.rows.get(&name).cloned()),
            _ => {
                txn.begin_statement();
                assert_eq!(paged(&mut txn, rng).await, model.rows);
            }
        }
    }
    if rng.random_bool(0.8) {
        txn.commit().await.unwrap();
        *committed = model.rows;
    } else {
        txn.rollback().await;
    }
}

/// Reads all rows by scans with random limits and a random direction.
async fn paged(txn: &mut Txn, rng: &mut StdRng) -> Rows {
    let mut rows = Rows::new();
    let (mut start, mut end) = (key("a"), key("z"));
    let reverse = rng.random_bool(0.3);
    loop {
        let page = ScanRequest {
            start: start.clone(),
            end: end.clone(),
            max_rows: rng.random_range(0..4),
            max_bytes: rng.random_range(0..3) * 50,
            reverse,
            ..ScanRequest::default()
        };
        let request = Request { kind: Some(request::Kind::Scan(page)) };
        let read = txn.read(vec![request], ReadOptions::default()).await.unwrap();
        let Some(response::Kind::Scan(page)) = read.into_iter().next().unwrap().kind else {
            panic!("not a scan")
        };
        for row in page.rows {
            let text = |bytes: &[u8]| String::from_utf8(bytes.to_vec()).unwrap();
            rows.insert(text(&row.key[1..]), text(&row.value));
        }
        let Some(rest) = page.resume else { return rows };
        (start, end) = (rest.start, rest.end);
    }
}

#[tokio::test]
async fn under_random_limits_transactions_are_atomic_and_read_their_writes() {
    let first_seed = crdb_testkit::seed();
    for seed in (0..60).map(|run| first_seed.wrapping_add(run)) {
        let mut rng = StdRng::seed_from_u64(seed);
        let mut below = |number: u64| rng.random_range(0..number);
        let storage = crdb_storage::Limits::draw(&mut below);
        let limits = Limits::draw(&mut below);
        println!("seed {seed}: storage {}; kv {}", storage.changed(), limits.changed());
        let world = bounded(storage, limits);
        let mut committed = Rows::new();
        for _ in 0..8 {
            random_txn(&mut rng, &world, &mut committed).await;
            assert_eq!(all(&world.other).await, committed);
        }
        drop(world.local);
    }
}

/// A sender with slow validations. During each one, another transaction reads the written key at
/// the current time.
struct SlowRefresh {
    inner: LocalSender,
    wall: Arc<ManualClock>,
    other: TxnClient,
}

impl Sender for SlowRefresh {
    fn send(
        &self,
        batch: BatchRequest,
    ) -> BoxFuture<'_, Result<crdb_proto::kv::BatchResponse, SendError>> {
        Box::pin(async move {
            let is_validation =
                |request: &Request| matches!(request.kind, Some(request::Kind::Validate(_)));
            let validates = batch.requests.iter().all(is_validation);
            let answer = self.inner.send(batch).await;
            if validates {
                self.wall.advance(Duration::from_millis(600));
                // The read fails if the intent is already written.
                drop(
                    self.other.begin(TxnOptions::default()).read(vec![get("k01")], nowait()).await,
                );
            }
            answer
        })
    }
}

#[tokio::test]
async fn a_commit_whose_refresh_takes_long_is_not_pushed_again_and_again() {
    let world = bounded(crdb_storage::Limits::default(), Limits::default());
    let (inner, wall) = (world.local.clone(), Arc::clone(&world.wall));
    let sender = SlowRefresh { inner, wall, other: world.other.clone() };
    let client = TxnClient::new(TxnClientConfig {
        sender: Arc::new(sender),
        clock: world.local.clock().clone(),
        node_id: NodeId(1),
        seed: 9,
        limits: Limits::default(),
    });
    let mut txn = client.begin(TxnOptions::default());
    assert_eq!(contents(&mut txn).await.unwrap(), Rows::new());
    put(&mut txn, "k00", "laid before").await.unwrap();
    txn.flush().await.unwrap();
    put(&mut txn, "k01", "with the commit").await.unwrap();
    put(&mut txn, "k99", "in another range").await.unwrap();
    world.wall.advance(Duration::from_secs(1));
    assert_eq!(value(&mut world.other.begin(TxnOptions::default()), "k01").await.unwrap(), None);
    let info = txn.commit().await.unwrap();
    assert_eq!(info.kind, CommitKind::Parallel);
    assert_eq!(all(&world.other).await.len(), 3);
}

#[tokio::test]
async fn gets_that_find_more_than_their_budget_fail_and_the_transaction_goes_on() {
    // Each range answers one key at a time.
    let storage = crdb_storage::Limits { response_bytes: 1, ..crdb_storage::Limits::default() };
    let world = bounded(storage, Limits::default());
    for n in 0..10 {
        set(&world.other, &format!("k{n}"), "0123456789").await;
    }
    let read = async |txn: &mut Txn, request: fn(&str) -> Request, names: &str, budget_bytes| {
        let options = ReadOptions { budget_bytes, ..ReadOptions::default() };
        let read = txn.read(names.split(' ').map(request).collect(), options).await;
        read.map(|responses| responses.into_iter().filter_map(text).count())
    };
    for request in [get, lock] {
        let mut txn = world.client.begin(TxnOptions::default());
        for names in ["k0 k1 k2 k3 k4", "k9 k0 k8 k1 k7"] {
            let error = read(&mut txn, request, names, 25).await.unwrap_err();
            assert_eq!(error, TxnError::OverBudget { largest: 10 }, "{names}");
            assert_eq!(read(&mut txn, request, names, 40).await, Ok(5), "{names}");
            assert_eq!(read(&mut txn, request, names, 0).await, Ok(5), "{names}");
        }
        assert_eq!(read(&mut txn, request, "k0 k00 k01 k99", 1).await, Ok(1));
        txn.rollback().await;
    }
}

#[tokio::test]
async fn locks_of_gets_that_were_over_their_budget_end_with_the_transaction() {
    let storage = crdb_storage::Limits { response_bytes: 1, ..crdb_storage::Limits::default() };
    let world = bounded(storage, Limits::default());
    let names = ["k0", "k1", "k7", "k8"];
    for name in names {
        set(&world.other, name, "old").await;
    }
    let mut txn = world.client.begin(TxnOptions::default());
    let options = ReadOptions { budget_bytes: 1, ..ReadOptions::default() };
    txn.read(names.map(lock).to_vec(), options).await.unwrap_err();
    put(&mut txn, "k2", "new").await.unwrap();
    txn.commit().await.unwrap();
    let mut next = world.other.begin(TxnOptions::default());
    next.read(names.map(lock).to_vec(), nowait()).await.unwrap();
}
