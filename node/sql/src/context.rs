//! The context that a session passes down to the analyzer and the executor.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};

use crdb_settings::{CLUSTER_VERSION, Version};
use crdb_sqlfront::ast::Show;
use crdb_value::{Datum, Result, Row, SqlError, SqlType};
use futures::future::BoxFuture;
use parking_lot::Mutex;

use crate::advisory::AdvisoryLocks;
use crate::catalog::{CatalogData, Object, Rights, Snapshot, VirtualDesc};
use crate::expr::Env;
use crate::memory::SessionMemory;
use crate::named::{CursorList, NamedStatements};
use crate::plan::Column;
use crate::runtime::NodeRuntime;
use crate::schema_txn::SchemaTxn;
use crate::sequences::SessionSequences;

/// The session state that statements can read.
#[derive(Clone)]
pub(crate) struct SessionInfo {
    pub(crate) node: Arc<NodeRuntime>,
    pub(crate) env: Env,
    /// The memory pool from which the session's statements reserve.
    pub(crate) memory: Arc<SessionMemory>,
    pub(crate) tables: Arc<dyn SystemTables>,
    pub(crate) effects: Arc<SessionEffects>,
}

/// The session state that statements change outside their transaction.
#[derive(Default)]
pub(crate) struct SessionEffects {
    pub(crate) sequences: SessionSequences,
    pub(crate) locks: Arc<AdvisoryLocks>,
    /// The schema changes of the open transaction, which owns them.
    pub(crate) schema: Mutex<Weak<SchemaTxn>>,
    /// The running statement's online schema change, once it may have been published.
    pub(crate) published: Mutex<Option<PublishedChange>>,
    /// The full names of the objects that the running schema change has written.
    pub(crate) changed_objects: Mutex<BTreeSet<String>>,
    pub(crate) statements: NamedStatements,
    pub(crate) cursors: CursorList,
    /// Whether the running statement did something that must not be repeated by an automatic retry.
    irreversible: AtomicBool,
}

/// An online schema change that outlasts an interruption of its statement.
pub(crate) enum PublishedChange {
    /// It has taken effect, or any node finishes it.
    Final,
    /// A TRUNCATE has taken `tables` offline in the catalog `version`, and can still be undone.
    Truncation { tables: Vec<u64>, version: u64 },
}

impl SessionEffects {
    /// Records that the statement is about to publish a change that it cannot take back.
    pub(crate) fn mark_published(&self) {
        *self.published.lock() = Some(PublishedChange::Final);
    }

    /// Adds a table to the audit record of the running schema change.
    pub(crate) fn note_table(&self, catalog: &CatalogData, id: u64) {
        self.changed_objects.lock().extend(catalog.full_object_name(Object::Relation(id)));
    }

    pub(crate) fn mark_irreversible(&self) {
        self.irreversible.store(true, Ordering::Relaxed);
    }

    /// Whether the running statement can be repeated.
    pub(crate) fn is_repeatable(&self) -> bool {
        !self.irreversible.load(Ordering::Relaxed)
    }

    /// Starts a statement. `continues` says that earlier statements may still be replayed.
    pub(crate) fn begin_statement(&self, continues: bool) {
        self.irreversible.store(false, Ordering::Relaxed);
        self.sequences.begin_statement(continues);
    }
}

impl SessionInfo {
    /// Returns the variable `lock_timeout`, which is zero for none.
    pub(crate) fn lock_timeout(&self) -> Result<std::time::Duration> {
        self.env.vars.milliseconds("lock_timeout").map(std::time::Duration::from_millis)
    }

    /// Returns the schema changes of the open transaction, if it has any.
    pub(crate) fn schema_txn(&self) -> Option<Arc<SchemaTxn>> {
        self.effects.schema.lock().upgrade()
    }

    /// Whether scans send programs to the replicas, and read several ranges at a time.
    pub(crate) fn pushes_down(&self) -> bool {
        self.node.settings.get(CLUSTER_VERSION) >= Version::SCALE
            && self.env.vars.get("enable_scan_pushdown") == Ok("on")
    }

    /// Returns the rights of the current user at the catalog version that a statement changes.
    pub(crate) fn rights_at(&self, snapshot: &Snapshot) -> Rights {
        self.env.rights_at(&snapshot.data())
    }

    /// Pins the current catalog as this session sees it.
    pub(crate) async fn pin_catalog(&self) -> Result<Arc<Snapshot>> {
        match self.schema_txn() {
            Some(txn) => Box::pin(txn.pin()).await,
            None => self.node.catalog().pin().await,
        }
    }

    /// Creates the state for a job, which has no session and reads no virtual table.
    pub(crate) fn of_job(node: &Arc<NodeRuntime>, catalog: Arc<CatalogData>) -> Self {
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
pub(crate) type FetchedRows<'a> = BoxFuture<'a, Result<Vec<Row>>>;

/// The values of a virtual table's key column that a query can use. Rows with other values may be
/// left out.
#[derive(Debug)]
pub(crate) struct KeyValues {
    pub(crate) column: usize,
    pub(crate) values: Vec<Datum>,
}

/// The names and columns of virtual tables and SHOW.
pub(crate) trait SystemSchema: Send + Sync {
    /// Finds a virtual table.
    fn find(&self, database: &str, schema: Option<&str>, name: &str) -> Option<VirtualDesc>;

    /// Returns the columns of a SHOW.
    fn show_columns(&self, show: &Show) -> Result<Vec<Column>>;
}

/// The rows of virtual tables and SHOW. They come from all services, so the session passes them
/// down.
pub(crate) trait SystemTables: SystemSchema {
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
    fn find(&self, _: &str, _: Option<&str>, _: &str) -> Option<VirtualDesc> {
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

/// The parameters of the running statement, for expressions that are analyzed only when it runs.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Params<'a> {
    pub(crate) types: &'a [SqlType],
    pub(crate) values: &'a [Datum],
}
