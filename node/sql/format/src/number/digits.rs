//! The plain text of a number, rounded and scaled by the rules of its type.

use crdb_value::{Decimal, Result, SqlError, SqlState};

/// The maximum precision with which PostgreSQL prints a float. Further digits are zeros.
const MAX_FLOAT_PRECISION: usize = 350;

/// An argument of `to_char`. The types differ in precision, rounding and overflow.
#[derive(Clone, Copy, Debug)]
pub enum Number<'a> {
    /// An `integer`.
    Int4(i32),
    /// A `bigint`.
    Int8(i64),
    /// A `real`, of which 6 digits are shown.
    Float4(f32),
    /// A `double precision`, of which 15 digits are shown.
    Float8(f64),
    /// A `numeric`.
    Numeric(&'a Decimal),
}

impl Number<'_> {
    /// Rounds to the integer for a Roman numeral.
    #[expect(clippy::cast_possible_truncation, reason = "no numeral exists for NaN or the limits")]
    pub(super) fn to_integer(self) -> Result<i32> {
        let cannot_convert = |what| {
            let message = format!("cannot convert {what} to integer");
            Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message))
        };
        let wide = match self {
            Self::Int4(value) => return Ok(value),
            Self::Float4(value) => return Ok(value.round_ties_even() as i32),
            Self::Float8(value) => return Ok(value.round_ties_even() as i32),
            Self::Int8(value) => Some(value),
            Self::Numeric(value @ Decimal::Finite(_)) => value.to_i64(),
            Self::Numeric(Decimal::NaN) => return cannot_convert("NaN"),
            Self::Numeric(_) => return cannot_convert("infinity"),
        };
        wide.and_then(|value| i32::try_from(value).ok()).ok_or_else(|| out_of_range("integer"))
    }

    /// Returns the value times `10^shift` in fixed-point notation, and the number of digits after
    /// its point. That is `scale`, or less for a float that has no more significant digits.
    pub(super) fn to_fixed(self, shift: usize, scale: usize) -> Result<(String, usize)> {
        let power = || format!("1e{shift}");
        let float_power = || power().parse().unwrap_or(f64::INFINITY);
        let integer_power = u32::try_from(shift).ok().and_then(|shift| 10_i64.checked_pow(shift));
        let text = match self {
            Self::Int4(value) => {
                // PostgreSQL 15 does not check this product. On x86-64, it converts a power that is
                // too large to the smallest integer.
                let power = integer_power.and_then(|power| i32::try_from(power).ok());
                with_zeros(value.wrapping_mul(power.unwrap_or(i32::MIN)).into(), scale)
            }
            Self::Int8(value) => {
                let shifted = integer_power.and_then(|power| value.checked_mul(power));
                with_zeros(shifted.ok_or_else(|| out_of_range("bigint"))?, scale)
            }
            Self::Float4(value) => {
                #[expect(clippy::cast_possible_truncation, reason = "the product is a real")]
                let shifted = value * float_power() as f32;
                return Ok(fixed_float(shifted.into(), f32::DIGITS, scale));
            }
            Self::Float8(value) => {
                return Ok(fixed_float(value * float_power(), f64::DIGITS, scale));
            }
            Self::Numeric(value) if shift == 0 => round(value, scale),
            Self::Numeric(value) => round(&value.mul(&Decimal::parse(&power())?)?, scale),
        };
        Ok((text, scale))
    }

    /// Returns scientific notation with `scale` digits after the point, or `None` unless finite.
    pub(super) fn to_scientific(self, scale: usize) -> Option<String> {
        let (mut mantissa, exponent) = match self {
            Self::Int4(value) => split_float(value.into(), scale),
            Self::Float4(value) => split_float(value.into(), scale),
            Self::Float8(value) => split_float(value, scale),
            Self::Int8(value) => split_decimal(&value.into(), scale),
            Self::Numeric(value) => split_decimal(value, scale),
        }?;
        let written = mantissa.split_once('.').map_or(0, |(_, fraction)| fraction.len());
        mantissa += &"0".repeat(scale.saturating_sub(written));
        Some(format!("{mantissa}e{exponent:+03}"))
    }
}

fn with_zeros(value: i64, scale: usize) -> String {
    if scale == 0 { value.to_string() } else { format!("{value}.{}", "0".repeat(scale)) }
}

fn round(value: &Decimal, scale: usize) -> String {
    value.round(i64::try_from(scale).unwrap_or(i64::MAX)).to_string()
}

fn fixed_float(value: f64, significant_digits: u32, scale: usize) -> (String, usize) {
    let print = |value: f64, scale: usize| match value {
        f64::INFINITY => "Infinity".to_owned(),
        f64::NEG_INFINITY => "-Infinity".to_owned(),
        _ => format!("{value:.scale$}"),
    };
    let whole_digits = print(value.abs(), 0).len();
    let scale = scale.min((significant_digits as usize).saturating_sub(whole_digits));
    (print(value, scale), scale)
}

/// Returns the mantissa and the exponent of a finite float.
fn split_float(value: f64, scale: usize) -> Option<(String, isize)> {
    let text = format!("{value:.*e}", scale.min(MAX_FLOAT_PRECISION));
    let (mantissa, exponent) = text.split_once('e')?;
    Some((mantissa.to_owned(), exponent.parse().ok()?))
}

/// Returns the mantissa and the exponent of a finite decimal. The exponent is chosen before
/// rounding, so the mantissa can be 10.
fn split_decimal(value: &Decimal, scale: usize) -> Option<(String, isize)> {
    let Decimal::Finite(_) = value else { return None };
    let text = value.to_string();
    let (sign, unsigned) = text.strip_prefix('-').map_or(("", &*text), |rest| ("-", rest));
    let (whole, fraction) = unsigned.split_once('.').unwrap_or((unsigned, ""));
    let digits = [whole, fraction].concat();
    let significant = digits.trim_start_matches('0');
    let Some((first, rest)) = significant.split_at_checked(1) else {
        return Some((with_zeros(0, scale), 0));
    };
    let exponent = rest.len().cast_signed() - fraction.len().cast_signed();
    // Rounding half away from zero looks at one further digit.
    let rest = rest.get(..=scale).unwrap_or(rest);
    let mantissa = Decimal::parse(&format!("{sign}{first}.{rest}0")).ok()?;
    Some((round(&mantissa, scale), exponent))
}

fn out_of_range(type_name: &str) -> SqlError {
    SqlError::new(SqlState::NUMERIC_OUT_OF_RANGE, format!("{type_name} out of range"))
}
