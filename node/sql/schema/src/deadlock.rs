//! Deadlock detection for a transaction that waits for a table lock or an online schema change.
//!
//! ```text
//! transaction ─▶ holder of an intent                     known to the KV layer
//! transaction ─▶ older users of a table that it locks    derived from its lock record
//! transaction ─▶ online change of a table                listed with its session
//! online change ─▶ older users of its tables             derived from the descriptor
//! online change ─▶ holder of a row that it has to read   known to the leaseholders
//! ```
//!
//! The waiter collects the sessions that wait for it, through waits of all kinds. If it waits for
//! one of them itself, there is a cycle. It follows only the waits that rank below its own, so a
//! cycle has one victim: the newest session that waits for a change, or else the holder of the
//! newest lock. The victim is never the change.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use crdb_keys::layout;
use crdb_proto::kv::{LockInfo, QueryTxnRequest, TxnMeta, request, response};
use crdb_proto::peer::{InspectQuery, SqlSession};
use crdb_sql_catalog::{CatalogData, DescState, LockMode, SchemaLock, TableDesc};
use crdb_sql_runtime::activity::{AwaitedChanges, format_id};
use crdb_sql_runtime::kv::{Batch, sql};
use crdb_sql_runtime::node::NodeRuntime;
use crdb_value::{Result, Retry, SqlError, SqlState};
use futures::FutureExt as _;
use futures::future::join_all;

use super::wait::CatalogWait;

/// The periodic search for a deadlock during one wait.
#[derive(Default)]
pub struct DeadlockCheck {
    last_nanos: Option<u64>,
    /// Whether the last search found a cycle. The reports of waits outlive them for a moment, so
    /// only a cycle that is found twice counts.
    is_suspected: bool,
    ignores_own_use: bool,
    /// The wait that is listed with the session.
    awaited: Option<Arc<AwaitedChanges>>,
}

fn deadlock_error(detail: String) -> SqlError {
    SqlError::new(SqlState("40P01"), "deadlock detected")
        .with_detail(detail)
        .with_hint("Run the transaction again. LOCK TABLE at its start avoids this.")
}

impl DeadlockCheck {
    /// Creates the check for a waiter that goes on once the change waits for nobody else.
    pub(super) fn ignoring_own_use() -> Self {
        Self { ignores_own_use: true, ..Self::default() }
    }

    fn is_due(&mut self, node: &NodeRuntime) -> bool {
        let last = *self.last_nanos.get_or_insert_with(|| node.clock.wall_nanos());
        node.catalog().elapsed_since(last) >= node.limits.table_deadlock_interval
    }

    /// Records the result of a search, and returns whether the deadlock is certain.
    fn confirms(&mut self, node: &NodeRuntime, has_cycle: bool) -> bool {
        self.last_nanos = Some(node.clock.wall_nanos());
        std::mem::replace(&mut self.is_suspected, has_cycle) && has_cycle
    }

    /// Fails with 40P01 if the holder of `lock` is deadlocked. Call it in each round of the wait.
    pub(super) async fn check_lock(
        &mut self,
        node: &NodeRuntime,
        lock: &SchemaLock,
        blockers: &[String],
    ) -> Result<()> {
        if !self.is_due(node) || !self.confirms(node, has_lock_cycle(node, lock).boxed().await?) {
            return Ok(());
        }
        Err(deadlock_error(format!(
            "The table lock waits for {}, and one of these waits for this transaction.",
            blockers.join(", ")
        )))
    }

    /// Like `Self::check_lock`, for a transaction that waits for the online changes of `tables`.
    pub async fn check_changes(
        &mut self,
        node: &NodeRuntime,
        session: u128,
        txn: &TxnMeta,
        tables: Vec<u64>,
    ) -> Result<()> {
        let awaited = Arc::new(AwaitedChanges { txn: txn.clone(), tables });
        node.activity.set_awaited(session, &awaited);
        self.awaited = Some(awaited);
        if !self.is_due(node) {
            return Ok(());
        }
        let own = format_id(session);
        let has_cycle = has_change_cycle(node, &own, txn, self.ignores_own_use).boxed().await?;
        if !self.confirms(node, has_cycle) {
            return Ok(());
        }
        let detail = "The statement waits for an online schema change, which waits for this \
                      transaction, directly or through others.";
        Err(deadlock_error(detail.to_owned()))
    }
}

async fn has_lock_cycle(node: &NodeRuntime, own: &SchemaLock) -> Result<bool> {
    let search = Search::new(node).await?;
    // Without its record, nobody could find a cycle through this wait.
    if search.catalog.locks().all(|it| it.id != own.id) {
        return Err(SqlError::retry(Retry::Aborted, "the transaction has lost its table lock"));
    }
    let waits = search.lock_waits(own.id).await?;
    search.has_cycle(&own.session, &own.holder, waits).await
}

async fn has_change_cycle(
    node: &NodeRuntime,
    own: &str,
    txn: &TxnMeta,
    ignores_own_use: bool,
) -> Result<bool> {
    let search = Search::new(node).await?;
    let mut waits = search.lock_waits(u64::MAX).await?;
    for (id, session) in &search.sessions {
        let Some(txn) = session.waiting_txn.as_ref().filter(|_| id.as_str() <= own) else {
            continue;
        };
        let mut blockers = Vec::new();
        for table in &session.awaited_tables {
            blockers.extend(search.blockers_of_change(*table).await?);
        }
        blockers.retain(|it| !(ignores_own_use && it.contains(id.as_str())));
        waits.push(Wait { session: id, txn, blockers });
    }
    search.has_cycle(own, txn, waits).await
}

/// A wait that the KV layer does not know.
struct Wait<'a> {
    session: &'a str,
    txn: &'a TxnMeta,
    /// The descriptions of those that it waits for, which contain the ids of their sessions.
    blockers: Vec<String>,
}

/// The state of the cluster that one search looks at.
struct Search<'a> {
    node: &'a NodeRuntime,
    catalog: Arc<CatalogData>,
    /// The sessions of all nodes that respond, by id.
    sessions: BTreeMap<String, SqlSession>,
    /// The session of each KV transaction.
    owners: BTreeMap<Bytes, String>,
}

impl<'a> Search<'a> {
    async fn new(node: &'a NodeRuntime) -> Result<Self> {
        node.catalog().adopt_latest().await?;
        let (catalog, mut listed) = (node.catalog().pin().await?.data(), node.sessions());
        if let Some(peers) = node.peers() {
            let lists = join_all(peers.nodes().into_iter().map(|id| peers.sessions(id))).await;
            listed.extend(lists.into_iter().flatten().flatten());
        }
        let (mut sessions, mut owners) = (BTreeMap::new(), BTreeMap::new());
        for session in listed {
            let Ok(id) = <[u8; 16]>::try_from(&*session.id) else { continue };
            let id = format_id(u128::from_be_bytes(id));
            owners.extend(session.transaction.as_ref().map(|txn| (txn.id.clone(), id.clone())));
            sessions.insert(id, session);
        }
        Ok(Self { node, catalog, sessions, owners })
    }

    /// Lists the waits of the table locks with ids up to `newest`.
    async fn lock_waits(&self, newest: u64) -> Result<Vec<Wait<'_>>> {
        let (mut waits, mut holders) = (Vec::new(), BTreeSet::new());
        let locks = Vec::from_iter(
            self.catalog.locks().filter(|it| matches!(it.mode(), LockMode::Writes | LockMode::All)),
        );
        // Only a transaction's newest lock can still be waiting.
        for lock in locks.into_iter().rev() {
            if holders.insert(&lock.holder.id) && lock.id <= newest {
                let mut wait = CatalogWait::for_lock(lock);
                let blockers = wait.blockers_except(self.node, &lock.session).await?;
                waits.push(Wait { session: &lock.session, txn: &lock.holder, blockers });
            }
        }
        Ok(waits)
    }

    /// Describes those that the online change of a table waits for.
    async fn blockers_of_change(&self, id: u64) -> Result<Vec<String>> {
        let Some(table) = self.catalog.table_by_id(id) else { return Ok(Vec::new()) };
        let mut wait = match table.state {
            DescState::Public if table.elements.job.is_none() => return Ok(Vec::new()),
            DescState::Public => CatalogWait::for_step(table),
            DescState::Creating => CatalogWait::new(table.modified).writers_of(table.parents()),
            // The tables of one statement finish together.
            DescState::Offline | DescState::Dropping => {
                let all = self.catalog.unfinished_tables();
                let together = all.filter(|it| it.modified == table.modified);
                let used = together.flat_map(|it| self.catalog.with_restarted_sequences(it));
                CatalogWait::new(table.modified).users_of(used)
            }
        };
        let mut blockers = wait.users(self.node).await?;
        if table.elements.needs_row_pass() {
            let locks = self.contended_locks().await;
            let blocking = locks.iter().filter(|lock| self.blocks_row_pass(lock, table));
            blockers.extend(blocking.filter_map(|it| self.owner(it.holder.as_ref())).cloned());
        }
        Ok(blockers)
    }

    fn owner(&self, txn: Option<&TxnMeta>) -> Option<&String> {
        self.owners.get(&txn?.id)
    }

    /// Whether a lock is on a key that the job of `table` may need, and has a waiter that is no
    /// session's transaction.
    fn blocks_row_pass(&self, lock: &LockInfo, table: &TableDesc) -> bool {
        let mut tables = table.parents().chain([table.id]);
        tables.any(|id| layout::table_span(id).contains_key(&lock.key))
            && lock.waiters.iter().any(|waiter| self.owner(waiter.txn.as_ref()).is_none())
    }

    /// Lists the row locks that have waiters, on all nodes that respond.
    async fn contended_locks(&self) -> Vec<LockInfo> {
        let Some(peers) = self.node.peers() else { return Vec::new() };
        let query = || InspectQuery { lock_waits: true, ..InspectQuery::default() };
        let nodes = peers.nodes().into_iter().chain([self.node.node_id]);
        let reports = join_all(nodes.map(|node| peers.inspect(node, query()))).await;
        reports.into_iter().flatten().flat_map(|report| report.locks).collect()
    }

    /// Lists a session and all that wait for the intents of its transaction, directly or not.
    async fn with_dependents(&self, session: &str, txn: &TxnMeta) -> Result<Vec<String>> {
        let mut sessions = vec![session.to_owned()];
        // A transaction gets its anchor with its first lock.
        if txn.anchor.is_empty() {
            return Ok(sessions);
        }
        let mut batch = Batch::new();
        batch.push(request::Kind::QueryTxn(QueryTxnRequest {
            txn: Some(txn.clone()),
            waited_nanos: None,
        }));
        let response = sql(self.node.kv.send(batch, None, None).await)?.responses.pop();
        let Some(response::Kind::QueryTxn(found)) = response.and_then(|it| it.kind) else {
            return Err(SqlError::internal("a range returned the wrong type of response"));
        };
        sessions.extend(found.dependents.iter().filter_map(|id| self.owners.get(id)).cloned());
        Ok(sessions)
    }

    /// Whether the session `own` waits for itself.
    async fn has_cycle(&self, own: &str, txn: &TxnMeta, mut waits: Vec<Wait<'_>>) -> Result<bool> {
        let mut waiting = self.with_dependents(own, txn).await?;
        while let Some(at) = waits.iter().position(|wait| {
            wait.blockers.iter().any(|it| waiting.iter().any(|id| it.contains(id.as_str())))
        }) {
            let wait = waits.swap_remove(at);
            if wait.session == own {
                return Ok(true);
            }
            waiting.extend(self.with_dependents(wait.session, wait.txn).await?);
        }
        Ok(false)
    }
}
