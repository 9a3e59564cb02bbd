//! The running total of the quantities in an interval's text.

use crate::datum::civil::{DAY, HOUR, MINUTE, SECOND};
use crate::datum::datetime::error::InputError::{FieldOverflow, Syntax};
use crate::datum::datetime::error::InputResult;
use crate::datum::datetime::number::truncate;
use crate::datum::datetime::unit::Unit;

/// A number, split so that its integer part stays exact. Both parts have the number's sign.
#[derive(Clone, Copy, Debug)]
pub(super) struct Quantity {
    pub(super) whole: i64,
    pub(super) fraction: f64,
}

impl From<i64> for Quantity {
    fn from(whole: i64) -> Self {
        Self { whole, fraction: 0.0 }
    }
}

/// The total so far. Years are kept apart from months, because PostgreSQL reports the overflow of
/// either with another SQLSTATE than that of their sum.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Sum {
    pub(super) years: i32,
    pub(super) months: i32,
    pub(super) days: i32,
    pub(super) micros: i64,
}

impl Sum {
    /// Adds a quantity. A fraction of a year is rounded to months. Any other fraction carries down
    /// to microseconds, with 30-day months.
    pub(super) fn add(&mut self, quantity: Quantity, unit: Unit) -> InputResult<()> {
        match unit {
            Unit::Microsecond => self.add_micros(quantity, 1),
            Unit::Millisecond => self.add_micros(quantity, 1000),
            Unit::Second => self.add_micros(quantity, SECOND),
            Unit::Minute => self.add_micros(quantity, MINUTE),
            Unit::Hour => self.add_micros(quantity, HOUR),
            Unit::Day => {
                add_product(&mut self.days, quantity.whole, 1)?;
                self.add_fractional_micros(quantity.fraction, DAY)
            }
            Unit::Week => {
                add_product(&mut self.days, quantity.whole, 7)?;
                self.add_days(quantity.fraction * 7.0)
            }
            Unit::Month => {
                add_product(&mut self.months, quantity.whole, 1)?;
                self.add_days(quantity.fraction * 30.0)
            }
            Unit::Year => self.add_years(quantity, 1),
            Unit::Decade => self.add_years(quantity, 10),
            Unit::Century => self.add_years(quantity, 100),
            Unit::Millennium => self.add_years(quantity, 1000),
            _ => Err(Syntax),
        }
    }

    pub(super) fn negated(self) -> Option<Self> {
        Some(Self {
            years: self.years.checked_neg()?,
            months: self.months.checked_neg()?,
            days: self.days.checked_neg()?,
            micros: self.micros.checked_neg()?,
        })
    }

    fn add_years(&mut self, quantity: Quantity, scale: i32) -> InputResult<()> {
        add_product(&mut self.years, quantity.whole, scale)?;
        let months = (quantity.fraction * f64::from(scale) * 12.0).round_ties_even();
        add_product(&mut self.months, truncate(months), 1)
    }

    fn add_days(&mut self, days: f64) -> InputResult<()> {
        add_product(&mut self.days, truncate(days), 1)?;
        self.add_fractional_micros(days.fract(), DAY)
    }

    fn add_micros(&mut self, quantity: Quantity, scale: i64) -> InputResult<()> {
        let sum = quantity.whole.checked_mul(scale).and_then(|it| it.checked_add(self.micros));
        self.micros = sum.ok_or(FieldOverflow)?;
        self.add_fractional_micros(quantity.fraction, scale)
    }

    /// Adds a fraction of `scale` microseconds. Exactly half a microsecond is dropped.
    fn add_fractional_micros(&mut self, fraction: f64, scale: i64) -> InputResult<()> {
        let micros = fraction * scale as f64;
        let rounded = if micros.fract().abs() > 0.5 { micros.round() } else { micros };
        self.micros = self.micros.checked_add(truncate(rounded)).ok_or(FieldOverflow)?;
        Ok(())
    }
}

fn add_product(field: &mut i32, value: i64, scale: i32) -> InputResult<()> {
    let product = i32::try_from(value).ok().and_then(|value| value.checked_mul(scale));
    *field = product.and_then(|product| field.checked_add(product)).ok_or(FieldOverflow)?;
    Ok(())
}
