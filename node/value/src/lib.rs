//! SQL values: their types, their text and binary forms, casts, and the errors that clients see.
//!
//! Everything here is synchronous and pure. The crate knows no table, key or transaction; what a
//! text form depends on comes in as [`FormatSettings`].
//!
//! Invariants:
//! 1. No text and no bytes make a decoder panic: what does not decode is an [`SqlError`].
//! 2. Values that compare equal hash equal, however they are spelled.

pub mod cast;
pub mod copy;
mod datum;
mod error;
pub mod names;
pub mod stack;
pub mod system_names;
mod types;

pub use datum::{
    ArrayValue, DateOrder, Datum, Decimal, Fields, FormatSettings, Interval, Json, Record,
    RelationNames, Row, RowMap, RowSet, civil, datetime, json, numeric_overflow, parse_bool, pow10,
    push_hex,
};
pub use error::{ErrorFields, ErrorReport, Result, Retry, SqlError, SqlState};
pub use types::{Category, SqlType, TypeSpec};
