//! The equality, hash and two orders of values.
//!
//! `Ord` is the order of stored keys, which is CockroachDB's. PostgreSQL's has the same equality,
//! but NaN and a NULL element are the largest values, and `jsonb` compares shorter keys first.

use std::cmp::Ordering;
use std::hash::{Hash, Hasher};

use super::civil::SECOND;
use super::{Datum, Decimal};
use crate::semantics::Semantics;

impl Datum {
    /// Compares two values of one type in the order of `semantics`.
    #[inline]
    pub fn compare(&self, other: &Self, semantics: Semantics) -> Ordering {
        match semantics {
            Semantics::Cockroach => self.cmp(other),
            Semantics::Postgres => self.postgres_cmp(other),
        }
    }

    /// Whether this is the NaN of a float or a numeric.
    pub fn is_nan(&self) -> bool {
        matches!(self, Self::Decimal(Decimal::NaN))
            || matches!(self, Self::Float(it) if it.is_nan())
    }

    fn postgres_cmp(&self, other: &Self) -> Ordering {
        let members = |a: &[Self], b: &[Self]| {
            let mut orders = a.iter().zip(b).map(|(a, b)| a.postgres_cmp(b));
            orders.find(|it| it.is_ne()).unwrap_or_else(|| a.len().cmp(&b.len()))
        };
        match (self, other) {
            (Self::Json(a), Self::Json(b)) => a.postgres_cmp(b),
            (Self::Array(a), Self::Array(b)) => {
                members(&a.items, &b.items).then_with(|| a.cmp_shape(b))
            }
            (Self::Record(a), Self::Record(b)) => members(&a.values, &b.values),
            (a, b) => {
                (a.is_null(), a.is_nan()).cmp(&(b.is_null(), b.is_nan())).then_with(|| a.cmp(b))
            }
        }
    }

    fn rank(&self) -> u8 {
        match self {
            Self::Null => 0,
            Self::Bool(_) => 1,
            Self::Int(_) | Self::Oid(_) => 2,
            Self::Float(_) => 3,
            Self::Decimal(_) => 4,
            Self::Text(_) => 5,
            Self::Bytes(_) => 6,
            Self::Date(_) => 7,
            Self::Time(_) => 8,
            Self::Timestamp(_) => 9,
            Self::TimestampTz(_) => 10,
            Self::Interval(_) => 11,
            Self::Uuid(_) => 12,
            Self::Json(_) => 13,
            Self::Array(_) => 14,
            Self::Record(_) => 15,
            Self::Enum(..) => 16,
            Self::TimeTz(..) => 17,
            Self::JsonText(_) => 18,
            Self::Inet(_) => 19,
            Self::Bits(_) => 20,
        }
    }
}

/// Compares floats, with NaN first and both zeros equal.
fn compare_floats(a: f64, b: f64) -> Ordering {
    match (a.is_nan(), b.is_nan()) {
        (true, true) => Ordering::Equal,
        (true, false) => Ordering::Less,
        (false, true) => Ordering::Greater,
        _ => a.partial_cmp(&b).unwrap_or(Ordering::Equal),
    }
}

impl PartialEq for Datum {
    #[inline]
    fn eq(&self, other: &Self) -> bool {
        match (self, other) {
            // Fast path for the most common hash key.
            (Self::Int(a), Self::Int(b)) => a == b,
            _ => self.cmp(other) == Ordering::Equal,
        }
    }
}

impl Eq for Datum {}

impl PartialOrd for Datum {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for Datum {
    /// The order of stored keys: NULL first, NaN before numbers, text by bytes.
    fn cmp(&self, other: &Self) -> Ordering {
        match (self, other) {
            (Self::Bool(a), Self::Bool(b)) => a.cmp(b),
            (Self::Int(a), Self::Int(b)) => a.cmp(b),
            (Self::Oid(a), Self::Oid(b)) => a.cmp(b),
            (Self::Oid(a), Self::Int(b)) => i64::from(*a).cmp(b),
            (Self::Int(a), Self::Oid(b)) => a.cmp(&i64::from(*b)),
            (Self::Float(a), Self::Float(b)) => compare_floats(*a, *b),
            (Self::Decimal(a), Self::Decimal(b)) => a.cmp(b),
            (Self::Text(a), Self::Text(b)) | (Self::JsonText(a), Self::JsonText(b)) => a.cmp(b),
            (Self::TimeTz(a, a_offset), Self::TimeTz(b, b_offset)) => {
                let key = |time: i64, offset: i32| (time - i64::from(offset) * SECOND, -offset);
                key(*a, *a_offset).cmp(&key(*b, *b_offset))
            }
            (Self::Inet(a), Self::Inet(b)) => a.cmp(b),
            (Self::Bits(a), Self::Bits(b)) => a.cmp(b),
            (Self::Bytes(a), Self::Bytes(b)) | (Self::Enum(_, a), Self::Enum(_, b)) => a.cmp(b),
            (Self::Date(a), Self::Date(b)) => a.cmp(b),
            (Self::Time(a), Self::Time(b)) => a.cmp(b),
            (Self::Timestamp(a), Self::Timestamp(b))
            | (Self::TimestampTz(a), Self::TimestampTz(b)) => a.cmp(b),
            (Self::Interval(a), Self::Interval(b)) => a.cmp(b),
            (Self::Uuid(a), Self::Uuid(b)) => a.cmp(b),
            (Self::Json(a), Self::Json(b)) => a.cmp(b),
            (Self::Array(a), Self::Array(b)) => a.items.cmp(&b.items).then_with(|| a.cmp_shape(b)),
            (Self::Record(a), Self::Record(b)) => a.values.cmp(&b.values),
            (a, b) => a.rank().cmp(&b.rank()),
        }
    }
}

impl Hash for Datum {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.rank().hash(state);
        match self {
            Self::Null => {}
            Self::Bool(v) => v.hash(state),
            Self::Int(v) => v.hash(state),
            Self::Oid(v) => i64::from(*v).hash(state),
            Self::Float(v) if v.is_nan() => 0u8.hash(state),
            Self::Float(v) => (v + 0.0).to_bits().hash(state),
            Self::Decimal(d) => d.hash(state),
            Self::Text(v) | Self::JsonText(v) => v.hash(state),
            Self::TimeTz(time, offset) => (time, offset).hash(state),
            Self::Inet(v) => v.hash(state),
            Self::Bits(v) => v.hash(state),
            Self::Bytes(v) | Self::Enum(_, v) => v.hash(state),
            Self::Date(v) => v.hash(state),
            Self::Time(v) => v.hash(state),
            Self::Timestamp(v) | Self::TimestampTz(v) => v.hash(state),
            Self::Interval(v) => v.total_micros().hash(state),
            Self::Uuid(v) => v.hash(state),
            Self::Json(v) => v.hash(state),
            Self::Array(v) => v.items.hash(state),
            Self::Record(v) => v.values.hash(state),
        }
    }
}
