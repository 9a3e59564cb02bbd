//! Logical plans: trees of relational operators over column ids.
//!
//! Invariants:
//! 1. A column is defined once in a tree. An expression names it by `Expr::Column(id)`, also from
//!    within a subquery. Only a grouping key may keep the id of the column that it groups by.
//! 2. An operator adds columns to those of its input. Only an aggregation, a set operation and the
//!    right side of a semi, anti or mark join hide any.
//! 3. A column's value never changes on its way up, except that an outer join can make it NULL.

mod display;
mod node;
mod properties;
pub(crate) mod scalar;
mod walk;

pub(crate) use node::{
    Aggregate, ColumnId, ColumnIds, ColumnSet, Definition, Expand, Item, ItemKind, Join, Locking,
    Node, Op, Query, Recursive, SetOp, SharedQuery, Slot, Source, Subplan, TableScan,
};
