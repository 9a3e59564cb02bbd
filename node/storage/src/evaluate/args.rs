//! The inputs that the leaseholder passes to an evaluation.

use std::fmt;

use crdb_keys::Timestamp;
use crdb_proto::kv;

use super::program::ScanInterpreter;
use crate::Limits;

/// The read and write timestamps of a batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BatchTimestamps {
    /// Timestamp of the reads.
    pub read: Timestamp,
    /// Timestamp of the versions written.
    pub write: Timestamp,
}

/// The inputs of an evaluation other than the snapshot and the batch.
#[derive(Clone, Copy)]
pub struct EvalArgs<'a> {
    /// The timestamps of the batch. `write` applies to batches that write versions:
    /// non-transactional ones and those with `one_phase`. A batch with `exact_timestamp` uses
    /// `txn.write_timestamp` instead. So do intents, which are then raised above `floor`.
    pub at: BatchTimestamps,
    /// The leaseholder's clock reading, used to expire transaction records.
    pub now: Timestamp,
    /// The GC threshold. Reads below it fail, because their versions may have been removed.
    pub gc_threshold: Timestamp,
    /// An upper bound on the timestamps of the range's versions. An export of later ones reads
    /// no version, and neither does the validation of a later scan.
    pub newest_version: Timestamp,
    /// Returns the timestamp that a write to a key must exceed, apart from its versions: the
    /// maximum of other transactions' reads, the closed timestamp and the lease start. Called once
    /// for each key written.
    pub floor: &'a dyn Fn(&[u8]) -> Timestamp,
    /// The observed timestamp: versions above it were written after the reader began, so they are
    /// not uncertain. Intents up to the uncertainty limit still conflict.
    pub certain_above: Timestamp,
    /// Whether another transaction holds an unreplicated lock on a key that conflicts with the
    /// given strength. Called for the rows of SKIP LOCKED reads.
    pub skip: &'a dyn Fn(&[u8], kv::LockStrength) -> bool,
    /// Called with the key and the holder of each intent that a SKIP LOCKED read omits.
    pub skipped_intent: &'a dyn Fn(&[u8], &kv::TxnMeta),
    /// Returns a transaction's commit timestamp, if it is known to have committed. Non-locking
    /// reads treat its intents as versions at that timestamp and need not wait for their
    /// resolution.
    pub committed: &'a dyn Fn(&[u8]) -> Option<Timestamp>,
    /// The loader of scan programs. Without one, a scan that has a program fails.
    pub interpreter: Option<&'a dyn ScanInterpreter>,
    /// The limits at which the evaluation stops early.
    pub limits: Limits,
}

impl EvalArgs<'_> {
    /// Creates arguments without leaseholder state: no timestamp cache and no lock table.
    #[must_use]
    pub fn standalone(at: BatchTimestamps, now: Timestamp) -> Self {
        Self {
            at,
            now,
            gc_threshold: Timestamp::ZERO,
            newest_version: Timestamp::MAX,
            floor: &|_| Timestamp::ZERO,
            certain_above: Timestamp::MAX,
            skip: &|_, _| false,
            skipped_intent: &|_, _| {},
            committed: &|_| None,
            interpreter: None,
            limits: Limits::default(),
        }
    }
}

impl fmt::Debug for EvalArgs<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("EvalArgs")
            .field("at", &self.at)
            .field("now", &self.now)
            .field("gc_threshold", &self.gc_threshold)
            .finish_non_exhaustive()
    }
}
