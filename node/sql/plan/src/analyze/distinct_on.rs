//! DISTINCT ON, and its order relative to the set-returning functions of the select list.

use crdb_sql_expr::{Expr, SortKey};
use crdb_sqlfront::ast;
use crdb_value::{Datum, Result, SqlError, SqlState};

use super::raw::{Raw, has_srf, lower};
use crate::physical::Plan;

/// Fails unless the DISTINCT ON expressions match the leading ORDER BY keys.
pub(super) fn check_distinct_on(on: &[Raw], sort: &[Raw], order_by: &[ast::OrderBy]) -> Result<()> {
    let mut left: Vec<&Raw> = on.iter().collect();
    for (key, written) in sort.iter().zip(order_by) {
        if left.is_empty() {
            break;
        }
        if !on.contains(key) {
            return Err(SqlError::new(
                SqlState::INVALID_COLUMN_REFERENCE,
                "SELECT DISTINCT ON expressions must match initial ORDER BY expressions",
            )
            .with_position(written.expr.pos().0));
        }
        left.retain(|e| *e != key);
    }
    Ok(())
}

/// Whether `list` has set-returning functions that run after DISTINCT ON. As in PostgreSQL, they do
/// if there is an ORDER BY and no key has one. `keys` and `on` are positions in `list`.
pub(super) fn expands_after_distinct(list: &[Raw], keys: &[SortKey], on: &[Expr]) -> bool {
    !keys.is_empty()
        && list.iter().any(has_srf)
        && !list.iter().enumerate().any(|(at, e)| has_srf(e) && is_key(at, keys, on))
}

fn is_key(at: usize, keys: &[SortKey], on: &[Expr]) -> bool {
    keys.iter().map(|key| &key.expr).chain(on).any(|e| *e == Expr::Column(at))
}

/// Sorts and deduplicates rows of `width` columns before `list` is evaluated. It appends a column
/// for each item, from which the keys among them are then read, so that they are evaluated once.
pub(super) fn distinct_input(
    input: Plan,
    width: usize,
    list: &mut [Raw],
    mut keys: Vec<SortKey>,
    mut on: Vec<Expr>,
) -> Result<Plan> {
    let mut exprs: Vec<Expr> = (0..width).map(Expr::Column).collect();
    for (at, item) in list.iter_mut().enumerate() {
        exprs.push(match is_key(at, &keys, &on) {
            true => lower(std::mem::replace(item, Raw::Column(width + at)))?,
            false => Expr::Const(Datum::Null),
        });
    }
    for key in keys.iter_mut().map(|key| &mut key.expr).chain(&mut on) {
        if let Expr::Column(at) = key {
            *at += width;
        }
    }
    let input = Box::new(Plan::Project { input: Box::new(input), exprs });
    Ok(Plan::Distinct { input: Box::new(Plan::Sort { input, keys }), on: Some(on) })
}
