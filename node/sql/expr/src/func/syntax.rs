//! The functions that SQL spells as keywords or prefix operators, and that have no name to call.

use crdb_value::{Datum, Json, Semantics, SqlType};

use super::builtin::{Arg, Builtin, str_at};
use super::catalog::oid_at;
use super::{op, procs};
use crate::regex::Search;
use crate::{Binding, EvalCtx, KeyOrder, like};

pub static LIKE: Builtin =
    Builtin::new("like", &[Arg::T(SqlType::Text); 3], SqlType::Bool, |_, a| {
        Ok(Datum::Bool(like::like(str_at(a, 0), str_at(a, 1), like::escape(str_at(a, 2))?, false)?))
    });
pub static ILIKE: Builtin =
    Builtin::new("ilike", &[Arg::T(SqlType::Text); 3], SqlType::Bool, |_, a| {
        Ok(Datum::Bool(like::like(str_at(a, 0), str_at(a, 1), like::escape(str_at(a, 2))?, true)?))
    });
pub static SIMILAR: Builtin =
    Builtin::new("similar_to", &[Arg::T(SqlType::Text); 3], SqlType::Bool, |c, a| {
        let (text, pattern, escape) = (str_at(a, 0), str_at(a, 1), str_at(a, 2));
        if !c.is_postgres() {
            return like::similar(text, pattern, like::escape(escape)?).map(Datum::Bool);
        }
        let pattern = crdb_regex::similar_to_escape(pattern, Some(escape))?;
        Search::new(&c.env.node.limits, Semantics::Postgres, text, (&pattern, ""))?
            .has_match()
            .map(Datum::Bool)
    })
    .by_semantics();

/// Like [`POSTGRES_ORDER`], for a part of a `jsonb`.
fn json_order_key(json: &Json) -> Datum {
    let (count, parts) = crdb_value::stack::maybe_grow(|| match json {
        Json::Array(items) => (items.len(), Vec::from_iter(items.iter().map(json_order_key))),
        Json::Object(map) => {
            let members = crdb_value::json::members(map, Semantics::Postgres);
            let pairs = members
                .into_iter()
                .flat_map(|(key, value)| [Datum::text(key.as_str()), json_order_key(value)]);
            (map.len(), pairs.collect())
        }
        scalar => (0, vec![Datum::json(scalar.clone())]),
    });
    let head = [json.rank().into(), i64::try_from(count).unwrap_or(i64::MAX)].map(Datum::Int);
    Datum::array(SqlType::Unknown, head.into_iter().chain(parts).collect())
}

/// Converts a value to one whose stored order is PostgreSQL's order of the first.
pub static POSTGRES_ORDER: Builtin =
    Builtin::new("postgres_order", &[], SqlType::Unknown, |_, a| {
        fn key(value: &Datum) -> Datum {
            let keys =
                |all: &[Datum]| Datum::array(SqlType::Unknown, all.iter().map(key).collect());
            let parts = match value {
                Datum::Array(array) => [keys(&array.items), value.clone()],
                Datum::Record(record) => [keys(&record.values), Datum::Null],
                Datum::Json(json) => {
                    let is_empty = matches!(&**json, Json::Array(items) if items.is_empty());
                    [Datum::Bool(!is_empty), json_order_key(json)]
                }
                _ => [Datum::Null, value.clone()],
            };
            let rank = Datum::Int(if value.is_null() { 2 } else { value.is_nan().into() });
            Datum::array(SqlType::Unknown, [rank].into_iter().chain(parts).collect())
        }
        Ok(a.first().map(key).unwrap_or_default())
    });

/// Applies [`POSTGRES_ORDER`] to the elements of an array.
pub static POSTGRES_ORDER_OF_ELEMENTS: Builtin =
    Builtin::new("postgres_order", &[], SqlType::Unknown, |c, a| {
        let Some(Datum::Array(array)) = a.first() else { return Ok(Datum::Null) };
        let key = |it: &Datum| {
            if it.is_null() {
                Ok(Datum::Null)
            } else {
                (POSTGRES_ORDER.f)(c, std::slice::from_ref(it))
            }
        };
        array.map(SqlType::Unknown, key).map(Datum::from)
    });

/// Compares two values as a sort key does, given whether it is descending and has NULL first.
/// Returns whether the first comes earlier, or NULL if they are peers.
pub static SORTS_BEFORE: Builtin = Builtin::new("sorts_before", &[], SqlType::Bool, |c, a| {
    let [a, b, Datum::Bool(descending), Datum::Bool(nulls_first)] = a else {
        return Ok(Datum::Null);
    };
    let order = KeyOrder {
        descending: *descending,
        nulls_first: *nulls_first,
        semantics: c.binding.semantics,
    };
    Ok(Some(order.compare(a, b))
        .filter(|it| it.is_ne())
        .map_or(Datum::Null, |it| Datum::Bool(it.is_lt())))
})
.non_strict()
.by_semantics();

/// A call whose last argument is an array of its variadic ones. The first is the function's OID.
pub static SPREAD: Builtin = Builtin::new("variadic", &[], SqlType::Unknown, |c, a| {
    let ([_, fixed @ .., Datum::Array(rest)], Some(function)) = (a, procs::by_oid(oid_at(a)))
    else {
        return Ok(Datum::Null);
    };
    let args = [fixed, &rest.items].concat();
    let types = c
        .binding
        .args
        .iter()
        .take(fixed.len())
        .copied()
        .chain(rest.items.iter().map(|_| rest.elem));
    let binding = Binding { args: types.collect(), ..c.binding.clone() };
    match function.strict && args.iter().any(Datum::is_null) {
        true => Ok(Datum::Null),
        false => (function.f)(&EvalCtx { binding: &binding, ..*c }, &args),
    }
})
.non_strict()
.typed()
.by_semantics()
.stable();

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
