//! The collation of an expression or a column, and PostgreSQL's rules for combining two.

use crdb_sql_catalog::collation::{self, is_language};
use crdb_value::system_names::DEFAULT_COLLATION;
use crdb_value::{SqlError, SqlState};

/// A collation, by its OID, with the strength that its origin gives it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Derivation {
    /// The database's collation. Types that have no collation use it too.
    #[default]
    Default,
    /// The default, even for a `name`. With [`Self::Default`], a name has the collation "C".
    DefaultOfName,
    /// The collation "C" that a string takes from a `name`. It yields to that of a column, and only
    /// the dialects with PostgreSQL's overloads heed it.
    FromName,
    /// That of a column.
    Implicit(u32),
    /// That of a COLLATE clause.
    Explicit(u32),
    /// Two implicit ones, which is an error only where a collation is needed.
    Conflict(u32, u32),
    /// Two explicit ones, which is an error.
    Mismatch(u32, u32),
    /// None, as for a subquery's column with a conflict. Any other takes precedence.
    Missing,
    /// That of a record with a field in a language's collation, and of the fields that are taken
    /// from such a record when its definition is no longer known.
    Untracked,
}

impl Derivation {
    /// Returns the derivation of a stored column.
    pub(crate) fn of_stored(collation: Option<u32>) -> Self {
        match collation {
            None => Self::Default,
            Some(DEFAULT_COLLATION) => Self::DefaultOfName,
            Some(oid) => Self::Implicit(oid),
        }
    }

    /// Combines the collations of two operands.
    pub(crate) fn merge(self, other: Self) -> Self {
        let strength = |it: Self| match it {
            Self::Missing => 0,
            Self::Default | Self::DefaultOfName => 1,
            Self::FromName => 2,
            Self::Implicit(_) => 3,
            Self::Conflict(a, b) => 4 + u8::from(is_language(a) || is_language(b)),
            Self::Untracked => 6,
            Self::Explicit(_) => 7,
            Self::Mismatch(a, b) => 8 + u8::from(is_language(a) || is_language(b)),
        };
        match (self, other) {
            (Self::Implicit(a), Self::Implicit(b)) if a != b => Self::Conflict(a, b),
            (Self::Explicit(a), Self::Explicit(b)) if a != b => Self::Mismatch(a, b),
            _ if strength(other) > strength(self) => other,
            _ => self,
        }
    }

    /// Returns the derivation that an outer query sees for a subquery's column.
    pub(crate) fn of_output(self) -> Self {
        match self {
            Self::Explicit(DEFAULT_COLLATION) => Self::DefaultOfName,
            Self::Explicit(oid) => Self::Implicit(oid),
            Self::Conflict(..) | Self::Mismatch(..) => Self::Missing,
            other => other,
        }
    }

    /// Returns the derivation without what it says about the type `name`.
    pub(crate) fn ignoring_names(self) -> Self {
        if matches!(self, Self::DefaultOfName | Self::FromName) { Self::Default } else { self }
    }

    /// Returns the collation, if there is one and it is not the default.
    pub(crate) fn oid(self) -> Option<u32> {
        match self {
            Self::Implicit(oid) | Self::Explicit(oid) if oid != DEFAULT_COLLATION => Some(oid),
            _ => None,
        }
    }

    /// Whether the collation of a language may be involved.
    pub(crate) fn has_language(self) -> bool {
        match self {
            Self::Default | Self::DefaultOfName | Self::FromName => false,
            Self::Implicit(oid) | Self::Explicit(oid) => is_language(oid),
            Self::Conflict(a, b) | Self::Mismatch(a, b) => is_language(a) || is_language(b),
            Self::Missing | Self::Untracked => true,
        }
    }

    /// Returns the error 42P21 for a conflict or a mismatch.
    pub(crate) fn mismatch_error(self) -> Option<SqlError> {
        let (kind, oids) = match self {
            Self::Conflict(a, b) => ("implicit", [a, b]),
            Self::Mismatch(a, b) => ("explicit", [a, b]),
            _ => return None,
        };
        let [a, b] = oids.map(|it| collation::name(it).unwrap_or_default());
        let message = format!("collation mismatch between {kind} collations \"{a}\" and \"{b}\"");
        Some(SqlError::new(SqlState::COLLATION_MISMATCH, message))
    }
}
