//! The values of type `json`, which are split into parts of their text and never rewritten.

use super::parse::{expected_error, parse, split_number};
use super::{Json, MAX_DEPTH, too_deep};
use crate::error::Result;

const WHITESPACE: [char; 4] = [' ', '\t', '\n', '\r'];

/// The top level of a JSON text. Each part is a JSON text without surrounding whitespace.
pub enum Parts<'a> {
    /// A string with its quotes, a number, a boolean or `null`.
    Scalar(&'a str),
    /// The elements of an array.
    Array(Vec<&'a str>),
    /// The keys of an object, with their quotes, and its values. Duplicates are kept.
    Object(Vec<(&'a str, &'a str)>),
}

/// Fails unless a text is JSON.
pub fn check(text: &str) -> Result<()> {
    let mut scanner = Scanner { rest: text };
    scanner.value(0, &mut |_, _| ())?;
    scanner.end()
}

/// Splits a JSON text into its parts.
pub fn split(text: &str) -> Result<Parts<'_>> {
    let (mut scanner, mut members) = (Scanner { rest: text }, Vec::new());
    let whole = scanner.value(0, &mut |key, value| members.push((key, value)))?;
    scanner.end()?;
    Ok(match whole.bytes().next() {
        Some(b'{') => Parts::Object(members),
        Some(b'[') => Parts::Array(members.into_iter().map(|(_, value)| value).collect()),
        _ => Parts::Scalar(whole),
    })
}

/// Returns the characters of a JSON string, or any other part as it is.
pub fn unquoted(part: &str) -> Result<String> {
    match part.starts_with('"').then(|| parse(part)).transpose()? {
        Some(Json::String(text)) => Ok(text),
        _ => Ok(part.to_owned()),
    }
}

/// Fails if a string anywhere in a valid JSON text has a `\u` escape that stands for no text.
pub fn check_escapes(text: &str) -> Result<()> {
    let (mut start, mut is_escaped) = (None, false);
    for (at, byte) in text.bytes().enumerate() {
        match (byte, start) {
            _ if std::mem::take(&mut is_escaped) => {}
            (b'\\', _) => is_escaped = true,
            (b'"', None) => start = Some(at),
            (b'"', Some(from)) => {
                text.get(from..=at).filter(|it| it.contains("\\u")).map(unquoted).transpose()?;
                start = None;
            }
            _ => {}
        }
    }
    Ok(())
}

struct Scanner<'a> {
    rest: &'a str,
}

impl<'a> Scanner<'a> {
    fn eat(&mut self, token: &str) -> bool {
        self.rest = self.rest.trim_start_matches(WHITESPACE);
        self.rest.strip_prefix(token).map(|rest| self.rest = rest).is_some()
    }

    fn expect(&mut self, token: &str) -> Result<()> {
        match self.eat(token) {
            true => Ok(()),
            false => Err(expected_error(&format!("\"{token}\""), self.rest)),
        }
    }

    fn end(&mut self) -> Result<()> {
        match self.rest.trim_start_matches(WHITESPACE) {
            "" => Ok(()),
            rest => Err(expected_error("the end of the input", rest)),
        }
    }

    /// Skips a value and returns its text. `visit` gets each member, with its key if it has one.
    fn value(&mut self, depth: usize, visit: &mut dyn FnMut(&'a str, &'a str)) -> Result<&'a str> {
        let start = self.rest.trim_start_matches(WHITESPACE);
        self.rest = start;
        match start.bytes().next() {
            Some(b'[' | b'{') if depth == MAX_DEPTH => return Err(too_deep()),
            Some(b'"') => drop(self.string()?),
            Some(b'-' | b'0'..=b'9') => {
                self.rest = split_number(start).ok_or_else(|| expected_error("a number", start))?.2;
            }
            _ if self.eat("[") => self.members(depth + 1, "]", visit)?,
            _ if self.eat("{") => self.members(depth + 1, "}", visit)?,
            _ if ["null", "true", "false"].iter().any(|word| self.eat(word)) => {}
            _ => return Err(expected_error("a JSON value", start)),
        }
        Ok(start.split_at(start.len() - self.rest.len()).0)
    }

    fn members(
        &mut self,
        depth: usize,
        close: &str,
        visit: &mut dyn FnMut(&'a str, &'a str),
    ) -> Result<()> {
        let mut is_first = true;
        while !self.eat(close) {
            if !std::mem::take(&mut is_first) {
                self.expect(",")?;
            }
            let mut key = "";
            if close == "}" {
                key = self.string()?;
                self.expect(":")?;
            }
            visit(key, crate::stack::maybe_grow(|| self.value(depth, &mut |_, _| ()))?);
        }
        Ok(())
    }

    /// Skips a string and returns it with its quotes. An escape need not stand for a character.
    fn string(&mut self) -> Result<&'a str> {
        let start = self.rest.trim_start_matches(WHITESPACE);
        let invalid = || expected_error("a string", start);
        let mut bytes = start.strip_prefix('"').ok_or_else(invalid)?.as_bytes();
        loop {
            bytes = match bytes {
                [b'"', rest @ ..] => {
                    let string;
                    (string, self.rest) = start.split_at(start.len() - rest.len());
                    return Ok(string);
                }
                [b'\\', b'"' | b'\\' | b'/' | b'b' | b'f' | b'n' | b'r' | b't', rest @ ..] => rest,
                [b'\\', b'u', a, b, c, d, rest @ ..]
                    if [a, b, c, d].iter().all(|it| it.is_ascii_hexdigit()) =>
                {
                    rest
                }
                [] | [b'\\' | ..b' ', ..] => return Err(invalid()),
                [_, rest @ ..] => rest,
            };
        }
    }
}
