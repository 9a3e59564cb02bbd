//! The state that the requests of one batch share while it is evaluated.

use std::collections::BTreeMap;

use bytes::Bytes;
use crdb_keys::{Key, Span, Timestamp};
use crdb_proto::kv::{self, error};

use super::args::EvalArgs;
use super::error::{EvalError, failed};
use super::output::{Evaluated, ServedRead};
use crate::stats::NewestVersion;
use crate::{MvccStats, Reader};

/// The form in which a batch stores its writes.
#[derive(Clone, Copy)]
pub(super) enum WriteMode<'a> {
    /// Committed versions.
    Versions {
        at: Timestamp,
        /// Whether the caller fixed the timestamp, so that it must not be raised.
        exact: bool,
    },
    /// Intents of this transaction.
    Intents(&'a kv::TxnMeta),
}

/// A version above the read timestamp that makes the read fail.
pub(super) struct NewerVersion {
    pub(super) key: Key,
    pub(super) existing: Timestamp,
    pub(super) locking: bool,
}

/// One attempt to evaluate a batch at one read timestamp.
pub(super) struct Evaluation<'a, R> {
    pub(super) reader: &'a R,
    pub(super) header: &'a kv::BatchHeader,
    pub(super) args: &'a EvalArgs<'a>,
    pub(super) txn: Option<&'a kv::TxnMeta>,
    pub(super) writes: WriteMode<'a>,
    pub(super) read: Timestamp,
    /// Whether a request of the batch may write.
    pub(super) writing: bool,
    /// The writes of this batch so far, by key.
    pub(super) written: BTreeMap<Key, PendingWrite>,
    /// The newest versions of the keys that a one-phase commit has validated and found without an
    /// intent. It usually writes them next, and need not look them up again.
    pub(super) validated: BTreeMap<Key, (Timestamp, NewestVersion)>,
    /// A span in which the reader has neither a version nor an intent.
    pub(super) empty_span: Option<Span>,
    /// The approximate encoded size of `written`.
    pub(super) bytes: usize,
    /// Bytes of keys and values in the responses.
    pub(super) response_bytes: u64,
    /// The work that the programs of its scans have done.
    pub(super) program_work: u64,
    /// The transaction records that this batch has written, by anchor and id. `None` is a deletion.
    pub(super) records: BTreeMap<(Key, Bytes), Option<kv::TxnRecord>>,
    /// The changes in MVCC statistics from the intents that this batch resolves or reverts.
    pub(super) resolution_stats: BTreeMap<Key, MvccStats>,
    /// The conflicting intents of other transactions found so far.
    pub(super) blocking: BTreeMap<Key, kv::TxnMeta>,
    /// The highest version found that makes a read fail.
    pub(super) newer: Option<NewerVersion>,
    /// The key with the highest version or read at or above the write timestamp, if any.
    pub(super) too_old: Option<(Key, Timestamp)>,
    /// Highest timestamp of an intent or record of the batch.
    pub(super) highest: Option<Timestamp>,
    pub(super) out: Evaluated,
}

/// A write of the current batch that has not been moved to the write batch yet.
pub(super) struct PendingWrite {
    /// The new value, or `None` for a deletion.
    pub(super) value: Option<Bytes>,
    /// The newest existing version, for the statistics of a new version.
    pub(super) below: NewestVersion,
    /// Set if the write becomes an intent.
    pub(super) intent: Option<Box<PendingIntent>>,
}

impl PendingWrite {
    /// Whether the write replaces a stored intent of the same transaction.
    pub(super) fn has_intent(&self) -> bool {
        self.intent.as_ref().is_some_and(|intent| intent.own.is_some())
    }
}

/// The timestamp of a new intent, and the stored intent that it replaces.
pub(super) struct PendingIntent {
    pub(super) own: Option<kv::Intent>,
    pub(super) timestamp: Timestamp,
}

impl<R: Reader> Evaluation<'_, R> {
    /// Whether the intent belongs to the batch's transaction.
    pub(super) fn is_own(&self, intent: &kv::Intent) -> bool {
        match (self.txn, &intent.txn) {
            (Some(own), Some(holder)) => own.id == holder.id,
            _ => false,
        }
    }

    /// Records a conflict with another transaction's intent.
    pub(super) fn record_conflict(&mut self, key: &Key, holder: kv::TxnMeta) {
        self.blocking.insert(key.clone(), holder);
    }

    pub(super) fn record_read(&mut self, span: Span, timestamp: Timestamp) {
        let by_txn = self.txn.is_some();
        self.out.reads.push(ServedRead { span, timestamp, by_txn });
    }

    /// Records that an intent or a transaction record is written at `timestamp`.
    pub(super) fn record_write_timestamp(&mut self, timestamp: Timestamp) {
        self.highest = self.highest.max(Some(timestamp));
    }

    pub(super) fn check_threshold(&self, read: Timestamp) -> Result<(), EvalError> {
        let threshold = self.args.gc_threshold;
        if read >= threshold {
            return Ok(());
        }
        let message = format!("a read at {read} is below {threshold}, the GC threshold");
        let kind = kv::ReadBelowThreshold { threshold: Some(threshold.into()) };
        Err(failed(error::Kind::ReadBelowThreshold(kind), message))
    }
}
