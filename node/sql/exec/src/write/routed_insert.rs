//! INSERT and UPSERT through a partitioned table. Each partition resolves its own conflicts.

use std::collections::BTreeMap;

use crdb_keys::Key;
use crdb_sql_plan::physical::{Conflict, InsertOrder, InsertPlan, Routing};
use crdb_value::{Result, Row, SqlError};

use super::cascade::relieve_queue;
use super::conflict::WrittenKeys;
use super::insert::insert_rows;
use super::ordered_rows::OrderedRows;
use super::routing::{partition_at, record_writes, route};
use super::rows::{WriteOutcome, with_defaults};
use crate::ExecCtx;
use crate::build::build;

/// Rows that are inserted into one partition together.
#[derive(Default)]
struct Group {
    rows: Vec<(Key, Row)>,
    /// The position of each row in its batch.
    positions: Vec<usize>,
}

struct RoutedInsert<'p> {
    plan: &'p InsertPlan,
    routing: &'p Routing,
    /// The written keys of each partition, by its position.
    seen: BTreeMap<usize, WrittenKeys>,
    outcome: WriteOutcome,
}

/// Runs an INSERT or UPSERT. If it `streams`, it writes rows while its query runs.
pub(super) async fn insert_routed(
    ctx: &mut ExecCtx<'_>,
    plan: &InsertPlan,
    routing: &Routing,
    streams: bool,
) -> Result<WriteOutcome> {
    // The commit could not tell which partition a duplicate key belongs to.
    ctx.txn.autocommit = false;
    let mut insert =
        RoutedInsert { plan, routing, seen: BTreeMap::new(), outcome: WriteOutcome::default() };
    if plan.order != InsertOrder::Batches {
        let mut source = OrderedRows::start(ctx, plan, streams).await?;
        while let Some(filled) = source.next(ctx).await? {
            let first = insert.outcome.rows.len();
            insert.write_filled(ctx, filled).await?;
            insert.outcome.finish_returning(ctx, plan.returning_calls.as_deref(), first).await?;
            if streams {
                relieve_queue(ctx, &plan.rules, false).await?;
            }
        }
        return Ok(insert.outcome);
    }
    if !streams {
        let input = ctx.run_query(&plan.query).await?;
        return insert.write(ctx, input).await.map(|()| insert.outcome);
    }
    ctx.run_slots(&plan.query).await?;
    let mut query = build(&plan.query.root);
    while let Some(input) = query.next(ctx).await? {
        insert.write(ctx, input).await?;
        relieve_queue(ctx, &plan.rules, false).await?;
    }
    Ok(insert.outcome)
}

impl RoutedInsert<'_> {
    async fn write(&mut self, ctx: &mut ExecCtx<'_>, input: Vec<Row>) -> Result<()> {
        let filled = with_defaults(ctx, self.plan, input).await?;
        self.write_filled(ctx, filled).await
    }

    /// Inserts rows that have their defaults, and keeps their order in the rows of RETURNING.
    async fn write_filled(&mut self, ctx: &mut ExecCtx<'_>, filled: Vec<Row>) -> Result<()> {
        let (plan, routing) = (self.plan, self.routing);
        // A returned row's position is unknown after a skipped one, except among adjacent rows.
        let needs_runs = plan.returning.is_some() && !matches!(plan.conflict, Conflict::Fail);
        let (mut groups, mut run) = (BTreeMap::<_, Group>::new(), (0, 0));
        for (position, wide) in filled.into_iter().enumerate() {
            ctx.yield_budget.spend().await?;
            let (at, row) = route(ctx, (&plan.table, routing), &plan.new_checks, &wide).await?;
            let key = ctx.row_key(&partition_at(routing, at)?.rules.table, &row)?;
            run = (if needs_runs && run.1 != at { position } else { run.0 }, at);
            let group = groups.entry(run).or_default();
            group.rows.push((key, row));
            group.positions.push(position);
        }
        let mut returned = Vec::new();
        for ((_, at), Group { rows, positions }) in groups {
            let own = partition_at(routing, at)?.insert.as_ref();
            let own = own.ok_or_else(|| SqlError::internal("a partition has no INSERT"))?;
            let mut seen = match self.seen.remove(&at) {
                Some(seen) => seen,
                None => WrittenKeys::of_earlier_parts(ctx, own).await?,
            };
            let WriteOutcome { count, rows, .. } =
                insert_rows(ctx, own, rows, false, &mut seen).await?;
            self.seen.insert(at, seen);
            record_writes(ctx, &own.table, count);
            self.outcome.count += count;
            returned.extend(positions.into_iter().zip(rows));
        }
        returned.sort_unstable_by_key(|(position, _)| *position);
        self.outcome.rows.extend(returned.into_iter().map(|(_, row)| row));
        Ok(())
    }
}
