//! Statements with INSERT, UPDATE or DELETE in WITH.
//!
//! All parts of such a statement read one snapshot, but a transaction reads its own writes. The
//! parts therefore run first and only stage their row changes, which are written afterwards.
//!
//! ```text
//! each part: lock, compute, RETURNING ─▶ write deletes, updates, inserts ─▶ foreign keys
//! ```
//!
//! Invariants:
//! 1. Nothing is written until the last part has read all its rows.
//! 2. A stored row is changed at most once. Later parts skip it, and a MERGE fails, so every
//!    staged old row is still the stored one when its index entries are removed.
//! 3. ON CONFLICT treats the rows that earlier parts have added as its own, and those that they
//!    have removed as absent.
//! 4. Referential actions and checks run after the last write.

use std::sync::Arc;

use crdb_sql_expr::row_memory;
use crdb_sql_plan::physical::{StagedPart, StagedPlan, StatementPlan, WriteRules};
use crdb_sql_runtime::memory::HeldBytes;
use crdb_sql_runtime::temp::{Run, StoredRows};
use crdb_value::{Result, Row, SqlError};
use futures::FutureExt as _;

use super::cascade::{finish_statement, run_actions};
use super::change::{run_delete, run_update};
use super::insert::run_insert;
use super::merge::run_merge;
use super::rows::WriteOutcome;
use super::writer::{Changes, write_rows};
use crate::ExecCtx;
use crate::pending_keys::DeferredChecks;
use crate::staged_writes::{StagedRows, StagedWrites};

/// Runs a staged statement, including its foreign key checks. Returns the outcome of the main
/// statement.
pub(super) async fn run_staged(
    ctx: &mut ExecCtx<'_>,
    plan: &StagedPlan,
    deferred: Option<&mut DeferredChecks>,
) -> Result<WriteOutcome> {
    // The commit could not tell which part a duplicate key belongs to.
    ctx.txn.autocommit = false;
    ctx.staged = Some(Box::default());
    let mut outcome = WriteOutcome::default();
    for part in &plan.parts {
        outcome = run_part(ctx, part).await?;
    }
    let StagedWrites { earlier, held, .. } = *ctx.staged.take().unwrap_or_default();
    let rules = plan.parts.iter().filter_map(|part| part.plan.writes().next());
    let mut parts: Vec<(&WriteRules, StagedRows)> = Vec::new();
    for (rules, mut rows) in rules.zip(earlier) {
        parts.extend(rows.partitions.drain(..).map(|it| (rules, it)));
        parts.push((rules, rows));
    }
    write_parts(ctx, &mut parts).await?;
    drop(held);
    let Some((rules, _)) = parts.pop() else { return Ok(outcome) };
    drop(parts);
    finish_statement(ctx, rules, deferred).await?;
    Ok(outcome)
}

/// Runs one part. The rows of a part in WITH are left for the queries that read them.
async fn run_part(ctx: &mut ExecCtx<'_>, part: &StagedPart) -> Result<WriteOutcome> {
    ctx.fill_slots(&part.slots).await?;
    let memory = ctx.memory;
    let mut outcome = match &part.plan {
        StatementPlan::Query(query) => {
            let rows = ctx.run_query(query).await?;
            return Ok(WriteOutcome { count: rows.len(), rows, ..WriteOutcome::default() });
        }
        StatementPlan::Insert(insert) => run_insert(ctx, insert).await?,
        StatementPlan::Update(update) => run_update(ctx, update).await?,
        StatementPlan::Delete(delete) => run_delete(ctx, delete).await?,
        StatementPlan::Merge(merge) => run_merge(ctx, merge).boxed().await?,
        _ => return Err(SqlError::internal("a utility statement was staged")),
    };
    if let Some(staged) = &mut ctx.staged {
        let table = part.plan.writes().next().map_or(0, |rules| rules.target.table.id);
        staged.earlier.push(StagedRows { table, ..std::mem::take(&mut staged.current) });
    }
    outcome.unchecked = Vec::new();
    // Only the staged changes and the returned rows are left of what the part has held.
    ctx.memory = memory;
    let mut held = HeldBytes::default();
    for row in &outcome.rows {
        ctx.yield_budget.spend().await?;
        match part.number {
            Some(_) => ctx.hold(&mut held, row_memory(row))?,
            None => ctx.hold_row(row)?,
        }
    }
    if let Some(number) = part.number {
        let in_memory = std::mem::take(&mut outcome.rows);
        let rows = StoredRows { in_memory, spilled: Run::default(), _held: held };
        ctx.shared.insert(number, Arc::new(rows));
    }
    Ok(outcome)
}

/// A kind of row change. Those that free unique keys come before those that take them.
#[derive(Clone, Copy)]
enum Phase {
    Deletes,
    Updates,
    Inserts,
}

/// Writes the staged changes, and then runs their referential actions.
async fn write_parts(ctx: &mut ExecCtx<'_>, parts: &mut [(&WriteRules, StagedRows)]) -> Result<()> {
    let mut actions = Vec::new();
    for phase in [Phase::Deletes, Phase::Updates, Phase::Inserts] {
        for (rules, rows) in parts.iter_mut() {
            let target = rules.of(rows.table).unwrap_or(&rules.target);
            let count = match phase {
                Phase::Deletes => {
                    write_rows(ctx, target, Changes::Delete(&rows.deletes)).await?;
                    rows.deletes.len()
                }
                Phase::Updates => {
                    let count = rows.updates.len();
                    write_rows(
                        ctx,
                        target,
                        Changes::Update {
                            rows: std::mem::take(&mut rows.updates),
                            checks_keys: true,
                        },
                    )
                    .await?;
                    count
                }
                Phase::Inserts => {
                    let (keys, new): (_, Vec<Row>) = rows.inserts.drain(..).unzip();
                    write_rows(
                        ctx,
                        target,
                        Changes::Insert { keys, rows: &new, checks_keys: true },
                    )
                    .await?;
                    new.len()
                }
            };
            ctx.info.effects.stale_tables.count(&target.table, count as u64);
            // Only the rules of this part know the tables that its actions reach.
            actions.push((*rules, std::mem::take(&mut ctx.foreign_keys.actions)));
        }
    }
    for (rules, queued) in actions {
        ctx.foreign_keys.actions = queued;
        run_actions(ctx, rules, true).await?;
    }
    Ok(())
}
