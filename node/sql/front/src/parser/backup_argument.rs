//! Parsing of the arguments and options of the statements on backups, and of their SHOW statements.

use super::cursor::Cursor;
use crate::ast::{Argument, BackupOptions, ChainName, CollectionUris, Pos, ShowBackup};
use crate::error::{ParseError, Result};
use crate::lexer::Token;

/// The options that a statement takes.
pub(super) struct KnownOptions {
    pub(super) flags: &'static [&'static str],
    pub(super) values: &'static [&'static str],
    /// CockroachDB's options that fail with 0A000.
    pub(super) unsupported: &'static [&'static str],
}

/// The only option whose value is a secret.
pub(super) const PASSPHRASE: &str = "encryption_passphrase";

const SHOW_OPTIONS: KnownOptions = KnownOptions {
    flags: &["check_files"],
    values: &[PASSPHRASE],
    unsupported: &["as_json", "debug_ids", "incremental_location", "kms", "privileges", "skip"],
};

const TIMES_OPTIONS: KnownOptions = KnownOptions { flags: &[], ..SHOW_OPTIONS };

/// Parses a parameter, or a string that becomes the argument `kind`.
pub(super) fn argument(
    cursor: &mut Cursor<'_>,
    kind: fn(String, Pos) -> Argument,
) -> Result<Argument> {
    let pos = cursor.pos();
    if cursor.at(Token::Placeholder) {
        return Ok(Argument::Placeholder(cursor.placeholder()?, pos));
    }
    Ok(kind(cursor.string()?, pos))
}

/// Parses a name, a string or a parameter.
pub(super) fn name(cursor: &mut Cursor<'_>) -> Result<Argument> {
    if !cursor.at_name() {
        return argument(cursor, plain);
    }
    cursor.ident().map(|name| Argument::Text(name.value, name.pos))
}

/// Returns the argument for a string that is no secret, unless a URI was written in its place.
pub(super) fn plain(text: String, pos: Pos) -> Argument {
    if text.contains("://") { Argument::Uri(text, pos) } else { Argument::Text(text, pos) }
}

/// Parses `'uri'` or `('uri', ...)`.
pub(super) fn collection(cursor: &mut Cursor<'_>) -> Result<CollectionUris> {
    let uri = |cursor: &mut Cursor<'_>| argument(cursor, Argument::Uri);
    let uris =
        if cursor.at(Token::LParen) { cursor.parenthesized(uri)? } else { vec![uri(cursor)?] };
    Ok(CollectionUris(uris))
}

/// Parses `LATEST IN` or `'chain' IN`, if that is next.
pub(super) fn chain(cursor: &mut Cursor<'_>) -> Result<Option<ChainName>> {
    if cursor.peek_nth_word(1).as_deref() != Some("IN") {
        return Ok(None);
    }
    let chain = match cursor.eat_word("LATEST") {
        true => ChainName::Latest,
        false => ChainName::Named(argument(cursor, plain)?),
    };
    cursor.expect_word("IN")?;
    Ok(Some(chain))
}

/// Like [`chain`], for a statement that needs one.
pub(super) fn required_chain(cursor: &mut Cursor<'_>) -> Result<ChainName> {
    let pos = cursor.pos();
    chain(cursor)?.ok_or_else(|| {
        let message = "expected LATEST IN or a subdirectory and IN before the collection";
        ParseError::syntax(message, pos)
    })
}

/// Parses `WITH option, ...` or `WITH OPTIONS (option, ...)`, if that is next.
pub(super) fn with_options(cursor: &mut Cursor<'_>, known: &KnownOptions) -> Result<BackupOptions> {
    if !cursor.eat_word("WITH") {
        return Ok(BackupOptions::default());
    }
    if cursor.eat_word("OPTIONS") && !cursor.at(Token::LParen) {
        return cursor.syntax_here();
    }
    options(cursor, known)
}

/// Parses a list of options, which may be in parentheses.
pub(super) fn options(cursor: &mut Cursor<'_>, known: &KnownOptions) -> Result<BackupOptions> {
    options_with_names(cursor, known).map(|(options, _)| options)
}

/// Like [`options`], and also returns all names, including those of flags that are set to false.
pub(super) fn options_with_names(
    cursor: &mut Cursor<'_>,
    known: &KnownOptions,
) -> Result<(BackupOptions, Vec<&'static str>)> {
    let is_enclosed = cursor.eat(Token::LParen);
    let (mut options, mut seen) = (BackupOptions::default(), Vec::new());
    loop {
        let (pos, word) = (cursor.pos(), cursor.peek_word().unwrap_or_default());
        let find = |names: &[&'static str]| {
            names.iter().copied().find(|name| name.eq_ignore_ascii_case(&word))
        };
        if let Some(name) = find(known.unsupported) {
            return Err(ParseError::unsupported(format!("the option {name}"), pos));
        }
        let Some(name) = find(known.flags).or_else(|| find(known.values)) else {
            let hint =
                format!("The options are {}.", [known.flags, known.values].concat().join(", "));
            let error = ParseError::syntax("unknown option", pos);
            return Err(ParseError { hint: Some(hint), ..error });
        };
        if seen.contains(&name) {
            let message = format!("the option {name} is given more than once");
            return Err(ParseError::syntax(message, pos));
        }
        seen.push(name);
        cursor.next();
        if known.values.contains(&name) {
            if !cursor.eat(Token::Eq) {
                return cursor.syntax_here();
            }
            let kind = if name == PASSPHRASE { Argument::Secret } else { plain };
            options.0.push((name, Some(argument(cursor, kind)?)));
        } else if !cursor.eat(Token::Eq) || cursor.eat_word("TRUE") {
            options.0.push((name, None));
        } else {
            cursor.expect_word("FALSE")?;
        }
        // In ALTER BACKUP SCHEDULE, a comma also precedes the next clause.
        let is_clause = matches!(cursor.peek_nth_word(1).as_deref(), Some("SET" | "EXECUTE"));
        if is_clause || !cursor.eat(Token::Comma) {
            break;
        }
    }
    if is_enclosed {
        cursor.expect(Token::RParen)?;
    }
    Ok((options, seen))
}

/// Parses the rest of a SHOW of backups, external connections or schedules, if that is next.
pub(super) fn show(cursor: &mut Cursor<'_>) -> Result<Option<ShowBackup>> {
    let pos = cursor.pos();
    Ok(Some(if cursor.eat_word("BACKUPS") {
        cursor.expect_word("IN")?;
        ShowBackup::Chains(collection(cursor)?)
    } else if cursor.eat_words(&["BACKUP", "TIMES"]) {
        cursor.expect_word("IN")?;
        ShowBackup::Times(collection(cursor)?, with_options(cursor, &TIMES_OPTIONS)?)
    } else if cursor.eat_word("BACKUP") {
        if let Some(kind @ ("SCHEMAS" | "RANGES" | "VALIDATE" | "CONNECTION")) =
            cursor.peek_word().as_deref()
        {
            return Err(ParseError::unsupported(format!("SHOW BACKUP {kind}"), pos));
        }
        let files = cursor.eat_word("FILES");
        cursor.eat_word("FROM");
        let (chain, collection) = (required_chain(cursor)?, collection(cursor)?);
        let options = with_options(cursor, &SHOW_OPTIONS)?;
        ShowBackup::Contents { files, chain, collection, options }
    } else if cursor.eat_words(&["EXTERNAL", "CONNECTIONS"]) {
        ShowBackup::Connections(None)
    } else if cursor.eat_words(&["EXTERNAL", "CONNECTION"]) {
        ShowBackup::Connections(Some(name(cursor)?))
    } else if cursor.eat_word("SCHEDULES") {
        cursor.eat_words(&["FOR", "BACKUP"]);
        ShowBackup::Schedules(None)
    } else if cursor.eat_word("SCHEDULE") {
        ShowBackup::Schedules(Some(schedule_id(cursor)?))
    } else if cursor.eat_words(&["JOBS", "FOR", "SCHEDULE"]) {
        ShowBackup::ScheduleJobs(schedule_id(cursor)?)
    } else {
        return Ok(None);
    }))
}

fn schedule_id(cursor: &mut Cursor<'_>) -> Result<i64> {
    if matches!(cursor.peek_nth(0), Token::Placeholder | Token::LParen) {
        return Err(ParseError::unsupported(
            "SHOW of a schedule whose ID is no number",
            cursor.pos(),
        ));
    }
    cursor.integer()
}
