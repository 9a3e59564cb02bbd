//! The functions that read and edit a `jsonb`.

use crdb_value::{Datum, Json, Result, SqlError, SqlState, SqlType as S, json};

use super::convert::{as_text, json_at};
use super::operators::{self, steps};
use super::path::{self, Edit};
use super::records::record;
use crate::EvalCtx;
use crate::func::builtin::t::{BOOL, JSONB, TEXT, TEXTS};
use crate::func::builtin::{Builtin, bool_at, invalid, length, rows, str_at, text};

/// Returns a member as the result type of the call has it: as text, or else as it is.
fn member(ctx: &EvalCtx<'_>, value: &Json, as_type: S) -> Datum {
    if as_type == S::Text {
        as_text(value, ctx.binding.semantics)
    } else {
        Datum::json(value.clone())
    }
}

fn elements(ctx: &EvalCtx<'_>, args: &[Datum], as_type: S) -> Result<Datum> {
    match json_at(args, 0) {
        Json::Array(items) => rows(items.iter().map(|it| member(ctx, it, as_type))),
        _ => Err(invalid("the JSON value is not an array")),
    }
}

fn members<'a>(ctx: &EvalCtx<'_>, args: &'a [Datum]) -> Result<Vec<(&'a String, &'a Json)>> {
    match json_at(args, 0) {
        Json::Object(map) => Ok(json::members(map, ctx.binding.semantics)),
        _ => Err(invalid("the JSON value is not an object")),
    }
}

fn each(ctx: &EvalCtx<'_>, args: &[Datum], as_type: S) -> Result<Datum> {
    let row = |(key, value): (&String, &Json)| {
        record(ctx, vec![Datum::text(&**key), member(ctx, value, as_type)])
    };
    rows(members(ctx, args)?.into_iter().map(row))
}

fn extract(ctx: &EvalCtx<'_>, args: &[Datum], as_type: S) -> Result<Datum> {
    let found = path::value_at_path(json_at(args, 0), args.get(1..).unwrap_or_default());
    Ok(found.map_or(Datum::Null, |it| member(ctx, it, as_type)))
}

fn edit(args: &[Datum], edit: Edit<'_>) -> Result<Datum> {
    path::edit(json_at(args, 0), path::steps_of(args.get(1).unwrap_or(&Datum::Null))?, edit)
}

fn set(_: &EvalCtx<'_>, args: &[Datum]) -> Result<Datum> {
    edit(args, Edit::Set { value: json_at(args, 2), create: args.len() < 4 || bool_at(args, 3) })
}

fn set_lax(ctx: &EvalCtx<'_>, args: &[Datum]) -> Result<Datum> {
    let [target, path, value, create, treatment] = args else { return Ok(Datum::Null) };
    match treatment.as_str() {
        _ if [target, path, create].iter().any(|it| it.is_null()) => Ok(Datum::Null),
        Some(name) if name == "use_json_null" || !value.is_null() => set(ctx, args),
        Some("delete_key") => edit(args, Edit::Remove),
        Some("return_target") => Ok(target.clone()),
        Some("raise_exception") => {
            Err(SqlError::new(SqlState::NULL_NOT_ALLOWED, "JSON value must not be null"))
        }
        _ => Err(invalid(
            "null_value_treatment must be \"delete_key\", \"return_target\", \"use_json_null\", or \
             \"raise_exception\"",
        )),
    }
}

fn strip_nulls(value: &mut Json) {
    match value {
        Json::Array(items) => items.iter_mut().for_each(strip_nulls),
        Json::Object(map) => {
            map.retain(|_, it| *it != Json::Null);
            map.values_mut().for_each(strip_nulls);
        }
        _ => {}
    }
}

fn keys_present(args: &[Datum]) -> impl Iterator<Item = bool> {
    let keys = args.get(1).map_or(&[][..], steps).iter().filter_map(Datum::as_str);
    keys.map(|key| operators::has_key(json_at(args, 0), key))
}

const FROM_JSON: &[&str] = &["from_json", "path_elems"];
const SET_NAMES: &[&str] =
    &["jsonb_in", "path", "replacement", "create_if_missing", "null_value_treatment"];

pub(super) const TABLE: &[Builtin] = &[
    Builtin::new("jsonb_typeof", &[JSONB], S::Text, |_, a| {
        text(match json_at(a, 0) {
            Json::Null => "null",
            Json::Bool(_) => "boolean",
            Json::Number(_) => "number",
            Json::String(_) => "string",
            Json::Array(_) => "array",
            Json::Object(_) => "object",
        })
    }),
    Builtin::integer("jsonb_array_length", &[JSONB], |_, a| match json_at(a, 0) {
        Json::Array(items) => Ok(length(items.len())),
        _ => Err(invalid("cannot get array length of a non-array")),
    }),
    Builtin::new("jsonb_pretty", &[JSONB], S::Text, |c, a| {
        text(format!("{:#}", json_at(a, 0).display(c.binding.semantics)))
    })
    .by_semantics(),
    Builtin::new("jsonb_exists", &[JSONB, TEXT], S::Bool, |_, a| {
        Ok(Datum::Bool(operators::has_key(json_at(a, 0), str_at(a, 1))))
    }),
    Builtin::added("jsonb_exists_any", &[JSONB, TEXTS], S::Bool, |_, a| {
        Ok(Datum::Bool(keys_present(a).any(|it| it)))
    }),
    Builtin::added("jsonb_exists_all", &[JSONB, TEXTS], S::Bool, |_, a| {
        Ok(Datum::Bool(keys_present(a).all(|it| it)))
    }),
    Builtin::new("jsonb_set", &[JSONB, TEXTS, JSONB], S::Jsonb, set).named(SET_NAMES, &[]),
    Builtin::new("jsonb_set", &[JSONB, TEXTS, JSONB, BOOL], S::Jsonb, set).named(SET_NAMES, &[]),
    Builtin::added("jsonb_set_lax", &[JSONB, TEXTS, JSONB, BOOL, TEXT], S::Jsonb, set_lax)
        .named(SET_NAMES, &["true", "use_json_null"])
        .non_strict(),
    Builtin::added("jsonb_insert", &[JSONB, TEXTS, JSONB, BOOL], S::Jsonb, |_, a| {
        edit(a, Edit::Insert { value: json_at(a, 2), after: bool_at(a, 3) })
    })
    .named(&["jsonb_in", "path", "replacement", "insert_after"], &["false"]),
    Builtin::added("jsonb_strip_nulls", &[JSONB], S::Jsonb, |_, a| {
        let mut value = json_at(a, 0).clone();
        strip_nulls(&mut value);
        Ok(Datum::json(value))
    }),
    Builtin::new("jsonb_extract_path", &[JSONB, TEXT], S::Jsonb, |c, a| extract(c, a, S::Jsonb))
        .variadic()
        .named(FROM_JSON, &[]),
    Builtin::new("jsonb_extract_path_text", &[JSONB, TEXT], S::Text, |c, a| extract(c, a, S::Text))
        .variadic()
        .named(FROM_JSON, &[])
        .by_semantics(),
    Builtin::new("jsonb_array_elements", &[JSONB], S::Jsonb, |c, a| elements(c, a, S::Jsonb))
        .set_of(&[("value", S::Jsonb)]),
    Builtin::new("jsonb_array_elements_text", &[JSONB], S::Text, |c, a| elements(c, a, S::Text))
        .set_of(&[("value", S::Text)])
        .by_semantics(),
    Builtin::new("jsonb_object_keys", &[JSONB], S::Text, |c, a| {
        rows(members(c, a)?.into_iter().map(|(key, _)| Datum::text(&**key)))
    })
    .set_of(&[])
    .by_semantics(),
    Builtin::new("jsonb_each", &[JSONB], S::Record, |c, a| each(c, a, S::Jsonb))
        .set_of(&[("key", S::Text), ("value", S::Jsonb)])
        .typed()
        .by_semantics(),
    Builtin::new("jsonb_each_text", &[JSONB], S::Record, |c, a| each(c, a, S::Text))
        .set_of(&[("key", S::Text), ("value", S::Text)])
        .typed()
        .by_semantics(),
];
