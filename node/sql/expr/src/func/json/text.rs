//! The functions and operators that read a `json`. Their results keep the text of its parts.

use crdb_value::json::raw::{Parts, split, unquoted};
use crdb_value::{Datum, Result, SqlType as S, json};

use super::operators::steps;
use super::path::{index_of, position};
use super::records::record;
use crate::EvalCtx;
use crate::func::builtin::t::{INT4, JSON, TEXT, TEXTS};
use crate::func::builtin::{Builtin, invalid, length, rows, text};

pub(super) fn text_at(args: &[Datum], at: usize) -> &str {
    if let Some(Datum::JsonText(text)) = args.get(at) { text } else { "null" }
}

/// Converts a part to a `json`, or to text as `->>` does.
fn converted(part: &str, as_type: S) -> Result<Datum> {
    match (as_type, part) {
        (S::Json, _) => Ok(Datum::JsonText(part.into())),
        (_, "null") => Ok(Datum::Null),
        _ => text(unquoted(part)?),
    }
}

/// Returns the member with a key, which is the last of duplicates, or with an index. In a path, a
/// text may stand for an index.
fn member<'a>(whole: &'a str, step: &Datum, is_path: bool) -> Result<Option<&'a str>> {
    let element = |items: &[&'a str], index| items.get(position(items.len(), index?)?).copied();
    Ok(match (split(whole)?, step) {
        (Parts::Array(items), Datum::Int(index)) => element(&items, Some(*index)),
        (Parts::Array(items), Datum::Text(index)) if is_path => element(&items, index_of(index)),
        (Parts::Object(members), Datum::Text(wanted)) => {
            let mut found = None;
            for (key, value) in members {
                found = if unquoted(key)? == **wanted { Some(value) } else { found };
            }
            found
        }
        _ => None,
    })
}

fn get(args: &[Datum], as_type: S) -> Result<Datum> {
    let found = member(text_at(args, 0), args.get(1).unwrap_or(&Datum::Null), false)?;
    found.map_or(Ok(Datum::Null), |it| converted(it, as_type))
}

/// Follows the path that is the second argument, or that all further ones are.
fn extract(args: &[Datum], as_type: S) -> Result<Datum> {
    let mut here = text_at(args, 0).trim_ascii();
    for step in args.iter().skip(1).flat_map(steps) {
        let Some(next) = member(here, step, true)? else { return Ok(Datum::Null) };
        here = next;
    }
    converted(here, as_type)
}

pub(super) fn elements(whole: &str) -> Result<Vec<&str>> {
    match split(whole)? {
        Parts::Array(items) => Ok(items),
        _ => Err(invalid("the JSON value is not an array")),
    }
}

/// Returns the members of an object, with their keys decoded.
pub(super) fn members(whole: &str) -> Result<Vec<(String, &str)>> {
    match split(whole)? {
        Parts::Object(members) => {
            members.into_iter().map(|(key, value)| Ok((unquoted(key)?, value))).collect()
        }
        _ => Err(invalid("the JSON value is not an object")),
    }
}

fn element_rows(args: &[Datum], as_type: S) -> Result<Datum> {
    let items = elements(text_at(args, 0))?.into_iter().map(|it| converted(it, as_type));
    rows(items.collect::<Result<Vec<_>>>()?)
}

fn each(ctx: &EvalCtx<'_>, args: &[Datum], as_type: S) -> Result<Datum> {
    let row = |(key, value): (String, &str)| {
        Ok(record(ctx, vec![Datum::text(key), converted(value, as_type)?]))
    };
    rows(members(text_at(args, 0))?.into_iter().map(row).collect::<Result<Vec<_>>>()?)
}

fn without_nulls(whole: &str) -> Result<String> {
    let joined = |parts: Result<Vec<String>>| parts.map(|it| it.join(","));
    Ok(match split(whole)? {
        Parts::Scalar(string) if string.starts_with('"') => json::quoted(&unquoted(string)?),
        Parts::Scalar(other) => other.to_owned(),
        Parts::Array(items) => {
            format!("[{}]", joined(items.into_iter().map(without_nulls).collect())?)
        }
        Parts::Object(members) => {
            let kept = members.into_iter().filter(|(_, value)| *value != "null");
            let kept = kept.map(|(key, value)| {
                Ok(format!("{}:{}", without_nulls(key)?, without_nulls(value)?))
            });
            format!("{{{}}}", joined(kept.collect())?)
        }
    })
}

const FROM_JSON: &[&str] = &["from_json", "path_elems"];

pub(super) const TABLE: &[Builtin] = &[
    Builtin::added("json_typeof", &[JSON], S::Text, |_, a| {
        text(match text_at(a, 0).trim_ascii().bytes().next() {
            Some(b'{') => "object",
            Some(b'[') => "array",
            Some(b'"') => "string",
            Some(b't' | b'f') => "boolean",
            Some(b'n') => "null",
            _ => "number",
        })
    }),
    Builtin::added("json_array_length", &[JSON], S::Int4, |_, a| {
        Ok(length(elements(text_at(a, 0))?.len()))
    }),
    Builtin::added("json_strip_nulls", &[JSON], S::Json, |_, a| {
        Ok(Datum::JsonText(without_nulls(text_at(a, 0))?.into()))
    }),
    Builtin::added("json_extract_path", &[JSON, TEXT], S::Json, |_, a| extract(a, S::Json))
        .variadic()
        .named(FROM_JSON, &[]),
    Builtin::added("json_extract_path_text", &[JSON, TEXT], S::Text, |_, a| extract(a, S::Text))
        .variadic()
        .named(FROM_JSON, &[]),
    Builtin::added("json_array_elements", &[JSON], S::Json, |_, a| element_rows(a, S::Json))
        .set_of(&[("value", S::Json)]),
    Builtin::added("json_array_elements_text", &[JSON], S::Text, |_, a| element_rows(a, S::Text))
        .set_of(&[("value", S::Text)]),
    Builtin::added("json_object_keys", &[JSON], S::Text, |_, a| {
        rows(members(text_at(a, 0))?.into_iter().map(|(key, _)| Datum::text(key)))
    })
    .set_of(&[]),
    Builtin::added("json_each", &[JSON], S::Record, |c, a| each(c, a, S::Json))
        .set_of(&[("key", S::Text), ("value", S::Json)])
        .typed(),
    Builtin::added("json_each_text", &[JSON], S::Record, |c, a| each(c, a, S::Text))
        .set_of(&[("key", S::Text), ("value", S::Text)])
        .typed(),
];

pub(in crate::func) const OPERATORS: &[Builtin] = &[
    Builtin::added("->", &[JSON, TEXT], S::Json, |_, a| get(a, S::Json)),
    Builtin::added("->", &[JSON, INT4], S::Json, |_, a| get(a, S::Json)),
    Builtin::added("->>", &[JSON, TEXT], S::Text, |_, a| get(a, S::Text)),
    Builtin::added("->>", &[JSON, INT4], S::Text, |_, a| get(a, S::Text)),
    Builtin::added("#>", &[JSON, TEXTS], S::Json, |_, a| extract(a, S::Json)),
    Builtin::added("#>>", &[JSON, TEXTS], S::Text, |_, a| extract(a, S::Text)),
];
