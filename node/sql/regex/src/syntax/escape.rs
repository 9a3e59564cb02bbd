//! The backslash escapes of AREs.

use super::class::ClassItem;
use super::cursor::Cursor;
use crate::ctype;
use crate::error::{Parsed, PatternError};
use crate::expr::Constraint;

/// The largest code that an escape can give. Those that are not characters match nothing.
const MAX_CODE: u32 = 0x7FFF_FFFE;

/// The meaning of an escape.
pub(super) enum Escape {
    Char(u32),
    Class(ClassItem),
    Constraint(Constraint),
    BackReference(usize),
}

/// Parses an escape after its backslash. `groups` is the number of groups opened so far.
pub(super) fn parse(cursor: &mut Cursor<'_>, groups: usize) -> Parsed<Escape> {
    if cursor.rest().starts_with(|c: char| c.is_ascii_digit()) {
        return numeric(cursor, groups);
    }
    let c = cursor.next().ok_or(PatternError::Escape)?;
    let class = |class| Escape::Class(ClassItem { class, negated: c.is_ascii_uppercase() });
    Ok(match c {
        'a' => Escape::Char(0x07),
        'b' => Escape::Char(0x08),
        't' => Escape::Char(0x09),
        'n' => Escape::Char(0x0A),
        'v' => Escape::Char(0x0B),
        'f' => Escape::Char(0x0C),
        'r' => Escape::Char(0x0D),
        'e' => Escape::Char(0x1B),
        'B' => Escape::Char('\\'.into()),
        'c' => Escape::Char(u32::from(cursor.next().ok_or(PatternError::Escape)?) & 0x1F),
        'u' => hexadecimal(cursor, 4, 4)?,
        'U' => hexadecimal(cursor, 8, 8)?,
        'x' => hexadecimal(cursor, 1, 255)?,
        'd' | 'D' => class(&ctype::DIGIT),
        's' | 'S' => class(&ctype::SPACE),
        'w' | 'W' => class(&ctype::WORD),
        'A' => Escape::Constraint(Constraint::TextStart),
        'Z' => Escape::Constraint(Constraint::TextEnd),
        'm' => Escape::Constraint(Constraint::WordStart),
        'M' => Escape::Constraint(Constraint::WordEnd),
        'y' => Escape::Constraint(Constraint::WordBoundary),
        'Y' => Escape::Constraint(Constraint::NotWordBoundary),
        _ if c.is_ascii_alphabetic() => return Err(PatternError::Escape),
        _ => Escape::Char(c.into()),
    })
}

/// Reads up to `max` digits. Returns their value, which wraps as in PostgreSQL, and their count.
fn digits(cursor: &mut Cursor<'_>, radix: u32, max: usize) -> (u32, usize) {
    let digits = std::iter::from_fn(|| cursor.digit(radix)).take(max);
    digits.fold((0, 0), |(value, count), digit| {
        (value.wrapping_mul(radix).wrapping_add(digit), count + 1)
    })
}

fn hexadecimal(cursor: &mut Cursor<'_>, min: usize, max: usize) -> Parsed<Escape> {
    let (code, count) = digits(cursor, 16, max);
    if count < min || code > MAX_CODE { Err(PatternError::Escape) } else { Ok(Escape::Char(code)) }
}

/// Parses a back reference or an octal code. One digit other than 0 is always a back reference, and
/// several are one if that group has been opened.
fn numeric(cursor: &mut Cursor<'_>, groups: usize) -> Parsed<Escape> {
    let start = *cursor;
    let (number, count) = digits(cursor, 10, 255);
    let number = number as usize;
    if !start.rest().starts_with('0') && (count == 1 || (1..=groups).contains(&number)) {
        return Ok(Escape::BackReference(number));
    }
    *cursor = start;
    // An octal code fits a byte.
    let max = if start.rest().starts_with(['0', '1', '2', '3']) { 3 } else { 2 };
    match digits(cursor, 8, max) {
        (_, 0) => Err(PatternError::Escape),
        (code, _) => Ok(Escape::Char(code)),
    }
}
