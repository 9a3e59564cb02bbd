//! The next read of a long scan, sent before it is asked for.
//!
//! What it is: a way to let another node read a page while this one works on the page before.
//! What it is not: a read of the transaction. It becomes one, and is noted for validation, only
//! when [`Txn::read`] asks for the same; else it is dropped. Reads of the own node are not sent
//! ahead: they would take the processors that the statement itself needs.
//!
//! ```text
//! read_ahead ─▶ job of the background ─▶ leaseholder ─▶ answer waits ─▶ read of the same takes it
//! ```
//!
//! Invariants:
//! 1. An answer is taken only at the timestamp at which it was read.
//! 2. A transaction that has left anything at a leaseholder has no read ahead. So no answer lacks
//!    one of its intents, and no read that nobody needs makes it part of a deadlock.
//! 3. A job drives the read, never its caller, which may wait for a client for as long as it likes.
//! 4. A read ahead waits for no clean-up, and takes no place that one needs.

use std::sync::Arc;

use crdb_keys::Timestamp;
use crdb_proto::Place;
use crdb_proto::kv::{BatchRequest, BatchResponse, LockStrength, Request, request};
use futures::channel::oneshot;
use futures::future::{Either, select};

use super::coordinator::{State, Txn};
use super::types::ReadOptions;
use crate::SendError;

/// Reads of a transaction that are ahead at a time: the one that it is about to wait for, and the
/// next, so that the leaseholder has work while an answer travels.
const AHEAD_MAX: usize = 2;

type Outcome = Result<BatchResponse, SendError>;

/// A read that was sent ahead. To drop it is to give it up.
#[derive(Debug)]
pub(super) struct Ahead {
    requests: Vec<Request>,
    options: ReadOptions,
    timestamp: Timestamp,
    outcome: oneshot::Receiver<Outcome>,
}

impl Txn {
    /// Says that these gets and scans will most likely be read next. Returns whether they were sent
    /// now, which those that lock never are. What is read does not change by that.
    pub fn read_ahead(&mut self, requests: Vec<Request>, options: ReadOptions) -> bool {
        let Some(timestamp) = self.read_timestamp.filter(|_| self.may_read_ahead(&requests)) else {
            return false;
        };
        let header = Some(self.read_header(&requests, options));
        let batch = BatchRequest { header, requests: requests.clone() };
        let (mut tell, outcome) = oneshot::channel();
        let sender = Arc::clone(self.client.sender());
        let job = async move {
            let read = sender.send(batch);
            if let Either::Right((outcome, _)) = select(tell.cancellation(), read).await {
                // The transaction may have given it up just now.
                drop(tell.send(outcome));
            }
        };
        let is_sent = self.client.background().push(Box::pin(job)).is_ok();
        if is_sent {
            self.ahead.push(Ahead { requests, options, timestamp, outcome });
        }
        is_sent
    }

    fn may_read_ahead(&self, requests: &[Request]) -> bool {
        let is_plain = |request: &Request| match &request.kind {
            Some(request::Kind::Get(get)) => get.lock() == LockStrength::LockNone,
            Some(request::Kind::Scan(scan)) => scan.lock() == LockStrength::LockNone,
            _ => false,
        };
        let is_remote = match requests.first().and_then(|it| it.kind.as_ref()).map(|it| it.place())
        {
            Some(Place::Point(key) | Place::Span(key, _)) => self.client.sender().is_remote(key),
            _ => false,
        };
        let only_reads = self.alive.is_none() && !self.has_writes();
        let is_free = self.state == State::Active
            && self.ahead.len() < AHEAD_MAX
            && self.client.background().has_room_to_spare();
        is_free && only_reads && !self.unread && is_remote && requests.iter().all(is_plain)
    }

    /// What came of `requests`, if they were sent ahead and that still holds.
    pub(super) async fn sent_ahead(
        &mut self,
        requests: &[Request],
        options: ReadOptions,
    ) -> Option<Outcome> {
        let at = self.ahead.iter().position(|ahead| ahead.requests == requests)?;
        let mut ahead = self.ahead.remove(at);
        if self.read_timestamp != Some(ahead.timestamp) || ahead.options != options {
            return None;
        }
        match ahead.outcome.try_recv().ok()? {
            // A failure that nobody has waited for may be long over.
            Some(outcome) => outcome.ok().map(Ok),
            None => ahead.outcome.await.ok(),
        }
    }
}
