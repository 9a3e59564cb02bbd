//! The values that no statement supplies: those of generated columns, and those that the existing
//! rows get for a new column.

use crdb_sql_plan::physical::TableRules;
use crdb_value::{Result, Row};

use crate::ExecCtx;
use crate::apply::default_value;
use crate::build::build;

/// Computes the columns that follow from the others.
pub(super) fn compute_columns(ctx: &ExecCtx<'_>, rules: &TableRules, row: &mut Row) -> Result<()> {
    compute_chosen(ctx, rules, row, |_| true)
}

/// Like [`compute_columns`], for the generated columns whose positions `is_chosen` accepts.
fn compute_chosen(
    ctx: &ExecCtx<'_>,
    rules: &TableRules,
    row: &mut Row,
    is_chosen: impl Fn(usize) -> bool,
) -> Result<()> {
    for (at, e) in rules.generated.iter().filter(|(at, _)| is_chosen(*at)) {
        let value = e.eval(&ctx.neutral_eval(), row)?;
        if let Some(slot) = row.get_mut(*at) {
            *slot = value;
        }
    }
    if let Some(values) = rules.alteration.as_ref().and_then(|it| it.volatile_values.as_ref()) {
        *row = values.apply(row)?;
    }
    Ok(())
}

/// Gives a row that predates its new columns their values.
pub(super) async fn fill_row(
    ctx: &mut ExecCtx<'_>,
    rules: &TableRules,
    row: &mut Row,
) -> Result<()> {
    for (at, default) in &rules.fills {
        if let Some(slot) = row.get_mut(*at).filter(|it| it.is_null()) {
            *slot = default_value(ctx, default, build).await?;
        }
    }
    // An old value that differs from its expression must not change behind its keys and indexes.
    compute_chosen(ctx, rules, row, |at| {
        rules.table.columns.get(at).is_some_and(|it| !it.is_public())
    })
}
