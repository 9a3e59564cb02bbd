//! Follower reads: reads at or below the closed timestamp, served without the lease.
//!
//! ```text
//! closed ≥ timestamp? ─ snapshot ─ evaluate ─ never suspended? still here? ─▶ answer
//! ```
//!
//! The whole uncertainty interval must be closed, since writes in it may not have been replicated
//! here yet. All writes at or below a timestamp are applied before it is published as closed, so an
//! engine snapshot taken afterwards has them. A raft snapshot or the removal of the replica can
//! take data away, but each is published first, and the read checks for both at its end. The
//! leaseholder need not learn of the read, since nothing can be written at a closed timestamp. A
//! conflicting intent redirects the reader to the leaseholder, which can find out how its
//! transaction ended.
//!
//! A bounded-staleness read is told the *resolved timestamp* instead: the newest one that is closed
//! and below the intents that it has met.
//!
//! The reader must not depend on its own writes, because its intents may not have been replicated
//! here. One that meets an intent of its own is redirected, since that may have been reverted.

use crdb_keys::Timestamp;
use crdb_proto::kv::error::Kind as ErrorKind;
use crdb_proto::kv::request::Kind;
use crdb_proto::kv::{self, BatchHeader, BatchRequest, LockStrength, Response, Routing, response};
use crdb_storage::Engine;
use crdb_storage::evaluate::{self, BatchTimestamps, EvalArgs, EvalError, kv_error};

use crate::config::PlantedBug;
use crate::handle::{ReplicaHandle, StoreHandle};

/// The timestamp and the result of a follower read.
pub(crate) type FollowerRead = (Timestamp, Result<Vec<Response>, Box<kv::Error>>);

/// Serves `request` as a follower read. Returns `None` if only the leaseholder can serve it.
pub(crate) fn read<E: Engine>(
    store: &StoreHandle<E>,
    replica: &ReplicaHandle,
    request: &BatchRequest,
) -> Option<FollowerRead> {
    let config = store.config();
    let header = request.header.as_ref()?;
    let wanted = header.routing() == Routing::Nearest && config.settings.follower_reads();
    if !wanted || !request.requests.iter().all(|request| reads(request.kind.as_ref())) {
        return None;
    }
    let read = read_timestamp(store, header)?;
    let limit = header.uncertainty_limit.map_or(read, |limit| read.max(limit.into()));
    let checked = match () {
        () if config.has(PlantedBug::FollowerReadAboveClosed) => Timestamp::ZERO,
        () if config.has(PlantedBug::FollowerIgnoresUncertainty) => read,
        () => limit,
    };
    let Some(token) = replica.closed_timestamps.token_for(checked) else {
        return Some((read, Err(not_resolved(header, replica.closed_timestamps.closed())?)));
    };
    if let Some(error) = replica.fence.check(request) {
        return Some((read, Err(error)));
    }
    let snapshot = store.engine().snapshot();
    let args = EvalArgs {
        certain_above: Timestamp::MAX,
        gc_threshold: replica.closed_timestamps.threshold(),
        interpreter: store.scan_interpreter(),
        limits: config.storage,
        ..EvalArgs::standalone(
            BatchTimestamps { read, write: Timestamp::ZERO },
            store.clock().now(),
        )
    };
    let answer = match evaluate::evaluate(&snapshot, request, &args) {
        Ok(evaluated) if evaluated.responses.iter().any(has_own_intent) => return None,
        // The read has moved up to an uncertain version, which this node's clock has not seen.
        Ok(evaluated) if evaluated.read_timestamp > read => return None,
        Ok(evaluated) => Ok(evaluated.responses),
        // A validation fails on an intent, which the leaseholder may know to be aborted.
        Err(EvalError::Kv(error)) if matches!(error.kind, Some(ErrorKind::ReadConflict(_))) => {
            return None;
        }
        Err(EvalError::Kv(error)) => Err(error),
        Err(EvalError::Intents(intents)) => {
            let oldest =
                intents.iter().filter_map(|(_, txn)| txn.write_timestamp).map(Timestamp::from);
            Err(not_resolved(header, oldest.min()?.prev())?)
        }
        Err(EvalError::WriteTooOld { .. }) => return None,
        Err(EvalError::Storage(error)) => {
            replica.health.record_error(replica.range_id, &error);
            return None;
        }
    };
    // The order matters: a snapshot that narrows the replica publishes the new bounds before any
    // timestamp is closed again.
    let still = replica.closed_timestamps.is_token_valid(token)
        && !replica.is_removed()
        && replica.health.is_trusted()
        && !store.is_stopped()
        && evaluate::out_of_bounds(request, &replica.descriptor()).is_none();
    still.then_some((read, answer))
}

/// Returns the timestamp to read at. The first read of a transaction may leave it to the replica,
/// because its uncertainty interval makes any current time correct. So may a stale read with a
/// bound.
fn read_timestamp<E: Engine>(store: &StoreHandle<E>, header: &BatchHeader) -> Option<Timestamp> {
    let given = header.read_timestamp.map(Timestamp::from).filter(|read| !read.is_zero());
    given.or_else(|| {
        header.uncertainty_limit.or(header.min_read_timestamp).map(|_| store.clock().now())
    })
}

/// Returns the error that names `resolved`, unless the read is to go to the leaseholder.
fn not_resolved(header: &BatchHeader, resolved: Timestamp) -> Option<Box<kv::Error>> {
    let is_reported = resolved >= header.min_read_timestamp?.into() || header.nearest_only;
    let kind = ErrorKind::NotResolved(kv::NotResolved { resolved: Some(resolved.into()) });
    is_reported.then(|| Box::new(kv_error(kind, format!("the keys are resolved up to {resolved}"))))
}

fn has_own_intent(response: &Response) -> bool {
    match &response.kind {
        Some(response::Kind::Get(get)) => get.own_intent,
        Some(response::Kind::Scan(scan)) => scan.own_intents > 0,
        _ => false,
    }
}

fn reads(kind: Option<&Kind>) -> bool {
    match kind {
        Some(Kind::Get(get)) => get.lock() == LockStrength::LockNone,
        Some(Kind::Scan(scan)) => scan.lock() == LockStrength::LockNone,
        Some(Kind::Validate(_)) => true,
        _ => false,
    }
}
