//! The gateway's half of the transaction protocol.
//!
//! A node has one [`TxnClient`]. Each [`Txn`] is one transaction, driven by one session. It buffers
//! writes, records reads, finds a timestamp at which both are valid, commits, and cleans up. Locks
//! and transaction records live on the leaseholders, whose responses are authoritative. A `Txn`
//! never reruns a statement; it returns an error that asks the caller to.
//!
//! ```text
//! session        Txn                       leaseholders                        in the background
//! ───────        ───                       ────────────                        ─────────────────
//! begin          id, uncertainty limit
//! read ────────▶ overlays own writes ────▶ first read picks T, the others
//!                on the response           read at T; locks rows to be written
//!                Refresher: spans at T ◀── newer value: refresh, then retry    heartbeat each 1 s
//! put, insert ─▶ WriteBuffer                                                   while it holds
//! savepoint ───▶ WriteBuffer keeps                                             locks or intents
//! (buffer full)  flush ──────────────────▶ intents, pushed above the reads of
//!                                          others: the write timestamp grows
//! commit ──────▶ Committer:
//!   nothing written ──────────────────────────────────────────────────────────▶ ReleaseLocks
//!   one range ────[Validate, writes]──────▶ versions at once           1 round
//!     blocked ────[locks on the writes]───▶ waits, then retries
//!   reads elsewhere ─[writes at T]────────▶ versions at T              1 round  ReleaseLocks
//!   several ranges ─[intents]─────────────▶ ┐ all at or below the
//!                  ─[intents, STAGING]────▶ ┘ staged timestamp         1 round  COMMITTED record
//!                  one was pushed: refresh,                                     ResolveIntent
//!                  COMMITTED record ──────▶                            2 rounds RemoveTxnRecord
//! ◀── committed
//! ```
//!
//! Four modules are pure: `buffer` (unsent writes), `refresh` (read spans), `footprint` (locks and
//! intents) and `committer` (the commit state machine). `read`, `commit`, `cleanup` and `heartbeat`
//! do the I/O, and `prefetch` sends the next read of a long statement early.
//!
//! Isolation: under SERIALIZABLE, all reads are validated up to the commit timestamp. Under READ
//! COMMITTED each statement has its own snapshot. Only locked reads, and those that ask for it, are
//! validated at commit, so that no update is lost even if an unreplicated lock is. `presence` has
//! the reads that only a deletion invalidates.
//!
//! Invariants:
//! 1. All reads of a statement see one snapshot. Under SERIALIZABLE all reads of the transaction
//!    do, and it is the snapshot at the commit timestamp. For a SKIP LOCKED read, this holds only
//!    for the rows that it locks.
//! 2. A batch that may have committed the transaction is never resent. If the record does not
//!    reveal its outcome, the client gets an ambiguous result.
//! 3. A commit returns `Ok` only when it is durable: as versions in one range, as a STAGING record
//!    with all its intents at or below its timestamp, or as a COMMITTED record.
//! 4. A transaction that was reported as not committed never commits. If its record was or may have
//!    been written, it stays ABORTED for as long as that matters.
//! 5. No intent is resolved as committed before the COMMITTED record is durable.
//! 6. Every lock and intent is added to the footprint before its request is sent.
//! 7. An aborted transaction never returns a read that misses its own writes: each read either
//!    finds the intents sent earlier, or fails.
//! 8. A retried transaction gets a new id, so it cannot be confused with the previous attempt.

mod background;
pub(crate) mod buffer;
mod catalog_versions;
mod cleanup;
mod client;
mod commit;
pub(crate) mod committer;
mod confinement;
mod coordinator;
mod deadline;
mod error;
mod flush;
mod footprint;
mod global_reads;
mod heartbeat;
mod locks;
mod metrics;
mod open_reads;
mod options;
mod outcome;
mod prefetch;
mod presence;
mod read;
pub(crate) mod refresh;
mod releases;
#[cfg(test)]
mod tests;

pub use catalog_versions::CatalogVersions;
pub use client::{TxnClient, TxnClientConfig};
pub use coordinator::Txn;
pub use deadline::TxnDeadline;
pub use error::{RetryCause, TxnError};
pub use heartbeat::Sleep;
pub use metrics::TxnCounts;
pub use options::{AsOf, LockMark, ReadOptions, SavepointId, StalenessBound, TxnOptions};
pub use outcome::{CommitInfo, CommitKind, CommitOutcome};
pub use releases::PendingReleases;
