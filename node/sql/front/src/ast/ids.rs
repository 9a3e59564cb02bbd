//! The ids that a command applies to.

use super::{Expr, Query};

/// Ids of queries, sessions, jobs or schedules.
#[derive(Clone, Debug)]
pub enum CancelIds {
    /// A single id.
    One(Expr),
    /// The ids in the first column of a query.
    Query(Box<Query>),
}
