//! One version of the catalog: its descriptors, how they are read from the KV layer, and the
//! snapshot that pins them for a statement.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use crdb_allocator::SpanConfigs;
use crdb_keys::{Timestamp, layout};
use crdb_proto::kv::KeyValue;
use crdb_value::{Result, SqlError, SqlState};
use crdb_zoneconfig::{ZoneConfig, ZoneConfigs};

use super::elements::ForeignKey;
use super::lease::CatalogLease;
use super::pins::{TablePin, TableUse, VersionPins};
use super::role::Roles;
use super::{
    ChangedKeys, DatabaseDesc, DescState, Descriptor, Retained, SequenceDesc, TableDesc,
    VersionRecord,
};
use crate::kv::{Batch, Reply};

/// All descriptors at one catalog version.
#[derive(Clone, Debug)]
pub struct CatalogData {
    /// The record that the version was read from.
    pub record: VersionRecord,
    /// The stored bytes of `record`, which a change expects in its conditional put.
    pub(crate) record_bytes: Bytes,
    pub(super) databases: BTreeMap<String, Arc<DatabaseDesc>>,
    pub(super) tables: HashMap<u64, Arc<TableDesc>>,
    pub(super) sequences: HashMap<u64, Arc<SequenceDesc>>,
    /// The ids of tables and sequences, by database and name.
    pub(super) names: BTreeMap<(u64, Arc<str>), u64>,
    pub(crate) roles: Roles,
    /// The zone configurations of databases, tables and built-in zones.
    pub(crate) zones: ZoneConfigs,
    /// The keys that keep their zone configuration until they are collected, oldest first.
    pub(crate) retained: Vec<Retained>,
    /// The dropped databases that retained keys belonged to, by id.
    pub(super) dropped_databases: BTreeMap<u64, Arc<DatabaseDesc>>,
    /// Computed on first use.
    pub(super) links: OnceLock<Arc<TableLinks>>,
}

/// The reverse mappings of databases, and of the elements of all tables.
#[derive(Debug, Default)]
pub(super) struct TableLinks {
    /// The tables with a foreign key to each table, sorted.
    children: HashMap<u64, BTreeSet<u64>>,
    /// The table of each index and constraint, by OID.
    owners: HashMap<u32, u64>,
    databases: HashMap<u64, Arc<DatabaseDesc>>,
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

    /// Finds a database by id, unless it is being dropped.
    pub(crate) fn database_by_id(&self, id: u64) -> Option<&Arc<DatabaseDesc>> {
        self.links().databases.get(&id)
    }

    /// Finds a database by name, in any state.
    pub(crate) fn database_in_any_state(&self, name: &str) -> Option<&Arc<DatabaseDesc>> {
        self.databases.get(name)
    }

    /// Finds a table by database and name, in any state.
    #[must_use]
    pub fn table(&self, database: u64, name: &str) -> Option<&Arc<TableDesc>> {
        self.tables.get(self.names.get(&(database, name.into()))?)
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
        self.relations(database).filter_map(|id| self.tables.get(id))
    }

    /// Lists the ids of a database's tables and sequences in name order.
    fn relations(&self, database: u64) -> impl Iterator<Item = &u64> {
        let names = self.names.range((database, Arc::from(""))..);
        names.take_while(move |((db, _), _)| *db == database).map(|(_, id)| id)
    }

    /// Finds a sequence by database and name.
    pub(crate) fn sequence(&self, database: u64, name: &str) -> Option<&Arc<SequenceDesc>> {
        self.sequences.get(self.names.get(&(database, name.into()))?)
    }

    pub(crate) fn sequence_by_id(&self, id: u64) -> Option<&Arc<SequenceDesc>> {
        self.sequences.get(&id)
    }

    /// Lists the sequences of a database in name order.
    pub(crate) fn sequences(&self, database: u64) -> impl Iterator<Item = &Arc<SequenceDesc>> {
        self.relations(database).filter_map(|id| self.sequences.get(id))
    }

    /// Lists the sequences that columns of a table own.
    pub(crate) fn owned_sequences(
        &self,
        table: &TableDesc,
    ) -> impl Iterator<Item = &Arc<SequenceDesc>> {
        let id = table.id;
        self.sequences(table.database)
            .filter(move |it| it.owner.is_some_and(|owner| owner.table == id))
    }

    /// Whether a table or sequence has this name, in any state.
    pub(crate) fn has_relation(&self, database: u64, name: &str) -> bool {
        self.names.contains_key(&(database, name.into()))
    }

    /// Lists the tables of a database that have an index of this name.
    pub(crate) fn tables_with_index(
        &self,
        database: u64,
        name: &str,
    ) -> impl Iterator<Item = &Arc<TableDesc>> {
        self.tables.values().filter(move |table| {
            table.database == database
                && table.state != DescState::Dropping
                && (table.primary.name == name
                    || table.elements.indexes.iter().any(|it| it.name == name))
        })
    }

    fn links(&self) -> &TableLinks {
        self.links.get_or_init(|| {
            let mut links = TableLinks::default();
            for table in self.tables.values().filter(|it| it.state != DescState::Dropping) {
                for key in &table.elements.foreign_keys {
                    links.children.entry(key.parent).or_default().insert(table.id);
                }
                links.owners.extend(table.elements.oids().map(|oid| (oid, table.id)));
            }
            links.databases.extend(self.databases().map(|it| (it.id, Arc::clone(it))));
            Arc::new(links)
        })
    }

    /// Lists the foreign keys that reference a table, each with its own table.
    pub(crate) fn foreign_keys_to(
        &self,
        parent: u64,
    ) -> impl Iterator<Item = (&Arc<TableDesc>, &ForeignKey)> {
        let children = self.links().children.get(&parent).into_iter().flatten();
        children.filter_map(|id| self.tables.get(id)).flat_map(move |child| {
            let keys = child.elements.foreign_keys.iter();
            keys.filter(move |key| key.parent == parent).map(move |key| (child, key))
        })
    }

    /// Finds the table of the secondary index or constraint with this OID.
    pub(crate) fn element_table(&self, oid: u32) -> Option<&Arc<TableDesc>> {
        self.tables.get(self.links().owners.get(&oid)?)
    }

    /// Returns the batch that reads the whole catalog.
    pub(super) fn batch() -> Batch {
        let mut batch = Self::changes_batch(&ChangedKeys { descriptors: Vec::new(), zones: true });
        batch.scan(&layout::descriptor_span(), 0, 0, false);
        batch
    }

    /// Returns the batch that reads the version record and the keys in `changed`.
    pub(super) fn changes_batch(changed: &ChangedKeys) -> Batch {
        let mut batch = Batch::new();
        batch.get(layout::catalog_version_key());
        for id in &changed.descriptors {
            batch.get(layout::descriptor_key(*id));
        }
        if changed.zones {
            batch.scan(&layout::zone_config_span(), 0, 0, false);
            batch.scan(&layout::retained_span(), 0, 0, false);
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
            sequences: HashMap::new(),
            links: OnceLock::new(),
            names: BTreeMap::new(),
            roles: Roles::default(),
            zones: ZoneConfigs::default(),
            retained: Vec::new(),
            dropped_databases: BTreeMap::new(),
        };
        for row in reply.page(3)?.all_rows()? {
            data.insert(Descriptor::decode(&row.value)?);
        }
        data.decode_zones(reply, 1)?;
        Ok(Some(Arc::new(data.with_dropped_databases())))
    }

    /// Returns the version `record`, given the reply to [`Self::changes_batch`].
    pub(super) fn with_changes(
        &self,
        record_bytes: Bytes,
        changed: &ChangedKeys,
        reply: &mut Reply,
    ) -> Result<Arc<Self>> {
        let mut data = Self { links: OnceLock::new(), ..self.clone() };
        (data.record, data.record_bytes) = (VersionRecord::decode(&record_bytes)?, record_bytes);
        // Remove all first, because a new object may have the name of a dropped one.
        changed.descriptors.iter().for_each(|id| data.remove(*id));
        for at in 1..=changed.descriptors.len() {
            if let Some(bytes) = reply.value(at)? {
                data.insert(Descriptor::decode(&bytes)?);
            }
        }
        if changed.zones {
            data.decode_zones(reply, changed.descriptors.len() + 1)?;
        }
        Ok(Arc::new(data.with_dropped_databases()))
    }

    fn insert(&mut self, descriptor: Descriptor) {
        match descriptor {
            Descriptor::Database(database) => {
                self.databases.insert(database.name.clone(), database);
            }
            Descriptor::Table(table) => {
                self.names.insert((table.database, table.name.as_str().into()), table.id);
                self.tables.insert(table.id, table);
            }
            Descriptor::Sequence(sequence) => {
                self.names.insert((sequence.database, sequence.name.as_str().into()), sequence.id);
                self.sequences.insert(sequence.id, sequence);
            }
            Descriptor::Role(role) => self.roles.insert(role),
        }
    }

    fn remove(&mut self, id: u64) {
        if let Some(table) = self.tables.remove(&id) {
            self.names.remove(&(table.database, table.name.as_str().into()));
        } else if let Some(sequence) = self.sequences.remove(&id) {
            self.names.remove(&(sequence.database, sequence.name.as_str().into()));
        } else if !self.roles.remove(id) {
            self.databases.retain(|_, database| database.id != id);
        }
    }

    /// Decodes the zone configurations at position `at` of a reply, and the retained keys after it.
    fn decode_zones(&mut self, reply: &mut Reply, at: usize) -> Result<()> {
        let zone = |row: KeyValue| -> Result<(u64, ZoneConfig)> {
            let id = layout::parse_zone_config_key(&row.key)
                .ok_or_else(|| corrupt_zone_error("its key"));
            let config = ZoneConfig::decode(&row.value).map_err(corrupt_zone_error);
            Ok((id?, config?))
        };
        self.zones = reply.page(at)?.all_rows()?.into_iter().map(zone).collect::<Result<_>>()?;
        let retained = reply.page(at + 1)?.all_rows()?;
        self.retained =
            retained.iter().map(|row| Retained::decode(&row.value)).collect::<Result<_>>()?;
        Ok(())
    }

    fn with_dropped_databases(mut self) -> Self {
        let orphans = self.retained.iter().filter(|it| !self.has_database(it.table.database));
        let databases = orphans.map(|record| {
            let (id, name) = (record.table.database, record.database_name.clone());
            let state = DescState::Dropping;
            (
                id,
                Arc::new(DatabaseDesc {
                    id,
                    name,
                    defaults: BTreeMap::new(),
                    access: Default::default(),
                    state,
                    modified: 0,
                    modified_nanos: 0,
                }),
            )
        });
        self.dropped_databases = databases.collect();
        self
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
    pub(super) pins: Arc<VersionPins>,
}

impl Snapshot {
    pub(super) fn new(data: Arc<CatalogData>, lease: &Arc<CatalogLease>) -> Self {
        Self { pins: VersionPins::new(data.version(), Arc::clone(lease)), data }
    }

    /// Pins only some tables, so that the snapshot can be dropped.
    pub(crate) fn pin_tables(&self, session: u128, tables: Arc<[TableUse]>) -> TablePin {
        self.pins.pin(session, tables)
    }

    /// Returns the descriptors without pinning their version.
    pub(crate) fn data(&self) -> Arc<CatalogData> {
        Arc::clone(&self.data)
    }

    /// Returns the time after which the snapshot may not be used for reads or writes.
    #[must_use]
    pub fn deadline(&self) -> Timestamp {
        crdb_kv::TxnDeadline::until(&*self.pins.lease)
    }
}

impl std::ops::Deref for Snapshot {
    type Target = CatalogData;

    fn deref(&self) -> &CatalogData {
        &self.data
    }
}
