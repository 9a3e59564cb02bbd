//! Advisory locks, which hold across the cluster.
//!
//! A lock is an intent that deletes an absent key. It is replicated, so it survives a lease change,
//! and it expires with its transaction if the node dies. An exclusive lock of a transaction that
//! may write is that transaction's own intent. Every other lock has a KV transaction of its own.
//!
//! ```text
//! exclusive   write <key>            then wait until there is no <key>/<holder>
//! shared      write <key>/<holder>   then check that there is no <key>; if there is, undo and wait
//! ```
//!
//! Invariants:
//! 1. Each side writes before it reads, so of two conflicting requests at least one sees the other.
//! 2. A statement that releases a lock, or fails to take one, returns only once the intent is gone.
//! 3. No transaction of a session commits after one of its locks has expired or was released.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use crdb_keys::hlc::Clock;
use crdb_keys::{Key, Span, Timestamp, encoding as prim, layout};
use crdb_kv::contention::ADVISORY_LOCKS;
use crdb_kv::{PendingReleases, ReadOptions, Txn, TxnDeadline, TxnError, TxnOptions};
use crdb_proto::kv::{Isolation, LockStrength, WaitPolicy, response};
use crdb_proto::peer::AdvisoryLock;
use crdb_sql_plan::physical::AdvisoryMode;
use crdb_value::{Result, SqlError, SqlState};
use futures::future::{BoxFuture, join_all};
use parking_lot::Mutex;

use crate::kv::{Batch, txn_error};
use crate::node::NodeRuntime;
use crate::timer::Timer;

/// The most exclusive locks of one transaction that are listed. Their number has no other limit.
const LISTED_TRANSACTION_LOCKS: usize = 4096;

/// A request for a lock.
#[derive(Clone)]
pub struct LockRequest {
    pub key: Key,
    pub mode: AdvisoryMode,
    /// Whether to wait for other holders.
    pub waits: bool,
    /// The session's `lock_timeout`, or zero for none.
    pub timeout: Duration,
}

/// The advisory locks of one session.
#[derive(Default)]
pub struct AdvisoryLocks(Mutex<State>);

#[derive(Default)]
struct State {
    /// The locks with a KV transaction of their own, by key and by whether they are shared.
    held: BTreeMap<(Key, bool), HeldLock>,
    /// The keys on which the session's transaction may have an exclusive lock, each with the
    /// number of savepoints that precede it, or `None` after a rollback to one of those.
    in_transaction: BTreeMap<Key, Option<usize>>,
    /// The request that the session waits for.
    awaited: Weak<LockRequest>,
    /// The number of savepoints of the session's transaction.
    savepoints: usize,
    /// The releases of the KV transactions that have tried to lock during the session's
    /// transaction. A cancelled statement drops those without waiting.
    releases: Option<PendingReleases>,
    /// The node's clock and timer, from the first lock in `held` on.
    time: Option<(Clock, Arc<dyn Timer>)>,
    /// The limit `advisory_unlocked_deadline`, set together with `time`.
    unlocked_deadline: Duration,
    /// The wall time until which a commit under these locks may still take effect.
    unknown_commit_nanos: u64,
}

impl State {
    /// Returns the wait for a commit with an unknown outcome, if a release needs one.
    fn release_delay(&self) -> Option<BoxFuture<'static, ()>> {
        let (clock, timer) = self.time.as_ref()?;
        let nanos = self.unknown_commit_nanos.saturating_sub(clock.wall_nanos());
        (nanos > 0 && self.held.values().any(HeldLock::is_unused))
            .then(|| timer.sleep(Duration::from_nanos(nanos)))
    }

    fn add_own_intent(&mut self, key: &Key) {
        self.in_transaction.entry(key.clone()).or_default().get_or_insert(self.savepoints);
    }

    fn remove_if(&mut self, condition: impl Fn(&HeldLock) -> bool) -> Vec<HeldLock> {
        let keys: Vec<_> =
            self.held.iter().filter(|(_, it)| condition(it)).map(|(key, _)| key.clone()).collect();
        keys.iter().filter_map(|key| self.held.remove(key)).collect()
    }
}

struct HeldLock {
    txn: Txn,
    /// The key of the intent.
    intent: Key,
    /// The number of unlock calls that release it.
    count: u64,
    /// If the session's transaction holds it too, the number of savepoints that precede that.
    savepoints: Option<usize>,
}

impl HeldLock {
    fn is_unused(&self) -> bool {
        self.count == 0 && self.savepoints.is_none()
    }

    fn add(&mut self, mode: AdvisoryMode, savepoints: usize) {
        self.count += u64::from(!mode.transactional);
        self.savepoints = self.savepoints.or(mode.transactional.then_some(savepoints));
    }
}

impl LockRequest {
    /// Reads under a lock. Returns false if that would have to wait and `waits` is false.
    async fn lock(
        &self,
        txn: &mut Txn,
        batch: Batch,
        waits: bool,
    ) -> std::result::Result<bool, TxnError> {
        let wait_policy = if waits { WaitPolicy::WaitBlock } else { WaitPolicy::WaitError };
        let options =
            ReadOptions { wait_policy, lock_timeout: self.timeout, ..ReadOptions::default() };
        match txn.read(batch.into_requests(), options).await {
            Err(TxnError::LockConflict { timed_out: false, .. }) => Ok(false),
            read => read.map(|_| true),
        }
    }

    /// Takes the exclusive lock in `txn`. `own_share` is the session's own shared lock, if it has
    /// one.
    async fn lock_exclusive(
        &self,
        txn: &mut Txn,
        own_share: Option<&Key>,
    ) -> std::result::Result<bool, TxnError> {
        let mut batch = Batch::new();
        batch.get_locked(self.key.clone(), LockStrength::LockExclusive, true);
        if !self.lock(txn, batch, self.waits).await? {
            return Ok(false);
        }
        write_intent(txn, &self.key).await?;
        let holders = Span::new(prim::next_key(&self.key), layout::prefix_span(&self.key).end);
        let spans = match own_share {
            None => vec![holders],
            Some(own) => vec![
                Span::new(holders.start, own.clone()),
                Span::new(prim::next_key(own), holders.end),
            ],
        };
        let mut batch = Batch::new();
        spans
            .iter()
            .for_each(|span| batch.scan_locked(span, 0, 0, false, LockStrength::LockExclusive));
        self.lock(txn, batch, self.waits).await
    }

    /// Whether nobody has the exclusive lock. With `waits`, waits for that.
    async fn is_free(
        &self,
        node: &NodeRuntime,
        waits: bool,
    ) -> std::result::Result<bool, TxnError> {
        let mut probe = begin(node);
        let mut batch = Batch::new();
        batch.get_locked(self.key.clone(), LockStrength::LockShared, false);
        let free = self.lock(&mut probe, batch, waits).await;
        probe.rollback().await;
        free
    }
}

fn begin(node: &NodeRuntime) -> Txn {
    node.txns.begin(TxnOptions { isolation: Isolation::ReadCommitted, ..TxnOptions::default() })
}

async fn has_intent(txn: &mut Txn, key: &Key) -> std::result::Result<bool, TxnError> {
    let mut batch = Batch::new();
    batch.get(key.clone());
    let options = ReadOptions { wait_policy: WaitPolicy::WaitSkip, ..ReadOptions::default() };
    let response = txn.read(batch.into_requests(), options).await?.pop().and_then(|it| it.kind);
    Ok(matches!(response, Some(response::Kind::Get(get)) if get.own_intent))
}

/// Writes an intent that deletes an absent key.
pub async fn write_intent(txn: &mut Txn, key: &Key) -> std::result::Result<(), TxnError> {
    if txn.delete(key.clone()) == Err(TxnError::BufferFull) {
        txn.flush().await?;
        txn.delete(key.clone())?;
    }
    txn.flush().await
}

impl AdvisoryLocks {
    /// Takes a lock, and returns false if it is held by others and the request does not wait. `own`
    /// is the session's transaction.
    pub async fn lock(
        &self,
        node: &NodeRuntime,
        own: &mut Txn,
        request: &LockRequest,
    ) -> Result<bool> {
        let request = Arc::new(request.clone());
        self.0.lock().awaited = Arc::downgrade(&request);
        self.acquire(node, own, &request).await
    }

    /// Lists the locks that the session holds or waits for.
    pub fn list(&self) -> Vec<AdvisoryLock> {
        let state = self.0.lock();
        let lock = |key: &Key, shared, granted| AdvisoryLock { key: key.clone(), shared, granted };
        let held = state.held.iter().filter(|(_, it)| !it.is_unused() && !it.txn.is_aborted());
        let mut locks = Vec::from_iter(held.map(|((key, shared), _)| lock(key, *shared, true)));
        let own = state.in_transaction.iter().filter(|(_, savepoints)| savepoints.is_some());
        locks.extend(own.take(LISTED_TRANSACTION_LOCKS).map(|(key, _)| lock(key, false, true)));
        let awaited = state.awaited.upgrade().filter(|request| {
            let is_held =
                |it: &AdvisoryLock| it.key == request.key && it.shared == request.mode.shared;
            request.waits && !locks.iter().any(is_held)
        });
        locks.extend(awaited.map(|it| lock(&it.key, it.mode.shared, false)));
        locks
    }

    async fn acquire(
        &self,
        node: &NodeRuntime,
        own: &mut Txn,
        request: &LockRequest,
    ) -> Result<bool> {
        let LockRequest { key, mode, .. } = request;
        let (other, in_transaction, releases) = {
            let state = &mut *self.0.lock();
            if let Some(held) = state.held.get_mut(&(key.clone(), mode.shared)) {
                held.add(*mode, state.savepoints);
                return Ok(true);
            }
            if state.held.len() >= node.limits.advisory_locks {
                let message = format!(
                    "a session can hold at most {} advisory locks",
                    node.limits.advisory_locks
                );
                return Err(SqlError::new(SqlState::PROGRAM_LIMIT, message));
            }
            let other =
                state.held.get(&(key.clone(), !mode.shared)).map(|held| held.intent.clone());
            let releases = state.releases.get_or_insert_default().clone();
            (other, state.in_transaction.contains_key(key), releases)
        };
        let span = layout::table_span(ADVISORY_LOCKS);
        if mode.transactional && !mode.shared && !own.options().read_only {
            own.track_release(span, &releases);
            let before = own.savepoint();
            let locked = request.lock_exclusive(own, other.as_ref()).await.map_err(txn_error)?;
            if locked {
                self.0.lock().add_own_intent(key);
            } else {
                own.rollback_to(before).await.map_err(txn_error)?;
                own.unlock_since(before).await;
            }
            own.release(before);
            return Ok(locked);
        }
        // A rollback to a savepoint may have released the lock.
        let in_transaction = in_transaction && has_intent(own, key).await.map_err(txn_error)?;
        if in_transaction && !mode.shared {
            return Err(SqlError::unsupported(
                "an exclusive advisory lock of a session on a key that its transaction has locked",
            )
            .with_hint("Take the lock of the session first."));
        }
        loop {
            let mut txn = begin(node);
            txn.track_release(span.clone(), &releases);
            let taken = match mode.shared {
                true => {
                    lock_shared(node, &mut txn, request, other.is_some() || in_transaction).await
                }
                false => request
                    .lock_exclusive(&mut txn, other.as_ref())
                    .await
                    .map(|it| it.then(|| key.clone())),
            };
            if let Ok(Some(intent)) = taken {
                txn.release_snapshot();
                // Locks that are released together need not each wait for all others.
                txn.track_release(span, &PendingReleases::default());
                let mut held = HeldLock { txn, intent, count: 0, savepoints: None };
                let mut state = self.0.lock();
                held.add(*mode, state.savepoints);
                state.time.get_or_insert_with(|| (node.clock.clone(), Arc::clone(&node.timer)));
                state.unlocked_deadline = node.limits.advisory_unlocked_deadline;
                state.held.insert((key.clone(), mode.shared), held);
                return Ok(true);
            }
            txn.rollback().await;
            let waited = match taken {
                Ok(_) if !request.waits => return Ok(false),
                Ok(_) => request.is_free(node, true).await.map(drop),
                Err(error) => Err(error),
            };
            match waited {
                Ok(()) | Err(TxnError::Retry { .. }) => {}
                Err(error) => return Err(txn_error(error)),
            }
        }
    }

    /// Whether the session's transaction may hold a lock as an intent of its own.
    pub fn has_own_intent(&self) -> bool {
        !self.0.lock().in_transaction.is_empty()
    }

    /// Undoes one acquisition of a session's lock. Returns false if there was none.
    pub async fn unlock(&self, key: Key, shared: bool) -> bool {
        let found = {
            let mut state = self.0.lock();
            let held = state.held.get_mut(&(key, shared)).filter(|held| held.count > 0);
            held.map(|held| held.count -= 1).is_some()
        };
        self.release_unused().await;
        found
    }

    /// Releases all locks of the session, but not those of its transaction.
    pub async fn unlock_all(&self) {
        self.0.lock().held.values_mut().for_each(|held| held.count = 0);
        self.release_unused().await;
    }

    /// Records the number of savepoints, after one was added or released.
    pub fn set_savepoints(&self, count: usize) {
        let mut state = self.0.lock();
        state.savepoints = count;
        for held in state.held.values_mut() {
            held.savepoints = held.savepoints.map(|before| before.min(count));
        }
        for before in state.in_transaction.values_mut().flatten() {
            *before = count.min(*before);
        }
    }

    /// Gives up the transaction's locks that follow the savepoint at position `at`, and returns
    /// whether there were any. [`Self::release_unused`] releases them.
    pub fn roll_back_to(&self, at: usize) -> bool {
        let mut state = self.0.lock();
        state.savepoints = at + 1;
        for savepoints in state.in_transaction.values_mut() {
            savepoints.take_if(|before| *before > at);
        }
        let held = state.held.values_mut();
        held.filter_map(|held| held.savepoints.take_if(|before| *before > at)).count() > 0
    }

    /// Releases the locks of a transaction that has ended.
    pub async fn end_transaction(&self) {
        {
            let mut state = self.0.lock();
            state.in_transaction.clear();
            state.savepoints = 0;
            if state.held.is_empty() && state.releases.is_none() {
                return;
            }
            state.held.values_mut().for_each(|held| held.savepoints = None);
        }
        Box::pin(self.release_unused()).await;
        self.0.lock().releases = None;
    }

    /// Releases the locks that neither the session nor its transaction holds any more.
    pub async fn release_unused(&self) {
        let delay = self.0.lock().release_delay();
        if let Some(delay) = delay {
            delay.await;
        }
        let mut unused = self.0.lock().remove_if(HeldLock::is_unused);
        join_all(Vec::from_iter(unused.iter_mut().map(|held| held.txn.rollback()))).await;
        let releases = self.0.lock().releases.clone();
        if let Some(releases) = releases {
            releases.wait().await;
        }
    }

    /// Whether any lock has a KV transaction of its own.
    pub fn has_any(&self) -> bool {
        !self.0.lock().held.is_empty()
    }

    /// Keeps `txn` from committing after the expiration of a lock.
    pub fn bind(self: &Arc<Self>, txn: &mut Txn) {
        if self.has_any() {
            txn.bind_deadline(Arc::clone(self) as _);
        }
    }

    /// Renews the locks that expire before `at`. After a pause or a partition, a statement can run
    /// before the next periodic heartbeat does.
    pub async fn renew(&self, at: Timestamp) {
        let renewals: Vec<_> = {
            let state = self.0.lock();
            let overdue = state.held.values().filter(|it| it.txn.expiration() < at);
            overdue.map(|it| it.txn.renew(at)).collect()
        };
        join_all(renewals).await;
    }

    /// Fails if a lock is known to be lost, or expires before `at`. The lock is then forgotten.
    pub fn check_held(&self, at: Timestamp) -> Result<()> {
        if self.0.lock().remove_if(|it| it.txn.is_aborted() || it.txn.expiration() < at).is_empty()
        {
            return Ok(());
        }
        Err(SqlError::new(SqlState::ADMIN_SHUTDOWN, "the session has lost an advisory lock")
            .with_detail(
                "This node could not renew the lock in time, so another session may hold it.",
            )
            .with_hint("Stop the work that the lock protects, and connect again."))
    }
}

impl TxnDeadline for AdvisoryLocks {
    fn until(&self) -> Timestamp {
        let state = self.0.lock();
        state.held.values().map(|it| it.txn.expiration()).min().unwrap_or_else(|| {
            let now = state.time.as_ref().map_or(0, |(clock, _)| clock.wall_nanos());
            Timestamp::new(now.saturating_add(crdb_keys::nanos(state.unlocked_deadline)), 0)
        })
    }

    fn record_unknown_commit(&self, until: Timestamp) {
        let mut state = self.0.lock();
        if !state.held.is_empty() {
            state.unknown_commit_nanos = state.unknown_commit_nanos.max(until.wall_nanos);
        }
    }

    fn wait_for_extension(&self, at: Timestamp) -> BoxFuture<'_, bool> {
        Box::pin(async move {
            self.renew(at).await;
            self.until() >= at
        })
    }
}

/// Takes the shared lock in `txn`, and returns the key of its intent. With `is_exclusive`, the
/// session already has the exclusive lock.
async fn lock_shared(
    node: &NodeRuntime,
    txn: &mut Txn,
    request: &LockRequest,
    is_exclusive: bool,
) -> std::result::Result<Option<Key>, TxnError> {
    let mut intent = request.key.to_vec();
    prim::encode_bytes_asc(&mut intent, &txn.meta().id);
    let intent = Key::from(intent);
    write_intent(txn, &intent).await?;
    Ok((is_exclusive || request.is_free(node, false).await?).then_some(intent))
}
