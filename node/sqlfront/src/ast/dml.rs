//! INSERT, UPSERT, UPDATE and DELETE.

use super::{Expr, Ident, ObjectName, OrderBy, Pos, Query, SelectItem, TableExpr, TableRef, With};

/// A query or a data change: the statements that can be the body of a CTE.
#[derive(Clone, Debug)]
pub enum DataStatement {
    /// SELECT, VALUES, TABLE, set operations.
    Query(Box<Query>),
    /// INSERT and UPSERT.
    Insert(Box<Insert>),
    /// UPDATE.
    Update(Box<Update>),
    /// DELETE.
    Delete(Box<Delete>),
}

/// INSERT or UPSERT.
#[derive(Clone, Debug)]
pub struct Insert {
    /// The table.
    pub table: ObjectName,
    /// `AS alias`.
    pub alias: Option<Ident>,
    /// The named columns; empty when none were named.
    pub columns: Vec<Ident>,
    /// The source of the rows.
    pub source: InsertSource,
    /// Whether it was spelled UPSERT.
    pub upsert: bool,
    /// `ON CONFLICT`.
    pub on_conflict: Option<OnConflict>,
    /// `RETURNING`; empty when absent or `RETURNING NOTHING`.
    pub returning: Vec<SelectItem>,
    /// `WITH ...`.
    pub with: Option<With>,
}

/// The source of an INSERT's rows.
#[derive(Clone, Debug)]
pub enum InsertSource {
    /// `DEFAULT VALUES`.
    DefaultValues,
    /// `VALUES ...` or `SELECT ...`.
    Query(Box<Query>),
}

/// `ON CONFLICT [target] DO ...`.
#[derive(Clone, Debug)]
pub struct OnConflict {
    /// The columns or constraint whose conflicts are handled.
    pub target: Option<ConflictTarget>,
    /// The assignments of `DO UPDATE SET`; `None` for `DO NOTHING`.
    pub update: Option<Vec<Assignment>>,
    /// `WHERE` of the DO UPDATE.
    pub filter: Option<Expr>,
    /// The position of the table's name, which errors about the clause use.
    pub pos: Pos,
}

/// The target of an ON CONFLICT.
#[derive(Clone, Debug)]
pub enum ConflictTarget {
    /// `(a, b)`.
    Columns(Vec<Ident>),
    /// `ON CONSTRAINT name`.
    Constraint(ObjectName),
}

/// UPDATE.
#[derive(Clone, Debug)]
pub struct Update {
    /// The table, with its alias.
    pub table: TableRef,
    /// `SET`.
    pub assignments: Vec<Assignment>,
    /// `FROM`.
    pub from: Vec<TableExpr>,
    /// `WHERE`.
    pub filter: Option<Expr>,
    /// `ORDER BY`.
    pub order_by: Vec<OrderBy>,
    /// `LIMIT`.
    pub limit: Option<Expr>,
    /// `RETURNING`; empty when absent.
    pub returning: Vec<SelectItem>,
    /// `WITH ...`.
    pub with: Option<With>,
}

/// One assignment of SET.
#[derive(Clone, Debug)]
pub struct Assignment {
    /// The column or columns to assign.
    pub target: AssignmentTarget,
    /// The value.
    pub value: Expr,
}

/// The left side of an assignment.
#[derive(Clone, Debug)]
pub enum AssignmentTarget {
    /// `a = ...`.
    Column(Ident),
    /// `(a, b) = ...`.
    Columns(Vec<Ident>),
}

/// DELETE.
#[derive(Clone, Debug)]
pub struct Delete {
    /// The table, with its alias.
    pub table: TableRef,
    /// `USING`.
    pub using: Vec<TableExpr>,
    /// `WHERE`.
    pub filter: Option<Expr>,
    /// `ORDER BY`.
    pub order_by: Vec<OrderBy>,
    /// `LIMIT`.
    pub limit: Option<Expr>,
    /// `RETURNING`; empty when absent.
    pub returning: Vec<SelectItem>,
    /// `WITH ...`.
    pub with: Option<With>,
}
