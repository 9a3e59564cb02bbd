//! The schemas of a database.
//!
//! A database begins with one schema, `public`. This initial schema has the id of its database and
//! is stored in the database's descriptor, also after a rename. Every other schema has a descriptor
//! of its own. The temporary schema of a session is named after the session's id.

use std::sync::Arc;

use crdb_sqlfront::ast;
use crdb_value::system_names::{PUBLIC, PUBLIC_OID};
use crdb_value::{SqlError, SqlState};
use prost::Message;

use super::acl::Acl;

const TEMPORARY_PREFIX: &str = "pg_temp_";

/// A schema. Written from `Version::MIGRATIONS` on.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct SchemaDesc {
    #[prost(uint64, tag = "1")]
    pub id: u64,
    #[prost(uint64, tag = "2")]
    pub database: u64,
    /// The name, which is unique in the database.
    #[prost(string, tag = "3")]
    pub name: String,
    #[prost(message, required, tag = "4")]
    pub acl: Acl,
    /// The comment on an initial schema is kept with those of its database.
    #[prost(string, optional, tag = "5")]
    pub comment: Option<String>,
}

impl SchemaDesc {
    /// Returns the initial schema of a database, given its stored name and privileges.
    pub(super) fn initial(database: u64, state: &InitialSchema, acl: &Acl) -> Option<Arc<Self>> {
        let name = state.name()?;
        Some(Arc::new(Self {
            id: database,
            database,
            name: name.to_owned(),
            acl: acl.clone(),
            comment: None,
        }))
    }

    pub fn is_initial(&self) -> bool {
        self.id == self.database
    }

    /// Returns the schema's OID in `pg_namespace`.
    pub fn oid(&self) -> u32 {
        if self.is_initial() { PUBLIC_OID } else { u32::try_from(self.id).unwrap_or(u32::MAX) }
    }

    /// Returns the name of a session's temporary schema.
    pub fn temporary_name(session: u128) -> String {
        format!("{TEMPORARY_PREFIX}{session:032x}")
    }

    /// Returns the session whose temporary schema this is.
    pub(crate) fn session(&self) -> Option<u128> {
        u128::from_str_radix(self.name.strip_prefix(TEMPORARY_PREFIX)?, 16).ok()
    }

    pub fn is_temporary(&self) -> bool {
        self.name.starts_with(TEMPORARY_PREFIX)
    }
}

/// The state of the schema that a database began with.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum InitialSchema {
    /// It has the name `public`.
    #[default]
    Public,
    /// It has another name.
    Renamed(String),
    /// It no longer exists.
    Dropped,
}

impl InitialSchema {
    pub fn named(name: &str) -> Self {
        if name == PUBLIC { Self::Public } else { Self::Renamed(name.to_owned()) }
    }

    pub fn name(&self) -> Option<&str> {
        match self {
            Self::Public => Some(PUBLIC),
            Self::Renamed(name) => Some(name),
            Self::Dropped => None,
        }
    }

    /// Decodes the stored name, which is absent for `public` and empty for a dropped schema.
    pub fn from_stored(name: Option<String>) -> Self {
        match name {
            None => Self::Public,
            Some(name) if name.is_empty() => Self::Dropped,
            Some(name) => Self::Renamed(name),
        }
    }

    pub(super) fn stored(&self) -> Option<String> {
        match self {
            Self::Public => None,
            Self::Renamed(name) => Some(name.clone()),
            Self::Dropped => Some(String::new()),
        }
    }
}

/// The effect of a commit on a temporary table. The numbers are stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq, prost::Enumeration)]
#[repr(i32)]
pub enum OnCommit {
    /// Nothing happens.
    PreserveRows = 0,
    /// The table is emptied.
    DeleteRows = 1,
    /// The table is dropped.
    Drop = 2,
}

impl From<ast::OnCommit> for OnCommit {
    fn from(clause: ast::OnCommit) -> Self {
        match clause {
            ast::OnCommit::PreserveRows => Self::PreserveRows,
            ast::OnCommit::DeleteRows => Self::DeleteRows,
            ast::OnCommit::Drop => Self::Drop,
        }
    }
}

pub fn undefined_schema(name: &str) -> SqlError {
    SqlError::new(SqlState::INVALID_SCHEMA_NAME, format!("schema \"{name}\" does not exist"))
}

/// Returns the error for a schema that was dropped after a statement had resolved its name.
pub fn dropped_schema() -> SqlError {
    SqlError::new(SqlState::INVALID_SCHEMA_NAME, "the schema was dropped meanwhile")
}
