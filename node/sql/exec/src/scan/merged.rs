//! Reads several spans together, and returns their keys ordered by what follows each span's prefix.
//!
//! That is the order of the declared key across partitions, or of the columns after an IN list.

use std::collections::VecDeque;

use crdb_keys::Span;
use crdb_proto::kv::KeyValue;
use crdb_sql_catalog::TableDesc;
use crdb_sql_plan::physical::Lane;
use crdb_sql_runtime::kv::Batch;
use crdb_sql_runtime::memory::{HeldBytes, out_of_memory};
use crdb_value::Result;

use super::parallel::non_point;
use crate::ExecCtx;
use crate::txn::LookupResult;

/// The state of a merged scan.
pub(super) struct MergedReader {
    /// The groups of lanes, of which only the first is being read.
    groups: VecDeque<Vec<Source>>,
    reverse: bool,
}

/// A lane with the keys that were read from it.
struct Source {
    /// The part that is still to be read, if any.
    rest: Vec<Span>,
    prefix_bytes: usize,
    pairs: VecDeque<KeyValue>,
    /// The reservation for the last row of the current page.
    held: HeldBytes,
}

impl Source {
    fn needs_page(&self) -> bool {
        self.pairs.is_empty() && !self.rest.is_empty()
    }

    fn next_suffix(&self) -> Option<&[u8]> {
        self.pairs.front().map(|pair| pair.key.get(self.prefix_bytes..).unwrap_or_default())
    }
}

impl MergedReader {
    pub(super) fn new(groups: Vec<Vec<Lane>>, reverse: bool) -> Self {
        let source = |Lane { span, prefix_bytes }| Source {
            rest: vec![non_point(span)],
            prefix_bytes,
            pairs: VecDeque::new(),
            held: HeldBytes::default(),
        };
        Self {
            groups: groups.into_iter().map(|it| it.into_iter().map(source).collect()).collect(),
            reverse,
        }
    }

    pub(super) fn is_done(&self) -> bool {
        self.groups.is_empty()
    }

    /// Returns up to `rows` keys, after at most one round trip.
    pub(super) async fn next(
        &mut self,
        ctx: &mut ExecCtx<'_>,
        table: &TableDesc,
        rows: u64,
    ) -> Result<Vec<KeyValue>> {
        let (mut pairs, reverse) = (Vec::new(), self.reverse);
        let Some(group) = self.groups.front_mut() else { return Ok(pairs) };
        let share = |total: u64| total.div_ceil(group.len().max(1) as u64);
        let (most, bytes) = (rows.min(share(ctx.limits.scan_rows)), share(ctx.limits.scan_bytes));
        let mut empty: Vec<&mut Source> = group.iter_mut().filter(|it| it.needs_page()).collect();
        if !empty.is_empty() {
            let mut batch = Batch::new();
            for span in empty.iter_mut().filter_map(|it| it.rest.pop()) {
                batch.scan(&span, most, bytes, reverse);
            }
            let budget = ctx.limits.memory_bytes;
            let LookupResult::Found(mut reply) =
                ctx.txn.look_up(batch, None, table, budget).await?
            else {
                return Err(out_of_memory(budget));
            };
            for (at, source) in empty.into_iter().enumerate() {
                source.pairs = reply.page(at)?.into_rows(&mut source.rest).into();
                source.held = HeldBytes::default();
                // The pages stay within `scan_bytes` together, apart from their last rows.
                let last = source.pairs.back().map_or(0, |it| it.value.len());
                ctx.hold(&mut source.held, last)?;
            }
        }
        while (pairs.len() as u64) < rows && !group.iter().any(Source::needs_page) {
            ctx.yield_budget.spend().await?;
            let first = group.iter_mut().filter(|it| !it.pairs.is_empty()).min_by(|a, b| {
                let order = a.next_suffix().cmp(&b.next_suffix());
                if reverse { order.reverse() } else { order }
            });
            let Some(pair) = first.and_then(|it| it.pairs.pop_front()) else { break };
            pairs.push(pair);
        }
        group.retain(|it| !it.pairs.is_empty() || !it.rest.is_empty());
        if group.is_empty() {
            self.groups.pop_front();
        }
        Ok(pairs)
    }
}
