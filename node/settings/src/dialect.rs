//! The SQL dialects, and the table of the rules in which they differ.
//!
//! Code asks a dialect's [`DialectRules`], and never compares dialects.

use crate::value::Value;
use crate::version::Version;

/// The database whose behaviour SQL follows where PostgreSQL and CockroachDB differ.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum Dialect {
    /// CockroachDB.
    #[default]
    CockroachDb,
    /// PostgreSQL's types of columns and catalogs, with CockroachDB's expressions.
    PostgreSql,
    /// PostgreSQL 15.
    PostgreSql15,
}

/// The behaviour of one dialect. A released row never changes.
#[derive(Debug)]
pub struct DialectRules {
    /// The first cluster version whose nodes all know the dialect.
    pub since: Version,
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
    /// Whether the catalogs have the further tables and columns of PostgreSQL 15, and EXPLAIN has
    /// its column.
    pub has_version_15_catalogs: bool,
    /// Whether generated names of indexes, constraints and sequences are cut to 63 bytes.
    pub truncates_generated_names: bool,
    /// Whether statements are parsed by PostgreSQL's precedence and forms of literals.
    pub has_postgres_grammar: bool,
    /// Whether literals, functions and operators have PostgreSQL's types and overloads.
    pub has_postgres_overloads: bool,
    /// Whether values have PostgreSQL's order and text forms.
    pub has_postgres_values: bool,
    /// Whether `json` is a type that keeps its text instead of a name of `jsonb`.
    pub has_json_type: bool,
    /// Whether row locks have PostgreSQL's four strengths, TRUNCATE locks its tables, and
    /// `pg_locks` lists advisory locks.
    pub has_postgres_locks: bool,
    /// Whether statements fail that PostgreSQL refuses although they could run, as VACUUM in a
    /// transaction, and foreign keys act only where they would there.
    pub has_postgres_restrictions: bool,
    /// The session variables that have another default.
    pub defaults: &'static [(&'static str, &'static str)],
}

const COCKROACHDB: DialectRules = DialectRules {
    since: Version::FIRST,
    has_four_byte_int: false,
    has_serial_sequences: false,
    sorts_null_last: false,
    has_schema_wide_index_names: false,
    has_postgres_catalogs: false,
    has_version_15_catalogs: false,
    truncates_generated_names: false,
    has_postgres_grammar: false,
    has_postgres_overloads: false,
    has_postgres_values: false,
    has_json_type: false,
    has_postgres_locks: false,
    has_postgres_restrictions: false,
    defaults: &[],
};

const POSTGRESQL: DialectRules = DialectRules {
    has_four_byte_int: true,
    has_serial_sequences: true,
    sorts_null_last: true,
    has_schema_wide_index_names: true,
    has_postgres_catalogs: true,
    defaults: &[("autocommit_before_ddl", "off")],
    ..COCKROACHDB
};

const POSTGRESQL_15: DialectRules = DialectRules {
    since: Version::V0_2,
    has_version_15_catalogs: true,
    truncates_generated_names: true,
    has_postgres_grammar: true,
    has_postgres_overloads: true,
    has_postgres_values: true,
    has_json_type: true,
    has_postgres_locks: true,
    has_postgres_restrictions: true,
    defaults: &[
        ("autocommit_before_ddl", "off"),
        ("default_transaction_isolation", "read committed"),
        ("max_identifier_length", "63"),
        ("server_version", "15.0"),
        ("server_version_num", "150000"),
    ],
    ..POSTGRESQL
};

impl Dialect {
    /// All dialects, in the order of their declaration.
    pub const ALL: &[Self] = &[Self::CockroachDb, Self::PostgreSql, Self::PostgreSql15];
    /// The names of [`Self::ALL`].
    pub const NAMES: &[&str] = &["cockroachdb", "postgresql", "postgresql15"];

    /// Returns the dialect's row of the table.
    #[must_use]
    pub fn rules(self) -> &'static DialectRules {
        match self {
            Self::CockroachDb => &COCKROACHDB,
            Self::PostgreSql => &POSTGRESQL,
            Self::PostgreSql15 => &POSTGRESQL_15,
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
