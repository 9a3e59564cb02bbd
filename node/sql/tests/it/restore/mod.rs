//! RESTORE, from one in-process cluster into another.
#![expect(clippy::indexing_slicing, reason = "a test that is out of bounds should fail")]

mod failures;
mod fixture;
mod histories;
mod large;
mod objects;
mod placement;
mod runbooks;
mod verification;

pub(crate) use fixture::scan;
