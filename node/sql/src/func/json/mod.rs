//! The JSONB functions.

pub(super) mod operators;
mod path;

use std::collections::BTreeMap;

use crdb_value::{Datum, Json, Result, SqlError, SqlState, SqlType as S, json};

use super::t::{BOOL, JSON, TEXT};
use super::{Arg, Builtin, length, str_at};
use crate::expr::EvalCtx;

const PATH: Arg = Arg::T(S::Array(&S::Text));

fn invalid(message: &str) -> SqlError {
    SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message)
}

/// Converts a SQL value to JSON.
pub(super) fn to_json(ctx: &EvalCtx<'_>, value: &Datum) -> Result<Json> {
    Ok(match value {
        Datum::Null => Json::Null,
        Datum::Bool(b) => Json::Bool(*b),
        Datum::Int(i) => Json::Number((*i).into()),
        Datum::Oid(i) => Json::Number(i64::from(*i).into()),
        Datum::Json(v) => v.as_ref().clone(),
        Datum::Float(_) | Datum::Decimal(_) => {
            let shown = value.to_text(S::Float8, &ctx.env.format);
            // NaN and the infinities are no JSON numbers.
            json::parse(&shown).unwrap_or(Json::String(shown))
        }
        Datum::Timestamp(_) | Datum::TimestampTz(_) => {
            Json::String(iso_8601(&value.to_text(S::Text, &ctx.env.format)))
        }
        Datum::Array(a) => {
            Json::Array(a.items.iter().map(|i| to_json(ctx, i)).collect::<Result<_>>()?)
                .checked()?
        }
        Datum::Record(record) => {
            let pairs = record.fields.iter().zip(&record.values);
            let pairs = pairs.map(|((name, _), value)| Ok((name.clone(), to_json(ctx, value)?)));
            Json::Object(pairs.collect::<Result<_>>()?).checked()?
        }
        other => Json::String(other.to_text(S::Text, &ctx.env.format)),
    })
}

/// Converts a timestamp's text to ISO 8601: a `T` before the time, and minutes in the offset.
fn iso_8601(text: &str) -> String {
    let Some((date, rest)) = text.split_once(' ') else { return text.to_owned() };
    let (time, era) = rest.split_at(rest.find(' ').unwrap_or(rest.len()));
    let whole_hours = time.split_once(['+', '-']).is_some_and(|(_, offset)| offset.len() == 2);
    format!("{date}T{time}{}{era}", if whole_hours { ":00" } else { "" })
}

/// Returns the JSON value of a datum. Overload resolution guarantees its type.
pub(super) fn value_of(datum: &Datum) -> &Json {
    if let Datum::Json(value) = datum { value } else { &Json::Null }
}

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
    Builtin::new("jsonb_build_object", &[Arg::Any], S::Jsonb, build_object).variadic().lenient(),
    Builtin::new("json_build_object", &[Arg::Any], S::Jsonb, build_object).variadic().lenient(),
    Builtin::new("jsonb_build_array", &[Arg::Any], S::Jsonb, |c, a| {
        let items = a.iter().map(|v| to_json(c, v)).collect::<Result<_>>()?;
        Ok(Datum::json(Json::Array(items).checked()?))
    })
    .variadic()
    .lenient(),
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
    path::follow(json_at(args, 0), args.get(1..)?)
}

/// Converts a JSON value to text, as `->>` does.
pub(crate) fn as_text(value: &Json) -> Datum {
    match value {
        Json::Null => Datum::Null,
        Json::String(text) => Datum::text(text.as_str()),
        other => Datum::text(other.to_string()),
    }
}
