//! POSIX time zone specifications, such as `UTC+3` and `CET-1CEST,M3.5.0,M10.5.0/3`.
//!
//! PostgreSQL accepts more than POSIX and the time zone library do: names of any length and of
//! almost any characters, and daylight saving time without rules. So a specification is parsed here
//! and passed on in its standard form.

use std::ops::RangeInclusive;

use jiff::tz::TimeZone;

use super::number::split_digits;
use super::zone::Zone;

/// The rules of a specification that gives none: those of the United States since 2007.
const DEFAULT_RULES: &str = ",M3.2.0,M11.1.0";

/// Parses a specification, in any case.
pub(super) fn parse(text: &str) -> Option<Zone> {
    let upper = text.to_ascii_uppercase();
    let mut input = Input(&upper);
    let (name, west) = (input.name()?, input.duration()?);
    let standard = format!("<{}>{}", standard_name(name, west), duration_text(west));
    if input.0.is_empty() {
        return Some(TimeZone::posix(&standard).map_or(Zone::Fixed(-west), Zone::Rules));
    }
    let name = input.name().filter(|name| !name.is_empty())?;
    let has_offset = !input.0.is_empty() && !input.0.starts_with([',', ';']);
    let west = if has_offset { input.duration()? } else { west - 3600 };
    let daylight = format!("<{}>{}", standard_name(name, west), duration_text(west));
    if input.0.is_empty() {
        input.0 = DEFAULT_RULES;
    }
    let start = (input.skip(',') || input.skip(';')).then(|| input.rule())??;
    let end = input.skip(',').then(|| input.rule())?.filter(|_| input.0.is_empty())?;
    TimeZone::posix(&format!("{standard}{daylight},{start},{end}")).ok().map(Zone::Rules)
}

/// Returns a name if POSIX allows it, and otherwise the ISO 8601 offset, such as `+0530`.
fn standard_name(name: &str, west: i32) -> String {
    let is_allowed = |c: char| c.is_ascii_alphanumeric() || c == '+' || c == '-';
    if (3..=30).contains(&name.len()) && name.chars().all(is_allowed) {
        return name.to_owned();
    }
    let (sign, size) = (if west > 0 { '-' } else { '+' }, west.unsigned_abs());
    format!("{sign}{:02}{:02}", size / 3600, size / 60 % 60)
}

fn duration_text(seconds: i32) -> String {
    let (sign, size) = (if seconds < 0 { "-" } else { "" }, seconds.unsigned_abs());
    format!("{sign}{}:{:02}:{:02}", size / 3600, size / 60 % 60, size % 60)
}

/// The unread part of a specification.
struct Input<'a>(&'a str);

impl<'a> Input<'a> {
    fn skip(&mut self, c: char) -> bool {
        self.0.strip_prefix(c).map(|rest| self.0 = rest).is_some()
    }

    fn number(&mut self, range: RangeInclusive<i32>) -> Option<i32> {
        let digits;
        (digits, self.0) = split_digits(self.0);
        digits.parse().ok().filter(|number| range.contains(number))
    }

    fn name(&mut self) -> Option<&'a str> {
        let name;
        (name, self.0) = if self.skip('<') {
            self.0.split_once('>')?
        } else {
            let end = self.0.find(|c| matches!(c, '0'..='9' | ',' | '+' | '-'));
            self.0.split_at_checked(end.unwrap_or(self.0.len()))?
        };
        Some(name)
    }

    /// Reads `[+-]h[:m[:s]]` as seconds.
    fn duration(&mut self) -> Option<i32> {
        let sign = if !self.skip('+') && self.skip('-') { -1 } else { 1 };
        let mut seconds = self.number(0..=167)? * 3600;
        if self.skip(':') {
            seconds += self.number(0..=59)? * 60;
            if self.skip(':') {
                seconds += self.number(0..=60)?;
            }
        }
        Some(sign * seconds)
    }

    /// Reads the day and time of a clock change, and returns them in the standard form.
    fn rule(&mut self) -> Option<String> {
        let day = if self.skip('J') {
            format!("J{}", self.number(1..=365)?)
        } else if self.skip('M') {
            let month = self.number(1..=12)?;
            let week = self.skip('.').then(|| self.number(1..=5))??;
            let weekday = self.skip('.').then(|| self.number(0..=6))??;
            format!("M{month}.{week}.{weekday}")
        } else {
            self.number(0..=365)?.to_string()
        };
        let time = if self.skip('/') { self.duration()? } else { 2 * 3600 };
        Some(format!("{day}/{}", duration_text(time)))
    }
}
