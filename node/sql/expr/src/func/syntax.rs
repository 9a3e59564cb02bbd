//! The functions that SQL spells as keywords or prefix operators, and that have no name to call.

use crdb_value::{Datum, SqlType};

use super::builtin::{Arg, Builtin, str_at};
use super::op;
use crate::like;

pub static LIKE: Builtin =
    Builtin::new("like", &[Arg::T(SqlType::Text); 3], SqlType::Bool, |_, a| {
        Ok(Datum::Bool(like::like(str_at(a, 0), str_at(a, 1), like::escape(str_at(a, 2))?, false)?))
    });
pub static ILIKE: Builtin =
    Builtin::new("ilike", &[Arg::T(SqlType::Text); 3], SqlType::Bool, |_, a| {
        Ok(Datum::Bool(like::like(str_at(a, 0), str_at(a, 1), like::escape(str_at(a, 2))?, true)?))
    });
pub static SIMILAR: Builtin =
    Builtin::new("similar_to", &[Arg::T(SqlType::Text); 3], SqlType::Bool, |_, a| {
        Ok(Datum::Bool(like::similar(str_at(a, 0), str_at(a, 1), like::escape(str_at(a, 2))?)?))
    });
pub static BIT_NOT: Builtin =
    Builtin::new("~", &[Arg::T(SqlType::Int8)], SqlType::Int8, |_, a| match a.first() {
        Some(Datum::Int(v)) => Ok(Datum::Int(!v)),
        _ => Ok(Datum::Null),
    });

macro_rules! negations {
    ($($name:ident, $ty:ident;)*) => {
        $(static $name: Builtin = Builtin::new("-", &[Arg::T(SqlType::$ty)], SqlType::$ty, |_, a| {
            op::negate(SqlType::$ty, a.first().unwrap_or(&Datum::Null))
        });)*

        /// Returns the unary minus of a type, if it has one.
        pub fn negation(ty: SqlType) -> Option<&'static Builtin> {
            match ty {
                $(SqlType::$ty => Some(&$name),)*
                _ => None,
            }
        }
    };
}

negations! {
    NEG_INT2, Int2;
    NEG_INT4, Int4;
    NEG_INT8, Int8;
    NEG_FLOAT4, Float4;
    NEG_FLOAT8, Float8;
    NEG_NUMERIC, Numeric;
    NEG_INTERVAL, Interval;
}
