//! Requests that are served from the leaseholder's memory: lock table queries and releases, and the
//! wait-for graph of transactions.

use std::ops::ControlFlow;

use crdb_keys::Span;
use crdb_proto::kv::request::Kind as Request;
use crdb_proto::kv::response::Kind as Answer;
use crdb_proto::kv::{self, BatchRequest, LockStrength, Response, TxnStatus};
use crdb_storage::mvcc::Direction;
use crdb_storage::{Engine, Reader, lock};

use crate::config::Mono;
use crate::handle::{ReplicaHandle, StoreHandle};

/// Whether `batch` consists only of lock table requests, which bypass MVCC evaluation.
pub(super) fn is_lock_table_batch(batch: &BatchRequest) -> bool {
    let is_lock_request = |request: &kv::Request| {
        matches!(request.kind, Some(Request::ReleaseLocks(_) | Request::QueryLocks(_)))
    };
    !batch.requests.is_empty() && batch.requests.iter().all(is_lock_request)
}

/// Builds the responses to a batch of lock table requests from the intents in `reader`.
/// [`complete`] adds the unreplicated locks later.
pub(super) fn query_intents(
    batch: &BatchRequest,
    reader: &impl Reader,
    most: usize,
) -> Result<Vec<Response>, crdb_storage::Error> {
    let answer = |request: &kv::Request| {
        let Some(Request::QueryLocks(query)) = &request.kind else {
            return Ok(Response::default());
        };
        let span = Span::or_point(&query.start, &query.end);
        let (max, mut locks) = (lock_limit(query, most), Vec::new());
        lock::scan_intents(reader, &span, Direction::Forward, &mut |key, intent| {
            locks.push(kv::LockInfo {
                key,
                strength: LockStrength::LockExclusive.into(),
                replicated: true,
                holder: intent.txn,
                ..kv::LockInfo::default()
            });
            if locks.len() < max { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
        })?;
        Ok(Response { kind: Some(Answer::QueryLocks(kv::QueryLocksResponse { locks })) })
    };
    batch.requests.iter().map(answer).collect()
}

/// Completes `responses` from the leaseholder's in-memory state, registers waiting transactions and
/// releases locks. The caller must hold the latches and a valid lease.
pub(super) fn complete<E: Engine>(
    store: &StoreHandle<E>,
    replica: &ReplicaHandle,
    batch: &BatchRequest,
    responses: &mut [Response],
    now: Mono,
) {
    for (request, response) in batch.requests.iter().zip(responses) {
        match (&request.kind, &mut response.kind) {
            (Some(Request::PushTxn(push)), Some(Answer::PushTxn(answer))) => {
                register_wait(store, push, answer, now);
            }
            (Some(Request::QueryTxn(query)), Some(Answer::QueryTxn(answer))) => {
                if let Some(txn) = &query.txn {
                    let mut waits = store.shared.txn_waits.lock();
                    answer.dependents = waits.dependents_of(&txn.id, query.waited_nanos, now.0);
                }
            }
            (Some(Request::ReleaseLocks(release)), answer) => {
                let span = Span::or_point(&release.start, &release.end);
                if release.ended {
                    // Mark the end first, so that a late request of the transaction cannot take a
                    // released lock again.
                    replica.locks.end(&release.txn_id, now.0);
                }
                replica.locks.release(&release.txn_id, Some(&span));
                *answer = Some(Answer::ReleaseLocks(kv::ReleaseLocksResponse {}));
            }
            (Some(Request::QueryLocks(query)), Some(Answer::QueryLocks(answer))) => {
                let max = lock_limit(query, store.shared.config.limits.locks_shown_max);
                add_known_locks(replica, query, &mut answer.locks, max, now);
            }
            _ => {}
        }
    }
}

/// Registers the pusher as waiting for the pushee if the push failed.
fn register_wait<E: Engine>(
    store: &StoreHandle<E>,
    push: &kv::PushTxnRequest,
    answer: &kv::PushTxnResponse,
    now: Mono,
) {
    let alive = answer
        .record
        .as_ref()
        .is_none_or(|record| matches!(record.status(), TxnStatus::Pending | TxnStatus::Staging));
    let (Some(pusher), Some(pushee)) = (&push.pusher, &push.pushee) else { return };
    if alive && !answer.recover && !pusher.id.is_empty() {
        let mut waits = store.shared.txn_waits.lock();
        waits.register(&pusher.id, &pushee.id, &push.dependents, now.0);
    }
}

/// Merges the lock table's unreplicated locks and waiters into the list of intents.
fn add_known_locks(
    replica: &ReplicaHandle,
    query: &kv::QueryLocksRequest,
    locks: &mut Vec<kv::LockInfo>,
    max: usize,
    now: Mono,
) {
    let span = Span::or_point(&query.start, &query.end);
    let known = replica.locks.list(&span, max, now.0);
    locks.retain(|intent| !known.iter().any(|lock| lock.replicated && lock.key == intent.key));
    locks.extend(known);
    locks.sort_by(|a, b| a.key.cmp(&b.key));
    locks.truncate(max);
    for lock in locks {
        lock.range_id = replica.range_id.get();
    }
}

fn lock_limit(query: &kv::QueryLocksRequest, most: usize) -> usize {
    let wanted = usize::try_from(query.max_locks).unwrap_or(usize::MAX);
    if wanted == 0 { most } else { wanted.min(most) }
}
