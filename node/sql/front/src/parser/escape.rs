//! Decoding of the backslash escapes in strings.

use crate::ast::Pos;
use crate::error::{ParseError, Result};

/// Decodes the text between the quotes of `E'...'` or `b'...'`.
pub(super) fn unescape(mut rest: &str, pos: Pos) -> Result<Vec<u8>> {
    let error = |message| ParseError::syntax(message, pos);
    let mut out = Vec::with_capacity(rest.len());
    while let Some(at) = rest.find(['\\', '\'']) {
        let (plain, escape) = rest.split_at(at);
        out.extend_from_slice(plain.as_bytes());
        rest = escape.get(1..).unwrap_or_default();
        if let Some(byte) =
            number(&mut rest, "", 8, 1..=3).or_else(|| number(&mut rest, "x", 16, 1..=2))
        {
            let [low, ..] = byte.to_le_bytes();
            out.push(low);
            continue;
        }
        let character = if rest.starts_with(['u', 'U']) {
            code_point(&mut rest, "u", ("U", 8)).ok_or_else(|| error("invalid Unicode escape"))?
        } else {
            let mut chars = rest.chars();
            let letter = chars.next().ok_or_else(|| error("unterminated quoted string"))?;
            rest = chars.as_str();
            match letter {
                'b' => '\u{8}',
                'f' => '\u{c}',
                'n' => '\n',
                'r' => '\r',
                't' => '\t',
                other => other,
            }
        };
        out.extend_from_slice(character.encode_utf8(&mut [0; 4]).as_bytes());
    }
    out.extend_from_slice(rest.as_bytes());
    Ok(out)
}

/// Consumes `prefix` and the digits after it, if there are enough.
fn number(
    rest: &mut &str,
    prefix: &str,
    radix: u32,
    digits: std::ops::RangeInclusive<usize>,
) -> Option<u32> {
    let text = rest.strip_prefix(prefix)?;
    let count = text.chars().take(*digits.end()).take_while(|c| c.is_digit(radix)).count();
    let (number, after) = text.split_at(count);
    let value = u32::from_str_radix(number, radix).ok().filter(|_| digits.contains(&count))?;
    *rest = after;
    Some(value)
}

/// Consumes `short` and four digits, the prefix and digits of `long`, or a UTF-16 surrogate pair.
fn code_point(rest: &mut &str, short: &str, long: (&str, usize)) -> Option<char> {
    let first = number(rest, short, 16, 4..=4);
    let first = first.or_else(|| number(rest, long.0, 16, long.1..=long.1))?;
    char::from_u32(first).or_else(|| {
        *rest = rest.strip_prefix('\\')?;
        let pair = [first.try_into().ok()?, number(rest, short, 16, 4..=4)?.try_into().ok()?];
        char::decode_utf16(pair).next()?.ok()
    })
}

/// Decodes the escapes of `U&'...'`.
pub(super) fn unescape_unicode(mut rest: &str, pos: Pos) -> Result<String> {
    let mut out = String::with_capacity(rest.len());
    while let Some((plain, escape)) = rest.split_once('\\') {
        out.push_str(plain);
        rest = escape.strip_prefix('\\').unwrap_or(escape);
        let character = match escape.starts_with('\\') {
            true => Some('\\'),
            false => code_point(&mut rest, "", ("+", 6)),
        };
        out.push(character.ok_or_else(|| ParseError::syntax("invalid Unicode escape", pos))?);
    }
    Ok(out + rest)
}
