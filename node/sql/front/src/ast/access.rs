//! Statements on roles, privileges and owners.

use std::fmt::{self, Debug, Display, Formatter};

use super::list::list;
use super::{
    ColumnPrivilege, DropBehavior, GrantTarget, Ident, ObjectName, Pos, Privilege, SetValue,
    SystemPrivilege,
};

/// A statement that changes roles, privileges or owners.
#[derive(Clone, Debug)]
pub enum AccessStatement {
    /// CREATE ROLE, and CREATE USER, which implies LOGIN.
    CreateRole {
        /// The name.
        name: Ident,
        /// `IF NOT EXISTS`.
        if_not_exists: bool,
        /// The attributes.
        options: RoleOptions,
        /// `IN ROLE`: the roles that it becomes a member of.
        member_of: Vec<RoleSpec>,
    },
    /// ALTER ROLE.
    AlterRole {
        /// The role.
        role: RoleSpec,
        /// `IF EXISTS`.
        if_exists: bool,
        /// The attributes to change.
        options: RoleOptions,
    },
    /// `ALTER ROLE ... SET` and `RESET`.
    RoleDefault {
        /// The role, or `None` for `ALL`.
        role: Option<RoleSpec>,
        /// `IN DATABASE`.
        database: Option<Ident>,
        /// The variable, lower case; `None` for `RESET ALL`.
        name: Option<String>,
        /// The new value; [`SetValue::Default`] for `RESET`.
        value: SetValue,
    },
    /// DROP ROLE.
    DropRole {
        /// The roles.
        names: Vec<Ident>,
        /// `IF EXISTS`.
        if_exists: bool,
    },
    /// GRANT or REVOKE of roles.
    Membership(Grant<RoleSpec>),
    /// GRANT SYSTEM or REVOKE SYSTEM.
    SystemPrivileges(Grant<SystemPrivilege>),
    /// GRANT or REVOKE on objects.
    Privileges(Grant<Privilege>, GrantTarget),
    /// GRANT or REVOKE on columns.
    ColumnPrivileges(Grant<ColumnPrivilege>, GrantTarget),
    /// ALTER DEFAULT PRIVILEGES.
    DefaultPrivileges {
        /// The roles whose future objects are affected, or `None` for `FOR ALL ROLES`.
        creators: Option<Vec<RoleSpec>>,
        /// `IN SCHEMA`.
        schemas: Vec<ObjectName>,
        /// The change.
        grant: Grant<Privilege>,
        /// `ON SEQUENCES` (true) or `ON TABLES`.
        sequences: bool,
    },
    /// `ALTER ... OWNER TO`.
    SetOwner {
        /// The object, of which there is exactly one.
        target: GrantTarget,
        /// `IF EXISTS`.
        if_exists: bool,
        /// The new owner.
        owner: RoleSpec,
    },
    /// `ALTER ... AUDIT SET`.
    Audit {
        /// The table or role.
        target: AuditTarget,
        /// `READ`.
        reads: bool,
        /// `WRITE`.
        writes: bool,
    },
    /// REASSIGN OWNED.
    ReassignOwned {
        /// The present owners.
        from: Vec<RoleSpec>,
        /// The new owner.
        to: RoleSpec,
    },
    /// DROP OWNED.
    DropOwned {
        /// The roles.
        roles: Vec<RoleSpec>,
        /// `CASCADE` or `RESTRICT`.
        behavior: DropBehavior,
    },
}

/// The subject of an audit setting.
#[derive(Clone, Debug)]
pub enum AuditTarget {
    /// A table or view.
    Table(ObjectName),
    /// A role, or `None` for `ALL`.
    Role(Option<RoleSpec>),
}

/// A reference to a role.
#[derive(Clone, Debug)]
pub enum RoleSpec {
    /// A name, which may be `public`.
    Named(Ident),
    /// `CURRENT_USER` or `CURRENT_ROLE`.
    CurrentUser,
    /// `SESSION_USER`.
    SessionUser,
}

/// The attributes in a CREATE ROLE or ALTER ROLE. Those that were not written are `None`.
#[derive(Clone, Debug, Default)]
pub struct RoleOptions {
    /// `[NO]LOGIN`.
    pub login: Option<bool>,
    /// `[NO]CREATEDB`.
    pub create_db: Option<bool>,
    /// `[NO]CREATEROLE`.
    pub create_role: Option<bool>,
    /// `[NO]BYPASSRLS`.
    pub bypass_rls: Option<bool>,
    /// Whether `NOSUPERUSER` was written.
    pub no_superuser: bool,
    /// `CONNECTION LIMIT`, where -1 is none.
    pub connection_limit: Option<i64>,
    /// `PASSWORD`.
    pub password: Option<OptionValue>,
    /// `VALID UNTIL`.
    pub valid_until: Option<OptionValue>,
}

/// The value of `PASSWORD` or `VALID UNTIL`. `Debug` does not show its text.
#[derive(Clone)]
pub enum OptionValue {
    /// `NULL`.
    Null,
    /// A string.
    Text(String),
    /// `$n`.
    Placeholder(u16, Pos),
}

/// A GRANT or REVOKE of items of type `T`.
#[derive(Clone, Debug)]
pub struct Grant<T> {
    /// The direction of the change.
    pub action: GrantAction,
    /// The privileges or roles. Empty for `ALL`.
    pub items: Vec<T>,
    /// The roles that gain or lose them.
    pub grantees: Vec<RoleSpec>,
}

/// The direction of a [`Grant`]. For a membership, the option is the admin option.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum GrantAction {
    /// GRANT.
    Grant {
        /// `WITH GRANT OPTION`.
        with_option: bool,
    },
    /// REVOKE.
    Revoke {
        /// `GRANT OPTION FOR`.
        only_option: bool,
        /// `CASCADE`.
        cascade: bool,
    },
}

impl AccessStatement {
    /// Returns the command tag.
    pub fn tag(&self) -> &'static str {
        match self {
            Self::CreateRole { .. } => "CREATE ROLE",
            Self::AlterRole { .. } | Self::RoleDefault { .. } => "ALTER ROLE",
            Self::DropRole { .. } => "DROP ROLE",
            Self::Membership(grant) if grant.action.is_grant() => "GRANT ROLE",
            Self::Membership(_) => "REVOKE ROLE",
            Self::SystemPrivileges(Grant { action, .. })
            | Self::ColumnPrivileges(Grant { action, .. }, _)
            | Self::Privileges(Grant { action, .. }, _) => action.verb(),
            Self::DefaultPrivileges { .. } => "ALTER DEFAULT PRIVILEGES",
            Self::SetOwner { target: GrantTarget::Databases(_), .. } => "ALTER DATABASE",
            Self::SetOwner { target: GrantTarget::Schemas(_), .. } => "ALTER SCHEMA",
            Self::SetOwner { target: GrantTarget::Sequences(_), .. } => "ALTER SEQUENCE",
            Self::SetOwner { target: GrantTarget::Views(_), .. } => "ALTER VIEW",
            Self::SetOwner { target: GrantTarget::MaterializedViews(_), .. } => {
                "ALTER MATERIALIZED VIEW"
            }
            Self::SetOwner { target: GrantTarget::Types(_), .. } => "ALTER TYPE",
            Self::SetOwner { target: GrantTarget::Domains(_), .. } => "ALTER DOMAIN",
            Self::Audit { target: AuditTarget::Role(_), .. } => "ALTER ROLE",
            Self::SetOwner { .. } | Self::Audit { .. } => "ALTER TABLE",
            Self::ReassignOwned { .. } => "REASSIGN OWNED",
            Self::DropOwned { .. } => "DROP OWNED",
        }
    }
}

impl GrantAction {
    /// Whether this is a GRANT.
    pub fn is_grant(self) -> bool {
        matches!(self, Self::Grant { .. })
    }

    pub(super) fn verb(self) -> &'static str {
        if self.is_grant() { "GRANT" } else { "REVOKE" }
    }
}

impl Debug for OptionValue {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Self::Text(_) => f.write_str("'*****'"),
            Self::Null => f.write_str("NULL"),
            Self::Placeholder(number, _) => write!(f, "${number}"),
        }
    }
}

impl Display for RoleSpec {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Self::Named(name) => write!(f, "{name}"),
            Self::CurrentUser => f.write_str("CURRENT_USER"),
            Self::SessionUser => f.write_str("SESSION_USER"),
        }
    }
}

/// Shows a password as asterisks.
impl Display for RoleOptions {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        for (word, value) in [
            ("LOGIN", self.login),
            ("CREATEDB", self.create_db),
            ("CREATEROLE", self.create_role),
            ("BYPASSRLS", self.bypass_rls),
            ("SUPERUSER", self.no_superuser.then_some(false)),
        ] {
            if let Some(value) = value {
                write!(f, " {}{word}", if value { "" } else { "NO" })?;
            }
        }
        if let Some(limit) = self.connection_limit {
            write!(f, " CONNECTION LIMIT {limit}")?;
        }
        if let Some(password) = &self.password {
            write!(f, " PASSWORD {password:?}")?;
        }
        match &self.valid_until {
            Some(OptionValue::Text(text)) => {
                write!(f, " VALID UNTIL '{}'", text.replace('\'', "''"))
            }
            Some(other) => write!(f, " VALID UNTIL {other:?}"),
            None => Ok(()),
        }
    }
}

impl<T: Display> Grant<T> {
    /// Writes the statement, with `before` and `after` around the items.
    pub(super) fn write(
        &self,
        f: &mut Formatter<'_>,
        option: &str,
        before: &str,
        after: &str,
    ) -> fmt::Result {
        write!(f, "{} ", self.action.verb())?;
        if let GrantAction::Revoke { only_option: true, .. } = self.action {
            write!(f, "{option} OPTION FOR ")?;
        }
        write!(f, "{before}{}", if self.items.is_empty() { "ALL" } else { "" })?;
        list(f, &self.items)?;
        write!(f, "{after} {} ", if self.action.is_grant() { "TO" } else { "FROM" })?;
        list(f, &self.grantees)?;
        match self.action {
            GrantAction::Grant { with_option: true } => write!(f, " WITH {option} OPTION"),
            GrantAction::Revoke { cascade: true, .. } => f.write_str(" CASCADE"),
            _ => Ok(()),
        }
    }
}

/// Writes a clause with a list, unless that is empty.
fn clause(f: &mut Formatter<'_>, words: &str, items: &[impl Display]) -> fmt::Result {
    if !items.is_empty() {
        write!(f, " {words} ")?;
    }
    list(f, items)
}

fn role_or_all(role: Option<&RoleSpec>) -> String {
    role.map_or_else(|| "ALL".to_owned(), RoleSpec::to_string)
}

impl Display for AccessStatement {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let exists = |written: &bool| if *written { "IF EXISTS " } else { "" };
        match self {
            Self::CreateRole { name, if_not_exists, options, member_of } => {
                let exists = if *if_not_exists { "IF NOT EXISTS " } else { "" };
                write!(f, "CREATE ROLE {exists}{name}{options}")?;
                clause(f, "IN ROLE", member_of)
            }
            Self::AlterRole { role, if_exists, options } => {
                write!(f, "ALTER ROLE {}{role}{options}", exists(if_exists))
            }
            Self::RoleDefault { role, database, name, value } => {
                write!(f, "ALTER ROLE {}", role_or_all(role.as_ref()))?;
                clause(f, "IN DATABASE", database.as_slice())?;
                match name {
                    None => f.write_str(" RESET ALL"),
                    Some(name) => write!(f, " SET {} = {value}", Ident::synthetic(name)),
                }
            }
            Self::DropRole { names, if_exists } => {
                write!(f, "DROP ROLE {}", exists(if_exists))?;
                list(f, names)
            }
            Self::Membership(grant) => grant.write(f, "ADMIN", "", ""),
            Self::SystemPrivileges(grant) => grant.write(f, "GRANT", "SYSTEM ", ""),
            Self::Privileges(grant, on) => grant.write(f, "GRANT", "", &format!(" ON {on}")),
            Self::ColumnPrivileges(grant, on) => grant.write(f, "GRANT", "", &format!(" ON {on}")),
            Self::DefaultPrivileges { creators, schemas, grant, sequences } => {
                f.write_str("ALTER DEFAULT PRIVILEGES")?;
                match creators {
                    Some(creators) => clause(f, "FOR ROLE", creators)?,
                    None => f.write_str(" FOR ALL ROLES")?,
                }
                clause(f, "IN SCHEMA", schemas)?;
                f.write_str(" ")?;
                grant.write(f, "GRANT", "", if *sequences { " ON SEQUENCES" } else { " ON TABLES" })
            }
            Self::SetOwner { target, if_exists, owner } => {
                write!(f, "{} {}", self.tag(), exists(if_exists))?;
                list(f, target.names())?;
                write!(f, " OWNER TO {owner}")
            }
            Self::Audit { target, reads, writes } => {
                let name = match target {
                    AuditTarget::Table(name) => name.to_string(),
                    AuditTarget::Role(role) => role_or_all(role.as_ref()),
                };
                let words = [(*reads, " READ"), (*writes, " WRITE"), (!reads && !writes, " OFF")];
                let words = String::from_iter(words.iter().filter(|it| it.0).map(|it| it.1));
                write!(f, "{} {name} AUDIT SET{words}", self.tag())
            }
            Self::ReassignOwned { from, to } => {
                f.write_str("REASSIGN OWNED")?;
                clause(f, "BY", from)?;
                write!(f, " TO {to}")
            }
            Self::DropOwned { roles, behavior } => {
                f.write_str("DROP OWNED")?;
                clause(f, "BY", roles)?;
                write!(f, "{behavior}")
            }
        }
    }
}
