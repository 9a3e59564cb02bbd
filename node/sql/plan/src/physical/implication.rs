//! Conditions that follow from other conditions, such as the predicates of partial indexes.

use crdb_sql_expr::{CmpOp, Expr};
use crdb_value::Datum;

/// The maximum number of values in a NOT IN that are compared one by one.
const EXCLUDED_VALUES: usize = 64;

/// Whether every row that satisfies all `conditions` satisfies `predicate`. False if unsure.
pub(crate) fn implies(conditions: &[Expr], predicate: &Expr) -> bool {
    match predicate {
        _ if conditions.contains(predicate) => true,
        Expr::And(a, b) => implies(conditions, a) && implies(conditions, b),
        Expr::Or(a, b) if implies(conditions, a) || implies(conditions, b) => true,
        // A list may spread over several branches.
        Expr::Or(..) => conditions.iter().any(|condition| match condition {
            Expr::InList { expr, list, negated: false } => list.iter().all(|value| {
                implies(&[Expr::compare(CmpOp::Eq, (**expr).clone(), value.clone())], predicate)
            }),
            _ => false,
        }),
        Expr::IsNull(value, true) => {
            conditions.iter().any(|it| rejects_null(it, value)) || implies(conditions, value)
        }
        _ if let Some(all) = inequalities(predicate) => {
            all.iter().all(|it| implies(conditions, it))
        }
        _ => conditions.iter().any(|condition| match inequalities(condition) {
            Some(all) => all.iter().any(|it| is_narrower(it, predicate)),
            None => is_narrower(condition, predicate),
        }),
    }
}

/// Returns the conjuncts of a short NOT IN, or `<> ALL` of a constant array.
fn inequalities(condition: &Expr) -> Option<Vec<Expr>> {
    let (operand, values): (_, Vec<Expr>) = match condition {
        Expr::InList { expr, list, negated: true } if list.len() <= EXCLUDED_VALUES => {
            (expr, list.clone())
        }
        Expr::Quantified { left, op: CmpOp::NotEq, array, all: true } => match &**array {
            Expr::Const(Datum::Array(it)) if it.items.len() <= EXCLUDED_VALUES => {
                (left, it.items.iter().cloned().map(Expr::Const).collect())
            }
            _ => return None,
        },
        _ => return None,
    };
    let unequal = |value| Expr::compare(CmpOp::NotEq, (**operand).clone(), value);
    Some(values.into_iter().map(unequal).collect())
}

/// Returns the operand of IS NOT NULL, or the column of `NOT (column IS NULL)`. The two differ only
/// for records, which no table has.
pub(super) fn not_null_operand(condition: &Expr) -> Option<&Expr> {
    match condition {
        Expr::IsNull(e, true) => Some(e),
        Expr::Not(test) if let Expr::IsNull(e, false) = &**test => {
            matches!(**e, Expr::Column(_)).then_some(e)
        }
        _ => None,
    }
}

/// Whether `condition` is never true if `value` is NULL.
fn rejects_null(condition: &Expr, value: &Expr) -> bool {
    let is_value = |e: &Expr| match (e, value) {
        (Expr::Cast { expr, .. }, Expr::Column(_)) => **expr == *value,
        _ => e == value,
    };
    match condition {
        Expr::Compare(_, left, right) => is_value(left) || is_value(right),
        _ if not_null_operand(condition) == Some(value) => true,
        Expr::InList { expr, .. } | Expr::Quantified { left: expr, all: false, .. } => {
            **expr == *value
        }
        Expr::InSlot { left, op: CmpOp::Eq, all: false, .. } => left.contains(value),
        Expr::And(..) => condition.and_operands().iter().any(|it| rejects_null(it, value)),
        Expr::Or(..) => condition.or_operands().iter().all(|it| rejects_null(it, value)),
        _ => condition == value,
    }
}

/// Reads a condition as `value op constant`, true for any one of the constants.
fn comparison(condition: &Expr) -> Option<(&Expr, CmpOp, Vec<Datum>)> {
    let constant = |e: &Expr| match e {
        Expr::Const(value) if !value.is_null() => Some(value.clone()),
        _ => None,
    };
    Some(match condition {
        Expr::Compare(op, left, right) => match constant(right) {
            Some(Datum::Bool(other)) if *op == CmpOp::NotEq => {
                (left, CmpOp::Eq, vec![Datum::Bool(!other)])
            }
            Some(value) => (left, *op, vec![value]),
            None => (right, op.swapped(), vec![constant(left)?]),
        },
        Expr::InList { expr, list, negated: false } => {
            (expr, CmpOp::Eq, list.iter().map(constant).collect::<Option<_>>()?)
        }
        Expr::Quantified { left, op: CmpOp::Eq, array, all: false } => {
            let Expr::Const(Datum::Array(array)) = &**array else { return None };
            let values = array.items.iter().filter(|it| !it.is_null());
            (left, CmpOp::Eq, values.cloned().collect())
        }
        Expr::Column(_) => (condition, CmpOp::Eq, vec![Datum::Bool(true)]),
        Expr::Not(value) => (value, CmpOp::Eq, vec![Datum::Bool(false)]),
        _ => return None,
    })
}

/// Whether one comparison with constants implies another.
fn is_narrower(condition: &Expr, predicate: &Expr) -> bool {
    use CmpOp::{Eq, Gt, GtEq, Lt, LtEq, NotEq};
    let (Some((value, op, given)), Some((other, wanted, bounds))) =
        (comparison(condition), comparison(predicate))
    else {
        return false;
    };
    let follows = |given: &Datum, bound: &Datum| match (op, wanted) {
        (Eq, _) => wanted.is_satisfied_by(given.cmp(bound)),
        (Gt, Gt | GtEq | NotEq) | (GtEq, GtEq) => given >= bound,
        (GtEq, Gt | NotEq) => given > bound,
        (Lt, Lt | LtEq | NotEq) | (LtEq, LtEq) => given <= bound,
        (LtEq, Lt | NotEq) => given < bound,
        (NotEq, NotEq) => given.cmp(bound).is_eq(),
        _ => false,
    };
    value == other && given.iter().all(|given| bounds.iter().any(|bound| follows(given, bound)))
}
