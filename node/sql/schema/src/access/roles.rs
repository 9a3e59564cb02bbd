//! The rules for creating, changing and dropping roles, and for their memberships.

use std::collections::BTreeMap;

use crdb_sql_catalog::role::{ADMIN_ROLE, PUBLIC_ROLE, Power, ROOT_ROLE, RoleId, is_predefined};
use crdb_sql_catalog::{NO_ROLE, Need, Object, denied};
use crdb_sqlfront::ast::{GrantAction, SystemPrivilege};
use crdb_value::{Result, SqlError, SqlState};

use super::edits::AccessEdits;

/// The longest name of a role in bytes, as in PostgreSQL. It fits a certificate's common name.
const NAME_BYTES: usize = 63;
/// The most dependent objects that the error of a DROP ROLE names.
const SHOWN_DEPENDENTS: usize = 100;
const MANAGE_ROLES: Need = Need::system(SystemPrivilege::CreateRole);

/// The new attributes of a role. Those that stay are `None`.
#[derive(Default)]
pub struct RoleChange {
    pub login: Option<bool>,
    pub create_db: Option<bool>,
    pub create_role: Option<bool>,
    pub bypass_rls: Option<bool>,
    /// Whether the role is declared not to be an admin.
    pub no_superuser: bool,
    pub verifier: Option<Option<String>>,
    pub valid_until: Option<Option<i64>>,
    pub connection_limit: Option<Option<u32>>,
    /// The checked value of an `ALTER ROLE ... SET`.
    pub default: Option<VariableChange>,
}

/// A change of the defaults of session variables.
pub enum VariableChange {
    Set(String, String),
    Reset(String),
    ResetAll,
}

impl VariableChange {
    pub fn apply(&self, defaults: &mut BTreeMap<String, String>) {
        match self {
            Self::Set(name, value) => drop(defaults.insert(name.clone(), value.clone())),
            Self::Reset(name) => drop(defaults.remove(name)),
            Self::ResetAll => defaults.clear(),
        }
    }
}

impl RoleChange {
    /// Whether it turns off the attribute that stands for a system privilege.
    pub(super) fn removes(&self, privilege: SystemPrivilege) -> bool {
        match privilege {
            SystemPrivilege::CreateDb => self.create_db == Some(false),
            SystemPrivilege::CreateRole => self.create_role == Some(false),
            _ => false,
        }
    }

    fn is_only_password(&self) -> bool {
        [self.login, self.create_db, self.create_role, self.bypass_rls] == [None; 4]
            && self.valid_until.is_none()
            && self.connection_limit.is_none()
    }
}

pub(super) fn reserved_name(name: &str) -> SqlError {
    SqlError::new(SqlState::RESERVED_NAME, format!("role name \"{name}\" is reserved"))
}

pub(super) fn check_role_name(name: &str) -> Result<()> {
    if ["public", "node", NO_ROLE].contains(&name) || name.starts_with("pg_") {
        return Err(reserved_name(name));
    }
    if name.is_empty() || name.len() > NAME_BYTES || name.chars().any(char::is_control) {
        return Err(SqlError::new(SqlState::INVALID_NAME, "invalid role name")
            .with_hint(format!("A name has 1 to {NAME_BYTES} bytes and no control characters.")));
    }
    Ok(())
}

pub(super) fn duplicate_role(name: &str) -> SqlError {
    SqlError::new(SqlState::DUPLICATE_OBJECT, format!("role \"{name}\" already exists"))
}

impl AccessEdits<'_> {
    /// Fails unless the author may change or drop a role.
    pub(super) fn check_manages(&self, role: RoleId) -> Result<()> {
        self.rights.check(&[MANAGE_ROLES])?;
        if self.roles().is_admin(role) {
            return self.rights.check(&[Need::Admin("alter or drop an admin")]);
        }
        if is_predefined(role) {
            return self.rights.check(&[Need::Admin("manage a predefined role")]);
        }
        Ok(())
    }

    /// Creates a role without attributes. Returns `None` if the name is taken.
    pub(super) fn create_role(&mut self, name: &str) -> Result<Option<RoleId>> {
        self.rights.check(&[MANAGE_ROLES])?;
        check_role_name(name)?;
        Ok(self.roles().find(name).is_none().then(|| self.add_role(name)))
    }

    pub(super) fn alter_role(&mut self, id: RoleId, change: &RoleChange) -> Result<()> {
        if !(change.is_only_password() && id == self.rights.role()?) {
            self.check_manages(id)?;
        }
        if change.create_db == Some(true) {
            self.rights.check(&[Need::system(SystemPrivilege::CreateDb)])?;
        }
        let bypasses = self.roles().by_id(id).is_some_and(|it| it.bypasses_row_security);
        if change.bypass_rls.is_some_and(|it| it != bypasses) {
            self.require_v0_2()?;
            self.rights.check(&[Need::Admin("change the attribute BYPASSRLS")])?;
        }
        if change.connection_limit.flatten().is_some() {
            self.require_v0_2()?;
        }
        if id == ADMIN_ROLE {
            return Err(denied("the built-in role \"admin\" cannot be altered"));
        }
        if id == ROOT_ROLE && change.login == Some(false) {
            return Err(denied("the built-in user \"root\" cannot be made NOLOGIN"));
        }
        if change.no_superuser && self.roles().is_admin(id) {
            return Err(SqlError::unsupported("NOSUPERUSER for a member of admin")
                .with_hint("Use REVOKE admin FROM the role."));
        }
        self.edit_role(id, |role| {
            role.can_login = change.login.unwrap_or(role.can_login);
            role.create_db = change.create_db.unwrap_or(role.create_db);
            role.create_role = change.create_role.unwrap_or(role.create_role);
            role.bypasses_row_security = change.bypass_rls.unwrap_or(bypasses);
            role.valid_until = change.valid_until.unwrap_or(role.valid_until);
            role.connection_limit = change.connection_limit.unwrap_or(role.connection_limit);
            if let Some(verifier) = &change.verifier {
                role.verifier.clone_from(verifier);
            }
        })
    }

    /// Warns if a role still has a CREATEDB or CREATEROLE that the statement was to remove. Each is
    /// both an attribute and a system privilege.
    pub(super) fn warn_of_kept_privileges(
        &mut self,
        id: RoleId,
        is_removed: impl Fn(SystemPrivilege) -> bool,
    ) {
        for it in [SystemPrivilege::CreateDb, SystemPrivilege::CreateRole] {
            if is_removed(it) && self.roles().powers(id).contains(&Power::System(it)) {
                let name = self.roles().name(id);
                let remedy = "see SHOW USERS and SHOW SYSTEM GRANTS";
                self.warn("01006", format!("role \"{name}\" still has {it}; {remedy}"));
            }
        }
    }

    /// Changes the defaults of a role in one database, or for 0 in all.
    pub(super) fn change_defaults(
        &mut self,
        (id, database): (RoleId, u64),
        change: &VariableChange,
    ) -> Result<()> {
        self.require_v0_2()?;
        if id == PUBLIC_ROLE {
            self.rights.check(&[Need::Admin("alter the settings of all roles")])?;
        } else if id != self.rights.role()? {
            self.check_manages(id)?;
        }
        let snapshot = self.snapshot;
        self.edit_role(id, |role| {
            change.apply(&mut role.defaults.entry(database).or_default().values);
            role.defaults.retain(|id, it| {
                !it.values.is_empty() && (*id == 0 || snapshot.database_by_id(*id).is_some())
            });
        })
    }

    /// Drops a role with its memberships. Fails if it owns objects or has privileges on any, unless
    /// `revokes` removes those privileges.
    pub(super) fn drop_role(&mut self, id: RoleId, revokes: bool) -> Result<()> {
        self.check_manages(id)?;
        let name = self.roles().name(id);
        if [ROOT_ROLE, ADMIN_ROLE].contains(&id) || is_predefined(id) {
            let message =
                format!("cannot drop role {name} because it is required by the database system");
            return Err(SqlError::new(SqlState::DEPENDENT_OBJECTS, message));
        }
        if id == self.rights.role()? {
            return Err(SqlError::new(SqlState::OBJECT_IN_USE, "current user cannot be dropped"));
        }
        let dependents = self.dependents(id, revokes)?;
        if !dependents.is_empty() {
            let message =
                format!("role \"{name}\" cannot be dropped because some objects depend on it");
            return Err(SqlError::new(SqlState::DEPENDENT_OBJECTS, message)
                .with_detail(dependents.join("\n"))
                .with_hint("Run REASSIGN OWNED and DROP OWNED in each of these databases."));
        }
        let snapshot = self.snapshot;
        for database in snapshot.databases().filter(|_| revokes) {
            self.revoke_all(id, database.id)?;
        }
        let members = self.roles().all().filter(|role| role.member_of.contains_key(&id));
        for member in members.map(|role| role.id).collect::<Vec<_>>() {
            self.edit_role(member, |role| role.member_of.retain(|of, _| *of != id))?;
        }
        self.remove_role(id);
        Ok(())
    }

    /// Describes the objects that a role owns and, unless `only_owned`, has privileges on.
    fn dependents(&self, role: RoleId, only_owned: bool) -> Result<Vec<String>> {
        let mut found = Vec::new();
        for database in self.snapshot.databases() {
            for object in self.snapshot.objects(database.id) {
                let info = self.object(object)?;
                let relation = match info.acl {
                    acl if acl.owner() == role => "owner of",
                    acl if acl.grants_to(role) && !only_owned => "privileges for",
                    _ => continue,
                };
                let place = match object {
                    Object::Database(_) => String::new(),
                    _ => format!(" in database {}", database.name),
                };
                found.push(format!("{relation} {} {}{place}", info.noun(), info.name));
            }
            for table in self.snapshot.tables(database.id).filter(|_| !only_owned) {
                let policies = table.policies().iter().filter(|it| it.roles.contains(&role));
                found.extend(policies.map(|it| {
                    format!("target of {} in database {}", it.described(table), database.name)
                }));
            }
            let mut defaults = database.access.default_grants.iter();
            if !only_owned && defaults.any(|it| it.creator == role || it.grantee == role) {
                found.push(format!("default privileges in database {}", database.name));
            }
        }
        found.truncate(SHOWN_DEPENDENTS);
        Ok(found)
    }

    /// Applies a GRANT or REVOKE of `role` to `member`. Returns whether that changed anything.
    pub(super) fn change_membership(
        &mut self,
        action: GrantAction,
        role: RoleId,
        member: RoleId,
    ) -> Result<bool> {
        let (name, member_name) = (self.roles().name(role), self.roles().name(member));
        let invalid = |message: String| SqlError::new(SqlState::INVALID_GRANT_OPERATION, message);
        if [role, member].contains(&PUBLIC_ROLE) {
            return Err(invalid("every role is a member of public, and public of none".to_owned()));
        }
        if !self.rights.administers(role) && self.check_manages(role).is_err() {
            return Err(denied(format!("must have admin option on role \"{name}\"")));
        }
        if is_predefined(role) {
            self.require_v0_2()?;
        }
        let before = self.roles().by_id(member).and_then(|it| it.member_of.get(&role).copied());
        let after = match action {
            GrantAction::Grant { .. } if self.roles().inherited(role).contains(&member) => {
                return Err(invalid(format!(
                    "role \"{name}\" is a member of role \"{member_name}\""
                )));
            }
            GrantAction::Grant { with_option } => Some(with_option || before == Some(true)),
            GrantAction::Revoke { .. } if (role, member) == (ADMIN_ROLE, ROOT_ROLE) => {
                return Err(denied("the built-in user \"root\" is always an admin"));
            }
            GrantAction::Revoke { only_option, .. } => {
                before.filter(|_| only_option).map(|_| false)
            }
        };
        self.edit_role(member, |member| {
            member.member_of.remove(&role);
            member.member_of.extend(after.map(|option| (role, option)));
        })?;
        Ok(before != after)
    }
}
