//! Rewrite rules that cross the boundary of a subquery in FROM, which is also what a view becomes.
//!
//! A subquery is planned before the query around it is known. When a condition reaches its scans
//! and joins, they are *reopened*, and the outer query plans them again.
//!
//! Invariant: a scan that provides the order of an ORDER BY keeps its index and its direction.

use crdb_sql_expr::Expr;
use crdb_value::Result;

use super::{Join, JoinStrategy, Plan};

/// The maximum number of terms that a projection adds to a condition. Nested views could otherwise
/// double its size at each level.
const SUBSTITUTED_TERMS: usize = 64;

/// Calls `f` for the scans and joins that a condition can reach, parents first.
fn each_input(plan: &mut Plan, f: &mut dyn FnMut(&mut Plan)) {
    f(plan);
    crdb_value::stack::maybe_grow(|| match plan {
        Plan::Filter { input, .. } | Plan::Project { input, .. } | Plan::Apply { input, .. } => {
            each_input(input, f);
        }
        Plan::Join(join) => {
            each_input(&mut join.left, f);
            each_input(&mut join.right, f);
        }
        _ => {}
    });
}

/// Records that the order of a plan's rows takes the place of a sort.
pub(crate) fn keep_order(plan: &mut Plan) {
    each_input(plan, &mut |input| match input {
        Plan::Scan(scan) => scan.keeps_order = true,
        Plan::Join(join) => join.keeps_order = true,
        _ => {}
    });
}

impl Join {
    /// Prepares the join for new conditions. Returns false if it has to stay as it is.
    pub(super) fn reopen(&mut self) -> bool {
        if self.keeps_order {
            return false;
        }
        if let (JoinStrategy::Lookup, Plan::Scan(scan)) = (self.strategy, &mut self.right) {
            scan.reopen();
        }
        self.strategy = JoinStrategy::Open;
        true
    }
}

/// Rewrites a condition on the result of a projection as one on its input. Returns `None` if that
/// would repeat a volatile call or make the condition too large.
pub(super) fn below_projection(condition: &Expr, exprs: &[Expr]) -> Option<Expr> {
    let (mut columns, mut added) = (Vec::new(), 0);
    condition.columns(&mut columns);
    for column in columns {
        let mut terms = 0;
        let is_unfit = exprs.get(column)?.any(&mut |part| {
            terms += 1;
            added + terms > SUBSTITUTED_TERMS || matches!(part, Expr::Call(f, _) if f.0.volatile)
        });
        if is_unfit {
            return None;
        }
        added += terms - 1;
    }
    let mut below = condition.clone();
    let substituted = below.rewrite(&mut |part| {
        if let Expr::Column(at) = part {
            *part = exprs.get(*at).cloned().unwrap_or(Expr::Column(*at));
        }
        Ok(())
    });
    substituted.ok().map(|()| below)
}

/// Moves the projections that only pick columns of a scan above a tree of open joins, which can
/// then look rows up in the scan.
pub(super) fn hoist_projections(plan: &mut Plan) -> Result<()> {
    if let Some((positions, _)) = hoist(plan)? {
        let input = Box::new(std::mem::replace(plan, Plan::one_row()));
        *plan = Plan::Project { input, exprs: positions.into_iter().map(Expr::Column).collect() };
    }
    Ok(())
}

/// If it removes a projection, returns the new position of each column and the new width.
fn hoist(plan: &mut Plan) -> Result<Option<(Vec<usize>, usize)>> {
    match plan {
        Plan::Project { .. } => {
            let Some((positions, scan)) = picked_columns(plan) else { return Ok(None) };
            let width = scan.needed.len();
            *plan = Plan::Scan(Box::new(scan.clone()));
            Ok(Some((positions, width)))
        }
        Plan::Join(join)
            if join.strategy == JoinStrategy::Open && join.subquery_filter.is_none() =>
        {
            crdb_value::stack::maybe_grow(|| hoist_from_join(join))
        }
        _ => Ok(None),
    }
}

/// Returns the scan whose columns a plan picks, with their positions. Its order must not matter.
fn picked_columns(plan: &Plan) -> Option<(Vec<usize>, &super::Scan)> {
    match plan {
        Plan::Scan(scan) if !scan.keeps_order => Some(((0..scan.needed.len()).collect(), scan)),
        Plan::Project { input, exprs } => {
            let (below, scan) = picked_columns(input)?;
            let position =
                |e: &Expr| if let Expr::Column(at) = e { below.get(*at).copied() } else { None };
            Some((exprs.iter().map(position).collect::<Option<_>>()?, scan))
        }
        _ => None,
    }
}

fn hoist_from_join(join: &mut Join) -> Result<Option<(Vec<usize>, usize)>> {
    let (left, right) = (hoist(&mut join.left)?, hoist(&mut join.right)?);
    if left.is_none() && right.is_none() {
        return Ok(None);
    }
    let unchanged = |width: usize| ((0..width).collect(), width);
    let (left, left_width) = left.unwrap_or_else(|| unchanged(join.left_width));
    let (right, right_width) = right.unwrap_or_else(|| unchanged(join.right_width));
    for (of_left, of_right) in &mut join.keys {
        move_columns(of_left, &left)?;
        move_columns(of_right, &right)?;
    }
    let both: Vec<usize> = left.into_iter().chain(right.iter().map(|at| at + left_width)).collect();
    join.condition.iter_mut().try_for_each(|condition| move_columns(condition, &both))?;
    (join.left_width, join.right_width) = (left_width, right_width);
    Ok(Some((both, left_width + right_width)))
}

fn move_columns(e: &mut Expr, positions: &[usize]) -> Result<()> {
    e.rewrite(&mut |part| {
        if let Expr::Column(at) = part {
            *at = positions.get(*at).copied().unwrap_or(*at);
        }
        Ok(())
    })
}
