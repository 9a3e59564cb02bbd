//! The plans of INSERT, UPDATE and DELETE, with the indexes and constraints that they maintain.

use std::collections::BTreeMap;
use std::sync::Arc;

use crdb_sql_catalog::TableDesc;
use crdb_sql_catalog::elements::{ForeignKey, IndexState, KeyAction};
use crdb_sql_catalog::partition_bound::BoundIndex;
use crdb_sql_catalog::partitioned_table::{PartitionColumns, PartitionConstraint};
use crdb_sql_catalog::role::RoleId;
use crdb_sql_expr::Expr;
use crdb_value::{Datum, Row, SqlType};

use super::conversion::{AlterationRules, RowConversion, with_readers};
use super::{ApplyItem, IndexPlan, KeyLookup, Padding, QueryPlan, Scan};

/// The action for an inserted row whose key already exists.
#[derive(Clone, Debug)]
pub enum Conflict {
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

/// The steps that an INSERT finishes for each row before it reads the next, because the order of
/// their calls of sequence functions shows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum InsertOrder {
    /// None: each step runs for a batch of rows.
    Batches,
    /// The query and the defaults.
    DefaultsByRow,
    /// Those, ON CONFLICT and RETURNING. The writes are staged.
    WritesByRow,
}

/// The plan of an INSERT or UPSERT.
#[derive(Clone, Debug)]
pub struct InsertPlan {
    /// The spans whose rows must not spill to the gateway's disk, if a conflict reads them.
    pub foreign_spans: Vec<crdb_keys::Span>,
    pub table: Arc<TableDesc>,
    pub rules: WriteRules,
    pub query: QueryPlan,
    /// For each table column, the query column that supplies its value.
    pub sources: Vec<Option<usize>>,
    /// The defaults of the columns that the query does not supply.
    pub defaults: Vec<Option<ColumnDefault>>,
    pub order: InsertOrder,
    pub conflict: Conflict,
    /// Whether a conflict on the primary key is resolved by `conflict`.
    pub resolves_primary_key: bool,
    /// The unique indexes whose conflicts `conflict` resolves, as positions in the target's rules.
    pub arbiters: Vec<usize>,
    /// The checks of each row that is proposed for insertion.
    pub new_checks: Vec<PolicyCheck>,
    /// The checks of an existing row that `conflict` would update, and of its new values.
    pub conflict_checks: [Vec<PolicyCheck>; 2],
    /// The RETURNING list, over the written row.
    pub returning: Option<Vec<Expr>>,
    pub returning_calls: Option<Box<ReturningCalls>>,
}

/// The plan of an UPDATE.
#[derive(Clone, Debug)]
pub struct UpdatePlan {
    pub table: Arc<TableDesc>,
    pub rules: WriteRules,
    /// Returns each row to update, followed by the other columns that the assignments read.
    pub query: QueryPlan,
    /// Each assigned column with its new value, over the query's row.
    pub sets: Vec<(usize, Expr)>,
    /// The checks of each new row.
    pub new_checks: Vec<PolicyCheck>,
    /// The RETURNING list, over the new row followed by the query's extra columns.
    pub returning: Option<Vec<Expr>>,
    pub returning_calls: Option<Box<ReturningCalls>>,
}

/// The plan of a DELETE.
#[derive(Clone, Debug)]
pub struct DeletePlan {
    pub table: Arc<TableDesc>,
    pub rules: WriteRules,
    /// Returns each row to delete in its leading columns.
    pub query: QueryPlan,
    pub returning: Option<Vec<Expr>>,
    pub returning_calls: Option<Box<ReturningCalls>>,
}

/// The second step of a RETURNING list that calls sequence functions. The first one then returns
/// the columns that this reads.
#[derive(Clone, Debug)]
pub struct ReturningCalls {
    pub calls: Vec<ApplyItem>,
    /// The items, over those columns and the results of `calls`.
    pub items: Vec<Expr>,
}

/// The default of a column.
#[derive(Clone, Debug)]
pub struct ColumnDefault {
    /// The calls of blocking functions, such as `nextval`.
    pub calls: Vec<ApplyItem>,
    /// The value, over the results of `calls`.
    pub value: Expr,
    /// The role that it runs as, unless that is the current user.
    pub owner: Option<RoleId>,
}

/// A condition of row-level security that a row has to satisfy.
#[derive(Clone, Debug)]
pub struct PolicyCheck {
    /// The name of a restrictive policy, or `None` for all permissive ones.
    pub name: Option<String>,
    pub subqueries: Vec<ApplyItem>,
    /// The condition, over the row and the results of `subqueries`.
    pub condition: Expr,
}

/// The rules of all tables that a statement can write.
#[derive(Clone, Debug)]
pub struct WriteRules {
    pub target: TableRules,
    /// The partitions of the target, and the other tables that referential actions can write.
    pub cascades: Vec<TableRules>,
    /// Whether a referential action can write the target table.
    pub reenters_target: bool,
    /// The partitions that get the rows, if the target is a partitioned table.
    pub routing: Option<Box<Routing>>,
    /// The conversion to the rows that the statement's expressions read, if it names the
    /// partitioned table of the target.
    pub partition_columns: Option<Arc<PartitionColumns>>,
}

/// The routing of the rows of a partitioned table to its partitions.
#[derive(Clone, Debug)]
pub struct Routing {
    /// The positions of the columns of the partition key.
    pub key: Vec<usize>,
    /// The bounds of `partitions`.
    pub bounds: BoundIndex,
    pub partitions: Vec<RoutedPartition>,
    /// The position in `partitions` of each OID.
    pub by_oid: BTreeMap<u32, usize>,
}

/// A partition that a statement writes through its partitioned table.
#[derive(Clone, Debug)]
pub struct RoutedPartition {
    pub rules: TableRules,
    pub columns: Arc<PartitionColumns>,
    /// The defaults of its row ids, by position.
    pub row_ids: Vec<(usize, ColumnDefault)>,
    /// The statement for this partition alone, without a query, if it is an INSERT.
    pub insert: Option<InsertPlan>,
}

impl WriteRules {
    pub fn of(&self, table: u64) -> Option<&TableRules> {
        [&self.target].into_iter().chain(&self.cascades).find(|it| it.table.id == table)
    }

    /// Whether a referential action can write this table.
    pub fn has_action_on(&self, table: u64) -> bool {
        self.reenters_target && table == self.target.table.id
            || self.cascades.iter().any(|it| it.table.id == table)
    }

    /// Whether the outcome of an ON DELETE RESTRICT depends on the actions that run before it.
    pub fn has_ordered_restrict(&self) -> bool {
        let tables = [&self.target].into_iter().chain(&self.cascades);
        tables.flat_map(|it| &it.references).any(|it| {
            it.on_delete == KeyAction::Restrict && self.has_action_on(it.key.child.scan.table.id)
        })
    }
}

/// The indexes and constraints that a change of one table's rows involves.
#[derive(Clone, Debug)]
pub struct TableRules {
    pub table: Arc<TableDesc>,
    /// Whether the deletes stand for a TRUNCATE.
    pub truncates: bool,
    /// The CHECK constraints, sorted by name.
    pub checks: Vec<(String, Expr)>,
    /// The constraint of a partition.
    pub partition_constraint: Option<Arc<PartitionConstraint>>,
    /// The checks of the domains of the columns that referential actions can set, by position.
    pub key_domains: Vec<(usize, Expr)>,
    /// The generated columns, each with its position.
    pub generated: Vec<(usize, Expr)>,
    /// The defaults of the new columns that the existing rows are still getting, by position.
    pub fills: Vec<(usize, ColumnDefault)>,
    /// The rules of an ALTER TABLE that has not taken effect yet.
    pub alteration: Option<Box<AlterationRules>>,
    /// The second layout of a rewrite, whose key must also accept new rows.
    pub second_layout: Option<Arc<TableDesc>>,
    pub indexes: Vec<IndexWriter>,
    /// The table's own foreign keys.
    pub foreign_keys: Vec<Arc<ForeignKeyPlan>>,
    /// The foreign keys that reference the table.
    pub references: Vec<Arc<Reference>>,
    /// The lookup of a new row's region in its parent.
    pub region_source: Option<Arc<RegionSource>>,
}

impl TableRules {
    /// Limits the uniqueness checks of an insert from `sources` to the row's own partition, for
    /// the indexes in which it generates a key column.
    pub(crate) fn trust_generated_ids(&mut self, sources: &[Option<usize>]) {
        let is_generated = |at| sources.get(at) == Some(&None) && self.table.generates_ids(at);
        let own =
            self.indexes.iter_mut().filter(|it| it.layout.primary.id == self.table.primary.id);
        for writer in own {
            let mut key = writer.index.iter().flat_map(|it| &it.layout.key);
            writer.checks_locally |= key.any(|it| is_generated(it.column));
        }
    }

    /// Lists the columns that can change if `assigned` are set.
    pub fn changed_columns(&self, assigned: &[usize]) -> Vec<usize> {
        let mut changed = with_readers(assigned, self.generated.iter().map(|(at, e)| (*at, e)));
        let volatile = self.alteration.iter().filter_map(|it| it.volatile_values.as_ref());
        changed.extend(volatile.flat_map(|it| &it.columns).map(|it| it.at));
        changed
    }

    /// Whether a change of a row affects other keys, for which its old values are needed.
    pub fn has_dependents(&self) -> bool {
        !(self.indexes.is_empty() && self.foreign_keys.is_empty() && self.references.is_empty())
    }
}

/// An index that writes maintain besides the primary one.
#[derive(Clone, Debug)]
pub struct IndexWriter {
    /// The layout that the index belongs to: the table, or the second layout of its rewrite.
    pub layout: Arc<TableDesc>,
    /// The secondary index, or `None` for the primary index of a second layout.
    pub index: Option<Arc<IndexPlan>>,
    pub state: IndexState,
    /// The prefixes under which a unique key can be.
    pub prefixes: Vec<Vec<u8>>,
    /// Whether no other partition can have an entry's unique key, so that none is checked.
    pub checks_locally: bool,
    /// The conversion of the table's rows into those of the layout, if they differ.
    pub conversion: Option<Arc<RowConversion>>,
}

impl IndexWriter {
    pub fn name(&self) -> &str {
        self.index.as_ref().map_or(&self.layout.primary.name, |index| &index.layout.desc.name)
    }

    /// Whether the index is unique, and its key or predicate reads one of `columns`.
    pub fn is_unique_over(&self, columns: &[usize]) -> bool {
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
pub struct ForeignKeyPlan {
    pub desc: ForeignKey,
    pub parent: KeyProbe,
    pub child: KeyProbe,
}

impl ForeignKeyPlan {
    /// Whether this is the same constraint as `other`, on columns of the same kinds.
    pub fn takes_values_of(&self, other: &Self) -> bool {
        let kinds = |key: &Self| {
            let columns =
                key.child.columns.iter().filter_map(|at| key.child.scan.table.columns.get(*at));
            // Integers of all sizes have the same values, and so have strings.
            Vec::from_iter(columns.map(|it| match it.spec.ty {
                ty if ty.is_int() => SqlType::Int8,
                ty if ty.is_string() => SqlType::Text,
                ty => ty,
            }))
        };
        self.desc.oid == other.desc.oid
            && (std::ptr::eq(self, other) || kinds(self) == kinds(other))
    }
}

/// The plan for finding the rows of a table that have given values in some columns.
#[derive(Debug)]
pub struct KeyProbe {
    pub columns: Vec<usize>,
    /// The padding of each column, which the given values lack.
    pub padding: Vec<Padding>,
    /// A scan whose filter keeps the rows with values in slot 0.
    pub scan: Scan,
    /// The spans for the values, or `None` if no index starts with the columns.
    pub lookup: Option<KeyLookup>,
}

impl KeyProbe {
    /// Returns the key value of a row, without padding.
    pub fn value(&self, row: &[Datum]) -> Row {
        let columns = self.columns.iter().zip(&self.padding);
        columns.map(|(at, padding)| padding.strip(row.get(*at).unwrap_or(&Datum::Null))).collect()
    }
}

/// The foreign key from whose parents new rows take their region, without its region columns.
#[derive(Debug)]
pub struct RegionSource {
    /// The position of the region column in the table.
    pub column: usize,
    /// Its position in the parent.
    pub parent_column: usize,
    pub child: KeyProbe,
    pub parent: KeyProbe,
}

/// A foreign key, as seen from the table that it references.
#[derive(Debug)]
pub struct Reference {
    pub key: Arc<ForeignKeyPlan>,
    pub on_delete: KeyAction,
    pub on_update: KeyAction,
    /// The plan for locking whole referencing rows, if an action changes them.
    pub rows: Option<KeyProbe>,
    /// The defaults of the referencing columns, for SET DEFAULT.
    pub defaults: Vec<Option<ColumnDefault>>,
}
