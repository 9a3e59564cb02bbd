//! The translation of row changes into KV writes.
//!
//! Statements decide which rows change. Only [`RowWriter`] knows which keys that touches: one key
//! of the primary index per row.

use crdb_keys::Key;
use crdb_value::{Datum, Result};

use crate::catalog::TableDesc;
use crate::encoding::checked_row_value;
use crate::exec::ExecCtx;
use crate::exec::txn::NewKeys;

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
        let value = checked_row_value(&ctx.limits, self.0, &key, row, &ctx.info.env.format)?;
        ctx.txn.insert(key, value).await
    }

    /// Writes a row, replacing any row with the same key.
    pub(super) async fn replace(
        &self,
        ctx: &mut ExecCtx<'_>,
        key: Key,
        row: &[Datum],
    ) -> Result<()> {
        let value = checked_row_value(&ctx.limits, self.0, &key, row, &ctx.info.env.format)?;
        ctx.txn.put(key, value).await
    }

    pub(super) async fn delete(&self, ctx: &mut ExecCtx<'_>, key: Key) -> Result<()> {
        ctx.txn.delete(key).await
    }
}
