//! The names of date and time fields, which are also the units of intervals.

/// A field of `extract`, `date_part` or `date_trunc`. No type has all of them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Unit {
    /// Microseconds.
    Microsecond,
    /// Milliseconds.
    Millisecond,
    /// Seconds.
    Second,
    /// Minutes.
    Minute,
    /// Hours.
    Hour,
    /// Days, or the day of the month.
    Day,
    /// Weeks, or the ISO 8601 week of the year.
    Week,
    /// Months.
    Month,
    /// The quarter of the year.
    Quarter,
    /// Years.
    Year,
    /// Decades.
    Decade,
    /// Centuries.
    Century,
    /// Millennia.
    Millennium,
    /// The UTC offset in seconds.
    Timezone,
    /// The hours of the UTC offset.
    TimezoneHour,
    /// The minutes of the UTC offset.
    TimezoneMinute,
    /// The seconds since 1970-01-01, or the length of an interval.
    Epoch,
    /// The day of the week, from Sunday as 0.
    DayOfWeek,
    /// The day of the week, from Monday as 1.
    IsoDayOfWeek,
    /// The day of the year.
    DayOfYear,
    /// The ISO 8601 week-numbering year.
    IsoYear,
    /// The Julian day.
    Julian,
}

/// Looks up the name of a field, in any case.
pub fn unit(word: &str) -> Option<Unit> {
    let word = word.to_ascii_lowercase();
    Some(match word.as_str() {
        "epoch" => Unit::Epoch,
        "dow" => Unit::DayOfWeek,
        "isodow" => Unit::IsoDayOfWeek,
        "doy" => Unit::DayOfYear,
        "isoyear" => Unit::IsoYear,
        "j" | "jd" | "julian" => Unit::Julian,
        "mm" => Unit::Minute,
        word => return interval_unit(word),
    })
}

/// Looks up a lower-case word that interval input takes for a unit. PostgreSQL compares only the
/// first ten bytes, so a long name may have any ending.
pub(crate) fn interval_unit(word: &str) -> Option<Unit> {
    Some(match word.get(..10).unwrap_or(word) {
        "us" | "usec" | "usecs" | "usecond" | "useconds" | "microsecon" => Unit::Microsecond,
        "ms" | "msec" | "msecs" | "msecond" | "mseconds" | "millisecon" => Unit::Millisecond,
        "s" | "sec" | "secs" | "second" | "seconds" => Unit::Second,
        "m" | "min" | "mins" | "minute" | "minutes" => Unit::Minute,
        "h" | "hr" | "hrs" | "hour" | "hours" => Unit::Hour,
        "d" | "day" | "days" => Unit::Day,
        "w" | "week" | "weeks" => Unit::Week,
        "mon" | "mons" | "month" | "months" => Unit::Month,
        "qtr" | "quarter" => Unit::Quarter,
        "y" | "yr" | "yrs" | "year" | "years" => Unit::Year,
        "dec" | "decs" | "decade" | "decades" => Unit::Decade,
        "c" | "cent" | "century" | "centuries" => Unit::Century,
        "mil" | "mils" | "millennium" | "millennia" => Unit::Millennium,
        "timezone" => Unit::Timezone,
        "timezone_h" => Unit::TimezoneHour,
        "timezone_m" => Unit::TimezoneMinute,
        _ => return None,
    })
}
