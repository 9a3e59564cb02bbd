//! The lifetime of a new relation and of its rows.

use std::fmt::{self, Display, Formatter};

use super::{Ident, ObjectName};

/// The name by which a session refers to its own temporary schema.
pub const PG_TEMP: &str = "pg_temp";

/// The keyword between CREATE and the kind of relation.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Persistence {
    /// None was written.
    #[default]
    Permanent,
    /// `UNLOGGED`.
    Unlogged,
    /// `TEMPORARY`. The parser qualifies the relation's name with `pg_temp` unless it has a schema.
    Temporary,
}

impl Persistence {
    /// Returns the name under which a relation of this persistence is created.
    pub fn qualify(self, mut name: ObjectName) -> ObjectName {
        if self == Self::Temporary && name.parts.len() == 1 {
            name.parts.insert(0, Ident { pos: name.pos(), ..Ident::synthetic(PG_TEMP) });
        }
        name
    }
}

impl Display for Persistence {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Permanent => "",
            Self::Unlogged => "UNLOGGED ",
            Self::Temporary => "TEMPORARY ",
        })
    }
}

/// The `ON COMMIT` clause of a temporary table.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "each variant is the clause of its name")]
pub enum OnCommit {
    PreserveRows,
    DeleteRows,
    Drop,
}

impl Display for OnCommit {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::PreserveRows => "ON COMMIT PRESERVE ROWS",
            Self::DeleteRows => "ON COMMIT DELETE ROWS",
            Self::Drop => "ON COMMIT DROP",
        })
    }
}
