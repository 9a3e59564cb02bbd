//! The `Statement` enum, and the DDL and session statements.

use super::{
    AccessStatement, AddPrimaryKey, AlterSequence, AlterTable, Cancel, CancelIds, ConfigureZone,
    Copy, CreateIndex, CreateSequence, DataStatement, Delete, DropBehavior, DropIndex,
    DropSequence, Expr, Ident, Identity, Insert, ObjectName, PartitionBy, Pos, Query, Relocate,
    Repartition, RoleSpec, Scatter, SetConstraints, Show, SplitAt, TableConstraint, TypeName,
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
    /// CREATE INDEX.
    CreateIndex(Box<CreateIndex>),
    /// DROP INDEX.
    DropIndex(DropIndex),
    /// `ALTER TABLE ... ADD | DROP | VALIDATE CONSTRAINT`.
    AlterTable(AlterTable),
    /// SET CONSTRAINTS.
    SetConstraints(SetConstraints),
    /// CREATE SEQUENCE.
    CreateSequence(Box<CreateSequence>),
    /// ALTER SEQUENCE.
    AlterSequence(Box<AlterSequence>),
    /// DROP SEQUENCE.
    DropSequence(DropSequence),
    /// `ALTER DATABASE ... SET` and `RESET`.
    SetDatabaseDefault(SetDatabaseDefault),
    /// A change of roles, privileges or owners.
    Access(Box<AccessStatement>),
    /// `PAUSE`, `RESUME` or `CANCEL JOB`.
    ControlJobs(ControlJobs),
    /// `ANALYZE [table, ...]`; without tables, all those of the current database.
    Analyze(Vec<ObjectName>),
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
    /// VACUUM, REINDEX, CLUSTER or CREATE EXTENSION: a no-op that sends a notice.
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
    /// `OWNER`.
    pub owner: Option<RoleSpec>,
}

/// A change of a session variable's default in one database.
#[derive(Clone, Debug)]
pub struct SetDatabaseDefault {
    /// The database.
    pub database: Ident,
    /// The variable, lower case; `None` for `RESET ALL`.
    pub name: Option<String>,
    /// The new value; [`SetValue::Default`] for `RESET`.
    pub value: SetValue,
    /// The position of the variable's name.
    pub pos: Pos,
}

/// `PAUSE | RESUME | CANCEL JOB id`, or `JOBS query`.
#[derive(Clone, Debug)]
pub struct ControlJobs {
    /// The command.
    pub command: JobCommand,
    /// The ids of the jobs.
    pub ids: CancelIds,
    /// The position of the ids.
    pub pos: Pos,
}

/// A command for a job.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "each variant is the command of its name")]
pub enum JobCommand {
    Pause,
    Resume,
    Cancel,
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
    /// `GENERATED ... AS IDENTITY`.
    pub identity: Option<Identity>,
    /// `NOT VISIBLE`.
    pub hidden: bool,
    /// Recognised but unimplemented clauses: computed columns, ON UPDATE.
    pub unsupported: Vec<Unsupported>,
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
