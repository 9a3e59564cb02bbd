//! Non-transactional reads that go below an uncommitted intent instead of waiting for it.
//!
//! ```text
//! read with NOWAIT ─ intent ─▶ query its record ─┬ not committed ─▶ intent still there? ─▶ below
//!                                                ├ STAGING, nothing in flight ─▶ recover, again
//!                                                └ STAGING with writes in flight ─▶ wait
//! ```
//!
//! Invariants:
//! 1. An intent lies above all versions of its key, so a read just below it finds the newest one.
//! 2. A record proves that its transaction had not committed only if the intent outlasts the
//!    query. Once the intents are resolved, the record may be missing or have been created anew.

use bytes::Bytes;
use crdb_keys::Timestamp;
use crdb_proto::kv::{
    BatchHeader, BatchRequest, BatchResponse, GetRequest, Request, TxnMeta, TxnStatus, WaitPolicy,
    request,
};

use crate::{SendError, TxnClient, recovery};

/// Gets the newest committed value of a key: no commit that returned before the call is missed.
/// The response's read timestamp may be in the past.
///
/// It waits for a writer only during a parallel commit, which the writer avoids by flushing first.
pub async fn get_committed(client: &TxnClient, key: Bytes) -> Result<BatchResponse, SendError> {
    let get = request::Kind::Get(GetRequest { key, ..GetRequest::default() });
    let (requests, sender) = ([Request { kind: Some(get) }], &**client.sender());
    let mut uncommitted = None;
    for _ in 0..client.limits().nonblocking_conflicts {
        let holder = match send(client, &requests, None, WaitPolicy::WaitError).await {
            Err(SendError::LockConflict { holder: Some(holder), .. }) => *holder,
            outcome => return outcome,
        };
        if uncommitted.as_ref() == Some(&holder.id) {
            match send(client, &requests, below(&holder), WaitPolicy::WaitBlock).await {
                Err(SendError::ReadBelowThreshold { .. }) => break,
                outcome => return outcome,
            }
        }
        match recovery::query(sender, &holder).await?.record.map(|it| (it.status(), it)) {
            None | Some((TxnStatus::Pending | TxnStatus::Aborted, _)) => {
                uncommitted = Some(holder.id);
            }
            // The next NOWAIT read resolves the intent.
            Some((TxnStatus::Committed, _)) => {}
            Some((TxnStatus::Staging, record)) if record.in_flight.is_empty() => {
                recovery::recover(sender, &record, client.limits()).await?;
            }
            // A recovery could abort the transaction.
            Some((TxnStatus::Staging, _)) => break,
        }
    }
    send(client, &requests, None, WaitPolicy::WaitBlock).await
}

/// Reads at the latest timestamp at which no intent is in the way. The result is consistent but
/// may miss recent commits, so the caller must be able to tell whether it is new enough.
pub async fn read_below_intents(
    client: &TxnClient,
    requests: &[Request],
) -> Result<BatchResponse, SendError> {
    let mut at = None;
    for _ in 0..client.limits().nonblocking_conflicts {
        match send(client, requests, at, WaitPolicy::WaitError).await {
            Err(SendError::LockConflict { holder: Some(holder), .. }) => at = below(&holder),
            Err(SendError::ReadBelowThreshold { .. }) => break,
            outcome => return outcome,
        }
    }
    send(client, requests, None, WaitPolicy::WaitBlock).await
}

/// Returns the timestamp just below a holder's intent.
fn below(holder: &TxnMeta) -> Option<Timestamp> {
    holder.write_timestamp.map(|at| Timestamp::from(at).prev())
}

async fn send(
    client: &TxnClient,
    requests: &[Request],
    at: Option<Timestamp>,
    policy: WaitPolicy,
) -> Result<BatchResponse, SendError> {
    let header = BatchHeader {
        now: Some(client.clock().now().into()),
        read_timestamp: at.map(Into::into),
        wait_policy: policy.into(),
        gateway_node_id: client.node_id().get(),
        ..BatchHeader::default()
    };
    client.send_non_txn(BatchRequest { header: Some(header), requests: requests.to_vec() }).await
}
