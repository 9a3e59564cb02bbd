//! INSPECT.

use std::fmt::{self, Display, Formatter};

use super::list::list;
use super::{Expr, Ident, ObjectName};

/// `INSPECT { TABLE names | DATABASE name } [AS OF SYSTEM TIME time]`.
#[derive(Clone, Debug)]
pub struct Inspect {
    /// The tables to check.
    pub target: InspectTarget,
    /// `AS OF SYSTEM TIME`.
    pub as_of: Option<Expr>,
}

/// The tables that an INSPECT checks.
#[derive(Clone, Debug)]
pub enum InspectTarget {
    /// The named tables.
    Tables(Vec<ObjectName>),
    /// All tables of a database.
    Database(Ident),
}

impl Display for Inspect {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match &self.target {
            InspectTarget::Tables(names) => {
                f.write_str("INSPECT TABLE ")?;
                list(f, names)?;
            }
            InspectTarget::Database(name) => write!(f, "INSPECT DATABASE {name}")?,
        }
        self.as_of.iter().try_for_each(|time| write!(f, " AS OF SYSTEM TIME {time}"))
    }
}
