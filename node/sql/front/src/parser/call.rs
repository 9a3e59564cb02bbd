//! Parsing of function calls, including special forms such as `EXTRACT` and `TRIM`.

use super::cursor::Cursor;
use super::expr::Precedence;
use crate::ast::{Expr, FunctionArgs, FunctionCall, Ident, Literal, ObjectName, Pos, WindowClause};
use crate::error::{ParseError, Result};
use crate::lexer::Token;

impl Cursor<'_> {
    /// Parses the arguments of a call, and the clauses of an aggregate or a window function.
    pub(super) fn call(&mut self, name: ObjectName) -> Result<FunctionCall> {
        self.expect(Token::LParen)?;
        let distinct = !self.eat_word("ALL") && self.eat_word("DISTINCT");
        let mut call = FunctionCall { distinct, ..self.arguments(name)? };
        call.order_by = self.order_by()?;
        self.refuse_null_treatment()?;
        self.expect(Token::RParen)?;
        if self.eat_words(&["WITHIN", "GROUP"]) {
            call.within_group = self.in_parens(|cursor| match cursor.at_word("ORDER") {
                true => cursor.order_by(),
                false => cursor.syntax_here(),
            })?;
        }
        if self.eat_words(&["FILTER", "("]) {
            self.expect_word("WHERE")?;
            call.filter = Some(self.expr()?);
            self.expect(Token::RParen)?;
        }
        self.refuse_null_treatment()?;
        if self.eat_word("OVER") {
            call.over = Some(match self.at(Token::LParen) {
                true => WindowClause::Spec(self.window_spec()?),
                false => WindowClause::Named(self.any_ident()?),
            });
        }
        Ok(call)
    }

    fn refuse_null_treatment(&self) -> Result<()> {
        let refuse = |word| self.refuse(&[word, "NULLS"], "IGNORE NULLS and RESPECT NULLS");
        refuse("IGNORE").and(refuse("RESPECT"))
    }

    /// Parses a call that has no clauses.
    pub(super) fn plain_call(&mut self, name: ObjectName) -> Result<FunctionCall> {
        self.in_parens(|cursor| cursor.arguments(name))
    }

    fn arguments(&mut self, name: ObjectName) -> Result<FunctionCall> {
        if self.eat_wildcard() {
            return Ok(FunctionCall::new(name, FunctionArgs::Star));
        }
        let mut call = FunctionCall::new(name, FunctionArgs::List(Vec::new()));
        if !self.at(Token::RParen) {
            call.args =
                FunctionArgs::List(self.comma_separated(|cursor| cursor.argument(&mut call))?);
        }
        Ok(call)
    }

    /// Parses `[VARIADIC] [name =>] value`, and notes the prefixes in `call`.
    fn argument(&mut self, call: &mut FunctionCall) -> Result<Expr> {
        if call.is_variadic {
            return self.syntax_here();
        }
        call.is_variadic = self.eat_word("VARIADIC");
        let (pos, arrow) = (self.pos(), self.lexeme(1));
        if arrow.is("=>") || arrow.is(":") && self.lexeme(2).is("=") {
            let name = self.any_ident()?;
            self.eat(Token::Colon);
            self.next();
            if call.names.iter().any(|it| it.value == name.value) {
                return Err(ParseError::syntax(
                    format!("argument name \"{}\" used more than once", name.value),
                    pos,
                ));
            }
            call.names.push(name);
        } else if !call.names.is_empty() {
            return Err(ParseError::syntax(
                "positional argument cannot follow named argument",
                pos,
            ));
        }
        self.expr()
    }

    /// Parses the keyword of a Unicode normal form, as a string.
    pub(super) fn normal_form(&mut self) -> Option<Expr> {
        let (pos, is_form) = (self.pos(), self.at_any_word(&["NFC", "NFD", "NFKC", "NFKD"]));
        is_form.then(|| Expr::Literal(Literal::String(self.next().to_ascii_uppercase()), pos))
    }

    fn normalize_arguments(&mut self) -> Result<Vec<Expr>> {
        let mut args = vec![self.expr()?];
        if self.eat(Token::Comma) {
            args.push(self.normal_form().map_or_else(|| self.expr(), Ok)?);
        }
        Ok(args)
    }

    /// Parses a call with a syntax of its own, if the keyword `word`, which is next, starts one.
    pub(super) fn special_call(&mut self, word: &str) -> Result<Option<FunctionCall>> {
        let arguments: fn(&mut Self) -> Result<Vec<Expr>> = match word {
            "CURRENT_CATALOG" | "CURRENT_DATE" | "CURRENT_ROLE" | "CURRENT_TIME"
            | "CURRENT_TIMESTAMP" | "CURRENT_USER" | "LOCALTIME" | "LOCALTIMESTAMP"
            | "SESSION_USER" | "USER" => return self.value_function().map(Some),
            _ if self.peek_nth(1) != Token::LParen => return Ok(None),
            "TRIM" => return self.trim().map(Some),
            "EXTRACT" => Self::extract_arguments,
            "NORMALIZE" => Self::normalize_arguments,
            "OVERLAY" => Self::overlay_arguments,
            "POSITION" => Self::position_arguments,
            "SUBSTRING" | "SUBSTR" => Self::substring_arguments,
            _ => return Ok(None),
        };
        let name = ObjectName::unqualified(self.any_ident()?);
        Ok(Some(FunctionCall::new(name, FunctionArgs::List(self.in_parens(arguments)?))))
    }

    /// Parses a function that needs no parentheses.
    fn value_function(&mut self) -> Result<FunctionCall> {
        let name = ObjectName::unqualified(self.any_ident()?);
        if self.at(Token::LParen) {
            return self.plain_call(name);
        }
        Ok(FunctionCall { bare: true, ..FunctionCall::new(name, FunctionArgs::List(Vec::new())) })
    }

    /// Appends `, expr, ...`. Every special form also takes a plain list.
    fn further_arguments(&mut self, mut args: Vec<Expr>) -> Result<Vec<Expr>> {
        while self.eat(Token::Comma) {
            args.push(self.expr()?);
        }
        Ok(args)
    }

    fn extract_arguments(&mut self) -> Result<Vec<Expr>> {
        if !self.lexeme(1).is("FROM") {
            return self.comma_separated(Self::expr);
        }
        let pos = self.pos();
        let field = if self.at(Token::String) { self.string()? } else { self.word_text()? };
        self.expect_word("FROM")?;
        Ok(vec![Expr::Literal(Literal::String(field.to_lowercase()), pos), self.expr()?])
    }

    fn overlay_arguments(&mut self) -> Result<Vec<Expr>> {
        let mut args = vec![self.expr()?];
        let Some(new) = self.expr_after("PLACING")? else { return self.further_arguments(args) };
        self.expect_word("FROM")?;
        args.extend([new, self.expr()?]);
        args.extend(self.expr_after("FOR")?);
        Ok(args)
    }

    fn position_arguments(&mut self) -> Result<Vec<Expr>> {
        let first = self.operand(Precedence::Predicate)?;
        match self.expr_after("IN")? {
            Some(text) => Ok(vec![text, first]),
            None => self.further_arguments(vec![first]),
        }
    }

    fn substring_arguments(&mut self) -> Result<Vec<Expr>> {
        let (pos, text) = (self.pos(), self.expr()?);
        if let Some(pattern) = self.expr_after("SIMILAR")? {
            self.expect_word("ESCAPE")?;
            return Ok(vec![text, pattern, self.expr()?]);
        }
        if let Some(length) = self.expr_after("FOR")? {
            let first = Expr::Literal(Literal::Number("1".to_owned()), pos);
            return Ok(vec![text, self.expr_after("FROM")?.unwrap_or(first), length]);
        }
        let mut args = vec![text];
        args.extend(self.expr_after("FROM")?);
        let mut args = self.further_arguments(args)?;
        args.extend(self.expr_after("FOR")?);
        Ok(args)
    }

    /// Parses `TRIM([side] [characters] [FROM] text, ...)`.
    fn trim(&mut self) -> Result<FunctionCall> {
        let pos = self.any_ident()?.pos;
        self.in_parens(|cursor| {
            let sides: [(&[&str], _); 3] =
                [(&["BOTH"], "btrim"), (&["LEADING"], "ltrim"), (&["TRAILING"], "rtrim")];
            let name = Ident::synthetic(cursor.eat_choice(&sides).unwrap_or("btrim"));
            let has_from = cursor.eat_word("FROM");
            let first = cursor.expr()?;
            let args = match !has_from && cursor.eat_word("FROM") {
                true => vec![cursor.expr()?, first],
                false => cursor.further_arguments(vec![first])?,
            };
            Ok(FunctionCall::new(
                ObjectName::unqualified(Ident { pos, ..name }),
                FunctionArgs::List(args),
            ))
        })
    }
}

/// Returns the call that a special syntax stands for.
pub(super) fn synthetic_call(name: &str, args: Vec<Expr>, pos: Pos) -> Expr {
    let name = ObjectName::unqualified(Ident { pos, ..Ident::synthetic(name) });
    Expr::Function(Box::new(FunctionCall::new(name, FunctionArgs::List(args))))
}
