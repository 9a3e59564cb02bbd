//! Properties of a batch that steer its evaluation: the locks it needs and the timestamps it names.

use crdb_concurrency::{LockRequest, LockUse};
use crdb_keys::{Key, Span, Timestamp};
use crdb_proto::Effect;
use crdb_proto::kv::request::Kind;
use crdb_proto::kv::{self, BatchRequest, LockStrength, Request};

use crate::guards::LockChanges;

/// The rule by which a batch's versions and intents get their timestamp.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum WriteMode {
    /// The batch writes no versions or intents.
    Nothing,
    /// The leaseholder's current time, for a non-transactional write or a one-phase commit.
    Present,
    /// At or above this timestamp, the transaction's write timestamp.
    AtLeast(Timestamp),
}

impl WriteMode {
    pub(super) fn of(batch: &BatchRequest) -> Self {
        let writes = batch.has(Effect::WritesRows);
        let header = batch.header.as_ref();
        let txn = header.and_then(|header| header.txn.as_ref());
        let one_phase = header.is_some_and(|header| header.one_phase);
        let exact = header.is_some_and(|header| header.exact_timestamp);
        match txn {
            // A one-phase commit needs a write timestamp even without writes, because it validates
            // its reads at that timestamp.
            _ if !writes && !one_phase => Self::Nothing,
            Some(txn) if !one_phase || exact => {
                Self::AtLeast(txn.write_timestamp.map(Timestamp::from).unwrap_or_default())
            }
            _ => Self::Present,
        }
    }
}

/// Whether `batch` writes rows, and commits its transaction at whatever timestamp they get.
pub(super) fn commits_where_written(batch: &BatchRequest) -> bool {
    let raises =
        |it: &Request| matches!(&it.kind, Some(Kind::EndTxn(end)) if end.can_raise_timestamp);
    batch.has(Effect::WritesRows) && batch.requests.iter().any(raises)
}

/// Whether `batch` reads for a backup.
pub(super) fn is_export(batch: &BatchRequest) -> bool {
    matches!(batch.requests.as_slice(), [Request { kind: Some(Kind::Export(_)) }])
}

/// Whether `batch` is a non-transactional read that asks to skip latches.
pub(super) fn skips_latches(batch: &BatchRequest) -> bool {
    let reads = |request: &Request| {
        request.kind.as_ref().is_some_and(|kind| kind.effect() == Effect::ReadsRows)
    };
    batch.header.as_ref().is_some_and(|header| header.skip_latches && header.txn.is_none())
        && batch.requests.iter().all(reads)
}

/// Returns the spans in which `batch` conflicts with other transactions' locks and intents, if it
/// reads at `read`.
///
/// Requests on transaction records, intents and locks never conflict, because they are what ends a
/// wait. A validation conflicts only in a one-phase commit, which includes a non-transactional
/// write; elsewhere it fails instead of waiting.
pub(super) fn locks(batch: &BatchRequest, read: Timestamp) -> LockRequest {
    let header = batch.header.as_ref();
    let uncertain = header.and_then(|header| header.uncertainty_limit).map(Timestamp::from);
    // An intent within the uncertainty interval may belong to a commit before this read began.
    let upto = read.max(uncertain.unwrap_or_default());
    let commits = header.is_some_and(|header| header.one_phase)
        || header.is_none_or(|header| header.txn.is_none()) && batch.has_writes();
    let mut spans = Vec::with_capacity(batch.requests.len());
    for kind in batch.requests.iter().filter_map(|request| request.kind.as_ref()) {
        match kind {
            Kind::Get(get) => {
                spans.push((Span::point(get.key.clone()), lock_use(get.lock(), upto)));
            }
            Kind::Scan(scan) => {
                let span = Span::new(scan.start.clone(), scan.end.clone());
                spans.push((span, lock_use(scan.lock(), upto)));
            }
            Kind::Export(export) => {
                let span = Span::new(export.start.clone(), export.end.clone());
                spans.push((span, LockUse::Read { upto }));
            }
            Kind::Put(put) => spans.push(exclusive(&put.key)),
            Kind::ConditionalPut(put) => spans.push(exclusive(&put.key)),
            Kind::Delete(delete) => spans.push(exclusive(&delete.key)),
            Kind::Increment(increment) => spans.push(exclusive(&increment.key)),
            Kind::DeleteRange(delete) => {
                let span = Span::new(delete.start.clone(), delete.end.clone());
                spans.push((span, LockUse::Exclusive));
            }
            Kind::Validate(validate) if commits => {
                let read = LockUse::Read { upto: Timestamp::MAX };
                spans.extend(validate.spans.iter().map(|span| (span.clone().into(), read)));
            }
            Kind::Validate(_)
            | Kind::EndTxn(_)
            | Kind::HeartbeatTxn(_)
            | Kind::PushTxn(_)
            | Kind::QueryTxn(_)
            | Kind::QueryIntent(_)
            | Kind::RecoverTxn(_)
            | Kind::ResolveIntent(_)
            | Kind::RevertIntent(_)
            | Kind::ReleaseLocks(_)
            | Kind::RemoveTxnRecord(_)
            | Kind::Gc(_)
            | Kind::Split(_)
            | Kind::Unsplit(_)
            | Kind::Merge(_)
            | Kind::Fence(_)
            | Kind::TransferLease(_)
            | Kind::RangeStatus(_)
            | Kind::Enqueue(_)
            | Kind::QueryLocks(_) => {}
        }
    }
    LockRequest { txn: header.and_then(|header| header.txn.clone()), spans }
}

/// Whether `batch` contains a locking read.
pub(super) fn locks_rows(batch: &BatchRequest) -> bool {
    batch.requests.iter().any(|request| match &request.kind {
        Some(Kind::Get(get)) => get.lock() != LockStrength::LockNone,
        Some(Kind::Scan(scan)) => scan.lock() != LockStrength::LockNone,
        _ => false,
    })
}

/// Returns the strongest lock that a read in `batch` requests on `key`.
fn lock_of(batch: &BatchRequest, key: &Key) -> Option<LockStrength> {
    let strengths = batch.requests.iter().map(|request| match &request.kind {
        Some(Kind::Get(get)) if get.key == *key => get.lock(),
        Some(Kind::Scan(scan)) if scan.start <= *key && *key < scan.end => scan.lock(),
        _ => LockStrength::LockNone,
    });
    strengths.max().filter(|strength| *strength != LockStrength::LockNone)
}

fn lock_use(lock: LockStrength, upto: Timestamp) -> LockUse {
    match lock {
        LockStrength::LockNone => LockUse::Read { upto },
        LockStrength::LockShared => LockUse::Shared,
        LockStrength::LockExclusive => LockUse::Exclusive,
    }
}

fn exclusive(key: &Key) -> (Span, LockUse) {
    (Span::point(key.clone()), LockUse::Exclusive)
}

/// Returns the highest timestamp in the batch. The clock is forwarded past it, so that later reads
/// at the current time are above it.
pub(super) fn latest_timestamp(batch: &BatchRequest) -> Timestamp {
    let header = batch.header.as_ref();
    let of_header = header.into_iter().flat_map(|header| {
        let txn = header.txn.as_ref().and_then(|txn| txn.write_timestamp);
        [header.now, header.read_timestamp, txn]
    });
    let of_requests = batch.requests.iter().map(|request| match &request.kind {
        Some(Kind::ResolveIntent(resolve)) => resolve.commit_timestamp,
        Some(Kind::QueryIntent(query)) => query.txn.as_ref()?.write_timestamp,
        Some(Kind::RecoverTxn(recover)) => recover.txn.as_ref()?.write_timestamp,
        _ => None,
    });
    let all = of_header.chain(of_requests).flatten();
    all.map(Timestamp::from).max().unwrap_or_default()
}

/// Returns the highest timestamp at which a `QueryIntent` in the batch prevents a missing intent
/// from being written.
pub(super) fn prevented_write_timestamp(batch: &BatchRequest) -> Timestamp {
    let prevented = batch.requests.iter().filter_map(|request| match &request.kind {
        Some(Kind::QueryIntent(query)) if query.prevent => query.txn.as_ref()?.write_timestamp,
        _ => None,
    });
    prevented.map(Timestamp::from).max().unwrap_or_default()
}

/// Returns the lock changes of a read that failed with `error`. A locking read that fails with
/// `WriteTooOld` still acquires the lock. Its transaction then retries at a later timestamp
/// ahead of the queued requests, which would otherwise each fail in turn.
pub(super) fn lock_changes_after(error: &kv::Error, batch: &BatchRequest) -> LockChanges {
    let Some(kv::error::Kind::WriteTooOld(old)) = &error.kind else {
        return LockChanges::default();
    };
    let lock = lock_of(batch, &old.key).map(|strength| (old.key.clone(), strength));
    LockChanges { locks: lock.into_iter().collect(), ..LockChanges::default() }
}
