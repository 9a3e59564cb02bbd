//! The `Statement` enum, and the DDL and session statements.

use super::cursor::{Declare, Execute, Fetch, Prepare};
use super::{
    AccessStatement, AddPrimaryKey, AlterLocality, AlterRegions, AlterSequence, AlterTable,
    AsQuery, Cancel, CancelIds, ColumnDef, ConfigureZone, Copy, CreateIndex, CreateSchema,
    CreateSequence, DataStatement, DatabaseRegions, Delete, DropBehavior, DropIndex, DropSchema,
    DropSequence, Expr, Ident, Insert, LikeClause, Locality, Merge, ObjectName, OnCommit,
    PartitionBy, Persistence, Pos, Query, Relocate, RenameDatabase, RenameSchema, Repartition,
    RoleSpec, Scatter, SetConstraints, SetSchema, SetValue, Show, SplitAt, TableConstraint,
    UnsplitAt, Unsupported, Update,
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
    /// MERGE.
    Merge(Box<Merge>),
    /// CREATE DATABASE.
    CreateDatabase(CreateDatabase),
    /// DROP DATABASE.
    DropDatabase(DropDatabase),
    /// `ALTER DATABASE ... RENAME TO`.
    RenameDatabase(RenameDatabase),
    /// CREATE SCHEMA.
    CreateSchema(CreateSchema),
    /// DROP SCHEMA.
    DropSchema(DropSchema),
    /// `ALTER SCHEMA ... RENAME TO`.
    RenameSchema(RenameSchema),
    /// `ALTER ... SET SCHEMA`.
    SetSchema(SetSchema),
    /// CREATE TABLE, also with AS, and SELECT INTO.
    CreateTable(Box<CreateTable>),
    /// DROP TABLE.
    DropTable(DropTable),
    /// TRUNCATE.
    Truncate(Truncate),
    /// CREATE INDEX.
    CreateIndex(Box<CreateIndex>),
    /// DROP INDEX.
    DropIndex(DropIndex),
    /// ALTER TABLE with a list of actions.
    AlterTable(AlterTable),
    /// `ALTER TABLE | INDEX | SEQUENCE ... RENAME TO`, and the storage parameters of an index.
    AlterRelation(Box<super::AlterRelation>),
    /// SET CONSTRAINTS.
    SetConstraints(SetConstraints),
    /// `LOCK TABLE`.
    LockTable(super::LockTable),
    /// CREATE SEQUENCE.
    CreateSequence(Box<CreateSequence>),
    /// ALTER SEQUENCE.
    AlterSequence(Box<AlterSequence>),
    /// DROP SEQUENCE.
    DropSequence(DropSequence),
    /// `ALTER DATABASE ... SET` and `RESET`.
    SetDatabaseDefault(SetDatabaseDefault),
    /// A statement on row-level security.
    Policy(Box<super::PolicyStatement>),
    /// A change of roles, privileges or owners.
    Access(Box<AccessStatement>),
    /// `PAUSE`, `RESUME` or `CANCEL JOB`.
    ControlJobs(ControlJobs),
    /// BACKUP, RESTORE, or a statement on external connections or schedules.
    Backup(Box<super::BackupStatement>),
    /// `ANALYZE [table, ...]`; without tables, all those of the current database.
    Analyze(Vec<ObjectName>),
    /// INSPECT.
    Inspect(Box<super::Inspect>),
    /// COMMENT ON.
    Comment(Box<super::Comment>),
    /// CREATE EXTENSION.
    CreateExtension(super::CreateExtension),
    /// DROP EXTENSION.
    DropExtension(super::DropExtension),
    /// CREATE, ALTER or DROP VIEW.
    View(Box<super::ViewStatement>),
    /// CREATE, ALTER or DROP TYPE.
    Type(Box<super::TypeStatement>),
    /// EXPLAIN.
    Explain(Explain),
    /// `ALTER TABLE ... ADD PRIMARY KEY`.
    AddPrimaryKey(AddPrimaryKey),
    /// `ALTER TABLE ... PARTITION BY`.
    Repartition(Box<Repartition>),
    /// An ALTER DATABASE that changes its regions.
    AlterRegions(Box<AlterRegions>),
    /// An ALTER TABLE that changes its locality.
    AlterLocality(Box<AlterLocality>),
    /// ATTACH PARTITION or DETACH PARTITION.
    AlterPartitions(Box<super::AlterPartitions>),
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
    /// PREPARE.
    Prepare(Box<Prepare>),
    /// EXECUTE.
    Execute(Execute),
    /// DECLARE.
    Declare(Declare),
    /// FETCH and MOVE.
    Fetch(Fetch),
    /// `CLOSE name` or, with `None`, `CLOSE ALL`.
    Close(Option<Ident>),
    /// VACUUM, REINDEX, CLUSTER or CHECKPOINT: a no-op that sends a notice.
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
            DataStatement::Merge(merge) => Self::Merge(merge),
        }
    }
}

/// A maintenance command that is a no-op here.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "each variant is the command of its name")]
pub enum Maintenance {
    Vacuum,
    Reindex,
    Cluster,
    Checkpoint,
}

impl Maintenance {
    /// Returns the command tag.
    pub fn tag(self) -> &'static str {
        match self {
            Maintenance::Vacuum => "VACUUM",
            Maintenance::Reindex => "REINDEX",
            Maintenance::Cluster => "CLUSTER",
            Maintenance::Checkpoint => "CHECKPOINT",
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
    /// `LC_COLLATE`, or else `LOCALE`.
    pub collate: Option<String>,
    /// `LC_CTYPE`, or else `LOCALE`.
    pub ctype: Option<String>,
    /// The regions and their settings.
    pub regions: DatabaseRegions,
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
    pub as_query: Option<AsQuery>,
    /// The `LIKE` clauses.
    pub like: Vec<LikeClause>,
    /// `TEMPORARY` or `UNLOGGED`.
    pub persistence: Persistence,
    /// `ON COMMIT`.
    pub on_commit: Option<OnCommit>,
    /// `PARTITION BY`, unless it is `NOTHING`.
    pub partition_by: Option<PartitionBy>,
    /// `PARTITION BY` without a list of partitions, which makes it a partitioned table.
    pub partition_key: Option<super::PartitionKey>,
    /// `PARTITION OF`.
    pub partition_of: Option<super::PartitionOf>,
    /// `LOCALITY`.
    pub locality: Option<Locality>,
    /// The foreign key from which a row takes its region.
    pub region_constraint: Option<Ident>,
    /// Recognised but unimplemented clauses, such as `FAMILY`.
    pub unsupported: Vec<Unsupported>,
}

impl CreateTable {
    /// Returns a CREATE TABLE without any element or clause.
    pub fn empty(name: ObjectName, persistence: Persistence) -> Self {
        Self {
            name: persistence.qualify(name),
            if_not_exists: false,
            columns: Vec::new(),
            constraints: Vec::new(),
            as_query: None,
            like: Vec::new(),
            persistence,
            on_commit: None,
            partition_by: None,
            partition_key: None,
            partition_of: None,
            locality: None,
            region_constraint: None,
            unsupported: Vec::new(),
        }
    }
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
    /// `ONLY`, before the first table.
    pub only: bool,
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
