//! Text files as editors and spreadsheets save them: UTF-8 or UTF-16, with or without a byte order
//! mark, with LF, CRLF or CR line ends.
//!
//! COPY, the SQL shell and the commands that take a file all decode through this crate. It knows no
//! file format, and it guesses no 8-bit encoding: those cannot be told apart, so they are an error.
//!
//! ```text
//! chunks of bytes -> Decoder (UTF-8, no byte order mark) -> Lines -> validated lines
//! ```
//!
//! Invariants:
//! 1. The result does not depend on how the input is cut into chunks.
//! 2. No character is replaced or dropped except a leading byte order mark. Line ends are kept,
//!    because inside quotes they are data.
//! 3. [`Lines`] holds one line and one chunk at most, if its lines are taken after each chunk.

mod decoder;
pub mod limits;
mod lines;
#[cfg(test)]
mod tests;

pub use decoder::{Decoder, EncodingError};
pub use lines::{LineError, Lines, read_to_string, split_lines};
