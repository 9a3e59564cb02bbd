//! Construction of the success and error responses of an evaluation.

use std::ops::ControlFlow;

use crdb_keys::{Key, Span};
use crdb_proto::abort;
use crdb_proto::kv::error::Kind as ErrorKind;
use crdb_proto::kv::request::Kind as Request;
use crdb_proto::kv::response::Kind as Answer;
use crdb_proto::kv::{self, BatchRequest, BatchResponse, LockStrength, Response, TxnStatus};
use crdb_storage::mvcc::Direction;
use crdb_storage::{Engine, Reader, lock};

use super::{ChosenTimestamps, Evaluation};
use crate::admin;
use crate::config::Mono;
use crate::handle::{ReplicaHandle, StoreHandle};
use crate::io::ProposalResult;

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
        let (max, mut locks) = (shown_max(query, most), Vec::new());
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
                    answer.dependents = waits.dependents_of(&txn.id, now.0);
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
                let max = shown_max(query, store.shared.config.limits.locks_shown_max);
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

fn shown_max(query: &kv::QueryLocksRequest, most: usize) -> usize {
    let wanted = usize::try_from(query.max_locks).unwrap_or(usize::MAX);
    if wanted == 0 { most } else { wanted.min(most) }
}

impl<E: Engine> Evaluation<E> {
    pub(super) fn conclude(
        &self,
        result: ProposalResult,
        chosen: &ChosenTimestamps,
        responses: Vec<Response>,
    ) -> BatchResponse {
        match (result, &self.replica) {
            (ProposalResult::Applied, _) => self.success(chosen, responses),
            (ProposalResult::NotLeaseholder, Some(replica)) => self.not_leaseholder(replica),
            (ProposalResult::Refused | ProposalResult::NotLeaseholder, _) => self.failure(
                "the range takes no more writes at the moment".into(),
                ErrorKind::Unavailable(kv::Unavailable {}),
            ),
            (ProposalResult::Failed(why), _) => {
                self.failure(why.into(), ErrorKind::Unavailable(kv::Unavailable {}))
            }
            (ProposalResult::Invalid(why), _) => {
                self.failure(why.into(), ErrorKind::Invalid(kv::Invalid {}))
            }
            (ProposalResult::Ambiguous, _) => self.failure(
                "the command was proposed and its fate is unknown".into(),
                ErrorKind::Ambiguous(kv::Ambiguous {}),
            ),
        }
    }

    /// Builds a range mismatch response with this store's descriptors for the request's keys.
    pub(super) fn misrouted(&self, mut error: kv::Error) -> BatchResponse {
        let keys = self.spans.iter().map(|(span, _)| span.start.clone());
        admin::add_known_descriptors(&self.store, keys, &mut error);
        BatchResponse { error: Some(error), ..self.empty_response() }
    }

    pub(super) fn not_leaseholder(&self, replica: &ReplicaHandle) -> BatchResponse {
        let leaseholder = replica.leader_hint().filter(|_| !replica.role().is_leader);
        self.failure(
            format!(
                "{} does not hold the lease of {}",
                self.store.shared.config.store_id, replica.range_id
            ),
            ErrorKind::NotLeaseholder(kv::NotLeaseholder {
                leaseholder,
                descriptor: Some((*replica.descriptor()).clone()),
            }),
        )
    }

    /// Builds the error for a lock of `holder` that the request does not wait for, or has waited
    /// for too long.
    pub(super) fn lock_conflict(
        &self,
        key: Key,
        holder: kv::TxnMeta,
        timed_out: bool,
    ) -> BatchResponse {
        let pretty = crdb_keys::pretty::Pretty(&key);
        let message = if timed_out {
            format!("the lock of {pretty} was not given up in time by another transaction")
        } else {
            format!("{pretty} is locked by another transaction")
        };
        let conflict = kv::LockConflict { key, holder: Some(holder), timed_out };
        self.failure(message, ErrorKind::LockConflict(conflict))
    }

    /// Builds the retryable error for a full wait queue.
    pub(super) fn queue_full(&self, max: usize) -> BatchResponse {
        let range = self.range_id().unwrap_or_default();
        let message = format!("{max} requests wait for the same keys or locks of {range} already");
        self.failure(message, ErrorKind::Unavailable(kv::Unavailable {}))
    }

    /// Builds the retryable error for a full lock wait queue.
    pub(super) fn lock_queue_full(&self) -> BatchResponse {
        self.queue_full(self.store.shared.config.concurrency.lock_waiters_max)
    }

    /// Builds the error for a request whose transaction ended while the request waited.
    pub(super) fn ended(&self) -> BatchResponse {
        let reason = abort::CLIENT_REJECT.to_owned();
        let message = format!("the transaction has ended: {reason}");
        self.failure(message, ErrorKind::TxnAborted(kv::TxnAborted { reason }))
    }

    pub(super) fn invalid(&self, message: &str) -> BatchResponse {
        self.failure(message.into(), ErrorKind::Invalid(kv::Invalid {}))
    }

    pub(super) fn empty_response(&self) -> BatchResponse {
        BatchResponse {
            now: Some(self.store.shared.clock.now().into()),
            ..BatchResponse::default()
        }
    }

    pub(super) fn success(
        &self,
        chosen: &ChosenTimestamps,
        responses: Vec<Response>,
    ) -> BatchResponse {
        BatchResponse {
            read_timestamp: Some(chosen.read.into()),
            write_timestamp: chosen.wrote.map(Into::into),
            responses,
            ..self.empty_response()
        }
    }

    pub(super) fn failure(&self, message: String, kind: ErrorKind) -> BatchResponse {
        BatchResponse {
            error: Some(kv::Error { message, kind: Some(kind) }),
            ..self.empty_response()
        }
    }
}
