//! A transaction's use of ranges with global reads, whose protocol `crdb_raftstore` describes.
//!
//! Reads and refreshes go to the nearest replica. Writes become intents in the future, and the
//! commit waits until the clock has passed them.
//!
//! Invariant: the transaction sends no timestamp that its clock has not reached.

use bytes::Bytes;
use crdb_keys::Timestamp;
use crdb_proto::kv::{BatchResponse, LockStrength, Request, Routing, request};

use super::coordinator::Txn;
use crate::PlantedTxnBug;

impl Txn {
    /// Returns the routing for reads at the transaction's timestamp. With `Nearest`, the sender
    /// still takes the keys without global reads to their leaseholders.
    pub(super) fn routing_of(&self, requests: &[Request]) -> Routing {
        let (sender, intents) = (self.client.sender(), &self.footprint);
        let kinds = || requests.iter().filter_map(|it| it.kind.as_ref());
        let is_global = |kind: &request::Kind| match kind {
            request::Kind::Get(get) => sender.has_global_reads(&get.key),
            request::Kind::Scan(scan) => sender.has_global_reads(&scan.start),
            request::Kind::Validate(it) => {
                it.spans.iter().any(|it| sender.has_global_reads(&it.start))
            }
            _ => false,
        };
        // A follower may lack the transaction's own intents.
        let needs_lease = |kind: &request::Kind| match kind {
            request::Kind::Get(get) => {
                get.lock() != LockStrength::LockNone
                    || intents.is_confirmed(&get.key)
                    || intents.is_condensed(&get.key, &Bytes::new())
            }
            request::Kind::Scan(scan) => {
                scan.lock() != LockStrength::LockNone
                    || intents.count_confirmed(&scan.start, &scan.end) > 0
                    || intents.is_condensed(&scan.start, &scan.end)
            }
            _ => false,
        };
        match kinds().any(is_global) && !kinds().any(needs_lease) {
            true => Routing::Nearest,
            false => Routing::Leaseholder,
        }
    }

    /// Whether a buffered write goes to a range with global reads.
    pub(super) fn has_global_writes(&self) -> bool {
        self.buffer.keys().any(|key| self.client.sender().has_global_reads(key))
    }

    /// Records the timestamp of the intents that `response` reports.
    pub(super) fn record_intent_timestamp(&mut self, response: &BatchResponse) {
        let at = response.write_timestamp.map(Timestamp::from).unwrap_or_default();
        match response.now.is_some_and(|now| at > now.into()) {
            true => self.future_intent = self.future_intent.max(Some(at)),
            false => self.raise_write_timestamp(at),
        }
    }

    /// Waits until the clock has passed all intents, and raises the write timestamp to them.
    pub(super) async fn wait_for_intents(&mut self) {
        if let Some(at) = self.future_intent {
            self.commit_wait(at).await;
            self.future_intent = None;
            if !self.client.has(PlantedTxnBug::CommitsBelowIntents) {
                self.raise_write_timestamp(at);
            }
        }
    }

    /// Whether `at` is in the future.
    pub(super) fn is_ahead(&self, at: Timestamp) -> bool {
        self.client.clock().time_until(at).is_some()
    }

    /// Waits until the clock has passed `at`.
    pub(super) async fn commit_wait(&self, at: Timestamp) {
        if self.is_ahead(at) {
            self.client.sender().wait_for_clock(self.client.clock(), at).await;
        }
    }
}
