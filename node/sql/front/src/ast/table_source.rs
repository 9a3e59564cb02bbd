//! The clauses by which a new table takes its columns from a query or from another table.

use std::fmt::{self, Display, Formatter};

use super::{Ident, ObjectName, Query};

/// The query of CREATE TABLE AS or SELECT INTO.
#[derive(Clone, Debug)]
pub struct AsQuery {
    /// The names of the leading columns. The others keep those of the query.
    pub columns: Vec<Ident>,
    /// The query.
    pub query: Box<Query>,
    /// False for `WITH NO DATA`.
    pub with_data: bool,
}

/// `LIKE table` among the elements of a CREATE TABLE.
#[derive(Clone, Debug)]
pub struct LikeClause {
    /// The table to copy from.
    pub source: ObjectName,
    /// The number of columns that are written before the clause.
    pub position: usize,
    /// The options that hold after all `INCLUDING` and `EXCLUDING`.
    pub including: Vec<LikeOption>,
}

/// A property that LIKE can copy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "each variant is the option of its name")]
pub enum LikeOption {
    Comments,
    Compression,
    Constraints,
    Defaults,
    Generated,
    Identity,
    Indexes,
    Statistics,
    Storage,
}

impl LikeOption {
    /// All options, with their keywords.
    pub(crate) const ALL: [(Self, &str); 9] = [
        (Self::Comments, "COMMENTS"),
        (Self::Compression, "COMPRESSION"),
        (Self::Constraints, "CONSTRAINTS"),
        (Self::Defaults, "DEFAULTS"),
        (Self::Generated, "GENERATED"),
        (Self::Identity, "IDENTITY"),
        (Self::Indexes, "INDEXES"),
        (Self::Statistics, "STATISTICS"),
        (Self::Storage, "STORAGE"),
    ];
}

impl LikeClause {
    /// Whether the clause copies a property.
    pub fn includes(&self, option: LikeOption) -> bool {
        self.including.contains(&option)
    }
}

impl Display for LikeClause {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        write!(f, "LIKE {}", self.source)?;
        let mut included = LikeOption::ALL.iter().filter(|(option, _)| self.includes(*option));
        included.try_for_each(|(_, keyword)| write!(f, " INCLUDING {keyword}"))
    }
}

impl Display for AsQuery {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        write!(f, "AS {}{}", self.query, if self.with_data { "" } else { " WITH NO DATA" })
    }
}
