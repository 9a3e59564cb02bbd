//! Logarithms, exponentials and powers of NUMERIC values, accurate to the last digit.
//!
//! Floats only estimate a result's magnitude (its *weight*). That decides the scale, as in
//! PostgreSQL 16: at least 16 significant digits, at least the scale of the arguments, and at most
//! 1,000. The digits come from power series over integers with guard digits.

use std::f64::consts::{LN_10, LOG10_E};

use bigdecimal::num_bigint::BigInt;
use bigdecimal::{BigDecimal, One as _, Signed as _, ToPrimitive as _, Zero as _};
use crdb_value::cast::int_to_float;
use crdb_value::{Decimal, Result, Semantics, SqlError, numeric_overflow, pow10};

use super::math;

const SIGNIFICANT_DIGITS: i64 = 16;
const MAX_RESULT_SCALE: i64 = 1000;
/// Extra digits that absorb the rounding errors of a series.
const GUARD_DIGITS: i64 = 24;
/// Beyond e^6000 a result overflows, as in PostgreSQL. This also limits the cost of a series.
const MAX_WEIGHT: f64 = 6000.0 * LOG10_E;
/// The maximum number of digits of a power that is computed exactly.
const MAX_EXACT_DIGITS: f64 = 131_072.0;

/// Returns the natural logarithm.
pub(super) fn ln(x: &Decimal) -> Result<Decimal> {
    let Some(positive) = &check_positive(x)? else { return Ok(x.clone()) };
    let scale = result_scale(ln_weight(positive), &[x]);
    Ok(Decimal::from(ln_at(positive, scale)).round(scale))
}

/// Returns the logarithm of `x` to `base`.
pub(super) fn log(base: &Decimal, x: &Decimal) -> Result<Decimal> {
    if *base == Decimal::NaN || *x == Decimal::NaN {
        return Ok(Decimal::NaN);
    }
    let (Some(b), Some(a)) = (&check_positive(base)?, &check_positive(x)?) else {
        return ln(x)?.div(&ln(base)?);
    };
    // A base near 1 has a tiny logarithm, and the division magnifies every error by it.
    let lost = ln_weight(b).min(0.0).abs();
    if lost > int_to_float(MAX_RESULT_SCALE) {
        return Err(numeric_overflow());
    }
    let scale = result_scale(ln_weight(a) - ln_weight(b), &[base, x]);
    let [a, b] = [a, b].map(|it| Decimal::from(ln_at(it, scale + 2 * truncate_to_i64(lost))));
    Ok(a.div(&b)?.round(scale))
}

/// Returns e to the power of `x`.
pub(super) fn exp(x: &Decimal) -> Result<Decimal> {
    let Decimal::Finite(finite) = x else { return Decimal::from_f64(x.to_f64().exp()) };
    let weight = x.to_f64() * LOG10_E;
    exponential(weight, result_scale(weight, &[x]), |_| finite.to_big().into_owned())
}

/// Returns the square root of a number that is not negative, rounded to `scale`.
pub(super) fn sqrt(x: &BigDecimal, scale: i64) -> Decimal {
    Decimal::from(BigDecimal::new(to_fixed(x, 2 * (scale + 1)).sqrt(), scale + 1)).round(scale)
}

/// Returns `x` to the power of `y`.
pub(super) fn power(x: &Decimal, y: &Decimal, semantics: Semantics) -> Result<Decimal> {
    let (Decimal::Finite(base), Decimal::Finite(exponent)) = (x, y) else {
        let exponent_class =
            if let Decimal::Finite(it) = y { Some(class_of(&it.to_big())) } else { None };
        // A finite operand only counts by its sign and its side of 1, which a float may lose.
        let [x, y] = [x, y].map(|it| match (it, it.to_f64()) {
            (Decimal::Finite(_), float) if float.is_infinite() => f64::MAX.copysign(float),
            (_, float) => float,
        });
        // A float also loses the fraction and the parity of a large exponent.
        let y = match exponent_class {
            Some(size) if y != 0.0 => f64::copysign(size, y),
            _ => y,
        };
        return Decimal::from_f64(math::power(x, y, Semantics::Cockroach)? + 0.0);
    };
    let (base, exponent) = (&*base.to_big(), &*exponent.to_big());
    let zero_inverted = base.is_zero() && exponent.is_negative();
    math::check_power(zero_inverted, base.is_negative() && !exponent.is_integer())?;
    // PostgreSQL 15 ignores the size of the result if the exponent is an `int4`.
    let is_small = semantics.is_postgres() && exponent.is_integer() && exponent.to_i32().is_some();
    let scale_for =
        |weight| if is_small { result_scale(0.0, &[x]) } else { result_scale(weight, &[x, y]) };
    if base.is_zero() && semantics.is_postgres() && !is_small {
        return Ok(Decimal::zero().round(SIGNIFICANT_DIGITS));
    }
    if base.is_zero() || exponent.is_zero() {
        return Ok(Decimal::from(i64::from(exponent.is_zero())).round(scale_for(0.0)));
    }
    let size = base.abs();
    let weight = power_weight(&size, exponent);
    let scale = scale_for(weight);
    let result = match exact_power(&size, exponent, scale) {
        Some(exact) => Decimal::from(exact).round(scale),
        // PostgreSQL computes such a power by squaring, which the series cannot replace.
        None if is_small && (MAX_WEIGHT..MAX_EXACT_DIGITS).contains(&weight) => {
            return Err(SqlError::unsupported("a power with so many digits"));
        }
        None => exponential(weight, scale, |digits| {
            ln_at(&size, digits + truncate_to_i64(log10(exponent)).max(0)) * exponent
        })?,
    };
    let odd = base.is_negative() && to_fixed(exponent, 0).bit(0);
    Ok(if odd { result.neg() } else { result })
}

/// Returns a small number that is a fraction, odd or even like `x`.
fn class_of(x: &BigDecimal) -> f64 {
    match (x.is_integer(), to_fixed(x, 0).bit(0)) {
        (false, _) => 0.5,
        (true, true) => 1.0,
        (true, false) => 2.0,
    }
}

/// Computes an integer power exactly if it is short enough. A series could round a tie wrongly.
fn exact_power(base: &BigDecimal, exponent: &BigDecimal, scale: i64) -> Option<BigDecimal> {
    let n = exponent.to_i32().filter(|_| exponent.is_integer())?.unsigned_abs();
    let (digits, point) = base.as_bigint_and_exponent();
    let length = int_to_float(point) + log10(base).max(0.0);
    if length * f64::from(n) >= MAX_EXACT_DIGITS {
        return None;
    }
    let (digits, point) = (digits.pow(n), point * i64::from(n));
    Some(if exponent.is_negative() {
        BigDecimal::new(pow10(point + scale + 1) / digits, scale + 1)
    } else {
        BigDecimal::new(digits, point)
    })
}

/// Checks that the argument of a logarithm is positive. Returns `None` for NaN and infinity.
fn check_positive(x: &Decimal) -> Result<Option<BigDecimal>> {
    if *x != Decimal::NaN {
        math::check_logarithm(x.cmp(&Decimal::zero()))?;
    }
    Ok(if let Decimal::Finite(finite) = x { Some(finite.to_big().into_owned()) } else { None })
}

/// Returns the scale for a result of about 10^`weight`.
fn result_scale(weight: f64, arguments: &[&Decimal]) -> i64 {
    let needed = SIGNIFICANT_DIGITS.saturating_sub(truncate_to_i64(weight));
    arguments.iter().map(|it| it.scale()).fold(needed, i64::max).clamp(0, MAX_RESULT_SCALE)
}

#[expect(clippy::cast_possible_truncation, reason = "an estimate, which may saturate")]
fn truncate_to_i64(estimate: f64) -> i64 {
    estimate as i64
}

/// Estimates log10 |x|, even if a float cannot hold x.
fn log10(x: &BigDecimal) -> f64 {
    let (digits, scale) = x.with_prec(16).into_bigint_and_exponent();
    digits.abs().to_f64().map_or(0.0, f64::log10) - int_to_float(scale)
}

/// Estimates the weight of ln x, as a whole number.
fn ln_weight(x: &BigDecimal) -> f64 {
    let distance = x - BigDecimal::one();
    if distance.is_zero() {
        0.0
    } else if log10(&distance) <= -1.0 {
        log10(&distance).floor()
    } else {
        (log10(x) * LN_10).abs().log10().trunc()
    }
}

/// Estimates log10 of base^exponent.
fn power_weight(base: &BigDecimal, exponent: &BigDecimal) -> f64 {
    let float = |it: BigDecimal| Decimal::from(it.with_prec(17)).to_f64();
    let distance = base - BigDecimal::one();
    // This close to 1 a float loses the logarithm, but ln x is almost x - 1.
    if log10(&distance) < -8.0 {
        float(distance * exponent) * LOG10_E
    } else {
        log10(base) * float(exponent.clone())
    }
}

fn to_fixed(x: &BigDecimal, scale: i64) -> BigInt {
    x.with_scale(scale).into_bigint_and_exponent().0
}

/// Computes ln x with guard digits beyond `scale`, by ln(m 10^k) = ln m + k ln 10.
fn ln_at(x: &BigDecimal, scale: i64) -> BigDecimal {
    let scale = scale + GUARD_DIGITS;
    let (one, k) = (pow10(scale), truncate_to_i64(log10(x)));
    let mut sum = ln_fixed(to_fixed(x, scale - k), &one);
    if k != 0 {
        sum += ln_fixed(&one * 10u32, &one) * k;
    }
    BigDecimal::new(sum, scale)
}

/// ln x = 2 (z + z^3/3 + z^5/5 + ...) with z = (x - 1) / (x + 1), in units of 1 / `one`.
fn ln_fixed(mut x: BigInt, one: &BigInt) -> BigInt {
    // Each square root halves the logarithm, and makes the series converge faster.
    let mut doublings = 1u32;
    while (&x - one).abs() * 1000u32 > *one {
        x = (x * one).sqrt();
        doublings += 1;
    }
    let mut term = (&x - one) * one / (x + one);
    let square = &term * &term / one;
    let (mut sum, mut divisor) = (BigInt::zero(), 1u32);
    while !term.is_zero() {
        sum += &term / divisor;
        term = term * &square / one;
        divisor += 2;
    }
    sum << doublings
}

/// Computes e^x rounded to `scale`, given its weight. `argument` returns x to a given number of
/// decimal places.
fn exponential(
    weight: f64,
    scale: i64,
    argument: impl FnOnce(i64) -> BigDecimal,
) -> Result<Decimal> {
    // After this many halvings, the largest argument is below 0.01.
    const HALVINGS: u32 = 20;
    if weight >= MAX_WEIGHT {
        return Err(numeric_overflow());
    }
    if weight <= -MAX_WEIGHT {
        return Ok(Decimal::zero().round(scale));
    }
    let places = scale + truncate_to_i64(weight).max(0) + GUARD_DIGITS;
    let (one, x) = (pow10(places), to_fixed(&argument(places), places) >> HALVINGS);
    let (mut sum, mut term, mut n) = (BigInt::zero(), one.clone(), 0u32);
    while !term.is_zero() {
        sum += &term;
        n += 1;
        term = term * &x / &one / n;
    }
    for _ in 0..HALVINGS {
        sum = &sum * &sum / &one;
    }
    Ok(Decimal::from(BigDecimal::new(sum, places)).round(scale))
}
