//! A client's session: prepares and executes statements one after the other.
//!
//! ```text
//! execute ─┬─ BEGIN, COMMIT, savepoints ──────────▶ control ─▶ txn::Open
//!          ├─ SET, SHOW, schema changes ──────────▶ utility
//!          ├─ a plan, alone in its transaction ───▶ run_alone ─▶ begin, run, commit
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
mod time;
mod txn;
mod utility;
mod version;
mod zones;

use std::sync::Arc;
use std::time::Duration;

pub use api::{Effect, ExecResult, Notice, SessionArgs, Severity};
pub use copy::{CopyIn, CopyLines, CopyListed, CopyOut};
use crdb_kv::AsOf;
use crdb_settings::RESULTS_BUFFER_SIZE;
use crdb_sqlfront::ast;
use crdb_sqlfront::ast::Statement;
use crdb_value::datetime::parse_zone;
use crdb_value::{DateOrder, Datum, FormatSettings, Result, SqlError, SqlState};
pub use results::{Answer, Rest};
pub use txn::TransactionStatus;
use txn::{Modes, Open};

use crate::activity::{Busy, CancelFlag, Seat, Text, Who, WriteFlag, shown_id};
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
    /// Where others see what it does.
    seat: Seat,
    write_flag: WriteFlag,
    /// The variables that all below follows.
    applied: Vars,
    /// What of the session its plans depend on.
    plan_settings: Arc<PlanSettings>,
    /// `statement_timeout` and `idle_session_timeout` in milliseconds, 0 for none.
    statement_timeout: u64,
    idle_timeout: u64,
    idle_in_transaction_timeout: u64,
    transaction_timeout: u64,
    lock_timeout: Duration,
    /// `default_transaction_use_follower_reads`.
    follower_reads: bool,
    /// How transactions behave that say nothing of it.
    defaults: Modes,
    /// The transaction of several statements that is open.
    txn: Option<Open>,
    /// What the client is to be told with the next answer.
    untold: Vec<(String, String)>,
    untold_notices: Vec<Notice>,
}

impl Session {
    /// A session for a client. The database need not exist until it is used.
    pub fn new(node: Arc<SqlNode>, args: SessionArgs) -> Result<Self> {
        let mut vars = Vars::default();
        vars.set_fixed("session_authorization", args.user.clone());
        vars.set_fixed("session_user", args.user.clone());
        vars.set_fixed("crdb_version", version_text(&node.env.build_tag));
        let who = Who {
            user: args.user.clone(),
            client_address: args.client_address,
            backend_pid: backend_pid(args.session_id),
        };
        let seat = node.activity.register(who, node.clock.wall_nanos());
        vars.set_fixed("session_id", shown_id(seat.id()));
        let database =
            if args.database.is_empty() { DEFAULT_DATABASE.to_owned() } else { args.database };
        vars.set("database", &database)?;
        let mut session = Self {
            info: SessionInfo {
                env: Env::new(Arc::clone(&node.env), args.user, args.session_id, vars),
                node,
                memory: seat.memory(),
                tables: &SYSTEM_TABLES,
            },
            seat,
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
            untold: Vec::new(),
            untold_notices: Vec::new(),
        };
        session.apply_variables()?;
        for (name, value) in &args.settings {
            session.set_variable(&name.to_ascii_lowercase(), value)?;
        }
        // RESET goes back to what the client asked for when it connected; pools rely on that.
        session.info.env.vars.keep_as_initial();
        Ok(session)
    }

    /// Fails with 3D000 when the session's database does not exist. Worth asking once, before the
    /// client is told that it is connected.
    pub async fn check_database(&mut self) -> Result<()> {
        let snapshot = self.learn_names().await?;
        match snapshot.database(&self.info.env.database) {
            Some(_) => Ok(()),
            None => Err(SqlError::new(
                SqlState::INVALID_CATALOG_NAME,
                format!("database \"{}\" does not exist", self.info.env.database),
            )),
        }
    }

    /// Learns the names of relations as they are now, which parameters of the type `regclass` are
    /// read by.
    pub async fn learn_names(&mut self) -> Result<Arc<Snapshot>> {
        let snapshot = self.info.node.catalog().pin().await?;
        self.use_catalog(&snapshot);
        Ok(snapshot)
    }

    /// The settings a client is told when it connects, as ParameterStatus messages.
    #[must_use]
    pub fn parameters(&self) -> Vec<(String, String)> {
        self.info.env.vars.reported()
    }

    /// What text forms of values depend on.
    #[must_use]
    pub fn format_settings(&self) -> &FormatSettings {
        &self.info.env.format
    }

    /// Whether a write of this session is on its way: then a statement should not be dropped, or it
    /// is unknown whether it took effect.
    #[must_use]
    pub fn write_flag(&self) -> WriteFlag {
        self.write_flag.clone()
    }

    /// What stops the session's statements, or the session. The task that runs it watches the flag.
    #[must_use]
    pub fn cancel_flag(&self) -> CancelFlag {
        self.seat.cancel_flag()
    }

    /// The database.
    #[must_use]
    pub fn database(&self) -> &str {
        &self.info.env.database
    }

    /// `idle_session_timeout`; none when it is off.
    #[must_use]
    pub fn idle_timeout(&self) -> Option<Duration> {
        (self.idle_timeout > 0).then(|| Duration::from_millis(self.idle_timeout))
    }

    /// `idle_in_transaction_session_timeout`; none when it is off or no transaction is open.
    #[must_use]
    pub fn idle_in_transaction_timeout(&self) -> Option<Duration> {
        let timeout = self.idle_in_transaction_timeout;
        let counts = timeout > 0 && self.status() != TransactionStatus::Idle;
        counts.then(|| Duration::from_millis(timeout))
    }

    fn set_variable(&mut self, name: &str, value: &str) -> Result<Option<(String, String)>> {
        let told = self.info.env.vars.set(name, value)?;
        self.apply_variables()?;
        Ok(told)
    }

    /// The same after variables went back to values that were valid before.
    fn follow_variables(&mut self) {
        if self.apply_variables().is_err() {
            self.plan_settings = Arc::default();
        }
    }

    /// Makes what statements read follow the variables and the database.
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
        self.seat.name(vars.get("application_name")?, &self.info.env.database);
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
            // What ran before might say something else if it ran again.
            if let Some(open) = &mut self.txn {
                open.seal();
            }
        }
        self.show_transaction();
        Ok(())
    }

    /// Pins the catalog, as it is or as it was when the open transaction reads.
    async fn begin_statement(&mut self) -> Result<Arc<Snapshot>> {
        self.begin_statement_at(self.txn_as_of()).await
    }

    async fn begin_statement_at(&mut self, as_of: Option<AsOf>) -> Result<Arc<Snapshot>> {
        let catalog = self.info.node.catalog();
        let snapshot = match as_of {
            None => {
                let newest = catalog.pin().await?;
                self.txn.as_ref().and_then(|open| open.awaited_pin(&newest)).unwrap_or(newest)
            }
            Some(as_of) => catalog.at(as_of).await?,
        };
        self.use_catalog(&snapshot);
        Ok(snapshot)
    }

    /// Makes `snapshot` the catalog that expressions and the text forms of object ids go by.
    fn use_catalog(&mut self, snapshot: &Snapshot) {
        let env = &mut self.info.env;
        if !env.catalog.as_deref().is_some_and(|known| std::ptr::eq(known, &**snapshot)) {
            env.catalog = Some(snapshot.data());
            env.format.names = CatalogNames::of(env);
        }
    }

    /// Sets the time of the statement, and that of its transaction unless it began before.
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
        node.timer.sleep(node.limits.offline_pause).await;
        self.info.node.catalog().adopt_latest().await?;
        Ok(())
    }

    /// Runs a statement, and holds its result whole. `last` says that the implicit transaction, of
    /// which it is the only or the last statement, commits with it; otherwise [`Self::finish`]
    /// commits later. It means nothing after BEGIN.
    ///
    /// Dropping the future stops it; see [`Self::write_flag`] before doing so, and call
    /// [`Self::fail`] after.
    pub async fn execute(
        &mut self,
        prepared: &Arc<Prepared>,
        params: &[Datum],
        cancel: &CancelFlag,
        last: bool,
    ) -> Result<ExecResult> {
        self.answer_within(prepared, params, cancel, last, usize::MAX).await?.whole()
    }

    /// The same for a client, which gets the first rows of a large result while the others are
    /// still to be read. [`Self::finish`] commits behind them, whatever `last` says.
    pub async fn answer(
        &mut self,
        prepared: &Arc<Prepared>,
        params: &[Datum],
        cancel: &CancelFlag,
        last: bool,
    ) -> Result<Answer> {
        let buffer = self.results_buffer().min(self.info.node.limits.results_bytes);
        self.answer_within(prepared, params, cancel, last, buffer).await
    }

    /// Bytes of results that a transaction keeps, so that it can run again unseen after it lost a
    /// race.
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
    ) -> Result<Answer> {
        let listed = self.listed(text_of(prepared), false);
        // Whatever has timed out can be rolled back.
        let limit = match &prepared.parsed.statement {
            Statement::Rollback { .. } => None,
            _ => self.time_limit(),
        };
        let waiting = self.waiting(listed, limit);
        self.info.env.changes.lock().clear();
        let answer = match limit.map(|limit| self.start(limit)) {
            None => self.run(prepared, params, cancel, last, buffer).await,
            Some(limit) => {
                let run = Box::pin(self.run(prepared, params, cancel, last, buffer));
                limit.bound(cancel, run).await
            }
        };
        let answer = match answer {
            Ok(answer) => self.take_changes().await.map(|told| (answer, told)),
            Err(error) => Err(error),
        };
        self.show_transaction();
        match answer {
            Ok((mut answer, told)) => {
                let (Answer::Whole(result) | Answer::Begun(result, _)) = &mut answer;
                result.parameters.extend(told);
                // What went before comes first.
                result.parameters.splice(0..0, self.untold.drain(..));
                result.notices.splice(0..0, self.untold_notices.drain(..));
                if let Answer::Begun(_, rest) = &mut answer {
                    rest.go_on(waiting);
                }
                Ok(answer)
            }
            Err(error) => {
                self.fail().await;
                Err(error)
            }
        }
    }

    /// Lets others see a statement until what is returned is dropped.
    fn listed(&self, text: Text, preparing: bool) -> Busy {
        self.seat.begin(text, self.info.node.clock.wall_nanos(), preparing)
    }

    async fn run(
        &mut self,
        prepared: &Arc<Prepared>,
        params: &[Datum],
        cancel: &CancelFlag,
        last: bool,
        buffer: usize,
    ) -> Result<Answer> {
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
            return done.map(Answer::Whole);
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
    ) -> Result<Answer> {
        let mut as_of = self.statement_as_of(&prepared.parsed.statement).await?;
        if as_of.is_none()
            && self.txn.is_none()
            && matches!(&prepared.plan().statement, StatementPlan::Query(query) if !query.locks)
        {
            as_of = self.follower_read().filter(|_| last);
        }
        if self.txn.is_none() {
            if last {
                return Box::pin(self.run_alone(prepared, params, cancel, as_of, buffer)).await;
            }
            self.open(self.defaults, false);
        }
        self.set_as_of(as_of)?;
        // What the implicit transaction has written is committed before the client sees the last
        // rows.
        let commits = last && self.is_unfinished();
        let buffer = if commits && self.has_written() { usize::MAX } else { buffer };
        let ran = Box::pin(self.run_in_transaction(prepared, params, cancel, buffer)).await?;
        match ran {
            Answer::Whole(mut result) if commits => {
                result.committed = self.has_written();
                self.commit(cancel).await?;
                Ok(Answer::Whole(result))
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

    /// Commits what the statements of an implicit transaction did. To be called where it ends: at
    /// the end of a string of statements, or at a Sync.
    pub async fn finish(&mut self, cancel: &CancelFlag) -> Result<()> {
        if !self.is_unfinished() {
            return Ok(());
        }
        // What only read ends at once, and is no news.
        let _listed = self.has_written().then(|| self.listed(Text::Fixed("COMMIT"), false));
        let committed = match self.time_limit().map(|limit| self.start(limit)) {
            None => self.commit(cancel).await,
            Some(limit) => limit.bound(cancel, Box::pin(self.commit(cancel))).await,
        };
        match committed {
            Ok(mut told) => {
                self.untold.append(&mut told);
                Ok(())
            }
            Err(error) => {
                self.fail().await;
                Err(error)
            }
        }
    }

    /// Tells the session that a statement failed, wherever: a transaction that was begun with BEGIN
    /// has failed with it, and an implicit one is rolled back.
    pub async fn fail(&mut self) {
        let Some(open) = &mut self.txn else { return };
        if open.released {
            // It is committed, whatever is asked of it now.
            return;
        }
        if open.explicit && !open.ends {
            open.failed = true;
            open.results.close();
            // Nothing can make it go on: its locks need not wait for ROLLBACK.
            if open.savepoints.is_empty() {
                open.restart().await;
            }
        } else {
            let mut told = self.abandon().await;
            self.untold.append(&mut told);
        }
        self.show_transaction();
    }

    /// Takes what the client is to be told beside an error: what happened before the statement
    /// failed, such as that a transaction was committed.
    #[must_use]
    pub fn take_notices(&mut self) -> Vec<Notice> {
        std::mem::take(&mut self.untold_notices)
    }

    /// Rolls back what is open. To be called when the client has left.
    pub async fn close(&mut self) {
        drop(self.abandon().await);
    }

    /// Whether the session is in a transaction.
    #[must_use]
    pub fn status(&self) -> TransactionStatus {
        self.txn.as_ref().map_or(TransactionStatus::Idle, Open::status)
    }
}

/// What others see of a statement while it runs.
fn text_of(prepared: &Prepared) -> Text {
    prepared.sent.clone().map_or_else(|| Text::Parsed(Arc::clone(&prepared.parsed)), Text::Made)
}

/// Takes a literal out of the value of a SET.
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
