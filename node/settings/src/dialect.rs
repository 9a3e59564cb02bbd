//! The SQL dialects, and the table of the rules in which they differ.
//!
//! Code asks a dialect's [`DialectRules`], and never compares dialects.

use crate::value::Value;

/// The database whose behaviour SQL follows where PostgreSQL and CockroachDB differ.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum Dialect {
    /// CockroachDB.
    #[default]
    CockroachDb,
    /// PostgreSQL's types of columns and catalogs, with CockroachDB's expressions.
    PostgreSql,
}

/// The behaviour of one dialect. A released row never changes.
#[derive(Debug)]
pub struct DialectRules {
    /// Whether `INT` has 4 bytes instead of 8.
    pub has_four_byte_int: bool,
    /// Whether SERIAL draws from a sequence instead of `unique_rowid()`.
    pub has_serial_sequences: bool,
    /// Whether NULL is the largest value in ORDER BY instead of the smallest.
    pub sorts_null_last: bool,
    /// Whether an index name is unique in its schema instead of in its table.
    pub has_schema_wide_index_names: bool,
    /// Whether the catalogs and `version()` have PostgreSQL's form, and hide what it lacks.
    pub has_postgres_catalogs: bool,
    /// The session variables that have another default.
    pub defaults: &'static [(&'static str, &'static str)],
}

const COCKROACHDB: DialectRules = DialectRules {
    has_four_byte_int: false,
    has_serial_sequences: false,
    sorts_null_last: false,
    has_schema_wide_index_names: false,
    has_postgres_catalogs: false,
    defaults: &[],
};

const POSTGRESQL: DialectRules = DialectRules {
    has_four_byte_int: true,
    has_serial_sequences: true,
    sorts_null_last: true,
    has_schema_wide_index_names: true,
    has_postgres_catalogs: true,
    defaults: &[("autocommit_before_ddl", "off")],
};

impl Dialect {
    /// All dialects, in the order of their declaration.
    pub const ALL: &[Self] = &[Self::CockroachDb, Self::PostgreSql];
    /// The names of [`Self::ALL`].
    pub const NAMES: &[&str] = &["cockroachdb", "postgresql"];

    /// Returns the dialect's row of the table.
    #[must_use]
    pub fn rules(self) -> &'static DialectRules {
        match self {
            Self::CockroachDb => &COCKROACHDB,
            Self::PostgreSql => &POSTGRESQL,
        }
    }

    /// Returns the name in settings and session variables.
    #[must_use]
    pub fn name(self) -> &'static str {
        Self::NAMES.get(self as usize).copied().unwrap_or_default()
    }

    /// Returns the dialect with a name.
    #[must_use]
    pub fn named(name: &str) -> Option<Self> {
        Self::ALL.iter().copied().find(|it| it.name() == name)
    }
}

impl Value for Dialect {
    fn from_bits(bits: u64) -> Self {
        usize::try_from(bits).ok().and_then(|at| Self::ALL.get(at).copied()).unwrap_or_default()
    }
}
