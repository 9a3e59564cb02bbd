//! Locks that stand for no read, and the early release of locks.
//!
//! Nothing validates such a lock. It makes other transactions wait, and proves nothing.

use bytes::Bytes;
use crdb_keys::encoding::next_key;
use crdb_proto::kv::{
    BatchHeader, BatchRequest, GetRequest, LockStrength, ReleaseLocksRequest, Request, Span,
    request,
};
use prost::Message as _;

use super::coordinator::{Txn, millis};
use super::error::TxnError;
use super::options::{LockMark, ReadOptions};
use crate::SendError;
use crate::resolution::chunks;

impl Txn {
    /// Locks keys without reading them, with the wait policy and the timeout of `options`. After
    /// [`TxnError::LockConflict`] the transaction may continue, and may hold some of the locks.
    pub async fn lock_unread(
        &mut self,
        keys: &[Bytes],
        strength: LockStrength,
        options: ReadOptions,
    ) -> Result<(), TxnError> {
        self.check_writable()?;
        let Some(first) = keys.first() else { return Ok(()) };
        self.anchor_at(first.clone());
        self.stray_locks = true;
        let (limits, lock) = (*self.client.limits(), i32::from(strength));
        let mut requests = Vec::with_capacity(keys.len());
        for key in keys {
            self.footprint.lock(key.clone(), Bytes::new(), &limits);
            let get = GetRequest { key: key.clone(), lock, lock_absent: true, lock_only: true };
            requests.push(Request { kind: Some(request::Kind::Get(get)) });
        }
        // No deadline: the request returns no data, and a retry would lose its place in the queue.
        let header = BatchHeader {
            txn: Some(self.meta.clone()),
            wait_policy: options.wait_policy.into(),
            lock_timeout_ms: millis(options.lock_timeout),
            ..BatchHeader::default()
        };
        let batch = BatchRequest { header: Some(header), requests };
        let was_unanswered = std::mem::replace(&mut self.unanswered, true);
        let Err(error) = self.client.sender().send(batch).await else {
            self.unanswered = was_unanswered;
            return Ok(());
        };
        // With several keys, another range may still be executing its part.
        if keys.len() == 1 && matches!(error, SendError::LockConflict { .. }) {
            self.unanswered = was_unanswered;
        }
        let error = TxnError::from(error);
        self.record_error(&error);
        Err(error)
    }

    /// Returns the boundary between the locks so far and all later ones.
    #[must_use]
    pub fn lock_mark(&self) -> LockMark {
        LockMark(self.footprint.locks_taken())
    }

    /// Whether the transaction has asked for a lock on `key`, or on a span around it, before
    /// `mark`.
    #[must_use]
    pub fn may_have_locked(&self, key: &Bytes, mark: LockMark) -> bool {
        self.footprint.is_locked_before(key, mark.0)
    }

    /// Releases the locks in `span` that were taken after `mark`. Their reads are still validated.
    pub async fn unlock_span(&mut self, span: &crdb_keys::Span, mark: LockMark) {
        let spans = overlaps(&self.footprint.locked_since(mark.0), &span.start, &span.end);
        self.unlock(spans, mark).await;
    }

    /// Releases the locks that were taken after `mark` on keys whose values the caller discards.
    /// Under READ COMMITTED their reads are no longer validated.
    pub async fn unlock_discarded(&mut self, keys: &[Bytes], mark: LockMark) {
        if keys.is_empty() {
            return;
        }
        let locked = self.footprint.locked_since(mark.0);
        let within = |key: &Bytes| overlaps(&locked, key, &Bytes::from(next_key(key)));
        let spans: Vec<Span> = keys.iter().flat_map(within).collect();
        self.refresher.unlock(&spans);
        self.unlock(spans, mark).await;
    }

    async fn unlock(&mut self, spans: Vec<Span>, mark: LockMark) {
        // The reads of these rows have been answered. A cancelled one is from before `mark`.
        if self.send_releases(spans.clone()).await {
            self.footprint.record_release(&spans, mark.0);
        }
    }

    /// Releases the transaction's locks in `spans`. Returns `false` if some may be left, which stay
    /// until the transaction ends.
    pub(super) async fn send_releases(&mut self, spans: Vec<Span>) -> bool {
        // The commit may no longer visit these keys, so it cannot release what is left here.
        self.stray_locks |= !spans.is_empty();
        let release = |span: Span| {
            let release = ReleaseLocksRequest {
                start: span.start,
                end: span.end,
                txn_id: self.meta.id.clone(),
                ended: false,
            };
            Request { kind: Some(request::Kind::ReleaseLocks(release)) }
        };
        let releases: Vec<Request> = spans.into_iter().map(release).collect();
        let limits = *self.client.limits();
        let size = |request: &Request| request.encoded_len();
        for requests in chunks(&releases, limits.cleanup_requests, limits.cleanup_bytes, size) {
            let batch = BatchRequest { header: None, requests: requests.to_vec() };
            if self.client.sender().send(batch).await.is_err() {
                return false;
            }
        }
        true
    }
}

/// Returns the parts of `spans` from `start` up to `end`. None of them is a single key.
fn overlaps(spans: &[Span], start: &Bytes, end: &Bytes) -> Vec<Span> {
    let clip = |span: &Span| Span {
        start: Ord::max(&span.start, start).clone(),
        end: Ord::min(&span.end, end).clone(),
    };
    spans.iter().map(clip).filter(|span| span.start < span.end).collect()
}
