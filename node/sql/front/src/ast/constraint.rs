//! Indexes and constraints, and the statements that change them.

use super::{DropBehavior, Expr, Ident, ObjectName, Pos, TableOrIndex};

/// A table constraint, or an index that is declared inside CREATE TABLE.
#[derive(Clone, Debug)]
pub enum TableConstraint {
    /// `PRIMARY KEY (...)`.
    PrimaryKey {
        /// The constraint's name.
        name: Option<Ident>,
        /// The key columns.
        columns: Vec<IndexColumn>,
        /// The position in the source text.
        pos: Pos,
    },
    /// `UNIQUE (...)`, `UNIQUE INDEX name (...)` or `INDEX name (...)`.
    Index(IndexDef),
    /// `CHECK (expr)`.
    Check {
        /// The constraint's name.
        name: Option<Ident>,
        /// The condition.
        expr: Expr,
        /// Whether it has NO INHERIT.
        no_inherit: bool,
        /// The position in the source text.
        pos: Pos,
    },
    /// `FOREIGN KEY ... REFERENCES ...`.
    ForeignKey(ForeignKey),
}

/// The definition of a secondary index.
#[derive(Clone, Debug)]
pub struct IndexDef {
    /// The name.
    pub name: Option<Ident>,
    /// The kind of index.
    pub kind: IndexKind,
    /// The key columns.
    pub columns: Vec<IndexColumn>,
    /// The columns of `INCLUDE`, `STORING` or `COVERING`.
    pub stored: Vec<Ident>,
    /// The `WHERE` condition of a partial index.
    pub predicate: Option<Expr>,
    /// The position in the source text.
    pub pos: Pos,
}

/// The kind of a secondary index.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum IndexKind {
    /// `INDEX`.
    NonUnique,
    /// `UNIQUE INDEX`.
    Unique,
    /// A `UNIQUE` constraint.
    UniqueConstraint,
}

/// One column of an index or key.
#[derive(Clone, Debug)]
pub struct IndexColumn {
    /// A column, or an expression.
    pub expr: Expr,
    /// `DESC`.
    pub descending: bool,
    /// The operator class, such as `varchar_pattern_ops`, without a schema.
    pub operator_class: Option<Ident>,
}

/// A foreign key.
#[derive(Clone, Debug)]
pub struct ForeignKey {
    /// The constraint's name.
    pub name: Option<Ident>,
    /// The referencing columns.
    pub columns: Vec<Ident>,
    /// The referenced table.
    pub table: ObjectName,
    /// The referenced columns; empty for its primary key.
    pub referenced: Vec<Ident>,
    /// `MATCH FULL`.
    pub match_full: bool,
    /// `ON DELETE`.
    pub on_delete: ReferentialAction,
    /// `ON UPDATE`.
    pub on_update: ReferentialAction,
    /// `DEFERRABLE` and `INITIALLY`.
    pub timing: ConstraintTiming,
    /// The position in the source text.
    pub pos: Pos,
}

/// The action of a foreign key when a referenced row is deleted or its key is updated.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
#[expect(missing_docs, reason = "each variant is the action of its name")]
pub enum ReferentialAction {
    #[default]
    NoAction,
    Restrict,
    Cascade,
    SetNull,
    SetDefault,
}

impl ReferentialAction {
    /// Returns the action as SQL.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::NoAction => "NO ACTION",
            Self::Restrict => "RESTRICT",
            Self::Cascade => "CASCADE",
            Self::SetNull => "SET NULL",
            Self::SetDefault => "SET DEFAULT",
        }
    }
}

/// The time at which a constraint is checked.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ConstraintTiming {
    /// Always at the end of the statement.
    #[default]
    NotDeferrable,
    /// At the end of the statement, unless SET CONSTRAINTS defers it.
    InitiallyImmediate,
    /// At the commit, unless SET CONSTRAINTS makes it immediate.
    InitiallyDeferred,
}

/// CREATE INDEX.
#[derive(Clone, Debug)]
pub struct CreateIndex {
    /// `CONCURRENTLY`. It is not printed, because every index is built online.
    pub concurrently: bool,
    /// The table.
    pub table: ObjectName,
    /// `ONLY`, which leaves out the partitions of a partitioned table.
    pub only: bool,
    /// `IF NOT EXISTS`.
    pub if_not_exists: bool,
    /// The index.
    pub index: IndexDef,
}

/// DROP INDEX.
#[derive(Clone, Debug)]
pub struct DropIndex {
    /// `CONCURRENTLY`. It is not printed, because every index is dropped online.
    pub concurrently: bool,
    /// The indexes. Without `@`, the field `table` holds the possibly qualified name of the index.
    pub names: Vec<TableOrIndex>,
    /// `IF EXISTS`.
    pub if_exists: bool,
    /// `CASCADE` or `RESTRICT`.
    pub behavior: DropBehavior,
}

/// SET CONSTRAINTS.
#[derive(Clone, Debug)]
pub struct SetConstraints {
    /// The constraints; empty for `ALL`.
    pub names: Vec<ObjectName>,
    /// `DEFERRED` rather than `IMMEDIATE`.
    pub deferred: bool,
}
