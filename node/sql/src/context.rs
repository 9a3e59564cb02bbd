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
use crate::node::SqlNode;
use crate::plan::Column;
use crate::schema_txn::SchemaTxn;
use crate::sequences::SessionSequences;

/// The session state that statements can read.
#[derive(Clone)]
pub(crate) struct SessionInfo {
    pub(crate) node: Arc<SqlNode>,
    pub(crate) env: Env,
    /// The memory pool from which the session's statements reserve.
    pub(crate) memory: Arc<SessionMemory>,
    pub(crate) tables: &'static SystemTables,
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
    pub(crate) fn of_job(node: &Arc<SqlNode>, catalog: Arc<CatalogData>) -> Self {
        fn unavailable() -> SqlError {
            SqlError::internal("a job read a virtual table")
        }
        static NO_TABLES: SystemTables = SystemTables {
            find: |_, _, _| None,
            rows: |_, _, _| Box::pin(async { Err(unavailable()) }),
            show_columns: |_| Err(unavailable()),
            show_rows: |_, _, _| Box::pin(async { Err(unavailable()) }),
        };
        let mut env = node.neutral_env.clone();
        env.format.enums = Some(Arc::clone(&catalog) as _);
        env.catalog = Some(catalog);
        env.statement_micros = i64::try_from(node.clock.wall_nanos() / 1000).unwrap_or(i64::MAX);
        env.format.now_micros = env.statement_micros;
        Self {
            node: Arc::clone(node),
            env,
            memory: node.background_memory(),
            tables: &NO_TABLES,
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

/// Callbacks for virtual tables and SHOW. Computing their rows needs the analyzer, so they live in
/// a higher layer and the session passes them down.
pub(crate) struct SystemTables {
    /// Finds a virtual table by database, schema and name.
    pub(crate) find: fn(&str, Option<&str>, &str) -> Option<VirtualDesc>,
    pub(crate) rows:
        for<'a> fn(&'a SessionInfo, &'a VirtualDesc, &'a [KeyValues]) -> FetchedRows<'a>,
    pub(crate) show_columns: fn(&Show) -> Result<Vec<Column>>,
    pub(crate) show_rows: for<'a> fn(&'a SessionInfo, &'a Show, Params<'a>) -> FetchedRows<'a>,
}

/// The parameters of the running statement, for expressions that are analyzed only when it runs.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Params<'a> {
    pub(crate) types: &'a [SqlType],
    pub(crate) values: &'a [Datum],
}
