//! The equality of expressions, by which one may stand for another: in an index, a GROUP BY, or a
//! list of aggregates.

use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::mem::discriminant;

use crdb_value::Datum;

use super::Expr;

/// Whether no function can tell two values apart. `1.0` and `1.00`, or a month and 30 days, are
/// only equal.
pub fn is_identical(a: &Datum, b: &Datum) -> bool {
    let all = |a: &[Datum], b: &[Datum]| {
        a.len() == b.len() && a.iter().zip(b).all(|(a, b)| is_identical(a, b))
    };
    match (a, b) {
        (Datum::Float(a), Datum::Float(b)) => a.to_bits() == b.to_bits(),
        (Datum::Interval(a), Datum::Interval(b)) => {
            (a.months, a.days, a.micros) == (b.months, b.days, b.micros)
        }
        (Datum::Decimal(a), Datum::Decimal(b)) => a == b && a.to_string() == b.to_string(),
        (Datum::Json(a), Datum::Json(b)) => a == b && a.to_string() == b.to_string(),
        (Datum::Array(a), Datum::Array(b)) => a.shape() == b.shape() && all(&a.items, &b.items),
        (Datum::Record(a), Datum::Record(b)) => all(&a.values, &b.values),
        _ => discriminant(a) == discriminant(b) && a == b,
    }
}

impl<U> Expr<U> {
    /// Returns a hash of a list of expressions, which equal lists share.
    pub fn fingerprint(list: &[Self]) -> u64 {
        let mut hasher = DefaultHasher::new();
        for e in list {
            e.any(&mut |part| {
                discriminant(part).hash(&mut hasher);
                match part {
                    Self::Const(value) => value.hash(&mut hasher),
                    Self::Column(at) | Self::Param(at) => at.hash(&mut hasher),
                    _ => {}
                }
                false
            });
        }
        hasher.finish()
    }
}

impl<U: PartialEq> PartialEq for Expr<U> {
    fn eq(&self, other: &Self) -> bool {
        // The match has no wildcard, so that a new variant or field cannot be forgotten.
        macro_rules! compare {
            ($($variant:ident { $($field:tt: $name:ident),+ })+) => {
                match self {
                    Self::Const(a) => matches!(other, Self::Const(b) if is_identical(a, b)),
                    $(Self::$variant { $($field: $name),+ } => {
                        let own = ($($name,)+);
                        matches!(other, Self::$variant { $($field: $name),+ } if own == ($($name,)+))
                    })+
                }
            };
        }
        compare! {
            Column { 0: a }
            Outer { level: a, column: b }
            Param { 0: a }
            Slot { 0: a }
            Binary { 0: a, 1: b, 2: c }
            Compare { 0: a, 1: b, 2: c }
            Call { 0: a, 1: b }
            And { 0: a, 1: b }
            Or { 0: a, 1: b }
            Not { 0: a }
            IsNull { 0: a, 1: b }
            IsBool { expr: a, value: b, negated: c }
            Distinct { left: a, right: b, negated: c }
            InList { expr: a, list: b, negated: c }
            InSlot { left: a, slot: b, op: c, all: d }
            Quantified { left: a, op: b, array: c, all: d }
            Case { branches: a, otherwise: b }
            Coalesce { 0: a }
            Cast { expr: a, from: b, to: c, explicit: d, semantics: e }
            Array { elem: a, items: b }
            Record { 0: a, 1: b }
            Subscript { 0: a, 1: b }
            Let { values: a, body: b }
            Bound { 0: a }
            Unplanned { 0: a, 1: b }
        }
    }
}
