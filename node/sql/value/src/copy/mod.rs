//! Reading and writing of COPY data, in the TEXT, CSV and BINARY formats.
//!
//! Input arrives in chunks of any size. This module does not store rows (`session::copy` inserts
//! them) and does not know the wire protocol.
//!
//! ```text
//! chunks -> UTF-8 (`crdb_text`) -> records (`RecordSplitter`) -> fields -> typed values
//! chunks -> tuples (`TupleSplitter`) -> typed values
//! ```
//!
//! Invariants:
//! 1. The rows do not depend on the chunk boundaries.
//! 2. Memory is bounded: a record by a size limit, and rows by the caller that takes them.

mod binary;
mod csv;
mod force;
mod header;
mod hints;
mod lines;
mod options;
mod reader;
#[cfg(test)]
mod tests;
mod text;
mod writer;

use crate::error::{SqlError, SqlState};
pub use binary::{write_header as write_binary_header, write_trailer as write_binary_trailer};
pub use options::Format;
pub use reader::Reader;
pub use writer::{write_header, write_row};

/// A field of a record, or `None` for NULL.
type Field = Option<String>;

/// Returns the error for data that violates the COPY format (22P04).
fn bad_format(message: impl Into<String>) -> SqlError {
    SqlError::new(SqlState("22P04"), message)
}
