//! The encoding of rows as keys and values.
//!
//! The key is `/Table/<id>/<index>/<key columns>/0`. The value is a version byte followed, for each
//! non-NULL column, by the delta of its id from the previous one, a type tag and a payload. A key
//! column is also stored in the value if its key encoding is lossy (`1.0` and `1.00` have the same
//! key). A column that was added with a default has that value in the rows that lack it, so its
//! NULLs are stored too.
//!
//! Invariants:
//! 1. Keys sort like the values of their columns, NULL first (last if descending), and no key of a
//!    table is a prefix of another. The one exception to the order is the reserved timestamp, which
//!    no statement can make: see [`crdb_value::SqlTimestamp::RESERVED_MICROS`].
//! 2. Encoding and decoding round-trip. A corrupt value is an error, never a panic.

mod columns;
mod decimal;
mod index;
mod key;
mod row;
mod value;

pub use columns::{ColumnDecoder, KeyField, project_value};
pub use index::{IndexEntry, encode_index_entry};
pub use key::{encode_key_datum, is_container_type, is_key_type};
pub use row::{
    RowDecoder, checked_row_key, checked_row_value, decode_row_key, encode_declared_key,
    encode_row_key, format_declared_key, format_implicit_key, format_values, has_exact_keys,
    remap_row_value,
};
pub(crate) use value::remap_datum;
pub use value::{encode_datum, is_released_value, put_datum, put_varint, take_datum, take_varint};

#[cfg(test)]
mod tests;
