//! The calls of blocking functions that the analyzer records, to check their order later.

use std::ops::Range;

use crate::physical::BlockingFn;

/// A call of a blocking function, with the OID of its sequence if that is a constant.
pub(super) type Call = (BlockingFn, Option<u32>);

/// A part of a statement that runs apart from the rest, as a range of its calls.
pub(super) enum SeparateCalls {
    /// A RETURNING list with subqueries that run before the statement.
    Returning(Range<usize>),
    /// A write in WITH.
    Write(Range<usize>),
}
