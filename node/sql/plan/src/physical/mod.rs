//! Query plans: the trees of relational operators that the executor runs, and their rewrite rules.

mod access;
mod barrier;
pub mod cache;
mod constraint;
mod conversion;
mod estimate;
mod explain;
mod implication;
mod join_order;
mod key_space;
mod lookup;
mod min_max;
mod order;
mod padding;
mod prepared;
mod program;
mod pushdown;
mod row_lock;
mod scan;
mod subquery;
mod virtual_keys;
mod window;
mod write;

use std::sync::Arc;

pub(crate) use access::WantedOrder;
pub(crate) use constraint::Constraint;
pub use constraint::Point;
pub(crate) use conversion::ConvertedColumn;
pub use conversion::{AlterationRules, RowConversion};
use crdb_sql_catalog::VirtualDesc;
use crdb_sql_catalog::acl::{Mask, SELECT, UPDATE, USAGE};
use crdb_sql_expr::func::agg::AggKind;
use crdb_sql_expr::{AggCall, CmpOp, Expr, SortKey, SrfKind};
use crdb_value::{Datum, SqlType};
pub use explain::{Profile, describes_pushdown};
pub(crate) use implication::implies;
pub(crate) use join_order::optimize_from;
pub(crate) use key_space::IndexPlan;
pub use lookup::KeyLookup;
pub(crate) use min_max::optimize_min_max;
pub use order::MergeKey;
pub(crate) use padding::Padding;
pub use prepared::{
    CachedPlan, Column, Fingerprint, PlanSettings, PlanTables, Prepared, UnnamedStatement,
};
pub use program::ScanPushdown;
pub(crate) use pushdown::{is_volatile, push_filter, use_columns, with_condition};
pub use row_lock::{LockWait, RowLock};
pub(crate) use scan::IndexHint;
pub use scan::{Access, Scan};
pub(crate) use subquery::keep_order;
pub use virtual_keys::KeyCondition;
pub(crate) use window::{Frame, RangeArithmetic};
pub use window::{Ranking, Window, WindowFunction};
pub use write::{
    ColumnDefault, Conflict, DeletePlan, ForeignKeyPlan, IndexWriter, InsertPlan, KeyProbe,
    PolicyCheck, Reference, TableRules, UpdatePlan, WriteRules,
};

/// The type of a join.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum JoinKind {
    Inner,
    Left,
    Right,
    Full,
}

impl JoinKind {
    /// Whether left rows without a match are returned.
    pub fn keeps_left(self) -> bool {
        matches!(self, Self::Left | Self::Full)
    }

    /// Whether right rows without a match are returned.
    pub fn keeps_right(self) -> bool {
        matches!(self, Self::Right | Self::Full)
    }
}

/// A set operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SetKind {
    Union,
    Intersect,
    Except,
}

/// A join.
#[derive(Clone, Debug)]
pub struct Join {
    pub kind: JoinKind,
    pub left: Plan,
    pub right: Plan,
    pub left_width: usize,
    pub right_width: usize,
    /// The equality keys, as pairs of an expression over the left row and one over the right row.
    pub keys: Vec<(Expr, Expr)>,
    /// The rest of the condition, over both rows.
    pub condition: Option<Expr>,
    /// Correlated subqueries that run for each pair that passes `condition`, and a condition on
    /// their results.
    pub subquery_filter: Option<(Vec<ApplyItem>, Expr)>,
    pub strategy: JoinStrategy,
    /// Whether the order of its rows takes the place of a sort.
    keeps_order: bool,
}

/// The planner's choice of an algorithm for a join.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum JoinStrategy {
    /// The planner has not seen the join yet.
    Open,
    /// A merge join if both sides are sorted, and otherwise a hash join.
    ReadBoth,
    /// The right side is a scan that reads only the rows that match each batch of the left side.
    Lookup,
}

impl Join {
    /// Creates a join without a condition. Each side comes with its number of columns.
    pub fn new(
        kind: JoinKind,
        (left, left_width): (Plan, usize),
        (right, right_width): (Plan, usize),
    ) -> Self {
        Self {
            kind,
            left,
            right,
            left_width,
            right_width,
            keys: Vec::new(),
            condition: None,
            subquery_filter: None,
            strategy: JoinStrategy::Open,
            keeps_order: false,
        }
    }
}

/// A join whose right side reads the current left row as its nearest outer row.
#[derive(Clone, Debug)]
pub struct LateralJoin {
    pub left: Plan,
    pub right: Plan,
    pub left_width: usize,
    pub right_width: usize,
    /// Whether unmatched left rows are returned, as in a LEFT JOIN.
    pub keeps_left: bool,
    /// The join condition, over both rows.
    pub condition: Option<Expr>,
}

#[derive(Clone, Debug)]
pub struct Recursive {
    pub number: usize,
    pub first: Plan,
    pub step: Plan,
    /// Whether duplicates are kept (UNION ALL).
    pub all: bool,
}

/// The way in which an expression uses a subquery's rows.
#[derive(Clone, Copy, Debug)]
pub enum SubqueryKind {
    /// The value of its only column in its only row.
    Scalar,
    /// Whether it has a row.
    Exists,
    /// Its only column, as an array with this element type.
    Array(SqlType),
    /// `operands op ANY (..)` or ALL.
    Quantified { op: CmpOp, all: bool },
}

/// A function that waits for time, locks or KV requests. Expressions are synchronous, so it runs in
/// an Apply operator.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BlockingFn {
    Sleep,
    Size(SizedPart),
    DatabaseSize,
    AdvisoryLock(AdvisoryMode, LockWait),
    AdvisoryUnlock {
        shared: bool,
    },
    AdvisoryUnlockAll,
    CancelBackend,
    TerminateBackend,
    /// `nextval`. A second operand marks the default of an identity column, or of one that is being
    /// added, which needs no privilege on the sequence that it is bound to.
    NextValue,
    CurrentValue,
    LastValue,
    SetValue,
    /// The state of a sequence, as an array of `last_value` and, as 0 or 1, `is_called`.
    SequenceState,
}

impl BlockingFn {
    /// Returns the privileges on a sequence of which the function needs one.
    pub fn sequence_privileges(self) -> Mask {
        match self {
            Self::NextValue => USAGE | UPDATE,
            Self::SetValue => UPDATE,
            Self::SequenceState => SELECT,
            _ => USAGE | SELECT,
        }
    }
}

/// The part of a table whose size a function returns.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SizedPart {
    Rows,
    Indexes,
    All,
}

/// The mode and scope of an advisory lock.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AdvisoryMode {
    pub shared: bool,
    /// Whether it lasts until the transaction ends, and not until it is unlocked.
    pub transactional: bool,
}

/// The computation of an Apply item.
#[derive(Clone, Debug)]
pub enum ApplyKind {
    Subquery(SubqueryKind, Arc<Plan>),
    Call(BlockingFn),
}

/// A value that an Apply operator computes for each row.
#[derive(Clone, Debug)]
pub struct ApplyItem {
    pub kind: ApplyKind,
    /// Expressions over the input row and the results of earlier items.
    pub operands: Vec<Expr>,
    /// A guard over the same columns. The item runs only if it is true.
    pub when: Option<Expr>,
}

/// A call of `nextval` on a constant sequence.
#[derive(Clone, Copy, Debug)]
pub struct SequenceDraw {
    pub oid: u32,
    /// Whether it fills a column that needs no privilege on the sequence.
    pub is_identity: bool,
}

impl ApplyItem {
    /// Returns the sequence from which the item draws one value for every row, if it does.
    pub fn drawn_sequence(&self) -> Option<SequenceDraw> {
        match (&self.kind, self.operands.as_slice(), &self.when) {
            (
                ApplyKind::Call(BlockingFn::NextValue),
                [Expr::Const(Datum::Oid(oid)), rest @ ..],
                None,
            ) => Some(SequenceDraw { oid: *oid, is_identity: !rest.is_empty() }),
            _ => None,
        }
    }

    pub fn plan(&self) -> Option<&Plan> {
        match &self.kind {
            ApplyKind::Subquery(_, plan) => Some(plan),
            ApplyKind::Call(_) => None,
        }
    }
}

/// An operator with its inputs.
#[derive(Clone, Debug)]
pub enum Plan {
    /// Rows of expressions without input.
    Values(Vec<Vec<Expr>>),
    Scan(Box<Scan>),
    /// A virtual table, computed from the catalog and the session.
    Virtual(VirtualDesc),
    /// The rows of a SHOW.
    Show(Arc<ShowPlan>),
    Filter {
        input: Box<Plan>,
        predicate: Expr,
    },
    Project {
        input: Box<Plan>,
        exprs: Vec<Expr>,
    },
    /// Appends the rows of set-returning functions to each input row.
    ProjectSet {
        input: Box<Plan>,
        calls: Vec<(SrfKind, Vec<Expr>)>,
    },
    /// Repeats each input row of `width` columns once per grouping set, with NULL in the leading
    /// columns that the set lacks. Appends the set's number, from 1, and TRUE. For an empty input,
    /// each empty set gets a placeholder row that ends with FALSE, so that its group exists.
    Expand {
        input: Box<Plan>,
        sets: Arc<[Vec<bool>]>,
        width: usize,
    },
    /// Returns the rows of its input, which hides others from the conditions above.
    Barrier(Box<Plan>),
    /// Appends the row number, for WITH ORDINALITY.
    Ordinality(Box<Plan>),
    Join(Box<Join>),
    LateralJoin(Box<LateralJoin>),
    Aggregate {
        input: Box<Plan>,
        groups: Vec<Expr>,
        aggs: Vec<AggCall>,
    },
    Sort {
        input: Box<Plan>,
        keys: Vec<SortKey>,
    },
    Limit {
        input: Box<Plan>,
        limit: Option<Expr>,
        offset: Option<Expr>,
    },
    /// Keeps the first row of each set of duplicates, compared on `on` or on all columns.
    Distinct {
        input: Box<Plan>,
        on: Option<Vec<Expr>>,
    },
    SetOp {
        kind: SetKind,
        all: bool,
        left: Box<Plan>,
        right: Box<Plan>,
    },
    /// A materialized CTE, which runs once per statement however often it is read.
    Shared {
        number: usize,
        plan: Arc<Plan>,
    },
    /// A recursive CTE: the rows of `first`, then of `step` over the previous iteration's rows,
    /// until an iteration adds none.
    Recursive(Box<Recursive>),
    /// The previous iteration's rows of the recursive CTE with this number.
    WorkTable(usize),
    /// Appends the value of a window function; the input is sorted by the window.
    Window {
        input: Box<Plan>,
        window: Box<Window>,
    },
    /// Runs its input with the outer rows of the query `levels` further out, for a correlated CTE.
    Enclosing {
        input: Box<Plan>,
        levels: usize,
    },
    /// Appends a column for each correlated subquery.
    Apply {
        input: Box<Plan>,
        items: Vec<ApplyItem>,
    },
}

/// A SHOW statement in FROM.
#[derive(Debug)]
pub struct ShowPlan {
    pub show: crdb_sqlfront::ast::Show,
    /// The statement's parameter types, for analyzing the SHOW's values at execution.
    pub param_types: Vec<crdb_value::SqlType>,
}

/// An uncorrelated subquery, which runs once before the main query.
#[derive(Clone, Debug)]
pub struct SlotPlan {
    pub kind: SlotKind,
    pub plan: Arc<Plan>,
}

impl SlotPlan {
    /// Lists the sequences from which the slot draws a value, if it is an item of a VALUES list.
    pub fn drawn_sequences(&self) -> impl Iterator<Item = SequenceDraw> {
        let items = match &*self.plan {
            Plan::Project { input, .. } => match &**input {
                Plan::Apply { input, items } if matches!(**input, Plan::Values(_)) => {
                    items.as_slice()
                }
                _ => &[],
            },
            _ => &[],
        };
        items.iter().filter_map(ApplyItem::drawn_sequence)
    }
}

/// The form in which a slot stores its subquery's result.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SlotKind {
    Scalar,
    Exists,
    Array(SqlType),
    Rows,
}

/// A query with its subqueries.
#[derive(Clone, Debug)]
pub struct QueryPlan {
    pub slots: Vec<SlotPlan>,
    pub root: Plan,
    /// Whether the query locks rows, or takes an exclusive advisory lock for its transaction.
    pub locks: bool,
    /// Whether it has a locking clause, such as FOR UPDATE.
    pub locks_rows: bool,
}

/// The plan of a statement.
#[derive(Clone, Debug)]
#[expect(clippy::large_enum_variant, reason = "most plans are queries")]
pub enum StatementPlan {
    Query(QueryPlan),
    Insert(Box<InsertPlan>),
    Update(Box<UpdatePlan>),
    Delete(Box<DeletePlan>),
    /// A statement whose writes are staged until all its reads are done.
    Staged(Box<StagedPlan>),
    /// The output of an EXPLAIN, computed during analysis.
    Explain(Vec<String>),
    /// EXPLAIN ANALYZE, which runs the statement.
    ExplainAnalyze(Box<StatementPlan>),
    /// A statement that the session executes directly from its syntax tree.
    Utility,
}

/// A statement that must not see its own writes, such as one with writes in WITH.
#[derive(Clone, Debug)]
pub struct StagedPlan {
    /// The writes of the WITH clause in their order, and then the main statement.
    pub parts: Vec<StagedPart>,
}

/// A query, INSERT, UPDATE or DELETE within a [`StagedPlan`].
#[derive(Clone, Debug)]
pub struct StagedPart {
    /// The uncorrelated subqueries to run first. Later parts may read them too.
    pub slots: Vec<SlotPlan>,
    pub plan: StatementPlan,
    /// The number of the [`Plan::Shared`] that reads its rows, or `None` for the main statement.
    pub number: Option<usize>,
}

impl Plan {
    /// Returns a plan for a single row without columns.
    pub(crate) fn one_row() -> Self {
        Self::Values(vec![Vec::new()])
    }

    /// Returns this scan if `aggs` only count its rows, so that counting keys is enough.
    pub fn countable_scan(&self, groups: &[Expr], aggs: &[AggCall]) -> Option<&Scan> {
        let Self::Scan(scan) = self else { return None };
        let is_set = |e: &Expr| match e {
            Expr::Column(at) => scan.table.columns.get(*at).is_some_and(|column| !column.nullable),
            _ => false,
        };
        let counts_rows = |agg: &AggCall| match agg.kind {
            _ if agg.distinct || agg.filter.is_some() => false,
            AggKind::CountRows => true,
            AggKind::Count => agg.args.iter().all(is_set),
            _ => false,
        };
        let plain = scan.filter.is_none() && scan.limit.is_none() && scan.lock.is_none();
        (plain && groups.is_empty() && aggs.iter().all(counts_rows)).then_some(scan)
    }

    pub fn filter(self, predicate: Option<Expr>) -> Self {
        match predicate {
            None => self,
            Some(predicate) => Self::Filter { input: Box::new(self), predicate },
        }
    }
}

impl StatementPlan {
    /// Returns the plan that runs: this one, or the one under EXPLAIN ANALYZE.
    pub(crate) fn executed(&self) -> &Self {
        if let Self::ExplainAnalyze(plan) = self { plan } else { self }
    }

    /// Returns the main statement of the plan that runs.
    pub fn main(&self) -> &Self {
        match self.executed() {
            plan @ Self::Staged(staged) => staged.parts.last().map_or(plan, |part| &part.plan),
            plan => plan,
        }
    }

    /// Lists the rules of each INSERT, UPDATE and DELETE that the statement runs.
    pub fn writes(&self) -> impl Iterator<Item = &WriteRules> {
        let plan = self.executed();
        let parts = if let Self::Staged(staged) = plan { staged.parts.as_slice() } else { &[] };
        parts.iter().map(|part| &part.plan).chain([plan]).filter_map(|plan| match plan {
            Self::Insert(plan) => Some(&plan.rules),
            Self::Update(plan) => Some(&plan.rules),
            Self::Delete(plan) => Some(&plan.rules),
            _ => None,
        })
    }
}
