//! The statements for cursors and prepared statements.

use std::fmt::{self, Display, Formatter};

use super::list::list;
use super::{DataStatement, Expr, Ident, Query, TypeName};

/// `DECLARE name ... CURSOR ... FOR query`.
#[derive(Clone, Debug)]
pub struct Declare {
    /// The cursor's name.
    pub name: Ident,
    /// `BINARY`.
    pub binary: bool,
    /// `SCROLL`.
    pub scroll: bool,
    /// `WITH HOLD`.
    pub hold: bool,
    /// The query.
    pub query: Box<Query>,
}

/// FETCH or MOVE.
#[derive(Clone, Debug)]
pub struct Fetch {
    /// The cursor's name.
    pub cursor: Ident,
    /// The rows to fetch.
    pub direction: FetchDirection,
    /// Whether it is a MOVE, which returns no rows.
    pub moves: bool,
}

/// The rows that a FETCH selects. A negative number counts in the opposite direction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FetchDirection {
    /// The next rows, or all with `None`.
    Forward(Option<i64>),
    /// The previous rows, or all with `None`.
    Backward(Option<i64>),
    /// One row, counted from the start.
    Absolute(i64),
    /// One row, counted from the current one.
    Relative(i64),
}

/// `PREPARE name [(types)] AS statement`.
#[derive(Clone, Debug)]
pub struct Prepare {
    /// The prepared statement's name.
    pub name: Ident,
    /// The types of the first parameters.
    pub types: Vec<TypeName>,
    /// The statement.
    pub statement: DataStatement,
    /// The highest `$n` in `statement`. These are not parameters of the PREPARE itself.
    pub placeholders: u16,
}

/// `EXECUTE name [(arguments)]`.
#[derive(Clone, Debug)]
pub struct Execute {
    /// The prepared statement's name.
    pub name: Ident,
    /// The values of its parameters.
    pub arguments: Vec<Expr>,
}

impl Display for Declare {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let binary = if self.binary { " BINARY" } else { "" };
        let scroll = if self.scroll { " SCROLL" } else { "" };
        let hold = if self.hold { " WITH HOLD" } else { "" };
        write!(f, "DECLARE {}{binary}{scroll} CURSOR{hold} FOR {}", self.name, self.query)
    }
}

impl Display for Fetch {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let verb = if self.moves { "MOVE" } else { "FETCH" };
        let (direction, count) = match self.direction {
            FetchDirection::Forward(count) => ("FORWARD", count),
            FetchDirection::Backward(count) => ("BACKWARD", count),
            FetchDirection::Absolute(count) => ("ABSOLUTE", Some(count)),
            FetchDirection::Relative(count) => ("RELATIVE", Some(count)),
        };
        let count = count.map_or_else(|| "ALL".to_owned(), |count| count.to_string());
        write!(f, "{verb} {direction} {count} FROM {}", self.cursor)
    }
}

impl Display for Prepare {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        write!(f, "PREPARE {}", self.name)?;
        optional_list(f, &self.types)?;
        write!(f, " AS {}", self.statement)
    }
}

impl Display for Execute {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        write!(f, "EXECUTE {}", self.name)?;
        optional_list(f, &self.arguments)
    }
}

fn optional_list(f: &mut Formatter<'_>, items: &[impl Display]) -> fmt::Result {
    if items.is_empty() {
        return Ok(());
    }
    f.write_str(" (")?;
    list(f, items)?;
    f.write_str(")")
}
