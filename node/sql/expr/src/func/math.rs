//! Mathematical functions.

use std::cmp::Ordering;

use bigdecimal::RoundingMode;
use crdb_value::cast::int_overflow;
use crdb_value::{Datum, Decimal, Result, SqlError, SqlState, SqlType as S};

use super::builtin::t::{FLOAT, INT, NUM};
use super::builtin::{Arg, Builtin, Ret, decimal_at, float_at, int_at};
use super::transcendental;

fn float(value: f64) -> Result<Datum> {
    Ok(Datum::Float(value))
}

fn dec(value: Decimal) -> Result<Datum> {
    Ok(Datum::decimal(value))
}

fn finite(value: f64, from: f64) -> Result<f64> {
    if value.is_infinite() && from.is_finite() {
        return Err(SqlError::new(SqlState::NUMERIC_OUT_OF_RANGE, "value out of range: overflow"));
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

pub(super) fn power(x: f64, y: f64) -> Result<f64> {
    check_power(x == 0.0 && y < 0.0, x < 0.0 && y.fract() != 0.0 && y.is_finite())?;
    finite(x.powf(y), x + y)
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

/// Returns the square root of a decimal, with a scale of at least 15.
fn decimal_sqrt(x: &Decimal) -> Result<Datum> {
    match x {
        Decimal::Finite(d) => {
            let root = d.to_big().sqrt().ok_or_else(|| {
                SqlError::new(
                    SqlState::POWER_ARGUMENT,
                    "cannot take square root of a negative number",
                )
            })?;
            dec(Decimal::from(root).round(15.max(x.scale())))
        }
        Decimal::NegInfinity => sqrt(-1.0),
        other => dec(other.clone()),
    }
}

fn gcd(mut a: i64, mut b: i64) -> Result<i64> {
    while b != 0 {
        (a, b) = (b, a.wrapping_rem(b));
    }
    a.checked_abs().ok_or_else(|| int_overflow(S::Int8))
}

/// Returns the bucket of `x` among `count` equal buckets. The bounds may be in descending order.
fn width_bucket(x: f64, low: f64, high: f64, count: i64) -> Result<Datum> {
    let wrong = |what: &str| Err(SqlError::new(SqlState::WIDTH_BUCKET_ARGUMENT, what));
    if !(1..i64::from(i32::MAX)).contains(&count) {
        return wrong("count must be greater than zero and less than 2147483647");
    }
    if x.is_nan() || low.is_nan() || high.is_nan() {
        return wrong("operand, lower bound, and upper bound cannot be NaN");
    }
    if low.is_infinite() || high.is_infinite() {
        return wrong("lower and upper bounds must be finite");
    }
    if low.total_cmp(&high).is_eq() {
        return wrong("lower bound cannot equal upper bound");
    }
    let (before, after) = if low < high { (x < low, x >= high) } else { (x > low, x <= high) };
    if before {
        return Ok(Datum::Int(0));
    }
    if after {
        return Ok(Datum::Int(count + 1));
    }
    // Halve the operands, because `high - low` may overflow a float.
    let part = (x / 2.0 - low / 2.0) / (high / 2.0 - low / 2.0);
    #[expect(clippy::cast_possible_truncation, reason = "lies between 0 and count")]
    let bucket = (part * crdb_value::cast::int_to_float(count)).floor() as i64;
    Ok(Datum::Int(bucket.min(count - 1) + 1))
}

pub(super) const TABLE: &[Builtin] = &[
    Builtin::new("abs", &[INT], S::Int8, |_, a| {
        Ok(Datum::Int(int_at(a, 0).checked_abs().ok_or_else(|| int_overflow(S::Int8))?))
    }),
    Builtin::new("abs", &[NUM], S::Numeric, |_, a| dec(decimal_at(a, 0).abs())),
    Builtin::new("abs", &[FLOAT], S::Float8, |_, a| float(float_at(a, 0).abs())),
    Builtin::new("sign", &[NUM], S::Numeric, |_, a| {
        dec(Decimal::from(decimal_at(a, 0).cmp(&Decimal::zero()) as i64))
    }),
    Builtin::new("sign", &[FLOAT], S::Float8, |_, a| {
        let x = float_at(a, 0);
        float(if x == 0.0 { 0.0 } else { x.signum() })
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
    }),
    Builtin::new("trunc", &[NUM], S::Numeric, |_, a| {
        dec(decimal_at(a, 0).with_mode(0, RoundingMode::Down))
    }),
    Builtin::new("trunc", &[FLOAT], S::Float8, |_, a| float(float_at(a, 0).trunc())),
    Builtin::new("trunc", &[NUM, INT], S::Numeric, |_, a| {
        dec(decimal_at(a, 0).with_mode(int_at(a, 1), RoundingMode::Down))
    }),
    Builtin::new("sqrt", &[FLOAT], S::Float8, |_, a| sqrt(float_at(a, 0))),
    Builtin::new("sqrt", &[NUM], S::Numeric, |_, a| decimal_sqrt(&decimal_at(a, 0))),
    Builtin::new("cbrt", &[FLOAT], S::Float8, |_, a| float(float_at(a, 0).cbrt())),
    Builtin::new("exp", &[FLOAT], S::Float8, |_, a| {
        float(finite(float_at(a, 0).exp(), float_at(a, 0))?)
    }),
    Builtin::new("ln", &[FLOAT], S::Float8, |_, a| logarithm(float_at(a, 0), f64::ln)),
    Builtin::new("log", &[FLOAT], S::Float8, |_, a| logarithm(float_at(a, 0), f64::log10)),
    Builtin::new("log10", &[FLOAT], S::Float8, |_, a| logarithm(float_at(a, 0), f64::log10)),
    Builtin::new("exp", &[NUM], S::Numeric, |_, a| dec(transcendental::exp(&decimal_at(a, 0))?)),
    Builtin::new("ln", &[NUM], S::Numeric, |_, a| dec(transcendental::ln(&decimal_at(a, 0))?)),
    Builtin::new("log", &[NUM], S::Numeric, |_, a| decimal_log10(&decimal_at(a, 0))),
    Builtin::new("log10", &[NUM], S::Numeric, |_, a| decimal_log10(&decimal_at(a, 0))),
    Builtin::new("log", &[NUM, NUM], S::Numeric, |_, a| {
        dec(transcendental::log(&decimal_at(a, 0), &decimal_at(a, 1))?)
    }),
    Builtin::new("power", &[FLOAT, FLOAT], S::Float8, |_, a| {
        float(power(float_at(a, 0), float_at(a, 1))?)
    }),
    Builtin::new("power", &[NUM, NUM], S::Numeric, |_, a| {
        dec(transcendental::power(&decimal_at(a, 0), &decimal_at(a, 1))?)
    }),
    Builtin::new("pow", &[FLOAT, FLOAT], S::Float8, |_, a| {
        float(power(float_at(a, 0), float_at(a, 1))?)
    }),
    Builtin::new("pow", &[NUM, NUM], S::Numeric, |_, a| {
        dec(transcendental::power(&decimal_at(a, 0), &decimal_at(a, 1))?)
    }),
    Builtin::new("mod", &[INT, INT], S::Int8, |_, a| {
        if int_at(a, 1) == 0 {
            return Err(SqlError::new(SqlState::DIVISION_BY_ZERO, "division by zero"));
        }
        Ok(Datum::Int(int_at(a, 0).wrapping_rem(int_at(a, 1))))
    }),
    Builtin::new("mod", &[NUM, NUM], S::Numeric, |_, a| {
        dec(decimal_at(a, 0).rem(&decimal_at(a, 1))?)
    }),
    Builtin::new("div", &[NUM, NUM], S::Numeric, |_, a| {
        dec(decimal_at(a, 0).div_truncated(&decimal_at(a, 1))?)
    }),
    Builtin::new("gcd", &[INT, INT], S::Int8, |_, a| {
        Ok(Datum::Int(gcd(int_at(a, 0), int_at(a, 1))?))
    }),
    Builtin::new("lcm", &[INT, INT], S::Int8, |_, a| {
        let (x, y) = (int_at(a, 0), int_at(a, 1));
        if x == 0 || y == 0 {
            return Ok(Datum::Int(0));
        }
        let value = (x / gcd(x, y)?).checked_mul(y).and_then(i64::checked_abs);
        Ok(Datum::Int(value.ok_or_else(|| int_overflow(S::Int8))?))
    }),
    Builtin::new("pi", &[], S::Float8, |_, _| float(std::f64::consts::PI)),
    Builtin::new("degrees", &[FLOAT], S::Float8, |_, a| float(float_at(a, 0).to_degrees())),
    Builtin::new("radians", &[FLOAT], S::Float8, |_, a| float(float_at(a, 0).to_radians())),
    Builtin::new("sin", &[FLOAT], S::Float8, |_, a| float(float_at(a, 0).sin())),
    Builtin::new("cos", &[FLOAT], S::Float8, |_, a| float(float_at(a, 0).cos())),
    Builtin::new("tan", &[FLOAT], S::Float8, |_, a| float(float_at(a, 0).tan())),
    Builtin::new("asin", &[FLOAT], S::Float8, |_, a| float(float_at(a, 0).asin())),
    Builtin::new("acos", &[FLOAT], S::Float8, |_, a| float(float_at(a, 0).acos())),
    Builtin::new("atan", &[FLOAT], S::Float8, |_, a| float(float_at(a, 0).atan())),
    Builtin::new("atan2", &[FLOAT, FLOAT], S::Float8, |_, a| {
        float(float_at(a, 0).atan2(float_at(a, 1)))
    }),
    Builtin::new("width_bucket", &[FLOAT, FLOAT, FLOAT, INT], S::Int8, |_, a| {
        width_bucket(float_at(a, 0), float_at(a, 1), float_at(a, 2), int_at(a, 3))
    }),
    Builtin::new("random", &[], S::Float8, |c, _| float(c.env.node.random_f64())).volatile(),
    Builtin::new("greatest", &[Arg::Elem], S::Text, |_, a| {
        Ok(a.iter().filter(|v| !v.is_null()).max().cloned().unwrap_or_default())
    })
    .variadic()
    .non_strict()
    .returns(Ret::Elem),
    Builtin::new("least", &[Arg::Elem], S::Text, |_, a| {
        Ok(a.iter().filter(|v| !v.is_null()).min().cloned().unwrap_or_default())
    })
    .variadic()
    .non_strict()
    .returns(Ret::Elem),
];
