//! Parsing of names.

use super::cursor::Cursor;
use crate::ast::{DropBehavior, Ident, ObjectName, TableOrIndex};
use crate::error::{ParseError, Result};
use crate::keywords::is_reserved;
use crate::lexer::Token;
use crate::limits::NAME_BYTES_MAX;

/// The number of parts in `database.schema.object`.
pub(super) const OBJECT_PARTS_MAX: usize = 3;

impl Cursor<'_> {
    /// Whether a name other than a reserved word is next.
    pub(super) fn at_name(&self) -> bool {
        self.is_name_at(0)
    }

    pub(super) fn is_name_at(&self, offset: usize) -> bool {
        self.peek_nth(offset) == Token::Word && !is_reserved(self.lexeme(offset).text)
    }

    /// Parses a name that is not a reserved word.
    pub(super) fn ident(&mut self) -> Result<Ident> {
        if self.at_name() { self.any_ident() } else { self.syntax_here() }
    }

    /// Parses any word as a name, reserved or not.
    pub(super) fn any_ident(&mut self) -> Result<Ident> {
        let (pos, quoted) = (self.pos(), !self.lexeme(0).is_bare_word());
        let mut value = self.word_text()?;
        if value.is_empty() {
            let message = "zero-length delimited identifier at or near \"\"\"\"";
            return Err(ParseError::syntax(message, pos));
        }
        if value.len() > NAME_BYTES_MAX {
            let end = (0..=NAME_BYTES_MAX).rfind(|at| value.is_char_boundary(*at));
            value.truncate(end.unwrap_or(0));
        }
        Ok(Ident { value, quoted, pos })
    }

    /// Parses a word of any length. Unless it is quoted, it is folded to lower case.
    pub(super) fn word_text(&mut self) -> Result<String> {
        if !self.at(Token::Word) {
            return self.syntax_here();
        }
        let text = self.next();
        Ok(match text.strip_prefix('"').and_then(|it| it.strip_suffix('"')) {
            Some(quoted) => quoted.replace("\"\"", "\""),
            None if self.is_postgres() => text.to_ascii_lowercase(),
            None => text.to_lowercase(),
        })
    }

    /// Parses `a.b.c`, and stops at a period that no word follows.
    pub(super) fn dotted_idents(&mut self) -> Result<Vec<Ident>> {
        let mut parts = vec![self.any_ident()?];
        while self.peek_nth(1) == Token::Word && self.eat(Token::Period) {
            parts.push(self.any_ident()?);
        }
        Ok(parts)
    }

    /// Parses a name of one to three parts, the first of which is not a reserved word.
    pub(super) fn object_name(&mut self) -> Result<ObjectName> {
        if self.at_name() { self.any_object_name() } else { self.syntax_here() }
    }

    /// Parses a name of one to three parts.
    pub(super) fn any_object_name(&mut self) -> Result<ObjectName> {
        let parts = self.dotted_idents()?;
        if self.eat(Token::Period) {
            return self.syntax_here();
        }
        Ok(ObjectName { parts: limit_parts(parts, OBJECT_PARTS_MAX)? })
    }

    /// Parses names separated by commas.
    pub(super) fn object_names(&mut self) -> Result<Vec<ObjectName>> {
        self.comma_separated(Self::object_name)
    }

    /// Parses `(a, b, ...)`.
    pub(super) fn paren_idents(&mut self) -> Result<Vec<Ident>> {
        self.parenthesized(Self::ident)
    }

    /// Parses `t` or `t@i`.
    pub(super) fn table_or_index(&mut self) -> Result<TableOrIndex> {
        let table = self.object_name()?;
        let index = if self.eat(Token::AtSign) { Some(self.ident()?) } else { None };
        Ok(TableOrIndex { table, index })
    }

    /// Parses a dotted variable or setting name. As in PostgreSQL, even quoted parts become lower
    /// case.
    pub(super) fn dotted_name(&mut self) -> Result<String> {
        let mut name = self.any_ident()?.value;
        while self.eat(Token::Period) {
            name.push('.');
            name.push_str(&self.any_ident()?.value);
        }
        Ok(name.to_ascii_lowercase())
    }

    /// Parses the optional `CASCADE` or `RESTRICT` after the names of a DROP.
    pub(super) fn drop_behavior(&mut self) -> DropBehavior {
        use DropBehavior::{Cascade, Default, Restrict};
        self.eat_choice(&[(&["CASCADE"], Cascade), (&["RESTRICT"], Restrict)]).unwrap_or(Default)
    }
}

/// Fails if a name has more than `max` parts.
pub(super) fn limit_parts(parts: Vec<Ident>, max: usize) -> Result<Vec<Ident>> {
    match parts.first() {
        Some(first) if parts.len() > max => {
            Err(ParseError::syntax("improper qualified name (too many dotted names)", first.pos))
        }
        _ => Ok(parts),
    }
}
