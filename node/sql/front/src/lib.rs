//! The SQL parser, which turns text into a syntax tree.
//!
//! It has no catalog, and resolves no names or types.
//!
//! ```text
//! text -> lexer -> tokens, split at `;` -> recursive descent -> ast
//!              \-> fingerprint, template
//! ```
//!
//! Invariants:
//! 1. No input causes a panic or a stack overflow. Every recursion counts towards [`MAX_DEPTH`].
//! 2. A recognised but unimplemented construct becomes [`ast::Statement::Unsupported`], never a
//!    syntax error. An unrecognised construct is a syntax error, and is never dropped.
//! 3. As in PostgreSQL, one syntax error fails the whole string before any of it runs.
//! 4. No expression or query is parsed twice: lookahead decides between alternatives.
//! 5. Descriptors store SQL text, so what a release has printed keeps its meaning.

pub mod ast;
mod error;
mod fingerprint;
mod keywords;
mod lexer;
mod limits;
mod parser;
mod template;

pub use error::{ParseError, ParseErrorKind};
pub use fingerprint::fingerprint;
pub use keywords::{RESERVED, TYPE_KEYWORDS, is_keyword, is_reserved};
pub use limits::{MAX_DEPTH, MAX_TOKENS, NAME_BYTES_MAX};
pub use parser::{Grammar, Parsed, parse, parse_expression, parse_in};
pub use template::Template;
