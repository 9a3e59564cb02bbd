//! Hybrid logical timestamps.

use std::fmt;

/// A point in hybrid logical time: wall clock nanoseconds since the Unix epoch, then a counter
/// that orders events of the same nanosecond.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Timestamp {
    /// Nanoseconds since the Unix epoch.
    pub wall_nanos: u64,
    /// Counter within one `wall_nanos`.
    pub logical: u32,
}

impl Timestamp {
    /// The smallest timestamp; never the timestamp of a version.
    pub const ZERO: Self = Self { wall_nanos: 0, logical: 0 };
    /// The largest timestamp.
    pub const MAX: Self = Self { wall_nanos: u64::MAX, logical: u32::MAX };

    /// A timestamp at `wall_nanos` with counter `logical`.
    #[must_use]
    pub const fn new(wall_nanos: u64, logical: u32) -> Self {
        Self { wall_nanos, logical }
    }

    /// The next larger timestamp; saturates at [`Self::MAX`].
    #[must_use]
    pub fn next(self) -> Self {
        match self.logical.checked_add(1) {
            Some(logical) => Self { logical, ..self },
            None => match self.wall_nanos.checked_add(1) {
                Some(wall_nanos) => Self { wall_nanos, logical: 0 },
                None => Self::MAX,
            },
        }
    }

    /// The next smaller timestamp; saturates at [`Self::ZERO`].
    #[must_use]
    pub fn prev(self) -> Self {
        match self.logical.checked_sub(1) {
            Some(logical) => Self { logical, ..self },
            None => match self.wall_nanos.checked_sub(1) {
                Some(wall_nanos) => Self { wall_nanos, logical: u32::MAX },
                None => Self::ZERO,
            },
        }
    }

    /// This timestamp moved by `nanos` of wall time; saturates.
    #[must_use]
    pub fn add_nanos(self, nanos: u64) -> Self {
        Self { wall_nanos: self.wall_nanos.saturating_add(nanos), ..self }
    }

    /// Formats the wall time as `2026-01-02 03:04:05.678901 +0000 UTC`.
    #[must_use]
    pub fn utc(self) -> String {
        let (seconds, nanos) = (self.wall_nanos / 1_000_000_000, self.wall_nanos % 1_000_000_000);
        let (year, month, day) = civil_date(seconds / 86_400);
        format!(
            "{year:04}-{month:02}-{day:02} {:02}:{:02}:{:02}.{:06} +0000 UTC",
            seconds / 3600 % 24,
            seconds / 60 % 60,
            seconds % 60,
            nanos / 1000
        )
    }

    /// Whether this is [`Self::ZERO`].
    #[must_use]
    pub fn is_zero(self) -> bool {
        self == Self::ZERO
    }
}

impl fmt::Display for Timestamp {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (seconds, nanos) = (self.wall_nanos / 1_000_000_000, self.wall_nanos % 1_000_000_000);
        write!(f, "{seconds}.{nanos:09},{}", self.logical)
    }
}

/// Date of a day counted from 1970-01-01, in the Gregorian calendar.
fn civil_date(days: u64) -> (u64, u64, u64) {
    // Years begin in March here, so that the leap day is the last of a year.
    let shifted = days + 719_468;
    let (era, of_era) = (shifted / 146_097, shifted % 146_097);
    let year_of_era = (of_era - of_era / 1460 + of_era / 36_524 - of_era / 146_096) / 365;
    let of_year = of_era - (365 * year_of_era + year_of_era / 4 - year_of_era / 100);
    let shifted_month = (5 * of_year + 2) / 153;
    let day = of_year - (153 * shifted_month + 2) / 5 + 1;
    let month = if shifted_month < 10 { shifted_month + 3 } else { shifted_month - 9 };
    (era * 400 + year_of_era + u64::from(month <= 2), month, day)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn dates() {
        for (days, date) in [(0, (1970, 1, 1)), (11_016, (2000, 2, 29)), (20_779, (2026, 11, 22))] {
            assert_eq!(civil_date(days), date);
        }
        let at = Timestamp::new(1_767_323_045_678_901_999, 7);
        assert_eq!(at.utc(), "2026-01-02 03:04:05.678901 +0000 UTC");
    }
}
