//! A client's session, which prepares and executes statements one at a time.
//!
//! ```text
//! execute ─┬─ BEGIN, COMMIT, savepoints ──────────▶ control ─▶ txn::OpenTxn
//!          ├─ SET, SHOW, schema changes ──────────▶ utility ─▶ ddl
//!          ├─ DECLARE, FETCH, MOVE ───────────────▶ declare ─▶ cursors
//!          ├─ a plan, in autocommit mode ─────────▶ run_autocommit ─▶ begin, run, commit
//!          └─ a plan in an open transaction ──────▶ run_in_transaction ─▶ log, replay
//! ```

mod access;
mod alter;
mod alter_schedule;
mod api;
mod as_of;
mod audit;
mod audit_state;
mod backup;
mod backup_columns;
mod cancel;
mod constraints;
mod control;
mod copy;
mod create_table;
mod cursor_rows;
mod cursors;
mod ddl;
mod declare;
mod drop_owned;
mod dump;
mod execute;
mod inferred_types;
mod inspect;
mod interruption;
mod jobs;
mod locking_changes;
mod login;
mod materialized_views;
mod modes;
mod nested;
mod open_result;
mod partitioned_tables;
mod plan_cache_mode;
mod plan_run;
mod planning;
mod prepare;
mod ranges;
mod relocate;
mod result_rights;
mod results;
mod retry;
mod run;
mod schedules;
mod schema_txn;
mod settings;
mod statements;
mod table_locks;
mod temporary;
mod timeout;
mod truncate;
mod txn;
mod unpinned_draws;
mod user_types;
mod utility;
mod variable_scope;
mod version;
mod zones;

use std::sync::Arc;
use std::time::Duration;

pub use api::{Effect, ExecResult, Notice, SessionArgs, Severity};
pub use copy::{CopyGuard, CopyIn, CopyLines, CopyOut};
use crdb_kv::AsOf;
use crdb_settings::{DEFAULT_DIALECT, RESULTS_BUFFER_SIZE};
use crdb_sql_catalog::{CatalogData, DEFAULT_DATABASE, Identity, PathSource, Rights, SearchPath};
use crdb_sql_expr::func::version_text;
use crdb_sql_expr::{DUMPED_DIALECT, Env, Vars, backend_pid};
use crdb_sql_plan::physical::{PlanSettings, UnnamedStatement};
use crdb_sql_runtime::activity::{
    CancelFlag, ClientInfo, SessionGuard, StatementGuard, StatementText, WriteFlag, format_id,
};
use crdb_sql_runtime::catalog_cache::Snapshot;
use crdb_sql_runtime::context::SessionInfo;
use crdb_sql_runtime::statement_stats::StatsScope;
use crdb_sqlfront::ast;
use crdb_value::datetime::parse_zone;
use crdb_value::{DateOrder, FormatSettings, Result, SqlError};
pub use declare::PortalRows;
use plan_cache_mode::PlanCacheMode;
pub use result_rights::ResultRights;
pub use results::{Execution, RemainingRows};
pub use txn::TransactionStatus;
use txn::{Modes, OpenTxn};

use crate::node::SqlNode;
use crate::tables::CatalogNames;

/// A client's session.
pub struct Session {
    services: Arc<SqlNode>,
    info: SessionInfo,
    /// The session's entry in the node's registry.
    registration: SessionGuard,
    /// The destination of the statement statistics, unless the session is internal.
    stats: Option<Arc<StatsScope>>,
    write_flag: WriteFlag,
    /// The locks that its ended transactions are still releasing.
    releases: crdb_kv::PendingReleases,
    /// The variables from which the fields below were last derived.
    applied: Vars,
    /// The session settings that plans depend on.
    plan_settings: Arc<PlanSettings>,
    /// This and the next three timeouts are in milliseconds, with 0 for none.
    statement_timeout: u64,
    idle_timeout: u64,
    idle_in_transaction_timeout: u64,
    transaction_timeout: u64,
    lock_timeout: Duration,
    /// `default_transaction_use_follower_reads`.
    follower_reads: bool,
    plan_cache_mode: PlanCacheMode,
    /// The modes that the variables name. New transactions take [`Self::default_modes`].
    defaults: Modes,
    /// The open multi-statement transaction, if any.
    txn: Option<OpenTxn>,
    /// The variables to restore if the running batch fails; see `variable_scope`.
    vars_before_batch: Option<Vars>,
    cursors: cursors::Cursors,
    /// Changed variables to report with the next result.
    pending_parameters: Vec<(String, String)>,
    pending_notices: Vec<Notice>,
    /// The variables that the client set when it connected. They override the database's defaults.
    client_variables: Vec<String>,
    /// The id and claim token of the job that the running statement waits for.
    running_job: Option<(i64, u64)>,
    client_address: String,
    is_authenticated: bool,
    /// False only if the session has no temporary schema in any database.
    may_have_temporary: bool,
    /// The unnamed statement, if the type of one of its parameters is inferred.
    unnamed: Option<UnnamedStatement>,
    /// Whether the session has ever created a table that a commit empties or drops.
    has_commit_actions: bool,
    /// The catalog version that the session's rights come from.
    rights_catalog: Option<Arc<CatalogData>>,
    audit: audit_state::SessionAudit,
}

impl Session {
    /// Creates a session. The database need not exist until it is used.
    pub fn new(services: Arc<SqlNode>, args: SessionArgs) -> Result<Self> {
        let node = Arc::clone(&services.runtime);
        let mut vars = Vars::default();
        vars.set_fixed("session_authorization", args.user.clone());
        vars.set_fixed("session_user", args.user.clone());
        vars.set_fixed("crdb_version", version_text(&node.env.build_tag));
        vars.set_fixed("max_connections", node.connections_max.to_string());
        let catalog = node.catalog().latest();
        let identity = Identity::new(catalog.as_deref(), &args.user, args.authenticated);
        let who = ClientInfo {
            user: args.user.clone(),
            user_id: if let Identity::Role(id) = identity { id } else { 0 },
            is_internal: args.internal,
            client_address: args.client_address.clone(),
            backend_pid: backend_pid(args.session_id),
        };
        let registration = node.activity.register(who, node.clock.wall_nanos());
        vars.set_fixed("session_id", format_id(registration.id()));
        let database =
            if args.database.is_empty() { DEFAULT_DATABASE.to_owned() } else { args.database };
        vars.set("database", &database)?;
        vars.set("dialect", node.settings.get(DEFAULT_DIALECT).name())?;
        let mut env = Env::new(Arc::clone(&node.env), args.user, args.session_id, vars);
        (env.identity, env.rights) = (identity, Rights::default());
        let mut session = Self {
            info: SessionInfo {
                env,
                node,
                memory: registration.memory(),
                tables: Arc::clone(&services) as _,
                effects: Arc::default(),
            },
            services,
            registration,
            stats: None,
            write_flag: WriteFlag::default(),
            releases: crdb_kv::PendingReleases::default(),
            applied: Vars::default(),
            plan_settings: Arc::default(),
            statement_timeout: 0,
            idle_timeout: 0,
            idle_in_transaction_timeout: 0,
            transaction_timeout: 0,
            lock_timeout: Duration::ZERO,
            follower_reads: false,
            plan_cache_mode: PlanCacheMode::default(),
            defaults: Modes::default(),
            txn: None,
            vars_before_batch: None,
            cursors: cursors::Cursors::default(),
            pending_parameters: Vec::new(),
            pending_notices: Vec::new(),
            client_variables: args
                .settings
                .iter()
                .map(|(name, _)| name.to_ascii_lowercase())
                .collect(),
            running_job: None,
            client_address: args.client_address,
            is_authenticated: args.authenticated,
            may_have_temporary: false,
            unnamed: None,
            has_commit_actions: false,
            rights_catalog: None,
            audit: audit_state::SessionAudit::default(),
        };
        let locks = Arc::downgrade(&session.info.effects.locks);
        let list = move || locks.upgrade().map(|it| it.list()).unwrap_or_default();
        session.registration.set_advisory_locks(list);
        session.apply_variables()?;
        for (name, value) in &args.settings {
            session.set_variable(&name.to_ascii_lowercase(), value)?;
        }
        catalog.into_iter().for_each(|catalog| session.use_rights(catalog));
        // The client gets all values with `parameters`.
        session.pending_parameters.clear();
        // RESET restores the values that the client connected with, which connection pools rely on.
        session.info.env.vars.save_as_reset_values();
        Ok(session)
    }

    /// Refreshes the catalog that resolves the relation names in `regclass` parameters.
    pub async fn refresh_names(&mut self) -> Result<Arc<Snapshot>> {
        self.begin_statement_at(None).await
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
        if name.eq_ignore_ascii_case("dialect") || name == DUMPED_DIALECT {
            self.info.node.check_dialect(value)?;
        }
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
        self.info.env.set_dialect(self.info.env.vars.dialect());
        self.resolve_path();
        let vars = &self.info.env.vars;
        let order = vars.get("datestyle")?.rsplit(", ").next().unwrap_or_default();
        self.info.env.format.date_order = match order {
            "DMY" => DateOrder::Dmy,
            "YMD" => DateOrder::Ymd,
            _ => DateOrder::Mdy,
        };
        self.info.env.format.iso_intervals = vars.get("intervalstyle")? == "iso_8601";
        self.info.env.format.escape_bytes = vars.get("bytea_output")? == "escape";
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
        let (application, env) = (vars.get("application_name")?, &self.info.env);
        self.registration.set_names(application, &env.database);
        let client = self.registration.client();
        if !client.is_internal && self.stats.as_ref().is_none_or(|it| it.database() != env.database)
        {
            let stats = &self.info.node.statement_stats;
            self.stats = Some(stats.scope(&client.user, client.user_id, &env.database));
        }
        self.follower_reads = vars.get("default_transaction_use_follower_reads")? == "on";
        self.plan_cache_mode = PlanCacheMode::of(vars.get("plan_cache_mode")?);
        let settings = PlanSettings {
            dialect: self.info.env.dialect,
            database: self.info.env.database.clone(),
            search_path: Arc::clone(&self.info.env.path),
            runs_as_written: vars.get("enable_optimizer")? == "off",
            zone: zone.to_owned(),
            extra_float_digits: self.info.env.format.extra_float_digits,
            date_order: self.info.env.format.date_order,
            iso_intervals: self.info.env.format.iso_intervals,
            escape_bytes: self.info.env.format.escape_bytes,
        };
        if *self.plan_settings != settings {
            self.plan_settings = Arc::new(settings);
        }
        if !self.applied.has_same_values(&self.info.env.vars) {
            let has_other_role = self.applied.get("role")? != self.info.env.role();
            match self.rights_catalog.clone().filter(|_| has_other_role) {
                Some(catalog) => self.use_rights(catalog),
                None => self.report_superuser(),
            }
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
    /// TIME. Either way the rights come from the current one.
    async fn begin_statement(&mut self) -> Result<Arc<Snapshot>> {
        self.begin_statement_at(self.txn_as_of()).await
    }

    async fn begin_statement_at(&mut self, as_of: Option<AsOf>) -> Result<Arc<Snapshot>> {
        let snapshot = match as_of {
            None => self.info.pin_catalog().await?,
            Some(as_of) => self.info.node.catalog().at(as_of).await?,
        };
        self.use_catalog(&snapshot);
        let is_known = |it: &CatalogData| std::ptr::eq(it, &**snapshot);
        if as_of.is_some() {
            Box::pin(self.refresh_rights()).await?;
        } else if !self.rights_catalog.as_deref().is_some_and(is_known) {
            self.use_rights(snapshot.data());
        }
        Ok(snapshot)
    }

    /// Makes `snapshot` the catalog for evaluating expressions and formatting OIDs.
    fn use_catalog(&mut self, snapshot: &Snapshot) {
        let env = &mut self.info.env;
        if !env.catalog.as_deref().is_some_and(|known| std::ptr::eq(known, &**snapshot)) {
            env.catalog = Some(snapshot.data());
            self.resolve_path();
        }
    }

    /// Resolves the search path anew, after a change of the catalog, the rights or a variable.
    fn resolve_path(&mut self) {
        let env = &mut self.info.env;
        let source = PathSource {
            database: &env.database,
            setting: env.vars.get("search_path").unwrap_or_default(),
            dialect: env.dialect,
            user: env.current_user(),
            rights: &env.rights,
            session: self.registration.id(),
        };
        let path = SearchPath::new(env.catalog.as_deref(), source);
        if *env.path != path {
            env.path = Arc::new(path);
            Arc::make_mut(&mut self.plan_settings).search_path = Arc::clone(&env.path);
        }
        env.format.names = CatalogNames::of(env);
        env.format.enums = env.catalog.clone().map(|it| it as _);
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

    async fn wait_for_offline_table(&self) -> Result<()> {
        let node = &self.info.node;
        node.timer.sleep(node.limits.offline_poll_interval).await;
        self.info.node.catalog().adopt_latest().await?;
        Ok(())
    }

    /// Returns the bytes of results that a transaction buffers so that it can be retried
    /// automatically.
    fn results_buffer(&self) -> usize {
        let setting = self.info.node.settings.get(RESULTS_BUFFER_SIZE);
        usize::try_from(setting.0).unwrap_or(usize::MAX)
    }

    /// Returns the bytes of rows beyond which a result is streamed.
    fn streaming_threshold(&self) -> usize {
        self.results_buffer().min(self.info.node.limits.results_bytes)
    }

    /// Lists a statement as running until the returned guard is dropped.
    fn register_statement(&self, text: StatementText, preparing: bool) -> StatementGuard {
        self.registration.begin_statement(text, self.info.node.clock.wall_nanos(), preparing)
    }

    fn has_written(&self) -> bool {
        let kv = self.txn.as_ref().and_then(|open| open.kv.as_ref());
        kv.is_some_and(crdb_kv::Txn::has_writes)
    }

    /// Takes the notices to send along with an error. They describe what happened before the
    /// failure, such as an automatic commit.
    #[must_use]
    pub fn take_notices(&mut self) -> Vec<Notice> {
        std::mem::take(&mut self.pending_notices)
    }

    /// Rolls back any open transaction, releases the advisory locks and drops the temporary tables.
    /// Call it when the client disconnects.
    pub async fn close(&mut self) {
        self.undo_if_terminated().await;
        drop(self.rollback_open().await);
        self.info.effects.locks.unlock_all().await;
        self.drop_temporary().await;
    }

    /// Returns the transaction status to report to the client.
    #[must_use]
    pub fn status(&self) -> TransactionStatus {
        self.txn.as_ref().map_or(TransactionStatus::Idle, OpenTxn::status)
    }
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
