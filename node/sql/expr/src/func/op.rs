//! The binary operators of release 0.1-10: their resolution by CockroachDB's rules, their
//! implementations, and their variants for PostgreSQL's semantics.

use std::sync::Arc;

use crdb_value::cast::{check_int, int_overflow, round_float4};
use crdb_value::datetime::{DATE_INFINITY, DATE_NEG_INFINITY};
use crdb_value::{
    Category, Datum, Decimal, Interval, Result, Semantics, SqlError, SqlState, SqlType as S,
};

use super::builtin::{BinaryFn, Builtin, OperatorFn, str_at};
use super::time::arithmetic as time;
use super::{json, math, transcendental};
use crate::regex::Search;
use crate::{CmpOp, EvalCtx, any_all, like};

/// The spellings of the binary operators other than comparisons, separated by spaces.
pub const NAMES: &str = "+ - * / // % ^ || & | # << >> ~ ~* !~ !~* ~~ ~~* !~~ !~~* -> ->> \
                                #> #>> @> <@ && ? ?| ?& #-";

fn mismatch() -> SqlError {
    SqlError::internal("an operator's operands do not have their resolved types")
}

fn division_by_zero() -> SqlError {
    SqlError::new(SqlState::DIVISION_BY_ZERO, "division by zero")
}

fn int_op(ty: S, l: &Datum, r: &Datum, f: fn(i64, i64) -> Option<i64>) -> Result<Datum> {
    match (l, r) {
        (Datum::Int(a), Datum::Int(b)) => {
            let value = f(*a, *b).ok_or_else(|| int_overflow(ty))?;
            Ok(Datum::Int(check_int(value, ty)?))
        }
        _ => Err(mismatch()),
    }
}

fn float_op(l: &Datum, r: &Datum, f: fn(f64, f64) -> f64) -> Result<Datum> {
    match (l, r) {
        (Datum::Float(a), Datum::Float(b)) => {
            let value = f(*a, *b);
            if value.is_infinite() && a.is_finite() && b.is_finite() {
                return Err(SqlError::new(
                    SqlState::NUMERIC_OUT_OF_RANGE,
                    "value out of range: overflow",
                ));
            }
            Ok(Datum::Float(value))
        }
        _ => Err(mismatch()),
    }
}

fn dec_op(l: &Datum, r: &Datum, f: fn(&Decimal, &Decimal) -> Result<Decimal>) -> Result<Datum> {
    match (l, r) {
        (Datum::Decimal(a), Datum::Decimal(b)) => Ok(Datum::decimal(f(a, b)?)),
        _ => Err(mismatch()),
    }
}

macro_rules! int_ops {
    ($f:expr) => {
        [
            |_: &EvalCtx<'_>, l: &Datum, r: &Datum| int_op(S::Int2, l, r, $f),
            |_: &EvalCtx<'_>, l: &Datum, r: &Datum| int_op(S::Int4, l, r, $f),
            |_: &EvalCtx<'_>, l: &Datum, r: &Datum| int_op(S::Int8, l, r, $f),
        ]
    };
}

fn by_int_width(ty: S, ops: [OperatorFn; 3]) -> OperatorFn {
    let [two, four, eight] = ops;
    match ty {
        S::Int2 => two,
        S::Int4 => four,
        _ => eight,
    }
}

fn check_nonzero_divisor(l: &Datum, r: &Datum) -> Result<()> {
    match (l, r) {
        (Datum::Int(_), Datum::Int(0)) => Err(division_by_zero()),
        (Datum::Float(_), Datum::Float(b)) if *b == 0.0 => Err(division_by_zero()),
        _ => Ok(()),
    }
}

/// Returns the wider of two numeric types.
fn common_number(l: S, r: S) -> S {
    fn rank(ty: S) -> u8 {
        match ty {
            S::Int2 => 0,
            S::Int4 => 1,
            S::Int8 => 2,
            S::Numeric => 3,
            S::Float4 => 4,
            _ => 5,
        }
    }
    // Mixing a float4 with any other type gives a float8.
    match (l.is_float(), r.is_float()) {
        (true, true) if l == r => l,
        (true, _) | (_, true) => S::Float8,
        _ if rank(l) >= rank(r) => l,
        _ => r,
    }
}

fn arithmetic(name: &'static str, ty: S) -> Option<BinaryFn> {
    let f: OperatorFn = match (name, ty) {
        ("+", t) if t.is_int() => by_int_width(ty, int_ops!(i64::checked_add)),
        ("-", t) if t.is_int() => by_int_width(ty, int_ops!(i64::checked_sub)),
        ("*", t) if t.is_int() => by_int_width(ty, int_ops!(i64::checked_mul)),
        ("/" | "//", t) if t.is_int() => match ty {
            S::Int2 => |_, l, r| {
                check_nonzero_divisor(l, r)?;
                int_op(S::Int2, l, r, i64::checked_div)
            },
            S::Int4 => |_, l, r| {
                check_nonzero_divisor(l, r)?;
                int_op(S::Int4, l, r, i64::checked_div)
            },
            _ => |_, l, r| {
                check_nonzero_divisor(l, r)?;
                int_op(S::Int8, l, r, i64::checked_div)
            },
        },
        ("%", t) if t.is_int() => |_, l, r| {
            check_nonzero_divisor(l, r)?;
            int_op(S::Int8, l, r, |a, b| Some(a.wrapping_rem(b)))
        },
        ("&", t) if t.is_int() => |_, l, r| int_op(S::Int8, l, r, |a, b| Some(a & b)),
        ("|", t) if t.is_int() => |_, l, r| int_op(S::Int8, l, r, |a, b| Some(a | b)),
        ("#", t) if t.is_int() => |_, l, r| int_op(S::Int8, l, r, |a, b| Some(a ^ b)),
        ("+", S::Numeric) => |_, l, r| dec_op(l, r, Decimal::add),
        ("-", S::Numeric) => |_, l, r| dec_op(l, r, Decimal::sub),
        ("*", S::Numeric) => |_, l, r| dec_op(l, r, Decimal::mul),
        ("/", S::Numeric) => |_, l, r| dec_op(l, r, Decimal::div),
        ("//", S::Numeric) => |_, l, r| dec_op(l, r, Decimal::div_truncated),
        ("%", S::Numeric) => |_, l, r| dec_op(l, r, Decimal::rem),
        ("^", S::Numeric) => {
            |_, l, r| dec_op(l, r, |x, y| transcendental::power(x, y, Semantics::Cockroach))
        }
        ("+", S::Float8) => |_, l, r| float_op(l, r, |a, b| a + b),
        ("-", S::Float8) => |_, l, r| float_op(l, r, |a, b| a - b),
        ("*", S::Float8) => |_, l, r| float_op(l, r, |a, b| a * b),
        ("/", S::Float8) => |_, l, r| {
            check_nonzero_divisor(l, r)?;
            float_op(l, r, |a, b| a / b)
        },
        ("//", S::Float8) => |_, l, r| {
            check_nonzero_divisor(l, r)?;
            float_op(l, r, |a, b| (a / b).trunc())
        },
        ("%", S::Float8) => |_, l, r| {
            check_nonzero_divisor(l, r)?;
            float_op(l, r, |a, b| a % b)
        },
        ("^", S::Float8) => |_, l, r| match (l, r) {
            (Datum::Float(a), Datum::Float(b)) => {
                math::power(*a, *b, Semantics::Cockroach).map(Datum::Float)
            }
            _ => Err(mismatch()),
        },
        ("+", S::Float4) => |_, l, r| float_op(l, r, |a, b| round_float4(a + b)),
        ("-", S::Float4) => |_, l, r| float_op(l, r, |a, b| round_float4(a - b)),
        ("*", S::Float4) => |_, l, r| float_op(l, r, |a, b| round_float4(a * b)),
        ("/", S::Float4) => |_, l, r| {
            check_nonzero_divisor(l, r)?;
            float_op(l, r, |a, b| round_float4(a / b))
        },
        _ => return None,
    };
    Some(BinaryFn::new(name, [ty; 3], f))
}

fn days(value: &Datum) -> Result<i64> {
    match value {
        Datum::Date(DATE_INFINITY | DATE_NEG_INFINITY) => {
            Err(SqlError::new(SqlState::DATETIME_OVERFLOW, "cannot subtract infinite dates"))
        }
        Datum::Date(d) => Ok(i64::from(*d)),
        _ => Err(mismatch()),
    }
}

/// Adds days to a date. An infinite date is unchanged.
fn add_days(date: &Datum, by: i64) -> Result<Datum> {
    if matches!(date, Datum::Date(DATE_INFINITY | DATE_NEG_INFINITY)) {
        return Ok(date.clone());
    }
    i32::try_from(days(date)?.saturating_add(by))
        .ok()
        .filter(|d| (crdb_value::civil::MIN_DATE..=crdb_value::civil::MAX_DATE).contains(d))
        .map(Datum::Date)
        .ok_or_else(|| SqlError::new(SqlState::DATETIME_OVERFLOW, "date out of range"))
}

fn plus_interval(ctx: &EvalCtx<'_>, l: &Datum, r: &Datum) -> Result<Datum> {
    match (l, r) {
        (Datum::Interval(a), Datum::Interval(b)) => Ok(Datum::Interval(a.checked_add(*b)?)),
        (l, Datum::Interval(i)) | (Datum::Interval(i), l) => time::plus(ctx, l, *i),
        _ => Err(mismatch()),
    }
}

fn minus_interval(ctx: &EvalCtx<'_>, l: &Datum, r: &Datum) -> Result<Datum> {
    match r {
        Datum::Interval(i) => plus_interval(ctx, l, &Datum::Interval(i.checked_neg()?)),
        _ => Err(mismatch()),
    }
}

fn minus_instant(ctx: &EvalCtx<'_>, l: &Datum, r: &Datum) -> Result<Datum> {
    match (l, r) {
        (Datum::Timestamp(a), Datum::Timestamp(b))
        | (Datum::TimestampTz(a), Datum::TimestampTz(b)) => {
            Ok(Datum::Interval(time::difference(ctx, *a, *b)?))
        }
        (Datum::Time(a), Datum::Time(b)) => {
            Ok(Datum::Interval(Interval { micros: a - b, ..Interval::default() }))
        }
        (Datum::Date(_), Datum::Date(_)) => Ok(Datum::Int(days(l)? - days(r)?)),
        _ => Err(mismatch()),
    }
}

fn scale_interval(_: &EvalCtx<'_>, l: &Datum, r: &Datum) -> Result<Datum> {
    match (l, r) {
        (Datum::Interval(i), Datum::Float(f)) | (Datum::Float(f), Datum::Interval(i)) => {
            Ok(Datum::Interval(i.scaled(*f)?))
        }
        _ => Err(mismatch()),
    }
}

/// Resolves an arithmetic operator on dates, times and intervals.
fn resolve_datetime_op(name: &'static str, l: S, r: S) -> Option<BinaryFn> {
    let make =
        |left, right, result, f: OperatorFn| Some(BinaryFn::new(name, [left, right, result], f));
    match (name, l, r) {
        ("+", S::Interval, S::Interval) => make(l, r, S::Interval, plus_interval),
        ("-", S::Interval, S::Interval) => make(l, r, S::Interval, minus_interval),
        ("+", S::Timestamp | S::TimestampTz | S::Time, S::Interval) => make(l, r, l, plus_interval),
        ("+", S::Interval, S::Timestamp | S::TimestampTz | S::Time) => make(l, r, r, plus_interval),
        ("-", S::Timestamp | S::TimestampTz | S::Time, S::Interval) => {
            make(l, r, l, minus_interval)
        }
        ("+", S::Date, S::Interval) => make(l, r, S::Timestamp, plus_interval),
        ("+", S::Interval, S::Date) => make(l, r, S::Timestamp, plus_interval),
        ("-", S::Date, S::Interval) => make(l, r, S::Timestamp, minus_interval),
        ("+", S::Date, r) if r.is_int() => make(l, S::Int8, S::Date, |_, l, r| match r {
            Datum::Int(n) => add_days(l, *n),
            _ => Err(mismatch()),
        }),
        ("+", l, S::Date) if l.is_int() => make(S::Int8, r, S::Date, |_, l, r| match l {
            Datum::Int(n) => add_days(r, *n),
            _ => Err(mismatch()),
        }),
        ("-", S::Date, r) if r.is_int() => make(l, S::Int8, S::Date, |_, l, r| match r {
            Datum::Int(n) => add_days(l, n.saturating_neg()),
            _ => Err(mismatch()),
        }),
        ("-", S::Date, S::Date) => make(l, r, S::Int8, minus_instant),
        ("-", S::Timestamp, S::Timestamp) | ("-", S::TimestampTz, S::TimestampTz) => {
            make(l, r, S::Interval, minus_instant)
        }
        ("-", S::Time, S::Time) => make(l, r, S::Interval, minus_instant),
        ("-", S::TimestampTz, S::Timestamp | S::Date) => {
            make(S::TimestampTz, S::TimestampTz, S::Interval, minus_instant)
        }
        ("-", S::Timestamp | S::Date, S::TimestampTz) => {
            make(S::TimestampTz, S::TimestampTz, S::Interval, minus_instant)
        }
        ("-", S::Timestamp, S::Date) | ("-", S::Date, S::Timestamp) => {
            make(S::Timestamp, S::Timestamp, S::Interval, minus_instant)
        }
        ("+", S::Date, S::Time) => make(l, r, S::Timestamp, |_, l, r| time::on_date(l, r)),
        ("*", S::Interval, r) if r.is_number() => make(l, S::Float8, S::Interval, scale_interval),
        ("*", l, S::Interval) if l.is_number() => make(S::Float8, r, S::Interval, scale_interval),
        ("/", S::Interval, r) if r.is_number() => {
            make(l, S::Float8, S::Interval, |_, l, r| match (l, r) {
                (Datum::Interval(i), Datum::Float(f)) => Ok(Datum::Interval(i.divided(*f)?)),
                _ => Err(mismatch()),
            })
        }
        _ => None,
    }
}

fn matches<const IS_POSTGRES: bool>(
    ctx: &EvalCtx<'_>,
    l: &Datum,
    r: &Datum,
    flags: &str,
    negated: bool,
) -> Result<Datum> {
    let (text, pattern) = l.as_str().zip(r.as_str()).ok_or_else(mismatch)?;
    let semantics = if IS_POSTGRES { Semantics::Postgres } else { Semantics::Cockroach };
    Ok(Datum::Bool(
        Search::new(&ctx.env.node.limits, semantics, text, (pattern, flags))?.has_match()?
            != negated,
    ))
}

fn regex_op<const IS_POSTGRES: bool>(name: &str) -> Option<OperatorFn> {
    Some(match name {
        "~" => |c, l, r| matches::<IS_POSTGRES>(c, l, r, "", false),
        "~*" => |c, l, r| matches::<IS_POSTGRES>(c, l, r, "i", false),
        "!~" => |c, l, r| matches::<IS_POSTGRES>(c, l, r, "", true),
        "!~*" => |c, l, r| matches::<IS_POSTGRES>(c, l, r, "i", true),
        _ => return None,
    })
}

/// Returns the function that implements `||` with an array operand. Unlike an operator, it accepts
/// NULL.
pub fn array_concat(l: S, r: S) -> Option<&'static str> {
    match (l, r) {
        (S::Array(_), S::Array(_) | S::Unknown) | (S::Unknown, S::Array(_)) => Some("array_cat"),
        (S::Array(_), _) => Some("array_append"),
        (_, S::Array(_)) => Some("array_prepend"),
        _ => None,
    }
}

fn concat(name: &'static str, l: S, r: S) -> Option<BinaryFn> {
    let text: OperatorFn = |_, l, r| match (l, r) {
        (Datum::Text(a), Datum::Text(b)) => Ok(Datum::text(format!("{a}{b}"))),
        _ => Err(mismatch()),
    };
    let (left, right, result, f): (S, S, S, OperatorFn) = match (l, r) {
        (S::Bytea, S::Bytea | S::Unknown) | (S::Unknown, S::Bytea) => {
            (S::Bytea, S::Bytea, S::Bytea, |_, l, r| match (l, r) {
                (Datum::Bytes(a), Datum::Bytes(b)) => {
                    Ok(Datum::Bytes(Arc::from([a.as_ref(), b.as_ref()].concat())))
                }
                _ => Err(mismatch()),
            })
        }
        // If either operand is a string, the other is cast to text.
        (l, r) if l.is_string() || r.is_string() || (l == S::Unknown && r == S::Unknown) => {
            (S::Text, S::Text, S::Text, text)
        }
        (S::Unknown, _) | (_, S::Unknown) => (S::Text, S::Text, S::Text, text),
        _ => return None,
    };
    Some(BinaryFn::new(name, [left, right, result], f))
}

fn array_op(name: &'static str, l: S, r: S) -> Option<BinaryFn> {
    let ty = match (l, r) {
        (S::Array(_), S::Unknown) => l,
        (S::Unknown, S::Array(_)) => r,
        (S::Array(_), S::Array(_)) if l == r => l,
        _ => return None,
    };
    let f: OperatorFn = match name {
        "@>" => |_, l, r| array_test(l, r, |a, b| b.iter().all(|x| array_contains(a, x))),
        "<@" => |_, l, r| array_test(l, r, |a, b| a.iter().all(|x| array_contains(b, x))),
        "&&" => |_, l, r| array_test(l, r, |a, b| a.iter().any(|x| array_contains(b, x))),
        _ => return None,
    };
    Some(BinaryFn::new(name, [ty, ty, S::Bool], f))
}

/// Whether an array contains `item`. NULL equals nothing, so it is never contained.
fn array_contains(items: &[Datum], item: &Datum) -> bool {
    !item.is_null() && items.contains(item)
}

fn array_test(l: &Datum, r: &Datum, f: fn(&[Datum], &[Datum]) -> bool) -> Result<Datum> {
    match (l, r) {
        (Datum::Array(a), Datum::Array(b)) => Ok(Datum::Bool(f(&a.items, &b.items))),
        _ => Err(mismatch()),
    }
}

/// Resolves a regular expression or LIKE operator, such as `~` or `~~`.
pub fn pattern_op(name: &str) -> Option<OperatorFn> {
    Some(match name {
        "~~" => |_, l, r| is_like(l, r, false, false),
        "~~*" => |_, l, r| is_like(l, r, true, false),
        "!~~" => |_, l, r| is_like(l, r, false, true),
        "!~~*" => |_, l, r| is_like(l, r, true, true),
        _ => return regex_op::<false>(name),
    })
}

fn is_like(l: &Datum, r: &Datum, insensitive: bool, negated: bool) -> Result<Datum> {
    let (text, pattern) = l.as_str().zip(r.as_str()).ok_or_else(mismatch)?;
    Ok(Datum::Bool(like::like(text, pattern, Some('\\'), insensitive)? != negated))
}

/// A [`pattern_op`] with ANY or ALL. Its arguments are the operator's name, whether ALL is meant,
/// the text and the array of patterns.
pub static MATCH_PATTERNS: Builtin = Builtin::new("any", &[], S::Bool, |ctx, args| {
    let name = str_at(args, 0);
    let op = regex_op::<true>(name)
        .filter(|_| ctx.is_postgres())
        .or(pattern_op(name))
        .ok_or_else(mismatch)?;
    match_each(args, |text, pattern| op(ctx, text, pattern))
})
.non_strict()
.by_semantics();

/// Combines the results of `op` for each pattern in the arguments of [`MATCH_PATTERNS`].
pub(super) fn match_each(
    args: &[Datum],
    op: impl Fn(&Datum, &Datum) -> Result<Datum>,
) -> Result<Datum> {
    let [_, Datum::Bool(all), text, Datum::Array(patterns)] = args else {
        return Ok(Datum::Null);
    };
    let results = patterns.items.iter().map(|pattern| {
        if text.is_null() || pattern.is_null() {
            Ok(None)
        } else {
            op(text, pattern).map(|it| it.as_bool())
        }
    });
    Ok(any_all(*all, results.collect::<Result<Vec<_>>>()?.into_iter())
        .map_or(Datum::Null, Datum::Bool))
}

fn shift(name: &'static str, l: S) -> Option<BinaryFn> {
    let f: OperatorFn = match name {
        "<<" => {
            |_, l, r| int_op(S::Int8, l, r, |a, b| u32::try_from(b).ok().map(|b| a.wrapping_shl(b)))
        }
        ">>" => {
            |_, l, r| int_op(S::Int8, l, r, |a, b| u32::try_from(b).ok().map(|b| a.wrapping_shr(b)))
        }
        _ => return None,
    };
    Some(BinaryFn::new(name, [l, S::Int8, l], f))
}

/// Returns the shift of an integer within its own width. It corrects that of 0.1-10, which gives
/// results outside the narrow types.
pub fn narrow_shift(name: &'static str, ty: S) -> Option<BinaryFn> {
    #[expect(clippy::cast_possible_truncation, reason = "bits are shifted out")]
    let ops: [OperatorFn; 3] = match name {
        "<<" => [
            |_, l, r| int_op(S::Int2, l, r, |a, b| Some(((a << (b & 31)) as i16).into())),
            |_, l, r| int_op(S::Int4, l, r, |a, b| Some(((a << (b & 31)) as i32).into())),
            |_, l, r| int_op(S::Int8, l, r, |a, b| Some(a << (b & 63))),
        ],
        ">>" => [
            |_, l, r| int_op(S::Int2, l, r, |a, b| Some(a >> (b & 31))),
            |_, l, r| int_op(S::Int4, l, r, |a, b| Some(a >> (b & 31))),
            |_, l, r| int_op(S::Int8, l, r, |a, b| Some(a >> (b & 63))),
        ],
        _ => return None,
    };
    ty.is_int().then(|| BinaryFn::new(name, [ty, S::Int4, ty], by_int_width(ty, ops)))
}

/// Multiplies or divides floats. PostgreSQL also refuses a result that underflows to zero.
fn postgres_float_op<const DIVIDES: bool, const IS_REAL: bool>(
    _: &EvalCtx<'_>,
    l: &Datum,
    r: &Datum,
) -> Result<Datum> {
    let (Datum::Float(a), Datum::Float(b)) = (l, r) else { return Err(mismatch()) };
    if DIVIDES && *b == 0.0 && !a.is_nan() {
        return Err(division_by_zero());
    }
    let exact = if DIVIDES { a / b } else { a * b };
    let value = math::finite(
        if IS_REAL { round_float4(exact) } else { exact },
        if b.is_finite() { *a } else { *b },
    )?;
    math::nonzero(value, *a == 0.0 || *b == 0.0 || b.is_infinite()).map(Datum::Float)
}

impl BinaryFn {
    /// Returns the operator's variant for PostgreSQL's semantics, or else the operator.
    #[must_use]
    pub fn for_postgres(self) -> Self {
        let variant: Option<OperatorFn> = match (self.name, self.result) {
            _ if self.left == S::Jsonb => json::operators::postgres_variant(self.name),
            ("*", S::Float4) => Some(postgres_float_op::<false, true>),
            ("*", S::Float8) => Some(postgres_float_op::<false, false>),
            ("/", S::Float4) => Some(postgres_float_op::<true, true>),
            ("/", S::Float8) => Some(postgres_float_op::<true, false>),
            ("^", S::Float8) => Some(|_, l, r| match (l, r) {
                (Datum::Float(a), Datum::Float(b)) => {
                    math::power(*a, *b, Semantics::Postgres).map(Datum::Float)
                }
                _ => Err(mismatch()),
            }),
            ("^", S::Numeric) => Some(|_, l, r| {
                dec_op(l, r, |x, y| transcendental::power(x, y, Semantics::Postgres))
            }),
            (name, _) => regex_op::<true>(name),
        };
        variant.map_or(self, |f| Self { f, semantics: Semantics::Postgres, ..self })
    }

    /// Returns a comparison in PostgreSQL's order, for a type whose stored order differs.
    pub fn postgres_order(op: CmpOp, ty: S) -> Option<Self> {
        let f: OperatorFn = match op {
            _ if !Semantics::Postgres.for_order_of(ty).is_postgres() => return None,
            CmpOp::Eq | CmpOp::NotEq => return None,
            CmpOp::Lt => |_, l, r| Ok(Datum::Bool(l.compare(r, Semantics::Postgres).is_lt())),
            CmpOp::LtEq => |_, l, r| Ok(Datum::Bool(l.compare(r, Semantics::Postgres).is_le())),
            CmpOp::Gt => |_, l, r| Ok(Datum::Bool(l.compare(r, Semantics::Postgres).is_gt())),
            CmpOp::GtEq => |_, l, r| Ok(Datum::Bool(l.compare(r, Semantics::Postgres).is_ge())),
        };
        Some(Self {
            semantics: Semantics::Postgres,
            ..Self::new(op.as_str(), [ty, ty, S::Bool], f)
        })
    }

    /// Returns the comparison that the operator makes, if it is one of [`Self::postgres_order`].
    pub fn comparison(&self) -> Option<CmpOp> {
        CmpOp::named(self.name)
    }
}

/// Resolves the binary operator `name` for the operand types, if there is one.
pub fn binary(name: &'static str, l: S, r: S) -> Option<BinaryFn> {
    if let Some(op) = json::operators::find(name, l, r) {
        return Some(op);
    }
    if name == "||" {
        return concat(name, l, r);
    }
    if name.contains('~') {
        let textual = |ty: S| ty.is_string() || ty == S::Unknown;
        let f = pattern_op(name).filter(|_| textual(l) && textual(r))?;
        return Some(BinaryFn::new(name, [S::Text, S::Text, S::Bool], f));
    }
    if let Some(op) = array_op(name, l, r) {
        return Some(op);
    }
    let number = |ty: S| ty.is_number();
    match (l, r) {
        (l, r) if number(l) && number(r) => match name {
            "<<" | ">>" if l.is_int() && r.is_int() => shift(name, l),
            "^" if l != S::Numeric && r != S::Numeric => arithmetic(name, S::Float8),
            "^" => arithmetic(name, common_number(l, r)),
            _ => arithmetic(name, common_number(l, r)),
        },
        // Try an untyped literal as the other operand's type, then as an interval or a float.
        (S::Unknown, t) if number(t) => binary(name, t, t),
        (t, S::Unknown) if number(t) => binary(name, t, t),
        (S::Unknown, S::Unknown) => arithmetic(name, S::Float8),
        (S::Unknown, t) => resolve_datetime_op(name, t, t)
            .or_else(|| resolve_datetime_op(name, S::Interval, t))
            .or_else(|| resolve_datetime_op(name, S::Float8, t)),
        (t, S::Unknown) => resolve_datetime_op(name, t, t)
            .or_else(|| resolve_datetime_op(name, t, S::Interval))
            .or_else(|| resolve_datetime_op(name, t, S::Float8)),
        (l, r) => resolve_datetime_op(name, l, r),
    }
}

/// Returns the type in which two operands are compared, or `None` if they are not comparable.
pub fn comparison_type(l: S, r: S) -> Option<S> {
    use Category as C;
    let bare = |ty: S| match ty {
        // char(n) compares without its padding; all strings compare as text.
        S::Bpchar | S::Varchar | S::Name | S::QChar => S::Text,
        other => other,
    };
    match (l, r) {
        _ if !l.has_order() || !r.has_order() => None,
        (S::Unknown, S::Unknown) => Some(S::Text),
        (S::Inet | S::Cidr, S::Inet | S::Cidr | S::Unknown) | (S::Unknown, S::Cidr) => {
            Some(S::Inet)
        }
        (S::Bit, S::Varbit) | (S::Varbit, S::Bit) => Some(S::Varbit),
        (S::Time, S::TimeTz) | (S::TimeTz, S::Time) => Some(S::TimeTz),
        (S::Unknown, t) | (t, S::Unknown) => Some(if t == S::Bpchar { S::Text } else { t }),
        (l, r) if l == r => Some(if l == S::Bpchar { S::Text } else { l }),
        (l, r) if l.is_oid() && r.is_oid() => Some(S::Oid),
        (l, r) if (l.is_oid() && r.is_int()) || (l.is_int() && r.is_oid()) => Some(S::Oid),
        (l, r) if l.is_number() && r.is_number() => Some(common_number(l, r)),
        (l, r) if l.is_string() && r.is_string() => Some(bare(l)),
        (l, r) if l.category() == C::DateTime && r.category() == C::DateTime => match (l, r) {
            (S::Time | S::TimeTz, _) | (_, S::Time | S::TimeTz) => None,
            (S::TimestampTz, _) | (_, S::TimestampTz) => Some(S::TimestampTz),
            _ => Some(S::Timestamp),
        },
        (S::Array(a), S::Array(b)) => comparison_type(*a, *b)?.array_of(),
        (S::Regclass, r) if r.is_string() => Some(S::Regclass),
        (l, S::Regclass) if l.is_string() => Some(S::Regclass),
        _ => None,
    }
}

/// Evaluates `-x`.
pub(crate) fn negate(ty: S, value: &Datum) -> Result<Datum> {
    Ok(match value {
        Datum::Null => Datum::Null,
        Datum::Int(v) => {
            Datum::Int(check_int(v.checked_neg().ok_or_else(|| int_overflow(ty))?, ty)?)
        }
        Datum::Float(v) => Datum::Float(-v),
        Datum::Decimal(v) => Datum::decimal(v.neg()),
        Datum::Interval(v) => Datum::Interval(v.checked_neg()?),
        _ => return Err(mismatch()),
    })
}
