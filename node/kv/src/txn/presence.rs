//! Presence reads, which require a key to have some value at the commit timestamp.
//!
//! An ordinary validation fails if a key was written at all. A presence read is instead repeated at
//! the commit timestamp, so other transactions may overwrite the key but not delete it. The
//! repetition is a plain read: it waits for intents, and the timestamp cache moves every later
//! deletion above it.
//!
//! Invariant: at the timestamp at which a transaction commits, each required key has a value or a
//! write of that transaction. A one-phase commit that chooses its own timestamp is therefore not
//! used.

use bytes::Bytes;
use crdb_keys::Timestamp;
use crdb_keys::encoding::next_key;
use crdb_proto::kv::{
    BatchHeader, BatchRequest, Request, ScanRequest, ScanResponse, Span, ValidateRequest, request,
    response,
};

use super::coordinator::Txn;
use super::error::TxnError;
use super::options::SavepointId;
use crate::{PlantedTxnBug, SendError};

impl Txn {
    /// Whether [`Txn::require_present`] has room for `keys`. Those beyond its limit are validated
    /// like ordinary reads.
    #[must_use]
    pub fn can_require_present(&self, keys: &[Bytes]) -> bool {
        self.refresher.has_room_for_presence(keys)
    }

    /// Returns whether each of `keys` has a value now, regardless of the snapshot. The commit fails
    /// if another transaction has deleted one of those that have.
    pub async fn require_present(&mut self, keys: &[Bytes]) -> Result<Vec<bool>, TxnError> {
        self.check_writable()?;
        let at = self.client.clock().now();
        let found = self.count_keys(keys, at).await?;
        self.raise_write_timestamp(at);
        let mut present = Vec::with_capacity(keys.len());
        for (key, stored) in keys.iter().zip(found) {
            let buffered = self.buffer.get(key).map(|value| value.is_some());
            // A rollback that undoes an own write also undoes what has relied on it.
            if buffered.is_none() && stored.count > 0 && stored.own_intents == 0 {
                self.refresher.add_presence(key, at);
            }
            present.push(buffered.unwrap_or(stored.count > 0));
        }
        Ok(present)
    }

    /// Drops the presence reads made since `savepoint`, after a rollback to it. No write from
    /// before the savepoint may rely on them. A key that was also required before it stays so.
    pub fn forget_presence_since(&mut self, savepoint: SavepointId) {
        self.refresher.forget_presence_since(savepoint.reads);
    }

    /// Whether no other transaction has written any of `keys` between the snapshot and now.
    pub async fn is_unchanged(&mut self, keys: &[Bytes]) -> Result<bool, TxnError> {
        self.check_active()?;
        let Some(since) = self.read_timestamp.filter(|_| !keys.is_empty()) else { return Ok(true) };
        let spans = keys.iter().map(|key| Span { start: key.clone(), end: Bytes::new() }).collect();
        let validate = ValidateRequest { spans, since: Some(since.into()), may_stop: true };
        let requests = vec![Request { kind: Some(request::Kind::Validate(validate)) }];
        match self.validate(requests, self.client.clock().now().max(since)).await {
            Ok(()) => Ok(true),
            Err(SendError::ReadConflict { .. }) => Ok(false),
            Err(error) => Err(error.into()),
        }
    }

    /// Refreshes all reads for a commit at `at`. Returns `false` if one has changed, or a required
    /// key is gone.
    pub(super) async fn refresh_for_commit(&mut self, at: Timestamp) -> Result<bool, TxnError> {
        if self.client.has(PlantedTxnBug::SkipPresenceCheck) {
            return self.refresh(at).await;
        }
        let keys = self.refresher.required_keys();
        let found = self.count_keys(&keys, at).await?;
        if found.iter().any(|it| it.count == 0 && it.own_intents == 0) {
            return Ok(false);
        }
        self.refresh(at).await
    }

    /// Reads `keys` at exactly `at`, without their values. Returns one response for each.
    async fn count_keys(
        &self,
        keys: &[Bytes],
        at: Timestamp,
    ) -> Result<Vec<ScanResponse>, TxnError> {
        let mut found = Vec::with_capacity(keys.len());
        for chunk in keys.chunks(self.client.limits().cleanup_requests) {
            let mut extensions = 0..self.client.limits().commit_pushes;
            let answer = loop {
                match self.client.sender().send(self.count_batch(chunk, at)).await {
                    Err(SendError::DeadlineExceeded { would_be, .. })
                        if extensions.next().is_some() && self.may_act_at(would_be).await => {}
                    answer => break answer?,
                }
            };
            found.extend(answer.responses.into_iter().filter_map(|it| match it.kind {
                Some(response::Kind::Scan(scan)) if scan.resume.is_none() => Some(scan),
                _ => None,
            }));
        }
        match found.len() == keys.len() {
            true => Ok(found),
            false => Err(TxnError::invalid("a range returned an incomplete response")),
        }
    }

    fn count_batch(&self, keys: &[Bytes], at: Timestamp) -> BatchRequest {
        let count = |key: &Bytes| {
            let (start, end) = (key.clone(), next_key(key).into());
            let scan = ScanRequest { start, end, count_only: true, ..ScanRequest::default() };
            Request { kind: Some(request::Kind::Scan(scan)) }
        };
        let header = BatchHeader {
            read_timestamp: Some(at.into()),
            // Without a limit, a read of several ranges would get a default one.
            uncertainty_limit: Some(Timestamp::ZERO.into()),
            deadline: self.deadline().map(Into::into),
            txn: Some(self.meta.clone()),
            lock_timeout_ms: self.lock_timeout_ms(),
            ..BatchHeader::default()
        };
        BatchRequest { header: Some(header), requests: keys.iter().map(count).collect() }
    }
}
