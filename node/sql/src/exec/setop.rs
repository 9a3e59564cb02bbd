//! UNION, INTERSECT and EXCEPT.

use async_trait::async_trait;
use crdb_value::{Result, Row, RowMap};

use super::ExecCtx;
use super::op::{Op, Operator};
use crate::plan::SetKind;

/// The operator for UNION, INTERSECT and EXCEPT.
pub(super) struct SetOperation<'p> {
    kind: SetKind,
    all: bool,
    left: Op<'p>,
    right: Op<'p>,
    left_done: bool,
    /// For INTERSECT and EXCEPT, the number of unmatched copies of each right row.
    counts: Option<RowMap<usize>>,
    /// The rows already returned, for the forms without ALL.
    seen: RowMap<usize>,
}

impl<'p> SetOperation<'p> {
    pub(super) fn new(kind: SetKind, all: bool, left: Op<'p>, right: Op<'p>) -> Self {
        Self { kind, all, left, right, left_done: false, counts: None, seen: RowMap::default() }
    }

    async fn next_union(&mut self, ctx: &mut ExecCtx<'_>) -> Result<Option<Vec<Row>>> {
        let mut rows = None;
        if !self.left_done {
            rows = self.left.next(ctx).await?;
            self.left_done = rows.is_none();
        }
        if self.left_done {
            rows = self.right.next(ctx).await?;
        }
        let Some(rows) = rows else { return Ok(None) };
        if self.all {
            return Ok(Some(rows));
        }
        let mut out = Vec::with_capacity(rows.len());
        for row in rows {
            ctx.yield_budget.spend().await?;
            if insert_if_new(ctx, &mut self.seen, &row)? {
                out.push(row);
            }
        }
        Ok(Some(out))
    }
}

#[async_trait]
impl Operator for SetOperation<'_> {
    async fn next(&mut self, ctx: &mut ExecCtx<'_>) -> Result<Option<Vec<Row>>> {
        if self.kind == SetKind::Union {
            return self.next_union(ctx).await;
        }
        if self.counts.is_none() {
            let mut counts: RowMap<usize> = RowMap::default();
            for row in self.right.drain(ctx).await? {
                ctx.yield_budget.spend().await?;
                *counts.entry(row).or_default() += 1;
            }
            self.counts = Some(counts);
        }
        let Some(rows) = self.left.next(ctx).await? else { return Ok(None) };
        let Some(counts) = &mut self.counts else { return Ok(None) };
        let mut out = Vec::new();
        for row in rows {
            ctx.yield_budget.spend().await?;
            let keep = match counts.get_mut(&row) {
                Some(count) if *count > 0 => {
                    if self.all {
                        *count -= 1;
                    }
                    self.kind == SetKind::Intersect
                }
                _ => self.kind == SetKind::Except,
            };
            if keep && (self.all || insert_if_new(ctx, &mut self.seen, &row)?) {
                out.push(row);
            }
        }
        Ok(Some(out))
    }
}

fn insert_if_new(ctx: &mut ExecCtx<'_>, seen: &mut RowMap<usize>, row: &Row) -> Result<bool> {
    if seen.contains_key(row) {
        return Ok(false);
    }
    ctx.hold_row(row)?;
    seen.insert(row.clone(), 1);
    Ok(true)
}
