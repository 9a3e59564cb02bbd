//! The decoder of dates and times, which gives each token its meaning, from left to right.

use super::abbreviations::{Abbreviation, abbreviation};
use super::context::DateTimeContext;
use super::error::InputError::{Syntax, UnknownZone};
use super::error::{InputResult, require};
use super::fields::{
    DATE, DAY, DAYLIGHT, ERA, Fields, HISTORICAL, MERIDIEM, MONTH, SPECIAL, TIME, WEEKDAY, ZONE,
};
use super::keyword::{Keyword, Special, keyword, month_by_prefix};
use super::lexer::Token;
use super::number::{self, Clock, leading_int, signed_offset};
use super::unit::Unit;
use super::zone::Zone;
use super::zone_input::{extended_zone, named_zone};
use crate::datum::civil::{self, Civil};

/// A decoded date or timestamp.
#[derive(Debug)]
pub(super) enum Decoded {
    Special(Special),
    /// A local time, and its zone if the text gives one. The time may exceed a day.
    Local(Civil, Option<Zone>),
}

/// Decodes a date with an optional time and zone.
pub(super) fn decode_timestamp(
    tokens: &[Token<'_>],
    context: &DateTimeContext,
    extended: bool,
) -> InputResult<Decoded> {
    let decoder = Decoder::run(tokens, context, Grammar::Timestamp, extended)?;
    if let Some(special) = decoder.special {
        return Ok(Decoded::Special(special));
    }
    let date = decoder.fields.date().ok_or(Syntax)?;
    decoder.check_daylight_word()?;
    Ok(Decoded::Local(Civil { micros: decoder.fields.clock.to_micros()?, ..date }, decoder.zone))
}

/// Decodes a time with an optional zone. The date, which is today unless the text gives one,
/// determines the offset of the zone.
pub(super) fn decode_time(
    tokens: &[Token<'_>],
    context: &DateTimeContext,
    extended: bool,
) -> InputResult<(Civil, Option<Zone>)> {
    let decoder = match Decoder::run(tokens, context, Grammar::Time, extended) {
        // Extension: any timestamp that has a time, such as `2024-01-02T03:04:05`.
        Err(_) if extended => Decoder::run(tokens, context, Grammar::Timestamp, extended),
        result => result,
    }?;
    let Decoder { fields, zone, .. } = &decoder;
    fields.clock.check_time_of_day()?;
    require(fields.has(TIME), Syntax)?;
    decoder.check_daylight_word()?;
    let date = fields.date();
    if date.is_none() {
        let is_valid = match (decoder.zone_source, zone) {
            (ZoneSource::Offset, _) => true,
            // Extension: a zone whose offset depends on the date, without a date.
            (ZoneSource::Name, Some(zone)) => extended || zone.is_constant(),
            _ => !fields.has_any(DATE),
        };
        require(is_valid, Syntax)?;
    }
    let date = date.unwrap_or_else(|| Civil::from_micros(context.local_now));
    Ok((Civil { micros: fields.clock.to_micros()?, ..date }, decoder.zone))
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Grammar {
    /// DATE, TIMESTAMP and TIMESTAMPTZ, in which numbers fill the date first.
    Timestamp,
    /// TIME and TIMETZ, in which only the first token can be a date.
    Time,
}

/// The way in which the text gives its zone.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ZoneSource {
    Session,
    /// A numeric offset, or an abbreviation of one.
    Offset,
    HistoricalAbbreviation,
    Name,
}

/// A word that determines the meaning of the next number.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Prefix {
    Time,
    Label(Unit),
}

struct Decoder<'a> {
    tokens: &'a [Token<'a>],
    context: &'a DateTimeContext,
    grammar: Grammar,
    fields: Fields,
    prefix: Option<Prefix>,
    special: Option<Special>,
    zone: Option<Zone>,
    zone_source: ZoneSource,
    has_daylight_word: bool,
}

impl<'a> Decoder<'a> {
    fn run(
        tokens: &'a [Token<'a>],
        context: &'a DateTimeContext,
        grammar: Grammar,
        extended: bool,
    ) -> InputResult<Self> {
        let mut decoder = Self {
            tokens,
            context,
            grammar,
            fields: Fields::new(context.order, extended),
            prefix: None,
            special: None,
            zone: None,
            zone_source: ZoneSource::Session,
            has_daylight_word: false,
        };
        for (at, token) in tokens.iter().enumerate() {
            match *token {
                Token::Number(text) => decoder.number(text, at),
                Token::Clock(text) => decoder.clock(text),
                Token::Compound(text) if grammar == Grammar::Time => {
                    decoder.time_compound(text, at)
                }
                Token::Compound(text) => decoder.timestamp_compound(text),
                Token::Signed { negative, digits } => {
                    decoder.set_offset(number::offset(negative, digits)?)
                }
                Token::Word(word) => decoder.word(word, at),
            }?;
        }
        decoder.fields.resolve()?;
        Ok(decoder)
    }

    /// Checks that `dst` has an offset to add its hour to.
    fn check_daylight_word(&self) -> InputResult<()> {
        require(!self.has_daylight_word || self.zone_source == ZoneSource::Offset, Syntax)
    }

    fn set_zone(&mut self, zone: Zone, source: ZoneSource) -> InputResult<()> {
        (self.zone, self.zone_source) = (Some(zone), source);
        self.fields.claim(ZONE)
    }

    fn set_offset(&mut self, east: i32) -> InputResult<()> {
        self.set_zone(Zone::Fixed(east), ZoneSource::Offset)
    }

    fn zone_name(&mut self, name: &str) -> InputResult<()> {
        let zone = named_zone(name).ok_or_else(|| UnknownZone(name.to_owned()))?;
        self.set_zone(zone, ZoneSource::Name)
    }

    fn ends_in_compound(&self) -> bool {
        matches!(self.tokens, [_, .., Token::Compound(_)])
    }

    /// Consumes the `T` before a time. No other prefix may precede one.
    fn take_time_prefix(&mut self) -> InputResult<()> {
        require(matches!(self.prefix.take(), None | Some(Prefix::Time)), Syntax)
    }

    fn number(&mut self, text: &str, at: usize) -> InputResult<()> {
        if let Some(prefix) = self.prefix.take() {
            self.special = None;
            return match prefix {
                Prefix::Label(unit) => self.fields.labelled(unit, text),
                Prefix::Time => leading_int::<i32>(text).and_then(|_| self.fields.basic_time(text)),
            };
        }
        match self.grammar {
            Grammar::Timestamp => self.fields.number(text),
            // Extension: `040506.7` before the name of a zone is a time.
            Grammar::Time if self.fields.extended => self.fields.basic_time(text),
            Grammar::Time if at == 0 && text.contains('.') && self.ends_in_compound() => {
                self.fields.separated_date(text)
            }
            Grammar::Time => self.fields.basic_time(text),
        }
    }

    fn clock(&mut self, text: &str) -> InputResult<()> {
        if self.grammar == Grammar::Timestamp {
            self.take_time_prefix()?;
        }
        self.fields.clock = Clock::parse(text, false)?;
        // A time is checked once AM or PM has been applied.
        if self.grammar == Grammar::Timestamp {
            self.fields.clock.check_time_of_day()?;
        }
        self.fields.claim(TIME)
    }

    fn timestamp_compound(&mut self, text: &str) -> InputResult<()> {
        let is_numeric = text.starts_with(|c: char| c.is_ascii_digit());
        if self.prefix == Some(Prefix::Label(Unit::Julian)) {
            self.prefix = None;
            let (day, offset) = leading_int(text)?;
            self.fields.set_julian_day(day);
            self.set_offset(signed_offset(offset)?)?;
            return self.fields.claim(DATE | TIME);
        }
        if self.prefix.is_some() || is_numeric && self.fields.has(MONTH | DAY) {
            self.take_time_prefix()?;
            return self.basic_with_offset(text, Fields::basic);
        }
        if self.fields.has(MONTH | DAY) {
            return self.zone_name(text);
        }
        if self.fields.extended && !is_numeric {
            // Extension: a month with a point, as in `Jan. 8, 1999`, and a zone before the date.
            let word = text.strip_suffix('.').filter(|word| word.chars().all(char::is_alphabetic));
            match month_by_prefix(text) {
                Some(month) if word.is_some() => return self.fields.month_name(month),
                Some(_) => {}
                None => return self.zone_name(text),
            }
        }
        self.fields.separated_date(text)
    }

    fn time_compound(&mut self, text: &str, at: usize) -> InputResult<()> {
        if at == 0 && (self.ends_in_compound() || matches!(self.tokens, [_, Token::Clock(_), ..])) {
            self.fields.separated_date(text)
        } else if text.starts_with(|c: char| c.is_ascii_digit()) {
            self.basic_with_offset(text, Fields::basic_time)
        } else {
            self.zone_name(text)
        }
    }

    /// Takes a token such as `040506-08`, which the lexer cannot tell from a date.
    fn basic_with_offset(
        &mut self,
        text: &str,
        take: fn(&mut Fields, &str) -> InputResult<()>,
    ) -> InputResult<()> {
        require(!self.fields.has(TIME), Syntax)?;
        let (basic, offset) = text.split_once('-').ok_or(Syntax)?;
        self.set_offset(number::offset(true, offset)?)?;
        take(&mut self.fields, basic)
    }

    fn word(&mut self, word: &str, at: usize) -> InputResult<()> {
        match abbreviation(word) {
            Some(Abbreviation::Standard(east)) => return self.set_offset(east),
            Some(Abbreviation::Daylight(east)) => {
                return self.set_offset(east).and_then(|()| self.fields.claim(DAYLIGHT));
            }
            Some(Abbreviation::Historical(zone)) => {
                self.fields.claim(HISTORICAL)?;
                return self.set_zone(Zone::Rules(zone), ZoneSource::HistoricalAbbreviation);
            }
            None => {}
        }
        if let Some(keyword) = keyword(word) {
            return self.keyword(keyword, at);
        }
        if let Some(zone) = named_zone(word) {
            return self.set_zone(zone, ZoneSource::Name);
        }
        require(self.fields.extended, Syntax)?;
        // Extension: any word that starts like a month, and the zones of settings.
        match month_by_prefix(word) {
            Some(month) => self.keyword(Keyword::Month(month), at),
            None => {
                self.set_zone(Zone::Rules(extended_zone(word).ok_or(Syntax)?), ZoneSource::Name)
            }
        }
    }

    fn keyword(&mut self, keyword: Keyword, at: usize) -> InputResult<()> {
        let is_time = self.grammar == Grammar::Time;
        let parts = match keyword {
            Keyword::Month(_)
            | Keyword::Weekday
            | Keyword::Special(_)
            | Keyword::RelativeDay(_)
                if is_time =>
            {
                return Err(Syntax);
            }
            Keyword::Month(month) => return self.fields.month_name(month),
            Keyword::Now => return self.now(),
            Keyword::Weekday => WEEKDAY,
            Keyword::Meridiem(meridiem) => {
                self.fields.meridiem = Some(meridiem);
                MERIDIEM
            }
            Keyword::Era { bc } => {
                self.fields.bc = bc;
                ERA
            }
            Keyword::Special(special) => {
                self.special = Some(special);
                SPECIAL
            }
            Keyword::RelativeDay(days) => {
                self.special = None;
                self.fields.set_date(self.context.local_now.div_euclid(civil::DAY) + days);
                DATE
            }
            Keyword::Allballs => {
                self.special = None;
                self.set_offset(0)?;
                TIME
            }
            Keyword::DaylightSaving => {
                self.has_daylight_word = true;
                if let Some(Zone::Fixed(east)) = &mut self.zone {
                    *east += 3600;
                }
                DAYLIGHT
            }
            Keyword::Label(unit) => {
                self.prefix = Some(Prefix::Label(unit));
                0
            }
            Keyword::TimePrefix => {
                let precedes_time = matches!(
                    self.tokens.get(at + 1),
                    Some(Token::Number(_) | Token::Clock(_) | Token::Compound(_))
                );
                require(precedes_time && (is_time || self.fields.has(DATE)), Syntax)?;
                self.prefix = Some(Prefix::Time);
                0
            }
            Keyword::Noise => 0,
        };
        self.fields.claim(parts)
    }

    fn now(&mut self) -> InputResult<()> {
        let DateTimeContext { utc_now, local_now, .. } = *self.context;
        self.special = None;
        self.fields.set_date(local_now.div_euclid(civil::DAY));
        self.fields.clock = Clock::from_micros(local_now.rem_euclid(civil::DAY));
        if self.grammar == Grammar::Time {
            return self.fields.claim(TIME);
        }
        // The offset tells the two instants of a repeated local time apart.
        let east = local_now.saturating_sub(utc_now) / civil::SECOND;
        self.set_offset(east.try_into().unwrap_or_default())?;
        self.fields.claim(DATE | TIME)
    }
}
