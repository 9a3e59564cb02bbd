//! The state of an evaluation, and the types that its steps return.

use std::collections::BTreeMap;
use std::mem;

use crdb_value::stack::maybe_grow;
use crdb_value::{Json, Result, SqlError, SqlState};

use crate::ast::{MAX_HEIGHT, Path, too_deep};
use crate::budget::Budget;
use crate::item::{Item, Sequence};
use crate::layout::Layout;
use crate::options::Options;

/// The maximum depth of the recursion. It exceeds the height of the path, because unwrapping and
/// `.**` also descend into the document.
const MAX_DEPTH: usize = 5 * MAX_HEIGHT;

/// The reason that a step ended early.
pub(super) enum Failure {
    /// An error about an item occurred while such errors are suppressed.
    Suppressed,
    Raised(SqlError),
}

impl From<SqlError> for Failure {
    fn from(error: SqlError) -> Self {
        Self::Raised(error)
    }
}

pub(super) type Outcome<T = Flow> = std::result::Result<T, Failure>;

pub(super) fn unless_suppressed<T>(outcome: Outcome<T>) -> Result<Option<T>> {
    match outcome {
        Ok(value) => Ok(Some(value)),
        Err(Failure::Suppressed) => Ok(None),
        Err(Failure::Raised(error)) => Err(error),
    }
}

/// The answer of a sink to the items that it has received.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Flow {
    Continue,
    /// The sink only needed one item, and has it.
    Found,
}

/// Calls `step` for each value, until a step fails or ends the search.
pub(super) fn for_each<T>(
    values: impl IntoIterator<Item = T>,
    mut step: impl FnMut(T) -> Outcome,
) -> Outcome {
    for value in values {
        if step(value)? == Flow::Found {
            return Ok(Flow::Found);
        }
    }
    Ok(Flow::Continue)
}

/// The receiver of the items that an expression selects.
pub(super) enum Sink<'s, 'a> {
    Collect(&'s mut Sequence<'a>),
    /// Like `Collect`, but an array is replaced by its elements.
    Unwrap(&'s mut Sequence<'a>),
    /// Stops at the first item.
    Exists,
}

/// The value from which `.keyvalue()` measures the offset of an object.
#[derive(Clone)]
pub(super) struct Base<'a> {
    pub(super) item: Item<'a>,
    /// 0 for the document, 1 for the variables, and then a serial number of the generated pairs.
    pub(super) number: i64,
}

pub(super) struct Evaluator<'a> {
    pub(super) document: &'a Json,
    pub(super) variables: Option<&'a BTreeMap<String, Json>>,
    pub(super) options: &'a Options<'a>,
    pub(super) budget: &'a Budget,
    pub(super) lax: bool,
    pub(super) ignore_structural_errors: bool,
    pub(super) suppress_errors: bool,
    /// The value of `@`.
    pub(super) current: Item<'a>,
    /// The value of `last`.
    pub(super) last_index: i64,
    pub(super) base: Base<'a>,
    pub(super) next_base_number: i64,
    /// The layout of the document and the variables, once `.keyvalue()` has needed it.
    pub(super) layout: Option<Layout>,
    depth: usize,
}

impl<'a> Evaluator<'a> {
    pub(super) fn new(
        path: &Path,
        document: &'a Json,
        options: &'a Options<'a>,
        budget: &'a Budget,
    ) -> Result<Self> {
        let variables = match options.variables {
            None => None,
            Some(Json::Object(variables)) => Some(variables),
            Some(_) => {
                let message = "\"vars\" argument is not an object";
                return Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message).with_detail(
                    "Jsonpath parameters should be encoded as key-value pairs of \"vars\" object.",
                ));
            }
        };
        Ok(Self {
            document,
            variables,
            options,
            budget,
            lax: !path.strict,
            ignore_structural_errors: !path.strict,
            suppress_errors: options.silent,
            current: document.into(),
            last_index: -1,
            base: Base { item: document.into(), number: 0 },
            next_base_number: if variables.is_some() { 2 } else { 1 },
            layout: None,
            depth: 0,
        })
    }

    /// Returns the failure for an error about an item. The error is only built if it is raised.
    pub(super) fn failure(&self, error: impl FnOnce() -> SqlError) -> Failure {
        if self.suppress_errors { Failure::Suppressed } else { Failure::Raised(error()) }
    }

    pub(super) fn fail<T>(&self, state: SqlState, message: impl ToString) -> Outcome<T> {
        Err(self.failure(|| SqlError::new(state, message.to_string())))
    }

    pub(super) fn structural_error(&self, state: SqlState, message: impl ToString) -> Outcome {
        if self.ignore_structural_errors { Ok(Flow::Continue) } else { self.fail(state, message) }
    }

    /// Runs one step of the recursion.
    pub(super) fn step<T>(&mut self, work: impl FnOnce(&mut Self) -> Outcome<T>) -> Outcome<T> {
        self.budget.spend(1)?;
        if self.depth == MAX_DEPTH {
            return Err(too_deep().into());
        }
        self.depth += 1;
        let outcome = maybe_grow(|| work(self));
        self.depth -= 1;
        outcome
    }

    /// Runs `work` with `value` in a field, and then restores the field.
    pub(super) fn with<V, T>(
        &mut self,
        field: fn(&mut Self) -> &mut V,
        value: V,
        work: impl FnOnce(&mut Self) -> T,
    ) -> T {
        let outer = mem::replace(field(self), value);
        let result = work(self);
        *field(self) = outer;
        result
    }
}
