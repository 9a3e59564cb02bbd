//! Parsing of CREATE and DROP EXTENSION.

use super::cursor::Cursor;
use crate::ast::{CreateExtension, DropExtension, Statement};
use crate::error::Result;

/// Parses the rest of a statement after `CREATE EXTENSION`.
pub(super) fn create_extension(cursor: &mut Cursor<'_>) -> Result<Statement> {
    let if_not_exists = cursor.eat_words(&["IF", "NOT", "EXISTS"]);
    let (name, mut schema, mut version) = (cursor.ident()?, None, None);
    cursor.eat_word("WITH");
    loop {
        if schema.is_none() && cursor.eat_word("SCHEMA") {
            schema = Some(cursor.ident()?);
        } else if version.is_none() && cursor.eat_word("VERSION") {
            version = Some(cursor.setting_text()?);
        } else if !cursor.eat_word("CASCADE") {
            // CASCADE changes nothing, because no extension requires another.
            let create = CreateExtension { name, if_not_exists, schema, version };
            return Ok(Statement::CreateExtension(create));
        }
    }
}

/// Parses the rest of a statement after `DROP EXTENSION`.
pub(super) fn drop_extension(cursor: &mut Cursor<'_>) -> Result<Statement> {
    let if_exists = cursor.eat_words(&["IF", "EXISTS"]);
    let names = cursor.comma_separated(Cursor::ident)?;
    let behavior = cursor.drop_behavior();
    Ok(Statement::DropExtension(DropExtension { names, if_exists, behavior }))
}
