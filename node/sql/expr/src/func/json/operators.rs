//! The JSONB operators.

use std::slice;

use crdb_value::{Datum, Json, Result, Semantics, SqlType as S};

use super::convert::{as_text, value_of};
use super::path::{self, Edit};
use crate::func::builtin::{BinaryFn, OperatorFn, invalid};

/// Resolves the JSONB operator `name` for the operand types, if there is one.
pub(in crate::func) fn find(name: &'static str, l: S, r: S) -> Option<BinaryFn> {
    let both = matches!((l, r), (S::Jsonb, S::Jsonb | S::Unknown) | (S::Unknown, S::Jsonb));
    let key = if r.is_int() { S::Int8 } else { S::Text };
    let texts = S::Array(&S::Text);
    let (right, result, f): (S, S, OperatorFn) = match name {
        "||" if both => (S::Jsonb, S::Jsonb, |_, l, r| concat(value_of(l), value_of(r))),
        "@>" if both => (S::Jsonb, S::Bool, |_, l, r| Ok(contains(l, r))),
        "<@" if both => (S::Jsonb, S::Bool, |_, l, r| Ok(contains(r, l))),
        _ if l != S::Jsonb => return None,
        "->" => (key, S::Jsonb, |_, l, r| Ok(member(l, r).map_or(Datum::Null, to_datum))),
        "->>" => (key, S::Text, |_, l, r| text(member(l, r), Semantics::Cockroach)),
        "#>" => (texts, S::Jsonb, |_, l, r| Ok(at_path(l, r).map_or(Datum::Null, to_datum))),
        "#>>" => (texts, S::Text, |_, l, r| text(at_path(l, r), Semantics::Cockroach)),
        "?" => (S::Text, S::Bool, |_, l, r| Ok(Datum::Bool(keys_present(l, r).any(|yes| yes)))),
        "?|" => (texts, S::Bool, |_, l, r| Ok(Datum::Bool(keys_present(l, r).any(|yes| yes)))),
        "?&" => (texts, S::Bool, |_, l, r| Ok(Datum::Bool(keys_present(l, r).all(|yes| yes)))),
        "-" if matches!(r, S::Array(_)) => (texts, S::Jsonb, |_, l, r| remove(value_of(l), r)),
        "-" => (key, S::Jsonb, |_, l, r| remove(value_of(l), r)),
        "#-" => {
            (texts, S::Jsonb, |_, l, r| path::edit(value_of(l), path::steps_of(r)?, Edit::Remove))
        }
        _ => return None,
    };
    Some(BinaryFn::new(name, [S::Jsonb, right, result], f))
}

/// Returns the variant of an operator for PostgreSQL's semantics, if it has one.
pub(in crate::func) fn postgres_variant(name: &str) -> Option<OperatorFn> {
    Some(match name {
        "->>" => |_, l, r| text(member(l, r), Semantics::Postgres),
        "#>>" => |_, l, r| text(at_path(l, r), Semantics::Postgres),
        _ => return None,
    })
}

fn text(value: Option<&Json>, semantics: Semantics) -> Result<Datum> {
    Ok(value.map_or(Datum::Null, |it| as_text(it, semantics)))
}

/// Returns the elements of an array of keys, or a single key as a slice.
pub(super) fn steps(keys: &Datum) -> &[Datum] {
    if let Datum::Array(array) = keys { &array.items } else { slice::from_ref(keys) }
}

/// Returns an array's items. Many operators treat any other value as a one-element array.
fn items(value: &Json) -> &[Json] {
    if let Json::Array(items) = value { items } else { slice::from_ref(value) }
}

fn to_datum(value: &Json) -> Datum {
    Datum::json(value.clone())
}

fn member<'a>(value: &'a Datum, key: &Datum) -> Option<&'a Json> {
    match (value_of(value), key) {
        (Json::Object(map), key) => map.get(key.as_str()?),
        (other, Datum::Int(index)) => items(other).get(path::position(items(other).len(), *index)?),
        _ => None,
    }
}

fn at_path<'a>(value: &'a Datum, path: &Datum) -> Option<&'a Json> {
    path::value_at_path(value_of(value), steps(path))
}

pub(super) fn has_key(value: &Json, key: &str) -> bool {
    match value {
        Json::Object(map) => map.contains_key(key),
        other => items(other).iter().any(|item| item.as_str() == Some(key)),
    }
}

/// Returns, for each non-NULL key, whether the value contains it.
fn keys_present(value: &Datum, keys: &Datum) -> impl Iterator<Item = bool> {
    steps(keys).iter().filter_map(Datum::as_str).map(|key| has_key(value_of(value), key))
}

/// Evaluates `whole @> part`. An array contains a bare scalar only at the top level.
fn contains(whole: &Datum, part: &Datum) -> Datum {
    let (whole, part) = (value_of(whole), value_of(part));
    Datum::Bool(if part.is_scalar() {
        items(whole).contains(part)
    } else {
        contains_nested(whole, part)
    })
}

fn contains_nested(whole: &Json, part: &Json) -> bool {
    match (whole, part) {
        (Json::Object(whole), Json::Object(part)) => part
            .iter()
            .all(|(key, part)| whole.get(key).is_some_and(|whole| contains_nested(whole, part))),
        (Json::Array(whole), Json::Array(part)) => {
            part.iter().all(|part| whole.iter().any(|whole| contains_nested(whole, part)))
        }
        _ => whole == part,
    }
}

fn concat(a: &Json, b: &Json) -> Result<Datum> {
    if let (Json::Object(a), Json::Object(b)) = (a, b) {
        let mut map = a.clone();
        map.extend(b.clone());
        return Ok(Datum::json(Json::Object(map)));
    }
    Json::Array([items(a), items(b)].concat()).checked().map(Datum::json)
}

fn remove(value: &Json, keys: &Datum) -> Result<Datum> {
    let named = path::steps_of(keys)?;
    let is_named = |text: &str| named.iter().any(|key| key.as_str() == Some(text));
    let mut value = value.clone();
    match (&mut value, keys) {
        (Json::Array(items), Datum::Int(index)) => path::edit_item(items, *index, Edit::Remove),
        (Json::Array(items), _) => items.retain(|item| !item.as_str().is_some_and(is_named)),
        (Json::Object(_), Datum::Int(_)) => {
            return Err(invalid("cannot delete from object using integer index"));
        }
        (Json::Object(map), _) => map.retain(|key, _| !is_named(key)),
        _ => return Err(invalid("cannot delete from scalar")),
    }
    Ok(Datum::json(value))
}
