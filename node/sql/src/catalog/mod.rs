//! The catalog: databases and tables, their versions, and how they change under running statements.
//!
//! What it is: a cached snapshot of all descriptors at one catalog version, the account of which
//! versions statements of this node still use, and the versions of the past that are read (`past`).
//! What it is not: it changes nothing (`schema` does), and watches nothing by itself; the server
//! calls [`Catalog::adopt_latest`] and writes [`Catalog::min_version_in_use`] into the node's
//! liveness record.
//!
//! Invariants:
//! 1. One key, the version record, is written by every change, conditionally on its old value: all
//!    changes of the catalog are in one order.
//! 2. A statement pins one snapshot from its first look-up to its last batch; the oldest pinned
//!    version is what the node reports.
//! 3. A snapshot may be used only under a liveness record: its deadline is that record's
//!    expiration. Once a record has lapsed the deadline moves again only when the catalog, read
//!    under the next record, is still that of the snapshot. A node that was counted out thus cannot
//!    write by an outdated catalog after it came back, see `lease`.
//! 4. While a table is offline no statement touches its rows; so no row of the old index is written
//!    after, and none is lost or comes back by, the switch to the new index.

mod bootstrap;
mod desc;
mod lease;
pub(crate) mod partition;
mod past;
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
use lease::Lease;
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
    /// Its stored bytes, what a change is conditional on.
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

/// The catalog at one version, as statements use it. As long as it is held the node reports its
/// version as in use.
#[derive(Debug)]
pub struct Snapshot {
    data: Arc<CatalogData>,
    lease: Arc<Lease>,
}

struct State {
    current: Option<Arc<Snapshot>>,
    older: Vec<(u64, Weak<Snapshot>)>,
    /// That of the present liveness record.
    lease: Arc<Lease>,
}

/// The catalog as a node knows it.
pub struct Catalog {
    pub(crate) kv: Kv,
    pub(crate) clock: Clock,
    pub(crate) timer: Arc<dyn Timer>,
    pub(crate) limits: Limits,
    state: Mutex<State>,
    past: past::Past,
}

impl CatalogData {
    /// The version.
    #[must_use]
    pub fn version(&self) -> u64 {
        self.record.version
    }

    /// Databases by name, those under a DROP left out.
    pub fn databases(&self) -> impl Iterator<Item = &Arc<DatabaseDesc>> {
        self.databases.values().filter(|d| d.state == DescState::Public)
    }

    /// A database by name.
    #[must_use]
    pub fn database(&self, name: &str) -> Option<&Arc<DatabaseDesc>> {
        self.databases.get(name).filter(|d| d.state == DescState::Public)
    }

    /// A database by name, whatever its state.
    pub(crate) fn database_any(&self, name: &str) -> Option<&Arc<DatabaseDesc>> {
        self.databases.get(name)
    }

    /// A table by database and name, whatever its state.
    #[must_use]
    pub fn table(&self, database: u64, name: &str) -> Option<&Arc<TableDesc>> {
        self.tables.get(self.names.get(&(database, name.to_owned()))?)
    }

    /// A table by id, whatever its state.
    #[must_use]
    pub fn table_by_id(&self, id: u64) -> Option<&Arc<TableDesc>> {
        self.tables.get(&id)
    }

    /// Tables of a database by name, those under a DROP left out.
    pub fn tables(&self, database: u64) -> impl Iterator<Item = &Arc<TableDesc>> {
        self.all_tables(database).filter(|t| t.state != DescState::Dropping)
    }

    pub(crate) fn all_tables(&self, database: u64) -> impl Iterator<Item = &Arc<TableDesc>> {
        self.names
            .range((database, String::new())..)
            .take_while(move |((db, _), _)| *db == database)
            .filter_map(|(_, id)| self.tables.get(id))
    }

    /// Reads all of it.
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

    /// What [`Self::batch`] found; none where there is no catalog.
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
        for row in reply.page(1)?.whole()? {
            match Descriptor::decode(&row.value)? {
                Descriptor::Database(db) => {
                    data.databases.insert(db.name.clone(), db);
                }
                Descriptor::Table(table) => {
                    data.tables.insert(table.id, table);
                }
            }
        }
        for row in reply.page(2)?.whole()? {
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
        data.zones = reply.page(3)?.whole()?.into_iter().map(zone).collect::<Result<_>>()?;
        for row in reply.page(4)?.whole()? {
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

    /// Whether the database `id` has a descriptor, whatever its state.
    pub(crate) fn has_database(&self, id: u64) -> bool {
        self.databases.values().any(|database| database.id == id)
    }

    /// What ranges should be like, by their keys, as the stores go by it.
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
    /// The descriptors alone, which do not count as in use.
    pub(crate) fn data(&self) -> Arc<CatalogData> {
        Arc::clone(&self.data)
    }

    /// What its deadline is read from; it moves on while the node's liveness record is renewed.
    pub(crate) fn lease(&self) -> Arc<dyn crdb_kv::TxnDeadline> {
        Arc::<Lease>::clone(&self.lease)
    }

    /// The time after which nothing may be read or written by this snapshot.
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
    /// Makes `data`, which was read under the present lease, the catalog of new statements. Returns
    /// whether the version rose.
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
        let lease = Arc::new(Lease::new(Timestamp::ZERO, &timer, &limits));
        let state = State { current: None, older: Vec::new(), lease };
        let past = past::Past::new(limits.past_versions);
        Self { kv, clock, timer, limits, state: Mutex::new(state), past }
    }

    /// See [`crate::SqlNode::set_liveness_expiration`].
    pub(crate) fn set_liveness_expiration(&self, expiration: Timestamp) {
        let mut state = self.state.lock();
        if state.lease.is_valid_at(self.clock.now().wall_nanos) {
            state.lease.renew(expiration);
        } else {
            // The record lapsed: others may have gone on without this node. What was read under
            // the old record keeps its deadline until the catalog was read again.
            state.lease = Arc::new(Lease::new(expiration, &self.timer, &self.limits));
        }
    }

    /// The oldest version that a statement of this node uses or may start with; 0 before the first
    /// adoption. Belongs into the node's liveness record.
    #[must_use]
    pub fn min_version_in_use(&self) -> u64 {
        let mut state = self.state.lock();
        state.older.retain(|(_, snapshot)| snapshot.strong_count() > 0);
        let current = state.current.as_ref().map_or(0, |s| s.version());
        state.older.iter().map(|(version, _)| *version).fold(current, u64::min)
    }

    /// The newest version this node knows; 0 before the first adoption.
    #[must_use]
    pub fn version(&self) -> u64 {
        self.state.lock().current.as_ref().map_or(0, |s| s.version())
    }

    /// The snapshot a statement runs on. Hold it until the statement's last batch has returned.
    /// Waits for a liveness record that has lapsed to be valid again.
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
                let pause = self.limits.liveness_pause.min(left);
                self.timer.sleep(pause).await;
                left -= pause;
            }
        }
    }

    /// Whether the liveness record is valid.
    fn is_alive(&self) -> bool {
        self.state.lock().lease.is_valid_at(self.clock.wall_nanos())
    }

    /// The current snapshot if it was read under the present liveness record.
    fn usable(&self) -> Option<Arc<Snapshot>> {
        let state = self.state.lock();
        let current = state.current.as_ref()?;
        let valid = Arc::ptr_eq(&current.lease, &state.lease)
            && state.lease.is_valid_at(self.clock.wall_nanos());
        valid.then(|| Arc::clone(current))
    }

    /// The newest version that this node knows, whether or not statements may still use it.
    #[must_use]
    pub fn latest(&self) -> Option<Arc<CatalogData>> {
        self.state.lock().current.as_ref().map(|snapshot| snapshot.data())
    }

    /// Reads the catalog if it changed and makes it the one that new statements use. True when this
    /// node's version rose: then its liveness record is best written at once.
    pub async fn adopt_latest(&self) -> Result<bool> {
        loop {
            let (lease, known) = {
                let state = self.state.lock();
                (Arc::clone(&state.lease), state.current.as_ref().map(|s| Arc::clone(&s.data)))
            };
            let data = self.read(known).await?;
            let mut state = self.state.lock();
            // A lease that began during the read does not vouch for it. The first heartbeat of
            // every node begins one, so the caller would often stay without any catalog.
            if Arc::ptr_eq(&lease, &state.lease) {
                return Ok(state.adopt(data));
            }
        }
    }

    /// The catalog at its newest version; `known` if nothing changed.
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
                    self.past.confirm(&known, at);
                }
                return Ok(known);
            }
        }
        let mut reply = sql(self.kv.send(CatalogData::batch(), None, None).await)?;
        CatalogData::decode(&mut reply)?.ok_or_else(missing)
    }
}
