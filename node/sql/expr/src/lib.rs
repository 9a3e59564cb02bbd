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
mod slot_rows;
mod vars;
mod walk;

use std::convert::Infallible;

pub use comparison::CmpOp;
pub use context::{EvalCtx, SlotValue};
use crdb_value::{Datum, Fields, SqlType, TypeSpec};
pub use env::{Env, NodeEnv, RandomState, TxnVariables, VarChange, backend_pid};
pub use eval::{eval_all, srf_not_allowed};
pub(crate) use slot_rows::any_all;
pub use slot_rows::{RowTest, SlotRows, compare_rows};
pub use vars::{DUMPED_DIALECT, Vars};

use crate::func::agg::AggKind;
use crate::func::{BinaryFn, Builtin};

/// A reference to a built-in function, compared by identity.
#[derive(Clone, Copy)]
pub struct FuncRef(pub &'static Builtin);

impl PartialEq for FuncRef {
    fn eq(&self, other: &Self) -> bool {
        std::ptr::eq(self.0, other.0)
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
    /// `unnest`.
    Unnest,
    /// `generate_subscripts`.
    Subscripts,
    /// `regexp_matches`.
    RegexpMatches,
    /// `regexp_split_to_table`.
    RegexpSplit,
    /// `jsonb_array_elements`.
    JsonElements,
    /// `jsonb_array_elements_text`.
    JsonElementsText,
    /// `jsonb_object_keys`.
    JsonKeys,
    /// The column `value` of `jsonb_each`.
    JsonValues,
    /// The column `value` of `jsonb_each_text`.
    JsonValuesText,
}

/// One key of a sort order.
#[derive(Clone, Debug, PartialEq)]
pub struct SortKey {
    pub expr: Expr,
    pub descending: bool,
    pub nulls_first: bool,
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
