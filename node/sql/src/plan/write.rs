//! The plans of INSERT, UPDATE and DELETE, with the indexes and constraints that they maintain.

use std::sync::Arc;

use super::conversion::{AlterationRules, RowConversion, with_readers};
use super::{ApplyItem, IndexPlan, KeyLookup, Padding, QueryPlan, Scan};
use crate::catalog::TableDesc;
use crate::catalog::elements::{ForeignKey, IndexState, KeyAction};
use crate::catalog::role::RoleId;
use crate::expr::Expr;

/// The action for an inserted row whose key already exists.
#[derive(Clone, Debug)]
pub(crate) enum Conflict {
    /// Fail with a unique violation.
    Fail,
    /// Replace the old row. Unless `whole` is set, columns that are not named keep their values.
    Upsert { whole: bool },
    /// Skip the new row.
    DoNothing,
    /// Update the old row. The expressions read the old row, the new row, and the results of their
    /// subqueries.
    DoUpdate {
        sets: Vec<(usize, Expr)>,
        set_subqueries: Vec<ApplyItem>,
        filter: Option<Expr>,
        filter_subqueries: Vec<ApplyItem>,
    },
}

/// The plan of an INSERT or UPSERT.
#[derive(Clone, Debug)]
pub(crate) struct InsertPlan {
    pub(crate) table: Arc<TableDesc>,
    pub(crate) rules: WriteRules,
    pub(crate) query: QueryPlan,
    /// For each table column, the query column that supplies its value.
    pub(crate) sources: Vec<Option<usize>>,
    /// The defaults of the columns that the query does not supply.
    pub(crate) defaults: Vec<Option<ColumnDefault>>,
    pub(crate) conflict: Conflict,
    /// Whether a conflict on the primary key is resolved by `conflict`.
    pub(crate) resolves_primary_key: bool,
    /// The unique indexes whose conflicts `conflict` resolves, as positions in the target's rules.
    pub(crate) arbiters: Vec<usize>,
    /// The checks of each row that is proposed for insertion.
    pub(crate) new_checks: Vec<PolicyCheck>,
    /// The checks of an existing row that `conflict` would update, and of its new values.
    pub(crate) conflict_checks: [Vec<PolicyCheck>; 2],
    /// The RETURNING list, over the written row.
    pub(crate) returning: Option<Vec<Expr>>,
}

/// The plan of an UPDATE.
#[derive(Clone, Debug)]
pub(crate) struct UpdatePlan {
    pub(crate) table: Arc<TableDesc>,
    pub(crate) rules: WriteRules,
    /// Returns each row to update, followed by the other columns that the assignments read.
    pub(crate) query: QueryPlan,
    /// Each assigned column with its new value, over the query's row.
    pub(crate) sets: Vec<(usize, Expr)>,
    /// The checks of each new row.
    pub(crate) new_checks: Vec<PolicyCheck>,
    /// The RETURNING list, over the new row followed by the query's extra columns.
    pub(crate) returning: Option<Vec<Expr>>,
}

/// The plan of a DELETE.
#[derive(Clone, Debug)]
pub(crate) struct DeletePlan {
    pub(crate) table: Arc<TableDesc>,
    pub(crate) rules: WriteRules,
    /// Returns each row to delete in its leading columns.
    pub(crate) query: QueryPlan,
    pub(crate) returning: Option<Vec<Expr>>,
}

/// The default of a column.
#[derive(Clone, Debug)]
pub(crate) struct ColumnDefault {
    /// The calls of blocking functions, such as `nextval`.
    pub(crate) calls: Vec<ApplyItem>,
    /// The value, over the results of `calls`.
    pub(crate) value: Expr,
    /// The role that it runs as, unless that is the current user.
    pub(crate) owner: Option<RoleId>,
}

/// A condition of row-level security that a row has to satisfy.
#[derive(Clone, Debug)]
pub(crate) struct PolicyCheck {
    /// The name of a restrictive policy, or `None` for all permissive ones.
    pub(crate) name: Option<String>,
    pub(crate) subqueries: Vec<ApplyItem>,
    /// The condition, over the row and the results of `subqueries`.
    pub(crate) condition: Expr,
}

/// The rules of all tables that a statement can write.
#[derive(Clone, Debug)]
pub(crate) struct WriteRules {
    pub(crate) target: TableRules,
    /// The other tables that referential actions can write.
    pub(crate) cascades: Vec<TableRules>,
    /// Whether a referential action can write the target table.
    pub(crate) reenters_target: bool,
}

impl WriteRules {
    pub(crate) fn of(&self, table: u64) -> Option<&TableRules> {
        [&self.target].into_iter().chain(&self.cascades).find(|it| it.table.id == table)
    }

    /// Whether a referential action can write this table.
    pub(crate) fn has_action_on(&self, table: u64) -> bool {
        self.reenters_target && table == self.target.table.id
            || self.cascades.iter().any(|it| it.table.id == table)
    }

    /// Whether the outcome of an ON DELETE RESTRICT depends on the actions that run before it.
    pub(crate) fn has_ordered_restrict(&self) -> bool {
        let tables = [&self.target].into_iter().chain(&self.cascades);
        tables.flat_map(|it| &it.references).any(|it| {
            it.on_delete == KeyAction::Restrict && self.has_action_on(it.key.child.scan.table.id)
        })
    }
}

/// The indexes and constraints that a change of one table's rows involves.
#[derive(Clone, Debug)]
pub(crate) struct TableRules {
    pub(crate) table: Arc<TableDesc>,
    /// The CHECK constraints, sorted by name.
    pub(crate) checks: Vec<(String, Expr)>,
    /// The generated columns, each with its position.
    pub(crate) generated: Vec<(usize, Expr)>,
    /// The defaults of the new columns that the existing rows are still getting, by position.
    pub(crate) fills: Vec<(usize, ColumnDefault)>,
    /// The rules of an ALTER TABLE that has not taken effect yet.
    pub(crate) alteration: Option<Box<AlterationRules>>,
    /// The second layout of a rewrite, whose key must also accept new rows.
    pub(crate) second_layout: Option<Arc<TableDesc>>,
    pub(crate) indexes: Vec<IndexWriter>,
    /// The table's own foreign keys.
    pub(crate) foreign_keys: Vec<Arc<ForeignKeyPlan>>,
    /// The foreign keys that reference the table.
    pub(crate) references: Vec<Arc<Reference>>,
}

impl TableRules {
    /// Lists the columns that can change if `assigned` are set.
    pub(crate) fn changed_columns(&self, assigned: &[usize]) -> Vec<usize> {
        let mut changed = with_readers(assigned, self.generated.iter().map(|(at, e)| (*at, e)));
        let volatile = self.alteration.iter().filter_map(|it| it.volatile_values.as_ref());
        changed.extend(volatile.flat_map(|it| &it.columns).map(|it| it.at));
        changed
    }

    /// Whether a change of a row affects other keys, for which its old values are needed.
    pub(crate) fn has_dependents(&self) -> bool {
        !(self.indexes.is_empty() && self.foreign_keys.is_empty() && self.references.is_empty())
    }
}

/// An index that writes maintain besides the primary one.
#[derive(Clone, Debug)]
pub(crate) struct IndexWriter {
    /// The layout that the index belongs to: the table, or the second layout of its rewrite.
    pub(crate) layout: Arc<TableDesc>,
    /// The secondary index, or `None` for the primary index of a second layout.
    pub(crate) index: Option<Arc<IndexPlan>>,
    pub(crate) state: IndexState,
    /// The prefixes under which a unique key can be.
    pub(crate) prefixes: Vec<Vec<u8>>,
    /// The conversion of the table's rows into those of the layout, if they differ.
    pub(crate) conversion: Option<Arc<RowConversion>>,
}

impl IndexWriter {
    pub(crate) fn name(&self) -> &str {
        self.index.as_ref().map_or(&self.layout.primary.name, |index| &index.layout.desc.name)
    }

    /// Whether the index is unique, and its key or predicate reads one of `columns`.
    pub(crate) fn is_unique_over(&self, columns: &[usize]) -> bool {
        let converted = self.conversion.as_ref().map(|it| it.affected(columns));
        let columns = converted.as_deref().unwrap_or(columns);
        let Some(index) = &self.index else {
            return columns.iter().any(|column| self.layout.is_key_column(*column));
        };
        let mut read: Vec<usize> = index.layout.key.iter().map(|part| part.column).collect();
        index.expressions.iter().chain(&index.predicate).for_each(|e| e.columns(&mut read));
        index.layout.desc.unique && read.iter().any(|column| columns.contains(column))
    }
}

/// A foreign key with the plans for finding rows on both of its sides.
#[derive(Debug)]
pub(crate) struct ForeignKeyPlan {
    pub(crate) desc: ForeignKey,
    pub(crate) parent: KeyProbe,
    pub(crate) child: KeyProbe,
}

/// The plan for finding the rows of a table that have given values in some columns.
#[derive(Debug)]
pub(crate) struct KeyProbe {
    pub(crate) columns: Vec<usize>,
    /// The padding of each column, which the given values lack.
    pub(crate) padding: Vec<Padding>,
    /// A scan whose filter keeps the rows with values in slot 0.
    pub(crate) scan: Scan,
    /// The spans for the values, or `None` if no index starts with the columns.
    pub(crate) lookup: Option<KeyLookup>,
}

/// A foreign key, as seen from the table that it references.
#[derive(Debug)]
pub(crate) struct Reference {
    pub(crate) key: Arc<ForeignKeyPlan>,
    pub(crate) on_delete: KeyAction,
    pub(crate) on_update: KeyAction,
    /// The plan for locking whole referencing rows, if an action changes them.
    pub(crate) rows: Option<KeyProbe>,
    /// The defaults of the referencing columns, for SET DEFAULT.
    pub(crate) defaults: Vec<Option<ColumnDefault>>,
}
