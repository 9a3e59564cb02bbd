//! Transaction recovery: determines the outcome of a transaction whose coordinator has died or lost
//! the response to its commit.
//!
//! ```text
//! STAGING ─▶ query each in-flight write ─┬ all found ─▶ RecoverTxn(committed) ─▶ COMMITTED
//!            (preventing missing ones)   └ one is missing ─────────────────────▶ ABORTED
//! ```
//!
//! An abandoned record is cleaned up in the same order as by a coordinator: finalize the
//! transaction, resolve all intents that the record lists, then remove the record. Intents that no
//! record lists are found by a scan of their range, see [`resolve_abandoned`].
//!
//! Invariants:
//! 1. A query that finds a write missing prevents that write permanently, so concurrent recoveries
//!    and a slow coordinator all reach the same outcome.
//! 2. The record is authoritative: if it changed in the meantime, its new state is the result.
//! 3. A record is removed only after all intents that it lists are resolved, in every range.
//!    Without the record they would count as aborted.

use std::time::Duration;

use crdb_keys::Timestamp;
use crdb_proto::kv::{
    PushTxnRequest, PushTxnResponse, QueryIntentRequest, QueryTxnRequest, QueryTxnResponse,
    RecoverTxnRequest, SequencedWrite, Span, TxnMeta, TxnPriority, TxnRecord, TxnStatus, request,
    response,
};

use crate::resolution::{FinalizedTxn, Resolved, chunks, send};
use crate::{Limits, SendError, Sender};

/// Finalizes a STAGING transaction according to whether all its in-flight writes exist. Returns the
/// record, which is finalized or was staged again in the meantime, or `None` if it has been
/// removed.
pub(crate) async fn recover(
    sender: &dyn Sender,
    record: &TxnRecord,
    limits: &Limits,
) -> Result<Option<TxnRecord>, SendError> {
    let meta = record.meta.clone().unwrap_or_default();
    let mut committed = true;
    let size = |write: &SequencedWrite| write.key.len();
    let (keys, bytes) = (limits.recovery_writes, limits.cleanup_bytes);
    for writes in chunks(&record.in_flight, keys, bytes, size) {
        let queries = writes.iter().map(|write| {
            request::Kind::QueryIntent(QueryIntentRequest {
                key: write.key.clone(),
                txn: Some(TxnMeta { sequence: write.sequence, ..meta.clone() }),
                prevent: true,
            })
        });
        for answer in send(sender, queries).await? {
            match answer {
                Some(response::Kind::QueryIntent(intent)) => committed &= intent.found,
                _ => return Err(unexpected_response()),
            }
        }
        if !committed {
            break;
        }
    }
    let recover = RecoverTxnRequest { txn: Some(meta), implicitly_committed: committed };
    match send(sender, [request::Kind::RecoverTxn(recover)]).await?.pop().flatten() {
        Some(response::Kind::RecoverTxn(answer)) => Ok(answer.record),
        _ => Err(unexpected_response()),
    }
}

/// Sends a push to a transaction's record.
pub(crate) async fn push(
    sender: &dyn Sender,
    push: PushTxnRequest,
) -> Result<PushTxnResponse, SendError> {
    match send(sender, [request::Kind::PushTxn(push)]).await?.pop().flatten() {
        Some(response::Kind::PushTxn(answer)) => Ok(answer),
        _ => Err(unexpected_response()),
    }
}

/// Fetches a transaction's record, if it has one, and the transactions that wait for it.
pub(crate) async fn query(
    sender: &dyn Sender,
    txn: &TxnMeta,
) -> Result<QueryTxnResponse, SendError> {
    query_blocked(sender, txn, None).await
}

/// Like [`query`], for a transaction that has `waited` for a lock. It leaves out the waits that may
/// have ended before.
pub(crate) async fn query_blocked(
    sender: &dyn Sender,
    txn: &TxnMeta,
    waited: Option<Duration>,
) -> Result<QueryTxnResponse, SendError> {
    let waited_nanos = waited.map(crdb_keys::nanos);
    let query = QueryTxnRequest { txn: Some(txn.clone()), waited_nanos };
    match send(sender, [request::Kind::QueryTxn(query)]).await?.pop().flatten() {
        Some(response::Kind::QueryTxn(answer)) => Ok(answer),
        _ => Err(unexpected_response()),
    }
}

/// Forces a decision on a transaction whose coordinator has stopped working on it. Returns the
/// commit timestamp, or `None` if it can never commit.
pub(crate) async fn force_outcome(
    sender: &dyn Sender,
    txn: &TxnMeta,
    limits: &Limits,
) -> Result<Option<Timestamp>, SendError> {
    let pushed = PushTxnRequest {
        pushee: Some(txn.clone()),
        pusher: None,
        force: true,
        dependents: Vec::new(),
    };
    let pushed = push(sender, pushed).await?;
    let mut record = pushed.record;
    if let Some(staging) = record.as_ref().filter(|record| record.status() == TxnStatus::Staging) {
        record = recover(sender, staging, limits).await?;
    }
    let ended = record.as_ref().map(|record| (record.status(), commit_timestamp(record)));
    match ended {
        Some((TxnStatus::Committed, Some(at))) => Ok(Some(at)),
        Some((TxnStatus::Aborted, _)) => Ok(None),
        _ => Err(unexpected_response()),
    }
}

/// Finalizes and cleans up the transaction of an abandoned record, see
/// [`crdb_storage::evaluate::ABANDONED_AFTER`]. Returns whether the record was removed; it is kept
/// if the transaction has made progress since.
pub async fn clean_up_abandoned(
    sender: &dyn Sender,
    record: &TxnRecord,
    limits: Limits,
) -> Result<bool, SendError> {
    let recovered = match (record.status(), &record.meta) {
        (TxnStatus::Staging, _) => recover(sender, record, &limits).await?,
        (TxnStatus::Pending, Some(meta)) => match end_if_expired(sender, meta, &limits).await? {
            // The coordinator is active again and may still query the record.
            Some(record) if record.status() != TxnStatus::Aborted => return Ok(false),
            aborted => aborted,
        },
        _ => Some(record.clone()),
    };
    let Some(record) = recovered else { return Ok(true) };
    let Some(commit) = final_outcome(&record) else { return Ok(false) };
    let meta = record.meta.clone().unwrap_or_default();
    let ended = FinalizedTxn { id: &meta.id, anchor: &meta.anchor, commit, limits, planted: false };
    let resolved: Resolved = ended.resolve(sender, &record.intents).await?;
    ended.remove_record(sender, resolved).await?;
    Ok(true)
}

/// Resolves the intents of `txn` in `span` if it has sent no heartbeat since `silent_since`,
/// finalizing it first if necessary. Returns whether it did. The record is kept, since the
/// transaction may have intents elsewhere.
pub async fn resolve_abandoned(
    sender: &dyn Sender,
    txn: &TxnMeta,
    span: Span,
    silent_since: Timestamp,
    limits: Limits,
) -> Result<bool, SendError> {
    // A push alone would abort a transaction whose heartbeats are a few seconds late, although no
    // request waits for it.
    let heartbeat = query(sender, txn).await?.record.and_then(|record| record.last_heartbeat);
    let heard = [txn.min_timestamp, txn.known_since, heartbeat].into_iter().flatten();
    if heard.map(Timestamp::from).any(|heard| heard >= silent_since) {
        return Ok(false);
    }
    let record = end_if_expired(sender, txn, &limits).await?;
    let Some(commit) = record.as_ref().and_then(final_outcome) else { return Ok(false) };
    let ended = FinalizedTxn { id: &txn.id, anchor: &txn.anchor, commit, limits, planted: false };
    ended.resolve(sender, &[span]).await.map(|_| true)
}

/// Aborts or recovers a transaction whose heartbeats have expired, and leaves any other alone.
/// Returns its record, or `None` if that has been removed.
async fn end_if_expired(
    sender: &dyn Sender,
    txn: &TxnMeta,
    limits: &Limits,
) -> Result<Option<TxnRecord>, SendError> {
    let pusher = TxnMeta { priority: TxnPriority::PriorityLow.into(), ..TxnMeta::default() };
    let request =
        PushTxnRequest { pushee: Some(txn.clone()), pusher: Some(pusher), ..Default::default() };
    let pushed = push(sender, request).await?;
    match pushed.record {
        Some(staging) if pushed.recover => recover(sender, &staging, limits).await,
        record => Ok(record),
    }
}

/// Returns the commit timestamp of a committed record, `Some(None)` for an aborted one, and `None`
/// if the record is not finalized.
fn final_outcome(record: &TxnRecord) -> Option<Option<Timestamp>> {
    match record.status() {
        TxnStatus::Committed => commit_timestamp(record).map(Some),
        TxnStatus::Aborted => Some(None),
        TxnStatus::Pending | TxnStatus::Staging => None,
    }
}

/// Timestamp of the versions of a transaction that has committed.
pub(crate) fn commit_timestamp(record: &TxnRecord) -> Option<Timestamp> {
    record.meta.as_ref()?.write_timestamp.map(Into::into)
}

fn unexpected_response() -> SendError {
    SendError::Unavailable { message: "unexpected response about a transaction record".to_owned() }
}
