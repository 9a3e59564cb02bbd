//! Parsing of CREATE INDEX and DROP INDEX, and of the keys and options that constraints share.

use super::cursor::Cursor;
use crate::ast::{
    ColumnRef, CreateIndex, DropIndex, Expr, Ident, IndexColumn, IndexDef, IndexKind, ObjectName,
    Pos, REGION_CONSTRAINT_PARAMETER, Statement,
};
use crate::error::{ParseError, Result};
use crate::lexer::Token;

/// The collations that order by bytes, as every index does.
const BYTE_ORDER_COLLATIONS: [&str; 4] = ["C", "POSIX", "default", "ucs_basic"];

/// The first words of each unimplemented index option, with the name of the feature.
const UNSUPPORTED_OPTIONS: [(&[&str], &str); 7] = [
    (&["USING", "HASH"], "hash-sharded indexes"),
    (&["USING", "INDEX", "TABLESPACE"], "tablespaces"),
    (&["TABLESPACE"], "tablespaces"),
    (&["PARTITION"], "PARTITION BY on an index"),
    (&["NOT", "VISIBLE"], "NOT VISIBLE indexes"),
    (&["INVISIBLE"], "NOT VISIBLE indexes"),
    (&["VISIBILITY"], "NOT VISIBLE indexes"),
];

/// Parses the rest of a statement after `CREATE [UNIQUE] INDEX`.
pub(super) fn create_index(
    cursor: &mut Cursor<'_>,
    kind: IndexKind,
    pos: Pos,
) -> Result<Statement> {
    let concurrently = cursor.eat_word("CONCURRENTLY");
    let if_not_exists = cursor.eat_words(&["IF", "NOT", "EXISTS"]);
    let is_named = if_not_exists || cursor.peek_word().as_deref() != Some("ON");
    let name = if is_named { Some(cursor.ident()?) } else { None };
    cursor.expect_word("ON")?;
    let only = cursor.eat_word("ONLY");
    let table = cursor.object_name()?;
    cursor.eat_descendants(only);
    if cursor.eat_word("USING") {
        let method = cursor.ident()?;
        // An ordered index serves every lookup that a hash index would.
        if !matches!(method.as_str(), "btree" | "hash") {
            return Err(ParseError::unsupported(format!("indexes USING {method}"), method.pos));
        }
    }
    let index = definition(cursor, name, kind, pos)?;
    Ok(Statement::CreateIndex(Box::new(CreateIndex {
        concurrently,
        table,
        only,
        if_not_exists,
        index,
    })))
}

/// Parses the rest of a statement after `DROP INDEX`.
pub(super) fn drop_index(cursor: &mut Cursor<'_>) -> Result<Statement> {
    let concurrently = cursor.eat_word("CONCURRENTLY");
    let if_exists = cursor.eat_words(&["IF", "EXISTS"]);
    let names = cursor.comma_separated(Cursor::table_or_index)?;
    Ok(Statement::DropIndex(DropIndex {
        concurrently,
        names,
        if_exists,
        behavior: cursor.drop_behavior(),
    }))
}

/// Parses the rest of an index in CREATE TABLE after `[UNIQUE] INDEX`.
pub(super) fn inline_index(cursor: &mut Cursor<'_>, kind: IndexKind, pos: Pos) -> Result<IndexDef> {
    let name = if cursor.at(Token::LParen) { None } else { Some(cursor.ident()?) };
    definition(cursor, name, kind, pos)
}

/// Parses an index's key columns and options. The options may come in any order, because
/// PostgreSQL and CockroachDB each have their own.
pub(super) fn definition(
    cursor: &mut Cursor<'_>,
    name: Option<Ident>,
    kind: IndexKind,
    pos: Pos,
) -> Result<IndexDef> {
    let columns = cursor.parenthesized(key_column)?;
    let mut index = IndexDef { name, kind, columns, stored: Vec::new(), predicate: None, pos };
    loop {
        let pos = cursor.pos();
        for (words, feature) in UNSUPPORTED_OPTIONS {
            if cursor.eat_words(words) {
                return Err(ParseError::unsupported(feature, pos));
            }
        }
        if index.stored.is_empty()
            && ["INCLUDE", "STORING", "COVERING"].iter().any(|word| cursor.eat_word(word))
        {
            index.stored = cursor.paren_idents()?;
        } else if index.predicate.is_none() && cursor.eat_word("WHERE") {
            index.predicate = Some(cursor.expr()?);
        } else if cursor.eat_word("WITH") {
            storage_parameters(cursor)?;
        } else if !nulls_distinct(cursor)? && !cursor.eat_word("VISIBLE") {
            return Ok(index);
        }
    }
}

/// Consumes `NULLS DISTINCT`, the default, if it is next. Fails for `NULLS NOT DISTINCT`.
pub(super) fn nulls_distinct(cursor: &mut Cursor<'_>) -> Result<bool> {
    let pos = cursor.pos();
    if cursor.eat_words(&["NULLS", "NOT", "DISTINCT"]) {
        return Err(ParseError::unsupported("NULLS NOT DISTINCT", pos));
    }
    Ok(cursor.eat_words(&["NULLS", "DISTINCT"]))
}

/// Parses `(name = value, ...)` and returns the names. Fails for those that would affect results.
pub(super) fn storage_parameters(cursor: &mut Cursor<'_>) -> Result<Vec<String>> {
    cursor.parenthesized(|cursor| {
        let pos = cursor.pos();
        let name = cursor.dotted_name()?;
        // These parameters of CockroachDB delete rows, so they cannot be ignored.
        if name == "ttl" || name.starts_with("ttl_") {
            return Err(ParseError::unsupported("row-level TTL", pos));
        }
        if name == REGION_CONSTRAINT_PARAMETER {
            return Err(ParseError::unsupported(
                format!("{name} beside other parameters or actions"),
                pos,
            ));
        }
        // ON is a reserved word, so it is not an expression.
        if cursor.eat(Token::Eq) && !cursor.eat_word("ON") {
            cursor.expr()?;
        }
        Ok(name)
    })
}

fn key_column(cursor: &mut Cursor<'_>) -> Result<IndexColumn> {
    let expr = key_expr(cursor)?;
    let operator_class = operator_class(cursor)?;
    let descending = !cursor.eat_word("ASC") && cursor.eat_word("DESC");
    // The place of NULLs in an index affects plans, but not results.
    if nulls_order_follows(cursor) {
        cursor.next();
        cursor.next();
    }
    Ok(IndexColumn { expr, descending, operator_class })
}

fn nulls_order_follows(cursor: &Cursor<'_>) -> bool {
    cursor.at_word("NULLS") && matches!(cursor.peek_nth_word(1).as_deref(), Some("FIRST" | "LAST"))
}

/// Parses `column`, `function(...)` or `(expr)`, and discards its collation.
pub(super) fn key_expr(cursor: &mut Cursor<'_>) -> Result<Expr> {
    let expr = if cursor.eat(Token::LParen) {
        let expr = cursor.expr()?;
        cursor.expect(Token::RParen)?;
        without_collation(expr)?
    } else if matches!(
        (cursor.peek_nth(0), cursor.peek_nth(1)),
        (Token::Word, Token::LParen | Token::Period)
    ) {
        match cursor.nested(Cursor::primary)? {
            call @ (Expr::Function(_) | Expr::Cast { .. }) => call,
            _ => return cursor.syntax_here(),
        }
    } else {
        Expr::Column(ColumnRef { parts: vec![cursor.ident()?] })
    };
    if cursor.eat_word("COLLATE") {
        check_collation(&cursor.object_name()?)?;
    }
    Ok(expr)
}

fn without_collation(mut expr: Expr) -> Result<Expr> {
    while let Expr::Collate { expr: inner, collation, .. } = expr {
        check_collation(&collation)?;
        expr = *inner;
    }
    Ok(expr)
}

fn check_collation(collation: &ObjectName) -> Result<()> {
    if BYTE_ORDER_COLLATIONS.contains(&collation.last().as_str()) {
        return Ok(());
    }
    Err(ParseError::unsupported(format!("indexes with COLLATE {collation}"), collation.pos()))
}

/// Parses an operator class if one is next, and discards its schema.
pub(super) fn operator_class(cursor: &mut Cursor<'_>) -> Result<Option<Ident>> {
    if !cursor.at_name() || nulls_order_follows(cursor) {
        return Ok(None);
    }
    Ok(cursor.object_name()?.parts.pop())
}
