//! Parsing of declarative partitioning: partition keys, PARTITION OF, ATTACH and DETACH.

use super::cursor::Cursor;
use super::{constraint, partition};
use crate::ast::{
    AlterPartitions, ColumnOptions, CreateTable, Expr, ObjectName, PartitionAction, PartitionBound,
    PartitionKey, PartitionOf, PartitionValue, Statement, TableConstraint,
};
use crate::error::{ParseError, Result};
use crate::lexer::Token;

/// Whether a `PARTITION BY` without a list of partitions is next.
pub(super) fn is_key(cursor: &Cursor<'_>) -> bool {
    ["LIST", "RANGE"].iter().any(|strategy| cursor.at_words(&["PARTITION", "BY", strategy]))
        && cursor.peek_nth(3) == Token::LParen
        && cursor.after_parens(3).token != Token::LParen
}

/// Parses the clause that [`is_key`] has found.
pub(super) fn key(cursor: &mut Cursor<'_>) -> Result<PartitionKey> {
    cursor.eat_words(&["PARTITION", "BY"]);
    let is_range = !cursor.eat_word("LIST") && cursor.eat_word("RANGE");
    let columns = cursor.parenthesized(|cursor| {
        let pos = cursor.pos();
        match cursor.expr()? {
            Expr::Column(it) if it.qualifier().is_empty() && !cursor.at(Token::Word) => {
                Ok(it.column().clone())
            }
            _ => {
                let what = "expressions, collations and operator classes in a partition key";
                Err(ParseError::unsupported(what, pos))
            }
        }
    })?;
    Ok(PartitionKey { is_range, columns })
}

/// Parses the rest of the clause after `PARTITION OF`, up to the end of the bound.
pub(super) fn partition_of(cursor: &mut Cursor<'_>, create: &mut CreateTable) -> Result<()> {
    let (table, mut columns) = (cursor.object_name()?, Vec::new());
    if cursor.at(Token::LParen) {
        cursor.parenthesized(|cursor| {
            if cursor.at_any_word(&["CONSTRAINT", "PRIMARY", "UNIQUE", "CHECK", "FOREIGN"]) {
                create.constraints.push(constraint::table_constraint(cursor)?.0);
            } else {
                columns.push(column_options(cursor, &mut create.constraints)?);
            }
            Ok(())
        })?;
    }
    create.partition_of = Some(PartitionOf { table, columns, bound: bound(cursor)? });
    Ok(())
}

/// Parses a column without a type, and adds its constraints to `constraints`.
fn column_options(
    cursor: &mut Cursor<'_>,
    constraints: &mut Vec<TableConstraint>,
) -> Result<ColumnOptions> {
    let mut column = ColumnOptions { name: cursor.ident()?, not_null: false, default: None };
    cursor.eat_words(&["WITH", "OPTIONS"]);
    loop {
        let pos = cursor.pos();
        let name = if cursor.eat_word("CONSTRAINT") { Some(cursor.ident()?) } else { None };
        cursor.refuse(&["GENERATED"], "GENERATED on a column of a partition")?;
        cursor.refuse(&["COLLATE"], "COLLATE on a column of a partition")?;
        if let Some(it) = constraint::column_constraint(cursor, name.clone(), &column.name, pos)? {
            constraints.push(it);
        } else if cursor.eat_words(&["NOT", "NULL"]) {
            column.not_null = true;
        } else if column.default.is_none() && cursor.eat_word("DEFAULT") {
            column.default = Some(cursor.column_default()?);
        } else if !cursor.eat_word("NULL") {
            return if name.is_some() { cursor.syntax_here() } else { Ok(column) };
        }
    }
}

fn bound(cursor: &mut Cursor<'_>) -> Result<PartitionBound> {
    if cursor.eat_word("DEFAULT") {
        return Ok(PartitionBound::Default);
    }
    cursor.expect_word("FOR")?;
    cursor.expect_word("VALUES")?;
    cursor.refuse(&["WITH"], "hash partitions")?;
    if cursor.eat_word("IN") {
        return cursor.parenthesized(Cursor::expr).map(PartitionBound::List);
    }
    let pos = cursor.pos();
    let range = partition::range(cursor)?;
    if range.iter().flatten().any(|it| matches!(it, PartitionValue::Default)) {
        return Err(ParseError::syntax("DEFAULT is not allowed in this context", pos));
    }
    Ok(PartitionBound::Range(range))
}

/// Whether ATTACH PARTITION is next, or DETACH PARTITION after the name of a table.
pub(super) fn is_action(cursor: &Cursor<'_>, is_table: bool) -> bool {
    cursor.at_words(&["ATTACH", "PARTITION"])
        || is_table && cursor.at_words(&["DETACH", "PARTITION"])
}

/// Parses the action that [`is_action`] has found.
pub(super) fn action(
    cursor: &mut Cursor<'_>,
    name: ObjectName,
    (is_table, if_exists): (bool, bool),
) -> Result<Statement> {
    let detaches = cursor.next().eq_ignore_ascii_case("DETACH");
    cursor.expect_word("PARTITION")?;
    let partition = cursor.object_name()?;
    let action = if detaches {
        cursor.refuse(&["CONCURRENTLY"], "DETACH PARTITION ... CONCURRENTLY")?;
        cursor.refuse(&["FINALIZE"], "DETACH PARTITION ... FINALIZE")?;
        PartitionAction::Detach
    } else if is_table {
        PartitionAction::Attach(bound(cursor)?)
    } else {
        PartitionAction::AttachIndex
    };
    Ok(Statement::AlterPartitions(Box::new(AlterPartitions { name, if_exists, partition, action })))
}
