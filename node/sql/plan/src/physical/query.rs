//! The operators of a query.

use std::num::NonZeroUsize;
use std::sync::Arc;

use crdb_sql_catalog::VirtualDesc;
use crdb_sql_catalog::acl::{Mask, SELECT, UPDATE, USAGE};
use crdb_sql_catalog::distribution::FrequentValues;
use crdb_sql_expr::{AggCall, CmpOp, Expr, SortKey, SrfKind};
use crdb_value::{Datum, SqlType};

use super::row_lock::{LockTarget, LockWait};
use super::scan::Scan;
use super::window::Window;

/// The type of a join.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum JoinKind {
    Inner,
    Left,
    Right,
    Full,
    /// Returns the left rows that have a match.
    Semi,
    /// Returns the left rows that have none.
    Anti,
    /// Returns each left row, with a column that tells whether it has a match.
    Mark,
}

impl JoinKind {
    /// Whether left rows without a match are returned.
    pub fn keeps_left(self) -> bool {
        matches!(self, Self::Left | Self::Full | Self::Anti | Self::Mark)
    }

    /// Whether right rows without a match are returned.
    pub fn keeps_right(self) -> bool {
        matches!(self, Self::Right | Self::Full)
    }

    /// Whether the first match of a left row decides its result.
    pub fn tests_existence(self) -> bool {
        matches!(self, Self::Semi | Self::Anti | Self::Mark)
    }

    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Inner => "inner",
            Self::Left => "left outer",
            Self::Right => "right outer",
            Self::Full => "full outer",
            Self::Semi => "semi",
            Self::Anti => "anti",
            Self::Mark => "mark",
        }
    }
}

/// A set operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SetKind {
    Union,
    Intersect,
    Except,
}

impl SetKind {
    pub(crate) fn name(self, all: bool) -> String {
        let name = match self {
            Self::Union => "union",
            Self::Intersect => "intersect",
            Self::Except => "except",
        };
        format!("{name}{}", if all { " all" } else { "" })
    }
}

/// A join. A *pair* is a left row followed by a right row.
#[derive(Clone, Debug)]
pub struct Join {
    pub kind: JoinKind,
    pub left: Plan,
    pub right: Plan,
    pub left_width: usize,
    pub right_width: usize,
    /// The equality keys, as pairs of an expression over the left row and one over the right row.
    pub keys: Vec<(Expr, Expr)>,
    /// The rest of the condition, over a pair.
    pub condition: Option<Expr>,
    /// Correlated subqueries that run for each pair that passes `condition`, and a condition on
    /// their results.
    pub subquery_filter: Option<(Vec<ApplyItem>, Expr)>,
    pub strategy: JoinStrategy,
    pub fallback: Option<HashFallback>,
    /// The alternatives to the sides of a hash join, at most one for each.
    pub lookups: Vec<LookupFallback>,
    /// Whether a hash join that tests existence reads its left side first and, if that has few
    /// rows, the right side only until each has a match.
    pub stops_at_matches: bool,
    /// The columns of a pair that are returned. A mark join appends its own.
    pub output: Vec<usize>,
}

/// The hash join that a lookup or apply join becomes if it reads far more than was estimated.
#[derive(Clone, Debug)]
pub struct HashFallback {
    /// The number of keys that are looked up, or of rows that an apply join reads, before it takes
    /// over.
    pub after: usize,
    /// The keys for which it takes over at once, or in a test for existence before the last pass.
    pub skewed: Option<SkewedKeys>,
    /// All rows of the right side, with the same columns.
    pub right: Plan,
}

/// The lookups that replace one side of a hash join if the other side has few rows.
#[derive(Clone, Debug)]
pub struct LookupFallback {
    /// Whether they replace the left side.
    pub is_left: bool,
    /// The maximum number of keys for which they are used.
    pub keys_max: usize,
    /// The keys for which they are not used.
    pub skewed: Option<SkewedKeys>,
    /// The slot in which `input` finds the other side's values of `keys`.
    pub slot: usize,
    /// Indexes into the join's keys.
    pub keys: Vec<usize>,
    /// The side's rows that have those values, with the same columns and in the same order.
    pub input: Plan,
}

/// The values of a join key with so many matches that one lookup costs more than the whole side.
#[derive(Clone, Debug)]
pub struct SkewedKeys {
    /// An index into the join's keys.
    pub key: usize,
    pub values: FrequentValues,
}

impl SkewedKeys {
    /// Whether a row's values of all the join's keys have one of them.
    pub fn contains(&self, keys: &[Datum]) -> bool {
        keys.get(self.key).is_some_and(|it| self.values.contains(it))
    }
}

/// Two scans for the same rows, between which the result of an uncorrelated subquery decides.
#[derive(Clone, Debug)]
pub struct ScanChoice {
    pub slot: usize,
    /// The values in the slot for which the second scan runs.
    pub skewed: FrequentValues,
    /// The scan that looks up the slot's values, and the one that filters by them.
    pub scans: [Scan; 2],
}

/// The plan that replaces the input of a LIMIT if that reads more rows than estimated.
#[derive(Clone, Debug)]
pub struct LimitFallback {
    /// The number of rows that are read before it takes over.
    pub after: usize,
    /// The same rows with the same columns.
    pub input: Plan,
    pub kind: FallbackKind,
}

#[derive(Clone, Debug)]
pub enum FallbackKind {
    /// It finds all matches, and replaces a scan that does not stop early.
    AllMatches(Option<Box<LimitProbe>>),
    /// It scans in the wanted order, and takes turns with a sort that has too many matches. With a
    /// `head_start` it runs first, for that many rows.
    OrderedScan { head_start: Option<usize> },
}

/// The test whether a [`LimitFallback`] has far fewer rows than estimated, and so takes over early.
#[derive(Clone, Debug)]
pub struct LimitProbe {
    /// The number of rows that are read before the test.
    pub after: usize,
    /// The index entries from which the fallback starts.
    pub scan: Plan,
    /// The number of them below which it takes over.
    pub keys: usize,
}

/// The algorithm of a join. Each returns the matches in the order of the left rows.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum JoinStrategy {
    /// Builds a hash table of the right side, or without keys compares all pairs.
    Hash,
    /// Reads both sides in the order of these keys.
    Merge(Vec<MergeKey>),
    /// Runs the right side for each batch of left rows. It finds their values of the join's `keys`
    /// with these indexes in `slot`. `fan_out` is the estimated number of results for a left row,
    /// rounded down.
    Lookup { slot: usize, keys: Vec<usize>, fan_out: NonZeroUsize },
    /// Runs the right side for each left row, with these columns of it as the nearest outer row.
    /// Only its fallback uses the join's `keys`.
    Apply(Vec<usize>),
}

/// A left and a right column that a merge join compares.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MergeKey {
    pub left: usize,
    pub right: usize,
    pub descending: bool,
}

/// The algorithm of an aggregation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Grouping {
    /// The rows of each group are adjacent.
    Streaming,
    Hash,
    /// The input is a scan whose keys are only counted.
    CountKeys,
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
    /// `crdb_internal.execute`. The operands are a statement, and the OID of the type and the value
    /// of each of its parameters.
    Execute,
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
    /// A subquery, with the columns that become its nearest outer row.
    Subquery(SubqueryKind, Box<Plan>, Vec<usize>),
    Call(BlockingFn),
    /// The value of the only operand.
    Value,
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
            ApplyKind::Subquery(_, plan, _) => Some(plan),
            ApplyKind::Call(_) | ApplyKind::Value => None,
        }
    }
}

/// An operator with its inputs.
#[derive(Clone, Debug)]
pub enum Plan {
    /// Rows of expressions without input.
    Values(Vec<Vec<Expr>>),
    Scan(Box<Scan>),
    ScanChoice(Box<ScanChoice>),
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
    /// Appends the row number, for WITH ORDINALITY.
    Ordinality(Box<Plan>),
    Join(Box<Join>),
    Aggregate {
        input: Box<Plan>,
        groups: Vec<Expr>,
        aggs: Vec<AggCall>,
        grouping: Grouping,
    },
    Sort {
        input: Box<Plan>,
        keys: Vec<SortKey>,
        /// The number of leading keys by which the input is sorted already.
        presorted: usize,
    },
    /// Merges two inputs that are sorted by `keys`.
    Merge {
        inputs: Box<[Plan; 2]>,
        keys: Vec<SortKey>,
    },
    Limit {
        input: Box<Plan>,
        limit: Option<Expr>,
        offset: Option<Expr>,
        fallback: Option<Box<LimitFallback>>,
    },
    /// Locks the table rows from which each input row was made, as it is asked for.
    Lock {
        input: Box<Plan>,
        targets: Vec<LockTarget>,
    },
    /// Keeps the first row of each set of duplicates, compared on `on` or on all columns.
    Distinct {
        input: Box<Plan>,
        on: Option<Vec<Expr>>,
        /// Whether duplicates are adjacent.
        is_streaming: bool,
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
        /// The values of its nearest outer row.
        arguments: Vec<Expr>,
    },
    /// Discards the rows of the materialized CTEs with these numbers, and then runs its input.
    Scope {
        input: Box<Plan>,
        numbers: Vec<usize>,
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
    /// Appends a column for each correlated subquery.
    Apply {
        input: Box<Plan>,
        items: Vec<ApplyItem>,
    },
}

impl Plan {
    /// Lists the scans of which the node is one, or runs one.
    pub fn scans(&self) -> &[Scan] {
        match self {
            Self::Scan(scan) => std::slice::from_ref(scan),
            Self::ScanChoice(choice) => &choice.scans,
            _ => &[],
        }
    }

    /// Returns the scan whose rows stream through this plan, so that it stops under a LIMIT.
    pub fn driving_scan(&self) -> Option<&Scan> {
        let mut plan = self;
        loop {
            plan = match plan {
                Self::Scan(scan) => return Some(scan),
                Self::Join(join) if !join.kind.keeps_right() => &join.left,
                Self::Filter { input, .. }
                | Self::Project { input, .. }
                | Self::Apply { input, .. }
                | Self::Aggregate { input, grouping: Grouping::Streaming, .. }
                | Self::Distinct { input, .. }
                | Self::Sort { input, presorted: 1.., .. } => input,
                _ => return None,
            };
        }
    }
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
    /// The subquery, or `None` if nothing reads the slot.
    pub plan: Option<Plan>,
}

impl SlotPlan {
    /// Lists the sequences from which the slot draws a value, if it is an item of a VALUES list.
    pub fn drawn_sequences(&self) -> impl Iterator<Item = SequenceDraw> {
        let plan = match &self.plan {
            Some(Plan::Project { input, .. }) => Some(&**input),
            plan => plan.as_ref(),
        };
        let items = match plan {
            Some(Plan::Apply { input, items }) if matches!(**input, Plan::Values(_)) => {
                items.as_slice()
            }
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
    /// The estimated number of rows.
    pub rows: f64,
    /// Whether the query locks rows, or takes an exclusive advisory lock for its transaction.
    pub locks: bool,
    /// Whether it has a locking clause, such as FOR UPDATE.
    pub locks_rows: bool,
}
