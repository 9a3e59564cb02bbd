//! Building, filtering and projecting batches of rows, and evaluating LIMIT and OFFSET.

use crdb_sql_expr::{Expr, eval_all, row_memory};
use crdb_sql_runtime::memory::out_of_memory;
use crdb_value::{Datum, Result, Row, SqlError, SqlState};

use super::ExecCtx;

/// An operator's output batch under construction. It exceeds the row and byte limits of a batch by
/// at most its last row, and does not count against the statement's memory.
pub(super) struct OutputBatch {
    pub(super) rows: Vec<Row>,
    bytes: usize,
    max_rows: usize,
    max_bytes: usize,
    max_row_bytes: usize,
}

impl OutputBatch {
    pub(super) fn new(ctx: &ExecCtx<'_>) -> Self {
        let limits = ctx.limits;
        Self {
            rows: Vec::new(),
            bytes: 0,
            max_rows: limits.batch_rows.min(ctx.rows_wanted),
            max_bytes: limits.batch_bytes,
            max_row_bytes: limits.memory_bytes,
        }
    }

    /// Adds a row. Fails if that row alone exceeds the statement's memory limit.
    pub(super) fn push(&mut self, row: Row) -> Result<()> {
        let bytes = row_memory(&row);
        if bytes > self.max_row_bytes {
            return Err(out_of_memory(self.max_row_bytes));
        }
        self.bytes = self.bytes.saturating_add(bytes);
        self.rows.push(row);
        Ok(())
    }

    /// Whether the batch has reached its row or byte limit, or has the rows that a LIMIT needs.
    pub(super) fn is_full(&self) -> bool {
        self.rows.len() >= self.max_rows || self.bytes >= self.max_bytes
    }
}

/// Keeps the rows that satisfy a predicate.
pub(super) async fn retain_matching(
    ctx: &mut ExecCtx<'_>,
    rows: &mut Vec<Row>,
    predicate: &Expr,
) -> Result<()> {
    let (mut at, mut kept) = (0, 0);
    while let Some(row) = rows.get(at) {
        ctx.yield_budget.spend().await?;
        if predicate.eval_bool(&ctx.eval(), row)? {
            rows.swap(kept, at);
            kept += 1;
        }
        at += 1;
    }
    rows.truncate(kept);
    Ok(())
}

/// Projects the next batch of `rows` through `exprs`.
pub(super) async fn project(
    ctx: &mut ExecCtx<'_>,
    rows: &mut std::vec::IntoIter<Row>,
    exprs: &[Expr],
) -> Result<Vec<Row>> {
    let identity = exprs.iter().enumerate().all(|(i, e)| matches!(e, Expr::Column(c) if *c == i));
    if identity {
        let cut = |mut row: Row| {
            row.truncate(exprs.len());
            row
        };
        return Ok(rows.map(cut).collect());
    }
    let mut out = OutputBatch::new(ctx);
    while !out.is_full()
        && let Some(row) = rows.next()
    {
        ctx.yield_budget.spend().await?;
        let eval = ctx.eval();
        out.push(eval_all(exprs, &eval, &row)?)?;
    }
    Ok(out.rows)
}

/// Evaluates a LIMIT or OFFSET. Returns `None` if it is absent or NULL.
pub(super) fn row_count(
    ctx: &ExecCtx<'_>,
    e: Option<&Expr>,
    code: SqlState,
    clause: &str,
) -> Result<Option<u64>> {
    let Some(e) = e else { return Ok(None) };
    match e.eval(&ctx.eval(), &[])? {
        Datum::Int(n) => u64::try_from(n)
            .map(Some)
            .map_err(|_| SqlError::new(code, format!("{clause} must not be negative"))),
        _ => Ok(None),
    }
}
