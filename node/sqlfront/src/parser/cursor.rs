//! A cursor over one statement's tokens, shared by our own parsers and the library's.

use std::num::IntErrorKind;

use sqlparser::ast as sp;
use sqlparser::parser::{Parser, ParserError};
use sqlparser::tokenizer::{Token, TokenWithSpan};

use super::library_error;
use crate::ast::{DropBehavior, Expr, Ident, ObjectName, Pos, TableOrIndex};
use crate::convert::{Converter, Result, is_reserved};
use crate::error::{ParseError, ParseErrorKind};
use crate::source::{DIALECT, Source, bare_word, is_word};

/// The library's recursion limit, which is higher than our own depth limit can reach.
const LIBRARY_RECURSION_MAX: usize = 2_000;

/// A cursor over one statement's tokens.
pub(crate) struct Cursor<'a> {
    source: &'a Source<'a>,
    parser: Parser<'static>,
    /// The converter for the parts that the library parses.
    pub(crate) converter: Converter<'a>,
}

impl<'a> Cursor<'a> {
    /// Starts at the first token.
    pub(crate) fn new(source: &'a Source<'a>, tokens: Vec<TokenWithSpan>) -> Cursor<'a> {
        Cursor { source, parser: library(tokens), converter: Converter::new(source) }
    }

    pub(crate) fn source(&self) -> &'a Source<'a> {
        self.source
    }

    /// Returns the highest placeholder number so far.
    pub(crate) fn placeholders(&self) -> u16 {
        self.converter.placeholders
    }

    /// Takes the tokens that are left, leaving none.
    pub(crate) fn take_rest(&mut self) -> Vec<TokenWithSpan> {
        let mut tokens = Vec::new();
        loop {
            let token = self.parser.next_token();
            if token.token == Token::EOF {
                return tokens;
            }
            tokens.push(token);
        }
    }

    /// Replaces the remaining tokens.
    pub(crate) fn replace(&mut self, tokens: Vec<TokenWithSpan>) {
        self.parser = library(tokens);
    }

    fn token(&self) -> &TokenWithSpan {
        self.parser.peek_token_ref()
    }

    /// Returns the token `offset` tokens ahead, 0 for the next one.
    pub(crate) fn peek_nth(&self, offset: usize) -> &Token {
        &self.parser.peek_nth_token_ref(offset).token
    }

    /// Whether any remaining token matches.
    pub(crate) fn has_token(&mut self, matches: impl Fn(&Token) -> bool) -> bool {
        let tokens = self.take_rest();
        let found = tokens.iter().any(|it| matches(&it.token));
        self.replace(tokens);
        found
    }

    /// Returns the position of the next token.
    pub(crate) fn pos(&self) -> Pos {
        match self.token() {
            token if token.token == Token::EOF => self.source.end_pos(),
            token => self.source.span_pos(token.span),
        }
    }

    /// Returns the next token as an upper-case word, if it is an unquoted word.
    pub(crate) fn peek_word(&self) -> Option<String> {
        bare_word(&self.token().token).map(str::to_ascii_uppercase)
    }

    /// Returns the word `offset` tokens ahead, upper case.
    pub(crate) fn peek_nth_word(&self, offset: usize) -> Option<String> {
        bare_word(self.peek_nth(offset)).map(str::to_ascii_uppercase)
    }

    /// Consumes the next token.
    pub(crate) fn next(&mut self) -> TokenWithSpan {
        self.parser.next_token()
    }

    /// Consumes all remaining tokens.
    pub(crate) fn skip_rest(&mut self) {
        while self.parser.next_token().token != Token::EOF {}
    }

    /// Whether all tokens are consumed.
    pub(crate) fn at_end(&self) -> bool {
        self.token().token == Token::EOF
    }

    /// Consumes `word` if it is next.
    pub(crate) fn eat_word(&mut self, word: &str) -> bool {
        let found = is_word(&self.token().token, word);
        if found {
            self.next();
        }
        found
    }

    /// Consumes `words` if all of them are next.
    pub(crate) fn eat_words(&mut self, words: &[&str]) -> bool {
        let found = words.iter().enumerate().all(|(at, word)| is_word(self.peek_nth(at), word));
        if found {
            for _ in words {
                self.next();
            }
        }
        found
    }

    /// Consumes `word`, or fails.
    pub(crate) fn expect_word(&mut self, word: &str) -> Result<()> {
        if self.eat_word(word) { Ok(()) } else { self.syntax_here() }
    }

    /// Consumes a word or number, and returns it in upper case.
    pub(crate) fn eat_any_word_or_number(&mut self) -> Option<String> {
        let word = match &self.token().token {
            Token::Word(word) => word.value.to_ascii_uppercase(),
            Token::Number(number, _) => number.clone(),
            _ => return None,
        };
        self.next();
        Some(word)
    }

    /// Consumes `token` if it is next.
    pub(crate) fn eat(&mut self, token: &Token) -> bool {
        let found = self.token().token == *token;
        if found {
            self.next();
        }
        found
    }

    /// Consumes a comma if it is next.
    pub(crate) fn eat_comma(&mut self) -> bool {
        self.eat(&Token::Comma)
    }

    /// Consumes `=` if it is next.
    pub(crate) fn eat_equals(&mut self) -> bool {
        self.eat(&Token::Eq)
    }

    /// Whether `(` is next.
    pub(crate) fn at_open_paren(&self) -> bool {
        self.token().token == Token::LParen
    }

    /// Whether a parenthesised query is next.
    pub(crate) fn subquery_follows(&self) -> bool {
        let inner = (0..).map(|at| self.peek_nth(at)).find(|token| **token != Token::LParen);
        inner.is_some_and(|token| {
            ["SELECT", "VALUES", "WITH", "TABLE"].iter().any(|word| is_word(token, word))
        })
    }

    /// Consumes `(`, or fails.
    pub(crate) fn expect_open_paren(&mut self) -> Result<()> {
        if self.eat(&Token::LParen) { Ok(()) } else { self.syntax_here() }
    }

    /// Consumes `)`, or fails.
    pub(crate) fn expect_close_paren(&mut self) -> Result<()> {
        if self.eat(&Token::RParen) { Ok(()) } else { self.syntax_here() }
    }

    /// Fails unless all tokens are consumed.
    pub(crate) fn expect_end(&mut self) -> Result<()> {
        if self.at_end() { Ok(()) } else { self.syntax_here() }
    }

    /// Fails with a syntax error at the next token.
    pub(crate) fn syntax_here<T>(&self) -> Result<T> {
        Err(library_error::syntax_at(self.source, self.token()))
    }

    /// Whether a name other than a reserved word is next.
    pub(crate) fn at_name(&self) -> bool {
        matches!(&self.token().token, Token::Word(word)
            if word.quote_style.is_some() || !is_reserved(&word.value))
    }

    /// Parses one name that may not be a reserved word.
    pub(crate) fn ident(&mut self) -> Result<Ident> {
        match &self.token().token {
            Token::Word(word) if word.quote_style.is_some() || !is_reserved(&word.value) => {
                let token = self.next();
                match token.token {
                    Token::Word(word) => self.converter.ident(word.into_ident(token.span)),
                    _ => self.syntax_here(),
                }
            }
            _ => self.syntax_here(),
        }
    }

    /// Parses a name of one to three parts.
    pub(crate) fn object_name(&mut self) -> Result<ObjectName> {
        let mut parts = vec![self.ident()?];
        while self.eat(&Token::Period) {
            let token = self.next();
            match token.token {
                Token::Word(word) => {
                    parts.push(self.converter.ident(word.into_ident(token.span))?);
                }
                _ => return Err(library_error::syntax_at(self.source, &token)),
            }
        }
        if parts.len() > 3 {
            return Err(ParseError::new(
                ParseErrorKind::Syntax,
                "improper qualified name (too many dotted names)",
                parts.first().map_or(Pos::UNKNOWN, |part| part.pos),
            ));
        }
        Ok(ObjectName { parts })
    }

    /// Parses one or more items separated by commas.
    pub(crate) fn comma_separated<T>(
        &mut self,
        item: impl Fn(&mut Self) -> Result<T>,
    ) -> Result<Vec<T>> {
        let mut items = vec![item(self)?];
        while self.eat_comma() {
            items.push(item(self)?);
        }
        Ok(items)
    }

    /// Parses `(item, ...)`.
    pub(crate) fn parenthesized<T>(
        &mut self,
        item: impl Fn(&mut Self) -> Result<T>,
    ) -> Result<Vec<T>> {
        self.expect_open_paren()?;
        let items = self.comma_separated(item)?;
        self.expect_close_paren()?;
        Ok(items)
    }

    /// Parses names separated by commas.
    pub(crate) fn object_names(&mut self) -> Result<Vec<ObjectName>> {
        self.comma_separated(Self::object_name)
    }

    /// Parses `(a, b, ...)`.
    pub(crate) fn paren_idents(&mut self) -> Result<Vec<Ident>> {
        self.parenthesized(Self::ident)
    }

    /// Parses `t` or `t@i`.
    pub(crate) fn table_or_index(&mut self) -> Result<TableOrIndex> {
        let table = self.object_name()?;
        let index = if self.eat(&Token::AtSign) { Some(self.ident()?) } else { None };
        Ok(TableOrIndex { table, index })
    }

    /// Parses `(value, ...)`.
    pub(crate) fn paren_exprs(&mut self) -> Result<Vec<Expr>> {
        self.parenthesized(Self::expr)
    }

    /// Parses an optional `CASCADE` or `RESTRICT`.
    pub(crate) fn drop_behavior(&mut self) -> DropBehavior {
        if self.eat_word("CASCADE") {
            DropBehavior::Cascade
        } else if self.eat_word("RESTRICT") {
            DropBehavior::Restrict
        } else {
            DropBehavior::Default
        }
    }

    /// Parses a 64-bit integer with an optional sign.
    pub(crate) fn integer(&mut self) -> Result<i64> {
        let pos = self.pos();
        let negative = !self.eat(&Token::Plus) && self.eat(&Token::Minus);
        let Token::Number(digits, false) = &self.token().token else { return self.syntax_here() };
        // The sign is parsed with the digits, because the magnitude of `i64::MIN` does not fit.
        let text = format!("{}{digits}", if negative { "-" } else { "" });
        self.next();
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

    /// Parses one expression.
    pub(crate) fn expr(&mut self) -> Result<Expr> {
        let expr = self.library(Parser::parse_expr)?;
        self.converter.expr(expr)
    }

    /// Runs one of the library's parsers at the current position.
    pub(crate) fn library<T>(
        &mut self,
        parse: impl FnOnce(&mut Parser<'static>) -> std::result::Result<T, ParserError>,
    ) -> Result<T> {
        parse(&mut self.parser)
            .map_err(|error| library_error::translate(self.source, &error, &self.parser))
    }

    /// Parses a dotted variable or setting name. As in PostgreSQL, even quoted parts become lower
    /// case.
    pub(crate) fn dotted_name(&mut self) -> Result<String> {
        let mut name = self.any_ident()?.value;
        while self.eat(&Token::Period) {
            name.push('.');
            name.push_str(&self.any_ident()?.value);
        }
        Ok(name.to_ascii_lowercase())
    }

    /// Parses any word, reserved or not.
    pub(crate) fn any_ident(&mut self) -> Result<Ident> {
        if !matches!(self.token().token, Token::Word(_)) {
            return self.syntax_here();
        }
        let ident: sp::Ident = self.library(Parser::parse_identifier)?;
        self.converter.ident(ident)
    }

    /// Parses a word, string or number as an option's value. An unquoted word is folded to lower
    /// case.
    pub(crate) fn setting_text(&mut self) -> Result<String> {
        let negative = self.eat(&Token::Minus);
        let text = match &self.token().token {
            Token::Number(number, _) if negative => format!("-{number}"),
            Token::Number(number, _) => number.clone(),
            Token::SingleQuotedString(text) if !negative => text.clone(),
            Token::Word(word) if !negative && word.quote_style.is_some() => word.value.clone(),
            Token::Word(word) if !negative => word.value.to_lowercase(),
            _ => return self.syntax_here(),
        };
        self.next();
        Ok(text)
    }
}

fn library(tokens: Vec<TokenWithSpan>) -> Parser<'static> {
    Parser::new(&DIALECT)
        .with_recursion_limit(LIBRARY_RECURSION_MAX)
        .with_tokens_with_locations(tokens)
}
