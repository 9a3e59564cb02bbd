//! Parsing of the operands of operators: values, columns, constructors, CASE and subqueries.

use super::cursor::Cursor;
use super::name::{OBJECT_PARTS_MAX, limit_parts};
use crate::ast::{ALL_FIELDS, CaseBranch, ColumnRef, Expr, Ident, ObjectName, Pos, Subscript};
use crate::error::{ParseError, Result};
use crate::lexer::Token;

impl Cursor<'_> {
    /// Parses an operand with its subscripts and field selections.
    pub(super) fn primary(&mut self) -> Result<Expr> {
        let pos = self.pos();
        let mut expr = match self.peek_nth(0) {
            Token::LParen if self.at_subquery() => Expr::Subquery(self.subquery()?, pos),
            Token::LParen => match <[Expr; 1]>::try_from(self.paren_exprs()?) {
                Ok([only]) => only,
                Err(items) => Expr::Row(items, pos),
            },
            Token::LBracket => self.array(pos)?,
            Token::Word if !self.at_value() => self.keyword_or_name()?,
            _ => self.value()?,
        };
        let mut chain = 0;
        while matches!(self.peek_nth(0), Token::LBracket | Token::Period) {
            let is_chained = chain > 0 && matches!(expr, Expr::Subscript { .. });
            self.extend_chain(&mut chain)?;
            expr = match self.eat(Token::Period) {
                true => Expr::Field { expr: Box::new(expr), field: self.field()? },
                false => Expr::Subscript {
                    expr: Box::new(expr),
                    subscript: self.subscript()?,
                    is_chained,
                },
            };
        }
        Ok(expr)
    }

    fn keyword_or_name(&mut self) -> Result<Expr> {
        let pos = self.pos();
        let word = self.peek_word().unwrap_or_default();
        let rest: fn(&mut Self, Pos) -> Result<Expr> = match (word.as_str(), self.peek_nth(1)) {
            // Releases accept a reserved word as the table of a wildcard.
            (_, Token::Period) if self.peek_nth(2) == Token::Star => {
                return Ok(Expr::Column(ColumnRef { parts: self.dotted_idents()? }));
            }
            ("DEFAULT", _) => |_, pos| Ok(Expr::Default(pos)),
            ("COLLATION", Token::Word)
                if self.peek_nth_word(1).as_deref() == Some("FOR")
                    && self.peek_nth(2) == Token::LParen =>
            {
                return Err(ParseError::unsupported("COLLATION FOR", pos));
            }
            ("CASE", _) => Self::case,
            ("CAST", _) => Self::cast,
            ("ARRAY", Token::LParen) => |it, pos| Ok(Expr::ArraySubquery(it.subquery()?, pos)),
            ("ARRAY", _) => Self::array,
            ("ROW", Token::LParen) => Self::row,
            ("EXISTS", Token::LParen) => {
                |it, pos| Ok(Expr::Exists { query: it.subquery()?, negated: false, pos })
            }
            _ => {
                return match self.special_call(&word)? {
                    Some(call) => Ok(Expr::Function(Box::new(call))),
                    None => self.named(),
                };
            }
        };
        self.next();
        rest(self, pos)
    }

    /// Parses a typed literal, a call or a column.
    fn named(&mut self) -> Result<Expr> {
        if !self.at_name() {
            return self.syntax_here();
        }
        if let Some(literal) = self.typed_literal()? {
            return Ok(literal);
        }
        let parts = self.dotted_idents()?;
        if !self.at(Token::LParen) {
            return Ok(Expr::Column(ColumnRef {
                parts: limit_parts(parts, OBJECT_PARTS_MAX + 1)?,
            }));
        }
        let name = ObjectName { parts: limit_parts(parts, OBJECT_PARTS_MAX)? };
        Ok(Expr::Function(Box::new(self.call(name)?)))
    }

    fn field(&mut self) -> Result<Ident> {
        let pos = self.pos();
        match self.eat(Token::Star) {
            true => Ok(Ident { pos, ..Ident::synthetic(ALL_FIELDS) }),
            false => self.any_ident(),
        }
    }

    /// Parses `[index]` or `[from:to]`.
    pub(super) fn subscript(&mut self) -> Result<Box<Subscript>> {
        self.expect(Token::LBracket)?;
        let from = (!self.at(Token::Colon)).then(|| self.expr()).transpose()?;
        let subscript = match (from, self.eat(Token::Colon)) {
            (Some(index), false) => Subscript::Index(index),
            (from, _) if self.at(Token::RBracket) => Subscript::Slice(from, None),
            (from, _) => Subscript::Slice(from, Some(self.expr()?)),
        };
        self.expect(Token::RBracket)?;
        Ok(Box::new(subscript))
    }

    fn array(&mut self, pos: Pos) -> Result<Expr> {
        Ok(Expr::Array(self.exprs_between(Token::LBracket, Token::RBracket)?, pos))
    }

    fn row(&mut self, pos: Pos) -> Result<Expr> {
        Ok(Expr::Row(self.exprs_between(Token::LParen, Token::RParen)?, pos))
    }

    /// Parses a list that may be empty.
    pub(super) fn exprs_between(&mut self, open: Token, close: Token) -> Result<Vec<Expr>> {
        self.expect(open)?;
        let items = if self.at(close) { Vec::new() } else { self.comma_separated(Self::expr)? };
        self.expect(close)?;
        Ok(items)
    }

    fn cast(&mut self, pos: Pos) -> Result<Expr> {
        self.in_parens(|cursor| {
            let expr = Box::new(cursor.expr()?);
            cursor.expect_word("AS")?;
            Ok(Expr::Cast { expr, ty: cursor.type_name()?, pos })
        })
    }

    fn case(&mut self, pos: Pos) -> Result<Expr> {
        let operand = if self.at_word("WHEN") { None } else { Some(Box::new(self.expr()?)) };
        let mut branches = Vec::new();
        while let Some(when) = self.expr_after("WHEN")? {
            self.expect_word("THEN")?;
            branches.push(CaseBranch { when, then: self.expr()? });
        }
        if branches.is_empty() {
            return self.syntax_here();
        }
        let otherwise = self.expr_after("ELSE")?.map(Box::new);
        self.expect_word("END")?;
        Ok(Expr::Case { operand, branches, otherwise, pos })
    }
}
