//! Parsing of CREATE, ALTER and DROP SEQUENCE, and of the options of identity columns.

use super::cursor::Cursor;
use super::rename::rename;
use crate::ast::{
    AlterSequence, AlteredKind, ColumnChange, ColumnRef, CreateSequence, DropSequence, Identity,
    Persistence, Pos, SequenceOptions, Statement, TableOrIndex,
};
use crate::error::{ParseError, Result};
use crate::lexer::Token;

/// The first words of each unimplemented form of ALTER SEQUENCE.
const UNSUPPORTED_ACTIONS: [&[&str]; 2] = [&["SET", "LOGGED"], &["SET", "UNLOGGED"]];

/// Parses the rest of a statement after `CREATE SEQUENCE`.
pub(super) fn create_sequence(
    cursor: &mut Cursor<'_>,
    persistence: Persistence,
) -> Result<Statement> {
    let if_not_exists = cursor.eat_words(&["IF", "NOT", "EXISTS"]);
    let name = persistence.qualify(cursor.object_name()?);
    let mut options = SequenceOptions::default();
    while !cursor.at_end() {
        option(cursor, &mut options)?;
    }
    Ok(Statement::CreateSequence(Box::new(CreateSequence {
        name,
        if_not_exists,
        persistence,
        options,
    })))
}

/// Parses the rest of a statement after `ALTER SEQUENCE`.
pub(super) fn alter_sequence(cursor: &mut Cursor<'_>) -> Result<Statement> {
    let if_exists = cursor.eat_words(&["IF", "EXISTS"]);
    let name = cursor.object_name()?;
    let relation = TableOrIndex { table: name.clone(), index: None };
    if let Some(rename) = rename(cursor, (AlteredKind::Sequence, if_exists), &relation)? {
        return Ok(rename);
    }
    let pos = cursor.pos();
    if let Some(words) = UNSUPPORTED_ACTIONS.iter().find(|words| cursor.eat_words(words)) {
        let feature = format!("ALTER SEQUENCE ... {}", words.join(" "));
        return Err(ParseError::unsupported(feature, pos));
    }
    let mut options = SequenceOptions::default();
    loop {
        option(cursor, &mut options)?;
        if cursor.at_end() {
            return Ok(Statement::AlterSequence(Box::new(AlterSequence {
                name,
                if_exists,
                options,
            })));
        }
    }
}

/// Parses the rest of a statement after `DROP SEQUENCE`.
pub(super) fn drop_sequence(cursor: &mut Cursor<'_>) -> Result<Statement> {
    let if_exists = cursor.eat_words(&["IF", "EXISTS"]);
    let names = cursor.object_names()?;
    Ok(Statement::DropSequence(DropSequence { names, if_exists, behavior: cursor.drop_behavior() }))
}

/// Parses the optional `(options)` after `AS IDENTITY`.
pub(super) fn identity(cursor: &mut Cursor<'_>, always: bool, pos: Pos) -> Result<Identity> {
    let mut identity =
        Identity { always, sequence_name: None, options: SequenceOptions::default(), pos };
    if !cursor.eat(Token::LParen) {
        return Ok(identity);
    }
    loop {
        let pos = cursor.pos();
        if cursor.eat_words(&["SEQUENCE", "NAME"]) {
            set_once(&mut identity.sequence_name, cursor.object_name()?, pos)?;
        } else {
            option(cursor, &mut identity.options)?;
        }
        if cursor.eat(Token::RParen) {
            return Ok(identity);
        }
    }
}

/// Parses `ALWAYS` or `BY DEFAULT`, and returns whether it is `ALWAYS`.
pub(super) fn is_always(cursor: &mut Cursor<'_>) -> Result<bool> {
    if cursor.eat_words(&["BY", "DEFAULT"]) {
        return Ok(false);
    }
    cursor.expect_word("ALWAYS").map(|()| true)
}

/// Parses one or more of `SET GENERATED ...`, `SET option` and `RESTART`.
pub(super) fn identity_changes(cursor: &mut Cursor<'_>) -> Result<ColumnChange> {
    let (mut always, mut options) = (None, SequenceOptions::default());
    loop {
        let pos = cursor.pos();
        if cursor.eat_words(&["SET", "GENERATED"]) {
            set_once(&mut always, is_always(cursor)?, pos)?;
        } else {
            if cursor.peek_word().as_deref() != Some("RESTART") {
                cursor.expect_word("SET")?;
                if matches!(cursor.peek_word().as_deref(), Some("AS" | "OWNED" | "RESTART")) {
                    return cursor.syntax_here();
                }
            }
            option(cursor, &mut options)?;
        }
        if !matches!(cursor.peek_word().as_deref(), Some("SET" | "RESTART")) {
            return Ok(ColumnChange::SetIdentity { always, options });
        }
    }
}

/// Parses one option into `options`.
fn option(cursor: &mut Cursor<'_>, options: &mut SequenceOptions) -> Result<()> {
    let pos = cursor.pos();
    if cursor.eat_word("AS") {
        set_once(&mut options.ty, cursor.type_name()?, pos)
    } else if cursor.eat_word("INCREMENT") {
        cursor.eat_word("BY");
        set_once(&mut options.increment, cursor.integer()?, pos)
    } else if cursor.eat_word("MINVALUE") {
        set_once(&mut options.min, Some(cursor.integer()?), pos)
    } else if cursor.eat_words(&["NO", "MINVALUE"]) {
        set_once(&mut options.min, None, pos)
    } else if cursor.eat_word("MAXVALUE") {
        set_once(&mut options.max, Some(cursor.integer()?), pos)
    } else if cursor.eat_words(&["NO", "MAXVALUE"]) {
        set_once(&mut options.max, None, pos)
    } else if cursor.eat_word("START") {
        cursor.eat_word("WITH");
        set_once(&mut options.start, cursor.integer()?, pos)
    } else if cursor.eat_word("RESTART") {
        let has_value = cursor.eat_word("WITH")
            || matches!(cursor.peek_nth(0), Token::Number | Token::Plus | Token::Minus);
        let value = if has_value { Some(cursor.integer()?) } else { None };
        set_once(&mut options.restart, value, pos)
    } else if cursor.eat_word("CACHE") {
        set_once(&mut options.cache, cursor.integer()?, pos)
    } else if cursor.eat_word("CYCLE") {
        set_once(&mut options.cycle, true, pos)
    } else if cursor.eat_words(&["NO", "CYCLE"]) {
        set_once(&mut options.cycle, false, pos)
    } else if cursor.eat_words(&["OWNED", "BY"]) {
        set_once(&mut options.owned_by, owner(cursor)?, pos)
    } else {
        cursor.syntax_here()
    }
}

fn set_once<T>(option: &mut Option<T>, value: T, pos: Pos) -> Result<()> {
    if option.replace(value).is_some() {
        let message = "conflicting or redundant options";
        return Err(ParseError::syntax(message, pos));
    }
    Ok(())
}

/// Parses `table.column` or `NONE`.
fn owner(cursor: &mut Cursor<'_>) -> Result<Option<ColumnRef>> {
    let pos = cursor.pos();
    let mut parts = vec![cursor.ident()?];
    while cursor.eat(Token::Period) {
        parts.push(cursor.any_ident()?);
    }
    match parts.as_slice() {
        [only] if only.value == "none" => Ok(None),
        _ if (2..=4).contains(&parts.len()) => Ok(Some(ColumnRef { parts })),
        _ => {
            let hint = Some("Specify OWNED BY table.column or OWNED BY NONE.".to_owned());
            let error = ParseError::syntax("invalid OWNED BY option", pos);
            Err(ParseError { hint, ..error })
        }
    }
}
