//! The inputs of an expression other than its row: parameters, outer rows and subquery results.

use std::sync::Arc;

use crdb_value::{Datum, Result, Row, SqlError};

use super::env::Env;
use super::slot_rows::SlotRows;

/// The result of an uncorrelated subquery, which ran before the main query.
#[derive(Clone, Debug)]
pub enum SlotValue {
    /// A single value.
    Value(Datum),
    /// The rows for IN, ANY or ALL.
    Rows(Arc<SlotRows>),
    /// An evaluation error, which is raised only if the result is read.
    Failed(SqlError),
}

/// The inputs of an expression other than its row.
pub struct EvalCtx<'a> {
    pub env: &'a Env,
    /// The values of `$1`, `$2`, ...
    pub params: &'a [Datum],
    /// The current rows of the outer queries, the nearest last.
    pub outer: &'a [Row],
    /// The results of uncorrelated subqueries.
    pub slots: &'a [SlotValue],
    /// The values of the nearest `Let`.
    pub bound: &'a [Datum],
}

impl<'a> EvalCtx<'a> {
    /// Creates a context without parameters, outer rows or subqueries.
    pub fn new(env: &'a Env) -> Self {
        Self { env, params: &[], outer: &[], slots: &[], bound: &[] }
    }

    /// Returns the rows of an uncorrelated subquery.
    pub fn slot_rows(&self, slot: usize) -> Result<&Arc<SlotRows>> {
        match self.slots.get(slot) {
            Some(SlotValue::Rows(rows)) => Ok(rows),
            Some(SlotValue::Failed(error)) => Err(error.clone()),
            _ => Err(SqlError::internal("a subquery's rows were read before it ran")),
        }
    }
}
