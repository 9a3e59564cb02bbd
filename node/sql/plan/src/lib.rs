//! Planning: from a syntax tree and a catalog version to a plan. It is synchronous, and reaches no
//! range.
//!
//! ```text
//! ast::Statement
//!    │ analyze    resolves names and types, and checks the statement
//! logical::Query  says what is computed; a column is an id that is unique in the statement
//!    │ rewrite    applies a fixed list of rules, each of which is always worth it
//! logical::Query
//!    │ optimize   chooses indexes, join orders and algorithms by their cost
//! physical::Plan  says how it is computed; a column is a position in a row
//! ```
//!
//! The rows of a query, their uniqueness and their estimated number are *logical* properties, which
//! all its plans share. Order, cost and the positions of columns are *physical*. With
//! `enable_optimizer = off` a query runs as it is written, which tests compare with the rest.

#![allow(missing_docs, reason = "only the SQL layer uses this crate; its API is `crdb-sql`")]

pub mod analyze;
pub mod interrupt;
mod logical;
pub mod named;
mod optimize;
pub mod physical;
mod rewrite;
