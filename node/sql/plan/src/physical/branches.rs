//! The spans of an OR whose branches all limit the same index, such as `a < 5 OR a IS NULL` and
//! `(a, b) IN ((1, 2), (3, 4))`.
//!
//! Each branch has a constraint of its own. Their spans are merged, and intersected with those of
//! the other conditions, so the scan keeps the order of the index and reads no key twice.

use crdb_keys::{Span, encoding};
use crdb_sql_expr::EvalCtx;
use crdb_value::Result;

use super::constraint::{Constraint, Lane, key_limit_error};
use super::key_space::{KeySpace, merge_ranges};

/// The constraints of the branches of an OR.
#[derive(Debug)]
pub(crate) struct Branches {
    constraints: Vec<Constraint>,
    /// Whether all rows in the spans satisfy the OR, which is then not tested.
    pub(super) is_exact: bool,
    /// Whether each branch lists whole keys.
    pub(super) has_only_points: bool,
    /// The number of listed keys.
    pub(crate) keys: usize,
    /// Whether `keys` is final, because no array adds any.
    pub(super) is_final: bool,
}

impl Branches {
    pub(crate) fn new() -> Self {
        let constraints = Vec::new();
        Self { constraints, is_exact: true, has_only_points: true, keys: 0, is_final: true }
    }

    /// Adds a branch. With `is_exact` all rows in its spans satisfy it, and no value can fail.
    pub(crate) fn push(&mut self, space: KeySpace<'_>, constraint: Constraint, is_exact: bool) {
        let (keys, is_final) = constraint.combinations();
        self.keys = self.keys.saturating_add(keys);
        self.is_final &= is_final;
        self.is_exact &= is_exact;
        self.has_only_points &= constraint.is_point_lookup(space);
        self.constraints.push(constraint);
    }

    /// Returns the largest number of key columns that a branch constrains.
    pub(super) fn constrained_columns(&self) -> usize {
        self.constraints.iter().map(Constraint::constrained_columns).max().unwrap_or(0)
    }

    /// Returns the parts of `lanes` that lie in a branch. They are all points, or none is.
    pub(super) fn restrict(
        &self,
        lanes: Vec<Lane>,
        space: KeySpace<'_>,
        ctx: &EvalCtx<'_>,
    ) -> Result<Vec<Lane>> {
        let spans = match self.spans(space, ctx) {
            Ok(Some(spans)) => spans,
            Err(error) if self.is_exact || !error.is_caused_by_data() => return Err(error),
            // The filter tests the OR. It raises the error only for a row that reaches the value,
            // which an earlier branch may guard.
            Ok(None) | Err(_) => return Ok(lanes),
        };
        let mut parts = Vec::new();
        for Lane { span: lane, prefix_bytes } in lanes {
            let first = spans.partition_point(|it| it.end <= lane.start);
            for span in spans.iter().skip(first).take_while(|it| it.start < lane.end) {
                let start = (&span.start).max(&lane.start).clone();
                let span = match self.has_only_points {
                    true => Span::point(start),
                    false => Span::new(start, (&span.end).min(&lane.end).clone()),
                };
                parts.push(Lane { span, prefix_bytes });
            }
        }
        Ok(parts)
    }

    /// Returns the keys of all branches as disjoint ranges, in key order. Returns `None` if they
    /// exceed a limit together, and the OR is tested anyway.
    fn spans(&self, space: KeySpace<'_>, ctx: &EvalCtx<'_>) -> Result<Option<Vec<Span>>> {
        let limits = &ctx.env.node.limits;
        let (mut spans, mut bytes) = (Vec::new(), 0usize);
        for constraint in &self.constraints {
            for Lane { span, .. } in constraint.lanes(space, ctx)?.0 {
                bytes = bytes.saturating_add(span.start.len().max(span.end.len()));
                spans.push(match span.is_point() {
                    true => Span::new(span.start.clone(), encoding::next_key(&span.start)),
                    false => span,
                });
            }
            let is_large = bytes > limits.listed_key_bytes;
            if is_large && self.is_exact {
                return Err(key_limit_error(limits.listed_key_bytes, "bytes of keys"));
            }
            if !self.is_exact && (is_large || !self.is_final && spans.len() > limits.points) {
                return Ok(None);
            }
        }
        Ok(Some(merge_ranges(spans)))
    }
}
