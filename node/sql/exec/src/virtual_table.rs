//! The operators that read a virtual table, narrowed to the objects that the query can return.

use crdb_sql_catalog::VirtualDesc;
use crdb_sql_plan::physical::KeyCondition;
use crdb_sql_runtime::context::KeyValues;

use super::ExecCtx;
use super::blocking::BlockingOp;
use super::op::{NextBatch, Operator};
use super::streaming::FilterOp;

/// The operator for a virtual table.
pub(super) struct VirtualOp<'p> {
    table: &'p VirtualDesc,
    keys: Vec<KeyValues>,
    rows: Option<BlockingOp<'p>>,
}

impl<'p> VirtualOp<'p> {
    pub(super) fn new(table: &'p VirtualDesc) -> Self {
        Self { table, keys: Vec::new(), rows: None }
    }
}

impl Operator for VirtualOp<'_> {
    fn next<'a>(&'a mut self, ctx: &'a mut ExecCtx<'_>) -> NextBatch<'a> {
        Box::pin(async move {
            if let Some(rows) = &mut self.rows {
                return rows.next(ctx).await;
            }
            let rows = ctx.info.tables.rows(ctx.info, self.table, &self.keys).await?;
            self.rows = Some(BlockingOp::Rows(rows.into_iter()));
            Ok(Some(Vec::new()))
        })
    }

    fn narrow(&mut self, keys: KeyValues) {
        self.keys.push(keys);
    }
}

/// The operator for a filter on a virtual table. It passes its key conditions down.
pub(super) struct VirtualFilterOp<'p> {
    filter: FilterOp<'p>,
    /// The conditions that have not been passed down yet.
    conditions: Vec<KeyCondition<'p>>,
}

impl<'p> VirtualFilterOp<'p> {
    pub(super) fn new(table: &VirtualDesc, filter: FilterOp<'p>) -> Self {
        Self { conditions: KeyCondition::all(table, filter.predicate), filter }
    }
}

impl Operator for VirtualFilterOp<'_> {
    fn next<'a>(&'a mut self, ctx: &'a mut ExecCtx<'_>) -> NextBatch<'a> {
        Box::pin(async move {
            for condition in std::mem::take(&mut self.conditions) {
                if let Some(values) = condition.values(&ctx.eval()) {
                    self.narrow(KeyValues { column: condition.column, values });
                }
            }
            self.filter.next(ctx).await
        })
    }

    fn narrow(&mut self, keys: KeyValues) {
        self.filter.input.narrow(keys);
    }
}
