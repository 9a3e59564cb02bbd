//! The catalog: a node's cache of all database and table descriptors.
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
//!    oldest pinned version.
//! 3. A snapshot's deadline is the expiration of the node's liveness record. After the record has
//!    expired, the deadline is extended only if the catalog, read under the next record, is
//!    unchanged. A node that was considered dead therefore cannot write with a stale catalog when
//!    it returns; see `lease`.
//! 4. No statement touches the rows of an offline table. So no row is written to the old index
//!    after the switch to a new one, and the switch neither loses nor resurrects a row.

mod bootstrap;
mod desc;
mod history;
mod lease;
pub(crate) mod partition;
mod relation;
mod retained;
mod zone_object;

use std::collections::{BTreeMap, HashMap};
use std::sync::{Arc, Weak};

pub(crate) use bootstrap::ROOT;
pub use bootstrap::{DEFAULT_DATABASE, FIRST_USER_ID, bootstrap};
use bytes::Bytes;
use crdb_allocator::SpanConfigs;
use crdb_keys::hlc::Clock;
use crdb_keys::{Timestamp, layout};
use crdb_proto::kv::KeyValue;
use crdb_value::{Result, SqlError, SqlState};
use crdb_zoneconfig::{ZoneConfig, ZoneConfigs};
pub use desc::{
    ColumnDesc, DatabaseDesc, DescState, Descriptor, DroppedSpan, IndexDesc, KeyColumn, TableDesc,
    VersionRecord,
};
use lease::CatalogLease;
use parking_lot::Mutex;
pub use partition::Partitioning;
pub(crate) use relation::{
    NewTable, TableName, VirtualDesc, index_definition, index_oid, key_list, undefined_table,
};
pub(crate) use retained::Retained;
pub use zone_object::ZoneName;
pub(crate) use zone_object::{ZoneObject, zone_error};

use crate::kv::{Batch, Kv, Reply, sql};
use crate::limits::Limits;
use crate::timer::Timer;

/// All descriptors at one catalog version.
#[derive(Debug)]
pub struct CatalogData {
    /// The record that the version was read from.
    pub record: VersionRecord,
    /// The stored bytes of `record`, which a change expects in its conditional put.
    pub(crate) record_bytes: Bytes,
    databases: BTreeMap<String, Arc<DatabaseDesc>>,
    tables: HashMap<u64, Arc<TableDesc>>,
    names: BTreeMap<(u64, String), u64>,
    /// The zone configurations of databases, tables and built-in zones.
    pub(crate) zones: ZoneConfigs,
    /// The keys that keep their zone configuration until they are collected, oldest first.
    pub(crate) retained: Vec<Retained>,
    /// The dropped databases that these keys belonged to, by id.
    dropped_databases: BTreeMap<u64, Arc<DatabaseDesc>>,
}

/// The catalog at one version, pinned for a statement. The node reports the version as in use while
/// the snapshot is held.
#[derive(Debug)]
pub struct Snapshot {
    data: Arc<CatalogData>,
    lease: Arc<CatalogLease>,
}

struct State {
    current: Option<Arc<Snapshot>>,
    older: Vec<(u64, Weak<Snapshot>)>,
    /// The lease of the current liveness record.
    lease: Arc<CatalogLease>,
}

/// A node's cached view of the catalog.
pub struct Catalog {
    pub(crate) kv: Kv,
    pub(crate) clock: Clock,
    pub(crate) timer: Arc<dyn Timer>,
    pub(crate) limits: Limits,
    state: Mutex<State>,
    history: history::CatalogHistory,
}

impl CatalogData {
    /// Returns the catalog version.
    #[must_use]
    pub fn version(&self) -> u64 {
        self.record.version
    }

    /// Lists the databases in name order, except those being dropped.
    pub fn databases(&self) -> impl Iterator<Item = &Arc<DatabaseDesc>> {
        self.databases.values().filter(|d| d.state == DescState::Public)
    }

    /// Finds a database by name, unless it is being dropped.
    #[must_use]
    pub fn database(&self, name: &str) -> Option<&Arc<DatabaseDesc>> {
        self.databases.get(name).filter(|d| d.state == DescState::Public)
    }

    /// Finds a database by name, in any state.
    pub(crate) fn database_any(&self, name: &str) -> Option<&Arc<DatabaseDesc>> {
        self.databases.get(name)
    }

    /// Finds a table by database and name, in any state.
    #[must_use]
    pub fn table(&self, database: u64, name: &str) -> Option<&Arc<TableDesc>> {
        self.tables.get(self.names.get(&(database, name.to_owned()))?)
    }

    /// Finds a table by id, in any state.
    #[must_use]
    pub fn table_by_id(&self, id: u64) -> Option<&Arc<TableDesc>> {
        self.tables.get(&id)
    }

    /// Lists the tables of a database in name order, except those being dropped.
    pub fn tables(&self, database: u64) -> impl Iterator<Item = &Arc<TableDesc>> {
        self.all_tables(database).filter(|t| t.state != DescState::Dropping)
    }

    pub(crate) fn all_tables(&self, database: u64) -> impl Iterator<Item = &Arc<TableDesc>> {
        self.names
            .range((database, String::new())..)
            .take_while(move |((db, _), _)| *db == database)
            .filter_map(|(_, id)| self.tables.get(id))
    }

    /// Returns the batch that reads the whole catalog.
    fn batch() -> Batch {
        let mut batch = Batch::new();
        batch.get(layout::catalog_version_key());
        for span in [
            layout::descriptor_span(),
            layout::namespace_span(),
            layout::zone_config_span(),
            layout::retained_span(),
        ] {
            batch.scan(&span, 0, 0, false);
        }
        batch
    }

    /// Decodes the reply to [`Self::batch`]. Returns `None` if there is no catalog.
    fn decode(reply: &mut Reply) -> Result<Option<Arc<Self>>> {
        let Some(record_bytes) = reply.value(0)? else { return Ok(None) };
        let mut data = Self {
            record: VersionRecord::decode(&record_bytes)?,
            record_bytes,
            databases: BTreeMap::new(),
            tables: HashMap::new(),
            names: BTreeMap::new(),
            zones: ZoneConfigs::default(),
            retained: Vec::new(),
            dropped_databases: BTreeMap::new(),
        };
        for row in reply.page(1)?.all_rows()? {
            match Descriptor::decode(&row.value)? {
                Descriptor::Database(db) => {
                    data.databases.insert(db.name.clone(), db);
                }
                Descriptor::Table(table) => {
                    data.tables.insert(table.id, table);
                }
            }
        }
        for row in reply.page(2)?.all_rows()? {
            if let Some((parent @ 1.., name)) = layout::parse_namespace_key(&row.key) {
                let id = <[u8; 8]>::try_from(row.value.as_ref()).map(u64::from_be_bytes);
                let id = id.map_err(|_| {
                    SqlError::new(
                        SqlState::DATA_CORRUPTED,
                        format!("stored name {name} is damaged"),
                    )
                })?;
                data.names.insert((parent, name.to_owned()), id);
            }
        }
        let zone = |row: KeyValue| -> Result<(u64, ZoneConfig)> {
            let id = layout::parse_zone_config_key(&row.key).ok_or_else(|| damaged_zone("its key"));
            let config = ZoneConfig::decode(&row.value).map_err(damaged_zone);
            Ok((id?, config?))
        };
        data.zones = reply.page(3)?.all_rows()?.into_iter().map(zone).collect::<Result<_>>()?;
        for row in reply.page(4)?.all_rows()? {
            data.add_retained(Retained::decode(&row.value)?);
        }
        Ok(Some(Arc::new(data)))
    }

    fn add_retained(&mut self, record: Retained) {
        let id = record.table.database;
        if !self.has_database(id) {
            let (name, state) = (record.database_name.clone(), DescState::Dropping);
            let database = DatabaseDesc { id, name, state, modified: 0, modified_nanos: 0 };
            self.dropped_databases.insert(id, Arc::new(database));
        }
        self.retained.push(record);
    }

    /// Whether the database `id` has a descriptor, in any state.
    pub(crate) fn has_database(&self, id: u64) -> bool {
        self.databases.values().any(|database| database.id == id)
    }

    /// Compiles the zone configurations into the span configurations that stores apply.
    #[must_use]
    pub fn span_configs(&self) -> SpanConfigs {
        self.zones.span_configs(self.zone_spans())
    }

    pub(crate) fn unfinished(&self) -> impl Iterator<Item = &Arc<TableDesc>> {
        self.tables.values().filter(|t| t.state != DescState::Public)
    }

    pub(crate) fn unfinished_databases(&self) -> impl Iterator<Item = &Arc<DatabaseDesc>> {
        self.databases.values().filter(|d| d.state != DescState::Public)
    }
}

fn damaged_zone(why: impl std::fmt::Display) -> SqlError {
    SqlError::new(
        SqlState::DATA_CORRUPTED,
        format!("a stored zone configuration is damaged: {why}"),
    )
}

impl Snapshot {
    /// Returns the descriptors without pinning their version.
    pub(crate) fn data(&self) -> Arc<CatalogData> {
        Arc::clone(&self.data)
    }

    /// Returns the source of the snapshot's deadline, which advances with each liveness heartbeat.
    pub(crate) fn lease(&self) -> Arc<dyn crdb_kv::TxnDeadline> {
        Arc::<CatalogLease>::clone(&self.lease)
    }

    /// Returns the time after which the snapshot may not be used for reads or writes.
    #[must_use]
    pub fn deadline(&self) -> Timestamp {
        crdb_kv::TxnDeadline::until(&*self.lease)
    }
}

impl std::ops::Deref for Snapshot {
    type Target = CatalogData;

    fn deref(&self) -> &CatalogData {
        &self.data
    }
}

impl State {
    /// Makes `data`, read under the current lease, the catalog for new statements. Returns whether
    /// the version increased.
    fn adopt(&mut self, data: Arc<CatalogData>) -> bool {
        let version = data.version();
        let before = self.current.as_ref().map_or(0, |s| s.version());
        let newer_lease = self.current.as_ref().is_none_or(|s| !Arc::ptr_eq(&s.lease, &self.lease));
        if version < before || (version == before && !newer_lease) {
            return false;
        }
        if newer_lease && self.carry_over(&data) {
            return false;
        }
        let snapshot = Snapshot { data, lease: Arc::clone(&self.lease) };
        if let Some(old) = self.current.replace(Arc::new(snapshot)) {
            if newer_lease {
                old.lease.end();
            }
            self.older.retain(|(_, snapshot)| snapshot.strong_count() > 0);
            self.older.push((old.version(), Arc::downgrade(&old)));
        }
        version > before
    }
}

impl Catalog {
    pub(crate) fn new(kv: Kv, clock: Clock, timer: Arc<dyn Timer>, limits: Limits) -> Self {
        let lease = Arc::new(CatalogLease::new(Timestamp::ZERO, &timer, &limits));
        let state = State { current: None, older: Vec::new(), lease };
        let history = history::CatalogHistory::new(limits.history_versions);
        Self { kv, clock, timer, limits, state: Mutex::new(state), history }
    }

    /// See [`crate::SqlNode::set_liveness_expiration`].
    pub(crate) fn set_liveness_expiration(&self, expiration: Timestamp) {
        let mut state = self.state.lock();
        if state.lease.is_valid_at(self.clock.now().wall_nanos) {
            state.lease.renew(expiration);
        } else {
            // The record expired, so other nodes may have changed the catalog without waiting for
            // this one. Existing snapshots keep their old deadline until the catalog is read again.
            state.lease = Arc::new(CatalogLease::new(expiration, &self.timer, &self.limits));
        }
    }

    /// Returns the oldest version that a statement on this node uses or may start with, or 0 before
    /// the first adoption. The server publishes it in the node's liveness record.
    #[must_use]
    pub fn min_version_in_use(&self) -> u64 {
        let mut state = self.state.lock();
        state.older.retain(|(_, snapshot)| snapshot.strong_count() > 0);
        let current = state.current.as_ref().map_or(0, |s| s.version());
        state.older.iter().map(|(version, _)| *version).fold(current, u64::min)
    }

    /// Returns the newest version that this node knows, or 0 before the first adoption.
    #[must_use]
    pub fn version(&self) -> u64 {
        self.state.lock().current.as_ref().map_or(0, |s| s.version())
    }

    /// Pins the snapshot for a statement, which must hold it until its last batch has returned. If
    /// the liveness record has expired, waits for its renewal.
    pub async fn pin(&self) -> Result<Arc<Snapshot>> {
        if let Some(snapshot) = self.usable() {
            return Ok(snapshot);
        }
        let mut left = self.limits.liveness_wait;
        loop {
            self.adopt_latest().await?;
            if let Some(snapshot) = self.usable() {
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
    fn usable(&self) -> Option<Arc<Snapshot>> {
        let state = self.state.lock();
        let current = state.current.as_ref()?;
        let valid = Arc::ptr_eq(&current.lease, &state.lease)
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
            let data = self.read(known).await?;
            let mut state = self.state.lock();
            // A lease that began during the read does not cover it, so read again. Returning would
            // often leave the node without a catalog, because its first heartbeat begins a lease.
            if Arc::ptr_eq(&lease, &state.lease) {
                return Ok(state.adopt(data));
            }
        }
    }

    /// Reads the newest catalog version. Returns `known` if nothing changed.
    async fn read(&self, known: Option<Arc<CatalogData>>) -> Result<Arc<CatalogData>> {
        let missing = || {
            SqlError::new(SqlState::OBJECT_NOT_IN_STATE, "the cluster has no catalog")
                .with_hint("The cluster is not initialized; run `crdb init`.")
        };
        if let Some(known) = known {
            let mut batch = Batch::new();
            batch.get(layout::catalog_version_key());
            let (mut reply, at) = sql(self.kv.send_timed(batch, None, None).await)?;
            if reply.value(0)?.ok_or_else(missing)? == known.record_bytes {
                if let Some(at) = at {
                    self.history.confirm(&known, at);
                }
                return Ok(known);
            }
        }
        let mut reply = sql(self.kv.send(CatalogData::batch(), None, None).await)?;
        CatalogData::decode(&mut reply)?.ok_or_else(missing)
    }
}
