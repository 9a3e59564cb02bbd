//! The step that all joins share: matching one left row against right rows, which are in memory or
//! in a run.

use crdb_sql_plan::physical::{Join, JoinKind};
use crdb_sql_runtime::memory::HeldBytes;
use crdb_sql_runtime::temp::{Run, RunReader, RunWriter};
use crdb_value::{Datum, Result, Row};

use super::ExecCtx;
use super::batch::OutputBatch;
use super::op::{BuildFn, Op};

/// Returns the output for two rows. An empty one stands for NULLs.
fn output(join: &Join, left: &[Datum], right: &[Datum], is_match: bool) -> Row {
    let value = |at: &usize| {
        at.checked_sub(join.left_width).map_or_else(|| left.get(*at), |at| right.get(at))
    };
    let values = join.output.iter().map(|at| value(at).cloned().unwrap_or_default());
    values.chain((join.kind == JoinKind::Mark).then_some(Datum::Bool(is_match))).collect()
}

/// Returns the output for a left row that has no match.
pub(super) fn pad_left(join: &Join, row: &[Datum]) -> Row {
    output(join, row, &[], false)
}

/// Returns the output for a right row that has no match.
pub(super) fn pad_right(join: &Join, row: &[Datum]) -> Row {
    output(join, &[], row, false)
}

/// Passes a LIMIT on to the left side, if the join returns a row for each of its rows.
pub(super) fn pass_limit_hint(join: &Join, left: &mut Op<'_>, rows: u64) {
    if matches!(join.kind, JoinKind::Left | JoinKind::Mark) {
        left.set_limit_hint(rows);
    }
}

/// Returns the joined row for two rows with equal keys, if they satisfy the join condition.
pub(super) async fn join_rows(
    ctx: &mut ExecCtx<'_>,
    join: &Join,
    left: &[Datum],
    right: &[Datum],
    build: BuildFn,
) -> Result<Option<Row>> {
    ctx.yield_budget.spend().await?;
    if join.condition.is_none() && join.subquery_filter.is_none() {
        return Ok(Some(output(join, left, right, true)));
    }
    let mut pair = [left, right].concat();
    if let Some(condition) = &join.condition
        && !condition.eval_bool(&ctx.eval(), &pair)?
    {
        return Ok(None);
    }
    if let Some((items, condition)) = &join.subquery_filter {
        pair = Box::pin(super::apply::apply(ctx, pair, items, build)).await?;
        if !condition.eval_bool(&ctx.eval(), &pair)? {
            return Ok(None);
        }
    }
    Ok(Some(output(join, left, right, true)))
}

/// Joins a left row with each of `rows` that satisfies the join condition, and marks those in
/// `matched`. If `equal` is given, only the rows at these positions are candidates.
pub(super) async fn probe(
    ctx: &mut ExecCtx<'_>,
    join: &Join,
    (rows, equal, matched): (&[Row], Option<&[usize]>, &mut [bool]),
    left: Row,
    out: &mut OutputBatch,
    build: BuildFn,
) -> Result<()> {
    let mut found = false;
    for nth in 0..equal.map_or(rows.len(), <[usize]>::len) {
        let at = equal.map_or(Some(nth), |equal| equal.get(nth).copied());
        let Some((at, right)) = at.and_then(|at| Some((at, rows.get(at)?))) else { break };
        let Some(pair) = join_rows(ctx, join, &left, right, build).await? else { continue };
        found = true;
        if let Some(matched) = matched.get_mut(at) {
            *matched = true;
        }
        if join.kind != JoinKind::Anti {
            out.push(pair)?;
        }
        if join.kind.tests_existence() {
            break;
        }
    }
    if join.kind.keeps_left() && !found {
        out.push(pad_left(join, &left))?;
    }
    Ok(())
}

/// Right rows that do not fit in memory and that no key tells apart, so that they are read again
/// for each left row. An entry may have further values after its row.
pub(super) struct InnerRun {
    run: Run,
    /// One bit for each row that says whether it has matched, for right and full outer joins.
    matched: Vec<u8>,
    _held: HeldBytes,
}

impl InnerRun {
    pub(super) fn new(ctx: &mut ExecCtx<'_>, join: &Join, run: Run) -> Result<Self> {
        let bits = if join.kind.keeps_right() { run.rows } else { 0 };
        let bytes = usize::try_from(bits.div_ceil(8)).unwrap_or(usize::MAX);
        let mut held = HeldBytes::default();
        ctx.hold(&mut held, bytes)?;
        Ok(Self { run, matched: vec![0; bytes], _held: held })
    }

    /// Starts to match a left row.
    pub(super) fn scan(&self, left: Row) -> InnerScan {
        InnerScan { left, rows: self.run.clone().into_reader(), nth: 0, found: false }
    }

    /// Returns the output for the rows without a match, under their positions.
    pub(super) async fn into_unmatched(self, ctx: &mut ExecCtx<'_>, join: &Join) -> Result<Run> {
        let (mut rows, mut unmatched) = (self.run.into_reader(), RunWriter::default());
        for nth in 0..8 * self.matched.len() {
            let Some(mut entry) = ctx.read_spilled(&mut rows).await? else { break };
            if self.matched.get(nth / 8).is_some_and(|byte| byte & (1 << (nth % 8)) == 0) {
                entry.row.truncate(join.right_width);
                ctx.spill(&mut unmatched, entry.position, &pad_right(join, &entry.row)).await?;
            }
        }
        ctx.finish_run(unmatched).await
    }
}

/// The progress of one left row through an [`InnerRun`].
pub(super) struct InnerScan {
    left: Row,
    rows: RunReader,
    nth: usize,
    found: bool,
}

impl InnerScan {
    /// Outputs matches until the batch is full. Returns the scan unless it is complete.
    pub(super) async fn fill_batch(
        mut self,
        ctx: &mut ExecCtx<'_>,
        join: &Join,
        inner: &mut InnerRun,
        out: &mut OutputBatch,
        build: BuildFn,
    ) -> Result<Option<Self>> {
        while !out.is_full() {
            let Some(mut right) = self.rows.next().await? else {
                if join.kind.keeps_left() && !self.found {
                    out.push(pad_left(join, &self.left))?;
                }
                return Ok(None);
            };
            right.row.truncate(join.right_width);
            if let Some(pair) = join_rows(ctx, join, &self.left, &right.row, build).await? {
                self.found = true;
                if let Some(byte) = inner.matched.get_mut(self.nth / 8) {
                    *byte |= 1 << (self.nth % 8);
                }
                if join.kind != JoinKind::Anti {
                    out.push(pair)?;
                }
                if join.kind.tests_existence() {
                    return Ok(None);
                }
            }
            self.nth += 1;
        }
        Ok(Some(self))
    }
}
