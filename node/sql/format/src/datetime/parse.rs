//! `to_timestamp` and `to_date`: matching text against a template.

use crdb_value::civil::Civil;
use crdb_value::{Result, SqlError, SqlState};

use super::fields::Fields;
use super::names::{MONTHS, ROMAN_MONTHS, WEEKDAYS, eras, meridiems, spell};
use super::scanner::{Integer, Scanner};
use super::template::{
    self, Calendar, DateField, Field, Item, Mode, Pattern, TimeField, WordField, ZoneField,
    is_separator,
};

/// A date and time read from text.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Parsed {
    /// The local time. Missing fields are those of 0001-01-01 BC 00:00. It is a valid date, but
    /// its year may be any 32-bit integer.
    pub time: Civil,
    /// The offset east of UTC, if the text gave one.
    pub offset_seconds: Option<i32>,
    /// The precision to which the result must be rounded, if `FF1` to `FF6` read a fraction.
    pub fraction_digits: Option<u32>,
    /// Whether the template has a pattern for a part of the date, other than `IW`.
    pub has_date: bool,
    /// Whether the template has a pattern for a part of the time of day.
    pub has_time: bool,
    /// Whether the template has a pattern for the time zone.
    pub has_zone: bool,
}

/// Reads a date and time. The caller applies the zone, rounds, and checks the range of its type.
pub fn parse_timestamp(text: &str, template: &str, mode: Mode) -> Result<Parsed> {
    let items = template::split(template, mode)?;
    let parser = Parser {
        scanner: Scanner::new(text),
        fields: Fields::default(),
        mode,
        fixed_format: mode == Mode::Standard,
        surplus: 0,
    };
    let fields = parser.run(&items)?;
    let has = |test: fn(Field) -> bool| {
        items.iter().any(|item| matches!(item, Item::Pattern(pattern) if test(pattern.field)))
    };
    Ok(Parsed {
        time: fields.local_time(text)?,
        offset_seconds: fields.offset_seconds(text)?,
        fraction_digits: fields.fraction_digits,
        has_date: has(Field::is_date),
        has_time: has(Field::is_time),
        has_zone: has(|field| matches!(field, Field::Zone(_))),
    })
}

struct Parser<'a> {
    scanner: Scanner<'a>,
    fields: Fields,
    mode: Mode,
    /// Whether each separator and literal consumes exactly one character.
    fixed_format: bool,
    /// The characters consumed since the last field, minus the template's characters since then.
    surplus: isize,
}

impl Parser<'_> {
    fn run(mut self, items: &[Item<'_>]) -> Result<Fields> {
        for (index, item) in items.iter().enumerate() {
            if self.scanner.peek().is_none() {
                return match self.mode {
                    Mode::Lenient => Ok(self.fields),
                    Mode::Standard => Err(invalid("input string is too short for datetime format")),
                };
            }
            let skips_spaces = match item {
                Item::Pattern(pattern) => pattern.field != Field::FixedFormat,
                Item::Separator(_) | Item::Literal(_) => index == 0,
            };
            if skips_spaces {
                self.skip_optional_spaces();
            }
            match *item {
                Item::Separator(expected) => self.separator(expected)?,
                Item::Literal(expected) => self.literal(expected)?,
                Item::Pattern(pattern) => {
                    self.field(pattern, items.get(index + 1))?;
                    self.surplus = 0;
                    self.skip_optional_spaces();
                }
            }
        }
        self.scanner.skip_spaces();
        if self.mode == Mode::Standard && self.scanner.peek().is_some() {
            return Err(invalid(
                "trailing characters remain in input string after datetime format",
            ));
        }
        Ok(self.fields)
    }

    fn skip_optional_spaces(&mut self) {
        if !self.fixed_format {
            self.surplus += self.scanner.skip_spaces().cast_signed();
        }
    }

    fn separator(&mut self, expected: char) -> Result<()> {
        if self.fixed_format {
            return self.fixed_character(expected, "separator");
        }
        if self.scanner.take_if(is_separator).is_none() {
            self.surplus -= 1;
        }
        Ok(())
    }

    fn literal(&mut self, expected: char) -> Result<()> {
        if self.fixed_format {
            return self.fixed_character(expected, "character");
        }
        // Skipped whitespace stands for the literal, which would otherwise eat into a field.
        if self.surplus > 0 {
            self.surplus -= 1;
        } else {
            self.scanner.skip_char();
        }
        Ok(())
    }

    fn fixed_character(&mut self, expected: char, kind: &str) -> Result<()> {
        match self.scanner.take_if(|next| self.mode == Mode::Lenient || next == expected) {
            Some(_) => Ok(()),
            None => Err(invalid(format!("unmatched format {kind} \"{expected}\""))),
        }
    }

    fn field(&mut self, pattern: Pattern<'_>, next: Option<&Item<'_>>) -> Result<()> {
        if let Some(calendar) = pattern.field.calendar()
            && *self.fields.calendar.get_or_insert(calendar) != calendar
        {
            return Err(invalid("invalid combination of date conventions").with_hint(
                "Do not mix Gregorian and ISO week date conventions in a formatting template.",
            ));
        }
        // Only its width can end a number that another number follows.
        let fixed = !pattern.fill_mode && pattern.ordinal.is_none() && starts_with_digit(next);
        match pattern.field {
            Field::Time(field) => self.time(field, pattern.name, fixed)?,
            Field::Date(field) => self.date(field, pattern.name, fixed)?,
            Field::Word(field) => return self.word(field, pattern.name),
            Field::Zone(field) => return self.zone(field, pattern.name, fixed),
            Field::FixedFormat => {
                self.fixed_format = true;
                return Ok(());
            }
        }
        if pattern.ordinal.is_some() {
            self.scanner.skip_char();
            self.scanner.skip_char();
        }
        Ok(())
    }

    fn time(&mut self, field: TimeField, name: &str, fixed: bool) -> Result<()> {
        let fields = &mut self.fields;
        fields.twelve_hour_clock |= field == TimeField::Hour12;
        let (slot, width, places) = match field {
            TimeField::Hour12 | TimeField::Hour24 => (&mut fields.hour, 2, 0),
            TimeField::Minute => (&mut fields.minute, 2, 0),
            TimeField::Second => (&mut fields.second, 2, 0),
            TimeField::SecondOfDay => (&mut fields.second_of_day, name.len(), 0),
            TimeField::Millisecond => (&mut fields.millisecond, 3, 3),
            TimeField::Microsecond => (&mut fields.microsecond, 6, 6),
            TimeField::Fraction(digits) => {
                fields.fraction_digits = Some(digits.into());
                (&mut fields.microsecond, digits.into(), 6)
            }
        };
        let Integer { value, length } = self.scanner.integer(name, width, fixed)?;
        assign(slot, value, name)?;
        // A fraction lacks its trailing zeros: 12.3 has 300 milliseconds.
        for _ in length..places {
            *slot *= 10;
        }
        Ok(())
    }

    fn date(&mut self, field: DateField, name: &str, fixed: bool) -> Result<()> {
        let Integer { value, length } = match field {
            DateField::YearWithComma => {
                Integer { value: self.scanner.year_with_comma()?, length: name.len() }
            }
            // The `I` of `IDDD` and `ID` stands for no digit.
            DateField::DayOfYear(_) => self.scanner.integer(name, 3, fixed)?,
            DateField::DayOfWeek(_) => self.scanner.integer(name, 1, fixed)?,
            _ => self.scanner.integer(name, name.len(), fixed)?,
        };
        let fields = &mut self.fields;
        let slot = match field {
            DateField::Century => &mut fields.century,
            DateField::Year(..) | DateField::YearWithComma => &mut fields.year,
            // A quarter does not determine a date.
            DateField::Quarter => return Ok(()),
            DateField::Month => &mut fields.month,
            DateField::WeekOfYear(_) => &mut fields.week_of_year,
            DateField::WeekOfMonth => &mut fields.week_of_month,
            DateField::DayOfYear(_) => &mut fields.day_of_year,
            DateField::DayOfMonth => &mut fields.day_of_month,
            DateField::DayOfWeek(_) => &mut fields.day_of_week,
            DateField::JulianDay => &mut fields.julian_day,
        };
        assign(slot, value, name)?;
        match field {
            DateField::Year(_, digits) => {
                if digits < 4 && length < 4 {
                    fields.year = complete_year(value);
                }
                fields.year_has_century = digits > 2;
            }
            DateField::YearWithComma => fields.year_has_century = true,
            DateField::DayOfWeek(Calendar::IsoWeek) => {
                fields.day_of_week = if value < 7 { value + 1 } else { 1 };
            }
            _ => {}
        }
        Ok(())
    }

    fn word(&mut self, field: WordField, name: &str) -> Result<()> {
        let fields = &mut self.fields;
        let mut index_in = |words: &[&str]| self.scanner.word(name, words);
        match field {
            WordField::Meridiem { periods } => {
                fields.twelve_hour_clock = true;
                assign(&mut fields.pm, index_in(&meridiems(periods))?, name)
            }
            WordField::Era { periods } => assign(&mut fields.bc, index_in(&eras(periods))?, name),
            WordField::Month { abbreviated } => {
                let index = index_in(&MONTHS.map(|month| spell(month, abbreviated)))?;
                assign(&mut fields.month, index + 1, name)
            }
            WordField::RomanMonth => assign(&mut fields.month, index_in(&ROMAN_MONTHS)? + 1, name),
            WordField::Weekday { abbreviated } => {
                let index = index_in(&WEEKDAYS.map(|day| spell(day, abbreviated)))?;
                // PostgreSQL checks for a conflict before it counts from 1.
                assign(&mut fields.day_of_week, index, name)?;
                fields.day_of_week += 1;
                Ok(())
            }
        }
    }

    fn zone(&mut self, field: ZoneField, name: &str, fixed: bool) -> Result<()> {
        let slot = match field {
            ZoneField::Abbreviation | ZoneField::Offset => {
                let message = format!("formatting field \"{name}\" is only supported in to_char");
                return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message));
            }
            ZoneField::Hours => {
                // A separator of the template may have consumed the sign. The surplus shows it.
                let consumed = self.scanner.previous().filter(|_| self.surplus > 0);
                let sign = self.scanner.take_if(|next| "+- ".contains(next)).or(consumed);
                self.fields.zone_sign = Some(if sign == Some('-') { -1 } else { 1 });
                &mut self.fields.zone_hours
            }
            ZoneField::Minutes => {
                self.fields.zone_sign.get_or_insert(1);
                &mut self.fields.zone_minutes
            }
        };
        assign(slot, self.scanner.integer(name, 2, fixed)?.value, name)
    }
}

fn starts_with_digit(item: Option<&Item<'_>>) -> bool {
    match item {
        Some(Item::Pattern(pattern)) => matches!(
            pattern.field,
            Field::Time(_) | Field::Date(_) | Field::Zone(ZoneField::Minutes)
        ),
        Some(Item::Literal(character)) => character.is_ascii_digit(),
        Some(Item::Separator(_)) | None => false,
    }
}

/// Completes a year of up to three digits to one near 2020.
fn complete_year(year: i32) -> i32 {
    match year {
        ..70 | 100..520 => year + 2000,
        70..100 => year + 1900,
        520..1000 => year + 1000,
        1000.. => year,
    }
}

/// Sets a field, unless an earlier pattern gave it another value.
fn assign(slot: &mut i32, value: i32, name: &str) -> Result<()> {
    if *slot != 0 && *slot != value {
        return Err(invalid(format!(
            "conflicting values for \"{name}\" field in formatting string"
        ))
        .with_detail("This value contradicts a previous setting for the same field type."));
    }
    *slot = value;
    Ok(())
}

fn invalid(message: impl Into<String>) -> SqlError {
    SqlError::new(SqlState::INVALID_DATETIME, message)
}
