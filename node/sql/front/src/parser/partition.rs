//! Parsing of the `PARTITION BY` clause.

use super::cursor::Cursor;
use crate::MAX_DEPTH;
use crate::ast::{Partition, PartitionBy, PartitionValue, PartitionValues};
use crate::error::{ParseError, Result};
use crate::lexer::Token;

/// Parses the clause from `PARTITION` on; `None` for `PARTITION BY NOTHING`.
pub(super) fn partition_by(cursor: &mut Cursor<'_>) -> Result<Option<PartitionBy>> {
    cursor.expect_word("PARTITION")?;
    // ALL extends the clause to every index, but only the primary index can be partitioned.
    cursor.eat_word("ALL");
    level(cursor, 0)
}

fn level(cursor: &mut Cursor<'_>, depth: usize) -> Result<Option<PartitionBy>> {
    cursor.expect_word("BY")?;
    let pos = cursor.pos();
    if depth >= MAX_DEPTH {
        return Err(ParseError::too_deep(pos));
    }
    if cursor.eat_word("NOTHING") {
        return Ok(None);
    }
    if cursor.eat_word("HASH") {
        return Err(ParseError::unsupported("PARTITION BY HASH", pos));
    }
    let is_list = cursor.eat_word("LIST");
    if !is_list {
        cursor.expect_word("RANGE")?;
    }
    let columns = cursor.paren_idents()?;
    if !cursor.at(Token::LParen) {
        // Only a new table can take PostgreSQL's form, in which each partition is a table.
        return Err(ParseError::unsupported("PARTITION BY without a list of partitions", pos));
    }
    let partitions = cursor.parenthesized(|cursor| {
        cursor.expect_word("PARTITION")?;
        let name = cursor.any_ident()?;
        cursor.expect_word("VALUES")?;
        let values = if is_list { list(cursor)? } else { PartitionValues::Range(range(cursor)?) };
        let nested = cursor.eat_word("PARTITION");
        let partition_by = if nested { level(cursor, depth + 1)? } else { None };
        Ok(Partition { name, values, partition_by })
    })?;
    Ok(Some(PartitionBy { columns, partitions }))
}

fn list(cursor: &mut Cursor<'_>) -> Result<PartitionValues> {
    cursor.expect_word("IN")?;
    let tuples = cursor.parenthesized(|cursor| {
        if tuple_follows(cursor) { cursor.parenthesized(value) } else { Ok(vec![value(cursor)?]) }
    })?;
    Ok(PartitionValues::List(tuples))
}

/// Whether parentheses enclose the whole next item, unlike in `(1 + 2) * 3`.
fn tuple_follows(cursor: &Cursor<'_>) -> bool {
    cursor.at(Token::LParen)
        && !cursor.subquery_follows()
        && matches!(cursor.after_parens(0).token, Token::Comma | Token::RParen)
}

/// Parses `FROM (values) TO (values)`.
pub(super) fn range(cursor: &mut Cursor<'_>) -> Result<[Vec<PartitionValue>; 2]> {
    cursor.expect_word("FROM")?;
    let from = cursor.parenthesized(value)?;
    cursor.expect_word("TO")?;
    Ok([from, cursor.parenthesized(value)?])
}

fn value(cursor: &mut Cursor<'_>) -> Result<PartitionValue> {
    let keyword = match cursor.peek_word().as_deref() {
        Some("DEFAULT") => PartitionValue::Default,
        Some("MINVALUE") => PartitionValue::Min,
        Some("MAXVALUE") => PartitionValue::Max,
        _ => return Ok(PartitionValue::Expr(Box::new(cursor.expr()?))),
    };
    cursor.next();
    Ok(keyword)
}
