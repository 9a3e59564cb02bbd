//! Raises the catalog version fence of tables in all their ranges.
//!
//! A range first refuses further writes of older versions, and then reports the transactions that
//! have such intents. Their gateways have given them up, so they are decided without a wait: a
//! complete parallel commit is recovered, and any other is aborted, which stops its late record.

use crdb_keys::{Span, layout};
use crdb_proto::kv::{self, FenceRequest, request, response};
use futures::stream::{FuturesUnordered, StreamExt as _};

use crate::recovery::force_outcome;
use crate::resolution::{FinalizedTxn, send, unexpected_response};
use crate::{Limits, SendError, Sender};

/// Sends `fence`, whose `key` is ignored, to every range of its tables. Afterwards no write of an
/// older version can commit in them. The caller must know that no statement of such a version runs.
/// The call may be repeated after any error.
pub async fn raise_fence(
    sender: &dyn Sender,
    fence: &FenceRequest,
    limits: &Limits,
) -> Result<(), SendError> {
    let mut raises = FuturesUnordered::new();
    for (tables, span) in divide_by_range(sender, &fence.tables).await? {
        if raises.len() >= limits.parallel_sub_batches {
            raises.next().await.transpose()?;
        }
        raises.push(raise_in_span(sender, fence, tables, span, limits));
    }
    while raises.next().await.transpose()?.is_some() {}
    Ok(())
}

/// Returns the tables and the keys of each range that holds some of `tables`, by the range cache.
async fn divide_by_range<'a>(
    sender: &dyn Sender,
    mut tables: &'a [u64],
) -> Result<Vec<(&'a [u64], Span)>, SendError> {
    let (mut parts, mut from) = (Vec::new(), layout::KEY_MIN);
    while let (Some(first), Some(last)) = (tables.first(), tables.last()) {
        let start = from.max(layout::table_span(*first).start);
        let rest = Span::new(start, layout::table_span(*last).end);
        from = sender.range_boundary(&rest, false).await?.unwrap_or(rest.end);
        let here =
            tables.split_at(tables.partition_point(|it| layout::table_span(*it).start < from)).0;
        let end = layout::table_span(*here.last().unwrap_or(first)).end.min(from.clone());
        parts.push((here, Span::new(rest.start, end)));
        tables =
            tables.split_at(tables.partition_point(|it| layout::table_span(*it).end <= from)).1;
    }
    Ok(parts)
}

async fn raise_in_span(
    sender: &dyn Sender,
    fence: &FenceRequest,
    tables: &[u64],
    Span { start: mut key, end }: Span,
    limits: &Limits,
) -> Result<(), SendError> {
    while key < end {
        let (tables, exempt_txn) = (tables.to_vec(), fence.exempt_txn.clone());
        let request = FenceRequest { key: key.clone(), tables, exempt_txn, ..*fence };
        let found = match send(sender, [request::Kind::Fence(request)]).await?.pop().flatten() {
            Some(response::Kind::Fence(found)) if key < found.end => found,
            _ => return Err(unexpected_response("fence")),
        };
        let searched = [kv::Span { start: key, end: found.end.clone() }];
        for txn in &found.outdated {
            let commit = force_outcome(sender, txn, limits).await?;
            let (id, anchor) = (&txn.id, &txn.anchor);
            let ended = FinalizedTxn { id, anchor, commit, limits: *limits, planted: false };
            drop(ended.resolve(sender, &searched).await?);
        }
        key = found.end;
    }
    Ok(())
}
