//! Parsing of the ALTER TABLE actions that change constraints.

use super::cursor::Cursor;
use super::{constraint, unsupported};
use crate::ast::{
    AddPrimaryKey, AlterTable, AlterTableAction, ObjectName, Pos, Statement, TableConstraint,
};
use crate::convert::Result;
use crate::error::ParseError;

/// Parses the actions after `ALTER TABLE name`. One unimplemented action makes the whole statement
/// unsupported.
pub(super) fn actions(
    cursor: &mut Cursor<'_>,
    table: ObjectName,
    if_exists: bool,
    start: Pos,
) -> Result<Statement> {
    let mut actions = Vec::new();
    loop {
        let action = if adds_constraint(cursor) {
            cursor.next();
            match constraint::table_constraint(cursor)? {
                (TableConstraint::PrimaryKey { name, columns, pos }, _) => {
                    if !actions.is_empty() || cursor.eat_comma() {
                        let feature = "ADD PRIMARY KEY together with other changes";
                        return Err(ParseError::unsupported(feature, pos));
                    }
                    let add = AddPrimaryKey { table, if_exists, name, columns, pos };
                    return Ok(Statement::AddPrimaryKey(add));
                }
                (constraint, not_valid) => {
                    AlterTableAction::AddConstraint { constraint: Box::new(constraint), not_valid }
                }
            }
        } else if cursor.eat_words(&["DROP", "CONSTRAINT"]) {
            let if_exists = cursor.eat_words(&["IF", "EXISTS"]);
            let name = cursor.ident()?;
            AlterTableAction::DropConstraint { name, if_exists, behavior: cursor.drop_behavior() }
        } else if cursor.eat_words(&["VALIDATE", "CONSTRAINT"]) {
            AlterTableAction::ValidateConstraint(cursor.ident()?)
        } else if cursor.at_end() {
            return cursor.syntax_here();
        } else {
            cursor.skip_rest();
            return Ok(unsupported::alter_statement("TABLE", start));
        };
        actions.push(action);
        if !cursor.eat_comma() {
            return Ok(Statement::AlterTable(AlterTable { table, if_exists, actions }));
        }
    }
}

/// Whether `ADD [CONSTRAINT name]` and an implemented kind of constraint follow.
fn adds_constraint(cursor: &Cursor<'_>) -> bool {
    let is_named = cursor.peek_nth_word(1).as_deref() == Some("CONSTRAINT");
    let kind = cursor.peek_nth_word(if is_named { 3 } else { 1 });
    cursor.peek_word().as_deref() == Some("ADD")
        && matches!(kind.as_deref(), Some("PRIMARY" | "UNIQUE" | "CHECK" | "FOREIGN"))
}
