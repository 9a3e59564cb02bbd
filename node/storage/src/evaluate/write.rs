//! Evaluation of writes, which become committed versions or transactional intents.
//!
//! An intent keeps a history of its transaction's earlier writes to the key, each with its sequence
//! number, for savepoints and for replayed batches. A replayed write gets its original response and
//! changes nothing. Writes that no savepoint needs are pruned, except the one before the latest,
//! which a replay of the latest batch has to see. A replay of an older batch is rejected.

use std::ops::ControlFlow;

use bytes::Bytes;
use crdb_keys::pretty::Pretty;
use crdb_keys::{Key, Timestamp};
use crdb_proto::kv::{self, error};
use prost::Message as _;

use super::error::{EvalError, check_key, check_span, failed, invalid, write_timestamp};
use super::evaluation::{Evaluation, PendingIntent, PendingWrite, WriteMode};
use super::read::{MergedEntry, Overlay};
use crate::mvcc::{self, Direction, Version};
use crate::stats::NewestVersion;
use crate::{MvccStats, Reader, lock};

/// The current state of a key that is about to be written.
struct WriteBase {
    /// The value that conditional writes compare against.
    value: Option<Bytes>,
    /// The timestamp of the newest version, or zero if it was already checked or need not be.
    newest: Timestamp,
    /// The kind and size of the newest version.
    below: NewestVersion,
    /// The intent of the batch's own transaction.
    own: Option<kv::Intent>,
}

impl WriteBase {
    /// Creates a base without a version to check: the key has none, or the transaction or batch has
    /// already written it.
    fn of(value: Option<Bytes>, own: Option<kv::Intent>) -> Self {
        Self { value, newest: Timestamp::ZERO, below: NewestVersion::Absent, own }
    }
}

impl<R: Reader> Evaluation<'_, R> {
    pub(super) fn put(&mut self, put: &kv::PutRequest) -> Result<kv::PutResponse, EvalError> {
        let base = match self.validated.remove(&put.key) {
            // An unconditional write does not need the old value.
            Some((newest, below)) => Some(WriteBase { value: None, newest, below, own: None }),
            None => self.read_current_state(&put.key)?,
        };
        if let Some(base) = base {
            self.write(&put.key, Some(put.value.clone()), base)?;
        }
        Ok(kv::PutResponse {})
    }

    pub(super) fn conditional_put(
        &mut self,
        index: usize,
        put: &kv::ConditionalPutRequest,
    ) -> Result<kv::PutResponse, EvalError> {
        let Some(base) = self.read_current_state(&put.key)? else { return Ok(kv::PutResponse {}) };
        if base.value == put.expected {
            self.write(&put.key, Some(put.value.clone()), base)?;
            return Ok(kv::PutResponse {});
        }
        let message = format!("the key {} does not have the expected value", Pretty(&put.key));
        let index = u32::try_from(index).unwrap_or(u32::MAX);
        let kind = kv::ConditionFailed { index, key: put.key.clone(), actual: base.value };
        Err(failed(error::Kind::ConditionFailed(kind), message))
    }

    pub(super) fn delete(
        &mut self,
        delete: &kv::DeleteRequest,
    ) -> Result<kv::DeleteResponse, EvalError> {
        let Some(base) = self.read_current_state(&delete.key)? else {
            return Ok(kv::DeleteResponse::default());
        };
        let existed = base.value.is_some();
        match self.writes {
            // There is nothing to delete, so recording a read is enough to keep later writes above
            // it.
            WriteMode::Versions { at, .. } if !existed => {
                self.check_above(&delete.key, base.newest, at);
                self.record_read(crdb_keys::Span::point(delete.key.clone()), at);
            }
            _ => self.write(&delete.key, None, base)?,
        }
        Ok(kv::DeleteResponse { existed })
    }

    pub(super) fn increment(
        &mut self,
        increment: &kv::IncrementRequest,
    ) -> Result<kv::IncrementResponse, EvalError> {
        let key = &increment.key;
        let Some(base) = self.read_current_state(key)? else {
            return Ok(kv::IncrementResponse::default());
        };
        let old = match &base.value {
            None => 0_i64,
            Some(text) => std::str::from_utf8(text)
                .ok()
                .and_then(|text| text.parse().ok())
                .ok_or_else(|| invalid(format!("the key {} is not a counter", Pretty(key))))?,
        };
        let value = old.checked_add(increment.delta).ok_or_else(|| {
            invalid(format!("the counter {} would overflow: {old} is its value", Pretty(key)))
        })?;
        self.write(key, Some(value.to_string().into()), base)?;
        Ok(kv::IncrementResponse { value })
    }

    pub(super) fn delete_range(
        &mut self,
        delete: &kv::DeleteRangeRequest,
    ) -> Result<kv::DeleteRangeResponse, EvalError> {
        let span = check_span(&delete.start, &delete.end)?;
        let WriteMode::Versions { at, .. } = self.writes else {
            return Err(invalid("a transaction can delete a span only in a one-phase commit"));
        };
        let mut to_delete: Vec<(Key, Timestamp, NewestVersion)> = Vec::new();
        let mut foreign = Vec::new();
        let mut own_intent = false;
        let mut resume = None;
        let mut bytes = 0;
        let limits = self.args.limits;
        // A request without a limit is all or nothing.
        let (limit, limit_bytes) = match delete.max_keys {
            0 => (u64::MAX, usize::MAX),
            keys => (keys, limits.delete_range_bytes),
        };
        let mut visit = |key: &[u8], entry: MergedEntry<'_>| {
            let (newest, below) = match entry {
                MergedEntry::Version(_, None) | MergedEntry::Own(None) => {
                    return ControlFlow::Continue(());
                }
                MergedEntry::Version(newest, Some(value)) => {
                    (newest, NewestVersion::Value(value.len()))
                }
                // An earlier write of this batch has already recorded the version below it.
                MergedEntry::Own(Some(_)) | MergedEntry::Foreign(_) => {
                    (Timestamp::ZERO, NewestVersion::Absent)
                }
            };
            if to_delete.len() as u64 >= limit || bytes >= limit_bytes {
                let start = Bytes::copy_from_slice(key);
                resume = Some(kv::Span { start, end: delete.end.clone() });
                return ControlFlow::Break(());
            }
            let key = Bytes::copy_from_slice(key);
            if let MergedEntry::Foreign(holder) = entry {
                foreign.push((key, holder.clone()));
            } else {
                own_intent |=
                    matches!(entry, MergedEntry::Own(_)) && !self.written.contains_key(&key);
                bytes += key.len();
                to_delete.push((key, newest, below));
            }
            // The writes below report a command that is too large.
            if bytes > limits.command_bytes || foreign.len() >= limits.conflicting_intents {
                ControlFlow::Break(())
            } else {
                ControlFlow::Continue(())
            }
        };
        let blocks = |intent: kv::Intent| Some(Overlay::Foreign(intent.txn.unwrap_or_default()));
        self.visit_merged(&span, Timestamp::MAX, Direction::Forward, &blocks, &mut visit)?;
        if own_intent {
            return Err(one_phase_with_intents());
        }
        if !foreign.is_empty() {
            self.blocking.extend(foreign);
            return Ok(kv::DeleteRangeResponse::default());
        }
        let deleted = to_delete.len() as u64;
        for (key, newest, below) in to_delete {
            self.write(&key, None, WriteBase { value: None, newest, below, own: None })?;
        }
        let end = resume.as_ref().map_or(span.end, |resume| resume.start.clone());
        self.record_read(crdb_keys::Span::new(span.start, end), at);
        Ok(kv::DeleteRangeResponse { deleted, resume })
    }

    /// Reads the current state of a key that is about to be written. If another transaction has an
    /// intent there, records the conflict and returns `None`.
    fn read_current_state(&mut self, key: &Key) -> Result<Option<WriteBase>, EvalError> {
        check_key(key)?;
        if let Some(written) = self.written.get(key) {
            return Ok(Some(WriteBase::of(written.value.clone(), None)));
        }
        if self.empty_span.as_ref().is_some_and(|span| span.contains_key(key)) {
            return Ok(Some(WriteBase::of(None, None)));
        }
        if let Some(intent) = lock::get_intent(self.reader, key)? {
            if !self.is_own(&intent) {
                self.record_conflict(key, intent.txn.unwrap_or_default());
                return Ok(None);
            }
            let WriteMode::Intents(txn) = self.writes else { return Err(one_phase_with_intents()) };
            if let Some(value) = value_below(&intent, txn.sequence) {
                let value = value.clone();
                return Ok(Some(WriteBase::of(value, Some(intent))));
            }
            let version = mvcc::newest(self.reader, key)?;
            let value = version.and_then(|version| version.value);
            return Ok(Some(WriteBase::of(value, Some(intent))));
        }
        let version = mvcc::newest(self.reader, key)?;
        let below = NewestVersion::of(version.as_ref());
        Ok(Some(match version {
            Some(Version { timestamp, value }) => {
                WriteBase { value, newest: timestamp, below, own: None }
            }
            None => WriteBase::of(None, None),
        }))
    }

    fn write(&mut self, key: &Key, value: Option<Bytes>, base: WriteBase) -> Result<(), EvalError> {
        // Estimate the size of the entry in the write batch.
        self.bytes += key.len() + value.as_ref().map_or(0, Bytes::len) + mvcc::VERSION_LEN + 8;
        self.bytes += base.own.as_ref().map_or(0, kv::Intent::encoded_len);
        if self.bytes > self.args.limits.command_bytes {
            return Err(too_large(key, self.bytes, self.args.limits.command_bytes));
        }
        if let Some(written) = self.written.get_mut(key) {
            written.value = value;
            return Ok(());
        }
        let below = base.below;
        let intent = match self.writes {
            WriteMode::Versions { at, .. } => {
                let floor = (self.args.floor)(key);
                self.check_above(key, base.newest.max(floor), at);
                None
            }
            WriteMode::Intents(txn) => Some(Box::new(self.pending_intent(key, txn, base)?)),
        };
        self.written.insert(key.clone(), PendingWrite { value, below, intent });
        Ok(())
    }

    /// Chooses the timestamp of an intent: the transaction's, raised above the key's versions and
    /// floor.
    fn pending_intent(
        &mut self,
        key: &Key,
        txn: &kv::TxnMeta,
        base: WriteBase,
    ) -> Result<PendingIntent, EvalError> {
        if txn.sequence == 0 || txn.anchor.is_empty() {
            return Err(invalid("a transaction that writes has no anchor or no sequence number"));
        }
        let asked = write_timestamp(txn)?;
        let timestamp = match &base.own {
            // A replayed write keeps its timestamp. Raising it could invalidate a parallel commit
            // that relies on it.
            Some(own) if sequence(own) >= txn.sequence => lock::timestamp(own),
            own => {
                let floor = (self.args.floor)(key).max(self.args.gc_threshold);
                let own = own.as_ref().map_or(Timestamp::ZERO, lock::timestamp);
                asked.max(own).max(base.newest.max(floor).next())
            }
        };
        self.record_write_timestamp(timestamp);
        Ok(PendingIntent { own: base.own, timestamp })
    }

    /// Records a write-too-old conflict unless `at` is above `highest`, the key's newest version or
    /// read.
    fn check_above(&mut self, key: &Key, highest: Timestamp, at: Timestamp) {
        if highest >= at && self.too_old.as_ref().is_none_or(|(_, newest)| *newest < highest) {
            self.too_old = Some((key.clone(), highest));
        }
    }

    /// Moves the pending writes into the write batch.
    pub(super) fn flush_written(&mut self) -> Result<(), EvalError> {
        let written = std::mem::take(&mut self.written);
        if let (false, WriteMode::Versions { at, .. }) = (written.is_empty(), self.writes) {
            self.record_write_timestamp(at);
        }
        for (key, PendingWrite { value, below, intent }) in written {
            match (self.writes, intent) {
                (WriteMode::Intents(txn), Some(pending_intent)) => {
                    let own = pending_intent.own.as_ref();
                    let before = own.map(|own| MvccStats::of_intent(key.len(), own));
                    if let Some(mut intent) =
                        next_intent(&key, txn, self.savepoints(), *pending_intent, value)?
                    {
                        intent.catalog_version = self.header.catalog_version_of(&key);
                        let after = MvccStats::of_intent(key.len(), &intent);
                        self.out.stats += after - before.unwrap_or_default();
                        lock::put_intent(&mut self.out.batch, &key, &intent);
                    }
                }
                (WriteMode::Versions { at, .. }, _) => {
                    let bytes = value.as_ref().map(Bytes::len);
                    self.out.stats += MvccStats::of_version(key.len(), below, bytes);
                    mvcc::put(&mut self.out.batch, &key, at, value.as_deref());
                }
                (WriteMode::Intents(_), None) => {
                    return Err(invalid("a write of a transaction has no timestamp"));
                }
            }
        }
        Ok(())
    }

    /// Returns the sequence numbers of the transaction's savepoints, if the header lists them.
    fn savepoints(&self) -> Option<&[u32]> {
        self.header.savepoints.as_ref().map(|savepoints| savepoints.sequences.as_slice())
    }

    /// Whether the batch contains a write that is not a replay.
    pub(super) fn has_new_writes(&self) -> bool {
        self.written.values().any(|written| match (&written.intent, self.writes) {
            (Some(pending_intent), WriteMode::Intents(txn)) => {
                pending_intent.own.as_ref().is_none_or(|own| sequence(own) < txn.sequence)
            }
            _ => true,
        })
    }
}

/// The error for a batch that exceeds the maximum command size at `key`.
pub(super) fn too_large(key: &Key, bytes: usize, limit: usize) -> EvalError {
    let kind = kv::TooLarge { key: key.clone(), bytes: bytes as u64, limit: limit as u64 };
    failed(
        error::Kind::TooLarge(kind),
        format!(
            "the writes up to the key {} take {bytes} bytes, which exceeds the maximum command \
             size of {limit} bytes",
            Pretty(key)
        ),
    )
}

/// Returns the sequence number of an intent's latest write.
pub(super) fn sequence(intent: &kv::Intent) -> u32 {
    intent.txn.as_ref().map_or(0, |txn| txn.sequence)
}

/// Returns an intent's value before the write with sequence number `below`. The outer `None` means
/// that there was no earlier write.
fn value_below(intent: &kv::Intent, below: u32) -> Option<&Option<Bytes>> {
    if sequence(intent) < below {
        return Some(&intent.value);
    }
    let earlier = intent.history.iter().rev().find(|write| write.sequence < below)?;
    Some(&earlier.value)
}

/// Returns the intent after a write, or `None` if the write is a replay.
fn next_intent(
    key: &Key,
    txn: &kv::TxnMeta,
    savepoints: Option<&[u32]>,
    PendingIntent { own, timestamp }: PendingIntent,
    value: Option<Bytes>,
) -> Result<Option<kv::Intent>, EvalError> {
    let mut history = Vec::new();
    if let Some(own) = own {
        let latest = sequence(&own);
        if latest >= txn.sequence {
            let existing = if latest == txn.sequence {
                Some(&own.value)
            } else {
                let same = own.history.iter().find(|write| write.sequence == txn.sequence);
                same.map(|write| &write.value)
            };
            if existing == Some(&value) {
                return Ok(None);
            }
            return Err(invalid(format!(
                "a write with number {} to {} comes after another one with number {latest}",
                txn.sequence,
                Pretty(key)
            )));
        }
        history = own.history;
        if let Some(savepoints) = savepoints {
            prune_history(&mut history, latest, savepoints);
        }
        history.push(kv::SequencedValue { sequence: latest, value: own.value });
    }
    let txn = kv::TxnMeta { write_timestamp: Some(timestamp.into()), ..txn.clone() };
    Ok(Some(kv::Intent { txn: Some(txn), value, history, catalog_version: 0 }))
}

/// Removes the writes before `latest` that no savepoint can roll back to.
fn prune_history(history: &mut Vec<kv::SequencedValue>, latest: u32, savepoints: &[u32]) {
    let ends: Vec<u32> = history.iter().skip(1).map(|w| w.sequence).chain([latest]).collect();
    let mut ends = ends.into_iter();
    history.retain(|write| {
        let above = ends.next().unwrap_or(latest);
        let first = savepoints.partition_point(|savepoint| *savepoint < write.sequence);
        savepoints.get(first).is_some_and(|savepoint| *savepoint < above)
    });
}

fn one_phase_with_intents() -> EvalError {
    invalid("a transaction that has intents cannot commit in one phase")
}
