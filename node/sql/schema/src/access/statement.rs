//! The SQL statements on roles, privileges and owners: their names, and the edits that they make.

use crdb_sql_catalog::acl::{DefaultGrant, ObjectKind};
use crdb_sql_catalog::role::{Audited, DATABASE_OWNER, PUBLIC_ROLE, RoleId, Roles, undefined_role};
use crdb_sql_catalog::{Need, Rights};
use crdb_sql_expr::Env;
use crdb_sql_plan::analyze::{grant_objects, resolve_schema, undefined_database};
use crdb_sql_runtime::audit::AuditEvent;
use crdb_sql_runtime::context::SessionInfo;
use crdb_sqlfront::ast::{
    AccessStatement, AuditTarget, ColumnPrivilege, Grant, GrantAction, GrantTarget, ObjectName,
    RoleSpec, SystemPrivilege,
};
use crdb_value::{Result, SqlError, SqlState};

use super::edits::{AccessEdits, AccessNotice};
use super::roles::{RoleChange, duplicate_role};
use crate::SchemaChanger;

const GRANT: GrantAction = GrantAction::Grant { with_option: false };

/// Resolves a reference to a role, or to `public`.
pub fn resolve_grantee(
    env: &Env,
    roles: &Roles,
    rights: &Rights,
    spec: &RoleSpec,
) -> Result<RoleId> {
    match spec {
        RoleSpec::Named(name) => roles.grantee(&name.value),
        RoleSpec::CurrentUser => rights.role(),
        RoleSpec::SessionUser => env.identity.role().ok_or_else(|| undefined_role(&env.user)),
    }
}

/// Resolves a reference to a role other than `public`.
pub fn resolve_role(env: &Env, roles: &Roles, rights: &Rights, spec: &RoleSpec) -> Result<RoleId> {
    match resolve_grantee(env, roles, rights, spec)? {
        PUBLIC_ROLE => Err(undefined_role("public")),
        role => Ok(role),
    }
}

impl SchemaChanger {
    /// Runs a statement, and returns its notices. `options` are the evaluated ones of a CREATE ROLE
    /// or ALTER ROLE. For DROP OWNED it only revokes privileges.
    pub async fn run_access_statement(
        &self,
        info: &SessionInfo,
        statement: &AccessStatement,
        options: &RoleChange,
        event: &AuditEvent,
    ) -> Result<Vec<AccessNotice>> {
        let env = &info.env;
        let outcome = self
            .change_access(Some(info), event, &|snapshot| Ok(info.rights_at(snapshot)), &|edits| {
                let (snapshot, mut edits) = (edits.snapshot, StatementEdits { env, edits });
                edits.run(statement, options)?;
                let Some(txn) = info.schema_txn() else { return Ok(()) };
                for database in edits.listed_databases(statement)? {
                    txn.state.lock().edit().draft.record_listing(database, snapshot.published());
                }
                Ok(())
            })
            .await?;
        Ok(outcome.notices)
    }
}

/// The edits of one statement, with the session that resolves its names.
struct StatementEdits<'a, 's> {
    env: &'a Env,
    edits: &'a mut AccessEdits<'s>,
}

impl StatementEdits<'_, '_> {
    fn role(&self, spec: &RoleSpec) -> Result<RoleId> {
        resolve_role(self.env, self.edits.roles(), &self.edits.rights, spec).map(|it| self.note(it))
    }

    /// Adds a role to the audit event.
    fn note(&self, role: RoleId) -> RoleId {
        self.edits.named_roles.borrow_mut().insert(self.edits.roles().name(role));
        role
    }

    /// Resolves the role of OWNER TO. A dump gives the schema `public` to `pg_database_owner`.
    fn new_owner(&self, target: &GrantTarget, spec: &RoleSpec) -> Result<RoleId> {
        let database = self.edits.snapshot.database(&self.env.database);
        match (target, spec, database) {
            (GrantTarget::Schemas(_), RoleSpec::Named(name), Some(database))
                if name.value == DATABASE_OWNER =>
            {
                Ok(database.access.database.owner())
            }
            _ => self.role(spec),
        }
    }

    fn roles(&self, specs: &[RoleSpec]) -> Result<Vec<RoleId>> {
        specs.iter().map(|spec| self.role(spec)).collect()
    }

    fn grantees(&self, specs: &[RoleSpec]) -> Result<Vec<RoleId>> {
        let (roles, rights) = (self.edits.roles(), &self.edits.rights);
        specs
            .iter()
            .map(|spec| Ok(self.note(resolve_grantee(self.env, roles, rights, spec)?)))
            .collect()
    }

    fn database(&self) -> Result<u64> {
        self.database_id(&self.env.database)
    }

    fn database_id(&self, name: &str) -> Result<u64> {
        self.edits.snapshot.database(name).map(|it| it.id).ok_or_else(|| undefined_database(name))
    }

    /// Lists the databases in which a statement changes the privileges of a whole set of relations.
    fn listed_databases(&self, statement: &AccessStatement) -> Result<Vec<u64>> {
        use AccessStatement::{ColumnPrivileges, DropOwned, Privileges};
        use GrantTarget::{AllSequences, AllTables};
        Ok(match statement {
            Privileges(_, AllTables(schemas) | AllSequences(schemas))
            | ColumnPrivileges(_, AllTables(schemas)) => self
                .default_scopes(schemas, false)?
                .iter()
                .map(|(database, ..)| *database)
                .collect(),
            DropOwned { .. } => vec![self.database()?],
            _ => Vec::new(),
        })
    }

    /// Turns an error with `code` into a notice if the statement has IF [NOT] EXISTS.
    fn skip<T>(&mut self, allowed: bool, code: SqlState, result: Result<T>) -> Result<Option<T>> {
        match result {
            Err(error) if allowed && error.code == code => {
                self.edits.notice(format!("{}, skipping", error.message));
                Ok(None)
            }
            result => result.map(Some),
        }
    }

    fn column_privileges(
        &mut self,
        grant: &Grant<ColumnPrivilege>,
        target: &GrantTarget,
    ) -> Result<()> {
        let grantees = self.grantees(&grant.grantees)?;
        for object in grant_objects(self.edits.snapshot, &self.env.path, target)? {
            for item in &grant.items {
                self.edits.change_column_privilege(grant.action, item, object, &grantees)?;
            }
        }
        Ok(())
    }

    fn set_audited(&mut self, target: &AuditTarget, audited: Audited) -> Result<()> {
        self.edits.rights.check(&[Need::Admin("change audit settings")])?;
        self.edits.require_v0_2()?;
        let audited = (audited != Audited::default()).then_some(audited);
        match target {
            AuditTarget::Role(role) => {
                let role = role.as_ref().map_or(Ok(PUBLIC_ROLE), |it| self.role(it))?;
                self.edits.edit_role(role, |role| role.audited = audited)
            }
            AuditTarget::Table(name) => {
                let (snapshot, path) = (self.edits.snapshot, &self.env.path);
                let found =
                    grant_objects(snapshot, path, &GrantTarget::Tables(vec![name.clone()]))?;
                found.into_iter().try_for_each(|object| match self.edits.acl(object)? {
                    (acl, ObjectKind::Table) => {
                        acl.audited = audited;
                        Ok(())
                    }
                    _ => {
                        Err(SqlError::new(SqlState("42809"), format!("\"{name}\" is not a table")))
                    }
                })
            }
        }
    }

    fn run(&mut self, statement: &AccessStatement, options: &RoleChange) -> Result<()> {
        let (snapshot, env) = (self.edits.snapshot, self.env);
        match statement {
            AccessStatement::CreateRole { name, if_not_exists, member_of, .. } => {
                let created = self.edits.create_role(&name.value)?;
                let created = created.ok_or_else(|| duplicate_role(&name.value));
                if let Some(id) = self.skip(*if_not_exists, SqlState::DUPLICATE_OBJECT, created)? {
                    self.edits.alter_role(id, options)?;
                    for role in self.roles(member_of)? {
                        self.edits.change_membership(GRANT, role, id)?;
                    }
                }
            }
            AccessStatement::AlterRole { role, if_exists, .. } => {
                let found = self.role(role);
                if let Some(id) = self.skip(*if_exists, SqlState::UNDEFINED_OBJECT, found)? {
                    self.edits.alter_role(id, options)?;
                    self.edits.warn_of_kept_privileges(id, |it| options.removes(it));
                }
            }
            AccessStatement::RoleDefault { role, database, .. } => {
                let role = role.as_ref().map_or(Ok(PUBLIC_ROLE), |it| self.role(it))?;
                let database = database.as_ref().map_or(Ok(0), |it| self.database_id(&it.value))?;
                let mut changes = options.default.iter();
                changes.try_for_each(|it| self.edits.change_defaults((role, database), it))?;
            }
            AccessStatement::DropRole { names, if_exists } => {
                self.edits.rights.check(&[Need::system(SystemPrivilege::CreateRole)])?;
                for name in names {
                    self.drop_role(&RoleSpec::Named(name.clone()), *if_exists)?;
                }
            }
            AccessStatement::Membership(grant) => self.membership(grant)?,
            AccessStatement::SystemPrivileges(grant) => self.system_privileges(grant)?,
            AccessStatement::Privileges(Grant { action, items, grantees }, target) => {
                let grantees = self.grantees(grantees)?;
                for object in grant_objects(snapshot, &env.path, target)? {
                    self.edits.change_privileges(*action, items, object, &grantees)?;
                }
            }
            AccessStatement::ColumnPrivileges(grant, target) => {
                self.column_privileges(grant, target)?
            }
            AccessStatement::DefaultPrivileges { creators, schemas, grant, sequences } => {
                for scope in self.default_scopes(schemas, *sequences)? {
                    self.default_privileges(creators.as_deref(), scope, grant)?;
                }
            }
            AccessStatement::SetOwner { target, if_exists, owner } => {
                let found = grant_objects(snapshot, &env.path, target);
                let found = self.skip(*if_exists, SqlState::UNDEFINED_TABLE, found)?;
                for object in found.unwrap_or_default() {
                    let owner = self.new_owner(target, owner)?;
                    self.edits.set_owner(object, owner)?;
                }
            }
            AccessStatement::Audit { target, reads, writes } => {
                self.set_audited(target, Audited { reads: *reads, writes: *writes })?;
            }
            AccessStatement::ReassignOwned { from, to } => {
                let (to, database) = (self.role(to)?, self.database()?);
                for from in self.roles(from)? {
                    self.edits.reassign_owned(from, to, database)?;
                }
            }
            AccessStatement::DropOwned { roles, .. } => {
                let database = self.database()?;
                for role in self.roles(roles)? {
                    self.edits.rights.check(&[Need::Member(role)])?;
                    self.edits.revoke_all(role, database)?;
                }
            }
        }
        Ok(())
    }

    fn system_privileges(&mut self, grant: &Grant<SystemPrivilege>) -> Result<()> {
        let Grant { action, items, grantees } = grant;
        for grantee in self.grantees(grantees)? {
            self.edits.change_system_privileges(*action, items, grantee)?;
            self.edits.warn_of_kept_privileges(grantee, |it| {
                matches!(action, GrantAction::Revoke { only_option: false, .. })
                    && (items.is_empty() || items.contains(&it))
            });
        }
        Ok(())
    }

    fn drop_role(&mut self, role: &RoleSpec, if_exists: bool) -> Result<()> {
        let found = self.role(role);
        match self.skip(if_exists, SqlState::UNDEFINED_OBJECT, found)? {
            Some(id) if self.env.identity.role() == Some(id) && self.edits.rights.role()? != id => {
                Err(SqlError::new(SqlState::OBJECT_IN_USE, "session user cannot be dropped"))
            }
            Some(id) => self.edits.drop_role(id, false),
            None => Ok(()),
        }
    }

    fn membership(&mut self, grant: &Grant<RoleSpec>) -> Result<()> {
        let members = self.grantees(&grant.grantees)?;
        for role in self.grantees(&grant.items)? {
            for member in &members {
                if self.edits.change_membership(grant.action, role, *member)? {
                    continue;
                }
                let roles = self.edits.roles();
                let exists =
                    roles.by_id(*member).is_some_and(|it| it.member_of.contains_key(&role));
                let (role, member) = (roles.name(role), roles.name(*member));
                if grant.action.is_grant() {
                    self.edits.notice(format!(
                        "role \"{member}\" is already a member of role \"{role}\""
                    ));
                } else if !exists {
                    self.edits.warn(
                        "01000",
                        format!("role \"{member}\" is not a member of role \"{role}\""),
                    );
                }
            }
        }
        Ok(())
    }

    /// Lists the database, the schema and the kind of the objects of ALTER DEFAULT PRIVILEGES.
    fn default_scopes(
        &self,
        schemas: &[ObjectName],
        sequences: bool,
    ) -> Result<Vec<(u64, u64, bool)>> {
        if schemas.is_empty() {
            return Ok(vec![(self.database()?, DefaultGrant::ALL_SCHEMAS, sequences)]);
        }
        let scope = |name| {
            let schema = resolve_schema(self.edits.snapshot, &self.env.path, name)?;
            self.edits.object(schema.object()).map(|it| (it.database, it.schema, sequences))
        };
        schemas.iter().map(scope).collect()
    }

    fn default_privileges(
        &mut self,
        creators: Option<&[RoleSpec]>,
        objects: (u64, u64, bool),
        Grant { action, items, grantees }: &Grant<crdb_sqlfront::ast::Privilege>,
    ) -> Result<()> {
        let creators = match creators {
            None => vec![PUBLIC_ROLE],
            Some([]) => vec![self.edits.rights.role()?],
            Some(creators) => self.roles(creators)?,
        };
        for grantee in self.grantees(grantees)? {
            for creator in &creators {
                self.edits.change_default_privileges(
                    *action,
                    items,
                    objects,
                    (*creator, grantee),
                )?;
            }
        }
        Ok(())
    }
}
