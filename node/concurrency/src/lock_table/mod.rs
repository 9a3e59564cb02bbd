//! The lock table of one range: the holders and the wait queue of each key. It is single-threaded;
//! [`Locks`](crate::Locks) adds locking and wakers.
//!
//! Correctness does not depend on the table. Unreplicated locks are advisory: they make
//! transactions that want the same row queue instead of failing at commit. Intents live in storage,
//! and enter the table when a request discovers them.
//!
//! ```text
//! key k   held by   t1 exclusive (unreplicated) | t1, t2 shared | t1's intent, discovered
//!         queue     #3 t2 exclusive, #5 t3 shared, #6 non-transactional, #4 read up to 9
//! ```
//!
//! A blocked request gets a ticket and waits in the queue of the blocking key, in ticket order.
//! Once unblocked, it checks all its keys again while keeping its position. Later waiters stay
//! blocked until it is done, so a released lock goes to the longest waiter. A request is in only
//! one queue at a time and reserves no other key, so multi-key requests cannot deadlock on queue
//! positions.
//!
//! A non-locking read waits only for intents at or below the timestamp up to which it could see
//! them, and not if their transaction is known to have committed. It never blocks other requests.
//!
//! Invariants:
//! 1. (I4) Two transactions hold the same key only if both locks are shared.
//! 2. (I5) A key has at most one intent. If it has one, any unreplicated lock on the key belongs to
//!    the same transaction.
//! 3. Of two conflicting waiters on a key, the one with the smaller ticket goes first, unless the
//!    other's transaction already holds the key.
//! 4. A request waits only while it has a blocker. The call that removes its last blocker returns
//!    its ticket.
//! 5. At most [`Limits::lock_waiters_max`] requests wait. Callers check
//!    [`LockTable::is_queue_full`] before they queue.
//! 6. The table holds at most [`Limits::locks_max`] locks, and a new one evicts the oldest. That is
//!    safe, because an unreplicated lock is advisory and an intent is discovered again.

mod key;
#[cfg(test)]
mod tests;

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::Bound;

use bytes::Bytes;
use crdb_keys::{Key, Span, Timestamp};
use crdb_proto::kv::{LockInfo, LockStrength, TxnMeta};
use prost::Message as _;

use self::key::{KeyState, Lock, Waiter};
use crate::Limits;

/// A waiting request's position among all waiters of the range. Later requests get larger tickets.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct LockTicket(pub u64);

/// The kind of access that a request needs to a span.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LockUse {
    /// A non-locking read, which conflicts only with intents at or below `upto`.
    Read {
        /// The largest timestamp of a version that matters to the read.
        upto: Timestamp,
    },
    /// A shared lock, which keeps other transactions from writing.
    Shared,
    /// A write or an exclusive lock.
    Exclusive,
}

impl LockUse {
    fn strength(self) -> LockStrength {
        match self {
            Self::Read { .. } => LockStrength::LockNone,
            Self::Shared => LockStrength::LockShared,
            Self::Exclusive => LockStrength::LockExclusive,
        }
    }

    fn locks(self) -> bool {
        !matches!(self, Self::Read { .. })
    }

    /// Whether two locking uses by different transactions conflict.
    fn conflicts(self, other: Self) -> bool {
        self == Self::Exclusive || other == Self::Exclusive
    }
}

/// The spans that a request needs, as the lock table sees them.
#[derive(Clone, Debug, Default)]
pub struct LockRequest {
    /// The request's transaction, whose own locks do not block it.
    pub txn: Option<TxnMeta>,
    /// The spans, each with the access needed.
    pub spans: Vec<(Span, LockUse)>,
}

impl LockRequest {
    /// Returns the request's access to `key`, where it found an intent of `holder`. The result
    /// always conflicts with that intent.
    pub(crate) fn conflicting_access(&self, key: &Key, holder: &TxnMeta) -> LockUse {
        let uses = self.spans.iter().filter(|(span, _)| span.contains_key(key));
        let strongest = uses.map(|(_, wanted)| *wanted).max_by_key(|wanted| wanted.strength());
        let met = key::timestamp(holder);
        match strongest {
            Some(LockUse::Read { upto }) => LockUse::Read { upto: upto.max(met) },
            Some(wanted) => wanted,
            None => LockUse::Read { upto: met },
        }
    }
}

/// The lock or the earlier waiter that blocks a request.
#[derive(Clone, Debug, PartialEq)]
pub struct LockWait {
    /// The contended key.
    pub key: Key,
    /// The transaction that holds the key or is ahead in its queue. A holder without an anchor is a
    /// non-transactional request, which cannot be pushed and finishes by itself.
    pub holder: TxnMeta,
    /// Whether the lock is an intent.
    pub replicated: bool,
    /// The strength that the blocker holds or is waiting for.
    pub strength: LockStrength,
}

/// The locks of one range.
#[derive(Debug)]
pub struct LockTable {
    limits: Limits,
    next_ticket: u64,
    next_lock: u64,
    keys: BTreeMap<Key, KeyState>,
    /// The key and transaction of every lock, oldest first.
    by_age: BTreeMap<u64, (Key, Bytes)>,
    /// The keys that each transaction holds.
    by_txn: BTreeMap<Bytes, BTreeSet<Key>>,
    /// The key on which each request waits.
    waiting: BTreeMap<LockTicket, Key>,
    /// Ended transactions with the expiry time of their entry, oldest first.
    ended: VecDeque<(Bytes, u64)>,
    /// Committed transactions with their commit timestamps.
    committed: BTreeMap<Bytes, Timestamp>,
    /// The ids in `committed`, in insertion order.
    committed_by_age: VecDeque<Bytes>,
}

impl Default for LockTable {
    fn default() -> Self {
        Self::new(&Limits::default())
    }
}

impl LockTable {
    /// Creates an empty table.
    #[must_use]
    pub fn new(limits: &Limits) -> Self {
        Self {
            limits: *limits,
            next_ticket: 0,
            next_lock: 0,
            keys: BTreeMap::new(),
            by_age: BTreeMap::new(),
            by_txn: BTreeMap::new(),
            waiting: BTreeMap::new(),
            ended: VecDeque::new(),
            committed: BTreeMap::new(),
            committed_by_age: VecDeque::new(),
        }
    }

    /// Whether there are no locks and no waiters.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.keys.is_empty()
    }

    /// Whether the limit on waiting requests is reached.
    #[must_use]
    pub fn is_queue_full(&self) -> bool {
        self.waiting.len() >= self.limits.lock_waiters_max
    }

    /// The number of locks in the table.
    #[must_use]
    pub fn len(&self) -> usize {
        self.by_age.len()
    }

    /// Returns the first blocker of `request`. A request with a `ticket` ignores the waiters that
    /// came after it.
    #[must_use]
    pub fn check(
        &self,
        request: &LockRequest,
        ticket: Option<LockTicket>,
    ) -> Option<(LockWait, LockUse)> {
        let txn = request.txn.as_ref();
        request.spans.iter().find_map(|(span, wanted)| {
            let blocker_of = |(key, state): (&Key, &KeyState)| {
                state.blocker(key, txn, *wanted, ticket).map(|wait| (wait, *wanted))
            };
            if span.is_point() {
                self.keys.get_key_value(&span.start).and_then(blocker_of)
            } else {
                self.range(span).find_map(blocker_of)
            }
        })
    }

    /// Queues a request on `key`, keeping its `ticket` if it has one. Returns the ticket, and the
    /// requests unblocked by its leaving another queue.
    pub fn wait(
        &mut self,
        ticket: Option<LockTicket>,
        txn: Option<&TxnMeta>,
        key: &Key,
        wanted: LockUse,
        now_nanos: u64,
    ) -> (LockTicket, Vec<LockTicket>) {
        let ticket = ticket.unwrap_or_else(|| {
            self.next_ticket += 1;
            LockTicket(self.next_ticket)
        });
        let before = self.waiting.insert(ticket, key.clone());
        let left = before.as_ref().and_then(|before| {
            self.keys.get_mut(before).and_then(|state| state.queue.remove(&ticket))
        });
        let since_nanos = left.map_or(now_nanos, |waiter| waiter.since_nanos);
        let waiter = Waiter { txn: txn.cloned(), wanted, since_nanos };
        self.keys.entry(key.clone()).or_default().queue.insert(ticket, waiter);
        (ticket, before.map(|before| self.after_change(&before)).unwrap_or_default())
    }

    /// Returns the blocker of `ticket` in its current queue, or `None` if the request may check its
    /// keys again.
    #[must_use]
    pub fn blocker(&self, ticket: LockTicket) -> Option<LockWait> {
        let key = self.waiting.get(&ticket)?;
        let state = self.keys.get(key)?;
        let waiter = state.queue.get(&ticket)?;
        state.blocker(key, waiter.txn.as_ref(), waiter.wanted, Some(ticket))
    }

    /// Removes `ticket` from its queue. Returns the requests that this unblocks.
    pub fn leave(&mut self, ticket: LockTicket) -> Vec<LockTicket> {
        let Some(key) = self.waiting.remove(&ticket) else { return Vec::new() };
        if let Some(state) = self.keys.get_mut(&key) {
            state.queue.remove(&ticket);
        }
        self.after_change(&key)
    }

    /// Gives `txn` an unreplicated lock on `key`, which it may already hold, or fails with the
    /// conflicting holder. Returns the requests that are unblocked, for example by the eviction of
    /// an older lock.
    pub fn acquire(
        &mut self,
        txn: &TxnMeta,
        key: &Key,
        strength: LockStrength,
        now_nanos: u64,
    ) -> Result<Vec<LockTicket>, Box<LockWait>> {
        let wanted = match strength {
            LockStrength::LockNone => return Ok(Vec::new()),
            LockStrength::LockShared => LockUse::Shared,
            LockStrength::LockExclusive => LockUse::Exclusive,
        };
        if let Some(state) = self.keys.get_mut(key) {
            if let Some(wait) = state.held_by_other(key, Some(&txn.id), wanted) {
                return Err(Box::new(wait));
            }
            if let Some(own) = state.locks.iter_mut().find(|lock| lock.txn.id == txn.id) {
                own.strength = own.strength.max(strength);
                return Ok(Vec::new());
            }
        }
        // Copy the key, because a slice would keep its whole message alive.
        let (key, txn) = (Bytes::copy_from_slice(key), detach_meta(txn));
        let order = self.add_to_indexes(&key, &txn.id);
        let lock = Lock { order, txn, strength, since_nanos: now_nanos, committed: false };
        self.keys.entry(key.clone()).or_default().locks.push(lock);
        let mut unblocked = self.evict_oldest();
        // Waiters of the same transaction are no longer blocked.
        unblocked.extend(self.after_change(&key));
        Ok(unblocked)
    }

    /// Records that a transaction has ended and released its locks, although one of its requests
    /// may still be waiting. See [`LockTable::has_ended`].
    pub fn end(&mut self, txn_id: &Bytes, now_nanos: u64) {
        if self.has_ended(txn_id, now_nanos) {
            return;
        }
        if self.ended.len() >= self.limits.ended_txns_max {
            self.ended.pop_front();
        }
        let ttl = crdb_keys::nanos(self.limits.ended_txn_ttl);
        let until = now_nanos.saturating_add(ttl);
        self.ended.push_back((Bytes::copy_from_slice(txn_id), until));
    }

    /// Whether a transaction is known to have ended. It must then not lock or write, because its
    /// cleanup has already run.
    pub fn has_ended(&mut self, txn_id: &Bytes, now_nanos: u64) -> bool {
        while self.ended.front().is_some_and(|(_, until)| *until <= now_nanos) {
            self.ended.pop_front();
        }
        self.ended.iter().any(|(ended, _)| ended == txn_id)
    }

    /// Records a transaction's commit timestamp, so that reads treat its intents as versions (see
    /// [`LockTable::committed_at`]). Returns the requests that this unblocks. Call it only with the
    /// status from a record, never with one inferred from a missing record.
    pub fn commit(&mut self, txn_id: &Bytes, at: Timestamp) -> Vec<LockTicket> {
        if self.committed.contains_key(txn_id) {
            return Vec::new();
        }
        if self.committed.len() >= self.limits.committed_txns_max
            && let Some(oldest) = self.committed_by_age.pop_front()
        {
            self.committed.remove(&oldest);
        }
        let id = Bytes::copy_from_slice(txn_id);
        self.committed_by_age.push_back(id.clone());
        self.committed.insert(id, at);
        let mut unblocked = Vec::new();
        for key in self.by_txn.get(txn_id).cloned().unwrap_or_default() {
            let state = self.keys.get_mut(&key);
            let intent = state.and_then(|state| state.intent.as_mut());
            let of_it =
                |intent: &&mut Lock| intent.txn.id == *txn_id && key::timestamp(&intent.txn) <= at;
            if let Some(intent) = intent.filter(of_it) {
                intent.committed = true;
                unblocked.extend(self.after_change(&key));
            }
        }
        unblocked
    }

    /// Whether an intent belongs to a known commit. An intent above the commit timestamp arrived
    /// late, and the request that finds it has it removed.
    fn has_committed(&self, txn: &TxnMeta) -> bool {
        self.committed_at(&txn.id).is_some_and(|at| key::timestamp(txn) <= at)
    }

    /// Returns a transaction's commit timestamp, if the table knows it.
    #[must_use]
    pub fn committed_at(&self, txn_id: &[u8]) -> Option<Timestamp> {
        self.committed.get(txn_id).copied()
    }

    /// Adds an intent that a request discovered. The request must hold the latch on `key`. A read
    /// latch does not exclude the resolution of a committed intent, so its holder must then check
    /// that the intent still exists. Evicts other transactions' locks on the key, and returns the
    /// requests that are unblocked.
    pub fn add_intent(
        &mut self,
        key: &Key,
        txn: &TxnMeta,
        wanted: LockUse,
        now_nanos: u64,
    ) -> Vec<LockTicket> {
        if !wanted.locks() && self.has_committed(txn) {
            return Vec::new();
        }
        let mut gone = Vec::new();
        if let Some(state) = self.keys.get_mut(key) {
            if let Some(known) = state.intent.as_mut().filter(|known| known.txn.id == txn.id) {
                known.txn = detach_meta(txn);
                return self.after_change(key);
            }
            gone.extend(state.intent.take());
            // The writer bypassed these locks, or one was evicted earlier. The intent takes
            // precedence.
            gone.extend(state.locks.extract_if(.., |lock| lock.txn.id != txn.id));
        }
        gone.iter().for_each(|lock| self.remove_from_indexes(key, lock));
        let (key, txn) = (Bytes::copy_from_slice(key), detach_meta(txn));
        let order = self.add_to_indexes(&key, &txn.id);
        let strength = LockStrength::LockExclusive;
        let committed = self.has_committed(&txn);
        let lock = Lock { order, txn, strength, since_nanos: now_nanos, committed };
        self.keys.entry(key.clone()).or_default().intent = Some(lock);
        let mut unblocked = self.evict_oldest();
        unblocked.extend(self.after_change(&key));
        unblocked
    }

    /// Removes a transaction's locks and resolved intents in `span`, or in the whole range. Returns
    /// the requests that this unblocks.
    pub fn release(&mut self, txn_id: &Bytes, span: Option<&Span>) -> Vec<LockTicket> {
        let Some(held) = self.by_txn.get(txn_id) else { return Vec::new() };
        let inside = |key: &Key| span.is_none_or(|span| span.contains_key(key));
        let keys: Vec<Key> = held.iter().filter(|key| inside(key)).cloned().collect();
        let mut unblocked = Vec::new();
        for key in keys {
            let Some(state) = self.keys.get_mut(&key) else { continue };
            let mut gone: Vec<Lock> =
                state.intent.take_if(|intent| intent.txn.id == *txn_id).into_iter().collect();
            gone.extend(state.locks.extract_if(.., |lock| lock.txn.id == *txn_id));
            for lock in gone {
                self.remove_from_indexes(&key, &lock);
            }
            unblocked.extend(self.after_change(&key));
        }
        unblocked
    }

    /// Removes all locks and waiters in `span`, or in the whole range. Returns the removed waiters,
    /// which may proceed.
    pub fn clear(&mut self, span: Option<&Span>) -> Vec<LockTicket> {
        let inside = |key: &Key| span.is_none_or(|span| span.contains_key(key));
        let keys: Vec<Key> = self.keys.keys().filter(|key| inside(key)).cloned().collect();
        let mut unblocked = Vec::new();
        for key in keys {
            let Some(state) = self.keys.remove(&key) else { continue };
            for lock in state.intent.iter().chain(&state.locks) {
                self.remove_from_indexes(&key, lock);
            }
            for ticket in state.queue.into_keys() {
                self.waiting.remove(&ticket);
                unblocked.push(ticket);
            }
        }
        unblocked
    }

    /// Returns a transaction other than `txn` whose lock on `key` conflicts with `strength`. Used
    /// by SKIP LOCKED reads.
    #[must_use]
    pub fn holder(
        &self,
        key: &[u8],
        strength: LockStrength,
        txn: Option<&Bytes>,
    ) -> Option<TxnMeta> {
        let wanted = match strength {
            LockStrength::LockNone => return None,
            LockStrength::LockShared => LockUse::Shared,
            LockStrength::LockExclusive => LockUse::Exclusive,
        };
        let (key, state) = self.keys.get_key_value(key)?;
        state.held_by_other(key, txn, wanted).map(|it| it.holder)
    }

    /// Lists up to `max` locks in `span`, with their waiters.
    #[must_use]
    pub fn list(&self, span: &Span, max: usize, now_nanos: u64) -> Vec<LockInfo> {
        let keys: Box<dyn Iterator<Item = (&Key, &KeyState)>> = if span.is_point() {
            Box::new(self.keys.get_key_value(&span.start).into_iter())
        } else {
            Box::new(self.range(span))
        };
        keys.flat_map(|(key, state)| state.list(key, now_nanos)).take(max).collect()
    }

    /// Lists up to `max` locks that have waiters.
    #[must_use]
    pub fn list_contended(&self, max: usize, now_nanos: u64) -> Vec<LockInfo> {
        let contended = self.keys.iter().filter(|(_, state)| !state.queue.is_empty());
        let locks =
            contended.filter_map(|(key, state)| state.list(key, now_nanos).into_iter().next());
        locks.take(max).collect()
    }

    /// Exports the newest unreplicated locks for a new leaseholder, up to `max` locks and about
    /// `bytes_max` bytes. `span` restricts them to one side of a split.
    #[must_use]
    pub fn export(
        &self,
        span: Option<&Span>,
        max: usize,
        bytes_max: usize,
        now_nanos: u64,
    ) -> Vec<LockInfo> {
        let mut bytes = 0;
        let inside = |key: &Key| span.is_none_or(|span| span.contains_key(key));
        let newest = self.by_age.values().rev().filter(|(key, _)| inside(key));
        newest
            .filter_map(|(key, txn)| self.keys.get(key)?.unreplicated(key, txn, now_nanos))
            .take(max)
            .take_while(|lock| {
                bytes += lock.encoded_len();
                bytes <= bytes_max
            })
            .collect()
    }

    /// Imports the output of [`Self::export`], skipping locks that conflict with existing ones.
    pub fn import(&mut self, locks: &[LockInfo], now_nanos: u64) -> Vec<LockTicket> {
        let mut unblocked = Vec::new();
        // An export lists the newest lock first.
        for lock in locks.iter().rev() {
            let Some(holder) = &lock.holder else { continue };
            let since = now_nanos.saturating_sub(lock.held_nanos);
            if let Ok(others) = self.acquire(holder, &lock.key, lock.strength(), since) {
                unblocked.extend(others);
            }
        }
        unblocked
    }

    fn range(&self, span: &Span) -> impl Iterator<Item = (&Key, &KeyState)> {
        // A reversed span is empty; the map would panic.
        let end = span.end.as_ref().max(span.start.as_ref());
        let bounds = (Bound::Included(span.start.as_ref()), Bound::Excluded(end));
        self.keys.range::<[u8], _>(bounds)
    }

    fn add_to_indexes(&mut self, key: &Key, txn_id: &Bytes) -> u64 {
        self.next_lock += 1;
        self.by_age.insert(self.next_lock, (key.clone(), txn_id.clone()));
        self.by_txn.entry(txn_id.clone()).or_default().insert(key.clone());
        self.next_lock
    }

    /// Takes a lock that was removed from `key` out of the indexes.
    fn remove_from_indexes(&mut self, key: &Key, lock: &Lock) {
        self.by_age.remove(&lock.order);
        let holds = self.keys.get(key).is_some_and(|state| state.is_held_by(&lock.txn.id));
        if holds {
            return;
        }
        if let Entry::Occupied(mut held) = self.by_txn.entry(lock.txn.id.clone()) {
            held.get_mut().remove(key);
            if held.get().is_empty() {
                held.remove();
            }
        }
    }

    fn evict_oldest(&mut self) -> Vec<LockTicket> {
        if self.by_age.len() <= self.limits.locks_max {
            return Vec::new();
        }
        let Some((order, (key, _))) = self.by_age.pop_first() else { return Vec::new() };
        let Some(state) = self.keys.get_mut(&key) else { return Vec::new() };
        let mut gone: Vec<Lock> =
            state.intent.take_if(|intent| intent.order == order).into_iter().collect();
        gone.extend(state.locks.extract_if(.., |lock| lock.order == order));
        for lock in gone {
            self.remove_from_indexes(&key, &lock);
        }
        self.after_change(&key)
    }

    /// Must follow each change to a key. Returns its unblocked waiters, and drops the key if it has
    /// no holders or waiters.
    fn after_change(&mut self, key: &Key) -> Vec<LockTicket> {
        let Some(state) = self.keys.get(key) else { return Vec::new() };
        if state.is_empty() {
            self.keys.remove(key);
            return Vec::new();
        }
        state.unblocked()
    }
}

/// Copies a transaction's metadata, so that it does not keep its message alive.
fn detach_meta(txn: &TxnMeta) -> TxnMeta {
    TxnMeta {
        id: Bytes::copy_from_slice(&txn.id),
        anchor: Bytes::copy_from_slice(&txn.anchor),
        ..txn.clone()
    }
}
