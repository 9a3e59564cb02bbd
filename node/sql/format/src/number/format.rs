//! `to_char` for numbers.
//!
//! The plain text of the number is aligned with the template at the decimal point. Each `9`, `0`
//! and point is a position: the first ones are padding, and each of the rest takes one character
//! of the text. NaN and the infinities are laid out as if their letters were digits.

use crdb_value::Result;

use super::digits::Number;
use super::template::{Item, SignAnchor, Template};
use crate::numeral::{ordinal_suffix, roman};

/// The length of the longest Roman numeral, MMMDCCCLXXXVIII.
const ROMAN_WIDTH: usize = 15;

/// Formats a number. The digits of one that does not fit the template are written as `#`.
pub fn format_number(number: Number<'_>, template: &str) -> Result<String> {
    let template = Template::parse(template)?;
    if template.is_roman {
        format_roman(number, &template)
    } else if template.is_scientific {
        Ok(format_scientific(number, &template))
    } else {
        Layout::new(number, &template)?.write()
    }
}

/// Formats a Roman numeral, which has neither a sign nor digit positions.
fn format_roman(number: Number<'_>, template: &Template) -> Result<String> {
    let numeral = roman(number.to_integer()?).unwrap_or_else(|| "#".repeat(ROMAN_WIDTH));
    let width = if template.fill_mode { 0 } else { ROMAN_WIDTH };
    let mut output = String::new();
    for item in &template.items {
        match *item {
            Item::Roman(case) => output += &format!("{:>width$}", case.apply(&numeral)),
            Item::Literal(literal) => output.push(literal),
            Item::Currency => output.push(' '),
            Item::GroupSeparator | Item::Minus | Item::Plus if !template.fill_mode => {
                output.push(' ');
            }
            // PostgreSQL writes the missing sign as the end of its string.
            Item::Sign => break,
            _ => {}
        }
    }
    Ok(output)
}

/// Formats for `EEEE`, which ignores the template's literals.
fn format_scientific(number: Number<'_>, template: &Template) -> String {
    match number.to_scientific(template.fraction_digits) {
        Some(text) if text.starts_with('-') => text,
        Some(text) => format!(" {text}"),
        None => {
            let after_point = template.fraction_digits + "e+00".len();
            format!(" {}", overflow_marks(template.whole_digits, after_point))
        }
    }
}

fn overflow_marks(before_point: usize, after_point: usize) -> String {
    format!("{}.{}", "#".repeat(before_point), "#".repeat(after_point))
}

/// A number aligned with a template.
struct Layout<'a> {
    template: &'a Template,
    /// The number without its sign.
    text: String,
    is_negative: bool,
    /// The number of positions before the text.
    padding: usize,
    /// The index in `text` after which fill mode drops zeros.
    last_kept: Option<usize>,
    /// Whether the text starts with the zero of `0.5`, and the template does not ask for it.
    has_optional_zero: bool,
    /// The sign before the first digit.
    leading_sign: Option<char>,
    /// The sign after the last digit.
    trailing_sign: Option<char>,
    /// The number of positions that precede the trailing sign.
    trailing_sign_position: usize,
}

/// The progress of writing a [`Layout`].
#[derive(Default)]
struct Writer {
    output: String,
    /// The number of positions written.
    position: usize,
    /// The index of the next character of the text.
    index: usize,
    /// Whether the place of the leading sign has been passed.
    past_leading_sign: bool,
    /// Whether the last position was a digit, so that a group separator shows.
    after_digit: bool,
    /// Whether a position found the text used up. PostgreSQL's output ends there.
    truncated_at: Option<usize>,
}

impl<'a> Layout<'a> {
    fn new(number: Number<'_>, template: &'a Template) -> Result<Self> {
        let (signed, scale) =
            number.to_fixed(template.shift.unwrap_or(0), template.fraction_digits)?;
        let is_negative = signed.starts_with('-');
        let unsigned = signed.trim_start_matches('-');
        let whole_digits = template.shifted_whole_digits();
        let length = unsigned.find('.').unwrap_or(unsigned.len());
        let (text, padding) = match whole_digits.checked_sub(length) {
            Some(padding) => (unsigned.to_owned(), padding),
            None => (overflow_marks(whole_digits, scale), 0),
        };
        let trims_zeros = template.fill_mode && template.has_point && text.contains('.');
        let last_kept = trims_zeros.then(|| {
            let required = template.zeros_end.saturating_sub(padding).min(text.len() - 1);
            required.max(text.trim_end_matches('0').len() - 1)
        });
        let (leading_sign, trailing_sign) = signs(template, is_negative);
        // Without padding, the count is one short if `MI` or `SG` stands in for the leading sign.
        let is_short = padding == 0 && template.has_minus;
        let positions = whole_digits + scale + usize::from(template.has_point);
        Ok(Self {
            template,
            is_negative,
            padding,
            last_kept,
            has_optional_zero: template.first_zero.is_none() && scale > 0 && text.starts_with('0'),
            leading_sign,
            trailing_sign,
            trailing_sign_position: positions.saturating_sub(is_short.into()),
            text,
        })
    }

    fn write(&self) -> Result<String> {
        let template = self.template;
        let blank = (!template.fill_mode).then_some(' ');
        let takes_ordinal = !self.is_negative && !template.has_point && !self.text.starts_with('#');
        let mut writer = Writer::default();
        for &item in &template.items {
            let character = match item {
                Item::Nine | Item::Zero | Item::Point => {
                    self.write_position(&mut writer, item);
                    None
                }
                Item::Ordinal(case) if takes_ordinal => {
                    writer.output += &ordinal_suffix(&self.text, case)?;
                    None
                }
                Item::GroupSeparator if writer.after_digit => Some(','),
                Item::Minus | Item::Sign if self.is_negative => Some('-'),
                Item::Plus | Item::Sign if !self.is_negative => Some('+'),
                Item::GroupSeparator | Item::Minus | Item::Plus => blank,
                // The C locale has no currency symbol.
                Item::Currency => Some(' '),
                Item::Literal(literal) => Some(literal),
                _ => None,
            };
            writer.output.extend(character);
        }
        writer.output.truncate(writer.truncated_at.unwrap_or(usize::MAX));
        Ok(writer.output)
    }

    fn write_position(&self, writer: &mut Writer, item: Item) {
        let is_padding = writer.position < self.padding;
        let is_zero_filled = self.template.first_zero.is_some_and(|first| first <= writer.position);
        // Fill mode keeps the optional zero if no digit follows the point, as in `0.`.
        let ends_with_point = self.last_kept.and_then(|last| self.char_at(last)) == Some('.');
        let hides_zero = self.has_optional_zero && writer.index == 0 && !ends_with_point;
        let is_blank = if is_padding { !is_zero_filled } else { hides_zero };
        if !is_blank && !writer.past_leading_sign {
            writer.output.extend(self.leading_sign);
            writer.past_leading_sign = true;
        }
        writer.after_digit = false;
        if is_blank {
            writer.output.extend((!self.template.fill_mode).then_some(' '));
        } else if is_padding {
            writer.output.push('0');
            writer.after_digit = true;
        } else {
            self.write_character(writer, item);
        }
        if !is_padding && writer.index < self.text.len() {
            writer.index += 1;
        }
        writer.position += 1;
        // PostgreSQL loses the sign if fill mode's last digit would come right after this position.
        if writer.position == self.trailing_sign_position && self.last_kept != Some(writer.index) {
            writer.output.extend(self.trailing_sign);
        }
    }

    fn write_character(&self, writer: &mut Writer, item: Item) {
        let is_dropped = item != Item::Zero && self.last_kept.is_some_and(|it| writer.index > it);
        match self.char_at(writer.index) {
            _ if is_dropped => {}
            Some(character) => {
                writer.output.push(character);
                let is_optional_zero = self.has_optional_zero && writer.index == 0;
                writer.after_digit = character != '.' && !is_optional_zero;
            }
            None => writer.truncated_at = writer.truncated_at.or(Some(writer.output.len())),
        }
    }

    fn char_at(&self, index: usize) -> Option<char> {
        self.text.as_bytes().get(index).copied().map(char::from)
    }
}

/// Returns the signs that go before the first digit and after the last one.
fn signs(template: &Template, is_negative: bool) -> (Option<char>, Option<char>) {
    let sign = if is_negative { '-' } else { '+' };
    let blank = (!template.fill_mode).then_some(' ');
    let (opening, closing) = match (template.has_brackets, is_negative) {
        (true, true) => (Some('<'), Some('>')),
        (true, false) if template.has_minus || template.has_plus => (Some(' '), Some(' ')),
        (true, false) => (blank, blank),
        (false, true) => (Some('-'), None),
        (false, false) => (blank, None),
    };
    match template.anchored_sign {
        Some(SignAnchor::Whole(digits)) if digits != template.shifted_whole_digits() => {
            (Some(sign), None)
        }
        Some(_) => (None, Some(sign)),
        None if template.has_minus => (None, closing),
        None => (opening, closing),
    }
}
