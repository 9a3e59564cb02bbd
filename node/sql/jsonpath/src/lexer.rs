//! The tokens of a path.
//!
//! The longest match wins, as in PostgreSQL's scanner. So `1a` is a number with trailing junk, but
//! `1ab` is a word, and a valid key.

use crdb_value::{Result, SqlError, SqlState};

/// The characters that end a word, apart from blanks, quotes and backslashes.
const PUNCTUATION: &str = "?%$.[]{}()|&!=<>@#,*:-+/";
const TWO_CHARACTER_SYMBOLS: [&str; 8] = ["&&", "||", "**", "<=", "==", "<>", "!=", ">="];

pub(crate) enum Token<'a> {
    /// Punctuation or an operator.
    Symbol(&'a str),
    /// A keyword or an unquoted key.
    Word(String),
    String(String),
    Variable(String),
    /// The text of a number.
    Number(&'a str),
    End,
}

pub(crate) struct Lexer<'a> {
    rest: &'a str,
    /// The text that an error about the latest token quotes. PostgreSQL quotes its scanner's last
    /// match: the closing quote of a string, and the blanks after a word.
    near: &'a str,
}

fn is_blank(c: char) -> bool {
    matches!(c, ' ' | '\t' | '\n' | '\r' | '\x0c')
}

fn is_word_part(c: char) -> bool {
    !is_blank(c) && !PUNCTUATION.contains(c) && c != '"' && c != '\\'
}

/// Returns the length in bytes of the longest prefix whose characters are all accepted.
fn span(text: &str, accept: impl Fn(char) -> bool) -> usize {
    text.find(|c| !accept(c)).unwrap_or(text.len())
}

fn after(text: &str, bytes: usize) -> &str {
    text.get(bytes..).unwrap_or_default()
}

fn digits(text: &str) -> usize {
    span(text, |c| c.is_ascii_digit())
}

fn hex_digits(text: &str, most: usize) -> &str {
    let count = text.bytes().take(most).take_while(u8::is_ascii_hexdigit).count();
    text.get(..count).unwrap_or_default()
}

impl<'a> Lexer<'a> {
    pub(crate) fn new(text: &'a str) -> Result<Self> {
        if text.contains('\0') { Err(nul_character()) } else { Ok(Self { rest: text, near: "" }) }
    }

    /// Returns a syntax error at the latest token.
    pub(crate) fn error(&self, problem: &str) -> SqlError {
        SqlError::syntax(match self.near {
            "" => format!("{problem} at end of jsonpath input"),
            near => format!("{problem} at or near \"{near}\" of jsonpath input"),
        })
    }

    fn take(&mut self, bytes: usize) -> &'a str {
        (self.near, self.rest) = self.rest.split_at_checked(bytes).unwrap_or((self.rest, ""));
        self.near
    }

    fn take_while(&mut self, accept: impl Fn(char) -> bool) -> &'a str {
        self.take(span(self.rest, accept))
    }

    pub(crate) fn next_token(&mut self) -> Result<Token<'a>> {
        loop {
            self.skip_blanks_and_comments()?;
            let Some(first) = self.rest.chars().next() else { return Ok(Token::End) };
            if let Some(number) = self.number()? {
                return Ok(Token::Number(number));
            }
            if first == '"' {
                return self.quoted().map(Token::String);
            }
            if PUNCTUATION.contains(first) {
                return self.symbol_or_variable();
            }
            let word = self.word()?;
            // PostgreSQL drops a word that touches the start of a comment.
            if !self.rest.starts_with("/*") {
                self.take_while(is_blank);
                return Ok(Token::Word(word));
            }
        }
    }

    fn skip_blanks_and_comments(&mut self) -> Result<()> {
        loop {
            self.rest = self.rest.trim_start_matches(is_blank);
            self.near = "";
            let Some(comment) = self.rest.strip_prefix("/*") else { return Ok(()) };
            let unclosed = || self.error("unexpected end of comment");
            self.rest = comment.split_once("*/").ok_or_else(unclosed)?.1;
        }
    }

    fn symbol_or_variable(&mut self) -> Result<Token<'a>> {
        if let Some(name) = self.rest.strip_prefix('$').filter(|it| it.starts_with(is_word_part)) {
            let variable = self.take(1 + span(name, is_word_part));
            return Ok(Token::Variable(after(variable, 1).to_owned()));
        }
        let is_long = TWO_CHARACTER_SYMBOLS.iter().any(|symbol| self.rest.starts_with(symbol));
        Ok(match self.take(if is_long { 2 } else { 1 }) {
            "$" if self.rest.starts_with('"') => Token::Variable(self.quoted()?),
            "<>" => Token::Symbol("!="),
            symbol => Token::Symbol(symbol),
        })
    }

    /// Reads a number, unless there is none or a longer word starts here.
    fn number(&mut self) -> Result<Option<&'a str>> {
        let text = self.rest;
        let whole = if text.starts_with('0') { 1 } else { digits(text) };
        let mut end = match after(text, whole).strip_prefix('.').map(digits) {
            Some(fraction) if whole + fraction > 0 => whole + 1 + fraction,
            _ if whole > 0 => whole,
            _ => return Ok(None),
        };
        if let Some(exponent) = after(text, end).strip_prefix(['e', 'E']) {
            let sign = usize::from(exponent.starts_with(['+', '-']));
            match digits(after(exponent, sign)) {
                0 if sign == 0 => {}
                0 => {
                    self.take(end + 2);
                    return Err(self.error("invalid numeric literal"));
                }
                count => end += 1 + sign + count,
            }
        }
        let junk = after(text, end).chars().next().filter(|c| is_word_part(*c));
        // PostgreSQL's scanner reads bytes, and takes one as junk.
        if span(text, is_word_part) > end + 1 {
            return Ok(None);
        }
        let number = self.take(end + junk.map_or(0, char::len_utf8));
        match junk {
            Some(_) => Err(self.error("trailing junk after numeric literal")),
            None => Ok(Some(number)),
        }
    }

    fn word(&mut self) -> Result<String> {
        let mut word = String::new();
        loop {
            word.push_str(self.take_while(is_word_part));
            if !self.rest.starts_with('\\') {
                return Ok(word);
            }
            self.escape(&mut word)?;
        }
    }

    fn quoted(&mut self) -> Result<String> {
        let mut text = String::new();
        self.take(1);
        loop {
            text.push_str(self.take_while(|c| c != '"' && c != '\\'));
            if self.rest.starts_with('\\') {
                self.escape(&mut text)?;
            } else if self.take(1).is_empty() {
                return Err(self.error("unexpected end of quoted string"));
            } else {
                return Ok(text);
            }
        }
    }

    fn escape(&mut self, text: &mut String) -> Result<()> {
        let Some(letter) = self.rest.chars().nth(1).filter(|c| *c != '\n') else {
            self.take(1);
            return Err(self.error("unexpected end after backslash"));
        };
        match letter {
            'u' => return self.unicode_escapes(text),
            'x' => {
                let hex = hex_digits(after(self.rest, 2), 2);
                self.take(2 + hex.len());
                let code = u32::from_str_radix(hex, 16).ok().filter(|_| hex.len() == 2);
                let code = code.ok_or_else(|| self.error("invalid hex character sequence"))?;
                text.push(character(code)?);
                return Ok(());
            }
            'b' => text.push('\x08'),
            'f' => text.push('\x0c'),
            'n' => text.push('\n'),
            'r' => text.push('\r'),
            't' => text.push('\t'),
            'v' => text.push('\x0b'),
            other => text.push(other),
        }
        self.take(1 + letter.len_utf8());
        Ok(())
    }

    /// Reads a run of `\uXXXX` and `\u{X}` as a whole, because it may hold surrogate pairs.
    fn unicode_escapes(&mut self, text: &mut String) -> Result<()> {
        let (mut codes, mut end) = (Vec::new(), 0);
        while let Some(body) = after(self.rest, end).strip_prefix("\\u") {
            let braced = body.strip_prefix('{');
            let hex = braced.map_or_else(|| hex_digits(body, 4), |inner| hex_digits(inner, 6));
            let is_complete =
                braced.map_or(hex.len() == 4, |inner| after(inner, hex.len()).starts_with('}'));
            let brace = usize::from(braced.is_some());
            end += 2 + brace + hex.len();
            let Some(code) = u32::from_str_radix(hex, 16).ok().filter(|_| is_complete) else {
                self.take(end);
                return Err(self.error("invalid unicode sequence"));
            };
            end += brace;
            codes.push(code);
        }
        self.take(end);
        push_code_points(text, &codes)
    }
}

fn push_code_points(text: &mut String, codes: &[u32]) -> Result<()> {
    const UNPAIRED: &str = "Unicode low surrogate must follow a high surrogate.";
    let invalid = |detail: &str| {
        SqlError::new(SqlState::INVALID_TEXT, "invalid input syntax for type jsonpath")
            .with_detail(detail)
    };
    let mut codes = codes.iter().copied();
    while let Some(code) = codes.next() {
        text.push(character(match code {
            0xD800..=0xDBFF => match codes.next() {
                Some(low @ 0xDC00..=0xDFFF) => 0x10000 + ((code & 0x3FF) << 10) + (low & 0x3FF),
                Some(0xD800..=0xDBFF) => {
                    let detail = "Unicode high surrogate must not follow a high surrogate.";
                    return Err(invalid(detail));
                }
                _ => return Err(invalid(UNPAIRED)),
            },
            0xDC00..=0xDFFF => return Err(invalid(UNPAIRED)),
            _ => code,
        })?);
    }
    Ok(())
}

fn character(code: u32) -> Result<char> {
    match char::from_u32(code) {
        Some('\0') => Err(nul_character()),
        Some(c) => Ok(c),
        None => Err(SqlError::syntax("invalid Unicode code point")),
    }
}

fn nul_character() -> SqlError {
    SqlError::new(SqlState::UNTRANSLATABLE_CHARACTER, "unsupported Unicode escape sequence")
        .with_detail("\\u0000 cannot be converted to text.")
}
