//! The deferral of subqueries with side effects, such as `nextval`, which must not run in a branch
//! that is not taken.

use crdb_value::Result;

use super::raw::{Raw, Unplanned, has_effects};
use crate::logical::{Node, Source};

/// Whether an expression calls `set_config`. Guards are evaluated before their select list, so
/// those of later items would read the old value.
pub(super) fn sets_variable(e: &Raw) -> bool {
    e.any(&mut |part| matches!(part, Raw::Call(function, _) if function.0.has_effects))
}

/// Makes the uncorrelated subqueries with side effects in the conditional operands of a list run
/// at their first use, and not before the statement.
pub(super) fn defer_guarded_subqueries<'a>(
    list: impl IntoIterator<Item = &'a mut Raw>,
) -> Result<()> {
    let mut has_deferred = false;
    for e in list.into_iter().take_while(|e| !sets_variable(e)).filter(|e| has_effects(e)) {
        defer(e, false, &mut has_deferred)?;
    }
    Ok(())
}

/// Makes all uncorrelated subqueries with side effects in a list run at their first use.
pub(super) fn defer_subqueries<'a>(list: impl IntoIterator<Item = &'a mut Raw>) -> Result<()> {
    list.into_iter().filter(|e| has_effects(e)).try_for_each(|e| defer(e, true, &mut true))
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
        && matches!(sub.plan.node, Node::Source { source: Source::Shared { .. }, .. })
    {
        sub.correlated = true;
        *has_deferred = true;
    }
    Ok(())
}
