//! Parsing of FROM items: tables, functions, subqueries, `[SHOW ...]` and joins.

use super::cursor::Cursor;
use super::show;
use crate::ast::{
    FunctionCall, Ident, Join, JoinConstraint, JoinKind, ObjectName, ShowSource, Statement,
    TableAlias, TableExpr, TableFunction, TableRef,
};
use crate::error::{ParseError, Result};
use crate::lexer::Token;

/// The words that start a join.
const JOIN_WORDS: [&str; 7] = ["JOIN", "INNER", "LEFT", "RIGHT", "FULL", "CROSS", "NATURAL"];

const JOIN_KINDS: [(&[&str], JoinKind); 5] = [
    (&["INNER"], JoinKind::Inner),
    (&["LEFT"], JoinKind::Left),
    (&["RIGHT"], JoinKind::Right),
    (&["FULL"], JoinKind::Full),
    (&["CROSS"], JoinKind::Cross),
];

impl Cursor<'_> {
    /// Parses the list after FROM or USING.
    pub(super) fn table_exprs(&mut self) -> Result<Vec<TableExpr>> {
        self.comma_separated(Self::table_expr)
    }

    /// Parses an item with the joins that follow it.
    pub(super) fn table_expr(&mut self) -> Result<TableExpr> {
        self.nested(|cursor| {
            let (mut left, mut chain) = (cursor.table_primary()?, 0);
            cursor.statement_clauses()?;
            while cursor.at_any_word(&JOIN_WORDS) {
                cursor.extend_chain(&mut chain)?;
                left = TableExpr::Join(Box::new(cursor.join(left)?));
                cursor.statement_clauses()?;
            }
            Ok(left)
        })
    }

    fn join(&mut self, left: TableExpr) -> Result<Join> {
        let is_natural = self.eat_word("NATURAL");
        if is_natural && self.at_word("CROSS") {
            return self.syntax_here();
        }
        let kind = self.eat_choice(&JOIN_KINDS).unwrap_or(JoinKind::Inner);
        if matches!(kind, JoinKind::Left | JoinKind::Right | JoinKind::Full) {
            self.eat_word("OUTER");
        }
        self.expect_word("JOIN")?;
        let pos = self.pos();
        if is_natural || kind == JoinKind::Cross {
            let constraint =
                if is_natural { JoinConstraint::Natural } else { JoinConstraint::None };
            let right = self.nested(Self::table_primary)?;
            return Ok(Join { left, right, kind, constraint, pos });
        }
        // Joins before this one's condition belong to its right side.
        let right = self.table_expr()?;
        let constraint = match self.expr_after("ON")? {
            Some(condition) => JoinConstraint::On(condition),
            None if self.eat_word("USING") => {
                let columns = self.paren_idents()?;
                if self.at_word("AS") && self.peek_nth_word(1).as_deref() != Some("OF") {
                    return Err(ParseError::unsupported("an alias after USING", self.pos()));
                }
                JoinConstraint::Using(columns)
            }
            None => return Err(ParseError::syntax("syntax error: JOIN needs ON or USING", pos)),
        };
        Ok(Join { left, right, kind, constraint, pos })
    }

    fn table_primary(&mut self) -> Result<TableExpr> {
        let lateral = self.eat_word("LATERAL");
        self.refuse(&["ROWS", "FROM"], "ROWS FROM")?;
        self.refuse(&["JSON_TABLE", "("], "JSON_TABLE")?;
        self.refuse(&["XMLTABLE", "("], "XMLTABLE")?;
        let pos = self.pos();
        let item = match self.peek_nth(0) {
            Token::LParen if lateral || self.at_nested_subquery() => {
                let (query, alias) = (self.subquery()?, self.table_alias()?);
                TableExpr::Subquery { query, alias, lateral, ordinality: false, pos }
            }
            Token::LParen => self.parenthesized_join()?,
            Token::LBracket if !lateral => self.show_source()?,
            _ => self.table_or_function(lateral)?,
        };
        self.refuse(&["TABLESAMPLE"], "TABLESAMPLE")?;
        Ok(item)
    }

    fn parenthesized_join(&mut self) -> Result<TableExpr> {
        let join = self.in_parens(|cursor| match cursor.table_expr()? {
            join @ TableExpr::Join(_) => Ok(join),
            _ => cursor.syntax_here(),
        })?;
        match self.alias_name()? {
            Some(it) => Err(ParseError::unsupported("an alias on a parenthesised join", it.pos)),
            None => Ok(join),
        }
    }

    fn show_source(&mut self) -> Result<TableExpr> {
        let pos = self.pos();
        self.expect(Token::LBracket)?;
        let statement = self.at_word("SHOW").then(|| self.until_bracket(show::show)).transpose()?;
        let Some(Statement::Show(show)) = statement else {
            return Err(ParseError::unsupported("statements as data sources", pos));
        };
        self.expect(Token::RBracket)?;
        let (ordinality, alias) = (self.with_ordinality(), self.table_alias()?);
        Ok(TableExpr::Show(Box::new(ShowSource { show, alias, ordinality, pos })))
    }

    fn table_or_function(&mut self, lateral: bool) -> Result<TableExpr> {
        let word = self.peek_word().filter(|_| self.peek_nth(1) == Token::LParen);
        if let Some(call) = self.special_call(&word.unwrap_or_default())? {
            return self.table_function(call, lateral);
        }
        let (only, name) = (self.at_word("ONLY"), self.table_name()?);
        if lateral || self.at(Token::LParen) {
            let call = self.plain_call(name)?;
            return self.table_function(call, lateral);
        }
        self.eat_descendants(only);
        let (index_hint, ordinality) = (self.index_hint()?, self.with_ordinality());
        let alias = self.table_alias()?;
        Ok(TableExpr::Table(TableRef { name, only, alias, index_hint, ordinality }))
    }

    /// Parses the table of an UPDATE, DELETE or MERGE.
    pub(super) fn target_table(&mut self) -> Result<TableRef> {
        let only = self.at_word("ONLY");
        let name = self.table_name()?;
        self.eat_descendants(only);
        let index_hint = self.index_hint()?;
        let alias = if self.at_word("SET") { None } else { self.table_alias()? };
        Ok(TableRef { name, only, alias, index_hint, ordinality: false })
    }

    /// Consumes the optional `*` after the name of a table, which spells out the absence of ONLY.
    pub(super) fn eat_descendants(&mut self, only: bool) {
        if !only {
            self.eat(Token::Star);
        }
    }

    /// Parses `[ONLY] name`.
    fn table_name(&mut self) -> Result<ObjectName> {
        match self.eat_word("ONLY") && self.at(Token::LParen) {
            true => self.in_parens(Self::object_name),
            false => self.object_name(),
        }
    }

    /// Parses an optional `@index` or `@{FORCE_INDEX=index}`.
    fn index_hint(&mut self) -> Result<Option<Ident>> {
        let pos = self.pos();
        if !self.eat(Token::AtSign) {
            return Ok(None);
        }
        if !self.eat(Token::LBrace) {
            return Ok(Some(Ident { pos, ..self.any_ident()? }));
        }
        let is_forced = self.eat_words(&["FORCE_INDEX", "="]) && self.at(Token::Word);
        match is_forced.then(|| self.any_ident()).transpose()? {
            Some(index) if self.eat(Token::RBrace) => Ok(Some(Ident { pos, ..index })),
            _ => Err(ParseError::unsupported("this index hint", pos)),
        }
    }

    fn with_ordinality(&mut self) -> bool {
        self.eat_words(&["WITH", "ORDINALITY"])
    }

    fn table_function(&mut self, call: FunctionCall, lateral: bool) -> Result<TableExpr> {
        let ordinality = self.with_ordinality();
        let name = match self.at_words(&["AS", "("]) {
            true => self.eat_word("AS").then(|| call.name.last().clone()),
            false => self.alias_name()?,
        };
        let mut alias = name.map(|name| TableAlias { name, columns: Vec::new() });
        let mut column_types = Vec::new();
        if let Some(alias) = alias.as_mut().filter(|_| self.at(Token::LParen)) {
            alias.columns = self.parenthesized(|cursor| {
                let column = cursor.any_ident()?;
                if cursor.at(Token::Word) {
                    column_types.push((column.clone(), cursor.type_name()?));
                    if cursor.at_word("COLLATE") {
                        let feature = "COLLATE in a column definition list";
                        return Err(ParseError::unsupported(feature, cursor.pos()));
                    }
                }
                Ok(column)
            })?;
        }
        let function = TableFunction { call, alias, column_types, lateral, ordinality };
        Ok(TableExpr::Function(Box::new(function)))
    }

    fn table_alias(&mut self) -> Result<Option<TableAlias>> {
        let Some(name) = self.alias_name()? else { return Ok(None) };
        Ok(Some(TableAlias { name, columns: self.alias_columns()? }))
    }

    fn alias_name(&mut self) -> Result<Option<Ident>> {
        let has_alias = self.eat_clause("AS")?
            || self.at_name()
                && !self.at_any_word(&JOIN_WORDS)
                && !self.at_any_word(&["OUTER", "TABLESAMPLE"]);
        has_alias.then(|| self.ident()).transpose()
    }

    /// Parses the optional column names of an alias.
    fn alias_columns(&mut self) -> Result<Vec<Ident>> {
        if self.at(Token::LParen) { self.parenthesized(Self::any_ident) } else { Ok(Vec::new()) }
    }
}
