//! Nested statements: those that a running statement plans and runs, within its own transaction,
//! memory account and snapshot.
//!
//! The enclosing statement is a [`Coroutine`](crate::Coroutine). It pauses while its session plans
//! and admits the nested one, with the checks and pins of any other statement.
//!
//! Invariants:
//! 1. A nested statement writes no table that an enclosing one uses. A transaction reads its own
//!    writes, so a scan that is under way would see some of them.
//! 2. The failure of a nested statement fails the outermost, whose rollback undoes its writes.

use std::collections::BTreeMap;
use std::sync::Arc;

use crdb_sql_expr::func::json::to_jsonb;
use crdb_sql_plan::physical::{CachedPlan, Column, StatementPlan};
use crdb_value::{Datum, Json, Result, Row, SqlError, SqlState};
use futures::FutureExt as _;
use futures::channel::oneshot;
use futures::future::BoxFuture;

use super::ExecCtx;
use super::context::Nesting;
use super::coroutine::{NestedPlan, NestedRequest, Pause};
use super::write::{WriteOutcome, run_write};

/// The number of characters of a nested statement that its errors quote.
const QUOTED_CHARS: usize = 200;

/// The result of a nested statement. Its rows count against the enclosing statement's memory.
pub(super) struct NestedResult {
    pub(super) columns: Arc<[Column]>,
    pub(super) rows: Vec<Row>,
    /// The number of rows that it has returned or changed.
    pub(super) count: usize,
}

fn unsupported_here() -> SqlError {
    SqlError::unsupported("a nested statement outside a query, INSERT, UPDATE or DELETE")
}

impl Nesting {
    /// Adds a statement to the running ones, if invariant 1 allows it.
    fn enter(&mut self, nested: &NestedPlan) -> Result<()> {
        let uses = &nested.plan.tables.uses;
        let is_in_use = |id| self.running.iter().flat_map(|it| &**it).any(|it| it.table == id);
        let catalog = nested.info.env.catalog.as_deref();
        let mut written = uses.iter().filter(|it| it.writes && is_in_use(it.table));
        if let Some(table) = written.find_map(|it| catalog?.table_by_id(it.table)) {
            let name = &table.name;
            let what =
                format!("a nested write to table \"{name}\", which an enclosing statement uses");
            return Err(SqlError::unsupported(what).with_hint("Use separate statements."));
        }
        self.running.push(Arc::clone(uses));
        Ok(())
    }
}

impl ExecCtx<'_> {
    /// Plans and runs a query, INSERT, UPDATE or DELETE. `params` have the types `param_oids`.
    pub(super) async fn run_nested(
        &mut self,
        text: &str,
        (param_oids, params): (Vec<u32>, Row),
    ) -> Result<NestedResult> {
        let result = match self.plan_nested(text, param_oids, &params).await {
            Ok(plan) => self.run_nested_plan(&plan, &params).await,
            Err(error) => Err(error),
        };
        result.map_err(|error| {
            self.nesting.iter_mut().for_each(|it| it.has_failed = true);
            let quoted: String = text.chars().take(QUOTED_CHARS).collect();
            let inner = error.fields().context.map(|it| it + "\n").unwrap_or_default();
            // The position is not one in the client's text.
            error.without_position().with_context(format!("{inner}SQL statement \"{quoted}\""))
        })
    }

    async fn plan_nested(
        &mut self,
        text: &str,
        param_oids: Vec<u32>,
        params: &[Datum],
    ) -> Result<NestedPlan> {
        let (depth, most) =
            (self.nesting.as_ref().map(|it| it.running.len()), self.limits.statement_depth);
        if depth.ok_or_else(unsupported_here)? > most {
            let message = format!("statements can be nested at most {most} deep");
            return Err(SqlError::new(SqlState::STATEMENT_TOO_COMPLEX, message));
        }
        let (reply, answer) = oneshot::channel();
        let request =
            NestedRequest { text: text.to_owned(), param_oids, params: params.to_vec(), reply };
        let borrowed = self.txn.as_borrowed().ok_or_else(unsupported_here)?;
        borrowed.pause(Pause::Nested(Box::new(request))).await;
        answer.await.map_err(|_| SqlError::internal("a nested statement got no plan"))?
    }

    async fn run_nested_plan(
        &mut self,
        nested: &NestedPlan,
        params: &[Datum],
    ) -> Result<NestedResult> {
        let txn = self.txn.lend().ok_or_else(unsupported_here)?;
        self.nesting.as_mut().ok_or_else(unsupported_here)?.enter(nested)?;
        let mut ctx = ExecCtx::new(&nested.info, params, self.cancel, self.write_flag, txn);
        ctx.memory = self.reserved();
        self.swap_shared_state(&mut ctx);
        let outcome = run_to_end(&mut ctx, &nested.plan).await;
        self.swap_shared_state(&mut ctx);
        drop(ctx);
        self.nesting.iter_mut().for_each(|it| drop(it.running.pop()));
        let WriteOutcome { count, rows, .. } = outcome?;
        rows.iter().try_for_each(|row| self.hold_row(row))?;
        Ok(NestedResult { columns: nested.columns.clone().unwrap_or_default(), rows, count })
    }

    /// Evaluates `crdb_internal.execute`. `operands` has the OID of a type before each parameter.
    pub(super) async fn execute_as_json(
        &mut self,
        text: &str,
        operands: &[Datum],
    ) -> Result<Datum> {
        let param = |pair: &[Datum]| match pair {
            [Datum::Oid(oid), value] => Ok((*oid, value.clone())),
            _ => Err(SqlError::internal("a parameter of a nested statement has no type")),
        };
        let params = operands.chunks(2).map(param).collect::<Result<_>>()?;
        let NestedResult { columns, rows, count } = self.run_nested(text, params).await?;
        let mut objects = Vec::with_capacity(rows.len());
        for row in rows {
            self.yield_budget.spend().await?;
            let members = columns.iter().zip(&row);
            let members = members.map(|(it, value)| {
                Ok((it.name.clone(), to_jsonb(&self.info.env.format, value, it.ty)?))
            });
            objects.push(Json::Object(members.collect::<Result<_>>()?));
        }
        let count = Json::Number(i64::try_from(count).unwrap_or(i64::MAX).into());
        let members = [("count".to_owned(), count), ("rows".to_owned(), Json::Array(objects))];
        Ok(Datum::json(Json::Object(BTreeMap::from(members)).checked()?))
    }
}

/// Runs a nested statement. The boxed future ends the recursion of types.
fn run_to_end<'a>(
    ctx: &'a mut ExecCtx<'_>,
    plan: &'a CachedPlan,
) -> BoxFuture<'a, Result<WriteOutcome>> {
    async move {
        if let StatementPlan::Query(query) = &plan.statement {
            let rows = ctx.run_query(query).await?;
            return Ok(WriteOutcome { count: rows.len(), rows, ..WriteOutcome::default() });
        }
        let mut deferred = ctx.nesting.as_ref().ok_or_else(unsupported_here)?.deferred.fork();
        let outcome = run_write(ctx, &plan.statement, Some(&mut deferred)).await?;
        let nesting = ctx.nesting.as_mut().ok_or_else(unsupported_here)?;
        nesting.deferred.merge(deferred, ctx.limits.memory_bytes)?;
        Ok(outcome)
    }
    .boxed()
}
