//! SQL values, with their ordering and their text and binary encodings.
//!
//! A [`Datum`] does not carry its exact type: an `int2` and an `int8` are both [`Datum::Int`]. The
//! type is kept separately, in column lists and typed expressions.

mod array;
mod binary;
pub mod bits;
pub mod civil;
pub mod datetime;
mod decimal;
mod finite;
mod inet;
pub mod interval;
pub mod json;
pub(crate) mod macaddr;
mod order;
mod record;
mod text;

use std::borrow::Cow;
use std::collections::{HashMap, HashSet};
use std::sync::Arc;

pub use array::{ArrayValue, Dimension};
pub use datetime::{DateOrder, SqlTimestamp};
pub use decimal::{Decimal, overflow as numeric_overflow, pow10};
pub use finite::FiniteDecimal;
use foldhash::fast::RandomState;
pub use inet::Inet;
pub use interval::Interval;
use jiff::tz::TimeZone;
pub use json::Json;
pub(crate) use text::{char_byte, format_float};
pub use text::{parse_bool, parse_escaped, parse_hex, push_hex};

use self::datetime::DateTimeContext;
use crate::enums::EnumCatalog;
use crate::error::Result;
use crate::semantics::Semantics;
use crate::types::{SqlType, TypeSpec};

/// A row of values.
pub type Row = Vec<Datum>;

/// A hash map keyed by rows. Its hasher is randomly seeded and much cheaper than the standard one,
/// which would dominate the cost of grouping.
pub type RowMap<V> = HashMap<Row, V, RandomState>;

/// A set of rows, with the hash of [`RowMap`].
pub type RowSet = HashSet<Row, RandomState>;

/// One SQL value.
#[derive(Clone, Debug, Default)]
pub enum Datum {
    /// NULL of any type.
    #[default]
    Null,
    /// `bool`.
    Bool(bool),
    /// `int2`, `int4` and `int8`.
    Int(i64),
    /// `float4` and `float8`.
    Float(f64),
    /// `numeric`.
    Decimal(Decimal),
    /// Every character string, and literals of unknown type.
    Text(Arc<str>),
    /// `bytea`.
    Bytes(Arc<[u8]>),
    /// `date`: days since 1970-01-01.
    Date(i32),
    /// `time`: microseconds since midnight.
    Time(i64),
    /// `timetz`: microseconds since the local midnight, and the offset east of UTC in seconds.
    TimeTz(i64, i32),
    /// `timestamp`: a local time.
    Timestamp(SqlTimestamp),
    /// `timestamptz`: a time in UTC.
    TimestampTz(SqlTimestamp),
    /// `interval`.
    Interval(Interval),
    /// `uuid`.
    Uuid([u8; 16]),
    /// `jsonb`.
    Json(Arc<Json>),
    /// `json`: valid JSON, as it was written.
    JsonText(Arc<str>),
    /// `inet` and `cidr`.
    Inet(Inet),
    /// `bit` and `varbit`.
    Bits(Arc<[bool]>),
    /// `oid`, `regclass` and `regtype`.
    Oid(u32),
    /// A value of an enum: the OID of its type, and its [key](crate::enums).
    Enum(u32, Arc<[u8]>),
    /// An array.
    Array(Arc<ArrayValue>),
    /// `record`, and every composite type.
    Record(Arc<Record>),
}

const _: () = assert!(size_of::<Datum>() <= 24, "every row would grow");

/// The names and types of the fields of a record.
pub type Fields = Arc<[(String, TypeSpec)]>;

/// A value of type `record` or of a composite type.
#[derive(Clone, Debug)]
pub struct Record {
    /// The OID of its composite type, or 0.
    pub composite: u32,
    /// The fields, shared by all records from one expression. A stored value has none, so read them
    /// with [`Self::fields_in`].
    pub fields: Fields,
    /// One value for each field.
    pub values: Vec<Datum>,
}

/// The session settings that affect the text form of values.
#[derive(Clone, Debug)]
pub struct FormatSettings {
    /// Zone in which `timestamptz` is shown and read.
    pub zone: TimeZone,
    /// The `extra_float_digits` setting. Below 1, floats print 15 digits (6 for `float4`) plus
    /// this.
    pub extra_float_digits: i32,
    /// The value of `'now'`, in microseconds since 1970-01-01 UTC.
    pub now_micros: i64,
    /// The field order for ambiguous dates such as `1/2/2003`.
    pub date_order: DateOrder,
    /// Whether intervals are printed in ISO 8601 form.
    pub iso_intervals: bool,
    /// Whether `bytea` is printed in the escape form instead of hex.
    pub escape_bytes: bool,
    /// The name resolver. Without one, `regclass` and `regproc` values are plain numbers.
    pub names: Option<Arc<dyn RelationNames>>,
    /// The labels of enums. Without them, no label can be read.
    pub enums: Option<Arc<dyn EnumCatalog>>,
    /// The order of a `jsonb` object's keys, and the forms that input accepts.
    pub semantics: Semantics,
    /// Converts a `jsonpath` to its canonical text. Without it, none can be read.
    pub jsonpath_input: Option<fn(&str) -> Result<String>>,
}

/// Translates between object ids and names, for the text forms of `regclass` and `regproc`.
pub trait RelationNames: std::fmt::Debug + Send + Sync {
    /// Returns the OID of a relation. `name` may be quoted and qualified as in SQL.
    fn relation_oid(&self, name: &str) -> Option<u32>;
    /// Returns the name of a relation, quoted and qualified if necessary.
    fn relation_name(&self, oid: u32) -> Option<String>;
    /// Returns the OID of a schema. `name` may be quoted as in SQL.
    fn schema_oid(&self, name: &str) -> Option<u32>;
    /// Returns the name of a schema, quoted if necessary.
    fn schema_name(&self, oid: u32) -> Option<String>;
    /// Returns the OID of the first function with a name.
    fn function_oid(&self, name: &str) -> Option<u32>;
    /// Returns the name of a function, without its schema.
    fn function_name(&self, oid: u32) -> Option<String>;
    /// Returns the OID of a user's type. `name` may be quoted and qualified, and end in `[]`.
    fn type_oid(&self, _name: &str) -> Option<u32> {
        None
    }
    /// Like [`Self::type_oid`], for a type that hides a built-in one in the search path.
    fn hiding_type_oid(&self, _name: &str) -> Option<u32> {
        None
    }
    /// Returns the name of a user's type, quoted and qualified if necessary.
    fn type_name(&self, _oid: u32) -> Option<String> {
        None
    }
    /// Returns the type that is called `integer` in the session's dialect.
    fn integer_type(&self) -> SqlType {
        SqlType::Int8
    }
    /// Returns the type that is called `json` in the session's dialect.
    fn json_type(&self) -> SqlType {
        SqlType::Jsonb
    }
    /// Returns the OID of the function with a name and these argument types.
    fn overload_oid(&self, _name: &str, _types: &[u32]) -> Option<u32> {
        None
    }
    /// Returns the OIDs of a function's argument types.
    fn argument_types(&self, _oid: u32) -> Option<Vec<u32>> {
        None
    }
}

impl Default for FormatSettings {
    fn default() -> Self {
        Self {
            zone: TimeZone::UTC,
            extra_float_digits: 1,
            now_micros: 0,
            date_order: DateOrder::default(),
            iso_intervals: false,
            escape_bytes: false,
            names: None,
            enums: None,
            semantics: Semantics::default(),
            jsonpath_input: None,
        }
    }
}

impl FormatSettings {
    /// Returns these settings with other semantics.
    pub fn under(&self, semantics: Semantics) -> Cow<'_, Self> {
        match self.semantics == semantics {
            true => Cow::Borrowed(self),
            false => Cow::Owned(Self { semantics, ..self.clone() }),
        }
    }

    /// Returns the context for parsing dates and times.
    pub fn datetime_context(&self) -> DateTimeContext {
        DateTimeContext {
            order: self.date_order,
            utc_now: self.now_micros,
            local_now: self.local_now(),
            strict: self.semantics.is_postgres(),
        }
    }

    /// The local time of `now_micros`, as microseconds since 1970-01-01.
    pub fn local_now(&self) -> i64 {
        self.now_micros
            + i64::from(datetime::offset_seconds(&self.zone, self.now_micros)) * civil::SECOND
    }
}

impl Datum {
    /// A text value.
    pub fn text(value: impl Into<Arc<str>>) -> Self {
        Self::Text(value.into())
    }

    /// A numeric value.
    #[must_use]
    pub fn decimal(value: Decimal) -> Self {
        Self::Decimal(value)
    }

    /// A JSON value.
    #[must_use]
    pub fn json(value: Json) -> Self {
        Self::Json(Arc::new(value))
    }

    /// An array of one dimension, whose first subscript is 1.
    #[must_use]
    pub fn array(elem: SqlType, items: Vec<Self>) -> Self {
        ArrayValue::new(elem, items).into()
    }

    /// Whether this is NULL.
    #[must_use]
    pub fn is_null(&self) -> bool {
        matches!(self, Self::Null)
    }

    /// Returns the boolean, or `None` for any other value.
    pub fn as_bool(&self) -> Option<bool> {
        match self {
            Self::Bool(b) => Some(*b),
            _ => None,
        }
    }

    /// Returns the string, or `None` for any other value.
    pub fn as_str(&self) -> Option<&str> {
        match self {
            Self::Text(s) => Some(s),
            _ => None,
        }
    }

    /// Whether it is, or is an array that has, a timestamp for which `test` is true.
    pub fn has_timestamp(&self, test: fn(SqlTimestamp) -> bool) -> bool {
        match self {
            Self::Timestamp(time) | Self::TimestampTz(time) => test(*time),
            Self::Array(array) => array.items.iter().any(|it| it.has_timestamp(test)),
            _ => false,
        }
    }

    /// Returns the value's size in bytes, for memory accounting.
    #[inline]
    pub fn memory(&self) -> usize {
        size_of::<Self>()
            + match self {
                Self::Text(s) | Self::JsonText(s) => s.len() + 16,
                Self::Bits(bits) => bits.len() + 16,
                Self::Bytes(b) | Self::Enum(_, b) => b.len() + 16,
                // The leading zeros of `1e-16000` take no space until it is printed.
                Self::Decimal(d) => match d.memory() {
                    0 => 0,
                    bytes => bytes.max(usize::try_from(d.scale()).unwrap_or(0)),
                },
                Self::Json(v) => v.memory(),
                Self::Record(r) => 56 + r.values.iter().map(Self::memory).sum::<usize>(),
                Self::Array(a) => 40 + a.items.iter().map(Self::memory).sum::<usize>(),
                _ => 0,
            }
    }
}
