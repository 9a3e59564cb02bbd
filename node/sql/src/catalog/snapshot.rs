//! One version of the catalog: its descriptors, how they are read from the KV layer, and the
//! snapshot that pins them for a statement.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use bytes::Bytes;
use crdb_allocator::SpanConfigs;
use crdb_keys::{Timestamp, layout};
use crdb_proto::kv::KeyValue;
use crdb_value::{Result, SqlError, SqlState};
use crdb_zoneconfig::{ZoneConfig, ZoneConfigs};

use super::lease::CatalogLease;
use super::{DatabaseDesc, DescState, Descriptor, Retained, TableDesc, VersionRecord};
use crate::kv::{Batch, Reply};

/// All descriptors at one catalog version.
#[derive(Debug)]
pub struct CatalogData {
    /// The record that the version was read from.
    pub record: VersionRecord,
    /// The stored bytes of `record`, which a change expects in its conditional put.
    pub(crate) record_bytes: Bytes,
    pub(super) databases: BTreeMap<String, Arc<DatabaseDesc>>,
    pub(super) tables: HashMap<u64, Arc<TableDesc>>,
    pub(super) names: BTreeMap<(u64, String), u64>,
    /// The zone configurations of databases, tables and built-in zones.
    pub(crate) zones: ZoneConfigs,
    /// The keys that keep their zone configuration until they are collected, oldest first.
    pub(crate) retained: Vec<Retained>,
    /// The dropped databases that retained keys belonged to, by id.
    pub(super) dropped_databases: BTreeMap<u64, Arc<DatabaseDesc>>,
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
    pub(crate) fn database_in_any_state(&self, name: &str) -> Option<&Arc<DatabaseDesc>> {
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
    pub(super) fn batch() -> Batch {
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
    pub(super) fn decode(reply: &mut Reply) -> Result<Option<Arc<Self>>> {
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
            let id = layout::parse_zone_config_key(&row.key)
                .ok_or_else(|| corrupt_zone_error("its key"));
            let config = ZoneConfig::decode(&row.value).map_err(corrupt_zone_error);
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

    pub(crate) fn unfinished_tables(&self) -> impl Iterator<Item = &Arc<TableDesc>> {
        self.tables.values().filter(|t| t.state != DescState::Public)
    }

    pub(crate) fn unfinished_databases(&self) -> impl Iterator<Item = &Arc<DatabaseDesc>> {
        self.databases.values().filter(|d| d.state != DescState::Public)
    }
}

fn corrupt_zone_error(why: impl std::fmt::Display) -> SqlError {
    SqlError::new(
        SqlState::DATA_CORRUPTED,
        format!("a stored zone configuration is damaged: {why}"),
    )
}

/// The catalog at one version, pinned for a statement. The node reports the version as in use while
/// the snapshot is held.
#[derive(Debug)]
pub struct Snapshot {
    pub(super) data: Arc<CatalogData>,
    pub(super) lease: Arc<CatalogLease>,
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
