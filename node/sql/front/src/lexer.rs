//! The lexer, which splits text into tokens without allocating. The parser decodes their values.
//!
//! Invariants:
//! 1. It never fails: malformed text becomes a token, so that statistics and the search for
//!    passwords can read any text.
//! 2. Its time is linear in the length of the text.

use crate::limits::NAME_BYTES_MAX;

/// The reading of the few texts that mean different things to CockroachDB and PostgreSQL. A syntax
/// tree does not depend on it, and is formatted in a way that both read alike.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Grammar {
    /// `x'..'` is bytes, a number may be hexadecimal, and `~` binds less tightly than `||`.
    #[default]
    Cockroach,
    /// `x'..'` is bits, and operators have PostgreSQL's precedence.
    Postgres,
}

/// The kind of a token.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Token {
    /// A keyword, or a name with or without quotes.
    Word,
    Number,
    /// `'a'`, `E'a'`, `N'a'`, `U&'a'` or `$tag$a$tag$`.
    String,
    /// `x'61'`, `b'a'` or `B'01'`.
    BinaryString,
    Placeholder,
    /// An operator that has no kind of its own.
    Operator,
    Eq,
    Plus,
    Minus,
    Star,
    AtSign,
    LParen,
    RParen,
    LBracket,
    RBracket,
    LBrace,
    RBrace,
    Comma,
    Period,
    Colon,
    /// `::`, or CockroachDB's `:::`.
    Cast,
    Semicolon,
    /// A string, name or comment that lacks its end. It extends to the end of the text.
    Unterminated,
    /// A character that starts no token.
    Invalid,
    /// The end of a statement, which only the parser reports.
    End,
}

/// A token with its text.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Lexeme<'a> {
    pub(crate) token: Token,
    /// The text as written, with any quotes.
    pub(crate) text: &'a str,
    /// The byte offset in the whole text.
    pub(crate) start: usize,
}

impl Lexeme<'_> {
    pub(crate) fn end(&self) -> usize {
        self.start + self.text.len()
    }

    /// Whether this is the keyword or operator `text`, in any case.
    pub(crate) fn is(&self, text: &str) -> bool {
        self.text.eq_ignore_ascii_case(text)
    }

    pub(crate) fn is_any(&self, texts: &[&str]) -> bool {
        texts.iter().any(|text| self.is(text))
    }

    /// Whether this is a word without quotes.
    pub(crate) fn is_bare_word(&self) -> bool {
        self.token == Token::Word && !self.text.starts_with('"')
    }

    pub(crate) fn is_operator(&self) -> bool {
        use Token::{AtSign, Eq, Minus, Operator, Plus, Star};
        matches!(self.token, Operator | Eq | Plus | Minus | Star | AtSign)
    }
}

/// Returns the tokens of a text, without whitespace, comments and a leading byte order mark.
pub(crate) fn lex(text: &str) -> impl Iterator<Item = Lexeme<'_>> {
    lex_in(text, Grammar::Cockroach)
}

/// Like [`lex`], with the ends that operators have in a grammar.
pub(crate) fn lex_in(text: &str, grammar: Grammar) -> impl Iterator<Item = Lexeme<'_>> {
    let mut rest = text.strip_prefix('\u{feff}').unwrap_or(text);
    std::iter::from_fn(move || {
        while let Some(length) = blank_length(rest.as_bytes()) {
            rest = rest.get(length..)?;
        }
        if rest.is_empty() {
            return None;
        }
        let (token, length) =
            first_token(rest, grammar).unwrap_or((Token::Unterminated, rest.len()));
        let lexeme = Lexeme { token, text: rest.get(..length)?, start: text.len() - rest.len() };
        rest = rest.get(length..)?;
        Some(lexeme)
    })
}

/// Returns the kind and length of the first token, or `None` if it is unterminated.
fn first_token(text: &str, grammar: Grammar) -> Option<(Token, usize)> {
    let bytes = text.as_bytes();
    Some(match bytes {
        [b'\'', ..] => (Token::String, quoted_end(bytes, 0, false)?),
        [b'"', ..] => (Token::Word, quoted_end(bytes, 0, false)?),
        [b'E' | b'e', b'\'', ..] => (Token::String, quoted_end(bytes, 1, true)?),
        [b'N' | b'n', b'\'', ..] => (Token::String, quoted_end(bytes, 1, false)?),
        [b'U' | b'u', b'&', b'\'', ..] => (Token::String, quoted_end(bytes, 2, false)?),
        [b'B' | b'b' | b'X' | b'x', b'\'', ..] => {
            (Token::BinaryString, quoted_end(bytes, 1, false)?)
        }
        [b'0'..=b'9', ..] | [b'.', b'0'..=b'9', ..] => (Token::Number, number_end(bytes)),
        [first, ..] if is_name_byte(*first) => {
            (Token::Word, run_end(bytes, 0, |it| is_name_byte(it) || it == b'$'))
        }
        [b'$', ..] => dollar(text)?,
        [b'(', ..] => (Token::LParen, 1),
        [b')', ..] => (Token::RParen, 1),
        [b'[', ..] => (Token::LBracket, 1),
        [b']', ..] => (Token::RBracket, 1),
        [b'{', ..] => (Token::LBrace, 1),
        [b'}', ..] => (Token::RBrace, 1),
        [b',', ..] => (Token::Comma, 1),
        [b'.', ..] => (Token::Period, 1),
        [b';', ..] => (Token::Semicolon, 1),
        [b':', b':', b':', ..] => (Token::Cast, 3),
        [b':', b':', ..] => (Token::Cast, 2),
        [b':', ..] => (Token::Colon, 1),
        [b'/', b'*', ..] => return None,
        _ => match operator(text, grammar) {
            "" => (Token::Invalid, 1),
            "=" => (Token::Eq, 1),
            "+" => (Token::Plus, 1),
            "-" => (Token::Minus, 1),
            "*" => (Token::Star, 1),
            "@" => (Token::AtSign, 1),
            other => (Token::Operator, other.len()),
        },
    })
}

fn is_name_byte(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || byte == b'_' || !byte.is_ascii()
}

/// Returns the end of the run of matching bytes that starts at `from`.
fn run_end(bytes: &[u8], from: usize, matches: impl Fn(u8) -> bool) -> usize {
    from + bytes.iter().skip(from).take_while(|byte| matches(**byte)).count()
}

/// Returns the length of a leading whitespace character or complete comment.
fn blank_length(bytes: &[u8]) -> Option<usize> {
    match bytes {
        [b' ' | b'\t'..=b'\r', ..] => Some(1),
        [b'-', b'-', ..] => Some(run_end(bytes, 2, |it| !matches!(it, b'\n' | b'\r'))),
        [b'/', b'*', ..] => {
            let (mut at, mut open) = (2, 1_usize);
            while open > 0 {
                (at, open) = match bytes.get(at..at + 2)? {
                    b"/*" => (at + 2, open + 1),
                    b"*/" => (at + 2, open - 1),
                    _ => (at + 1, open),
                };
            }
            Some(at)
        }
        _ => None,
    }
}

/// Returns the end of the string or name whose opening quote is at `open`.
fn quoted_end(bytes: &[u8], open: usize, has_escapes: bool) -> Option<usize> {
    let (quote, mut at) = (*bytes.get(open)?, open + 1);
    loop {
        at += bytes.get(at..)?.iter().position(|it| *it == quote || has_escapes && *it == b'\\')?;
        if bytes.get(at) == Some(&quote) && bytes.get(at + 1) != Some(&quote) {
            return Some(at + 1);
        }
        at += 2;
    }
}

/// Returns the end of a number. The parser checks the places of its underscores.
fn number_end(bytes: &[u8]) -> usize {
    if bytes.starts_with(b"0x") {
        return run_end(bytes, 2, |it| it.is_ascii_hexdigit() || it == b'_');
    }
    let digits = |from| run_end(bytes, from, |it| it.is_ascii_digit() || it == b'_');
    let whole = digits(0);
    let end = if bytes.get(whole) == Some(&b'.') { digits(whole + 1) } else { whole };
    match bytes.get(end..) {
        Some([b'e' | b'E', b'0'..=b'9', ..] | [b'e' | b'E', b'+' | b'-', b'0'..=b'9', ..]) => {
            digits(end + 2)
        }
        _ => end,
    }
}

/// Reads a placeholder or a dollar-quoted string.
fn dollar(text: &str) -> Option<(Token, usize)> {
    let end = run_end(text.as_bytes(), 1, is_name_byte);
    match text.split_at_checked(end + 1).filter(|(tag, _)| tag.ends_with('$')) {
        Some((tag, body)) => Some((Token::String, body.find(tag)? + 2 * tag.len())),
        None if end == 1 => Some((Token::Invalid, 1)),
        None => Some((Token::Placeholder, end)),
    }
}

/// Returns the leading operator, which is empty if there is none.
fn operator(text: &str, grammar: Grammar) -> &str {
    let continues = |at: &usize| match text.as_bytes().get(*at..) {
        Some([b'-', b'-', ..] | [b'/', b'*', ..]) => false,
        Some([byte, ..]) => b"+-*/<>=~!@#%^&|`?".contains(byte),
        _ => false,
    };
    let (run, _) = text.split_at((0..NAME_BYTES_MAX).take_while(continues).count());
    // Signs after an operator of standard characters belong to the operand, as in `a>=-1`.
    if run.len() > 1 && run.bytes().all(|it| b"+-*/<>=".contains(&it)) {
        return run.split_at(run.trim_end_matches(['+', '-']).len().max(1)).0;
    }
    // In CockroachDB's grammar, any prefix operator may follow these, as in `a!=-1` and `2^-1`.
    let precedes_prefix = |head: &&str| {
        run.strip_prefix(*head).is_some_and(|rest| rest.starts_with(['+', '-', '~', '@', '|']))
    };
    match run {
        "^@" | "@@" => run,
        _ if grammar == Grammar::Postgres => run,
        _ => ["==", "!=", "=", "+", "*", "/", "^", "@"]
            .into_iter()
            .find(precedes_prefix)
            .unwrap_or(run),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_is_split_at_the_ends_of_tokens() {
        for (text, tokens) in [
            ("\u{feff} \n", ""),
            ("SELECT a1_b$,$1 é", "SELECT·a1_b$·,·$1·é"),
            ("'it''s, so' E'it\\'s' '\\' \"a\"\" b\"", "'it''s, so'·E'it\\'s'·'\\'·\"a\"\" b\""),
            ("$$ a, b $$ $x$ a $$ b $x$ c", "$$ a, b $$·$x$ a $$ b $x$·c"),
            ("a--b\rc/* d /* e */ f */+/**/g", "a·c·+·g"),
            ("1.5e-3 .5 1. 1e 0x1f t.a", "1.5e-3·.5·1.·1·e·0x1f·t·.·a"),
            ("a>=-+1 b!=~c d#-e f<->g h~~i", "a·>=·-·+·1·b·!=·~·c·d·#-·e·f·<->·g·h·~~·i"),
            ("a[1:2]::b:::c", "a·[·1·:·2·]·::·b·:::·c"),
        ] {
            assert_eq!(Vec::from_iter(lex(text).map(|it| it.text)).join("·"), tokens);
        }
    }

    #[test]
    fn an_unterminated_token_takes_the_rest_of_the_text() {
        for text in ["'a; b", "E'a\\'", "E'\\", "\"a; b", "/* /* */ a", "$a$ b $$", "x'"] {
            let tokens = Vec::from_iter(lex(text).map(|it| (it.token, it.text)));
            assert_eq!(tokens, [(Token::Unterminated, text)]);
        }
    }
}
