//! Parsing of GRANT, REVOKE, ALTER DEFAULT PRIVILEGES and SHOW GRANTS.

use super::backup_argument;
use super::cursor::Cursor;
use super::role::{database_name, role_name, role_spec, statement};
use crate::ast::{
    AccessStatement, BackupStatement, ColumnPrivilege, DropBehavior, Grant, GrantAction,
    GrantTarget, Privilege, ShowGrants, ShownGrants, Statement, SystemPrivilege,
};
use crate::error::{ParseError, Result};
use crate::lexer::Token;

/// The first words of the kinds of object that have no privileges here.
const UNSUPPORTED_TARGETS: [&str; 10] = [
    "DOMAIN",
    "EXTERNAL",
    "FOREIGN",
    "FUNCTION",
    "LANGUAGE",
    "LARGE",
    "PARAMETER",
    "PROCEDURE",
    "ROUTINE",
    "TYPE",
];

/// The words of a GRANT or REVOKE before its privileges or roles.
#[derive(Clone, Copy)]
struct Head {
    grants: bool,
    /// The word before `OPTION`.
    option: &'static str,
    only_option: bool,
}

/// Parses GRANT and REVOKE.
pub(super) fn grant(cursor: &mut Cursor<'_>) -> Result<Statement> {
    let has_objects = cursor.has_ahead("ON");
    let system_at = if cursor.peek_nth_word(1).as_deref() == Some("GRANT") { 4 } else { 1 };
    let is_system = cursor.peek_nth_word(system_at).as_deref() == Some("SYSTEM")
        && cursor.peek_nth_word(system_at + 1).is_some_and(|it| it != "TO" && it != "FROM");
    let head = head(cursor, if has_objects || is_system { "GRANT" } else { "ADMIN" })?;
    Ok(statement(if is_system {
        cursor.next();
        let items = privileges(cursor, system_privilege)?;
        AccessStatement::SystemPrivileges(tail(cursor, head, items)?)
    } else if has_objects {
        let items = object_privileges(cursor)?;
        cursor.expect_word("ON")?;
        if cursor.eat_words(&["EXTERNAL", "CONNECTION"]) {
            let name = backup_argument::name(cursor)?;
            let grant =
                tail(cursor, head, items.into_iter().filter_map(|it| it.privilege).collect())?;
            return Ok(Statement::Backup(Box::new(BackupStatement::GrantConnection(grant, name))));
        }
        let target = target(cursor)?;
        if items.iter().any(|it| !it.columns.is_empty()) {
            AccessStatement::ColumnPrivileges(tail(cursor, head, items)?, target)
        } else {
            let items = items.into_iter().filter_map(|it| it.privilege).collect();
            AccessStatement::Privileges(tail(cursor, head, items)?, target)
        }
    } else {
        let items = cursor.comma_separated(role_spec)?;
        AccessStatement::Membership(tail(cursor, head, items)?)
    }))
}

fn head(cursor: &mut Cursor<'_>, option: &'static str) -> Result<Head> {
    let grants = cursor.eat_word("GRANT");
    if !grants {
        cursor.expect_word("REVOKE")?;
    }
    let only_option = !grants && cursor.eat_words(&[option, "OPTION", "FOR"]);
    Ok(Head { grants, option, only_option })
}

/// Parses the grantees and what follows them.
fn tail<T>(cursor: &mut Cursor<'_>, head: Head, items: Vec<T>) -> Result<Grant<T>> {
    cursor.expect_word(if head.grants { "TO" } else { "FROM" })?;
    let grantees = cursor.comma_separated(|cursor| {
        cursor.eat_word("GROUP");
        role_spec(cursor)
    })?;
    let with_option = head.grants && cursor.eat_words(&["WITH", head.option, "OPTION"]);
    if cursor.at_word("GRANTED") {
        return Err(ParseError::unsupported("GRANTED BY", cursor.pos()));
    }
    let action = if head.grants {
        GrantAction::Grant { with_option }
    } else {
        let cascade = cursor.drop_behavior() == DropBehavior::Cascade;
        GrantAction::Revoke { only_option: head.only_option, cascade }
    };
    Ok(Grant { action, items, grantees })
}

/// Parses a list of privileges, which is empty for `ALL`.
fn privileges<T>(cursor: &mut Cursor<'_>, one: fn(&mut Cursor<'_>) -> Result<T>) -> Result<Vec<T>> {
    if cursor.eat_word("ALL") {
        cursor.eat_word("PRIVILEGES");
        return Ok(Vec::new());
    }
    cursor.comma_separated(one)
}

/// Parses the privileges on objects, each with any columns.
fn object_privileges(cursor: &mut Cursor<'_>) -> Result<Vec<ColumnPrivilege>> {
    let with_columns = |cursor: &mut Cursor<'_>, privilege| {
        let columns = if cursor.at(Token::LParen) { cursor.paren_idents()? } else { Vec::new() };
        Ok(ColumnPrivilege { privilege, columns })
    };
    if cursor.eat_word("ALL") {
        cursor.eat_word("PRIVILEGES");
        return Ok(vec![with_columns(cursor, None)?]);
    }
    cursor.comma_separated(|cursor| {
        let privilege = privilege(cursor)?;
        with_columns(cursor, Some(privilege))
    })
}

fn privilege(cursor: &mut Cursor<'_>) -> Result<Privilege> {
    let word = cursor.any_ident()?;
    let unsupported = |hint: &str| {
        let feature = format!("the privilege {}", word.value.to_uppercase());
        Err(ParseError {
            hint: Some(hint.to_owned()),
            ..ParseError::unsupported(feature, word.pos)
        })
    };
    match word.as_str() {
        "temp" => Ok(Privilege::Temporary),
        "drop" => {
            unsupported("The owner of an object, and every member of that role, may drop it.")
        }
        "zoneconfig" => unsupported("Use GRANT SYSTEM MODIFYZONECONFIG."),
        "execute" => unsupported("Every user may call the built-in functions."),
        name => Privilege::find(name).ok_or_else(|| {
            let message = format!("unrecognized privilege type \"{name}\"");
            ParseError::syntax(message, word.pos)
        }),
    }
}

fn system_privilege(cursor: &mut Cursor<'_>) -> Result<SystemPrivilege> {
    let word = cursor.any_ident()?;
    SystemPrivilege::find(word.as_str()).ok_or_else(|| {
        let names: Vec<_> = SystemPrivilege::ALL.iter().map(|it| it.name()).collect();
        let message = format!("unrecognized system privilege \"{}\"", word.value);
        let hint = Some(format!("Available: {}.", names.join(", ")));
        ParseError { hint, ..ParseError::syntax(message, word.pos) }
    })
}

/// Parses the objects after `ON`.
fn target(cursor: &mut Cursor<'_>) -> Result<GrantTarget> {
    let pos = cursor.pos();
    if cursor.eat_words(&["ALL", "TABLES", "IN", "SCHEMA"]) {
        return cursor.object_names().map(GrantTarget::AllTables);
    }
    if cursor.eat_words(&["ALL", "SEQUENCES", "IN", "SCHEMA"]) {
        return cursor.object_names().map(GrantTarget::AllSequences);
    }
    // A kind of object is followed by a name. Otherwise the word is the name of a table.
    let second = cursor.peek_nth_word(1).unwrap_or_default();
    let is_kind = matches!(cursor.peek_nth(1), Token::Word)
        && !matches!(second.as_str(), "TO" | "FROM" | "FOR");
    match cursor.peek_word().filter(|_| is_kind).as_deref() {
        Some("DATABASE") => {
            cursor.next();
            cursor.comma_separated(database_name).map(GrantTarget::Databases)
        }
        Some("SCHEMA") => {
            cursor.next();
            cursor.object_names().map(GrantTarget::Schemas)
        }
        Some("SEQUENCE") => {
            cursor.next();
            cursor.object_names().map(GrantTarget::Sequences)
        }
        Some("ALL") => Err(ParseError::unsupported(format!("privileges on ALL {second}"), pos)),
        Some(kind) if UNSUPPORTED_TARGETS.contains(&kind) => {
            Err(ParseError::unsupported(format!("privileges on {kind}"), pos))
        }
        _ => {
            cursor.eat_word("TABLE");
            if cursor.has_ahead("*") {
                let hint = Some("Write ALL TABLES IN SCHEMA database.public.".to_owned());
                return Err(ParseError { hint, ..ParseError::unsupported("table patterns", pos) });
            }
            cursor.object_names().map(GrantTarget::Tables)
        }
    }
}

/// Parses the rest of a statement after `ALTER DEFAULT PRIVILEGES`.
pub(super) fn default_privileges(cursor: &mut Cursor<'_>) -> Result<Statement> {
    let (mut creators, mut schemas) = (Some(Vec::new()), Vec::new());
    loop {
        if cursor.eat_words(&["FOR", "ALL", "ROLES"]) {
            creators = None;
        } else if cursor.eat_words(&["FOR", "ROLE"]) || cursor.eat_words(&["FOR", "USER"]) {
            creators = Some(cursor.comma_separated(role_spec)?);
        } else if cursor.eat_words(&["IN", "SCHEMA"]) {
            schemas = cursor.object_names()?;
        } else {
            break;
        }
    }
    let head = head(cursor, "GRANT")?;
    let items = privileges(cursor, privilege)?;
    cursor.expect_word("ON")?;
    let sequences = match cursor.peek_word().as_deref() {
        Some("TABLES") => false,
        Some("SEQUENCES") => true,
        Some(kind @ ("FUNCTIONS" | "ROUTINES" | "TYPES" | "SCHEMAS")) => {
            let feature = format!("default privileges on {kind}");
            return Err(ParseError::unsupported(feature, cursor.pos()));
        }
        _ => return cursor.syntax_here(),
    };
    cursor.next();
    let grant = tail(cursor, head, items)?;
    Ok(statement(AccessStatement::DefaultPrivileges { creators, schemas, grant, sequences }))
}

/// Whether `[SYSTEM] GRANTS` is next.
pub(super) fn is_shown(cursor: &Cursor<'_>) -> bool {
    cursor.at_word("GRANTS") || cursor.at_words(&["SYSTEM", "GRANTS"])
}

/// Parses `[SYSTEM] GRANTS ...` after `SHOW`.
pub(super) fn show_grants(cursor: &mut Cursor<'_>) -> Result<ShowGrants> {
    let is_system = cursor.eat_word("SYSTEM");
    cursor.expect_word("GRANTS")?;
    let on = if is_system {
        ShownGrants::System
    } else if cursor.eat_words(&["ON", "ROLE"]) {
        let is_named = !cursor.at_end() && cursor.peek_word().as_deref() != Some("FOR");
        ShownGrants::Roles(if is_named { cursor.comma_separated(role_name)? } else { Vec::new() })
    } else if cursor.eat_word("ON") {
        ShownGrants::Objects(target(cursor)?)
    } else {
        ShownGrants::Everything
    };
    let grantees =
        if cursor.eat_word("FOR") { cursor.comma_separated(role_name)? } else { Vec::new() };
    Ok(ShowGrants { on, grantees })
}
