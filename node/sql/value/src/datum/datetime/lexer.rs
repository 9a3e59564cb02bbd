//! The lexer of dates, times and intervals. It classifies tokens by their shape alone.

use super::error::InputError::Syntax;
use super::error::{InputResult, require};
use super::keyword::keyword;

/// The most tokens that PostgreSQL accepts in one value.
const MAX_TOKENS: usize = 25;

/// A token of a lower-case text.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Token<'a> {
    /// Digits with at most one point: `12`, `20240102`, `1.5`, `.5`.
    Number(&'a str),
    /// Digits and colons: `04:05:06.7`.
    Clock(&'a str),
    /// Parts with separators: `2024-01-02`, `2-jan-24`, `040506-08`, `europe/rome`, `est5edt`.
    Compound(&'a str),
    /// A number or clock after a sign: `+02`, `-1:30`, `-1-2`.
    Signed { negative: bool, digits: &'a str },
    /// Letters, possibly after a sign: `jan`, `pst`, `-infinity`.
    Word(&'a str),
}

/// The differences between the types in how their text is split.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LexerOptions {
    /// The most bytes that PostgreSQL accepts in the tokens, counting one between each two.
    pub(crate) max_bytes: usize,
    pub(crate) is_interval: bool,
    pub(crate) extended: bool,
}

/// Whether a character is white space in the C locale, which includes the vertical tab.
pub(super) fn is_space(c: char) -> bool {
    c.is_ascii_whitespace() || c == '\x0b'
}

/// Splits a lower-case text into tokens. Punctuation that starts no token only separates them.
pub(crate) fn tokenize(text: &str, options: LexerOptions) -> InputResult<Vec<Token<'_>>> {
    let mut lexer = Lexer { text, at: 0, options };
    let mut tokens = Vec::new();
    let mut bytes = 0;
    loop {
        // Extension: any Unicode white space.
        lexer.skip_while(|c| is_space(c) || options.extended && c.is_whitespace());
        let Some(first) = lexer.peek() else { return Ok(tokens) };
        require(tokens.len() < MAX_TOKENS, Syntax)?;
        let start = lexer.at;
        let Some(token) = lexer.token(first)? else { continue };
        bytes += lexer.since(start).chars().filter(|c| !is_space(*c)).count();
        // Extension: tokens of any length, such as a fraction with hundreds of digits.
        require(bytes + tokens.len() <= options.max_bytes || options.extended, Syntax)?;
        tokens.push(token);
    }
}

struct Lexer<'a> {
    text: &'a str,
    at: usize,
    options: LexerOptions,
}

impl<'a> Lexer<'a> {
    fn peek(&self) -> Option<char> {
        self.text.get(self.at..)?.chars().next()
    }

    fn since(&self, start: usize) -> &'a str {
        self.text.get(start..self.at).unwrap_or_default()
    }

    /// Consumes the next character if it matches.
    fn skip_if(&mut self, matches: impl Fn(char) -> bool) -> Option<char> {
        let c = self.peek().filter(|c| matches(*c))?;
        self.at += c.len_utf8();
        Some(c)
    }

    /// Consumes the characters that match, and returns whether there were any.
    fn skip_while(&mut self, matches: impl Fn(char) -> bool) -> bool {
        let start = self.at;
        while self.skip_if(&matches).is_some() {}
        self.at > start
    }

    /// Consumes the token that starts with `first`, or a separator.
    fn token(&mut self, first: char) -> InputResult<Option<Token<'a>>> {
        let start = self.at;
        Ok(Some(match first {
            '0'..='9' => self.starting_with_digit(),
            'a'..='z' => self.starting_with_letter(),
            '+' | '-' => self.starting_with_sign(first == '-')?,
            '.' => {
                self.at += 1;
                self.skip_while(|c| c.is_ascii_digit());
                Token::Number(self.since(start))
            }
            // Extension: a POSIX zone with a quoted name, such as `<+03>-3`.
            '<' if self.options.extended => {
                self.skip_while(|c| !c.is_whitespace() && c != ',');
                Token::Compound(self.since(start))
            }
            _ => return self.skip_if(|c| c.is_ascii_punctuation()).map(|_| None).ok_or(Syntax),
        }))
    }

    fn starting_with_digit(&mut self) -> Token<'a> {
        let start = self.at;
        self.skip_while(|c| c.is_ascii_digit());
        if self.options.extended && self.ends_extended_number(start) {
            return Token::Number(self.since(start));
        }
        let Some(separator) = self.skip_if(|c| matches!(c, ':' | '-' | '/' | '.')) else {
            return Token::Number(self.since(start));
        };
        if separator == ':' {
            self.skip_while(|c| matches!(c, '0'..='9' | ':' | '.'));
            return Token::Clock(self.since(start));
        }
        if !self.skip_while(|c| c.is_ascii_digit()) {
            if self.options.extended {
                // Extension: a point after the month and a `T` after the date: `8-jan.-99t04:05`.
                self.skip_while(|c| c.is_ascii_alphabetic() || c == '.');
                self.skip_while(|c| c.is_ascii_digit() || c == separator);
            } else {
                self.skip_while(|c| c.is_ascii_alphanumeric() || c == separator);
            }
        } else if self.peek() == Some(separator) {
            self.skip_while(|c| c.is_ascii_digit() || c == separator);
        } else if separator == '.' {
            return Token::Number(self.since(start));
        }
        Token::Compound(self.since(start))
    }

    /// Extension: whether the digits since `start` are a number, although a separator follows. They
    /// are before an offset with minutes, `040506-08:30`, and before a bare point, `1.days`, which
    /// is consumed.
    fn ends_extended_number(&mut self, start: usize) -> bool {
        let is_quantity_or_time = self.options.is_interval || self.at - start == 6;
        match self.text.as_bytes().get(self.at..).unwrap_or_default() {
            [b'-', _, _, b':', ..] => !self.options.is_interval,
            [b'.', b'0'..=b'9', ..] => false,
            _ => is_quantity_or_time && self.skip_if(|c| c == '.').is_some(),
        }
    }

    fn starting_with_letter(&mut self) -> Token<'a> {
        let start = self.at;
        self.skip_while(|c| c.is_ascii_alphabetic());
        let word = self.since(start);
        let continues = match self.peek() {
            // Extension: any unit may touch the next number, as in `1w2d` and `1ms500us`.
            _ if self.options.extended && self.options.is_interval => false,
            Some('-' | '/' | '.') => true,
            // `t` in `t0405` is a token of its own, and `utc` in `utc+3` is not.
            Some('+' | '0'..='9') => keyword(word).is_none(),
            _ => false,
        };
        if !continues {
            return Token::Word(word);
        }
        self.skip_while(|c| c.is_ascii_alphanumeric() || "+-/_.:".contains(c));
        Token::Compound(self.since(start))
    }

    fn starting_with_sign(&mut self, negative: bool) -> InputResult<Token<'a>> {
        let sign = self.at;
        self.at += 1;
        self.skip_while(is_space);
        let start = self.at;
        if self.skip_while(|c| c.is_ascii_alphabetic()) {
            let is_infinity = negative && self.since(start) == "infinity";
            return Ok(Token::Word(if is_infinity { "-infinity" } else { self.since(sign) }));
        }
        // Extension: no digit before the point, as in `-.5 days`.
        if self.options.extended {
            self.skip_if(|c| c == '.');
        }
        self.skip_if(|c| c.is_ascii_digit()).ok_or(Syntax)?;
        self.skip_while(|c| matches!(c, '0'..='9' | ':' | '.' | '-'));
        Ok(Token::Signed { negative, digits: self.since(start) })
    }
}
