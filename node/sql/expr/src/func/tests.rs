//! Tests that no function, operator, cast or text encoding panics on extreme values.

use std::sync::Arc;
use std::time::Duration;

use crdb_keys::NodeId;
use crdb_keys::hlc::{Clock, ManualClock};
use crdb_sql_catalog::limits::Limits;
use crdb_value::cast::{apply_typmod, cast, cast_context};
use crdb_value::{
    Datum, Decimal, FormatSettings, Interval, Record, Semantics, SqlType as S, TypeSpec, json,
};

use super::builtin::{Arg, Builtin};
use super::procs::BY_NAME;
use super::{agg, missing, op, operators};
use crate::{Binding, Env, EvalCtx, NodeEnv, RandomState, Vars};

pub(crate) fn env() -> Env {
    let wall = Arc::new(ManualClock::new(1_704_067_200_000_000_000));
    let node = NodeEnv {
        region: None,
        node_id: NodeId(1),
        cluster_id: "00000000-0000-4000-8000-000000000001".to_owned(),
        clock: Clock::new(wall, Duration::from_millis(500)),
        build_tag: "v0".to_owned(),
        limits: Limits::default(),
        random: RandomState::new(1, [1; 32]).into(),
    };
    let mut env = Env::new(Arc::new(node), "root".to_owned(), u64::MAX, Vars::default());
    env.format.zone = crdb_value::datetime::parse_zone("America/New_York").unwrap();
    env
}

fn numbers(ty: S) -> Vec<Datum> {
    match ty {
        S::Int2 | S::Int4 | S::Int8 => {
            let (low, high) = match ty {
                S::Int2 => (i64::from(i16::MIN), i64::from(i16::MAX)),
                S::Int4 => (i64::from(i32::MIN), i64::from(i32::MAX)),
                _ => (i64::MIN, i64::MAX),
            };
            [low, low + 1, -1, 0, 1, 2, 63, 64, high - 1, high].map(Datum::Int).into()
        }
        S::Float4 | S::Float8 => {
            let all = [f64::MIN, -0.0, 0.0, f64::MIN_POSITIVE, 0.5, 1e18, f64::MAX, f64::NAN];
            all.into_iter().chain([f64::INFINITY, f64::NEG_INFINITY]).map(Datum::Float).collect()
        }
        S::Numeric => ["0", "-1", "0.5", "1e3000", "1e-3000", "-9e300", "NaN", "inf", "-inf"]
            .map(|t| Datum::decimal(Decimal::parse(t).unwrap()))
            .into(),
        _ => Vec::new(),
    }
}

fn times(ty: S) -> Vec<Datum> {
    let (first, end) = (crdb_value::civil::MIN_TIMESTAMP, crdb_value::civil::MAX_TIMESTAMP);
    let time = crdb_value::SqlTimestamp::unchecked;
    let [first, before, epoch, recent, last] =
        [first, -1, 0, 1_704_067_200_000_000, end - 1].map(time);
    let micros = [i64::MIN.into(), first, before, epoch, recent, last, i64::MAX.into()];
    match ty {
        S::Date => {
            let (low, high) = (crdb_value::civil::MIN_DATE, crdb_value::civil::MAX_DATE);
            [i32::MIN, low, -1, 0, 19_723, high, i32::MAX].map(Datum::Date).into()
        }
        S::Time => [0, 1, 86_399_999_999, 86_400_000_000].map(Datum::Time).into(),
        S::Timestamp => micros.map(Datum::Timestamp).into(),
        S::TimestampTz => micros.map(Datum::TimestampTz).into(),
        S::Interval => {
            let make = |months, days, micros| Datum::Interval(Interval { months, days, micros });
            vec![
                make(0, 0, 0),
                make(1, -1, 1),
                make(i32::MIN, i32::MIN, i64::MIN),
                make(i32::MAX, i32::MAX, i64::MAX),
                make(0, 0, i64::MIN),
            ]
        }
        _ => Vec::new(),
    }
}

const TEXTS: &[&str] = &[
    "",
    " ",
    "a",
    "é€𝄞",
    "a.b.c",
    "\"",
    "'\\",
    "(",
    "[",
    "%s%I%L%",
    "%",
    "\\1\\&$0",
    "9",
    "-9223372036854775808",
    "1e9999999999",
    "infinity",
    "YYYY-MM-DD",
    "year",
    "epoch",
    "{",
    "{}",
    "{1,2}",
    "P1Y",
    "99999999999 years",
    "UTC",
    "hex",
    "on",
    "public",
    "\u{0}",
];

/// Returns the edge-case values of a type.
fn extremes(ty: S) -> Vec<Datum> {
    let text = |all: &[&str]| all.iter().map(|t| Datum::text(*t)).collect();
    let parsed = |all: &[&str]| {
        all.iter().map(|it| Datum::decode_text(ty, it, &env().format).unwrap()).collect()
    };
    match ty {
        S::Bool => vec![Datum::Bool(true), Datum::Bool(false)],
        S::Int2 | S::Int4 | S::Int8 | S::Float4 | S::Float8 | S::Numeric => numbers(ty),
        S::QChar => text(&["", "a", "é"]),
        S::Name | S::Text | S::Varchar | S::Bpchar | S::Unknown => text(TEXTS),
        S::Bytea => [&b""[..], b"a", &[0xff, 0xfe, 0]].map(|b| Datum::Bytes(b.into())).into(),
        S::Date | S::Time | S::Timestamp | S::TimestampTz | S::Interval => times(ty),
        S::Uuid => vec![Datum::Uuid([0; 16]), Datum::Uuid([255; 16])],
        S::Jsonb => ["null", "[]", "{}", "[1,[2,\"x\"]]", "{\"a\":{\"b\":null}}", "1e400", "\"\""]
            .iter()
            .filter_map(|t| json::parse(t).ok().map(Datum::json))
            .collect(),
        S::Oid | S::Regclass | S::Regproc | S::Regprocedure | S::Regtype | S::Regnamespace => {
            [0, 20, 1259, 2200, u32::MAX].map(Datum::Oid).into()
        }
        S::Enum(ty) => vec![Datum::Enum(ty.oid(), [2, 0, b'a'].into())],
        S::Int2Vector => extremes(S::Array(&S::Int2)),
        S::OidVector => extremes(S::Array(&S::Oid)),
        S::Record | S::Composite(_) => {
            let of = |ty: S| {
                let values = extremes(ty);
                let fields = values.iter().map(|_| ("f".to_owned(), TypeSpec::plain(ty))).collect();
                Datum::Record(Arc::new(Record { composite: 0, fields, values }))
            };
            [S::Void, S::Int8, S::Text, S::Array(&S::Date)].map(of).into()
        }
        S::TimeTz => parsed(&["00:00+15:59", "24:00-15:59", "12:34:56.789+02"]),
        S::Json => parsed(&["null", " [] ", "{}", r#"{"a":1,"a":[1e400,"\u0000"]}"#, r#""""#]),
        S::JsonPath => parsed(&["$", "strict $.a[last]", "$.** ? (@ > $x)", "$[*].double() / 0"]),
        S::Inet | S::Cidr => parsed(&["0.0.0.0/0", "255.255.255.255", "::/0", "ffff::/16"]),
        S::MacAddr | S::MacAddr8 => parsed(&["00:00:00:00:00:00", "ff:ff:ff:ff:ff:ff"]),
        S::Bit | S::Varbit => parsed(&["", "0", "1", "101010101", &"1".repeat(65)]),
        S::Void => vec![Datum::Null],
        S::Array(elem) => {
            let mut items = extremes(*elem);
            items.push(Datum::Null);
            let first = items.first().cloned().into_iter().collect();
            let shaped = [
                "{{1,2},{3,NULL}}",
                "[2147483646:2147483646]={1}",
                "[-2147483648:-2147483648]={1}",
            ];
            let shaped = shaped.map(|it| Datum::decode_text(ty, it, &env().format).ok());
            let plain = [Vec::new(), first, items].map(|it| Datum::array(*elem, it));
            plain.into_iter().chain(shaped.into_iter().flatten()).collect()
        }
    }
}

/// Returns the type of a parameter in a call whose polymorphic type is `elem`.
fn type_of(arg: Arg, elem: S) -> S {
    match arg {
        Arg::T(ty) => ty,
        Arg::Integer => S::Int8,
        Arg::Any | Arg::Elem | Arg::NonArray | Arg::Common => elem,
        Arg::Arr | Arg::CommonArr => elem.array_of().unwrap_or(elem),
    }
}

/// Returns up to `max` argument lists, sampled evenly from all combinations.
fn argument_lists(choices: &[Vec<Datum>], max: usize) -> Vec<Vec<Datum>> {
    let total = choices.iter().map(Vec::len).product::<usize>();
    // An odd step reaches all values of each argument.
    let step = total.div_ceil(max) | 1;
    (0..total)
        .step_by(step)
        .map(|number| {
            let mut rest = number;
            let pick = |values: &Vec<Datum>| {
                let value = values[rest % values.len()].clone();
                rest /= values.len();
                value
            };
            choices.iter().map(pick).collect()
        })
        .collect()
}

fn show(value: &Datum, ty: S, format: &FormatSettings) {
    let text = value.to_text(ty, format);
    let mut bytes = Vec::new();
    value.encode_binary(ty, format, &mut bytes);
    assert!(value.is_null() || text.len() < usize::MAX);
}

fn call(entry: &Builtin, env: &Env, elem: S, semantics: Semantics) {
    let repeated = entry.args.last().filter(|_| entry.variadic);
    let args = Vec::from_iter(entry.args.iter().chain(repeated).map(|it| type_of(*it, elem)));
    let null = (!entry.strict).then_some(Datum::Null);
    let values = |ty: &S| Vec::from_iter(extremes(*ty).into_iter().chain(null.clone()));
    let choices = Vec::from_iter(args.iter().map(values));
    let result = type_of(entry.ret.into(), elem);
    let binding = Binding { args, result, semantics, ..Binding::NONE };
    let ctx = EvalCtx { binding: &binding, ..EvalCtx::new(env) };
    for args in argument_lists(&choices, 300) {
        if let Ok(value) = (entry.f)(&ctx, &args)
            && !entry.returns_set
        {
            show(&value, result, &env.format);
        }
    }
}

#[test]
fn functions_take_any_value() {
    let env = env();
    for entry in BY_NAME.values().flatten().copied().chain(operators::functions()) {
        let elements = match entry.args {
            args if args.contains(&Arg::Any) => S::scalars(),
            args if args.iter().all(|it| matches!(it, Arg::T(_))) => &[S::Int8],
            _ => &[S::Int8, S::Text, S::Numeric],
        };
        for elem in elements {
            call(entry, &env, *elem, Semantics::Cockroach);
            call(entry, &env, *elem, Semantics::Postgres);
        }
    }
}

#[test]
fn operators_take_any_value() {
    let env = env();
    let ctx = EvalCtx::new(&env);
    let names = [
        "+", "-", "*", "/", "//", "%", "^", "||", "&", "|", "#", "<<", ">>", "~", "!~*", "->",
        "->>", "#>", "#>>", "@>", "<@", "&&", "?", "?|", "?&", "#-",
    ];
    let arrays = [S::Int8, S::Text].iter().filter_map(|t| t.array_of());
    let types: Vec<S> = S::scalars().iter().copied().chain(arrays).collect();
    let mut found = 0;
    for name in names {
        for (l, r) in types.iter().flat_map(|l| types.iter().map(move |r| (*l, *r))) {
            let Some(operator) = op::binary(name, l, r) else { continue };
            found += 1;
            for args in argument_lists(&[extremes(operator.left), extremes(operator.right)], 120) {
                if let Ok(value) = (operator.f)(&ctx, &args[0], &args[1]) {
                    show(&value, operator.result, &env.format);
                }
            }
        }
    }
    assert!(found > 300, "only {found} operators were tried");
    for ty in types {
        for value in extremes(ty) {
            let negated = op::negate(ty, &value);
            assert!(negated.is_err() || !matches!(ty, S::Bool));
        }
    }
}

#[test]
fn casts_take_any_value() {
    let env = env();
    let arrays = [S::Int8, S::Text, S::TimestampTz].iter().filter_map(|t| t.array_of());
    let types: Vec<S> = S::scalars().iter().copied().chain(arrays).collect();
    for (from, to) in types.iter().flat_map(|l| types.iter().map(move |r| (*l, *r))) {
        if cast_context(from, to).is_none() {
            continue;
        }
        for value in extremes(from) {
            let Ok(cast) = cast(&value, from, to, &env.format) else { continue };
            show(&cast, to, &env.format);
            for spec in [TypeSpec::with_length(to, 1), TypeSpec::numeric(3, 2)] {
                if spec.ty == to
                    && let Ok(fitted) = apply_typmod(cast.clone(), spec, true)
                {
                    show(&fitted, to, &env.format);
                }
            }
        }
    }
}

#[test]
fn parameters_of_any_bytes_are_values_or_errors() {
    let env = env();
    let texts = extremes(S::Text);
    for ty in S::scalars() {
        for all in [*ty].into_iter().chain(ty.array_of()) {
            for text in texts.iter().filter_map(Datum::as_str) {
                if let Ok(value) = Datum::decode_text(all, text, &env.format) {
                    show(&value, all, &env.format);
                }
            }
            for length in 0..40usize {
                for fill in [0u8, 1, 0x7f, 0x80, 0xff] {
                    let bytes = vec![fill; length];
                    if let Ok(value) = Datum::decode_binary(all, &bytes, &env.format) {
                        show(&value, all, &env.format);
                    }
                }
            }
        }
    }
}

#[test]
fn no_builtin_is_listed_as_missing() {
    let there = |name: &&str| BY_NAME.contains_key(*name) || agg::is_aggregate(name);
    assert_eq!(missing::names().filter(there).collect::<Vec<_>>(), [""; 0]);
}
