//! Parsing of CREATE DOMAIN, ALTER DOMAIN, and the attributes of composite types.

use super::cursor::Cursor;
use crate::ast::{
    Attribute, AttributeAction, CreateDomain, DomainAction, DomainCheck, Expr, Ident, Statement,
    TypeStatement,
};
use crate::error::{ParseError, Result};

/// Parses the rest of a statement after `CREATE DOMAIN`.
pub(super) fn create_domain(cursor: &mut Cursor<'_>) -> Result<Statement> {
    let name = cursor.object_name()?;
    cursor.eat_word("AS");
    let base = cursor.type_name()?;
    let (mut default, mut not_null, mut checks) = (None, None, Vec::new());
    loop {
        cursor.refuse(&["COLLATE"], "COLLATE in a domain")?;
        let (pos, name) = (cursor.pos(), constraint_name(cursor)?);
        if cursor.at_word("CHECK") {
            checks.push(check(cursor, name)?);
        } else if let Some(new) = cursor.eat_choice(&[(&["NULL"], false), (&["NOT", "NULL"], true)])
        {
            if not_null.replace(new) == Some(!new) {
                return Err(ParseError::syntax("conflicting NULL/NOT NULL constraints", pos));
            }
        } else if cursor.eat_word("DEFAULT") {
            if default.replace(cursor.column_default()?).is_some() {
                return Err(ParseError::syntax("multiple default expressions", pos));
            }
        } else if name.is_some() {
            return cursor.syntax_here();
        } else {
            break;
        }
    }
    let create = CreateDomain { name, base, default, not_null: not_null == Some(true), checks };
    Ok(Statement::Type(Box::new(TypeStatement::CreateDomain(Box::new(create)))))
}

fn constraint_name(cursor: &mut Cursor<'_>) -> Result<Option<Ident>> {
    cursor.eat_word("CONSTRAINT").then(|| cursor.ident()).transpose()
}

fn check(cursor: &mut Cursor<'_>, name: Option<Ident>) -> Result<DomainCheck> {
    cursor.expect_word("CHECK")?;
    let condition: Expr = cursor.in_parens(Cursor::expr)?;
    Ok(DomainCheck { name, condition })
}

/// Parses `old TO new`.
fn renaming(cursor: &mut Cursor<'_>) -> Result<(Ident, Ident)> {
    let old = cursor.ident()?;
    cursor.expect_word("TO")?;
    Ok((old, cursor.ident()?))
}

/// Parses an ALTER DOMAIN.
pub(super) fn alter_domain(cursor: &mut Cursor<'_>) -> Result<Statement> {
    cursor.eat_words(&["ALTER", "DOMAIN"]);
    let name = cursor.object_name()?;
    let action = if cursor.eat_words(&["SET", "DEFAULT"]) {
        DomainAction::SetDefault(Some(cursor.expr()?))
    } else if cursor.eat_words(&["DROP", "DEFAULT"]) {
        DomainAction::SetDefault(None)
    } else if cursor.eat_words(&["SET", "NOT", "NULL"]) {
        DomainAction::SetNotNull(true)
    } else if cursor.eat_words(&["DROP", "NOT", "NULL"]) {
        DomainAction::SetNotNull(false)
    } else if cursor.eat_word("ADD") {
        let name = constraint_name(cursor)?;
        DomainAction::AddCheck(check(cursor, name)?, cursor.eat_words(&["NOT", "VALID"]))
    } else if cursor.eat_words(&["DROP", "CONSTRAINT"]) {
        let (if_exists, name) = (cursor.eat_words(&["IF", "EXISTS"]), cursor.ident()?);
        cursor.drop_behavior();
        DomainAction::DropCheck(name, if_exists)
    } else if cursor.eat_words(&["RENAME", "CONSTRAINT"]) {
        renaming(cursor).map(|(old, new)| DomainAction::RenameCheck(old, new))?
    } else if cursor.eat_words(&["VALIDATE", "CONSTRAINT"]) {
        DomainAction::ValidateCheck(cursor.ident()?)
    } else if cursor.eat_words(&["RENAME", "TO"]) {
        DomainAction::Rename(cursor.ident()?)
    } else {
        return cursor.syntax_here();
    };
    Ok(Statement::Type(Box::new(TypeStatement::AlterDomain(name, Box::new(action)))))
}

/// Parses the name and the type of an attribute.
pub(super) fn attribute(cursor: &mut Cursor<'_>) -> Result<Attribute> {
    let name = cursor.ident()?;
    attribute_type(cursor, name)
}

fn attribute_type(cursor: &mut Cursor<'_>, name: Ident) -> Result<Attribute> {
    let ty = cursor.type_name()?;
    cursor.refuse(&["COLLATE"], "COLLATE in a composite type")?;
    Ok(Attribute { name, ty })
}

/// Parses the changes of an ALTER TYPE to attributes. CASCADE concerns only typed tables.
pub(super) fn attribute_actions(cursor: &mut Cursor<'_>) -> Result<Vec<AttributeAction>> {
    if cursor.eat_words(&["RENAME", "ATTRIBUTE"]) {
        let (old, new) = renaming(cursor)?;
        cursor.drop_behavior();
        return Ok(vec![AttributeAction::Rename(old, new)]);
    }
    cursor.comma_separated(|cursor| {
        let action = if cursor.eat_words(&["ADD", "ATTRIBUTE"]) {
            AttributeAction::Add(attribute(cursor)?)
        } else if cursor.eat_words(&["DROP", "ATTRIBUTE"]) {
            let if_exists = cursor.eat_words(&["IF", "EXISTS"]);
            AttributeAction::Drop(cursor.ident()?, if_exists)
        } else if cursor.eat_words(&["ALTER", "ATTRIBUTE"]) {
            let name = cursor.ident()?;
            cursor.eat_words(&["SET", "DATA"]);
            cursor.expect_word("TYPE")?;
            AttributeAction::SetType(attribute_type(cursor, name)?)
        } else {
            return cursor.syntax_here();
        };
        cursor.drop_behavior();
        Ok(action)
    })
}
