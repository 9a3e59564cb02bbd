//! COMMENT ON.

use std::fmt::{self, Display, Formatter};

use super::{Ident, Literal, ObjectName, TableOrIndex};

/// `COMMENT ON object IS text`.
#[derive(Clone, Debug)]
pub struct Comment {
    /// The object.
    pub object: CommentObject,
    /// The new comment, or `None` for NULL.
    pub text: Option<String>,
}

/// The object of a COMMENT ON.
#[derive(Clone, Debug)]
#[expect(missing_docs, reason = "each variant is the kind of object of its name")]
pub enum CommentObject {
    Table(ObjectName),
    View(ObjectName),
    MaterializedView(ObjectName),
    Sequence(ObjectName),
    Index(TableOrIndex),
    Column { table: ObjectName, column: Ident },
    Constraint { table: ObjectName, name: Ident },
    Schema(ObjectName),
    Type(ObjectName),
    Domain(ObjectName),
    DomainConstraint { domain: ObjectName, name: Ident },
    Database(Ident),
    Extension(Ident),
}

impl Display for Comment {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let text = self.text.clone().map_or(Literal::Null, Literal::String);
        write!(f, "COMMENT ON {} IS {text}", self.object)
    }
}

impl Display for CommentObject {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Self::Table(name) => write!(f, "TABLE {name}"),
            Self::View(name) => write!(f, "VIEW {name}"),
            Self::MaterializedView(name) => write!(f, "MATERIALIZED VIEW {name}"),
            Self::Sequence(name) => write!(f, "SEQUENCE {name}"),
            Self::Index(name) => write!(f, "INDEX {name}"),
            Self::Column { table, column } => write!(f, "COLUMN {table}.{column}"),
            Self::Constraint { table, name } => write!(f, "CONSTRAINT {name} ON {table}"),
            Self::Schema(name) => write!(f, "SCHEMA {name}"),
            Self::Type(name) => write!(f, "TYPE {name}"),
            Self::Domain(name) => write!(f, "DOMAIN {name}"),
            Self::DomainConstraint { domain, name } => {
                write!(f, "CONSTRAINT {name} ON DOMAIN {domain}")
            }
            Self::Database(name) => write!(f, "DATABASE {name}"),
            Self::Extension(name) => write!(f, "EXTENSION {name}"),
        }
    }
}
