//! Parsing of DECLARE, FETCH, MOVE and CLOSE, and of PREPARE and EXECUTE.

use super::cursor::Cursor;
use crate::ast::{DataStatement, Declare, Execute, Fetch, FetchDirection, Prepare, Statement};
use crate::error::{ParseError, ParseErrorKind, Result};
use crate::lexer::Token;

/// Parses a DECLARE.
pub(super) fn declare(cursor: &mut Cursor<'_>) -> Result<Statement> {
    cursor.expect_word("DECLARE")?;
    let name = cursor.ident()?;
    let (mut binary, mut scroll, mut no_scroll) = (false, false, false);
    while !cursor.eat_word("CURSOR") {
        if cursor.eat_word("BINARY") {
            binary = true;
        } else if cursor.eat_word("SCROLL") {
            scroll = true;
        } else if cursor.eat_words(&["NO", "SCROLL"]) {
            no_scroll = true;
        // Every cursor is insensitive.
        } else if !cursor.eat_word("INSENSITIVE") && !cursor.eat_word("ASENSITIVE") {
            return cursor.syntax_here();
        }
    }
    if scroll && no_scroll {
        let message = "cannot specify both SCROLL and NO SCROLL";
        return Err(ParseError::new(ParseErrorKind::InvalidCursorDefinition, message, name.pos));
    }
    let hold = !cursor.eat_words(&["WITHOUT", "HOLD"]) && cursor.eat_words(&["WITH", "HOLD"]);
    cursor.expect_word("FOR")?;
    let pos = cursor.pos();
    if !cursor.subquery_follows() {
        return cursor.syntax_here();
    }
    match cursor.data_statement()? {
        DataStatement::Query(query) => {
            Ok(Statement::Declare(Declare { name, binary, scroll, hold, query }))
        }
        _ => Err(ParseError::syntax("a cursor takes a query", pos)),
    }
}

/// Parses a FETCH or MOVE.
pub(super) fn fetch(cursor: &mut Cursor<'_>) -> Result<Statement> {
    let moves = !cursor.eat_word("FETCH") && cursor.eat_word("MOVE");
    // The last word is the cursor's name, even if that is `next`.
    let is_last = cursor.peek_nth(1) == Token::End;
    let direction = if is_last { FetchDirection::Forward(Some(1)) } else { direction(cursor)? };
    if !cursor.eat_word("FROM") {
        cursor.eat_word("IN");
    }
    Ok(Statement::Fetch(Fetch { cursor: cursor.ident()?, direction, moves }))
}

fn direction(cursor: &mut Cursor<'_>) -> Result<FetchDirection> {
    Ok(if cursor.eat_word("NEXT") {
        FetchDirection::Forward(Some(1))
    } else if cursor.eat_word("PRIOR") {
        FetchDirection::Backward(Some(1))
    } else if cursor.eat_word("FIRST") {
        FetchDirection::Absolute(1)
    } else if cursor.eat_word("LAST") {
        FetchDirection::Absolute(-1)
    } else if cursor.eat_word("ABSOLUTE") {
        FetchDirection::Absolute(cursor.integer()?)
    } else if cursor.eat_word("RELATIVE") {
        FetchDirection::Relative(cursor.integer()?)
    } else if cursor.eat_word("BACKWARD") {
        FetchDirection::Backward(count(cursor)?)
    } else {
        cursor.eat_word("FORWARD");
        FetchDirection::Forward(count(cursor)?)
    })
}

/// Parses a number of rows, which defaults to 1. Returns `None` for ALL.
fn count(cursor: &mut Cursor<'_>) -> Result<Option<i64>> {
    if matches!(cursor.peek_nth(0), Token::Number | Token::Plus | Token::Minus) {
        return cursor.integer().map(Some);
    }
    Ok((!cursor.eat_word("ALL")).then_some(1))
}

/// Parses a CLOSE.
pub(super) fn close(cursor: &mut Cursor<'_>) -> Result<Statement> {
    cursor.expect_word("CLOSE")?;
    Ok(Statement::Close(if cursor.eat_word("ALL") { None } else { Some(cursor.ident()?) }))
}

/// Parses a PREPARE.
pub(super) fn prepare(cursor: &mut Cursor<'_>) -> Result<Statement> {
    cursor.expect_word("PREPARE")?;
    if cursor.at_word("TRANSACTION") && matches!(cursor.peek_nth(1), Token::String) {
        return Err(ParseError::unsupported("two-phase commit", cursor.pos()));
    }
    let name = cursor.ident()?;
    let mut types = Vec::new();
    if cursor.at(Token::LParen) {
        types = cursor.parenthesized(Cursor::type_name)?;
    }
    cursor.expect_word("AS")?;
    let statement = cursor.data_statement()?;
    let placeholders = std::mem::take(&mut cursor.placeholders);
    Ok(Statement::Prepare(Box::new(Prepare { name, types, statement, placeholders })))
}

/// Parses an EXECUTE.
pub(super) fn execute(cursor: &mut Cursor<'_>) -> Result<Statement> {
    cursor.expect_word("EXECUTE")?;
    let name = cursor.ident()?;
    let arguments = if cursor.at(Token::LParen) { cursor.paren_exprs()? } else { Vec::new() };
    Ok(Statement::Execute(Execute { name, arguments }))
}
