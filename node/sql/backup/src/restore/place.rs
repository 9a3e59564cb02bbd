//! The preparation of the ranges that a restore loads. They are still empty, so they move quickly.
//!
//! ```text
//! all nodes know the zones ─▶ split ─▶ spread ─▶ wait for placement
//! ```

use std::collections::BTreeSet;
use std::time::Duration;

use crdb_allocator::SpanConfigs;
use crdb_keys::{Key, NodeId, Span};
use crdb_sql_runtime::activity::CancelFlag;
use crdb_sql_runtime::kv::{retry_error, sql};
use crdb_sql_runtime::ranges::admin::{rebalance_range, split_range};
use crdb_sql_runtime::ranges::{load, status};
use crdb_sql_schema::is_placed;
use crdb_value::{Result, SqlError, SqlState};
use futures::{FutureExt as _, StreamExt as _, TryStreamExt as _, stream};

use super::pieces::{Piece, PieceGroup};
use crate::Backups;

/// The time for which the splits of a restore stay even if their ranges are empty.
const SPLIT_EXPIRATION: Duration = Duration::from_secs(3600);

/// Returns the keys at which ranges must start: where the configuration changes, and after each
/// `range_bytes` of files.
fn split_keys(pieces: &[Piece<'_>], configs: &SpanConfigs, range_bytes: u64) -> BTreeSet<Key> {
    let (mut keys, mut bytes) = (BTreeSet::new(), 0u64);
    let mut in_order: Vec<&Piece<'_>> = pieces.iter().collect();
    in_order.sort_by_key(|it| &it.target.start);
    let mut previous = None;
    for piece in in_order {
        let config = configs.at(&piece.target.start);
        if bytes >= range_bytes || previous.is_some_and(|it| it != config) {
            keys.insert(piece.target.start.clone());
            bytes = 0;
        }
        (bytes, previous) = (bytes.saturating_add(piece.bytes), Some(config));
    }
    // A range follows the configuration of its first key, which may be another table's.
    let first = pieces.iter().map(|it| &it.target.start).min();
    keys.extend(first.filter(|it| !keys.is_empty() || configs.at(it).excludes_stores()).cloned());
    keys
}

impl Backups {
    /// Returns the leaseholder of a group's first key, which is a node that its zone allows.
    pub(super) async fn worker_for(&self, group: &PieceGroup<'_>) -> Result<NodeId> {
        let range = sql(status(&self.node, group.target.start.clone(), false).await)?;
        range.leaseholder().map(NodeId).ok_or_else(|| retry_error("a range has no leaseholder"))
    }

    /// Returns the number of tasks that a restore runs at once.
    pub(super) fn restore_concurrency(&self) -> usize {
        (1 + self.node.peers().map_or(0, |peers| peers.nodes().len()))
            * self.node.limits.restore_tasks_per_node
    }

    /// Splits the ranges of `pieces`, and spreads them over the nodes that their zones allow.
    pub(super) async fn spread_pieces(
        &self,
        pieces: &[Piece<'_>],
        configs: &SpanConfigs,
    ) -> Result<()> {
        let keys = split_keys(pieces, configs, self.node.limits.restore_piece_bytes);
        let until = self.node.clock.now().add_nanos(crdb_keys::nanos(SPLIT_EXPIRATION));
        // From the last, so that a new zone does not move the keys that are still to be split off.
        for key in keys.iter().rev() {
            split_range(&self.node, key, until).await?;
        }
        let cancel = CancelFlag::new();
        let moves = stream::iter(keys).map(|key| rebalance_range(&self.node, key, &cancel).boxed());
        moves.buffer_unordered(self.node.limits.scatter_concurrency).try_collect().await
    }

    /// Waits until no range of `pieces` has a replica that its constraints exclude. Fails with
    /// 55P03 if nothing moves for `placement_wait`. Constraints that no node satisfies count only
    /// if `is_strict`.
    pub(super) async fn wait_for_pieces(
        &self,
        pieces: &[Piece<'_>],
        configs: &SpanConfigs,
        is_strict: bool,
    ) -> Result<()> {
        let Some(peers) = self.node.peers() else { return Ok(()) };
        let is_constrained = |it: &&Piece<'_>| configs.at(&it.target.start).excludes_stores();
        let mut left: Vec<&Piece<'_>> = pieces.iter().filter(is_constrained).collect();
        left.sort_by_key(|it| &it.target.start);
        let mut progressed = self.node.clock.wall_nanos();
        while let Some((first, last)) = left.first().zip(left.last()) {
            let all = Span::new(first.target.start.clone(), last.target.end.clone());
            let (ranges, stores, before) =
                (load(&self.node, &all, false).await?, peers.stores(), left.len());
            left.retain(|piece| {
                let config = configs.at(&piece.target.start);
                let mut usable = stores.iter().filter(|it| !it.decommissioning).peekable();
                let is_unsatisfiable =
                    usable.peek().is_some() && !usable.any(|it| config.allows_voter(it));
                is_strict && is_unsatisfiable
                    || !is_placed(&piece.target, &ranges, &stores, configs)
            });
            let Some(waiting) = left.first() else { break };
            if left.len() < before {
                progressed = self.node.clock.wall_nanos();
            } else if self.node.catalog().elapsed_since(progressed)
                > self.node.limits.placement_wait
            {
                return Err(not_placed_error(&waiting.keys.name));
            }
            self.node.jobs.pause_job(progressed).await;
        }
        Ok(())
    }
}

fn not_placed_error(table: &str) -> SqlError {
    let message = format!(
        "the ranges for table \"{table}\" have not reached the nodes that its constraints allow"
    );
    SqlError::new(SqlState::LOCK_NOT_AVAILABLE, message).with_hint(
        "No row was stored on other nodes. Repeat the restore when these nodes are live, or \
         WITH skip_zone_configs.",
    )
}
