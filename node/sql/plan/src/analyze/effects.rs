//! Planning of calls with side effects, such as `nextval` and `set_config`. They must not run for
//! rows that a LIMIT drops, nor in a branch that is not taken.

use crdb_sql_expr::Expr;
use crdb_sqlfront::ast;
use crdb_value::Result;

use super::Analyzer;
use super::raw::{Raw, Unplanned, has_srf, lower, needs_apply};
use crate::physical::{Plan, Scan, is_volatile, keep_order};

pub(super) fn has_effects(e: &Raw) -> bool {
    e.any(&mut |part| match part {
        Raw::Call(function, _) => function.0.has_effects,
        Raw::Unplanned(Unplanned::Call(_), _) => true,
        Raw::Unplanned(Unplanned::Subquery(sub), _) => sub.has_effects,
        _ => false,
    })
}

fn has_window(e: &Raw) -> bool {
    e.has(|it| matches!(it, Unplanned::Window(_)))
}

/// Whether a select list has side effects, and can be evaluated after the sort by `keys`.
pub(super) fn can_sort_first(list: &[Raw], keys: &[(&ast::OrderBy, Raw)]) -> bool {
    // A key that is also in the list would be evaluated twice.
    let is_needed_by_list =
        |key: &Raw| (is_volatile(key) || needs_apply(key)) && list.contains(key);
    !keys.is_empty()
        && list.iter().any(has_effects)
        && !list.iter().any(has_window)
        && !keys.iter().any(|(_, key)| has_srf(key) || has_window(key) || is_needed_by_list(key))
}

/// Whether an expression calls `set_config`. Guards are evaluated before their select list, so
/// those of later items would read the old value.
pub(super) fn sets_variable(e: &Raw) -> bool {
    e.any(&mut |part| matches!(part, Raw::Call(function, _) if function.0.has_effects))
}

/// Makes the uncorrelated subqueries with side effects in the conditional operands of a list run
/// at their first use, and not before the statement.
pub(super) fn defer_guarded_subqueries(list: &mut [Raw]) -> Result<()> {
    let mut has_deferred = false;
    for e in list.iter_mut().take_while(|e| !sets_variable(e)) {
        // A guard repeats its conditions, below the window and set-returning functions.
        if has_effects(e) && !is_volatile(e) && !has_srf(e) && !has_window(e) {
            defer(e, false, &mut has_deferred)?;
        }
    }
    Ok(())
}

/// Defers the subqueries that are guarded, and all after one of them, which keeps their order.
fn defer(e: &mut Raw, is_guarded: bool, has_deferred: &mut bool) -> Result<()> {
    let branches = matches!(e, Raw::Case { .. } | Raw::Coalesce(_) | Raw::And(..) | Raw::Or(..));
    let mut guards_next = is_guarded;
    e.each_child_mut(&mut |part| {
        let is_guarded = std::mem::replace(&mut guards_next, is_guarded || branches);
        crdb_value::stack::maybe_grow(|| defer(part, is_guarded, has_deferred))
    })?;
    if let Raw::Unplanned(Unplanned::Subquery(sub), _) = e
        && sub.has_effects
        && (is_guarded || *has_deferred)
        && matches!(*sub.plan, Plan::Shared { .. })
    {
        sub.correlated = true;
        *has_deferred = true;
    }
    Ok(())
}

/// Returns the scan below a WHERE that has a blocking call, if that is all of `plan`.
pub(super) fn scan_below_calls(plan: &mut Plan) -> Option<&mut Scan> {
    let Plan::Project { input, exprs } = plan else { return None };
    let Plan::Filter { input, .. } = &mut **input else { return None };
    let Plan::Apply { input, items } = &mut **input else { return None };
    let Plan::Scan(scan) = &mut **input else { return None };
    let has_same_columns = exprs.iter().cloned().eq((0..scan.needed.len()).map(Expr::Column));
    let has_call = items.iter().any(|it| it.plan().is_none());
    (has_same_columns && has_call && !scan.keeps_order).then_some(&mut **scan)
}

impl Analyzer<'_> {
    /// Sorts the input of a select list, which comes with its number of columns.
    pub(super) fn sort_input(
        &mut self,
        (plan, width): (Plan, usize),
        mut sort: Vec<(&ast::OrderBy, Raw)>,
    ) -> Result<(Plan, usize)> {
        let mut exprs: Vec<&mut Raw> = sort.iter_mut().map(|(_, e)| e).collect();
        let (mut plan, grown) = self.plan_subqueries(plan, width, &mut exprs)?;
        let keys = sort.into_iter().map(|(key, e)| Ok(self.sort_key(key, lower(e)?)));
        let keys = keys.collect::<Result<Vec<_>>>()?;
        let by_scan = if let Plan::Scan(scan) = &mut plan { scan.sort_by(&keys) } else { false };
        if by_scan || plan.order().satisfies(&keys) {
            keep_order(&mut plan);
        } else {
            plan = Plan::Sort { input: Box::new(plan), keys };
        }
        Ok((plan, width + grown))
    }
}
