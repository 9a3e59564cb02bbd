//! The wait between the steps of a schema change, for the transactions that use its tables at an
//! older catalog version.
//!
//! A node is cleared if its liveness record shows no older version in use, if the record has
//! expired, or if the node reports no such user. A node that cannot be asked, because it is
//! unreachable or runs an old binary, is judged by its record alone.
//!
//! A statement that has ended may have left a batch in flight. So when all nodes are cleared, the
//! wait raises the catalog version fence in the ranges of the tables, which refuse such a batch.
//!
//! A node in an isolated region runs statements after its record has expired. Only the fence stops
//! them, so the wait lasts until every range has it, or until the time that the record allows.
//! A rename waits for no statement otherwise, but does so while a node may be isolated.

use std::collections::BTreeSet;

use bytes::Bytes;
use crdb_keys::{NodeId, Timestamp, layout};
use crdb_kv::{SendError, Txn};
use crdb_liveness::{LivenessRecord, RECORD_VALIDITY};
use crdb_proto::kv::FenceRequest;
use crdb_proto::peer::CatalogUsersQuery;
use crdb_settings::{CLUSTER_VERSION, Version};
use crdb_sql_catalog::{LockMode, SchemaLock};
use crdb_sql_runtime::kv::{Batch, sql};
use crdb_sql_runtime::node::NodeRuntime;
use crdb_value::{Result, SqlError, SqlState};
use futures::future::join_all;

use super::SchemaChanger;

/// A wait for the users of tables at catalog versions before a given one.
pub struct CatalogWait {
    query: CatalogUsersQuery,
    cleared: BTreeSet<NodeId>,
    /// A version below which no live node uses any table, as of the last check.
    floor: u64,
    /// The time until which a node with an expired record may use an older version.
    isolated_until: Timestamp,
}

impl CatalogWait {
    /// Creates a wait until every node knows `version`, which waits for no transaction.
    pub fn new(version: u64) -> Self {
        Self {
            query: CatalogUsersQuery { version, ..Default::default() },
            cleared: BTreeSet::new(),
            floor: 0,
            isolated_until: Timestamp::ZERO,
        }
    }

    /// Creates a wait for the transactions that used a table before its lock was published, in a
    /// way that the lock excludes.
    pub(super) fn for_lock(lock: &SchemaLock) -> Self {
        let only = |mode| (lock.mode() == mode).then_some(lock.object);
        Self::new(lock.version).users_of(only(LockMode::All)).writers_of(only(LockMode::Writes))
    }

    /// Also waits for the transactions that read or write `tables`.
    pub(super) fn users_of(mut self, tables: impl IntoIterator<Item = u64>) -> Self {
        self.query.used_tables.extend(tables);
        self
    }

    /// Also waits for the transactions that write `tables`.
    pub(super) fn writers_of(mut self, tables: impl IntoIterator<Item = u64>) -> Self {
        self.query.written_tables.extend(tables);
        self
    }

    /// Checks once, and describes those that the wait is still for. If there are none, it raises
    /// the fence.
    pub(super) async fn blockers(&mut self, node: &NodeRuntime) -> Result<Vec<String>> {
        let blockers = self.users(node).await?;
        if !blockers.is_empty() {
            return Ok(blockers);
        }
        Ok(Vec::from_iter(Box::pin(self.raise_fence(node, Bytes::new())).await?))
    }

    /// Raises the fence once `kv` is the only user left, and lets `kv` pass it. Its writes must be
    /// flushed, so that it has no one-phase commit that could pass later.
    pub(super) async fn fence_others(mut self, node: &NodeRuntime, kv: &mut Txn) -> Result<()> {
        self.read_liveness(node).await?;
        for table in self.query.used_tables.iter().chain(&self.query.written_tables) {
            kv.catalog_versions().pass_fence(*table, self.query.version);
        }
        let blocker = Box::pin(self.raise_fence(node, kv.meta().id.clone())).await?;
        blocker.map_or(Ok(()), |it| Err(waiting_error(&[it])))
    }

    /// Makes sure that no older write to the tables commits any more, except by `exempt_txn`.
    /// Otherwise describes the isolated region that prevents it.
    async fn raise_fence(&self, node: &NodeRuntime, exempt_txn: Bytes) -> Result<Option<String>> {
        let used: BTreeSet<u64> = self.query.used_tables.iter().copied().collect();
        let written = self.query.written_tables.iter().copied().filter(|it| !used.contains(it));
        let written: BTreeSet<u64> = written.collect();
        if (used.is_empty() && written.is_empty()) || !has_fences(node).await? {
            return Ok(None);
        }
        let started = node.clock.wall_nanos();
        let (version, floor) = (self.query.version, self.floor);
        let mut fence = FenceRequest { version, floor, exempt_txn, ..FenceRequest::default() };
        for (tables, covers_reads) in [(used, true), (written, false)] {
            (fence.tables, fence.covers_reads) = (tables.into_iter().collect(), covers_reads);
            let (sender, limits) = (&**node.txns.sender(), node.txns.limits());
            while let Err(error) = crdb_kv::raise_fence(sender, &fence, limits).await {
                if !matches!(error, SendError::Unavailable { .. } | SendError::Ambiguous { .. }) {
                    return sql(Err(error));
                }
                if self.may_be_isolated(node) {
                    return Ok(Some(format!("an isolated region ({error})")));
                }
                // An unavailable range must not prevent DROP or TRUNCATE of its table.
                let deadlines = RECORD_VALIDITY + 2 * node.clock.max_offset();
                if node.catalog().elapsed_since(started) > deadlines {
                    tracing::warn!(%error, "cannot fence a range; older writes have timed out");
                    break;
                }
                node.catalog().pause(started).await;
            }
        }
        Ok(None)
    }

    /// Lists the nodes whose liveness records show an older version in use. A node is ignored once
    /// its record has been expired for longer than the maximum clock offset.
    async fn read_liveness(&mut self, node: &NodeRuntime) -> Result<Vec<NodeId>> {
        let records = liveness_records(node).await?;
        let (now, offset) = (node.clock.now(), crdb_keys::nanos(node.clock.max_offset()));
        let mut behind = Vec::new();
        (self.floor, self.isolated_until) = (self.query.version, Timestamp::ZERO);
        for record in records {
            if record.min_catalog_version_in_use >= self.query.version {
                continue;
            }
            if now <= record.expiration.add_nanos(offset) {
                behind.push(record.node);
                self.floor = self.floor.min(record.min_catalog_version_in_use);
            } else if record.removed().is_none() {
                self.isolated_until =
                    self.isolated_until.max(record.serves_until().add_nanos(offset));
            }
        }
        Ok(behind)
    }

    /// Whether a node with an expired record may use an older version, as of the last check.
    fn may_be_isolated(&self, node: &NodeRuntime) -> bool {
        node.clock.now() <= self.isolated_until
    }

    /// Like [`Self::blockers`], but never raises the fence.
    pub(super) async fn users(&mut self, node: &NodeRuntime) -> Result<Vec<String>> {
        let mut behind = self.read_liveness(node).await?;
        behind.retain(|id| !self.cleared.contains(id));
        let query = &self.query;
        let ask = async |id: NodeId| match node.peers() {
            _ if id == node.node_id => node.catalog().users(query).await.ok(),
            Some(peers) => peers.catalog_users(id, query.clone()).await.ok(),
            None => None,
        };
        let responses = join_all(behind.iter().copied().map(ask)).await;
        let mut blockers = Vec::new();
        for (id, users) in behind.into_iter().zip(responses) {
            match users {
                Some(users) if users.is_empty() => drop(self.cleared.insert(id)),
                Some(users) => blockers.extend(users.iter().map(|user| format!("{user} on {id}"))),
                None => blockers.push(format!("{id} to adopt catalog version {}", query.version)),
            }
        }
        Ok(blockers)
    }

    /// Like [`Self::users`], without the session whose id is `own`.
    pub(super) async fn blockers_except(
        &mut self,
        node: &NodeRuntime,
        own: &str,
    ) -> Result<Vec<String>> {
        let mut blockers = self.users(node).await?;
        blockers.retain(|blocker| !blocker.contains(own));
        Ok(blockers)
    }

    /// Waits, and fails with 55P03 after `schema_change_wait`.
    pub(super) async fn run(mut self, node: &NodeRuntime) -> Result<()> {
        self.finish(node).await
    }

    async fn finish(&mut self, node: &NodeRuntime) -> Result<()> {
        let started = node.clock.wall_nanos();
        loop {
            let blockers = self.blockers(node).await?;
            if blockers.is_empty() {
                return Ok(());
            }
            if node.catalog().elapsed_since(started) > node.limits.schema_change_wait {
                return Err(waiting_error(&blockers).with_hint(
                    "The schema change goes on in the background once these transactions have ended. \
                     SHOW SESSIONS lists their sessions, and CANCEL SESSION ends one.",
                ));
            }
            node.catalog().pause(started).await;
        }
    }
}

/// Reads the liveness records of all nodes.
pub(super) async fn liveness_records(node: &NodeRuntime) -> Result<Vec<LivenessRecord>> {
    let mut batch = Batch::new();
    batch.scan(&layout::liveness_record_span(), 0, 0, false);
    let rows = sql(node.kv.send(batch, None, None).await)?.page(0)?.all_rows()?;
    let records = rows.iter().map(|row| LivenessRecord::decode(&row.value));
    let records = records.collect::<std::result::Result<_, _>>();
    records.map_err(|error| SqlError::new(SqlState::OBJECT_NOT_IN_STATE, error.to_string()))
}

/// Returns the error for a schema change that timed out waiting for `blockers`.
pub(super) fn waiting_error(blockers: &[String]) -> SqlError {
    let message = format!("schema change is waiting for {}", blockers.join(", "));
    SqlError::new(SqlState::LOCK_NOT_AVAILABLE, message)
}

impl SchemaChanger {
    /// Whether some node may serve after its record has expired. An isolated one has not seen a
    /// lower setting.
    pub(super) async fn allows_isolation(&self) -> Result<bool> {
        let (records, now) = (liveness_records(&self.node).await?, self.node.clock.now());
        Ok(records.iter().any(|it| !it.isolation.is_zero() && now <= it.serves_until()))
    }

    /// Waits, before a rename, while an isolated region may serve some of `data`.
    pub(super) async fn wait_before_rebinding(&self, data: &BTreeSet<u64>) -> Result<()> {
        let node = &*self.node;
        let started = node.clock.wall_nanos();
        // Every version passes this fence, so it only shows that the ranges are on this side.
        let mut probe = CatalogWait::new(1).users_of(data.iter().copied());
        // If the links have only just failed, the records expire during this.
        probe.raise_fence(node, Bytes::new()).await?;
        loop {
            let mut all = CatalogWait::new(u64::MAX);
            all.read_liveness(node).await?;
            probe.isolated_until = all.isolated_until;
            if !probe.may_be_isolated(node) {
                return Ok(());
            }
            let Some(blocker) = probe.raise_fence(node, Bytes::new()).await? else { return Ok(()) };
            if node.catalog().elapsed_since(started) > node.limits.schema_change_wait {
                return Err(waiting_error(&[blocker]).with_hint("Nothing has been changed."));
            }
            node.catalog().pause(started).await;
        }
    }

    /// Waits until no isolated node reaches `data` by the names from before `version`.
    pub(super) async fn wait_after_rebinding(
        &self,
        version: u64,
        data: BTreeSet<u64>,
    ) -> Result<()> {
        if data.is_empty() {
            return Ok(());
        }
        let mut nodes = CatalogWait::new(version);
        nodes.finish(&self.node).await?;
        if nodes.may_be_isolated(&self.node) {
            CatalogWait::new(version).users_of(data).run(&self.node).await?;
        }
        Ok(())
    }

    /// Makes all nodes apply the zone configurations of `version` without waiting for their poll.
    pub async fn announce_zones(&self, version: u64) {
        if let Some(peers) = self.node.peers() {
            peers.adopt_catalog(version).await;
        }
    }
}

/// Whether the cluster version has the fence. Another node may have learned that first, and
/// rely on it, so only the stored version can deny it.
async fn has_fences(node: &NodeRuntime) -> Result<bool> {
    if node.settings.get(CLUSTER_VERSION) >= Version::V0_2 {
        return Ok(true);
    }
    let mut batch = Batch::new();
    batch.get(layout::setting_key("version"));
    let stored = sql(node.kv.send(batch, None, None).await)?.value(0)?;
    let stored = stored.and_then(|it| std::str::from_utf8(&it).ok()?.parse::<Version>().ok());
    Ok(stored >= Some(Version::V0_2))
}
