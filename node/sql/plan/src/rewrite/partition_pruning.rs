//! Partition pruning: the test whether a partition may have rows that satisfy a condition.
//!
//! A comparison of the first key column with a value that reads no row becomes a *guard*, which
//! compares that value with the partition's bound. A constant guard is decided at once. Any other,
//! as for a parameter, becomes a one-time filter of the partition's scan.

use crdb_sql_catalog::partition_bound::{PartitionBound, RangeValue};
use crdb_sql_expr::{CmpOp, Env, EvalCtx, Expr};
use crdb_value::stack::maybe_grow;
use crdb_value::{Datum, SqlType};

use crate::logical::ColumnId;
use crate::logical::scalar::terms;

/// The maximum number of terms in a guard that is evaluated during the execution.
const GUARD_TERMS: usize = 512;

/// The first column of the partition key of one scan.
pub(super) struct Pruner<'a> {
    pub(super) env: &'a Env,
    pub(super) key: ColumnId,
    pub(super) ty: SqlType,
    /// Whether the key has no other column.
    pub(super) is_whole_key: bool,
    /// The bounds of all partitions.
    pub(super) bounds: Vec<&'a PartitionBound>,
}

const fn decided(value: bool) -> Expr {
    Expr::Const(Datum::Bool(value))
}

fn any_of(guards: impl IntoIterator<Item = Expr>) -> Expr {
    let guards = Vec::from_iter(guards.into_iter().filter(|it| *it != decided(false)));
    let is_true = guards.contains(&decided(true));
    if is_true { decided(true) } else { Expr::any_of(guards).unwrap_or(decided(false)) }
}

fn all_of(guards: impl IntoIterator<Item = Expr>) -> Expr {
    let guards = Vec::from_iter(guards.into_iter().filter(|it| *it != decided(true)));
    let is_false = guards.contains(&decided(false));
    if is_false { decided(false) } else { Expr::all_of(guards).unwrap_or(decided(true)) }
}

fn first_value(end: &[RangeValue]) -> Option<&Datum> {
    if let Some(RangeValue::Value(value)) = end.first() { Some(value) } else { None }
}

/// A function that compares a value of a bound with the operand of a condition.
type Comparison<'a> = &'a dyn Fn(&Datum, CmpOp) -> Expr;

impl Pruner<'_> {
    /// Returns the guards of a partition under `conditions`, or `None` if it has no such row.
    pub(super) fn guards(&self, conditions: &[Expr], bound: &PartitionBound) -> Option<Vec<Expr>> {
        let mut guards = Vec::from_iter(conditions.iter().map(|it| self.guard(it, bound)));
        if guards.contains(&decided(false)) {
            return None;
        }
        guards.retain(|it| *it != decided(true) && terms(it) <= GUARD_TERMS);
        Some(guards)
    }

    /// Returns a condition that reads no row, and is true if a row within `bound` may satisfy
    /// `condition`.
    fn guard(&self, condition: &Expr, bound: &PartitionBound) -> Expr {
        let is_key = |e: &Expr| *e == Expr::Column(self.key);
        let with = |op, operand: &Expr| match operand.is_row_independent() {
            true => self.comparison(op, operand, bound),
            false => decided(true),
        };
        maybe_grow(|| match condition {
            Expr::And(a, b) => all_of([a, b].map(|it| self.guard(it, bound))),
            Expr::Or(a, b) => any_of([a, b].map(|it| self.guard(it, bound))),
            Expr::Compare(op, a, b) if is_key(a) => with(*op, b),
            Expr::Compare(op, a, b) if is_key(b) => with(op.swapped(), a),
            Expr::InList { expr, list, negated: false } if is_key(expr) => {
                any_of(list.iter().map(|it| with(CmpOp::Eq, it)))
            }
            Expr::Quantified { left, op: CmpOp::Eq, array, all: false } if is_key(left) => {
                match &**array {
                    Expr::Const(Datum::Array(array)) => any_of(
                        array.items.iter().map(|it| with(CmpOp::Eq, &Expr::Const(it.clone()))),
                    ),
                    Expr::Param(_) => self.within(CmpOp::Eq, bound, &|value, op| {
                        let left = Box::new(Expr::Const(value.clone()));
                        Expr::Quantified { left, op, array: array.clone(), all: false }
                    }),
                    _ => decided(true),
                }
            }
            Expr::IsNull(e, false) if is_key(e) => {
                let has_null = |it: &PartitionBound| matches!(it, PartitionBound::List(all) if all.iter().any(Datum::is_null));
                let is_default = matches!(bound, PartitionBound::Default);
                decided(has_null(bound) || is_default && !self.bounds.iter().any(|it| has_null(it)))
            }
            _ => decided(true),
        })
    }

    /// Returns the guard for `key op operand`.
    fn comparison(&self, op: CmpOp, operand: &Expr, bound: &PartitionBound) -> Expr {
        let compare = |value: &Datum, op| {
            let test = Expr::compare(op, Expr::Const(value.clone()), operand.clone());
            match operand {
                Expr::Const(_) => {
                    decided(test.eval_bool(&EvalCtx::new(self.env), &[]).unwrap_or(true))
                }
                _ => test,
            }
        };
        let is_exact = |it: &PartitionBound| match it {
            PartitionBound::List(_) => true,
            PartitionBound::Range(..) => self.is_whole_key && !self.has_nan(),
            PartitionBound::Default => false,
        };
        if !matches!(bound, PartitionBound::Default) || op != CmpOp::Eq {
            return self.within(op, bound, &compare);
        }
        let others = self.bounds.iter().filter(|it| is_exact(it));
        match any_of(others.map(|it| self.within(op, it, &compare))) {
            Expr::Const(is_taken) => decided(is_taken != Datum::Bool(true)),
            is_taken => Expr::Not(Box::new(is_taken)),
        }
    }

    /// Whether the key's type has a NaN, which comparisons and bounds may order differently.
    fn has_nan(&self) -> bool {
        matches!(self.ty, SqlType::Float4 | SqlType::Float8 | SqlType::Numeric)
    }

    /// Returns the guard that a key within `bound` may satisfy `key op operand`.
    fn within(&self, op: CmpOp, bound: &PartitionBound, compare: Comparison<'_>) -> Expr {
        let (from, to) = match bound {
            PartitionBound::List(values) => {
                return any_of(values.iter().filter(|it| !it.is_null()).map(|it| compare(it, op)));
            }
            PartitionBound::Range(from, to) if !self.has_nan() => {
                (first_value(from), first_value(to))
            }
            _ => return decided(true),
        };
        let (start, reaches_end) = match op {
            CmpOp::Eq => (Some(CmpOp::LtEq), true),
            CmpOp::Lt | CmpOp::LtEq => (Some(op), false),
            CmpOp::Gt | CmpOp::GtEq => (None, true),
            CmpOp::NotEq => (None, false),
        };
        // With further columns, the first can have the value of the end.
        let end = if self.is_whole_key || op == CmpOp::Gt { CmpOp::Gt } else { CmpOp::GtEq };
        let tests = [from.zip(start), to.filter(|_| reaches_end).map(|it| (it, end))];
        all_of(tests.into_iter().flatten().map(|(value, op)| compare(value, op)))
    }
}
