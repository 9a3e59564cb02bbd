//! The optimizer, which makes every physical choice by its estimated cost.
//!
//! ```text
//! Goal (columns, order, share of the rows) ─▶ parent ─▶ input ─▶ ... ─▶ scan
//!            Planned (plan, layout, order, cost) ◀─ parent ◀─ input ◀─────┘
//! ```
//!
//! An order in a goal is a wish. An input provides as much of it as pays, and the operator that
//! needs it sorts the rest. Column ids become positions when an operator is built, which is when
//! the layout of its input is known.
//!
//! Invariants:
//! 1. Estimates choose between plans with the same result, and never decide a result.
//! 2. The order of a subquery's ORDER BY survives the joins in which it is the first input.
//! 3. A volatile input runs once.
//! 4. A sort key that may fail is never evaluated on rows that a join or a filter removes.

mod access;
mod aggregate;
mod cardinality;
mod computed_region;
mod cost;
mod disjunctions;
mod graph;
mod join;
mod limit_fallback;
mod locks;
mod lookup_fallback;
mod operators;
mod optimizer;
mod order;
mod planned;
mod query;
mod search;
mod selectivity;
mod sets;

pub(crate) use access::plan_probe;
pub(crate) use optimizer::Settings;
pub(crate) use planned::bind_to;
pub(crate) use query::{PlannedQuery, plan_items, plan_query, too_deep_error};
