//! Statements on row-level security.

use std::fmt::{self, Display, Formatter};

use super::list::list;
use super::{Expr, Ident, ObjectName, RoleSpec};

/// A statement that changes the policies of a table, or switches them on or off.
#[derive(Clone, Debug)]
pub struct PolicyStatement {
    /// The table.
    pub table: ObjectName,
    /// `IF EXISTS`.
    pub if_exists: bool,
    /// The change.
    pub action: PolicyAction,
}

/// The change that a [`PolicyStatement`] makes.
#[derive(Clone, Debug)]
pub enum PolicyAction {
    /// CREATE POLICY.
    Create {
        /// The name.
        name: Ident,
        /// `AS RESTRICTIVE`.
        is_restrictive: bool,
        /// `FOR command`.
        command: PolicyCommand,
        /// The roles and conditions.
        clauses: PolicyClauses,
    },
    /// ALTER POLICY.
    Alter {
        /// The name.
        name: Ident,
        /// The clauses to replace.
        clauses: PolicyClauses,
    },
    /// `ALTER POLICY ... RENAME TO`.
    Rename {
        /// The old name.
        name: Ident,
        /// The new name.
        to: Ident,
    },
    /// DROP POLICY.
    Drop {
        /// The name.
        name: Ident,
    },
    /// `ALTER TABLE ... ROW LEVEL SECURITY`.
    Switch(Vec<RowSecurityChange>),
}

/// The clauses that CREATE POLICY and ALTER POLICY share.
#[derive(Clone, Debug)]
pub struct PolicyClauses {
    /// The roles after `TO`, or none without that clause.
    pub roles: Vec<RoleSpec>,
    /// `USING (condition)`.
    pub using: Option<Expr>,
    /// `WITH CHECK (condition)`.
    pub check: Option<Expr>,
}

super::privilege::keywords! {
    /// The statements that a policy applies to.
    PolicyCommand {
        /// All of them.
        All = "ALL",
        /// Reads.
        Select = "SELECT",
        /// INSERT.
        Insert = "INSERT",
        /// UPDATE, and locking clauses.
        Update = "UPDATE",
        /// DELETE.
        Delete = "DELETE",
    }
}

/// An action of ALTER TABLE on row-level security.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RowSecurityChange {
    /// `ENABLE` or `DISABLE`.
    Enabled(bool),
    /// `FORCE` or `NO FORCE`.
    Forced(bool),
}

impl RowSecurityChange {
    /// All changes, each with its words before `ROW LEVEL SECURITY`.
    pub(crate) const ALL: [(&str, Self); 4] = [
        ("ENABLE", Self::Enabled(true)),
        ("DISABLE", Self::Enabled(false)),
        ("FORCE", Self::Forced(true)),
        ("NO FORCE", Self::Forced(false)),
    ];
}

impl PolicyStatement {
    /// Returns the command tag.
    pub fn tag(&self) -> &'static str {
        match self.action {
            PolicyAction::Create { .. } => "CREATE POLICY",
            PolicyAction::Alter { .. } | PolicyAction::Rename { .. } => "ALTER POLICY",
            PolicyAction::Drop { .. } => "DROP POLICY",
            PolicyAction::Switch(_) => "ALTER TABLE",
        }
    }
}

impl Display for RowSecurityChange {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let words = Self::ALL.iter().find(|(_, it)| it == self).map_or("", |(words, _)| words);
        write!(f, "{words} ROW LEVEL SECURITY")
    }
}

impl Display for PolicyClauses {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        f.write_str(if self.roles.is_empty() { "" } else { " TO " })?;
        list(f, &self.roles)?;
        self.using.iter().try_for_each(|it| write!(f, " USING ({it})"))?;
        self.check.iter().try_for_each(|it| write!(f, " WITH CHECK ({it})"))
    }
}

impl Display for PolicyStatement {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let table = &self.table;
        write!(f, "{} {}", self.tag(), if self.if_exists { "IF EXISTS " } else { "" })?;
        match &self.action {
            PolicyAction::Create { name, is_restrictive, command, clauses } => {
                let kind = if *is_restrictive { " AS RESTRICTIVE" } else { "" };
                write!(f, "{name} ON {table}{kind} FOR {command}{clauses}")
            }
            PolicyAction::Alter { name, clauses } => write!(f, "{name} ON {table}{clauses}"),
            PolicyAction::Rename { name, to } => write!(f, "{name} ON {table} RENAME TO {to}"),
            PolicyAction::Drop { name } => write!(f, "{name} ON {table}"),
            PolicyAction::Switch(changes) => {
                write!(f, "{table} ")?;
                list(f, changes)
            }
        }
    }
}
