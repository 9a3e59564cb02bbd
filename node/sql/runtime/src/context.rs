//! The context that a session passes down to the analyzer and the executor.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};

use crdb_settings::{CLUSTER_VERSION, Dialect, Version};
use crdb_sql_catalog::{CatalogData, Object, Rights, VirtualDesc};
use crdb_sql_expr::Env;
use crdb_sql_plan::analyze::{AnalysisContext, Params, SystemSchema};
use crdb_sql_plan::interrupt::Interrupt;
use crdb_sql_plan::named::{CursorList, NamedStatements};
use crdb_sql_plan::physical::Column;
use crdb_sqlfront::ast::Show;
use crdb_value::{Datum, Result, Row, SqlError};
use futures::future::BoxFuture;
use parking_lot::Mutex;

use crate::advisory::AdvisoryLocks;
use crate::catalog_cache::Snapshot;
use crate::memory::SessionMemory;
use crate::node::NodeRuntime;
use crate::schema_txn::SchemaTxn;
use crate::sequences::SessionSequences;
use crate::stale_tables::StaleTables;
use crate::usage::{SessionUsage, UsageCounter, UsageKey};

/// The session state that statements can read.
#[derive(Clone)]
pub struct SessionInfo {
    pub node: Arc<NodeRuntime>,
    pub env: Env,
    /// The memory pool from which the session's statements reserve.
    pub memory: Arc<SessionMemory>,
    pub tables: Arc<dyn SystemTables>,
    pub effects: Arc<SessionEffects>,
}

/// The session state that statements change outside their transaction.
#[derive(Default)]
pub struct SessionEffects {
    pub sequences: SessionSequences,
    pub locks: Arc<AdvisoryLocks>,
    /// The schema changes of the open transaction, which owns them.
    pub schema: Mutex<Weak<SchemaTxn>>,
    /// The running statement's online schema change, once it may have been published.
    pub published: Mutex<Option<PublishedChange>>,
    /// The full names of the objects that the running schema change has written.
    pub changed_objects: Mutex<BTreeSet<String>>,
    /// The tables that the transaction has written or left to be analyzed. The node learns of
    /// them at its end, because an earlier refresh would not see its rows.
    pub stale_tables: StaleTables,
    /// The scans and written rows of the transaction.
    pub usage: SessionUsage,
    pub statements: NamedStatements,
    pub cursors: CursorList,
    /// Whether the running statement did something that must not be repeated by an automatic retry.
    irreversible: AtomicBool,
}

/// An online schema change that outlasts an interruption of its statement.
pub enum PublishedChange {
    /// It has taken effect, or any node finishes it.
    Final,
    /// A TRUNCATE has taken `tables` offline in the catalog `version`, and can still be undone.
    Truncation { tables: Vec<u64>, version: u64 },
}

impl SessionEffects {
    /// Records that the statement is about to publish a change that it cannot take back.
    pub fn mark_published(&self) {
        *self.published.lock() = Some(PublishedChange::Final);
    }

    /// Adds a table to the audit record of the running schema change.
    pub fn note_table(&self, catalog: &CatalogData, id: u64) {
        self.changed_objects.lock().extend(catalog.full_object_name(Object::Relation(id)));
    }

    pub fn mark_irreversible(&self) {
        self.irreversible.store(true, Ordering::Relaxed);
    }

    /// Whether the running statement can be repeated.
    pub fn is_repeatable(&self) -> bool {
        !self.irreversible.load(Ordering::Relaxed)
    }

    /// Starts a statement. `continues` says that earlier statements may still be replayed.
    pub fn begin_statement(&self, continues: bool) {
        self.irreversible.store(false, Ordering::Relaxed);
        self.sequences.begin_statement(continues);
    }
}

impl SessionInfo {
    /// Passes the stale tables and the usage of a transaction that has ended on to the node.
    pub fn report_transaction(&self, has_committed: bool) {
        for (table, mut staleness) in self.effects.stale_tables.take() {
            staleness.changed_rows *= u64::from(has_committed);
            self.node.stale_tables.add(table, staleness);
        }
        let counter = if has_committed { UsageCounter::Commits } else { UsageCounter::Rollbacks };
        if let Some(database) =
            self.env.catalog.as_ref().and_then(|it| it.database(&self.env.database))
        {
            self.effects.usage.add(UsageKey::new(counter, database.id), 1);
        }
        if self.node.usage.absorb(&self.effects.usage)
            && let Some(catalog) = self.node.catalog().latest()
        {
            self.node.usage.prune(|key| match catalog.table_by_id(key.object) {
                Some(table) => {
                    key.index == 0 || table.elements.visible_indexes().any(|it| it.oid == key.index)
                }
                None => catalog.database_by_id(key.object).is_some(),
            });
        }
    }

    /// Returns the part of this state that the analyzer reads.
    pub fn analysis(&self) -> AnalysisContext<'_> {
        AnalysisContext {
            env: &self.env,
            neutral_env: &self.node.neutral_env,
            limits: &self.node.limits,
            settings: &self.node.settings,
            tables: &*self.tables,
            statements: &self.effects.statements,
            stores: &*self.node.stores,
            interrupt: Interrupt::never(),
        }
    }

    /// Returns the variable `lock_timeout`, which is zero for none.
    pub fn lock_timeout(&self) -> Result<std::time::Duration> {
        self.env.vars.milliseconds("lock_timeout").map(std::time::Duration::from_millis)
    }

    /// Returns the schema changes of the open transaction, if it has any.
    pub fn schema_txn(&self) -> Option<Arc<SchemaTxn>> {
        self.effects.schema.lock().upgrade()
    }

    /// Whether scans send programs to the replicas, and read several ranges at a time.
    pub fn pushes_down(&self) -> bool {
        self.node.settings.get(CLUSTER_VERSION) >= Version::SCALE
            && self.env.vars.get("enable_scan_pushdown") == Ok("on")
    }

    /// Returns the rights of the current user at the catalog version that a statement changes.
    pub fn rights_at(&self, snapshot: &Snapshot) -> Rights {
        self.env.rights_at(&snapshot.data())
    }

    /// Pins the current catalog as this session sees it.
    pub async fn pin_catalog(&self) -> Result<Arc<Snapshot>> {
        match self.schema_txn() {
            Some(txn) => Box::pin(txn.pin()).await,
            None => self.node.catalog().pin().await,
        }
    }

    /// Creates the state for a job, which has no session and reads no virtual table.
    pub fn of_job(node: &Arc<NodeRuntime>, catalog: Arc<CatalogData>) -> Self {
        let mut env = node.neutral_env.clone();
        env.format.enums = Some(Arc::clone(&catalog) as _);
        env.catalog = Some(catalog);
        env.statement_micros = i64::try_from(node.clock.wall_nanos() / 1000).unwrap_or(i64::MAX);
        env.format.now_micros = env.statement_micros;
        Self {
            node: Arc::clone(node),
            env,
            memory: node.background_memory(),
            tables: Arc::new(NoTables),
            effects: Arc::default(),
        }
    }
}

/// A future of rows that may have to be fetched from ranges or other nodes.
pub type FetchedRows<'a> = BoxFuture<'a, Result<Vec<Row>>>;

/// The values of a virtual table's key column that a query can use. Rows with other values may be
/// left out.
#[derive(Debug)]
pub struct KeyValues {
    pub column: usize,
    pub values: Vec<Datum>,
}

/// The rows of virtual tables and SHOW. They come from all services, so the session passes them
/// down.
pub trait SystemTables: SystemSchema {
    /// Computes the rows of a virtual table.
    fn rows<'a>(
        &'a self,
        info: &'a SessionInfo,
        table: &'a VirtualDesc,
        keys: &'a [KeyValues],
    ) -> FetchedRows<'a>;

    /// Computes the rows of a SHOW.
    fn show_rows<'a>(
        &'a self,
        info: &'a SessionInfo,
        show: &'a Show,
        params: Params<'a>,
    ) -> FetchedRows<'a>;
}

/// The virtual tables of a job, which has none.
struct NoTables;

fn no_tables<T>() -> Result<T> {
    Err(SqlError::internal("a job read a virtual table"))
}

impl SystemSchema for NoTables {
    fn find(&self, _: Dialect, _: &str, _: Option<&str>, _: &str) -> Option<VirtualDesc> {
        None
    }

    fn show_columns(&self, _: &Show) -> Result<Vec<Column>> {
        no_tables()
    }
}

impl SystemTables for NoTables {
    fn rows(&self, _: &SessionInfo, _: &VirtualDesc, _: &[KeyValues]) -> FetchedRows<'_> {
        Box::pin(async { no_tables() })
    }

    fn show_rows(&self, _: &SessionInfo, _: &Show, _: Params<'_>) -> FetchedRows<'_> {
        Box::pin(async { no_tables() })
    }
}
