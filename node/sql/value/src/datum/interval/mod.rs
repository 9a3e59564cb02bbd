//! INTERVAL values, which store months, days and microseconds separately.
//!
//! Input is read by `decoder` or, failing that, by `iso`. It has the invariants of the input of
//! [dates and times](super::datetime), whose lexer it shares.

mod decoder;
mod iso;
mod modifier;
mod sum;
#[cfg(test)]
mod tests;

use std::cmp::Ordering;
use std::fmt;

pub use modifier::{typmod, typmod_text};

use self::modifier::Modifier;
use super::civil::{DAY, HOUR, MINUTE, SECOND};
use super::datetime::error::{InputError, with_extensions};
use super::datetime::number::truncate;
use super::datetime::unit::Unit;
use crate::error::{Result, SqlError, SqlState};

/// A span of time. Months and days have no fixed length until added to a date.
#[derive(Clone, Copy, Debug, Default)]
pub struct Interval {
    /// The number of months.
    pub months: i32,
    /// The number of days.
    pub days: i32,
    /// The number of microseconds.
    pub micros: i64,
}

fn overflow() -> SqlError {
    SqlError::new(SqlState::DATETIME_OVERFLOW, "interval out of range")
}

impl Interval {
    /// Returns the length for comparisons, in microseconds, with 30-day months and 24-hour days.
    #[must_use]
    pub fn total_micros(self) -> i128 {
        (i128::from(self.months) * 30 + i128::from(self.days)) * i128::from(DAY)
            + i128::from(self.micros)
    }

    /// Adds two intervals field by field.
    pub fn checked_add(self, other: Self) -> Result<Self> {
        (|| {
            Some(Self {
                months: self.months.checked_add(other.months)?,
                days: self.days.checked_add(other.days)?,
                micros: self.micros.checked_add(other.micros)?,
            })
        })()
        .ok_or_else(overflow)
    }

    /// Negates every field.
    pub fn checked_neg(self) -> Result<Self> {
        (|| {
            Some(Self {
                months: self.months.checked_neg()?,
                days: self.days.checked_neg()?,
                micros: self.micros.checked_neg()?,
            })
        })()
        .ok_or_else(overflow)
    }

    /// Multiplies by a factor. Fractional months carry into days, and fractional days into
    /// microseconds.
    pub fn scaled(self, factor: f64) -> Result<Self> {
        self.map_fields(|field| field * factor).ok_or_else(overflow)
    }

    /// Divides by a number, and carries fractions as [`Self::scaled`] does.
    pub fn divided(self, divisor: f64) -> Result<Self> {
        if divisor == 0.0 {
            return Err(SqlError::new(SqlState::DIVISION_BY_ZERO, "division by zero"));
        }
        self.map_fields(|field| field / divisor).ok_or_else(overflow)
    }

    /// Scales each field, and carries its fraction into the next smaller one. The order of the
    /// operations and roundings determines the last microsecond, and gives PostgreSQL's.
    fn map_fields(self, scale: impl Fn(f64) -> f64) -> Option<Self> {
        const SECONDS_PER_DAY: f64 = 86_400.0;
        let round_off_noise = |value: f64| (value * 1e6).round_ties_even() / 1e6;
        let (months, days) = (scale(self.months.into()), scale(self.days.into()));
        let month_days = round_off_noise(months.fract() * 30.0);
        let seconds =
            round_off_noise((days.fract() + month_days - month_days.trunc()) * SECONDS_PER_DAY);
        let carried_days = (seconds / SECONDS_PER_DAY).trunc();
        let seconds = seconds - carried_days * SECONDS_PER_DAY;
        Some(Self {
            months: whole_part(months)?,
            days: whole_part::<i32>(days)?
                .checked_add(whole_part(carried_days)?)?
                .checked_add(whole_part(month_days)?)?,
            micros: whole_part((scale(self.micros as f64) + seconds * 1e6).round_ties_even())?,
        })
    }

    /// Appends the ISO 8601 form, in which each field has its own sign.
    pub(crate) fn push_iso(self, out: &mut String) {
        let Self { months, days, micros } = self;
        if (months, days, micros) == (0, 0, 0) {
            return out.push_str("PT0S");
        }
        let part = |out: &mut String, value: i64, unit: &str| {
            if value != 0 {
                out.push_str(&format!("{value}{unit}"));
            }
        };
        out.push('P');
        part(out, (months / 12).into(), "Y");
        part(out, (months % 12).into(), "M");
        part(out, days.into(), "D");
        if micros == 0 {
            return;
        }
        out.push('T');
        part(out, micros / HOUR, "H");
        part(out, micros / MINUTE % 60, "M");
        let seconds = micros % MINUTE;
        if seconds != 0 {
            let sign = if seconds < 0 { "-" } else { "" };
            out.push_str(&format!("{sign}{}", (seconds / SECOND).abs()));
            write_fraction(out, i128::from(seconds % SECOND).unsigned_abs())
                .expect("writing to a string cannot fail");
            out.push('S');
        }
    }

    /// Reads PostgreSQL's own form, the SQL standard's and ISO 8601. With `strict`, it accepts only
    /// what PostgreSQL accepts.
    pub fn parse(text: &str, strict: bool) -> Result<Self> {
        Self::parse_typed(text, -1, strict)
    }

    /// Reads an interval of a type with a [`typmod`], and [fits](Self::fit) it to the type. A last
    /// number without a unit is in the smallest field of the type.
    pub fn parse_typed(text: &str, typmod: i32, strict: bool) -> Result<Self> {
        let modifier = Modifier::decode(typmod);
        let pass = |extended| match decoder::decode(text, modifier, extended) {
            Err(InputError::Syntax) => iso::decode(text, extended),
            result => result,
        };
        let sum = with_extensions(strict, pass).map_err(|error| match error {
            InputError::FieldOverflow => SqlError::new(
                SqlState::INTERVAL_FIELD_OVERFLOW,
                format!("interval field value out of range: \"{text}\""),
            ),
            error => error.report("interval", text),
        })?;
        let months = i32::try_from(i64::from(sum.years) * 12 + i64::from(sum.months));
        Self { months: months.map_err(|_| overflow())?, days: sum.days, micros: sum.micros }
            .fit(typmod)
    }

    /// Drops the fields below the smallest one of a [`typmod`], and rounds to its precision, half
    /// away from zero. Larger fields stay, as in PostgreSQL.
    pub fn fit(self, typmod: i32) -> Result<Self> {
        let modifier = Modifier::decode(typmod);
        let Self { months, days, micros } = self;
        Ok(match modifier.last_field() {
            Unit::Year => Self { months: months - months % 12, days: 0, micros: 0 },
            Unit::Month => Self { months, days: 0, micros: 0 },
            Unit::Day => Self { months, days, micros: 0 },
            Unit::Hour => Self { months, days, micros: micros - micros % HOUR },
            Unit::Minute => Self { months, days, micros: micros - micros % MINUTE },
            _ => {
                let step = modifier.resolution();
                let micros =
                    micros.checked_add(micros.signum() * (step / 2)).ok_or_else(overflow)?;
                Self { months, days, micros: micros - micros % step }
            }
        })
    }
}

/// Returns the integer part of a float, or `None` if it is out of range or not a number.
fn whole_part<T: TryFrom<i64>>(value: f64) -> Option<T> {
    let limit = -(i64::MIN as f64);
    (-limit..limit).contains(&value).then(|| truncate(value))?.try_into().ok()
}

impl PartialEq for Interval {
    fn eq(&self, other: &Self) -> bool {
        self.total_micros() == other.total_micros()
    }
}

impl Eq for Interval {}

impl PartialOrd for Interval {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for Interval {
    fn cmp(&self, other: &Self) -> Ordering {
        self.total_micros().cmp(&other.total_micros())
    }
}

impl fmt::Display for Interval {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut space = "";
        // A positive part after a negative one shows its sign.
        let mut negative_before = false;
        let mut part = |f: &mut fmt::Formatter<'_>, value: i32, unit: &str| -> fmt::Result {
            if value == 0 {
                return Ok(());
            }
            let plus = if negative_before && value > 0 { "+" } else { "" };
            let plural = if value == 1 { "" } else { "s" };
            write!(f, "{space}{plus}{value} {unit}{plural}")?;
            negative_before = value < 0;
            space = " ";
            Ok(())
        };
        part(f, self.months / 12, "year")?;
        part(f, self.months % 12, "mon")?;
        part(f, self.days, "day")?;
        if self.micros != 0 || (self.months == 0 && self.days == 0) {
            let sign = if self.micros < 0 {
                "-"
            } else if negative_before {
                "+"
            } else {
                ""
            };
            let micros = i128::from(self.micros).unsigned_abs();
            let (hour, minute, second) =
                (HOUR.unsigned_abs(), MINUTE.unsigned_abs(), SECOND.unsigned_abs());
            let hours = micros / u128::from(hour);
            let minutes = micros / u128::from(minute) % 60;
            let seconds = micros / u128::from(second) % 60;
            write!(f, "{space}{sign}{hours:02}:{minutes:02}:{seconds:02}")?;
            write_fraction(f, micros % u128::from(second))?;
        }
        Ok(())
    }
}

/// Writes `.123` for microseconds of a second, without trailing zeros.
pub(crate) fn write_fraction(f: &mut impl fmt::Write, micros: u128) -> fmt::Result {
    if micros == 0 {
        return Ok(());
    }
    let digits = format!("{micros:06}");
    write!(f, ".{}", digits.trim_end_matches('0'))
}
