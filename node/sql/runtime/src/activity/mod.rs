//! The registry of a node's sessions, with their running statements and open transactions.
//!
//! SHOW SESSIONS, QUERIES and TRANSACTIONS and the matching `crdb_internal` tables read it, and
//! CANCEL finds its target in it. The registry only raises a session's [`CancelFlag`]; the task
//! that runs the statement watches the flag. Other nodes are reached through [`SqlPeers`].
//!
//! ```text
//! Session ── SessionGuard ────▶ Entry ◀── Registry ◀── SHOW and CANCEL on this node
//! statement: StatementGuard ──▶   │          ▲
//!                           one short lock   └── SqlPeers ◀── SHOW and CANCEL on other nodes
//! ```
//!
//! Invariants:
//! 1. A session is listed from its start until it is dropped, however it ends. A statement is
//!    listed until its future completes or is dropped.
//! 2. CANCEL QUERY never hits a later statement: the id is checked and the flag raised under the
//!    same lock that ends a statement.
//! 3. The low 32 bits of an id are the node that issued it. No node issues an id twice.
//! 4. Tracking a statement costs three short uncontended locks and no allocation, because the entry
//!    shares the parsed text. After a long statement ends, only its truncated text is kept.

mod flag;

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, Weak};

use bytes::Bytes;
use crdb_allocator::StoreInfo;
use crdb_keys::NodeId;
use crdb_proto::admin::NodeStatus;
use crdb_proto::kv::{RangeDescriptor, TxnMeta};
use crdb_proto::peer::{
    AdvisoryLock, CatalogUsersQuery, InspectQuery, Inspection, SqlSession, SqlStatement,
    SqlTransaction,
};
use crdb_sqlfront::Parsed;
pub use flag::{CancelFlag, WriteFlag};
use futures::future::BoxFuture;
use parking_lot::Mutex;

use crate::memory::{NodeMemory, SessionMemory};

/// The interface to the SQL layers of the other nodes.
pub trait SqlPeers: Send + Sync + 'static {
    /// Returns the other nodes of the cluster.
    fn nodes(&self) -> Vec<NodeId>;

    /// Lists the sessions of a node. If the node is unreachable, fails with the reason within a few
    /// seconds.
    fn sessions(&self, node: NodeId) -> BoxFuture<'_, Result<Vec<SqlSession>, String>>;

    /// Cancels a statement or session on a node, and returns whether the id was found. Fails like
    /// [`Self::sessions`], in which case the outcome is unknown.
    fn cancel(&self, node: NodeId, target: CancelTarget) -> BoxFuture<'_, Result<bool, String>>;

    /// Forwards a CancelRequest of the wire protocol to the node that has the session. Fails like
    /// [`Self::sessions`].
    fn cancel_backend(
        &self,
        node: NodeId,
        process_id: i32,
        secret: Bytes,
    ) -> BoxFuture<'_, Result<bool, String>>;

    /// Returns the locally cached status of all nodes.
    fn status(&self) -> Vec<NodeStatus>;

    /// Returns the locally cached status of all stores, in the form that the allocator uses.
    fn stores(&self) -> Vec<StoreInfo>;

    /// Lists, in key order, the ranges for which a node holds data. The node may be this one. Fails
    /// like [`Self::sessions`].
    fn replicas(&self, node: NodeId) -> BoxFuture<'_, Result<Vec<RangeDescriptor>, String>>;

    /// Reports state from the memory of a node. This node omits its statements and usage.
    /// Fails like [`Self::sessions`], and at once for a node that is not live.
    fn inspect(
        &self,
        node: NodeId,
        query: InspectQuery,
    ) -> BoxFuture<'_, Result<Inspection, String>>;

    /// Asks all nodes, including this one, to adopt a catalog version. Completes when their
    /// liveness records show the version, or after a timeout, so the caller must still check the
    /// records.
    fn adopt_catalog(&self, version: u64) -> BoxFuture<'_, ()>;

    /// Calls [`Catalog::users`](crate::catalog_cache::Catalog::users) on a node. Fails like
    /// [`Self::sessions`].
    fn catalog_users(
        &self,
        node: NodeId,
        query: CatalogUsersQuery,
    ) -> BoxFuture<'_, Result<Vec<String>, String>>;

    /// Calls `Backups::serve_task` on a node, which may be this one.
    /// It waits for as long as the node is live, and dropping it cancels the task.
    fn run_task(&self, node: NodeId, task: Bytes) -> BoxFuture<'_, Result<Bytes, String>>;
}

/// The statement or session to cancel.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CancelTarget {
    /// The statement with this id.
    Query(u128),
    /// The session with this id.
    Session(u128),
}

impl CancelTarget {
    pub fn id(self) -> u128 {
        let (Self::Query(id) | Self::Session(id)) = self;
        id
    }
}

/// The sessions of a node.
pub struct Registry {
    node: NodeId,
    ids: AtomicU32,
    /// The length in bytes to which listed statement texts are truncated.
    statement_text_bytes: usize,
    memory: Arc<NodeMemory>,
    sessions: Mutex<BTreeMap<u128, Arc<Entry>>>,
}

/// The user and client of a session.
#[derive(Default)]
pub struct ClientInfo {
    pub user: String,
    /// The id of the user's role, or 0 if it has none.
    pub user_id: u64,
    pub is_internal: bool,
    pub client_address: String,
    pub backend_pid: u32,
}

/// The registry's record of one session.
struct Entry {
    id: u128,
    client: ClientInfo,
    started_micros: i64,
    cancel: CancelFlag,
    memory: Arc<SessionMemory>,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    application: String,
    database: String,
    statement: Option<RunningStatement>,
    last: Option<StatementText>,
    txn: Option<TxnState>,
    txns_executed: u64,
    awaited: Weak<AwaitedChanges>,
    advisory_locks: Option<Box<dyn Fn() -> Vec<AdvisoryLock> + Send + Sync>>,
}

/// A transaction, and the tables for whose online schema changes it waits.
pub struct AwaitedChanges {
    pub txn: TxnMeta,
    pub tables: Vec<u64>,
}

struct RunningStatement {
    id: u128,
    text: StatementText,
    started_micros: i64,
    preparing: bool,
    /// Whether it is already counted among the statements of its transaction.
    counted: bool,
    /// Whether it ended the transaction that was open when it started.
    ended_txn: bool,
}

/// The text of a statement.
#[derive(Clone, Debug)]
pub enum StatementText {
    /// The text that the client sent.
    Parsed(Arc<Parsed>),
    /// A text that was assembled or truncated on this node.
    Generated(Arc<str>),
    /// A constant text for an implicit statement, such as the COMMIT of an implicit transaction.
    Fixed(&'static str),
}

impl StatementText {
    fn full_text(&self) -> &str {
        match self {
            Self::Parsed(parsed) => &parsed.text,
            Self::Generated(text) => text,
            Self::Fixed(text) => text,
        }
    }

    fn is_long(&self, most: usize) -> bool {
        self.full_text().len() > most
    }

    /// Returns the text, truncated to `most` bytes including a trailing ellipsis.
    pub fn truncated(&self, most: usize) -> String {
        let text = self.full_text();
        if text.len() <= most {
            return text.to_owned();
        }
        let most = most.saturating_sub('…'.len_utf8());
        let end = (0..=most).rev().find(|at| text.is_char_boundary(*at)).unwrap_or(0);
        format!("{}…", text.get(..end).unwrap_or_default())
    }
}

/// The listed properties of a transaction.
#[derive(Clone, Copy)]
pub struct TxnInfo {
    /// The id of the KV transaction, once that has begun.
    pub id: Option<[u8; 16]>,
    pub started_micros: i64,
    pub isolation: &'static str,
    pub priority: &'static str,
}

struct TxnState {
    info: TxnInfo,
    /// Whether the transaction consists of one statement and ends with it.
    autocommit: bool,
    statements: u64,
    restarts: u64,
    auto_retries: u64,
    reason: String,
}

impl TxnState {
    fn new(info: TxnInfo, autocommit: bool) -> Self {
        Self {
            info,
            autocommit,
            statements: 0,
            restarts: 0,
            auto_retries: 0,
            reason: String::new(),
        }
    }
}

impl Registry {
    pub fn new(node: NodeId, statement_text_bytes: usize, memory: &Arc<NodeMemory>) -> Arc<Self> {
        Arc::new(Self {
            node,
            ids: AtomicU32::new(0),
            statement_text_bytes,
            memory: Arc::clone(memory),
            sessions: Mutex::default(),
        })
    }

    /// Issues an id. The wall time `nanos` keeps ids unique across restarts of the node.
    fn id(&self, nanos: u64) -> u128 {
        let number = self.ids.fetch_add(1, Ordering::Relaxed);
        u128::from(nanos) << 64 | u128::from(number) << 32 | u128::from(self.node.get())
    }

    /// Adds a session, which stays listed until the returned guard is dropped.
    pub fn register(self: &Arc<Self>, client: ClientInfo, nanos: u64) -> SessionGuard {
        let entry = Arc::new(Entry {
            id: self.id(nanos),
            client,
            started_micros: micros(nanos),
            cancel: CancelFlag::new(),
            memory: SessionMemory::new(&self.memory),
            state: Mutex::default(),
        });
        self.sessions.lock().insert(entry.id, Arc::clone(&entry));
        SessionGuard { registry: Arc::clone(self), entry, in_txn: false }
    }

    /// Lists the sessions, oldest first.
    pub fn list(&self) -> Vec<SqlSession> {
        self.entries().iter().map(|entry| entry.describe(self.statement_text_bytes)).collect()
    }

    pub fn has_session(&self, id: u128) -> bool {
        self.sessions.lock().contains_key(&id)
    }

    /// Lists the wait of a session until `awaited` is dropped.
    pub fn set_awaited(&self, session: u128, awaited: &Arc<AwaitedChanges>) {
        if let Some(entry) = self.sessions.lock().get(&session) {
            entry.state.lock().awaited = Arc::downgrade(awaited);
        }
    }

    fn entries(&self) -> Vec<Arc<Entry>> {
        self.sessions.lock().values().cloned().collect()
    }

    /// Returns the numbers of running statements and of open transactions.
    pub(crate) fn counts(&self) -> (u64, u64) {
        let (mut statements, mut txns) = (0, 0);
        for entry in self.entries() {
            let state = entry.state.lock();
            statements += u64::from(state.statement.is_some());
            txns += u64::from(state.txn.is_some());
        }
        (statements, txns)
    }

    /// Cancels a statement or session, and returns whether the id was found.
    pub fn cancel(&self, target: CancelTarget) -> bool {
        match target {
            CancelTarget::Session(id) => match self.sessions.lock().get(&id) {
                Some(entry) => entry.cancel.close_session(),
                None => return false,
            },
            CancelTarget::Query(id) => {
                let is_target = |running: &RunningStatement| running.id == id;
                return self.entries().iter().any(|entry| {
                    let state = entry.state.lock();
                    let found = state.statement.as_ref().is_some_and(is_target);
                    if found {
                        entry.cancel.cancel_query();
                    }
                    found
                });
            }
        }
        true
    }
}

fn micros(nanos: u64) -> i64 {
    i64::try_from(nanos / 1000).unwrap_or(i64::MAX)
}

fn id_bytes(id: u128) -> Bytes {
    Bytes::copy_from_slice(&id.to_be_bytes())
}

/// Formats an id for users.
pub fn format_id(id: u128) -> String {
    format!("{id:032x}")
}

/// Returns the node that issued an id.
pub fn node_of(id: u128) -> NodeId {
    NodeId(u32::try_from(id & u128::from(u32::MAX)).unwrap_or(0))
}

/// A session's registration. Dropping it removes the session from the registry.
pub struct SessionGuard {
    registry: Arc<Registry>,
    entry: Arc<Entry>,
    /// Whether a multi-statement transaction is listed.
    in_txn: bool,
}

impl Drop for SessionGuard {
    fn drop(&mut self) {
        self.registry.sessions.lock().remove(&self.entry.id);
    }
}

impl SessionGuard {
    pub fn id(&self) -> u128 {
        self.entry.id
    }

    pub fn client(&self) -> &ClientInfo {
        &self.entry.client
    }

    /// Returns the id of the running statement, which hides those that it runs itself.
    pub fn statement_id(&self) -> Option<u128> {
        self.entry.state.lock().statement.as_ref().map(|it| it.id)
    }

    /// Returns the text of the running or else the last statement, truncated to `most` bytes.
    pub fn statement_text(&self, most: usize) -> String {
        let state = self.entry.state.lock();
        let text = state.statement.as_ref().map(|it| &it.text).or(state.last.as_ref());
        text.map(|it| it.truncated(most)).unwrap_or_default()
    }

    /// Whether `target` is this session or its running statement.
    pub fn is_target(&self, target: CancelTarget) -> bool {
        match target {
            CancelTarget::Session(id) => id == self.entry.id,
            CancelTarget::Query(id) => {
                self.entry.state.lock().statement.as_ref().is_some_and(|running| running.id == id)
            }
        }
    }

    pub fn cancel_flag(&self) -> CancelFlag {
        self.entry.cancel.clone()
    }

    /// Returns the memory pool from which the session's statements reserve.
    pub fn memory(&self) -> Arc<SessionMemory> {
        Arc::clone(&self.entry.memory)
    }

    /// Sets the function that lists the session's advisory locks.
    pub fn set_advisory_locks(&self, list: impl Fn() -> Vec<AdvisoryLock> + Send + Sync + 'static) {
        self.entry.state.lock().advisory_locks = Some(Box::new(list));
    }

    /// Updates the listed application name and database.
    pub fn set_names(&self, application: &str, database: &str) {
        let mut state = self.entry.state.lock();
        if state.application != application {
            application.clone_into(&mut state.application);
        }
        if state.database != database {
            database.clone_into(&mut state.database);
        }
    }

    /// Lists a statement until the returned guard is dropped. Nested statements are not listed.
    pub fn begin_statement(
        &self,
        text: StatementText,
        nanos: u64,
        preparing: bool,
    ) -> StatementGuard {
        let mut state = self.entry.state.lock();
        if state.statement.is_some() {
            return StatementGuard(None, 0);
        }
        let id = self.registry.id(nanos);
        let started_micros = micros(nanos);
        state.statement = Some(RunningStatement {
            id,
            text,
            started_micros,
            preparing,
            counted: false,
            ended_txn: false,
        });
        drop(state);
        StatementGuard(Some(Arc::clone(&self.entry)), self.registry.statement_text_bytes)
    }

    /// Records that the statement runs in its own autocommit transaction.
    pub fn set_autocommit_txn(&self, info: TxnInfo) {
        let mut state = self.entry.state.lock();
        // A query nested in a statement of an open transaction does not replace that transaction.
        if state.txn.as_ref().is_some_and(|txn| !txn.autocommit) {
            return;
        }
        let txn = state.txn.get_or_insert_with(|| TxnState::new(info, true));
        txn.info = info;
        txn.statements = 1;
    }

    /// Records that the statement runs in the open transaction.
    pub fn count_in_open_txn(&mut self, info: TxnInfo) {
        self.in_txn = true;
        let mut state = self.entry.state.lock();
        let state = &mut *state;
        let txn = state.txn.get_or_insert_with(|| TxnState::new(info, false));
        txn.info = info;
        if let Some(running) = state.statement.as_mut().filter(|running| !running.counted) {
            running.counted = true;
            txn.statements += 1;
        }
    }

    /// Records the open multi-statement transaction, or that there is none.
    pub fn set_open_txn(&mut self, open: Option<TxnInfo>) {
        if open.is_none() && !self.in_txn {
            return;
        }
        self.in_txn = open.is_some();
        let mut state = self.entry.state.lock();
        match open {
            Some(info) => {
                let txn = state.txn.get_or_insert_with(|| TxnState::new(info, false));
                txn.info = info;
                // An autocommit transaction may stay open for the rest of a streamed result.
                txn.autocommit = false;
            }
            None => {
                state.txn = None;
                state.txns_executed += 1;
                if let Some(running) = &mut state.statement {
                    running.ended_txn = true;
                }
            }
        }
    }

    /// Counts an automatic retry of the transaction or its statement.
    pub fn record_retry(&self, reason: &str) {
        if let Some(txn) = &mut self.entry.state.lock().txn {
            txn.auto_retries += 1;
            reason.clone_into(&mut txn.reason);
        }
    }

    /// Counts a retry of the transaction by the client.
    pub fn record_client_retry(&self) {
        if let Some(txn) = &mut self.entry.state.lock().txn {
            txn.restarts += 1;
        }
    }
}

/// A guard that keeps a statement listed until it is dropped.
///
/// The second field is the length in bytes to which the text is truncated.
pub struct StatementGuard(Option<Arc<Entry>>, usize);

impl std::fmt::Debug for StatementGuard {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("StatementGuard").field(&self.0.is_some()).finish()
    }
}

impl Drop for StatementGuard {
    fn drop(&mut self) {
        let Some(entry) = &self.0 else { return };
        let mut state = entry.state.lock();
        let Some(running) = state.statement.take() else { return };
        if running.preparing {
            return;
        }
        if state.txn.as_ref().is_none_or(|txn| txn.autocommit) {
            state.txn = None;
            state.txns_executed += u64::from(!running.ended_txn);
        }
        // Truncate the text, or an idle session would keep a bulk INSERT in memory.
        let (last, long) = if running.text.is_long(self.1) {
            (StatementText::Generated(running.text.truncated(self.1).into()), Some(running.text))
        } else {
            (running.text, None)
        };
        let last = state.last.replace(last);
        drop(state);
        drop((last, long));
    }
}

impl Entry {
    fn describe(&self, statement_text_bytes: usize) -> SqlSession {
        let bytes = |bytes: usize| u64::try_from(bytes).unwrap_or(u64::MAX);
        let (held, most_held) = self.memory.used();
        let state = self.state.lock();
        let statement = state.statement.as_ref().map(|running| SqlStatement {
            id: id_bytes(running.id),
            text: running.text.truncated(statement_text_bytes),
            started_micros: running.started_micros,
            preparing: running.preparing,
        });
        let transaction = state.txn.as_ref().map(|txn| SqlTransaction {
            id: txn.info.id.map(|id| Bytes::copy_from_slice(&id)).unwrap_or_default(),
            started_micros: txn.info.started_micros,
            statements: txn.statements,
            retries: txn.restarts + txn.auto_retries,
            auto_retries: txn.auto_retries,
            last_retry_reason: txn.reason.clone(),
            isolation: txn.info.isolation.to_owned(),
            priority: txn.info.priority.to_owned(),
        });
        let awaited = state.awaited.upgrade();
        SqlSession {
            id: id_bytes(self.id),
            user: self.client.user.clone(),
            user_id: self.client.user_id,
            internal: self.client.is_internal,
            client_address: self.client.client_address.clone(),
            application_name: state.application.clone(),
            database: state.database.clone(),
            started_micros: self.started_micros,
            backend_pid: self.client.backend_pid,
            last_statement: state
                .last
                .as_ref()
                .map(|text| text.truncated(statement_text_bytes))
                .unwrap_or_default(),
            txns_executed: state.txns_executed,
            statement,
            transaction,
            memory_bytes: bytes(held),
            memory_bytes_most: bytes(most_held),
            awaited_tables: awaited.as_ref().map(|it| it.tables.clone()).unwrap_or_default(),
            waiting_txn: awaited.map(|it| it.txn.clone()),
            advisory_locks: state.advisory_locks.as_ref().map(|list| list()).unwrap_or_default(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TEXT_BYTES: usize = 1000;

    #[test]
    fn a_finished_long_statement_is_kept_only_truncated() {
        let client = ClientInfo::default();
        let registration =
            Registry::new(NodeId(1), TEXT_BYTES, &NodeMemory::new(0)).register(client, 1);
        let last = || registration.registry.list().remove(0).last_statement;
        for (len, held) in [(10, true), (TEXT_BYTES, true), (TEXT_BYTES + 1, false)] {
            let mut text = "SELECT ".to_owned();
            text.extend(std::iter::repeat_n('1', len - text.len()));
            let parsed = Arc::new(crdb_sqlfront::parse(&text).unwrap().remove(0));
            let watched = Arc::downgrade(&parsed);
            drop(registration.begin_statement(StatementText::Parsed(parsed), 2, false));
            assert_eq!(watched.upgrade().is_some(), held, "{len} bytes");
            let shown = last();
            assert!(shown.len() <= TEXT_BYTES && text.starts_with(shown.trim_end_matches('…')));
            assert_eq!(shown.ends_with('…'), !held);
        }
    }
}
