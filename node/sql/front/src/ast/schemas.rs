//! The statements on schemas, and the rename of a database.

use std::fmt::{self, Display, Formatter};

use super::list::list;
use super::{DropBehavior, Ident, ObjectName, RoleSpec};

/// CREATE SCHEMA, which has a name, an owner or both.
#[derive(Clone, Debug)]
pub struct CreateSchema {
    /// The name, as `[database.]schema`. Without one, the schema is named after its owner.
    pub name: Option<ObjectName>,
    /// `IF NOT EXISTS`.
    pub if_not_exists: bool,
    /// `AUTHORIZATION`.
    pub owner: Option<RoleSpec>,
}

/// DROP SCHEMA.
#[derive(Clone, Debug)]
pub struct DropSchema {
    /// The schemas.
    pub names: Vec<ObjectName>,
    /// `IF EXISTS`.
    pub if_exists: bool,
    /// `CASCADE` or `RESTRICT`.
    pub behavior: DropBehavior,
}

/// `ALTER SCHEMA ... RENAME TO`.
#[derive(Clone, Debug)]
pub struct RenameSchema {
    /// The schema.
    pub name: ObjectName,
    /// The new name.
    pub to: Ident,
}

/// `ALTER DATABASE ... RENAME TO`.
#[derive(Clone, Debug)]
pub struct RenameDatabase {
    /// The database.
    pub name: Ident,
    /// The new name.
    pub to: Ident,
}

/// `ALTER ... SET SCHEMA`.
#[derive(Clone, Debug)]
pub struct SetSchema {
    /// The kind of object that was written.
    pub kind: MovedKind,
    /// The object.
    pub name: ObjectName,
    /// `IF EXISTS`.
    pub if_exists: bool,
    /// The new schema.
    pub schema: Ident,
}

/// A kind of object that can move to another schema.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "each variant is the keyword of its name")]
pub enum MovedKind {
    Table,
    Sequence,
    View,
    MaterializedView,
    Type,
    Domain,
}

impl SetSchema {
    /// Returns the command tag.
    pub fn tag(&self) -> &'static str {
        match self.kind {
            MovedKind::Table => "ALTER TABLE",
            MovedKind::Sequence => "ALTER SEQUENCE",
            MovedKind::View => "ALTER VIEW",
            MovedKind::MaterializedView => "ALTER MATERIALIZED VIEW",
            MovedKind::Type => "ALTER TYPE",
            MovedKind::Domain => "ALTER DOMAIN",
        }
    }
}

impl Display for CreateSchema {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        write!(f, "CREATE SCHEMA{}", if self.if_not_exists { " IF NOT EXISTS" } else { "" })?;
        self.name.iter().try_for_each(|name| write!(f, " {name}"))?;
        self.owner.iter().try_for_each(|owner| write!(f, " AUTHORIZATION {owner}"))
    }
}

impl Display for DropSchema {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        write!(f, "DROP SCHEMA {}", if self.if_exists { "IF EXISTS " } else { "" })?;
        list(f, &self.names)?;
        self.behavior.fmt(f)
    }
}

impl Display for RenameSchema {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        write!(f, "ALTER SCHEMA {} RENAME TO {}", self.name, self.to)
    }
}

impl Display for RenameDatabase {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        write!(f, "ALTER DATABASE {} RENAME TO {}", self.name, self.to)
    }
}

impl Display for SetSchema {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let exists = if self.if_exists { "IF EXISTS " } else { "" };
        write!(f, "{} {exists}{} SET SCHEMA {}", self.tag(), self.name, self.schema)
    }
}
