//! The JSONB functions.

mod convert;
pub(super) mod operators;
mod path;

use std::collections::BTreeMap;

use crdb_value::{Datum, Json, Result, SqlType as S};

pub(super) use self::convert::value_of;
pub use self::convert::{as_text, to_json};
use self::path::invalid;
use super::builtin::t::{BOOL, JSON, TEXT};
use super::builtin::{Arg, Builtin, length, str_at};
use crate::EvalCtx;

const PATH: Arg = Arg::T(S::Array(&S::Text));

fn json_at(args: &[Datum], i: usize) -> &Json {
    args.get(i).map_or(&Json::Null, value_of)
}

fn build_object(ctx: &EvalCtx<'_>, args: &[Datum]) -> Result<Datum> {
    let (pairs, rest) = args.as_chunks::<2>();
    if !rest.is_empty() {
        return Err(invalid("argument list must have even number of elements"));
    }
    let mut map = BTreeMap::new();
    for [key, value] in pairs {
        if key.is_null() {
            return Err(invalid("argument 1: key must not be null"));
        }
        if matches!(key, Datum::Array(_) | Datum::Json(_) | Datum::Record(_)) {
            return Err(invalid("key value must be scalar, not array, composite, or json"));
        }
        map.insert(key.to_text(S::Text, &ctx.env.format), to_json(ctx, value)?);
    }
    Ok(Datum::json(Json::Object(map).checked()?))
}

pub(super) const TABLE: &[Builtin] = &[
    Builtin::new("jsonb_typeof", &[JSON], S::Text, |_, a| {
        Ok(Datum::text(match json_at(a, 0) {
            Json::Null => "null",
            Json::Bool(_) => "boolean",
            Json::Number(_) => "number",
            Json::String(_) => "string",
            Json::Array(_) => "array",
            Json::Object(_) => "object",
        }))
    }),
    Builtin::new("jsonb_array_length", &[JSON], S::Int8, |_, a| match json_at(a, 0) {
        Json::Array(items) => Ok(length(items.len())),
        _ => Err(invalid("cannot get array length of a non-array")),
    }),
    Builtin::new("jsonb_pretty", &[JSON], S::Text, |_, a| {
        Ok(Datum::text(format!("{:#}", json_at(a, 0))))
    }),
    Builtin::new("to_jsonb", &[Arg::Any], S::Jsonb, convert).stable(),
    Builtin::new("to_json", &[Arg::Any], S::Jsonb, convert).stable(),
    Builtin::new("row_to_json", &[Arg::T(S::Record)], S::Jsonb, convert).stable(),
    Builtin::new("jsonb_build_object", &[Arg::Any], S::Jsonb, build_object).variadic().non_strict(),
    Builtin::new("json_build_object", &[Arg::Any], S::Jsonb, build_object).variadic().non_strict(),
    Builtin::new("jsonb_build_array", &[Arg::Any], S::Jsonb, |c, a| {
        let items = a.iter().map(|v| to_json(c, v)).collect::<Result<_>>()?;
        Ok(Datum::json(Json::Array(items).checked()?))
    })
    .variadic()
    .non_strict(),
    Builtin::new("jsonb_exists", &[JSON, TEXT], S::Bool, |_, a| {
        Ok(Datum::Bool(operators::has_key(json_at(a, 0), str_at(a, 1))))
    }),
    Builtin::new("jsonb_set", &[JSON, PATH, JSON], S::Jsonb, set),
    Builtin::new("jsonb_set", &[JSON, PATH, JSON, BOOL], S::Jsonb, set),
    Builtin::new("jsonb_extract_path", &[JSON, TEXT], S::Jsonb, |_, a| {
        Ok(extract(a).cloned().map_or(Datum::Null, Datum::json))
    })
    .variadic(),
    Builtin::new("jsonb_extract_path_text", &[JSON, TEXT], S::Text, |_, a| {
        Ok(extract(a).map_or(Datum::Null, as_text))
    })
    .variadic(),
];

fn set(_: &EvalCtx<'_>, args: &[Datum]) -> Result<Datum> {
    let steps = args.get(1).map_or(&[][..], operators::steps);
    let create = args.get(3).and_then(Datum::as_bool).unwrap_or(true);
    path::edit(json_at(args, 0), steps, path::Edit::Set { value: json_at(args, 2), create })
}

fn convert(ctx: &EvalCtx<'_>, args: &[Datum]) -> Result<Datum> {
    to_json(ctx, args.first().unwrap_or(&Datum::Null)).map(Datum::json)
}

fn extract(args: &[Datum]) -> Option<&Json> {
    path::value_at_path(json_at(args, 0), args.get(1..)?)
}
