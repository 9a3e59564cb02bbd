//! Parsing of CREATE, ALTER and DROP ROLE, and of the statements about owners.

use super::cursor::Cursor;
use super::session::default_change;
use crate::ast::{
    AccessStatement, AuditTarget, GrantTarget, Ident, OptionValue, RoleOptions, RoleSpec,
    SetDatabaseDefault, Statement,
};
use crate::error::{ParseError, Result};
use crate::lexer::Token;

/// The attributes that every role has. Tools spell them out.
const DEFAULT_OPTIONS: [&str; 2] = ["INHERIT", "NOREPLICATION"];
/// The first words of the unimplemented attributes and actions.
const UNSUPPORTED_OPTIONS: [&str; 7] =
    ["NOINHERIT", "REPLICATION", "ROLE", "ADMIN", "USER", "RENAME", "IN"];

pub(super) fn statement(statement: AccessStatement) -> Statement {
    Statement::Access(Box::new(statement))
}

/// Whether the word `offset` tokens ahead names roles as the kind of object.
pub(super) fn is_role_at(cursor: &Cursor<'_>, offset: usize) -> bool {
    let word = |at: usize| cursor.peek_nth_word(offset + at).unwrap_or_default();
    let is_mapping = word(1) == "MAPPING" && matches!(word(2).as_str(), "FOR" | "IF");
    matches!(word(0).as_str(), "USER" | "ROLE") && !is_mapping
}

/// Parses the name of a role. As in CockroachDB, it may be written as a string.
pub(super) fn role_name(cursor: &mut Cursor<'_>) -> Result<Ident> {
    if !cursor.at(Token::String) {
        return cursor.ident();
    }
    Ok(Ident { pos: cursor.pos(), value: cursor.string()?, quoted: true })
}

pub(super) fn role_spec(cursor: &mut Cursor<'_>) -> Result<RoleSpec> {
    if cursor.eat_word("CURRENT_USER") || cursor.eat_word("CURRENT_ROLE") {
        return Ok(RoleSpec::CurrentUser);
    }
    if cursor.eat_word("SESSION_USER") {
        return Ok(RoleSpec::SessionUser);
    }
    role_name(cursor).map(RoleSpec::Named)
}

/// Parses the rest of a statement after `CREATE`.
pub(super) fn create_role(cursor: &mut Cursor<'_>) -> Result<Statement> {
    let is_user = cursor.eat_word("USER");
    if !is_user {
        cursor.expect_word("ROLE")?;
    }
    let if_not_exists = cursor.eat_words(&["IF", "NOT", "EXISTS"]);
    let name = role_name(cursor)?;
    let (mut options, mut member_of) = (RoleOptions::default(), Vec::new());
    cursor.eat_word("WITH");
    while !cursor.at_end() {
        if cursor.eat_words(&["IN", "ROLE"]) {
            member_of.extend(cursor.comma_separated(role_spec)?);
        } else {
            option(cursor, &mut options)?;
        }
    }
    options.login = options.login.or(is_user.then_some(true));
    Ok(statement(AccessStatement::CreateRole { name, if_not_exists, options, member_of }))
}

/// Parses ALTER ROLE and ALTER USER.
pub(super) fn alter_role(cursor: &mut Cursor<'_>) -> Result<Statement> {
    cursor.next();
    cursor.next();
    if cursor.eat_word("ALL") {
        return role_setting(cursor, None);
    }
    let if_exists = cursor.eat_words(&["IF", "EXISTS"]);
    let (role, mut options) = (role_spec(cursor)?, RoleOptions::default());
    if !if_exists && matches!(cursor.peek_word().as_deref(), Some("SET" | "RESET" | "IN" | "AUDIT"))
    {
        return role_setting(cursor, Some(role));
    }
    cursor.eat_word("WITH");
    while !cursor.at_end() {
        option(cursor, &mut options)?;
    }
    Ok(statement(AccessStatement::AlterRole { role, if_exists, options }))
}

/// Parses `AUDIT SET ...`, or `[IN DATABASE name]` and `SET ...` or `RESET ...`.
fn role_setting(cursor: &mut Cursor<'_>, role: Option<RoleSpec>) -> Result<Statement> {
    if cursor.eat_word("AUDIT") {
        return audit_setting(cursor, AuditTarget::Role(role));
    }
    let database = cursor.eat_words(&["IN", "DATABASE"]).then(|| cursor.ident()).transpose()?;
    let (name, value, pos) = default_change(cursor)?;
    // As an unknown variable, it would bring the password into the audit log.
    if name.as_deref() == Some("password") {
        let message = "write ALTER ROLE name PASSWORD 'text', without SET";
        return Err(ParseError::syntax(message, pos));
    }
    Ok(match (role, database) {
        (None, Some(database)) => {
            Statement::SetDatabaseDefault(SetDatabaseDefault { database, name, value, pos })
        }
        (role, database) => statement(AccessStatement::RoleDefault { role, database, name, value }),
    })
}

/// Parses the rest of a statement after `DROP`.
pub(super) fn drop_role(cursor: &mut Cursor<'_>) -> Result<Statement> {
    cursor.next();
    let if_exists = cursor.eat_words(&["IF", "EXISTS"]);
    let names = cursor.comma_separated(role_name)?;
    Ok(statement(AccessStatement::DropRole { names, if_exists }))
}

fn option(cursor: &mut Cursor<'_>, options: &mut RoleOptions) -> Result<()> {
    let pos = cursor.pos();
    let is_repeated = if cursor.eat_word("PASSWORD") || cursor.eat_words(&["ENCRYPTED", "PASSWORD"])
    {
        options.password.replace(option_value(cursor)?).is_some()
    } else if cursor.eat_words(&["VALID", "UNTIL"]) {
        options.valid_until.replace(option_value(cursor)?).is_some()
    } else if cursor.eat_words(&["CONNECTION", "LIMIT"]) {
        options.connection_limit.replace(cursor.integer()?).is_some()
    } else {
        let word = cursor.peek_word().unwrap_or_default();
        let value = !word.starts_with("NO");
        let is_repeated = match word.as_str() {
            "LOGIN" | "NOLOGIN" => options.login.replace(value).is_some(),
            "CREATEDB" | "NOCREATEDB" => options.create_db.replace(value).is_some(),
            "CREATEROLE" | "NOCREATEROLE" => options.create_role.replace(value).is_some(),
            "BYPASSRLS" | "NOBYPASSRLS" => options.bypass_rls.replace(value).is_some(),
            "NOSUPERUSER" => std::mem::replace(&mut options.no_superuser, true),
            "SUPERUSER" => {
                let hint = Some("Use GRANT admin TO the role.".to_owned());
                return Err(ParseError { hint, ..ParseError::unsupported("SUPERUSER", pos) });
            }
            word if DEFAULT_OPTIONS.contains(&word) => false,
            word if UNSUPPORTED_OPTIONS.contains(&word) => {
                return Err(ParseError::unsupported(format!("the role option {word}"), pos));
            }
            _ => return cursor.syntax_here(),
        };
        cursor.next();
        is_repeated
    };
    if is_repeated {
        let message = "conflicting or redundant options";
        return Err(ParseError::syntax(message, pos));
    }
    Ok(())
}

fn option_value(cursor: &mut Cursor<'_>) -> Result<OptionValue> {
    if cursor.eat_word("NULL") {
        return Ok(OptionValue::Null);
    }
    let pos = cursor.pos();
    if cursor.at(Token::Placeholder) {
        return Ok(OptionValue::Placeholder(cursor.placeholder()?, pos));
    }
    Ok(OptionValue::Text(cursor.string()?))
}

/// Whether the statement has the form `ALTER kind ... OWNER TO role`, with nothing but a name
/// before `OWNER`.
pub(super) fn sets_owner(cursor: &Cursor<'_>) -> bool {
    let word = |at: usize| cursor.peek_nth_word(at).unwrap_or_default();
    let mut at = if word(2) == "IF" && word(3) == "EXISTS" { 4 } else { 2 };
    at += usize::from(word(at) == "ONLY");
    // A name has at most three parts.
    while at < 9 && cursor.peek_nth(at + 1) == Token::Period {
        at += 2;
    }
    at += usize::from(word(1) == "TABLE" && cursor.peek_nth(at + 1) == Token::Star);
    matches!(
        word(1).as_str(),
        "DATABASE" | "SCHEMA" | "TABLE" | "SEQUENCE" | "VIEW" | "TYPE" | "DOMAIN"
    ) && word(at + 1) == "OWNER"
        && word(at + 2) == "TO"
}

/// Parses a statement for which [`sets_owner`] holds.
pub(super) fn set_owner(cursor: &mut Cursor<'_>) -> Result<Statement> {
    cursor.expect_word("ALTER")?;
    let kind = cursor.peek_word().unwrap_or_default();
    cursor.next();
    let is_relation = matches!(kind.as_str(), "TABLE" | "SEQUENCE" | "VIEW");
    let if_exists = is_relation && cursor.eat_words(&["IF", "EXISTS"]);
    let only = cursor.eat_word("ONLY");
    let target = match kind.as_str() {
        "DATABASE" => GrantTarget::Databases(vec![database_name(cursor)?]),
        "SCHEMA" => GrantTarget::Schemas(vec![cursor.object_name()?]),
        "SEQUENCE" => GrantTarget::Sequences(vec![cursor.object_name()?]),
        "VIEW" => GrantTarget::Views(vec![cursor.object_name()?]),
        "DOMAIN" => GrantTarget::Domains(vec![cursor.object_name()?]),
        "TYPE" => GrantTarget::Types(vec![cursor.object_name()?]),
        _ => GrantTarget::Tables(vec![cursor.object_name()?]),
    };
    cursor.eat_descendants(only);
    cursor.expect_word("OWNER")?;
    cursor.expect_word("TO")?;
    Ok(statement(AccessStatement::SetOwner { target, if_exists, owner: role_spec(cursor)? }))
}

pub(super) fn database_name(cursor: &mut Cursor<'_>) -> Result<crate::ast::ObjectName> {
    cursor.ident().map(crate::ast::ObjectName::unqualified)
}

/// Parses REASSIGN OWNED.
pub(super) fn reassign_owned(cursor: &mut Cursor<'_>) -> Result<Statement> {
    ["REASSIGN", "OWNED", "BY"].iter().try_for_each(|word| cursor.expect_word(word))?;
    let from = cursor.comma_separated(role_spec)?;
    cursor.expect_word("TO")?;
    Ok(statement(AccessStatement::ReassignOwned { from, to: role_spec(cursor)? }))
}

/// Parses the rest of a statement after `DROP OWNED`.
pub(super) fn drop_owned(cursor: &mut Cursor<'_>) -> Result<Statement> {
    cursor.expect_word("BY")?;
    let roles = cursor.comma_separated(role_spec)?;
    Ok(statement(AccessStatement::DropOwned { roles, behavior: cursor.drop_behavior() }))
}

/// Whether the statement has the form `ALTER TABLE name AUDIT ...`.
pub(super) fn audits_table(cursor: &Cursor<'_>) -> bool {
    let word = |at: usize| cursor.peek_nth_word(at).unwrap_or_default();
    let end = [3, 5, 7].into_iter().find(|at| cursor.peek_nth(*at) != Token::Period);
    matches!(word(1).as_str(), "TABLE" | "VIEW")
        && end.is_some_and(|at| {
            matches!(word(at).as_str(), "AUDIT" | "EXPERIMENTAL_AUDIT")
                && word(at + 1) == "SET"
                && matches!(word(at + 2).as_str(), "READ" | "WRITE" | "OFF")
        })
}

/// Parses a statement for which [`audits_table`] holds.
pub(super) fn audit_table(cursor: &mut Cursor<'_>) -> Result<Statement> {
    cursor.next();
    cursor.next();
    let target = AuditTarget::Table(cursor.object_name()?);
    cursor.next();
    audit_setting(cursor, target)
}

fn audit_setting(cursor: &mut Cursor<'_>, target: AuditTarget) -> Result<Statement> {
    cursor.expect_word("SET")?;
    let (reads, writes) = (cursor.eat_word("READ"), cursor.eat_word("WRITE"));
    if !reads && !writes {
        cursor.expect_word("OFF")?;
    }
    Ok(statement(AccessStatement::Audit { target, reads, writes }))
}
