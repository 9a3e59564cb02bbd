//! The limits on the size of SQL text.

/// The maximum nesting depth of expressions and queries.
pub const MAX_DEPTH: usize = 200;

/// The maximum number of tokens in a text. Each token takes a few hundred bytes until its statement
/// is planned.
pub const MAX_TOKENS: usize = 1_000_000;
