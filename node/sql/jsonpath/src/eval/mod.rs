//! Evaluation of a path.
//!
//! Evaluation is depth first: an item passes through all remaining accessors and into the [`Sink`]
//! before the next item is produced. That order decides which error is reported, which results
//! precede a suppressed error, and the errors that an existence test never reaches.
//!
//! Errors are of three kinds:
//! 1. Structural errors, such as a missing member, select nothing in lax mode and after `.**`.
//!    Elsewhere they are of the second kind.
//! 2. Errors about an item are suppressed by `silent`, and make an enclosing predicate unknown.
//! 3. All others are always raised: a missing variable or time zone, and the limits.

mod accessor;
mod arithmetic;
mod context;
mod expr;
mod method;
mod predicate;

use crdb_value::{Json, Result};

use self::context::{Evaluator, Sink, unless_suppressed};
use crate::ast::Path;
use crate::budget::Budget;
use crate::item::Sequence;
use crate::options::Options;

/// Returns the items that a path selects, up to the first suppressed error.
pub(crate) fn query<'a>(
    path: &'a Path,
    document: &'a Json,
    options: &'a Options<'a>,
    budget: &'a Budget,
) -> Result<Sequence<'a>> {
    let mut found = Sequence::new(budget);
    let mut evaluator = Evaluator::new(path, document, options, budget)?;
    unless_suppressed(evaluator.expr(&path.expr, &mut Sink::Collect(&mut found)))?;
    Ok(found)
}

/// Returns whether a path selects any item, or `None` after a suppressed error.
pub(crate) fn exists(
    path: &Path,
    document: &Json,
    options: &Options<'_>,
    budget: &Budget,
) -> Result<Option<bool>> {
    unless_suppressed(Evaluator::new(path, document, options, budget)?.exists(&path.expr))
}
