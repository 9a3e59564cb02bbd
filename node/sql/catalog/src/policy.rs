//! Row-level security in its stored form. All of it is written from `Version::V0_2` on.
//!
//! A condition is stored like a view whose query is `SELECT condition`, so it names objects and
//! the columns of its table by id.

use crdb_sqlfront::ast;
use prost::{Enumeration, Message};

use super::ViewDesc;
use super::role::RoleId;

/// The row-level security of a table. Written from `Version::V0_2` on.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct RowSecurity {
    #[prost(bool, tag = "1")]
    pub is_enabled: bool,
    /// Whether the policies also apply to the table's owner.
    #[prost(bool, tag = "2")]
    pub is_forced: bool,
    /// The policies, sorted by name.
    #[prost(message, repeated, tag = "3")]
    pub policies: Vec<Policy>,
}

/// A policy. Written from `Version::V0_2` on.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Policy {
    #[prost(uint32, tag = "1")]
    pub oid: u32,
    #[prost(string, tag = "2")]
    pub name: String,
    #[prost(enumeration = "PolicyCommand", tag = "3")]
    pub command: i32,
    /// Whether a row must satisfy it in addition to one of the permissive policies.
    #[prost(bool, tag = "4")]
    pub is_restrictive: bool,
    /// The roles whose members it applies to.
    #[prost(uint64, repeated, tag = "5")]
    pub roles: Vec<RoleId>,
    /// The condition on existing rows.
    #[prost(message, optional, tag = "6")]
    pub using: Option<ViewDesc>,
    /// The condition on new rows, if it differs.
    #[prost(message, optional, tag = "7")]
    pub check: Option<ViewDesc>,
}

/// The statements that a policy applies to.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Enumeration)]
#[repr(i32)]
pub enum PolicyCommand {
    All = 0,
    Select = 1,
    Insert = 2,
    Update = 3,
    Delete = 4,
}

impl From<ast::PolicyCommand> for PolicyCommand {
    fn from(command: ast::PolicyCommand) -> Self {
        match command {
            ast::PolicyCommand::All => Self::All,
            ast::PolicyCommand::Select => Self::Select,
            ast::PolicyCommand::Insert => Self::Insert,
            ast::PolicyCommand::Update => Self::Update,
            ast::PolicyCommand::Delete => Self::Delete,
        }
    }
}

impl PolicyCommand {
    /// Returns the keyword, and the code in `pg_policy`.
    pub fn names(self) -> (&'static str, &'static str) {
        match self {
            Self::All => ("ALL", "*"),
            Self::Select => ("SELECT", "r"),
            Self::Insert => ("INSERT", "a"),
            Self::Update => ("UPDATE", "w"),
            Self::Delete => ("DELETE", "d"),
        }
    }
}

impl Policy {
    pub fn conditions(&self) -> impl Iterator<Item = &ViewDesc> {
        self.using.iter().chain(&self.check)
    }

    /// Lists the ids of the relations and types that its conditions name, with repetitions.
    pub fn used_objects(&self) -> impl Iterator<Item = u64> {
        self.conditions().flat_map(ViewDesc::used_objects)
    }
}
