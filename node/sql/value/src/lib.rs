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
mod semantics;
pub mod stack;
pub mod system_names;
mod types;

pub use datum::{
    ArrayValue, DateOrder, Datum, Decimal, Dimension, Fields, FiniteDecimal, FormatSettings, Inet,
    Interval, Json, Record, RelationNames, Row, RowMap, RowSet, SqlTimestamp, bits, civil,
    datetime, interval, json, numeric_overflow, parse_bool, parse_escaped, parse_hex, pow10,
    push_hex,
};
pub use error::{ErrorFields, ErrorReport, Result, Retry, SqlError, SqlState};
pub use semantics::Semantics;
pub use types::{Category, SqlType, TypeSpec};
