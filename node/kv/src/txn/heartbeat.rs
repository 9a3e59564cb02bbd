//! Heartbeats for the transactions that hold locks or intents.
//!
//! Each such transaction that is older than a second updates its record once a second. Shorter
//! transactions send no heartbeat and need no record for it.
//!
//! Invariants:
//! 1. A transaction has at most one periodic heartbeat in flight, which bounds their total number.
//! 2. No heartbeat waits for another. A call to an unreachable record takes longer than a
//!    transaction needs to expire.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use crdb_keys::Timestamp;
use crdb_proto::abort;
use crdb_proto::kv::{
    BatchHeader, BatchRequest, HeartbeatTxnRequest, Request, TxnStatus, request, response,
};
use crdb_storage::evaluate::EXPIRES_AFTER;
use futures::future::{BoxFuture, Either, select};
use futures::stream::{FuturesUnordered, StreamExt as _};

use super::Txn;
use super::background::HeartbeatState;
use super::client::TxnClient;
use crate::SendError;

/// Time between two checks for heartbeats that are due.
const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// The time between two heartbeats of a transaction.
const INTERVAL_NANOS: u64 = 1_000_000_000;

/// A function that returns a future which completes after a duration.
pub type Sleep = Arc<dyn Fn(Duration) -> BoxFuture<'static, ()> + Send + Sync>;

impl TxnClient {
    /// Sends the heartbeats of open transactions until [`TxnClient::close`]. Run it on a thread
    /// that nothing blocks for long, because a transaction without heartbeats can be aborted.
    pub async fn run_heartbeats(&self, sleep: Sleep) {
        let mut beats = FuturesUnordered::new();
        while !self.background().is_closed() {
            let mut round = sleep(POLL_INTERVAL);
            loop {
                if beats.is_empty() {
                    round.await;
                    break;
                }
                match select(round, beats.next()).await {
                    Either::Left(_) => break,
                    Either::Right((_, rest)) => round = rest,
                }
            }
            let now = Timestamp::new(self.clock().wall_nanos(), 0);
            let before = Timestamp::new(now.wall_nanos.saturating_sub(INTERVAL_NANOS), 0);
            let due = self.background().last_heartbeat_before(before).into_iter();
            let idle =
                due.filter(|heartbeat| !heartbeat.heartbeat_in_flight.swap(true, Ordering::AcqRel));
            beats.extend(idle.map(|heartbeat| async move {
                send_heartbeat(self, &heartbeat).await;
                heartbeat.heartbeat_in_flight.store(false, Ordering::Release);
            }));
        }
    }
}

impl Txn {
    /// Returns the time until which its heartbeats keep pushers from aborting the transaction. It
    /// is zero if the transaction holds no lock, or is known to be aborted.
    #[must_use]
    pub fn expiration(&self) -> Timestamp {
        self.heartbeat.as_ref().map_or(Timestamp::ZERO, |it| expiration(&self.client, it))
    }

    /// Sends heartbeats until [`Self::expiration`] reaches `at`, one shows an abort, or the
    /// attempts are used up.
    pub fn renew(&self, at: Timestamp) -> impl Future<Output = ()> + use<> {
        let (client, heartbeat) = (self.client.clone(), self.heartbeat.clone());
        async move {
            let Some(heartbeat) = heartbeat else { return };
            for _ in 0..client.limits().outcome_queries {
                let is_aborted = heartbeat.aborted.lock().is_some();
                if is_aborted || expiration(&client, &heartbeat) >= at {
                    return;
                }
                send_heartbeat(&client, &heartbeat).await;
            }
        }
    }
}

fn expiration(client: &TxnClient, heartbeat: &HeartbeatState) -> Timestamp {
    // A heartbeat records an abort before its time, so the reads have the opposite order.
    let last = heartbeat.last.lock().wall_nanos;
    if heartbeat.aborted.lock().is_some() {
        return Timestamp::ZERO;
    }
    // The cap leaves time for a heartbeat whatever the maximum clock offset is.
    let lifetime = EXPIRES_AFTER.saturating_sub(client.max_offset()).max(EXPIRES_AFTER / 2);
    Timestamp::new(last.saturating_add(crdb_keys::nanos(lifetime)), 0)
}

/// Sends one heartbeat. If it fails, the transaction stays due and is retried in the next round.
async fn send_heartbeat(client: &TxnClient, heartbeat: &HeartbeatState) {
    let now = client.clock().now();
    heartbeat.has_heartbeated.store(true, Ordering::Release);
    let beat = HeartbeatTxnRequest { now: Some(now.into()) };
    let header = BatchHeader { txn: Some(heartbeat.meta.clone()), ..BatchHeader::default() };
    let request = Request { kind: Some(request::Kind::HeartbeatTxn(beat)) };
    let batch = BatchRequest { header: Some(header), requests: vec![request] };
    match client.sender().send(batch).await {
        Ok(response) => {
            let answer = response.responses.into_iter().next().and_then(|answer| answer.kind);
            if let Some(response::Kind::HeartbeatTxn(answer)) = answer
                && let Some(record) = answer.record
                && record.status() == TxnStatus::Aborted
            {
                *heartbeat.aborted.lock() = Some(abort::RECORD_FOUND.to_owned());
            }
            let mut last = heartbeat.last.lock();
            *last = now.max(*last);
        }
        Err(SendError::TxnAborted { reason }) => *heartbeat.aborted.lock() = Some(reason),
        Err(error) => tracing::debug!(%error, "transaction heartbeat failed"),
    }
}
