//! Parsing of the statements on schemas, and of the rename of a database.

use super::cursor::Cursor;
use super::role::role_spec;
use crate::ast::{
    CreateSchema, DropSchema, MovedKind, RenameDatabase, RenameSchema, SetSchema, Statement,
};
use crate::error::{ParseError, Result};
use crate::lexer::Token;

/// Parses the rest of a statement after `CREATE SCHEMA`.
pub(super) fn create_schema(cursor: &mut Cursor<'_>) -> Result<Statement> {
    let if_not_exists = cursor.eat_words(&["IF", "NOT", "EXISTS"]);
    let is_named = cursor.peek_word().as_deref() != Some("AUTHORIZATION");
    let name = is_named.then(|| cursor.object_name()).transpose()?;
    let owner = cursor.eat_word("AUTHORIZATION").then(|| role_spec(cursor)).transpose()?;
    if matches!(cursor.peek_word().as_deref(), Some("CREATE" | "GRANT")) {
        return Err(ParseError::unsupported("statements inside CREATE SCHEMA", cursor.pos()));
    }
    Ok(Statement::CreateSchema(CreateSchema { name, if_not_exists, owner }))
}

/// Parses the rest of a statement after `DROP SCHEMA`.
pub(super) fn drop_schema(cursor: &mut Cursor<'_>) -> Result<Statement> {
    let if_exists = cursor.eat_words(&["IF", "EXISTS"]);
    let names = cursor.object_names()?;
    Ok(Statement::DropSchema(DropSchema { names, if_exists, behavior: cursor.drop_behavior() }))
}

/// Parses `ALTER SCHEMA ... RENAME TO`.
pub(super) fn rename_schema(cursor: &mut Cursor<'_>) -> Result<Statement> {
    cursor.eat_words(&["ALTER", "SCHEMA"]);
    let name = cursor.object_name()?;
    ["RENAME", "TO"].iter().try_for_each(|word| cursor.expect_word(word))?;
    Ok(Statement::RenameSchema(RenameSchema { name, to: cursor.ident()? }))
}

/// Parses `ALTER DATABASE ... RENAME TO`.
pub(super) fn rename_database(cursor: &mut Cursor<'_>) -> Result<Statement> {
    cursor.eat_words(&["ALTER", "DATABASE"]);
    let name = cursor.ident()?;
    ["RENAME", "TO"].iter().try_for_each(|word| cursor.expect_word(word))?;
    Ok(Statement::RenameDatabase(RenameDatabase { name, to: cursor.ident()? }))
}

/// Returns the kind of object if the statement has the form `ALTER kind name SET SCHEMA`.
pub(super) fn moved_kind(cursor: &Cursor<'_>) -> Option<MovedKind> {
    let word = |at: usize| cursor.peek_nth_word(at).unwrap_or_default();
    let mut at = if word(2) == "IF" && word(3) == "EXISTS" { 4 } else { 2 };
    at += usize::from(word(at) == "ONLY");
    // A name has at most three parts.
    while at < 9 && cursor.peek_nth(at + 1) == Token::Period {
        at += 2;
    }
    at += usize::from(word(1) == "TABLE" && cursor.peek_nth(at + 1) == Token::Star);
    let kind = match word(1).as_str() {
        "TABLE" => MovedKind::Table,
        "SEQUENCE" => MovedKind::Sequence,
        "VIEW" => MovedKind::View,
        "TYPE" => MovedKind::Type,
        "DOMAIN" => MovedKind::Domain,
        _ => return None,
    };
    (word(at + 1) == "SET" && word(at + 2) == "SCHEMA").then_some(kind)
}

/// Parses a statement for which [`moved_kind`] has returned `kind`.
pub(super) fn set_schema(cursor: &mut Cursor<'_>, kind: MovedKind) -> Result<Statement> {
    cursor.expect_word("ALTER")?;
    cursor.next();
    let if_exists =
        !matches!(kind, MovedKind::Type | MovedKind::Domain) && cursor.eat_words(&["IF", "EXISTS"]);
    let only = cursor.eat_word("ONLY");
    let name = cursor.object_name()?;
    cursor.eat_descendants(only);
    ["SET", "SCHEMA"].iter().try_for_each(|word| cursor.expect_word(word))?;
    Ok(Statement::SetSchema(SetSchema { kind, name, if_exists, schema: cursor.ident()? }))
}
