//! Parsing of INSERT, UPSERT, UPDATE and DELETE.

use super::cursor::Cursor;
use super::index;
use crate::ast::{
    Assignment, AssignmentTarget, ConflictTarget, Delete, Expr, Ident, Insert, InsertSource,
    OnConflict, OrderBy, Overriding, Pos, SelectItem, Update, With,
};
use crate::error::Result;
use crate::lexer::Token;

pub(super) const OVERRIDINGS: [(&[&str], Overriding); 2] = [
    (&["OVERRIDING", "SYSTEM", "VALUE"], Overriding::SystemValue),
    (&["OVERRIDING", "USER", "VALUE"], Overriding::UserValue),
];

/// The clauses that end an UPDATE or DELETE.
struct TrailingClauses {
    filter: Option<Expr>,
    order_by: Vec<OrderBy>,
    limit: Option<Expr>,
    returning: Vec<SelectItem>,
}

impl Cursor<'_> {
    /// Parses an INSERT or UPSERT.
    pub(super) fn insert(&mut self, with: Option<With>) -> Result<Box<Insert>> {
        let upsert = self.next().eq_ignore_ascii_case("UPSERT");
        self.expect_word("INTO")?;
        let table = self.object_name()?;
        let has_alias =
            self.eat_word("AS") || self.at_name() && !self.at_any_word(&["VALUES", "OVERRIDING"]);
        let alias = has_alias.then(|| self.ident()).transpose()?;
        let columns = match self.at(Token::LParen) && !self.subquery_follows() {
            true => self.parenthesized(Self::target_column)?,
            false => Vec::new(),
        };
        let overriding = self.eat_choice(&OVERRIDINGS);
        let is_bare = columns.is_empty() && overriding.is_none();
        let source = match is_bare && self.eat_words(&["DEFAULT", "VALUES"]) {
            true => InsertSource::DefaultValues,
            false => InsertSource::Query(self.inner_query()?),
        };
        let has_conflict_clause = !upsert && self.eat_word("ON");
        let on_conflict = has_conflict_clause.then(|| self.on_conflict(table.pos())).transpose()?;
        Ok(Box::new(Insert {
            table,
            alias,
            columns,
            source,
            upsert,
            fills_new_table: false,
            overriding,
            on_conflict,
            returning: self.returning()?.unwrap_or_default(),
            with,
        }))
    }

    fn on_conflict(&mut self, pos: Pos) -> Result<OnConflict> {
        self.expect_word("CONFLICT")?;
        let target = self.conflict_target()?;
        self.expect_word("DO")?;
        if self.eat_word("NOTHING") {
            return Ok(OnConflict { target, update: None, filter: None, pos });
        }
        self.expect_word("UPDATE")?;
        Ok(OnConflict { target, update: Some(self.assignments()?), filter: self.filter()?, pos })
    }

    fn conflict_target(&mut self) -> Result<Option<ConflictTarget>> {
        if self.eat_words(&["ON", "CONSTRAINT"]) {
            return Ok(Some(ConflictTarget::Constraint(self.any_object_name()?)));
        }
        if !self.at(Token::LParen) {
            return Ok(None);
        }
        let columns = self.parenthesized(|cursor| {
            let expr = index::key_expr(cursor)?;
            // Operator classes agree on equality, so they do not tell unique indexes apart.
            index::operator_class(cursor)?;
            Ok(expr)
        })?;
        Ok(Some(ConflictTarget::Index { columns, predicate: self.filter()?.map(Box::new) }))
    }

    pub(super) fn update(&mut self, with: Option<With>) -> Result<Box<Update>> {
        self.expect_word("UPDATE")?;
        let (table, assignments) = (self.target_table()?, self.assignments()?);
        let from = if self.eat_clause("FROM")? { self.table_exprs()? } else { Vec::new() };
        let TrailingClauses { filter, order_by, limit, returning } = self.trailing_clauses()?;
        Ok(Box::new(Update { table, assignments, from, filter, order_by, limit, returning, with }))
    }

    pub(super) fn delete(&mut self, with: Option<With>) -> Result<Box<Delete>> {
        self.expect_word("DELETE")?;
        self.expect_word("FROM")?;
        let (table, truncates) = (self.target_table()?, false);
        let using = if self.eat_clause("USING")? { self.table_exprs()? } else { Vec::new() };
        let TrailingClauses { filter, order_by, limit, returning } = self.trailing_clauses()?;
        Ok(Box::new(Delete { truncates, table, using, filter, order_by, limit, returning, with }))
    }

    /// RETURNING is accepted both before ORDER BY and after LIMIT.
    fn trailing_clauses(&mut self) -> Result<TrailingClauses> {
        let (filter, early, order_by) = (self.filter()?, self.returning()?, self.order_by()?);
        let limit = if self.eat_word("LIMIT") { self.limit()? } else { None };
        let returning = if early.is_some() { early } else { self.returning()? };
        Ok(TrailingClauses { filter, order_by, limit, returning: returning.unwrap_or_default() })
    }

    /// Parses `SET target = value, ...`.
    pub(super) fn assignments(&mut self) -> Result<Vec<Assignment>> {
        self.expect_word("SET")?;
        self.comma_separated(|cursor| {
            let target = match cursor.at(Token::LParen) {
                true => AssignmentTarget::Columns(cursor.parenthesized(Self::target_column)?),
                false if cursor.peek_nth(1) == Token::LBracket => {
                    let (column, mut subscripts) = (cursor.ident()?, Vec::new());
                    while cursor.at(Token::LBracket) {
                        subscripts.push(*cursor.subscript()?);
                    }
                    cursor.refuse(&["."], "an assignment to a field of an element")?;
                    AssignmentTarget::Elements(column, subscripts)
                }
                false if cursor.peek_nth(1) == Token::Period => {
                    let (column, mut path) = (cursor.ident()?, Vec::new());
                    while cursor.eat(Token::Period) {
                        path.push(cursor.any_ident()?);
                    }
                    cursor.refuse(&["["], "an assignment to an element of a field")?;
                    AssignmentTarget::Field(column, path)
                }
                false => AssignmentTarget::Column(cursor.ident()?),
            };
            cursor.expect(Token::Eq)?;
            Ok(Assignment { target, value: cursor.expr()? })
        })
    }

    pub(super) fn target_column(&mut self) -> Result<Ident> {
        let column = self.ident()?;
        self.refuse(&["["], "an element of an array in a list of columns")?;
        self.refuse(&["."], "a field in a list of columns")?;
        Ok(column)
    }

    /// Parses an optional RETURNING. The list of `RETURNING NOTHING` is empty, except in
    /// PostgreSQL's grammar, where that word names a column.
    fn returning(&mut self) -> Result<Option<Vec<SelectItem>>> {
        if !self.eat_word("RETURNING") {
            return Ok(None);
        }
        let is_last = matches!(self.peek_nth(1), Token::End | Token::RParen)
            || self.lexeme(1).is_any(&["ORDER", "LIMIT"]);
        let is_empty = is_last && !self.is_postgres() && self.eat_word("NOTHING");
        Ok(Some(if is_empty { Vec::new() } else { self.select_items()? }))
    }
}
