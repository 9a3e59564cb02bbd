//! RELOCATE and SCATTER, which move replicas and leases on request.
//!
//! The leaseholder's replicate queue validates and performs each move. It forgets the request when
//! the lease moves, so this module repeats the request until the range reports that it is done. A
//! move is not permanent: zone configurations and rebalancing may move the replica again.

use std::sync::Arc;

use crdb_keys::{Key, Span, layout};
use crdb_kv::SendError;
use crdb_proto::kv;
use crdb_proto::kv::{ReplicaType, request};
use crdb_sql_plan::analyze::{Params, constant};
use crdb_sql_runtime::kv::Batch;
use crdb_sql_runtime::node::NodeRuntime;
use crdb_sql_runtime::ranges::admin::{enqueue, rebalance_range};
use crdb_sql_runtime::ranges::{load, pretty, status};
use crdb_sqlfront::ast;
use crdb_value::{Datum, Result, Row, SqlError, SqlState, SqlType as S, TypeSpec};
use futures::stream::StreamExt as _;
use futures::{FutureExt as _, stream};

use super::ranges::bytes;
use super::{CancelFlag, Session};
use crate::tables::ranges::key_of;

impl Session {
    /// Runs RELOCATE.
    pub(super) async fn relocate(
        &mut self,
        relocate: &ast::Relocate,
        params: Params<'_>,
        cancel: &CancelFlag,
    ) -> Result<Vec<Row>> {
        let to = self.store(&relocate.to, params).await?;
        let from = match &relocate.from {
            None => None,
            Some(from) => Some(self.store(from, params).await?),
        };
        let wanted: Vec<i64> = match &relocate.ranges {
            ast::RangeIds::One(one) => vec![self.number(one, "the range", params).await?],
            ast::RangeIds::Query(query) => {
                let (_, rows) = self.run_nested_query(query, params, cancel).await?;
                let number = |row: Row| match row.into_iter().next() {
                    Some(Datum::Int(number)) => Ok(number),
                    _ => Err(SqlError::syntax("RELOCATE takes range IDs")),
                };
                rows.into_iter().map(number).collect::<Result<_>>()?
            }
        };
        let node = Arc::clone(&self.info.node);
        let all = Span::new(layout::KEY_MIN, layout::KEY_MAX);
        let ranges = load(&node, &all, false).await?;
        let mut rows = Vec::with_capacity(wanted.len());
        for number in wanted {
            cancel.check()?;
            let range = ranges.iter().find(|range| {
                u64::try_from(number).is_ok_and(|number| range.descriptor.range_id == number)
            });
            let shown = |key: &[u8]| pretty(self.info.env.rights.visible_key(key));
            let (shown, result) = match (range, from) {
                (None, _) => (String::new(), format!("r{number} was not found")),
                (Some(range), None) => {
                    (shown(range.start()), transfer_lease(&node, range.start().clone(), to).await?)
                }
                (Some(range), Some(from)) => {
                    let result = move_replica(&node, range.start(), (from, to), cancel).await?;
                    (shown(range.start()), result)
                }
            };
            rows.push(vec![Datum::Int(number), Datum::text(shown), Datum::text(result)]);
        }
        Ok(rows)
    }

    /// Runs SCATTER.
    pub(super) async fn scatter(
        &mut self,
        scatter: &ast::Scatter,
        params: Params<'_>,
        cancel: &CancelFlag,
    ) -> Result<Vec<Row>> {
        let object = self.object(&scatter.of).await?;
        let span = match &scatter.bounds {
            None => object.index_span.clone(),
            Some((from, to)) => {
                let catalog = self.begin_statement().await?;
                let from = key_of(&self.info, &catalog, &object, from, params)?;
                Span::new(from, key_of(&self.info, &catalog, &object, to, params)?)
            }
        };
        if span.start >= span.end {
            let text = "SCATTER: the FROM key must be less than the TO key";
            return Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, text));
        }
        let node = Arc::clone(&self.info.node);
        let starts: Vec<Key> =
            load(&node, &span, false).await?.iter().map(|range| range.start().clone()).collect();
        let rebalance = |key: &Key| rebalance_range(&node, key.clone(), cancel).boxed();
        let mut rebalanced =
            stream::iter(&starts).map(rebalance).buffer_unordered(node.limits.scatter_concurrency);
        while let Some(done) = rebalanced.next().await {
            done?;
        }
        drop(rebalanced);
        // The first range may start inside another table.
        let starts = starts.iter().map(|key| self.info.env.rights.visible_key(key));
        Ok(starts.map(|key| vec![bytes(key), Datum::text(pretty(key))]).collect())
    }

    /// Evaluates a store id, which equals the id of its node.
    async fn store(&mut self, value: &ast::Expr, params: Params<'_>) -> Result<u32> {
        let number = self.number(value, "the store", params).await?;
        u32::try_from(number).map_err(|_| {
            let text = format!("{number} is not a valid store ID");
            SqlError::new(SqlState::INVALID_PARAMETER_VALUE, text)
        })
    }

    async fn number(&mut self, value: &ast::Expr, what: &str, params: Params<'_>) -> Result<i64> {
        let snapshot = self.begin_statement().await?;
        match constant(self.info.analysis(), &snapshot, value, TypeSpec::plain(S::Int8), params)? {
            Datum::Int(number) => Ok(number),
            _ => {
                Err(SqlError::new(SqlState::NULL_NOT_ALLOWED, format!("the ID of {what} is NULL")))
            }
        }
    }
}

/// Transfers the lease of the range at `key` to a node. Returns the text for the `result` column.
async fn transfer_lease(node: &NodeRuntime, key: Key, to_node: u32) -> Result<String> {
    let mut batch = Batch::new();
    batch
        .push(request::Kind::TransferLease(kv::TransferLeaseRequest { key: key.clone(), to_node }));
    match node.kv.send(batch, None, None).await {
        Ok(_) => Ok("ok".to_owned()),
        Err(error) => {
            // The transfer may have succeeded even though its response was lost.
            let now = status(node, key, false).await;
            let done = now.is_ok_and(|range| range.leaseholder() == Some(to_node));
            Ok(if done { "ok".to_owned() } else { error.to_string() })
        }
    }
}

/// Moves a replica of the range at `key` between two nodes. Returns the text for the `result`
/// column.
async fn move_replica(
    node: &NodeRuntime,
    key: &Key,
    (from_node, to_node): (u32, u32),
    cancel: &CancelFlag,
) -> Result<String> {
    let (mut generation, mut unchanged) = (0, 0);
    let mut why = "the range does not respond".to_owned();
    while unchanged < node.limits.relocation_polls {
        cancel.check()?;
        let wanted = Some(kv::ReplicaMove { from_node, to_node });
        let request = kv::EnqueueRequest { key: key.clone(), r#move: wanted, level: false };
        if let Err(SendError::Invalid { message }) = enqueue(node, request).await {
            return Ok(message);
        }
        node.timer.sleep(node.limits.relocation_poll_interval).await;
        unchanged += 1;
        let Ok(range) = status(node, key.clone(), false).await else { continue };
        let replicas = &range.descriptor.replicas;
        let left = replicas
            .iter()
            .all(|it| it.node_id != from_node || it.r#type() == ReplicaType::NonVoter);
        let arrived =
            |it: &kv::ReplicaDescriptor| it.node_id == to_node && it.r#type() == ReplicaType::Voter;
        if left && replicas.iter().any(arrived) {
            return Ok("ok".to_owned());
        }
        if range.descriptor.generation != generation {
            (generation, unchanged) = (range.descriptor.generation, 0);
        }
        let waits = range.status.map(|status| status.waits_for).filter(|text| !text.is_empty());
        why = waits.unwrap_or_else(|| "other changes of the range came first".to_owned());
    }
    Ok(format!("the move is not making progress: {why}"))
}
