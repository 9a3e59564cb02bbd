//! Parsing of queries: WITH, set operations, and the clauses that follow them.

use super::cursor::Cursor;
use super::table_source;
use crate::MAX_DEPTH;
use crate::ast::{
    Cte, DataStatement, Expr, Ident, Literal, LockStrength, LockWait, Locking, OrderBy, Query,
    QueryBody, SetOp, TableAlias, Values, With,
};
use crate::error::{ParseError, Result};
use crate::lexer::Token;

const AS_OF: [&str; 4] = ["AS", "OF", "SYSTEM", "TIME"];

/// The words that can continue a query after a parenthesized first operand.
const CONTINUATIONS: [&str; 8] =
    ["UNION", "INTERSECT", "EXCEPT", "ORDER", "LIMIT", "OFFSET", "FETCH", "FOR"];

const LOCK_STRENGTHS: [(&[&str], LockStrength); 4] = [
    (&["UPDATE"], LockStrength::Update),
    (&["NO", "KEY", "UPDATE"], LockStrength::NoKeyUpdate),
    (&["SHARE"], LockStrength::Share),
    (&["KEY", "SHARE"], LockStrength::KeyShare),
];

/// Moves the clauses that follow a query in parentheses into it. PostgreSQL reads them as its own.
fn merge_clauses(outer: &mut Query) -> Result<()> {
    let QueryBody::Query(inner) = &mut outer.body else { return Ok(()) };
    let doubled = [
        ("ORDER BY", !outer.order_by.is_empty() && !inner.order_by.is_empty()),
        ("LIMIT", outer.limit.is_some() && inner.limit.is_some()),
        ("OFFSET", outer.offset.is_some() && inner.offset.is_some()),
    ];
    if let Some((clause, _)) = doubled.into_iter().find(|(_, is_doubled)| *is_doubled) {
        return Err(ParseError::syntax(
            format!("multiple {clause} clauses not allowed"),
            outer.pos,
        ));
    }
    inner.order_by.append(&mut outer.order_by);
    inner.locking.append(&mut outer.locking);
    inner.limit = inner.limit.take().or(outer.limit.take());
    inner.offset = inner.offset.take().or(outer.offset.take());
    merge_clauses(inner)
}

impl Cursor<'_> {
    /// Parses a whole query, INSERT, UPSERT, UPDATE, DELETE or MERGE.
    pub(super) fn data_statement(&mut self) -> Result<DataStatement> {
        let mut statement = self.query_or_write()?;
        self.statement_clauses()?;
        match (&mut statement, self.as_of.take()) {
            (DataStatement::Query(query), as_of) => query.as_of = as_of,
            (_, None) => {}
            (_, Some(time)) => {
                let feature = "AS OF SYSTEM TIME in a statement that writes";
                return Err(ParseError::unsupported(feature, time.pos()));
            }
        }
        Ok(statement)
    }

    /// Parses the whole query of a statement such as CREATE VIEW.
    pub(super) fn top_query(&mut self) -> Result<Box<Query>> {
        let mut query = self.nested(|cursor| {
            let with = cursor.with()?;
            cursor.query_after(with)
        })?;
        query.as_of = self.as_of.take();
        Ok(query)
    }

    fn query_or_write(&mut self) -> Result<DataStatement> {
        self.nested(|cursor| {
            let with = cursor.with()?;
            Ok(match cursor.peek_word().as_deref() {
                Some("INSERT" | "UPSERT") => DataStatement::Insert(cursor.insert(with)?),
                Some("UPDATE") => DataStatement::Update(cursor.update(with)?),
                Some("DELETE") => DataStatement::Delete(cursor.delete(with)?),
                Some("MERGE") => DataStatement::Merge(cursor.merge(with)?),
                _ => DataStatement::Query(cursor.query_after(with)?),
            })
        })
    }

    /// Parses a statement within another.
    fn inner_statement(&mut self) -> Result<DataStatement> {
        let outer = self.into.take();
        let statement = self.query_or_write()?;
        self.refuse_into()?;
        self.into = outer;
        Ok(statement)
    }

    /// Parses a query within another statement.
    pub(super) fn inner_query(&mut self) -> Result<Box<Query>> {
        let pos = self.pos();
        match self.inner_statement()? {
            DataStatement::Query(query) => Ok(query),
            DataStatement::Merge(_) => Err(ParseError::syntax("MERGE is not allowed here", pos)),
            _ => Err(ParseError::unsupported("INSERT, UPDATE or DELETE inside a query", pos)),
        }
    }

    /// Parses `(query)`.
    pub(super) fn subquery(&mut self) -> Result<Box<Query>> {
        self.in_parens(Self::inner_query)
    }

    /// Fails if a SELECT INTO was parsed that no statement has taken.
    pub(super) fn refuse_into(&self) -> Result<()> {
        let Some(table) = &self.into else { return Ok(()) };
        Err(ParseError::syntax("SELECT ... INTO is not allowed here", table.name.pos()))
    }

    /// Parses AS OF SYSTEM TIME and INTO. They concern the whole statement, and are accepted
    /// between any of its clauses.
    pub(super) fn statement_clauses(&mut self) -> Result<()> {
        while self.at(Token::Word) {
            let pos = self.pos();
            if self.eat_words(&AS_OF) {
                let time = self.expr()?;
                if self.as_of.replace(time).is_some() {
                    return Err(ParseError::unsupported("more than one AS OF SYSTEM TIME", pos));
                }
            } else if self.into.is_none() && self.eat_word("INTO") {
                self.into = Some(table_source::into_table(self)?);
            } else {
                break;
            }
        }
        Ok(())
    }

    /// Consumes the first keyword of a clause if it is next.
    pub(super) fn eat_clause(&mut self, word: &str) -> Result<bool> {
        self.statement_clauses()?;
        Ok(self.eat_word(word))
    }

    /// Returns the number of `(` before the first keyword of a query, if they lead to one.
    fn parens_before_query(&self) -> Option<usize> {
        let open = (0..=MAX_DEPTH).find(|at| self.peek_nth(*at) != Token::LParen)?;
        let first = self.lexeme(open);
        let starts = first.is_any(&["SELECT", "WITH", "TABLE"])
            || first.is("VALUES") && self.peek_nth(open + 1) == Token::LParen;
        starts.then_some(open)
    }

    /// Whether the start of a query is next, after any number of `(`.
    pub(super) fn subquery_follows(&self) -> bool {
        self.parens_before_query().is_some()
    }

    /// Whether the next parentheses hold just a query, unlike those of `((SELECT 1) + 1)`.
    pub(super) fn at_nested_subquery(&self) -> bool {
        let mut ends = (1..).map(|at| self.after_parens(at));
        self.at(Token::LParen)
            && self.parens_before_query().is_some_and(|open| {
                let mut inner = ends.by_ref().take(open - 1);
                inner.all(|it| it.token == Token::RParen || it.is_any(&CONTINUATIONS))
            })
    }

    /// Like [`Self::at_nested_subquery`], but `((query))` counts as a parenthesized expression.
    pub(super) fn at_subquery(&self) -> bool {
        self.at_nested_subquery()
            && (self.peek_nth(1) != Token::LParen || self.after_parens(1).token != Token::RParen)
    }

    fn with(&mut self) -> Result<Option<With>> {
        let pos = self.pos();
        if !self.eat_word("WITH") {
            return Ok(None);
        }
        let recursive = self.is_name_at(1) && self.eat_word("RECURSIVE");
        Ok(Some(With { recursive, ctes: self.comma_separated(Self::cte)?, pos }))
    }

    fn cte(&mut self) -> Result<Cte> {
        let name = self.ident()?;
        let columns =
            if self.at(Token::LParen) { self.parenthesized(Self::cte_column)? } else { Vec::new() };
        let alias = TableAlias { name, columns };
        self.expect_word("AS")?;
        let materialized =
            self.eat_choice(&[(&["MATERIALIZED"], true), (&["NOT", "MATERIALIZED"], false)]);
        let statement = self.in_parens(Self::inner_statement)?;
        self.refuse(&["SEARCH"], "SEARCH in a recursive query")?;
        self.refuse(&["CYCLE"], "CYCLE in a recursive query")?;
        Ok(Cte { alias, materialized, statement })
    }

    /// Parses a column of a CTE. Releases accept a type after it, which has no effect.
    fn cte_column(&mut self) -> Result<Ident> {
        let name = self.any_ident()?;
        if self.at(Token::Word) {
            self.type_name()?;
        }
        Ok(name)
    }

    fn query_after(&mut self, with: Option<With>) -> Result<Box<Query>> {
        let pos = with.as_ref().map_or(self.pos(), |with| with.pos);
        let body = self.set_operations(false)?;
        let order_by = self.order_by()?;
        let (mut limit, mut offset, mut locking) = (None, None, Vec::new());
        loop {
            self.statement_clauses()?;
            if limit.is_none() && self.eat_word("LIMIT") {
                limit = self.limit()?;
            } else if limit.is_none() && self.eat_word("FETCH") {
                limit = Some(self.fetch_first()?);
            } else if offset.is_none() && self.eat_word("OFFSET") {
                offset = Some(self.expr()?);
                self.eat_any_word(&["ROW", "ROWS"]);
            } else if self.at_word("FOR") {
                locking.extend(self.locking()?);
            } else {
                let as_of = None;
                let mut query = Query { with, body, order_by, limit, offset, locking, as_of, pos };
                if self.is_postgres() {
                    merge_clauses(&mut query)?;
                }
                return Ok(Box::new(query));
            }
        }
    }

    /// Parses a chain of set operations. INTERSECT binds more tightly than the others.
    fn set_operations(&mut self, only_intersect: bool) -> Result<QueryBody> {
        let (mut left, mut chain) = (self.set_operand()?, 0);
        loop {
            self.statement_clauses()?;
            let op = match self.peek_word().as_deref() {
                Some("INTERSECT") => SetOp::Intersect,
                Some("UNION") if !only_intersect => SetOp::Union,
                Some("EXCEPT") if !only_intersect => SetOp::Except,
                _ => return Ok(left),
            };
            self.extend_chain(&mut chain)?;
            self.next();
            let all = !self.eat_word("DISTINCT") && self.eat_word("ALL");
            let pos = self.pos();
            let right = self.nested(|cursor| match op {
                SetOp::Intersect => cursor.set_operand(),
                SetOp::Union | SetOp::Except => cursor.set_operations(true),
            })?;
            left = QueryBody::SetOp { op, all, left: Box::new(left), right: Box::new(right), pos };
        }
    }

    fn set_operand(&mut self) -> Result<QueryBody> {
        if self.at(Token::LParen) {
            return self.subquery().map(QueryBody::Query);
        }
        if self.eat_word("VALUES") {
            return Ok(QueryBody::Values(Values {
                rows: self.comma_separated(Self::paren_exprs)?,
            }));
        }
        self.nested(Self::select).map(QueryBody::Select)
    }

    /// Parses an optional ORDER BY.
    pub(super) fn order_by(&mut self) -> Result<Vec<OrderBy>> {
        if !self.eat_word("ORDER") {
            return Ok(Vec::new());
        }
        self.expect_word("BY")?;
        self.comma_separated(|cursor| {
            let expr = cursor.expr()?;
            cursor.refuse(&["USING"], "ORDER BY USING")?;
            let descending = !cursor.eat_word("ASC") && cursor.eat_word("DESC");
            let nulls_first =
                cursor.eat_choice(&[(&["NULLS", "FIRST"], true), (&["NULLS", "LAST"], false)]);
            Ok(OrderBy { expr, descending, nulls_first })
        })
    }

    /// Parses the count after LIMIT, which is `None` for ALL.
    pub(super) fn limit(&mut self) -> Result<Option<Expr>> {
        if self.eat_word("ALL") { Ok(None) } else { self.expr().map(Some) }
    }

    /// Parses `FIRST [count] ROWS ONLY`.
    fn fetch_first(&mut self) -> Result<Expr> {
        self.eat_any_word(&["FIRST", "NEXT"]);
        let count = match self.at_any_word(&["ROW", "ROWS"]) {
            true => Expr::Literal(Literal::Number("1".to_owned()), self.pos()),
            false => self.expr()?,
        };
        self.eat_any_word(&["ROW", "ROWS"]);
        self.refuse(&["WITH", "TIES"], "FETCH FIRST WITH TIES")?;
        self.eat_word("ONLY");
        Ok(count)
    }

    /// Parses a locking clause. FOR READ ONLY is none.
    fn locking(&mut self) -> Result<Option<Locking>> {
        let pos = self.pos();
        self.expect_word("FOR")?;
        if self.eat_words(&["READ", "ONLY"]) {
            return Ok(None);
        }
        let Some(strength) = self.eat_choice(&LOCK_STRENGTHS) else { return self.syntax_here() };
        let of = if self.eat_word("OF") { self.object_names()? } else { Vec::new() };
        let waits: [(&[&str], _); 2] =
            [(&["NOWAIT"], LockWait::NoWait), (&["SKIP", "LOCKED"], LockWait::SkipLocked)];
        let wait = self.eat_choice(&waits).unwrap_or(LockWait::Block);
        Ok(Some(Locking { strength, of, wait, pos }))
    }
}
