//! Rewrite rules: filter pushdown, extraction of equi-join keys, and column pruning.

use crdb_sql_expr::{CmpOp, Expr};

use super::barrier::push_leakproof;
use super::subquery::below_projection;
use super::{Join, JoinKind, Plan, SetKind};

/// Pushes conditions as far down a plan as possible.
pub(crate) fn push_filter(plan: Plan, conditions: Vec<Expr>) -> Plan {
    if conditions.is_empty() {
        return plan;
    }
    crdb_value::stack::maybe_grow(|| push_into(plan, conditions))
}

fn push_into(plan: Plan, conditions: Vec<Expr>) -> Plan {
    match plan {
        Plan::Scan(mut scan) => {
            scan.add_conditions(conditions);
            Plan::Scan(scan)
        }
        Plan::Filter { input, predicate } => {
            // The inner conditions come first, because they may keep the outer ones from failing.
            let mut all = Vec::new();
            predicate.conjuncts(&mut all);
            all.extend(conditions);
            push_filter(*input, all)
        }
        Plan::Project { input, exprs } => {
            let (mut below, mut above) = (Vec::new(), Vec::new());
            for condition in conditions {
                match below_projection(&condition, &exprs).filter(|it| !is_volatile(it)) {
                    Some(condition) => below.push(condition),
                    None => above.push(condition),
                }
            }
            let input = Box::new(push_filter(*input, below));
            Plan::Project { input, exprs }.filter(Expr::all_of(above))
        }
        Plan::Sort { input, keys } if !conditions.iter().any(is_volatile) => {
            Plan::Sort { input: Box::new(push_filter(*input, conditions)), keys }
        }
        Plan::SetOp { kind: kind @ SetKind::Union, all: true, left, right } => {
            let left = Box::new(push_filter(*left, conditions.clone()));
            Plan::SetOp { kind, all: true, left, right: Box::new(push_filter(*right, conditions)) }
        }
        Plan::Barrier(mut input) => {
            let above = conditions.into_iter().filter(|it| !push_leakproof(&mut input, it));
            let above = Expr::all_of(above);
            Plan::Barrier(input).filter(above)
        }
        Plan::Join(mut join) => match join.reopen() {
            true => push_into_join(*join, conditions),
            false => Plan::Join(join).filter(Expr::all_of(conditions)),
        },
        Plan::LateralJoin(mut join) => {
            let width = join.left_width;
            let (left, above): (Vec<Expr>, Vec<Expr>) =
                conditions.into_iter().partition(|condition| {
                    !is_volatile(condition) && !referenced_sides(condition, width).1
                });
            join.left = push_filter(join.left, left);
            Plan::LateralJoin(join).filter(Expr::all_of(above))
        }
        other => other.filter(Expr::all_of(conditions)),
    }
}

/// Returns whether a condition reads the left and the right side of a join.
fn referenced_sides(condition: &Expr, left_width: usize) -> (bool, bool) {
    let mut columns = Vec::new();
    condition.columns(&mut columns);
    (columns.iter().any(|c| *c < left_width), columns.iter().any(|c| *c >= left_width))
}

/// Whether an expression calls a volatile function.
pub(crate) fn is_volatile<U>(condition: &Expr<U>) -> bool {
    condition.any(&mut |e| matches!(e, Expr::Call(f, _) if f.0.volatile))
}

fn push_into_join(mut join: Join, conditions: Vec<Expr>) -> Plan {
    let offset = isize::try_from(join.left_width).unwrap_or(isize::MAX);
    let (mut left, mut right, mut above) = (Vec::new(), Vec::new(), Vec::new());
    let mut inner = Vec::new();
    for mut condition in conditions {
        let (l, r) = referenced_sides(&condition, join.left_width);
        match (l, r, join.kind) {
            _ if is_volatile(&condition) => above.push(condition),
            (_, false, JoinKind::Inner | JoinKind::Left) => left.push(condition),
            (false, true, JoinKind::Inner | JoinKind::Right) => {
                condition.shift(-offset);
                right.push(condition);
            }
            (true, true, JoinKind::Inner) => inner.push(condition),
            _ => above.push(condition),
        }
    }
    inner.extend(join.condition.take());
    join.left = push_filter(join.left, left);
    join.right = push_filter(join.right, right);
    let join = with_condition(join, inner);
    Plan::Join(Box::new(join)).filter(Expr::all_of(above))
}

/// Adds ON conditions to a join, as equality keys, pushed-down filters or a residual condition.
pub(crate) fn with_condition(mut join: Join, conditions: Vec<Expr>) -> Join {
    let offset = isize::try_from(join.left_width).unwrap_or(isize::MAX);
    let mut rest: Vec<Expr> = join.condition.take().into_iter().collect();
    let mut parts = Vec::new();
    for condition in conditions {
        condition.conjuncts(&mut parts);
    }
    for condition in parts {
        if let Expr::Compare(CmpOp::Eq, a, b) = &condition {
            let (sa, sb) =
                (referenced_sides(a, join.left_width), referenced_sides(b, join.left_width));
            let pair = match (sa, sb) {
                ((true, false), (false, true)) => Some((a, b)),
                ((false, true), (true, false)) => Some((b, a)),
                _ => None,
            };
            if let Some((l, r)) = pair.filter(|_| !is_volatile(&condition)) {
                let (l, mut r) = (l.as_ref().clone(), r.as_ref().clone());
                r.shift(-offset);
                join.keys.push((l, r));
                continue;
            }
        }
        // A condition on one side can be pushed down unless the join keeps that side's unmatched
        // rows.
        let (l, r) = referenced_sides(&condition, join.left_width);
        match (l, r, join.kind) {
            _ if is_volatile(&condition) => rest.push(condition),
            (false, true, JoinKind::Inner | JoinKind::Left) => {
                let mut condition = condition;
                condition.shift(-offset);
                join.right = push_filter(join.right, vec![condition]);
            }
            (true, false, JoinKind::Inner | JoinKind::Right) => {
                join.left = push_filter(join.left, vec![condition]);
            }
            _ => rest.push(condition),
        }
    }
    join.condition = Expr::all_of(rest);
    join
}

/// Marks the `used` columns as needed in the scans of a FROM clause.
pub(crate) fn use_columns(plan: &mut Plan, used: &[bool]) {
    match plan {
        Plan::Scan(scan) => {
            for (needed, used) in scan.needed.iter_mut().zip(used) {
                *needed |= *used;
            }
            let mut columns = Vec::new();
            if let Some(filter) = &scan.filter {
                filter.columns(&mut columns);
            }
            for column in columns {
                if let Some(needed) = scan.needed.get_mut(column) {
                    *needed = true;
                }
            }
        }
        Plan::Filter { input, .. } | Plan::Apply { input, .. } | Plan::ProjectSet { input, .. } => {
            use_columns(input, used);
        }
        // The right side is a whole query or function, whose columns are already marked.
        Plan::LateralJoin(join) => {
            use_columns(&mut join.left, used.get(..join.left_width).unwrap_or(used));
        }
        Plan::Join(join) => {
            let (left, right) = used.split_at_checked(join.left_width).unwrap_or((used, &[]));
            use_columns(&mut join.left, left);
            use_columns(&mut join.right, right);
        }
        _ => {}
    }
}
