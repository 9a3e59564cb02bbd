//! Prepared statements, and the description of their result columns.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use crdb_settings::Dialect;
use crdb_sql_catalog::{CatalogData, DescState, PlanNeeds, SearchPath, TableUse};
use crdb_sqlfront::Parsed;
use crdb_value::{DateOrder, SqlType, TypeSpec};
use parking_lot::Mutex;

use super::StatementPlan;
use super::derivation::Derivation;

/// A column of a result.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Column {
    /// The column's name.
    pub name: String,
    /// The column's type.
    pub ty: SqlType,
    /// Type modifier, -1 for none.
    pub typmod: i32,
    /// See [`TypeSpec::domain`]. Clients are told the base type.
    pub domain: u32,
    /// The OID of the table that the column comes from, or 0.
    pub table_oid: u32,
    /// The column's number in that table, or 0.
    pub attribute: i16,
    /// The collation of its expression.
    pub collation: Derivation,
}

impl Column {
    /// Creates a column that does not come from a table.
    pub fn new(name: impl Into<String>, ty: SqlType) -> Self {
        Self::of(name, TypeSpec::plain(ty))
    }

    /// Like [`Self::new`], with a modifier and a domain.
    pub fn of(name: impl Into<String>, TypeSpec { ty, typmod, domain }: TypeSpec) -> Self {
        Self {
            name: name.into(),
            ty,
            typmod,
            domain,
            table_oid: 0,
            attribute: 0,
            collation: Derivation::Default,
        }
    }

    /// Returns the type with its modifier and its domain.
    pub fn spec(&self) -> TypeSpec {
        TypeSpec { ty: self.ty, typmod: self.typmod, domain: self.domain }
    }
}

/// The session settings on which analysis depends.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct PlanSettings {
    pub database: String,
    pub search_path: Arc<SearchPath>,
    pub dialect: Dialect,
    /// Whether `enable_optimizer` is off.
    pub runs_as_written: bool,
    /// Constants are folded during analysis, and some text forms depend on this and the next
    /// fields.
    pub zone: String,
    pub extra_float_digits: i32,
    pub date_order: DateOrder,
    pub iso_intervals: bool,
    pub escape_bytes: bool,
}

/// A plan, with the catalog version and settings for which it is valid.
#[derive(Clone, Debug)]
pub struct CachedPlan {
    /// The catalog version.
    pub version: u64,
    pub settings: Arc<PlanSettings>,
    pub statement: StatementPlan,
    pub tables: PlanTables,
    pub parameters: ParameterUse,
    /// The bytes that planning has left allocated.
    pub bytes: usize,
}

/// The influence of the parameters' values on the best plan of a statement.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum ParameterUse {
    /// None, or too little to pay for planning again.
    #[default]
    Negligible,
    /// Some values may have a much cheaper plan.
    Decisive,
}

/// The tables that a plan uses, and the privileges that it needs.
#[derive(Clone, Debug, Default)]
pub struct PlanTables {
    /// Whether one of them has an audit setting in the plan's catalog.
    pub is_audited: bool,
    /// The uses, sorted.
    pub uses: Arc<[TableUse]>,
    /// The needs. Sessions share plans, so each execution checks them.
    pub needs: PlanNeeds,
    /// The newest catalog version that changed one of the tables.
    pub modified: u64,
    /// For each table that is offline, the catalog version that took it offline.
    pub offline: Vec<u64>,
    /// The ids of the tables that an ALTER TABLE has paused.
    pub paused: Vec<u64>,
    /// The ids of the tables that lack statistics.
    pub unanalyzed: Vec<u64>,
    /// The newest target of a write that is still in the state `Creating`.
    pub creating: Option<u64>,
    /// Whether the statement runs nested ones, whose tables are known only then.
    pub has_nested: bool,
    /// Whether it has NOWAIT or SKIP LOCKED.
    pub has_lock_policy: bool,
    /// The bytes of the large constants that planning has computed.
    pub folded_bytes: usize,
}

impl PlanTables {
    pub fn new(
        catalog: &CatalogData,
        uses: BTreeSet<TableUse>,
        needs: PlanNeeds,
        plan: &StatementPlan,
    ) -> Self {
        let targets = plan.writes().map(|rules| &rules.target.table);
        let target =
            targets.filter(|it| it.state == DescState::Creating).max_by_key(|it| it.modified);
        let tables = || uses.iter().filter_map(|it| catalog.table_by_id(it.table));
        let offline = uses.iter().filter_map(|it| catalog.offline_table_of(it.table));
        let needed = needs.relations().filter_map(|(id, _)| catalog.table_by_id(id));
        let is_audited = tables().chain(needed).any(|table| table.acl.audited.is_some());
        Self {
            is_audited,
            modified: tables().map(|table| table.modified).max().unwrap_or(0),
            offline: offline.map(|table| table.modified).collect(),
            paused: tables().filter(|table| table.is_paused()).map(|table| table.id).collect(),
            unanalyzed: tables().filter(|it| it.lacks_statistics()).map(|it| it.id).collect(),
            creating: target.map(|table| table.id),
            has_nested: false,
            has_lock_policy: false,
            folded_bytes: 0,
            needs,
            uses: uses.into_iter().collect(),
        }
    }
}

/// A statement's text without its constants, under which its statistics are kept.
#[derive(Debug)]
pub struct Fingerprint {
    pub text: String,
    pub hash: u64,
}

/// An analyzed statement, whose parameter types and result columns are known.
#[derive(Debug)]
pub struct Prepared {
    /// The statement.
    pub parsed: Arc<Parsed>,
    /// Types of `$1`, `$2`, ...
    pub param_types: Vec<SqlType>,
    /// Columns of the result; none for a statement that returns no rows.
    pub columns: Option<Arc<[Column]>>,
    /// The newest plan; replaced when the catalog or the session's settings have changed.
    pub plan: Mutex<Arc<CachedPlan>>,
    /// The client's original text, if `parsed` is only its template.
    pub sent: Option<Arc<str>>,
    /// Whether `plan` is of another catalog version than `param_types`.
    pub is_replanned: AtomicBool,
    /// The number of executions that were planned for their parameters.
    pub custom_plans: AtomicU64,
    /// Set by the first execution.
    pub fingerprint: OnceLock<Arc<Fingerprint>>,
}

impl Prepared {
    pub fn plan(&self) -> Arc<CachedPlan> {
        Arc::clone(&self.plan.lock())
    }

    pub fn replace_plan(&self, plan: Arc<CachedPlan>) {
        if plan.version != self.plan().version {
            self.is_replanned.store(true, Ordering::Release);
        }
        let old = std::mem::replace(&mut *self.plan.lock(), plan);
        drop(old);
    }
}

/// The unnamed statement of a connection.
pub struct UnnamedStatement {
    pub prepared: Arc<Prepared>,
    /// The types that the client has given.
    pub param_oids: Vec<u32>,
}
