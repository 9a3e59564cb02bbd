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
mod args;
mod empty_span;
mod error;
mod evaluation;
mod export;
mod gc;
mod output;
mod program;
mod read;
mod record;
mod resolve;
mod span_union;
mod spans;
mod validate;
mod write;

use std::collections::BTreeMap;

pub use crdb_keys::Access;
use crdb_keys::Timestamp;
use crdb_keys::pretty::Pretty;
use crdb_proto::kv::{self, BatchRequest, request, response};

pub use self::args::{BatchTimestamps, EvalArgs};
pub use self::error::{EvalError, kv_error};
use self::error::{TXN_ID_LEN, failed, invalid, retry, write_timestamp};
use self::evaluation::{Evaluation, NewerVersion, WriteMode};
pub use self::gc::ABANDONED_AFTER;
pub use self::output::{Evaluated, ServedRead};
pub use self::program::{ProcessedRow, ScanInterpreter, ScanProgram};
pub use self::record::{EXPIRES_AFTER, RECORD_WINDOW};
pub use self::spans::{latch_spans, out_of_bounds};
use crate::Reader;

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
        Some(kv::error::Kind::ReadUncertain(met)) => met.existing.map(Into::into),
        Some(kv::error::Kind::WriteTooOld(met)) => met.existing.map(Into::into),
        _ => None,
    }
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
            return Err(invalid(format!("a transaction id must have {TXN_ID_LEN} bytes")));
        }
        let writes = match txn {
            Some(txn) if !header.one_phase => WriteMode::Intents(txn),
            Some(txn) if header.exact_timestamp => {
                WriteMode::Versions { at: write_timestamp(txn)?, exact: true }
            }
            None if header.exact_timestamp => {
                return Err(invalid("an exact timestamp requires a transaction"));
            }
            _ => WriteMode::Versions { at: args.at.write, exact: false },
        };
        check_request_mix(batch, header)?;
        Ok(Self {
            reader,
            header,
            args,
            txn,
            writes,
            read,
            writing: batch.has_writes(),
            written: BTreeMap::new(),
            validated: BTreeMap::new(),
            empty_span: empty_span::find(reader, batch, args.limits.empty_span_puts)?,
            bytes: 0,
            response_bytes: 0,
            program_work: 0,
            records: BTreeMap::new(),
            resolution_stats: BTreeMap::new(),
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
            let limits = &self.args.limits;
            let is_spent = self.response_bytes >= limits.response_bytes
                || self.program_work >= limits.program_work;
            if !self.writing && is_spent {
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
            Request::Export(export) => Response::Export(self.export(export)?),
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
            | Request::Merge(_)
            | Request::Fence(_)
            | Request::TransferLease(_)
            | Request::RangeStatus(_)
            | Request::Enqueue(_)
            | Request::QueryLocks(_) => {
                return Err(invalid(format!(
                    "request {index} is of a kind that storage does not evaluate"
                )));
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
                WriteMode::Versions { exact: true, .. } => retry(newest.next()),
                _ => EvalError::WriteTooOld { key, newest },
            });
        }
        self.flush_written()?;
        self.flush_records();
        let resolution_stats = std::mem::take(&mut self.resolution_stats);
        resolution_stats.into_values().for_each(|stats| self.out.stats += stats);
        self.out.read_timestamp = self.read;
        self.out.write_timestamp = self.highest;
        self.check_deadline(batch)?;
        if self.header.one_phase && self.writing {
            self.out.released = self.txn.map(|txn| txn.id.clone());
        }
        Ok(self.out)
    }

    fn check_newer(&mut self) -> Result<(), EvalError> {
        let Some(NewerVersion { key, existing, locking }) = self.newer.take() else {
            return Ok(());
        };
        let message = format!(
            "the key {} was written at {existing}, above the read at {}",
            Pretty(&key),
            self.read
        );
        let existing = Some(existing.into());
        let kind = if locking {
            kv::error::Kind::WriteTooOld(kv::WriteTooOld { key, existing })
        } else {
            kv::error::Kind::ReadUncertain(kv::ReadUncertain { key, existing })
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
        Err(failed(kv::error::Kind::DeadlineExceeded(kind), message))
    }
}

/// Rejects batches that would not see their own effects. Reads and writes look up intents in the
/// snapshot, so they would miss the resolutions and reverts of the same batch.
fn check_request_mix(batch: &BatchRequest, header: &kv::BatchHeader) -> Result<(), EvalError> {
    use request::Kind;
    let has = |is: fn(&Kind) -> bool| {
        batch.requests.iter().filter_map(|request| request.kind.as_ref()).any(is)
    };
    let is_cleanup =
        |kind: &Kind| matches!(kind, Kind::ResolveIntent(_) | Kind::RevertIntent(_) | Kind::Gc(_));
    if has(is_cleanup) && has(|kind| kind.has_deadline() && !matches!(kind, Kind::EndTxn(_))) {
        return Err(invalid("a batch cannot mix reads or writes with intent resolution or GC"));
    }
    if header.one_phase && has(|kind| matches!(kind, Kind::EndTxn(_))) {
        return Err(invalid("a one-phase batch must not contain an EndTxn request"));
    }
    Ok(())
}

#[cfg(test)]
mod tests;
