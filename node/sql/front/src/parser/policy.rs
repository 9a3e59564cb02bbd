//! Parsing of CREATE, ALTER and DROP POLICY, and of the switches of row-level security.

use super::cursor::Cursor;
use super::role::role_spec;
use crate::ast::{
    Ident, ObjectName, PolicyAction, PolicyClauses, PolicyCommand, PolicyStatement,
    RowSecurityChange, Statement,
};
use crate::error::{ParseError, Result};
use crate::lexer::Token;

fn statement(table: ObjectName, if_exists: bool, action: PolicyAction) -> Statement {
    Statement::Policy(Box::new(PolicyStatement { table, if_exists, action }))
}

/// Parses `name ON table`.
fn subject(cursor: &mut Cursor<'_>) -> Result<(Ident, ObjectName)> {
    let name = cursor.ident()?;
    cursor.expect_word("ON")?;
    Ok((name, cursor.object_name()?))
}

/// Parses the rest of a statement after `CREATE POLICY`.
pub(super) fn create_policy(cursor: &mut Cursor<'_>) -> Result<Statement> {
    let (name, table) = subject(cursor)?;
    let is_restrictive = cursor.eat_words(&["AS", "RESTRICTIVE"]);
    if !is_restrictive {
        cursor.eat_words(&["AS", "PERMISSIVE"]);
    }
    let mut command = PolicyCommand::All;
    if cursor.eat_word("FOR") {
        let found = cursor.peek_word().and_then(|word| PolicyCommand::find(&word));
        command = found.map_or_else(|| cursor.syntax_here(), Ok)?;
        cursor.next();
    }
    let clauses = clauses(cursor)?;
    Ok(statement(table, false, PolicyAction::Create { name, is_restrictive, command, clauses }))
}

/// Parses the rest of a statement after `ALTER POLICY`.
pub(super) fn alter_policy(cursor: &mut Cursor<'_>) -> Result<Statement> {
    let (name, table) = subject(cursor)?;
    let action = match cursor.eat_words(&["RENAME", "TO"]) {
        true => PolicyAction::Rename { name, to: cursor.ident()? },
        false => PolicyAction::Alter { name, clauses: clauses(cursor)? },
    };
    Ok(statement(table, false, action))
}

/// Parses the rest of a statement after `DROP POLICY`.
pub(super) fn drop_policy(cursor: &mut Cursor<'_>) -> Result<Statement> {
    let if_exists = cursor.eat_words(&["IF", "EXISTS"]);
    let (name, table) = subject(cursor)?;
    cursor.drop_behavior();
    Ok(statement(table, if_exists, PolicyAction::Drop { name }))
}

fn clauses(cursor: &mut Cursor<'_>) -> Result<PolicyClauses> {
    let roles = if cursor.eat_word("TO") { cursor.comma_separated(role_spec)? } else { Vec::new() };
    let using = cursor.eat_word("USING").then(|| cursor.in_parens(Cursor::expr)).transpose()?;
    let check =
        cursor.eat_words(&["WITH", "CHECK"]).then(|| cursor.in_parens(Cursor::expr)).transpose()?;
    Ok(PolicyClauses { roles, using, check })
}

/// Consumes an action such as `ENABLE ROW LEVEL SECURITY`.
pub(super) fn eat_switch(cursor: &mut Cursor<'_>) -> Option<RowSecurityChange> {
    let found = RowSecurityChange::ALL.into_iter().find(|(words, _)| {
        cursor.eat_words(&Vec::from_iter(words.split(' ').chain(["ROW", "LEVEL", "SECURITY"])))
    });
    found.map(|(_, change)| change)
}

/// Returns the error for an ALTER TABLE that has a switch among other actions.
pub(super) fn mixed_actions_error(cursor: &Cursor<'_>) -> ParseError {
    let feature = "ROW LEVEL SECURITY together with other actions";
    let hint = Some("Use an ALTER TABLE of its own.".to_owned());
    ParseError { hint, ..ParseError::unsupported(feature, cursor.pos()) }
}

/// Parses the actions of an ALTER TABLE, if they are switches of row-level security.
pub(super) fn switches(
    cursor: &mut Cursor<'_>,
    table: &ObjectName,
    if_exists: bool,
) -> Result<Option<Statement>> {
    let Some(first) = eat_switch(cursor) else { return Ok(None) };
    let mut changes = vec![first];
    while cursor.eat(Token::Comma) {
        changes.push(eat_switch(cursor).ok_or_else(|| mixed_actions_error(cursor))?);
    }
    Ok(Some(statement(table.clone(), if_exists, PolicyAction::Switch(changes))))
}
