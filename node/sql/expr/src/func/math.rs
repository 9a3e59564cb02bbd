//! Mathematical functions.

use std::cmp::Ordering;

use bigdecimal::num_bigint::BigInt;
use bigdecimal::{BigDecimal, RoundingMode};
use crdb_value::cast::{check_int, int_overflow};
use crdb_value::{Datum, Decimal, Result, Semantics, SqlError, SqlState, SqlType as S};
use num_integer::Integer as _;
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};

use super::builtin::t::{FLOAT, INT, INT2, INT4, INT8, NUM, REAL};
use super::builtin::{Arg, Builtin, Origin, Ret, decimal_at, float_at, int_at, invalid};
use super::transcendental;
use crate::EvalCtx;

fn float(value: f64) -> Result<Datum> {
    Ok(Datum::Float(value))
}

fn dec(value: Decimal) -> Result<Datum> {
    Ok(Datum::decimal(value))
}

pub(super) fn finite(value: f64, from: f64) -> Result<f64> {
    if value.is_infinite() && from.is_finite() {
        return Err(SqlError::new(SqlState::NUMERIC_OUT_OF_RANGE, "value out of range: overflow"));
    }
    Ok(value)
}

/// Fails if a float has become zero, unless `may_be_zero`. Only PostgreSQL's semantics check it.
pub(super) fn nonzero(value: f64, may_be_zero: bool) -> Result<f64> {
    if value == 0.0 && !may_be_zero {
        return Err(SqlError::new(SqlState::NUMERIC_OUT_OF_RANGE, "value out of range: underflow"));
    }
    Ok(value)
}

/// Fails unless the argument of a logarithm is positive. `sign` is its comparison with zero.
pub(super) fn check_logarithm(sign: Ordering) -> Result<()> {
    let message = match sign {
        Ordering::Greater => return Ok(()),
        Ordering::Equal => "cannot take logarithm of zero",
        Ordering::Less => "cannot take logarithm of a negative number",
    };
    Err(SqlError::new(SqlState::LOG_ARGUMENT, message))
}

fn logarithm(x: f64, f: fn(f64) -> f64) -> Result<Datum> {
    x.partial_cmp(&0.0).map_or(Ok(()), check_logarithm)?;
    float(f(x))
}

fn decimal_log(ctx: &EvalCtx<'_>, args: &[Datum]) -> Result<Datum> {
    let (base, x) = (decimal_at(args, 0), decimal_at(args, 1));
    // PostgreSQL's logarithm of infinity is infinity, even to a base of 1 or less.
    let has_valid_base = matches!(base, Decimal::Finite(_)) && base > Decimal::zero();
    if ctx.is_postgres() && has_valid_base && x == Decimal::PosInfinity {
        return dec(x);
    }
    dec(transcendental::log(&base, &x)?)
}

fn decimal_log10(x: &Decimal) -> Result<Datum> {
    dec(transcendental::log(&Decimal::from(10i64), x)?)
}

/// Fails for the two kinds of power that have no real result.
pub(super) fn check_power(inverts_zero: bool, root_of_negative: bool) -> Result<()> {
    let message = match (inverts_zero, root_of_negative) {
        (true, _) => "zero raised to a negative power is undefined",
        (_, true) => "a negative number raised to a non-integer power yields a complex result",
        _ => return Ok(()),
    };
    Err(SqlError::new(SqlState::POWER_ARGUMENT, message))
}

pub(super) fn power(x: f64, y: f64, semantics: Semantics) -> Result<f64> {
    check_power(x == 0.0 && y < 0.0, x < 0.0 && y.fract() != 0.0 && y.is_finite())?;
    let is_exact = x == 0.0 || x.is_infinite() || y.is_infinite();
    nonzero(
        finite(x.powf(y), if is_exact { f64::INFINITY } else { x })?,
        is_exact || !semantics.is_postgres(),
    )
}

fn float_power(ctx: &EvalCtx<'_>, args: &[Datum]) -> Result<Datum> {
    float(power(float_at(args, 0), float_at(args, 1), ctx.binding.semantics)?)
}

fn decimal_power(ctx: &EvalCtx<'_>, args: &[Datum]) -> Result<Datum> {
    dec(transcendental::power(&decimal_at(args, 0), &decimal_at(args, 1), ctx.binding.semantics)?)
}

/// Returns the result of an integer function, which must fit the type of its call.
fn fitted(ctx: &EvalCtx<'_>, value: Option<i64>) -> Result<Datum> {
    let ty = if ctx.binding.result.is_int() { ctx.binding.result } else { S::Int8 };
    check_int(value.ok_or_else(|| int_overflow(ty))?, ty).map(Datum::Int)
}

fn int_abs(ctx: &EvalCtx<'_>, args: &[Datum]) -> Result<Datum> {
    fitted(ctx, int_at(args, 0).checked_abs())
}

fn int_mod(_: &EvalCtx<'_>, args: &[Datum]) -> Result<Datum> {
    match int_at(args, 1) {
        0 => Err(SqlError::new(SqlState::DIVISION_BY_ZERO, "division by zero")),
        divisor => Ok(Datum::Int(int_at(args, 0).wrapping_rem(divisor))),
    }
}

fn int_gcd(ctx: &EvalCtx<'_>, args: &[Datum]) -> Result<Datum> {
    fitted(ctx, gcd(int_at(args, 0), int_at(args, 1)))
}

fn int_lcm(ctx: &EvalCtx<'_>, args: &[Datum]) -> Result<Datum> {
    let (x, y) = (int_at(args, 0), int_at(args, 1));
    let multiple = || (x / gcd(x, y)?).checked_mul(y)?.checked_abs();
    fitted(ctx, if x == 0 || y == 0 { Some(0) } else { multiple() })
}

/// Returns the greatest common divisor of two numerics, or their least common `MULTIPLE`.
fn decimal_gcd<const MULTIPLE: bool>(_: &EvalCtx<'_>, args: &[Datum]) -> Result<Datum> {
    let (x, y) = (decimal_at(args, 0), decimal_at(args, 1));
    let (Decimal::Finite(a), Decimal::Finite(b)) = (&x, &y) else { return dec(Decimal::NaN) };
    let scale = x.scale().max(y.scale());
    let [a, b] = [a, b].map(|it| it.to_big().with_scale(scale).into_bigint_and_exponent().0);
    let digits = if MULTIPLE { a.lcm(&b) } else { a.gcd(&b) };
    dec(Decimal::from(BigDecimal::new(digits, scale)).add(&Decimal::zero())?)
}

fn factorial(_: &EvalCtx<'_>, args: &[Datum]) -> Result<Datum> {
    /// The largest number whose factorial fits a numeric.
    const MAX: i64 = 32_177;
    match int_at(args, 0) {
        ..0 => Err(SqlError::new(
            SqlState::NUMERIC_OUT_OF_RANGE,
            "factorial of a negative number is undefined",
        )),
        n @ ..=MAX => dec(BigDecimal::from((1..=n).product::<BigInt>()).into()),
        _ => Err(crdb_value::numeric_overflow()),
    }
}

/// Returns the number of fractional digits of a numeric, without its trailing zeros.
fn min_scale(value: &Decimal) -> Option<i64> {
    let Decimal::Finite(finite) = value else { return None };
    Some(finite.to_big().normalized().fractional_digit_count().max(0))
}

fn extreme<const IS_GREATEST: bool>(ctx: &EvalCtx<'_>, args: &[Datum]) -> Result<Datum> {
    let wanted = if IS_GREATEST { Ordering::Greater } else { Ordering::Less };
    // Of equal values, CockroachDB's `greatest` returns the last.
    let replaces =
        |order: Ordering| order == wanted || order.is_eq() && IS_GREATEST && !ctx.is_postgres();
    let values = args.iter().filter(|it| !it.is_null());
    let best =
        values.reduce(
            |best, it| if replaces(it.compare(best, ctx.binding.semantics)) { it } else { best },
        );
    Ok(best.cloned().unwrap_or_default())
}

fn set_seed(ctx: &EvalCtx<'_>, args: &[Datum]) -> Result<Datum> {
    let seed = float_at(args, 0);
    if !(-1.0..=1.0).contains(&seed) {
        return Err(invalid(format!("setseed parameter {seed} is out of allowed range [-1,1]")));
    }
    *ctx.env.seeded.lock() = Some(StdRng::seed_from_u64(seed.to_bits()));
    Ok(Datum::text(""))
}

fn random(ctx: &EvalCtx<'_>, _: &[Datum]) -> Result<Datum> {
    float(
        ctx.env.seeded.lock().as_mut().map_or_else(|| ctx.env.node.random_f64(), |it| it.random()),
    )
}

pub(super) fn sqrt(x: f64) -> Result<Datum> {
    if x < 0.0 {
        return Err(SqlError::new(
            SqlState::POWER_ARGUMENT,
            "cannot take square root of a negative number",
        ));
    }
    float(x.sqrt())
}

/// Returns the square root of a decimal. It has a scale of at least 15, or with PostgreSQL's
/// semantics about 16 significant digits.
fn decimal_sqrt(x: &Decimal, semantics: Semantics) -> Result<Datum> {
    match x {
        Decimal::Finite(d) => {
            let value = d.to_big();
            if *x < Decimal::zero() {
                return sqrt(-1.0);
            }
            // PostgreSQL counts the weight in groups of four digits.
            let is_weighed = semantics.is_postgres() && *x != Decimal::zero();
            let weight = if is_weighed { value.order_of_magnitude().div_euclid(4) } else { 0 };
            let scale = (15 - 2 * weight).max(x.scale()).max(0);
            dec(transcendental::sqrt(&value, if is_weighed { scale.min(1000) } else { scale }))
        }
        Decimal::NegInfinity => sqrt(-1.0),
        other => dec(other.clone()),
    }
}

fn gcd(mut a: i64, mut b: i64) -> Option<i64> {
    while b != 0 {
        (a, b) = (b, a.wrapping_rem(b));
    }
    a.checked_abs()
}

/// Like [`width_bucket`], computed in numerics.
fn decimal_width_bucket(_: &EvalCtx<'_>, args: &[Datum]) -> Result<Datum> {
    let ([x, low, high], count) = ([0, 1, 2].map(|at| decimal_at(args, at)), int_at(args, 3));
    // Stand-ins that compare as the values do give the errors and the outer buckets.
    let rank = |it: &Decimal| match it {
        Decimal::Finite(_) => [&x, &low, &high].iter().map(|other| f64::from(it > *other)).sum(),
        _ => it.to_f64(),
    };
    match width_bucket(rank(&x), rank(&low), rank(&high), count)? {
        Datum::Int(inner) if (1..=count).contains(&inner) => {
            let bucket = x.sub(&low)?.mul(&count.into())?.div(&high.sub(&low)?)?;
            let before = bucket.with_mode(0, RoundingMode::Floor).to_i64().unwrap_or(0);
            check_int(before + 1, S::Int4).map(Datum::Int)
        }
        outer => Ok(outer),
    }
}

fn float_width_bucket(ctx: &EvalCtx<'_>, args: &[Datum]) -> Result<Datum> {
    let ([x, low, high], count) = ([0, 1, 2].map(|at| float_at(args, at)), int_at(args, 3));
    // PostgreSQL 15 multiplies first, which rounds differently at the bounds of a bucket.
    let position = crdb_value::cast::int_to_float(count) * (x - low) / (high - low) + 1.0;
    match width_bucket(x, low, high, count)? {
        #[expect(clippy::cast_possible_truncation, reason = "lies between 1 and count + 1")]
        Datum::Int(inner) if ctx.is_postgres() && (1..=count).contains(&inner) => {
            match position < f64::from(i32::MAX) + 1.0 {
                true => Ok(Datum::Int(position as i64)),
                false => Err(SqlError::unsupported("a width_bucket() whose arithmetic overflows")),
            }
        }
        bucket => Ok(bucket),
    }
}

/// Returns the bucket of `x` among `count` equal buckets. The bounds may be in descending order.
fn width_bucket(x: f64, low: f64, high: f64, count: i64) -> Result<Datum> {
    let wrong = |what: &str| Err(SqlError::new(SqlState::WIDTH_BUCKET_ARGUMENT, what));
    if !(1..=i64::from(i32::MAX)).contains(&count) {
        return wrong("count must be greater than zero and at most 2147483647");
    }
    if x.is_nan() || low.is_nan() || high.is_nan() {
        return wrong("operand, lower bound, and upper bound cannot be NaN");
    }
    if low.is_infinite() || high.is_infinite() {
        return wrong("lower and upper bounds must be finite");
    }
    if low.partial_cmp(&high) == Some(Ordering::Equal) {
        return wrong("lower bound cannot equal upper bound");
    }
    let (before, after) = if low < high { (x < low, x >= high) } else { (x > low, x <= high) };
    if before {
        return Ok(Datum::Int(0));
    }
    if after {
        return check_int(count + 1, S::Int4).map(Datum::Int);
    }
    // Halve the operands, because `high - low` may overflow a float.
    let part = (x / 2.0 - low / 2.0) / (high / 2.0 - low / 2.0);
    #[expect(clippy::cast_possible_truncation, reason = "lies between 0 and count")]
    let bucket = (part * crdb_value::cast::int_to_float(count)).floor() as i64;
    Ok(Datum::Int(bucket.min(count - 1) + 1))
}

pub(super) const TABLE: &[Builtin] = &[
    Builtin::new("abs", &[INT8], S::Int8, int_abs),
    Builtin::added("abs", &[INT4], S::Int4, int_abs).typed(),
    Builtin::added("abs", &[INT2], S::Int2, int_abs).typed(),
    Builtin::new("abs", &[REAL], S::Float4, |_, a| float(float_at(a, 0).abs()))
        .origin(Origin::Corrected),
    Builtin::new("abs", &[NUM], S::Numeric, |_, a| dec(decimal_at(a, 0).abs())),
    Builtin::new("abs", &[FLOAT], S::Float8, |_, a| float(float_at(a, 0).abs())),
    Builtin::new("sign", &[NUM], S::Numeric, |_, a| {
        dec(match decimal_at(a, 0) {
            Decimal::NaN => Decimal::NaN,
            x => Decimal::from(x.cmp(&Decimal::zero()) as i64),
        })
    }),
    Builtin::new("sign", &[FLOAT], S::Float8, |_, a| {
        let x = float_at(a, 0);
        float(if x == 0.0 || x.is_nan() { 0.0 } else { x.signum() })
    }),
    Builtin::new("ceil", &[NUM], S::Numeric, |_, a| {
        dec(decimal_at(a, 0).with_mode(0, RoundingMode::Ceiling))
    }),
    Builtin::new("ceil", &[FLOAT], S::Float8, |_, a| float(float_at(a, 0).ceil())),
    Builtin::new("ceiling", &[NUM], S::Numeric, |_, a| {
        dec(decimal_at(a, 0).with_mode(0, RoundingMode::Ceiling))
    }),
    Builtin::new("ceiling", &[FLOAT], S::Float8, |_, a| float(float_at(a, 0).ceil())),
    Builtin::new("floor", &[NUM], S::Numeric, |_, a| {
        dec(decimal_at(a, 0).with_mode(0, RoundingMode::Floor))
    }),
    Builtin::new("floor", &[FLOAT], S::Float8, |_, a| float(float_at(a, 0).floor())),
    Builtin::new("round", &[NUM], S::Numeric, |_, a| dec(decimal_at(a, 0).round(0))),
    Builtin::new("round", &[FLOAT], S::Float8, |_, a| float(float_at(a, 0).round_ties_even())),
    Builtin::new(
        "round",
        &[NUM, INT],
        S::Numeric,
        |_, a| dec(decimal_at(a, 0).round(int_at(a, 1))),
    ),
    Builtin::new("round", &[FLOAT, INT], S::Float8, |_, a| {
        let rounded =
            Decimal::from_f64(float_at(a, 0))?.with_mode(int_at(a, 1), RoundingMode::HalfEven);
        float(rounded.to_f64())
    })
    .origin(Origin::Cockroach),
    Builtin::new("trunc", &[NUM], S::Numeric, |_, a| {
        dec(decimal_at(a, 0).with_mode(0, RoundingMode::Down))
    }),
    Builtin::new("trunc", &[FLOAT], S::Float8, |_, a| float(float_at(a, 0).trunc())),
    Builtin::new("trunc", &[NUM, INT], S::Numeric, |_, a| {
        dec(decimal_at(a, 0).with_mode(int_at(a, 1), RoundingMode::Down))
    }),
    Builtin::new("sqrt", &[FLOAT], S::Float8, |_, a| sqrt(float_at(a, 0))),
    Builtin::new("sqrt", &[NUM], S::Numeric, |c, a| {
        decimal_sqrt(&decimal_at(a, 0), c.binding.semantics)
    })
    .by_semantics(),
    // This root is correctly rounded. That of `f64::cbrt` depends on the library that is linked.
    Builtin::new("cbrt", &[FLOAT], S::Float8, |_, a| float(libm::cbrt(float_at(a, 0)))),
    Builtin::new("exp", &[FLOAT], S::Float8, |c, a| {
        let x = float_at(a, 0);
        float(nonzero(finite(x.exp(), x)?, x.is_infinite() || !c.is_postgres())?)
    })
    .by_semantics(),
    Builtin::new("ln", &[FLOAT], S::Float8, |_, a| logarithm(float_at(a, 0), f64::ln)),
    Builtin::new("log", &[FLOAT], S::Float8, |_, a| logarithm(float_at(a, 0), f64::log10)),
    Builtin::new("log10", &[FLOAT], S::Float8, |_, a| logarithm(float_at(a, 0), f64::log10)),
    Builtin::new("exp", &[NUM], S::Numeric, |_, a| dec(transcendental::exp(&decimal_at(a, 0))?)),
    Builtin::new("ln", &[NUM], S::Numeric, |_, a| dec(transcendental::ln(&decimal_at(a, 0))?)),
    Builtin::new("log", &[NUM], S::Numeric, |_, a| decimal_log10(&decimal_at(a, 0))),
    Builtin::new("log10", &[NUM], S::Numeric, |_, a| decimal_log10(&decimal_at(a, 0))),
    Builtin::new("log", &[NUM, NUM], S::Numeric, decimal_log).by_semantics(),
    Builtin::new("power", &[FLOAT, FLOAT], S::Float8, float_power).by_semantics(),
    Builtin::new("power", &[NUM, NUM], S::Numeric, decimal_power).by_semantics(),
    Builtin::new("pow", &[FLOAT, FLOAT], S::Float8, float_power).by_semantics(),
    Builtin::new("pow", &[NUM, NUM], S::Numeric, decimal_power).by_semantics(),
    Builtin::new("mod", &[INT8; 2], S::Int8, int_mod),
    Builtin::added("mod", &[INT4; 2], S::Int4, int_mod),
    Builtin::added("mod", &[INT2; 2], S::Int2, int_mod),
    Builtin::new("mod", &[NUM, NUM], S::Numeric, |_, a| {
        dec(decimal_at(a, 0).rem(&decimal_at(a, 1))?)
    }),
    Builtin::new("div", &[NUM, NUM], S::Numeric, |_, a| {
        dec(decimal_at(a, 0).div_truncated(&decimal_at(a, 1))?)
    }),
    Builtin::new("gcd", &[INT8; 2], S::Int8, int_gcd),
    Builtin::added("gcd", &[INT4; 2], S::Int4, int_gcd).typed(),
    Builtin::added("gcd", &[NUM; 2], S::Numeric, decimal_gcd::<false>),
    Builtin::new("lcm", &[INT8; 2], S::Int8, int_lcm),
    Builtin::added("lcm", &[INT4; 2], S::Int4, int_lcm).typed(),
    Builtin::added("lcm", &[NUM; 2], S::Numeric, decimal_gcd::<true>),
    Builtin::added("factorial", &[INT8], S::Numeric, factorial),
    Builtin::added("min_scale", &[NUM], S::Int4, |_, a| {
        Ok(min_scale(&decimal_at(a, 0)).map_or(Datum::Null, Datum::Int))
    }),
    Builtin::added("trim_scale", &[NUM], S::Numeric, |_, a| {
        let x = decimal_at(a, 0);
        dec(x.round(min_scale(&x).unwrap_or(0)))
    }),
    Builtin::integer("width_bucket", &[FLOAT, FLOAT, FLOAT, INT], float_width_bucket)
        .by_semantics(),
    Builtin::added("width_bucket", &[NUM, NUM, NUM, INT4], S::Int4, decimal_width_bucket),
    Builtin::new("random", &[], S::Float8, random).volatile(),
    Builtin::added("setseed", &[FLOAT], S::Void, set_seed).with_effects(),
    Builtin::new("greatest", &[Arg::Common], S::Text, extreme::<true>)
        .variadic()
        .non_strict()
        .by_semantics()
        .returns(Ret::Elem),
    Builtin::new("least", &[Arg::Common], S::Text, extreme::<false>)
        .variadic()
        .non_strict()
        .by_semantics()
        .returns(Ret::Elem),
];
