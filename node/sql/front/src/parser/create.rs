//! Parsing of CREATE statements.

use super::cursor::Cursor;
use super::{
    column, constraint, extension, index, partition, partitioned_table, regions, role, schemas,
    sequence, table_source, unsupported, user_type, view,
};
use crate::ast::{
    CreateDatabase, CreateTable, DatabaseRegions, IndexKind, Persistence, Statement,
    TableConstraint, Unsupported,
};
use crate::error::{ParseError, Result};
use crate::lexer::Token;

/// Parses a CREATE statement.
pub(super) fn create(cursor: &mut Cursor<'_>) -> Result<Statement> {
    let start = cursor.pos();
    cursor.expect_word("CREATE")?;
    if cursor.eat_word("DATABASE") {
        return create_database(cursor);
    }
    if cursor.eat_word("SCHEMA") {
        return schemas::create_schema(cursor);
    }
    if let Some(persistence) = table_source::eat_kind(cursor, "TABLE") {
        return create_table(cursor, persistence);
    }
    if role::is_role_at(cursor, 0) {
        return role::create_role(cursor);
    }
    if cursor.eat_word("POLICY") {
        return super::policy::create_policy(cursor);
    }
    if cursor.eat_word("EXTENSION") {
        return extension::create_extension(cursor);
    }
    if cursor.eat_words(&["MATERIALIZED", "VIEW"]) {
        return super::materialized_view::create(cursor);
    }
    if view::creates_view(cursor) {
        return view::create_view(cursor, start);
    }
    if cursor.eat_word("DOMAIN") {
        return super::domain::create_domain(cursor);
    }
    if cursor.eat_word("TYPE") {
        return user_type::create_type(cursor, start);
    }
    if cursor.eat_word("INDEX") {
        return index::create_index(cursor, IndexKind::NonUnique, start);
    }
    if cursor.eat_words(&["UNIQUE", "INDEX"]) {
        return index::create_index(cursor, IndexKind::Unique, start);
    }
    if let Some(persistence) = table_source::eat_kind(cursor, "SEQUENCE") {
        return sequence::create_sequence(cursor, persistence);
    }
    unsupported::object_command(cursor, "CREATE", start)
}

fn create_table(cursor: &mut Cursor<'_>, persistence: Persistence) -> Result<Statement> {
    let if_not_exists = cursor.eat_words(&["IF", "NOT", "EXISTS"]);
    let table = CreateTable::empty(cursor.object_name()?, persistence);
    let mut table = CreateTable { if_not_exists, ..table };
    if cursor.eat_words(&["PARTITION", "OF"]) {
        partitioned_table::partition_of(cursor, &mut table)?;
        table_options(cursor, &mut table)?;
        if table.on_commit.is_some() {
            return Err(ParseError::unsupported("temporary partitions", cursor.pos()));
        }
        return Ok(Statement::CreateTable(Box::new(table)));
    }
    cursor.refuse(&["OF"], "CREATE TABLE ... OF a type")?;
    let names = table_source::column_names(cursor)?;
    if !names.is_empty() || !cursor.at(Token::LParen) {
        table_options(cursor, &mut table)?;
        table.as_query = Some(table_source::as_query(cursor, names)?);
        return Ok(Statement::CreateTable(Box::new(table)));
    }
    cursor.expect(Token::LParen)?;
    if !cursor.eat(Token::RParen) {
        loop {
            element(cursor, &mut table)?;
            if !cursor.eat(Token::Comma) {
                break;
            }
        }
        cursor.expect(Token::RParen)?;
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
            if !cursor.at(Token::LParen) {
                cursor.ident()?;
            }
            cursor.paren_idents()?;
            table.unsupported.push(Unsupported::new("column families", pos));
            return Ok(());
        }
        Some("LIKE") => {
            table.like.push(table_source::like(cursor, table.columns.len())?);
            return Ok(());
        }
        // Followed by a type, the word is the name of a column.
        Some("EXCLUDE")
            if second.as_deref() == Some("USING") || cursor.peek_nth(1) == Token::LParen =>
        {
            return Err(ParseError::unsupported("exclusion constraints", pos));
        }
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
        (Token::Word, Token::LParen) => !matches!(cursor.peek_nth(3), Token::Number),
        _ => false,
    }
}

/// Parses the clauses after the closing parenthesis of a CREATE TABLE, up to AS.
fn table_options(cursor: &mut Cursor<'_>, table: &mut CreateTable) -> Result<()> {
    loop {
        let pos = cursor.pos();
        match cursor.peek_word().as_deref() {
            None => return cursor.expect_end(),
            Some("WITH") if regions::has_region_constraint(cursor) => {
                cursor.next();
                table.region_constraint = Some(regions::region_constraint(cursor)?);
            }
            Some("WITH") => {
                cursor.next();
                index::storage_parameters(cursor)?;
            }
            Some("PARTITION") if table.partition_by.is_some() || table.partition_key.is_some() => {
                return cursor.syntax_here();
            }
            Some("PARTITION") if partitioned_table::is_key(cursor) => {
                table.partition_key = Some(partitioned_table::key(cursor)?);
            }
            Some("PARTITION") => {
                table.partition_by = partition::partition_by(cursor)?;
            }
            Some("LOCALITY") if table.locality.is_none() => {
                cursor.next();
                table.locality = Some(regions::locality(cursor)?);
            }
            Some("INHERITS") => return Err(ParseError::unsupported("INHERITS", pos)),
            Some("INTERLEAVE") => {
                return Err(ParseError::unsupported("INTERLEAVE IN PARENT", pos));
            }
            Some("AS") => return Ok(()),
            Some("ON") if table.on_commit.is_none() => {
                table.on_commit = Some(table_source::on_commit(cursor)?);
            }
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
    let (mut options, mut owner, mut regions) = (0, None, DatabaseRegions::default());
    let (mut collate, mut ctype, mut locale) = (None, None, None);
    loop {
        let pos = cursor.pos();
        let Some(option) = cursor.peek_word() else { break };
        if regions::database_clause(cursor, &mut regions)? {
            options += 1;
            continue;
        }
        if !matches!(
            option.as_str(),
            "OWNER"
                | "TEMPLATE"
                | "ENCODING"
                | "LC_COLLATE"
                | "LC_CTYPE"
                | "CONNECTION"
                | "LOCALE"
                | "LOCALE_PROVIDER"
        ) {
            return cursor.syntax_here();
        }
        cursor.next();
        if option == "CONNECTION" {
            cursor.expect_word("LIMIT")?;
        }
        cursor.eat(Token::Eq);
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
            "LOCALE_PROVIDER" => matches!(value.as_str(), "libc" | "default"),
            _ => matches!(value.as_str(), "C" | "C.UTF-8" | "C.utf8" | "POSIX" | "default"),
        };
        if !acceptable {
            let feature = format!("CREATE DATABASE with {option} {value}");
            return Err(ParseError::unsupported(feature, pos));
        }
        let name = match value.as_str() {
            "default" => None,
            "POSIX" => Some("C".to_owned()),
            other => Some(other.to_owned()),
        };
        match option.as_str() {
            "LC_COLLATE" => collate = name,
            "LC_CTYPE" => ctype = name,
            "LOCALE" => locale = name,
            _ => {}
        }
    }
    let (collate, ctype) = (collate.or_else(|| locale.clone()), ctype.or(locale));
    if with && options == 0 {
        return cursor.syntax_here();
    }
    Ok(Statement::CreateDatabase(CreateDatabase {
        name,
        if_not_exists,
        owner,
        collate,
        ctype,
        regions,
    }))
}
