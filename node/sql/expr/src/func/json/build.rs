//! The functions that build JSON from SQL values.

use crdb_value::{Datum, Json, Result, SqlError, SqlState, SqlType as S, json};

use super::convert::{to_json_text, to_jsonb, to_key};
use crate::EvalCtx;
use crate::func::builtin::t::{BOOL, TEXTS};
use crate::func::builtin::{Arg, Builtin, Function, Origin, array_at, bool_at, invalid};

const RECORD: Arg = Arg::T(S::Record);

fn is_text(ctx: &EvalCtx<'_>) -> bool {
    ctx.binding.result == S::Json
}

fn json_text(text: String) -> Result<Datum> {
    Ok(Datum::JsonText(text.into()))
}

/// Converts the first argument. A second one asks for a line break after each member.
fn convert(ctx: &EvalCtx<'_>, args: &[Datum]) -> Result<Datum> {
    let (value, ty) = (args.first().unwrap_or(&Datum::Null), ctx.binding.arg(0));
    match is_text(ctx) {
        true => json_text(to_json_text(
            &ctx.format(),
            value,
            ty,
            if bool_at(args, 1) { ",\n " } else { "," },
        )),
        false => to_jsonb(&ctx.format(), value, ty).map(Datum::json),
    }
}

fn build_array(ctx: &EvalCtx<'_>, args: &[Datum]) -> Result<Datum> {
    let (format, items) = (ctx.format(), args.iter().zip(&ctx.binding.args));
    if is_text(ctx) {
        let items = Vec::from_iter(items.map(|(it, ty)| to_json_text(&format, it, *ty, ",")));
        return json_text(format!("[{}]", items.join(", ")));
    }
    let items = items.map(|(it, ty)| to_jsonb(&format, it, *ty)).collect::<Result<_>>()?;
    Json::Array(items).checked().map(Datum::json)
}

/// Builds an object from keys and values, each with its type.
fn object<'a>(
    ctx: &EvalCtx<'_>,
    members: impl Iterator<Item = [(&'a Datum, S); 2]>,
) -> Result<Datum> {
    let format = ctx.format();
    let members = members.map(|[key, value]| Ok((to_key(&format, key.0, key.1)?, value)));
    let members: Vec<(String, (&Datum, S))> = members.collect::<Result<_>>()?;
    if is_text(ctx) {
        let members = members.into_iter().map(|(key, (value, ty))| {
            format!("{} : {}", json::quoted(&key), to_json_text(&format, value, ty, ","))
        });
        return json_text(format!("{{{}}}", Vec::from_iter(members).join(", ")));
    }
    let members =
        members.into_iter().map(|(key, (value, ty))| Ok((key, to_jsonb(&format, value, ty)?)));
    Json::Object(members.collect::<Result<_>>()?).checked().map(Datum::json)
}

fn build_object(ctx: &EvalCtx<'_>, args: &[Datum]) -> Result<Datum> {
    let typed = Vec::from_iter(args.iter().zip(ctx.binding.args.iter().copied()));
    match typed.as_chunks() {
        (pairs, []) => object(ctx, pairs.iter().copied()),
        _ => Err(invalid("argument list must have even number of elements")),
    }
}

/// Builds an object from an array of keys and one of values, or from one array of both.
fn object_of_arrays(ctx: &EvalCtx<'_>, args: &[Datum]) -> Result<Datum> {
    let wrong = |message| Err(SqlError::new(SqlState::ARRAY_SUBSCRIPT, message));
    let Some(first) = array_at(args, 0) else { return Ok(Datum::Null) };
    let pairs: Vec<[&Datum; 2]> = match (array_at(args, 1), first.dimensions().as_slice()) {
        (Some(values), own @ ([] | [_])) if own.len() == values.dimensions().len() => {
            if first.items.len() != values.items.len() {
                return wrong("mismatched array dimensions");
            }
            first.items.iter().zip(&values.items).map(<[_; 2]>::from).collect()
        }
        (None, [_]) if first.items.len() % 2 == 1 => {
            return wrong("array must have even number of elements");
        }
        (None, [_, columns]) if columns.length != 2 => return wrong("array must have two columns"),
        (None, [] | [_] | [_, _]) => {
            first.items.as_chunks().0.iter().map(<[_; 2]>::each_ref).collect()
        }
        _ => return wrong("wrong number of array subscripts"),
    };
    if pairs.iter().any(|[key, _]| key.is_null()) {
        return Err(SqlError::new(
            SqlState::NULL_NOT_ALLOWED,
            "null value not allowed for object key",
        ));
    }
    object(ctx, pairs.into_iter().map(|pair| pair.map(|it| (it, S::Text))))
}

const fn released(name: &'static str, args: &'static [Arg], f: Function) -> Builtin {
    Builtin::new(name, args, S::Jsonb, f).typed().by_semantics()
}

const fn added(name: &'static str, args: &'static [Arg], ret: S, f: Function) -> Builtin {
    Builtin::added(name, args, ret, f).typed().by_semantics()
}

pub(super) const TABLE: &[Builtin] = &[
    released("to_jsonb", &[Arg::Any], convert).stable().origin(Origin::Cockroach),
    released("to_json", &[Arg::Any], convert).stable().origin(Origin::Cockroach),
    released("row_to_json", &[RECORD], convert).stable().origin(Origin::Cockroach),
    released("jsonb_build_object", &[Arg::Any], build_object).variadic().non_strict(),
    released("json_build_object", &[Arg::Any], build_object)
        .variadic()
        .non_strict()
        .origin(Origin::Cockroach),
    released("jsonb_build_array", &[Arg::Any], build_array).variadic().non_strict(),
    added("to_jsonb", &[Arg::Elem], S::Jsonb, convert).stable(),
    added("to_json", &[Arg::Elem], S::Json, convert).stable(),
    added("row_to_json", &[RECORD], S::Json, convert).stable(),
    added("row_to_json", &[RECORD, BOOL], S::Json, convert).stable(),
    added("array_to_json", &[Arg::Arr], S::Json, convert).stable(),
    added("array_to_json", &[Arg::Arr, BOOL], S::Json, convert).stable(),
    added("json_build_array", &[Arg::Any], S::Json, build_array).variadic().non_strict().stable(),
    added("json_build_object", &[Arg::Any], S::Json, build_object).variadic().non_strict().stable(),
    added("json_build_array", &[], S::Json, build_array),
    added("json_build_object", &[], S::Json, build_object),
    added("jsonb_build_array", &[], S::Jsonb, build_array),
    added("jsonb_build_object", &[], S::Jsonb, build_object),
    added("json_object", &[TEXTS], S::Json, object_of_arrays),
    added("json_object", &[TEXTS; 2], S::Json, object_of_arrays),
    added("jsonb_object", &[TEXTS], S::Jsonb, object_of_arrays),
    added("jsonb_object", &[TEXTS; 2], S::Jsonb, object_of_arrays),
];
