//! The SQL parser, which turns text into our own syntax tree.
//!
//! It tokenises the whole string once, splits it at `;`, and dispatches on each statement's first
//! keywords. It parses SHOW, SET, BEGIN, CREATE TABLE and the other statements with
//! CockroachDB-specific syntax itself. For queries and DML it removes the CockroachDB extensions
//! from the tokens, calls `sqlparser`, and converts that library's tree. It has no catalog, and
//! resolves no names or types.
//!
//! ```text
//! text -> tokens with positions -> statements -> own parser ---------------------> ast
//!                                             \-> pre-pass -> sqlparser -> convert -/
//! ```
//!
//! Invariants:
//! 1. No input causes a panic or a stack overflow. Nesting is limited before any recursion.
//! 2. A recognised but unimplemented construct becomes [`ast::Statement::Unsupported`], never a
//!    syntax error. An unrecognised construct is a syntax error, and is never dropped.
//! 3. As in PostgreSQL, one syntax error fails the whole string before any of it runs.

pub mod ast;
mod convert;
mod error;
mod front;
mod lexical;
mod source;
mod template;

use ast::{Expr, Statement};
pub use convert::{RESERVED, is_reserved};
pub use error::{ParseError, ParseErrorKind};
pub use template::Template;

/// The maximum nesting depth of expressions and queries.
pub const MAX_DEPTH: usize = 200;

/// The maximum number of tokens in a text. Each token takes a few hundred bytes until its statement
/// is planned.
pub const MAX_TOKENS: usize = 1_000_000;

/// One statement with its source.
#[derive(Clone, Debug)]
pub struct Parsed {
    /// The statement.
    pub statement: Statement,
    /// Its source text, without the semicolon and surrounding blanks.
    pub text: String,
    /// The highest `$n` it uses, 0 for none.
    pub placeholders: u16,
}

/// Parses a whole submitted string into its statements.
pub fn parse(sql: &str) -> Result<Vec<Parsed>, ParseError> {
    front::parse(sql)
}

/// Parses one scalar expression, such as a stored default.
pub fn parse_expression(sql: &str) -> Result<Expr, ParseError> {
    front::parse_expression(sql)
}
