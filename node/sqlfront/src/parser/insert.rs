//! Recognition of the clauses of INSERT that the library does not know, for the pre-pass.

use sqlparser::tokenizer::{Location, Token, TokenWithSpan};

use super::cursor::Cursor;
use super::index;
use crate::ast::ConflictTarget;
use crate::convert::Result;
use crate::source::is_word;

/// Returns the location of the INSERT if `tokens` end with `INSERT INTO t [AS alias] [(columns)]`.
pub(super) fn head_location(mut tokens: &[TokenWithSpan]) -> Option<Location> {
    if let [before @ .., close] = tokens
        && close.token == Token::RParen
    {
        let open = before.iter().rposition(|token| token.token == Token::LParen)?;
        tokens = before.get(..open)?;
    }
    if let [before @ .., word, _alias] = tokens
        && is_word(&word.token, "AS")
    {
        tokens = before;
    }
    while let [before @ .., dot, _part] = tokens
        && dot.token == Token::Period
    {
        tokens = before;
    }
    let [.., insert, into, _table] = tokens else { return None };
    (is_word(&insert.token, "INSERT") && is_word(&into.token, "INTO")).then_some(insert.span.start)
}

/// Whether `tokens` start with a query, which may be parenthesised.
pub(super) fn starts_query(tokens: &[TokenWithSpan]) -> bool {
    tokens.iter().find(|token| token.token != Token::LParen).is_some_and(|first| {
        ["SELECT", "VALUES", "WITH", "TABLE"].iter().any(|word| is_word(&first.token, word))
    })
}

/// Returns the index of the DO that ends the conflict target at the front of `tokens`. There is
/// none in a join's `ON conflict(a)`, which calls a function.
pub(super) fn conflict_target_end(tokens: &[TokenWithSpan]) -> Option<usize> {
    let (mut open, mut after_dot) = (0_usize, false);
    for (at, TokenWithSpan { token, .. }) in tokens.iter().enumerate() {
        match token {
            Token::LParen => open += 1,
            Token::RParen => open = open.checked_sub(1)?,
            _ if open > 0 || after_dot => {}
            _ if is_word(token, "DO") => return Some(at),
            _ if is_word(token, "ON") => return None,
            _ => {}
        }
        after_dot = *token == Token::Period;
    }
    None
}

/// Parses `(column or expression, ...) [WHERE predicate] DO`.
pub(super) fn conflict_target(cursor: &mut Cursor<'_>) -> Result<ConflictTarget> {
    let columns = cursor.parenthesized(|cursor| {
        let expr = index::key_expr(cursor)?;
        // Operator classes agree on equality, so they do not tell unique indexes apart.
        index::operator_class(cursor)?;
        Ok(expr)
    })?;
    let predicate = if cursor.eat_word("WHERE") { Some(Box::new(cursor.expr()?)) } else { None };
    cursor.expect_word("DO")?;
    Ok(ConflictTarget::Index { columns, predicate })
}
