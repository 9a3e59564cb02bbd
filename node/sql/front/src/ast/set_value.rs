//! The value of a session variable in SET and in its defaults.

use std::fmt::{self, Display, Formatter};

use super::Expr;
use super::list::list;

/// The value of a SET.
#[derive(Clone, Debug)]
pub enum SetValue {
    /// `DEFAULT`.
    Default,
    /// One or more values; bare words have become string literals.
    Values(Vec<Expr>),
}

impl Display for SetValue {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self {
            SetValue::Default => f.write_str("DEFAULT"),
            SetValue::Values(values) => list(f, values),
        }
    }
}
