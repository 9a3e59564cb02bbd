//! The entry points that run a whole query: its uncorrelated subqueries, the fast path without
//! operators, and the general path.

use std::sync::Arc;

use crdb_sql_expr::{SlotValue, eval_all};
use crdb_sql_plan::physical::{Plan, QueryPlan, SlotKind, SlotPlan, SubqueryKind};
use crdb_value::{Datum, Result, Row};

use super::ExecCtx;
use super::apply::subquery;
use super::batch::project;
use super::build::build;
use super::scan::read_point;
use super::spill::collect_set;

impl ExecCtx<'_> {
    /// Runs the uncorrelated subqueries, each once.
    pub(crate) async fn run_slots(&mut self, query: &QueryPlan) -> Result<()> {
        self.fill_slots(&query.slots).await
    }

    /// Runs subqueries, and appends their results to the slots.
    pub(super) async fn fill_slots(&mut self, slots: &[SlotPlan]) -> Result<()> {
        if slots.len() > 1 {
            self.reserve_values(slots.iter().flat_map(SlotPlan::drawn_sequences).collect(), 1)
                .await?;
        }
        for slot in slots {
            let value = match self.slot_value(slot).await {
                // Defer the error: the value may never be used, as in a CASE branch that is not
                // taken.
                Err(error) if self.may_defer(&error) => SlotValue::Failed(error),
                value => value?,
            };
            self.slots.push(value);
        }
        Ok(())
    }

    async fn slot_value(&mut self, slot: &SlotPlan) -> Result<SlotValue> {
        let Some(plan) = &slot.plan else { return Ok(SlotValue::Value(Datum::Null)) };
        let kind = match slot.kind {
            SlotKind::Scalar => SubqueryKind::Scalar,
            SlotKind::Exists => SubqueryKind::Exists,
            SlotKind::Array(elem) => SubqueryKind::Array(elem),
            SlotKind::Rows => {
                let parent = self.enter_operator();
                let set = collect_set(self, build(plan)).await;
                parent.into_iter().for_each(|it| self.leave_operator(plan.address(), it, 0));
                return Ok(SlotValue::Rows(Arc::new(set?)));
            }
        };
        let value = subquery(self, kind, build(plan), &[]).await?;
        self.reserve_memory(value.memory())?;
        Ok(SlotValue::Value(value))
    }

    /// Runs a query to completion and buffers all its rows.
    pub async fn run_query(&mut self, query: &QueryPlan) -> Result<Vec<Row>> {
        if let Some(rows) = self.run_fast_path(query).await? {
            return Ok(rows);
        }
        self.run_slots(query).await?;
        build(&query.root).drain(self).await
    }

    /// Runs a query and discards its rows.
    pub async fn discard_query(&mut self, query: &QueryPlan) -> Result<()> {
        self.run_slots(query).await?;
        let mut root = build(&query.root);
        while root.next(self).await?.is_some() {}
        Ok(())
    }

    /// Runs a point read or a short VALUES list without building operators, which is the common
    /// case. Returns `None` for any other query.
    pub async fn run_fast_path(&mut self, query: &QueryPlan) -> Result<Option<Vec<Row>>> {
        if !query.slots.is_empty() || self.profile.is_some() {
            return Ok(None);
        }
        if let Some(rows) = self.values(&query.root).await? {
            return Ok(Some(rows));
        }
        let (scan, exprs) = match &query.root {
            Plan::Scan(scan) => (scan, None),
            Plan::Project { input, exprs } => match input.as_ref() {
                Plan::Scan(scan) => (scan, Some(exprs)),
                _ => return Ok(None),
            },
            _ => return Ok(None),
        };
        let Some(point) = scan.point(&self.eval())? else { return Ok(None) };
        let Some(row) = read_point(self, scan, point).await? else {
            return Ok(Some(Vec::new()));
        };
        Ok(Some(match exprs {
            Some(exprs) => project(self, &mut vec![row].into_iter(), exprs).await?,
            None => vec![row],
        }))
    }

    /// Evaluates a short VALUES list. Returns `None` for any other plan.
    async fn values(&mut self, plan: &Plan) -> Result<Option<Vec<Row>>> {
        let Plan::Values(exprs) = plan else { return Ok(None) };
        if exprs.len() > self.limits.batch_rows {
            return Ok(None);
        }
        let mut rows = Vec::with_capacity(exprs.len());
        for exprs in exprs {
            self.yield_budget.spend().await?;
            let eval = self.eval();
            let row: Row = eval_all(exprs, &eval, &[])?;
            self.hold_row(&row)?;
            rows.push(row);
        }
        Ok(Some(rows))
    }
}
