//! Parsing of table and column constraints.

use super::cursor::Cursor;
use super::index;
use crate::ast::{
    ColumnRef, ConstraintTiming, Expr, ForeignKey, Ident, IndexColumn, IndexDef, IndexKind, Pos,
    ReferentialAction, TableConstraint,
};
use crate::error::{ParseError, Result};
use crate::lexer::Token;

/// Parses a table constraint from `[CONSTRAINT name]` on, in CREATE TABLE or after ALTER TABLE ADD.
/// Also returns whether it is marked `NOT VALID`.
pub(super) fn table_constraint(cursor: &mut Cursor<'_>) -> Result<(TableConstraint, bool)> {
    let name = if cursor.eat_word("CONSTRAINT") { Some(cursor.ident()?) } else { None };
    let pos = cursor.pos();
    let mut constraint = if cursor.eat_words(&["PRIMARY", "KEY"]) {
        primary_key(cursor, name, pos)?
    } else if cursor.eat_word("UNIQUE") {
        TableConstraint::Index(unique(cursor, name, pos)?)
    } else if cursor.eat_word("CHECK") {
        check(cursor, name, pos)?
    } else if cursor.eat_words(&["FOREIGN", "KEY"]) {
        let columns = cursor.paren_idents()?;
        cursor.expect_word("REFERENCES")?;
        TableConstraint::ForeignKey(references(cursor, name, columns, pos)?)
    } else if cursor.eat_word("EXCLUDE") {
        return Err(ParseError::unsupported("exclusion constraints", pos));
    } else {
        return cursor.syntax_here();
    };
    let not_valid = attributes(cursor, &mut constraint, true)?;
    if not_valid && matches!(constraint, TableConstraint::PrimaryKey { .. }) {
        return Err(ParseError::unsupported("NOT VALID primary keys", pos));
    }
    Ok((constraint, not_valid))
}

/// Parses a PRIMARY KEY, UNIQUE, CHECK or REFERENCES constraint of `column`, if one is next.
pub(super) fn column_constraint(
    cursor: &mut Cursor<'_>,
    name: Option<Ident>,
    column: &Ident,
    pos: Pos,
) -> Result<Option<TableConstraint>> {
    let key = || {
        let expr = Expr::Column(ColumnRef { parts: vec![column.clone()] });
        vec![IndexColumn { expr, descending: false, operator_class: None }]
    };
    let mut constraint = if cursor.eat_words(&["PRIMARY", "KEY"]) {
        column_key_options(cursor)?;
        TableConstraint::PrimaryKey { name, columns: key(), pos }
    } else if cursor.eat_word("UNIQUE") {
        index::nulls_distinct(cursor)?;
        column_key_options(cursor)?;
        let (kind, stored) = (IndexKind::UniqueConstraint, Vec::new());
        TableConstraint::Index(IndexDef {
            name,
            kind,
            columns: key(),
            stored,
            predicate: None,
            pos,
        })
    } else if cursor.eat_word("CHECK") {
        check(cursor, name, pos)?
    } else if cursor.eat_word("REFERENCES") {
        TableConstraint::ForeignKey(references(cursor, name, vec![column.clone()], pos)?)
    } else {
        return Ok(None);
    };
    attributes(cursor, &mut constraint, false)?;
    Ok(Some(constraint))
}

/// Parses the index options that can follow PRIMARY KEY or UNIQUE on a column. `NOT VISIBLE` is not
/// among them, because there it hides the column.
fn column_key_options(cursor: &mut Cursor<'_>) -> Result<()> {
    if cursor.eat_word("WITH") {
        index::storage_parameters(cursor)?;
    }
    let pos = cursor.pos();
    if cursor.eat_words(&["USING", "HASH"]) {
        return Err(ParseError::unsupported("hash-sharded indexes", pos));
    }
    if cursor.eat_words(&["USING", "INDEX", "TABLESPACE"]) {
        return Err(ParseError::unsupported("tablespaces", pos));
    }
    Ok(())
}

/// Parses the columns and options of a primary key.
pub(super) fn primary_key(
    cursor: &mut Cursor<'_>,
    name: Option<Ident>,
    pos: Pos,
) -> Result<TableConstraint> {
    if cursor.eat_words(&["USING", "INDEX"]) {
        return Err(ParseError::unsupported("PRIMARY KEY USING INDEX", pos));
    }
    let IndexDef { name, columns, stored, predicate, .. } =
        index::definition(cursor, name, IndexKind::UniqueConstraint, pos)?;
    if let Some(class) = columns.iter().find_map(|column| column.operator_class.as_ref()) {
        let message = format!("syntax error at or near \"{}\"", class.value);
        return Err(ParseError::syntax(message, class.pos));
    }
    if let Some(column) = stored.first() {
        return Err(ParseError::unsupported("primary keys that store columns", column.pos));
    }
    if let Some(predicate) = predicate {
        return Err(ParseError::unsupported("partial primary keys", predicate.pos()));
    }
    Ok(TableConstraint::PrimaryKey { name, columns, pos })
}

fn unique(cursor: &mut Cursor<'_>, name: Option<Ident>, pos: Pos) -> Result<IndexDef> {
    if cursor.eat_word("INDEX") {
        let index = index::inline_index(cursor, IndexKind::Unique, pos)?;
        return Ok(IndexDef { name: index.name.or(name), ..index });
    }
    for word in ["USING", "WITHOUT"] {
        if cursor.eat_words(&[word, "INDEX"]) {
            return Err(ParseError::unsupported(format!("UNIQUE {word} INDEX"), pos));
        }
    }
    index::nulls_distinct(cursor)?;
    let mut index = index::definition(cursor, name, IndexKind::UniqueConstraint, pos)?;
    // PostgreSQL's catalog has no partial constraints, only partial indexes.
    if index.predicate.is_some() {
        index.kind = IndexKind::Unique;
    }
    Ok(index)
}

fn check(cursor: &mut Cursor<'_>, name: Option<Ident>, pos: Pos) -> Result<TableConstraint> {
    cursor.expect(Token::LParen)?;
    let expr = cursor.expr()?;
    cursor.expect(Token::RParen)?;
    Ok(TableConstraint::Check { name, expr, no_inherit: false, pos })
}

/// Parses the rest of a foreign key after `REFERENCES`, up to its attributes.
fn references(
    cursor: &mut Cursor<'_>,
    name: Option<Ident>,
    columns: Vec<Ident>,
    pos: Pos,
) -> Result<ForeignKey> {
    let table = cursor.object_name()?;
    let referenced = if cursor.at(Token::LParen) { cursor.paren_idents()? } else { Vec::new() };
    let (mut match_full, mut on_delete, mut on_update) = (None, None, None);
    loop {
        if match_full.is_none() && cursor.eat_word("MATCH") {
            match_full = Some(is_full_match(cursor)?);
        } else if on_delete.is_none() && cursor.eat_words(&["ON", "DELETE"]) {
            on_delete = Some(referential_action(cursor)?);
        } else if on_update.is_none() && cursor.eat_words(&["ON", "UPDATE"]) {
            on_update = Some(referential_action(cursor)?);
        } else {
            break;
        }
    }
    // The column parser would take a repeated ON UPDATE for an option of the column.
    if cursor.at_word("ON") {
        return cursor.syntax_here();
    }
    Ok(ForeignKey {
        name,
        columns,
        table,
        referenced,
        match_full: match_full.unwrap_or_default(),
        on_delete: on_delete.unwrap_or_default(),
        on_update: on_update.unwrap_or_default(),
        timing: ConstraintTiming::NotDeferrable,
        pos,
    })
}

/// Parses the word after `MATCH`, and returns whether it is `FULL`.
fn is_full_match(cursor: &mut Cursor<'_>) -> Result<bool> {
    let full = match cursor.peek_word().as_deref() {
        Some("FULL") => true,
        Some("SIMPLE") => false,
        Some("PARTIAL") => return Err(ParseError::unsupported("MATCH PARTIAL", cursor.pos())),
        _ => return cursor.syntax_here(),
    };
    cursor.next();
    Ok(full)
}

fn referential_action(cursor: &mut Cursor<'_>) -> Result<ReferentialAction> {
    if cursor.eat_words(&["NO", "ACTION"]) {
        return Ok(ReferentialAction::NoAction);
    }
    if cursor.eat_word("RESTRICT") {
        return Ok(ReferentialAction::Restrict);
    }
    if cursor.eat_word("CASCADE") {
        return Ok(ReferentialAction::Cascade);
    }
    cursor.expect_word("SET")?;
    let action = if cursor.eat_word("NULL") {
        ReferentialAction::SetNull
    } else {
        cursor.expect_word("DEFAULT")?;
        ReferentialAction::SetDefault
    };
    if cursor.at(Token::LParen) {
        let feature = format!("{} with a column list", action.as_str());
        return Err(ParseError::unsupported(feature, cursor.pos()));
    }
    Ok(action)
}

/// The attributes that follow a constraint.
struct Attributes {
    timing: ConstraintTiming,
    not_valid: bool,
    no_inherit: bool,
}

/// Parses `[NOT] DEFERRABLE`, `INITIALLY ...` and, if allowed, `NO INHERIT` and `NOT VALID`, in
/// any order.
fn parse_attributes(
    cursor: &mut Cursor<'_>,
    is_check: bool,
    is_table_constraint: bool,
) -> Result<Attributes> {
    let start = cursor.pos();
    let (mut deferrable, mut deferred, mut not_valid) = (None, None, false);
    let mut no_inherit = false;
    loop {
        let pos = cursor.pos();
        let (property, value) = if cursor.eat_word("DEFERRABLE") {
            (&mut deferrable, true)
        } else if cursor.eat_words(&["NOT", "DEFERRABLE"]) {
            (&mut deferrable, false)
        } else if cursor.eat_word("INITIALLY") {
            (&mut deferred, is_deferred(cursor)?)
        } else if is_table_constraint && cursor.eat_words(&["NOT", "VALID"]) {
            not_valid = true;
            continue;
        } else if is_check && cursor.eat_words(&["NO", "INHERIT"]) {
            no_inherit = true;
            continue;
        } else {
            break;
        };
        if property.replace(value) == Some(!value) {
            let message = "conflicting constraint properties";
            return Err(ParseError::syntax(message, pos));
        }
    }
    let timing = match (deferrable, deferred) {
        (Some(false), Some(true)) => {
            let message = "constraint declared INITIALLY DEFERRED must be DEFERRABLE";
            return Err(ParseError::syntax(message, start));
        }
        (_, Some(true)) => ConstraintTiming::InitiallyDeferred,
        (Some(true), _) => ConstraintTiming::InitiallyImmediate,
        _ => ConstraintTiming::NotDeferrable,
    };
    Ok(Attributes { timing, not_valid, no_inherit })
}

/// Parses `[NOT] DEFERRABLE` and `INITIALLY ...`.
pub(super) fn timing(cursor: &mut Cursor<'_>) -> Result<ConstraintTiming> {
    Ok(parse_attributes(cursor, false, false)?.timing)
}

/// Parses the attributes of `constraint` and sets them. Returns whether it is `NOT VALID`.
fn attributes(
    cursor: &mut Cursor<'_>,
    constraint: &mut TableConstraint,
    is_table_constraint: bool,
) -> Result<bool> {
    let start = cursor.pos();
    let is_check = matches!(constraint, TableConstraint::Check { .. });
    let Attributes { timing, not_valid, no_inherit } =
        parse_attributes(cursor, is_check, is_table_constraint)?;
    if let TableConstraint::Check { no_inherit: own, .. } = constraint {
        *own = no_inherit;
    }
    let kind = match constraint {
        _ if timing == ConstraintTiming::NotDeferrable => return Ok(not_valid),
        TableConstraint::ForeignKey(key) => {
            key.timing = timing;
            return Ok(not_valid);
        }
        TableConstraint::PrimaryKey { .. } => "PRIMARY KEY",
        TableConstraint::Index(_) => "UNIQUE",
        TableConstraint::Check { .. } => "CHECK",
    };
    Err(ParseError::unsupported(format!("deferrable {kind} constraints"), start))
}

/// Parses `DEFERRED` or `IMMEDIATE`, and returns whether it is `DEFERRED`.
pub(super) fn is_deferred(cursor: &mut Cursor<'_>) -> Result<bool> {
    let deferred = cursor.eat_word("DEFERRED");
    if !deferred {
        cursor.expect_word("IMMEDIATE")?;
    }
    Ok(deferred)
}
