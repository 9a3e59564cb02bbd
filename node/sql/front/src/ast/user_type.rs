//! CREATE, ALTER and DROP of types and domains.

use std::fmt::{self, Display, Formatter};

use super::list::list;
use super::{
    Attribute, AttributeAction, CreateDomain, DomainAction, DropBehavior, Ident, Literal,
    ObjectName,
};

/// A statement about enums, composite types or domains.
#[derive(Clone, Debug)]
pub enum TypeStatement {
    /// `CREATE TYPE ... AS ENUM`.
    Create {
        /// The name.
        name: ObjectName,
        /// `IF NOT EXISTS`.
        if_not_exists: bool,
        /// The labels, in their order.
        labels: Vec<String>,
    },
    /// ALTER TYPE.
    Alter {
        /// The type.
        name: ObjectName,
        /// The change.
        action: TypeAction,
    },
    /// `CREATE TYPE name AS (attributes)`.
    CreateComposite(ObjectName, Vec<Attribute>),
    /// An ALTER TYPE that changes attributes.
    AlterAttributes(ObjectName, Vec<AttributeAction>),
    /// CREATE DOMAIN.
    CreateDomain(Box<CreateDomain>),
    /// ALTER DOMAIN.
    AlterDomain(ObjectName, Box<DomainAction>),
    /// DROP TYPE or DROP DOMAIN.
    Drop {
        /// Whether it is DROP DOMAIN.
        is_domain: bool,
        /// The types.
        names: Vec<ObjectName>,
        /// `IF EXISTS`.
        if_exists: bool,
        /// `CASCADE` or `RESTRICT`.
        behavior: DropBehavior,
    },
}

/// The change that an ALTER TYPE makes.
#[derive(Clone, Debug)]
pub enum TypeAction {
    /// `ADD VALUE`.
    AddValue {
        /// The new label.
        label: String,
        /// `IF NOT EXISTS`.
        if_not_exists: bool,
        /// Its place in the order.
        place: LabelPlace,
    },
    /// `RENAME VALUE old TO new`.
    RenameValue(String, String),
    /// `RENAME TO name`.
    Rename(Ident),
}

/// The place of a new value in the order of an enum.
#[derive(Clone, Debug)]
pub enum LabelPlace {
    /// After all others.
    Last,
    /// `BEFORE label`.
    Before(String),
    /// `AFTER label`.
    After(String),
}

impl TypeStatement {
    /// Returns the command tag.
    pub fn tag(&self) -> &'static str {
        match self {
            Self::Create { .. } | Self::CreateComposite(..) => "CREATE TYPE",
            Self::Alter { .. } | Self::AlterAttributes(..) => "ALTER TYPE",
            Self::CreateDomain(_) => "CREATE DOMAIN",
            Self::AlterDomain(..) => "ALTER DOMAIN",
            Self::Drop { is_domain: true, .. } => "DROP DOMAIN",
            Self::Drop { .. } => "DROP TYPE",
        }
    }
}

fn literal(label: &str) -> Literal {
    Literal::String(label.to_owned())
}

fn not_exists(written: bool) -> &'static str {
    if written { "IF NOT EXISTS " } else { "" }
}

impl Display for TypeStatement {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Self::Create { name, if_not_exists, labels } => {
                write!(f, "CREATE TYPE {}{name} AS ENUM (", not_exists(*if_not_exists))?;
                list(f, labels.iter().map(|it| literal(it)))?;
                f.write_str(")")
            }
            Self::Alter { name, action } => write!(f, "ALTER TYPE {name} {action}"),
            Self::CreateComposite(name, attributes) => {
                write!(f, "CREATE TYPE {name} AS (")?;
                list(f, attributes)?;
                f.write_str(")")
            }
            Self::AlterAttributes(name, actions) => {
                write!(f, "ALTER TYPE {name} ")?;
                list(f, actions)
            }
            Self::CreateDomain(create) => create.fmt(f),
            Self::AlterDomain(name, action) => write!(f, "ALTER DOMAIN {name} {action}"),
            Self::Drop { names, if_exists, behavior, .. } => {
                write!(f, "{} {}", self.tag(), if *if_exists { "IF EXISTS " } else { "" })?;
                list(f, names)?;
                behavior.fmt(f)
            }
        }
    }
}

impl Display for TypeAction {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Self::AddValue { label, if_not_exists, place } => {
                write!(f, "ADD VALUE {}{}", not_exists(*if_not_exists), literal(label))?;
                match place {
                    LabelPlace::Last => Ok(()),
                    LabelPlace::Before(other) => write!(f, " BEFORE {}", literal(other)),
                    LabelPlace::After(other) => write!(f, " AFTER {}", literal(other)),
                }
            }
            Self::RenameValue(old, new) => {
                write!(f, "RENAME VALUE {} TO {}", literal(old), literal(new))
            }
            Self::Rename(name) => write!(f, "RENAME TO {name}"),
        }
    }
}
