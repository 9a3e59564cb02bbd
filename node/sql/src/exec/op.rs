//! The operator tree: building it from a plan, pulling batches through it, and the simple
//! operators.

use std::sync::Arc;

use crdb_value::{Datum, Result, Row, RowSet, SqlError, SqlState};
use futures::FutureExt as _;
use futures::future::BoxFuture;

use super::aggregate::AggregateOp;
use super::batch::{OutputBatch, project, retain_matching, row_count};
use super::context::row_memory;
use super::count::CountOp;
use super::join::JoinOp;
use super::lateral::LateralOp;
use super::merge::MergeOp;
use super::rank::RankOp;
use super::recursive::RecursiveOp;
use super::scan::ScanOp;
use super::sort::ordered;
use super::srf::ProjectSetOp;
use super::{ExecCtx, apply};
use crate::expr::{Expr, SortKey};
use crate::plan::{ApplyItem, Plan};

/// A node of the operator tree.
pub(crate) enum Op<'p> {
    Values {
        rows: std::slice::Iter<'p, Vec<Expr>>,
    },
    /// Materialized rows. A blocking operator turns into this once it has consumed its input.
    Rows(std::vec::IntoIter<Row>),
    Virtual(&'p crate::catalog::VirtualDesc),
    Show(&'p crate::plan::ShowPlan),
    Scan(Box<ScanOp<'p>>),
    Filter {
        input: Box<Op<'p>>,
        predicate: &'p Expr,
    },
    Project {
        input: Box<Op<'p>>,
        exprs: &'p [Expr],
        /// Input rows that have not been projected yet.
        pending: std::vec::IntoIter<Row>,
    },
    ProjectSet(Box<ProjectSetOp<'p>>),
    Ordinality {
        input: Box<Op<'p>>,
        next: i64,
    },
    Join(Box<JoinOp<'p>>),
    Merge(Box<MergeOp<'p>>),
    Lateral(Box<LateralOp<'p>>),
    Aggregate(Box<AggregateOp<'p>>),
    Count(Box<CountOp<'p>>),
    Rank(Box<RankOp<'p>>),
    Recursive(Box<RecursiveOp<'p>>),
    WorkTable(usize),
    Sort {
        input: Box<Op<'p>>,
        keys: &'p [SortKey],
        /// The number of rows that a LIMIT above needs, if there is one.
        most: Option<u64>,
    },
    Limit(Box<LimitOp<'p>>),
    Distinct {
        input: Box<Op<'p>>,
        on: Option<&'p [Expr]>,
        seen: DistinctState,
    },
    Combine(Box<super::setop::SetOperation<'p>>),
    Enclosing {
        input: Box<Op<'p>>,
        levels: usize,
    },
    /// A materialized WITH query, which another reference may have run already.
    Shared {
        number: usize,
        plan: &'p Plan,
    },
    Apply {
        input: Box<Op<'p>>,
        items: &'p [ApplyItem],
        /// Input rows whose subqueries have not run yet.
        pending: std::vec::IntoIter<Row>,
    },
}

/// LIMIT and OFFSET.
pub(crate) struct LimitOp<'p> {
    input: Op<'p>,
    limit: Option<&'p Expr>,
    offset: Option<&'p Expr>,
    /// The numbers of rows still to skip and to return, once evaluated.
    left: Option<(u64, u64)>,
}

impl<'p> Op<'p> {
    /// Builds the operator tree for a plan.
    pub(crate) fn new(plan: &'p Plan) -> Self {
        crdb_value::stack::maybe_grow(|| Self::ready(plan))
    }

    fn ready(plan: &'p Plan) -> Self {
        let boxed = |plan: &'p Plan| Box::new(Self::new(plan));
        match plan {
            Plan::Values(rows) => Self::Values { rows: rows.iter() },
            Plan::Scan(scan) => Self::Scan(Box::new(ScanOp::new(scan))),
            Plan::Virtual(table) => Self::Virtual(table),
            Plan::Show(show) => Self::Show(show),
            Plan::Filter { input, predicate } => Self::Filter { input: boxed(input), predicate },
            Plan::Project { input, exprs } => {
                Self::Project { input: boxed(input), exprs, pending: Vec::new().into_iter() }
            }
            Plan::ProjectSet { input, calls } => {
                Self::ProjectSet(Box::new(ProjectSetOp::new(Self::new(input), calls)))
            }
            Plan::Ordinality(input) => Self::Ordinality { input: boxed(input), next: 1 },
            Plan::Join(join) => match join.merge_keys() {
                Some(keys) => Self::Merge(Box::new(MergeOp::new(join, keys))),
                None => Self::Join(Box::new(JoinOp::new(join))),
            },
            Plan::LateralJoin(join) => Self::Lateral(Box::new(LateralOp::new(join))),
            Plan::Aggregate { input, groups, aggs } => {
                if let Some(scan) = input.countable_scan(groups, aggs) {
                    return Self::Count(Box::new(CountOp::new(scan, aggs.len())));
                }
                let streams = input.is_grouped(Some(groups));
                Self::Aggregate(Box::new(AggregateOp::new(Self::new(input), groups, aggs, streams)))
            }
            Plan::Sort { input, keys } => Self::Sort { input: boxed(input), keys, most: None },
            Plan::Limit { input, limit, offset } => Self::Limit(Box::new(LimitOp {
                input: Self::new(input),
                limit: limit.as_ref(),
                offset: offset.as_ref(),
                left: None,
            })),
            Plan::Distinct { input, on } => {
                let on = on.as_deref();
                let seen = match input.is_grouped(on) {
                    true => DistinctState::Last(None),
                    false => DistinctState::All(RowSet::default()),
                };
                Self::Distinct { input: boxed(input), on, seen }
            }
            Plan::SetOp { kind, all, left, right } => Self::Combine(Box::new(
                super::setop::SetOperation::new(*kind, *all, Self::new(left), Self::new(right)),
            )),
            Plan::Enclosing { input, levels } => {
                Self::Enclosing { input: boxed(input), levels: *levels }
            }
            Plan::Recursive(plan) => Self::Recursive(Box::new(RecursiveOp::new(plan))),
            Plan::WorkTable(number) => Self::WorkTable(*number),
            Plan::Rank { input, window } => {
                Self::Rank(Box::new(RankOp::new(Self::new(input), window)))
            }
            Plan::Shared { number, plan } => Self::Shared { number: *number, plan },
            Plan::Apply { input, items } => {
                Self::Apply { input: boxed(input), items, pending: Vec::new().into_iter() }
            }
        }
    }

    /// Returns the next batch, which may be empty, or `None` at the end.
    pub(crate) fn next<'s>(
        &'s mut self,
        ctx: &'s mut ExecCtx<'_>,
    ) -> BoxFuture<'s, Result<Option<Vec<Row>>>> {
        let mut pull = async move {
            // Charge every pull, because a parent may loop over empty batches.
            ctx.yield_budget.spend().await?;
            self.pull(ctx).await
        }
        .boxed();
        // Operators nest as deeply as queries do, so the stack may have to grow.
        std::future::poll_fn(move |cx| crdb_value::stack::maybe_grow(|| pull.as_mut().poll(cx)))
            .boxed()
    }

    /// Passes down the number of rows that a LIMIT needs, before the first pull.
    fn expect(&mut self, rows: u64) {
        match self {
            Self::Sort { most, .. } => *most = Some(rows),
            Self::Project { input, .. } => input.expect(rows),
            _ => {}
        }
    }

    /// Replaces the operator with its materialized result, and returns an empty batch.
    fn replace_with_rows(&mut self, rows: Vec<Row>) -> Option<Vec<Row>> {
        *self = Self::Rows(rows.into_iter());
        Some(Vec::new())
    }

    async fn pull(&mut self, ctx: &mut ExecCtx<'_>) -> Result<Option<Vec<Row>>> {
        match self {
            Self::Values { rows } => values(ctx, rows).await,
            Self::Rows(rows) => {
                let out: Vec<Row> = rows.by_ref().take(ctx.limits.batch_rows).collect();
                Ok((!out.is_empty()).then_some(out))
            }
            Self::Virtual(table) => {
                let rows = (ctx.info.tables.rows)(ctx.info, table).await?;
                Ok(self.replace_with_rows(rows))
            }
            Self::Show(plan) => {
                let params =
                    crate::context::Params { types: &plan.param_types, values: ctx.params };
                let rows = (ctx.info.tables.show_rows)(ctx.info, &plan.show, params).await?;
                Ok(self.replace_with_rows(rows))
            }
            Self::Scan(scan) => scan.next(ctx).await,
            Self::Filter { input, predicate } => {
                let Some(mut rows) = input.next(ctx).await? else { return Ok(None) };
                retain_matching(ctx, &mut rows, predicate).await?;
                Ok(Some(rows))
            }
            Self::Project { input, exprs, pending } => {
                if pending.len() == 0 {
                    let Some(rows) = input.next(ctx).await? else { return Ok(None) };
                    *pending = rows.into_iter();
                }
                project(ctx, pending, exprs).await.map(Some)
            }
            Self::ProjectSet(set) => set.next(ctx).await,
            Self::Ordinality { input, next } => {
                let Some(mut rows) = input.next(ctx).await? else { return Ok(None) };
                for row in &mut rows {
                    row.push(Datum::Int(*next));
                    *next += 1;
                }
                Ok(Some(rows))
            }
            Self::Join(join) => join.next(ctx).await,
            Self::Merge(join) => join.next(ctx).await,
            Self::Lateral(join) => join.next(ctx).await,
            Self::Aggregate(aggregate) if aggregate.streams => aggregate.next(ctx).await,
            Self::Aggregate(aggregate) => {
                let rows = aggregate.run(ctx).await?;
                Ok(self.replace_with_rows(rows))
            }
            Self::Count(count) => count.next(ctx).await,
            Self::Sort { input, keys, most } => {
                let rows = ordered(ctx, input, keys, *most).await?;
                Ok(self.replace_with_rows(rows))
            }
            Self::Limit(limit) => limit.next(ctx).await,
            Self::Distinct { input, on, seen } => {
                let Some(rows) = input.next(ctx).await? else { return Ok(None) };
                distinct(ctx, rows, *on, seen).await.map(Some)
            }
            Self::Enclosing { input, levels } => {
                let inner = ctx.outer.split_off(ctx.outer.len().saturating_sub(*levels));
                let rows = input.next(ctx).await;
                ctx.outer.extend(inner);
                rows
            }
            Self::Rank(rank) => rank.next(ctx).await,
            Self::Recursive(recursive) => recursive.next(ctx).await,
            Self::WorkTable(number) => {
                let rows = ctx.work_tables.get(number).cloned();
                Ok(self.replace_with_rows(rows.ok_or_else(|| {
                    SqlError::internal("a work table was read outside its recursive query")
                })?))
            }
            Self::Combine(setop) => setop.next(ctx).await,
            Self::Shared { number, plan } => {
                let rows = ctx.shared(*number, plan).await?;
                Ok(self.replace_with_rows(rows.to_vec()))
            }
            Self::Apply { input, items, pending } => apply::next(ctx, input, items, pending).await,
        }
    }

    /// Pulls all rows, and reserves memory for them.
    pub(crate) fn drain<'s>(
        &'s mut self,
        ctx: &'s mut ExecCtx<'_>,
    ) -> BoxFuture<'s, Result<Vec<Row>>> {
        async move {
            let mut all: Vec<Row> = Vec::new();
            while let Some(rows) = self.next(ctx).await? {
                for row in &rows {
                    ctx.yield_budget.spend().await?;
                    ctx.hold_row(row)?;
                }
                if all.is_empty() {
                    all = rows;
                } else {
                    all.extend(rows);
                }
            }
            Ok(all)
        }
        .boxed()
    }
}

/// The rows that a DISTINCT remembers in order to detect duplicates.
pub(crate) enum DistinctState {
    /// All distinct rows, because duplicates may appear anywhere.
    All(RowSet),
    /// Only the last row, because duplicates are adjacent.
    Last(Option<Row>),
}

/// Keeps the first of each set of equal rows.
async fn distinct(
    ctx: &mut ExecCtx<'_>,
    rows: Vec<Row>,
    on: Option<&[Expr]>,
    seen: &mut DistinctState,
) -> Result<Vec<Row>> {
    let mut out = Vec::with_capacity(rows.len());
    for row in rows {
        ctx.yield_budget.spend().await?;
        let key = match on {
            None => row.clone(),
            Some(on) => on.iter().map(|e| e.eval(&ctx.eval(), &row)).collect::<Result<_>>()?,
        };
        let is_new = match seen {
            DistinctState::All(seen) => {
                let bytes = row_memory(&key);
                let is_new = seen.insert(key);
                if is_new {
                    ctx.reserve_memory(bytes)?;
                }
                is_new
            }
            DistinctState::Last(last) => {
                let is_new = last.as_ref() != Some(&key);
                if is_new {
                    *last = Some(key);
                }
                is_new
            }
        };
        if is_new {
            out.push(row);
        }
    }
    Ok(out)
}

impl LimitOp<'_> {
    async fn next(&mut self, ctx: &mut ExecCtx<'_>) -> Result<Option<Vec<Row>>> {
        let (skip, pass) = match self.left {
            Some(left) => left,
            None => {
                let skip = row_count(ctx, self.offset, SqlState::INVALID_OFFSET, "OFFSET")?;
                let pass = row_count(ctx, self.limit, SqlState::INVALID_LIMIT, "LIMIT")?;
                if let Some(pass) = pass {
                    self.input.expect(pass.saturating_add(skip.unwrap_or(0)));
                }
                (skip.unwrap_or(0), pass.unwrap_or(u64::MAX))
            }
        };
        if pass == 0 {
            self.left = Some((skip, 0));
            return Ok(None);
        }
        let Some(mut rows) = self.input.next(ctx).await? else { return Ok(None) };
        let have = u64::try_from(rows.len()).unwrap_or(u64::MAX);
        let skipped = skip.min(have);
        rows.drain(..usize::try_from(skipped).unwrap_or(usize::MAX));
        rows.truncate(usize::try_from(pass).unwrap_or(usize::MAX));
        let passed = u64::try_from(rows.len()).unwrap_or(u64::MAX);
        self.left = Some((skip - skipped, pass - passed));
        Ok(Some(rows))
    }
}

/// Evaluates the next batch of a VALUES list.
async fn values(
    ctx: &mut ExecCtx<'_>,
    rows: &mut std::slice::Iter<'_, Vec<Expr>>,
) -> Result<Option<Vec<Row>>> {
    let mut out = OutputBatch::new(ctx);
    while !out.is_full()
        && let Some(exprs) = rows.next()
    {
        ctx.yield_budget.spend().await?;
        let eval = ctx.eval();
        out.push(exprs.iter().map(|e| e.eval(&eval, &[])).collect::<Result<_>>()?)?;
    }
    Ok((!out.rows.is_empty()).then_some(out.rows))
}

impl ExecCtx<'_> {
    /// Returns the rows of a materialized WITH query, and runs it on first use.
    async fn shared(&mut self, number: usize, plan: &Plan) -> Result<Arc<Vec<Row>>> {
        if let Some(rows) = self.shared.get(&number) {
            return Ok(Arc::clone(rows));
        }
        let before = self.memory;
        let rows = Arc::new(Op::new(plan).drain(self).await?);
        // The rows stay reserved until the statement ends, even if the running operator releases
        // its memory.
        self.shared_bytes += self.memory.saturating_sub(before);
        self.memory = before;
        self.shared.insert(number, Arc::clone(&rows));
        Ok(rows)
    }
}
