//! The type modifier of INTERVAL, in PostgreSQL's encoding: a mask of fields in the upper 16 bits
//! and the precision in the lower 16, or -1 for neither.

use crate::datum::datetime::unit::Unit;

const MONTH: i32 = 1 << 1;
const YEAR: i32 = 1 << 2;
const DAY: i32 = 1 << 3;
const HOUR: i32 = 1 << 10;
const MINUTE: i32 = 1 << 11;
const SECOND: i32 = 1 << 12;
const ALL_FIELDS: i32 = 0x7fff;
const NO_PRECISION: i32 = 0xffff;
const MAX_PRECISION: u32 = 6;

/// The field restrictions, each with its mask and its smallest field.
const RESTRICTIONS: [(&str, i32, Unit); 14] = [
    ("", ALL_FIELDS, Unit::Second),
    ("year", YEAR, Unit::Year),
    ("month", MONTH, Unit::Month),
    ("day", DAY, Unit::Day),
    ("hour", HOUR, Unit::Hour),
    ("minute", MINUTE, Unit::Minute),
    ("second", SECOND, Unit::Second),
    ("year to month", YEAR | MONTH, Unit::Month),
    ("day to hour", DAY | HOUR, Unit::Hour),
    ("day to minute", DAY | HOUR | MINUTE, Unit::Minute),
    ("day to second", DAY | HOUR | MINUTE | SECOND, Unit::Second),
    ("hour to minute", HOUR | MINUTE, Unit::Minute),
    ("hour to second", HOUR | MINUTE | SECOND, Unit::Second),
    ("minute to second", MINUTE | SECOND, Unit::Second),
];

/// Encodes a field restriction, such as `day to second` or an empty one, and a precision. A
/// precision over 6 becomes 6. Returns `None` for unknown fields, and for a precision without
/// seconds.
pub fn typmod(fields: &str, precision: Option<u32>) -> Option<i32> {
    let (_, mask, last) = RESTRICTIONS.into_iter().find(|(name, ..)| *name == fields)?;
    match precision {
        None if mask == ALL_FIELDS => Some(-1),
        None => Some(mask << 16 | NO_PRECISION),
        Some(_) if last != Unit::Second => None,
        Some(digits) => Some(mask << 16 | digits.min(MAX_PRECISION).cast_signed()),
    }
}

/// Returns the text that follows `interval` in the name of the type, with its leading space:
/// `" day to second(3)"`, `"(3)"` or `""`.
pub fn typmod_text(typmod: i32) -> String {
    let Modifier { fields, precision, .. } = Modifier::decode(typmod);
    let space = if fields.is_empty() { "" } else { " " };
    match precision {
        Some(digits) => format!("{space}{fields}({digits})"),
        None => format!("{space}{fields}"),
    }
}

/// A decoded type modifier.
#[derive(Clone, Copy, Debug)]
pub(super) struct Modifier {
    fields: &'static str,
    last_field: Unit,
    precision: Option<u32>,
}

impl Modifier {
    /// Decodes a type modifier. An unknown mask restricts nothing.
    pub(super) fn decode(typmod: i32) -> Self {
        let restriction = RESTRICTIONS.into_iter().find(|(_, mask, _)| *mask == typmod >> 16);
        let (fields, _, last_field) = restriction.unwrap_or(("", ALL_FIELDS, Unit::Second));
        let digits = typmod & NO_PRECISION;
        let precision = (typmod >= 0 && digits != NO_PRECISION).then_some(digits.cast_unsigned());
        Self { fields, last_field, precision }
    }

    pub(super) fn last_field(self) -> Unit {
        self.last_field
    }

    pub(super) fn is_minute_to_second(self) -> bool {
        self.fields == "minute to second"
    }

    /// Returns the microseconds that the precision rounds to a multiple of.
    pub(super) fn resolution(self) -> i64 {
        10_i64.pow(self.precision.map_or(0, |digits| MAX_PRECISION.saturating_sub(digits)))
    }
}
