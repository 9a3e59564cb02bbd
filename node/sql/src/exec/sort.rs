//! A merge sort that yields to other tasks as it works, and a top-k sort that buffers only the
//! first rows.

use std::cmp::Ordering;

use crdb_value::{Datum, Result, Row};

use super::ExecCtx;
use super::context::row_memory;
use super::op::Op;
use crate::expr::SortKey;

/// The number of rows sorted without yielding, which takes a few hundred microseconds.
const RUN: usize = 1024;

/// The largest LIMIT for which the top-k sort is used.
const TOP_ROWS: u64 = 1024;

/// A row with the values of its keys.
type Keyed = (Vec<Datum>, Row);

/// Compares two values by one sort key.
pub(super) fn compare_key(key: &SortKey, a: &Datum, b: &Datum) -> Ordering {
    match (a.is_null(), b.is_null()) {
        (true, true) => Ordering::Equal,
        (true, false) if key.nulls_first => Ordering::Less,
        (true, false) => Ordering::Greater,
        (false, true) if key.nulls_first => Ordering::Greater,
        (false, true) => Ordering::Less,
        _ if key.descending => b.cmp(a),
        _ => a.cmp(b),
    }
}

fn compare(keys: &[SortKey], (a, _): &Keyed, (b, _): &Keyed) -> Ordering {
    keys.iter()
        .zip(a.iter().zip(b))
        .map(|(key, (a, b))| compare_key(key, a, b))
        .find(|o| o.is_ne())
        .unwrap_or(Ordering::Equal)
}

fn with_sort_keys(ctx: &ExecCtx<'_>, row: Row, keys: &[SortKey]) -> Result<Keyed> {
    let eval = ctx.eval();
    let values = keys.iter().map(|k| k.expr.eval(&eval, &row)).collect::<Result<_>>()?;
    Ok((values, row))
}

/// Returns the rows of `input` in order. The caller needs only the first `most`, if that is given.
pub(super) async fn sort_input(
    ctx: &mut ExecCtx<'_>,
    input: &mut Op<'_>,
    keys: &[SortKey],
    most: Option<u64>,
) -> Result<Vec<Row>> {
    match most.filter(|most| *most <= TOP_ROWS).and_then(|most| usize::try_from(most).ok()) {
        Some(most) => top_k(ctx, input, keys, most).await,
        None => {
            let rows = input.drain(ctx).await?;
            sort(ctx, rows, keys).await
        }
    }
}

/// Returns the first `most` rows of `input` in order.
async fn top_k(
    ctx: &mut ExecCtx<'_>,
    input: &mut Op<'_>,
    keys: &[SortKey],
    most: usize,
) -> Result<Vec<Row>> {
    let mut best = TopK::default();
    while let Some(rows) = input.next(ctx).await? {
        for row in rows {
            ctx.yield_budget.spend().await?;
            let row = with_sort_keys(ctx, row, keys)?;
            // Skip the row if `most` rows already sort before it.
            let last = best.rows.get(most.saturating_sub(1)).filter(|_| best.cut);
            if last.is_some_and(|last| compare(keys, last, &row).is_le()) {
                continue;
            }
            let bytes = memory(&row);
            ctx.reserve_memory(bytes)?;
            best.held += bytes;
            best.rows.push(row);
            if best.rows.len() >= 2 * most {
                best.sort_and_truncate(ctx, keys, most);
            }
        }
    }
    best.sort_and_truncate(ctx, keys, most);
    Ok(best.rows.into_iter().map(|(_, row)| row).collect())
}

/// The state of a top-k sort: the best rows at the last truncation, followed by later candidates.
#[derive(Default)]
struct TopK {
    rows: Vec<Keyed>,
    /// Whether `rows` starts with a full, sorted set of k rows.
    cut: bool,
    /// The bytes reserved for `rows`.
    held: usize,
}

impl TopK {
    /// Sorts the rows and keeps the first `most`.
    fn sort_and_truncate(&mut self, ctx: &mut ExecCtx<'_>, keys: &[SortKey], most: usize) {
        self.rows.sort_by(|a, b| compare(keys, a, b));
        self.cut |= self.rows.len() >= most;
        self.rows.truncate(most);
        let held = self.rows.iter().map(memory).sum();
        ctx.release(self.held.saturating_sub(held));
        self.held = held;
    }
}

fn memory((values, row): &Keyed) -> usize {
    row_memory(values) + row_memory(row)
}

/// Sorts rows by `keys`. The sort is stable.
pub(super) async fn sort(
    ctx: &mut ExecCtx<'_>,
    rows: Vec<Row>,
    keys: &[SortKey],
) -> Result<Vec<Row>> {
    if keys.is_empty() {
        return Ok(rows);
    }
    let count = rows.len();
    let mut runs: Vec<Vec<Keyed>> = Vec::with_capacity(count.div_ceil(RUN));
    let mut rows = rows.into_iter();
    while rows.len() > 0 {
        let mut run = Vec::with_capacity(rows.len().min(RUN));
        for row in rows.by_ref().take(RUN) {
            ctx.yield_budget.spend().await?;
            run.push(with_sort_keys(ctx, row, keys)?);
        }
        run.sort_by(|a, b| compare(keys, a, b));
        runs.push(run);
    }
    while runs.len() > 1 {
        let mut longer = Vec::with_capacity(runs.len().div_ceil(2));
        let mut pairs = runs.into_iter();
        while let Some(first) = pairs.next() {
            longer.push(match pairs.next() {
                Some(second) => merge(ctx, first, second, keys).await?,
                None => first,
            });
        }
        runs = longer;
    }
    let mut sorted = Vec::with_capacity(count);
    for (_, row) in runs.into_iter().flatten() {
        ctx.yield_budget.spend().await?;
        sorted.push(row);
    }
    Ok(sorted)
}

/// Merges two adjacent sorted runs.
async fn merge(
    ctx: &mut ExecCtx<'_>,
    mut first: Vec<Keyed>,
    second: Vec<Keyed>,
    keys: &[SortKey],
) -> Result<Vec<Keyed>> {
    // Runs that are already in order are concatenated without comparing their rows.
    let in_order = match (first.last(), second.first()) {
        (Some(last), Some(next)) => compare(keys, last, next).is_le(),
        _ => true,
    };
    if in_order {
        first.extend(second);
        return Ok(first);
    }
    let mut out = Vec::with_capacity(first.len() + second.len());
    let (mut first, mut second) = (first.into_iter(), second.into_iter());
    while let (Some(a), Some(b)) = (first.as_slice().first(), second.as_slice().first()) {
        ctx.yield_budget.spend().await?;
        let next = if compare(keys, a, b).is_le() { first.next() } else { second.next() };
        out.extend(next);
    }
    out.extend(first);
    out.extend(second);
    Ok(out)
}
