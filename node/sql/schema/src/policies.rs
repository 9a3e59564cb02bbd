//! CREATE, ALTER and DROP POLICY, the switches of row-level security, and the policies that depend
//! on a dropped object.

use std::sync::Arc;

use crdb_settings::Version;
use crdb_sql_catalog::policy::{Policy, PolicyCommand};
use crdb_sql_catalog::role::PUBLIC_ROLE;
use crdb_sql_catalog::{Access, Rights, TableDesc, ViewDesc, dependents_error, undefined_table};
use crdb_sql_plan::analyze::{display_name, new_condition, table_name};
use crdb_sql_runtime::context::SessionInfo;
use crdb_sqlfront::ast::{self, PolicyAction, RowSecurityChange};
use crdb_value::{Result, SqlError, SqlState};

use super::SchemaChanger;
use super::access::resolve_grantee;
use super::ddl::find_table;
use super::table_edits::TableEdits;
use super::views::unless_missing;

impl SchemaChanger {
    /// Runs a statement on row-level security, and returns the notices.
    pub async fn change_policies(
        &self,
        info: &SessionInfo,
        statement: &ast::PolicyStatement,
    ) -> Result<Vec<String>> {
        self.node.require_version(Version::V0_2, "policies and row-level security").await?;
        self.edit_schema(info, &|edits, rights| {
            let (snapshot, if_exists) = (edits.snapshot, statement.if_exists);
            let name =
                unless_missing(table_name(info.analysis(), snapshot, &statement.table), if_exists)?;
            let Some(table) = name.map(|it| find_table(snapshot, &it)).transpose()?.flatten()
            else {
                let error = undefined_table(&display_name(&statement.table));
                edits.notices.push(format!("{}, skipping", error.message));
                return if if_exists { Ok(()) } else { Err(error) };
            };
            let table = table.check(rights, Access::Owner)?;
            table.refuse_materialized("use row-level security on")?;
            PolicyEdits { edits, info, rights, table }.run(statement)
        })
        .await
    }
}

/// The edits of one statement.
struct PolicyEdits<'e, 'a> {
    edits: &'e mut TableEdits<'a>,
    info: &'e SessionInfo,
    rights: &'e Rights,
    table: &'a Arc<TableDesc>,
}

impl PolicyEdits<'_, '_> {
    fn find(&self, name: &ast::Ident) -> Result<Policy> {
        self.table.policies().iter().find(|it| it.name == name.value).cloned().ok_or_else(|| {
            let message = format!("{} does not exist", self.describe(name));
            SqlError::new(SqlState::UNDEFINED_OBJECT, message)
        })
    }

    fn describe(&self, name: &ast::Ident) -> String {
        format!("policy \"{}\" for table \"{}\"", name.value, self.table.name)
    }

    fn check_unused(&self, name: &ast::Ident) -> Result<()> {
        if self.find(name).is_err() {
            return Ok(());
        }
        let message = format!("{} already exists", self.describe(name));
        Err(SqlError::new(SqlState::DUPLICATE_OBJECT, message))
    }

    fn run(&mut self, statement: &ast::PolicyStatement) -> Result<()> {
        let policy = match &statement.action {
            PolicyAction::Create { name, is_restrictive, command, clauses } => {
                self.check_unused(name)?;
                let policy = Policy {
                    oid: u32::try_from(self.edits.change.take_id()).unwrap_or(u32::MAX),
                    name: name.value.clone(),
                    command: PolicyCommand::from(*command).into(),
                    is_restrictive: *is_restrictive,
                    roles: vec![PUBLIC_ROLE],
                    using: None,
                    check: None,
                };
                self.with_clauses(policy, clauses)?
            }
            PolicyAction::Alter { name, clauses } => {
                self.with_clauses(self.find(name)?, clauses)?
            }
            PolicyAction::Rename { name, to } => {
                self.check_unused(to)?;
                Policy { name: to.value.clone(), ..self.find(name)? }
            }
            PolicyAction::Drop { name } => {
                match self.find(name) {
                    Ok(policy) => self.edits.remove_policy(self.table, policy.oid),
                    Err(error) if statement.if_exists => {
                        self.edits.notices.push(format!("{}, skipping", error.message));
                    }
                    Err(error) => return Err(error),
                }
                return Ok(());
            }
            PolicyAction::Switch(changes) => {
                self.edits.edit(self.table).edit_row_security(|security| {
                    for change in changes {
                        match *change {
                            RowSecurityChange::Enabled(value) => security.is_enabled = value,
                            RowSecurityChange::Forced(value) => security.is_forced = value,
                        }
                    }
                });
                return Ok(());
            }
        };
        self.edits.await_changes_of(policy.used_objects());
        self.edits.remove_policy(self.table, policy.oid);
        self.edits.edit(self.table).edit_row_security(|it| it.policies.push(policy));
        Ok(())
    }

    fn with_clauses(&self, mut policy: Policy, clauses: &ast::PolicyClauses) -> Result<Policy> {
        let (info, snapshot) = (self.info, self.edits.snapshot);
        match policy.command() {
            PolicyCommand::Select | PolicyCommand::Delete if clauses.check.is_some() => {
                return Err(SqlError::syntax("WITH CHECK cannot be applied to SELECT or DELETE"));
            }
            PolicyCommand::Insert if clauses.using.is_some() => {
                return Err(SqlError::syntax("only WITH CHECK expression allowed for INSERT"));
            }
            _ => {}
        }
        if !clauses.roles.is_empty() {
            let resolve = |it| resolve_grantee(&info.env, &snapshot.roles, self.rights, it);
            policy.roles = clauses.roles.iter().map(resolve).collect::<Result<_>>()?;
            if policy.roles.contains(&PUBLIC_ROLE) {
                policy.roles = vec![PUBLIC_ROLE];
            }
        }
        for (stored, new) in
            [(&mut policy.using, &clauses.using), (&mut policy.check, &clauses.check)]
        {
            if let Some(e) = new {
                *stored = Some(new_condition(info.analysis(), snapshot, self.table, e)?);
            }
        }
        Ok(policy)
    }
}

impl<'a> TableEdits<'a> {
    fn remove_policy(&mut self, table: &TableDesc, oid: u32) {
        self.edit(table).edit_row_security(|it| it.policies.retain(|it| it.oid != oid));
    }

    /// Lists the remaining policies with a condition that names `object` and `depends` on it.
    pub(super) fn policies_using(
        &self,
        object: u64,
        depends: impl Fn(&ViewDesc) -> bool,
    ) -> Vec<(&'a TableDesc, &'a Policy)> {
        let tables = self.snapshot.users_of(object).filter(|it| !self.is_dropped(it));
        let policies = tables.flat_map(|table| table.policies().iter().map(|it| (&**table, it)));
        let is_left = |table: &TableDesc, policy: &Policy| {
            let table = self.edited(table.id).unwrap_or(table);
            table.policies().iter().any(|it| it.oid == policy.oid)
        };
        let uses = |it: &ViewDesc| it.used_objects().any(|id| id == object) && depends(it);
        policies.filter(|(table, it)| is_left(table, it) && it.conditions().any(uses)).collect()
    }

    /// Drops the policies that depend on `object`. Without `cascade`, fails if there is one.
    pub(super) fn drop_policies(
        &mut self,
        policies: Vec<(&TableDesc, &Policy)>,
        object: &str,
        cascade: bool,
    ) -> Result<()> {
        if !cascade && !policies.is_empty() {
            let lines = policies.iter().map(|(table, it)| it.described(table));
            let lines = Vec::from_iter(lines.map(|it| format!("{it} depends on {object}")));
            return Err(dependents_error(object, &lines));
        }
        for (table, policy) in policies {
            self.notices.push(format!("drop cascades to {}", policy.described(table)));
            self.remove_policy(table, policy.oid);
        }
        Ok(())
    }
}
