//! Parsing of the column definitions of CREATE TABLE.

use super::cursor::Cursor;
use super::{constraint, sequence};
use crate::ast::{ColumnDef, Pos, TableConstraint, Unsupported};
use crate::error::{ParseError, Result};
use crate::lexer::Token;

const NULL_CONFLICT: &str = "conflicting NULL/NOT NULL declarations";

/// Parses a column's name, type and options.
pub(super) fn column(cursor: &mut Cursor<'_>) -> Result<ColumnDef> {
    let mut column = ColumnDef {
        name: cursor.ident()?,
        ty: cursor.type_name()?,
        nullable: None,
        default: None,
        primary_key: None,
        collation: None,
        constraints: Vec::new(),
        identity: None,
        generated: None,
        hidden: false,
        unsupported: Vec::new(),
    };
    loop {
        let pos = cursor.pos();
        let name = if cursor.eat_word("CONSTRAINT") { Some(cursor.ident()?) } else { None };
        if let Some(parsed) =
            constraint::column_constraint(cursor, name.clone(), &column.name, pos)?
        {
            add_constraint(&mut column, parsed, pos)?;
        } else if !option(cursor, &mut column, pos)? {
            if name.is_some() {
                return cursor.syntax_here();
            }
            check_generation(&column)?;
            return Ok(column);
        }
    }
}

/// Parses one option whose constraint name is not kept. Returns false if none is next.
fn option(cursor: &mut Cursor<'_>, column: &mut ColumnDef, pos: Pos) -> Result<bool> {
    if cursor.eat_words(&["NOT", "VISIBLE"]) {
        column.hidden = true;
        return Ok(true);
    }
    if cursor.eat_word("GENERATED") {
        generated(cursor, column, pos)?;
        return Ok(true);
    }
    if cursor.eat_word("AS") {
        computed(cursor, column, pos)?;
        return Ok(true);
    }
    for words in
        [&["CREATE", "FAMILY"][..], &["CREATE", "IF", "NOT", "EXISTS", "FAMILY"], &["FAMILY"]]
    {
        if cursor.eat_words(words) {
            return Err(ParseError::unsupported("column families", pos));
        }
    }
    if let Some(nullable) = cursor.eat_choice(&[(&["NULL"], true), (&["NOT", "NULL"], false)]) {
        if column.nullable.replace(nullable) == Some(!nullable) {
            return Err(conflict(column, NULL_CONFLICT, pos));
        }
    } else if cursor.eat_word("DEFAULT") {
        if column.default.replace(cursor.column_default()?).is_some() {
            return Err(conflict(column, "multiple default values specified", pos));
        }
    } else if cursor.eat_word("COLLATE") {
        column.collation = Some(cursor.any_object_name()?);
    } else if cursor.eat_words(&["ON", "UPDATE"]) {
        cursor.column_default()?;
        column.unsupported.push(Unsupported::new("ON UPDATE expressions", pos));
    } else {
        // SQLite's `PRIMARY KEY ASC` is accepted, and its direction has no effect.
        return Ok(cursor.eat_any_word(&["ASC", "DESC"]));
    }
    Ok(true)
}

/// Parses the rest of an identity or computed column's clause after `GENERATED`.
fn generated(cursor: &mut Cursor<'_>, column: &mut ColumnDef, pos: Pos) -> Result<()> {
    let always = sequence::is_always(cursor)?;
    cursor.expect_word("AS")?;
    if always && cursor.at(Token::LParen) {
        return computed(cursor, column, pos);
    }
    cursor.expect_word("IDENTITY")?;
    let identity = sequence::identity(cursor, always, pos)?;
    match column.identity.replace(identity) {
        Some(_) => Err(conflict(column, "multiple identity specifications", pos)),
        None => Ok(()),
    }
}

/// Parses `(expr) STORED | VIRTUAL`.
fn computed(cursor: &mut Cursor<'_>, column: &mut ColumnDef, pos: Pos) -> Result<()> {
    cursor.expect(Token::LParen)?;
    let expr = cursor.expr()?;
    cursor.expect(Token::RParen)?;
    if cursor.eat_word("STORED") {
        return match column.generated.replace(expr) {
            Some(_) => Err(conflict(column, "multiple generation clauses specified", pos)),
            None => Ok(()),
        };
    }
    cursor.expect_word("VIRTUAL")?;
    column.unsupported.push(Unsupported::new("virtual computed columns", pos));
    Ok(())
}

fn add_constraint(column: &mut ColumnDef, constraint: TableConstraint, pos: Pos) -> Result<()> {
    match constraint {
        TableConstraint::PrimaryKey { .. } if column.primary_key.is_some() => {
            return Err(conflict(column, "multiple primary keys specified", pos));
        }
        TableConstraint::PrimaryKey { name, .. } => column.primary_key = Some(name),
        other => column.constraints.push(other),
    }
    Ok(())
}

/// Rejects the options that contradict an identity or a generation expression, whether they come
/// before or after it.
fn check_generation(column: &ColumnDef) -> Result<()> {
    let (what, pos) = match (&column.generated, &column.identity, &column.default) {
        (Some(expr), _, Some(_)) => {
            ("both default and generation expression specified", expr.pos())
        }
        (Some(expr), Some(_), _) => {
            ("both identity and generation expression specified", expr.pos())
        }
        (_, Some(identity), Some(_)) => ("both default and identity specified", identity.pos),
        (_, Some(identity), _) if column.nullable == Some(true) => (NULL_CONFLICT, identity.pos),
        _ => return Ok(()),
    };
    Err(conflict(column, what, pos))
}

fn conflict(column: &ColumnDef, what: &str, pos: Pos) -> ParseError {
    ParseError::syntax(format!("{what} for column \"{}\"", column.name.value), pos)
}
