//! The state of an ALTER TABLE while its actions are applied to a copy of the descriptor.
//!
//! Invariant: the copy has the table's columns at their positions, followed by the new ones. A
//! dropped column stays in it, in the state `Dropping`.

use std::sync::Arc;

use crdb_sql_catalog::alteration::{Alteration, ColumnState, DroppedPart, KeyAddress};
use crdb_sql_catalog::columns::{dropped_name, translate_sql};
use crdb_sql_catalog::{CatalogData, ColumnDesc, SequenceDesc, TableDesc};
use crdb_sqlfront::ast;
use crdb_value::{Result, SqlError, SqlState};

use crate::analyze::context::AnalysisContext;
use crate::analyze::{Analyzer, dependent_keys};

/// The result of analyzing an ALTER TABLE.
pub struct TableDraft {
    /// The table after the statement. New indexes and constraints have no OIDs yet.
    pub target: TableDesc,
    /// The table's columns until the switch to the target, where the new ones are `Adding`.
    pub interim_columns: Vec<ColumnDesc>,
    /// The new sequences, without their ids.
    pub sequences: Vec<SequenceDesc>,
    /// The work, without its target and stage.
    pub work: Alteration,
    pub notices: Vec<String>,
}

/// The analysis of one ALTER TABLE.
pub(super) struct Drafter<'a> {
    pub(super) info: AnalysisContext<'a>,
    pub(super) catalog: &'a CatalogData,
    /// The table before the statement.
    pub(super) table: Arc<TableDesc>,
    pub(super) draft: TableDraft,
}

pub(super) fn no_column_error() -> SqlError {
    SqlError::internal("an altered column is not in its table")
}

impl<'a> Drafter<'a> {
    pub(super) fn analyzer(&self) -> Analyzer<'a> {
        let mut analyzer = Analyzer::new(self.info, self.catalog, Vec::new());
        analyzer.home = Some(self.table.database);
        analyzer
    }

    pub(super) fn column(&self, at: usize) -> Result<&ColumnDesc> {
        self.draft.target.columns.get(at).ok_or_else(no_column_error)
    }

    pub(super) fn column_mut(&mut self, at: usize) -> Result<&mut ColumnDesc> {
        self.draft.target.columns.get_mut(at).ok_or_else(no_column_error)
    }

    /// Describes a column for messages, as `column "a" of relation "t"`.
    pub(super) fn describe(&self, name: &str) -> String {
        format!("column \"{name}\" of relation \"{}\"", self.table.name)
    }

    /// Returns the position of a column that the statement may change.
    pub(super) fn find(&self, name: &ast::Ident) -> Result<usize> {
        let Some(at) = self.draft.target.column_index(&name.value) else {
            let message = format!("{} does not exist", self.describe(&name.value));
            return Err(SqlError::new(SqlState::UNDEFINED_COLUMN, message));
        };
        if self.column(at)?.is_row_id() && self.draft.target.is_key_column(at) {
            let message = format!("cannot alter system column \"{}\"", name.value);
            return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message));
        }
        Ok(at)
    }

    /// Appends a column, and returns its position.
    pub(super) fn push_column(&mut self, column: ColumnDesc) -> usize {
        let TableDraft { target, interim_columns, .. } = &mut self.draft;
        let mut interim = ColumnDesc {
            state: ColumnState::Adding,
            hidden: true,
            nullable: true,
            ..column.clone()
        };
        if interim_columns.iter().any(|it| it.name == column.name) {
            interim.name = dropped_name(column.id);
        }
        if let Some(sql) = &mut interim.generated {
            translate_sql(sql, &target.columns, interim_columns);
        }
        interim_columns.push(interim);
        target.columns.push(column);
        target.columns.len() - 1
    }

    /// Marks a column as dropped. Unless it `keeps_number`, later columns do not count it.
    pub(super) fn hide_column(&mut self, at: usize, keeps_number: bool) -> Result<()> {
        let column = self.column_mut(at)?;
        (column.state, column.hidden, column.nullable) = (ColumnState::Dropping, true, true);
        (column.name, column.identity, column.generated) = (dropped_name(column.id), None, None);
        // Statements of the previous version still read the column, so inserts keep its default.
        if !std::mem::take(&mut column.sequences).is_empty() {
            column.default = None;
        }
        let id = column.id;
        let elements = &mut self.draft.target.elements;
        match keeps_number {
            true => elements.last_dropped_column = elements.last_dropped_column.max(id),
            false => elements.dropped_columns.push(id),
        }
        Ok(())
    }

    /// Records a drop, with the foreign keys that have just lost the key that they reference.
    pub(super) fn record_drop(&mut self, mut part: DroppedPart) {
        let TableDraft { target, work, .. } = &mut self.draft;
        for (table, oid) in dependent_keys(self.catalog, target) {
            let own = &mut target.elements.foreign_keys;
            let is_gone = table == target.id && own.extract_if(.., |it| it.oid == oid).count() == 0;
            if !is_gone && !work.drops_key(table, oid) {
                part.keys.push(KeyAddress { table, oid });
            }
        }
        work.drops.push(part);
    }

    /// Fails if a column decides the partition of a row. `verb` names the refused change.
    pub(super) fn refuse_partition_column(&self, at: usize, verb: &str) -> Result<()> {
        let primary = &self.table.primary;
        let ends = primary.partitioning.partitions.iter().map(|it| {
            it.first_column as usize + it.tuples.first().map_or(0, |tuple| tuple.texts.len())
        });
        if primary.key.iter().take(ends.max().unwrap_or(0)).all(|part| part.column != at) {
            return Ok(());
        }
        let message = format!(
            "cannot {verb} column \"{}\" because it is part of the partition key of relation \"{}\"",
            self.column(at)?.name,
            self.table.name
        );
        Err(SqlError::new(SqlState::INVALID_TABLE_DEFINITION, message))
    }
}
