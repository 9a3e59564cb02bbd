//! The work of schema change jobs on a chunk of existing rows: writing their new columns and index
//! entries, and validating new constraints. The caller has read the rows in the same serializable
//! transaction.

use std::collections::HashSet;

use crdb_keys::Key;
use crdb_sql_catalog::TableDesc;
use crdb_sql_catalog::elements::IndexState;
use crdb_sql_catalog::encoding::{IndexEntry, encode_row_key};
use crdb_sql_expr::Expr;
use crdb_sql_plan::physical::{ApplyItem, IndexWriter, RowConversion, TableRules};
use crdb_sql_runtime::kv::Batch;
use crdb_value::{Datum, Result, Row, SqlError, SqlState};

use super::computed::fill_row;
use super::entries::{format_key, index_entry, rival_keys};
use super::foreign_key::{orphan_error, referencing_value, retain_orphans};
use super::writer::{Changes, write_rows};
use crate::ExecCtx;

/// Writes the entries of `rows` in the indexes that are being built.
pub async fn backfill_indexes(
    ctx: &mut ExecCtx<'_>,
    rules: &TableRules,
    rows: &[Row],
) -> Result<()> {
    for index in rules.indexes.iter().filter(|index| index.state == IndexState::WriteOnly) {
        let mut entries = Vec::with_capacity(rows.len());
        for row in rows {
            ctx.yield_budget.spend().await?;
            entries.extend(index_entry(index, ctx, row)?.map(|entry| (entry, row)));
        }
        entries.sort_by(|(a, _), (b, _)| a.key.cmp(&b.key));
        check_unique(ctx, index, &entries).await?;
        for (entry, _) in entries {
            ctx.txn.put(entry.key, entry.value).await?;
        }
    }
    Ok(())
}

/// Fails if another row has the unique key of one of the `entries`. A statement may already have
/// written the row's own entry.
async fn check_unique(
    ctx: &mut ExecCtx<'_>,
    index: &IndexWriter,
    entries: &[(IndexEntry, &Row)],
) -> Result<()> {
    let mut seen: HashSet<&Key> = HashSet::new();
    if let Some((_, row)) = entries
        .iter()
        .find(|(entry, _)| entry.unique_part.as_ref().is_some_and(|it| !seen.insert(it)))
    {
        return Err(duplicate_error(ctx, index, row));
    }
    for chunk in entries.chunks(ctx.limits.lookup_keys.div_ceil(index.prefixes.len().max(1))) {
        let rivals = chunk.iter().flat_map(|it| rival_keys(index, &it.0).map(move |key| (key, it)));
        let rivals: Vec<_> = rivals.collect();
        let mut batch = Batch::new();
        rivals.iter().for_each(|(key, _)| batch.get(key.clone()));
        if batch.is_empty() {
            continue;
        }
        let mut reply = ctx.txn.read(batch).await?;
        for (at, (key, (entry, row))) in rivals.into_iter().enumerate() {
            if reply.value(at)?.is_some_and(|value| key != entry.key || value != entry.value) {
                return Err(duplicate_error(ctx, index, row));
            }
        }
    }
    Ok(())
}

fn duplicate_error(ctx: &ExecCtx<'_>, index: &IndexWriter, row: &[Datum]) -> SqlError {
    SqlError::new(
        SqlState::UNIQUE_VIOLATION,
        format!("could not create unique index \"{}\"", index.name()),
    )
    .with_detail(format!("Key {} is duplicated.", format_key(index, ctx, row)))
    .with_table(&index.layout.name)
    .with_constraint(index.name())
}

/// Lists those of a table's planned `checks` that are being validated.
fn pending_checks<'a>(table: &TableDesc, checks: &'a [(String, Expr)]) -> Vec<&'a (String, Expr)> {
    let pending = || table.elements.checks.iter().filter(|it| it.validity().is_pending());
    checks.iter().filter(|(name, _)| pending().any(|it| it.name == *name)).collect()
}

fn validate_checks(
    ctx: &ExecCtx<'_>,
    TableDesc { name: table, .. }: &TableDesc,
    checks: &[&(String, Expr)],
    row: &[Datum],
) -> Result<()> {
    for (name, condition) in checks {
        if condition.eval(&ctx.eval(), row)?.as_bool() == Some(false) {
            let message = format!(
                "check constraint \"{name}\" of relation \"{table}\" is violated by some row"
            );
            return Err(SqlError::new(SqlState::CHECK_VIOLATION, message)
                .with_table(table)
                .with_constraint(name));
        }
    }
    Ok(())
}

fn validate_not_null(table: &TableDesc, row: &[Datum]) -> Result<()> {
    let mut values = table.columns.iter().zip(row);
    let Some((column, _)) = values.find(|(it, value)| value.is_null() && !it.nullable) else {
        return Ok(());
    };
    let (column, table) = (&column.name, &table.name);
    let message = format!("column \"{column}\" of relation \"{table}\" contains null values");
    Err(SqlError::new(SqlState::NOT_NULL_VIOLATION, message).with_table(table).with_column(column))
}

/// Fails if one of `rows` is outside the bound of a partition that is being validated.
fn validate_partition(rules: &TableRules, rows: &[Row]) -> Result<()> {
    let is_validating = rules.table.partition_of().is_some_and(|it| it.is_validating);
    let constraint = rules.partition_constraint.as_ref().filter(|_| is_validating);
    let Some(violated) = constraint.filter(|it| !rows.iter().all(|row| it.accepts(row))) else {
        return Ok(());
    };
    let name = &rules.table.name;
    let subject = match violated.is_default {
        true => format!("updated partition constraint for default partition \"{name}\" would be"),
        false => format!("partition constraint of relation \"{name}\" is"),
    };
    let message = format!("{subject} violated by some row");
    Err(SqlError::new(SqlState::CHECK_VIOLATION, message).with_table(name))
}

/// Fails if one of `rows` violates a constraint that is being validated.
pub async fn validate_rows(ctx: &mut ExecCtx<'_>, rules: &TableRules, rows: &[Row]) -> Result<()> {
    validate_partition(rules, rows)?;
    let pending = pending_checks(&rules.table, &rules.checks);
    let alteration = rules.alteration.as_deref();
    let target = alteration.and_then(|it| Some((it, it.target.as_deref()?)));
    let of_target = target.map(|(it, table)| pending_checks(table, &it.checks)).unwrap_or_default();
    for row in rows.iter().filter(|_| target.is_some() || !pending.is_empty()) {
        ctx.yield_budget.spend().await?;
        validate_checks(ctx, &rules.table, &pending, row)?;
        if let Some((alteration, table)) = target {
            let row = RowConversion::apply_if(alteration.conversion.as_deref(), row)?;
            validate_not_null(table, &row)?;
            validate_checks(ctx, table, &of_target, &row)?;
        }
    }
    for key in rules.foreign_keys.iter().filter(|key| key.desc.validity().is_pending()) {
        let values = rows.iter().filter_map(|row| referencing_value(ctx, key, row).transpose());
        let mut values: Vec<Row> = values.collect::<Result<_>>()?;
        retain_orphans(ctx, key, &mut values).await?;
        if let Some(value) = values.first() {
            return Err(orphan_error(ctx, key, value));
        }
    }
    Ok(())
}

/// Writes stored rows again with the values of their new columns, which no index or constraint
/// reads yet.
pub async fn fill_rows(ctx: &mut ExecCtx<'_>, rules: &TableRules, rows: Vec<Row>) -> Result<()> {
    let lacks_value =
        |row: &&Row| rules.fills.iter().any(|(at, _)| row.get(*at).is_some_and(Datum::is_null));
    let calls = rules.fills.iter().flat_map(|(_, default)| &default.calls);
    let sequences = calls.filter_map(ApplyItem::drawn_sequence).collect();
    ctx.reserve_values(sequences, rows.iter().filter(lacks_value).count()).await?;
    for mut row in rows {
        ctx.yield_budget.spend().await?;
        fill_row(ctx, rules, &mut row).await?;
        write_rows(ctx, rules, Changes::Overwrite(encode_row_key(&rules.table, &row), &row))
            .await?;
    }
    Ok(())
}
