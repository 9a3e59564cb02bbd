//! The operators of a logical plan.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;

use crdb_sql_catalog::VirtualDesc;
use crdb_sql_expr::{AggCall, Expr, SortKey, SrfKind};

use crate::interrupt::Interrupt;
use crate::physical::{
    BlockingFn, JoinKind, Scan, SetKind, ShowPlan, SlotKind, SubqueryKind, Window,
};

pub(crate) type ColumnId = usize;
pub(crate) type ColumnSet = BTreeSet<ColumnId>;
/// A column with the expression that computes it.
pub(crate) type Definition = (ColumnId, Expr);

/// The source of a statement's column ids.
#[derive(Debug, Default)]
pub(crate) struct ColumnIds(ColumnId);

impl ColumnIds {
    pub(crate) fn add(&mut self) -> ColumnId {
        self.add_range(1).start
    }

    pub(crate) fn add_range(&mut self, count: usize) -> Range<ColumnId> {
        self.0 += count;
        self.0 - count..self.0
    }
}

/// An operator with its inputs.
#[derive(Debug)]
pub(crate) enum Node {
    Values { columns: Vec<ColumnId>, rows: Vec<Vec<Expr>> },
    Scan(Box<TableScan>),
    Source { source: Source, columns: Vec<ColumnId> },
    Unary(Op, Box<Node>),
    Join(Box<Join>),
    SetOp(Box<SetOp>),
    Recursive(Box<Recursive>),
}

/// A source of rows other than a table.
#[derive(Clone, Debug)]
pub(crate) enum Source {
    Virtual(Box<VirtualDesc>),
    Show(Arc<ShowPlan>),
    /// The previous iteration's rows of the recursive query with this number.
    WorkTable(usize),
    /// The rows of the [`SharedQuery`] with this number, given the values of its parameters.
    Shared {
        number: usize,
        arguments: Vec<Expr>,
        is_volatile: bool,
    },
}

/// An operator with one input.
#[derive(Clone, Debug)]
pub(crate) enum Op {
    /// Keeps the rows that satisfy all conditions, which are tested in their order.
    Filter(Vec<Expr>),
    /// Adds columns, which cannot read each other.
    Compute(Vec<Definition>),
    /// Adds the rows of set-returning functions, side by side.
    ProjectSet(Vec<(ColumnId, SrfKind, Vec<Expr>)>),
    /// Adds a column for each subquery or blocking call, which may read the earlier ones.
    Apply(Vec<Item>),
    Expand(Box<Expand>),
    Aggregate(Aggregate),
    Window(ColumnId, Box<Window>),
    Ordinality(ColumnId),
    /// Keeps the first of the rows that are equal in these expressions.
    Distinct(Vec<Expr>),
    Sort(Vec<SortKey>),
    Limit {
        limit: Option<Box<Expr>>,
        offset: Option<Box<Expr>>,
    },
    Lock(Locking),
    /// Hides the rows that its input rejects from the conditions above.
    Barrier,
    /// Starts a new run of the shared queries with these numbers, which read outer rows.
    Scope(Vec<usize>),
}

/// The place up to which some locking scans may defer their locks: after the joins, filters and
/// sort of their query, and before its LIMIT.
#[derive(Clone, Debug)]
pub(crate) struct Locking {
    /// The first column of each of the scans.
    pub(crate) scans: Vec<Expr>,
    pub(crate) has_limit: bool,
    /// Whether the joins must be able to spill, even if that defers a lock.
    pub(crate) must_spill: bool,
}

/// The rows of a table that satisfy some conditions.
#[derive(Clone, Debug)]
pub(crate) struct TableScan {
    /// A scan of the whole table, with its indexes, its hint and its lock.
    pub(crate) source: Scan,
    /// The table's name or alias, for `FOR UPDATE OF`.
    pub(crate) alias: String,
    /// Whether the privileges and policies for locking its rows are part of the plan.
    pub(crate) is_lockable: bool,
    /// The id of its first column. The others follow.
    pub(crate) first: ColumnId,
    pub(crate) conditions: Vec<Expr>,
    /// The conditions from policies, or `None` if no policy applies.
    pub(crate) policy: Option<Vec<Expr>>,
}

impl TableScan {
    pub(crate) fn columns(&self) -> Range<ColumnId> {
        self.first..self.first + self.source.table.columns.len()
    }
}

#[derive(Clone, Debug)]
pub(crate) struct Join {
    pub(crate) kind: JoinKind,
    pub(crate) left: Node,
    pub(crate) right: Node,
    pub(crate) conditions: Vec<Expr>,
    /// Subqueries that run for each pair that passes `conditions`, and a filter on their results.
    pub(crate) subquery_filter: Option<(Vec<Item>, Expr)>,
    /// The column of a mark join.
    pub(crate) mark: Option<ColumnId>,
    /// Whether the right side reads columns of the left side.
    pub(crate) is_lateral: bool,
    /// Whether the right side was written as a correlated subquery.
    pub(crate) is_decorrelated: bool,
    /// Whether it was an outer join, until a condition on its result made it an inner one.
    pub(crate) is_reduced: bool,
}

impl Join {
    pub(crate) fn new(kind: JoinKind, left: Node, right: Node, conditions: Vec<Expr>) -> Self {
        Self {
            kind,
            left,
            right,
            conditions,
            subquery_filter: None,
            mark: None,
            is_lateral: false,
            is_decorrelated: false,
            is_reduced: false,
        }
    }

    /// Whether it stands for a condition with a subquery, which guards the expressions above it.
    pub(crate) fn is_guard(&self) -> bool {
        matches!(self.kind, JoinKind::Semi | JoinKind::Anti)
            || self.kind == JoinKind::Inner && self.is_decorrelated
    }
}

#[derive(Clone, Debug)]
pub(crate) struct Aggregate {
    pub(crate) groups: Vec<Definition>,
    pub(crate) aggs: Vec<(ColumnId, AggCall)>,
}

/// The repetition of each row for each grouping set. See `Plan::Expand`.
#[derive(Clone, Debug)]
pub(crate) struct Expand {
    pub(crate) keys: Vec<Definition>,
    pub(crate) sets: Arc<[Vec<bool>]>,
    /// The column with the number of the set.
    pub(crate) number: ColumnId,
    /// The column that is false in a placeholder row.
    pub(crate) is_real: ColumnId,
}

#[derive(Clone, Debug)]
pub(crate) struct SetOp {
    pub(crate) kind: SetKind,
    pub(crate) all: bool,
    pub(crate) columns: Vec<ColumnId>,
    pub(crate) inputs: [Subplan; 2],
}

impl SetOp {
    pub(crate) fn is_union_all(&self) -> bool {
        self.kind == SetKind::Union && self.all
    }
}

#[derive(Clone, Debug)]
pub(crate) struct Recursive {
    pub(crate) number: usize,
    /// Whether duplicates are kept (UNION ALL).
    pub(crate) all: bool,
    pub(crate) columns: Vec<ColumnId>,
    /// The first term, and the recursive one.
    pub(crate) inputs: [Subplan; 2],
}

/// A tree, with the columns of its result in their order.
#[derive(Clone, Debug)]
pub(crate) struct Subplan {
    pub(crate) node: Node,
    pub(crate) columns: Vec<ColumnId>,
}

/// A value that an Apply operator computes for each row.
#[derive(Clone, Debug)]
pub(crate) struct Item {
    pub(crate) column: ColumnId,
    pub(crate) kind: ItemKind,
    pub(crate) operands: Vec<Expr>,
    /// A guard. The item is NULL, and does not run, unless this is true.
    pub(crate) when: Option<Expr>,
}

#[derive(Clone, Debug)]
pub(crate) enum ItemKind {
    Subquery(SubqueryKind, Subplan),
    Call(BlockingFn),
    /// The value of the only operand, so that guards can read it without evaluating it again.
    Value,
}

/// An uncorrelated subquery, which runs once before the main query.
#[derive(Clone, Debug)]
pub(crate) struct Slot {
    pub(crate) kind: SlotKind,
    /// The subquery, or `None` once nothing reads it.
    pub(crate) plan: Option<Subplan>,
}

/// A query that runs once, however often it is read.
#[derive(Clone, Debug)]
pub(crate) struct SharedQuery {
    pub(crate) plan: Subplan,
    /// The columns of outer queries that it reads.
    pub(crate) parameters: Vec<ColumnId>,
    /// Whether a single reference may be replaced with the query.
    pub(crate) may_inline: bool,
}

/// A query with all the trees that it runs.
#[derive(Clone, Debug)]
pub(crate) struct Query {
    pub(crate) root: Subplan,
    /// The number of the first of `slots`. Earlier parts of the statement have the others.
    pub(crate) first_slot: usize,
    pub(crate) slots: Vec<Slot>,
    pub(crate) shared: BTreeMap<usize, SharedQuery>,
    /// Whether subqueries outside these trees may read the same slots and shared queries.
    pub(crate) has_other_readers: bool,
    /// Once it is raised, rewrites leave the trees unfinished.
    pub(crate) interrupt: Interrupt,
}

impl Clone for Node {
    fn clone(&self) -> Self {
        crdb_value::stack::maybe_grow(|| match self {
            Self::Values { columns, rows } => {
                Self::Values { columns: columns.clone(), rows: rows.clone() }
            }
            Self::Scan(it) => Self::Scan(it.clone()),
            Self::Source { source, columns } => {
                Self::Source { source: source.clone(), columns: columns.clone() }
            }
            Self::Unary(op, input) => Self::Unary(op.clone(), input.clone()),
            Self::Join(it) => Self::Join(it.clone()),
            Self::SetOp(it) => Self::SetOp(it.clone()),
            Self::Recursive(it) => Self::Recursive(it.clone()),
        })
    }
}

impl Default for Node {
    /// Returns a single row without columns.
    fn default() -> Self {
        Self::Values { columns: Vec::new(), rows: vec![Vec::new()] }
    }
}

impl From<Join> for Node {
    fn from(join: Join) -> Self {
        Self::Join(Box::new(join))
    }
}

impl Node {
    /// Puts an operator on top, unless it has nothing to do.
    pub(crate) fn then(self, op: Op) -> Self {
        let is_empty = match &op {
            Op::Filter(conditions) => conditions.is_empty(),
            Op::Compute(columns) => columns.is_empty(),
            Op::Apply(items) => items.is_empty(),
            Op::Sort(keys) => keys.is_empty(),
            Op::Scope(numbers) => numbers.is_empty(),
            Op::Lock(locking) => locking.scans.is_empty(),
            Op::Limit { limit, offset } => limit.is_none() && offset.is_none(),
            _ => false,
        };
        if is_empty { self } else { Self::Unary(op, Box::new(self)) }
    }

    /// Whether the tree is one scan with its conditions and its select list.
    pub(crate) fn is_filtered_scan(&self) -> bool {
        let mut node = self;
        while let Self::Unary(Op::Filter(_) | Op::Compute(_), input) = node {
            node = input;
        }
        matches!(node, Self::Scan(_))
    }

    /// Keeps at most this number of rows.
    pub(crate) fn limited(self, rows: i64) -> Self {
        let limit = Some(Box::new(Expr::Const(crdb_value::Datum::Int(rows))));
        self.then(Op::Limit { limit, offset: None })
    }

    /// Replaces the node with a function of itself.
    pub(crate) fn update(&mut self, f: impl FnOnce(Self) -> Self) {
        let empty = Self::Values { columns: Vec::new(), rows: Vec::new() };
        *self = f(std::mem::replace(self, empty));
    }
}
