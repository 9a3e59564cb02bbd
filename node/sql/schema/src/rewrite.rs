//! Online changes of the primary key and of the partitions.
//!
//! The table gets a *second layout*: a primary index and all secondary indexes under new ids. That
//! goes through the states of a new index (`elements`). Then the two layouts switch places, and the
//! old one goes through the states of a dropped index.
//!
//! If only the listed values of implicit columns change, both layouts have the same keys and
//! nothing is copied. The job then only checks that no row has a removed value.
//!
//! Invariant: while a statement may read either layout, every write goes to both, and a row must be
//! valid in both.

use std::sync::Arc;

use crdb_settings::Version;
use crdb_sql_catalog::elements::{Elements, IndexState, Rewrite};
use crdb_sql_catalog::{Retained, TableDesc, TableName};
use crdb_sql_plan::analyze::dependent_keys;
use crdb_sql_runtime::catalog_cache::Snapshot;
use crdb_value::{Result, SqlError, SqlState};

use super::SchemaChanger;
use super::alter::SchemaStatement;
use super::auto_zones::Placement;
use super::change::Change;
use super::rekey::{NewKey, ZoneHandling, has_same_row_encoding, implicit_notice, retained_table};
use super::table_edits::TableEdits;

/// Returns the columns and indexes of a table, without its other elements.
pub(super) fn layout_of(table: &TableDesc) -> TableDesc {
    TableDesc {
        elements: Elements { indexes: table.elements.indexes.clone(), ..Elements::default() },
        acl: Default::default(),
        ..table.clone()
    }
}

/// Returns `new` with the column that it dropped from `old`, and the id of that column. The old
/// layout needs the column for as long as it is written.
fn with_dropped_column(old: &TableDesc, mut new: TableDesc) -> (TableDesc, Option<u32>) {
    let Some((at, column)) =
        old.columns.iter().enumerate().find(|(_, it)| new.column_by_id(it.id).is_none())
    else {
        return (new, None);
    };
    new.columns.insert(at, column.clone());
    new.primary.key.iter_mut().for_each(|part| part.column += usize::from(part.column >= at));
    (new, Some(column.id))
}

/// Fails if a table cannot get a second layout.
pub(super) fn check_copyable(snapshot: &Snapshot, table: &TableDesc) -> Result<()> {
    if !snapshot.has_index_zones(table) {
        return Ok(());
    }
    Err(SqlError::unsupported("rewriting a table whose secondary index has a zone configuration")
        .with_hint("Drop that index or discard its zone configuration first."))
}

impl SchemaChanger {
    /// Changes the primary key or the partitions of a table, and returns the notices. `new_key`
    /// computes the new descriptor; `placement` is given if the partitions change.
    pub async fn rewrite_table(
        &self,
        statement: &SchemaStatement<'_>,
        name: &TableName,
        new_key: NewKey<'_>,
        placement: Option<&Placement>,
    ) -> Result<Vec<String>> {
        if !self.node.has_version(Version::INDEXES).await? {
            return Box::pin(self.rewrite_offline(statement, name, new_key, placement)).await;
        }
        self.alter_table(statement, name, &|edits, table| {
            self.begin_rewrite(edits, table, new_key(table)?, placement)
        })
        .await
    }

    pub(super) fn begin_rewrite(
        &self,
        edits: &mut TableEdits<'_>,
        old: &TableDesc,
        new: TableDesc,
        placement: Option<&Placement>,
    ) -> Result<()> {
        let snapshot = edits.snapshot;
        if !new.primary.partitioning.partitions.is_empty() {
            old.refuse_declarative_partitioning("PARTITION BY or REGIONAL BY ROW")?;
        }
        if !dependent_keys(snapshot, &new).is_empty() {
            let message = format!(
                "a foreign key references the current primary key of table \"{}\"",
                old.name
            );
            return Err(SqlError::new(SqlState::DEPENDENT_OBJECTS, message)
                .with_hint("Drop that foreign key first."));
        }
        check_copyable(snapshot, old)?;
        let has_indexes = !(old.elements.indexes.is_empty() && new.elements.indexes.is_empty());
        let is_same = old.primary.partitioning.partitions == new.primary.partitioning.partitions;
        // The copy finds the rows whose region the database lacks.
        let gains_regions = new.is_regional_by_row() && !old.is_regional_by_row();
        let copies = !has_same_row_encoding(old, &new) || has_indexes && !is_same || gains_regions;
        let (mut layout, dropped_column) = with_dropped_column(old, layout_of(&new));
        let mut table = edits.edit(old).clone();
        if copies {
            layout.renumber_indexes();
            edits.change.assign_oids(&mut layout);
        } else {
            layout.elements.indexes.clone_from(&old.elements.indexes);
        }
        table.next_index_id = layout.next_index_id;
        table.primary.partitioning.last_id = layout.primary.partitioning.last_id;
        if !copies && old.primary.partitioning.prefixes == layout.primary.partitioning.prefixes {
            edits.notices = edits.change.switch_layout(snapshot, &mut table, layout, placement);
        } else {
            if copies {
                edits.change.retain_copy_target(snapshot, &mut table, &layout, placement)?;
            }
            let state = match copies {
                // The new keys follow those of the last region, and may be in its range.
                true if old.is_regional_by_row() => IndexState::Planned,
                true => self.first_index_state(&layout),
                false => IndexState::WriteOnly,
            };
            let repartitions = placement.is_some();
            table.elements.rewrite = Some(Rewrite {
                layout: layout.encode(),
                state: state.into(),
                dropped_column,
                repartitions,
            });
        }
        *edits.edit(old) = table;
        Ok(())
    }
}

impl Change {
    /// Gives the partitions of a new `layout` their zone configurations before rows are copied.
    pub(super) fn retain_copy_target(
        &mut self,
        snapshot: &Snapshot,
        table: &mut TableDesc,
        layout: &TableDesc,
        placement: Option<&Placement>,
    ) -> Result<()> {
        let mut draft = layout.clone();
        let zones = ZoneHandling { placement, retains: true }.zones_for(snapshot, &mut draft)?;
        self.retain_partitions(snapshot, (&draft, &zones), table, Retained::COPYING);
        Ok(())
    }

    /// Makes `layout` the one that statements read, and returns the notices.
    pub(super) fn switch_layout(
        &mut self,
        snapshot: &Snapshot,
        table: &mut TableDesc,
        layout: TableDesc,
        placement: Option<&Placement>,
    ) -> Vec<String> {
        let (old, copied) = (layout_of(table), layout.primary.id != table.primary.id);
        for (column, new) in table.columns.iter_mut().zip(layout.columns) {
            column.nullable = new.nullable;
        }
        (table.primary, table.elements.indexes) = (layout.primary, layout.elements.indexes);
        table.primary.partitioning.last_id = old.primary.partitioning.last_id;
        if let Some(target) = snapshot.copy_target(table.id) {
            self.release(snapshot, &[target.id]);
        }
        if let Some(left) = retained_table(&old, table) {
            self.retain_partitions(
                snapshot,
                (&left, &snapshot.zones),
                table,
                if copied { Retained::COPYING } else { 0 },
            );
        }
        let mut notices = Vec::new();
        if let Some(placement) = placement {
            if copied {
                notices.extend(implicit_notice(table));
                notices.push(format!(
"the rows of table \"{}\" were rewritten under the key ({}); their old versions keep their zone \
configuration until gc.ttlseconds has passed",
table.name, table.column_names(&table.primary.key)
));
            }
            notices.extend(placement.apply(snapshot, table, self));
        }
        notices
    }

    /// Moves the second layout of a table, if it has one, to its next state. Returns the notices.
    pub(super) fn step_layout(
        &mut self,
        snapshot: &Snapshot,
        table: &mut TableDesc,
        reverts: bool,
        placement: Option<&Placement>,
    ) -> Result<Vec<String>> {
        let Some(mut rewrite) = table.elements.rewrite.take() else { return Ok(Vec::new()) };
        let (layout, mut notices) = (Arc::unwrap_or_clone(rewrite.layout()?), Vec::new());
        let copies = layout.primary.id != table.primary.id;
        rewrite.dropped_column = rewrite.dropped_column.filter(|_| !reverts);
        let dropped = rewrite.dropped_column.and_then(|id| table.column_by_id(id));
        match rewrite
            .state()
            .after_step(reverts)
            .filter(|it| copies || *it != IndexState::DropDeleteOnly)
        {
            Some(IndexState::Public) => {
                rewrite.layout = layout_of(table).encode();
                rewrite.set_state(IndexState::DropWriteOnly);
                notices = self.switch_layout(snapshot, table, layout, placement);
            }
            Some(state) => {
                rewrite.set_state(state);
                // Statements of the next version write rows without the column.
                let column = dropped
                    .filter(|_| state == IndexState::DropDeleteOnly)
                    .and_then(|at| table.columns.get_mut(at));
                column.into_iter().for_each(|column| column.nullable = true);
            }
            None => {
                if copies {
                    self.drop_layout(&layout);
                    self.end_copy(snapshot, table.id, table.modified_nanos);
                }
                dropped.into_iter().for_each(|at| table.remove_column(at));
                table.elements.dropped_columns.extend(rewrite.dropped_column);
                return Ok(notices);
            }
        }
        table.elements.rewrite = Some(rewrite);
        Ok(notices)
    }
}
