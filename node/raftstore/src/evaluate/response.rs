//! Construction of the success and error responses of an evaluation.

use crdb_keys::Key;
use crdb_proto::abort;
use crdb_proto::kv::error::Kind as ErrorKind;
use crdb_proto::kv::{self, BatchResponse, Response};
use crdb_storage::Engine;

use super::{ChosenTimestamps, Evaluation};
use crate::admin;
use crate::completion::ProposalResult;
use crate::handle::ReplicaHandle;

impl<E: Engine> Evaluation<E> {
    pub(super) fn proposal_response(
        &self,
        result: ProposalResult,
        chosen: &ChosenTimestamps,
        responses: Vec<Response>,
    ) -> BatchResponse {
        match (result, &self.replica) {
            (ProposalResult::Applied, _) => self.success(chosen, responses),
            (ProposalResult::NotLeaseholder, Some(replica)) => self.not_leaseholder(replica),
            (ProposalResult::Refused | ProposalResult::NotLeaseholder, _) => self.failure(
                "the range accepts no more writes at the moment".into(),
                ErrorKind::Unavailable(kv::Unavailable {}),
            ),
            (ProposalResult::Failed(why), _) => {
                self.failure(why.into(), ErrorKind::Unavailable(kv::Unavailable {}))
            }
            (ProposalResult::Invalid(why), _) => {
                self.failure(why.into(), ErrorKind::Invalid(kv::Invalid {}))
            }
            (ProposalResult::Ambiguous, _) => self.failure(
                "the command was proposed and may or may not have been applied".into(),
                ErrorKind::Ambiguous(kv::Ambiguous {}),
            ),
        }
    }

    /// Builds a range mismatch response with this store's descriptors for the request's keys.
    pub(super) fn range_mismatch_response(&self, mut error: kv::Error) -> BatchResponse {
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
            format!("timed out waiting for another transaction's lock on {pretty}")
        } else {
            format!("{pretty} is locked by another transaction")
        };
        let conflict = kv::LockConflict { key, holder: Some(holder), timed_out };
        self.failure(message, ErrorKind::LockConflict(conflict))
    }

    /// Builds the retryable error for a full wait queue.
    pub(super) fn queue_full(&self, max: usize) -> BatchResponse {
        let range = self.range_id().unwrap_or_default();
        let message =
            format!("{max} requests are already waiting for the same keys or locks in {range}");
        self.failure(message, ErrorKind::Unavailable(kv::Unavailable {}))
    }

    /// Builds the retryable error for a full lock wait queue.
    pub(super) fn lock_queue_full(&self) -> BatchResponse {
        self.queue_full(self.store.shared.config.concurrency.lock_waiters_max)
    }

    /// Builds the error for a request whose transaction ended while the request waited.
    pub(super) fn txn_ended_error(&self) -> BatchResponse {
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
