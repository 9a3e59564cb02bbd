//! Batch evaluation: turns a batch of requests into responses and a write batch.
//!
//! Evaluation is a pure function of a snapshot, the batch, and the leaseholder's in-memory state
//! ([`EvalArgs`]). The replica does everything around it: choosing timestamps, latching, locking,
//! waiting, checking the lease, and replicating.
//!
//! ```text
//!           snapshot     EvalArgs: timestamps, clock, write floor, locks to skip
//!               │             │
//!  batch ───▶ request by request ───▶ Evaluated: responses, write batch, final timestamps,
//!               │                       spans read, locks taken, intents resolved
//!               └──────────────────▶ EvalError: an error for the client, intents to wait for,
//!                                       or a timestamp to advance the clock past
//! ```
//!
//! A read sees the versions at the read timestamp, overlaid with the intents of its own transaction
//! and then with the earlier writes of the same batch. Conditional puts, increments and deletions
//! use the newest version of a key regardless of the read timestamp, because that version
//! determines the effect of the write.
//!
//! Writes become intents if the batch belongs to a transaction and is not a one-phase commit.
//! Otherwise they become versions. Both conflict with the intents of other transactions. A batch
//! reports all such intents at once, up to a limit, and returns no responses until they are
//! resolved.
//!
//! Invariants:
//! 1. A version is written only above every existing version of its key and above the key's floor.
//!    Otherwise the caller gets [`EvalError::WriteTooOld`] or, if the timestamp is fixed, the
//!    client gets `TxnRetry`. An intent is written at a higher timestamp instead.
//! 2. A key has at most one intent. A request that finds another transaction's intent writes
//!    nothing.
//! 3. An error means that the batch has no effect.
//! 4. Neither the command nor the responses exceed their limits. A request that a limit stops
//!    returns a resume span, and a read-only batch completes at least one request, or one key of
//!    it.
//! 5. The status of a transaction record only advances: to STAGING, then to COMMITTED or ABORTED,
//!    which are final.
//! 6. Replaying a batch with the same sequence number does not change its intents.

mod arena;
mod covered;
mod gc;
mod read;
mod record;
mod resolve;
mod spans;
mod validate;
mod write;

use std::collections::BTreeMap;
use std::fmt;

use bytes::Bytes;
pub use crdb_keys::Access;
use crdb_keys::pretty::Pretty;
use crdb_keys::{Key, Span, Timestamp};
use crdb_proto::kv;
use crdb_proto::kv::{BatchRequest, error, request, response};

pub use self::gc::ABANDONED_AFTER;
pub use self::record::{EXPIRES_AFTER, RECORD_WINDOW};
pub use self::spans::{latch_spans, out_of_bounds};
use self::write::Written;
use crate::{Error, Limits, MvccStats, Reader, WriteBatch};

const TXN_ID_LEN: usize = 16;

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
    /// Returns a transaction's commit timestamp, if it is known to have committed. Non-locking
    /// reads treat its intents as versions at that timestamp and need not wait for their
    /// resolution.
    pub committed: &'a dyn Fn(&[u8]) -> Option<Timestamp>,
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
            floor: &|_| Timestamp::ZERO,
            certain_above: Timestamp::MAX,
            skip: &|_, _| false,
            committed: &|_| None,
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

/// A span that was read, for the timestamp cache: nothing may be written to it at or below
/// `timestamp` any more.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ServedRead {
    /// The span that was read, truncated where a limit stopped the read.
    pub span: Span,
    /// The timestamp of the read. A one-phase batch validates at its write timestamp, so this is
    /// not always the read timestamp of the batch.
    pub timestamp: Timestamp,
    /// Whether the read is attributed to the batch's transaction, whose own writes it then does not
    /// push. If false, it pushes the writes of every transaction.
    pub by_txn: bool,
}

/// The result of a successful evaluation.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Evaluated {
    /// One response for each request. There are fewer if a read-only batch reached its byte limit;
    /// the remaining requests were then not evaluated.
    pub responses: Vec<kv::Response>,
    /// The writes; empty for a batch that changes nothing.
    pub batch: WriteBatch,
    /// The timestamp at which the reads were served. It exceeds the one in the arguments if the
    /// batch allowed that and found newer versions. The caller must then advance its clock and
    /// check again that its lease covers the timestamp.
    pub read_timestamp: Timestamp,
    /// The highest timestamp of any version, intent or transaction end that was written, or `None`
    /// if there was none. If it exceeds the one in the arguments, the caller must check again that
    /// its lease covers it.
    pub write_timestamp: Option<Timestamp>,
    /// The change in the range's MVCC statistics.
    pub stats: MvccStats,
    /// The spans that were read. They must be added to the timestamp cache before the latches are
    /// released.
    pub reads: Vec<ServedRead>,
    /// The unreplicated locks that the batch's transaction acquired. They must be added to the lock
    /// table before the latches are released.
    pub locks: Vec<(Key, kv::LockStrength)>,
    /// The highest commit timestamp of a resolved intent that had been written at a lower
    /// timestamp.
    pub moved: Option<Timestamp>,
    /// Transaction ids, each with a span in which the transaction has no intents once the batch is
    /// applied.
    pub resolved: Vec<(Bytes, Span)>,
    /// The id of the transaction that this batch commits in one phase. Its locks in this range can
    /// be released once the batch is applied.
    pub released: Option<Bytes>,
}

/// The reason why an evaluation produced no result.
#[derive(Clone, Debug, PartialEq, thiserror::Error)]
pub enum EvalError {
    /// An error to return to the client.
    #[error("{}", .0.message)]
    Kv(Box<kv::Error>),
    /// A key was written or read at or above the timestamp of a new version. The caller advances
    /// its clock past `newest` and evaluates again.
    #[error("the key {} was written or read at {newest}, not below the write", Pretty(.key))]
    WriteTooOld {
        /// The key.
        key: Key,
        /// The timestamp of the key's newest version or read.
        newest: Timestamp,
    },
    /// Conflicting intents of other transactions, in key order and possibly incomplete. The caller
    /// waits for these transactions or pushes them, and evaluates again.
    #[error("intents of {} other transactions are in the way", .0.len())]
    Intents(Vec<(Key, kv::TxnMeta)>),
    /// The snapshot could not be read.
    #[error(transparent)]
    Storage(#[from] Error),
}

/// Creates a KV error with the given kind and message.
#[must_use]
pub fn kv_error(kind: error::Kind, message: impl Into<String>) -> kv::Error {
    kv::Error { message: message.into(), kind: Some(kind) }
}

fn invalid(message: impl Into<String>) -> EvalError {
    failed(error::Kind::Invalid(kv::Invalid {}), message)
}

fn failed(kind: error::Kind, message: impl Into<String>) -> EvalError {
    EvalError::Kv(Box::new(kv_error(kind, message)))
}

/// Evaluates `batch` against `reader`.
pub fn evaluate(
    reader: &impl Reader,
    batch: &BatchRequest,
    args: &EvalArgs<'_>,
) -> Result<Evaluated, EvalError> {
    let none = kv::BatchHeader::default();
    let header = batch.header.as_ref().unwrap_or(&none);
    let mut read = args.at.read;
    loop {
        let outcome = Evaluation::new(reader, header, args, read, batch)?.run(batch);
        match (outcome, header.can_forward_read_timestamp) {
            // The transaction has read nothing before this batch, so the batch can restart at the
            // timestamp of the newer version.
            (Err(EvalError::Kv(error)), true) => match newer_version(&error) {
                Some(existing) if existing > read => read = existing,
                _ => return Err(EvalError::Kv(error)),
            },
            (outcome, _) => return outcome,
        }
    }
}

/// Returns the timestamp of the newer version that made a read fail, if `error` is of that kind.
fn newer_version(error: &kv::Error) -> Option<Timestamp> {
    match &error.kind {
        Some(error::Kind::ReadUncertain(met)) => met.existing.map(Into::into),
        Some(error::Kind::WriteTooOld(met)) => met.existing.map(Into::into),
        _ => None,
    }
}

/// The form in which a batch stores its writes.
#[derive(Clone, Copy)]
enum Writes<'a> {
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
struct Newer {
    key: Key,
    existing: Timestamp,
    locking: bool,
}

struct Evaluation<'a, R> {
    reader: &'a R,
    header: &'a kv::BatchHeader,
    args: &'a EvalArgs<'a>,
    txn: Option<&'a kv::TxnMeta>,
    writes: Writes<'a>,
    read: Timestamp,
    /// Whether a request of the batch may write.
    writing: bool,
    /// The writes of this batch so far, by key.
    written: BTreeMap<Key, Written>,
    /// The approximate encoded size of `written`.
    bytes: usize,
    /// Bytes of keys and values in the responses.
    answered: u64,
    /// The transaction records that this batch has written, by anchor and id. `None` is a deletion.
    records: BTreeMap<(Key, Bytes), Option<kv::TxnRecord>>,
    /// The changes in MVCC statistics from the intents that this batch resolves or reverts.
    tidied: BTreeMap<Key, MvccStats>,
    /// The conflicting intents of other transactions found so far.
    blocking: BTreeMap<Key, kv::TxnMeta>,
    /// The highest version found that makes a read fail.
    newer: Option<Newer>,
    /// The key with the highest version or read at or above the write timestamp, if any.
    too_old: Option<(Key, Timestamp)>,
    /// Highest timestamp of an intent or record of the batch.
    highest: Option<Timestamp>,
    out: Evaluated,
}

impl<'a, R: Reader> Evaluation<'a, R> {
    fn new(
        reader: &'a R,
        header: &'a kv::BatchHeader,
        args: &'a EvalArgs<'a>,
        read: Timestamp,
        batch: &BatchRequest,
    ) -> Result<Self, EvalError> {
        let txn = header.txn.as_ref();
        if txn.is_some_and(|txn| txn.id.len() != TXN_ID_LEN) {
            return Err(invalid(format!("the id of a transaction is not of {TXN_ID_LEN} bytes")));
        }
        let writes = match txn {
            Some(txn) if !header.one_phase => Writes::Intents(txn),
            Some(txn) if header.exact_timestamp => {
                Writes::Versions { at: write_timestamp(txn)?, exact: true }
            }
            None if header.exact_timestamp => {
                return Err(invalid("an exact timestamp is for transactions"));
            }
            _ => Writes::Versions { at: args.at.write, exact: false },
        };
        check_mixture(batch, header)?;
        Ok(Self {
            reader,
            header,
            args,
            txn,
            writes,
            read,
            writing: batch.has_writes(),
            written: BTreeMap::new(),
            bytes: 0,
            answered: 0,
            records: BTreeMap::new(),
            tidied: BTreeMap::new(),
            blocking: BTreeMap::new(),
            newer: None,
            too_old: None,
            highest: None,
            out: Evaluated::default(),
        })
    }

    fn run(mut self, batch: &BatchRequest) -> Result<Evaluated, EvalError> {
        self.out.responses.reserve(batch.requests.len());
        for (index, request) in batch.requests.iter().enumerate() {
            let kind = request.kind.as_ref().ok_or_else(|| {
                invalid(format!("request {index} is of a kind this node does not know"))
            })?;
            let response = self.request(index, kind)?;
            self.out.responses.push(kv::Response { kind: Some(response) });
            if self.blocking.len() >= self.args.limits.conflicting_intents {
                break;
            }
            // A request that must wait for an intent anyway reports newer versions after the wait,
            // when there may be more.
            if self.blocking.is_empty() {
                self.check_newer()?;
            }
            if !self.writing && self.answered >= self.args.limits.response_bytes {
                break;
            }
        }
        self.finish(batch)
    }

    fn request(&mut self, index: usize, kind: &request::Kind) -> Result<response::Kind, EvalError> {
        use request::Kind as Request;
        use response::Kind as Response;
        Ok(match kind {
            Request::Get(get) => Response::Get(self.get(get)?),
            Request::Scan(scan) => Response::Scan(self.scan(scan)?),
            Request::Validate(validate) => Response::Validate(self.validate(validate)?),
            Request::Put(put) => Response::Put(self.put(put)?),
            Request::ConditionalPut(put) => Response::Put(self.conditional_put(index, put)?),
            Request::Delete(delete) => Response::Delete(self.delete(delete)?),
            Request::DeleteRange(delete) => Response::DeleteRange(self.delete_range(delete)?),
            Request::Increment(increment) => Response::Increment(self.increment(increment)?),
            Request::EndTxn(end) => Response::EndTxn(self.end_txn(end)?),
            Request::HeartbeatTxn(beat) => Response::HeartbeatTxn(self.heartbeat_txn(beat)?),
            Request::PushTxn(push) => Response::PushTxn(self.push_txn(push)?),
            Request::QueryTxn(query) => Response::QueryTxn(self.query_txn(query)?),
            Request::RecoverTxn(recover) => Response::RecoverTxn(self.recover_txn(recover)?),
            Request::RemoveTxnRecord(remove) => {
                Response::RemoveTxnRecord(self.remove_txn_record(remove)?)
            }
            Request::QueryIntent(query) => Response::QueryIntent(self.query_intent(query)?),
            Request::ResolveIntent(resolve) => {
                Response::ResolveIntent(self.resolve_intent(resolve)?)
            }
            Request::RevertIntent(revert) => Response::RevertIntent(self.revert_intent(revert)?),
            Request::Gc(gc) => Response::Gc(self.gc(gc)?),
            // These requests concern the range or the leaseholder's memory, not the stored data.
            Request::ReleaseLocks(_)
            | Request::Split(_)
            | Request::Unsplit(_)
            | Request::TransferLease(_)
            | Request::RangeStatus(_)
            | Request::Enqueue(_)
            | Request::QueryLocks(_) => {
                return Err(invalid(format!("request {index} is of a kind not served here")));
            }
        })
    }

    fn finish(mut self, batch: &BatchRequest) -> Result<Evaluated, EvalError> {
        if !self.blocking.is_empty() {
            return Err(EvalError::Intents(self.blocking.into_iter().collect()));
        }
        self.check_newer()?;
        if let Some((key, newest)) = self.too_old.take() {
            return Err(match self.writes {
                Writes::Versions { exact: true, .. } => retry(newest.next()),
                _ => EvalError::WriteTooOld { key, newest },
            });
        }
        self.flush_written()?;
        self.flush_records();
        let tidied = std::mem::take(&mut self.tidied);
        tidied.into_values().for_each(|stats| self.out.stats += stats);
        self.out.read_timestamp = self.read;
        self.out.write_timestamp = self.highest;
        self.check_deadline(batch)?;
        if self.header.one_phase && self.writing {
            self.out.released = self.txn.map(|txn| txn.id.clone());
        }
        Ok(self.out)
    }

    fn check_newer(&mut self) -> Result<(), EvalError> {
        let Some(Newer { key, existing, locking }) = self.newer.take() else { return Ok(()) };
        let message = format!(
            "the key {} was written at {existing}, above the read at {}",
            Pretty(&key),
            self.read
        );
        let existing = Some(existing.into());
        let kind = if locking {
            error::Kind::WriteTooOld(kv::WriteTooOld { key, existing })
        } else {
            error::Kind::ReadUncertain(kv::ReadUncertain { key, existing })
        };
        Err(failed(kind, message))
    }

    /// Checks the deadline of reads, writes and commits. Transaction cleanup has no deadline.
    fn check_deadline(&self, batch: &BatchRequest) -> Result<(), EvalError> {
        let Some(deadline) = self.header.deadline else { return Ok(()) };
        let mut kinds = batch.requests.iter().filter_map(|request| request.kind.as_ref());
        if !kinds.any(request::Kind::has_deadline) {
            return Ok(());
        }
        let would_be = self.out.write_timestamp.map_or(self.read, |write| write.max(self.read));
        if would_be <= deadline.into() {
            return Ok(());
        }
        let message = format!(
            "the batch would be served at {would_be}, after its deadline {}",
            Timestamp::from(deadline)
        );
        let would_be = Some(would_be.into());
        let kind = kv::DeadlineExceeded { deadline: Some(deadline), would_be };
        Err(failed(error::Kind::DeadlineExceeded(kind), message))
    }

    /// Whether the intent belongs to the batch's transaction.
    fn is_own(&self, intent: &kv::Intent) -> bool {
        match (self.txn, &intent.txn) {
            (Some(own), Some(holder)) => own.id == holder.id,
            _ => false,
        }
    }

    /// Records a conflict with another transaction's intent.
    fn block(&mut self, key: &Key, holder: kv::TxnMeta) {
        self.blocking.insert(key.clone(), holder);
    }

    fn served(&mut self, span: Span, timestamp: Timestamp) {
        let by_txn = self.txn.is_some();
        self.out.reads.push(ServedRead { span, timestamp, by_txn });
    }

    /// Records that an intent or a transaction record is written at `timestamp`.
    fn reaches(&mut self, timestamp: Timestamp) {
        self.highest = self.highest.max(Some(timestamp));
    }

    fn check_threshold(&self, read: Timestamp) -> Result<(), EvalError> {
        let threshold = self.args.gc_threshold;
        if read >= threshold {
            return Ok(());
        }
        let message = format!(
            "a read at {read} is below {threshold}, before which versions are no longer kept"
        );
        let kind = kv::ReadBelowThreshold { threshold: Some(threshold.into()) };
        Err(failed(error::Kind::ReadBelowThreshold(kind), message))
    }
}

/// Rejects batches that would not see their own effects. Reads and writes look up intents in the
/// snapshot, so they would miss the resolutions and reverts of the same batch.
fn check_mixture(batch: &BatchRequest, header: &kv::BatchHeader) -> Result<(), EvalError> {
    use request::Kind;
    let has = |is: fn(&Kind) -> bool| {
        batch.requests.iter().filter_map(|request| request.kind.as_ref()).any(is)
    };
    let tidies =
        |kind: &Kind| matches!(kind, Kind::ResolveIntent(_) | Kind::RevertIntent(_) | Kind::Gc(_));
    if has(tidies) && has(|kind| kind.has_deadline() && !matches!(kind, Kind::EndTxn(_))) {
        return Err(invalid("a batch reads or writes keys and also resolves intents or collects"));
    }
    if header.one_phase && has(|kind| matches!(kind, Kind::EndTxn(_))) {
        return Err(invalid("a one-phase batch commits without an end of its transaction"));
    }
    Ok(())
}

fn write_timestamp(txn: &kv::TxnMeta) -> Result<Timestamp, EvalError> {
    txn.write_timestamp
        .map(Timestamp::from)
        .filter(|timestamp| !timestamp.is_zero())
        .ok_or_else(|| invalid("a transaction that writes has no write timestamp"))
}

fn retry(needed: Timestamp) -> EvalError {
    let kind = kv::TxnRetry { needed: Some(needed.into()) };
    failed(
        error::Kind::TxnRetry(kind),
        format!("the transaction can commit at {needed}, not before"),
    )
}

fn check_key(key: &Key) -> Result<(), EvalError> {
    if key.is_empty() { Err(invalid("a request has an empty key")) } else { Ok(()) }
}

fn check_span(start: &Key, end: &Key) -> Result<Span, EvalError> {
    if start.is_empty() || start >= end {
        let (start, end) = (Pretty(start), Pretty(end));
        return Err(invalid(format!("a request has the empty span [{start}, {end})")));
    }
    Ok(Span::new(start.clone(), end.clone()))
}

/// Validates the span of a request in which an empty end means the single key `start`.
fn check_span_or_point(start: &Key, end: &Key) -> Result<Span, EvalError> {
    if !end.is_empty() {
        return check_span(start, end);
    }
    check_key(start)?;
    Ok(Span::point(start.clone()))
}

#[cfg(test)]
mod tests;
