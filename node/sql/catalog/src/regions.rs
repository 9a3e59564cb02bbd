//! The regions of a database and the localities of its tables.
//!
//! Zone configurations follow from them, and are never stored; see `region_zones`. A table that is
//! REGIONAL BY ROW has a list partition for each region, on a column of the database's *region
//! type*, which is an enum.
//!
//! Invariants:
//! 1. Such a table has exactly the regions of its database as partitions, in every catalog version.
//! 2. A partition is *closed* while its region is being added or dropped. Statements read it, and
//!    check uniqueness in it, but write no row to it.

use std::sync::Arc;

use bytes::Bytes;
use crdb_value::names::{quote_ident, quote_literal};
use crdb_value::{Datum, Result, SqlError, SqlState};
use crdb_zoneconfig::PRIMARY_INDEX_SUBZONE;

use super::partition::{Partition, Tuple};
pub use super::stored_regions::{Home, Region, RegionState, Regions, SuperRegion};
use super::{CatalogData, KeyColumn, TableDesc, TypeDesc};
use crate::encoding::encode_key_datum;

/// The name of the region type.
pub const REGION_TYPE: &str = "crdb_internal_region";
/// The name of the region column, unless the table names another.
pub const REGION_COLUMN: &str = "crdb_region";
/// The default of that column, before its cast to the region type.
pub const REGION_DEFAULT: &str = "default_to_database_primary_region(gateway_region())";

/// The LOCALITY of a table.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Locality<'a> {
    Global,
    /// In this region, or else in the primary one.
    ByTable(Option<&'a str>),
    /// By the column at this position.
    ByRow(usize),
}

/// Returns the error for a statement that needs a database with regions.
pub fn no_regions_error(database: &str) -> SqlError {
    let message = format!("database \"{database}\" is not a multi-region database");
    let hint = format!("Run ALTER DATABASE {} SET PRIMARY REGION first.", quote_ident(database));
    SqlError::new(SqlState::INVALID_DATABASE_DEFINITION, message).with_hint(hint)
}

impl Regions {
    pub fn find(&self, name: &str) -> Option<&Region> {
        self.all.iter().find(|it| it.name == name)
    }

    /// Lists the names of all regions, in any state.
    pub fn names(&self) -> impl Iterator<Item = &str> {
        self.all.iter().map(|it| it.name.as_str())
    }

    /// Whether rows may be written to a region.
    pub fn is_public(&self, name: &str) -> bool {
        self.find(name).is_some_and(|it| it.state() == RegionState::Public)
    }

    /// Fails unless rows may be written to a region.
    pub fn check_public(&self, name: &str) -> Result<()> {
        if self.is_public(name) {
            return Ok(());
        }
        let message = format!("region \"{name}\" has not been added to the database");
        let known = Vec::from_iter(self.names().filter(|it| self.is_public(it))).join(", ");
        Err(SqlError::new(SqlState::UNDEFINED_OBJECT, message)
            .with_detail(format!("Its regions: {known}."))
            .with_hint("Add the region with ALTER DATABASE ... ADD REGION."))
    }

    /// Returns `region` if rows may be written to it, and otherwise the primary region.
    pub fn or_primary<'a>(&'a self, region: Option<&'a str>) -> &'a str {
        region.filter(|it| self.is_public(it)).unwrap_or(&self.primary)
    }

    /// Returns the region that is being added or dropped.
    pub fn pending(&self) -> Option<&Region> {
        self.all.iter().find(|it| it.state() != RegionState::Public)
    }

    pub fn super_region_of(&self, region: &str) -> Option<&SuperRegion> {
        self.super_regions.iter().find(|it| it.regions.iter().any(|it| it == region))
    }

    /// Returns the survival goal as SHOW prints it.
    pub fn survival_goal(&self) -> &'static str {
        if self.survives_region { "region" } else { "zone" }
    }

    /// Returns the clauses of CREATE DATABASE, each preceded by a space.
    pub fn clauses(&self) -> String {
        let names = Vec::from_iter(self.names().map(quote_ident)).join(", ");
        let (primary, goal) = (quote_ident(&self.primary), self.survival_goal().to_uppercase());
        let placement = if self.is_restricted { " PLACEMENT RESTRICTED" } else { "" };
        let secondary =
            self.secondary.iter().map(|it| format!(" SECONDARY REGION {}", quote_ident(it)));
        format!(" PRIMARY REGION {primary} REGIONS = {names} SURVIVE {goal} FAILURE{placement}")
            + &String::from_iter(secondary)
    }
}

impl SuperRegion {
    /// Returns the statement that adds it to `database`, after a semicolon.
    pub fn to_sql(&self, database: &str) -> String {
        let regions = Vec::from_iter(self.regions.iter().map(|it| quote_ident(it))).join(", ");
        let name = quote_ident(&self.name);
        format!(";\nALTER DATABASE {database} ADD SUPER REGION {name} VALUES {regions}")
    }
}

impl TableDesc {
    /// Returns the table's locality, which means nothing unless its database has regions.
    pub fn locality(&self) -> Locality<'_> {
        match (self.region_column(), &self.elements.home) {
            (Some(column), _) => Locality::ByRow(column),
            (None, None) => Locality::ByTable(None),
            (None, Some(Home { region: None })) => Locality::Global,
            (None, Some(Home { region })) => Locality::ByTable(region.as_deref()),
        }
    }

    /// Returns the locality as SQL.
    pub fn locality_sql(&self) -> String {
        match self.locality() {
            Locality::Global => "GLOBAL".to_owned(),
            Locality::ByTable(None) => "REGIONAL BY TABLE IN PRIMARY REGION".to_owned(),
            Locality::ByTable(Some(region)) => {
                format!("REGIONAL BY TABLE IN {}", quote_ident(region))
            }
            Locality::ByRow(at) => match self.columns.get(at).filter(|it| it.name != REGION_COLUMN)
            {
                Some(column) => format!("REGIONAL BY ROW AS {}", quote_ident(&column.name)),
                None => "REGIONAL BY ROW".to_owned(),
            },
        }
    }

    pub fn is_regional_by_row(&self) -> bool {
        self.primary.partitioning.region_column.is_some()
    }

    /// Returns the position of the column that has each row's region.
    pub fn region_column(&self) -> Option<usize> {
        self.column_by_id(self.primary.partitioning.region_column?)
    }

    /// Returns the columns from which the region is computed, if each of their values is equal
    /// only to itself, as 1.0 is not.
    pub fn region_inputs(&self) -> Option<Vec<usize>> {
        use crdb_value::SqlType::{Bool, Date, Enum, Int2, Int4, Int8, Text, Uuid, Varchar};
        let mut sql = self.columns.get(self.region_column()?)?.generated.clone()?;
        let mut inputs = Vec::new();
        crate::columns::edit_sql(&mut sql, |part| {
            if let crdb_sqlfront::ast::Expr::Column(name) = part {
                inputs.push(self.columns.iter().position(|it| it.name == name.column().value));
            }
            false
        });
        let is_exact = |at: &usize| {
            let ty = self.columns.get(*at).map(|it| it.spec.ty);
            matches!(ty, Some(Bool | Date | Enum(_) | Int2 | Int4 | Int8 | Text | Uuid | Varchar))
        };
        inputs.into_iter().map(|it| it.filter(is_exact)).collect()
    }

    /// Whether the region is computed from the declared key, which no other region can then have.
    pub fn key_determines_region(&self) -> bool {
        let is_in_key = |at: &usize| self.declared_key().iter().any(|it| it.column == *at);
        self.region_inputs().is_some_and(|it| !it.is_empty() && it.iter().all(is_in_key))
    }

    /// Whether rows that agree on `key` are in the same region.
    pub fn determines_region(&self, key: &[KeyColumn]) -> bool {
        let is_in_key = |at: &usize| key.iter().any(|it| it.column == *at);
        self.region_column().is_some_and(|it| is_in_key(&it))
            || self.region_inputs().is_some_and(|it| !it.is_empty() && it.iter().all(is_in_key))
    }

    /// Whether the default of the column at `at` generates a value that no row has yet.
    pub fn generates_ids(&self, at: usize) -> bool {
        use crdb_value::SqlType::{Int8, Numeric, QChar, Uuid};
        // Other types would round or truncate the id.
        let is_exact = |ty| matches!(ty, Int8 | Numeric | Uuid) || ty.is_string() && ty != QChar;
        let default = self.columns.get(at).filter(|it| is_exact(it.spec.ty));
        let default = default.and_then(|it| it.default.as_deref());
        matches!(default, Some("unique_rowid()" | "gen_random_uuid()"))
    }

    /// Finds the partition of a value of the region column.
    pub fn region_partition(&self, value: &Datum) -> Option<&Partition> {
        let mut encoded = Vec::new();
        encode_key_datum(&mut encoded, value, self.primary.key.first()?.descending);
        let lists = |it: &Tuple| it.constants.first().is_some_and(|it| *it == encoded);
        self.primary.partitioning.partitions.iter().find(|it| it.tuples.iter().any(lists))
    }

    /// Makes the table REGIONAL BY ROW on the column at `column`, or brings its key and its
    /// partitions up to date. A region keeps its partition, and so the keys of its index entries.
    pub fn partition_by_region(&mut self, column: usize, regions: &Regions, ty: &TypeDesc) {
        let mut key = self.declared_key().to_vec();
        let is_implicit = key.first().is_none_or(|first| first.column != column);
        if is_implicit {
            key.insert(0, KeyColumn { column, descending: false });
        }
        let descending = key.first().is_some_and(|it| it.descending);
        self.primary.key = key;
        let partitioning = &mut self.primary.partitioning;
        partitioning.partitions.retain(|it| regions.find(&it.name).is_some());
        for (value, datum) in ty.values.iter().zip(ty.datums()) {
            let Some(region) = regions.find(&value.label) else { continue };
            let known = partitioning.partitions.extract_if(.., |it| it.name == region.name).next();
            let mut partition = known.unwrap_or_else(|| {
                let id = partitioning.last_id.max(PRIMARY_INDEX_SUBZONE).saturating_add(1);
                partitioning.last_id = id;
                Partition {
                    id,
                    name: region.name.clone(),
                    ordinal: id.into(),
                    ..Partition::default()
                }
            });
            let mut encoded = Vec::new();
            encode_key_datum(&mut encoded, &datum, descending);
            let (constants, texts) = (vec![encoded.into()], vec![quote_literal(&region.name)]);
            partition.tuples = vec![Tuple { constants, texts, ..Tuple::default() }];
            partition.is_closed = region.state() != RegionState::Public;
            partitioning.partitions.push(partition);
        }
        let tuples = partitioning.partitions.iter().flat_map(|it| &it.tuples);
        let prefixes = tuples.filter(|_| is_implicit).map(|it| Bytes::from(it.constants.concat()));
        partitioning.prefixes = prefixes.collect();
        partitioning.implicit_columns = is_implicit.into();
        partitioning.region_column = self.columns.get(column).map(|it| it.id);
    }
}

impl CatalogData {
    /// Returns the regions of a database, if it has any.
    pub fn regions(&self, database: u64) -> Option<&Regions> {
        self.database_by_id(database)?.regions.as_ref()
    }

    /// Returns the region type of a database.
    pub fn region_type(&self, database: u64) -> Option<&Arc<TypeDesc>> {
        self.types(database).find(|it| it.is_region_type)
    }

    /// Returns the regions and the region type of a database, and fails if it has none.
    pub fn require_regions(&self, database: u64) -> Result<(&Regions, &Arc<TypeDesc>)> {
        let name = || self.database_by_id(database).map_or("", |it| &it.name);
        self.regions(database)
            .zip(self.region_type(database))
            .ok_or_else(|| no_regions_error(name()))
    }

    /// Describes how the locality of a table disagrees with its database's regions, if it does.
    pub fn region_mismatch(&self, table: &TableDesc) -> Option<String> {
        let regions = self.require_regions(table.database).ok();
        let fits = match (table.locality(), regions) {
            (Locality::ByTable(None), _) => true,
            (_, None) => false,
            (Locality::Global, Some(_)) => true,
            (Locality::ByTable(Some(region)), Some((regions, _))) => regions.is_public(region),
            (Locality::ByRow(column), Some((regions, ty))) => {
                let mut current = table.clone();
                current.partition_by_region(column, regions, ty);
                current.primary == table.primary
                    && table.columns.get(column).is_some_and(|it| it.spec.ty == ty.ty())
            }
        };
        let (name, locality) = (&table.name, table.locality_sql());
        (!fits)
            .then(|| format!("table \"{name}\" is {locality}, but its database has other regions"))
    }
}
