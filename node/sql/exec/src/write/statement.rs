//! The entry point that runs a whole write statement.

use crdb_sql_plan::physical::StatementPlan;
use crdb_value::{Result, SqlError, SqlState};
use futures::FutureExt as _;

use super::cascade::finish_statement;
use super::change::{run_delete, run_update};
use super::insert::run_insert;
use super::merge::run_merge;
use super::rows::{WriteOutcome, commit_statement};
use super::staged::run_staged;
use crate::ExecCtx;
use crate::pending_keys::DeferredChecks;

/// Runs a statement that writes, with its foreign key checks. An autocommit statement also commits.
/// Any other gets the `deferred` checks of its transaction.
///
/// Its errors show the values of a row only to a user who may read the table.
pub async fn run_write(
    ctx: &mut ExecCtx<'_>,
    plan: &StatementPlan,
    deferred: Option<&mut DeferredChecks>,
) -> Result<WriteOutcome> {
    write(ctx, plan, deferred).await.map_err(|error| {
        // A foreign key involves two tables, so its check decides by itself.
        let shows_row = error.code == SqlState::PROGRAM_LIMIT
            || error.code.0.starts_with("23") && error.code != SqlState::FOREIGN_KEY_VIOLATION;
        let name = error.fields().table;
        let written = plan.writes().flat_map(|it| [&it.target].into_iter().chain(&it.cascades));
        let written = written.map(|it| &it.table);
        let mut meant = written.filter(|it| name.as_ref().is_none_or(|name| *name == it.name));
        let is_readable = meant.all(|table| ctx.info.env.rights.may_read(table.id));
        if shows_row && !is_readable { error.without_detail() } else { error }
    })
}

async fn write(
    ctx: &mut ExecCtx<'_>,
    plan: &StatementPlan,
    deferred: Option<&mut DeferredChecks>,
) -> Result<WriteOutcome> {
    let commits = ctx.txn.autocommit;
    let (rules, outcome) = match plan {
        StatementPlan::Insert(insert) => (&insert.rules, run_insert(ctx, insert).await?),
        StatementPlan::Update(update) => (&update.rules, run_update(ctx, update).await?),
        StatementPlan::Delete(delete) => (&delete.rules, run_delete(ctx, delete).await?),
        StatementPlan::Merge(merge) => (&merge.rules, run_merge(ctx, merge).boxed().await?),
        StatementPlan::Staged(staged) => {
            let outcome = run_staged(ctx, staged, deferred).boxed().await?;
            if commits {
                let table = plan.writes().next().map(|rules| &*rules.target.table);
                Box::pin(commit_statement(ctx, table, &[])).await?;
            }
            return Ok(outcome);
        }
        _ => return Err(SqlError::internal("a query or utility statement was run as a write")),
    };
    finish_statement(ctx, rules, deferred).await?;
    if commits {
        commit_statement(ctx, Some(&rules.target.table), &outcome.unchecked).await?;
    }
    ctx.info.effects.stale_tables.count(&rules.target.table, outcome.count as u64);
    Ok(outcome)
}
