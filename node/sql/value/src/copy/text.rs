//! The TEXT format of COPY: delimited fields with backslash escapes.

use std::iter::Peekable;
use std::str::Bytes;

use super::options::Format;
use super::{Field, bad_format};
use crate::error::{Result, SqlError, SqlState};

/// Applies PostgreSQL's rules for backslashes to a record other than `\.`, and returns it without
/// a last backslash that escapes nothing.
///
/// PostgreSQL 15 ends the data at any `\.` before a line end. That is refused, because it would
/// drop the rows after it.
pub(super) fn checked_for_postgres(record: &str) -> Result<&str> {
    let mut rest = record;
    while let Some((_, escape)) = rest.split_once('\\') {
        let mut bytes = escape.bytes().peekable();
        let byte = match bytes.next() {
            None => return Ok(record.strip_suffix('\\').unwrap_or(record)),
            Some(b'.') if escape == "." => {
                let feature = "an end-of-copy marker that is not alone on its line";
                return Err(SqlError::unsupported(feature).with_hint(LITERAL_MARKER));
            }
            Some(b'.') => {
                return Err(bad_format("end-of-copy marker corrupt").with_hint(LITERAL_MARKER));
            }
            Some(first) => unescaped(first, &mut bytes),
        };
        if byte == 0 {
            let message = "invalid byte sequence for encoding \"UTF8\": 0x00";
            return Err(SqlError::new(SqlState::INVALID_BYTE_SEQUENCE, message));
        }
        rest = escape.strip_prefix('\\').unwrap_or(escape);
    }
    Ok(record)
}

const LITERAL_MARKER: &str = "Write \\\\. for a backslash and a period in a value.";

/// Splits a record into fields.
pub(super) fn fields(record: &str, format: &Format) -> Result<Vec<Field>> {
    let mut out = Vec::new();
    let mut rest = record;
    loop {
        let end = field_end(rest, format.delimiter);
        let (field, after) = rest.split_at_checked(end).unwrap_or((rest, ""));
        out.push(if field == format.null { None } else { Some(unescape(field)?) });
        match after.get(1..) {
            Some(next) => rest = next,
            None => return Ok(out),
        }
    }
}

/// Returns the offset of the first unescaped delimiter, or the length of `text`.
fn field_end(text: &str, delimiter: u8) -> usize {
    let mut escaped = false;
    for (at, byte) in text.bytes().enumerate() {
        if escaped {
            escaped = false;
        } else if byte == b'\\' {
            escaped = true;
        } else if byte == delimiter {
            return at;
        }
    }
    text.len()
}

fn unescape(field: &str) -> Result<String> {
    if !field.contains('\\') {
        return Ok(field.to_owned());
    }
    let mut out: Vec<u8> = Vec::with_capacity(field.len());
    let mut bytes = field.bytes().peekable();
    while let Some(byte) = bytes.next() {
        if byte != b'\\' {
            out.push(byte);
            continue;
        }
        out.push(bytes.next().map_or(b'\\', |first| unescaped(first, &mut bytes)));
    }
    if out.contains(&0) {
        return Err(bad_format("a field contains the byte 0x00"));
    }
    String::from_utf8(out).map_err(|_| {
        SqlError::new(
            SqlState::INVALID_BYTE_SEQUENCE,
            "invalid byte sequence for encoding \"UTF8\" in an escape sequence",
        )
    })
}

/// Decodes the escape that has `first` after its backslash.
fn unescaped(first: u8, bytes: &mut Peekable<Bytes<'_>>) -> u8 {
    match first {
        b'b' => 0x08,
        b'f' => 0x0c,
        b'n' => b'\n',
        b'r' => b'\r',
        b't' => b'\t',
        b'v' => 0x0b,
        b'x' if bytes.peek().is_some_and(u8::is_ascii_hexdigit) => number(bytes, 0, 16),
        b'0'..=b'7' => number(bytes, u32::from(first - b'0'), 8),
        other => other,
    }
}

/// Decodes a numeric escape, from `first` and up to two more digits.
fn number(bytes: &mut Peekable<Bytes<'_>>, first: u32, radix: u32) -> u8 {
    let mut value = first;
    for _ in 0..2 {
        let digit = bytes.peek().and_then(|byte| char::from(*byte).to_digit(radix));
        let Some(digit) = digit else { break };
        value = value * radix + digit;
        bytes.next();
    }
    u8::try_from(value & 0xff).unwrap_or(0)
}

/// Appends a field.
pub(super) fn write(out: &mut Vec<u8>, field: &str, format: &Format) {
    // Unescaped at the start of the data, U+FEFF would be read as a byte order mark.
    if field.starts_with('\u{feff}') {
        out.push(b'\\');
    }
    for byte in field.bytes() {
        match byte {
            b'\\' => out.extend_from_slice(b"\\\\"),
            0x08 => out.extend_from_slice(b"\\b"),
            0x0c => out.extend_from_slice(b"\\f"),
            b'\n' => out.extend_from_slice(b"\\n"),
            b'\r' => out.extend_from_slice(b"\\r"),
            b'\t' => out.extend_from_slice(b"\\t"),
            0x0b => out.extend_from_slice(b"\\v"),
            byte if byte == format.delimiter => out.extend_from_slice(&[b'\\', byte]),
            byte => out.push(byte),
        }
    }
}
