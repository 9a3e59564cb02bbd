//! The syntax tree that the parser passes to the analyzer.
//!
//! It exposes no type of the parsing library. Unquoted names are folded to lower case. Equivalent
//! spellings (`::`, `CAST` and typed literals; `SUBSTRING(a FROM b)` and `substring(a, b)`) become
//! the same node. An unimplemented statement is [`Statement::Unsupported`], with the feature's
//! name. Names are not resolved, and expressions are not typed.
//!
//! Invariants:
//! 1. [`Pos`] counts characters from 1 in the whole submitted string, as the `P` field of an error
//!    requires. 0 means unknown.
//! 2. The tree's depth is limited by [`crate::MAX_DEPTH`], and chains of `AND` and of `OR` are
//!    balanced, so recursive passes are safe on an ordinary thread stack.
//! 3. `Display` of an expression is SQL that parses to the same expression.

mod access;
mod admin;
mod constraint;
mod display;
mod display_schema;
mod display_statement;
mod drop;
mod expr;
mod frame;
mod list;
mod name;
mod partition;
mod privilege;
mod query;
mod sequence;
mod show;
mod statement;
mod target;
mod zone;

pub use access::{AccessStatement, Grant, GrantAction, OptionValue, RoleOptions, RoleSpec};
pub use admin::{
    AddPrimaryKey, Cancel, CancelIds, CancelKind, Copy, CopyFormat, CopyOptions, CopyTarget,
    RangeIds, Relocate, Scatter, SplitAt, UnsplitAt,
};
pub use constraint::{
    AlterTable, AlterTableAction, ConstraintTiming, CreateIndex, DropIndex, ForeignKey,
    IndexColumn, IndexDef, IndexKind, ReferentialAction, SetConstraints, TableConstraint,
};
pub use drop::DropBehavior;
pub use expr::{
    BinaryOp, CaseBranch, Expr, FunctionArgs, FunctionCall, IsTest, LikeKind, Literal, Quantified,
    Quantifier, Subscript, TypeModifiers, TypeName, UnaryOp, WindowClause, WindowSpec,
};
pub use frame::{FrameBound, FrameExclusion, FrameUnits, WindowFrame};
pub use name::{ColumnRef, Ident, ObjectName, Pos};
pub use partition::{Partition, PartitionBy, PartitionValue, PartitionValues, Repartition};
pub use privilege::{GrantTarget, Privilege, ShowGrants, ShownGrants, SystemPrivilege};
pub use query::{
    Assignment, AssignmentTarget, ConflictTarget, Cte, DataStatement, Delete, Distinct, Insert,
    InsertSource, Join, JoinConstraint, JoinKind, LockStrength, LockWait, Locking, OnConflict,
    OrderBy, Overriding, Query, QueryBody, Select, SelectItem, SetOp, Show, ShowSource, TableAlias,
    TableExpr, TableFunction, TableRef, Update, Values, With,
};
pub use sequence::{AlterSequence, CreateSequence, DropSequence, Identity, SequenceOptions};
pub use show::{Activity, RangesTarget, ShowStatement};
pub use statement::{
    BeginMode, ColumnDef, ControlJobs, CreateDatabase, CreateTable, DiscardTarget, DropDatabase,
    DropTable, Explain, IsolationLevel, JobCommand, Maintenance, SetDatabaseDefault, SetScope,
    SetValue, Statement, TransactionModes, Truncate, Unsupported,
};
pub use target::{TableOrIndex, ZoneTarget};
pub use zone::{ConfigureZone, ZoneAction, ZoneField};

/// The name of the field in `(x).*` and `f(t.*)`.
pub const ALL_FIELDS: &str = "*";
