//! CREATE and DROP EXTENSION.

use std::fmt::{self, Display, Formatter};

use super::list::list;
use super::{DropBehavior, Ident, Literal};

/// CREATE EXTENSION.
#[derive(Clone, Debug)]
pub struct CreateExtension {
    /// The name.
    pub name: Ident,
    /// `IF NOT EXISTS`.
    pub if_not_exists: bool,
    /// `SCHEMA`.
    pub schema: Option<Ident>,
    /// `VERSION`.
    pub version: Option<String>,
}

/// DROP EXTENSION.
#[derive(Clone, Debug)]
pub struct DropExtension {
    /// The extensions.
    pub names: Vec<Ident>,
    /// `IF EXISTS`.
    pub if_exists: bool,
    /// `CASCADE` or `RESTRICT`.
    pub behavior: DropBehavior,
}

impl Display for CreateExtension {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let exists = if self.if_not_exists { "IF NOT EXISTS " } else { "" };
        write!(f, "CREATE EXTENSION {exists}{}", self.name)?;
        self.schema.iter().try_for_each(|schema| write!(f, " SCHEMA {schema}"))?;
        let version = self.version.clone().map(Literal::String);
        version.iter().try_for_each(|version| write!(f, " VERSION {version}"))
    }
}

impl Display for DropExtension {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        write!(f, "DROP EXTENSION {}", if self.if_exists { "IF EXISTS " } else { "" })?;
        list(f, &self.names)?;
        self.behavior.fmt(f)
    }
}
