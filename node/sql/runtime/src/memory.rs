//! Memory accounting for statements, sessions and the node.
//!
//! Code that buffers rows reports their size before it buffers more. If it can spill, it does so
//! while there is still room for the code that cannot, which fails with 53200 at a limit. This
//! module only counts; it allocates nothing. Syntax trees and the batch in transit between two
//! operators are not counted.
//!
//! ```text
//! Account (per-statement limit) ─▶ SessionMemory (statistics only) ─▶ NodeMemory (node limit)
//! ```
//!
//! Invariants:
//! 1. The accounts of a node never reserve more than its limit in total.
//! 2. An account releases its reservation when it is dropped, however its statement ended.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use crdb_sql_catalog::limits::Limits;
use crdb_value::{Result, SqlError, SqlState};

/// The memory pool that all sessions of a node share.
#[derive(Debug)]
pub struct NodeMemory {
    limit: usize,
    used: AtomicUsize,
}

impl NodeMemory {
    pub fn new(limit: usize) -> Arc<Self> {
        Arc::new(Self { limit, used: AtomicUsize::new(0) })
    }

    /// Returns the reserved bytes.
    pub(crate) fn used(&self) -> usize {
        self.used.load(Ordering::Relaxed)
    }

    /// Reserves bytes, and returns false if that would exceed the limit.
    fn try_reserve(&self, bytes: usize) -> bool {
        let taken = |used: usize| used.checked_add(bytes).filter(|used| *used <= self.limit);
        self.used.try_update(Ordering::AcqRel, Ordering::Relaxed, taken).is_ok()
    }
}

/// The memory usage of one session.
#[derive(Debug)]
pub struct SessionMemory {
    node: Arc<NodeMemory>,
    used: AtomicUsize,
    most: AtomicUsize,
}

impl SessionMemory {
    pub fn new(node: &Arc<NodeMemory>) -> Arc<Self> {
        let (used, most) = (AtomicUsize::new(0), AtomicUsize::new(0));
        Arc::new(Self { node: Arc::clone(node), used, most })
    }

    /// Returns the current and the peak usage in bytes.
    pub(crate) fn used(&self) -> (usize, usize) {
        (self.used.load(Ordering::Relaxed), self.most.load(Ordering::Relaxed))
    }

    fn try_reserve(&self, bytes: usize) -> bool {
        let taken = self.node.try_reserve(bytes);
        if taken {
            let used = self.used.fetch_add(bytes, Ordering::Relaxed) + bytes;
            self.most.fetch_max(used, Ordering::Relaxed);
        }
        taken
    }

    fn release_bytes(&self, bytes: usize) {
        self.used.fetch_sub(bytes, Ordering::Relaxed);
        self.node.used.fetch_sub(bytes, Ordering::AcqRel);
    }
}

/// The memory reservation of one statement, or of one result that is being sent to its client.
pub struct Account {
    session: Arc<SessionMemory>,
    /// The bytes reserved from the node, in multiples of `step` to avoid contention.
    taken: usize,
    step: usize,
    share: usize,
}

impl fmt::Debug for Account {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Account").field(&self.taken).finish()
    }
}

impl Account {
    /// Creates an empty account.
    pub fn new(session: &Arc<SessionMemory>, limits: &Limits) -> Self {
        let (step, share) = (limits.memory_step, limits.memory_bytes);
        Self { session: Arc::clone(session), taken: 0, step, share }
    }

    /// Sets the account's limit, which is otherwise that of one statement.
    #[must_use]
    pub fn with_limit(mut self, bytes: usize) -> Self {
        self.share = bytes;
        self
    }

    /// Whether nothing is reserved.
    pub fn is_empty(&self) -> bool {
        self.taken == 0
    }

    /// Resizes the reservation to cover `held` bytes. Fails if that exceeds the statement's limit
    /// or the node's free memory.
    pub fn resize_to(&mut self, held: usize) -> Result<()> {
        if held > self.share {
            return Err(out_of_memory(self.share));
        }
        if held > self.taken {
            let whole = held.next_multiple_of(self.step).min(self.share);
            let least = held - self.taken;
            // If a whole step is not available, reserve only what is needed.
            let more = [whole - self.taken, least];
            let Some(more) = more.into_iter().find(|more| self.session.try_reserve(*more)) else {
                return Err(node_out_of_memory(self.session.node.limit));
            };
            self.taken += more;
        } else if self.taken - held > 2 * self.step {
            let over = self.taken - held.next_multiple_of(self.step);
            self.taken -= over;
            self.session.release_bytes(over);
        }
        Ok(())
    }

    /// Like [`Self::resize_to`], for rows that could spill instead. Returns false if they would
    /// take the statement beyond half of its limit, or the node beyond three quarters of its own.
    pub fn try_resize_to(&mut self, held: usize) -> bool {
        self.try_resize_within(held, self.share / 2)
    }

    /// Like [`Self::try_resize_to`], for rows that spill only near the statement's limit.
    pub fn try_resize_near_limit(&mut self, held: usize) -> bool {
        self.try_resize_within(held, self.share / 8 * 7)
    }

    fn try_resize_within(&mut self, held: usize, most: usize) -> bool {
        let node = &self.session.node;
        held <= most
            && (held <= self.taken || node.used() + (held - self.taken) <= node.limit / 4 * 3)
            && self.resize_to(held).is_ok()
    }
}

impl Drop for Account {
    fn drop(&mut self) {
        self.session.release_bytes(self.taken);
    }
}

/// The sum of a statement's [`HeldBytes`]. It is allocated on first use, which most never reach.
#[derive(Default)]
pub struct HeldTotal(Option<Arc<AtomicUsize>>);

impl HeldTotal {
    pub fn bytes(&self) -> usize {
        self.0.as_ref().map_or(0, |total| total.load(Ordering::Relaxed))
    }

    pub fn add(&mut self, held: &mut HeldBytes, bytes: usize) {
        let total = held.total.get_or_insert_with(|| Arc::clone(self.0.get_or_insert_default()));
        total.fetch_add(bytes, Ordering::Relaxed);
        held.bytes += bytes;
    }
}

/// The bytes of one buffer, which count towards its statement's total until this is dropped.
#[derive(Default)]
pub struct HeldBytes {
    bytes: usize,
    total: Option<Arc<AtomicUsize>>,
}

impl HeldBytes {
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Releases up to `bytes`.
    pub fn shrink(&mut self, bytes: usize) {
        let bytes = bytes.min(self.bytes);
        if let Some(total) = self.total.as_ref().filter(|_| bytes > 0) {
            total.fetch_sub(bytes, Ordering::Relaxed);
            self.bytes -= bytes;
        }
    }
}

impl Drop for HeldBytes {
    fn drop(&mut self) {
        self.shrink(self.bytes);
    }
}

/// Returns the bytes that an operator may hold however much others do, so that it does not spill
/// row by row.
pub fn spill_allowance(limits: &Limits) -> usize {
    (limits.memory_bytes / 32).min(limits.spill_allowance_bytes)
}

/// Returns the memory limit for one statement on a node with `node_bytes` of SQL memory.
pub(crate) fn statement_limit(node_bytes: usize, limits: &Limits) -> usize {
    let part = node_bytes / limits.memory_divisor;
    // A limit below the default was set on purpose, so it is not raised.
    let lowered = limits.memory_bytes < Limits::default().memory_bytes;
    let share = if lowered { limits.memory_bytes } else { limits.memory_bytes.max(part) };
    share.min(node_bytes)
}

/// Returns the error for a statement that exceeds its own memory limit.
pub fn out_of_memory(share: usize) -> SqlError {
    SqlError::new(
        SqlState::OUT_OF_MEMORY,
        format!("statement needs more than its memory limit of {share} bytes"),
    )
    .with_hint(
        "Select fewer rows or columns, or add a LIMIT; or start the nodes with a larger \
         --max-sql-memory, which also raises the limit per statement.",
    )
}

/// Returns the error for a statement that finds the node's SQL memory exhausted.
fn node_out_of_memory(limit: usize) -> SqlError {
    SqlError::new(
        SqlState::OUT_OF_MEMORY,
        format!("the statements of this node need more than its SQL memory of {limit} bytes"),
    )
    .with_hint(
        "Repeat the statement when others have ended, or on another node; or start the nodes with a \
         larger --max-sql-memory.",
    )
}

/// The memory reservation for the rows of a result, released when this is dropped.
#[derive(Clone, Debug, Default)]
pub struct HeldMemory {
    _account: Option<Arc<Account>>,
}

impl HeldMemory {
    pub fn of(account: Account) -> Self {
        Self { _account: (!account.is_empty()).then(|| Arc::new(account)) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn account(session: &Arc<SessionMemory>, share: usize) -> Account {
        let limits = Limits { memory_bytes: share, memory_step: 100, ..Limits::default() };
        Account::new(session, &limits)
    }

    #[test]
    fn a_reservation_is_released_on_shrink_and_drop() {
        let node = NodeMemory::new(1000);
        let session = SessionMemory::new(&node);
        let mut first = account(&session, 900);
        first.resize_to(150).unwrap();
        assert_eq!((node.used(), session.used()), (200, (200, 200)));
        first.resize_to(700).unwrap();
        first.resize_to(10).unwrap();
        assert_eq!((node.used(), session.used()), (100, (100, 700)));
        let error = first.resize_to(901).unwrap_err();
        assert_eq!(error.code, SqlState::OUT_OF_MEMORY);
        assert!(error.message.ends_with("its memory limit of 900 bytes"), "{error:?}");
        drop(first);
        assert_eq!((node.used(), session.used()), (0, (0, 700)));
    }

    #[test]
    fn accounts_can_reserve_exactly_the_node_limit() {
        let node = NodeMemory::new(1050);
        let (one, other) = (SessionMemory::new(&node), SessionMemory::new(&node));
        let (mut first, mut second) = (account(&one, 900), account(&other, 900));
        first.resize_to(800).unwrap();
        second.resize_to(201).unwrap();
        second.resize_to(250).unwrap();
        assert_eq!(node.used(), 1050);
        let error = second.resize_to(251).unwrap_err();
        assert_eq!(error.code, SqlState::OUT_OF_MEMORY);
        assert!(error.message.ends_with("SQL memory of 1050 bytes"), "{error:?}");
        drop(first);
        second.resize_to(900).unwrap();
        drop(second);
        assert_eq!((node.used(), one.used().0, other.used().0), (0, 0, 0));
    }

    #[test]
    fn the_statement_limit_scales_with_the_node_above_the_default() {
        let limits = Limits::default();
        assert_eq!(statement_limit(4 << 30, &limits), 1 << 30);
        assert_eq!(statement_limit(100 << 20, &limits), 64 << 20);
        assert_eq!(statement_limit(10 << 20, &limits), 10 << 20);
        let limits = Limits { memory_bytes: 1 << 20, ..limits };
        assert_eq!(statement_limit(4 << 30, &limits), 1 << 20);
    }
}
