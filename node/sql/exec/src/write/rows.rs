//! The steps that all writing statements share: assignments, constraint checks, inserting new keys,
//! RETURNING and the commit.

use bytes::Bytes;
use crdb_keys::Key;
use crdb_settings::Version;
use crdb_sql_catalog::TableDesc;
use crdb_sql_catalog::encoding::{
    checked_row_key, checked_row_value, decode_row_key, encode_row_key, format_implicit_key,
    is_released_value,
};
use crdb_sql_expr::{Expr, eval_all};
use crdb_sql_plan::physical::{
    AlterationRules, ApplyItem, InsertPlan, ReturningCalls, RowConversion, TableRules,
};
use crdb_value::{Datum, Result, Retry, Row, SqlError, SqlState, SqlTimestamp};

use super::computed::compute_columns;
use super::unique::unique_violation;
use crate::ExecCtx;
use crate::apply::{apply, default_value};
use crate::build::build;
use crate::txn::NewKeys;

/// The result of a writing statement.
#[derive(Default)]
pub struct WriteOutcome {
    /// Rows written.
    pub count: usize,
    /// Rows of RETURNING.
    pub rows: Vec<Row>,
    /// Inserted rows whose keys were not checked, kept for the duplicate key error.
    pub unchecked: Vec<Row>,
}

/// Commits the transaction of an autocommit statement. `unchecked` are the rows of `table` for
/// which the commit may report a duplicate key.
pub async fn commit_statement(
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
pub(super) fn duplicate_key_error(
    ctx: &ExecCtx<'_>,
    table: &TableDesc,
    rows: &[Row],
    key: &Key,
) -> SqlError {
    if let Some(row) = rows.iter().find(|row| encode_row_key(table, row) == *key) {
        return unique_violation(ctx, table, row);
    }
    match decode_row_key(table, key) {
        Ok(row) if ctx.inserts_unchecked => unique_violation(ctx, table, &row),
        // The key was absent when it was locked, so this is a conflict with another transaction.
        _ => SqlError::retry(Retry::Conflict, crdb_kv::RetryCause::Serializable.to_string()),
    }
}

impl ExecCtx<'_> {
    /// Encodes the value of a row to be written, which all nodes must be able to decode.
    pub(super) fn row_value(&self, table: &TableDesc, key: &Key, row: &[Datum]) -> Result<Bytes> {
        self.check_released(row)?;
        checked_row_value(self.limits, table, key, row, &self.info.env.format)
    }

    /// Fails if a node of the cluster may be unable to decode one of the values.
    pub(super) fn check_released(&self, values: &[Datum]) -> Result<()> {
        let Some(new) = values.iter().find(|it| !is_released_value(it)) else { return Ok(()) };
        let what = match new.has_timestamp(SqlTimestamp::is_new_in_0_2) {
            true => "timestamps after 294247-01-09",
            false => "arrays with other bounds or dimensions",
        };
        self.info.node.check_version(Version::V0_2, what)
    }

    /// Encodes the key of a row to be written, and checks that a partition accepts the row.
    pub(super) fn row_key(&self, table: &TableDesc, row: &[Datum]) -> Result<Key> {
        if table.is_partitioned_table() {
            return Err(SqlError::internal("a row was not routed to a partition"));
        }
        if !table.accepts(row) {
            let message = format!("no partition of relation \"{}\" found for row", table.name);
            let values = format_implicit_key(table, row, &self.info.env.format);
            return Err(SqlError::new(SqlState::CHECK_VIOLATION, message)
                .with_detail(format!("Partition key of the failing row contains {values}."))
                .with_hint(match table.is_regional_by_row() {
                    true => "Add the region with ALTER DATABASE ... ADD REGION.",
                    false => "Add the value to a partition with ALTER TABLE ... PARTITION BY.",
                })
                .with_table(&table.name));
        }
        checked_row_key(self.limits, table, row, &self.info.env.format)
    }
}

pub(super) fn display_value(ctx: &ExecCtx<'_>, value: &Datum, ty: crdb_value::SqlType) -> String {
    if value.is_null() { "null".to_owned() } else { value.to_text(ty, &ctx.info.env.format) }
}

fn failing_row(ctx: &ExecCtx<'_>, table: &TableDesc, row: &[Datum]) -> String {
    let visible = table.columns.iter().zip(row).filter(|(c, _)| !c.hidden);
    let values: Vec<String> = visible.map(|(c, v)| display_value(ctx, v, c.spec.ty)).collect();
    format!("Failing row contains ({}).", values.join(", "))
}

fn check_not_null(ctx: &ExecCtx<'_>, table: &TableDesc, row: &[Datum]) -> Result<()> {
    let Some((column, _)) =
        table.columns.iter().zip(row).find(|(it, value)| value.is_null() && !it.nullable)
    else {
        return Ok(());
    };
    let message = format!("null value in column \"{}\" violates not-null constraint", column.name);
    Err(SqlError::new(SqlState::NOT_NULL_VIOLATION, message)
        .with_detail(failing_row(ctx, table, row))
        .with_table(&table.name)
        .with_column(&column.name))
}

fn check_constraints(
    ctx: &ExecCtx<'_>,
    table: &TableDesc,
    checks: &[(String, Expr)],
    row: &[Datum],
) -> Result<()> {
    check_not_null(ctx, table, row)?;
    for (name, condition) in checks {
        if condition.eval(&ctx.eval(), row)?.as_bool() == Some(false) {
            let message = format!(
                "new row for relation \"{}\" violates check constraint \"{name}\"",
                table.name
            );
            return Err(SqlError::new(SqlState::CHECK_VIOLATION, message)
                .with_detail(failing_row(ctx, table, row))
                .with_table(&table.name)
                .with_constraint(name));
        }
    }
    Ok(())
}

/// Whether the table is a partition that does not accept a row.
pub(super) fn leaves_partition(rules: &TableRules, row: &[Datum]) -> bool {
    rules.partition_constraint.as_ref().is_some_and(|it| !it.accepts(row))
}

/// Computes the generated columns of a row to be written, and checks its NOT NULL and CHECK
/// constraints.
pub(super) fn complete_row(ctx: &ExecCtx<'_>, rules: &TableRules, row: &mut Row) -> Result<()> {
    compute_columns(ctx, rules, row)?;
    check_constraints(ctx, &rules.table, &rules.checks, row)?;
    if leaves_partition(rules, row) {
        let name = &rules.table.name;
        let message = format!("new row for relation \"{name}\" violates partition constraint");
        return Err(SqlError::new(SqlState::CHECK_VIOLATION, message)
            .with_detail(failing_row(ctx, &rules.table, row))
            .with_table(name));
    }
    let conversion = rules.alteration.as_ref().and_then(|it| it.conversion.as_deref());
    let converted = RowConversion::apply_if(conversion, row).map_err(|error| {
        // The error may quote a value that the statement has not written.
        if ctx.info.env.rights.may_read(rules.table.id) {
            return error;
        }
        let name = &rules.table.name;
        let message = format!("the row cannot be converted for the running ALTER TABLE \"{name}\"");
        SqlError::new(error.code, message).with_table(name)
    })?;
    if let Some(AlterationRules { target: Some(target), checks, .. }) = rules.alteration.as_deref()
    {
        check_constraints(ctx, target, checks, &converted)?;
    }
    if let Some(layout) = &rules.second_layout {
        check_not_null(ctx, layout, &converted)?;
        ctx.row_key(layout, &converted)?;
    }
    Ok(())
}

/// Returns a copy of `old` with the assignments of a SET clause applied.
pub(super) fn apply_assignments(
    ctx: &ExecCtx<'_>,
    rules: &TableRules,
    sets: &[(usize, Expr)],
    old: &[Datum],
    input: &[Datum],
) -> Result<Row> {
    let mut new = assigned(ctx, sets, old, input)?;
    complete_row(ctx, rules, &mut new)?;
    Ok(new)
}

/// Like [`apply_assignments`], without generated columns and constraints.
pub(super) fn assigned(
    ctx: &ExecCtx<'_>,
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
    Ok(new)
}

impl WriteOutcome {
    /// Runs the second step of RETURNING, if there is one, for the rows from `first` on.
    pub(super) async fn finish_returning(
        &mut self,
        ctx: &mut ExecCtx<'_>,
        step: Option<&ReturningCalls>,
        first: usize,
    ) -> Result<()> {
        let Some(ReturningCalls { calls, items }) = step else { return Ok(()) };
        let rows = self.rows.get_mut(first..).unwrap_or_default();
        let draws = calls.iter().filter_map(ApplyItem::drawn_sequence).collect();
        Box::pin(ctx.reserve_values(draws, rows.len())).await?;
        for row in rows {
            ctx.yield_budget.spend().await?;
            let input = Box::pin(apply(ctx, std::mem::take(row), calls, build)).await?;
            *row = eval_all(items, &ctx.eval(), &input)?;
            ctx.hold_row(row)?;
        }
        Ok(())
    }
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
        let row: Row = eval_all(exprs, &eval, row)?;
        ctx.hold_row(&row)?;
        out.push(row);
    }
    Ok(out)
}

/// Builds table rows from the rows of the source query and the defaults.
pub(super) async fn with_defaults(
    ctx: &mut ExecCtx<'_>,
    plan: &InsertPlan,
    input: Vec<Row>,
) -> Result<Vec<Row>> {
    let (table, mut filled) = (&plan.table, Vec::with_capacity(input.len()));
    let in_place = plan.sources.iter().enumerate().all(|(at, from)| *from == Some(at));
    let calls = plan.defaults.iter().flatten().flat_map(|default| &default.calls);
    ctx.reserve_values(calls.filter_map(ApplyItem::drawn_sequence).collect(), input.len()).await?;
    for mut source in input {
        ctx.yield_budget.spend().await?;
        let row = if in_place {
            source
        } else {
            let mut row = Vec::with_capacity(table.columns.len());
            for (from, default) in plan.sources.iter().zip(&plan.defaults) {
                row.push(match (from, default) {
                    (Some(at), _) => source.get_mut(*at).map(std::mem::take).unwrap_or_default(),
                    (None, Some(default)) => default_value(ctx, default, build).await?,
                    (None, None) => Datum::Null,
                });
            }
            row
        };
        filled.push(row);
    }
    Ok(filled)
}
