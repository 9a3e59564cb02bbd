//! Unimplemented statements, which are recognised by their first keywords and fail with 0A000.

use super::cursor::Cursor;
use crate::ast::{Pos, Statement, Unsupported};
use crate::error::Result;

/// The first keywords of unimplemented PostgreSQL and CockroachDB statements, with optional hints.
const HEADS: &[(&str, Option<&str>)] = &[
    ("ALTER", None),
    ("CALL", None),
    ("DO", None),
    ("EXPERIMENTAL", Some("Use INSPECT in place of EXPERIMENTAL SCRUB.")),
    ("EXPORT", None),
    ("IMPORT", None),
    ("LISTEN", None),
    ("LOAD", None),
    ("NOTIFY", None),
    ("SCRUB", Some("Use INSPECT.")),
    ("SECURITY", None),
    ("SPLIT", None),
    ("UNLISTEN", None),
    ("UNSPLIT", None),
    ("SCATTER", None),
    ("CONFIGURE", None),
    ("CHANGEFEED", None),
    ("TRACE", None),
];

/// Parses an unimplemented statement. Fails with a syntax error if its first keyword is unknown.
pub(super) fn unsupported(cursor: &mut Cursor<'_>) -> Result<Statement> {
    let pos = cursor.pos();
    let Some(head) = cursor.peek_word() else { return cursor.syntax_here() };
    let Some((_, hint)) = HEADS.iter().find(|(known, _)| *known == head) else {
        return cursor.syntax_here();
    };
    if head == "ALTER" {
        cursor.next();
        return object_command(cursor, "ALTER", pos);
    }
    cursor.skip_rest();
    let hint = hint.map(str::to_owned);
    Ok(Statement::Unsupported(Unsupported { feature: head, hint, pos }))
}

/// The object kinds that can follow CREATE, ALTER and DROP.
const OBJECTS: [&str; 43] = [
    "ACCESS METHOD",
    "AGGREGATE",
    "BACKUP",
    "CAST",
    "CHANGEFEED",
    "COLLATION",
    "CONVERSION",
    "DATABASE",
    "DEFAULT PRIVILEGES",
    "DOMAIN",
    "EVENT TRIGGER",
    "EXTENSION",
    "FOREIGN TABLE",
    "FUNCTION",
    "GROUP",
    "INDEX",
    "INVERTED INDEX",
    "LANGUAGE",
    "MATERIALIZED VIEW",
    "OPERATOR",
    "OWNED",
    "PARTITION",
    "PROCEDURE",
    "PUBLICATION",
    "RANGE",
    "ROLE",
    "ROUTINE",
    "RULE",
    "SCHEDULE",
    "SCHEMA",
    "SEQUENCE",
    "SERVER",
    "STATISTICS",
    "SUBSCRIPTION",
    "SYSTEM",
    "TABLE",
    "TABLESPACE",
    "TENANT",
    "TEXT SEARCH",
    "TRIGGER",
    "TYPE",
    "USER",
    "VIEW",
];

/// The modifiers that can come between the verb and the object kind.
const QUALIFIERS: [&str; 10] = [
    "OR",
    "REPLACE",
    "UNIQUE",
    "TEMP",
    "TEMPORARY",
    "LOCAL",
    "GLOBAL",
    "RECURSIVE",
    "TRUSTED",
    "VIRTUAL",
];

/// Returns the placeholder statement for an unimplemented ALTER.
pub(super) fn alter_statement(object: &str, pos: Pos) -> Statement {
    Statement::Unsupported(Unsupported { feature: format!("ALTER {object}"), hint: None, pos })
}

/// Parses the CREATE, ALTER or DROP of an unimplemented kind of object.
pub(super) fn object_command(cursor: &mut Cursor<'_>, verb: &str, pos: Pos) -> Result<Statement> {
    let mut qualifiers = 0;
    while cursor.peek_word().is_some_and(|word| QUALIFIERS.contains(&word.as_str())) {
        cursor.next();
        qualifiers += 1;
        if qualifiers > QUALIFIERS.len() {
            return cursor.syntax_here();
        }
    }
    for object in OBJECTS {
        let words: Vec<&str> = object.split(' ').collect();
        if cursor.eat_words(&words) {
            cursor.skip_rest();
            if verb == "ALTER" {
                return Ok(alter_statement(object, pos));
            }
            let feature = format!("{verb} {object}");
            return Ok(Statement::Unsupported(Unsupported { feature, hint: None, pos }));
        }
    }
    cursor.syntax_here()
}
