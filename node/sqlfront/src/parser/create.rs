//! Parsing of CREATE statements.

use sqlparser::tokenizer::Token;

use super::cursor::Cursor;
use super::{column, constraint, index, partition, role, sequence, unsupported};
use crate::ast::{CreateDatabase, CreateTable, IndexKind, Maintenance, Statement, TableConstraint};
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
    if role::is_role_at(cursor, 0) {
        return role::create_role(cursor);
    }
    if cursor.eat_word("EXTENSION") {
        cursor.skip_rest();
        return Ok(Statement::Maintenance(Maintenance::CreateExtension));
    }
    if cursor.eat_word("INDEX") {
        return index::create_index(cursor, IndexKind::NonUnique, start);
    }
    if cursor.eat_words(&["UNIQUE", "INDEX"]) {
        return index::create_index(cursor, IndexKind::Unique, start);
    }
    if cursor.eat_word("SEQUENCE") || cursor.eat_words(&["UNLOGGED", "SEQUENCE"]) {
        return sequence::create_sequence(cursor);
    }
    for temporary in ["TEMP", "TEMPORARY"] {
        if cursor.eat_words(&[temporary, "TABLE"]) {
            return Err(ParseError::unsupported("temporary tables", start));
        }
        if cursor.eat_words(&[temporary, "SEQUENCE"]) {
            return Err(ParseError::unsupported("temporary sequences", start));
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
        Some("CONSTRAINT" | "PRIMARY" | "UNIQUE" | "CHECK" | "FOREIGN") => {
            // NOT VALID has no effect, because a new table has no rows to validate.
            let (constraint, _) = constraint::table_constraint(cursor)?;
            table.constraints.push(constraint);
            return Ok(());
        }
        Some("INDEX") if index_follows(cursor) => {
            cursor.next();
            let index = index::inline_index(cursor, IndexKind::NonUnique, pos)?;
            table.constraints.push(TableConstraint::Index(index));
            return Ok(());
        }
        Some("INVERTED") if second.as_deref() == Some("INDEX") => {
            return Err(ParseError::unsupported("inverted indexes", pos));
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
    let column = column::column(cursor)?;
    table.columns.push(column);
    Ok(())
}

/// Whether `INDEX (` or `INDEX name (` is next, and not a column with a type such as `char(3)`.
fn index_follows(cursor: &Cursor<'_>) -> bool {
    match (cursor.peek_nth(1), cursor.peek_nth(2)) {
        (Token::LParen, _) => true,
        (Token::Word(_), Token::LParen) => !matches!(cursor.peek_nth(3), Token::Number(..)),
        _ => false,
    }
}

/// Parses the clauses after the closing parenthesis of a CREATE TABLE.
fn table_options(cursor: &mut Cursor<'_>, table: &mut CreateTable) -> Result<()> {
    loop {
        let pos = cursor.pos();
        match cursor.peek_word().as_deref() {
            None => return cursor.expect_end(),
            Some("WITH") => {
                cursor.next();
                index::storage_parameters(cursor)?;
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
    let (mut options, mut owner) = (0, None);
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
        options += 1;
        if option == "OWNER" {
            owner = (!cursor.eat_word("DEFAULT")).then(|| role::role_spec(cursor)).transpose()?;
            continue;
        }
        let value = cursor.setting_text()?;
        // Tools spell out the defaults, so values that change nothing are accepted.
        let acceptable = match option.as_str() {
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
    Ok(Statement::CreateDatabase(CreateDatabase { name, if_not_exists, owner }))
}
