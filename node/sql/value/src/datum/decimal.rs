//! NUMERIC: decimals of any size, NaN and the infinities.

use std::fmt;
use std::str::FromStr;

use bigdecimal::num_bigint::BigInt;
use bigdecimal::{BigDecimal, RoundingMode, Signed, ToPrimitive, Zero};

use super::finite::{FiniteDecimal, Small};
use crate::error::{Result, SqlError, SqlState};
use crate::semantics::Semantics;

/// A value of type NUMERIC.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Decimal {
    /// Not a number; equal to itself and sorted below every number, as in CockroachDB.
    NaN,
    /// Below every number.
    NegInfinity,
    /// A number.
    Finite(FiniteDecimal),
    /// Above every number.
    PosInfinity,
}

/// The precision of a quotient: PostgreSQL's minimum of 16 significant digits, plus one group of 4.
const MIN_SIGNIFICANT_DIGITS: i64 = 20;
/// The maximum number of digits after the decimal point.
const MAX_SCALE: i64 = 16_383;
const MAX_DIGITS: u64 = 147_455;
/// PostgreSQL's maximum number of digits before the decimal point.
const MAX_WHOLE_DIGITS: u32 = 131_072;

/// Returns the error for a result with more digits than a numeric can hold (22003).
pub fn overflow() -> SqlError {
    SqlError::new(SqlState::NUMERIC_OUT_OF_RANGE, "value overflows numeric format")
}

impl Decimal {
    /// Zero.
    #[must_use]
    pub fn zero() -> Self {
        0_i64.into()
    }

    #[inline]
    fn small(&self) -> Option<Small> {
        if let Self::Finite(finite) = self { finite.small() } else { None }
    }

    /// Returns the result of an operation on two small values, unless it is not small.
    #[inline]
    fn of_small(&self, other: &Self, op: fn(Small, Small) -> Option<Small>) -> Option<Self> {
        op(self.small()?, other.small()?).map(Self::from)
    }

    fn checked(value: BigDecimal) -> Result<Self> {
        let scale = value.fractional_digit_count();
        if scale > MAX_SCALE {
            return Ok(value.with_scale_round(MAX_SCALE, RoundingMode::HalfUp).into());
        }
        // A negative scale stands for trailing zeros before the point. Expand them.
        let value = if scale < 0 {
            if scale < -131_072 {
                return Err(overflow());
            }
            value.with_scale(0)
        } else {
            value
        };
        if value.digits() > MAX_DIGITS {
            return Err(overflow());
        }
        Ok(value.into())
    }

    /// Converts a float, rounded to 15 significant digits.
    pub fn from_f64(value: f64) -> Result<Self> {
        if value.is_nan() {
            Ok(Self::NaN)
        } else if value.is_infinite() {
            Ok(if value > 0.0 { Self::PosInfinity } else { Self::NegInfinity })
        } else {
            // PostgreSQL's cast from float8 uses the same precision.
            Self::parse(&format!("{value:.14e}")).map(|d| match d {
                Self::Finite(d) => {
                    let plain = d.to_big().normalized();
                    let scale = plain.fractional_digit_count().max(0);
                    plain.with_scale(scale).into()
                }
                other => other,
            })
        }
    }

    /// Returns the nearest float.
    #[must_use]
    pub fn to_f64(&self) -> f64 {
        match self {
            Self::NaN => f64::NAN,
            Self::PosInfinity => f64::INFINITY,
            Self::NegInfinity => f64::NEG_INFINITY,
            Self::Finite(d) => {
                let d = d.to_big();
                f64::from_str(&d.to_string()).ok().or_else(|| d.to_f64()).unwrap_or(f64::NAN)
            }
        }
    }

    /// Returns the nearest integer, with ties away from zero.
    #[must_use]
    pub fn to_i64(&self) -> Option<i64> {
        match self {
            Self::Finite(d) => d.to_big().with_scale_round(0, RoundingMode::HalfUp).to_i64(),
            _ => None,
        }
    }

    /// Reads a literal.
    #[inline]
    pub fn parse(text: &str) -> Result<Self> {
        Self::parse_under(text, Semantics::Cockroach)
    }

    /// Reads a literal. PostgreSQL's semantics refuse more digits than it can hold, instead of
    /// rounding them.
    #[inline]
    pub fn parse_under(text: &str, semantics: Semantics) -> Result<Self> {
        Self::parse_plain(text.as_bytes()).map_or_else(|| Self::parse_any(text, semantics), Ok)
    }

    /// Fails if the number has more digits before the point than PostgreSQL can hold.
    #[inline]
    pub fn check_postgres_range(&self) -> Result<()> {
        // A byte holds fewer than three digits, and counting them is slow.
        let is_long = self.memory() > MAX_WHOLE_DIGITS as usize / 3;
        let Self::Finite(finite) = self else { return Ok(()) };
        let whole = |it: &BigDecimal| it.digits().cast_signed() - it.fractional_digit_count();
        if is_long && whole(&finite.to_big()) > MAX_WHOLE_DIGITS.into() {
            Err(overflow())
        } else {
            Ok(())
        }
    }

    /// Reads a short number without an exponent, quickly. Returns `None` for any other text.
    #[inline]
    #[must_use]
    pub fn parse_plain(text: &[u8]) -> Option<Self> {
        Small::parse(text).map(Self::from)
    }

    fn parse_any(text: &str, semantics: Semantics) -> Result<Self> {
        let trimmed = text.trim();
        let invalid = || {
            SqlError::new(
                SqlState::INVALID_TEXT,
                format!("invalid input syntax for type numeric: \"{text}\""),
            )
        };
        match trimmed.to_ascii_lowercase().as_str() {
            "nan" => return Ok(Self::NaN),
            "infinity" | "inf" | "+infinity" | "+inf" => return Ok(Self::PosInfinity),
            "-infinity" | "-inf" => return Ok(Self::NegInfinity),
            _ => {}
        }
        let (mantissa, exponent) = match trimmed.split_once(['e', 'E']) {
            Some((m, e)) => (m, e.parse::<i64>().map_err(|_| invalid())?),
            None => (trimmed, 0),
        };
        let digits = mantissa.strip_prefix(['+', '-']).unwrap_or(mantissa);
        if digits.is_empty()
            || digits == "."
            || !digits.bytes().all(|b| b.is_ascii_digit() || b == b'.')
            || digits.bytes().filter(|b| *b == b'.').count() > 1
        {
            return Err(invalid());
        }
        let is_postgres = semantics.is_postgres();
        // A zero has no digits that its exponent could shift.
        let is_zero = is_postgres && digits.bytes().all(|b| matches!(b, b'0' | b'.'));
        let exponent = match is_zero && exponent < i64::from(i32::MAX / 2) {
            true => exponent.min(MAX_WHOLE_DIGITS.into()),
            false => exponent,
        };
        if exponent.unsigned_abs() > 150_000 {
            return Err(overflow());
        }
        let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
        let scale = i64::try_from(fraction.len()).map_err(|_| overflow())? - exponent;
        let int = BigInt::from_str(&format!("{whole}{fraction}")).map_err(|_| invalid())?;
        let value = Self::checked(BigDecimal::new(int, scale))?;
        match is_postgres {
            true if scale > MAX_SCALE => Err(overflow()),
            true => value.check_postgres_range().map(|()| value),
            false => Ok(value),
        }
    }

    fn sign(&self) -> i32 {
        match self {
            Self::NaN => 1,
            Self::PosInfinity => 1,
            Self::NegInfinity => -1,
            Self::Finite(_) => self.cmp(&Self::zero()) as i32,
        }
    }

    fn infinity(sign: i32) -> Self {
        match sign {
            0 => Self::NaN,
            s if s > 0 => Self::PosInfinity,
            _ => Self::NegInfinity,
        }
    }

    /// Returns the number of digits after the decimal point.
    #[must_use]
    pub fn scale(&self) -> i64 {
        match self {
            Self::Finite(d) => d.to_big().fractional_digit_count().max(0),
            _ => 0,
        }
    }

    /// Returns the heap size of the digits in bytes.
    #[inline]
    pub fn memory(&self) -> usize {
        if let Self::Finite(finite) = self { finite.memory() } else { 0 }
    }

    /// Returns the sum.
    pub fn add(&self, other: &Self) -> Result<Self> {
        if let Some(sum) = self.of_small(other, Small::checked_add) {
            return Ok(sum);
        }
        match (self, other) {
            (Self::Finite(a), Self::Finite(b)) => {
                // The library shortens the scale of a zero.
                let (a, b) = (&*a.to_big(), &*b.to_big());
                let scale = a.fractional_digit_count().max(b.fractional_digit_count());
                Self::checked((a + b).with_scale(scale))
            }
            (Self::NaN, _) | (_, Self::NaN) => Ok(Self::NaN),
            (Self::Finite(_), x) | (x, Self::Finite(_)) => Ok(x.clone()),
            (a, b) if a.sign() == b.sign() => Ok(a.clone()),
            _ => Ok(Self::NaN),
        }
    }

    /// Returns the negation.
    #[must_use]
    pub fn neg(&self) -> Self {
        match self {
            Self::Finite(d) => match d.small().and_then(Small::checked_neg) {
                Some(small) => small.into(),
                None => (-d.to_big().into_owned()).into(),
            },
            Self::NaN => Self::NaN,
            Self::PosInfinity => Self::NegInfinity,
            Self::NegInfinity => Self::PosInfinity,
        }
    }

    /// Returns the absolute value.
    #[must_use]
    pub fn abs(&self) -> Self {
        if self.sign() < 0 { self.neg() } else { self.clone() }
    }

    /// Returns the difference.
    pub fn sub(&self, other: &Self) -> Result<Self> {
        self.add(&other.neg())
    }

    /// Returns the product.
    pub fn mul(&self, other: &Self) -> Result<Self> {
        if let Some(product) = self.of_small(other, Small::checked_mul) {
            return Ok(product);
        }
        match (self, other) {
            (Self::Finite(a), Self::Finite(b)) => {
                let (a, b) = (&*a.to_big(), &*b.to_big());
                // The library drops trailing zeros when a factor is 1.
                let scale = a.fractional_digit_count() + b.fractional_digit_count();
                Self::checked((a * b).with_scale(scale))
            }
            (Self::NaN, _) | (_, Self::NaN) => Ok(Self::NaN),
            (a, b) => Ok(Self::infinity(a.sign() * b.sign())),
        }
    }

    /// Returns the quotient, with at least as many digits as PostgreSQL gives.
    pub fn div(&self, other: &Self) -> Result<Self> {
        if other.sign() == 0 && !matches!(self, Self::NaN) {
            return Err(SqlError::new(SqlState::DIVISION_BY_ZERO, "division by zero"));
        }
        match (self, other) {
            (Self::Finite(a), Self::Finite(b)) => {
                let (a, b) = (&*a.to_big(), &*b.to_big());
                let scale = division_scale(a, b);
                let (an, asc) = a.as_bigint_and_exponent();
                let (bn, bsc) = b.as_bigint_and_exponent();
                // (an / 10^asc) / (bn / 10^bsc) at one digit more than shown, then rounded.
                let shift = scale + 1 + bsc - asc;
                let (num, den) =
                    if shift >= 0 { (an * pow10(shift), bn) } else { (an, bn * pow10(-shift)) };
                let quotient = num / den;
                let value = BigDecimal::new(quotient, scale + 1);
                Self::checked(value.with_scale_round(scale, RoundingMode::HalfUp))
            }
            (Self::NaN, _) | (_, Self::NaN) => Ok(Self::NaN),
            (Self::Finite(_), _) => Ok(Self::zero()),
            (a, Self::Finite(_)) => Ok(Self::infinity(a.sign() * other.sign())),
            _ => Ok(Self::NaN),
        }
    }

    /// Returns the integer part of the quotient. Truncating a rounded quotient would turn 0.99..9
    /// into 1.
    pub fn div_truncated(&self, other: &Self) -> Result<Self> {
        let (Self::Finite(_), Self::Finite(_)) = (self, other) else { return self.div(other) };
        Ok(self.sub(&self.rem(other)?)?.div(other)?.round(0))
    }

    /// Returns the remainder, with the sign of the dividend.
    pub fn rem(&self, other: &Self) -> Result<Self> {
        if other.sign() == 0 && !matches!(self, Self::NaN) {
            return Err(SqlError::new(SqlState::DIVISION_BY_ZERO, "division by zero"));
        }
        match (self, other) {
            (Self::Finite(a), Self::Finite(b)) => Self::checked(&*a.to_big() % &*b.to_big()),
            (Self::Finite(_), Self::PosInfinity | Self::NegInfinity) => Ok(self.clone()),
            _ => Ok(Self::NaN),
        }
    }

    /// Rounds to `scale` digits after the point, halves away from zero.
    #[must_use]
    pub fn round(&self, scale: i64) -> Self {
        self.with_mode(scale, RoundingMode::HalfUp)
    }

    /// Rounds to `scale` digits by a mode; a negative scale clears digits before the point.
    #[must_use]
    pub fn with_mode(&self, scale: i64, mode: RoundingMode) -> Self {
        match self {
            Self::Finite(d) => {
                let scale = scale.clamp(-MAX_DIGITS.cast_signed(), MAX_SCALE);
                let rounded = d.to_big().with_scale_round(scale, mode);
                Self::from(if scale < 0 { rounded.with_scale(0) } else { rounded })
            }
            other => other.clone(),
        }
    }

    /// Rounds to the scale of `numeric(precision, scale)`; an error when it does not fit.
    pub fn fit(&self, precision: i32, scale: i32) -> Result<Self> {
        if let Some(fitted) = self.small().and_then(|it| it.widened(precision, scale)) {
            return Ok(fitted.into());
        }
        let error = || {
            SqlError::new(SqlState::NUMERIC_OUT_OF_RANGE, "numeric field overflow").with_detail(
                format!(
                    "A field with precision {precision}, scale {scale} must round to an absolute \
                     value less than {}{}.",
                    if precision - scale > 0 { "10^" } else { "" },
                    if precision - scale > 0 {
                        (precision - scale).to_string()
                    } else {
                        "1".into()
                    },
                ),
            )
        };
        match self {
            Self::Finite(_) => {
                let rounded = self.round(i64::from(scale));
                if let Self::Finite(d) = &rounded {
                    let limit = BigDecimal::new(pow10(i64::from(precision)), i64::from(scale));
                    if d.to_big().abs() >= limit {
                        return Err(error());
                    }
                }
                Ok(rounded)
            }
            Self::NaN => Ok(Self::NaN),
            _ => Err(error()),
        }
    }
}

/// Returns ten to the power of `exponent`, which must not be negative.
pub fn pow10(exponent: i64) -> BigInt {
    BigInt::from(10u8).pow(u32::try_from(exponent).unwrap_or(0))
}

/// Returns the scale of a quotient, like PostgreSQL's `select_div_scale`.
fn division_scale(a: &BigDecimal, b: &BigDecimal) -> i64 {
    fn weight_and_first(d: &BigDecimal) -> (i64, i64) {
        let (int, scale) = d.as_bigint_and_exponent();
        if int.is_zero() {
            return (0, 0);
        }
        let digits = int.abs().to_string();
        let before = i64::try_from(digits.len()).unwrap_or(0) - scale;
        // Base-10000 weight of the first digit group.
        let weight = (before - 1).div_euclid(4);
        let in_first = before - weight * 4;
        let first = digits
            .bytes()
            .chain(std::iter::repeat(b'0'))
            .take(usize::try_from(in_first).unwrap_or(0))
            .fold(0i64, |acc, b| acc * 10 + i64::from(b - b'0'));
        (weight, first)
    }
    let (wa, fa) = weight_and_first(a);
    let (wb, fb) = weight_and_first(b);
    let mut weight = wa - wb;
    if fa <= fb {
        weight -= 1;
    }
    let scale = MIN_SIGNIFICANT_DIGITS - 4 - weight * 4;
    scale.max(a.fractional_digit_count()).max(b.fractional_digit_count()).clamp(0, 1000)
}

impl From<i64> for Decimal {
    fn from(digits: i64) -> Self {
        Small { digits, scale: 0 }.into()
    }
}

impl From<i128> for Decimal {
    fn from(value: i128) -> Self {
        BigDecimal::from(value).into()
    }
}

impl From<BigDecimal> for Decimal {
    fn from(value: BigDecimal) -> Self {
        Self::Finite(value.into())
    }
}

impl From<Small> for Decimal {
    fn from(value: Small) -> Self {
        Self::Finite(value.into())
    }
}

impl fmt::Display for Decimal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let value = match self {
            Self::NaN => return f.write_str("NaN"),
            Self::PosInfinity => return f.write_str("Infinity"),
            Self::NegInfinity => return f.write_str("-Infinity"),
            Self::Finite(d) => d,
        };
        if self.sign() < 0 {
            f.write_str("-")?;
        }
        if let Some(Small { digits, scale }) = value.small() {
            let (digits, unit) = (digits.unsigned_abs(), 10_u64.pow(scale.into()));
            return match usize::from(scale) {
                0 => write!(f, "{digits}"),
                width => write!(f, "{}.{:0width$}", digits / unit, digits % unit),
            };
        }
        let (int, scale) = value.to_big().as_bigint_and_exponent();
        let digits = int.abs().to_string();
        let Ok(scale) = usize::try_from(scale) else {
            f.write_str(&digits)?;
            return f.write_str(&"0".repeat(usize::try_from(-scale).unwrap_or(0)));
        };
        if scale == 0 {
            return f.write_str(&digits);
        }
        if digits.len() > scale {
            let (whole, fraction) = digits.split_at(digits.len() - scale);
            write!(f, "{whole}.{fraction}")
        } else {
            write!(f, "0.{}{digits}", "0".repeat(scale - digits.len()))
        }
    }
}
