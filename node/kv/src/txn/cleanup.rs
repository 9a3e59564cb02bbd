//! Rollback, and the cleanup after a commit or a rollback.
//!
//! ```text
//! committed by intents ─▶ EndTxn(COMMIT) ─▶ ResolveIntent ─▶ RemoveTxnRecord
//! rolled back ──────────▶ EndTxn(ABORT) ──▶ ResolveIntent ─▶ RemoveTxnRecord
//! only locks ───────────▶ ReleaseLocks
//! ```
//!
//! Invariants:
//! 1. No intent is resolved as committed before the COMMITTED record is durable. While the record
//!    is STAGING, a missing intent means that the transaction did not commit.
//! 2. A record is kept if a request that could recreate it may still be in flight.
//! 3. After a cancelled request, its leaseholders are told that the transaction has ended. The
//!    request keeps running there for a moment, and would otherwise leave locks or intents behind.
//! 4. Nothing is cleaned up after an ambiguous commit. A request that finds its intents recovers
//!    the outcome.
//!
//! The steps are idempotent, so one whose response is lost is repeated. Any other failure ends the
//! cleanup. Requests that find the leftovers consult the record, and garbage collection removes the
//! rest hours later.

use std::sync::atomic::{AtomicBool, Ordering};

use crdb_keys::{Span, Timestamp};
use crdb_proto::kv::{
    BatchHeader, BatchRequest, BatchResponse, EndTxnAction, EndTxnRequest, Request, TxnMeta,
    request,
};
use futures::channel::oneshot;
use futures::future::{BoxFuture, join};
use prost::Message as _;

use super::client::TxnClient;
use super::confinement::mask_spans;
use super::coordinator::{Txn, TxnState};
use super::error::TxnError;
use super::footprint::Footprint;
use super::metrics::add;
use super::outcome::{CommitInfo, CommitKind};
use super::releases::PendingReleases;
use crate::resolution::{FinalizedTxn, chunks};
use crate::{PlantedTxnBug, SendError, Sender};

/// The cleanup job of one finished transaction.
struct Cleanup {
    client: TxnClient,
    meta: TxnMeta,
    footprint: Footprint,
    /// Timestamp of the commit; `None` if it was rolled back.
    commit: Option<Timestamp>,
    /// Whether a record may exist, which must then be finalized.
    recorded: bool,
    /// Whether the record must be kept, see invariant 2.
    keep_record: bool,
    /// Whether a locking or writing request may still be in flight.
    unanswered: bool,
    /// The span whose intents are resolved first, and the guard to drop afterwards.
    tracked: Option<(Span, oneshot::Sender<()>)>,
    /// The guard to drop once all locks and intents are gone.
    reported: Option<oneshot::Sender<()>>,
}

impl Txn {
    /// Makes the commit or rollback return only once the intents in `span` are resolved, so that
    /// not even a NOWAIT request meets them afterwards. Other intents are not waited for. If the
    /// transaction or that call is dropped, `pending` can wait instead.
    pub fn track_release(&mut self, span: Span, pending: &PendingReleases) {
        self.tracked = Some(Box::new((span, pending.clone())));
    }

    /// Lets `pending` wait for the release of all locks and intents. The commit or rollback does
    /// not wait for it.
    pub fn report_release(&mut self, pending: &PendingReleases) {
        self.reported = Some(pending.clone());
    }

    /// Queues the cleanup, or runs it inline if the queue does not accept it.
    async fn clean_up(&self, cleanup: Cleanup) {
        if let Err(job) = self.client.background().push(Box::pin(cleanup.run())) {
            job.await;
        }
        if let Some((_, pending)) = self.tracked.as_deref() {
            Box::pin(pending.wait()).await;
        }
    }

    /// Moves the transaction's locks, intents and record into a cleanup job, or returns `None` if
    /// it has none.
    fn take_cleanup(&mut self, commit: Option<Timestamp>) -> Option<Cleanup> {
        let has_heartbeated = self.heartbeat.take().is_some_and(|heartbeat| {
            self.client.background().unregister(self.number);
            heartbeat.has_heartbeated.load(Ordering::Acquire)
        });
        let recorded = self.recorded || has_heartbeated;
        let footprint = std::mem::take(&mut self.footprint);
        if footprint.is_empty() && !recorded {
            return None;
        }
        Some(Cleanup {
            client: self.client.clone(),
            meta: self.meta.clone(),
            footprint,
            commit,
            recorded,
            keep_record: self.lost && commit.is_none(),
            unanswered: self.unanswered,
            tracked: self.tracked.as_deref().map(|(span, pending)| (span.clone(), pending.begin())),
            reported: self.reported.as_ref().map(PendingReleases::begin),
        })
    }

    pub(super) async fn after_commit(&mut self, info: &CommitInfo) {
        self.buffer.clear();
        let by_intents = matches!(info.kind, CommitKind::Parallel | CommitKind::Explicit);
        let Some(mut cleanup) = self.take_cleanup(info.timestamp.filter(|_| by_intents)) else {
            return;
        };
        if info.kind == CommitKind::OnePhase && !self.exact && !self.stray_locks {
            // The one-phase commit has already released all locks, which were in its range.
            cleanup.footprint = Footprint::default();
            if !cleanup.recorded {
                return;
            }
        }
        self.clean_up(cleanup).await;
    }

    /// Rolls the transaction back. Its locks and intents are cleaned up in the background.
    pub async fn rollback(&mut self) {
        let known = match &self.state {
            TxnState::Committed | TxnState::RolledBack => return,
            TxnState::Failed(TxnError::Ambiguous { .. }) => false,
            TxnState::Failed(_) => true,
            // A commit that was cancelled halfway has an unknown outcome.
            TxnState::Active => !self.committing,
        };
        self.state = TxnState::RolledBack;
        self.buffer.clear();
        add(&self.client.metrics().rollbacks, 1);
        if let Some(cleanup) = self.take_cleanup(None)
            && known
        {
            self.clean_up(cleanup).await;
        }
    }
}

impl Drop for Txn {
    fn drop(&mut self) {
        let known = match &self.state {
            TxnState::Committed | TxnState::RolledBack => return,
            TxnState::Failed(TxnError::Ambiguous { .. }) => false,
            TxnState::Failed(_) => true,
            TxnState::Active => !self.committing,
        };
        if let Some(cleanup) = self.take_cleanup(None)
            && known
        {
            // If no worker takes the job, blocked requests remove the locks by pushing.
            drop(self.client.background().push(Box::pin(cleanup.run())));
        }
    }
}

/// A sender of idempotent batches, which sends one again if its response is lost.
struct Resender {
    client: TxnClient,
    /// Whether an earlier copy of a batch may still be in flight, see invariant 2.
    has_lost: AtomicBool,
}

impl Sender for Resender {
    fn send(&self, batch: BatchRequest) -> BoxFuture<'_, Result<BatchResponse, SendError>> {
        Box::pin(async move {
            for _ in 1..self.client.limits().cleanup_attempts {
                match self.client.sender().send(batch.clone()).await {
                    Err(SendError::Ambiguous { .. }) => {
                        self.has_lost.store(true, Ordering::Relaxed)
                    }
                    outcome => return outcome,
                }
            }
            self.client.sender().send(batch).await
        })
    }
}

impl Cleanup {
    async fn run(mut self) {
        if let Err(error) = self.run_steps().await {
            tracing::debug!(%error, "transaction cleanup failed; pushers or GC will finish it");
        }
    }

    async fn run_steps(&mut self) -> Result<(), SendError> {
        let (tracked, limits) = (self.tracked.take(), *self.client.limits());
        let id = &self.meta.id;
        let planted = self.client.has(PlantedTxnBug::ForgetIntents);
        let anchor = &self.meta.anchor;
        let ended = FinalizedTxn { id, anchor, commit: self.commit, limits, planted };
        let sender = &Resender { client: self.client.clone(), has_lost: AtomicBool::new(false) };
        let mut spans = self.footprint.intent_spans(&limits);
        let first = Vec::from_iter(spans.extract_if(.., |it| {
            let span = Span::or_point(&it.start, &it.end);
            tracked.as_ref().is_some_and(|(tracked, _)| span.overlaps(tracked))
        }));
        let release =
            || self.send_all(self.footprint.release_requests(id, self.unanswered, &limits));
        let is_tracked = tracked.is_some();
        let finalize = async {
            let _guard = tracked;
            if self.recorded {
                self.end(sender).await?;
            }
            ended.resolve(sender, &first).await
        };
        // A rollback releases its locks first, because other transactions may be waiting for them.
        // But the session that waits for the tracked intents must not wait for unrelated ranges.
        let mut resolved = match self.commit {
            Some(_) => finalize.await?,
            None if is_tracked => {
                let (released, resolved) = join(release(), finalize).await;
                released.and(resolved)?
            }
            None => {
                release().await?;
                finalize.await?
            }
        };
        resolved.extend(ended.resolve(sender, &spans).await?);
        if self.commit.is_some() {
            release().await?;
        }
        self.reported = None;
        if self.recorded && !self.keep_record && !sender.has_lost.load(Ordering::Relaxed) {
            ended.remove_record(sender, resolved).await?;
        }
        Ok(())
    }

    /// Finalizes the record as COMMITTED or ABORTED.
    async fn end(&self, sender: &dyn Sender) -> Result<(), SendError> {
        let action = match self.commit {
            Some(_) => EndTxnAction::EndCommit,
            None => EndTxnAction::EndAbort,
        };
        let mut txn = self.meta.clone();
        if let Some(at) = self.commit {
            txn.write_timestamp = Some(at.into());
        }
        let end = EndTxnRequest {
            action: action.into(),
            in_flight: Vec::new(),
            intents: mask_spans(
                &**self.client.sender(),
                &self.meta.anchor,
                self.footprint.intent_spans(self.client.limits()),
            ),
            can_raise_timestamp: false,
        };
        let header = BatchHeader { txn: Some(txn), ..BatchHeader::default() };
        let requests = vec![Request { kind: Some(request::Kind::EndTxn(end)) }];
        let batch = BatchRequest { header: Some(header), requests };
        sender.send(batch).await.map(|_| ())
    }

    async fn send_all(&self, requests: Vec<Request>) -> Result<(), SendError> {
        let limits = self.client.limits();
        let size = |request: &Request| request.encoded_len();
        for requests in chunks(&requests, limits.cleanup_requests, limits.cleanup_bytes, size) {
            let batch = BatchRequest { header: None, requests: requests.to_vec() };
            self.client.sender().send(batch).await?;
        }
        Ok(())
    }
}
