//! The cursor over one statement's tokens: lookahead, lists, and the limits on nesting.

use super::tokens::{Located, Tokens};
use crate::ast::{CreateTable, Expr, Pos};
use crate::error::{ParseError, Result};
use crate::lexer::{Grammar, Lexeme, Token};
use crate::limits::{HEIGHT_MAX, MAX_DEPTH};

/// The stack that one level of nesting may need in an unoptimised build.
const STACK_RED_ZONE_BYTES: usize = 256 << 10;
/// The size of each further stack segment.
const STACK_SEGMENT_BYTES: usize = 4 << 20;

/// A cursor over one statement's tokens.
pub(super) struct Cursor<'a> {
    source: &'a Tokens<'a>,
    tokens: &'a [Located<'a>],
    /// The index of the next token.
    at: usize,
    /// The number of nodes above the current one.
    pub(super) depth: usize,
    /// The height of the current node's tallest child.
    height: usize,
    pub(super) grammar: Grammar,
    /// The depth of the operators of a select item, which a keyword may follow as its alias.
    pub(super) item_depth: Option<usize>,
    /// The highest placeholder number so far.
    pub(super) placeholders: u16,
    /// Whether COLLATE and NOT NULL end the expression, because they are options of a column.
    pub(super) in_column_default: bool,
    /// An AS OF SYSTEM TIME that its statement has not taken yet.
    pub(super) as_of: Option<Expr>,
    /// The table of a SELECT INTO that its statement has not taken yet.
    pub(super) into: Option<Box<CreateTable>>,
}

impl<'a> Cursor<'a> {
    pub(super) fn new(source: &'a Tokens<'a>, tokens: &'a [Located<'a>]) -> Self {
        Self {
            source,
            tokens,
            at: 0,
            depth: 0,
            height: 0,
            grammar: Grammar::default(),
            item_depth: None,
            placeholders: 0,
            in_column_default: false,
            as_of: None,
            into: None,
        }
    }

    pub(super) fn is_postgres(&self) -> bool {
        self.grammar == Grammar::Postgres
    }

    fn located(&self, offset: usize) -> &'a Located<'a> {
        self.tokens.get(self.at + offset).unwrap_or(&self.source.end)
    }

    /// Returns the token `offset` tokens ahead, 0 for the next one.
    pub(super) fn lexeme(&self, offset: usize) -> &'a Lexeme<'a> {
        &self.located(offset).lexeme
    }

    /// Returns the kind of the token `offset` tokens ahead.
    pub(super) fn peek_nth(&self, offset: usize) -> Token {
        self.lexeme(offset).token
    }

    /// Returns the token after the `)` that matches the `(` at `offset`.
    pub(super) fn after_parens(&self, offset: usize) -> &'a Lexeme<'a> {
        self.lexeme(offset + self.located(offset).extent as usize)
    }

    /// Returns the whitespace and comments before the next token.
    pub(super) fn gap(&self) -> &'a str {
        let previous = self.tokens.get(self.at.wrapping_sub(1));
        let gap = previous.map(|it| it.lexeme.end()..self.lexeme(0).start);
        gap.and_then(|gap| self.source.text.get(gap)).unwrap_or_default()
    }

    /// Whether a `)` precedes the last `count` tokens that were consumed.
    pub(super) fn follows_parens(&self, count: usize) -> bool {
        self.tokens
            .get(self.at.wrapping_sub(count + 1))
            .is_some_and(|it| it.lexeme.token == Token::RParen)
    }

    /// Whether the token at a position is this keyword or operator.
    pub(super) fn is_at(&self, pos: Pos, text: &str) -> bool {
        let at = self.tokens.partition_point(|it| it.pos < pos);
        self.tokens.get(at).is_some_and(|it| it.lexeme.is(text))
    }

    /// Whether any remaining token is this keyword or operator.
    pub(super) fn has_ahead(&self, text: &str) -> bool {
        self.tokens.iter().skip(self.at).any(|it| it.lexeme.is(text))
    }

    /// Returns the position of the next token.
    pub(super) fn pos(&self) -> Pos {
        self.located(0).pos
    }

    /// Returns the next token in upper case, if it is an unquoted word.
    pub(super) fn peek_word(&self) -> Option<String> {
        self.peek_nth_word(0)
    }

    /// Returns the unquoted word `offset` tokens ahead, in upper case.
    pub(super) fn peek_nth_word(&self, offset: usize) -> Option<String> {
        let lexeme = self.lexeme(offset);
        lexeme.is_bare_word().then(|| lexeme.text.to_ascii_uppercase())
    }

    /// Consumes the next token, and returns its text.
    pub(super) fn next(&mut self) -> &'a str {
        let text = self.lexeme(0).text;
        self.at += 1;
        text
    }

    /// Consumes all remaining tokens.
    pub(super) fn skip_rest(&mut self) {
        self.at = self.tokens.len();
    }

    /// Runs `parse`, and consumes nothing if it returns `None`. It must not parse an expression,
    /// because nested attempts would take exponential time.
    pub(super) fn attempt<T>(&mut self, parse: impl FnOnce(&mut Self) -> Option<T>) -> Option<T> {
        let start = self.at;
        let parsed = parse(self);
        if parsed.is_none() {
            self.at = start;
        }
        parsed
    }

    /// Runs `parse` as if the statement ended at the `]` of the `[` that was just consumed.
    pub(super) fn until_bracket<T>(&mut self, parse: fn(&mut Self) -> Result<T>) -> Result<T> {
        let (all, mut open) = (self.tokens, 1);
        let inner = all.iter().skip(self.at).map(|it| it.lexeme.token).take_while(|token| {
            open += i32::from(*token == Token::LBracket) - i32::from(*token == Token::RBracket);
            open > 0
        });
        self.tokens = all.get(..self.at + inner.count()).unwrap_or(all);
        let parsed = parse(self);
        self.tokens = all;
        parsed
    }

    pub(super) fn at(&self, token: Token) -> bool {
        self.peek_nth(0) == token
    }

    pub(super) fn at_end(&self) -> bool {
        self.at(Token::End)
    }

    pub(super) fn at_word(&self, word: &str) -> bool {
        self.lexeme(0).is(word)
    }

    pub(super) fn at_any_word(&self, words: &[&str]) -> bool {
        self.lexeme(0).is_any(words)
    }

    /// Whether all of `words` are next, in this order.
    pub(super) fn at_words(&self, words: &[&str]) -> bool {
        words.iter().enumerate().all(|(at, word)| self.lexeme(at).is(word))
    }

    /// Consumes `token` if it is next.
    pub(super) fn eat(&mut self, token: Token) -> bool {
        // With optimizations, Rust 1.95 miscompiles `self.at += usize::from(found); found` here.
        if !self.at(token) {
            return false;
        }
        self.at += 1;
        true
    }

    /// Consumes `word` if it is next.
    pub(super) fn eat_word(&mut self, word: &str) -> bool {
        self.eat_words(&[word])
    }

    /// Consumes one of `words` if it is next.
    pub(super) fn eat_any_word(&mut self, words: &[&str]) -> bool {
        words.iter().any(|word| self.eat_word(word))
    }

    /// Consumes `words` if all of them are next.
    pub(super) fn eat_words(&mut self, words: &[&str]) -> bool {
        let found = self.at_words(words);
        self.at += if found { words.len() } else { 0 };
        found
    }

    /// Consumes the first of the phrases that is next, and returns its value.
    pub(super) fn eat_choice<T: Copy>(&mut self, choices: &[(&[&str], T)]) -> Option<T> {
        choices.iter().find(|(words, _)| self.eat_words(words)).map(|(_, value)| *value)
    }

    /// Consumes `token`, or fails.
    pub(super) fn expect(&mut self, token: Token) -> Result<()> {
        if self.eat(token) { Ok(()) } else { self.syntax_here() }
    }

    /// Consumes `word`, or fails.
    pub(super) fn expect_word(&mut self, word: &str) -> Result<()> {
        if self.eat_word(word) { Ok(()) } else { self.syntax_here() }
    }

    /// Fails unless all tokens are consumed.
    pub(super) fn expect_end(&mut self) -> Result<()> {
        if self.at_end() { Ok(()) } else { self.syntax_here() }
    }

    /// Fails with a syntax error at the next token.
    pub(super) fn syntax_here<T>(&self) -> Result<T> {
        let message = match self.at_end() {
            true => "syntax error at end of input".to_owned(),
            false => format!("syntax error at or near \"{}\"", self.lexeme(0).text),
        };
        Err(ParseError::syntax(message, self.pos()))
    }

    /// Fails with 0A000 if `words` are next.
    pub(super) fn refuse(&self, words: &[&str], feature: &str) -> Result<()> {
        match self.at_words(words) {
            true => Err(ParseError::unsupported(feature, self.pos())),
            false => Ok(()),
        }
    }

    /// Parses one or more items separated by commas.
    pub(super) fn comma_separated<T>(
        &mut self,
        mut item: impl FnMut(&mut Self) -> Result<T>,
    ) -> Result<Vec<T>> {
        let mut items = vec![item(self)?];
        while self.eat(Token::Comma) {
            items.push(item(self)?);
        }
        Ok(items)
    }

    /// Parses `(inner)`.
    pub(super) fn in_parens<T>(&mut self, inner: impl FnOnce(&mut Self) -> Result<T>) -> Result<T> {
        self.expect(Token::LParen)?;
        let parsed = inner(self)?;
        self.expect(Token::RParen)?;
        Ok(parsed)
    }

    /// Parses `(item, ...)`.
    pub(super) fn parenthesized<T>(
        &mut self,
        item: impl FnMut(&mut Self) -> Result<T>,
    ) -> Result<Vec<T>> {
        self.in_parens(|cursor| cursor.comma_separated(item))
    }

    /// Parses a child of the current node. Every recursion of the grammar passes through here.
    pub(super) fn nested<T>(&mut self, child: impl FnOnce(&mut Self) -> Result<T>) -> Result<T> {
        if self.depth >= MAX_DEPTH {
            return Err(ParseError::too_deep(self.pos()));
        }
        let siblings = std::mem::take(&mut self.height);
        self.depth += 1;
        let parsed = stacker::maybe_grow(STACK_RED_ZONE_BYTES, STACK_SEGMENT_BYTES, || child(self));
        self.depth -= 1;
        self.height = siblings.max(self.height + 1);
        parsed
    }

    /// Accounts for a node that takes the current one as its left child. Such chains are parsed by
    /// loops, and `length` counts the links of this one.
    pub(super) fn extend_chain(&mut self, length: &mut usize) -> Result<()> {
        *length += 1;
        self.height += 1;
        if self.depth + *length > MAX_DEPTH || self.depth + self.height > HEIGHT_MAX {
            return Err(ParseError::too_deep(self.pos()));
        }
        Ok(())
    }
}
