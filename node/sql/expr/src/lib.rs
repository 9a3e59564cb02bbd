//! Typed scalar expressions and their evaluation.
//!
//! The analyzer coerces every operand to the type that its operator takes, so evaluation needs no
//! type resolution. An expression can read columns of its input row, rows of outer queries,
//! parameters, and the results of uncorrelated subqueries (*slots*).

#![allow(missing_docs, reason = "only the SQL layer uses this crate; its API is `crdb-sql`")]

mod comparison;
mod context;
mod env;
mod equality;
mod eval;
pub mod func;
pub(crate) mod like;
pub(crate) mod posix;
pub mod program;
mod regex;
mod slot_rows;
mod value_check;
mod vars;
mod walk;

use std::cmp::Ordering;
use std::convert::Infallible;
use std::sync::Arc;

pub use comparison::CmpOp;
pub use context::{Binding, Constraint, EvalCtx, SlotValue};
use crdb_value::{Datum, Fields, Semantics, SqlType, TypeSpec};
pub use env::{Env, NodeEnv, RandomState, TxnVariables, VarChange, backend_pid, semantics_of};
pub use equality::is_identical;
pub use eval::{eval_all, srf_not_allowed};
pub(crate) use slot_rows::any_all;
pub use slot_rows::{RowTest, SlotRows, compare_rows};
pub use value_check::ValueCheck;
pub use vars::{DUMPED_DIALECT, Vars};

use crate::func::agg::AggKind;
use crate::func::{BinaryFn, Builtin};

/// A reference to a built-in function, compared by identity, with its binding if it reads one.
#[derive(Clone)]
pub struct FuncRef(pub &'static Builtin, pub Option<Arc<Binding>>);

impl FuncRef {
    /// Refers to a function that reads no binding.
    pub fn new(function: &'static Builtin) -> Self {
        Self(function, None)
    }

    /// Refers to a function with the parts of `binding` that it reads. Calls that differ only in
    /// the others are then equal, so that an index serves the queries of all dialects.
    pub fn bound(function: &'static Builtin, binding: Binding) -> Self {
        let semantics =
            if function.binds_semantics { binding.semantics } else { Semantics::default() };
        let kept =
            Binding { semantics, ..if function.binds_types { binding } else { Binding::NONE } };
        Self(function, (kept != Binding::NONE).then(|| Arc::new(kept)))
    }
}

impl PartialEq for FuncRef {
    fn eq(&self, other: &Self) -> bool {
        std::ptr::eq(self.0, other.0) && self.1 == other.1
    }
}

impl std::fmt::Debug for FuncRef {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(self.0.name)
    }
}

/// A call of an aggregate.
#[derive(Clone, Debug, PartialEq)]
pub struct AggCall {
    pub kind: AggKind,
    /// Arguments; empty for `count(*)`.
    pub args: Vec<Expr>,
    /// Type of the first argument.
    pub arg_type: SqlType,
    pub result: SqlType,
    pub distinct: bool,
    pub filter: Option<Expr>,
    pub order_by: Vec<SortKey>,
}

/// A set-returning function.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SrfKind {
    /// `generate_series` of integers.
    Series,
    /// `generate_series` of decimals.
    SeriesNumeric,
    /// `generate_series` of timestamps by an interval.
    SeriesTimestamp,
    /// `generate_series` of `timestamptz` values by an interval.
    SeriesTimestampTz,
    /// `unnest`. Other functions return their rows as an array, which this expands.
    Unnest,
}

/// The order of one sort key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct KeyOrder {
    pub descending: bool,
    pub nulls_first: bool,
    /// See [`Semantics::for_order_of`].
    pub semantics: Semantics,
}

impl KeyOrder {
    /// The order of an ascending index.
    pub const STORED: Self =
        Self { descending: false, nulls_first: true, semantics: Semantics::Cockroach };

    pub fn compare(self, a: &Datum, b: &Datum) -> Ordering {
        match (a.is_null(), b.is_null()) {
            (false, false) if self.descending => b.compare(a, self.semantics),
            (false, false) => a.compare(b, self.semantics),
            (a, b) if self.nulls_first => b.cmp(&a),
            (a, b) => a.cmp(&b),
        }
    }
}

/// One key of a sort order.
#[derive(Clone, Debug, PartialEq)]
pub struct SortKey {
    pub expr: Expr,
    pub order: KeyOrder,
}

/// A typed scalar expression. In the analyzer, `U` holds unplanned aggregates and subqueries. In a
/// plan, `U` is uninhabited, so they cannot reach evaluation.
#[derive(Clone, Debug)]
pub enum Expr<U = Infallible> {
    Const(Datum),
    /// A column of the input row: its position, or its id in a logical plan.
    Column(usize),
    /// A column of an outer query's current row. Level 1 is the nearest query.
    Outer {
        level: usize,
        column: usize,
    },
    Param(usize),
    /// The value of an uncorrelated subquery.
    Slot(usize),
    Binary(BinaryFn, Box<Self>, Box<Self>),
    Compare(CmpOp, Box<Self>, Box<Self>),
    Call(FuncRef, Vec<Self>),
    And(Box<Self>, Box<Self>),
    Or(Box<Self>, Box<Self>),
    Not(Box<Self>),
    IsNull(Box<Self>, bool),
    /// `IS [NOT] TRUE` (value true) or FALSE.
    IsBool {
        expr: Box<Self>,
        value: bool,
        negated: bool,
    },
    /// `IS [NOT] DISTINCT FROM`.
    Distinct {
        left: Box<Self>,
        right: Box<Self>,
        negated: bool,
    },
    InList {
        expr: Box<Self>,
        list: Vec<Self>,
        negated: bool,
    },
    /// IN, ANY or ALL over the rows of an uncorrelated subquery.
    InSlot {
        left: Vec<Self>,
        slot: usize,
        op: CmpOp,
        all: bool,
    },
    /// `left op ANY (array)` or ALL.
    Quantified {
        left: Box<Self>,
        op: CmpOp,
        array: Box<Self>,
        all: bool,
    },
    Case {
        branches: Vec<(Self, Self)>,
        otherwise: Box<Self>,
    },
    Coalesce(Vec<Self>),
    Cast {
        expr: Box<Self>,
        from: SqlType,
        to: TypeSpec,
        explicit: bool,
        /// See [`Semantics::for_cast`]. With PostgreSQL's, a date is cast for a comparison.
        semantics: Semantics,
    },
    Array {
        elem: SqlType,
        items: Vec<Self>,
    },
    Record(Fields, Vec<Self>),
    /// `array[index]`, or the field of a record with that number; both count from 1.
    Subscript(Box<Self>, Box<Self>),
    /// Evaluates `values` once each, and then `body`, which may read them several times.
    Let {
        values: Vec<Self>,
        body: Box<Self>,
    },
    /// A value of the nearest [`Self::Let`].
    Bound(usize),
    /// A subexpression that needs its own plan operator, with its operands.
    Unplanned(U, Vec<Self>),
}

/// Returns the bytes that a row takes in memory.
pub fn row_memory(row: &[Datum]) -> usize {
    24 + row.iter().map(Datum::memory).sum::<usize>()
}
