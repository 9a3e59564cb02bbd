//! Parsing of CREATE statements.

use sqlparser::parser::Parser;
use sqlparser::tokenizer::Token;

use super::cursor::Cursor;
use super::{partition, unsupported};
use crate::ast::{
    ColumnDef, CreateDatabase, CreateTable, ForeignKey, Ident, IndexColumn, Maintenance, Pos,
    Statement, TableConstraint,
};
use crate::convert::{Result, unsupported_feature};
use crate::error::ParseError;

/// Parses a CREATE statement.
pub(super) fn create(cursor: &mut Cursor<'_>) -> Result<Statement> {
    let start = cursor.pos();
    cursor.expect_word("CREATE")?;
    if cursor.eat_word("DATABASE") {
        return create_database(cursor);
    }
    if cursor.eat_word("TABLE") {
        return create_table(cursor);
    }
    if cursor.eat_word("EXTENSION") {
        cursor.skip_rest();
        return Ok(Statement::Maintenance(Maintenance::CreateExtension));
    }
    for words in [&["TEMP", "TABLE"], &["TEMPORARY", "TABLE"]] {
        if cursor.eat_words(words) {
            return Err(ParseError::unsupported("temporary tables", start));
        }
    }
    if cursor.eat_words(&["UNLOGGED", "TABLE"]) {
        return create_table(cursor);
    }
    unsupported::object_command(cursor, "CREATE", start)
}

fn create_table(cursor: &mut Cursor<'_>) -> Result<Statement> {
    let if_not_exists = cursor.eat_words(&["IF", "NOT", "EXISTS"]);
    let name = cursor.object_name()?;
    let mut table = CreateTable {
        name,
        if_not_exists,
        columns: Vec::new(),
        constraints: Vec::new(),
        as_query: None,
        partition_by: None,
        unsupported: Vec::new(),
    };
    if cursor.peek_word().as_deref() == Some("AS") {
        return Err(ParseError::unsupported("CREATE TABLE AS", cursor.pos()));
    }
    if cursor.eat_words(&["PARTITION", "OF"]) {
        return Err(ParseError::unsupported("CREATE TABLE PARTITION OF", cursor.pos()));
    }
    cursor.expect_open_paren()?;
    if !cursor.eat(&Token::RParen) {
        loop {
            element(cursor, &mut table)?;
            if !cursor.eat_comma() {
                break;
            }
        }
        cursor.expect_close_paren()?;
    }
    table_options(cursor, &mut table)?;
    Ok(Statement::CreateTable(Box::new(table)))
}

/// Parses one column, constraint or index of a CREATE TABLE.
fn element(cursor: &mut Cursor<'_>, table: &mut CreateTable) -> Result<()> {
    let pos = cursor.pos();
    // Unreserved words such as `index` and `family` are valid column names, so they start another
    // kind of element only if no type follows.
    let second = cursor.peek_nth_word(1);
    match cursor.peek_word().as_deref() {
        Some("CONSTRAINT") => {
            cursor.next();
            let name = cursor.ident()?;
            let constraint = constraint(cursor, Some(name))?;
            table.constraints.push(constraint);
            return Ok(());
        }
        Some("PRIMARY" | "UNIQUE" | "CHECK" | "FOREIGN") => {
            let constraint = constraint(cursor, None)?;
            table.constraints.push(constraint);
            return Ok(());
        }
        Some("INDEX") if index_follows(cursor) => {
            let constraint = index(cursor, false, pos)?;
            table.constraints.push(constraint);
            return Ok(());
        }
        Some("INVERTED") if second.as_deref() == Some("INDEX") => {
            cursor.next();
            let constraint = index(cursor, true, pos)?;
            table.constraints.push(constraint);
            return Ok(());
        }
        Some("FAMILY") if index_follows(cursor) => {
            cursor.next();
            if !cursor.at_open_paren() {
                cursor.ident()?;
            }
            cursor.paren_idents()?;
            table.unsupported.push(unsupported_feature("column families", pos));
            return Ok(());
        }
        Some("LIKE") => return Err(ParseError::unsupported("CREATE TABLE (LIKE ...)", pos)),
        Some("EXCLUDE") => return Err(ParseError::unsupported("exclusion constraints", pos)),
        _ => {}
    }
    let column = column(cursor)?;
    table.columns.push(column);
    Ok(())
}

/// Whether `INDEX (` or `INDEX name (` is next, where `name` is not a type that takes a length.
fn index_follows(cursor: &Cursor<'_>) -> bool {
    const TYPES_WITH_LENGTH: [&str; 9] =
        ["VARCHAR", "CHAR", "CHARACTER", "STRING", "DECIMAL", "NUMERIC", "DEC", "BIT", "VARBIT"];
    match cursor.peek_nth(1) {
        Token::LParen => true,
        Token::Word(word) => {
            *cursor.peek_nth(2) == Token::LParen
                && !TYPES_WITH_LENGTH.iter().any(|name| word.value.eq_ignore_ascii_case(name))
        }
        _ => false,
    }
}

fn column(cursor: &mut Cursor<'_>) -> Result<ColumnDef> {
    cursor.check_name()?;
    let name = cursor.library(Parser::parse_identifier)?;
    if matches!(cursor.peek_nth(0), Token::Comma | Token::RParen | Token::EOF) {
        return cursor.syntax_here();
    }
    let ty = cursor.library(Parser::parse_data_type)?;
    let mut column = cursor.converter.column_start(name, ty)?;
    loop {
        let pos = cursor.pos();
        let constraint = if cursor.eat_word("CONSTRAINT") { Some(cursor.ident()?) } else { None };
        if cursor.eat_words(&["NOT", "VISIBLE"]) {
            column.hidden = true;
            continue;
        }
        if cursor.peek_word().as_deref() == Some("AS") {
            computed(cursor)?;
            column.unsupported.push(unsupported_feature("computed columns", pos));
            continue;
        }
        if cursor.eat_words(&["PRIMARY", "KEY"]) {
            if cursor.eat_words(&["USING", "HASH"]) {
                return Err(ParseError::unsupported("hash-sharded indexes", pos));
            }
            deferrable(cursor)?;
            if column.primary_key.is_some() {
                return cursor.syntax_here();
            }
            column.primary_key = Some(constraint);
            continue;
        }
        for words in
            [&["CREATE", "FAMILY"][..], &["CREATE", "IF", "NOT", "EXISTS", "FAMILY"], &["FAMILY"]]
        {
            if cursor.eat_words(words) {
                return Err(ParseError::unsupported("column families", pos));
            }
        }
        // The library would accept these options of other dialects.
        if matches!(
            cursor.peek_word().as_deref(),
            Some("COMMENT" | "AUTO_INCREMENT" | "AUTOINCREMENT")
        ) {
            return cursor.syntax_here();
        }
        match cursor.library(Parser::parse_optional_column_option)? {
            Some(option) => {
                cursor.converter.column_option(&mut column, constraint, option, pos)?;
            }
            None if constraint.is_some() => return cursor.syntax_here(),
            None => return Ok(column),
        }
    }
}

/// Parses `AS (expr) STORED | VIRTUAL`.
fn computed(cursor: &mut Cursor<'_>) -> Result<()> {
    cursor.expect_word("AS")?;
    cursor.expect_open_paren()?;
    cursor.expr()?;
    cursor.expect_close_paren()?;
    if cursor.eat_word("STORED") || cursor.eat_word("VIRTUAL") {
        Ok(())
    } else {
        cursor.syntax_here()
    }
}

/// Parses `[NOT] DEFERRABLE` and `INITIALLY ...`. Only immediate constraints are supported.
fn deferrable(cursor: &mut Cursor<'_>) -> Result<()> {
    let pos = cursor.pos();
    if cursor.eat_word("DEFERRABLE") {
        return Err(ParseError::unsupported("deferrable constraints", pos));
    }
    cursor.eat_words(&["NOT", "DEFERRABLE"]);
    cursor.eat_words(&["INITIALLY", "IMMEDIATE"]);
    Ok(())
}

/// Parses a table constraint, in CREATE TABLE or after ALTER TABLE ADD.
pub(super) fn constraint(cursor: &mut Cursor<'_>, name: Option<Ident>) -> Result<TableConstraint> {
    let pos = cursor.pos();
    if cursor.eat_words(&["PRIMARY", "KEY"]) {
        let columns = index_columns(cursor)?;
        index_options(cursor)?;
        deferrable(cursor)?;
        return Ok(TableConstraint::PrimaryKey { name, columns, pos });
    }
    if cursor.eat_word("UNIQUE") {
        let mut name = name;
        if cursor.eat_word("INDEX") && !cursor.at_open_paren() {
            name = Some(cursor.ident()?);
        }
        let columns = index_columns(cursor)?;
        index_options(cursor)?;
        deferrable(cursor)?;
        return Ok(TableConstraint::Unique { name, columns, pos });
    }
    if cursor.eat_word("CHECK") {
        cursor.expect_open_paren()?;
        let expr = cursor.expr()?;
        cursor.expect_close_paren()?;
        return Ok(TableConstraint::Check { name, expr, pos });
    }
    if cursor.eat_words(&["FOREIGN", "KEY"]) {
        let columns = cursor.paren_idents()?;
        cursor.expect_word("REFERENCES")?;
        let table = cursor.object_name()?;
        let referenced = if cursor.at_open_paren() { cursor.paren_idents()? } else { Vec::new() };
        foreign_key_options(cursor)?;
        let key = ForeignKey { name, columns, table, referenced, pos };
        return Ok(TableConstraint::ForeignKey(key));
    }
    if cursor.eat_word("EXCLUDE") {
        return Err(ParseError::unsupported("exclusion constraints", pos));
    }
    cursor.syntax_here()
}

/// Skips `MATCH ...`, `ON DELETE ...`, `ON UPDATE ...` and `[NOT] DEFERRABLE`.
fn foreign_key_options(cursor: &mut Cursor<'_>) -> Result<()> {
    loop {
        if cursor.eat_word("MATCH") {
            cursor.any_ident()?;
        } else if cursor.eat_words(&["ON", "DELETE"]) || cursor.eat_words(&["ON", "UPDATE"]) {
            let known = cursor.eat_word("CASCADE")
                || cursor.eat_word("RESTRICT")
                || cursor.eat_words(&["NO", "ACTION"])
                || cursor.eat_words(&["SET", "NULL"])
                || cursor.eat_words(&["SET", "DEFAULT"]);
            if !known {
                return cursor.syntax_here();
            }
        } else {
            return deferrable(cursor);
        }
    }
}

fn index(cursor: &mut Cursor<'_>, inverted: bool, pos: Pos) -> Result<TableConstraint> {
    cursor.expect_word("INDEX")?;
    let name = if cursor.at_open_paren() { None } else { Some(cursor.ident()?) };
    let columns = index_columns(cursor)?;
    index_options(cursor)?;
    Ok(TableConstraint::Index { name, columns, inverted, pos })
}

fn index_columns(cursor: &mut Cursor<'_>) -> Result<Vec<IndexColumn>> {
    cursor.expect_open_paren()?;
    let mut columns = Vec::new();
    loop {
        let expr = cursor.expr()?;
        let descending = cursor.eat_word("DESC");
        if !descending {
            cursor.eat_word("ASC");
        }
        columns.push(IndexColumn { expr, descending });
        if !cursor.eat_comma() {
            break;
        }
    }
    cursor.expect_close_paren()?;
    Ok(columns)
}

/// Parses the options of a key or index, and rejects those that would change its meaning.
fn index_options(cursor: &mut Cursor<'_>) -> Result<()> {
    loop {
        let pos = cursor.pos();
        if cursor.eat_words(&["USING", "HASH"]) {
            return Err(ParseError::unsupported("hash-sharded indexes", pos));
        } else if cursor.eat_word("STORING")
            || cursor.eat_word("COVERING")
            || cursor.eat_word("INCLUDE")
        {
            return Err(ParseError::unsupported("indexes that store columns", pos));
        } else if cursor.peek_word().as_deref() == Some("PARTITION") {
            return Err(ParseError::unsupported("PARTITION BY", pos));
        } else if cursor.eat_words(&["NOT", "VISIBLE"]) || cursor.eat_word("VISIBLE") {
            continue;
        } else if cursor.eat_word("WITH") {
            storage_parameters(cursor)?;
        } else if cursor.eat_word("WHERE") {
            return Err(ParseError::unsupported("partial indexes", pos));
        } else {
            return Ok(());
        }
    }
}

/// Parses and discards `(name = value, ...)`. Storage parameters do not affect semantics.
fn storage_parameters(cursor: &mut Cursor<'_>) -> Result<()> {
    cursor.expect_open_paren()?;
    loop {
        cursor.dotted_name()?;
        if cursor.eat_equals() {
            cursor.expr()?;
        }
        if !cursor.eat_comma() {
            break;
        }
    }
    cursor.expect_close_paren()
}

/// Parses the clauses after the closing parenthesis of a CREATE TABLE.
fn table_options(cursor: &mut Cursor<'_>, table: &mut CreateTable) -> Result<()> {
    loop {
        let pos = cursor.pos();
        match cursor.peek_word().as_deref() {
            None => return cursor.expect_end(),
            Some("WITH") => {
                cursor.next();
                storage_parameters(cursor)?;
            }
            Some("PARTITION") if table.partition_by.is_none() => {
                table.partition_by = partition::partition_by(cursor)?;
            }
            Some("LOCALITY") => {
                table.unsupported.push(unsupported_feature("LOCALITY", pos));
                cursor.skip_rest();
            }
            Some("INHERITS") => return Err(ParseError::unsupported("INHERITS", pos)),
            Some("INTERLEAVE") => {
                return Err(ParseError::unsupported("INTERLEAVE IN PARENT", pos));
            }
            Some("AS") => return Err(ParseError::unsupported("CREATE TABLE AS", pos)),
            Some("ON") => return Err(ParseError::unsupported("ON COMMIT", pos)),
            Some("TABLESPACE") => return Err(ParseError::unsupported("tablespaces", pos)),
            Some(_) => return cursor.syntax_here(),
        }
    }
}

/// Parses the rest of a statement after `CREATE DATABASE`.
fn create_database(cursor: &mut Cursor<'_>) -> Result<Statement> {
    let if_not_exists = cursor.eat_words(&["IF", "NOT", "EXISTS"]);
    let name = cursor.ident()?;
    let with = cursor.eat_word("WITH");
    let mut options = 0;
    loop {
        let pos = cursor.pos();
        let Some(option) = cursor.peek_word() else { break };
        let multi_region =
            matches!(option.as_str(), "PRIMARY" | "REGIONS" | "SURVIVE" | "PLACEMENT");
        if multi_region || option == "SECONDARY" {
            return Err(ParseError::unsupported("multi-region databases", pos));
        }
        if !matches!(
            option.as_str(),
            "OWNER" | "TEMPLATE" | "ENCODING" | "LC_COLLATE" | "LC_CTYPE" | "CONNECTION" | "LOCALE"
        ) {
            return cursor.syntax_here();
        }
        cursor.next();
        if option == "CONNECTION" {
            cursor.expect_word("LIMIT")?;
        }
        cursor.eat_equals();
        let value = cursor.setting_text()?;
        options += 1;
        // Tools spell out the defaults, so values that change nothing are accepted.
        let acceptable = match option.as_str() {
            "OWNER" => true,
            "TEMPLATE" => matches!(value.as_str(), "template0" | "template1" | "default"),
            "ENCODING" => matches!(
                value.to_ascii_uppercase().as_str(),
                "UTF8" | "UTF-8" | "UNICODE" | "DEFAULT"
            ),
            "CONNECTION" => matches!(value.as_str(), "-1" | "default"),
            _ => matches!(value.as_str(), "C" | "C.UTF-8" | "POSIX" | "default"),
        };
        if !acceptable {
            let feature = format!("CREATE DATABASE with {option} {value}");
            return Err(ParseError::unsupported(feature, pos));
        }
    }
    if with && options == 0 {
        return cursor.syntax_here();
    }
    Ok(Statement::CreateDatabase(CreateDatabase { name, if_not_exists }))
}
