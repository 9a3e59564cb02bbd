//! The value of a `timestamp` or a `timestamptz`.
//!
//! Releases before 0.2 counted microseconds since 1970 in an `i64`, which ends on 294247-01-10.
//! That is still the stored form of every time that fits it. The later ones have wide forms.

use crate::datum::civil::{self, DAY, MAX_TIMESTAMP, MIN_TIMESTAMP};
use crate::error::{Result, SqlError, SqlState};

/// Microseconds since 1970-01-01, or an infinity. It is packed so that it does not enlarge a
/// [`Datum`](crate::Datum).
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[repr(C, packed(8))]
pub struct SqlTimestamp(i128);

impl SqlTimestamp {
    /// `infinity`. It is beyond every sum of times and intervals, and far from an overflow.
    pub const INFINITY: Self = Self(1 << 100);
    /// `-infinity`.
    pub const NEG_INFINITY: Self = Self(-(1 << 100));

    /// 294247-01-10 04:00:54.775806, the last finite time of the 64-bit form.
    ///
    /// No key lies between its key and that of `infinity`, so those of all later times begin with
    /// its own. A span that ends at it would be wrong, and so it is refused as a new value. It can
    /// still be read, because a cast in an earlier release could yield it.
    pub const RESERVED_MICROS: i64 = i64::MAX - 1;

    /// Returns a finite time. Fails if it is out of range or [reserved](Self::RESERVED_MICROS).
    pub fn checked(micros: i128) -> Result<Self> {
        Self::check_range(micros)?;
        Self(micros).unless_reserved()
    }

    /// Fails unless a time is within the range of the types.
    pub fn check_range(micros: i128) -> Result<()> {
        match (MIN_TIMESTAMP..MAX_TIMESTAMP).contains(&micros) {
            true => Ok(()),
            false => Err(SqlError::new(SqlState::DATETIME_OVERFLOW, "timestamp out of range")),
        }
    }

    /// Returns a finite time that may be out of range, as a local time or a bound can be.
    pub const fn unchecked(micros: i128) -> Self {
        Self(micros)
    }

    /// Fails with 0A000 for the [reserved](Self::RESERVED_MICROS) time.
    pub(crate) fn unless_reserved(self) -> Result<Self> {
        match self.micros() == i128::from(Self::RESERVED_MICROS) {
            true => Err(SqlError::unsupported("the timestamp 294247-01-10 04:00:54.775806")
                .with_hint("Index keys reserve this microsecond. Use the one before or after it.")),
            false => Ok(self),
        }
    }

    /// Returns the microseconds since 1970. Those of an infinity have only a sign and an order.
    pub const fn micros(self) -> i128 {
        self.0
    }

    /// Whether it is `infinity` or `-infinity`.
    pub fn is_infinite(self) -> bool {
        self == Self::INFINITY || self == Self::NEG_INFINITY
    }

    /// Returns the days since 1970 of a finite time, and the microseconds since that midnight.
    pub fn day_and_time(self) -> (i64, i64) {
        civil::div_rem(self.micros(), DAY)
    }

    /// Returns the 64-bit form, which [`From`] reads, or `None` if the time is too late for it.
    #[inline]
    pub fn to_i64(self) -> Option<i64> {
        match i64::try_from(self.micros()) {
            Ok(i64::MAX) => None,
            Ok(micros) => Some(micros),
            Err(_) if self == Self::INFINITY => Some(i64::MAX),
            Err(_) => (self.micros() < 0).then_some(i64::MIN),
        }
    }

    /// Whether releases before 0.2 refuse its text, which they do from 294247-01-10 on.
    pub fn is_new_in_0_2(self) -> bool {
        !self.is_infinite() && self.day_and_time().0 >= i64::MAX / DAY
    }
}

/// Reads the 64-bit form: microseconds since 1970, whose extremes are the infinities.
impl From<i64> for SqlTimestamp {
    #[inline]
    fn from(micros: i64) -> Self {
        match micros {
            i64::MAX => Self::INFINITY,
            i64::MIN => Self::NEG_INFINITY,
            _ => Self(micros.into()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_64_bit_form_keeps_its_values_and_their_order() {
        let stored = [i64::MIN, i64::MIN + 1, -1, 0, i64::MAX - 1, i64::MAX];
        let times = stored.map(SqlTimestamp::from);
        assert!(times.is_sorted());
        assert_eq!(times.map(SqlTimestamp::to_i64), stored.map(Some));
    }

    #[test]
    fn a_later_time_is_not_taken_for_infinity() {
        for micros in [i128::from(i64::MAX), MAX_TIMESTAMP - 1] {
            let time = SqlTimestamp::checked(micros).unwrap();
            assert_eq!((time.to_i64(), time.is_infinite()), (None, false));
            assert!(time < SqlTimestamp::INFINITY);
        }
    }
}
