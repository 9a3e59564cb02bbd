//! Sends a transaction's writes as intents, and rolls them back to savepoints.

use std::collections::VecDeque;

use bytes::Bytes;
use crdb_proto::kv::{BatchHeader, BatchRequest, Request, Savepoints, TxnStatus, request};
use prost::Message as _;

use super::buffer::IntentBatch;
use super::confinement::mask_spans;
use super::coordinator::{Txn, TxnState};
use super::error::{RetryCause, TxnError, aborted};
use super::metrics::add;
use super::options::SavepointId;
use crate::resolution::chunks;
use crate::{PlantedTxnBug, SendError, recovery};

impl Txn {
    /// Sends the buffered writes as intents, which checks their conditions, empties the buffer and
    /// locks the keys. If the future is dropped halfway, the transaction can only roll back,
    /// because intents may still arrive.
    pub async fn flush(&mut self) -> Result<(), TxnError> {
        self.check_writable()?;
        self.write_intents(false).await
    }

    /// Flushes the final value of each key for a commit, ignoring savepoints. It uses the commit's
    /// sequence number, so intents from an earlier commit attempt count as replays.
    pub(super) async fn flush_for_commit(&mut self) -> Result<(), TxnError> {
        self.write_intents(true).await
    }

    /// Sends the buffer as intents. They carry no deadline, because only the commit makes them
    /// visible. Under heavy load a batch can wait longer than a liveness record lasts, and so would
    /// each retry.
    async fn write_intents(&mut self, for_commit: bool) -> Result<(), TxnError> {
        let limits = *self.client.limits();
        self.flushed_bytes = self.flushed_bytes.saturating_add(self.buffer.bytes());
        let batches = match for_commit {
            true => self.buffer.final_batches(self.sequence, &limits),
            false => self.buffer.batches(&limits),
        };
        let outcome = self.send_intent_batches(batches).await;
        // Checking whether a key exists is a read, which must not rely on an outdated catalog.
        let would_be = self.client.clock().now();
        if matches!(outcome, Ok(()) | Err(TxnError::Duplicate { .. }))
            && !self.may_act_at(would_be).await
        {
            let deadline = self.deadline().unwrap_or_default();
            return Err(self.fail(TxnError::Deadline { deadline, would_be }));
        }
        outcome
    }

    async fn send_intent_batches(&mut self, batches: Vec<IntentBatch>) -> Result<(), TxnError> {
        let limits = *self.client.limits();
        let mut batches = VecDeque::from(batches);
        while let Some(IntentBatch { sequence, last, requests }) = batches.pop_front() {
            self.prepare_intents(sequence);
            let mut header = BatchHeader { deadline: None, ..self.write_header(sequence) };
            header.savepoints = Some(Savepoints { sequences: self.buffer.savepoints() });
            let batch = BatchRequest { header: Some(header), requests: requests.clone() };
            add(&self.client.metrics().flushes, 1);
            if !self.client.has(PlantedTxnBug::ForgetGivenUp) {
                self.state =
                    TxnState::Failed(TxnError::Cancelled { what: "a write of the transaction" });
            }
            let was_unanswered = std::mem::replace(&mut self.unanswered, true);
            let answer = self.client.sender().send(batch).await;
            self.unanswered = was_unanswered;
            self.state = TxnState::Active;
            match answer {
                Ok(response) => {
                    let keys = requests.iter().filter_map(written_key);
                    keys.for_each(|key| self.footprint.confirm_intent(key, sequence));
                    if last {
                        self.buffer.drop_sent(sequence);
                    }
                    self.record_intent_timestamp(&response);
                }
                Err(SendError::Ambiguous { message }) => {
                    // The intent may or may not exist, so the transaction cannot commit.
                    let reason = format!("a write of the transaction was lost: {message}");
                    return Err(self.fail(TxnError::Retry { cause: RetryCause::Aborted(reason) }));
                }
                // Overwritten intents count towards the command size too. Retry in halves; intents
                // that were already written count as replays.
                Err(SendError::TooLarge { .. }) if count_keys(&requests) > 1 => {
                    let (first, second) = split_in_half(requests);
                    batches.push_front(IntentBatch { sequence, last, requests: second });
                    batches.push_front(IntentBatch { sequence, last: false, requests: first });
                }
                Err(error) => {
                    let error = self.verify_duplicate_key(error.into()).await;
                    self.record_error(&error);
                    return Err(error);
                }
            }
        }
        self.footprint.condense(&limits);
        Ok(())
    }

    /// Checks whether a duplicate-key error is real. If the transaction was aborted, its own
    /// deletions may be gone, so the abort is reported instead. If it has committed, the result is
    /// ambiguous.
    pub(super) async fn verify_duplicate_key(&self, error: TxnError) -> TxnError {
        if !matches!(error, TxnError::Duplicate { .. }) || !self.footprint.has_intents() {
            return error;
        }
        match recovery::query(&**self.client.sender(), &self.meta).await {
            Ok(answer) => match answer.record.map(|record| record.status()) {
                Some(TxnStatus::Aborted) => aborted(),
                Some(TxnStatus::Committed) => {
                    let message =
                        format!("the transaction has committed, but a request failed: {error}");
                    TxnError::Ambiguous { message }
                }
                Some(TxnStatus::Pending | TxnStatus::Staging) | None => error,
            },
            Err(unknown) => unknown.into(),
        }
    }

    /// Returns the spans of the intents, as the transaction's record may list them.
    pub(super) fn recorded_spans(&self) -> Vec<crdb_proto::kv::Span> {
        let spans = self.footprint.intent_spans(self.client.limits());
        mask_spans(&**self.client.sender(), &self.meta.anchor, spans)
    }

    /// Whether the record must not list some buffered key.
    pub(super) fn has_foreign_writes(&self) -> bool {
        let anchor =
            Some(&self.meta.anchor).filter(|it| !it.is_empty()).or(self.buffer.first_key());
        let is_foreign = |key| anchor.is_some_and(|it| !self.client.sender().may_store_at(it, key));
        self.buffer.keys().any(|key| is_foreign(key))
    }

    /// Adds the buffered keys to the footprint before their intents are sent.
    pub(super) fn prepare_intents(&mut self, sequence: u32) {
        if let Some(first) = self.buffer.first_key().cloned() {
            self.anchor_at(first);
        }
        for key in self.buffer.keys() {
            self.footprint.record_intent(key.clone(), sequence);
        }
    }

    pub(super) fn write_header(&self, sequence: u32) -> BatchHeader {
        let mut txn = self.meta.clone();
        txn.sequence = sequence;
        BatchHeader {
            deadline: self.deadline().map(Into::into),
            txn: Some(txn),
            lock_timeout_ms: self.lock_timeout_ms(),
            catalog_version: self.catalog.newest(),
            older_tables: self.catalog.older_tables(self.buffer.keys()),
            ..BatchHeader::default()
        }
    }

    /// Puts the transaction into the failed state, in which it can only roll back.
    pub(super) fn fail(&mut self, error: TxnError) -> TxnError {
        self.record_error(&error);
        self.state = TxnState::Failed(error.clone());
        error
    }

    /// Undoes every write since `savepoint`, which stays valid. Locks and recorded reads are kept.
    pub async fn rollback_to(&mut self, savepoint: SavepointId) -> Result<(), TxnError> {
        self.check_active()?;
        self.buffer.rollback_to(savepoint.sequence);
        let reverts = self.footprint.revert_to(savepoint.sequence);
        if reverts.is_empty() {
            return Ok(());
        }
        // If this future is dropped halfway, the transaction must not continue with writes that
        // were to be undone.
        self.state = TxnState::Failed(TxnError::Cancelled { what: "a rollback to a savepoint" });
        let limits = *self.client.limits();
        let size = |request: &Request| request.encoded_len();
        for requests in chunks(&reverts, limits.cleanup_requests, limits.cleanup_bytes, size) {
            let header = self.write_header(self.sequence);
            let batch = BatchRequest { header: Some(header), requests: requests.to_vec() };
            match self.client.sender().send(batch).await {
                Ok(response) => self.record_intent_timestamp(&response),
                Err(error) => {
                    let reason = format!("a rollback to a savepoint was lost: {error}");
                    return Err(self.fail(TxnError::Retry { cause: RetryCause::Aborted(reason) }));
                }
            }
        }
        self.state = TxnState::Active;
        Ok(())
    }

    /// Like [`Txn::rollback_to`], for a READ COMMITTED statement that is going to run again and has
    /// shown no result. Nothing depends on the rows that it has read, so they are not validated.
    pub async fn undo_statement(&mut self, start: SavepointId) -> Result<(), TxnError> {
        self.rollback_to(start).await?;
        self.refresher.forget_rows_since(start.reads);
        Ok(())
    }

    /// Releases the locks taken since `savepoint`, after a rollback to it. Locks whose release
    /// fails stay to the end of the transaction, which is always safe.
    pub async fn unlock_since(&mut self, savepoint: SavepointId) {
        let spans = self.footprint.locked_since(savepoint.locks);
        self.refresher.unlock(&spans);
        // A cancelled read may still acquire its lock.
        if self.send_releases(spans).await && !self.unanswered {
            self.footprint.record_release_since(savepoint.locks);
        }
    }
}

/// The key that a request writes to.
fn written_key(request: &Request) -> Option<&Bytes> {
    match &request.kind {
        Some(request::Kind::Put(put)) => Some(&put.key),
        Some(request::Kind::ConditionalPut(put)) => Some(&put.key),
        Some(request::Kind::Delete(delete)) => Some(&delete.key),
        _ => None,
    }
}

/// Counts the distinct keys in `requests`, in which the requests for a key are adjacent.
fn count_keys(requests: &[Request]) -> usize {
    requests.chunk_by(|a, b| written_key(a) == written_key(b)).count()
}

/// Splits the requests into two halves by key.
fn split_in_half(mut requests: Vec<Request>) -> (Vec<Request>, Vec<Request>) {
    let first = count_keys(&requests) / 2;
    let by_key = requests.chunk_by(|a, b| written_key(a) == written_key(b));
    let at = by_key.take(first).map(<[Request]>::len).sum();
    let second = requests.split_off(at);
    (requests, second)
}
