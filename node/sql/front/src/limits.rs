//! The limits on the size of SQL text.

/// The maximum nesting depth of expressions and queries.
pub const MAX_DEPTH: usize = 200;

/// The maximum number of tokens in a text. Each token takes a few hundred bytes until its statement
/// is planned.
pub const MAX_TOKENS: usize = 1_000_000;

/// The maximum height of a syntax tree. It exceeds the depth at which its leaves were parsed if the
/// first operand of a chain, such as `(a + b) + c`, is a chain too.
pub(crate) const HEIGHT_MAX: usize = 2 * MAX_DEPTH;

/// The maximum number of operators in one chain of AND or OR.
pub(crate) const LOGICAL_CHAIN_MAX: usize = 10_000;

/// The length to which names are truncated, as in PostgreSQL.
pub const NAME_BYTES_MAX: usize = 63;
