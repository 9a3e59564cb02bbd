//! Parsing of the actions of ALTER TABLE and ALTER INDEX.

use super::cursor::Cursor;
use super::{column, constraint, index, policy, sequence};
use crate::ast::{
    AddPrimaryKey, AlterRelation, AlterTable, AlterTableAction, AlteredKind, ColumnChange,
    ConstraintTiming, ObjectName, RelationChange, Statement, TableConstraint, TableOrIndex,
};
use crate::error::{ParseError, Result};
use crate::lexer::Token;

/// The actions that only tune PostgreSQL's storage, and have no operand.
const STORAGE_ACTIONS: [&[&str]; 7] = [
    &["SET", "LOGGED"],
    &["SET", "UNLOGGED"],
    &["SET", "WITHOUT", "CLUSTER"],
    &["SET", "WITHOUT", "OIDS"],
    &["REPLICA", "IDENTITY", "DEFAULT"],
    &["REPLICA", "IDENTITY", "FULL"],
    &["REPLICA", "IDENTITY", "NOTHING"],
];

/// The first words of the actions that are not implemented.
const UNSUPPORTED_ACTIONS: [&[&str]; 13] = [
    &["ENABLE"],
    &["DISABLE"],
    &["INHERIT"],
    &["NO", "INHERIT"],
    &["OF"],
    &["NOT", "OF"],
    &["ATTACH", "PARTITION"],
    &["DETACH", "PARTITION"],
    &["DEPENDS", "ON"],
    &["SET", "TABLESPACE"],
    &["SET", "ACCESS", "METHOD"],
    &["SET", "SCHEMA"],
    &["OWNER", "TO"],
];

/// The first words of the actions that are statements of their own.
const SOLE_ACTIONS: [&[&str]; 4] =
    [&["CONFIGURE", "ZONE"], &["SPLIT", "AT"], &["UNSPLIT"], &["SCATTER"]];

/// Parses the action after `ALTER INDEX name`.
pub(super) fn index_action(
    cursor: &mut Cursor<'_>,
    name: TableOrIndex,
    if_exists: bool,
) -> Result<Statement> {
    let kind = AlteredKind::Index;
    let clause = if cursor.eat_word("ALTER") {
        cursor.eat_word("COLUMN");
        let number = cursor.integer()?;
        column_storage(cursor)?.map(|clause| format!("ALTER COLUMN {number} {clause}"))
    } else {
        parameters(cursor)?
    };
    let Some(change) = clause.map(RelationChange::Storage) else {
        return unsupported_action(cursor, kind);
    };
    Ok(Statement::AlterRelation(Box::new(AlterRelation { kind, if_exists, name, change })))
}

/// Parses the actions after `ALTER TABLE name`.
pub(super) fn actions(
    cursor: &mut Cursor<'_>,
    (table, only): (ObjectName, bool),
    if_exists: bool,
) -> Result<Statement> {
    if let Some(switches) = policy::switches(cursor, &table, if_exists)? {
        return Ok(switches);
    }
    let actions = match cursor.eat_word("RENAME") {
        true => vec![rename_action(cursor)?],
        false => cursor.comma_separated(action)?,
    };
    if let [AlterTableAction::AddConstraint { constraint, .. }] = actions.as_slice()
        && let TableConstraint::PrimaryKey { name, columns, pos } = (**constraint).clone()
    {
        return Ok(Statement::AddPrimaryKey(AddPrimaryKey {
            table,
            only,
            if_exists,
            name,
            columns,
            pos,
        }));
    }
    Ok(Statement::AlterTable(AlterTable { table, only, if_exists, actions }))
}

fn rename_action(cursor: &mut Cursor<'_>) -> Result<AlterTableAction> {
    let is_constraint = !cursor.eat_word("COLUMN") && cursor.eat_word("CONSTRAINT");
    let old = cursor.ident()?;
    cursor.expect_word("TO")?;
    let new = cursor.ident()?;
    Ok(match is_constraint {
        true => AlterTableAction::RenameConstraint(old, new),
        false => AlterTableAction::RenameColumn(old, new),
    })
}

fn action(cursor: &mut Cursor<'_>) -> Result<AlterTableAction> {
    let pos = cursor.pos();
    Ok(if cursor.eat_word("ADD") {
        add(cursor)?
    } else if cursor.eat_word("DROP") {
        let is_constraint = !cursor.eat_word("COLUMN") && cursor.eat_word("CONSTRAINT");
        let if_exists = cursor.eat_words(&["IF", "EXISTS"]);
        let (name, behavior) = (cursor.ident()?, cursor.drop_behavior());
        match is_constraint {
            true => AlterTableAction::DropConstraint { name, if_exists, behavior },
            false => AlterTableAction::DropColumn { name, if_exists, behavior },
        }
    } else if cursor.eat_words(&["VALIDATE", "CONSTRAINT"]) {
        AlterTableAction::ValidateConstraint(cursor.ident()?)
    } else if cursor.eat_words(&["ALTER", "CONSTRAINT"]) {
        AlterTableAction::AlterConstraint(cursor.ident()?, constraint::timing(cursor)?)
    } else if cursor.eat_words(&["ALTER", "PRIMARY", "KEY", "USING", "COLUMNS"]) {
        match constraint::primary_key(cursor, None, pos)? {
            TableConstraint::PrimaryKey { columns, .. } => {
                AlterTableAction::AlterPrimaryKey(columns, pos)
            }
            _ => return cursor.syntax_here(),
        }
    } else if cursor.eat_word("ALTER") {
        cursor.eat_word("COLUMN");
        AlterTableAction::AlterColumn(cursor.ident()?, Box::new(column_change(cursor)?))
    } else if policy::eat_switch(cursor).is_some() {
        return Err(policy::mixed_actions_error(cursor));
    } else if let Some(clause) = table_storage(cursor)? {
        AlterTableAction::Storage(clause)
    } else {
        return unsupported_action(cursor, AlteredKind::Table);
    })
}

/// Fails with 0A000 for a known action that is not implemented, and otherwise with a syntax error.
fn unsupported_action<T>(cursor: &mut Cursor<'_>, kind: AlteredKind) -> Result<T> {
    let pos = cursor.pos();
    if let Some(words) = SOLE_ACTIONS.iter().find(|words| cursor.eat_words(words)) {
        let feature = format!("{} with IF EXISTS or with other actions", words.join(" "));
        return Err(ParseError::unsupported(feature, pos));
    }
    match UNSUPPORTED_ACTIONS.iter().find(|words| cursor.eat_words(words)) {
        Some(words) => {
            Err(ParseError::unsupported(format!("{} ... {}", kind.tag(), words.join(" ")), pos))
        }
        None => cursor.syntax_here(),
    }
}

/// Parses the column or constraint after `ADD`.
fn add(cursor: &mut Cursor<'_>) -> Result<AlterTableAction> {
    let is_named = cursor.at_word("CONSTRAINT");
    let word = |offset: usize| cursor.peek_nth_word(offset + if is_named { 2 } else { 0 });
    let words = [0, 1, 2].map(|offset| word(offset).unwrap_or_default());
    match words.each_ref().map(String::as_str) {
        ["PRIMARY", "KEY", "USING"] | ["UNIQUE", "USING", _] => {
            let name = if cursor.eat_word("CONSTRAINT") { Some(cursor.ident()?) } else { None };
            let is_primary = !cursor.eat_word("UNIQUE") && cursor.eat_words(&["PRIMARY", "KEY"]);
            cursor.expect_word("USING")?;
            cursor.expect_word("INDEX")?;
            let (index, pos) = (cursor.ident()?, cursor.pos());
            if constraint::timing(cursor)? != ConstraintTiming::NotDeferrable {
                return Err(ParseError::unsupported("deferrable UNIQUE constraints", pos));
            }
            Ok(AlterTableAction::AddUsingIndex { name, is_primary, index })
        }
        [first, second, _]
            if is_named
                || matches!(first, "PRIMARY" | "UNIQUE" | "CHECK" | "FOREIGN")
                || first == "EXCLUDE" && matches!(second, "USING" | "") =>
        {
            let (constraint, not_valid) = constraint::table_constraint(cursor)?;
            Ok(AlterTableAction::AddConstraint { constraint: Box::new(constraint), not_valid })
        }
        _ => {
            cursor.eat_word("COLUMN");
            let if_not_exists = cursor.eat_words(&["IF", "NOT", "EXISTS"]);
            let column = Box::new(column::column(cursor)?);
            Ok(AlterTableAction::AddColumn { column, if_not_exists })
        }
    }
}

fn column_change(cursor: &mut Cursor<'_>) -> Result<ColumnChange> {
    let pos = cursor.pos();
    Ok(if cursor.eat_word("TYPE") || cursor.eat_words(&["SET", "DATA", "TYPE"]) {
        let ty = cursor.type_name()?;
        let collation = if cursor.eat_word("COLLATE") { Some(cursor.object_name()?) } else { None };
        let using = if cursor.eat_word("USING") { Some(cursor.expr()?) } else { None };
        ColumnChange::Type { ty, collation, using }
    } else if cursor.eat_words(&["SET", "DEFAULT"]) {
        ColumnChange::SetDefault(cursor.expr()?)
    } else if cursor.eat_words(&["DROP", "DEFAULT"]) {
        ColumnChange::DropDefault
    } else if cursor.eat_words(&["SET", "NOT", "NULL"]) {
        ColumnChange::SetNotNull
    } else if cursor.eat_words(&["DROP", "NOT", "NULL"]) {
        ColumnChange::DropNotNull
    } else if cursor.eat_words(&["DROP", "IDENTITY"]) {
        ColumnChange::DropIdentity { if_exists: cursor.eat_words(&["IF", "EXISTS"]) }
    } else if cursor.eat_words(&["DROP", "EXPRESSION"]) {
        ColumnChange::DropExpression { if_exists: cursor.eat_words(&["IF", "EXISTS"]) }
    } else if cursor.eat_words(&["ADD", "GENERATED"]) {
        let always = sequence::is_always(cursor)?;
        cursor.expect_word("AS")?;
        cursor.expect_word("IDENTITY")?;
        ColumnChange::AddIdentity(sequence::identity(cursor, always, pos)?)
    } else if let Some(clause) = column_storage(cursor)? {
        ColumnChange::Storage(clause)
    } else {
        sequence::identity_changes(cursor)?
    })
}

/// Parses a setting of a column's statistics or storage, if one is next.
fn column_storage(cursor: &mut Cursor<'_>) -> Result<Option<String>> {
    if cursor.eat_words(&["SET", "STATISTICS"]) {
        return Ok(Some(format!("SET STATISTICS {}", cursor.integer()?)));
    }
    for word in ["STORAGE", "COMPRESSION"] {
        if cursor.eat_words(&["SET", word]) {
            return Ok(Some(format!("SET {word} {}", cursor.any_ident()?)));
        }
    }
    parameters(cursor)
}

/// Parses a setting of a table's storage, if one is next.
fn table_storage(cursor: &mut Cursor<'_>) -> Result<Option<String>> {
    if let Some(words) = STORAGE_ACTIONS.iter().find(|words| cursor.eat_words(words)) {
        return Ok(Some(words.join(" ")));
    }
    for words in [&["CLUSTER", "ON"][..], &["REPLICA", "IDENTITY", "USING", "INDEX"]] {
        if cursor.eat_words(words) {
            return Ok(Some(format!("{} {}", words.join(" "), cursor.ident()?)));
        }
    }
    parameters(cursor)
}

/// Parses `SET (name = value, ...)` or `RESET (name, ...)`, if one is next. The values are dropped.
fn parameters(cursor: &mut Cursor<'_>) -> Result<Option<String>> {
    let verb = cursor.peek_word().filter(|it| it == "SET" || it == "RESET");
    let has_list = cursor.peek_nth(1) == Token::LParen;
    let Some(verb) = verb.filter(|_| has_list) else { return Ok(None) };
    cursor.next();
    let names = index::storage_parameters(cursor)?;
    Ok(Some(format!("{verb} ({})", names.join(", "))))
}
