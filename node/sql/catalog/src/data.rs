//! One version of the catalog: its descriptors, and their lookup by name and id.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use crdb_allocator::SpanConfigs;
use crdb_keys::layout;
use crdb_proto::kv::KeyValue;
use crdb_value::system_names::{PUBLIC, PUBLIC_OID};
use crdb_value::{Result, SqlError, SqlState};
use crdb_zoneconfig::{ZoneConfig, ZoneConfigs};

use super::elements::ForeignKey;
use super::enums::TypeDesc;
use super::lock::{LockMode, SchemaLock};
use super::reserved_names::Reservation;
use super::role::Roles;
use super::schemas::{OnCommit, SchemaDesc};
use super::{
    DatabaseDesc, DescState, Descriptor, Retained, SequenceDesc, TableDesc, VersionRecord,
};

/// The bit that marks a historical version in which offline tables were made readable.
const HISTORICAL_BIT: u64 = 1 << 63;

/// The stored zone configurations and retained keys of one version.
#[derive(Default)]
pub struct StoredZones {
    /// The rows of the span of zone configurations.
    pub configs: Vec<KeyValue>,
    /// The rows of the span of retained keys.
    pub retained: Vec<KeyValue>,
}

/// All descriptors at one catalog version.
#[derive(Clone, Debug)]
pub struct CatalogData {
    /// The record that the version was read from.
    pub record: VersionRecord,
    /// The stored bytes of `record`, which a change expects in its conditional put.
    pub record_bytes: Bytes,
    pub(super) databases: BTreeMap<String, Arc<DatabaseDesc>>,
    pub(super) tables: HashMap<u64, Arc<TableDesc>>,
    pub(super) sequences: HashMap<u64, Arc<SequenceDesc>>,
    /// The schemas by id, including the initial ones.
    pub(super) schemas: HashMap<u64, Arc<SchemaDesc>>,
    /// The ids of schemas, by database and name.
    pub(super) schema_names: BTreeMap<(u64, Arc<str>), u64>,
    /// The ids of tables and sequences, by database, name and schema.
    pub(super) names: BTreeMap<(u64, Arc<str>, u64), u64>,
    pub(super) types: BTreeMap<u64, Arc<TypeDesc>>,
    /// The ids of enums, by schema and name.
    pub(super) type_names: BTreeMap<(u64, Arc<str>), u64>,
    pub roles: Roles,
    pub(super) locks: BTreeMap<u64, Arc<SchemaLock>>,
    pub(super) reservations: BTreeMap<u64, Arc<Reservation>>,
    /// The zone configurations of databases, tables and built-in zones.
    pub zones: ZoneConfigs,
    /// The keys that keep their zone configuration until they are collected, oldest first.
    pub retained: Vec<Retained>,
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
    /// The partitions of each partitioned table, sorted.
    partitions: HashMap<u64, BTreeSet<u64>>,
    /// The views, and the tables with policies, that use each relation or type, sorted.
    users: HashMap<u64, BTreeSet<u64>>,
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
    pub fn database_by_id(&self, id: u64) -> Option<&Arc<DatabaseDesc>> {
        self.links().databases.get(&id)
    }

    /// Finds a database by name, in any state.
    pub fn database_in_any_state(&self, name: &str) -> Option<&Arc<DatabaseDesc>> {
        self.databases.get(name)
    }

    /// Finds a schema by database and name.
    pub fn schema(&self, database: u64, name: &str) -> Option<&Arc<SchemaDesc>> {
        self.schemas.get(self.schema_names.get(&(database, name.into()))?)
    }

    pub fn schema_by_id(&self, id: u64) -> Option<&Arc<SchemaDesc>> {
        self.schemas.get(&id)
    }

    /// Finds a schema of a database by its OID.
    pub(crate) fn schema_by_oid(&self, database: u64, oid: u32) -> Option<&Arc<SchemaDesc>> {
        let id = if oid == PUBLIC_OID { database } else { oid.into() };
        self.schemas.get(&id).filter(|it| it.database == database && it.oid() == oid)
    }

    /// Lists the schemas of a database in name order.
    pub fn schemas(&self, database: u64) -> impl Iterator<Item = &Arc<SchemaDesc>> {
        let names = self.schema_names.range((database, Arc::from(""))..);
        let names = names.take_while(move |((db, _), _)| *db == database);
        names.filter_map(|(_, id)| self.schemas.get(id))
    }

    /// Returns the name of a schema. Retained keys may outlive theirs.
    pub fn schema_name(&self, id: u64) -> &str {
        match self.schemas.get(&id) {
            Some(schema) => &schema.name,
            None if self.has_database(id) || self.dropped_databases.contains_key(&id) => PUBLIC,
            None => "pg_dropped",
        }
    }

    pub fn schema_oid(&self, id: u64) -> u32 {
        self.schemas.get(&id).map_or(0, |it| it.oid())
    }

    /// Lists the temporary schemas of all databases, each with the id of its session.
    pub fn temporary_schemas(&self) -> impl Iterator<Item = (u128, &SchemaDesc)> {
        self.schemas.values().filter_map(|it| Some((it.session()?, &**it)))
    }

    /// Lists the temporary tables of a session that have an ON COMMIT action.
    pub fn temporary_tables(
        &self,
        session: u128,
        action: OnCommit,
    ) -> impl Iterator<Item = &Arc<TableDesc>> {
        let own = self.temporary_schemas().filter(move |(id, _)| *id == session);
        let tables =
            own.flat_map(|(_, own)| self.tables(own.database).filter(|it| it.schema == own.id));
        tables.filter(move |it| it.on_commit == action)
    }

    /// Whether a schema is the temporary one of a session.
    pub fn is_temporary(&self, schema: u64) -> bool {
        self.schemas.get(&schema).is_some_and(|it| it.is_temporary())
    }

    /// Returns the id of the table or sequence with this schema and name, in any state.
    #[must_use]
    pub fn relation_id(&self, schema: u64, name: &str) -> Option<u64> {
        self.names.get(&(self.schemas.get(&schema)?.database, name.into(), schema)).copied()
    }

    /// Lists the ids of the tables and sequences with this name in all schemas of a database.
    pub fn relations_named(&self, database: u64, name: &str) -> impl Iterator<Item = u64> {
        let key = |schema| (database, Arc::from(name), schema);
        self.names.range(key(0)..=key(u64::MAX)).map(|(_, id)| *id)
    }

    /// Finds a table or view by id, in any state.
    #[must_use]
    pub fn table_by_id(&self, id: u64) -> Option<&Arc<TableDesc>> {
        self.tables.get(&id)
    }

    /// Lists the tables of a database in name order, except those being dropped.
    pub fn tables(&self, database: u64) -> impl Iterator<Item = &Arc<TableDesc>> {
        self.all_tables(database).filter(|t| t.state != DescState::Dropping && !t.is_view())
    }

    /// Lists the views of a database in name order.
    pub fn views(&self, database: u64) -> impl Iterator<Item = &Arc<TableDesc>> {
        self.all_tables(database).filter(|it| it.is_view())
    }

    /// Lists the views and materialized views that name a relation or type, oldest first.
    pub fn views_using(&self, id: u64) -> impl Iterator<Item = &Arc<TableDesc>> {
        self.users_of(id).filter(|it| it.query().is_some() && it.state != DescState::Dropping)
    }

    /// Like [`Self::views_using`], and also the tables whose policies name it.
    pub fn users_of(&self, id: u64) -> impl Iterator<Item = &Arc<TableDesc>> {
        self.links().users.get(&id).into_iter().flatten().filter_map(|id| self.tables.get(id))
    }

    /// Lists the tables and views of a database in name order, in any state.
    pub fn all_tables(&self, database: u64) -> impl Iterator<Item = &Arc<TableDesc>> {
        self.relations(database).filter_map(|id| self.tables.get(id))
    }

    /// Lists the ids of a database's tables and sequences in name order.
    fn relations(&self, database: u64) -> impl Iterator<Item = &u64> {
        let names = self.names.range((database, Arc::from(""), 0)..);
        names.take_while(move |((db, ..), _)| *db == database).map(|(_, id)| id)
    }

    pub fn sequence_by_id(&self, id: u64) -> Option<&Arc<SequenceDesc>> {
        self.sequences.get(&id)
    }

    /// Lists the sequences of a database in name order.
    pub fn sequences(&self, database: u64) -> impl Iterator<Item = &Arc<SequenceDesc>> {
        self.relations(database).filter_map(|id| self.sequences.get(id))
    }

    /// Lists the sequences that columns of a table own.
    pub fn owned_sequences(&self, table: &TableDesc) -> impl Iterator<Item = &Arc<SequenceDesc>> {
        let id = table.id;
        self.sequences(table.database)
            .filter(move |it| it.owner.is_some_and(|owner| owner.table == id))
    }

    /// Returns the offline table that keeps statements from using `id`: that table itself, or the
    /// owner of a sequence that its TRUNCATE restarts.
    pub fn offline_table_of(&self, id: u64) -> Option<&Arc<TableDesc>> {
        let owner = || self.table_by_id(self.sequence_by_id(id)?.owner?.table);
        let table = self.table_by_id(id);
        let table = table.or_else(|| owner().filter(|it| it.elements.restarts_sequences));
        table.filter(|it| it.state == DescState::Offline)
    }

    /// Lists a table that is offline or being dropped, and the sequences that it will restart.
    pub fn with_restarted_sequences(&self, table: &TableDesc) -> Vec<u64> {
        let restarted = table.elements.restarts_sequences.then(|| self.owned_sequences(table));
        restarted.into_iter().flatten().map(|it| it.id).chain([table.id]).collect()
    }

    /// Whether a table or sequence of a schema has this name, in any state.
    pub fn has_relation(&self, schema: u64, name: &str) -> bool {
        self.relation_id(schema, name).is_some()
    }

    /// Like [`Self::has_relation`], without the tables that are being dropped.
    pub fn has_live_relation(&self, schema: u64, name: &str) -> bool {
        let is_dropping =
            |id| self.tables.get(&id).is_some_and(|it| it.state == DescState::Dropping);
        self.relation_id(schema, name).is_some_and(|id| !is_dropping(id))
    }

    /// Lists the tables of a schema that have an index of this name.
    pub fn tables_with_index(
        &self,
        schema: u64,
        name: &str,
    ) -> impl Iterator<Item = &Arc<TableDesc>> {
        self.all_tables_with_index(name).filter(move |table| table.schema == schema)
    }

    /// Lists the tables of all databases that have an index of this name.
    pub fn all_tables_with_index(&self, name: &str) -> impl Iterator<Item = &Arc<TableDesc>> {
        self.tables.values().filter(move |table| {
            table.state != DescState::Dropping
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
                if let Some(of) = &table.elements.partition_of {
                    links.partitions.entry(of.table).or_default().insert(table.id);
                }
                for used in table.used_objects() {
                    links.users.entry(used).or_default().insert(table.id);
                }
                links.owners.extend(table.elements.oids().map(|oid| (oid, table.id)));
            }
            links.databases.extend(self.databases().map(|it| (it.id, Arc::clone(it))));
            Arc::new(links)
        })
    }

    /// Lists the foreign keys that reference a table, each with its own table.
    pub fn foreign_keys_to(
        &self,
        parent: u64,
    ) -> impl Iterator<Item = (&Arc<TableDesc>, &ForeignKey)> {
        let children = self.links().children.get(&parent).into_iter().flatten();
        children.filter_map(|id| self.tables.get(id)).flat_map(move |child| {
            let keys = child.elements.foreign_keys.iter();
            keys.filter(move |key| key.parent == parent).map(move |key| (child, key))
        })
    }

    /// Lists the partitions of a partitioned table, oldest first, except those being dropped.
    pub fn partitions_of(&self, table: u64) -> impl Iterator<Item = &Arc<TableDesc>> {
        let ids = self.links().partitions.get(&table).into_iter().flatten();
        ids.filter_map(|id| self.tables.get(id))
    }

    /// Finds the table of the secondary index or constraint with this OID.
    pub fn element_table(&self, oid: u32) -> Option<&Arc<TableDesc>> {
        self.tables.get(self.links().owners.get(&oid)?)
    }

    /// Returns the version with its offline tables made public.
    pub fn with_offline_tables_public(self: &Arc<Self>) -> Arc<CatalogData> {
        if self.tables.values().all(|table| table.state != DescState::Offline) {
            return Arc::clone(self);
        }
        let mut record = self.record.clone();
        record.version |= HISTORICAL_BIT;
        let tables = self.tables.iter().map(|(id, table)| {
            let table = match table.state {
                DescState::Offline => {
                    Arc::new(TableDesc { state: DescState::Public, ..TableDesc::clone(table) })
                }
                DescState::Public | DescState::Dropping | DescState::Creating => Arc::clone(table),
            };
            (*id, table)
        });
        Arc::new(CatalogData { record, tables: tables.collect(), ..CatalogData::clone(self) })
    }

    /// Decodes a whole stored version.
    pub fn decode(
        record_bytes: Bytes,
        descriptors: &[KeyValue],
        zones: StoredZones,
    ) -> Result<Arc<Self>> {
        let mut data = Self {
            record: VersionRecord::decode(&record_bytes)?,
            record_bytes,
            databases: BTreeMap::new(),
            tables: HashMap::new(),
            sequences: HashMap::new(),
            links: OnceLock::new(),
            schemas: HashMap::new(),
            schema_names: BTreeMap::new(),
            names: BTreeMap::new(),
            types: BTreeMap::new(),
            type_names: BTreeMap::new(),
            roles: Roles::default(),
            locks: BTreeMap::new(),
            reservations: BTreeMap::new(),
            zones: ZoneConfigs::default(),
            retained: Vec::new(),
            dropped_databases: BTreeMap::new(),
        };
        for row in descriptors {
            data.insert(Descriptor::decode(&row.value)?);
        }
        data.decode_zones(zones)?;
        Ok(Arc::new(data.with_dropped_databases().with_derived_zones()))
    }

    /// Returns a later version, in which `written` replace the descriptors with the ids `changed`.
    pub fn with_changes(
        &self,
        record_bytes: Bytes,
        changed: &[u64],
        written: &[Bytes],
        zones: Option<StoredZones>,
    ) -> Result<Arc<Self>> {
        let mut data = Self { links: OnceLock::new(), ..self.clone() };
        (data.record, data.record_bytes) = (VersionRecord::decode(&record_bytes)?, record_bytes);
        // Remove all first, because a new object may have the name of a dropped one.
        changed.iter().for_each(|id| data.remove(*id));
        for bytes in written {
            data.insert(Descriptor::decode(bytes)?);
        }
        if let Some(zones) = zones {
            data.decode_zones(zones)?;
        }
        Ok(Arc::new(data.with_dropped_databases().with_derived_zones()))
    }

    /// Returns a copy in which the descriptors with the ids `changed` are replaced by `written`.
    pub(super) fn with_descriptors<'a>(
        &self,
        changed: impl Iterator<Item = u64>,
        written: impl Iterator<Item = &'a Descriptor>,
    ) -> Self {
        let mut data = Self { links: OnceLock::new(), ..self.clone() };
        changed.for_each(|id| data.remove(id));
        written.for_each(|descriptor| data.insert(descriptor.clone()));
        data.with_derived_zones()
    }

    fn with_derived_zones(mut self) -> Self {
        self.zones.set_derived(self.derived_zones(None));
        self
    }

    /// Lists the lock records, oldest first.
    pub fn locks(&self) -> impl Iterator<Item = &Arc<SchemaLock>> {
        self.locks.values()
    }

    /// Whether a transaction may have committed a newer version without this node's knowledge.
    pub fn has_pending_commit(&self) -> bool {
        self.locks().any(|lock| lock.mode() == LockMode::Commit)
    }

    /// Finds the descriptor of any object but a lock, in any state.
    pub fn descriptor(&self, id: u64) -> Option<Descriptor> {
        let database = || self.databases.values().find(|it| it.id == id);
        (self.tables.get(&id).cloned().map(Descriptor::Table))
            .or_else(|| self.sequences.get(&id).cloned().map(Descriptor::Sequence))
            .or_else(|| self.types.get(&id).cloned().map(Descriptor::Type))
            .or_else(|| self.roles.by_id(id).cloned().map(Descriptor::Role))
            .or_else(|| database().cloned().map(Descriptor::Database))
            .or_else(|| self.schemas.get(&id).cloned().map(Descriptor::Schema))
    }

    /// Lists the descriptors of all objects but locks.
    pub fn descriptors(&self) -> impl Iterator<Item = Descriptor> {
        (self.tables.values().cloned().map(Descriptor::Table))
            .chain(self.sequences.values().cloned().map(Descriptor::Sequence))
            .chain(self.types.values().cloned().map(Descriptor::Type))
            .chain(self.roles.all().cloned().map(Descriptor::Role))
            .chain(self.databases.values().cloned().map(Descriptor::Database))
            .chain(
                self.schemas
                    .values()
                    .filter(|it| !it.is_initial())
                    .cloned()
                    .map(Descriptor::Schema),
            )
    }

    fn insert(&mut self, descriptor: Descriptor) {
        match descriptor {
            Descriptor::Database(database) => {
                let DatabaseDesc { id, initial_schema, access, .. } = &*database;
                if let Some(schema) = SchemaDesc::initial(*id, initial_schema, &access.schema) {
                    self.insert(Descriptor::Schema(schema));
                }
                self.databases.insert(database.name.clone(), database);
            }
            Descriptor::Table(table) => {
                self.names
                    .insert((table.database, table.name.as_str().into(), table.schema), table.id);
                self.tables.insert(table.id, table);
            }
            Descriptor::Sequence(sequence) => {
                self.names.insert(
                    (sequence.database, sequence.name.as_str().into(), sequence.schema()),
                    sequence.id,
                );
                self.sequences.insert(sequence.id, sequence);
            }
            Descriptor::Schema(schema) => {
                self.schema_names.insert((schema.database, schema.name.as_str().into()), schema.id);
                self.schemas.insert(schema.id, schema);
            }
            Descriptor::Type(ty) => {
                self.type_names.insert((ty.schema, ty.name.as_str().into()), ty.id);
                self.types.insert(ty.id, ty);
            }
            Descriptor::Role(role) => self.roles.insert(role),
            Descriptor::Lock(lock) => drop(self.locks.insert(lock.id, lock)),
            Descriptor::Reservation(it) => drop(self.reservations.insert(it.id, it)),
        }
    }

    fn remove(&mut self, id: u64) {
        if let Some(table) = self.tables.remove(&id) {
            self.names.remove(&(table.database, table.name.as_str().into(), table.schema));
        } else if let Some(ty) = self.types.remove(&id) {
            self.type_names.remove(&(ty.schema, ty.name.as_str().into()));
        } else if let Some(sequence) = self.sequences.remove(&id) {
            self.names.remove(&(
                sequence.database,
                sequence.name.as_str().into(),
                sequence.schema(),
            ));
        } else if self.locks.remove(&id).is_none()
            && self.reservations.remove(&id).is_none()
            && !self.roles.remove(id)
        {
            if let Some(schema) = self.schemas.remove(&id) {
                self.schema_names.remove(&(schema.database, schema.name.as_str().into()));
            }
            self.databases.retain(|_, database| database.id != id);
        }
    }

    fn decode_zones(&mut self, StoredZones { configs, retained }: StoredZones) -> Result<()> {
        let zone = |row: KeyValue| -> Result<(u64, ZoneConfig)> {
            let id = layout::parse_zone_config_key(&row.key)
                .ok_or_else(|| corrupt_zone_error("its key"));
            let config = ZoneConfig::decode(&row.value).map_err(corrupt_zone_error);
            Ok((id?, config?))
        };
        self.zones = configs.into_iter().map(zone).collect::<Result<_>>()?;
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
                    comments: Default::default(),
                    extensions: None,
                    regions: None,
                    locale: Default::default(),
                    access: Default::default(),
                    initial_schema: Default::default(),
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
    pub fn has_database(&self, id: u64) -> bool {
        self.databases.values().any(|database| database.id == id)
    }

    /// Compiles the zone configurations into the span configurations that stores apply.
    #[must_use]
    pub fn span_configs(&self) -> SpanConfigs {
        self.zones.span_configs(self.zone_spans())
    }

    pub fn unfinished_tables(&self) -> impl Iterator<Item = &Arc<TableDesc>> {
        self.tables.values().filter(|t| t.state != DescState::Public)
    }

    pub fn unfinished_databases(&self) -> impl Iterator<Item = &Arc<DatabaseDesc>> {
        self.databases.values().filter(|d| d.state != DescState::Public)
    }
}

fn corrupt_zone_error(why: impl std::fmt::Display) -> SqlError {
    SqlError::new(
        SqlState::DATA_CORRUPTED,
        format!("a stored zone configuration is damaged: {why}"),
    )
}
