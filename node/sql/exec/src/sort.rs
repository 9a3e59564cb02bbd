//! ORDER BY.

use async_trait::async_trait;
use crdb_sql_expr::SortKey;
use crdb_value::{Result, Row};

use super::ExecCtx;
use super::op::{Op, Operator};
use super::spill::{OrderedEntries, Sorter};

/// The operator for a stable sort.
pub(super) struct SortOp<'p> {
    /// The input, until the first pull has read it.
    input: Option<Op<'p>>,
    keys: &'p [SortKey],
    /// The number of rows that a LIMIT above needs, if there is one.
    limit: Option<u64>,
    sorted: OrderedEntries<'p>,
}

impl<'p> SortOp<'p> {
    pub(super) fn new(input: Op<'p>, keys: &'p [SortKey]) -> Self {
        Self { input: Some(input), keys, limit: None, sorted: OrderedEntries::default() }
    }
}

#[async_trait]
impl Operator for SortOp<'_> {
    async fn next(&mut self, ctx: &mut ExecCtx<'_>) -> Result<Option<Vec<Row>>> {
        if let Some(mut input) = self.input.take() {
            let mut sorter = Sorter::new(self.keys, self.limit);
            while let Some(rows) = input.next_unlimited(ctx).await? {
                for row in rows {
                    sorter.push(ctx, 0, row).await?;
                }
            }
            drop(input);
            self.sorted = sorter.finish(ctx).await?;
        }
        self.sorted.next_batch(ctx).await
    }

    fn set_limit_hint(&mut self, rows: u64) {
        self.limit = Some(rows);
    }
}
