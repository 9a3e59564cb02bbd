//! Pushes the holder of a lock on behalf of a waiting request, and removes the lock once the holder
//! is finalized.

use std::cmp::Ordering;
use std::future::pending;
use std::time::Duration;

use bytes::Bytes;
use crdb_keys::layout;
use crdb_proto::abort;
use crdb_proto::kv::{
    self, BatchRequest, PushTxnRequest, ReleaseLocksRequest, Request, ResolveIntentRequest,
    TxnMeta, TxnPriority, TxnRecord, TxnStatus, error, request, response,
};
use crdb_raftstore::{LockWait, Mono};

use super::host::EvalHost;
use super::metrics::{ContentionMetrics, PushOutcome};
use crate::{SendError, Sender, recovery};

/// The reserved table id whose key space holds the advisory locks. No priority wins one of them,
/// because an abort would not undo what the holder does outside its transaction.
pub const ADVISORY_LOCKS: u64 = 90;
/// The delay before the first push. Most holders release their lock sooner.
const FIRST_PUSH_DELAY: Duration = Duration::from_millis(50);
/// The interval between two pushes.
const PUSH_INTERVAL: Duration = Duration::from_millis(100);

/// The properties of a batch that the driver needs in order to push lock holders on its behalf.
#[derive(Debug, Clone, Default)]
pub struct Waiter {
    txn: Option<TxnMeta>,
    /// The largest end key of the batch's spans, up to which a holder's intents may block it. Empty
    /// if the batch has only point requests.
    end: Bytes,
    /// Whether the batch writes. Its sender cannot know the outcome of a write until it gets a
    /// response, so a lock conflict is then returned at once, without a possibly slow push.
    pub(super) writes: bool,
}

impl Waiter {
    /// Describes `batch` as a waiter.
    #[must_use]
    pub fn of(batch: &BatchRequest) -> Self {
        let end = |request: &kv::Request| match &request.kind {
            Some(request::Kind::Scan(scan)) => Some(scan.end.clone()),
            Some(request::Kind::Export(export)) => Some(export.end.clone()),
            Some(request::Kind::DeleteRange(delete)) => Some(delete.end.clone()),
            _ => None,
        };
        Self {
            txn: batch.header.as_ref().and_then(|header| header.txn.clone()),
            end: batch.requests.iter().filter_map(end).max().unwrap_or_default(),
            writes: batch.has_writes(),
        }
    }
}

/// Pushes the holder repeatedly. The caller drops this future when the lock table ends the wait. It
/// returns only if the waiter's own transaction was aborted.
pub(super) async fn push_until_released(
    host: &dyn EvalHost,
    waiter: &Waiter,
    wait: LockWait,
    repeats: usize,
    blocked_at: Mono,
) -> kv::Error {
    let Some(sender) = host.sender().filter(|_| !wait.holder.anchor.is_empty()) else {
        // A holder without a record cannot be pushed and finishes by itself.
        return pending().await;
    };
    let own = waiter.txn.as_ref();
    let urgent = own.map_or(1, rank) > rank(&wait.holder);
    let delay = FIRST_PUSH_DELAY.saturating_sub(host.mono().since(blocked_at));
    // Skip the delay for a holder that was just found dead and has left more intents.
    if !urgent && repeats == 0 && !delay.is_zero() {
        host.sleep(delay).await;
    }
    loop {
        match query_and_push(host, &*sender, waiter, &wait, repeats, blocked_at).await {
            Ok(None) => {}
            Ok(Some(aborted)) => return aborted,
            Err(error) => tracing::debug!(%error, "the holder of a lock could not be pushed"),
        }
        host.sleep(PUSH_INTERVAL).await;
    }
}

/// Queries the waiter's record and pushes the holder once. Returns an error for the client if the
/// waiter was aborted.
async fn query_and_push(
    host: &dyn EvalHost,
    sender: &dyn Sender,
    waiter: &Waiter,
    wait: &LockWait,
    repeats: usize,
    blocked_at: Mono,
) -> Result<Option<kv::Error>, SendError> {
    let own = waiter.txn.as_ref().filter(|txn| !txn.anchor.is_empty());
    let mut dependents = Vec::new();
    if let Some(own) = own {
        let waited = host.mono().since(blocked_at);
        let query = recovery::query_blocked(sender, own, Some(waited)).await?;
        if query.record.is_some_and(|record| record.status() == TxnStatus::Aborted) {
            return Ok(Some(aborted()));
        }
        dependents = query.dependents;
    }
    let holder = &wait.holder;
    let deadlock = dependents.contains(&holder.id);
    let mut pusher = waiter.txn.clone();
    if let Some(pusher) = &mut pusher
        && wait.key.starts_with(&layout::table_prefix(ADVISORY_LOCKS))
    {
        pusher.set_priority(TxnPriority::PriorityLow);
    }
    let push = PushTxnRequest {
        pushee: Some(holder.clone()),
        pusher,
        force: deadlock && own.is_some_and(|own| wins_deadlock(own, holder)),
        dependents,
    };
    push_once(host, sender, waiter, wait, push, repeats).await?;
    Ok(None)
}

/// Checks whether the holder of a lock that is not waited for is finalized or has expired, and if
/// so removes the lock. Never aborts a live transaction, whatever the priorities.
pub(super) async fn has_ended(
    host: &dyn EvalHost,
    waiter: &Waiter,
    (key, holder): (&Bytes, &TxnMeta),
    repeats: usize,
) -> bool {
    let Some(sender) = host.sender().filter(|_| !holder.anchor.is_empty()) else { return false };
    let pusher = TxnMeta { priority: TxnPriority::PriorityLow.into(), ..TxnMeta::default() };
    let push = PushTxnRequest {
        pushee: Some(holder.clone()),
        pusher: Some(pusher),
        force: false,
        dependents: Vec::new(),
    };
    // Resolving an intent also releases an unreplicated lock.
    let strength = kv::LockStrength::LockExclusive;
    let wait = LockWait { key: key.clone(), holder: holder.clone(), replicated: true, strength };
    match push_once(host, &*sender, waiter, &wait, push, repeats).await {
        Ok(ended) => ended,
        Err(error) => {
            tracing::debug!(%error, "the holder of a lock could not be pushed");
            false
        }
    }
}

/// Pushes a holder once. If it is finalized, removes its lock and returns `true`.
async fn push_once(
    host: &dyn EvalHost,
    sender: &dyn Sender,
    waiter: &Waiter,
    wait: &LockWait,
    push: PushTxnRequest,
    repeats: usize,
) -> Result<bool, SendError> {
    let force = push.force;
    let pushed = recovery::push(sender, push).await;
    let count =
        |outcome| host.metrics().into_iter().for_each(|metrics| metrics.record_push(outcome));
    let pushed = pushed.inspect_err(|_| count(PushOutcome::Failed))?;
    let mut record = pushed.record;
    #[cfg(feature = "planted-bugs")]
    if host.treats_staging_as_aborted()
        && let Some(staging) = record.as_mut().filter(|r| r.status() == TxnStatus::Staging)
    {
        staging.set_status(TxnStatus::Aborted);
    }
    if pushed.recover
        && let Some(staging) = record.as_ref().filter(|r| r.status() == TxnStatus::Staging)
    {
        record = recovery::recover(sender, staging, &host.limits()).await?;
        count(PushOutcome::Recovered);
    } else {
        count(match record.as_ref().map(TxnRecord::status) {
            Some(TxnStatus::Committed) => PushOutcome::Committed,
            Some(TxnStatus::Aborted) => PushOutcome::Aborted,
            Some(TxnStatus::Pending | TxnStatus::Staging) | None => PushOutcome::Alive,
        });
    }
    let Some(record) = record else { return Ok(false) };
    if force && record.status() == TxnStatus::Aborted {
        host.metrics().into_iter().for_each(ContentionMetrics::record_deadlock);
    }
    let most = host.limits().blocking_intents;
    clear(sender, waiter, wait, &record, (repeats > 0).then_some(most)).await
}

/// Removes the blocking lock if `record` is finalized, and returns whether it is. With `many`, also
/// resolves up to that many further intents that would block the waiter next.
async fn clear(
    sender: &dyn Sender,
    waiter: &Waiter,
    wait: &LockWait,
    record: &TxnRecord,
    many: Option<u64>,
) -> Result<bool, SendError> {
    let commit = match record.status() {
        TxnStatus::Committed => recovery::commit_timestamp(record),
        TxnStatus::Aborted => None,
        TxnStatus::Pending | TxnStatus::Staging => return Ok(false),
    };
    let txn_id = wait.holder.id.clone();
    if !wait.replicated {
        let start = wait.key.clone();
        let release = ReleaseLocksRequest { start, end: Bytes::new(), txn_id, ended: false };
        return send(sender, request::Kind::ReleaseLocks(release)).await.map(|_| true);
    }
    // Resolving key by key would cost a scan one round of consensus for each intent. Intents beyond
    // the limit are resolved when a request finds them.
    let many = many.filter(|_| waiter.end > wait.key);
    let resolve = ResolveIntentRequest {
        start: wait.key.clone(),
        end: if many.is_some() { waiter.end.clone() } else { Bytes::new() },
        txn_id,
        status: record.status,
        commit_timestamp: commit.map(Into::into),
        max_keys: many.unwrap_or(0),
    };
    send(sender, request::Kind::ResolveIntent(resolve)).await.map(|_| true)
}

async fn send(
    sender: &dyn Sender,
    kind: request::Kind,
) -> Result<Option<response::Kind>, SendError> {
    let batch = BatchRequest { header: None, requests: vec![Request { kind: Some(kind) }] };
    let response = sender.send(batch).await?;
    Ok(response.responses.into_iter().next().and_then(|answer| answer.kind))
}

/// Whether `a` aborts `b` when the two are deadlocked.
fn wins_deadlock(a: &TxnMeta, b: &TxnMeta) -> bool {
    (rank(a), &a.id).cmp(&(rank(b), &b.id)) == Ordering::Greater
}

fn rank(txn: &TxnMeta) -> u8 {
    match txn.priority() {
        TxnPriority::PriorityLow => 0,
        TxnPriority::PriorityNormal => 1,
        TxnPriority::PriorityHigh => 2,
    }
}

fn aborted() -> kv::Error {
    let reason = abort::PUSHER_ABORTED.to_owned();
    kv::Error {
        message: format!("the transaction was aborted while it waited: {reason}"),
        kind: Some(error::Kind::TxnAborted(kv::TxnAborted { reason })),
    }
}
