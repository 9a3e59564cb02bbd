//! Evaluation of requests on transaction records: heartbeat, push, end, recovery and removal.
//!
//! ```text
//!            heartbeat            stage                 commit
//!  (none) ──────────────▶ PENDING ──────▶ STAGING ───────────────▶ COMMITTED ──▶ (removed)
//!     │  stage, commit       │              │  recovered: all found     ▲
//!     ├──────────────────────┼──────────────┴───────────────────────────┘
//!     │  push, abort         │ push, abort  │ recovered: one missing, abort
//!     └──────────────────────┴──────────────┴────────────────────▶ ABORTED ────▶ (removed)
//! ```
//!
//! A record can be created only within [`RECORD_WINDOW`] after its transaction began. During that
//! window, a successful push that finds no record writes an ABORTED one, which GC leaves alone.
//! After the window, a transaction without a record cannot commit. So an abort is never forgotten
//! while it matters.
//!
//! A commit is not forgotten either. A reader that finds an intent without a record must assume
//! that the transaction did not commit, and eventually removes the intent. So a COMMITTED record
//! lists the spans that may hold intents, and is removed only when the caller shows that the ranges
//! have confirmed all those spans as resolved. A removal request that does not cover the list
//! removes nothing and returns the remaining spans.

use std::time::Duration;

use bytes::Bytes;
use crdb_keys::{Key, Timestamp};
use crdb_proto::abort::{PUSHER_ABORTED, TOO_OLD};
use crdb_proto::kv::{self, EndTxnAction, TxnMeta, TxnRecord, TxnStatus, error};

use super::error::{EvalError, TXN_ID_LEN, failed, invalid, retry, write_timestamp};
use super::evaluation::Evaluation;
use super::span_union::SpanUnion;
use crate::{Reader, lock};

/// The time without a heartbeat after which a blocked request may abort a transaction.
pub const EXPIRES_AFTER: Duration = Duration::from_secs(5);

/// The time after its start within which a transaction may create its record.
pub const RECORD_WINDOW: Duration = Duration::from_secs(3600);

impl<R: Reader> Evaluation<'_, R> {
    pub(super) fn end_txn(
        &mut self,
        end: &kv::EndTxnRequest,
    ) -> Result<kv::EndTxnResponse, EvalError> {
        let action = EndTxnAction::try_from(end.action)
            .map_err(|_| invalid("an EndTxn request has an unknown action"))?;
        let txn = check_txn(self.txn)?;
        let record = self.record(txn)?;
        let existing = record.as_ref().map(TxnRecord::status);
        let record = match (action, existing) {
            (_, None) => {
                self.check_may_create(txn)?;
                None
            }
            (EndTxnAction::EndAbort, Some(TxnStatus::Committed)) => {
                return Err(invalid("the transaction has committed, it cannot be aborted"));
            }
            (_, Some(TxnStatus::Committed)) if self.has_new_writes() => {
                return Err(invalid("the transaction has committed, it cannot write any more"));
            }
            // A replayed request, or a recovery finalized the record first.
            (_, Some(TxnStatus::Committed))
            | (EndTxnAction::EndAbort, Some(TxnStatus::Aborted)) => {
                return Ok(kv::EndTxnResponse {
                    write_timestamp: record.and_then(|record| record.meta?.write_timestamp),
                });
            }
            (_, Some(TxnStatus::Aborted)) => return Err(aborted(PUSHER_ABORTED)),
            (_, Some(TxnStatus::Pending | TxnStatus::Staging)) => record,
        };
        if action == EndTxnAction::EndAbort {
            let meta = txn.clone();
            let write_timestamp = meta.write_timestamp;
            self.put_record(
                txn,
                finalized_record(meta, TxnStatus::Aborted, end.intents.clone(), record),
            );
            return Ok(kv::EndTxnResponse { write_timestamp });
        }
        let asked = write_timestamp(txn)?;
        let needed = self.highest.map_or(asked, |highest| highest.max(asked));
        if needed > asked && !end.can_raise_timestamp {
            return Err(retry(needed));
        }
        let meta = TxnMeta { write_timestamp: Some(needed.into()), ..txn.clone() };
        if let Some(staged) = record.as_ref().filter(|record| is_staging(record))
            && record_timestamp(staged) > needed
        {
            let staged = record_timestamp(staged);
            return Err(invalid(format!(
                "the transaction is staged at {staged} and cannot commit at {needed}"
            )));
        }
        let record = if action == EndTxnAction::EndCommit {
            // A commit counts as a heartbeat, so that GC does not treat the record as abandoned
            // right away.
            let last_heartbeat = latest_heartbeat(record.as_ref(), self.args.now);
            let committed =
                finalized_record(meta, TxnStatus::Committed, end.intents.clone(), record);
            TxnRecord { last_heartbeat, ..committed }
        } else {
            TxnRecord {
                meta: Some(meta),
                status: TxnStatus::Staging.into(),
                last_heartbeat: latest_heartbeat(record.as_ref(), self.args.now),
                in_flight: end.in_flight.clone(),
                intents: end.intents.clone(),
            }
        };
        self.put_record(txn, record);
        self.record_write_timestamp(needed);
        Ok(kv::EndTxnResponse { write_timestamp: Some(needed.into()) })
    }

    pub(super) fn heartbeat_txn(
        &mut self,
        beat: &kv::HeartbeatTxnRequest,
    ) -> Result<kv::HeartbeatTxnResponse, EvalError> {
        let txn = check_txn(self.txn)?;
        let now = beat.now.map_or(Timestamp::ZERO, Timestamp::from);
        let mut record = match self.record(txn)? {
            Some(record) => record,
            None => {
                self.check_may_create(txn)?;
                TxnRecord { meta: Some(txn.clone()), ..TxnRecord::default() }
            }
        };
        if matches!(record.status(), TxnStatus::Pending | TxnStatus::Staging) {
            record.last_heartbeat = latest_heartbeat(Some(&record), now);
            self.put_record(txn, record.clone());
        }
        Ok(kv::HeartbeatTxnResponse { record: Some(record) })
    }

    pub(super) fn push_txn(
        &mut self,
        push: &kv::PushTxnRequest,
    ) -> Result<kv::PushTxnResponse, EvalError> {
        let pushee = check_txn(push.pushee.as_ref())?;
        let existing = self.record(pushee)?;
        let pending = TxnRecord { meta: Some(pushee.clone()), ..TxnRecord::default() };
        let record = existing.clone().unwrap_or(pending);
        let yields = push.force || self.is_expired(pushee, &record);
        let answer = |record| Ok(kv::PushTxnResponse { record: Some(record), recover: false });
        match record.status() {
            TxnStatus::Committed | TxnStatus::Aborted => answer(record),
            TxnStatus::Staging => Ok(kv::PushTxnResponse { record: Some(record), recover: yields }),
            TxnStatus::Pending => {
                let priority = record.meta.as_ref().unwrap_or(pushee).priority;
                let pusher = push.pusher.as_ref().map_or(0, |pusher| pusher.priority);
                if !yields && rank(pusher) <= rank(priority) {
                    return answer(record);
                }
                let meta = record.meta.clone().unwrap_or_else(|| pushee.clone());
                let aborted = finalized_record(meta, TxnStatus::Aborted, Vec::new(), Some(record));
                // A transaction that has no record and is too old to create one is already aborted.
                if existing.is_some() || self.may_create(pushee) {
                    self.put_record(pushee, aborted.clone());
                }
                answer(aborted)
            }
        }
    }

    pub(super) fn query_txn(
        &mut self,
        query: &kv::QueryTxnRequest,
    ) -> Result<kv::QueryTxnResponse, EvalError> {
        let record = self.record(check_txn(query.txn.as_ref())?)?;
        Ok(kv::QueryTxnResponse { record, dependents: Vec::new() })
    }

    pub(super) fn recover_txn(
        &mut self,
        recover: &kv::RecoverTxnRequest,
    ) -> Result<kv::RecoverTxnResponse, EvalError> {
        let txn = check_txn(recover.txn.as_ref())?;
        let queried = write_timestamp(txn)?;
        let Some(record) = self.record(txn)? else {
            // The transaction has ended and was fully cleaned up.
            return Ok(kv::RecoverTxnResponse { record: None });
        };
        // The recovery's finding applies only to the staging that it examined. Any other state
        // wins.
        if !is_staging(&record) || record_timestamp(&record) != queried {
            return Ok(kv::RecoverTxnResponse { record: Some(record) });
        }
        let status =
            if recover.implicitly_committed { TxnStatus::Committed } else { TxnStatus::Aborted };
        let meta = record.meta.clone().unwrap_or_else(|| txn.clone());
        let record = finalized_record(meta, status, Vec::new(), Some(record));
        self.put_record(txn, record.clone());
        Ok(kv::RecoverTxnResponse { record: Some(record) })
    }

    pub(super) fn remove_txn_record(
        &mut self,
        remove: &kv::RemoveTxnRecordRequest,
    ) -> Result<kv::RemoveTxnRecordResponse, EvalError> {
        let txn = TxnMeta {
            id: remove.txn_id.clone(),
            anchor: remove.anchor.clone(),
            ..TxnMeta::default()
        };
        let txn = check_txn(Some(&txn))?;
        let Some(record) = self.record(txn)? else { return Ok(Default::default()) };
        match record.status() {
            TxnStatus::Committed => {
                let resolved = SpanUnion::new(&remove.resolved);
                let left = record.intents.into_iter().filter(|span| !resolved.contains(span));
                let left: Vec<kv::Span> = left.collect();
                if !left.is_empty() {
                    return Ok(kv::RemoveTxnRecordResponse { left });
                }
            }
            // Intents without a record count as aborted too.
            TxnStatus::Aborted => {}
            TxnStatus::Pending | TxnStatus::Staging => {
                return Err(invalid("cannot remove the record of a running transaction"));
            }
        }
        self.records.insert(record_id(txn), None);
        Ok(kv::RemoveTxnRecordResponse::default())
    }

    /// Moves the pending transaction records into the write batch.
    pub(super) fn flush_records(&mut self) {
        for ((anchor, txn_id), record) in std::mem::take(&mut self.records) {
            match record {
                Some(record) => {
                    lock::put_record(&mut self.out.batch, &anchor, &txn_id, &record);
                }
                None => lock::delete_record(&mut self.out.batch, &anchor, &txn_id),
            }
        }
    }

    fn record(&self, txn: &TxnMeta) -> Result<Option<TxnRecord>, EvalError> {
        // Most batches have written no record, so skip the lookup.
        if !self.records.is_empty()
            && let Some(record) = self.records.get(&record_id(txn))
        {
            return Ok(record.clone());
        }
        Ok(lock::get_record(self.reader, &txn.anchor, &txn.id)?)
    }

    fn put_record(&mut self, txn: &TxnMeta, record: TxnRecord) {
        self.records.insert(record_id(txn), Some(record));
    }

    fn may_create(&self, txn: &TxnMeta) -> bool {
        add_duration(start_timestamp(txn), RECORD_WINDOW) > self.args.now
    }

    fn check_may_create(&self, txn: &TxnMeta) -> Result<(), EvalError> {
        if self.may_create(txn) { Ok(()) } else { Err(aborted(TOO_OLD)) }
    }

    /// Whether the transaction has gone without a heartbeat for longer than [`EXPIRES_AFTER`].
    fn is_expired(&self, txn: &TxnMeta, record: &TxnRecord) -> bool {
        let known = known_since(txn).max(record.meta.as_ref().map_or(Timestamp::ZERO, known_since));
        let last_active =
            record.last_heartbeat.map_or(known, |last_active| known.max(last_active.into()));
        add_duration(last_active, EXPIRES_AFTER) < self.args.now
    }
}

fn record_id(txn: &TxnMeta) -> (Key, Bytes) {
    (txn.anchor.clone(), txn.id.clone())
}

fn check_txn(txn: Option<&TxnMeta>) -> Result<&TxnMeta, EvalError> {
    let txn = txn.ok_or_else(|| invalid("a request about a transaction does not name it"))?;
    if txn.id.len() != TXN_ID_LEN || txn.anchor.is_empty() {
        return Err(invalid("a request about a transaction has no proper id or no anchor"));
    }
    Ok(txn)
}

fn start_timestamp(txn: &TxnMeta) -> Timestamp {
    txn.min_timestamp.map_or(Timestamp::ZERO, Into::into)
}

/// Returns the time at which the transaction began to send heartbeats.
fn known_since(txn: &TxnMeta) -> Timestamp {
    txn.known_since.map_or(Timestamp::ZERO, Into::into).max(start_timestamp(txn))
}

pub(super) fn add_duration(timestamp: Timestamp, duration: Duration) -> Timestamp {
    timestamp.add_nanos(crdb_keys::nanos(duration))
}

fn is_staging(record: &TxnRecord) -> bool {
    record.status() == TxnStatus::Staging
}

fn record_timestamp(record: &TxnRecord) -> Timestamp {
    let meta = record.meta.as_ref();
    meta.and_then(|meta| meta.write_timestamp).map_or(Timestamp::ZERO, Into::into)
}

/// Returns the `last_heartbeat` of a record after a heartbeat at `now`. It never decreases.
fn latest_heartbeat(record: Option<&TxnRecord>, now: Timestamp) -> Option<kv::Timestamp> {
    let before = record.and_then(|record| record.last_heartbeat);
    Some(before.map_or(now, |before| now.max(before.into())).into())
}

/// Builds the record of a finalized transaction. If `intents` is empty, the previous record
/// supplies the intent spans.
fn finalized_record(
    meta: TxnMeta,
    status: TxnStatus,
    mut intents: Vec<kv::Span>,
    before: Option<TxnRecord>,
) -> TxnRecord {
    let (last_heartbeat, known, in_flight) = before
        .map_or((None, Vec::new(), Vec::new()), |record| {
            (record.last_heartbeat, record.intents, record.in_flight)
        });
    // The coordinator's list is complete. A recovery or a push passes an empty one.
    if intents.is_empty() {
        intents = known;
        intents.extend(
            in_flight.into_iter().map(|write| kv::Span { start: write.key, end: Bytes::new() }),
        );
    }
    TxnRecord {
        meta: Some(meta),
        status: status.into(),
        last_heartbeat,
        in_flight: Vec::new(),
        intents,
    }
}

fn rank(priority: i32) -> u8 {
    match kv::TxnPriority::try_from(priority) {
        Ok(kv::TxnPriority::PriorityLow) => 0,
        Ok(kv::TxnPriority::PriorityHigh) => 2,
        Ok(kv::TxnPriority::PriorityNormal) | Err(_) => 1,
    }
}

fn aborted(reason: &str) -> EvalError {
    let kind = kv::TxnAborted { reason: reason.to_owned() };
    failed(error::Kind::TxnAborted(kind), format!("the transaction was aborted: {reason}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn priorities_are_ordered() {
        use kv::TxnPriority::{PriorityHigh, PriorityLow, PriorityNormal};
        assert!(rank(PriorityLow.into()) < rank(PriorityNormal.into()));
        assert!(rank(PriorityNormal.into()) < rank(PriorityHigh.into()));
        assert_eq!(rank(99), rank(PriorityNormal.into()));
    }
}
