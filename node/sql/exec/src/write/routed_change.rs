//! UPDATE and DELETE through a partitioned table.
//!
//! The query returns wide rows, each with the OID of its partition. An update that gives a row
//! another partition deletes it from the old one, and inserts it into the new one.

use std::collections::{BTreeMap, HashSet};

use crdb_keys::Key;
use crdb_sql_catalog::TableDesc;
use crdb_sql_catalog::encoding::encode_row_key;
use crdb_sql_expr::Expr;
use crdb_sql_plan::physical::{
    DeletePlan, Plan, QueryPlan, Routing, Scan, SetKind, UpdatePlan, WriteRules,
};
use crdb_value::{Datum, Result, Row, SqlError};

use super::cascade::relieve_queue;
use super::routing::{partition_at, record_writes, route};
use super::rows::{WriteOutcome, assigned, evaluate_returning};
use super::writer::{Changes, write_rows};
use crate::ExecCtx;
use crate::build::build;

/// An UPDATE or DELETE of a partitioned table.
pub(super) struct RoutedChange<'p> {
    table: &'p TableDesc,
    rules: &'p WriteRules,
    routing: &'p Routing,
    query: &'p QueryPlan,
    update: Option<&'p UpdatePlan>,
    returning: Option<&'p [Expr]>,
}

/// The changes of one batch, each by the position of its partition.
#[derive(Default)]
struct BatchChanges {
    deletes: BTreeMap<usize, Vec<Row>>,
    updates: BTreeMap<usize, Vec<(Row, Row)>>,
    inserts: BTreeMap<usize, (Vec<Key>, Vec<Row>)>,
}

/// Collects the scans of a plan, and returns whether it only reads one after the other.
fn is_single_pass<'p>(plan: &'p Plan, scans: &mut Vec<&'p Scan>) -> bool {
    match plan {
        Plan::Filter { input, .. } | Plan::Project { input, .. } | Plan::Limit { input, .. } => {
            is_single_pass(input, scans)
        }
        Plan::SetOp { kind: SetKind::Union, all: true, left, right } => {
            is_single_pass(left, scans) && is_single_pass(right, scans)
        }
        _ => {
            scans.extend(plan.scans());
            !plan.scans().is_empty()
        }
    }
}

impl<'p> RoutedChange<'p> {
    pub(super) fn update(plan: &'p UpdatePlan, routing: &'p Routing) -> Self {
        let UpdatePlan { table, rules, query, returning, .. } = plan;
        Self { table, rules, routing, query, update: Some(plan), returning: returning.as_deref() }
    }

    pub(super) fn delete(plan: &'p DeletePlan, routing: &'p Routing) -> Self {
        let DeletePlan { table, rules, query, returning, .. } = plan;
        Self { table, rules, routing, query, update: None, returning: returning.as_deref() }
    }

    pub(super) async fn run(self, ctx: &mut ExecCtx<'_>) -> Result<WriteOutcome> {
        // The commit could not tell which partition a duplicate key belongs to.
        ctx.txn.autocommit = false;
        ctx.run_slots(self.query).await?;
        let (mut query, mut outcome) = (build(&self.query.root), WriteOutcome::default());
        if ctx.staged.is_none() && self.can_stream() {
            while let Some(rows) = query.next(ctx).await? {
                self.write(ctx, rows, &mut outcome, false).await?;
                relieve_queue(ctx, self.rules, self.update.is_none()).await?;
            }
            return Ok(outcome);
        }
        // A row that a join or several parts of the statement yield is changed once.
        let (mut seen, mut targets) = (HashSet::new(), Vec::new());
        while let Some(rows) = query.next_unlimited(ctx).await? {
            for row in rows {
                ctx.yield_budget.spend().await?;
                let (at, stored) = self.stored_row(&row)?;
                let key = encode_row_key(&partition_at(self.routing, at)?.rules.table, &stored);
                if !ctx.has_staged_change(&key) && seen.insert(key) {
                    ctx.hold_row(&row)?;
                    targets.push(row);
                }
            }
        }
        self.write(ctx, targets, &mut outcome, true).await.map(|()| outcome)
    }

    /// Whether rows can be written while the query runs. They cannot if it could find an updated
    /// row again, or if rows of different batches could exchange unique values.
    fn can_stream(&self) -> bool {
        let mut scans = Vec::new();
        let assigned = self.update.into_iter().flat_map(|it| &it.sets).map(|(at, _)| *at);
        let is_stable = |scan: &Scan| {
            let at = self.routing.by_oid.get(&scan.table.oid());
            at.and_then(|at| self.routing.partitions.get(*at)).is_some_and(|partition| {
                let own = assigned.clone().filter_map(|at| partition.columns.column_at(at));
                let columns = partition.rules.changed_columns(&Vec::from_iter(own));
                !columns.iter().any(|at| scan.table.is_key_column(*at))
                    && !partition.rules.indexes.iter().any(|it| it.is_unique_over(&columns))
                    && !scan.may_revisit(&columns)
            })
        };
        is_single_pass(&self.query.root, &mut scans)
            && !assigned.clone().any(|at| self.routing.key.contains(&at))
            && scans.into_iter().all(is_stable)
    }

    /// Returns the position of the partition that a row of the query is from, and its row there.
    fn stored_row(&self, wide: &[Datum]) -> Result<(usize, Row)> {
        let tableoid = self.routing.partitions.first().and_then(|it| wide.get(it.columns.tableoid));
        let at =
            if let Some(Datum::Oid(oid)) = tableoid { self.routing.by_oid.get(oid) } else { None };
        let at = *at.ok_or_else(|| SqlError::internal("a row has no partition"))?;
        Ok((at, partition_at(self.routing, at)?.columns.narrow(wide)))
    }

    /// Changes a batch of distinct rows. If it `is_held`, reserves memory for the new values too.
    async fn write(
        &self,
        ctx: &mut ExecCtx<'_>,
        rows: Vec<Row>,
        outcome: &mut WriteOutcome,
        is_held: bool,
    ) -> Result<()> {
        let (mut changes, mut returned) = (BatchChanges::default(), Vec::new());
        outcome.count += rows.len();
        for mut row in rows {
            ctx.yield_budget.spend().await?;
            let (from, old) = self.stored_row(&row)?;
            let Some(UpdatePlan { sets, new_checks, .. }) = self.update else {
                changes.deletes.entry(from).or_default().push(old);
                returned.extend(self.returning.map(|_| row));
                continue;
            };
            let width = self.table.columns.len().min(row.len());
            let wide = assigned(ctx, sets, row.get(..width).unwrap_or(&row), &row)?;
            let (to, new) = route(ctx, (self.table, self.routing), new_checks, &wide).await?;
            let partition = partition_at(self.routing, to)?;
            if is_held {
                ctx.hold_row(&new)?;
            }
            if self.returning.is_some() {
                row.splice(..width, partition.columns.widen(&new));
                returned.push(row);
            }
            if from == to {
                changes.updates.entry(to).or_default().push((old, new));
            } else {
                changes.deletes.entry(from).or_default().push(old);
                let (keys, rows) = changes.inserts.entry(to).or_default();
                keys.push(ctx.row_key(&partition.rules.table, &new)?);
                rows.push(new);
            }
        }
        self.apply(ctx, changes).await?;
        outcome.rows.extend(evaluate_returning(ctx, &returned, self.returning).await?);
        Ok(())
    }

    /// Writes changes. Those that free unique keys come before those that take them.
    async fn apply(&self, ctx: &mut ExecCtx<'_>, changes: BatchChanges) -> Result<()> {
        let BatchChanges { deletes, updates, inserts } = changes;
        for (at, rows) in deletes {
            self.write_partition(ctx, at, rows.len(), Changes::Delete(&rows)).await?;
        }
        for (at, rows) in updates {
            self.write_partition(ctx, at, rows.len(), Changes::Update { rows, checks_keys: true })
                .await?;
        }
        for (at, (keys, rows)) in inserts {
            let changes = Changes::Insert { keys, rows: &rows, checks_keys: true };
            self.write_partition(ctx, at, rows.len(), changes).await?;
        }
        Ok(())
    }

    async fn write_partition(
        &self,
        ctx: &mut ExecCtx<'_>,
        at: usize,
        count: usize,
        changes: Changes<'_>,
    ) -> Result<()> {
        let rules = &partition_at(self.routing, at)?.rules;
        Box::pin(write_rows(ctx, rules, changes)).await?;
        record_writes(ctx, &rules.table, count);
        Ok(())
    }
}
