//! Analysis of set-returning functions.
//!
//! A function with several output columns becomes a record, whose fields are single-column calls
//! that run in lockstep.

use crdb_sql_expr::func::{Builtin, array_at};
use crdb_sql_expr::{FuncRef, SrfKind};
use crdb_sqlfront::RESERVED;
use crdb_value::cast::CastContext;
use crdb_value::{Category, Datum, Result, SqlType, TypeSpec};

use super::Analyzer;
use super::call::undefined;
use super::composite::integer;
use super::raw::{Raw, Typed, Unplanned};
use super::types::common_type;

const TEXTS: SqlType = SqlType::Array(&SqlType::Text);

/// The two columns of `pg_options_to_table`, each as an array.
static OPTION_NAMES: Builtin = Builtin::new("option_name", &[], TEXTS, |_, args| {
    Ok(option_parts(args, |option| option.split('=').next()))
});
static OPTION_VALUES: Builtin = Builtin::new("option_value", &[], TEXTS, |_, args| {
    Ok(option_parts(args, |option| Some(option.split_once('=')?.1)))
});

fn option_parts(args: &[Datum], part: fn(&str) -> Option<&str>) -> Datum {
    let options = array_at(args, 0).into_iter().flat_map(|array| &array.items);
    let parts = options.map(|it| it.as_str().and_then(part).map_or(Datum::Null, Datum::text));
    Datum::array(SqlType::Text, parts.collect())
}

impl Analyzer<'_> {
    /// Resolves a call of a scalar or set-returning function.
    pub(super) fn resolve_call(&mut self, name: &str, args: Vec<Typed>) -> Result<Typed> {
        if let Some(columns) = columns(name, &args) {
            let mut fields = Vec::new();
            for (column, kind, args) in columns {
                fields.push((column.to_owned(), self.call_srf(name, kind, args)?));
            }
            return self.record(fields);
        }
        let first = args.first().map_or(SqlType::Unknown, Typed::ty);
        let result = match srf_kind(name) {
            Some(kind) => self.call_srf(name, kind, args)?,
            None => self.call_function(name, args)?,
        };
        match name {
            "generate_subscripts" | "array_lower" | "array_upper" | "array_position" => {
                self.rebase_subscript(first, result, -1)
            }
            _ => Ok(result),
        }
    }

    /// Resolves the overload of a set-returning function, and coerces its arguments.
    fn call_srf(&mut self, name: &str, kind: SrfKind, args: Vec<Typed>) -> Result<Typed> {
        let types: Vec<SqlType> = args.iter().map(|arg| arg.ty().vector_as_array()).collect();
        let no = || undefined(name, &types);
        let (kind, takes, result): (SrfKind, Vec<SqlType>, SqlType) = match kind {
            SrfKind::Series => {
                // A numeric step affects the element type of the series, but an interval step does
                // not.
                let numbers = types.iter().filter(|ty| ty.category() != Category::Timespan);
                let numbers: Vec<SqlType> = numbers.copied().collect();
                numbers.get(1).ok_or_else(no)?;
                let first = common_type("generate_series", &numbers)?;
                match (first, types.len()) {
                    (t, 2 | 3) if t.is_int() || t == SqlType::Text => {
                        (kind, vec![SqlType::Int8; types.len()], SqlType::Int8)
                    }
                    (SqlType::Numeric, 2 | 3) => {
                        (SrfKind::SeriesNumeric, vec![first; types.len()], first)
                    }
                    (SqlType::Timestamp | SqlType::Date, 3) => (
                        SrfKind::SeriesTimestamp,
                        vec![SqlType::Timestamp, SqlType::Timestamp, SqlType::Interval],
                        SqlType::Timestamp,
                    ),
                    (SqlType::TimestampTz, 3) => {
                        (SrfKind::SeriesTimestampTz, vec![first, first, SqlType::Interval], first)
                    }
                    _ => return Err(no()),
                }
            }
            SrfKind::Unnest => match types.as_slice() {
                [SqlType::Array(elem)] => (kind, types.clone(), **elem),
                _ => return Err(no()),
            },
            SrfKind::Subscripts => match types.as_slice() {
                [array @ SqlType::Array(_), _] => {
                    (kind, vec![*array, SqlType::Int8], SqlType::Int8)
                }
                _ => return Err(no()),
            },
            SrfKind::RegexpMatches => match types.len() {
                count @ (2 | 3) => {
                    (kind, vec![SqlType::Text; count], SqlType::Array(&SqlType::Text))
                }
                _ => return Err(no()),
            },
            SrfKind::RegexpSplit => match types.len() {
                count @ (2 | 3) => (kind, vec![SqlType::Text; count], SqlType::Text),
                _ => return Err(no()),
            },
            SrfKind::JsonElements | SrfKind::JsonValues => {
                (kind, vec![SqlType::Jsonb], SqlType::Jsonb)
            }
            SrfKind::JsonElementsText | SrfKind::JsonKeys | SrfKind::JsonValuesText => {
                (kind, vec![SqlType::Jsonb], SqlType::Text)
            }
            _ => return Err(no()),
        };
        if takes.len() != args.len() {
            return Err(no());
        }
        let args = args
            .into_iter()
            .zip(takes)
            .map(|(arg, ty)| self.coerce(arg, TypeSpec::plain(ty), CastContext::Assignment))
            .collect::<Result<_>>()?;
        Ok(Typed::new(Raw::Unplanned(Unplanned::Set(kind), args), result))
    }
}

/// Looks up a set-returning function by name.
fn srf_kind(name: &str) -> Option<SrfKind> {
    Some(match name {
        "generate_series" => SrfKind::Series,
        "unnest" => SrfKind::Unnest,
        "generate_subscripts" => SrfKind::Subscripts,
        "regexp_matches" => SrfKind::RegexpMatches,
        "regexp_split_to_table" => SrfKind::RegexpSplit,
        "jsonb_array_elements" | "json_array_elements" => SrfKind::JsonElements,
        "jsonb_array_elements_text" | "json_array_elements_text" => SrfKind::JsonElementsText,
        "jsonb_object_keys" | "json_object_keys" => SrfKind::JsonKeys,
        _ => return None,
    })
}

/// Splits a multi-column function into one call per column. Returns `None` for other functions.
fn columns(name: &str, args: &[Typed]) -> Option<Vec<(&'static str, SrfKind, Vec<Typed>)>> {
    let pairs =
        |values| vec![("key", SrfKind::JsonKeys, args.to_vec()), ("value", values, args.to_vec())];
    Some(match (name, args) {
        ("unnest", [_, _, ..]) => {
            args.iter().map(|array| ("unnest", SrfKind::Unnest, vec![array.clone()])).collect()
        }
        ("jsonb_each" | "json_each", [_]) => pairs(SrfKind::JsonValues),
        ("jsonb_each_text" | "json_each_text", [_]) => pairs(SrfKind::JsonValuesText),
        ("information_schema._pg_expandarray", [array]) => vec![
            ("x", SrfKind::Unnest, vec![array.clone()]),
            ("n", SrfKind::Subscripts, vec![array.clone(), integer(1)]),
        ],
        ("pg_options_to_table", [options]) if options.ty() == TEXTS => {
            let column = |name, part: &'static Builtin| {
                let parts = Raw::Call(FuncRef(part), vec![options.expr.clone()]);
                (name, SrfKind::Unnest, vec![Typed::new(parts, TEXTS)])
            };
            vec![column("option_name", &OPTION_NAMES), column("option_value", &OPTION_VALUES)]
        }
        // Only reserved words are listed, because callers use this to decide what to quote.
        ("pg_get_keywords", []) => {
            let column = |name, same: Option<&str>| {
                let items = RESERVED.iter().map(|word| Datum::text(same.unwrap_or(word))).collect();
                let array = Raw::Const(Datum::array(SqlType::Text, items));
                (name, SrfKind::Unnest, vec![Typed::new(array, SqlType::Array(&SqlType::Text))])
            };
            vec![
                column("word", None),
                column("catcode", Some("R")),
                column("catdesc", Some("reserved")),
            ]
        }
        _ => return None,
    })
}
