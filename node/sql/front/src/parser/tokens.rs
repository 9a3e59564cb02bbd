//! The tokens of a submitted text, with their positions and matching parentheses.

use crate::MAX_TOKENS;
use crate::ast::Pos;
use crate::error::{ParseError, ParseErrorKind, Result};
use crate::lexer::{Grammar, Lexeme, Token, lex_in};

/// The number of characters of an unterminated token that its error quotes.
const QUOTED_CHARS_MAX: usize = 100;

/// A token with its place in the text.
#[derive(Clone, Copy, Debug)]
pub(super) struct Located<'a> {
    pub(super) lexeme: Lexeme<'a>,
    pub(super) pos: Pos,
    /// For a `(`, the number of tokens up to and including its `)`. Otherwise 1.
    pub(super) extent: u32,
}

/// A text and its tokens.
pub(super) struct Tokens<'a> {
    pub(super) text: &'a str,
    all: Vec<Located<'a>>,
    /// The token that follows every statement, at the end of the text.
    pub(super) end: Located<'a>,
}

impl<'a> Tokens<'a> {
    pub(super) fn of(text: &'a str, grammar: Grammar) -> Result<Self> {
        let (is_ascii, mut bytes, mut chars) = (text.is_ascii(), 0, 0);
        let mut locate = |lexeme: Lexeme<'a>| {
            let passed = text.get(bytes..lexeme.start).unwrap_or_default();
            chars += if is_ascii { passed.len() } else { passed.chars().count() };
            bytes = lexeme.start;
            Located { lexeme, pos: u32::try_from(chars + 1).map_or(Pos::UNKNOWN, Pos), extent: 1 }
        };
        let (mut all, mut open) = (Vec::<Located<'a>>::new(), Vec::new());
        for (index, lexeme) in (0_u32..).zip(lex_in(text, grammar)) {
            let located = locate(lexeme);
            match lexeme.token {
                _ if all.len() == MAX_TOKENS => return Err(too_many_tokens()),
                Token::Unterminated => return Err(unterminated(&located)),
                Token::LParen => open.push(index),
                Token::RParen => {
                    if let Some(first) = open.pop()
                        && let Some(opening) = all.get_mut(first as usize)
                    {
                        opening.extent += index - first;
                    }
                }
                _ => {}
            }
            all.push(located);
        }
        let end = locate(Lexeme { token: Token::End, text: "", start: text.len() });
        Ok(Self { text, all, end })
    }

    /// Returns the tokens of each statement that is not empty, without its semicolon.
    pub(super) fn statements(&self) -> impl Iterator<Item = &[Located<'a>]> {
        self.all.split(|it| it.lexeme.token == Token::Semicolon).filter(|it| !it.is_empty())
    }

    /// Returns the text from the first of `tokens` to the last.
    pub(super) fn text_of(&self, tokens: &[Located<'a>]) -> &'a str {
        let ends = tokens.first().zip(tokens.last());
        ends.and_then(|(first, last)| self.text.get(first.lexeme.start..last.lexeme.end()))
            .unwrap_or_default()
    }
}

fn too_many_tokens() -> ParseError {
    let message =
        format!("the text has more than {MAX_TOKENS} tokens (words, literals and symbols)");
    let hint = Some("Send rows in several statements, or by COPY.".to_owned());
    ParseError { hint, ..ParseError::new(ParseErrorKind::TooLarge, message, Pos::UNKNOWN) }
}

fn unterminated(token: &Located<'_>) -> ParseError {
    let what = match token.lexeme.text.as_bytes().first() {
        Some(b'/') => "/* comment",
        Some(b'$') => "dollar-quoted string",
        Some(b'"') => "quoted identifier",
        _ => "quoted string",
    };
    let near: String = token.lexeme.text.chars().take(QUOTED_CHARS_MAX).collect();
    ParseError::syntax(format!("unterminated {what} at or near \"{near}\""), token.pos)
}
