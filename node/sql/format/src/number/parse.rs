//! `to_number`.

use crdb_value::{Decimal, Result, SqlError, SqlState};

use super::template::{Item, SignAnchor, Template};

/// The maximum precision and scale that the bits of PostgreSQL's type modifier hold.
const MAX_PRECISION: i32 = 32_767;
const MAX_SCALE: i32 = 1023;
/// The scale of the power of ten by which `V` multiplies. A smaller power rounds to zero.
const SHIFT_SCALE: i64 = 16;

/// Reads a number. The result is `None`, for SQL's NULL, if the template is empty.
pub fn parse_number(text: &str, template: &str) -> Result<Option<Decimal>> {
    if template.is_empty() {
        return Ok(None);
    }
    let template = Template::parse(template)?;
    if template.is_scientific || template.is_roman {
        let pattern = if template.is_scientific { "EEEE" } else { "RN" };
        let message = format!("\"{pattern}\" not supported for input");
        return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message));
    }
    let mut reader = Reader {
        template: &template,
        rest: text.as_bytes(),
        sign: None,
        whole: String::new(),
        fraction: None,
    };
    for &item in &template.items {
        reader.read(item);
    }
    let value = reader.finish()?;
    let Some(shift) = template.shift else { return Ok(Some(value)) };
    let power = Decimal::parse(&format!("1e-{shift}"))?.round(SHIFT_SCALE);
    value.mul(&power).map(Some)
}

/// The state of reading. The text is bytes, because a digit position skips one byte of a
/// character that it does not understand.
struct Reader<'a> {
    template: &'a Template,
    rest: &'a [u8],
    sign: Option<u8>,
    whole: String,
    /// The digits after the decimal point, once that has been read.
    fraction: Option<String>,
}

impl Reader<'_> {
    fn read(&mut self, item: Item) {
        match item {
            Item::Nine | Item::Zero | Item::Point => self.read_position(item),
            Item::GroupSeparator if !self.template.fill_mode => {
                self.take(b",");
            }
            Item::Currency => self.skip_decoration(),
            Item::Ordinal(_) if !self.template.has_point => {
                self.skip_decoration();
                self.skip_decoration();
            }
            Item::Minus => self.read_positioned_sign(b"-"),
            Item::Plus => self.read_positioned_sign(b"+"),
            Item::Sign => self.read_positioned_sign(b"+-"),
            Item::Literal(_) => self.skip_char(),
            _ => {}
        }
    }

    /// Reads one digit or the point, with a space and a sign before it and a sign after it.
    fn read_position(&mut self, item: Item) {
        let template = self.template;
        self.take(b" ");
        if item != Item::Point && self.sign.is_none() && !self.has_digits() {
            let is_leading = matches!(template.anchored_sign, Some(SignAnchor::Whole(_)));
            let bracket = if template.has_brackets && !is_leading { self.take(b"<") } else { None };
            self.sign = bracket.map(|_| b'-').or_else(|| self.take(b"+-"));
        }
        let Some(&byte) = self.rest.split_off_first() else { return };
        let is_data = match (byte, &mut self.fraction) {
            (b'0'..=b'9', Some(fraction)) if fraction.len() == template.fraction_digits => return,
            (b'0'..=b'9', fraction) => {
                fraction.as_mut().unwrap_or(&mut self.whole).push(byte.into());
                true
            }
            (b'.', fraction @ None) if template.has_point => {
                *fraction = Some(String::new());
                true
            }
            _ => false,
        };
        if self.sign.is_some() || !self.has_digits() {
            return;
        }
        // A trailing sign is early if the text has fewer digits than the template.
        if template.anchored_sign.is_some() && is_data {
            self.sign = self.take(b"+-");
        } else if (template.has_minus || template.has_plus) && matches!(byte, b'+' | b'-') {
            self.sign = Some(byte);
        }
    }

    fn read_positioned_sign(&mut self, signs: &[u8]) {
        match self.take(signs) {
            Some(sign) => self.sign = Some(sign),
            None => self.skip_decoration(),
        }
    }

    fn has_digits(&self) -> bool {
        !self.whole.is_empty() || self.fraction.as_ref().is_some_and(|digits| !digits.is_empty())
    }

    /// Consumes the next byte if it is one of `accepted`.
    fn take(&mut self, accepted: &[u8]) -> Option<u8> {
        self.rest.first().filter(|next| accepted.contains(next))?;
        self.rest.split_off_first().copied()
    }

    /// Skips the next character, unless it could be part of the number.
    fn skip_decoration(&mut self) {
        if !matches!(self.rest, [b'0'..=b'9' | b'.' | b',' | b'+' | b'-', ..]) {
            self.skip_char();
        }
    }

    fn skip_char(&mut self) {
        // The leading ones of the first byte of a UTF-8 sequence give its length.
        let length = self.rest.first().map_or(0, |first| first.leading_ones().max(1));
        self.rest = self.rest.get(length as usize..).unwrap_or_default();
    }

    /// Returns the number, which must have no more whole digits than the template.
    fn finish(self) -> Result<Decimal> {
        let fraction = self.fraction.unwrap_or_default();
        let at_most = |digits: usize, max: i32| {
            let digits = i32::try_from(digits).ok().filter(|digits| *digits <= max);
            digits.ok_or_else(|| SqlError::unsupported("to_number with this many digits"))
        };
        let scale = at_most(fraction.len(), MAX_SCALE)?;
        let precision =
            at_most(self.template.shifted_whole_digits() + fraction.len(), MAX_PRECISION)?;
        let sign = self.sign.map_or(' ', char::from);
        let point = if fraction.is_empty() { "" } else { "." };
        Decimal::parse(&format!("{sign}{}{point}{fraction}", self.whole))?.fit(precision, scale)
    }
}
