//! The functions that convert JSON objects to records, whose fields the query or a composite type
//! defines.

use std::cell::Cell;
use std::sync::Arc;

use crdb_value::cast::cast_to_spec;
use crdb_value::json::quoted;
use crdb_value::json::raw::{Parts, check_escapes, split, unquoted};
use crdb_value::{
    ArrayValue, Datum, Fields, Record, Result, SqlError, SqlState, SqlType as S, TypeSpec,
};

use super::text::{elements, members};
use crate::EvalCtx;
use crate::func::array::stacked;
use crate::func::builtin::t::{JSON, JSONB};
use crate::func::builtin::{Arg, Builtin, Function, rows};

/// Returns a record with the fields of the call's result.
pub(super) fn record(ctx: &EvalCtx<'_>, values: Vec<Datum>) -> Datum {
    Record { composite: 0, fields: ctx.binding.fields.clone().unwrap_or_default(), values }.into()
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
        // PostgreSQL decodes a string and encodes it again.
        S::Json if json.starts_with('"') => quoted(&unquoted(json)?),
        S::Json | S::Jsonb => json.to_owned(),
        S::Array(elem) if !json.starts_with('"') => {
            return array(ctx, bytes, json, spec.element().unwrap_or(TypeSpec::plain(*elem)));
        }
        S::Composite(_) if !json.starts_with('"') => {
            let fields = ctx.env.format.composite_fields(spec.ty)?;
            return populate(ctx, bytes, json, (spec.ty, &fields, &Datum::Null));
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

/// Converts an object to a row with a type and fields. The members that the object lacks come from
/// the row `base`.
fn populate(
    ctx: &EvalCtx<'_>,
    bytes: &Cell<usize>,
    object: &str,
    (ty, fields, base): (S, &Fields, &Datum),
) -> Result<Datum> {
    let (members, mut values) = (members(object)?, Vec::with_capacity(fields.len()));
    for (at, (name, spec)) in fields.iter().enumerate() {
        let old = if let Datum::Record(base) = base { base.values.get(at) } else { None };
        let json = members.iter().rfind(|(key, _)| key == name).map(|(_, json)| json);
        values.push(match (json, old) {
            (Some(json), Some(old @ Datum::Record(record))) if json.starts_with('{') => {
                populate(ctx, bytes, json, (spec.ty, &record.fields_in(&ctx.env.format), old))?
            }
            (Some(json), _) => value(ctx, bytes, json, *spec)?,
            (None, old) => counted(ctx, bytes, old.cloned().unwrap_or_default())?,
        });
    }
    let composite = if let S::Composite(ty) = ty { ty.oid() } else { 0 };
    Ok(Record { composite, fields: Arc::clone(fields), values }.into())
}

/// Converts an object to the result of a call, whose first of two arguments is the base row.
fn result_row(
    ctx: &EvalCtx<'_>,
    bytes: &Cell<usize>,
    args: &[Datum],
    object: &str,
) -> Result<Datum> {
    let base = if let [base, _] = args { base } else { &Datum::Null };
    let fields = ctx.binding.fields.clone().unwrap_or_default();
    populate(ctx, bytes, object, (ctx.binding.result, &fields, base))
}

/// Returns the text of a call's JSON. PostgreSQL decodes all its strings, even the unused ones.
fn source(ctx: &EvalCtx<'_>, args: &[Datum]) -> Result<Option<String>> {
    let Some(json) = args.last().filter(|it| !it.is_null()) else { return Ok(None) };
    let text = json.to_text(S::Json, &ctx.format());
    if matches!(json, Datum::JsonText(_)) {
        check_escapes(&text)?;
    }
    Ok(Some(text))
}

fn to_record(ctx: &EvalCtx<'_>, args: &[Datum]) -> Result<Datum> {
    match source(ctx, args)? {
        Some(object) => result_row(ctx, &Cell::new(0), args, &object),
        None => Ok(args.first().cloned().unwrap_or_default()),
    }
}

fn to_records(ctx: &EvalCtx<'_>, args: &[Datum]) -> Result<Datum> {
    let (bytes, Some(array)) = (Cell::new(0), source(ctx, args)?) else { return Ok(Datum::Null) };
    let all = elements(&array)?.into_iter().map(|it| result_row(ctx, &bytes, args, it));
    rows(all.collect::<Result<Vec<_>>>()?)
}

/// `json_populate_record` and `jsonb_populate_record`. The analyzer resolves their calls.
pub static POPULATE_RECORD: Builtin = converter("populate_record", &[], to_record).non_strict();

/// Like [`POPULATE_RECORD`], for an array of objects. It returns the rows as an array.
pub static POPULATE_RECORDS: Builtin =
    converter("populate_recordset", &[], to_records).non_strict();

const fn converter(name: &'static str, args: &'static [Arg], f: Function) -> Builtin {
    Builtin::added(name, args, S::Record, f).typed().by_semantics().stable()
}

pub(super) const TABLE: &[Builtin] = &[
    converter("json_to_record", &[JSON], to_record),
    converter("jsonb_to_record", &[JSONB], to_record),
    converter("json_to_recordset", &[JSON], to_records).set_of(&[]),
    converter("jsonb_to_recordset", &[JSONB], to_records).set_of(&[]),
];
