//! The steps that all writing statements share: assignments, constraint checks, inserting new keys,
//! RETURNING and the commit.

use crdb_keys::Key;
use crdb_value::{Datum, Result, Retry, Row, SqlError, SqlState};

use super::unique::{self, unique_violation};
use super::writer::RowWriter;
use crate::catalog::TableDesc;
use crate::encoding::{checked_row_key, decode_row_key, encode_row_key, format_implicit_key};
use crate::exec::ExecCtx;
use crate::exec::txn::NewKeys;
use crate::expr::Expr;

/// The result of a writing statement.
#[derive(Default)]
pub(crate) struct WriteOutcome {
    /// Rows written.
    pub(crate) count: usize,
    /// Rows of RETURNING.
    pub(crate) rows: Vec<Row>,
    /// Inserted rows whose keys were not checked, kept for the duplicate key error.
    pub(crate) unchecked: Vec<Row>,
}

/// Commits the transaction of an autocommit statement. `unchecked` are the rows of `table` for
/// which the commit may report a duplicate key.
pub(crate) async fn commit_statement(
    ctx: &mut ExecCtx<'_>,
    table: Option<&TableDesc>,
    unchecked: &[Row],
) -> Result<()> {
    match (ctx.txn.commit(ctx.write_flag, ctx.cancel).await?, table) {
        (NewKeys::Exists(key), Some(table)) => {
            Err(duplicate_key_error(ctx, table, unchecked, &key))
        }
        _ => Ok(()),
    }
}

/// Returns the error for an inserted key that turned out to exist.
fn duplicate_key_error(ctx: &ExecCtx<'_>, table: &TableDesc, rows: &[Row], key: &Key) -> SqlError {
    if let Some(row) = rows.iter().find(|row| encode_row_key(table, row) == *key) {
        return unique_violation(ctx, table, row);
    }
    match decode_row_key(table, key) {
        Ok(row) if ctx.inserts_unchecked => unique_violation(ctx, table, &row),
        // The key was absent when it was locked, so this is a conflict with another transaction.
        _ => SqlError::retry(Retry::Conflict, crdb_kv::RetryCause::Serializable.to_string()),
    }
}

/// Inserts rows. If `check_absent` is set, first checks that their keys do not exist.
pub(super) async fn insert_rows(
    ctx: &mut ExecCtx<'_>,
    table: &TableDesc,
    keys: Vec<Key>,
    rows: &[Row],
    check_absent: bool,
) -> Result<()> {
    // A large transaction flushes instead of reading, because its commit would have to revalidate
    // the reads among its own intents.
    let sends = check_absent
        && rows.len() >= ctx.limits.unchecked_insert_rows
        && !table.is_implicitly_partitioned()
        && ctx.txn.has_intents()?;
    if check_absent && !sends {
        unique::check_absent(ctx, table, &keys, rows).await?;
    }
    for (row, key) in rows.iter().zip(keys) {
        ctx.yield_budget.spend().await?;
        if let NewKeys::Exists(key) = RowWriter(table).insert(ctx, key, row).await? {
            return Err(duplicate_key_error(ctx, table, rows, &key));
        }
    }
    if sends && let NewKeys::Exists(key) = ctx.txn.flush().await? {
        return Err(duplicate_key_error(ctx, table, rows, &key));
    }
    Ok(())
}

impl ExecCtx<'_> {
    /// Encodes the key of a row to be written, and checks that a partition accepts the row.
    pub(super) fn row_key(&self, table: &TableDesc, row: &[Datum]) -> Result<Key> {
        if !table.accepts(row) {
            let message = format!("no partition of relation \"{}\" found for row", table.name);
            let values = format_implicit_key(table, row, &self.info.env.format);
            return Err(SqlError::new(SqlState::CHECK_VIOLATION, message)
                .with_detail(format!("Partition key of the failing row contains {values}."))
                .with_hint("Add the value to a partition with ALTER TABLE ... PARTITION BY.")
                .with_table(&table.name));
        }
        checked_row_key(&self.limits, table, row, &self.info.env.format)
    }
}

fn display_value(ctx: &ExecCtx<'_>, value: &Datum, ty: crdb_value::SqlType) -> String {
    if value.is_null() { "null".to_owned() } else { value.to_text(ty, &ctx.info.env.format) }
}

pub(super) fn check_not_null(ctx: &ExecCtx<'_>, table: &TableDesc, row: &[Datum]) -> Result<()> {
    for (column, value) in table.columns.iter().zip(row) {
        if value.is_null() && !column.nullable {
            let visible = table.columns.iter().zip(row).filter(|(c, _)| !c.hidden);
            let values: Vec<String> =
                visible.map(|(c, v)| display_value(ctx, v, c.spec.ty)).collect();
            return Err(SqlError::new(
                SqlState::NOT_NULL_VIOLATION,
                format!("null value in column \"{}\" violates not-null constraint", column.name),
            )
            .with_detail(format!("Failing row contains ({}).", values.join(", ")))
            .with_table(&table.name)
            .with_column(&column.name));
        }
    }
    Ok(())
}

/// Returns a copy of `old` with the assignments of a SET clause applied.
pub(super) fn apply_assignments(
    ctx: &ExecCtx<'_>,
    table: &TableDesc,
    sets: &[(usize, Expr)],
    old: &[Datum],
    input: &[Datum],
) -> Result<Row> {
    let mut new = old.to_vec();
    for (column, e) in sets {
        let value = e.eval(&ctx.eval(), input)?;
        if let Some(slot) = new.get_mut(*column) {
            *slot = value;
        }
    }
    check_not_null(ctx, table, &new)?;
    Ok(new)
}

pub(super) async fn evaluate_returning(
    ctx: &mut ExecCtx<'_>,
    rows: &[Row],
    returning: Option<&[Expr]>,
) -> Result<Vec<Row>> {
    let Some(exprs) = returning else { return Ok(Vec::new()) };
    let mut out = Vec::with_capacity(rows.len());
    for row in rows {
        ctx.yield_budget.spend().await?;
        let eval = ctx.eval();
        let row: Row = exprs.iter().map(|e| e.eval(&eval, row)).collect::<Result<_>>()?;
        ctx.hold_row(&row)?;
        out.push(row);
    }
    Ok(out)
}
