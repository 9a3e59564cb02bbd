//! Parsing of constants and placeholders.

use std::num::IntErrorKind;

use super::cursor::Cursor;
use super::escape::{unescape, unescape_unicode};
use super::types::built_in;
use crate::ast::{Expr, Literal, Pos, TypeModifiers};
use crate::error::{ParseError, ParseErrorKind, Result};
use crate::lexer::Token;

impl Cursor<'_> {
    /// Whether a constant or a placeholder is next.
    pub(super) fn at_value(&self) -> bool {
        use Token::{BinaryString, Number, Placeholder, String};
        matches!(self.peek_nth(0), Number | String | BinaryString | Placeholder)
            || self.at_any_word(&["NULL", "TRUE", "FALSE"])
    }

    /// Parses a constant or a placeholder.
    pub(super) fn value(&mut self) -> Result<Expr> {
        let pos = self.pos();
        let literal = match self.peek_nth(0) {
            Token::Placeholder => return Ok(Expr::Placeholder(self.placeholder()?, pos)),
            Token::Number => Literal::Number(self.number()?),
            Token::String if self.is_postgres() && self.lexeme(0).text.starts_with(['N', 'n']) => {
                let expr = Box::new(Expr::Literal(Literal::String(self.string()?), pos));
                return Ok(Expr::Cast {
                    expr,
                    ty: built_in("bpchar", TypeModifiers::None, pos),
                    pos,
                });
            }
            Token::String => Literal::String(self.string()?),
            Token::BinaryString if self.is_postgres() => bit_string(self.next(), pos)?,
            Token::BinaryString => binary_string(self.next(), pos)?,
            _ if self.eat_word("NULL") => Literal::Null,
            _ if self.eat_word("TRUE") => Literal::Bool(true),
            _ if self.eat_word("FALSE") => Literal::Bool(false),
            _ => return self.syntax_here(),
        };
        Ok(Expr::Literal(literal, pos))
    }

    /// Consumes the placeholder that is next, and returns its number.
    pub(super) fn placeholder(&mut self) -> Result<u16> {
        let (pos, text) = (self.pos(), self.next());
        let Ok(number @ 1..) = text.trim_start_matches('$').parse::<u16>() else {
            let message = format!("there is no parameter {text}");
            return Err(ParseError::new(ParseErrorKind::UndefinedParameter, message, pos));
        };
        self.placeholders = self.placeholders.max(number);
        Ok(number)
    }

    /// Parses a string, with its continuations on later lines.
    pub(super) fn string(&mut self) -> Result<String> {
        if !self.at(Token::String) {
            return self.syntax_here();
        }
        let (pos, first) = (self.pos(), self.next());
        let mut text = decode_string(first, pos)?;
        while self.lexeme(0).text.starts_with('\'')
            && first.ends_with('\'')
            && self.gap().contains(['\n', '\r'])
        {
            text.push_str(&decode_string(self.next(), pos)?);
        }
        Ok(text)
    }

    /// Parses a number without a sign, and returns it in decimal digits without underscores.
    pub(super) fn number(&mut self) -> Result<String> {
        if !self.at(Token::Number) {
            return self.syntax_here();
        }
        let (pos, text) = (self.pos(), self.next());
        let invalid = |what| ParseError::syntax(format!("{what} at or near \"{text}\""), pos);
        let has_junk =
            text.contains(['_', 'x']) || self.lexeme(0).is_bare_word() && self.gap().is_empty();
        if has_junk && self.is_postgres() {
            return Err(invalid("trailing junk after numeric literal"));
        }
        let number = text.replace('_', "");
        if let Some(digits) = number.strip_prefix("0x") {
            let value = u128::from_str_radix(digits, 16);
            return Ok(value.map_err(|_| invalid("invalid hexadecimal integer"))?.to_string());
        }
        match text.split('_').skip(1).all(|it| it.starts_with(|c: char| c.is_ascii_digit())) {
            true => Ok(number),
            false => Err(invalid("trailing junk after numeric literal")),
        }
    }

    /// Parses a 64-bit integer with an optional sign.
    pub(super) fn integer(&mut self) -> Result<i64> {
        let pos = self.pos();
        let negative = !self.eat(Token::Plus) && self.eat(Token::Minus);
        // The sign is parsed with the digits, because the magnitude of `i64::MIN` does not fit.
        let text = format!("{}{}", if negative { "-" } else { "" }, self.number()?);
        text.parse::<i64>().map_err(|error| match error.kind() {
            IntErrorKind::PosOverflow | IntErrorKind::NegOverflow => {
                let message = format!("value \"{text}\" is out of range for type bigint");
                ParseError::new(ParseErrorKind::NumberOutOfRange, message, pos)
            }
            _ => {
                let message = format!("invalid input syntax for type bigint: \"{text}\"");
                ParseError::new(ParseErrorKind::InvalidText, message, pos)
            }
        })
    }

    /// Parses a word, string or number as an option's value. An unquoted word is folded to lower
    /// case.
    pub(super) fn setting_text(&mut self) -> Result<String> {
        match self.peek_nth(0) {
            Token::Word => self.word_text(),
            Token::String => self.string(),
            _ if self.eat(Token::Minus) => Ok(format!("-{}", self.number()?)),
            _ => self.number(),
        }
    }
}

/// Returns the text between the single quotes of a token.
fn body(token: &str) -> &str {
    token.split_once('\'').and_then(|(_, rest)| rest.strip_suffix('\'')).unwrap_or_default()
}

fn decode_string(token: &str, pos: Pos) -> Result<String> {
    let bytes = match token.as_bytes().first() {
        Some(b'E' | b'e') => unescape(body(token), pos)?,
        Some(b'U' | b'u') => unescape_unicode(&body(token).replace("''", "'"), pos)?.into_bytes(),
        Some(b'$') => {
            let tag = token.match_indices('$').nth(1).map_or(0, |(at, _)| at + 1);
            return Ok(token.get(tag..token.len() - tag).unwrap_or_default().to_owned());
        }
        _ => return Ok(body(token).replace("''", "'")),
    };
    String::from_utf8(bytes).ok().filter(|it| !it.contains('\0')).ok_or_else(|| {
        let message = "invalid byte sequence for encoding \"UTF8\"";
        ParseError::new(ParseErrorKind::InvalidEncoding, message, pos)
    })
}

fn binary_string(token: &str, pos: Pos) -> Result<Literal> {
    let text = body(token);
    match token.as_bytes().first() {
        Some(b'b') => unescape(text, pos).map(Literal::Bytes),
        Some(b'B') => bit_string(token, pos),
        _ => {
            let byte = |at: usize| u8::from_str_radix(text.get(at..at + 2)?, 16).ok();
            let bytes: Option<_> = (0..text.len()).step_by(2).map(byte).collect();
            let message = "invalid hexadecimal bytes literal: an even number of hexadecimal \
                           digits is expected";
            bytes.map(Literal::Bytes).ok_or_else(|| ParseError::syntax(message, pos))
        }
    }
}

/// Reads `B'..'` or `X'..'` as bits.
fn bit_string(token: &str, pos: Pos) -> Result<Literal> {
    let (width, name) =
        if token.starts_with(['x', 'X']) { (4, "hexadecimal") } else { (1, "binary") };
    let bits = |digit: char| {
        let message = || format!("\"{digit}\" is not a valid {name} digit");
        let value = digit.to_digit(1 << width).map(|it| format!("{it:0width$b}"));
        value.ok_or_else(|| ParseError::new(ParseErrorKind::InvalidText, message(), pos))
    };
    body(token).chars().map(bits).collect::<Result<_>>().map(Literal::BitString)
}
