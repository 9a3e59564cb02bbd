//! A JSON parser (RFC 8259) that keeps every digit of numbers.
//!
//! Only strings are parsed by `serde_json`. It keeps exact numbers only with a feature that would
//! change how every other crate in the build decodes numbers.

use std::collections::BTreeMap;

use super::{Json, MAX_DEPTH, too_deep};
use crate::datum::Decimal;
use crate::error::{Result, SqlError, SqlState};
use crate::semantics::Semantics;

/// The maximum number of zeros that an input's exponents may expand to, beyond the input's length.
/// Otherwise each 8-byte `1e131000` would take 131 kB.
const MAX_ZEROS: usize = 1 << 20;

/// Parses a client's text. The last of duplicate keys wins.
pub fn parse(text: &str) -> Result<Json> {
    parse_under(text, Semantics::Cockroach)
}

/// Like [`parse`], with the range of numbers of some semantics.
pub fn parse_under(text: &str, semantics: Semantics) -> Result<Json> {
    Parser { rest: text, allows_nul: false, zeros_left: MAX_ZEROS + text.len(), semantics }
        .document()
}

/// Parses stored text, which may predate the limits on input.
pub fn parse_stored(text: &str) -> Result<Json> {
    let semantics = Semantics::Cockroach;
    Parser { rest: text, allows_nul: true, zeros_left: usize::MAX, semantics }.document()
}

struct Parser<'a> {
    rest: &'a str,
    allows_nul: bool,
    zeros_left: usize,
    semantics: Semantics,
}

impl Parser<'_> {
    fn document(mut self) -> Result<Json> {
        let value = self.value(0)?;
        self.skip_whitespace();
        if self.rest.is_empty() { Ok(value) } else { Err(self.expected("the end of the input")) }
    }

    fn value(&mut self, depth: usize) -> Result<Json> {
        self.skip_whitespace();
        match self.rest.bytes().next() {
            Some(b'[' | b'{') if depth == MAX_DEPTH => Err(too_deep()),
            Some(b'"') => self.string().map(Json::String),
            Some(b'-' | b'0'..=b'9') => self.number().map(Json::Number),
            _ if self.eat("[") => crate::stack::maybe_grow(|| self.array(depth + 1)),
            _ if self.eat("{") => crate::stack::maybe_grow(|| self.object(depth + 1)),
            _ if self.eat("null") => Ok(Json::Null),
            _ if self.eat("true") => Ok(Json::Bool(true)),
            _ if self.eat("false") => Ok(Json::Bool(false)),
            _ => Err(self.expected("a JSON value")),
        }
    }

    fn array(&mut self, depth: usize) -> Result<Json> {
        let mut items = Vec::new();
        while !self.eat("]") {
            if !items.is_empty() && !self.eat(",") {
                return Err(self.expected("\",\" or \"]\""));
            }
            items.push(self.value(depth)?);
        }
        Ok(Json::Array(items))
    }

    fn object(&mut self, depth: usize) -> Result<Json> {
        let mut map = BTreeMap::new();
        while !self.eat("}") {
            if !map.is_empty() && !self.eat(",") {
                return Err(self.expected("\",\" or \"}\""));
            }
            let key = self.string()?;
            if !self.eat(":") {
                return Err(self.expected("\":\""));
            }
            map.insert(key, self.value(depth)?);
        }
        Ok(Json::Object(map))
    }

    fn string(&mut self) -> Result<String> {
        let mut strings = serde_json::Deserializer::from_str(self.rest).into_iter::<String>();
        let Some(Ok(text)) = strings.next() else { return Err(self.expected("a string")) };
        if !self.allows_nul && text.contains('\0') {
            let message = "unsupported Unicode escape sequence";
            return Err(SqlError::new(SqlState::UNTRANSLATABLE_CHARACTER, message)
                .with_detail("\\u0000 cannot be converted to text."));
        }
        self.rest = self.rest.split_at(strings.byte_offset()).1;
        Ok(text)
    }

    fn number(&mut self) -> Result<Decimal> {
        let (token, exponent, rest) =
            split_number(self.rest).ok_or_else(|| self.expected("a number"))?;
        let number = Decimal::parse_under(token, self.semantics)?;
        let left = exponent.parse().ok().and_then(|zeros| self.zeros_left.checked_sub(zeros));
        self.zeros_left = left.ok_or_else(|| {
            SqlError::new(SqlState::PROGRAM_LIMIT, "the exponents of a JSON value are too large")
        })?;
        self.rest = rest;
        Ok(number)
    }

    fn skip_whitespace(&mut self) {
        self.rest = self.rest.trim_start_matches([' ', '\t', '\n', '\r']);
    }

    fn eat(&mut self, token: &str) -> bool {
        self.skip_whitespace();
        self.rest.strip_prefix(token).map(|rest| self.rest = rest).is_some()
    }

    fn expected(&self, what: &str) -> SqlError {
        expected_error(what, self.rest)
    }
}

/// Splits off a leading number. Returns it, the digits of its exponent, and the rest of the text.
pub(super) fn split_number(text: &str) -> Option<(&str, &str, &str)> {
    let end = text.find(|c: char| !c.is_ascii_digit() && !"+-.eE".contains(c));
    let (token, rest) = text.split_at(end.unwrap_or(text.len()));
    let unsigned = token.strip_prefix('-').unwrap_or(token);
    let (mantissa, exponent) = unsigned.split_once(['e', 'E']).unwrap_or((unsigned, "0"));
    let exponent = exponent.strip_prefix(['+', '-']).unwrap_or(exponent);
    let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, "0"));
    let is_digits = |text: &str| !text.is_empty() && text.bytes().all(|b| b.is_ascii_digit());
    let is_padded = whole.len() > 1 && whole.starts_with('0');
    (!is_padded && [whole, fraction, exponent].into_iter().all(is_digits))
        .then_some((token, exponent, rest))
}

/// Returns the error for a text whose `rest` does not begin with `what`.
pub(super) fn expected_error(what: &str, rest: &str) -> SqlError {
    let detail = match rest {
        "" => "The input string ended unexpectedly.".to_owned(),
        rest => format!("Expected {what}, but found \"{rest:.20}\"."),
    };
    SqlError::new(SqlState::INVALID_TEXT, "invalid input syntax for type json").with_detail(detail)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(3000))]
        #[test]
        fn the_same_texts_are_json_as_for_serde(
            text in r#"(\[|\]|\{|\}|,|:| |-|\.|0|1|e1 |"a"|"\\n"|"|null|\{"k":){0,7}"#
        ) {
            let ours = parse(&text);
            prop_assert_eq!(ours.is_ok(), super::super::raw::check(&text).is_ok());
            prop_assert_eq!(ours.is_ok(), text.parse::<serde_json::Value>().is_ok());
            if let Ok(value) = ours {
                prop_assert_eq!(parse_stored(&value.to_string()), Ok(value));
            }
        }
    }
}
