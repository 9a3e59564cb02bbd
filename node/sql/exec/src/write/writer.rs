//! The translation of row changes into KV writes.
//!
//! Statements decide which rows change. [`RowWriter`] writes their keys in the primary index, and
//! [`write_dependents`] everything that follows from the change.

use crdb_keys::Key;
use crdb_sql_catalog::TableDesc;
use crdb_sql_catalog::encoding::checked_row_value;
use crdb_sql_plan::physical::TableRules;
use crdb_value::{Datum, Result};

use super::entries::{RowChange, write_entries};
use super::foreign_key::queue_key_work;
use crate::ExecCtx;
use crate::txn::NewKeys;

/// Writes rows of one table into the buffer of a transaction. Each `key` is the row's primary key.
pub(super) struct RowWriter<'t>(pub(super) &'t TableDesc);

impl RowWriter<'_> {
    /// Writes a row whose key must not exist.
    pub(super) async fn insert(
        &self,
        ctx: &mut ExecCtx<'_>,
        key: Key,
        row: &[Datum],
    ) -> Result<NewKeys> {
        let value = checked_row_value(ctx.limits, self.0, &key, row, &ctx.info.env.format)?;
        ctx.txn.insert(key, value).await
    }

    /// Writes a row, replacing any row with the same key.
    pub(super) async fn replace(
        &self,
        ctx: &mut ExecCtx<'_>,
        key: Key,
        row: &[Datum],
    ) -> Result<()> {
        let value = checked_row_value(ctx.limits, self.0, &key, row, &ctx.info.env.format)?;
        ctx.txn.put(key, value).await
    }

    pub(super) async fn delete(&self, ctx: &mut ExecCtx<'_>, key: Key) -> Result<()> {
        ctx.txn.delete(key).await
    }
}

/// Updates the secondary indexes for changed rows, and queues the work for foreign keys.
pub(super) async fn write_dependents(
    ctx: &mut ExecCtx<'_>,
    rules: &TableRules,
    changes: &[RowChange<'_>],
) -> Result<()> {
    if !rules.has_dependents() {
        return Ok(());
    }
    Box::pin(write_entries(ctx, rules, changes)).await?;
    Box::pin(queue_key_work(ctx, rules, changes)).await
}
