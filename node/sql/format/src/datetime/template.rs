//! The patterns and modifiers of date and time templates.

use crdb_value::{Result, SqlError, SqlState};

use crate::numeral::Case;
use crate::quoting::{take_quoted, take_unquoted};

/// The strictness with which text must match a template.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mode {
    /// The rules of `to_timestamp` and `to_date`: separators stand for each other, and the text
    /// may be shorter or longer than the template.
    Lenient,
    /// The rules of the SQL standard, which jsonpath's `.datetime(template)` uses: literals match
    /// exactly, and the text ends with the template.
    Standard,
}

/// The calendar in which a pattern counts. Parsing cannot mix the two.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Calendar {
    Gregorian,
    IsoWeek,
}

/// The meaning of a pattern.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Field {
    Time(TimeField),
    Date(DateField),
    Word(WordField),
    Zone(ZoneField),
    /// `FX`, which turns off the skipping of whitespace in the rest of the text.
    FixedFormat,
}

/// A number in the time of day.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum TimeField {
    Hour12,
    Hour24,
    Minute,
    Second,
    SecondOfDay,
    Millisecond,
    Microsecond,
    /// `FF1` to `FF6`, with the number of digits.
    Fraction(u8),
}

/// A number in the date.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum DateField {
    Century,
    /// The year, with the number of its digits.
    Year(Calendar, u8),
    YearWithComma,
    Quarter,
    Month,
    WeekOfYear(Calendar),
    WeekOfMonth,
    DayOfYear(Calendar),
    DayOfMonth,
    DayOfWeek(Calendar),
    JulianDay,
}

/// A part of the date or time that is written in letters.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum WordField {
    Meridiem { periods: bool },
    Era { periods: bool },
    Month { abbreviated: bool },
    Weekday { abbreviated: bool },
    RomanMonth,
}

/// A part of the time zone.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ZoneField {
    Abbreviation,
    Offset,
    Hours,
    Minutes,
}

impl Field {
    pub(super) fn calendar(self) -> Option<Calendar> {
        match self {
            Self::Date(
                DateField::Year(calendar, _)
                | DateField::WeekOfYear(calendar)
                | DateField::DayOfYear(calendar)
                | DateField::DayOfWeek(calendar),
            ) => Some(calendar),
            Self::Date(DateField::Century | DateField::Quarter | DateField::JulianDay) => None,
            Self::Date(_) | Self::Word(WordField::Month { .. } | WordField::RomanMonth) => {
                Some(Calendar::Gregorian)
            }
            _ => None,
        }
    }

    pub(super) fn is_time(self) -> bool {
        matches!(self, Self::Time(_) | Self::Word(WordField::Meridiem { .. }))
    }

    pub(super) fn is_date(self) -> bool {
        match self {
            // PostgreSQL 15 overlooks `IW` when it chooses the type of `.datetime(template)`.
            Self::Date(field) => field != DateField::WeekOfYear(Calendar::IsoWeek),
            Self::Word(_) => !self.is_time(),
            Self::Time(_) | Self::Zone(_) | Self::FixedFormat => false,
        }
    }
}

/// The patterns in upper case. Each precedes the patterns that are a prefix of it.
const PATTERNS: &[(&str, Field)] = &[
    ("A.D.", Field::Word(WordField::Era { periods: true })),
    ("A.M.", Field::Word(WordField::Meridiem { periods: true })),
    ("AD", Field::Word(WordField::Era { periods: false })),
    ("AM", Field::Word(WordField::Meridiem { periods: false })),
    ("B.C.", Field::Word(WordField::Era { periods: true })),
    ("BC", Field::Word(WordField::Era { periods: false })),
    ("CC", Field::Date(DateField::Century)),
    ("DAY", Field::Word(WordField::Weekday { abbreviated: false })),
    ("DDD", Field::Date(DateField::DayOfYear(Calendar::Gregorian))),
    ("DD", Field::Date(DateField::DayOfMonth)),
    ("DY", Field::Word(WordField::Weekday { abbreviated: true })),
    ("D", Field::Date(DateField::DayOfWeek(Calendar::Gregorian))),
    ("FF1", Field::Time(TimeField::Fraction(1))),
    ("FF2", Field::Time(TimeField::Fraction(2))),
    ("FF3", Field::Time(TimeField::Fraction(3))),
    ("FF4", Field::Time(TimeField::Fraction(4))),
    ("FF5", Field::Time(TimeField::Fraction(5))),
    ("FF6", Field::Time(TimeField::Fraction(6))),
    ("FX", Field::FixedFormat),
    ("HH12", Field::Time(TimeField::Hour12)),
    ("HH24", Field::Time(TimeField::Hour24)),
    ("HH", Field::Time(TimeField::Hour12)),
    ("IDDD", Field::Date(DateField::DayOfYear(Calendar::IsoWeek))),
    ("ID", Field::Date(DateField::DayOfWeek(Calendar::IsoWeek))),
    ("IW", Field::Date(DateField::WeekOfYear(Calendar::IsoWeek))),
    ("IYYY", Field::Date(DateField::Year(Calendar::IsoWeek, 4))),
    ("IYY", Field::Date(DateField::Year(Calendar::IsoWeek, 3))),
    ("IY", Field::Date(DateField::Year(Calendar::IsoWeek, 2))),
    ("I", Field::Date(DateField::Year(Calendar::IsoWeek, 1))),
    ("J", Field::Date(DateField::JulianDay)),
    ("MI", Field::Time(TimeField::Minute)),
    ("MM", Field::Date(DateField::Month)),
    ("MONTH", Field::Word(WordField::Month { abbreviated: false })),
    ("MON", Field::Word(WordField::Month { abbreviated: true })),
    ("MS", Field::Time(TimeField::Millisecond)),
    ("OF", Field::Zone(ZoneField::Offset)),
    ("P.M.", Field::Word(WordField::Meridiem { periods: true })),
    ("PM", Field::Word(WordField::Meridiem { periods: false })),
    ("Q", Field::Date(DateField::Quarter)),
    ("RM", Field::Word(WordField::RomanMonth)),
    ("SSSSS", Field::Time(TimeField::SecondOfDay)),
    ("SSSS", Field::Time(TimeField::SecondOfDay)),
    ("SS", Field::Time(TimeField::Second)),
    ("TZH", Field::Zone(ZoneField::Hours)),
    ("TZM", Field::Zone(ZoneField::Minutes)),
    ("TZ", Field::Zone(ZoneField::Abbreviation)),
    ("US", Field::Time(TimeField::Microsecond)),
    ("WW", Field::Date(DateField::WeekOfYear(Calendar::Gregorian))),
    ("W", Field::Date(DateField::WeekOfMonth)),
    ("Y,YYY", Field::Date(DateField::YearWithComma)),
    ("YYYY", Field::Date(DateField::Year(Calendar::Gregorian, 4))),
    ("YYY", Field::Date(DateField::Year(Calendar::Gregorian, 3))),
    ("YY", Field::Date(DateField::Year(Calendar::Gregorian, 2))),
    ("Y", Field::Date(DateField::Year(Calendar::Gregorian, 1))),
];

/// A pattern with its modifiers.
#[derive(Clone, Copy, Debug)]
pub(super) struct Pattern<'a> {
    pub(super) field: Field,
    /// The pattern as the template spells it, without modifiers.
    pub(super) name: &'a str,
    pub(super) case: Case,
    /// `FM`: no padding.
    pub(super) fill_mode: bool,
    /// `TM`: the names of the locale, which are not padded.
    pub(super) translated: bool,
    /// `TH` or `th`: an ordinal suffix.
    pub(super) ordinal: Option<Case>,
}

/// An element of a template.
#[derive(Clone, Copy, Debug)]
pub(super) enum Item<'a> {
    Pattern(Pattern<'a>),
    /// Whitespace or ASCII punctuation outside quotes.
    Separator(char),
    Literal(char),
}

/// Whether C's `isspace` accepts the character. Rust's ASCII whitespace lacks the vertical tab.
pub(super) fn is_space(character: char) -> bool {
    matches!(character, ' ' | '\t'..='\r')
}

pub(super) fn is_separator(character: char) -> bool {
    is_space(character) || character.is_ascii_punctuation()
}

/// Splits a template into items.
pub(super) fn split(template: &str, mode: Mode) -> Result<Vec<Item<'_>>> {
    let mut rest = template;
    let mut items = Vec::new();
    loop {
        // A pattern takes one prefix. A prefix that no pattern follows is dropped.
        let fill_mode = take(&mut rest, "FM") || take(&mut rest, "fm");
        let translated = !fill_mode && (take(&mut rest, "TM") || take(&mut rest, "tm"));
        if let Some((name, field, case)) = take_pattern(&mut rest) {
            let ordinal = take_suffix(&mut rest);
            let pattern = Pattern { field, name, case, fill_mode, translated, ordinal };
            items.push(Item::Pattern(pattern));
        } else if let Some(quoted) = take_quoted(&mut rest) {
            items.extend(quoted.chars().map(Item::Literal));
        } else {
            if mode == Mode::Standard {
                rest.chars().next().map_or(Ok(()), check_standard_separator)?;
            }
            match take_unquoted(&mut rest) {
                Some(next) if is_separator(next) => items.push(Item::Separator(next)),
                Some(next) => items.push(Item::Literal(next)),
                None => return Ok(items),
            }
        }
    }
}

fn take(rest: &mut &str, prefix: &str) -> bool {
    rest.strip_prefix(prefix).inspect(|after| *rest = after).is_some()
}

fn take_pattern<'a>(rest: &mut &'a str) -> Option<(&'a str, Field, Case)> {
    let initial = rest.bytes().next().filter(u8::is_ascii_alphabetic)?.to_ascii_uppercase();
    let mut candidates = PATTERNS.iter().filter(|(upper, _)| upper.bytes().next() == Some(initial));
    candidates.find_map(|&(upper, field)| {
        let (name, after) = rest.split_at_checked(upper.len())?;
        if !name.eq_ignore_ascii_case(upper) {
            return None;
        }
        let case = case_of(name, field)?;
        *rest = after;
        Some((name, field, case))
    })
}

/// Returns the case that a spelling selects, or `None` if the field cannot be spelled that way.
fn case_of(name: &str, field: Field) -> Option<Case> {
    let is_name = matches!(field, Field::Word(WordField::Month { .. } | WordField::Weekday { .. }));
    match name.rfind(|letter: char| letter.is_ascii_uppercase()) {
        None => Some(Case::Lower),
        Some(0) if is_name => Some(Case::Unchanged),
        Some(_) if name.bytes().any(|letter| letter.is_ascii_lowercase()) => None,
        Some(_) => Some(Case::Upper),
    }
}

fn take_suffix(rest: &mut &str) -> Option<Case> {
    // PostgreSQL accepts `SP`, for spelling a number out, and does not implement it.
    let suffixes = [("TH", Some(Case::Upper)), ("th", Some(Case::Lower)), ("SP", None)];
    suffixes.into_iter().find(|(suffix, _)| take(rest, suffix))?.1
}

fn check_standard_separator(separator: char) -> Result<()> {
    if "-./,':; ".contains(separator) {
        return Ok(());
    }
    let message = format!("invalid datetime format separator: \"{separator}\"");
    Err(SqlError::new(SqlState::INVALID_DATETIME, message))
}
