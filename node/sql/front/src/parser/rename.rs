//! Parsing of the renaming of tables, indexes and sequences.

use super::cursor::Cursor;
use crate::ast::{AlterRelation, AlteredKind, RelationChange, Statement, TableOrIndex};
use crate::error::Result;

/// Parses `RENAME TO name`, if that is next.
pub(super) fn rename(
    cursor: &mut Cursor<'_>,
    (kind, if_exists): (AlteredKind, bool),
    name: &TableOrIndex,
) -> Result<Option<Statement>> {
    if !cursor.eat_words(&["RENAME", "TO"]) {
        return Ok(None);
    }
    let (name, change) = (name.clone(), RelationChange::Rename(cursor.object_name()?));
    Ok(Some(Statement::AlterRelation(Box::new(AlterRelation { kind, if_exists, name, change }))))
}
