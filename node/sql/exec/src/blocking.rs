//! Operators whose rows are all in memory before they return the first.

use crdb_sql_plan::analyze::Params;
use crdb_sql_plan::physical::ShowPlan;
use crdb_value::{Row, SqlError};

use super::ExecCtx;
use super::op::{NextBatch, Operator};

/// A blocking operator. It turns into `Rows` at the first pull.
pub(super) enum BlockingOp<'p> {
    Show(&'p ShowPlan),
    WorkTable(usize),
    /// The computed rows that were not returned yet.
    Rows(std::vec::IntoIter<Row>),
}

impl Operator for BlockingOp<'_> {
    fn next<'a>(&'a mut self, ctx: &'a mut ExecCtx<'_>) -> NextBatch<'a> {
        Box::pin(async move {
            let rows = match self {
                Self::Rows(rows) => {
                    let out: Vec<Row> = rows.by_ref().take(ctx.limits.batch_rows).collect();
                    return Ok((!out.is_empty()).then_some(out));
                }
                Self::Show(plan) => {
                    let params = Params { types: &plan.param_types, values: ctx.params };
                    ctx.info.tables.show_rows(ctx.info, &plan.show, params).await?
                }
                Self::WorkTable(number) => {
                    ctx.work_tables.get(number).cloned().ok_or_else(|| {
                        SqlError::internal("a work table was read outside its recursive query")
                    })?
                }
            };
            *self = Self::Rows(rows.into_iter());
            Ok(Some(Vec::new()))
        })
    }
}
