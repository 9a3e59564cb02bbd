//! Parsing of CREATE, REFRESH and ALTER MATERIALIZED VIEW.

use super::cursor::Cursor;
use super::role::role_spec;
use super::view::{rename, statement};
use crate::ast::{
    AccessStatement, CreateView, GrantTarget, MovedKind, RefreshView, SetSchema, Statement,
    ViewOptions, ViewStatement,
};
use crate::error::{ParseError, Result};
use crate::lexer::Token;

/// Parses `[WITH [NO] DATA]`, and returns false for NO.
fn with_data(cursor: &mut Cursor<'_>) -> bool {
    cursor.eat_words(&["WITH", "DATA"]) || !cursor.eat_words(&["WITH", "NO", "DATA"])
}

/// Parses the rest of a statement after `CREATE MATERIALIZED VIEW`.
pub(super) fn create(cursor: &mut Cursor<'_>) -> Result<Statement> {
    let if_not_exists = cursor.eat_words(&["IF", "NOT", "EXISTS"]);
    let name = cursor.object_name()?;
    let columns = if cursor.at(Token::LParen) { cursor.paren_idents()? } else { Vec::new() };
    cursor.eat_words(&["USING", "HEAP"]);
    if cursor.at_any_word(&["USING", "WITH", "TABLESPACE"]) {
        return Err(ParseError::unsupported(
            "storage options of a materialized view",
            cursor.pos(),
        ));
    }
    cursor.expect_word("AS")?;
    let (query, options) = (cursor.top_query()?, ViewOptions::default());
    let create = CreateView { name, or_replace: false, if_not_exists, columns, options, query };
    Ok(statement(ViewStatement::CreateMaterialized { create, with_data: with_data(cursor) }))
}

/// Parses a REFRESH MATERIALIZED VIEW.
pub(super) fn refresh(cursor: &mut Cursor<'_>) -> Result<Statement> {
    ["REFRESH", "MATERIALIZED", "VIEW"].iter().try_for_each(|word| cursor.expect_word(word))?;
    let concurrently = cursor.eat_word("CONCURRENTLY");
    let name = cursor.object_name()?;
    let refresh = RefreshView { name, concurrently, with_data: with_data(cursor) };
    Ok(statement(ViewStatement::Refresh(refresh)))
}

/// Parses the rest of a statement after `ALTER MATERIALIZED VIEW`.
pub(super) fn alter(cursor: &mut Cursor<'_>) -> Result<Statement> {
    let unsupported =
        |pos| Err(ParseError::unsupported("this form of ALTER MATERIALIZED VIEW", pos));
    if cursor.at_words(&["ALL", "IN"]) {
        return unsupported(cursor.pos());
    }
    let if_exists = cursor.eat_words(&["IF", "EXISTS"]);
    let name = cursor.object_name()?;
    if cursor.eat_word("RENAME") {
        let action = rename(cursor)?;
        return Ok(statement(ViewStatement::AlterMaterialized { name, if_exists, action }));
    }
    if cursor.eat_words(&["SET", "SCHEMA"]) {
        let (kind, schema) = (MovedKind::MaterializedView, cursor.ident()?);
        return Ok(Statement::SetSchema(SetSchema { kind, name, if_exists, schema }));
    }
    if cursor.eat_words(&["OWNER", "TO"]) {
        let (target, owner) = (GrantTarget::MaterializedViews(vec![name]), role_spec(cursor)?);
        let change = AccessStatement::SetOwner { target, if_exists, owner };
        return Ok(Statement::Access(Box::new(change)));
    }
    if cursor.at_any_word(&["ALTER", "CLUSTER", "SET", "RESET", "DEPENDS", "NO"]) {
        return unsupported(cursor.pos());
    }
    cursor.syntax_here()
}
