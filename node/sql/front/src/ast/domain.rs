//! CREATE DOMAIN, ALTER DOMAIN, and the attributes of composite types.

use std::fmt::{self, Display, Formatter};

use super::{Expr, Ident, ObjectName, TypeName};

/// CREATE DOMAIN.
#[derive(Clone, Debug)]
pub struct CreateDomain {
    /// The name.
    pub name: ObjectName,
    /// The base type.
    pub base: TypeName,
    /// `DEFAULT expr`.
    pub default: Option<Expr>,
    /// `NOT NULL`.
    pub not_null: bool,
    /// The CHECK constraints.
    pub checks: Vec<DomainCheck>,
}

/// `[CONSTRAINT name] CHECK (condition)` of a domain.
#[derive(Clone, Debug)]
pub struct DomainCheck {
    /// The name.
    pub name: Option<Ident>,
    /// The condition, in which VALUE is a column.
    pub condition: Expr,
}

/// The change that an ALTER DOMAIN makes.
#[derive(Clone, Debug)]
pub enum DomainAction {
    /// `SET DEFAULT expr`, or `DROP DEFAULT`.
    SetDefault(Option<Expr>),
    /// `SET NOT NULL` if true, or `DROP NOT NULL`.
    SetNotNull(bool),
    /// `ADD ... CHECK`, and whether it is `NOT VALID`.
    AddCheck(DomainCheck, bool),
    /// `DROP CONSTRAINT name`, and whether it has `IF EXISTS`.
    DropCheck(Ident, bool),
    /// `RENAME CONSTRAINT old TO new`.
    RenameCheck(Ident, Ident),
    /// `VALIDATE CONSTRAINT name`.
    ValidateCheck(Ident),
    /// `RENAME TO name`.
    Rename(Ident),
}

/// An attribute of a composite type.
#[derive(Clone, Debug)]
pub struct Attribute {
    /// The name.
    pub name: Ident,
    /// The type.
    pub ty: TypeName,
}

/// One change of an ALTER TYPE to the attributes.
#[derive(Clone, Debug)]
pub enum AttributeAction {
    /// `ADD ATTRIBUTE`.
    Add(Attribute),
    /// `DROP ATTRIBUTE name`, and whether it has `IF EXISTS`.
    Drop(Ident, bool),
    /// `ALTER ATTRIBUTE name TYPE type`.
    SetType(Attribute),
    /// `RENAME ATTRIBUTE old TO new`.
    Rename(Ident, Ident),
}

fn if_exists(written: bool) -> &'static str {
    if written { "IF EXISTS " } else { "" }
}

impl Display for CreateDomain {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        write!(f, "CREATE DOMAIN {} AS {}", self.name, self.base)?;
        f.write_str(if self.not_null { " NOT NULL" } else { "" })?;
        self.checks.iter().try_for_each(|check| write!(f, " {check}"))?;
        self.default.iter().try_for_each(|default| write!(f, " DEFAULT {default}"))
    }
}

impl Display for DomainCheck {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        self.name.iter().try_for_each(|name| write!(f, "CONSTRAINT {name} "))?;
        write!(f, "CHECK ({})", self.condition)
    }
}

impl Display for DomainAction {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Self::SetDefault(Some(default)) => write!(f, "SET DEFAULT {default}"),
            Self::SetDefault(None) => f.write_str("DROP DEFAULT"),
            Self::SetNotNull(true) => f.write_str("SET NOT NULL"),
            Self::SetNotNull(false) => f.write_str("DROP NOT NULL"),
            Self::AddCheck(check, false) => write!(f, "ADD {check}"),
            Self::AddCheck(check, true) => write!(f, "ADD {check} NOT VALID"),
            Self::DropCheck(name, is_optional) => {
                write!(f, "DROP CONSTRAINT {}{name}", if_exists(*is_optional))
            }
            Self::RenameCheck(old, new) => write!(f, "RENAME CONSTRAINT {old} TO {new}"),
            Self::ValidateCheck(name) => write!(f, "VALIDATE CONSTRAINT {name}"),
            Self::Rename(name) => write!(f, "RENAME TO {name}"),
        }
    }
}

impl Display for Attribute {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.name, self.ty)
    }
}

impl Display for AttributeAction {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Self::Add(attribute) => write!(f, "ADD ATTRIBUTE {attribute}"),
            Self::Drop(name, is_optional) => {
                write!(f, "DROP ATTRIBUTE {}{name}", if_exists(*is_optional))
            }
            Self::SetType(Attribute { name, ty }) => write!(f, "ALTER ATTRIBUTE {name} TYPE {ty}"),
            Self::Rename(old, new) => write!(f, "RENAME ATTRIBUTE {old} TO {new}"),
        }
    }
}
