//! The simplification of conditions, and the conditions that follow from an OR.

use std::collections::HashMap;

use crdb_sql_expr::{CmpOp, Env, Expr};
use crdb_value::stack::maybe_grow;
use crdb_value::{Datum, SqlType};

use crate::logical::scalar::{folded, is_relative_time, may_fail, reads};
use crate::logical::{ColumnId, ColumnIds, Node, Op, Query};

const TRUE: Expr = Expr::Const(Datum::Bool(true));

/// Replaces the parameters with their values, and folds the constant expressions that result.
pub(crate) fn bind_parameters(query: &mut Query, env: &Env, values: &[Datum]) {
    let has_param = |e: &Expr| e.any(&mut |it| matches!(it, Expr::Param(_)));
    let (interrupt, mut bytes) = (query.interrupt.clone(), 0);
    query.rewrite_up(&mut |node| {
        node.each_expr_mut(&mut |e| {
            if !has_param(e) {
                return;
            }
            e.replace(&mut |part| match part {
                Expr::Param(at) => values.get(*at).cloned().map(Expr::Const),
                _ => None,
            });
            e.replace(&mut |part| {
                let may_fold = part.is_constant() && !matches!(part, Expr::Const(_));
                (may_fold && !interrupt.is_raised())
                    .then(|| folded(part, env, &mut bytes).map(Expr::Const))?
            });
        });
    });
}

/// Folds the constants in conditions that the analysis has left: tests such as `'a' IN ('b', 'c')`,
/// and literals of `timestamptz`, which can then imply the predicate of a partial index.
pub(crate) fn fold_tests(query: &mut Query, env: &Env) {
    let (interrupt, mut bytes) = (query.interrupt.clone(), 0);
    let is_left_over = |e: &Expr| {
        use Expr::{Case, Compare, Distinct, InList, Let, Quantified};
        matches!(
            e,
            Compare(..)
                | InList { .. }
                | Quantified { .. }
                | Let { .. }
                | Case { .. }
                | Distinct { .. }
        )
    };
    query.rewrite_up(&mut |node| {
        for condition in conditions_of(node).into_iter().flatten() {
            condition.replace(&mut |part| {
                let is_constant = is_left_over(part) && part.is_constant() || is_fixed_time(part);
                (is_constant && !interrupt.is_raised())
                    .then(|| folded(part, env, &mut bytes).map(Expr::Const))?
            });
        }
    });
}

/// Whether `e` is a literal of `timestamptz` that depends only on the settings, as the plan does.
fn is_fixed_time(e: &Expr) -> bool {
    matches!(e, Expr::Cast { expr, from: SqlType::Unknown, to, .. }
        if to.ty == SqlType::TimestampTz
            && matches!(&**expr, Expr::Const(Datum::Text(text)) if !is_relative_time(text)))
}

fn conditions_of(node: &mut Node) -> Option<&mut Vec<Expr>> {
    match node {
        Node::Unary(Op::Filter(conditions), _) => Some(conditions),
        Node::Join(join) => Some(&mut join.conditions),
        _ => None,
    }
}

/// Splits conditions at their ANDs, removes constants and NOTs, and moves the common parts out of
/// each OR.
pub(super) fn simplify(query: &mut Query, _: &mut ColumnIds) {
    query.rewrite_up(&mut |node| {
        let Some(conditions) = conditions_of(node) else { return };
        *conditions = simplified(std::mem::take(conditions));
    });
}

/// Returns the simplified conjuncts of conditions.
pub(crate) fn simplified(conditions: impl IntoIterator<Item = Expr>) -> Vec<Expr> {
    let mut conjuncts = Vec::new();
    conditions.into_iter().for_each(|it| add_conjuncts(it, &mut conjuncts));
    conjuncts
}

/// Appends conditions that are all true exactly if `condition` is.
fn add_conjuncts(condition: Expr, out: &mut Vec<Expr>) {
    maybe_grow(|| match condition {
        Expr::Const(Datum::Bool(true)) => {}
        Expr::Const(_) => out.push(Expr::Const(Datum::Bool(false))),
        Expr::And(a, b) => {
            add_conjuncts(*a, out);
            add_conjuncts(*b, out);
        }
        Expr::Not(e) => add_negation(*e, out),
        Expr::IsBool { expr, value: true, negated: false } if is_test(&expr) => {
            add_conjuncts(*expr, out)
        }
        Expr::Compare(CmpOp::Eq, e, value) if *value == TRUE && is_test(&e) => {
            add_conjuncts(*e, out)
        }
        Expr::IsNull(e, negated) if matches!(&*e, Expr::Const(it) if !matches!(it, Datum::Record(_))) =>
        {
            let is_null = *e == Expr::Const(Datum::Null);
            add_conjuncts(Expr::Const(Datum::Bool(is_null != negated)), out);
        }
        Expr::Or(..) if !condition.is_volatile() => add_disjunction(&condition, out),
        Expr::Compare(op, mut a, mut b) if [&a, &b].iter().any(|it| decided(it).is_some()) => {
            for operand in [&mut a, &mut b] {
                if let Some(value) = decided(operand) {
                    **operand = value.clone();
                }
            }
            add_conjuncts(Expr::Compare(op, a, b), out);
        }
        other => match decided(&other) {
            Some(branch) => add_conjuncts(branch.clone(), out),
            None => out.push(on_dates(&other).or_else(|| as_list(&other)).unwrap_or(other)),
        },
    });
}

/// Appends conditions that are all true exactly if `condition` is false.
fn add_negation(condition: Expr, out: &mut Vec<Expr>) {
    let not = |e: &Expr| Expr::Not(Box::new(e.clone()));
    match condition {
        Expr::Not(e) => add_conjuncts(*e, out),
        Expr::Compare(op, a, b) => add_conjuncts(Expr::Compare(op.negated(), a, b), out),
        Expr::Const(value) => {
            add_conjuncts(Expr::Const(Datum::Bool(value == Datum::Bool(false))), out)
        }
        Expr::InList { expr, list, negated: true } => {
            out.push(Expr::InList { expr, list, negated: false })
        }
        Expr::Quantified { left, op, array, all } => {
            add_conjuncts(Expr::Quantified { left, op: op.negated(), array, all: !all }, out)
        }
        // An operand that may fail stays with those that guard it.
        Expr::Or(..) if !may_fail(&condition) => {
            condition.or_operands().into_iter().for_each(|it| add_conjuncts(not(it), out))
        }
        Expr::And(..) if !may_fail(&condition) => {
            let branches = Expr::any_of(condition.and_operands().into_iter().map(not));
            branches.into_iter().for_each(|it| add_conjuncts(it, out));
        }
        other => out.push(Expr::Not(Box::new(other))),
    }
}

/// Whether conjuncts include false, or equate one column with two different constants.
pub(crate) fn is_contradiction(conditions: &[Expr]) -> bool {
    let mut values = HashMap::new();
    conditions.iter().any(|condition| match condition {
        Expr::Const(value) => *value == Datum::Bool(false),
        Expr::Compare(CmpOp::Eq, a, b) => match (&**a, &**b) {
            (Expr::Column(id), Expr::Const(value)) | (Expr::Const(value), Expr::Column(id)) => {
                // Values of other types can be equal in more than one form.
                match (*values.entry(*id).or_insert(value), value) {
                    (Datum::Int(first), Datum::Int(next)) => first != next,
                    (Datum::Text(first), Datum::Text(next)) => first != next,
                    _ => false,
                }
            }
            _ => false,
        },
        _ => false,
    })
}

/// Whether an expression is a test from which a span may follow, and not just a boolean value.
pub(crate) fn is_test(e: &Expr) -> bool {
    use Expr::{And, Compare, InList, InSlot, IsNull, Not, Or, Quantified};
    match e {
        And(..) | Or(..) | Not(_) => !may_fail(e),
        _ => matches!(
            e,
            Compare(..) | InList { .. } | InSlot { .. } | Quantified { .. } | IsNull(..)
        ),
    }
}

/// Returns the operand that constants select in a COALESCE or a CASE, as in the optional filters
/// `a = coalesce(5, a)` and `CASE WHEN 5 IS NULL THEN true ELSE a = 5 END`.
fn decided(e: &Expr) -> Option<&Expr> {
    match e {
        Expr::Coalesce(list) => {
            list.first().filter(|it| matches!(it, Expr::Const(value) if !value.is_null()))
        }
        Expr::Case { branches, otherwise } => {
            for (when, then) in branches {
                match simplified([when.is_constant().then(|| when.clone())?]).as_slice() {
                    [] => return Some(then),
                    [Expr::Const(_)] => {}
                    _ => return None,
                }
            }
            Some(otherwise)
        }
        _ => None,
    }
}

/// Turns `a = ANY (ARRAY[b, c])` into an IN list, whose length the optimizer knows.
fn as_list(condition: &Expr) -> Option<Expr> {
    let Expr::Quantified { left, op: CmpOp::Eq, array, all: false } = condition else {
        return None;
    };
    let Expr::Array { elem, items } = &**array else { return None };
    let is_scalar = !matches!(elem, SqlType::Record | SqlType::Composite(_) | SqlType::Array(_));
    (is_scalar && !items.is_empty() && !items.iter().any(may_fail)).then(|| Expr::InList {
        expr: left.clone(),
        list: items.clone(),
        negated: false,
    })
}

/// Turns the comparison of a date with a constant timestamp into one of dates, which needs no cast
/// and can use the column's statistics.
fn on_dates(condition: &Expr) -> Option<Expr> {
    let Expr::Compare(op, a, b) = condition else { return None };
    let (op, date, time) =
        if let Expr::Const(_) = **a { (op.swapped(), b, a) } else { (*op, a, b) };
    let (Expr::Cast { expr, from: SqlType::Date, to, .. }, Expr::Const(Datum::Timestamp(time))) =
        (&**date, &**time)
    else {
        return None;
    };
    let (days, micros) = time.day_and_time();
    let op = match op {
        _ if to.ty != SqlType::Timestamp || time.is_infinite() => return None,
        _ if micros == 0 => op,
        CmpOp::Lt | CmpOp::LtEq => CmpOp::LtEq,
        CmpOp::Gt | CmpOp::GtEq => CmpOp::Gt,
        CmpOp::Eq | CmpOp::NotEq => return None,
    };
    let day = Datum::Date(days.try_into().ok()?);
    Some(Expr::compare(op, (**expr).clone(), Expr::Const(day)))
}

fn add_disjunction(condition: &Expr, out: &mut Vec<Expr>) {
    let mut branches: Vec<Vec<Expr>> = Vec::new();
    for operand in condition.or_operands() {
        let mut branch = Vec::new();
        add_conjuncts(operand.clone(), &mut branch);
        if !branch.contains(&Expr::Const(Datum::Bool(false))) {
            branches.push(branch);
        }
    }
    let Some((first, others)) = branches.split_first() else {
        return out.push(Expr::Const(Datum::Bool(false)));
    };
    let is_common = |e: &&Expr| {
        others.is_empty() || others.iter().all(|branch| branch.contains(e)) && !may_fail(e)
    };
    let common: Vec<Expr> = first.iter().filter(is_common).cloned().collect();
    branches.iter_mut().for_each(|branch| branch.retain(|e| !common.contains(e)));
    out.extend(common);
    // A branch without conditions is always true.
    let branches: Option<Vec<Expr>> = branches.into_iter().map(Expr::all_of).collect();
    out.extend(branches.and_then(any_of));
}

/// Combines conditions with OR, or into an IN list if all compare one expression with values.
fn any_of(branches: Vec<Expr>) -> Option<Expr> {
    fn listed(e: &Expr) -> Option<(&Expr, &[Expr])> {
        let (operand, values) = match e {
            Expr::Compare(CmpOp::Eq, a, b) if a.is_row_independent() => {
                (b, std::slice::from_ref(&**a))
            }
            Expr::Compare(CmpOp::Eq, a, b) => (a, std::slice::from_ref(&**b)),
            Expr::InList { expr, list, negated: false } => (expr, list.as_slice()),
            _ => return None,
        };
        values.iter().all(Expr::is_row_independent).then_some((operand, values))
    }
    let lists: Vec<_> = branches.iter().map(listed).collect::<Option<_>>().unwrap_or_default();
    match lists.as_slice() {
        [(operand, _), rest @ ..]
            if !rest.is_empty() && rest.iter().all(|(it, _)| it == operand) =>
        {
            let list = lists.iter().flat_map(|(_, values)| *values).cloned().collect();
            Some(Expr::InList { expr: Box::new((*operand).clone()), list, negated: false })
        }
        _ => Expr::any_of(branches),
    }
}

/// Returns a condition that follows from an OR and reads none of the `other` columns, if each
/// branch has such a part.
pub(crate) fn implied_for(condition: &Expr, is_other: &dyn Fn(ColumnId) -> bool) -> Option<Expr> {
    if !matches!(condition, Expr::Or(..)) || condition.is_volatile() {
        return None;
    }
    let own_part = |branch: &Expr| {
        let parts =
            branch.and_operands().into_iter().filter_map(|part| match reads(part, is_other) {
                true => maybe_grow(|| implied_for(part, is_other)),
                false => (!part.is_row_independent() && !may_fail(part)).then(|| part.clone()),
            });
        Expr::all_of(parts)
    };
    any_of(condition.or_operands().into_iter().map(own_part).collect::<Option<_>>()?)
}
