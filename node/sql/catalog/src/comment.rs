//! The stored form of comments. All are written from `Version::MIGRATIONS` on, each in the
//! descriptor of its object.

use prost::{Enumeration, Message};

/// The initial comment on `public`. pg_dump takes any other for one that a user has set.
const PUBLIC_COMMENT: &str = "standard public schema";

/// The part of a table or view that a comment is on.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Enumeration)]
#[repr(i32)]
pub enum TablePart {
    Whole = 0,
    Column = 1,
    Index = 2,
    Constraint = 3,
}

/// A comment on a table or view, or on one of its parts.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct TableComment {
    #[prost(enumeration = "TablePart", tag = "1")]
    pub part: i32,
    /// The id of the column, or the OID of the index or constraint.
    #[prost(uint32, tag = "2")]
    pub id: u32,
    #[prost(string, tag = "3")]
    pub text: String,
}

/// A comment on a part of a new table, which has no id yet.
pub struct NamedComment {
    pub part: TablePart,
    pub name: String,
    pub text: String,
}

/// The comments on a database and on its schema `public`.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct DatabaseComments {
    #[prost(string, optional, tag = "1")]
    pub database: Option<String>,
    /// Absent for the initial comment, and empty for none.
    #[prost(string, optional, tag = "2")]
    public: Option<String>,
}

impl DatabaseComments {
    pub fn set_public(&mut self, text: Option<String>) {
        self.public = Some(text.unwrap_or_default()).filter(|it| it != PUBLIC_COMMENT);
    }

    pub(super) fn of_public(&self) -> Option<&str> {
        Some(self.public.as_deref().unwrap_or(PUBLIC_COMMENT)).filter(|it| !it.is_empty())
    }
}
