//! The planning and admission of nested statements, for a statement that has paused.

use std::collections::BTreeSet;
use std::sync::Arc;

use crdb_proto::kv::Isolation;
use crdb_sql_exec::{Coroutine, NestedPlan, NestedRequest, Pause, Step};
use crdb_sql_plan::physical::{CachedPlan, Prepared};
use crdb_sqlfront::ast::Statement;
use crdb_value::{Datum, Result, Retry, SqlError, SqlState};

use super::plan_run::PlanRun;
use super::prepare::has_as_of;
use super::{CancelFlag, ExecResult, Session};

/// Fails unless a statement can be nested.
fn check_kind(statement: &Statement) -> Result<()> {
    match statement {
        _ if has_as_of(statement) => {
            Err(SqlError::unsupported("AS OF SYSTEM TIME in a nested statement"))
        }
        Statement::Query(_)
        | Statement::Insert(_)
        | Statement::Update(_)
        | Statement::Delete(_)
        | Statement::Merge(_) => Ok(()),
        _ => Err(SqlError::unsupported("a nested statement of this kind")
            .with_hint("Only a query, INSERT, UPSERT, UPDATE, DELETE or MERGE can be nested.")),
    }
}

impl Session {
    /// Runs a plan that has nested statements in the open transaction, and buffers its result.
    pub(super) async fn run_with_nested(
        &mut self,
        plan: &CachedPlan,
        params: &[Datum],
        cancel: &CancelFlag,
    ) -> Result<ExecResult> {
        // Open results must not see the writes.
        self.buffer_results(cancel).await?;
        let (info, write_flag) = (self.info.clone(), self.write_flag.clone());
        let run = PlanRun {
            info: &info,
            write_flag: &write_flag,
            params,
            cancel,
            lock_timeout: self.lock_timeout,
            autocommit: false,
            locks_reads: false,
            may_restart: false,
            first_attempt: None,
            buffer: usize::MAX,
        };
        let version = info.env.catalog.as_ref().map_or(0, |it| it.version());
        let deferred = self.open_transaction()?.deferred.fork();
        let mut statement = Coroutine::new(|borrowed| run.with_nested(plan, borrowed, deferred));
        let mut written = BTreeSet::new();
        loop {
            let step = statement.advance(&mut self.open_transaction()?.kv).await;
            match step.inspect_err(|it| self.audit_shown_row(it, written.iter().copied()))? {
                Step::Done((result, deferred)) => {
                    let most = info.node.limits.memory_bytes;
                    return self
                        .open_transaction()?
                        .deferred
                        .merge(deferred, most)
                        .map(|()| result);
                }
                Step::Paused(Pause::Nested(request)) => {
                    let admitted = self.admit_nested(&request, version, cancel).await;
                    let uses = admitted.iter().flat_map(|it| &*it.plan.tables.uses);
                    written.extend(uses.filter(|it| it.writes).map(|it| it.table));
                    // The statement is waiting for the reply, so this cannot fail.
                    drop(request.reply.send(admitted));
                }
                Step::Paused(Pause::Rows(_)) => {
                    return Err(SqlError::internal("a buffered statement paused with rows"));
                }
            }
        }
    }

    /// Plans a nested statement, checks its privileges, and pins its tables. The outermost
    /// statement was planned at the catalog `version`.
    async fn admit_nested(
        &mut self,
        request: &NestedRequest,
        version: u64,
        cancel: &CancelFlag,
    ) -> Result<NestedPlan> {
        let prepared = self.prepare_nested(request).await?;
        if prepared.param_types.len() > request.params.len() {
            let missing = request.params.len() + 1;
            let message = format!("there is no parameter ${missing}");
            return Err(SqlError::new(SqlState::UNDEFINED_PARAMETER, message));
        }
        let (as_of, modes) = (self.txn_as_of(), self.open_transaction()?.modes);
        let (snapshot, plan) = self.plan_of(&prepared, &request.params, cancel, as_of).await?;
        self.check_read_only(&plan.statement, modes.read_only, as_of)?;
        // The statement's snapshot cannot move, and a new index has no entries at that time.
        let is_newer = plan.tables.modified.min(snapshot.version()) > version;
        if is_newer && modes.isolation == Isolation::ReadCommitted {
            return Err(SqlError::retry(
                Retry::Conflict,
                "a table of a nested statement has changed",
            ));
        }
        self.pin_tables(snapshot, &plan.tables, cancel).await?;
        let client = self.info.node.txns.clone();
        // This binds the new pins.
        self.open_transaction()?.txn(&client);
        Ok(NestedPlan { info: self.info.clone(), plan, columns: prepared.columns.clone() })
    }

    async fn prepare_nested(&mut self, request: &NestedRequest) -> Result<Arc<Prepared>> {
        let NestedRequest { text, param_oids, .. } = request;
        if let Some(prepared) = self.cached(text, param_oids) {
            return check_kind(&prepared.parsed.statement).map(|()| prepared);
        }
        let Ok([parsed]) = <[_; 1]>::try_from(self.parse(text)?) else {
            return Err(SqlError::syntax("a nested statement must be exactly one statement"));
        };
        check_kind(&parsed.statement)?;
        // `statement_timestamp()` remains that of the client's statement.
        let started = self.info.env.statement_micros;
        let prepared = self.try_prepare(&Arc::new(parsed), param_oids).await;
        self.info.env.statement_micros = started;
        let prepared = Arc::new(prepared?);
        self.cache(text, param_oids, &prepared);
        Ok(prepared)
    }
}
