//! Parsing of session and transaction statements, such as SET, RESET, USE, BEGIN and COMMIT.

use super::constraint;
use super::cursor::Cursor;
use crate::ast::{
    BeginMode, DiscardTarget, Expr, IsolationLevel, Literal, Pos, SetConstraints,
    SetDatabaseDefault, SetScope, SetValue, Statement, TransactionModes,
};
use crate::error::{ParseError, Result};
use crate::lexer::Token;

/// Parses a session or transaction statement.
pub(super) fn session(cursor: &mut Cursor<'_>) -> Result<Statement> {
    let head = cursor.peek_word().unwrap_or_default();
    cursor.next();
    match head.as_str() {
        "SET" => set(cursor),
        "RESET" => reset(cursor),
        "USE" => {
            let pos = cursor.pos();
            let value = set_value(cursor)?;
            let (scope, name) = (SetScope::Session, "database".to_owned());
            Ok(Statement::SetVariable { scope, name, value, pos })
        }
        "BEGIN" => {
            transaction_word(cursor);
            Ok(Statement::Begin { start: false, modes: modes(cursor)? })
        }
        "START" => {
            cursor.expect_word("TRANSACTION")?;
            Ok(Statement::Begin { start: true, modes: modes(cursor)? })
        }
        "COMMIT" | "END" => {
            if head == "COMMIT" && cursor.at_word("PREPARED") {
                return Err(ParseError::unsupported("two-phase commit", cursor.pos()));
            }
            transaction_word(cursor);
            Ok(Statement::Commit { chain: chain(cursor)? })
        }
        "ABORT" => {
            transaction_word(cursor);
            Ok(Statement::Rollback { chain: chain(cursor)? })
        }
        "ROLLBACK" => {
            if cursor.at_word("PREPARED") {
                return Err(ParseError::unsupported("two-phase commit", cursor.pos()));
            }
            transaction_word(cursor);
            if cursor.eat_word("TO") {
                cursor.eat_word("SAVEPOINT");
                return Ok(Statement::RollbackToSavepoint(cursor.any_ident()?));
            }
            Ok(Statement::Rollback { chain: chain(cursor)? })
        }
        "SAVEPOINT" => Ok(Statement::Savepoint(cursor.any_ident()?)),
        "RELEASE" => {
            cursor.eat_word("SAVEPOINT");
            Ok(Statement::ReleaseSavepoint(cursor.any_ident()?))
        }
        "DISCARD" => discard(cursor),
        _ => {
            cursor.eat_word("PREPARE");
            if cursor.eat_word("ALL") {
                return Ok(Statement::Deallocate(None));
            }
            Ok(Statement::Deallocate(Some(cursor.any_ident()?)))
        }
    }
}

fn discard(cursor: &mut Cursor<'_>) -> Result<Statement> {
    let target = match cursor.peek_word().as_deref() {
        Some("ALL") => DiscardTarget::All,
        Some("PLANS") => DiscardTarget::Plans,
        Some("SEQUENCES") => DiscardTarget::Sequences,
        Some("TEMP" | "TEMPORARY") => DiscardTarget::Temp,
        _ => return cursor.syntax_here(),
    };
    cursor.next();
    Ok(Statement::Discard(target))
}

fn transaction_word(cursor: &mut Cursor<'_>) {
    if !cursor.eat_word("TRANSACTION") {
        cursor.eat_word("WORK");
    }
}

fn chain(cursor: &mut Cursor<'_>) -> Result<bool> {
    if !cursor.eat_word("AND") {
        return Ok(false);
    }
    let negated = cursor.eat_word("NO");
    cursor.expect_word("CHAIN")?;
    Ok(!negated)
}

fn modes(cursor: &mut Cursor<'_>) -> Result<TransactionModes> {
    let mut modes = Vec::new();
    while !cursor.at_end() {
        if !modes.is_empty() {
            cursor.eat(Token::Comma);
        }
        modes.push(mode(cursor)?);
    }
    Ok(TransactionModes { modes })
}

fn mode(cursor: &mut Cursor<'_>) -> Result<BeginMode> {
    if cursor.eat_words(&["ISOLATION", "LEVEL"]) {
        // Every level parses. The session upgrades those that it does not implement.
        let level = if cursor.eat_words(&["READ", "UNCOMMITTED"]) {
            IsolationLevel::ReadUncommitted
        } else if cursor.eat_words(&["READ", "COMMITTED"]) {
            IsolationLevel::ReadCommitted
        } else if cursor.eat_words(&["REPEATABLE", "READ"]) {
            IsolationLevel::RepeatableRead
        } else if cursor.eat_word("SNAPSHOT") {
            IsolationLevel::Snapshot
        } else if cursor.eat_word("SERIALIZABLE") {
            IsolationLevel::Serializable
        } else {
            return cursor.syntax_here();
        };
        return Ok(BeginMode::Isolation(level));
    }
    if cursor.eat_words(&["READ", "ONLY"]) {
        return Ok(BeginMode::ReadOnly(true));
    }
    if cursor.eat_words(&["READ", "WRITE"]) {
        return Ok(BeginMode::ReadOnly(false));
    }
    if cursor.eat_word("DEFERRABLE") {
        return Ok(BeginMode::Deferrable(true));
    }
    if cursor.eat_words(&["NOT", "DEFERRABLE"]) {
        return Ok(BeginMode::Deferrable(false));
    }
    if cursor.eat_word("PRIORITY") {
        return match cursor.peek_word().as_deref() {
            Some(level @ ("LOW" | "NORMAL" | "HIGH")) => {
                cursor.next();
                Ok(BeginMode::Priority(level.to_ascii_lowercase()))
            }
            _ => cursor.syntax_here(),
        };
    }
    if cursor.eat_words(&["AS", "OF", "SYSTEM", "TIME"]) {
        return Ok(BeginMode::AsOf(cursor.expr()?));
    }
    cursor.syntax_here()
}

fn set(cursor: &mut Cursor<'_>) -> Result<Statement> {
    if cursor.eat_words(&["CLUSTER", "SETTING"]) {
        let pos = cursor.pos();
        let name = cursor.dotted_name()?;
        if !cursor.eat(Token::Eq) {
            cursor.expect_word("TO")?;
        }
        let value = if cursor.eat_word("DEFAULT") { None } else { Some(set_member(cursor)?) };
        return Ok(Statement::SetClusterSetting { name, value, pos });
    }
    if cursor.eat_words(&["SESSION", "CHARACTERISTICS", "AS", "TRANSACTION"]) {
        return Ok(Statement::SetSessionCharacteristics(modes(cursor)?));
    }
    if !assignment_at(cursor, 1) && cursor.eat_word("CONSTRAINTS") {
        let names = if cursor.eat_word("ALL") { Vec::new() } else { cursor.object_names()? };
        let deferred = constraint::is_deferred(cursor)?;
        return Ok(Statement::SetConstraints(SetConstraints { names, deferred }));
    }
    let mut scope = SetScope::Session;
    // Before = or TO, the words LOCAL and SESSION are names of variables.
    let after_scope = cursor.peek_nth(1);
    if !matches!(after_scope, Token::Eq) && cursor.peek_nth_word(1).as_deref() != Some("TO") {
        if cursor.eat_word("LOCAL") {
            scope = SetScope::Local;
        } else if cursor.peek_nth_word(1).as_deref() != Some("AUTHORIZATION") {
            cursor.eat_word("SESSION");
        }
    }
    if cursor.eat_word("TRANSACTION") {
        if cursor.eat_word("SNAPSHOT") {
            // The identifier of a snapshot is its read timestamp.
            if !cursor.at(Token::String) {
                return cursor.syntax_here();
            }
            let modes = vec![BeginMode::AsOf(cursor.expr()?)];
            return Ok(Statement::SetTransaction(TransactionModes { modes }));
        }
        if cursor.at_end() {
            return cursor.syntax_here();
        }
        return Ok(Statement::SetTransaction(modes(cursor)?));
    }
    let pos = cursor.pos();
    let (name, value) = assignment(cursor)?;
    Ok(Statement::SetVariable { scope, name, value, pos })
}

/// Parses `ALTER DATABASE name SET ...` or `ALTER DATABASE name RESET ...`.
pub(super) fn database_default(cursor: &mut Cursor<'_>) -> Result<Statement> {
    cursor.expect_word("ALTER")?;
    cursor.expect_word("DATABASE")?;
    let database = cursor.ident()?;
    let (name, value, pos) = default_change(cursor)?;
    Ok(Statement::SetDatabaseDefault(SetDatabaseDefault { database, name, value, pos }))
}

/// Parses the `SET` or `RESET` of a default. The name is `None` for `RESET ALL`.
pub(super) fn default_change(cursor: &mut Cursor<'_>) -> Result<(Option<String>, SetValue, Pos)> {
    let is_set = cursor.eat_word("SET");
    if !is_set {
        cursor.expect_word("RESET")?;
    }
    let pos = cursor.pos();
    let (name, value) = if is_set {
        let (name, value) = assignment(cursor)?;
        (Some(name), value)
    } else if cursor.eat_word("ALL") {
        (None, SetValue::Default)
    } else {
        (Some(reset_name(cursor)?), SetValue::Default)
    };
    // pg_dump quotes names such as "TimeZone", but variables are not case-sensitive.
    Ok((name.map(|name| name.to_lowercase()), value, pos))
}

/// Parses `name = value` or a special form such as `TIME ZONE value`.
fn assignment(cursor: &mut Cursor<'_>) -> Result<(String, SetValue)> {
    Ok(if cursor.eat_words(&["TIME", "ZONE"]) {
        let value = if cursor.eat_word("LOCAL") { SetValue::Default } else { set_value(cursor)? };
        ("timezone".to_owned(), value)
    } else if cursor.at_word("NAMES") && !assignment_at(cursor, 1) {
        cursor.next();
        let value = if cursor.at_end() { SetValue::Default } else { set_value(cursor)? };
        ("client_encoding".to_owned(), value)
    } else if cursor.at_word("ROLE") && !assignment_at(cursor, 1) {
        cursor.next();
        ("role".to_owned(), set_value(cursor)?)
    } else if cursor.eat_words(&["SESSION", "AUTHORIZATION"]) {
        ("session_authorization".to_owned(), set_value(cursor)?)
    } else if cursor.at_word("SCHEMA") && !assignment_at(cursor, 1) {
        cursor.next();
        ("search_path".to_owned(), set_value(cursor)?)
    } else {
        let name = cursor.dotted_name()?;
        let pos = cursor.pos();
        if cursor.eat_words(&["FROM", "CURRENT"]) {
            return Err(ParseError::unsupported("SET ... FROM CURRENT", pos));
        }
        if !cursor.eat(Token::Eq) {
            cursor.expect_word("TO")?;
        }
        (name, set_value(cursor)?)
    })
}

fn assignment_at(cursor: &Cursor<'_>, offset: usize) -> bool {
    matches!(cursor.peek_nth(offset), Token::Eq)
        || cursor.peek_nth_word(offset).as_deref() == Some("TO")
}

fn set_value(cursor: &mut Cursor<'_>) -> Result<SetValue> {
    if cursor.eat_word("DEFAULT") {
        return Ok(SetValue::Default);
    }
    let mut values = vec![set_member(cursor)?];
    while cursor.eat(Token::Comma) {
        values.push(set_member(cursor)?);
    }
    Ok(SetValue::Values(values))
}

/// Parses one value of a SET. A bare word is a string, and anything else is an expression.
fn set_member(cursor: &mut Cursor<'_>) -> Result<Expr> {
    let pos = cursor.pos();
    let word_alone = match cursor.peek_nth(0) {
        Token::Word => matches!(cursor.peek_nth(1), Token::Comma | Token::End),
        _ => false,
    };
    if word_alone {
        let upper = cursor.peek_word();
        if matches!(upper.as_deref(), Some("TRUE" | "FALSE" | "NULL")) {
            return cursor.expr();
        }
        let ident = cursor.any_ident()?;
        return Ok(Expr::Literal(Literal::String(ident.value), pos));
    }
    cursor.expr()
}

fn reset(cursor: &mut Cursor<'_>) -> Result<Statement> {
    if cursor.eat_word("ALL") {
        return Ok(Statement::ResetAll);
    }
    if cursor.eat_words(&["CLUSTER", "SETTING"]) {
        let pos = cursor.pos();
        let name = cursor.dotted_name()?;
        return Ok(Statement::SetClusterSetting { name, value: None, pos });
    }
    cursor.eat_word("SESSION");
    let pos: Pos = cursor.pos();
    Ok(Statement::ResetVariable { name: reset_name(cursor)?, pos })
}

/// Parses the variable of a RESET, which may have a special form such as `TIME ZONE`.
fn reset_name(cursor: &mut Cursor<'_>) -> Result<String> {
    Ok(if cursor.eat_words(&["TIME", "ZONE"]) {
        "timezone".to_owned()
    } else if cursor.eat_words(&["TRANSACTION", "ISOLATION", "LEVEL"]) {
        "transaction_isolation".to_owned()
    } else if cursor.eat_words(&["AUTHORIZATION"]) {
        "session_authorization".to_owned()
    } else {
        cursor.dotted_name()?
    })
}
