//! Parsing of COPY.

use super::cursor::Cursor;
use crate::ast::{
    Copy, CopyFormat, CopyHeader, CopyOptions, CopyTarget, ForceQuote, Ident, Pos, Statement,
};
use crate::error::{ParseError, ParseErrorKind, Result};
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
    let (mut options, mut seen) = (CopyOptions::default(), SeenOptions::default());
    if binary {
        seen.add(cursor, "FORMAT", pos)?;
        options.format = CopyFormat::Binary;
    }
    cursor.eat_word("WITH");
    if cursor.at(Token::LParen) {
        option_list(cursor, &mut options, &mut seen)?;
    } else {
        legacy_options(cursor, &mut options, &mut seen)?;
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

/// The names of the options that a COPY has given so far.
#[derive(Default)]
struct SeenOptions(Vec<String>);

impl SeenOptions {
    /// Records an option, and fails if it is repeated. In CockroachDB's grammar only the FORCE
    /// options fail, because releases have let the last value of the others win.
    fn add(&mut self, cursor: &Cursor<'_>, name: &str, pos: Pos) -> Result<()> {
        if !self.0.iter().any(|it| it == name) {
            self.0.push(name.to_owned());
        } else if cursor.is_postgres() || name.starts_with("FORCE_") {
            return Err(ParseError::syntax("conflicting or redundant options", pos));
        }
        Ok(())
    }
}

/// Parses `(FORMAT csv, HEADER true, ...)`.
fn option_list(
    cursor: &mut Cursor<'_>,
    options: &mut CopyOptions,
    seen: &mut SeenOptions,
) -> Result<()> {
    cursor.expect(Token::LParen)?;
    loop {
        let pos = cursor.pos();
        let name = option_name(cursor)?;
        seen.add(cursor, &name, pos)?;
        match name.as_str() {
            "FORMAT" => options.format = format(cursor, pos)?,
            "DELIMITER" => options.delimiter = Some(cursor.setting_text()?),
            "NULL" => options.null = Some(cursor.setting_text()?),
            "QUOTE" => options.quote = Some(cursor.setting_text()?),
            "ESCAPE" => options.escape = Some(cursor.setting_text()?),
            "HEADER" => options.header = header(cursor)?,
            "FORCE_QUOTE" if cursor.eat(Token::Star) => options.force_quote = Some(ForceQuote::All),
            "FORCE_QUOTE" => {
                options.force_quote = Some(ForceQuote::Columns(column_list(cursor, &name, pos)?));
            }
            "FORCE_NOT_NULL" => options.force_not_null = column_list(cursor, &name, pos)?,
            "FORCE_NULL" => options.force_null = column_list(cursor, &name, pos)?,
            // FREEZE is ignored: rows always become visible when their transaction commits.
            "FREEZE" => {
                if boolean_value(cursor)?.0.is_none() {
                    return Err(ParseError::syntax("freeze requires a Boolean value", pos));
                }
            }
            "ENCODING" => encoding(cursor)?,
            _ => return Err(ParseError::unsupported(format!("COPY option {name}"), pos)),
        }
        if !cursor.eat(Token::Comma) {
            break;
        }
    }
    cursor.expect(Token::RParen)
}

/// Parses the value of the FORMAT at `pos`. In PostgreSQL, a quoted one must be lower case.
fn format(cursor: &mut Cursor<'_>, pos: Pos) -> Result<CopyFormat> {
    let written = cursor.setting_text()?;
    let name = if cursor.is_postgres() { written.clone() } else { written.to_ascii_lowercase() };
    match name.as_str() {
        "text" => Ok(CopyFormat::Text),
        "csv" => Ok(CopyFormat::Csv),
        "binary" => Ok(CopyFormat::Binary),
        _ if cursor.is_postgres() => {
            let message = format!("COPY format \"{written}\" not recognized");
            Err(ParseError::new(ParseErrorKind::InvalidParameterValue, message, pos))
        }
        _ => Err(ParseError::unsupported(format!("COPY format {written}"), pos)),
    }
}

/// Parses the name of an option, and returns it in upper case. In quotes it must be lower case.
fn option_name(cursor: &mut Cursor<'_>) -> Result<String> {
    let pos = cursor.pos();
    let name = cursor.word_text()?;
    if name.bytes().any(|byte| byte.is_ascii_uppercase()) {
        return Err(ParseError::syntax(format!("option \"{name}\" not recognized"), pos));
    }
    Ok(name.to_ascii_uppercase())
}

/// Parses the value of an option, which defaults to true, and folds it to lower case.
fn option_value(cursor: &mut Cursor<'_>) -> Result<String> {
    if matches!(cursor.peek_nth(0), Token::Comma | Token::RParen) {
        return Ok("true".to_owned());
    }
    Ok(cursor.setting_text()?.to_ascii_lowercase())
}

/// Like [`option_value`], and also returns the Boolean that the value stands for. In PostgreSQL, 0
/// and 1 do so only without quotes.
fn boolean_value(cursor: &mut Cursor<'_>) -> Result<(Option<bool>, String)> {
    let takes_digits =
        !cursor.is_postgres() || !(cursor.at(Token::String) || cursor.at(Token::Word));
    let value = option_value(cursor)?;
    let boolean = match value.as_str() {
        "true" | "on" => Some(true),
        "false" | "off" => Some(false),
        "0" | "1" if takes_digits => Some(value == "1"),
        _ => None,
    };
    Ok((boolean, value))
}

/// Parses the value of HEADER.
fn header(cursor: &mut Cursor<'_>) -> Result<CopyHeader> {
    let pos = cursor.pos();
    let (boolean, value) = boolean_value(cursor)?;
    match boolean {
        Some(true) => Ok(CopyHeader::Present),
        Some(false) => Ok(CopyHeader::Absent),
        None if value == "match" => Ok(CopyHeader::Match),
        None => Err(ParseError::syntax("header requires a Boolean value or \"match\"", pos)),
    }
}

/// Parses the `(column, ...)` of the option at `pos`.
fn column_list(cursor: &mut Cursor<'_>, option: &str, pos: Pos) -> Result<Vec<Ident>> {
    if cursor.at(Token::LParen) {
        return cursor.parenthesized(listed_column);
    }
    // Any option takes `*` or a single value without a syntax error.
    if !cursor.eat(Token::Star) {
        option_value(cursor)?;
    }
    let option = option.to_ascii_lowercase();
    let message = format!("argument to option \"{option}\" must be a list of column names");
    Err(ParseError::new(ParseErrorKind::InvalidParameterValue, message, pos))
}

/// Parses an item of an option's list, which may also be a string or a Boolean keyword.
fn listed_column(cursor: &mut Cursor<'_>) -> Result<Ident> {
    let pos = cursor.pos();
    match cursor.peek_nth(0) {
        Token::String => Ok(Ident { value: cursor.setting_text()?, quoted: true, pos }),
        _ if cursor.at_any_word(&["TRUE", "FALSE", "ON"]) => cursor.any_ident(),
        _ => cursor.ident(),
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
fn legacy_options(
    cursor: &mut Cursor<'_>,
    options: &mut CopyOptions,
    seen: &mut SeenOptions,
) -> Result<()> {
    loop {
        let pos = cursor.pos();
        let Some(name) = cursor.peek_word() else { return Ok(()) };
        if name == "WHERE" {
            return Ok(());
        }
        cursor.next();
        let option = match name.as_str() {
            "FORCE" => {
                let option = legacy_force(cursor, options)?;
                seen.add(cursor, option, pos)?;
                continue;
            }
            "CSV" | "BINARY" => "FORMAT",
            "DELIMITERS" => "DELIMITER",
            other => other,
        };
        seen.add(cursor, option, pos)?;
        let mut text = || {
            cursor.eat_word("AS");
            cursor.setting_text()
        };
        match name.as_str() {
            "CSV" => options.format = CopyFormat::Csv,
            "BINARY" => options.format = CopyFormat::Binary,
            "HEADER" => options.header = CopyHeader::Present,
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

/// Parses what follows FORCE in the legacy syntax, and returns the option's name.
fn legacy_force(cursor: &mut Cursor<'_>, options: &mut CopyOptions) -> Result<&'static str> {
    if cursor.eat_word("QUOTE") {
        options.force_quote = Some(match cursor.eat(Token::Star) {
            true => ForceQuote::All,
            false => ForceQuote::Columns(cursor.comma_separated(Cursor::ident)?),
        });
        return Ok("FORCE_QUOTE");
    }
    let (option, columns) = match cursor.eat_word("NOT") {
        true => ("FORCE_NOT_NULL", &mut options.force_not_null),
        false => ("FORCE_NULL", &mut options.force_null),
    };
    cursor.expect_word("NULL")?;
    *columns = cursor.comma_separated(Cursor::ident)?;
    Ok(option)
}
