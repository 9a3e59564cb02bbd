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
//! The reader must not depend on its own writes, because its intents may not have been replicated
//! here.

use crdb_keys::Timestamp;
use crdb_proto::kv::request::Kind;
use crdb_proto::kv::{self, BatchRequest, LockStrength, Response, Routing};
use crdb_storage::Engine;
use crdb_storage::evaluate::{self, BatchTimestamps, EvalArgs, EvalError};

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
    let read = header.read_timestamp.map(Timestamp::from).filter(|read| !read.is_zero())?;
    let limit = header.uncertainty_limit.map_or(read, |limit| read.max(limit.into()));
    let checked =
        if config.has(PlantedBug::FollowerReadAboveClosed) { Timestamp::ZERO } else { limit };
    let token = replica.closed_timestamps.token_for(checked)?;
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
        Ok(evaluated) => Ok(evaluated.responses),
        Err(EvalError::Kv(error)) => Err(error),
        Err(EvalError::Intents(_) | EvalError::WriteTooOld { .. }) => return None,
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

fn reads(kind: Option<&Kind>) -> bool {
    match kind {
        Some(Kind::Get(get)) => get.lock() == LockStrength::LockNone,
        Some(Kind::Scan(scan)) => scan.lock() == LockStrength::LockNone,
        _ => false,
    }
}
