//! One version of the catalog: its descriptors, how they are read from the KV layer, and the
//! snapshot that pins them for a statement.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use crdb_allocator::SpanConfigs;
use crdb_keys::{Timestamp, layout};
use crdb_proto::kv::KeyValue;
use crdb_value::system_names::{PUBLIC, PUBLIC_OID};
use crdb_value::{Result, SqlError, SqlState};
use crdb_zoneconfig::{ZoneConfig, ZoneConfigs};

use super::elements::ForeignKey;
use super::enums::EnumDesc;
use super::lease::CatalogLease;
use super::lock::{LockMode, SchemaLock};
use super::pins::{TablePin, TableUse, VersionPins};
use super::reserved_names::Reservation;
use super::role::Roles;
use super::schemas::{OnCommit, SchemaDesc};
use super::{
    ChangedKeys, DatabaseDesc, DescState, Descriptor, Retained, SequenceDesc, TableDesc,
    VersionRecord,
};
use crate::kv::{Batch, Reply};

/// The bit that marks the plan version of a transaction's private view.
pub(crate) const PRIVATE_VERSION: u64 = 1 << 63;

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
    /// The schemas by id, including the initial ones.
    pub(super) schemas: HashMap<u64, Arc<SchemaDesc>>,
    /// The ids of schemas, by database and name.
    pub(super) schema_names: BTreeMap<(u64, Arc<str>), u64>,
    /// The ids of tables and sequences, by database, name and schema.
    pub(super) names: BTreeMap<(u64, Arc<str>, u64), u64>,
    pub(super) enums: BTreeMap<u64, Arc<EnumDesc>>,
    /// The ids of enums, by schema and name.
    pub(super) enum_names: BTreeMap<(u64, Arc<str>), u64>,
    pub(crate) roles: Roles,
    pub(super) locks: BTreeMap<u64, Arc<SchemaLock>>,
    pub(super) reservations: BTreeMap<u64, Arc<Reservation>>,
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
    pub(crate) fn database_by_id(&self, id: u64) -> Option<&Arc<DatabaseDesc>> {
        self.links().databases.get(&id)
    }

    /// Finds a database by name, in any state.
    pub(crate) fn database_in_any_state(&self, name: &str) -> Option<&Arc<DatabaseDesc>> {
        self.databases.get(name)
    }

    /// Finds a schema by database and name.
    pub(crate) fn schema(&self, database: u64, name: &str) -> Option<&Arc<SchemaDesc>> {
        self.schemas.get(self.schema_names.get(&(database, name.into()))?)
    }

    pub(crate) fn schema_by_id(&self, id: u64) -> Option<&Arc<SchemaDesc>> {
        self.schemas.get(&id)
    }

    /// Finds a schema of a database by its OID.
    pub(crate) fn schema_by_oid(&self, database: u64, oid: u32) -> Option<&Arc<SchemaDesc>> {
        let id = if oid == PUBLIC_OID { database } else { oid.into() };
        self.schemas.get(&id).filter(|it| it.database == database && it.oid() == oid)
    }

    /// Lists the schemas of a database in name order.
    pub(crate) fn schemas(&self, database: u64) -> impl Iterator<Item = &Arc<SchemaDesc>> {
        let names = self.schema_names.range((database, Arc::from(""))..);
        let names = names.take_while(move |((db, _), _)| *db == database);
        names.filter_map(|(_, id)| self.schemas.get(id))
    }

    /// Returns the name of a schema. Retained keys may outlive theirs.
    pub(crate) fn schema_name(&self, id: u64) -> &str {
        match self.schemas.get(&id) {
            Some(schema) => &schema.name,
            None if self.has_database(id) || self.dropped_databases.contains_key(&id) => PUBLIC,
            None => "pg_dropped",
        }
    }

    pub(crate) fn schema_oid(&self, id: u64) -> u32 {
        self.schemas.get(&id).map_or(0, |it| it.oid())
    }

    /// Lists the temporary schemas of all databases, each with the id of its session.
    pub(crate) fn temporary_schemas(&self) -> impl Iterator<Item = (u128, &SchemaDesc)> {
        self.schemas.values().filter_map(|it| Some((it.session()?, &**it)))
    }

    /// Lists the temporary tables of a session that have an ON COMMIT action.
    pub(crate) fn temporary_tables(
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
    pub(crate) fn is_temporary(&self, schema: u64) -> bool {
        self.schemas.get(&schema).is_some_and(|it| it.is_temporary())
    }

    /// Returns the id of the table or sequence with this schema and name, in any state.
    #[must_use]
    pub fn relation_id(&self, schema: u64, name: &str) -> Option<u64> {
        self.names.get(&(self.schemas.get(&schema)?.database, name.into(), schema)).copied()
    }

    /// Lists the ids of the tables and sequences with this name in all schemas of a database.
    pub(crate) fn relations_named(&self, database: u64, name: &str) -> impl Iterator<Item = u64> {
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
    pub(crate) fn views(&self, database: u64) -> impl Iterator<Item = &Arc<TableDesc>> {
        self.all_tables(database).filter(|it| it.is_view())
    }

    /// Lists the views whose queries name a relation or type, oldest first.
    pub(crate) fn views_using(&self, id: u64) -> impl Iterator<Item = &Arc<TableDesc>> {
        self.users_of(id).filter(|it| it.is_view())
    }

    /// Like [`Self::views_using`], and also the tables whose policies name it.
    pub(crate) fn users_of(&self, id: u64) -> impl Iterator<Item = &Arc<TableDesc>> {
        self.links().users.get(&id).into_iter().flatten().filter_map(|id| self.tables.get(id))
    }

    /// Lists the tables and views of a database in name order, in any state.
    pub(crate) fn all_tables(&self, database: u64) -> impl Iterator<Item = &Arc<TableDesc>> {
        self.relations(database).filter_map(|id| self.tables.get(id))
    }

    /// Lists the ids of a database's tables and sequences in name order.
    fn relations(&self, database: u64) -> impl Iterator<Item = &u64> {
        let names = self.names.range((database, Arc::from(""), 0)..);
        names.take_while(move |((db, ..), _)| *db == database).map(|(_, id)| id)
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

    /// Returns the offline table that keeps statements from using `id`: that table itself, or the
    /// owner of a sequence that its TRUNCATE restarts.
    pub(crate) fn offline_table_of(&self, id: u64) -> Option<&Arc<TableDesc>> {
        let owner = || self.table_by_id(self.sequence_by_id(id)?.owner?.table);
        let table = self.table_by_id(id);
        let table = table.or_else(|| owner().filter(|it| it.elements.restarts_sequences));
        table.filter(|it| it.state == DescState::Offline)
    }

    /// Lists a table that is offline or being dropped, and the sequences that it will restart.
    pub(crate) fn with_restarted_sequences(&self, table: &TableDesc) -> Vec<u64> {
        let restarted = table.elements.restarts_sequences.then(|| self.owned_sequences(table));
        restarted.into_iter().flatten().map(|it| it.id).chain([table.id]).collect()
    }

    /// Whether a table or sequence of a schema has this name, in any state.
    pub(crate) fn has_relation(&self, schema: u64, name: &str) -> bool {
        self.relation_id(schema, name).is_some()
    }

    /// Like [`Self::has_relation`], without the tables that are being dropped.
    pub(crate) fn has_live_relation(&self, schema: u64, name: &str) -> bool {
        let is_dropping =
            |id| self.tables.get(&id).is_some_and(|it| it.state == DescState::Dropping);
        self.relation_id(schema, name).is_some_and(|id| !is_dropping(id))
    }

    /// Lists the tables of a schema that have an index of this name.
    pub(crate) fn tables_with_index(
        &self,
        schema: u64,
        name: &str,
    ) -> impl Iterator<Item = &Arc<TableDesc>> {
        self.all_tables_with_index(name).filter(move |table| table.schema == schema)
    }

    /// Lists the tables of all databases that have an index of this name.
    pub(crate) fn all_tables_with_index(
        &self,
        name: &str,
    ) -> impl Iterator<Item = &Arc<TableDesc>> {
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
            schemas: HashMap::new(),
            schema_names: BTreeMap::new(),
            names: BTreeMap::new(),
            enums: BTreeMap::new(),
            enum_names: BTreeMap::new(),
            roles: Roles::default(),
            locks: BTreeMap::new(),
            reservations: BTreeMap::new(),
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

    /// Returns a copy in which the descriptors with the ids `changed` are replaced by `written`.
    pub(super) fn with_descriptors<'a>(
        &self,
        changed: impl Iterator<Item = u64>,
        written: impl Iterator<Item = &'a Descriptor>,
    ) -> Self {
        let mut data = Self { links: OnceLock::new(), ..self.clone() };
        changed.for_each(|id| data.remove(id));
        written.for_each(|descriptor| data.insert(descriptor.clone()));
        data
    }

    /// Lists the lock records, oldest first.
    pub(crate) fn locks(&self) -> impl Iterator<Item = &Arc<SchemaLock>> {
        self.locks.values()
    }

    /// Whether a transaction may have committed a newer version without this node's knowledge.
    pub(super) fn has_pending_commit(&self) -> bool {
        self.locks().any(|lock| lock.mode() == LockMode::Commit)
    }

    /// Finds the descriptor of any object but a lock, in any state.
    pub(crate) fn descriptor(&self, id: u64) -> Option<Descriptor> {
        let database = || self.databases.values().find(|it| it.id == id);
        (self.tables.get(&id).cloned().map(Descriptor::Table))
            .or_else(|| self.sequences.get(&id).cloned().map(Descriptor::Sequence))
            .or_else(|| self.enums.get(&id).cloned().map(Descriptor::Enum))
            .or_else(|| self.roles.by_id(id).cloned().map(Descriptor::Role))
            .or_else(|| database().cloned().map(Descriptor::Database))
            .or_else(|| self.schemas.get(&id).cloned().map(Descriptor::Schema))
    }

    /// Lists the descriptors of all objects but locks.
    pub(crate) fn descriptors(&self) -> impl Iterator<Item = Descriptor> {
        (self.tables.values().cloned().map(Descriptor::Table))
            .chain(self.sequences.values().cloned().map(Descriptor::Sequence))
            .chain(self.enums.values().cloned().map(Descriptor::Enum))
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
            Descriptor::Enum(ty) => {
                self.enum_names.insert((ty.schema, ty.name.as_str().into()), ty.id);
                self.enums.insert(ty.id, ty);
            }
            Descriptor::Role(role) => self.roles.insert(role),
            Descriptor::Lock(lock) => drop(self.locks.insert(lock.id, lock)),
            Descriptor::Reservation(it) => drop(self.reservations.insert(it.id, it)),
        }
    }

    fn remove(&mut self, id: u64) {
        if let Some(table) = self.tables.remove(&id) {
            self.names.remove(&(table.database, table.name.as_str().into(), table.schema));
        } else if let Some(ty) = self.enums.remove(&id) {
            self.enum_names.remove(&(ty.schema, ty.name.as_str().into()));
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
                    comments: Default::default(),
                    extensions: None,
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
    /// For a transaction's private view, the published snapshot under it and the view's number.
    private: Option<(Arc<Snapshot>, u64)>,
}

impl Snapshot {
    pub(super) fn new(data: Arc<CatalogData>, lease: &Arc<CatalogLease>) -> Self {
        Self { pins: VersionPins::new(data.version(), Arc::clone(lease)), data, private: None }
    }

    /// Returns a view that has a transaction's `data` and keeps this snapshot pinned. No other view
    /// on this node may have the same `number`.
    pub(crate) fn private_view(self: Arc<Self>, data: Arc<CatalogData>, number: u64) -> Arc<Self> {
        Arc::new(Self { data, pins: Arc::clone(&self.pins), private: Some((self, number)) })
    }

    /// Returns the catalog without the changes of the session's transaction.
    pub(crate) fn published(&self) -> &CatalogData {
        self.private.as_ref().map_or(self, |(base, _)| base)
    }

    /// Returns the number that identifies these descriptors among the plans of this node.
    pub(crate) fn plan_version(&self) -> u64 {
        self.private.as_ref().map_or(self.version(), |(_, number)| PRIVATE_VERSION | number)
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
