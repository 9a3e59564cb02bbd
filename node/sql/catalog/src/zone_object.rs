//! The objects that can have a zone configuration: their names, what they inherit from, and the
//! keys that each of them governs.
//!
//! ```text
//! RANGE default ◀─ DATABASE ◀─ TABLE ◀─ INDEX ◀─ PARTITION ◀─ its subpartitions
//! ```

use std::sync::Arc;

use crdb_keys::{Span, layout};
use crdb_value::names::quote_ident;
use crdb_value::system_names::PUBLIC;
use crdb_value::{Result, SqlError, SqlState};
use crdb_zoneconfig::{NamedZone, ZoneError, ZonePath};

use super::partition::Partition;
use super::{CatalogData, DatabaseDesc, DescState, TableDesc};
use crate::{undefined_index, undefined_table};

/// An object that can have a zone configuration.
#[derive(Clone, Debug)]
pub enum ZoneObject {
    /// A built-in zone.
    Named(NamedZone),
    /// A database.
    Database(Arc<DatabaseDesc>),
    /// A table.
    Table(Arc<TableDesc>),
    /// The primary index of a table.
    Index(Arc<TableDesc>),
    /// The secondary index of a table that has this subzone number.
    SecondaryIndex(Arc<TableDesc>, u32),
    /// The partition of a table that has this id.
    Partition(Arc<TableDesc>, u32),
}

/// An object with a zone configuration, by its exact name. A table outside the schema `public` has
/// the name `schema.table`, and so has one whose plain name could mean such a table.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ZoneName {
    /// A built-in zone.
    Range(String),
    /// A database.
    Database(String),
    /// A table.
    Table {
        /// The name of the table's database.
        database: String,
        /// The table name.
        name: String,
    },
    /// An index.
    Index {
        /// The name of the table's database.
        database: String,
        /// The table name.
        table: String,
        /// The index name.
        name: String,
    },
    /// A partition of a primary index.
    Partition {
        /// The name of the table's database.
        database: String,
        /// The table name.
        table: String,
        /// The partition name.
        name: String,
    },
}

fn undefined_database(name: &str) -> SqlError {
    SqlError::new(SqlState::INVALID_CATALOG_NAME, format!("database \"{name}\" does not exist"))
}

fn undefined_partition(table: &TableDesc, name: &str) -> SqlError {
    let message = format!("partition \"{name}\" does not exist on table \"{}\"", table.name);
    SqlError::new(SqlState::UNDEFINED_OBJECT, message)
}

impl ZoneObject {
    /// The index `name` of a table.
    pub fn find_index(table: Arc<TableDesc>, name: &str) -> Result<Self> {
        let secondary = table.elements.visible_indexes().find(|index| index.name == name);
        if let Some(subzone) = secondary.map(|index| index.subzone) {
            return Ok(Self::SecondaryIndex(table, subzone));
        }
        table.check_index(name)?;
        Ok(Self::Index(table))
    }

    /// The partition `name` of a table.
    pub fn find_partition(table: Arc<TableDesc>, name: &str) -> Result<Self> {
        let id = table
            .primary
            .partitioning
            .find(name)
            .ok_or_else(|| undefined_partition(&table, name))?
            .id;
        Ok(Self::Partition(table, id))
    }

    /// The partitions of a table, in the order of their declaration.
    pub fn partitions(table: &Arc<TableDesc>) -> impl Iterator<Item = Self> {
        table
            .primary
            .partitioning
            .partitions
            .iter()
            .map(|it| Self::Partition(Arc::clone(table), it.id))
    }

    /// A table, its indexes and its partitions.
    pub fn table_and_subzones(table: &Arc<TableDesc>) -> impl Iterator<Item = Self> {
        let whole = [Self::Table(Arc::clone(table)), Self::Index(Arc::clone(table))];
        let indexes = table.elements.indexes.iter();
        let indexes = indexes.map(|it| Self::SecondaryIndex(Arc::clone(table), it.subzone));
        whole.into_iter().chain(indexes).chain(Self::partitions(table))
    }

    /// Lists every object that has its own zone configuration.
    pub fn configured(catalog: &CatalogData) -> Vec<Self> {
        let mut objects = NamedZone::ALL.map(Self::Named).to_vec();
        for database in catalog.databases() {
            objects.push(Self::Database(Arc::clone(database)));
            objects.extend(catalog.tables(database.id).flat_map(Self::table_and_subzones));
        }
        objects.retain(|object| catalog.zones.is_configured(object.path().id()));
        objects
    }

    /// Returns the table that this object is or belongs to.
    pub fn table(&self) -> Option<&Arc<TableDesc>> {
        match self {
            Self::Named(_) | Self::Database(_) => None,
            Self::Table(table)
            | Self::Index(table)
            | Self::SecondaryIndex(table, _)
            | Self::Partition(table, _) => Some(table),
        }
    }

    /// Returns the partition, if the object is a partition.
    pub fn partition(&self) -> Option<&Partition> {
        if let Self::Partition(table, id) = self {
            table.primary.partitioning.get(*id)
        } else {
            None
        }
    }

    /// Returns the name of the index that the object is or belongs to.
    pub(crate) fn index_name(&self) -> &str {
        match self {
            Self::SecondaryIndex(table, subzone) => {
                let index = table.elements.indexes.iter().find(|it| it.subzone == *subzone);
                index.map_or("", |index| &index.name)
            }
            other => other.table().map_or("", |table| &table.primary.name),
        }
    }

    /// Whether the object is an index or a partition.
    pub fn is_subzone(&self) -> bool {
        matches!(self, Self::Index(_) | Self::SecondaryIndex(..) | Self::Partition(..))
    }

    /// Returns the inheritance path of the object.
    pub fn path(&self) -> ZonePath {
        match self {
            Self::Named(zone) => ZonePath::named(*zone),
            Self::Database(database) => ZonePath::database(database.id),
            Self::Table(it) => ZonePath::table(it.database, it.id),
            Self::Index(it) => ZonePath::subzone(it.database, it.id, []),
            Self::SecondaryIndex(it, subzone) => ZonePath::subzone(it.database, it.id, [*subzone]),
            Self::Partition(it, id) => {
                let outer = |id: &u32| it.primary.partitioning.get(*id)?.parent;
                ZonePath::subzone(it.database, it.id, std::iter::successors(Some(*id), outer))
            }
        }
    }

    /// Returns the nearest object with a configuration, starting from this one and going outwards.
    pub fn nearest_configured(&self, catalog: &CatalogData) -> Self {
        if catalog.zones.is_configured(self.path().id()) {
            return self.clone();
        }
        let default = Self::Named(NamedZone::Default);
        let outer = match self {
            Self::Named(_) | Self::Database(_) => return default,
            Self::Table(table) => {
                catalog.database_of(table).cloned().map_or(default, Self::Database)
            }
            Self::Index(table) => Self::Table(Arc::clone(table)),
            Self::SecondaryIndex(table, _) => Self::Index(Arc::clone(table)),
            Self::Partition(table, _) => match self.partition().and_then(|it| it.parent) {
                Some(parent) => Self::Partition(Arc::clone(table), parent),
                None => Self::Index(Arc::clone(table)),
            },
        };
        outer.nearest_configured(catalog)
    }

    pub fn name(&self, catalog: &CatalogData) -> ZoneName {
        let database = self.table().and_then(|table| catalog.database_of(table));
        let database = database.map(|it| it.name.clone()).unwrap_or_default();
        let table = |it: &TableDesc| match catalog.schema_name(it.schema) {
            PUBLIC
                if catalog.tables_named(it.database, &it.name).all(|other| other.id == it.id) =>
            {
                it.name.clone()
            }
            schema => format!("{schema}.{}", it.name),
        };
        match self {
            Self::Named(zone) => ZoneName::Range(zone.name().to_owned()),
            Self::Database(it) => ZoneName::Database(it.name.clone()),
            Self::Table(it) => ZoneName::Table { database, name: table(it) },
            Self::Index(it) | Self::SecondaryIndex(it, _) => {
                ZoneName::Index { database, table: table(it), name: self.index_name().to_owned() }
            }
            Self::Partition(it, _) => {
                let name = self.partition().map(|it| it.name.clone()).unwrap_or_default();
                ZoneName::Partition { database, table: table(it), name }
            }
        }
    }

    /// Returns the object's fully qualified name in SQL, such as `TABLE d.public.t`.
    pub fn qualified_name(&self, catalog: &CatalogData) -> String {
        let qualified = |database: &str| {
            let parts = self.table().map(|it| [database, catalog.schema_name(it.schema), &it.name]);
            parts.unwrap_or_default().map(quote_ident).join(".")
        };
        let index = quote_ident(self.index_name());
        match self.name(catalog) {
            ZoneName::Range(name) => format!("RANGE {name}"),
            ZoneName::Database(name) => format!("DATABASE {}", quote_ident(&name)),
            ZoneName::Table { database, .. } => format!("TABLE {}", qualified(&database)),
            ZoneName::Index { database, .. } => {
                format!("INDEX {}@{index}", qualified(&database))
            }
            ZoneName::Partition { database, name, .. } => {
                let (name, table) = (quote_ident(&name), qualified(&database));
                format!("PARTITION {name} OF INDEX {table}@{index}")
            }
        }
    }

    /// Fails if the object is gone from `catalog`.
    pub fn check(&self, catalog: &CatalogData) -> Result<()> {
        match self {
            Self::Named(_) => Ok(()),
            Self::Database(own) if catalog.databases().any(|it| it.id == own.id) => Ok(()),
            Self::Database(own) => Err(undefined_database(&own.name)),
            Self::SecondaryIndex(own, subzone) => {
                let table =
                    catalog.table_by_id(own.id).ok_or_else(|| undefined_table(&own.name))?;
                if !table.primary.partitioning.partitions.is_empty()
                    || table.elements.rewrite.is_some()
                {
                    return Err(SqlError::unsupported(
                        "a zone configuration for a secondary index of a partitioned table or during a rewrite",
                    )
                    .with_hint(
                        "Its entries follow the zone configurations of the table's partitions.",
                    ));
                }
                match table.elements.visible_indexes().any(|it| it.subzone == *subzone) {
                    true => Ok(()),
                    false => Err(undefined_index(self.index_name())),
                }
            }
            Self::Table(own) | Self::Index(own) | Self::Partition(own, _) => {
                let table = catalog.table_by_id(own.id).filter(|t| t.state != DescState::Dropping);
                let table = table.ok_or_else(|| undefined_table(&own.name))?;
                match self.partition().filter(|it| table.primary.partitioning.get(it.id).is_none())
                {
                    Some(gone) => Err(undefined_partition(table, &gone.name)),
                    None => Ok(()),
                }
            }
        }
    }
}

impl ZoneName {
    /// Resolves the name to its object.
    pub fn find(&self, catalog: &CatalogData) -> Result<ZoneObject> {
        let database = |name: &str| catalog.database(name).ok_or_else(|| undefined_database(name));
        let table_of = |of: &str, name: &str| catalog.exact_table(of, name).cloned();
        match self {
            Self::Range(name) => Ok(ZoneObject::Named(NamedZone::find(name).map_err(zone_error)?)),
            Self::Database(name) => Ok(ZoneObject::Database(Arc::clone(database(name)?))),
            Self::Table { database, name } => Ok(ZoneObject::Table(table_of(database, name)?)),
            Self::Index { database, table, name } => {
                ZoneObject::find_index(table_of(database, table)?, name)
            }
            Self::Partition { database, table, name } => {
                ZoneObject::find_partition(table_of(database, table)?, name)
            }
        }
    }
}

impl CatalogData {
    /// Returns the key span of a table, found by its exact name.
    ///
    /// # Errors
    /// There is no such database or table.
    pub fn table_span(&self, database: &str, name: &str) -> Result<Span> {
        Ok(layout::table_span(self.exact_table(database, name)?.id))
    }

    /// Finds a table of the schema `public`, or one that is named as `schema.table`.
    fn exact_table(&self, database: &str, name: &str) -> Result<&Arc<TableDesc>> {
        let database = self.database(database).ok_or_else(|| undefined_database(database))?;
        let mut tables = self.tables_named(database.id, name);
        let table = tables.next().ok_or_else(|| undefined_table(name))?;
        if tables.next().is_some() {
            let message = format!(
                "table name \"{name}\" is ambiguous: rename the table whose name has a period"
            );
            return Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message));
        }
        Ok(table)
    }

    /// Returns the tables that `name` can mean, as a plain name or as `schema.table`.
    fn tables_named(&self, database: u64, name: &str) -> impl Iterator<Item = &Arc<TableDesc>> {
        let splits =
            name.match_indices('.').filter_map(|(at, _)| name.get(..at).zip(name.get(at + 1..)));
        [(PUBLIC, name)].into_iter().chain(splits).filter_map(move |(schema, name)| {
            self.table_by_id(self.relation_id(self.schema(database, schema)?.id, name)?)
        })
    }

    /// Returns the database of a live or retained table, in any state.
    pub fn database_of(&self, table: &TableDesc) -> Option<&Arc<DatabaseDesc>> {
        let found = self.databases.values().find(|database| database.id == table.database);
        found.or_else(|| self.dropped_databases.get(&table.database))
    }

    /// Returns the sorted, disjoint spans that `RANGE default` does not govern, each with the path
    /// of the object that governs it.
    #[must_use]
    pub fn zone_spans(&self) -> Vec<(Span, ZonePath)> {
        let named = |zone: NamedZone| Some((zone.span()?, ZonePath::named(zone)));
        let mut spans: Vec<_> = NamedZone::ALL.into_iter().filter_map(named).collect();
        let owners = self.key_owners().into_iter();
        spans.extend(
            owners.map(|(span, owner)| (span, owner.object.nearest_configured(self).path())),
        );
        // A sequence shares the survival goal and the home of its database.
        let regional = self.sequences.values().filter(|it| self.regions(it.database).is_some());
        spans.extend(
            regional.map(|it| (layout::table_span(it.id), ZonePath::database(it.database))),
        );
        spans.retain(|(_, path)| path.id() != NamedZone::Default.id());
        spans.sort_by(|(a, _), (b, _)| a.cmp(b));
        spans
    }
}

/// Converts the rejection of a zone configuration into a SQL error.
pub fn zone_error(error: ZoneError) -> SqlError {
    let code = match &error {
        ZoneError::Invalid(_) => SqlState::CHECK_VIOLATION,
        ZoneError::Null(_) => SqlState::INVALID_PARAMETER_VALUE,
        ZoneError::Unsupported(feature) => {
            return SqlError::unsupported(format!("zone configurations {feature}"));
        }
    };
    SqlError::new(code, error.to_string())
}
