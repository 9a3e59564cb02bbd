//! The syntax tree that the parser passes to the analyzer.
//!
//! Unquoted names are folded to lower case. Equivalent spellings (`::`, `CAST` and typed literals;
//! `SUBSTRING(a FROM b)` and `substring(a, b)`) become the same node. An unimplemented statement is
//! [`Statement::Unsupported`], with the feature's name. Names are not resolved, and expressions are
//! not typed.
//!
//! Invariants:
//! 1. [`Pos`] counts characters from 1 in the whole submitted string, as the `P` field of an error
//!    requires. 0 means unknown.
//! 2. The tree's height is at most twice [`crate::MAX_DEPTH`], and chains of `AND` and of `OR` are
//!    balanced, so recursive passes are safe on an ordinary thread stack.
//! 3. `Display` of an expression is SQL that parses to the same expression.

mod access;
mod admin;
mod alter;
mod alter_schedule;
mod backup;
mod backup_argument;
mod column;
mod comment;
mod constraint;
mod cursor;
mod display;
mod display_call;
mod display_merge;
mod display_schema;
mod display_statement;
mod domain;
mod drop;
mod expr;
mod extension;
mod frame;
mod grouping;
mod ids;
mod inspect;
mod list;
mod lock;
mod name;
mod partition;
mod partitioned_table;
mod persistence;
mod policy;
mod privilege;
mod query;
mod regions;
mod schemas;
mod sequence;
mod set_value;
mod show;
mod statement;
mod table_source;
mod target;
mod unsupported;
mod user_type;
mod view;
mod visit;
mod zone;

pub use access::{
    AccessStatement, AuditTarget, Grant, GrantAction, OptionValue, RoleOptions, RoleSpec,
};
pub use admin::{
    AddPrimaryKey, Cancel, CancelKind, Copy, CopyFormat, CopyHeader, CopyOptions, CopyTarget,
    ForceQuote, RangeIds, Relocate, Scatter, SplitAt, UnsplitAt,
};
pub use alter::{
    AlterRelation, AlterTable, AlterTableAction, AlteredKind, ColumnChange, RelationChange,
};
pub use alter_schedule::ScheduleChange;
pub use backup::{
    Backup, BackupStatement, BackupTargets, CreateSchedule, FullBackup, Restore, ScheduleCommand,
    TablePattern,
};
pub use backup_argument::{Argument, BackupOptions, ChainName, CollectionUris, ShowBackup};
pub use column::ColumnDef;
pub use comment::{Comment, CommentObject};
pub use constraint::{
    ConstraintTiming, CreateIndex, DropIndex, ForeignKey, IndexColumn, IndexDef, IndexKind,
    ReferentialAction, SetConstraints, TableConstraint,
};
pub use cursor::{Declare, Execute, Fetch, FetchDirection, Prepare};
pub use domain::{Attribute, AttributeAction, CreateDomain, DomainAction, DomainCheck};
pub use drop::DropBehavior;
pub use expr::{
    BinaryOp, CaseBranch, Expr, FunctionArgs, FunctionCall, IsTest, LikeKind, Literal, Quantified,
    Quantifier, Subscript, TypeModifiers, TypeName, UnaryOp, WindowClause, WindowSpec,
};
pub use extension::{CreateExtension, DropExtension};
pub use frame::{FrameBound, FrameExclusion, FrameUnits, WindowFrame};
pub use grouping::{Grouping, GroupingItem};
pub use ids::CancelIds;
pub use inspect::{Inspect, InspectTarget};
pub use lock::{LockTable, TableLockMode};
pub use name::{ColumnRef, Ident, ObjectName, Pos};
pub use partition::{Partition, PartitionBy, PartitionValue, PartitionValues, Repartition};
pub use partitioned_table::{
    AlterPartitions, ColumnOptions, PartitionAction, PartitionBound, PartitionKey, PartitionOf,
};
pub use persistence::{OnCommit, PG_TEMP, Persistence};
pub use policy::{PolicyAction, PolicyClauses, PolicyCommand, PolicyStatement, RowSecurityChange};
pub use privilege::{
    ColumnPrivilege, GrantTarget, Privilege, ShowGrants, ShownGrants, SystemPrivilege,
};
pub use query::{
    Assignment, AssignmentTarget, ConflictTarget, Cte, DataStatement, Delete, Distinct, Insert,
    InsertSource, Join, JoinConstraint, JoinKind, LockStrength, LockWait, Locking, Merge,
    MergeAction, MergeClause, MergeInsert, OnConflict, OrderBy, Overriding, Query, QueryBody,
    Select, SelectItem, SetOp, Show, ShowSource, TableAlias, TableExpr, TableFunction, TableRef,
    Update, Values, With,
};
pub use regions::{
    AlterLocality, AlterRegions, DatabaseRegions, Locality, LocalityChange,
    REGION_CONSTRAINT_PARAMETER, RegionChange, ShowRegions, SurvivalGoal,
};
pub use schemas::{CreateSchema, DropSchema, MovedKind, RenameDatabase, RenameSchema, SetSchema};
pub use sequence::{AlterSequence, CreateSequence, DropSequence, Identity, SequenceOptions};
pub use set_value::SetValue;
pub use show::{Activity, RangesTarget, ShowStatement};
pub use statement::{
    BeginMode, ControlJobs, CreateDatabase, CreateTable, DiscardTarget, DropDatabase, DropTable,
    Explain, IsolationLevel, JobCommand, Maintenance, SetDatabaseDefault, SetScope, Statement,
    TransactionModes, Truncate,
};
pub use table_source::{AsQuery, LikeClause, LikeOption};
pub use target::{TableOrIndex, ZoneTarget};
pub use unsupported::Unsupported;
pub use user_type::{LabelPlace, TypeAction, TypeStatement};
pub use view::{CreateView, RefreshView, ViewAction, ViewOptions, ViewStatement};
pub use visit::Visitor;
pub use zone::{ConfigureZone, ZoneAction, ZoneField};

/// The name of the field in `(x).*` and `f(t.*)`.
pub const ALL_FIELDS: &str = "*";
