//! The `Statement` enum, and the DDL and session statements.

use super::{
    AddPrimaryKey, Cancel, ConfigureZone, Copy, DataStatement, Delete, Expr, Ident, Insert,
    ObjectName, PartitionBy, Pos, Query, Relocate, Repartition, Scatter, Show, SplitAt, TypeName,
    UnsplitAt, Update,
};

/// One statement.
#[derive(Clone, Debug)]
pub enum Statement {
    /// SELECT, VALUES, TABLE, set operations.
    Query(Box<Query>),
    /// INSERT and UPSERT.
    Insert(Box<Insert>),
    /// UPDATE.
    Update(Box<Update>),
    /// DELETE.
    Delete(Box<Delete>),
    /// CREATE DATABASE.
    CreateDatabase(CreateDatabase),
    /// DROP DATABASE.
    DropDatabase(DropDatabase),
    /// CREATE TABLE.
    CreateTable(Box<CreateTable>),
    /// DROP TABLE.
    DropTable(DropTable),
    /// TRUNCATE.
    Truncate(Truncate),
    /// EXPLAIN.
    Explain(Explain),
    /// `ALTER TABLE ... ADD PRIMARY KEY`.
    AddPrimaryKey(AddPrimaryKey),
    /// `ALTER TABLE ... PARTITION BY`.
    Repartition(Box<Repartition>),
    /// `ALTER TABLE ... SPLIT AT`.
    SplitAt(SplitAt),
    /// `ALTER TABLE ... UNSPLIT`.
    UnsplitAt(UnsplitAt),
    /// `ALTER RANGE ... RELOCATE`.
    Relocate(Relocate),
    /// `ALTER TABLE ... SCATTER`.
    Scatter(Box<Scatter>),
    /// `ALTER ... CONFIGURE ZONE`.
    ConfigureZone(Box<ConfigureZone>),
    /// `CANCEL QUERY` and `CANCEL SESSION`.
    Cancel(Cancel),
    /// `COPY`.
    Copy(Box<Copy>),
    /// SHOW.
    Show(Show),
    /// `SET [SESSION|LOCAL] name = value`; also `SET TIME ZONE`, `SET NAMES`, `USE db`.
    SetVariable {
        /// The duration of the change.
        scope: SetScope,
        /// The variable, lower case, dots kept.
        name: String,
        /// The new value.
        value: SetValue,
        /// The position of the name.
        pos: Pos,
    },
    /// `RESET name`.
    ResetVariable {
        /// The variable, lower case.
        name: String,
        /// The position of the name.
        pos: Pos,
    },
    /// `RESET ALL`.
    ResetAll,
    /// `SET CLUSTER SETTING name = value`.
    SetClusterSetting {
        /// The setting.
        name: String,
        /// The new value; `None` for DEFAULT (also RESET CLUSTER SETTING).
        value: Option<Expr>,
        /// The position of the name.
        pos: Pos,
    },
    /// `SET TRANSACTION ...`.
    SetTransaction(TransactionModes),
    /// `SET SESSION CHARACTERISTICS AS TRANSACTION ...`.
    SetSessionCharacteristics(TransactionModes),
    /// `BEGIN`, `START TRANSACTION`.
    Begin {
        /// Whether it was spelled `START TRANSACTION`, which is then the command tag.
        start: bool,
        /// The transaction modes.
        modes: TransactionModes,
    },
    /// `COMMIT`, `END`.
    Commit {
        /// `AND CHAIN`.
        chain: bool,
    },
    /// `ROLLBACK`, `ABORT`.
    Rollback {
        /// `AND CHAIN`.
        chain: bool,
    },
    /// `SAVEPOINT name`.
    Savepoint(Ident),
    /// `RELEASE [SAVEPOINT] name`.
    ReleaseSavepoint(Ident),
    /// `ROLLBACK TO [SAVEPOINT] name`.
    RollbackToSavepoint(Ident),
    /// `DISCARD ...`.
    Discard(DiscardTarget),
    /// `DEALLOCATE name` or, with `None`, `DEALLOCATE ALL`.
    Deallocate(Option<Ident>),
    /// VACUUM, ANALYZE, REINDEX, CLUSTER or CREATE EXTENSION: a no-op that sends a notice.
    Maintenance(Maintenance),
    /// A recognised but unimplemented statement, which fails with 0A000.
    Unsupported(Unsupported),
}

impl From<DataStatement> for Statement {
    fn from(statement: DataStatement) -> Self {
        match statement {
            DataStatement::Query(query) => Self::Query(query),
            DataStatement::Insert(insert) => Self::Insert(insert),
            DataStatement::Update(update) => Self::Update(update),
            DataStatement::Delete(delete) => Self::Delete(delete),
        }
    }
}

/// A recognised but unimplemented feature.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Unsupported {
    /// The feature's name: `ALTER TABLE`, `window functions`.
    pub feature: String,
    /// A hint that names an alternative, if there is one.
    pub hint: Option<String>,
    /// The position in the source text.
    pub pos: Pos,
}

/// A maintenance command that is a no-op here.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "each variant is the command of its name")]
pub enum Maintenance {
    Vacuum,
    Analyze,
    Reindex,
    Cluster,
    Checkpoint,
    CreateExtension,
}

impl Maintenance {
    /// Returns the command tag.
    pub fn tag(self) -> &'static str {
        match self {
            Maintenance::Vacuum => "VACUUM",
            Maintenance::Analyze => "ANALYZE",
            Maintenance::Reindex => "REINDEX",
            Maintenance::Cluster => "CLUSTER",
            Maintenance::Checkpoint => "CHECKPOINT",
            Maintenance::CreateExtension => "CREATE EXTENSION",
        }
    }
}

/// CREATE DATABASE.
#[derive(Clone, Debug)]
pub struct CreateDatabase {
    /// The name.
    pub name: Ident,
    /// `IF NOT EXISTS`.
    pub if_not_exists: bool,
}

/// DROP DATABASE.
#[derive(Clone, Debug)]
pub struct DropDatabase {
    /// The name.
    pub name: Ident,
    /// `IF EXISTS`.
    pub if_exists: bool,
    /// `CASCADE` or `RESTRICT`.
    pub behavior: DropBehavior,
}

/// The treatment of dependent objects in a DROP or TRUNCATE.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DropBehavior {
    /// Neither keyword was written.
    Default,
    /// `CASCADE`.
    Cascade,
    /// `RESTRICT`.
    Restrict,
}

/// CREATE TABLE.
#[derive(Clone, Debug)]
pub struct CreateTable {
    /// The name.
    pub name: ObjectName,
    /// `IF NOT EXISTS`.
    pub if_not_exists: bool,
    /// The columns.
    pub columns: Vec<ColumnDef>,
    /// Constraints written as table elements.
    pub constraints: Vec<TableConstraint>,
    /// `AS query`.
    pub as_query: Option<Box<Query>>,
    /// `PARTITION BY`, unless it is `NOTHING`.
    pub partition_by: Option<PartitionBy>,
    /// Recognised but unimplemented clauses: `FAMILY`, `LOCALITY`.
    pub unsupported: Vec<Unsupported>,
}

/// One column of a CREATE TABLE.
#[derive(Clone, Debug)]
pub struct ColumnDef {
    /// The name.
    pub name: Ident,
    /// The type. The `serial` types keep their names.
    pub ty: TypeName,
    /// `Some(true)` for NULL, `Some(false)` for NOT NULL, `None` when neither was written.
    pub nullable: Option<bool>,
    /// `DEFAULT expr`.
    pub default: Option<Expr>,
    /// Whether `PRIMARY KEY` was written on the column, with its constraint's name.
    pub primary_key: Option<Option<Ident>>,
    /// `COLLATE name`.
    pub collation: Option<ObjectName>,
    /// Other constraints written on the column (UNIQUE, CHECK, REFERENCES).
    pub constraints: Vec<TableConstraint>,
    /// `NOT VISIBLE`.
    pub hidden: bool,
    /// Recognised but unimplemented clauses: computed columns, identity, ON UPDATE.
    pub unsupported: Vec<Unsupported>,
}

/// A table constraint.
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
    /// `UNIQUE (...)` or `UNIQUE INDEX name (...)`.
    Unique {
        /// The constraint's name.
        name: Option<Ident>,
        /// The columns.
        columns: Vec<IndexColumn>,
        /// The position in the source text.
        pos: Pos,
    },
    /// `CHECK (expr)`.
    Check {
        /// The constraint's name.
        name: Option<Ident>,
        /// The condition.
        expr: Expr,
        /// The position in the source text.
        pos: Pos,
    },
    /// `FOREIGN KEY ... REFERENCES ...`.
    ForeignKey(ForeignKey),
    /// `INDEX name (...)`, also inverted.
    Index {
        /// The index's name.
        name: Option<Ident>,
        /// The columns.
        columns: Vec<IndexColumn>,
        /// Whether it is an inverted index.
        inverted: bool,
        /// The position in the source text.
        pos: Pos,
    },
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
    /// The position in the source text.
    pub pos: Pos,
}

/// One column of an index or key.
#[derive(Clone, Debug)]
pub struct IndexColumn {
    /// A column, or an expression.
    pub expr: Expr,
    /// `DESC`.
    pub descending: bool,
}

/// DROP TABLE.
#[derive(Clone, Debug)]
pub struct DropTable {
    /// The tables.
    pub names: Vec<ObjectName>,
    /// `IF EXISTS`.
    pub if_exists: bool,
    /// `CASCADE` or `RESTRICT`.
    pub behavior: DropBehavior,
}

/// TRUNCATE.
#[derive(Clone, Debug)]
pub struct Truncate {
    /// The tables.
    pub names: Vec<ObjectName>,
    /// `RESTART IDENTITY`.
    pub restart_identity: bool,
    /// `CASCADE` or `RESTRICT`.
    pub behavior: DropBehavior,
}

/// EXPLAIN.
#[derive(Clone, Debug)]
pub struct Explain {
    /// `ANALYZE`.
    pub analyze: bool,
    /// The other options, upper case.
    pub options: Vec<String>,
    /// The explained statement.
    pub statement: Box<Statement>,
}

/// The duration of a SET.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SetScope {
    /// For the session.
    Session,
    /// For the transaction.
    Local,
}

/// The value of a SET.
#[derive(Clone, Debug)]
pub enum SetValue {
    /// `DEFAULT`.
    Default,
    /// One or more values; bare words have become string literals.
    Values(Vec<Expr>),
}

/// The session state that DISCARD drops.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DiscardTarget {
    /// `ALL`.
    All,
    /// `PLANS`.
    Plans,
    /// `SEQUENCES`.
    Sequences,
    /// `TEMP`.
    Temp,
}

/// The modes of a BEGIN or SET TRANSACTION.
#[derive(Clone, Debug, Default)]
pub struct TransactionModes {
    /// The modes, in the order written.
    pub modes: Vec<BeginMode>,
}

/// One transaction mode.
#[derive(Clone, Debug)]
pub enum BeginMode {
    /// `ISOLATION LEVEL ...`.
    Isolation(IsolationLevel),
    /// `READ ONLY` (true) or `READ WRITE` (false).
    ReadOnly(bool),
    /// `[NOT] DEFERRABLE`.
    Deferrable(bool),
    /// `PRIORITY LOW | NORMAL | HIGH`, lower case.
    Priority(String),
    /// `AS OF SYSTEM TIME expr`.
    AsOf(Expr),
}

/// An isolation level.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "each variant is the level of its name")]
pub enum IsolationLevel {
    ReadUncommitted,
    ReadCommitted,
    RepeatableRead,
    Snapshot,
    Serializable,
}
