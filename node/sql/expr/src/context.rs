//! The inputs of an expression other than its row: parameters, outer rows and subquery results.

use std::any::Any;
use std::borrow::Cow;
use std::sync::Arc;

use crdb_value::{
    Datum, Fields, FormatSettings, Result, Row, Semantics, SqlError, SqlState, SqlType,
};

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

/// A condition that a value has to satisfy.
pub trait Constraint: Any + std::fmt::Debug + Send + Sync {
    /// Fails unless the value satisfies it.
    fn verify(&self, ctx: &EvalCtx<'_>, value: &Datum) -> Result<()>;
    /// Whether `other` is an equal constraint.
    fn equals(&self, other: &dyn Any) -> bool;
}

impl PartialEq for dyn Constraint {
    fn eq(&self, other: &Self) -> bool {
        self.equals(other)
    }
}

impl Eq for dyn Constraint {}

/// The facts about a call that the values of its arguments do not tell.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Binding {
    pub args: Vec<SqlType>,
    pub result: SqlType,
    /// The fields of the result, if it is a record.
    pub fields: Option<Fields>,
    /// The constraints that the call enforces, if it is the check of a domain.
    pub check: Option<Arc<dyn Constraint>>,
    /// The semantics of the dialect in which the call was written.
    pub semantics: Semantics,
}

impl Binding {
    pub const NONE: Self = Self {
        args: Vec::new(),
        result: SqlType::Unknown,
        fields: None,
        check: None,
        semantics: Semantics::Cockroach,
    };

    /// Returns the type of an argument.
    pub(crate) fn arg(&self, at: usize) -> SqlType {
        self.args.get(at).copied().unwrap_or(SqlType::Unknown)
    }
}

static NO_BINDING: Binding = Binding::NONE;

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
    /// The binding of the function that is being called, if it has one.
    pub binding: &'a Binding,
}

impl<'a> EvalCtx<'a> {
    /// Creates a context without parameters, outer rows or subqueries.
    pub fn new(env: &'a Env) -> Self {
        Self { env, params: &[], outer: &[], slots: &[], bound: &[], binding: &NO_BINDING }
    }

    /// Whether the function that is being called has PostgreSQL's semantics.
    pub(crate) fn is_postgres(&self) -> bool {
        self.binding.semantics.is_postgres()
    }

    /// Whether values beyond PostgreSQL's ranges fail as they do there. Like the other limits, this
    /// depends on the session.
    pub(crate) fn has_postgres_ranges(&self) -> bool {
        self.env.format.semantics.is_postgres()
    }

    /// Returns a result, unless it is a number beyond the range of the session's dialect.
    #[inline]
    pub fn in_range(&self, value: Datum) -> Result<Datum> {
        if let (Datum::Decimal(number), true) = (&value, self.has_postgres_ranges()) {
            number.check_postgres_range()?;
        }
        Ok(value)
    }

    /// Returns `error` for a result that is out of range, or 0A000 if the session expects the
    /// result of PostgreSQL, which overflows without an error.
    pub(crate) fn overflow_error(&self, what: &str, error: SqlError) -> SqlError {
        if self.has_postgres_ranges() { SqlError::unsupported(what) } else { error }
    }

    /// Returns the session's settings under the semantics of the function that is being called.
    pub(crate) fn format(&self) -> Cow<'a, FormatSettings> {
        self.env.format.under(self.binding.semantics)
    }

    /// Fails if `bytes` exceed the limit on the values that are computed for one row.
    pub(crate) fn check_computed(&self, bytes: usize) -> Result<()> {
        let max = self.env.node.limits.computed_bytes;
        if bytes <= max {
            return Ok(());
        }
        let message = format!("the values of a list of expressions exceed {max} bytes");
        Err(SqlError::new(SqlState::PROGRAM_LIMIT, message))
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
