//! The words of dates and times, other than time zones.

use super::unit::Unit;

/// The meaning of a word.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Keyword {
    /// A month, from 1.
    Month(i32),
    Weekday,
    Meridiem(Meridiem),
    Era {
        bc: bool,
    },
    Special(Special),
    Now,
    /// A date, in days from today.
    RelativeDay(i64),
    /// Midnight in UTC.
    Allballs,
    /// One hour more than the offset before it, as in `cet dst`.
    DaylightSaving,
    /// The field of the next number, as in `j2451187` and `y2001m02d04`.
    Label(Unit),
    /// The `T` of ISO 8601.
    TimePrefix,
    Noise,
}

/// The half of the day in a 12-hour time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Meridiem {
    Am,
    Pm,
}

/// A value that depends on neither the session nor the other fields.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Special {
    Epoch,
    Infinity,
    NegInfinity,
}

#[rustfmt::skip]
const MONTHS: [&str; 12] = [
    "january", "february", "march", "april", "may", "june", "july", "august", "september",
    "october", "november", "december",
];

/// Looks up a lower-case word.
pub(super) fn keyword(word: &str) -> Option<Keyword> {
    Some(match word {
        "sun" | "sunday" | "mon" | "monday" | "tue" | "tues" | "tuesday" | "wed" | "weds"
        | "wednesday" | "thu" | "thur" | "thurs" | "thursday" | "fri" | "friday" | "sat"
        | "saturday" => Keyword::Weekday,
        "am" => Keyword::Meridiem(Meridiem::Am),
        "pm" => Keyword::Meridiem(Meridiem::Pm),
        "ad" => Keyword::Era { bc: false },
        "bc" => Keyword::Era { bc: true },
        "epoch" => Keyword::Special(Special::Epoch),
        "infinity" => Keyword::Special(Special::Infinity),
        "-infinity" => Keyword::Special(Special::NegInfinity),
        "now" => Keyword::Now,
        "yesterday" => Keyword::RelativeDay(-1),
        "today" => Keyword::RelativeDay(0),
        "tomorrow" => Keyword::RelativeDay(1),
        "allballs" => Keyword::Allballs,
        "dst" => Keyword::DaylightSaving,
        "y" => Keyword::Label(Unit::Year),
        "m" => Keyword::Label(Unit::Month),
        "d" => Keyword::Label(Unit::Day),
        "h" => Keyword::Label(Unit::Hour),
        "mm" => Keyword::Label(Unit::Minute),
        "s" => Keyword::Label(Unit::Second),
        "j" | "jd" | "julian" => Keyword::Label(Unit::Julian),
        "dow" => Keyword::Label(Unit::DayOfWeek),
        "isodow" => Keyword::Label(Unit::IsoDayOfWeek),
        "doy" => Keyword::Label(Unit::DayOfYear),
        "isoyear" => Keyword::Label(Unit::IsoYear),
        "t" => Keyword::TimePrefix,
        "at" | "on" => Keyword::Noise,
        _ if word.len() == 3 || word == "sept" || MONTHS.contains(&word) => {
            Keyword::Month(month_by_prefix(word)?)
        }
        _ => return None,
    })
}

/// Returns the month that shares its first three letters with a lower-case word.
pub(super) fn month_by_prefix(word: &str) -> Option<i32> {
    let prefix = word.get(..3)?;
    MONTHS.iter().zip(1..).find_map(|(name, month)| name.starts_with(prefix).then_some(month))
}
