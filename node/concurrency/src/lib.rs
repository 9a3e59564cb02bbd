//! Concurrency control within one range: latches, the lock table and the timestamp cache.
//!
//! ```text
//! request ─▶ latches ─▶ lock table ─▶ write timestamp: above the timestamp cache and the
//!            held for    held for a    closed timestamp ─▶ evaluation ─▶ reads go to the timestamp
//!            one request transaction                                     cache, locks to the table
//! ```
//!
//! Each rule is a small type without threads or clocks. Where requests wait, a thread-safe wrapper
//! adds wakers. The crate does no I/O or replication, has no timeouts and never blocks a thread.
//! Pushing a lock holder is the waiter's job.
//!
//! | type | decides |
//! |---|---|
//! | [`LatchTable`], [`Latches`] | which requests may evaluate concurrently |
//! | [`LockTable`], [`Locks`] | which transaction holds a key, and which requests wait for it |
//! | [`TimestampCache`] | the lowest timestamp at which a transaction may write a key |
//! | [`WriteTracker`] | how far the closed timestamp may advance |
//! | [`TxnWaits`] | which transactions wait for each other (one for each store, not each range) |
//!
//! The memory of each is bounded, see [`Limits`].

mod latch_table;
mod latches;
mod limits;
mod lock_table;
mod locks;
#[cfg(test)]
mod script;
mod timestamp_cache;
mod txn_waits;
mod write_tracker;

pub use latch_table::{LatchTable, Ticket};
pub use latches::{LatchGuard, Latches};
pub use limits::Limits;
pub use lock_table::{LockRequest, LockTable, LockTicket, LockUse, LockWait};
pub use locks::{LockGuard, Locks, Sequenced};
pub use timestamp_cache::{PointRead, ReadSummary, ReaderId, SpanRead, TimestampCache};
pub use txn_waits::TxnWaits;
pub use write_tracker::{WriteGuard, WriteTracker};
