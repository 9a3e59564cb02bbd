//! The thread-safe lock table of one range, shared by the threads that evaluate and apply.
//!
//! A request checks the table while it holds its latches. If it is blocked, it gets a guard for its
//! queue position and releases its latches. It polls the guard, leaving a waker, and retries with
//! the guard once unblocked. Lock timeouts and pushing the holder are the caller's job.
//!
//! Invariants:
//! 1. Dropping a guard releases its position and wakes the requests that this unblocks.
//! 2. No waker is called while the table is locked.
//! 3. A woken request either proceeds or gets a new position to wait in.
//! 4. A transaction that is known to have ended gets no lock: the check and the acquisition happen
//!    under the same mutex.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::task::Waker;

use bytes::Bytes;
use crdb_keys::{Key, Span, Timestamp};
use crdb_proto::kv::{LockInfo, LockStrength, TxnMeta};
use parking_lot::Mutex;

use crate::{Limits, LockRequest, LockTable, LockTicket, LockUse, LockWait};

/// The locks of one range.
#[derive(Debug, Default)]
pub struct Locks {
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    table: LockTable,
    wakers: BTreeMap<LockTicket, Waker>,
}

impl State {
    fn take_wakers(&mut self, unblocked: Vec<LockTicket>) -> Vec<Waker> {
        unblocked.into_iter().filter_map(|ticket| self.wakers.remove(&ticket)).collect()
    }
}

/// The lock table's decision on a request.
#[derive(Debug)]
pub enum Sequenced {
    /// The request may evaluate. If it waited, it keeps its guard, and later waiters stay blocked
    /// until it drops the guard.
    Ready(Option<LockGuard>),
    /// The request waits in a queue.
    Queued(LockGuard),
    /// The request would have to wait, but [`Limits::lock_waiters_max`] is reached.
    QueueFull,
    /// The request's transaction has ended, so a new lock would never be released.
    TxnEnded,
}

impl Locks {
    /// Creates an empty lock table.
    #[must_use]
    pub fn new(limits: &Limits) -> Self {
        let state = State { table: LockTable::new(limits), wakers: BTreeMap::new() };
        Self { state: Mutex::new(state) }
    }

    /// Whether there are no locks and no waiters.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.state.lock().table.is_empty()
    }

    /// Checks `request` for conflicts and queues it if it is blocked. Its latches must be held.
    /// `guard` is its position if it waited before.
    #[must_use]
    pub fn sequence(
        self: &Arc<Self>,
        request: &LockRequest,
        guard: Option<LockGuard>,
        now_nanos: u64,
    ) -> Sequenced {
        self.update(|state| {
            if state.table.is_empty() {
                return (Sequenced::Ready(guard), Vec::new());
            }
            let ticket = guard.as_ref().map(|guard| guard.ticket);
            match state.table.check(request, ticket) {
                None => (Sequenced::Ready(guard), Vec::new()),
                Some((wait, wanted)) => {
                    let place = (wait.key, wanted);
                    self.enqueue(state, request.txn.as_ref(), guard, place, now_nanos)
                }
            }
        })
    }

    /// Returns the blocker of a request without queueing it.
    #[must_use]
    pub fn check(&self, request: &LockRequest) -> Option<LockWait> {
        let state = self.state.lock();
        if state.table.is_empty() {
            return None;
        }
        state.table.check(request, None).map(|(wait, _)| wait)
    }

    /// Adds the intents that `request` discovered while it held its latches, and queues it on the
    /// first one. `intents` must not be empty.
    #[must_use]
    pub fn discover(
        self: &Arc<Self>,
        request: &LockRequest,
        guard: Option<LockGuard>,
        intents: &[(Key, TxnMeta)],
        now_nanos: u64,
    ) -> Sequenced {
        self.update(|state| {
            let mut unblocked = Vec::new();
            for (key, txn) in intents {
                let wanted = request.conflicting_access(key, txn);
                unblocked.extend(state.table.add_intent(key, txn, wanted, now_nanos));
            }
            let Some((key, txn)) = intents.first() else {
                return (Sequenced::Ready(guard), unblocked);
            };
            let place = (key.clone(), request.conflicting_access(key, txn));
            let (queued, more) = self.enqueue(state, request.txn.as_ref(), guard, place, now_nanos);
            unblocked.extend(more);
            (queued, unblocked)
        })
    }

    /// Locks the keys that a request of `txn` has read; its latches must still be held. If another
    /// transaction got a key first, the request is queued there and must be evaluated again.
    /// Without a transaction nothing is locked.
    pub fn acquire(
        self: &Arc<Self>,
        txn: Option<TxnMeta>,
        guard: Option<LockGuard>,
        locks: &[(Key, LockStrength)],
        now_nanos: u64,
    ) -> Sequenced {
        let Some(holder) = &txn else { return Sequenced::Ready(guard) };
        let locked = self.update(|state| {
            let mut unblocked = Vec::new();
            if state.table.has_ended(&holder.id, now_nanos) {
                return (Err(guard), unblocked);
            }
            for (key, strength) in locks {
                match state.table.acquire(holder, key, *strength, now_nanos) {
                    Ok(others) => unblocked.extend(others),
                    Err(wait) => {
                        let wanted = if *strength == LockStrength::LockShared {
                            LockUse::Shared
                        } else {
                            LockUse::Exclusive
                        };
                        let place = (wait.key, wanted);
                        let txn = Some(holder);
                        let (queued, more) = self.enqueue(state, txn, guard, place, now_nanos);
                        unblocked.extend(more);
                        return (Ok(queued), unblocked);
                    }
                }
            }
            (Ok(Sequenced::Ready(guard)), unblocked)
        });
        // Drop the guard here, after the table's mutex is released.
        locked.unwrap_or_else(|_place| Sequenced::TxnEnded)
    }

    /// Releases a transaction's locks in `span`, or in the whole range.
    pub fn release(&self, txn_id: &Bytes, span: Option<&Span>) {
        self.update(|state| {
            let unblocked = state.table.release(txn_id, span);
            ((), unblocked)
        });
    }

    /// See [`LockTable::has_ended`].
    #[must_use]
    pub fn has_ended(&self, txn_id: &Bytes, now_nanos: u64) -> bool {
        self.state.lock().table.has_ended(txn_id, now_nanos)
    }

    /// See [`LockTable::end`].
    pub fn end(&self, txn_id: &Bytes, now_nanos: u64) {
        self.state.lock().table.end(txn_id, now_nanos);
    }

    /// See [`LockTable::commit`].
    pub fn commit(&self, txn_id: &Bytes, at: Timestamp) {
        self.update(|state| {
            let unblocked = state.table.commit(txn_id, at);
            ((), unblocked)
        });
    }

    /// See [`LockTable::committed_at`].
    #[must_use]
    pub fn committed_at(&self, txn_id: &[u8]) -> Option<Timestamp> {
        self.state.lock().table.committed_at(txn_id)
    }

    /// Removes all locks in `span`, or in the whole range, and wakes their waiters. Called when a
    /// lease starts or ends, or when keys move to another range.
    pub fn clear(&self, span: Option<&Span>) {
        self.update(|state| {
            let unblocked = state.table.clear(span);
            ((), unblocked)
        });
    }

    /// Wakes all waiters after the replica lost its lease. The locks are kept, so that a lease
    /// transfer can export them.
    pub fn wake_all(&self) {
        let wakers = std::mem::take(&mut self.state.lock().wakers);
        wakers.into_values().for_each(Waker::wake);
    }

    /// See [`LockTable::holder`].
    #[must_use]
    pub fn holder(
        &self,
        key: &[u8],
        strength: LockStrength,
        txn: Option<&Bytes>,
    ) -> Option<TxnMeta> {
        self.state.lock().table.holder(key, strength, txn)
    }

    /// See [`LockTable::list`].
    #[must_use]
    pub fn list(&self, span: &Span, max: usize, now_nanos: u64) -> Vec<LockInfo> {
        self.state.lock().table.list(span, max, now_nanos)
    }

    /// See [`LockTable::list_contended`].
    #[must_use]
    pub fn list_contended(&self, max: usize, now_nanos: u64) -> Vec<LockInfo> {
        self.state.lock().table.list_contended(max, now_nanos)
    }

    /// See [`LockTable::export`].
    #[must_use]
    pub fn export(
        &self,
        span: Option<&Span>,
        max: usize,
        bytes_max: usize,
        now_nanos: u64,
    ) -> Vec<LockInfo> {
        self.state.lock().table.export(span, max, bytes_max, now_nanos)
    }

    /// See [`LockTable::import`].
    pub fn import(&self, locks: &[LockInfo], now_nanos: u64) {
        self.update(|state| {
            let unblocked = state.table.import(locks, now_nanos);
            ((), unblocked)
        });
    }

    fn enqueue(
        self: &Arc<Self>,
        state: &mut State,
        txn: Option<&TxnMeta>,
        guard: Option<LockGuard>,
        (key, wanted): (Key, LockUse),
        now_nanos: u64,
    ) -> (Sequenced, Vec<LockTicket>) {
        if guard.is_none() && state.table.is_queue_full() {
            return (Sequenced::QueueFull, Vec::new());
        }
        let ticket = guard.as_ref().map(|guard| guard.ticket);
        let (ticket, unblocked) = state.table.wait(ticket, txn, &key, wanted, now_nanos);
        let guard = guard.unwrap_or_else(|| LockGuard { locks: Arc::clone(self), ticket });
        (Sequenced::Queued(guard), unblocked)
    }

    fn update<T>(&self, change: impl FnOnce(&mut State) -> (T, Vec<LockTicket>)) -> T {
        let (result, woken) = {
            let state = &mut *self.state.lock();
            let (result, unblocked) = change(state);
            (result, state.take_wakers(unblocked))
        };
        woken.into_iter().for_each(Waker::wake);
        result
    }
}

/// A request's position in a wait queue, released when dropped.
#[derive(Debug)]
pub struct LockGuard {
    locks: Arc<Locks>,
    ticket: LockTicket,
}

impl LockGuard {
    /// Returns the request's blocker and registers `waker` for when it is unblocked. `None` means
    /// that the request may reacquire its latches and retry.
    #[must_use]
    pub fn blocker(&self, waker: &Waker) -> Option<LockWait> {
        let state = &mut *self.locks.state.lock();
        let blocker = state.table.blocker(self.ticket);
        if blocker.is_some() {
            state.wakers.insert(self.ticket, waker.clone());
        }
        blocker
    }
}

impl Drop for LockGuard {
    fn drop(&mut self) {
        self.locks.update(|state| {
            state.wakers.remove(&self.ticket);
            let unblocked = state.table.leave(self.ticket);
            ((), unblocked)
        });
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};
    use std::task::Wake;

    use super::*;

    #[derive(Default)]
    struct Count(AtomicUsize);

    impl Wake for Count {
        fn wake(self: Arc<Self>) {
            self.0.fetch_add(1, Ordering::SeqCst);
        }
    }

    fn request(name: &'static str) -> LockRequest {
        let id = Bytes::from_static(name.as_bytes());
        let txn = TxnMeta { id: id.clone(), anchor: id, ..TxnMeta::default() };
        let spans = vec![(Span::point("k"), LockUse::Exclusive)];
        LockRequest { txn: Some(txn), spans }
    }

    fn waits(sequenced: Sequenced) -> LockGuard {
        match sequenced {
            Sequenced::Queued(guard) => guard,
            Sequenced::Ready(_) => panic!("nothing is in its way"),
            Sequenced::QueueFull => panic!("too many wait"),
            Sequenced::TxnEnded => panic!("it has ended"),
        }
    }

    #[test]
    fn a_full_queue_rejects_requests_until_a_waiter_leaves() {
        let limits = Limits { lock_waiters_max: 16, ..Limits::default() };
        let locks = Arc::new(Locks::new(&limits));
        let exclusive = [(Key::from("k"), LockStrength::LockExclusive)];
        let (a, b) = (request("a"), request("b"));
        assert!(matches!(
            locks.acquire(a.txn.clone(), None, &exclusive, 0),
            Sequenced::Ready(None)
        ));
        let mut places: Vec<LockGuard> =
            (0..limits.lock_waiters_max).map(|_| waits(locks.sequence(&b, None, 0))).collect();
        assert!(matches!(locks.sequence(&b, None, 0), Sequenced::QueueFull));
        let intents = [(Key::from("other"), a.txn.clone().unwrap())];
        assert!(matches!(locks.discover(&b, None, &intents, 0), Sequenced::QueueFull));
        // A request that is already waiting keeps its position.
        let place = waits(locks.sequence(&b, places.pop(), 0));
        assert!(matches!(locks.acquire(b.txn.clone(), None, &exclusive, 0), Sequenced::QueueFull));
        drop(place);
        places.push(waits(locks.sequence(&b, None, 0)));
        locks.clear(None);
    }

    #[test]
    fn an_ended_transaction_gets_no_lock_and_blocks_no_others() {
        let locks = Arc::new(Locks::default());
        let exclusive = [(Key::from("k"), LockStrength::LockExclusive)];
        let (a, b) = (request("a"), request("b"));
        assert!(matches!(
            locks.acquire(a.txn.clone(), None, &exclusive, 0),
            Sequenced::Ready(None)
        ));
        let place = waits(locks.sequence(&b, None, 0));
        let b_id = &b.txn.as_ref().unwrap().id;
        locks.release(b_id, None);
        locks.end(b_id, 0);
        locks.release(&a.txn.as_ref().unwrap().id, None);
        // The transaction's request was not cancelled and resumes after its wait.
        let Sequenced::Ready(place) = locks.sequence(&b, Some(place), 1) else { panic!("free") };
        assert!(matches!(locks.acquire(b.txn.clone(), place, &exclusive, 1), Sequenced::TxnEnded));
        assert!(matches!(locks.acquire(a.txn, None, &exclusive, 1), Sequenced::Ready(None)));
        // After the TTL none of its requests can remain, so the transaction is forgotten.
        locks.clear(None);
        let later = locks.acquire(b.txn, None, &exclusive, 5_000_000_000);
        assert!(matches!(later, Sequenced::Ready(None)));
    }

    #[test]
    fn the_next_in_the_queue_is_woken_once() {
        let locks = Arc::new(Locks::default());
        let count = Arc::new(Count::default());
        let waker = Waker::from(Arc::clone(&count));
        let exclusive = [(Key::from("k"), LockStrength::LockExclusive)];
        let (a, b, c) = (request("a"), request("b"), request("c"));
        assert!(matches!(locks.sequence(&a, None, 0), Sequenced::Ready(None)));
        assert!(matches!(
            locks.acquire(a.txn.clone(), None, &exclusive, 0),
            Sequenced::Ready(None)
        ));
        let second = waits(locks.sequence(&b, None, 0));
        // This request read concurrently with the holder and lost the race for the lock.
        let third = waits(locks.acquire(c.txn.clone(), None, &exclusive, 0));
        assert_eq!(second.blocker(&waker).map(|wait| wait.holder), a.txn);
        assert!(third.blocker(&waker).is_some());
        locks.release(&Bytes::from_static(b"a"), None);
        assert_eq!(count.0.load(Ordering::SeqCst), 1);
        assert!(second.blocker(&waker).is_none());
        assert_eq!(third.blocker(&waker).map(|wait| wait.holder), b.txn);
        // The second request leaves without locking, so the third is next.
        let Sequenced::Ready(place) = locks.sequence(&b, Some(second), 0) else { panic!("free") };
        drop(place);
        assert_eq!(count.0.load(Ordering::SeqCst), 2);
        assert!(third.blocker(&waker).is_none());
    }

    #[test]
    fn a_lost_lease_wakes_all_waiters_and_a_new_one_unblocks_them() {
        let locks = Arc::new(Locks::default());
        let count = Arc::new(Count::default());
        let waker = Waker::from(Arc::clone(&count));
        let (a, b) = (request("a"), request("b"));
        let intents = [(Key::from("k"), a.txn.clone().unwrap())];
        let guard = waits(locks.discover(&b, None, &intents, 0));
        assert!(guard.blocker(&waker).is_some_and(|wait| wait.replicated));
        locks.wake_all();
        assert_eq!(count.0.load(Ordering::SeqCst), 1);
        assert!(guard.blocker(&waker).is_some());
        locks.clear(None);
        assert_eq!(count.0.load(Ordering::SeqCst), 2);
        assert!(guard.blocker(&waker).is_none());
    }
}
