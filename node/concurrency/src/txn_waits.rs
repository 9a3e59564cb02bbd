//! The wait-for graph of a store, built from the pushes that reach it, for deadlock detection.
//!
//! A transaction that waits for a lock repeatedly pushes the holder's record, and each push lists
//! the pusher's own dependents. The record's store remembers this for a second. When the holder is
//! blocked in turn, it queries its dependents. If they include the transaction that it waits for,
//! there is a deadlock.
//!
//! ```text
//! a waits for b:  push b (by a)            at b's record ─▶ here: a ─▶ b
//! b waits for a:  query b  ─▶ dependents {a};  push a (by b, dependents {a}): a deadlock
//! ```
//!
//! Nobody reports the end of a wait, so the graph may be stale: a may have been granted the lock
//! for which b now waits. A blocked transaction therefore asks only for the waits that were
//! reported after its own began. It has released no lock since, so such a wait ends only with a
//! timeout or a cancellation.
//!
//! If there are more dependents than one response may list, each response starts at a pseudo-random
//! offset. A caller that keeps querying eventually sees all of them, so a deadlock is found however
//! many other transactions wait.
//!
//! Invariants:
//! 1. A wait expires [`Limits::txn_wait_ttl`] after it was last reported.
//! 2. There are at most [`Limits::txn_waits_max`] waits, each with at most
//!    [`Limits::txn_dependents_max`] dependents. A new wait evicts the least recently reported one.
//! 3. No unexpired wait is omitted from every response.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use bytes::Bytes;

use crate::Limits;

#[derive(Debug)]
struct Wait {
    reported_nanos: u64,
    /// The transactions that wait for the pusher, as the pusher reported them.
    dependents: Vec<Bytes>,
}

/// The waiters of one transaction.
#[derive(Debug, Default)]
struct Pushers {
    waits: BTreeMap<Bytes, Wait>,
    /// The pusher at or near which the next response starts.
    next: Bytes,
}

impl Pushers {
    /// Iterates over all pushers once, cyclically, starting `skip` entries after `next`.
    fn round_robin(&self, skip: usize) -> impl Iterator<Item = (&Bytes, &Wait)> {
        let behind = self.waits.range::<Bytes, _>(&self.next..);
        let before = self.waits.range::<Bytes, _>(..&self.next);
        let skip = skip % self.waits.len().max(1);
        let turn = || behind.clone().chain(before.clone());
        turn().skip(skip).chain(turn().take(skip))
    }
}

/// The waits between transactions that were reported to one store.
#[derive(Debug)]
pub struct TxnWaits {
    limits: Limits,
    /// The waits by pushee, then by pusher.
    waits: BTreeMap<Bytes, Pushers>,
    /// The report time, pushee and pusher of every wait, oldest first.
    by_age: BTreeSet<(u64, Bytes, Bytes)>,
    /// The state of the pseudo-random generator for the offsets of responses.
    turns: u64,
}

impl Default for TxnWaits {
    fn default() -> Self {
        Self::new(&Limits::default())
    }
}

impl TxnWaits {
    /// Creates an empty graph.
    #[must_use]
    pub fn new(limits: &Limits) -> Self {
        Self { limits: *limits, waits: BTreeMap::new(), by_age: BTreeSet::new(), turns: 0 }
    }

    fn ttl_nanos(&self) -> u64 {
        crdb_keys::nanos(self.limits.txn_wait_ttl)
    }

    /// Records that `pusher` waits for `pushee`, and that `dependents` wait for `pusher`.
    pub fn register(
        &mut self,
        pusher: &Bytes,
        pushee: &Bytes,
        dependents: &[Bytes],
        now_nanos: u64,
    ) {
        self.forget(pusher, pushee);
        while let Some((reported, ..)) = self.by_age.first() {
            let expired = reported.saturating_add(self.ttl_nanos()) <= now_nanos;
            if !expired && self.by_age.len() < self.limits.txn_waits_max {
                break;
            }
            if let Some((_, pushee, pusher)) = self.by_age.pop_first() {
                self.remove(&pusher, &pushee);
            }
        }
        // Copy the ids, because a slice would keep its whole message alive.
        let copy = |id: &Bytes| Bytes::copy_from_slice(id);
        let dependents = dependents.iter().take(self.limits.txn_dependents_max).map(copy).collect();
        let (pusher, pushee) = (copy(pusher), copy(pushee));
        self.by_age.insert((now_nanos, pushee.clone(), pusher.clone()));
        let wait = Wait { reported_nanos: now_nanos, dependents };
        self.waits.entry(pushee).or_default().waits.insert(pusher, wait);
    }

    /// Returns the transactions that wait for `txn` directly or indirectly at `now_nanos`, possibly
    /// including `txn` itself. If there are too many, each call returns a different subset. With
    /// `waited_nanos`, only the waits that were reported within that time count.
    #[must_use]
    pub fn dependents_of(
        &mut self,
        txn: &Bytes,
        waited_nanos: Option<u64>,
        now_nanos: u64,
    ) -> Vec<Bytes> {
        let max_age = waited_nanos.unwrap_or(u64::MAX).min(self.ttl_nanos());
        let max = self.limits.txn_dependents_max;
        let mut found: BTreeSet<Bytes> = BTreeSet::new();
        let mut open: VecDeque<Bytes> = VecDeque::from([txn.clone()]);
        while let Some(pushee) = open.pop_front() {
            if found.len() >= max {
                break;
            }
            let turn = self.next_random();
            let Some(pushers) = self.waits.get_mut(&pushee) else { continue };
            let mut next = None;
            for (pusher, wait) in pushers.round_robin(turn % max) {
                if found.len() >= max {
                    next = Some(pusher.clone());
                    break;
                }
                if wait.reported_nanos.saturating_add(max_age) <= now_nanos {
                    continue;
                }
                let skip = turn % wait.dependents.len().max(1);
                let (before, behind) = wait.dependents.split_at(skip);
                for waiting in std::iter::once(pusher).chain(behind).chain(before) {
                    if found.len() < max && found.insert(waiting.clone()) {
                        open.push_back(waiting.clone());
                    }
                }
            }
            pushers.next = next.unwrap_or_default();
        }
        found.into_iter().collect()
    }

    fn next_random(&mut self) -> usize {
        self.turns =
            self.turns.wrapping_mul(0x5851_f42d_4c95_7f2d).wrapping_add(0x1405_7b7e_f767_814f);
        usize::try_from(self.turns >> 33).unwrap_or(0)
    }

    /// The number of stored waits.
    #[must_use]
    pub fn len(&self) -> usize {
        self.by_age.len()
    }

    /// Whether no wait is remembered.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.by_age.is_empty()
    }

    fn forget(&mut self, pusher: &Bytes, pushee: &Bytes) {
        if let Some(wait) = self.remove(pusher, pushee) {
            self.by_age.remove(&(wait.reported_nanos, pushee.clone(), pusher.clone()));
        }
    }

    fn remove(&mut self, pusher: &Bytes, pushee: &Bytes) -> Option<Wait> {
        let pushers = self.waits.get_mut(pushee)?;
        let wait = pushers.waits.remove(pusher);
        if pushers.waits.is_empty() {
            self.waits.remove(pushee);
        }
        wait
    }
}

#[cfg(test)]
mod tests;
