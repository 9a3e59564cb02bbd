//! Garbage collection of transaction records.
//!
//! GC holds no latch on a record, so it removes only those that cannot change and whose absence
//! means the same: ABORTED records that list no intents and are too old to be recreated. It reports
//! other old records to the caller, which finalizes the transaction, resolves the intents that the
//! record lists, and then removes the record.

use std::ops::ControlFlow;
use std::time::Duration;

use crdb_keys::{Key, Span, Timestamp};
use crdb_proto::kv::{self, TxnStatus};

use super::budget::ReadBudget;
use crate::evaluate::evaluation::Evaluation;
use crate::evaluate::record::{EXPIRES_AFTER, RECORD_WINDOW, add_duration};
use crate::lock::{self, LockKey};
use crate::{Error, Family, Reader, mvcc};

/// The time without a heartbeat after which a STAGING or COMMITTED record counts as abandoned. A
/// record is created within [`RECORD_WINDOW`] after its transaction began, and the commit counts as
/// a heartbeat. After this long, a coordinator that lost the response to its commit has had a whole
/// further window to query the record, and has stopped trying.
pub const ABANDONED_AFTER: Duration = Duration::from_secs(2 * RECORD_WINDOW.as_secs());

/// The result of a scan for records.
#[derive(Default)]
pub(super) struct RecordScan {
    /// Records for the caller to clean up.
    pub(super) abandoned: Vec<kv::TxnRecord>,
    /// Whether any record remains, including the abandoned ones.
    pub(super) left: bool,
    /// The key at which a limit stopped the scan.
    pub(super) resume: Option<Key>,
}

impl<R: Reader> Evaluation<'_, R> {
    /// Removes or reports the old records that are anchored from `start` up to `end`.
    pub(super) fn gc_records(
        &mut self,
        start: &Key,
        end: &Key,
        threshold: Timestamp,
    ) -> Result<RecordScan, Error> {
        let mut found = RecordScan::default();
        if start >= end {
            return Ok(found);
        }
        let (now, limits) = (self.args.now, self.args.limits);
        let (from, to) = mvcc::engine_span(&Span::new(start.clone(), end.clone()));
        let (mut budget, mut removed) = (ReadBudget::new(&limits), 0);
        let batch = &mut self.out.batch;
        self.reader.scan(Family::Lock, &from, &to, &mut |engine_key, value| {
            let lock = lock::decode_key(engine_key)?;
            let (LockKey::Intent(key) | LockKey::Record { anchor: key, .. }) = &lock;
            if removed >= limits.gc_versions || (budget.is_spent() && key > start) {
                found.resume = Some(key.clone());
                return Ok(ControlFlow::Break(()));
            }
            budget.spend(engine_key.len() + value.len());
            let LockKey::Record { anchor, txn_id } = &lock else {
                return Ok(ControlFlow::Continue(()));
            };
            let record = lock::decode_record(anchor, value)?;
            let is_old = is_old(&record, threshold, now);
            if is_old && record.status() == TxnStatus::Aborted && record.intents.is_empty() {
                lock::delete_record(batch, anchor, txn_id);
                removed += 1;
            } else {
                found.left = true;
                if is_old && found.abandoned.len() < limits.gc_abandoned {
                    found.abandoned.push(record);
                }
            }
            Ok(ControlFlow::Continue(()))
        })?;
        Ok(found)
    }
}

/// Whether the coordinator of a transaction no longer needs its record, and cannot create another.
fn is_old(record: &kv::TxnRecord, threshold: Timestamp, now: Timestamp) -> bool {
    let or_zero = |at: Option<kv::Timestamp>| at.map_or(Timestamp::ZERO, Timestamp::from);
    let meta = record.meta.as_ref();
    let began = or_zero(meta.and_then(|meta| meta.min_timestamp));
    let last_active = began.max(or_zero(record.last_heartbeat));
    let too_old = began < threshold && add_duration(began, RECORD_WINDOW) < now;
    match record.status() {
        TxnStatus::Aborted => too_old,
        TxnStatus::Pending => {
            too_old && last_active < threshold && add_duration(last_active, EXPIRES_AFTER) < now
        }
        TxnStatus::Staging | TxnStatus::Committed => {
            let written = or_zero(meta.and_then(|meta| meta.write_timestamp));
            add_duration(last_active.max(written), ABANDONED_AFTER) < now
        }
    }
}
