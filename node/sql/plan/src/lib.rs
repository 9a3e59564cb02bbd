//! Planning: from a syntax tree and a catalog version to a plan. It is synchronous, and reaches no
//! range.
//!
//! ```text
//! ast::Statement -> analyze (names, types, indexes, join order) -> physical::Prepared
//! ```

#![allow(missing_docs, reason = "only the SQL layer uses this crate; its API is `crdb-sql`")]

pub mod analyze;
pub mod named;
pub mod physical;
