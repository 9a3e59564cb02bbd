//! A client's session, which prepares and executes statements one at a time.
//!
//! ```text
//! execute ─┬─ BEGIN, COMMIT, savepoints ──────────▶ control ─▶ txn::OpenTxn
//!          ├─ SET, SHOW, schema changes ──────────▶ utility
//!          ├─ a plan, in autocommit mode ─────────▶ run_autocommit ─▶ begin, run, commit
//!          └─ a plan in an open transaction ──────▶ run_in_transaction ─▶ log, replay
//! ```

mod api;
mod as_of;
mod cancel;
mod control;
mod copy;
mod modes;
mod partitions;
mod prepare;
mod ranges;
mod relocate;
mod results;
mod run;
mod settings;
mod timeout;
mod txn;
mod utility;
mod version;
mod zones;

use std::sync::Arc;
use std::time::Duration;

pub use api::{Effect, ExecResult, Notice, SessionArgs, Severity};
pub use copy::{CopyGuard, CopyIn, CopyLines, CopyOut};
use crdb_kv::AsOf;
use crdb_settings::RESULTS_BUFFER_SIZE;
use crdb_sqlfront::ast;
use crdb_sqlfront::ast::Statement;
use crdb_value::datetime::parse_zone;
use crdb_value::{DateOrder, Datum, FormatSettings, Result, SqlError, SqlState};
pub use results::{Execution, RemainingRows};
pub use txn::TransactionStatus;
use txn::{Modes, OpenTxn};

use crate::activity::{
    CancelFlag, ClientInfo, SessionGuard, StatementGuard, StatementText, WriteFlag, format_id,
};
use crate::catalog::{DEFAULT_DATABASE, Snapshot};
use crate::context::SessionInfo;
use crate::expr::{Env, Vars, backend_pid};
use crate::func::version_text;
use crate::node::SqlNode;
use crate::plan::{PlanSettings, Prepared, StatementPlan};
use crate::tables::{CatalogNames, SYSTEM_TABLES};

/// A client's session.
pub struct Session {
    info: SessionInfo,
    /// The session's entry in the node's registry.
    registration: SessionGuard,
    write_flag: WriteFlag,
    /// The variables from which the fields below were last derived.
    applied: Vars,
    /// The session settings that plans depend on.
    plan_settings: Arc<PlanSettings>,
    /// `statement_timeout` and `idle_session_timeout` in milliseconds, 0 for none.
    statement_timeout: u64,
    idle_timeout: u64,
    idle_in_transaction_timeout: u64,
    transaction_timeout: u64,
    lock_timeout: Duration,
    /// `default_transaction_use_follower_reads`.
    follower_reads: bool,
    /// The default modes for new transactions.
    defaults: Modes,
    /// The open multi-statement transaction, if any.
    txn: Option<OpenTxn>,
    /// Changed variables to report with the next result.
    pending_parameters: Vec<(String, String)>,
    pending_notices: Vec<Notice>,
}

impl Session {
    /// Creates a session. The database need not exist until it is used.
    pub fn new(node: Arc<SqlNode>, args: SessionArgs) -> Result<Self> {
        let mut vars = Vars::default();
        vars.set_fixed("session_authorization", args.user.clone());
        vars.set_fixed("session_user", args.user.clone());
        vars.set_fixed("crdb_version", version_text(&node.env.build_tag));
        let who = ClientInfo {
            user: args.user.clone(),
            client_address: args.client_address,
            backend_pid: backend_pid(args.session_id),
        };
        let registration = node.activity.register(who, node.clock.wall_nanos());
        vars.set_fixed("session_id", format_id(registration.id()));
        let database =
            if args.database.is_empty() { DEFAULT_DATABASE.to_owned() } else { args.database };
        vars.set("database", &database)?;
        let mut session = Self {
            info: SessionInfo {
                env: Env::new(Arc::clone(&node.env), args.user, args.session_id, vars),
                node,
                memory: registration.memory(),
                tables: &SYSTEM_TABLES,
            },
            registration,
            write_flag: WriteFlag::default(),
            applied: Vars::default(),
            plan_settings: Arc::default(),
            statement_timeout: 0,
            idle_timeout: 0,
            idle_in_transaction_timeout: 0,
            transaction_timeout: 0,
            lock_timeout: Duration::ZERO,
            follower_reads: false,
            defaults: Modes::default(),
            txn: None,
            pending_parameters: Vec::new(),
            pending_notices: Vec::new(),
        };
        session.apply_variables()?;
        for (name, value) in &args.settings {
            session.set_variable(&name.to_ascii_lowercase(), value)?;
        }
        // RESET restores the values that the client connected with, which connection pools rely on.
        session.info.env.vars.keep_as_initial();
        Ok(session)
    }

    /// Fails with 3D000 if the session's database does not exist. Call it once, before confirming
    /// the connection to the client.
    pub async fn check_database(&mut self) -> Result<()> {
        let snapshot = self.refresh_names().await?;
        match snapshot.database(&self.info.env.database) {
            Some(_) => Ok(()),
            None => Err(SqlError::new(
                SqlState::INVALID_CATALOG_NAME,
                format!("database \"{}\" does not exist", self.info.env.database),
            )),
        }
    }

    /// Refreshes the catalog that resolves the relation names in `regclass` parameters.
    pub async fn refresh_names(&mut self) -> Result<Arc<Snapshot>> {
        let snapshot = self.info.node.catalog().pin().await?;
        self.use_catalog(&snapshot);
        Ok(snapshot)
    }

    /// Returns the variables to send as ParameterStatus messages when the client connects.
    #[must_use]
    pub fn parameters(&self) -> Vec<(String, String)> {
        self.info.env.vars.reported()
    }

    /// Returns the settings that determine the text format of values.
    #[must_use]
    pub fn format_settings(&self) -> &FormatSettings {
        &self.info.env.format
    }

    /// Returns the flag that shows a write in flight. Dropping a statement while it is raised
    /// leaves the statement's outcome unknown.
    #[must_use]
    pub fn write_flag(&self) -> WriteFlag {
        self.write_flag.clone()
    }

    /// Returns the flag that cancels the session's statement or closes the session. The task that
    /// runs the session must watch it.
    #[must_use]
    pub fn cancel_flag(&self) -> CancelFlag {
        self.registration.cancel_flag()
    }

    /// Returns the current database.
    #[must_use]
    pub fn database(&self) -> &str {
        &self.info.env.database
    }

    /// Returns `idle_session_timeout`, or `None` if it is disabled.
    #[must_use]
    pub fn idle_timeout(&self) -> Option<Duration> {
        (self.idle_timeout > 0).then(|| Duration::from_millis(self.idle_timeout))
    }

    /// Returns `idle_in_transaction_session_timeout`, or `None` if it is disabled or no transaction
    /// is open.
    #[must_use]
    pub fn idle_in_transaction_timeout(&self) -> Option<Duration> {
        let timeout = self.idle_in_transaction_timeout;
        let counts = timeout > 0 && self.status() != TransactionStatus::Idle;
        counts.then(|| Duration::from_millis(timeout))
    }

    fn set_variable(&mut self, name: &str, value: &str) -> Result<Option<(String, String)>> {
        let changed = self.info.env.vars.set(name, value)?;
        self.apply_variables()?;
        Ok(changed)
    }

    /// Like [`Self::apply_variables`], for variables that were restored to previously valid values.
    fn reapply_variables(&mut self) {
        if self.apply_variables().is_err() {
            self.plan_settings = Arc::default();
        }
    }

    /// Updates the state that is derived from the session variables.
    fn apply_variables(&mut self) -> Result<()> {
        let vars = &self.info.env.vars;
        vars.get("database")?.clone_into(&mut self.info.env.database);
        self.info.env.format.names = CatalogNames::of(&self.info.env);
        let order = vars.get("datestyle")?.rsplit(", ").next().unwrap_or_default();
        self.info.env.format.date_order = match order {
            "DMY" => DateOrder::Dmy,
            "YMD" => DateOrder::Ymd,
            _ => DateOrder::Mdy,
        };
        self.info.env.format.iso_intervals = vars.get("intervalstyle")? == "iso_8601";
        let zone = vars.get("timezone")?;
        if let Some(zone) = parse_zone(zone) {
            self.info.env.format.zone = zone;
        }
        let digits = vars.get("extra_float_digits")?;
        self.info.env.format.extra_float_digits = digits.parse().unwrap_or(1);
        self.statement_timeout = vars.milliseconds("statement_timeout")?;
        self.idle_timeout = vars.milliseconds("idle_session_timeout")?;
        self.idle_in_transaction_timeout =
            vars.milliseconds("idle_in_transaction_session_timeout")?;
        self.transaction_timeout = vars.milliseconds("transaction_timeout")?;
        self.lock_timeout = Duration::from_millis(vars.milliseconds("lock_timeout")?);
        self.defaults = Modes::defaults(vars)?;
        self.registration.set_names(vars.get("application_name")?, &self.info.env.database);
        self.follower_reads = vars.get("default_transaction_use_follower_reads")? == "on";
        let settings = PlanSettings {
            database: self.info.env.database.clone(),
            search_path: vars.get("search_path")?.to_owned(),
            zone: zone.to_owned(),
            extra_float_digits: self.info.env.format.extra_float_digits,
            date_order: self.info.env.format.date_order,
            iso_intervals: self.info.env.format.iso_intervals,
        };
        if *self.plan_settings != settings {
            self.plan_settings = Arc::new(settings);
        }
        if self.applied != self.info.env.vars {
            self.applied.clone_from(&self.info.env.vars);
            // A replay under different variables could give different results.
            if let Some(open) = &mut self.txn {
                open.disable_replay();
            }
        }
        self.publish_txn_state();
        Ok(())
    }

    /// Pins the current catalog, or the historical one if the open transaction has an AS OF SYSTEM
    /// TIME.
    async fn begin_statement(&mut self) -> Result<Arc<Snapshot>> {
        self.begin_statement_at(self.txn_as_of()).await
    }

    async fn begin_statement_at(&mut self, as_of: Option<AsOf>) -> Result<Arc<Snapshot>> {
        let catalog = self.info.node.catalog();
        let snapshot = match as_of {
            None => {
                let newest = catalog.pin().await?;
                self.txn.as_ref().and_then(|open| open.blocking_snapshot(&newest)).unwrap_or(newest)
            }
            Some(as_of) => catalog.at(as_of).await?,
        };
        self.use_catalog(&snapshot);
        Ok(snapshot)
    }

    /// Makes `snapshot` the catalog for evaluating expressions and formatting OIDs.
    fn use_catalog(&mut self, snapshot: &Snapshot) {
        let env = &mut self.info.env;
        if !env.catalog.as_deref().is_some_and(|known| std::ptr::eq(known, &**snapshot)) {
            env.catalog = Some(snapshot.data());
            env.format.names = CatalogNames::of(env);
        }
    }

    /// Sets the statement timestamp, and also the transaction timestamp unless `began` gives an
    /// earlier one.
    fn set_transaction_time(&mut self, began: Option<i64>) {
        let now = self.now_micros();
        self.info.env.statement_micros = now;
        if began.is_none() {
            self.info.env.begin_transaction();
        }
        self.info.env.format.now_micros = began.unwrap_or(now);
    }

    fn now_micros(&self) -> i64 {
        i64::try_from(self.info.node.clock.wall_nanos() / 1000).unwrap_or(i64::MAX)
    }

    async fn wait_offline(&self) -> Result<()> {
        let node = &self.info.node;
        node.timer.sleep(node.limits.offline_poll_interval).await;
        self.info.node.catalog().adopt_latest().await?;
        Ok(())
    }

    /// Runs a statement and buffers its whole result. If `last` is set, the statement ends its
    /// implicit transaction and commits it; otherwise [`Self::finish`] commits later. Inside BEGIN,
    /// `last` has no effect.
    ///
    /// Dropping the future cancels the statement. Check [`Self::write_flag`] before doing so, and
    /// call [`Self::fail`] afterwards.
    pub async fn execute(
        &mut self,
        prepared: &Arc<Prepared>,
        params: &[Datum],
        cancel: &CancelFlag,
        last: bool,
    ) -> Result<ExecResult> {
        self.answer_within(prepared, params, cancel, last, usize::MAX).await?.into_complete()
    }

    /// Like [`Self::execute`], but returns the first rows of a large result before the rest is
    /// read. In that case [`Self::finish`] commits after the last row, whatever `last` is.
    pub async fn execute_streaming(
        &mut self,
        prepared: &Arc<Prepared>,
        params: &[Datum],
        cancel: &CancelFlag,
        last: bool,
    ) -> Result<Execution> {
        let buffer = self.results_buffer().min(self.info.node.limits.results_bytes);
        self.answer_within(prepared, params, cancel, last, buffer).await
    }

    /// Returns the bytes of results that a transaction buffers so that it can be retried
    /// automatically.
    fn results_buffer(&self) -> usize {
        let setting = self.info.node.settings.get(RESULTS_BUFFER_SIZE);
        usize::try_from(setting.0).unwrap_or(usize::MAX)
    }

    async fn answer_within(
        &mut self,
        prepared: &Arc<Prepared>,
        params: &[Datum],
        cancel: &CancelFlag,
        last: bool,
        buffer: usize,
    ) -> Result<Execution> {
        let listed = self.list_statement(text_of(prepared), false);
        // ROLLBACK has no timeout, so that a transaction that timed out can be rolled back.
        let limit = match &prepared.parsed.statement {
            Statement::Rollback { .. } => None,
            _ => self.time_limit(),
        };
        let clock = self.start_clock(listed, limit);
        self.info.env.changes.lock().clear();
        let answer = match limit.map(|limit| self.start(limit)) {
            None => self.run(prepared, params, cancel, last, buffer).await,
            Some(limit) => {
                let run = Box::pin(self.run(prepared, params, cancel, last, buffer));
                limit.enforce(cancel, run).await
            }
        };
        let answer = match answer {
            Ok(answer) => self.apply_set_config().await.map(|changed| (answer, changed)),
            Err(error) => Err(error),
        };
        self.publish_txn_state();
        match answer {
            Ok((mut answer, changed)) => {
                let (Execution::Complete(result) | Execution::Partial(result, _)) = &mut answer;
                result.parameters.extend(changed);
                // Pending reports are older, so they go first.
                result.parameters.splice(0..0, self.pending_parameters.drain(..));
                result.notices.splice(0..0, self.pending_notices.drain(..));
                if let Execution::Partial(_, rest) = &mut answer {
                    rest.keep_running(clock);
                }
                Ok(answer)
            }
            Err(error) => {
                self.fail().await;
                Err(error)
            }
        }
    }

    /// Lists a statement as running until the returned guard is dropped.
    fn list_statement(&self, text: StatementText, preparing: bool) -> StatementGuard {
        self.registration.begin_statement(text, self.info.node.clock.wall_nanos(), preparing)
    }

    async fn run(
        &mut self,
        prepared: &Arc<Prepared>,
        params: &[Datum],
        cancel: &CancelFlag,
        last: bool,
        buffer: usize,
    ) -> Result<Execution> {
        if params.len() != prepared.param_types.len() {
            return Err(SqlError::new(
                SqlState("08P01"),
                format!(
                    "bind message supplies {} parameters, but the statement requires {}",
                    params.len(),
                    prepared.param_types.len()
                ),
            ));
        }
        if self.txn.is_some() {
            self.check_usable(&prepared.parsed.statement)?;
        }
        if matches!(prepared.plan().statement, StatementPlan::Utility) {
            let params = crate::context::Params { types: &prepared.param_types, values: params };
            let done = Box::pin(self.utility(&prepared.parsed.statement, params, cancel)).await;
            return done.map(Execution::Complete);
        }
        self.run_planned(prepared, params, cancel, last, buffer).await
    }

    async fn run_planned(
        &mut self,
        prepared: &Arc<Prepared>,
        params: &[Datum],
        cancel: &CancelFlag,
        last: bool,
        buffer: usize,
    ) -> Result<Execution> {
        let mut as_of = self.statement_as_of(&prepared.parsed.statement).await?;
        if as_of.is_none()
            && self.txn.is_none()
            && matches!(&prepared.plan().statement, StatementPlan::Query(query) if !query.locks)
        {
            as_of = self.follower_read().filter(|_| last);
        }
        if self.txn.is_none() {
            if last {
                return Box::pin(self.run_autocommit(prepared, params, cancel, as_of, buffer))
                    .await;
            }
            self.open(self.defaults, false);
        }
        self.set_as_of(as_of)?;
        // An implicit transaction that has written must commit before the client sees the rows of
        // its last statement.
        let commits = last && self.is_unfinished();
        let buffer = if commits && self.has_written() { usize::MAX } else { buffer };
        let ran = Box::pin(self.run_in_transaction(prepared, params, cancel, buffer)).await?;
        match ran {
            Execution::Complete(mut result) if commits => {
                result.committed = self.has_written();
                self.commit(cancel).await?;
                Ok(Execution::Complete(result))
            }
            ran => Ok(ran),
        }
    }

    fn has_written(&self) -> bool {
        let kv = self.txn.as_ref().and_then(|open| open.kv.as_ref());
        kv.is_some_and(crdb_kv::Txn::has_writes)
    }

    /// Whether [`Self::finish`] has something to commit.
    #[must_use]
    pub fn is_unfinished(&self) -> bool {
        self.txn.as_ref().is_some_and(|open| !open.explicit)
    }

    /// Commits the implicit transaction, if one is open. Call it at the end of a simple query
    /// string and at a Sync.
    pub async fn finish(&mut self, cancel: &CancelFlag) -> Result<()> {
        if !self.is_unfinished() {
            return Ok(());
        }
        // A read-only transaction commits instantly, so it is not worth listing.
        let _listed =
            self.has_written().then(|| self.list_statement(StatementText::Fixed("COMMIT"), false));
        let committed = match self.time_limit().map(|limit| self.start(limit)) {
            None => self.commit(cancel).await,
            Some(limit) => limit.enforce(cancel, Box::pin(self.commit(cancel))).await,
        };
        match committed {
            Ok(mut changed) => {
                self.pending_parameters.append(&mut changed);
                Ok(())
            }
            Err(error) => {
                self.fail().await;
                Err(error)
            }
        }
    }

    /// Handles the failure of a statement at any stage: marks an explicit transaction as aborted,
    /// and rolls back an implicit one.
    pub async fn fail(&mut self) {
        let Some(open) = &mut self.txn else { return };
        if open.released {
            // The transaction has already committed.
            return;
        }
        if open.explicit && !open.ends {
            open.failed = true;
            open.results.close();
            // Without a savepoint it cannot recover, so release its locks before the ROLLBACK.
            if open.savepoints.is_empty() {
                open.restart().await;
            }
        } else {
            let mut changed = self.rollback_open().await;
            self.pending_parameters.append(&mut changed);
        }
        self.publish_txn_state();
    }

    /// Takes the notices to send along with an error. They describe what happened before the
    /// failure, such as an automatic commit.
    #[must_use]
    pub fn take_notices(&mut self) -> Vec<Notice> {
        std::mem::take(&mut self.pending_notices)
    }

    /// Rolls back any open transaction. Call it when the client disconnects.
    pub async fn close(&mut self) {
        drop(self.rollback_open().await);
    }

    /// Returns the transaction status to report to the client.
    #[must_use]
    pub fn status(&self) -> TransactionStatus {
        self.txn.as_ref().map_or(TransactionStatus::Idle, OpenTxn::status)
    }
}

/// Returns the text under which a running statement is listed.
fn text_of(prepared: &Prepared) -> StatementText {
    prepared.sent.clone().map_or_else(
        || StatementText::Parsed(Arc::clone(&prepared.parsed)),
        StatementText::Generated,
    )
}

/// Returns the text of a constant in a SET statement.
fn literal_text(e: &ast::Expr) -> Result<String> {
    Ok(match e {
        ast::Expr::Literal(ast::Literal::String(s) | ast::Literal::Number(s), _) => s.clone(),
        ast::Expr::Literal(ast::Literal::Bool(b), _) => if *b { "on" } else { "off" }.to_owned(),
        ast::Expr::Column(reference) => reference.column().value.clone(),
        ast::Expr::Unary { op: ast::UnaryOp::Minus, expr, .. } => {
            format!("-{}", literal_text(expr)?)
        }
        ast::Expr::Unary { op: ast::UnaryOp::Plus, expr, .. } | ast::Expr::Cast { expr, .. } => {
            literal_text(expr)?
        }
        other => {
            return Err(SqlError::syntax("SET takes constants").with_position(other.pos().0));
        }
    })
}
