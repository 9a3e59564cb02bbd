//! DROP OWNED, which drops the objects of roles and revokes their privileges in one transaction.

use crdb_settings::Version;
use crdb_sql_catalog::role::{ROOT_ROLE, RoleId};
use crdb_sql_catalog::{CatalogData, Need, Object};
use crdb_sql_plan::analyze::Params;
use crdb_sql_runtime::kv::retry_error;
use crdb_sql_schema::resolve_role;
use crdb_sqlfront::ast::{AccessStatement, DropBehavior, ObjectName, RoleSpec, Statement};
use crdb_sqlfront::{Parsed, ast};
use crdb_value::{Result, SqlError, SqlState};

use super::retry::RetryState;
use super::{CancelFlag, ExecResult, Notice, Session};

/// One execution of a DROP OWNED.
#[derive(Clone, Copy)]
pub(super) struct DropOwned<'a> {
    pub(super) access: &'a AccessStatement,
    pub(super) roles: &'a [RoleSpec],
    pub(super) behavior: DropBehavior,
    pub(super) params: Params<'a>,
    pub(super) cancel: &'a CancelFlag,
}

impl Session {
    /// Runs DROP OWNED in the open transaction, or in one of its own that is retried after a
    /// conflict.
    pub(super) async fn drop_owned(&mut self, drop: DropOwned<'_>) -> Result<ExecResult> {
        let (can_retry, mut retries) = (self.txn.is_none(), RetryState::default());
        loop {
            match self.attempt_drop_owned(drop).await {
                Err(error) if can_retry => self.roll_back_for_retry(error, &mut retries).await?,
                outcome => return outcome,
            }
        }
    }

    async fn attempt_drop_owned(&mut self, drop: DropOwned<'_>) -> Result<ExecResult> {
        let (had_txn, mut notices) = (self.txn.is_some(), Vec::new());
        for kind in ["view", "materialized view", "table", "sequence", "type", "schema"] {
            notices.extend(self.drop_owned_of_kind(drop, kind).await?);
        }
        let mut result = self.change_access(drop.access, drop.params, drop.cancel).await?;
        result.notices.splice(..0, notices);
        if !had_txn && self.txn.is_some() {
            Box::pin(self.commit(drop.cancel)).await?;
            result.committed = true;
        }
        Ok(result)
    }

    /// Drops the objects of one kind in the current database. Opens a transaction if there are any.
    async fn drop_owned_of_kind(&mut self, drop: DropOwned<'_>, kind: &str) -> Result<Vec<Notice>> {
        let (owned, before) = {
            let snapshot = self.begin_statement().await?;
            let owners = self.dropped_owners(&snapshot, drop.roles)?;
            let owned = self.owned_objects(&snapshot, &owners, kind);
            let before = owners_and_names(snapshot.published(), &owned);
            (owned, before)
        };
        if owned.is_empty() {
            return Ok(Vec::new());
        }
        let is_atomic = self.info.node.has_version(Version::MIGRATIONS).await?;
        if is_atomic {
            self.begin_schema_transaction("DROP OWNED", drop.cancel).await?;
        }
        let names = owned.iter().map(|(_, name)| name.clone()).collect();
        let statement = drop_statement(kind, names, drop.behavior);
        let parsed = Parsed { text: statement.to_string(), statement, placeholders: 0 };
        let notices = Box::pin(self.change_schema(&parsed, drop.cancel)).await?.notices;
        // The drop goes by names, and may have waited for a rename or a change of an owner.
        let snapshot = self.begin_statement().await?;
        if is_atomic && owners_and_names(snapshot.published(), &owned) != before {
            return Err(retry_error(&format!("the name or owner of a {kind} has changed")));
        }
        Ok(notices)
    }

    /// Resolves the roles, and checks that the user may drop their objects.
    fn dropped_owners(&self, catalog: &CatalogData, roles: &[RoleSpec]) -> Result<Vec<RoleId>> {
        let env = &self.info.env;
        let owners = roles.iter().map(|it| resolve_role(env, &catalog.roles, &env.rights, it));
        let owners = owners.collect::<Result<Vec<_>>>()?;
        env.rights.check(&owners.iter().copied().map(Need::Member).collect::<Vec<_>>())?;
        if owners.contains(&ROOT_ROLE) {
            return Err(SqlError::new(
                SqlState::DEPENDENT_OBJECTS,
                "cannot drop objects owned by role root because they are required by the database \
                 system",
            ));
        }
        Ok(owners)
    }

    fn owned_objects(
        &self,
        catalog: &CatalogData,
        owners: &[RoleId],
        kind: &str,
    ) -> Vec<(Object, ObjectName)> {
        let env = &self.info.env;
        let is_dropped = |object: &Object| {
            catalog.object(*object).is_some_and(|it| {
                // The initial schema belongs to its database.
                *object != Object::Schema(it.database)
                    && it.noun() == kind
                    && owners.contains(&it.acl.owner())
                    && !env.path.is_foreign(catalog, it.schema)
            })
        };
        let objects =
            catalog.database(&env.database).into_iter().flat_map(|it| catalog.objects(it.id));
        objects.filter(is_dropped).filter_map(|it| Some((it, name_of(catalog, it)?))).collect()
    }
}

/// Returns the name of an object within its database.
fn name_of(catalog: &CatalogData, object: Object) -> Option<ObjectName> {
    let found = catalog.object(object)?;
    let schema = (!matches!(object, Object::Schema(_))).then(|| catalog.schema_name(found.schema));
    let parts = schema.into_iter().chain([found.name]).map(ast::Ident::synthetic).collect();
    Some(ObjectName { parts })
}

fn owners_and_names(
    catalog: &CatalogData,
    objects: &[(Object, ObjectName)],
) -> Vec<Option<(RoleId, String)>> {
    let find = |it| Some((catalog.object(it)?.acl.owner(), catalog.full_object_name(it)?));
    objects.iter().map(|(it, _)| find(*it)).collect()
}

fn drop_statement(kind: &str, names: Vec<ObjectName>, behavior: DropBehavior) -> Statement {
    let if_exists = true;
    match kind {
        "schema" => Statement::DropSchema(ast::DropSchema { names, if_exists, behavior }),
        "view" | "materialized view" => {
            let is_materialized = kind != "view";
            Statement::View(Box::new(ast::ViewStatement::Drop {
                is_materialized,
                names,
                if_exists,
                behavior,
            }))
        }
        "type" => Statement::Type(Box::new(ast::TypeStatement::Drop {
            is_domain: false,
            names,
            if_exists,
            behavior,
        })),
        "table" => Statement::DropTable(ast::DropTable { names, if_exists, behavior }),
        _ => Statement::DropSequence(ast::DropSequence { names, if_exists, behavior }),
    }
}
