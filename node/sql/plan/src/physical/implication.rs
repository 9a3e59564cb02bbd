//! Conditions that follow from other conditions: the predicates of partial indexes, and the ranges
//! of LIKE patterns.

use crdb_sql_expr::{CmpOp, Expr};
use crdb_value::Datum;

/// Whether every row that satisfies all `conditions` satisfies `predicate`. False if unsure.
pub(crate) fn implies(conditions: &[Expr], predicate: &Expr) -> bool {
    match predicate {
        _ if conditions.contains(predicate) => true,
        Expr::And(a, b) => implies(conditions, a) && implies(conditions, b),
        Expr::Or(a, b) => implies(conditions, a) || implies(conditions, b),
        Expr::IsNull(value, true) => conditions.iter().any(|it| rejects_null(it, value)),
        _ => conditions.iter().any(|condition| is_narrower(condition, predicate)),
    }
}

/// Whether `condition` is never true if `value` is NULL.
fn rejects_null(condition: &Expr, value: &Expr) -> bool {
    match condition {
        Expr::Compare(_, left, right) => **left == *value || **right == *value,
        Expr::InList { expr, .. } | Expr::Quantified { left: expr, all: false, .. } => {
            **expr == *value
        }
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
            Some(value) => (left, *op, vec![value]),
            None => (right, op.swapped(), vec![constant(left)?]),
        },
        Expr::InList { expr, list, negated: false } => {
            (expr, CmpOp::Eq, list.iter().map(constant).collect::<Option<_>>()?)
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
        _ => false,
    };
    value == other && given.iter().all(|given| bounds.iter().any(|bound| follows(given, bound)))
}

/// Returns the bounds that follow from `value LIKE 'prefix%'`, and none for any other condition.
pub(super) fn pattern_bounds(condition: &Expr) -> Vec<Expr> {
    let (value, pattern, escape) = match condition {
        Expr::Call(function, args) if function.0.name == "like" => match args.as_slice() {
            [value, Expr::Const(Datum::Text(pattern)), Expr::Const(Datum::Text(escape))] => {
                (value, pattern, escape)
            }
            _ => return Vec::new(),
        },
        _ => return Vec::new(),
    };
    let is_literal = |c: &char| !matches!(c, '%' | '_') && !escape.contains(*c);
    let mut prefix: String = pattern.chars().take_while(is_literal).collect();
    let bound = |op, text: &str| {
        Expr::Compare(op, Box::new(value.clone()), Box::new(Expr::Const(Datum::text(text))))
    };
    let mut bounds = vec![bound(CmpOp::GtEq, &prefix)];
    let Some(last) = prefix.pop() else { return Vec::new() };
    // Strings compare by their UTF-8 bytes, which is the order of code points.
    if let Some(next) = char::from_u32(u32::from(last) + 1) {
        prefix.push(next);
        bounds.push(bound(CmpOp::Lt, &prefix));
    }
    bounds
}
