//! Parsing of COMMENT ON.

use super::cursor::Cursor;
use crate::ast::{Comment, CommentObject, Expr, Literal, ObjectName, Statement};
use crate::error::{ParseError, Result};
use crate::lexer::Token;

/// The first keywords of the other kinds of object that PostgreSQL can comment on.
const OTHER_KINDS: &str = "ACCESS AGGREGATE CAST COLLATION CONVERSION EVENT FOREIGN \
    FUNCTION LANGUAGE LARGE OPERATOR POLICY PROCEDURAL PROCEDURE PUBLICATION ROLE \
    ROUTINE RULE SERVER STATISTICS SUBSCRIPTION TABLESPACE TEXT TRANSFORM TRIGGER";

pub(super) fn comment(cursor: &mut Cursor<'_>) -> Result<Statement> {
    cursor.expect_word("COMMENT")?;
    cursor.expect_word("ON")?;
    let object = object(cursor)?;
    cursor.expect_word("IS")?;
    let text = match cursor.expr()? {
        Expr::Literal(Literal::Null, _) => None,
        Expr::Literal(Literal::String(text), _) => Some(text),
        other => {
            let message = "a comment must be a string constant or NULL";
            return Err(ParseError::syntax(message, other.pos()));
        }
    };
    Ok(Statement::Comment(Box::new(Comment { object, text })))
}

fn object(cursor: &mut Cursor<'_>) -> Result<CommentObject> {
    let (kind, pos) = (cursor.peek_word().unwrap_or_default(), cursor.pos());
    let parse: fn(&mut Cursor<'_>) -> Result<CommentObject> = match kind.as_str() {
        "TABLE" => |cursor| cursor.object_name().map(CommentObject::Table),
        "VIEW" => |cursor| cursor.object_name().map(CommentObject::View),
        "MATERIALIZED" => |cursor| {
            cursor.expect_word("VIEW")?;
            cursor.object_name().map(CommentObject::MaterializedView)
        },
        "SEQUENCE" => |cursor| cursor.object_name().map(CommentObject::Sequence),
        "INDEX" => |cursor| cursor.table_or_index().map(CommentObject::Index),
        "SCHEMA" => |cursor| cursor.object_name().map(CommentObject::Schema),
        "TYPE" => |cursor| cursor.object_name().map(CommentObject::Type),
        "DOMAIN" => |cursor| cursor.object_name().map(CommentObject::Domain),
        "DATABASE" => |cursor| cursor.ident().map(CommentObject::Database),
        "EXTENSION" => |cursor| cursor.ident().map(CommentObject::Extension),
        "COLUMN" => column,
        "CONSTRAINT" => |cursor| {
            let name = cursor.ident()?;
            cursor.expect_word("ON")?;
            if cursor.is_name_at(1)
                && !cursor.lexeme(1).is_any(&["IS"])
                && cursor.eat_word("DOMAIN")
            {
                return Ok(CommentObject::DomainConstraint { name, domain: cursor.object_name()? });
            }
            Ok(CommentObject::Constraint { name, table: cursor.object_name()? })
        },
        _ if OTHER_KINDS.split(' ').any(|other| other == kind) => {
            return Err(ParseError::unsupported(format!("COMMENT ON {kind}"), pos));
        }
        _ => return cursor.syntax_here(),
    };
    cursor.next();
    parse(cursor)
}

fn column(cursor: &mut Cursor<'_>) -> Result<CommentObject> {
    let (mut parts, mut column) = (Vec::new(), cursor.ident()?);
    while parts.len() < 3 && cursor.eat(Token::Period) {
        parts.push(std::mem::replace(&mut column, cursor.any_ident()?));
    }
    if parts.is_empty() {
        let message = "column name must be qualified";
        return Err(ParseError::syntax(message, column.pos));
    }
    Ok(CommentObject::Column { table: ObjectName { parts }, column })
}
