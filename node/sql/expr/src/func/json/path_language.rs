//! The functions and operators that evaluate a `jsonpath`.

use std::cell::RefCell;
use std::sync::Arc;

use crdb_jsonpath::{JsonPath, Limits, Options};
use crdb_value::civil::{Civil, SECOND};
use crdb_value::{Datum, Json, Result, SqlType as S, datetime};

use super::convert::json_at;
use crate::EvalCtx;
use crate::func::builtin::t::{BOOL, JSONB};
use crate::func::builtin::{Arg, Builtin, Function, bool_at, rows, str_at};

const PATH: Arg = Arg::T(S::JsonPath);

thread_local! {
    /// The last path that was evaluated, with its text. A scan uses the same for each row.
    static LAST: RefCell<Option<(Arc<str>, JsonPath)>> = const { RefCell::new(None) };
}

fn parsed(text: &str) -> Result<JsonPath> {
    LAST.with_borrow_mut(|last| match last {
        Some((known, path)) if **known == *text => Ok(path.clone()),
        _ => Ok(last.insert((text.into(), JsonPath::parse(text)?)).1.clone()),
    })
}

/// Evaluates `(target, path, variables, silent)`, or an operator's two operands. With `ZONED`, it
/// may compare times with and without a zone.
fn evaluate<const ZONED: bool, T>(
    ctx: &EvalCtx<'_>,
    args: &[Datum],
    f: fn(&JsonPath, &Json, &Options<'_>) -> Result<T>,
) -> Result<T> {
    let (zone, limits) = (&ctx.env.format.zone, &ctx.env.node.limits);
    let offset = |time: Civil| {
        let local = time.to_micros();
        i32::try_from((local - datetime::local_to_utc(zone, local)) / i128::from(SECOND))
            .unwrap_or(0)
    };
    let options = Options {
        variables: (args.len() > 2).then(|| json_at(args, 2)),
        silent: args.len() == 2 || bool_at(args, 3),
        zone: if ZONED { Some(&offset) } else { None },
        today: Civil::from_micros(ctx.env.format.local_now()),
        limits: Limits { steps: limits.matching_steps / 10, result_bytes: limits.computed_bytes },
    };
    f(&parsed(str_at(args, 1))?, json_at(args, 0), &options)
}

fn exists<const ZONED: bool>(ctx: &EvalCtx<'_>, args: &[Datum]) -> Result<Datum> {
    Ok(evaluate::<ZONED, _>(ctx, args, JsonPath::exists)?.map_or(Datum::Null, Datum::Bool))
}

fn matches<const ZONED: bool>(ctx: &EvalCtx<'_>, args: &[Datum]) -> Result<Datum> {
    Ok(evaluate::<ZONED, _>(ctx, args, JsonPath::matches)?.map_or(Datum::Null, Datum::Bool))
}

fn query<const ZONED: bool>(ctx: &EvalCtx<'_>, args: &[Datum]) -> Result<Datum> {
    rows(evaluate::<ZONED, _>(ctx, args, JsonPath::query)?.into_iter().map(Datum::json))
}

fn query_array<const ZONED: bool>(ctx: &EvalCtx<'_>, args: &[Datum]) -> Result<Datum> {
    Json::Array(evaluate::<ZONED, _>(ctx, args, JsonPath::query)?).checked().map(Datum::json)
}

fn query_first<const ZONED: bool>(ctx: &EvalCtx<'_>, args: &[Datum]) -> Result<Datum> {
    Ok(evaluate::<ZONED, _>(ctx, args, JsonPath::query)?
        .into_iter()
        .next()
        .map_or(Datum::Null, Datum::json))
}

const fn function(name: &'static str, ret: S, f: Function) -> Builtin {
    Builtin::added(name, &[JSONB, PATH, JSONB, BOOL], ret, f)
        .named(&["target", "path", "vars", "silent"], &["{}", "false"])
}

pub(super) const TABLE: &[Builtin] = &[
    function("jsonb_path_exists", S::Bool, exists::<false>),
    function("jsonb_path_match", S::Bool, matches::<false>),
    function("jsonb_path_query", S::Jsonb, query::<false>).set_of(&[]),
    function("jsonb_path_query_array", S::Jsonb, query_array::<false>),
    function("jsonb_path_query_first", S::Jsonb, query_first::<false>),
    function("jsonb_path_exists_tz", S::Bool, exists::<true>).stable(),
    function("jsonb_path_match_tz", S::Bool, matches::<true>).stable(),
    function("jsonb_path_query_tz", S::Jsonb, query::<true>).set_of(&[]).stable(),
    function("jsonb_path_query_array_tz", S::Jsonb, query_array::<true>).stable(),
    function("jsonb_path_query_first_tz", S::Jsonb, query_first::<true>).stable(),
];

pub(in crate::func) const OPERATORS: &[Builtin] = &[
    Builtin::added("@?", &[JSONB, PATH], S::Bool, exists::<false>),
    Builtin::added("@@", &[JSONB, PATH], S::Bool, matches::<false>),
];
