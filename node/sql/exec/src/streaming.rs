//! The small operators that process one batch at a time.

use crdb_sql_expr::{Expr, eval_all};
use crdb_value::{Datum, Row, SqlState};

use super::ExecCtx;
use super::batch::{OutputBatch, project, retain_matching, row_count};
use super::op::{NextBatch, Op, Operator};

/// The operator for a VALUES list.
pub(super) struct ValuesOp<'p> {
    rows: std::slice::Iter<'p, Vec<Expr>>,
}

impl<'p> ValuesOp<'p> {
    pub(super) fn new(rows: &'p [Vec<Expr>]) -> Self {
        Self { rows: rows.iter() }
    }
}

impl Operator for ValuesOp<'_> {
    fn next<'a>(&'a mut self, ctx: &'a mut ExecCtx<'_>) -> NextBatch<'a> {
        Box::pin(async move {
            let mut out = OutputBatch::new(ctx);
            while !out.is_full()
                && let Some(exprs) = self.rows.next()
            {
                ctx.yield_budget.spend().await?;
                let eval = ctx.eval();
                out.push(eval_all(exprs, &eval, &[])?)?;
            }
            Ok((!out.rows.is_empty()).then_some(out.rows))
        })
    }
}

/// The operator for WHERE and HAVING.
pub(super) struct FilterOp<'p> {
    pub(super) input: Op<'p>,
    pub(super) predicate: &'p Expr,
}

impl Operator for FilterOp<'_> {
    fn next<'a>(&'a mut self, ctx: &'a mut ExecCtx<'_>) -> NextBatch<'a> {
        Box::pin(async move {
            let Some(mut rows) = self.input.next(ctx).await? else { return Ok(None) };
            retain_matching(ctx, &mut rows, self.predicate).await?;
            Ok(Some(rows))
        })
    }
}

/// The operator for a select list.
pub(super) struct ProjectOp<'p> {
    input: Op<'p>,
    exprs: &'p [Expr],
    /// Input rows that have not been projected yet.
    pending: std::vec::IntoIter<Row>,
}

impl<'p> ProjectOp<'p> {
    pub(super) fn new(input: Op<'p>, exprs: &'p [Expr]) -> Self {
        Self { input, exprs, pending: Vec::new().into_iter() }
    }
}

impl Operator for ProjectOp<'_> {
    fn next<'a>(&'a mut self, ctx: &'a mut ExecCtx<'_>) -> NextBatch<'a> {
        Box::pin(async move {
            if self.pending.len() == 0 {
                let Some(rows) = self.input.next(ctx).await? else { return Ok(None) };
                self.pending = rows.into_iter();
            }
            project(ctx, &mut self.pending, self.exprs).await.map(Some)
        })
    }

    fn set_limit_hint(&mut self, rows: u64) {
        self.input.set_limit_hint(rows);
    }
}

/// The operator for WITH ORDINALITY.
pub(super) struct OrdinalityOp<'p> {
    input: Op<'p>,
    next: i64,
}

impl<'p> OrdinalityOp<'p> {
    pub(super) fn new(input: Op<'p>) -> Self {
        Self { input, next: 1 }
    }
}

impl Operator for OrdinalityOp<'_> {
    fn next<'a>(&'a mut self, ctx: &'a mut ExecCtx<'_>) -> NextBatch<'a> {
        Box::pin(async move {
            let Some(mut rows) = self.input.next(ctx).await? else { return Ok(None) };
            for row in &mut rows {
                row.push(Datum::Int(self.next));
                self.next += 1;
            }
            Ok(Some(rows))
        })
    }
}

/// The operator for LIMIT and OFFSET.
pub(super) struct LimitOp<'p> {
    input: Op<'p>,
    limit: Option<&'p Expr>,
    offset: Option<&'p Expr>,
    /// The numbers of rows still to skip and to return, once evaluated.
    left: Option<(u64, u64)>,
}

impl<'p> LimitOp<'p> {
    pub(super) fn new(input: Op<'p>, limit: Option<&'p Expr>, offset: Option<&'p Expr>) -> Self {
        Self { input, limit, offset, left: None }
    }
}

impl Operator for LimitOp<'_> {
    fn next<'a>(&'a mut self, ctx: &'a mut ExecCtx<'_>) -> NextBatch<'a> {
        Box::pin(async move {
            let (skip, pass) = match self.left {
                Some(left) => left,
                None => {
                    let skip = row_count(ctx, self.offset, SqlState::INVALID_OFFSET, "OFFSET")?;
                    let pass = row_count(ctx, self.limit, SqlState::INVALID_LIMIT, "LIMIT")?;
                    if let Some(pass) = pass {
                        self.input.set_limit_hint(pass.saturating_add(skip.unwrap_or(0)));
                    }
                    (skip.unwrap_or(0), pass.unwrap_or(u64::MAX))
                }
            };
            if pass == 0 {
                self.left = Some((skip, 0));
                return Ok(None);
            }
            let count = |rows: u64| usize::try_from(rows).unwrap_or(usize::MAX);
            let wanted = count(pass).min(ctx.rows_wanted).saturating_add(count(skip));
            let Some(mut rows) = self.input.next_wanting(ctx, wanted).await? else {
                return Ok(None);
            };
            let have = u64::try_from(rows.len()).unwrap_or(u64::MAX);
            let skipped = skip.min(have);
            rows.drain(..count(skipped));
            rows.truncate(count(pass));
            let passed = u64::try_from(rows.len()).unwrap_or(u64::MAX);
            self.left = Some((skip - skipped, pass - passed));
            Ok(Some(rows))
        })
    }
}

/// The operator for DISTINCT if equal rows are adjacent. It keeps the first of them.
pub(super) struct DistinctOp<'p> {
    input: Op<'p>,
    on: Option<&'p [Expr]>,
    last_key: Option<Row>,
}

impl<'p> DistinctOp<'p> {
    pub(super) fn new(input: Op<'p>, on: Option<&'p [Expr]>) -> Self {
        Self { input, on, last_key: None }
    }
}

impl Operator for DistinctOp<'_> {
    fn next<'a>(&'a mut self, ctx: &'a mut ExecCtx<'_>) -> NextBatch<'a> {
        Box::pin(async move {
            let Some(rows) = self.input.next(ctx).await? else { return Ok(None) };
            let mut out = Vec::with_capacity(rows.len());
            for row in rows {
                ctx.yield_budget.spend().await?;
                let key = match self.on {
                    None => row.clone(),
                    Some(on) => eval_all(on, &ctx.eval(), &row)?,
                };
                if self.last_key.as_ref() != Some(&key) {
                    self.last_key = Some(key);
                    out.push(row);
                }
            }
            Ok(Some(out))
        })
    }
}
