//! The `CASCADE` or `RESTRICT` clause, which every kind of DROP shares.

use std::fmt::{self, Display, Formatter};

/// The treatment of dependent objects in a DROP or TRUNCATE.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DropBehavior {
    /// Neither keyword was written.
    Default,
    /// `CASCADE`.
    Cascade,
    /// `RESTRICT`.
    Restrict,
}

impl Display for DropBehavior {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            DropBehavior::Default => "",
            DropBehavior::Cascade => " CASCADE",
            DropBehavior::Restrict => " RESTRICT",
        })
    }
}
