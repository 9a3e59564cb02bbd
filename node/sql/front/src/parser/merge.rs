//! Parsing of MERGE.

use super::cursor::Cursor;
use super::dml::OVERRIDINGS;
use crate::ast::{Merge, MergeAction, MergeClause, MergeInsert, With};
use crate::error::{ParseError, Result};
use crate::lexer::Token;

impl Cursor<'_> {
    pub(super) fn merge(&mut self, with: Option<With>) -> Result<Box<Merge>> {
        if with.as_ref().is_some_and(|it| it.recursive) {
            let message = "WITH RECURSIVE is not supported for MERGE statement";
            return Err(ParseError::syntax(message, self.pos()));
        }
        self.expect_word("MERGE")?;
        self.expect_word("INTO")?;
        let table = self.target_table()?;
        if let Some(column) = table.alias.as_ref().and_then(|it| it.columns.first()) {
            let message = "syntax error: the target of MERGE takes no column aliases";
            return Err(ParseError::syntax(message, column.pos));
        }
        self.expect_word("USING")?;
        let source = self.table_expr()?;
        self.expect_word("ON")?;
        let condition = self.expr()?;
        let (mut clauses, mut unconditional) = (Vec::new(), Vec::new());
        while clauses.is_empty() || self.at_word("WHEN") {
            let (pos, clause) = (self.pos(), self.merge_clause()?);
            if unconditional.contains(&clause.is_matched) {
                let message = "unreachable WHEN clause specified after unconditional WHEN clause";
                return Err(ParseError::syntax(message, pos));
            }
            unconditional.extend(clause.condition.is_none().then_some(clause.is_matched));
            clauses.push(clause);
        }
        Ok(Box::new(Merge { table, source, condition, clauses, with }))
    }

    fn merge_clause(&mut self) -> Result<MergeClause> {
        self.expect_word("WHEN")?;
        let is_matched = !self.eat_word("NOT");
        self.expect_word("MATCHED")?;
        let condition = self.expr_after("AND")?;
        self.expect_word("THEN")?;
        let action = if self.eat_words(&["DO", "NOTHING"]) {
            MergeAction::Nothing
        } else if !is_matched {
            MergeAction::Insert(self.merge_insert()?)
        } else if self.eat_word("DELETE") {
            MergeAction::Delete
        } else {
            self.expect_word("UPDATE")?;
            MergeAction::Update(self.assignments()?)
        };
        Ok(MergeClause { is_matched, condition, action })
    }

    fn merge_insert(&mut self) -> Result<MergeInsert> {
        self.expect_word("INSERT")?;
        if self.eat_words(&["DEFAULT", "VALUES"]) {
            return Ok(MergeInsert { columns: Vec::new(), overriding: None, values: Vec::new() });
        }
        let columns = match self.at(Token::LParen) {
            true => self.parenthesized(Self::target_column)?,
            false => Vec::new(),
        };
        let overriding = self.eat_choice(&OVERRIDINGS);
        self.expect_word("VALUES")?;
        Ok(MergeInsert { columns, overriding, values: self.paren_exprs()? })
    }
}
