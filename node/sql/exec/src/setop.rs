//! DISTINCT, UNION, INTERSECT and EXCEPT.

use crdb_sql_expr::Expr;
use crdb_sql_plan::physical::SetKind;

use super::ExecCtx;
use super::hash_filter::{HashFilter, Keep};
use super::op::{NextBatch, Op, Operator};
use super::spill::OrderedEntries;

/// Builds the operator for a set operation.
pub(super) fn set_operation<'p>(kind: SetKind, all: bool, left: Op<'p>, right: Op<'p>) -> Op<'p> {
    let keep = match (kind, all) {
        (SetKind::Union, _) => {
            let rows = Op::new(UnionAllOp { left: Some(left), right });
            return if all { rows } else { hash_distinct(rows, None) };
        }
        (SetKind::Intersect, true) => Keep::Matched,
        (SetKind::Intersect, false) => Keep::FirstMatch,
        (SetKind::Except, true) => Keep::Unmatched,
        (SetKind::Except, false) => Keep::New,
    };
    Op::new(HashFilterOp::new(HashFilter::new(keep, None), left, Some(right)))
}

/// Builds the operator that keeps the first of each set of equal rows, wherever they are.
pub(super) fn hash_distinct<'p>(input: Op<'p>, on: Option<&'p [Expr]>) -> Op<'p> {
    Op::new(HashFilterOp::new(HashFilter::new(Keep::New, on), input, None))
}

struct UnionAllOp<'p> {
    /// The left side, until it has ended.
    left: Option<Op<'p>>,
    right: Op<'p>,
}

impl Operator for UnionAllOp<'_> {
    fn next<'a>(&'a mut self, ctx: &'a mut ExecCtx<'_>) -> NextBatch<'a> {
        Box::pin(async move {
            if let Some(left) = &mut self.left
                && let Some(rows) = left.next(ctx).await?
            {
                return Ok(Some(rows));
            }
            self.left = None;
            self.right.next(ctx).await
        })
    }

    fn set_limit_hint(&mut self, rows: u64) {
        self.left.iter_mut().chain([&mut self.right]).for_each(|it| it.set_limit_hint(rows));
    }
}

/// The operator that passes its input through a [`HashFilter`]. It streams until that spills.
struct HashFilterOp<'p> {
    /// The right side, until it has been read.
    right: Option<Op<'p>>,
    /// The input and its filter, until the input has ended.
    filtering: Option<(Op<'p>, HashFilter<'p>)>,
    spilled: OrderedEntries<'p>,
}

impl<'p> HashFilterOp<'p> {
    fn new(filter: HashFilter<'p>, input: Op<'p>, right: Option<Op<'p>>) -> Self {
        Self { right, filtering: Some((input, filter)), spilled: OrderedEntries::default() }
    }
}

impl Operator for HashFilterOp<'_> {
    fn next<'a>(&'a mut self, ctx: &'a mut ExecCtx<'_>) -> NextBatch<'a> {
        Box::pin(async move {
            if let Some((input, filter)) = &mut self.filtering {
                if let Some(mut right) = self.right.take() {
                    while let Some(rows) = right.next_unlimited(ctx).await? {
                        for row in rows {
                            filter.add_right(ctx, row).await?;
                        }
                    }
                }
                if let Some(rows) = input.next(ctx).await? {
                    let mut out = Vec::with_capacity(rows.len());
                    for row in rows {
                        out.extend(filter.offer(ctx, row).await?);
                    }
                    return Ok(Some(out));
                }
            }
            if let Some(filter) = self.filtering.take().map(|(_, filter)| filter) {
                self.spilled = filter.finish(ctx).await?;
            }
            self.spilled.next_batch(ctx).await
        })
    }
}
