//! The functions that convert JSON objects to records, whose fields the query defines.

use std::cell::Cell;
use std::sync::Arc;

use crdb_value::cast::cast_to_spec;
use crdb_value::json::raw::{Parts, split, unquoted};
use crdb_value::{ArrayValue, Datum, Record, Result, SqlError, SqlState, SqlType as S, TypeSpec};

use super::text::{elements, members};
use crate::EvalCtx;
use crate::func::array::stacked;
use crate::func::builtin::t::{JSON, JSONB};
use crate::func::builtin::{Arg, Builtin, Function, rows};

/// Returns a record with the fields of the call's result.
pub(super) fn record(ctx: &EvalCtx<'_>, values: Vec<Datum>) -> Datum {
    Datum::Record(Arc::new(Record {
        fields: ctx.binding.fields.clone().unwrap_or_default(),
        values,
    }))
}

fn malformed(message: &str) -> SqlError {
    SqlError::new(SqlState::INVALID_TEXT, message)
}

/// Adds a value to `bytes`, the size of the call's result so far, and fails if that is too large.
/// The result can be far larger than the JSON, with many missing fields or a padded `char(n)`.
fn counted(ctx: &EvalCtx<'_>, bytes: &Cell<usize>, value: Datum) -> Result<Datum> {
    bytes.set(bytes.get() + value.memory());
    ctx.check_computed(bytes.get()).map(|()| value)
}

/// Converts a JSON text to a value of a type.
fn value(ctx: &EvalCtx<'_>, bytes: &Cell<usize>, json: &str, spec: TypeSpec) -> Result<Datum> {
    let text = match spec.ty {
        _ if json == "null" => return counted(ctx, bytes, Datum::Null),
        S::Json | S::Jsonb => json.to_owned(),
        S::Array(elem) if !json.starts_with('"') => {
            return array(ctx, bytes, json, spec.element().unwrap_or(TypeSpec::plain(*elem)));
        }
        _ => unquoted(json)?,
    };
    counted(ctx, bytes, cast_to_spec(&Datum::text(text), (S::Unknown, spec), false, &ctx.format())?)
}

/// Converts a JSON array. As in PostgreSQL, its first element tells the number of dimensions.
fn array(ctx: &EvalCtx<'_>, bytes: &Cell<usize>, json: &str, element: TypeSpec) -> Result<Datum> {
    let Parts::Array(items) = split(json)? else { return Err(malformed("expected JSON array")) };
    if !items.first().is_some_and(|it| it.starts_with('[')) {
        let items = items.into_iter().map(|it| value(ctx, bytes, it, element));
        return Ok(Datum::array(element.ty, items.collect::<Result<_>>()?));
    }
    let inner =
        items.into_iter().map(|it| array(ctx, bytes, it, element)).collect::<Result<Vec<_>>>()?;
    let inner: Vec<&ArrayValue> = inner
        .iter()
        .filter_map(|it| if let Datum::Array(it) = it { Some(&**it) } else { None })
        .collect();
    stacked(element.ty, &inner, "").map_err(|error| match error.code {
        SqlState::ARRAY_SUBSCRIPT => malformed("malformed JSON array"),
        _ => error,
    })
}

fn populate(ctx: &EvalCtx<'_>, bytes: &Cell<usize>, object: &str) -> Result<Datum> {
    let members = members(object)?;
    let field =
        |(name, spec): &(String, TypeSpec)| match members.iter().rfind(|(key, _)| key == name) {
            Some((_, json)) => value(ctx, bytes, json, *spec),
            None => counted(ctx, bytes, Datum::Null),
        };
    let fields = ctx.binding.fields.as_deref().unwrap_or_default();
    Ok(record(ctx, fields.iter().map(field).collect::<Result<_>>()?))
}

fn source(ctx: &EvalCtx<'_>, args: &[Datum]) -> String {
    args.first().map(|it| it.to_text(S::Json, &ctx.format())).unwrap_or_default()
}

fn to_record(ctx: &EvalCtx<'_>, args: &[Datum]) -> Result<Datum> {
    populate(ctx, &Cell::new(0), &source(ctx, args))
}

fn to_records(ctx: &EvalCtx<'_>, args: &[Datum]) -> Result<Datum> {
    let bytes = Cell::new(0);
    rows(
        elements(&source(ctx, args))?
            .into_iter()
            .map(|it| populate(ctx, &bytes, it))
            .collect::<Result<Vec<_>>>()?,
    )
}

const fn converter(name: &'static str, args: &'static [Arg], f: Function) -> Builtin {
    Builtin::added(name, args, S::Record, f).typed().by_semantics().stable()
}

pub(super) const TABLE: &[Builtin] = &[
    converter("json_to_record", &[JSON], to_record),
    converter("jsonb_to_record", &[JSONB], to_record),
    converter("json_to_recordset", &[JSON], to_records).set_of(&[]),
    converter("jsonb_to_recordset", &[JSONB], to_records).set_of(&[]),
];
