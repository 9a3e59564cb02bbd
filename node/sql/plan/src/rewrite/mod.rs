//! The rewrites: rules that normalize a logical plan without changing its result.
//!
//! Invariants:
//! 1. A volatile expression is neither repeated nor dropped, except a condition on the clock.
//! 2. An expression that may fail stays behind the conditions of its own query that guard it, and
//!    behind those of its inputs, unless they are the conditions of plain joins.
//! 3. Only leakproof conditions pass a security barrier.

mod conditions;
mod correlation;
mod existence;
mod hoist;
mod on_subqueries;
mod outer_joins;
mod partition_pruning;
mod partitions;
mod prune;
mod pushdown;
mod row_numbers;
mod subqueries;
mod with_queries;

pub(crate) use conditions::{
    bind_parameters, fold_tests, implied_for, is_contradiction, is_test, simplified,
};
pub(crate) use correlation::cannot_fail;
pub(crate) use partitions::expand_partitions;
pub(crate) use pushdown::Pushdown;

use crate::logical::{ColumnIds, Query};

type Rule = fn(&mut Query, &mut ColumnIds);

/// The rewrites with their names, in the order in which they run.
pub(crate) const REWRITES: &[(&str, Rule)] = &[
    ("inline WITH queries", with_queries::inline),
    ("simplify conditions", conditions::simplify),
    ("mirror right joins", outer_joins::mirror),
    ("move subqueries out of ON", on_subqueries::move_left),
    ("join EXISTS and IN", subqueries::join_existence_tests),
    ("join scalar subqueries", subqueries::join_scalars),
    ("join LATERAL subqueries", subqueries::join_laterals),
    ("join uncorrelated IN", subqueries::join_slots),
    ("hoist computed columns", hoist::hoist),
    ("make outer joins inner", outer_joins::reduce),
    ("push conditions down", pushdown::push_down),
    ("make left joins anti", existence::make_anti),
    ("limit existence tests with fixed keys", existence::limit_fixed),
    ("limit numbered rows", row_numbers::limit),
    ("drop unused columns and joins", prune::prune),
];
