//! A node's cache of all descriptors.
//!
//! It holds a snapshot of the current catalog version, tracks which older versions running
//! statements still use, and caches historical versions for AS OF SYSTEM TIME (`history`). Changes
//! are made by `schema`. The catalog does not poll: the server calls [`Catalog::adopt_latest`] and
//! writes [`Catalog::min_version_in_use`] into the node's liveness record.
//!
//! Invariants:
//! 1. Every change writes the version record, conditionally on its old value, so catalog changes
//!    are totally ordered.
//! 2. A statement pins one snapshot from its first lookup to its last batch. The node reports the
//!    oldest pinned version, and on request the users of single tables (`pins`).
//! 3. A snapshot's deadline is the expiration of the node's liveness record. After the record has
//!    expired, the deadline is extended only if the catalog, read under the next record, is
//!    unchanged. A node that was considered dead therefore cannot write with a stale catalog when
//!    it returns; see `lease`. In an isolated region the deadline is later, and the catalog version
//!    fence of the ranges takes its place.
//! 4. No statement touches the rows of an offline table. So no row is written to the old index
//!    after the switch to a new one, and the switch neither loses nor resurrects a row.

mod history;
mod late_writes;
mod lease;
mod pins;
mod read;
mod snapshot;

use std::collections::BTreeSet;
use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use crdb_keys::hlc::Clock;
use crdb_keys::{Timestamp, layout, nanos};
use crdb_kv::{AsOf, nonblocking};
use crdb_liveness::LivenessRecord;
use crdb_proto::peer::CatalogUsersQuery;
use crdb_sql_catalog::limits::Limits;
use crdb_sql_catalog::{CatalogData, VersionRecord};
use crdb_value::{Result, SqlError, SqlState};
pub(crate) use late_writes::LateWrites;
use lease::CatalogLease;
use parking_lot::Mutex;
pub use pins::TablePin;
use pins::VersionPins;
pub use snapshot::{PRIVATE_VERSION, Snapshot};

use crate::kv::{Batch, Kv, Reply, sql};
use crate::timer::Timer;

/// A replaced snapshot, which is in use for as long as its pins exist.
struct OlderVersion {
    snapshot: Weak<Snapshot>,
    pins: Weak<VersionPins>,
}

struct State {
    current: Option<Arc<Snapshot>>,
    older: Vec<OlderVersion>,
    /// The lease of the current liveness record.
    lease: Arc<CatalogLease>,
    /// The expiration of that record.
    expiration: Timestamp,
}

/// A node's cached view of the catalog.
pub struct Catalog {
    pub kv: Kv,
    pub clock: Clock,
    pub timer: Arc<dyn Timer>,
    pub limits: Limits,
    state: Mutex<State>,
    history: history::CatalogHistory,
    late_writes: LateWrites,
}

impl State {
    /// Extends the lease of the current snapshot to the current liveness record, so that its
    /// statements can continue. Returns false if `data`, the catalog read under that record,
    /// differs from the snapshot, or if an older snapshot that shares the lease is still in use.
    fn extend_snapshot_lease(&mut self, data: &Arc<CatalogData>) -> bool {
        let Some(current) = &self.current else { return false };
        let lease = &current.pins.lease;
        let mut older = self.older.iter().filter_map(|older| older.pins.upgrade());
        if !Arc::ptr_eq(&current.data, data) || older.any(|old| Arc::ptr_eq(&old.lease, lease)) {
            return false;
        }
        lease.renew(crdb_kv::TxnDeadline::until(&*self.lease));
        self.lease = Arc::clone(lease);
        true
    }

    /// Makes `data`, read under the current lease, the catalog for new statements. Returns whether
    /// the version increased.
    fn install_catalog(&mut self, data: Arc<CatalogData>) -> bool {
        let version = data.version();
        let before = self.current.as_ref().map_or(0, |s| s.version());
        let newer_lease =
            self.current.as_ref().is_none_or(|s| !Arc::ptr_eq(&s.pins.lease, &self.lease));
        if version < before || (version == before && !newer_lease) {
            return false;
        }
        if newer_lease && self.extend_snapshot_lease(&data) {
            return false;
        }
        let snapshot = Snapshot::new(data, &self.lease);
        if let Some(old) = self.current.replace(Arc::new(snapshot)) {
            if newer_lease {
                old.pins.lease.end();
            }
            self.older.retain(|older| older.pins.strong_count() > 0);
            let (snapshot, pins) = (Arc::downgrade(&old), Arc::downgrade(&old.pins));
            self.older.push(OlderVersion { snapshot, pins });
        }
        version > before
    }
}

impl Catalog {
    pub fn new(
        kv: Kv,
        clock: Clock,
        timer: Arc<dyn Timer>,
        limits: Limits,
        late_writes: LateWrites,
    ) -> Self {
        let lease = Arc::new(CatalogLease::new(Timestamp::ZERO, &timer, &limits));
        let state = State { current: None, older: Vec::new(), lease, expiration: Timestamp::ZERO };
        let history = history::CatalogHistory::new(limits.history_versions);
        Self { kv, clock, timer, limits, state: Mutex::new(state), late_writes, history }
    }

    /// Records a new liveness record, which lets the node serve for `isolation` after it expires.
    pub fn set_liveness(&self, expiration: Timestamp, isolation: Duration) {
        let mut state = self.state.lock();
        let until = expiration.add_nanos(nanos(isolation));
        if self.clock.now() < state.expiration {
            state.lease.renew(until);
        } else {
            // The record expired, so other nodes may have changed the catalog without waiting for
            // this one. Existing snapshots keep their old deadline until the catalog is read again.
            state.lease = Arc::new(CatalogLease::new(until, &self.timer, &self.limits));
        }
        state.expiration = expiration;
    }

    /// Shortens the lease before a liveness record is written that allows only `isolation`.
    pub fn limit_isolation(&self, isolation: Duration) {
        let state = self.state.lock();
        state.lease.shorten(state.expiration.add_nanos(nanos(isolation)));
    }

    /// Returns the current snapshot if the liveness record has expired, and the node serves as part
    /// of an isolated region.
    pub(crate) fn isolated_snapshot(&self) -> Option<Arc<Snapshot>> {
        let has_expired = self.clock.wall_nanos() >= self.state.lock().expiration.wall_nanos;
        self.leased_snapshot().filter(|_| has_expired)
    }

    /// Returns the oldest version that a statement on this node uses or may start with, or 0 before
    /// the first adoption. The server publishes it in the node's liveness record.
    #[must_use]
    pub fn min_version_in_use(&self) -> u64 {
        let mut state = self.state.lock();
        state.older.retain(|older| older.pins.strong_count() > 0);
        let current = state.current.as_ref().map_or(0, |s| s.version());
        let pins = state.older.iter().filter_map(|it| it.pins.upgrade());
        let pinned = pins.map(|it| it.version).fold(current, u64::min);
        // After the pins, because a late write is recorded before its pin is dropped.
        self.late_writes.min_version().map_or(pinned, |late| late.min(pinned))
    }

    /// Keeps the versions of the node's previous process in use until its last liveness record has
    /// expired. Before `Version::V0_2`, this must precede the first heartbeat.
    pub fn inherit_versions(&self, predecessor: &LivenessRecord) {
        self.late_writes.inherit(predecessor);
    }

    /// Adopts the version of a query, and describes the users of its tables that still have an
    /// older one. Once there is none, there will never be one again.
    pub async fn users(&self, query: &CatalogUsersQuery) -> Result<Vec<String>> {
        if self.version() < query.version {
            self.adopt_latest().await?;
        }
        if self.version() < query.version {
            return Ok(vec!["a node that has not read the change".to_owned()]);
        }
        if query.used_tables.is_empty() && query.written_tables.is_empty() {
            return Ok(Vec::new());
        }
        // Before its first heartbeat, the node cannot speak for its previous process.
        if !self.state.lock().lease.is_valid_at(0) {
            return Ok(vec!["a process that is starting".to_owned()]);
        }
        let mut users = BTreeSet::new();
        for older in &self.state.lock().older {
            let Some(pins) = older.pins.upgrade().filter(|it| it.version < query.version) else {
                continue;
            };
            if older.snapshot.strong_count() > 0 {
                users.insert("a statement that is being planned".to_owned());
            }
            users.extend(pins.sessions(query).into_iter().map(|id| format!("session {id:032x}")));
        }
        users.extend(self.late_writes.user(query));
        Ok(users.into_iter().collect())
    }

    /// Returns the newest version that this node knows, or 0 before the first adoption.
    #[must_use]
    pub fn version(&self) -> u64 {
        self.state.lock().current.as_ref().map_or(0, |s| s.version())
    }

    /// Pins the snapshot for a statement, which must hold it until its last batch has returned. If
    /// the liveness record has expired, waits for its renewal.
    pub async fn pin(&self) -> Result<Arc<Snapshot>> {
        // A session that has seen the rows of a transaction must also see its schema changes.
        if let Some(snapshot) = self.leased_snapshot().filter(|it| !it.has_pending_commit()) {
            return Ok(snapshot);
        }
        // The commit cannot be looked up, but its locks still keep statements from its tables.
        if let Some(snapshot) = self.isolated_snapshot() {
            return Ok(snapshot);
        }
        let mut left = self.limits.liveness_wait;
        loop {
            self.adopt_latest().await?;
            if let Some(snapshot) = self.leased_snapshot() {
                return Ok(snapshot);
            }
            while !self.is_alive() {
                if left.is_zero() {
                    let lapsed = "this node has no valid liveness record";
                    return Err(SqlError::new(SqlState::CANNOT_CONNECT_NOW, lapsed).with_hint(
                        "Repeat the statement when the node has joined its cluster again.",
                    ));
                }
                let pause = self.limits.liveness_poll_interval.min(left);
                self.timer.sleep(pause).await;
                left -= pause;
            }
        }
    }

    /// Whether the liveness record is valid.
    fn is_alive(&self) -> bool {
        self.state.lock().lease.is_valid_at(self.clock.wall_nanos())
    }

    /// Returns the current snapshot if it was read under the current liveness record.
    fn leased_snapshot(&self) -> Option<Arc<Snapshot>> {
        let state = self.state.lock();
        let current = state.current.as_ref()?;
        let valid = Arc::ptr_eq(&current.pins.lease, &state.lease)
            && state.lease.is_valid_at(self.clock.wall_nanos());
        valid.then(|| Arc::clone(current))
    }

    /// Returns the newest catalog that this node knows, even if its lease has expired.
    #[must_use]
    pub fn latest(&self) -> Option<Arc<CatalogData>> {
        self.state.lock().current.as_ref().map(|snapshot| snapshot.data())
    }

    /// Reads the catalog if it changed, and makes it the one that new statements use. Returns true
    /// if the version increased, in which case the caller should heartbeat its liveness record at
    /// once.
    pub async fn adopt_latest(&self) -> Result<bool> {
        loop {
            let (lease, known) = {
                let state = self.state.lock();
                (Arc::clone(&state.lease), state.current.as_ref().map(|s| Arc::clone(&s.data)))
            };
            let data = Box::pin(self.read(known)).await?;
            let mut state = self.state.lock();
            // A lease that began during the read does not cover it, so read again. Returning would
            // often leave the node without a catalog, because its first heartbeat begins a lease.
            if Arc::ptr_eq(&lease, &state.lease) {
                return Ok(state.install_catalog(data));
            }
        }
    }

    /// Reads the newest catalog version. Returns `known` if nothing changed, and otherwise reads
    /// only the changes if it can. It does not wait for a transaction that has yet to commit.
    async fn read(&self, known: Option<Arc<CatalogData>>) -> Result<Arc<CatalogData>> {
        let missing = || {
            SqlError::new(SqlState::OBJECT_NOT_IN_STATE, "the cluster has no catalog")
                .with_hint("The cluster is not initialized; run `crdb init`.")
        };
        let newest =
            sql(nonblocking::get_committed(self.kv.client(), layout::catalog_version_key()).await)?;
        let at = newest.read_timestamp.map(Timestamp::from);
        let record = Reply { responses: newest.responses }.value(0)?.ok_or_else(missing)?;
        if let Some(known) = known {
            if record == known.record_bytes {
                if let Some(at) = at {
                    self.history.confirm(&known, at);
                }
                return Ok(known);
            }
            if let Some(data) = self.read_changes(&known, record.clone()).await? {
                return Ok(data);
            }
        }
        let mut reply = self.read_at_least(&record, read::catalog_batch).await?;
        read::decode_catalog(&mut reply)?.ok_or_else(missing)
    }

    /// Sends a batch that begins with the version record, and sees the version `record` or a later
    /// one. It waits for an unfinished change only if that version is not below its intents.
    async fn read_at_least(&self, record: &[u8], batch: impl Fn() -> Batch) -> Result<Reply> {
        let requests = batch().into_requests();
        let responses =
            sql(nonblocking::read_below_intents(self.kv.client(), &requests).await)?.responses;
        let found = Reply { responses: Vec::from_iter(responses.first().cloned()) }.value(0)?;
        if let Some(found) = found
            && VersionRecord::decode(&found)?.version >= VersionRecord::decode(record)?.version
        {
            return Ok(Reply { responses });
        }
        sql(self.kv.send(batch(), None, None).await)
    }

    /// Applies the changes up to the version `record`, or a later one, to `known`. Returns `None`
    /// if the change log does not reach back to `known`.
    async fn read_changes(
        &self,
        known: &CatalogData,
        mut record: Bytes,
    ) -> Result<Option<Arc<CatalogData>>> {
        for _ in 0..self.limits.catalog_delta_reads {
            let Some(changed) = VersionRecord::decode(&record)?.changed_since(known.version())
            else {
                break;
            };
            let mut reply = self.read_at_least(&record, || read::changes_batch(&changed)).await?;
            match reply.value(0)? {
                Some(now) if now == record => {
                    return read::apply_changes(known, record, &changed, &mut reply).map(Some);
                }
                Some(now) => record = now,
                None => break,
            }
        }
        Ok(None)
    }

    /// Returns the catalog as of a past timestamp.
    pub async fn at(&self, as_of: AsOf) -> Result<Arc<Snapshot>> {
        if let Some(snapshot) = self.history.find(as_of.timestamp) {
            return Ok(snapshot);
        }
        self.read_at(as_of).await.or_else(|error| {
            // An isolated region has had one version since it last read the catalog. The read
            // comes first, because the link may be back before the node has noticed.
            let isolated =
                self.isolated_snapshot().filter(|_| error.code == SqlState::CANNOT_CONNECT_NOW);
            isolated.and_then(|it| self.history.find_since(&it, as_of.timestamp)).ok_or(error)
        })
    }

    async fn read_at(&self, as_of: AsOf) -> Result<Arc<Snapshot>> {
        let missing = || {
            SqlError::new(
                SqlState::INVALID_PARAMETER_VALUE,
                "AS OF SYSTEM TIME: the cluster did not exist at that time",
            )
        };
        let mut batch = Batch::new();
        batch.get(layout::catalog_version_key());
        let record = self.kv.read_as_of(batch, as_of).await?.value(0)?.ok_or_else(missing)?;
        let present = self.state.lock().current.as_ref().map(|s| s.data());
        let present = present.filter(|data| data.record_bytes == record);
        let data = match present.or_else(|| self.history.find_by_record(&record)) {
            Some(data) => data,
            None => {
                let mut reply = self.kv.read_as_of(read::catalog_batch(), as_of).await?;
                read::decode_catalog(&mut reply)?.ok_or_else(missing)?
            }
        };
        Ok(self.history.confirm(&data, as_of.timestamp))
    }

    /// Returns the number of the version that was current at `at`, if it is cached.
    pub fn version_at(&self, at: Timestamp) -> Option<u64> {
        self.history.find(at).map(|snapshot| snapshot.version())
    }

    pub fn elapsed_since(&self, started: u64) -> Duration {
        Duration::from_nanos(self.clock.wall_nanos().saturating_sub(started))
    }

    /// Sleeps between polls of a wait that began at `started`. The interval grows with the wait, so
    /// that a long wait causes little load.
    pub async fn pause(&self, started: u64) {
        let pause = self.limits.schema_change_poll_interval.max(self.elapsed_since(started) / 16);
        self.timer.sleep(pause).await;
    }
}
