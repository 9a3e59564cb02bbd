//! LOCK TABLE.

use super::cursor::Cursor;
use crate::ast::{LockTable, Statement, TableLockMode};
use crate::error::Result;

pub(super) fn lock_table(cursor: &mut Cursor<'_>) -> Result<Statement> {
    cursor.expect_word("LOCK")?;
    cursor.eat_word("TABLE");
    let names = cursor.comma_separated(|cursor| {
        let only = cursor.eat_word("ONLY");
        cursor.object_name().inspect(|_| cursor.eat_descendants(only))
    })?;
    let mut mode = TableLockMode::AccessExclusive;
    if cursor.eat_word("IN") {
        match TableLockMode::ALL.into_iter().find(|mode| cursor.eat_words(mode.keywords())) {
            Some(named) => mode = named,
            None => return cursor.syntax_here(),
        }
    }
    Ok(Statement::LockTable(LockTable { names, mode, nowait: cursor.eat_word("NOWAIT") }))
}
