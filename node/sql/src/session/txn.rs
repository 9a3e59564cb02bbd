//! The state of a session's open transaction: its modes, its savepoints and its replay log.
//!
//! ```text
//!            BEGIN                         error
//!   idle ───────────▶ open ───────────────────────────▶ failed
//!    ▲  ◀──────────── │  ◀──── ROLLBACK TO SAVEPOINT ── │
//!    │     COMMIT     │                                 │ COMMIT, ROLLBACK
//!    └────────────────┴─────────────────────────────────┘
//! ```
//!
//! Outside BEGIN, the statements of one simple query string, or those up to a Sync in the extended
//! protocol, form an *implicit* transaction. Any error rolls it back, so it is never seen as
//! failed. An *autocommit* statement, the only one in its transaction, needs none of this state: it
//! begins, runs and commits in one call.
//!
//! After a conflict the transaction is retried automatically from its *replay log*. All statements
//! so far run again in a new KV transaction, and each must return exactly its earlier result,
//! because the client may have acted on it. So a retry is possible even after results were sent.
//! The conflict is reported as 40001 if the log grew too large, a session variable changed, a
//! result differs, or the replay was interrupted.
//!
//! Invariants:
//! 1. A transaction pins every table that it used until it ends, and neither reads nor
//!    commits after the deadline of any pin. It therefore cannot commit with a stale catalog.
//! 2. The results that a client saw in a committed transaction are those of the attempt that
//!    committed.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crdb_kv::{AsOf, SavepointId, TxnClient, TxnOptions};
use crdb_proto::kv::{Isolation, TxnPriority};
use crdb_sql_catalog::{CatalogData, SchemaLock, TableUse};
use crdb_sql_exec::DeferredChecks;
use crdb_sql_expr::Vars;
use crdb_sql_plan::physical::Prepared;
use crdb_sql_runtime::activity::TxnInfo;
use crdb_sql_runtime::catalog_cache::{Snapshot, TablePin};
use crdb_sql_runtime::kv::txn_error;
use crdb_sql_runtime::schema_txn::{SchemaTxn, Staged};
use crdb_sql_schema::TxnChanger;
use crdb_value::{Datum, Retry, Row, SqlError, SqlState};

use super::open_result::OpenResults;

/// The savepoint name of CockroachDB's client-side retry protocol.
pub(super) const RESTART_SAVEPOINT: &str = "cockroach_restart";

/// The approximate size of a syntax tree, in bytes per byte of statement text.
const TREE_FACTOR: usize = 16;

/// The transaction status that a session reports to its client.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TransactionStatus {
    /// No explicit transaction is open.
    Idle,
    /// An explicit transaction is open.
    Open,
    /// An explicit transaction has failed and can only be rolled back.
    Failed,
}

/// The modes of a transaction, as set by BEGIN or SET TRANSACTION.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Modes {
    pub(super) isolation: Isolation,
    pub(super) priority: TxnPriority,
    pub(super) read_only: bool,
    pub(super) as_of: Option<AsOf>,
}

impl Modes {
    pub(super) fn isolation_name(self) -> &'static str {
        match self.isolation {
            Isolation::Serializable => "serializable",
            Isolation::ReadCommitted => "read committed",
        }
    }

    pub(super) fn priority_name(self) -> &'static str {
        match self.priority {
            TxnPriority::PriorityNormal => "normal",
            TxnPriority::PriorityLow => "low",
            TxnPriority::PriorityHigh => "high",
        }
    }

    /// Returns the registry's description of a transaction with these modes.
    pub(super) fn info(self, kv: Option<&crdb_kv::Txn>, started_micros: i64) -> TxnInfo {
        TxnInfo {
            id: kv.and_then(|kv| <[u8; 16]>::try_from(&*kv.meta().id).ok()),
            started_micros,
            isolation: self.isolation_name(),
            priority: self.priority_name(),
        }
    }

    /// Returns the options for the KV transaction.
    pub(super) fn options(self, implicit: bool) -> TxnOptions {
        TxnOptions {
            isolation: self.isolation,
            priority: self.priority,
            // The session enforces READ ONLY, which still allows writes to temporary tables.
            read_only: false,
            as_of: self.as_of,
            implicit,
        }
    }
}

/// A named savepoint.
pub(super) struct Savepoint {
    pub(super) name: String,
    /// The KV savepoint, or `None` for the restart savepoint at the start of the transaction.
    pub(super) id: Option<SavepointId>,
    /// The session variables to restore on rollback.
    vars: Vars,
    /// The schema changes and table locks to restore on rollback.
    staged: Option<Arc<Staged>>,
    /// Whether the transaction could write. A later READ ONLY ends with the savepoint.
    was_writable: bool,
    /// Whether a later statement may have written rows.
    precedes_writes: bool,
}

/// An entry of the replay log.
#[derive(Clone)]
pub(super) enum LogStep {
    Statement {
        prepared: Arc<Prepared>,
        params: Box<[Datum]>,
        /// The statement's start time, for `statement_timestamp()`.
        micros: i64,
        /// The result that a replay must reproduce.
        rows: Vec<Row>,
        tag: String,
    },
    Savepoint(String),
    Release(String),
    RollbackTo(String),
}

/// The steps of a transaction so far, for replaying it after a conflict.
#[derive(Clone, Default)]
pub(super) struct ReplayLog {
    pub(super) steps: Vec<LogStep>,
    /// The size of the logged results in bytes.
    bytes: usize,
    /// The size of the logged statements and parameters in bytes.
    statement_bytes: usize,
}

/// The size limits of a replay log.
#[derive(Clone, Copy)]
pub(super) struct LogLimits {
    pub(super) steps: usize,
    /// The maximum bytes of statements and their parameters.
    pub(super) statement_bytes: usize,
    /// The maximum bytes of results.
    pub(super) result_bytes: usize,
}

/// An open multi-statement transaction.
pub(super) struct OpenTxn {
    /// The KV transaction, begun when a statement first needs it.
    pub(super) kv: Option<crdb_kv::Txn>,
    pub(super) modes: Modes,
    /// Whether the transaction began with BEGIN.
    pub(super) explicit: bool,
    pub(super) failed: bool,
    /// Whether its commit or rollback has started, after which it ends whatever the outcome.
    pub(super) ends: bool,
    /// The reason why the transaction must restart, if it must. Only the restart savepoint can
    /// recover it.
    pub(super) doomed: Option<String>,
    /// Whether RELEASE SAVEPOINT cockroach_restart has committed the transaction.
    pub(super) released: bool,
    /// Whether a statement has run, which fixes the modes.
    pub(super) used: bool,
    /// The start time in microseconds since the Unix epoch.
    pub(super) micros: i64,
    /// The pins on the tables that the transaction has used, oldest first.
    pins: Vec<TablePin>,
    /// The uses that `pins` cover.
    pinned: BTreeSet<TableUse>,
    /// The sequences that it has drawn from by a computed name, with their counters.
    pub(super) unpinned_draws: BTreeMap<u64, u64>,
    /// A catalog version that was published before the transaction's read timestamp.
    pub(super) read_version: Option<u64>,
    pub(super) savepoints: Vec<Savepoint>,
    /// The replay log, or `None` once the transaction cannot be retried automatically.
    pub(super) log: Option<ReplayLog>,
    log_limits: LogLimits,
    /// The session variables at its start, which ROLLBACK restores.
    pub(super) vars: Vars,
    pub(super) results: OpenResults,
    pub(super) deferred: DeferredChecks,
    /// The schema changes and table locks, once it has any.
    pub(super) schema: Option<Arc<SchemaTxn>>,
}

impl OpenTxn {
    pub(super) fn new(
        modes: Modes,
        explicit: bool,
        micros: i64,
        vars: Vars,
        log_limits: LogLimits,
    ) -> Self {
        Self {
            kv: None,
            modes,
            explicit,
            failed: false,
            ends: false,
            doomed: None,
            released: false,
            used: false,
            micros,
            pins: Vec::new(),
            pinned: BTreeSet::new(),
            unpinned_draws: BTreeMap::new(),
            read_version: None,
            savepoints: Vec::new(),
            log: Some(ReplayLog::default()),
            log_limits,
            vars,
            results: OpenResults::default(),
            deferred: DeferredChecks::default(),
            schema: None,
        }
    }

    pub(super) fn status(&self) -> TransactionStatus {
        match (self.explicit, self.failed) {
            (false, _) => TransactionStatus::Idle,
            (true, false) => TransactionStatus::Open,
            (true, true) => TransactionStatus::Failed,
        }
    }

    /// Returns the registry's description of the transaction.
    pub(super) fn info(&self) -> TxnInfo {
        self.modes.info(self.kv.as_ref(), self.micros)
    }

    /// Pins the tables of a statement until the transaction ends.
    pub(super) fn pin(&mut self, snapshot: &Snapshot, session: u128, tables: &[TableUse]) {
        let new: Arc<[TableUse]> =
            tables.iter().copied().filter(|it| self.pinned.insert(*it)).collect();
        let adds_nothing = new.is_empty();
        let pin = snapshot.pin_tables(session, new);
        self.read_version.get_or_insert(pin.version());
        // A newer version counts too: the size functions read tables that they have not pinned.
        if !(adds_nothing && self.pins.last().is_some_and(|last| last.has_same_catalog(&pin))) {
            self.pins.push(pin);
        }
    }

    /// Whether the schema change that took tables offline at `version` waits for this transaction.
    /// Waiting for those tables would then deadlock, and their rows stay as they are until it ends.
    pub(super) fn blocks_change(&self, catalog: &CatalogData, version: u64) -> bool {
        let mut tables = self.pinned.iter().filter_map(|it| catalog.offline_table_of(it.table));
        tables.any(|table| table.modified == version)
    }

    /// Whether the holder of a table lock waits for this transaction, because it used the table
    /// earlier.
    pub(super) fn blocks_lock(&self, lock: &SchemaLock) -> bool {
        [false, true].into_iter().any(|writes| {
            let used = TableUse { table: lock.object, writes };
            self.pinned.contains(&used) && lock.excludes(used)
        })
    }

    /// Lists the tables that its statements may have written.
    pub(super) fn written_tables(&self) -> impl Iterator<Item = u64> {
        self.pinned.iter().filter(|it| it.writes).map(|it| it.table)
    }

    pub(super) fn has_pinned(&self, table: u64) -> bool {
        self.pinned.iter().any(|it| it.table == table)
    }

    pub(super) fn has_pins(&self) -> bool {
        !self.pinned.is_empty()
    }

    /// Takes back the KV transaction from a schema change.
    pub(super) fn reclaim_kv(&mut self) {
        if self.kv.is_none() {
            self.kv = self.schema.as_ref().and_then(|schema| schema.take_kv());
        }
    }

    /// Takes over the KV transaction of an autocommit query whose result is streamed.
    pub(super) fn adopt_autocommit_txn(
        &mut self,
        kv: Option<crdb_kv::Txn>,
        pin: TablePin,
        tables: &[TableUse],
    ) {
        self.kv = kv;
        self.used = true;
        self.read_version = Some(pin.version());
        self.pinned.extend(tables);
        self.pins.push(pin);
    }

    /// Returns the KV transaction, beginning it if needed, with the deadlines of all pinned catalog
    /// versions.
    pub(super) fn txn(&mut self, client: &TxnClient) -> &mut crdb_kv::Txn {
        self.reclaim_kv();
        let options = self.modes.options(!self.explicit);
        let kv = self.kv.get_or_insert_with(|| client.begin(options));
        self.pins.iter().for_each(|pin| pin.bind(kv));
        kv
    }

    /// Like [`Self::txn`], but returns `None` if the KV transaction has not begun.
    pub(super) fn txn_if_begun(&mut self) -> Option<&mut crdb_kv::Txn> {
        self.reclaim_kv();
        let kv = self.kv.as_mut()?;
        self.pins.iter().for_each(|pin| pin.bind(kv));
        Some(kv)
    }

    /// Rolls back all work, in preparation for another attempt.
    pub(super) async fn restart(&mut self) {
        // Close results and savepoints first, so that they are gone even if this future is dropped.
        self.results.close();
        let first = self.savepoints.first().is_some_and(|s| s.id.is_none());
        self.savepoints.truncate(usize::from(first));
        self.reclaim_kv();
        let schema = self.schema.take();
        if let Some(mut kv) = self.kv.take() {
            kv.rollback().await;
        }
        self.deferred.clear();
        self.unpin();
        if let Some(schema) = schema {
            schema.state.lock().roll_back(Arc::default(), &schema.node);
            Box::pin(TxnChanger::of(&schema).remove_released_locks()).await;
        }
    }

    /// Releases the pins of a transaction that has committed or rolled back.
    pub(super) fn unpin(&mut self) {
        self.pins.clear();
        self.pinned.clear();
        self.unpinned_draws.clear();
        self.read_version = None;
    }

    /// Rolls back all work and removes all savepoints, so that only ROLLBACK is possible.
    pub(super) async fn end(&mut self) {
        self.restart().await;
        self.savepoints.clear();
    }

    /// Resets the transaction to its restart savepoint, and returns the session variables to
    /// restore.
    pub(super) fn restart_from_savepoint(&mut self) -> Vars {
        self.log = Some(ReplayLog::default());
        self.doomed = None;
        self.used = false;
        self.savepoints.first().map(|s| s.vars.clone()).unwrap_or_default()
    }

    /// Whether the log has room for a statement with these parameters and rows. Discards the log if
    /// not.
    pub(super) fn has_room(
        &mut self,
        statement: &Prepared,
        params: &[Datum],
        rows: &[Row],
    ) -> bool {
        let limits = self.log_limits;
        let bytes_max = limits.result_bytes;
        let Some(log) = &mut self.log else { return false };
        log.statement_bytes += statement.parsed.text.len() * TREE_FACTOR;
        log.statement_bytes += params.iter().map(Datum::memory).sum::<usize>();
        log.bytes += 128;
        for row in rows {
            log.bytes += 24 + row.iter().map(Datum::memory).sum::<usize>();
            if log.bytes > bytes_max {
                break;
            }
        }
        let full = log.bytes > bytes_max || log.statement_bytes > limits.statement_bytes;
        if full || log.steps.len() >= limits.steps {
            self.log = None;
        }
        self.log.is_some()
    }

    /// Whether a retry would replay any step.
    pub(super) fn has_logged_steps(&self) -> bool {
        self.log.as_ref().is_some_and(|log| !log.steps.is_empty())
    }

    /// Disables automatic retries if any step has been logged.
    pub(super) fn disable_replay(&mut self) {
        if self.has_logged_steps() {
            self.log = None;
        }
    }

    /// Appends a step to the log, or discards the log if it is full.
    pub(super) fn log_step(&mut self, step: LogStep) {
        let most = self.log_limits.steps;
        if let Some(log) = self.log.take().filter(|log| log.steps.len() < most) {
            let log = self.log.insert(log);
            log.steps.push(step);
        }
    }

    /// Returns the position of the newest savepoint with this name.
    pub(super) fn find(&self, name: &str) -> Result<usize, SqlError> {
        self.savepoints.iter().rposition(|s| s.name == name).ok_or_else(|| {
            SqlError::new(
                SqlState::INVALID_SAVEPOINT,
                format!("savepoint \"{name}\" does not exist"),
            )
        })
    }

    /// Adds a savepoint.
    pub(super) fn savepoint(&mut self, client: &TxnClient, name: &str, vars: Vars) {
        let id = Some(self.txn(client).savepoint());
        let staged = self.schema.as_ref().map(|it| Arc::clone(it.state.lock().staged()));
        let was_writable = !self.modes.read_only;
        let (name, precedes_writes) = (name.to_owned(), false);
        self.savepoints.push(Savepoint { name, id, vars, staged, was_writable, precedes_writes });
    }

    /// Adds the restart savepoint, which needs no KV savepoint.
    pub(super) fn restart_savepoint(&mut self, vars: Vars) {
        let name = RESTART_SAVEPOINT.to_owned();
        self.savepoints.push(Savepoint {
            name,
            id: None,
            vars,
            staged: None,
            was_writable: false,
            precedes_writes: false,
        });
    }

    /// Records that a statement may write rows.
    pub(super) fn record_write(&mut self) {
        let unmarked = self.savepoints.iter_mut().rev().take_while(|it| !it.precedes_writes);
        unmarked.for_each(|it| it.precedes_writes = true);
    }

    /// Returns the number of savepoints, from the oldest, to which a rollback may change what a
    /// query sees now.
    pub(super) fn savepoints_before_changes(&self) -> usize {
        let staged = self.schema.as_ref().map(|it| Arc::clone(it.state.lock().staged()));
        let undoes = |it: &Savepoint| {
            // The restart savepoint also gives up the snapshot.
            it.id.is_none()
                || it.precedes_writes
                || it.staged.as_ref().map(Arc::as_ptr) != staged.as_ref().map(Arc::as_ptr)
        };
        self.savepoints.iter().rposition(undoes).map_or(0, |at| at + 1)
    }

    /// Ends a READ ONLY that was set after the savepoint `at`.
    fn restore_access_mode(&mut self, at: usize) {
        if self.modes.as_of.is_none() && self.savepoints.get(at).is_some_and(|it| it.was_writable) {
            self.modes.read_only = false;
        }
    }

    /// Forgets a savepoint and those after it.
    pub(super) fn release(&mut self, name: &str) -> Result<(), SqlError> {
        let at = self.find(name)?;
        self.restore_access_mode(at);
        let released = self.savepoints.split_off(at);
        if let Some(kv) = self.txn_if_begun() {
            released.iter().filter_map(|s| s.id).for_each(|id| kv.release(id));
        }
        Ok(())
    }

    /// Rolls back the writes after a savepoint and keeps the savepoint. Returns the session
    /// variables to restore.
    pub(super) async fn rollback_to(&mut self, name: &str) -> Result<Vars, SqlError> {
        let at = self.find(name)?;
        let savepoint = self.savepoints.get(at);
        let id = savepoint.and_then(|s| s.id);
        let vars = savepoint.map(|s| s.vars.clone()).unwrap_or_default();
        let staged = savepoint.and_then(|s| s.staged.clone()).unwrap_or_default();
        // The draft goes first, so that it never needs a lock that was rolled back.
        if let Some(schema) = &self.schema {
            schema.state.lock().roll_back(staged, &schema.node);
        }
        if let Some(id) = id {
            let kv = self.txn_if_begun().ok_or_else(no_transaction)?;
            // The commit will not validate the undone writes, which later reads may have relied on.
            Box::pin(kv.validate_locks(Some(id))).await.map_err(txn_error)?;
            kv.rollback_to(id).await.map_err(txn_error)?;
            kv.unlock_since(id).await;
            // The commit repeats every deferred check, so no earlier write relies on these reads.
            kv.forget_presence_since(id);
        }
        self.restore_access_mode(at);
        self.savepoints.truncate(at + 1);
        if let Some(savepoint) = self.savepoints.last_mut() {
            savepoint.precedes_writes = false;
        }
        if let Some(schema) = &self.schema {
            Box::pin(TxnChanger::of(schema).remove_released_locks()).await;
        }
        Ok(vars)
    }
}

/// Returns the internal error for a transaction that should be open but is not.
pub(super) fn no_transaction() -> SqlError {
    SqlError::internal("no transaction is open")
}

/// Whether an error is a conflict, an abort or an expired catalog lease, all of which a retry may
/// fix.
pub(super) fn is_retryable(error: &SqlError) -> bool {
    matches!(error.retry, Some(Retry::Conflict | Retry::Aborted | Retry::Expired))
}
