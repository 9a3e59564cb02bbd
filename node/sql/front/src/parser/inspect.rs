//! INSPECT.

use super::cursor::Cursor;
use crate::ast::{Inspect, InspectTarget, Statement};
use crate::error::{ParseError, Result};

pub(super) fn inspect(cursor: &mut Cursor<'_>) -> Result<Statement> {
    cursor.expect_word("INSPECT")?;
    let target = if cursor.eat_word("DATABASE") {
        InspectTarget::Database(cursor.ident()?)
    } else {
        cursor.expect_word("TABLE")?;
        InspectTarget::Tables(cursor.object_names()?)
    };
    let has_time = cursor.eat_words(&["AS", "OF", "SYSTEM", "TIME"]);
    let as_of = has_time.then(|| cursor.expr()).transpose()?;
    let pos = cursor.pos();
    if cursor.eat_word("WITH") {
        return Err(ParseError::unsupported("INSPECT with options", pos));
    }
    Ok(Statement::Inspect(Box::new(Inspect { target, as_of })))
}
