//! The lookups that replace one side of a hash join, if the other is far below its estimate.

use crdb_sql_expr::{KeyOrder, SortKey};
use crdb_value::Result;

use super::cardinality::column_of;
use super::cost::{BUFFER, LOOKUP_SHARE, SEEK, count};
use super::graph::Step;
use super::order::{OrderKey, RowOrder};
use super::planned::{Goal, Planned};
use super::search::{MatchSource, Search, Start, Variant};
use super::selectivity::estimate_of;
use crate::logical::scalar::{columns_of, reads};
use crate::physical::{JoinKind, LookupFallback, SkewedKeys};

impl Search<'_, '_, '_> {
    /// Returns the lookups that can replace `whole`, the plan for all rows of an input, in the step
    /// that joins `next`. They return their rows in `order`.
    pub(super) fn lookup_fallback(
        &self,
        (input, whole): (usize, &Planned),
        (next, step): (usize, &Step),
        order: &[SortKey],
    ) -> Option<LookupFallback> {
        // A repeated join finds the rows of `whole` in the scan cache.
        if self.optimizer.is_repeated || !self.graph.may_switch() {
            return None;
        }
        let is_key = |at: &&usize| {
            self.graph.conditions.get(**at).is_some_and(|it| it.key_for(next).is_some())
        };
        let join_keys = Vec::from_iter(step.on.iter().filter(is_key));
        let usable = self.variants.iter().filter(|it| it.input == input).filter_map(|it| {
            let MatchSource::Batch(slot) = it.source else { return None };
            let keys = it.conditions.iter().map(|at| join_keys.iter().position(|key| *key == at));
            Some((slot, keys.collect::<Option<Vec<_>>>()?, it.planned.as_ref()?, it))
        });
        let (slot, keys, lookup, variant) =
            usable.min_by(|a, b| a.2.cost.work.total_cmp(&b.2.cost.work))?;
        let budget = LOOKUP_SHARE * whole.cost.total() - lookup.cost.latency;
        let keys_max = count(budget / (lookup.cost.work + lookup.rows * BUFFER))
            .min(self.optimizer.settings.limits.lookup_join_rows);
        if keys_max == 0 {
            return None;
        }
        // A test for existence may end at its first match.
        let reads_all = !self.graph.inputs.get(input)?.kind().tests_existence();
        let skewed = self.skewed_keys((variant, &keys), lookup, whole).filter(|_| reads_all);
        let lookup = lookup.clone().select(&whole.layout).ok()?;
        let needed = whole.layout.iter().copied().collect();
        // The order of a lookup holds only for one key.
        let lookup = Planned { order: RowOrder::default(), ..lookup };
        let sorted = self.optimizer.sorted(lookup, Goal { order, ..Goal::all(&needed) }).ok()?;
        Some(LookupFallback { is_left: false, keys_max, skewed, slot, keys, input: sorted.plan })
    }

    /// Returns the values for which `lookup`, the plan of a variant with these `keys` of the join,
    /// costs far more than `whole`. Its estimate is for an average value.
    pub(super) fn skewed_keys(
        &self,
        (variant, keys): (&Variant, &[usize]),
        lookup: &Planned,
        whole: &Planned,
    ) -> Option<SkewedKeys> {
        let input = self.graph.inputs.get(variant.input)?;
        let ([condition], [key]) = (variant.conditions.as_slice(), keys) else { return None };
        let column = self.graph.conditions.get(*condition)?.key_for(variant.input)?.right.0;
        let times = whole.cost.total() / LOOKUP_SHARE / (lookup.cost.work - SEEK).max(1.0);
        let values = estimate_of(column, &|id| column_of(input.node, id)).skewed_values(times)?;
        Some(SkewedKeys { key: *key, values })
    }

    /// Plans lookups into the first input for the step that joins a subquery. The search has none
    /// unless that subquery could come first.
    pub(super) fn add_start_variant(
        &mut self,
        first: usize,
        (next, step): (usize, &Step),
    ) -> Result<()> {
        let is_key = |at: &usize| {
            let condition = self.graph.conditions.get(*at);
            condition.is_some_and(|it| it.key_for(first).and(it.key_for(next)).is_some())
        };
        let keys = Vec::from_iter(step.on.iter().copied().filter(is_key));
        let is_wanted = self.graph.inputs.get(next).is_some_and(|it| it.kind() == JoinKind::Semi)
            && self.graph.inputs.get(first).is_some_and(|it| !it.must_come_first())
            && !keys.is_empty()
            && self.variants.iter().all(|it| it.input != first);
        if is_wanted && self.optimizer.may_explore() {
            let variant = self.batched_variant(first, keys, step)?;
            self.variants.push(variant);
        }
        Ok(())
    }

    /// Returns the lookups that can replace the first input in the first step, and drops the part
    /// of its order that they do not have.
    pub(super) fn start_fallback(
        &self,
        start: &mut Start,
        (next, step): (usize, &Step),
    ) -> Option<LookupFallback> {
        let is_plain = self.graph.inputs.get(start.input)?.join.is_none()
            && self.graph.step(start.input, 0, start.input).after.is_empty()
            && !self.graph.inputs.get(next)?.kind().keeps_left();
        let RowOrder { keys, layers, .. } = &start.planned.order;
        // A column that is not needed is not decoded, so nothing can be sorted by it.
        let is_decoded = |key: &&OrderKey| !reads(&key.expr, |id| !self.needed.contains(&id));
        let kept = keys.iter().take_while(is_decoded).count();
        let keeps_goal = keys.iter().filter(is_decoded).count() == kept
            && columns_of(self.goal.order.iter().map(|it| &it.expr)).is_subset(&self.needed);
        if !is_plain || !keys.is_empty() && !layers.is_empty() || start.sorted > 0 && !keeps_goal {
            return None;
        }
        let order = Vec::from_iter(keys.iter().take(kept).map(|it| SortKey {
            expr: it.expr.clone(),
            order: KeyOrder {
                descending: it.descending,
                nulls_first: it.nulls_first.unwrap_or_default(),
                semantics: it.semantics,
            },
        }));
        let fallback = self.lookup_fallback((start.input, &start.planned), (next, step), &order)?;
        let order = &mut start.planned.order;
        order.is_unique &= kept == order.keys.len();
        order.keys.truncate(kept);
        Some(LookupFallback { is_left: true, ..fallback })
    }
}
