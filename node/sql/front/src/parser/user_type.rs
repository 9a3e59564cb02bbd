//! Parsing of CREATE, ALTER and DROP TYPE.

use super::cursor::Cursor;
use super::domain::{attribute, attribute_actions};
use crate::ast::{Expr, LabelPlace, Literal, Pos, Statement, TypeAction, TypeStatement};
use crate::error::{ParseError, Result};
use crate::lexer::Token;

fn statement(statement: TypeStatement) -> Statement {
    Statement::Type(Box::new(statement))
}

fn label(cursor: &mut Cursor<'_>) -> Result<String> {
    if matches!(cursor.peek_nth(0), Token::Word | Token::Number) {
        return cursor.syntax_here();
    }
    match cursor.value()? {
        Expr::Literal(Literal::String(text), _) => Ok(text),
        other => {
            let message = "an enum label must be a string constant";
            Err(ParseError::syntax(message, other.pos()))
        }
    }
}

/// Parses the rest of a statement after `CREATE TYPE`.
pub(super) fn create_type(cursor: &mut Cursor<'_>, start: Pos) -> Result<Statement> {
    let if_not_exists = cursor.eat_words(&["IF", "NOT", "EXISTS"]);
    let name = cursor.object_name()?;
    if !if_not_exists && cursor.peek_nth(1) == Token::LParen && cursor.eat_word("AS") {
        let attributes = cursor.in_parens(|cursor| match cursor.at(Token::RParen) {
            true => Ok(Vec::new()),
            false => cursor.comma_separated(attribute),
        })?;
        return Ok(statement(TypeStatement::CreateComposite(name, attributes)));
    }
    if !cursor.eat_words(&["AS", "ENUM"]) {
        return Err(ParseError::unsupported("this form of CREATE TYPE", start));
    }
    cursor.expect(Token::LParen)?;
    let is_empty = cursor.peek_nth(0) == Token::RParen;
    let labels = if is_empty { Vec::new() } else { cursor.comma_separated(label)? };
    cursor.expect(Token::RParen)?;
    Ok(statement(TypeStatement::Create { name, if_not_exists, labels }))
}

/// Parses an ALTER TYPE.
pub(super) fn alter_type(cursor: &mut Cursor<'_>, start: Pos) -> Result<Statement> {
    cursor.eat_words(&["ALTER", "TYPE"]);
    let name = cursor.object_name()?;
    if cursor.peek_nth_word(1).as_deref() == Some("ATTRIBUTE") {
        return Ok(statement(TypeStatement::AlterAttributes(name, attribute_actions(cursor)?)));
    }
    let action = if cursor.eat_words(&["ADD", "VALUE"]) {
        let if_not_exists = cursor.eat_words(&["IF", "NOT", "EXISTS"]);
        let new = label(cursor)?;
        let place = if cursor.eat_word("BEFORE") {
            LabelPlace::Before(label(cursor)?)
        } else if cursor.eat_word("AFTER") {
            LabelPlace::After(label(cursor)?)
        } else {
            LabelPlace::Last
        };
        TypeAction::AddValue { label: new, if_not_exists, place }
    } else if cursor.eat_words(&["RENAME", "VALUE"]) {
        let old = label(cursor)?;
        cursor.expect_word("TO")?;
        TypeAction::RenameValue(old, label(cursor)?)
    } else if cursor.eat_words(&["RENAME", "TO"]) {
        TypeAction::Rename(cursor.ident()?)
    } else if let Some((verb, object)) = cursor.peek_word().zip(cursor.peek_nth_word(1)) {
        return Err(ParseError::unsupported(format!("ALTER TYPE ... {verb} {object}"), start));
    } else {
        return cursor.syntax_here();
    };
    Ok(statement(TypeStatement::Alter { name, action }))
}

/// Parses the rest of a statement after `DROP TYPE` or `DROP DOMAIN`.
pub(super) fn drop_type(cursor: &mut Cursor<'_>, is_domain: bool) -> Result<Statement> {
    let if_exists = cursor.eat_words(&["IF", "EXISTS"]);
    let names = cursor.object_names()?;
    Ok(statement(TypeStatement::Drop {
        is_domain,
        names,
        if_exists,
        behavior: cursor.drop_behavior(),
    }))
}
