//! Analysis of set-returning functions.
//!
//! Series and `unnest` are streamed. Any other returns its rows as an array, which is then
//! unnested. The few that are defined here as several columns run one call for each in lockstep.

use crdb_sql_expr::func::{Arg, Builtin, Call, array_at, call_error, overload, resolve};
use crdb_sql_expr::{FuncRef, SrfKind};
use crdb_sqlfront::{RESERVED, ast};
use crdb_value::cast::CastContext;
use crdb_value::{Datum, Fields, Result, SqlType, TypeSpec};

use super::Analyzer;
use super::call::{function_name, needless_definitions_error, undefined};
use super::composite::integer;
use super::domains::element_spec;
use super::operands::Operands;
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
    /// Resolves a call of a scalar or set-returning function. `defined` are the columns that the
    /// query defines for its result.
    pub(super) fn resolve_call(
        &mut self,
        call: &ast::FunctionCall,
        args: Vec<Typed>,
        defined: Option<Fields>,
    ) -> Result<Typed> {
        let name = &*function_name(&call.name);
        let types: Vec<SqlType> = args.iter().map(Typed::ty).collect();
        if let Some(populated) = self.populate_call(call, &args, defined.as_ref())? {
            return Ok(populated);
        }
        if call.is_variadic || !call.names.is_empty() || defined.is_some() {
            let names = Vec::from_iter(call.names.iter().map(ast::Ident::as_str));
            let described = Call {
                names: &names,
                is_variadic: call.is_variadic,
                ..self.plain_call(name, &types)
            };
            return match name {
                "unnest" | "generate_series" if defined.is_some() => {
                    Err(needless_definitions_error())
                }
                _ => self.bind_call(resolve(described)?, args, (call.is_variadic, defined)),
            };
        }
        if let Some(columns) = columns(name, &args) {
            let column = |(column, name, args): (&str, _, Vec<Typed>)| {
                let operands = Operands::of(&args);
                let value = self.call_named(name, args)?;
                let collation = self.result_collation(operands, value.ty())?;
                Ok((column.to_owned(), Typed { collation, ..value }))
            };
            let mut fields = Vec::new();
            for (column, value) in columns.into_iter().map(column).collect::<Result<Vec<_>>>()? {
                match value.ty() {
                    SqlType::Composite(_) if name == "unnest" => fields.extend(self.fields(value)?),
                    _ => fields.push((column, value)),
                }
            }
            return self.record(fields);
        }
        let result = self.call_named(name, args)?;
        match (name, types.first()) {
            (
                "generate_subscripts" | "array_lower" | "array_upper" | "array_position",
                Some(first),
            ) => self.rebase_subscript(*first, result, -1),
            _ => Ok(result),
        }
    }

    fn call_named(&mut self, name: &str, args: Vec<Typed>) -> Result<Typed> {
        let types: Vec<SqlType> = args.iter().map(|arg| arg.ty().vector_as_array()).collect();
        let (kind, takes, result) = match (name, types.as_slice()) {
            ("generate_series", _) => self.series(&types)?,
            ("unnest", [SqlType::Array(elem)]) => (SrfKind::Unnest, types.clone(), **elem),
            ("unnest", [SqlType::Unknown]) if self.has_postgres_overloads() => {
                return Err(call_error(overload::NoOverload::Ambiguous, name, &types));
            }
            ("unnest", _) => return Err(undefined(name, &types)),
            _ => return self.call_function(name, args),
        };
        let array = args.first().filter(|_| kind == SrfKind::Unnest);
        let spec = array.map_or(TypeSpec::plain(result), |it| element_spec(self.snapshot, it.spec));
        let args = args
            .into_iter()
            .zip(takes)
            .map(|(arg, ty)| self.coerce(arg, TypeSpec::plain(ty), CastContext::Assignment))
            .collect::<Result<_>>()?;
        Ok(Typed::of(Raw::Unplanned(Unplanned::Set(kind), args), spec))
    }

    /// Chooses the overload of `generate_series`. Returns it with its argument and result types.
    fn series(&self, types: &[SqlType]) -> Result<(SrfKind, Vec<SqlType>, SqlType)> {
        use SqlType::{Date, Int4, Int8, Interval, Numeric, Text, Timestamp, TimestampTz};
        const NAME: &str = "generate_series";
        let params = |ty: SqlType| match ty.is_number() {
            true => vec![ty; types.len().clamp(2, 3)],
            false => vec![ty, ty, Interval],
        };
        let ty = if self.has_postgres_overloads() {
            let results = [Int4, Int8, Numeric, Timestamp, TimestampTz];
            let all = results.map(|ty| Vec::from_iter(params(ty).into_iter().map(Arg::T)));
            let choice = overload::choose(&all.each_ref().map(Vec::as_slice), types);
            results
                .get(choice.map_err(|why| call_error(why, NAME, types))?.at)
                .copied()
                .unwrap_or(Int4)
        } else {
            // A numeric step affects the type of the series, but an interval step does not.
            let bounds = Vec::from_iter(types.iter().copied().filter(|ty| *ty != Interval));
            bounds.get(1).ok_or_else(|| undefined(NAME, types))?;
            match common_type(NAME, &bounds, self.semantics())? {
                ty if ty.is_int() || ty == Text => Int8,
                Date => Timestamp,
                ty => ty,
            }
        };
        let kind = match ty {
            _ if params(ty).len() != types.len() => return Err(undefined(NAME, types)),
            Int4 | Int8 => SrfKind::Series,
            Numeric => SrfKind::SeriesNumeric,
            Timestamp => SrfKind::SeriesTimestamp,
            TimestampTz => SrfKind::SeriesTimestampTz,
            _ => return Err(undefined(NAME, types)),
        };
        Ok((kind, params(ty), ty))
    }
}

/// Splits a multi-column function into one call per column. Returns `None` for other functions.
fn columns(name: &str, args: &[Typed]) -> Option<Vec<(&'static str, &'static str, Vec<Typed>)>> {
    Some(match (name, args) {
        ("unnest", [_, _, ..]) => {
            args.iter().map(|array| ("unnest", "unnest", vec![array.clone()])).collect()
        }
        ("information_schema._pg_expandarray", [array]) => vec![
            ("x", "unnest", vec![array.clone()]),
            ("n", "generate_subscripts", vec![array.clone(), integer(1)]),
        ],
        ("pg_options_to_table", [options]) if options.ty() == TEXTS => {
            let column = |name, part: &'static Builtin| {
                let parts = Raw::Call(FuncRef::new(part), vec![options.expr.clone()]);
                (name, "unnest", vec![Typed::new(parts, TEXTS)])
            };
            vec![column("option_name", &OPTION_NAMES), column("option_value", &OPTION_VALUES)]
        }
        // Only reserved words are listed, because callers use this to decide what to quote.
        ("pg_get_keywords", []) => {
            let column = |name, same: Option<&str>| {
                let items = RESERVED.iter().map(|word| Datum::text(same.unwrap_or(word))).collect();
                let array = Raw::Const(Datum::array(SqlType::Text, items));
                (name, "unnest", vec![Typed::new(array, SqlType::Array(&SqlType::Text))])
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
