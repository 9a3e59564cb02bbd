//! The rows of an INSERT whose calls of sequence functions must not run batch by batch.

use crdb_sql_plan::physical::{InsertOrder, InsertPlan};
use crdb_value::{Result, Row};

use super::rows::with_defaults;
use crate::ExecCtx;
use crate::build::build;
use crate::op::Op;

/// A reader that gives each row of the query its defaults before it pulls the next.
pub(super) struct OrderedRows<'p> {
    plan: &'p InsertPlan,
    /// The query, until it has ended.
    query: Option<Op<'p>>,
    pending: std::vec::IntoIter<Row>,
    /// Whether rows can be written while the query runs.
    streams: bool,
}

impl<'p> OrderedRows<'p> {
    pub(super) async fn start(
        ctx: &mut ExecCtx<'_>,
        plan: &'p InsertPlan,
        streams: bool,
    ) -> Result<Self> {
        ctx.run_slots(&plan.query).await?;
        let query = Some(build(&plan.query.root));
        Ok(Self { plan, query, pending: Vec::new().into_iter(), streams })
    }

    /// Returns the next table rows to write together.
    pub(super) async fn next(&mut self, ctx: &mut ExecCtx<'_>) -> Result<Option<Vec<Row>>> {
        let (most, mut rows, mut bytes) = (self.batch_rows(ctx), Vec::new(), 0);
        while let Some(query) = self.query.as_mut().filter(|_| rows.len() < most) {
            let Some(source) = self.pending.next() else {
                match query.next_wanting(ctx, 1).await? {
                    Some(more) => self.pending = more.into_iter(),
                    None => self.query = None,
                }
                continue;
            };
            for row in with_defaults(ctx, self.plan, vec![source]).await? {
                match most {
                    usize::MAX => ctx.hold_row(&row)?,
                    _ => bytes += crdb_sql_expr::row_memory(&row),
                }
                rows.push(row);
            }
            if bytes >= ctx.limits.batch_bytes {
                break;
            }
        }
        Ok(Some(rows).filter(|rows| !rows.is_empty()))
    }

    fn batch_rows(&self, ctx: &ExecCtx<'_>) -> usize {
        match self.plan.order {
            InsertOrder::WritesByRow => 1,
            _ if self.streams => ctx.limits.batch_rows,
            _ => usize::MAX,
        }
    }
}
