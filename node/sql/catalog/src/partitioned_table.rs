//! PostgreSQL's declarative partitioning, in which each partition is an ordinary table. The module
//! `partition` has CockroachDB's partitions of an index instead.
//!
//! Invariants:
//! 1. A partitioned table stores no rows. Its indexes and constraints are templates.
//! 2. A partition has its table's columns, in any order. Only its hidden row ids are its own.
//! 3. The bounds of a table's partitions are disjoint, and every row is within its bound.

use std::sync::Arc;

use crdb_value::{Datum, Result, Row, SqlError, SqlState, SqlType, TypeSpec};

use super::partition_bound::{BoundIndex, PartitionBound};
use super::stored_partitions::{PartitionKey, PartitionOf};
use super::{CatalogData, ColumnDesc, ColumnState, KeyColumn, TableDesc, index_oid};

/// The system column with the OID of a row's partition.
const TABLEOID: &str = "tableoid";

impl ColumnDesc {
    /// Whether a partitioned table and its partitions all have the column.
    pub fn is_inheritable(&self) -> bool {
        self.is_public() && !self.is_row_id()
    }
}

impl TableDesc {
    /// Whether its rows are in other tables, its partitions.
    pub fn is_partitioned_table(&self) -> bool {
        self.elements.partition_key.is_some()
    }

    pub fn partition_key(&self) -> Option<&PartitionKey> {
        self.elements.partition_key.as_ref()
    }

    pub fn partition_of(&self) -> Option<&PartitionOf> {
        self.elements.partition_of.as_deref()
    }

    /// Fails with 0A000 for a partitioned table or a partition. `what` is the refused feature.
    pub fn refuse_declarative_partitioning(&self, what: &str) -> Result<()> {
        if !self.is_partitioned_table() && self.partition_of().is_none() {
            return Ok(());
        }
        Err(SqlError::unsupported(format!("{what} on a partitioned table or its partitions")))
    }

    /// Finds the inheritable column with this name, and its position.
    pub fn inheritable_column(&self, name: &str) -> Option<(usize, &ColumnDesc)> {
        self.columns.iter().enumerate().find(|(_, it)| it.name == name && it.is_inheritable())
    }

    /// Whether it has a declared primary key.
    pub fn has_primary_key(&self) -> bool {
        self.row_id_key().is_none()
    }

    /// Lists the OIDs of the indexes and constraints that users have declared.
    pub fn declared_oids(&self) -> impl Iterator<Item = u32> {
        self.has_primary_key().then(|| index_oid(self)).into_iter().chain(self.elements.oids())
    }

    /// Fails if it is a partitioned table with a unique key that two partitions could both have.
    pub fn check_partitioned_keys(&self) -> Result<()> {
        let Some(key) = self.partition_key() else { return Ok(()) };
        let primary = self.primary.key.iter().filter_map(|it| self.columns.get(it.column));
        let primary =
            self.has_primary_key().then(|| ("PRIMARY KEY", primary.map(|it| it.id).collect()));
        let unique = self.elements.indexes.iter().filter(|it| it.unique);
        let unique = unique.map(|it| ("UNIQUE", Vec::from_iter(it.key.iter().map(|it| it.column))));
        for (kind, columns) in primary.into_iter().chain(unique) {
            let missing = key.columns.iter().find(|id| !columns.contains(id));
            let Some(missing) = missing.and_then(|id| self.column_with_id(*id)) else { continue };
            let message =
                "unique constraint on partitioned table must include all partitioning columns";
            return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message).with_detail(
                format!(
                    "{kind} constraint on table \"{}\" lacks column \"{}\" which is part of the \
                 partition key.",
                    self.name, missing.name
                ),
            ));
        }
        Ok(())
    }
}

/// The condition that the rows of a partition satisfy.
#[derive(Debug)]
pub struct PartitionConstraint {
    key: Vec<usize>,
    /// The partition's bound or, for the default partition, those of all others.
    bounds: BoundIndex,
    pub is_default: bool,
}

impl PartitionConstraint {
    pub fn accepts(&self, row: &[Datum]) -> bool {
        self.bounds.find(row, &self.key).is_some() != self.is_default
    }
}

/// The places of a partition's columns in the rows of [`CatalogData::widened`].
#[derive(Debug)]
pub struct PartitionColumns {
    /// The position in the wide row of each column.
    pub positions: Vec<usize>,
    /// The position of `tableoid` in the wide row.
    pub tableoid: usize,
    pub oid: u32,
    width: usize,
}

impl PartitionColumns {
    /// Returns the partition's column for a position of the wide row.
    pub fn column_at(&self, position: usize) -> Option<usize> {
        self.positions.iter().position(|it| *it == position)
    }

    /// Returns the value at a position of the wide row for which the partition has no column.
    pub fn constant_at(&self, position: usize) -> Datum {
        if position == self.tableoid { Datum::Oid(self.oid) } else { Datum::Null }
    }

    /// Converts a wide row to one of the partition.
    pub fn narrow(&self, wide: &[Datum]) -> Row {
        self.positions.iter().map(|at| wide.get(*at).cloned().unwrap_or_default()).collect()
    }

    /// Converts a row of the partition to a wide one.
    pub fn widen(&self, row: &[Datum]) -> Row {
        let mut wide = Row::from_iter((0..self.width).map(|at| self.constant_at(at)));
        for (at, value) in self.positions.iter().zip(row) {
            wide.get_mut(*at).into_iter().for_each(|slot| slot.clone_from(value));
        }
        wide
    }
}

fn row_id_count(table: &TableDesc) -> usize {
    table.columns.iter().filter(|it| !it.is_inheritable()).count()
}

impl CatalogData {
    /// Returns the partitioned table of a partition.
    pub fn partitioned_table_of(&self, partition: &TableDesc) -> Option<&Arc<TableDesc>> {
        self.table_by_id(partition.partition_of()?.table)
    }

    /// Lists the partitions of a table in the order of their bounds, each with its bound.
    pub fn bounded_partitions(&self, table: u64) -> Result<Vec<(&Arc<TableDesc>, PartitionBound)>> {
        let all = self.partitions_of(table).filter_map(|it| Some((it, it.partition_of()?)));
        let mut all: Vec<_> = all.map(|(it, of)| Ok((it, of.bound()?))).collect::<Result<_>>()?;
        all.sort_by(|a, b| a.1.order(&b.1));
        Ok(all)
    }

    /// Returns the constraint of a table that is a partition.
    pub fn partition_constraint(&self, table: &TableDesc) -> Result<Option<PartitionConstraint>> {
        let Some(of) = table.partition_of() else { return Ok(None) };
        let bounds = if of.is_default() {
            let all = self.partitions_of(of.table).filter_map(|it| it.partition_of());
            all.filter(|it| !it.is_default()).map(PartitionOf::bound).collect::<Result<_>>()?
        } else {
            vec![of.bound()?]
        };
        let (key, bounds) = (table.positions(&of.columns), BoundIndex::new(&bounds));
        Ok(Some(PartitionConstraint { key, bounds, is_default: of.is_default() }))
    }

    /// Whether every partition of a table implements its index `oid`.
    pub fn is_valid_index(&self, table: &TableDesc, oid: u32) -> bool {
        let mut partitions = self.partitions_of(table.id).filter_map(|it| it.partition_of());
        partitions.all(|it| it.implementation(oid).is_some())
    }

    /// Returns the OID of the index or constraint that a partition's element `oid` inherits.
    pub fn inherited_from(&self, partition: &TableDesc, oid: u32) -> Option<u32> {
        let parent = self.partitioned_table_of(partition)?;
        match partition.elements.checks.iter().find(|it| it.oid == oid) {
            Some(own) => {
                parent.elements.checks.iter().find(|it| it.name == own.name).map(|it| it.oid)
            }
            None => partition.partition_of()?.implemented(oid),
        }
    }

    /// Returns a table as statements see it. The *wide rows* of a partitioned table also have
    /// `tableoid` and room for row ids, so that each has the whole row of its partition.
    pub fn widened(&self, table: &Arc<TableDesc>) -> Arc<TableDesc> {
        if !table.is_partitioned_table() {
            return Arc::clone(table);
        }
        let mut wide = TableDesc::clone(table);
        wide.columns.iter_mut().for_each(|it| it.nullable |= it.is_row_id());
        let row_ids = self.partitions_of(table.id).map(|it| row_id_count(it)).max().unwrap_or(0);
        let added = row_ids.saturating_sub(row_id_count(table)).max(1);
        for ty in [SqlType::Oid].into_iter().chain(std::iter::repeat_n(SqlType::Int8, added)) {
            let is_named = wide.column_index(TABLEOID).is_none();
            let name = if is_named { TABLEOID } else { "" }.to_owned();
            let state = if is_named { ColumnState::Public } else { ColumnState::Dropping };
            let column = ColumnDesc::new(wide.next_column_id(), name, TypeSpec::plain(ty));
            wide.columns.push(ColumnDesc { hidden: true, state, ..column });
        }
        // No statement can name this key, so no plan assumes that it is unique.
        if !table.has_primary_key() || !self.is_valid_index(table, index_oid(table)) {
            let column = table.columns.len() + 1;
            wide.primary.key = vec![KeyColumn { column, descending: false }];
        }
        Arc::new(wide)
    }

    /// Maps the columns of a partition to those of `wide`, its widened table.
    pub fn partition_columns(&self, wide: &TableDesc, of: &TableDesc) -> Result<PartitionColumns> {
        let mismatch = || SqlError::internal("a partition has other columns than its table");
        let tableoid = self.table_by_id(wide.id).ok_or_else(mismatch)?.columns.len();
        let all = wide.columns.iter().enumerate();
        let mut spare = all.filter(|(at, it)| *at != tableoid && !it.is_inheritable());
        let positions = of.columns.iter().map(|it| match it.is_inheritable() {
            true => wide.inheritable_column(&it.name).map(|(at, _)| at),
            false => spare.next().map(|(at, _)| at),
        });
        let positions = positions.collect::<Option<_>>().ok_or_else(mismatch)?;
        Ok(PartitionColumns { positions, tableoid, oid: of.oid(), width: wide.columns.len() })
    }
}
