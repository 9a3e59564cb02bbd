//! SQL values: their types, text and binary encodings and casts, and SQL errors.
//!
//! Everything here is synchronous and pure. The crate knows nothing of tables, keys or
//! transactions. Session settings that affect text forms are passed in as [`FormatSettings`].
//!
//! Invariants:
//! 1. No input makes a decoder panic. Invalid input is an [`SqlError`].
//! 2. Values that compare equal have equal hashes, even if they are written differently.

pub mod cast;
pub mod copy;
mod datum;
pub mod enums;
mod error;
pub mod names;
pub mod stack;
pub mod system_names;
mod types;

pub use datum::{
    ArrayValue, DateOrder, Datum, Decimal, Fields, FiniteDecimal, FormatSettings, Interval, Json,
    Record, RelationNames, Row, RowMap, RowSet, civil, datetime, interval, json, numeric_overflow,
    parse_bool, pow10, push_hex,
};
pub use error::{ErrorFields, ErrorReport, Result, Retry, SqlError, SqlState};
pub use types::{Category, SqlType, TypeSpec};
