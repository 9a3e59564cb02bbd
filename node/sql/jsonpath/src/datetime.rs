//! The dates, times and timestamps that `.datetime()` produces.

use std::cmp::Ordering;
use std::fmt;

use crdb_format::{Mode, Parsed, parse_timestamp};
use crdb_value::civil::{Civil, DAY, HOUR, MINUTE, SECOND, days_from_civil};
use crdb_value::{Result, SqlError, SqlState};

use crate::budget::Budget;
use crate::options::Options;

/// The templates that `.datetime()` tries without an argument.
const ISO_TEMPLATES: [&str; 19] = [
    "YYYY-MM-DD",
    "HH24:MI:SS.USTZH:TZM",
    "HH24:MI:SS.USTZH",
    "HH24:MI:SSTZH:TZM",
    "HH24:MI:SSTZH",
    "HH24:MI:SS.US",
    "HH24:MI:SS",
    "YYYY-MM-DD HH24:MI:SS.USTZH:TZM",
    "YYYY-MM-DD HH24:MI:SS.USTZH",
    "YYYY-MM-DD HH24:MI:SSTZH:TZM",
    "YYYY-MM-DD HH24:MI:SSTZH",
    "YYYY-MM-DD\"T\"HH24:MI:SS.USTZH:TZM",
    "YYYY-MM-DD\"T\"HH24:MI:SS.USTZH",
    "YYYY-MM-DD\"T\"HH24:MI:SSTZH:TZM",
    "YYYY-MM-DD\"T\"HH24:MI:SSTZH",
    "YYYY-MM-DD HH24:MI:SS.US",
    "YYYY-MM-DD HH24:MI:SS",
    "YYYY-MM-DD\"T\"HH24:MI:SS.US",
    "YYYY-MM-DD\"T\"HH24:MI:SS",
];
/// The start of the message of the one template error that PostgreSQL never suppresses.
const INVALID_SEPARATOR: &str = "invalid datetime format separator";

#[derive(Clone, Copy, PartialEq, Eq)]
enum Kind {
    Date,
    Time,
    TimeTz,
    Timestamp,
    TimestampTz,
}

impl Kind {
    fn of(parsed: &Parsed) -> Result<Self> {
        let invalid = |message| Err(SqlError::new(SqlState::INVALID_DATETIME, message));
        match (parsed.has_date, parsed.has_time, parsed.has_zone) {
            (true, true, true) => Ok(Self::TimestampTz),
            (true, true, false) => Ok(Self::Timestamp),
            (true, false, true) => invalid("datetime format is zoned but not timed"),
            (true, false, false) => Ok(Self::Date),
            (false, true, true) => Ok(Self::TimeTz),
            (false, true, false) => Ok(Self::Time),
            (false, false, _) => invalid("datetime format is not dated and not timed"),
        }
    }

    fn has_date(self) -> bool {
        !matches!(self, Self::Time | Self::TimeTz)
    }

    fn has_zone(self) -> bool {
        matches!(self, Self::TimeTz | Self::TimestampTz)
    }

    fn short_name(self) -> &'static str {
        match self {
            Self::Date => "date",
            Self::Time => "time",
            Self::TimeTz => "timetz",
            Self::Timestamp => "timestamp",
            Self::TimestampTz => "timestamptz",
        }
    }
}

/// A datetime item. A timestamp keeps the offset with which it was written.
#[derive(Clone, Copy)]
pub(crate) struct Datetime {
    kind: Kind,
    local: Civil,
    /// Seconds east of UTC, or 0 for a kind without a time zone.
    offset: i32,
}

/// Returns the start of a day in microseconds since 1970. The last dates need more than 64 bits.
fn midnight(year: i64, month: u32, day: u32) -> i128 {
    i128::from(days_from_civil(year, month, day)) * i128::from(DAY)
}

fn start_of_next_day(Civil { year, month, day, .. }: Civil) -> Civil {
    let (next_year, next_month) = if month == 12 { (year + 1, 1) } else { (year, month + 1) };
    if days_from_civil(year, month, day) + 1 == days_from_civil(next_year, next_month, 1) {
        Civil { year: next_year, month: next_month, day: 1, micros: 0 }
    } else {
        Civil { year, month, day: day + 1, micros: 0 }
    }
}

impl Datetime {
    /// Reads a string. The inner error can be suppressed, and the outer one cannot.
    pub(crate) fn parse(
        text: &str,
        template: Option<&str>,
        budget: &Budget,
    ) -> Result<Result<Self>> {
        let attempt = |template: &str| {
            budget.spend(template.len())?;
            budget.scan(text.len())?;
            // PostgreSQL does not look at the text if the template is empty.
            let text = if template.is_empty() { "" } else { text };
            match parse_timestamp(text, template, Mode::Standard) {
                Err(error) if error.message.starts_with(INVALID_SEPARATOR) => Err(error),
                parsed => Ok(parsed.and_then(|parsed| Self::new(&parsed, text))),
            }
        };
        if let Some(template) = template {
            return attempt(template);
        }
        for template in ISO_TEMPLATES {
            if let Ok(datetime) = attempt(template)? {
                return Ok(Ok(datetime));
            }
        }
        let message = format!("datetime format is not recognized: \"{text}\"");
        Ok(Err(SqlError::new(SqlState::JSON_DATETIME_ARGUMENT, message)
            .with_hint("Use a datetime template argument to specify the input data format.")))
    }

    fn new(parsed: &Parsed, text: &str) -> Result<Self> {
        let kind = Kind::of(parsed)?;
        let datetime =
            Self { kind, local: parsed.time, offset: parsed.offset_seconds.unwrap_or(0) };
        let end_year = if kind == Kind::Date { 5_874_898 } else { 294_277 };
        let range = midnight(-4713, 11, 24)..midnight(end_year, 1, 1);
        if kind.has_date() && !range.contains(&datetime.utc_micros()) {
            let message = match kind {
                Kind::Date => format!("date out of range: \"{text}\""),
                _ => format!("{} out of range", kind.short_name()),
            };
            return Err(SqlError::new(SqlState::DATETIME_OVERFLOW, message));
        }
        Ok(parsed.fraction_digits.map_or(datetime, |digits| datetime.rounded(digits)))
    }

    /// Rounds the seconds. Halves go away from PostgreSQL's epoch, so down before the year 2000.
    fn rounded(mut self, digits: u32) -> Self {
        let unit = 10_i64.pow(6_u32.saturating_sub(digits));
        let rounds_down = self.kind.has_date() && self.utc_micros() < midnight(2000, 1, 1);
        self.local.micros = (self.local.micros + (unit - i64::from(rounds_down)) / 2) / unit * unit;
        if self.kind.has_date() && self.local.micros == DAY {
            self.local = start_of_next_day(self.local);
        }
        self
    }

    /// Returns the microseconds since 1970, or since midnight if there is no date.
    fn utc_micros(&self) -> i128 {
        let Civil { year, month, day, micros } = self.local;
        let date = if self.kind.has_date() { midnight(year, month, day) } else { 0 };
        date + i128::from(micros - i64::from(self.offset) * SECOND)
    }

    pub(crate) fn type_name(&self) -> &'static str {
        match self.kind {
            Kind::Date => "date",
            Kind::Time => "time without time zone",
            Kind::TimeTz => "time with time zone",
            Kind::Timestamp => "timestamp without time zone",
            Kind::TimestampTz => "timestamp with time zone",
        }
    }

    /// Compares two values. Returns `None` if only one of them has a date.
    pub(crate) fn compare(&self, other: &Self, options: &Options<'_>) -> Result<Option<Ordering>> {
        if self.kind.has_date() != other.kind.has_date() {
            return Ok(None);
        }
        let left = self.comparable_to(other.kind, options)?;
        let right = other.comparable_to(self.kind, options)?;
        let order = left.utc_micros().cmp(&right.utc_micros());
        // Times with different offsets are never equal: the one further west is greater.
        Ok(Some(if self.kind.has_date() {
            order
        } else {
            order.then(right.offset.cmp(&left.offset))
        }))
    }

    /// Returns the value in the session's time zone if it has none and the other kind has one.
    fn comparable_to(self, other: Kind, options: &Options<'_>) -> Result<Self> {
        if self.kind.has_zone() || !other.has_zone() {
            return Ok(self);
        }
        let Some(offset_at) = options.zone else {
            let (from, to) = (self.kind.short_name(), other.short_name());
            let message =
                format!("cannot convert value from {from} to {to} without time zone usage");
            return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message)
                .with_hint("Use *_tz() function for time zone support."));
        };
        let local = match self.kind {
            Kind::Time if self.local.micros == DAY => start_of_next_day(options.today),
            Kind::Time => Civil { micros: self.local.micros, ..options.today },
            _ => self.local,
        };
        Ok(Self { kind: other, offset: offset_at(local), ..self })
    }
}

/// The ISO 8601 text that the value has in JSON.
impl fmt::Display for Datetime {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Civil { year, month, day, micros } = self.local;
        let is_bc = self.kind.has_date() && year <= 0;
        if self.kind.has_date() {
            write!(f, "{:04}-{month:02}-{day:02}", if is_bc { 1 - year } else { year })?;
        }
        if self.kind != Kind::Date {
            f.write_str(if self.kind.has_date() { "T" } else { "" })?;
            let (hour, minute) = (micros / HOUR, micros % HOUR / MINUTE);
            write!(f, "{hour:02}:{minute:02}:{:02}", micros % MINUTE / SECOND)?;
            if micros % SECOND != 0 {
                f.write_str(format!(".{:06}", micros % SECOND).trim_end_matches('0'))?;
            }
        }
        if self.kind.has_zone() {
            let (sign, minutes) = (if self.offset < 0 { '-' } else { '+' }, self.offset.abs() / 60);
            write!(f, "{sign}{:02}:{:02}", minutes / 60, minutes % 60)?;
        }
        f.write_str(if is_bc { " BC" } else { "" })
    }
}
