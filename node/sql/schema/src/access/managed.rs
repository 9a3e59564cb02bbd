//! Users for the rest of the node: their logins, their system privileges, and the admin API's calls
//! that manage users and databases.
//!
//! A call obeys the same rules as the statements that it stands for, with the rights of its actor.
//! A node acts as root. Names are never parsed.

use std::time::{Duration, SystemTime};

use crdb_auth::Verifier;
use crdb_proto::admin;
use crdb_proto::admin::{
    ApplyDatabaseRequest, ApplyDatabaseResponse, ApplyUserRequest, ApplyUserResponse,
    DropUserRequest, DropUserResponse,
};
use crdb_settings::Version;
use crdb_sql_catalog::acl::ObjectKind;
use crdb_sql_catalog::role::{PUBLIC_ROLE, RoleId, Roles, acting_user, undefined_role};
use crdb_sql_catalog::{Identity, NO_ROLE, Need, Object, Rights, SearchPath, denied};
use crdb_sql_expr::Vars;
use crdb_sql_plan::analyze::{grant_objects, resolve_schema, undefined_database};
use crdb_sql_runtime::audit::{Actor, AuditEvent};
use crdb_sql_runtime::catalog_cache::Snapshot;
use crdb_sqlfront::ast::{GrantAction, GrantTarget, Ident, ObjectName, Privilege, SystemPrivilege};
use crdb_value::system_names::{PUBLIC, SYSTEM};
use crdb_value::{Result, SqlError, SqlState};

use super::edits::AccessEdits;
use super::grants::REVOKE;
use super::renamed::{remember, with_renamed};
use super::roles::{RoleChange, check_role_name, duplicate_role, reserved_name};
use crate::SchemaChanger;

const GRANT: GrantAction = GrantAction::Grant { with_option: false };

/// The attributes of a role that decide its login.
#[derive(Clone, Debug)]
pub struct Login {
    /// The id of the role, which a later one of the same name does not have.
    pub role_id: u64,
    /// The verifier of its password, if it has one.
    pub verifier: Option<Verifier>,
    /// Whether it has the attribute LOGIN.
    pub can_login: bool,
    /// The time from which its password is no longer valid.
    pub valid_until: Option<SystemTime>,
    /// Whether it is a member of `admin`.
    pub is_admin: bool,
}

fn invalid(message: String) -> SqlError {
    SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message)
}

fn rights_of(actor: &Actor, snapshot: &Snapshot) -> Rights {
    Identity::new(Some(&**snapshot), acting_user(&actor.user), true)
        .rights(&snapshot.data(), NO_ROLE)
}

fn check_managed_name(name: &str) -> Result<()> {
    if Roles::default().find(name).is_some() {
        return Err(reserved_name(name));
    }
    check_role_name(name)
}

impl SchemaChanger {
    /// Returns the login of a user from this node's copy of the catalog, without a round trip.
    #[must_use]
    pub fn login(&self, user: &str) -> Option<Login> {
        let (catalog, built_in) = (self.node.catalog().latest(), Roles::default());
        let roles = catalog.as_ref().map_or(&built_in, |catalog| &catalog.roles);
        let role = roles.find(user)?;
        let time = |micros: i64| {
            let since = Duration::from_micros(u64::try_from(micros).unwrap_or(0));
            SystemTime::UNIX_EPOCH.checked_add(since)
        };
        Some(Login {
            role_id: role.id,
            verifier: role.verifier.as_deref().and_then(|text| Verifier::parse(text).ok()),
            can_login: role.can_login,
            valid_until: role.valid_until.and_then(time),
            is_admin: roles.is_admin(role.id),
        })
    }

    /// Whether a user exists and has a system privilege, by this node's copy of the catalog.
    #[must_use]
    pub fn has_system_privilege(&self, user: &str, privilege: SystemPrivilege) -> bool {
        let Some(catalog) = self.node.catalog().latest() else { return user == "root" };
        Identity::new(Some(&*catalog), user, true).rights(&catalog, NO_ROLE).has_system(privilege)
    }

    /// Creates or changes a user with its memberships and privileges, in one catalog version.
    ///
    /// # Errors
    /// 42602 or 42939 for its name, 22023 for a verifier or grant, 0LP01 for a cycle of roles,
    /// 42710 for a user that may not be adopted, 42501, and 55000 for an old cluster version.
    pub async fn apply_user(
        &self,
        request: &ApplyUserRequest,
        actor: &Actor,
    ) -> Result<ApplyUserResponse> {
        check_managed_name(&request.name)?;
        let verifier = match request.verifier.as_deref() {
            None => None,
            Some("") => Some(None),
            Some(text) => {
                let parsed = Verifier::parse(text).map_err(|error| invalid(error.to_string()))?;
                Some(Some(parsed.to_text()))
            }
        };
        // An expiration that SQL has set would lock the declared password out.
        let valid_until = verifier.is_some().then_some(None);
        let change =
            RoleChange { login: Some(true), verifier, valid_until, ..RoleChange::default() };
        let stores_record = self.node.has_version(Version::V0_2).await?;
        let record = request.managed_record.as_ref().filter(|_| stores_record);
        let event = AuditEvent::new("apply_user", actor.clone())
            .with("RoleName", &request.name)
            .with("GrantedRoles", request.grant_roles.join(", "))
            .with("RevokedRoles", request.revoke_roles.join(", "))
            .with("Grants", describe(&request.grants)?)
            .with("Revokes", describe(&request.revokes)?);
        let outcome = self
            .change_access(None, &event, &|snapshot| Ok(rights_of(actor, snapshot)), &|edits| {
                let missing = apply_user(edits, request, &change, record)?;
                let role = edits.roles().find(&request.name).filter(|_| stores_record);
                Ok((missing, role.map(|role| role.managed_record.clone())))
            })
            .await?;
        let (missing, managed_record) = outcome.value;
        Ok(ApplyUserResponse { changed: outcome.changed, missing, managed_record })
    }

    /// Revokes the privileges of a user and drops it, if it is managed by the caller.
    ///
    /// # Errors
    /// 42602 or 42939 for its name, 2BP01 if it owns objects, 42501, and 55000.
    pub async fn drop_user(
        &self,
        request: &DropUserRequest,
        actor: &Actor,
    ) -> Result<DropUserResponse> {
        check_managed_name(&request.name)?;
        let event = AuditEvent::new("drop_role", actor.clone()).with("RoleName", &request.name);
        let outcome = self
            .change_access(None, &event, &|snapshot| Ok(rights_of(actor, snapshot)), &|edits| {
                let found = edits.roles().find(&request.name);
                match found.filter(|it| it.managed_by == request.managed_by).map(|it| it.id) {
                    Some(id) => edits.drop_role(id, true),
                    None => Ok(()),
                }
            })
            .await?;
        Ok(DropUserResponse { changed: outcome.changed })
    }

    /// Creates a database unless it exists, and then sets its owner, dialect and regions.
    ///
    /// # Errors
    /// 42602 for its name, 22023 for the dialect, 42501, and 55000.
    pub async fn apply_database(
        &self,
        request: &ApplyDatabaseRequest,
        actor: &Actor,
    ) -> Result<ApplyDatabaseResponse> {
        let ApplyDatabaseRequest { name, owner, dialect, regions } = request;
        if name.is_empty() || name == SYSTEM || name.chars().any(char::is_control) {
            let message = format!("invalid or reserved database name {name:?}");
            return Err(SqlError::new(SqlState::INVALID_NAME, message));
        }
        let dialect = (!dialect.is_empty()).then(|| Vars::default().check("dialect", dialect));
        let dialect = dialect.transpose().map_err(|error| invalid(error.message.clone()))?;
        dialect.iter().try_for_each(|name| self.node.check_dialect(name))?;
        self.node.require_version(Version::ACCESS_CONTROL, "users and privileges").await?;
        let creator = |snapshot: &Snapshot| {
            let rights = rights_of(actor, snapshot);
            if snapshot.database(name).is_none() {
                rights.check(&[Need::system(SystemPrivilege::CreateDb)])?;
            }
            Ok((rights.role()?, None))
        };
        let created = self.create_database(name, true, &Default::default(), &creator).await?;
        let event = AuditEvent::new("apply_database", actor.clone())
            .with("DatabaseName", name)
            .with("Owner", owner);
        let outcome = self
            .change_access(None, &event, &|snapshot| Ok(rights_of(actor, snapshot)), &|edits| {
                let id = edits.snapshot.database(name).ok_or_else(|| undefined_database(name))?.id;
                edits.rights.check(&[Need::Owner(Object::Database(id))])?;
                if let Some(dialect) = &dialect {
                    edits.database(id)?.defaults.insert("dialect".to_owned(), dialect.clone());
                }
                match edits.roles().find(owner).map(|it| it.id) {
                    Some(owner) => edits.set_owner(Object::Database(id), owner).map(|()| false),
                    None => Ok(!owner.is_empty()),
                }
            })
            .await?;
        let rights = |snapshot: &Snapshot| rights_of(actor, snapshot);
        let (has_moved, survival_problems) = match regions {
            Some(regions) => self.apply_regions((name, regions), &rights, &event).await?,
            None => (false, Vec::new()),
        };
        Ok(ApplyDatabaseResponse {
            changed: created || outcome.changed || has_moved,
            owner_missing: outcome.value,
            has_regions: regions.is_some(),
            survival_problems,
        })
    }
}

/// Makes the edits of [`SchemaChanger::apply_user`], and describes the missing roles and objects.
fn apply_user(
    edits: &mut AccessEdits<'_>,
    request: &ApplyUserRequest,
    change: &RoleChange,
    record: Option<&String>,
) -> Result<Vec<String>> {
    let name = &request.name;
    let id = match edits.create_role(name)? {
        Some(id) => id,
        None => {
            let is_own = |by: &str| !by.is_empty() && by == request.managed_by;
            let found = edits.roles().find(name);
            let found = found.filter(|it| request.adopt || is_own(&it.managed_by));
            let foreign = || duplicate_role(name).with_detail("This caller does not manage it.");
            found.ok_or_else(foreign)?.id
        }
    };
    edits.alter_role(id, change)?;
    edits.edit_role(id, |role| role.managed_by.clone_from(&request.managed_by))?;
    let catalog = edits.snapshot;
    if let Some(record) = record {
        edits.edit_role(id, |role| {
            role.managed_record.clone_from(record);
            remember(catalog, &mut role.managed_objects, &request.grants);
        })?;
    }
    let revokes = request.revokes.iter().map(without_impossible).collect::<Result<Vec<_>>>()?;
    let known = edits.roles().by_id(id).map_or(&[][..], |role| &role.managed_objects);
    let revokes =
        revokes.into_iter().flatten().flat_map(|it| with_renamed(catalog, known, it)).collect();
    let mut missing = Vec::new();
    for (action, roles, grants) in
        [(REVOKE, &request.revoke_roles, &revokes), (GRANT, &request.grant_roles, &request.grants)]
    {
        let mut absent = Vec::new();
        for role in roles {
            match edits.roles().find(role).map(|it| it.id) {
                Some(role) => edits.change_membership(action, role, id).map(drop)?,
                None => absent.push(undefined_role(role).message.clone()),
            }
        }
        for grant in grants {
            absent.extend(apply_grant(edits, action, grant, id)?);
        }
        missing.extend(absent.into_iter().filter(|_| action == GRANT));
    }
    match edits.notices.iter().find(|it| it.warning.is_some()) {
        Some(refused) => Err(denied(&refused.message)),
        None => Ok(missing),
    }
}

/// Removes the privileges that the object of a revocation cannot have. Returns `None` if that
/// leaves none. A caller that records a grant before making it also revokes a refused one.
fn without_impossible(revoke: &admin::Grant) -> Result<Option<admin::Grant>> {
    let kind = target(revoke)?.map(|(_, kind)| kind);
    let is_possible = |word: &String| match kind {
        _ if word.eq_ignore_ascii_case("ALL") => true,
        Some(kind) => Privilege::find(word).is_some_and(|it| kind.mask(&[it]).is_ok()),
        None => SystemPrivilege::find(word).is_some(),
    };
    let mut possible = revoke.clone();
    possible.privileges.retain(is_possible);
    // A revocation that names nothing stays, to be refused as malformed.
    Ok((revoke.privileges.is_empty() || !possible.privileges.is_empty()).then_some(possible))
}

/// Applies one grant. Returns a message if its object does not exist.
fn apply_grant(
    edits: &mut AccessEdits<'_>,
    action: GrantAction,
    grant: &admin::Grant,
    grantee: RoleId,
) -> Result<Option<String>> {
    let Some((target, kind)) = target(grant)? else {
        let privileges = keywords(grant, SystemPrivilege::find)?;
        return edits.change_system_privileges(action, &privileges, grantee).map(|()| None);
    };
    let privileges = keywords(grant, Privilege::find)?;
    kind.mask(&privileges).map_err(|error| invalid(error.message.clone()))?;
    // Its tables are virtual, so the grant would apply to an empty set.
    if action.is_grant() && grant.database == SYSTEM && matches!(target, GrantTarget::AllTables(_))
    {
        let message = "the database system has no tables that take grants: grant VIEWSYSTEMTABLE \
                       with the target System instead";
        return Ok(Some(message.to_owned()));
    }
    // The names of a grant are fully qualified.
    let (snapshot, path) = (edits.snapshot, SearchPath::default());
    let objects = match grant_objects(snapshot, &path, &target) {
        Ok(objects) => objects,
        Err(error) => return Ok(Some(error.message.clone())),
    };
    // ALL does not include BACKUP.
    let adds_backup = privileges.is_empty()
        && kind == ObjectKind::Database
        && grant.privileges.iter().any(|word| Privilege::find(word) == Some(Privilege::Backup));
    for object in objects {
        match action.is_grant() {
            true => edits.change_privileges(action, &privileges, object, &[grantee])?,
            false => edits.revoke_for_all_grantors(&privileges, object, grantee)?,
        }
        if adds_backup {
            edits.change_privileges(action, &[Privilege::Backup], object, &[grantee])?;
        }
    }
    if let GrantTarget::AllTables(schemas) | GrantTarget::AllSequences(schemas) = &target {
        for schema in schemas {
            let schema = edits.object(resolve_schema(snapshot, &path, schema)?.object())?;
            let objects = (schema.database, schema.schema, kind == ObjectKind::Sequence);
            edits.change_default_privileges(
                action,
                &privileges,
                objects,
                (PUBLIC_ROLE, grantee),
            )?;
        }
    }
    Ok(None)
}

/// Converts the target of a grant. Returns `None` for system privileges.
fn target(grant: &admin::Grant) -> Result<Option<(GrantTarget, ObjectKind)>> {
    use admin::GrantTarget as T;
    let schema = if grant.schema.is_empty() { PUBLIC } else { &grant.schema };
    let parts = [grant.database.as_str(), schema, &grant.name];
    let name = |length| {
        vec![ObjectName { parts: parts.into_iter().take(length).map(Ident::synthetic).collect() }]
    };
    Ok(Some(match grant.target() {
        T::Unknown => return Err(invalid("a grant has no target".to_owned())),
        T::System => return Ok(None),
        T::Database => (GrantTarget::Databases(name(1)), ObjectKind::Database),
        T::Schema => (GrantTarget::Schemas(name(2)), ObjectKind::Schema),
        T::Table => (GrantTarget::Tables(name(3)), ObjectKind::Table),
        T::Sequence => (GrantTarget::Sequences(name(3)), ObjectKind::Sequence),
        T::AllTables => (GrantTarget::AllTables(name(2)), ObjectKind::Table),
        T::AllSequences => (GrantTarget::AllSequences(name(2)), ObjectKind::Sequence),
    }))
}

/// Converts the privileges of a grant. The result is empty for `ALL`.
fn keywords<T>(grant: &admin::Grant, find: fn(&str) -> Option<T>) -> Result<Vec<T>> {
    if grant.privileges.is_empty() {
        return Err(invalid("a grant has no privileges".to_owned()));
    }
    let named = grant.privileges.iter().filter(|word| !word.eq_ignore_ascii_case("ALL"));
    let known = |word: &String| {
        find(word).ok_or_else(|| invalid(format!("unrecognized privilege type {word:?}")))
    };
    let named = named.map(known).collect::<Result<Vec<T>>>()?;
    Ok(if named.len() < grant.privileges.len() { Vec::new() } else { named })
}

/// Describes grants for the audit log.
fn describe(grants: &[admin::Grant]) -> Result<String> {
    let one = |grant: &admin::Grant| {
        let on = target(grant)?.map_or_else(|| "SYSTEM".to_owned(), |(on, _)| on.to_string());
        Ok(format!("{} ON {on}", grant.privileges.join(", ")))
    };
    Ok(grants.iter().map(one).collect::<Result<Vec<_>>>()?.join("; "))
}
