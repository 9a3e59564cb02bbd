//! Preparing statements: analysis against a catalog version, and the plan cache that skips it for a
//! repeated text while that version is current.

use std::sync::atomic::Ordering;
use std::sync::{Arc, OnceLock};

use crdb_settings::Dialect;
use crdb_sql_plan::analyze::Analyzed;
use crdb_sql_plan::physical::{
    CachedPlan, Column, ParameterUse, PlanTables, Prepared, StatementPlan,
};
use crdb_sql_runtime::activity::StatementText;
use crdb_sql_runtime::catalog_cache::{PRIVATE_VERSION, Snapshot};
use crdb_sql_schema::DeadlockCheck;
use crdb_sqlfront::ast::Statement;
use crdb_sqlfront::{Grammar, Parsed, Template};
use crdb_value::{Datum, Result, Retry, SqlError, SqlState, SqlType};
use parking_lot::Mutex;

use super::inferred_types::has_inferred;
use super::plan_cache_mode::PlanCacheMode;
use super::txn::{OpenTxn, is_retryable};
use super::{CancelFlag, Session, TransactionStatus, backup_columns, control, inspect, ranges};
use crate::tables::show::statement_columns;

/// The version of a plan that does not depend on the catalog.
const ANY_VERSION: u64 = 0;
/// The most bytes of constants that a cached plan has for each byte of its text. More would evict
/// plans that took longer to make.
const CONSTANT_BYTES_PER_TEXT_BYTE: usize = 256;
/// The routine name by which drivers recognize that they have to prepare a statement again.
const REVALIDATE: &str = "RevalidateCachedQuery";

/// Resolves the parameter types that a client has specified.
pub(super) fn given_types(
    snapshot: &Snapshot,
    oids: &[u32],
    dialect: Dialect,
) -> Result<Vec<Option<SqlType>>> {
    let known = |ty: SqlType| if dialect.rules().has_json_type { ty } else { ty.json_as_jsonb() };
    let resolve = |oid: &u32| match oid {
        0 | 705 => Ok(None),
        oid => snapshot.sql_type_by_oid(*oid).map(known).map(Some).ok_or_else(|| {
            SqlError::new(SqlState::UNDEFINED_OBJECT, format!("unknown oid type: {oid}"))
                .with_hint("Send the parameter as text with type 0.")
        }),
    };
    oids.iter().try_for_each(|oid| snapshot.check_parameter_type(*oid))?;
    oids.iter().map(resolve).collect()
}

impl Session {
    /// Parses a client's text in the grammar of the session's dialect.
    pub fn parse(&self, text: &str) -> Result<Vec<Parsed>> {
        let is_postgres = self.info.env.dialect.rules().has_postgres_grammar;
        let grammar = if is_postgres { Grammar::Postgres } else { Grammar::Cockroach };
        Ok(crdb_sqlfront::parse_in(text, grammar)?)
    }

    /// Analyzes a statement. `param_oids` are the types that the client gave for `$1`, `$2` and so
    /// on, where 0 means infer.
    pub async fn prepare(&mut self, parsed: &Arc<Parsed>, param_oids: &[u32]) -> Result<Prepared> {
        let _listed = self.register_statement(StatementText::Parsed(Arc::clone(parsed)), true);
        if self.audit.has_recorded() {
            Box::pin(self.wait_for_audit_log(&self.cancel_flag())).await?;
        }
        let prepared = self.try_prepare(parsed, param_oids).await;
        if let Err(error) = &prepared {
            self.audit_refusal(error);
            self.fail().await;
        }
        prepared
    }

    /// Like [`Self::prepare`], for a client that relies on the types of columns or parameters.
    /// Waits while one of the statement's tables is locked or paused, because they may change.
    pub async fn prepare_described(
        &mut self,
        parsed: &Arc<Parsed>,
        param_oids: &[u32],
    ) -> Result<Prepared> {
        loop {
            let prepared = self.prepare(parsed, param_oids).await?;
            // Only an execution can retry a transaction that gives way in a deadlock.
            let may_wait = (prepared.columns.is_some() || has_inferred(&prepared, param_oids))
                && !self.txn.as_ref().is_some_and(OpenTxn::has_pins)
                && !has_as_of(&parsed.statement)
                && !self.follower_reads
                && self.txn_as_of().is_none();
            let catalog = self.info.env.catalog.as_deref().filter(|_| may_wait);
            let lock = catalog.and_then(|it| self.excluding_lock(it, &prepared.plan().tables.uses));
            let is_paused = may_wait && !prepared.plan().tables.paused.is_empty();
            if lock.is_none() && !is_paused {
                return Ok(prepared);
            }
            let _listed = self.register_statement(StatementText::Parsed(Arc::clone(parsed)), true);
            let (cancel, timeout) =
                (self.cancel_flag(), self.time_limit().map(|it| self.start(it)));
            let wait = Box::pin(async {
                match lock {
                    Some(lock) => self.wait_for_lock(lock, false, &cancel).await,
                    None => self.wait_for_pause(&prepared.plan().tables.paused, &cancel).await,
                }
            });
            let waited = match timeout {
                Some(timeout) => timeout.enforce(&cancel, wait).await,
                None => wait.await,
            };
            if let Err(error) = waited {
                self.fail().await;
                return Err(error);
            }
        }
    }

    pub(super) async fn try_prepare(
        &mut self,
        parsed: &Arc<Parsed>,
        param_oids: &[u32],
    ) -> Result<Prepared> {
        self.check_usable(&parsed.statement)?;
        // A transaction must be able to end even if the catalog cannot be read.
        if control::is_control(&parsed.statement) {
            let plan = CachedPlan {
                version: ANY_VERSION,
                settings: Arc::clone(&self.plan_settings),
                statement: StatementPlan::Utility,
                tables: PlanTables::default(),
                parameters: ParameterUse::Negligible,
                bytes: 0,
            };
            return Ok(Prepared {
                parsed: Arc::clone(parsed),
                param_types: Vec::new(),
                columns: None,
                plan: Mutex::new(Arc::new(plan)),
                sent: None,
                is_replanned: false.into(),
                custom_plans: 0.into(),
                fingerprint: OnceLock::new(),
            });
        }
        let dialect = self.info.env.dialect;
        self.prepare_with(parsed, |snapshot| given_types(snapshot, param_oids, dialect)).await
    }

    /// Analyzes a statement whose first parameters have the `given` types.
    pub(super) async fn prepare_typed(
        &mut self,
        parsed: &Arc<Parsed>,
        given: &[Option<SqlType>],
    ) -> Result<Prepared> {
        self.prepare_with(parsed, |_| Ok(given.to_vec())).await
    }

    async fn prepare_with(
        &mut self,
        parsed: &Arc<Parsed>,
        given: impl Fn(&Snapshot) -> Result<Vec<Option<SqlType>>>,
    ) -> Result<Prepared> {
        self.set_transaction_time(self.txn.as_ref().map(|open| open.micros));
        let as_of = self.prepared_as_of(&parsed.statement).await?;
        let mut check = DeadlockCheck::default();
        loop {
            let snapshot = self.begin_statement_at(as_of).await?;
            match self.analyze(&snapshot, parsed, &given(&snapshot)?) {
                // The parameters of a utility statement take their types from a table's key.
                Err(error) if error.retry == Some(Retry::Offline) => {
                    drop(snapshot);
                    Box::pin(self.wait_after_offline_error(&mut check, &error)).await?;
                }
                prepared => return prepared,
            }
        }
    }

    pub(super) fn analyze(
        &self,
        snapshot: &Snapshot,
        parsed: &Arc<Parsed>,
        given: &[Option<SqlType>],
    ) -> Result<Prepared> {
        let (Analyzed { plan, columns, params, tables, parameters }, bytes) =
            self.plan_statement(snapshot, parsed, given, None)?;
        let columns = match (&parsed.statement, columns) {
            (Statement::Show(show), _) => Some(statement_columns(show, self.info.env.dialect)?),
            (Statement::Backup(statement), _) => backup_columns::columns(statement),
            (Statement::Inspect(_), _) => Some(inspect::columns()),
            (other, None) => ranges::columns(other),
            (_, columns) => columns,
        };
        let most = self.info.node.limits.result_columns;
        if columns.as_ref().is_some_and(|columns| columns.len() > most) {
            let message = format!("results can have at most {most} columns");
            return Err(SqlError::new(SqlState::TOO_MANY_COLUMNS, message));
        }
        let plan = CachedPlan {
            version: snapshot.plan_version(),
            settings: Arc::clone(&self.plan_settings),
            statement: plan,
            tables,
            parameters,
            bytes,
        };
        Ok(Prepared {
            parsed: Arc::clone(parsed),
            param_types: params,
            columns: columns.map(Arc::from).or_else(|| self.named_columns(&parsed.statement)),
            plan: Mutex::new(Arc::new(plan)),
            sent: None,
            is_replanned: false.into(),
            custom_plans: 0.into(),
            fingerprint: OnceLock::new(),
        })
    }

    /// Returns a plan for these values of the parameters, if `plan_cache_mode` or the `generic`
    /// plan asks for one.
    pub(super) fn custom_plan(
        &self,
        snapshot: &Snapshot,
        prepared: &Prepared,
        generic: &CachedPlan,
        values: &[Datum],
    ) -> Result<Option<CachedPlan>> {
        let is_decisive = generic.parameters == ParameterUse::Decisive;
        let is_wanted = match self.plan_cache_mode {
            PlanCacheMode::Auto => is_decisive,
            PlanCacheMode::Custom => true,
            PlanCacheMode::Generic => false,
        };
        if !is_wanted || values.is_empty() {
            return Ok(None);
        }
        prepared.custom_plans.fetch_add(1, Ordering::Relaxed);
        let given: Vec<_> = prepared.param_types.iter().copied().map(Some).collect();
        let (analyzed, bytes) =
            self.plan_statement(snapshot, &prepared.parsed, &given, Some(values))?;
        // The privileges and locks remain those of the generic plan, which cover every value.
        let CachedPlan { version, settings, tables, parameters, statement: _, bytes: _ } = generic;
        let (settings, tables) = (Arc::clone(settings), tables.clone());
        Ok(Some(CachedPlan {
            version: *version,
            settings,
            statement: analyzed.plan,
            tables,
            parameters: *parameters,
            bytes,
        }))
    }

    /// Whether a plan was made for this catalog version and the session's current settings.
    pub(super) fn is_current(&self, version: u64, plan: &CachedPlan) -> bool {
        plan.version == version
            && (Arc::ptr_eq(&plan.settings, &self.plan_settings)
                || plan.settings == self.plan_settings)
    }

    /// Returns the cached statement for a text, which any session of this node may have prepared,
    /// if its plan is still valid.
    #[must_use]
    pub fn cached(&self, text: &str, param_oids: &[u32]) -> Option<Arc<Prepared>> {
        let node = &self.info.node;
        let found = node.plans.get(text, param_oids, &self.plan_settings)?;
        let is_valid = self.is_plan_valid(&found.plan());
        (is_valid && !found.is_replanned.load(Ordering::Acquire)).then_some(found)
    }

    /// Returns the cached statement for a text that differs from an earlier one only in the numbers
    /// of its conditions, with those numbers as its parameters.
    #[must_use]
    pub fn cached_template(&self, text: &str) -> Option<(Arc<Prepared>, Vec<Datum>)> {
        let (template, oids) = self.template(text)?;
        let found = self.cached(&template.text, &oids)?;
        let prepared = Prepared {
            parsed: Arc::clone(&found.parsed),
            param_types: found.param_types.clone(),
            columns: found.columns.clone(),
            plan: Mutex::new(found.plan()),
            sent: Some(text.trim().trim_end_matches(';').trim_end().into()),
            is_replanned: false.into(),
            custom_plans: 0.into(),
            fingerprint: Arc::clone(self.info.node.statement_stats.fingerprint(&found)).into(),
        };
        Some((Arc::new(prepared), template.numbers.into_iter().map(Datum::Int).collect()))
    }

    /// Caches the template of a text that was just prepared. A template that fails to prepare is
    /// skipped, so that every analysis error refers to a text as the client sent it.
    pub async fn cache_template(&mut self, text: &str) {
        let Some((template, oids)) = self.template(text) else { return };
        let parsed = self.parse(&template.text).ok().and_then(|mut all| all.pop());
        let Some(parsed) = parsed.filter(|parsed| !has_as_of(&parsed.statement)) else { return };
        if let Ok(prepared) = self.try_prepare(&Arc::new(parsed), &oids).await
            && !self.plans_by_numbers(&prepared)
        {
            self.cache(&template.text, &oids, &Arc::new(prepared));
        }
    }

    /// Whether the best plan of a statement may depend on its numbers, because the predicate or an
    /// expression of an index has one.
    fn plans_by_numbers(&self, prepared: &Prepared) -> bool {
        let Some(catalog) = &self.info.env.catalog else { return false };
        let plan = prepared.plan();
        let tables = plan.tables.uses.iter().filter_map(|it| catalog.table_by_id(it.table));
        let indexes = tables.flat_map(|table| table.elements.public_indexes());
        let mut texts = indexes
            .flat_map(|index| {
                index.key.iter().map(|part| &part.expression).chain([&index.predicate])
            })
            .flatten();
        texts.any(|text| text.contains(|c: char| c.is_ascii_digit()))
    }

    /// Returns the template of a text and its parameter types, if the text is short enough to
    /// cache.
    fn template(&self, text: &str) -> Option<(Template, Vec<u32>)> {
        let is_short = text.len() <= self.info.node.limits.plan_text_bytes;
        let template = is_short.then(|| Template::of(text))??;
        let has_int4 = self.info.env.dialect.rules().has_postgres_overloads;
        let oids = Vec::from_iter(template.numbers.iter().map(|it| match i32::try_from(*it) {
            Ok(_) if has_int4 => SqlType::Int4.oid(),
            _ => SqlType::Int8.oid(),
        }));
        Some((template, oids))
    }

    /// Whether a plan is valid for the catalog version that a statement would use now.
    fn is_plan_valid(&self, plan: &CachedPlan) -> bool {
        let catalog = self.info.node.catalog();
        let version = match self.txn_as_of().or_else(|| self.follower_read()) {
            _ if plan.version == ANY_VERSION => return true,
            None if self.txn.as_ref().is_some_and(|open| open.schema.is_some()) => None,
            None => Some(catalog.version()),
            Some(as_of) => catalog.version_at(as_of.timestamp),
        };
        // The session's search path holds only for the version in which it was resolved.
        let resolved = self.info.env.catalog.as_ref().map(|it| it.version());
        version == resolved && version.is_some_and(|version| self.is_current(version, plan))
    }

    /// Whether a prepared statement certainly still has the result type that its client was given.
    /// If not, call [`Self::revalidate`].
    #[must_use]
    pub fn is_valid(&self, prepared: &Prepared) -> bool {
        let plan = prepared.plan();
        // A statement with its own AS OF SYSTEM TIME is validated when it runs.
        let has_as_of_clause = has_as_of(&prepared.parsed.statement);
        matches!(plan.statement, StatementPlan::Utility)
            || has_as_of_clause
            || self.status() == TransactionStatus::Failed
            || self.is_plan_valid(&plan)
    }

    /// Plans a statement again after a catalog change. Fails if its result columns have changed.
    pub async fn revalidate(&mut self, prepared: &Prepared, cancel: &CancelFlag) -> Result<()> {
        let _listed = self.register_statement(text_of(prepared), true);
        self.set_transaction_time(self.txn.as_ref().map(|open| open.micros));
        if self.audit.has_recorded() {
            self.wait_for_audit_log(cancel).await?;
        }
        let as_of = self.txn_as_of();
        let planned = self.current_plan(prepared, cancel, as_of).await;
        match planned.and_then(|(snapshot, plan)| self.check_plan(&snapshot, &plan, as_of)) {
            // The execution meets the conflict again, and can retry.
            Err(error) if is_retryable(&error) => Ok(()),
            checked => checked.inspect_err(|error| self.audit_refusal(error)),
        }
    }

    /// Adds a statement to the node's plan cache. It must have just been prepared, and be the only
    /// statement in `text`.
    pub fn cache(&self, text: &str, param_oids: &[u32], prepared: &Arc<Prepared>) {
        // Its timestamp, and so possibly its catalog, differs with each execution.
        if has_as_of(&prepared.parsed.statement) {
            return;
        }
        let plan = prepared.plan();
        if plan.version & PRIVATE_VERSION != 0 {
            return;
        }
        if plan.tables.folded_bytes > text.len() * CONSTANT_BYTES_PER_TEXT_BYTE {
            return;
        }
        // A cache hit would skip the wait of `prepare_described`.
        let mut locks = self.info.env.catalog.iter().flat_map(|it| it.locks());
        if !plan.tables.paused.is_empty()
            || locks.any(|lock| plan.tables.uses.iter().any(|it| lock.excludes(*it)))
        {
            return;
        }
        // Utility statements other than transaction control are rare or quick to parse.
        if !matches!(plan.statement, StatementPlan::Utility) || plan.version == ANY_VERSION {
            self.info.node.plans.insert(text, param_oids, &plan.settings, (prepared, plan.bytes));
        }
    }
}

/// Whether a statement has an AS OF SYSTEM TIME clause.
pub(super) fn has_as_of(statement: &Statement) -> bool {
    matches!(statement, Statement::Query(query) if query.as_of.is_some())
}

/// Whether two results have columns of the same names and types.
pub(super) fn has_same_columns(a: Option<&[Column]>, b: Option<&[Column]>) -> bool {
    match (a, b) {
        (None, None) => true,
        (Some(a), Some(b)) => {
            a.len() == b.len() && a.iter().zip(b).all(|(a, b)| a.ty == b.ty && a.name == b.name)
        }
        _ => false,
    }
}

/// Fails unless `columns` have the names and types that the client was given for a statement.
pub(super) fn check_columns(prepared: &Prepared, columns: Option<&[Column]>) -> Result<()> {
    if has_same_columns(prepared.columns.as_deref(), columns) {
        return Ok(());
    }
    Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, "cached plan must not change result type")
        .with_routine(REVALIDATE))
}

/// Fails if the DELETE of a TRUNCATE would cascade to a table that the TRUNCATE has not checked.
pub(super) fn check_truncated(
    prepared: &Prepared,
    plan: &CachedPlan,
    is_checked: impl Fn(u64) -> bool,
) -> Result<()> {
    let truncates = matches!(&prepared.parsed.statement, Statement::Delete(it) if it.truncates);
    if !truncates || plan.tables.uses.iter().all(|it| !it.writes || is_checked(it.table)) {
        return Ok(());
    }
    Err(changed_keys_error())
}

/// Returns the error for a TRUNCATE that has chosen its tables by outdated foreign keys.
pub(super) fn changed_keys_error() -> SqlError {
    let message = "restart transaction: the foreign keys to a truncated table have changed";
    SqlError::new(SqlState::SERIALIZATION_FAILURE, message)
}

pub(super) fn is_changed_columns(error: &SqlError) -> bool {
    error.fields().routine == Some(REVALIDATE)
}

/// Returns the text under which a running statement is listed.
pub(super) fn text_of(prepared: &Prepared) -> StatementText {
    prepared.sent.clone().map_or_else(
        || StatementText::Parsed(Arc::clone(&prepared.parsed)),
        StatementText::Generated,
    )
}
