//! Prefetching: sends the next read of a long scan before the statement needs it.
//!
//! Another node reads the next page while this node processes the current one. A prefetch becomes a
//! read of the transaction, and is recorded for validation, only when [`Txn::read`] makes the same
//! request; otherwise it is dropped. Local reads are not prefetched, because they would compete
//! with the statement for CPU.
//!
//! ```text
//! read_ahead ─▶ background job ─▶ leaseholder ─▶ buffered response ─▶ taken by the same read
//! ```
//!
//! Invariants:
//! 1. A prefetched response is used only at the timestamp at which it was read.
//! 2. A transaction with locks or intents does not prefetch. So no response misses one of its
//!    intents, and no unneeded read draws it into a deadlock.
//! 3. A background job drives the read, because the caller may wait indefinitely for its client.
//! 4. A prefetch neither waits for cleanup jobs nor takes a slot that they need.

use std::sync::Arc;

use crdb_keys::{Key, Span, Timestamp};
use crdb_proto::RoutingKeys;
use crdb_proto::kv::{BatchRequest, BatchResponse, LockStrength, Request, request};
use futures::channel::oneshot;
use futures::future::{Either, select};

use super::client::TxnClient;
use super::coordinator::{Txn, TxnState};
use super::options::ReadOptions;
use crate::SendError;

/// The maximum number of prefetches of a transaction: the read that it needs next and the one
/// after, so that the leaseholder has work while a response is in transit.
const PREFETCH_MAX: usize = 2;

type Outcome = Result<BatchResponse, SendError>;

/// A prefetched read. Dropping it cancels the read.
#[derive(Debug)]
pub(super) struct Prefetch {
    requests: Vec<Request>,
    options: ReadOptions,
    timestamp: Timestamp,
    outcome: oneshot::Receiver<Outcome>,
}

impl TxnClient {
    /// See [`crate::Sender::is_remote`].
    #[must_use]
    pub fn is_remote(&self, key: &[u8]) -> bool {
        self.sender().is_remote(key)
    }

    /// See [`crate::Sender::range_boundary`].
    pub async fn range_boundary(
        &self,
        span: &Span,
        reverse: bool,
    ) -> Result<Option<Key>, SendError> {
        self.sender().range_boundary(span, reverse).await
    }
}

impl Txn {
    /// Hints that these gets and scans will probably be read next. Returns whether they were sent;
    /// locking reads never are. The hint does not change the result of any read.
    pub fn read_ahead(&mut self, requests: Vec<Request>, options: ReadOptions) -> bool {
        let Some(timestamp) = self.read_timestamp.filter(|_| self.may_read_ahead(&requests)) else {
            return false;
        };
        let header = Some(self.read_header(&requests, options));
        let batch = BatchRequest { header, requests: requests.clone() };
        let (mut result_sender, outcome) = oneshot::channel();
        let sender = Arc::clone(self.client.sender());
        let job = async move {
            let read = sender.send(batch);
            if let Either::Right((outcome, _)) = select(result_sender.cancellation(), read).await {
                // The transaction may have just dropped the prefetch.
                drop(result_sender.send(outcome));
            }
        };
        let is_sent = self.client.background().push(Box::pin(job)).is_ok();
        if is_sent {
            self.prefetches.push(Prefetch { requests, options, timestamp, outcome });
        }
        is_sent
    }

    fn may_read_ahead(&self, requests: &[Request]) -> bool {
        let is_plain = |request: &Request| match &request.kind {
            Some(request::Kind::Get(get)) => get.lock() == LockStrength::LockNone,
            Some(request::Kind::Scan(scan)) => scan.lock() == LockStrength::LockNone,
            _ => false,
        };
        let is_remote = |request: &Request| match request.kind.as_ref().map(|it| it.routing_keys())
        {
            Some(RoutingKeys::Point(key) | RoutingKeys::Span(key, _)) => self.client.is_remote(key),
            _ => false,
        };
        // A local scan would occupy the task that runs all background jobs.
        let mut scans =
            requests.iter().filter(|it| matches!(it.kind, Some(request::Kind::Scan(_))));
        let is_remote = requests.first().is_some_and(is_remote) && scans.all(is_remote);
        let only_reads = self.heartbeat.is_none() && !self.has_writes();
        let is_free = self.state == TxnState::Active
            && self.prefetches.len() < PREFETCH_MAX
            && self.client.background().has_spare_capacity();
        is_free && only_reads && !self.unread && is_remote && requests.iter().all(is_plain)
    }

    /// Takes the result of a prefetch of `requests`, if there is one and it is still valid.
    pub(super) async fn take_prefetched(
        &mut self,
        requests: &[Request],
        options: ReadOptions,
    ) -> Option<Outcome> {
        let at = self.prefetches.iter().position(|prefetch| prefetch.requests == requests)?;
        let mut prefetch = self.prefetches.remove(at);
        if self.read_timestamp != Some(prefetch.timestamp) || prefetch.options != options {
            return None;
        }
        match prefetch.outcome.try_recv().ok()? {
            // Discard an error that arrived earlier, because its cause may have passed.
            Some(outcome) => outcome.ok().map(Ok),
            None => prefetch.outcome.await.ok(),
        }
    }
}
