//! Blocking operators, which compute all their rows before they return the first.

use std::sync::Arc;

use async_trait::async_trait;
use crdb_value::{Result, Row, SqlError};

use super::ExecCtx;
use super::aggregate::AggregateOp;
use super::op::{BuildFn, Op, Operator};
use super::sort::sort_input;
use crate::context::Params;
use crate::expr::SortKey;
use crate::plan::{Plan, ShowPlan};

/// A blocking operator. It turns into `Rows` at the first pull, which frees its input.
pub(super) enum BlockingOp<'p> {
    Show(&'p ShowPlan),
    HashAggregate(Box<AggregateOp<'p>>),
    Sort {
        input: Op<'p>,
        keys: &'p [SortKey],
        /// The number of rows that a LIMIT above needs, if there is one.
        limit: Option<u64>,
    },
    WorkTable(usize),
    /// A materialized WITH query, which another reference may have run already.
    Shared {
        number: usize,
        plan: &'p Plan,
        build: BuildFn,
    },
    /// The computed rows that were not returned yet.
    Rows(std::vec::IntoIter<Row>),
}

#[async_trait]
impl Operator for BlockingOp<'_> {
    async fn next(&mut self, ctx: &mut ExecCtx<'_>) -> Result<Option<Vec<Row>>> {
        let rows = match self {
            Self::Rows(rows) => {
                let out: Vec<Row> = rows.by_ref().take(ctx.limits.batch_rows).collect();
                return Ok((!out.is_empty()).then_some(out));
            }
            Self::Show(plan) => {
                let params = Params { types: &plan.param_types, values: ctx.params };
                (ctx.info.tables.show_rows)(ctx.info, &plan.show, params).await?
            }
            Self::HashAggregate(aggregate) => aggregate.run(ctx).await?,
            Self::Sort { input, keys, limit } => sort_input(ctx, input, keys, *limit).await?,
            Self::WorkTable(number) => ctx.work_tables.get(number).cloned().ok_or_else(|| {
                SqlError::internal("a work table was read outside its recursive query")
            })?,
            Self::Shared { number, plan, build } => {
                shared_rows(ctx, *number, plan, *build).await?.to_vec()
            }
        };
        *self = Self::Rows(rows.into_iter());
        Ok(Some(Vec::new()))
    }

    fn set_limit_hint(&mut self, rows: u64) {
        if let Self::Sort { limit, .. } = self {
            *limit = Some(rows);
        }
    }
}

/// Returns the rows of a materialized WITH query, and runs it on first use.
async fn shared_rows(
    ctx: &mut ExecCtx<'_>,
    number: usize,
    plan: &Plan,
    build: BuildFn,
) -> Result<Arc<Vec<Row>>> {
    if let Some(rows) = ctx.shared.get(&number) {
        return Ok(Arc::clone(rows));
    }
    let before = ctx.memory;
    let rows = Arc::new(build(plan).drain(ctx).await?);
    // The rows stay reserved until the statement ends, even if the running operator releases
    // its memory.
    ctx.shared_bytes += ctx.memory.saturating_sub(before);
    ctx.memory = before;
    ctx.shared.insert(number, Arc::clone(&rows));
    Ok(rows)
}
