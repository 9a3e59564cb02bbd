//! Parsing of COPY.

use super::cursor::Cursor;
use crate::ast::{Copy, CopyFormat, CopyOptions, CopyTarget, Statement};
use crate::error::{ParseError, Result};
use crate::lexer::Token;

/// Parses a COPY statement.
pub(super) fn copy(cursor: &mut Cursor<'_>) -> Result<Statement> {
    let pos = cursor.pos();
    cursor.expect_word("COPY")?;
    // `COPY BINARY t` is the oldest syntax for the format, but `binary` may also be the table.
    let binary = cursor.at_word("BINARY")
        && !matches!(cursor.peek_nth_word(1).as_deref(), None | Some("FROM" | "TO"))
        && cursor.eat_word("BINARY");
    let target = if cursor.at(Token::LParen) {
        CopyTarget::Query(query(cursor)?)
    } else {
        let table = cursor.object_name()?;
        let columns = if cursor.at(Token::LParen) { cursor.paren_idents()? } else { Vec::new() };
        CopyTarget::Table(table, columns)
    };
    let from = cursor.eat_word("FROM");
    if from && matches!(target, CopyTarget::Query(_)) {
        return cursor.syntax_here();
    }
    if !from {
        cursor.expect_word("TO")?;
    }
    let end = if from { "STDIN" } else { "STDOUT" };
    if !cursor.eat_word(end) {
        return match cursor.peek_nth(0) {
            Token::String => Err(server_file_error(cursor)),
            _ if cursor.at_word("PROGRAM") => Err(server_file_error(cursor)),
            _ => cursor.syntax_here(),
        };
    }
    let mut options = CopyOptions::default();
    if binary {
        options.format = CopyFormat::Binary;
    }
    let with = cursor.eat_word("WITH");
    if cursor.at(Token::LParen) {
        option_list(cursor, &mut options)?;
    } else {
        let before = cursor.at_end();
        legacy_options(cursor, &mut options)?;
        if with && before {
            return cursor.syntax_here();
        }
    }
    if cursor.at_word("WHERE") {
        return Err(ParseError::unsupported("COPY ... WHERE", cursor.pos()));
    }
    Ok(Statement::Copy(Box::new(Copy { target, from, options, pos })))
}

/// Returns the error for a COPY that names a file or program on the server.
fn server_file_error(cursor: &Cursor<'_>) -> ParseError {
    let feature = "COPY with a file or program on the server";
    let hint =
        Some("Use \\copy in crdb sql or psql for a file on the client's machine.".to_owned());
    ParseError { hint, ..ParseError::unsupported(feature, cursor.pos()) }
}

/// Parses the parenthesized query of a COPY.
fn query(cursor: &mut Cursor<'_>) -> Result<Box<Statement>> {
    let pos = cursor.pos();
    let query = Box::new(Statement::from(cursor.in_parens(Cursor::data_statement)?));
    let returning = match query.as_ref() {
        Statement::Insert(insert) => Some(&insert.returning),
        Statement::Update(update) => Some(&update.returning),
        Statement::Delete(delete) => Some(&delete.returning),
        Statement::Merge(_) => return Err(ParseError::unsupported("MERGE in COPY", pos)),
        _ => None,
    };
    if returning.is_some_and(Vec::is_empty) {
        return Err(ParseError::unsupported("COPY of a statement without RETURNING", pos));
    }
    Ok(query)
}

/// Parses `(FORMAT csv, HEADER true, ...)`.
fn option_list(cursor: &mut Cursor<'_>, options: &mut CopyOptions) -> Result<()> {
    cursor.expect(Token::LParen)?;
    loop {
        let pos = cursor.pos();
        let Some(name) = cursor.peek_word() else { return cursor.syntax_here() };
        cursor.next();
        match name.as_str() {
            "FORMAT" => {
                let format = cursor.setting_text()?;
                options.format = match format.to_ascii_lowercase().as_str() {
                    "text" => CopyFormat::Text,
                    "csv" => CopyFormat::Csv,
                    "binary" => CopyFormat::Binary,
                    _ => {
                        return Err(ParseError::unsupported(format!("COPY format {format}"), pos));
                    }
                };
            }
            "DELIMITER" => options.delimiter = Some(cursor.setting_text()?),
            "NULL" => options.null = Some(cursor.setting_text()?),
            "QUOTE" => options.quote = Some(cursor.setting_text()?),
            "ESCAPE" => options.escape = Some(cursor.setting_text()?),
            "HEADER" => options.header = bool_option(cursor)?,
            // FREEZE is ignored: rows always become visible when their transaction commits.
            "FREEZE" => drop(bool_option(cursor)?),
            "ENCODING" => encoding(cursor)?,
            _ => return Err(ParseError::unsupported(format!("COPY option {name}"), pos)),
        }
        if !cursor.eat(Token::Comma) {
            break;
        }
    }
    cursor.expect(Token::RParen)
}

/// Parses the value of a boolean option, which defaults to true.
fn bool_option(cursor: &mut Cursor<'_>) -> Result<bool> {
    if matches!(cursor.peek_nth(0), Token::Comma | Token::RParen) {
        return Ok(true);
    }
    let pos = cursor.pos();
    let text = cursor.setting_text()?;
    match text.to_ascii_lowercase().as_str() {
        "true" | "on" | "1" => Ok(true),
        "false" | "off" | "0" => Ok(false),
        _ => Err(ParseError::unsupported(
            format!("{text} as the value of a boolean COPY option"),
            pos,
        )),
    }
}

fn encoding(cursor: &mut Cursor<'_>) -> Result<()> {
    let pos = cursor.pos();
    let name = cursor.setting_text()?;
    if matches!(name.to_ascii_uppercase().as_str(), "UTF8" | "UTF-8" | "UNICODE") {
        return Ok(());
    }
    Err(ParseError::unsupported(format!("COPY in encoding {name}"), pos))
}

/// Parses the legacy option syntax, such as `CSV HEADER DELIMITER AS ';'`.
fn legacy_options(cursor: &mut Cursor<'_>, options: &mut CopyOptions) -> Result<()> {
    loop {
        let pos = cursor.pos();
        let Some(name) = cursor.peek_word() else { return Ok(()) };
        if name == "WHERE" {
            return Ok(());
        }
        cursor.next();
        let mut text = || {
            cursor.eat_word("AS");
            cursor.setting_text()
        };
        match name.as_str() {
            "CSV" => options.format = CopyFormat::Csv,
            "BINARY" => options.format = CopyFormat::Binary,
            "HEADER" => options.header = true,
            "FREEZE" => {}
            "DELIMITER" | "DELIMITERS" => options.delimiter = Some(text()?),
            "NULL" => options.null = Some(text()?),
            "QUOTE" => options.quote = Some(text()?),
            "ESCAPE" => options.escape = Some(text()?),
            "ENCODING" => encoding(cursor)?,
            _ => return Err(ParseError::unsupported(format!("COPY option {name}"), pos)),
        }
    }
}
