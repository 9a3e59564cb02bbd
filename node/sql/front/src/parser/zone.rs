//! Parsing of CONFIGURE ZONE and of zone targets.

use super::cursor::Cursor;
use crate::ast::{ConfigureZone, Pos, Statement, TableOrIndex, ZoneAction, ZoneField, ZoneTarget};
use crate::error::Result;
use crate::lexer::Token;

/// Whether `CONFIGURE` is the word `offset` tokens ahead.
pub(super) fn is_configure_at(cursor: &Cursor<'_>, offset: usize) -> bool {
    cursor.peek_nth_word(offset).as_deref() == Some("CONFIGURE")
}

/// Parses a zone target, which starts with `RANGE`, `DATABASE`, `TABLE`, `INDEX` or `PARTITION`.
pub(super) fn target(cursor: &mut Cursor<'_>) -> Result<ZoneTarget> {
    if cursor.eat_word("RANGE") {
        return Ok(ZoneTarget::Range(cursor.any_ident()?));
    }
    if cursor.eat_word("DATABASE") {
        return Ok(ZoneTarget::Database(cursor.ident()?));
    }
    if cursor.eat_word("PARTITION") {
        let name = cursor.ident()?;
        cursor.expect_word("OF")?;
        if !cursor.eat_word("TABLE") {
            cursor.expect_word("INDEX")?;
        }
        let table = cursor.object_name()?;
        let every_index = cursor.eat_word("@*") || cursor.eat_words(&["@", "*"]);
        let has_index = !every_index && cursor.eat(Token::AtSign);
        let index = has_index.then(|| cursor.ident()).transpose()?;
        return Ok(ZoneTarget::Partition { name, of: TableOrIndex { table, index }, every_index });
    }
    let is_table = cursor.eat_word("TABLE");
    if !is_table {
        cursor.expect_word("INDEX")?;
    }
    Ok(table_or_index(cursor.table_or_index()?, is_table))
}

/// Returns a table target, unless the statement said INDEX or named an index.
pub(super) fn table_or_index(of: TableOrIndex, is_table: bool) -> ZoneTarget {
    if is_table && of.index.is_none() { ZoneTarget::Table(of.table) } else { ZoneTarget::Index(of) }
}

/// Parses `CONFIGURE ZONE ...` for `target`. `pos` is the start of the statement.
pub(super) fn configure(
    cursor: &mut Cursor<'_>,
    target: ZoneTarget,
    pos: Pos,
) -> Result<Statement> {
    cursor.expect_word("CONFIGURE")?;
    cursor.expect_word("ZONE")?;
    let action = if cursor.eat_word("DISCARD") {
        ZoneAction::Discard
    } else if cursor.eat(Token::Eq) || cursor.eat_word("TO") {
        if cursor.eat_word("NULL") { ZoneAction::Discard } else { ZoneAction::Yaml(cursor.expr()?) }
    } else {
        cursor.expect_word("USING")?;
        if cursor.eat_word("DEFAULT") { ZoneAction::Default } else { fields(cursor)? }
    };
    Ok(Statement::ConfigureZone(Box::new(ConfigureZone { target, action, pos })))
}

fn fields(cursor: &mut Cursor<'_>) -> Result<ZoneAction> {
    let mut fields = Vec::new();
    loop {
        let pos = cursor.pos();
        let name = cursor.dotted_name()?;
        if !cursor.eat(Token::Eq) {
            return cursor.syntax_here();
        }
        let copied = cursor.eat_words(&["COPY", "FROM", "PARENT"]);
        let value = if copied { None } else { Some(cursor.expr()?) };
        fields.push(ZoneField { name, pos, value });
        if !cursor.eat(Token::Comma) {
            return Ok(ZoneAction::Set(fields));
        }
    }
}
