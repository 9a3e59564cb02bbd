//! Requests that split and rebalance one range.

use crdb_keys::{Key, Timestamp, layout};
use crdb_kv::SendError;
use crdb_proto::kv;
use crdb_proto::kv::{request, response};
use crdb_value::{Result, SqlError};

use super::status;
use crate::activity::CancelFlag;
use crate::kv::{Batch, sql};
use crate::node::NodeRuntime;

/// Splits at `key`, and returns the descriptor of the range that starts there.
pub async fn split_range(
    node: &NodeRuntime,
    key: &Key,
    until: Timestamp,
) -> Result<kv::RangeDescriptor> {
    let mut batch = Batch::new();
    batch.push(request::Kind::Increment(kv::IncrementRequest {
        key: layout::range_id_counter(),
        delta: 1,
    }));
    let reply = sql(node.kv.send(batch, None, None).await)?;
    let Some(response::Kind::Increment(counter)) = first(reply.responses) else {
        return Err(SqlError::internal("an increment returned the wrong type of response"));
    };
    let new_range_id = u64::try_from(counter.value)
        .map_err(|_| SqlError::internal("the range ID counter is negative"))?;
    let mut batch = Batch::new();
    batch.push(request::Kind::Split(kv::SplitRequest {
        key: key.clone(),
        new_range_id,
        sticky_until: Some(until.into()),
    }));
    let reply = sql(node.kv.send(batch, None, None).await)?;
    match first(reply.responses) {
        Some(response::Kind::Split(kv::SplitResponse { right: Some(right) })) => Ok(right),
        _ => Err(SqlError::internal("a split returned the wrong type of response")),
    }
}

fn first(responses: Vec<kv::Response>) -> Option<response::Kind> {
    responses.into_iter().next()?.kind
}

/// Adds a range to its leaseholder's replicate queue.
pub async fn enqueue(
    node: &NodeRuntime,
    request: kv::EnqueueRequest,
) -> std::result::Result<(), SendError> {
    let mut batch = Batch::new();
    batch.push(request::Kind::Enqueue(request));
    node.kv.send(batch, None, None).await.map(drop)
}

/// Asks the leaseholder of the range at `key` to rebalance it, until nothing changes or the range
/// is blocked.
pub async fn rebalance_range(node: &NodeRuntime, key: Key, cancel: &CancelFlag) -> Result<()> {
    let mut before = None;
    for _ in 0..node.limits.relocation_polls {
        cancel.check()?;
        let range = sql(status(node, key.clone(), false).await)?;
        let settled = !range.descriptor.is_changing();
        if settled {
            let now = Some((range.descriptor.generation, range.leaseholder()));
            let waits = range.status.is_some_and(|status| !status.waits_for.is_empty());
            if waits || now == before {
                break;
            }
            before = now;
            let request = kv::EnqueueRequest { key: key.clone(), r#move: None, level: true };
            // The lease may have moved meanwhile. The next poll finds the new leaseholder.
            drop(enqueue(node, request).await);
        }
        node.timer.sleep(node.limits.relocation_poll_interval).await;
    }
    Ok(())
}
