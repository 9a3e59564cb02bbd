//! Date and time functions.

pub(super) mod arithmetic;
mod clock;
pub(super) mod construct;
mod fields;

pub use clock::FOLLOWER_READ_LAG;

use super::builtin::Builtin;

pub(super) const TABLES: [&[Builtin]; 4] =
    [clock::TABLE, arithmetic::TABLE, construct::TABLE, fields::TABLE];
