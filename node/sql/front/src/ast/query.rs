//! Queries and data-modifying statements, which contain each other.

use super::grouping::Grouping;
use super::show::ShowStatement;
use super::{Expr, FunctionCall, Ident, ObjectName, Pos, TypeName, WindowSpec};

/// A query with its outer clauses.
#[derive(Clone, Debug)]
pub struct Query {
    /// `WITH ...`.
    pub with: Option<With>,
    /// The query without its outer clauses.
    pub body: QueryBody,
    /// `ORDER BY`.
    pub order_by: Vec<OrderBy>,
    /// `LIMIT` or `FETCH FIRST`.
    pub limit: Option<Expr>,
    /// `OFFSET`.
    pub offset: Option<Expr>,
    /// The locking clauses, such as `FOR UPDATE`, in the order written.
    pub locking: Vec<Locking>,
    /// `AS OF SYSTEM TIME expr`.
    pub as_of: Option<Expr>,
    /// The position of the query.
    pub pos: Pos,
}

impl Query {
    /// Whether its WITH clause has an INSERT, UPDATE or DELETE.
    pub fn writes(&self) -> bool {
        let mut ctes = self.with.iter().flat_map(|with| &with.ctes);
        ctes.any(|cte| !matches!(cte.statement, DataStatement::Query(_)))
    }
}

/// The body of a query, which produces its rows.
#[derive(Clone, Debug)]
pub enum QueryBody {
    /// `SELECT ...`.
    Select(Box<Select>),
    /// `VALUES ...`.
    Values(Values),
    /// `left UNION | INTERSECT | EXCEPT [ALL] right`.
    SetOp {
        /// The operation.
        op: SetOp,
        /// Whether `ALL` was written.
        all: bool,
        /// The left input.
        left: Box<QueryBody>,
        /// The right input.
        right: Box<QueryBody>,
        /// The position of the right input.
        pos: Pos,
    },
    /// A parenthesised query with clauses of its own.
    Query(Box<Query>),
}

/// A set operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SetOp {
    /// `UNION`.
    Union,
    /// `INTERSECT`.
    Intersect,
    /// `EXCEPT`.
    Except,
}

/// `VALUES (..), (..)`.
#[derive(Clone, Debug)]
pub struct Values {
    /// The rows, never empty. The analyzer checks that they have equal lengths.
    pub rows: Vec<Vec<Expr>>,
}

/// `SELECT ... FROM ... WHERE ...`.
#[derive(Clone, Debug)]
pub struct Select {
    /// `DISTINCT`.
    pub distinct: Distinct,
    /// The select list; may be empty as in PostgreSQL.
    pub items: Vec<SelectItem>,
    /// The items of `FROM`, which form a cross product.
    pub from: Vec<TableExpr>,
    /// `WHERE`.
    pub filter: Option<Expr>,
    /// The expressions of `GROUP BY`, including those in grouping sets.
    pub group_by: Vec<Expr>,
    /// The grouping sets over `group_by`, or `None` for a plain list.
    pub grouping: Option<Grouping>,
    /// `HAVING`.
    pub having: Option<Expr>,
    /// `WINDOW w AS (...)`.
    pub windows: Vec<(Ident, WindowSpec)>,
    /// The position of `SELECT`.
    pub pos: Pos,
}

/// Duplicate elimination of a select list.
#[derive(Clone, Debug)]
pub enum Distinct {
    /// Keep all rows.
    All,
    /// `DISTINCT`.
    Distinct,
    /// `DISTINCT ON (...)`.
    On(Vec<Expr>),
}

/// An item of a select list or of RETURNING.
#[derive(Clone, Debug)]
pub enum SelectItem {
    /// `expr [AS alias]`.
    Expr {
        /// The expression.
        expr: Expr,
        /// Its output name, if given.
        alias: Option<Ident>,
    },
    /// `*`.
    Wildcard(Pos),
    /// `t.*`.
    QualifiedWildcard(ObjectName),
    /// `(expr).*`.
    ExprWildcard(Expr),
}

/// One sort key.
#[derive(Clone, Debug)]
pub struct OrderBy {
    /// The key. The analyzer resolves a bare number or an output name to an output column.
    pub expr: Expr,
    /// `DESC`.
    pub descending: bool,
    /// `NULLS FIRST` (true) or `NULLS LAST` (false), if written.
    pub nulls_first: Option<bool>,
}

/// `WITH [RECURSIVE] ...`.
#[derive(Clone, Debug)]
pub struct With {
    /// Whether `RECURSIVE` was written.
    pub recursive: bool,
    /// The named queries, in order.
    pub ctes: Vec<Cte>,
    /// The position of `WITH`.
    pub pos: Pos,
}

/// One named query of a WITH.
#[derive(Clone, Debug)]
pub struct Cte {
    /// Its name and column names.
    pub alias: TableAlias,
    /// `MATERIALIZED` (true) or `NOT MATERIALIZED` (false), if written.
    pub materialized: Option<bool>,
    /// The CTE's body: a query, or an INSERT, UPDATE or DELETE with RETURNING.
    pub statement: DataStatement,
}

/// An item of FROM.
#[derive(Clone, Debug)]
pub enum TableExpr {
    /// A table, view or CTE by name.
    Table(TableRef),
    /// `(SELECT ...) alias`.
    Subquery {
        /// The query.
        query: Box<Query>,
        /// Its alias.
        alias: Option<TableAlias>,
        /// `LATERAL`.
        lateral: bool,
        /// `WITH ORDINALITY`.
        ordinality: bool,
        /// The position in the source text.
        pos: Pos,
    },
    /// `f(...) alias`.
    Function(Box<TableFunction>),
    /// `[SHOW ...] alias`.
    Show(Box<ShowSource>),
    /// `left JOIN right`.
    Join(Box<Join>),
}

/// A SHOW statement with parsed expressions as its arguments.
pub type Show = ShowStatement<Expr>;

/// `[SHOW ...]` as an item of FROM.
#[derive(Clone, Debug)]
pub struct ShowSource {
    /// The SHOW.
    pub show: Show,
    /// The alias.
    pub alias: Option<TableAlias>,
    /// `WITH ORDINALITY`.
    pub ordinality: bool,
    /// The position in the source text.
    pub pos: Pos,
}

/// A table by name.
#[derive(Clone, Debug)]
pub struct TableRef {
    /// The name.
    pub name: ObjectName,
    /// `ONLY`, which leaves out the partitions of a partitioned table.
    pub only: bool,
    /// The alias.
    pub alias: Option<TableAlias>,
    /// `@index` or `@{FORCE_INDEX=index}`.
    pub index_hint: Option<Ident>,
    /// `WITH ORDINALITY`.
    pub ordinality: bool,
}

/// A table function.
#[derive(Clone, Debug)]
pub struct TableFunction {
    /// The call.
    pub call: FunctionCall,
    /// Its alias.
    pub alias: Option<TableAlias>,
    /// Column definitions of `f(...) AS t(a int, b text)`.
    pub column_types: Vec<(Ident, TypeName)>,
    /// `LATERAL`, which changes nothing for functions.
    pub lateral: bool,
    /// `WITH ORDINALITY`.
    pub ordinality: bool,
}

/// An alias with optional column names.
#[derive(Clone, Debug)]
pub struct TableAlias {
    /// The name.
    pub name: Ident,
    /// The column names, which may be fewer than the columns.
    pub columns: Vec<Ident>,
}

/// A join.
#[derive(Clone, Debug)]
pub struct Join {
    /// The left input.
    pub left: TableExpr,
    /// The right input.
    pub right: TableExpr,
    /// The join type.
    pub kind: JoinKind,
    /// Its condition.
    pub constraint: JoinConstraint,
    /// The position of the right input.
    pub pos: Pos,
}

/// The type of a join.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum JoinKind {
    /// `[INNER] JOIN`.
    Inner,
    /// `LEFT [OUTER] JOIN`.
    Left,
    /// `RIGHT [OUTER] JOIN`.
    Right,
    /// `FULL [OUTER] JOIN`.
    Full,
    /// `CROSS JOIN`; its constraint is always [`JoinConstraint::None`].
    Cross,
}

/// The condition of a join.
#[derive(Clone, Debug)]
pub enum JoinConstraint {
    /// `ON expr`.
    On(Expr),
    /// `USING (a, b)`.
    Using(Vec<Ident>),
    /// `NATURAL`.
    Natural,
    /// No condition, as in a cross join.
    None,
}

/// A locking clause, such as `FOR UPDATE [OF t, ...] [NOWAIT | SKIP LOCKED]`.
#[derive(Clone, Debug)]
pub struct Locking {
    /// The lock strength.
    pub strength: LockStrength,
    /// The aliases of the tables to lock, or empty for all tables of FROM.
    pub of: Vec<ObjectName>,
    /// The wait policy.
    pub wait: LockWait,
    /// The position of the clause.
    pub pos: Pos,
}

/// The wait policy for a row that another transaction has locked.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LockWait {
    /// Wait for the lock.
    Block,
    /// `NOWAIT`: fail.
    NoWait,
    /// `SKIP LOCKED`: skip the row.
    SkipLocked,
}

/// The strength of a locking clause, weakest first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum LockStrength {
    /// `FOR KEY SHARE`.
    KeyShare,
    /// `FOR SHARE`.
    Share,
    /// `FOR NO KEY UPDATE`.
    NoKeyUpdate,
    /// `FOR UPDATE`.
    Update,
}

/// A query or a data change. All but MERGE can be the body of a CTE.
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
    /// MERGE.
    Merge(Box<Merge>),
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
    /// Whether it is the second half of a CREATE TABLE AS, whose query does not see the new table.
    /// A materialized view is filled from its stored query instead of `source`.
    pub fills_new_table: bool,
    /// `OVERRIDING SYSTEM VALUE` or `OVERRIDING USER VALUE`.
    pub overriding: Option<Overriding>,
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
    /// `(column or expression, ...) [WHERE predicate]`.
    Index {
        /// The key of the unique index.
        columns: Vec<Expr>,
        /// The condition that selects partial indexes.
        predicate: Option<Box<Expr>>,
    },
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

/// MERGE.
#[derive(Clone, Debug)]
pub struct Merge {
    /// The target table, with its alias.
    pub table: TableRef,
    /// `USING`.
    pub source: TableExpr,
    /// `ON`.
    pub condition: Expr,
    /// The WHEN clauses. A row takes the first that applies to it.
    pub clauses: Vec<MergeClause>,
    /// `WITH ...`.
    pub with: Option<With>,
}

/// `WHEN [NOT] MATCHED [AND condition] THEN action`.
#[derive(Clone, Debug)]
pub struct MergeClause {
    /// Whether it is WHEN MATCHED.
    pub is_matched: bool,
    /// `AND`.
    pub condition: Option<Expr>,
    /// `THEN`.
    pub action: MergeAction,
}

/// The action of a WHEN clause.
#[derive(Clone, Debug)]
pub enum MergeAction {
    /// `INSERT`.
    Insert(MergeInsert),
    /// `UPDATE SET`.
    Update(Vec<Assignment>),
    /// `DELETE`.
    Delete,
    /// `DO NOTHING`.
    Nothing,
}

/// The INSERT of a WHEN NOT MATCHED clause.
#[derive(Clone, Debug)]
pub struct MergeInsert {
    /// The named columns; empty when none were named.
    pub columns: Vec<Ident>,
    /// `OVERRIDING SYSTEM VALUE` or `OVERRIDING USER VALUE`.
    pub overriding: Option<Overriding>,
    /// `VALUES`; empty for `DEFAULT VALUES`.
    pub values: Vec<Expr>,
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
    /// `a[i] = ...`, with one subscript for each dimension.
    Elements(Ident, Vec<super::Subscript>),
    /// `a.f = ...`, with one name for each level of composite types.
    Field(Ident, Vec<Ident>),
}

/// DELETE.
#[derive(Clone, Debug)]
pub struct Delete {
    /// Whether it stands for a TRUNCATE, so that every foreign key cascades. No SQL text sets it.
    pub truncates: bool,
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

/// The treatment of the values that an INSERT gives for identity columns.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Overriding {
    /// They are stored even in a column that is GENERATED ALWAYS.
    SystemValue,
    /// They are ignored.
    UserValue,
}
