//! ALTER TABLE, and the renaming of relations.

use std::fmt::{self, Display, Formatter, Write as _};

use super::list::list;
use super::{
    ColumnDef, ConstraintTiming, DropBehavior, Expr, Ident, Identity, IndexColumn, ObjectName, Pos,
    SequenceOptions, TableConstraint, TableOrIndex, TypeName,
};

/// An ALTER TABLE with a list of actions.
#[derive(Clone, Debug)]
pub struct AlterTable {
    /// The table.
    pub table: ObjectName,
    /// `ONLY`, which leaves out the partitions of a partitioned table.
    pub only: bool,
    /// `IF EXISTS`.
    pub if_exists: bool,
    /// The actions, in the order written.
    pub actions: Vec<AlterTableAction>,
}

/// One action of an ALTER TABLE.
#[derive(Clone, Debug)]
pub enum AlterTableAction {
    /// `ADD [CONSTRAINT name] ...`. A primary key alone is a statement of its own.
    AddConstraint {
        /// The constraint.
        constraint: Box<TableConstraint>,
        /// `NOT VALID`.
        not_valid: bool,
    },
    /// `ADD [CONSTRAINT name] PRIMARY KEY | UNIQUE USING INDEX index`.
    AddUsingIndex {
        /// The constraint's name.
        name: Option<Ident>,
        /// `PRIMARY KEY` rather than `UNIQUE`.
        is_primary: bool,
        /// The index.
        index: Ident,
    },
    /// `DROP CONSTRAINT`.
    DropConstraint {
        /// The constraint's name.
        name: Ident,
        /// `IF EXISTS`.
        if_exists: bool,
        /// `CASCADE` or `RESTRICT`.
        behavior: DropBehavior,
    },
    /// `VALIDATE CONSTRAINT`.
    ValidateConstraint(Ident),
    /// `ALTER CONSTRAINT name [NOT] DEFERRABLE ...`.
    AlterConstraint(Ident, ConstraintTiming),
    /// `RENAME CONSTRAINT old TO new`, always the only action.
    RenameConstraint(Ident, Ident),
    /// `ADD [COLUMN]`.
    AddColumn {
        /// The column.
        column: Box<ColumnDef>,
        /// `IF NOT EXISTS`.
        if_not_exists: bool,
    },
    /// `DROP [COLUMN]`.
    DropColumn {
        /// The column's name.
        name: Ident,
        /// `IF EXISTS`.
        if_exists: bool,
        /// `CASCADE` or `RESTRICT`.
        behavior: DropBehavior,
    },
    /// `ALTER [COLUMN] name ...`.
    AlterColumn(Ident, Box<ColumnChange>),
    /// `RENAME [COLUMN] old TO new`, always the only action.
    RenameColumn(Ident, Ident),
    /// `ALTER PRIMARY KEY USING COLUMNS (...)`.
    AlterPrimaryKey(Vec<IndexColumn>, Pos),
    /// A setting of PostgreSQL's storage, such as `SET (fillfactor = 70)`, as SQL.
    Storage(String),
}

/// A change of an existing column.
#[derive(Clone, Debug)]
pub enum ColumnChange {
    /// `[SET DATA] TYPE`.
    Type {
        /// The new type.
        ty: TypeName,
        /// `COLLATE name`.
        collation: Option<ObjectName>,
        /// `USING expr`.
        using: Option<Expr>,
    },
    /// `SET DEFAULT`.
    SetDefault(Expr),
    /// `DROP DEFAULT`.
    DropDefault,
    /// `SET NOT NULL`.
    SetNotNull,
    /// `DROP NOT NULL`.
    DropNotNull,
    /// `ADD GENERATED ... AS IDENTITY`.
    AddIdentity(Identity),
    /// `SET GENERATED`, `SET` of a sequence option, and `RESTART`, in any number.
    SetIdentity {
        /// `ALWAYS` rather than `BY DEFAULT`, if either was written.
        always: Option<bool>,
        /// The options to change.
        options: SequenceOptions,
    },
    /// `DROP IDENTITY`.
    DropIdentity {
        /// `IF EXISTS`.
        if_exists: bool,
    },
    /// `DROP EXPRESSION`.
    DropExpression {
        /// `IF EXISTS`.
        if_exists: bool,
    },
    /// A setting of PostgreSQL's storage or statistics, as SQL.
    Storage(String),
}

/// The kind of relation that an ALTER names.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AlteredKind {
    /// `TABLE`, which also accepts the other kinds.
    Table,
    /// `INDEX`.
    Index,
    /// `SEQUENCE`.
    Sequence,
}

impl AlteredKind {
    /// Returns the statement's first words, which are also its command tag.
    pub fn tag(self) -> &'static str {
        match self {
            Self::Table => "ALTER TABLE",
            Self::Index => "ALTER INDEX",
            Self::Sequence => "ALTER SEQUENCE",
        }
    }
}

/// An ALTER that applies to any kind of relation.
#[derive(Clone, Debug)]
pub struct AlterRelation {
    /// The kind that was written.
    pub kind: AlteredKind,
    /// `IF EXISTS`.
    pub if_exists: bool,
    /// The relation. Without `@`, the field `table` holds its possibly qualified name.
    pub name: TableOrIndex,
    /// The change.
    pub change: RelationChange,
}

/// A change of a relation.
#[derive(Clone, Debug)]
pub enum RelationChange {
    /// `RENAME TO name`. Only CockroachDB allows a qualified name.
    Rename(ObjectName),
    /// The storage parameters of an index, as SQL.
    Storage(String),
}

fn if_exists(written: bool) -> &'static str {
    if written { "IF EXISTS " } else { "" }
}

impl Display for AlterTable {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let only = if self.only { "ONLY " } else { "" };
        write!(f, "ALTER TABLE {}{only}{} ", if_exists(self.if_exists), self.table)?;
        list(f, &self.actions)
    }
}

impl Display for AlterTableAction {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Self::AddConstraint { constraint, not_valid } => {
                write!(f, "ADD {constraint}{}", if *not_valid { " NOT VALID" } else { "" })
            }
            Self::AddUsingIndex { name, is_primary, index } => {
                f.write_str("ADD ")?;
                name.iter().try_for_each(|name| write!(f, "CONSTRAINT {name} "))?;
                let kind = if *is_primary { "PRIMARY KEY" } else { "UNIQUE" };
                write!(f, "{kind} USING INDEX {index}")
            }
            Self::DropConstraint { name, if_exists: written, behavior } => {
                write!(f, "DROP CONSTRAINT {}{name}{behavior}", if_exists(*written))
            }
            Self::ValidateConstraint(name) => write!(f, "VALIDATE CONSTRAINT {name}"),
            Self::AlterConstraint(name, timing) => {
                let timing = match timing {
                    ConstraintTiming::NotDeferrable => "NOT DEFERRABLE",
                    ConstraintTiming::InitiallyImmediate => "DEFERRABLE",
                    ConstraintTiming::InitiallyDeferred => "DEFERRABLE INITIALLY DEFERRED",
                };
                write!(f, "ALTER CONSTRAINT {name} {timing}")
            }
            Self::RenameConstraint(old, new) => write!(f, "RENAME CONSTRAINT {old} TO {new}"),
            Self::AddColumn { column, if_not_exists } => {
                let condition = if *if_not_exists { "IF NOT EXISTS " } else { "" };
                write!(f, "ADD COLUMN {condition}{column}")
            }
            Self::DropColumn { name, if_exists: written, behavior } => {
                write!(f, "DROP COLUMN {}{name}{behavior}", if_exists(*written))
            }
            Self::AlterColumn(name, change) => write!(f, "ALTER COLUMN {name} {change}"),
            Self::RenameColumn(old, new) => write!(f, "RENAME COLUMN {old} TO {new}"),
            Self::AlterPrimaryKey(columns, _) => {
                f.write_str("ALTER PRIMARY KEY USING COLUMNS (")?;
                list(f, columns)?;
                f.write_char(')')
            }
            Self::Storage(clause) => f.write_str(clause),
        }
    }
}

impl Display for ColumnChange {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let condition = |written: &bool| if *written { " IF EXISTS" } else { "" };
        match self {
            Self::Type { ty, collation, using } => {
                write!(f, "TYPE {ty}")?;
                collation.iter().try_for_each(|name| write!(f, " COLLATE {name}"))?;
                using.iter().try_for_each(|expr| write!(f, " USING {expr}"))
            }
            Self::SetDefault(expr) => write!(f, "SET DEFAULT {expr}"),
            Self::DropDefault => f.write_str("DROP DEFAULT"),
            Self::SetNotNull => f.write_str("SET NOT NULL"),
            Self::DropNotNull => f.write_str("DROP NOT NULL"),
            Self::AddIdentity(identity) => write!(f, "ADD {identity}"),
            Self::SetIdentity { always, options } => {
                let kind = always.map(|it| if it { "ALWAYS" } else { "BY DEFAULT" });
                let kind = kind.map(|kind| format!("GENERATED {kind}"));
                let clauses = kind.into_iter().chain(options.clauses());
                let set =
                    |it: String| if it.starts_with("RESTART") { it } else { format!("SET {it}") };
                f.write_str(&clauses.map(set).collect::<Vec<_>>().join(" "))
            }
            Self::DropIdentity { if_exists } => write!(f, "DROP IDENTITY{}", condition(if_exists)),
            Self::DropExpression { if_exists } => {
                write!(f, "DROP EXPRESSION{}", condition(if_exists))
            }
            Self::Storage(clause) => f.write_str(clause),
        }
    }
}

impl Display for AlterRelation {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}{}", self.kind.tag(), if_exists(self.if_exists), self.name.table)?;
        self.name.index.iter().try_for_each(|index| write!(f, "@{index}"))?;
        match &self.change {
            RelationChange::Rename(name) => write!(f, " RENAME TO {name}"),
            RelationChange::Storage(clause) => write!(f, " {clause}"),
        }
    }
}
